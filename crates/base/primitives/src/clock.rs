//! Time for the pure crates, which receive it as an argument and never read a clock.

use serde::{Deserialize, Serialize};
use std::fmt;
use std::ops::{Add, Sub};
use std::time::Duration;

/// The milliseconds of a day in Unix time.
pub const DAY_MS: u64 = 86_400_000;

/// A point on a monotonic clock, in microseconds since an origin that only this process knows.
///
/// It orders timers. It means nothing on another node, so a checkpoint carries durations or [`Wall`] instead.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
pub struct Instant(u64);

impl Instant {
    /// The origin of this process's clock.
    pub const ORIGIN: Self = Self(0);

    /// Creates an instant from microseconds since the clock's origin.
    #[must_use]
    pub const fn from_micros(micros: u64) -> Self {
        Self(micros)
    }

    /// Microseconds since the origin.
    #[must_use]
    pub const fn as_micros(self) -> u64 {
        self.0
    }

    /// The time from `earlier` to `self`; zero if `earlier` is later.
    #[must_use]
    pub const fn since(self, earlier: Self) -> Duration {
        Duration::from_micros(self.0.saturating_sub(earlier.0))
    }
}

impl Add<Duration> for Instant {
    type Output = Self;

    fn add(self, rhs: Duration) -> Self {
        Self(self.0.saturating_add(u64::try_from(rhs.as_micros()).unwrap_or(u64::MAX)))
    }
}

impl Sub for Instant {
    type Output = Duration;

    fn sub(self, rhs: Self) -> Duration {
        self.since(rhs)
    }
}

impl fmt::Debug for Instant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{:06}s", self.0 / 1_000_000, self.0 % 1_000_000)
    }
}

/// Wall-clock time in milliseconds since 1970-01-01T00:00:00Z. Used for records, never for timers.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Debug, Serialize, Deserialize)]
pub struct Wall(pub u64);

/// The current time on both clocks, read once per input by the I/O layer.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Now {
    /// The monotonic time, for timers and durations.
    pub mono: Instant,
    /// The wall-clock time, for records and calendars.
    pub wall: Wall,
}

impl Now {
    /// Both clocks as they were at the instant `earlier`.
    #[must_use]
    pub const fn back_to(self, earlier: Instant) -> Self {
        let ms = self.mono.0.saturating_sub(earlier.0) / 1_000;
        Self { mono: earlier, wall: Wall(self.wall.0.saturating_sub(ms)) }
    }

    /// Both clocks advanced by `by`, for tests and simulations.
    #[must_use]
    pub fn after(self, by: Duration) -> Self {
        let ms = u64::try_from(by.as_millis()).unwrap_or(u64::MAX);
        Self { mono: self.mono + by, wall: Wall(self.wall.0.saturating_add(ms)) }
    }
}
