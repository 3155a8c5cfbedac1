//! The time for irreversible work: that of a majority of the nodes, or on a single node its own unless it has jumped.

use parking_lot::Mutex;
use primitives::clock::{Instant, Now, Wall};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use switch::Components;
use switch::cluster::majority_time;

const HOUR_MS: u64 = 3_600_000;
/// How far the saved times may lag, so that an idle node seldom writes.
const CLOCK_SAVE_INTERVAL_MS: u64 = HOUR_MS / 6;

/// A kind of work that must not run by a wrong clock.
#[derive(Clone, Copy)]
pub(crate) enum ClockPurpose {
    /// Deleting and masking data.
    Deletion,
    /// Scheduled changes, and closing a month.
    Schedules,
    /// Monthly fees.
    Fees,
}

/// The largest jump that a single node accepts, by [`ClockPurpose`]. It cannot distinguish a jump from downtime, so
/// each weighs the harm of acting early against that of waiting: an early fee would have become due anyway.
const CLOCK_JUMP_TOLERANCES_MS: [u64; 3] = [12 * HOUR_MS, 7 * 24 * HOUR_MS, 62 * 24 * HOUR_MS];

/// One node's view of the cluster's time.
pub(crate) struct ClusterClock {
    parts: Arc<Components>,
    file: PathBuf,
    expected: Mutex<ExpectedWallTime>,
    /// What this process last wrote to the file.
    saved: Mutex<Option<[Wall; 3]>>,
    last_for_deletion: Mutex<Wall>,
}

/// What the wall clock should show at a monotonic time, by [`ClockPurpose`].
struct ExpectedWallTime {
    times: [Wall; 3],
    at: Instant,
}

impl ExpectedWallTime {
    const fn trusting(now: Now) -> Self {
        Self { times: [now.wall; 3], at: now.mono }
    }

    /// Returns for each purpose whether the wall clock is plausible. A gap shrinks by the time that passes, so a jump
    /// is accepted once the clock has kept it for about as long as the jump.
    fn check(&mut self, now: Now) -> [bool; 3] {
        let elapsed_ms = (now.mono.as_micros() / 1000).saturating_sub(self.at.as_micros() / 1000);
        self.at = now.mono;
        for (time, tolerance_ms) in self.times.iter_mut().zip(CLOCK_JUMP_TOLERANCES_MS) {
            let nearest = now.wall.0.clamp(time.0, time.0.saturating_add(2 * elapsed_ms));
            *time = if nearest.abs_diff(now.wall.0) <= tolerance_ms { now.wall } else { Wall(nearest) };
        }
        self.times.map(|time| time == now.wall)
    }
}

impl ClusterClock {
    pub(crate) fn new(parts: Arc<Components>, data_dir: &Path) -> Self {
        let (file, now) = (data_dir.join("clock"), supervise::now());
        let expected = ExpectedWallTime { times: state_file::load(&file).unwrap_or([now.wall; 3]), at: now.mono };
        Self {
            parts,
            file,
            expected: Mutex::new(expected),
            saved: Mutex::default(),
            last_for_deletion: Mutex::default(),
        }
    }

    /// The confirmed time; `None` while the work must wait.
    pub(crate) fn now(&self, purpose: ClockPurpose) -> Option<Wall> {
        let (mut times, mut expected) = (self.parts.cluster.peer_clock_times_if_quorum()?, self.expected.lock());
        let now = supervise::now();
        if times.is_empty() {
            return expected.check(now)[purpose as usize].then_some(now.wall);
        }
        times.push(now.wall);
        let wall = majority_time(times)?;
        *expected = ExpectedWallTime::trusting(Now { wall, ..now });
        Some(wall)
    }

    /// The time used for expiry: the last confirmed time, or the Unix epoch if none has been confirmed.
    pub(crate) fn for_deletion(&self) -> Wall {
        let (now, mut last) = (self.now(ClockPurpose::Deletion), self.last_for_deletion.lock());
        *last = now.unwrap_or(*last);
        *last
    }

    /// Why the time is unconfirmed although there is a quorum, and how to fix that.
    pub(crate) fn warning(&self) -> Option<api::StorageWarning> {
        let is_alone = self
            .parts
            .cluster
            .peer_clock_times_if_quorum()
            .filter(|_| self.now(ClockPurpose::Deletion).is_none())?
            .is_empty();
        let (what, fix) = if is_alone {
            let fix = format!("correct the clock; if it is right, delete {}", self.file.display());
            ("the clock has jumped, or the node was off for long, so nothing expires and billing may wait", fix)
        } else {
            (
                "no majority of the clocks agrees, so retention, schedules and fees wait",
                "run NTP on every node".to_owned(),
            )
        };
        Some(api::StorageWarning { check: "clock", what: what.to_owned(), fix })
    }

    /// Saves the expected times, and accepts the clock if the operator has deleted the file. It blocks.
    pub(crate) fn save(&self) {
        let mut saved = self.saved.lock();
        if self.now(ClockPurpose::Deletion).is_none() && saved.is_some() && matches!(self.file.try_exists(), Ok(false))
        {
            (*self.expected.lock(), *saved) = (ExpectedWallTime::trusting(supervise::now()), None);
        }
        let times = self.expected.lock().times;
        let is_due = saved.is_none_or(|saved| {
            saved.iter().zip(times).any(|(old, new)| old.0.abs_diff(new.0) > CLOCK_SAVE_INTERVAL_MS)
        });
        // The CDR log reports a failing disk.
        if is_due && state_file::save(&self.file, &times).is_ok() {
            *saved = Some(times);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY_MS: u64 = 24 * HOUR_MS;

    fn at(running_days: u64, wall_days: u64) -> Now {
        Now { mono: Instant::from_micros(running_days * DAY_MS * 1000), wall: Wall(wall_days * DAY_MS) }
    }

    #[test]
    fn minority_of_clocks_moves_the_time_neither_way() {
        let day =
            |days: &[u64]| majority_time(days.iter().map(|day| Wall(day * DAY_MS)).collect()).map(|it| it.0 / DAY_MS);
        assert_eq!([day(&[132, 100, 100]), day(&[100, 0, 100]), day(&[100, 100])], [Some(100); 3]);
        assert_eq!([day(&[100, 132]), day(&[0, 100, 132]), day(&[100, 100, 132, 132])], [None; 3]);
    }

    #[test]
    fn single_node_waits_until_a_jump_is_undone_or_has_lasted() {
        let mut expected = ExpectedWallTime::trusting(at(0, 1000));
        assert_eq!(expected.check(at(1, 1100)), [false; 3]);
        assert_eq!(expected.check(at(2, 0)), [false; 3]);
        assert_eq!(expected.check(at(3, 1003)), [true; 3]);
        assert_eq!(expected.check(at(3, 1013)), [false, false, true]);
        assert_eq!(expected.check(at(12, 1022)), [false, true, true]);
        assert_eq!(expected.check(at(13, 1023)), [true; 3]);
    }
}
