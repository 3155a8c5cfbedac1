//! Many phones register at the same moment, as after an outage, while calls go on.

use std::cmp::Reverse;
use std::collections::{BTreeSet, BinaryHeap};
use std::fmt::Write as _;
use std::net::UdpSocket;
use std::time::{Duration, Instant};

use tests::Lab;
use tests::agent::digest;
use tests::process::report;

use super::{Trial, assert_unharmed};

/// The phones share this many addresses, from host number [`FIRST_HOST`] on.
const HOSTS: usize = 200;
const FIRST_HOST: usize = 30;
const T1: Duration = Duration::from_millis(500);
const T2: Duration = Duration::from_secs(4);
const LIMIT: Duration = Duration::from_secs(60);

/// A phone that retransmits as RFC 3261 §17.1.2.2 says, and obeys Retry-After.
#[derive(Clone)]
struct Phone {
    cseq: u32,
    authorization: String,
    /// When it sends next; `None` once it is registered.
    due: Option<Instant>,
    interval: Duration,
}

struct Storm {
    node: String,
    sockets: Vec<UdpSocket>,
    phones: Vec<Phone>,
    timers: BinaryHeap<Reverse<(Instant, usize)>>,
    /// The expiry granted to each registered phone, in seconds.
    granted: Vec<u32>,
    rejected: usize,
}

impl Storm {
    fn new(lab: &Lab, node: String, phones: usize) -> Self {
        let bind = |host| {
            let socket = UdpSocket::bind((lab.host(u8::try_from(host).expect("a host")), 0)).expect("a port");
            socket.set_nonblocking(true).expect("a socket");
            socket
        };
        let now = Instant::now();
        Self {
            node,
            sockets: (FIRST_HOST..FIRST_HOST + HOSTS).map(bind).collect(),
            phones: vec![Phone { cseq: 1, authorization: String::new(), due: Some(now), interval: T1 }; phones],
            timers: (0..phones).map(|index| Reverse((now, index))).collect(),
            granted: Vec::new(),
            rejected: 0,
        }
    }

    /// Sends the requests that are due, and handles the responses that have arrived.
    fn turn(&mut self) {
        let now = Instant::now();
        while let Some(Reverse((due, index))) = self.timers.peek().copied().filter(|timer| timer.0.0 <= now) {
            self.timers.pop();
            if self.phones[index].due == Some(due) {
                self.send(index);
            }
        }
        let mut buffer = [0; 2_048];
        for socket in 0..HOSTS {
            while let Ok(length) = self.sockets[socket].recv(&mut buffer) {
                self.receive(&String::from_utf8_lossy(&buffer[..length]));
            }
        }
    }

    fn send(&mut self, index: usize) {
        let (socket, node) = (&self.sockets[index % HOSTS], &self.node);
        let (own, Phone { cseq, authorization, interval, .. }) =
            (socket.local_addr().expect("bound"), &self.phones[index]);
        let request = format!(
            "REGISTER sip:{node} SIP/2.0\r\nVia: SIP/2.0/UDP {own};branch=z9hG4bK{index}x{cseq}\r\nMax-Forwards: 70\r\n\
             From: <sip:p{index}@{node}>;tag=1\r\nTo: <sip:p{index}@{node}>\r\nCall-ID: {index}\r\n\
             CSeq: {cseq} REGISTER\r\nContact: <sip:p{index}@{own}>\r\n{authorization}Content-Length: 0\r\n\r\n"
        );
        // A full buffer loses the datagram, as a network would.
        let _ = socket.send_to(request.as_bytes(), node);
        self.schedule(index, *interval, T2.min(*interval * 2));
    }

    fn schedule(&mut self, index: usize, after: Duration, interval: Duration) {
        let due = Instant::now() + after;
        (self.phones[index].due, self.phones[index].interval) = (Some(due), interval);
        self.timers.push(Reverse((due, index)));
    }

    fn receive(&mut self, response: &str) {
        let number = |after: &str| -> Option<u32> {
            response.split_once(after)?.1.split(|sign: char| !sign.is_ascii_digit()).next()?.parse().ok()
        };
        // The node also sends keepalives.
        let Some(code) = response.strip_prefix("SIP/2.0 ").map(|rest| &rest[..3]) else { return };
        let index = number("Call-ID: ").expect("a Call-ID") as usize;
        let phone = &mut self.phones[index];
        if phone.due.is_none() || number("CSeq: ") != Some(phone.cseq) {
            return;
        }
        phone.cseq += 1;
        match code {
            "200" => {
                phone.due = None;
                self.granted.push(number(";expires=").expect("an expiry"));
            }
            "401" => {
                let uri = format!("sip:{}", self.node);
                let answer = digest::answer(response, &format!("p{index}"), "storm-secret", "REGISTER", &uri);
                phone.authorization = format!("Authorization: {answer}\r\n");
                self.schedule(index, Duration::ZERO, T1);
            }
            "503" => {
                self.rejected += 1;
                self.schedule(index, Duration::from_secs(number("Retry-After: ").expect("Retry-After").into()), T1);
            }
            _ => panic!("{response}"),
        }
    }
}

fn register_at_once(phones: usize) {
    let lab = Lab::alone();
    let users = (0..phones).fold(String::new(), |mut text, index| {
        let _ = writeln!(text, "[[user]]\nname = \"p{index}\"\naccount = \"acme\"\npassword = \"storm-secret\"");
        text
    });
    let trial = Trial::start(&lab, &users);
    let bystander = trial.bystander();
    let (began, mut storm) = (Instant::now(), Storm::new(&lab, trial.node.sip(), phones));
    let _ = load::pin_to_core(1);
    while storm.granted.len() < phones {
        assert!(began.elapsed() < LIMIT, "only {} of {phones} phones registered", storm.granted.len());
        storm.turn();
        std::thread::sleep(Duration::from_millis(2));
    }
    report(&format!("{phones} phones registered in {:.1?}, with {} rejections", began.elapsed(), storm.rejected));
    assert_unharmed(bystander);
    let expiries: BTreeSet<u32> = storm.granted.into_iter().collect();
    assert!(expiries.len() > 80 && expiries.iter().all(|seconds| (3_200..=3_600).contains(seconds)), "{expiries:?}");
}

#[test]
fn three_thousand_phones_register_at_once() {
    register_at_once(3_000);
}

#[test]
#[ignore = "needs a release build: make figures"]
fn figure_fifty_thousand_phones_register_at_once() {
    register_at_once(50_000);
}
