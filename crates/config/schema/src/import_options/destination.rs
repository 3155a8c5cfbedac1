//! The destination of a `prefix_increment` option: a prefix or a country.

use crate::country::Country;
use crate::digits::Prefix;
use std::fmt;

/// Precedes a stored country name, so that the version gate can withhold it from nodes that know only prefixes.
pub(crate) const STORED_COUNTRY_MARKER: &str = "country:";

/// The rows to which an option gives a billing increment.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum IncrementDestination {
    /// The rows below a prefix. A country with its own calling code is such a prefix.
    Prefix(Prefix),
    /// One of the countries that share +1 or +7.
    Country(Country),
}

impl IncrementDestination {
    /// Parses a prefix or a country name. The error says how to write it.
    pub(super) fn parse(text: &str) -> Result<Self, &'static str> {
        if let Ok(prefix) = text.parse() {
            return Ok(Self::Prefix(prefix));
        }
        let name = text.strip_prefix(STORED_COUNTRY_MARKER).unwrap_or(text);
        let Some(country) = Country::named(name) else {
            return Err("before `=` write a prefix, or a country's English name or two-letter code, for example \
                        52=60/60 or Mexico=60/60");
        };
        let code = Prefix::leading(country.code());
        if code.len() == 1 {
            return Ok(Self::Country(country));
        }
        if Country::of(code) != Some(country) {
            return Err("this territory shares its calling code with another country, so give its prefixes instead");
        }
        Ok(Self::Prefix(code))
    }

    /// Whether a row with this prefix belongs to the destination.
    #[must_use]
    pub fn contains(self, prefix: Prefix) -> bool {
        match self {
            Self::Prefix(start) => start.begins(prefix),
            Self::Country(country) => Country::of(prefix) == Some(country),
        }
    }

    /// Orders destinations from wide to narrow. A country is between its shared calling code and any longer prefix.
    pub(super) const fn precedence(self) -> (usize, bool) {
        match self {
            Self::Prefix(start) => (start.len(), false),
            Self::Country(_) => (1, true),
        }
    }
}

impl fmt::Display for IncrementDestination {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Prefix(prefix) => write!(f, "{prefix}"),
            Self::Country(country) => write!(f, "{STORED_COUNTRY_MARKER}{}", country.name()),
        }
    }
}
