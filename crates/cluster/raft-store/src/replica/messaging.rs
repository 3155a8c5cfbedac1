//! The messaging state, stored next to the rows.

use super::side_command::SideCommand;
use super::{Replica, ReplicaState};
use crate::Error;
use crate::outcome::Outcome;
use crate::store::{self, Batch, Engine, Family, MESSAGING_PREFIX};
use messaging::{Change, Notice, RecordKey, Store};
use parking_lot::RwLock;
use placement::Cluster;
use tokio::sync::broadcast;

/// How many notices a reader may be behind before it has to check all users.
const NOTICE_CAPACITY: usize = 1_024;

#[derive(Debug)]
pub(crate) struct Messaging {
    pub(crate) store: RwLock<Store>,
    pub(crate) notices: broadcast::Sender<Notice>,
}

impl Messaging {
    pub(super) fn open(engine: &Engine) -> Result<Self, Error> {
        Ok(Self { store: RwLock::new(load(engine)?), notices: broadcast::Sender::new(NOTICE_CAPACITY) })
    }
}

pub(super) fn load(engine: &Engine) -> Result<Store, Error> {
    let mut loaded = Store::default();
    store::read_all(engine, MESSAGING_PREFIX)?.into_iter().for_each(|(_, record)| loaded.insert(record));
    Ok(loaded)
}

impl SideCommand for Change {
    fn check_members(&self, cluster: &Cluster) -> Result<(), Error> {
        crate::compatibility::all_keep_texts(cluster)
    }

    fn apply_to(&self, replica: &Replica, state: &mut ReplicaState, batch: &mut Batch) -> Result<Outcome, Error> {
        let applied = replica.messaging.store.write().apply(self, &state.tables, replica.money.read().books());
        let applied = match applied {
            Ok(applied) => applied,
            Err(refusal) => return Ok(Outcome::Messaging(refusal)),
        };
        if let Some((amount, entry)) = applied.posting {
            replica.post_entry(state, batch, amount, entry)?;
        }
        replica.write_messaging(state, batch, applied.key.as_slice())?;
        applied.notice.into_iter().for_each(|notice| replica.announce(notice));
        Ok(Outcome::Messaging(messaging::Outcome::Done))
    }

    fn changes_balances(&self) -> bool {
        true
    }
}

impl Replica {
    /// Has the phones of a user updated. Call it once the change can be read.
    pub(super) fn announce(&self, notice: Notice) {
        // A node that is starting has no reader yet, and checks all users later.
        let _ = self.messaging.notices.send(notice);
    }

    /// Deletes the texts of users that the tables no longer have.
    pub(super) fn prune_messaging(&self, state: &mut ReplicaState, batch: &mut Batch) -> Result<(), Error> {
        let keys = self.messaging.store.write().prune(&state.tables);
        self.write_messaging(state, batch, &keys)
    }

    fn write_messaging(&self, state: &mut ReplicaState, batch: &mut Batch, keys: &[RecordKey]) -> Result<(), Error> {
        for key in keys {
            let bytes = [MESSAGING_PREFIX, key.to_string().as_bytes()].concat();
            match self.messaging.store.read().record(key) {
                Some(record) => batch.put(Family::Cluster, bytes, store::encode(&record)?),
                None => batch.delete(Family::Cluster, bytes),
            }
        }
        if keys.is_empty() { Ok(()) } else { state.advance_mark(batch) }
    }
}
