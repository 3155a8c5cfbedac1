//! Turns messages into events: matches transactions, answers retransmissions and rejects invalid requests.

use crate::context::NodeContextWithTime;
use crate::core::event::{IncomingRequest, NoResponseCause, StateMachineEvent};
use crate::core::large_requests::{self, TCP_COPY_SEND_FLAG};
use crate::core::negotiation::NegotiationEvent;
use crate::core::transactions::RequestPurpose;
use crate::core::{CommonState, reliability, sip_i, trunk_rules};
use crate::dialog::{abandoned_invite, challenge, linked_pause, replaces, waiting};
use crate::effect::MediaSide;
use crate::setup::{early_media, fork};
use crate::siprec;
use crate::transfer::refer;
use schema::Referral;
use sip::transaction::TransactionAction;
use sip::{Flow, Message, MessageBuilder, Method, Name, status};
use std::sync::Arc;

/// Processes a message and returns the event for the state machine, if any.
pub(crate) fn receive_message(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    message: Message,
    flow: &Flow,
) -> Option<StateMachineEvent> {
    if message.is_request() {
        receive_request(core, context, message, flow)
    } else {
        receive_response(core, context, message, flow)
    }
}

/// The number at the end of one of our branches, `z9hG4bKshard.epoch.call-number`.
fn parse_branch_number(branch: &str) -> Option<u32> {
    u32::from_str_radix(branch.rsplit_once('-')?.1, 16).ok()
}

fn receive_response(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    mut message: Message,
    flow: &Flow,
) -> Option<StateMachineEvent> {
    let branch = parse_branch_number(message.top_via()?.branch())?;
    let method = message.method();
    let recovering =
        core.transactions.find_client_by_branch(branch, &message).filter(|client| client.recovery.is_some());
    if let Some(id) = recovering.map(|client| client.id) {
        core.end_flow_recovery(id, flow);
    }
    let setup = core
        .transactions
        .find_client_by_branch(branch, &message)
        .filter(|it| it.purpose == RequestPurpose::Setup)
        .map(|it| it.attempt);
    sip_i::read_received_isup(core, context, &mut message, setup).ok()?;
    let mut client = core.transactions.find_client_by_branch(branch, &message)?;
    if !client.transports.on_response(context, &client.to, &message) {
        let original = client.id;
        let id = abandoned_invite::find_transaction_of_duplicate(core, context, original, &message)?;
        client = core.transactions.client_by_id(id)?;
    }
    let side = client.side;
    let to = client.to;
    let id = client.id;
    let ack = client.failure_ack_summary();
    let code = message.code().unwrap_or(0);
    let is_2xx = (200..300).contains(&code) && method == Method::Invite;
    let may_repeat = (400..500).contains(&code) || (code == status::SERVER_INTERNAL_ERROR && method == Method::Bye);
    let challenged = may_repeat.then(|| client.repeatable_request()).flatten();
    let action = client.handle_response(context.now.mono, &message);
    let about = client.to_request_ref();
    if let TransactionAction::Nothing | TransactionAction::Over | TransactionAction::Timeout = action {
        return None;
    }
    if is_2xx && client.accepted_to_tag.is_some() {
        repeated_answer(core, context, id, &message, flow);
        return None;
    }
    if is_2xx && about.purpose.is_in_answered_dialog() {
        client.accepted_to_tag = Some(message.to_tag().unwrap_or("").into());
    }
    let delivers = matches!(action, TransactionAction::Deliver | TransactionAction::SendAndDeliver(_));
    if let TransactionAction::Send(bytes) | TransactionAction::SendAndDeliver(bytes) = action {
        core.effects.push_back(client.transports.build_send_effect(ack, bytes, to, 0));
    }
    if !delivers || challenged.is_some_and(|sent| challenge::answer_challenge(core, context, id, sent, &message)) {
        return None;
    }
    // An accepted INVITE lasts until our ACK.
    if code >= 200 && !is_2xx {
        core.advance_negotiations(NegotiationEvent::Finished { transaction: id });
    }
    if about.purpose == RequestPurpose::Abandoned {
        abandoned_invite::on_response(core, context, about, &message);
        return None;
    }
    if about.purpose == RequestPurpose::Siprec {
        siprec::on_result(core, context, id, Ok(&message));
        return None;
    }
    // Call setup applies the rules itself, together with those for its responses.
    let rewritten = if about.purpose == RequestPurpose::Setup {
        None
    } else {
        trunk_rules::apply_to_received_message(core, &message, flow)
    };
    let message = rewritten.unwrap_or(message);
    linked_pause::on_response(core, context, side, id, code);
    Some(StateMachineEvent::Response { about, message: Box::new(message) })
}

/// Handles a 2xx after the first: either the ACK was lost or another fork answered too. Continued retransmissions mean
/// that the Contact is unreachable, for example behind NAT. Requests then go to the INVITE's destination or, if that
/// fails too, to the response's source, because a phone may have changed networks while ringing.
fn repeated_answer(core: &mut CommonState, context: &NodeContextWithTime<'_>, id: u32, message: &Message, flow: &Flow) {
    let tag = message.to_tag().unwrap_or("");
    let Some(client) = core.transactions.client_by_id(id) else { return };
    let called = client.to;
    let side = client.side;
    if let Some(acked) = client.sent_acks.iter_mut().find(|acked| &*acked.tag == tag) {
        acked.retransmissions = acked.retransmissions.saturating_add(1);
        // Many peers send from a port that they do not listen on, so the source address is the last resort.
        let (heard, most) = if acked.to.remote == called.remote { (*flow, 2) } else { (called, 1) };
        let misses = acked.retransmissions > most && acked.to.remote != heard.remote;
        if misses {
            acked.to = heard;
        }
        let summary = acked.summary;
        let ack = acked.ack.clone();
        let to = acked.to;
        // No response would show that an ACK over TCP has failed, so a large one tries TCP second.
        if client.transports.may_use_tcp_for(context, &to, &ack) {
            core.effects.push_back(large_requests::tcp_copy(summary, &ack, to, 0));
        }
        let mut legs = core.leg_pairs.iter_mut().map(|path| path.leg_mut(side));
        if let Some(leg) = legs.find(|leg| misses && leg.dialog.matches(message)) {
            leg.flow = heard;
            leg.is_behind_nat = true;
        }
        core.send_message(summary, ack, to, 0);
    } else if client.accepted_to_tag.as_deref() != Some(tag) {
        // A peer that keeps inventing tags must not run up a bill.
        let is_billed = client.sent_acks.len() < fork::MAX_EARLY_DIALOGS_PER_ATTEMPT && message.contact().is_some();
        let attempt = if is_billed && client.purpose == RequestPurpose::Setup { Some(client.attempt) } else { None };
        let abandoned = if is_billed { client.abandoned.clone() } else { None };
        abandoned_invite::end_unwanted_fork(core, context, id, message);
        abandoned.iter().for_each(|it| core.write_cdr_for_unusable_2xx(context, &it.attempt, false));
        core.events.extend(attempt.map(|attempt| StateMachineEvent::ForkAnswered { attempt }));
    }
}

/// The most open transactions in a call. A transaction lasts for 32 s over UDP, so this allows about 100 requests per
/// second.
const MAX_TRANSACTIONS: usize = 4_096;

fn receive_request(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    mut message: Message,
    flow: &Flow,
) -> Option<StateMachineEvent> {
    let method = message.method();
    if let Some(server) =
        core.transactions.find_server_for_request(&message, if method == Method::Ack { Method::Invite } else { method })
    {
        let action = server.handle_request(context.now.mono, method);
        let summary = server.summary;
        let to = server.to;
        if action != TransactionAction::Deliver {
            core.end.has_repeated_bye |= method == Method::Bye;
            core.execute_transaction_action(action, summary, to);
            return None;
        }
    }
    // A BYE has room of its own, so that a flooded call can still be ended.
    let limit = if method == Method::Bye { 2 * MAX_TRANSACTIONS } else { MAX_TRANSACTIONS };
    if method != Method::Ack && core.transactions.servers.len() + core.transactions.clients.len() >= limit {
        core.effects.push_back(crate::Effect::Event(crate::effect::MetricEvent::TooManyTransactions));
        return None;
    }
    sip_i::read_received_isup(core, context, &mut message, None).ok()?;
    // A request that begins a dialog gets its rules once its sender is authenticated.
    let is_within = core.rules.is_some() && (message.to_tag().is_some() || method == Method::Cancel);
    let message = if is_within {
        trunk_rules::apply_to_received_message(core, &message, flow).unwrap_or(message)
    } else {
        message
    };
    if method == Method::Cancel {
        return receive_cancel(core, context, message, flow);
    }
    if siprec::belongs_to_a_session(core, &message) {
        siprec::on_request(core, context, &Arc::new(message), flow);
        return None;
    }
    if method == Method::Ack {
        receive_ack(core, message)
    } else {
        receive_new_request(core, context, Arc::new(message), flow)
    }
}

fn receive_new_request(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    message: Arc<Message>,
    flow: &Flow,
) -> Option<StateMachineEvent> {
    let Some(tag) = message.to_tag() else {
        let begins = matches!(message.method(), Method::Invite | Method::Message);
        if core.caller.is_none() && core.setup.invite.is_none() && begins && !core.end.is_state_freed {
            return Some(StateMachineEvent::Invite { message, flow: *flow });
        }
        if replaces::refers_to_this_call(core, &message) {
            return replaces::receive_invite(core, context, message, flow);
        }
        // RFC 3261 §8.2.2.2: a merged request. Any other request without a tag does not belong to a call.
        let code = if message.method() == Method::Invite { status::LOOP_DETECTED } else { status::CALL_DOES_NOT_EXIST };
        let server = core.create_server_transaction(context, MediaSide::A, flow, &message);
        core.respond_with_status(context, server, code);
        return None;
    };
    reliability::on_request(core, context, &message);
    let found = find_dialog(core, tag, &message);
    let side = found.map_or(MediaSide::A, |(_, side)| side);
    let server = core.create_server_transaction(context, side, flow, &message);
    let Some((path, side)) = found else {
        let is_ended =
            core.caller.as_ref().is_some_and(|caller| crate::core::caller::is_ended_early_dialog(caller, &message));
        if is_ended && message.method() == Method::Update {
            early_media::answer_update(core, context, server, &message);
            return None;
        }
        // Both parties may hang up at the same time.
        let heard = is_ended && message.method() == Method::Prack
            || (is_ended || core.end.is_state_freed) && message.method() == Method::Bye;
        if !crate::transfer::transferor::answer_bye(core, context, server, &message) {
            core.respond_with_status(context, server, if heard { status::OK } else { status::CALL_DOES_NOT_EXIST });
        }
        // RFC 3261 §15.1.2: a BYE in the early dialog ends the call as CANCEL would.
        if !is_ended {
            return None;
        }
        let setup = core.caller.as_ref()?.server;
        // After a PRACK, the answer that has waited for it may proceed.
        return Some(if message.method() == Method::Bye {
            StateMachineEvent::Cancelled { server: setup, reason: None }
        } else {
            StateMachineEvent::Timer
        });
    };
    let cseq = message.cseq()?;
    let leg = core.leg_pairs[path].leg_mut(side);
    if let Err(reject) = leg.dialog.accept(cseq) {
        core.respond_with_status(context, server, reject.code);
        return None;
    }
    if path > 0 && core.setup.invite.is_none() && leg.dialog.is_early() {
        let request = IncomingRequest { server, side, path, message };
        if request.message.method() == Method::Update && request.message.has_sdp() {
            core.events.push_back(StateMachineEvent::Request(request));
        } else {
            fork::answer_locally(core, context, &request);
        }
        return None;
    }
    let before = leg.flow;
    leg.update_from_request(&message, flow, context.locals);
    if leg.is_behind_nat && leg.flow != before {
        core.on_party_moved(side, *flow);
    }
    if linked_pause::on_request(core, side, &message, flow) {
        core.respond_with_status(context, server, status::OK);
        return None;
    }
    let request = IncomingRequest { server, side, path, message };
    let is_forwarded_refer =
        request.message.method() == Method::Refer && refer::referral_policy(core, side) == Referral::Pass;
    if is_forwarded_refer && core.can_defer_request(server) {
        return waiting::defer_if_blocked(core, context, request);
    }
    Some(StateMachineEvent::Request(request))
}

fn find_dialog(core: &CommonState, tag: &str, message: &Message) -> Option<(usize, MediaSide)> {
    core.leg_pairs.iter().enumerate().find_map(|(index, path)| {
        let side = [MediaSide::A, MediaSide::B].into_iter().find(|side| path.leg(*side).dialog.local_tag() == tag)?;
        path.leg(side).dialog.matches(message).then_some((index, side))
    })
}

fn receive_ack(core: &mut CommonState, message: Message) -> Option<StateMachineEvent> {
    let (path, side) = find_dialog(core, message.to_tag()?, &message)?;
    let cseq = message.cseq()?.number;
    // The 2xx may have a direct copy.
    let mut acknowledged = None;
    for answer in core.transactions.answers.iter_mut().filter(|answer| answer.side == side) {
        acknowledged = acknowledged.or(answer.machine.acknowledge(cseq).then_some(answer.late_offer_transaction));
    }
    let late = acknowledged?;
    if late.is_some() || !core.transactions.answers.iter().any(|it| it.side == side && !it.machine.is_over()) {
        core.advance_negotiation(path, side, NegotiationEvent::AnswerReceived);
    }
    Some(StateMachineEvent::Acknowledged { side, late, message: Arc::new(message) })
}

fn receive_cancel(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    message: Message,
    flow: &Flow,
) -> Option<StateMachineEvent> {
    let message = Arc::new(message);
    let id = core.create_server_transaction(context, MediaSide::A, flow, &message);
    let invite = core.transactions.find_server_for_request(&message, Method::Invite);
    let Some((target, open)) = invite.map(|server| (server.id, server.awaits_final_response())) else {
        core.respond_with_status(context, id, status::CALL_DOES_NOT_EXIST);
        return None;
    };
    // RFC 3261 §9.2: the To tag is that of the responses to the INVITE.
    let tag = core.caller.as_ref().map_or_else(Arc::default, |caller| caller.tag.clone());
    if let Some(reply) = core.begin_response(id, status::OK, b"", &tag) {
        core.send_response(context, id, status::OK, MessageBuilder::finish(reply));
    }
    let reasons: Vec<&str> = message.lines(Name::Reason).collect();
    let reason = (!reasons.is_empty()).then(|| reasons.join("\n").into());
    open.then_some(StateMachineEvent::Cancelled { server: target, reason })
}

/// Processes the timers of all transactions.
pub(crate) fn run_transaction_timers(core: &mut CommonState, context: &NodeContextWithTime<'_>) {
    let (silent, sides) = core.transactions.handle_timeout(context.now.mono, &mut core.effects);
    silent.into_iter().for_each(|client| on_request_lost(core, context, client, NoResponseCause::Timeout));
    core.events.extend(sides.into_iter().map(|side| StateMachineEvent::Unacknowledged { side }));
    reliability::on_timer(core, context);
    core.advance_negotiations(NegotiationEvent::TimePassed { now: context.now.mono });
    core.resend_overdue_requests(context.now.mono);
    core.transactions.remove_terminated();
}

/// Handles a transport failure for an outgoing message.
pub(crate) fn on_transport_failure(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    mark: u32,
    tls: Option<sip::TlsFault>,
) {
    if mark & TCP_COPY_SEND_FLAG != 0 {
        if let Some(client) =
            core.transactions.client_by_id(mark & !TCP_COPY_SEND_FLAG).filter(|client| client.awaits_final_response())
            && client.transports.on_tcp_failure()
            && let Some(request) = client.sent_request()
        {
            core.effects.push_back(client.transports.build_send_effect(client.summary, request, client.to, client.id));
        }
        return;
    }
    // A peer that has responded is reachable, so leave it to the transaction's timers.
    if core.transactions.client_by_id(mark).is_none_or(|client| !client.is_calling())
        || core.recover_unsent_request(context.now.mono, mark)
    {
        return;
    }
    if let Some(client) = core.transactions.client_by_id(mark) {
        client.end_after_transport_failure();
    }
    on_request_lost(core, context, mark, NoResponseCause::Unreachable(tls));
    core.transactions.remove_terminated();
}

fn on_request_lost(core: &mut CommonState, context: &NodeContextWithTime<'_>, client: u32, loss: NoResponseCause) {
    let Some(client) = core.transactions.client_by_id(client) else { return };
    let about = client.to_request_ref();
    core.advance_negotiations(NegotiationEvent::Finished { transaction: about.client });
    if about.purpose == RequestPurpose::Abandoned {
        core.resources.release_egress_channel(&mut core.effects, about.attempt);
    } else if about.purpose == RequestPurpose::Siprec {
        siprec::on_result(core, context, about.client, Err(loss));
    } else {
        core.events.push_back(StateMachineEvent::Lost { about, loss });
    }
}
