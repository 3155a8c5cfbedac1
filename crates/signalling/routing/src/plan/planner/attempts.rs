//! Adds an attempt to the plan, if it passes the checks that all targets share.

use super::{
    Arc, Attempt, AttemptDetails, AttemptTarget, CallOrigin, Candidate, DEFAULT_RING_SECONDS, DidForwardingContext,
    Name, Planner, Prefix, Trunk, by_words,
};

impl Planner<'_> {
    /// Adds the attempts for a trunk. A trunk that registers is called at its registered contact first, then at any
    /// gateways.
    pub(super) fn push_trunk(
        &mut self,
        name: &Name,
        called: &Arc<str>,
        plan: Option<&Name>,
        prefix: Prefix,
        led: DidForwardingContext<'_>,
    ) {
        if let Some(trunk) = self.view.trunk(name) {
            self.push_known(trunk, called, plan, prefix, led);
        }
    }

    pub(super) fn push_known(
        &mut self,
        trunk: &Arc<Trunk>,
        called: &Arc<str>,
        plan: Option<&Name>,
        prefix: Prefix,
        led: DidForwardingContext<'_>,
    ) {
        if let Err(refusal) = self.check_trunk(trunk, plan, prefix, led) {
            self.skipped = Some(refusal);
            return;
        }
        let name = &trunk.name;
        // A short number means something else in another country. Emergency numbers have their own trunks.
        let is_short = !called.starts_with('+') && plan.is_some();
        if is_short
            && let Some((here, there)) = self.country.zip(self.view.notation(CallOrigin::Trunk(trunk)).country)
            && here != there
        {
            let why = || format!("{called} is a short number in {here}, but the trunk is in {there}");
            self.note(false, || (format!("trunk {name}"), by_words(plan, prefix, led), why()));
            return;
        }
        if !trunk.takes_calls() {
            self.note(false, || {
                (format!("trunk {name}"), by_words(plan, prefix, led), "it has no gateway and does not register".into())
            });
        }
        if trunk.registers() {
            self.push(AttemptTarget::Registered(trunk.clone()), called, plan, prefix, led);
        }
        if trunk.egress.as_ref().is_some_and(|egress| !egress.gateways.is_empty()) {
            self.push(AttemptTarget::Trunk(trunk.clone()), called, plan, prefix, led);
        }
    }

    pub(super) fn push(
        &mut self,
        target: AttemptTarget,
        called: &Arc<str>,
        plan: Option<&Name>,
        prefix: Prefix,
        led: DidForwardingContext<'_>,
    ) {
        let attempts = &self.plan.attempts;
        if self.is_full() {
            return;
        }
        // Compare row addresses first, because attempts are large and each is checked against all earlier ones.
        let row = target.row();
        let is_same = |(attempt, known): (&Attempt, &usize)| {
            *known == row && attempt.target.is(&target) && attempt.called == *called && attempt.member == self.member
        };
        let again = attempts.iter().zip(&self.rows).any(is_same);
        let why_not = match attempts.len() {
            count if count == self.room && self.member.is_some() => Some("a member has at most 4 attempts"),
            count if count == self.room => Some("a call has at most 32 attempts"),
            _ if again => Some("it is already earlier in the route"),
            _ => None,
        };
        let why = || match why_not {
            Some(why) => why.to_owned(),
            None => format!("attempt {}, calling {called}", attempts.len() + 1),
        };
        if self.query.explain {
            let candidate = Candidate {
                what: target.to_string(),
                by: by_words(plan, prefix, led),
                kept: why_not.is_none(),
                why: why(),
                cost: None,
                profit: None,
            };
            self.plan.candidates.push(candidate);
        }
        if why_not.is_none() {
            self.rows.push(row);
            let bill_to = self.bill_to(&target, called);
            self.plan.attempts.push(Attempt(AttemptDetails {
                target,
                called: called.clone(),
                plan: plan.cloned(),
                prefix,
                ring_seconds: led.ring_seconds.or(self.mailbox.map(|_| DEFAULT_RING_SECONDS)),
                forwarded_by: led.by.cloned(),
                bill_to,
                caller: self.caller,
                ported: self.hints.ported,
                member: self.member.clone(),
                max_attempts: None,
                route_choice: None,
            }));
        }
    }

    /// Whether further candidates can be skipped; a route may have many more trunks than a call has attempts.
    pub(super) fn is_full(&self) -> bool {
        self.plan.attempts.len() == self.room && !self.query.explain
    }
}
