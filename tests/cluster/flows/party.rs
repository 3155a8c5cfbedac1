//! A user agent behind a NAT with address-dependent filtering (RFC 4787 §5): it takes datagrams only from hosts that it
//! has sent to, and no connections.

use std::collections::BTreeSet;
use std::io::{Read as _, Write as _};
use std::net::{IpAddr, SocketAddr, TcpStream, UdpSocket};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use sip::frame::{Frame, Framer};
use sip::{Builder, Message, Method, Name};
use tests::agent::digest;
use tests::process::wait_until;

const WAIT: Duration = Duration::from_secs(15);
const POLL: Duration = Duration::from_millis(5);

/// The transport.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Via {
    Udp,
    Tcp,
}

/// Answers every request with 200, on a thread that ends when this is dropped.
pub(super) struct Party(Arc<Mutex<State>>);

struct State {
    user: String,
    via: Via,
    contact: SocketAddr,
    socket: UdpSocket,
    stream: Option<(TcpStream, Framer)>,
    /// The hosts that its NAT admits.
    admitted: BTreeSet<IpAddr>,
    cseq: u32,
    /// Method and CSeq number of each request that has arrived.
    requests: BTreeSet<(&'static str, u32)>,
    responses: Vec<Message>,
    rings: bool,
    ringing: Option<(Message, SocketAddr)>,
}

impl Party {
    /// With a private address in its Contact.
    pub(super) fn behind_nat(host: IpAddr, user: &str, via: Via) -> Self {
        Self::with_contact(host, user, via, ([192, 168, 7, 20], 5060).into())
    }

    pub(super) fn with_contact(host: IpAddr, user: &str, via: Via, contact: SocketAddr) -> Self {
        let socket = UdpSocket::bind((host, 0)).expect("a free port");
        socket.set_nonblocking(true).expect("settable");
        let state = Arc::new(Mutex::new(State {
            user: user.to_owned(),
            via,
            contact,
            socket,
            stream: None,
            admitted: BTreeSet::new(),
            cseq: 0,
            requests: BTreeSet::new(),
            responses: Vec::new(),
            rings: false,
            ringing: None,
        }));
        let weak = Arc::downgrade(&state);
        std::thread::spawn(move || {
            while let Some(state) = weak.upgrade() {
                state.lock().expect("no panic").poll();
                std::thread::sleep(POLL);
            }
        });
        Self(state)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("no panic")
    }

    /// How many different requests of a method have arrived.
    pub(super) fn count(&self, method: &str) -> usize {
        self.state().requests.iter().filter(|(seen, _)| *seen == method).count()
    }

    /// Opens a new connection to a node, if it speaks TCP.
    pub(super) fn connect(&self, node: &str) {
        let mut state = self.state();
        if state.via == Via::Udp {
            return;
        }
        let from = SocketAddr::new(state.socket.local_addr().expect("bound").ip(), 0);
        // The standard library cannot bind before it connects.
        let connected =
            tokio::runtime::Builder::new_current_thread().enable_io().build().expect("a runtime").block_on(async {
                let socket = tokio::net::TcpSocket::new_v4()?;
                socket.bind(from)?;
                socket.connect(node.parse().expect("an address")).await?.into_std()
            });
        state.stream = Some((connected.expect("the node listens"), Framer::default()));
    }

    /// Registers its line, whose password is `NAME-secret`.
    #[track_caller]
    pub(super) fn register(&self, node: &str) {
        self.connect(node);
        let (uri, user) = (format!("sip:{node}"), self.state().user.clone());
        let to = format!("<sip:{user}@tandem.test>");
        let challenge = self.ask(Method::Register, &uri, &to, node, None);
        let md5 = challenge.lines(Name::WwwAuthenticate).find(|line| !line.contains("SHA-256")).expect("a challenge");
        let credentials = digest::answer(md5, &user, &format!("{user}-secret"), "REGISTER", &uri);
        assert_eq!(self.ask(Method::Register, &uri, &to, node, Some(&credentials)).code(), Some(200));
    }

    /// Places a call without credentials, and acknowledges its answer.
    #[track_caller]
    pub(super) fn dial(&self, node: &str, number: &str) {
        self.connect(node);
        let uri = format!("sip:{number}@{node}");
        let answer = self.ask(Method::Invite, &uri, &format!("<{uri}>"), node, None);
        assert_eq!(answer.code(), Some(200));
        let (target, to) = (answer.contact().expect("a Contact").uri, answer.get(Name::To).expect("a To"));
        let mut state = self.state();
        let ack = state.request(Method::Ack, target, to).finish();
        state.send(&ack, node.parse().expect("an address"));
    }

    /// The next call rings until [`Self::answer`].
    pub(super) fn let_ring(&self) {
        self.state().rings = true;
    }

    pub(super) fn answer(&self) {
        let mut state = self.state();
        let (invite, from) = state.ringing.take().expect("it rings");
        state.respond(&invite, 200, from);
    }

    /// The final response.
    #[track_caller]
    fn ask(&self, method: Method, uri: &str, to: &str, node: &str, credentials: Option<&str>) -> Message {
        let mut state = self.state();
        state.cseq += 1;
        let (mut request, cseq, via) = (state.request(method, uri, to), state.cseq, state.via);
        if let Some(credentials) = credentials {
            request.add(Name::Authorization, credentials);
        }
        let mut request = Some(state.finish(request, method));
        drop(state);
        let is_final = |it: &&Message| it.code() >= Some(200) && it.cseq().is_some_and(|it| it.number == cseq);
        let (mut response, mut resend) = (None, std::time::Instant::now());
        wait_until("a final response", WAIT, || {
            let mut state = self.state();
            if let Some(bytes) = request.clone().filter(|_| std::time::Instant::now() >= resend) {
                state.send(&bytes, node.parse().expect("an address"));
                resend += Duration::from_millis(500);
                request.take_if(|_| via == Via::Tcp);
            }
            response = state.responses.iter().find(is_final).cloned();
            response.is_some()
        });
        response.expect("it has come")
    }
}

impl State {
    const fn transport(&self) -> sip::Transport {
        match self.via {
            Via::Udp => sip::Transport::Udp,
            Via::Tcp => sip::Transport::Tcp,
        }
    }

    fn request(&self, method: Method, uri: &str, to: &str) -> Builder {
        let (Self { user, contact, cseq, .. }, name) = (self, method.token());
        let via = format!("SIP/2.0/{} {contact};branch=z9hG4bK{user}{name}{cseq};rport", self.transport().via_token());
        Builder::request(method, uri)
            .header(Name::Via, via)
            .header(Name::MaxForwards, 70)
            .header(Name::From, format_args!("<sip:{user}@tandem.test>;tag=nat"))
            .header(Name::To, to)
            .header(Name::CallId, format_args!("nat-{user}"))
            .header(Name::CSeq, format_args!("{cseq} {name}"))
    }

    fn finish(&self, message: Builder, method: Method) -> Bytes {
        let Self { user, contact, .. } = self;
        let message = message
            .header(Name::Contact, format_args!("<sip:{user}@{contact};transport={}>", self.transport().param()));
        if method != Method::Invite {
            return message.finish();
        }
        let host = self.socket.local_addr().expect("bound").ip();
        let sdp =
            format!("v=0\r\no=- 1 1 IN IP4 {host}\r\ns=-\r\nc=IN IP4 {host}\r\nt=0 0\r\nm=audio 4000 RTP/AVP 0 8\r\n");
        message.finish_with("application/sdp", sdp.as_bytes())
    }

    fn respond(&mut self, request: &Message, code: u16, to: SocketAddr) {
        let method = if code == 200 { request.method() } else { Method::Other };
        let response = self.finish(Builder::response(request, code, None, "nat"), method);
        self.send(&response, to);
    }

    /// A message that cannot be sent is lost, as on a network.
    fn send(&mut self, bytes: &[u8], to: SocketAddr) {
        if let Some((stream, _)) = &mut self.stream {
            let _ = stream.write_all(bytes);
        } else {
            self.admitted.insert(to.ip());
            let _ = self.socket.send_to(bytes, to);
        }
    }

    fn poll(&mut self) {
        let (mut buffer, mut arrived) = ([0; 8192], Vec::new());
        while let Ok((length, from)) = self.socket.recv_from(&mut buffer) {
            if self.admitted.contains(&from.ip()) {
                arrived.push((Bytes::copy_from_slice(&buffer[..length]), from));
            }
        }
        if let Some((stream, framer)) = &mut self.stream
            && let (Ok(length), Ok(from)) = (stream.read(&mut buffer), stream.peer_addr())
        {
            framer.push(&buffer[..length]);
            while let Ok(Some(frame)) = framer.next_frame() {
                if let Frame::Message(bytes) = frame {
                    arrived.push((bytes, from));
                }
            }
        }
        for (bytes, from) in arrived {
            self.receive(Message::parse(bytes).expect("the node writes valid SIP"), from);
        }
    }

    fn receive(&mut self, message: Message, from: SocketAddr) {
        if !message.is_request() {
            return self.responses.push(message);
        }
        let method = message.method();
        self.requests.insert((method.token(), message.cseq().expect("a CSeq").number));
        if method == Method::Invite && std::mem::take(&mut self.rings) {
            self.respond(&message, 180, from);
            self.ringing = Some((message, from));
        } else if method != Method::Ack {
            self.respond(&message, 200, from);
        }
    }
}
