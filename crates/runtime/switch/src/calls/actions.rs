//! Places calls for the API, and passes it the actions of this node's calls.

use super::call_ref::CallRef;
use super::message::{CallApiRequest, CallMessage, reply_of};
use super::{Calls, NewCallError};
use crate::random;
use ::call::{CallId, Input};
use proto::{CallAction, CallControlReply, PlaceCallRequest};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

/// The longest wait for the standby node, which is shorter than the timeout of a query from another node.
const API_ACTION_REPLICATION_TIMEOUT: Duration = Duration::from_millis(500);
const API_ACTION_POLL_INTERVAL: Duration = Duration::from_millis(5);

impl Calls {
    /// Places a call from this node, and waits for its standby node. `None` if this node takes no new call.
    pub async fn place_call(self: &Arc<Self>, request: PlaceCallRequest) -> Option<CallControlReply> {
        self.check_accepts_new_call().ok().filter(|()| self.directory.len() < self.call_limit)?;
        let id = random::with_generator(|random| self.cluster.generate_call_id(random))?;
        let call = self.directory.insert_call_if_absent::<NewCallError>(id, None, || self.spawn(id, None)).ok()??;
        self.send_api_request(id, &call, Input::Place(Box::new(request))).await
    }

    /// The actions of a call, after adding `action` and waiting for the standby node. The reply is empty if the call is
    /// not on this node, and `None` if it is but may be moving to another.
    pub async fn apply_action_and_list_actions(
        &self,
        id: CallId,
        action: Option<CallAction>,
    ) -> Option<CallControlReply> {
        let Some(entry) = self.directory.find_call(id).filter(|entry| !entry.slot().has_moved_to_other_node()) else {
            return (!self.takeover.may_take_over(id)).then(CallControlReply::default);
        };
        let is_change = action.is_some();
        if let Some((call, action)) = entry.actor().zip(action) {
            return self.send_api_request(id, call, Input::Action(Box::new(action))).await;
        }
        let turn = entry.slot().lock_for_turn();
        let call = turn.call()?;
        if entry.slot().may_have_been_taken_over(self.cluster.incarnation()) {
            return None;
        }
        let refusal = if is_change { call.api_action_refusal_reason() } else { None };
        Some(reply_of(call, refusal))
    }

    async fn send_api_request(&self, id: CallId, call: &CallRef, input: Input) -> Option<CallControlReply> {
        let before = call.slot.with_replica_tracker(|replica| replica.latest_checkpoint_number());
        let (reply, answer) = oneshot::channel();
        call.cast(CallMessage::Api(Box::new(CallApiRequest { input, reply })));
        let reply = answer.await.ok()?;
        let is_needed = || self.replication.has_standby(id) && self.controls_call(id) && !call.slot.has_ended();
        let replicated = async {
            while is_needed() && !call.slot.with_replica_tracker(|replica| replica.has_acknowledged_newer(before)) {
                sleep(API_ACTION_POLL_INTERVAL).await;
            }
        };
        let is_replicated =
            reply.refusal.is_none() && timeout(API_ACTION_REPLICATION_TIMEOUT, replicated).await.is_ok();
        Some(CallControlReply { is_replicated, ..reply })
    }
}
