//! The registrar's messages as those of `registrations.proto`.

use super::{AorReplicas, LEGACY_AOR_VERSION_STAMP, RegistrationMeshMessage};
use crate::cluster::WireFormat;
use primitives::clock::Wall;
use proto::registrar_message::Content;
use proto::{AorCopies, AorCopy, ClosedConnection, FetchAors, RegistrarMessage, WireConvert};

impl WireFormat for RegistrationMeshMessage {
    type Protobuf = RegistrarMessage;

    fn has_legacy_form(&self) -> bool {
        match self {
            Self::Register(_)
            | Self::Copy(_)
            | Self::Fetch { .. }
            | Self::Lookup(_)
            | Self::Held(_)
            | Self::Closed(..) => true,
        }
    }

    fn into_protobuf(self) -> RegistrarMessage {
        let content = match self {
            Self::Register(carried) => Content::Register(carried.into_protobuf()),
            Self::Copy(copies) => Content::Copy(copies.into_protobuf()),
            Self::Fetch { shards, after } => {
                Content::Fetch(FetchAors { shards: shards.into_wire(), after: after.map(String::from) })
            }
            Self::Lookup(aor) => Content::Lookup(aor.into()),
            Self::Held(aor) => Content::Held(aor.into()),
            Self::Closed(aor, connection) => Content::Closed(ClosedConnection { aor: aor.into(), connection }),
        };
        RegistrarMessage { content: Some(content) }
    }

    fn from_protobuf(wire: RegistrarMessage) -> Option<Self> {
        Some(match wire.content? {
            Content::Register(register) => Self::Register(WireFormat::from_protobuf(register)?),
            Content::Copy(copies) => Self::Copy(WireFormat::from_protobuf(copies)?),
            Content::Fetch(FetchAors { shards, after }) => {
                Self::Fetch { shards: WireConvert::from_wire(shards)?, after: after.map(Box::from) }
            }
            Content::Lookup(aor) => Self::Lookup(aor.into()),
            Content::Held(aor) => Self::Held(aor.into()),
            Content::Closed(ClosedConnection { aor, connection }) => Self::Closed(aor.into(), connection),
        })
    }

    fn after_postcard(self) -> Self {
        if let Self::Copy(copies) = self { Self::Copy(copies.with_credential_hashes_in_rows()) } else { self }
    }
}

impl WireFormat for AorReplicas {
    type Protobuf = AorCopies;

    fn has_legacy_form(&self) -> bool {
        true
    }

    fn into_protobuf(self) -> AorCopies {
        let rows =
            self.rows.into_iter().zip(self.stamps.into_iter().chain(std::iter::repeat(LEGACY_AOR_VERSION_STAMP)));
        let copies = rows.map(|((aor, row), stamp)| AorCopy {
            aor: aor.into(),
            bindings: row.into_wire(),
            version: stamp.into_wire(),
        });
        AorCopies { at: self.at.0, copies: copies.collect(), more: self.more }
    }

    fn from_protobuf(wire: AorCopies) -> Option<Self> {
        let mut copies = Self { at: Wall(wire.at), more: wire.more, ..Self::default() };
        for AorCopy { aor, bindings, version } in wire.copies {
            copies.push(&aor, WireConvert::from_wire(bindings)?, WireConvert::from_wire(version)?);
        }
        Some(copies)
    }

    fn after_postcard(self) -> Self {
        self.with_credential_hashes_in_rows()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::body::assert_compatible;

    #[test]
    fn released_messages_keep_their_content_in_protobuf() {
        assert_compatible::<RegistrationMeshMessage>(&[
            &[1, 0, 1, b'R', 2, 0, 127, 0, 0, 1, 50, 0, 127, 0, 0, 2, 60, 7, 8, 1, 9],
            &[1, 1, 9, 2, 1, b'a', 1, 8, 1, 7, 1, b'b', 0, 1, 2, 1, 2, 3, 4, 5, 6, 2, 99, 0],
            &[1, 2, 2, 5, 6, 1, 1, b'a'],
            &[1, 3, 1, b'a'],
            &[1, 4, 1, b'a'],
            &[1, 5, 1, b'a', 7],
        ]);
    }
}
