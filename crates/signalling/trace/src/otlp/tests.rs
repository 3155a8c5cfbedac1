//! Ids, a full queue, and what it costs.

use super::phases::CallPhaseKind;
use super::*;
use crate::{CallTrace, NodeTracer};
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceResponse;
use opentelemetry_proto::tonic::collector::trace::v1::trace_service_server::{TraceService, TraceServiceServer};
use primitives::clock::Now;
use sip::{Flow, Transport};
use std::collections::HashSet;
use std::hint::black_box;
use std::sync::atomic::{AtomicUsize, Ordering};
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;
use tonic::{Request, Response};

fn id(call: u64) -> CallId {
    CallId { shard: 0x3ff, epoch: 7, call }
}

fn options(percent: u8) -> OtlpOptions {
    OtlpOptions { endpoint: "http://127.0.0.1:4317".to_owned(), percent }
}

fn phase(call: u64, what: CallPhaseKind) -> CompletedCallPhase {
    CompletedCallPhase { id: id(call), began_us: 1, ended_us: 2, what, events: Vec::new(), dropped: 0 }
}

#[test]
fn a_queue_that_is_full_drops_and_never_waits() {
    let queue = SpanQueue::new(options(100));
    (0..2 * OTLP_QUEUE_CAPACITY as u64).for_each(|call| queue.offer(phase(call, CallPhaseKind::Routing)));
    let kept: Vec<u64> = queue.waiting.drain().iter().map(|one| one.id.call).collect();
    assert_eq!(kept, (0..OTLP_QUEUE_CAPACITY as u64).collect::<Vec<_>>());
}

#[test]
fn otlp_samples_the_same_calls_as_hep() {
    let queue = SpanQueue::new(options(30));
    assert!((0..200).all(|call| queue.wants(id(call)) == is_chosen(id(call), 30)));
    assert_eq!((0..200).filter(|call| queue.wants(id(*call))).count(), 60);
}

#[test]
fn nodes_share_trace_and_root_ids_but_have_their_own_span_ids() {
    let carried = || CallPhaseKind::Carried { over: true, figures: None };
    let spans = |number: NodeId, call: u64, what: CallPhaseKind| {
        let origin = SpanOriginNode { node: format!("n{number}"), site: "lab".to_owned(), number };
        let batch = span::batch(&origin, &[phase(call, what)], &|node| node.to_string());
        batch.scope_spans[0].spans[0].clone()
    };
    let [one, two] = [1, 2].map(|number| spans(number, 42, CallPhaseKind::Routing));
    assert_eq!((&one.trace_id, &one.span_id, &one.parent_span_id), (&two.trace_id, &two.span_id, &two.parent_span_id));
    assert_eq!(one.trace_id, *b"td\x03\xff\0\0\0\x07\0\0\0\0\0\0\0\x2a");
    let [one, two] = [1, 2].map(|number| spans(number, 42, carried()));
    assert_ne!(one.span_id, two.span_id);
    assert_eq!(one.parent_span_id, two.parent_span_id);
    let leg = |attempt| phases::LegSpanAttributes { attempt, trunk: "t".into(), code: 200 };
    let whats =
        (1..=12).flat_map(|attempt| [CallPhaseKind::Attempt(leg(attempt)), CallPhaseKind::Conversation(leg(attempt))]);
    let all: Vec<Vec<u8>> = whats
        .chain([CallPhaseKind::Routing, carried()])
        .map(|what| spans(1, 42, what).span_id)
        .chain([one.parent_span_id])
        .collect();
    assert_eq!(all.iter().collect::<HashSet<_>>().len(), all.len());
    assert!(all.iter().all(|id| id.len() == 8 && id.iter().any(|byte| *byte != 0)));
}

#[test]
fn a_batch_is_retried_where_that_may_help_and_when_the_collector_asks() {
    let plain = |code| again(&Status::new(code, "no"));
    for code in [Code::Unavailable, Code::Cancelled, Code::DeadlineExceeded, Code::Aborted, Code::OutOfRange] {
        assert_eq!(plain(code), Some(None), "{code:?}");
    }
    for code in [Code::InvalidArgument, Code::Unauthenticated, Code::Unimplemented, Code::ResourceExhausted] {
        assert_eq!(plain(code), None, "{code:?}");
    }
    let pause = Duration::from_secs(7);
    let mut details = tonic_types::ErrorDetails::new();
    details.set_retry_info(Some(pause));
    let full = Status::with_error_details(Code::ResourceExhausted, "full", details);
    assert_eq!(again(&full), Some(Some(pause)));
}

/// A collector that counts.
#[derive(Clone, Default)]
struct Counter(Arc<AtomicUsize>);

#[tonic::async_trait]
impl TraceService for Counter {
    async fn export(
        &self,
        request: Request<ExportTraceServiceRequest>,
    ) -> Result<Response<ExportTraceServiceResponse>, Status> {
        let batches = request.into_inner().resource_spans;
        let spans = batches.iter().flat_map(|batch| &batch.scope_spans).map(|scope| scope.spans.len());
        self.0.fetch_add(spans.sum(), Ordering::Relaxed);
        Ok(Response::new(ExportTraceServiceResponse::default()))
    }
}

#[tokio::test]
async fn queued_spans_are_flushed_at_shutdown() {
    const SPANS: usize = MAX_BATCH_SPANS + 20;
    let listener = tokio::net::TcpListener::bind(("127.0.0.1", 0)).await.expect("a port");
    let endpoint = format!("http://{}", listener.local_addr().expect("bound"));
    let counter = Counter::default();
    let service = TraceServiceServer::new(counter.clone());
    let serving = Server::builder().add_service(service).serve_with_incoming(TcpIncoming::from(listener));
    let serving = tokio::spawn(serving);
    let queue = SpanQueue::new(OtlpOptions { endpoint, percent: 100 });
    let origin = SpanOriginNode { node: "n1".to_owned(), site: "lab".to_owned(), number: 1 };
    let collector = OtlpCollectorClient::new(&queue.options, origin).expect("an address");
    (0..SPANS as u64).for_each(|call| queue.offer(phase(call, CallPhaseKind::Routing)));
    let mut waiting = queue.waiting.take().await;
    let (end, ended) = oneshot::channel();
    end.send(()).expect("it is heard");
    timeout(OTLP_BATCH_FILL_TIMEOUT, export(collector, &|node| node.to_string(), waiting.receiver(), ended))
        .await
        .expect("at once");
    assert_eq!(counter.0.load(Ordering::Relaxed), SPANS);
    serving.abort();
}

/// Nanoseconds that the notes of one call take, with so many messages.
fn cost(traces: &NodeTracer, calls: u64) -> u128 {
    let address = std::net::SocketAddr::from(([192, 0, 2, 1], 5060));
    let flow = Flow::new(Transport::Udp, address, address);
    let bytes = bytes::Bytes::from_static(
        b"INVITE sip:x@h SIP/2.0\r\nVia: SIP/2.0/UDP h;branch=z9hG4bKx\r\nFrom: <sip:a@h>;tag=1\r\nTo: <sip:b@h>\r\n\
          Call-ID: c\r\nCSeq: 1 INVITE\r\nMax-Forwards: 70\r\nContact: <sip:a@h>\r\nContent-Length: 0\r\n\r\n",
    );
    let began = std::time::Instant::now();
    for call in 0..calls {
        let mut trace = CallTrace::default();
        for _ in 0..12 {
            traces.received(id(call), &mut trace, Now::default(), black_box(&bytes), &flow);
        }
        traces.over(id(call), &mut trace, Now::default().mono);
    }
    began.elapsed().as_nanos() / u128::from(calls)
}

#[test]
#[ignore = "it measures; `cargo test --release -p trace figure_tracing -- --ignored --nocapture`"]
#[allow(clippy::print_stdout, reason = "what it measures is for whoever runs it")]
fn figure_tracing_cost_per_call() {
    let none = crate::RetentionOptions { messages: 0, ..crate::RetentionOptions::default() };
    for (name, percent) in [("without", None), ("not chosen", Some(0)), ("chosen", Some(100))] {
        let queue = percent.map(|percent| SpanQueue::new(options(percent)));
        let traces = NodeTracer::new(none, None, queue);
        let least = (0..5).map(|_| cost(&traces, 50_000)).min().unwrap_or_default();
        println!("{name}: {least} ns a call of 12 messages");
    }
}
