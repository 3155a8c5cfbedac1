//! `location` of DIDs and SIP users: the civic address (RFC 5139) that is sent with emergency calls.

use super::{Name, words};
use crate::column::ReferenceKind;
use crate::column::field::FieldDeclaration;
use crate::column::fields::FieldReader;
use crate::column::syntax::{COUNTRY_SYNTAX, PHONE_NUMBER_SYNTAX, TEXT_SYNTAX};
use crate::column::table::{table, tagged};
use crate::country::Country;
use crate::digits::E164;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;

/// The postal abbreviations of the states and territories of the US.
const US_STATES: &str = "AK AL AR AS AZ CA CO CT DC DE FL GA GU HI IA ID IL IN KS KY LA MA MD ME MI MN MO MP MS MT NC ND \
                      NE NH NJ NM NV NY OH OK OR PA PR RI SC SD TN TX UT VA VI VT WA WI WV WY";
/// The postal abbreviations of the provinces and territories of Canada.
const CANADIAN_PROVINCES: &str = "AB BC MB NB NL NS NT NU ON PE QC SK YT";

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

table! {
    /// The civic address that is sent with [emergency calls](../routing/emergency.md), written as
    /// `[number.location]`, `[user.location]`, `[trunk.location]` or `[account.location]`.
    #[section(heading = "Location")]
    #[check(check)]
    #[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
    pub struct Location {
        /// ISO 3166 country code.
        country: Country = COUNTRY_SYNTAX.required(),
        /// The other parts of the address.
        parts: BTreeMap<CivicPart, Name> = civic_parts(),
        /// The caller ID of emergency calls. If unset, the usual caller ID is sent.
        callback: Option<E164> = PHONE_NUMBER_SYNTAX.refers(ReferenceKind::Number).optional(),
    }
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

fn civic_parts() -> FieldDeclaration<BTreeMap<CivicPart, Name>> {
    let optional = |part: CivicPart, meaning| (part, TEXT_SYNTAX.field().named(part.as_str(), meaning));
    let required = |part: CivicPart, meaning| (part, TEXT_SYNTAX.required().named(part.as_str(), meaning));
    let parts = tagged(vec![
        optional(
            CivicPart::State,
            "State, province or region. In the US and Canada it is required, as its two-letter code",
        ),
        optional(CivicPart::County, "County or district"),
        required(CivicPart::City, "City or town"),
        optional(CivicPart::PreDirection, r#"Direction before the street's name, such as `"N"`"#),
        required(CivicPart::Street, "The street's name. A post office box is rejected"),
        optional(CivicPart::StreetType, r#"Such as `"Avenue"`, if the carrier wants it apart from the name"#),
        optional(CivicPart::PostDirection, r#"Direction after the street's name, such as `"NW"`"#),
        required(CivicPart::HouseNumber, "House number"),
        optional(CivicPart::Floor, "Floor"),
        optional(CivicPart::Name, "Name of the resident or business"),
        optional(
            CivicPart::PostalCode,
            "Postal code. In the US, Canada, France, Germany, Italy and Spain it is required, and its format is \
             checked",
        ),
        optional(CivicPart::Unit, "Apartment or suite"),
        optional(CivicPart::Room, "Room"),
    ]);
    parts.convert(|parts, _| Some(BTreeMap::from_iter(parts)), |parts| Vec::from_iter(parts.clone()))
}

fn check(row: &Location, fields: &FieldReader<'_, '_>) {
    let text = |part| row.parts.get(&part).map_or("", |text| &**text);
    let country = row.country.as_str();
    // In a pattern, `9` stands for a digit and `A` for a capital letter.
    let (states, patterns): (&str, &[&str]) = match country {
        "US" => (US_STATES, &["99999", "99999-9999"]),
        "CA" => (CANADIAN_PROVINCES, &["A9A 9A9"]),
        "DE" | "ES" | "FR" | "IT" => ("", &["99999"]),
        _ => ("", &[]),
    };
    if !states.is_empty() && !states.split_whitespace().any(|state| state == text(CivicPart::State)) {
        let what = format!("an address in {country} needs the two-letter code of its state or province");
        fields.wrong("state", &what, &format!("write one of {states}"));
    }
    let shape = |sign: char| match sign {
        '0'..='9' => '9',
        'A'..='Z' => 'A',
        other => other,
    };
    let code: String = text(CivicPart::PostalCode).chars().map(shape).collect();
    if !patterns.is_empty() && !patterns.contains(&code.as_str()) {
        let what = format!("an address in {country} needs a valid `postal_code`");
        fields.wrong("postal_code", &what, &format!("write it in the form {}", patterns.join(" or ")));
    }
    let letters: String = text(CivicPart::Street).to_lowercase().chars().filter(char::is_ascii_alphabetic).collect();
    if ["pobox", "postofficebox"].iter().any(|name| letters.starts_with(name)) {
        fields.wrong("street", "help cannot be sent to a post office box", "write the street where the phone is");
    }
}
