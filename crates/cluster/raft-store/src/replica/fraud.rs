//! Fraud incidents and account histories, stored next to the rows. They are in no revision, export or backup, so
//! applying or rolling back the tables never lifts a block.

use super::side_command::SideCommand;
use super::{Replica, ReplicaState};
use crate::Error;
use crate::outcome::Outcome;
use crate::store::{self, Batch, Engine, Family};
use fraud::{Change, Incident, RecordKey, Store};
use placement::Cluster;
use schema::Name;

/// The key prefix of incidents in [`Family::Cluster`], followed by the ID in decimal digits.
const INCIDENT_PREFIX: &[u8] = b"$i";
/// The key prefix of histories in [`Family::Cluster`], followed by the account's name.
const HISTORY_PREFIX: &[u8] = b"$h";

pub(super) fn load(engine: &Engine) -> Result<Store, Error> {
    let incidents =
        store::read_all::<Incident>(engine, INCIDENT_PREFIX)?.into_iter().map(|(_, incident)| (incident.id, incident));
    let histories =
        store::read_all(engine, HISTORY_PREFIX)?.into_iter().map(|(name, history)| (Name::from(name), history));
    Ok(Store { incidents: incidents.collect(), histories: histories.collect() })
}

impl SideCommand for Change {
    fn check_members(&self, cluster: &Cluster) -> Result<(), Error> {
        crate::compatibility::all_keep_incidents(cluster)
    }

    fn apply_to(&self, replica: &Replica, state: &mut ReplicaState, batch: &mut Batch) -> Result<Outcome, Error> {
        let mut fraud = replica.fraud.write();
        let (outcome, keys) = fraud.apply(self);
        for key in keys {
            let (key, value) = match key {
                RecordKey::Incident(id) => {
                    ([INCIDENT_PREFIX, id.to_string().as_bytes()].concat(), fraud.incidents.get(&id).map(store::encode))
                }
                RecordKey::History(name) => {
                    ([HISTORY_PREFIX, name.as_bytes()].concat(), fraud.histories.get(&name).map(store::encode))
                }
            };
            match value.transpose()? {
                Some(value) => batch.put(Family::Cluster, key, value),
                None => batch.delete(Family::Cluster, key),
            }
        }
        state.advance_mark(batch)?;
        Ok(Outcome::Fraud(outcome))
    }

    fn changes_blocks(&self) -> bool {
        true
    }
}
