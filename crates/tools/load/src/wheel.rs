//! A timing wheel with one-millisecond slots. Timers cannot be cancelled; their owner checks on firing whether they are
//! still needed.

const WHEEL_SLOTS: u64 = 4096;

/// Timers by key, in microseconds on the run's clock.
pub(crate) struct TimerWheel<K> {
    slots: Vec<Vec<(u64, K)>>,
    /// The next millisecond to look at.
    cursor: u64,
    len: usize,
}

impl<K: Copy> TimerWheel<K> {
    pub(crate) fn new() -> Self {
        Self { slots: (0..WHEEL_SLOTS).map(|_| Vec::new()).collect(), cursor: 0, len: 0 }
    }

    /// Sets a timer for `key` that fires at `at_us` or up to a millisecond later, but not before the next call of
    /// [`TimerWheel::take_due`].
    pub(crate) fn set(&mut self, at_us: u64, key: K) {
        let tick = at_us.div_ceil(1000).max(self.cursor);
        self.slots[slot(tick)].push((tick, key));
        self.len += 1;
    }

    /// Moves the keys that are due at `now_us` into `due`.
    pub(crate) fn take_due(&mut self, now_us: u64, due: &mut Vec<K>) {
        let now = now_us / 1000;
        while self.cursor <= now {
            if self.len == 0 {
                self.cursor = now + 1;
                return;
            }
            let before = self.slots[slot(self.cursor)].len();
            let cursor = self.cursor;
            self.slots[slot(cursor)].retain(|&(tick, key)| {
                if tick <= cursor {
                    due.push(key);
                }
                tick > cursor
            });
            self.len -= before - self.slots[slot(cursor)].len();
            self.cursor += 1;
        }
    }
}

fn slot(tick: u64) -> usize {
    usize::try_from(tick % WHEEL_SLOTS).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timer_fires_once_and_not_early() {
        let mut wheel = TimerWheel::new();
        wheel.set(1_500, 'a');
        wheel.set(9_000_000, 'b');
        let mut due = Vec::new();
        wheel.take_due(1_499, &mut due);
        assert!(due.is_empty());
        wheel.take_due(2_000, &mut due);
        assert_eq!(due, ['a']);
        wheel.take_due(8_999_999, &mut due);
        assert_eq!(due, ['a']);
        wheel.take_due(9_000_000, &mut due);
        assert_eq!(due, ['a', 'b']);
    }

    #[test]
    fn a_timer_in_the_past_fires_at_the_next_poll() {
        let mut wheel = TimerWheel::new();
        let mut due = Vec::new();
        wheel.take_due(5_000_000, &mut due);
        wheel.set(1_000, 'a');
        wheel.take_due(5_001_000, &mut due);
        assert_eq!(due, ['a']);
    }
}
