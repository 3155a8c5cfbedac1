//! Takeover of an unanswered call: cancels the INVITE to the callee and routes the call again, starting with the same
//! attempt. The caller's transaction continues on this node, and its INVITE gets one final response.

use crate::context::{NodeContextWithTime, past};
use crate::core::attempt::{CallAttempt, RouteProgress, diversion_reason};
use crate::core::caller::Caller;
use crate::core::caller::PreTakeoverEarlyDialog;
use crate::core::event::StateMachineEvent;
use crate::core::leg::Leg;
use crate::core::reroute::{moved, way_back};
use crate::core::resources::GrantedHops;
use crate::core::transactions::RequestPurpose;
use crate::core::{CommonState, reliability, response_flow};
use crate::effect::{CheckpointKind, Effect, MediaSide};
use crate::identity::source::TrunkOrUser;
use crate::record::{CDR_REASON_ENDED_WHILE_DOWN, EndedBy};
use crate::records::charging::{CdrCalleeFields, EndCause};
use crate::setup::adoption::end_early;
use crate::setup::{emergency, lookups, write_invite};
use crate::state::{AdmittingState, CallingState, State};
use crate::takeover::format::{CallAttemptSnapshot, InviteSnapshot, PlannedAttemptSnapshot, SetupSnapshot};
use crate::takeover::restore::{restore_leg, restore_target};
use crate::takeover::undo::{InterruptedOperations, RestoreLocation, recall, release_spare_egress};
use primitives::clock::{Instant, Now, Wall};
use rating::ChargeRole;
use routing::{Attempt, AttemptDetails, BillTo, CallerId, MissedCallReason};
use schema::{Number, Ported};
use sip::dialog::Dialog;
use sip::{Message, MessageBuilder, Method, Transport};
use std::sync::Arc;
use std::time::Duration;

/// Restarts the call's setup on this node.
pub(crate) fn begin(
    core: &mut CommonState,
    env: &NodeContextWithTime<'_>,
    state: AdmittingState,
    undone: Option<Box<InterruptedOperations>>,
) -> State {
    let Some(undone) = undone else { return State::Admitting(state) };
    let Some((setup, signatures, more)) = undone.setup.map(|setup| *setup) else { return State::Admitting(state) };
    core.resources.forget_ports();
    core.out.push_back(Effect::Checkpoint(CheckpointKind::Provisional));
    adopt_caller(core, env, &setup);
    if !undone.is_overdue {
        if let Some(waiting) = &more.waiting {
            waiting.resume(core, env, RestoreLocation::Elsewhere);
        }
        repeat_provisional(core, env, &setup);
        if undone.postponed.is_some() && setup.attempt.as_ref().is_some_and(|attempt| attempt.ringing.is_some()) {
            probe_caller(core, env);
        }
    }
    record_unknown_leg(core, env, &setup, &undone.invites, state.since);
    let abandoned = keep_early_dialogs(core, env, &setup, &undone.invites);
    let current = setup.attempt().unwrap_or(0);
    // The members of a group are called again at once, and need their channels for that.
    release_spare_egress(core, if more.is_group_ringing { &[] } else { &undone.invites }, Some(current));
    for out in undone.invites {
        let keeps_channel = out.attempt == current;
        recall(core, env, out, RestoreLocation::Elsewhere, keeps_channel);
    }
    abandoned.into_iter().for_each(|leg| end_early(core, env, leg));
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
fn adopt_caller(core: &mut CommonState, env: &NodeContextWithTime<'_>, setup: &SetupSnapshot) {
    let (Some(former), Some(invite)) = (core.caller.take(), core.setup.invite.clone()) else { return };
    // A WebRTC client, or a phone over TLS, is unreachable until it reconnects.
    let is_met = match former.flow.transport {
        Transport::Udp | Transport::Tcp => true,
        Transport::Tls => former.source.is_certified(),
        Transport::Ws | Transport::Wss => false,
    };
    let comes_back = former.source.registers() && !is_met;
    let flow = if comes_back { moved(former.flow, env.locals) } else { way_back(env, former.flow, &invite) };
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
) -> Vec<Leg> {
    let invites =
        Vec::from_iter(invites.iter().filter(|out| !out.given_up).flat_map(|out| Message::parse(out.bytes.clone())));
    let (mut kept, mut abandoned) = (Vec::new(), Vec::new());
    for (part, caller_tag) in setup.early.iter().rev().zip(setup.early_tags.iter().rev().cloned()) {
        let mut leg = restore_leg(part.clone(), Duration::ZERO, env.now.mono);
        leg.take_over(env.locals, core.spare(), false);
        let cseq = invites.iter().find(|invite| invite.call_id() == leg.dialog.call_id()).and_then(Message::cseq);
        match core.resources.acquired_target(leg.attempt).zip(cseq) {
            Some((target, cseq)) => {
                let callee = TrunkOrUser::at(target).name().clone();
                kept.push(PreTakeoverEarlyDialog { callee, leg, invite_seq: cseq.number, caller_tag });
            }
            None => abandoned.push(leg),
        }
    }
    if let Some(caller) = &mut core.caller {
        caller.former_dialogs = kept.into();
    }
    abandoned
}

/// Asks the caller at once whether it still waits, because the previous node may have gone on to serve the whole call.
/// The CSeq is below that of any later request.
fn probe_caller(core: &mut CommonState, env: &NodeContextWithTime<'_>) -> Option<()> {
    let (caller, invite) =
        (core.caller.as_ref().filter(|it| it.has_dialog && it.server != 0)?, core.setup.invite.as_ref()?);
    let leg = Leg::new(Dialog::uas(invite, &caller.tag)?, caller.flow, caller.roams, invite, env.locals);
    core.request_detached(env, (MediaSide::A, leg), (Method::Options, RequestPurpose::StillWaits), None);
    Some(())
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
