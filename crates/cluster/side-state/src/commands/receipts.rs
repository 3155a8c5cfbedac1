//! The receipts of API requests, stored next to the rows. They are in no backup.

use crate::transaction::record_key;
use crate::{SideCommand, SideHandle, SideTransaction, StoredRecords, TableStoreError, all_support};
use access::receipts::{IdempotencyReceipt, IdempotencyReceipts, ReceiptChange};
use placement::Cluster;

/// The first protocol version that supports the receipts of API requests.
const API_RECEIPTS_MIN_PROTOCOL: u32 = 17;
/// The key prefix of receipts, followed by the number in decimal digits.
const API_RECEIPT_KEY_PREFIX: &[u8] = b"$k";

pub(crate) fn load(records: &dyn StoredRecords) -> Result<IdempotencyReceipts, TableStoreError> {
    let mut receipts = IdempotencyReceipts::default();
    for (number, receipt) in records.read_all(API_RECEIPT_KEY_PREFIX)? {
        receipts.insert(number.parse().map_err(|_| records.damaged("a receipt has no number".into()))?, receipt);
    }
    Ok(receipts)
}

impl SideCommand for ReceiptChange {
    type Outcome = ();

    fn check_members(&self, cluster: &Cluster) -> Result<(), TableStoreError> {
        all_support(cluster, API_RECEIPTS_MIN_PROTOCOL, "the responses to idempotency keys are not kept")
    }

    fn apply(&self, tx: &mut SideTransaction<'_>) -> Result<Self::Outcome, TableStoreError> {
        let mut receipts = tx.state.receipts.write();
        for number in receipts.apply(self) {
            tx.set(record_key(API_RECEIPT_KEY_PREFIX, number), receipts.get(number))?;
        }
        tx.advance_history_hash()
    }
}

impl SideHandle {
    /// This node's copy of the receipt with this [`IdempotencyReceipt::key`].
    #[must_use]
    pub fn receipt(&self, key: &str) -> Option<IdempotencyReceipt> {
        self.state().receipts.read().find(key).cloned()
    }
}
