//! The running counts of a run, and how they become its report.

use std::collections::BTreeMap;

use crate::histogram::Histogram;
use crate::report::{CallLog, CalleeReport, IngressNodeReport};
use crate::{Options, Report};

/// How a call ended.
pub(crate) enum CallOutcome {
    /// The call was answered, lasted for the configured time, and ended as planned.
    Completed,
    /// 486, as planned.
    Busy,
    /// CANCEL and 487, as planned.
    Cancelled,
    /// 480 after ringing, as planned.
    NotAnswered,
    /// The call did not end as planned, for this reason.
    Failed(String),
}

#[derive(Default)]
pub(crate) struct RunCounters {
    pub(crate) offered: u64,
    pub(crate) held_back: u64,
    /// The run was asked to stop, so calls may end early.
    pub(crate) stopping: bool,
    pub(crate) answered: u64,
    pub(crate) completed: u64,
    pub(crate) busy: u64,
    pub(crate) cancelled: u64,
    pub(crate) not_answered: u64,
    pub(crate) failed: u64,
    pub(crate) failures: BTreeMap<String, u64>,
    pub(crate) sent_again: u64,
    pub(crate) seen_again: u64,
    /// Calls that failed over to another ingress node. See [`Report`] for the following counters.
    pub(crate) failed_over: u64,
    pub(crate) rescued: u64,
    pub(crate) dismissed: u64,
    pub(crate) stale: u64,
    pub(crate) failed_ringing: u64,
    pub(crate) failed_answered: u64,
    pub(crate) failed_between: Option<(u64, u64)>,
    pub(crate) moved: u64,
    pub(crate) stray: u64,
    pub(crate) open_callers: u64,
    pub(crate) open_callees: u64,
    pub(crate) max_in_flight: u64,
    pub(crate) setup: Histogram,
    pub(crate) ringing: Histogram,
    pub(crate) callee: CalleeReport,
    targets: Vec<IngressNodeReport>,
    calls: BTreeMap<String, CallLog>,
}

impl RunCounters {
    /// Updates the log of a call, if the run keeps them.
    pub(crate) fn log(&mut self, options: &Options, call_id: &str, update: impl FnOnce(&mut CallLog)) {
        if options.logs_calls {
            update(self.calls.entry(call_id.to_owned()).or_default());
        }
    }

    pub(crate) fn caller_ended(&mut self, end: CallOutcome) {
        self.open_callers -= 1;
        match end {
            CallOutcome::Completed => self.completed += 1,
            CallOutcome::Busy => self.busy += 1,
            CallOutcome::Cancelled => self.cancelled += 1,
            CallOutcome::NotAnswered => self.not_answered += 1,
            CallOutcome::Failed(reason) => {
                self.failed += 1;
                *self.failures.entry(reason).or_default() += 1;
            }
        }
    }

    pub(crate) fn callee_ended(&mut self, end: CallOutcome) {
        self.open_callees -= 1;
        match end {
            CallOutcome::Completed => self.callee.completed += 1,
            CallOutcome::Busy | CallOutcome::Cancelled | CallOutcome::NotAnswered => {}
            CallOutcome::Failed(reason) => *self.callee.failures.entry(reason).or_default() += 1,
        }
    }

    /// Counts a caller's failed call that began at `started`.
    pub(crate) fn caller_failed(&mut self, started: u64, rang: bool, answered: bool) {
        if answered {
            self.failed_answered += 1;
        } else if rang {
            self.failed_ringing += 1;
        } else {
            let (first, last) = self.failed_between.unwrap_or((started, started));
            self.failed_between = Some((first.min(started), last.max(started)));
        }
    }

    /// The counters of the ingress node at which call number `serial` is placed.
    pub(crate) fn target(&mut self, options: &Options, serial: u64) -> &mut IngressNodeReport {
        let (index, _) = options.target_of(serial);
        while self.targets.len() <= options.more_targets.len() {
            let (_, target) = options.target_of(self.targets.len() as u64);
            self.targets.push(IngressNodeReport { target, offered: 0, answered: 0, failed: 0 });
        }
        &mut self.targets[index]
    }

    pub(crate) fn refused(&self) -> u64 {
        self.busy + self.cancelled + self.not_answered
    }

    pub(crate) fn into_report(self, elapsed_us: u64) -> Report {
        Report {
            elapsed_seconds: elapsed_us as f64 / 1e6,
            offered: self.offered,
            held_back: self.held_back,
            answered: self.answered,
            completed: self.completed,
            busy: self.busy,
            cancelled: self.cancelled,
            not_answered: self.not_answered,
            failed: self.failed,
            failures: self.failures,
            still_open: self.open_callers + self.open_callees,
            retransmissions_sent: self.sent_again,
            retransmissions_seen: self.seen_again,
            failed_over: self.failed_over,
            moved: self.moved,
            rescued: self.rescued,
            dismissed: self.dismissed,
            stale: self.stale,
            failed_ringing: self.failed_ringing,
            failed_answered: self.failed_answered,
            failed_between_ms: self.failed_between.map(|(first, last)| (first / 1000, last / 1000)),
            stray: self.stray,
            max_in_flight: self.max_in_flight,
            setup_us: self.setup.quantiles(),
            post_dial_delay_us: self.ringing.quantiles(),
            callee: self.callee,
            targets: self.targets,
            audio: None,
            calls: self.calls,
        }
    }
}
