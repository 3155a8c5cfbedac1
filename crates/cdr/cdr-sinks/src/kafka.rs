//! The Kafka sink: one JSON message per CDR, keyed by its `id`. Delivery is at least once, because the client has no
//! idempotent producer.

mod broker;

use crate::batch::{Destination, unavailable, write_json};
use crate::runtime::CurrentThreadRuntime;
use crate::tls::TlsSettings;
use crate::url;
use broker::KafkaBrokerConnection;
use cdr::{Cdr, Error};
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use rskafka::client::{Credentials, SaslConfig};
use rskafka::protocol::record::Record;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep_until, timeout};
use tokio_rustls::TlsConnector;

const KAFKA_REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// The time for one of the URL's brokers, before the next is tried.
const KAFKA_BOOTSTRAP_TIMEOUT: Duration = Duration::from_secs(10);
/// Messages per request. At about 2 KB each, they stay below the brokers' default limit of 1 MB.
const KAFKA_MESSAGES_PER_REQUEST: usize = 400;
const TYPICAL_KAFKA_MESSAGE_BYTES: usize = 2_048;
const KAFKA_URL_FORMAT_HINT: &str = "`url` must be kafka://HOST:PORT,HOST:PORT/TOPIC, or the same with kafka+tls, optionally with \
    USER:PASSWORD@; percent-encode a password's symbols";

/// A Kafka topic.
pub(crate) struct Kafka {
    brokers: Vec<String>,
    topic: String,
    tls: Option<TlsSettings>,
    sasl: Option<SaslConfig>,
    connection: Option<(KafkaPartitionLeaders, CurrentThreadRuntime)>,
    /// The IDs of the rows whose partitions have confirmed the last write.
    stored: Vec<String>,
}

/// The brokers that lead the topic's partitions.
struct KafkaPartitionLeaders {
    /// The address of each partition's leader; `None` during an election.
    addresses: Vec<Option<String>>,
    /// The connection to each leader, or why there is none.
    by_address: BTreeMap<String, Result<KafkaBrokerConnection, Error>>,
}

impl Kafka {
    pub(crate) fn new(text: &str, ca: Option<&Path>) -> Result<Self, String> {
        let (base, mut options) = url::split(text)?;
        let (scheme, rest) = base
            .split_once("://")
            .filter(|(scheme, _)| matches!(*scheme, "kafka" | "kafka+tls"))
            .ok_or(KAFKA_URL_FORMAT_HINT)?;
        let (login, rest) = rest.rsplit_once('@').map_or((None, rest), |(login, rest)| (Some(login), rest));
        let (brokers, topic) = rest.split_once('/').ok_or(KAFKA_URL_FORMAT_HINT)?;
        let has_port = |broker: &str| broker.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok());
        let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-');
        if !brokers.split(',').all(has_port) || topic.is_empty() || !topic.bytes().all(is_legal) {
            return Err(KAFKA_URL_FORMAT_HINT.to_owned());
        }
        let tls = (scheme == "kafka+tls").then(|| TlsSettings::new(&mut options, ca, "verify-full")).transpose()?;
        let sasl = login.map(|login| sasl(login, options.take("sasl_mechanism"), tls.is_some())).transpose()?;
        if !options.encode().is_empty() {
            return Err("the only options of `url` are `sasl_mechanism` with USER:PASSWORD@, and `sslrootcert`, \
                        `sslcert` and `sslkey` with kafka+tls"
                .to_owned());
        }
        let brokers = brokers.split(',').map(str::to_owned).collect();
        Ok(Self { brokers, topic: topic.to_owned(), tls, sasl, connection: None, stored: Vec::new() })
    }

    /// Connects to the leader of each partition. A leader that is down affects only its own partitions.
    async fn connect(&self) -> Result<KafkaPartitionLeaders, Error> {
        let tls = self.tls.as_ref().map(TlsSettings::load).transpose().map_err(unavailable)?;
        let tls = tls.map(|config| TlsConnector::from(Arc::new(config)));
        let mut addresses = Err(unavailable(KAFKA_URL_FORMAT_HINT));
        for address in &self.brokers {
            let query = async {
                KafkaBrokerConnection::connect(address, tls.as_ref(), self.sasl.as_ref())
                    .await?
                    .leaders(&self.topic)
                    .await
            };
            addresses = timeout(KAFKA_BOOTSTRAP_TIMEOUT, query)
                .await
                .unwrap_or_else(|_| Err(unavailable(format_args!("{address} does not respond"))));
            if addresses.is_ok() {
                break;
            }
        }
        let addresses = addresses?;
        let tls = tls.as_ref();
        let leaders: BTreeSet<&String> = addresses.iter().flatten().collect();
        let connections = leaders.into_iter().map(|address| async move {
            let connecting = KafkaBrokerConnection::connect(address, tls, self.sasl.as_ref());
            let connection = timeout(KAFKA_BOOTSTRAP_TIMEOUT, connecting)
                .await
                .unwrap_or_else(|_| Err(unavailable(format_args!("{address} does not respond"))));
            (address.clone(), connection)
        });
        let by_address = futures_util::future::join_all(connections).await.into_iter().collect();
        Ok(KafkaPartitionLeaders { addresses, by_address })
    }
}

/// The SASL settings for `USER:PASSWORD`. PLAIN sends the password as it is, so it is the default only with TLS.
fn sasl(login: &str, mechanism: Option<String>, has_tls: bool) -> Result<SaslConfig, String> {
    let (user, password) = login.split_once(':').ok_or(KAFKA_URL_FORMAT_HINT)?;
    let credentials = Credentials::new(url::decode(user)?, url::decode(password)?);
    match mechanism.map(|name| name.to_ascii_uppercase()).as_deref().or(has_tls.then_some("PLAIN")) {
        Some("PLAIN") => Ok(SaslConfig::Plain(credentials)),
        Some("SCRAM-SHA-256") => Ok(SaslConfig::ScramSha256(credentials)),
        Some("SCRAM-SHA-512") => Ok(SaslConfig::ScramSha512(credentials)),
        _ => Err("`url` needs ?sasl_mechanism= with PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512".to_owned()),
    }
}

impl Destination for Kafka {
    fn write(&mut self, rows: &[Cdr]) -> Result<(), Error> {
        self.stored.clear();
        let (mut leaders, runtime) = match self.connection.take() {
            Some(connection) => connection,
            None => {
                let runtime = CurrentThreadRuntime::new()?;
                (
                    runtime.run(
                        KAFKA_REQUEST_TIMEOUT + KAFKA_BOOTSTRAP_TIMEOUT * self.brokers.len() as u32,
                        self.connect(),
                    )?,
                    runtime,
                )
            }
        };
        let mut result = Ok(());
        for rows in rows.chunks(KAFKA_MESSAGES_PER_REQUEST) {
            // Waiting for a quota is no failure.
            let pauses = leaders
                .by_address
                .values()
                .flatten()
                .map(|broker| broker.throttled_until.saturating_duration_since(Instant::now()));
            let limit = pauses.max().unwrap_or_default() + KAFKA_REQUEST_TIMEOUT;
            let producing = async { Ok(produce(&mut leaders, &self.topic, rows, &mut self.stored).await) };
            // After a timeout, the connections are dropped.
            result = worse_result(result, runtime.run(limit, producing)?);
        }
        if !matches!(result, Err(Error::Unavailable(_))) {
            self.connection = Some((leaders, runtime));
        }
        result
    }

    fn take_partly_stored(&mut self) -> Vec<String> {
        std::mem::take(&mut self.stored)
    }
}

/// Combines the results of two parts of a write. An outage outranks a refusal, because it needs new connections.
fn worse_result(first: Result<(), Error>, second: Result<(), Error>) -> Result<(), Error> {
    match (&first, &second) {
        (Ok(()), _) | (Err(Error::Invalid(_)), Err(Error::Unavailable(_))) => second,
        (Err(_), _) => first,
    }
}

/// Sends rows, waits until all in-sync replicas have them, and adds the IDs of those that they have to `stored`. All
/// copies of a row go to the same partition, so that log compaction keeps one.
async fn produce(
    leaders: &mut KafkaPartitionLeaders,
    topic: &str,
    rows: &[Cdr],
    stored: &mut Vec<String>,
) -> Result<(), Error> {
    let partition_count = leaders.addresses.len() as u32;
    let partition_of = |row: &Cdr| crc32fast::hash(row.id().as_bytes()) % partition_count;
    let mut result = Ok(());
    let mut requests: BTreeMap<&str, BTreeMap<u32, Vec<Record>>> = BTreeMap::new();
    for row in rows {
        let partition = partition_of(row);
        match &leaders.addresses[partition as usize] {
            Some(leader) => requests.entry(leader).or_default().entry(partition).or_default().push(to_record(row)?),
            None => result = Err(unavailable(format_args!("partition {partition} has no leader"))),
        }
    }
    let sends = leaders.by_address.iter_mut().filter_map(|(address, broker)| {
        let partitions = requests.remove(address.as_str())?;
        Some(async move {
            let broker = broker.as_mut().map_err(|error| error.clone())?;
            sleep_until(broker.throttled_until).await;
            broker.produce(topic, partitions).await
        })
    });
    let mut sends: FuturesUnordered<_> = sends.collect();
    while let Some(response) = sends.next().await {
        match response {
            Err(error) => result = worse_result(result, Err(error)),
            Ok(by_partition) => {
                let is_stored = |row: &&Cdr| by_partition.get(&partition_of(row)).is_some_and(Result::is_ok);
                stored.extend(rows.iter().filter(is_stored).map(|row| row.id().to_owned()));
                result = by_partition.into_values().fold(result, worse_result);
            }
        }
    }
    result
}

fn to_record(row: &Cdr) -> Result<Record, Error> {
    let mut value = Vec::with_capacity(TYPICAL_KAFKA_MESSAGE_BYTES);
    write_json(row, &mut value)?;
    let key = row.id().as_bytes().to_vec();
    Ok(Record { key: Some(key), value: Some(value), headers: Vec::new(), timestamp_delta: 0, offset_delta: 0 })
}
