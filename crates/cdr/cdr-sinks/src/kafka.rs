//! The Kafka sink: one JSON message per CDR, keyed by its `id`. Delivery is at least once, because the client has no
//! idempotent producer.

mod broker;

use crate::batch::{Destination, unavailable, write_json};
use crate::runtime::CurrentThreadRuntime;
use crate::tls::TlsSettings;
use crate::url;
use broker::KafkaBrokerConnection;
use cdr::{Cdr, Error};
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
}

/// The brokers that lead the topic's partitions.
struct KafkaPartitionLeaders {
    /// The address of each partition's leader.
    addresses: Vec<String>,
    by_address: BTreeMap<String, KafkaBrokerConnection>,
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
        Ok(Self { brokers, topic: topic.to_owned(), tls, sasl, connection: None })
    }

    /// Connects to the leader of each partition.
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
        let (addresses, mut by_address) = (addresses?, BTreeMap::new());
        for address in addresses.iter().collect::<BTreeSet<_>>() {
            by_address.insert(
                address.clone(),
                KafkaBrokerConnection::connect(address, tls.as_ref(), self.sasl.as_ref()).await?,
            );
        }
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
        let result = rows.chunks(KAFKA_MESSAGES_PER_REQUEST).try_for_each(|rows| {
            // Waiting for a quota is no failure, which would repeat the rows that were stored.
            let pauses = leaders
                .by_address
                .values()
                .map(|broker| broker.throttled_until.saturating_duration_since(Instant::now()));
            let pause = pauses.max().unwrap_or_default();
            runtime.run(pause + KAFKA_REQUEST_TIMEOUT, produce(&mut leaders, &self.topic, rows))
        });
        if !matches!(result, Err(Error::Unavailable(_))) {
            self.connection = Some((leaders, runtime));
        }
        result
    }
}

/// Sends rows and waits until all in-sync replicas have them. All copies of a row go to the same partition, so that log
/// compaction keeps one.
async fn produce(leaders: &mut KafkaPartitionLeaders, topic: &str, rows: &[Cdr]) -> Result<(), Error> {
    let mut requests: BTreeMap<&str, BTreeMap<u32, Vec<Record>>> = BTreeMap::new();
    for row in rows {
        let (key, mut value) = (row.id().as_bytes(), Vec::with_capacity(TYPICAL_KAFKA_MESSAGE_BYTES));
        write_json(row, &mut value)?;
        let partition = crc32fast::hash(key) % leaders.addresses.len() as u32;
        let record = Record {
            key: Some(key.to_vec()),
            value: Some(value),
            headers: Vec::new(),
            timestamp_delta: 0,
            offset_delta: 0,
        };
        requests.entry(&leaders.addresses[partition as usize]).or_default().entry(partition).or_default().push(record);
    }
    let sends = leaders.by_address.iter_mut().filter_map(|(address, broker)| {
        let partitions = requests.remove(address.as_str())?;
        Some(async move {
            sleep_until(broker.throttled_until).await;
            broker.produce(topic, partitions).await
        })
    });
    futures_util::future::join_all(sends).await.into_iter().collect()
}
