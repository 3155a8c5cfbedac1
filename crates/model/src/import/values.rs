//! Parses the text of one cell. An ambiguous value is an error.

use super::preview::Answer;
use crate::rows::{Name, check_words, is_name};
use std::borrow::Cow;
use std::fmt::Display;

/// An error in a cell, and its suggested fix.
#[derive(Debug)]
pub(super) struct Problem {
    pub(super) what: String,
    pub(super) mend: String,
    /// The options that resolve the error.
    pub(super) answers: Vec<Answer>,
}

/// The result of parsing a cell.
pub(super) type Read<T> = Result<T, Problem>;

/// Returns a [`Problem`] with this message and suggested fix.
pub(super) fn problem<T>(what: impl Display, mend: impl Display) -> Read<T> {
    question(what, mend, Vec::new())
}

/// Returns a [`Problem`] that an option resolves.
pub(super) fn question<T>(what: impl Display, mend: impl Display, answers: Vec<Answer>) -> Read<T> {
    Err(Problem { what: what.to_string(), mend: mend.to_string(), answers })
}

/// Normalises an integer: strips a trailing `.0`, and expands scientific notation such as `1.03E+02` if no digits were
/// lost.
pub(super) fn whole(text: &str) -> Cow<'_, str> {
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
pub(super) fn seconds(text: &str, least: u32, most: u32) -> Read<u32> {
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
pub(super) const DAY: u32 = 86_400;

/// Parses the name of a row.
pub(super) fn name(text: &str) -> Read<Name> {
    match is_name(text) {
        true => Ok(text.into()),
        false => problem(format!("{text:?} is not a valid name"), "use 1 to 64 letters, digits, `.`, `_`, `-` or `+`"),
    }
}

/// Collapses whitespace to plain spaces. An address may contain line breaks, and text from a web page non-breaking
/// spaces.
pub(super) fn on_one_line(text: &str) -> Cow<'_, str> {
    if text.chars().all(|sign| sign == ' ' || !sign.is_whitespace()) {
        return Cow::Borrowed(text);
    }
    Cow::Owned(text.split_whitespace().collect::<Vec<_>>().join(" "))
}

/// Parses a cell of free text.
pub(super) fn words(text: &str) -> Read<String> {
    let text = &*on_one_line(text);
    match check_words(text) {
        Ok(()) if !text.contains('\u{fffd}') => Ok(text.into()),
        Ok(()) => problem("the cell is not valid UTF-8", "save the file as UTF-8"),
        Err((what, mend)) => problem(what, mend),
    }
}
