//! Unpredictable random numbers for call IDs, tags and branches.
//!
//! Each thread has its own generator, so calls never wait for each other. The operating system seeds them; a simulation
//! replaces that source to make its runs repeatable.

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use std::cell::RefCell;

thread_local! {
    static THREAD_RNG: RefCell<StdRng> = RefCell::new(StdRng::from_os_rng());
}

/// Runs `draw` with this thread's generator. `draw` must not call this module again.
pub(crate) fn with_generator<R>(draw: impl FnOnce(&mut StdRng) -> R) -> R {
    THREAD_RNG.with_borrow_mut(draw)
}

/// A random number for seeds and identifiers.
#[must_use]
pub(crate) fn seed() -> u64 {
    with_generator(|random| random.random())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn threads_draw_different_numbers() {
        let drawn = |_| std::thread::spawn(|| (0..100).map(|_| seed()).collect::<Vec<_>>());
        let threads: Vec<_> = (0..4).map(drawn).collect();
        let all: BTreeSet<u64> = threads.into_iter().flat_map(|thread| thread.join().expect("it draws")).collect();
        assert_eq!(all.len(), 400);
    }
}
