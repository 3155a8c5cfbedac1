//! Hands what happens to calls and registrations to the event log. While nothing subscribes to events, each report
//! costs one atomic load.

use ::call::record::CdrRow;
use parking_lot::Mutex;
use primitives::clock::Wall;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// The most reports that may wait for the event log. Further ones are dropped and counted.
const MAX_QUEUED_EVENT_REPORTS: usize = 50_000;

/// A call or registration event on this node, queued for the event log.
#[derive(Debug)]
pub enum EventReport {
    /// A call was sent to a destination. The row's `caller_out` is empty if the number is withheld from the callee.
    Offered(Box<CdrRow>),
    /// A call was answered, or an answered call was transferred or taken over.
    Answered(Box<CdrRow>),
    /// An action of this call ended at this time.
    Action(::call::CallId, Box<proto::CallAction>, Wall),
    /// A binding of an address of record was added or lost.
    Binding {
        /// The address of record.
        aor: Arc<str>,
        /// The contact, and what happened to it.
        change: BindingChange,
        /// When the binding was added or lost.
        at: Wall,
    },
}

pub use ::registrar::Effect as BindingChange;

/// The queue between call processing and the event log.
#[derive(Default)]
pub struct EventFeed {
    /// Whether anything subscribes to events, so that reports must be queued. The event log sets this flag.
    pub is_on: Arc<AtomicBool>,
    waiting: Mutex<Vec<EventReport>>,
}

impl EventFeed {
    /// Queues the reports that the closure `reports` returns. The closure runs only if anything subscribes to events.
    pub(crate) fn queue_reports<R: IntoIterator<Item = EventReport>>(&self, reports: impl FnOnce() -> R) {
        if !self.is_on.load(Ordering::Relaxed) {
            return;
        }
        for report in reports() {
            let mut waiting = self.waiting.lock();
            if waiting.len() < MAX_QUEUED_EVENT_REPORTS {
                waiting.push(report);
            } else {
                metrics::counter!("tandem_queue_full_total", "queue" => "events").increment(1);
            }
        }
    }

    /// The number of waiting reports.
    #[must_use]
    pub fn queued_count(&self) -> usize {
        self.waiting.lock().len()
    }

    /// Removes and returns the waiting reports, oldest first.
    #[must_use]
    pub fn take_reports(&self) -> Vec<EventReport> {
        std::mem::take(&mut self.waiting.lock())
    }
}
