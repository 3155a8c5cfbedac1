//! Invariant 2: no shard has two owners in one epoch, and no two nodes act for it at one time.

use crate::fleet::Fleet;
use ownership::State;
use placement::{NodeId, SHARD_COUNT};
use std::collections::BTreeMap;

/// The observations so far.
#[derive(Default)]
pub(crate) struct OwnershipChecker {
    /// The owner of each shard in each epoch.
    known: BTreeMap<(u16, u32), NodeId>,
    /// The version of each node's view that was looked at last.
    versions: BTreeMap<NodeId, u64>,
}

impl OwnershipChecker {
    /// Looks at all nodes at one moment.
    pub(crate) fn look(&mut self, fleet: &Fleet) -> Vec<String> {
        let mut faults = Vec::new();
        let mut actors = [None; SHARD_COUNT as usize];
        for (seat, running) in fleet.up() {
            for shard in running.acting() {
                if let Some(other) = actors[usize::from(shard)].replace(seat.node.name.as_str()) {
                    faults.push(format!("{other} and {} both act for shard {shard}", seat.node.name));
                }
            }
            let (me, cluster) = (running.mesh.me(), running.tables.cluster());
            if self.versions.insert(me, cluster.version) != Some(cluster.version) {
                for (number, shard) in (0..SHARD_COUNT).zip(cluster.shards()) {
                    let Some(owner) = shard.owner else { continue };
                    let known = *self.known.entry((number, shard.epoch)).or_insert(owner);
                    if known != owner {
                        faults.push(format!("{known} and {owner} own shard {number} in epoch {}", shard.epoch));
                    }
                }
            }
        }
        faults.truncate(5);
        faults
    }
}

/// The calls that one node has let go of, although another may still give them back.
pub(crate) fn find_early_releases(fleet: &Fleet) -> Vec<String> {
    let states: Vec<_> = fleet.up().flat_map(|(_, running)| running.parts.calls.list_ownership()).collect();
    let released = states.iter().filter(|(_, state)| *state == State::Left);
    let early = released.filter(|(call, _)| states.contains(&(*call, State::Tentative)));
    early.map(|(call, _)| format!("{call} was released before both parties had moved")).collect()
}
