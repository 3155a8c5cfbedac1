//! Tentative takeovers as the nodes see them: the new node asks whether the call must go back, and the former node
//! resumes it.

use crate::call::Call;
use crate::context::{NodeContext, NodeContextWithTime};
use crate::effect::SIDES;
use crate::records::answered::ConnectedCall;
use crate::takeover::answered_call::TakeoverProgress;
use primitives::clock::Now;
use sip::dialog::TAKEOVER_CSEQ_GAP;

/// The sequence numbers that a takeover may use beyond those that it skips by the checkpoint's age. It skips another
/// [`TAKEOVER_CSEQ_GAP`] after each 500.
const TAKEOVER_SEQUENCE_ALLOWANCE: u32 = 10 * TAKEOVER_CSEQ_GAP;

/// The result of a takeover that [may be given back](Call::mark_takeover_tentative).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TentativeOutcome {
    /// A re-INVITE is still open.
    Pending,
    /// Both parties have moved, or the call has ended or cannot go back.
    Committed,
    /// A party has not moved, and the other one is back at the former node's relay. Drop the call without a message.
    PartyStayed,
}

impl Call {
    /// Whether a takeover of this call could be undone. Linked calls and the participants of a room move for good,
    /// because their other parties do.
    #[must_use]
    pub fn can_be_given_back(&self) -> bool {
        self.is_answered() && self.linked_calls().is_empty() && !self.is_in_room()
    }

    /// Makes [`Self::take_over`] give the call back instead of ending it if a party does not follow.
    pub fn mark_takeover_tentative(&mut self) {
        self.core.takeover.is_tentative = self.can_be_given_back();
    }

    /// How a takeover after [`Self::mark_takeover_tentative`] has turned out.
    #[must_use]
    pub fn tentative_outcome(&self) -> TentativeOutcome {
        match self.takeover_progress.as_ref().and_then(|moving| moving.give_back.as_ref()) {
            None => TentativeOutcome::Committed,
            Some(give_back) if give_back.is_over() => TentativeOutcome::PartyStayed,
            Some(_) => TentativeOutcome::Pending,
        }
    }

    /// Notes that this node has no lease, so that another node may re-invite the parties and then give the call back.
    /// A BYE that is rejected as out of sequence (RFC 3261 §12.2.2) is then repeated with a higher CSeq.
    pub fn note_lost_lease(&mut self) {
        self.core.takeover.may_be_out_of_sequence = true;
    }

    /// Continues a call that another node may have tried to take over, past the CSeq numbers and SDP versions that it
    /// may have used. If the call `was_handed_over` or its audio has stopped, a party may still be at that node, so
    /// both are re-invited.
    pub fn resume_after_attempted_takeover(&mut self, cx: &NodeContext<'_>, now: Now, was_handed_over: bool) {
        let Some(answered) = self.answered_at() else { return };
        if self.has_ended() {
            return;
        }
        let is_silent =
            self.state.answered_call().and_then(ConnectedCall::audio_watch).is_some_and(|it| it.is_interrupted);
        let has_open_offer = !self.is_connected() || self.core.blocks_transfer();
        if (was_handed_over || is_silent) && !has_open_offer && self.can_be_given_back() {
            self.takeover_progress = Some(TakeoverProgress::offer_own_relay_again(now));
        }
        let core = &mut self.core;
        // No checkpoint of an answered call is older than its answer.
        core.note_checkpoint_age(now.mono.since(answered));
        core.skip_values_of_previous_owner(&NodeContextWithTime::new(cx, now));
        let sequence_gap = core.takeover_cseq_gap().saturating_add(TAKEOVER_SEQUENCE_ALLOWANCE);
        for side in SIDES {
            core.media.raise_sdp_version(side, sequence_gap);
            if let Some(path) = core.leg_pairs.first_mut() {
                path.leg_mut(side).dialog.take_over(sequence_gap);
            }
        }
    }
}
