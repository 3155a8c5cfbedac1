//! The `numbering` setting of accounts, trunks and SIP users: a peer's location, dialling formats, and the number and
//! identity formats it expects.
//!
//! Trunks and SIP users inherit unset values from their account. By default, numbers are international.

use super::{Name, words};
use crate::column::syntax::{
    BOOLEAN_SYNTAX, COUNTRY_SYNTAX, HOST_SYNTAX, ValueSyntax, keyword, linked_keyword, one_of,
};
use crate::column::table::table;
use crate::column::value::{SpannedTomlValue, ValueResult, parsed, prefix, problem};
use crate::country::Country;
use crate::digits::{Prefix, serde_by_text};
use crate::routing_number::PortingPrefix;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use std::fmt;
use std::str::FromStr;

words! {
    /// An accepted dialling format. `+` is always accepted.
    Dials {
        /// National format, or the peer's own country code without a prefix: `020 7123 0000`, and also ten digits in
        /// North America.
        National = "national",
        /// With the country's international prefix: `00 1 202 555 0199`, `011 44 20 7123 0000`.
        International = "international",
        /// Without the area code.
        Local = "local",
        /// The national number without its trunk prefix: `2071230000`.
        Nsn = "nsn",
        /// Digits with any country code: `442071230000`.
        E164 = "e164",
    }
}

words! {
    /// An outgoing number format.
    Format {
        /// `+442071230000`.
        Plus = "+e164",
        /// `442071230000`.
        E164 = "e164",
        /// With the international prefix, even for domestic numbers: `00442071230000`.
        International = "international",
        /// As dialled in the country: `02071230000`, `0012025550199`.
        National = "national",
        /// Like `National`, without the trunk prefix: `2071230000`, `0012025550199`.
        Nsn = "nsn",
    }
}

words! {
    /// The format of an emergency or short number.
    Short {
        /// As dialled: `112`.
        Dialled = "dialled",
        /// With the country code: `+44112`.
        E164 = "e164",
        /// As a service URN (RFC 5031): `urn:service:sos`. Only for emergency numbers.
        Urn = "urn",
    }
}

words! {
    /// A header that carries the caller's identity.
    Identity {
        /// From.
        From = "from",
        /// P-Asserted-Identity (RFC 3325).
        Asserted = "asserted",
        /// P-Preferred-Identity (RFC 3325).
        Preferred = "preferred",
        /// Remote-Party-ID, which Cisco and older Asterisk read.
        RemoteParty = "remote-party",
    }
}

words! {
    /// The Request-URI of a call to a registered contact.
    RequestUri {
        /// The registered Contact URI.
        Contact = "contact",
        /// The called number at the contact's host.
        Number = "number",
    }
}

words! {
    /// How the routing number of a ported number is sent.
    Porting {
        /// In the `rn` parameter (RFC 4694).
        Parameter = "rn",
        /// Before the national number.
        Prefix = "prefix",
        /// Not at all.
        Omitted = "none",
    }
}

table! {
    /// `[account.numbering]`, `[trunk.numbering]` and `[user.numbering]` set a peer's country, the formats in which it
    /// dials, and the formats in which it receives called and calling numbers. Trunks and users inherit unset keys from
    /// their account. With no numbering settings, all numbers are treated as international, starting with `+`, `00` or
    /// the country code. The [examples](../partners/examples.md) show a British PBX, an American PBX and a company with
    /// three offices.
    #[section(heading = "Numbering")]
    #[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
    #[serde(default)]
    pub struct Numbering {
        /// The peer's country, such as `"GB"` or `"US"`.
        country: Option<Country> = COUNTRY_SYNTAX.called("two letters (ISO 3166)").optional(),
        /// Area code added to locally dialled numbers, without the leading `0` or `1`: `"20"` for London, `"202"` for
        /// Washington.
        area_code: Option<Prefix> = ValueSyntax::text("digits", area_code).optional(),
        /// Formats accepted from the peer in addition to `+` numbers. Other numbers are rejected with 404 and a
        /// `Reason` header that explains the rule.
        dials: Vec<Dials> =
            linked_keyword("[dialling formats](#dialling-formats)").set().unset("the country's usual formats"),
        /// Format of called numbers sent to the peer.
        called: Option<Format> =
            linked_keyword("a [format](#number-formats)").optional().unset(r#"`"+e164"` if unset"#),
        /// Format of calling numbers sent to the peer.
        caller: Option<Format> =
            linked_keyword("a [format](#number-formats)").optional().unset(r#"`"+e164"` if unset"#),
        /// Format of short codes sent to the peer: `118500` or `+44118500`.
        short: Option<Short> = one_of(&["dialled", "e164"]).optional().unset("as dialled"),
        /// Format of emergency numbers sent to the peer: `112`, `+44112` or `urn:service:sos`.
        emergency: Option<Short> = keyword().optional().unset("as dialled"),
        /// Headers that carry the caller ID to the peer. If `from` is not listed, the From header contains your account
        /// name at that peer.
        identity: Vec<Identity> = keyword().set().unset("From and P-Asserted-Identity"),
        /// Whether callers' display names are sent to the peer.
        names: Option<bool> = BOOLEAN_SYNTAX.optional().unset("sent"),
        /// Host part of From and of other URIs sent to the peer.
        domain: Option<Name> =
            HOST_SYNTAX.called("host").optional().unset("the registrar's domain, otherwise the node's address"),
        /// What a registered PBX receives in the Request-URI: its registered contact, or the called number.
        request_uri: Option<RequestUri> = keyword().optional().unset("the contact"),
        /// How the peer receives the [routing number](../routing/numbers.md#sending-routing-numbers) of a ported
        /// number.
        #[serde(skip_serializing_if = "Option::is_none")]
        routing_number: Option<Porting> = keyword().optional().unset(r#"`"rn"` if unset"#).since(18),
        /// The [network codes](../routing/numbers.md#receiving-porting-prefixes) that the peer puts before ported
        /// numbers, such as `["10xxx"]`.
        #[serde(skip_serializing_if = "Vec::is_empty")]
        porting_prefixes: Vec<PortingPrefix> = ValueSyntax::text("patterns", parsed).set().since(18),
    }
}

/// An extension or a range of extensions: `101`, `2xxx`, where `x` matches any digit.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Extension(Name);

/// The text is not a valid extension.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("write 2 to 8 digits, for example \"101\", or a range with `x` for any digit, \"2xxx\"")]
pub struct ParseExtensionError;

impl Extension {
    /// An emergency number that it includes: one of `country`, or 911, which people dial everywhere.
    #[must_use]
    pub fn emergency_number(&self, country: Option<Country>) -> Option<&'static str> {
        let own = country.into_iter().flat_map(Country::emergency_numbers);
        own.chain(["911"]).chain(country.is_none().then_some("112")).find(|number| self.holds(number))
    }

    /// Whether `dialled` matches this extension or range.
    #[must_use]
    pub fn holds(&self, dialled: &str) -> bool {
        let fits = |(own, digit): (u8, u8)| digit.is_ascii_digit() && (own == digit || own == b'x');
        self.0.len() == dialled.len() && self.0.bytes().zip(dialled.bytes()).all(fits)
    }

    /// Whether the two ranges overlap.
    #[must_use]
    pub fn meets(&self, other: &Self) -> bool {
        let fits = |(own, other): (u8, u8)| own == other || own == b'x' || other == b'x';
        self.0.len() == other.0.len() && self.0.bytes().zip(other.0.bytes()).all(fits)
    }

    /// The number of digits.
    #[must_use]
    pub fn digits(&self) -> usize {
        self.0.len()
    }

    /// The extension as written.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl FromStr for Extension {
    type Err = ParseExtensionError;

    fn from_str(text: &str) -> Result<Self, ParseExtensionError> {
        let text = text.to_ascii_lowercase();
        let (begins, good) =
            (text.starts_with(|first: char| first.is_ascii_digit()), |sign| matches!(sign, b'0'..=b'9' | b'x'));
        let is_one = begins && (2..=8).contains(&text.len()) && text.bytes().all(good);
        if is_one { Ok(Self(text.into())) } else { Err(ParseExtensionError) }
    }
}

impl fmt::Display for Extension {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

impl fmt::Debug for Extension {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

serde_by_text!(Extension, "a short number");

fn area_code(value: &SpannedTomlValue<'_>) -> ValueResult<Prefix> {
    let code = prefix(value)?;
    if (1..=6).contains(&code.len()) && code.symbols().all(|sign| sign.is_ascii_digit()) {
        return Ok(code);
    }
    problem(value, format!("\"{code}\" is not a valid area code"), "write 1 to 6 digits")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn extension(text: &str) -> Extension {
        text.parse().unwrap_or_else(|_| panic!("{text}"))
    }

    #[test]
    fn an_x_is_any_digit() {
        let range = extension("2Xxx");
        assert_eq!(
            ["2104", "3104", "210", "21045", "2a04", "2xxx"].map(|dialled| range.holds(dialled)),
            [true, false, false, false, false, false]
        );
        assert!(range.meets(&extension("210x")) && !range.meets(&extension("21x")) && !range.meets(&extension("3104")));
        for bad in ["", "1", "x01", "1-2", "123456789", "1y"] {
            assert_eq!(bad.parse::<Extension>(), Err(ParseExtensionError), "{bad}");
        }
    }
}
