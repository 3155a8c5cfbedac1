//! The complete tables at one revision, as rows by key.
//!
//! A clone shares all data; a change copies only the affected parts.

mod chain;
mod deck;
mod dno;
mod indexed;
mod named;
mod number_filter;
mod plan_routes;
mod ported;
mod push_gateways;

pub use chain::{DeckChain, MAX_DECK_CHAIN, MatchedRate, RateSelection};
pub use deck::DeckRows;
pub use deck::Rates;
pub use dno::DnoRows;
pub use indexed::{IndexTerm, IndexedRow, IndexedTable};
pub use number_filter::DidSearchFilter;
pub use plan_routes::{PlanRows, RouteVariant};
pub use ported::PortedRows;

use crate::change::Change;
use crate::digits::E164;
use crate::error::Error;
use crate::row::{Kind, Row, RowKey};
use crate::rows::{Account, Currency, Exchange, Name, Number, Ported, Price, Screen, Trunk, User};
use named::{NamedTable, SmallTables};
use primitives::clock::Wall;
use prompts::Sound;
use rust_decimal::Decimal;
use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

/// An exchange rate's currency pair and effective date.
pub(crate) type ExchangeRateKey = (Currency, Currency, Option<Wall>);

/// All rows of all configuration tables at one revision.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Tables {
    accounts: IndexedTable<Name, Account>,
    decks: BTreeMap<Name, Arc<DeckRows>>,
    plans: BTreeMap<Name, Arc<PlanRows>>,
    trunks: IndexedTable<Name, Trunk>,
    numbers: IndexedTable<E164, Number>,
    users: IndexedTable<Name, User>,
    ported: Arc<PortedRows>,
    dno: Arc<DnoRows>,
    screens: Arc<BTreeMap<Name, Arc<Screen>>>,
    exchanges: Arc<BTreeMap<ExchangeRateKey, Exchange>>,
    small: SmallTables,
}

#[allow(clippy::wildcard_enum_match_arm, reason = "all other tables are keyed by name")]
impl Tables {
    /// The accounts by name.
    #[must_use]
    pub const fn accounts(&self) -> &IndexedTable<Name, Account> {
        &self.accounts
    }

    /// The decks by name.
    #[must_use]
    pub const fn decks(&self) -> &BTreeMap<Name, Arc<DeckRows>> {
        &self.decks
    }

    /// The plans by name.
    #[must_use]
    pub const fn plans(&self) -> &BTreeMap<Name, Arc<PlanRows>> {
        &self.plans
    }

    /// The trunks by name.
    #[must_use]
    pub const fn trunks(&self) -> &IndexedTable<Name, Trunk> {
        &self.trunks
    }

    /// The DIDs.
    #[must_use]
    pub const fn numbers(&self) -> &IndexedTable<E164, Number> {
        &self.numbers
    }

    /// The SIP users by name.
    #[must_use]
    pub const fn users(&self) -> &IndexedTable<Name, User> {
        &self.users
    }

    /// The LRNs of ported numbers.
    #[must_use]
    pub fn ported(&self) -> &PortedRows {
        &self.ported
    }

    /// The DID of a number, in any status: its own row, or else the longest block that has it.
    #[must_use]
    pub fn did(&self, number: E164) -> Option<&Arc<Number>> {
        self.numbers.get(&number).or_else(|| self.block_around(number))
    }

    /// The longest block that has a number, whether or not the number has its own row.
    #[must_use]
    pub fn block_around(&self, number: E164) -> Option<&Arc<Number>> {
        let digits = number.digits();
        let block = |len| self.numbers.get(&E164::of_word(digits.first(len).word())?).filter(|row| row.open_length);
        (Number::MIN_BLOCK_DIGITS..digits.len()).rev().find_map(block)
    }

    /// The do-not-originate list.
    #[must_use]
    pub fn dno(&self) -> &DnoRows {
        &self.dno
    }

    /// The blocklists by name.
    #[must_use]
    pub fn screens(&self) -> &BTreeMap<Name, Arc<Screen>> {
        &self.screens
    }

    /// The audio of the uploaded or built-in announcement with this name.
    #[must_use]
    pub fn sound(&self, name: &str) -> Option<Sound> {
        self.announcements().get(name).map(|row| row.audio.clone()).or_else(|| prompts::built_in(name))
    }

    /// The exchange rates, ordered by currency pair and effective date.
    pub fn exchanges(&self) -> impl Iterator<Item = &Exchange> {
        self.exchanges.values()
    }

    /// Each currency pair that has a rate, once. Skips over a pair's successive rates, because this may run per call.
    pub fn exchanged(&self) -> impl Iterator<Item = (Currency, Currency)> + '_ {
        let rows = self.exchange_rows();
        let after = move |last: Bound<ExchangeRateKey>| {
            rows.range((last, Bound::Unbounded)).next().map(|(&(from, to, _), _)| (from, to))
        };
        let next = move |&(from, to): &(Currency, Currency)| after(Bound::Excluded((from, to, Some(Wall(u64::MAX)))));
        std::iter::successors(after(Bound::Unbounded), next)
    }

    pub(crate) fn exchange_rows(&self) -> &BTreeMap<ExchangeRateKey, Exchange> {
        &self.exchanges
    }

    /// The latest configured exchange rate from `from` to `to` in effect at `at`.
    #[must_use]
    pub fn exchange(&self, from: Currency, to: Currency, at: Wall) -> Option<Decimal> {
        self.exchanges.range((from, to, None)..=(from, to, Some(at))).next_back().map(|(_, row)| row.rate)
    }

    /// The row with this key.
    #[must_use]
    pub fn get(&self, key: &RowKey) -> Option<Row> {
        match key {
            RowKey::Account(name) => self.accounts.get(name).cloned().map(Row::Account),
            RowKey::Deck(name) => self.decks.get(name).map(|deck| Row::Deck(deck.head.clone())),
            RowKey::Rate { deck, prefix, from, qualifier } => {
                self.decks.get(deck)?.rate(*prefix, *from, *qualifier).map(|rate| Row::Rate(rate.into()))
            }
            RowKey::Plan(name) => self.plans.get(name).map(|plan| Row::Plan(plan.head().clone())),
            RowKey::Route { plan, prefix, hours, origin } => {
                self.plans.get(plan)?.route(*prefix, (hours.as_deref(), origin.as_deref())).map(Row::Route)
            }
            RowKey::Trunk(name) => self.trunks.get(name).cloned().map(Row::Trunk),
            RowKey::Number(number) => self.numbers.get(number).cloned().map(Row::Number),
            RowKey::User(name) => self.users.get(name).cloned().map(Row::User),
            RowKey::Ported(number) => self.ported.get(*number).map(|lrn| Row::Ported(Ported { number: *number, lrn })),
            RowKey::Dno(number) => self.dno.contains(*number).then_some(Row::Dno(*number)),
            RowKey::Screen(name) => self.screens.get(name).cloned().map(Row::Screen),
            RowKey::Exchange { from, to, since } => {
                self.exchanges.get(&(*from, *to, *since)).copied().map(Row::Exchange)
            }
            _ => self.small.get(key),
        }
    }

    /// All rows; deck and plan headers precede their rates and routes.
    pub fn rows(&self) -> impl Iterator<Item = Row> + '_ {
        let accounts = self.accounts.values().cloned().map(Row::Account);
        let trunks = self.trunks.values().cloned().map(Row::Trunk);
        let users = self.users.values().cloned().map(Row::User);
        accounts
            .chain(self.decks.values().flat_map(|deck| deck.rows()))
            .chain(self.plans.values().flat_map(|plan| plan.rows()))
            .chain(trunks)
            .chain(self.numbers.values().cloned().map(Row::Number))
            .chain(users)
            .chain(self.ported.iter().map(Row::Ported))
            .chain(self.dno.iter().map(Row::Dno))
            .chain(self.screens.values().cloned().map(Row::Screen))
            .chain(self.exchanges.values().copied().map(Row::Exchange))
            .chain(self.small.rows())
    }

    /// The number of rows in a table.
    #[must_use]
    pub fn count(&self, kind: Kind) -> usize {
        match kind {
            Kind::Rate => self.decks.values().map(|deck| deck.len()).sum(),
            Kind::Route => self.plans.values().flat_map(|plan| plan.routes().values()).map(|routes| routes.len()).sum(),
            Kind::Number => self.numbers.len(),
            Kind::Ported => self.ported.len(),
            Kind::Dno => self.dno.len(),
            Kind::Exchange => self.exchanges.len(),
            _ => self.by_name(kind).map_or(0, |table| table.count()),
        }
    }

    /// The table, if its rows are keyed by name.
    pub(crate) fn by_name(&self, kind: Kind) -> Option<&dyn NamedTable> {
        let table: &dyn NamedTable = match kind {
            Kind::Account => self.accounts(),
            Kind::Deck => self.decks(),
            Kind::Plan => self.plans(),
            Kind::Trunk => self.trunks(),
            Kind::User => self.users(),
            Kind::Screen => self.screens(),
            _ => return self.small.by_name(kind),
        };
        Some(table)
    }

    /// A copy without the tables that may be large.
    pub(crate) fn small(&self) -> Self {
        let (accounts, trunks, numbers, users) = Default::default();
        let (decks, plans, ported, dno) = Default::default();
        Self { accounts, decks, plans, trunks, numbers, users, ported, dno, ..self.clone() }
    }

    /// Whether there are no rows.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.rows().next().is_none()
    }

    /// Applies a change atomically.
    ///
    /// # Errors
    /// Returns the validation errors if the result would be invalid; the tables are then unchanged.
    pub fn apply(&mut self, change: &Change) -> Result<(), Vec<Error>> {
        let mut after = self.clone();
        after.apply_unchecked(change);
        after.validate()?;
        *self = after;
        Ok(())
    }

    /// Applies a change known to be valid, such as one validated before it was stored.
    ///
    /// A route or rate without its plan or deck is dropped.
    pub fn apply_unchecked(&mut self, change: &Change) {
        for key in &change.delete {
            self.delete(key);
        }
        // Headers first, so that a change may list its rows in any order.
        let (heads, rest): (Vec<_>, Vec<_>) =
            change.put.iter().partition(|row| matches!(row, Row::Plan(_) | Row::Deck(_)));
        for row in heads.into_iter().chain(rest) {
            self.put(row.clone());
        }
    }

    /// Inserts one row; used when loading from storage. A plan or deck must precede its routes or rates.
    pub fn put(&mut self, row: Row) {
        memory_budget::check();
        match row {
            Row::Account(row) => self.accounts.put(row.name.clone(), row),
            Row::Deck(head) => {
                let name = head.name.clone();
                match self.decks.get_mut(&name) {
                    Some(deck) => Arc::make_mut(deck).head = head,
                    None => drop(self.decks.insert(name, Arc::new(DeckRows::new(head)))),
                }
            }
            Row::Rate(row) => {
                if let Some(deck) = self.decks.get_mut(&row.deck) {
                    Arc::make_mut(deck).put(&row.price());
                }
            }
            Row::Plan(head) => {
                let name = head.name.clone();
                match self.plans.get_mut(&name) {
                    Some(plan) => Arc::make_mut(plan).set_head(head),
                    None => drop(self.plans.insert(name, Arc::new(PlanRows::new(head)))),
                }
            }
            Row::Route(row) => {
                if let Some(plan) = self.plans.get_mut(&row.plan) {
                    Arc::make_mut(plan).put(row);
                }
            }
            Row::Trunk(row) => self.trunks.put(row.name.clone(), row),
            Row::Number(row) => self.numbers.put(row.number, row),
            Row::User(row) => self.users.put(row.name.clone(), row),
            Row::Ported(row) => Arc::make_mut(&mut self.ported).put(row),
            Row::Dno(number) => Arc::make_mut(&mut self.dno).put(number),
            Row::Screen(row) => drop(Arc::make_mut(&mut self.screens).insert(row.name.clone(), row)),
            Row::Exchange(row) => {
                Arc::make_mut(&mut self.exchanges).insert((row.from, row.to, row.since), row);
            }
            row => self.small.put(row),
        }
    }

    /// Bulk-inserts rates without building a `Row` for each. Does nothing if the deck is missing. Sorted input is
    /// fastest.
    pub fn put_rates(&mut self, deck: &str, prices: impl IntoIterator<Item = Price>) {
        if let Some(deck) = self.decks.get_mut(deck) {
            let deck = Arc::make_mut(deck);
            prices.into_iter().for_each(|price| deck.put(&price));
        }
    }

    /// Bulk-inserts ported numbers without building a `Row` for each. Sorted input is fastest.
    pub fn put_ported(&mut self, ported: impl IntoIterator<Item = Ported>) {
        let rows = Arc::make_mut(&mut self.ported);
        ported.into_iter().for_each(|row| rows.put(row));
    }

    /// Deletes every ported number.
    pub fn clear_ported(&mut self) {
        self.ported = Arc::default();
    }

    /// Empties the do-not-originate list.
    pub fn clear_dno(&mut self) {
        self.dno = Arc::default();
    }

    /// Deletes every rate of a deck, but keeps its header.
    pub fn clear_rates(&mut self, deck: &str) {
        if let Some(deck) = self.decks.get_mut(deck) {
            *deck = Arc::new(DeckRows::new(deck.head.clone()));
        }
    }

    /// Deletes one row. Deleting a plan or deck also deletes its routes or rates.
    pub fn delete(&mut self, key: &RowKey) {
        match key {
            RowKey::Account(name) => self.accounts.delete(name),
            RowKey::Deck(name) => drop(self.decks.remove(name)),
            RowKey::Rate { deck, prefix, from, qualifier } => {
                if let Some(deck) = self.decks.get_mut(deck) {
                    Arc::make_mut(deck).delete(*prefix, *from, *qualifier);
                }
            }
            RowKey::Plan(name) => drop(self.plans.remove(name)),
            RowKey::Route { plan, prefix, hours, origin } => {
                if let Some(plan) = self.plans.get_mut(plan) {
                    Arc::make_mut(plan).delete(*prefix, (hours.as_deref(), origin.as_deref()));
                }
            }
            RowKey::Trunk(name) => self.trunks.delete(name),
            RowKey::Number(number) => self.numbers.delete(number),
            RowKey::User(name) => self.users.delete(name),
            RowKey::Ported(number) => Arc::make_mut(&mut self.ported).delete(*number),
            RowKey::Dno(number) => Arc::make_mut(&mut self.dno).delete(*number),
            RowKey::Screen(name) => drop(Arc::make_mut(&mut self.screens).remove(name)),
            RowKey::Exchange { from, to, since } => {
                Arc::make_mut(&mut self.exchanges).remove(&(*from, *to, *since));
            }
            _ => self.small.delete(key),
        }
    }
}
