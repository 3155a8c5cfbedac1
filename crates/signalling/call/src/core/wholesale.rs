//! What differs in a call from or to an account of the kind `carrier`: failover and loop detection.

use super::CommonState;
use super::attempt::CallAttempt;
use crate::context::NodeContextWithTime;
use crate::loops::LoopVerdict;
use primitives::splitmix::mix;
use proto::{AttemptNotice, AttemptStage};
use routing::health::CustomerId;
use routing::{Attempt, PlannedAttempts};
use schema::{Egress, Prefix};
use std::hash::BuildHasher;
use trunk::cause::AttemptFailure;

/// A hash of the caller ID and the called number, which is the same on every node.
fn hash_number_pair(attempt: &Attempt) -> u64 {
    mix(mix(attempt.caller.network().word()) ^ Prefix::leading(&attempt.called).word())
}

/// A hash of the vendor, all of whose trunks would send the call back.
fn hash_vendor(attempt: &Attempt) -> u64 {
    let CustomerId(hash) = attempt.target.as_origin().customer();
    hash
}

impl CommonState {
    /// Whether a plan sends `attempt` to a vendor, and that or the caller is a carrier.
    fn is_wholesale(&self, context: &NodeContextWithTime<'_>, attempt: &Attempt) -> bool {
        attempt.plan.is_some()
            && (context.view.is_carrier(attempt.target.as_origin())
                || self.caller.as_ref().is_some_and(|it| context.view.is_carrier(it.source.to_routing_origin())))
    }

    /// Whether a failure is a wholesale vendor's own refusal. A trunk with its own `reroute` list has none.
    pub(crate) fn is_vendor_refusal(
        &self,
        context: &NodeContextWithTime<'_>,
        attempt: &CallAttempt,
        failure: AttemptFailure,
    ) -> bool {
        self.is_wholesale(context, &attempt.plan)
            && attempt.egress_settings().is_none_or(|it| it.reroute == Egress::DEFAULT_REROUTE_CODES)
            && failure.is_vendor_refusal(attempt.has_rung)
    }

    /// Checks whether the call is one of ours that has come back, and moves the vendors that may have returned it to
    /// the end of `plan`.
    pub(crate) fn check_loop_and_demote_vendors(
        &mut self,
        context: &NodeContextWithTime<'_>,
        plan: &mut PlannedAttempts,
    ) -> Option<LoopVerdict> {
        // After a takeover, the earlier attempt is the call's own.
        let applies = !plan.emergency && plan.number.is_none() && self.takeover.count == 0;
        let first =
            plan.attempts.iter().find(|it| applies && it.called.starts_with('+') && self.is_wholesale(context, it))?;
        let CustomerId(customer) = self.caller.as_ref()?.source.to_routing_origin().customer();
        let call = AttemptNotice {
            numbers: hash_number_pair(first),
            customer,
            ..self.build_attempt_notice(0, AttemptStage::Held)
        };
        let verdict = context.settings.loops.check_new_call(context.now.mono, call, self.setup.held_steps);
        if let LoopVerdict::Avoid(vendors) = &verdict
            && !vendors.is_empty()
        {
            plan.attempts.sort_by_key(|attempt| vendors.contains(&hash_vendor(attempt)));
            self.setup.may_be_loop = true;
            self.add_trace_note(crate::note::TraceNote::Found {
                what: "possible loop: the vendor of an earlier call with the same numbers is tried last".into(),
            });
        }
        Some(verdict)
    }

    /// Tells loop detection that `attempt` is about to be sent.
    pub(crate) fn report_attempt_to_loop_detector(&self, context: &NodeContextWithTime<'_>, attempt: &CallAttempt) {
        if let Some(caller) = self.caller.as_ref()
            && self.is_wholesale(context, &attempt.plan)
        {
            let CustomerId(customer) = caller.source.to_routing_origin().customer();
            let numbers = hash_number_pair(&attempt.plan);
            let trunk = hash_vendor(&attempt.plan);
            let is_suspected = self.setup.may_be_loop;
            context.settings.loops.note_attempt_stage(
                context.now.mono,
                AttemptNotice {
                    numbers,
                    customer,
                    trunk,
                    is_suspected,
                    ..self.build_attempt_notice(attempt.number, AttemptStage::Sent)
                },
            );
        }
    }

    /// Tells loop detection that an attempt rings or is over.
    pub(crate) fn report_stage_to_loop_detector(
        &self,
        context: &NodeContextWithTime<'_>,
        attempt: u32,
        stage: AttemptStage,
    ) {
        if self.media.hides_peers {
            context.settings.loops.note_attempt_stage(context.now.mono, self.build_attempt_notice(attempt, stage));
        }
    }

    fn build_attempt_notice(&self, attempt: u32, stage: AttemptStage) -> AttemptNotice {
        AttemptNotice {
            attempt: rustc_hash::FxBuildHasher.hash_one((self.id, attempt)),
            stage: stage.into(),
            ..AttemptNotice::default()
        }
    }
}
