//! CDR storage errors.

/// A CDR storage error.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// CDRs cannot be read or written.
    #[error("call records: {0}")]
    Storage(String),
    /// An actor did not start.
    #[error("actor: {0}")]
    Spawn(#[from] ractor::SpawnErr),
}

pub(crate) fn storage_error(error: impl std::fmt::Display) -> Error {
    Error::Storage(error.to_string())
}
