//! Turns recorded spans into lists of outages and time in service.

use crate::log::SPAN_RETENTION_MS;
use crate::span::{ServiceCondition, Span, Subject};
use primitives::clock::Wall;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::{AddAssign, Range};

/// The interval at which a node extends its time in service.
const UPTIME_TICK_MS: u64 = 1_000;

/// The outages up to a moment.
#[derive(Debug)]
pub struct OutageTimeline {
    /// From the first recorded time in service until now, without the gaps that were not measured.
    measured: Vec<Range<Wall>>,
    /// Sorted by start, and without overlaps.
    outages: BTreeMap<Subject, Vec<Span>>,
}

/// How long something was observed, and how much of that it was out of service.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ServiceTime {
    /// The observed time.
    pub measured_ms: u64,
    /// The time out of service.
    pub down_ms: u64,
    /// The number of outages. Overlapping ones count as one.
    pub outages: u64,
}

impl ServiceTime {
    /// The time in service, in percent; `None` if nothing was observed. It is rounded down to three decimals, so that
    /// any outage shows.
    #[must_use]
    pub fn percent(&self) -> Option<f64> {
        let up = u128::from(self.measured_ms.saturating_sub(self.down_ms));
        (up * 100_000).checked_div(self.measured_ms.into()).map(|thousandths| thousandths as f64 / 1_000.0)
    }
}

impl AddAssign for ServiceTime {
    fn add_assign(&mut self, other: Self) {
        self.measured_ms += other.measured_ms;
        self.down_ms += other.down_ms;
        self.outages += other.outages;
    }
}

impl OutageTimeline {
    /// Evaluates spans in any order.
    pub fn new(spans: impl IntoIterator<Item = Span>, now: Wall) -> Self {
        let kept = Wall(now.0.saturating_sub(SPAN_RETENTION_MS))..now;
        let mut outages = BTreeMap::<Subject, Vec<Span>>::new();
        for span in spans.into_iter().filter(|span| overlaps(span, &kept)) {
            outages.entry(span.subject.clone()).or_default().push(span);
        }
        let resumed =
            outages.get(&Subject::Cluster).into_iter().flatten().filter(|it| it.condition == ServiceCondition::Resumed);
        let resumed: BTreeSet<Wall> = resumed.map(|span| span.since).collect();
        outages.values_mut().for_each(join);
        let mut served = outages.remove(&Subject::Cluster).unwrap_or_default();
        // Each node begins to measure at its own tick. If the first fails before its next one, that leaves no gap.
        let is_one_tick = |span: &Span| span.until.is_some_and(|until| until.0 < span.since.0 + UPTIME_TICK_MS);
        while matches!(&served[..], [first, next, ..] if is_one_tick(first) && resumed.contains(&next.since)) {
            served.remove(0);
        }
        // Nodes save their time in service at different moments, so a single tick between two gaps ends no outage.
        for at in (1..served.len().saturating_sub(1)).rev() {
            if is_one_tick(&served[at]) && !served[at..=at + 1].iter().any(|span| resumed.contains(&span.since)) {
                served.remove(at);
            }
        }
        let gaps = served.iter().zip(served.iter().skip(1)).filter_map(|(before, after)| {
            let condition = if resumed.contains(&after.since) {
                ServiceCondition::NotMeasured
            } else {
                ServiceCondition::SwitchDown
            };
            Some(Span { subject: Subject::Cluster, condition, since: before.until?, until: Some(after.since) })
        });
        let gaps: Vec<Span> = gaps.collect();
        let (mut measured, mut start) = (Vec::new(), served.first().map_or(now, |first| first.since.max(kept.start)));
        for gap in gaps.iter().filter(|gap| gap.condition == ServiceCondition::NotMeasured) {
            measured.push(start..gap.since);
            start = gap.until.unwrap_or(now);
        }
        measured.push(start..now);
        outages.insert(Subject::Cluster, gaps);
        Self { measured, outages }
    }

    /// The outages that reach into `range`, by subject and start. Those of the cluster are listed once.
    pub fn outages(&self, range: Range<Wall>) -> impl Iterator<Item = &Span> {
        self.outages.values().flatten().filter(move |span| overlaps(span, &range))
    }

    /// The time within `range` of a service that needs all `subjects` and the cluster.
    #[must_use]
    pub fn service_time(&self, subjects: &[Subject], range: Range<Wall>) -> ServiceTime {
        let mut time = ServiceTime::default();
        let parts = self.measured.iter().map(|part| range.start.max(part.start)..range.end.min(part.end));
        for part in parts.filter(|part| !part.is_empty()) {
            time += self.measured_time(subjects, part);
        }
        time
    }

    fn measured_time(&self, subjects: &[Subject], range: Range<Wall>) -> ServiceTime {
        let all = subjects.iter().chain([&Subject::Cluster]).filter_map(|subject| self.outages.get(subject)).flatten();
        let mut spans: Vec<Span> = all.filter(|span| overlaps(span, &range)).cloned().collect();
        join(&mut spans);
        let within = |span: &Span| {
            span.until.unwrap_or(range.end).min(range.end).0.saturating_sub(span.since.max(range.start).0)
        };
        ServiceTime {
            measured_ms: range.end.0 - range.start.0,
            down_ms: spans.iter().map(within).sum(),
            outages: spans.len() as u64,
        }
    }
}

fn overlaps(span: &Span, range: &Range<Wall>) -> bool {
    span.since < range.end && span.until.is_none_or(|until| until > range.start)
}

/// Sorts spans, and joins those that overlap or touch.
fn join(spans: &mut Vec<Span>) {
    spans.sort_by_key(|span| span.since);
    spans.dedup_by(|next, kept| {
        let is_joined = kept.until.is_none_or(|until| next.since <= until);
        if is_joined {
            kept.until = kept.until.zip(next.until).map(|(one, other)| one.max(other));
            kept.condition = kept.condition.min(next.condition);
        }
        is_joined
    });
}
