//! Single cells. What can be read in two ways is not read.

use super::columns::Layout;
use super::mistakes::Mistakes;
use super::record::Record;
use crate::rows::{Name, check_words, is_name};
use std::borrow::Cow;
use std::fmt::Display;

/// What is wrong with a cell, and how it is mended.
#[derive(Debug)]
pub(super) struct Problem {
    pub(super) what: String,
    pub(super) mend: String,
}

/// What a cell says, or what is wrong with it.
pub(super) type Read<T> = Result<T, Problem>;

/// A [`Problem`].
pub(super) fn problem<T>(what: impl Display, mend: impl Display) -> Read<T> {
    Err(Problem { what: what.to_string(), mend: mend.to_string() })
}

/// What people and spreadsheets write where there is nothing.
const NOTHING: [&str; 5] = ["-", "–", "n/a", "none", "null"];

/// Whether a cell says that it has no value. A spreadsheet error such as `#N/A` does not.
pub(super) fn is_nothing(text: &str) -> bool {
    NOTHING.iter().any(|word| word.eq_ignore_ascii_case(text))
}

/// Whether a workbook shows a cell struck through.
pub(super) fn is_struck(text: &str) -> bool {
    text.starts_with(sheets::STRUCK) && text.ends_with(sheets::STRUCK)
}

/// A row of a file whose mistakes have been told: it gives nothing.
pub(super) struct Told;

/// The cells of a record by the columns of a form.
pub(super) struct Cells<'r> {
    pub(super) layout: &'r Layout,
    pub(super) record: &'r Record,
}

impl Cells<'_> {
    /// What is written in a cell; nothing also if the file has no such column.
    pub(super) fn text(&self, column: usize) -> &str {
        self.layout.place(column).and_then(|place| self.record.field(place)).unwrap_or_default()
    }

    /// The line on which the record begins.
    pub(super) const fn line(&self) -> u32 {
        self.record.line
    }

    /// A cell; nothing if the file has no such column or nothing is written there, or that there is nothing.
    pub(super) fn get<T>(
        &self,
        column: usize,
        mistakes: &mut Mistakes,
        read: impl FnOnce(&str) -> Read<T>,
    ) -> Result<Option<T>, Told> {
        self.read(column, mistakes, read, &NOTHING)
    }

    /// As [`Cells::get`]; `nothing` are words that say so, where the cell cannot be read otherwise.
    fn read<T>(
        &self,
        column: usize,
        mistakes: &mut Mistakes,
        read: impl FnOnce(&str) -> Read<T>,
        nothing: &[&str],
    ) -> Result<Option<T>, Told> {
        let Some(place) = self.layout.place(column) else { return Ok(None) };
        let text = self.record.field(place).unwrap_or_default();
        if text.is_empty() {
            return Ok(None);
        }
        let read = match text {
            sheets::NOT_CALCULATED => {
                problem("the formula has no stored result", "open the workbook in a spreadsheet and save it again")
            }
            _ if is_struck(text) => problem("the cell is struck through", "remove the row or the strikethrough"),
            _ => read(text),
        };
        match read {
            Ok(value) => Ok(Some(value)),
            Err(_) if nothing.iter().any(|word| word.eq_ignore_ascii_case(text)) => Ok(None),
            Err(Problem { what, mend }) => {
                mistakes.cell(self.line(), place, &self.layout.headers[place], what, mend);
                Err(Told)
            }
        }
    }

    /// A cell that must be written.
    pub(super) fn need<T>(
        &self,
        column: usize,
        mistakes: &mut Mistakes,
        read: impl FnOnce(&str) -> Read<T>,
    ) -> Result<T, Told> {
        if let Some(value) = self.read(column, mistakes, read, &[])? {
            return Ok(value);
        }
        self.wrong(column, mistakes, "the cell is empty", "fill it in");
        Err(Told)
    }

    /// Tells that the key of a row has stood on a line above.
    pub(super) fn twice(&self, column: usize, mistakes: &mut Mistakes, key: impl Display, first: u32) {
        let what = format!("{key} is a duplicate of line {first}");
        self.wrong(column, mistakes, what, "remove one of the lines");
    }

    /// Tells a mistake that shows only beside other cells.
    pub(super) fn wrong(&self, column: usize, mistakes: &mut Mistakes, what: impl Display, mend: &str) {
        match self.layout.place(column) {
            Some(place) => {
                mistakes.cell(self.line(), place, &self.layout.headers[place], what.to_string(), mend.into());
            }
            None => mistakes.line(self.line(), what.to_string(), mend.into()),
        }
    }
}

/// A whole number without the `.0` that programs write behind it, and with all its digits where a spreadsheet has lost none: `1.03E+02`.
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

/// Whole seconds of a step.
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

/// The longest step.
pub(super) const DAY: u32 = 86_400;

/// The name of a row.
pub(super) fn name(text: &str) -> Read<Name> {
    match is_name(text) {
        true => Ok(text.into()),
        false => problem(format!("{text:?} is not a valid name"), "use 1 to 64 letters, digits, `.`, `_`, `-` or `+`"),
    }
}

/// Text on one line with plain blanks: an address may have line ends, and a web page hard blanks.
pub(super) fn on_one_line(text: &str) -> Cow<'_, str> {
    if text.chars().all(|sign| sign == ' ' || !sign.is_whitespace()) {
        return Cow::Borrowed(text);
    }
    Cow::Owned(text.split_whitespace().collect::<Vec<_>>().join(" "))
}

/// Free text.
pub(super) fn words(text: &str) -> Read<String> {
    let text = &*on_one_line(text);
    match check_words(text) {
        Ok(()) if !text.contains('\u{fffd}') => Ok(text.into()),
        Ok(()) => problem("the cell is not valid UTF-8", "save the file as UTF-8"),
        Err((what, mend)) => problem(what, mend),
    }
}
