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

fn owner(here: &Calls, tables: &Tables, venue: &str) -> ShardOwner {
    let of_account = |account| here.cluster.shard_owner(shard_of(account), supervise::now().mono);
    coordinator::account_of(tables, venue).map_or(ShardOwner::Unavailable, of_account)
}

fn message(content: Content) -> NodeMessage {
    NodeMessage { kind: MessageKind::Visit, body: VisitMessage { content: Some(content) }.to_body() }
}

fn cast(here: &Calls, to: NodeId, message: NodeMessage) {
    // Reports and verdicts are repeated, and late audio is useless.
    let _lost = here.cluster.mesh().map(|mesh| mesh.cast(to, message));
}

/// Delivers the report of a call on the node `from`. It only queues messages, so that call may be locked.
pub(super) fn report(here: &Calls, from: NodeId, report: VisitReport) {
    let (view, now) = (here.contexts.tables.view(), supervise::now().mono);
    match owner(here, view.tables(), &report.venue) {
        ShardOwner::Ours => {
            let is_settled = report.is_admitted || !here.cluster.has_moved_shards(now, CALL_QUEUE_FAILOVER_SETTLE_TIME);
            let verdicts = here.visits.coordinator.lock().handle_report(now, view.tables(), (from, report), is_settled);
            deliver(here, verdicts);
            here.visits.reported.notify_one();
        }
        ShardOwner::Of(node) if from == here.cluster.me() => cast(here, node, message(Content::Report(report))),
        ShardOwner::Of(_) | ShardOwner::Unavailable => {}
    }
}

fn deliver(here: &Calls, verdicts: VisitVerdictsWithNode) {
    for (node, verdict) in verdicts {
        if node != here.cluster.me() {
            cast(here, node, message(Content::Verdict(verdict)));
        } else if let Some(entry) = CallId::parse(verdict.call.as_bytes()).and_then(|id| here.directory.find(id))
            && !entry.slot().has_left()
            && let Some(call) = entry.actor()
        {
            call.cast(CallMessage::Input(Box::new(Input::Visit(Box::new(verdict)))));
        }
    }
}

/// Handles a message from another node; `None` if it cannot be decoded.
pub(crate) fn receive(here: &Arc<Calls>, from: NodeId, body: &[u8], reply: Option<ReplySender>) -> Option<()> {
    match VisitMessage::from_body(body)?.content? {
        Content::Report(it) => report(here, from, it),
        Content::Verdict(verdict) => deliver(here, vec![(here.cluster.me(), verdict)]),
        Content::Audio(audio) => here.effects.media.relay.rooms().handle_frame(&audio.room, from, &audio.ulaw),
        Content::Query(query) => {
            let (here, reply) = (Arc::clone(here), reply?);
            supervise::spawn(async move { reply.send(answer(&here, &query).await.to_body()) });
        }
    }
    Some(())
}

fn send_audio(here: &Calls, InterNodeRoomFrame { room, to, ulaw }: InterNodeRoomFrame) {
    // A draining node is included, because it may still have participants.
    let all = || here.cluster.replicated().members().values().filter(|it| !it.witness).map(|it| it.id).collect();
    let audio = message(Content::Audio(RoomAudio { room, ulaw: ulaw.into() }));
    for node in to.unwrap_or_else(all) {
        if node != here.cluster.me() && here.cluster.is_up(node) {
            cast(here, node, audio.clone());
        }
    }
}

impl Calls {
    /// Asks the coordinator of a queue or room; `None` if it does not respond.
    pub async fn query_venue(self: &Arc<Self>, query: VisitQuery) -> Option<VisitStatus> {
        let view = self.contexts.tables.view();
        match owner(self, view.tables(), &query.venue) {
            ShardOwner::Ours => Some(answer(self, &query).await),
            ShardOwner::Of(node) => {
                let status =
                    self.cluster.mesh()?.ask(node, message(Content::Query(query)), QUEUE_AND_ROOM_QUERY_TIMEOUT).await;
                VisitStatus::from_body(&status.ok()?)
            }
            ShardOwner::Unavailable => None,
        }
    }
}

async fn answer(here: &Arc<Calls>, query: &VisitQuery) -> VisitStatus {
    let view = here.contexts.tables.view();
    let lines = lines(here, coordinator::agents_of(view.tables(), &query.venue).to_vec()).await;
    let mut coordinator = here.visits.coordinator.lock();
    deliver(here, coordinator.act(&query.venue, &query.call, query.action()));
    coordinator.status(supervise::now().mono, view.tables(), &query.venue, &lines)
}

/// Finds out which of these users are in a call on any node, and which of the others are registered.
async fn lines(here: &Arc<Calls>, users: Vec<Name>) -> PhoneStates {
    if users.is_empty() {
        return PhoneStates::new();
    }
    let busy = subscriptions::busy_users(here, users.iter().map(|user| Box::from(&**user)).collect()).await;
    let mut lookups = JoinSet::new();
    let view = here.contexts.tables.view();
    for row in users.iter().filter_map(|user| view.user(user)) {
        let (user, aor) = (row.name.clone(), registrations::user_aor(row));
        let (registrar, is_busy) = (Arc::clone(&here.effects.registrar), busy.contains_key(&*user));
        lookups.spawn(async move {
            if is_busy {
                return (user, PhoneState::Busy);
            }
            let is_offline = registrations::find(&registrar, &aor).await.is_empty();
            (user, if is_offline { PhoneState::Offline } else { PhoneState::Idle })
        });
    }
    lookups.join_all().await.into_iter().collect()
}

/// The service that gives agents to waiting callers. It sleeps while this node coordinates no call.
pub(crate) fn service(here: &Arc<Calls>) -> ServiceSpec {
    metrics::gauge!("tandem_coordinated_calls").set(0.0);
    let calls = Arc::downgrade(here);
    here.effects
        .media
        .relay
        .rooms()
        .send_with(move |frame| calls.upgrade().map_or((), |here| send_audio(&here, frame)));
    ServiceSpec::new("queues", Arc::clone(here), |here| async move {
        loop {
            here.visits.reported.notified().await;
            distribute(&here).await;
        }
    })
}

async fn distribute(here: &Arc<Calls>) {
    let (mut nodes, mut paused_until) = (here.cluster.in_service().len(), Instant::ORIGIN);
    loop {
        let (view, asked) = (here.contexts.tables.view(), supervise::now().mono);
        let has_moved = |venue: &str| matches!(owner(here, view.tables(), venue), ShardOwner::Of(_));
        let is_needed = here.visits.coordinator.lock().expire(asked, view.tables(), has_moved);
        metrics::gauge!("tandem_coordinated_calls").set(here.visits.coordinator.lock().calls() as f64);
        if !is_needed {
            return;
        }
        let watched = here.visits.coordinator.lock().watched(view.tables());
        let (lines, now) = (lines(here, Vec::from_iter(watched)).await, supervise::now().mono);
        if std::mem::replace(&mut nodes, here.cluster.in_service().len()) > nodes {
            paused_until = now + CALL_QUEUE_FAILOVER_SETTLE_TIME;
        }
        let may_decide = here.cluster.holds_lease(now) || here.cluster.is_alone();
        if may_decide && now >= paused_until && !here.cluster.has_moved_shards(now, CALL_QUEUE_FAILOVER_SETTLE_TIME) {
            let verdicts = here.visits.coordinator.lock().distribute(now, view.tables(), (asked, &lines));
            deliver(here, verdicts);
        }
        tokio::time::sleep(QUEUE_AGENT_POLL_INTERVAL).await;
    }
}
