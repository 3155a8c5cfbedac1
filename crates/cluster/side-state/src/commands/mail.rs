//! The mail queue, stored next to the rows. It is in no backup, so a restored cluster sends nothing again.

use crate::transaction::record_key;
use crate::{SideCommand, SideHandle, SideTransaction, StoredRecords, TableStoreError, all_support};
use ledger::BillingRecord;
use mail_queue::{Change, ChangeOutcome, Content, Mail, Message, Queue};
use parking_lot::RwLockReadGuard;
use placement::Cluster;

/// The first protocol version that supports the mail queue.
const MAIL_QUEUE_MIN_PROTOCOL: u32 = 15;
/// The key prefix of mails, followed by the ID in decimal digits. Their text may be confidential.
pub(crate) const MAIL_PREFIX: &[u8] = b"$q";

pub(crate) fn load(records: &dyn StoredRecords) -> Result<Queue, TableStoreError> {
    Ok(Queue { mails: records.read_all::<Mail>(MAIL_PREFIX)?.into_iter().map(|(_, mail)| (mail.id, mail)).collect() })
}

impl SideCommand for Change {
    type Outcome = ChangeOutcome;

    fn check_members(&self, cluster: &Cluster) -> Result<(), TableStoreError> {
        all_support(cluster, MAIL_QUEUE_MIN_PROTOCOL, "mail cannot be sent")
    }

    fn apply(&self, tx: &mut SideTransaction<'_>) -> Result<Self::Outcome, TableStoreError> {
        let mut queue = tx.state.mail.write();
        let (outcome, changed) = queue.apply(self);
        write(&queue, &changed, tx)?;
        Ok(outcome)
    }
}

impl SideTransaction<'_> {
    /// Queues a new invoice or credit note in the log entry that issues it, so that no failure can separate the two.
    pub(crate) fn mail_invoice(&mut self, record: &BillingRecord) -> Result<(), TableStoreError> {
        let is_wanted = self.tables.mailers().values().any(|mailer| mailer.send_invoices);
        let account = self.tables.accounts().get(&*record.account).filter(|_| is_wanted);
        let Some((account, number)) = account.zip(record.number()) else { return Ok(()) };
        let messages = account.email.iter().map(|to| Message {
            key: format!("invoice {number}"),
            to: to.to_string(),
            account: Some(account.name.to_string()),
            content: Content::Invoice(number.clone()),
        });
        let mut queue = self.state.mail.write();
        let ids: Vec<u64> = messages.map(|message| queue.push(message)).collect();
        write(&queue, &ids, self)
    }
}

fn write(queue: &Queue, ids: &[u64], tx: &mut SideTransaction<'_>) -> Result<(), TableStoreError> {
    for id in ids {
        tx.set(record_key(MAIL_PREFIX, id), queue.mails.get(id))?;
    }
    if ids.is_empty() { Ok(()) } else { tx.advance_history_hash() }
}

impl SideHandle {
    /// Read-locks this node's copy of the mail queue. Hold it briefly and never across an await.
    pub fn mail(&self) -> RwLockReadGuard<'_, Queue> {
        self.state().mail.read()
    }
}
