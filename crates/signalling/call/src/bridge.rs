//! INVITE with Join (RFC 3911): the sender becomes a further party of an answered call.
//!
//! It gets a call of its own, with its own limits, keys, codecs and CDR, on any node. The callee is a local party that
//! stands for the rest of the bridge. The joined call decides on the request, and the two then mix each other's audio.

use crate::context::NodeContextWithTime;
use crate::core::CommonState;
use crate::core::attempt::RouteProgress;
use crate::core::caller::Caller;
use crate::core::event::StateMachineEvent;
use crate::core::leg::Leg;
use crate::core::pending::{Transfer, TransferReinvite};
use crate::core::requester::NewLegRequester;
use crate::effect::{CheckpointKind, Effect, MediaSide, SIDES};
use crate::id::CallId;
use crate::inquiry::ExternalQueryReply;
use crate::media::{BridgeCallState, BridgeMember, JOIN_ANY_PARTY_WILDCARD, build_dismissal};
use crate::records::answered::ConnectedCall;
use crate::records::linked_calls;
use proto::BridgeReport;
use routing::PlannedAttempts;
use schema::Trunk;
use sip::header::Replaces;
use sip::status;
use std::sync::Arc;

/// The most calls that join one call. A single thread mixes them.
const MAX_BRIDGE_MEMBERS: usize = 64;
/// The same over its whole duration. Its checkpoints and CDRs name them all.
const MAX_TOTAL_JOINED_CALLS: usize = 256;
const NO_CALL_TO_JOIN: (u16, &str) = (status::CALL_DOES_NOT_EXIST, "no call to join");

/// The caller's Join header. It never keeps a call from reaching an emergency number.
pub(crate) fn join_header(core: &CommonState) -> Option<&str> {
    let header = core.setup.invite.as_ref()?.get_other("Join")?;
    if core.is_emergency() { None } else { Some(header) }
}

/// Asks the call that the Join header names to admit the caller. Fails with the status and the CDR reason.
pub(crate) fn request_admission(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
) -> Result<(), (u16, &'static str)> {
    let join = join_header(core).unwrap_or_default().to_owned();
    let to =
        CallId::in_tag(Replaces::parse(&join).ok_or((status::BAD_REQUEST, "invalid Join header"))?.to_tag.as_bytes());
    let caller = core.caller.as_mut().ok_or(NO_CALL_TO_JOIN)?;
    // The settings of a DID in the Request-URI do not apply.
    caller.called = Box::default();
    let account = caller.source.to_routing_origin().account().filter(|name| !context.view.is_suspended(Some(name)));
    let account = account.ok_or((status::FORBIDDEN, "not allowed to join"))?.to_string();
    let request = (to.ok_or(NO_CALL_TO_JOIN)?, BridgeReport { join, account, ..BridgeReport::default() });
    core.effects.extend([Effect::Checkpoint(CheckpointKind::Provisional), Effect::Bridge(Box::new(request))]);
    Ok(())
}

/// The leg to the bridge, if the call is part of one.
pub(crate) fn plan_bridge_leg(core: &CommonState) -> Option<PlannedAttempts> {
    let call = core.media.bridge_members().first()?.other_call.to_string();
    Some(PlannedAttempts::of_bridge(core.caller.as_ref()?.source.to_routing_origin().account(), &call))
}

/// Whether the other party has company in the bridge if the one on `side` leaves.
fn can_replace_party_with_bridge(core: &CommonState, side: MediaSide) -> bool {
    core.leg(side.other()).is_some_and(|other| !other.is_internal_media_endpoint() && !other.has_hung_up)
        && core.media.has_speaking_member()
}

/// The route that puts the bridge in place of a party that leaves `side`, if the other party has company there. That
/// party's account loses its recording, and the new leg belongs to the remaining party.
pub(crate) fn route_to_bridge(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    call: &ConnectedCall,
    side: MediaSide,
) -> Option<RouteProgress> {
    if !can_replace_party_with_bridge(core, side) {
        return None;
    }
    let caller = Caller { is_emergency: false, ..core.caller.as_deref()?.clone() };
    let [leaving, remaining] = [side, side.other()].map(|side| call.account_on_side(core, side));
    if leaving != remaining {
        core.media.limit_recordings_after_hangup(&mut core.effects, &leaving);
    }
    let member = core.media.bridge_members().first()?.other_call.to_string();
    let plan = PlannedAttempts::of_bridge(Some(&remaining).filter(|account| !account.is_empty()), &member);
    let requester = Some(Arc::new(NewLegRequester {
        side,
        caller,
        name: String::new(),
        payer: None,
        origin: None,
        referred_by: None,
    }));
    Some(RouteProgress { requester, ..RouteProgress::new(plan.attempts, context.now.mono) })
}

/// Whether the bridge has replaced the caller, and `account` has no other party in it.
pub(crate) fn has_caller_left(core: &CommonState, call: &ConnectedCall, account: &str) -> bool {
    call.is_side_a_bridge(MediaSide::A)
        && *call.account_on_side(core, MediaSide::B) != *account
        && core.media.bridge_members().iter().all(|member| member.account != account)
}

/// Whether the call goes on without the party on `side`. Unless that is being replaced anyway, this asks for a
/// [`route_to_bridge`].
pub(crate) fn continue_without(core: &mut CommonState, call: &mut ConnectedCall, side: MediaSide) -> bool {
    if core.change.transfer.is_none()
        && !core.is_party_being_replaced(side)
        && can_replace_party_with_bridge(core, side)
    {
        core.change.transfer = Some(Transfer::new(side, None, None));
        call.early_end.get_or_insert_default().is_wait_free = true;
    }
    core.is_party_being_replaced(side)
}

/// Handles the report of another call. `call` is `None` unless this one is established on this node.
pub(crate) fn on_report(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    call: Option<&ConnectedCall>,
    (from, report): (CallId, BridgeReport),
) -> Option<StateMachineEvent> {
    let is_asked = || CallId::in_tag(Replaces::parse(join_header(core)?)?.to_tag.as_bytes()).filter(|id| *id == from);
    if is_asked().is_some() && core.media.bridge_members().is_empty() {
        if report.status == 0 {
            core.media.add_bridge_member(BridgeMember::new(
                core.id,
                from,
                MediaSide::B,
                report.clone(),
                context.now.mono,
            ));
        }
        return Some(StateMachineEvent::Replied(
            0,
            Box::new(ExternalQueryReply::Join(report.status as u16, report.reason)),
        ));
    }
    let had_emergency = core.has_emergency_exemption();
    if core.media.note_member_report(from, &report, context.now.mono).is_none() && report.status == 0 {
        let refusal = admit_joining_call(core, context, call, from, &report).err()?;
        core.effects.push_back(build_dismissal(from, refusal, Vec::new()));
    }
    core.effects.extend(
        (had_emergency != core.has_emergency_exemption()).then_some(Effect::Checkpoint(CheckpointKind::SessionChanged)),
    );
    None
}

/// Decides on a request to join (RFC 3911 §4). Only the account of the party in the named dialog is authorised.
fn admit_joining_call(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    call: Option<&ConnectedCall>,
    from: CallId,
    request: &BridgeReport,
) -> Result<(), (u16, &'static str)> {
    let side = if request.join == JOIN_ANY_PARTY_WILDCARD {
        find_party_of_account(core, call, request)
    } else {
        find_named_party(core, request)
    }?;
    if call.is_none() || !can_admit(core) || core.pending_join_action().is_some() {
        return Err((status::REQUEST_PENDING, "joined call is changing"));
    }
    let is_full = core.media.bridge_members().len() >= MAX_BRIDGE_MEMBERS
        || linked_calls::linked_call_ids(core).len() >= MAX_TOTAL_JOINED_CALLS;
    if is_full || context.settings.engine_budget.is_spent() {
        return Err((status::BUSY_HERE, "no capacity to mix"));
    }
    let member = BridgeMember::new(core.id, from, side, request.clone(), context.now.mono);
    let key_generator = core.create_key_generator(context);
    core.media = core
        .media
        .clone()
        .with_bridge_member(member, key_generator)
        .ok_or((status::NOT_ACCEPTABLE_HERE, "joined call cannot be mixed"))?;
    core.media.configure_new_relay(&mut core.effects, core.media.ports.clone());
    core.change.reinvite = match core.media.held_party() {
        Some(side) if core.media.has_speaking_member() => {
            Some(TransferReinvite::optional_update(side, context.now.mono))
        }
        _ => None,
    };
    core.effects.push_back(Effect::Checkpoint(CheckpointKind::SessionChanged));
    Ok(())
}

/// The side of the dialog that a Join header names.
fn find_named_party(core: &CommonState, request: &BridgeReport) -> Result<MediaSide, (u16, &'static str)> {
    let Replaces { call_id, to_tag, from_tag, .. } = Replaces::parse(&request.join).ok_or(NO_CALL_TO_JOIN)?;
    let is_named = |Leg { dialog, has_hung_up, .. }: &Leg| {
        !has_hung_up && (dialog.call_id(), dialog.local_tag(), dialog.remote_tag()) == (call_id, to_tag, from_tag)
    };
    if !core.media.has_sdp_from_both_sides() {
        return Err(NO_CALL_TO_JOIN);
    }
    let path = core.leg_pairs.first().ok_or(NO_CALL_TO_JOIN)?;
    let side = SIDES[path.legs.iter().position(is_named).ok_or(NO_CALL_TO_JOIN)?];
    core.party_on_side(side)
        .filter(|party| *party.account_name() == request.account)
        .ok_or((status::FORBIDDEN, "not allowed to join"))?;
    Ok(side)
}

/// The side of a party of the requesting account. Staff need none.
fn find_party_of_account(
    core: &CommonState,
    call: Option<&ConnectedCall>,
    request: &BridgeReport,
) -> Result<MediaSide, (u16, &'static str)> {
    let call = call.ok_or(NO_CALL_TO_JOIN)?;
    let own = SIDES.into_iter().find(|side| *call.account_on_side(core, *side) == *request.account);
    own.or(request.is_by_staff.then_some(MediaSide::B)).ok_or(NO_CALL_TO_JOIN)
}

/// Like [`is_stable`]. The ringing of a menu or queue does not count while it has left the relay unchanged.
fn can_admit(core: &CommonState) -> bool {
    let is_ringing = core.is_program_dialling() && core.change.transfer.as_ref().is_some_and(|it| it.ports.is_none());
    is_stable(core) || (is_ringing && !core.resources.awaits_relay_ports() && !core.blocks_transfer())
}

/// Whether no transfer or negotiation is under way, so that the relay can be configured from the stored SDP.
fn is_stable(core: &CommonState) -> bool {
    core.change.transfer.is_none() && core.media.side_with_open_offer().is_none() && !core.blocks_transfer()
}

/// Follows the other calls of the bridge, and ends a call whose party is left alone. `call` is as in [`on_report`].
pub(crate) fn follow_members(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    call: Option<&ConnectedCall>,
    is_moving: bool,
) -> Option<StateMachineEvent> {
    core.media.services.as_ref()?;
    if call.is_some() && !core.is_emergency() {
        core.media.adopt_recording_notice();
    }
    let is_stable = call.is_some() && is_stable(core);
    let is_sos = core.has_own_emergency_exemption();
    core.media.update_bridge_members(
        &mut core.effects,
        context.now.mono,
        BridgeCallState { is_stable, is_sos, is_moving },
    );
    let is_alone =
        !core.media.has_speaking_member() && call?.called_leg_rows().any(|it| *it.trunk == *Trunk::BRIDGE_NAME);
    is_alone.then_some(StateMachineEvent::Hangup { reason: "bridge ended" })
}
