//! SIP messages forwarded between nodes, because they arrived at a node without their call or must be sent through
//! another node's socket.

use super::WireFormat;
use bytes::Bytes;
use placement::{MAX_PAST_OWNERS, NodeId};
use proto::{ForwardedSip, SipTransport};
use serde::{Deserialize, Serialize};
use sip::{Flow, Transport};

/// A SIP message for another node's call, registration or socket.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct ForwardedSipMessage {
    /// The complete SIP message.
    pub(crate) bytes: Bytes,
    /// The flow on which the message arrived or must be sent. It always names the node that holds the socket.
    pub(crate) flow: Flow,
    /// The nodes that have already forwarded the message because they did not have its call.
    pub(crate) tried: Vec<NodeId>,
}

impl ForwardedSipMessage {
    /// The most nodes that may forward one SIP message: every remembered owner of its call's shard, plus the current
    /// owner again for the final response.
    pub(crate) const MAX_HOPS: usize = MAX_PAST_OWNERS + 2;
}

impl WireFormat for ForwardedSipMessage {
    type Protobuf = ForwardedSip;

    fn has_legacy_form(&self) -> bool {
        true
    }

    fn into_protobuf(self) -> ForwardedSip {
        let Self { bytes: text, flow: Flow { transport, local, remote, connection, edge }, tried } = self;
        let transport = match transport {
            Transport::Udp => SipTransport::Udp,
            Transport::Tcp => SipTransport::Tcp,
            Transport::Tls => SipTransport::Tls,
            Transport::Ws => SipTransport::Ws,
            Transport::Wss => SipTransport::Wss,
        };
        let local = local.to_string();
        let remote = remote.to_string();
        ForwardedSip { text, transport: transport.into(), local, remote, connection, edge, tried }
    }

    fn from_protobuf(wire: ForwardedSip) -> Option<Self> {
        let ForwardedSip { text, transport, local, remote, connection, edge, tried } = wire;
        let transport = match SipTransport::try_from(transport).ok()? {
            SipTransport::Udp => Transport::Udp,
            SipTransport::Tcp => Transport::Tcp,
            SipTransport::Tls => Transport::Tls,
            SipTransport::Ws => Transport::Ws,
            SipTransport::Wss => Transport::Wss,
        };
        let flow = Flow { transport, local: local.parse().ok()?, remote: remote.parse().ok()?, connection, edge };
        Some(Self { bytes: text, flow, tried })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::BodyEncoding;

    #[test]
    fn forwarded_message_round_trips_and_garbage_is_rejected() {
        let local = ([127, 0, 0, 1], 5060).into();
        let remote = "[2001:db8::1]:5062".parse().unwrap();
        let flow = Flow { edge: 7, ..Flow::new(Transport::Udp, local, remote) };
        let carried =
            ForwardedSipMessage { bytes: Bytes::from_static(b"BYE sip:x SIP/2.0\r\n\r\n"), flow, tried: vec![1] };
        for encoding in [BodyEncoding::Legacy, BodyEncoding::Protobuf] {
            let encoded = carried.clone().encode(encoding);
            assert_eq!(ForwardedSipMessage::decode(&encoded), Some(carried.clone()));
            assert_eq!(ForwardedSipMessage::decode(&encoded[..5]), None);
            assert_eq!(ForwardedSipMessage::decode(b""), None);
            let mut foreign = encoded.to_vec();
            foreign[0] = 200;
            assert_eq!(ForwardedSipMessage::decode(&foreign), None, "a version that nobody knows is refused");
        }
    }
}
