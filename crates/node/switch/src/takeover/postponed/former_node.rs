//! Follows the node of postponed calls, and moves or releases them when its fate or that of their links is known.

use super::{ABSENCE, GRACE, LOOK, STAGGER, Stage, Waiting, is_down, is_fenced, take_over_unless_ended};
use crate::calls::Calls;
use crate::cluster::Wire as _;
use crate::replication::wire::{Known, Message, NodeIncarnation};
use crate::takeover::TIMEOUT;
use crate::takeover::census;
use crate::takeover::conversations::{Conversations, Verdict};
use mesh::Kind;
use placement::Liveness;
use primitives::clock::Instant;
use std::sync::Arc;
use std::time::Duration;

/// How often its SIP address is probed.
const PROBE: Duration = Duration::from_secs(1);
/// How often the other nodes are asked about linked calls. It adds to the silence of those that could move at once.
const LINK_POLL: Duration = Duration::from_millis(50);
/// How long a call waits for a linked one that no node reports.
const LINK_TIMEOUT: Duration = Duration::from_secs(3);
/// For this long, a linked call moves without asking its parties first, like one that was never postponed.
const FRESH: Duration = Duration::from_secs(1);
/// The most calls listed in one query.
const PAGE: usize = 1_024;

/// What the probes have shown of a fenced node.
#[derive(Default)]
struct Evidence {
    probed: Option<Instant>,
    down_since: Option<Instant>,
}

/// Follows a fenced node for as long as any of its calls is postponed.
pub(super) async fn watch(here: Arc<Calls>, former: NodeIncarnation) {
    let mut evidence = Evidence::default();
    let watch_node = async {
        while here.takeover.postponed.maintain(&here, former) {
            supervise::catch_panic("takeover", look(&here, former, &mut evidence)).await;
            tokio::time::sleep(LOOK).await;
        }
    };
    tokio::select! {
        biased;
        () = watch_node => {}
        () = watch_links(&here, former) => {}
    }
    tokio::time::sleep(ABSENCE).await;
    here.takeover.postponed.0.lock().failed_over.remove(&former);
}

async fn look(here: &Arc<Calls>, former: NodeIncarnation, evidence: &mut Evidence) {
    let (postponed, replicated, now) = (&here.takeover.postponed, here.cluster.replicated(), supervise::now().mono);
    let Some(member) = replicated.member(former.node) else { return postponed.take_over_all(here, former, |_| true) };
    if member.liveness != Liveness::Fenced {
        return ask_returned(here, former).await;
    }
    postponed.hang_up_expired(here, former);
    // After a long partition, only the fenced node knows how long its calls have lasted.
    let is_recent = |call: &Waiting| now.since(call.since) < ABSENCE;
    let (is_down, is_grace_over) =
        (is_down(here, former), evidence.down_since.is_some_and(|since| now.since(since) >= GRACE));
    let is_due = |call: &Waiting| match call.stage {
        Stage::Due => true,
        Stage::Searching => {
            is_recent(call)
                && (is_grace_over || is_down && (call.is_ringing || !call.has_tied_party && call.links.is_empty()))
        }
        Stage::Outdated => is_down,
        Stage::Asking | Stage::Ended => false,
    };
    postponed.take_over_all(here, former, is_due);
    if evidence.probed.is_none_or(|at| now.since(at) >= PROBE) && !postponed.select(former, is_recent).is_empty() {
        let seems_down = match here.takeover.health.is_running(former.node) {
            Some(is_running) => !is_running,
            None => census::is_deserted(here, former).await,
        };
        let down_since = evidence.down_since.or(Some(now)).filter(|_| seems_down);
        *evidence = Evidence { probed: Some(now), down_since };
    }
}

/// Never returns. It is separate from [`look`], which waits for probes.
async fn watch_links(here: &Arc<Calls>, former: NodeIncarnation) {
    let mut conversations = Conversations::default();
    loop {
        supervise::catch_panic("takeover", follow_links(here, former, &mut conversations)).await;
        tokio::time::sleep(LINK_POLL).await;
    }
}

/// Moves the linked calls whose conversations no longer wait.
async fn follow_links(here: &Arc<Calls>, former: NodeIncarnation, conversations: &mut Conversations) {
    let (postponed, now) = (&here.takeover.postponed, supervise::now().mono);
    let waits =
        |call: &Waiting| call.stage == Stage::Searching && !call.links.is_empty() && now.since(call.since) < ABSENCE;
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
            Verdict::Wait => call.links_seen = now,
            Verdict::Unknown if call.missing > 0 || now.since(call.links_seen) < LINK_TIMEOUT => {}
            // A service cannot be asked, so its call follows that of the peer.
            Verdict::Lead if now.since(call.since) >= FRESH && !call.has_peer => call.links_seen = now,
            Verdict::Lead if now.since(call.since) >= FRESH => {
                call.stage = Stage::Asking;
                supervise::spawn(take_over_unless_ended(Arc::clone(here), linked.call, STAGGER * index));
            }
            Verdict::Lead | Verdict::Follow | Verdict::Unknown => {
                state.take_over(here, linked.call, None, 0);
            }
        }
    }
}

/// Leaves to a node that has returned the calls that it still has, and takes over those that it lost in a restart.
async fn ask_returned(here: &Arc<Calls>, former: NodeIncarnation) {
    let postponed = &here.takeover.postponed;
    for calls in postponed.select(former, |_| true).chunks(PAGE) {
        let question = Message::Ask { incarnation: NodeIncarnation::of(&here.cluster), calls: calls.to_vec() };
        let answer = here.cluster.ask(former.node, Kind::Checkpoint, question, TIMEOUT).await;
        let Some(known) = answer.as_deref().and_then(Known::decode) else { return };
        for (index, id) in calls.iter().enumerate() {
            let mut state = postponed.0.lock();
            let duration_ms = known.durations_ms.get(index).copied().unwrap_or(0);
            match state.calls.get(id).map(|call| call.stage) {
                None | Some(Stage::Asking) => {}
                Some(Stage::Searching | Stage::Ended | Stage::Outdated) if known.present.contains(id) => {
                    state.remove(here, *id)
                }
                Some(Stage::Ended | Stage::Outdated) if duration_ms > 0 => state.remove(here, *id),
                Some(_) if duration_ms > 0 && state.calls[id].lacks_dialog => state.remove(here, *id),
                Some(_) => {
                    state.take_over(here, *id, None, duration_ms);
                }
            }
        }
    }
}
