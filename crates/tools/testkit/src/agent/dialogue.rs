//! An agent's SIP behaviour: building messages and handling incoming ones.

use super::{Agent, Answer, Client, ClientEntry, Plan, Ring, Server, ServerEntry};
use bytes::Bytes;
use primitives::clock::{Instant, Now};
use sip::dialog::Dialog;
use sip::digest::Credentials;
use sip::header::RAck;
use sip::transaction::{
    Action, AnswerRetransmit, ClientInvite, ClientNonInvite, ReliableProvisional, ServerInvite, ServerNonInvite,
};
use sip::{Builder, Message, Method, Name};
use std::net::SocketAddr;

impl Agent {
    /// Calls `number`.
    pub fn call(&mut self, now: Now, number: &str) {
        let body = if self.script.sdp { self.describe("sendrecv") } else { Bytes::new() };
        let branch = self.branch();
        let target = if number.contains(':') { number.to_owned() } else { format!("sip:{number}@{}", self.peer) };
        let (display_name, user) = (self.script.display_name, self.script.user);
        let from = if user.contains('@') { user.to_owned() } else { format!("{user}@{}", self.address.ip()) };
        let mut builder = Builder::request(Method::Invite, &target)
            .header(Name::Via, self.via(&branch))
            .header(Name::MaxForwards, self.script.max_forwards)
            .header(Name::From, format_args!("\"{display_name}\" <sip:{from}>;tag=caller"))
            .header(Name::To, format_args!("<{target}>"))
            .header(Name::CallId, format_args!("call-of-{}", self.name))
            .header(Name::CSeq, "1 INVITE")
            .header(Name::Contact, self.contact());
        for (name, value) in self.script.headers.clone() {
            builder.add_as(name, value);
        }
        let bytes = if self.script.multipart {
            let sdp = String::from_utf8_lossy(&body);
            let parts = format!(
                "--b1\r\nContent-Type: application/pidf+xml\r\n\r\n<presence/>\r\n--b1\r\nContent-Type: application/sdp\r\n\r\n\
                 {sdp}\r\n--b1--\r\n"
            );
            builder.finish_with("multipart/mixed;boundary=b1", parts.as_bytes())
        } else {
            builder.finish_with("application/sdp", &body)
        };
        self.begin(now, branch, Method::Invite, bytes);
        if let Some(after) = self.script.cancel {
            self.later(now, Plan::Cancel, after);
        }
    }

    /// Resends the INVITE with a digest response.
    fn authorize(&mut self, now: Now, at: usize, challenge: &Message) {
        let Some((user, password)) = self.script.password else { return };
        let old = self.clients[at].request.clone();
        let Some((name, value)) = sip::digest::answer(challenge, user, password, "INVITE", old.uri(), 7) else {
            return;
        };
        let branch = self.branch();
        let mut builder = Builder::request(Method::Invite, old.uri()).header(Name::Via, self.via(&branch));
        builder.copy_ref(&old, &[Name::MaxForwards, Name::From, Name::To, Name::CallId, Name::Contact]);
        builder.add(Name::CSeq, "2 INVITE");
        builder.add(name, value);
        let bytes = builder.finish_with("application/sdp", &old.body());
        self.begin(now, branch, Method::Invite, bytes);
    }

    /// Sends a text message to `number`.
    pub fn page(&mut self, now: Now, number: &str, text: &str) {
        let branch = self.branch();
        let target = format!("sip:{number}@{}", self.peer);
        let bytes = Builder::request(Method::Message, &target)
            .header(Name::Via, self.via(&branch))
            .header(Name::MaxForwards, 70)
            .header(Name::From, format_args!("<sip:{}@{}>;tag=pager", self.script.user, self.address.ip()))
            .header(Name::To, format_args!("<{target}>"))
            .header(Name::CallId, format_args!("page-of-{}", self.name))
            .header(Name::CSeq, "1 MESSAGE")
            .finish_with("text/plain", text.as_bytes());
        self.begin(now, branch, Method::Message, bytes);
    }

    /// Sends a request in its dialog.
    pub fn request(&mut self, now: Now, method: &str, content_type: &str, body: &[u8]) {
        self.request_in(now, 0, method, content_type, body, |_| {});
    }

    /// Sends a request in one of its dialogs.
    pub fn request_in(
        &mut self,
        now: Now,
        dialog: usize,
        method: &str,
        content_type: &str,
        body: &[u8],
        fill: impl FnOnce(&mut Builder),
    ) {
        let branch = self.branch();
        let (via, contact) = (self.via(&branch), self.contact());
        let Some(dialog) = self.dialogs.get_mut(dialog) else { return };
        let mut builder = dialog.request_as(method, via, Some(&contact), 70);
        fill(&mut builder);
        let bytes = builder.finish_with(content_type, body);
        self.begin(now, branch, Method::of(method.as_bytes()), bytes);
    }

    /// Sends an in-dialog request to `target` instead of the dialog's remote target.
    pub fn request_at(&mut self, now: Now, dialog: usize, method: &str, target: &str) {
        let branch = self.branch();
        let (via, contact) = (self.via(&branch), self.contact());
        let Some(dialog) = self.dialogs.get_mut(dialog) else { return };
        let written = dialog.request_as(method, via, Some(&contact), 70).header(Name::RAck, "1 1 INVITE").finish();
        let text = String::from_utf8_lossy(&written).into_owned();
        let end = text.find(" SIP/2.0").unwrap_or(0);
        let bytes = Bytes::from(format!("{method} {target}{}", &text[end..]));
        self.begin(now, branch, Method::of(method.as_bytes()), bytes);
    }

    fn begin(&mut self, now: Now, branch: String, method: Method, bytes: Bytes) {
        let machine = if method == Method::Invite {
            Client::Invite(ClientInvite::new(now.mono, bytes.clone(), false, &self.timers))
        } else {
            Client::Other(ClientNonInvite::new(now.mono, bytes.clone(), false, &self.timers))
        };
        let request = Message::parse(bytes.clone()).expect("our own request");
        self.clients.push(ClientEntry { branch, method, machine, request, ack: None, tag: None });
        self.out.push(bytes);
    }

    /// Hangs up.
    pub fn hang_up(&mut self, now: Now) {
        if self.is_talking() {
            self.seen.ended = true;
            self.request(now, "BYE", "", b"");
        }
    }

    /// Handles a datagram.
    pub fn receive(&mut self, now: Now, from: SocketAddr, bytes: Bytes) {
        if self.script.unresponsive {
            return;
        }
        let Ok(message) = Message::parse(bytes) else { return };
        message.check().expect("the switch sends valid messages");
        self.seen.last = Some(message.clone());
        if message.is_request() {
            self.on_request(now, from, message);
        } else {
            self.on_response(now, &message);
        }
    }

    fn perform(&mut self, action: Action) -> bool {
        match action {
            Action::Send(bytes) => {
                self.out.push(bytes);
                false
            }
            Action::SendAndDeliver(bytes) => {
                self.out.push(bytes);
                true
            }
            Action::Deliver => true,
            Action::Timeout => {
                self.seen.timeouts += 1;
                false
            }
            Action::Nothing | Action::Over => false,
        }
    }

    fn on_response(&mut self, now: Now, message: &Message) {
        let branch = message.top_via().map(|via| via.branch().to_owned()).unwrap_or_default();
        let method = message.method();
        let Some(at) = self.clients.iter().position(|c| c.branch == branch && c.method == method) else { return };
        let code = message.code().unwrap_or(0);
        let action = match &mut self.clients[at].machine {
            Client::Invite(machine) => machine.handle_response(now.mono, message),
            Client::Other(machine) => machine.handle_response(now.mono, code),
        };
        if !self.perform(action) {
            return;
        }
        if message.has_sdp() {
            self.seen.sdp = Some(message.body());
        }
        match (method, code) {
            (Method::Invite, 100..200) => self.on_provisional(now, at, message),
            (Method::Invite, 200..300) => self.on_accepted(now, at, message),
            (Method::Invite, 401) if self.script.password.is_some() && self.seen.challenges == 0 => {
                self.seen.challenges += 1;
                self.authorize(now, at, message);
            }
            (Method::Invite, _) => {
                self.seen.answer = Some(message.clone());
                self.seen.finals.push(code);
                self.seen.setup_finals += u32::from(self.clients[at].request.to_tag().is_none());
            }
            (_, 200..) => self.seen.replies.push((method, code)),
            _ => {}
        }
    }

    fn heed(&mut self, message: &Message) {
        if message.has_sdp() {
            self.heeded_sdp = Some(message.body());
        }
    }

    fn on_provisional(&mut self, now: Now, at: usize, message: &Message) {
        self.seen.provisionals.push(message.code().unwrap_or(0));
        let Some(tag) = message.to_tag().map(str::to_owned) else { return };
        if !self.seen.tags.contains(&tag) {
            self.seen.tags.push(tag.clone());
            self.dialogs.extend(Dialog::uac(&self.clients[at].request, message));
        }
        if message.lists(Name::Require, "100rel")
            && let Some(rseq) = message.get(Name::RSeq).map(str::to_owned)
        {
            let index = self.dialogs.iter().position(|dialog| dialog.remote_tag() == tag).unwrap_or(0);
            let rack = format!("{rseq} 1 INVITE");
            self.request_in(now, index, "PRACK", "", b"", |builder| builder.add(Name::RAck, rack));
        }
    }

    fn on_accepted(&mut self, now: Now, at: usize, message: &Message) {
        let tag = message.to_tag().unwrap_or("").to_owned();
        if let Some(taken) = &self.clients[at].tag {
            assert_eq!(*taken, tag, "the caller sees one answer");
            self.out.extend(self.clients[at].ack.clone());
            return;
        }
        self.clients[at].tag = Some(tag.clone());
        self.heed(message);
        self.seen.answer = Some(message.clone());
        self.seen.finals.push(message.code().unwrap_or(0));
        self.seen.setup_finals += u32::from(self.clients[at].request.to_tag().is_none());
        let known = self.dialogs.iter().position(|dialog| dialog.remote_tag() == tag);
        match known {
            Some(index) => {
                self.dialogs.swap(0, index);
                self.dialogs[0].confirm_as_uac(message);
            }
            None => self.dialogs.splice(0..0, Dialog::uac(&self.clients[at].request, message)).for_each(drop),
        }
        self.dialogs.truncate(1);
        let offerless = !self.clients[at].request.has_sdp();
        let body = if offerless && message.has_sdp() { self.sdp_for(message) } else { Bytes::new() };
        let branch = self.branch();
        let seq = self.clients[at].request.cseq().map_or(1, |cseq| cseq.number);
        let ack = self.dialogs[0].ack(seq, self.via(&branch), 70).finish_with("application/sdp", &body);
        self.clients[at].ack = Some(ack.clone());
        self.out.push(ack);
        // The answer crossed our CANCEL, so hang up (RFC 3261 §9.1).
        let regret = self.cancelled.then_some(std::time::Duration::ZERO);
        if let Some(after) = regret.or(self.script.hangup) {
            self.later(now, Plan::Hangup, after);
        }
    }

    #[allow(clippy::wildcard_enum_match_arm, reason = "every other request is within the dialog")]
    fn on_request(&mut self, now: Now, from: SocketAddr, message: Message) {
        let branch = message.top_via().map(|via| via.branch().to_owned()).unwrap_or_default();
        let method = message.method();
        let matched = if method == Method::Ack { Method::Invite } else { method };
        if let Some(at) = self.servers.iter().position(|s| s.branch == branch && s.method == matched) {
            let action = match &mut self.servers[at].machine {
                Server::Invite(machine) => machine.handle_request(now.mono, method),
                Server::Other(machine) => machine.handle_request(),
            };
            self.perform(action);
            return;
        }
        if message.has_sdp() {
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
            Server::Invite(ServerInvite::new(false, &self.timers))
        } else {
            Server::Other(ServerNonInvite::new(false, &self.timers))
        };
        self.servers.push(ServerEntry { from, branch: branch.clone(), method, machine, request: message.clone() });
        if self.script.guards && method != Method::Cancel && !self.lets_in(now, &message) {
            return;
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
        self.seen.acks += 1;
        self.heed(message);
        self.seen.ack_credentials.push(message.get(Name::ProxyAuthorization).map(str::to_owned));
        let seq = message.cseq().map_or(0, |cseq| cseq.number);
        let first = self.answers.iter_mut().any(|answer| answer.acknowledge(seq));
        if first && let Some(after) = self.script.hangup.filter(|_| seq == 1 || self.seen.invite.is_some()) {
            self.later(now, Plan::Hangup, after);
        }
    }

    fn on_invite(&mut self, now: Now, message: Message) {
        let challenged = self.script.asks && message.get(Name::ProxyAuthorization).is_none();
        // A new call after an unanswered one: discard the old state.
        if !self.is_talking() && self.seen.invite.as_ref().is_some_and(|last| last.call_id() != message.call_id()) {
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
            self.later(now, Plan::Ring(ring), ring.after.max(slow));
        }
        for answer in self.script.answers.clone() {
            self.later(now, Plan::Answer(answer), answer.after.max(slow * 2));
        }
    }

    fn on_cancel(&mut self, now: Now, branch: &str) {
        self.answer_last(now, 200, None);
        let open = self.servers.iter().position(|s| {
            s.branch == branch && matches!(&s.machine, Server::Invite(machine) if machine.is_proceeding())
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
        self.answer_last(now, if known { 200 } else { 481 }, None);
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
            return self.later(now, Plan::Brood, after);
        }
        if message.method() == Method::Bye {
            self.seen.ended = true;
            self.plans.retain(|(_, plan)| !matches!(plan, Plan::Hangup));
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

    /// Asks for a transfer of the other party.
    pub fn refer(&mut self, now: Now, target: &str) {
        self.request_in(now, 0, "REFER", "", b"", |builder| builder.add(Name::ReferTo, target));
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
        let mut builder = Builder::response(&request, code, None, "agent");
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
            Server::Invite(machine) => machine.respond(now.mono, code, bytes),
            Server::Other(machine) => machine.respond(now.mono, code, bytes),
        };
        self.perform(action);
    }

    fn respond_to(&mut self, now: Now, method: Method, code: u16, fork: u8, sdp: bool, reliable: bool) {
        let last = self.servers.iter().rposition(|server| server.method == method && server.request.to_tag().is_none());
        if let Some(at) = last {
            self.respond_at(now, at, code, fork, sdp, reliable);
        }
    }

    fn respond_at(&mut self, now: Now, at: usize, code: u16, fork: u8, sdp: bool, reliable: bool) {
        let request = self.servers[at].request.clone();
        let tag = if code == 100 { String::new() } else { format!("callee{fork}-{}", self.name) };
        let mut builder = Builder::response(&request, code, None, &tag);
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
        let bytes = builder.finish_with("application/sdp", &body);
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
        if let Server::Invite(machine) = &mut self.servers[at].machine {
            let action = machine.respond(now.mono, code, bytes);
            self.perform(action);
        }
    }

    /// The agent's next timer deadline.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        let clients = self.clients.iter().filter_map(|client| match &client.machine {
            Client::Invite(machine) => machine.poll_timeout(),
            Client::Other(machine) => machine.poll_timeout(),
        });
        let servers = self.servers.iter().filter_map(|server| match &server.machine {
            Server::Invite(machine) => machine.poll_timeout(),
            Server::Other(machine) => machine.poll_timeout(),
        });
        let answers = self.answers.iter().filter_map(AnswerRetransmit::poll_timeout);
        let reliable = self.reliable.iter().filter_map(ReliableProvisional::poll_timeout);
        let plans = self.plans.iter().map(|(at, _)| *at);
        clients.chain(servers).chain(answers).chain(reliable).chain(plans).min()
    }

    /// Handles due timers.
    pub fn handle_timeout(&mut self, now: Now) {
        let mut actions = Vec::new();
        for client in &mut self.clients {
            actions.push(match &mut client.machine {
                Client::Invite(machine) => machine.handle_timeout(now.mono),
                Client::Other(machine) => machine.handle_timeout(now.mono),
            });
        }
        for server in &mut self.servers {
            actions.push(match &mut server.machine {
                Server::Invite(machine) => machine.handle_timeout(now.mono),
                Server::Other(machine) => machine.handle_timeout(now.mono),
            });
        }
        actions.extend(self.answers.iter_mut().map(|answer| answer.handle_timeout(now.mono)));
        actions.extend(self.reliable.iter_mut().map(|response| response.handle_timeout(now.mono)));
        for action in actions {
            self.perform(action);
        }
        let (due, later) = std::mem::take(&mut self.plans).into_iter().partition(|(at, _)| *at <= now.mono);
        self.plans = later;
        let mut due: Vec<(Instant, Plan)> = due;
        due.sort_by_key(|(at, _)| *at);
        for (_, plan) in due {
            self.follow(now, plan);
        }
    }

    fn follow(&mut self, now: Now, plan: Plan) {
        match plan {
            Plan::Ring(Ring { code, sdp, reliable, fork, .. }) => {
                self.respond_to(now, Method::Invite, code, fork, sdp, reliable);
            }
            Plan::Answer(Answer { code, fork, .. }) => {
                let sdp = self.script.sdp && !self.script.quiet_answer && code < 300;
                self.respond_to(now, Method::Invite, code, fork, sdp, false);
            }
            Plan::Hangup => self.hang_up(now),
            Plan::Cancel => self.cancel(now),
            Plan::Brood => self.respond_last_invite(now, 100),
        }
    }

    fn respond_last_invite(&mut self, now: Now, code: u16) {
        if let Some(at) = self.servers.iter().rposition(|server| server.method == Method::Invite) {
            self.respond_at(now, at, code, 0, false, false);
        }
    }

    /// Cancels its last re-INVITE.
    ///
    /// # Panics
    /// Panics if no re-INVITE can be cancelled now.
    pub fn cancel_reinvite(&mut self, now: Now) {
        let at = self.clients.iter().rposition(|client| client.method == Method::Invite).expect("an INVITE");
        let branch = self.clients[at].branch.clone();
        let Client::Invite(machine) = &mut self.clients[at].machine else { return };
        let bytes = machine.cancel(now.mono, None).expect("it may be cancelled");
        self.begin(now, branch, Method::Cancel, bytes);
    }

    fn cancel(&mut self, now: Now) {
        self.cancelled = true;
        let Some(at) = self.clients.iter().position(|client| client.method == Method::Invite) else { return };
        let Client::Invite(machine) = &mut self.clients[at].machine else { return };
        if let Some(bytes) = machine.cancel(now.mono, self.script.cancels_for) {
            let branch = self.clients[at].branch.clone();
            self.begin(now, branch, Method::Cancel, bytes);
        } else if machine.is_calling() {
            self.later(now, Plan::Cancel, std::time::Duration::from_millis(50));
        } else {
            self.hang_up(now);
        }
    }
}
