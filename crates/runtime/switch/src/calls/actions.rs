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
    pub async fn place(self: &Arc<Self>, request: PlaceCallRequest) -> Option<CallControlReply> {
        self.takes_new().ok().filter(|()| self.directory.len() < self.limit)?;
        let id = random::with(|random| self.cluster.mint(random))?;
        let call = self.directory.adopt::<NewCallError>(id, None, || self.spawn(id, None)).ok()??;
        self.request(id, &call, Input::Place(Box::new(request))).await
    }

    /// The actions of a call, after adding `action` and waiting for the standby node. The reply is empty if the call is
    /// not on this node, and `None` if it is but may be moving to another.
    pub async fn control(&self, id: CallId, action: Option<CallAction>) -> Option<CallControlReply> {
        let Some(entry) = self.directory.find(id).filter(|entry| !entry.slot().has_left()) else {
            return (!self.takeover.may_have(id)).then(CallControlReply::default);
        };
        let is_change = action.is_some();
        if let Some((call, action)) = entry.actor().zip(action) {
            return self.request(id, call, Input::Action(Box::new(action))).await;
        }
        let turn = entry.slot().turn();
        let call = turn.call().filter(|_| !entry.slot().is_in_doubt(self.cluster.incarnation()))?;
        Some(reply_of(call, call.action_refusal().filter(|_| is_change)))
    }

    async fn request(&self, id: CallId, call: &CallRef, input: Input) -> Option<CallControlReply> {
        let (before, (reply, answer)) = (call.slot.replica(|replica| replica.number()), oneshot::channel());
        call.cast(CallMessage::Api(Box::new(CallApiRequest { input, reply })));
        let reply = answer.await.ok()?;
        let is_needed = || self.replication.has_backup(id) && self.is_here(id) && !call.slot.has_ended();
        let replicated = async {
            while is_needed() && !call.slot.replica(|replica| replica.is_kept_after(before)) {
                sleep(API_ACTION_POLL_INTERVAL).await;
            }
        };
        let is_replicated =
            reply.refusal.is_none() && timeout(API_ACTION_REPLICATION_TIMEOUT, replicated).await.is_ok();
        Some(CallControlReply { is_replicated, ..reply })
    }
}
