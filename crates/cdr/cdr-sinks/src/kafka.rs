//! The Kafka sink: one JSON message per CDR, keyed by its `id`. Delivery is at least once, because the client has no
//! idempotent producer.

use crate::batch::{Json, unavailable, write_isolating};
use crate::runtime::Runtime;
use cdr::{Cdr, Error, Rejected, Sink};
use net::certificates::trust::{self, Authorities};
use rskafka::BackoffConfig;
use rskafka::chrono::DateTime;
use rskafka::client::ClientBuilder;
use rskafka::client::error::{Error as ClientError, ProtocolError};
use rskafka::client::partition::{Compression, PartitionClient, UnknownTopicHandling};
use rskafka::record::Record;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(30);
/// How long the client retries by itself before it reports the cause.
const RETRIES: Duration = Duration::from_secs(2);
/// Messages per request. At about 2 KB each, they stay below the brokers' default limit of 1 MB.
const MESSAGES: usize = 400;

/// A Kafka topic.
pub(crate) struct Kafka {
    brokers: Vec<String>,
    topic: String,
    tls: Option<Arc<rustls::ClientConfig>>,
    connection: Option<(Vec<PartitionClient>, Runtime)>,
}

impl Kafka {
    pub(crate) fn new(url: &str, ca: Option<&Authorities>) -> Result<Self, String> {
        let parse = || {
            let (scheme, rest) =
                url.split_once("://").filter(|(scheme, _)| matches!(*scheme, "kafka" | "kafka+tls"))?;
            let (brokers, topic) = rest.split_once('/').filter(|_| !rest.contains('@'))?;
            let has_port = |broker: &str| broker.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok());
            let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-');
            (brokers.split(',').all(has_port) && !topic.is_empty() && topic.bytes().all(is_legal)).then(|| Self {
                brokers: brokers.split(',').map(str::to_owned).collect(),
                topic: topic.to_owned(),
                tls: (scheme == "kafka+tls").then(|| Arc::new(trust::rustls_config(ca))),
                connection: None,
            })
        };
        parse().ok_or_else(|| {
            "`url` must be kafka://HOST:PORT,HOST:PORT/TOPIC, or the same with kafka+tls; SASL is not supported"
                .to_owned()
        })
    }

    /// Connects to the leader of each partition.
    async fn connect(&self) -> Result<Vec<PartitionClient>, Error> {
        let backoff = BackoffConfig { deadline: Some(RETRIES), ..BackoffConfig::default() };
        let mut builder = ClientBuilder::new(self.brokers.clone()).client_id("tandem").backoff_config(backoff);
        if let Some(tls) = &self.tls {
            builder = builder.tls_config(Arc::clone(tls));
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

impl Sink for Kafka {
    fn write(&mut self, rows: &[Cdr]) -> Result<Vec<Rejected>, Error> {
        let (partitions, runtime) = match self.connection.take() {
            Some(connection) => connection,
            None => {
                let runtime = Runtime::new()?;
                (runtime.run(TIMEOUT, self.connect())?, runtime)
            }
        };
        let rejected = write_isolating(rows, |rows| runtime.run(TIMEOUT, produce(&partitions, rows)))?;
        self.connection = Some((partitions, runtime));
        Ok(rejected)
    }
}

/// Sends rows and waits until all in-sync replicas have them. All copies of a row go to the same partition, so that log
/// compaction keeps one.
async fn produce(partitions: &[PartitionClient], rows: &[Cdr]) -> Result<(), Error> {
    let mut messages = vec![Vec::new(); partitions.len()];
    // Not the call's time: the broker expires messages by it, and a backlog can be old.
    let timestamp = DateTime::from_timestamp_millis(supervise::now().wall.0.cast_signed()).unwrap_or_default();
    for row in rows {
        let (key, value) = (row.id().as_bytes(), serde_json::to_vec(&Json(row)).map_err(unavailable)?);
        let record = Record { key: Some(key.to_vec()), value: Some(value), headers: BTreeMap::new(), timestamp };
        messages[crc32fast::hash(key) as usize % partitions.len()].push(record);
    }
    let send = async |(partition, messages): (&PartitionClient, &Vec<Record>)| {
        for part in messages.chunks(MESSAGES) {
            partition.produce(part.to_vec(), Compression::NoCompression).await.map_err(|error| classify(&error))?;
        }
        Ok::<(), Error>(())
    };
    futures_util::future::join_all(partitions.iter().zip(&messages).map(send)).await.into_iter().collect()
}

fn classify(error: &ClientError) -> Error {
    use ProtocolError::{InvalidRecord, MessageTooLarge, RecordListTooLarge};
    let is_of_row = matches!(
        error,
        ClientError::ServerError { protocol_error: MessageTooLarge | RecordListTooLarge | InvalidRecord, .. }
    );
    if is_of_row { Error::Invalid(error.to_string()) } else { unavailable(error) }
}
