//! The mail queue, stored next to the rows. It is in no backup, so a restored cluster sends nothing again.

use super::side_command::SideCommand;
use super::{Replica, ReplicaState};
use crate::Error;
use crate::outcome::Outcome;
use crate::store::{self, Batch, Engine, Family, MAIL_PREFIX};
use ledger::BillingRecord;
use mail_queue::{Change, Content, Mail, Message, Queue};
use placement::Cluster;

pub(super) fn load(engine: &Engine) -> Result<Queue, Error> {
    Ok(Queue {
        mails: store::read_all::<Mail>(engine, MAIL_PREFIX)?.into_iter().map(|(_, mail)| (mail.id, mail)).collect(),
    })
}

impl SideCommand for Change {
    fn check_members(&self, cluster: &Cluster) -> Result<(), Error> {
        crate::compatibility::all_keep_mail(cluster)
    }

    fn apply_to(&self, replica: &Replica, state: &mut ReplicaState, batch: &mut Batch) -> Result<Outcome, Error> {
        let mut queue = replica.mail.write();
        let (outcome, changed) = queue.apply(self);
        write(&queue, &changed, state, batch)?;
        Ok(Outcome::Mail(outcome))
    }
}

impl Replica {
    /// Queues a new invoice or credit note in the log entry that issues it, so that no failure can separate the two.
    pub(super) fn mail_invoice(
        &self,
        state: &mut ReplicaState,
        batch: &mut Batch,
        record: &BillingRecord,
    ) -> Result<(), Error> {
        let is_wanted = state.tables.mailers().values().any(|mailer| mailer.send_invoices);
        let account = state.tables.accounts().get(&*record.account).filter(|_| is_wanted);
        let Some((account, number)) = account.zip(record.number()) else { return Ok(()) };
        let messages = account.email.iter().map(|to| Message {
            key: format!("invoice {number}"),
            to: to.to_string(),
            account: Some(account.name.to_string()),
            content: Content::Invoice(number.clone()),
        });
        let mut queue = self.mail.write();
        let ids: Vec<u64> = messages.map(|message| queue.push(message)).collect();
        write(&queue, &ids, state, batch)
    }
}

fn write(queue: &Queue, ids: &[u64], state: &mut ReplicaState, batch: &mut Batch) -> Result<(), Error> {
    for id in ids {
        let key = [MAIL_PREFIX, id.to_string().as_bytes()].concat();
        match queue.mails.get(id) {
            Some(mail) => batch.put(Family::Cluster, key, store::encode(mail)?),
            None => batch.delete(Family::Cluster, key),
        }
    }
    if ids.is_empty() { Ok(()) } else { state.advance_mark(batch) }
}
