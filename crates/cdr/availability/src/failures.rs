//! Recognises outages that only calls reveal, such as that of a carrier which answers pings but rejects every call.

use crate::span::{ServiceCondition, Span, Subject};
use primitives::clock::Wall;
use std::collections::BTreeMap;

/// This many consecutive failures are an outage. Fewer occur by chance on a busy wholesale route.
const OUTAGE_MIN_FAILED_CALLS: u32 = 10;
/// This many are an outage if they are spread over [`SLOW_OUTAGE_MIN_DURATION_MS`].
const SLOW_OUTAGE_MIN_FAILED_CALLS: u32 = 3;
const SLOW_OUTAGE_MIN_DURATION_MS: u64 = 10_000;
/// Failures that are further apart say nothing about the time between them.
const MAX_FAILED_CALL_GAP_MS: u64 = 900_000;
/// The same while all are rejections of one number, which may be the only one that does not work.
const MAX_SAME_NUMBER_GAP_MS: u64 = 10_000;

#[derive(Debug)]
struct FailedCallRun {
    first: Wall,
    last: Wall,
    count: u32,
    /// The called number, as long as all failures are rejections of the same one.
    only: Option<u64>,
}

/// The runs of consecutive failed calls on one node. An outage lasts from the first failure to the last.
#[derive(Debug, Default)]
pub struct FailedCallTracker {
    runs: BTreeMap<(Subject, ServiceCondition), FailedCallRun>,
}

impl FailedCallTracker {
    /// Counts a failed call, and returns the outage that it belongs to, if it is one by now.
    /// `rejected` identifies the called number if a peer rejected the call.
    pub fn fail(
        &mut self,
        subject: Subject,
        condition: ServiceCondition,
        rejected: Option<u64>,
        now: Wall,
    ) -> Option<Span> {
        let new = || FailedCallRun { first: now, last: now, count: 0, only: rejected };
        let run = self.runs.entry((subject.clone(), condition)).or_insert_with(new);
        run.only = run.only.filter(|only| rejected == Some(*only));
        let gap_ms = if run.only.is_some() { MAX_SAME_NUMBER_GAP_MS } else { MAX_FAILED_CALL_GAP_MS };
        if now.0.abs_diff(run.last.0) > gap_ms {
            *run = new();
        }
        (run.last, run.count) = (now.max(run.last), run.count.saturating_add(1));
        let is_lasting = run.only.is_none()
            && run.count >= SLOW_OUTAGE_MIN_FAILED_CALLS
            && run.last.0 - run.first.0 >= SLOW_OUTAGE_MIN_DURATION_MS;
        let is_outage = run.count >= OUTAGE_MIN_FAILED_CALLS || is_lasting;
        is_outage.then_some(Span { subject, condition, since: run.first, until: Some(Wall(run.last.0 + 1)) })
    }

    /// Ends a run, because a call got through.
    pub fn succeed(&mut self, subject: Subject, condition: ServiceCondition) {
        self.runs.remove(&(subject, condition));
    }

    /// Forgets the runs that no failure can continue. Returns whether any are left.
    pub fn expire(&mut self, now: Wall) -> bool {
        self.runs.retain(|_, run| now.0.abs_diff(run.last.0) <= MAX_FAILED_CALL_GAP_MS);
        !self.runs.is_empty()
    }
}
