//! The receipts of API requests, stored next to the rows. They are in no backup.

use super::side_command::SideCommand;
use super::{Replica, ReplicaState};
use crate::Error;
use crate::outcome::Outcome;
use crate::store::{self, Batch, Engine, Family};
use access::receipts::{ReceiptChange, Receipts};
use placement::Cluster;

/// The key prefix of receipts, followed by the number in decimal digits.
const RECEIPT_PREFIX: &[u8] = b"$k";

pub(super) fn load(engine: &Engine) -> Result<Receipts, Error> {
    let mut receipts = Receipts::default();
    for (number, receipt) in store::read_all(engine, RECEIPT_PREFIX)? {
        receipts.insert(number.parse().map_err(|_| engine.broken("a receipt has no number"))?, receipt);
    }
    Ok(receipts)
}

impl SideCommand for ReceiptChange {
    fn check_members(&self, cluster: &Cluster) -> Result<(), Error> {
        crate::compatibility::all_keep_receipts(cluster)
    }

    fn apply_to(&self, replica: &Replica, state: &mut ReplicaState, batch: &mut Batch) -> Result<Outcome, Error> {
        let mut receipts = replica.receipts.write();
        for number in receipts.apply(self) {
            let key = [RECEIPT_PREFIX, number.to_string().as_bytes()].concat();
            match receipts.get(number) {
                Some(receipt) => batch.put(Family::Cluster, key, store::encode(receipt)?),
                None => batch.delete(Family::Cluster, key),
            }
        }
        state.advance_mark(batch).map(|()| Outcome::Nothing)
    }
}
