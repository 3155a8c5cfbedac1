//! What the server knows about the sender of a request, apart from its credentials.

use std::net::IpAddr;

/// An extension of every request.
#[derive(Clone, Copy, Debug)]
pub struct Peer {
    /// The source address of the connection.
    pub address: IpAddr,
    /// Whether the connection uses TLS.
    pub is_https: bool,
    /// Whether the client is on this machine and has full access to the API without a token.
    pub is_trusted: bool,
}
