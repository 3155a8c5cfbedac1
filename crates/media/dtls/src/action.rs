//! The output of a handshake, common to both DTLS libraries.

use crate::Keys;

/// An action that a handshake requests.
pub(crate) enum HandshakeAction {
    Send(Vec<u8>),
    Secured(Keys),
    /// The peer closed the connection.
    Closed,
}
