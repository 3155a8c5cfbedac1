//! The qualifier of a row of a rate sheet, from its columns for origin, jurisdiction and time band.

use super::fields::{
    BAND_HOURS_FIELD, JURISDICTION_FIELD, ORIGIN_PREFIXES_FIELD, ORIGIN_ZONE_FIELD, SURCHARGE_FIELD, TIME_BAND_FIELD,
};
use super::prices::jurisdiction;
use crate::cells::{AlreadyReportedError, RecordCells};
use crate::columns::ColumnLayout;
use crate::file_errors::{FileErrors, begin};
use crate::preview::ImportQuestionAnswer;
use crate::values::flag;
use crate::values::{CellResult, problem, question};
use crate::zones::{caller_prefixes, name_of};
use schema::digits::Prefix;
use schema::import_options::{ImportOptions, normalized, quoted};
use schema::qualifier::{INVALID_CALLER_ORIGIN, RateConditions, RateQualifier};
use schema::tables::Tables;
use schema::{Name, Zone};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

const QUALIFIER_FIELDS: [usize; 6] =
    [ORIGIN_ZONE_FIELD, ORIGIN_PREFIXES_FIELD, JURISDICTION_FIELD, TIME_BAND_FIELD, BAND_HOURS_FIELD, SURCHARGE_FIELD];

/// The most combinations of cells whose qualifier is cached.
const MAX_CACHED_QUALIFIERS: usize = 1_024;

/// Reads the qualifier columns.
#[derive(Debug, Default)]
pub(super) struct QualifierReader {
    known_zones: BTreeSet<Name>,
    known_bands: BTreeSet<Name>,
    /// A band for each normalized text of hours.
    bands_by_hours: BTreeMap<String, Name>,
    /// The zones made from the cells of `origin_prefixes`.
    pub(super) zones: BTreeMap<Name, Arc<Zone>>,
    cache: HashMap<String, RateQualifier>,
}

/// Whether a file has any qualifier column.
pub(super) fn has_columns(layout: &ColumnLayout) -> bool {
    QUALIFIER_FIELDS.into_iter().any(|column| layout.place(column).is_some())
}

/// The start of the names of the zones that a deck's sheets define by listing caller prefixes.
pub(super) fn listed_zone_start(deck: &str) -> String {
    // A name has at most 64 characters.
    format!("{deck:.40}-from-")
}

/// The qualifier of a price, from those of its column and its row. The column's conditions take precedence.
pub(super) fn combined(column: RateQualifier, row: RateQualifier) -> CellResult<RateQualifier> {
    if column.is_none() || row.is_none() {
        return Ok(if column.is_none() { row } else { column });
    }
    let (column, row) = (column.conditions(), row.conditions());
    qualifier(RateConditions {
        origin: column.origin.or(row.origin),
        jurisdiction: column.jurisdiction.or(row.jurisdiction),
        band: column.band.or(row.band),
        surcharge: column.surcharge || row.surcharge,
    })
}

pub(super) fn qualifier(conditions: RateConditions<'_>) -> CellResult<RateQualifier> {
    RateQualifier::new(conditions).or_else(|error| problem("the conditions of the rate are not valid", error))
}

/// Whether a cell says that the row has no such condition.
fn is_unrestricted(text: &str) -> bool {
    ["all", "any", "default", "*"].iter().any(|word| word.eq_ignore_ascii_case(text))
}

impl QualifierReader {
    pub(super) fn know(&mut self, tables: &Tables) {
        self.known_zones = tables.zones().keys().cloned().chain([INVALID_CALLER_ORIGIN.into()]).collect();
        self.known_bands = tables.bands().keys().cloned().collect();
        self.bands_by_hours =
            tables.bands().values().map(|band| (normalized(band.hours.as_str()), band.name.clone())).collect();
    }

    /// The qualifier of a row of a sheet for `deck`. `country` is the calling code that all its prefixes share.
    pub(super) fn read(
        &mut self,
        cells: &RecordCells<'_>,
        (deck, profile): (&str, &ImportOptions),
        country: Option<Prefix>,
        errors: &mut FileErrors,
    ) -> Result<RateQualifier, AlreadyReportedError> {
        let texts = QUALIFIER_FIELDS.map(|column| cells.text(column));
        if texts.iter().all(|text| text.is_empty()) {
            return Ok(RateQualifier::NONE);
        }
        // The countries that share the codes 1 and 7 are not local to each other.
        let is_local = cells.text(ORIGIN_PREFIXES_FIELD).eq_ignore_ascii_case("local");
        let local = country.filter(|code| is_local && code.len() > 1).map(|code| code.to_string());
        let key = texts.join("\n") + "\n" + local.as_deref().unwrap_or_default();
        if let Some(known) = self.cache.get(&key) {
            return Ok(*known);
        }
        let layout = cells.layout;
        let listed = cells.get(ORIGIN_PREFIXES_FIELD, errors, |text| match &local {
            Some(code) => self.listed_zone(deck, code),
            None if text.starts_with(char::is_alphabetic) && !is_unrestricted(text) => {
                self.named(ORIGIN_PREFIXES_FIELD, text, (deck, profile), layout)
            }
            None => self.listed_zone(deck, text),
        })?;
        // Next to the caller prefixes, the label only describes them.
        let origin = match listed.flatten() {
            Some(zone) => Some(zone),
            None => cells
                .get(ORIGIN_ZONE_FIELD, errors, |text| self.named(ORIGIN_ZONE_FIELD, text, (deck, profile), layout))?
                .flatten(),
        };
        let band = cells
            .get(TIME_BAND_FIELD, errors, |text| self.named(TIME_BAND_FIELD, text, (deck, profile), layout))?
            .flatten();
        // Next to a label, the hours only describe it.
        let band = match cells.text(TIME_BAND_FIELD) {
            "" => cells.get(BAND_HOURS_FIELD, errors, |text| match self.bands_by_hours.get(&normalized(text)) {
                Some(name) => Ok(name.clone()),
                None => problem(format!("no band has the hours {:?}", begin(text)), "first apply a [[band]] with them"),
            })?,
            _ => band,
        };
        let jurisdiction = cells.get(JURISDICTION_FIELD, errors, |text| match jurisdiction(text) {
            None if !is_unrestricted(text) => unclear(layout, JURISDICTION_FIELD, text, "a jurisdiction", &[]),
            found => Ok(found),
        })?;
        // A number may be an amount.
        let surcharge = cells.get(SURCHARGE_FIELD, errors, |text| match flag(text) {
            Some(is_set) if !is_set || text.contains(char::is_alphabetic) => Ok(is_set),
            Some(_) | None => unclear(layout, SURCHARGE_FIELD, text, "yes or no", &["rate:surcharge", "connect_fee"]),
        })?;
        let (origin, band, jurisdiction) = (origin.as_deref(), band.as_deref(), jurisdiction.flatten());
        let found = qualifier(RateConditions { origin, jurisdiction, band, surcharge: surcharge.unwrap_or_default() });
        let found = found.map_err(|error| {
            errors.line(cells.line(), error.what, error.hint);
            AlreadyReportedError
        })?;
        if self.cache.len() < MAX_CACHED_QUALIFIERS {
            self.cache.insert(key, found);
        }
        Ok(found)
    }

    /// The zone or band that a label stands for: by an option, or else by its name.
    fn named(
        &self,
        column: usize,
        label: &str,
        (deck, profile): (&str, &ImportOptions),
        layout: &ColumnLayout,
    ) -> CellResult<Option<Name>> {
        let (option, input, given, known) = match column {
            ORIGIN_ZONE_FIELD | ORIGIN_PREFIXES_FIELD => ("origin", "ZONE", &profile.origins, &self.known_zones),
            _ => ("band", "BAND", &profile.bands, &self.known_bands),
        };
        if let Some((_, name)) = given.iter().rev().find(|(known, _)| *known == normalized(label)) {
            return Ok(name.clone());
        }
        let names = [name_of(Some(deck), label), label.to_owned(), name_of(None, label)];
        if let Some(name) = names.iter().find_map(|name| known.get(name.as_str())) {
            return Ok(Some(name.clone()));
        }
        if is_unrestricted(label) {
            return Ok(None);
        }
        let place = layout.place(column).unwrap_or(0);
        let mut answers = vec![
            ImportQuestionAnswer::input(option, format!("{label}="), input),
            ImportQuestionAnswer::new(option, format!("{label}=any")),
        ];
        let value = quoted(&format!("{}={input}", begin(label)));
        let mut hint = format!("name one with --{option}{value}, or `any` if the rate is for all other calls");
        if column == ORIGIN_ZONE_FIELD {
            answers.push(ImportQuestionAnswer::new(option, format!("{label}={INVALID_CALLER_ORIGIN}")));
            answers.push(layout.map_answer(place, "origin_prefixes"));
            hint += ", or `invalid` for a missing or invalid caller ID; `tandem import zones` reads a list of origins";
        }
        answers.push(layout.ignore_answer(place));
        question(format!("no {} is named {:?}", input.to_lowercase(), begin(label)), hint, answers)
    }

    /// The zone for a cell of caller prefixes. Its name depends only on them, so later sheets find it again.
    fn listed_zone(&mut self, deck: &str, text: &str) -> CellResult<Option<Name>> {
        if is_unrestricted(text) {
            return Ok(None);
        }
        let prefixes: Vec<Prefix> = caller_prefixes(text)?.into_iter().collect();
        let hash = prefixes.iter().fold(0, |hash, prefix| primitives::splitmix::mix(hash ^ prefix.word()));
        let name: Name = format!("{}{:012x}", listed_zone_start(deck), hash >> 16).into();
        let new = self.zones.keys().filter(|name| !self.known_zones.contains(*name)).count();
        if !self.zones.contains_key(&name) && self.known_zones.len() + new > Zone::MAX_ZONES {
            return problem(format!("there would be more than {} zones", Zone::MAX_ZONES), "delete unused zones");
        }
        self.zones.entry(name.clone()).or_insert_with(|| Zone { name: name.clone(), prefixes }.into());
        Ok(Some(name))
    }
}

/// The error for a cell that suggests that its column holds something else.
fn unclear<T>(layout: &ColumnLayout, column: usize, text: &str, wanted: &str, likely: &[&str]) -> CellResult<T> {
    let place = layout.place(column).unwrap_or(0);
    let (map, ignore) = (layout.map_option(place, "FIELD"), layout.ignore_option(place));
    let fields = if likely.is_empty() { String::new() } else { format!(" ({})", likely.join(", ")) };
    let hint = format!("map the column with {map}{fields}, or skip it with {ignore}");
    question(format!("{:?} is not {wanted}", begin(text)), hint, layout.answers(place, likely))
}
