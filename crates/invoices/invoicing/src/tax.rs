//! Which taxes apply to a charge.

use crate::period::Period;
use cdr::Charge;
use ledger::credit::{Calendar, Day};
use primitives::clock::Wall;
use rust_decimal::Decimal;
use schema::{Invoicing, Jurisdiction, Supply, Tax, TaxCategory};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The words that an invoice must contain if the customer owes the tax (VAT Directive, Article 226).
const REVERSE_CHARGE_NOTICE: &str = "Reverse charge";
/// The most digits of a short code, such as 911.
const SHORT_CODE_DIGITS: usize = 6;

/// A tax as it applies to a line.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct TaxRate {
    pub(crate) name: String,
    pub(crate) category: TaxCategory,
    pub(crate) percent: Decimal,
    pub(crate) reason: Option<String>,
}

impl TaxRate {
    fn new(name: &str, category: TaxCategory, percent: Decimal, reason: Option<&str>) -> Self {
        // EN 16931 has no standard rate of 0 % (BR-S-05).
        let category =
            if category == TaxCategory::Standard && percent.is_zero() { TaxCategory::Zero } else { category };
        let is_stated = reason.is_some_and(|it| it.to_lowercase().contains(&REVERSE_CHARGE_NOTICE.to_lowercase()));
        let reason = if category == TaxCategory::ReverseCharge && !is_stated {
            Some(format!("{REVERSE_CHARGE_NOTICE}: {}", reason.unwrap_or("the customer accounts for the tax")))
        } else {
            reason.map(str::to_owned)
        };
        Self { name: name.to_owned(), category, percent, reason }
    }
}

/// Charges that are taxed alike.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub(crate) struct TaxClass {
    pub(crate) days: Period,
    pub(crate) supply: Supply,
}

impl TaxClass {
    pub(crate) fn has_jurisdiction(self) -> bool {
        is_jurisdiction(self.supply)
    }

    /// Adds the jurisdiction, if any, to the description of a line.
    pub(crate) fn describe(self, text: &str) -> String {
        if self.has_jurisdiction() { format!("{text} ({})", self.supply) } else { text.to_owned() }
    }
}

fn is_jurisdiction(supply: Supply) -> bool {
    supply.is_calls() && supply != Supply::Calls
}

/// How the calls of an invoice are divided into classes. It is stored, so that late calls are divided in the same way.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct TaxSplit {
    /// The days within the period on which a tax changes, with their first instants, in order.
    changes: Vec<(Day, Wall)>,
    /// Whether every call gets a jurisdiction, and not only those whose charge has one.
    by_jurisdiction: bool,
}

impl TaxSplit {
    /// The class of a charge whose call ended in `period`.
    pub(crate) fn class(&self, period: Period, ended: Wall, charge: &Charge) -> TaxClass {
        let days = self.part(period, self.changes.partition_point(|(_, start)| *start <= ended));
        TaxClass { days, supply: self.supply(charge) }
    }

    /// The days of `period` that have the same taxes as `day`.
    pub(crate) fn around(&self, period: Period, day: Day) -> Period {
        self.part(period, self.changes.partition_point(|(first, _)| *first <= day))
    }

    fn part(&self, period: Period, index: usize) -> Period {
        let first = self.changes[..index].last().map_or(period.first, |(day, _)| *day);
        Period { first, last: self.changes.get(index).map_or(period.last, |(day, _)| Day(day.0 - 1)) }
    }

    /// The supply of calls about which nothing is known.
    pub(crate) const fn unknown(&self) -> Supply {
        if self.by_jurisdiction { Supply::Indeterminate } else { Supply::Calls }
    }

    pub(crate) fn supply(&self, charge: &Charge) -> Supply {
        let digits: &str =
            if charge.prefix.is_empty() { charge.number.strip_prefix('+').unwrap_or("") } else { &charge.prefix };
        let is_short = (1..=SHORT_CODE_DIGITS).contains(&charge.number.len()) && charge.number.parse::<u32>().is_ok();
        let is_abroad = !digits.is_empty() && !digits.starts_with('1') && !is_short;
        match charge.jurisdiction() {
            Some(Jurisdiction::Interstate) => Supply::Interstate,
            Some(Jurisdiction::Intrastate) => Supply::Intrastate,
            Some(Jurisdiction::Indeterminate) => Supply::Indeterminate,
            None if self.by_jurisdiction && is_abroad => Supply::International,
            None => self.unknown(),
        }
    }
}

/// The taxes between a seller and a customer over time.
pub(crate) struct TaxSchedule<'a> {
    pub(crate) customer: &'a Invoicing,
    pub(crate) seller: &'a Invoicing,
}

impl TaxSchedule<'_> {
    fn rows(&self) -> impl Iterator<Item = &Tax> {
        self.seller.customer_taxes.iter().chain(&self.customer.taxes)
    }

    pub(crate) fn split(&self, period: Period, calendar: &Calendar) -> TaxSplit {
        let ends = self.rows().flat_map(|tax| [tax.from.map(day_of), tax.through.map(|it| Day(day_of(it).0 + 1))]);
        let within = ends.flatten().filter(|day| period.first < *day && *day <= period.last);
        let changes: BTreeMap<Day, Wall> = within.map(|day| (day, calendar.start(day))).collect();
        let by_jurisdiction = self.seller.country.is_some_and(|country| country.as_str() == "US")
            || self.rows().any(|tax| tax.on.iter().copied().any(is_jurisdiction));
        TaxSplit { changes: changes.into_iter().collect(), by_jurisdiction }
    }

    /// The sum of a class's taxes, in percent.
    pub(crate) fn percent(&self, class: TaxClass) -> Decimal {
        self.rates(class).iter().map(|rate| rate.percent).sum()
    }

    /// The highest [`Self::percent`] that a call of `period` can have.
    pub(crate) fn highest_on_calls(&self, period: Period, calendar: &Calendar) -> Decimal {
        let split = self.split(period, calendar);
        let supplies =
            [Supply::Calls, Supply::Interstate, Supply::Intrastate, Supply::Indeterminate, Supply::International];
        let parts = (0..=split.changes.len()).map(|index| split.part(period, index));
        parts.flat_map(|days| supplies.map(|supply| self.percent(TaxClass { days, supply }))).max().unwrap_or_default()
    }

    /// The taxes on the last day of a class. There is at least one, which may be 0 %.
    pub(crate) fn rates(&self, class: TaxClass) -> Vec<TaxRate> {
        let Invoicing { tax_name, tax_percent, taxes, .. } = self.customer;
        let undated = |name: &str, percent| TaxRate::new(name, TaxCategory::Standard, percent, None);
        let mut by_name = in_effect(&self.seller.customer_taxes, class);
        if !tax_percent.is_zero() {
            by_name.insert(&**tax_name, Some(undated(tax_name, *tax_percent)));
        }
        by_name.extend(in_effect(taxes, class));
        let name = if by_name.is_empty() { &**tax_name } else { "No tax" };
        let rates: Vec<TaxRate> = by_name.into_values().flatten().collect();
        if rates.is_empty() { vec![undated(name, Decimal::ZERO)] } else { rates }
    }
}

/// For each name, the tax that began last; `None` if that one is for other supplies.
fn in_effect(taxes: &[Tax], TaxClass { days, supply }: TaxClass) -> BTreeMap<&str, Option<TaxRate>> {
    let midnight = Calendar::of(None).start(days.last);
    let applies = |tax: &&Tax| tax.from.is_none_or(|it| it <= midnight) && tax.through.is_none_or(|it| midnight <= it);
    let mut taxes: Vec<&Tax> = taxes.iter().filter(applies).collect();
    taxes.sort_by_key(|tax| tax.from);
    let rate =
        |tax: &Tax| TaxRate::new(&tax.name, tax.category, tax.percent.unwrap_or_default(), tax.reason.as_deref());
    taxes.into_iter().map(|tax| (&*tax.name, tax.covers(supply).then(|| rate(tax)))).collect()
}

/// The day of a date column.
pub(crate) fn day_of(date: Wall) -> Day {
    Calendar::of(None).day(date)
}
