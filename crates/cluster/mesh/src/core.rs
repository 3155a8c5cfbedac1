//! State shared by all parts of a running mesh.

use crate::connections::Connections;
use crate::event::ControlLoopEvent;
use crate::inbound::InboundStreams;
use crate::link::PeerLink;
use crate::proto::Identity;
use crate::proto::join_reply::Answer;
use crate::routes::PeerRoute;
use crate::status::PublishedStatus;
use crate::transit::TransitTimeEstimator;
use crate::{Error, NodeMessageHandler, Options, RpcResult};
use ::proto::GrpcMethod;
use arc_swap::ArcSwap;
use bytes::Bytes;
use placement::NodeId;
use primitives::clock::Instant;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use tokio::sync::{Mutex, mpsc, oneshot, watch};

/// The capacity of the control loop's event queue. About ten events arrive per node per second.
const EVENT_QUEUE_CAPACITY: usize = 4096;

/// The state shared by the mesh's server, links and control loop.
pub(crate) struct SharedState {
    pub(crate) options: Options,
    pub(crate) connections: Arc<Connections>,
    pub(crate) tables: raft_store::Handle,
    pub(crate) receiver: Arc<dyn NodeMessageHandler>,
    /// The runtime on which `receiver` is called, if the mesh has its own.
    pub(crate) receiver_runtime: Option<tokio::runtime::Handle>,
    /// One link to each other member.
    pub(crate) links: ArcSwap<BTreeMap<NodeId, Arc<PeerLink>>>,
    /// The route to each peer: direct, or through a third node. The control loop writes it. It is stored outside that
    /// loop so that each route's generation number keeps increasing when the loop restarts.
    pub(crate) routes: ArcSwap<BTreeMap<NodeId, PeerRoute>>,
    pub(crate) inbound: InboundStreams,
    /// Recent join responses by request ID, so that a retry after a lost response is not rejected as a duplicate name.
    /// The lock is held for the whole join, which serialises joins.
    pub(crate) joined: Mutex<VecDeque<(Bytes, Answer)>>,
    /// Held while the bandwidth of a link is measured.
    pub(crate) bandwidth_measurement: Mutex<()>,
    pub(crate) status: PublishedStatus,
    pub(crate) transit: parking_lot::Mutex<TransitTimeEstimator>,
    pub(crate) phase: watch::Sender<JoinPhase>,
    /// The identity of a node of another cluster that considers this node one of its members, if there is one.
    pub(crate) claim: watch::Sender<Option<Identity>>,
    events: mpsc::Sender<ControlLoopEvent>,
    /// The receiving end of the control loop's event queue. The loop holds this lock while it runs.
    pub(crate) events_in: Mutex<mpsc::Receiver<ControlLoopEvent>>,
}

/// This node's progress in joining the cluster.
#[derive(Clone, Debug)]
pub(crate) enum JoinPhase {
    /// The node is founding, joining or starting, or rejoining after being fenced.
    Entering,
    /// The node is an active member.
    In,
    /// The node is permanently rejected.
    Out(Error),
}

impl SharedState {
    pub(crate) fn new(
        options: Options,
        connections: Arc<Connections>,
        tables: raft_store::Handle,
        receiver: Arc<dyn NodeMessageHandler>,
    ) -> Self {
        let (events, events_in) = mpsc::channel(EVENT_QUEUE_CAPACITY);
        Self {
            receiver_runtime: options.runtime.as_ref().map(|_| tokio::runtime::Handle::current()),
            options,
            connections,
            tables,
            receiver,
            links: ArcSwap::default(),
            routes: ArcSwap::default(),
            inbound: InboundStreams::default(),
            joined: Mutex::default(),
            bandwidth_measurement: Mutex::default(),
            status: PublishedStatus::default(),
            transit: parking_lot::Mutex::default(),
            phase: watch::channel(JoinPhase::Entering).0,
            claim: watch::channel(None).0,
            events,
            events_in: Mutex::new(events_in),
        }
    }

    /// The runtime that handles calls.
    pub(crate) fn calls_runtime(&self) -> tokio::runtime::Handle {
        self.receiver_runtime.clone().unwrap_or_else(tokio::runtime::Handle::current)
    }

    /// Passes a request to this node's receiver at once, and returns its pending result. The receiver's tasks stay off
    /// the mesh's runtime.
    pub(crate) fn deliver_rpc(&self, method: GrpcMethod, request: Bytes) -> impl Future<Output = RpcResult> + use<> {
        let (reply, result) = oneshot::channel();
        let _entered = self.receiver_runtime.as_ref().map(tokio::runtime::Handle::enter);
        self.receiver.call(method, request, reply);
        async { result.await.unwrap_or_else(|_| Err("is not accepting queries yet".to_owned())) }
    }

    pub(crate) fn now(&self) -> Instant {
        (self.options.clock)()
    }

    /// Sends an event to the control loop. If the queue is full the event is dropped and counted; that is safe because
    /// every kind of event recurs.
    pub(crate) fn event(&self, event: ControlLoopEvent) {
        if self.events.try_send(event).is_err() {
            metrics::counter!("tandem_queue_full_total", "queue" => "mesh_events").increment(1);
        }
    }

    /// A node's name.
    pub(crate) fn name(&self, node: NodeId) -> String {
        self.tables.cluster().member(node).map_or_else(String::new, |member| member.name.to_string())
    }

    pub(crate) fn link(&self, node: NodeId) -> Option<Arc<PeerLink>> {
        self.links.load().get(&node).map(Arc::clone)
    }
}

/// Counts a rejected connection or message from another node.
pub(crate) fn count_refused(reason: &'static str) {
    metrics::counter!("tandem_mesh_refused_total", "reason" => reason).increment(1);
}
