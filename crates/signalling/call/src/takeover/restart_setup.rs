//! Takeover of an unanswered call: cancels the INVITE to the callee and routes the call again, starting with the same
//! attempt. The caller's transaction continues on this node, and its INVITE gets one final response.

use crate::context::{NodeContextWithTime, past};
use crate::core::attempt::{CallAttempt, RouteProgress, diversion_reason};
use crate::core::caller::{Caller, PreTakeoverEarlyDialog, PreTakeoverInvite};
use crate::core::event::StateMachineEvent;
use crate::core::leg::Leg;
use crate::core::reroute::{moved, way_back};
use crate::core::resources::GrantedHops;
use crate::core::{CommonState, reliability, response_flow};
use crate::dialog::checked_bye::end_former_callee;
use crate::effect::{CheckpointKind, Effect, MediaSide};
use crate::identity::source::TrunkOrUser;
use crate::record::{CDR_REASON_ENDED_WHILE_DOWN, EndedBy};
use crate::records::charging::{CdrCalleeFields, EndCause};
use crate::setup::{caller_probe, emergency, lookups, write_invite};
use crate::state::{AdmittingState, CallingState, State};
use crate::takeover::format::{CallAttemptSnapshot, InviteSnapshot, PlannedAttemptSnapshot, SetupSnapshot};
use crate::takeover::reached_party::ReachedParty;
use crate::takeover::restore::{restore_leg, restore_target};
use crate::takeover::undo::{InterruptedOperations, RestoreLocation, recall, release_spare_egress};
use primitives::clock::{Instant, Now, Wall};
use rating::ChargeRole;
use routing::{Attempt, AttemptDetails, AttemptTarget, BillTo, CallerId, MissedCallReason};
use schema::{Number, Ported};
use sip::{Message, MessageBuilder, Transport};
use std::sync::Arc;
use std::time::Duration;

/// A caller certainly has a provisional response that was received this long before its node failed.
const PROVISIONAL_DELIVERY_TIME: Duration = Duration::from_millis(500);

/// A callee that was not known to ring this long ago may well have answered since, so it is asked before a new attempt.
const LATE_TAKEOVER_AGE: Duration = Duration::from_secs(3);

/// Restarts the call's setup on this node. Its previous node has been `silent_for` some time.
pub(crate) fn begin(
    core: &mut CommonState,
    env: &NodeContextWithTime<'_>,
    state: AdmittingState,
    undone: Option<Box<InterruptedOperations>>,
    silent_for: Duration,
) -> State {
    let Some(undone) = undone else { return State::Admitting(state) };
    let Some((setup, signatures, more)) = undone.setup.map(|setup| *setup) else { return State::Admitting(state) };
    core.resources.forget_ports();
    core.out.push_back(Effect::Checkpoint(CheckpointKind::Provisional));
    adopt_caller(core, env, &setup, &undone.reached);
    if !undone.is_overdue {
        if let Some(waiting) = &more.waiting {
            waiting.resume(core, env, RestoreLocation::Elsewhere);
        }
        repeat_provisional(core, env, &setup);
        let ringing = setup.attempt.as_ref().and_then(|attempt| attempt.ringing);
        if let Some((_, ago)) = ringing
            && undone.postponed.is_some()
        {
            caller_probe::begin_in_first_dialog(core, env, ago >= silent_for + PROVISIONAL_DELIVERY_TIME);
        }
    }
    record_unknown_leg(core, env, &setup, &undone.invites, state.since);
    let abandoned = keep_early_dialogs(core, env, &setup, &undone.invites, &undone.reached);
    let current = setup.attempt().unwrap_or(0);
    // The members of a group are called again at once, and need their channels for that.
    release_spare_egress(core, if more.is_group_ringing { &[] } else { &undone.invites }, Some(current));
    let is_late = undone.postponed.is_some() || silent_for >= LATE_TAKEOVER_AGE;
    for mut out in undone.invites {
        out.flow = ReachedParty::find_flow(&undone.reached, out.flow).unwrap_or(out.flow);
        let keeps_channel = out.attempt == current;
        if keeps_channel && !out.given_up && setup.early.is_empty() && is_late {
            keep_invite(core, env, &out);
        }
        recall(core, env, out, RestoreLocation::Elsewhere, keeps_channel);
    }
    abandoned.into_iter().for_each(|leg| end_former_callee(core, env, leg));
    if undone.is_overdue {
        core.events.push_back(StateMachineEvent::Hangup { reason: CDR_REASON_ENDED_WHILE_DOWN });
        return State::Admitting(state);
    }
    let caller = (core.caller_id(), core.caller.as_deref().and_then(Caller::ported));
    let attempts: Vec<_> = setup.route.attempts.iter().map(|part| restore_attempt(env, part, caller)).collect();
    let (made, redirects) = (setup.route.made, setup.route.redirects);
    if setup.attempt.is_none() && !more.is_group_ringing {
        return AdmittingState::enter(core, env, state.since);
    }
    let since = state.since;
    let is_stored = |missed: &MissedCallReason| more.missed.as_deref() == Some(diversion_reason(*missed));
    let missed =
        [MissedCallReason::Busy, MissedCallReason::NoAnswer, MissedCallReason::Unreachable].into_iter().find(is_stored);
    core.setup.route =
        Some(Box::new(RouteProgress { made, redirects, signatures, missed, ..RouteProgress::new(attempts, since) }));
    match setup.attempt {
        Some(part) => CallingState::resume(core, env, restore_try(env, part, caller, since)),
        None => CallingState::begin(core, env).unwrap_or_else(|| AdmittingState::enter(core, env, state.since)),
    }
}

/// Rebuilds the caller from its INVITE, with a flow to it from this node.
fn adopt_caller(
    core: &mut CommonState,
    env: &NodeContextWithTime<'_>,
    setup: &SetupSnapshot,
    reached: &[ReachedParty],
) {
    let (Some(former), Some(invite)) = (core.caller.take(), core.setup.invite.clone()) else { return };
    // A WebRTC client, or a phone over TLS, is unreachable until it reconnects.
    let is_met = match former.flow.transport {
        Transport::Udp | Transport::Tcp => true,
        Transport::Tls => former.source.is_certified(),
        Transport::Ws | Transport::Wss => false,
    };
    let comes_back = former.source.registers() && !is_met;
    let flow = match ReachedParty::find_flow(reached, former.flow) {
        // A phone behind NAT is reachable only through the node that it has registered at.
        Some(current) if former.source.registers() => current,
        _ if comes_back => moved(former.flow, env.locals),
        _ => way_back(env, former.flow, &invite),
    };
    let tag = if setup.bound { core.tag(MediaSide::A) } else { former.tag };
    if let Some(server) = core.tx.server(former.server) {
        server.to = response_flow(&flow, &invite);
    }
    let caller = Caller::of_invite(env, former.source, former.server, &invite, &flow, tag);
    let caller = core.caller.insert(Box::new(Caller {
        started: former.started,
        has_dialog: former.has_dialog,
        has_offered_elsewhere: false,
        findings: former.findings,
        did_owner: former.did_owner,
        lrn: former.lrn,
        stir: former.stir,
        emergency: former.emergency,
        early_tags: setup.early_tags.as_slice().into(),
        ..caller
    }));
    caller.present_decided_number();
    emergency::present_callback(caller);
    lookups::allow_name(caller);
}

/// Repeats the last provisional response from this node. A caller that requires reliable provisional responses gets
/// only 100 until the next callee responds.
fn repeat_provisional(core: &mut CommonState, env: &NodeContextWithTime<'_>, setup: &SetupSnapshot) {
    let Some(caller) = &core.caller else { return };
    let server = caller.server;
    let rang = setup.attempt.as_ref().is_some_and(|attempt| attempt.ringing.is_some());
    if !rang || caller.required.contains(&"100rel") {
        return core.refuse(env, server, 100);
    }
    reliability::send(core, env, (180, b""), (&caller.tag.clone(), false), MessageBuilder::finish);
}

/// Writes a row for an INVITE to a carrier that has no known dialog. It may have been answered, which only the
/// previous node can find out.
fn record_unknown_leg(
    core: &mut CommonState,
    env: &NodeContextWithTime<'_>,
    setup: &SetupSnapshot,
    invites: &[InviteSnapshot],
    since: Instant,
) {
    let Some(part) = setup.attempt.as_ref().filter(|_| setup.early.is_empty()) else { return };
    let current = invites.iter().find(|out| !out.given_up).and_then(|out| Message::parse(out.bytes.clone()).ok());
    let Some((invite, caller)) = current.zip(core.caller.as_deref()) else { return };
    let mut attempt = restore_try(env, part.clone(), (core.caller_id(), caller.ported()), since);
    if attempt.egress().is_none() {
        return;
    }
    write_invite::write_numbers(env, caller, &mut attempt);
    core.attempts += 1;
    (attempt.number, attempt.call_id) = (core.attempts, invite.call_id().into());
    core.close_row(
        env,
        &CdrCalleeFields::of(&attempt),
        &EndCause::new(487, 16, EndedBy::Switch, "repeated after takeover"),
    );
}

/// Keeps the previous node's early dialogs with callees for [`crate::setup::adoption`]. Returns those of abandoned
/// INVITEs.
fn keep_early_dialogs(
    core: &mut CommonState,
    env: &NodeContextWithTime<'_>,
    setup: &SetupSnapshot,
    invites: &[InviteSnapshot],
    reached: &[ReachedParty],
) -> Vec<Leg> {
    let invites =
        Vec::from_iter(invites.iter().filter(|out| !out.given_up).flat_map(|out| Message::parse(out.bytes.clone())));
    let (mut kept, mut abandoned) = (Vec::new(), Vec::new());
    for (part, caller_tag) in setup.early.iter().rev().zip(setup.early_tags.iter().rev().cloned()) {
        let mut leg = restore_leg(part.clone(), Duration::ZERO, env.now.mono);
        let current_flow = ReachedParty::find_flow(reached, leg.flow);
        leg.take_over(env.locals, core.spare(), false);
        leg.flow = current_flow.unwrap_or(leg.flow);
        let cseq = invites.iter().find(|invite| invite.call_id() == leg.dialog.call_id()).and_then(Message::cseq);
        match core.resources.acquired_target(leg.attempt).zip(cseq) {
            Some((target, cseq)) => {
                let callee = TrunkOrUser::at(target).name().clone();
                let is_reachable = current_flow.is_some() || matches!(target, AttemptTarget::Trunk(_));
                kept.push(PreTakeoverEarlyDialog { callee, leg, invite_seq: cseq.number, caller_tag, is_reachable });
            }
            None => abandoned.push(leg),
        }
    }
    let unsettled = core.takeover.unsettled.get_or_insert_default();
    unsettled.adoptable = kept.iter().map(|early| early.leg.dialog.clone()).collect();
    unsettled.former_callees = kept;
    abandoned
}

/// Keeps an INVITE without a known dialog for [`crate::setup::adoption`].
fn keep_invite(core: &mut CommonState, env: &NodeContextWithTime<'_>, out: &InviteSnapshot) {
    let Some(target) = core.resources.acquired_target(out.attempt) else { return };
    let Ok(request) = Message::parse(out.bytes.clone()) else { return };
    let callee = TrunkOrUser::at(target).name().clone();
    let invite = PreTakeoverInvite { callee, request, flow: moved(out.flow, env.locals), attempt: out.attempt };
    core.takeover.unsettled.get_or_insert_default().former_invite = Some(invite);
}

fn restore_try(
    env: &NodeContextWithTime<'_>,
    part: CallAttemptSnapshot,
    caller: (CallerId, Option<Ported>),
    since: Instant,
) -> CallAttempt {
    let then = |(wall, ago): (Wall, Duration)| Now { mono: past(env.now.mono, ago), wall };
    let mut attempt =
        CallAttempt::new(part.number, restore_attempt(env, &part.plan, caller), then(part.started), since);
    attempt.hops = GrantedHops::unchecked(part.hops);
    attempt.ringing = part.ringing.map(then);
    attempt.rang = attempt.ringing.is_some();
    attempt
}

fn restore_attempt(
    env: &NodeContextWithTime<'_>,
    part: &PlannedAttemptSnapshot,
    (caller, ported): (CallerId, Option<Ported>),
) -> Attempt {
    let user = part.forwarding_user.as_ref().and_then(|name| env.view.user(name));
    let forwarded_by = part.forwarded_by.and_then(|number| match user {
        Some(user) => Some(Arc::new(Number::of_user(user, number))),
        None => env.view.number(number).cloned(),
    });
    // An older release does not store the payer. Its rule was that the account of a forwarding DID pays.
    let by_forwarder = || {
        let account = forwarded_by.as_ref().filter(|_| part.plan.is_some())?.account.clone()?;
        Some(Arc::new(BillTo {
            account,
            number: part.called.clone(),
            role: ChargeRole::Forwarder,
            deck: None,
            previous: None,
        }))
    };
    Attempt::restored(AttemptDetails {
        max_attempts: None,
        route_choice: None,
        target: restore_target(&part.target, env),
        called: part.called.clone(),
        plan: part.plan.clone(),
        prefix: part.prefix,
        ring_seconds: part.ring_seconds,
        bill_to: part.bill_to.clone().or_else(by_forwarder),
        forwarded_by,
        caller,
        ported,
        member: part.member.clone(),
    })
}
