//! Attributes log lines to calls: every line logged while a call processes an input (a turn) is in that call's span.
//!
//! With a generic subscriber, each call has one span, created in its first turn and entered in every turn. Entering a
//! span touches cold memory several times per turn, although few turns log anything. A subscriber that calls
//! [`use_lazy_spans`] instead queries [`current_call_id`] for each line and creates the span on demand.

use ::call::CallId;
use std::cell::Cell;
use std::sync::atomic::{AtomicBool, Ordering};
use tracing::Span;
use tracing::span::Entered;

thread_local! {
    static CURRENT_CALL: Cell<Option<CallId>> = const { Cell::new(None) };
}
static USES_LAZY_SPANS: AtomicBool = AtomicBool::new(false);

/// Disables per-call tracing spans, because this process's `tracing` subscriber creates a span for each log line
/// itself.
pub fn use_lazy_spans() {
    USES_LAZY_SPANS.store(true, Ordering::Relaxed);
}

/// The ID of the call whose input this thread is processing. Always `None` unless per-call tracing spans are disabled.
#[must_use]
pub fn current_call_id() -> Option<CallId> {
    CURRENT_CALL.get()
}

/// A call's root span. It has error level, so that it is enabled whenever any logging is.
fn root_span(id: CallId) -> Span {
    tracing::error_span!(parent: None, "call", call = %id)
}

/// Marks the current thread as processing a call, until dropped.
#[derive(Debug)]
pub struct CurrentCallGuard {
    previous_call: Option<CallId>,
}

impl CurrentCallGuard {
    /// Marks this thread as processing the call.
    #[must_use]
    pub fn enter_call(id: CallId) -> Self {
        Self { previous_call: CURRENT_CALL.replace(Some(id)) }
    }
}

impl Drop for CurrentCallGuard {
    fn drop(&mut self) {
        CURRENT_CALL.set(self.previous_call);
    }
}

/// A guard that attributes log lines to a call while it processes one input, through either its span or a thread-local
/// call ID.
#[expect(dead_code, reason = "what is in it ends as it is dropped")]
pub(super) enum CallLogScope<'a> {
    Span(Entered<'a>),
    Named(CurrentCallGuard),
}

/// Enters a call's logging context. `span` caches its span, if it has one.
pub(super) fn enter_log_scope(span: &mut Option<Span>, id: CallId) -> CallLogScope<'_> {
    if USES_LAZY_SPANS.load(Ordering::Relaxed) {
        return CallLogScope::Named(CurrentCallGuard::enter_call(id));
    }
    CallLogScope::Span(span.get_or_insert_with(|| root_span(id)).enter())
}
