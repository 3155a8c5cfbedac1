//! The replicated state next to the tables: balances, API tokens, logins, fraud incidents, mail, voicemail, texts, API
//! receipts and outages. It is outside the revision history, so no rollback or document changes it.
//!
//! Pure crates hold the rules of each subject. This crate stores their state, and joins what must happen in one log
//! entry, such as an invoice and its mail. `raft-store` replicates the commands without interpreting them.

mod access_backup;
mod any_command;
mod commands;
mod handle;
pub mod json_fields;
mod ledger_backup;
mod lifecycle;
mod outcome;
pub mod size;
mod transaction;

pub use access_backup::AccessBackup;
pub use any_command::{AnySideCommand, ListedCommand};
pub use handle::{RecordsReader, SideHandle, SideReplicator};
pub use ledger_backup::LedgerBackup;
pub use lifecycle::is_secret;
pub use outcome::SideOutcome;
pub use transaction::{RecordVisitor, SideEffects, SideTransaction, StoredRecords, history_hash};

use parking_lot::RwLock;
use placement::Cluster;
use schema::revision::TableStoreError;
use tokio::sync::{broadcast, watch};

/// One node's copy of the state. A committed change counts as soon as it is applied, even before it is on this disk.
#[derive(Debug)]
pub struct SideState {
    ledger: RwLock<ledger::Ledger>,
    tokens: RwLock<access::tokens::Tokens>,
    logins: RwLock<access::logins::LoginStore>,
    receipts: RwLock<access::receipts::IdempotencyReceipts>,
    fraud: RwLock<fraud::IncidentAndHistoryStore>,
    mail: RwLock<mail_queue::Queue>,
    voicemail: RwLock<mailboxes::VoicemailIndex>,
    messaging: RwLock<messaging::Store>,
    availability: RwLock<availability::SpanLog>,
    ledger_changes: watch::Sender<u64>,
    notices: broadcast::Sender<messaging::PhoneUpdateNotice>,
}

/// A change with a log entry of its own. It is applied again if its reply is lost, so a repetition must be harmless.
pub trait SideCommand {
    /// What the requester gets back.
    type Outcome;

    /// Fails with [`TableStoreError::Older`] while a member runs a release that would ignore the change.
    fn check_members(&self, cluster: &Cluster) -> Result<(), TableStoreError>;

    /// Fails if the change is too large for a log entry.
    fn check_size(&self) -> Result<(), TableStoreError> {
        Ok(())
    }

    /// Whether it reads [`StoredRecords`], so that the writes of earlier entries must be there first.
    fn reads_records(&self) -> bool {
        false
    }

    /// Applies the change, identically on every node. An error is a failure of the store, not a refusal.
    fn apply(&self, tx: &mut SideTransaction<'_>) -> Result<Self::Outcome, TableStoreError>;
}

/// Fails with [`TableStoreError::Older`], which begins with `what`, while a member speaks a protocol before this one.
pub fn all_support(cluster: &Cluster, protocol: u32, what: &str) -> Result<(), TableStoreError> {
    let older = cluster.members().values().filter(|member| member.protocol < protocol);
    let older: Vec<&str> = older.map(|member| &*member.name).collect();
    if older.is_empty() {
        return Ok(());
    }
    let names = older.join(", ");
    Err(TableStoreError::Older(format!(
        "{what} while some nodes run an older release: {names}; upgrade them, or remove those that are permanently lost"
    )))
}
