//! Throttles and then temporarily bans sources that guess passwords.
//!
//! Each source has an allowance of failed authentications that refills slowly. The first half is answered immediately.
//! The second half gets no response, so each guess costs the sender a SIP timeout. After that the source is banned, and
//! all its requests outside calls are ignored. A phone that retries an old password every few seconds never gets that
//! far. Addresses configured on a trunk are only logged, since most of their calls need no password.

use crate::transport::gate::network;
use clock::Instant;
use parking_lot::Mutex;
use routing::View;
use rustc_hash::FxHashMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

/// The burst of failed authentications allowed per source.
const ALLOWANCE: u64 = 20;
/// How many failed authentications per source get a response.
const ANSWERED: u64 = 10;
/// The time to refill one attempt.
const RETURN: Duration = Duration::from_secs(5);
/// The ban duration.
const BAN: Duration = Duration::from_secs(600);
/// The logging interval for a source that keeps failing.
const TOLD: Duration = Duration::from_secs(3_600);
/// Maximum sources tracked.
const SOURCES: usize = 65_536;

/// How a failed authentication is handled.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Guess {
    /// It is rejected normally.
    Answered,
    /// It gets no response.
    Unanswered,
}

/// The throttling state of one source.
#[derive(Clone, Copy, Debug)]
struct Guesser {
    /// Failed attempts, minus those refilled since.
    wrong: u64,
    /// The time up to which refills are accounted.
    at: Instant,
    banned_until: Option<Instant>,
    /// When it was last logged.
    told: Option<Instant>,
}

/// Tracks failed authentications by source.
#[derive(Default)]
pub(crate) struct Guesses {
    sources: Mutex<FxHashMap<IpAddr, Guesser>>,
    /// The number of bans not yet cleared. It is usually zero, which lets lookups skip the lock.
    banned: AtomicUsize,
}

impl Guesses {
    /// Records a wrong password or unknown username from `source`. `partner` is the trunk with this address, and `line`
    /// the targeted SIP user, if it exists.
    fn wrong(&self, now: Instant, source: IpAddr, (partner, line): (Option<&str>, &str)) -> Guess {
        let source = network(source);
        let mut sources = self.sources.lock();
        if sources.len() >= SOURCES && !sources.contains_key(&source) {
            sources.retain(|_, guesser| {
                let is_over = guesser.banned_until.is_some_and(|until| now >= until);
                self.banned.fetch_sub(usize::from(is_over), Ordering::Relaxed);
                !is_over && !guesser.is_forgiven(now)
            });
            if sources.len() >= SOURCES {
                return Guess::Unanswered;
            }
        }
        let new = Guesser { wrong: 0, at: now, banned_until: None, told: None };
        let guesser = sources.entry(source).or_insert(new);
        if guesser.told.is_none_or(|told| now.since(told) >= TOLD) {
            guesser.told = Some(now);
            tracing::info!(%source, trunk = partner.unwrap_or(""), line, "auth: repeated wrong passwords from this address");
        }
        if partner.is_some() {
            return Guess::Answered;
        }
        guesser.settle(now);
        guesser.wrong += 1;
        if guesser.wrong > ALLOWANCE && guesser.banned_until.is_none() {
            guesser.banned_until = Some(now + BAN);
            self.banned.fetch_add(1, Ordering::Relaxed);
            metrics::counter!("tandem_sources_banned_total").increment(1);
            tracing::warn!(%source, seconds = BAN.as_secs(), "auth: too many wrong passwords; the address is temporarily banned");
        }
        if guesser.wrong > ANSWERED { Guess::Unanswered } else { Guess::Answered }
    }

    /// Records a failed authentication for `name`, which is empty if unknown.
    pub(crate) fn guessed(&self, view: &View, source: IpAddr, name: &str) -> Guess {
        let partner = view.trunks_from(source).first().map(|trunk| &*trunk.name);
        // Never log an unknown name; it may be a password entered in the wrong field.
        let line = view.user(name).map_or("", |user| &*user.name);
        self.wrong(supervise::now().mono, source, (partner, line))
    }

    /// Whether `source` is currently banned.
    pub(crate) fn is_banned(&self, now: Instant, source: IpAddr) -> bool {
        if self.banned.load(Ordering::Relaxed) == 0 {
            return false;
        }
        let source = network(source);
        let mut sources = self.sources.lock();
        let Some(until) = sources.get(&source).and_then(|guesser| guesser.banned_until) else { return false };
        if now >= until {
            sources.remove(&source);
            self.banned.fetch_sub(1, Ordering::Relaxed);
        }
        now < until
    }
}

impl Guesser {
    fn settle(&mut self, now: Instant) {
        let returned = now.since(self.at).as_secs() / RETURN.as_secs();
        self.wrong = self.wrong.saturating_sub(returned);
        self.at = self.at + RETURN * u32::try_from(returned).unwrap_or(u32::MAX);
    }

    /// Whether the entry is back to its initial state and can be dropped.
    fn is_forgiven(&self, now: Instant) -> bool {
        self.banned_until.is_none() && now.since(self.at).as_secs() / RETURN.as_secs() >= self.wrong
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: Instant = Instant::from_micros(1_000_000);

    fn source(last: u8) -> IpAddr {
        IpAddr::from([192, 0, 2, last])
    }

    #[test]
    fn a_guesser_is_slowed_then_banned_and_nobody_else_is() {
        let guesses = Guesses::default();
        let answered = (0..60).filter(|_| guesses.wrong(START, source(1), (None, "")) == Guess::Answered).count();
        assert_eq!(answered, 10);
        assert!(guesses.is_banned(START, source(1)) && !guesses.is_banned(START, source(2)));
        let before = START + Duration::from_secs(599);
        assert!(guesses.is_banned(before, source(1)) && !guesses.is_banned(START + BAN, source(1)));
        assert_eq!(guesses.wrong(START + BAN, source(1), (None, "")), Guess::Answered, "it begins anew");
        assert_eq!(guesses.banned.load(Ordering::Relaxed), 0);
    }

    #[test]
    fn an_old_password_in_a_phone_bans_nobody() {
        let guesses = Guesses::default();
        for attempt in 0..10_000 {
            let now = START + Duration::from_secs(6 * attempt);
            assert_eq!(guesses.wrong(now, source(1), (None, "")), Guess::Answered, "{attempt}");
        }
    }

    #[test]
    fn a_partner_is_told_of_and_heard_on() {
        let guesses = Guesses::default();
        assert!((0..60).all(|_| guesses.wrong(START, source(1), (Some("acme"), "")) == Guess::Answered));
        assert!(!guesses.is_banned(START, source(1)));
    }

    #[test]
    fn all_addresses_of_a_network_are_one_source() {
        let guesses = Guesses::default();
        for last in 0..30_u16 {
            guesses.wrong(START, IpAddr::from([0x2001, 0xdb8, 0, 1, 0, 0, 0, last]), (None, ""));
        }
        assert!(guesses.is_banned(START, IpAddr::from([0x2001, 0xdb8, 0, 1, 9, 9, 9, 9])));
        assert!(!guesses.is_banned(START, IpAddr::from([0x2001, 0xdb8, 0, 2, 0, 0, 0, 1])));
        let mapped = |last: u16| IpAddr::from([0, 0, 0, 0, 0, 0xffff, 0xc000, 0x0200 + last]);
        assert!((0..30).all(|last| guesses.wrong(START, mapped(last), (None, "")) == Guess::Answered));
        assert!(!guesses.is_banned(START, mapped(1)), "addresses of IPv4 have nothing in common");
    }

    #[test]
    fn the_table_is_bounded_and_forgets_the_forgiven_first() {
        let guesses = Guesses::default();
        let nth = |n: usize| IpAddr::from(u32::try_from(n).expect("small").to_be_bytes());
        assert!((0..SOURCES).all(|n| guesses.wrong(START, nth(n), (None, "")) == Guess::Answered));
        assert_eq!(guesses.wrong(START, nth(SOURCES), (None, "")), Guess::Unanswered);
        assert_eq!(guesses.wrong(START + RETURN, nth(SOURCES), (None, "")), Guess::Answered);
        assert_eq!(guesses.sources.lock().len(), 1);
        for _ in 0..30 {
            guesses.wrong(START + RETURN, source(1), (None, ""));
        }
        for n in 1..SOURCES {
            guesses.wrong(START + RETURN, nth(n), (None, ""));
        }
        assert_eq!(guesses.wrong(START + RETURN + BAN, nth(0), (None, "")), Guess::Answered);
        let (known, banned) = (guesses.sources.lock().len(), guesses.banned.load(Ordering::Relaxed));
        assert_eq!((known, banned), (1, 0), "a ban that is over takes no room");
    }
}
