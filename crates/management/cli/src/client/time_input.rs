//! Converts user-entered times to RFC 3339. All times are UTC, as in listings and CDRs.

use api::{parse_time, show_time, span_ms};
use primitives::clock::Wall;

/// Accepts a full time or date, a month (`2026-12`), a time without a zone (`2026-12-24 14:03`), the most recent time
/// of day (`14:03`), or an age (`30m`, `2h`, `1d`). Anything else is passed on for the node to reject.
pub(super) fn moment(text: &str, now: Wall) -> String {
    let text = text.trim();
    if parse_time(text).is_some() {
        return text.to_owned();
    }
    if let Some(ago) = span_ms(text) {
        return show_time(Wall(now.0.saturating_sub(ago)));
    }
    let at = |whole: String| parse_time(&whole);
    // Try the format with and without seconds.
    let clock = |day: &str, time: &str| at(format!("{day}T{time}:00Z")).or_else(|| at(format!("{day}T{time}Z")));
    let whole = match text.split_once([' ', 'T']) {
        Some((day, time)) => clock(day, time),
        None if text.contains(':') => {
            let last = |days: u64| {
                let day = show_time(Wall(now.0.saturating_sub(days * 86_400_000)));
                clock(day.get(..10).unwrap_or_default(), text).filter(|time| *time <= now)
            };
            last(0).or_else(|| last(1))
        }
        None => at(format!("{text}-01")),
    };
    whole.map_or_else(|| text.to_owned(), show_time)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn common_time_formats_are_parsed() {
        let now = parse_time("2026-12-24T09:30:00Z").expect("a time");
        for (written, meant) in [
            ("2026-12-01T00:00:00+01:00", "2026-12-01T00:00:00+01:00"),
            ("2026-12-01", "2026-12-01"),
            ("2026-12", "2026-12-01T00:00:00.000Z"),
            ("2026-12-24 14:03", "2026-12-24T14:03:00.000Z"),
            ("2026-12-24T14:03:09", "2026-12-24T14:03:09.000Z"),
            ("09:15", "2026-12-24T09:15:00.000Z"),
            ("14:03", "2026-12-23T14:03:00.000Z"),
            ("14:03:30", "2026-12-23T14:03:30.000Z"),
            ("90m", "2026-12-24T08:00:00.000Z"),
            ("yesterday", "yesterday"),
            ("25:00", "25:00"),
            ("2026-13", "2026-13"),
        ] {
            assert_eq!(moment(written, now), meant, "{written}");
        }
    }
}
