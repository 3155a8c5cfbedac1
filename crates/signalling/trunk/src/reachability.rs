//! Which trunks each node of a cluster can reach, and which node should therefore carry a call.
//!
//! A partner may admit only some of our sites, or the route to it may be broken at one of them. Every node reports the
//! trunks whose gateways are all down from its own point of view. A trunk that is down everywhere favours no node.

use schema::Name;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;

/// A node's reachability report to the other nodes. Encoded by position: see `docs/internals/formats.md` before
/// changing it.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct NodeReachabilityReport {
    /// Whether the node has lost its uplink and should be out of service; see [`crate::uplink::Uplink::is_lost`].
    pub is_lost: bool,
    /// Whether the node currently receives nothing from its SIP peers; see [`crate::uplink::Uplink::is_unreachable`].
    pub is_unreachable: bool,
    /// Milliseconds since the node last received SIP or media; if it has lost only SIP, since the last response.
    pub quiet_ms: u32,
    /// The node has calls.
    pub has_calls: bool,
    /// The node has taken over calls of shards that it does not own, so messages for unknown calls may have to be
    /// forwarded to it.
    pub has_guests: bool,
    /// The trunks that have no usable gateway.
    pub unreachable: BTreeSet<Name>,
    /// Trunk addresses from which the node has recently received UDP traffic.
    pub partners: Vec<SocketAddr>,
    /// The node has no media ports for another call.
    #[serde(skip)]
    pub is_full: bool,
    /// See [`crate::starvation::CpuStarvationDetector::is_slow`].
    #[serde(skip)]
    pub is_slow: bool,
    /// See [`crate::starvation::CpuStarvationDetector::is_starved`].
    #[serde(skip)]
    pub is_starved: bool,
    /// By trunk, how badly the node reaches the carrier's registrar. Trunks without a penalty are omitted.
    #[serde(skip)]
    pub registrar_penalties: BTreeMap<Name, u32>,
}

impl NodeReachabilityReport {
    /// Whether this report names no problem and says the same as the `last` one, so that it need not be sent at once.
    #[must_use]
    pub fn is_routine_after(&self, last: &Self) -> bool {
        let is_fine = |it: &Self| !it.is_lost && !it.is_unreachable && !it.has_guests && it.unreachable.is_empty();
        let has_same_partners = self.partners.iter().all(|partner| last.partners.contains(partner));
        let flags = |it: &Self| [it.has_calls, it.is_full, it.is_slow, it.is_starved];
        let is_same = flags(self) == flags(last) && self.registrar_penalties == last.registrar_penalties;
        is_fine(self) && is_fine(last) && is_same && has_same_partners
    }
}

/// The latest report of each node, by node number. A node without one is assumed to reach everything.
#[derive(Clone, Debug, Default)]
pub struct NodeReachabilityReports(pub BTreeMap<u64, Arc<NodeReachabilityReport>>);

impl NodeReachabilityReports {
    /// Whether these nodes differ in the trunks that they reach or in having ports, so that the choice of node matters.
    #[must_use]
    pub fn differ(&self, nodes: &[u64]) -> bool {
        let reports = || nodes.iter().filter_map(|node| self.0.get(node));
        reports().any(|report| report.is_lost || report.is_full)
            || reports().zip(reports().skip(1)).any(|(one, next)| one.unreachable != next.unreachable)
    }

    /// Whether `node` reports that it cannot reach the trunk.
    #[must_use]
    pub fn misses(&self, node: u64, trunk: &str) -> bool {
        self.0.get(&node).is_some_and(|report| report.unreachable.contains(trunk))
    }

    /// Whether one of `others` reaches a trunk that `node` does not.
    #[must_use]
    pub fn is_shut_out(&self, node: u64, others: &[u64]) -> bool {
        let Some(own) = self.0.get(&node) else { return false };
        let mut others = others.iter().filter_map(|other| self.0.get(other));
        others.any(|other| !other.is_lost && !own.unreachable.is_subset(&other.unreachable))
    }

    /// The node that should register with a trunk's carrier: the `owner` of the trunk's shard, unless a candidate has a
    /// lower penalty.
    #[must_use]
    pub fn registrant(&self, trunk: &str, owner: u64, candidates: &[u64]) -> u64 {
        let penalty = |node: &u64| self.0.get(node).and_then(|it| it.registrar_penalties.get(trunk)).copied();
        let nodes = candidates.iter().copied().chain([owner]);
        nodes.min_by_key(|node| (penalty(node), *node != owner, *node)).unwrap_or(owner)
    }

    /// The candidate that reaches most of a call's `trunks`, if it reaches more of them than `default` does. Free ports
    /// break a tie. `seed` spreads calls over equal candidates; all nodes choose alike for the same seed.
    #[must_use]
    pub fn better_than(&self, default: u64, candidates: &[u64], trunks: &[&str], seed: u64) -> Option<u64> {
        let missed = |node: u64| {
            let report = self.0.get(&node)?;
            Some((
                report.is_lost,
                trunks.iter().filter(|trunk| report.unreachable.contains(**trunk)).count(),
                report.is_full,
            ))
        };
        let (own, least) = (missed(default)?, candidates.iter().filter_map(|node| missed(*node)).min()?);
        if least >= own || least.0 {
            return None;
        }
        let mut best: Vec<u64> = candidates.iter().copied().filter(|node| missed(*node) == Some(least)).collect();
        best.sort_unstable();
        best.get(usize::try_from(seed % best.len() as u64).ok()?).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reports for nodes 1, 2, …, each with the trunks that it cannot reach.
    fn reports(missed: &[&[&str]]) -> NodeReachabilityReports {
        let report = |trunks: &&[&str]| NodeReachabilityReport {
            unreachable: trunks.iter().copied().map(Name::from).collect(),
            ..NodeReachabilityReport::default()
        };
        NodeReachabilityReports((1..).zip(missed.iter().map(report).map(Arc::new)).collect())
    }

    #[test]
    fn a_problem_its_end_and_the_first_call_are_not_routine() {
        let (fine, unresponsive) = (
            NodeReachabilityReport::default(),
            NodeReachabilityReport { is_unreachable: true, ..NodeReachabilityReport::default() },
        );
        assert!(NodeReachabilityReport { quiet_ms: 9000, ..NodeReachabilityReport::default() }.is_routine_after(&fine));
        assert!(!unresponsive.is_routine_after(&unresponsive) && !fine.is_routine_after(&unresponsive));
        assert!(
            !NodeReachabilityReport { has_calls: true, ..NodeReachabilityReport::default() }.is_routine_after(&fine)
        );
    }

    #[test]
    fn a_call_moves_only_to_a_node_that_reaches_more_of_its_own_trunks() {
        let reports = reports(&[&["north"], &["pbx"], &["south"], &[]]);
        let choice = |trunks: &[&str], seed| reports.better_than(1, &[4, 3, 2], trunks, seed);
        assert_eq!([0, 1, 2].map(|seed| choice(&["pbx", "north"], seed)), [Some(3), Some(4), Some(3)]);
        assert_eq!(choice(&["pbx", "south"], 0), None, "it reaches both itself");
        assert_eq!(reports.better_than(1, &[2], &["pbx", "north"], 0), None, "one loss for another");
        assert_eq!(reports.better_than(1, &[9], &["north"], 0), None, "a node of an older release reports nothing");
        assert!(reports.differ(&[1, 2]) && reports.is_shut_out(1, &[2]) && !reports.is_shut_out(4, &[1, 2, 3]));
    }

    #[test]
    fn a_trunk_that_is_down_everywhere_moves_no_call() {
        let reports = reports(&[&["north"], &["north"]]);
        assert_eq!(reports.better_than(1, &[2], &["north"], 0), None);
        assert!(!reports.differ(&[1, 2]) && !reports.is_shut_out(1, &[2]));
    }

    #[test]
    fn a_node_with_ports_is_preferred_if_it_reaches_the_trunks() {
        let mut reports = reports(&[&[], &["north"]]);
        reports.0.insert(3, Arc::new(NodeReachabilityReport { is_full: true, ..NodeReachabilityReport::default() }));
        assert!(reports.differ(&[1, 3]));
        assert_eq!(reports.better_than(3, &[1, 2, 3], &["north"], 1), Some(1));
        assert_eq!(reports.better_than(3, &[2, 3], &["north"], 1), None);
    }

    #[test]
    fn the_owner_registers_unless_another_node_has_a_lower_penalty() {
        let registrant = |penalties: [u32; 3]| {
            let report = |penalty| NodeReachabilityReport {
                registrar_penalties: (penalty > 0).then(|| ("north".into(), penalty)).into_iter().collect(),
                ..NodeReachabilityReport::default()
            };
            NodeReachabilityReports((1..).zip(penalties.map(report).map(Arc::new)).collect()).registrant(
                "north",
                2,
                &[3, 2, 1],
            )
        };
        assert_eq!([[0, 0, 0], [0, 1, 0], [1, 1, 0], [1, 1, 1], [1, 2, 1]].map(registrant), [2, 1, 3, 2, 1]);
    }

    #[test]
    fn a_node_without_uplink_gets_no_call() {
        let mut reports = reports(&[&["north"]]);
        reports.0.insert(2, Arc::new(NodeReachabilityReport { is_lost: true, ..NodeReachabilityReport::default() }));
        assert_eq!(reports.better_than(1, &[2], &["north"], 0), None);
        assert_eq!(reports.better_than(2, &[1], &["north"], 0), Some(1));
    }
}
