//! A SIP peer for failover tests: a trunk, phone or PBX over UDP, TCP, TLS or WebSocket, with RTP.
//!
//! Unlike [`crate::Agent`] it retransmits, keeps a registration, and records when audio arrives, so a test can judge a
//! call as its parties experience it. It shares no code with the switch. Its SIP messages are logged to `NAME.sip`.

mod dialogs;
mod media;
mod registration;
mod sockets;

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use super::Host;
use crate::Lab;
use crate::process::wait_until;
use dialogs::UserAgent;
use registration::Registration;
use sockets::Sockets;

/// How often the peer's thread polls its sockets and timers.
const TICK: Duration = Duration::from_millis(20);

/// How a peer sends SIP. Nodes listen on port 5060 (UDP, TCP), 5061 (TLS) and 8080 (WebSocket).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "the names of the protocols")]
pub enum Transport {
    Udp,
    Tcp,
    Tls,
    WebSocket,
}

/// What a registered peer does when its server fails.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Recovery {
    /// Nothing.
    Never,
    /// It sends OPTIONS every 2 s. If one is unanswered for 2 s, or the connection closes, it registers at the next server.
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
    /// How it sends SIP.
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
        gaps.max().unwrap_or_default().saturating_sub(media::INTERVAL)
    }
}

struct State {
    agent: UserAgent,
    registration: Option<Registration>,
}

/// A running peer. It answers every call, and stops without a BYE when it is dropped.
pub struct Peer {
    host: Host,
    state: Arc<Mutex<State>>,
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Peer {
    /// Starts a peer on a host. Over TLS it trusts the CA of the lab's nodes.
    pub fn start(lab: &Lab, host: &Host, profile: &Profile) -> Self {
        let agent = UserAgent::new(profile, host.enter(|| Sockets::bind(lab, profile)));
        let registration = profile.recovery.map(|recovery| Registration::new(profile, recovery));
        let (state, stop) = (Arc::new(Mutex::new(State { agent, registration })), Arc::new(AtomicBool::new(false)));
        let (shared, stopped) = (Arc::clone(&state), Arc::clone(&stop));
        let thread = host.spawn(move || {
            while !stopped.load(Ordering::Relaxed) {
                std::thread::sleep(TICK);
                let State { agent, registration } = &mut *shared.lock().unwrap_or_else(PoisonError::into_inner);
                agent.poll();
                if let Some(registration) = registration {
                    registration.poll(agent);
                }
            }
        });
        Self { host: host.clone(), state, stop, thread: Some(thread) }
    }

    /// Registers at its preferred server and waits for the 200. A trunk does nothing.
    #[track_caller]
    pub fn register(&self) {
        self.state().registration.iter_mut().for_each(Registration::restart);
        wait_until("the peer is registered", Duration::from_secs(20), || self.is_registered());
    }

    /// Whether it believes that it is registered. A trunk always does.
    pub fn is_registered(&self) -> bool {
        self.state().registration.as_ref().is_none_or(Registration::is_registered)
    }

    /// Calls a number through the server at which it is registered; a trunk uses `server`. The callee rings for `ring`.
    pub fn dial(&self, label: &str, number: &str, server: Ipv4Addr, ring: Duration) {
        self.host.enter(|| self.state().agent.invite(label, number, server, ring));
    }

    /// Sends BYE on every established leg of a call.
    pub fn hang_up(&self, label: &str) {
        self.state().agent.hang_up(label);
    }

    /// The legs of a call, oldest first. A callee has several if the switch placed the call again.
    pub fn legs(&self, label: &str) -> Vec<Call> {
        self.state().agent.calls().filter(|call| call.label == label).cloned().collect()
    }

    /// Whether a leg of this call [has audio](Call::has_audio).
    pub fn hears(&self, label: &str) -> bool {
        self.state().agent.calls().any(|call| call.label == label && call.has_audio())
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("the peer's thread has not panicked")
    }
}

impl Drop for Peer {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        self.thread.take().map(JoinHandle::join);
    }
}
