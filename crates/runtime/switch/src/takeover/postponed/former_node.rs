//! Follows the former node of postponed calls, and the calls that are linked to them.

use crate::replication::wire::NodeIncarnation;
use crate::takeover::Takeover;
use crate::takeover::members::CALLS_PER_TAKEOVER_QUERY;
use ::call::CallId;
use ownership::conversation::LinkedCallReports;
use ownership::postponement::FormerNodeReport;
use ownership::{Lease, State};
use placement::Liveness;
use primitives::clock::Instant;
use std::sync::Arc;
use std::time::Duration;

/// How often the former node's membership is checked.
pub(super) const FENCED_MEMBERSHIP_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How often a call is replicated again, so that its standby does not take it for ended.
const POSTPONED_REPLICA_REFRESH_INTERVAL: Duration = Duration::from_secs(10);
/// How often the other nodes are asked about linked calls. It adds to the silence of those that could move at once.
const LINKED_CALL_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The most linked calls listed in one query. Each may have 64 links.
const LINKED_CALLS_PER_QUERY: usize = 256;

impl Takeover {
    /// Follows a node for as long as any of its calls is postponed.
    pub(super) fn start_watching_former_node(self: &Arc<Self>, former: NodeIncarnation) {
        let takeover = Arc::clone(self);
        supervise::spawn(async move {
            while supervise::catch_panic("takeover", takeover.watch_former_node(former)).await.is_none() {
                tokio::time::sleep(FENCED_MEMBERSHIP_POLL_INTERVAL).await;
            }
        });
    }

    async fn watch_former_node(self: &Arc<Self>, former: NodeIncarnation) {
        let watch_node = async {
            let mut down_since = None;
            while self.maintain_postponed(former) {
                self.check_former_node(former, &mut down_since).await;
                tokio::time::sleep(FENCED_MEMBERSHIP_POLL_INTERVAL).await;
            }
        };
        // It is separate, because the other loop waits for a node that may not reply.
        let watch_links = async {
            let mut reports = LinkedCallReports::default();
            loop {
                self.advance_postponed_linked_calls(former, &mut reports).await;
                tokio::time::sleep(LINKED_CALL_POLL_INTERVAL).await;
            }
        };
        tokio::select! {
            biased;
            () = watch_node => {}
            () = watch_links => {}
        }
    }

    /// Applies expired timeouts, and renews replicas. Returns whether any call of `former` still waits.
    fn maintain_postponed(self: &Arc<Self>, former: NodeIncarnation) -> bool {
        let now = supervise::now().mono;
        let is_leased = self.lease() == Lease::Held;
        let mut table = self.postponed.0.lock();
        let mut timeouts = Vec::new();
        let mut has_calls = false;
        for (id, call) in table.calls.iter_mut().filter(|(_, call)| call.origin.former == former) {
            has_calls = true;
            timeouts.extend(call.facts.expired_timeout(now).map(|timeout| (*id, timeout)));
            self.reject_overdue_requests(call, now);
            let is_due = now.since(call.replicated) >= POSTPONED_REPLICA_REFRESH_INTERVAL;
            if is_due && is_leased && call.facts.is_recent(now) {
                call.replicated = now;
                self.calls.replicate_entry(*id, &call.slot, &call.origin.entry, call.facts.alive);
            }
        }
        for (id, timeout) in timeouts {
            self.execute_transition(&mut table, id, timeout);
        }
        if !has_calls {
            table.searches.remove(&former);
        }
        has_calls
    }

    /// `down_since` keeps when the node's SIP port was found closed.
    async fn check_former_node(self: &Arc<Self>, former: NodeIncarnation, down_since: &mut Option<Instant>) {
        let calls = self.postponed.list_calls_of(former);
        let liveness = self.cluster.replicated_state().member(former.node).map(|member| member.liveness);
        match liveness {
            None => calls.into_iter().for_each(|id| self.apply_former_node_report(id, FormerNodeReport::default())),
            Some(Liveness::Up | Liveness::Draining) => self.reconcile_calls_with_returned_node(former, &calls).await,
            Some(Liveness::Fenced) => {
                let now = supervise::now().mono;
                *down_since = if self.is_node_down(former.node) { down_since.or(Some(now)) } else { None };
                for id in calls {
                    let mut table = self.postponed.0.lock();
                    if let Some(call) = table.calls.get(&id) {
                        let input = call.facts.input_while_fenced(call.state(), now, *down_since);
                        self.apply_input_under_lock(&mut table, id, input);
                    }
                }
            }
        }
    }

    async fn reconcile_calls_with_returned_node(self: &Arc<Self>, former: NodeIncarnation, calls: &[CallId]) {
        for calls in calls.chunks(CALLS_PER_TAKEOVER_QUERY) {
            let Some(claims) = self.ask_for_claims(former.node, calls).await else { return };
            for (index, id) in calls.iter().enumerate() {
                let duration = Duration::from_millis(claims.durations_ms.get(index).copied().unwrap_or(0));
                self.apply_former_node_report(
                    *id,
                    FormerNodeReport { has_call: claims.present.contains(id), duration },
                );
            }
        }
    }

    fn apply_former_node_report(self: &Arc<Self>, id: CallId, report: FormerNodeReport) {
        let mut table = self.postponed.0.lock();
        let Some(call) = table.calls.get_mut(&id) else { return };
        let input = call.facts.input_for_report(call.state(), supervise::now().mono, report);
        self.apply_input_under_lock(&mut table, id, input);
    }

    /// Moves the linked calls whose conversations no longer wait.
    async fn advance_postponed_linked_calls(
        self: &Arc<Self>,
        former: NodeIncarnation,
        reports: &mut LinkedCallReports,
    ) {
        let mut own = Vec::new();
        for (id, call) in &self.postponed.0.lock().calls {
            if call.origin.former == former && call.state() == State::Searching {
                own.extend(call.describe_links(*id));
            }
        }
        if own.is_empty() {
            return;
        }
        for calls in reports.begin_round(&own).chunks(LINKED_CALLS_PER_QUERY) {
            let mut replies = self.ask_live_nodes_for_claims(calls).await;
            replies.push(self.list_claims(self.own_incarnation(), calls));
            for reply in replies {
                reports.add_reply(reply.taken, reply.linked);
            }
        }
        // A node that has returned resumes its calls one by one, which would look like a takeover.
        if !self.is_node_fenced(former.node) {
            return;
        }
        for linked in &own {
            let verdict = reports.verdict(linked);
            let mut table = self.postponed.0.lock();
            let Some(call) = table.calls.get_mut(&linked.call) else { continue };
            if let Some(input) = call.conversation.input(supervise::now().mono, verdict, linked.missing) {
                self.apply_input_under_lock(&mut table, linked.call, input);
            }
        }
    }
}
