//! Writes rates, rate notices and comparisons as JSON, CSV or XLSX.

use crate::changes::rate_terms::terms;
use api::{ComparedDeck, ExportedRate, Problem, RateChange, RateNotice, RateQualifiers, SheetFormat};
use primitives::clock::Wall;
use schema::{Deck, Price, RateConditions, RateQualifier, Tables};
use sell_decks::{ComparedDestination, ComparisonRequest, PriceTerms};
use serde::Serialize;
use sheets::write::ColumnContentKind::{self, Amount, Count, Text};
use std::collections::BTreeMap;

const XLSX_MEDIA_TYPE: &str = "application/vnd.openxmlformats-officedocument.spreadsheetml.sheet";

/// A finished response body.
#[derive(Debug)]
pub struct Download {
    /// Its media type.
    pub media_type: &'static str,
    /// A file name of ASCII letters, digits and `-_.`; `None` for JSON.
    pub file_name: Option<String>,
    /// The contents.
    pub bytes: Vec<u8>,
}

/// A column of a sheet with rows of type `R`.
struct SheetColumn<R> {
    header: &'static str,
    content: ColumnContentKind,
    /// Whether the column is left out if all its cells are empty.
    is_optional: bool,
    cell: fn(&R) -> Option<String>,
}

fn column<R>(header: &'static str, content: ColumnContentKind, cell: fn(&R) -> Option<String>) -> SheetColumn<R> {
    SheetColumn { header, content, is_optional: false, cell }
}

fn optional<R>(header: &'static str, content: ColumnContentKind, cell: fn(&R) -> Option<String>) -> SheetColumn<R> {
    SheetColumn { is_optional: true, ..column(header, content, cell) }
}

/// Shortens a time to its date if it is midnight, and drops zero milliseconds.
fn short(time: &str) -> String {
    time.trim_end_matches("T00:00:00.000Z").replace(".000Z", "Z")
}

/// Describes the qualifiers of one deck to its customers.
#[derive(Clone)]
pub(super) struct RateQualifierDescriber<'t> {
    tables: &'t Tables,
    deck: &'t str,
    /// The caller prefixes of the zones whose name is private.
    zones: BTreeMap<&'t str, String>,
}

impl<'t> RateQualifierDescriber<'t> {
    pub(super) fn of(tables: &'t Tables, deck: &'t str) -> Self {
        let private = tables.zones().values().filter(|zone| tables.is_private_name(&zone.name, deck));
        Self { tables, deck, zones: private.map(|zone| (&*zone.name, zone.listed_prefixes())).collect() }
    }

    fn describe(&self, qualifier: RateQualifier) -> RateQualifiers {
        let RateConditions { origin, jurisdiction, band, surcharge: _ } = qualifier.conditions();
        let origin_prefixes = origin.and_then(|zone| self.zones.get(zone)).cloned();
        RateQualifiers {
            origin: origin.filter(|_| origin_prefixes.is_none()).map(str::to_owned),
            origin_prefixes,
            jurisdiction: jurisdiction.map(|word| word.to_string()),
            band: band.filter(|band| !self.tables.is_private_name(band, self.deck)).map(str::to_owned),
            band_hours: band.and_then(|band| self.tables.bands().get(band)).map(|band| band.hours.as_str().to_owned()),
        }
    }
}

pub(super) fn change(change: &sell_decks::RateNoticeLine, qualifiers: &RateQualifierDescriber<'_>) -> RateChange {
    RateChange {
        prefix: change.prefix.to_string(),
        destination: change.destination.to_string(),
        qualifiers: qualifiers.describe(change.qualifier),
        change: change.kind.as_str().to_owned(),
        effective: api::show_time(change.effective),
        previous: change.previous.map(terms),
        price: change.terms.map(terms),
        listed: change.is_listed,
        merged_into: change.merged_into.map(|prefix| prefix.to_string()),
    }
}

/// A deck's rates as its customers see them.
pub(super) fn exported<'t>(
    tables: &'t Tables,
    deck: &'t Deck,
    rates: &'t [Price],
) -> impl Iterator<Item = ExportedRate> + Clone + 't {
    let qualifiers = RateQualifierDescriber::of(tables, &deck.name);
    let time = |time: Option<Wall>| time.map(api::show_time);
    rates.iter().inspect(|_| memory_budget::check()).map(move |rate| ExportedRate {
        prefix: rate.prefix.to_string(),
        destination: rate.destination.to_string(),
        qualifiers: qualifiers.describe(rate.qualifier),
        surcharge: rate.qualifier.is_surcharge(),
        price: terms(PriceTerms::of(rate)),
        from: time(rate.from),
        to: time(rate.to),
        closed: rate.closed,
    })
}

/// A deck's rates, under the headers that the importer reads without options.
pub(super) fn rates(tables: &Tables, deck: &Deck, rates: &[Price], format: SheetFormat) -> Result<Download, Problem> {
    let rows = exported(tables, deck, rates);
    if format == SheetFormat::Json {
        let (deck, currency) = (deck.name.to_string(), deck.currency.to_string());
        return json(&api::ExportedDeck { deck, currency, rates: rows.collect() });
    }
    let columns: [SheetColumn<ExportedRate>; 18] = [
        column("prefix", Text, |row| Some(row.prefix.clone())),
        column("destination", Text, |row| Some(row.destination.clone())),
        optional("origin", Text, |row| row.qualifiers.origin.clone()),
        optional("origin_prefixes", Text, |row| row.qualifiers.origin_prefixes.clone()),
        optional("jurisdiction", Text, |row| row.qualifiers.jurisdiction.clone()),
        optional("band", Text, |row| row.qualifiers.band.clone()),
        optional("band_hours", Text, |row| row.qualifiers.band_hours.clone()),
        optional("surcharge", Text, |row| row.surcharge.then(|| "true".to_owned())),
        column("rate", Amount, |row| Some(if row.closed { "blocked".to_owned() } else { row.price.rate.clone() })),
        optional("first_rate", Amount, |row| row.price.first_rate.clone().filter(|_| !row.closed)),
        column("connect_fee", Amount, |row| Some(row.price.connect_fee.clone())),
        column("initial", Count, |row| Some(row.price.increment.split_once('/')?.0.to_owned())),
        column("next", Count, |row| Some(row.price.increment.split_once('/')?.1.to_owned())),
        optional("grace_seconds", Count, |row| Some(row.price.grace_seconds?.to_string())),
        optional("short_call_seconds", Count, |row| Some(row.price.short_call_seconds?.to_string())),
        optional("short_call_fee", Amount, |row| row.price.short_call_fee.clone()),
        column("from", Text, |row| row.from.as_deref().map(short)),
        column("to", Text, |row| row.to.as_deref().map(short)),
    ];
    sheet(("Rates", &deck.name), deck.currency.as_str(), &columns, rows, format)
}

pub(super) fn notice(notice: &RateNotice, format: SheetFormat) -> Result<Download, Problem> {
    if format == SheetFormat::Json {
        return json(notice);
    }
    let columns: [SheetColumn<&RateChange>; 24] = [
        column("prefix", Text, |row| Some(row.prefix.clone())),
        column("destination", Text, |row| Some(row.destination.clone())),
        optional("origin", Text, |row| row.qualifiers.origin.clone()),
        optional("origin_prefixes", Text, |row| row.qualifiers.origin_prefixes.clone()),
        optional("jurisdiction", Text, |row| row.qualifiers.jurisdiction.clone()),
        optional("band", Text, |row| row.qualifiers.band.clone()),
        optional("band_hours", Text, |row| row.qualifiers.band_hours.clone()),
        column("change", Text, |row| Some(row.change.clone())),
        column("effective (UTC)", Text, |row| Some(short(&row.effective))),
        column("rate", Amount, |row| Some(row.price.as_ref().map_or("blocked", |price| &price.rate).to_owned())),
        optional("first_rate", Amount, |row| row.price.as_ref()?.first_rate.clone()),
        column("connect_fee", Amount, |row| Some(row.price.as_ref()?.connect_fee.clone())),
        column("increment", Text, |row| Some(row.price.as_ref()?.increment.clone())),
        optional("grace_seconds", Count, |row| Some(row.price.as_ref()?.grace_seconds?.to_string())),
        optional("short_call_seconds", Count, |row| Some(row.price.as_ref()?.short_call_seconds?.to_string())),
        optional("short_call_fee", Amount, |row| row.price.as_ref()?.short_call_fee.clone()),
        column("previous_rate", Amount, |row| Some(row.previous.as_ref()?.rate.clone())),
        optional("previous_first_rate", Amount, |row| row.previous.as_ref()?.first_rate.clone()),
        column("previous_connect_fee", Amount, |row| Some(row.previous.as_ref()?.connect_fee.clone())),
        column("previous_increment", Text, |row| Some(row.previous.as_ref()?.increment.clone())),
        optional("previous_grace_seconds", Count, |row| Some(row.previous.as_ref()?.grace_seconds?.to_string())),
        optional("previous_short_call_seconds", Count, |row| {
            Some(row.previous.as_ref()?.short_call_seconds?.to_string())
        }),
        optional("previous_short_call_fee", Amount, |row| row.previous.as_ref()?.short_call_fee.clone()),
        optional("remark", Text, |row| row.remark()),
    ];
    let name = format!("{}-notice", notice.deck);
    sheet(("Rate notice", &name), &notice.currency, &columns, notice.changes.iter(), format)
}

/// The first `limit` destinations of a comparison.
pub(super) fn comparison(
    comparison: &ComparisonRequest,
    destinations: &[ComparedDestination],
    limit: usize,
    format: SheetFormat,
) -> Result<Download, Problem> {
    let rows = destinations.iter().take(limit).flat_map(|destination| {
        memory_budget::check();
        destination.offers.iter().map(move |offer| ComparedDeck {
            destination: destination.name.to_string(),
            prefix: destination.prefix.to_string(),
            prefixes: destination.prefixes,
            deck: comparison.decks[offer.deck].to_string(),
            offered: offer.offered,
            cheapest: offer.cheapest,
            min_rate: offer.prices.map(|prices| prices.min_rate.to_string()),
            max_rate: offer.prices.map(|prices| prices.max_rate.to_string()),
            max_cost: offer.prices.map(|prices| prices.max_cost.to_string()),
        })
    });
    let currency = comparison.currency.to_string();
    if format == SheetFormat::Json {
        let (at, more) = (api::show_time(comparison.at), destinations.len() > limit);
        return json(&api::DeckComparison { currency, at, rows: rows.collect(), more });
    }
    let columns: [SheetColumn<ComparedDeck>; 9] = [
        column("prefix", Text, |row| Some(row.prefix.clone())),
        column("destination", Text, |row| Some(row.destination.clone())),
        column("deck", Text, |row| Some(row.deck.clone())),
        column("min_rate", Amount, |row| row.min_rate.clone()),
        column("max_rate", Amount, |row| row.max_rate.clone()),
        column("max_cost", Amount, |row| row.max_cost.clone()),
        column("prefixes", Count, |row| Some(row.prefixes.to_string())),
        column("offered", Count, |row| Some(row.offered.to_string())),
        column("cheapest", Count, |row| Some(row.cheapest.to_string())),
    ];
    sheet(("Comparison", "comparison"), &currency, &columns, rows, format)
}

fn failed(error: impl std::fmt::Display) -> Problem {
    Problem::new(500, format!("internal error: {error}"))
}

fn json(value: &impl Serialize) -> Result<Download, Problem> {
    Ok(Download { media_type: "application/json", file_name: None, bytes: serde_json::to_vec(value).map_err(failed)? })
}

/// Writes rows as XLSX or else as CSV, with the currency as the last column.
fn sheet<R>(
    (title, name): (&'static str, &str),
    currency: &str,
    columns: &[SheetColumn<R>],
    rows: impl Iterator<Item = R> + Clone,
    format: SheetFormat,
) -> Result<Download, Problem> {
    let mut is_used: Vec<bool> = columns.iter().map(|column| !column.is_optional).collect();
    for row in rows.clone() {
        for (is_used, column) in is_used.iter_mut().zip(columns) {
            *is_used = *is_used || (column.cell)(&row).is_some();
        }
    }
    let columns: Vec<_> =
        columns.iter().zip(is_used).filter_map(|(column, is_used)| is_used.then_some(column)).collect();
    let header: Vec<_> =
        columns.iter().map(|column| (column.header, column.content)).chain([("currency", Text)]).collect();
    let rows = rows.map(|row| {
        memory_budget::check();
        let cells = columns.iter().map(|column| (column.cell)(&row).unwrap_or_default());
        cells.chain([currency.to_owned()]).collect::<Vec<String>>()
    });
    let name = name.replace(|sign: char| !sign.is_ascii_alphanumeric() && !"-_.".contains(sign), "_");
    if format == SheetFormat::Xlsx {
        let bytes = sheets::write::workbook(title, &header, rows)
            .map_err(|error| Problem::new(422, error.what).field("format").hint(error.hint))?;
        return Ok(Download { media_type: XLSX_MEDIA_TYPE, file_name: Some(format!("{name}.xlsx")), bytes });
    }
    let mut csv = csv::Writer::from_writer(Vec::new());
    csv.write_record(header.iter().map(|(header, _)| header)).map_err(failed)?;
    for row in rows {
        csv.write_record(row.iter().map(|cell| cdr_log::csv_cell(cell).into_owned())).map_err(failed)?;
    }
    let bytes = csv.into_inner().map_err(failed)?;
    Ok(Download { media_type: "text/csv; charset=utf-8", file_name: Some(format!("{name}.csv")), bytes })
}
