//! The Kafka sink: one JSON message per CDR, keyed by its `id`. Delivery is at least once, because the client has no
//! idempotent producer.

use crate::batch::{Destination, unavailable, write_json};
use crate::runtime::Runtime;
use crate::tls::Tls;
use crate::url;
use cdr::{Cdr, Error};
use rskafka::BackoffConfig;
use rskafka::chrono::DateTime;
use rskafka::client::error::{Error as ClientError, ProtocolError};
use rskafka::client::partition::{Compression, PartitionClient, UnknownTopicHandling};
use rskafka::client::{ClientBuilder, Credentials, SaslConfig};
use rskafka::record::Record;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(30);
/// How long the client retries by itself before it reports the cause.
const RETRIES: Duration = Duration::from_secs(2);
/// Messages per request. At about 2 KB each, they stay below the brokers' default limit of 1 MB.
const MESSAGES: usize = 400;
const MESSAGE_BYTES: usize = 2_048;
const FORM: &str = "`url` must be kafka://HOST:PORT,HOST:PORT/TOPIC, or the same with kafka+tls, optionally with \
    USER:PASSWORD@; percent-encode a password's symbols";

/// A Kafka topic.
pub(crate) struct Kafka {
    brokers: Vec<String>,
    topic: String,
    tls: Option<Tls>,
    sasl: Option<SaslConfig>,
    connection: Option<(Vec<PartitionClient>, Runtime)>,
}

impl Kafka {
    pub(crate) fn new(text: &str, ca: Option<&Path>) -> Result<Self, String> {
        let (base, mut options) = url::split(text)?;
        let (scheme, rest) =
            base.split_once("://").filter(|(scheme, _)| matches!(*scheme, "kafka" | "kafka+tls")).ok_or(FORM)?;
        let (login, rest) = rest.rsplit_once('@').map_or((None, rest), |(login, rest)| (Some(login), rest));
        let (brokers, topic) = rest.split_once('/').ok_or(FORM)?;
        let has_port = |broker: &str| broker.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok());
        let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-');
        if !brokers.split(',').all(has_port) || topic.is_empty() || !topic.bytes().all(is_legal) {
            return Err(FORM.to_owned());
        }
        let tls = (scheme == "kafka+tls").then(|| Tls::new(&mut options, ca, "verify-full")).transpose()?;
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
    async fn connect(&self) -> Result<Vec<PartitionClient>, Error> {
        let backoff = BackoffConfig { deadline: Some(RETRIES), ..BackoffConfig::default() };
        let mut builder = ClientBuilder::new(self.brokers.clone()).client_id("tandem").backoff_config(backoff);
        if let Some(tls) = &self.tls {
            builder = builder.tls_config(Arc::new(tls.load().map_err(unavailable)?));
        }
        if let Some(sasl) = &self.sasl {
            builder = builder.sasl_config(sasl.clone());
        }
        let client = builder.build().await.map_err(unavailable)?;
        let topics = client.list_topics().await.map_err(unavailable)?;
        let topic = topics.into_iter().find(|topic| topic.name == self.topic && !topic.partitions.is_empty());
        let topic =
            topic.ok_or_else(|| unavailable(format_args!("the topic {} does not exist; create it", self.topic)))?;
        let mut partitions = Vec::new();
        for partition in topic.partitions {
            let connected = client.partition_client(&self.topic, partition, UnknownTopicHandling::Error).await;
            partitions.push(connected.map_err(unavailable)?);
        }
        Ok(partitions)
    }
}

/// The SASL settings for `USER:PASSWORD`. PLAIN sends the password as it is, so it is the default only with TLS.
fn sasl(login: &str, mechanism: Option<String>, has_tls: bool) -> Result<SaslConfig, String> {
    let (user, password) = login.split_once(':').ok_or(FORM)?;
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
        let (partitions, runtime) = match self.connection.take() {
            Some(connection) => connection,
            None => {
                let runtime = Runtime::new()?;
                (runtime.run(TIMEOUT, self.connect())?, runtime)
            }
        };
        let result = runtime.run(TIMEOUT, produce(&partitions, rows));
        if !matches!(result, Err(Error::Unavailable(_))) {
            self.connection = Some((partitions, runtime));
        }
        result
    }
}

/// Sends rows and waits until all in-sync replicas have them. All copies of a row go to the same partition, so that log
/// compaction keeps one.
async fn produce(partitions: &[PartitionClient], rows: &[Cdr]) -> Result<(), Error> {
    let mut messages = vec![Vec::new(); partitions.len()];
    // Not the call's time: the broker expires messages by it, and a backlog can be old.
    let timestamp = DateTime::from_timestamp_millis(supervise::now().wall.0.cast_signed()).unwrap_or_default();
    for row in rows {
        let (key, mut value) = (row.id().as_bytes(), Vec::with_capacity(MESSAGE_BYTES));
        write_json(row, &mut value)?;
        let record = Record { key: Some(key.to_vec()), value: Some(value), headers: BTreeMap::new(), timestamp };
        messages[crc32fast::hash(key) as usize % partitions.len()].push(record);
    }
    // All requests are sent at once, because each response can wait 40 ms for a delayed ACK.
    let mut requests = Vec::new();
    for (partition, mut messages) in partitions.iter().zip(messages) {
        while !messages.is_empty() {
            let part: Vec<Record> = messages.drain(..MESSAGES.min(messages.len())).collect();
            requests.push(partition.produce(part, Compression::NoCompression));
        }
    }
    let results = futures_util::future::join_all(requests).await;
    results.into_iter().try_for_each(|result| result.map(drop).map_err(|error| classify(&error)))
}

fn classify(error: &ClientError) -> Error {
    use ProtocolError::{InvalidRecord, MessageTooLarge, RecordListTooLarge};
    let is_of_row = matches!(
        error,
        ClientError::ServerError { protocol_error: MessageTooLarge | RecordListTooLarge | InvalidRecord, .. }
    );
    if is_of_row { Error::Invalid(error.to_string()) } else { unavailable(error) }
}
