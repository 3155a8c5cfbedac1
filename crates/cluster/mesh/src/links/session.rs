//! Keeps the link to one node up: sends the hello, opens the control and message streams, and reopens them when they
//! end.
//!
//! It only transports and counts frames. The control loop interprets heartbeats and grants.

use crate::authorisation::check_protocol;
use crate::backoff::RECONNECT_BACKOFF;
use crate::connections::{GrpcClient, OutboundConnection, TrafficClass};
use crate::core::{SharedState, count_refused};
use crate::event::ControlLoopEvent;
use crate::link::{LinkSession, PeerLink};
use crate::proto::{
    ControlReply, ControlRequest, HelloRequest, Identity, PROTOCOL_VERSION, ParcelReply, ParcelRequest, control_reply,
    control_request, parcel_reply, parcel_request,
};
use crate::queue::{self, CONTROL_QUEUE_LIMIT, MESSAGE_QUEUE_LIMIT};
use placement::NodeId;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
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
    let OpenedLinkSession { session, control, messages, peer } = opened;
    // The failure that ended the previous session may have left the bulk connection stalled.
    core.connections.reset_bulk(link.node);
    link.open(Arc::clone(&session));
    let _protocol = core.connections.use_protocol(link.node, link.protocol());
    tokio::select! {
        ended = read_control(core, link.node, peer, control) => explain(ended),
        ended = read_messages(&session, messages) => explain(ended),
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
    messages: Streaming<ParcelReply>,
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
    let asked = client.control(outgoing);
    let asked = async { asked.await.inspect_err(|status| notice_disowned(core, status)) };
    let control_in = in_time(&connection, asked).await?;
    let (messages, outgoing) = queue::queue(MESSAGE_QUEUE_LIMIT);
    let opening = parcel_request::Frame::Opening(core.connections.identity());
    let _fits = messages.push(ParcelRequest { frame: Some(opening), ..ParcelRequest::default() }, 0);
    let messages_in = in_time(&connection, client.parcels(outgoing)).await?;
    let protocol = peer.protocol.min(PROTOCOL_VERSION);
    let session = Arc::new(LinkSession::new(control, messages, protocol));
    Ok(OpenedLinkSession { session, control: control_in, messages: messages_in, peer: peer.incarnation })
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

async fn read_messages(session: &LinkSession, mut messages: Streaming<ParcelReply>) -> Result<(), Status> {
    while let Some(reply) = messages.message().await? {
        match reply.frame {
            Some(parcel_reply::Frame::Answer(answer)) => session.answered(answer),
            Some(parcel_reply::Frame::Opening(_)) => {}
            None => count_refused("unknown_frame"),
        }
    }
    Ok(())
}
