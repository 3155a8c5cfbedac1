//! The registrar's messages as those of `registrations.proto`.

use super::{Copies, Message, UNSTAMPED};
use crate::cluster::Carried;
use primitives::clock::Wall;
use proto::registrar_message::Content;
use proto::{
    AorCopies, AorCopy, ClosedConnection, Convert, FetchAors, ForwardedRegister, RegistrarMessage, SipTransport,
};
use sip::{Flow, Transport};

impl Convert<RegistrarMessage> for Message {
    fn into_wire(self) -> RegistrarMessage {
        let content = match self {
            Self::Register(carried) => Content::Register(carried.into_wire()),
            Self::Copy(copies) => Content::Copy(copies.into_wire()),
            Self::Fetch { shards, after } => {
                Content::Fetch(FetchAors { shards: shards.into_wire(), after: after.map(String::from) })
            }
            Self::Lookup(aor) => Content::Lookup(aor.into()),
            Self::Held(aor) => Content::Held(aor.into()),
            Self::Closed(aor, connection) => Content::Closed(ClosedConnection { aor: aor.into(), connection }),
        };
        RegistrarMessage { content: Some(content) }
    }

    fn from_wire(wire: RegistrarMessage) -> Option<Self> {
        Some(match wire.content? {
            Content::Register(register) => Self::Register(Convert::from_wire(register)?),
            Content::Copy(copies) => Self::Copy(Convert::from_wire(copies)?),
            Content::Fetch(FetchAors { shards, after }) => {
                Self::Fetch { shards: Convert::from_wire(shards)?, after: after.map(Box::from) }
            }
            Content::Lookup(aor) => Self::Lookup(aor.into()),
            Content::Held(aor) => Self::Held(aor.into()),
            Content::Closed(ClosedConnection { aor, connection }) => Self::Closed(aor.into(), connection),
        })
    }
}

impl Convert<AorCopies> for Copies {
    fn into_wire(self) -> AorCopies {
        let rows = self.rows.into_iter().zip(self.stamps.into_iter().chain(std::iter::repeat(UNSTAMPED)));
        let copies = rows.map(|((aor, row), stamp)| AorCopy {
            aor: aor.into(),
            bindings: row.into_wire(),
            version: stamp.into_wire(),
        });
        AorCopies { at: self.at.0, copies: copies.collect(), more: self.more }
    }

    fn from_wire(wire: AorCopies) -> Option<Self> {
        let mut copies = Self { at: Wall(wire.at), more: wire.more, ..Self::default() };
        for AorCopy { aor, bindings, version } in wire.copies {
            copies.push(&aor, Convert::from_wire(bindings)?, Convert::from_wire(version)?);
        }
        Some(copies)
    }
}

impl Convert<ForwardedRegister> for Carried {
    fn into_wire(self) -> ForwardedRegister {
        let Self { bytes: request, flow: Flow { transport, local, remote, connection, edge }, tried } = self;
        let transport = match transport {
            Transport::Udp => SipTransport::Udp,
            Transport::Tcp => SipTransport::Tcp,
            Transport::Tls => SipTransport::Tls,
            Transport::Ws => SipTransport::Ws,
            Transport::Wss => SipTransport::Wss,
        };
        let (local, remote) = (local.to_string(), remote.to_string());
        ForwardedRegister { request, transport: transport.into(), local, remote, connection, edge, tried }
    }

    fn from_wire(wire: ForwardedRegister) -> Option<Self> {
        let ForwardedRegister { request, transport, local, remote, connection, edge, tried } = wire;
        let transport = match SipTransport::try_from(transport).ok()? {
            SipTransport::Udp => Transport::Udp,
            SipTransport::Tcp => Transport::Tcp,
            SipTransport::Tls => Transport::Tls,
            SipTransport::Ws => Transport::Ws,
            SipTransport::Wss => Transport::Wss,
        };
        let flow = Flow { transport, local: local.parse().ok()?, remote: remote.parse().ok()?, connection, edge };
        Some(Self { bytes: request, flow, tried })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::Encoding;

    #[test]
    fn released_messages_keep_their_content_in_protobuf() {
        let released: [&[u8]; 6] = [
            &[1, 0, 1, b'R', 2, 0, 127, 0, 0, 1, 50, 0, 127, 0, 0, 2, 60, 7, 8, 1, 9],
            &[1, 1, 9, 2, 1, b'a', 1, 8, 1, 7, 1, b'b', 0, 1, 2, 1, 2, 3, 4, 5, 6, 2, 99, 0],
            &[1, 2, 2, 5, 6, 1, 1, b'a'],
            &[1, 3, 1, b'a'],
            &[1, 4, 1, b'a'],
            &[1, 5, 1, b'a', 7],
        ];
        for bytes in released {
            let protobuf = Message::decode(bytes).unwrap().encode(Encoding::Protobuf);
            assert_eq!(Message::decode(&protobuf).unwrap().encode(Encoding::Legacy), bytes);
        }
    }
}
