//! Recognises outages that only calls reveal, such as that of a carrier which answers pings but rejects every call.

use crate::span::{Condition, Span, Subject};
use primitives::clock::Wall;
use std::collections::BTreeMap;

/// This many consecutive failures are an outage. Fewer occur by chance on a busy wholesale route.
const MANY: u32 = 10;
/// This many are an outage if they are spread over [`LASTING_MS`].
const FEW: u32 = 3;
const LASTING_MS: u64 = 10_000;
/// Failures that are further apart say nothing about the time between them.
const GAP_MS: u64 = 900_000;

#[derive(Debug)]
struct Run {
    first: Wall,
    last: Wall,
    count: u32,
}

/// The runs of consecutive failed calls on one node. An outage lasts from the first failure to the last.
#[derive(Debug, Default)]
pub struct Failures {
    runs: BTreeMap<(Subject, Condition), Run>,
}

impl Failures {
    /// Counts a failed call, and returns the outage that it belongs to, if it is one by now.
    pub fn fail(&mut self, subject: Subject, condition: Condition, now: Wall) -> Option<Span> {
        let run = self.runs.entry((subject.clone(), condition)).or_insert(Run { first: now, last: now, count: 0 });
        if now.0.abs_diff(run.last.0) > GAP_MS {
            *run = Run { first: now, last: now, count: 0 };
        }
        (run.last, run.count) = (now.max(run.last), run.count.saturating_add(1));
        let is_outage = run.count >= MANY || run.count >= FEW && run.last.0 - run.first.0 >= LASTING_MS;
        is_outage.then_some(Span { subject, condition, since: run.first, until: Some(Wall(run.last.0 + 1)) })
    }

    /// Ends a run, because a call got through.
    pub fn succeed(&mut self, subject: Subject, condition: Condition) {
        self.runs.remove(&(subject, condition));
    }

    /// Forgets the runs that no failure can continue. Returns whether any are left.
    pub fn expire(&mut self, now: Wall) -> bool {
        self.runs.retain(|_, run| now.0.abs_diff(run.last.0) <= GAP_MS);
        !self.runs.is_empty()
    }
}
