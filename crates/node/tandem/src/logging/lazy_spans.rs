//! Creates a call's span only when a line is logged, instead of for every input ([`switch::calls::span`]). The output
//! is the same.
//!
//! This wrapper forwards everything to the inner subscriber and only adds a span around each event.
//! `Dispatch::downcast_ref` cannot find the inner subscriber, but no code here needs to.

use tracing_core::callsite::Callsite;
use tracing_core::field::{Value, display};
use tracing_core::span::{Attributes, Current, Id, Record};
use tracing_core::subscriber::Interest;
use tracing_core::{Dispatch, Event, Kind, Level, LevelFilter, Metadata, Subscriber};

/// The metadata of a call's span.
static CALL_SPAN_METADATA: Metadata<'static> = tracing_core::metadata! {
    name: "call",
    target: "switch::calls",
    level: Level::ERROR,
    fields: &["call"],
    callsite: &SpanCallsite,
    kind: Kind::SPAN
};

/// The span's callsite. It is never registered or filtered, since every logged line should show its call.
struct SpanCallsite;

impl Callsite for SpanCallsite {
    fn set_interest(&self, _: Interest) {}

    fn metadata(&self) -> &Metadata<'_> {
        &CALL_SPAN_METADATA
    }
}

/// A subscriber that wraps each event in the current call's span.
pub(super) struct LazySpanSubscriber<S>(pub(super) S);

impl<S: Subscriber> LazySpanSubscriber<S> {
    /// Enters the span of the call being processed; `None` if there is none.
    fn enter_span(&self) -> Option<Id> {
        let (fields, call) = (CALL_SPAN_METADATA.fields(), display(switch::calls::span::current_call_id()?));
        let values = [(&fields.field("call")?, Some(&call as &dyn Value))];
        let id = self.0.new_span(&Attributes::new_root(&CALL_SPAN_METADATA, &fields.value_set(&values)));
        self.0.enter(&id);
        Some(id)
    }
}

impl<S: Subscriber> Subscriber for LazySpanSubscriber<S> {
    fn event(&self, event: &Event<'_>) {
        let span = self.enter_span();
        self.0.event(event);
        if let Some(id) = span {
            self.0.exit(&id);
            self.0.try_close(id);
        }
    }

    fn on_register_dispatch(&self, subscriber: &Dispatch) {
        self.0.on_register_dispatch(subscriber);
    }

    fn register_callsite(&self, metadata: &'static Metadata<'static>) -> Interest {
        self.0.register_callsite(metadata)
    }

    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        self.0.enabled(metadata)
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        self.0.max_level_hint()
    }

    fn new_span(&self, span: &Attributes<'_>) -> Id {
        self.0.new_span(span)
    }

    fn record(&self, span: &Id, values: &Record<'_>) {
        self.0.record(span, values);
    }

    fn record_follows_from(&self, span: &Id, follows: &Id) {
        self.0.record_follows_from(span, follows);
    }

    fn event_enabled(&self, event: &Event<'_>) -> bool {
        self.0.event_enabled(event)
    }

    fn enter(&self, span: &Id) {
        self.0.enter(span);
    }

    fn exit(&self, span: &Id) {
        self.0.exit(span);
    }

    fn clone_span(&self, id: &Id) -> Id {
        self.0.clone_span(id)
    }

    fn try_close(&self, id: Id) -> bool {
        self.0.try_close(id)
    }

    fn current_span(&self) -> Current {
        self.0.current_span()
    }
}

#[cfg(test)]
mod tests;
