//! Checks that the stored options of a deck still describe the columns and notes that they were given for.

use super::fields::{CONNECT_FEE, COUNTRY_CODE, FIRST_RATE, FROM, FROM_TIME, PREFIX, RATE, SHORT_CALL_FEE, TO};
use super::figures::TextFigures;
use crate::columns::Layout;
use crate::file_errors::{FileErrors, begin};
use crate::money::PriceUnit;
use crate::preview::Answer;
use crate::sheet::Note;
use schema::import_options::{ImportOptions, normalized, quoted};
use std::collections::{BTreeMap, BTreeSet};

/// The options that say how to read the cells of some fields.
const FIELD_FORMAT_OPTIONS: [(&str, &[usize]); 6] = [
    ("rate_unit", &[RATE, FIRST_RATE]),
    ("fee_unit", &[CONNECT_FEE, SHORT_CALL_FEE]),
    ("timezone", &[FROM, FROM_TIME, TO]),
    ("dates", &[FROM, TO]),
    ("country_prefix", &[PREFIX, COUNTRY_CODE]),
    ("dash", &[PREFIX]),
];

/// The options with which the operator may have restated an ignored note.
const NOTE_OPTIONS: [&str; 5] = ["rate_unit", "fee_unit", "increment", "prefix_increment", "timezone"];

/// The most notes that are stored in place of one text of `ignore_note`.
const MAX_PINNED_NOTES: usize = 32;

fn flag(option: &str) -> String {
    format!("--{}", option.replace('_', "-"))
}

/// Asks again for each stored option whose column is new, is renamed, or names another unit.
pub(super) fn check_columns(layout: &Layout, profile: &ImportOptions, errors: &mut FileErrors) {
    for (option, fields) in FIELD_FORMAT_OPTIONS {
        let Some(value) = profile.recalled(option).next() else { continue };
        let is_unit = option.ends_with("_unit");
        let is_stale = |place: &usize| {
            // A profile that was written without headers has never been confirmed for this one.
            let unit = PriceUnit::of_header(&layout.headers[*place]);
            let contradicts = is_unit && unit != PriceUnit::default() && unit.is_cents != value.starts_with("cents");
            profile.new_columns.contains(place) || profile.is_for_any_layout && contradicts
        };
        let Some(place) = fields.iter().flat_map(|field| layout.places(*field)).find(is_stale) else { continue };
        let what = format!("the stored option {}{} was not given for this column", flag(option), quoted(value));
        let hint = format!("give {} again, or read the file without stored options with --layout new", flag(option));
        errors.cell(layout.line, place, &layout.headers[place], what, hint);
        let others = ["whole", "cents"].into_iter().filter(|unit| is_unit && *unit != value);
        errors
            .offer(others.chain([value]).map(|value| Answer::new(option, value)).chain([Answer::new("layout", "new")]));
    }
}

/// For each text of `ignore_note` that matched a note, the whole text of those that state an amount or an increment.
#[derive(Debug, Default)]
pub(super) struct IgnoredNotes(BTreeMap<String, BTreeSet<String>>);

impl IgnoredNotes {
    pub(super) fn add(&mut self, note: &Note<'_>, profile: &ImportOptions) {
        for text in profile.ignoring(note.text, note.sheet) {
            let pinned = self.0.entry(text.clone()).or_default();
            let is_whole_sheet = note.sheet.is_some_and(|sheet| normalized(sheet) == *text);
            if !is_whole_sheet
                && pinned.len() < MAX_PINNED_NOTES
                && TextFigures::numeric(note.text).concerns().next().is_some()
            {
                pinned.insert(note.text.split_whitespace().collect::<Vec<_>>().join(" "));
            }
        }
    }

    /// Stops the import if a note is gone that a stored option may have restated.
    pub(super) fn finish(&self, profile: &ImportOptions, errors: &mut FileErrors) {
        let gone = profile.recalled("ignore_note").find(|text| !self.0.contains_key(&normalized(text)));
        let option = NOTE_OPTIONS.into_iter().find(|option| profile.recalled(option).next().is_some());
        if let Some((note, option)) =
            gone.zip(option).filter(|_| profile.layout.is_none() && !profile.is_for_any_layout)
        {
            let what = format!(
                "the note {:?} has changed or is gone, so the stored {} may be wrong",
                begin(note),
                flag(option)
            );
            let hint = "give the option again, confirm the stored options with --layout changed, or read the file \
                        without them with --layout new";
            errors.line(1, what, hint.into());
            errors.offer(Answer::each("layout", &["changed", "new"]));
        }
    }

    /// Stores notes with figures in full, so that they are reviewed again when a figure changes, and drops unused texts.
    pub(super) fn amend(&self, profile: &mut ImportOptions) {
        profile.restate_notes(|text| match self.0.get(&normalized(text)) {
            None => Vec::new(),
            Some(pinned) if pinned.is_empty() => vec![text.to_owned()],
            Some(pinned) => pinned.iter().cloned().collect(),
        });
    }
}
