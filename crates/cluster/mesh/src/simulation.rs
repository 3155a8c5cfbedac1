//! Simulates the liveness, lease, handover and leader state machines of several nodes in virtual time, with seeded
//! faults and an oracle in place of Raft.
//!
//! There is one global time, which each node reads through a clock with its own origin. The network delays, reorders
//! and drops messages, and nodes are paused, killed, restarted and partitioned. After every event the simulation checks
//! that no two nodes serve one shard, no lease outlasts its duration from its request, and no node is fenced while it
//! holds a lease.

mod node;
mod oracle;
mod tcp;
mod tests;
mod world;

use placement::NodeId;
use primitives::clock::Instant;
use std::time::Duration;

/// A SplitMix64 generator, so that each seed gives a reproducible run.
#[derive(Debug)]
struct SeededRng(u64);

impl SeededRng {
    fn next(&mut self) -> u64 {
        primitives::splitmix::next(&mut self.0)
    }

    /// A random value in `low..high`.
    fn between(&mut self, low: u64, high: u64) -> u64 {
        low + self.next() % (high - low)
    }

    fn percent(&mut self, percent: u64) -> bool {
        self.next() % 100 < percent
    }

    fn pick<'a, T>(&mut self, of: &'a [T]) -> &'a T {
        let index = usize::try_from(self.next() % of.len() as u64).expect("an index");
        &of[index]
    }
}

/// A message between simulated nodes.
#[derive(Clone, Debug)]
enum SimulatedMessage {
    Beat { sent: Instant, incarnation: u64, reaches: Vec<NodeId> },
    Echo { sent: Instant, incarnation: u64 },
    Ask { about: NodeId, round: u32 },
    ProbeReply { about: NodeId, round: u32, heard: bool },
    SipAnswered { about: NodeId },
    Renew { stamp: Instant, incarnation: u64, lease: Duration },
    Grant { stamp: Instant, incarnation: u64, version: u64, lease: Duration, sent: u64 },
    Opinions(Vec<(NodeId, crate::liveness::PeerState)>),
    Release(Vec<(u16, u32)>),
    Started(Option<u64>),
    Done { ticket: u64, made: bool },
    Applied(usize),
    Leads(Option<u64>),
    Leader(NodeId, std::collections::BTreeSet<NodeId>),
}

impl SimulatedMessage {
    /// Whether the message comes from the node's own tables, so that the network cannot lose it.
    const fn is_local(&self) -> bool {
        matches!(self, Self::Applied(_) | Self::Done { .. } | Self::Started(_))
    }
}
