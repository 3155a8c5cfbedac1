//! The simulated machines' clocks. Each has its own wall time, which may be set while it runs, and runs slightly fast.

use primitives::clock::{Instant, Now, Wall};
use rand::Rng;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use std::sync::{Mutex, OnceLock, PoisonError};
use tokio::runtime::{Handle, Id};

/// When a run begins, by a clock that is right: one that is set back still shows a year after 1970.
const START_TIME_MS: i64 = 1_790_000_000_000;
/// The clock offsets in ms: mostly small, but some of minutes, as without NTP.
const CLOCK_OFFSETS_MS: [i64; 7] = [0, 0, 40, -700, 3000, 420_000, -420_000];
/// The shortest seconds, in millionths less than they should be. Leases allow for more.
pub(crate) const MAX_DRIFT_PPM: u64 = 20_000;

/// The clocks of one machine.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Clock {
    /// By how many ms its time of day is ahead.
    ahead_ms: i64,
    /// The drift, in microseconds gained per second.
    fast: u64,
}

/// The clocks of the machines by what runs on them: the newest last.
static CLOCKS: Mutex<Vec<(Id, Clock)>> = Mutex::new(Vec::new());
/// The origin of all steady clocks.
static MONOTONIC_ORIGIN: OnceLock<Instant> = OnceLock::new();

impl Clock {
    pub(crate) fn drawn(rng: &mut StdRng) -> Self {
        Self { ahead_ms: ahead(rng), fast: rng.random_range(0..=MAX_DRIFT_PPM) }
    }

    /// Sets the machine's wall clock.
    pub(crate) const fn set(self, ahead_ms: i64) -> Self {
        Self { ahead_ms, ..self }
    }

    fn view(self, now: Now) -> Now {
        let origin = MONOTONIC_ORIGIN.get().copied().unwrap_or_default();
        let counted = now.mono.since(origin);
        let too_many = counted.as_micros() * u128::from(self.fast) / 1_000_000;
        let mono = now.mono.as_micros() + u64::try_from(too_many).unwrap_or_default();
        let wall = START_TIME_MS + now.wall.0.cast_signed() + self.ahead_ms;
        Now { mono: Instant::from_micros(mono), wall: Wall(wall.cast_unsigned()) }
    }
}

/// By how much a clock is ahead, in ms.
pub(crate) fn ahead(rng: &mut StdRng) -> i64 {
    *CLOCK_OFFSETS_MS.choose(rng).expect("not empty")
}

/// From now on every machine sees its own clocks.
pub(crate) fn begin() {
    let _ = MONOTONIC_ORIGIN.get_or_init(|| supervise::now().mono);
    supervise::see_clocks_through(|now| of_this_machine().view(now));
}

/// Makes code on that host see this clock from now on.
pub(crate) fn give(runtime: &Handle, clock: Clock) {
    let mut clocks = CLOCKS.lock().unwrap_or_else(PoisonError::into_inner);
    let id = runtime.id();
    clocks.retain(|(other, _)| *other != id);
    clocks.push((id, clock));
}

fn of_this_machine() -> Clock {
    let Ok(runtime) = Handle::try_current() else { return Clock::default() };
    let (id, clocks) = (runtime.id(), CLOCKS.lock().unwrap_or_else(PoisonError::into_inner));
    clocks.iter().rev().find(|(other, _)| *other == id).map_or_else(Clock::default, |(_, clock)| *clock)
}
