//! Compatibility with members of older releases, which ignore ledger changes.

use crate::Error;
use placement::Cluster;

/// The first protocol version that supports the ledger.
const LEDGER: u32 = 6;

/// Fails while any member would permanently miss a ledger change.
pub(crate) fn all_keep_the_ledger(cluster: &Cluster) -> Result<(), Error> {
    let older = cluster.members().values().filter(|member| member.protocol < LEDGER);
    let older: Vec<&str> = older.map(|member| &*member.name).collect();
    if older.is_empty() {
        return Ok(());
    }
    let names = older.join(", ");
    Err(Error::Older(format!(
        "accounts are not charged while some nodes run an older release: {names}; upgrade them, or remove those that are permanently lost"
    )))
}
