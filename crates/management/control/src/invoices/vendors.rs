//! The books of vendors. They reveal costs, so only staff may read them.

use super::{Invoicing, MAX_BILLING_ATTEMPTS, contended, parse};
use api::Problem;
use invoicing::{AccountSnapshot, BalanceSide, Netting, Period, VendorStatement};

impl Invoicing {
    /// Whether an account has a vendor balance.
    pub fn is_vendor(&self, account: &str) -> bool {
        self.tables.ledger().vendor_book(account).is_some()
    }

    /// An account's statement as a vendor, compared with the amount that it has `invoiced`.
    ///
    /// # Errors
    /// 403 for a customer. The account, period or amount is invalid, or the CDR store is unavailable.
    pub async fn vendor_statement(
        &self,
        account: &str,
        period: &str,
        invoiced: Option<String>,
    ) -> Result<VendorStatement, Problem> {
        self.principal.require_staff("a vendor statement")?;
        let period = parse(period)?;
        self.compute_on(BalanceSide::Vendor, account, move |billing| {
            billing.vendor_statement(period, invoiced.as_deref())
        })
        .await
    }

    /// A vendor's closed statements without their destinations, the newest first.
    ///
    /// # Errors
    /// As [`Self::vendor_statement`].
    pub async fn vendor_periods(&self, account: &str) -> Result<Vec<VendorStatement>, Problem> {
        self.principal.require_staff("a vendor statement")?;
        let list = |billing: &AccountSnapshot<'_>| {
            let all = billing.history.vendor_periods().rev().map(|(period, _)| billing.vendor_statement(*period, None));
            all.map(|statement| Ok(VendorStatement { destinations: Vec::new(), ..statement? })).collect()
        };
        self.compute_on(BalanceSide::Vendor, account, list).await
    }

    /// The netting statement of a partner that both buys and sells.
    ///
    /// # Errors
    /// As [`Self::vendor_statement`].
    pub async fn netting(&self, account: &str, period: &str) -> Result<Netting, Problem> {
        self.principal.require_staff("a netting statement")?;
        let (customer, period) = (self.statement(account, period).await?, parse(period)?);
        let is_open = move |billing: &AccountSnapshot<'_>| {
            let has_seller = billing.account.invoice.as_ref().is_some_and(|it| it.seller.is_some());
            Ok(has_seller && billing.history.closed_through() < Some(period.last))
        };
        let awaits_invoice = self.compute(account, is_open).await?;
        Ok(Netting {
            awaits_invoice,
            ..self.compute_on(BalanceSide::Vendor, account, move |billing| billing.netting(period, customer)).await?
        })
    }

    /// Closes a vendor's period, unless it is closed.
    pub(super) async fn close_vendor_period(&self, account: &str, period: Period) -> Result<(), Problem> {
        for _ in 0..MAX_BILLING_ATTEMPTS {
            let token = self.principal.token.clone();
            let close = move |billing: &AccountSnapshot<'_>| billing.close_vendor_period(period, &token);
            let Some(change) = self.compute_on(BalanceSide::Vendor, account, close).await? else { return Ok(()) };
            if self.commit(&BalanceSide::Vendor.book_name(account), change).await?.is_some() {
                tracing::info!(%account, %period, "invoices: closed a vendor's period");
                return Ok(());
            }
        }
        Err(contended())
    }
}
