//! The error of stores and sinks.

/// Why a store or sink failed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Error {
    /// The request itself is wrong, so repeating it does not help.
    #[error("{0}")]
    Invalid(String),
    /// The destination is down, full or too slow. The request may succeed later.
    #[error("{0}")]
    Unavailable(String),
}
