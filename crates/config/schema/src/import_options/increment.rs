//! Parses billing increments as carriers write them: `60/1`, `30+6`, `60:60`, `per second`.

use super::ImportOptionError;
use std::borrow::Cow;

/// Returns the initial and subsequent increments in seconds.
pub fn steps(text: &str) -> Result<(u32, u32), ImportOptionError> {
    if let Some((initial, next)) = made_a_date(text) {
        let what = format!("{text:?} is a date, probably made by a spreadsheet from the increment {initial}/{next}");
        return problem(what, "format the column as text and enter the increments again");
    }
    let low = text.to_lowercase();
    match low.trim() {
        "per second" | "second" | "1 second" | "1 sec" | "1s" => return Ok((1, 1)),
        "per minute" | "minute" | "1 minute" | "1 min" => return Ok((60, 60)),
        _ => {}
    }
    let bare =
        ["seconds", "second", "secs", "sec", "s"].iter().find_map(|unit| low.trim().strip_suffix(unit)).unwrap_or(&low);
    let numbers: Vec<&str> = bare.split(['/', '+', ':', '-', '|', '\\']).map(str::trim).collect();
    match numbers[..] {
        [both] => {
            let step = seconds(both, 1, MAX_INCREMENT_SECONDS)?;
            Ok((step, step))
        }
        [initial, next] => Ok((seconds(initial, 0, MAX_INCREMENT_SECONDS)?, seconds(next, 1, MAX_INCREMENT_SECONDS)?)),
        _ => problem(format!("{text:?} has more than two parts"), "write initial and next seconds, for example 60/1"),
    }
}

/// Normalises an integer: strips a trailing `.0`, and expands scientific notation such as `1.03E+02` if no digits were
/// lost.
pub fn whole(text: &str) -> Cow<'_, str> {
    let is_plain = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    if let Some((number, "0" | "00")) = text.split_once('.')
        && !number.is_empty()
        && is_plain(number)
    {
        return Cow::Borrowed(number);
    }
    let exact = || {
        let (number, power) = text.split_once(['E', 'e'])?;
        let (first, rest) = number.split_once(['.', ','])?;
        let has_all = rest.len() == power.trim_start_matches('+').parse::<usize>().ok()?;
        (has_all && !first.is_empty() && is_plain(first) && is_plain(rest)).then(|| [first, rest].concat())
    };
    exact().map_or(Cow::Borrowed(text), Cow::Owned)
}

/// Parses a billing increment in whole seconds.
pub fn seconds(text: &str, least: u32, most: u32) -> Result<u32, ImportOptionError> {
    let unit = ["seconds", "secs", "sec", "s"].iter().find_map(|unit| text.strip_suffix(unit));
    let text = whole(unit.map_or(text, str::trim_end));
    let plain = text.bytes().all(|byte| byte.is_ascii_digit());
    match text.parse() {
        Ok(seconds) if plain && (least..=most).contains(&seconds) => Ok(seconds),
        Ok(_) | Err(_) => problem(
            format!("{text:?} is not a valid number of seconds"),
            format!("write a number from {least} to {most}"),
        ),
    }
}

/// The longest billing increment, in seconds.
pub const MAX_INCREMENT_SECONDS: u32 = 86_400;

fn problem<T>(what: String, hint: impl Into<String>) -> Result<T, ImportOptionError> {
    Err(ImportOptionError { what, hint: hint.into() })
}

/// Recovers increments that a spreadsheet converted to a date, such as `30-Jun` or a full date.
fn made_a_date(text: &str) -> Option<(u32, u32)> {
    const MONTH_NAMES: [&str; 12] =
        ["jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"];
    let parts: Vec<&str> = text.split(['-', ' ', '.']).collect();
    let month = |text: &str| {
        let at = MONTH_NAMES.iter().position(|month| text.to_lowercase().starts_with(month))?;
        u32::try_from(at + 1).ok()
    };
    match parts[..] {
        [day, name] => day.parse().ok().zip(month(name)).or_else(|| name.parse().ok().zip(month(day))),
        [year, first, second] if year.len() == 4 => second.parse().ok().zip(first.parse().ok()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn increments_are_parsed_from_words_and_symbols() {
        for (text, expected) in [
            ("60/1", (60, 1)),
            ("30 / 6", (30, 6)),
            ("1+1", (1, 1)),
            ("30-6", (30, 6)),
            ("60:1", (60, 1)),
            ("60 / 60 sec", (60, 60)),
            ("6", (6, 6)),
            ("6.0", (6, 6)),
            ("Per Second", (1, 1)),
            ("per minute", (60, 60)),
        ] {
            assert!(steps(text).is_ok_and(|read| read == expected), "{text}");
        }
        for (text, message) in [
            ("30-Jun", "\"30-Jun\" is a date, probably made by a spreadsheet from the increment 30/6"),
            ("2026-06-30", "\"2026-06-30\" is a date, probably made by a spreadsheet from the increment 30/6"),
            ("1/60/60", "\"1/60/60\" has more than two parts"),
            ("x/1", "\"x\" is not a valid number of seconds"),
        ] {
            assert!(steps(text).is_err_and(|problem| problem.what == message), "{text}");
        }
    }
}
