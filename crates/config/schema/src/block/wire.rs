//! The primitives of a block: bytes, varints, digits and amounts. No input can cause a panic.

use super::BlockDecodeError;
use crate::digits::Prefix;
use primitives::clock::Wall;
use rust_decimal::Decimal;

/// Writes a block.
pub(super) struct BlockWriter {
    bytes: Vec<u8>,
}

impl BlockWriter {
    pub(super) fn begin(kind: u8, version: u8, rows: usize) -> Self {
        let mut writer = Self { bytes: Vec::with_capacity(16 + 12 * rows) };
        writer.byte(kind);
        writer.byte(version);
        writer.varint(rows as u128);
        writer
    }

    pub(super) fn into_bytes(self) -> Vec<u8> {
        self.bytes
    }

    pub(super) fn byte(&mut self, byte: u8) {
        self.bytes.push(byte);
    }

    pub(super) fn varint(&mut self, mut number: u128) {
        while number > 127 {
            self.byte((number & 127) as u8 | 128);
            number >>= 7;
        }
        self.byte(number as u8);
    }

    /// Writes the length shared with the previous digits and the total length, then the remaining symbols, two per
    /// byte.
    pub(super) fn digits(&mut self, before: Prefix, digits: Prefix) {
        let (kept, length) = (before.common(digits), digits.len());
        self.byte((kept << 4 | length) as u8);
        let mut rest = (digits.word() & !15) << (4 * kept);
        for _ in 0..(length - kept).div_ceil(2) {
            self.byte((rest >> 56) as u8);
            rest <<= 8;
        }
    }

    /// Writes the scale, plus 32 if the amount is negative, then the coefficient.
    pub(super) fn money(&mut self, money: Decimal) {
        let sign = if money.is_sign_negative() { 32 } else { 0 };
        self.byte(money.scale() as u8 | sign);
        self.varint(money.mantissa().unsigned_abs());
    }

    /// Writes length-prefixed text.
    pub(super) fn text(&mut self, text: &str) {
        self.varint(text.len() as u128);
        self.bytes.extend_from_slice(text.as_bytes());
    }
}

/// Reads a block.
pub(super) struct BlockReader<'b> {
    bytes: &'b [u8],
}

type BlockResult<T> = Result<T, BlockDecodeError>;

const TRUNCATED_BLOCK_ERROR: BlockDecodeError = BlockDecodeError::Damaged("it is truncated");
const BLOCK_NUMBER_OVERFLOW_ERROR: BlockDecodeError = BlockDecodeError::Damaged("a number in it is too large");

impl<'b> BlockReader<'b> {
    /// Reads the header and returns the reader with the row count.
    pub(super) fn begin(bytes: &'b [u8], kind: u8, version: u8, most: usize) -> BlockResult<(Self, usize)> {
        let mut reader = Self { bytes };
        match (reader.byte()?, reader.byte()?) {
            (found, _) if found != kind => Err(BlockDecodeError::Kind(found)),
            (_, found) if found != version => Err(BlockDecodeError::Version(found)),
            _ => match usize::try_from(reader.varint()?) {
                Ok(rows) if rows <= most => Ok((reader, rows)),
                Ok(_) | Err(_) => Err(BlockDecodeError::Damaged("it claims more rows than a block has")),
            },
        }
    }

    pub(super) const fn end(&self) -> BlockResult<()> {
        if self.bytes.is_empty() { Ok(()) } else { Err(BlockDecodeError::Damaged("it has data after its last row")) }
    }

    pub(super) fn byte(&mut self) -> BlockResult<u8> {
        let (first, rest) = self.bytes.split_first().ok_or(TRUNCATED_BLOCK_ERROR)?;
        self.bytes = rest;
        Ok(*first)
    }

    pub(super) fn varint(&mut self) -> BlockResult<u64> {
        let mut number = 0;
        for shift in (0..64).step_by(7) {
            let byte = self.byte()?;
            if shift == 63 && byte > 1 {
                return Err(BLOCK_NUMBER_OVERFLOW_ERROR);
            }
            number |= u64::from(byte & 127) << shift;
            if byte < 128 {
                return Ok(number);
            }
        }
        Err(BLOCK_NUMBER_OVERFLOW_ERROR)
    }

    pub(super) fn digits(&mut self, before: Prefix) -> BlockResult<Prefix> {
        Prefix::of_word(self.packed(before)?.word()).ok_or(BlockDecodeError::Damaged("it holds invalid digits"))
    }

    /// Reads digits that the caller must validate.
    pub(super) fn packed(&mut self, before: Prefix) -> BlockResult<Prefix> {
        let lengths = self.byte()?;
        let (kept, length) = (usize::from(lengths >> 4), usize::from(lengths & 15));
        if kept > length || kept > before.len() {
            return Err(BlockDecodeError::Damaged("a prefix shares more digits than the previous one has"));
        }
        let mut rest: u64 = 0;
        let (taken, bytes) = self.bytes.split_at_checked((length - kept).div_ceil(2)).ok_or(TRUNCATED_BLOCK_ERROR)?;
        self.bytes = bytes;
        for (at, byte) in taken.iter().enumerate() {
            rest |= u64::from(*byte) << (56 - 8 * at);
        }
        let word = (before.first(kept).word() & !15) | rest.checked_shr(4 * kept as u32).unwrap_or(0) | length as u64;
        Ok(Prefix::of_packed(word))
    }

    pub(super) fn money(&mut self) -> BlockResult<Decimal> {
        let form = self.byte()?;
        let (scale, negative) = (u32::from(form & 31), form & 32 != 0);
        if form > 63 || scale > Decimal::MAX_SCALE {
            return Err(BlockDecodeError::Damaged("an amount has an unknown encoding"));
        }
        let coefficient = self.coefficient()?;
        let part = |shift: u32| (coefficient >> shift) as u32;
        Ok(Decimal::from_parts(part(0), part(32), part(64), negative, scale))
    }

    /// Reads the coefficient of a decimal amount, a varint of at most 96 bits (fourteen bytes).
    fn coefficient(&mut self) -> BlockResult<u128> {
        let mut number = 0;
        for shift in (0..98).step_by(7) {
            let byte = self.byte()?;
            number |= u128::from(byte & 127) << shift;
            if byte < 128 {
                return if number >> 96 == 0 { Ok(number) } else { Err(BLOCK_NUMBER_OVERFLOW_ERROR) };
            }
        }
        Err(BLOCK_NUMBER_OVERFLOW_ERROR)
    }

    pub(super) fn text(&mut self) -> BlockResult<&'b str> {
        let length = usize::try_from(self.varint()?).map_err(|_| TRUNCATED_BLOCK_ERROR)?;
        let (text, rest) = self.bytes.split_at_checked(length).ok_or(TRUNCATED_BLOCK_ERROR)?;
        self.bytes = rest;
        std::str::from_utf8(text).map_err(|_| BlockDecodeError::Damaged("a name is not valid UTF-8"))
    }

    pub(super) fn seconds(&mut self) -> BlockResult<u32> {
        u32::try_from(self.varint()?).map_err(|_| BLOCK_NUMBER_OVERFLOW_ERROR)
    }

    /// Reads an optional time, stored as its value plus one with zero for `None`. The maximum value is not
    /// representable, but is not a valid date either.
    pub(super) fn moment(&mut self) -> BlockResult<Option<Wall>> {
        Ok(self.varint()?.checked_sub(1).map(Wall))
    }
}
