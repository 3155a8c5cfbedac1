//! Requests that wait: finds what keeps a request from being forwarded, and resumes it once that has changed.

use crate::context::NodeContextWithTime;
use crate::core::event::{IncomingRequest, StateMachineEvent};
use crate::core::exchanges::Obstacle;
use crate::core::negotiation::Negotiation;
use crate::core::{CommonState, reliability};
use crate::effect::MediaSide;
use primitives::clock::Instant;
use sip::{Method, status};

/// What keeps an offer, a REFER or an INVITE with Replaces from proceeding now.
pub(crate) fn find_obstacle(core: &CommonState, request: &IncomingRequest) -> Option<Obstacle> {
    let side = request.side;
    if request.message.method() == Method::Refer {
        // A party that has not received our 2xx has no dialog (RFC 5407 §3.1.5).
        return core.transactions.unacknowledged_answer(side.other()).map(|_| Obstacle::OtherLegBusy);
    }
    if request.message.to_tag().is_none() {
        return blocks_replacement(core, side).then_some(Obstacle::OtherLegBusy);
    }
    let awaits_answer = core.leg_pairs[request.path].leg(side).negotiation == Negotiation::AwaitingAnswer;
    // The media already has the settings of the party that replaces this one.
    let is_replaced = core.change.replacement.as_ref().is_some_and(|it| it.side == side && it.former_media.is_some());
    if awaits_answer || is_replaced || core.resources.awaits_relay_ports() {
        return Some(Obstacle::OwnLegNotReady);
    }
    let obstacle = obstacle_on_other_leg(core, request.path, side.other())?;
    if obstacle == Obstacle::OtherLegBusy && core.takeover.is_leg_unmoved[side.index()] {
        return Some(Obstacle::OtherLegUnavailable);
    }
    Some(obstacle)
}

/// Whether an INVITE with Replaces for the party on `side` must wait: until the call is established on this node, and
/// the other party can be re-invited.
fn blocks_replacement(core: &CommonState, side: MediaSide) -> bool {
    let is_caller = core.leg(side).is_some_and(|leg| leg.attempt == 0);
    core.setup.invite.is_some()
        || (is_caller && core.transactions.unacknowledged_answer(side).is_some())
        || core.takeover.is_leg_unmoved.contains(&true)
        || !core.may_offer(0, side.other())
        || core.media.side_with_open_offer().is_some()
}

fn obstacle_on_other_leg(core: &CommonState, path: usize, side: MediaSide) -> Option<Obstacle> {
    let pair = &core.leg_pairs[path];
    let leg = pair.leg(side);
    if leg.has_hung_up || core.has_caller_left() {
        return Some(Obstacle::OtherLegUnavailable);
    }
    let initial_invite = match side {
        MediaSide::A => core.caller.as_ref().map(|caller| caller.server),
        MediaSide::B => Some(pair.invite),
    };
    if leg.dialog.is_early() && leg.negotiation.active_transaction() == initial_invite {
        return Some(Obstacle::OtherLegUnavailable);
    }
    match leg.negotiation {
        Negotiation::Previewed { .. } | Negotiation::BackingOff { .. } => Some(Obstacle::OtherLegUnavailable),
        Negotiation::PartyRequest { .. } => Some(Obstacle::RequestsCross),
        Negotiation::OwnRequest { .. } | Negotiation::AwaitingAnswer => Some(Obstacle::OtherLegBusy),
        Negotiation::Idle => {
            let is_busy = !core.may_offer(path, side)
                || (side == MediaSide::A && reliability::awaits_prack_of_sdp(core))
                || core.takeover.is_leg_unmoved[side.index()]
                || core.media.side_with_open_offer().is_some();
            is_busy.then_some(Obstacle::OtherLegBusy)
        }
    }
}

/// Defers a REFER or an INVITE with Replaces that has an obstacle. Otherwise returns its event.
pub(crate) fn defer_if_blocked(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    request: IncomingRequest,
) -> Option<StateMachineEvent> {
    let Some(obstacle) = find_obstacle(core, &request) else { return Some(StateMachineEvent::Request(request)) };
    core.defer_request(context, request.server, obstacle);
    None
}

/// Whether the request of transaction `server` has waited for as long as it may.
pub(crate) fn is_overdue(core: &CommonState, server: u32, now: Instant) -> bool {
    core.waiting_request(server).and_then(|waiting| waiting.until).is_some_and(|until| until <= now)
}

/// Returns the oldest waiting request that is overdue or whose obstacle has changed, to be handled again.
pub(crate) fn resume_request(core: &mut CommonState, context: &NodeContextWithTime<'_>) -> Option<StateMachineEvent> {
    let index = core.deferred.waiting.iter().position(|waiting| {
        let has_changed = |request: IncomingRequest| {
            let obstacle = find_obstacle(core, &request);
            obstacle != waiting.obstacle && obstacle != Some(Obstacle::OwnLegNotReady)
        };
        waiting.obstacle.is_some()
            && (is_overdue(core, waiting.server, context.now.mono)
                || core.unanswered_request(waiting.server).is_some_and(has_changed))
    })?;
    let waiting = &mut core.deferred.waiting[index];
    waiting.obstacle = None;
    let server = waiting.server;
    let Some(request) = core.unanswered_request(server) else {
        core.respond_with_status(context, server, status::CALL_DOES_NOT_EXIST);
        return None;
    };
    core.allocate_ports_for_offer(context, StateMachineEvent::Request(request))
}
