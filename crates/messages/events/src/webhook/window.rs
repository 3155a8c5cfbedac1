//! Decides which of a webhook's undelivered events to send when. Pure: it is given the time.
//!
//! Each event has its own back-off, so one that the receiver rejects holds up only later events of the same subject.

use crate::EVENT_RETENTION;
use crate::cursor::Cursor;
use crate::event::{Event, EventView, SubscriberMessage};
use primitives::backoff::Backoff;
use primitives::clock::{Instant, Now, Wall};
use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

/// The most undelivered events in memory. Later ones wait in the log.
const MAX_PENDING_WEBHOOK_EVENTS: usize = 1000;
/// The most concurrent requests to a webhook that keeps up, or has just failed.
pub(super) const INITIAL_WEBHOOK_CONCURRENCY: usize = 16;
/// The most to one that has fallen behind. At 100 ms per request, it then gets 1,600 events per second.
const MAX_WEBHOOK_CONCURRENCY: usize = 160;
/// An event that is accepted later than this after it was stored permits one more concurrent request.
const WEBHOOK_BACKLOG_AGE: Duration = Duration::from_secs(1);
/// The delay before the first retry. It doubles with each further one.
const INITIAL_WEBHOOK_RETRY_DELAY: Duration = Duration::from_secs(1);
/// The longest delay between retries.
const MAX_WEBHOOK_RETRY_DELAY: Duration = Duration::from_secs(60);
/// The longest `Retry-After` that is obeyed, so that a wrong one does not let events expire.
const MAX_RETRY_AFTER: Duration = Duration::from_secs(3600);
/// After this many failures in a row, the receiver gets one request at a time and at most one per second.
const WEBHOOK_THROTTLE_AFTER_FAILURES: u32 = 5;

/// What to send. An event becomes a message for each attempt, because a number may have been erased since the last.
pub(super) enum WebhookPayload {
    Gap(SubscriberMessage),
    Event { event: Arc<Event>, view: EventView },
}

/// An undelivered event.
pub(super) struct PendingEvent {
    /// The event log position before this event. The webhook's stored position must not pass it until the event is
    /// delivered.
    before: Cursor,
    subject: String,
    stored: Wall,
    payload: Arc<WebhookPayload>,
    attempts: u32,
    /// When to send the event next; `None` while a request is in progress.
    due: Option<Instant>,
}

impl PendingEvent {
    pub(super) fn new(before: Cursor, subject: String, stored: Wall, payload: WebhookPayload) -> Self {
        Self { before, subject, stored, payload: Arc::new(payload), attempts: 0, due: Some(Instant::default()) }
    }
}

/// A webhook's undelivered events, numbered in the order of reading.
#[derive(Default)]
pub(super) struct WebhookDeliveryWindow {
    pending: BTreeMap<u64, PendingEvent>,
    pushed: u64,
    in_progress: usize,
    /// The concurrent requests that are permitted beyond [`INITIAL_WEBHOOK_CONCURRENCY`].
    extra_concurrency: usize,
    failures: u32,
    last_failure: Instant,
    paused_until: Instant,
}

impl WebhookDeliveryWindow {
    pub(super) fn room(&self) -> usize {
        MAX_PENDING_WEBHOOK_EVENTS.saturating_sub(self.pending.len())
    }

    pub(super) fn push(&mut self, pending: PendingEvent) {
        self.pushed += 1;
        self.pending.insert(self.pushed, pending);
    }

    pub(super) const fn is_failing(&self) -> bool {
        self.failures >= WEBHOOK_THROTTLE_AFTER_FAILURES
    }

    /// Starts no request for this long, as the receiver has asked.
    pub(super) fn pause(&mut self, now: Instant, delay: Duration) {
        self.paused_until = self.paused_until.max(now + delay.min(MAX_RETRY_AFTER));
    }

    /// The events to send now, each with its number and the number of the attempt.
    pub(super) fn start_due(&mut self, now: Instant) -> Vec<(u64, u32, Arc<WebhookPayload>)> {
        if now < self.paused_until {
            return Vec::new();
        }
        let is_failing = self.is_failing();
        let allowed = if is_failing {
            usize::from(now >= self.last_failure + INITIAL_WEBHOOK_RETRY_DELAY)
        } else {
            INITIAL_WEBHOOK_CONCURRENCY + self.extra_concurrency
        };
        let free = allowed.saturating_sub(self.in_progress);
        if free == 0 {
            return Vec::new();
        }
        let mut subjects = HashSet::new();
        let first_of_subject = self.pending.iter().filter(|(_, pending)| subjects.insert(&pending.subject));
        let due =
            first_of_subject.filter_map(|(number, pending)| Some((pending.due.filter(|due| *due <= now)?, *number)));
        // Probing with the longest-waiting event finds one that the receiver accepts, if there is any.
        let chosen: Vec<_> = if is_failing { due.min().into_iter().collect() } else { due.take(free).collect() };
        self.in_progress += chosen.len();
        let start = |(_, number)| {
            let pending = self.pending.get_mut(&number)?;
            (pending.due, pending.attempts) = (None, pending.attempts + 1);
            Some((number, pending.attempts, Arc::clone(&pending.payload)))
        };
        chosen.into_iter().filter_map(start).collect()
    }

    /// Records the outcome of a request. Returns whether the event is given up because it is too old.
    pub(super) fn finish(&mut self, number: u64, is_delivered: bool, now: Now) -> bool {
        let Some(mut pending) = self.pending.remove(&number) else { return false };
        self.in_progress -= 1;
        if is_delivered {
            self.failures = 0;
            if self.pending.is_empty() {
                self.extra_concurrency = 0;
            } else if age(pending.stored, now.wall) > WEBHOOK_BACKLOG_AGE {
                self.extra_concurrency =
                    (self.extra_concurrency + 1).min(MAX_WEBHOOK_CONCURRENCY - INITIAL_WEBHOOK_CONCURRENCY);
            }
            return false;
        }
        self.extra_concurrency /= 2;
        (self.failures, self.last_failure) = (self.failures.saturating_add(1), now.mono);
        if age(pending.stored, now.wall) >= EVENT_RETENTION {
            return true;
        }
        let delay = Backoff::new(INITIAL_WEBHOOK_RETRY_DELAY, MAX_WEBHOOK_RETRY_DELAY).delay_after(pending.attempts);
        // Up to 15 % less, so that events which failed together are not retried together.
        let jitter = delay / 100 * u32::try_from(number % 16).unwrap_or(0);
        pending.due = Some(now.mono + (delay - jitter));
        self.pending.insert(number, pending);
        false
    }

    /// The position up to which everything is delivered, if events were read up to `read`.
    pub(super) fn delivered(&self, read: &Cursor) -> Cursor {
        let mut delivered = read.clone();
        for (origin, before) in self.pending.values().flat_map(|pending| &pending.before.0) {
            if let Some(position) = delivered.0.get_mut(origin) {
                *position = (*position).min(*before);
            }
        }
        delivered
    }

    /// The age of the first undelivered event.
    pub(super) fn lag(&self, now: Wall) -> Duration {
        self.pending.values().next().map_or(Duration::ZERO, |pending| age(pending.stored, now))
    }
}

fn age(stored: Wall, now: Wall) -> Duration {
    Duration::from_millis(now.0.saturating_sub(stored.0))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Now {
        Now { mono: Instant::default() + Duration::from_secs(seconds), wall: Wall(seconds * 1000) }
    }

    fn position(sequence: u64) -> Cursor {
        Cursor([("origin".to_owned(), sequence)].into())
    }

    /// Events with the sequence numbers 1, 2, … and these subjects.
    fn window(subjects: impl IntoIterator<Item = impl ToString>) -> WebhookDeliveryWindow {
        let mut window = WebhookDeliveryWindow::default();
        for (before, subject) in (0..).zip(subjects) {
            window.push(PendingEvent::new(
                position(before),
                subject.to_string(),
                Wall(0),
                WebhookPayload::Gap(SubscriberMessage::gap(Wall(0))),
            ));
        }
        window
    }

    fn started(window: &mut WebhookDeliveryWindow, seconds: u64) -> Vec<u64> {
        window.start_due(at(seconds).mono).into_iter().map(|(number, ..)| number).collect()
    }

    #[test]
    fn rejected_event_holds_up_only_its_subject_and_the_position() {
        let mut window = window(["a", "b", "a", "b"]);
        assert_eq!(started(&mut window, 0), [1, 2]);
        window.finish(1, true, at(0));
        window.finish(2, false, at(0));
        assert_eq!(started(&mut window, 0), [3]);
        window.finish(3, true, at(0));
        assert_eq!((started(&mut window, 0), window.delivered(&position(9))), (vec![], position(1)));
        for number in [2, 4] {
            assert_eq!(started(&mut window, 1), [number]);
            window.finish(number, true, at(1));
        }
        assert_eq!(window.delivered(&position(9)), position(9));
    }

    #[test]
    fn retries_back_off_to_a_minute_and_end_after_a_day() {
        let (mut window, mut sent, mut given_up) = (window(["a"]), Vec::new(), None);
        for second in 0..90_000 {
            for number in started(&mut window, second) {
                sent.push(second);
                given_up = window.finish(number, false, at(second)).then_some(second);
            }
        }
        assert_eq!(sent[..9], [0, 1, 3, 7, 15, 31, 63, 123, 183]);
        assert!(given_up.is_some_and(|second| (86_400..86_460).contains(&second)), "{given_up:?}");
    }

    #[test]
    fn retry_after_holds_up_all_events_for_at_most_an_hour() {
        for (asked, obeyed) in [(120, 120), (u64::MAX, 3600)] {
            let mut window = window(["a", "b"]);
            window.pause(at(0).mono, Duration::from_secs(asked));
            window.pause(at(0).mono, Duration::ZERO);
            assert_eq!((started(&mut window, obeyed - 1), started(&mut window, obeyed)), (vec![], vec![1, 2]));
        }
    }

    #[test]
    fn failing_receiver_gets_one_request_per_second_until_it_accepts_one() {
        let mut window = window(0..100);
        let first = started(&mut window, 0);
        assert_eq!(first.len(), INITIAL_WEBHOOK_CONCURRENCY);
        first.into_iter().for_each(|number| assert!(!window.finish(number, false, at(0))));
        assert_eq!((started(&mut window, 0), started(&mut window, 1)), (vec![], vec![17]));
        window.finish(17, true, at(1));
        assert_eq!(started(&mut window, 1).len(), INITIAL_WEBHOOK_CONCURRENCY);
    }

    #[test]
    fn concurrency_grows_only_with_a_backlog_and_falls_with_failures() {
        let mut window = window(0..1_000);
        let mut round = |second, failures: usize| {
            let numbers = started(&mut window, second);
            for (index, number) in numbers.iter().enumerate() {
                window.finish(*number, index + failures < numbers.len(), at(second));
            }
            numbers.len()
        };
        assert_eq!([round(0, 0), round(0, 0)], [16, 16]);
        assert_eq!([0, 0, 0, 0, 0, 2, 0].map(|failures| round(2, failures)), [16, 32, 64, 128, 160, 160, 52]);
    }
}
