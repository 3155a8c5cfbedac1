//! Longest-prefix match over an immutable set of prefixes.

use schema::digits::Prefix;

/// An immutable set of prefixes, each with a 32-bit value.
///
/// The prefixes are sorted in one array, each with the index of its parent: the longest other entry that is a prefix of
/// it. The longest match for a number is then the greatest entry not above it, or one of that entry's ancestors. This
/// takes about 20 bytes per prefix, regardless of length.
#[derive(Clone, Debug, Default)]
pub struct PrefixIndex {
    entries: Vec<PrefixEntry>,
    /// A lookup table from a number's leading digits to the first entry that starts with them.
    directory: Vec<u32>,
    /// The number of leading digits that the directory indexes.
    leading: u32,
}

/// All data of one prefix, stored together so that one memory access fetches it.
#[derive(Clone, Copy, Debug)]
struct PrefixEntry {
    word: u64,
    value: u32,
    /// The index of the longest other entry that is a prefix of this one.
    parent: u32,
}

const NO_PARENT_PREFIX: u32 = u32::MAX;

impl PrefixIndex {
    /// Builds the index from unique prefixes in ascending order.
    ///
    /// # Panics
    /// Panics if they are not in order, which is a bug in the caller and cannot result from configuration.
    #[must_use]
    pub fn build(sorted: impl Iterator<Item = (Prefix, u32)>) -> Self {
        let mut index = Self::default();
        let mut open: Vec<(Prefix, u32)> = Vec::new();
        let mut last = None;
        for (prefix, value) in sorted {
            assert!(last < Some(prefix), "prefixes must ascend");
            last = Some(prefix);
            while open.last().is_some_and(|(longer, _)| !longer.begins(prefix)) {
                open.pop();
            }
            let here = u32::try_from(index.entries.len()).expect("fewer than 2^32 prefixes");
            let parent = open.last().map_or(NO_PARENT_PREFIX, |(_, place)| *place);
            index.entries.push(PrefixEntry { word: prefix.word(), value, parent });
            open.push((prefix, here));
        }
        index.entries.shrink_to_fit();
        index.fill_directory();
        index
    }

    /// The number of prefixes.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.entries.len()
    }

    /// Whether the index is empty.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Bytes on the heap.
    #[must_use]
    pub const fn heap_bytes(&self) -> usize {
        self.entries.capacity() * size_of::<PrefixEntry>() + self.directory.capacity() * 4
    }

    /// The prefixes of `number`, longest first, each with its value.
    pub fn matches(&self, number: Prefix) -> impl Iterator<Item = (Prefix, u32)> + '_ {
        let mut at = self.last_up_to(number.word());
        std::iter::from_fn(move || {
            while let Some(place) = at {
                let entry = self.entries[place];
                let prefix = Prefix::of_packed(entry.word);
                at = (entry.parent != NO_PARENT_PREFIX).then_some(entry.parent as usize);
                if prefix.begins(number) {
                    return Some((prefix, entry.value));
                }
            }
            None
        })
    }

    /// The longest prefix of `number`, with its value.
    #[must_use]
    pub fn longest(&self, number: Prefix) -> Option<(Prefix, u32)> {
        self.matches(number).next()
    }

    /// The index of the last entry whose packed prefix is <= `limit`.
    fn last_up_to(&self, limit: u64) -> Option<usize> {
        if self.entries.is_empty() {
            return None;
        }
        let slot = slot_of(limit, self.leading);
        let from = *self.directory.get(slot)? as usize;
        let to = *self.directory.get(slot + 1)? as usize;
        let above = from + self.entries[from..to].partition_point(|entry| entry.word <= limit);
        above.checked_sub(1)
    }

    /// Builds the directory that maps leading digits to entries, with at most two slots per prefix and a million in
    /// total. Slots are indexed in decimal, not by nibble: six of sixteen nibble values are not digits, so a million
    /// slots would cover only five digits instead of six, and a large country would crowd into a few slots.
    fn fill_directory(&mut self) {
        self.leading = (self.entries.len() * 2).max(1).ilog10().clamp(1, MAX_PREFIX_DIRECTORY_DIGITS);
        let mut place = 0;
        self.directory = (0..=10usize.pow(self.leading))
            .map(|slot| {
                while self.entries.get(place).is_some_and(|entry| slot_of(entry.word, self.leading) < slot) {
                    place += 1;
                }
                u32::try_from(place).unwrap_or(u32::MAX)
            })
            .collect();
    }
}

/// Maximum number of digits that the directory indexes.
const MAX_PREFIX_DIRECTORY_DIGITS: u32 = 6;

/// The first `leading` symbols of a packed word as a decimal number, monotonic in the word. `*` and `#` sort above all
/// digits, so they and everything after them count as nines.
const fn slot_of(word: u64, leading: u32) -> usize {
    let mut nibbles = word >> (64 - 4 * leading);
    let signs = nibbles & ((nibbles << 1) | (nibbles << 2)) & 0x0088_8888;
    if signs != 0 {
        let below = (2 << signs.ilog2()) - 1;
        nibbles = (nibbles & !below) | (0x0099_9999 & below);
    }
    let pairs = (nibbles & 0x000f_0f0f) + 10 * ((nibbles >> 4) & 0x000f_0f0f);
    ((pairs & 0xff) + 100 * ((pairs >> 8) & 0xff) + 10_000 * (pairs >> 16)) as usize
}

#[cfg(test)]
mod tests {
    use super::{MAX_PREFIX_DIRECTORY_DIGITS, slot_of};
    use schema::digits::Prefix;

    fn slot(digits: &str, leading: u32) -> usize {
        slot_of(digits.parse::<Prefix>().unwrap().word(), leading)
    }

    #[test]
    fn a_slot_counts_the_leading_digits() {
        assert_eq!(slot("442071234567", 6), 442_071);
        assert_eq!(slot("442071234567", 1), 4);
        assert_eq!(slot("44", 6), 440_000);
        assert_eq!(slot("", 3), 0);
        assert_eq!(slot("4*2", 4), 4999);
        assert_eq!(slot("#9", 2), 99);
        assert_eq!(slot("999999*", 6), 999_999);
    }

    /// Checks every prefix of up to three symbols, in sorted order.
    #[test]
    fn slot_is_monotonic_in_the_packed_prefix() {
        let mut words: Vec<u64> = (0..12 * 12 * 12)
            .flat_map(|at| (0..=3).map(move |len| (at, len)))
            .map(|(at, len)| {
                let symbols = [at / 144, at / 12 % 12, at % 12].map(|nibble| b"0123456789*#"[nibble]);
                std::str::from_utf8(&symbols[..len]).unwrap().parse::<Prefix>().unwrap().word()
            })
            .collect();
        words.sort_unstable();
        for leading in 1..=MAX_PREFIX_DIRECTORY_DIGITS {
            assert!(words.is_sorted_by_key(|word| slot_of(*word, leading)), "{leading}");
        }
    }
}
