//! Exports sampled call traces to an OpenTelemetry collector over OTLP/gRPC. Each node sends a span as soon as a phase
//! ends ([`phases`]). All IDs derive from the call ID ([`span`]), so several nodes' spans form one trace without
//! coordination.
//!
//! No call waits for it: spans that overflow the queue or are rejected are dropped and counted. Spans contain no phone
//! numbers, addresses or SIP user names.

mod phases;
mod span;

use crate::sample::is_chosen;
use crate::waiting::Waiting;
use call::CallId;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::collector::trace::v1::trace_service_client::TraceServiceClient;
use phases::Phase;
pub(crate) use phases::{Happened, Phases};
use placement::NodeId;
use ractor::{Actor, ActorCell, ActorProcessingErr, ActorRef, SpawnErr};
pub use span::Origin;
use std::sync::Arc;
use std::time::Duration;
use supervise::Task;
use tokio::sync::mpsc::Receiver;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status};
use tonic_types::StatusExt as _;

/// Spans that may wait to be sent.
const WAITING: usize = 4_096;
/// Spans of one request at the most, …
const BATCH: usize = 512;
/// … and how long the first of them waits for more.
const GATHER: Duration = Duration::from_secs(1);
/// How long the collector may take to be reached, …
const CONNECT: Duration = Duration::from_secs(5);
/// … and to answer.
const ANSWER: Duration = Duration::from_secs(10);
/// A collector that cannot take a batch now is asked again after these, unless it names another time; then the batch is
/// given up.
const PAUSES: [Duration; 3] = [Duration::from_secs(1), Duration::from_secs(2), Duration::from_secs(4)];
/// The longest time that a collector may ask for.
const LONGEST_PAUSE: Duration = Duration::from_secs(30);
/// A firewall that has forgotten a quiet connection is noticed by this.
const KEEPALIVE: Duration = Duration::from_secs(30);
/// How long the end of a node waits for what has not been sent.
const FAREWELL: Duration = Duration::from_secs(1);

/// Where traces go.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Options {
    /// `http://host:port` of the collector's gRPC.
    pub endpoint: String,
    /// Percentage of calls traced, 0 to 100. Every node samples the same calls.
    pub percent: u8,
}

/// The span queue that calls write to.
#[derive(Clone)]
pub struct Queue {
    options: Options,
    waiting: Waiting<Phase>,
}

impl Queue {
    /// For the collector that `options` name.
    #[must_use]
    pub fn new(options: Options) -> Self {
        Self { options, waiting: Waiting::new(WAITING) }
    }

    /// Whether a call is among those that are traced.
    pub(crate) fn wants(&self, id: CallId) -> bool {
        is_chosen(id, self.options.percent)
    }

    /// Takes a phase, if there is room.
    fn offer(&self, phase: Phase) {
        if !self.waiting.put(phase) {
            metrics::counter!("tandem_queue_full_total", "queue" => "otlp").increment(1);
        }
    }
}

/// Sends what waits.
struct Exporter;

/// The task that sends has ended.
struct Ended(String);

/// That task, and how it is told to end.
struct Exporting {
    task: Task,
    end: Option<oneshot::Sender<()>>,
}

/// Starts the actor that sends what waits, as `origin`; `name_of` knows the names of nodes.
///
/// # Errors
/// Of ractor.
pub async fn spawn(
    queue: Queue,
    origin: Origin,
    name_of: Arc<Names>,
    supervisor: ActorCell,
) -> Result<ActorCell, SpawnErr> {
    let (actor, _) = Actor::spawn_linked(None, Exporter, (queue, origin, name_of), supervisor).await?;
    Ok(actor.get_cell())
}

impl Actor for Exporter {
    type Msg = Ended;
    type State = Exporting;
    type Arguments = (Queue, Origin, Arc<Names>);

    async fn pre_start(
        &self,
        myself: ActorRef<Ended>,
        (queue, origin, name_of): Self::Arguments,
    ) -> Result<Self::State, ActorProcessingErr> {
        let collector = Collector::new(&queue.options, origin)?;
        let (end, ended) = oneshot::channel();
        let exporting = async move {
            let mut held = queue.waiting.take().await;
            export(collector, &*name_of, held.receiver(), ended).await;
            "the queue is closed".to_owned()
        };
        let task = Task::spawn(exporting, move |why| drop(myself.cast(Ended(why))));
        Ok(Exporting { task, end: Some(end) })
    }

    async fn handle(&self, _: ActorRef<Ended>, Ended(why): Ended, _: &mut Exporting) -> Result<(), ActorProcessingErr> {
        Err(why.into())
    }

    async fn post_stop(&self, _: ActorRef<Ended>, exporting: &mut Exporting) -> Result<(), ActorProcessingErr> {
        // The calls have just ended: their spans wait.
        let _ = exporting.end.take().map(|end| end.send(()));
        if timeout(FAREWELL, exporting.task.ended()).await.is_err() {
            exporting.task.stop().await;
        }
        Ok(())
    }
}

/// Knows the names of nodes.
pub type Names = dyn Fn(NodeId) -> String + Send + Sync;

/// Sends for as long as anything may come, and what waits when that ends.
async fn export(
    mut collector: Collector,
    name_of: &Names,
    waiting: &mut Receiver<Phase>,
    mut ended: oneshot::Receiver<()>,
) {
    let mut phases = Vec::with_capacity(BATCH);
    loop {
        let goes_on = tokio::select! {
            goes_on = gather(waiting, &mut phases) => goes_on,
            _ = &mut ended => false,
        };
        while !goes_on && phases.len() < WAITING {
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

/// Waits for a phase, and a moment for more; `false` where none will come any more.
async fn gather(waiting: &mut Receiver<Phase>, phases: &mut Vec<Phase>) -> bool {
    if waiting.recv_many(phases, BATCH).await == 0 {
        return false;
    }
    let until = Instant::now() + GATHER;
    while phases.len() < BATCH {
        match timeout_at(until, waiting.recv_many(phases, BATCH - phases.len())).await {
            Ok(0) | Err(_) => break,
            Ok(_) => {}
        }
    }
    true
}

/// The way to the collector.
struct Collector {
    client: TraceServiceClient<Channel>,
    endpoint: Endpoint,
    origin: Origin,
    /// The last request failed, and that was logged.
    is_away: bool,
}

impl Collector {
    /// Nothing is connected before there is something to send.
    fn new(options: &Options, origin: Origin) -> Result<Self, tonic::transport::Error> {
        let endpoint = Endpoint::from_shared(options.endpoint.clone())?
            .connect_timeout(CONNECT)
            .timeout(ANSWER)
            .tcp_keepalive(Some(KEEPALIVE));
        let client = TraceServiceClient::new(endpoint.connect_lazy());
        Ok(Self { client, endpoint, origin, is_away: false })
    }

    /// Sends a batch, and counts what became of it.
    async fn send(&mut self, phases: &[Phase], name_of: &Names) {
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

    /// Answers how many spans the collector has refused.
    async fn try_send(&mut self, request: ExportTraceServiceRequest) -> Result<u64, Status> {
        let mut pauses = PAUSES.iter();
        loop {
            match self.client.export(request.clone()).await {
                Ok(response) => {
                    let refused = response.into_inner().partial_success.map_or(0, |partial| partial.rejected_spans);
                    return Ok(u64::try_from(refused).unwrap_or_default());
                }
                Err(status) => {
                    if is_mute(&status) {
                        // The way may have forgotten the connection; a new one costs nothing before there is something
                        // to send.
                        self.client = TraceServiceClient::new(self.endpoint.connect_lazy());
                    }
                    match (again(&status), pauses.next()) {
                        (Some(asked), Some(usual)) => sleep(asked.unwrap_or(*usual).min(LONGEST_PAUSE)).await,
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
        // It is full: for good, unless it says for how long.
        Code::ResourceExhausted => pause.map(Some),
        Code::Ok | Code::Unknown | Code::InvalidArgument | Code::NotFound | Code::AlreadyExists => None,
        Code::PermissionDenied | Code::Unauthenticated | Code::FailedPrecondition | Code::Unimplemented => None,
        Code::Internal => None,
    }
}

#[cfg(test)]
mod tests;
