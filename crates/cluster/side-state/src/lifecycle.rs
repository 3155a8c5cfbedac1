//! How the state is loaded, and how it follows the tables and the members.

use crate::commands::{availability, fraud, logins, mail, messaging, money, receipts, tokens, voicemail};
use crate::{SideState, SideTransaction, StoredRecords, TableStoreError};
use memchr::memmem;
use primitives::clock::Wall;
use routing::View;
use schema::Tables;
use tokio::sync::{broadcast, watch};

/// How many notices a reader may be behind before it has to check all users.
const MESSAGING_NOTICE_CAPACITY: usize = 1_024;

impl SideState {
    /// Checks that a change of the tables agrees with what the ledger has recorded.
    ///
    /// # Errors
    /// Returns each account whose reseller can no longer change.
    pub fn check_tables(&self, before: &schema::Tables, after: &schema::Tables) -> Result<(), Vec<schema::Error>> {
        self.ledger.read().check_reseller_changes(before, after)
    }

    /// Reads the state of a store whose tables are at `revision`. Fails if a record is unreadable.
    pub fn load(records: &dyn StoredRecords, revision: u64) -> Result<Self, TableStoreError> {
        Ok(Self {
            ledger: money::load(records)?.into(),
            voicemail: voicemail::load(records, revision)?.into(),
            tokens: tokens::load(records)?.into(),
            logins: logins::load(records)?.into(),
            receipts: receipts::load(records)?.into(),
            fraud: fraud::load(records)?.into(),
            mail: mail::load(records)?.into(),
            messaging: messaging::load(records)?.into(),
            availability: availability::load(records)?.into(),
            ledger_changes: watch::Sender::new(0),
            notices: broadcast::Sender::new(MESSAGING_NOTICE_CAPACITY),
        })
    }

    /// Reads the state again after the store was reopened or replaced.
    pub fn reload(&self, records: &dyn StoredRecords, revision: u64) -> Result<(), TableStoreError> {
        let new = Self::load(records, revision)?;
        *self.tokens.write() = new.tokens.into_inner();
        *self.logins.write() = new.logins.into_inner();
        *self.receipts.write() = new.receipts.into_inner();
        *self.fraud.write() = new.fraud.into_inner();
        *self.mail.write() = new.mail.into_inner();
        *self.messaging.write() = new.messaging.into_inner();
        *self.availability.write() = new.availability.into_inner();
        *self.voicemail.write() = new.voicemail.into_inner();
        let mut ledger = self.ledger.write();
        let old = std::mem::replace(&mut *ledger, new.ledger.into_inner());
        ledger.keep_tax_reserves(old);
        self.wake_readers();
        Ok(())
    }

    /// Wakes the watchers of the ledger, after a change of it or of the tables, which hold its terms.
    pub fn wake_readers(&self) {
        self.ledger_changes.send_modify(|changes| *changes += 1);
    }

    /// Adds what calls need besides the tables: the fraud blocks.
    #[must_use]
    pub fn add_to_view(&self, view: View) -> View {
        view.with_blocks(self.fraud.read().blocks())
    }

    /// Whether [`Self::add_to_view`] would change nothing.
    #[must_use]
    pub fn is_in_view(&self, view: &View) -> bool {
        *view.blocks() == self.fraud.read().blocks()
    }

    /// Fails with [`TableStoreError::Membership`] if a joining node's release would ignore credentials or blocks that
    /// exist.
    pub fn check_joining(&self, node: &placement::Member) -> Result<(), TableStoreError> {
        tokens::check_joining(&self.tokens.read(), node)?;
        logins::check_joining(&self.logins.read(), node)?;
        fraud::check_joining(&self.fraud.read().blocks(), node)
    }

    /// Warnings about the state that a change of the tables would abandon.
    #[must_use]
    pub fn losses(&self, before: &Tables, after: &Tables) -> Vec<String> {
        money::balance_losses(before, after, &self.ledger.read())
    }
}

impl SideTransaction<'_> {
    /// Follows a revision that was made `at` a time. If it deleted rows, `deleted_by` names its author's token.
    pub fn after_revision(
        &mut self,
        before: &Tables,
        revision: u64,
        at: Wall,
        deleted_by: Option<&str>,
    ) -> Result<(), TableStoreError> {
        self.effects.wakes_readers = true;
        self.follow_mailbox_owners(before, revision, at)?;
        let Some(by) = deleted_by else { return Ok(()) };
        self.revoke_orphans(&access::tokens::ChangeStamp { at, by: by.to_owned() })?;
        self.delete_orphaned_logins()
    }

    /// Follows the last revision of a log entry.
    pub fn after_last_revision(&mut self) -> Result<(), TableStoreError> {
        self.prune_messaging()
    }
}

/// Whether a record must be encrypted on disk.
#[must_use]
pub fn is_secret(key: &[u8], value: &[u8]) -> bool {
    key.starts_with(messaging::MESSAGING_PREFIX)
        || key.starts_with(logins::LOGIN_PREFIX)
        || key.starts_with(mail::MAIL_PREFIX) && has_body(value)
}

/// Whether a stored mail still has its text. Other mails stay readable if a release without mail changes the key.
fn has_body(mail: &[u8]) -> bool {
    memmem::find(mail, br#""body":"#).is_some() && memmem::find(mail, br#""body":"""#).is_none()
}
