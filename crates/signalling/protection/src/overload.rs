//! Overload control: decides from measured queue delay which new requests to reject.
//!
//! Nothing is rejected until the delay has stayed high for a second. In that second, the UDP requests of the heaviest
//! source are dropped once the socket's buffer is nearly full, before the kernel would drop everyone's. From then on:
//!
//! - A source that offers clearly less than its max-min fair share is never rejected.
//! - The source with the most admissions is rejected whenever its request has waited for [`TARGET_QUEUE_DELAY`]. The others are
//!   allowed a longer delay, so their admissions even out, and the queue settles near `TARGET_QUEUE_DELAY`.
//!
//! There is no rate to tune. The node takes new work whenever its queue is short, so it stays fully used and recovers
//! as soon as the queue has drained.

use primitives::clock::Instant;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The queue delay at which the source with the most admitted requests is rejected. Below it, every request is
/// admitted.
pub const TARGET_QUEUE_DELAY: Duration = Duration::from_millis(40);
/// The queue delay that starts overload control if it lasts for [`OVERLOAD_ONSET_DURATION`]. Peers retransmit after 500
/// ms (T1).
const OVERLOAD_ONSET_QUEUE_DELAY: Duration = Duration::from_millis(200);
const OVERLOAD_ONSET_DURATION: Duration = Duration::from_secs(1);
/// The queue delay from which a request is deferred before overload control has started. It is also what a UDP buffer
/// that is three quarters full counts as.
const DEFERRAL_QUEUE_DELAY_THRESHOLD: Duration = Duration::from_millis(300);
/// The longest gap between two delayed requests that still counts as one continuous period of delay.
const MAX_GAP_BETWEEN_DELAYED_REQUESTS: Duration = Duration::from_millis(400);
/// Overload control ends after this long without a rejection.
const OVERLOAD_RELEASE_TIME: Duration = Duration::from_secs(2);
/// The call rate per second that is always admitted. A node that has a long queue delay at a lower rate is short of CPU
/// for another reason, and rejecting them would not help.
const MIN_ADMITTED_CPS: f64 = 25.0;
/// The fraction of its fair share of the throughput below which a source is never rejected.
const GUARANTEED_FAIR_SHARE_FRACTION: f64 = 0.8;
/// The time over which throughput is averaged. It outlasts the pause in admissions while the first backlog drains.
const THROUGHPUT_AVERAGING_WINDOW: Duration = Duration::from_secs(4);
/// The weight of a REGISTER or SUBSCRIBE in overload control, relative to a call. It is far above their real cost, so
/// that they yield to calls without being starved.
const REGISTRATION_OVERLOAD_WEIGHT: f64 = 4.0;
/// How much less queue delay a request without credentials may have before it is rejected, so that phones that were
/// already challenged can finish.
const UNCHALLENGED_QUEUE_DELAY_PENALTY: Duration = Duration::from_millis(10);
/// The interval at which all request counts are multiplied by [`REQUEST_RATE_DECAY_FACTOR`]. The counts then equal
/// rates per second, averaged over a second.
const REQUEST_RATE_DECAY_INTERVAL: Duration = Duration::from_millis(100);
const REQUEST_RATE_DECAY_FACTOR: f64 = 0.9;
/// The share of a source's requests above which their rejection is an outage.
const OUTAGE_REJECTION_FRACTION: f64 = 0.1;

/// A group of requests that gets one fair share.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum FairShareGroup {
    /// Calls from the address or certificate of this trunk.
    Trunk(Arc<str>),
    /// Calls from all other addresses. Their senders are unknown before authentication, so they share.
    Unidentified,
    /// REGISTER and SUBSCRIBE requests.
    Registrations,
}

/// A request that would start new work.
#[derive(Clone, Debug)]
pub struct AdmissionRequest {
    /// The group of senders that the request is counted under.
    pub source: FairShareGroup,
    /// How long the request has waited in the node's queues.
    pub delay: Duration,
    /// Whether the request will only get a digest challenge.
    pub needs_challenge: bool,
    /// Whether the sender retransmits the request if it gets no response, as over UDP (RFC 3261 §17.1).
    pub is_retransmitted: bool,
}

/// The decision on a [`AdmissionRequest`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AdmissionDecision {
    /// Process the request.
    Admit,
    /// Drop the request, and decide again when it is retransmitted. By then it is known whether the backlog was a stall
    /// or an overload.
    Defer,
    /// Respond 503.
    Reject {
        /// The percentage of the source's requests that are being rejected, from 1 to 100.
        loss_percent: u8,
    },
}

impl FairShareGroup {
    /// The weight of one request from this source, relative to a call.
    fn cost(&self) -> f64 {
        if *self == Self::Registrations { REGISTRATION_OVERLOAD_WEIGHT } else { 1.0 }
    }
}

/// Recent requests per second, weighted by their cost.
#[derive(Clone, Copy, Debug, Default)]
struct AdmissionRates {
    admitted: f64,
    rejected: f64,
}

impl AdmissionRates {
    fn offered(self) -> f64 {
        self.admitted + self.rejected
    }

    fn loss(self) -> f64 {
        if self.rejected > 0.0 { self.rejected / self.offered() } else { 0.0 }
    }

    fn count(&mut self, is_admitted: bool, cost: f64) {
        *if is_admitted { &mut self.admitted } else { &mut self.rejected } += cost;
    }

    fn scale(&mut self, factor: f64) {
        self.admitted *= factor;
        self.rejected *= factor;
    }
}

#[derive(Clone, Copy, Debug, Default)]
enum OverloadState {
    #[default]
    Normal,
    /// Requests have had a long queue delay from `since` to `last`; the first had waited for `delay`.
    Late { since: Instant, last: Instant, delay: Duration },
    /// A request was last rejected at `last`.
    Overloaded { last: Instant },
}

/// One node's overload controller. It has at most one entry per trunk.
#[derive(Debug, Default)]
pub struct OverloadController {
    state: OverloadState,
    sources: BTreeMap<FairShareGroup, AdmissionRates>,
    /// The highest admission rate among `sources`.
    most_admitted: f64,
    /// The admission rate of all sources together, averaged over [`THROUGHPUT_AVERAGING_WINDOW`].
    throughput: f64,
    fair_share: f64,
    calls: AdmissionRates,
    decayed: Instant,
}

impl OverloadController {
    /// Whether requests that have waited less than [`TARGET_QUEUE_DELAY`] need to be passed to [`Self::decide`].
    #[must_use]
    pub const fn is_engaged(&self) -> bool {
        !matches!(self.state, OverloadState::Normal)
    }

    /// Whether requests are being rejected.
    #[must_use]
    pub const fn is_overloaded(&self) -> bool {
        matches!(self.state, OverloadState::Overloaded { .. })
    }

    /// The share of new calls that were rejected in about the last second, from 0 to 1.
    #[must_use]
    pub fn level(&self) -> f64 {
        self.calls.loss()
    }

    /// The sources that are losing more than a tenth of their requests, and at least one per second.
    pub fn losing(&self) -> impl Iterator<Item = &FairShareGroup> {
        let is_losing = |rates: &AdmissionRates| {
            self.is_overloaded() && rates.rejected >= 1.0 && rates.loss() > OUTAGE_REJECTION_FRACTION
        };
        self.sources.iter().filter(move |(_, rates)| is_losing(rates)).map(|(source, _)| source)
    }

    /// The source that offers the most load.
    #[must_use]
    pub fn heaviest(&self) -> Option<&FairShareGroup> {
        self.sources.iter().max_by(|a, b| a.1.offered().total_cmp(&b.1.offered())).map(|(source, _)| source)
    }

    /// Decides on a request. In-dialog requests and emergency calls must not be passed here.
    pub fn decide(&mut self, now: Instant, request: AdmissionRequest) -> AdmissionDecision {
        self.advance(now);
        self.observe(now, &request);
        if !self.is_engaged() {
            return AdmissionDecision::Admit;
        }
        let (is_call, is_overloaded) = (request.source != FairShareGroup::Registrations, self.is_overloaded());
        let cost = request.source.cost();
        let rates = self.sources.entry(request.source).or_default();
        let weight = rates.admitted / self.most_admitted.max(1.0);
        let delay =
            request.delay + if request.needs_challenge { UNCHALLENGED_QUEUE_DELAY_PENALTY } else { Duration::ZERO };
        let is_late = delay.mul_f64(weight.powi(3)) >= TARGET_QUEUE_DELAY;
        let is_protected = rates.offered() < GUARANTEED_FAIR_SHARE_FRACTION * self.fair_share
            || is_call && self.calls.admitted < MIN_ADMITTED_CPS;
        let is_excess = is_late && !is_protected;
        let may_defer = request.is_retransmitted
            && request.delay >= DEFERRAL_QUEUE_DELAY_THRESHOLD
            && rates.admitted >= MIN_ADMITTED_CPS * cost;
        if is_excess && !is_overloaded && may_defer {
            rates.count(false, cost);
            return AdmissionDecision::Defer;
        }
        let is_admitted = !is_overloaded || !is_excess;
        rates.count(is_admitted, cost);
        if is_call {
            self.calls.count(is_admitted, cost);
        }
        if is_admitted {
            self.most_admitted = self.most_admitted.max(rates.admitted);
            return AdmissionDecision::Admit;
        }
        self.state = OverloadState::Overloaded { last: now };
        AdmissionDecision::Reject { loss_percent: (rates.loss() * 100.0).ceil() as u8 }
    }

    /// Advances the controller's time, which ages its rates. Call it several times per second while
    /// [`Self::is_engaged`].
    pub fn advance(&mut self, now: Instant) {
        let is_over = match self.state {
            OverloadState::Normal => return,
            OverloadState::Late { last, .. } => now.since(last) > MAX_GAP_BETWEEN_DELAYED_REQUESTS,
            OverloadState::Overloaded { last } => now.since(last) > OVERLOAD_RELEASE_TIME,
        };
        if is_over {
            *self = Self::default();
        } else if now.since(self.decayed) >= REQUEST_RATE_DECAY_INTERVAL {
            self.step(now.since(self.decayed));
            self.decayed = now;
        }
    }

    /// Ages the rates and recomputes the fair share.
    fn step(&mut self, elapsed: Duration) {
        let factor = REQUEST_RATE_DECAY_FACTOR.powf(elapsed.div_duration_f64(REQUEST_RATE_DECAY_INTERVAL));
        self.most_admitted *= factor;
        self.calls.scale(factor);
        self.sources.retain(|_, rates| {
            rates.scale(factor);
            rates.offered() > 0.01
        });
        let admitted: f64 = self.sources.values().map(|rates| rates.admitted).sum();
        let gain =
            if self.is_overloaded() { elapsed.div_duration_f64(THROUGHPUT_AVERAGING_WINDOW).min(1.0) } else { 1.0 };
        self.throughput += gain * (admitted - self.throughput);
        self.fair_share = fair_share(self.throughput, self.sources.values().map(|rates| rates.offered()).collect());
    }

    /// Records a request's queue delay, to detect a queue that does not drain. Short delays are ignored, because they
    /// may come from another socket.
    fn observe(&mut self, now: Instant, request: &AdmissionRequest) {
        if request.delay < OVERLOAD_ONSET_QUEUE_DELAY {
            return;
        }
        // Deferring makes a longer delay fall to this value, even if the overload continues.
        let delay =
            if request.is_retransmitted { request.delay.min(DEFERRAL_QUEUE_DELAY_THRESHOLD) } else { request.delay };
        let first = OverloadState::Late { since: now, last: now, delay };
        self.state = match self.state {
            OverloadState::Normal => first,
            OverloadState::Late { since, delay, .. } if now.since(since) < OVERLOAD_ONSET_DURATION => {
                OverloadState::Late { since, last: now, delay }
            }
            // The queue is draining by itself, as after a stall.
            OverloadState::Late { delay: before, .. } if delay < before.mul_f64(0.9) => first,
            OverloadState::Late { .. } => OverloadState::Overloaded { last: now },
            overloaded @ OverloadState::Overloaded { .. } => overloaded,
        };
    }
}

/// The most that one source gets if `capacity` is divided evenly, and what a source does not need goes to the others.
fn fair_share(mut capacity: f64, mut demands: Vec<f64>) -> f64 {
    demands.sort_by(f64::total_cmp);
    let mut share = 0.0;
    for (served, demand) in demands.iter().enumerate() {
        share = demand.min(capacity / (demands.len() - served) as f64);
        capacity -= share;
    }
    share
}

#[cfg(test)]
mod tests;
