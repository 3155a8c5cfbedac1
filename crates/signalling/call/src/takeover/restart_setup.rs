//! Takeover of an unanswered call: cancels the INVITE to the callee and routes the call again, starting with the same
//! attempt. The caller's transaction continues on this node, and its INVITE gets one final response.

use crate::context::{NodeContextWithTime, instant_before};
use crate::core::attempt::{CallAttempt, RouteProgress, diversion_reason};
use crate::core::caller::{Caller, PreTakeoverEarlyDialog, PreTakeoverInvite};
use crate::core::event::StateMachineEvent;
use crate::core::leg::Leg;
use crate::core::reroute::{rebind_flow_to_this_node, response_flow_after_takeover};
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
use crate::takeover::undo::{InterruptedOperations, RestoreLocation, cancel_outstanding_invite, release_spare_egress};
use primitives::clock::{Instant, Now, Wall};
use rating::ChargeRole;
use routing::{Attempt, AttemptDetails, AttemptTarget, BillTo, CallerId, MissedCallReason};
use schema::{Number, Ported};
use sip::{Message, MessageBuilder, Transport, q850, status};
use std::sync::Arc;
use std::time::Duration;

/// A caller certainly has a provisional response that was received this long before its node failed.
const PROVISIONAL_DELIVERY_TIME: Duration = Duration::from_millis(500);

/// A callee that was not known to ring this long ago may well have answered since, so it is asked before a new attempt.
const LATE_TAKEOVER_AGE: Duration = Duration::from_secs(3);

/// Restarts the call's setup on this node. Its previous node has been `silent_for` some time.
pub(crate) fn restart_setup(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    state: AdmittingState,
    interrupted: Option<Box<InterruptedOperations>>,
    silent_for: Duration,
) -> State {
    let Some(interrupted) = interrupted else { return State::Admitting(state) };
    let Some((setup, signatures, more)) = interrupted.setup.map(|setup| *setup) else { return State::Admitting(state) };
    core.resources.forget_ports();
    core.effects.push_back(Effect::Checkpoint(CheckpointKind::Provisional));
    adopt_caller(core, context, &setup, &interrupted.reached);
    if !interrupted.is_overdue {
        if let Some(waiting) = &more.waiting {
            waiting.restore_pending_replaces_invite(core, context, RestoreLocation::Elsewhere);
        }
        repeat_provisional(core, context, &setup);
        let ringing = setup.attempt.as_ref().and_then(|attempt| attempt.ringing);
        if let Some((_, ago)) = ringing
            && interrupted.postponed_since.is_some()
        {
            caller_probe::begin_in_first_dialog(core, context, ago >= silent_for + PROVISIONAL_DELIVERY_TIME);
        }
    }
    record_unknown_leg(core, context, &setup, &interrupted.invites, state.since);
    let abandoned = keep_early_dialogs(core, context, &setup, &interrupted.invites, &interrupted.reached);
    let current = setup.current_attempt_number().unwrap_or(0);
    // The members of a group are called again at once, and need their channels for that.
    release_spare_egress(core, if more.is_group_ringing { &[] } else { &interrupted.invites }, Some(current));
    let is_late = interrupted.postponed_since.is_some() || silent_for >= LATE_TAKEOVER_AGE;
    for mut out in interrupted.invites {
        out.flow = ReachedParty::find_flow(&interrupted.reached, out.flow).unwrap_or(out.flow);
        let keeps_channel = out.attempt == current;
        if keeps_channel && !out.given_up && setup.early_dialogs.is_empty() && is_late {
            keep_invite(core, context, &out);
        }
        cancel_outstanding_invite(core, context, out, RestoreLocation::Elsewhere, keeps_channel);
    }
    abandoned.into_iter().for_each(|leg| end_former_callee(core, context, leg));
    if interrupted.is_overdue {
        core.events.push_back(StateMachineEvent::Hangup { reason: CDR_REASON_ENDED_WHILE_DOWN });
        return State::Admitting(state);
    }
    let caller = (core.caller_id(), core.caller.as_deref().and_then(Caller::ported_number));
    let attempts: Vec<_> = setup.route.attempts.iter().map(|part| restore_attempt(context, part, caller)).collect();
    let started_attempts = setup.route.started_attempts;
    let redirects = setup.route.redirects;
    if setup.attempt.is_none() && !more.is_group_ringing {
        return AdmittingState::request_ingress_channel(core, context, state.since);
    }
    let since = state.since;
    let is_stored = |missed: &MissedCallReason| more.missed.as_deref() == Some(diversion_reason(*missed));
    let missed =
        [MissedCallReason::Busy, MissedCallReason::NoAnswer, MissedCallReason::Unreachable].into_iter().find(is_stored);
    core.setup.route = Some(Box::new(RouteProgress {
        started_attempts,
        redirects,
        signatures,
        missed,
        ..RouteProgress::new(attempts, since)
    }));
    match setup.attempt {
        Some(part) => {
            CallingState::resume_attempt(core, context, restore_current_attempt(context, part, caller, since))
        }
        None => CallingState::begin_dialling(core, context)
            .unwrap_or_else(|| AdmittingState::request_ingress_channel(core, context, state.since)),
    }
}

/// Rebuilds the caller from its INVITE, with a flow to it from this node.
fn adopt_caller(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    setup: &SetupSnapshot,
    reached: &[ReachedParty],
) {
    let (Some(former), Some(invite)) = (core.caller.take(), core.setup.invite.clone()) else { return };
    // A WebRTC client, or a phone over TLS, is unreachable until it reconnects.
    let is_met = match former.flow.transport {
        Transport::Udp | Transport::Tcp => true,
        Transport::Tls => former.source.has_certificate_name(),
        Transport::Ws | Transport::Wss => false,
    };
    let comes_back = former.source.registers_with_us() && !is_met;
    let flow = match ReachedParty::find_flow(reached, former.flow) {
        // A phone behind NAT is reachable only through the node that it has registered at.
        Some(current) if former.source.registers_with_us() => current,
        _ if comes_back => rebind_flow_to_this_node(former.flow, context.locals),
        _ => response_flow_after_takeover(context, former.flow, &invite),
    };
    let tag = if setup.bound { core.generate_tag(MediaSide::A) } else { former.tag };
    if let Some(server) = core.transactions.server_by_id(former.server) {
        server.to = response_flow(&flow, &invite);
    }
    let caller = Caller::from_invite(context, former.source, former.server, &invite, &flow, tag);
    let caller = core.caller.insert(Box::new(Caller {
        started: former.started,
        has_dialog: former.has_dialog,
        has_offered_elsewhere: false,
        findings: former.findings,
        did_owner: former.did_owner,
        lrn: former.lrn,
        stir: former.stir,
        is_emergency: former.is_emergency,
        early_tags: setup.early_tags.as_slice().into(),
        ..caller
    }));
    caller.apply_caller_id_from_lookup();
    emergency::present_callback(caller);
    lookups::allow_name(caller);
}

/// Repeats the last provisional response from this node. A caller that requires reliable provisional responses gets
/// only 100 until the next callee responds.
fn repeat_provisional(core: &mut CommonState, context: &NodeContextWithTime<'_>, setup: &SetupSnapshot) {
    let Some(caller) = &core.caller else { return };
    let server = caller.server;
    let rang = setup.attempt.as_ref().is_some_and(|attempt| attempt.ringing.is_some());
    if !rang || caller.required_option_tags.contains(&"100rel") {
        return core.respond_with_status(context, server, status::TRYING);
    }
    reliability::send_provisional_response(
        core,
        context,
        (status::RINGING, b""),
        (&caller.tag.clone(), false),
        MessageBuilder::finish,
    );
}

/// Writes a row for an INVITE to a carrier that has no known dialog. It may have been answered, which only the
/// previous node can find out.
fn record_unknown_leg(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    setup: &SetupSnapshot,
    invites: &[InviteSnapshot],
    since: Instant,
) {
    if !setup.early_dialogs.is_empty() {
        return;
    }
    let Some(part) = &setup.attempt else { return };
    let current = invites.iter().find(|out| !out.given_up).and_then(|out| Message::parse(out.bytes.clone()).ok());
    let Some((invite, caller)) = current.zip(core.caller.as_deref()) else { return };
    let mut attempt = restore_current_attempt(context, part.clone(), (core.caller_id(), caller.ported_number()), since);
    if attempt.egress_settings().is_none() {
        return;
    }
    write_invite::write_numbers(context, caller, &mut attempt);
    core.attempt_count += 1;
    attempt.number = core.attempt_count;
    attempt.call_id = invite.call_id().into();
    core.close_non_final_cdr_row(
        context,
        &CdrCalleeFields::from_attempt(&attempt),
        &EndCause::new(status::REQUEST_TERMINATED, q850::NORMAL_CLEARING, EndedBy::Switch, "repeated after takeover"),
    );
}

/// Keeps the previous node's early dialogs with callees for [`crate::setup::adoption`]. Returns those of abandoned
/// INVITEs.
fn keep_early_dialogs(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    setup: &SetupSnapshot,
    invites: &[InviteSnapshot],
    reached: &[ReachedParty],
) -> Vec<Leg> {
    let invites =
        Vec::from_iter(invites.iter().filter(|out| !out.given_up).flat_map(|out| Message::parse(out.bytes.clone())));
    let mut abandoned = Vec::new();
    for (part, caller_tag) in setup.early_dialogs.iter().rev().zip(setup.early_tags.iter().rev().cloned()) {
        let mut leg = restore_leg(part.clone(), Duration::ZERO, context.now.mono);
        let current_flow = ReachedParty::find_flow(reached, leg.flow);
        leg.adapt_after_takeover(context.locals, core.takeover_cseq_gap(), false);
        leg.flow = current_flow.unwrap_or(leg.flow);
        let cseq = invites.iter().find(|invite| invite.call_id() == leg.dialog.call_id()).and_then(Message::cseq);
        match core.resources.egress_target_of_attempt(leg.attempt).zip(cseq) {
            Some((target, cseq)) => {
                let callee = TrunkOrUser::from_attempt_target(target).name().clone();
                let is_reachable = current_flow.is_some() || matches!(target, AttemptTarget::Trunk(_));
                core.takeover.add_former_callee(PreTakeoverEarlyDialog {
                    callee,
                    called: None,
                    leg,
                    invite_seq: cseq.number,
                    caller_tag: Some(caller_tag),
                    is_reachable,
                });
            }
            None => abandoned.push(leg),
        }
    }
    abandoned
}

/// Keeps an INVITE without a known dialog for [`crate::setup::adoption`].
fn keep_invite(core: &mut CommonState, context: &NodeContextWithTime<'_>, out: &InviteSnapshot) {
    let Some(target) = core.resources.egress_target_of_attempt(out.attempt) else { return };
    let Ok(request) = Message::parse(out.bytes.clone()) else { return };
    let callee = TrunkOrUser::from_attempt_target(target).name().clone();
    let invite = PreTakeoverInvite {
        callee,
        request,
        flow: rebind_flow_to_this_node(out.flow, context.locals),
        attempt: out.attempt,
    };
    core.takeover.unsettled.get_or_insert_default().former_invite = Some(invite);
}

fn restore_current_attempt(
    context: &NodeContextWithTime<'_>,
    part: CallAttemptSnapshot,
    caller: (CallerId, Option<Ported>),
    since: Instant,
) -> CallAttempt {
    let then = |(wall, ago): (Wall, Duration)| Now { mono: instant_before(context.now.mono, ago), wall };
    let mut attempt =
        CallAttempt::new(part.number, restore_attempt(context, &part.plan, caller), then(part.started), since);
    attempt.hops = GrantedHops::without_grant(part.hops);
    attempt.ringing = part.ringing.map(then);
    attempt.has_rung = attempt.ringing.is_some();
    attempt
}

fn restore_attempt(
    context: &NodeContextWithTime<'_>,
    part: &PlannedAttemptSnapshot,
    (caller, ported): (CallerId, Option<Ported>),
) -> Attempt {
    let user = part.forwarding_user.as_ref().and_then(|name| context.view.user(name));
    let forwarded_by = part.forwarded_by.and_then(|number| match user {
        Some(user) => Some(Arc::new(Number::of_user(user, number))),
        None => context.view.number(number).cloned(),
    });
    // An older release does not store the payer. Its rule was that the account of a forwarding DID pays.
    let by_forwarder = || {
        part.plan.as_ref()?;
        let account = forwarded_by.as_ref()?.account.clone()?;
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
        target: restore_target(&part.target, context),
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
