//! The gRPC service that this node provides to others.

use crate::authorisation::{RequestKind, admit, certificate, check_certificate, refused};
use crate::clocks::wall_ms;
use crate::connections::LocalIdentity;
use crate::core::{SharedState, count_refused};
use crate::event::ControlLoopEvent;
use crate::inbound::StreamKind;
use crate::link::MessageRouting;
use crate::proto::mesh_server::Mesh;
use crate::proto::{
    ControlReply, ControlRequest, Heartbeat, HelloReply, HelloRequest, Identity, JoinReply, JoinRequest, ParcelReply,
    ParcelRequest, RaftReply, RaftRequest, control_reply, control_request, parcel_reply, parcel_request,
};
use crate::queue::{
    self, CONTROL_QUEUE_LIMIT, MESSAGE_QUEUE_LIMIT, RequestReaderGuard, ResponseStream, StreamQueueSender,
};
use crate::{ReplySender, forward, joins};
use raft_store::RpcKind;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{oneshot, watch};
use tonic::{Request, Response, Status, Streaming};

/// How long the first message of a stream may take.
const FIRST_MESSAGE_TIMEOUT: Duration = Duration::from_secs(2);

/// The implementation of the `Mesh` gRPC service.
pub(crate) struct PeerGrpcService(pub(crate) Arc<SharedState>);

#[tonic::async_trait]
impl Mesh for PeerGrpcService {
    type ControlStream = ResponseStream<ControlReply>;
    type ParcelsStream = ResponseStream<ParcelReply>;

    async fn hello(&self, request: Request<HelloRequest>) -> Result<Response<HelloReply>, Status> {
        let certificate = certificate(&request);
        let HelloRequest { from, mesh, member, padding: _ } = request.into_inner();
        let from = from.unwrap_or_default();
        if member == self.0.options.name {
            self.note_claim(&from, certificate.as_deref());
        }
        self.admit(&from, certificate.as_deref(), RequestKind::Hello)?;
        if !from.cluster.is_empty() {
            self.0.connections.is_at(from.node, &from.name, &mesh);
        }
        let (connections, mesh) = (&self.0.connections, self.0.options.mesh.clone());
        Ok(Response::new(HelloReply { from: Some(connections.identity()), mesh, moved: connections.moved() }))
    }

    async fn join(&self, request: Request<JoinRequest>) -> Result<Response<JoinReply>, Status> {
        let certificate = certificate(&request);
        let answer = joins::answer(&self.0, request.into_inner(), certificate.as_deref()).await;
        Ok(Response::new(JoinReply { answer: Some(answer) }))
    }

    async fn raft(&self, request: Request<RaftRequest>) -> Result<Response<RaftReply>, Status> {
        let certificate = certificate(&request);
        let RaftRequest { from, call, body, to } = request.into_inner();
        let from = from.unwrap_or_default();
        // Raft messages go only to members, so the sender counts this node as one. But every node keeps comparing its
        // log with an absent member's, which must not stop an unrelated node at that address.
        if call != u32::from(RpcKind::LogStatus.code()) {
            self.note_claim(&from, certificate.as_deref());
        }
        self.admit(&from, certificate.as_deref(), RequestKind::Raft)?;
        // A removed node stays in the Raft group for a while. Its successor at that address must not answer for it.
        if to != 0 && to != self.0.connections.node() {
            return Err(Status::unavailable(format!("node {to} is no longer at this address")));
        }
        let Some(call) = u8::try_from(call).ok().and_then(RpcKind::of_code) else {
            count_refused("unknown_call");
            return Err(Status::unimplemented(format!("unknown Raft call {call}")));
        };
        let served = self.0.tables.serve(from.node, call, body).await;
        served.map(|body| Response::new(RaftReply { body })).map_err(|error| {
            if matches!(error, raft_store::TableStoreError::Message { .. }) {
                count_refused("garbled");
            }
            Status::unavailable(error.to_string())
        })
    }

    async fn control(
        &self,
        request: Request<Streaming<ControlRequest>>,
    ) -> Result<Response<Self::ControlStream>, Status> {
        let certificate = certificate(&request);
        let incarnation = self.0.connections.watch_me();
        let mut stream = request.into_inner();
        let Some(control_request::Frame::Opening(from)) = first(&mut stream).await?.frame else {
            return Err(Status::invalid_argument(
                "an inter-node stream must start with the message that identifies its sender",
            ));
        };
        let replaced = self.open(&from, certificate.as_deref(), StreamKind::Control)?;
        let (replies, outgoing) = queue::queue(CONTROL_QUEUE_LIMIT);
        let opening = control_reply::Frame::Opening(self.0.connections.identity());
        let _fits = replies.push(ControlReply { frame: Some(opening) }, 0);
        let (responses, reader) = ResponseStream::new(outgoing);
        let serve = control(Arc::clone(&self.0), from, stream, replies);
        supervise::spawn(until_replaced(incarnation, replaced, reader, serve));
        Ok(Response::new(responses))
    }

    async fn parcels(
        &self,
        request: Request<Streaming<ParcelRequest>>,
    ) -> Result<Response<Self::ParcelsStream>, Status> {
        let certificate = certificate(&request);
        let incarnation = self.0.connections.watch_me();
        let mut stream = request.into_inner();
        let Some(parcel_request::Frame::Opening(from)) = first(&mut stream).await?.frame else {
            return Err(Status::invalid_argument(
                "an inter-node stream must start with the message that identifies its sender",
            ));
        };
        let replaced = self.open(&from, certificate.as_deref(), StreamKind::Messages)?;
        let (replies, outgoing) = queue::queue(MESSAGE_QUEUE_LIMIT);
        let opening = parcel_reply::Frame::Opening(self.0.connections.identity());
        let _fits = replies.push(ParcelReply { frame: Some(opening) }, 0);
        let (responses, reader) = ResponseStream::new(outgoing);
        let serve = serve_messages(Arc::clone(&self.0), from, stream, replies);
        self.0.calls_runtime().spawn(until_replaced(incarnation, replaced, reader, serve));
        Ok(Response::new(responses))
    }
}

impl PeerGrpcService {
    fn admit(&self, from: &Identity, certificate: Option<&str>, purpose: RequestKind) -> Result<(), Status> {
        let core = &self.0;
        admit(&core.connections.borrow_me(), &core.tables.cluster(), from, certificate, purpose)
            .inspect_err(|status| refused(from, status))
    }

    /// Records that a node of another cluster counts this node as a member. Discovery requests do not count, even from
    /// another cluster.
    fn note_claim(&self, from: &Identity, certificate: Option<&str>) {
        let core = &self.0;
        let is_foreign = !from.cluster.is_empty() && from.cluster != core.connections.borrow_me().cluster;
        if is_foreign && check_certificate(from, certificate).is_ok() {
            core.claim.send_if_modified(|claim| claim.is_none() && claim.insert(from.clone()).node > 0);
        }
    }

    fn open(
        &self,
        from: &Identity,
        certificate: Option<&str>,
        lane: StreamKind,
    ) -> Result<oneshot::Receiver<()>, Status> {
        let purpose = match lane {
            StreamKind::Control => RequestKind::Control,
            StreamKind::Messages => RequestKind::Messages,
        };
        self.admit(from, certificate, purpose)?;
        self.0.inbound.open(from.node, from.incarnation, lane).map_err(|older| {
            let text = format!("node {} is now in incarnation {}, newer than {}", from.name, older.0, from.incarnation);
            let status = Status::failed_precondition(text);
            refused(from, &status);
            status
        })
    }
}

async fn first<T>(stream: &mut Streaming<T>) -> Result<T, Status> {
    let opening = tokio::time::timeout(FIRST_MESSAGE_TIMEOUT, stream.message()).await;
    let opening = opening.map_err(|_| {
        Status::deadline_exceeded("an inter-node stream must start with the message that identifies its sender")
    })??;
    opening.ok_or_else(|| {
        Status::invalid_argument("an inter-node stream must start with the message that identifies its sender")
    })
}

/// Serves a stream until it ends or is replaced, or this node rejoins the cluster or stops. The client then sees the
/// stream end and opens another.
async fn until_replaced(
    mut incarnation: watch::Receiver<LocalIdentity>,
    replaced: oneshot::Receiver<()>,
    _reader: RequestReaderGuard,
    serve: impl Future<Output = Result<(), Status>>,
) {
    tokio::select! {
        _ended = serve => {}
        _ = replaced => {}
        _ = incarnation.changed() => {}
    }
}

async fn control(
    core: Arc<SharedState>,
    from: Identity,
    mut stream: Streaming<ControlRequest>,
    replies: StreamQueueSender<ControlReply>,
) -> Result<(), Status> {
    let (node, incarnation) = (from.node, from.incarnation);
    while let Some(request) = stream.message().await? {
        let Some(frame) = request.frame else {
            count_refused("unknown_frame");
            continue;
        };
        if let control_request::Frame::Heartbeat(Heartbeat { sent_us, .. }) = frame {
            // A client that does not read its responses is disconnected.
            let (wall_ms, steady_us) = (wall_ms(), core.now().as_micros());
            let echo = control_reply::Frame::Echo(Heartbeat { sent_us, wall_ms, steady_us, reaches: Vec::new() });
            let echo = ControlReply { frame: Some(echo) };
            replies.push(echo, 0).map_err(|_| Status::resource_exhausted("the client does not read its responses"))?;
        }
        core.event(ControlLoopEvent::Asked { node, incarnation, frame, replies: replies.clone() });
    }
    Ok(())
}

async fn serve_messages(
    core: Arc<SharedState>,
    from: Identity,
    mut stream: Streaming<ParcelRequest>,
    replies: StreamQueueSender<ParcelReply>,
) -> Result<(), Status> {
    while let Some(request) = stream.message().await? {
        // The sender may have been fenced or started a new incarnation since the stream was opened.
        admit(&core.connections.borrow_me(), &core.tables.cluster(), &from, Some(&from.name), RequestKind::Messages)?;
        if !core.inbound.is_current(from.node, from.incarnation) {
            return Err(Status::failed_precondition("the node has started a newer incarnation"));
        }
        let envelope = MessageRouting { generation: request.route_generation, forwarding: request.forwarding };
        match request.frame {
            Some(parcel_request::Frame::Tell(one_way)) => {
                forward::receive(&core, &from, envelope, (one_way.kind, one_way.body), None)
            }
            Some(parcel_request::Frame::Ask(ask)) => {
                let reply = ReplySender::new(ask.id, replies.clone());
                forward::receive(&core, &from, envelope, (ask.kind, ask.body), Some(reply));
            }
            Some(parcel_request::Frame::Opening(_)) | None => count_refused("unknown_frame"),
        }
    }
    Ok(())
}
