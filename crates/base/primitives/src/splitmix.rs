//! SplitMix64, for reproducible shuffles, jitter and checksums. It is invertible, so it must never produce a secret.

/// Mixes a word so that each input bit affects every output bit.
///
/// Nodes compare checksums that are built on this function, so its results must not change.
#[must_use]
pub const fn mix(word: u64) -> u64 {
    let word = word.wrapping_add(GOLDEN_GAMMA);
    let word = (word ^ (word >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let word = (word ^ (word >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    word ^ (word >> 31)
}

/// Advances `state` and returns the next pseudo-random number. Any seed is a good one.
pub const fn next(state: &mut u64) -> u64 {
    let number = mix(*state);
    *state = state.wrapping_add(GOLDEN_GAMMA);
    number
}

const GOLDEN_GAMMA: u64 = 0x9e37_79b9_7f4a_7c15;

#[cfg(test)]
mod tests {
    #[test]
    fn matches_the_reference_sequence() {
        let mut state = 0;
        let numbers = [(); 3].map(|()| super::next(&mut state));
        assert_eq!(numbers, [0xe220_a839_7b1d_cdaf, 0x6e78_9e6a_a1b9_65f4, 0x06c4_5d18_8009_454f]);
    }
}
