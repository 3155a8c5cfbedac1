//! The recorded spans. A span's end only moves forward, so nodes may report it repeatedly and in any order.

use crate::span::{ServiceCondition, Span, Subject};
use primitives::clock::{DAY_MS, Wall};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// How long a span is kept after its end, in milliseconds.
pub const SPAN_RETENTION_MS: u64 = 400 * DAY_MS;
/// The most spans of one subject, so that a flapping trunk cannot displace the history of others.
const MAX_SPANS_PER_SUBJECT: usize = 1_000;

type SpanKey = (Subject, Wall, ServiceCondition);

/// A change of the replicated log.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct SpanLogChange {
    /// The spans to add, extend or close.
    pub spans: Vec<Span>,
    /// Deletes the spans that ended before this time.
    pub expire: Option<Wall>,
}

/// A bounded set of spans.
#[derive(Debug, Default)]
pub struct SpanLog {
    ends: BTreeMap<SpanKey, Option<Wall>>,
    /// The spans without an end, which are read every second.
    open: BTreeSet<SpanKey>,
}

fn key(span: &Span) -> SpanKey {
    (span.subject.clone(), span.since, span.condition)
}

fn span(((subject, since, condition), until): (&SpanKey, &Option<Wall>)) -> Span {
    Span { subject: subject.clone(), condition: *condition, since: *since, until: *until }
}

impl FromIterator<Span> for SpanLog {
    fn from_iter<I: IntoIterator<Item = Span>>(spans: I) -> Self {
        let mut log = Self::default();
        spans.into_iter().for_each(|span| log.merge(&span));
        log
    }
}

impl SpanLog {
    /// Applies a change, and returns the spans that it wrote or deleted. [`Self::get`] has their new state.
    pub fn apply(&mut self, change: &SpanLogChange) -> Vec<Span> {
        let mut touched = change.spans.clone();
        touched.extend(change.spans.iter().filter_map(|span| self.insert(span)));
        if let Some(before) = change.expire {
            let expired: Vec<Span> = self.spans().filter(|span| span.until.is_some_and(|end| end < before)).collect();
            expired.iter().for_each(|span| self.remove(span));
            touched.extend(expired);
        }
        touched
    }

    /// Adds, extends or closes a span. Returns the span that it displaces: the subject's shortest outage, or the oldest
    /// time in service.
    pub fn insert(&mut self, new: &Span) -> Option<Span> {
        let known = self.ends.len();
        self.merge(new);
        if self.ends.len() == known || self.of(&new.subject).count() <= MAX_SPANS_PER_SUBJECT {
            return None;
        }
        let worth = |span: &Span| {
            let start = if span.subject == Subject::Cluster { 0 } else { span.since.0 };
            span.until.map_or(u64::MAX, |until| until.0.saturating_sub(start))
        };
        let least = self.of(&new.subject).min_by_key(worth)?;
        self.remove(&least);
        Some(least)
    }

    fn merge(&mut self, span: &Span) {
        let until = self.ends.entry(key(span)).or_default();
        *until = span.until.max(*until);
        if until.is_none() {
            self.open.insert(key(span));
        } else {
            self.open.remove(&key(span));
        }
    }

    /// Deletes a span, unless it has been extended since.
    pub fn remove(&mut self, span: &Span) {
        let key = key(span);
        if self.ends.get(&key) == Some(&span.until) {
            self.ends.remove(&key);
            self.open.remove(&key);
        }
    }

    /// The recorded state of a span.
    #[must_use]
    pub fn get(&self, wanted: &Span) -> Option<Span> {
        self.ends.get_key_value(&key(wanted)).map(span)
    }

    /// All spans, by subject and start.
    pub fn spans(&self) -> impl Iterator<Item = Span> {
        self.ends.iter().map(span)
    }

    /// The spans of one subject, by start.
    pub fn of(&self, subject: &Subject) -> impl Iterator<Item = Span> {
        let first = (subject.clone(), Wall(0), ServiceCondition::InService);
        self.ends.range(first..).take_while(move |(key, _)| key.0 == *subject).map(span)
    }

    /// The outages that last.
    pub fn open(&self) -> impl Iterator<Item = Span> {
        self.open.iter().map(|key| span((key, &None)))
    }

    /// The spans to record so that exactly the `current` outages are open.
    #[must_use]
    pub fn transitions(&self, mut current: BTreeMap<Subject, ServiceCondition>, now: Wall) -> Vec<Span> {
        let mut spans = Vec::new();
        for open in self.open() {
            if current.get(&open.subject) == Some(&open.condition) {
                current.remove(&open.subject);
            } else {
                spans.push(Span { until: Some(now.max(open.since)), ..open });
            }
        }
        spans.extend(current.into_iter().map(|(subject, condition)| Span {
            subject,
            condition,
            since: now,
            until: None,
        }));
        spans
    }

    /// Whether a node must record its `current` time in service: it has not done so for `every_ms`, or another node has
    /// started since, and the time before that would look like an outage.
    #[must_use]
    pub fn lacks(&self, current: &Span, every_ms: u64) -> bool {
        let Some((recorded, now)) = self.get(current).and_then(|span| span.until).zip(current.until) else {
            return true;
        };
        now.0 >= recorded.0 + every_ms || self.of(&Subject::Cluster).any(|it| recorded < it.since && it.since <= now)
    }
}
