//! The faults of a run as they really were, whatever the nodes made of them.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

/// How long the nodes may need to reconnect and elect a leader after a link is repaired. turmoil's TCP does not
/// retransmit, so the old connection must time out first.
pub(crate) const RECONNECTION_TIME: Duration = Duration::from_secs(6);

/// One node at one time.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct NodeState {
    pub(crate) is_up: bool,
    /// How often its process has been started. It is up only once it has joined.
    pub(crate) life: u64,
    /// It and its links to a majority of the voters have worked for [`RECONNECTION_TIME`]. To regain a quorum, so has
    /// its link to the leader.
    pub(crate) has_quorum: bool,
    /// It is down, or the others have a majority without it.
    pub(crate) may_be_fenced: bool,
    /// It reaches the carrier and the office.
    pub(crate) has_uplink: bool,
    pub(crate) reaches_pbx: bool,
    /// It passes new calls on to other nodes.
    pub(crate) is_draining: bool,
    pub(crate) is_disk_stalled: bool,
    /// The places of the nodes to which its link is cut or held, in either direction.
    pub(crate) cut_from: BTreeSet<usize>,
}

/// Everything at one time. Nodes are given by their places.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct WorldState {
    pub(crate) nodes: Vec<NodeState>,
    /// The node that led the tables last.
    pub(crate) leader: Option<usize>,
    /// For each desk phone, the node that it is registered at, unless its router has dropped that flow in a fault.
    pub(crate) desks: Vec<Option<usize>>,
    /// For each shard, its owner and its standby. They get the checkpoints of its calls.
    pub(crate) shard_holders: Rc<Vec<[Option<usize>; 2]>>,
}

/// A time in which nothing changed.
pub(crate) struct Span {
    pub(crate) period: Range<Duration>,
    pub(crate) world: WorldState,
}

/// An operator ended all calls of a node.
pub(crate) struct OperatorHangup {
    pub(crate) node: usize,
    pub(crate) at: Duration,
}

/// See the module.
pub(crate) struct Timeline {
    addresses: Vec<IpAddr>,
    spans: Vec<Span>,
    pub(crate) hangups: Vec<OperatorHangup>,
}

impl Timeline {
    /// For the nodes with these SIP addresses.
    pub(crate) const fn new(addresses: Vec<IpAddr>) -> Self {
        Self { addresses, spans: Vec::new(), hangups: Vec::new() }
    }

    pub(crate) fn record(&mut self, now: Duration, world: WorldState) {
        if let Some(last) = self.spans.last_mut() {
            if last.world == world {
                return;
            }
            last.period.end = now;
        }
        self.spans.push(Span { period: now..Duration::MAX, world });
    }

    /// When the first state was recorded.
    pub(crate) fn start(&self) -> Duration {
        self.spans.first().map_or(Duration::MAX, |span| span.period.start)
    }

    pub(crate) fn latest(&self) -> Option<&WorldState> {
        self.spans.last().map(|span| &span.world)
    }

    pub(crate) fn place(&self, node: IpAddr) -> usize {
        self.addresses.iter().position(|address| *address == node).expect("the address of a node")
    }

    /// The spans that touch this period, in order.
    pub(crate) fn during(&self, period: Range<Duration>) -> impl Iterator<Item = &Span> {
        self.spans.iter().filter(move |span| span.period.start <= period.end && span.period.end >= period.start)
    }

    /// Whether this was so at any time in the period.
    pub(crate) fn ever(&self, period: Range<Duration>, is_so: impl Fn(&WorldState) -> bool) -> bool {
        self.during(period).any(|span| is_so(&span.world))
    }

    /// The state just before this time, or the first one.
    pub(crate) fn before(&self, at: Duration) -> &WorldState {
        &self.spans.iter().rfind(|span| span.period.start < at).unwrap_or(&self.spans[0]).world
    }
}
