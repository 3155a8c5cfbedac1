//! Counts failures by source and by user, and bans those that exceed their allowance.
//!
//! Anyone can send wrong passwords in a user's name, so a ban of a user applies only to sources that have failed
//! themselves. A phone with the right password gets in from any new address, while a botnet gets one guess per address.
//!
//! Many devices can share an address, so its ban applies only to the users whose passwords were wrong there. Every
//! other user gets one attempt, until [`MAX_GUESSED_USERS`] of them have failed.

use super::generations::GenerationalTable;
use super::{AuthLogNotice, AuthMonitorOutput, ClusterAuthEvent, RequestSender};
use crate::network;
use primitives::clock::Instant;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;
use std::time::Duration;

/// The burst of failed authentications allowed per source. A phone that retries an old password every few seconds
/// never uses it up.
const AUTH_FAILURE_BURST_PER_SOURCE: u32 = 20;
/// How many failed authentications of a source get a response. Each further guess costs the sender a SIP timeout.
const MAX_ANSWERED_AUTH_FAILURES: u32 = 10;
/// The burst of failed authentications allowed per user, from all sources.
const AUTH_FAILURE_BURST_PER_USER: u32 = 50;
/// The number of users with a recent wrong password at which a source's ban applies to all users.
const MAX_GUESSED_USERS: usize = 20;
/// The failures during a ban after which the source's requests are dropped. Forgotten phones do not send that many.
const BANNED_FAILURES_BEFORE_DROP: u32 = 1_000;
/// How long a request is retransmitted (RFC 3261 §17.1.2.2, Timer F).
const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(32);
/// The time after which one failure is forgiven.
const FAILURE_REFILL_INTERVAL: Duration = Duration::from_secs(5);
/// The burst of requests without credentials allowed for a source at which no user has authenticated.
const UNAUTHENTICATED_REQUEST_BURST: u32 = 100;
const UNAUTHENTICATED_REFILL_INTERVAL: Duration = Duration::from_secs(1);
/// How long requests without credentials must go on before their source is banned. When a large office starts, all its
/// phones are challenged before one answers.
const MIN_SCAN_TIME_BEFORE_BAN: Duration = Duration::from_secs(10);
const BAN_DURATION: Duration = Duration::from_secs(600);
/// The logging interval for a source that keeps failing.
const FAILING_SOURCE_LOG_INTERVAL: Duration = Duration::from_secs(3_600);
/// The most sources and users that are tracked.
const MAX_TRACKED_SOURCES_AND_USERS: usize = 65_536;

/// What is banned.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum BanSubject {
    /// An IPv4 address or an IPv6 /64.
    Source(IpAddr),
    /// A SIP user, or a trunk's user name.
    User(Box<str>),
}

impl BanSubject {
    /// Reads the form that [`fmt::Display`] writes. An IPv6 address stands for its /64, and may omit the suffix.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        match text.strip_prefix("user:") {
            Some(user) => Some(Self::User(user.into())),
            None => Some(Self::Source(network(text.strip_suffix("/64").unwrap_or(text).parse().ok()?))),
        }
    }
}

/// `192.0.2.1`, `2001:db8::/64` or `user:alice`.
impl fmt::Display for BanSubject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Source(IpAddr::V4(address)) => write!(f, "{address}"),
            Self::Source(IpAddr::V6(network)) => write!(f, "{network}/64"),
            Self::User(user) => write!(f, "user:{user}"),
        }
    }
}

/// Why something is banned.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum BanCause {
    /// Too many wrong passwords or unknown user names.
    Guessing,
    /// Many requests, and never a successful authentication.
    Scanning,
}

impl BanCause {
    /// The name in metrics and in the API.
    #[must_use]
    pub const fn label(self) -> &'static str {
        match self {
            Self::Guessing => "guessing",
            Self::Scanning => "scanning",
        }
    }
}

/// An active ban.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Ban {
    /// What is banned.
    pub subject: BanSubject,
    /// The reason for the ban.
    pub reason: BanCause,
    /// The time until the ban expires.
    pub remaining: Duration,
}

/// A leaky bucket that counts the recent failures of one source or user.
#[derive(Clone, Copy, Debug, Default)]
struct AuthFailureBucket {
    level: u32,
    /// The time up to which the bucket has been drained.
    at: Instant,
    /// When the bucket was last empty.
    since: Instant,
}

impl AuthFailureBucket {
    fn add(&mut self, now: Instant, refill: Duration) -> u32 {
        let leaked = u32::try_from(now.since(self.at).as_micros() / refill.as_micros()).unwrap_or(u32::MAX);
        if leaked >= self.level {
            *self = Self { level: 0, at: now, since: now };
        } else {
            (self.level, self.at) = (self.level - leaked, self.at + refill * leaked);
        }
        self.level = self.level.saturating_add(1);
        self.level
    }
}

#[derive(Debug, Default)]
struct FailureRecord {
    failures: AuthFailureBucket,
    probes: AuthFailureBucket,
    last_failure: Option<Instant>,
    /// Each user whose password was wrong at this source, and when it last was.
    guessed: Vec<(Box<str>, Instant)>,
    /// The failures since the ban began.
    failures_in_ban: u32,
    logged: Option<Instant>,
    ban: Option<(BanCause, Instant)>,
}

impl FailureRecord {
    fn is_banned(&self, now: Instant) -> bool {
        self.ban.is_some_and(|(_, until)| now < until)
    }

    /// Whether a ban for `reason` may begin. A guesser must not escape the stricter ban for scanning.
    fn accepts(&self, now: Instant, reason: BanCause) -> bool {
        !self.is_banned(now) || reason == BanCause::Scanning && !self.is_blocked(now)
    }

    fn is_blocked(&self, now: Instant) -> bool {
        self.is_banned(now)
            && (self.failures_in_ban > BANNED_FAILURES_BEFORE_DROP || matches!(self.ban, Some((BanCause::Scanning, _))))
    }

    /// Whether this source has had its attempt at the password of `user`.
    fn has_guessed(&self, now: Instant, user: &str) -> bool {
        let mut recent = self.guessed.iter().filter(|(_, at)| now.since(*at) < BAN_DURATION);
        recent.clone().count() >= MAX_GUESSED_USERS || recent.any(|(known, _)| **known == *user)
    }

    fn add_guess(&mut self, now: Instant, user: &str) {
        self.guessed.retain(|(known, _)| **known != *user);
        if self.guessed.len() >= MAX_GUESSED_USERS {
            self.guessed.remove(0);
        }
        self.guessed.push((user.into(), now));
    }

    fn has_failed(&self, now: Instant) -> bool {
        self.last_failure.is_some_and(|at| now.since(at) < BAN_DURATION)
    }

    fn is_needed(&self, now: Instant) -> bool {
        self.is_banned(now)
            || self.has_failed(now)
            || now.since(self.probes.at) < UNAUTHENTICATED_REFILL_INTERVAL * self.probes.level
    }
}

#[derive(Debug, Default)]
pub(super) struct Bans {
    records: BTreeMap<BanSubject, FailureRecord>,
    /// When each recently failed request arrived, by its hash.
    failed: GenerationalTable<Instant, MAX_TRACKED_SOURCES_AND_USERS>,
    /// When the table was last searched for records to drop.
    swept: Instant,
}

impl Bans {
    /// Whether a ban keeps this source from authenticating as `user`, or without one, as anybody.
    pub(super) fn applies(&self, now: Instant, source: IpAddr, user: Option<&str>) -> bool {
        let Some(record) = self.records.get(&BanSubject::Source(source)) else { return false };
        let is_user_banned =
            |user: &str| self.records.get(&BanSubject::User(user.into())).is_some_and(|r| r.is_banned(now));
        record.is_blocked(now)
            || record.is_banned(now) && user.is_some_and(|user| record.has_guessed(now, user))
            || record.has_failed(now) && user.is_some_and(is_user_banned)
    }

    /// Whether this is a retransmission of a request that has failed.
    pub(super) fn is_repeated(&self, now: Instant, request: u64) -> bool {
        self.failed.get(request).is_some_and(|at| now.since(*at) <= TRANSACTION_TIMEOUT)
    }

    pub(super) fn is_throttled(&self, source: IpAddr) -> bool {
        self.records
            .get(&BanSubject::Source(source))
            .is_some_and(|record| record.failures.level > MAX_ANSWERED_AUTH_FAILURES)
    }

    /// Records a failed authentication on this node.
    pub(super) fn fail(
        &mut self,
        now: Instant,
        peer: RequestSender,
        user: Option<&str>,
        request: u64,
        output: &mut AuthMonitorOutput,
    ) {
        if self.is_repeated(now, request) {
            return;
        }
        self.failed.insert(now, TRANSACTION_TIMEOUT, request, now);
        let source = peer.address;
        if let Some(record) = self.record(now, BanSubject::Source(source), output) {
            // The challenge was answered, so it was not part of a scan.
            record.probes.level = record.probes.level.saturating_sub(1);
            if record.logged.is_none_or(|at| now.since(at) >= FAILING_SOURCE_LOG_INTERVAL) {
                record.logged = Some(now);
                output.note(AuthLogNotice::Failing { source, user: user.map(Into::into) });
            }
        }
        if peer.is_trunk {
            return;
        }
        self.count(now, source, user, output);
        output.send(ClusterAuthEvent::Failed { source, user: user.map(Into::into) });
        let user = user.map(|user| (BanSubject::User(user.into()), AUTH_FAILURE_BURST_PER_USER));
        for (subject, allowance) in
            [(BanSubject::Source(source), AUTH_FAILURE_BURST_PER_SOURCE)].into_iter().chain(user)
        {
            if self.records.get(&subject).is_some_and(|record| record.failures.level > allowance) {
                self.begin(now, subject, BanCause::Guessing, output);
            }
        }
    }

    /// Counts a failed authentication seen on any node. Only the node that sees the failure that exceeds the allowance
    /// begins the ban.
    pub(super) fn count(&mut self, now: Instant, source: IpAddr, user: Option<&str>, output: &mut AuthMonitorOutput) {
        for subject in [BanSubject::Source(source)].into_iter().chain(user.map(|user| BanSubject::User(user.into()))) {
            let guessed = user.filter(|_| subject == BanSubject::Source(source));
            if let Some(record) = self.record(now, subject, output) {
                if let Some(user) = guessed {
                    record.add_guess(now, user);
                }
                record.failures_in_ban = record.failures_in_ban.saturating_add(1);
                record.last_failure = Some(now);
                // The level must be able to leak away during a ban.
                record.failures.level = record.failures.level.min(2 * AUTH_FAILURE_BURST_PER_USER);
                record.failures.add(now, FAILURE_REFILL_INTERVAL);
            }
        }
    }

    /// Records a request without credentials from a source at which no user has authenticated.
    pub(super) fn probe(&mut self, now: Instant, source: IpAddr, output: &mut AuthMonitorOutput) {
        let Some(record) = self.record(now, BanSubject::Source(source), output) else { return };
        record.probes.level = record.probes.level.min(2 * UNAUTHENTICATED_REQUEST_BURST);
        if record.probes.add(now, UNAUTHENTICATED_REFILL_INTERVAL) > UNAUTHENTICATED_REQUEST_BURST
            && now.since(record.probes.since) >= MIN_SCAN_TIME_BEFORE_BAN
        {
            self.begin(now, BanSubject::Source(source), BanCause::Scanning, output);
        }
    }

    fn begin(&mut self, now: Instant, subject: BanSubject, reason: BanCause, output: &mut AuthMonitorOutput) {
        let Some(record) = self.records.get_mut(&subject).filter(|record| record.accepts(now, reason)) else { return };
        (record.ban, record.failures_in_ban) = (Some((reason, now + BAN_DURATION)), 0);
        let ban = Ban { subject, reason, remaining: BAN_DURATION };
        output.note(AuthLogNotice::Banned(ban.clone()));
        output.send(ClusterAuthEvent::Banned(ban));
    }

    /// Applies another node's ban.
    pub(super) fn adopt(&mut self, now: Instant, ban: Ban, output: &mut AuthMonitorOutput) {
        if let Some(record) = self.record(now, ban.subject, output).filter(|record| record.accepts(now, ban.reason)) {
            (record.ban, record.failures_in_ban) = (Some((ban.reason, now + ban.remaining.min(BAN_DURATION))), 0);
        }
    }

    pub(super) fn lift(&mut self, now: Instant, subject: &BanSubject) -> bool {
        self.records.remove(subject).is_some_and(|record| record.is_banned(now))
    }

    pub(super) fn list(&self, now: Instant) -> Vec<Ban> {
        let ban = |(subject, record): (&BanSubject, &FailureRecord)| {
            let (reason, until) = record.ban.filter(|_| record.is_banned(now))?;
            Some(Ban { subject: subject.clone(), reason, remaining: until.since(now) })
        };
        self.records.iter().filter_map(ban).collect()
    }

    /// One failure for each user that a banned source has guessed at, for a node that has missed them.
    pub(super) fn guesses(&self, now: Instant) -> Vec<ClusterAuthEvent> {
        let mut events = Vec::new();
        for (subject, record) in self.records.iter().filter(|(_, record)| record.is_banned(now)) {
            let BanSubject::Source(source) = *subject else { continue };
            let recent = record.guessed.iter().filter(|(_, at)| now.since(*at) < BAN_DURATION);
            events.extend(recent.map(|(user, _)| ClusterAuthEvent::Failed { source, user: Some(user.clone()) }));
        }
        events
    }

    /// The record of a subject; `None` if it is new and there is no room.
    fn record(
        &mut self,
        now: Instant,
        subject: BanSubject,
        output: &mut AuthMonitorOutput,
    ) -> Option<&mut FailureRecord> {
        if self.records.len() >= MAX_TRACKED_SOURCES_AND_USERS && !self.records.contains_key(&subject) {
            // A flood from ever new addresses gets here with every request.
            if now.since(self.swept) >= FAILURE_REFILL_INTERVAL {
                self.swept = now;
                self.records.retain(|_, record| record.is_needed(now));
                if self.records.len() >= MAX_TRACKED_SOURCES_AND_USERS {
                    // Forged source addresses must not keep real guessers out of the table.
                    self.records.retain(|_, record| record.is_banned(now) || record.failures.level > 1);
                }
            }
            if self.records.len() >= MAX_TRACKED_SOURCES_AND_USERS {
                output.overflows += 1;
                return None;
            }
        }
        Some(self.records.entry(subject).or_default())
    }
}
