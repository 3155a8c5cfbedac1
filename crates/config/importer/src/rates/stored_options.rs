//! Checks that the stored options of a deck still describe the columns and notes that they were given for.

use super::fields::{
    CONNECT_FEE_FIELD, COUNTRY_CODE_FIELD, EFFECTIVE_FROM_FIELD, EFFECTIVE_TIME_FIELD, EFFECTIVE_TO_FIELD,
    FIRST_RATE_FIELD, RATE_FIELD, RATE_PREFIX_FIELD, SHORT_CALL_FEE_FIELD,
};
use super::figures::TextFigures;
use crate::columns::ColumnLayout;
use crate::file_errors::{FileErrors, begin};
use crate::money::PriceUnit;
use crate::preview::ImportQuestionAnswer;
use crate::sheet::SheetNote;
use schema::import_options::{ImportOptions, MAX_IMPORT_PROFILE_ENTRIES, normalized, note_reference, quoted};
use std::collections::{BTreeMap, BTreeSet};

/// The options that say how to read the cells of some fields.
const FIELD_FORMAT_OPTIONS: [(&str, &[usize]); 7] = [
    ("rate_unit", &[RATE_FIELD, FIRST_RATE_FIELD]),
    ("fee_unit", &[CONNECT_FEE_FIELD, SHORT_CALL_FEE_FIELD]),
    ("timezone", &[EFFECTIVE_FROM_FIELD, EFFECTIVE_TIME_FIELD, EFFECTIVE_TO_FIELD]),
    ("dates", &[EFFECTIVE_FROM_FIELD, EFFECTIVE_TO_FIELD]),
    ("country_prefix", &[RATE_PREFIX_FIELD, COUNTRY_CODE_FIELD]),
    ("tech_prefix", &[RATE_PREFIX_FIELD]),
    ("dash", &[RATE_PREFIX_FIELD]),
];

/// The options with which the operator may have restated an ignored note.
const OPTIONS_RESTATING_NOTES: [&str; 5] = ["rate_unit", "fee_unit", "increment", "prefix_increment", "timezone"];

fn flag(option: &str) -> String {
    format!("--{}", option.replace('_', "-"))
}

/// Asks again for each stored option whose column is new, is renamed, or names another unit.
pub(super) fn check_columns(layout: &ColumnLayout, profile: &ImportOptions, errors: &mut FileErrors) {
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
        errors.offer(
            others
                .chain([value])
                .map(|value| ImportQuestionAnswer::new(option, value))
                .chain([ImportQuestionAnswer::new("layout", "new")]),
        );
    }
}

/// The notes that each text of `ignore_note` matched.
#[derive(Debug, Default)]
pub(super) struct IgnoredNotes(BTreeMap<String, MatchedNotes>);

#[derive(Debug, Default)]
struct MatchedNotes {
    /// The [`note_reference`] of each, up to one more than a profile can store.
    references: BTreeSet<String>,
    /// Whether any of them states an amount or an increment.
    has_figures: bool,
}

impl IgnoredNotes {
    pub(super) fn add(&mut self, note: &SheetNote<'_>, profile: &ImportOptions) {
        for text in profile.ignoring(note.text, note.sheet) {
            let matched = self.0.entry(text.clone()).or_default();
            let is_whole_sheet = note.sheet.is_some_and(|sheet| normalized(sheet) == *text);
            if is_whole_sheet {
                continue;
            }
            matched.has_figures |= TextFigures::numeric(note.text).concerns().next().is_some();
            if matched.references.len() <= MAX_IMPORT_PROFILE_ENTRIES {
                matched.references.insert(note_reference(note.text));
            }
        }
    }

    /// A warning if the profile cannot store the answers to all notes.
    pub(super) fn warning(&self) -> Option<String> {
        let entries = |matched: &MatchedNotes| if matched.has_figures { matched.references.len() } else { 1 };
        if self.0.values().map(entries).sum::<usize>() <= MAX_IMPORT_PROFILE_ENTRIES {
            return None;
        }
        Some(format!(
            "only {MAX_IMPORT_PROFILE_ENTRIES} ignored notes are stored, so the next import asks about the others; \
             leave them out with --skip-line, or give their sheet's name to --ignore-note"
        ))
    }

    /// Stops the import if a note is gone that a stored option may have restated.
    pub(super) fn finish(&self, profile: &ImportOptions, errors: &mut FileErrors) {
        let gone = profile.recalled("ignore_note").find(|text| !self.0.contains_key(&normalized(text)));
        let option = OPTIONS_RESTATING_NOTES.into_iter().find(|option| profile.recalled(option).next().is_some());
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
            errors.offer(ImportQuestionAnswer::each("layout", &["changed", "new"]));
        }
    }

    /// Stores notes with figures in full, so that they are reviewed again when a figure changes, and drops unused
    /// texts.
    pub(super) fn amend(&self, profile: &mut ImportOptions) {
        profile.restate_notes(|text| match self.0.get(&normalized(text)) {
            None => Vec::new(),
            // The short text would also match a changed figure, so each note that it matched takes its place.
            Some(matched) if matched.has_figures => matched.references.iter().cloned().collect(),
            Some(_) => vec![text.to_owned()],
        });
    }
}
