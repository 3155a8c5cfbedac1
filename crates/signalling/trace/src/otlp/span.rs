//! Converts phases to OTLP spans. All IDs derive from the call ID, so spans from several nodes form one trace with the
//! same parent.

use super::phases::{
    CallPhaseKind, CallSpanAttributes, CompletedCallPhase, LegSpanAttributes, SpanEvent, TimedSpanEvent,
};
use crate::entry::{CallTakeoverReason, GatewayFault, MessageDirection, TakeoverReply};
use call::CallId;
use call::effect::MediaSide;
use call::input::MediaStats;
use call::note::IdentificationMethod;
use call::record::EndedBy;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::common::v1::{AnyValue, InstrumentationScope, KeyValue};
use opentelemetry_proto::tonic::resource::v1::Resource;
use opentelemetry_proto::tonic::trace::v1::span::SpanKind;
use opentelemetry_proto::tonic::trace::v1::status::StatusCode;
use opentelemetry_proto::tonic::trace::v1::{ResourceSpans, ScopeSpans, Span, Status, span};
use placement::NodeId;
use primitives::splitmix::mix;

/// The W3C Trace Context flag that marks a trace as sampled.
const SAMPLED_FLAG: u32 = 1;
/// The lowest status code that counts as our failure rather than the callee's response.
const MIN_SPAN_ERROR_SIP_CODE: u16 = 500;

/// The key of the root span of a call. In a span key, the upper 32 bits are the kind, the lower 32 a counter.
const ROOT_SPAN_KEY: u64 = 0;
const ROUTING_SPAN_KEY: u64 = 1 << 32;
const ATTEMPT_SPAN_KEY: u64 = 2 << 32;
const CONVERSATION_SPAN_KEY: u64 = 3 << 32;
const CALL_ON_NODE_SPAN_KEY: u64 = 4 << 32;

/// The node that the spans come from.
#[derive(Clone, Debug)]
pub struct SpanOriginNode {
    /// The node name.
    pub node: String,
    /// The site name.
    pub site: String,
    /// The node ID.
    pub number: NodeId,
}

/// Converts a batch of phases to OTLP spans. `name_of` resolves node names.
pub(super) fn batch(
    origin: &SpanOriginNode,
    phases: &[CompletedCallPhase],
    name_of: &dyn Fn(NodeId) -> String,
) -> ResourceSpans {
    let version = env!("CARGO_PKG_VERSION");
    let attributes = vec![
        text("service.name", "tandem"),
        text("service.version", version),
        text("service.instance.id", &origin.node),
        text("tandem.node", &origin.node),
        text("tandem.site", &origin.site),
    ];
    let scope = InstrumentationScope { name: "tandem".to_owned(), version: version.to_owned(), ..Default::default() };
    let spans = phases.iter().map(|phase| span(origin, phase, name_of)).collect();
    ResourceSpans {
        resource: Some(Resource { attributes, ..Default::default() }),
        scope_spans: vec![ScopeSpans { scope: Some(scope), spans, ..Default::default() }],
        ..Default::default()
    }
}

fn span(origin: &SpanOriginNode, phase: &CompletedCallPhase, name_of: &dyn Fn(NodeId) -> String) -> Span {
    let CompletedCallPhase { id, began_us, ended_us, what, events, dropped } = phase;
    let (name, which, kind) = match what {
        CallPhaseKind::Call(_) => ("call", ROOT_SPAN_KEY, SpanKind::Server),
        CallPhaseKind::Routing => ("routing", ROUTING_SPAN_KEY, SpanKind::Internal),
        CallPhaseKind::Attempt(leg) => ("attempt", ATTEMPT_SPAN_KEY | u64::from(leg.attempt), SpanKind::Client),
        CallPhaseKind::Conversation(leg) => {
            ("conversation", CONVERSATION_SPAN_KEY | u64::from(leg.attempt), SpanKind::Internal)
        }
        // A node may have the same call more than once.
        CallPhaseKind::Carried { .. } => {
            ("carried", CALL_ON_NODE_SPAN_KEY ^ mix(origin.number) ^ began_us, SpanKind::Internal)
        }
    };
    let parent = if which == ROOT_SPAN_KEY { Vec::new() } else { span_id(*id, ROOT_SPAN_KEY).to_vec() };
    let mut attributes = vec![text("call.id", &id.to_string())];
    let code = describe(what, &mut attributes);
    let is_error = match what {
        CallPhaseKind::Attempt(_) => !(200..300).contains(&code),
        CallPhaseKind::Call(_) => code >= MIN_SPAN_ERROR_SIP_CODE,
        CallPhaseKind::Routing | CallPhaseKind::Conversation(_) | CallPhaseKind::Carried { .. } => false,
    };
    let status = is_error.then(|| Status { code: StatusCode::Error.into(), ..Status::default() });
    Span {
        trace_id: trace_id(*id).to_vec(),
        span_id: span_id(*id, which).to_vec(),
        parent_span_id: parent,
        flags: SAMPLED_FLAG,
        name: name.to_owned(),
        kind: kind.into(),
        start_time_unix_nano: began_us.saturating_mul(1_000),
        end_time_unix_nano: ended_us.saturating_mul(1_000),
        attributes,
        events: events.iter().map(|event| event_of(event, name_of)).collect(),
        dropped_events_count: *dropped,
        status,
        ..Span::default()
    }
}

/// Appends a phase's attributes. Returns its final SIP status, or 0 if it has none.
fn describe(what: &CallPhaseKind, attributes: &mut Vec<KeyValue>) -> u16 {
    match what {
        CallPhaseKind::Routing => 0,
        CallPhaseKind::Attempt(leg) | CallPhaseKind::Conversation(leg) => {
            let LegSpanAttributes { attempt, trunk, code } = leg;
            attributes.extend([count("attempt", (*attempt).into()), text("trunk", trunk)]);
            attributes.extend((*code > 0).then(|| count("sip.code", (*code).into())));
            *code
        }
        CallPhaseKind::Carried { over, figures } => {
            attributes.push(flag("call.ended", *over));
            attributes.extend(figures.iter().flat_map(|figures| sides(figures)));
            0
        }
        CallPhaseKind::Call(whole) => {
            describe_whole(whole, attributes);
            whole.code
        }
    }
}

fn describe_whole(whole: &CallSpanAttributes, attributes: &mut Vec<KeyValue>) {
    attributes.extend([
        text("trunk.ingress", &whole.ingress),
        text("trunk.egress", &whole.egress),
        count("attempt", whole.attempt.into()),
        count("sip.code", whole.code.into()),
        count("q850.cause", whole.q850.into()),
        text("call.ended_by", ended_by(whole.ended_by)),
        text("call.reason", &whole.reason),
        count("call.takeovers", whole.takeovers.into()),
    ]);
    attributes.extend(whole.pdd_ms.map(|pdd| count("call.pdd_ms", pdd)));
    let Some(duration) = whole.duration_ms else { return };
    attributes.extend([
        count("call.duration_ms", duration),
        text("media.codec", &whole.codec),
        figure("media.mos", whole.mos),
        figure("media.jitter_ms", whole.jitter_ms),
        figure("media.loss_percent", whole.loss_percent),
    ]);
}

fn sides(stats: &MediaStats) -> impl Iterator<Item = KeyValue> {
    let side = |name: &str, which: MediaSide| {
        let side = stats.side_stats(which);
        [
            count(&format!("media.{name}.packets"), side.packets),
            count(&format!("media.{name}.lost"), side.lost),
            figure(&format!("media.{name}.jitter_ms"), side.jitter_ms),
            figure(&format!("media.{name}.mos"), stats.mos_including_gaps(which)),
            count(&format!("media.{name}.silent_ms"), u64::from(side.silent_ms)),
        ]
    };
    side("a", MediaSide::A).into_iter().chain(side("b", MediaSide::B))
}

fn event_of(event: &TimedSpanEvent, name_of: &dyn Fn(NodeId) -> String) -> span::Event {
    let node = |key: &str, node: NodeId| text(key, &name_of(node));
    let (name, attributes) = match &event.happened {
        SpanEvent::Message { way, method, code } => {
            let mut attributes = vec![text("way", way_of(*way)), text("sip.method", method.token())];
            attributes.extend(code.map(|code| count("sip.code", code.into())));
            ("message", attributes)
        }
        SpanEvent::Recognised { trunk, by } => ("recognised", vec![text("trunk", trunk), text("by", by_of(*by))]),
        SpanEvent::TurnedAway { code } => ("turned away", vec![count("sip.code", (*code).into())]),
        SpanEvent::Planned { attempts, emergency } => {
            ("planned", vec![count("attempts", (*attempts).into()), flag("emergency", *emergency)])
        }
        SpanEvent::Calling { attempt } => ("calling", vec![count("attempt", (*attempt).into())]),
        SpanEvent::Gateway { trunk, fault } => ("gateway", vec![text("trunk", trunk), text("fault", fault_of(*fault))]),
        SpanEvent::Heard(side) => ("heard", vec![text("side", side_of(*side))]),
        SpanEvent::Came { from, why } => ("taken over", vec![node("from", *from), text("why", why_of(*why))]),
        SpanEvent::Went { to } => ("gone", to.iter().map(|to| node("to", *to)).collect()),
        SpanEvent::Followed(reply) => ("asked to follow", vec![text("said", reply_of(*reply))]),
    };
    let time_unix_nano = event.at_us.saturating_mul(1_000);
    span::Event { time_unix_nano, name: name.to_owned(), attributes, ..span::Event::default() }
}

/// A call's trace ID. The random part of the call ID comes last, where samplers expect it (W3C Trace Context, level 2).
pub(super) fn trace_id(id: CallId) -> [u8; 16] {
    let [s0, s1] = id.shard.to_be_bytes();
    let [e0, e1, e2, e3] = id.epoch.to_be_bytes();
    let [c0, c1, c2, c3, c4, c5, c6, c7] = id.call.to_be_bytes();
    [b't', b'd', s0, s1, e0, e1, e2, e3, c0, c1, c2, c3, c4, c5, c6, c7]
}

/// The ID of one of a call's spans. Never zero, which is invalid.
fn span_id(id: CallId, which: u64) -> [u8; 8] {
    mix(id.call ^ mix(which)).max(1).to_be_bytes()
}

fn attribute(key: &str, value: Value) -> KeyValue {
    KeyValue { key: key.to_owned(), value: Some(AnyValue { value: Some(value) }), ..KeyValue::default() }
}

fn text(key: &str, value: &str) -> KeyValue {
    attribute(key, Value::StringValue(value.to_owned()))
}

fn count(key: &str, value: u64) -> KeyValue {
    attribute(key, Value::IntValue(i64::try_from(value).unwrap_or(i64::MAX)))
}

fn figure(key: &str, value: f32) -> KeyValue {
    attribute(key, Value::DoubleValue(value.into()))
}

fn flag(key: &str, value: bool) -> KeyValue {
    attribute(key, Value::BoolValue(value))
}

const fn way_of(way: MessageDirection) -> &'static str {
    match way {
        MessageDirection::In => "in",
        MessageDirection::Out => "out",
        MessageDirection::Unsent => "unsent",
    }
}

const fn by_of(by: IdentificationMethod) -> &'static str {
    match by {
        IdentificationMethod::Address => "address",
        IdentificationMethod::TechPrefix => "tech_prefix",
        IdentificationMethod::Digest => "digest",
        IdentificationMethod::Certificate => "certificate",
        IdentificationMethod::Api => "api",
    }
}

const fn ended_by(by: EndedBy) -> &'static str {
    match by {
        EndedBy::Caller => "caller",
        EndedBy::Callee => "callee",
        EndedBy::Switch => "switch",
    }
}

const fn fault_of(fault: GatewayFault) -> &'static str {
    match fault {
        GatewayFault::Unavailable(_) => "unavailable",
        GatewayFault::Silent => "silent",
        GatewayFault::Unreachable | GatewayFault::Tls(_) => "unreachable",
    }
}

const fn side_of(side: MediaSide) -> &'static str {
    match side {
        MediaSide::A => "a",
        MediaSide::B => "b",
    }
}

const fn why_of(why: CallTakeoverReason) -> &'static str {
    match why {
        CallTakeoverReason::NodeLost => "node_lost",
        CallTakeoverReason::Drain => "drain",
    }
}

const fn reply_of(reply: TakeoverReply) -> &'static str {
    match reply {
        TakeoverReply::Follows => "yes",
        TakeoverReply::Busy => "not_now",
        TakeoverReply::Silent => "nothing",
        TakeoverReply::Refuses => "no",
    }
}
