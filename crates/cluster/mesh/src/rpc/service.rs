//! Receives an RPC: checks its sender, and delivers it to this node or forwards it.

use super::client::send;
use super::codec::RawCodec;
use super::{RPC_REJECTED_STATUS_CODE, SENDER_METADATA_KEY};
use crate::authorisation::{RequestKind, admit, admit_tool, certificate, refused};
use crate::core::{SharedState, count_refused};
use crate::forward::{self, ForwardingDecision};
use crate::link::MessageRouting;
use crate::message::MAX_BODY_BYTES;
use crate::proto::{Forwarding, Sender};
use ::proto::GrpcMethod;
use bytes::Bytes;
use prost::Message as _;
use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};
use tonic::body::Body;
use tonic::codegen::{BoxFuture, http};
use tonic::server::{Grpc, UnaryService};
use tonic::{Request, Response, Status};

/// The longest reason for a rejection. It travels in a header, percent-encoded with up to 12 bytes per character, and a
/// client accepts 16 kB of headers.
const MAX_RPC_REJECTION_CHARS: usize = 1_000;

/// All gRPC services of a node.
#[derive(Clone)]
pub(crate) struct GrpcRouter<M> {
    pub(crate) core: Arc<SharedState>,
    /// The service of `mesh.proto`, which also rejects unknown methods.
    pub(crate) mesh: M,
}

impl<M> tower::Service<http::Request<Body>> for GrpcRouter<M>
where
    M: tower::Service<
            http::Request<Body>,
            Response = http::Response<Body>,
            Error = Infallible,
            Future = BoxFuture<http::Response<Body>, Infallible>,
        >,
{
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<Self::Response, Infallible>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let Some(&method) = GrpcMethod::ALL.iter().find(|method| method.path() == request.uri().path()) else {
            return tower::Service::call(&mut self.mesh, request);
        };
        let handler = MethodHandler { core: Arc::clone(&self.core), method };
        Box::pin(async move {
            let mut server = Grpc::new(RawCodec).max_decoding_message_size(MAX_BODY_BYTES);
            Ok(server.unary(handler, request).await)
        })
    }
}

struct MethodHandler {
    core: Arc<SharedState>,
    method: GrpcMethod,
}

impl UnaryService<Bytes> for MethodHandler {
    type Response = Bytes;
    type Future = BoxFuture<Response<Bytes>, Status>;

    fn call(&mut self, request: Request<Bytes>) -> Self::Future {
        Box::pin(serve(Arc::clone(&self.core), self.method, request))
    }
}

async fn serve(core: Arc<SharedState>, method: GrpcMethod, request: Request<Bytes>) -> Result<Response<Bytes>, Status> {
    let onward = check(&core, method, &request)?;
    let body = request.into_inner();
    let result = match onward {
        None => core.deliver_rpc(method, body).await,
        Some((envelope, ends)) => {
            let timeout = forward::timeout(ends);
            let sent = core.link(ends.to).and_then(|link| send(&core, &link, envelope, (method, body), timeout).ok());
            let pending = sent.ok_or_else(|| refusal("no_route"))?;
            metrics::counter!("tandem_mesh_forwarded_total").increment(1);
            pending.await.map_err(|error| Status::unavailable(error.to_string()))?
        }
    };
    result.map(Response::new).map_err(|why| {
        Status::new(RPC_REJECTED_STATUS_CODE, why.chars().take(MAX_RPC_REJECTION_CHARS).collect::<String>())
    })
}

/// Checks a node's request like a message on its stream. Returns the route if the request is for another node.
fn check(
    core: &SharedState,
    method: GrpcMethod,
    request: &Request<Bytes>,
) -> Result<Option<(MessageRouting, Forwarding)>, Status> {
    let (cluster, certificate) = (core.tables.cluster(), certificate(request));
    let Some(sender) = request.metadata().get_bin(SENDER_METADATA_KEY) else {
        admit_tool(&cluster, certificate.as_deref(), method).inspect_err(|_| count_refused("admission"))?;
        return Ok(None);
    };
    let sender = sender.to_bytes().ok().and_then(|bytes| Sender::decode(bytes).ok());
    let Sender { from, route_generation, forwarding } = sender.ok_or_else(|| refusal("garbled"))?;
    let from = from.unwrap_or_default();
    admit(&core.connections.borrow_me(), &cluster, &from, certificate.as_deref(), RequestKind::Messages)
        .inspect_err(|status| refused(&from, status))?;
    if !core.inbound.is_current(from.node, from.incarnation) {
        return Err(refusal("admission"));
    }
    let envelope = MessageRouting { generation: route_generation, forwarding };
    Ok(match forward::next_hop(core, &from, envelope).map_err(refusal)? {
        ForwardingDecision::Deliver { .. } => None,
        ForwardingDecision::Forward(ends) => Some((envelope, ends)),
    })
}

fn refusal(reason: &'static str) -> Status {
    count_refused(reason);
    Status::failed_precondition(format!("the sender or route in `{SENDER_METADATA_KEY}` is rejected: {reason}"))
}
