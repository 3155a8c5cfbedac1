//! What calls and the dispatcher may ask of the parts of takeover, which are otherwise private and document each step.

use super::{StoredTeardown, Takeover};
use crate::calls::Calls;
use crate::calls::directory::InviteKey;
use crate::dispatch::SipDispatcher;
use crate::replication::wire::NodeIncarnation;
use bytes::Bytes;
use call::{CallId, LiveCallSummary, NodeConnectivity};
use primitives::clock::Instant;
use sip::Flow;
use sip::peek::UnparsedMessagePeek;
use std::sync::Arc;

impl Takeover {
    pub(crate) fn postponed_count(&self) -> usize {
        self.postponed.len()
    }

    pub(crate) fn postponed_summary(&self, here: &Calls, id: CallId) -> Option<LiveCallSummary> {
        self.postponed.summary(here, id)
    }

    pub(crate) fn undecided_calls(&self) -> Vec<CallId> {
        self.postponed.undecided()
    }

    pub(crate) fn hang_up_postponed(&self, here: &Arc<Calls>, id: CallId) -> bool {
        self.postponed.hang_up(here, id)
    }

    pub(crate) fn on_postponed_request(&self, here: &Arc<Calls>, id: CallId, bytes: &[u8], flow: Flow) -> bool {
        self.postponed.on_request(here, id, bytes, flow)
    }

    pub(crate) fn drop_postponed(&self, here: &Arc<Calls>) {
        self.postponed.clear(here);
    }

    pub(crate) fn note_connected(&self, call: CallId, call_ids: [&str; 2]) {
        self.reclaim.note_connected(call, call_ids);
    }

    pub(crate) fn note_hangup(&self, call: CallId, message: Bytes) {
        self.reclaim.note_hangup(call, message);
    }

    pub(crate) fn keep_teardowns(&self, call: CallId, takeovers: u32, teardowns: Vec<StoredTeardown>) {
        self.reclaim.keep(call, takeovers, teardowns);
    }

    pub(crate) fn start_reclaim(&self) {
        self.reclaim.wake();
    }

    pub(crate) fn start_audio_watch(&self) {
        self.audio.wake();
    }

    pub(crate) fn connectivity(&self, here: &Calls, now: Instant) -> NodeConnectivity {
        self.audio.connectivity(here, now)
    }

    pub(crate) fn recall_invites(&self, here: &Arc<Calls>, dispatcher: &Arc<SipDispatcher>) {
        self.invites.recall(here, dispatcher);
    }

    pub(crate) async fn recall_invites_from(&self, here: &Calls, failed: NodeIncarnation) {
        self.invites.recall_from(here, failed).await;
    }

    pub(crate) fn is_invite_taken(&self, peek: &UnparsedMessagePeek<'_>) -> bool {
        self.invites.is_taken(peek)
    }

    pub(crate) fn absorbs_invite(&self, peek: &UnparsedMessagePeek<'_>, bytes: &[u8], flow: Flow) -> bool {
        self.invites.absorbs(peek, bytes, flow)
    }

    pub(crate) fn note_forwarded_invite(&self, key: InviteKey, peek: &UnparsedMessagePeek<'_>, flow: Flow) {
        self.invites.note_forwarded(key, peek, flow);
    }
}
