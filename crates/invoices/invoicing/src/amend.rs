//! Corrects issued invoices with further documents: credit notes, cancellations and replacements.
//!
//! They are computed from the stored lines, so they need no CDRs, and each changes the balance by its total.

use crate::draft::{DraftDocument, DraftLine, prorate, stored};
use crate::error::Error;
use crate::history::{BillingHistory, BillingRecordBody, DailyCallCorrection};
use crate::input;
use crate::invoice::Invoice;
use crate::period::Period;
use crate::rerate::RerateOptions;
use crate::snapshot::AccountSnapshot;
use ledger::credit::{Day, Money};
use ledger::{Change, EntryKind, LedgerEntry};
use schema::{Name, Supply};
use std::collections::BTreeMap;

/// How to correct an invoice.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Amendment {
    /// Refund a part, with the invoice's taxes.
    Credit {
        /// The amount without tax.
        amount: String,
        /// The line whose taxes apply, from 1; by default all in proportion.
        line: Option<usize>,
        /// Identifies the credit within its account. Each is issued once.
        reference: String,
    },
    /// Refund all that is left.
    Cancel,
    /// Cancel unless that is done, and issue the same charges with today's details and taxes.
    Reissue,
}

/// The result of an [`Amendment`].
#[derive(Debug, Default)]
pub struct AmendmentResult {
    /// Its documents. Those that are still to be issued have no number.
    pub documents: Vec<Invoice>,
    /// The changes that issue them, in order.
    pub changes: Vec<Change>,
}

impl AccountSnapshot<'_> {
    /// Corrects an invoice. Repeating it returns the same documents and no changes.
    ///
    /// # Errors
    /// The request is invalid, or the document cannot be corrected in this way.
    pub fn amend(
        &self,
        number: &str,
        amendment: &Amendment,
        reason: &str,
        token: &str,
    ) -> Result<AmendmentResult, Error> {
        let reason = input::text("reason", reason)?;
        let invoice = self.history.documents().find(|it| it.number == number && !it.is_credit_note());
        let invoice = invoice.ok_or_else(|| Error::NotAnInvoice(number.to_owned()))?;
        let body = BillingRecordBody { token: token.to_owned(), ..BillingRecordBody::default() };
        let mut writer = AmendmentWriter::new(self);
        if let Amendment::Credit { amount, line, reference } = amendment {
            let body = BillingRecordBody { reference: Some(input::text("reference", reference)?), ..body };
            writer.credit(invoice, (input::amount(amount, 1, self.account.currency)?, *line), &reason, body)?;
        } else {
            writer.cancel(invoice, reason, body.clone())?;
            if *amendment == Amendment::Reissue {
                writer.replace(invoice, body)?;
            }
        }
        Ok(writer.amended)
    }

    /// A credit note if the customer has been invoiced too much, and otherwise an adjustment for the next invoice.
    pub(crate) fn post_rerating(
        &self,
        options: &RerateOptions,
        difference: Money,
        rerated: Vec<DailyCallCorrection>,
    ) -> Result<(&'static str, Change), Error> {
        let reason = format!("Re-rating of the calls of {}: {}", options.period, options.reason);
        let (mut corrected, mut lines) = (Vec::new(), Vec::new());
        for (original, billed) in self.history.invoices() {
            let mut parts = BTreeMap::<(Period, Option<Supply>), Money>::new();
            for day in rerated.iter().filter(|it| billed.period.contains(it.day)) {
                *parts.entry((billed.split.around(billed.period, day.day), day.supply)).or_default() += day.amount;
            }
            let invoice = self.history.current(original);
            corrected.extend((!parts.is_empty()).then_some(invoice));
            for ((days, supply), amount) in parts {
                let is_affected = |line: &DraftLine| {
                    line.text.kind == "calls" && line.class.days == days && Some(line.class.supply) == supply
                };
                let shares = shares(&self.uncancelled(invoice)?, invoice, is_affected, ("adjustment", &reason), amount);
                lines.extend(shares.into_iter().map(|line| DraftLine { batch: corrected.len(), ..line }));
            }
        }
        let body = BillingRecordBody { rerated, token: options.token.clone(), ..BillingRecordBody::default() };
        if difference < Money::ZERO && body.rerated.iter().all(|it| self.history.covering(it.day).is_some()) {
            let (mut writer, sheet) =
                (AmendmentWriter::new(self), DraftDocument { currency: self.account.currency, lines });
            writer.credit_note(&corrected, options.period, &sheet, None, body)?;
            return Ok((Invoice::CREDIT_NOTE, writer.amended.changes.remove(0)));
        }
        // It is dated with its last call, so that the invoice for those calls has it if that is still to come.
        let is_open = |day: &Day| self.first_day() <= Some(*day) && self.history.closed_through() < Some(*day);
        let day = body.rerated.last().map(|it| it.day).filter(is_open).unwrap_or(self.today());
        let (id, item) = (format!("rerating-{}", self.history.sequence()), EntryKind::Adjustment { reason });
        let (book, amount) = (self.side.book_name(&self.account.name), Money::ZERO - difference);
        let entry = LedgerEntry { account: book.clone(), day, id, at: Some(self.now.0), amount, item };
        Ok(("adjustment", self.history.append(&book, None, &body, vec![entry])))
    }

    /// What is left of an invoice that is not cancelled.
    fn uncancelled(&self, invoice: &Invoice) -> Result<DraftDocument, Error> {
        match self.history.cancellation(invoice) {
            Some(_) => Err(Error::Cancelled(invoice.number.clone())),
            None => self.history.remainder(invoice),
        }
    }
}

/// Lines that correct an invoice by `amount`, taxed like its affected lines in proportion, or like all if none is.
fn shares(
    sheet: &DraftDocument,
    invoice: &Invoice,
    is_affected: impl Fn(&DraftLine) -> bool,
    (kind, reason): (&str, &str),
    amount: Money,
) -> Vec<DraftLine> {
    let is_any = sheet.lines.iter().any(&is_affected);
    let lines: Vec<&DraftLine> = sheet.lines.iter().filter(|line| !is_any || is_affected(line)).collect();
    let is_alike =
        |one: &DraftLine, other: &DraftLine| one.taxes == other.taxes && one.class.supply == other.class.supply;
    let weights = lines.iter().filter_map(|line| Some((lines.iter().position(|it| is_alike(it, line))?, line.exact)));
    let line = |(at, share): (usize, Money)| {
        let class = lines.get(at)?.class;
        let text = if class.supply == Supply::Fees {
            format!("{reason} (monthly fees)")
        } else if class.supply == Supply::OneOff {
            format!("{reason} (one-off charges)")
        } else {
            class.describe(reason)
        };
        let mut line = DraftLine::new(kind, text, class, share);
        (line.taxes, line.text.corrects) = (lines[at].taxes.clone(), Some(invoice.number.clone()));
        Some(line)
    };
    prorate(amount, sheet.currency, weights, 0).into_iter().filter_map(line).collect()
}

fn period_of(invoice: &Invoice) -> Result<Period, Error> {
    stored(&format!("{}..{}", invoice.from, invoice.through))
}

/// Writes documents that follow each other.
struct AmendmentWriter<'a> {
    billing: &'a AccountSnapshot<'a>,
    /// The account's history with the documents so far.
    history: BillingHistory,
    amended: AmendmentResult,
}

impl<'a> AmendmentWriter<'a> {
    fn new(billing: &'a AccountSnapshot<'a>) -> Self {
        Self { billing, history: billing.history.clone(), amended: AmendmentResult::default() }
    }

    fn credit(
        &mut self,
        invoice: &Invoice,
        (amount, line): (Money, Option<usize>),
        reason: &str,
        body: BillingRecordBody,
    ) -> Result<(), Error> {
        let (billing, number, net) = (self.billing, &invoice.number, Money::ZERO - amount);
        if let Some(reference) = &body.reference
            && let Some(known) = billing.history.referenced(reference)
        {
            let same = known.invoice.clone().filter(|it| it.corrects.contains(number) && it.net == billing.shown(net));
            self.amended.documents.push(same.ok_or_else(|| Error::ReferenceInUse(reference.clone()))?);
            return Ok(());
        }
        let mut sheet = billing.uncancelled(invoice)?;
        let mut most = sheet.net();
        if let Some(line) = line {
            let count = invoice.lines.len();
            if !(1..=count).contains(&line) {
                return Err(Error::Invalid("line", format!("{number} has the lines 1 to {count}")));
            }
            let chosen = sheet.lines[line - 1].clone();
            // No more tax may be refunded than is left.
            sheet.lines.retain(|it| it.taxes == chosen.taxes);
            most = most.min(sheet.net()).min(chosen.exact);
            sheet.lines = vec![chosen];
        }
        if amount <= Money::ZERO || amount > most {
            let most = billing.shown(most.max(Money::ZERO));
            let what = format!("the amount must be above 0 and at most {most}, which is left to credit without tax");
            return Err(Error::Invalid("amount", what));
        }
        sheet.lines = shares(&sheet, invoice, |_| true, ("credit", reason), net);
        self.credit_note(&[invoice], period_of(invoice)?, &sheet, None, body)
    }

    fn cancel(&mut self, invoice: &Invoice, reason: String, body: BillingRecordBody) -> Result<(), Error> {
        if let Some(note) = self.history.cancellation(invoice) {
            self.amended.documents.push(note.clone());
            return Ok(());
        }
        let mut sheet = self.history.remainder(invoice)?;
        for line in &mut sheet.lines {
            (line.exact, line.text.corrects) = (Money::ZERO - line.exact, Some(invoice.number.clone()));
        }
        let body = BillingRecordBody { cancels: Some(invoice.number.clone()), ..body };
        self.credit_note(&[invoice], period_of(invoice)?, &sheet, Some(reason), body)
    }

    fn replace(&mut self, invoice: &Invoice, body: BillingRecordBody) -> Result<(), Error> {
        if let Some(replacement) = self.history.replacement(invoice) {
            self.amended.documents.push(replacement.clone());
            return Ok(());
        }
        let (billing, period) = (self.billing, period_of(invoice)?);
        let (parties, DraftDocument { currency, mut lines }) = (billing.parties()?, self.history.remainder(invoice)?);
        lines.iter_mut().for_each(|line| line.text.corrects = None);
        let sheet = DraftDocument::taxed(currency, lines, &parties.schedule());
        let (replaces, timezone) = (Some(invoice.number.clone()), invoice.timezone.clone());
        let mut new = Invoice { replaces, timezone, ..billing.write_invoice(period, &sheet)? };
        let reissued = self.history.covering(period.last).map(|(_, billed)| billed.clone());
        let body = BillingRecordBody { invoice: Some(new.clone()), reissued, ..body };
        new.prepaid = self.history.with(&body).prepaid(&billing.entries)?.map(|paid| billing.shown(paid));
        self.issue(new, parties.seller.series.clone(), &sheet, body)
    }

    /// Issues a credit note between the parties of the corrected invoices, at their exchange rate.
    fn credit_note(
        &mut self,
        corrected: &[&Invoice],
        period: Period,
        sheet: &DraftDocument,
        reason: Option<String>,
        body: BillingRecordBody,
    ) -> Result<(), Error> {
        let terms = |it: &Invoice| {
            let rate = it.seller_tax.as_ref().map(|tax| tax.rate.clone());
            ([&it.seller.name, &it.customer.name, &it.currency].map(String::clone), rate)
        };
        let original = corrected.first().filter(|first| corrected.iter().all(|other| terms(other) == terms(first)));
        let (billing, original) = (self.billing, *original.ok_or(Error::MixedTerms)?);
        if original.currency != sheet.currency.as_str() {
            return Err(Error::OtherCurrency);
        }
        let parties = billing.parties().ok();
        let heading = Invoice {
            kind: Invoice::CREDIT_NOTE.to_owned(),
            account: original.account.clone(),
            date: parties.as_ref().map_or(billing.today(), |parties| parties.day(billing.now)).to_string(),
            from: period.first.to_string(),
            through: period.last.to_string(),
            timezone: original.timezone.clone(),
            seller: original.seller.clone(),
            customer: original.customer.clone(),
            corrects: corrected.iter().map(|invoice| invoice.number.clone()).collect(),
            reason,
            ..Invoice::default()
        };
        let series = match parties.filter(|parties| *parties.seller.name == *original.seller.name) {
            Some(parties) => parties.seller.series.clone(),
            None => original.number.rsplit_once('-').unwrap_or_default().0.into(),
        };
        let exchange = match &original.seller_tax {
            Some(tax) => Some((stored(&tax.currency)?, stored(&tax.rate)?)),
            None => None,
        };
        self.issue(sheet.fill(heading, exchange), series, sheet, body)
    }

    fn issue(
        &mut self,
        document: Invoice,
        series: Name,
        sheet: &DraftDocument,
        body: BillingRecordBody,
    ) -> Result<(), Error> {
        let (account, when) = (self.billing.account, (self.billing.today(), self.billing.now.0));
        if sheet.currency != account.currency {
            return Err(Error::OtherCurrency);
        }
        let entries = sheet.entries(&account.name, self.history.sequence(), when, Money::ZERO - sheet.exact());
        let body = BillingRecordBody { invoice: Some(document.clone()), ..body };
        self.amended.changes.push(self.history.append(&account.name, Some(series), &body, entries));
        self.amended.documents.push(document);
        self.history = self.history.with(&body);
        Ok(())
    }
}
