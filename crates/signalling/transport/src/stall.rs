//! Detects process stalls, such as hypervisor pauses, after which queued datagrams are stale. An INVITE's sender has
//! failed over to another node and would get a second call; in-dialog senders retransmit. A BYE is never stale.
//!
//! A paused VM may not see the stall on its monotonic clock, since kvm-clock stops too. It shows once the wall clock is
//! corrected.
//!
//! Shorter pauses lose no calls, but are audible and delay other nodes. They are summed, to identify the machine that
//! is short of CPU.

use parking_lot::Mutex;
use primitives::clock::{Instant, Now};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The shortest gap between two timer ticks that counts as a process stall. Load alone cannot cause a gap this long.
const PROCESS_STALL_THRESHOLD: Duration = Duration::from_secs(1);
/// The shortest delay of a timer tick that counts as an audible pause of the process.
const PROCESS_PAUSE_THRESHOLD: Duration = Duration::from_millis(100);
/// The interval at which short pauses are summed and logged.
const PROCESS_PAUSE_LOG_INTERVAL: Duration = Duration::from_secs(60);
/// Pauses are logged only if their total in one interval exceeds this.
const PROCESS_PAUSE_LOG_THRESHOLD: Duration = Duration::from_secs(3);
/// How long after a process stall the queued datagrams are dropped as stale.
const POST_STALL_DATAGRAM_DROP_WINDOW: Duration = Duration::from_millis(200);
/// How long after a process stall a node that has not renewed its cluster lease must assume that other nodes may have
/// taken over its calls.
const POST_STALL_TAKEOVER_RISK_WINDOW: Duration = Duration::from_secs(15);

/// How long after a stall its start is reported. A lease that is lost later was not lost through it.
const RECENT_PROCESS_STALL_WINDOW: Duration = Duration::from_secs(2);

/// The stall detector.
#[derive(Default)]
pub struct ProcessStallDetector {
    ticked: AtomicU64,
    /// The wall clock at the last tick, in milliseconds.
    wall_ticked: AtomicU64,
    /// The intended gap before the next tick, in microseconds.
    expected_gap: AtomicU64,
    stale_until: AtomicU64,
    woken: AtomicU64,
    /// The last tick before the latest stall, in microseconds.
    began: AtomicU64,
    pauses: Mutex<ProcessPauseLog>,
}

/// The process's stalls since it started, counting pauses of 0.1 s or more.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ProcessStallStats {
    /// The number of pauses.
    pub times: u64,
    /// Their total duration.
    pub total: Duration,
}

#[derive(Default)]
struct ProcessPauseLog {
    all: ProcessStallStats,
    /// The start of the current logging interval, and the short pauses in it.
    since: Instant,
    lately: ProcessStallStats,
}

impl ProcessPauseLog {
    /// Records a tick that was `late`. Returns the last minute's pauses if they should be logged.
    fn note(&mut self, now: Instant, late: Duration) -> Option<ProcessStallStats> {
        if late > PROCESS_PAUSE_THRESHOLD {
            self.all.add(late);
        }
        if late > PROCESS_PAUSE_THRESHOLD && late <= PROCESS_STALL_THRESHOLD {
            self.lately.add(late);
        }
        if now.since(self.since) < PROCESS_PAUSE_LOG_INTERVAL {
            return None;
        }
        self.since = now;
        Some(std::mem::take(&mut self.lately)).filter(|lately| lately.total > PROCESS_PAUSE_LOG_THRESHOLD)
    }
}

impl ProcessStallStats {
    fn add(&mut self, pause: Duration) {
        self.times += 1;
        self.total += pause;
    }
}

impl ProcessStallDetector {
    /// The last tick, if the process has stalled since. After a stall, other threads may run before the next tick.
    fn unnoticed_start(&self, now: Instant) -> Option<Instant> {
        let last = Instant::from_micros(self.ticked.load(Ordering::Acquire));
        (last > Instant::ORIGIN && now.since(last) > PROCESS_STALL_THRESHOLD).then_some(last)
    }

    /// When the process stopped running, if it has just stalled.
    pub fn recent_start(&self, now: Instant) -> Option<Instant> {
        if let Some(began) = self.unnoticed_start(now) {
            return Some(began);
        }
        let [woken, began] = [&self.woken, &self.began].map(|time| Instant::from_micros(time.load(Ordering::Acquire)));
        (woken != Instant::ORIGIN && now.since(woken) < RECENT_PROCESS_STALL_WINDOW).then_some(began)
    }

    /// Records a timer tick; call it many times per second. Returns whether the process may have stalled without the
    /// monotonic clock advancing, in which case timers have not expired as they should.
    pub fn tick(&self, now: Now) -> bool {
        let Now { mono: now, wall } = now;
        let last = Instant::from_micros(self.ticked.load(Ordering::Acquire));
        let wall_since = wall.0.saturating_sub(self.wall_ticked.swap(wall.0, Ordering::AcqRel));
        let (since, wall_since) = (now.since(last), Duration::from_millis(wall_since));
        let by_wall = since <= PROCESS_STALL_THRESHOLD && wall_since > since + PROCESS_STALL_THRESHOLD;
        if last != Instant::ORIGIN && (since > PROCESS_STALL_THRESHOLD || by_wall) {
            self.began.store(last.as_micros(), Ordering::Release);
            self.woken.store(now.as_micros(), Ordering::Release);
            self.stale_until.store((now + POST_STALL_DATAGRAM_DROP_WINDOW).as_micros(), Ordering::Release);
        }
        // Stored last: until now, other threads have recognised the stall by the age of the previous tick.
        self.ticked.store(now.as_micros(), Ordering::Release);
        if last == Instant::ORIGIN {
            return false;
        }
        let late = since.saturating_sub(Duration::from_micros(self.expected_gap.load(Ordering::Relaxed)));
        if let Some(ProcessStallStats { times, total }) = self.pauses.lock().note(now, late) {
            tracing::warn!(
                stood_still = ?total, times,
                "this process was starved of CPU in the last minute: the machine is busy, or its container is throttled"
            );
        }
        if since > PROCESS_STALL_THRESHOLD {
            tracing::warn!(stood_still = ?since, "this process stalled; dropping the packets queued in its sockets, except BYEs");
        } else if by_wall {
            tracing::warn!(
                ahead = ?(wall_since - since),
                "the wall clock jumped ahead, so this machine may have been paused and its calls taken over; dropping the packets queued in its sockets, except BYEs"
            );
        }
        by_wall
    }

    /// Sets the intended gap before the next tick, which does not count as a pause.
    pub fn expect_gap(&self, gap: Duration) {
        self.expected_gap.store(u64::try_from(gap.as_micros()).unwrap_or(u64::MAX), Ordering::Relaxed);
    }

    /// The stalls so far.
    #[must_use]
    pub fn stalled(&self) -> ProcessStallStats {
        self.pauses.lock().all
    }

    /// Whether the process stalled so recently that the cluster may have fenced this node without the node knowing it
    /// yet. A stall that ended before `since` is ignored.
    pub fn has_just_woken(&self, since: Instant, now: Instant) -> bool {
        if self.unnoticed_start(now).is_some() {
            return true;
        }
        let woken = Instant::from_micros(self.woken.load(Ordering::Acquire));
        woken > Instant::ORIGIN && woken >= since && now.since(woken) < POST_STALL_TAKEOVER_RISK_WINDOW
    }

    /// Whether a datagram read now may have been queued during a stall.
    pub fn is_stale(&self, now: Instant) -> bool {
        self.unnoticed_start(now).is_some() || now.as_micros() < self.stale_until.load(Ordering::Acquire)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use primitives::clock::Wall;

    fn ms(ms: u64) -> Instant {
        Instant::from_micros(1_000_000 + ms * 1_000)
    }

    /// Both clocks, with the wall clock ahead by the given amount.
    fn now(at: u64, ahead: u64) -> Now {
        Now { mono: ms(at), wall: Wall(1_800_000_000_000 + at + ahead) }
    }

    #[test]
    fn stall_with_a_frozen_monotonic_clock_is_detected_by_the_wall_clock() {
        let stall = ProcessStallDetector::default();
        assert!(!stall.tick(now(0, 0)) && !stall.tick(now(10, 0)) && !stall.tick(now(20, 900)), "a small step is none");
        assert!(stall.tick(now(30, 40_000)), "it was away for 40 s");
        assert!(stall.is_stale(ms(100)) && stall.has_just_woken(ms(0), ms(100)) && !stall.is_stale(ms(300)));
        assert!(!stall.has_just_woken(ms(300), ms(400)), "a later call is not affected");
        assert!(!stall.tick(now(40, 40_000)) && !stall.tick(now(50, 0)), "back is not ahead");
    }

    #[test]
    fn start_of_a_stall_is_known_before_and_after_the_next_tick() {
        let stall = ProcessStallDetector::default();
        stall.tick(now(0, 0));
        assert_eq!(stall.recent_start(ms(900)), None);
        assert_eq!(stall.recent_start(ms(34_000)), Some(ms(0)), "a queued BYE is read before the tick");
        stall.tick(now(34_005, 0));
        assert_eq!(stall.recent_start(ms(34_010)), Some(ms(0)));
    }

    #[test]
    fn other_threads_see_a_stall_while_the_first_tick_after_it_is_in_progress() {
        let stall = ProcessStallDetector::default();
        stall.tick(now(0, 0));
        std::thread::scope(|scope| {
            let _blocks_the_tick = stall.pauses.lock();
            scope.spawn(|| stall.tick(now(10_000, 0)));
            while stall.ticked.load(Ordering::Acquire) != ms(10_000).as_micros() {
                std::thread::yield_now();
            }
            assert!(stall.is_stale(ms(10_001)) && stall.has_just_woken(ms(0), ms(10_001)));
        });
    }

    #[test]
    fn pauses_that_are_too_short_to_lose_a_call_are_summed_up_and_reported() {
        let mut pauses = ProcessPauseLog::default();
        let reported: Vec<ProcessStallStats> = (1..=150)
            .flat_map(|second| [second * 1_000, second * 1_000 + 450])
            .filter_map(|at| pauses.note(ms(at), Duration::from_millis(if at % 1_000 == 0 { 10 } else { 450 })))
            .collect();
        assert_eq!(pauses.all, ProcessStallStats { times: 150, total: Duration::from_millis(150 * 450) });
        assert_eq!(reported.len(), 2, "once a minute: {reported:?}");
        let mut pauses = ProcessPauseLog::default();
        assert!(
            (1..=150).all(|second| pauses.note(ms(second * 1_000), PROCESS_PAUSE_THRESHOLD).is_none()),
            "load is no pause"
        );
        assert_eq!(pauses.all, ProcessStallStats::default());
        pauses.note(ms(200_000), Duration::from_secs(10));
        assert_eq!((pauses.all.times, pauses.lately.times), (1, 0), "a long one is told of by itself");
    }

    #[test]
    fn after_a_stall_datagrams_are_briefly_stale_for_every_reader() {
        let stall = ProcessStallDetector::default();
        assert!(!stall.is_stale(ms(5_000)), "it has not begun");
        stall.tick(now(0, 0));
        stall.tick(now(900, 0));
        assert!(!stall.is_stale(ms(1_800)), "a machine under load is no machine that stands still");
        assert!(stall.is_stale(ms(2_000)), "the socket is read before the clock");
        assert!(!stall.tick(now(2_001, 0)), "the clock has seen it");
        assert!(stall.is_stale(ms(2_100)) && !stall.is_stale(ms(2_300)));
    }
}
