//! Chooses among stored import profiles by the headers of a file, and detects a changed layout.
//!
//! One sender often has several layouts, such as a full list and a list of surcharges, so each layout has a profile.

use super::file_errors::{begin, excerpt};
use super::record::CsvRecord;
use schema::ImportProfile;
use schema::import_options::{ImportOptions, SheetLayoutChangeAnswer, normalized};

/// How the headers of a file differ from those of the most similar stored profile.
#[derive(Debug)]
pub(super) struct LayoutChange {
    pub(super) what: String,
    /// Whether the stored options may no longer fit, so that the operator must decide.
    pub(super) needs_answer: bool,
}

/// The headers as a profile stores them, with a column's number in place of an empty one.
pub(super) fn headers(record: &CsvRecord) -> Vec<String> {
    let text = |place: usize| record.field(place).unwrap_or_default();
    let width = (0..record.len()).rposition(|place| !text(place).is_empty()).map_or(record.len(), |last| last + 1);
    let header = |place: usize| match text(place) {
        "" => (place + 1).to_string(),
        text => excerpt(&text.split_whitespace().collect::<Vec<_>>().join(" "), 200),
    };
    (0..width.min(super::columns::MAX_COLUMNS)).map(header).collect()
}

fn has(headers: &[String], header: &str) -> bool {
    let header = normalized(header);
    headers.iter().any(|known| normalized(known) == header)
}

/// Completes the `given` options with those of the stored profile that fits the file best. `read` returns the headers
/// that the file has under a set of options.
pub(super) fn recall(
    stored: &[ImportProfile],
    given: &ImportOptions,
    read: impl Fn(&ImportOptions) -> Vec<String>,
) -> (ImportOptions, Option<LayoutChange>) {
    let candidates = stored.iter().filter(|_| given.layout != Some(SheetLayoutChangeAnswer::New));
    let candidates = candidates.map(|known| (known, read(&given.over(known, |_| true))));
    // Of equally good profiles `max_by_key` returns the last, and the newest is stored first.
    let best = candidates.rev().max_by_key(|(known, found)| {
        (known.fits(found), known.headers.is_empty(), found.iter().filter(|one| has(&known.headers, one)).count())
    });
    let Some((known, found)) = best else { return (given.clone(), None) };
    // A file without any header is reported as such.
    if known.fits(&found) || known.headers.is_empty() || found.is_empty() {
        return (given.over(known, |_| true), None);
    }
    let still_exists = |column: &str| match column.parse::<usize>() {
        Ok(number) => number.checked_sub(1).is_some_and(|place| known.headers.get(place) == found.get(place)),
        Err(_) => has(&found, column),
    };
    let before = ImportOptions::default().over(known, |_| true);
    let is_remapped = |field: &String| given.columns.iter().any(|(_, new)| new.as_ref() == Some(field));
    let is_lost = |(column, field): &(String, Option<String>)| {
        // A column number says nothing once columns have been added or removed.
        let is_gone = column.parse::<usize>().is_ok() || !still_exists(column);
        is_gone && field.as_ref().is_some_and(|field| !is_remapped(field))
    };
    let shared = known.headers.iter().filter(|header| has(&found, header)).count();
    let is_unrelated = !known.options.is_empty() && shared * 2 < known.headers.len();
    let needs_answer = given.layout.is_none() && (is_unrelated || before.columns.iter().any(is_lost));
    let mut profile = given.over(known, still_exists);
    profile.new_columns = (0..found.len()).filter(|place| !has(&known.headers, &found[*place])).collect();
    (profile, Some(LayoutChange { what: describe(&known.headers, &found), needs_answer }))
}

fn describe(before: &[String], now: &[String]) -> String {
    let only = |label: &str, these: &[String], others: &[String]| {
        let names = these.iter().filter(|header| !has(others, header)).take(12);
        let names: Vec<String> = names.map(|header| format!("`{}`", begin(header))).collect();
        (!names.is_empty()).then(|| format!("{label}: {}", names.join(", ")))
    };
    let parts: Vec<String> =
        [only("new columns", now, before), only("missing columns", before, now)].into_iter().flatten().collect();
    let how = if parts.is_empty() { "the columns are in another order".to_owned() } else { parts.join("; ") };
    format!("the layout has changed since the last import ({how})")
}
