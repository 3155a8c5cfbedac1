//! The handle's queries for invoices, credit notes and re-ratings.

use super::Handle;
use crate::Error;
use crate::blocking::blocking;
use ledger::BillingRecord;
use std::sync::Arc;

impl Handle {
    /// Folds the billing records of one account or of all, ordered by account and sequence number.
    ///
    /// # Errors
    /// Fails if the records cannot be read.
    pub async fn fold_billing_records<T: Default + Send + 'static>(
        &self,
        account: Option<&str>,
        mut add: impl FnMut(&mut T, BillingRecord) + Send + 'static,
    ) -> Result<T, Error> {
        let (replica, account) = (Arc::clone(&self.shared.core.replica), account.map(str::to_owned));
        let read = move || {
            let mut result = T::default();
            replica.billing_records(account.as_deref(), |record| add(&mut result, record))?;
            Ok(result)
        };
        blocking(&self.shared.core.replica, read).await
    }

    /// The billing records of one account or of all, ordered by account and sequence number.
    ///
    /// # Errors
    /// Fails if the records cannot be read.
    pub async fn billing_records(&self, account: Option<&str>) -> Result<Vec<BillingRecord>, Error> {
        self.fold_billing_records(account, Vec::push).await
    }

    /// The invoice or credit note with this number.
    ///
    /// # Errors
    /// Fails if the record cannot be read.
    pub async fn billing_record(&self, number: &str) -> Result<Option<BillingRecord>, Error> {
        let (replica, number) = (Arc::clone(&self.shared.core.replica), number.to_owned());
        blocking(&self.shared.core.replica, move || replica.billing_record(&number)).await
    }
}
