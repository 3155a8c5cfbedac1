//! Exports sampled call traces to an OpenTelemetry collector over OTLP/gRPC. Each node sends a span as soon as a phase
//! ends ([`phases`]). All IDs derive from the call ID ([`span`]), so several nodes' spans form one trace without
//! coordination.
//!
//! No call waits for it: spans that overflow the queue or are rejected are dropped and counted. Spans contain no phone
//! numbers, addresses or SIP user names.

mod phases;
mod span;

use crate::export_queue::ExportQueue;
use crate::sample::is_chosen;
use call::CallId;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::collector::trace::v1::trace_service_client::TraceServiceClient;
use phases::CompletedCallPhase;
pub(crate) use phases::{CallPhaseRecorder, SpanEvent};
use placement::NodeId;
use ractor::{Actor, ActorCell, ActorProcessingErr, ActorRef, SpawnErr};
pub use span::SpanOriginNode;
use std::sync::Arc;
use std::time::Duration;
use supervise::AbortOnDropTask;
use tokio::sync::mpsc::Receiver;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status};
use tonic_types::StatusExt as _;

/// The capacity of the OTLP export queue, in spans.
const OTLP_QUEUE_CAPACITY: usize = 4_096;
/// Maximum spans per request.
const MAX_BATCH_SPANS: usize = 512;
/// Maximum time to wait for a batch to fill.
const OTLP_BATCH_FILL_TIMEOUT: Duration = Duration::from_secs(1);
/// Connect timeout.
const OTLP_CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Response timeout.
const OTLP_RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// Retry delays for a batch, unless the collector specifies its own. After the last retry the batch is dropped.
const OTLP_RETRY_DELAYS: [Duration; 3] = [Duration::from_secs(1), Duration::from_secs(2), Duration::from_secs(4)];
/// Upper bound on a retry delay requested by the collector.
const MAX_OTLP_RETRY_DELAY: Duration = Duration::from_secs(30);
/// TCP keepalive time, to detect a firewall that has dropped an idle connection.
const OTLP_TCP_KEEPALIVE: Duration = Duration::from_secs(30);
/// How long shutdown waits for unsent spans.
const OTLP_SHUTDOWN_FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// The OTLP settings.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OtlpOptions {
    /// The collector's gRPC endpoint, as `http://host:port`.
    pub endpoint: String,
    /// Percentage of calls traced, 0 to 100. Every node samples the same calls.
    pub percent: u8,
}

/// The span queue that calls write to.
#[derive(Clone)]
pub struct SpanQueue {
    options: OtlpOptions,
    waiting: ExportQueue<CompletedCallPhase>,
}

impl SpanQueue {
    /// Creates a queue for the collector in `options`.
    #[must_use]
    pub fn new(options: OtlpOptions) -> Self {
        Self { options, waiting: ExportQueue::new(OTLP_QUEUE_CAPACITY) }
    }

    /// Whether a call is sampled.
    pub(crate) fn wants(&self, id: CallId) -> bool {
        is_chosen(id, self.options.percent)
    }

    /// Queues a completed phase of a call for export as a span, or drops it if the queue is full.
    fn offer(&self, phase: CompletedCallPhase) {
        if !self.waiting.put(phase) {
            metrics::counter!("tandem_queue_full_total", "queue" => "otlp").increment(1);
        }
    }
}

/// The actor that exports queued spans.
struct OtlpExporter;

/// Reports that the export task has ended.
struct ExportTaskExit(String);

/// The export task and its shutdown signal.
struct ExportTask {
    task: AbortOnDropTask,
    end: Option<oneshot::Sender<()>>,
}

/// Starts the actor that exports queued spans on behalf of `origin`. `name_of` resolves node names.
///
/// # Errors
/// Returns ractor's error if the actor fails to start.
pub async fn spawn(
    queue: SpanQueue,
    origin: SpanOriginNode,
    name_of: Arc<NodeNameLookup>,
    supervisor: ActorCell,
) -> Result<ActorCell, SpawnErr> {
    let (actor, _) = Actor::spawn_linked(None, OtlpExporter, (queue, origin, name_of), supervisor).await?;
    Ok(actor.get_cell())
}

impl Actor for OtlpExporter {
    type Msg = ExportTaskExit;
    type State = ExportTask;
    type Arguments = (SpanQueue, SpanOriginNode, Arc<NodeNameLookup>);

    async fn pre_start(
        &self,
        myself: ActorRef<ExportTaskExit>,
        (queue, origin, name_of): Self::Arguments,
    ) -> Result<Self::State, ActorProcessingErr> {
        let collector = OtlpCollectorClient::new(&queue.options, origin)?;
        let (end, ended) = oneshot::channel();
        let exporting = async move {
            let mut held = queue.waiting.take().await;
            export(collector, &*name_of, held.receiver(), ended).await;
            "the queue is closed".to_owned()
        };
        let task = AbortOnDropTask::spawn(exporting, move |why| drop(myself.cast(ExportTaskExit(why))));
        Ok(ExportTask { task, end: Some(end) })
    }

    async fn handle(
        &self,
        _: ActorRef<ExportTaskExit>,
        ExportTaskExit(why): ExportTaskExit,
        _: &mut ExportTask,
    ) -> Result<(), ActorProcessingErr> {
        Err(why.into())
    }

    async fn post_stop(
        &self,
        _: ActorRef<ExportTaskExit>,
        exporting: &mut ExportTask,
    ) -> Result<(), ActorProcessingErr> {
        // Flush the spans of the calls that have just ended.
        let _ = exporting.end.take().map(|end| end.send(()));
        if timeout(OTLP_SHUTDOWN_FLUSH_TIMEOUT, exporting.task.ended()).await.is_err() {
            exporting.task.stop().await;
        }
        Ok(())
    }
}

/// Maps a node ID to its name.
pub type NodeNameLookup = dyn Fn(NodeId) -> String + Send + Sync;

/// Exports batches until shutdown or until the queue closes, then flushes the rest.
async fn export(
    mut collector: OtlpCollectorClient,
    name_of: &NodeNameLookup,
    waiting: &mut Receiver<CompletedCallPhase>,
    mut ended: oneshot::Receiver<()>,
) {
    let mut phases = Vec::with_capacity(MAX_BATCH_SPANS);
    loop {
        let goes_on = tokio::select! {
            goes_on = gather(waiting, &mut phases) => goes_on,
            _ = &mut ended => false,
        };
        while !goes_on && phases.len() < OTLP_QUEUE_CAPACITY {
            match waiting.try_recv() {
                Ok(phase) => phases.push(phase),
                Err(_) => break,
            }
        }
        if !phases.is_empty() {
            collector.send(&phases, name_of).await;
        }
        phases.clear();
        if !goes_on {
            return;
        }
    }
}

/// Collects a batch to export: waits for one completed call phase, then briefly for more. Returns `false` if the queue
/// is closed.
async fn gather(waiting: &mut Receiver<CompletedCallPhase>, phases: &mut Vec<CompletedCallPhase>) -> bool {
    if waiting.recv_many(phases, MAX_BATCH_SPANS).await == 0 {
        return false;
    }
    let until = Instant::now() + OTLP_BATCH_FILL_TIMEOUT;
    while phases.len() < MAX_BATCH_SPANS {
        match timeout_at(until, waiting.recv_many(phases, MAX_BATCH_SPANS - phases.len())).await {
            Ok(0) | Err(_) => break,
            Ok(_) => {}
        }
    }
    true
}

/// The gRPC client for the collector.
struct OtlpCollectorClient {
    client: TraceServiceClient<Channel>,
    endpoint: Endpoint,
    origin: SpanOriginNode,
    /// The last request failed, and that was logged.
    is_away: bool,
}

impl OtlpCollectorClient {
    /// Creates a client that connects on first use.
    fn new(options: &OtlpOptions, origin: SpanOriginNode) -> Result<Self, tonic::transport::Error> {
        let endpoint = Endpoint::from_shared(options.endpoint.clone())?
            .connect_timeout(OTLP_CONNECT_TIMEOUT)
            .timeout(OTLP_RESPONSE_TIMEOUT)
            .tcp_keepalive(Some(OTLP_TCP_KEEPALIVE));
        let client = TraceServiceClient::new(endpoint.connect_lazy());
        Ok(Self { client, endpoint, origin, is_away: false })
    }

    /// Sends a batch and counts sent and failed spans.
    async fn send(&mut self, phases: &[CompletedCallPhase], name_of: &NodeNameLookup) {
        let spans = span::batch(&self.origin, phases, name_of);
        let request = ExportTraceServiceRequest { resource_spans: vec![spans] };
        let all = phases.len() as u64;
        let refused = match self.try_send(request).await {
            Ok(refused) => {
                if std::mem::take(&mut self.is_away) {
                    tracing::info!(collector = %self.endpoint.uri(), "otlp: the collector accepts spans again");
                }
                refused.min(all)
            }
            Err(status) => {
                if !std::mem::replace(&mut self.is_away, true) {
                    let (code, message) = (status.code(), status.message());
                    tracing::warn!(collector = %self.endpoint.uri(), ?code, message, "otlp: failed to send spans to the collector");
                }
                all
            }
        };
        metrics::counter!("tandem_otlp_spans_total", "result" => "sent").increment(all - refused);
        metrics::counter!("tandem_otlp_spans_total", "result" => "failed").increment(refused);
    }

    /// Sends a request with retries. Returns the number of spans that the collector rejected.
    async fn try_send(&mut self, request: ExportTraceServiceRequest) -> Result<u64, Status> {
        let mut pauses = OTLP_RETRY_DELAYS.iter();
        loop {
            match self.client.export(request.clone()).await {
                Ok(response) => {
                    let refused = response.into_inner().partial_success.map_or(0, |partial| partial.rejected_spans);
                    return Ok(u64::try_from(refused).unwrap_or_default());
                }
                Err(status) => {
                    if is_mute(&status) {
                        // The network may have silently dropped the connection. A new one is free until first used.
                        self.client = TraceServiceClient::new(self.endpoint.connect_lazy());
                    }
                    match (again(&status), pauses.next()) {
                        (Some(asked), Some(usual)) => sleep(asked.unwrap_or(*usual).min(MAX_OTLP_RETRY_DELAY)).await,
                        (_, _) => return Err(status),
                    }
                }
            }
        }
    }
}

/// Whether the request timed out. tonic reports its own timeout as cancelled.
fn is_mute(status: &Status) -> bool {
    matches!(status.code(), Code::Cancelled | Code::DeadlineExceeded)
}

/// Whether a batch may be sent again (OTLP specification, "Failures"), and the pause that the collector asks for.
fn again(status: &Status) -> Option<Option<Duration>> {
    let pause = status.get_details_retry_info().and_then(|info| info.retry_delay);
    match status.code() {
        Code::Unavailable | Code::Cancelled | Code::DeadlineExceeded => Some(pause),
        Code::Aborted | Code::OutOfRange | Code::DataLoss => Some(pause),
        // Retryable only if the collector specifies a delay.
        Code::ResourceExhausted => pause.map(Some),
        Code::Ok | Code::Unknown | Code::InvalidArgument | Code::NotFound | Code::AlreadyExists => None,
        Code::PermissionDenied | Code::Unauthenticated | Code::FailedPrecondition | Code::Unimplemented => None,
        Code::Internal => None,
    }
}

#[cfg(test)]
mod tests;
