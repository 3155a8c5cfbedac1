//! Finds a call's next deadline.
//!
//! The call's structs are taken apart without `..`. A new field therefore does not compile until its deadline is added
//! here, or it is listed among the fields that have none.

use crate::call::Call;
use crate::core::CommonState;
use crate::core::field_groups::SetupState;
use crate::dialog::linked_pause;
use crate::state::State;
use crate::{siprec, steps};
use primitives::clock::Instant;

/// The earliest of the deadlines that have been added.
#[derive(Default)]
struct EarliestDeadline(Option<Instant>);

impl EarliestDeadline {
    fn add_deadline(&mut self, deadline: Option<Instant>) {
        if let Some(deadline) = deadline {
            self.0 = Some(self.0.map_or(deadline, |earliest| earliest.min(deadline)));
        }
    }
}

impl Call {
    /// When [`Self::handle_timeout`] is due.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        if self.is_fully_terminated() {
            return None;
        }
        let Self { core, state, takeover_progress, interrupted_operations: interrupted } = self;
        if interrupted.is_some() {
            return Some(Instant::ORIGIN);
        }
        let mut earliest = EarliestDeadline::default();
        earliest.add_deadline(match (state, takeover_progress) {
            (State::Connected(call), Some(progress)) => Some(progress.poll_timeout(call)),
            _ => state.poll_timeout(core),
        });
        if let Some(call) = state.answered_call() {
            earliest.add_deadline(call.next_credit_deadline());
        }
        self.add_common_deadlines(&mut earliest);
        earliest.0
    }

    fn add_common_deadlines(&self, earliest: &mut EarliestDeadline) {
        let core = &self.core;
        let CommonState {
            transactions,
            media,
            takeover,
            actions,
            setup:
                SetupState { reliability, invite: _, offer: _, route: _, media_mismatch: _, held_steps: _, may_be_loop: _ },
            // The methods below read these from `core`.
            leg_pairs: _,
            programs: _,
            siprec: _,
            // The call's state has the deadlines of these.
            change: _,
            caller: _,
            // These have no deadline.
            id: _,
            name: _,
            rng: _,
            effects: _,
            events: _,
            last_number: _,
            resources: _,
            attempt_count: _,
            deferred: _,
            end: _,
            rules: _,
            isup: _,
            audio: _,
        } = core;
        earliest.add_deadline(transactions.poll_timeout());
        earliest.add_deadline(takeover.byes_awaiting_dialog_check().iter().map(|bye| bye.until).min());
        earliest.add_deadline(core.negotiation_timeout());
        earliest.add_deadline(reliability.as_ref().and_then(|responses| responses.poll_timeout()));
        earliest.add_deadline(media.playback_timeout());
        earliest.add_deadline(media.bridge_timeout());
        for step_deadline in [actions.as_ref().and_then(|actions| actions.until), steps::poll_timeout(core)] {
            // Few calls have steps, so the others need not check whether they are ready for one.
            if step_deadline.is_some() && self.is_ready_for_next_step() {
                earliest.add_deadline(step_deadline);
            }
        }
        if self.state.answered_call().is_some() {
            earliest.add_deadline(siprec::poll_timeout(core));
            earliest.add_deadline(linked_pause::poll_timeout(core));
        }
        if self.state.connected_call().is_some() {
            earliest.add_deadline(steps::visit::poll_timeout(core));
        }
    }
}
