//! The messages and methods of the inter-node services, generated from `proto/tandem/v1`. The `mesh` crate transports
//! them.

mod body;
mod conversion;
pub mod legacy;
mod method;

#[allow(missing_docs, clippy::all, clippy::wildcard_enum_match_arm, reason = "generated")]
mod messages {
    include!("../generated/messages.rs");
}

pub use body::{BodyEncoding, FrameBody};
pub use conversion::WireConvert;
pub use messages::*;
pub use method::{GrpcMethod, Reply, Request};

include!("../generated/convert.rs");
