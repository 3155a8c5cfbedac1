//! The calling user agent of a test call. It talks only to its own node, over UDP.

use super::audio::{Audio, PACKET};
use super::message::{Addressing, Message};
use api::TestCallReport;
use call::CallId;
use rsip::{Method, StatusCode};
use schema::E164;
use sip::sdp::Session;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use tokio::net::UdpSocket;
use tokio::time::{Instant, interval};

/// The interval at which an unanswered request is sent again (T1 of RFC 3261 §17.1.1.1).
const RETRANSMIT: Duration = Duration::from_millis(500);
/// How long to wait for the response to a CANCEL or BYE.
const CLEARING: Duration = Duration::from_secs(5);
/// The size of the largest UDP datagram, and of the largest RTP or RTCP packet that is read.
const SIP_BYTES: usize = 65_535;
const RTP_BYTES: usize = 2048;

/// The call to place.
pub(super) struct Script {
    pub(super) called: E164,
    /// `None` calls anonymously.
    pub(super) caller: Option<E164>,
    /// How long to wait for the answer.
    pub(super) ring: Duration,
    /// How long to exchange audio.
    pub(super) talk: Duration,
    /// Whether RTCP reports come from the far end.
    pub(super) trusts_rtcp: bool,
}

/// The sockets of the user agent.
pub(super) struct Agent {
    node: SocketAddr,
    relay: relay::Handle,
    address: SocketAddr,
    sip: UdpSocket,
    rtp: UdpSocket,
    rtcp: UdpSocket,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Calling,
    Talking,
    Clearing,
    Over,
}

/// The state of the call.
struct Leg<'a> {
    agent: &'a Agent,
    script: &'a Script,
    invite: Addressing,
    started: Instant,
    phase: Phase,
    /// When the phase ends.
    until: Instant,
    dialog: Option<Addressing>,
    /// The request that has no response yet, and when it is sent next.
    pending: Option<(Vec<u8>, Instant)>,
    /// The relay's RTP port.
    media: Option<SocketAddr>,
    audio: Audio,
    id: Option<CallId>,
    report: TestCallReport,
}

impl Agent {
    /// Opens the sockets, on the address of the `node`'s listener.
    pub(super) async fn bind(node: SocketAddr, relay: relay::Handle) -> io::Result<Self> {
        let bind = || UdpSocket::bind((node.ip(), 0));
        let sip = bind().await?;
        Ok(Self { node, relay, address: sip.local_addr()?, sip, rtp: bind().await?, rtcp: bind().await? })
    }

    /// The source address of its SIP messages.
    pub(super) const fn address(&self) -> SocketAddr {
        self.address
    }

    /// Places the call and hangs up. Returns the node's ID of the call, and the measurements.
    pub(super) async fn call(&self, call_id: &str, script: &Script) -> io::Result<(Option<CallId>, TestCallReport)> {
        let (audio, started) = (Audio::new(), Instant::now());
        let invite = Addressing::new(self.address, self.node, script.caller, script.called, call_id);
        let request = invite.request(Method::Invite, Method::Invite, Some(self.sdp(&audio)?));
        let mut leg = Leg {
            agent: self,
            script,
            invite,
            started,
            phase: Phase::Calling,
            until: started + script.ring,
            dialog: None,
            pending: Some((request, started)),
            media: None,
            audio,
            id: None,
            report: TestCallReport::default(),
        };
        let (mut sip, mut rtp, mut rtcp) = (vec![0; SIP_BYTES], vec![0; RTP_BYTES], vec![0; RTP_BYTES]);
        let mut ticks = interval(PACKET);
        while leg.phase != Phase::Over {
            tokio::select! {
                _ = ticks.tick() => leg.tick().await?,
                received = self.sip.recv_from(&mut sip) => {
                    let (length, source) = received?;
                    if source == self.node && let Some(message) = Message::parse(&sip[..length]) {
                        leg.receive(&message).await?;
                    }
                }
                length = self.rtp.recv(&mut rtp) => leg.hear(&rtp[..length?]),
                length = self.rtcp.recv(&mut rtcp) => leg.hear(&rtcp[..length?]),
            }
        }
        let audio = leg.report.answer_ms.map(|_| leg.audio.result(script.trusts_rtcp));
        Ok((leg.id, TestCallReport { audio, ..leg.report }))
    }

    fn sdp(&self, audio: &Audio) -> io::Result<String> {
        let (rtp, rtcp) = (self.rtp.local_addr()?.port(), self.rtcp.local_addr()?.port());
        let host = format!("IN IP{} {}", if self.address.is_ipv4() { 4 } else { 6 }, self.address.ip());
        let (version, formats) = audio.formats();
        Ok(format!(
            "v=0\r\no=- {rtp} {version} {host}\r\ns=-\r\nc={host}\r\nt=0 0\r\n\
             m=audio {rtp} RTP/AVP {formats}\r\na=rtcp:{rtcp}\r\na=ptime:{}\r\n",
            PACKET.as_millis()
        ))
    }

    /// The local address of a relay port. Behind a NAT, the advertised one is not on this machine.
    fn media_address(&self, advertised: SocketAddr) -> SocketAddr {
        let bound = self.relay.bound_address(advertised);
        let is_local = |ip: IpAddr| std::net::UdpSocket::bind((ip, 0)).is_ok();
        if is_local(bound.ip()) { bound } else { SocketAddr::new(self.node.ip(), bound.port()) }
    }

    async fn send(&self, message: &[u8]) -> io::Result<()> {
        self.sip.send_to(message, self.node).await.map(drop)
    }
}

impl Leg<'_> {
    fn enter(&mut self, phase: Phase, lasts: Duration) {
        (self.phase, self.until) = (phase, Instant::now() + lasts);
    }

    fn elapsed_ms(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    /// Ends a phase whose time is up, and sends what is due.
    async fn tick(&mut self) -> io::Result<()> {
        let now = Instant::now();
        if now >= self.until {
            self.hang_up();
        }
        if let Some((request, due)) = self.pending.as_mut().filter(|(_, due)| *due <= Instant::now()) {
            *due = now + RETRANSMIT;
            self.agent.send(request).await?;
        }
        if let (Phase::Talking, Some(to)) = (self.phase, self.media) {
            // The report shows audio that does not get through.
            let _ = self.agent.rtp.send_to(&self.audio.next_packet(), to).await;
        }
        Ok(())
    }

    fn hang_up(&mut self) {
        let request = match (self.phase, &self.dialog) {
            (Phase::Clearing | Phase::Over, _) => return self.enter(Phase::Over, Duration::ZERO),
            (_, Some(dialog)) => dialog.request(Method::Bye, Method::Bye, None),
            (_, None) => self.invite.request(Method::Cancel, Method::Invite, None),
        };
        self.pending = Some((request, Instant::now()));
        self.enter(Phase::Clearing, CLEARING);
    }

    fn hear(&mut self, packet: &[u8]) {
        if self.phase == Phase::Talking {
            self.audio.receive(packet);
        }
    }

    async fn receive(&mut self, message: &Message) -> io::Result<()> {
        let sdp = message.sdp().and_then(|body| Session::from_bytes(body).ok());
        if let Some((_, stream)) = sdp.as_ref().and_then(Session::live_audio) {
            self.audio.choose(stream.payloads().map(|payload| payload.number));
            self.media = stream.rtp_address().map(|address| self.agent.media_address(address));
        }
        match (message.code(), message.method()) {
            (None, _) => self.answer(message).await?,
            (Some(code), Some(Method::Invite)) => self.on_invite_response(code, message).await?,
            (Some(200..), Some(Method::Bye)) => self.phase = Phase::Over,
            (Some(_), _) => {}
        }
        Ok(())
    }

    async fn on_invite_response(&mut self, code: u16, response: &Message) -> io::Result<()> {
        self.id = self.id.or_else(|| CallId::in_tag(response.to_tag()?.as_bytes()));
        if self.phase == Phase::Calling {
            self.pending = None;
        }
        if (101..300).contains(&code) {
            self.report.pdd_ms = self.report.pdd_ms.or(Some(self.elapsed_ms()));
        }
        if code < 200 {
            return Ok(());
        }
        self.report.sip_code.get_or_insert(code);
        let dialog = self.invite.after(response);
        if code >= 300 {
            self.phase = Phase::Over;
            return self.agent.send(&dialog.request(Method::Ack, Method::Invite, None)).await;
        }
        self.agent.send(&dialog.request(Method::Ack, Method::Ack, None)).await?;
        if self.dialog.is_none() {
            // The answer may have crossed our CANCEL. The test then goes on as if it had been in time.
            (self.dialog, self.pending) = (Some(dialog), None);
            self.report.answer_ms = Some(self.elapsed_ms());
            self.enter(Phase::Talking, self.script.talk);
        }
        Ok(())
    }

    async fn answer(&mut self, request: &Message) -> io::Result<()> {
        let method = request.method();
        let (status, has_sdp) = match method {
            Some(Method::Ack) => return Ok(()),
            Some(Method::Invite) => (StatusCode::OK, true),
            Some(Method::Update) => (StatusCode::OK, request.sdp().is_some()),
            Some(Method::Bye | Method::Info | Method::Options) => (StatusCode::OK, false),
            Some(_) | None => (StatusCode::Other(501, "Not Implemented".into()), false),
        };
        if method == Some(Method::Bye) {
            self.phase = Phase::Over;
        }
        let sdp = has_sdp.then(|| self.agent.sdp(&self.audio)).transpose()?;
        self.agent.send(&self.invite.response(request, status, sdp)).await
    }
}
