//! The next hop of an outgoing request.

use serde::{Deserialize, Serialize};
use sip::{Flow, MessageBuilder, Method, Name, Transport};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

/// The pseudo-flow to an announcement. Like the one between calls, it has no socket and no address.
pub(crate) const ANNOUNCEMENT_PSEUDO_FLOW: Flow = Flow { connection: 1, ..Flow::between_calls() };
/// The host in an announcement's URIs.
pub(crate) const ANNOUNCEMENT_URI_HOST: &str = "announcement.invalid";

/// One next hop to which an attempt can be sent.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct NextHop {
    /// The gateway's name in the tables, for health tracking; `None` for a registered contact.
    pub gateway: Option<Arc<str>>,
    /// The host part of the Request-URI, with its port if one was written.
    pub host: Arc<str>,
    /// The complete Request-URI, for a registered contact. It overrides `host`.
    pub uri: Option<Arc<str>>,
    /// The Path header of a registration, to be sent as the Route header.
    pub route: Option<Arc<str>>,
    /// The transport.
    pub transport: Transport,
    /// The resolved address.
    pub remote: SocketAddr,
    /// The flow of a registration, to be used instead of a new one.
    pub flow: Option<Flow>,
    /// A registered contact's q-value, in thousandths. Contacts with equal values are called in parallel (RFC 3261
    /// §16.6). A node that takes over looks the contacts up again.
    #[serde(skip)]
    pub q: u16,
}

impl NextHop {
    /// The hop to an announcement. The call answers that leg itself, and no message is sent.
    #[must_use]
    pub fn to_announcement() -> Self {
        let flow = ANNOUNCEMENT_PSEUDO_FLOW;
        let host = ANNOUNCEMENT_URI_HOST.into();
        Self {
            gateway: None,
            host,
            uri: None,
            route: None,
            transport: flow.transport,
            remote: flow.remote,
            flow: Some(flow),
            q: 0,
        }
    }

    /// The Route header value that sends a request through an outbound proxy (RFC 3261 §8.1.2).
    #[must_use]
    pub fn outbound_proxy_route(proxy: &str, transport: Transport) -> Arc<str> {
        let parameter = if transport == Transport::Udp { ["", ""] } else { [";transport=", transport.param()] };
        ["<sip:", proxy, parameter[0], parameter[1], ";lr>"].concat().into()
    }

    /// Begins a request to this hop outside a dialog.
    pub(crate) fn begin_request(&self, method: Method, uri: &str, via: String, max_forwards: u8) -> MessageBuilder {
        let mut builder = MessageBuilder::request(method, uri).header(Name::Via, via);
        self.route.iter().for_each(|route| builder.add(Name::Route, route));
        builder.header(Name::MaxForwards, max_forwards)
    }

    /// The address for which relay ports are chosen. An announcement has none, so it uses the `other` party's.
    pub(crate) fn media_peer(&self, other: IpAddr) -> IpAddr {
        if self.flow == Some(ANNOUNCEMENT_PSEUDO_FLOW) { other } else { self.remote.ip() }
    }

    /// The transport actually used to reach the hop.
    pub(crate) fn actual_transport(&self) -> Transport {
        self.flow.map_or(self.transport, |flow| flow.transport)
    }

    /// Whether the hop is reached over WebSocket, like a WebRTC client.
    pub(crate) fn is_websocket(&self) -> bool {
        self.actual_transport().is_web()
    }
}
