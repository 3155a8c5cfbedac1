//! Stable error codes.

use serde::{Deserialize, Serialize};

/// The kind of an error. On the wire it is in snake case, such as `not_found`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Code {
    /// The parameters or the body cannot be parsed.
    BadRequest,
    /// The route has no query parameter of this name.
    UnknownParameter,
    /// The token is missing, unknown or revoked.
    Unauthorized,
    /// The token has expired.
    TokenExpired,
    /// The token does not allow this request.
    Forbidden,
    /// The route or resource does not exist.
    NotFound,
    /// The route does not have this method.
    MethodNotAllowed,
    /// The request conflicts with the current state.
    Conflict,
    /// A row or token with this key exists.
    AlreadyExists,
    /// Another row refers to the one that would be deleted.
    InUse,
    /// The row belongs to another account, and moving it was not requested.
    OtherAccount,
    /// A caller ID or destination does not belong to the row's account.
    ForeignReference,
    /// The change removes a limit or a price, and was not confirmed.
    ConfirmationRequired,
    /// The `Idempotency-Key` was used for a different request.
    IdempotencyKeyReused,
    /// The request with this `Idempotency-Key` has succeeded, but its response was not kept.
    AlreadyDone,
    /// The request with this `Idempotency-Key` was interrupted, and may have taken effect.
    OutcomeUnknown,
    /// The client has too many requests. Retry after the seconds in `Retry-After`.
    TooManyRequests,
    /// The tables are not at the revision in `expect`.
    RevisionMismatch,
    /// The files would undo changes that were made after their export.
    StaleExport,
    /// The request needs all nodes to run this release.
    UpgradeIncomplete,
    /// `If-Match` does not match the resource.
    PreconditionFailed,
    /// The request exceeds a size limit.
    TooLarge,
    /// The route does not accept this `Content-Type`.
    UnsupportedMediaType,
    /// The request is well-formed, but a value is not allowed.
    Invalid,
    /// The node cannot serve the request now. Retry, here or at another node.
    Unavailable,
    /// No quorum confirmed the change. It may still take effect.
    NoQuorum,
    /// The request timed out. A change may still take effect.
    Timeout,
    /// The node cannot write to its disk.
    StorageFailed,
    /// A fault of the node. A client also reads a code of a later release as this one.
    #[default]
    #[serde(other)]
    Internal,
}

impl Code {
    /// The general code for an HTTP status.
    pub(crate) const fn of_status(status: u16) -> Self {
        match status {
            400 => Self::BadRequest,
            401 => Self::Unauthorized,
            403 => Self::Forbidden,
            404 => Self::NotFound,
            405 => Self::MethodNotAllowed,
            409 => Self::Conflict,
            412 => Self::PreconditionFailed,
            413 => Self::TooLarge,
            415 => Self::UnsupportedMediaType,
            422 => Self::Invalid,
            429 => Self::TooManyRequests,
            503 => Self::Unavailable,
            504 => Self::Timeout,
            507 => Self::StorageFailed,
            _ => Self::Internal,
        }
    }
}
