//! One local media port facing one peer: ICE and the DTLS handshake as one state machine.

use crate::action::HandshakeAction;
use crate::association::{Association, MAX_DATAGRAM_BYTES};
use crate::hello::{self, is_hello};
use crate::ice_agent::IceAgent;
use crate::{Identity, KeyExchangeError, SdpParameters, SrtpMasterKeys, is_dtls, is_stun};
use primitives::clock::Instant;
use std::collections::VecDeque;
use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

/// The time allowed from when the peer has our SDP until keys are established.
pub const SETUP_TIMEOUT: Duration = Duration::from_secs(15);
/// The grace period after a peer closes DTLS. It is about to hang up, but its BYE may arrive later.
const PEER_CLOSE_GRACE: Duration = Duration::from_secs(5);
/// The most concurrent handshakes while the real peer is not yet identified.
const MAX_CONCURRENT_HANDSHAKES: usize = 4;
/// The delay before we start another handshake after a failed one.
const HANDSHAKE_RETRY_DELAY: Duration = Duration::from_secs(1);
/// The handshake rate limit per port: a burst of this many, then one per [`HANDSHAKE_REFILL_INTERVAL`].
const HANDSHAKE_BURST: u32 = 4;
const HANDSHAKE_REFILL_INTERVAL: Duration = Duration::from_millis(250);

/// The output of an [`Endpoint`], to be processed in order.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum EndpointOutput {
    /// Send this datagram from the port.
    Send {
        /// The destination.
        to: SocketAddr,
        /// The datagram, at most 1,200 bytes.
        bytes: Vec<u8>,
    },
    /// The peer has nominated this address for its media (RFC 8445 §8.1.1).
    Selected(SocketAddr),
    /// The handshake is complete. After a repeated handshake, these keys replace the previous ones.
    Keys(SrtpMasterKeys),
    /// The peer starts a new handshake, although its current keys were negotiated by another node. It expects that
    /// node's certificate, so the handshake cannot succeed until it is sent our fingerprint.
    Renews,
    /// Keys cannot be established, or the peer is gone. No further output follows until the terms change.
    Failed(KeyExchangeError),
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum SetupStage {
    /// The call is still ringing, so the peer may not have our SDP yet.
    Early,
    /// The handshake must complete by this time.
    Due(Instant),
    /// Keys have been established since this time.
    Secured(Instant),
    Failed,
}

/// A handshake with a sender that may be the real peer.
struct CandidateHandshake {
    /// The sender's address. With ICE, the agent determines the address instead.
    with: SocketAddr,
    /// The random of its ClientHello, if the sender started the handshake.
    begun: Option<[u8; 32]>,
    association: Association,
}

/// A rate limiter for new handshakes. Each costs a key pair on a thread that relays other calls' audio, and a
/// ClientHello is unauthenticated. A rate-limited peer retransmits within a second.
#[derive(Default)]
struct HandshakeLimiter {
    /// When the rate limiter's token bucket will be full again.
    paid: Instant,
}

impl HandshakeLimiter {
    fn take(&mut self, now: Instant) -> bool {
        let paid = self.paid.max(now);
        let is_free = paid.since(now) <= HANDSHAKE_REFILL_INTERVAL * (HANDSHAKE_BURST - 1);
        if is_free {
            self.paid = paid + HANDSHAKE_REFILL_INTERVAL;
        }
        is_free
    }
}

/// A media port that gets its keys from a DTLS handshake and, if both sides use ICE, its peer's address from ICE.
pub struct Endpoint {
    identity: Arc<Identity>,
    terms: SdpParameters,
    /// The peer's address according to its SDP.
    remote: Option<SocketAddr>,
    /// The peer's SIP source address.
    host: Option<IpAddr>,
    /// Two limiters for new handshakes: one for the peer's hosts and one for all others, so that strangers cannot
    /// exhaust the peer's allowance.
    allowances: [HandshakeLimiter; 2],
    agent: Option<IceAgent>,
    /// The DTLS handshakes by sender. Without ICE anyone can send to the port, so each sender gets its own handshake
    /// until one presents the right certificate. Empty after a takeover, because another node made the handshake.
    talks: Vec<CandidateHandshake>,
    /// The keys were negotiated by another node, with its own certificate.
    is_foreign: bool,
    /// The peer has sent a handshake message.
    was_begun: bool,
    /// The failure of a handshake that may not have been the real peer's.
    refusal: Option<KeyExchangeError>,
    /// When we may start the next handshake.
    pause: Option<Instant>,
    stage: SetupStage,
    /// The deadline for hanging up after the peer closed DTLS.
    close_deadline: Option<Instant>,
    /// When authenticated SRTP or SRTCP last came.
    last_media: Option<Instant>,
    /// A handshake is due only because the roles have changed; the peer's certificate is the same.
    is_role_change: bool,
    output: VecDeque<EndpointOutput>,
}

impl Endpoint {
    /// Creates an endpoint whose peer may not have our SDP yet; see [`Self::expect`]. `remote` is the address in the
    /// peer's SDP, and is unused with ICE.
    #[must_use]
    pub fn new(identity: &Arc<Identity>, terms: &SdpParameters, remote: Option<SocketAddr>) -> Self {
        Self::with(identity, terms, remote, SetupStage::Early)
    }

    /// Creates an endpoint after a takeover. The keys are known, so only ICE remains.
    #[must_use]
    pub fn resumed(now: Instant, identity: &Arc<Identity>, terms: &SdpParameters, remote: Option<SocketAddr>) -> Self {
        Self { is_foreign: true, ..Self::with(identity, terms, remote, SetupStage::Secured(now)) }
    }

    /// Whether the keys were negotiated by another node, whose certificate the peer expects.
    #[must_use]
    pub const fn is_foreign(&self) -> bool {
        self.is_foreign
    }

    /// Whether the peer's address is verified by ICE.
    #[must_use]
    pub const fn has_ice(&self) -> bool {
        self.agent.is_some()
    }

    fn with(identity: &Arc<Identity>, terms: &SdpParameters, remote: Option<SocketAddr>, stage: SetupStage) -> Self {
        Self {
            identity: Arc::clone(identity),
            terms: terms.clone(),
            remote,
            host: None,
            allowances: Default::default(),
            agent: terms.ice.as_ref().map(IceAgent::new),
            talks: Vec::new(),
            is_foreign: false,
            was_begun: false,
            refusal: None,
            pause: None,
            stage,
            close_deadline: None,
            last_media: None,
            is_role_change: false,
            output: VecDeque::new(),
        }
    }

    /// Signals that the peer has our SDP. Starts the setup timeout and, in the active role, the handshake.
    pub fn expect(&mut self, now: Instant) {
        if self.stage == SetupStage::Early {
            self.stage = SetupStage::Due(now + SETUP_TIMEOUT);
            self.open(now);
        }
    }

    /// Sets the peer's SIP source address, if known, so that handshakes from strangers do not delay the peer's.
    pub const fn locate(&mut self, host: Option<IpAddr>) {
        self.host = host;
    }

    /// Sets when authenticated SRTP or SRTCP last came from the party. Call it before [`Self::handle_timeout`].
    pub const fn note_media(&mut self, last: Option<Instant>) {
        self.last_media = last;
    }

    /// Like [`Self::expect`], but offers only DTLS 1.3.
    #[cfg(test)]
    pub(crate) fn expect_as_browser(&mut self, now: Instant) {
        if let (SetupStage::Early, Some(with)) = (self.stage, self.remote) {
            self.stage = SetupStage::Due(now + SETUP_TIMEOUT);
            let modern = crate::dtls13::Dtls13Handshake::new(now, &self.identity, &self.terms);
            self.talks.push(CandidateHandshake {
                with,
                begun: None,
                association: Association::Modern(Box::new(modern)),
            });
            self.drive(now, 0, None);
        }
    }

    /// Applies new SDP. Without an address in it, the peer's address is unchanged. New credentials restart ICE while
    /// media continues (RFC 8445 §9). A new certificate or role requires a new handshake, and the old keys stay valid
    /// until it completes (RFC 8842 §4). A new address also restarts an unfinished handshake that we initiated.
    pub fn update(&mut self, now: Instant, terms: &SdpParameters, remote: Option<SocketAddr>) {
        let is_sought = self.terms.active && self.agent.is_none() && matches!(self.stage, SetupStage::Due(_));
        let is_elsewhere = remote.is_some() && self.remote != remote;
        self.remote = remote.or(self.remote);
        if self.terms.ice != terms.ice {
            match (&mut self.agent, &terms.ice) {
                (Some(agent), Some(credentials)) => agent.restart(credentials),
                (agent, credentials) => *agent = credentials.as_ref().map(IceAgent::new),
            }
        }
        let is_other_party = self.terms.theirs != terms.theirs || self.terms.active != terms.active;
        if is_other_party {
            let has_keys = self.is_role_change || matches!(self.stage, SetupStage::Secured(_));
            self.is_role_change = has_keys && self.terms.theirs == terms.theirs;
        }
        self.terms = terms.clone();
        if is_other_party || (is_sought && is_elsewhere) {
            self.talks.clear();
            (self.is_foreign, self.was_begun) = (false, false);
            (self.close_deadline, self.refusal, self.pause) = (None, None, None);
            if self.stage != SetupStage::Early {
                self.stage = SetupStage::Due(now + SETUP_TIMEOUT);
            }
            self.open(now);
        }
    }

    /// Sets the peer's address once the host name in its SDP is resolved.
    pub fn find(&mut self, now: Instant, remote: SocketAddr) {
        let terms = self.terms.clone();
        self.update(now, &terms, Some(remote));
    }

    /// Replaces another node's keys with a new handshake, now that the peer has our fingerprint. The address found by
    /// ICE is kept.
    pub fn renew(&mut self, now: Instant, terms: &SdpParameters, remote: Option<SocketAddr>) {
        self.update(now, terms, remote);
        if std::mem::take(&mut self.is_foreign) {
            self.talks.clear();
            (self.was_begun, self.refusal, self.pause, self.close_deadline) = (false, None, None, None);
            self.stage = SetupStage::Due(now + SETUP_TIMEOUT);
            self.open(now);
        }
    }

    /// Handles a STUN or DTLS datagram (see [`crate::takes`]). A malformed one can only end the handshake with its own
    /// sender.
    pub fn handle_datagram(&mut self, now: Instant, from: SocketAddr, datagram: &[u8]) {
        if self.stage == SetupStage::Failed || datagram.len() > MAX_DATAGRAM_BYTES {
            return;
        }
        // Catch panics: both parsers are third-party code, and thousands of calls share this thread.
        let taken = catch_unwind(AssertUnwindSafe(|| {
            if is_stun(datagram) {
                self.check(now, from, datagram);
            } else if is_dtls(datagram) {
                self.shake(now, from, datagram);
            }
        }));
        if taken.is_err() && is_dtls(datagram) {
            self.lose(now, from, KeyExchangeError::Refused("failed to parse the peer's DTLS data".to_owned()));
        }
    }

    /// Processes the timers that are due by `now`.
    pub fn handle_timeout(&mut self, now: Instant) {
        if self.close_deadline.is_some_and(|at| at <= now) {
            return self.fail(KeyExchangeError::Closed);
        }
        match self.stage {
            // Some peers change `a=setup` in a re-INVITE and keep their association. Their media shows that.
            SetupStage::Due(at) if at <= now && self.is_role_change && self.has_recent_media(now) => {
                self.stage = SetupStage::Secured(now);
                self.talks.clear();
            }
            SetupStage::Due(at) if at <= now => return self.fail(self.missing()),
            SetupStage::Secured(since) if self.expires(since).is_some_and(|at| at <= now) => {
                return self.fail(KeyExchangeError::Gone);
            }
            SetupStage::Early | SetupStage::Due(_) | SetupStage::Secured(_) | SetupStage::Failed => {}
        }
        for at in (0..self.talks.len()).rev() {
            if self.talks.get(at).and_then(|talk| talk.association.timer()).is_some_and(|due| due <= now) {
                self.drive(now, at, None);
            }
        }
        self.open(now);
    }

    /// When [`Self::handle_timeout`] is due. Any input may change it.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        let stage = match self.stage {
            SetupStage::Failed => return None,
            SetupStage::Early => None,
            SetupStage::Due(at) => Some(at),
            SetupStage::Secured(since) => self.expires(since),
        };
        let retries = self.talks.iter().filter_map(|talk| talk.association.timer());
        let opens = self.pause.filter(|_| self.opens());
        retries.chain([stage, opens, self.close_deadline].into_iter().flatten()).min()
    }

    /// Returns the next output, if any.
    pub fn poll_output(&mut self) -> Option<EndpointOutput> {
        self.output.pop_front()
    }

    /// When an ICE peer counts as gone if it stays silent. `since` is when its keys were established.
    fn expires(&self, since: Instant) -> Option<Instant> {
        let since = self.last_media.map_or(since, |last| last.max(since));
        self.agent.as_ref().map(|agent| agent.expires(since))
    }

    /// Whether media arrived within the last [`SETUP_TIMEOUT`].
    fn has_recent_media(&self, now: Instant) -> bool {
        self.last_media.is_some_and(|last| now.since(last) < SETUP_TIMEOUT)
    }

    fn check(&mut self, now: Instant, from: SocketAddr, datagram: &[u8]) {
        let Some(agent) = &mut self.agent else { return };
        let Some((answer, chosen)) = agent.handle(now, from, datagram) else { return };
        self.output.push_back(EndpointOutput::Send { to: from, bytes: answer });
        self.output.extend(chosen.map(EndpointOutput::Selected));
        self.open(now);
    }

    /// Whether we need to initiate a handshake.
    fn opens(&self) -> bool {
        self.terms.active && self.talks.is_empty() && matches!(self.stage, SetupStage::Due(_))
    }

    /// Initiates the handshake if it is due and the peer's address is known.
    fn open(&mut self, now: Instant) {
        if self.opens()
            && self.pause.is_none_or(|until| until <= now)
            && let Some(to) = self.address()
        {
            self.meet(now, to, None);
            self.drive(now, 0, None);
        }
    }

    fn shake(&mut self, now: Instant, from: SocketAddr, datagram: &[u8]) {
        // With ICE, ignore addresses that have not passed a check.
        if self.agent.as_ref().is_some_and(|agent| !agent.knows(from)) {
            return;
        }
        // A peer that we contacted may respond from another port.
        let is_its = |talk: &CandidateHandshake| {
            self.agent.is_some() || talk.with == from || (self.terms.active && talk.with.ip() == from.ip())
        };
        let known = self.talks.iter().position(is_its);
        let begins = match known {
            Some(at) => self.restarts(at, datagram),
            None if self.terms.active || !is_hello(datagram) => return,
            // The peer may start a new handshake after keys exist, such as from a new address or with a new node (RFC
            // 5763 §6.6). Strangers may not.
            None if matches!(self.stage, SetupStage::Secured(_)) && !self.expects(from) => return,
            None => true,
        };
        if begins && !self.allowances[usize::from(!self.expects(from))].take(now) {
            return;
        }
        if self.is_foreign {
            return self.output.push_back(EndpointOutput::Renews);
        }
        let at = match known {
            Some(at) if !begins => at,
            former => {
                if let Some(at) = former {
                    self.talks.remove(at);
                }
                self.meet(now, from, Some(datagram))
            }
        };
        self.was_begun = true;
        self.drive(now, at, Some(datagram));
    }

    /// Whether a datagram starts a handshake other than the one at index `at`. Either the initiating peer has abandoned
    /// its earlier handshake or keys, or that handshake was another sender's.
    fn restarts(&self, at: usize, datagram: &[u8]) -> bool {
        let begun = hello::random(datagram).filter(|_| !self.terms.active);
        begun.is_some() && self.talks.get(at).is_some_and(|talk| talk.begun.is_some() && talk.begun != begun)
    }

    /// Whether an address is one at which the peer is expected.
    fn expects(&self, from: SocketAddr) -> bool {
        let hosts = [self.remote.map(|remote| remote.ip()), self.host];
        self.agent.is_some() || hosts.contains(&Some(from.ip()))
    }

    /// Adds a handshake with an address, which may have initiated it. Returns its index.
    fn meet(&mut self, now: Instant, with: SocketAddr, begun: Option<&[u8]>) -> usize {
        if self.talks.len() == MAX_CONCURRENT_HANDSHAKES {
            let is_stranger = |talk: &CandidateHandshake| !self.expects(talk.with);
            let first = self.talks.iter().position(is_stranger).unwrap_or(0);
            self.talks.remove(first);
        }
        let association = Association::new(now, &self.identity, &self.terms, begun);
        self.talks.push(CandidateHandshake { with, begun: begun.and_then(hello::random), association });
        self.talks.len() - 1
    }

    fn drive(&mut self, now: Instant, at: usize, datagram: Option<&[u8]>) {
        let Some(talk) = self.talks.get_mut(at) else { return };
        let mut steps = Vec::new();
        let done = talk.association.drive(now, datagram, (&self.identity, &self.terms), &mut steps);
        let with = talk.with;
        let to = self.agent.as_ref().map_or(Some(with), IceAgent::address);
        for step in steps {
            match step {
                HandshakeAction::Send(bytes) => self.output.extend(to.map(|to| EndpointOutput::Send { to, bytes })),
                HandshakeAction::Secured(keys) => {
                    self.stage = SetupStage::Secured(now);
                    // The peer had closed the previous association in order to start this one.
                    self.close_deadline = None;
                    self.talks.retain(|talk| talk.with == with);
                    self.output.push_back(EndpointOutput::Keys(keys));
                }
                HandshakeAction::Closed if matches!(self.stage, SetupStage::Secured(_)) => {
                    self.close_deadline = Some(now + PEER_CLOSE_GRACE)
                }
                HandshakeAction::Closed => {}
            }
        }
        if let Err(failure) = done {
            self.lose(now, with, failure);
        }
    }

    /// Handles a failed handshake.
    fn lose(&mut self, now: Instant, with: SocketAddr, failure: KeyExchangeError) {
        match self.stage {
            // The keys stay valid without their association. Without ICE the failure may be a stranger's, while the
            // peer is renegotiating.
            SetupStage::Secured(_) if self.agent.is_none() && !self.terms.active => {
                self.talks.retain(|talk| talk.with != with);
            }
            SetupStage::Secured(_) => self.talks.clear(),
            // ICE has authenticated the peer, so the failure is final. A peer that only stalled may start again.
            SetupStage::Early | SetupStage::Due(_) | SetupStage::Failed
                if self.agent.is_some() && failure != KeyExchangeError::Stalled =>
            {
                self.fail(failure);
            }
            // The sender may have been a stranger, so keep waiting for the real peer.
            SetupStage::Early | SetupStage::Due(_) | SetupStage::Failed => {
                self.talks.retain(|talk| talk.with != with);
                self.pause = Some(now + HANDSHAKE_RETRY_DELAY);
                if !matches!(self.refusal, Some(KeyExchangeError::WrongCertificate | KeyExchangeError::NoSuite)) {
                    self.refusal = Some(failure);
                }
            }
        }
    }

    fn address(&self) -> Option<SocketAddr> {
        self.agent.as_ref().map_or(self.remote, IceAgent::address)
    }

    /// The failure to report when the setup timeout expires.
    fn missing(&self) -> KeyExchangeError {
        if let Some(refusal) = &self.refusal {
            return refusal.clone();
        }
        match &self.agent {
            _ if self.was_begun => KeyExchangeError::Stalled,
            Some(agent) if agent.was_only_refused() => KeyExchangeError::WrongPassword,
            Some(agent) if agent.address().is_none() => KeyExchangeError::Unreachable,
            _ => KeyExchangeError::NoHandshake,
        }
    }

    fn fail(&mut self, failure: KeyExchangeError) {
        self.stage = SetupStage::Failed;
        self.talks.clear();
        self.close_deadline = None;
        self.output.push_back(EndpointOutput::Failed(failure));
    }
}

impl fmt::Debug for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Endpoint").field("terms", &self.terms).field("remote", &self.address()).finish_non_exhaustive()
    }
}
