//! Converts display names in ISO 8859-1, which older European exchanges send although RFC 3261 §7.3.1 requires UTF-8.
//! They are only for display, so the call continues with the converted name.

use super::{HeaderField, MAX_MESSAGE_BYTES};
use crate::name::Name;
use bytes::Bytes;

/// The original From and To, which a response must echo byte for byte (RFC 3261 §8.2.6.2).
#[derive(Clone, Debug)]
pub(super) struct OriginalFromAndTo {
    pub(super) from: Bytes,
    pub(super) to: Bytes,
}

/// Whether a header's value can start with a display name.
const fn names_people(name: Name) -> bool {
    matches!(
        name,
        Name::From
            | Name::To
            | Name::Contact
            | Name::PAssertedIdentity
            | Name::PPreferredIdentity
            | Name::RemotePartyId
            | Name::Diversion
            | Name::HistoryInfo
            | Name::ReferTo
            | Name::ReferredBy
    )
}

/// The message with its display names converted to UTF-8; `None` if no name is in another character set, or the message
/// would become too large.
pub(super) fn in_utf8(bytes: &Bytes, fields: &[HeaderField]) -> Option<(Bytes, Box<OriginalFromAndTo>)> {
    let foreign =
        |field: &&HeaderField| names_people(field.name) && std::str::from_utf8(field.value.of(bytes)).is_err();
    let mut out = Vec::new();
    let mut copied = 0;
    for field in fields.iter().filter(foreign) {
        let range = field.value.range();
        out.extend_from_slice(&bytes[copied..range.start]);
        // The first 256 characters of Unicode are those of ISO 8859-1.
        let text: String = bytes[range.clone()].iter().copied().map(char::from).collect();
        out.extend_from_slice(text.as_bytes());
        copied = range.end;
    }
    out.extend_from_slice(&bytes[copied..]);
    let written = |name| {
        let field = fields.iter().find(|field| field.name == name);
        field.map_or_else(Bytes::new, |field| bytes.slice(field.value.range()))
    };
    let written = OriginalFromAndTo { from: written(Name::From), to: written(Name::To) };
    (copied > 0 && out.len() <= MAX_MESSAGE_BYTES).then(|| (out.into(), Box::new(written)))
}
