//! A call as a node sees it, and the phases that it exports.

use super::*;
use crate::otlp::OtlpOptions;

const ID: CallId = CallId { shard: 3, epoch: 2, call: 42 };

fn now(ms: u64) -> Now {
    Now { mono: Instant::from_micros(1_000_000 + ms * 1_000), wall: Wall(50_000 + ms) }
}

const fn us(ms: u64) -> u64 {
    (50_000 + ms) * 1_000
}

fn queue() -> SpanQueue {
    SpanQueue::new(OtlpOptions { endpoint: "http://127.0.0.1:4317".to_owned(), percent: 100 })
}

/// The exported phases: kind, start and end in milliseconds, and number of events.
fn exported(queue: &SpanQueue) -> Vec<(CallPhaseKind, u64, u64, usize)> {
    let ms = |us: u64| us / 1_000 - 50_000;
    queue
        .waiting
        .drain()
        .into_iter()
        .map(|phase| (phase.what, ms(phase.began_us), ms(phase.ended_us), phase.events.len()))
        .collect()
}

fn trunk(name: &str) -> Arc<str> {
    name.into()
}

fn attempt(number: u32, name: &str) -> TraceNote {
    let to = SourceOrDestination::Trunk(trunk(name));
    TraceNote::Attempt { number, to, plan: None, prefix: "44".into(), forwarded_by: Box::default() }
}

fn row(attempt: u32, code: u16, answered: Option<u64>, ended: u64, is_final: bool) -> Box<CdrRow> {
    let none = || trunk("");
    Box::new(CdrRow {
        call: ID,
        attempt,
        is_final,
        started: Wall(50_000),
        ringing: None,
        answered: answered.map(|ms| Wall(50_000 + ms)),
        ended: Wall(50_000 + ended),
        duration_ms: ended - answered.unwrap_or(ended),
        ingress_trunk: trunk("in"),
        egress_trunk: trunk("out"),
        ingress_account: none(),
        egress_account: none(),
        caller_in: "442071230001".into(),
        called_in: "447700900001".into(),
        caller_out: "442071230001".into(),
        called_out: "447700900001".into(),
        lrn: Arc::default(),
        prefix: "44".into(),
        pdd_ms: None,
        sip_code: code,
        q850: 16,
        ended_by: EndedBy::Caller,
        reason: "bye".into(),
        codec: "PCMA".into(),
        mos: 4.1,
        jitter_ms: 1.0,
        loss_percent: 0.0,
        takeovers: 0,
        ingress_call_id: "leg-a@192.0.2.1".into(),
        egress_call_id: "leg-b".into(),
        deal: None,
        route_choice: None,
        extension: call::record::Extension::default(),
    })
}

fn leg(attempt: u32, name: &str, code: u16) -> LegSpanAttributes {
    LegSpanAttributes { attempt, trunk: trunk(name), code }
}

const fn carried(over: bool) -> CallPhaseKind {
    CallPhaseKind::Carried { over, figures: None }
}

#[test]
fn each_phase_is_exported_at_its_end_with_its_events() {
    let (queue, mut phases) = (queue(), CallPhaseRecorder::new(ID, now(0)));
    phases.decided(
        &queue,
        now(1),
        &TraceNote::Recognised { from: SourceOrDestination::Trunk(trunk("in")), by: IdentificationMethod::Address },
    );
    phases.decided(&queue, now(2), &TraceNote::Planned { attempts: 2, lrn: "447700900999".into(), emergency: false });
    assert_eq!(exported(&queue), [], "nothing is over");
    phases.decided(&queue, now(3), &attempt(1, "alpha"));
    assert_eq!(exported(&queue), [(CallPhaseKind::Routing, 0, 3, 2)]);
    phases.happened(now(9), SpanEvent::Gateway { trunk: trunk("alpha"), fault: GatewayFault::Silent });
    phases.decided(&queue, now(10), &attempt(2, "beta"));
    phases.recorded(&queue, now(10), &CdrOperation::Close(row(1, 408, None, 10, false)));
    assert_eq!(exported(&queue), [(CallPhaseKind::Attempt(leg(1, "alpha", 408)), 3, 10, 1)]);
    phases.recorded(&queue, now(20), &CdrOperation::Open(row(2, 200, Some(20), 20, true)));
    assert_eq!(
        exported(&queue),
        [(CallPhaseKind::Attempt(leg(2, "beta", 200)), 10, 20, 0)],
        "at the answer, not at the end"
    );
    phases.happened(now(30), SpanEvent::Heard(MediaSide::A));
    phases.recorded(&queue, now(95), &CdrOperation::Close(row(2, 200, Some(20), 90, true)));
    phases.gone(&queue, now(9_000).mono);
    let last = exported(&queue);
    assert_eq!(last.len(), 3, "{last:#?}");
    assert_eq!(last[0], (CallPhaseKind::Conversation(leg(2, "out", 200)), 20, 90, 0));
    assert_eq!(last[1], (carried(true), 0, 95, 1));
    let (CallPhaseKind::Call(whole), 0, 90, 0) = &last[2] else { panic!("{last:#?}") };
    assert_eq!((whole.duration_ms, whole.code, &*whole.ingress), (Some(70), 200, "in"));
    assert!(!format!("{last:?}").contains("4477") && !format!("{last:?}").contains("192.0.2"));
}

#[test]
fn taken_over_call_exports_its_root_span_but_not_the_earlier_answer() {
    let summary = |answered: Option<u64>| LiveCallSummary {
        departed_accounts: Vec::new(),
        remaining_account: "".into(),
        id: ID,
        state: "connected",
        destination: None,
        payers: Vec::new(),
        emergency: false,
        caller: "442071230001".into(),
        called: "447700900001".into(),
        transferred_to: None,
        ingress_trunk: trunk("in"),
        egress_trunk: trunk("beta"),
        started: Some(Wall(50_000)),
        answered: answered.map(|ms| Wall(50_000 + ms)),
        seconds: 1,
        codec: Arc::default(),
        attempts: 2,
        ingress_call_id: Arc::default(),
        egress_call_id: Arc::default(),
        ingress_account: Arc::default(),
        egress_account: Arc::default(),
        ingress_user: None,
        egress_user: None,
        caller_out: Arc::default(),
        called_out: Arc::default(),
        recording: None,
    };
    let queue = queue();
    let mut phases = CallPhaseRecorder::taken_over(&summary(Some(20)), now(500), 7, CallTakeoverReason::NodeLost);
    phases.recorded(&queue, now(501), &CdrOperation::Open(row(2, 200, Some(20), 501, true)));
    phases.happened(now(510), SpanEvent::Followed(TakeoverReply::Follows));
    phases.recorded(&queue, now(900), &CdrOperation::Close(row(2, 200, Some(20), 900, true)));
    let last = exported(&queue);
    assert_eq!(last[0], (CallPhaseKind::Conversation(leg(2, "out", 200)), 20, 900, 0), "the attempt is not told again");
    assert_eq!(last[1], (carried(true), 500, 900, 2));
    assert!(matches!(&last[2], (CallPhaseKind::Call(_), 0, 900, 0)) && last.len() == 3, "{last:#?}");

    let mut phases = CallPhaseRecorder::taken_over(&summary(None), now(500), 7, CallTakeoverReason::NodeLost);
    phases.recorded(&queue, now(600), &CdrOperation::Open(row(2, 200, Some(600), 600, true)));
    assert_eq!(
        exported(&queue),
        [(CallPhaseKind::Attempt(leg(2, "beta", 200)), 0, 600, 1)],
        "one that rang is answered here"
    );
    phases.went(&queue, now(700), Some(8));
    phases.recorded(&queue, now(701), &CdrOperation::Close(row(2, 200, Some(600), 701, true)));
    phases.gone(&queue, now(800).mono);
    assert_eq!(exported(&queue), [(carried(false), 500, 700, 1)], "the end is told where the call has gone");

    let mut phases = CallPhaseRecorder::taken_over(&summary(None), now(500), 7, CallTakeoverReason::NodeLost);
    phases.gone(&queue, now(800).mono);
    assert_eq!(
        exported(&queue),
        [(CallPhaseKind::Attempt(leg(0, "beta", 0)), 500, 800, 1), (carried(false), 500, 800, 0)]
    );
}

#[test]
fn unauthenticated_call_is_not_exported_but_a_rejected_call_is() {
    let queue = queue();
    let mut phases = CallPhaseRecorder::new(ID, now(0));
    phases.decided(&queue, now(1), &TraceNote::TurnedAway { code: 401 });
    phases.gone(&queue, now(9_000).mono);
    assert_eq!(exported(&queue), []);
    let mut phases = CallPhaseRecorder::new(ID, now(0));
    phases.decided(
        &queue,
        now(1),
        &TraceNote::Recognised { from: SourceOrDestination::Line("alice".into()), by: IdentificationMethod::Digest },
    );
    phases.recorded(&queue, now(2), &CdrOperation::Close(row(0, 404, None, 2, true)));
    let all = exported(&queue);
    assert!(!format!("{all:?}").contains("alice"), "a line is a person");
    let [
        (CallPhaseKind::Routing, 0, 2, 1),
        (CallPhaseKind::Carried { over: true, .. }, 0, 2, 0),
        (CallPhaseKind::Call(whole), 0, 2, 0),
    ] = &all[..]
    else {
        panic!("{all:#?}")
    };
    assert_eq!((whole.code, whole.duration_ms), (404, None));
}

#[test]
fn excess_events_are_counted_and_codecs_are_exported_by_name() {
    let (queue, mut phases) = (queue(), CallPhaseRecorder::new(ID, now(0)));
    (0..100).for_each(|ms| phases.happened(now(ms), SpanEvent::Heard(MediaSide::B)));
    phases.decided(&queue, now(100), &attempt(1, "alpha"));
    let phase = queue.waiting.drain().pop().expect("told");
    assert_eq!((phase.events.len(), phase.dropped, phase.events[63].at_us), (64, 36, us(63)));
    assert_eq!(["PCMA", "G722", "telephone-event"].map(codec), ["PCMA", "G722", "telephone-event"]);
    assert_eq!(["447700900001", "a447700900001", "a-name-that-is-far-too-long"].map(codec), [""; 3]);
}
