//! CDR rows for what is billed outside a connected leg: answers that the call does not use, and the wait in a transfer.

use crate::context::NodeContextWithTime;
use crate::core::CommonState;
use crate::core::attempt::{AbandonedAttempt, CallAttempt};
use crate::effect::{CheckpointKind, Effect};
use crate::record::{CDR_REASON_ANSWER_NOT_USED, EndedBy};
use crate::records::answered::ConnectedCall;
use crate::records::charging::{CdrCalleeFields, EndCause, millis};
use primitives::clock::Now;
use rating::LegRating;
use sip::{q850, status};
use std::sync::Arc;
use std::time::Duration;

impl CommonState {
    /// Frees the credit that is held for late answers. Returns whether there was any.
    pub(crate) fn release_credit_for_late_answers(&mut self) -> bool {
        let abandoned = self.transactions.clients.iter_mut().filter_map(|client| client.abandoned.as_mut());
        abandoned.fold(false, |any, it| any | std::mem::take(&mut it.holds_credit))
    }

    /// Records a 2xx to an INVITE that was already cancelled or timed out.
    pub(crate) fn record_late_answer(&mut self, context: &NodeContextWithTime<'_>, late: &AbandonedAttempt) {
        self.charge_immediately_released_leg(
            context,
            self.rated_cdr_fields_for_answer(context, &late.attempt),
            late.holds_credit,
            "answered too late",
        );
    }

    /// Records a 2xx that cannot become the call's leg. `holds_credit`: the attempt's credit has no other use.
    pub(crate) fn write_cdr_for_unusable_2xx(
        &mut self,
        context: &NodeContextWithTime<'_>,
        attempt: &CallAttempt,
        holds_credit: bool,
    ) {
        self.charge_immediately_released_leg(
            context,
            self.rated_cdr_fields_for_answer(context, attempt),
            holds_credit && attempt.has_payer_for_unused_answer(),
            CDR_REASON_ANSWER_NOT_USED,
        );
    }

    fn rated_cdr_fields_for_answer(&self, context: &NodeContextWithTime<'_>, attempt: &CallAttempt) -> CdrCalleeFields {
        let callee = CdrCalleeFields { answered: Some(context.now.wall), ..CdrCalleeFields::from_attempt(attempt) };
        CdrCalleeFields { rating: callee.find_rating(self, context, attempt), ..callee }
    }

    /// A carrier bills its first increment even for a leg that is released at once. Unless `is_sold`, the row has
    /// only that cost.
    fn charge_immediately_released_leg(
        &mut self,
        context: &NodeContextWithTime<'_>,
        callee: CdrCalleeFields,
        is_sold: bool,
        reason: &str,
    ) {
        let Some(rating) = callee.rating.as_deref().filter(|rating| rating.bought.is_some()) else { return };
        let rating = match is_sold {
            true => LegRating { other_charges: Box::default(), ..rating.clone() },
            false => LegRating { bought: rating.bought, ..LegRating::default() },
        };
        // Without a duration, no increment would be charged.
        let released = NodeContextWithTime { now: context.now.after(Duration::from_millis(1)), ..*context };
        self.close_extra_row(
            &released,
            CdrCalleeFields { rating: Some(Arc::new(rating)), ..callee },
            context.now,
            reason,
        );
    }

    fn close_extra_row(
        &mut self,
        context: &NodeContextWithTime<'_>,
        mut callee: CdrCalleeFields,
        since: Now,
        reason: &str,
    ) {
        self.attempt_count += 1;
        callee.attempt = self.attempt_count;
        callee.answered = Some(since.wall);
        callee.answered_mono = Some(since.mono);
        // A node that takes the call over must not reuse the row's number.
        self.effects.push_back(Effect::Checkpoint(CheckpointKind::SessionChanged));
        self.close_non_final_cdr_row(
            context,
            &callee,
            &EndCause::new(status::OK, q850::NORMAL_CLEARING, EndedBy::Switch, reason),
        );
    }
}

impl ConnectedCall {
    /// Records the 2xx of a further fork of a connected leg.
    pub(crate) fn record_unused_fork_answer(
        &self,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        attempt: u32,
    ) {
        let Some(callee) = self.called_leg_rows().find(|callee| callee.attempt == attempt) else { return };
        core.charge_immediately_released_leg(context, callee.clone(), false, CDR_REASON_ANSWER_NOT_USED);
    }

    /// Charges the time since a carrier's BYE ended its row in a transfer, because the other party has stayed.
    pub(crate) fn charge_wait_for_transfer(&self, core: &mut CommonState, context: &NodeContextWithTime<'_>) {
        let is_free = self.early_end.as_ref().is_some_and(|it| it.is_wait_free);
        if is_free {
            return;
        }
        let Some((side, left)) = self.departed_party else { return };
        let context = self.context_at_leg_end(side.other(), context);
        let Some(old) = self.cdr_fields_of_leg(side) else { return };
        if self.context_at_leg_end(side, &context).now.mono >= context.now.mono {
            return;
        }
        let Some(rating) = old.rating.as_deref().filter(|it| it.sold.is_some() || !it.other_charges.is_empty()) else {
            return;
        };
        let mut rating = LegRating { bought: None, exchange: Some(1.into()), ..rating.clone() };
        for tariff in rating.sold.iter_mut().chain(rating.other_charges.iter_mut().map(|charge| &mut charge.tariff)) {
            *tariff = tariff.after(millis(old.time_since_answer(left.mono).unwrap_or_default()));
        }
        let wait = CdrCalleeFields {
            rating: Some(Arc::new(rating)),
            trunk: Arc::default(),
            account: Arc::default(),
            ..old.clone()
        };
        core.close_extra_row(&context, wait, left, "waiting for transfer");
    }
}
