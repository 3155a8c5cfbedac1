//! Live audio over WebSocket: the client side of Twilio's Media Streams protocol.
//!
//! A [`Client`] opens connections to the service of a `[[stream]]`. A [`Session`] carries one call's audio over them,
//! and replaces a connection that fails.

mod connection;
mod messages;
mod session;

pub use connection::{Client, Connection};
pub use messages::StreamIdentity;
pub use session::{Session, SessionInputs, SessionOutcome};

use tokio_tungstenite::tungstenite;

/// Why a connection could not be opened, or has ended. No message contains the URL, whose query may hold a key.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The row cannot be turned into an HTTP request.
    #[error("the URL or the password is invalid")]
    Invalid,
    /// The host has no address.
    #[error("the host name does not resolve")]
    Unresolved,
    /// The node's destination rules forbid all addresses of the host.
    #[error("the address is one of this node's listeners, or is local and not in `allow_destinations`")]
    Forbidden,
    /// The service did not accept the connection, a message or a ping in time.
    #[error("the service does not respond")]
    Timeout,
    /// The service closed the connection with this status code (RFC 6455 §7.4), which is not a normal closure.
    #[error("the service closed the connection with status {0}")]
    Closed(u16),
    /// TCP or TLS failed.
    #[error(transparent)]
    Io(#[from] std::io::Error),
    /// The handshake was rejected, or the service violated the WebSocket protocol.
    #[error(transparent)]
    WebSocket(Box<tungstenite::Error>),
}

impl Error {
    /// Whether the service has closed the connection on purpose, and not because of a restart or a failure.
    const fn is_rejection(&self) -> bool {
        matches!(self, Self::Closed(status) if !matches!(*status, 1001 | 1006 | 1011..=1014))
    }
}

impl From<tungstenite::Error> for Error {
    fn from(error: tungstenite::Error) -> Self {
        Self::WebSocket(Box::new(error))
    }
}

impl From<tokio::time::error::Elapsed> for Error {
    fn from(_: tokio::time::error::Elapsed) -> Self {
        Self::Timeout
    }
}

/// Counts a connection that was `opened`, `failed` to open or was `lost`.
fn count_connection(stream: &schema::Stream, result: &'static str) {
    metrics::counter!("tandem_stream_connections_total", "stream" => stream.name.clone(), "result" => result)
        .increment(1);
}

/// Counts a message to or from a service that was dropped.
fn count_dropped(stream: &schema::Stream, reason: &'static str) {
    metrics::counter!("tandem_stream_dropped_total", "stream" => stream.name.clone(), "reason" => reason).increment(1);
}
