//! Keeps the link to one node up: sends the hello, opens the control and message streams, and reopens them when they
//! end.
//!
//! It only transports and counts frames. The control loop interprets heartbeats and grants.

use crate::authorisation::check_protocol;
use crate::backoff::RECONNECT_BACKOFF;
use crate::connections::{CALLS_CONNECTION_MIN_PROTOCOL, GrpcClient, OutboundConnection, TrafficClass};
use crate::core::{SharedState, count_refused};
use crate::event::ControlLoopEvent;
use crate::link::{LinkSession, ParcelStream, PeerLink};
use crate::proto::{
    ControlReply, ControlRequest, HelloRequest, Identity, PROTOCOL_VERSION, ParcelReply, ParcelRequest, control_reply,
    control_request, parcel_reply, parcel_request,
};
use crate::queue::{self, CONTROL_QUEUE_LIMIT, MESSAGE_QUEUE_LIMIT};
use placement::NodeId;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tonic::{Code, Status, Streaming};

/// The timeout for the hello and for opening a stream.
const LINK_OPEN_TIMEOUT: Duration = Duration::from_secs(2);
const NO_ANSWER: &str = "it does not answer";

/// Keeps the link up until stopped.
pub(crate) async fn run(core: Arc<SharedState>, link: Arc<PeerLink>) -> String {
    let mut backoff = RECONNECT_BACKOFF.with_jitter(core.options.seed ^ link.node.rotate_left(32));
    let mut me = core.connections.watch_me();
    let mut has_used_connection = false;
    loop {
        // Wait until this node has an incarnation.
        if me.wait_for(|me| me.incarnation > 0).await.is_err() {
            return "the mesh has stopped".to_owned();
        }
        me.mark_unchanged();
        let ended = tokio::select! {
            ended = session(&core, &link) => ended,
            // A new incarnation reopens all streams.
            _ = me.changed() => "a new life".to_owned(),
        };
        if link.close() {
            backoff.reset();
            has_used_connection = true;
        } else if has_used_connection && ended == NO_ANSWER {
            // After an outage, TCP retransmits only every few seconds. A new connection that is slow is left to finish.
            core.connections.reset_all(link.node);
            has_used_connection = false;
        }
        tracing::debug!(node = link.node, reason = %ended, "cluster: the link to a node is down");
        tokio::select! {
            () = tokio::time::sleep(backoff.next_delay()) => {}
            _ = me.changed() => backoff.reset(),
        }
    }
}

/// Runs one session of the link and returns why it ended.
async fn session(core: &Arc<SharedState>, link: &PeerLink) -> String {
    let opened = match open(core, link).await {
        Ok(opened) => opened,
        Err(why) => return why,
    };
    let OpenedLinkSession { session, control, mut parcels, peer } = opened;
    // The failure that ended the previous session may have left the bulk connection stalled.
    core.connections.reset_bulk(link.node);
    link.open(Arc::clone(&session));
    let _protocol = core.connections.use_protocol(link.node, link.protocol());
    tokio::select! {
        ended = read_control(core, link.node, peer, control) => explain(ended),
        Some(ended) = parcels.join_next() => ended.unwrap_or_else(|error| error.to_string()),
        () = session.stuck.notified() => "the other node does not read the heartbeats sent to it".to_owned(),
        never = run_bulk_connection(core, link.node) => match never {},
    }
}

/// Opens the bulk connection, so that its handshake does not count against the timeout of the first request, and
/// measures its bandwidth.
async fn run_bulk_connection(core: &SharedState, node: NodeId) -> Infallible {
    if let Ok(connection) = core.connections.to(node, "", TrafficClass::Bulk) {
        // After a failure, the first request dials again.
        let _ = greet(core, node, &connection, &mut connection.client.clone()).await;
    }
    super::bandwidth::measure_periodically(core, node).await
}

fn explain(ended: Result<(), Status>) -> String {
    ended.map_or_else(|status| status.message().to_owned(), |()| "closed by the other node".to_owned())
}

struct OpenedLinkSession {
    session: Arc<LinkSession>,
    control: Streaming<ControlReply>,
    /// The task that keeps the stream of parcels open, and returns why it no longer can.
    parcels: JoinSet<String>,
    /// The other node's incarnation, which identifies its current period of membership.
    peer: u64,
}

async fn open(core: &Arc<SharedState>, link: &PeerLink) -> Result<OpenedLinkSession, String> {
    let connection = core.connections.to(link.node, "", TrafficClass::Urgent).map_err(|error| error.to_string())?;
    let mut client = connection.client.clone();
    let peer = greet(core, link.node, &connection, &mut client).await?;
    let (control, outgoing) = queue::queue(CONTROL_QUEUE_LIMIT);
    let opening = control_request::Frame::Opening(core.connections.identity());
    let _fits = control.push(ControlRequest { frame: Some(opening) }, 0);
    let protocol = peer.protocol.min(PROTOCOL_VERSION);
    let session = Arc::new(LinkSession::new(control, protocol));

    let (opened, is_open) = oneshot::channel();
    let traffic = if protocol >= CALLS_CONNECTION_MIN_PROTOCOL { TrafficClass::Calls } else { TrafficClass::Urgent };
    let carrier = ParcelCarrier { core: Arc::clone(core), session: Arc::clone(&session), node: link.node, traffic };
    let mut parcels = JoinSet::new();
    parcels.spawn_on(carrier.run(opened), &core.calls_runtime());

    let asked = client.control(outgoing);
    let asked = async { asked.await.inspect_err(|status| notice_disowned(core, status)) };
    let control_in = in_time(&connection, asked).await?;
    if is_open.await.is_err() {
        return Err(parcels.join_next().await.and_then(Result::ok).unwrap_or_default());
    }
    Ok(OpenedLinkSession { session, control: control_in, parcels, peer: peer.incarnation })
}

/// Runs a session's stream of parcels on the runtime that handles calls.
struct ParcelCarrier {
    core: Arc<SharedState>,
    session: Arc<LinkSession>,
    node: NodeId,
    traffic: TrafficClass,
}

impl ParcelCarrier {
    /// Opens the stream, and reopens it whenever it ends, which heartbeats and leases do not notice. Returns why it
    /// cannot be opened.
    async fn run(self, opened: oneshot::Sender<()>) -> String {
        let mut opened = Some(opened);
        loop {
            let began = Instant::now();
            let (stream, replies) = match self.open().await {
                Ok(open) => open,
                Err(why) => return why,
            };
            self.session.set_parcel_stream(Some(Arc::clone(&stream)));
            if let Some(opened) = opened.take() {
                let _ = opened.send(());
            }
            let ended = explain(read_messages(&stream, replies).await);
            self.session.set_parcel_stream(None);
            // An older node ends only this stream when it rejoins, although it no longer reads the control stream.
            if self.traffic != TrafficClass::Calls {
                return ended;
            }
            // The link's backoff paces a node that keeps closing the stream.
            if began.elapsed() < LINK_OPEN_TIMEOUT {
                return ended;
            }
        }
    }

    async fn open(&self) -> Result<(Arc<ParcelStream>, Streaming<ParcelReply>), String> {
        let connections = &self.core.connections;
        // Whatever ended the last stream may have left its connection stalled.
        connections.reset_calls(self.node);
        let connection = connections.to(self.node, "", self.traffic).map_err(|error| error.to_string())?;
        let (queue, outgoing) = queue::queue(MESSAGE_QUEUE_LIMIT);
        let opening = parcel_request::Frame::Opening(connections.identity());
        let _fits = queue.push(ParcelRequest { frame: Some(opening), ..ParcelRequest::default() }, 0);
        let replies = in_time(&connection, connection.client.clone().parcels(outgoing)).await?;
        Ok((Arc::new(ParcelStream::new(queue)), replies))
    }
}

/// Reports to the control loop that a peer does not recognise this node. A node that was removed while stalled gets no
/// log entry about its removal, so it learns of it this way.
fn notice_disowned(core: &SharedState, status: &Status) {
    if status.code() == Code::NotFound {
        core.event(ControlLoopEvent::Disowned);
    }
}

/// Verifies that the node at the address is the expected one.
async fn greet(
    core: &SharedState,
    node: NodeId,
    connection: &OutboundConnection,
    client: &mut GrpcClient,
) -> Result<Identity, String> {
    let (from, mesh, member) = (Some(core.connections.identity()), core.options.mesh.clone(), core.name(node));
    let request = HelloRequest { from, mesh, member, ..HelloRequest::default() };
    let peer = in_time(connection, client.hello(request)).await?.from.unwrap_or_default();
    let me = core.connections.me();
    if peer.node != node || peer.cluster != me.cluster {
        return Err(format!("the address belongs to node {} ({}) of cluster `{}`", peer.node, peer.name, peer.cluster));
    }
    check_protocol(&peer).map_err(|status| status.message().to_owned())?;
    if peer.incarnation == 0 {
        return Err("it has not joined yet".to_owned());
    }
    Ok(peer)
}

async fn in_time<T>(
    connection: &OutboundConnection,
    asked: impl Future<Output = Result<tonic::Response<T>, Status>>,
) -> Result<T, String> {
    match tokio::time::timeout(LINK_OPEN_TIMEOUT, asked).await {
        Ok(Ok(answer)) => Ok(answer.into_inner()),
        Ok(Err(status)) => Err(connection.explain(&status)),
        Err(_) => Err(NO_ANSWER.to_owned()),
    }
}

async fn read_control(
    core: &SharedState,
    node: NodeId,
    mut incarnation: u64,
    mut control: Streaming<ControlReply>,
) -> Result<(), Status> {
    while let Some(reply) = control.message().await? {
        match reply.frame {
            Some(control_reply::Frame::Opening(peer)) => incarnation = peer.incarnation,
            Some(frame) => core.event(ControlLoopEvent::Answered { node, incarnation, frame }),
            None => count_refused("unknown_frame"),
        }
    }
    Ok(())
}

async fn read_messages(stream: &ParcelStream, mut messages: Streaming<ParcelReply>) -> Result<(), Status> {
    while let Some(reply) = messages.message().await? {
        match reply.frame {
            Some(parcel_reply::Frame::Answer(answer)) => stream.answered(answer),
            Some(parcel_reply::Frame::Opening(_)) => {}
            None => count_refused("unknown_frame"),
        }
    }
    Ok(())
}
