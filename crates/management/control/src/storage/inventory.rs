//! What each node stores, and which other nodes have it too. `copies.proto` describes the fields.

use api::DataCount;
use cdr_log::mirror;
use placement::{Cluster, Liveness, Member, NodeId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The kinds of stored data; see [`DataCount::kind`].
pub(crate) const STORED_DATA_KINDS: [&str; 6] = ["history", "cdr_files", "recordings", "voicemail", "events", "sinks"];
/// The first protocol whose nodes store and report voicemail.
const VOICEMAIL_MIN_PROTOCOL: u32 = 20;

/// One node's data.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct NodeDataInventory {
    pub(crate) node: NodeId,
    pub(crate) incarnation: u64,
    pub(crate) sequence: u64,
    pub(crate) audits: BTreeMap<String, ReplicaAudit>,
    pub(crate) series: String,
    pub(crate) mirrors: BTreeMap<String, String>,
    pub(crate) events: String,
}

/// The result of checking one kind of data.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct ReplicaAudit {
    pub(crate) holdings: Vec<ReplicatedItems>,
    pub(crate) is_final: bool,
}

/// Items of which the same other nodes have a copy.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct ReplicatedItems {
    pub(crate) items: u64,
    pub(crate) also_on: Vec<NodeId>,
}

proto::convert!(NodeDataInventory, Inventory);
proto::convert!(ReplicaAudit, Audit);
proto::convert!(ReplicatedItems, Holding);

impl ReplicaAudit {
    pub(crate) fn add(&mut self, items: u64, also_on: impl IntoIterator<Item = NodeId>) {
        let also_on = Vec::from_iter(also_on);
        match self.holdings.iter_mut().find(|holding| holding.also_on == also_on) {
            Some(holding) => holding.items += items,
            None => self.holdings.extend((items > 0).then_some(ReplicatedItems { items, also_on })),
        }
    }

    /// The number of items that none of these nodes has.
    pub(crate) fn missing_from(&self, nodes: &[NodeId]) -> u64 {
        self.holdings.iter().filter(|holding| !holding.is_on_any(nodes)).map(|holding| holding.items).sum()
    }
}

impl ReplicatedItems {
    pub(crate) fn is_on_any(&self, nodes: &[NodeId]) -> bool {
        self.also_on.iter().any(|node| nodes.contains(node))
    }
}

/// The running nodes on whose copies `member` may rely, in the order in which they get new ones.
pub(crate) fn keepers(cluster: &Cluster, member: &Member, is_running: impl Fn(NodeId) -> bool) -> Vec<NodeId> {
    let is_draining = |it: &Member| it.liveness == Liveness::Draining;
    // Two drained nodes must not rely on each other, because they may be removed at the same time.
    let may_go_first = |it: &Member| is_draining(it) && is_draining(member) && it.id < member.id;
    let others = cluster.members().values().filter(|it| it.id != member.id && !it.witness);
    let mut others: Vec<&Member> = others.filter(|it| is_running(it.id) && !may_go_first(it)).collect();
    others.sort_by_key(|it| (is_draining(it), it.site == member.site, it.id < member.id));
    others.into_iter().map(|it| it.id).collect()
}

/// The last known inventory of each member.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct NodeDataInventories(pub(crate) BTreeMap<NodeId, NodeDataInventory>);

impl NodeDataInventories {
    /// Takes an inventory that was passed on by another node than its own, if it is newer.
    pub(crate) fn merge(&mut self, new: NodeDataInventory) {
        let known = self.0.entry(new.node).or_default();
        if (new.incarnation, new.sequence) > (known.incarnation, known.sequence) {
            *known = new;
        }
    }

    /// The data that only `member` has, and whether there may be more.
    pub(crate) fn sole_copies(
        &self,
        cluster: &Cluster,
        member: &Member,
        is_running: impl Fn(NodeId) -> bool,
    ) -> (Vec<DataCount>, bool) {
        let Some(inventory) = self.0.get(&member.id) else { return (Vec::new(), !member.witness) };
        let needs_final = member.liveness == Liveness::Draining && is_running(member.id);
        let is_checked = |kind: &&str| inventory.audits.get(*kind).is_some_and(|audit| audit.is_final || !needs_final);
        let keepers = keepers(cluster, member, is_running);
        let counts = inventory
            .audits
            .iter()
            .map(|(kind, audit)| DataCount { kind: kind.clone(), items: audit.missing_from(&keepers) });
        let mut kinds =
            STORED_DATA_KINDS.iter().filter(|kind| **kind != "voicemail" || member.protocol >= VOICEMAIL_MIN_PROTOCOL);
        (counts.filter(|count| count.items > 0).collect(), !member.witness && !kinds.all(is_checked))
    }

    /// The member that writes a series of CDR files; `None` if it was removed or has lost its disk.
    pub(crate) fn writer(&self, cluster: &Cluster, series: &str) -> Option<NodeId> {
        let id = cluster.member_named(mirror::writer_of_series(series))?.id;
        self.0.get(&id).is_none_or(|it| it.series.is_empty() || it.series == series).then_some(id)
    }

    /// The ID of the newest file in a node's mirror of a series; empty if it has none.
    pub(crate) fn mirrored(&self, node: NodeId, series: &str) -> &str {
        self.0.get(&node).and_then(|it| it.mirrors.get(series)).map_or("", String::as_str)
    }

    /// The series that exist only in mirrors.
    pub(crate) fn orphans(&self, cluster: &Cluster) -> BTreeSet<&String> {
        self.0.values().flat_map(|it| it.mirrors.keys()).filter(|it| self.writer(cluster, it).is_none()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use placement::ClusterChange;

    /// Nodes 1 to 3, of which 2 and 3 share seven items of each kind.
    fn three_nodes() -> (Cluster, NodeDataInventories) {
        let (mut cluster, mut all) = (Cluster::default(), NodeDataInventories::default());
        let member = |name: &str| raft_store::member(name, name, "127.0.0.1:7060");
        cluster.apply(&ClusterChange::Found { id: "x".to_owned(), secret: [1; 32], founder: member("a") });
        for (node, name) in [(2, "b"), (3, "c")] {
            cluster.apply(&ClusterChange::Join(member(name)));
            let mut audit = ReplicaAudit::default();
            audit.add(7, [5 - node]);
            let audits = STORED_DATA_KINDS.map(|kind| (kind.to_owned(), audit.clone())).into();
            all.merge(NodeDataInventory {
                node,
                sequence: 2,
                audits,
                series: format!("{name}~2"),
                ..NodeDataInventory::default()
            });
            all.merge(NodeDataInventory { node, sequence: 1, ..NodeDataInventory::default() });
        }
        (cluster, all)
    }

    #[test]
    fn only_copies_on_running_members_that_stay_count() {
        let (mut cluster, all) = three_nodes();
        let risk = |cluster: &Cluster, node, down| {
            let (counts, is_unknown) = all.sole_copies(cluster, cluster.member(node).unwrap(), |it| it != down);
            (counts.first().map_or(0, |it| it.items), is_unknown)
        };
        assert_eq!([risk(&cluster, 2, 2), risk(&cluster, 2, 3)], [(0, false), (7, false)]);
        assert_eq!([risk(&cluster.without(3), 2, 0), risk(&cluster, 1, 0)], [(7, false), (0, true)]);
        for node in [2, 3] {
            cluster.apply(&ClusterChange::Drain { node, draining: true });
        }
        assert_eq!([risk(&cluster, 2, 0), risk(&cluster, 3, 0)], [(0, true), (7, true)]);
    }

    #[test]
    fn a_node_with_a_new_disk_does_not_write_its_former_series() {
        let (cluster, all) = three_nodes();
        assert_eq!(["b~2", "b~1", "a~1", "d~1"].map(|it| all.writer(&cluster, it)), [Some(2), None, Some(1), None]);
    }
}
