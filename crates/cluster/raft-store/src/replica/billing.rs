//! Stores and lists billing records. Like payments, they are kept only on disk.

use super::Replica;
use crate::Error;
use crate::store::{self, Batch, Family};
use ledger::BillingRecord;

const RECORD_PREFIX: &[u8] = b"$r";
/// The index from an invoice number to its account and sequence number.
const INVOICE_INDEX_PREFIX: &[u8] = b"$n";

/// Adds a record to the batch.
pub(super) fn put(batch: &mut Batch, record: &BillingRecord) -> Result<(), Error> {
    batch.put(Family::Cluster, key(&record.account, record.sequence), store::encode(record)?);
    if let Some(number) = record.number() {
        let place = store::encode(&(&record.account, record.sequence))?;
        batch.put(Family::Cluster, [INVOICE_INDEX_PREFIX, number.as_bytes()].concat(), place);
    }
    Ok(())
}

/// The start of the keys of an account's records. Account names never contain NUL.
fn prefix(account: &str) -> Vec<u8> {
    [RECORD_PREFIX, account.as_bytes(), b"\0"].concat()
}

fn key(account: &str, sequence: u64) -> Vec<u8> {
    [&prefix(account)[..], &sequence.to_be_bytes()[..]].concat()
}

impl Replica {
    /// Passes the records of one account or of all to `take`, ordered by account and sequence number.
    pub(crate) fn billing_records(
        &self,
        account: Option<&str>,
        mut take: impl FnMut(BillingRecord),
    ) -> Result<(), Error> {
        let prefix = account.map_or_else(|| RECORD_PREFIX.to_vec(), prefix);
        self.engine.scan(Family::Cluster, &prefix, |key, value| {
            if !key.starts_with(&prefix) {
                return Ok(false);
            }
            let record = serde_json::from_slice(value);
            take(record.map_err(|error| self.engine.broken(format!("a billing record: {error}")))?);
            Ok(true)
        })?;
        Ok(())
    }

    /// The invoice or credit note with this number.
    pub(crate) fn billing_record(&self, number: &str) -> Result<Option<BillingRecord>, Error> {
        let place: Option<(String, u64)> =
            store::read(&self.engine, Family::Cluster, &[INVOICE_INDEX_PREFIX, number.as_bytes()].concat())?;
        let Some((account, sequence)) = place else { return Ok(None) };
        store::read(&self.engine, Family::Cluster, &key(&account, sequence))
    }
}
