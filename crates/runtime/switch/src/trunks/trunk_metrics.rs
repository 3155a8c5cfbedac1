//! The traffic counters of one trunk. They are read at scrape time and not kept in the metrics recorder, which would
//! report a deleted trunk until the process ends.

use ::call::effect::{MetricEvent, TrunkDirection};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::LazyLock;

/// The upper bounds of a histogram's buckets.
type HistogramBucketBounds = [f64; 14];

const CALL_DURATION_BUCKETS_SECONDS: HistogramBucketBounds =
    [1.0, 5.0, 10.0, 30.0, 60.0, 120.0, 180.0, 300.0, 600.0, 1200.0, 1800.0, 3600.0, 7200.0, 14400.0];
const PDD_BUCKETS_SECONDS: HistogramBucketBounds =
    [0.05, 0.1, 0.25, 0.5, 1.0, 1.5, 2.0, 3.0, 4.0, 5.0, 7.5, 10.0, 15.0, 30.0];
const MOS_BUCKETS: HistogramBucketBounds = [1.5, 2.0, 2.5, 2.8, 3.0, 3.2, 3.4, 3.6, 3.8, 4.0, 4.1, 4.2, 4.3, 4.4];

/// A Prometheus histogram.
#[derive(Clone, Debug)]
pub struct Histogram {
    bounds: &'static HistogramBucketBounds,
    /// The number of values in each bucket alone.
    counts: [u64; 14],
    /// The number of values.
    pub count: u64,
    /// The sum of the values.
    pub sum: f64,
}

impl Histogram {
    const fn new(bounds: &'static HistogramBucketBounds) -> Self {
        Self { bounds, counts: [0; 14], count: 0, sum: 0.0 }
    }

    fn record_value(&mut self, value: f64) {
        if let Some(count) = self.counts.get_mut(self.bounds.partition_point(|bound| *bound < value)) {
            *count += 1;
        }
        self.count += 1;
        self.sum += value;
    }

    /// Each finite upper bound, with the number of values up to it.
    pub fn buckets(&self) -> impl Iterator<Item = (f64, u64)> {
        self.bounds.iter().zip(self.counts).scan(0, |total, (bound, count)| {
            *total += count;
            Some((*bound, *total))
        })
    }
}

/// A trunk's traffic in one direction since the node started.
#[derive(Clone, Debug)]
pub struct TrunkTrafficCounters {
    /// Answered calls that are up.
    pub active: i64,
    /// The number of ingress calls or egress attempts.
    pub attempts: u64,
    /// The number of calls or attempts that were answered.
    pub answered: u64,
    /// The number of calls or attempts that failed, by SIP status code.
    pub failures: BTreeMap<u16, u64>,
    /// Answered calls in which only the other party sent audio.
    pub one_way: u64,
    /// Answered calls in which neither party sent audio.
    pub silent: u64,
    /// Calls that ended because this party did not follow a takeover, by its response.
    pub not_moved: BTreeMap<&'static str, u64>,
    /// Post-dial delay in seconds; egress only.
    pub pdd: Histogram,
    /// The duration of ended calls in seconds.
    pub duration: Histogram,
    /// The MOS of the audio received from the trunk.
    pub mos: Histogram,
}

impl Default for TrunkTrafficCounters {
    fn default() -> Self {
        Self {
            active: 0,
            attempts: 0,
            answered: 0,
            failures: BTreeMap::new(),
            one_way: 0,
            silent: 0,
            not_moved: BTreeMap::new(),
            pdd: Histogram::new(&PDD_BUCKETS_SECONDS),
            duration: Histogram::new(&CALL_DURATION_BUCKETS_SECONDS),
            mos: Histogram::new(&MOS_BUCKETS),
        }
    }
}

/// The ingress and egress traffic of one trunk.
#[derive(Default)]
pub(crate) struct TrunkMetrics([Mutex<TrunkTrafficCounters>; 2]);

impl TrunkMetrics {
    /// The traffic from and to phones, which have no trunk of their own.
    pub(crate) fn of_phones() -> &'static Self {
        static PHONE_METRICS: LazyLock<TrunkMetrics> = LazyLock::new(TrunkMetrics::default);
        &PHONE_METRICS
    }

    /// Ingress and egress traffic.
    pub(crate) fn traffic(&self) -> [TrunkTrafficCounters; 2] {
        self.0.each_ref().map(|traffic| traffic.lock().clone())
    }

    pub(crate) fn count_event(&self, event: &MetricEvent) {
        let of = |direction: &TrunkDirection| self.0[usize::from(*direction == TrunkDirection::Egress)].lock();
        match event {
            MetricEvent::Attempt { direction, .. } => of(direction).attempts += 1,
            MetricEvent::Answered { direction, .. } => {
                let mut traffic = of(direction);
                traffic.answered += 1;
                traffic.active += 1;
            }
            MetricEvent::Carried { direction, here, .. } => of(direction).active += if *here { 1 } else { -1 },
            MetricEvent::Rang { delay, .. } => of(&TrunkDirection::Egress).pdd.record_value(delay.as_secs_f64()),
            MetricEvent::Failed { direction, code, .. } => *of(direction).failures.entry(*code).or_default() += 1,
            MetricEvent::Heard { direction, mos, .. } => of(direction).mos.record_value(f64::from(*mos)),
            MetricEvent::Unheard { direction, both: true, .. } => of(direction).silent += 1,
            MetricEvent::Unheard { direction, both: false, .. } => of(direction).one_way += 1,
            MetricEvent::NotMoved { direction, outcome, .. } => {
                *of(direction).not_moved.entry(outcome).or_default() += 1
            }
            MetricEvent::Ended { direction, duration, .. } => {
                let mut traffic = of(direction);
                traffic.active -= 1;
                traffic.duration.record_value(duration.as_secs_f64());
            }
            MetricEvent::AudioFault { .. }
            | MetricEvent::MediaRestarted
            | MetricEvent::Transferring
            | MetricEvent::Transferred { .. } => {}
            MetricEvent::Moved { .. }
            | MetricEvent::TooManyTransactions
            | MetricEvent::SetupEnded { .. }
            | MetricEvent::Stir { .. } => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buckets_are_cumulative_and_include_their_bound() {
        let mut histogram = Histogram::new(&CALL_DURATION_BUCKETS_SECONDS);
        [0.5, 1.0, 1.5, 20_000.0].into_iter().for_each(|value| histogram.record_value(value));
        let counts: Vec<u64> = histogram.buckets().map(|(_, count)| count).collect();
        assert_eq!((counts[0], counts[1], counts[13], histogram.count), (2, 3, 3, 4));
    }
}
