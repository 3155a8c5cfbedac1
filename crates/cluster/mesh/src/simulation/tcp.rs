//! Links with a steady latency, on which a lost message is retransmitted and holds up those behind it.

use super::{SeededRng, SimulatedMessage};
use placement::NodeId;
use std::collections::BTreeMap;

#[derive(Debug)]
pub(super) struct SimulatedTcp {
    rtt_us: u64,
    /// The last arrival by sender, recipient, and whether the recipient has opened the connection.
    arrivals: BTreeMap<(NodeId, NodeId, bool), u64>,
}

impl SimulatedTcp {
    pub(super) const fn new(rtt_ms: u64) -> Self {
        Self { rtt_us: rtt_ms * 1000, arrivals: BTreeMap::new() }
    }

    /// The time in transit, in microseconds. Every loss costs a timeout (RFC 6298 §5), as without fast retransmit.
    pub(super) fn transit(&self, rng: &mut SeededRng, loss_percent: u64) -> u64 {
        let (mut transit, mut timeout) = (self.rtt_us / 2 + rng.between(0, 2_000), 200_000 + self.rtt_us);
        while rng.percent(loss_percent) {
            transit += timeout;
            timeout *= 2;
        }
        transit
    }

    /// When a message that arrives at `at` is delivered.
    pub(super) fn in_order(&mut self, from: NodeId, to: NodeId, message: &SimulatedMessage, at: u64) -> u64 {
        let is_reply = matches!(
            message,
            SimulatedMessage::Echo { .. } | SimulatedMessage::Grant { .. } | SimulatedMessage::ProbeReply { .. }
        );
        let last = self.arrivals.entry((from, to, is_reply)).or_default();
        *last = at.max(*last);
        *last
    }
}
