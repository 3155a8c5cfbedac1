//! The output of a handshake, common to both DTLS libraries.

use crate::SrtpMasterKeys;

/// An action that a handshake requests.
pub(crate) enum HandshakeAction {
    Send(Vec<u8>),
    Secured(SrtpMasterKeys),
    /// The peer closed the connection.
    Closed,
}
