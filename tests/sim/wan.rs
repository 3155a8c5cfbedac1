//! The lines between the sites: their round trips, bandwidth and loss.
//!
//! turmoil delays messages, but its TCP does not retransmit. So a lost segment is modelled as what its receiver would
//! see: it arrives one retransmission timeout late, and everything behind it waits.

use crate::event_log;
use crate::rng::{Seed, SeededRng};
use bytes::{Buf, Bytes};
use local_cluster::Topology;
use rand::Rng;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::Sleep;
use turmoil::net::TcpStream;

/// The round trips of the three lines. The seed decides which pair of sites has which.
const ROUND_TRIPS_MS: [u64; 3] = [40, 90, 150];
/// The share of packets that every line loses, and every path to a peer, while there is no fault.
pub(crate) const NORMAL_LOSS: f64 = 0.001;
/// Of each line, in each direction, while there is no fault.
pub(crate) const NORMAL_BITS_PER_SECOND: f64 = 10_000_000.0;
const SEGMENT_BYTES: usize = 1448;
/// What Linux adds to the round trip before it retransmits.
const MIN_RETRANSMISSION_TIMEOUT: Duration = Duration::from_millis(200);
/// A shorter wait for the line is below the simulation's resolution.
const MIN_QUEUEING_DELAY: Duration = Duration::from_millis(2);

/// One direction of the line between two sites.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Direction {
    from_site: usize,
    to_site: usize,
}

struct Wan {
    /// The site of each node's turmoil host.
    sites: BTreeMap<IpAddr, usize>,
    rotation: usize,
    loss: f64,
    bits_per_second: f64,
    busy_until: BTreeMap<Direction, Duration>,
    rng: SeededRng,
}

thread_local! {
    /// Sockets must be `Send`, so they cannot hold it. All hosts run on one thread.
    static WAN: RefCell<Option<Wan>> = const { RefCell::new(None) };
}

fn with_wan<T>(work: impl FnOnce(&mut Wan) -> T) -> T {
    WAN.with_borrow_mut(|wan| work(wan.as_mut().expect("the WAN is installed")))
}

/// Connects the sites of this topology.
pub(crate) fn install(topology: &Topology, seed: &Seed) {
    let mut names: Vec<&str> = topology.nodes.iter().map(|node| &*node.site).collect();
    names.sort_unstable();
    names.dedup();
    let mut sites = BTreeMap::new();
    for node in &topology.nodes {
        let site = names.iter().position(|name| *name == node.site).expect("a listed site");
        sites.insert(crate::wire::outside(node.ip()), site);
    }
    WAN.set(Some(Wan {
        sites,
        rotation: usize::try_from(seed.get() % 3).unwrap_or(0),
        loss: NORMAL_LOSS,
        bits_per_second: NORMAL_BITS_PER_SECOND,
        busy_until: BTreeMap::new(),
        rng: SeededRng::new(seed.clone(), 0x1055),
    }));
}

/// The round trip between two hosts, unless they share a site.
pub(crate) fn round_trip(one: IpAddr, other: IpAddr) -> Option<Duration> {
    with_wan(|wan| wan.direction(one, other).map(|direction| wan.round_trip(direction)))
}

/// Sets the share of segments that the lines between the sites lose.
pub(crate) fn set_loss(share: f64) {
    with_wan(|wan| wan.loss = share);
}

/// Sets the bandwidth of the lines between the sites.
pub(crate) fn set_bandwidth(bits_per_second: f64) {
    with_wan(|wan| wan.bits_per_second = bits_per_second);
}

/// Draws whether a datagram between a node and a peer is lost.
pub(crate) fn loses_datagram() -> bool {
    with_wan(|wan| wan.rng.now().random_bool(NORMAL_LOSS))
}

impl Wan {
    fn direction(&self, from: IpAddr, to: IpAddr) -> Option<Direction> {
        let from_site = *self.sites.get(&from)?;
        let to_site = *self.sites.get(&to)?;
        if from_site == to_site { None } else { Some(Direction { from_site, to_site }) }
    }

    fn round_trip(&self, direction: Direction) -> Duration {
        let line = direction.from_site + direction.to_site + self.rotation;
        Duration::from_millis(ROUND_TRIPS_MS[line % ROUND_TRIPS_MS.len()])
    }

    /// How much later than by latency alone these bytes arrive.
    fn delay(&mut self, direction: Direction, bytes: usize) -> Duration {
        let now = event_log::now();
        let busy_until = self.busy_until.entry(direction).or_default();
        *busy_until = now.max(*busy_until) + Duration::from_secs_f64(bytes as f64 * 8.0 / self.bits_per_second);
        let mut delay = *busy_until - now;
        let segments = bytes.div_ceil(SEGMENT_BYTES);
        if (0..segments).any(|_| self.rng.now().random_bool(self.loss)) {
            delay += MIN_RETRANSMISSION_TIMEOUT + self.round_trip(direction);
        }
        delay
    }
}

/// A connection between two nodes, whose reader waits for the line and for retransmissions.
pub(crate) struct WanStream {
    stream: TcpStream,
    /// Of the incoming data. `None` within a site.
    direction: Option<Direction>,
    /// What turmoil has delivered, and the node may read after `arrival`.
    late: Bytes,
    arrival: Option<Pin<Box<Sleep>>>,
}

impl WanStream {
    pub(crate) fn new(stream: TcpStream) -> io::Result<Self> {
        let from = stream.peer_addr()?.ip();
        let to = stream.local_addr()?.ip();
        let direction = with_wan(|wan| wan.direction(from, to));
        Ok(Self { stream, direction, late: Bytes::new(), arrival: None })
    }
}

impl AsyncRead for WanStream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if self.late.is_empty() {
            let before = buffer.filled().len();
            ready!(Pin::new(&mut self.stream).poll_read(cx, buffer))?;
            let Some(direction) = self.direction else { return Poll::Ready(Ok(())) };
            let received = &buffer.filled()[before..];
            let delay = with_wan(|wan| wan.delay(direction, received.len()));
            if received.is_empty() || delay < MIN_QUEUEING_DELAY {
                return Poll::Ready(Ok(()));
            }
            self.late = Bytes::copy_from_slice(received);
            self.arrival = Some(Box::pin(tokio::time::sleep(delay)));
            buffer.set_filled(before);
        }
        if let Some(arrival) = &mut self.arrival {
            ready!(arrival.as_mut().poll(cx));
            self.arrival = None;
        }
        let length = self.late.len().min(buffer.remaining());
        buffer.put_slice(&self.late[..length]);
        self.late.advance(length);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for WanStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
