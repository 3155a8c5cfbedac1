//! Limits how fast passwords and codes can be guessed on this node.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv6Addr};
use std::time::{Duration, Instant};

/// The number of counters from which those that have drained are dropped.
const THROTTLE_SWEEP_THRESHOLD: usize = 4096;

/// What failures are counted against.
#[derive(PartialEq, Eq, Hash)]
enum SignInThrottleKey {
    /// The strictest limit, so that a stranger does not easily lock a user out.
    Both(String, IpAddr),
    Address(IpAddr),
    Name(String),
}

impl SignInThrottleKey {
    fn all(name: &str, address: IpAddr) -> [Self; 3] {
        let address = match address.to_canonical() {
            // A host usually has a whole /64.
            IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
            address @ IpAddr::V4(_) => address,
        };
        [Self::Both(name.to_owned(), address), Self::Address(address), Self::Name(name.to_owned())]
    }

    /// How many failures are allowed at once, and the time after which one more is.
    const fn limit(&self) -> (u32, Duration) {
        match self {
            Self::Both(..) => (5, Duration::from_secs(60)),
            Self::Address(_) => (30, Duration::from_secs(10)),
            Self::Name(_) => (50, Duration::from_secs(30)),
        }
    }
}

/// Leaky buckets of failed attempts, each stored as the time at which it is empty.
#[derive(Default)]
pub(crate) struct SignInThrottle(HashMap<SignInThrottleKey, Instant>);

impl SignInThrottle {
    /// How long this client must wait before its next attempt; zero if it need not.
    pub(crate) fn wait(&self, name: &str, address: IpAddr, now: Instant) -> Duration {
        let wait = |key: &SignInThrottleKey| {
            let (burst, interval) = key.limit();
            Some(self.0.get(key)?.saturating_duration_since(now).saturating_sub(interval * (burst - 1)))
        };
        SignInThrottleKey::all(name, address).iter().filter_map(wait).max().unwrap_or_default()
    }

    pub(crate) fn count_failure(&mut self, name: &str, address: IpAddr, now: Instant) {
        if self.0.len() >= THROTTLE_SWEEP_THRESHOLD {
            self.0.retain(|_, empty| *empty > now);
        }
        for key in SignInThrottleKey::all(name, address) {
            let (_, interval) = key.limit();
            let empty = self.0.entry(key).or_insert(now);
            *empty = now.max(*empty) + interval;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How many attempts are admitted at one moment.
    fn admitted(attempt: impl Fn(u16) -> (String, IpAddr)) -> usize {
        let (mut throttle, now) = (SignInThrottle::default(), Instant::now());
        let mut admit = |(name, address): &(String, IpAddr)| {
            let is_admitted = throttle.wait(name, *address, now).is_zero();
            if is_admitted {
                throttle.count_failure(name, *address, now);
            }
            is_admitted
        };
        (0..200).map(attempt).filter(|attempt| admit(attempt)).count()
    }

    #[test]
    fn guesses_are_limited_per_name_per_network_and_per_pair() {
        let address = |network: u16, host: u16| IpAddr::from([0x2001, 0xdb8, 0, network, 0, 0, 0, host]);
        assert_eq!(admitted(|at| ("anna".into(), address(1, at))), 5);
        assert_eq!(admitted(|at| (at.to_string(), address(1, 1))), 30);
        assert_eq!(admitted(|at| ("anna".into(), address(at, 1))), 50);
    }

    #[test]
    fn throttled_client_recovers_and_does_not_lock_out_another_address() {
        let (mut throttle, now, minute) = (SignInThrottle::default(), Instant::now(), Duration::from_secs(60));
        let (guesser, user) = (IpAddr::from([192, 0, 2, 1]), IpAddr::from([192, 0, 2, 2]));
        (0..5).for_each(|_| throttle.count_failure("anna", guesser, now));
        assert_eq!(throttle.wait("anna", guesser, now), minute);
        assert!(throttle.wait("anna", user, now).is_zero() && throttle.wait("anna", guesser, now + minute).is_zero());
    }
}
