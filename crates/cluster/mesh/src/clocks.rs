//! Tracks the offsets of other nodes' clocks from this node's.
//!
//! Wall clocks are compared because operators read the times of all nodes side by side. Monotonic clocks reveal a stall
//! of this machine that its own clocks miss: when a virtual machine is paused, saved or migrated, its clocks resume as
//! if no time had passed, and so does a lease that others consider expired. Monotonic clocks are never set, so one
//! other node is enough to detect this.

use placement::NodeId;
use primitives::clock::{Instant, Wall};
use std::collections::BTreeMap;
use std::time::Duration;

/// If other nodes' clocks jump ahead by this many milliseconds, this machine must have been paused. The safety margin
/// of a node's lease is shorter than this.
const PEER_CLOCK_JUMP_THRESHOLD_MS: i64 = 500;
/// Jumps of several nodes' clocks within this time count as simultaneous.
const SIMULTANEOUS_CLOCK_JUMP_WINDOW: Duration = Duration::from_millis(1000);

/// The wall-clock time, for comparison with other nodes.
pub(crate) fn wall_ms() -> u64 {
    supervise::now().wall.0
}

/// The clock readings in another node's heartbeat response.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PeerClockReading {
    /// The other node's wall clock, in milliseconds since 1970.
    pub(crate) wall_ms: u64,
    /// The other node's monotonic clock, in microseconds since an arbitrary origin; 0 from releases that do not send
    /// it.
    pub(crate) steady_us: u64,
    /// The round-trip time.
    pub(crate) rtt: Duration,
}

/// Each node's offset from our clock in milliseconds, for one kind of clock. Positive means ahead.
#[derive(Debug, Default)]
struct ClockOffsets(BTreeMap<NodeId, i64>);

impl ClockOffsets {
    /// Updates a node's offset, and returns whether it jumped forward by more than the round-trip time explains.
    fn take(&mut self, node: NodeId, there_ms: u64, here_ms: u64, rtt: Duration) -> bool {
        let trip = i64::try_from(rtt.as_millis()).unwrap_or(i64::MAX);
        let ahead = there_ms.cast_signed().saturating_sub(here_ms.cast_signed()).saturating_add(trip / 2);
        let before = *self.0.entry(node).or_insert(ahead);
        let leap = ahead.saturating_sub(before);
        let is_leap = leap.saturating_abs() > PEER_CLOCK_JUMP_THRESHOLD_MS.saturating_add(trip);
        self.0.insert(node, if is_leap { ahead } else { before + leap / 8 });
        is_leap && leap > 0
    }
}

/// The clock offsets of all other nodes.
#[derive(Debug, Default)]
pub(crate) struct PeerClockTracker {
    wall: ClockOffsets,
    steady: ClockOffsets,
    /// Each node's last reported wall clock, and when it arrived.
    reported: BTreeMap<NodeId, (u64, Instant)>,
    /// The nodes whose clock recently jumped forward.
    jumped: BTreeMap<NodeId, Instant>,
}

impl PeerClockTracker {
    /// How many milliseconds a node's wall clock is ahead of ours.
    pub(crate) fn ahead(&self, node: NodeId) -> Option<i64> {
        self.wall.0.get(&node).copied()
    }

    /// A node's wall clock at `now`. Unlike [`Self::ahead`], it stays right when our own wall clock is set.
    pub(crate) fn time(&self, node: NodeId, now: Instant) -> Option<Wall> {
        let (wall_ms, at) = self.reported.get(&node)?;
        Some(Wall(wall_ms.saturating_add(now.as_micros().saturating_sub(at.as_micros()) / 1000)))
    }

    /// Processes a node's clock reading, where `wall_ms` is our own time. Returns whether this machine appears to have
    /// stalled.
    pub(crate) fn compare(&mut self, now: Instant, wall_ms: u64, node: NodeId, there: PeerClockReading) -> bool {
        let PeerClockReading { rtt, .. } = there;
        self.reported.insert(node, (there.wall_ms, now));
        let was_set = self.wall.take(node, there.wall_ms, wall_ms, rtt);
        let has_jumped = match there.steady_us {
            // The node reports only its wall clock, which may have been set.
            0 => was_set,
            steady_us => self.steady.take(node, steady_us / 1000, now.as_micros() / 1000, rtt),
        };
        if !has_jumped {
            return false;
        }
        self.jumped.retain(|_, at| now.since(*at) < SIMULTANEOUS_CLOCK_JUMP_WINDOW);
        self.jumped.insert(node, now);
        // If most clocks jump at once, this machine was the one that stalled.
        let stood = self.jumped.len() * 2 > self.wall.0.len();
        if stood {
            self.jumped.clear();
        }
        stood
    }

    /// Whether a node's clock has just jumped, so that the readings of the others are needed at once.
    pub(crate) fn is_in_doubt(&self, now: Instant) -> bool {
        self.jumped.values().any(|at| now.since(*at) < SIMULTANEOUS_CLOCK_JUMP_WINDOW)
    }

    /// Drops nodes that are no longer members.
    pub(crate) fn retain(&mut self, is_member: impl Fn(NodeId) -> bool) {
        for ahead in [&mut self.wall, &mut self.steady] {
            ahead.0.retain(|node, _| is_member(*node));
        }
        self.jumped.retain(|node, _| is_member(*node));
        self.reported.retain(|node, _| is_member(*node));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::at;

    const ROUND_TRIP: Duration = Duration::from_millis(40);

    /// A reading from an older release, which reports only its wall clock.
    fn older(wall_ms: u64) -> PeerClockReading {
        PeerClockReading { wall_ms, steady_us: 0, rtt: ROUND_TRIP }
    }

    #[test]
    fn a_clock_is_known_to_half_a_round_trip() {
        let mut clocks = PeerClockTracker::default();
        assert!(!clocks.compare(at(0), 20, 2, older(420_000)));
        assert_eq!((clocks.ahead(2), clocks.ahead(3)), (Some(420_000), None));
        assert_eq!(clocks.time(2, at(500)), Some(Wall(420_500)));
    }

    #[test]
    fn simultaneous_jump_of_most_peer_clocks_means_a_local_pause() {
        let mut clocks = PeerClockTracker::default();
        let mut compare = |ms: u64, node, there| clocks.compare(at(ms), 10_000 + ms, node, older(there));
        for node in 2..=4 {
            assert!(!compare(0, node, 10_000));
        }
        assert!(!compare(100, 2, 70_100), "its clock was set");
        assert!(!compare(2000, 2, 72_000));
        // This machine's clocks missed three seconds.
        assert!(!compare(3000, 3, 16_000), "one");
        assert!(compare(3010, 4, 16_010), "two of three");
        assert!(!compare(3200, 2, 76_200), "it was told");
        assert!(!compare(4300, 3, 17_300));
    }

    #[test]
    fn of_two_nodes_only_the_one_that_stood_still_gives_up_its_lease() {
        let mut clocks = PeerClockTracker::default();
        // Both nodes have run for ten minutes, and the other started five minutes earlier.
        let mut compare = |ms: u64, wall_ms, missing_ms: u64| {
            let steady_us = (900_000 + ms + missing_ms) * 1000;
            clocks.compare(at(ms), 600_000 + ms, 2, PeerClockReading { wall_ms, steady_us, rtt: ROUND_TRIP })
        };
        assert!(!compare(0, 600_000, 0));
        assert!(!compare(200, 600_200 + 7000, 0), "somebody has set its clock right");
        assert!(!compare(400, 600_400, 0), "and back");
        assert!(compare(600, 600_600 + 3000, 3000), "three seconds are missing here");
        assert!(!compare(800, 600_800 + 3000, 3000));
        // The other node's process has restarted.
        assert!(!clocks.compare(
            at(1000),
            601_000,
            2,
            PeerClockReading { wall_ms: 604_000, steady_us: 5000, rtt: ROUND_TRIP }
        ));
    }

    #[test]
    fn one_jump_leaves_doubt_for_a_second() {
        let mut clocks = PeerClockTracker::default();
        for node in 2..=4 {
            clocks.compare(at(0), 1000, node, older(1000));
        }
        assert!(!clocks.is_in_doubt(at(0)));
        clocks.compare(at(100), 1100, 2, older(4100));
        assert_eq!([100, 1099, 1100].map(|ms| clocks.is_in_doubt(at(ms))), [true, true, false]);
    }

    #[test]
    fn a_slow_answer_is_no_jump() {
        let mut clocks = PeerClockTracker::default();
        clocks.compare(at(0), 1000, 2, older(1000));
        let slow = PeerClockReading { rtt: Duration::from_millis(1200), ..older(1900) };
        assert!(!clocks.compare(at(900), 1900, 2, slow));
    }
}
