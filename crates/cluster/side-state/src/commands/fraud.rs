//! Fraud incidents and account histories, stored next to the rows. They are in no revision, export or backup, so
//! applying or rolling back the tables never lifts a block.

use crate::transaction::record_key;
use crate::{SideCommand, SideHandle, SideTransaction, StoredRecords, TableStoreError, all_support};
use fraud::{ChangeOutcome, Incident, IncidentAndHistoryStore, StoreChange, StoreRecordKey};
use parking_lot::RwLockReadGuard;
use placement::{Cluster, Member};
use schema::Name;

/// The first protocol version that supports fraud control.
const FRAUD_MIN_PROTOCOL: u32 = 10;
/// The first protocol version that distinguishes the fraud limits of one destination group.
const FRAUD_THRESHOLDS_MIN_PROTOCOL: u32 = 12;
/// The key prefix of incidents, followed by the ID in decimal digits.
const FRAUD_INCIDENT_KEY_PREFIX: &[u8] = b"$i";
/// The key prefix of histories, followed by the account's name.
const FRAUD_HISTORY_KEY_PREFIX: &[u8] = b"$h";

pub(crate) fn load(records: &dyn StoredRecords) -> Result<IncidentAndHistoryStore, TableStoreError> {
    let incidents = records
        .read_all::<Incident>(FRAUD_INCIDENT_KEY_PREFIX)?
        .into_iter()
        .map(|(_, incident)| (incident.id, incident));
    let histories =
        records.read_all(FRAUD_HISTORY_KEY_PREFIX)?.into_iter().map(|(name, history)| (Name::from(name), history));
    Ok(IncidentAndHistoryStore { incidents: incidents.collect(), histories: histories.collect() })
}

impl SideCommand for StoreChange {
    type Outcome = ChangeOutcome;

    fn check_members(&self, cluster: &Cluster) -> Result<(), TableStoreError> {
        all_support(cluster, FRAUD_MIN_PROTOCOL, "fraud incidents cannot be recorded")
    }

    fn apply(&self, tx: &mut SideTransaction<'_>) -> Result<Self::Outcome, TableStoreError> {
        let mut fraud = tx.state.fraud.write();
        let (outcome, keys) = fraud.apply(self);
        for key in keys {
            match key {
                StoreRecordKey::Incident(id) => {
                    tx.set(record_key(FRAUD_INCIDENT_KEY_PREFIX, id), fraud.incidents.get(&id))?
                }
                StoreRecordKey::History(name) => {
                    tx.set(record_key(FRAUD_HISTORY_KEY_PREFIX, &name), fraud.histories.get(&name))?
                }
            }
        }
        tx.effects.changes_view = true;
        tx.advance_history_hash()?;
        Ok(outcome)
    }
}

impl SideHandle {
    /// Read-locks this node's copy of the incidents and histories. Hold it briefly and never across an await.
    pub fn fraud(&self) -> RwLockReadGuard<'_, IncidentAndHistoryStore> {
        self.state().fraud.read()
    }

    /// As [`Self::submit`], but drops a finding's threshold while any member would ignore it, so that all members open
    /// the same incidents.
    pub async fn change_fraud(&self, mut change: StoreChange) -> Result<ChangeOutcome, TableStoreError> {
        if let StoreChange::Detect { finding, .. } = &mut change
            && self.0.cluster().members().values().any(|member| member.protocol < FRAUD_THRESHOLDS_MIN_PROTOCOL)
        {
            finding.threshold = None;
        }
        self.submit(change).await
    }
}

/// Rejects a joining node whose release would ignore the active fraud blocks.
pub(crate) fn check_joining(blocks: &fraud::BlockingIncidentIndex, node: &Member) -> Result<(), TableStoreError> {
    if blocks.is_empty() || node.protocol >= FRAUD_MIN_PROTOCOL {
        return Ok(());
    }
    Err(TableStoreError::Membership(format!(
        "node {} runs a release without fraud control, but calls are blocked; upgrade the node, or undo the incidents \
         that `tandem fraud` lists",
        node.name
    )))
}
