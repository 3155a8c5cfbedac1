//! The sources whose requests fail authentication. They get no CDR, so this is where an operator finds a customer whose
//! address or password has changed.
//!
//! A digest challenge is normal, and becomes a rejection only if no credentials follow it within
//! [`CHALLENGE_ANSWER_TIMEOUT`].

use primitives::clock::{Instant, Now, Wall};
use rustc_hash::FxHashMap;
use schema::Name;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// How long a sender has to answer a challenge. It allows three retransmissions (RFC 3261 §17.1.1.2).
const CHALLENGE_ANSWER_TIMEOUT: Duration = Duration::from_secs(4);
/// The most challenges that are tracked at a time. Further ones are not counted if they stay unanswered.
const MAX_TRACKED_CHALLENGES: usize = 8_192;
/// The most sources in the list.
const MAX_REJECTED_SOURCES: usize = 1_000;
/// How long a source stays in the list after its last rejection.
const REJECTED_SOURCE_RETENTION_MS: u64 = 24 * 3_600_000;

/// The origin of calls in metrics: a trunk, or the SIP users of an account.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct CustomerMetricLabels {
    /// The account, if there is one.
    pub account: Option<Name>,
    /// The trunk; `None` for SIP users.
    pub trunk: Option<Name>,
}

/// Why a request failed authentication.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum AuthRejectionReason {
    /// No trunk has the source address, and the request has no credentials.
    UnknownSource,
    /// A trunk or SIP user that needs a password did not answer the challenge.
    NoCredentials,
    /// The credentials name no SIP user or trunk, or are malformed.
    UnknownUser,
    /// The password is wrong.
    WrongPassword,
    /// The password is right, but the trunk does not allow the address or certificate.
    WrongAddress,
    /// The address is a trunk's, but the called number lacks its tech prefix.
    WrongPrefix,
    /// The password is right, but the address or the user is banned.
    Banned,
}

impl AuthRejectionReason {
    /// The name in metrics and in the API.
    #[must_use]
    pub const fn label(self) -> &'static str {
        match self {
            Self::UnknownSource => "unknown_source",
            Self::NoCredentials => "no_credentials",
            Self::UnknownUser => "unknown_user",
            Self::WrongPassword => "wrong_password",
            Self::WrongAddress => "wrong_address",
            Self::WrongPrefix => "wrong_prefix",
            Self::Banned => "banned",
        }
    }
}

/// What the rejected requests of one list entry have in common.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct AuthRejectionKey {
    /// The source address.
    pub address: IpAddr,
    /// The SIP method.
    pub method: &'static str,
    /// Why the requests were rejected.
    pub reason: AuthRejectionReason,
    /// The user name, if it exists. An unknown name may be a password, so it is never kept.
    pub user: Option<Name>,
    /// The customer that the requests claim to be from. Anyone can make this claim.
    pub customer: CustomerMetricLabels,
}

/// One rejected request.
#[derive(Clone, Debug)]
pub struct AuthRejection {
    /// Its sender.
    pub source: AuthRejectionKey,
    /// The caller ID, if it is a number.
    pub caller: Option<Box<str>>,
    /// A hash of the request, so that its retransmissions do not count.
    pub request: u64,
}

/// The rejections of one source.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AuthRejectionStats {
    /// The number of requests.
    pub count: u64,
    /// When the first one was received.
    pub first: Wall,
    /// When the last one was received.
    pub last: Wall,
    /// The caller ID of the last one, if it is a number.
    pub caller: Option<Box<str>>,
    request: u64,
}

/// A node's rejected sources, shared by all its threads.
#[derive(Debug, Default)]
pub struct AuthRejections(Mutex<AuthRejectionsState>);

#[derive(Debug, Default)]
struct AuthRejectionsState {
    /// The unanswered challenges, by the hash of their Call-ID.
    challenges: FxHashMap<u64, (Now, AuthRejection)>,
    /// When the challenges were last checked for timeouts.
    checked: Instant,
    sources: FxHashMap<AuthRejectionKey, AuthRejectionStats>,
    calls: BTreeMap<(CustomerMetricLabels, AuthRejectionReason), u64>,
}

impl AuthRejections {
    /// Locks the state, after counting the challenges that have timed out.
    fn at(&self, now: Now) -> MutexGuard<'_, AuthRejectionsState> {
        let mut state = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if now.mono.since(state.checked) >= Duration::from_secs(1) {
            state.checked = now.mono;
            let is_late =
                |_: &u64, (at, _): &mut (Now, AuthRejection)| now.mono.since(at.mono) >= CHALLENGE_ANSWER_TIMEOUT;
            let late: Vec<_> = state.challenges.extract_if(is_late).collect();
            late.into_iter().for_each(|(_, (at, rejection))| state.count(at.wall, rejection));
        }
        state
    }

    /// Records a rejected request.
    pub fn reject(&self, now: Now, rejection: AuthRejection) {
        self.at(now).count(now.wall, rejection);
    }

    /// Records a challenge. It counts as `rejection` unless [`Self::answer`] follows with the same hash of the Call-ID.
    pub fn challenge(&self, now: Now, call_id: u64, rejection: AuthRejection) {
        let challenges = &mut self.at(now).challenges;
        if challenges.len() < MAX_TRACKED_CHALLENGES {
            challenges.entry(call_id).or_insert((now, rejection));
        }
    }

    /// Records that credentials, right or wrong, were received for a challenge.
    pub fn answer(&self, now: Now, call_id: u64) {
        self.at(now).challenges.remove(&call_id);
    }

    /// The sources of the last 24 hours, the most recent first.
    #[must_use]
    pub fn sources(&self, now: Now) -> Vec<(AuthRejectionKey, AuthRejectionStats)> {
        let sources = &mut self.at(now).sources;
        sources.retain(|_, tally| now.wall.0.saturating_sub(tally.last.0) < REJECTED_SOURCE_RETENTION_MS);
        let mut all: Vec<_> = sources.iter().map(|(source, tally)| (source.clone(), tally.clone())).collect();
        all.sort_by_key(|(source, tally)| (Reverse(tally.last), source.address));
        all
    }

    /// The number of rejected INVITEs since the start. Customers that no longer exist are forgotten.
    #[must_use]
    pub fn calls(
        &self,
        now: Now,
        exists: impl Fn(&CustomerMetricLabels) -> bool,
    ) -> BTreeMap<(CustomerMetricLabels, AuthRejectionReason), u64> {
        let calls = &mut self.at(now).calls;
        calls.retain(|(customer, _), _| exists(customer));
        calls.clone()
    }
}

impl AuthRejectionsState {
    fn count(&mut self, at: Wall, AuthRejection { source, caller, request }: AuthRejection) {
        match self.sources.get(&source) {
            Some(tally) if tally.request == request => return,
            None if self.sources.len() >= MAX_REJECTED_SOURCES => self.make_room(),
            Some(_) | None => {}
        }
        if source.method == "INVITE" {
            *self.calls.entry((source.customer.clone(), source.reason)).or_default() += 1;
        }
        let new = AuthRejectionStats { count: 0, first: at, last: at, caller: None, request };
        let tally = self.sources.entry(source).or_insert(new);
        *tally = AuthRejectionStats {
            count: tally.count + 1,
            first: tally.first.min(at),
            last: tally.last.max(at),
            caller,
            request,
        };
    }

    /// Drops the less interesting half of the list, so that a flood from forged addresses does not push out customers.
    fn make_room(&mut self) {
        let mut all: Vec<_> = self.sources.drain().collect();
        all.sort_by_key(|(source, tally)| {
            (source.customer != CustomerMetricLabels::default(), tally.count > 1, tally.last)
        });
        self.sources.extend(all.into_iter().skip(MAX_REJECTED_SOURCES / 2));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Now {
        Now { mono: Instant::ORIGIN, wall: Wall(1_000) }.after(Duration::from_secs(seconds))
    }

    fn invite(host: u32, account: Option<&str>, request: u64) -> AuthRejection {
        let customer = CustomerMetricLabels { account: account.map(Name::from), trunk: None };
        let address = host.to_be_bytes().into();
        let source = AuthRejectionKey {
            address,
            method: "INVITE",
            reason: AuthRejectionReason::UnknownSource,
            user: None,
            customer,
        };
        AuthRejection { source, caller: None, request }
    }

    fn counts(rejections: &AuthRejections, now: Now) -> Vec<u64> {
        rejections.sources(now).into_iter().map(|(_, tally)| tally.count).collect()
    }

    #[test]
    fn only_an_unanswered_challenge_is_a_rejection() {
        let rejections = AuthRejections::default();
        (1..=3).for_each(|call| rejections.challenge(at(0), call, invite(1, None, call)));
        rejections.answer(at(1), 2);
        assert_eq!(counts(&rejections, at(3)), [0_u64; 0]);
        assert_eq!(counts(&rejections, at(4)), [2]);
        assert_eq!(rejections.calls(at(4), |_| true).into_values().sum::<u64>(), 2);
    }

    #[test]
    fn a_retransmission_is_not_counted_and_a_source_expires_after_a_day() {
        let rejections = AuthRejections::default();
        [7, 7, 8].into_iter().for_each(|request| rejections.reject(at(0), invite(1, None, request)));
        assert_eq!(counts(&rejections, at(86_399)), [2]);
        assert_eq!(counts(&rejections, at(86_400)), [0_u64; 0]);
    }

    #[test]
    fn a_flood_from_forged_addresses_does_not_evict_a_customer() {
        let rejections = AuthRejections::default();
        rejections.reject(at(0), invite(1, Some("acme"), 0));
        (2..10_000).for_each(|host| rejections.reject(at(1), invite(host, None, 0)));
        let sources = rejections.sources(at(2));
        assert!(
            sources.len() <= MAX_REJECTED_SOURCES
                && sources.iter().any(|(source, _)| source.customer.account.is_some())
        );
    }
}
