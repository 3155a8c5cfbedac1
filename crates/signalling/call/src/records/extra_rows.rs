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
use std::sync::Arc;
use std::time::Duration;

impl CommonState {
    /// Frees the credit that is held for late answers. Returns whether there was any.
    pub(crate) fn waive_late_answers(&mut self) -> bool {
        let abandoned = self.tx.clients.iter_mut().filter_map(|client| client.abandoned.as_mut());
        abandoned.fold(false, |any, it| any | std::mem::take(&mut it.holds_credit))
    }

    /// Records a 2xx to an INVITE that was already cancelled or timed out.
    pub(crate) fn record_late_answer(&mut self, env: &NodeContextWithTime<'_>, late: &AbandonedAttempt) {
        self.record_released(env, self.priced(env, &late.attempt), late.holds_credit, "answered too late");
    }

    /// Records a 2xx that cannot become the call's leg. `holds_credit`: the attempt's credit has no other use.
    pub(crate) fn record_unusable_answer(
        &mut self,
        env: &NodeContextWithTime<'_>,
        attempt: &CallAttempt,
        holds_credit: bool,
    ) {
        self.record_released(
            env,
            self.priced(env, attempt),
            holds_credit && attempt.has_late_payer(),
            CDR_REASON_ANSWER_NOT_USED,
        );
    }

    fn priced(&self, env: &NodeContextWithTime<'_>, attempt: &CallAttempt) -> CdrCalleeFields {
        let callee = CdrCalleeFields { answered: Some(env.now.wall), ..CdrCalleeFields::of(attempt) };
        CdrCalleeFields { deal: callee.deal_of(self, env, attempt), ..callee }
    }

    /// A carrier bills its first increment even for a leg that is released at once. Unless `is_sold`, the row has
    /// only that cost.
    fn record_released(&mut self, env: &NodeContextWithTime<'_>, callee: CdrCalleeFields, is_sold: bool, reason: &str) {
        let Some(deal) = callee.deal.as_deref().filter(|deal| deal.bought.is_some()) else { return };
        let deal = match is_sold {
            true => LegRating { other_charges: Box::default(), ..deal.clone() },
            false => LegRating { bought: deal.bought, ..LegRating::default() },
        };
        // Without a duration, no increment would be charged.
        let released = NodeContextWithTime { now: env.now.after(Duration::from_millis(1)), ..*env };
        self.close_extra_row(&released, CdrCalleeFields { deal: Some(Arc::new(deal)), ..callee }, env.now, reason);
    }

    fn close_extra_row(
        &mut self,
        env: &NodeContextWithTime<'_>,
        mut callee: CdrCalleeFields,
        since: Now,
        reason: &str,
    ) {
        self.attempts += 1;
        (callee.attempt, callee.answered, callee.answered_mono) = (self.attempts, Some(since.wall), Some(since.mono));
        // A node that takes the call over must not reuse the row's number.
        self.out.push_back(Effect::Checkpoint(CheckpointKind::SessionChanged));
        self.close_row(env, &callee, &EndCause::new(200, 16, EndedBy::Switch, reason));
    }
}

impl ConnectedCall {
    /// Records the 2xx of a further fork of a connected leg.
    pub(crate) fn record_fork(&self, core: &mut CommonState, env: &NodeContextWithTime<'_>, attempt: u32) {
        let Some(callee) = self.callees().find(|callee| callee.attempt == attempt) else { return };
        core.record_released(env, callee.clone(), false, CDR_REASON_ANSWER_NOT_USED);
    }

    /// Charges the time since a carrier's BYE ended its row in a transfer, because the other party has stayed.
    pub(crate) fn record_wait(&self, core: &mut CommonState, env: &NodeContextWithTime<'_>) {
        let is_free = self.early_end.as_ref().is_some_and(|it| it.is_wait_free);
        let Some((side, left)) = self.left.filter(|_| !is_free) else { return };
        let env = self.end_of(side.other(), env);
        let Some(old) = self.callee_of(side).filter(|_| self.end_of(side, &env).now.mono < env.now.mono) else {
            return;
        };
        let Some(deal) = old.deal.as_deref().filter(|it| it.sold.is_some() || !it.other_charges.is_empty()) else {
            return;
        };
        let mut deal = LegRating { bought: None, exchange: Some(1.into()), ..deal.clone() };
        for tariff in deal.sold.iter_mut().chain(deal.other_charges.iter_mut().map(|charge| &mut charge.tariff)) {
            *tariff = tariff.after(millis(old.duration(left.mono).unwrap_or_default()));
        }
        let wait = CdrCalleeFields {
            deal: Some(Arc::new(deal)),
            trunk: Arc::default(),
            account: Arc::default(),
            ..old.clone()
        };
        core.close_extra_row(&env, wait, left, "waiting for transfer");
    }
}
