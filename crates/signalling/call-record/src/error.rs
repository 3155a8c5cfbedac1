//! Errors in stored data.

/// Why a checkpoint or a stored CDR cannot be decoded.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A field in the fixed-order (postcard) part of the data is truncated or corrupt.
    #[error("truncated or corrupt data: {0}")]
    Malformed(#[from] postcard::Error),
    /// The protobuf block of newer fields at the end of the data is corrupt.
    #[error("corrupt extension block: {0}")]
    Extension(#[from] prost::DecodeError),
    /// The checkpoint has another format version.
    #[error("unsupported checkpoint version {0}")]
    Version(u16),
}
