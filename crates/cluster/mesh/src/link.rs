//! The sending side of the link to one node, with its pending requests. [`crate::links`] keeps it connected.

use crate::Error;
use crate::connections::TrafficClass;
use crate::proto::{Answer, Ask, ControlRequest, Forwarding, ParcelRequest, Tell, control_request, parcel_request};
use crate::queue::{EnqueueError, StreamQueueSender};
use arc_swap::ArcSwapOption;
use bytes::Bytes;
use parking_lot::Mutex;
use placement::NodeId;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, oneshot};

/// The most pending requests per node.
const MAX_PENDING_REQUESTS: usize = 4096;
/// The most pending RPCs per connection, which leaves HTTP/2 streams for Raft.
const MAX_PENDING_RPCS: usize = 192;

/// A stable handle to the link, whose streams are replaced on reconnection.
#[derive(Debug)]
pub(crate) struct PeerLink {
    pub(crate) node: NodeId,
    session: ArcSwapOption<LinkSession>,
    next_ask: AtomicU64,
    urgent_rpcs: Arc<Semaphore>,
    bulk_rpcs: Arc<Semaphore>,
}

/// The link while its control stream is open.
#[derive(Debug)]
pub(crate) struct LinkSession {
    control: StreamQueueSender<ControlRequest>,
    /// `None` while it is being reopened.
    parcels: ArcSwapOption<ParcelStream>,
    /// Notified when the other node stops reading the link's streams.
    pub(crate) stuck: Notify,
    /// The negotiated protocol version.
    protocol: u32,
}

impl LinkSession {
    pub(crate) fn new(control: StreamQueueSender<ControlRequest>, protocol: u32) -> Self {
        Self { control, parcels: ArcSwapOption::empty(), stuck: Notify::new(), protocol }
    }

    /// Sends parcels on this stream from now on, or on none.
    pub(crate) fn set_parcel_stream(&self, stream: Option<Arc<ParcelStream>>) {
        self.parcels.store(stream);
    }
}

/// An open stream of parcels, with the requests that await a response on it.
#[derive(Debug)]
pub(crate) struct ParcelStream {
    queue: StreamQueueSender<ParcelRequest>,
    asks: Mutex<BTreeMap<u64, oneshot::Sender<Answer>>>,
}

impl ParcelStream {
    pub(crate) fn new(queue: StreamQueueSender<ParcelRequest>) -> Self {
        Self { queue, asks: Mutex::default() }
    }

    /// Delivers a response to its requester, which may have timed out.
    pub(crate) fn answered(&self, answer: Answer) {
        if let Some(asker) = self.asks.lock().remove(&answer.id) {
            let _ = asker.send(answer);
        }
    }
}

impl PeerLink {
    pub(crate) fn new(node: NodeId) -> Self {
        let (urgent_rpcs, bulk_rpcs) =
            (Arc::new(Semaphore::new(MAX_PENDING_RPCS)), Arc::new(Semaphore::new(MAX_PENDING_RPCS)));
        Self { node, session: ArcSwapOption::empty(), next_ask: AtomicU64::new(1), urgent_rpcs, bulk_rpcs }
    }

    /// Counts an RPC as pending until the permit is dropped.
    pub(crate) fn reserve_rpc(&self, traffic: TrafficClass) -> Result<OwnedSemaphorePermit, Error> {
        let (permits, queue) = match traffic {
            TrafficClass::Urgent | TrafficClass::Calls => (&self.urgent_rpcs, "mesh_asks"),
            TrafficClass::Bulk | TrafficClass::LargeEntries => (&self.bulk_rpcs, "mesh_bulk"),
        };
        Arc::clone(permits).try_acquire_owned().map_err(|_| {
            metrics::counter!("tandem_queue_full_total", "queue" => queue).increment(1);
            Error::Full(self.node)
        })
    }

    /// Makes the link send on the streams of this session.
    pub(crate) fn open(&self, session: Arc<LinkSession>) {
        self.session.store(Some(session));
    }

    /// Closes the link and returns whether it was open.
    pub(crate) fn close(&self) -> bool {
        self.session.swap(None).is_some()
    }

    /// The negotiated protocol version; 0 while the link is down.
    pub(crate) fn protocol(&self) -> u32 {
        self.session.load().as_ref().map_or(0, |session| session.protocol)
    }

    /// Sends a control frame, such as a heartbeat. A node that leaves these unread is disconnected.
    pub(crate) fn control(&self, frame: control_request::Frame) {
        let Some(session) = self.session.load_full() else { return };
        if session.control.push(ControlRequest { frame: Some(frame) }, 0) == Err(EnqueueError::Full) {
            session.stuck.notify_one();
        }
    }

    /// Sends a one-way message, or drops it.
    pub(crate) fn cast(&self, envelope: MessageRouting, kind: u32, body: Bytes) -> Result<(), Error> {
        self.push(&*self.parcel_stream()?, envelope, parcel_request::Frame::Tell(Tell { kind, body }))
    }

    /// Sends a request that expects a response.
    pub(crate) fn ask(&self, envelope: MessageRouting, kind: u32, body: Bytes) -> Result<PendingRequest, Error> {
        let stream = self.parcel_stream()?;
        let id = self.next_ask.fetch_add(1, Ordering::Relaxed);
        let (answer, answered) = oneshot::channel();
        {
            let mut asks = stream.asks.lock();
            if asks.len() >= MAX_PENDING_REQUESTS {
                metrics::counter!("tandem_queue_full_total", "queue" => "mesh_asks").increment(1);
                return Err(Error::Full(self.node));
            }
            asks.insert(id, answer);
        }
        let to = envelope.forwarding.map_or(self.node, |ends| ends.to);
        let question = PendingRequest { stream, id, to, answered };
        self.push(&question.stream, envelope, parcel_request::Frame::Ask(Ask { id, kind, body }))?;
        Ok(question)
    }

    /// Whether the stream for one-way messages and requests is open.
    pub(crate) fn has_parcel_stream(&self) -> bool {
        self.parcel_stream().is_ok()
    }

    fn parcel_stream(&self) -> Result<Arc<ParcelStream>, Error> {
        let session = self.session.load();
        session.as_ref().and_then(|session| session.parcels.load_full()).ok_or(Error::Unreachable(self.node))
    }

    fn push(&self, stream: &ParcelStream, envelope: MessageRouting, frame: parcel_request::Frame) -> Result<(), Error> {
        let size = match &frame {
            parcel_request::Frame::Opening(_) => 0,
            parcel_request::Frame::Tell(cast) => cast.body.len(),
            parcel_request::Frame::Ask(ask) => ask.body.len(),
        };
        let MessageRouting { generation: route_generation, forwarding } = envelope;
        let pushed = stream.queue.push(ParcelRequest { frame: Some(frame), route_generation, forwarding }, size);
        pushed.map_err(|dropped| match dropped {
            EnqueueError::Full => Error::Full(self.node),
            EnqueueError::Closed => Error::Unreachable(self.node),
        })
    }
}

/// The routing information of an inter-node message; see the fields of [`ParcelRequest`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct MessageRouting {
    pub(crate) generation: u64,
    pub(crate) forwarding: Option<Forwarding>,
}

/// A request that awaits its response. Dropping it removes the request from the link's pending requests.
pub(crate) struct PendingRequest {
    stream: Arc<ParcelStream>,
    id: u64,
    to: NodeId,
    answered: oneshot::Receiver<Answer>,
}

impl PendingRequest {
    /// Waits for the response.
    pub(crate) async fn answer(mut self, timeout: Duration) -> Result<Bytes, Error> {
        match tokio::time::timeout(timeout, &mut self.answered).await {
            Ok(Ok(Answer { refused: false, body, .. })) => Ok(body),
            Ok(Ok(_)) => Err(Error::Refused(self.to)),
            Ok(Err(_)) => Err(Error::Unreachable(self.to)),
            Err(_) => Err(Error::TimedOut(self.to)),
        }
    }
}

impl Drop for PendingRequest {
    fn drop(&mut self) {
        self.stream.asks.lock().remove(&self.id);
    }
}
