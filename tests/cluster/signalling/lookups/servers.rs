//! Stand-ins for lookup servers. The test decides when and how each query is answered.

use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::time::Duration;

use sip_agent::Message;
use tests::Lab;
use tests::datagram::parse;
use tests::process::holds_within;

use super::{LRN, WAIT_TIMEOUT};

const HOST: u8 = 160;

/// A lookup server in one of the three protocols.
pub(super) enum Server {
    Sip(UdpSocket),
    Http(TcpListener),
    Enum(UdpSocket),
}

/// A query that has not been answered.
pub(super) enum Query<'s> {
    Sip(&'s UdpSocket, SocketAddr, Message),
    Http(TcpStream),
    Enum(&'s UdpSocket, SocketAddr, Vec<u8>),
}

fn socket(lab: &Lab, port: u16) -> UdpSocket {
    let socket = UdpSocket::bind((lab.host(HOST), port)).expect("free");
    socket.set_nonblocking(true).expect("set");
    socket
}

/// The first datagram that `fits`. Others are dropped.
fn receive(socket: &UdpSocket, limit: Duration, fits: impl Fn(&[u8]) -> bool) -> Option<(SocketAddr, Vec<u8>)> {
    let (mut buffer, mut found) = ([0; 4096], None);
    holds_within(limit, || {
        let mut all =
            std::iter::from_fn(|| socket.recv_from(&mut buffer).ok().map(|(n, from)| (from, buffer[..n].to_vec())));
        found = all.find(|(_, bytes)| fits(bytes));
        found.is_some()
    });
    found
}

impl Server {
    pub(super) fn sip(lab: &Lab) -> Self {
        Self::Sip(socket(lab, 5060))
    }

    pub(super) fn http(lab: &Lab) -> Self {
        let listener = TcpListener::bind((lab.host(HOST), 8080)).expect("free");
        listener.set_nonblocking(true).expect("set");
        Self::Http(listener)
    }

    pub(super) fn dns(lab: &Lab) -> Self {
        Self::Enum(socket(lab, 5353))
    }

    /// The lookup's `url`.
    pub(super) fn url(&self) -> String {
        match self {
            Self::Sip(socket) => format!("sip:{}", socket.local_addr().expect("bound")),
            Self::Http(listener) => format!("http://{}/lrn/{{called}}", listener.local_addr().expect("bound")),
            Self::Enum(socket) => format!("dns://{}/e164.example", socket.local_addr().expect("bound")),
        }
    }

    /// The next query about `number`, if one comes within `limit`.
    pub(super) fn query(&self, number: &str, limit: Duration) -> Option<Query<'_>> {
        match self {
            Self::Sip(socket) => {
                let start = format!("INVITE sip:+{number}@");
                let (from, invite) = receive(socket, limit, |bytes| bytes.starts_with(start.as_bytes()))?;
                Some(Query::Sip(socket, from, parse(&invite)))
            }
            Self::Http(listener) => {
                let asks = |stream: &TcpStream| {
                    let lines =
                        BufReader::new(stream).lines().map_while(Result::ok).take_while(|line| !line.is_empty());
                    lines.filter(|line| line.starts_with(&format!("GET /lrn/{number} "))).count() == 1
                };
                let mut found = None;
                holds_within(limit, || {
                    found = listener.incoming().map_while(Result::ok).find(asks);
                    found.is_some()
                });
                found.map(Query::Http)
            }
            Self::Enum(socket) => {
                let labels = number.bytes().rev().flat_map(|digit| [1, digit]);
                let question: Vec<u8> = labels.chain(*b"\x04e164\x07example\0\0\x23\0\x01").collect();
                let (from, query) = receive(socket, limit, |bytes| bytes[12..].starts_with(&question))?;
                Some(Query::Enum(socket, from, query[..12 + question.len()].to_vec()))
            }
        }
    }

    /// Whether the node sends a SIP request with this method.
    pub(super) fn receives(&self, method: &str) -> bool {
        matches!(self, Self::Sip(socket) if receive(socket, WAIT_TIMEOUT, |bytes| parse(bytes).is_request(method)).is_some())
    }
}

impl Query<'_> {
    /// Answers that the number is ported to [`LRN`].
    pub(super) fn ported(self) {
        self.answer(LRN);
    }

    /// Answers with `rn` as the routing number.
    pub(super) fn answer(self, rn: &str) {
        match self {
            Self::Sip(..) => self.respond(&format!("302 Moved\r\nContact: <sip:x;npdi;rn={rn}@h>")),
            Self::Http(mut stream) => {
                let body = format!(r#"{{"lrn": "{rn}"}}"#);
                let _ = write!(
                    stream,
                    "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{body}",
                    body.len()
                );
            }
            Self::Enum(socket, to, mut message) => {
                let length = |bytes: &[u8]| u8::try_from(bytes.len()).expect("short");
                let text = |text: &str| [&[length(text.as_bytes())][..], text.as_bytes()].concat();
                let regexp = format!(r"!^(.*)$!tel:\1;npdi;rn={rn}!");
                let data = [vec![0, 10, 0, 10], text("u"), text("E2U+pstn:tel"), text(&regexp), vec![0]].concat();
                // A response with one question and one answer, whose name points at the question's.
                message[2..12].copy_from_slice(&[0x85, 0x80, 0, 1, 0, 1, 0, 0, 0, 0]);
                message.extend([0xc0, 12, 0, 35, 0, 1, 0, 0, 0, 60, 0, length(&data)].iter().chain(&data));
                socket.send_to(&message, to).expect("sent");
            }
        }
    }

    /// Sends a SIP response. `head` is its status, and any further header lines.
    pub(super) fn respond(&self, head: &str) {
        let Self::Sip(socket, to, invite) = self else { return };
        socket.send_to(invite.response(head, "1", "").as_bytes(), to).expect("sent");
    }
}
