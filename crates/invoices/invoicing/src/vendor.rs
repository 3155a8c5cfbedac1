//! A vendor's statements, the closing of its periods, and netting with its balance as a customer.

use crate::call_sums::{CallScope, CallSums};
use crate::error::Error;
use crate::history::BillingRecordBody;
use crate::period::Period;
use crate::snapshot::AccountSnapshot;
use crate::statement_types::{Netting, Statement, VendorDestination, VendorStatement};
use crate::tax::TaxSplit;
use ledger::Change;
use ledger::credit::Money;

/// Reads an amount of a statement, which is shown with all its decimals.
fn exact(amount: &str) -> Result<Money, Error> {
    cdr::Amount::parse(amount).map(|it| Money(it.0)).ok_or_else(|| Error::Unreadable(format!("the amount `{amount}`")))
}

impl AccountSnapshot<'_> {
    /// A vendor's statement: as it was closed, or else from the CDRs and entries as they are now. `invoiced` is the
    /// total of the vendor's invoice without tax.
    ///
    /// # Errors
    /// The CDR store failed, or `invoiced` is not an amount.
    pub fn vendor_statement(&self, period: Period, invoiced: Option<&str>) -> Result<VendorStatement, Error> {
        let read = |text| ledger::amount(text, Some(self.account.currency), true);
        let invoiced = invoiced.map(read).transpose().map_err(|error| Error::Invalid("invoiced", error.to_string()))?;
        let statement = match self.history.vendor_periods().find(|(closed, _)| *closed == period) {
            Some((_, closed)) => closed.clone(),
            None => self.open_statement(period)?,
        };
        let rerated: Money = self.history.rerated().filter(|it| period.contains(it.day)).map(|it| it.amount).sum();
        let cost = rerated - exact(&statement.balance.calls)?;
        let difference = invoiced.map(|invoiced| self.shown(invoiced - cost));
        Ok(VendorStatement { cost: self.shown(cost), difference, ..statement })
    }

    fn open_statement(&self, period: Period) -> Result<VendorStatement, Error> {
        let scope =
            CallScope { currency: self.account.currency, period, span: self.span(period), split: TaxSplit::default() };
        let sums = CallSums::new(scope).complete(&self.calls())?;
        let destinations = sums.destinations().into_iter().map(|(group, usage)| VendorDestination {
            description: group.label.into(),
            calls: usage.calls,
            billed_seconds: usage.seconds,
            rate: group.rate.map(|rate| rate.normalize().to_string()),
            amount: self.shown(usage.amount),
        });
        let mut balance = self.statement_with(period, sums.total())?;
        balance.calls_without_cost = (sums.unpriced > 0).then_some(sums.unpriced);
        Ok(VendorStatement {
            balance,
            late: self.shown(Money::ZERO),
            destinations: destinations.collect(),
            ..VendorStatement::default()
        })
    }

    /// The change that stores a vendor's statement up to the end of `period`; `None` if that day is closed. It begins
    /// with the day and the balance at which the previous one ended.
    ///
    /// # Errors
    /// The period is not over or not completely stored.
    pub fn close_vendor_period(&self, period: Period, token: &str) -> Result<Option<Change>, Error> {
        let previous = self.history.vendor_periods().next_back();
        let period = Period { first: previous.map_or(period.first, |(closed, _)| closed.end()), ..period };
        if period.first > period.last {
            return Ok(None);
        }
        self.check_ended(period, self.span(period).end)?;
        let mut statement = self.vendor_statement(period, None)?;
        if let Some((_, previous)) = previous {
            let balance = &mut statement.balance;
            let late = exact(&balance.opening_balance)? - exact(&previous.balance.closing_balance)?;
            balance.opening_balance.clone_from(&previous.balance.closing_balance);
            balance.adjustments = self.shown(exact(&balance.adjustments)? + late);
            statement.late = self.shown(late);
        }
        statement.closed = Some(self.today().to_string());
        let body = BillingRecordBody {
            vendor_period: Some((period, statement)),
            token: token.to_owned(),
            ..BillingRecordBody::default()
        };
        Ok(Some(self.history.append(&self.side.book_name(&self.account.name), None, &body, Vec::new())))
    }

    /// Sets this vendor's statement against the same account's statement as a `customer`.
    ///
    /// # Errors
    /// The CDR store failed.
    pub fn netting(&self, period: Period, customer: Statement) -> Result<Netting, Error> {
        let vendor = self.vendor_statement(period, None)?.balance;
        let amounts = |it: &Statement| {
            Ok::<_, Error>((exact(&it.opening_balance)?, exact(&it.payments)?, exact(&it.closing_balance)?))
        };
        let (their_opening, received, their_closing) = amounts(&customer)?;
        let (our_opening, paid, our_closing) = amounts(&vendor)?;
        let mutual = (Money::ZERO - their_closing.max(our_closing)).max(Money::ZERO);
        let minor_unit = 10_i64.pow(rating::AMOUNT_DECIMALS - ledger::places(self.account.currency));
        Ok(Netting {
            opening: self.shown(our_opening - their_opening),
            sales: self.shown(their_opening + received - their_closing),
            purchases: self.shown(our_closing - paid - our_opening),
            payments: self.shown(paid - received),
            closing: self.shown(our_closing - their_closing),
            offset: self.shown(Money(mutual.0 - mutual.0 % minor_unit)),
            awaits_invoice: false,
            customer,
            vendor,
        })
    }
}
