//! The requests that an agent sends, and their responses.

use super::{Agent, ClientTransactionEntry, ClientTransactionMachine, ScheduledAgentAction};
use bytes::Bytes;
use primitives::clock::Now;
use sip::dialog::Dialog;
use sip::transaction::{ClientInvite, ClientNonInvite};
use sip::{Message, MessageBuilder, Method, Name};

/// How many challenges to one INVITE an agent answers.
const MAX_CHALLENGES: u32 = 8;

impl Agent {
    /// Calls `number`.
    pub fn call(&mut self, now: Now, number: &str) {
        let body = if self.script.sdp { self.describe("sendrecv") } else { Bytes::new() };
        let branch = self.branch();
        let target = if number.contains(':') { number.to_owned() } else { format!("sip:{number}@{}", self.peer) };
        let (display_name, user) = (self.script.display_name, self.script.user);
        let from = if user.contains('@') { user.to_owned() } else { format!("{user}@{}", self.address.ip()) };
        let mut builder = MessageBuilder::request(Method::Invite, &target)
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
            self.finish(builder, 0, &body)
        };
        self.begin(now, branch, Method::Invite, bytes);
        if let Some(after) = self.script.cancel {
            self.later(now, ScheduledAgentAction::Cancel, after);
        }
    }

    /// A further challenge means a wrong password, unless it says that only the nonce was stale (RFC 7616 §3.3).
    fn answers_challenge(&self, challenge: &Message) -> bool {
        let is_stale = challenge.get(Name::WwwAuthenticate).is_some_and(|value| value.contains("stale=true"));
        self.script.password.is_some()
            && (self.seen.challenges == 0 || is_stale && self.seen.challenges < MAX_CHALLENGES)
    }

    /// Resends the INVITE with a digest response.
    fn authorize(&mut self, now: Now, at: usize, challenge: &Message) {
        let Some((user, password)) = self.script.password else { return };
        let old = self.clients[at].request.clone();
        let Some((name, value)) = sip::digest::answer(challenge, user, password, "INVITE", old.uri(), 7) else {
            return;
        };
        let branch = self.branch();
        let mut builder = MessageBuilder::request(Method::Invite, old.uri()).header(Name::Via, self.via(&branch));
        builder.copy_ref(&old, &[Name::MaxForwards, Name::From, Name::To, Name::CallId, Name::Contact, Name::Replaces]);
        builder.add(Name::CSeq, format_args!("{} INVITE", self.seen.challenges + 1));
        builder.add(name, value);
        let bytes = builder.finish_with("application/sdp", &old.body());
        self.begin(now, branch, Method::Invite, bytes);
    }

    /// Sends a text message to `number`.
    pub fn page(&mut self, now: Now, number: &str, text: &str) {
        let branch = self.branch();
        let target = format!("sip:{number}@{}", self.peer);
        let bytes = MessageBuilder::request(Method::Message, &target)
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
        fill: impl FnOnce(&mut MessageBuilder),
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
            ClientTransactionMachine::Invite(ClientInvite::new(now.mono, bytes.clone(), false, &self.timers))
        } else {
            ClientTransactionMachine::Other(ClientNonInvite::new(now.mono, bytes.clone(), false, &self.timers))
        };
        let request = Message::parse(bytes.clone()).expect("our own request");
        let entry = ClientTransactionEntry { branch, method, machine, request, ack: None, tag: None, is_open: true };
        self.clients.push(entry);
        self.out.push(bytes);
    }

    /// Hangs up.
    pub fn hang_up(&mut self, now: Now) {
        if self.is_talking() {
            self.seen.ended = true;
            self.request(now, "BYE", "", b"");
        }
    }

    /// Asks for a transfer of the other party.
    pub fn refer(&mut self, now: Now, target: &str) {
        self.request_in(now, 0, "REFER", "", b"", |builder| builder.add(Name::ReferTo, target));
    }

    pub(super) fn on_response(&mut self, now: Now, message: &Message) {
        let branch = message.top_via().map(|via| via.branch().to_owned()).unwrap_or_default();
        let method = message.method();
        let Some(at) = self.clients.iter().position(|c| c.branch == branch && c.method == method) else { return };
        let code = message.code().unwrap_or(0);
        let action = match &mut self.clients[at].machine {
            ClientTransactionMachine::Invite(machine) => machine.handle_response(now.mono, message),
            ClientTransactionMachine::Other(machine) => machine.handle_response(now.mono, code),
        };
        if !self.perform(action) {
            return;
        }
        let is_first_final = code >= 200 && std::mem::take(&mut self.clients[at].is_open);
        // The SDP in a repeated 2xx may be older than that of a later exchange.
        if message.has_sdp() && (code < 200 || is_first_final) {
            self.seen.sdp = Some(message.body());
        }
        if is_first_final {
            self.conclude_offer(now, &branch, code);
        }
        if method == Method::Prack && code == 200 && self.seen.sdp.is_some() {
            self.offers.early_session = message.to_tag().map(str::to_owned);
        }
        match (method, code) {
            (Method::Invite, 100..200) => self.on_provisional(now, at, message),
            (Method::Invite, 200..300) => self.on_accepted(now, at, message),
            (Method::Invite, 401) if self.answers_challenge(message) => {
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

    fn on_provisional(&mut self, now: Now, at: usize, message: &Message) {
        self.seen.provisionals.push(message.code().unwrap_or(0));
        let Some(tag) = message.to_tag().map(str::to_owned) else { return };
        let is_new_dialog = !self.seen.tags.contains(&tag);
        if is_new_dialog {
            self.seen.tags.push(tag.clone());
            self.dialogs.extend(Dialog::uac(&self.clients[at].request, message));
        }
        if message.lists(Name::Require, "100rel")
            && let Some(rseq) = message.get(Name::RSeq).map(str::to_owned)
        {
            let index = self.dialogs.iter().position(|dialog| dialog.remote_tag() == tag).unwrap_or(0);
            let rack = format!("{rseq} 1 INVITE");
            // The PRACK of an offer carries its answer (RFC 3262 §5).
            let mut sdp = Bytes::new();
            if self.script.negotiates && message.has_sdp() && !self.clients[at].request.has_sdp() {
                self.heed(message);
                sdp = self.sdp_for(message);
            } else if message.has_sdp() && is_new_dialog && self.script.moves_in_prack {
                sdp = self.move_media(2);
            }
            self.request_in(now, index, "PRACK", "application/sdp", &sdp, |builder| builder.add(Name::RAck, rack));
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
        self.plan_first_offer(now);
        // The answer crossed our CANCEL, so hang up (RFC 3261 §9.1).
        let regret = self.cancelled.then_some(std::time::Duration::ZERO);
        if let Some(after) = regret.or(self.script.hangup) {
            self.later(now, ScheduledAgentAction::Hangup, after);
        }
    }

    /// Cancels its last re-INVITE.
    ///
    /// # Panics
    /// Panics if no re-INVITE can be cancelled now.
    pub fn cancel_reinvite(&mut self, now: Now) {
        let at = self.clients.iter().rposition(|client| client.method == Method::Invite).expect("an INVITE");
        let branch = self.clients[at].branch.clone();
        let ClientTransactionMachine::Invite(machine) = &mut self.clients[at].machine else { return };
        let bytes = machine.cancel(now.mono, None).expect("it may be cancelled");
        self.begin(now, branch, Method::Cancel, bytes);
    }

    pub(super) fn cancel(&mut self, now: Now) {
        self.cancelled = true;
        let Some(at) = self.clients.iter().position(|client| client.method == Method::Invite) else { return };
        let ClientTransactionMachine::Invite(machine) = &mut self.clients[at].machine else { return };
        if let Some(bytes) = machine.cancel(now.mono, self.script.cancels_for) {
            let branch = self.clients[at].branch.clone();
            self.begin(now, branch, Method::Cancel, bytes);
        } else if machine.is_calling() {
            self.later(now, ScheduledAgentAction::Cancel, std::time::Duration::from_millis(50));
        } else {
            self.hang_up(now);
        }
    }
}
