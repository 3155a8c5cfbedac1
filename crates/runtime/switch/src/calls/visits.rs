//! Runs the [`Coordinator`] of queues and conference rooms, and carries its messages and the rooms' audio.
//!
//! The owner of an account's shard coordinates all of its venues, because their agents are shared.

use super::Calls;
use super::message::CallMessage;
use crate::cluster::ShardOwner;
use crate::{registrations, subscriptions};
use ::call::{CallId, Input};
use coordinator::{Coordinator, PhoneState, PhoneStates, VisitVerdictsWithNode};
use mesh::{MessageKind, NodeMessage, ReplySender};
use parking_lot::Mutex;
use placement::{NodeId, shard_of};
use primitives::clock::Instant;
use proto::visit_message::Content;
use proto::{FrameBody as _, RoomAudio, VisitMessage, VisitQuery, VisitReport, VisitStatus};
use schema::{Name, Tables};
use std::sync::Arc;
use std::time::Duration;
use supervise::ServiceSpec;
use tokio::sync::Notify;
use tokio::task::JoinSet;
use transcoder::InterNodeRoomFrame;

/// The pause between two looks at the agents' lines, while callers wait.
const QUEUE_AGENT_POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How long calls may take to be restored and to report, after a node has gone or shards have moved. Until then, a
/// caller could be overtaken, and an agent in a call could appear idle.
const CALL_QUEUE_FAILOVER_SETTLE_TIME: Duration = Duration::from_secs(3);
const QUEUE_AND_ROOM_QUERY_TIMEOUT: Duration = Duration::from_secs(3);

/// This node's part in queues and rooms.
#[derive(Default)]
pub(crate) struct QueuesAndRooms {
    coordinator: Mutex<Coordinator>,
    reported: Notify,
}

fn venue_owner(calls: &Calls, tables: &Tables, venue: &str) -> ShardOwner {
    let of_account = |account| calls.cluster.shard_owner(shard_of(account), supervise::now().mono);
    coordinator::account_of(tables, venue).map_or(ShardOwner::Unavailable, of_account)
}

fn build_message(content: Content) -> NodeMessage {
    NodeMessage { kind: MessageKind::Visit, body: VisitMessage { content: Some(content) }.to_body() }
}

fn send_message(calls: &Calls, to: NodeId, message: NodeMessage) {
    // Reports and verdicts are repeated, and late audio is useless.
    let _lost = calls.cluster.mesh().map(|mesh| mesh.cast(to, message));
}

/// Delivers the report of a call on the node `from`. It only queues messages, so that call may be locked.
pub(super) fn deliver_report(calls: &Calls, from: NodeId, report: VisitReport) {
    let view = calls.contexts.tables.view();
    let now = supervise::now().mono;
    match venue_owner(calls, view.tables(), &report.venue) {
        ShardOwner::Ours => {
            let is_settled =
                report.is_admitted || !calls.cluster.has_recent_shard_move(now, CALL_QUEUE_FAILOVER_SETTLE_TIME);
            let verdicts =
                calls.visits.coordinator.lock().handle_report(now, view.tables(), (from, report), is_settled);
            deliver_verdicts(calls, verdicts);
            calls.visits.reported.notify_one();
        }
        ShardOwner::Of(node) if from == calls.cluster.own_node_id() => {
            send_message(calls, node, build_message(Content::Report(report)))
        }
        ShardOwner::Of(_) | ShardOwner::Unavailable => {}
    }
}

fn deliver_verdicts(calls: &Calls, verdicts: VisitVerdictsWithNode) {
    for (node, verdict) in verdicts {
        if node != calls.cluster.own_node_id() {
            send_message(calls, node, build_message(Content::Verdict(verdict)));
        } else if let Some(entry) = CallId::parse(verdict.call.as_bytes()).and_then(|id| calls.directory.find_call(id))
            && !entry.slot().has_moved_to_other_node()
            && let Some(call) = entry.actor()
        {
            call.cast(CallMessage::Input(Box::new(Input::Visit(Box::new(verdict)))));
        }
    }
}

/// Handles a message from another node; `None` if it cannot be decoded.
pub(crate) fn receive_message(calls: &Arc<Calls>, from: NodeId, body: &[u8], reply: Option<ReplySender>) -> Option<()> {
    match VisitMessage::from_body(body)?.content? {
        Content::Report(it) => deliver_report(calls, from, it),
        Content::Verdict(verdict) => deliver_verdicts(calls, vec![(calls.cluster.own_node_id(), verdict)]),
        Content::Audio(audio) => calls.effects.media.relay.rooms().handle_frame(&audio.room, from, &audio.ulaw),
        Content::Query(query) => {
            let calls = Arc::clone(calls);
            let reply = reply?;
            supervise::spawn(async move { reply.send(answer_query(&calls, &query).await.to_body()) });
        }
    }
    Some(())
}

fn send_audio(calls: &Calls, InterNodeRoomFrame { room, to, ulaw }: InterNodeRoomFrame) {
    // A draining node is included, because it may still have participants.
    let all = || calls.cluster.replicated_state().members().values().filter(|it| !it.witness).map(|it| it.id).collect();
    let audio = build_message(Content::Audio(RoomAudio { room, ulaw: ulaw.into() }));
    for node in to.unwrap_or_else(all) {
        if node != calls.cluster.own_node_id() && calls.cluster.is_up(node) {
            send_message(calls, node, audio.clone());
        }
    }
}

impl Calls {
    /// Asks the coordinator of a queue or room; `None` if it does not respond.
    pub async fn query_queue_or_room(self: &Arc<Self>, query: VisitQuery) -> Option<VisitStatus> {
        let view = self.contexts.tables.view();
        match venue_owner(self, view.tables(), &query.venue) {
            ShardOwner::Ours => Some(answer_query(self, &query).await),
            ShardOwner::Of(node) => {
                let status = self
                    .cluster
                    .mesh()?
                    .ask(node, build_message(Content::Query(query)), QUEUE_AND_ROOM_QUERY_TIMEOUT)
                    .await;
                VisitStatus::from_body(&status.ok()?)
            }
            ShardOwner::Unavailable => None,
        }
    }
}

async fn answer_query(calls: &Arc<Calls>, query: &VisitQuery) -> VisitStatus {
    let view = calls.contexts.tables.view();
    let lines = query_phone_states(calls, coordinator::agents_of(view.tables(), &query.venue).to_vec()).await;
    let mut coordinator = calls.visits.coordinator.lock();
    deliver_verdicts(calls, coordinator.act(&query.venue, &query.call, query.action()));
    coordinator.status(supervise::now().mono, view.tables(), &query.venue, &lines)
}

/// Finds out which of these users are in a call on any node, and which of the others are registered.
async fn query_phone_states(calls: &Arc<Calls>, users: Vec<Name>) -> PhoneStates {
    if users.is_empty() {
        return PhoneStates::new();
    }
    let busy = subscriptions::busy_users(calls, users.iter().map(|user| Box::from(&**user)).collect()).await;
    let mut lookups = JoinSet::new();
    let view = calls.contexts.tables.view();
    for row in users.iter().filter_map(|user| view.user(user)) {
        let user = row.name.clone();
        let aor = registrations::user_aor(row);
        let registrar = Arc::clone(&calls.effects.registrar);
        let is_busy = busy.contains_key(&*user);
        lookups.spawn(async move {
            if is_busy {
                return (user, PhoneState::Busy);
            }
            let is_offline = registrations::find_next_hops(&registrar, &aor).await.is_empty();
            (user, if is_offline { PhoneState::Offline } else { PhoneState::Idle })
        });
    }
    lookups.join_all().await.into_iter().collect()
}

/// The service that gives agents to waiting callers. It sleeps while this node coordinates no call.
pub(crate) fn distribution_service(calls: &Arc<Calls>) -> ServiceSpec {
    metrics::gauge!("tandem_coordinated_calls").set(0.0);
    let weak_calls = Arc::downgrade(calls);
    calls
        .effects
        .media
        .relay
        .rooms()
        .send_with(move |frame| weak_calls.upgrade().map_or((), |calls| send_audio(&calls, frame)));
    ServiceSpec::new("queues", Arc::clone(calls), |calls| async move {
        loop {
            calls.visits.reported.notified().await;
            distribute_callers(&calls).await;
        }
    })
}

async fn distribute_callers(calls: &Arc<Calls>) {
    let mut nodes = calls.cluster.nodes_in_service().len();
    let mut paused_until = Instant::ORIGIN;
    loop {
        let view = calls.contexts.tables.view();
        let asked = supervise::now().mono;
        let has_moved = |venue: &str| matches!(venue_owner(calls, view.tables(), venue), ShardOwner::Of(_));
        let is_needed = calls.visits.coordinator.lock().expire(asked, view.tables(), has_moved);
        metrics::gauge!("tandem_coordinated_calls").set(calls.visits.coordinator.lock().calls() as f64);
        if !is_needed {
            return;
        }
        let watched = calls.visits.coordinator.lock().watched(view.tables());
        let lines = query_phone_states(calls, Vec::from_iter(watched)).await;
        let now = supervise::now().mono;
        if std::mem::replace(&mut nodes, calls.cluster.nodes_in_service().len()) > nodes {
            paused_until = now + CALL_QUEUE_FAILOVER_SETTLE_TIME;
        }
        let may_decide = calls.cluster.holds_lease(now) || calls.cluster.is_isolated();
        if may_decide
            && now >= paused_until
            && !calls.cluster.has_recent_shard_move(now, CALL_QUEUE_FAILOVER_SETTLE_TIME)
        {
            let verdicts = calls.visits.coordinator.lock().distribute(now, view.tables(), (asked, &lines));
            deliver_verdicts(calls, verdicts);
        }
        tokio::time::sleep(QUEUE_AGENT_POLL_INTERVAL).await;
    }
}
