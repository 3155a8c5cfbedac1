//! The receipts of API requests, stored next to the rows. They are in no backup.

use crate::transaction::record_key;
use crate::{Error, SideCommand, SideHandle, SideTransaction, StoredRecords, all_support};
use access::receipts::{Receipt, ReceiptChange, Receipts};
use placement::Cluster;

/// The first protocol version that supports the receipts of API requests.
const RECEIPTS_PROTOCOL: u32 = 17;
/// The key prefix of receipts, followed by the number in decimal digits.
const RECEIPT_PREFIX: &[u8] = b"$k";

pub(crate) fn load(records: &dyn StoredRecords) -> Result<Receipts, Error> {
    let mut receipts = Receipts::default();
    for (number, receipt) in records.read_all(RECEIPT_PREFIX)? {
        receipts.insert(number.parse().map_err(|_| records.damaged("a receipt has no number".into()))?, receipt);
    }
    Ok(receipts)
}

impl SideCommand for ReceiptChange {
    type Outcome = ();

    fn check_members(&self, cluster: &Cluster) -> Result<(), Error> {
        all_support(cluster, RECEIPTS_PROTOCOL, "the responses to idempotency keys are not kept")
    }

    fn apply(&self, tx: &mut SideTransaction<'_>) -> Result<Self::Outcome, Error> {
        let mut receipts = tx.state.receipts.write();
        for number in receipts.apply(self) {
            tx.set(record_key(RECEIPT_PREFIX, number), receipts.get(number))?;
        }
        tx.advance_history_hash()
    }
}

impl SideHandle {
    /// This node's copy of the receipt with this [`Receipt::key`].
    #[must_use]
    pub fn receipt(&self, key: &str) -> Option<Receipt> {
        self.state().receipts.read().find(key).cloned()
    }
}
