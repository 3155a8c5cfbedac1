//! Reads the charges that one account pays from the CDR store.

use cdr::{Amount, Cdr, Column, Dimension, Filter, Group, Order, Outcome, Search, Store, TotalsQuery};
use ledger::credit::Money;
use primitives::clock::Wall;
use rating::Role;
use schema::{Currency, Tables};
use serde::{Deserialize, Serialize};
use std::ops::{AddAssign, Range, Sub};

/// The rows per request to the store.
const PAGE: usize = 2_000;

/// A sum of call charges.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Usage {
    pub(crate) calls: u64,
    pub(crate) seconds: u64,
    pub(crate) amount: Money,
}

impl AddAssign for Usage {
    fn add_assign(&mut self, more: Self) {
        (self.calls, self.seconds) = (self.calls + more.calls, self.seconds + more.seconds);
        self.amount += more.amount;
    }
}

impl Sub for Usage {
    type Output = Self;

    fn sub(self, less: Self) -> Self {
        let (calls, seconds) = (self.calls.saturating_sub(less.calls), self.seconds.saturating_sub(less.seconds));
        Self { calls, seconds, amount: self.amount - less.amount }
    }
}

/// One charge of a CDR, with the field names of the column `other_charges`.
#[derive(Debug, Deserialize)]
pub(crate) struct Charge {
    pub(crate) role: String,
    account: String,
    /// The number that the account called, forwarded to or was called on.
    pub(crate) number: String,
    pub(crate) prefix: String,
    pub(crate) destination: String,
    pub(crate) rate: String,
    billed_seconds: u64,
    amount: String,
    currency: String,
    /// Whether the charge is in the row's sell columns.
    #[serde(skip)]
    pub(crate) is_main: bool,
}

impl Charge {
    fn of_sell_columns(row: &Cdr) -> Option<Self> {
        let sell = row.sell_charge()?;
        let number = if sell.role == Role::Caller.name() { Column::CalledIn } else { Column::CalledE164 };
        Some(Self {
            role: sell.role,
            account: sell.account,
            number: row.get(number).to_owned(),
            prefix: row.get(Column::SellPrefix).to_owned(),
            destination: sell.destination,
            rate: row.get(Column::SellRate).to_owned(),
            billed_seconds: sell.billed_seconds,
            amount: row.get(Column::SellAmount).to_owned(),
            currency: sell.currency,
            is_main: true,
        })
    }

    pub(crate) fn is(&self, role: Role) -> bool {
        self.role == role.name()
    }

    /// The name under which the charge is summed on an invoice.
    pub(crate) fn label(&self) -> String {
        match (self.is(Role::Called), self.destination.as_str()) {
            (true, "") => "Inbound calls".to_owned(),
            (true, name) => format!("Inbound calls: {name}"),
            (false, "") if self.prefix.is_empty() => "Calls".to_owned(),
            (false, "") => format!("Calls to +{}", self.prefix),
            (false, name) => format!("Calls to {name}"),
        }
    }
}

/// The calls that an account pays for.
#[derive(Clone, Copy)]
pub(crate) struct Calls<'a> {
    pub(crate) store: &'a dyn Store,
    pub(crate) tables: &'a Tables,
    pub(crate) account: &'a str,
    pub(crate) currency: Currency,
}

impl Calls<'_> {
    /// Converts an amount of a row to the account's currency, as the ledger did when it posted the row.
    pub(crate) fn convert(&self, row: &Cdr, amount: Money, currency: Currency) -> Money {
        if currency == self.currency {
            return amount;
        }
        let started = row.time(Column::Started).unwrap_or_default();
        ledger::worth(self.tables, amount.to_decimal(), currency, self.currency, started).unwrap_or(amount)
    }

    /// Visits the charges of the calls that ended in `span`, oldest first, until `visit` fails.
    pub(crate) fn scan<E: From<cdr::Error>>(
        &self,
        span: &Range<Wall>,
        mut visit: impl FnMut(&Cdr, &Charge, Usage) -> Result<(), E>,
    ) -> Result<(), E> {
        self.scan_answered(span, |row| self.charges(row).try_for_each(|(charge, usage)| visit(row, &charge, usage)))
    }

    /// Visits the account's answered calls that ended in `span`, oldest first, including those without a charge.
    pub(crate) fn scan_answered<E: From<cdr::Error>>(
        &self,
        span: &Range<Wall>,
        mut visit: impl FnMut(&Cdr) -> Result<(), E>,
    ) -> Result<(), E> {
        let (since, until, payer) = (Some(span.start), Some(span.end), Some(self.account.to_owned()));
        let filter = Filter { since, until, payer, outcome: Some(Outcome::Answered), ..Filter::default() };
        let mut search = Search { filter, order: Order::Oldest, after: None, limit: PAGE };
        loop {
            let page = self.store.search(&search)?;
            page.rows.iter().try_for_each(&mut visit)?;
            search.after = page.next;
            if search.after.is_none() {
                return Ok(());
            }
        }
    }

    /// The charges of a row that the account pays, each with its amount in the account's currency.
    pub(crate) fn charges(&self, row: &Cdr) -> impl Iterator<Item = (Charge, Usage)> {
        let others = Some(row.get(Column::OtherCharges)).filter(|text| !text.is_empty());
        let mut all: Vec<Charge> = others.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default();
        all.extend(Charge::of_sell_columns(row));
        all.retain(|charge| charge.account == self.account && Role::named(&charge.role).is_some_and(Role::pays));
        all.into_iter().map(move |charge| {
            let amount = Money(Amount::parse(&charge.amount).unwrap_or_default().0);
            let amount = self.convert(row, amount, charge.currency.parse().unwrap_or(self.currency));
            let usage = Usage { calls: 1, seconds: charge.billed_seconds, amount };
            (charge, usage)
        })
    }

    /// The sum of the calls that ended in `span`. It comes from the store's rollups unless a charge is in another
    /// currency, because those are converted one by one.
    pub(crate) fn total(&self, span: &Range<Wall>) -> Result<Usage, cdr::Error> {
        let mut sum = Usage::default();
        if span.is_empty() {
            return Ok(sum);
        }
        let (only, by) = (vec![(Dimension::Payer, self.account.to_owned())], vec![Dimension::Currency]);
        let query = TotalsQuery { since: span.start, until: span.end, only, by, ..TotalsQuery::default() };
        let groups = self.store.totals(&query)?.groups;
        if groups.iter().any(|group| group.measures.charges > 0 && group.key.currency != self.currency.as_str()) {
            self.scan(span, |_, _, usage| {
                sum += usage;
                Ok::<_, cdr::Error>(())
            })?;
            return Ok(sum);
        }
        for Group { measures, .. } in groups {
            sum +=
                Usage { calls: measures.charges, seconds: measures.billed_seconds, amount: Money(measures.revenue.0) };
        }
        Ok(sum)
    }
}
