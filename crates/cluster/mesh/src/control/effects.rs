//! Executes the state machines' effects and publishes their state.

use super::{ControlLoop, ControlTaskResult, STATUS_PUBLISH_INTERVAL};
use crate::bootstrap;
use crate::connections::LocalIdentity;
use crate::core::JoinPhase;
use crate::handover::{self, ShardHandover};
use crate::leader::{self, LeaderDuty};
use crate::lease;
use crate::liveness::{self, PeerState};
use crate::proto::{
    Content, ControlReply, Hearing, Heartbeat, Opinion, PROTOCOL_VERSION, Probe, ProbeAnswer, Release, ReleasedShard,
    Renew, control_reply, control_request,
};
use placement::{ClusterChange, ClusterChangeOutcome, NodeId};
use primitives::clock::Instant;
use std::sync::Arc;

impl ControlLoop {
    /// Executes one effect of each state machine. Returns whether there was any.
    pub(super) fn perform(&mut self) -> bool {
        let mut any = false;
        if let Some(effect) = self.liveness.poll_effect() {
            any = true;
            self.on_liveness(effect);
        }
        if let Some(effect) = self.holder.poll_effect() {
            any = true;
            self.on_lease(effect);
        }
        let effect = self.core.status.handover().write().as_mut().and_then(ShardHandover::poll_effect);
        if let Some(effect) = effect {
            any = true;
            self.on_handover(effect);
        }
        if let Some(leader::Effect { ticket, duty }) = self.duties.poll_effect() {
            any = true;
            self.on_duty(ticket, duty);
        }
        any
    }

    pub(super) fn send(&self, to: NodeId, frame: control_request::Frame) {
        // Without a link the frame is dropped. The state machines tolerate loss and resend.
        if let Some(link) = self.core.link(to) {
            link.control(frame);
        }
    }

    fn on_liveness(&mut self, effect: liveness::Effect) {
        let now = self.core.now();
        match effect {
            liveness::Effect::Beat { to } => {
                let heartbeat =
                    Heartbeat { sent_us: now.as_micros(), reaches: self.reaches(now), ..Heartbeat::default() };
                self.send(to, control_request::Frame::Heartbeat(heartbeat));
            }
            liveness::Effect::Probe { via, about, round } => {
                self.send(via, control_request::Frame::Probe(Probe { node: about, round }));
            }
            liveness::Effect::ProbeSip { about } => self.probe_sip(about),
            liveness::Effect::Answer { to, about, round, heard } => {
                let answer = ProbeAnswer { node: about, round, heard };
                if let Some(replies) = self.replies.get(&to) {
                    // If this is dropped, the probe will be repeated.
                    let _ = replies.push(ControlReply { frame: Some(control_reply::Frame::Probe(answer)) }, 0);
                }
            }
            liveness::Effect::Changed { node, state, incarnation } => {
                tracing::info!(node, name = %self.core.name(node), ?state, incarnation, "cluster: the liveness state of another node changed");
                let opinion = leader::LeaderDutyInput::Opinion { observer: self.me, about: node, state };
                self.duties.handle_input(now, opinion);
                if state == PeerState::Dead && self.leader == Some(node) {
                    self.replace_leader();
                }
                self.changed = true;
            }
        }
    }

    fn probe_sip(&mut self, about: NodeId) {
        let Some(member) = self.core.tables.cluster().member(about).cloned() else { return };
        let core = Arc::clone(&self.core);
        self.work.spawn(async move {
            let mut answered = false;
            for address in &member.sip {
                answered = answered || core.options.sip_probe.answers(address).await;
            }
            ControlTaskResult::SipProbed { about, answered }
        });
    }

    fn on_lease(&mut self, effect: lease::Effect) {
        match effect {
            // A node that is resynchronising its tables must not get a lease meanwhile.
            lease::Effect::Renew { .. } if !self.core.tables.is_whole() => {}
            lease::Effect::Renew { to, stamp, incarnation } if to == self.me => {
                self.request_extension(stamp);
                self.renew_here(incarnation);
            }
            lease::Effect::Renew { to, stamp, incarnation } => {
                let opinions = self.opinions(stamp);
                let raft_store::TablesDigest { entry, revision, cluster, digest } = self.core.tables.content();
                let content = Some(Content { protocol: PROTOCOL_VERSION, entry, revision, cluster, digest });
                let lease_ms = u32::try_from(self.holder.wanted().as_millis()).unwrap_or(0);
                let renew = Renew { sent_us: stamp.as_micros(), incarnation, opinions, content, lease_ms };
                self.send(to, control_request::Frame::Renew(renew));
            }
            lease::Effect::Start => {
                let core = Arc::clone(&self.core);
                self.work.spawn(async move { ControlTaskResult::Start(bootstrap::start(&core).await) });
            }
            lease::Effect::Begun(incarnation) => {
                tracing::info!(node = self.me, incarnation, "cluster: this node is an active member");
                let me = self.core.connections.me();
                self.core.connections.become_node(LocalIdentity { incarnation, ..me });
                self.core.phase.send_replace(JoinPhase::In);
            }
            lease::Effect::Held(held) => {
                tracing::info!(
                    node = self.me,
                    held,
                    "cluster: this node gained or lost its lease, which lets it act as the owner of its shards"
                );
                self.changed = true;
            }
            lease::Effect::Expelled => self.on_expelled(),
        }
    }

    fn opinions(&self, now: Instant) -> Vec<Opinion> {
        let opinion = |(node, figures): (NodeId, liveness::PeerStats)| {
            let hearing = match figures.opinion {
                PeerState::Up => Hearing::Up,
                PeerState::Suspect => Hearing::Suspect,
                PeerState::Dead => Hearing::Dead,
            };
            Opinion { node, hearing: hearing.into() }
        };
        self.liveness.figures(now).map(opinion).collect()
    }

    fn on_handover(&mut self, effect: handover::Effect) {
        match effect {
            handover::Effect::Release { to, shards } => {
                let released = |(shard, epoch)| ReleasedShard { shard: u32::from(shard), epoch };
                let release = Release { shards: shards.into_iter().map(released).collect() };
                self.send(to, control_request::Frame::Release(release));
            }
            handover::Effect::Changed => self.changed = true,
        }
    }

    fn on_duty(&mut self, ticket: u64, duty: LeaderDuty) {
        tracing::debug!(?duty, "cluster: starting one of the Raft leader's tasks");
        if let LeaderDuty::TransferLead(_) = duty {
            self.holder.handle_input(self.core.now(), lease::LeaseRenewalInput::Waived);
        }
        let (core, tables) = (Arc::clone(&self.core), self.core.tables.clone());
        self.work.spawn(async move {
            let made = match duty {
                LeaderDuty::Fence { node, incarnation } => {
                    let name = core.name(node);
                    tracing::warn!(node, %name, incarnation, "cluster: fencing a node because its lease has expired; other nodes take over its shards and calls");
                    changed(&tables, ClusterChange::Fence { node, incarnation, ends_drain: false }).await
                }
                LeaderDuty::Place(moves) => changed(&tables, ClusterChange::Place(moves)).await,
                LeaderDuty::AddLearner { node, address } => succeeded(tables.add_learner(node, address).await),
                LeaderDuty::DropLearner(node) => succeeded(tables.remove_learner(node).await),
                LeaderDuty::SetVoters(voters) => succeeded(tables.set_voters(voters).await),
                LeaderDuty::TransferLead(node) => {
                    tracing::info!(
                        node,
                        name = core.name(node),
                        "cluster: transferring leadership to a node that reaches more peers"
                    );
                    tables.hand_over_to(node).await
                }
            };
            ControlTaskResult::Duty { ticket, made }
        });
    }

    /// Publishes the shared status and the metrics.
    pub(super) fn publish(&mut self) {
        let now = self.core.now();
        let remaining = self.holder.remaining(now);
        let until = if remaining.is_zero() { Instant::ORIGIN } else { now + remaining };
        self.core.status.set_lease_until(until);
        if self.changed || now >= self.publish_at {
            self.publish_at = now + STATUS_PUBLISH_INTERVAL;
            metrics::gauge!("tandem_lease_remaining_seconds").set(remaining.as_secs_f64());
            metrics::gauge!("tandem_lease_requested_seconds").set(self.holder.wanted().as_secs_f64());
            let tables = &self.core.tables;
            let is_diverged = self.diverged || !tables.is_whole() || !tables.conflicting_members().is_empty();
            metrics::gauge!("tandem_tables_astray").set(if is_diverged { 1.0 } else { 0.0 });
            self.publish_peers(now);
            self.liveness.set_voters(self.core.tables.voters());
        }
        if std::mem::take(&mut self.changed) {
            self.core.status.changed();
        }
    }
}

async fn changed(tables: &raft_store::Handle, change: ClusterChange) -> bool {
    match tables.change_cluster_as_leader(change).await {
        Ok(ClusterChangeOutcome::Done { .. }) => true,
        Ok(ClusterChangeOutcome::Stale(stale)) => {
            tracing::debug!(%stale, "cluster: skipped a change by the Raft leader, because the cluster state has changed since it was planned");
            false
        }
        Err(error) => succeeded(Err(error)),
    }
}

fn succeeded(done: Result<(), raft_store::TableStoreError>) -> bool {
    done.inspect_err(|error| tracing::warn!(%error, "cluster: the Raft leader failed to change the cluster's members, shards or voters")).is_ok()
}
