//! A SIP peer for failover tests: a trunk, phone or PBX over UDP, TCP, TLS or WebSocket, with RTP.
//!
//! Unlike [`crate::Agent`] it keeps a registration and records when audio arrives, so a test can judge a
//! call as its parties experience it. It shares no code with the switch. Its SIP messages are logged to `NAME.sip`.

mod media;
mod registration;
mod script;

use std::net::{Ipv4Addr, SocketAddr};
use std::time::{Duration, Instant};

pub use sip_agent::Transport;
use sip_agent::{Endpoint, UserAgent};

use super::Host;
use crate::Lab;
use crate::process::wait_until;
use crate::tables::PORT;
use registration::Registration;
use script::PeerScript;

/// The SIP domain of all peers.
const DOMAIN: &str = "tandem.example";

/// What a registered peer does when its server fails.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Recovery {
    /// Nothing.
    Never,
    /// It sends OPTIONS every 2 s. If one is unanswered for 2 s, or the connection closes, it registers at the next
    /// server.
    NextServer,
    /// It reconnects to the same server when the connection closes, and waits this long after each failed attempt.
    Retry(Duration),
}

/// The configuration of a peer.
#[derive(Clone, Debug)]
pub struct Profile {
    /// Its user name, which is also its password.
    pub name: String,
    /// Its own address. A TCP peer with port 5060 accepts connections there and names it in its Contact.
    pub address: SocketAddr,
    /// How it sends SIP. Nodes listen on port 5060 (UDP, TCP), 5061 (TLS) and 8080 (WebSocket).
    pub transport: Transport,
    /// The nodes that it knows, the preferred one first.
    pub servers: Vec<Ipv4Addr>,
    /// `None` for a trunk that does not register.
    pub recovery: Option<Recovery>,
}

/// The state of a call at one party.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CallState {
    /// Its INVITE has no final response yet.
    Ringing,
    /// Established.
    Up,
    /// It ended unanswered, with this status.
    Failed(u16),
    /// This party sent BYE.
    HungUp,
    /// This party received BYE.
    ByeReceived,
}

/// What one party knows of a call.
#[derive(Clone, Debug)]
pub struct Call {
    /// The test's name for the call, which both parties know and which every RTP packet carries.
    pub label: String,
    /// The Call-ID of this leg.
    pub call_id: String,
    /// Its state.
    pub state: CallState,
    /// When it was answered.
    pub answered: Option<Instant>,
    /// When each RTP packet of the other party arrived.
    pub audio: Vec<Instant>,
}

impl Call {
    /// Whether the call is up and audio has arrived within the last second.
    pub fn has_audio(&self) -> bool {
        self.state == CallState::Up && self.audio.last().is_some_and(|last| last.elapsed() < Duration::from_secs(1))
    }

    /// The longest gap in the audio that ended after `since`, to within one packet interval of 0.1 s.
    pub fn silence(&self, since: Instant) -> Duration {
        let times: Vec<Instant> = self.answered.into_iter().chain(self.audio.iter().copied()).collect();
        let gaps = times.windows(2).filter(|pair| pair[1] > since).map(|pair| pair[1] - pair[0]);
        gaps.max().unwrap_or_default().saturating_sub(media::PACKET_INTERVAL)
    }
}

/// A running peer. It answers every call, and stops without a BYE when it is dropped.
pub struct Peer {
    host: Host,
    agent: UserAgent<PeerScript>,
}

impl Peer {
    /// Starts a peer on a host. Over TLS it trusts the CA of the lab's nodes.
    pub fn start(lab: &Lab, host: &Host, profile: &Profile) -> Self {
        let (log, ca) = (lab.path(&format!("{}.sip", profile.name)), lab.path("certs/ca.pem"));
        let agent = host.enter(|| {
            let mut endpoint = Endpoint::bind(profile.address, &profile.name).expect("the peer's address is free");
            endpoint.routes_by_contact = true;
            endpoint.sockets.log_to(&log).expect("the lab's directory is writable");
            if profile.transport == Transport::Tcp && profile.address.port() == PORT {
                endpoint.sockets.listen().expect("the peer's address is free");
            }
            let registration = profile.recovery.map(|recovery| Registration::new(&mut endpoint, profile, recovery, ca));
            UserAgent::start(endpoint, PeerScript::new(&profile.name, registration))
        });
        Self { host: host.clone(), agent }
    }

    /// Registers at its preferred server and waits for the 200. A trunk does nothing.
    #[track_caller]
    pub fn register(&self) {
        self.agent.with(|_, calls| calls.registration.iter_mut().for_each(Registration::restart));
        wait_until("the peer is registered", Duration::from_secs(20), || self.is_registered());
    }

    /// Opens a TLS connection to a server and keeps it. Further calls use it.
    pub fn connect_tls(&self, lab: &Lab, server: Ipv4Addr) {
        let (own, ca) = (self.agent.with(|endpoint, _| endpoint.sockets.address().ip()), lab.path("certs/ca.pem"));
        let connection = self.host.enter(|| sip_agent::Connection::tls(own, (server, 5061).into(), &ca));
        let connection = connection.expect("the node listens");
        self.agent.with(|endpoint, _| endpoint.outbound = Some(endpoint.sockets.add(connection)));
    }

    /// Puts the public address of its NAT in Via and Contact, as PJSIP does.
    pub fn advertise(&self, public: Ipv4Addr) {
        self.agent.with(|endpoint, _| endpoint.advertised = Some((public, endpoint.sockets.address().port()).into()));
    }

    /// Whether it believes that it is registered. A trunk always does.
    pub fn is_registered(&self) -> bool {
        self.agent.with(|_, calls| calls.registration.as_ref().is_none_or(Registration::is_registered))
    }

    /// Calls a number through the server at which it is registered; a trunk uses `server`. The callee rings for `ring`.
    pub fn dial(&self, label: &str, number: &str, server: Ipv4Addr, ring: Duration) {
        self.invite(label, number, server, &format!("X-Ring-Ms: {}", ring.as_millis()));
    }

    /// Joins the call of another `party` (RFC 3911). Mixed audio is not recorded.
    pub fn join(&self, label: &str, party: &Self, server: Ipv4Addr) {
        let (_, dialog) = party.agent.with(|endpoint, calls| calls.dialogs(endpoint, label)).remove(0);
        self.invite(label, "join", server, &format!("Join: {dialog}"));
    }

    fn invite(&self, label: &str, number: &str, server: Ipv4Addr, header: &str) {
        self.host.enter(|| self.agent.with(|endpoint, calls| calls.dial(endpoint, label, number, server, header)));
    }

    /// Connects the other parties of its two legs with this label, in an attended transfer (RFC 5589 §7).
    pub fn transfer(&self, label: &str) {
        self.agent.with(|endpoint, calls| {
            let [(first, _), (_, second)] = &calls.dialogs(endpoint, label)[..] else { panic!("two legs are needed") };
            let replaces = second.replace('@', "%40").replace(';', "%3B").replace('=', "%3D");
            endpoint.request(*first, "REFER", &format!("Refer-To: <sip:target@{DOMAIN}?Replaces={replaces}>\r\n"), "");
        });
    }

    /// Sends BYE on every established leg of a call.
    pub fn hang_up(&self, label: &str) {
        self.agent.with(|endpoint, calls| calls.hang_up(endpoint, label));
    }

    /// The legs of a call, oldest first. A callee has several if the switch placed the call again.
    pub fn legs(&self, label: &str) -> Vec<Call> {
        self.agent.with(|_, calls| calls.labelled(label).cloned().collect())
    }

    /// Whether a leg of this call [has audio](Call::has_audio).
    pub fn hears(&self, label: &str) -> bool {
        self.agent.with(|_, calls| calls.labelled(label).any(Call::has_audio))
    }
}
