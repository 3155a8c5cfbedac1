//! SIP messages forwarded between nodes, because they arrived at a node without their call or must be sent through
//! another node's socket.

use super::body;
use bytes::Bytes;
use placement::{NodeId, PAST};
use serde::{Deserialize, Serialize};
use sip::Flow;

/// A SIP message for another node's call, registration or socket.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Carried {
    /// The complete SIP message.
    pub(crate) bytes: Bytes,
    /// The flow on which the message arrived or must be sent. It always names the node that holds the socket.
    pub(crate) flow: Flow,
    /// The nodes that have already forwarded the message because they did not have its call.
    pub(crate) tried: Vec<NodeId>,
}

impl Carried {
    /// The most nodes that may forward one SIP message: every remembered owner of its call's shard, plus the current
    /// owner again for the final response.
    pub(crate) const MAX_TRIED: usize = PAST + 2;

    pub(crate) fn encode(&self) -> Bytes {
        body::encode(self)
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        body::decode(bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sip::Transport;

    #[test]
    fn a_carried_message_reads_back_and_rubbish_does_not() {
        let at = ([127, 0, 0, 1], 5060).into();
        let flow = Flow { edge: 7, ..Flow::new(Transport::Udp, at, at) };
        let carried = Carried { bytes: Bytes::from_static(b"BYE sip:x SIP/2.0\r\n\r\n"), flow, tried: vec![1] };
        let encoded = carried.encode();
        assert_eq!(Carried::decode(&encoded), Some(carried));
        assert_eq!(Carried::decode(&encoded[..5]), None);
        assert_eq!(Carried::decode(b""), None);
        let mut foreign = encoded.to_vec();
        foreign[0] = 200;
        assert_eq!(Carried::decode(&foreign), None, "a version that nobody knows is refused");
    }
}
