//! The generated code for `proto/tandem/v1/mesh.proto`.

#![allow(missing_docs, unreachable_pub, clippy::wildcard_enum_match_arm, clippy::too_many_lines)]

include!("../generated/mesh.rs");

pub use placement::PROTOCOL_VERSION;
/// The oldest protocol version that this release supports.
pub const OLDEST_PROTOCOL: u32 = 1;
