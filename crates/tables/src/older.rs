//! Compatibility with members of older releases, which ignore ledger changes and know no edits.

use crate::Error;
use placement::Cluster;

/// The first protocol version that supports the ledger.
const LEDGER: u32 = 6;
/// The first protocol version that supports edits and idempotency keys.
const EDITS: u32 = 9;

/// Fails while any member would permanently miss a ledger change.
pub(crate) fn all_keep_the_ledger(cluster: &Cluster) -> Result<(), Error> {
    all_support(cluster, LEDGER, "accounts are not charged")
}

/// Fails while any member could not evaluate an edit as leader, or would forget idempotency keys early.
pub(crate) fn all_know_edits(cluster: &Cluster) -> Result<(), Error> {
    all_support(cluster, EDITS, "single rows and idempotency keys cannot be written")
}

fn all_support(cluster: &Cluster, protocol: u32, what: &str) -> Result<(), Error> {
    let older = cluster.members().values().filter(|member| member.protocol < protocol);
    let older: Vec<&str> = older.map(|member| &*member.name).collect();
    if older.is_empty() {
        return Ok(());
    }
    let names = older.join(", ");
    Err(Error::Older(format!(
        "{what} while some nodes run an older release: {names}; upgrade them, or remove those that are permanently lost"
    )))
}
