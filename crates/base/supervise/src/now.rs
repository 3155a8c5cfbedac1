//! The only place where actors read the clocks. The monotonic clock is the runtime's, so simulated time drives it.

use primitives::clock::{Instant, Now, Wall};
use std::sync::OnceLock;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::time::Instant as Monotonic;

/// The monotonic clock's initial value: one year, which is longer than any call.
const INITIAL_MONOTONIC_MICROS: u64 = 365 * 24 * 3_600 * 1_000_000;

/// A simulation's transformation of the clocks.
static SIMULATED_CLOCK_TRANSFORM: OnceLock<fn(Now) -> Now> = OnceLock::new();

/// Makes [`now`] return the real time transformed by `view`, process-wide, so that a simulation can give each machine
/// its own clocks. Only the first call has an effect.
pub fn see_clocks_through(view: fn(Now) -> Now) {
    let _ = SIMULATED_CLOCK_TRANSFORM.set(view);
}

/// Both clocks, now. The monotonic origin is the first call of this function in the process.
#[must_use]
pub fn now() -> Now {
    static MONOTONIC_CLOCK_ORIGIN: OnceLock<Monotonic> = OnceLock::new();
    let elapsed = MONOTONIC_CLOCK_ORIGIN.get_or_init(Monotonic::now).elapsed();
    // Start far from zero, because a call that is taken over was answered long before this process started.
    let mono =
        Instant::from_micros(INITIAL_MONOTONIC_MICROS + u64::try_from(elapsed.as_micros()).unwrap_or(u64::MAX / 2));
    let wall = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let now = Now { mono, wall: Wall(u64::try_from(wall.as_millis()).unwrap_or(u64::MAX)) };
    SIMULATED_CLOCK_TRANSFORM.get().map_or(now, |view| view(now))
}

/// The period of the work that no SIP message waits for: syncing CDRs, replicating them and checkpoints, and collecting
/// events. All of it [starts together](until_tick), and so shares its wake-ups and TCP segments.
pub const BATCH_TICK: Duration = Duration::from_millis(50);

/// The time until the next multiple of `period` on the monotonic clock. Periodic tasks that sleep for this long wake up
/// together, and a wake-up costs more than most of them do.
#[must_use]
pub fn until_tick(period: Duration) -> Duration {
    let period = u64::try_from(period.as_micros()).unwrap_or(u64::MAX).max(1);
    Duration::from_micros(period - now().mono.as_micros() % period)
}
