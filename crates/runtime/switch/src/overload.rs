//! Connects the overload controller to the node: measures the scheduler's delay, remembers rejected requests, and
//! publishes the metrics.

use availability::Subject;
use parking_lot::Mutex;
use primitives::clock::Instant;
use protection::overload::{
    AdmissionDecision, AdmissionRequest, FairShareGroup, OverloadController, TARGET_QUEUE_DELAY,
};
use routing::View;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// The size of the hash table that remembers requests rejected for overload. A new entry replaces the one in its slot.
const OVERLOAD_REJECTION_TABLE_SLOTS: usize = 262_144;
/// The interval for publishing metrics.
const OVERLOAD_METRICS_INTERVAL: Duration = Duration::from_millis(500);
/// The queue delay from which takeovers yield to new requests. It is half of what starts overload control, and more
/// than overload control leaves, so that a flood of new calls does not hold back established ones.
const TAKEOVER_THROTTLE_QUEUE_DELAY: Duration = Duration::from_millis(100);

/// The node's overload state.
#[derive(Default)]
pub(crate) struct Overload {
    controller: Mutex<OverloadController>,
    /// Mirrors [`OverloadController::is_engaged`], so that requests normally take no lock.
    is_engaged: AtomicBool,
    /// Whether a new request has arrived since the last measurement.
    has_requests: AtomicBool,
    /// When the next measurement of the scheduler's delay is due, in microseconds; 0 before the first.
    next_tick_us: AtomicU64,
    /// How late the last measurement tick ran, in microseconds.
    last_delay_us: AtomicU64,
    /// The longest delay measured since the metrics were last published, in microseconds.
    longest_delay_us: AtomicU64,
    /// See [`Self::last_delayed_request`], in microseconds; 0 before the first.
    delayed_at: AtomicU64,
    /// Hashes of rejected requests; allocated at the first rejection.
    rejected: OnceLock<Box<[AtomicU64]>>,
    published: Mutex<PublishedOverloadState>,
}

#[derive(Default)]
struct PublishedOverloadState {
    at: Instant,
    is_overloaded: bool,
}

impl Overload {
    /// Decides whether to admit a new request that has `waited` in its socket. `key` is a hash that its retransmissions
    /// share. `classify` is only called while the node is falling behind; it returns `None` for a request that must be
    /// admitted.
    pub(crate) fn decide_admission(
        &self,
        key: u64,
        waited: Duration,
        classify: impl FnOnce(Duration) -> Option<AdmissionRequest>,
    ) -> AdmissionDecision {
        let now = supervise::now().mono;
        self.has_requests.store(true, Relaxed);
        let delay = waited.max(self.tick_delay(now)).max(Duration::from_micros(self.last_delay_us.load(Relaxed)));
        let slot = (key % OVERLOAD_REJECTION_TABLE_SLOTS as u64) as usize;
        // A retransmission that has crossed its 503 must not start a call that the caller has given up.
        if self.rejected.get().is_some_and(|rejected| rejected[slot].load(Relaxed) == key) {
            return AdmissionDecision::Reject { loss_percent: (self.controller.lock().level() * 100.0) as u8 };
        }
        if delay < TARGET_QUEUE_DELAY && !self.is_engaged.load(Relaxed) {
            return AdmissionDecision::Admit;
        }
        self.longest_delay_us.fetch_max(micros(delay), Relaxed);
        if delay >= TAKEOVER_THROTTLE_QUEUE_DELAY {
            self.delayed_at.store(now.as_micros(), Relaxed);
        }
        let Some(request) = classify(delay) else { return AdmissionDecision::Admit };
        let mut controller = self.controller.lock();
        let decision = controller.decide(now, request);
        self.is_engaged.store(controller.is_engaged(), Relaxed);
        drop(controller);
        if matches!(decision, AdmissionDecision::Reject { .. }) {
            let rejected =
                self.rejected.get_or_init(|| (0..OVERLOAD_REJECTION_TABLE_SLOTS).map(|_| AtomicU64::new(0)).collect());
            rejected[slot].store(key, Relaxed);
        }
        decision
    }

    /// When a new request had last waited for [`TAKEOVER_THROTTLE_QUEUE_DELAY`].
    pub(crate) fn last_delayed_request_time(&self) -> Option<Instant> {
        Some(self.delayed_at.load(Relaxed)).filter(|at| *at > 0).map(Instant::from_micros)
    }

    /// The trunks, their accounts and the SIP users that are losing calls.
    pub(crate) fn list_parties_losing_calls(&self, view: &View) -> Vec<Subject> {
        let subjects = |source: &FairShareGroup| match source {
            FairShareGroup::Trunk(name) => {
                let account = view.trunk(name).and_then(|trunk| trunk.account.clone());
                [Some(Subject::Trunk(name.clone())), account.map(Subject::Account)]
            }
            FairShareGroup::Unidentified => [Some(Subject::Users), None],
            FairShareGroup::Registrations => [None, None],
        };
        self.controller.lock().losing().flat_map(subjects).flatten().collect()
    }

    /// Sets when [`Self::measure_scheduler_delay`] should run next.
    pub(crate) fn set_next_measurement_time(&self, due: Instant) {
        self.next_tick_us.store(due.as_micros(), Relaxed);
    }

    /// Measures how long work waits for a thread. A task that is scheduled like any other must run this when it is due;
    /// how late it runs is the measurement. Returns whether new requests are arriving, which need frequent
    /// measurements.
    pub(crate) fn measure_scheduler_delay(&self, now: Instant) -> bool {
        let lag = micros(self.tick_delay(now));
        self.last_delay_us.store(lag, Relaxed);
        self.longest_delay_us.fetch_max(lag, Relaxed);
        let mut published = self.published.lock();
        if now.since(published.at) >= OVERLOAD_METRICS_INTERVAL {
            *published =
                PublishedOverloadState { at: now, is_overloaded: self.publish_metrics(now, published.is_overloaded) };
        }
        self.has_requests.swap(false, Relaxed)
    }

    fn tick_delay(&self, now: Instant) -> Duration {
        match self.next_tick_us.load(Relaxed) {
            0 => Duration::ZERO,
            due => now.since(Instant::from_micros(due)),
        }
    }

    /// Publishes the overload metrics, and returns whether the node is overloaded.
    fn publish_metrics(&self, now: Instant, was_overloaded: bool) -> bool {
        let mut controller = self.controller.lock();
        controller.advance(now);
        self.is_engaged.store(controller.is_engaged(), Relaxed);
        let level = controller.level();
        let is_overloaded = controller.is_overloaded();
        let heaviest = controller.heaviest().cloned();
        drop(controller);
        let delay = Duration::from_micros(self.longest_delay_us.swap(0, Relaxed));
        metrics::gauge!("tandem_overload_level").set(level);
        metrics::gauge!("tandem_queue_delay_seconds").set(delay);
        if is_overloaded && !was_overloaded {
            let heaviest = match &heaviest {
                Some(FairShareGroup::Trunk(name)) => format!("trunk {name}"),
                Some(FairShareGroup::Registrations) => "registrations".to_owned(),
                Some(FairShareGroup::Unidentified) | None => "calls from addresses without a trunk".to_owned(),
            };
            tracing::warn!(?delay, heaviest, "overload: requests wait too long; rejecting new ones with 503");
        } else if was_overloaded && !is_overloaded {
            tracing::info!("overload: ended; all new requests are admitted again");
        }
        is_overloaded
    }
}

fn micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_rejected_request_stays_rejected_and_an_exempt_one_never_is() {
        let overload = Overload::default();
        let late = Duration::from_millis(300);
        let call = |delay| {
            Some(AdmissionRequest {
                source: FairShareGroup::Unidentified,
                delay,
                needs_challenge: false,
                is_retransmitted: false,
            })
        };
        for key in 1..=200 {
            tokio::time::advance(Duration::from_millis(10)).await;
            overload.decide_admission(key, late, call);
        }
        assert_ne!(overload.decide_admission(201, late, call), AdmissionDecision::Admit);
        assert_eq!(overload.decide_admission(202, late, |_| None), AdmissionDecision::Admit);
        assert_eq!(overload.decide_admission(203, Duration::ZERO, call), AdmissionDecision::Admit);
        assert_ne!(overload.decide_admission(201, Duration::ZERO, call), AdmissionDecision::Admit);
    }

    #[tokio::test(start_paused = true)]
    async fn a_deferred_request_is_admitted_when_it_is_retransmitted() {
        let overload = Overload::default();
        let late = Duration::from_millis(400);
        let call = |delay| {
            Some(AdmissionRequest {
                source: FairShareGroup::Unidentified,
                delay,
                needs_challenge: false,
                is_retransmitted: true,
            })
        };
        let deferred =
            (1..100).find(|key| overload.decide_admission(*key, late, call) == AdmissionDecision::Defer).unwrap();
        assert_eq!(overload.decide_admission(deferred, Duration::ZERO, call), AdmissionDecision::Admit);
    }
}
