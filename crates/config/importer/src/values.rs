//! Parses the text of one cell. An ambiguous value is an error.

use super::preview::ImportQuestionAnswer;
pub(super) use increment::{MAX_INCREMENT_SECONDS, whole};
use schema::import_options::{ImportOptionError, increment};
use schema::{Name, check_words, is_name};
use std::borrow::Cow;
use std::fmt::Display;

/// An error in a cell, and its suggested fix.
#[derive(Debug)]
pub(super) struct CellError {
    pub(super) what: String,
    pub(super) hint: String,
    /// The options that resolve the error.
    pub(super) answers: Vec<ImportQuestionAnswer>,
}

/// The result of parsing a cell.
pub(super) type CellResult<T> = Result<T, CellError>;

/// Returns a [`CellError`] with this message and suggested fix.
pub(super) fn problem<T>(what: impl Display, hint: impl Display) -> CellResult<T> {
    question(what, hint, Vec::new())
}

/// Returns a [`CellError`] that an option resolves.
pub(super) fn question<T>(what: impl Display, hint: impl Display, answers: Vec<ImportQuestionAnswer>) -> CellResult<T> {
    Err(CellError { what: what.to_string(), hint: hint.to_string(), answers })
}

impl From<ImportOptionError> for CellError {
    fn from(ImportOptionError { what, hint }: ImportOptionError) -> Self {
        Self { what, hint, answers: Vec::new() }
    }
}

/// Parses whole seconds from `least` to `most`.
pub(super) fn seconds(text: &str, least: u32, most: u32) -> CellResult<u32> {
    Ok(increment::seconds(text, least, most)?)
}

/// Parses the initial and subsequent billing increments, in seconds.
pub(super) fn steps(text: &str) -> CellResult<(u32, u32)> {
    Ok(increment::steps(&text.replace('_', " "))?)
}

/// Parses the name of a row.
pub(super) fn name(text: &str) -> CellResult<Name> {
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
pub(super) fn words(text: &str) -> CellResult<String> {
    let text = &*on_one_line(text);
    match check_words(text) {
        Ok(()) if !text.contains('\u{fffd}') => Ok(text.into()),
        Ok(()) => problem("the cell is not valid UTF-8", "save the file as UTF-8"),
        Err((what, hint)) => problem(what, hint),
    }
}

/// Reads a yes or a no.
pub(super) fn flag(text: &str) -> Option<bool> {
    let is = |words: &[&str]| words.iter().any(|word| word.eq_ignore_ascii_case(text));
    match () {
        () if is(&["y", "yes", "1", "1.0", "true", "x", "ja", "oui", "wahr", "✓", "✔"]) => Some(true),
        () if is(&["n", "no", "0", "0.0", "false", "nein", "non", "falsch"]) => Some(false),
        () => None,
    }
}
