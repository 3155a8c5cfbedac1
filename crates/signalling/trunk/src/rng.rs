//! A seeded RNG, so that every decision is reproducible.

/// A deterministic pseudo-random sequence (splitmix64).
#[derive(Clone, Copy, Debug)]
pub(crate) struct SplitMix(pub(crate) u64);

impl SplitMix {
    /// The next number.
    pub(crate) fn draw(&mut self) -> u64 {
        primitives::splitmix::next(&mut self.0)
    }

    /// A number below `limit`; 0 if `limit` is 0.
    pub(crate) fn below(&mut self, limit: u64) -> u64 {
        self.draw().checked_rem(limit).unwrap_or(0)
    }
}
