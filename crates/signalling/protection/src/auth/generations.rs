//! A bounded table of hashes that forgets its older half at once, so that it never has to search for old entries.

use primitives::clock::Instant;
use rustc_hash::FxHashMap;
use std::time::Duration;

/// A bounded table of hashes, in a current and a previous generation of at most `CAPACITY` entries each.
#[derive(Debug, Default)]
pub(super) struct GenerationalTable<V, const CAPACITY: usize> {
    started: Instant,
    current: FxHashMap<u64, V>,
    previous: FxHashMap<u64, V>,
}

impl<V, const CAPACITY: usize> GenerationalTable<V, CAPACITY> {
    pub(super) fn get(&self, key: u64) -> Option<&V> {
        self.current.get(&key).or_else(|| self.previous.get(&key))
    }

    /// Whether the key is in the current generation, and that is younger than `period`.
    pub(super) fn is_fresh(&self, now: Instant, period: Duration, key: u64) -> bool {
        now.since(self.started) < period && self.current.contains_key(&key)
    }

    /// Inserts an entry. If the current generation is full or older than `period`, starts a new one first and returns
    /// the entries that are forgotten.
    pub(super) fn insert(&mut self, now: Instant, period: Duration, key: u64, value: V) -> Option<FxHashMap<u64, V>> {
        let is_over = self.current.len() >= CAPACITY || now.since(self.started) >= period;
        let forgotten = is_over.then(|| {
            self.started = now;
            std::mem::replace(&mut self.previous, std::mem::take(&mut self.current))
        });
        self.current.insert(key, value);
        forgotten
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = u64> {
        self.previous.keys().chain(self.current.keys()).copied()
    }
}
