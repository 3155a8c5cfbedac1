//! A message's flow: its transport, two addresses and, for streams, the connection.

use serde::{Deserialize, Serialize};
use std::fmt;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

/// The transports of SIP (RFC 3261 §18, RFC 7118).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the names are the RFCs' own")]
pub enum Transport {
    Udp,
    Tcp,
    Tls,
    Ws,
    Wss,
}

impl Transport {
    /// Whether it is a WebSocket (RFC 7118), which in practice means a browser.
    #[must_use]
    pub const fn is_web(self) -> bool {
        matches!(self, Self::Ws | Self::Wss)
    }

    /// Whether the transport is encrypted.
    #[must_use]
    pub const fn is_secure(self) -> bool {
        matches!(self, Self::Tls | Self::Wss)
    }

    /// Whether the transport retransmits by itself, so that SIP does not (RFC 3261 §17).
    #[must_use]
    pub const fn is_reliable(self) -> bool {
        !matches!(self, Self::Udp)
    }

    /// The token in a Via, upper case.
    #[must_use]
    pub const fn via_token(self) -> &'static str {
        match self {
            Self::Udp => "UDP",
            Self::Tcp => "TCP",
            Self::Tls => "TLS",
            Self::Ws => "WS",
            Self::Wss => "WSS",
        }
    }

    /// The value of a `transport` URI parameter.
    #[must_use]
    pub const fn param(self) -> &'static str {
        match self {
            Self::Udp => "udp",
            Self::Tcp => "tcp",
            Self::Tls => "tls",
            Self::Ws => "ws",
            Self::Wss => "wss",
        }
    }

    /// Reads either token, in any case.
    #[must_use]
    pub fn of(text: &str) -> Option<Self> {
        [Self::Udp, Self::Tcp, Self::Tls, Self::Ws, Self::Wss]
            .into_iter()
            .find(|transport| transport.param().eq_ignore_ascii_case(text))
    }

    /// The port that a URI without one means (RFC 3261 §19.1.2).
    #[must_use]
    pub const fn default_port(self) -> u16 {
        match self {
            Self::Udp | Self::Tcp => 5060,
            Self::Tls => 5061,
            Self::Ws => 80,
            Self::Wss => 443,
        }
    }
}

/// A transport path between us and a peer.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Flow {
    /// The transport protocol.
    pub transport: Transport,
    /// Our address: the listener that receives or sends.
    pub local: SocketAddr,
    /// The peer's address.
    pub remote: SocketAddr,
    /// For stream transports, the connection ID, unique in this process; 0 if there is no connection yet.
    pub connection: u64,
    /// The cluster node that owns the socket (the edge node); 0 means the local node.
    pub edge: u64,
}

impl Flow {
    /// A value for [`Self::connection`] that selects the newest connection that the peer's host has opened to the edge
    /// node, if there is one.
    pub const ANY_CONNECTION: u64 = u64::MAX;

    /// A flow from a local listener, without a connection.
    #[must_use]
    pub const fn new(transport: Transport, local: SocketAddr, remote: SocketAddr) -> Self {
        Self { transport, local, remote, connection: 0, edge: 0 }
    }

    /// The pseudo-flow between two calls in a cluster. It has no socket: messages are routed by the call ID in a
    /// request's Request-URI or a response's branch, to whichever node has that call. Delivery is unreliable.
    #[must_use]
    pub const fn between_calls() -> Self {
        let nowhere = SocketAddr::new(IpAddr::V4(Ipv4Addr::UNSPECIFIED), 0);
        Self::new(Transport::Udp, nowhere, nowhere)
    }

    /// Whether this is the pseudo-flow between two calls in the cluster, [`Self::between_calls`].
    #[must_use]
    pub const fn is_between_calls(&self) -> bool {
        self.remote.port() == 0 && self.remote.ip().is_unspecified()
    }
}

/// Omits addresses, because flows appear in logs.
impl fmt::Debug for Flow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Flow({}#{})", self.transport.param(), self.connection)
    }
}
