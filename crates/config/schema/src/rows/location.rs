//! `location` of DIDs and SIP users: the civic address (RFC 5139) that is sent with emergency calls.

use super::{Name, words};
use crate::country::Country;
use crate::digits::E164;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;

words! {
    /// A part of a civic address. The order is that of the XML schema (RFC 5139 §4).
    CivicPart {
        /// The state, province or region.
        State = "state",
        /// The county or district.
        County = "county",
        /// The city or town.
        City = "city",
        /// The direction before the street's name, such as `N`.
        PreDirection = "pre_direction",
        /// The street's name.
        Street = "street",
        /// The street's type, such as `Avenue`.
        StreetType = "street_type",
        /// The direction after the street's name, such as `NW`.
        PostDirection = "post_direction",
        /// The house number.
        HouseNumber = "house_number",
        /// The floor.
        Floor = "floor",
        /// The name of the resident or business.
        Name = "name",
        /// The postal code.
        PostalCode = "postal_code",
        /// The apartment or suite.
        Unit = "unit",
        /// The room.
        Room = "room",
    }
}

impl CivicPart {
    /// The name of the XML element (RFC 5139 §3).
    #[must_use]
    pub const fn element(self) -> &'static str {
        match self {
            Self::State => "A1",
            Self::County => "A2",
            Self::City => "A3",
            Self::PreDirection => "PRD",
            Self::Street => "RD",
            Self::StreetType => "STS",
            Self::PostDirection => "POD",
            Self::HouseNumber => "HNO",
            Self::Floor => "FLR",
            Self::Name => "NAM",
            Self::PostalCode => "PC",
            Self::Unit => "UNIT",
            Self::Room => "ROOM",
        }
    }
}

/// Where a caller is, and how the emergency service can call back.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Location {
    /// The country.
    pub country: Country,
    /// The other parts of the address.
    pub parts: BTreeMap<CivicPart, Name>,
    /// The caller ID of emergency calls; `None` keeps the usual one.
    pub callback: Option<E164>,
}

/// Formats the address as one line: `Acme, 1 Main St, floor 2, Denver CO 80202, US`.
impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        use CivicPart as P;
        let groups: [(&str, &[P]); 6] = [
            ("", &[P::Name]),
            ("", &[P::HouseNumber, P::PreDirection, P::Street, P::StreetType, P::PostDirection]),
            ("floor ", &[P::Floor]),
            ("unit ", &[P::Unit]),
            ("room ", &[P::Room]),
            ("", &[P::City, P::State, P::PostalCode]),
        ];
        for (label, parts) in groups {
            let known: Vec<&str> = parts.iter().filter_map(|part| self.parts.get(part)).map(|text| &**text).collect();
            if !known.is_empty() {
                write!(f, "{label}{}, ", known.join(" "))?;
            }
        }
        f.write_str(self.country.as_str())
    }
}
