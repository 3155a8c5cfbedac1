//! A call's deadline, and the entries that it needs in the timing wheel.

use primitives::clock::Instant;
use std::time::Duration;

/// An entry cannot be cancelled, so this limits how long it outlives its call. A deadline may be hours away.
const MAX_TIMER_ENTRY_LIFETIME: Duration = Duration::from_secs(40);

/// A call's deadline. Postponing it does not touch the wheel, and does not wake the call when the old entry fires.
#[derive(Default)]
pub(super) struct CallTimer {
    deadline: Option<Instant>,
    /// When the call's current entry fires. Its other entries are obsolete.
    armed: Option<Instant>,
}

/// What an entry means when it fires.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum CallTimerStatus {
    /// The deadline has passed.
    Due,
    /// The deadline is still ahead, and needs an entry at this time.
    Later(Instant),
    /// The call has another entry, or no deadline.
    Obsolete,
}

impl CallTimer {
    /// Sets the deadline. Returns the time of the entry to add, unless the current one fires soon enough.
    #[must_use]
    pub(super) fn set_deadline(&mut self, now: Instant, deadline: Option<Instant>) -> Option<Instant> {
        self.deadline = deadline;
        let at = deadline?.min(now + MAX_TIMER_ENTRY_LIFETIME);
        self.armed.is_none_or(|armed| at < armed).then(|| *self.armed.insert(at))
    }

    /// Handles one of the call's entries that has fired.
    pub(super) fn on_entry_fired(&mut self, now: Instant) -> CallTimerStatus {
        self.armed.take_if(|armed| *armed <= now);
        if self.deadline.is_some_and(|deadline| deadline <= now) {
            return CallTimerStatus::Due;
        }
        self.set_deadline(now, self.deadline).map_or(CallTimerStatus::Obsolete, CallTimerStatus::Later)
    }
}

#[cfg(test)]
mod tests {
    use super::CallTimerStatus::{Due, Later, Obsolete};
    use super::*;

    fn at(seconds: u64) -> Instant {
        Instant::from_micros(seconds * 1_000_000)
    }

    #[test]
    fn a_distant_deadline_is_reached_by_short_entries() {
        let mut timer = CallTimer::default();
        assert_eq!(timer.set_deadline(at(0), Some(at(100))), Some(at(40)));
        assert_eq!([40, 80, 100].map(|now| timer.on_entry_fired(at(now))), [Later(at(80)), Later(at(100)), Due]);
    }

    #[test]
    fn only_the_current_entry_is_renewed() {
        let mut timer = CallTimer::default();
        assert_eq!([30, 5, 900].map(|due| timer.set_deadline(at(0), Some(at(due)))), [Some(at(30)), Some(at(5)), None]);
        assert_eq!([5, 30, 45].map(|now| timer.on_entry_fired(at(now))), [Later(at(45)), Obsolete, Later(at(85))]);
        assert_eq!((timer.set_deadline(at(50), None), timer.on_entry_fired(at(85))), (None, Obsolete));
    }
}
