//! One connection to a Kafka broker.
//!
//! rskafka's own client takes a throttled Produce for a failed one, although the broker has stored it (KIP-219).

use crate::batch::unavailable;
use cdr::Error;
use rskafka::client::SaslConfig;
use rskafka::client::error::ProtocolError::{InvalidRecord, MessageTooLarge, RecordListTooLarge};
use rskafka::messenger::Messenger;
use rskafka::protocol::messages::{
    MetadataRequest, ProduceRequest, ProduceRequestPartitionData, ProduceRequestTopicData,
};
use rskafka::protocol::primitives::{Int16, Int32, NullableString, Records, String_};
use rskafka::protocol::record::{
    ControlBatchOrRecords, Record, RecordBatch, RecordBatchCompression, RecordBatchTimestampType,
};
use rustls::pki_types::ServerName;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, BufStream};
use tokio::net::TcpStream;
use tokio::time::Instant;
use tokio_rustls::TlsConnector;

const MAX_KAFKA_RESPONSE_BYTES: usize = 100 << 20;
/// The value of `acks` that waits for all in-sync replicas.
const ACKS_ALL: i16 = -1;
const KAFKA_REPLICATION_TIMEOUT_MS: i32 = 25_000;

trait BrokerIoStream: AsyncRead + AsyncWrite + Unpin + Send + Sync {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send + Sync> BrokerIoStream for T {}

pub(super) struct KafkaBrokerConnection {
    messenger: Messenger<BufStream<Box<dyn BrokerIoStream>>>,
    /// The broker reads no request before this time.
    pub(super) throttled_until: Instant,
}

impl KafkaBrokerConnection {
    /// Connects to `HOST:PORT`, and signs in.
    pub(super) async fn connect(
        address: &str,
        tls: Option<&TlsConnector>,
        sasl: Option<&SaslConfig>,
    ) -> Result<Self, Error> {
        let tcp = TcpStream::connect(address).await.map_err(|error| unavailable(format_args!("{address}: {error}")))?;
        tcp.set_nodelay(true).map_err(unavailable)?;
        let mut stream: Box<dyn BrokerIoStream> = Box::new(tcp);
        if let Some(tls) = tls {
            let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
            let name = ServerName::try_from(host.to_owned()).map_err(unavailable)?;
            stream = Box::new(tls.connect(name, stream).await.map_err(unavailable)?);
        }
        let mut messenger = Messenger::new(BufStream::new(stream), MAX_KAFKA_RESPONSE_BYTES, "tandem".into());
        messenger.sync_versions().await.map_err(unavailable)?;
        if let Some(sasl) = sasl {
            messenger.do_sasl(sasl.clone()).await.map_err(unavailable)?;
        }
        Ok(Self { messenger, throttled_until: Instant::now() })
    }

    /// The address of each partition's leader if it has one, in the order of the partitions.
    pub(super) async fn leaders(&self, topic: &str) -> Result<Vec<Option<String>>, Error> {
        // Naming the topic might create it.
        let request = MetadataRequest { topics: None, allow_auto_topic_creation: None };
        let metadata = self.messenger.request(request).await.map_err(unavailable)?;
        let found = metadata.topics.into_iter().find(|found| found.name.0 == topic && !found.partitions.is_empty());
        let mut found =
            found.ok_or_else(|| unavailable(format_args!("the topic {topic} does not exist; create it")))?;
        found.partitions.sort_by_key(|partition| partition.partition_index.0);
        let leaders = found.partitions.iter().map(|partition| {
            let leader = metadata.brokers.iter().find(|broker| broker.node_id == partition.leader_id);
            leader.map(|leader| format!("{}:{}", leader.host.0, leader.port.0))
        });
        Ok(leaders.collect())
    }

    /// Sends the records of several partitions in one request, and waits until all in-sync replicas have them. Returns
    /// the result of each partition.
    pub(super) async fn produce(
        &mut self,
        topic: &str,
        partitions: BTreeMap<u32, Vec<Record>>,
    ) -> Result<BTreeMap<u32, Result<(), Error>>, Error> {
        let unconfirmed = |index: &u32| (*index, Err(unavailable("the broker did not confirm every partition")));
        let mut results: BTreeMap<u32, Result<(), Error>> = partitions.keys().map(unconfirmed).collect();
        let data = |(index, records)| ProduceRequestPartitionData {
            index: Int32(u32::cast_signed(index)),
            records: batch_of(records),
        };
        let partition_data = partitions.into_iter().map(data).collect();
        let request = ProduceRequest {
            topic_data: vec![ProduceRequestTopicData { name: String_(topic.to_owned()), partition_data }],
            acks: Int16(ACKS_ALL),
            timeout_ms: Int32(KAFKA_REPLICATION_TIMEOUT_MS),
            transactional_id: NullableString(None),
        };
        let response = self.messenger.request(request).await.map_err(unavailable)?;
        let pause_ms = response.throttle_time_ms.and_then(|time| time.0.try_into().ok()).unwrap_or(0);
        self.throttled_until = Instant::now() + Duration::from_millis(pause_ms);
        for partition in response.responses.iter().flat_map(|topic| &topic.partition_responses) {
            let index = partition.index.0.cast_unsigned();
            let result = match partition.error {
                None => Ok(()),
                Some(error @ (MessageTooLarge | RecordListTooLarge | InvalidRecord)) => {
                    Err(Error::Invalid(error.to_string()))
                }
                Some(error) => {
                    Err(unavailable(format_args!("the broker responded with {error} for partition {index}")))
                }
            };
            results.insert(index, result);
        }
        Ok(results)
    }
}

fn batch_of(mut records: Vec<Record>) -> Records {
    // Not the call's time: the broker expires messages by it, and a backlog can be old.
    let now = supervise::now().wall.0.cast_signed();
    for (offset, record) in (0..).zip(&mut records) {
        record.offset_delta = offset;
    }
    Records(vec![RecordBatch {
        first_timestamp: now,
        max_timestamp: now,
        timestamp_type: RecordBatchTimestampType::CreateTime,
        compression: RecordBatchCompression::NoCompression,
        // Neither idempotent nor transactional.
        producer_id: -1,
        producer_epoch: -1,
        base_sequence: -1,
        is_transactional: false,
        // The broker assigns these two.
        base_offset: 0,
        partition_leader_epoch: 0,
        last_offset_delta: records.last().map_or(0, |record| record.offset_delta),
        records: ControlBatchOrRecords::Records(records),
    }])
}
