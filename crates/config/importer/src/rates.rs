//! Import of rate decks in the formats that carriers send.

mod countries;
mod fields;
mod figures;
mod format;
mod header;
mod history;
mod layouts;
mod north_america;
mod notes;
mod prefixes;
mod prices;
mod proposal;
mod qualifiers;
mod remark;
mod review;
mod schedule;
mod stored_options;
mod tech_prefix;
mod vocabulary;

use super::currency;
use super::list::{ChangeSummary, ImportList, InterpretationReport, SampleRow, batches, optional, spread};
use super::sheet::{SheetReader, reader};
use crate::DateOrder;
use format::RateSheetFormat;
use primitives::clock::Wall;
use schedule::END_OF_TIME;
use schema::DestinationName;
use schema::block::{self, BlockDecodeError};
use schema::digits::Prefix;
use schema::error::Error;
use schema::import_options::{DecimalSign, DeletedPrefixPolicy, IncrementDestination};
use schema::qualifier::{INVALID_CALLER_ORIGIN, RateQualifier};
use schema::row::{Row, RowKey};
use schema::tables::{Rates as Body, Tables};
use schema::time::show_short;
use schema::{Name, Price, ShortCalls, Zone};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

/// Options for a rate import.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RateOptions {
    /// The target deck. It must already exist, because the file does not define its currency.
    pub deck: Name,
    /// Effective date for rows without one.
    pub from: Option<Wall>,
    /// Whether the file replaces the whole deck. Otherwise, rates missing from the file are kept.
    pub replace: bool,
    /// Day/month order for numeric dates, if the file is ambiguous.
    pub dates: Option<DateOrder>,
    /// The meaning of a comma in an ambiguous price.
    pub decimal: Option<DecimalSign>,
    /// How to treat prefixes that the file marks as deleted.
    pub deleted: DeletedPrefixPolicy,
    /// The current time. When a deck is replaced, current rates stay active until the new ones take effect.
    pub now: Wall,
}

reader! {
    /// Reads a file of rates.
    Rates of RateSheetFormat => RateList
}

impl Rates {
    /// Creates a reader for a file of rates. `file` is the path shown in error messages.
    #[must_use]
    pub fn new(file: &Path, options: RateOptions) -> Self {
        Self { sheet: SheetReader::new(file, RateSheetFormat::new(options)) }
    }

    /// Lets the labels in the file's origin and band columns refer to the zones and bands of these tables.
    #[must_use]
    pub fn with_tables(mut self, tables: &Tables) -> Self {
        self.sheet.form_mut().qualifiers.know(tables);
        self
    }
}

/// The rates of a deck, unique by prefix and effective date.
#[derive(Clone, Debug)]
pub struct RateList {
    deck: Name,
    replace: bool,
    rates: Body,
    removed: Vec<RateRemoval>,
    /// The zones that the file defines by listing caller prefixes next to its rates.
    zones: BTreeMap<Name, Arc<Zone>>,
    now: Wall,
    /// The deck's rates that had ended by then are deleted.
    kept_since: Wall,
    /// Whether the deck or its base had rates before, and so may have priced calls.
    has_past: bool,
    /// The effective date of rows that have none.
    begin: Option<Wall>,
    /// Existing rates that are deleted although the list does not replace the whole deck.
    superseded: Body,
    report: InterpretationReport,
    /// Only the rates that the file lists. Set once the deck's existing rates have been merged into `rates`.
    listed: Option<Body>,
    /// Whether the file has no way to give a price for some calls only, apart from surcharges.
    is_flat: bool,
    /// Fields missing from the file, which keep their existing values.
    silent: AbsentRateColumns,
    /// The destinations for which an option gives the increments, even if the file does not.
    given_increments: Vec<IncrementDestination>,
    currency: Option<CurrencyMention>,
}

/// Rates that the file withdraws.
#[derive(Clone, Copy, Debug)]
struct RateRemoval {
    prefix: Prefix,
    /// `None` stands for every qualifier.
    qualifier: Option<RateQualifier>,
    /// `None` is at once.
    since: Option<Wall>,
}

/// A currency that the file names.
#[derive(Clone, Debug)]
struct CurrencyMention {
    currency: String,
    /// Where the file names the currency, for messages.
    place: String,
    /// The command-line option that ignores this mention of the currency, if it is only in a note.
    ignore: Option<String>,
}

/// Columns that a file does not have.
#[derive(Clone, Copy, Debug, Default)]
struct AbsentRateColumns {
    connect_fee: bool,
    steps: bool,
    grace: bool,
    short_call_fee: bool,
    destination: bool,
}

impl RateList {
    /// Creates an empty list, to be filled from encoded blocks of rates.
    #[must_use]
    pub fn new(deck: Name, replace: bool) -> Self {
        Self {
            deck,
            replace,
            rates: Body::default(),
            removed: Vec::new(),
            zones: BTreeMap::new(),
            now: Wall(0),
            kept_since: Wall(0),
            has_past: false,
            begin: None,
            superseded: Body::default(),
            report: InterpretationReport::default(),
            listed: None,
            is_flat: false,
            silent: AbsentRateColumns::default(),
            given_increments: Vec::new(),
            currency: None,
        }
    }

    /// The deck that the rates belong to.
    #[must_use]
    pub const fn deck(&self) -> &Name {
        &self.deck
    }

    /// Whether these rates replace the whole deck.
    #[must_use]
    pub const fn replaces(&self) -> bool {
        self.replace
    }

    /// The number of rates.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.rates.len()
    }

    /// Whether the list has no rates.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The rates, ordered by prefix, then by effective date.
    pub fn prices(&self) -> impl Iterator<Item = Price> + '_ {
        self.rates.iter()
    }

    /// Encodes the list as ordered blocks for sending.
    pub fn blocks(&self) -> impl Iterator<Item = Vec<u8>> + '_ {
        batches(self.prices(), block::MAX_BLOCK_ROWS).map(|prices| block::encode_rates(&prices))
    }

    /// Drops the destination names. A node on an older release cannot store them, and rates must not wait for its
    /// upgrade.
    #[must_use]
    pub fn without_names(mut self) -> Self {
        if !std::mem::replace(&mut self.silent.destination, true) {
            let mut rates = Body::default();
            self.prices().for_each(|price| rates.put(&Price { destination: DestinationName::NONE, ..price }));
            self.rates = rates;
            self.report.notes.push("destination names are not imported until all nodes are upgraded".to_owned());
        }
        self
    }

    /// The existing rates to delete before these are written.
    pub fn superseded(&self) -> impl Iterator<Item = RowKey> + '_ {
        self.superseded.iter().map(|was| Row::Rate(was.of_deck(&self.deck).into()).key())
    }

    /// The error and its fix, if a rate refers to a zone or band that does not exist.
    fn undefined_qualifier(&self, tables: &Tables) -> Option<(String, &'static str)> {
        self.prices().filter(|price| !price.qualifier.is_none()).find_map(|price| {
            let conditions = price.qualifier.conditions();
            let is_zone = |name: &str| {
                name == INVALID_CALLER_ORIGIN || self.zones.contains_key(name) || tables.zones().contains_key(name)
            };
            if let Some(zone) = conditions.origin.filter(|name| !is_zone(name)) {
                let hint = "first import the carrier's origin list with `tandem import zones`, or apply a [[zone]]";
                return Some((format!("the zone `{zone}` does not exist"), hint));
            }
            let band = conditions.band.filter(|name| !tables.bands().contains_key(*name))?;
            Some((format!("the band `{band}` does not exist"), "first apply a [[band]] with its `name` and `hours`"))
        })
    }

    fn listed(&self) -> &Body {
        self.listed.as_ref().unwrap_or(&self.rates)
    }

    /// Adds the rates of a block.
    ///
    /// # Errors
    /// Returns an error if `bytes` is not a rate block.
    pub fn add_block(&mut self, bytes: &[u8]) -> Result<(), BlockDecodeError> {
        block::decode_rates(bytes)?.iter().for_each(|price| self.rates.put(price));
        Ok(())
    }
}

impl ImportList for RateList {
    fn rows(&self) -> impl Iterator<Item = Row> + '_ {
        let zones = self.zones.values().cloned().map(Row::Zone);
        zones.chain(self.prices().map(|price| Row::Rate(price.of_deck(&self.deck).into())))
    }

    fn summary(&self, tables: &Tables) -> ChangeSummary {
        let mut summary = ChangeSummary::default();
        let none = Body::default();
        let there = tables.decks().get(&self.deck).map_or(&none, |deck| deck.body());
        for price in self.listed().iter() {
            let stored = self.dated(price, there);
            summary.same += usize::from(there.same(&stored) == Some(stored));
            summary.span(price.prefix);
            price.from.into_iter().for_each(|from| summary.begin(from));
        }
        self.count_changes(there, &mut summary);
        summary
    }

    fn report(&self) -> &InterpretationReport {
        &self.report
    }

    fn samples(&self) -> Vec<SampleRow> {
        let sample = |price: Price| {
            let ShortCalls { grace_seconds, seconds, fee } = price.short_calls;
            let open = |text: String| if price.closed { String::new() } else { text };
            vec![
                ("prefix", price.prefix.to_string()),
                ("destination", price.destination.as_str().to_owned()),
                ("qualifier", price.qualifier.to_string()),
                ("rate", if price.closed { "blocked".to_owned() } else { price.rate.to_string() }),
                ("first_rate", open(optional(price.first_rate))),
                ("connect_fee", open(price.connect_fee.to_string())),
                ("increment", open(format!("{}/{}", price.initial, price.next))),
                ("grace_seconds", open(optional((grace_seconds > 0).then_some(grace_seconds)))),
                ("short_call_seconds", open(optional((seconds > 0).then_some(seconds)))),
                ("short_call_fee", open(optional((seconds > 0).then_some(fee)))),
                ("from", optional(price.from.map(show_short))),
                ("to", optional(price.to.map(show_short))),
            ]
        };
        spread(self.listed().iter(), self.listed().len()).map(sample).collect()
    }

    fn complete(&mut self, tables: &Tables) {
        let none = Body::default();
        let there = tables.decks().get(&self.deck).map_or(&none, |deck| deck.body());
        self.has_past = tables.deck_chain(&self.deck).is_some_and(|chain| !chain.is_empty());
        self.fill_silent(there);
        self.end_redefined_origins(there, tables);
        self.merge(there);
    }

    fn prices_of(&self) -> Option<&Name> {
        Some(&self.deck)
    }

    fn check(&self, tables: &Tables) -> Result<(), Vec<Error>> {
        let key = RowKey::Deck(self.deck.clone());
        let wrong = |what: String, hint: String| Err(vec![Error::Row { key, what, hint }]);
        let Some(deck) = tables.decks().get(&self.deck) else {
            let hint = "correct the name, or first apply a [[deck]] with its `name` and `currency`";
            return wrong("the deck does not exist".into(), hint.into());
        };
        let own = deck.head.currency.to_string();
        if let Some(CurrencyMention { currency, place, ignore }) = &self.currency
            && !currency::fits(currency, &own)
        {
            let what = format!("the deck is in {own}, but the file is in {currency} according to {place}");
            let ignore = ignore.as_ref().map_or_else(String::new, |option| format!(", or skip the note with {option}"));
            return wrong(what, format!("import it into a deck in that currency{ignore}"));
        }
        if let Some((what, hint)) = self.undefined_qualifier(tables) {
            return wrong(what, hint.into());
        }
        // An undated row does not say whether it withdraws a change that the deck has announced.
        let mut undated = self.listed().iter().filter(|price| price.from.is_none() && !self.replace);
        let hidden = undated.find_map(|price| {
            let was = deck.body().version_at(&price, END_OF_TIME)?;
            let is_known = || {
                price.to.is_some() && deck.body().same(&price).is_some_and(|was| Price { to: price.to, ..was } == price)
            };
            was.from
                .filter(|from| (*from > self.now || !self.is_current(&price)) && !is_known())
                .map(|from| (price.prefix, from))
        });
        if let Some((prefix, from)) = hidden {
            let what =
                format!("{prefix} has a rate from {}, but the file gives no effective date for it", show_short(from));
            return wrong(what, "give one with --from DATE".into());
        }
        Ok(())
    }

    fn put_into(&self, tables: &mut Tables) {
        if self.replace {
            tables.clear_rates(&self.deck);
        }
        self.superseded().for_each(|key| tables.delete(&key));
        self.zones.values().for_each(|zone| tables.put(Row::Zone(zone.clone())));
        tables.put_rates(&self.deck, self.prices());
    }

    fn fits(&self, tables: &Tables) -> Result<(), Vec<Error>> {
        self.check(tables)
    }

    fn change(&self, tables: &Tables) -> Result<schema::Change, Vec<Error>> {
        self.check(tables)?;
        // `check` covers the zones and bands, which are the only other rows that a rate refers to.
        let mut after = tables.clone();
        self.put_into(&mut after);
        Ok(tables.diff(&after))
    }
}
