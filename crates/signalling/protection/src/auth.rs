//! Watches digest authentication for password guessing, scanning and replay.
//!
//! Every node has a [`AuthMonitor`]. Each sends its [`ClusterAuthEvent`]s to the others, so that all of them count the
//! same failures and hold the same bans. No request waits for another node.

mod bans;
mod exchange;
mod generations;
mod replay;
#[cfg(test)]
mod tests;

pub use bans::{Ban, BanCause, BanSubject};
pub use exchange::DigestExchange;
pub use replay::DigestUsage;

use crate::network;
use crate::rejections::AuthRejections;
use bans::Bans;
use generations::GenerationalTable;
use primitives::clock::{Instant, Now};
use replay::ReplayGuard;
use serde::{Deserialize, Serialize};
use sip::digest::{Credentials, DigestVerdict};
use siphasher::sip::SipHasher13;
use std::hash::Hasher as _;
use std::net::IpAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// A user stays trusted at an address for one to two of these periods after authenticating there.
const AUTHENTICATED_ADDRESS_TRUST_TIME: Duration = Duration::from_secs(24 * 3600);
/// The most trusted user and address entries added per `AUTHENTICATED_ADDRESS_TRUST_TIME`. Beyond that, entries expire
/// sooner.
const MAX_TRUSTED_ENTRIES: usize = 1_000_000;
/// The most authentication events that may wait to be sent to the other nodes. Further ones stay known only to this
/// node.
const MAX_QUEUED_AUTH_EVENTS: usize = 65_536;

/// A request with credentials.
#[derive(Clone, Copy, Debug)]
struct AuthAttempt<'a> {
    /// The SIP user or trunk user name, if it exists. An unknown name may be a password, so it is never kept.
    user: Option<&'a str>,
    /// The sender.
    peer: RequestSender,
    /// The whole request, to recognise its retransmissions.
    request: &'a [u8],
    /// The request's digest credentials.
    credentials: &'a Credentials<'a>,
}

/// The sender of a request.
#[derive(Clone, Copy, Debug)]
pub struct RequestSender {
    /// The source address.
    pub address: IpAddr,
    /// Whether a trunk has this address. Such an address is never banned.
    pub is_trunk: bool,
}

/// An authentication event that one node sends to the others. Variants may only be appended.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ClusterAuthEvent {
    /// A wrong password or an unknown user name.
    Failed {
        /// The source network.
        source: IpAddr,
        /// The user, if it exists.
        user: Option<Box<str>>,
    },
    /// A ban began, or is still active.
    Banned(Ban),
    /// The operator lifted a ban.
    Lifted(BanSubject),
    /// The hash of an address, or of a user at an address, that has authenticated.
    Trusted(u64),
    /// A digest response was used.
    Used(DigestUsage),
}

/// Something for the node to count and log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum AuthLogNotice {
    /// A source has failed authentication for the first time within an hour.
    Failing {
        /// The source network.
        source: IpAddr,
        /// The user, if it exists.
        user: Option<Box<str>>,
    },
    /// This node began a ban.
    Banned(Ban),
}

/// What has happened since the last [`AuthMonitor::take_output`].
#[derive(Debug, Default)]
pub struct AuthMonitorOutput {
    /// The events to send to all other nodes.
    pub events: Vec<ClusterAuthEvent>,
    /// The notices for this node to count and log.
    pub notices: Vec<AuthLogNotice>,
    /// Requests with credentials that had been used before.
    pub replays: u64,
    /// Entries that were dropped because a table was full.
    pub overflows: u64,
}

impl AuthMonitorOutput {
    fn send(&mut self, event: ClusterAuthEvent) {
        if self.events.len() < MAX_QUEUED_AUTH_EVENTS {
            self.events.push(event);
        } else {
            self.overflows += 1;
        }
    }

    fn note(&mut self, notice: AuthLogNotice) {
        if self.notices.len() < MAX_QUEUED_AUTH_EVENTS {
            self.notices.push(notice);
        }
    }
}

/// The bans, the trusted addresses and the used credentials, shared by all threads of a node.
#[derive(Debug, Default)]
pub struct AuthMonitor {
    state: Mutex<AuthMonitorState>,
    /// The sources that failed authentication on this node.
    pub rejections: AuthRejections,
}

#[derive(Debug, Default)]
struct AuthMonitorState {
    bans: Bans,
    trusted: GenerationalTable<(), MAX_TRUSTED_ENTRIES>,
    replay: ReplayGuard,
    output: AuthMonitorOutput,
}

impl AuthMonitor {
    /// Creates the monitor of a node that starts `now`. It cannot know which nonces issued before then were used, so it
    /// treats them as stale.
    #[must_use]
    pub fn new(now: Now) -> Self {
        Self {
            state: Mutex::new(AuthMonitorState { replay: ReplayGuard::since(now.wall), ..AuthMonitorState::default() }),
            ..Self::default()
        }
    }

    fn lock(&self) -> MutexGuard<'_, AuthMonitorState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records the `verdict` on a request's credentials, and returns the one to act on. A banned sender's password is
    /// always wrong, and replayed credentials are stale.
    fn review(&self, now: Now, attempt: AuthAttempt<'_>, verdict: DigestVerdict) -> DigestVerdict {
        let (source, state) = (network(attempt.peer.address), &mut *self.lock());
        let request = hash(&[attempt.request, attempt.peer.address.to_canonical().to_string().as_bytes()]);
        let is_trusted = attempt.user.is_some_and(|user| state.trusted.get(trust_key(source, user)).is_some());
        let is_banned = !attempt.peer.is_trunk && !is_trusted && state.bans.applies(now.mono, source, attempt.user);
        // A retransmission is not counted, so it must not get another verdict when the ban has ended.
        let is_banned = is_banned || state.bans.is_repeated(now.mono, request);
        match (verdict, attempt.user) {
            (DigestVerdict::Malformed, _) => DigestVerdict::Malformed,
            (DigestVerdict::Stale, Some(_)) if !is_banned => DigestVerdict::Stale,
            (DigestVerdict::Valid { .. }, Some(user)) if !is_banned => {
                if !state.replay.admit(now, attempt.credentials, request, &mut state.output) {
                    return DigestVerdict::Stale;
                }
                state.trust(now.mono, source, user);
                verdict
            }
            (DigestVerdict::Wrong | DigestVerdict::Stale | DigestVerdict::Valid { .. }, user) => {
                // The right password from a banned address says nothing against its user.
                let user = user.filter(|_| verdict == DigestVerdict::Wrong);
                let peer = RequestSender { address: source, ..attempt.peer };
                state.bans.fail(now.mono, peer, user, request, &mut state.output);
                DigestVerdict::Wrong
            }
        }
    }

    /// Records a request that had no credentials and was challenged or rejected.
    pub fn unauthenticated(&self, now: Instant, peer: RequestSender) {
        let (source, state) = (network(peer.address), &mut *self.lock());
        if !peer.is_trunk && state.trusted.get(trust_key(source, "")).is_none() {
            state.bans.probe(now, source, &mut state.output);
        }
    }

    /// Whether this address has failed so often that its failures get no response.
    #[must_use]
    pub fn is_throttled(&self, address: IpAddr) -> bool {
        self.lock().bans.is_throttled(network(address))
    }

    /// Whether to drop this address's out-of-dialog requests unparsed: it scans or floods, and has no trusted user.
    #[must_use]
    pub fn is_blocked(&self, now: Instant, address: IpAddr) -> bool {
        let (source, state) = (network(address), self.lock());
        state.bans.applies(now, source, None) && state.trusted.get(trust_key(source, "")).is_none()
    }

    /// Whether one of `users` has recently authenticated at this address, on any node; `None` if nobody has.
    #[must_use]
    pub fn has_authenticated<'u>(&self, address: IpAddr, mut users: impl Iterator<Item = &'u str>) -> Option<bool> {
        let is_trusted = |user: &str| self.lock().trusted.get(trust_key(network(address), user)).is_some();
        is_trusted("").then(|| users.any(is_trusted))
    }

    /// Trusts a user at an address, as if it had just authenticated there.
    pub fn trust(&self, now: Instant, address: IpAddr, user: &str) {
        self.lock().trust(now, network(address), user);
    }

    /// The active bans, ordered by subject.
    #[must_use]
    pub fn bans(&self, now: Instant) -> Vec<Ban> {
        self.lock().bans.list(now)
    }

    /// Lifts a ban on all nodes and forgets the failures that led to it. Returns whether this node had it.
    pub fn lift(&self, now: Instant, subject: BanSubject) -> bool {
        let state = &mut *self.lock();
        let was_banned = state.bans.lift(now, &subject);
        // Not subject to the outbox's limit, which a flood of failures can reach.
        state.output.events.extend(was_banned.then_some(ClusterAuthEvent::Lifted(subject)));
        was_banned
    }

    /// Applies another node's events.
    pub fn apply(&self, now: Instant, events: Vec<ClusterAuthEvent>) {
        let state = &mut *self.lock();
        for event in events {
            match event {
                ClusterAuthEvent::Failed { source, user } => {
                    state.bans.count(now, source, user.as_deref(), &mut state.output)
                }
                ClusterAuthEvent::Banned(ban) => state.bans.adopt(now, ban, &mut state.output),
                ClusterAuthEvent::Lifted(subject) => _ = state.bans.lift(now, &subject),
                ClusterAuthEvent::Trusted(key) => {
                    _ = state.trusted.insert(now, AUTHENTICATED_ADDRESS_TRUST_TIME, key, ())
                }
                ClusterAuthEvent::Used(used) => state.replay.record(now, used),
            }
        }
    }

    /// The events that bring a node that was away up to date. Trusted addresses come before bans, so that no ban hits a
    /// user who is trusted.
    #[must_use]
    pub fn snapshot(&self, now: Instant) -> Vec<ClusterAuthEvent> {
        let state = self.lock();
        let bans = state.bans.list(now).into_iter().map(ClusterAuthEvent::Banned);
        state.trusted.keys().map(ClusterAuthEvent::Trusted).chain(state.bans.guesses(now)).chain(bans).collect()
    }

    /// Takes what has happened since the last call. Call it several times per second.
    pub fn take_output(&self) -> AuthMonitorOutput {
        std::mem::take(&mut self.lock().output)
    }
}

impl AuthMonitorState {
    fn trust(&mut self, now: Instant, source: IpAddr, user: &str) {
        for key in [trust_key(source, user), trust_key(source, "")] {
            if !self.trusted.is_fresh(now, AUTHENTICATED_ADDRESS_TRUST_TIME, key) {
                self.trusted.insert(now, AUTHENTICATED_ADDRESS_TRUST_TIME, key, ());
                self.output.send(ClusterAuthEvent::Trusted(key));
            }
        }
    }
}

/// The hash that identifies a trusted user at an address. The empty user name stands for any user at the address.
fn trust_key(source: IpAddr, user: &str) -> u64 {
    let address = match source {
        IpAddr::V4(address) => address.to_ipv6_mapped(),
        IpAddr::V6(address) => address,
    };
    hash(&[&address.octets(), user.as_bytes()])
}

/// Hashes byte strings. Nodes exchange these hashes, so the function must not change.
fn hash(parts: &[&[u8]]) -> u64 {
    let mut hasher = SipHasher13::new();
    parts.iter().for_each(|part| hasher.write(part));
    hasher.finish()
}
