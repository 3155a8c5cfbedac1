//! The replay window (RFC 3711 §3.3.2), and estimation of a packet's index from its sequence number (§3.3.1).

/// The window size in packets. RFC 3711 requires at least 64.
const REPLAY_WINDOW_PACKETS: u64 = 128;
/// The highest index: 32 bits of the roll-over counter, 16 of the sequence number.
const MAX_INDEX: u64 = (1 << 48) - 1;
/// The number of packets between two sequence number roll-overs.
pub(crate) const ROLLOVER_PACKETS: u64 = 1 << 16;

/// The recently seen packet indices.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ReplayWindow {
    highest: u64,
    /// A bit mask of the packet indices seen, from the highest downwards.
    seen: u128,
}

impl ReplayWindow {
    /// A window in which all indices up to `highest` count as seen.
    pub(crate) const fn after(highest: u64) -> Self {
        Self { highest, seen: u128::MAX }
    }

    /// The highest index seen.
    pub(crate) const fn highest(&self) -> u64 {
        self.highest
    }

    /// Whether no index has been seen yet.
    pub(crate) const fn is_empty(&self) -> bool {
        self.seen == 0
    }

    pub(crate) const fn is_new(&self, index: u64) -> bool {
        match self.highest.checked_sub(index) {
            None => index <= MAX_INDEX,
            Some(behind) => behind < REPLAY_WINDOW_PACKETS && self.seen >> behind & 1 == 0,
        }
    }

    /// Marks an index as seen.
    pub(crate) const fn take(&mut self, index: u64) {
        if index < self.highest {
            self.seen |= 1 << (self.highest - index);
            return;
        }
        let ahead = index - self.highest;
        self.seen = if ahead < REPLAY_WINDOW_PACKETS { self.seen << ahead | 1 } else { 1 };
        self.highest = index;
    }
}

/// The index nearest to `near` with this sequence number; `None` if it would be out of range.
pub(crate) fn nearest(near: u64, sequence: u16) -> Option<u64> {
    let ahead = sequence.wrapping_sub(low(near)).cast_signed();
    near.checked_add_signed(i64::from(ahead)).filter(|index| *index <= MAX_INDEX)
}

/// The sequence number of an index.
pub(crate) const fn low(index: u64) -> u16 {
    index as u16
}

/// The roll-over counter of an index.
pub(crate) const fn rollover(index: u64) -> u32 {
    (index >> 16) as u32
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeSet;

    #[test]
    fn a_sequence_number_stands_for_the_nearest_index() {
        assert_eq!(nearest(65_535, 0), Some(65_536), "over the end");
        assert_eq!(nearest(65_536, 65_535), Some(65_535), "late, from before the end");
        assert_eq!(nearest(3 << 16 | 100, 200), Some(3 << 16 | 200));
        assert_eq!(nearest(5, 65_000), None, "before the first");
        assert_eq!(nearest(MAX_INDEX, 0), None, "the last is the last");
    }

    proptest! {
        #[test]
        fn replay_window_behaves_like_a_set(steps in proptest::collection::vec(-200_i64..200, 1..200)) {
            let (mut window, mut taken, mut index) = (ReplayWindow::default(), BTreeSet::new(), 1_000_u64);
            for step in steps {
                index = index.saturating_add_signed(step);
                let highest = taken.last().copied().unwrap_or(0);
                let is_new = !taken.contains(&index) && index + REPLAY_WINDOW_PACKETS > highest;
                prop_assert_eq!(window.is_new(index), is_new);
                if is_new {
                    window.take(index);
                    taken.insert(index);
                }
            }
        }
    }
}
