//! The wall-clock time of a majority of the nodes.

use super::Cluster;
use primitives::clock::Wall;

/// Clocks that are at most this far apart confirm each other.
const MAX_CLOCK_SKEW_MS: u64 = 3_600_000;

/// The latest time that more than half of the clocks have reached, if more than half are close to it.
#[must_use]
pub fn majority_time(mut times: Vec<Wall>) -> Option<Wall> {
    times.sort_unstable();
    let median = times[times.len().checked_sub(1)? / 2];
    let close = times.iter().filter(|time| time.0.abs_diff(median.0) <= MAX_CLOCK_SKEW_MS).count();
    (close * 2 > times.len()).then_some(median)
}

impl Cluster {
    /// The clocks of the reachable members; `None` unless they and this node include a quorum of the voters.
    #[must_use]
    pub fn peer_clock_times_if_quorum(&self) -> Option<Vec<Wall>> {
        let Some(mesh) = self.mesh() else { return Some(Vec::new()) };
        let peers = mesh.peers();
        let voters = self.tables.voters();
        let (mut nodes, times): (Vec<_>, Vec<_>) =
            peers.iter().filter(|peer| peer.is_up()).filter_map(|peer| Some((peer.id, peer.time?))).unzip();
        nodes.push(self.own_node_id());
        (nodes.iter().filter(|node| voters.contains(*node)).count() * 2 > voters.len()).then_some(times)
    }

    /// The time for work that cannot wait: this node's `own`, unless a majority of the clocks contradicts it.
    #[must_use]
    pub fn corrected_time(&self, own: Wall) -> Wall {
        let times = self.peer_clock_times_if_quorum().into_iter().flatten().chain([own]).collect();
        majority_time(times).filter(|time| time.0.abs_diff(own.0) > MAX_CLOCK_SKEW_MS).unwrap_or(own)
    }
}
