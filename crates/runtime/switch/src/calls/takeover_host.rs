//! This node's calls as takeover sees them. The reference is weak, because the calls own the takeover; once they are
//! gone, the node has no calls and starts none.

use super::Calls;
use super::call_ref::{CallDirectoryEntry, CallRef};
use super::directory::InviteKey;
use super::message::CallMessage;
use super::slot::CallSlot;
use crate::credit::settlement;
use crate::replication::store::ReplicaEntry;
use crate::takeover::LocalCalls;
use crate::transport::DispatchMode;
use ::call::{Call, CallId};
use primitives::clock::Instant;
use sip::peek::UnparsedMessagePeek;
use std::sync::{Arc, Weak};

impl LocalCalls for Weak<Calls> {
    fn find_call(&self, id: CallId) -> Option<CallDirectoryEntry> {
        self.upgrade()?.directory.find_call(id)
    }

    fn list_calls(&self) -> Vec<(CallId, CallRef)> {
        self.upgrade().map(|calls| calls.directory.list_up_to(usize::MAX)).unwrap_or_default()
    }

    fn invite_key(&self, invite: &[u8]) -> Option<InviteKey> {
        Some(self.upgrade()?.directory.invite_key(&UnparsedMessagePeek::of(invite)?.whole()))
    }

    fn has_invite(&self, key: InviteKey) -> bool {
        self.upgrade().is_some_and(|calls| calls.directory.find_invite(key).is_some())
    }

    fn can_start(&self, id: CallId) -> bool {
        self.upgrade().is_some_and(|calls| calls.has_supervisor(id))
    }

    fn start_call(&self, id: CallId, slot: Arc<CallSlot>, call: Box<Call>, alive: Instant) -> bool {
        self.upgrade().is_some_and(|calls| calls.start_taken_over_call(id, slot, call, alive).is_ok())
    }

    fn discard_slot(&self, id: CallId, slot: &CallSlot) {
        let Some(calls) = self.upgrade() else { return };
        if calls.directory.find_call(id).is_some() {
            // The call is already running here with another slot, so leave it in place.
            calls.effects.release_all_resources(slot);
        } else {
            calls.remove_call(id, slot);
        }
    }

    fn deliver_message(&self, id: CallId, message: CallMessage) -> bool {
        let Some(calls) = self.upgrade() else { return false };
        calls
            .directory
            .find_call(id)
            .is_some_and(|entry| entry.deliver_message(&calls, id, message, DispatchMode::Queued))
    }

    fn replicate_entry(&self, id: CallId, slot: &CallSlot, entry: &ReplicaEntry, alive: Instant) {
        if let Some(calls) = self.upgrade() {
            calls.replication.replicate_taken_over_call(&calls, id, slot, entry, alive);
        }
    }

    fn release_replica(&self, id: CallId, slot: &CallSlot) {
        if let Some(calls) = self.upgrade() {
            calls.replication.release_replicas(&calls, id, slot);
        }
    }

    fn last_delayed_request(&self) -> Option<Instant> {
        self.upgrade()?.overload.last_delayed_request_time()
    }

    fn count_held_cdrs(&self) -> usize {
        self.upgrade().map_or(0, |calls| calls.count_calls_holding_cdrs())
    }

    fn owes_credit(&self) -> bool {
        self.upgrade().is_none_or(|calls| settlement::has_unreported_credit(&calls))
    }
}
