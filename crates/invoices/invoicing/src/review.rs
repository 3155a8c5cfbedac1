//! What closing a period leaves without an invoice, and what the operator should check first.

use crate::call_sums::CallSums;
use crate::close::CloseOutcome;
use crate::error::Error;
use crate::history::BillingRecordBody;
use crate::invoice::Invoice;
use crate::period::Period;
use crate::settlement::previous_balance;
use crate::snapshot::AccountSnapshot;
use cdr::{Dimension, TotalsQuery};
use ledger::credit::{Day, Money};
use ledger::{Change, EntryKind};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Charges or calls that no invoice covers.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Uninvoiced {
    /// The account; empty for calls that have none.
    pub account: String,
    /// Why there is no invoice.
    pub cause: UninvoicedCause,
    /// The amount without tax, unless the calls have no price.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("format" = "decimal"))]
    pub amount: Option<String>,
    /// The currency of `amount`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub currency: Option<String>,
    /// The number of calls without a price.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub calls: Option<u64>,
    /// The same as a sentence, with what to do.
    pub message: String,
}

/// Why charges or calls have no invoice.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum UninvoicedCause {
    /// The account has no `seller`.
    NoSeller,
    /// The account was deleted.
    Deleted,
    /// They belong to an earlier period that was never closed.
    EarlierPeriod,
    /// They arrived after their period was closed, and go on the next invoice.
    Late,
    /// The period's invoice was cancelled and not reissued.
    Cancelled,
    /// The balance and the stored CDRs differ by this amount.
    NotItemised,
    /// The calls had no sell price.
    Unpriced,
}

impl Uninvoiced {
    /// Answered outbound calls without a price; `None` if there are none.
    #[must_use]
    pub fn unpriced(account: &str, calls: u64, period: Period) -> Option<Self> {
        let message = if account.is_empty() {
            format!("outbound calls of {period} without an account: {calls}; give their trunks and DIDs an `account`")
        } else {
            format!(
                "account {account} has outbound calls without a price in {period}: {calls}; give it a `sell_deck`, and bill these with a one-off charge"
            )
        };
        let (account, cause) = (account.to_owned(), UninvoicedCause::Unpriced);
        (calls > 0).then_some(Self { account, cause, amount: None, currency: None, calls: Some(calls), message })
    }
}

impl AccountSnapshot<'_> {
    /// What has no invoice after `closing`, which is [`CloseOutcome::Empty`] for an account that is not invoiced.
    ///
    /// # Errors
    /// The store failed, or a record is unreadable.
    pub fn uninvoiced(
        &self,
        period: Period,
        sums: &CallSums,
        closing: &CloseOutcome,
    ) -> Result<Vec<Uninvoiced>, Error> {
        use UninvoicedCause as Cause;
        let (days, mut found) = (sums.scope.period, Vec::new());
        match closing {
            CloseOutcome::Draft(_, change) => {
                let body = if let Change::Bill { record, .. } = &**change {
                    BillingRecordBody::parse(record)?
                } else {
                    BillingRecordBody::default()
                };
                let missing = body.billed.or(body.backfilled).map_or(Money::ZERO, |billed| billed.not_itemised);
                let text = "in its balance that no stored CDR explains; check the CDR store".to_owned();
                found.push((Cause::NotItemised, Money::ZERO - missing, text));
            }
            CloseOutcome::Closed(invoice) => {
                let next = self.history.invoices().next_back().map_or(period, |(_, billed)| billed.period).end();
                let calls: Money = self.late_calls(next)?.lines.iter().map(|line| line.exact).sum();
                let late = calls + self.open_charges(|day| self.history.covering(day).is_some());
                found.push((Cause::Late, late, "that arrived after closing; the next invoice bills them".to_owned()));
                if self.history.cancellation(invoice).is_some() {
                    let text =
                        format!("on the cancelled invoice {}; reissue it unless they are waived", invoice.number);
                    found.push((Cause::Cancelled, self.history.remainder(invoice)?.net(), text));
                }
            }
            CloseOutcome::Empty if self.open_days(period).is_some() => {
                let (cause, text) = match self.view.account(&self.account.name) {
                    Some(_) => (Cause::NoSeller, "gets no invoice; set `seller` in its [account.invoice]"),
                    None => (Cause::Deleted, "is deleted; create it again to invoice them"),
                };
                let amount = sums.total().amount + self.open_charges(|day| days.contains(day));
                found.push((cause, amount, format!("in {days}, but {text}")));
            }
            CloseOutcome::Empty => {}
        }
        if self.parties().is_ok() {
            for (Period { first, last }, amount) in self.earlier_charges(days)? {
                let text = format!("in an earlier period; close {first}..{last}, or set its `first_day`");
                found.push((Cause::EarlierPeriod, amount, text));
            }
        }
        let describe = |(cause, amount, text): (Cause, Money, String)| {
            let (account, currency) = (self.account.name.to_string(), self.account.currency.to_string());
            let amount = self.shown(amount);
            // ISO 4217 has XXX for an unknown currency, such as that of a deleted account.
            let sum = if currency == "XXX" { amount.clone() } else { format!("{amount} {currency}") };
            let message = format!("account {account} has charges of {sum} {text}");
            Uninvoiced { account, cause, amount: Some(amount), currency: Some(currency), calls: None, message }
        };
        let charges = found.into_iter().filter(|(_, amount, _)| *amount != Money::ZERO).map(describe);
        Ok(charges.chain(Uninvoiced::unpriced(&self.account.name, sums.unpriced, days)).collect())
    }

    /// The fees, credits and adjustments of some days that no invoice has.
    fn open_charges(&self, is_due: impl Fn(Day) -> bool) -> Money {
        let open = self.open_entries(is_due).into_iter();
        let charges =
            open.filter(|(entry, _)| !matches!(entry.item, EntryKind::Payment(_) | EntryKind::Invoice { .. }));
        Money::ZERO - charges.map(|(_, amount)| amount).sum::<Money>()
    }

    /// The charges before and between the invoices, given that `closing` gets one too.
    fn earlier_charges(&self, closing: Period) -> Result<Vec<(Period, Money)>, Error> {
        let mut periods: Vec<Period> = self.history.invoices().map(|(_, it)| it.period).chain([closing]).collect();
        periods.sort_unstable();
        let (start, mut found) = (periods[0].first, Vec::new());
        let mut next = self.first_day().unwrap_or(start);
        for period in periods {
            if next < period.first {
                let gap = Period { first: next, last: Day(period.first.0 - 1) };
                found.push((
                    gap,
                    self.calls().total(&self.span(gap))?.amount + self.open_charges(|day| gap.contains(day)),
                ));
            }
            next = next.max(period.end());
        }
        if self.first_day().is_none() {
            found.extend(self.charges_before(start)?);
        }
        Ok(found)
    }

    /// The charges before the first invoiced day. They come from the balance, and so include calls with expired CDRs.
    fn charges_before(&self, start: Day) -> Result<Option<(Period, Money)>, Error> {
        let balance = self.history.covering(start).map_or_else(|| self.balance_at(start), previous_balance)?;
        let earlier = || self.listed().filter(move |entry| entry.day < start);
        let paid: Money = earlier().filter(|it| matches!(it.item, EntryKind::Payment(_))).map(|it| it.amount).sum();
        let amount = self.book.opening() + paid - balance;
        if amount <= Money::ZERO {
            return Ok(None);
        }
        let query = TotalsQuery {
            until: self.calendar().start(start),
            only: vec![(Dimension::Payer, self.account.name.to_string())],
            period: Some(cdr::Period::Month),
            timezone: Some(self.timezone()),
            ..TotalsQuery::default()
        };
        let first_call = self.store.totals(&query)?.groups.first().and_then(|group| group.start);
        let (days, last) = (first_call.map(|at| self.calendar().day(at)), Day(start.0 - 1));
        let first = earlier().map(|entry| entry.day).chain(days).min().unwrap_or(last).month().start;
        Ok(Some((Period { first, last }, amount)))
    }

    /// What is valid about a draft, but probably not intended.
    #[must_use]
    pub fn warnings(&self, draft: &Invoice) -> Vec<String> {
        let Ok(parties) = self.parties() else { return Vec::new() };
        let (account, series, mut warnings) = (&self.account.name, &parties.seller.series, Vec::new());
        let period = format!("{}..{}", draft.from, draft.through).parse().ok();
        if period.and_then(|period| self.store.first_loss(self.span(period))).is_some() {
            warnings.push("the CDR history has lost calls of the period; restore them from a backup".to_owned());
        }
        let previous = self.history.invoices().next_back().map(|(invoice, _)| self.history.current(invoice));
        let is_undated = parties.customer.taxes.is_empty() && parties.seller.customer_taxes.is_empty();
        if let Some(previous) = previous.filter(|it| is_undated && it.tax_percent != draft.tax_percent) {
            let (old, new, from) = (&previous.tax_percent, &draft.tax_percent, &draft.from);
            warnings.push(format!(
                "account {account} is taxed at {new} % instead of {old} % from {from}; for another date, add a `tax` with `from`"
            ));
        }
        let accounts = self.view.tables().accounts();
        let mut sellers = accounts.values().filter_map(|it| it.invoice.as_ref()?.seller.as_ref());
        let shares =
            |name: &str| accounts.get(name).and_then(|it| it.invoice.as_ref()).is_some_and(|it| it.series == *series);
        if sellers.any(|name| *name != parties.seller_account.name && shares(name)) {
            warnings.push(format!(
                "several sellers share the series {series}, so each has gaps; give each its own `series`"
            ));
        }
        warnings
    }
}
