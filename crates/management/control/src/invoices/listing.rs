//! Lists invoices with their present status.

use super::{Invoicing, problem, without_lines};
use crate::resellers::{is_reseller, resolve_account_filter};
use api::Problem;
use invoicing::{BillingHistory, Invoice, InvoiceStatus, Settlement};
use ledger::BillingRecord;
use ledger::credit::Calendar;
use std::collections::BTreeMap;

impl Invoicing {
    /// Up to `limit` invoices and credit notes without their lines, newest first, continuing after a number.
    /// Without `account`, the provider gets those that it has issued, and a reseller also those that it has received.
    ///
    /// # Errors
    /// `account` is not the principal's, `after` is unknown, or the records are unreadable.
    pub async fn list(
        &self,
        account: Option<String>,
        status: Option<InvoiceStatus>,
        after: Option<&str>,
        limit: usize,
    ) -> Result<Vec<Invoice>, Problem> {
        let (mut page, mut known) = (Vec::new(), BTreeMap::new());
        for mut invoice in self.newest(account, after, if status.is_some() { usize::MAX } else { limit }).await? {
            if page.len() == limit {
                break;
            }
            if !known.contains_key(&invoice.number) {
                known.extend(self.settlements(&invoice.account).await?);
            }
            invoice.settlement = known.remove(&invoice.number);
            if status.is_none() || status == invoice.settlement.as_ref().map(|it| it.status) {
                page.push(invoice);
            }
        }
        Ok(page)
    }

    /// Whether an invoice is paid by now.
    ///
    /// # Errors
    /// As [`Invoicing::get`].
    pub async fn settlement(&self, number: &str) -> Result<Settlement, Problem> {
        let mut all = self.settlements(&self.record(number).await?.account).await?;
        all.remove(number).ok_or_else(|| Problem::new(500, "a numbered billing record has no invoice"))
    }

    /// It needs neither the account's row nor the CDR store, because invoices outlive both.
    async fn settlements(&self, account: &str) -> Result<BTreeMap<String, Settlement>, Problem> {
        let (view, (records, entries)) = (self.tables.view(), self.past(account).await?);
        let today = Calendar::of(view.account(account).and_then(|it| it.timezone.as_deref())).day(self.now());
        let settle = move || BillingHistory::parse(&records)?.settlements(&entries, today);
        supervise::blocking(settle).await.map_err(|error| problem(&error))
    }

    async fn newest(
        &self,
        account: Option<String>,
        after: Option<&str>,
        limit: usize,
    ) -> Result<Vec<Invoice>, Problem> {
        let view = self.tables.view();
        let viewer = self.principal.account.clone();
        let is_for_all = account.is_none() && (viewer.is_none() || is_reseller(view.tables(), &self.principal));
        let account = if is_for_all { None } else { resolve_account_filter(view.tables(), &self.principal, account)? };
        let resellers =
            if is_for_all { self.tables.ledger().list_resold_accounts(view.tables()) } else { BTreeMap::new() };
        let is_listed = move |account: &str| {
            let reseller = resellers.get(account).map(|name| &**name);
            !is_for_all || reseller == viewer.as_deref() || Some(account) == viewer.as_deref()
        };
        let position = |invoice: &Invoice| (invoice.date.clone(), invoice.number.len(), invoice.number.clone());
        let after = match after {
            Some(number) => Some(position(&self.get(number).await?)),
            None => None,
        };
        let trim = move |page: &mut Vec<Invoice>| {
            page.sort_by_cached_key(|invoice| std::cmp::Reverse(position(invoice)));
            page.truncate(limit);
        };
        let add = move |(page, failure): &mut (Vec<Invoice>, Option<invoicing::Error>), record: BillingRecord| {
            if !is_listed(&record.account) {
                return;
            }
            let invoice = invoicing::invoice_of(&record).map_err(|error| *failure = Some(error)).unwrap_or_default();
            let invoice = invoice.filter(|invoice| after.as_ref().is_none_or(|after| position(invoice) < *after));
            page.extend(invoice.map(without_lines));
            if page.len() / 2 > limit {
                trim(page);
            }
        };
        let (mut page, failure) = self.tables.fold_billing_records(account.as_deref(), add).await?;
        trim(&mut page);
        failure.map_or(Ok(page), |error| Err(problem(&error)))
    }
}
