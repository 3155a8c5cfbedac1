//! The calls' side of the interface to replication.

use super::Calls;
use super::message::CallMessage;
use super::slot::CallSlot;
use crate::cluster::Cluster;
use crate::replication::host::{ReplicatedCall, ReplicationHost, SharedCall};
use crate::replication::{CallReplicaTracker, CallReplication};
use crate::transport::DispatchMode;
use call::CallId;
use primitives::clock::{Instant, Now};
use std::sync::Arc;

impl ReplicationHost for Arc<Calls> {
    fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    fn records(&self) -> &cdr_log::Handle {
        &self.effects.records
    }

    fn replication(&self) -> &CallReplication {
        &self.replication
    }

    fn partition_count(&self) -> usize {
        self.directory.partition_count()
    }

    fn list_partition(&self, index: usize) -> Vec<(CallId, SharedCall)> {
        self.directory.list_partition(index).into_iter().map(|(id, call)| (id, call.slot as SharedCall)).collect()
    }

    fn resume_call(&self, call: CallId, is_inline: bool) {
        let Some(entry) = self.directory.find_call(call) else { return };
        if is_inline {
            entry.deliver_message(self, call, CallMessage::Kept, DispatchMode::Inline);
        } else if let Some(actor) = entry.actor() {
            actor.cast(CallMessage::Kept);
        }
    }

    fn on_new_incarnation(&self) {
        self.takeover.forget_postponed();
    }

    fn on_call_in_doubt(&self) {
        self.takeover.mark_reclaim_due();
    }
}

impl ReplicatedCall for CallSlot {
    fn lock_replica(&self, work: &mut dyn FnMut(&mut CallReplicaTracker)) {
        self.with_replica_tracker(work);
    }

    fn latest_checkpoint(&self, now: Now) -> Option<(bytes::Bytes, Instant)> {
        self.restorable_checkpoint(now)
    }

    fn is_in_doubt(&self, incarnation: u64) -> bool {
        self.is_of_former_incarnation(incarnation) || self.ownership().is_in_doubt()
    }

    fn drop_cached_checkpoint(&self, now: Instant) {
        self.drop_cached_checkpoint(now);
    }
}
