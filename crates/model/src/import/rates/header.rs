//! What the header of a rate sheet says besides the names of its fields: units, time zones, and which column names
//! destinations.

use super::spellings::{CONNECT_FEE, RATE};
use super::vocabulary::ZONES;
use crate::import::columns::{Layout, words};

/// The error and its fix, if a header names a unit that a deck does not have or that is ambiguous.
pub(super) fn other_unit(column: usize, header: &str) -> Option<(&'static str, &'static str)> {
    let words: Vec<String> = words(header).collect();
    let has = |units: &[&str]| words.iter().skip(1).any(|word| units.contains(&word.as_str()));
    let is_money = matches!(column, RATE | CONNECT_FEE);
    let is_plural = header.to_lowercase().contains("e(s)");
    if column == RATE && has(&["s", "sec", "secs", "second", "seconds", "hour"]) && !is_plural {
        return Some(("the rates are not per minute", "convert them to rates per minute"));
    }
    if is_money && header.contains('%') {
        return Some(("the values are percentages", "convert them to amounts"));
    }
    if !is_money && has(&["min", "mins", "minute", "minutes", "minuten"]) {
        return Some(("the increments are in minutes", "convert them to seconds"));
    }
    // `Preis p. Min.` is not a price in pence, but `Rate (p/min)` is.
    let is_open = words.windows(2).any(|pair| pair[0] == "p" && pair[1].starts_with("min"));
    let is_unclear = is_money && is_open && !header.to_lowercase().contains("(p");
    is_unclear.then_some(("`p` can mean pence or per", "write `pence` or `per` in the header"))
}

/// The time zone that the header of a date column names.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Zone {
    Unnamed,
    Utc,
    Other,
}

pub(super) fn zone(header: &str) -> Zone {
    let words: Vec<String> = words(header).collect();
    let has = |wanted: &[&str]| words.iter().any(|word| wanted.contains(&word.as_str()));
    match () {
        () if ZONES.has_any(&words) || has(&["est", "local"]) => Zone::Other,
        () if !has(&["utc", "gmt"]) => Zone::Unnamed,
        () if header.contains(|sign: char| matches!(sign, '1'..='9')) => Zone::Other,
        () => Zone::Utc,
    }
}

/// The unmapped column that names the destination of each row; the most specific one if there are several.
pub(super) fn names_destinations(layout: &Layout) -> Option<usize> {
    const NAMES: [&str; 17] = [
        "destinationname",
        "breakout",
        "description",
        "areaname",
        "location",
        "ziel",
        "zielland",
        "destino",
        "destinazione",
        "bestimmung",
        "name",
        "country",
        "countryname",
        "land",
        "pays",
        "pais",
        "region",
    ];
    let is = |place: usize, name: &str| words(&layout.headers[place]).collect::<String>() == name;
    NAMES.iter().find_map(|name| layout.unmapped.iter().copied().find(|place| is(*place, name)))
}
