//! Blocks: a compact encoding of one deck's rates, or of ported numbers, for storage and transfer.
//!
//! A block is `kind, version, count`, followed by the rows in ascending order, each delta-encoded against the previous
//! one: about ten bytes per rate and five per ported number. Every number is a varint (LEB128), with seven bits per
//! byte, lowest first. A block does not name its deck; the code that stores or sends it does. Blocks of a later version
//! are rejected, never guessed at. Rates that use no newer fields are written in the first version, so that older
//! releases can read them.

mod wire;

use crate::breakout::DestinationName;
use crate::digits::{E164, Prefix};
use crate::qualifier::RateQualifier;
use crate::routing_number::RoutingNumber;
use crate::rows::{Ported, Price, ShortCalls};
use primitives::clock::Wall;
use rust_decimal::Decimal;
use wire::{BlockReader, BlockWriter};

/// The most rows of a block.
pub const MAX_BLOCK_ROWS: usize = 4096;

/// The first byte of a block, which marks it as a block of rates. The letters are the same as in row keys.
const RATE_BLOCK_TAG: u8 = b'E';
const PORTED_BLOCK_TAG: u8 = b'O';
/// The second byte of a block: its format version. A version's row format never changes; a new format needs a new
/// version.
const BLOCK_VERSION_BASE: u8 = 1;
/// The block format version for rates that are blocked (`closed`) or have a destination name.
const BLOCK_VERSION_NAMED_RATES: u8 = 2;
/// The block format version for rates with a qualifier or a `first_rate`. Each rate ends with a second byte of flags.
const BLOCK_VERSION_QUALIFIED_RATES: u8 = 3;
/// Like [`BLOCK_VERSION_QUALIFIED_RATES`], with one more flag for the terms of short calls.
const BLOCK_VERSION_SHORT_CALLS: u8 = 4;

/// Why bytes cannot be decoded as a block.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum BlockDecodeError {
    /// The bytes are a block of another kind, or not a block.
    #[error("a block of rates or of ported numbers was expected, not one that begins with byte {0:#04x}")]
    Kind(u8),
    /// The block was written in a later format version than this release supports.
    #[error("the block has version {0}, and this program reads up to version {BLOCK_VERSION_SHORT_CALLS}")]
    Version(u8),
    /// The block is truncated or contains invalid data.
    #[error("the block is damaged: {0}")]
    Damaged(&'static str),
}

/// Encodes up to [`MAX_BLOCK_ROWS`] rates.
///
/// # Panics
/// Panics if there are more, or they are not in ascending order of their keys.
#[must_use]
pub fn encode_rates(rates: &[Price]) -> Vec<u8> {
    assert!(rates.len() <= MAX_BLOCK_ROWS, "at most {MAX_BLOCK_ROWS} rates");
    let is_plain = rates.iter().all(|rate| !rate.closed && rate.destination.is_empty());
    let is_qualified = rates.iter().any(|rate| !rate.qualifier.is_none() || rate.first_rate.is_some());
    let version = if rates.iter().any(|rate| !rate.short_calls.is_none()) {
        BLOCK_VERSION_SHORT_CALLS
    } else if is_qualified {
        BLOCK_VERSION_QUALIFIED_RATES
    } else if is_plain {
        BLOCK_VERSION_BASE
    } else {
        BLOCK_VERSION_NAMED_RATES
    };
    let mut writer = BlockWriter::begin(RATE_BLOCK_TAG, version, rates.len());
    let mut before = RATE_DELTA_BASELINE;
    for (at, rate) in rates.iter().enumerate() {
        assert!(at == 0 || key(&before) < key(rate), "rates must ascend");
        put_rate(&mut writer, &before, rate);
        if version >= BLOCK_VERSION_QUALIFIED_RATES {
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
pub fn decode_rates(bytes: &[u8]) -> Result<Vec<Price>, BlockDecodeError> {
    let version = bytes
        .get(1)
        .copied()
        .filter(|version| matches!(*version, BLOCK_VERSION_NAMED_RATES..=BLOCK_VERSION_SHORT_CALLS))
        .unwrap_or(BLOCK_VERSION_BASE);
    let (mut reader, count) = BlockReader::begin(bytes, RATE_BLOCK_TAG, version, MAX_BLOCK_ROWS)?;
    let known = if version >= BLOCK_VERSION_NAMED_RATES {
        differs::ALL_BLOCK_FIELD_FLAGS
    } else {
        differs::BLOCK_BASE_VERSION_FLAGS
    };
    let mut rates: Vec<Price> = Vec::with_capacity(count);
    let mut before = RATE_DELTA_BASELINE;
    for at in 0..count {
        let mut rate = take_rate(&mut reader, &before, known)?;
        if version >= BLOCK_VERSION_QUALIFIED_RATES {
            take_qualifier(&mut reader, &mut rate, version)?;
        }
        if at > 0 && key(&before) >= key(&rate) {
            return Err(BlockDecodeError::Damaged("its rates are not sorted by prefix"));
        }
        rates.push(rate);
        before = rate;
    }
    reader.end()?;
    Ok(rates)
}

/// Encodes up to [`MAX_BLOCK_ROWS`] ported numbers.
///
/// # Panics
/// Panics if there are more, or they are not in ascending order.
#[must_use]
pub fn encode_ported(ported: &[Ported]) -> Vec<u8> {
    assert!(ported.len() <= MAX_BLOCK_ROWS, "at most {MAX_BLOCK_ROWS} numbers");
    assert!(ported.is_sorted_by(|a, b| a.number < b.number), "numbers must ascend");
    let mut writer = BlockWriter::begin(PORTED_BLOCK_TAG, BLOCK_VERSION_BASE, ported.len());
    let (mut number, mut lrn) = (RATE_DELTA_BASELINE.prefix, RATE_DELTA_BASELINE.prefix);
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
pub fn decode_ported(bytes: &[u8]) -> Result<Vec<Ported>, BlockDecodeError> {
    let (mut reader, count) = BlockReader::begin(bytes, PORTED_BLOCK_TAG, BLOCK_VERSION_BASE, MAX_BLOCK_ROWS)?;
    let mut ported: Vec<Ported> = Vec::with_capacity(count);
    let (mut number, mut lrn) = (RATE_DELTA_BASELINE.prefix, RATE_DELTA_BASELINE.prefix);
    for at in 0..count {
        (number, lrn) = (reader.digits(number)?, reader.packed(lrn)?);
        let row = Ported {
            number: E164::of_word(number.word())
                .ok_or(BlockDecodeError::Damaged("it holds digits that are not an E.164 number"))?,
            lrn: RoutingNumber::of_word(lrn.word())
                .ok_or(BlockDecodeError::Damaged("it holds an invalid routing number"))?,
        };
        if at > 0 && ported[at - 1].number >= row.number {
            return Err(BlockDecodeError::Damaged("its numbers are not sorted"));
        }
        ported.push(row);
    }
    reader.end()?;
    Ok(ported)
}

/// The baseline against which a block's first row is delta-encoded.
const RATE_DELTA_BASELINE: Price = Price {
    prefix: crate::Prefix::EMPTY,
    qualifier: RateQualifier::NONE,
    rate: Decimal::ZERO,
    first_rate: None,
    short_calls: ShortCalls::NONE,
    connect_fee: Decimal::ZERO,
    initial: 1,
    next: 1,
    from: None,
    to: None,
    closed: false,
    destination: DestinationName::NONE,
};

const fn key(price: &Price) -> (u64, Option<Wall>, RateQualifier) {
    (price.prefix.word(), price.from, price.qualifier)
}

/// Flags in the byte after a rate's prefix, marking the fields that differ from the previous rate.
mod differs {
    pub(super) const BLOCK_RATE_FLAG: u8 = 1;
    pub(super) const BLOCK_CONNECT_FEE_FLAG: u8 = 2;
    pub(super) const BLOCK_INITIAL_INCREMENT_FLAG: u8 = 4;
    pub(super) const BLOCK_NEXT_INCREMENT_FLAG: u8 = 8;
    pub(super) const BLOCK_EFFECTIVE_FROM_FLAG: u8 = 16;
    pub(super) const BLOCK_EFFECTIVE_TO_FLAG: u8 = 32;
    /// All field flags that the first version of the block format defines.
    pub(super) const BLOCK_BASE_VERSION_FLAGS: u8 = 63;
    pub(super) const BLOCK_CLOSED_PREFIX_FLAG: u8 = 64;
    pub(super) const BLOCK_DESTINATION_FLAG: u8 = 128;
    pub(super) const ALL_BLOCK_FIELD_FLAGS: u8 = 255;
}

fn put_rate(writer: &mut BlockWriter, before: &Price, rate: &Price) {
    // Compare the representation: 0.010 and 0.0100 are equal but not identical.
    let alike = |a: Decimal, b: Decimal| a.serialize() == b.serialize();
    let bit = |bit: u8, alike: bool| if alike { 0 } else { bit };
    let bits = bit(differs::BLOCK_RATE_FLAG, alike(before.rate, rate.rate))
        | bit(differs::BLOCK_CONNECT_FEE_FLAG, alike(before.connect_fee, rate.connect_fee))
        | bit(differs::BLOCK_INITIAL_INCREMENT_FLAG, before.initial == rate.initial)
        | bit(differs::BLOCK_NEXT_INCREMENT_FLAG, before.next == rate.next)
        | bit(differs::BLOCK_EFFECTIVE_FROM_FLAG, before.from == rate.from)
        | bit(differs::BLOCK_EFFECTIVE_TO_FLAG, before.to == rate.to)
        | bit(differs::BLOCK_CLOSED_PREFIX_FLAG, before.closed == rate.closed)
        | bit(differs::BLOCK_DESTINATION_FLAG, before.destination == rate.destination);
    writer.digits(before.prefix, rate.prefix);
    writer.byte(bits);
    for (bit, money) in [(differs::BLOCK_RATE_FLAG, rate.rate), (differs::BLOCK_CONNECT_FEE_FLAG, rate.connect_fee)] {
        if bits & bit != 0 {
            writer.money(money);
        }
    }
    for (bit, seconds) in
        [(differs::BLOCK_INITIAL_INCREMENT_FLAG, rate.initial), (differs::BLOCK_NEXT_INCREMENT_FLAG, rate.next)]
    {
        if bits & bit != 0 {
            writer.varint(u128::from(seconds));
        }
    }
    for (bit, moment) in [(differs::BLOCK_EFFECTIVE_FROM_FLAG, rate.from), (differs::BLOCK_EFFECTIVE_TO_FLAG, rate.to)]
    {
        if bits & bit != 0 {
            writer.varint(moment.map_or(0, |moment| u128::from(moment.0) + 1));
        }
    }
    if bits & differs::BLOCK_DESTINATION_FLAG != 0 {
        writer.text(rate.destination.as_str());
    }
}

/// Decodes one rate, which is stored as its differences from the rate `before`. `known` has the field flags that the
/// block's format version supports.
fn take_rate(reader: &mut BlockReader<'_>, before: &Price, known: u8) -> Result<Price, BlockDecodeError> {
    let mut rate = Price { prefix: reader.digits(before.prefix)?, ..*before };
    let bits = reader.byte()?;
    if bits & !known != 0 {
        return Err(BlockDecodeError::Damaged("a rate has unknown fields"));
    }
    for (bit, money) in
        [(differs::BLOCK_RATE_FLAG, &mut rate.rate), (differs::BLOCK_CONNECT_FEE_FLAG, &mut rate.connect_fee)]
    {
        if bits & bit != 0 {
            *money = reader.money()?;
        }
    }
    for (bit, seconds) in [
        (differs::BLOCK_INITIAL_INCREMENT_FLAG, &mut rate.initial),
        (differs::BLOCK_NEXT_INCREMENT_FLAG, &mut rate.next),
    ] {
        if bits & bit != 0 {
            *seconds = reader.seconds()?;
        }
    }
    for (bit, moment) in
        [(differs::BLOCK_EFFECTIVE_FROM_FLAG, &mut rate.from), (differs::BLOCK_EFFECTIVE_TO_FLAG, &mut rate.to)]
    {
        if bits & bit != 0 {
            *moment = reader.moment()?;
        }
    }
    rate.closed ^= bits & differs::BLOCK_CLOSED_PREFIX_FLAG != 0;
    if bits & differs::BLOCK_DESTINATION_FLAG != 0 {
        rate.destination = DestinationName::named(reader.text()?);
    }
    Ok(rate)
}

/// Flags in a rate's second byte: its qualifier differs from the previous rate's, it has a `first_rate`, and
/// it has terms for short calls.
const BLOCK_NEW_QUALIFIER_FLAG: u8 = 1;
const BLOCK_FIRST_RATE_FLAG: u8 = 2;
const BLOCK_SHORT_CALLS_FLAG: u8 = 4;

fn put_qualifier(writer: &mut BlockWriter, before: &Price, rate: &Price) {
    let is_other = before.qualifier != rate.qualifier;
    writer.byte(
        (u8::from(is_other) * BLOCK_NEW_QUALIFIER_FLAG)
            | (u8::from(rate.first_rate.is_some()) * BLOCK_FIRST_RATE_FLAG)
            | (u8::from(!rate.short_calls.is_none()) * BLOCK_SHORT_CALLS_FLAG),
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

fn take_qualifier(reader: &mut BlockReader<'_>, rate: &mut Price, version: u8) -> Result<(), BlockDecodeError> {
    let bits = reader.byte()?;
    let newer = if version >= BLOCK_VERSION_SHORT_CALLS { BLOCK_SHORT_CALLS_FLAG } else { 0 };
    if bits & !(BLOCK_NEW_QUALIFIER_FLAG | BLOCK_FIRST_RATE_FLAG | newer) != 0 {
        return Err(BlockDecodeError::Damaged("a rate has unknown fields"));
    }
    if bits & BLOCK_NEW_QUALIFIER_FLAG != 0 {
        rate.qualifier =
            RateQualifier::stored(reader.text()?).map_err(|_| BlockDecodeError::Damaged("a qualifier is invalid"))?;
    }
    rate.first_rate = if bits & BLOCK_FIRST_RATE_FLAG == 0 { None } else { Some(reader.money()?) };
    rate.short_calls = ShortCalls::NONE;
    if bits & BLOCK_SHORT_CALLS_FLAG != 0 {
        let short =
            |seconds: u32| u16::try_from(seconds).map_err(|_| BlockDecodeError::Damaged("a short call is too long"));
        let (grace_seconds, seconds) = (short(reader.seconds()?)?, short(reader.seconds()?)?);
        rate.short_calls = ShortCalls { grace_seconds, seconds, fee: reader.money()? };
    }
    Ok(())
}

#[cfg(test)]
mod tests;
