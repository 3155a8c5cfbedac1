//! Works out which invoices are paid. The result is not stored, so it always agrees with the ledger.

use crate::draft::{round, stored};
use crate::error::Error;
use crate::history::{BilledAmounts, BillingHistory};
use crate::invoice::{Invoice, InvoiceStatus, Settlement};
use crate::snapshot::stands_for_calls;
use ledger::credit::{Day, Money};
use ledger::{EntryKind, LedgerEntry};
use std::collections::BTreeMap;

/// The current invoice of a period, with its total less credit notes and the part of that which is paid.
struct InvoiceDebt<'a> {
    invoice: &'a Invoice,
    owed: Money,
    paid: Money,
}

impl BillingHistory {
    /// Applies each payment to the invoice that its reference names, and all other funds to the oldest debt.
    fn debts(&self, entries: &[LedgerEntry]) -> Result<Vec<InvoiceDebt<'_>>, Error> {
        let Some((first, since)) = self.invoices().next() else { return Ok(Vec::new()) };
        let mut debts = Vec::new();
        for invoice in self.invoices().map(|(invoice, _)| self.current(invoice)) {
            let owed =
                if self.cancellation(invoice).is_some() { Money::ZERO } else { self.remainder(invoice)?.total() };
            debts.push(InvoiceDebt { invoice, owed, paid: Money::ZERO });
        }
        let mut funds = previous_balance((first, since))?;
        for entry in entries.iter().filter(|entry| entry.day >= since.period.first && !stands_for_calls(entry)) {
            let EntryKind::Payment(payment) = &entry.item else { continue };
            funds += payment.amount;
            let reference = payment.reference.to_uppercase();
            let named = self.documents().find(|it| has_word(&reference, &it.number.to_uppercase()));
            if let Some(debt) =
                named.and_then(|it| debts.iter_mut().find(|debt| debt.invoice.number == self.current(it).number))
            {
                debt.paid += payment.amount;
            }
        }
        // An overpayment, or a period with a negative total, adds to the funds.
        for debt in &mut debts {
            debt.paid = debt.paid.max(Money::ZERO).min(debt.owed);
            funds -= debt.paid;
        }
        for debt in &mut debts {
            let more = funds.max(Money::ZERO).min(debt.owed - debt.paid);
            debt.paid += more;
            funds -= more;
        }
        Ok(debts)
    }

    /// What is already paid of the invoice that has no number yet, in whole minor units.
    pub(crate) fn prepaid(&self, entries: &[LedgerEntry]) -> Result<Option<Money>, Error> {
        let Some(draft) = self.debts(entries)?.into_iter().find(|debt| debt.invoice.number.is_empty()) else {
            return Ok(None);
        };
        let paid = round(draft.paid.to_decimal(), stored(&draft.invoice.currency)?);
        Ok(Some(paid).filter(|paid| *paid > Money::ZERO))
    }

    /// The state of each invoice and credit note by its number. `entries` are all those of the account.
    ///
    /// # Errors
    /// A record is unreadable.
    pub fn settlements(&self, entries: &[LedgerEntry], today: Day) -> Result<BTreeMap<String, Settlement>, Error> {
        let debts = self.debts(entries)?;
        let settle = |invoice: &Invoice| {
            let (debt, currency) =
                (debts.iter().find(|debt| debt.invoice.number == invoice.number), stored(&invoice.currency)?);
            let outstanding = debt.map_or(Money::ZERO, |debt| round((debt.owed - debt.paid).to_decimal(), currency));
            let status = if invoice.is_credit_note() {
                InvoiceStatus::Credited
            } else if self.cancellation(invoice).is_some() {
                InvoiceStatus::Cancelled
            } else if outstanding == Money::ZERO {
                InvoiceStatus::Paid
            } else if invoice.due.as_deref().and_then(Day::parse).is_some_and(|due| due < today) {
                InvoiceStatus::Overdue
            } else {
                InvoiceStatus::Open
            };
            let notes = self.documents().filter(|note| note.corrects.contains(&invoice.number));
            let settlement = Settlement {
                status,
                outstanding: ledger::shown(outstanding, Some(currency)),
                credit_notes: notes.map(|note| note.number.clone()).collect(),
                replaced_by: self.replacement(invoice).map(|it| it.number.clone()),
            };
            Ok((invoice.number.clone(), settlement))
        };
        self.documents().map(settle).collect()
    }
}

/// Whether `word` is in `text` with no letter or digit next to it.
fn has_word(text: &str, word: &str) -> bool {
    let stands_alone = |at: usize| {
        !text[..at].ends_with(char::is_alphanumeric) && !text[at + word.len()..].starts_with(char::is_alphanumeric)
    };
    !word.is_empty() && text.match_indices(word).any(|(at, _)| stands_alone(at))
}

/// The exact balance with which an invoice begins.
pub(crate) fn previous_balance((invoice, billed): (&Invoice, &BilledAmounts)) -> Result<Money, Error> {
    let shown = invoice.summary.as_ref().map_or("0", |it| &it.previous_balance);
    billed.previous_balance.map_or_else(|| stored(shown).map(Money::of_charge), Ok)
}
