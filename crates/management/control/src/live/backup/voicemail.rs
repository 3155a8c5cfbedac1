//! Backs up and restores the mailboxes.

use super::{BackupWorker, failure};
use backups::{Backup, Voicemail};
use mailboxes::{AudioDisposition, Message, Operation, RecordingDestination};
use recordings::StoredObject;
use std::io;
use std::sync::Arc;

impl BackupWorker {
    pub(in crate::live) fn voicemail(&self) -> Vec<Voicemail<'_>> {
        let (tables, mut all) = (&self.control.parts.tables, Vec::new());
        let (cluster, users) = (tables.cluster(), Vec::from_iter(tables.voicemail().mailboxes.keys().cloned()));
        for user in users {
            let mailbox = tables.mailbox(&user).unwrap_or_default();
            for message in mailbox.recordings() {
                let envelope = RecordingDestination {
                    user: user.clone(),
                    is_greeting: mailbox.greeting.as_ref() == Some(message),
                    is_restored: true,
                    received: message.received,
                    caller: message.caller.clone(),
                    ..RecordingDestination::default()
                };
                let (user, wanted) = (user.clone(), message.clone());
                let read = Box::new(move || self.read_voicemail(&user, wanted.clone()));
                all.push(Voicemail {
                    envelope: mailbox.address(&cluster.id, envelope),
                    message: message.clone(),
                    read,
                });
            }
        }
        all
    }

    fn read_voicemail(&self, user: &str, message: Message) -> io::Result<Vec<StoredObject>> {
        let control = Arc::clone(&self.control);
        if control.parts.tables.mailbox(user).is_none_or(|mailbox| mailbox.find(&message.id).is_none()) {
            return Ok(Vec::new());
        }
        self.wait(async move { control.read_voicemail(&message).await })?.map_err(failure)
    }

    /// Restores what has been neither deleted, erased nor expired. It goes to the mailbox that it came from, or to one
    /// that existed when `revision` restored the backup's tables. A later one of that name has another owner.
    pub(in crate::live) fn restore_voicemail(&self, backup: &Backup<'_>, revision: u64) -> io::Result<()> {
        self.jobs.progress("restoring voicemail".to_owned());
        let (tables, mut homeless) = (&self.control.parts.tables, 0);
        let result = backup.voicemail(|envelope, message, audio| {
            let envelope = match tables.mailbox(&envelope.user) {
                Some(mailbox) if (mailbox.since, mailbox.created) == (envelope.since, envelope.created) => {
                    RecordingDestination { cluster: tables.cluster().id.clone(), ..envelope }
                }
                Some(mailbox) if mailbox.since <= revision => mailbox.address(&tables.cluster().id, envelope),
                Some(_) | None => {
                    homeless += 1;
                    return Ok(());
                }
            };
            let is_deleted = tables.voicemail().fate(&message.id, &envelope) == AudioDisposition::Deleted;
            if is_deleted || (!envelope.is_greeting && self.control.voicemail_expiry()(&envelope.user, &message)) {
                return Ok(());
            }
            let control = Arc::clone(&self.control);
            self.wait(async move {
                control.store_voicemail(&message.id, &envelope, audio).await?;
                let operation = Operation::Deliver(envelope.clone(), message);
                control.parts.tables.change_mailbox(&envelope.user, envelope.since, operation).await.map_err(failure)
            })?
        });
        if homeless > 0 {
            self.jobs.warn(format!("{homeless} voicemail recordings are left out, because their mailboxes are gone"));
        }
        result
    }
}
