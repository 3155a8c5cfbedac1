//! The calling user agent. It talks to one node, over UDP.

use crate::audio::{Audio, Measurements, PACKET_TIME};
use crate::message::{Message, SipRequestAddressing};
use rsip::{Method, StatusCode};
use sip::sdp::SessionDescription;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use tokio::net::UdpSocket;
use tokio::time::{Instant, interval};

/// The interval at which an unanswered request is sent again (T1 of RFC 3261 §17.1.1.1).
const SIP_RETRANSMIT_INTERVAL: Duration = Duration::from_millis(500);
/// How long to wait for the response to a CANCEL or BYE.
const CLEARING_TIMEOUT: Duration = Duration::from_secs(5);
/// The size of the largest UDP datagram, and of the largest RTP or RTCP packet that is read.
const MAX_SIP_DATAGRAM_BYTES: usize = 65_535;
const MAX_RTP_PACKET_BYTES: usize = 2048;
/// Expedited forwarding (RFC 3246) as a traffic class. Phones use it, so the test shares their queue.
const TRAFFIC_CLASS_EF: u32 = 46 << 2;

/// Digest credentials.
#[derive(Clone)]
pub struct DigestCredentials {
    /// The user name.
    pub username: String,
    /// The password.
    pub password: String,
}

/// The call to place.
#[derive(Clone)]
pub struct Script {
    /// The Request-URI.
    pub called: String,
    /// The URI in From; `None` calls anonymously.
    pub caller: Option<String>,
    /// The answer to a challenge.
    pub login: Option<DigestCredentials>,
    /// How long to wait for the answer.
    pub ring: Duration,
    /// How long to measure the audio. DTMF takes up to three seconds more.
    pub talk: Duration,
    /// Whether RTCP reports come from the far end.
    pub trusts_rtcp: bool,
}

/// The course of a call.
#[derive(Clone, Debug, Default)]
pub struct Outcome {
    /// The node's To tag.
    pub tag: Option<String>,
    /// The final status of the INVITE.
    pub sip_code: Option<u16>,
    /// The time to the first ringing, progress or answer.
    pub pdd_ms: Option<u64>,
    /// The time to the answer.
    pub answer_ms: Option<u64>,
    /// The audio of an answered call that has ended.
    pub audio: Option<Measurements>,
}

/// The sockets of the user agent.
pub struct Agent {
    node: SocketAddr,
    locate: Box<dyn Fn(SocketAddr) -> SocketAddr + Send + Sync>,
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

/// A call in progress.
pub struct Leg {
    agent: Agent,
    script: Script,
    invite: SipRequestAddressing,
    started: Instant,
    phase: Phase,
    /// When the phase ends, unless it is `Talking`.
    until: Instant,
    dialog: Option<SipRequestAddressing>,
    /// The request that has no response yet, and when it is sent next.
    pending: Option<(Vec<u8>, Instant)>,
    /// The relay's RTP and RTCP ports.
    media: Option<[SocketAddr; 2]>,
    audio: Audio,
    outcome: Outcome,
}

impl Agent {
    /// Opens the sockets on the address `local`. `locate` maps a media address in the `node`'s SDP to the one to use.
    ///
    /// # Errors
    /// A socket cannot be opened.
    pub async fn bind(
        local: IpAddr,
        node: SocketAddr,
        locate: impl Fn(SocketAddr) -> SocketAddr + Send + Sync + 'static,
    ) -> io::Result<Self> {
        let bind = || UdpSocket::bind((local, 0));
        let (sip, rtp, rtcp) = (bind().await?, bind().await?, bind().await?);
        match local {
            IpAddr::V4(_) => socket2::SockRef::from(&rtp).set_tos_v4(TRAFFIC_CLASS_EF)?,
            IpAddr::V6(_) => socket2::SockRef::from(&rtp).set_tclass_v6(TRAFFIC_CLASS_EF)?,
        }
        Ok(Self { node, locate: Box::new(locate), address: sip.local_addr()?, sip, rtp, rtcp })
    }

    /// The source address of its SIP messages.
    #[must_use]
    pub const fn address(&self) -> SocketAddr {
        self.address
    }

    /// Places the call, and returns when it is answered or has failed. [`Leg::finish`] must follow at once.
    ///
    /// # Errors
    /// A socket has failed.
    pub async fn dial(self, call_id: &str, script: Script) -> io::Result<Leg> {
        let started = Instant::now();
        let mut leg = Leg {
            invite: SipRequestAddressing::new(self.address, script.caller.as_deref(), &script.called, call_id),
            agent: self,
            started,
            phase: Phase::Calling,
            until: started + script.ring,
            dialog: None,
            pending: None,
            media: None,
            audio: Audio::new(script.talk),
            outcome: Outcome::default(),
            script,
        };
        leg.queue_invite()?;
        leg.run_until(Phase::Talking).await?;
        Ok(leg)
    }

    fn sdp(&self, audio: &Audio) -> io::Result<String> {
        Ok(audio.sdp(self.rtp.local_addr()?, self.rtcp.local_addr()?.port()))
    }

    async fn send(&self, message: &[u8]) -> io::Result<()> {
        self.sip.send_to(message, self.node).await.map(drop)
    }
}

impl Leg {
    /// The course of the call so far.
    #[must_use]
    pub const fn outcome(&self) -> &Outcome {
        &self.outcome
    }

    /// Exchanges audio and digits, and hangs up.
    ///
    /// # Errors
    /// A socket has failed.
    pub async fn finish(mut self) -> io::Result<Outcome> {
        self.run_until(Phase::Over).await?;
        let audio = self.outcome.answer_ms.map(|_| self.audio.result(self.script.trusts_rtcp));
        Ok(Outcome { audio, ..self.outcome })
    }

    async fn run_until(&mut self, phase: Phase) -> io::Result<()> {
        let (mut sip, mut rtp, mut rtcp) =
            (vec![0; MAX_SIP_DATAGRAM_BYTES], vec![0; MAX_RTP_PACKET_BYTES], vec![0; MAX_RTP_PACKET_BYTES]);
        let mut ticks = interval(PACKET_TIME);
        while ![phase, Phase::Over].contains(&self.phase) {
            tokio::select! {
                _ = ticks.tick() => self.tick().await?,
                received = self.agent.sip.recv_from(&mut sip) => {
                    let (length, source) = received?;
                    if source == self.agent.node {
                        self.receive(&sip[..length]).await?;
                    }
                }
                length = self.agent.rtp.recv(&mut rtp) => self.hear(&rtp[..length?]),
                length = self.agent.rtcp.recv(&mut rtcp) => self.hear(&rtcp[..length?]),
            }
        }
        Ok(())
    }

    fn queue_invite(&mut self) -> io::Result<()> {
        let request = self.invite.request(Method::Invite, Method::Invite, Some(self.agent.sdp(&self.audio)?));
        self.pending = Some((request, Instant::now()));
        Ok(())
    }

    fn enter(&mut self, phase: Phase, lasts: Duration) {
        (self.phase, self.until) = (phase, Instant::now() + lasts);
    }

    fn elapsed_ms(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    /// Ends a phase whose time is up, and sends what is due.
    async fn tick(&mut self) -> io::Result<()> {
        let now = Instant::now();
        let is_over = if self.phase == Phase::Talking { self.audio.is_finished() } else { now >= self.until };
        if is_over {
            self.hang_up();
        }
        if let Some((request, due)) = self.pending.as_mut().filter(|(_, due)| *due <= Instant::now()) {
            *due = now + SIP_RETRANSMIT_INTERVAL;
            self.agent.send(request).await?;
        }
        if self.phase != Phase::Talking {
            return Ok(());
        }
        let packets = [Some(self.audio.next_packet()), self.audio.next_report(self.started.elapsed())];
        for (index, socket) in [&self.agent.rtp, &self.agent.rtcp].into_iter().enumerate() {
            if let (Some(packet), Some(to)) = (&packets[index], self.media) {
                // The report shows audio that does not get through.
                let _ = socket.send_to(packet, to[index]).await;
            }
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
        self.enter(Phase::Clearing, CLEARING_TIMEOUT);
    }

    fn hear(&mut self, packet: &[u8]) {
        if self.phase == Phase::Talking {
            self.audio.receive(self.started.elapsed(), packet);
        }
    }

    async fn receive(&mut self, datagram: &[u8]) -> io::Result<()> {
        let Some(message) = &Message::parse(datagram) else { return Ok(()) };
        let sdp = message.sdp().and_then(|body| SessionDescription::from_bytes(body).ok());
        if let Some((_, stream)) = sdp.as_ref().and_then(SessionDescription::live_audio) {
            let events =
                stream.payloads().find(|it| it.name.eq_ignore_ascii_case("telephone-event") && it.clock == 8000);
            self.audio.choose(stream.payloads().map(|payload| payload.number), events.map(|events| events.number));
            let ports = stream.rtp_address().zip(stream.rtcp_address(false));
            self.media = ports.map(|(rtp, rtcp)| [rtp, rtcp].map(&self.agent.locate));
        }
        match (message.code(), message.method()) {
            (None, _) => self.answer(message).await?,
            (Some(code), Some(Method::Invite)) if !self.invite.is_current(message) || self.authorize(datagram)? => {
                if code >= 300 {
                    self.agent.send(&self.invite.after(message).request(Method::Ack, Method::Invite, None)).await?;
                }
            }
            (Some(code), Some(Method::Invite)) => self.on_invite_response(code, message).await?,
            (Some(200..), Some(Method::Bye)) => self.phase = Phase::Over,
            (Some(_), _) => {}
        }
        Ok(())
    }

    /// Repeats the INVITE with credentials if `response` is its first challenge. Returns whether it did.
    fn authorize(&mut self, response: &[u8]) -> io::Result<bool> {
        let login = self.script.login.as_ref().filter(|_| self.phase == Phase::Calling);
        let invite = login.and_then(|login| self.invite.authorized(response, &login.username, &login.password));
        let Some(invite) = invite else { return Ok(false) };
        self.invite = invite;
        self.queue_invite().map(|()| true)
    }

    async fn on_invite_response(&mut self, code: u16, response: &Message) -> io::Result<()> {
        self.outcome.tag = self.outcome.tag.take().or_else(|| response.to_tag().map(str::to_owned));
        if self.phase == Phase::Calling {
            self.pending = None;
        }
        if (101..300).contains(&code) {
            self.outcome.pdd_ms = self.outcome.pdd_ms.or(Some(self.elapsed_ms()));
        }
        if code < 200 {
            return Ok(());
        }
        self.outcome.sip_code.get_or_insert(code);
        let dialog = self.invite.after(response);
        if code >= 300 {
            self.phase = Phase::Over;
            return self.agent.send(&dialog.request(Method::Ack, Method::Invite, None)).await;
        }
        self.agent.send(&dialog.request(Method::Ack, Method::Ack, None)).await?;
        if self.dialog.is_none() {
            // The answer may have crossed our CANCEL. The test then goes on as if it had been in time.
            (self.dialog, self.pending) = (Some(dialog), None);
            self.outcome.answer_ms = Some(self.elapsed_ms());
            self.phase = Phase::Talking;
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
        if let Some((digit, sequence)) = request.digit().zip(request.sequence()) {
            self.audio.digits.receive(sequence, digit);
        }
        if method == Some(Method::Bye) {
            self.phase = Phase::Over;
        }
        let sdp = has_sdp.then(|| self.agent.sdp(&self.audio)).transpose()?;
        self.agent.send(&self.invite.response(request, status, sdp)).await
    }
}
