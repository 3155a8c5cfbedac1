//! All that replication needs from this node's calls and from takeover.

use super::{CallReplicaTracker, CallReplication};
use crate::cluster::Cluster;
use bytes::Bytes;
use call::CallId;
use primitives::clock::{Instant, Now};
use std::sync::Arc;

pub(crate) type SharedCall = Arc<dyn ReplicatedCall>;

/// The node whose calls are replicated.
pub(crate) trait ReplicationHost: Clone + Send + Sync + 'static {
    fn cluster(&self) -> &Cluster;
    fn records(&self) -> &cdr_log::Handle;
    fn replication(&self) -> &CallReplication;
    /// The number of partitions in which the calls are scanned.
    fn partition_count(&self) -> usize;
    fn list_partition(&self, index: usize) -> Vec<(CallId, SharedCall)>;
    /// Lets a call continue whose standby has stored its checkpoint, on this thread if `is_inline`.
    fn resume_call(&self, call: CallId, is_inline: bool);
    /// This node has rejoined, so the checkpoints that it held are void.
    fn on_new_incarnation(&self);
    /// A call is from before this node rejoined, so another node may have taken it over.
    fn on_call_in_doubt(&self);
}

/// One call, as replication sees it.
pub(crate) trait ReplicatedCall: Send + Sync {
    /// Runs `work` once, under the lock of the call's replication state.
    fn lock_replica(&self, work: &mut dyn FnMut(&mut CallReplicaTracker));
    /// The latest checkpoint and its time. The caller must hold no lock.
    fn latest_checkpoint(&self, now: Now) -> Option<(Bytes, Instant)>;
    /// Whether another node may have taken the call over, now that this one has this `incarnation`.
    fn is_in_doubt(&self, incarnation: u64) -> bool;
    /// Frees the serialised checkpoint if the call has long been idle.
    fn drop_cached_checkpoint(&self, now: Instant);
}

impl dyn ReplicatedCall + '_ {
    pub(super) fn with_replica_tracker<R>(&self, work: impl FnOnce(&mut CallReplicaTracker) -> R) -> R {
        let mut work = Some(work);
        let mut result = None;
        self.lock_replica(&mut |replica| result = work.take().map(|work| work(replica)));
        result.expect("the work runs once")
    }
}
