//! Timers for calls: a timing wheel with one timer per actor, instead of a task or runtime timer for each.
//!
//! Timers fire at most one [`TIMER_WHEEL_TICK`] late and never early. A call only arms a deadline earlier than its
//! current one, and re-arms if nothing is due when that fires. Postponing a deadline therefore costs nothing here.

use parking_lot::Mutex;
use primitives::clock::Instant;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::time::Duration;
use tokio::sync::Notify;

/// The timer resolution.
pub const TIMER_WHEEL_TICK: Duration = Duration::from_millis(10);
/// The longest sleep between two turns of the wheels while no timer is due. The relay's copy of the lease is renewed
/// at each turn, which limits it.
pub const TIMER_WHEEL_IDLE_TICK: Duration = Duration::from_millis(50);
/// The number of slots in a timing wheel. One rotation covers 40.96 s; a later deadline goes round again.
const TIMER_WHEEL_SLOTS: usize = 4096;
/// The most emptied timer lists that a timing wheel keeps for reuse. `MAX_SPARE_TIMER_LIST_CAPACITY` is the largest
/// capacity of a list that is kept.
const MAX_SPARE_TIMER_LISTS: usize = 64;
const MAX_SPARE_TIMER_LIST_CAPACITY: usize = 64;

struct TimerEntry<T> {
    deadline: Instant,
    owner: T,
}

struct TimerWheel<T> {
    slots: Vec<Vec<TimerEntry<T>>>,
    /// The first tick that has not fired yet.
    next_tick: u64,
    armed: usize,
    /// Emptied lists of timers, kept for reuse. The last one was just used and is still in the CPU cache.
    reusable_lists: Vec<Vec<TimerEntry<T>>>,
}

/// The number of timing wheels. Timers are spread over several to reduce lock contention.
const TIMER_WHEEL_COUNT: usize = 4;

/// The timer wheels, shared by the actors that arm timers and the task that advances them.
pub struct TimerWheels<T> {
    wheels: [Mutex<TimerWheel<T>>; TIMER_WHEEL_COUNT],
    /// The end of the current [`Self::sleep_until_woken`] in microseconds, if it skips ticks.
    sleeps_until: AtomicU64,
    /// Ends that sleep for an earlier timer.
    earlier_timer_armed: Notify,
}

impl<T> TimerWheels<T> {
    /// Creates empty wheels starting at `now`.
    #[must_use]
    pub fn new(now: Instant) -> Self {
        let wheels = [0; TIMER_WHEEL_COUNT].map(|_| Mutex::new(TimerWheel::new(now)));
        Self { wheels, sleeps_until: AtomicU64::new(0), earlier_timer_armed: Notify::new() }
    }

    /// Arms a timer that expires at `deadline`. `who` identifies its owner and is returned on expiry.
    pub fn arm_timer(&self, deadline: Instant, who: T) {
        // The low digits of a deadline are random enough.
        let wheel = usize::try_from(deadline.as_micros() % TIMER_WHEEL_COUNT as u64).unwrap_or(0);
        self.wheels[wheel].lock().arm_timer(deadline, who);
        if deadline.as_micros() < self.sleeps_until.load(SeqCst) {
            self.earlier_timer_armed.notify_one();
        }
    }

    /// Whether the task that advances the wheels may skip all ticks before `end`, with [`Self::sleep_until_woken`].
    pub fn try_reserve_sleep_until(&self, end: Instant) -> bool {
        // Set first, so that a timer that is armed meanwhile is either found or ends the sleep.
        self.sleeps_until.store(end.as_micros(), SeqCst);
        let is_free = self.wheels.iter().all(|wheel| wheel.lock().has_no_timer_before(end));
        if !is_free {
            self.sleeps_until.store(0, SeqCst);
        }
        is_free
    }

    /// Sleeps for `pause`, or until a timer is armed that expires before the time given to
    /// [`Self::try_reserve_sleep_until`].
    pub async fn sleep_until_woken(&self, pause: Duration) {
        let _ = tokio::time::timeout(pause, self.earlier_timer_armed.notified()).await;
    }

    /// Advances the wheels and returns the owners of all expired timers.
    pub fn take_expired(&self, now: Instant) -> Vec<T> {
        let mut due = Vec::new();
        self.wheels.iter().for_each(|wheel| wheel.lock().take_expired(now, &mut due));
        due
    }

    /// The number of armed timers.
    #[must_use]
    pub fn armed_count(&self) -> usize {
        self.wheels.iter().map(|wheel| wheel.lock().armed).sum()
    }
}

impl<T> TimerWheel<T> {
    fn new(now: Instant) -> Self {
        Self {
            slots: (0..TIMER_WHEEL_SLOTS).map(|_| Vec::new()).collect(),
            next_tick: tick_of(now),
            armed: 0,
            reusable_lists: Vec::new(),
        }
    }

    fn arm_timer(&mut self, deadline: Instant, owner: T) {
        self.insert_entry(TimerEntry { deadline, owner });
        self.armed += 1;
    }

    fn insert_entry(&mut self, entry: TimerEntry<T>) {
        // Round up, so that no timer fires early.
        let at = (tick_of(entry.deadline) + 1).clamp(self.next_tick, self.next_tick + TIMER_WHEEL_SLOTS as u64 - 1);
        let list = &mut self.slots[slot_of(at)];
        if list.capacity() == 0
            && let Some(spare) = self.reusable_lists.pop()
        {
            *list = spare;
        }
        list.push(entry);
    }

    fn has_no_timer_before(&self, end: Instant) -> bool {
        self.armed == 0 || (self.next_tick..tick_of(end)).all(|at| self.slots[slot_of(at)].is_empty())
    }

    fn take_expired(&mut self, now: Instant, due: &mut Vec<T>) {
        let current = tick_of(now);
        if self.armed == 0 {
            self.next_tick = self.next_tick.max(current);
            return;
        }
        while self.next_tick <= current {
            let index = slot_of(self.next_tick);
            self.next_tick += 1;
            let mut rung = std::mem::take(&mut self.slots[index]);
            for entry in rung.drain(..) {
                if entry.deadline <= now {
                    self.armed -= 1;
                    due.push(entry.owner);
                } else {
                    self.insert_entry(entry);
                }
            }
            if (1..=MAX_SPARE_TIMER_LIST_CAPACITY).contains(&rung.capacity())
                && self.reusable_lists.len() < MAX_SPARE_TIMER_LISTS
            {
                self.reusable_lists.push(rung);
            }
        }
    }
}

fn tick_of(at: Instant) -> u64 {
    at.as_micros() / u64::try_from(TIMER_WHEEL_TICK.as_micros()).unwrap_or(1)
}

fn slot_of(tick: u64) -> usize {
    usize::try_from(tick % TIMER_WHEEL_SLOTS as u64).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(ms: u64) -> Instant {
        Instant::from_micros(ms * 1000)
    }

    #[tokio::test]
    async fn ticks_are_skipped_only_while_no_timer_is_due() {
        let timers = TimerWheels::new(ms(0));
        timers.arm_timer(ms(75), "a");
        assert!(timers.try_reserve_sleep_until(ms(50)) && !timers.try_reserve_sleep_until(ms(100)));
        assert!(timers.try_reserve_sleep_until(ms(50)));
        timers.arm_timer(ms(20), "b");
        let slept =
            tokio::time::timeout(Duration::from_secs(5), timers.sleep_until_woken(Duration::from_secs(60))).await;
        assert!(slept.is_ok(), "an earlier timer ends the sleep");
        assert!(!timers.try_reserve_sleep_until(ms(50)));
    }

    #[test]
    fn timer_fires_within_two_ticks_after_its_deadline() {
        let timers = TimerWheels::new(ms(0));
        timers.arm_timer(ms(505), "a");
        for at in 0..505 {
            assert!(timers.take_expired(ms(at)).is_empty(), "early at {at}");
        }
        let rung = (505..=520).find(|at| !timers.take_expired(ms(*at)).is_empty());
        assert!(rung.is_some(), "late");
        assert_eq!(timers.armed_count(), 0);
    }

    #[test]
    fn distant_deadline_wraps_around_and_past_deadline_fires_at_once() {
        let timers = TimerWheels::new(ms(0));
        timers.arm_timer(ms(200_000), "far");
        assert!(timers.take_expired(ms(150_000)).is_empty());
        timers.arm_timer(ms(10), "past");
        assert_eq!(timers.take_expired(ms(150_020)), ["past"]);
        assert!(timers.take_expired(ms(199_990)).is_empty());
        assert_eq!(timers.take_expired(ms(200_020)), ["far"]);
    }

    #[test]
    fn no_timer_is_lost_when_the_wheel_advances_late() {
        let timers = TimerWheels::new(ms(0));
        for at in 0..1000 {
            timers.arm_timer(ms(at * 7), at);
        }
        assert_eq!(timers.take_expired(ms(1_000_000)).len(), 1000);
    }
}
