//! A trunk's quota coordinator (`QuotaLeader` in the code), which allocates the trunk's channels and CPS to the nodes.
//! It runs on the node that owns the trunk's shard and lasts for one term.

use super::fencings::{Fencing, FencingTracker};
use crate::cluster::Cluster;
use ::trunk::quota::{
    self, Limits, NodeIncarnation, QuotaLeader, QuotaLeaderReply, QuotaLeaderTerm, QuotaMemberRequest,
};
use placement::{Liveness, NodeId, shard_of};
use primitives::clock::Instant;
use schema::Trunk;

struct QuotaLeadership {
    term: QuotaLeaderTerm,
    leader: QuotaLeader,
}

/// The state machine that allocates a trunk's channels and CPS to the nodes, while this node is the trunk's quota
/// coordinator. It outlives the trunk's actor, because a second coordinator in the same term would allocate quota
/// twice.
///
/// A node that briefly loses its lease keeps the state machine, inactive. A new one in the same term would not know of
/// grants that the members have not received yet.
#[derive(Default)]
pub(super) struct QuotaCoordinator {
    leadership: Option<QuotaLeadership>,
    /// Whether this node may currently act as the trunk's quota coordinator.
    may_act: bool,
    /// The failed or restarted nodes, with their incarnations, that have already been reported to the trunk's quota
    /// coordinator.
    reported: Vec<Fencing>,
}

impl QuotaCoordinator {
    /// Checks whether this node is the trunk's quota coordinator and, if so, updates the coordinator with the current
    /// cluster members and limits.
    pub(super) fn update_role_members_and_limits(
        &mut self,
        now: Instant,
        trunk: &Trunk,
        cluster: &Cluster,
        fencings: &FencingTracker,
    ) {
        let shard = shard_of(&trunk.name);
        let limits = Limits::of(trunk);
        let replicated = cluster.replicated_state();
        let placement = replicated.shard(shard);
        let term = QuotaLeaderTerm { epoch: placement.epoch.into(), incarnation: cluster.incarnation() };
        // The mesh learns of a move after the tables do, so the owner must come from the same state as the epoch. With
        // its successor's epoch and its own incarnation, a former owner could outrank that successor for good.
        let has_other_owner = placement.owner.is_some_and(|owner| owner != cluster.own_node_id());
        let has_paused = !self.may_act;
        self.may_act = !has_other_owner && cluster.may_serve_shard(shard, now);
        let is_over = limits.is_none()
            || !self.may_act && self.leadership.as_ref().is_none_or(|leadership| leadership.term != term);
        if is_over {
            self.leadership = None;
            return;
        }
        let members = quota_members(cluster);
        let is_new = self.leadership.as_ref().is_none_or(|leadership| leadership.term != term);
        if is_new {
            let leader = QuotaLeader::new(now, cluster.own_node_id(), term, limits, &members);
            self.leadership = Some(QuotaLeadership { term, leader });
            self.reported.clear();
        }
        let Some(QuotaLeadership { leader, .. }) = &mut self.leadership else { return };
        let recent = fencings.recent_fencings(now);
        for Fencing { node, incarnation, observed_at: at } in recent.iter().copied() {
            if !self.reported.iter().any(|reported| reported.node == node && reported.incarnation == incarnation) {
                leader.handle_input(now, quota::leader::QuotaLeaderInput::Fenced { node, incarnation, at });
            }
        }
        self.reported = recent;
        if !is_new {
            if has_paused && self.may_act {
                leader.resume_after_pause(now);
            }
            leader.handle_input(now, quota::leader::QuotaLeaderInput::Members(members));
            leader.resize(now, limits);
        }
    }

    /// The number of the trunk's channels that are allocated to nodes; `None` unless this node is its quota coordinator
    /// and has finished counting them.
    pub(super) fn allocated_channels(&self) -> Option<u32> {
        let leader = &self.leadership.as_ref()?.leader;
        if self.may_act && !leader.is_counting() { Some(leader.granted()) } else { None }
    }

    /// Handles a node's request for trunk quota. If this node is not the trunk's quota coordinator it ignores the
    /// request, and the sender retries once it knows which node is.
    pub(super) fn handle_request(&mut self, now: Instant, request: QuotaMemberRequest) {
        if let Some(QuotaLeadership { leader, .. }) = self.leadership.as_mut()
            && self.may_act
        {
            leader.handle_input(now, quota::leader::QuotaLeaderInput::Request(request));
        }
    }

    /// Runs the due work of the trunk's quota coordinator, if that is this node. Returns its replies with their
    /// recipients, and its next deadline.
    pub(super) fn run_due_work(&mut self, now: Instant) -> (Vec<(NodeId, QuotaLeaderReply)>, Option<Instant>) {
        if !self.may_act {
            return (Vec::new(), None);
        }
        let Some(QuotaLeadership { leader, .. }) = self.leadership.as_mut() else { return (Vec::new(), None) };
        leader.handle_timeout(now);
        let mut superseded = false;
        let mut replies = Vec::new();
        while let Some(effect) = leader.poll_effect() {
            match effect {
                quota::leader::Effect::Send { to, reply } => replies.push((to, reply)),
                quota::leader::Effect::Superseded(_) => superseded = true,
            }
        }
        let next = leader.poll_timeout();
        if superseded {
            self.leadership = None;
        }
        (replies, next)
    }
}

/// All nodes that may hold quota of a trunk.
fn quota_members(cluster: &Cluster) -> Vec<NodeIncarnation> {
    let replicated = cluster.replicated_state();
    let takes_part =
        replicated.members().values().filter(|member| !member.witness && member.liveness != Liveness::Fenced);
    takes_part
        .map(|member| NodeIncarnation {
            node: member.id,
            incarnation: member.incarnation,
            alive: cluster.is_up(member.id),
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use placement::{ClusterChange, ClusterChangeOutcome, ShardMove};
    use ractor::Actor;
    use raft_store::{DocumentApplyOptions, Options, StandaloneTransport, Tables};
    use schema::Document;
    use std::sync::Arc;

    const LIMITED_TRUNK: &str =
        "[[trunk]]\nname = \"carrier\"\nchannels = 10\negress = { gateways = [{ address = \"127.0.0.1:5060\" }] }\n";

    /// A node without a mesh may serve every shard, like one whose mesh has not yet seen the move.
    #[tokio::test]
    async fn former_owner_claims_no_term_with_the_epoch_of_its_successor() {
        let directory = tempfile::tempdir().unwrap();
        let options = Options { alone: Some(raft_store::member("fra-1", "fra", "")), ..Options::new(directory.path()) };
        let (service, tables) = Tables::open(&options, Arc::new(StandaloneTransport)).unwrap();
        Actor::spawn(None, service, ()).await.unwrap();
        let document = Document::parse(&[("tables.toml".into(), LIMITED_TRUNK.to_owned())]).unwrap();
        tables.apply(document, DocumentApplyOptions::default()).await.unwrap();
        let trunk = Arc::clone(tables.view().limited("carrier").unwrap());
        let cluster = Cluster::new(tables.clone(), None);
        let mut coordinator = QuotaCoordinator::default();
        let mut sends_queries = || {
            let now = supervise::now().mono;
            coordinator.update_role_members_and_limits(now, &trunk, &cluster, &FencingTracker::default());
            let (queries, _) = coordinator.run_due_work(now);
            !queries.is_empty()
        };
        assert!(sends_queries(), "the owner begins its census");

        let successor = raft_store::member("lon-1", "lon", "127.0.2.1:7060");
        let shard = shard_of("carrier");
        let step = ShardMove { shard, epoch: tables.cluster().shard(shard).epoch, owner: Some(2), backup: None };
        for change in [ClusterChange::Join(successor), ClusterChange::Place(vec![step])] {
            let outcome = tables.change_cluster(change).await.unwrap();
            assert!(matches!(outcome, ClusterChangeOutcome::Done { .. }), "{outcome:?}");
        }
        assert!(!sends_queries(), "members would follow this term instead of the new owner's");
    }
}
