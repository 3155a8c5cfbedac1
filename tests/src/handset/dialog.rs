//! The SIP side of a handset.

use std::collections::HashMap;
use std::fs::File;
use std::io::Write as _;
use std::net::{SocketAddr, UdpSocket};
use std::path::Path;
use std::time::{Duration, Instant};

use super::Options;
use super::stream::Stream;
use crate::agent::message::{Message, ending};

/// The interval between retransmissions of a request.
const T1: Duration = Duration::from_millis(500);

/// The state of the current dialog (RFC 3261 §12).
#[derive(Default)]
struct Dialog {
    call_id: String,
    local: String,
    remote: String,
    target: String,
    /// The node that last sent an INVITE or received the first one.
    node: Option<SocketAddr>,
    cseq: u32,
}

/// A handset's socket, call and audio.
pub(super) struct Line {
    socket: UdpSocket,
    address: SocketAddr,
    log: File,
    calls: u32,
    dialog: Dialog,
    /// The request that has no response yet, and when it is sent again.
    unanswered: Option<(String, Instant)>,
    /// The last response to each request, by its Via.
    responded: HashMap<String, String>,
    ringing: Option<(String, SocketAddr)>,
    pub(super) is_talking: bool,
    pub(super) requests: Vec<String>,
    pub(super) responses: Vec<u16>,
    pub(super) stream: Stream,
}

impl Line {
    pub(super) fn new(address: SocketAddr, options: Options, log: &Path) -> Self {
        let socket = UdpSocket::bind(address).expect("the lab's addresses are free");
        socket.set_nonblocking(true).expect("settable");
        Self {
            socket,
            address,
            log: File::options().create(true).append(true).open(log).expect("the test's folder is writable"),
            calls: 0,
            dialog: Dialog::default(),
            unanswered: None,
            responded: HashMap::new(),
            ringing: None,
            is_talking: false,
            requests: Vec::new(),
            responses: Vec::new(),
            stream: Stream::new(address.ip(), options),
        }
    }

    pub(super) fn poll(&mut self) {
        let mut buffer = [0; 8192];
        while let Ok((length, from)) = self.socket.recv_from(&mut buffer) {
            let text = String::from_utf8_lossy(&buffer[..length]);
            let _ = writeln!(self.log, "<<< {from}\n{text}");
            match Message::of(&text) {
                Some(message) if message.code.is_some() => self.handle_response(&message),
                Some(message) => self.handle_request(&message, from),
                None => {}
            }
        }
        if let Some((request, _)) = self.unanswered.take_if(|(_, due)| *due <= Instant::now()) {
            self.transmit(request);
        }
        self.stream.poll(self.is_talking);
    }

    fn begin(&mut self, dialog: Dialog) {
        self.dialog = dialog;
        self.stream = Stream::new(self.address.ip(), self.stream.options);
        self.is_talking = false;
    }

    pub(super) fn dial(&mut self, node: SocketAddr, number: &str) {
        self.calls += 1;
        self.begin(Dialog {
            call_id: format!("handset-{}-{}", self.stream.address().port(), self.calls),
            local: format!("<sip:+442071230000@{}>;tag=handset", self.address),
            remote: format!("<sip:{number}@{node}>"),
            target: format!("sip:{number}@{node}"),
            node: Some(node),
            cseq: 0,
        });
        self.request("INVITE", "", "");
    }

    /// Sends a request in the dialog. An INVITE gets an offer; any other body needs its type in `headers`.
    pub(super) fn request(&mut self, method: &str, headers: &str, body: &str) {
        self.dialog.cseq += 1;
        self.responses.clear();
        let rest = match method {
            "INVITE" => ending(&self.stream.describe(None)),
            _ => format!("{headers}Content-Length: {}\r\n\r\n{body}", body.len()),
        };
        self.transmit(self.head(method, method, self.dialog.cseq, &self.dialog.remote) + &rest);
    }

    /// A request up to its last headers. `transaction` is the method that makes its branch unique.
    fn head(&self, method: &str, transaction: &str, cseq: u32, to: &str) -> String {
        let (Dialog { call_id, local, target, .. }, address) = (&self.dialog, self.address);
        let branch = format!("z9hG4bK-{}-{cseq}-{transaction}", self.stream.address().port());
        format!(
            "{method} {target} SIP/2.0\r\nVia: SIP/2.0/UDP {address};branch={branch};rport\r\nMax-Forwards: 70\r\n\
             From: {local}\r\nTo: {to}\r\nCall-ID: {call_id}\r\nCSeq: {cseq} {method}\r\n\
             Contact: <sip:handset@{address}>\r\n"
        )
    }

    fn transmit(&mut self, request: String) {
        self.send(&request, self.dialog.node.expect("there is a call"));
        self.unanswered = Some((request, Instant::now() + T1));
    }

    /// A message to a dead node is lost, as on a network.
    fn send(&mut self, text: &str, to: SocketAddr) {
        let _ = writeln!(self.log, ">>> {to}\n{text}");
        let _ = self.socket.send_to(text.as_bytes(), to);
    }

    fn handle_response(&mut self, response: &Message<'_>) {
        let (Some(code), Some((cseq, method)), Some(node)) = (response.code, response.cseq(), self.dialog.node) else {
            return;
        };
        if response.header("Call-ID") != self.dialog.call_id {
            return;
        }
        if cseq == self.dialog.cseq && self.responses.last().is_none_or(|last| *last < 200) {
            self.responses.push(code);
            self.unanswered.take_if(|_| code >= 200 || method == "INVITE");
            self.stream.accept(response.text);
            if method == "INVITE" && code / 100 == 2 {
                response.header("To").clone_into(&mut self.dialog.remote);
                response.contact().clone_into(&mut self.dialog.target);
                self.is_talking = true;
            }
        }
        if method == "INVITE" && code >= 200 {
            // The ACK of a rejection belongs to the INVITE's transaction (RFC 3261 §17.1.1.3).
            let transaction = if code < 300 { "ACK" } else { "INVITE" };
            self.send(&(self.head("ACK", transaction, cseq, response.header("To")) + &ending("")), node);
        }
    }

    fn handle_request(&mut self, request: &Message<'_>, from: SocketAddr) {
        let is_known = request.header("Call-ID") == self.dialog.call_id;
        if request.method == "ACK" {
            return self.stream.accept(if is_known { request.text } else { "" });
        }
        if let Some(response) = self.responded.get(&transaction(request)).cloned() {
            return self.send(&response, from);
        }
        self.requests.push(request.text.to_owned());
        let code = match request.method {
            "OPTIONS" => 200,
            "INVITE" | "UPDATE" if !self.stream.supports(request.text) => 488,
            "INVITE" if !request.header("To").contains(";tag=") => {
                self.begin(Dialog {
                    call_id: request.header("Call-ID").to_owned(),
                    local: format!("{};tag=handset", request.header("To")),
                    remote: request.header("From").to_owned(),
                    ..Dialog::default()
                });
                self.stream.options.responds
            }
            _ if !is_known => 481,
            _ => 200,
        };
        self.respond(request, code, from);
        if code == 180 {
            self.ringing = Some((request.text.to_owned(), from));
        } else if code == 200 && request.method == "CANCEL" {
            self.stop_ringing(487);
        }
        self.is_talking &= !(is_known && request.method == "BYE");
    }

    /// Answers the call that rings; `false` if there is none.
    pub(super) fn answer(&mut self) -> bool {
        self.stop_ringing(200)
    }

    fn stop_ringing(&mut self, code: u16) -> bool {
        let Some((invite, from)) = self.ringing.take() else { return false };
        self.respond(&Message::of(&invite).expect("it was parsed before"), code, from);
        true
    }

    fn respond(&mut self, request: &Message<'_>, code: u16, from: SocketAddr) {
        let (mut text, mut body) = (format!("SIP/2.0 {code} Response\r\n"), String::new());
        let has_offer = request.text.contains("m=audio ");
        if code == 200 && matches!(request.method, "INVITE" | "UPDATE") {
            request.contact().clone_into(&mut self.dialog.target);
            (self.dialog.node, self.is_talking) = (Some(from), true);
            if has_offer || request.method == "INVITE" {
                self.stream.accept(request.text);
                body = self.stream.describe(has_offer.then_some(request.text));
            }
        }
        for name in ["Via", "From", "Call-ID", "CSeq"] {
            request.lines(name).for_each(|line| text.extend([line, "\r\n"]));
        }
        let to = request.header("To");
        let tag = if to.contains(";tag=") { "" } else { ";tag=handset" };
        let text = format!("{text}To: {to}{tag}\r\nContact: <sip:handset@{}>\r\n{}", self.address, ending(&body));
        self.send(&text, from);
        self.responded.insert(transaction(request), text);
    }
}

fn transaction(request: &Message<'_>) -> String {
    format!("{} {}", request.header("Via"), request.method)
}
