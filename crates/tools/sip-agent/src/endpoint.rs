//! The user agent core (RFC 3261 §8, §13 to §15), and the interface of its scripts.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::ops::{Index, IndexMut};
use std::time::{Duration, Instant};

use rsip::StatusCode;

use crate::dialog::{Dialog, DialogId, DialogState, serial};
use crate::digest;
use crate::message::{MalformedMessageError, Message, finish};
use crate::transaction::{AuthRetryContent, AwaitedMessage, PendingMessage, Transactions};
use crate::transport::{Flow, Sockets, Transport};

/// The challenges that are answered per request: the first one, and one for a stale nonce.
const MAX_CHALLENGES: u8 = 2;

/// The behaviour of a party. The endpoint itself responds to all requests except INVITE and UPDATE.
pub trait Script {
    /// The longest interval between two calls of [`Self::on_tick`], and between two reads of the connections.
    const TICK_INTERVAL: Duration = Duration::from_millis(50);

    /// A new call has arrived. The script calls [`Endpoint::respond`], now or later.
    fn on_call(&mut self, endpoint: &mut Endpoint, id: DialogId, invite: &Message) {
        self.on_offer(endpoint, id, invite);
    }

    /// A re-INVITE or UPDATE has arrived, with or without SDP. The script calls [`Endpoint::respond`].
    fn on_offer(&mut self, endpoint: &mut Endpoint, id: DialogId, _request: &Message) {
        endpoint.respond(id, 488, "");
    }

    /// A message has been handled. Retransmitted requests and final responses, and answered challenges, are left out.
    fn on_message(&mut self, _endpoint: &mut Endpoint, _id: Option<DialogId>, _message: &Message) {}

    /// A request got no response, or a response got no ACK, within 32 s.
    fn on_timeout(&mut self, _endpoint: &mut Endpoint, _id: DialogId) {}

    /// Runs the script's own timers and media.
    fn on_tick(&mut self, _endpoint: &mut Endpoint) {}
}

/// A party that only sends requests.
impl Script for () {}

/// The sockets, transactions and dialogs of one party. Indexing it by an unknown [`DialogId`] panics.
pub struct Endpoint {
    /// Its transports.
    pub sockets: Sockets,
    /// Replaces its real address in Via and Contact.
    pub advertised: Option<SocketAddr>,
    /// The flow for dialogs whose own connection has closed.
    pub outbound: Option<Flow>,
    /// Whether requests over UDP go to the other party's Contact instead of its source address.
    pub routes_by_contact: bool,
    /// Whether a 2xx from another fork replaces the dialog. Otherwise that fork gets a BYE (RFC 3261 §13.2.2.4).
    pub keeps_last_fork: bool,
    /// Appended to the URI of its Contact over UDP, such as `;rinstance=1`.
    pub contact_parameters: &'static str,
    user: String,
    dialogs: BTreeMap<DialogId, Dialog>,
    transactions: Transactions,
}

impl Endpoint {
    /// Binds a UDP socket. `user` is the user part of its Contact.
    ///
    /// # Errors
    /// Fails if the address is in use or not local.
    pub fn bind(address: SocketAddr, user: &str) -> io::Result<Self> {
        Ok(Self {
            sockets: Sockets::bind(address)?,
            advertised: None,
            outbound: None,
            routes_by_contact: false,
            keeps_last_fork: false,
            contact_parameters: "",
            user: user.to_owned(),
            dialogs: BTreeMap::new(),
            transactions: Transactions::default(),
        })
    }

    /// Creates a dialog between two URIs, without sending anything.
    pub fn open(&mut self, from: &str, to: &str, flow: Flow) -> DialogId {
        let (id, own) = (DialogId(serial()), self.sockets.address());
        let call_id = format!("call-{}-{}-{}", own.ip(), own.port(), id.0);
        let dialog = Dialog::new(id, call_id, &format!("<{from}>"), &format!("<{to}>"), flow);
        self.dialogs.insert(id, Dialog { target: to.to_owned(), ..dialog });
        id
    }

    /// Creates the dialog for the REGISTER requests of `user@domain`, without sending anything.
    pub fn open_registration(&mut self, user: &str, domain: &str, password: &str, flow: Flow) -> DialogId {
        let aor = format!("sip:{user}@{domain}");
        let id = self.open(&aor, &aor, flow);
        self[id].target = format!("sip:{domain}");
        self[id].credentials = Some((user.to_owned(), password.to_owned()));
        id
    }

    /// Sends an INVITE from the number `caller` to the number `called`, without credentials.
    pub fn call(&mut self, caller: &str, called: &str, flow: Flow, sdp: &str) -> DialogId {
        let id =
            self.open(&format!("sip:{caller}@{}", self.local(flow)), &format!("sip:{called}@{}", flow.remote), flow);
        self.request(id, "INVITE", "", sdp);
        id
    }

    /// Sends a request. Each line of `headers` ends with CRLF. A body is SDP unless they include a Content-Type.
    pub fn request(&mut self, id: DialogId, method: &str, headers: &str, body: &str) {
        self.request_on(self.next_hop(&self[id]), id, method, headers, body);
    }

    /// Like [`Self::request`], but on a given flow.
    pub fn request_on(&mut self, flow: Flow, id: DialogId, method: &str, headers: &str, body: &str) {
        self.send(
            flow,
            id,
            method,
            AuthRetryContent { headers: headers.to_owned(), body: body.to_owned(), ..AuthRetryContent::default() },
        );
    }

    /// Responds to the latest INVITE or UPDATE of a dialog that has no final response, if there is one.
    pub fn respond(&mut self, id: DialogId, code: u16, sdp: &str) {
        let Some((request, flow)) = self[id].unanswered.pop() else { return };
        let head = format!("{}\r\n{}", StatusCode::from(code), self.contact(&self[id], flow));
        let text = request.response(&head, &id.tag(), sdp);
        self.transactions.respond(&mut self.sockets, &request, flow, &text);
        let dialog = &mut self[id];
        if code < 200 {
            return dialog.unanswered.push((request, flow));
        }
        if code < 300 {
            dialog.flow = flow;
            dialog.refresh_target(&request);
        }
        if request.to_tag.is_none() && dialog.state == DialogState::Early {
            dialog.state = if code < 300 { DialogState::Confirmed } else { DialogState::Failed(code) };
        }
        if request.method == "INVITE" {
            // A 2xx is retransmitted over every transport (RFC 3261 §13.3.1.4).
            let pending = PendingMessage::new(text, flow, flow.is_udp() || code < 300, AuthRetryContent::default());
            self.transactions.pending.insert((id, AwaitedMessage::Ack(request.cseq)), pending);
        }
    }

    /// Stops retransmitting what has been sent in a dialog. Late responses are still handled.
    pub fn stop_retransmitting(&mut self, id: DialogId) {
        self.transactions.stop_retransmitting(id);
    }

    /// Discards a dialog without sending anything.
    pub fn remove(&mut self, id: DialogId) {
        self.dialogs.remove(&id);
        self.transactions.pending.retain(|(dialog, _), _| *dialog != id);
    }

    /// Handles the messages that have arrived and the timers that are due, without blocking.
    ///
    /// # Errors
    /// Fails at the first malformed message.
    pub fn poll(&mut self, script: &mut impl Script) -> Result<(), MalformedMessageError> {
        // Taken first, so that a stall of this thread cannot time out a request whose response is waiting.
        let now = Instant::now();
        for (flow, bytes) in self.sockets.receive() {
            let message = Message::parse(&bytes)?;
            let tag = if message.code.is_some() { &message.from_tag } else { &message.to_tag };
            let id = tag.as_deref().and_then(DialogId::from_tag);
            let mut id = id.filter(|id| self.dialogs.get(id).is_some_and(|dialog| dialog.call_id == message.call_id()));
            let is_new = match message.code {
                Some(code) => id.is_some_and(|id| self.on_response(id, code, &message, flow)),
                None if message.method == "ACK" => id.is_some_and(|id| {
                    self.transactions.pending.remove(&(id, AwaitedMessage::Ack(message.cseq))).is_some()
                }),
                None if self.transactions.accept(&mut self.sockets, &message, flow) => {
                    id = self.on_request(script, id, &message, flow);
                    true
                }
                None => false,
            };
            if is_new {
                script.on_message(self, id, &message);
            }
        }
        for id in self.transactions.run_timers(&mut self.sockets, now) {
            script.on_timeout(self, id);
        }
        script.on_tick(self);
        Ok(())
    }

    /// Returns the dialog that the request belongs to.
    fn on_request(
        &mut self,
        script: &mut impl Script,
        id: Option<DialogId>,
        request: &Message,
        flow: Flow,
    ) -> Option<DialogId> {
        match (&*request.method, id) {
            ("CANCEL", _) => return self.on_cancel(request, flow),
            (_, None) if request.to_tag.is_some() => self.reply(request, flow, 481, None),
            ("INVITE", None) => {
                let (id, call_id) = (DialogId(serial()), request.call_id().to_owned());
                let mut dialog = Dialog::new(id, call_id, request.header("To"), request.header("From"), flow);
                (dialog.remote_tag, dialog.remote_cseq) = (request.from_tag.clone(), request.cseq);
                dialog.unanswered.push((request.clone(), flow));
                self.dialogs.insert(id, dialog);
                script.on_call(self, id, request);
                return Some(id);
            }
            (_, None) => self.reply(request, flow, 200, None),
            (method, Some(id)) => match (method, self[id].admit(request)) {
                ("INVITE" | "UPDATE", 200) => {
                    self[id].unanswered.push((request.clone(), flow));
                    script.on_offer(self, id, request);
                }
                ("BYE", 200) => {
                    self.stop_retransmitting(id);
                    self.reply(request, flow, 200, Some(id));
                    self.respond(id, 487, "");
                }
                (_, code) => self.reply(request, flow, code, Some(id)),
            },
        }
        id
    }

    fn on_cancel(&mut self, cancel: &Message, flow: Flow) -> Option<DialogId> {
        let id = self.dialogs.iter_mut().find_map(|(id, dialog)| {
            let (_, source) = dialog.unanswered.last_mut().filter(|(invite, _)| invite.branch == cancel.branch)?;
            // After a takeover, the CANCEL comes from another node than the INVITE.
            *source = flow;
            Some(*id)
        });
        self.reply(cancel, flow, 200, id);
        id.inspect(|id| self.respond(*id, 487, ""))
    }

    fn reply(&mut self, request: &Message, flow: Flow, code: u16, id: Option<DialogId>) {
        let tag = id.unwrap_or_else(|| DialogId(serial())).tag();
        let text = request.response(&StatusCode::from(code).to_string(), &tag, "");
        self.transactions.respond(&mut self.sockets, request, flow, &text);
    }

    /// Returns whether the script should see the response.
    fn on_response(&mut self, id: DialogId, code: u16, response: &Message, flow: Flow) -> bool {
        let (key, is_invite) = ((id, AwaitedMessage::Response(response.cseq)), response.method == "INVITE");
        let (is_latest, before) = (response.cseq == self[id].local_cseq, self[id].state);
        match code {
            200..300 if is_invite => self.acknowledge_answer(id, response, flow),
            300.. if is_invite => {
                // This ACK belongs to the INVITE's transaction (RFC 3261 §17.1.1.3).
                let rejected = Dialog { remote: response.header("To").to_owned(), ..self[id].clone() };
                let ack = self.head(&rejected, flow, ("ACK", response.cseq), &response.branch);
                self.sockets.send(flow, &finish(&ack, ""));
            }
            _ => {}
        }
        // An answer establishes the call even after its transaction has timed out.
        let Some(mut pending) = self.transactions.pending.remove(&key) else { return self[id].state != before };
        match code {
            ..200 => {
                if is_invite {
                    pending.stop_timers();
                }
                self.transactions.pending.insert(key, pending);
            }
            200..300 if is_invite => self[id].refresh_target(response),
            200..300 if response.method == "BYE" => self[id].state = DialogState::Ended,
            200..300 => {}
            300.. => {
                if is_latest && self.authenticate(id, response, pending) {
                    return false;
                }
                if is_invite && before == DialogState::Early {
                    self[id].state = DialogState::Failed(code);
                }
            }
        }
        self[id].responses.extend(is_latest.then(|| response.clone()));
        true
    }

    /// Every 2xx to an INVITE gets an ACK, including a retransmitted one (RFC 3261 §13.2.2.4).
    fn acknowledge_answer(&mut self, id: DialogId, answer: &Message, flow: Flow) {
        let (state, is_fork) = (self[id].state, self[id].remote_tag != answer.to_tag);
        if state == DialogState::Early || state == DialogState::Confirmed && is_fork && self.keeps_last_fork {
            self[id].confirm(answer, flow);
        }
        let (mut dialog, mut requests) = (self[id].clone(), vec![("ACK", answer.cseq)]);
        if dialog.remote_tag != answer.to_tag {
            dialog.confirm(answer, flow);
            requests.push(("BYE", answer.cseq + 1));
        }
        let flow = if self.routes_by_contact { self.next_hop(&dialog) } else { flow };
        for request in requests {
            let text = finish(&self.head(&dialog, flow, request, &branch()), "");
            self.sockets.send(flow, &text);
        }
    }

    /// Sends a challenged request again with credentials (RFC 3261 §22.2), and returns whether it did.
    fn authenticate(&mut self, id: DialogId, response: &Message, sent: PendingMessage) -> bool {
        let challenge = response.challenge().filter(|_| sent.content.challenges < MAX_CHALLENGES);
        let (Some((challenge, name)), Some((user, password))) = (challenge, &self[id].credentials) else {
            return false;
        };
        let answer = digest::answer(challenge, user, password, &response.method, &self[id].target);
        let (authorization, challenges) = (format!("{name}: {answer}\r\n"), sent.content.challenges + 1);
        self.send(sent.flow, id, &response.method, AuthRetryContent { authorization, challenges, ..sent.content });
        true
    }

    fn send(&mut self, flow: Flow, id: DialogId, method: &str, content: AuthRetryContent) {
        let dialog = &mut self[id];
        let cseq = dialog.local_cseq + 1;
        (dialog.local_cseq, dialog.sent, dialog.responses) = (cseq, Instant::now(), Vec::new());
        let head = self.head(&self[id], flow, (method, cseq), &branch()) + &content.headers + &content.authorization;
        let text = finish(&head, &content.body);
        self.sockets.send(flow, &text);
        self.transactions
            .pending
            .insert((id, AwaitedMessage::Response(cseq)), PendingMessage::new(text, flow, flow.is_udp(), content));
    }

    /// The request line and the headers that every request has.
    fn head(&self, dialog: &Dialog, flow: Flow, (method, cseq): (&str, u32), branch: &str) -> String {
        let Dialog { call_id, local, remote, target, .. } = dialog;
        let (transport, own, contact) = (flow.transport.token(), self.local(flow), self.contact(dialog, flow));
        format!(
            "{method} {target} SIP/2.0\r\nVia: SIP/2.0/{transport} {own};branch={branch};rport\r\nMax-Forwards: 70\r\n\
             From: {local}\r\nTo: {remote}\r\nCall-ID: {call_id}\r\nCSeq: {cseq} {method}\r\n{contact}\r\n"
        )
    }

    fn contact(&self, dialog: &Dialog, flow: Flow) -> String {
        let (user, own) = (dialog.user.as_ref().unwrap_or(&self.user), self.local(flow));
        match flow.transport {
            Transport::Udp => format!("Contact: <sip:{user}@{own}{}>", self.contact_parameters),
            Transport::Tcp => format!("Contact: <sip:{user}@{own};transport=tcp>"),
            Transport::Tls => format!("Contact: <sip:{user}@{own};transport=tls>"),
            // A browser does not know its own address (RFC 7118 §5.2).
            Transport::WebSocket => format!("Contact: <sip:{user}@{user}.invalid;transport=ws>"),
        }
    }

    fn local(&self, flow: Flow) -> SocketAddr {
        self.advertised.unwrap_or_else(|| self.sockets.local(flow))
    }

    fn next_hop(&self, dialog: &Dialog) -> Flow {
        if !self.sockets.is_open(dialog.flow) {
            return self.outbound.unwrap_or(dialog.flow);
        }
        dialog
            .target_address()
            .filter(|_| self.routes_by_contact && dialog.flow.is_udp())
            .map_or(dialog.flow, Flow::udp)
    }
}

impl Index<DialogId> for Endpoint {
    type Output = Dialog;

    fn index(&self, id: DialogId) -> &Dialog {
        self.dialogs.get(&id).expect("the dialog has not been removed")
    }
}

impl IndexMut<DialogId> for Endpoint {
    fn index_mut(&mut self, id: DialogId) -> &mut Dialog {
        self.dialogs.get_mut(&id).expect("the dialog has not been removed")
    }
}

fn branch() -> String {
    format!("z9hG4bK-{}-{}", std::process::id(), serial())
}
