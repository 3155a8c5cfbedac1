//! Reads origin zones, states, time bands and the qualifier of a rate.

use super::fields::Fields;
use super::hours::hours;
use super::value::{flag, name, prefix, set, word};
use crate::digits::Prefix;
use crate::qualifier::{Conditions, INVALID_ORIGIN, Jurisdiction, Qualifier};
use crate::row::Row;
use crate::rows::{Band, Zone};

fn prefixes(fields: &mut Fields<'_, '_>) -> Option<Zone> {
    let name = fields.need("name", name);
    let prefixes = fields.need("prefixes", |value| set(value, prefix))?;
    let is_e164 =
        |prefix: &Prefix| prefix.symbols().all(|sign| sign.is_ascii_digit()) && prefix.symbols().next() != Some(b'0');
    if let Some(wrong) = prefixes.iter().find(|prefix| !is_e164(prefix)) {
        let what = format!("no E.164 number begins with {wrong:?}");
        fields.wrong("prefixes", &what, "begin with the country code, such as \"33\"");
    }
    Some(Zone { name: name?, prefixes })
}

pub(super) fn zone(fields: &mut Fields<'_, '_>) -> Option<Row> {
    let zone = prefixes(fields)?;
    if &*zone.name == INVALID_ORIGIN {
        fields.wrong("name", "the name `invalid` is reserved for calls without a valid caller ID", "choose another");
    }
    Some(Row::Zone(zone.into()))
}

pub(super) fn state(fields: &mut Fields<'_, '_>) -> Option<Row> {
    let state = prefixes(fields)?;
    if let Some(wrong) = state.prefixes.iter().find(|prefix| prefix.len() < 4 || prefix.symbols().next() != Some(b'1'))
    {
        let what = format!("{wrong:?} is not a North American prefix");
        fields.wrong("prefixes", &what, "write 1, the NPA and optionally the NXX, such as \"1201200\"");
    }
    Some(Row::State(state.into()))
}

pub(super) fn band(fields: &mut Fields<'_, '_>) -> Option<Row> {
    let (name, hours) = (fields.need("name", name), fields.need("hours", hours));
    Some(Row::Band(Band { name: name?, hours: hours? }.into()))
}

/// Reads the keys of a rate that make up its qualifier. `None` if one is invalid, so that the row is not mistaken for a
/// duplicate of the unqualified rate.
pub(super) fn qualifier(fields: &mut Fields<'_, '_>) -> Option<Qualifier> {
    let origin = fields.get("origin", name);
    let jurisdiction = fields.get("jurisdiction", |value| word(value, Jurisdiction::of_word, Jurisdiction::WORDS));
    let band = fields.get("band", name);
    let surcharge = fields.get("surcharge", flag).unwrap_or_default();
    let read = [("origin", origin.is_some()), ("jurisdiction", jurisdiction.is_some()), ("band", band.is_some())];
    if read.into_iter().any(|(key, is_read)| !is_read && fields.has(key)) {
        return None;
    }
    for key in ["closed", "first_rate"].into_iter().filter(|key| surcharge && fields.is_set(key)) {
        fields.wrong(key, &format!("a surcharge cannot have `{key}`"), "write it in a rate without `surcharge`");
    }
    let conditions = Conditions { origin: origin.as_deref(), jurisdiction, band: band.as_deref(), surcharge };
    Qualifier::new(conditions).inspect_err(|error| fields.wrong("origin", &error.to_string(), "merge some zones")).ok()
}
