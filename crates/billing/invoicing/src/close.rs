//! Closes a period by writing its invoice.

use crate::calls::Usage;
use crate::error::Error;
use crate::history::{Billed, Body, EntryKey};
use crate::invoice::{AccountSummary, Invoice, Lines};
use crate::period::Period;
use crate::snapshot::Billing;
use ledger::credit::{Day, Money};
use ledger::{Change, Item, LedgerEntry};
use primitives::clock::Wall;
use schema::Invoicing;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Range;

/// The most destinations with a line of their own. The cheaper ones share one line.
const MAX_DESTINATIONS: usize = 200;
/// For how many days after its end a closed period is checked for late CDRs.
const LATE_DAYS: i32 = 92;

/// The result of a request to close a period.
#[derive(Debug)]
pub enum Closing {
    /// This invoice already covers the period's last day.
    Closed(Box<Invoice>),
    /// There is nothing to invoice, so the period stays open.
    Empty,
    /// The invoice, still without a number, and the change that issues it.
    Draft(Box<Invoice>, Box<Change>),
}

/// The entries that an invoice takes up.
#[derive(Default)]
struct Taken {
    entries: Vec<(EntryKey, Money)>,
    payments: Money,
    credit_notes: Money,
}

impl Billing<'_> {
    /// The invoicing details of the account and of its seller.
    pub(crate) fn parties(&self) -> Result<(&Invoicing, &Invoicing), Error> {
        let customer = self.account.invoice.as_deref().ok_or(Error::NoSeller)?;
        let name = customer.seller.as_ref().ok_or(Error::NoSeller)?;
        let seller = self.view.account(name).and_then(|seller| seller.invoice.as_deref());
        Ok((customer, seller.ok_or_else(|| Error::NoSellerDetails(name.clone()))?))
    }

    /// Writes the invoice up to the end of `period`. It begins where the previous invoice ended, and only the first one
    /// begins with `period`. `token` names the requester.
    ///
    /// # Errors
    /// The period is not over or not completely stored, or the account is not set up for invoices.
    pub fn close(&self, mut period: Period, token: &str) -> Result<Closing, Error> {
        if let Some((invoice, _)) = self.history.invoices().find(|(_, billed)| billed.period.last >= period.last) {
            return Ok(Closing::Closed(Box::new(invoice.clone())));
        }
        let (customer, seller) = self.parties()?;
        let (previous, mut span) = (self.history.invoices().last().map(|(_, billed)| billed), self.span(period));
        if let Some(previous) = previous {
            (period.first, span) = (previous.period.end(), previous.span.end..span.end.max(previous.span.end));
        }
        if span.end > self.now {
            return Err(Error::NotOver(period.last));
        }
        if span.end > self.store.complete_until()? {
            return Err(Error::Incomplete);
        }
        let mut lines = Lines::new(self.account.currency, customer.tax_percent);
        let calls = self.add_calls(&span, &mut lines)?;
        let late = self.add_late_calls(period.first, &mut lines)?;
        let mut taken = self.add_entries(period, &mut lines);
        if lines.is_empty() {
            return Ok(Closing::Empty);
        }
        let posted = lines.entries(&self.account.name, self.history.sequence(), (period.last, self.now.0), Money::ZERO);
        taken.entries.extend(posted.iter().map(|entry| (key_of(entry), entry.amount)));
        let opening = previous.map_or_else(|| self.balance_at(period.first), |billed| Ok(billed.closing_balance))?;
        let closing_balance = self.balance_at(period.end())? + ledger::total(&posted);
        let summary = AccountSummary {
            previous_balance: self.shown(opening),
            payments: self.shown(taken.payments),
            credit_notes: self.shown(taken.credit_notes),
            not_itemised: self.shown(closing_balance - (opening + taken.payments + taken.credit_notes - lines.total())),
            closing_balance: self.shown(closing_balance),
        };
        let invoice = lines.fill(Invoice {
            kind: "invoice".to_owned(),
            account: self.account.name.to_string(),
            date: self.today().to_string(),
            due: Some(Day(self.today().0.saturating_add_unsigned(customer.due_days)).to_string()),
            from: period.first.to_string(),
            through: period.last.to_string(),
            timezone: self.timezone(),
            seller: seller.into(),
            customer: customer.into(),
            tax_name: customer.tax_name.to_string(),
            summary: Some(summary),
            ..Invoice::default()
        });
        let billed = Some(Billed { period, span, calls, late, entries: taken.entries, closing_balance });
        let body = Body { invoice: Some(invoice.clone()), billed, rerated: Vec::new(), token: token.to_owned() };
        let change = self.history.append(&self.account.name, Some(seller.series.clone()), &body, posted);
        Ok(Closing::Draft(Box::new(invoice), Box::new(change)))
    }

    /// Adds a line per destination, and returns their sum.
    fn add_calls(&self, span: &Range<Wall>, lines: &mut Lines) -> Result<Usage, Error> {
        let (mut sum, mut by_label) = (Usage::default(), BTreeMap::<String, Usage>::new());
        self.calls().scan(span, |_, charge, usage| {
            *by_label.entry(charge.label()).or_default() += usage;
            sum += usage;
            Ok::<_, Error>(())
        })?;
        let mut groups: Vec<_> = by_label.into_iter().collect();
        groups.sort_by_key(|(_, usage)| Reverse(usage.amount));
        let mut rest = sum;
        for (label, usage) in groups.into_iter().take(MAX_DESTINATIONS) {
            add_usage(lines, "calls", label, usage);
            rest = rest - usage;
        }
        if rest.calls > 0 {
            add_usage(lines, "calls", "Calls to other destinations".to_owned(), rest);
        }
        Ok(sum)
    }

    /// Adds a line for each recently closed period that has more calls now than have been invoiced.
    fn add_late_calls(&self, first: Day, lines: &mut Lines) -> Result<Vec<(Period, Usage)>, Error> {
        let mut late = Vec::new();
        for (_, closed) in self.history.invoices().filter(|(_, billed)| billed.period.last.0 + LATE_DAYS >= first.0) {
            let invoiced = self.history.invoices().flat_map(|(_, billed)| &billed.late);
            let invoiced = invoiced.filter(|(period, _)| *period == closed.period);
            let more =
                invoiced.fold(self.calls().total(&closed.span)? - closed.calls, |more, (_, usage)| more - *usage);
            // CDRs that have expired since are no reason for a refund.
            if more.calls > 0 && more.amount >= Money::ZERO {
                add_usage(lines, "late_calls", format!("Calls of {}, recorded late", closed.period), more);
                late.push((closed.period, more));
            }
        }
        Ok(late)
    }

    /// Takes up whatever the entries from the first invoice to the end of `period` have beyond earlier invoices.
    fn add_entries(&self, period: Period, lines: &mut Lines) -> Taken {
        let mut invoiced = BTreeMap::<&EntryKey, Money>::new();
        for (key, amount) in self.history.invoices().flat_map(|(_, billed)| &billed.entries) {
            *invoiced.entry(key).or_default() += *amount;
        }
        let first = self.history.invoices().next().map_or(period.first, |(_, billed)| billed.period.first);
        let (mut taken, mut bundles) = (Taken::default(), BTreeMap::<&str, Money>::new());
        for entry in self.listed().filter(|entry| (first..=period.last).contains(&entry.day)) {
            let key = key_of(entry);
            let amount = entry.amount - invoiced.get(&key).copied().unwrap_or_default();
            if amount == Money::ZERO {
                continue;
            }
            taken.entries.push((key, amount));
            match &entry.item {
                Item::Payment(_) => taken.payments += amount,
                Item::Invoice { .. } => taken.credit_notes += amount,
                Item::Bundle { name, .. } => *bundles.entry(name).or_default() += amount,
                Item::Adjustment { reason } => {
                    lines.add("adjustment", reason.clone(), Money::ZERO - amount);
                }
                Item::Fee { name, price, quantity, .. } => {
                    let days = Period { first: entry.day, last: Day(entry.day.month().end.0 - 1) };
                    let description = format!("{name}: {quantity} × {} per month, {days}", self.shown(*price));
                    lines.add("fee", description, Money::ZERO - amount);
                }
            }
        }
        for (name, credit) in bundles {
            lines.add("bundle", format!("Included minutes: {name}"), Money::ZERO - credit);
        }
        taken
    }
}

fn add_usage(lines: &mut Lines, kind: &str, description: String, usage: Usage) {
    let line = lines.add(kind, description, usage.amount);
    (line.calls, line.billed_seconds) = (Some(usage.calls), Some(usage.seconds));
}

fn key_of(entry: &LedgerEntry) -> EntryKey {
    ((!matches!(entry.item, Item::Payment(_))).then_some(entry.day), entry.id.clone())
}
