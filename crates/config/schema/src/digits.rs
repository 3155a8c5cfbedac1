//! Digits packed into one word: a prefix of a dialled number, or a whole E.164 number.
//!
//! Fifteen symbols fit, the length of the longest E.164 number (E.164 §6.2.1). They occupy the top sixty bits, and the
//! length the lowest four. Comparing two words therefore orders the digits lexicographically, with a prefix first.

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use std::fmt;
use std::str::FromStr;

/// The most symbols that a prefix or a number has.
pub const MAX_PHONE_NUMBER_DIGITS: usize = 15;

/// The leading digits of a number, `*` and `#` allowed; empty matches every number.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Prefix(u64);

/// Why text is not a valid prefix or number.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ParseDigitsError {
    /// A character that is not a digit.
    #[error("it contains `{0}`, which is not a digit")]
    Sign(char),
    /// Over fifteen digits.
    #[error("it is longer than 15 digits")]
    Long,
    /// An E.164 number of fewer than three digits.
    #[error("it is shorter than 3 digits")]
    Short,
    /// An E.164 number without its `+`.
    #[error("it does not begin with `+` and a country code")]
    Local,
}

impl Prefix {
    /// The prefix of every number.
    pub const EMPTY: Self = Self(0);

    /// The first symbols of a dialled string, at most fifteen, without a leading `+`. Stops at the first non-digit.
    #[must_use]
    #[inline]
    pub fn leading(dialled: &str) -> Self {
        let mut prefix = Self::EMPTY;
        for byte in dialled.strip_prefix('+').unwrap_or(dialled).bytes() {
            match symbol(byte) {
                Some(nibble) if prefix.len() < MAX_PHONE_NUMBER_DIGITS => prefix = prefix.with(nibble),
                Some(_) | None => break,
            }
        }
        prefix
    }

    /// The number of digits, counting `*` and `#`.
    #[must_use]
    pub const fn len(self) -> usize {
        (self.0 & 15) as usize
    }

    /// Whether the prefix is empty, and so matches every number.
    #[must_use]
    pub const fn is_empty(self) -> bool {
        self.len() == 0
    }

    /// Whether `number` begins with this prefix.
    #[must_use]
    pub const fn begins(self, number: Self) -> bool {
        self.len() <= number.len() && (self.0 ^ number.0) & mask(self.len()) == 0
    }

    /// Whether `number` has these digits anywhere.
    #[must_use]
    #[inline]
    pub const fn is_within(self, number: Self) -> bool {
        let (mask, mut rest, mut left) = (mask(self.len()), number.0, number.len());
        while left >= self.len() {
            if (self.0 ^ rest) & mask == 0 {
                return true;
            }
            (rest, left) = (rest << 4, left - 1);
        }
        false
    }

    /// The prefix shortened to its first `len` digits.
    #[must_use]
    pub const fn first(self, len: usize) -> Self {
        if len >= self.len() { self } else { Self((self.0 & mask(len)) | len as u64) }
    }

    /// The length of the common prefix with `other`.
    #[must_use]
    pub const fn common(self, other: Self) -> usize {
        let (shorter, alike) = (if self.len() < other.len() { self } else { other }, self.0 ^ other.0);
        let alike = (alike >> 4).leading_zeros() as usize / 4 - 1;
        if alike < shorter.len() { alike } else { shorter.len() }
    }

    /// The 64-bit word into which the digits are packed. Words sort in the same order as their digits.
    #[must_use]
    pub const fn word(self) -> u64 {
        self.0
    }

    /// Validates and wraps a packed word; `None` if it is invalid.
    #[must_use]
    #[inline]
    pub fn of_word(word: u64) -> Option<Self> {
        Self::of_route_word(word).filter(|prefix| (0..prefix.len()).all(|at| (word >> (60 - 4 * at)) & 15 < 12))
    }

    /// Like [`Prefix::of_word`], for a prefix from [`Prefix::of_route`].
    pub(crate) fn of_route_word(word: u64) -> Option<Self> {
        (word & !mask(Self(word).len()) & !15 == 0).then_some(Self(word))
    }

    /// Parses the prefix of a route, which may also have the digits `C` to `F` of a network code. `*` and `#` occupy
    /// the values of `A` and `B`.
    ///
    /// # Errors
    /// Fails on any other character, or more than fifteen.
    pub fn of_route(text: &str) -> Result<Self, ParseDigitsError> {
        let letter = |byte: u8| char::from(byte).to_digit(16).filter(|digit| *digit >= 12).map(u64::from);
        Self::read(text, |byte| symbol(byte).or_else(|| letter(byte)))
    }

    fn read(text: &str, symbol: impl Fn(u8) -> Option<u64>) -> Result<Self, ParseDigitsError> {
        let mut prefix = Self::EMPTY;
        for sign in text.strip_prefix('+').unwrap_or(text).chars() {
            let nibble = u8::try_from(sign).ok().and_then(&symbol).ok_or(ParseDigitsError::Sign(sign))?;
            if prefix.len() == MAX_PHONE_NUMBER_DIGITS {
                return Err(ParseDigitsError::Long);
            }
            prefix = prefix.with(nibble);
        }
        Ok(prefix)
    }

    /// Wraps a word from [`Prefix::word`], without validation.
    #[must_use]
    pub const fn of_packed(word: u64) -> Self {
        Self(word)
    }

    /// The symbols as ASCII.
    pub fn symbols(self) -> impl Iterator<Item = u8> {
        (0..self.len()).map(move |at| b"0123456789*#CDEF"[((self.0 >> (60 - 4 * at)) & 15) as usize])
    }

    const fn with(self, nibble: u64) -> Self {
        Self((self.0 | (nibble << (60 - 4 * self.len()))) + 1)
    }
}

/// The bits of the first `len` symbols.
const fn mask(len: usize) -> u64 {
    if len == 0 { 0 } else { u64::MAX << (64 - 4 * len) }
}

const fn symbol(byte: u8) -> Option<u64> {
    match byte {
        b'0'..=b'9' => Some((byte - b'0') as u64),
        b'*' => Some(10),
        b'#' => Some(11),
        _ => None,
    }
}

impl FromStr for Prefix {
    type Err = ParseDigitsError;

    /// Parses `44`, `*21` or the empty string. A leading `+` is ignored.
    fn from_str(text: &str) -> Result<Self, ParseDigitsError> {
        Self::read(text, symbol)
    }
}

impl fmt::Display for Prefix {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut text = [0u8; MAX_PHONE_NUMBER_DIGITS];
        for (slot, byte) in text.iter_mut().zip(self.symbols()) {
            *slot = byte;
        }
        f.pad(std::str::from_utf8(&text[..self.len()]).unwrap_or_default())
    }
}

impl fmt::Debug for Prefix {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "\"{self}\"")
    }
}

/// A whole international number (E.164), written with its `+`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct E164(Prefix);

impl E164 {
    /// A placeholder where a row needs a number and has none: +999, a country code that ITU-T E.164 reserves.
    #[must_use]
    pub fn unassigned() -> Self {
        Self(Prefix::leading("999"))
    }

    /// The digits without the `+`.
    #[must_use]
    pub const fn digits(self) -> Prefix {
        self.0
    }

    /// Validates and wraps a packed word; `None` if it is not an E.164 number.
    #[must_use]
    pub fn of_word(word: u64) -> Option<Self> {
        let digits = Prefix::of_word(word)?;
        let plain = digits.symbols().all(|byte| byte.is_ascii_digit());
        (plain && digits.len() >= 3 && digits.symbols().next().is_none_or(|byte| byte != b'0')).then_some(Self(digits))
    }

    /// Parses a dialled international number, with or without its `+`.
    #[must_use]
    pub fn dialled(text: &str) -> Option<Self> {
        Self::of_digits(text.strip_prefix('+').unwrap_or(text)).ok()
    }

    fn of_digits(text: &str) -> Result<Self, ParseDigitsError> {
        if let Some(sign) = text.chars().find(|sign| !sign.is_ascii_digit()) {
            return Err(ParseDigitsError::Sign(sign));
        }
        match text.len() {
            0..3 => Err(ParseDigitsError::Short),
            _ if text.starts_with('0') => Err(ParseDigitsError::Local),
            _ => text.parse().map(Self),
        }
    }
}

impl FromStr for E164 {
    type Err = ParseDigitsError;

    fn from_str(text: &str) -> Result<Self, ParseDigitsError> {
        Self::of_digits(text.strip_prefix('+').ok_or(ParseDigitsError::Local)?)
    }
}

impl fmt::Display for E164 {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "+{}", self.0)
    }
}

impl fmt::Debug for E164 {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self}")
    }
}

/// Implements `Serialize` and `Deserialize` through a type's text form, so that every format holds what an operator
/// wrote.
macro_rules! serde_by_text {
    ($type:ty, $what:literal) => {
        $crate::digits::serde_by_text!($type, $what, str::parse::<$type>);
    };
    ($type:ty, $what:literal, $parse:expr) => {
        impl Serialize for $type {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.collect_str(self)
            }
        }

        impl<'de> Deserialize<'de> for $type {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                struct DigitsVisitor;
                impl de::Visitor<'_> for DigitsVisitor {
                    type Value = $type;

                    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                        f.write_str($what)
                    }

                    fn visit_str<E: de::Error>(self, text: &str) -> Result<$type, E> {
                        $parse(text).map_err(E::custom)
                    }
                }
                deserializer.deserialize_str(DigitsVisitor)
            }
        }
    };
}
pub(crate) use serde_by_text;

serde_by_text!(Prefix, "a prefix of digits", Prefix::of_route);
serde_by_text!(E164, "an E.164 number with its +");
