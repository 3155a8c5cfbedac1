//! The turn of a request from the API.

use super::CallTurn;
use crate::calls::message::{CallApiRequest, reply_of};
use ownership::Permission;
use primitives::clock::Now;

impl CallTurn<'_> {
    /// Handles the request unless another node may have the call, which would handle it too.
    pub(super) fn handle_api_request(&mut self, now: Now, CallApiRequest { input, reply }: CallApiRequest) {
        if self.send_permission(now) != Permission::Free {
            return self.execute_pending_effects(now);
        }
        let refusal = self.call.api_action_refusal_reason();
        self.feed_input(now, input);
        // The reply follows the checkpoint, whose confirmation the requester waits for.
        self.execute_pending_effects(now);
        let _ = reply.send(reply_of(self.call, refusal));
    }
}
