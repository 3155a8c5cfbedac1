//! Encodes CDR rows column by column, which puts similar values next to each other.
//!
//! Tandem compresses blocks itself, because Snappy is the only compression that every build of RocksDB has. A store is
//! therefore equally small in every build, and can be opened by every build.

use crate::error::{Result, damaged, failed};
use cdr::{COLUMN_COUNT, Cdr, Column};
use flate2::Compression;
use flate2::read::DeflateDecoder;
use flate2::write::DeflateEncoder;
use std::io::{Read as _, Write as _};

/// Ends each value. UTF-8 never contains this byte.
const VALUE_TERMINATOR: u8 = 0xFF;
/// The prefix length of a value that begins with the whole of its base value.
const WHOLE_BASE_PREFIX_MARKER: u8 = 0xFE;
/// Columns are compressed in runs of about this many bytes, so that digits and text get different Huffman codes.
const COMPRESSION_RUN_BYTES: usize = 2_000;

/// Columns that usually begin like an earlier column of the same row, and are stored without the common prefix. This
/// list is part of the stored format.
const PREFIX_COMPRESSION_COLUMN_PAIRS: [(Column, Column); 10] = [
    (Column::CallId, Column::Id),
    (Column::Ringing, Column::Started),
    (Column::Answered, Column::Started),
    (Column::Ended, Column::Started),
    (Column::CallerOut, Column::CallerIn),
    (Column::CalledOut, Column::CalledIn),
    (Column::CalledE164, Column::CalledOut),
    (Column::Payer, Column::IngressAccount),
    (Column::SellDestination, Column::Destination),
    (Column::BuyDestination, Column::Destination),
];

/// A value that a row needs in one of some columns to be of use to a query.
#[derive(Clone, Copy)]
pub(crate) struct RequiredColumnValue<'v> {
    pub(crate) columns: &'static [Column],
    pub(crate) value: &'v str,
}

fn bases() -> [Option<Column>; COLUMN_COUNT] {
    Column::ALL.map(|column| {
        PREFIX_COMPRESSION_COLUMN_PAIRS.iter().find(|(derived, _)| *derived == column).map(|(_, base)| *base)
    })
}

/// Many values are empty, and the test costs less than a call of `memcpy`.
fn append(bytes: &mut Vec<u8>, value: &[u8]) {
    if !value.is_empty() {
        bytes.extend_from_slice(value);
    }
}

/// The row count and then each column, as separate pieces.
fn pieces(rows: &[&Cdr]) -> Vec<Vec<u8>> {
    let encode = |(column, base): (Column, Option<Column>)| {
        let typical = rows.first().map_or(0, |row| row.get(column).len().min(64));
        let mut bytes = Vec::with_capacity(rows.len() * (typical + 2));
        for row in rows {
            let mut value = row.get(column).as_bytes();
            if let Some(base) = base.map(|base| row.get(base).as_bytes()) {
                let common = base.iter().zip(value).take_while(|(one, other)| one == other).count();
                let length = u8::try_from(common).unwrap_or(u8::MAX).min(WHOLE_BASE_PREFIX_MARKER - 1);
                let (mark, skipped) =
                    if common == base.len() { (WHOLE_BASE_PREFIX_MARKER, common) } else { (length, length.into()) };
                bytes.push(mark);
                value = &value[skipped..];
            }
            append(&mut bytes, value);
            bytes.push(VALUE_TERMINATOR);
        }
        bytes
    };
    let count = u32::try_from(rows.len()).expect("batches are small").to_le_bytes().to_vec();
    std::iter::once(count).chain(Column::ALL.into_iter().zip(bases()).map(encode)).collect()
}

/// Reverses [`pieces`], and numbers the rows. Another release may have written fewer or more columns.
///
/// It skips rows that certainly lack a needed value, which costs far less than building and then rejecting them.
fn rows(bytes: &[u8], needed: &[RequiredColumnValue<'_>]) -> Option<Vec<(usize, Cdr)>> {
    let (count, body) = bytes.split_first_chunk()?;
    let (count, bases) = (u32::from_le_bytes(*count) as usize, bases());
    let mut cells: Vec<&[u8]> = Vec::with_capacity(count.saturating_mul(COLUMN_COUNT).min(body.len()) + 1);
    cells.extend(body.split(|byte| *byte == VALUE_TERMINATOR));
    cells.pop();
    let columns = cells.len().checked_div(count).unwrap_or(0).min(COLUMN_COUNT);
    if count > cells.len() || cells.len().checked_rem(count).is_some_and(|rest| rest > 0) {
        return None;
    }
    let is_candidate = |row: &usize| {
        let cell = |column: Column| cells.get(column as usize * count + row).copied().unwrap_or_default();
        let may_hold = |column: Column, value: &str| match (bases[column as usize], cell(column)) {
            (None, stored) => stored == value.as_bytes(),
            (Some(base), [WHOLE_BASE_PREFIX_MARKER]) if bases[base as usize].is_none() => {
                cell(base) == value.as_bytes()
            }
            (Some(_), stored) => stored != [0] || value.is_empty(),
        };
        // Other charges name further accounts and destinations.
        !cell(Column::OtherCharges).is_empty()
            || needed.iter().all(|it| it.columns.iter().any(|column| may_hold(*column, it.value)))
    };
    let (mut text, mut ends) = (Vec::new(), [0; COLUMN_COUNT + 1]);
    let decode = |row: usize| {
        text.clear();
        for (column, base) in bases.iter().enumerate().take(columns) {
            let mut cell = cells[column * count + row];
            if let Some(base) = *base {
                let (start, end) = (ends[base as usize], ends[base as usize + 1]);
                let (mark, rest) = cell.split_first()?;
                text.extend_from_within(
                    start..if *mark == WHOLE_BASE_PREFIX_MARKER { end } else { end.min(start + usize::from(*mark)) },
                );
                cell = rest;
            }
            append(&mut text, cell);
            ends[column + 1] = text.len();
        }
        Some((row, Cdr::from_joined(&text, ends[1..=columns].iter().copied())?))
    };
    (0..count).filter(is_candidate).map(decode).collect()
}

/// Encodes rows quickly, for the network and for a day's tail.
pub(crate) fn pack(rows: &[&Cdr]) -> Vec<u8> {
    lz4_flex::compress_prepend_size(&pieces(rows).concat())
}

pub(crate) fn unpack(bytes: &[u8]) -> Result<Vec<Cdr>> {
    let (length, compressed) = bytes.split_first_chunk().ok_or_else(damaged)?;
    let length = u32::from_le_bytes(*length) as usize;
    let plain = lz4_flex::decompress(compressed, length).map_err(failed)?;
    // lz4 can accept truncated input, which would read as rows with fewer columns.
    let rows = rows(&plain, &[]).filter(|_| plain.len() == length).ok_or_else(damaged)?;
    Ok(rows.into_iter().map(|(_, row)| row).collect())
}

/// Encodes a block compactly. Each row comes with its offset in the order in which its segment received the rows.
pub(crate) fn encode(block: &[(u16, Cdr)]) -> Result<Vec<u8>> {
    let offsets: Vec<u16> = block.iter().map(|(offset, _)| *offset).collect();
    let mut all = vec![postcard::to_stdvec(&offsets).map_err(failed)?];
    all.extend(pieces(&block.iter().map(|(_, row)| row).collect::<Vec<_>>()));
    deflate(&all)
}

/// The rows of a block with their offsets, except some of those that lack a needed value.
pub(crate) fn decode(bytes: &[u8], needed: &[RequiredColumnValue<'_>]) -> Result<Vec<(u16, Cdr)>> {
    let bytes = inflate(bytes)?;
    let (offsets, rest): (Vec<u16>, _) = postcard::take_from_bytes(&bytes).map_err(failed)?;
    let with_offset = |(at, row): (usize, Cdr)| Some((*offsets.get(at)?, row));
    rows(rest, needed).and_then(|rows| rows.into_iter().map(with_offset).collect()).ok_or_else(damaged)
}

pub(crate) fn deflate(pieces: &[Vec<u8>]) -> Result<Vec<u8>> {
    // Its tables are larger than a block, and each new one would be mapped and faulted in.
    static SPARE_DEFLATE_ENCODER: parking_lot::Mutex<Option<DeflateEncoder<Vec<u8>>>> = parking_lot::Mutex::new(None);
    let spare = SPARE_DEFLATE_ENCODER.lock().take();
    let (mut encoder, mut run) = (spare.unwrap_or_else(|| DeflateEncoder::new(Vec::new(), Compression::new(4))), 0);
    for piece in pieces {
        if run >= COMPRESSION_RUN_BYTES {
            encoder.flush().map_err(failed)?;
            run = 0;
        }
        encoder.write_all(piece).map_err(failed)?;
        run += piece.len();
    }
    let deflated = encoder.reset(Vec::new()).map_err(failed)?;
    *SPARE_DEFLATE_ENCODER.lock() = Some(encoder);
    Ok(deflated)
}

pub(crate) fn inflate(bytes: &[u8]) -> Result<Vec<u8>> {
    let mut plain = Vec::with_capacity(bytes.len() * 4);
    DeflateDecoder::new(bytes).read_to_end(&mut plain).map_err(failed)?;
    Ok(plain)
}
