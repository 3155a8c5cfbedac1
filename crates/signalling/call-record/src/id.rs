//! The call ID, and how it is embedded in every message that we send.
//!
//! `shard.epoch.call` appears in our tags, Via branches and Contact user parts, so any node can map a message to its
//! call without a lookup. The call part is random, and each tag adds 64 random bits of its own.

use serde::{Deserialize, Serialize};
use std::fmt;

/// The start of every Via branch (RFC 3261 §8.1.1.7).
const MAGIC_COOKIE: &str = "z9hG4bK";

/// Identifies a call across the cluster.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize, Default)]
pub struct CallId {
    /// The shard that the call belongs to, 0–1023.
    pub shard: u16,
    /// The shard's epoch when the call began. The epoch increases whenever the shard changes owner.
    pub epoch: u32,
    /// A random number that identifies the call within its shard.
    pub call: u64,
}

proto::convert!(CallId, CallId);

impl CallId {
    /// Packs the ID into one integer, as an opaque token for code that does not depend on calls.
    #[must_use]
    pub fn to_bits(self) -> u128 {
        u128::from(self.shard) << 96 | u128::from(self.epoch) << 64 | u128::from(self.call)
    }

    /// The inverse of [`Self::to_bits`].
    #[must_use]
    pub fn of_bits(bits: u128) -> Self {
        Self { shard: (bits >> 96) as u16, epoch: (bits >> 64) as u32, call: bits as u64 }
    }

    /// Reads `shard.epoch.call`, each in hexadecimal.
    #[must_use]
    pub fn parse(text: &[u8]) -> Option<Self> {
        let (shard, rest) = number(text)?;
        let (epoch, rest) = number(rest.strip_prefix(b".")?)?;
        let (call, rest) = number(rest.strip_prefix(b".")?)?;
        let (shard, epoch) = (shard.try_into().ok()?, epoch.try_into().ok()?);
        rest.is_empty().then_some(Self { shard, epoch, call })
    }

    /// Finds the call in one of our tags, `shard.epoch.call-…`.
    #[must_use]
    pub fn in_tag(tag: &[u8]) -> Option<Self> {
        let end = tag.iter().position(|b| *b == b'-')?;
        Self::parse(&tag[..end])
    }

    /// Finds the call in one of our branches, `z9hG4bKshard.epoch.call-…`.
    #[must_use]
    pub fn in_branch(branch: &[u8]) -> Option<Self> {
        Self::in_tag(branch.strip_prefix(MAGIC_COOKIE.as_bytes())?)
    }
}

/// Parses a hexadecimal number and returns it with the remaining input.
fn number(text: &[u8]) -> Option<(u64, &[u8])> {
    let (mut number, mut digits) = (0_u64, 0);
    while let Some(digit) = text.get(digits).and_then(|byte| char::from(*byte).to_digit(16)) {
        // Another digit would overflow.
        if number >> 60 != 0 {
            return None;
        }
        number = number << 4 | u64::from(digit);
        digits += 1;
    }
    (digits > 0).then(|| (number, &text[digits..]))
}

/// The digits of a number in hexadecimal, without leading zeros.
pub fn hex(number: u64) -> impl Iterator<Item = u8> {
    let digits = (64 - number.leading_zeros()).div_ceil(4).max(1);
    (0..digits).rev().map(move |at| b"0123456789abcdef"[(number >> (4 * at)) as usize & 0xf])
}

impl fmt::Display for CallId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Room for parts of 4, 8 and 16 digits, each with a dot.
        let (mut text, mut length) = ([b'.'; 31], 0);
        for part in [self.shard.into(), self.epoch.into(), self.call] {
            for digit in hex(part) {
                text[length] = digit;
                length += 1;
            }
            length += 1;
        }
        f.write_str(std::str::from_utf8(&text[..length - 1]).unwrap_or(""))
    }
}

impl fmt::Debug for CallId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn call_id_formatting_matches_std_number_formatting() {
        for (shard, epoch, call) in [(0, 0, 0), (1, 15, 16), (1023, u32::MAX, u64::MAX), (u16::MAX, 0x0a00, 0xf000)] {
            assert_eq!(CallId { shard, epoch, call }.to_string(), format!("{shard:x}.{epoch:x}.{call:x}"));
        }
    }

    #[test]
    fn call_id_round_trips_through_its_number() {
        for (shard, epoch, call) in [(0, 0, 0), (1023, 7, 1), (u16::MAX, u32::MAX, u64::MAX), (1, 0, u64::MAX)] {
            let id = CallId { shard, epoch, call };
            assert_eq!(CallId::of_bits(id.to_bits()), id);
        }
    }

    #[test]
    fn tags_and_branches_lead_to_the_call() {
        let id = CallId { shard: 1023, epoch: 7, call: u64::MAX };
        assert_eq!(CallId::in_tag(format!("{id}-a1").as_bytes()), Some(id));
        assert_eq!(CallId::in_branch(format!("z9hG4bK{id}-2").as_bytes()), Some(id));
        let foreign = ["", "abc", "1.2.3", "1.2-x", "z9hG4bK-1", "1.2.3.4-x", "1..3-x", "+1.2.3-x", "1.2.g-x", "-"];
        let too_large = ["10000.0.0-x", "0.100000000.0-x", "0.0.10000000000000000-x"];
        assert_eq!(CallId::in_tag(b"0003ff.0.00000000000000000000A-x"), CallId::in_tag(b"3ff.0.a-x"));
        for foreign in foreign.into_iter().chain(too_large) {
            assert_eq!(CallId::in_tag(foreign.as_bytes()), None, "{foreign}");
        }
    }
}
