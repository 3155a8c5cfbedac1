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
use sip::{Flow, Message, MessageBuilder, Method, Name};
use std::sync::Arc;

/// Processes a message and returns the event for the state machine, if any.
pub(crate) fn receive(
    core: &mut CommonState,
    env: &NodeContextWithTime<'_>,
    message: Message,
    flow: &Flow,
) -> Option<StateMachineEvent> {
    if message.is_request() { request(core, env, message, flow) } else { response(core, env, message, flow) }
}

/// The number at the end of one of our branches, `z9hG4bKshard.epoch.call-number`.
fn number_in(branch: &str) -> Option<u32> {
    u32::from_str_radix(branch.rsplit_once('-')?.1, 16).ok()
}

fn response(
    core: &mut CommonState,
    env: &NodeContextWithTime<'_>,
    mut message: Message,
    flow: &Flow,
) -> Option<StateMachineEvent> {
    let branch = number_in(message.top_via()?.branch())?;
    let method = message.method();
    let recovering = core.tx.client_of(branch, &message).filter(|client| client.recovery.is_some());
    if let Some(id) = recovering.map(|client| client.id) {
        core.end_recovery(id, flow);
    }
    let setup =
        core.tx.client_of(branch, &message).filter(|it| it.purpose == RequestPurpose::Setup).map(|it| it.attempt);
    sip_i::received(core, env, &mut message, setup).ok()?;
    let mut client = core.tx.client_of(branch, &message)?;
    if !client.transports.on_response(env, &client.to, &message) {
        let original = client.id;
        let id = abandoned_invite::of_duplicate(core, env, original, &message)?;
        client = core.tx.client(id)?;
    }
    let (side, to, id, ack) = (client.side, client.to, client.id, client.ack_outline());
    let code = message.code().unwrap_or(0);
    let is_2xx = (200..300).contains(&code) && method == Method::Invite;
    let may_repeat = (400..500).contains(&code) || (code == 500 && method == Method::Bye);
    let challenged = may_repeat.then(|| client.repeatable()).flatten();
    let action = client.handle_response(env.now.mono, &message);
    let about = client.about();
    if let TransactionAction::Nothing | TransactionAction::Over | TransactionAction::Timeout = action {
        return None;
    }
    if is_2xx && client.won.is_some() {
        repeated_answer(core, env, id, &message, flow);
        return None;
    }
    if is_2xx && about.purpose.is_within() {
        client.won = Some(message.to_tag().unwrap_or("").into());
    }
    let delivers = matches!(action, TransactionAction::Deliver | TransactionAction::SendAndDeliver(_));
    if let TransactionAction::Send(bytes) | TransactionAction::SendAndDeliver(bytes) = action {
        core.out.push_back(client.transports.send(ack, bytes, to, 0));
    }
    if !delivers || challenged.is_some_and(|sent| challenge::answer(core, env, id, sent, &message)) {
        return None;
    }
    // An accepted INVITE lasts until our ACK.
    if code >= 200 && !is_2xx {
        core.advance_negotiations(NegotiationEvent::Finished { transaction: id });
    }
    if about.purpose == RequestPurpose::Abandoned {
        abandoned_invite::on_response(core, env, about, &message);
        return None;
    }
    if about.purpose == RequestPurpose::Siprec {
        siprec::on_result(core, env, id, Ok(&message));
        return None;
    }
    // Call setup applies the rules itself, together with those for its responses.
    let rewritten =
        if about.purpose == RequestPurpose::Setup { None } else { trunk_rules::received(core, &message, flow) };
    let message = rewritten.unwrap_or(message);
    linked_pause::on_response(core, env, side, id, code);
    Some(StateMachineEvent::Response { about, message: Box::new(message) })
}

/// Handles a 2xx after the first: either the ACK was lost or another fork answered too. Continued retransmissions mean
/// that the Contact is unreachable, for example behind NAT. Requests then go to the INVITE's destination or, if that
/// fails too, to the response's source, because a phone may have changed networks while ringing.
fn repeated_answer(core: &mut CommonState, env: &NodeContextWithTime<'_>, id: u32, message: &Message, flow: &Flow) {
    let tag = message.to_tag().unwrap_or("");
    let Some(client) = core.tx.client(id) else { return };
    let (called, side) = (client.to, client.side);
    if let Some(acked) = client.acked.iter_mut().find(|acked| &*acked.tag == tag) {
        acked.repeated = acked.repeated.saturating_add(1);
        // Many peers send from a port that they do not listen on, so the source address is the last resort.
        let (heard, most) = if acked.to.remote == called.remote { (*flow, 2) } else { (called, 1) };
        let misses = acked.repeated > most && acked.to.remote != heard.remote;
        if misses {
            acked.to = heard;
        }
        let (outline, ack, to) = (acked.outline, acked.ack.clone(), acked.to);
        // No response would show that an ACK over TCP has failed, so a large one tries TCP second.
        if client.transports.applies(env, &to, &ack) {
            core.out.push_back(large_requests::tcp_copy(outline, &ack, to, 0));
        }
        let mut legs = core.paths.iter_mut().map(|path| path.leg_mut(side));
        if let Some(leg) = legs.find(|leg| misses && leg.dialog.matches(message)) {
            (leg.flow, leg.pinned) = (heard, true);
        }
        core.send(outline, ack, to, 0);
    } else if client.won.as_deref() != Some(tag) {
        // A peer that keeps inventing tags must not run up a bill.
        let is_billed = client.acked.len() < fork::MAX_EARLY_DIALOGS_PER_ATTEMPT && message.contact().is_some();
        let attempt = Some(client.attempt).filter(|_| is_billed && client.purpose == RequestPurpose::Setup);
        let abandoned = client.abandoned.clone().filter(|_| is_billed);
        abandoned_invite::end_fork(core, env, id, message);
        abandoned.iter().for_each(|it| core.record_unusable_answer(env, &it.attempt, false));
        core.events.extend(attempt.map(|attempt| StateMachineEvent::ForkAnswered { attempt }));
    }
}

/// The most open transactions in a call. A transaction lasts for 32 s over UDP, so this allows about 100 requests per
/// second.
const MAX_TRANSACTIONS: usize = 4_096;

fn request(
    core: &mut CommonState,
    env: &NodeContextWithTime<'_>,
    mut message: Message,
    flow: &Flow,
) -> Option<StateMachineEvent> {
    let method = message.method();
    if let Some(server) = core.tx.server_of(&message, if method == Method::Ack { Method::Invite } else { method }) {
        let action = server.handle_request(env.now.mono, method);
        let (outline, to) = (server.outline, server.to);
        if action != TransactionAction::Deliver {
            core.end.has_repeated_bye |= method == Method::Bye;
            core.perform(action, outline, to);
            return None;
        }
    }
    // A BYE has room of its own, so that a flooded call can still be ended.
    let limit = if method == Method::Bye { 2 * MAX_TRANSACTIONS } else { MAX_TRANSACTIONS };
    if method != Method::Ack && core.tx.servers.len() + core.tx.clients.len() >= limit {
        core.out.push_back(crate::Effect::Event(crate::effect::MetricEvent::TooManyTransactions));
        return None;
    }
    sip_i::received(core, env, &mut message, None).ok()?;
    // A request that begins a dialog gets its rules once its sender is authenticated.
    let is_within = core.rules.is_some() && (message.to_tag().is_some() || method == Method::Cancel);
    let message = if is_within { trunk_rules::received(core, &message, flow).unwrap_or(message) } else { message };
    if method == Method::Cancel {
        return cancelled(core, env, message, flow);
    }
    if siprec::is_meant(core, &message) {
        siprec::on_request(core, env, &Arc::new(message), flow);
        return None;
    }
    if method == Method::Ack { acknowledged(core, message) } else { fresh(core, env, Arc::new(message), flow) }
}

fn fresh(
    core: &mut CommonState,
    env: &NodeContextWithTime<'_>,
    message: Arc<Message>,
    flow: &Flow,
) -> Option<StateMachineEvent> {
    let Some(tag) = message.to_tag() else {
        let begins = matches!(message.method(), Method::Invite | Method::Message);
        if core.caller.is_none() && core.setup.invite.is_none() && begins && !core.end.rests {
            return Some(StateMachineEvent::Invite { message, flow: *flow });
        }
        if replaces::is_meant(core, &message) {
            return replaces::receive(core, env, message, flow);
        }
        // RFC 3261 §8.2.2.2: a merged request. Any other request without a tag does not belong to a call.
        let code = if message.method() == Method::Invite { 482 } else { 481 };
        let server = core.serve(env, MediaSide::A, flow, &message);
        core.refuse(env, server, code);
        return None;
    };
    reliability::on_request(core, env, &message);
    let found = find_dialog(core, tag, &message);
    let side = found.map_or(MediaSide::A, |(_, side)| side);
    let server = core.serve(env, side, flow, &message);
    let Some((path, side)) = found else {
        let is_ended =
            core.caller.as_ref().is_some_and(|caller| crate::core::caller::is_ended_early_dialog(caller, &message));
        if is_ended && message.method() == Method::Update {
            early_media::answer_update(core, env, server, &message);
            return None;
        }
        // Both parties may hang up at the same time.
        let heard = is_ended && message.method() == Method::Prack
            || (is_ended || core.end.rests) && message.method() == Method::Bye;
        if !crate::transfer::transferor::takes(core, env, server, &message) {
            core.refuse(env, server, if heard { 200 } else { 481 });
        }
        // RFC 3261 §15.1.2: a BYE in the early dialog ends the call as CANCEL would.
        let setup = core.caller.as_ref().filter(|_| is_ended)?.server;
        // After a PRACK, the answer that has waited for it may proceed.
        return Some(if message.method() == Method::Bye {
            StateMachineEvent::Cancelled { server: setup, reason: None }
        } else {
            StateMachineEvent::Timer
        });
    };
    let cseq = message.cseq()?;
    let leg = core.paths[path].leg_mut(side);
    if let Err(reject) = leg.dialog.accept(cseq) {
        core.refuse(env, server, reject.code);
        return None;
    }
    if path > 0 && core.setup.invite.is_none() && leg.dialog.is_early() {
        let request = IncomingRequest { server, side, path, message };
        if request.message.method() == Method::Update && request.message.has_sdp() {
            core.events.push_back(StateMachineEvent::Request(request));
        } else {
            fork::answer_locally(core, env, &request);
        }
        return None;
    }
    let before = leg.flow;
    leg.hear(&message, flow, env.locals);
    if leg.pinned && leg.flow != before {
        core.on_moved(side, *flow);
    }
    if linked_pause::on_request(core, side, &message, flow) {
        core.refuse(env, server, 200);
        return None;
    }
    let request = IncomingRequest { server, side, path, message };
    let is_forwarded_refer = request.message.method() == Method::Refer && refer::policy(core, side) == Referral::Pass;
    if is_forwarded_refer && core.has_room_to_wait(server) {
        return waiting::defer_if_blocked(core, env, request);
    }
    Some(StateMachineEvent::Request(request))
}

fn find_dialog(core: &CommonState, tag: &str, message: &Message) -> Option<(usize, MediaSide)> {
    core.paths.iter().enumerate().find_map(|(index, path)| {
        let side = [MediaSide::A, MediaSide::B].into_iter().find(|side| path.leg(*side).dialog.local_tag() == tag)?;
        path.leg(side).dialog.matches(message).then_some((index, side))
    })
}

fn acknowledged(core: &mut CommonState, message: Message) -> Option<StateMachineEvent> {
    let (path, side) = find_dialog(core, message.to_tag()?, &message)?;
    let cseq = message.cseq()?.number;
    // The 2xx may have a direct copy.
    let mut acknowledged = None;
    for answer in core.tx.answers.iter_mut().filter(|answer| answer.side == side) {
        acknowledged = acknowledged.or(answer.machine.acknowledge(cseq).then_some(answer.late));
    }
    let late = acknowledged?;
    if late.is_some() || !core.tx.answers.iter().any(|it| it.side == side && !it.machine.is_over()) {
        core.advance_negotiation(path, side, NegotiationEvent::AnswerReceived);
    }
    Some(StateMachineEvent::Acknowledged { side, late, message: Arc::new(message) })
}

fn cancelled(
    core: &mut CommonState,
    env: &NodeContextWithTime<'_>,
    message: Message,
    flow: &Flow,
) -> Option<StateMachineEvent> {
    let message = Arc::new(message);
    let id = core.serve(env, MediaSide::A, flow, &message);
    let invite = core.tx.server_of(&message, Method::Invite);
    let Some((target, open)) = invite.map(|server| (server.id, server.is_open())) else {
        core.refuse(env, id, 481);
        return None;
    };
    // RFC 3261 §9.2: the To tag is that of the responses to the INVITE.
    let tag = core.caller.as_ref().map_or_else(Arc::default, |caller| caller.tag.clone());
    if let Some(reply) = core.reply_as(id, 200, b"", &tag) {
        core.respond(env, id, 200, MessageBuilder::finish(reply));
    }
    let reasons: Vec<&str> = message.lines(Name::Reason).collect();
    let reason = (!reasons.is_empty()).then(|| reasons.join("\n").into());
    open.then_some(StateMachineEvent::Cancelled { server: target, reason })
}

/// Processes the timers of all transactions.
pub(crate) fn tick(core: &mut CommonState, env: &NodeContextWithTime<'_>) {
    let (silent, sides) = core.tx.handle_timeout(env.now.mono, &mut core.out);
    silent.into_iter().for_each(|client| lost(core, env, client, NoResponseCause::Timeout));
    core.events.extend(sides.into_iter().map(|side| StateMachineEvent::Unacknowledged { side }));
    reliability::on_timer(core, env);
    core.advance_negotiations(NegotiationEvent::TimePassed { now: env.now.mono });
    core.recover_due(env.now.mono);
    core.tx.sweep();
}

/// Handles a transport failure for an outgoing message.
pub(crate) fn unreachable(
    core: &mut CommonState,
    env: &NodeContextWithTime<'_>,
    mark: u32,
    tls: Option<sip::TlsFault>,
) {
    if mark & TCP_COPY_SEND_FLAG != 0 {
        if let Some(client) = core.tx.client(mark & !TCP_COPY_SEND_FLAG).filter(|client| client.is_needed())
            && client.transports.tcp_failed()
            && let Some(request) = client.sent()
        {
            core.out.push_back(client.transports.send(client.outline, request, client.to, client.id));
        }
        return;
    }
    // A peer that has responded is reachable, so leave it to the transaction's timers.
    if core.tx.client(mark).is_none_or(|client| !client.is_calling()) || core.recover_unsent(env.now.mono, mark) {
        return;
    }
    if let Some(client) = core.tx.client(mark) {
        client.abandon();
    }
    lost(core, env, mark, NoResponseCause::Unreachable(tls));
    core.tx.sweep();
}

fn lost(core: &mut CommonState, env: &NodeContextWithTime<'_>, client: u32, loss: NoResponseCause) {
    let Some(client) = core.tx.client(client) else { return };
    let about = client.about();
    core.advance_negotiations(NegotiationEvent::Finished { transaction: about.client });
    if about.purpose == RequestPurpose::Abandoned {
        core.resources.release_egress(&mut core.out, about.attempt);
    } else if about.purpose == RequestPurpose::Siprec {
        siprec::on_result(core, env, about.client, Err(loss));
    } else {
        core.events.push_back(StateMachineEvent::Lost { about, loss });
    }
}
