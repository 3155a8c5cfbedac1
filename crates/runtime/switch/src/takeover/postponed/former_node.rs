//! Follows the node of postponed calls, and moves or releases them when its fate or that of their links is known.

use super::{
    FENCED_MEMBERSHIP_POLL_INTERVAL, NODE_DOWN_TAKEOVER_GRACE, PARTY_PROBE_STAGGER, PostponedTakeoverCall,
    PostponedTakeoverStage, TAKEOVER_PARTY_SEARCH_TIMEOUT, is_down, is_fenced, take_over_unless_ended,
};
use crate::calls::Calls;
use crate::cluster::WireFormat as _;
use crate::replication::wire::{NodeIncarnation, ReplicationMessage, TakeoverClaimsReply};
use crate::takeover::TAKEOVER_REQUEST_TIMEOUT;
use crate::takeover::census;
use crate::takeover::conversations::{LinkedCallReports, LinkedCallTakeoverVerdict};
use mesh::MessageKind;
use placement::Liveness;
use primitives::clock::Instant;
use std::sync::Arc;
use std::time::Duration;

/// How often its SIP address is probed.
const FENCED_NODE_PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// How often the other nodes are asked about linked calls. It adds to the silence of those that could move at once.
const LINKED_CALL_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How long a call waits for a linked one that no node reports.
const MISSING_LINKED_CALL_TIMEOUT: Duration = Duration::from_secs(3);
/// For this long, a linked call moves without asking its parties first, like one that was never postponed.
const LINKED_CALL_FAST_TAKEOVER_WINDOW: Duration = Duration::from_secs(1);
/// The most calls listed in one query.
const POSTPONED_CALLS_PER_QUERY: usize = 1_024;

/// What the probes have shown of a fenced node.
#[derive(Default)]
struct FencedNodeProbeEvidence {
    probed: Option<Instant>,
    down_since: Option<Instant>,
}

/// Follows a fenced node for as long as any of its calls is postponed.
pub(super) async fn watch(here: Arc<Calls>, former: NodeIncarnation) {
    let mut evidence = FencedNodeProbeEvidence::default();
    let watch_node = async {
        while here.takeover.postponed.maintain(&here, former) {
            supervise::catch_panic("takeover", look(&here, former, &mut evidence)).await;
            tokio::time::sleep(FENCED_MEMBERSHIP_POLL_INTERVAL).await;
        }
    };
    tokio::select! {
        biased;
        () = watch_node => {}
        () = watch_links(&here, former) => {}
    }
    tokio::time::sleep(TAKEOVER_PARTY_SEARCH_TIMEOUT).await;
    here.takeover.postponed.0.lock().failed_over.remove(&former);
}

async fn look(here: &Arc<Calls>, former: NodeIncarnation, evidence: &mut FencedNodeProbeEvidence) {
    let (postponed, replicated, now) = (&here.takeover.postponed, here.cluster.replicated(), supervise::now().mono);
    let Some(member) = replicated.member(former.node) else { return postponed.take_over_all(here, former, |_| true) };
    if member.liveness != Liveness::Fenced {
        return ask_returned(here, former).await;
    }
    postponed.hang_up_expired(here, former);
    // After a long partition, only the fenced node knows how long its calls have lasted.
    let is_recent = |call: &PostponedTakeoverCall| now.since(call.since) < TAKEOVER_PARTY_SEARCH_TIMEOUT;
    let (is_down, is_grace_over) =
        (is_down(here, former), evidence.down_since.is_some_and(|since| now.since(since) >= NODE_DOWN_TAKEOVER_GRACE));
    let is_due = |call: &PostponedTakeoverCall| match call.stage {
        PostponedTakeoverStage::Due => true,
        PostponedTakeoverStage::Searching => {
            is_recent(call)
                && (is_grace_over || is_down && (call.is_ringing || !call.has_tied_party && call.links.is_empty()))
        }
        PostponedTakeoverStage::Outdated => is_down,
        PostponedTakeoverStage::Asking | PostponedTakeoverStage::Ended => false,
    };
    postponed.take_over_all(here, former, is_due);
    if evidence.probed.is_none_or(|at| now.since(at) >= FENCED_NODE_PROBE_INTERVAL)
        && !postponed.select(former, is_recent).is_empty()
    {
        let seems_down = match here.takeover.health.is_running(former.node) {
            Some(is_running) => !is_running,
            None => census::is_deserted(here, former).await,
        };
        let down_since = evidence.down_since.or(Some(now)).filter(|_| seems_down);
        *evidence = FencedNodeProbeEvidence { probed: Some(now), down_since };
    }
}

/// Never returns. It is separate from [`look`], which waits for probes.
async fn watch_links(here: &Arc<Calls>, former: NodeIncarnation) {
    let mut conversations = LinkedCallReports::default();
    loop {
        supervise::catch_panic("takeover", follow_links(here, former, &mut conversations)).await;
        tokio::time::sleep(LINKED_CALL_POLL_INTERVAL).await;
    }
}

/// Moves the linked calls whose conversations no longer wait.
async fn follow_links(here: &Arc<Calls>, former: NodeIncarnation, conversations: &mut LinkedCallReports) {
    let (postponed, now) = (&here.takeover.postponed, supervise::now().mono);
    let waits = |call: &PostponedTakeoverCall| {
        call.stage == PostponedTakeoverStage::Searching
            && !call.links.is_empty()
            && now.since(call.since) < TAKEOVER_PARTY_SEARCH_TIMEOUT
    };
    let own = Vec::from_iter(postponed.select(former, waits).into_iter().filter_map(|id| postponed.linked(id)));
    if own.is_empty() {
        return;
    }
    conversations.refresh(here, &own).await;
    // A node that has returned resumes its calls one by one, which would look like a takeover.
    if !is_fenced(here, former) {
        return;
    }
    for (index, linked) in (0_u32..).zip(&own) {
        let (verdict, mut state) = (conversations.verdict(linked), postponed.0.lock());
        let Some(call) = state.calls.get_mut(&linked.call).filter(|call| waits(call)) else { continue };
        match verdict {
            LinkedCallTakeoverVerdict::Wait => call.links_seen = now,
            LinkedCallTakeoverVerdict::Unknown
                if call.missing > 0 || now.since(call.links_seen) < MISSING_LINKED_CALL_TIMEOUT => {}
            // A service cannot be asked, so its call follows that of the peer.
            LinkedCallTakeoverVerdict::Lead
                if now.since(call.since) >= LINKED_CALL_FAST_TAKEOVER_WINDOW && !call.has_peer =>
            {
                call.links_seen = now
            }
            LinkedCallTakeoverVerdict::Lead if now.since(call.since) >= LINKED_CALL_FAST_TAKEOVER_WINDOW => {
                call.stage = PostponedTakeoverStage::Asking;
                supervise::spawn(take_over_unless_ended(Arc::clone(here), linked.call, PARTY_PROBE_STAGGER * index));
            }
            LinkedCallTakeoverVerdict::Lead
            | LinkedCallTakeoverVerdict::Follow
            | LinkedCallTakeoverVerdict::Unknown => {
                state.take_over(here, linked.call, None, 0);
            }
        }
    }
}

/// Leaves to a node that has returned the calls that it still has, and takes over those that it lost in a restart.
async fn ask_returned(here: &Arc<Calls>, former: NodeIncarnation) {
    let postponed = &here.takeover.postponed;
    for calls in postponed.select(former, |_| true).chunks(POSTPONED_CALLS_PER_QUERY) {
        let question =
            ReplicationMessage::Ask { incarnation: NodeIncarnation::of(&here.cluster), calls: calls.to_vec() };
        let answer = here.cluster.ask(former.node, MessageKind::Checkpoint, question, TAKEOVER_REQUEST_TIMEOUT).await;
        let Some(known) = answer.as_deref().and_then(TakeoverClaimsReply::decode) else { return };
        for (index, id) in calls.iter().enumerate() {
            let mut state = postponed.0.lock();
            let duration_ms = known.durations_ms.get(index).copied().unwrap_or(0);
            match state.calls.get(id).map(|call| call.stage) {
                None | Some(PostponedTakeoverStage::Asking) => {}
                Some(
                    PostponedTakeoverStage::Searching
                    | PostponedTakeoverStage::Ended
                    | PostponedTakeoverStage::Outdated,
                ) if known.present.contains(id) => state.remove(here, *id),
                Some(PostponedTakeoverStage::Ended | PostponedTakeoverStage::Outdated) if duration_ms > 0 => {
                    state.remove(here, *id)
                }
                Some(_) if duration_ms > 0 && state.calls[id].lacks_dialog => state.remove(here, *id),
                Some(_) => {
                    state.take_over(here, *id, None, duration_ms);
                }
            }
        }
    }
}
