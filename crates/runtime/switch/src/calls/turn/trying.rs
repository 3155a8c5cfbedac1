//! Holds back the 100 Trying until the call would survive this process. The 100 stops the caller's retransmissions and
//! its timeout (RFC 3261 §17.1.1.2), so a call that was lost after it would never get a final response.

use super::CallTurn;
use crate::replication::wire::POSTPONED_TAKEOVER_PROTOCOL;
use ::call::Effect;
use ::call::effect::CheckpointKind;
use primitives::clock::{Instant, Now};
use std::time::Duration;

/// A call that is still waiting for a channel, credit or DNS after this time gets an extra checkpoint. The 100 is due
/// within 200 ms (RFC 3261 §17.2.1).
const SLOW_SETUP_CHECKPOINT_DELAY: Duration = Duration::from_millis(100);

impl CallTurn<'_> {
    /// Keeps `effect` if it is the first 100 Trying, and returns any other. The 100 still precedes all other messages.
    pub(super) fn hold_trying(&mut self, now: Now, effect: Effect) -> Option<Effect> {
        let Effect::Send { outline, to, .. } = &effect else { return Some(effect) };
        // An older node that has forwarded the INVITE would start a second call from its retransmission.
        let is_upgraded =
            || self.here.cluster.replicated().members().values().all(|it| it.protocol >= POSTPONED_TAKEOVER_PROTOCOL);
        let is_first =
            outline.code == Some(100) && (to.edge == 0 || is_upgraded()) && self.slot.fresh_invite().is_some();
        if is_first && (self.here.replication.has_backup(self.id) || self.is_standalone()) {
            self.memory.trying.get_or_insert_with(|| Box::new((effect, now.mono + SLOW_SETUP_CHECKPOINT_DELAY)));
            return None;
        }
        self.send_trying(now);
        Some(effect)
    }

    /// Sends a 100 that no other message has followed, or stores the call so that it can be sent.
    pub(super) fn release_trying(&mut self, now: Now) {
        let Some(due) = self.trying_due().filter(|_| !self.over) else { return };
        if self.is_standalone() {
            self.store_teardown(now, None);
        } else if self.slot.fresh_invite().is_some() {
            if now.mono < due {
                return;
            }
            // A call with a checkpoint could no longer be passed to a node that reaches its carrier.
            let cluster = &self.here.cluster;
            if cluster.reach.reports().is_shut_out(cluster.me(), &cluster.in_service()) {
                return self
                    .memory
                    .trying
                    .iter_mut()
                    .for_each(|trying| trying.1 = now.mono + SLOW_SETUP_CHECKPOINT_DELAY);
            }
            self.store_teardown(now, None);
            self.checkpoint(now, CheckpointKind::Inviting);
        }
        if self.slot.held_until().is_none() {
            self.send_trying(now);
        }
    }

    /// When [`Self::release_trying`] must run, unless the call is already waiting for its standby.
    pub(super) fn trying_due(&self) -> Option<Instant> {
        self.memory.trying.as_ref().filter(|_| self.slot.held_until().is_none()).map(|trying| trying.1)
    }

    fn send_trying(&mut self, now: Now) {
        if let Some(trying) = self.memory.trying.take() {
            self.perform(now, trying.0);
        }
    }
}
