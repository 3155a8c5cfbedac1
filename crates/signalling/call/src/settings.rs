//! Node-wide call settings. Per-trunk settings are in the tables.

use crate::test_calls::TestCalls;
use primitives::clock::Now;
use protection::auth::{AuthMonitor, DigestExchange, RequestSender};
use routing::CarrierRuntimeState;
use routing::View;
use sip::Message;
use sip::digest::Challenger;
use sip::transaction::Timers;
use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

/// The response to an INVITE from an unknown source.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum UnknownSourcePolicy {
    /// Respond with 403.
    #[default]
    Forbidden,
    /// Do not respond, so that a scanner learns nothing.
    Silent,
}

/// The secret from which a node derives SRTP keys.
#[derive(Clone)]
pub struct SrtpDerivationSecret([u8; 32]);

impl SrtpDerivationSecret {
    /// Wraps secret bytes from the node's random source.
    #[must_use]
    pub const fn new(random: [u8; 32]) -> Self {
        Self(random)
    }

    pub(crate) const fn bytes(&self) -> &[u8; 32] {
        &self.0
    }
}

/// Prints a placeholder instead of the secret, so that it never appears in logs.
impl fmt::Debug for SrtpDerivationSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("KeySecret(..)")
    }
}

/// Settings of all calls of a node.
#[derive(Clone, Debug)]
pub struct Settings {
    /// T1 and the other SIP timers (RFC 3261 §17).
    pub timers: Timers,
    /// Longest time from the INVITE of an attempt to its answer.
    pub max_ring: Duration,
    /// The maximum call duration. It applies if the call's trunks set a longer limit or none.
    pub max_call: Duration,
    /// Longest wait for a trunk's channel and for credit. It outlasts the node's own waits, which cover a failover.
    pub max_admission_wait: Duration,
    /// Longest wait for an address or ports before the attempt counts as failed.
    pub max_wait: Duration,
    /// Longest wait for the final media statistics before the CDR is written without them.
    pub max_figures: Duration,
    /// Smallest session interval that we accept, in seconds (RFC 4028 §5).
    pub min_se: u32,
    /// The session timer interval to request if a trunk sets none, in seconds; 0 requests no session timer.
    pub session_expires: u32,
    /// The value of our `User-Agent` and `Server` headers. If empty, neither is sent.
    pub user_agent: Box<str>,
    /// Issues digest challenges. The default has a publicly known secret, so a node must set its own.
    pub challenger: Challenger,
    /// Checks every digest authentication for password guessing and replayed credentials.
    pub auth: Arc<AuthMonitor>,
    /// The source of our SRTP keys. Without it, keys pass end to end, and calls that need this node to terminate SRTP
    /// are rejected.
    pub key_secret: Option<SrtpDerivationSecret>,
    /// Whether SDES keys may be sent over unencrypted signalling. If not, SDES is rejected on such transports.
    pub clear_keys: bool,
    /// The DTLS certificate's fingerprint, as in `a=fingerprint` (RFC 8122 §5). Without it DTLS-SRTP is disabled.
    pub fingerprint: Option<Arc<str>>,
    /// The response to unknown sources.
    pub unknown_source: UnknownSourcePolicy,
    /// Max-Forwards for requests that we originate, and for those received without one.
    pub max_forwards: u8,
    /// The most attempts that one call may make, including those that follow redirections.
    pub max_attempts: u32,
    /// Most redirections followed by one call.
    pub max_redirects: u32,
    /// Recent call quality per trunk, aggregated over all nodes.
    pub quality: Arc<CarrierRuntimeState>,
    /// The cluster's unanswered attempts to carriers.
    pub loops: Arc<crate::loops::LoopDetector>,
    /// The CPU budget of this node's media engine. While it is spent, new attempts are not transcoded.
    pub engine_budget: Arc<transcoder::CpuBudget>,
    /// The test calls that this node is placing.
    pub test_calls: Arc<TestCalls>,
    /// The STIR/SHAKEN keys, CAs and cached certificates.
    pub stir: Arc<stir::SignerVerifier>,
    /// The DIDs that expect a callback from an emergency service.
    pub callbacks: Arc<crate::EmergencyCallbacks>,
    /// Which UDP peers accept large requests over TCP.
    pub tcp_support: Arc<crate::PeerTcpSupportCache>,
}

impl Settings {
    /// Begins the digest authentication of a request from `source` in `realm`.
    #[must_use]
    pub fn begin_digest_exchange<'a>(
        &'a self,
        view: &View,
        now: Now,
        request: &'a Message,
        source: IpAddr,
        realm: &str,
    ) -> DigestExchange<'a> {
        // A customer must not escape the bans for password guessing by listing its address.
        let is_trunk = view.trunks_from(source).iter().any(|trunk| !trunk.is_unverified_at(source))
            || request.proven().iter().any(|name| view.trunk_by_certificate(name).is_some());
        let peer = RequestSender { address: source, is_trunk };
        let challenger = self.challenger.in_realm(realm);
        DigestExchange { monitor: &self.auth, challenger, now, peer, request, failed_by_ban: false.into() }
    }
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            timers: Timers::default(),
            max_ring: Duration::from_secs(180),
            max_call: Duration::from_secs(4 * 3600),
            max_admission_wait: Duration::from_secs(12),
            max_wait: Duration::from_secs(8),
            max_figures: Duration::from_secs(2),
            min_se: 90,
            session_expires: 1800,
            user_agent: "Tandem".into(),
            challenger: Challenger::new([0; 32], schema::DEFAULT_REALM, Duration::from_secs(300)),
            auth: Arc::default(),
            key_secret: None,
            clear_keys: true,
            fingerprint: None,
            unknown_source: UnknownSourcePolicy::Forbidden,
            max_forwards: 70,
            max_attempts: 12,
            max_redirects: 5,
            quality: Arc::default(),
            loops: Arc::default(),
            engine_budget: Arc::default(),
            test_calls: Arc::default(),
            stir: Arc::default(),
            callbacks: Arc::default(),
            tcp_support: Arc::default(),
        }
    }
}
