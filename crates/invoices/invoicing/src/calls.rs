//! Reads the charges that one account pays or is owed from the CDR store.

use cdr::{Cdr, Charge, Column, Dimension, Filter, GroupTotals, OutcomeFilter, Store, TotalsQuery};
use ledger::credit::Money;
use primitives::clock::Wall;
use rust_decimal::Decimal;
use schema::{Currency, Tables};
use serde::{Deserialize, Serialize};
use std::ops::{AddAssign, Range, Sub};

/// Which of an account's two balances is meant.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BalanceSide {
    /// The one for the calls that it pays.
    Customer,
    /// The one for the calls that it carries.
    Vendor,
}

impl BalanceSide {
    /// The name under which the ledger keeps this balance, its entries and its billing records.
    #[must_use]
    pub fn book_name(self, account: &str) -> schema::Name {
        match self {
            Self::Customer => account.into(),
            Self::Vendor => ledger::vendor::book_name(account),
        }
    }
}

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

/// The name under which a charge is summed on an invoice.
pub(crate) fn label(charge: &Charge) -> String {
    if charge.role == rating::ChargeRole::Burst {
        return "Calls above the paid channels".to_owned();
    }
    // A CDR escapes the first sign of a name that a spreadsheet would take for a formula.
    let unescaped = [("%3D", "="), ("%2B", "+"), ("%2D", "-"), ("%40", "@")]
        .into_iter()
        .find_map(|(code, sign)| Some([sign, charge.destination.strip_prefix(code)?].concat()));
    match (charge.role.is_inbound(), unescaped.as_deref().unwrap_or(&charge.destination)) {
        (true, "") => "Inbound calls".to_owned(),
        (true, name) => format!("Inbound calls: {name}"),
        (false, "") if charge.prefix.is_empty() => "Calls".to_owned(),
        // A North American deck has a prefix per exchange, which is no destination to a customer.
        (false, "") if charge.prefix.starts_with('1') => "Calls to North America".to_owned(),
        (false, "") => match country(charge) {
            Some(country) => format!("Calls to +{} ({})", charge.prefix, country.name()),
            None => format!("Calls to +{}", charge.prefix),
        },
        (false, name) => format!("Calls to {name}"),
    }
}

/// The country of a charge's rate.
pub(crate) fn country(charge: &Charge) -> Option<schema::Country> {
    let is_short_code = charge.terms.as_ref().is_some_and(|terms| terms.short_code);
    schema::Country::of(schema::Prefix::leading(&charge.prefix)).filter(|_| !is_short_code)
}

/// The calls that are charged to one balance.
#[derive(Clone, Copy)]
pub(crate) struct ChargeReader<'a> {
    pub(crate) store: &'a dyn Store,
    pub(crate) tables: &'a Tables,
    pub(crate) account: &'a str,
    pub(crate) currency: Currency,
    pub(crate) side: BalanceSide,
}

impl ChargeReader<'_> {
    /// The exchange rate from `currency` to the account's for a charge. It comes from the tables only if the charge
    /// is of an older release, or is re-rated in another currency.
    pub(crate) fn exchange_rate(&self, row: &Cdr, charge: &Charge, currency: &str) -> Decimal {
        let of_tables = || {
            let from = currency.parse().ok().filter(|from| *from != self.currency)?;
            rating::exchange::rate(self.tables, from, self.currency, row.time(Column::Started).unwrap_or_default())
        };
        let is_recorded = charge.terms.is_some() && currency == charge.currency;
        if is_recorded { charge.exchange_rate() } else { of_tables() }.unwrap_or(Decimal::ONE)
    }

    /// Whether a row is an answered outbound call that should have been charged to the balance.
    pub(crate) fn lacks_price(&self, row: &Cdr) -> bool {
        match self.side {
            BalanceSide::Customer => row.customer() == self.account && row.is_unpriced(),
            BalanceSide::Vendor => {
                row.get(Column::EgressAccount) == self.account
                    && row.get(Column::BuyAmount).is_empty()
                    && matches!(row.get(Column::Direction), "outbound" | "forwarded")
                    && !matches!(row.get(Column::Emergency), "call" | "test")
            }
        }
    }

    /// A charge's price per minute in the account's currency.
    pub(crate) fn rate(&self, row: &Cdr, charge: &Charge) -> Decimal {
        charge.rate.saturating_mul(self.exchange_rate(row, charge, &charge.currency))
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
        visit: impl FnMut(&Cdr) -> Result<(), E>,
    ) -> Result<(), E> {
        let on = |side: BalanceSide| (self.side == side).then(|| self.account.to_owned());
        let (since, until, payer, vendor) =
            (Some(span.start), Some(span.end), on(BalanceSide::Customer), on(BalanceSide::Vendor));
        let filter =
            Filter { since, until, payer, vendor, outcome: Some(OutcomeFilter::Answered), ..Filter::default() };
        cdr::scan(self.store, filter, visit)
    }

    /// The charges of a row that go to the balance, each with its amount in the account's currency.
    pub(crate) fn charges(&self, row: &Cdr) -> impl Iterator<Item = (Charge, Usage)> {
        let pays = self.side == BalanceSide::Customer;
        let all = row.other_charges().into_iter().chain(if pays { row.sell_charge() } else { row.buy_charge() });
        all.filter(move |charge| charge.account == self.account && charge.pays() == pays).map(move |charge| {
            let amount = match charge.terms {
                Some(_) => Money(charge.posted().0.0),
                None => {
                    ledger::converted(charge.amount.to_decimal(), self.exchange_rate(row, &charge, &charge.currency))
                }
            };
            let usage = Usage { calls: (!row.is_correction()).into(), seconds: charge.billed_seconds, amount };
            (charge, usage)
        })
    }

    /// The sum of the calls that ended in `span`. It comes from the store's rollups unless an older release left a
    /// charge in another currency, because those are converted one by one. For a vendor, only the amount is known.
    pub(crate) fn total(&self, span: &Range<Wall>) -> Result<Usage, cdr::Error> {
        let mut sum = Usage::default();
        if span.is_empty() {
            return Ok(sum);
        }
        let party = if self.side == BalanceSide::Customer { Dimension::Payer } else { Dimension::Vendor };
        let usage = |GroupTotals { measures, .. }: &GroupTotals| match self.side {
            BalanceSide::Customer => {
                Usage { calls: measures.charges, seconds: measures.billed_seconds, amount: Money(measures.revenue.0) }
            }
            BalanceSide::Vendor => Usage { amount: Money(measures.owed.0), ..Usage::default() },
        };
        let (only, by) = (vec![(party, self.account.to_owned())], vec![Dimension::Currency]);
        let query = TotalsQuery { since: span.start, until: span.end, only, by, ..TotalsQuery::default() };
        let groups = self.store.totals(&query)?.groups;
        if groups.iter().any(|group| usage(group) != Usage::default() && group.key.currency != self.currency.as_str()) {
            self.scan(span, |_, _, usage| {
                sum += usage;
                Ok::<_, cdr::Error>(())
            })?;
            return Ok(sum);
        }
        groups.iter().for_each(|group| sum += usage(group));
        Ok(sum)
    }
}
