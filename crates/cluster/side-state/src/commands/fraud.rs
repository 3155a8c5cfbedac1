//! Fraud incidents and account histories, stored next to the rows. They are in no revision, export or backup, so
//! applying or rolling back the tables never lifts a block.

use crate::transaction::record_key;
use crate::{Error, SideCommand, SideHandle, SideTransaction, StoredRecords, all_support};
use fraud::{Change, ChangeOutcome, Incident, RecordKey, Store};
use parking_lot::RwLockReadGuard;
use placement::{Cluster, Member};
use schema::Name;

/// The first protocol version that supports fraud control.
const FRAUD_PROTOCOL: u32 = 10;
/// The first protocol version that distinguishes the fraud limits of one destination group.
const FRAUD_THRESHOLDS_PROTOCOL: u32 = 12;
/// The key prefix of incidents, followed by the ID in decimal digits.
const INCIDENT_PREFIX: &[u8] = b"$i";
/// The key prefix of histories, followed by the account's name.
const HISTORY_PREFIX: &[u8] = b"$h";

pub(crate) fn load(records: &dyn StoredRecords) -> Result<Store, Error> {
    let incidents =
        records.read_all::<Incident>(INCIDENT_PREFIX)?.into_iter().map(|(_, incident)| (incident.id, incident));
    let histories = records.read_all(HISTORY_PREFIX)?.into_iter().map(|(name, history)| (Name::from(name), history));
    Ok(Store { incidents: incidents.collect(), histories: histories.collect() })
}

impl SideCommand for Change {
    type Outcome = ChangeOutcome;

    fn check_members(&self, cluster: &Cluster) -> Result<(), Error> {
        all_support(cluster, FRAUD_PROTOCOL, "fraud incidents cannot be recorded")
    }

    fn apply(&self, tx: &mut SideTransaction<'_>) -> Result<Self::Outcome, Error> {
        let mut fraud = tx.state.fraud.write();
        let (outcome, keys) = fraud.apply(self);
        for key in keys {
            match key {
                RecordKey::Incident(id) => tx.set(record_key(INCIDENT_PREFIX, id), fraud.incidents.get(&id))?,
                RecordKey::History(name) => tx.set(record_key(HISTORY_PREFIX, &name), fraud.histories.get(&name))?,
            }
        }
        tx.effects.changes_view = true;
        tx.advance_history_hash()?;
        Ok(outcome)
    }
}

impl SideHandle {
    /// Read-locks this node's copy of the incidents and histories. Hold it briefly and never across an await.
    pub fn fraud(&self) -> RwLockReadGuard<'_, Store> {
        self.state().fraud.read()
    }

    /// As [`Self::submit`], but drops a finding's threshold while any member would ignore it, so that all members open
    /// the same incidents.
    pub async fn change_fraud(&self, mut change: Change) -> Result<ChangeOutcome, Error> {
        if let Change::Detect { finding, .. } = &mut change
            && self.0.cluster().members().values().any(|member| member.protocol < FRAUD_THRESHOLDS_PROTOCOL)
        {
            finding.threshold = None;
        }
        self.submit(change).await
    }
}

/// Rejects a joining node whose release would ignore the active fraud blocks.
pub(crate) fn check_joining(blocks: &fraud::BlockIndex, node: &Member) -> Result<(), Error> {
    if blocks.is_empty() || node.protocol >= FRAUD_PROTOCOL {
        return Ok(());
    }
    Err(Error::Membership(format!(
        "node {} runs a release without fraud control, but calls are blocked; upgrade the node, or undo the incidents \
         that `tandem fraud` lists",
        node.name
    )))
}
