//! Stores and lists billing records. Like payments, they are kept only on disk.

use crate::transaction::record_key;
use crate::{SideHandle, SideTransaction, TableStoreError};
use ledger::BillingRecord;

const BILLING_RECORD_KEY_PREFIX: &[u8] = b"$r";
/// The index from an invoice number to its account and sequence number.
const INVOICE_INDEX_PREFIX: &[u8] = b"$n";

/// Adds a record to the batch.
pub(crate) fn put(tx: &mut SideTransaction<'_>, record: &BillingRecord) -> Result<(), TableStoreError> {
    tx.set(key(&record.account, record.sequence), Some(record))?;
    if let Some(number) = record.number() {
        tx.set(record_key(INVOICE_INDEX_PREFIX, number), Some((&record.account, record.sequence)))?;
    }
    Ok(())
}

/// The start of the keys of an account's records. Account names never contain NUL.
fn prefix(account: &str) -> Vec<u8> {
    [BILLING_RECORD_KEY_PREFIX, account.as_bytes(), b"\0"].concat()
}

fn key(account: &str, sequence: u64) -> Vec<u8> {
    [&prefix(account)[..], &sequence.to_be_bytes()[..]].concat()
}

impl SideHandle {
    /// Folds the billing records of one account or of all, ordered by account and sequence number.
    ///
    /// # Errors
    /// Fails if the records cannot be read.
    pub async fn fold_billing_records<T: Default + Send + 'static>(
        &self,
        account: Option<&str>,
        mut add: impl FnMut(&mut T, BillingRecord) + Send + 'static,
    ) -> Result<T, TableStoreError> {
        let prefix = account.map_or_else(|| BILLING_RECORD_KEY_PREFIX.to_vec(), prefix);
        self.read(move |records| {
            let mut result = T::default();
            records.visit(&prefix, &prefix, |_, record| add(&mut result, record))?;
            Ok(result)
        })
        .await
    }

    /// The billing records of one account or of all, ordered by account and sequence number.
    ///
    /// # Errors
    /// Fails if the records cannot be read.
    pub async fn billing_records(&self, account: Option<&str>) -> Result<Vec<BillingRecord>, TableStoreError> {
        self.fold_billing_records(account, Vec::push).await
    }

    /// The invoice or credit note with this number.
    ///
    /// # Errors
    /// Fails if the record cannot be read.
    pub async fn billing_record(&self, number: &str) -> Result<Option<BillingRecord>, TableStoreError> {
        let index_key = record_key(INVOICE_INDEX_PREFIX, number);
        self.read(move |records| match records.read::<(String, u64)>(&index_key)? {
            Some((account, sequence)) => records.read(&key(&account, sequence)),
            None => Ok(None),
        })
        .await
    }
}
