//! The index of voicemail, stored next to the rows. A mailbox begins and ends in the log entry that changes its user.

use crate::transaction::record_key;
use crate::{SideCommand, SideHandle, SideTransaction, StoredRecords, TableStoreError};
use mail_queue::Content;
use mailboxes::{Change, Mailbox, Operation, VoicemailIndex};
use parking_lot::RwLockReadGuard;
use placement::Cluster;
use primitives::clock::Wall;
use schema::{Tables, User};
use std::sync::Arc;

/// The key prefix, followed by a user's name.
const MAILBOX_PREFIX: &[u8] = b"$v";
/// The unsent mails of an account at which its messages are no longer mailed.
const MAX_UNSENT_MAILS_PER_ACCOUNT: usize = 1000;

pub(crate) fn load(records: &dyn StoredRecords, revision: u64) -> Result<VoicemailIndex, TableStoreError> {
    Ok(VoicemailIndex { revision, mailboxes: records.read_all(MAILBOX_PREFIX)?.into_iter().collect() })
}

impl SideCommand for Change {
    type Outcome = ();

    /// No mailbox exists while a member would ignore it.
    fn check_members(&self, _: &Cluster) -> Result<(), TableStoreError> {
        Ok(())
    }

    /// Applies a change of a mailbox. The same entry queues the mail of a new message, so no failure separates the two.
    fn apply(&self, tx: &mut SideTransaction<'_>) -> Result<Self::Outcome, TableStoreError> {
        let Self { user, since, operation } = self;
        let Some(mut mailbox) = tx.mailbox(user).filter(|it| it.since == *since) else {
            return Ok(());
        };
        let count = mailbox.messages.len();
        mailbox.apply(operation);
        if let Operation::Deliver(envelope, message) = operation
            && mailbox.messages.len() > count
            && !envelope.is_restored
            && let Some(mail) = mail_of(tx.tables, user, &message.id)
            && tx.has_room_for(&mail)
        {
            mail_queue::Change::Enqueue(vec![mail]).apply(tx)?;
        }
        tx.put_mailbox(user, Some(mailbox))
    }
}

impl SideTransaction<'_> {
    /// Creates and deletes the mailboxes of the users that a revision has changed. Another account gets an empty one.
    pub(crate) fn follow_mailbox_owners(
        &mut self,
        before: &Tables,
        revision: u64,
        at: Wall,
    ) -> Result<(), TableStoreError> {
        let access = |user: &Arc<User>| Some((user.account.clone(), user.voicemail.as_ref()?.pin.clone()));
        let mut changed = Vec::new();
        before.users().differences(self.tables.users(), |name, was, now| {
            let (was, now) = (was.and_then(access), now.and_then(access));
            changed.extend((was != now).then(|| (name.clone(), was.map(|it| it.0), now.map(|it| it.0))));
        });
        for (user, old_owner, owner) in changed {
            let kept = self.mailbox(&user).filter(|_| old_owner == owner);
            let mut mailbox = owner.map(|_| kept.unwrap_or_else(|| Mailbox::new(revision, at)));
            mailbox.iter_mut().for_each(Mailbox::unlock);
            self.put_mailbox(&user, mailbox)?;
        }
        self.state.voicemail.write().revision = revision;
        Ok(())
    }

    /// Callers can fill neither the mail queue nor another account's part of it. Their messages stay in the mailbox.
    fn has_room_for(&self, new: &mail_queue::Message) -> bool {
        let queue = self.state.mail.read();
        let open = || queue.mails.values().filter(|mail| mail.status.is_open());
        let has_room = open().count() < mail_queue::MAX_UNSENT / 2
            && open().filter(|mail| mail.message.account == new.account).count() < MAX_UNSENT_MAILS_PER_ACCOUNT;
        if !has_room {
            metrics::counter!("tandem_queue_full_total", "queue" => "mail").increment(1);
        }
        has_room
    }

    fn mailbox(&self, user: &str) -> Option<Mailbox> {
        self.state.voicemail.read().mailboxes.get(user).cloned()
    }

    /// Replaces or deletes a mailbox, and withdraws the unsent mails of the messages that it loses.
    fn put_mailbox(&mut self, user: &str, new: Option<Mailbox>) -> Result<(), TableStoreError> {
        self.set(record_key(MAILBOX_PREFIX, user), new.as_ref())?;
        let old = match &new {
            Some(new) => self.state.voicemail.write().mailboxes.insert(user.to_owned(), new.clone()),
            None => self.state.voicemail.write().mailboxes.remove(user),
        };
        if old.as_ref().map(Mailbox::counts) != new.as_ref().map(Mailbox::counts) {
            self.announce(messaging::PhoneUpdateNotice::Mailbox(user.into()));
        }
        let (old, new) = (old.unwrap_or_default(), new.unwrap_or_default());
        if new.messages.len() < old.messages.len() {
            let is_obsolete = |mail: &&mail_queue::Mail| {
                matches!(&mail.message.content, Content::Voicemail { user: of, id } if of == user && new.find(id).is_none())
                    && mail.status.is_open()
            };
            let obsolete: Vec<u64> =
                self.state.mail.read().mails.values().filter(is_obsolete).map(|mail| mail.id).collect();
            for id in obsolete {
                mail_queue::Change::Cancel(id).apply(self)?;
            }
        }
        self.advance_history_hash()
    }
}

fn mail_of(tables: &Tables, user: &str, id: &str) -> Option<mail_queue::Message> {
    let row = tables.users().get(user).filter(|_| !tables.mailers().is_empty())?;
    Some(mail_queue::Message {
        key: format!("voicemail {id}"),
        to: row.voicemail.as_ref()?.email.as_deref()?.to_owned(),
        account: row.account.as_deref().map(str::to_owned),
        content: Content::Voicemail { user: user.to_owned(), id: id.to_owned() },
    })
}

impl SideHandle {
    /// Read-locks this node's copy of the mailboxes. Hold it briefly and never across an await.
    pub fn voicemail(&self) -> RwLockReadGuard<'_, VoicemailIndex> {
        self.state().voicemail.read()
    }

    /// A copy of a user's mailbox, if it has one.
    #[must_use]
    pub fn mailbox(&self, user: &str) -> Option<Mailbox> {
        self.voicemail().mailboxes.get(user).cloned()
    }

    /// The numbers of a user's new and heard messages; `None` if it has no mailbox.
    #[must_use]
    pub fn voicemail_counts(&self, user: &str) -> Option<(u32, u32)> {
        self.voicemail().mailboxes.get(user).map(Mailbox::counts)
    }

    /// Changes the mailbox that revision `since` created, from any node. On return, [`SideHandle::voicemail`] reflects
    /// it.
    ///
    /// # Errors
    /// [`TableStoreError::NoQuorum`], [`TableStoreError::Write`]: the change may still be applied, and can be repeated.
    pub async fn change_mailbox(&self, user: &str, since: u64, operation: Operation) -> Result<(), TableStoreError> {
        self.submit(Change { user: user.to_owned(), since, operation }).await
    }
}
