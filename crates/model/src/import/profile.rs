//! Import profiles: the operator's options for one sender's files. They define the meaning of columns, remarks and
//! notes that the importer will not guess.
//!
//! A profile refers to headers and texts rather than to lines, so it also fits the sender's next file.

use super::dates::in_zone;
use super::steps::steps;
use clock::Wall;
use jiff::tz::{Offset, TimeZone};

/// The most entries of each kind in a profile.
const MAX_ENTRIES: usize = 256;

/// The status that a remark or flag gives to the prefixes in its row.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Status {
    /// The remark does not affect the rate.
    Open,
    /// The carrier has withdrawn the prefix. [`Deleted`](super::Deleted) decides whether it can still be called.
    Deleted,
    /// Calls are blocked.
    Closed,
}

/// An import profile: the operator's options for interpreting one sender's files. Empty by default.
#[derive(Clone, Debug, Default)]
pub struct Profile {
    /// A header or column number, and its field; `None` if the column is ignored.
    pub(super) columns: Vec<(String, Option<String>)>,
    /// Normalized remarks and their meaning.
    remarks: Vec<(String, Status)>,
    /// Normalized parts of notes, or sheet names.
    ignored_notes: Vec<String>,
    /// The initial and subsequent billing increments, in seconds, for rows that specify none.
    pub(super) increment: Option<(u32, u32)>,
    /// The time zone of dates and times without an offset.
    pub(super) timezone: Option<TimeZone>,
}

/// An option of a [`Profile`] with an invalid value.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{what}; {mend}")]
pub struct BadOption {
    /// What is wrong.
    pub what: String,
    /// How to fix it.
    pub mend: String,
}

impl Profile {
    /// The options that apply to every kind of file.
    pub const COLUMN_OPTIONS: &[&str] = &["column", "ignore_column"];
    /// The options that apply to rate sheets.
    pub const RATE_OPTIONS: &[&str] = &["column", "ignore_column", "remark", "ignore_note", "increment", "timezone"];

    /// Sets one of [`Profile::RATE_OPTIONS`]. All but `increment` and `timezone` can be given several times.
    ///
    /// # Errors
    /// Fails if the option is unknown or its value is malformed. Headers and fields are checked when the file is read.
    pub fn set(&mut self, option: &str, value: &str) -> Result<(), BadOption> {
        let bad = |mend: &str| BadOption { what: format!("{value:?} is not valid"), mend: mend.to_owned() };
        if self.columns.len().max(self.remarks.len()).max(self.ignored_notes.len()) >= MAX_ENTRIES {
            return Err(BadOption {
                what: format!("an import option is repeated more than {MAX_ENTRIES} times"),
                mend: "give fewer".into(),
            });
        }
        let text = normalized(value);
        let pair = value.rsplit_once('=').map(|(key, word)| (key.trim(), normalized(word)));
        let pair = pair.filter(|(key, word)| !key.is_empty() && !word.is_empty());
        match option {
            "column" => {
                let (header, field) = pair.ok_or_else(|| bad("write HEADER=FIELD, for example \"Blocked=closed\""))?;
                self.columns.push((header.to_owned(), Some(field)));
            }
            "remark" => {
                let bad = || bad("write TEXT=open, TEXT=closed or TEXT=deleted");
                let (remark, meaning) = pair.ok_or_else(bad)?;
                let meanings = [("open", Status::Open), ("closed", Status::Closed), ("deleted", Status::Deleted)];
                let (_, status) = meanings.into_iter().find(|(word, _)| *word == meaning).ok_or_else(bad)?;
                self.remarks.push((normalized(remark), status));
            }
            "ignore_column" | "ignore_note" if text.is_empty() => return Err(bad("give the text to ignore")),
            "ignore_column" => self.columns.push((value.trim().to_owned(), None)),
            "ignore_note" => self.ignored_notes.push(text),
            "increment" => {
                self.increment =
                    Some(steps(value).map_err(|_| bad("write initial and next seconds, for example 60/1"))?);
            }
            "timezone" => {
                self.timezone =
                    Some(timezone(value).ok_or_else(|| bad("write UTC, Europe/Berlin or +01:00, for example"))?);
            }
            _ => return Err(BadOption { what: format!("`{option}` is not an option"), mend: "remove it".into() }),
        }
        Ok(())
    }

    /// As [`date`](super::date), but a day begins at midnight in the profile's time zone.
    #[must_use]
    pub fn date(&self, text: &str) -> Option<Wall> {
        let at = super::date(text)?;
        if text.len() == 10 { in_zone(at, self.timezone.as_ref()) } else { Some(at) }
    }

    /// The meaning that the operator gave to a remark.
    pub(super) fn remark(&self, text: &str) -> Option<Status> {
        let text = (!self.remarks.is_empty()).then(|| normalized(text))?;
        self.remarks.iter().rev().find(|(remark, _)| *remark == text).map(|(_, status)| *status)
    }

    /// Whether the operator chose to ignore a note, or the sheet that it is on.
    pub(super) fn ignores(&self, note: &str, sheet: Option<&str>) -> bool {
        let (note, sheet) = (normalized(note), sheet.map(normalized));
        self.ignored_notes.iter().any(|ignored| note.contains(ignored) || sheet.as_ref() == Some(ignored))
    }
}

/// Converts to lower case and collapses whitespace.
pub(super) fn normalized(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ").to_lowercase()
}

/// Quotes an option's value for a shell.
pub(super) fn quoted(value: &str) -> String {
    let value = value.split_whitespace().collect::<Vec<_>>().join(" ");
    // A value that starts with a dash would be taken for an option.
    let join = if value.starts_with('-') { "=" } else { " " };
    if value.contains(['"', '$', '`', '\\', '!']) {
        format!("{join}'{}'", value.replace('\'', r"'\''"))
    } else {
        format!("{join}\"{value}\"")
    }
}

/// Parses an IANA time zone name or a fixed offset.
fn timezone(text: &str) -> Option<TimeZone> {
    if !text.starts_with(['+', '-']) {
        return crate::hours::zone_of(text);
    }
    let second = |offset: &str| format!("2000-01-01T00:00:00{offset}").parse().map(jiff::Timestamp::as_second).ok();
    Offset::from_seconds(i32::try_from(second("Z")? - second(text)?).ok()?).ok().map(TimeZone::fixed)
}
