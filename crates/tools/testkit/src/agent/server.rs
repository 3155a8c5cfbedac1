//! The requests that an agent receives, and its responses.

use super::{Agent, ScheduledAgentAction, ServerTransactionEntry, ServerTransactionMachine};
use bytes::Bytes;
use primitives::clock::Now;
use sip::dialog::Dialog;
use sip::digest::Credentials;
use sip::header::RAck;
use sip::transaction::{AnswerRetransmit, ReliableProvisional, ServerInvite, ServerNonInvite};
use sip::{Message, MessageBuilder, Method, Name};
use std::net::SocketAddr;

impl Agent {
    #[allow(clippy::wildcard_enum_match_arm, reason = "every other request is within the dialog")]
    pub(super) fn on_request(&mut self, now: Now, from: SocketAddr, message: Message) {
        let branch = message.top_via().map(|via| via.branch().to_owned()).unwrap_or_default();
        let method = message.method();
        let matched = if method == Method::Ack { Method::Invite } else { method };
        if let Some(at) = self.servers.iter().position(|s| s.branch == branch && s.method == matched) {
            let action = match &mut self.servers[at].machine {
                ServerTransactionMachine::Invite(machine) => machine.handle_request(now.mono, method),
                ServerTransactionMachine::Other(machine) => machine.handle_request(),
            };
            self.perform(action);
            return;
        }
        let is_glare = self.detect_glare(&message);
        if message.has_sdp() && !is_glare {
            self.seen.sdp = if self.script.negotiates { message.sdp() } else { Some(message.body()) };
        }
        if method == Method::Ack {
            return self.on_ack(now, &message);
        }
        self.seen.requests.push(method);
        if message.to_tag().is_some() {
            self.seen.within.push(message.clone());
        }
        let machine = if method == Method::Invite {
            ServerTransactionMachine::Invite(ServerInvite::new(false, &self.timers))
        } else {
            ServerTransactionMachine::Other(ServerNonInvite::new(false, &self.timers))
        };
        self.servers.push(ServerTransactionEntry {
            from,
            branch: branch.clone(),
            method,
            machine,
            request: message.clone(),
        });
        if self.script.guards && method != Method::Cancel && !self.lets_in(now, &message) {
            return;
        }
        if is_glare {
            return self.answer_last(now, 491, None);
        }
        if self.script.refuses_isup && super::isup::has_isup(&message) {
            return self.answer_last(now, 415, None);
        }
        if let Some(code) = self.objection(&message) {
            return self.answer_last(now, code, None);
        }
        match method {
            Method::Invite if message.to_tag().is_none() => self.on_invite(now, message),
            Method::Message if message.to_tag().is_none() => {
                let code = self.script.answers.first().map_or(200, |answer| answer.code);
                self.answer_last(now, code, None);
            }
            Method::Cancel => {
                self.seen.cancel = Some(message);
                self.on_cancel(now, &branch);
            }
            Method::Prack => self.on_prack(now, &message),
            _ => self.on_in_dialog(now, &message),
        }
    }

    /// Whether a request has credentials for the last, single-use nonce. Otherwise challenges it.
    fn lets_in(&mut self, now: Now, message: &Message) -> bool {
        let nonce = format!("n{}", self.nonce);
        let given = message.get(Name::ProxyAuthorization).and_then(Credentials::parse);
        let fits = given.is_some_and(|given| given.nonce == nonce && given.uri == message.uri());
        self.nonce += 1;
        if !fits {
            self.seen.asked.push(message.method());
            let question = format!("Digest realm=\"carrier\", nonce=\"n{}\", algorithm=MD5, qop=\"auth\"", self.nonce);
            self.answer_with(now, 407, None, &[("Proxy-Authenticate", question.as_str())]);
        }
        fits
    }

    fn on_ack(&mut self, now: Now, message: &Message) {
        // There is no 2xx to acknowledge in an early dialog.
        if self.dialogs.iter().any(|dialog| dialog.is_early() && dialog.matches(message)) {
            return;
        }
        self.seen.acks += 1;
        self.heed(message);
        self.seen.ack_credentials.push(message.get(Name::ProxyAuthorization).map(str::to_owned));
        let seq = message.cseq().map_or(0, |cseq| cseq.number);
        let first = self.answers.iter_mut().any(|answer| answer.acknowledge(seq));
        if first {
            self.plan_first_offer(now);
        }
        if first && let Some(after) = self.script.hangup.filter(|_| seq == 1 || self.seen.invite.is_some()) {
            self.later(now, ScheduledAgentAction::Hangup, after);
        }
    }

    fn on_invite(&mut self, now: Now, message: Message) {
        let challenged = self.script.asks && message.get(Name::ProxyAuthorization).is_none();
        // A new call after an unanswered one: discard the old state.
        if !self.is_talking() && self.seen.invite.as_ref().is_some_and(|last| last.call_id() != message.call_id()) {
            self.seen.acks_of_ended_calls = self.seen.acks;
            self.dialogs.clear();
            self.plans.clear();
            self.seen.ended = false;
        }
        self.heed(&message);
        self.seen.invite = Some(message);
        if challenged {
            let question = "Digest realm=\"carrier\", nonce=\"n\", algorithm=MD5, qop=\"auth\"";
            self.script.headers.push(("Proxy-Authenticate", question.to_owned()));
            self.respond_to(now, Method::Invite, 407, 0, false, false);
            self.script.headers.pop();
            return;
        }
        let slow = self.script.slow.unwrap_or_default();
        if self.script.slow.is_none() {
            self.respond_to(now, Method::Invite, 100, 0, false, false);
        }
        for ring in self.script.rings.clone() {
            self.later(now, ScheduledAgentAction::Ring(ring), ring.after.max(slow));
        }
        for answer in self.script.answers.clone() {
            self.later(now, ScheduledAgentAction::Answer(answer), answer.after.max(slow * 2));
        }
    }

    fn on_cancel(&mut self, now: Now, branch: &str) {
        self.answer_last(now, 200, None);
        let open = self.servers.iter().position(|s| {
            s.branch == branch
                && matches!(&s.machine, ServerTransactionMachine::Invite(machine) if machine.is_proceeding())
        });
        if let Some(at) = open {
            if self.script.answer_crosses_cancel {
                return self.respond_at(now, at, 200, 0, true, false);
            }
            if self.servers[at].request.to_tag().is_none() {
                self.plans.clear();
                self.seen.ended = true;
            }
            self.respond_at(now, at, 487, 0, false, false);
        }
    }

    fn on_prack(&mut self, now: Now, message: &Message) {
        let rack = message.get(Name::RAck).and_then(RAck::parse);
        let known = rack.is_some_and(|rack| self.reliable.iter_mut().any(|response| response.acknowledge(&rack)));
        if !known {
            return self.answer_last(now, 481, None);
        }
        if self.sent_sdp.is_some() {
            self.offers.early_session = message.from_tag().map(str::to_owned);
        }
        let is_offer = message.has_sdp() && self.seen.invite.as_ref().is_some_and(Message::has_sdp);
        let answer = (is_offer && self.script.negotiates).then(|| self.sdp_for(message));
        self.answer_last(now, 200, answer);
    }

    fn on_in_dialog(&mut self, now: Now, message: &Message) {
        let Some(at) = self.dialogs.iter().position(|dialog| dialog.matches(message)) else {
            return self.answer_last(now, 481, None);
        };
        if let Some(cseq) = message.cseq()
            && self.dialogs[at].accept(cseq).is_err()
        {
            return self.answer_last(now, 500, None);
        }
        // After hanging up, the dialog is gone even if the BYE was never received (RFC 3261 §15.1.1).
        if self.script.forgets && self.seen.ended && matches!(message.method(), Method::Invite | Method::Update) {
            return self.answer_last(now, 481, None);
        }
        // The first INVITE was cancelled (RFC 3261 §12.3), or is still pending (§14.2).
        let is_callee = self.dialogs[at].local_tag().starts_with("callee");
        if message.method() == Method::Invite && is_callee && self.dialogs[at].is_early() {
            return self.answer_last(now, if self.seen.ended { 481 } else { 500 }, None);
        }
        if message.method() == Method::Notify {
            self.note(message);
        }
        if message.method() == Method::Invite && self.script.busy > 0 {
            self.script.busy -= 1;
            return self.answer_last(now, 491, None);
        }
        if message.method() == Method::Invite && self.script.mute {
            return;
        }
        let offers = message.method() == Method::Invite || (message.method() == Method::Update && message.has_sdp());
        if offers && !self.script.moves.is_empty() {
            let (code, headers) = self.script.moves.remove(0);
            return self.answer_with(now, code, None, headers);
        }
        if message.method() == Method::Invite
            && let Some(after) = self.script.broods
        {
            return self.later(now, ScheduledAgentAction::Brood, after);
        }
        if message.method() == Method::Bye {
            self.seen.ended = true;
            self.plans.retain(|(_, plan)| !matches!(plan, ScheduledAgentAction::Hangup));
        }
        if matches!(message.method(), Method::Invite | Method::Update) {
            self.dialogs[at].refresh_target(message);
            self.heed(message);
        }
        // An INVITE without an offer asks for ours (RFC 3261 §14.2).
        let wanted = message.has_sdp() || message.method() == Method::Invite;
        let body = wanted.then(|| self.sdp_for(message));
        self.answer_last(now, 200, body);
    }

    /// Records a NOTIFY's transfer status.
    fn note(&mut self, message: &Message) {
        let body = message.body();
        let status = std::str::from_utf8(&body).ok().and_then(|body| body.split(' ').nth(1)?.parse().ok());
        let state = message.get(Name::SubscriptionState).unwrap_or("");
        self.seen.notified.extend(status.map(|code| (code, state.starts_with("terminated"))));
    }

    /// Responds to the most recent request.
    fn answer_last(&mut self, now: Now, code: u16, body: Option<Bytes>) {
        self.answer_with(now, code, body, &[]);
    }

    fn answer_with(&mut self, now: Now, code: u16, body: Option<Bytes>, headers: &[(&'static str, &str)]) {
        let at = self.servers.len() - 1;
        let request = self.servers[at].request.clone();
        // RFC 3261 §9.2.
        let tag = if request.method() == Method::Cancel { format!("callee0-{}", self.name) } else { "agent".into() };
        let mut builder = MessageBuilder::response(&request, code, None, &tag);
        builder.add(Name::Contact, self.contact());
        for (name, value) in headers {
            builder.add_as(name, value);
        }
        let bytes = builder.finish_with("application/sdp", &body.unwrap_or_default());
        if request.method() == Method::Invite && code < 300 {
            let seq = request.cseq().map_or(0, |cseq| cseq.number);
            self.answers.push(AnswerRetransmit::new(now.mono, bytes.clone(), seq, &self.timers));
        }
        let action = match &mut self.servers[at].machine {
            ServerTransactionMachine::Invite(machine) => machine.respond(now.mono, code, bytes),
            ServerTransactionMachine::Other(machine) => machine.respond(now.mono, code, bytes),
        };
        self.perform(action);
    }

    pub(super) fn respond_to(&mut self, now: Now, method: Method, code: u16, fork: u8, sdp: bool, reliable: bool) {
        let last = self.servers.iter().rposition(|server| server.method == method && server.request.to_tag().is_none());
        if let Some(at) = last {
            self.respond_at(now, at, code, fork, sdp, reliable);
        }
    }

    fn respond_at(&mut self, now: Now, at: usize, code: u16, fork: u8, sdp: bool, reliable: bool) {
        let request = self.servers[at].request.clone();
        let tag = if code == 100 { String::new() } else { format!("callee{fork}-{}", self.name) };
        let mut builder = MessageBuilder::response(&request, code, None, &tag);
        if !(300..400).contains(&code) {
            builder.add(Name::Contact, self.contact());
        }
        builder.copy_ref(&request, &[Name::RecordRoute]);
        for (name, value) in self.script.headers.clone() {
            builder.add_as(name, value);
        }
        if reliable {
            builder.add(Name::Require, "100rel");
            builder.add(Name::RSeq, 1);
        }
        let body = if sdp { self.sdp_for(&request) } else { Bytes::new() };
        let bytes = self.finish(builder, code, &body);
        let cseq = request.cseq().expect("checked");
        if reliable {
            self.reliable.push(ReliableProvisional::new(now.mono, bytes.clone(), 1, cseq, &self.timers));
        }
        let is_its = |dialog: &Dialog| dialog.local_tag() == tag && dialog.call_id() == request.call_id();
        if code > 100 && code < 300 && !self.dialogs.iter().any(is_its) {
            self.dialogs.extend(Dialog::uas(&request, &tag));
        }
        if (200..300).contains(&code) {
            if let Some(index) = self.dialogs.iter().position(is_its) {
                self.dialogs.swap(0, index);
                self.dialogs[0].confirm_as_uas();
            }
            self.answers.push(AnswerRetransmit::new(now.mono, bytes.clone(), cseq.number, &self.timers));
        }
        if let ServerTransactionMachine::Invite(machine) = &mut self.servers[at].machine {
            let action = machine.respond(now.mono, code, bytes);
            self.perform(action);
        }
    }

    pub(super) fn respond_last_invite(&mut self, now: Now, code: u16) {
        if let Some(at) = self.servers.iter().rposition(|server| server.method == Method::Invite) {
            self.respond_at(now, at, code, 0, false, false);
        }
    }
}
