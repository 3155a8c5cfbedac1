//! Closes a period by writing its invoice.

use crate::call_sums::{CallScope, CallSums};
use crate::draft::DraftDocument;
use crate::entry_lines::key_of;
use crate::error::Error;
use crate::history::{BilledAmounts, BillingRecordBody};
use crate::invoice::{AccountSummary, Invoice};
use crate::late::LateCalls;
use crate::period::Period;
use crate::snapshot::AccountSnapshot;
use crate::tax::day_of;
use ledger::Change;
use ledger::credit::{Day, Money};

/// The result of a request to close a period.
#[derive(Debug)]
pub enum CloseOutcome {
    /// This invoice already covers the period's last day, and nothing is left to invoice before it.
    Closed(Box<Invoice>),
    /// There is nothing to invoice, so the period stays open.
    Empty,
    /// The invoice, still without a number, and the change that issues it.
    Draft(Box<Invoice>, Box<Change>),
}

impl AccountSnapshot<'_> {
    /// The day before which the account was invoiced elsewhere.
    pub(crate) fn first_day(&self) -> Option<Day> {
        self.account.invoice.as_ref()?.first_day.map(day_of)
    }

    /// The days that closing `period` would invoice: its last one without an invoice, and those back to the previous
    /// invoice.
    pub(crate) fn open_days(&self, period: Period) -> Option<Period> {
        let mut last = period.last;
        while let Some((_, billed)) = self.history.covering(last) {
            last = Day(billed.period.first.0 - 1);
        }
        let previous = self.history.invoices().rfind(|(_, billed)| billed.period.last < last);
        let first = previous.map(|(_, billed)| billed.period.end()).or(self.first_day()).unwrap_or(period.first);
        (first.max(period.first) <= last).then_some(Period { first, last })
    }

    fn scope(&self, period: Period) -> CallScope {
        let period = self.open_days(period).unwrap_or(period);
        let mut span = self.span(period);
        // Adjacent invoices meet at one instant, even if the time zone has changed between them.
        for (_, billed) in self.history.invoices() {
            if billed.period.end() == period.first {
                span = billed.span.end..span.end.max(billed.span.end);
            } else if billed.period.first == period.end() {
                span = span.start.min(billed.span.start)..billed.span.start;
            }
        }
        let split = self.parties().map(|parties| parties.schedule().split(period, &self.calendar()));
        CallScope { currency: self.account.currency, period, span, split: split.unwrap_or_default() }
    }

    /// The empty sums that a [`survey`](crate::survey) fills for closing `period`.
    #[must_use]
    pub fn call_sums(&self, period: Period) -> CallSums {
        CallSums::new(self.scope(period))
    }

    /// Reads the calls for closing `period`. It continues from `surveyed`, unless the account has changed since.
    ///
    /// # Errors
    /// The period is not over or not completely stored.
    pub fn read_calls(&self, period: Period, surveyed: Option<CallSums>) -> Result<CallSums, Error> {
        let scope = self.scope(period);
        if self.open_days(period).is_some() {
            self.check_ended(scope.period, scope.span.end)?;
        }
        Ok(surveyed
            .filter(|sums| sums.scope == scope)
            .unwrap_or_else(|| CallSums::new(scope))
            .complete(&self.calls())?)
    }

    /// Checks that a period is over at `end`, and that all its calls are stored.
    pub(crate) fn check_ended(&self, period: Period, end: primitives::clock::Wall) -> Result<(), Error> {
        if end > self.now {
            return Err(Error::NotOver(period.last));
        }
        if end > self.store.complete_until()? { Err(Error::Incomplete) } else { Ok(()) }
    }

    /// Writes the invoice up to the end of `period`. It begins where the invoice before it ended, or else with the
    /// account's `first_day` or with `period`. `token` names the requester.
    ///
    /// # Errors
    /// The period is not over or not completely stored, or the account is not set up for invoices.
    pub fn close(&self, period: Period, token: &str) -> Result<CloseOutcome, Error> {
        self.close_with(period, &self.read_calls(period, None)?, token)
    }

    /// Like [`Self::close`], with the result of [`Self::read_calls`] for the same period.
    ///
    /// # Errors
    /// The store failed, or the account is not set up for invoices.
    pub fn close_with(&self, period: Period, sums: &CallSums, token: &str) -> Result<CloseOutcome, Error> {
        if self.open_days(period).is_some()
            && let Some(draft) = self.draft(sums, token)?
        {
            return Ok(draft);
        }
        let closed = self.history.covering(period.last);
        Ok(closed.map_or(CloseOutcome::Empty, |(invoice, _)| {
            CloseOutcome::Closed(self.history.current(invoice).clone().into())
        }))
    }

    /// The previous balance, payments, credit notes and the amount that is not itemised, in whole minor units. Their
    /// running sum is rounded, so that they still add up to the rounded closing balance.
    fn summary(&self, parts: [Money; 4], total: Money) -> AccountSummary {
        let unit = 10_i64.pow(rating::AMOUNT_DECIMALS - ledger::places(self.account.currency));
        let (mut exact, mut rounded) = (Money::ZERO, Money::ZERO);
        let [previous_balance, payments, credit_notes, not_itemised] = parts.map(|part| {
            let before = rounded;
            exact += part;
            // Always half up, so that a whole amount stays as it is when the sum changes its sign.
            rounded = Money(exact.0.saturating_add(unit / 2).div_euclid(unit).saturating_mul(unit));
            self.shown(rounded - before)
        });
        AccountSummary {
            previous_balance,
            payments,
            credit_notes,
            not_itemised,
            closing_balance: self.shown(rounded - total),
        }
    }

    fn draft(&self, sums: &CallSums, token: &str) -> Result<Option<CloseOutcome>, Error> {
        let (parties, CallScope { currency, period, span, split }) = (self.parties()?, sums.scope.clone());
        let newest = self.history.invoices().next_back().map(|(_, billed)| billed);
        // An invoice for days before a later invoice has only its own days, and leaves late charges to the next one.
        let is_backfill = newest.is_some_and(|billed| billed.period > period);
        let late = if is_backfill { LateCalls::default() } else { self.late_calls(period.first)? };
        let classes: Vec<_> = sums.by_class().into_iter().chain(late.classes).collect();
        let is_due = |day| period.contains(day) || !is_backfill && self.history.covering(day).is_some();
        let mut taken = self.take_entries(is_due, sums, &classes);
        let sheet =
            DraftDocument::taxed(currency, [sums.lines(), late.lines, taken.lines].concat(), &parties.schedule());
        if sheet.lines.is_empty() {
            return Ok(None);
        }
        let posted = sheet.entries(&self.account.name, self.history.sequence(), (period.last, self.now.0), Money::ZERO);
        // The later invoices' balances lack a backfill's tax, so the next invoice must take it up.
        taken.entries.extend(posted.iter().filter(|_| !is_backfill).map(|entry| (key_of(entry), entry.amount)));
        let previous = newest.filter(|_| !is_backfill);
        let opening = previous.map_or_else(|| self.balance_at(period.first), |billed| Ok(billed.closing_balance))?;
        let closing_balance = self.balance_at(period.end())? + ledger::total(&posted);
        let not_itemised = closing_balance - (opening + taken.payments + taken.credit_notes - sheet.total());
        let summary = Some(self.summary([opening, taken.payments, taken.credit_notes, not_itemised], sheet.total()));
        let mut invoice = Invoice { summary, ..self.write_invoice(period, &sheet)? };
        if self.store.first_loss(span.clone()).is_some() {
            let note = invoice.customer.note.take().map(|note| note + " ").unwrap_or_default();
            invoice.customer.note = Some(note + "Some calls of this period may be missing, and may be invoiced later.");
        }
        let (calls, late, entries) = (sums.total(), late.periods, taken.entries);
        let previous_balance = Some(opening);
        let billed = Some(BilledAmounts {
            period,
            span,
            calls,
            late,
            entries,
            closing_balance,
            previous_balance,
            not_itemised,
            split,
            classes,
        });
        let (billed, backfilled) = if is_backfill { (None, billed) } else { (billed, None) };
        let mut body = BillingRecordBody {
            invoice: Some(invoice.clone()),
            billed,
            backfilled,
            token: token.to_owned(),
            ..BillingRecordBody::default()
        };
        invoice.prepaid = self.history.with(&body).prepaid(&self.entries)?.map(|paid| self.shown(paid));
        body.invoice = Some(invoice.clone());
        let change = self.history.append(&self.account.name, Some(parties.seller.series.clone()), &body, posted);
        Ok(Some(CloseOutcome::Draft(Box::new(invoice), Box::new(change))))
    }
}
