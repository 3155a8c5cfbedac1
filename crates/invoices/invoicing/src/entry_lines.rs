//! Turns the ledger entries that no invoice has taken up into lines.

use crate::call_sums::CallSums;
use crate::calls::Usage;
use crate::draft::{DraftLine, prorate};
use crate::history::LedgerEntryKey;
use crate::invoice::InvoiceUnit;
use crate::period::Period;
use crate::snapshot::AccountSnapshot;
use crate::tax::TaxClass;
use ledger::credit::{Day, Money};
use ledger::{EntryKind, LedgerEntry};
use rust_decimal::Decimal;
use schema::tables::IndexTerm;
use schema::{FeeUnit, Supply};
use std::collections::{BTreeMap, BTreeSet};

/// The most DIDs that the line of a fee names.
const MAX_DIDS_PER_FEE_LINE: usize = 50;

/// The entries that an invoice takes up.
#[derive(Default)]
pub(crate) struct InvoicedEntries {
    pub(crate) entries: Vec<(LedgerEntryKey, Money)>,
    pub(crate) lines: Vec<DraftLine>,
    pub(crate) payments: Money,
    pub(crate) credit_notes: Money,
}

impl AccountSnapshot<'_> {
    /// The entries of some days, each with the part of its amount that no invoice has taken up.
    pub(crate) fn open_entries(&self, is_due: impl Fn(Day) -> bool) -> Vec<(&LedgerEntry, Money)> {
        let mut invoiced = BTreeMap::<&LedgerEntryKey, Money>::new();
        for (key, amount) in self.history.invoices().flat_map(|(_, billed)| &billed.entries) {
            *invoiced.entry(key).or_default() += *amount;
        }
        let all = self.listed().map(|it| (it, it.amount - invoiced.get(&key_of(it)).copied().unwrap_or_default()));
        all.filter(|(entry, amount)| *amount != Money::ZERO && is_due(entry.day)).collect()
    }

    /// Takes up the open entries of some days. Credits and adjustments of calls are divided among the jurisdictions as
    /// the calls are, so that each tax is levied on what the customer pays.
    pub(crate) fn take_entries(
        &self,
        is_due: impl Fn(Day) -> bool,
        sums: &CallSums,
        calls: &[(TaxClass, Usage)],
    ) -> InvoicedEntries {
        let (scope, mut taken, mut named) = (&sums.scope, InvoicedEntries::default(), BTreeSet::new());
        let spread = |kind: &str, text: &str, days: Period, owed: Money, mut weights: Vec<(Supply, Money)>| {
            if weights.is_empty() {
                weights.extend(calls.iter().map(|(class, usage)| (class.supply, usage.amount)));
            }
            let shares = prorate(owed, scope.currency, weights, scope.split.unknown()).into_iter();
            let shares = shares.map(|(supply, share)| (TaxClass { days, supply }, share));
            shares.map(|(class, share)| DraftLine::new(kind, class.describe(text), class, share)).collect::<Vec<_>>()
        };
        let mut bundles = BTreeMap::<(&str, Period), Money>::new();
        for (entry, amount) in self.open_entries(is_due) {
            taken.entries.push((key_of(entry), amount));
            let (owed, days) = (Money::ZERO - amount, Period { first: entry.day, last: entry.day });
            match &entry.item {
                EntryKind::Payment(_) => taken.payments += amount,
                EntryKind::Invoice { .. } => taken.credit_notes += amount,
                EntryKind::Bundle { name, .. } => {
                    let days = match self.history.covering(entry.day) {
                        Some((_, closed)) => closed.split.around(closed.period, entry.day),
                        None => scope.split.around(scope.period, entry.day),
                    };
                    *bundles.entry((&**name, days)).or_default() += owed;
                }
                EntryKind::Adjustment { reason } => match self.history.one_off(&entry.id) {
                    Some(charge) => {
                        let line =
                            DraftLine::new("one_off", reason.clone(), TaxClass { days, supply: Supply::OneOff }, owed);
                        taken.lines.push(line.counting(charge.quantity.into(), InvoiceUnit::Piece, Some(charge.price)));
                    }
                    None => taken.lines.extend(
                        self.rerating_lines(entry, reason, owed)
                            .unwrap_or_else(|| spread("adjustment", reason, days, owed, Vec::new())),
                    ),
                },
                EntryKind::Fee { name, price, quantity, year, .. } => {
                    let year = year.as_ref().map(|year| Period { first: year.start, last: Day(year.end.0 - 1) });
                    let mut line = self.fee_line(name, entry.day, year, (*quantity, *price), owed);
                    if *quantity > 0 && named.insert(name) {
                        line.text.note = self.numbers_of(name);
                    }
                    taken.lines.push(line);
                }
            }
        }
        for ((name, days), owed) in bundles {
            let covered = sums.bundled.iter().filter(|((bundle, class), _)| bundle == name && class.days == days);
            let weights = covered.map(|((_, class), amount)| (class.supply, *amount)).collect();
            taken.lines.extend(spread("bundle", &format!("Included minutes: {name}"), days, owed, weights));
        }
        taken
    }

    /// A line per jurisdiction, if the entry is of a re-rating that has recorded them.
    fn rerating_lines(&self, entry: &LedgerEntry, reason: &str, owed: Money) -> Option<Vec<DraftLine>> {
        let amounts = self.history.rerating(&entry.id).filter(|it| it.values().copied().sum::<Money>() == owed)?;
        let line = |(supply, amount): (Supply, Money)| {
            let class = TaxClass { days: Period { first: entry.day, last: entry.day }, supply };
            DraftLine::new("adjustment", class.describe(reason), class, amount)
        };
        Some(amounts.into_iter().map(line).collect())
    }

    /// The line of a fee from `first` to the end of its month, or of `year`.
    fn fee_line(
        &self,
        name: &str,
        first: Day,
        year: Option<Period>,
        (quantity, price): (i64, Money),
        owed: Money,
    ) -> DraftLine {
        let (period, unit, unit_name) = match year {
            Some(year) => (year, InvoiceUnit::Year, "year"),
            None => (Period::month_of(first), InvoiceUnit::Month, "month"),
        };
        let days = Period { first, ..period };
        let description = format!("{name}: {quantity} × {} per {unit_name}, {days}", self.shown(price));
        let periods = Decimal::from(quantity) * Decimal::from(days.days()) / Decimal::from(period.days());
        let line = DraftLine::new("fee", description, TaxClass { days, supply: Supply::Fees }, owed);
        line.counting(periods, unit, Some(price.to_decimal()))
    }

    /// Names the DIDs of a fee. The ledger has only their count, so these are today's.
    fn numbers_of(&self, fee: &str) -> Option<String> {
        let fee = self.account.fees.iter().find(|it| *it.name == *fee && it.per == FeeUnit::Number)?;
        let owned = self.view.tables().numbers().find(IndexTerm::Account(&self.account.name));
        let mut numbers = owned.filter(|row| fee.counts(row)).fuse();
        let mut named: Vec<String> =
            numbers.by_ref().take(MAX_DIDS_PER_FEE_LINE).map(|row| row.number.to_string()).collect();
        named.extend(Some(numbers.count()).filter(|more| *more > 0).map(|more| format!("and {more} more")));
        (!named.is_empty()).then(|| format!("Numbers on {}: {}", self.today(), named.join(", ")))
    }
}

pub(crate) fn key_of(entry: &LedgerEntry) -> LedgerEntryKey {
    ((!matches!(entry.item, EntryKind::Payment(_))).then_some(entry.day), entry.id.clone())
}
