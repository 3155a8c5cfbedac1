//! Routing numbers (RFC 4694), which identify the network that serves a ported number.

use crate::country::code_of;
use crate::digits::{E164, MAX_PHONE_NUMBER_DIGITS, Prefix, serde_by_text};
use crate::keyword::Name;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use std::fmt::{self, Write as _};
use std::ops::RangeInclusive;
use std::str::FromStr;

/// The length of a network code without its country code. Anything longer may be a phone number that lacks its `+`.
const PORTING_NETWORK_CODE_DIGITS: RangeInclusive<usize> = 3..=6;

/// A location routing number (LRN), which looks like a phone number and stands in for the dialled one, or a network
/// code such as `+49D123`, `D123` or `10200`, which says nothing about the kind of destination.
///
/// It is packed like an [`E164`], so an LRN has the same word. A code without a country is marked by a leading 0.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct RoutingNumber(u64);

/// The text is not a routing number.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("write an LRN such as \"+13035550100\", or a network code of 3 to 6 digits such as \"10200\" or \"D123\"")]
pub struct ParseRoutingNumberError;

impl RoutingNumber {
    /// The LRN; `None` for a network code.
    #[must_use]
    pub fn as_lrn(self) -> Option<E164> {
        E164::of_word(self.0)
    }

    /// The packed form, which is never 0.
    #[must_use]
    pub const fn word(self) -> u64 {
        self.0
    }

    /// Validates and wraps a packed word.
    #[must_use]
    pub fn of_word(word: u64) -> Option<Self> {
        let is_valid = word != 0 && (E164::of_word(word).is_some() || Self(word).to_string().parse() == Ok(Self(word)));
        is_valid.then_some(Self(word))
    }

    pub(crate) const fn is_national(self) -> bool {
        self.0 >> 60 == 0
    }
}

impl From<E164> for RoutingNumber {
    fn from(lrn: E164) -> Self {
        Self(lrn.digits().word())
    }
}

impl FromStr for RoutingNumber {
    type Err = ParseRoutingNumberError;

    fn from_str(text: &str) -> Result<Self, ParseRoutingNumberError> {
        if let Ok(lrn) = text.parse::<E164>() {
            return Ok(lrn.into());
        }
        let (mark, digits) = text.strip_prefix('+').map_or(("0", text), |digits| ("", digits));
        let is_code = if mark.is_empty() {
            digits.len() <= MAX_PHONE_NUMBER_DIGITS
                && code_of(Prefix::leading(text)).is_some_and(|code| code.len() + 1 < digits.len())
        } else {
            // A word such as "bad" consists of hexadecimal digits too.
            PORTING_NETWORK_CODE_DIGITS.contains(&digits.len()) && digits.contains(|sign: char| sign.is_ascii_digit())
        };
        if !is_code {
            return Err(ParseRoutingNumberError);
        }
        let mut word = 0;
        for (at, sign) in mark.chars().chain(digits.chars()).enumerate() {
            word += (u64::from(sign.to_digit(16).ok_or(ParseRoutingNumberError)?) << (60 - 4 * at)) + 1;
        }
        Ok(Self(word))
    }
}

impl fmt::Display for RoutingNumber {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.is_national() { "" } else { "+" })?;
        (u64::from(self.is_national())..(self.0 & 15))
            .try_for_each(|at| f.write_char(char::from(b"0123456789ABCDEF"[((self.0 >> (60 - 4 * at)) & 15) as usize])))
    }
}

impl fmt::Debug for RoutingNumber {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self}")
    }
}

serde_by_text!(RoutingNumber, "a routing number");

/// The form of the network codes that a peer puts before ported numbers: `10xxx` or `Dxxx`, where `x` is any digit.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Hash)]
pub struct PortingPrefix(Name);

/// The text is not a valid [`PortingPrefix`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("write 3 to 6 hexadecimal digits, with `x` for any digit after the first, for example \"10xxx\" or \"Dxxx\"")]
pub struct ParsePortingPrefixError;

impl PortingPrefix {
    /// Splits a national number that begins with such a code into the code and the rest.
    #[must_use]
    pub fn split<'n>(&self, national: &'n str) -> Option<(RoutingNumber, &'n str)> {
        let (code, rest) = national.split_at_checked(self.0.len())?;
        let fits = self.0.bytes().zip(code.bytes()).all(|(own, digit)| own == b'x' || own.eq_ignore_ascii_case(&digit));
        Some((code.parse().ok().filter(|_| fits)?, rest))
    }
}

impl FromStr for PortingPrefix {
    type Err = ParsePortingPrefixError;

    fn from_str(text: &str) -> Result<Self, ParsePortingPrefixError> {
        let text = text.to_ascii_uppercase().replace('X', "x");
        let is_valid = !text.starts_with(['+', 'x']) && text.replace('x', "0").parse::<RoutingNumber>().is_ok();
        if is_valid { Ok(Self(text.into())) } else { Err(ParsePortingPrefixError) }
    }
}

impl fmt::Display for PortingPrefix {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

serde_by_text!(PortingPrefix, "a porting prefix");

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Document, Ported, Row, RowKey, VersionGate};

    #[test]
    fn routing_numbers_keep_their_form() {
        for (text, digits, is_lrn) in [
            ("+4930999", "4930999", true),
            ("+49D123", "49D123", false),
            ("d123", "49D123", false),
            ("0102", "490102", false),
            ("C1A2", "49C1", false),
        ] {
            let lrn: RoutingNumber = text.parse().expect(text);
            assert_eq!((lrn.to_string(), lrn.as_lrn().is_some()), (text.to_uppercase(), is_lrn));
            assert_eq!(RoutingNumber::of_word(lrn.word()), Some(lrn));
            assert_eq!(Ported { number: "+4930123456".parse().unwrap(), lrn }.route_digits().to_string(), digits);
        }
        for bad in ["", "+", "+49", "+D123", "+049D1", "bad", "G123", "12*3", "3035550100", "+49D1234567890123", "1é2"]
        {
            assert_eq!(bad.parse::<RoutingNumber>(), Err(ParseRoutingNumberError), "{bad}");
        }
        for bad in ["", "xxxx", "+49Dxxx", "Dx", "1xxxxxx", "Gxxx"] {
            assert_eq!(bad.parse::<PortingPrefix>(), Err(ParsePortingPrefixError), "{bad}");
        }
    }

    #[test]
    fn network_codes_are_stored_only_once_every_node_reads_them() {
        for (lrn, prefix, is_new) in
            [("+4930", "4930", false), ("+49D123", "49", true), ("10200", "49", true), ("+4930", "49d1", true)]
        {
            let text = format!(
                "ported = [{{ number = '+4930123456', lrn = '{lrn}' }}]\n\
                 plan = [{{ name = 'p', route = [{{ prefix = '{prefix}', trunks = ['t'] }}] }}]"
            );
            let document = Document::parse(&[("tables.toml".into(), text)]).expect("it reads");
            assert_eq!(VersionGate::from_node("n", 17).check(document.rows(), None).is_err(), is_new, "{lrn} {prefix}");
            for row in document.rows() {
                assert_eq!(serde_json::from_str::<Row>(&serde_json::to_string(row).unwrap()).unwrap(), *row);
                let key = row.key();
                assert_eq!(RowKey::of_bytes(&key.to_bytes()).as_ref(), Some(&key));
                assert_eq!(RowKey::of_id(key.kind(), Some("p"), &key.id()), Some(key));
            }
        }
    }
}
