//! Sends an RPC on the connection for its kind of traffic.

use super::codec::RawCodec;
use super::{RPC_MIN_PROTOCOL, RPC_REJECTED_STATUS_CODE, SENDER_METADATA_KEY};
use crate::connections::{MAX_GRPC_MESSAGE_BYTES, TrafficClass};
use crate::core::SharedState;
use crate::link::{MessageRouting, PeerLink};
use crate::net::NetFuture;
use crate::proto::Sender;
use crate::{Error, RpcResult};
use ::proto::GrpcMethod;
use bytes::Bytes;
use prost::Message as _;
use std::time::Duration;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::metadata::BinaryMetadataValue;
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

/// The largest reply on the bulk connection, in bytes. The totals of the CDR history can have 200,000 groups.
const MAX_BULK_REPLY_BYTES: usize = 128 << 20;
/// How long a request stays open after its timeout: as long as a connection can stall without being closed. If it were
/// cancelled, a node that pauses would lose requests that are never repeated, and would take the burst of stream resets
/// for abuse and close the connection.
const TIMED_OUT_RPC_LINGER: Duration = Duration::from_secs(5);

/// Starts an RPC to the node at the other end of `link`, and returns its pending result.
pub(crate) fn send(
    core: &SharedState,
    link: &PeerLink,
    envelope: MessageRouting,
    (method, body): (GrpcMethod, Bytes),
    timeout: Duration,
) -> Result<NetFuture<'static, Result<RpcResult, Error>>, Error> {
    let MessageRouting { generation: route_generation, forwarding } = envelope;
    let to = forwarding.map_or(link.node, |ends| ends.to);
    if link.protocol() < RPC_MIN_PROTOCOL {
        return Err(Error::Unreachable(to));
    }
    let (traffic, largest) = if method.is_bulk() {
        (TrafficClass::Bulk, MAX_BULK_REPLY_BYTES)
    } else {
        (TrafficClass::Urgent, MAX_GRPC_MESSAGE_BYTES)
    };
    let permit = link.reserve_rpc(traffic)?;
    let client = Grpc::new(core.connections.to(link.node, "", traffic)?.channel).max_decoding_message_size(largest);
    let sender = Sender { from: Some(core.connections.identity()), route_generation, forwarding };
    let mut request = Request::new(body);
    request.metadata_mut().insert_bin(SENDER_METADATA_KEY, BinaryMetadataValue::from_bytes(&sender.encode_to_vec()));
    let task = supervise::spawn(async move {
        let result = tokio::time::timeout(timeout + TIMED_OUT_RPC_LINGER, unary(client, method, request)).await;
        drop(permit);
        match result.map_err(|_| Error::TimedOut(to))? {
            Ok(reply) => Ok(Ok(reply)),
            Err(status) if status.code() == RPC_REJECTED_STATUS_CODE => Ok(Err(status.message().to_owned())),
            Err(status) => {
                tracing::debug!(node = to, ?method, %status, "cluster: an RPC to another node failed");
                Err(Error::Unreachable(to))
            }
        }
    });
    Ok(Box::pin(async move {
        match tokio::time::timeout(timeout, task).await {
            Ok(result) => result.unwrap_or(Err(Error::Stopped)),
            Err(_) => Err(Error::TimedOut(to)),
        }
    }))
}

async fn unary(mut client: Grpc<Channel>, method: GrpcMethod, request: Request<Bytes>) -> Result<Bytes, Status> {
    client.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
    client.unary(request, PathAndQuery::from_static(method.path()), RawCodec).await.map(Response::into_inner)
}
