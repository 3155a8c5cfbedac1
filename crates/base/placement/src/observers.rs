//! Selects the observers that are asked to confirm a node failure.
//!
//! An observer is only useful if it has a different network path. When the link between two sites is cut, every local
//! node sees the other site as down, so our own site is asked only as a last resort.

use super::{Cluster, NodeId};
use crate::Name;
use std::collections::BTreeSet;

/// Maximum number of observers.
pub const MAX_FAILURE_OBSERVERS: usize = 3;

/// Returns up to [`MAX_FAILURE_OBSERVERS`] nodes for `me` to ask about `about`, best first. From the reachable (`live`)
/// nodes: one per third site, then one from the site of `about`, then more from those sites. Our own site is used only
/// if there are no others.
#[must_use]
pub fn observers(cluster: &Cluster, me: NodeId, about: NodeId, live: &BTreeSet<NodeId>) -> Vec<NodeId> {
    let site = |node: NodeId| cluster.member(node).map(|member| &member.site);
    let (mine, theirs) = (site(me), site(about));
    let others = live.iter().copied().filter(|node| *node != me && *node != about && cluster.member(*node).is_some());
    let (near, far): (Vec<NodeId>, Vec<NodeId>) = others.partition(|node| site(*node) == mine);
    if far.is_empty() {
        return near.into_iter().take(MAX_FAILURE_OBSERVERS).collect();
    }
    let mut seen: Vec<&Name> = Vec::new();
    let mut ranked: Vec<(usize, bool, NodeId)> = Vec::new();
    for node in far {
        let Some(site) = site(node) else { continue };
        let nth = seen.iter().filter(|known| **known == site).count();
        seen.push(site);
        ranked.push((nth, Some(site) == theirs, node));
    }
    ranked.sort_unstable();
    ranked.into_iter().take(MAX_FAILURE_OBSERVERS).map(|(_, _, node)| node).collect()
}

#[cfg(test)]
mod tests {
    use super::observers;
    use crate::testing::cluster;
    use std::collections::BTreeSet;

    fn asked(sites: &[&str], about: u64, live: &[u64]) -> Vec<u64> {
        observers(&cluster(sites), 1, about, &live.iter().copied().collect::<BTreeSet<_>>())
    }

    #[test]
    fn a_third_site_is_asked_before_the_site_of_the_silent_one() {
        assert_eq!(asked(&["a", "a", "b", "b", "c"], 3, &[2, 4, 5]), [5, 4]);
    }

    #[test]
    fn our_own_site_is_asked_only_as_a_last_resort() {
        assert_eq!(asked(&["a", "a", "b", "c"], 3, &[2, 4]), [4]);
        assert_eq!(asked(&["a", "a", "b", "c"], 3, &[2]), [2]);
        assert_eq!(asked(&["a", "b"], 2, &[2]), [0; 0]);
    }

    #[test]
    fn one_of_each_site_comes_before_a_second_one_of_any() {
        assert_eq!(asked(&["a", "b", "c", "c", "c", "d"], 2, &[3, 4, 5, 6]), [3, 6, 4]);
    }
}
