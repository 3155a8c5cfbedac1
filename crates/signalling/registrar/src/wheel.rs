//! A timing wheel for many long expiries that rarely fire. An entry never fires early, and at most a second late.

use primitives::clock::Instant;

/// Slot duration in microseconds.
const EXPIRY_WHEEL_TICK_MICROS: u64 = 1_000_000;
/// The number of slots; later entries go round the wheel again. Kept small because a node has a thousand wheels.
const EXPIRY_WHEEL_SLOT_COUNT: u64 = 256;

/// Keys with their due times. Insertion and expiry take constant time per key.
#[derive(Clone, Debug)]
pub struct ExpiryWheel<K> {
    slots: Box<[Vec<(K, Instant)>]>,
    /// The first unprocessed tick.
    next: u64,
    len: usize,
}

impl<K> ExpiryWheel<K> {
    /// An empty wheel that begins at `now`.
    #[must_use]
    pub fn new(now: Instant) -> Self {
        let slots = (0..EXPIRY_WHEEL_SLOT_COUNT).map(|_| Vec::new()).collect();
        Self { slots, next: now.as_micros() / EXPIRY_WHEEL_TICK_MICROS, len: 0 }
    }

    /// The number of scheduled keys.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.len
    }

    /// Whether no key is scheduled.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Schedules a key. There is no cancellation; the caller ignores stale keys when they fire.
    pub fn schedule(&mut self, key: K, at: Instant) {
        let slot = Self::slot(Self::tick(at).max(self.next));
        self.slots[slot].push((key, at));
        self.len += 1;
    }

    /// Removes and returns the due keys, unordered within a second.
    pub fn expire(&mut self, now: Instant) -> Vec<(K, Instant)> {
        let last = now.as_micros() / EXPIRY_WHEEL_TICK_MICROS;
        let mut due = Vec::new();
        // One rotation covers every slot, however long ago the last call was.
        let first = self.next.max((last + 1).saturating_sub(EXPIRY_WHEEL_SLOT_COUNT));
        for tick in first..=last {
            let slot = &mut self.slots[Self::slot(tick)];
            if slot.is_empty() {
                continue;
            }
            let (ready, later): (Vec<_>, Vec<_>) =
                std::mem::take(slot).into_iter().partition(|(_, at)| Self::tick(*at) <= last);
            *slot = later;
            self.len -= ready.len();
            due.extend(ready);
        }
        self.next = self.next.max(last + 1);
        due
    }

    /// When [`ExpiryWheel::expire`] may next return keys; `None` for an empty wheel.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        if self.is_empty() {
            return None;
        }
        let mut ticks = self.next..self.next + EXPIRY_WHEEL_SLOT_COUNT;
        ticks
            .find(|tick| !self.slots[Self::slot(*tick)].is_empty())
            .map(|tick| Instant::from_micros(tick * EXPIRY_WHEEL_TICK_MICROS))
    }

    /// The first tick at which `at` has passed.
    const fn tick(at: Instant) -> u64 {
        at.as_micros().div_ceil(EXPIRY_WHEEL_TICK_MICROS)
    }

    fn slot(tick: u64) -> usize {
        usize::try_from(tick % EXPIRY_WHEEL_SLOT_COUNT).unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn at(millis: u64) -> Instant {
        Instant::from_micros(millis * 1000)
    }

    #[test]
    fn nothing_is_early_and_nothing_is_lost_beyond_one_round() {
        let mut wheel = ExpiryWheel::new(at(0));
        let far = (EXPIRY_WHEEL_SLOT_COUNT + 5) * 1000;
        wheel.schedule("soon", at(1500));
        wheel.schedule("far", at(far));
        assert_eq!((wheel.expire(at(1999)), wheel.poll_timeout()), (vec![], Some(at(2000))));
        assert_eq!(wheel.expire(at(2000)), [("soon", at(1500))]);
        assert_eq!(wheel.expire(at(far - 1)), []);
        assert_eq!(wheel.expire(at(far)), [("far", at(far))]);
        assert!(wheel.is_empty() && wheel.poll_timeout().is_none());
    }

    #[test]
    fn overdue_entry_fires_at_the_next_tick() {
        let mut wheel = ExpiryWheel::new(at(10_000));
        wheel.expire(at(10_000));
        wheel.schedule((), at(3));
        assert_eq!(wheel.poll_timeout(), Some(at(11_000)));
        assert_eq!(wheel.expire(at(11_000)).len(), 1);
    }

    proptest! {
        #[test]
        fn wheel_matches_a_sorted_list_model(
            steps in prop::collection::vec((0..10_000_000u64, prop_oneof![0..3000u64, 0..6_000_000u64]), 1..100)
        ) {
            let mut wheel = ExpiryWheel::new(at(0));
            let (mut model, mut now): (Vec<u64>, u64) = (Vec::new(), 0);
            for (ahead, wait) in steps {
                wheel.schedule(now + ahead, at(now + ahead));
                model.push(now + ahead);
                now += wait;
                for (key, due) in wheel.expire(at(now)) {
                    prop_assert!(due == at(key) && key <= now);
                    let place = model.iter().position(|held| *held == key);
                    prop_assert!(place.is_some());
                    model.swap_remove(place.unwrap_or(0));
                }
                // A key that was already due when scheduled may wait for the next tick.
                prop_assert!(model.iter().all(|key| key + 1000 > now || *key == now - wait + ahead));
                prop_assert_eq!(wheel.len(), model.len());
                prop_assert_eq!(wheel.poll_timeout().is_some(), !model.is_empty());
            }
        }
    }
}
