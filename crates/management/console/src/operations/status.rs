//! One reading of the cluster's nodes and trunks, with the rates and the short history that follow from earlier ones.

use primitives::clock::Wall;
use routing::view::pool_of;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// The readings that are kept for the overview's charts.
const CHART_SAMPLES: usize = 150;
/// The earlier readings over which calls per second are averaged.
const CPS_WINDOW_SAMPLES: usize = 5;

/// The cluster's load at one time.
#[derive(Clone)]
pub(super) struct LoadSample {
    pub(super) at: Wall,
    /// The live calls of each site that responded.
    pub(super) calls: BTreeMap<String, u64>,
    /// New calls per second from trunks; unknown at the first reading.
    pub(super) cps: Option<f64>,
}

pub(super) struct ClusterSnapshot {
    pub(super) cluster: api::Cluster,
    /// Sorted by name. It includes the accounts that have limits, under the names of their pools.
    pub(super) trunks: Arc<Vec<api::Trunk>>,
    /// Oldest first, ending with this reading.
    pub(super) samples: VecDeque<LoadSample>,
    at: Wall,
    /// Oldest first.
    earlier: VecDeque<(Wall, Arc<Vec<api::Trunk>>)>,
}

fn named<'t>(trunks: &'t [api::Trunk], name: &str) -> Option<&'t api::Trunk> {
    trunks.get(trunks.binary_search_by(|trunk| trunk.name.as_str().cmp(name)).ok()?)
}

impl ClusterSnapshot {
    pub(super) fn new(at: Wall, cluster: api::Cluster, trunks: Vec<api::Trunk>, previous: Option<&Self>) -> Self {
        let mut earlier = previous.map(|previous| previous.earlier.clone()).unwrap_or_default();
        earlier.extend(previous.map(|previous| (previous.at, Arc::clone(&previous.trunks))));
        earlier.drain(..earlier.len().saturating_sub(CPS_WINDOW_SAMPLES));
        let samples = previous.map(|previous| previous.samples.clone()).unwrap_or_default();
        let mut status = Self { cluster, trunks: Arc::new(trunks), samples, at, earlier };
        let mut calls = BTreeMap::new();
        for node in &status.cluster.nodes {
            *calls.entry(node.site.clone()).or_default() += node.calls.unwrap_or(0);
        }
        let rates = status.real_trunks().filter_map(|trunk| status.rate(trunk, |share| share.ingress.attempts));
        let cps = previous.map(|_| rates.fold(0.0, |sum, rate| sum + rate));
        status.samples.push_back(LoadSample { at, calls, cps });
        status.samples.drain(..status.samples.len().saturating_sub(CHART_SAMPLES));
        status
    }

    /// The trunks without the accounts' pools.
    pub(super) fn real_trunks(&self) -> impl Iterator<Item = &api::Trunk> {
        self.trunks.iter().filter(|trunk| pool_of(&trunk.name).is_none())
    }

    pub(super) fn trunk(&self, name: &str) -> Option<&api::Trunk> {
        named(&self.trunks, name)
    }

    /// A trunk's calls per second in both directions.
    pub(super) fn cps(&self, trunk: &api::Trunk) -> Option<f64> {
        self.rate(trunk, |share| share.ingress.attempts + share.egress.attempts)
    }

    /// The growth of a counter per second. It is compared node by node, so that a node that fails, returns or restarts
    /// causes no jump.
    fn rate(&self, trunk: &api::Trunk, counter: fn(&api::Share) -> u64) -> Option<f64> {
        let (then, trunks) = self.earlier.front().filter(|(then, _)| *then < self.at)?;
        let before = named(trunks, &trunk.name)?;
        let growth = |share: &api::Share| {
            let before = before.nodes.iter().find(|before| before.node == share.node)?;
            counter(share).checked_sub(counter(before))
        };
        let growth: u64 = trunk.nodes.iter().filter_map(growth).sum();
        Some(crate::chart::float(growth) * 1_000.0 / crate::chart::float(self.at.0 - then.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cps_ignores_pools_and_nodes_that_return_or_restart() {
        let read = |second: u64, attempts: &[(&str, u64)], previous: Option<&ClusterSnapshot>| {
            let share = |(node, attempts): &(&str, u64)| {
                let ingress = api::Traffic { attempts: *attempts, ..api::Traffic::default() };
                api::Share { node: (*node).to_owned(), ingress, ..api::Share::default() }
            };
            let nodes: Vec<_> = attempts.iter().map(share).collect();
            let trunk = |name: &str| api::Trunk { name: name.to_owned(), nodes: nodes.clone(), ..Default::default() };
            ClusterSnapshot::new(
                Wall(second * 1_000),
                api::Cluster::default(),
                vec![trunk("account:a"), trunk("b")],
                previous,
            )
        };
        let first = read(1, &[("steady", 100), ("restarts", 900)], None);
        let second = read(3, &[("steady", 110), ("restarts", 1), ("returns", 5_000)], Some(&first));
        assert_eq!(second.samples.iter().map(|sample| sample.cps).collect::<Vec<_>>(), [None, Some(5.0)]);
    }
}
