//! Reads `location` of DIDs and SIP users, and checks that the address is complete and well formed for its country.

use super::fields::Fields;
use super::value::{e164, parsed, words};
use crate::rows::{CivicPart, Location};
use std::sync::Arc;

/// The postal abbreviations of the states and territories of the US.
const STATES: &str = "AK AL AR AS AZ CA CO CT DC DE FL GA GU HI IA ID IL IN KS KY LA MA MD ME MI MN MO MP MS MT NC ND \
                      NE NH NJ NM NV NY OH OK OR PA PR RI SC SD TN TX UT VA VI VT WA WI WV WY";
/// The postal abbreviations of the provinces and territories of Canada.
const PROVINCES: &str = "AB BC MB NB NL NS NT NU ON PE QC SK YT";

/// Reads a row's `location` table.
pub(super) fn location(fields: &mut Fields<'_, '_>) -> Option<Arc<Location>> {
    let mut inner = fields.table("location")?;
    let (country, callback) = (inner.need("country", parsed), inner.get("callback", e164));
    let read = |part: CivicPart| {
        let is_required = matches!(part, CivicPart::City | CivicPart::Street | CivicPart::HouseNumber);
        let text = if is_required { inner.need(part.as_str(), words) } else { inner.get(part.as_str(), words) };
        Some((part, text?))
    };
    let parts = CivicPart::WORDS.iter().filter_map(|word| CivicPart::of_word(word)).filter_map(read).collect();
    let row = country.map(|country| Location { country, parts, callback });
    if let Some(row) = &row {
        check(&inner, row);
    }
    // Discard the line numbers, because `name` is also a key of the enclosing row.
    inner.finish();
    row.map(Arc::new)
}

fn check(fields: &Fields<'_, '_>, row: &Location) {
    let text = |part| row.parts.get(&part).map_or("", |text| &**text);
    let country = row.country.as_str();
    // In a pattern, `9` stands for a digit and `A` for a capital letter.
    let (states, patterns): (&str, &[&str]) = match country {
        "US" => (STATES, &["99999", "99999-9999"]),
        "CA" => (PROVINCES, &["A9A 9A9"]),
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
