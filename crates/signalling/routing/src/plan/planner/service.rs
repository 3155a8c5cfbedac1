//! The operator's interventions in routing: suspended accounts, disabled trunks, diverted DIDs and test calls.
//! Emergency calls and their callbacks are exempt.

use super::{DidForwardingContext, Planner, by_words};
use crate::called::CalledNumber;
use crate::plan::RingGroupMember;
use crate::plan::{AttemptTarget, Refusal, gate};
use schema::Ring;
use schema::{Destination, MAX_FORWARD_CHAIN, Name, Number, Prefix, Trunk};
use std::sync::Arc;

impl<'a> Planner<'a> {
    /// Routes an emergency callback to a DID. It is exempt from the restrictions of the called account, but a paying
    /// caller keeps its own. If the DID is diverted or would reject the call, it goes to the DID's own trunk or SIP
    /// user. A suspended account therefore receives the call, but cannot forward it.
    pub(super) fn call_back(&mut self, row: &'a Arc<Number>) -> Result<(), Refusal> {
        if self.view.sell_deck_of(self.query.origin).is_some() {
            gate::screen(self.view, self.query.origin.trunk(), &CalledNumber::of_number(row.reached_as(self.reached)))?;
            self.authorize_on_net(row)?;
        }
        self.plan.number = Some(row.clone());
        self.call_emergency_callers(row);
        let callers = self.plan.attempts.len();
        // The person who needs help is at the DID's own phone. The diversion remains as the fallback.
        if gate::diversion(self.view, row).is_some() {
            self.call_own_destination(row)?;
        }
        let usual = self.through_number(row, None);
        if self.plan.attempts.len() == callers {
            self.call_own_destination(row)?;
        }
        if self.plan.attempts.is_empty() { usual } else { Ok(()) }
    }

    /// Plans the parties that have presented a shared DID, ahead of its menu, queue or mailbox (RFC 7090 §1).
    fn call_emergency_callers(&mut self, row: &'a Arc<Number>) {
        let (view, callers) = (self.view, self.hints.emergency_callers);
        if callers.iter().all(|caller| *caller == row.to) {
            return;
        }
        let inbound = gate::inbound_charges(view, self.query.origin.trunk(), &self.requester().account, row);
        self.inbound.extend(inbound.into_iter().flatten());
        self.is_calling_back = true;
        let led = DidForwardingContext {
            by: Some(row),
            ring_seconds: Some(super::DEFAULT_RING_SECONDS),
            ..DidForwardingContext::default()
        };
        let own = callers.iter().filter(|caller| view.tables().owner_of(caller) == gate::owner(view, row));
        for member in (0..).zip(own) {
            // The DID's own destination follows in any case.
            let _ = self.call_member(row, (&RingGroupMember::CALLBACK_GROUP.into(), Ring::InOrder), member, led);
        }
        self.is_calling_back = false;
        self.inbound.clear();
    }

    /// Plans the trunk or SIP user that a DID leads to, if any, even if it is out of service.
    fn call_own_destination(&mut self, row: &'a Arc<Number>) -> Result<(), Refusal> {
        let view = self.view;
        let next = |(row, _): &(&'a Arc<Number>, Option<schema::E164>)| {
            if let Destination::Number(to) = row.to { Some((view.number(to)?, Some(to))) } else { None }
        };
        let mut chain = std::iter::successors(Some((row, self.reached)), next).take(MAX_FORWARD_CHAIN);
        let last = chain.find(|(row, _)| matches!(row.to, Destination::Trunk(_) | Destination::User(_)));
        let Some((last, reached)) = last else { return Ok(()) };
        let before = std::mem::replace(&mut self.reached, reached);
        let inbound = gate::inbound_charges(view, self.query.origin.trunk(), &self.requester().account, row);
        self.inbound.extend(inbound.into_iter().flatten());
        self.is_calling_back = true;
        let planned =
            self.lead_to(last, &last.to, DidForwardingContext { by: Some(last), ..DidForwardingContext::default() });
        self.is_calling_back = false;
        self.reached = before;
        self.inbound.clear();
        planned
    }

    /// Routes a test call to the gateway under test and nowhere else. The screens still apply.
    pub(super) fn call_tested(&mut self, trunk: &str, dialled: &Arc<str>) -> Result<(), Refusal> {
        gate::screen(self.view, None, &CalledNumber::parse(dialled)?)?;
        let trunk = self.view.trunk(trunk).ok_or(Refusal::NoRoute)?;
        // Only a leg that a plan chose counts as an outbound one, which the carrier charges for.
        let plan: Option<Name> = self.query.origin.trunk().map(|origin| origin.name.clone());
        let target = match self.hints.tested_gateway {
            Some(index) => {
                let mut narrowed = Trunk::clone(trunk);
                let gateways = &mut narrowed.egress.as_mut().ok_or(Refusal::NoRoute)?.gateways;
                *gateways = vec![gateways.get(index).ok_or(Refusal::NoRoute)?.clone()];
                AttemptTarget::Trunk(narrowed.into())
            }
            None if trunk.registers() => AttemptTarget::Registered(trunk.clone()),
            None => return Err(Refusal::NoRoute),
        };
        self.push(target, dialled, plan.as_ref(), Prefix::EMPTY, DidForwardingContext::default());
        Ok(())
    }

    /// Routes an account's own call to the echo test. Returns `false` for any other call.
    pub(super) fn call_echo(&mut self, dialled: &Arc<str>) -> bool {
        let Some(account) = self.query.origin.account().filter(|_| !self.is_redirect) else { return false };
        let target = AttemptTarget::Trunk(Trunk::of_echo(account.clone()).into());
        self.push(target, dialled, None, Prefix::EMPTY, DidForwardingContext::default());
        true
    }

    /// Whether the call may use trunks that are out of service. An emergency call tries them last, and a test call
    /// shows whether they work again.
    pub(super) fn is_exempt(&self) -> bool {
        self.plan.emergency
            || self.is_calling_back
            || self.is_unlisted_emergency
            || self.query.origin.trunk().is_some_and(|trunk| trunk.tested().is_some())
    }

    pub(super) fn is_out_of_service(&self, trunk: &Trunk) -> bool {
        trunk.is_disabled(self.query.at) || self.view.is_suspended(trunk.account.as_ref())
    }

    /// Rejects a trunk that is out of service. `plan` and `prefix` are the route that lists it, if any.
    pub(super) fn check_trunk(
        &mut self,
        trunk: &Trunk,
        plan: Option<&Name>,
        prefix: Prefix,
        led: DidForwardingContext<'_>,
    ) -> Result<(), Refusal> {
        if !self.is_out_of_service(trunk) || self.is_exempt() {
            return Ok(());
        }
        let is_disabled = trunk.is_disabled(self.query.at);
        let why = if is_disabled { "it is disabled" } else { "its account is suspended" };
        self.note(false, || (format!("trunk {}", trunk.name), by_words(plan, prefix, led), why.to_owned()));
        Err(if is_disabled || plan.is_some() { Refusal::Disabled } else { Refusal::CalleeSuspended })
    }

    /// Rejects a DID of a suspended account, which must not forward calls at its cost either, and a caller that the
    /// account blocks.
    pub(super) fn check_owner(&mut self, row: &Number) -> Result<(), Refusal> {
        let owner = gate::owner(self.view, row);
        self.check_callee(owner, || format!("number {}", row.number))?;
        let Some(account) = owner.and_then(|name| self.view.account(name)) else { return Ok(()) };
        if self.is_calling_back || !account.blocked_callers.iter().any(|prefix| self.caller.begins_with(*prefix)) {
            return Ok(());
        }
        self.note(false, || {
            (format!("number {}", row.number), String::new(), "its account blocks the caller".to_owned())
        });
        Err(Refusal::DeniedCaller { why: "caller blocked by the called account", has_redress: false })
    }

    /// Rejects a callee of a suspended `account`. `what` names the callee.
    pub(super) fn check_callee(&mut self, account: Option<&Name>, what: impl Fn() -> String) -> Result<(), Refusal> {
        if self.is_calling_back || !self.view.is_suspended(account) {
            return Ok(());
        }
        self.note(false, || (what(), String::new(), "its account is suspended".to_owned()));
        Err(Refusal::CalleeSuspended)
    }

    /// Whether a DID's account diverts it. An explanation shows this.
    pub(super) fn is_diverted(&mut self, row: &Number) -> bool {
        let Some(to) = gate::diversion(self.view, row) else { return false };
        self.note(true, || {
            (format!("number {}", row.number), String::new(), format!("its account diverts it to {to}"))
        });
        true
    }
}
