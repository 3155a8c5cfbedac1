//! All that takeover needs from this node's calls.

use crate::calls::call_ref::{CallDirectoryEntry, CallRef};
use crate::calls::directory::InviteKey;
use crate::calls::message::CallMessage;
use crate::calls::slot::CallSlot;
use crate::replication::store::ReplicaEntry;
use ::call::{Call, CallId};
use primitives::clock::Instant;
use std::sync::Arc;

/// The calls that run on this node.
pub(crate) trait LocalCalls: Send + Sync {
    fn find_call(&self, id: CallId) -> Option<CallDirectoryEntry>;
    /// All calls that have an actor.
    fn list_calls(&self) -> Vec<(CallId, CallRef)>;
    /// The key under which a call with this initial INVITE is found.
    fn invite_key(&self, invite: &[u8]) -> Option<InviteKey>;
    fn has_invite(&self, key: InviteKey) -> bool;
    /// Whether the call's supervisor runs. A restarted node may have its lease before that.
    fn can_start(&self, id: CallId) -> bool;
    /// Starts a restored call that was last known to be up at `alive`. Returns `false` if it cannot start, or is here
    /// already.
    fn start_call(&self, id: CallId, slot: Arc<CallSlot>, call: Box<Call>, alive: Instant) -> bool;
    /// Releases what the slot of a call that did not start holds, including its replica.
    fn discard_slot(&self, id: CallId, slot: &CallSlot);
    /// Queues a message for a call. Returns `false` if the call is not here.
    fn deliver_message(&self, id: CallId, message: CallMessage) -> bool;
    /// Sends another node's checkpoint of a call to this node's standby.
    fn replicate_entry(&self, id: CallId, slot: &CallSlot, entry: &ReplicaEntry, alive: Instant);
    /// Asks the call's standbys to delete its checkpoint.
    fn release_replica(&self, id: CallId, slot: &CallSlot);
    /// When a new request last had to wait, which slows takeovers down.
    fn last_delayed_request(&self) -> Option<Instant>;
    /// The number of ended calls that hold their CDRs back until this node has a lease.
    fn count_held_cdrs(&self) -> usize;
    /// Whether this node may have credit reservations or costs that the ledger does not know yet.
    fn owes_credit(&self) -> bool;
}
