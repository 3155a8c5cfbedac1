//! Normalises informally written opening hours, such as `Monday-Friday 8 - 18 Europe/Berlin`, to the one format that
//! every node can parse.

use super::value::{SpannedTomlValue, ValueResult, parsed, text};
use crate::hours::Hours;

const WEEKDAY_NAMES: [&str; 7] = ["monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday"];

/// Reads opening hours: days, times and a time zone.
pub(crate) fn hours(value: &SpannedTomlValue<'_>) -> ValueResult<Hours> {
    let written = text(value)?;
    let plain = || written.split(';').map(plain).collect::<Vec<_>>().join("; ").parse().ok();
    written.parse().ok().or_else(plain).map_or_else(|| parsed(value), Ok)
}

fn plain(part: &str) -> String {
    let part = part.replace(['–', '—'], "-");
    // Remove spaces around hyphens.
    let part = part.split('-').map(str::trim).collect::<Vec<_>>().join("-");
    let of = |(at, word): (usize, &str)| match at {
        0 => each(word, day),
        1 => each(word, time),
        _ => word.to_owned(),
    };
    part.split_whitespace().enumerate().map(of).collect::<Vec<_>>().join(" ")
}

/// Applies `change` to each part between commas and hyphens.
fn each(word: &str, change: fn(&str) -> String) -> String {
    word.split_inclusive([',', '-'])
        .map(|part| {
            let bare = part.trim_end_matches([',', '-']);
            change(bare) + &part[bare.len()..]
        })
        .collect()
}

fn day(word: &str) -> String {
    let is_long = WEEKDAY_NAMES.iter().any(|day| word.eq_ignore_ascii_case(day));
    if is_long { word[..3].to_owned() } else { word.to_owned() }
}

fn time(word: &str) -> String {
    let (hour, minute) = word.split_once(':').unwrap_or((word, "00"));
    format!("{hour:0>2}:{minute}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hours_are_read_as_people_write_them() {
        for (text, expected) in [
            ("Mon-Fri 8:00-18:00 Europe/Berlin", "Mon-Fri 08:00-18:00 Europe/Berlin"),
            ("Monday - Friday 8 – 18 Europe/Berlin", "Mon-Fri 08:00-18:00 Europe/Berlin"),
            ("Saturday,Sunday 9:30-12 Etc/GMT-1", "Sat,Sun 09:30-12:00 Etc/GMT-1"),
        ] {
            assert_eq!(plain(text), expected);
            assert!(expected.parse::<Hours>().is_ok(), "{expected}");
        }
    }
}
