//! The order of trying: which attempt is next, and what the failure of one means for those that are left.

use crate::context::Env;
use crate::core::Core;
use crate::core::attempt::Try;
use crate::core::caller::Caller;
use crate::effect::Urge;
use crate::note::Note;
use crate::records::paying;
use routing::Attempt;
use sip::Message;
use trunk::Failure;

impl Core {
    /// Begins the next attempt of the route, if one is left: its channel is asked for, and the money of `payer`, who has transferred the call, or
    /// else of its caller.
    pub(crate) fn begin_attempt(&mut self, env: &Env<'_>, payer: Option<&Caller>) -> Option<Try> {
        let is_emergency = self.caller.as_ref().is_some_and(|caller| caller.emergency);
        let route = self.route.as_mut()?;
        if route.made >= env.settings.max_attempts && !is_emergency {
            return None;
        }
        let (plan, has_others) = route.next()?;
        let urge = Urge { has_others, is_emergency };
        route.made += 1;
        let since = route.since;
        self.unfit = None;
        self.attempts += 1;
        let number = self.attempts;
        let seed = self.chance.next();
        self.note(Note::attempt(number, &plan));
        let delivery = self.caller.as_deref().and_then(|caller| crate::core::forwarded::delivery(caller, &plan.target));
        self.out.extend(delivery.map(crate::effect::Effect::Delivered));
        let wants = paying::wanted(self, env, payer, &plan);
        self.resources.seize(&mut self.out, number, plan.target.clone(), (seed, urge, wants));
        Some(Try { urge, ..Try::new(number, plan, env.now, since) })
    }

    /// How an attempt under way stands to those that are left.
    pub(crate) fn urge(&self) -> Urge {
        Urge {
            has_others: self.route.as_ref().is_some_and(|route| !route.attempts.is_empty()),
            is_emergency: self.caller.as_ref().is_some_and(|caller| caller.emergency),
        }
    }

    /// The carrier of an attempt takes no call now, as far as is known: nothing was tried, and the others come first.
    pub(crate) fn put_off(&mut self, attempt: &Try) {
        self.note(Note::PutOff { attempt: attempt.number });
        // The next one has this number: no record speaks of what was not tried. A late answer may have taken a number since.
        if self.attempts == attempt.number {
            self.attempts -= 1;
        }
        if let Some(route) = &mut self.route {
            route.made -= 1;
            route.put_off(attempt.plan.clone());
        }
    }

    /// An attempt is followed by another one: what its refusal has told may be more than that the other fails.
    pub(crate) fn keep_refusal(&mut self, failure: Failure, message: Option<&Message>) {
        if let (Some(route), Some(message), true) = (&mut self.route, message, failure.is_telling()) {
            route.refusal = Some((failure, Box::new(message.clone())));
        }
    }

    /// What the caller is told in place of a last failure that says nothing of the person or the number (RFC 3261 §16.7 step 6).
    pub(crate) fn take_refusal(&mut self, last: Failure) -> Option<(Failure, Box<Message>)> {
        self.route.as_mut()?.refusal.take().filter(|_| !last.is_telling())
    }

    /// Whether another attempt follows one that has failed so. Those that could only repeat it are dropped. `dialled` is the number
    /// that was called at first.
    pub(crate) fn reroute(&mut self, env: &Env<'_>, dialled: &str, attempt: &Try, failure: Failure) -> bool {
        let Some(route) = &mut self.route else { return false };
        if attempt.urge.is_emergency {
            // It was left early, as another could be quicker. If none is, it has all its time.
            let is_silent = matches!(failure, Failure::Timeout | Failure::Absent) && !attempt.hops.is_empty();
            if attempt.urge.has_others && is_silent {
                route.put_off(attempt.plan.clone());
            }
            return !route.attempts.is_empty();
        }
        let (repeats, why) = (attempt.reroutes(failure), failure.missed(attempt.rang));
        // A number of ours may say where its calls go when they fail so; else the next one calls the same through somebody else.
        let follows = |next: &Attempt| env.view.stands_in(dialled, &attempt.plan, next, why).unwrap_or(repeats);
        let next = route.attempts.iter().position(follows);
        if let Some(at) = next {
            route.attempts.drain(..at);
            route.put_off = route.put_off.min(route.attempts.len());
        }
        next.is_some()
    }
}
