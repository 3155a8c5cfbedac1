//! Transports the unary gRPC methods of the `proto` crate. Their messages stay encoded, so one client and one server
//! handle all methods, and a third node forwards fields that it does not know.

mod client;
mod codec;
mod service;

pub(crate) use client::send;
pub(crate) use service::GrpcRouter;

/// The first protocol version with these methods.
pub(crate) const RPC_MIN_PROTOCOL: u32 = 14;
/// The first protocol version that accepts them in the stream of parcels.
pub(crate) const STREAMED_RPC_MIN_PROTOCOL: u32 = 27;
/// The metadata key of a request's [`crate::proto::Sender`].
const SENDER_METADATA_KEY: &str = "tandem-sender-bin";
/// The status of a request that the method's handler has rejected. The transport never uses it.
const RPC_REJECTED_STATUS_CODE: tonic::Code = tonic::Code::Aborted;
