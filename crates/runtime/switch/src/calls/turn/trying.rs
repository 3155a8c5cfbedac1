//! Holds back the 100 Trying until the call would survive this process. The 100 stops the caller's retransmissions and
//! its timeout (RFC 3261 §17.1.1.2), so a call that was lost after it would never get a final response.

use super::CallTurn;
use crate::calls::slot::HeldTrying;
use crate::replication::wire::POSTPONED_TAKEOVER_PROTOCOL;
use ::call::Effect;
use ::call::effect::CheckpointKind;
use primitives::clock::{Instant, Now};
use sip::status;
use std::time::Duration;

/// A call that is still waiting for a channel, credit or DNS after this time gets an extra checkpoint. The 100 is due
/// within 200 ms (RFC 3261 §17.2.1).
const SLOW_SETUP_CHECKPOINT_DELAY: Duration = Duration::from_millis(100);

impl CallTurn<'_> {
    /// Keeps `effect` if it is the first 100 Trying, and returns any other. The 100 still precedes all other messages.
    pub(super) fn hold_100_trying(&mut self, now: Now, effect: Effect) -> Option<Effect> {
        let Effect::Send { outline: summary, to, .. } = &effect else { return Some(effect) };
        // An older node that has forwarded the INVITE would start a second call from its retransmission.
        let is_upgraded = || {
            self.calls
                .cluster
                .replicated_state()
                .members()
                .values()
                .all(|it| it.protocol >= POSTPONED_TAKEOVER_PROTOCOL)
        };
        let is_first = summary.code == Some(status::TRYING)
            && (to.edge == 0 || is_upgraded())
            && self.slot.invite_before_first_checkpoint().is_some();
        if is_first && (self.calls.replication.has_standby(self.id) || self.is_standalone()) {
            self.data
                .held_trying
                .get_or_insert_with(|| Box::new(HeldTrying { effect, due: now.mono + SLOW_SETUP_CHECKPOINT_DELAY }));
            return None;
        }
        self.send_100_trying(now);
        Some(effect)
    }

    /// Sends a 100 that no other message has followed, or stores the call so that it can be sent.
    pub(super) fn send_held_100_trying_when_safe(&mut self, now: Now) {
        if self.is_over {
            return;
        }
        let Some(due) = self.deadline_for_100_trying() else { return };
        if self.is_standalone() {
            self.store_teardown_record(now, None);
        } else if self.slot.invite_before_first_checkpoint().is_some() {
            if now.mono < due {
                return;
            }
            // A call with a checkpoint could no longer be passed to a node that reaches its carrier.
            let cluster = &self.calls.cluster;
            if cluster.reachability.reports().is_shut_out(cluster.own_node_id(), &cluster.nodes_in_service()) {
                if let Some(trying) = &mut self.data.held_trying {
                    trying.due = now.mono + SLOW_SETUP_CHECKPOINT_DELAY;
                }
                return;
            }
            self.store_teardown_record(now, None);
            self.write_checkpoint(now, CheckpointKind::Inviting);
        }
        if self.slot.effects_held_until().is_none() {
            self.send_100_trying(now);
        }
    }

    /// When [`Self::send_held_100_trying_when_safe`] must run, unless the call is already waiting for its standby.
    pub(super) fn deadline_for_100_trying(&self) -> Option<Instant> {
        let trying = self.data.held_trying.as_ref()?;
        if self.slot.effects_held_until().is_none() { Some(trying.due) } else { None }
    }

    fn send_100_trying(&mut self, now: Now) {
        if let Some(trying) = self.data.held_trying.take() {
            self.perform_effect(now, trying.effect);
        }
    }
}
