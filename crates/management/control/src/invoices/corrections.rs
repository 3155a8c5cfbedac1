//! Posts one-off charges, credit notes, cancellations and replacements. Repeating a request has no further effect.

use super::{Invoicing, MAX_BILLING_ATTEMPTS, contended, shortcomings};
use api::{AmendedInvoice, Charged, Problem};
use invoicing::{AccountSnapshot, Amendment, AmendmentResult, OneOffCharge};

impl Invoicing {
    /// Charges an account once, or in a dry run only checks the request.
    ///
    /// # Errors
    /// 404 for an unknown account, 422 for an invalid request, 409 if its reference belongs to something else.
    pub async fn charge(&self, account: &str, request: &OneOffCharge, dry_run: bool) -> Result<Charged, Problem> {
        self.require_seller_of(account)?;
        for _ in 0..MAX_BILLING_ATTEMPTS {
            let (request, token) = (request.clone(), self.principal.token.clone());
            let job = move |billing: &AccountSnapshot<'_>| {
                let (entry, change) = billing.charge(&request, &token)?;
                Ok((crate::billing::ledger_entries::entry(&entry, Some(billing.account.currency)), change))
            };
            let (entry, change) = self.compute(account, job).await?;
            let Some(change) = change else { return Ok(Charged { entry, known: true }) };
            if dry_run || self.commit(account, change).await?.is_some() {
                return Ok(Charged { entry, known: false });
            }
        }
        Err(contended())
    }

    /// Corrects an invoice, or in a dry run returns the drafts.
    ///
    /// # Errors
    /// 404 for an unknown invoice, 422 for an invalid request, 409 if the document cannot be corrected in this way. A
    /// reissue that loses its quorum may leave the invoice cancelled; repeating it then issues the replacement.
    pub async fn amend(
        &self,
        number: &str,
        amendment: &Amendment,
        reason: &str,
        dry_run: bool,
    ) -> Result<AmendedInvoice, Problem> {
        let (account, mut result) = (self.record(number).await?.account, AmendedInvoice::default());
        self.require_seller_of(&account)?;
        // The round after the last commit finds nothing to do, and returns the documents with their numbers.
        for _ in 0..=MAX_BILLING_ATTEMPTS {
            let [number, reason, token] = [number, reason, &self.principal.token].map(str::to_owned);
            let amendment = amendment.clone();
            let job = move |billing: &AccountSnapshot<'_>| {
                let amended = billing.amend(&number, &amendment, &reason, &token)?;
                let replacement = amended.documents.iter().find(|it| it.replaces.is_some());
                Ok((replacement.map(|it| shortcomings(billing, it)).unwrap_or_default(), amended))
            };
            let (warnings, AmendmentResult { documents, changes }) = self.compute(&account, job).await?;
            if dry_run || changes.is_empty() {
                return Ok(AmendedInvoice { documents, warnings, ..result });
            }
            for change in changes {
                if self.commit(&account, change).await?.is_none() {
                    break;
                }
                result.issued = true;
            }
        }
        Err(contended())
    }
}
