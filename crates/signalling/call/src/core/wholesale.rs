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
fn numbers(attempt: &Attempt) -> u64 {
    mix(mix(attempt.caller.network().word()) ^ Prefix::leading(&attempt.called).word())
}

/// A hash of the vendor, all of whose trunks would send the call back.
fn vendor(attempt: &Attempt) -> u64 {
    let CustomerId(hash) = attempt.target.as_origin().customer();
    hash
}

impl CommonState {
    /// Whether a plan sends `attempt` to a vendor, and that or the caller is a carrier.
    fn is_wholesale(&self, env: &NodeContextWithTime<'_>, attempt: &Attempt) -> bool {
        attempt.plan.is_some()
            && (env.view.is_carrier(attempt.target.as_origin())
                || self.caller.as_ref().is_some_and(|it| env.view.is_carrier(it.source.origin())))
    }

    /// Whether a failure is a wholesale vendor's own refusal. A trunk with its own `reroute` list has none.
    pub(crate) fn is_vendor_refusal(
        &self,
        env: &NodeContextWithTime<'_>,
        attempt: &CallAttempt,
        failure: AttemptFailure,
    ) -> bool {
        self.is_wholesale(env, &attempt.plan)
            && attempt.egress().is_none_or(|it| it.reroute == Egress::DEFAULT_REROUTE_CODES)
            && failure.is_vendor_refusal(attempt.rang)
    }

    /// Checks whether the call is one of ours that has come back, and moves the vendors that may have returned it to
    /// the end of `plan`.
    pub(crate) fn check_loop(
        &mut self,
        env: &NodeContextWithTime<'_>,
        plan: &mut PlannedAttempts,
    ) -> Option<LoopVerdict> {
        // After a takeover, the earlier attempt is the call's own.
        let applies = !plan.emergency && plan.number.is_none() && self.takeover.count == 0;
        let first =
            plan.attempts.iter().find(|it| applies && it.called.starts_with('+') && self.is_wholesale(env, it))?;
        let CustomerId(customer) = self.caller.as_ref()?.source.origin().customer();
        let call = AttemptNotice { numbers: numbers(first), customer, ..self.notice(0, AttemptStage::Held) };
        let verdict = env.settings.loops.check(env.now.mono, call, self.setup.held_steps);
        if let LoopVerdict::Avoid(vendors) = &verdict
            && !vendors.is_empty()
        {
            plan.attempts.sort_by_key(|attempt| vendors.contains(&vendor(attempt)));
            self.setup.may_be_loop = true;
            self.note(crate::note::TraceNote::Found {
                what: "possible loop: the vendor of an earlier call with the same numbers is tried last".into(),
            });
        }
        Some(verdict)
    }

    /// Tells loop detection that `attempt` is about to be sent.
    pub(crate) fn track_attempt(&self, env: &NodeContextWithTime<'_>, attempt: &CallAttempt) {
        if let Some(caller) = self.caller.as_ref().filter(|_| self.is_wholesale(env, &attempt.plan)) {
            let CustomerId(customer) = caller.source.origin().customer();
            let (numbers, trunk, is_suspected) =
                (numbers(&attempt.plan), vendor(&attempt.plan), self.setup.may_be_loop);
            env.settings.loops.note(
                env.now.mono,
                AttemptNotice {
                    numbers,
                    customer,
                    trunk,
                    is_suspected,
                    ..self.notice(attempt.number, AttemptStage::Sent)
                },
            );
        }
    }

    /// Tells loop detection that an attempt rings or is over.
    pub(crate) fn track_stage(&self, env: &NodeContextWithTime<'_>, attempt: u32, stage: AttemptStage) {
        if self.media.hides_peers {
            env.settings.loops.note(env.now.mono, self.notice(attempt, stage));
        }
    }

    fn notice(&self, attempt: u32, stage: AttemptStage) -> AttemptNotice {
        AttemptNotice {
            attempt: rustc_hash::FxBuildHasher.hash_one((self.id, attempt)),
            stage: stage.into(),
            ..AttemptNotice::default()
        }
    }
}
