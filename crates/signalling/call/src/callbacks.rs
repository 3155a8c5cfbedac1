//! The DIDs that recently placed an emergency call, and may now be called back by the emergency service.

use primitives::clock::Instant;
use schema::E164;
use std::collections::BTreeMap;
use std::sync::{PoisonError, RwLock};
use std::time::Duration;

/// The DIDs that expect a callback, each with the end of that period. Every node has all of them.
#[derive(Debug, Default)]
pub struct Callbacks(RwLock<BTreeMap<E164, Instant>>);

impl Callbacks {
    /// The most DIDs that expect a callback at once.
    pub const MOST: usize = 20_000;

    /// Expects callbacks to these DIDs, each for at least the given time. Returns how many did not fit.
    pub fn expect(&self, now: Instant, numbers: impl IntoIterator<Item = (E164, Duration)>) -> u64 {
        let mut all = self.0.write().unwrap_or_else(PoisonError::into_inner);
        all.retain(|_, until| now < *until);
        let mut dropped = 0;
        for (number, period) in numbers {
            if all.len() < Self::MOST || all.contains_key(&number) {
                let until = all.entry(number).or_insert(now);
                *until = (*until).max(now + period);
            } else {
                dropped += 1;
            }
        }
        dropped
    }

    /// The DIDs that expect a callback, each with the time that is left.
    #[must_use]
    pub fn all(&self, now: Instant) -> Vec<(E164, Duration)> {
        let all = self.0.read().unwrap_or_else(PoisonError::into_inner);
        all.iter().filter(|(_, until)| now < **until).map(|(number, until)| (*number, until.since(now))).collect()
    }

    pub(crate) fn expects(&self, now: Instant, number: E164) -> bool {
        self.0.read().unwrap_or_else(PoisonError::into_inner).get(&number).is_some_and(|until| now < *until)
    }
}
