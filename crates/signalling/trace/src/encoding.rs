//! The encoding of SIP trace entries in the ring buffer that all calls share. A message is stored verbatim after a
//! fixed-size header. Other entries are rare and varied, and use serde; a CDR row is serialised directly into the ring.
//! Only this process reads the format.

use crate::entry::{Entry, EntryContent, MessageDirection, MessageEndpoints, Tick, TracedMessage};
use crate::hop;
use bytes::Bytes;
use call::record::CdrRow;

/// Entry tags, in addition to the message directions.
const ENTRY_TAG_NOTE: u8 = 3;
const ENTRY_TAG_CDR_ROW: u8 = 4;
/// Size of a message header: direction, time, length and addresses.
const MESSAGE_ENTRY_HEADER_BYTES: usize = 1 + 4 + 4 + hop::ENCODED_ENDPOINTS_BYTES;

/// One entry, to be written.
pub(super) enum NewEntry<'a> {
    /// A message.
    Passed { at: Tick, way: MessageDirection, hop: MessageEndpoints, length: u32, bytes: &'a [u8] },
    /// A CDR row, which is decoded as [`EntryContent::Row`].
    Row { at: Tick, row: &'a CdrRow },
    /// Anything else.
    Noted { at: Tick, what: &'a EntryContent },
}

impl NewEntry<'_> {
    /// Encodes the entry into `room`. Returns its length, or `None` if it does not fit.
    pub(super) fn write(&self, room: &mut [u8]) -> Option<usize> {
        match self {
            Self::Passed { at, way, hop, length, bytes } => {
                let (head, rest) = room.split_first_chunk_mut::<MESSAGE_ENTRY_HEADER_BYTES>()?;
                head[0] = code(*way);
                head[1..5].copy_from_slice(&at.to_bits().to_le_bytes());
                head[5..9].copy_from_slice(&length.to_le_bytes());
                head[9..].copy_from_slice(&hop::write(hop));
                rest.get_mut(..bytes.len())?.copy_from_slice(bytes);
                Some(MESSAGE_ENTRY_HEADER_BYTES + bytes.len())
            }
            Self::Row { at, row } => {
                let (head, rest) = room.split_first_chunk_mut::<5>()?;
                head[0] = ENTRY_TAG_CDR_ROW;
                head[1..].copy_from_slice(&at.to_bits().to_le_bytes());
                Some(5 + postcard::to_slice(row, rest).ok()?.len())
            }
            Self::Noted { at, what } => {
                let (head, rest) = room.split_first_mut()?;
                *head = ENTRY_TAG_NOTE;
                Some(1 + postcard::to_slice(&(at, what), rest).ok()?.len())
            }
        }
    }
}

/// Decodes an entry, with its addresses if it is a message.
pub(super) fn read(written: &[u8]) -> Option<(Entry, Option<MessageEndpoints>)> {
    if let Some(noted) = written.strip_prefix(&[ENTRY_TAG_NOTE]) {
        let (at, what) = postcard::from_bytes(noted).ok()?;
        return Some((Entry { at, what }, None));
    }
    if let Some(written) = written.strip_prefix(&[ENTRY_TAG_CDR_ROW]) {
        let (at, row) = written.split_first_chunk()?;
        return Some((Entry { at: Tick::of_bits(u32::from_le_bytes(*at)), what: EntryContent::Row(row.into()) }, None));
    }
    let (head, bytes) = written.split_first_chunk::<MESSAGE_ENTRY_HEADER_BYTES>()?;
    let number = |at: usize| Some(u32::from_le_bytes(head.get(at..at + 4)?.try_into().ok()?));
    let (at, length) = (Tick::of_bits(number(1)?), number(5)?);
    let (way, hop) = (way(head[0])?, hop::read(head.last_chunk()?)?);
    let passed = TracedMessage {
        way,
        hop: 0,
        repeats: 0,
        last: at,
        repeat_times: Vec::new(),
        length,
        bytes: Bytes::copy_from_slice(bytes),
    };
    Some((Entry { at, what: EntryContent::Passed(passed) }, Some(hop)))
}

const fn code(way: MessageDirection) -> u8 {
    match way {
        MessageDirection::In => 0,
        MessageDirection::Out => 1,
        MessageDirection::Unsent => 2,
    }
}

fn way(code: u8) -> Option<MessageDirection> {
    [MessageDirection::In, MessageDirection::Out, MessageDirection::Unsent].get(usize::from(code)).copied()
}

#[cfg(test)]
mod tests {
    use super::*;
    use call::effect::MediaSide;
    use sip::Transport;

    #[test]
    fn entries_round_trip_and_are_not_written_without_space() {
        let hop = MessageEndpoints {
            transport: Transport::Tcp,
            local: "192.0.2.1:5060".parse().expect("an address"),
            remote: "[2001:db8::1]:40000".parse().expect("an address"),
        };
        let at = Tick::of_bits(123_456_789);
        for way in [MessageDirection::In, MessageDirection::Out, MessageDirection::Unsent] {
            for bytes in [&b""[..], b"INVITE sip:x@test SIP/2.0"] {
                let (mut room, passed) = ([9; 100], NewEntry::Passed { at, way, hop, length: 70_000, bytes });
                let length = passed.write(&mut room).expect("there is room");
                let (entry, its) = read(&room[..length]).expect("it reads");
                let EntryContent::Passed(passed) = entry.what else { panic!("{:?}", entry.what) };
                assert_eq!((its, entry.at, passed.last, passed.way), (Some(hop), at, at, way));
                assert_eq!((passed.length, &passed.bytes[..], passed.repeats), (70_000, bytes, 0));
            }
        }
        let what = EntryContent::Heard(MediaSide::B);
        let (mut room, noted) = ([9; 100], NewEntry::Noted { at, what: &what });
        let length = noted.write(&mut room).expect("there is room");
        let (entry, its) = read(&room[..length]).expect("it reads");
        assert!(
            entry.at == at && its.is_none() && matches!(entry.what, EntryContent::Heard(MediaSide::B)),
            "{entry:?}"
        );
        // A row of zeros and empty strings.
        let mut row: CdrRow = postcard::from_bytes(&[0; 100]).expect("a row");
        row.called_in = "442079460000".into();
        let ended = NewEntry::Row { at, row: &row };
        let length = ended.write(&mut room).expect("there is room");
        let (entry, its) = read(&room[..length]).expect("it reads");
        let EntryContent::Row(written) = &entry.what else { panic!("{:?}", entry.what) };
        assert_eq!((entry.at, its, crate::row(written)), (at, None, Some(row.clone())));
        assert_eq!(ended.write(&mut room[..length - 1]).or(ended.write(&mut [0; 4])), None);
        let passed = NewEntry::Passed { at, way: MessageDirection::In, hop, length: 5, bytes: b"12345" };
        assert_eq!(
            passed
                .write(&mut [0; MESSAGE_ENTRY_HEADER_BYTES + 4])
                .or(passed.write(&mut [0; MESSAGE_ENTRY_HEADER_BYTES - 1]))
                .or(noted.write(&mut [])),
            None
        );
        assert!(
            read(b"").is_none()
                && read(&[0; MESSAGE_ENTRY_HEADER_BYTES - 1]).is_none()
                && read(&[5; MESSAGE_ENTRY_HEADER_BYTES]).is_none()
        );
    }
}
