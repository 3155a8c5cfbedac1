//! Which node of which cluster writes an outbox.
//!
//! Where most nodes of a cluster are lost for good, those that are left begin another one, each with its outbox. The nodes whose rows they
//! keep copies of are gone then, unless they come into the new cluster with an outbox of their own: so they are given some time. Until then
//! those copies go by a number that is made of the former cluster as well: a third one may be begun before that time is over.

use super::State;
use crate::error::{Error, failed};
use crate::log::Log;
use crate::op::{Batch, copied_key, copy_key};
use crate::wire::Mark;
use placement::NodeId;
use serde::{Deserialize, Serialize};
use std::time::Duration;

const HOME_KEY: &[u8] = b"i";
/// With this bit a number is that of a node of a cluster before.
const FORMER: NodeId = 1 << 63;
/// Behind that, so many bits are of the cluster's name, and the others the number that the node had there. Releases before this one left
/// the name out.
const NUMBER: u32 = 32;
/// For so long nodes of a cluster before may still come with their own rows.
const GRACE: Duration = Duration::from_hours(1);
/// Clusters before the present one of which it is known what this node was there.
const CLUSTERS: usize = 16;

/// See the module.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
struct Home {
    cluster: String,
    node: NodeId,
    /// The incarnation of the node.
    life: u64,
    /// The oldest first.
    formers: Vec<Former>,
}

/// What this node was in a cluster before, and when it came out of that, by the calendar, in milliseconds.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct Former {
    node: NodeId,
    until: u64,
}

/// Whose copies are of nodes of a cluster before.
pub(crate) const fn is_former(node: NodeId) -> bool {
    node & FORMER != 0
}

/// The number of a node of a cluster before.
fn former(cluster: &str, node: NodeId) -> NodeId {
    let name = u64::from(crc32fast::hash(cluster.as_bytes()) >> 1);
    FORMER | name << NUMBER | node & ((1 << NUMBER) - 1)
}

/// Names the outbox of a node for ever, also when it is one of a cluster before.
pub(crate) fn number_of(cluster: &str, node: NodeId) -> u64 {
    former(cluster, node)
}

/// The number that a node of a cluster before had there.
pub(crate) const fn number_there(node: NodeId) -> NodeId {
    node & ((1 << NUMBER) - 1)
}

/// The part of a number that says which cluster it was; 0 in those of releases before this one.
const fn cluster_of(node: NodeId) -> u64 {
    (node & !FORMER) >> NUMBER
}

/// The home as an earlier process left it, and as it is now.
#[derive(Default)]
pub(crate) struct Homes {
    found: Home,
    now: Option<Home>,
}

impl Homes {
    /// What an earlier process has noted.
    pub(crate) fn read(log: &Log) -> Result<Self, Error> {
        let found = log.get(HOME_KEY).map_or(Ok(Home::default()), postcard::from_bytes).map_err(failed)?;
        Ok(Self { found, now: None })
    }

    /// Whether this process has a life in its cluster.
    pub(crate) const fn is_settled(&self) -> bool {
        self.now.is_some()
    }

    /// The last life of this node in this cluster that wrote here; 0 if none is known.
    pub(crate) fn last_life(&self, cluster: &str) -> u64 {
        if self.found.cluster == cluster { self.found.life } else { 0 }
    }

    /// What this outbox may have been called before.
    pub(crate) fn formers(&self) -> impl Iterator<Item = u64> {
        let homes = self.now.iter().chain(std::iter::once(&self.found));
        homes.flat_map(|home| {
            let noted = home.formers.iter().map(|former| former.node);
            noted.chain(std::iter::once(number_of(&home.cluster, home.node)))
        })
    }

    /// Whether this node of a cluster before does not come any more.
    pub(crate) fn is_over(&self, node: NodeId) -> bool {
        let formers = self.now.iter().flat_map(|home| &home.formers);
        let since = formers.rev().find(|former| cluster_of(former.node) == cluster_of(node));
        let passed = supervise::now().wall.0.saturating_sub(since.map_or(0, |former| former.until));
        passed >= u64::try_from(GRACE.as_millis()).unwrap_or(u64::MAX)
    }

    /// Whether this node was that one.
    fn was(&self, node: NodeId) -> bool {
        let mut formers = self.now.iter().flat_map(|home| &home.formers).rev();
        if cluster_of(node) != 0 {
            return formers.any(|former| former.node == node);
        }
        let number = |node: NodeId| node & ((1 << NUMBER) - 1);
        is_former(node) && formers.next().is_some_and(|former| number(former.node) == number(node))
    }
}

impl State {
    /// Notes whose outbox this is: once in a process, and again where its node goes on as a cluster of its own.
    pub(crate) fn settle_in(&mut self, cluster: &str, node: NodeId, life: u64) -> Result<(), Error> {
        let found = &self.homes.found;
        let (mut formers, is_rescued) = match &self.homes.now {
            Some(home) if home.cluster == cluster => return Ok(()),
            // The copies are of nodes that are members still.
            Some(home) => (home.formers.clone(), true),
            None => (found.formers.clone(), false),
        };
        let (mut batch, mut moved) = (Batch::default(), Vec::new());
        if !is_rescued && !found.cluster.is_empty() && found.cluster != cluster {
            // Those of clusters before that one are where they belong.
            let copies = self.kept.nodes().into_iter().filter(|node| !is_former(*node));
            moved.extend(copies.map(|node| (node, former(&found.cluster, node))));
            formers.push(Former { node: former(&found.cluster, found.node), until: supervise::now().wall.0 });
            formers.drain(..formers.len().saturating_sub(CLUSTERS));
            tracing::warn!(
                copies = moved.len(),
                "cdr: the log belongs to another cluster; in an hour this node exports the CDRs of its nodes that have not joined this cluster"
            );
        }
        for (node, number) in &moved {
            if let Some(mark) = self.log.get(&copy_key(*node)) {
                batch.put(copy_key(*number), mark);
            }
            self.rows_of(*node, b"").for_each(|(key, value)| batch.put(copied_key(*number, key), value));
            batch.delete_range(copy_key(*node), copy_key(node + 1));
        }
        let home = Home { cluster: cluster.to_owned(), node, life, formers };
        batch.put(HOME_KEY, postcard::to_allocvec(&home).map_err(failed)?);
        self.write(batch)?;
        moved.iter().for_each(|(node, number)| self.kept.rename(*node, *number));
        self.homes.now = Some(home);
        Ok(())
    }

    /// What this node has of the rows of another one: a copy, or, where it was that node itself, the rows.
    pub(crate) fn mark_of(&self, node: NodeId) -> Option<Mark> {
        if self.homes.was(node) {
            return Some(Mark { incarnation: u64::MAX, term: u64::MAX, number: 0, is_whole: true });
        }
        self.kept.copy(node).map(|copy| copy.mark)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// As the first release noted it: the former place was one, or none.
    #[test]
    fn a_home_of_the_first_release_is_read() {
        let written =
            |former: Option<(u64, u64)>| postcard::to_allocvec(&("c", 3_u64, 7_u64, former)).expect("written");
        let read = |bytes: &[u8]| postcard::from_bytes::<Home>(bytes).expect("reads");
        assert_eq!(read(&written(None)), Home { cluster: "c".into(), node: 3, life: 7, formers: Vec::new() });
        assert_eq!(read(&written(Some((2, 9)))).formers, [Former { node: 2, until: 9 }]);
        let homes = Homes { now: Some(read(&written(Some((2, 9))))), ..Homes::default() };
        assert!(homes.was(FORMER | 2) && !homes.was(FORMER | 3) && !homes.was(2) && homes.is_over(FORMER | 5));
    }

    #[test]
    fn nodes_of_two_clusters_before_are_told_apart() {
        let (one, other) = (former("one", 2), former("other", 2));
        assert!(one != other && is_former(one) && cluster_of(one) != 0);
        let now = supervise::now().wall.0;
        let formers = vec![Former { node: one, until: 0 }, Former { node: former("other", 3), until: now }];
        let homes = Homes { now: Some(Home { formers, ..Home::default() }), ..Homes::default() };
        assert!(homes.was(one) && !homes.was(other) && homes.is_over(one) && !homes.is_over(other));
    }
}
