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
use crate::media::{BridgeCallState, BridgeMember, JOIN_ANY_PARTY_WILDCARD, dismissal};
use crate::records::answered::ConnectedCall;
use crate::records::linked_calls;
use proto::BridgeReport;
use routing::PlannedAttempts;
use schema::Trunk;
use sip::header::Replaces;
use std::sync::Arc;

/// The most calls that join one call. A single thread mixes them.
const MAX_BRIDGE_MEMBERS: usize = 64;
/// The same over its whole duration. Its checkpoints and CDRs name them all.
const MAX_TOTAL_JOINED_CALLS: usize = 256;
const NO_CALL_TO_JOIN: (u16, &str) = (481, "no call to join");

/// The caller's Join header. It never keeps a call from reaching an emergency number.
pub(crate) fn header(core: &CommonState) -> Option<&str> {
    core.setup.invite.as_ref()?.get_other("Join").filter(|_| !core.is_emergency())
}

/// Asks the call that the Join header names to admit the caller. Fails with the status and the CDR reason.
pub(crate) fn request(core: &mut CommonState, env: &NodeContextWithTime<'_>) -> Result<(), (u16, &'static str)> {
    let join = header(core).unwrap_or_default().to_owned();
    let to = CallId::in_tag(Replaces::parse(&join).ok_or((400, "invalid Join header"))?.to_tag.as_bytes());
    let caller = core.caller.as_mut().ok_or(NO_CALL_TO_JOIN)?;
    // The settings of a DID in the Request-URI do not apply.
    caller.called = Box::default();
    let account = caller.source.origin().account().filter(|name| !env.view.is_suspended(Some(name)));
    let account = account.ok_or((403, "not allowed to join"))?.to_string();
    let request = (to.ok_or(NO_CALL_TO_JOIN)?, BridgeReport { join, account, ..BridgeReport::default() });
    core.out.extend([Effect::Checkpoint(CheckpointKind::Provisional), Effect::Bridge(Box::new(request))]);
    Ok(())
}

/// The leg to the bridge, if the call is part of one.
pub(crate) fn plan(core: &CommonState) -> Option<PlannedAttempts> {
    let call = core.media.members().first()?.calls[1].to_string();
    Some(PlannedAttempts::of_bridge(core.caller.as_ref()?.source.origin().account(), &call))
}

/// Whether the other party has company in the bridge if the one on `side` leaves.
fn can_stand_in(core: &CommonState, side: MediaSide) -> bool {
    core.leg(side.other()).is_some_and(|other| !other.is_local() && !other.gone) && core.media.has_company()
}

/// The route that puts the bridge in place of a party that leaves `side`, if the other party has company there. That
/// party's account loses its recording, and the new leg belongs to the remaining party.
pub(crate) fn stand_in(
    core: &mut CommonState,
    env: &NodeContextWithTime<'_>,
    call: &ConnectedCall,
    side: MediaSide,
) -> Option<RouteProgress> {
    let caller = Caller { emergency: false, ..core.caller.as_deref().filter(|_| can_stand_in(core, side))?.clone() };
    let [leaving, remaining] = [side, side.other()].map(|side| call.account_at(core, side));
    if leaving != remaining {
        core.media.note_departure(&mut core.out, &leaving);
    }
    let member = core.media.members().first()?.calls[1].to_string();
    let plan = PlannedAttempts::of_bridge(Some(&remaining).filter(|account| !account.is_empty()), &member);
    let requester = Some(Arc::new(NewLegRequester {
        side,
        caller,
        name: String::new(),
        payer: None,
        origin: None,
        referred_by: None,
    }));
    Some(RouteProgress { requester, ..RouteProgress::new(plan.attempts, env.now.mono) })
}

/// Whether the bridge has replaced the caller, and `account` has no other party in it.
pub(crate) fn has_caller_left(core: &CommonState, call: &ConnectedCall, account: &str) -> bool {
    call.is_bridge(MediaSide::A)
        && *call.account_at(core, MediaSide::B) != *account
        && core.media.members().iter().all(|member| member.account != account)
}

/// Whether the call goes on without the party on `side`. Unless that is being replaced anyway, this asks for a
/// [`stand_in`].
pub(crate) fn continue_without(core: &mut CommonState, call: &mut ConnectedCall, side: MediaSide) -> bool {
    if core.change.transfer.is_none() && !core.is_leaving(side) && can_stand_in(core, side) {
        core.change.transfer = Some(Transfer::new(side, None, None));
        call.early_end.get_or_insert_default().is_wait_free = true;
    }
    core.is_leaving(side)
}

/// Handles the report of another call. `call` is `None` unless this one is established on this node.
pub(crate) fn on_report(
    core: &mut CommonState,
    env: &NodeContextWithTime<'_>,
    call: Option<&ConnectedCall>,
    (from, report): (CallId, BridgeReport),
) -> Option<StateMachineEvent> {
    let is_asked = || CallId::in_tag(Replaces::parse(header(core)?)?.to_tag.as_bytes()).filter(|id| *id == from);
    if is_asked().is_some() && core.media.members().is_empty() {
        if report.status == 0 {
            core.media.add_member(BridgeMember::new([core.id, from], MediaSide::B, report.clone(), env.now.mono));
        }
        return Some(StateMachineEvent::Replied(
            0,
            Box::new(ExternalQueryReply::Join(report.status as u16, report.reason)),
        ));
    }
    let had_emergency = core.has_emergency_service();
    if core.media.note_report(from, &report, env.now.mono).is_none() && report.status == 0 {
        let refusal = admit(core, env, call, from, &report).err()?;
        core.out.push_back(dismissal(from, refusal, Vec::new()));
    }
    core.out.extend(
        (had_emergency != core.has_emergency_service()).then_some(Effect::Checkpoint(CheckpointKind::SessionChanged)),
    );
    None
}

/// Decides on a request to join (RFC 3911 §4). Only the account of the party in the named dialog is authorised.
fn admit(
    core: &mut CommonState,
    env: &NodeContextWithTime<'_>,
    call: Option<&ConnectedCall>,
    from: CallId,
    request: &BridgeReport,
) -> Result<(), (u16, &'static str)> {
    let side = if request.join == JOIN_ANY_PARTY_WILDCARD {
        any_party(core, call, request)
    } else {
        named_party(core, request)
    }?;
    call.filter(|_| can_admit(core) && core.join_action().is_none()).ok_or((491, "joined call is changing"))?;
    let is_full =
        core.media.members().len() >= MAX_BRIDGE_MEMBERS || linked_calls::of(core).len() >= MAX_TOTAL_JOINED_CALLS;
    if is_full || env.settings.engine_budget.is_spent() {
        return Err((486, "no capacity to mix"));
    }
    let (member, maker) =
        (BridgeMember::new([core.id, from], side, request.clone(), env.now.mono), core.key_maker(env));
    core.media = core.media.clone().with_member(member, maker).ok_or((488, "joined call cannot be mixed"))?;
    core.media.move_to(&mut core.out, core.media.ports.clone());
    core.change.reinvite = core
        .media
        .held_party()
        .filter(|_| core.media.has_company())
        .map(|side| TransferReinvite::news(side, env.now.mono));
    core.out.push_back(Effect::Checkpoint(CheckpointKind::SessionChanged));
    Ok(())
}

/// The side of the dialog that a Join header names.
fn named_party(core: &CommonState, request: &BridgeReport) -> Result<MediaSide, (u16, &'static str)> {
    let Replaces { call_id, to_tag, from_tag, .. } = Replaces::parse(&request.join).ok_or(NO_CALL_TO_JOIN)?;
    let is_named = |Leg { dialog, gone, .. }: &Leg| {
        !gone && (dialog.call_id(), dialog.local_tag(), dialog.remote_tag()) == (call_id, to_tag, from_tag)
    };
    let path = core.paths.first().filter(|_| core.media.is_agreed()).ok_or(NO_CALL_TO_JOIN)?;
    let side = SIDES[path.legs.iter().position(is_named).ok_or(NO_CALL_TO_JOIN)?];
    core.party(side).filter(|party| *party.account() == request.account).ok_or((403, "not allowed to join"))?;
    Ok(side)
}

/// The side of a party of the requesting account. Staff need none.
fn any_party(
    core: &CommonState,
    call: Option<&ConnectedCall>,
    request: &BridgeReport,
) -> Result<MediaSide, (u16, &'static str)> {
    let call = call.ok_or(NO_CALL_TO_JOIN)?;
    let own = SIDES.into_iter().find(|side| *call.account_at(core, *side) == *request.account);
    own.or(request.is_by_staff.then_some(MediaSide::B)).ok_or(NO_CALL_TO_JOIN)
}

/// Like [`is_stable`]. The ringing of a menu or queue does not count while it has left the relay unchanged.
fn can_admit(core: &CommonState) -> bool {
    let is_ringing = core.is_program_dialling() && core.change.transfer.as_ref().is_some_and(|it| it.ports.is_none());
    is_stable(core) || (is_ringing && !core.resources.is_anchoring() && !core.blocks_transfer())
}

/// Whether no transfer or negotiation is under way, so that the relay can be configured from the stored SDP.
fn is_stable(core: &CommonState) -> bool {
    core.change.transfer.is_none() && core.media.open_offer().is_none() && !core.blocks_transfer()
}

/// Follows the other calls of the bridge, and ends a call whose party is left alone. `call` is as in [`on_report`].
pub(crate) fn update(
    core: &mut CommonState,
    env: &NodeContextWithTime<'_>,
    call: Option<&ConnectedCall>,
    is_moving: bool,
) -> Option<StateMachineEvent> {
    core.media.services.as_ref()?;
    if call.is_some() && !core.is_emergency() {
        core.media.adopt_notice();
    }
    let (is_stable, is_sos) = (call.is_some() && is_stable(core), core.has_own_emergency_service());
    core.media.update_members(&mut core.out, env.now.mono, BridgeCallState { is_stable, is_sos, is_moving });
    let is_alone = !core.media.has_company() && call?.callees().any(|it| *it.trunk == *Trunk::BRIDGE_NAME);
    is_alone.then_some(StateMachineEvent::Hangup { reason: "bridge ended" })
}
