//! Attempt order and failover: which attempt is next, and how a failure affects the remaining ones.

use crate::context::NodeContextWithTime;
use crate::core::CommonState;
use crate::core::attempt::CallAttempt;
use crate::core::caller::Caller;
use crate::effect::AttemptFlags;
use crate::note::TraceNote;
use crate::records::incoming;
use crate::setup::emergency;
use routing::{Attempt, MissedCallReason};
use sip::Message;
use trunk::AttemptFailure;

impl CommonState {
    /// Takes the next attempt from the route.
    pub(crate) fn begin_attempt(&mut self, context: &NodeContextWithTime<'_>) -> Option<CallAttempt> {
        let (mut plan, has_others) =
            self.has_attempt_left(context).then(|| self.setup.route.as_mut()?.take_next_attempt())??;
        let flags = AttemptFlags { has_others, ..self.attempt_flags(context, &plan) };
        let is_emergency_transfer = self.is_emergency_transfer(&plan);
        let route = self.setup.route.as_mut()?;
        route.started_attempts += 1;
        let route_choice = plan.take_route_choice().or(route.unused_choice.take());
        let since = route.since;
        let requester = route.requester.clone();
        self.setup.media_mismatch = None;
        self.attempt_count += 1;
        let number = self.attempt_count;
        if let Some(findings) = self.caller.as_mut().and_then(|caller| caller.findings.as_mut()) {
            // A deferred attempt may have had this number.
            findings.transfer_attempts.retain(|earlier| *earlier != number);
            findings.transfer_attempts.extend(is_emergency_transfer.then_some(number));
        }
        let is_outbound = plan.forwarded_by.is_none() && plan.plan.is_some();
        if let Some(caller) = self.caller.as_mut().filter(|caller| !is_outbound && caller.did_owner.is_none()) {
            caller.did_owner = incoming::did_owner(context, caller).cloned();
        }
        let delivery =
            self.caller.as_deref().and_then(|caller| crate::core::forwarded::record_delivery(caller, &plan.target));
        self.effects.extend(delivery.map(crate::effect::Effect::Delivered));
        Some(CallAttempt { flags, requester, route_choice, ..CallAttempt::new(number, plan, context.now, since) })
    }

    /// Whether [`Self::begin_attempt`] would begin one.
    pub(crate) fn has_attempt_left(&self, context: &NodeContextWithTime<'_>) -> bool {
        let Some(route) = &self.setup.route else { return false };
        let is_allowed = |next: &Attempt| {
            route.started_attempts < next.max_attempts.unwrap_or(context.settings.max_attempts)
                || self.attempt_flags(context, next).is_emergency
        };
        route.attempts.front().is_some_and(is_allowed)
    }

    /// The flags of an attempt that has been taken from the route.
    pub(crate) fn attempt_flags(&self, context: &NodeContextWithTime<'_>, attempt: &Attempt) -> AttemptFlags {
        let payer = self.route_requester();
        let caller = self.caller.as_deref();
        // The emergency service may pass its caller on to an ordinary number.
        let is_by_service = payer.is_none_or(|payer| emergency::takes_emergency_calls(context.view, &payer.source));
        AttemptFlags {
            has_others: self.setup.route.as_ref().is_some_and(|route| !route.attempts.is_empty()),
            is_emergency: self.is_emergency_transfer(attempt)
                || caller.is_some_and(|it| it.is_emergency && is_by_service),
            is_callback: payer.or(caller).is_some_and(|caller| caller.is_emergency_callback_to(attempt)),
            is_resumed: false,
        }
    }

    fn route_requester(&self) -> Option<&Caller> {
        Some(&self.setup.route.as_ref()?.requester.as_ref()?.caller)
    }

    fn is_emergency_transfer(&self, attempt: &Attempt) -> bool {
        self.route_requester().is_some_and(|payer| payer.is_emergency)
            || self.caller.as_ref().is_some_and(|caller| caller.plans_emergency_transfer(attempt))
    }

    /// Defers an attempt whose carrier is known to be unavailable. No INVITE was sent for it, and the other attempts
    /// are tried first.
    pub(crate) fn defer_attempt(&mut self, attempt: &CallAttempt) {
        self.add_trace_note(TraceNote::PutOff { attempt: attempt.number });
        // Give the number to the next attempt, because a deferred attempt has no CDR row. That is not possible if a
        // late answer has used a higher number since.
        if self.attempt_count == attempt.number {
            self.attempt_count -= 1;
        }
        if let Some(route) = &mut self.setup.route {
            route.started_attempts -= 1;
            route.unused_choice.clone_from(&attempt.route_choice);
            route.defer_attempt(attempt.plan.clone());
        }
    }

    /// Stores a rejection that concerns the callee or the number before failing over, because it may be more
    /// informative to the caller than the next attempt's failure.
    pub(crate) fn store_informative_refusal(&mut self, failure: AttemptFailure, message: Option<&Message>) {
        if let (Some(route), Some(message), true) = (&mut self.setup.route, message, failure.is_callee_specific()) {
            route.refusal = Some((failure, Box::new(message.clone())));
        }
    }

    /// Takes the stored earlier rejection, to send to the caller in place of the `last` failure. `None` if there is
    /// none, or if `last` itself concerns the callee or the number (RFC 3261 §16.7 step 6).
    pub(crate) fn take_refusal(&mut self, last: AttemptFailure) -> Option<(AttemptFailure, Box<Message>)> {
        let refusal = self.setup.route.as_mut()?.refusal.take();
        if last.is_callee_specific() { None } else { refusal }
    }

    /// Returns whether the call fails over to another attempt after this failure, and drops the planned attempts that
    /// could only repeat the failure. `dialled` is the originally called number.
    pub(crate) fn decide_failover(
        &mut self,
        context: &NodeContextWithTime<'_>,
        dialled: &str,
        attempt: &CallAttempt,
        failure: AttemptFailure,
    ) -> bool {
        if attempt.flags.is_emergency {
            emergency::plan_retry(self, attempt, failure);
            return self.has_attempt_left(context);
        }
        let repeats = attempt.fails_over_after(failure) || self.is_vendor_refusal(context, attempt, failure);
        let Some(route) = &mut self.setup.route else { return false };
        if attempt.call_id.is_empty() {
            route.unused_choice.clone_from(&attempt.route_choice);
        }
        // A route's limit counts only the attempts that were sent.
        route.started_attempts = route
            .started_attempts
            .saturating_sub((attempt.plan.max_attempts.is_some() && attempt.hops.is_empty()).into());
        // A DID may specify a destination for this kind of failure. Otherwise the next attempt calls the same number
        // through another carrier.
        let find_next = |why: Option<MissedCallReason>| {
            let follows = |next: &Attempt| context.view.stands_in(dialled, &attempt.plan, next, why).unwrap_or(repeats);
            Some((route.attempts.iter().position(follows)?, why))
        };
        let mut next = find_next(failure.missed(attempt.has_rung));
        if failure == AttemptFailure::CustomerFull {
            // A DID without `on_busy` overflows to its destination for failures.
            let overflow = find_next(Some(MissedCallReason::Unreachable));
            next = next.into_iter().chain(overflow).min_by_key(|(at, _)| *at);
        }
        if let Some((at, why)) = next {
            let fallback = &route.attempts[at];
            let is_same_group = attempt.plan.member.iter().zip(&fallback.member).any(|(a, b)| a.group == b.group);
            if !is_same_group && context.view.stands_in(dialled, &attempt.plan, fallback, why).is_some() {
                route.missed = why;
            }
            route.attempts.drain(..at);
            route.put_off = route.put_off.min(route.attempts.len());
            // The limit on attempts applies to each member of a ring group, or the last ones would never ring.
            if route.attempts.front().is_some_and(|next| next.member != attempt.plan.member) {
                route.started_attempts = 0;
                route.put_off = 0;
            }
        }
        next.is_some()
    }
}
