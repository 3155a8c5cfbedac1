//! Import profiles: the operator's options for one sender's files. They define the meaning of columns, remarks and
//! notes that the importer will not guess.
//!
//! A profile refers to headers and texts rather than to lines, so it also fits the sender's next file.

mod destination;
pub mod increment;
mod long_note;
mod tech_prefix;

pub use destination::IncrementDestination;
pub(crate) use destination::STORED_COUNTRY_MARKER;
pub use long_note::{checksum, note_reference};
pub use tech_prefix::MAX_TECH_PREFIX_SYMBOLS;

use crate::country::code_of;
use crate::digits::Prefix;
use crate::keyword::{Name, is_name};
use crate::qualifier::RateQualifier;
use crate::time::{date, in_zone};
use increment::steps;
use jiff::tz::{Offset, TimeZone};
use primitives::clock::Wall;
use serde::{Deserialize, Serialize};

/// The most entries of each kind in a profile.
pub const MAX_IMPORT_PROFILE_ENTRIES: usize = 256;

/// The longest value of an option, in bytes.
const MAX_IMPORT_OPTION_BYTES: usize = 1_024;

/// Begins the field of a price column with conditions: `rate:band=peak`.
const QUALIFIED_RATE_FIELD_PREFIX: &str = "rate:";

/// Stands for an empty cell in `--remark`.
pub const EMPTY_CELL_MARKER: &str = "(empty)";

/// All options. The first two apply to one import only.
const ALL_IMPORT_OPTIONS: &[&str] = &[
    "layout",
    "from",
    "sheet",
    "column",
    "ignore_column",
    "remark",
    "ignore_note",
    "skip_line",
    "from_note",
    "increment",
    "prefix_increment",
    "timezone",
    "country_prefix",
    "tech_prefix",
    "prefix",
    "origin",
    "band",
    "dash",
    "dates",
    "decimal",
    "deleted",
    "duplicates",
    "rate_unit",
    "fee_unit",
];

/// The status that a remark or flag gives to the prefixes in its row.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum PrefixStatus {
    /// The remark does not affect the rate.
    Open,
    /// The carrier has withdrawn the prefix. [`DeletedPrefixPolicy`] decides whether it can still be called.
    Deleted,
    /// Calls are blocked.
    Closed,
}

/// How to treat a prefix that a rate deck marks as deleted. Carriers use both meanings.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum DeletedPrefixPolicy {
    /// The prefix is blocked.
    #[default]
    Closed,
    /// The prefix loses its own rate, so the rate of a shorter prefix applies.
    Removed,
}

impl DeletedPrefixPolicy {
    /// Parses the operator's keyword.
    #[must_use]
    pub fn of_word(word: &str) -> Option<Self> {
        match word {
            "closed" => Some(Self::Closed),
            "removed" => Some(Self::Removed),
            _ => None,
        }
    }
}

/// The order of day and month in a numeric date.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DateOrder {
    /// `31/01/2027`.
    DayFirst,
    /// `01/31/2027`.
    MonthFirst,
}

impl DateOrder {
    /// Parses the operator's keyword.
    #[must_use]
    pub fn of_word(word: &str) -> Option<Self> {
        match word {
            "day-first" => Some(Self::DayFirst),
            "month-first" => Some(Self::MonthFirst),
            _ => None,
        }
    }
}

/// The decimal separator.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DecimalSign {
    /// Decimal comma: `1,250` is 1.25.
    Comma,
    /// Decimal point: `1,250` is 1250.
    Point,
}

impl DecimalSign {
    /// Parses the operator's keyword.
    #[must_use]
    pub fn of_word(word: &str) -> Option<Self> {
        match word {
            "comma" => Some(Self::Comma),
            "point" => Some(Self::Point),
            _ => None,
        }
    }
}

/// The operator's answer to a changed layout.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SheetLayoutChangeAnswer {
    /// The sender has changed the sheet, and the stored options still apply.
    Changed,
    /// The file is another kind of sheet, to which no stored option applies.
    New,
}

/// The meaning of a dash between two runs of digits.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PrefixDashMeaning {
    /// `20-22` is 20, 21 and 22.
    Range,
    /// `20-22` is 2022.
    Join,
}

/// Which of two different rates for one prefix and date is imported.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DuplicateRatePolicy {
    /// The higher rate.
    Highest,
    /// The lower rate.
    Lowest,
}

/// The unit of a price column, as the operator gives it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PriceColumnUnit {
    /// Whether prices are in hundredths of the currency.
    pub is_cents: bool,
    /// The duration that a rate buys.
    pub seconds: u32,
}

/// The import options for files of one layout.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ImportProfile {
    /// The headers of the layout. If empty, the profile applies to every file that no other profile fits.
    pub headers: Vec<String>,
    /// Each option's name and value, in the order of `ImportOptions::STORED_OPTIONS`.
    pub options: Vec<(String, String)>,
}

impl ImportProfile {
    /// The most profiles of one deck.
    pub const MAX_PER_DECK: usize = 8;
}

/// An import profile: the operator's options for interpreting one sender's files. Empty by default.
///
/// The options for columns, time zone, date order and decimal sign do not depend on the kind of file.
#[derive(Clone, Debug, Default)]
pub struct ImportOptions {
    /// The options as they were given, for storing them.
    options: Vec<(&'static str, String)>,
    /// A header or column number, and its field; `None` if the column is ignored.
    pub columns: Vec<(String, Option<String>)>,
    /// Normalized remarks and their meaning.
    remarks: Vec<(String, PrefixStatus)>,
    /// Normalized parts of notes, or sheet names.
    ignored_notes: Vec<String>,
    /// The first words of the lines that are not read at all.
    pub skipped_lines: Vec<String>,
    /// The effective date of rows without one, as given. Its meaning depends on `timezone`.
    pub from: Option<String>,
    /// A normalized part of the title that gives the effective date.
    pub from_note: Option<String>,
    /// The initial and subsequent billing increments, in seconds, for rows that specify none.
    pub increment: Option<(u32, u32)>,
    /// The same for the rows below a prefix or in a country.
    pub prefix_increments: Vec<(IncrementDestination, (u32, u32))>,
    /// The time zone of dates and times without an offset.
    pub timezone: Option<TimeZone>,
    /// The country code that the prefixes of the file lack.
    pub country_prefix: Option<Prefix>,
    /// The tech prefixes to remove from the file's prefixes, longest first. Empty if the operator said it has none.
    pub tech_prefixes: Option<Vec<String>>,
    /// The destination of all rows, for a file that has no column for it.
    pub prefix: Option<Prefix>,
    /// The conditions of the price columns that were mapped with some, by header or number.
    pub qualified: Vec<(String, RateQualifier)>,
    /// Normalized labels of the file, and the zone that each stands for; `None` for all other callers.
    pub origins: Vec<(String, Option<Name>)>,
    /// The same for time bands.
    pub bands: Vec<(String, Option<Name>)>,
    /// The meaning of a dash in a prefix.
    pub dash: Option<PrefixDashMeaning>,
    /// The order of day and month.
    pub dates: Option<DateOrder>,
    /// The decimal separator.
    pub decimal: Option<DecimalSign>,
    /// How to treat deleted prefixes.
    pub deleted: Option<DeletedPrefixPolicy>,
    /// Which of two conflicting rates to import.
    pub duplicates: Option<DuplicateRatePolicy>,
    /// The unit of the rates.
    pub rate_unit: Option<PriceColumnUnit>,
    /// The unit of the connection fees.
    pub fee_unit: Option<PriceColumnUnit>,
    /// The sheet of a workbook.
    pub sheet: Option<String>,
    /// The answer to a changed layout.
    pub layout: Option<SheetLayoutChangeAnswer>,
    /// The options that come from a stored profile rather than from this import.
    recalled: Vec<(String, String)>,
    /// The indices of the columns whose header the stored profile does not have.
    pub new_columns: Vec<usize>,
    /// Whether the stored profile has no headers, and therefore applies to every sheet.
    pub is_for_any_layout: bool,
}

/// An option of a [`ImportOptions`] with an invalid value.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{what}; {hint}")]
pub struct ImportOptionError {
    /// What is wrong.
    pub what: String,
    /// How to fix it.
    pub hint: String,
}

impl ImportProfile {
    /// Whether the profile was stored for a file with these headers.
    pub fn fits(&self, headers: &[String]) -> bool {
        self.headers.iter().map(|header| normalized(header)).eq(headers.iter().map(|header| normalized(header)))
    }

    /// The profiles to store after an import with this one. It replaces the profile of the same layout, or else the
    /// oldest one if there are [`ImportProfile::MAX_PER_DECK`].
    #[must_use]
    pub fn added_to(&self, stored: &[Self]) -> Vec<Self> {
        if stored.contains(self) {
            return stored.to_vec();
        }
        let others = stored.iter().filter(|known| !known.fits(&self.headers));
        std::iter::once(self).chain(others).take(Self::MAX_PER_DECK).cloned().collect()
    }
}

impl ImportOptions {
    /// The options that apply to every kind of file.
    pub const COLUMN_OPTIONS: &[&str] = &["column", "ignore_column"];
    /// The options that apply to rate sheets.
    pub const RATE_OPTIONS: &[&str] = ALL_IMPORT_OPTIONS;
    /// The options that are stored with a deck: all but `layout` and `from`.
    pub const STORED_OPTIONS: &[&str] = ALL_IMPORT_OPTIONS.split_at(2).1;

    /// Whether an option takes several values.
    #[must_use]
    pub fn is_repeatable(option: &str) -> bool {
        ["column", "ignore_column", "remark", "ignore_note", "skip_line", "prefix_increment", "origin", "band"]
            .contains(&option)
    }

    /// Splits the value of an option such as `column` into its subject and its meaning. Both may contain `=`.
    #[must_use]
    pub fn split(value: &str) -> Option<(&str, &str)> {
        let qualified =
            value.rfind(&format!("={QUALIFIED_RATE_FIELD_PREFIX}")).map(|at| (&value[..at], &value[at + 1..]));
        qualified.or_else(|| value.rsplit_once('='))
    }

    /// Sets one of [`ImportOptions::RATE_OPTIONS`].
    ///
    /// # Errors
    /// Fails if the option is unknown or its value is malformed. Headers and fields are checked when the file is read.
    pub fn set(&mut self, option: &str, value: &str) -> Result<(), ImportOptionError> {
        let bad = |what: String, hint: &str| ImportOptionError { what, hint: hint.to_owned() };
        let Some(&option) = ALL_IMPORT_OPTIONS.iter().find(|known| **known == option) else {
            return Err(bad(format!("`{option}` is not an option"), "remove it"));
        };
        if self.options.iter().filter(|(name, _)| *name == option).count() >= MAX_IMPORT_PROFILE_ENTRIES {
            return Err(bad(
                format!("an import option is repeated more than {MAX_IMPORT_PROFILE_ENTRIES} times"),
                "give fewer",
            ));
        }
        if value.len() > MAX_IMPORT_OPTION_BYTES {
            return Err(bad(
                format!("the value of `{option}` is longer than {MAX_IMPORT_OPTION_BYTES} bytes"),
                "shorten it",
            ));
        }
        let value = value.trim();
        match Self::is_repeatable(option) {
            true => self.add_entry(option, value),
            false => self.set_single(option, value),
        }
        .map_err(|hint| bad(format!("{value:?} is not valid"), hint))?;
        let value = stored_form(option, value);
        self.options.retain(|(name, known)| *name != option || Self::is_repeatable(option) && *known != value);
        self.options.push((option, value));
        Ok(())
    }

    /// Applies a valid option without storing it, unless another one has decided the same.
    pub fn set_default(&mut self, option: &str, value: &str) {
        let is_open = self.options.iter().all(|(name, given)| subject(name, given) != subject(option, value));
        if is_open && self.set(option, value).is_ok() {
            self.options.pop();
        }
    }

    /// Adds a value of a repeatable option. The error says how to write it.
    fn add_entry(&mut self, option: &str, value: &str) -> Result<(), &'static str> {
        let written = Self::split(value).map(|(key, word)| (key.trim(), word.trim()));
        let pair = written.map(|(key, word)| (key, normalized(word)));
        let pair = pair.filter(|(key, word)| !key.is_empty() && !word.is_empty());
        match option {
            "column" => {
                let (header, field) = pair.ok_or("write HEADER=FIELD, for example \"Blocked=closed\"")?;
                let Some(conditions) = written.and_then(|(_, field)| field.strip_prefix(QUALIFIED_RATE_FIELD_PREFIX))
                else {
                    self.columns.push((header.to_owned(), Some(field)));
                    return Ok(());
                };
                let hint = "after `rate:` write origin=ZONE, jurisdiction=interstate, band=BAND or surcharge, with \
                            commas between them";
                self.qualified.push((header.to_owned(), conditions.parse().map_err(|_| hint)?));
                self.columns.push((header.to_owned(), Some("rate".to_owned())));
            }
            "origin" | "band" => {
                let entry = written.filter(|(label, name)| !label.is_empty() && is_name(name));
                let (label, name) = entry.ok_or("write LABEL=NAME with the name of a zone or band, or LABEL=any")?;
                let list = if option == "origin" { &mut self.origins } else { &mut self.bands };
                list.push((normalized(label), (name != "any").then(|| name.into())));
            }
            "remark" => {
                let meanings = [
                    ("open", PrefixStatus::Open),
                    ("closed", PrefixStatus::Closed),
                    ("deleted", PrefixStatus::Deleted),
                ];
                let entry = pair.and_then(|(remark, word)| Some((normalized(remark), keyword(&word, meanings)?)));
                self.remarks.push(entry.ok_or("write TEXT=open, TEXT=closed or TEXT=deleted")?);
            }
            "prefix_increment" => {
                let hint = "write PREFIX=INITIAL/NEXT or COUNTRY=INITIAL/NEXT, for example 52=60/60 or Mexico=60/60";
                let (destination, both) = pair.ok_or(hint)?;
                let both = steps(&both).map_err(|_| hint)?;
                self.prefix_increments.push((IncrementDestination::parse(destination)?, both));
            }
            _ if value.is_empty() => return Err("give the text to ignore"),
            "ignore_column" => self.columns.push((value.to_owned(), None)),
            "skip_line" if !value.contains(char::is_alphanumeric) => return Err("give the first words of the line"),
            "skip_line" => self.skipped_lines.push(value.to_owned()),
            _ => self.ignored_notes.push(normalized(value)),
        }
        Ok(())
    }

    /// Sets an option that has one value. The error says how to write it.
    fn set_single(&mut self, option: &str, value: &str) -> Result<(), &'static str> {
        match option {
            "increment" => {
                self.increment = Some(steps(value).map_err(|_| "write initial and next seconds, for example 60/1")?);
            }
            "timezone" => {
                self.timezone = Some(timezone(value).ok_or("write UTC, Europe/Berlin or +01:00, for example")?);
            }
            "country_prefix" => {
                let code = value.trim_start_matches('+').parse().ok().filter(|code| code_of(*code) == Some(*code));
                self.country_prefix = Some(code.ok_or("write a country calling code, for example 1 or 44")?);
            }
            "tech_prefix" => self.tech_prefixes = Some(tech_prefix::tech_prefixes(value)?),
            "prefix" => {
                let prefix = value.trim_start_matches('+').parse().ok().filter(|prefix: &Prefix| !prefix.is_empty());
                self.prefix = Some(prefix.ok_or("write digits that start with a country code, for example 33")?);
            }
            "dash" => {
                let words = [("range", PrefixDashMeaning::Range), ("join", PrefixDashMeaning::Join)];
                self.dash = Some(keyword(value, words).ok_or("write `range` or `join`")?);
            }
            "dates" => self.dates = Some(DateOrder::of_word(value).ok_or("write `day-first` or `month-first`")?),
            "decimal" => self.decimal = Some(DecimalSign::of_word(value).ok_or("write `comma` or `point`")?),
            "deleted" => self.deleted = Some(DeletedPrefixPolicy::of_word(value).ok_or("write `closed` or `removed`")?),
            "duplicates" => {
                let words = [("highest", DuplicateRatePolicy::Highest), ("lowest", DuplicateRatePolicy::Lowest)];
                self.duplicates = Some(keyword(value, words).ok_or("write `highest` or `lowest`")?);
            }
            "rate_unit" => {
                let hint = "write `whole` or `cents`, and the seconds unless rates are per minute: `cents/30`";
                self.rate_unit = Some(scale(value).ok_or(hint)?);
            }
            "fee_unit" => {
                self.fee_unit = Some(scale(value).filter(|_| !value.contains('/')).ok_or("write `whole` or `cents`")?);
            }
            "from" => {
                date(value).ok_or("write a date as 2026-01-31 or 2026-01-31T12:00:00Z")?;
                self.from = Some(value.to_owned());
            }
            "layout" => {
                let words = [("changed", SheetLayoutChangeAnswer::Changed), ("new", SheetLayoutChangeAnswer::New)];
                self.layout = Some(keyword(value, words).ok_or("write `changed` or `new`")?);
            }
            _ if value.is_empty() => return Err("give a text"),
            "from_note" => self.from_note = Some(normalized(value)),
            _ => self.sheet = Some(value.to_owned()),
        }
        Ok(())
    }

    /// The form in which the options for a file with these headers are stored.
    #[must_use]
    pub fn to_stored(&self, headers: Vec<String>) -> ImportProfile {
        let values = |option: &'static &'static str| self.options.iter().filter(move |(name, _)| name == option);
        let options =
            Self::STORED_OPTIONS.iter().flat_map(values).map(|(name, value)| ((*name).to_owned(), value.clone()));
        ImportProfile { headers, options: options.collect() }
    }

    /// These options, and the stored ones that they do not override. A stored option for a column is kept only if
    /// `has_column` accepts the column's header or number.
    pub fn over(&self, stored: &ImportProfile, has_column: impl Fn(&str) -> bool) -> Self {
        let given: Vec<_> = self.options.iter().map(|(option, value)| subject(option, value)).collect();
        let mut merged = Self { is_for_any_layout: stored.headers.is_empty(), ..self.clone() };
        for (option, value) in &stored.options {
            let subject = subject(option, value);
            if !given.contains(&subject) && (subject.0 != "column" || has_column(&subject.1)) {
                // Stored options were checked when they were stored. One that exceeds a limit now is asked for again.
                let _ = merged.set(option, value);
                merged.recalled.push((option.clone(), value.clone()));
            }
        }
        merged
    }

    /// The values of an option that come from a stored profile rather than from this import.
    pub fn recalled<'p>(&'p self, option: &'p str) -> impl Iterator<Item = &'p str> {
        self.recalled.iter().filter(move |(name, _)| name == option).map(|(_, value)| value.as_str())
    }

    /// Replaces the stored texts of `ignore_note`: `replace` returns the texts for each.
    pub fn restate_notes(&mut self, replace: impl Fn(&str) -> Vec<String>) {
        let notes: Vec<_> = self.options.extract_if(.., |(option, _)| *option == "ignore_note").collect();
        for text in notes.iter().flat_map(|(_, text)| replace(text)) {
            // A text past a limit is not stored, so the next import asks about its note.
            let _ = self.set("ignore_note", &text);
        }
    }

    /// The normalized texts of `ignore_note` that match a note, or the sheet that it is on.
    pub fn ignoring(&self, note: &str, sheet: Option<&str>) -> impl Iterator<Item = &String> {
        let (note, sheet) = (normalized(note), sheet.map(normalized));
        let ending = long_note::reference_ending(&note);
        self.ignored_notes.iter().filter(move |ignored| {
            note.contains(*ignored) || ignored.ends_with(&ending) || sheet.as_ref() == Some(*ignored)
        })
    }

    /// The billing increments for a row of this prefix that has none.
    pub fn increment_of(&self, prefix: Prefix) -> Option<(u32, u32)> {
        let matching = self.prefix_increments.iter().filter(|(destination, _)| destination.contains(prefix));
        matching.max_by_key(|(destination, _)| destination.precedence()).map(|(_, both)| *both).or(self.increment)
    }

    /// As [`date`], but a day begins at midnight in the profile's time zone.
    #[must_use]
    pub fn date(&self, text: &str) -> Option<Wall> {
        let at = date(text)?;
        if text.len() == 10 { in_zone(at, self.timezone.as_ref()) } else { Some(at) }
    }

    /// Like [`ImportOptions::date`], for the start of a day in UTC.
    pub fn start_of(&self, day: Wall) -> Option<Wall> {
        in_zone(day, self.timezone.as_ref())
    }

    /// The meaning that the operator gave to a remark, or to the same sentence with other amounts and dates.
    pub fn remark(&self, text: &str) -> Option<PrefixStatus> {
        self.exact_remark(text).or_else(|| {
            let wanted = (!self.remarks.is_empty()).then(|| without_figures(text)).flatten()?;
            let mut alike = self.remarks.iter().filter(|(remark, _)| without_figures(remark).as_ref() == Some(&wanted));
            let (_, status) = alike.next()?;
            alike.all(|(_, other)| other == status).then_some(*status)
        })
    }

    /// The meaning that the operator gave to exactly this remark.
    pub fn exact_remark(&self, text: &str) -> Option<PrefixStatus> {
        let text =
            (!self.remarks.is_empty()).then(|| normalized(if text.is_empty() { EMPTY_CELL_MARKER } else { text }))?;
        self.remarks.iter().rev().find(|(remark, _)| *remark == text).map(|(_, status)| *status)
    }

    /// Whether the operator chose to ignore a note, or the sheet that it is on.
    pub fn ignores(&self, note: &str, sheet: Option<&str>) -> bool {
        self.ignoring(note, sheet).next().is_some()
    }
}

/// The value to store for a valid option. All spellings of a country get one form, so that a later one replaces an
/// earlier one.
fn stored_form(option: &str, value: &str) -> String {
    if option == "prefix_increment"
        && let Some((name, both)) = ImportOptions::split(value)
        && name.contains(char::is_alphabetic)
        && let Ok(destination) = IncrementDestination::parse(name.trim())
    {
        return format!("{destination}={}", both.trim());
    }
    value.to_owned()
}

/// What an option decides. Of two options with the same subject, one overrides the other.
fn subject<'o>(option: &'o str, value: &str) -> (&'o str, String) {
    match option {
        "ignore_column" => ("column", normalized(value)),
        "ignore_note" | "skip_line" => (option, normalized(value)),
        _ if ImportOptions::is_repeatable(option) => {
            (option, normalized(ImportOptions::split(value).map_or(value, |pair| pair.0)))
        }
        _ => (option, String::new()),
    }
}

/// A remark with `#` for each amount and date; `None` if it is too short to be a sentence. A bare number stays, because
/// it may be a status code.
fn without_figures(remark: &str) -> Option<String> {
    let is_figure = |word: &str| word.contains(|sign: char| sign.is_ascii_digit()) && word.parse::<u32>().is_err();
    let words: Vec<&str> = remark.split_whitespace().map(|word| if is_figure(word) { "#" } else { word }).collect();
    (words.len() > 2).then(|| words.join(" ").to_lowercase())
}

fn keyword<T, const N: usize>(text: &str, words: [(&str, T); N]) -> Option<T> {
    words.into_iter().find(|(word, _)| *word == text).map(|(_, meaning)| meaning)
}

/// Parses `whole`, `cents` or `cents/30`.
fn scale(text: &str) -> Option<PriceColumnUnit> {
    let (unit, seconds) = text.split_once('/').unwrap_or((text, "60"));
    let seconds = seconds.parse().ok().filter(|seconds| (1..=3_600).contains(seconds))?;
    Some(PriceColumnUnit { is_cents: keyword(unit, [("whole", false), ("cents", true)])?, seconds })
}

/// Converts to lower case and collapses whitespace.
pub fn normalized(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ").to_lowercase()
}

/// Quotes an option's value for a shell.
pub fn quoted(value: &str) -> String {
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
