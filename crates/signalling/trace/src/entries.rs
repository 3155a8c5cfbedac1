//! One call's SIP trace: bounded, and small while the call is idle.
//!
//! New entries go to the ring that all traces share. After four idle seconds they are compressed into a block owned by
//! the call, since a call's messages are repetitive and most calls are idle most of the time. On overflow, entries are
//! dropped from the middle, keeping the call's start and its current state.

use crate::encoding::{self, NewEntry};
use crate::entry::{
    EntriesWithEndpoints, Entry, EntryContent, MAX_TIMED_RETRANSMISSIONS, MessageDirection, MessageEndpoints, Tick,
};
use crate::ring::{EvictionAnchor, Ring, RingHandle};
use call::record::CdrRow;
use foldhash::fast::FixedState;
use primitives::clock::{Instant, Now};
use smallvec::SmallVec;
use std::hash::BuildHasher;
use std::time::Duration;

/// Maximum uncompressed bytes of a call's messages.
const MAX_TRACE_BYTES: usize = 48 << 10;
/// Maximum bytes stored per message.
const MAX_MESSAGE_BYTES: usize = 6 << 10;
/// Idle time after which a trace is compressed. Compression costs a fifth of a call's signalling, so short and failed
/// calls skip it.
pub(super) const COMPRESSION_IDLE_TIME: Duration = Duration::from_secs(4);
/// Estimated serialised size of a section, excluding its messages.
const SECTION_OVERHEAD_BYTES: usize = 2 << 10;
/// Approximate fixed overhead of a trace, with its place in the archive's partly filled index and queue.
const TRACE_OVERHEAD_BYTES: usize = size_of::<Entries>() + 160;
/// Text that most traces contain, as a preset dictionary for LZ4. Its blocks stay in memory, so it may change freely.
const LZ4_DICTIONARY: &[u8] = b"SIP/2.0 100 Trying\r\nSIP/2.0 180 Ringing\r\nSIP/2.0 183 Session Progress\r\n\
    SIP/2.0 200 OK\r\nACK sip:INVITE sip:+;user=phone SIP/2.0\r\n\
    Via: SIP/2.0/UDP :5060;branch=z9hG4bK;rport=5060;received=\r\nMax-Forwards: 70\r\n\
    From: <sip:+;user=phone>;tag=\r\nTo: <sip:+>\r\nCall-ID: \r\nCSeq: 1 INVITE\r\n\
    P-Asserted-Identity: <sip:+\r\nRecord-Route: <sip:\r\nContact: <sip::5060>\r\n\
    Allow: INVITE, ACK, CANCEL, BYE, OPTIONS, PRACK, UPDATE, INFO, MESSAGE, NOTIFY, REFER\r\n\
    Supported: timer, replaces, join\r\nSession-Expires: 1800;refresher=uas\r\nServer: Tandem\r\nMin-SE: 90\r\n\
    User-Agent: Tandem\r\nContent-Type: application/sdp\r\nContent-Length: 0\r\n\r\n\
    v=0\r\no=tandem 1 IN IP4 \r\ns=-\r\nc=IN IP4 \r\nt=0 0\r\nm=audio RTP/AVP 8 0 101\r\n\
    a=rtpmap:8 PCMA/8000\r\na=rtpmap:0 PCMU/8000\r\na=rtpmap:101 telephone-event/8000\r\na=fmtp:101 0-15\r\n\
    a=ptime:20\r\na=sendrecv\r\n";

/// The compressed part of a trace.
struct CompressedEntries {
    /// A serialised and compressed [`EntriesWithEndpoints`].
    block: Box<[u8]>,
    /// The number of entries in the compressed block.
    count: usize,
    /// A hash of each entry's SIP message, for detecting retransmissions; 0 for other entries.
    marks: Box<[u32]>,
    /// The retransmissions of these messages that were seen after they were compressed.
    echoes: Retransmissions,
}

/// Retransmissions, one item per entry that has any.
#[derive(Default)]
struct Retransmissions(Vec<RetransmittedEntry>);

struct RetransmittedEntry {
    index: u16,
    count: u16,
    last: Tick,
    /// At most [`MAX_TIMED_RETRANSMISSIONS`].
    times: SmallVec<[Tick; 4]>,
}

/// A call's trace entries that were written to the shared ring buffer since its trace was last compressed.
#[derive(Default)]
struct UncompressedEntries {
    held: RingHandle,
    /// The total size of these entries' SIP messages, in bytes.
    bytes: usize,
    /// A hash of each entry's SIP message, for detecting retransmissions; 0 for other entries.
    marks: SmallVec<[u32; 20]>,
    echoes: Retransmissions,
}

/// The entries of one call's trace.
pub(super) struct Entries {
    began: Now,
    packed: Option<Box<CompressedEntries>>,
    fresh: UncompressedEntries,
    left_out: u32,
    touched: Tick,
    /// Whether the call's source was identified as a trunk or SIP user. Only such traces are worth keeping.
    recognised: bool,
}

/// A decoded SIP trace.
#[derive(Clone, Debug)]
pub struct DecodedTrace {
    /// The trace's start time, to which the entries' times are relative.
    pub began: Now,
    /// The entries in order, each with its transport and addresses if it is a message.
    pub entries: Vec<(Entry, Option<MessageEndpoints>)>,
    /// The number of entries dropped from the middle of the trace to keep it within its limits.
    pub left_out: u32,
}

impl Entries {
    pub(super) fn new(now: Now) -> Self {
        let (fresh, touched) = (UncompressedEntries::default(), Tick::default());
        Self { began: now, packed: None, fresh, left_out: 0, touched, recognised: false }
    }

    pub(super) const fn began(&self) -> Now {
        self.began
    }

    pub(super) const fn is_recognised(&self) -> bool {
        self.recognised
    }

    /// Adds a message. A repeat in the same direction and with the same peer is recorded as a time of the original.
    pub(super) fn message(
        &mut self,
        ring: &Ring,
        now: Instant,
        way: MessageDirection,
        hop: MessageEndpoints,
        bytes: &[u8],
        most: usize,
    ) {
        let at = self.touch(now);
        let mark = mark(way, Some(hop), bytes.len(), bytes);
        let (fresh, packed) = (&mut self.fresh, self.packed.as_deref_mut());
        if fresh.echoes.hears(&fresh.marks, mark, at)
            || packed.is_some_and(|packed| packed.echoes.hears(&packed.marks, mark, at))
        {
            return;
        }
        let length = u32::try_from(bytes.len()).unwrap_or(u32::MAX);
        let bytes = &bytes[..bytes.len().min(MAX_MESSAGE_BYTES)];
        self.make_room(ring, bytes.len(), most);
        self.fresh.bytes += bytes.len();
        self.fresh.marks.push(mark);
        self.write(ring, &NewEntry::Passed { at, way, hop, length, bytes });
    }

    /// Adds an entry other than a message.
    pub(super) fn note(&mut self, ring: &Ring, now: Instant, what: &EntryContent, most: usize) {
        self.recognised |= !matches!(what, EntryContent::Note(call::note::TraceNote::TurnedAway { .. }));
        self.add(ring, now, most, |at| NewEntry::Noted { at, what });
    }

    /// Adds the CDR row of a finished attempt or call.
    pub(super) fn row(&mut self, ring: &Ring, now: Instant, row: &CdrRow, most: usize) {
        self.recognised = true;
        self.add(ring, now, most, |at| NewEntry::Row { at, row });
    }

    fn add<'e>(&mut self, ring: &Ring, now: Instant, most: usize, entry: impl FnOnce(Tick) -> NewEntry<'e>) {
        let at = self.touch(now);
        self.make_room(ring, 0, most);
        self.fresh.marks.push(0);
        self.write(ring, &entry(at));
    }

    fn touch(&mut self, now: Instant) -> Tick {
        self.touched = Tick::of(self.began.mono, now);
        self.touched
    }

    fn write(&mut self, ring: &Ring, entry: &NewEntry<'_>) {
        // An entry too large for a block is dropped without affecting later ones.
        ring.append(&mut self.fresh.held, |room| entry.write(room));
    }

    fn count(&self) -> usize {
        self.packed.as_ref().map_or(0, |packed| packed.count) + self.fresh.marks.len()
    }

    /// Compresses the trace to make room, if another entry of `bytes` would exceed its limits.
    fn make_room(&mut self, ring: &Ring, bytes: usize, most: usize) {
        if self.count() >= most || self.fresh.bytes + bytes > MAX_TRACE_BYTES {
            self.pack(ring, most);
        }
    }

    /// Compresses new entries if the call is idle or the ring needs the space. Returns whether it did.
    pub(super) fn settle(&mut self, ring: &Ring, now: Instant, most: usize) -> bool {
        if self.fresh.held.is_empty() {
            return false;
        }
        let still = Tick::of(self.began.mono, now).span().saturating_sub(self.touched.span());
        if still < COMPRESSION_IDLE_TIME && !ring.is_pressing(&self.fresh.held) {
            return false;
        }
        self.pack(ring, most);
        true
    }

    fn pack(&mut self, ring: &Ring, most: usize) {
        let (mut all, missing) = self.read(ring);
        self.left_out = self.left_out.saturating_add(missing);
        let bytes = |section: &EntriesWithEndpoints| section.message_bytes();
        // Leave room for new entries.
        while all.entries.len() > most * 3 / 4 || bytes(&all) > MAX_TRACE_BYTES * 3 / 4 {
            all.entries.remove((most / 2).min(all.entries.len() - 1));
            self.left_out = self.left_out.saturating_add(1);
        }
        self.packed = Some(Box::new(CompressedEntries {
            count: all.entries.len(),
            marks: all.entries.iter().map(|entry| mark_of(&all, entry)).collect(),
            echoes: Retransmissions::default(),
            block: pack(&all),
        }));
        self.leave(ring);
    }

    /// Releases this trace's entries in the shared ring buffer.
    pub(super) fn leave(&mut self, ring: &Ring) {
        ring.leave(&std::mem::take(&mut self.fresh).held);
    }

    /// See [`Ring::anchor`].
    pub(super) fn anchor(&self, ring: &Ring) -> EvictionAnchor {
        ring.anchor(&self.fresh.held)
    }

    /// All entries in order, and the number of uncompressed ones that the ring has evicted.
    fn read(&self, ring: &Ring) -> (EntriesWithEndpoints, u32) {
        let mut all = self.packed.as_ref().map(|packed| packed.read()).unwrap_or_default();
        let (fresh, missing) = self.fresh.read(ring);
        all.append(fresh);
        (all, missing)
    }

    /// Decodes the trace for display.
    pub(super) fn show(&self, ring: &Ring) -> DecodedTrace {
        let (all, missing) = self.read(ring);
        let hop =
            |entry: &Entry| if let EntryContent::Passed(passed) = &entry.what { all.hop_of(passed) } else { None };
        let entries = all.entries.iter().map(|entry| (entry.clone(), hop(entry))).collect();
        DecodedTrace { began: self.began, entries, left_out: self.left_out.saturating_add(missing) }
    }

    /// The approximate bytes that this trace uses outside the shared ring buffer.
    pub(super) fn size(&self) -> usize {
        TRACE_OVERHEAD_BYTES
            + self.packed.as_ref().map_or(0, |packed| packed.block.len() + packed.marks.len() * size_of::<u32>())
    }
}

impl UncompressedEntries {
    /// The entries that are still in the shared ring buffer, and the number that it has overwritten.
    fn read(&self, ring: &Ring) -> (EntriesWithEndpoints, u32) {
        let mut section = EntriesWithEndpoints::default();
        // This process wrote the entries, so they decode.
        ring.walk(&self.held, |written| {
            if let Some((entry, hop)) = encoding::read(written) {
                section.push(entry, hop);
            }
        });
        section.entries.reverse();
        let missing = self.marks.len().saturating_sub(section.entries.len());
        self.echoes.count_in(&mut section, missing);
        (section, u32::try_from(missing).unwrap_or(u32::MAX))
    }
}

impl Retransmissions {
    /// Counts a retransmission if the message hash `mark` is among `marks`. Returns whether it was.
    fn hears(&mut self, marks: &[u32], mark: u32, at: Tick) -> bool {
        let Some(place) = marks.iter().position(|known| *known == mark) else { return false };
        let place = u16::try_from(place).unwrap_or(u16::MAX);
        match self.0.iter_mut().find(|known| known.index == place) {
            Some(known) => {
                known.count = known.count.saturating_add(1);
                known.last = at;
                if known.times.len() < MAX_TIMED_RETRANSMISSIONS {
                    known.times.push(at);
                }
            }
            None => {
                self.0.push(RetransmittedEntry { index: place, count: 1, last: at, times: smallvec::smallvec![at] })
            }
        }
        true
    }

    /// Adds the retransmission counts to the messages of a trace section whose first `missing` entries are lost.
    fn count_in(&self, section: &mut EntriesWithEndpoints, missing: usize) {
        for RetransmittedEntry { index, count, last, times } in &self.0 {
            let entry = usize::from(*index).checked_sub(missing).and_then(|place| section.entries.get_mut(place));
            if let Some(Entry { what: EntryContent::Passed(passed), .. }) = entry {
                passed.repeats = passed.repeats.saturating_add(*count);
                passed.last = *last;
                passed.repeat_times.extend(times);
                passed.repeat_times.truncate(MAX_TIMED_RETRANSMISSIONS);
            }
        }
    }
}

impl CompressedEntries {
    fn read(&self) -> EntriesWithEndpoints {
        let mut section = unpack(&self.block);
        self.echoes.count_in(&mut section, 0);
        section
    }
}

fn pack(section: &EntriesWithEndpoints) -> Box<[u8]> {
    // Plain values always serialise.
    let room = Vec::with_capacity(section.message_bytes() + SECTION_OVERHEAD_BYTES);
    let written = postcard::to_extend(section, room).expect("a trace can always be written");
    lz4_flex::block::compress_prepend_size_with_dict(&written, LZ4_DICTIONARY).into_boxed_slice()
}

fn unpack(block: &[u8]) -> EntriesWithEndpoints {
    let written =
        lz4_flex::block::decompress_size_prepended_with_dict(block, LZ4_DICTIONARY).expect("it was packed here");
    postcard::from_bytes(&written).expect("it was packed here")
}

/// A non-zero hash that identifies a message within a call, over its retained bytes.
fn mark(way: MessageDirection, hop: Option<MessageEndpoints>, length: usize, bytes: &[u8]) -> u32 {
    let peer = hop.map(|hop| hop.remote);
    let hash = FixedState::default().hash_one((way as u8, peer, length, &bytes[..bytes.len().min(MAX_MESSAGE_BYTES)]));
    u32::try_from(hash >> 32).unwrap_or(0).max(1)
}

fn mark_of(section: &EntriesWithEndpoints, entry: &Entry) -> u32 {
    let EntryContent::Passed(passed) = &entry.what else { return 0 };
    mark(passed.way, section.hop_of(passed), passed.length as usize, &passed.bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use sip::Transport;
    use std::net::SocketAddr;

    const MAX_MESSAGES: usize = 16;

    fn at(ms: u64) -> Instant {
        Instant::from_micros(1_000_000 + ms * 1_000)
    }

    /// A trace with a ring of its own.
    struct TestTrace(Entries, Ring);

    impl TestTrace {
        fn message(&mut self, now: Instant, way: MessageDirection, hop: MessageEndpoints, bytes: &[u8], most: usize) {
            self.0.message(&self.1, now, way, hop, bytes, most);
        }

        fn settle(&mut self, now: Instant, most: usize) -> bool {
            self.0.settle(&self.1, now, most)
        }

        fn show(&self) -> DecodedTrace {
            self.0.show(&self.1)
        }
    }

    fn entries() -> TestTrace {
        TestTrace(Entries::new(Now { mono: at(0), ..Now::default() }), Ring::new(64 << 20))
    }

    fn hop(port: u16) -> MessageEndpoints {
        let address = |port| SocketAddr::from(([192, 0, 2, 1], port));
        MessageEndpoints { transport: Transport::Udp, local: address(5060), remote: address(port) }
    }

    fn message(number: usize) -> Bytes {
        Bytes::from(format!("INFO sip:h SIP/2.0\r\nCSeq: {number} INFO\r\nVia: SIP/2.0/UDP h;branch=z9hG4bK\r\n\r\n"))
    }

    fn messages(entries: &TestTrace) -> Vec<(String, u16, Option<u16>)> {
        let message = |(entry, hop): (Entry, Option<MessageEndpoints>)| {
            let EntryContent::Passed(passed) = entry.what else { return None };
            let text = String::from_utf8(passed.bytes.to_vec()).expect("text");
            let number = text.split("CSeq: ").nth(1).and_then(|rest| rest.split(' ').next()).map(str::to_owned);
            Some((number.unwrap_or_default(), passed.repeats, hop.map(|hop| hop.remote.port())))
        };
        entries.show().entries.into_iter().filter_map(message).collect()
    }

    #[test]
    fn retransmissions_are_counted_in_place_before_and_after_compression() {
        let mut entries = entries();
        entries.message(at(0), MessageDirection::In, hop(1), &message(1), MAX_MESSAGES);
        entries.message(at(1), MessageDirection::Out, hop(2), &message(1), MAX_MESSAGES);
        for ms in [500, 1_500] {
            entries.message(at(ms), MessageDirection::In, hop(1), &message(1), MAX_MESSAGES);
        }
        assert!(!entries.settle(at(5_000), MAX_MESSAGES), "it is not quiet for long enough");
        assert!(entries.settle(at(5_500), MAX_MESSAGES) && !entries.settle(at(19_000), MAX_MESSAGES), "once");
        entries.message(at(19_000), MessageDirection::Out, hop(2), &message(1), MAX_MESSAGES);
        entries.message(at(19_001), MessageDirection::In, hop(3), &message(2), MAX_MESSAGES);
        let expected = [("1".to_owned(), 2, Some(1)), ("1".to_owned(), 1, Some(2)), ("2".to_owned(), 0, Some(3))];
        assert_eq!(messages(&entries), expected);
        assert!(entries.settle(at(30_000), MAX_MESSAGES));
        assert_eq!(messages(&entries), expected, "packing again changes nothing");
        let EntryContent::Passed(passed) = &entries.show().entries[1].0.what else { panic!("a message") };
        assert_eq!(passed.last.span(), Duration::from_millis(19_000));
        let EntryContent::Passed(passed) = &entries.show().entries[0].0.what else { panic!("a message") };
        let times: Vec<u128> = passed.repeat_times.iter().map(|time| time.span().as_millis()).collect();
        assert_eq!(times, [500, 1_500]);
        entries.message(at(30_001), MessageDirection::In, hop(4), &message(1), MAX_MESSAGES);
        assert_eq!(messages(&entries)[3], ("1".to_owned(), 0, Some(4)), "a copy from another address");
    }

    #[test]
    fn the_first_and_the_newest_stay_and_the_rest_is_counted() {
        for pause in [0, 10_500] {
            let mut entries = entries();
            for number in 0..100 {
                let now = at(number * pause);
                entries.message(
                    now,
                    MessageDirection::In,
                    hop(1),
                    &message(usize::try_from(number).expect("small")),
                    MAX_MESSAGES,
                );
                entries.settle(at(number * pause + 10_000), MAX_MESSAGES);
            }
            let left: Vec<usize> =
                messages(&entries).iter().map(|(number, ..)| number.parse().expect("a number")).collect();
            assert!(left.len() <= MAX_MESSAGES && left.is_sorted(), "{left:?}");
            assert_eq!(left[..MAX_MESSAGES / 2], (0..MAX_MESSAGES / 2).collect::<Vec<_>>());
            assert_eq!(left[left.len() - 4..], [96, 97, 98, 99]);
            assert_eq!(entries.0.left_out as usize, 100 - left.len());
        }
    }

    #[test]
    fn a_flood_of_large_messages_keeps_to_its_bytes() {
        let mut entries = entries();
        for number in 0..200 {
            let body = "x".repeat(60_000);
            let large = Bytes::from(format!("INFO sip:h SIP/2.0\r\nCSeq: {number} INFO\r\n\r\n{body}"));
            entries.message(at(number), MessageDirection::In, hop(1), &large, 96);
            assert!(entries.0.fresh.bytes <= MAX_TRACE_BYTES, "{}", entries.0.fresh.bytes);
            assert!(entries.0.size() <= MAX_TRACE_BYTES, "{}", entries.0.size());
        }
        let shown = entries.show();
        assert_eq!(shown.entries.len() + shown.left_out as usize, 200);
        let EntryContent::Passed(passed) = &shown.entries[0].0.what else { panic!("a message") };
        assert!(passed.bytes.len() == MAX_MESSAGE_BYTES && passed.length > 60_000);
    }

    #[test]
    fn the_trace_of_a_quiet_call_is_small() {
        let mut entries = entries();
        let sdp = "v=0\r\no=- 1 1 IN IP4 192.0.2.1\r\ns=-\r\nc=IN IP4 192.0.2.1\r\nt=0 0\r\nm=audio 20000 RTP/AVP 8 0 101\r\n\
                   a=rtpmap:8 PCMA/8000\r\na=rtpmap:0 PCMU/8000\r\na=rtpmap:101 telephone-event/8000\r\na=sendrecv\r\n";
        let lines = "From: <sip:+442071230000@192.0.2.1>;tag=8f3c\r\nTo: <sip:+447700900123@192.0.2.2>;tag=1f.3.8a77-b9\r\n\
                     Call-ID: 18b0f0a7c2e94f0a@192.0.2.1\r\nContact: <sip:1f.3.8a77@192.0.2.9>\r\nMax-Forwards: 70\r\n\
                     Allow: INVITE, ACK, BYE, CANCEL, OPTIONS, PRACK, UPDATE, INFO, REFER, NOTIFY\r\nSupported: timer, 100rel\r\n";
        let mut whole = 0;
        for (number, start) in
            ["INVITE sip:a SIP/2.0", "SIP/2.0 100 Trying", "SIP/2.0 180 Ringing", "SIP/2.0 200 OK", "ACK"]
                .into_iter()
                .enumerate()
        {
            for (way, port) in [(MessageDirection::In, 1), (MessageDirection::Out, 2)] {
                let body = if number % 3 == 0 { sdp } else { "" };
                let via = format!("Via: SIP/2.0/UDP 192.0.2.{port};branch=z9hG4bK{number}{port}7f\r\n");
                let text = Bytes::from(format!("{start}\r\n{via}CSeq: {number} INVITE\r\n{lines}\r\n{body}"));
                whole += text.len();
                entries.message(at(0), way, hop(port), &text, 96);
            }
        }
        assert!(entries.settle(at(15_000), 96));
        assert!(entries.0.size() < 2_000, "{} of {whole}", entries.0.size());
        assert_eq!(entries.1.size(), 256 << 10, "the ring has all its room again");
    }

    #[test]
    fn a_flood_of_one_message_takes_no_room() {
        let mut entries = entries();
        (0..100_000).for_each(|ms| entries.message(at(ms), MessageDirection::In, hop(1), &message(1), MAX_MESSAGES));
        assert_eq!((entries.1.size(), entries.0.fresh.marks.len()), (256 << 10, 1));
        assert_eq!(messages(&entries), [("1".to_owned(), u16::MAX, Some(1))]);
    }

    #[test]
    fn overwritten_entries_are_counted_and_the_rest_keep_their_order() {
        let mut entries = TestTrace(Entries::new(Now { mono: at(0), ..Now::default() }), Ring::new(0));
        let large = |number: usize| {
            let text = format!("INFO sip:h SIP/2.0\r\nCSeq: {number} INFO\r\n\r\n{}", "x".repeat(4_000));
            Bytes::from(text)
        };
        entries.message(at(0), MessageDirection::In, hop(1), &large(1), MAX_MESSAGES);
        let mut others = Entries::new(Now { mono: at(0), ..Now::default() });
        let mut fill = |entries: &TestTrace, from: usize, count: usize| {
            (from..from + count).for_each(|number| {
                others.message(&entries.1, at(0), MessageDirection::In, hop(9), &large(number), 1_000);
                others.fresh.bytes = 0;
            });
        };
        fill(&entries, 1_000, 100);
        entries.message(at(1), MessageDirection::In, hop(1), &large(2), MAX_MESSAGES);
        entries.message(at(2), MessageDirection::In, hop(1), &large(3), MAX_MESSAGES);
        fill(&entries, 2_000, 40);
        entries.message(at(3), MessageDirection::In, hop(1), &large(3), MAX_MESSAGES);
        entries.message(at(4), MessageDirection::In, hop(1), &large(4), MAX_MESSAGES);
        let left = entries.show();
        assert_eq!(
            messages(&entries),
            [("2".to_owned(), 0, Some(1)), ("3".to_owned(), 1, Some(1)), ("4".to_owned(), 0, Some(1))]
        );
        assert_eq!(left.left_out, 1);
        assert!(entries.settle(at(5), MAX_MESSAGES), "what is left is brought into safety before it is quiet");
        assert_eq!((messages(&entries).len(), entries.show().left_out), (3, 1));
    }
}
