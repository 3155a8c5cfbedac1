//! The index of voicemail, stored next to the rows. A mailbox begins and ends in the log entry that changes its user.

use super::side_command::SideCommand;
use super::{Replica, ReplicaState};
use crate::Error;
use crate::outcome::Outcome;
use crate::store::{self, Batch, Engine, Family};
use mail_queue::Content;
use mailboxes::{Change, Index, Mailbox, Operation};
use placement::Cluster;
use primitives::clock::Wall;
use schema::{Tables, User};
use std::sync::Arc;

/// The key prefix in [`Family::Cluster`], followed by a user's name.
const MAILBOX_PREFIX: &[u8] = b"$v";
/// The unsent mails of an account at which its messages are no longer mailed.
const MAX_ACCOUNT_MAILS: usize = 1000;

pub(super) fn load(engine: &Engine, revision: u64) -> Result<Index, Error> {
    Ok(Index { revision, mailboxes: store::read_all(engine, MAILBOX_PREFIX)?.into_iter().collect() })
}

impl SideCommand for Change {
    /// No mailbox exists while a member would ignore it.
    fn check_members(&self, _: &Cluster) -> Result<(), Error> {
        Ok(())
    }

    /// Applies a change of a mailbox. The same entry queues the mail of a new message, so no failure separates the two.
    fn apply_to(&self, replica: &Replica, state: &mut ReplicaState, batch: &mut Batch) -> Result<Outcome, Error> {
        let Self { user, since, operation } = self;
        let Some(mut mailbox) = replica.mailbox(user).filter(|it| it.since == *since) else {
            return Ok(Outcome::Nothing);
        };
        let count = mailbox.messages.len();
        mailbox.apply(operation);
        if let Operation::Deliver(envelope, message) = operation
            && mailbox.messages.len() > count
            && !envelope.is_restored
            && let Some(mail) = mail_of(&state.tables, user, &message.id)
            && replica.has_room_for(&mail)
        {
            mail_queue::Change::Enqueue(vec![mail]).apply_to(replica, state, batch)?;
        }
        replica.put_mailbox(state, batch, user, Some(mailbox)).map(|()| Outcome::Nothing)
    }
}

impl Replica {
    /// Creates and deletes the mailboxes of the users that a revision has changed. Another account gets an empty one.
    pub(super) fn follow_mailbox_owners(
        &self,
        state: &mut ReplicaState,
        batch: &mut Batch,
        before: &Tables,
        at: Wall,
    ) -> Result<(), Error> {
        let access = |user: &Arc<User>| Some((user.account.clone(), user.voicemail.as_ref()?.pin.clone()));
        let mut changed = Vec::new();
        before.users().differences(state.tables.users(), |name, was, now| {
            let (was, now) = (was.and_then(access), now.and_then(access));
            changed.extend((was != now).then(|| (name.clone(), was.map(|it| it.0), now.map(|it| it.0))));
        });
        for (user, old_owner, owner) in changed {
            let kept = self.mailbox(&user).filter(|_| old_owner == owner);
            let mut mailbox = owner.map(|_| kept.unwrap_or_else(|| Mailbox::new(state.revision, at)));
            mailbox.iter_mut().for_each(Mailbox::unlock);
            self.put_mailbox(state, batch, &user, mailbox)?;
        }
        self.voicemail.write().revision = state.revision;
        Ok(())
    }

    /// Callers can fill neither the mail queue nor another account's part of it. Their messages stay in the mailbox.
    fn has_room_for(&self, new: &mail_queue::Message) -> bool {
        let queue = self.mail.read();
        let open = || queue.mails.values().filter(|mail| mail.status.is_open());
        let has_room = open().count() < mail_queue::MAX_UNSENT / 2
            && open().filter(|mail| mail.message.account == new.account).count() < MAX_ACCOUNT_MAILS;
        if !has_room {
            metrics::counter!("tandem_queue_full_total", "queue" => "mail").increment(1);
        }
        has_room
    }

    fn mailbox(&self, user: &str) -> Option<Mailbox> {
        self.voicemail.read().mailboxes.get(user).cloned()
    }

    /// Replaces or deletes a mailbox, and withdraws the unsent mails of the messages that it loses.
    fn put_mailbox(
        &self,
        state: &mut ReplicaState,
        batch: &mut Batch,
        user: &str,
        new: Option<Mailbox>,
    ) -> Result<(), Error> {
        let key = [MAILBOX_PREFIX, user.as_bytes()].concat();
        let old = if let Some(new) = &new {
            batch.put(Family::Cluster, key, store::encode(new)?);
            self.voicemail.write().mailboxes.insert(user.to_owned(), new.clone())
        } else {
            batch.delete(Family::Cluster, key);
            self.voicemail.write().mailboxes.remove(user)
        };
        if old.as_ref().map(Mailbox::counts) != new.as_ref().map(Mailbox::counts) {
            self.announce(::messaging::Notice::Mailbox(user.into()));
        }
        let (old, new) = (old.unwrap_or_default(), new.unwrap_or_default());
        if new.messages.len() < old.messages.len() {
            let is_obsolete = |mail: &&mail_queue::Mail| {
                matches!(&mail.message.content, Content::Voicemail { user: of, id } if of == user && new.find(id).is_none())
                    && mail.status.is_open()
            };
            let obsolete: Vec<u64> = self.mail.read().mails.values().filter(is_obsolete).map(|mail| mail.id).collect();
            for id in obsolete {
                mail_queue::Change::Cancel(id).apply_to(self, state, batch)?;
            }
        }
        state.advance_mark(batch)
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
