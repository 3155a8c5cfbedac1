//! Message capture for a collector such as Homer, as HEP3 over UDP: SIP verbatim, and the relay's RTCP reports as JSON
//! ([`rtcp`]). The correlation ID is always the caller's Call-ID, by which Homer finds all legs and reports of a call.
//!
//! Capture is best effort: no call waits for it, and items that do not fit in the queue are dropped and counted.
//! Secrets are masked beforehand ([`crate::mask`]).

mod packet;
mod rtcp;

use crate::entry::{MessageDirection, MessageEndpoints};
use crate::export_queue::ExportQueue;
use crate::sample::is_chosen;
use bytes::Bytes;
use call::CallId;
use packet::{HepPacket, HepPayload};
use ractor::{ActorCell, SpawnErr};
use std::borrow::Cow;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::net::UdpSocket;
use tokio::sync::mpsc::Receiver;
use tokio::time::Instant;
use transport::may_be_cut;

/// The capacity of the HEP export queue, in SIP messages and RTCP reports.
const HEP_QUEUE_CAPACITY: usize = 4_096;
/// Interval for resolving the collector's name again.
const HEP_COLLECTOR_RESOLVE_INTERVAL: Duration = Duration::from_secs(60);
/// Retry interval after a failed lookup.
const HEP_RESOLVE_RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// The HEP settings.
#[derive(Clone)]
pub struct HepOptions {
    /// `host:port` of the collector.
    pub collector: String,
    /// The id of this capture agent.
    pub id: u32,
    /// The collector's password, if any.
    pub password: Option<String>,
    /// Percentage of calls that are captured, each in full.
    pub percent: u8,
}

/// Never shows the password.
impl std::fmt::Debug for HepOptions {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { collector, id, percent, .. } = self;
        write!(f, "Options({collector}, {id}, {percent} %)")
    }
}

/// One message, or one packet of RTCP.
#[derive(Clone, Debug)]
pub(crate) struct CapturedPacket {
    /// The call that the capture belongs to.
    id: CallId,
    correlation: CorrelationId,
    from: SocketAddr,
    to: SocketAddr,
    is_stream: bool,
    /// Capture time in Unix microseconds.
    unix_us: u64,
    what: PacketKind,
}

/// The Call-ID of the caller's leg, shared by all captures of a call.
pub type CorrelationId = Arc<str>;

#[derive(Clone, Debug)]
enum PacketKind {
    /// A SIP message with secrets masked.
    Sip(Bytes),
    /// An RTCP packet as received.
    Rtcp(Bytes),
}

impl CapturedPacket {
    /// Captures a masked SIP message. The time is in Unix microseconds.
    pub(crate) fn message(
        (id, correlation): (CallId, CorrelationId),
        way: MessageDirection,
        hop: MessageEndpoints,
        unix_us: u64,
        bytes: Bytes,
    ) -> Self {
        let MessageEndpoints { transport, local, remote } = hop;
        let (from, to) = if matches!(way, MessageDirection::In) { (remote, local) } else { (local, remote) };
        Self { id, correlation, from, to, is_stream: transport.is_reliable(), unix_us, what: PacketKind::Sip(bytes) }
    }

    /// Captures an RTCP packet with the current time.
    fn reports((id, correlation): (CallId, CorrelationId), rtcp: &relay::RtcpPacket<'_>) -> Self {
        let (relay::RtcpPacket { from, to, packet }, now) = (*rtcp, supervise::now());
        let unix_us = now.wall.0.saturating_mul(1_000);
        Self {
            id,
            correlation,
            from,
            to,
            is_stream: false,
            unix_us,
            what: PacketKind::Rtcp(Bytes::copy_from_slice(packet)),
        }
    }
}

/// The capture queue that calls write to.
#[derive(Clone)]
pub struct HepCaptureQueue {
    options: HepOptions,
    waiting: ExportQueue<CapturedPacket>,
}

impl HepCaptureQueue {
    /// Creates a queue for the collector in `options`.
    #[must_use]
    pub fn new(options: HepOptions) -> Self {
        Self { options, waiting: ExportQueue::new(HEP_QUEUE_CAPACITY) }
    }

    /// Whether a call is sampled for capture.
    pub(crate) const fn wants(&self, id: CallId) -> bool {
        is_chosen(id, self.options.percent)
    }

    /// Queues a capture if its call is sampled and the queue is not full.
    pub(crate) fn offer(&self, captured: CapturedPacket) {
        if self.wants(captured.id) {
            wait(&self.waiting, captured);
        }
    }

    /// A tap for the RTCP of a call's relay session; `None` if the call is not sampled.
    pub fn tap(&self, id: CallId, correlation: CorrelationId) -> Option<relay::RtcpTap> {
        self.wants(id).then(|| -> relay::RtcpTap {
            let waiting = self.waiting.clone();
            Box::new(move |packet| wait(&waiting, CapturedPacket::reports((id, Arc::clone(&correlation)), &packet)))
        })
    }
}

/// Queues a capture without blocking, or drops it if the queue is full.
fn wait(waiting: &ExportQueue<CapturedPacket>, captured: CapturedPacket) {
    if !waiting.put(captured) {
        metrics::counter!("tandem_queue_full_total", "queue" => "hep").increment(1);
    }
}

/// Starts the actor that exports queued captures.
///
/// # Errors
/// Returns ractor's error if the actor fails to start.
pub async fn spawn(queue: HepCaptureQueue, supervisor: ActorCell) -> Result<ActorCell, SpawnErr> {
    let work = async move {
        let mut held = queue.waiting.take().await;
        export(&queue.options, held.receiver()).await;
        "the queue is closed".to_owned()
    };
    supervise::tasked(Box::pin(work), supervisor).await
}

/// Sends captures until the queue closes.
async fn export(options: &HepOptions, waiting: &mut Receiver<CapturedPacket>) {
    let (mut buffer, mut way, mut look_up) = (Vec::with_capacity(2_048), None, Instant::now());
    while let Some(captured) = waiting.recv().await {
        let Some(payload) = captured.what.payload() else { continue };
        if Instant::now() >= look_up {
            match connect(&options.collector).await {
                Ok(socket) => (way, look_up) = (Some(socket), Instant::now() + HEP_COLLECTOR_RESOLVE_INTERVAL),
                Err(error) => {
                    tracing::warn!(collector = %options.collector, %error, "hep: the collector is unreachable");
                    look_up = Instant::now() + HEP_RESOLVE_RETRY_INTERVAL;
                }
            }
        }
        let sent = match &way {
            Some(socket) if write(&mut buffer, options, &captured, &payload) => socket.send(&buffer).await.is_ok(),
            Some(_) | None => false,
        };
        let result = if sent { "sent" } else { "failed" };
        metrics::counter!("tandem_hep_packets_total", "result" => result).increment(1);
    }
}

impl PacketKind {
    /// The HEP payload; `None` for RTCP without reports.
    fn payload(&self) -> Option<Cow<'_, [u8]>> {
        match self {
            Self::Sip(message) => Some(Cow::Borrowed(message)),
            Self::Rtcp(packet) => rtcp::json(packet).map(|json| Cow::Owned(json.into_bytes())),
        }
    }
}

/// A UDP socket connected to the collector.
async fn connect(collector: &str) -> std::io::Result<UdpSocket> {
    let address = tokio::net::lookup_host(collector).await?.next();
    let address = address.ok_or_else(|| std::io::Error::other("the collector's host name resolves to no address"))?;
    let any: SocketAddr = match address {
        SocketAddr::V4(_) => (Ipv4Addr::UNSPECIFIED, 0).into(),
        SocketAddr::V6(_) => (Ipv6Addr::UNSPECIFIED, 0).into(),
    };
    let socket = UdpSocket::bind(any).await?;
    // Allow fragmentation: a SIP message plus HEP headers often exceeds the MTU.
    let _ = may_be_cut(&socket, address);
    socket.connect(address).await?;
    Ok(socket)
}

/// Writes a packet; `false` if it is too long for a datagram.
fn write(buffer: &mut Vec<u8>, options: &HepOptions, captured: &CapturedPacket, payload: &[u8]) -> bool {
    let CapturedPacket { id: _, correlation, from, to, is_stream, unix_us, what } = captured;
    packet::write(
        buffer,
        &HepPacket {
            from: *from,
            to: *to,
            is_stream: *is_stream,
            unix_us: *unix_us,
            payload: match what {
                PacketKind::Sip(_) => HepPayload::Sip(payload),
                PacketKind::Rtcp(_) => HepPayload::Rtcp(payload),
            },
            agent: options.id,
            password: options.password.as_deref(),
            correlation,
        },
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use sip::Transport;

    fn options(percent: u8) -> HepOptions {
        HepOptions { collector: "127.0.0.1:9060".into(), id: 7, password: Some("secret".into()), percent }
    }

    fn name(call: u64) -> CallId {
        CallId { shard: 1, epoch: 2, call }
    }

    fn captured(call: u64) -> CapturedPacket {
        let address = SocketAddr::from(([192, 0, 2, 1], 5060));
        let hop = MessageEndpoints { transport: Transport::Udp, local: address, remote: address };
        CapturedPacket::message((name(call), "c@192.0.2.1".into()), MessageDirection::In, hop, 1, Bytes::new())
    }

    #[test]
    fn a_queue_that_is_full_drops_and_never_waits() {
        let queue = HepCaptureQueue::new(options(100));
        (0..2 * HEP_QUEUE_CAPACITY as u64).for_each(|call| queue.offer(captured(call)));
        let kept: Vec<u64> = queue.waiting.drain().iter().map(|one| one.id.call).collect();
        assert_eq!(kept, (0..HEP_QUEUE_CAPACITY as u64).collect::<Vec<_>>());
    }

    #[test]
    fn a_share_of_the_calls_is_sent_whole() {
        let queue = HepCaptureQueue::new(options(30));
        (0..200).for_each(|call| (0..3).for_each(|_| queue.offer(captured(call))));
        let kept: Vec<u64> = queue.waiting.drain().iter().map(|one| one.id.call).collect();
        assert_eq!(kept.len(), 60 * 3);
        assert!(kept.iter().all(|call| call % 100 < 30));
        assert!(!format!("{:?}", options(1)).contains("secret"));
    }

    #[test]
    fn rtcp_of_sampled_calls_is_queued_verbatim_without_blocking() {
        let queue = HepCaptureQueue::new(options(30));
        let (from, to) = (SocketAddr::from(([192, 0, 2, 1], 4_001)), SocketAddr::from(([192, 0, 2, 9], 20_001)));
        let rtcp = relay::RtcpPacket { from, to, packet: &[0x80, 201, 0, 1, 0, 0, 0, 7] };
        assert!(
            (30..100).all(|call| queue.tap(name(call), "c".into()).is_none()),
            "nothing is asked of the relay for the others"
        );
        let tap = queue.tap(name(7), "c@192.0.2.1".into()).expect("it is among thirty of a hundred");
        (0..2 * HEP_QUEUE_CAPACITY).for_each(|_| tap(rtcp));
        let kept = queue.waiting.drain();
        assert_eq!(kept.len(), HEP_QUEUE_CAPACITY);
        let one = &kept[0];
        assert_eq!((one.id, one.from, one.to, one.is_stream), (name(7), from, to, false));
        let mut buffer = Vec::new();
        let payload = one.what.payload().expect("it reports something");
        assert!(write(&mut buffer, &options(30), one, &payload));
        let kind = [0, 0, 0, 11, 0, 7, 5];
        assert!(buffer.windows(kind.len()).any(|window| window == kind), "protocol type 5");
        assert!(buffer.windows(11).any(|window| window == b"c@192.0.2.1"), "found by the Call-ID of the caller");
        assert!(buffer.ends_with(br#"{"ssrc":7,"type":201,"report_count":0,"report_blocks":[]}"#));
        assert!(
            PacketKind::Rtcp(Bytes::from_static(&[0x81, 203, 0, 1, 0, 0, 0, 7])).payload().is_none(),
            "BYE is no report"
        );
    }

    #[tokio::test]
    async fn hep_socket_allows_ip_fragmentation() {
        let socket = connect("127.0.0.1:9").await.expect("an address");
        let cut = rustix::net::sockopt::ip_mtu_discover(&socket).expect("known");
        assert_eq!(cut, rustix::net::sockopt::Ipv4PathMtuDiscovery::DONT);
    }
}
