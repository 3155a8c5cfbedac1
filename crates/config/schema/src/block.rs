//! Blocks: a compact encoding of one deck's rates, or of ported numbers, for storage and transfer.
//!
//! A block is `kind, version, count`, followed by the rows in ascending order, each delta-encoded against the previous
//! one: about ten bytes per rate and five per ported number. Every number is a varint (LEB128), with seven bits per
//! byte, lowest first. A block does not name its deck; the code that stores or sends it does. Blocks of a later version
//! are rejected, never guessed at. Rates that use no newer fields are written in the first version, so that older
//! releases can read them.

mod wire;

use crate::breakout::Breakout;
use crate::digits::{E164, Prefix};
use crate::qualifier::Qualifier;
use crate::routing_number::RoutingNumber;
use crate::rows::{Ported, Price, ShortCalls};
use primitives::clock::Wall;
use rust_decimal::Decimal;
use wire::{BlockReader, BlockWriter};

/// The most rows of a block.
pub const MAX_ROWS: usize = 4096;

/// The first byte of a block, which marks it as a block of rates. The letters are the same as in row keys.
const RATES_TAG: u8 = b'E';
const PORTED_TAG: u8 = b'O';
/// The second byte of a block: its format version. A version's row format never changes; a new format needs a new
/// version.
const VERSION_BASE: u8 = 1;
/// The block format version for rates that are blocked (`closed`) or have a destination name.
const VERSION_NAMED: u8 = 2;
/// The block format version for rates with a qualifier or a `first_rate`. Each rate ends with a second byte of flags.
const VERSION_QUALIFIED: u8 = 3;
/// Like [`VERSION_QUALIFIED`], with one more flag for the terms of short calls.
const VERSION_SHORT_CALLS: u8 = 4;

/// Why bytes cannot be decoded as a block.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum BlockError {
    /// The bytes are a block of another kind, or not a block.
    #[error("a block of rates or of ported numbers was expected, not one that begins with byte {0:#04x}")]
    Kind(u8),
    /// The block was written in a later format version than this release supports.
    #[error("the block has version {0}, and this program reads up to version {VERSION_SHORT_CALLS}")]
    Version(u8),
    /// The block is truncated or contains invalid data.
    #[error("the block is damaged: {0}")]
    Damaged(&'static str),
}

/// Encodes up to [`MAX_ROWS`] rates.
///
/// # Panics
/// Panics if there are more, or they are not in ascending order of their keys.
#[must_use]
pub fn encode_rates(rates: &[Price]) -> Vec<u8> {
    assert!(rates.len() <= MAX_ROWS, "at most {MAX_ROWS} rates");
    let is_plain = rates.iter().all(|rate| !rate.closed && rate.destination.is_empty());
    let is_qualified = rates.iter().any(|rate| !rate.qualifier.is_none() || rate.first_rate.is_some());
    let version = if rates.iter().any(|rate| !rate.short_calls.is_none()) {
        VERSION_SHORT_CALLS
    } else if is_qualified {
        VERSION_QUALIFIED
    } else if is_plain {
        VERSION_BASE
    } else {
        VERSION_NAMED
    };
    let mut writer = BlockWriter::begin(RATES_TAG, version, rates.len());
    let mut before = DELTA_BASELINE;
    for (at, rate) in rates.iter().enumerate() {
        assert!(at == 0 || key(&before) < key(rate), "rates must ascend");
        put_rate(&mut writer, &before, rate);
        if version >= VERSION_QUALIFIED {
            put_qualifier(&mut writer, &before, rate);
        }
        before = *rate;
    }
    writer.into_bytes()
}

/// Decodes the output of [`encode_rates`]: rates in ascending order of their keys.
///
/// # Errors
/// Fails unless the bytes are a valid rate block of a supported version.
pub fn decode_rates(bytes: &[u8]) -> Result<Vec<Price>, BlockError> {
    let version = bytes
        .get(1)
        .copied()
        .filter(|version| matches!(*version, VERSION_NAMED..=VERSION_SHORT_CALLS))
        .unwrap_or(VERSION_BASE);
    let (mut reader, count) = BlockReader::begin(bytes, RATES_TAG, version, MAX_ROWS)?;
    let known = if version >= VERSION_NAMED { differs::ALL_FLAGS } else { differs::BASE_FLAGS };
    let mut rates: Vec<Price> = Vec::with_capacity(count);
    let mut before = DELTA_BASELINE;
    for at in 0..count {
        let mut rate = take_rate(&mut reader, &before, known)?;
        if version >= VERSION_QUALIFIED {
            take_qualifier(&mut reader, &mut rate, version)?;
        }
        if at > 0 && key(&before) >= key(&rate) {
            return Err(BlockError::Damaged("its rates are not sorted by prefix"));
        }
        rates.push(rate);
        before = rate;
    }
    reader.end()?;
    Ok(rates)
}

/// Encodes up to [`MAX_ROWS`] ported numbers.
///
/// # Panics
/// Panics if there are more, or they are not in ascending order.
#[must_use]
pub fn encode_ported(ported: &[Ported]) -> Vec<u8> {
    assert!(ported.len() <= MAX_ROWS, "at most {MAX_ROWS} numbers");
    assert!(ported.is_sorted_by(|a, b| a.number < b.number), "numbers must ascend");
    let mut writer = BlockWriter::begin(PORTED_TAG, VERSION_BASE, ported.len());
    let (mut number, mut lrn) = (DELTA_BASELINE.prefix, DELTA_BASELINE.prefix);
    for row in ported {
        writer.digits(number, row.number.digits());
        let packed = Prefix::of_packed(row.lrn.word());
        writer.digits(lrn, packed);
        (number, lrn) = (row.number.digits(), packed);
    }
    writer.into_bytes()
}

/// Decodes the output of [`encode_ported`]: numbers in ascending order.
///
/// # Errors
/// Fails unless the bytes are a valid block of ported numbers of a supported version.
pub fn decode_ported(bytes: &[u8]) -> Result<Vec<Ported>, BlockError> {
    let (mut reader, count) = BlockReader::begin(bytes, PORTED_TAG, VERSION_BASE, MAX_ROWS)?;
    let mut ported: Vec<Ported> = Vec::with_capacity(count);
    let (mut number, mut lrn) = (DELTA_BASELINE.prefix, DELTA_BASELINE.prefix);
    for at in 0..count {
        (number, lrn) = (reader.digits(number)?, reader.packed(lrn)?);
        let row = Ported {
            number: E164::of_word(number.word())
                .ok_or(BlockError::Damaged("it holds digits that are not an E.164 number"))?,
            lrn: RoutingNumber::of_word(lrn.word()).ok_or(BlockError::Damaged("it holds an invalid routing number"))?,
        };
        if at > 0 && ported[at - 1].number >= row.number {
            return Err(BlockError::Damaged("its numbers are not sorted"));
        }
        ported.push(row);
    }
    reader.end()?;
    Ok(ported)
}

/// The baseline against which a block's first row is delta-encoded.
const DELTA_BASELINE: Price = Price {
    prefix: crate::Prefix::EMPTY,
    qualifier: Qualifier::NONE,
    rate: Decimal::ZERO,
    first_rate: None,
    short_calls: ShortCalls::NONE,
    connect_fee: Decimal::ZERO,
    initial: 1,
    next: 1,
    from: None,
    to: None,
    closed: false,
    destination: Breakout::NONE,
};

const fn key(price: &Price) -> (u64, Option<Wall>, Qualifier) {
    (price.prefix.word(), price.from, price.qualifier)
}

/// Flags in the byte after a rate's prefix, marking the fields that differ from the previous rate.
mod differs {
    pub(super) const RATE_FLAG: u8 = 1;
    pub(super) const CONNECT_FEE_FLAG: u8 = 2;
    pub(super) const INITIAL_FLAG: u8 = 4;
    pub(super) const NEXT_FLAG: u8 = 8;
    pub(super) const FROM_FLAG: u8 = 16;
    pub(super) const TO_FLAG: u8 = 32;
    /// All field flags that the first version of the block format defines.
    pub(super) const BASE_FLAGS: u8 = 63;
    pub(super) const CLOSED_FLAG: u8 = 64;
    pub(super) const DESTINATION_FLAG: u8 = 128;
    pub(super) const ALL_FLAGS: u8 = 255;
}

fn put_rate(writer: &mut BlockWriter, before: &Price, rate: &Price) {
    // Compare the representation: 0.010 and 0.0100 are equal but not identical.
    let alike = |a: Decimal, b: Decimal| a.serialize() == b.serialize();
    let bit = |bit: u8, alike: bool| if alike { 0 } else { bit };
    let bits = bit(differs::RATE_FLAG, alike(before.rate, rate.rate))
        | bit(differs::CONNECT_FEE_FLAG, alike(before.connect_fee, rate.connect_fee))
        | bit(differs::INITIAL_FLAG, before.initial == rate.initial)
        | bit(differs::NEXT_FLAG, before.next == rate.next)
        | bit(differs::FROM_FLAG, before.from == rate.from)
        | bit(differs::TO_FLAG, before.to == rate.to)
        | bit(differs::CLOSED_FLAG, before.closed == rate.closed)
        | bit(differs::DESTINATION_FLAG, before.destination == rate.destination);
    writer.digits(before.prefix, rate.prefix);
    writer.byte(bits);
    for (bit, money) in [(differs::RATE_FLAG, rate.rate), (differs::CONNECT_FEE_FLAG, rate.connect_fee)] {
        if bits & bit != 0 {
            writer.money(money);
        }
    }
    for (bit, seconds) in [(differs::INITIAL_FLAG, rate.initial), (differs::NEXT_FLAG, rate.next)] {
        if bits & bit != 0 {
            writer.varint(u128::from(seconds));
        }
    }
    for (bit, moment) in [(differs::FROM_FLAG, rate.from), (differs::TO_FLAG, rate.to)] {
        if bits & bit != 0 {
            writer.varint(moment.map_or(0, |moment| u128::from(moment.0) + 1));
        }
    }
    if bits & differs::DESTINATION_FLAG != 0 {
        writer.text(rate.destination.as_str());
    }
}

/// Decodes one rate, which is stored as its differences from the rate `before`. `known` has the field flags that the
/// block's format version supports.
fn take_rate(reader: &mut BlockReader<'_>, before: &Price, known: u8) -> Result<Price, BlockError> {
    let mut rate = Price { prefix: reader.digits(before.prefix)?, ..*before };
    let bits = reader.byte()?;
    if bits & !known != 0 {
        return Err(BlockError::Damaged("a rate has unknown fields"));
    }
    for (bit, money) in [(differs::RATE_FLAG, &mut rate.rate), (differs::CONNECT_FEE_FLAG, &mut rate.connect_fee)] {
        if bits & bit != 0 {
            *money = reader.money()?;
        }
    }
    for (bit, seconds) in [(differs::INITIAL_FLAG, &mut rate.initial), (differs::NEXT_FLAG, &mut rate.next)] {
        if bits & bit != 0 {
            *seconds = reader.seconds()?;
        }
    }
    for (bit, moment) in [(differs::FROM_FLAG, &mut rate.from), (differs::TO_FLAG, &mut rate.to)] {
        if bits & bit != 0 {
            *moment = reader.moment()?;
        }
    }
    rate.closed ^= bits & differs::CLOSED_FLAG != 0;
    if bits & differs::DESTINATION_FLAG != 0 {
        rate.destination = Breakout::named(reader.text()?);
    }
    Ok(rate)
}

/// Flags in a rate's second byte: its qualifier differs from the previous rate's, it has a `first_rate`, and
/// it has terms for short calls.
const HAS_NEW_QUALIFIER: u8 = 1;
const HAS_FIRST_RATE: u8 = 2;
const HAS_SHORT_CALLS: u8 = 4;

fn put_qualifier(writer: &mut BlockWriter, before: &Price, rate: &Price) {
    let is_other = before.qualifier != rate.qualifier;
    writer.byte(
        (u8::from(is_other) * HAS_NEW_QUALIFIER)
            | (u8::from(rate.first_rate.is_some()) * HAS_FIRST_RATE)
            | (u8::from(!rate.short_calls.is_none()) * HAS_SHORT_CALLS),
    );
    if is_other {
        writer.text(rate.qualifier.as_str());
    }
    if let Some(first_rate) = rate.first_rate {
        writer.money(first_rate);
    }
    if !rate.short_calls.is_none() {
        writer.varint(rate.short_calls.grace_seconds.into());
        writer.varint(rate.short_calls.seconds.into());
        writer.money(rate.short_calls.fee);
    }
}

fn take_qualifier(reader: &mut BlockReader<'_>, rate: &mut Price, version: u8) -> Result<(), BlockError> {
    let bits = reader.byte()?;
    let newer = if version >= VERSION_SHORT_CALLS { HAS_SHORT_CALLS } else { 0 };
    if bits & !(HAS_NEW_QUALIFIER | HAS_FIRST_RATE | newer) != 0 {
        return Err(BlockError::Damaged("a rate has unknown fields"));
    }
    if bits & HAS_NEW_QUALIFIER != 0 {
        rate.qualifier =
            Qualifier::stored(reader.text()?).map_err(|_| BlockError::Damaged("a qualifier is invalid"))?;
    }
    rate.first_rate = if bits & HAS_FIRST_RATE == 0 { None } else { Some(reader.money()?) };
    rate.short_calls = ShortCalls::NONE;
    if bits & HAS_SHORT_CALLS != 0 {
        let short = |seconds: u32| u16::try_from(seconds).map_err(|_| BlockError::Damaged("a short call is too long"));
        let (grace_seconds, seconds) = (short(reader.seconds()?)?, short(reader.seconds()?)?);
        rate.short_calls = ShortCalls { grace_seconds, seconds, fee: reader.money()? };
    }
    Ok(())
}

#[cfg(test)]
mod tests;
