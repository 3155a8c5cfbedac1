//! The price columns of a rate sheet. With several, each has its own qualifier, and a row becomes several rates.

use super::fields::{FIRST_RATE_FIELD, RATE_FIELD};
use crate::columns::ColumnLayout;
use crate::file_errors::FileErrors;
use crate::money::PriceUnit;
use crate::phrase::header_words;
use crate::spelling::plain;
use schema::import_options::{ImportOptions, normalized};
use schema::qualifier::{Jurisdiction, RateConditions, RateQualifier};

/// A column of rates.
#[derive(Clone, Copy, Debug)]
pub(super) struct PriceColumn {
    pub(super) place: usize,
    pub(super) qualifier: RateQualifier,
    /// The unit that the header names.
    pub(super) unit: PriceUnit,
}

/// The jurisdiction that a header or a cell names.
pub(super) fn jurisdiction(text: &str) -> Option<Jurisdiction> {
    let text = plain(text);
    match text.trim_start_matches("rate") {
        name if name.starts_with("internat") => None,
        name if name.starts_with("inter") => Some(Jurisdiction::Interstate),
        name if name.starts_with("intra") => Some(Jurisdiction::Intrastate),
        name if name == "ind" || name.starts_with("indet") || name.starts_with("ij") => {
            Some(Jurisdiction::Indeterminate)
        }
        _ => None,
    }
}

/// Finds the price columns, and reports those whose meaning is unclear.
pub(super) fn price_columns(
    layout: &ColumnLayout,
    profile: &ImportOptions,
    errors: &mut FileErrors,
) -> Vec<PriceColumn> {
    let column = |place: usize| {
        let header = &layout.headers[place];
        let is_meant = |key: &str| key.parse() == Ok(place + 1) || normalized(key) == normalized(header);
        let given = profile.qualified.iter().find(|(key, _)| is_meant(key)).map(|(_, qualifier)| *qualifier);
        let by_word = || header_words(header).iter().find_map(|word| jurisdiction(word));
        let jurisdiction = jurisdiction(header).or_else(by_word).filter(|_| !layout.is_mapped(place));
        let named = || RateQualifier::new(RateConditions { jurisdiction, ..RateConditions::default() }).ok();
        PriceColumn { place, qualifier: given.or_else(named).unwrap_or_default(), unit: PriceUnit::of_header(header) }
    };
    let columns: Vec<PriceColumn> = layout.places(RATE_FIELD).map(column).collect();
    let has = |wanted| columns.iter().any(|column| column.qualifier.conditions().jurisdiction == wanted);
    // Any other set of columns leaves open which calls the remaining price is for.
    let is_usual = has(Some(Jurisdiction::Interstate)) && has(Some(Jurisdiction::Intrastate)) && !has(None);
    for (at, &PriceColumn { place, qualifier, .. }) in columns.iter().enumerate() {
        if let Some(first) = columns[..at].iter().find(|first| first.qualifier == qualifier) {
            layout.report_twice(first.place, place, "rate", errors);
        } else if !is_usual && !qualifier.is_none() && !layout.is_mapped(place) {
            let field = format!("rate:{qualifier}");
            let what = "the column seems to be the price of some calls only, but the file lacks the usual set of \
                        interstate and intrastate prices";
            let (map, ignore) = (layout.map_option(place, &field), layout.ignore_option(place));
            let hint = format!("confirm it with {map}, or skip it with {ignore}");
            errors.cell(layout.line, place, &layout.headers[place], what.into(), hint);
            errors.offer(layout.answers(place, &[&field, "rate"]));
        }
    }
    let rates = columns.iter().filter(|column| !column.qualifier.is_surcharge()).count();
    if let Some(place) = layout.place(FIRST_RATE_FIELD).filter(|_| rates > 1) {
        let what = "the file has several price columns, and this first-increment price can belong to any of them";
        let hint = "import one price column at a time, and skip the others with --ignore-column";
        errors.cell(layout.line, place, &layout.headers[place], what.into(), hint.into());
    }
    columns
}
