//! Chunks of a [`schema::Change`] as JSON and a [`RateBlockWriter`], each staged on every node by its own log entry.
//!
//! Chunks are compressed if all members support it: rows of one table are similar and shrink to a fifth, and each node
//! writes a chunk twice, to its log and to staging. Each is split into parts, so that no log entry takes long on a
//! slow link.

use crate::TableStoreError;
use crate::limits;
use crate::priority::{LowThreadPriorityGuard, give_way};
use crate::rate_block::RateBlockWriter;
use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream};
use placement::Cluster;
use schema::{Row, RowKey, VersionGate};
use serde::Serialize;
use std::borrow::Cow;
use std::collections::VecDeque;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::MissedTickBehavior;

/// The first inter-node protocol version that reads compressed chunks.
pub const CHUNK_COMPRESSION_MIN_PROTOCOL: u32 = 3;
/// The first inter-node protocol version that reads chunks split into parts.
const SPLIT_CHUNK_MIN_PROTOCOL: u32 = 4;
/// The first version that reads a [`RateBlockWriter`].
const RATE_BLOCK_MIN_PROTOCOL: u32 = 21;

/// The first byte of a compressed chunk. JSON never starts with it.
const COMPRESSED_CHUNK_TAG: u8 = 1;
/// The header length: the marker byte and the JSON length, little-endian.
const COMPRESSED_CHUNK_HEADER_BYTES: usize = 5;
/// Maximum JSON bytes per chunk. A longer one was not written by this code.
const MAX_IMPORT_CHUNK_JSON_BYTES: usize = 64 << 20;
const _: () = assert!(limits::MAX_ROW_BYTES < MAX_IMPORT_CHUNK_JSON_BYTES, "a row fits into a piece");

/// The first byte of a part of a split chunk if more parts follow. The last part starts with `CHUNK_LAST_PART_TAG`.
const CHUNK_MORE_PARTS_TAG: u8 = 2;
const CHUNK_LAST_PART_TAG: u8 = 3;
/// The maximum size of one part of a split chunk, in bytes: 90 ms at 3 Mbit/s.
const MAX_IMPORT_CHUNK_PART_BYTES: usize = 32 << 10;

/// The chunk encoding.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ImportChunkEncoding {
    /// JSON, which every release reads.
    Plain,
    /// Compressed JSON.
    Packed,
    /// Compressed JSON, split into parts if long.
    Cut,
}

impl ImportChunkEncoding {
    /// The best chunk encoding that all members support.
    pub(crate) fn of(cluster: &Cluster) -> Self {
        match cluster.members().values().map(|member| member.protocol).min() {
            Some(oldest) if oldest < CHUNK_COMPRESSION_MIN_PROTOCOL => Self::Plain,
            Some(oldest) if oldest < SPLIT_CHUNK_MIN_PROTOCOL => Self::Packed,
            Some(_) | None => Self::Cut,
        }
    }

    /// The bytes of JSON after which a chunk of an import takes no further row. A chunk of this size costs each node
    /// well under a millisecond, which matters because the same threads handle SIP messages.
    const fn length(self) -> usize {
        match self {
            Self::Plain => 64 << 10,
            Self::Packed | Self::Cut => 256 << 10,
        }
    }

    /// Encodes a chunk of rows as the bodies of one or more Raft log entries, in order.
    fn write(self, json: Vec<u8>) -> VecDeque<Bytes> {
        let whole = if self == Self::Plain { json.into() } else { pack(json) };
        if self != Self::Cut || whole.len() <= MAX_IMPORT_CHUNK_PART_BYTES {
            return VecDeque::from([whole]);
        }
        // Parts of equal size have comparable delays, by which they are paced.
        let count = whole.len().div_ceil(MAX_IMPORT_CHUNK_PART_BYTES);
        let parts = whole.chunks(whole.len().div_ceil(count));
        let last = parts.len() - 1;
        let marked = |(at, part): (usize, &[u8])| {
            [&[if at == last { CHUNK_LAST_PART_TAG } else { CHUNK_MORE_PARTS_TAG }], part].concat().into()
        };
        parts.enumerate().map(marked).collect()
    }
}

fn pack(json: Vec<u8>) -> Bytes {
    let Ok(length) = u32::try_from(json.len()) else { return json.into() };
    let mut packed = vec![0; COMPRESSED_CHUNK_HEADER_BYTES + lz4_flex::block::get_maximum_output_size(json.len())];
    match lz4_flex::block::compress_into(&json, &mut packed[COMPRESSED_CHUNK_HEADER_BYTES..]) {
        Ok(written) => {
            packed[0] = COMPRESSED_CHUNK_TAG;
            packed[1..COMPRESSED_CHUNK_HEADER_BYTES].copy_from_slice(&length.to_le_bytes());
            packed.truncate(COMPRESSED_CHUNK_HEADER_BYTES + written);
            // The spare capacity would otherwise stay allocated while the chunk is in flight.
            packed.shrink_to_fit();
            packed.into()
        }
        Err(_) => json.into(),
    }
}

/// The payload of one Raft log entry that stages a chunk of rows ahead of its commit.
#[derive(Debug)]
pub(crate) struct StagedChunk {
    /// The payload's index within the import.
    pub(crate) number: u32,
    pub(crate) body: Bytes,
    /// The number of the import's rows that are completely replicated once this payload has been.
    pub(crate) rows: u64,
}

/// Splits rows and keys into chunks of bounded size.
pub(crate) struct RowChunker<I> {
    put: I,
    delete: std::vec::IntoIter<RowKey>,
    form: ImportChunkEncoding,
    has_rate_blocks: bool,
    /// The table features that the import must not use yet, because a leader on an older release would silently drop
    /// them.
    withheld: VersionGate,
    number: u32,
    /// The remaining parts of the latest chunk, and its row count.
    parts: VecDeque<Bytes>,
    rows: u64,
}

impl<I: Iterator<Item = Row>> RowChunker<I> {
    pub(crate) fn new(put: I, delete: Vec<RowKey>, cluster: &Cluster) -> Self {
        let (form, withheld) = (ImportChunkEncoding::of(cluster), VersionGate::from(cluster));
        let has_rate_blocks = cluster.members().values().all(|member| member.protocol >= RATE_BLOCK_MIN_PROTOCOL);
        Self {
            put,
            delete: delete.into_iter(),
            form,
            has_rate_blocks,
            withheld,
            number: 0,
            parts: VecDeque::new(),
            rows: 0,
        }
    }

    /// Encodes the next chunk, if any rows remain.
    fn fill(&mut self) -> Result<(), TableStoreError> {
        let (mut json, mut last) = (b"{\"put\":[".to_vec(), None);
        let (mut rates, empty) = (RateBlockWriter::default(), json.len());
        while json.len() + rates.size() < self.form.length()
            && let Some(row) = self.put.next()
        {
            give_way();
            self.withheld.check([&row], None).map_err(TableStoreError::Refused)?;
            limits::check_rows([&row], None)?;
            if self.has_rate_blocks
                && let Row::Rate(rate) = &row
            {
                rates.push(rate)?;
            } else {
                let follows = json.len() > empty;
                push(&mut json, follows, &row)?;
            }
            self.rows += 1;
            last = Some(row);
        }
        json.extend_from_slice(b"],\"delete\":[");
        let mut deletes = false;
        while json.len() + rates.size() < self.form.length()
            && let Some(key) = self.delete.next()
        {
            give_way();
            push(&mut json, deletes, &key)?;
            deletes = true;
        }
        json.extend_from_slice(b"]}");
        if last.is_none() && !deletes {
            return Ok(());
        }
        rates.append_to(&mut json);
        self.parts = self.form.write(json);
        match (self.parts.front(), last) {
            // Only chunks for an older release are not split.
            (Some(body), Some(row)) if body.len() > limits::MAX_ENTRY_BYTES => {
                Err(limits::too_long_for_older(row.key(), body.len()))
            }
            _ => Ok(()),
        }
    }
}

fn push(json: &mut Vec<u8>, follows: bool, item: &impl Serialize) -> Result<(), TableStoreError> {
    if follows {
        json.push(b',');
    }
    serde_json::to_writer(json, item)
        .map_err(|error| TableStoreError::Fault(format!("failed to encode a row: {error}")))
}

impl<I: Iterator<Item = Row>> Iterator for RowChunker<I> {
    type Item = Result<StagedChunk, TableStoreError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.parts.is_empty()
            && let Err(error) = self.fill()
        {
            return Some(Err(error));
        }
        let body = self.parts.pop_front()?;
        let number = self.number;
        self.number += 1;
        let rows = if self.parts.is_empty() { std::mem::take(&mut self.rows) } else { 0 };
        Some(Ok(StagedChunk { number, body, rows }))
    }
}

/// The most chunks of an import in flight at once. [`crate::pacing`] admits fewer on a slow link.
pub(crate) const MAX_IMPORT_CHUNKS_IN_FLIGHT: usize = 48;
/// The interval between the chunks of an import, which leaves CPU time for calls.
const IMPORT_CHUNK_INTERVAL: Duration = Duration::from_millis(8);

type StagedChunkResult = Result<StagedChunk, TableStoreError>;

/// Returns the chunks of an import as a stream. They are encoded in the background, and spaced out in time to leave CPU
/// for calls.
pub(crate) fn sent<I>(pieces: RowChunker<I>, apart: bool) -> BoxStream<'static, StagedChunkResult>
where
    I: Iterator<Item = Row> + Send + 'static,
{
    paced(written(pieces, apart))
}

/// Encodes the chunks of an import on a blocking thread, because each takes milliseconds and must not delay SIP
/// messages. With in-memory storage, each chunk is instead encoded when it is requested.
fn written(
    mut pieces: impl Iterator<Item = StagedChunkResult> + Send + 'static,
    apart: bool,
) -> BoxStream<'static, StagedChunkResult> {
    if !apart {
        return stream::iter(pieces).boxed();
    }
    let (sender, receiver) = mpsc::channel(MAX_IMPORT_CHUNKS_IN_FLIGHT);
    let writing = tokio::task::spawn_blocking(move || {
        let _low = LowThreadPriorityGuard::begin();
        // Stop when the receiver is gone because the import failed.
        while let Some(piece) = pieces.next()
            && sender.blocking_send(piece).is_ok()
        {}
    });
    stream::unfold((receiver, Some(writing)), |(mut receiver, mut writing)| async move {
        if let Some(piece) = receiver.recv().await {
            return Some((piece, (receiver, writing)));
        }
        // If the encoder panicked, the import is incomplete.
        let stopped = writing.take()?.await.err()?;
        Some((Err(TableStoreError::Fault(stopped.to_string())), (receiver, writing)))
    })
    .boxed()
}

/// Yields the chunks at least [`IMPORT_CHUNK_INTERVAL`] apart. The parts of one follow each other at once.
fn paced(parts: BoxStream<'static, StagedChunkResult>) -> BoxStream<'static, StagedChunkResult> {
    let mut pace = tokio::time::interval(IMPORT_CHUNK_INTERVAL);
    pace.set_missed_tick_behavior(MissedTickBehavior::Delay);
    stream::unfold((parts, pace), |(mut parts, mut pace)| async move {
        let part = parts.next().await?;
        if part.as_ref().is_ok_and(|part| part.body.first() != Some(&CHUNK_MORE_PARTS_TAG)) {
            pace.tick().await;
        }
        Some((part, (parts, pace)))
    })
    .boxed()
}

/// Reassembles a chunk of rows from the parts in which it was staged.
#[derive(Debug, Default)]
pub(crate) struct ImportChunkAssembler(Vec<u8>);

impl ImportChunkAssembler {
    /// Adds the body of the next staged log entry. Returns the chunk's JSON once it is complete.
    pub(crate) fn take<'b>(&mut self, body: &'b [u8]) -> Result<Option<Cow<'b, [u8]>>, String> {
        let (more, part) = match body.split_first() {
            Some((&CHUNK_MORE_PARTS_TAG, part)) => (true, part),
            Some((&CHUNK_LAST_PART_TAG, part)) => (false, part),
            Some(_) | None if self.0.is_empty() => return read(body).map(Some),
            Some(_) | None => return Err("its last part is missing".into()),
        };
        if self.0.len() + part.len() > MAX_IMPORT_CHUNK_JSON_BYTES {
            return Err(format!("it has more than {MAX_IMPORT_CHUNK_JSON_BYTES} bytes"));
        }
        self.0.extend_from_slice(part);
        if more {
            return Ok(None);
        }
        read(&std::mem::take(&mut self.0)).map(|json| Some(Cow::Owned(json.into_owned())))
    }

    /// Whether no incomplete chunk is pending.
    pub(crate) const fn is_done(&self) -> bool {
        self.0.is_empty()
    }
}

/// The JSON of a plain or compressed chunk.
fn read(piece: &[u8]) -> Result<Cow<'_, [u8]>, String> {
    let Some((header, packed)) = piece
        .split_first_chunk::<COMPRESSED_CHUNK_HEADER_BYTES>()
        .filter(|(header, _)| header[0] == COMPRESSED_CHUNK_TAG)
    else {
        return Ok(Cow::Borrowed(piece));
    };
    let length = u32::from_le_bytes([header[1], header[2], header[3], header[4]]) as usize;
    if length > MAX_IMPORT_CHUNK_JSON_BYTES {
        return Err(format!("it declares {length} bytes"));
    }
    let json = lz4_flex::block::decompress(packed, length).map_err(|error| error.to_string())?;
    if json.len() != length {
        return Err(format!("it should have {length} bytes, but has {}", json.len()));
    }
    Ok(Cow::Owned(json))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn json() -> Vec<u8> {
        let rows: Vec<String> =
            (0..3000).map(|row| format!("{{\"Ported\":{{\"number\":\"+447{row:08}\"}}}}")).collect();
        format!("{{\"put\":[{}],\"delete\":[]}}", rows.join(",")).into_bytes()
    }

    /// Generates data that barely compresses.
    fn noise(length: usize) -> Vec<u8> {
        let mut state = 1_u64;
        let mut byte = || {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (state >> 56) as u8
        };
        (0..length).map(|_| byte()).collect()
    }

    fn join(bodies: &[Bytes]) -> Result<Vec<u8>, String> {
        let mut joiner = ImportChunkAssembler::default();
        for (at, body) in bodies.iter().enumerate() {
            let whole = joiner.take(body)?;
            assert_eq!(whole.is_some(), at + 1 == bodies.len(), "it is whole with its last part");
            if let Some(json) = whole {
                assert!(joiner.is_done());
                return Ok(json.into_owned());
            }
        }
        Err("nothing was whole".into())
    }

    #[test]
    fn chunk_round_trips_in_every_encoding_and_is_smaller_compressed() {
        for form in [ImportChunkEncoding::Plain, ImportChunkEncoding::Packed, ImportChunkEncoding::Cut] {
            let written = Vec::from(form.write(json()));
            assert_eq!((written.len(), join(&written)), (1, Ok(json())), "{form:?}");
            assert_eq!(written[0].len() * 4 < json().len(), form != ImportChunkEncoding::Plain, "{form:?}");
        }
    }

    #[test]
    fn long_chunk_is_split_and_reassembled_and_a_lone_part_is_invalid() {
        let long = noise(3 * MAX_IMPORT_CHUNK_PART_BYTES);
        let parts = Vec::from(ImportChunkEncoding::Cut.write(long.clone()));
        assert_eq!(parts.len(), 4);
        assert!(parts.iter().all(|part| part.len() <= MAX_IMPORT_CHUNK_PART_BYTES + 1));
        assert_eq!(join(&parts), Ok(long));
        let without = |left_out: usize| {
            let mut some = parts.clone();
            some.remove(left_out);
            some
        };
        assert!(join(&without(1)).is_err(), "what is there does not unpack");
        let [next] = &Vec::from(ImportChunkEncoding::Cut.write(json()))[..] else { panic!("it is short") };
        let mut joiner = ImportChunkAssembler::default();
        assert_eq!(joiner.take(&parts[0]), Ok(None));
        assert!(joiner.take(next).is_err(), "another piece is not its end");
    }

    #[test]
    fn an_incomplete_chunk_is_refused_regardless_of_its_header() {
        let packed = pack(json());
        for end in
            [COMPRESSED_CHUNK_HEADER_BYTES, COMPRESSED_CHUNK_HEADER_BYTES + 1, packed.len() / 2, packed.len() - 1]
        {
            assert!(read(&packed[..end]).is_err(), "{end} bytes");
        }
        for length in [0, 1, u32::MAX, 1 << 20] {
            let mut wrong = packed.to_vec();
            wrong[1..COMPRESSED_CHUNK_HEADER_BYTES].copy_from_slice(&length.to_le_bytes());
            assert!(read(&wrong).is_err(), "{length}");
        }
    }

    #[tokio::test]
    async fn chunks_are_paced() {
        let began = tokio::time::Instant::now();
        let chunk = |number| Ok(StagedChunk { number, body: Bytes::from_static(b"{}"), rows: 1 });
        let chunks = paced(stream::iter(0..5).map(chunk).boxed());
        let items: Vec<u32> = chunks.map(|chunk| chunk.expect("a chunk").number).collect().await;
        assert_eq!(items, [0, 1, 2, 3, 4]);
        assert!(began.elapsed() >= IMPORT_CHUNK_INTERVAL * 4, "{:?}", began.elapsed());
    }
}
