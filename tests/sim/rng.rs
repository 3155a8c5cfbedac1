//! The seed that a run goes by, and what is drawn from it. Clusters form without faults, so that many runs have one
//! beginning: until then they go by the seed of that.

use rand::SeedableRng;
use rand::rngs::StdRng;
use std::cell::Cell;
use std::rc::Rc;

/// How many beginnings there are. Seeds that leave the same remainder have the same.
pub(crate) const FORMATION_SEEDS: u64 = 250;

/// See the module. A clone is the same one.
#[derive(Clone, Debug)]
pub(crate) struct Seed(Rc<Cell<u64>>);

impl Seed {
    /// That of the beginning of a run.
    pub(crate) fn of_beginning(seed: u64) -> Self {
        Self(Rc::new(Cell::new(seed % FORMATION_SEEDS)))
    }

    pub(crate) fn get(&self) -> u64 {
        self.0.get()
    }

    /// From now on the run goes by its own.
    pub(crate) fn set(&self, seed: u64) {
        self.0.set(seed);
    }
}

/// The random generator for one purpose.
pub(crate) struct SeededRng {
    seed: Seed,
    purpose: u64,
    known: u64,
    drawn: StdRng,
}

impl SeededRng {
    /// No two purposes have the same number.
    pub(crate) fn new(seed: Seed, purpose: u64) -> Self {
        let known = seed.get();
        Self { seed, purpose, known, drawn: StdRng::seed_from_u64(known ^ purpose) }
    }

    /// From whatever seed the run goes by.
    pub(crate) fn now(&mut self) -> &mut StdRng {
        if self.known != self.seed.get() {
            *self = Self::new(self.seed.clone(), self.purpose);
        }
        &mut self.drawn
    }
}
