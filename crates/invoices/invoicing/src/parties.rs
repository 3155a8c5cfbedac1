//! The seller and the customer of an invoice, and the legal details that it needs from them.

use crate::draft::DraftDocument;
use crate::error::Error;
use crate::invoice::Invoice;
use crate::period::Period;
use crate::snapshot::AccountSnapshot;
use crate::tax::TaxSchedule;
use ledger::credit::{Calendar, Day, Money};
use primitives::clock::Wall;
use schema::{Account, Invoicing, TaxCategory};

pub(crate) struct Parties<'a> {
    pub(crate) customer: &'a Invoicing,
    pub(crate) seller: &'a Invoicing,
    pub(crate) seller_account: &'a Account,
}

impl Parties<'_> {
    pub(crate) const fn schedule(&self) -> TaxSchedule<'_> {
        TaxSchedule { customer: self.customer, seller: self.seller }
    }

    /// The day of issue. It is the seller's, so that the dates of a series never go backwards.
    pub(crate) fn day(&self, now: Wall) -> Day {
        Calendar::of(self.seller_account.timezone.as_deref()).day(now)
    }

    /// What an invoice lacks by Articles 226 and 230 of the VAT Directive, regulation 14 of the UK's VAT Regulations
    /// 1995, and EN 16931.
    fn missing(&self, invoice: &Invoice) -> Vec<String> {
        let (seller, customer, mut missing) = (&*self.seller_account.name, &*invoice.account, Vec::new());
        let has_vat = invoice.seller.country.as_deref() != Some("US");
        let is_in_scope = invoice.taxes.iter().any(|tax| tax.category != TaxCategory::OutsideScope);
        let is_reversed = invoice.taxes.iter().any(|tax| tax.category == TaxCategory::ReverseCharge);
        for (account, party, needs_id) in
            [(seller, &invoice.seller, has_vat && is_in_scope), (customer, &invoice.customer, is_reversed)]
        {
            let keys = [
                ("address", party.address.is_empty()),
                ("country", party.country.is_none()),
                ("tax_id", needs_id && party.tax_id.is_none()),
            ];
            let lacking = keys.into_iter().filter(|(_, is_missing)| *is_missing);
            missing
                .extend(lacking.map(|(key, _)| format!("account {account} has no `{key}` in its [account.invoice]")));
        }
        if has_vat && invoice.taxes.iter().any(|tax| tax.category == TaxCategory::Zero && tax.reason.is_none()) {
            missing.push(format!("account {customer} has no `tax` with a rate, or with the `reason` for 0 %"));
        }
        let (from, to) = (&invoice.currency, self.seller_account.currency.as_str());
        let is_taxed = invoice.taxes.iter().any(|tax| tax.category == TaxCategory::Standard);
        if is_taxed && from != to && invoice.seller_tax.is_none() {
            missing.push(format!("no [[exchange]] rate converts the tax from {from} to {to} on {}", invoice.through));
        }
        missing
    }
}

impl AccountSnapshot<'_> {
    pub(crate) fn parties(&self) -> Result<Parties<'_>, Error> {
        let customer = self.account.invoice.as_deref().ok_or(Error::NoSeller)?;
        let name = customer.seller.as_ref().ok_or(Error::NoSeller)?;
        let seller_account: &Account = self.view.account(name).ok_or_else(|| Error::NoSellerDetails(name.clone()))?;
        let seller = seller_account.invoice.as_deref().ok_or_else(|| Error::NoSellerDetails(name.clone()))?;
        Ok(Parties { customer, seller, seller_account })
    }

    /// The legal details that a draft of this account lacks.
    #[must_use]
    pub fn missing_details(&self, draft: &Invoice) -> Vec<String> {
        self.parties().map(|parties| parties.missing(draft)).unwrap_or_default()
    }

    /// Writes an invoice with today's details of both parties. With a negative total it is a credit note.
    pub(crate) fn write_invoice(&self, period: Period, sheet: &DraftDocument) -> Result<Invoice, Error> {
        let parties = self.parties()?;
        let (today, is_owed) = (parties.day(self.now), sheet.total() >= Money::ZERO);
        let previous = self.history.invoices().rfind(|(it, billed)| billed.period < period && !it.is_credit_note());
        let heading = Invoice {
            kind: if is_owed { Invoice::INVOICE } else { Invoice::CREDIT_NOTE }.to_owned(),
            account: self.account.name.to_string(),
            date: today.to_string(),
            due: is_owed.then(|| Day(today.0.saturating_add_unsigned(parties.customer.due_days)).to_string()),
            from: period.first.to_string(),
            through: period.last.to_string(),
            timezone: self.timezone(),
            seller: parties.seller.into(),
            customer: parties.customer.into(),
            corrects: Vec::from_iter(
                previous.filter(|_| !is_owed).map(|(it, _)| self.history.current(it).number.clone()),
            ),
            ..Invoice::default()
        };
        // The rate is that of the period's last day, on which the tax becomes chargeable. Rates are dated in UTC.
        let (to, at) = (parties.seller_account.currency, Wall(Calendar::of(None).start(period.end()).0 - 1));
        let rate = rating::exchange::rate(self.view.tables(), sheet.currency, to, at).filter(|_| to != sheet.currency);
        let invoice = sheet.fill(heading, rate.map(|rate| (to, rate)));
        let missing = parties.missing(&invoice);
        if parties.seller.require_details && !missing.is_empty() {
            Err(Error::MissingDetails(missing))
        } else {
            Ok(invoice)
        }
    }
}
