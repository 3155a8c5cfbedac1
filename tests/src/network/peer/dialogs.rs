//! A peer's dialogs and transactions (RFC 3261 §12 to §17), as far as a call through a B2BUA needs them.

use std::collections::HashMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::{Duration, Instant};

use super::media::Media;
use super::sockets::{Flow, Sockets};
use super::{Call, CallState, Profile, Transport};
use crate::agent::digest;
use crate::agent::message::{Message, ending};
use crate::tables::PORT;

const T1: Duration = Duration::from_millis(500);
const T2: Duration = Duration::from_secs(4);
/// Timers B, F and H.
const TIMEOUT: Duration = Duration::from_secs(32);
/// How long a keep-alive or a REGISTER may stay unanswered.
const REGISTRAR_TIMEOUT: Duration = Duration::from_secs(2);
/// The index of the pseudo-dialog that REGISTER and keep-alives share.
const REGISTRAR: usize = 0;

struct Dialog {
    call_id: String,
    /// From and To of our requests, with their tags.
    local: String,
    remote: String,
    target: String,
    /// The flow of the last request that set the target.
    flow: Flow,
    local_cseq: u32,
    remote_cseq: u32,
    /// Further headers of our requests.
    headers: String,
    call: Option<(Call, Media)>,
    /// An INVITE that rings here, and when to answer it.
    ringing: Option<(String, Instant)>,
}

/// A request that waits for its response, or a 200 that waits for its ACK.
struct Pending {
    dialog: usize,
    text: String,
    flow: Flow,
    /// When to retransmit, and the interval before that.
    retransmit: Option<(Instant, Duration)>,
    deadline: Option<Instant>,
}

pub(super) struct UserAgent {
    pub(super) sockets: Sockets,
    /// The flow of the registration.
    pub(super) outbound: Option<Flow>,
    /// The final status of the last [`UserAgent::ask_registrar`]; 408 after a timeout.
    pub(super) registrar_status: Option<u16>,
    profile: Profile,
    dialogs: Vec<Dialog>,
    pending: Vec<Pending>,
    /// The last response of each server transaction.
    responses: HashMap<String, String>,
    branches: u32,
}

impl UserAgent {
    pub(super) fn new(profile: &Profile, sockets: Sockets) -> Self {
        let mut agent = Self {
            sockets,
            outbound: None,
            registrar_status: None,
            profile: profile.clone(),
            dialogs: Vec::new(),
            pending: Vec::new(),
            responses: HashMap::new(),
            branches: 0,
        };
        let aor = format!("<sip:{}@tandem.example>", profile.name);
        agent.open(&aor, &aor, Flow::Udp(profile.address)).headers = "Expires: 3600\r\n".to_owned();
        agent
    }

    pub(super) fn calls(&self) -> impl Iterator<Item = &Call> {
        self.dialogs.iter().filter_map(|dialog| Some(&dialog.call.as_ref()?.0))
    }

    /// Sends REGISTER or OPTIONS over the outbound flow.
    pub(super) fn ask_registrar(&mut self, method: &str, server: Ipv4Addr) {
        self.pending.retain(|pending| pending.dialog != REGISTRAR);
        self.dialogs[REGISTRAR].target = format!("sip:{server}");
        self.request(REGISTRAR, method, "");
    }

    pub(super) fn invite(&mut self, label: &str, number: &str, server: Ipv4Addr, ring: Duration) {
        let flow = self.outbound.unwrap_or(Flow::Udp((server, PORT).into()));
        let (Flow::Udp(server) | Flow::Stream(_, server)) = flow;
        let (from, target) = (format!("<sip:{}@tandem.example>", self.profile.name), format!("sip:{number}@{server}"));
        let media = Media::bind(self.profile.address.ip(), label, true);
        let dialog = self.open(&from, &format!("<{target}>"), flow);
        dialog.target = target;
        dialog.headers = format!("X-Label: {label}\r\nX-Ring-Ms: {}\r\n", ring.as_millis());
        dialog.call = Some((ringing(label, &dialog.call_id), media));
        self.request(self.dialogs.len() - 1, "INVITE", "");
    }

    pub(super) fn hang_up(&mut self, label: &str) {
        for index in 0..self.dialogs.len() {
            let call = self.dialogs[index].call.as_ref();
            if call.is_some_and(|(call, _)| call.label == label && call.state == CallState::Up) {
                self.bye(index);
            }
        }
    }

    /// Handles the messages that have arrived, the timers that are due, and RTP.
    pub(super) fn poll(&mut self) {
        for (flow, text) in self.sockets.receive() {
            match Message::of(&text) {
                Some(message) if message.code.is_some() => self.on_response(&message, flow),
                Some(message) => self.on_request(&message, flow),
                None => {}
            }
        }
        let now = Instant::now();
        for index in 0..self.dialogs.len() {
            let dialog = &mut self.dialogs[index];
            if let Some((call, media)) = dialog.call.as_mut().filter(|(call, _)| call.state == CallState::Up) {
                call.audio.extend(media.poll(now).then_some(now));
            }
            if let Some((invite, _)) = dialog.ringing.take_if(|(_, due)| *due <= now) {
                let flow = dialog.flow;
                dialog.set_state(CallState::Up);
                self.respond(&parse(&invite), flow, 200, Some(index));
            }
        }
        for pending in &mut self.pending {
            if let Some((_, interval)) = pending.retransmit.filter(|(due, _)| *due <= now) {
                pending.retransmit = Some((now + T2.min(interval * 2), T2.min(interval * 2)));
                self.sockets.send(pending.flow, &pending.text);
            }
        }
        let is_expired = |pending: &mut Pending| pending.deadline.is_some_and(|deadline| deadline <= now);
        for pending in self.pending.extract_if(.., is_expired).collect::<Vec<_>>() {
            match (self.dialogs[pending.dialog].state(), parse(&pending.text).code) {
                (None, _) => self.registrar_status = Some(408),
                (Some(CallState::Ringing), _) => self.dialogs[pending.dialog].set_state(CallState::Failed(408)),
                // A 200 that is never acknowledged ends the call (RFC 3261 §13.3.1.4).
                (Some(CallState::Up), Some(_)) => self.bye(pending.dialog),
                (Some(_), _) => {}
            }
        }
    }

    fn on_request(&mut self, request: &Message<'_>, flow: Flow) {
        let cseq = request.cseq().map_or(0, |(number, _)| number);
        let own = self.dialogs.iter().position(|dialog| tag(&dialog.local) == tag(request.header("To")));
        if request.method == "ACK" {
            let is_acknowledged = |sent: &Message<'_>| sent.code.is_some() && sent.cseq() == Some((cseq, "INVITE"));
            self.pending.retain(|pending| Some(pending.dialog) != own || !is_acknowledged(&parse(&pending.text)));
            return;
        }
        if let Some(response) = self.responses.get(&transaction(request)) {
            return self.sockets.send(flow, response);
        }
        match (request.method, own) {
            ("CANCEL", _) => self.on_cancel(request, flow),
            ("INVITE", None) if tag(request.header("To")).is_none() => self.on_invite(request, flow),
            (_, None) => self.respond(request, flow, if tag(request.header("To")).is_some() { 481 } else { 200 }, None),
            (method, Some(index)) => {
                let dialog = &mut self.dialogs[index];
                let code = match dialog.state() {
                    Some(CallState::Ringing | CallState::Up) if cseq < dialog.remote_cseq => 500,
                    Some(CallState::Ringing | CallState::Up) => 200,
                    Some(_) | None => 481,
                };
                if code == 200 {
                    dialog.remote_cseq = cseq;
                    match method {
                        "BYE" => dialog.set_state(CallState::ByeReceived),
                        "INVITE" | "UPDATE" => dialog.follow(request, flow),
                        _ => {}
                    }
                }
                self.respond(request, flow, code, own);
            }
        }
    }

    fn on_invite(&mut self, invite: &Message<'_>, flow: Flow) {
        let label = invite.header("X-Label");
        let ring = Duration::from_millis(invite.header("X-Ring-Ms").parse().unwrap_or(0));
        let media = Media::bind(self.profile.address.ip(), label, false);
        let dialog = self.open(invite.header("To"), invite.header("From"), flow);
        invite.header("Call-ID").clone_into(&mut dialog.call_id);
        dialog.call = Some((ringing(label, &dialog.call_id), media));
        dialog.ringing = Some((invite.text.to_owned(), Instant::now() + ring));
        dialog.follow(invite, flow);
        self.respond(invite, flow, 180, Some(self.dialogs.len() - 1));
    }

    fn on_cancel(&mut self, cancel: &Message<'_>, flow: Flow) {
        self.respond(cancel, flow, 200, None);
        for index in 0..self.dialogs.len() {
            let dialog = &mut self.dialogs[index];
            if let Some((invite, _)) = dialog.ringing.take_if(|(invite, _)| branch(&parse(invite)) == branch(cancel)) {
                dialog.set_state(CallState::Failed(487));
                self.respond(&parse(&invite), flow, 487, Some(index));
            }
        }
    }

    fn on_response(&mut self, response: &Message<'_>, flow: Flow) {
        let (Some(code), Some((cseq, method))) = (response.code, response.cseq()) else { return };
        let Some(index) = self.dialogs.iter().position(|dialog| tag(&dialog.local) == tag(response.header("From")))
        else {
            return;
        };
        let sent = self.pending.iter().position(|pending| transaction(&parse(&pending.text)) == transaction(response));
        if code < 200 {
            if let Some(sent) = sent.filter(|_| method == "INVITE") {
                (self.pending[sent].retransmit, self.pending[sent].deadline) = (None, None);
            }
            return;
        }
        let sent = sent.map(|sent| self.pending.remove(sent));
        if method == "INVITE" && code < 300 {
            return self.on_answer(index, response, cseq, flow);
        }
        let Some(sent) = sent else { return };
        if method == "INVITE" {
            let ack = self.write(index, ("ACK", cseq), branch(response), response.header("To"), "");
            self.sockets.send(sent.flow, &ack);
        }
        let (header, challenge) = match code {
            407 => ("Proxy-Authorization", response.header("Proxy-Authenticate")),
            _ => ("Authorization", response.header("WWW-Authenticate")),
        };
        if !challenge.is_empty() && !sent.text.contains("Authorization:") {
            let name = &self.profile.name;
            let credentials = digest::answer(challenge, name, name, method, &self.dialogs[index].target);
            self.request(index, method, &format!("{header}: {credentials}\r\n"));
        } else if index == REGISTRAR {
            self.registrar_status = Some(code);
        } else if method == "INVITE" {
            self.dialogs[index].set_state(CallState::Failed(code));
        }
    }

    /// Acknowledges every 200 but reads only the first; one from another fork is hung up (RFC 3261 §13.2.2.4).
    fn on_answer(&mut self, index: usize, answer: &Message<'_>, cseq: u32, flow: Flow) {
        let dialog = &mut self.dialogs[index];
        if dialog.state() == Some(CallState::Ringing) {
            answer.header("To").clone_into(&mut dialog.remote);
            dialog.follow(answer, flow);
            dialog.set_state(CallState::Up);
        }
        let (target, is_fork) = (dialog.target.clone(), tag(&dialog.remote) != tag(answer.header("To")));
        let mut requests = vec![("ACK", cseq)];
        if is_fork {
            answer.contact().clone_into(&mut dialog.target);
            requests.push(("BYE", cseq + 1));
        }
        for request in requests {
            let branch = self.branch();
            let text = self.write(index, request, &branch, answer.header("To"), "");
            self.sockets.send(self.next_hop(index), &text);
        }
        self.dialogs[index].target = target;
    }

    fn bye(&mut self, index: usize) {
        self.dialogs[index].set_state(CallState::HungUp);
        self.request(index, "BYE", "");
    }

    fn request(&mut self, index: usize, method: &str, headers: &str) {
        self.dialogs[index].local_cseq += 1;
        let (branch, dialog) = (self.branch(), &self.dialogs[index]);
        let text = self.write(index, (method, dialog.local_cseq), &branch, &dialog.remote, headers);
        self.send_reliably(index, self.next_hop(index), text);
    }

    fn write(&self, index: usize, (method, cseq): (&str, u32), branch: &str, to: &str, more: &str) -> String {
        let Dialog { call_id, local, target, headers, call, .. } = &self.dialogs[index];
        let flow = self.next_hop(index);
        let body = call.as_ref().filter(|_| method == "INVITE").map(|(_, media)| media.sdp()).unwrap_or_default();
        format!(
            "{method} {target} SIP/2.0\r\nVia: SIP/2.0/{} {};rport;branch={branch}\r\nMax-Forwards: 70\r\n\
             From: {local}\r\nTo: {to}\r\nCall-ID: {call_id}\r\nCSeq: {cseq} {method}\r\n{}{headers}{more}{}",
            self.transport().to_uppercase(),
            self.sockets.local(flow),
            self.contact(flow),
            ending(&body)
        )
    }

    fn respond(&mut self, request: &Message<'_>, flow: Flow, code: u16, index: Option<usize>) {
        let dialog = index.map(|index| &self.dialogs[index]);
        let mut text = format!("SIP/2.0 {code} Status\r\n");
        for name in ["Via", "From", "Call-ID", "CSeq"] {
            request.lines(name).for_each(|line| text.extend([line, "\r\n"]));
        }
        let media = dialog.and_then(|dialog| dialog.call.as_ref()).filter(|_| code == 200);
        let body = media.filter(|_| request.text.contains("m=audio")).map(|(_, media)| media.sdp()).unwrap_or_default();
        let to = dialog.map_or(request.header("To"), |dialog| &dialog.local);
        text += &format!("To: {to}\r\n{}{}", self.contact(flow), ending(&body));
        self.responses.insert(transaction(request), text.clone());
        match index.filter(|_| code == 200 && request.method == "INVITE") {
            Some(index) => self.send_reliably(index, flow, text),
            None => self.sockets.send(flow, &text),
        }
    }

    fn send_reliably(&mut self, dialog: usize, flow: Flow, text: String) {
        self.sockets.send(flow, &text);
        let now = Instant::now();
        // A 200 is retransmitted over every transport (RFC 3261 §13.3.1.4).
        let retransmit = (matches!(flow, Flow::Udp(_)) || parse(&text).code.is_some()).then_some((now + T1, T1));
        let deadline = Some(now + if dialog == REGISTRAR { REGISTRAR_TIMEOUT } else { TIMEOUT });
        self.pending.push(Pending { dialog, text, flow, retransmit, deadline });
    }

    /// Over UDP the remote target; otherwise the dialog's connection, or the registration's once that has closed.
    fn next_hop(&self, index: usize) -> Flow {
        let Dialog { flow, target, .. } = &self.dialogs[index];
        if index == REGISTRAR || !self.sockets.is_open(*flow) {
            return self.outbound.unwrap_or(*flow);
        }
        let address = target.rsplit('@').next().and_then(|host| host.split(';').next()?.parse::<SocketAddr>().ok());
        address.filter(|_| matches!(flow, Flow::Udp(_))).map_or(*flow, Flow::Udp)
    }

    fn contact(&self, flow: Flow) -> String {
        let name = &self.profile.name;
        // A browser does not know its own address (RFC 7118 §5.2).
        let is_browser = self.profile.transport == Transport::WebSocket;
        let host = if is_browser { format!("{name}.invalid") } else { self.sockets.local(flow).to_string() };
        format!("Contact: <sip:{name}@{host};transport={}>\r\n", self.transport())
    }

    fn transport(&self) -> &'static str {
        match self.profile.transport {
            Transport::Udp => "udp",
            Transport::Tcp => "tcp",
            Transport::Tls => "tls",
            Transport::WebSocket => "ws",
        }
    }

    fn branch(&mut self) -> String {
        self.branches += 1;
        format!("z9hG4bK-{}-{}", self.profile.name, self.branches)
    }

    fn open(&mut self, local: &str, remote: &str, flow: Flow) -> &mut Dialog {
        let id = format!("{}-{}", self.profile.name, self.dialogs.len());
        self.dialogs.push(Dialog {
            local: format!("{local};tag={id}"),
            call_id: id,
            remote: remote.to_owned(),
            target: String::new(),
            flow,
            local_cseq: 0,
            remote_cseq: 0,
            headers: String::new(),
            call: None,
            ringing: None,
        });
        self.dialogs.last_mut().expect("it was just added")
    }
}

impl Dialog {
    fn state(&self) -> Option<CallState> {
        self.call.as_ref().map(|(call, _)| call.state)
    }

    fn set_state(&mut self, state: CallState) {
        let Some((call, _)) = &mut self.call else { return };
        call.state = state;
        self.ringing = None;
        if state == CallState::Up {
            call.answered = Some(Instant::now());
        }
    }

    /// Takes the remote target and the media address from a message.
    fn follow(&mut self, message: &Message<'_>, flow: Flow) {
        message.contact().clone_into(&mut self.target);
        self.flow = flow;
        self.call.iter_mut().for_each(|(_, media)| media.follow(message.text));
    }
}

fn ringing(label: &str, call_id: &str) -> Call {
    let (label, call_id) = (label.to_owned(), call_id.to_owned());
    Call { label, call_id, state: CallState::Ringing, answered: None, audio: Vec::new() }
}

fn parse(text: &str) -> Message<'_> {
    Message::of(text).expect("it was written or parsed here before")
}

fn parameter<'h>(header: &'h str, name: &str) -> Option<&'h str> {
    header.split(';').find_map(|parameter| parameter.strip_prefix(name))
}

fn tag(header: &str) -> Option<&str> {
    parameter(header, "tag=")
}

fn branch<'t>(message: &Message<'t>) -> &'t str {
    parameter(message.header("Via"), "branch=").unwrap_or_default()
}

/// What matches a response or a retransmission to its request.
fn transaction(message: &Message<'_>) -> String {
    format!("{} {}", branch(message), message.header("CSeq"))
}
