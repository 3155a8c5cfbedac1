//! This node's view of the cluster: the replicated state plus each node's live status.

use super::Control;
use super::node_query::{NodeQuery, NodeReply};
use super::peers::{PeerReplies, exchange};
use api::Missing;
use api::Problem;
use placement::Cluster;
use placement::{ChangeRejectReason, ClusterChange, ClusterChangeOutcome, Liveness, Member, NodeId};
use raft_store::LeadershipStatus;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A node's live, non-replicated status.
#[derive(Clone, PartialEq, Debug, Default)]
pub(super) struct LiveNodeStatus {
    /// The node is unreachable.
    pub down: bool,
    /// Round-trip time.
    pub rtt_ms: Option<f64>,
    /// The node that forwards inter-node messages to this one, if there is no direct connection.
    pub via: Option<NodeId>,
    /// The node's own report.
    pub node: Option<api::Node>,
}

impl LiveNodeStatus {
    /// The status of a member about which nothing else is known.
    fn nothing() -> Self {
        Self { down: true, ..Self::default() }
    }
}

impl Control {
    /// The live status of every node, and the nodes that did not respond.
    async fn live_statuses(&self) -> (BTreeMap<NodeId, LiveNodeStatus>, Vec<Missing>) {
        let read = |reply| if let NodeReply::Node { node } = reply { Some(*node) } else { None };
        let PeerReplies { replies, missing } = self.peers.ask(&NodeQuery::Node, read).await;
        let cluster = &self.parts.cluster;
        let mut live_statuses: BTreeMap<NodeId, LiveNodeStatus> = BTreeMap::new();
        for peer in cluster.mesh().map(mesh::Handle::peers).unwrap_or_default() {
            // Round to microseconds; anything finer is noise.
            let micros = |rtt: Duration| u32::try_from(rtt.as_micros()).unwrap_or(u32::MAX);
            let rtt_ms = peer.rtt.map(|rtt| f64::from(micros(rtt)) / 1000.0);
            // The RTT of a node that is down is stale.
            let rtt_ms = rtt_ms.filter(|_| peer.is_up());
            live_statuses.insert(peer.id, LiveNodeStatus { down: !peer.is_up(), rtt_ms, via: peer.via, node: None });
        }
        for (id, node) in replies {
            let live_status = live_statuses.entry(id).or_default();
            // A node that responds is up, whatever its last known state.
            *live_status = LiveNodeStatus { down: false, node: Some(node), ..live_status.clone() };
        }
        live_statuses.insert(
            cluster.own_node_id(),
            LiveNodeStatus { node: Some(self.local.node().await), ..LiveNodeStatus::default() },
        );
        (live_statuses, missing)
    }

    /// All nodes, including unresponsive ones.
    pub(super) async fn all_nodes(&self) -> api::Nodes {
        let (live_statuses, missing) = self.live_statuses().await;
        let replicated = self.parts.cluster.replicated_state();
        let mut nodes: Vec<api::Node> = replicated
            .members()
            .values()
            .map(|member| node(member, live_statuses.get(&member.id).cloned().unwrap_or_else(LiveNodeStatus::nothing)))
            .collect();
        nodes.sort_by(|one, other| one.name.cmp(&other.name));
        api::Nodes { nodes, missing }
    }

    /// The cluster status. A leader knows whether it has a quorum. A follower assumes one if it knows a live leader and
    /// is not isolated; a partitioned node cannot declare its leader dead.
    pub(super) async fn seen(&self) -> api::Cluster {
        let tables = &self.parts.tables;
        let ((live_statuses, missing), running) = tokio::join!(self.live_statuses(), self.refresh_inventories());
        let leadership = tables.leadership().borrow().clone();
        let leader = leadership.leader.as_ref().map(|(id, _)| *id).filter(|id| !self.parts.cluster.is_dead(*id));
        let quorum =
            if leadership.me { tables.leads().await } else { leader.is_some() && !self.parts.cluster.is_isolated() };
        let cluster = tables.cluster();
        let name = |id: NodeId| cluster.member(id).map(|member| member.name.to_string());
        let live_status =
            |member: &Member| live_statuses.get(&member.id).cloned().unwrap_or_else(LiveNodeStatus::nothing);
        let mut nodes = members(&cluster, &leadership, &tables.voters(), live_status);
        for node in &mut nodes {
            if let Some(member) = cluster.member_named(&node.name) {
                (node.sole_copies, node.copies_unknown) = self.sole_copies(member, |id| running.contains(&id));
            }
        }
        api::Cluster {
            id: cluster.id.clone(),
            me: self.local.name.clone(),
            leader: leader.and_then(name),
            term: leadership.term,
            revision: tables.revision(),
            quorum,
            nodes,
            missing,
            diverged: tables.conflicting_members().into_iter().filter_map(name).collect(),
        }
    }

    /// Starts or stops draining a member.
    pub(super) async fn empty(&self, asked: &api::Drain) -> Result<(), Problem> {
        let tables = &self.parts.tables;
        let cluster = tables.cluster();
        let Some(member) = cluster.member_named(&asked.node) else { return Err(no_node(&asked.node)) };
        let others = cluster.members().values().filter(|other| other.id != member.id && other.carries());
        if asked.draining && others.count() == 0 {
            let what = format!("no other node could take the calls of `{}`", asked.node);
            return Err(Problem::new(409, what).hint("start or undrain another node first"));
        }
        let change = ClusterChange::Drain { node: member.id, draining: asked.draining };
        let changed = match tables.change_cluster(change.clone()).await {
            // This happens on a busy machine. Retrying is harmless.
            Err(raft_store::TableStoreError::Pending) => tables.change_cluster(change).await,
            changed => changed,
        };
        match changed? {
            ClusterChangeOutcome::Done { .. } => {
                if asked.draining {
                    self.parts.trunks.notify_node_of_operator_drain(member.id);
                }
                Ok(())
            }
            // A fenced node returns to service when it rejoins.
            ClusterChangeOutcome::Stale(ChangeRejectReason::Fenced(_)) if !asked.draining => Ok(()),
            ClusterChangeOutcome::Stale(stale) => Err(Problem::new(409, stale.to_string())),
        }
    }

    /// Removes a failed or drained member.
    pub(super) async fn take_out(&self, name: &str, force: bool) -> Result<(), Problem> {
        let tables = &self.parts.tables;
        let Some(id) = tables.cluster().member_named(name).map(|member| member.id) else {
            return Err(no_node(name));
        };
        if *name == *self.local.name {
            let what = format!("`{name}` is the node that you are querying, and it is active, so it cannot be removed");
            return Err(Problem::new(409, what).hint("stop it, then ask another node"));
        }
        let owned = tables.cluster().shards().iter().filter(|shard| shard.owner == Some(id)).count();
        if owned > 0 && self.parts.cluster.is_isolated() {
            let what = format!("`{name}` still owns {owned} shards, and without a quorum no node can take them over");
            let hint = "restore the quorum; if all other nodes are permanently lost, run `tandem cluster rescue`";
            return Err(Problem::new(409, what).hint(hint));
        }
        if owned > 0 {
            return Err(not_removed(name, &ChangeRejectReason::Owns(id, owned)));
        }
        let loss = self.loss_by_removing(id).await?;
        if let Some(loss) = loss.as_ref().filter(|_| !force) {
            let hint = "let it run until `tandem cluster status` shows that its data is copied, or accept the loss with --force";
            return Err(Problem::new(409, format!("`{name}` may have the only copy of {loss}")).hint(hint));
        }
        if self.keeps_cdrs(id).await && !force {
            let what = format!("`{name}` has CDRs without a replica, whose calls would not be charged");
            return Err(Problem::new(409, what).hint("start or undrain another node, or accept the loss with --force"));
        }
        if let Some(mesh) = self.parts.cluster.mesh()
            && !mesh.give_vote_on(id).await?
        {
            let what = format!("without `{name}` there would be no quorum: no other running node can take its vote");
            return Err(Problem::new(409, what).hint("start or undrain another node first"));
        }
        match tables.change_cluster(ClusterChange::Remove(id)).await? {
            ClusterChangeOutcome::Done { .. } => {
                if let Some(loss) = loss {
                    tracing::warn!(name, loss, "cluster: a node was removed by force; its data may be lost");
                }
                Ok(())
            }
            ClusterChangeOutcome::Stale(stale) => Err(not_removed(name, &stale)),
        }
    }

    /// What removing a member could lose, in words. A running one gets a moment to finish its hand-over.
    async fn loss_by_removing(&self, id: NodeId) -> Result<Option<String>, Problem> {
        // A node that was removed a moment ago must not count as a copy.
        self.parts.tables.read_index().await?;
        let began = tokio::time::Instant::now();
        loop {
            let (running, cluster) = (self.refresh_inventories().await, self.parts.tables.cluster());
            let risk = cluster.member(id).map(|member| self.sole_copies(member, |node| running.contains(&node)));
            let (sole_copies, copies_unknown) = risk.unwrap_or_default();
            let loss = api::Member { sole_copies, copies_unknown, ..api::Member::default() }.data_at_risk();
            if loss.is_none() || !running.contains(&id) || began.elapsed() >= CDR_HANDOVER_TIMEOUT {
                return Ok(loss);
            }
            tokio::time::sleep(CDR_HANDOVER_TIMEOUT / 20).await;
        }
    }

    /// Continues as a single-node cluster after all other nodes are lost.
    pub(super) async fn go_on_alone(&self, lost: &[String]) -> Result<(), Problem> {
        let Some(mesh) = self.parts.cluster.mesh() else {
            return Err(Problem::new(409, "this node is already standalone, so there is no cluster to rescue it from"));
        };
        mesh.rescue(lost).await.map_err(|why| Problem::new(409, why.to_string()))
    }

    /// Asks a live member to hand its CDRs to another node before removal. For a failed member, only its replica
    /// remains. Returns whether the member has answered that it cannot.
    async fn keeps_cdrs(&self, id: NodeId) -> bool {
        let cluster = &self.parts.cluster;
        if !cluster.is_up(id)
            || cluster.owns_any_shard(id)
            || cluster.replicated_state().member(id).is_some_and(|it| it.witness)
        {
            return false;
        }
        let answer = exchange(&self.parts, id, &NodeQuery::Leave, CDR_HANDOVER_TIMEOUT).await;
        let is_ready = matches!(answer, Ok(Some(NodeReply::Leave { ready: true })));
        if !is_ready {
            tracing::warn!(
                node = id,
                "cluster: the node to be removed has not confirmed that all its CDRs are replicated"
            );
        }
        matches!(answer, Ok(Some(NodeReply::Leave { ready: false })))
    }
}

/// Timeout for a node to hand over its CDRs.
const CDR_HANDOVER_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) fn no_node(name: &str) -> Problem {
    let hint = "`tandem cluster status` lists its nodes";
    Problem::new(404, format!("there is no node `{name}` in the cluster")).hint(hint)
}

fn not_removed(name: &str, stale: &ChangeRejectReason) -> Problem {
    let ChangeRejectReason::Owns(_, shards) = stale else { return Problem::new(409, stale.to_string()) };
    Problem::new(409, format!("`{name}` still owns {shards} shards"))
        .hint("drain it first; if it has just failed, retry in a few seconds, when other nodes have its shards")
}

/// The members by name.
pub(super) fn members(
    cluster: &Cluster,
    leadership: &LeadershipStatus,
    voters: &BTreeSet<NodeId>,
    live_status: impl Fn(&Member) -> LiveNodeStatus,
) -> Vec<api::Member> {
    let leader = leadership.leader.as_ref().map(|(id, _)| *id);
    let mut shown: Vec<api::Member> = cluster
        .members()
        .values()
        .map(|member| {
            let role = match () {
                () if leader == Some(member.id) => "leader",
                () if member.witness => "witness",
                () if voters.contains(&member.id) => "voter",
                () => "learner",
            };
            shown(cluster, member, role, live_status(member))
        })
        .collect();
    shown.sort_by(|one, other| one.name.cmp(&other.name));
    shown
}

/// A node's state, from its replicated liveness and its reachability.
fn state(member: &Member, live_status: &LiveNodeStatus) -> &'static str {
    match (member.liveness, live_status.down) {
        (Liveness::Fenced, _) => "fenced",
        (Liveness::Up | Liveness::Draining, true) => "down",
        (Liveness::Draining, false) => "draining",
        (Liveness::Up, false) => "up",
    }
}

/// A node's list entry: its own report, with the name and state that the cluster has for it.
fn node(member: &Member, live_status: LiveNodeStatus) -> api::Node {
    api::Node {
        name: member.name.to_string(),
        site: member.site.to_string(),
        state: state(member, &live_status).to_owned(),
        rtt_ms: live_status.rtt_ms,
        ..live_status.node.unwrap_or_default()
    }
}

fn shown(cluster: &Cluster, member: &Member, role: &str, live_status: LiveNodeStatus) -> api::Member {
    let state = state(member, &live_status);
    let count = |of: fn(&placement::Shard) -> Option<NodeId>| {
        let count = cluster.shards().iter().filter(|shard| of(shard) == Some(member.id)).count();
        u16::try_from(count).unwrap_or(u16::MAX)
    };
    let LiveNodeStatus { rtt_ms, via, node, .. } = live_status;
    let node = node.unwrap_or_default();
    api::Member {
        name: member.name.to_string(),
        site: member.site.to_string(),
        state: state.to_owned(),
        uplink_lost: node.uplink_lost,
        via: via.and_then(|via| cluster.member(via)).map(|via| via.name.to_string()),
        role: role.to_owned(),
        shards_owned: count(|shard| shard.owner),
        shards_backup: count(|shard| shard.backup),
        lease_remaining_ms: node.lease_remaining_ms,
        rtt_ms,
        calls: node.calls,
        dependent_calls: node.dependent_calls,
        unmovable_calls: node.unmovable_calls,
        registrations: node.registrations,
        relay_sessions: node.relay_sessions,
        revision: node.revision,
        digest: node.digest,
        version: node.version,
        address: member.mesh.to_string(),
        http: (!member.http.is_empty()).then(|| member.http.to_string()),
        ..api::Member::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use placement::ShardMove;

    fn cluster() -> Cluster {
        let mut cluster = Cluster::default();
        let founder = raft_store::member("fra-1", "fra", "127.0.1.1:7060");
        let found = ClusterChange::Found { id: "x".to_owned(), secret: [1; 32], founder };
        let join = |name: &str| ClusterChange::Join(raft_store::member(name, "lon", "127.0.2.1:7060"));
        for change in [found, join("lon-1"), join("ams-1")] {
            assert!(matches!(cluster.apply(&change), ClusterChangeOutcome::Done { .. }));
        }
        let step = ShardMove { shard: 7, epoch: cluster.shard(7).epoch, owner: Some(2), backup: Some(1) };
        assert!(matches!(cluster.apply(&ClusterChange::Place(vec![step])), ClusterChangeOutcome::Done { .. }));
        cluster
    }

    #[test]
    fn members_are_listed_with_shards_roles_and_status() {
        let mut cluster = cluster();
        assert!(matches!(
            cluster.apply(&ClusterChange::Fence { node: 3, incarnation: 1, ends_drain: false }),
            ClusterChangeOutcome::Done { .. }
        ));
        let leadership = LeadershipStatus { leader: Some((1, String::new())), ..LeadershipStatus::default() };
        let live_status = |member: &Member| match member.id {
            1 => LiveNodeStatus {
                node: Some(api::Node { calls: Some(4), ..api::Node::default() }),
                ..LiveNodeStatus::default()
            },
            _ => LiveNodeStatus { down: true, rtt_ms: Some(1.5), ..LiveNodeStatus::default() },
        };
        let shown = members(&cluster, &leadership, &BTreeSet::from([1, 2]), live_status);
        let seen: Vec<_> = shown
            .iter()
            .map(|node| (&*node.name, &*node.state, &*node.role, node.shards_owned, node.shards_backup, node.calls))
            .collect();
        let expected = [
            ("ams-1", "fenced", "learner", 0, 0, None),
            ("fra-1", "up", "leader", 1023, 1, Some(4)),
            ("lon-1", "down", "voter", 1, 0, None),
        ];
        assert_eq!(seen, expected);
    }

    #[test]
    fn a_node_that_does_not_answer_is_shown_with_what_the_cluster_knows_of_it() {
        let cluster = cluster();
        let message = api::Node { name: "else".into(), state: "up".into(), calls: Some(4), ..api::Node::default() };
        let of = |id, live_status| node(cluster.member(id).expect("a member"), live_status);
        let first = of(1, LiveNodeStatus { rtt_ms: Some(1.5), node: Some(message), ..LiveNodeStatus::default() });
        assert_eq!((&*first.name, &*first.state, first.calls, first.rtt_ms), ("fra-1", "up", Some(4), Some(1.5)));
        let expected =
            api::Node { name: "lon-1".into(), site: "lon".into(), state: "down".into(), ..api::Node::default() };
        assert_eq!(of(2, LiveNodeStatus::nothing()), expected);
    }

    #[test]
    fn removing_an_active_node_is_refused_with_a_hint() {
        let ClusterChangeOutcome::Stale(stale) = cluster().apply(&ClusterChange::Remove(2)) else {
            panic!("it owns a shard")
        };
        let problem = not_removed("lon-1", &stale);
        assert_eq!((problem.status, problem.error.as_str()), (409, "`lon-1` still owns 1 shards"));
        assert!(problem.hint.is_some());
    }
}
