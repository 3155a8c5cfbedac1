//! The routing steps before a plan: emergency numbers, blocklists, DIDs and ported numbers.

mod attempt_context;
mod attempts;
mod decided;
mod extensions;
mod groups;
mod routes;
mod service;
mod steering;
mod users;
mod voicemail;

use super::fallback::{ForwardingBranch, branches, user_of};
use super::gate;
use super::restrictions::PayerRestrictions;
use super::{
    AnsweredMenuOrStreamLeg, Attempt, AttemptDetails, AttemptTarget, BillTo, CallOrigin, Candidate, ExternalCallHints,
    MAX_DIDS_EXAMINED_PER_CALL, MissedCallReason, PlannedAttempts, Query, Refusal, RingGroupMember,
};
use crate::CallerId;
use crate::called::CalledNumber;
use crate::view::View;
use attempt_context::{DidForwardingContext, by_words, when};
use rating::ChargeRole;
use schema::country::Country;
use schema::digits::{E164, Prefix};
use schema::{Destination, Emergency, MAX_FORWARD_CHAIN, Name, Number, Ported, Trunk};
use smallvec::SmallVec;
use std::sync::Arc;

/// Maximum attempts per call, regardless of its DIDs and plans. The members of ring groups have their own limit.
const MAX_ATTEMPTS: usize = 32;
/// Default ring time in seconds before a forwarding on no answer, or a mailbox.
const DEFAULT_RING_SECONDS: u32 = 30;

/// Routes a call. Also returns the candidates, so that they are available when routing fails. `redirected` is the
/// attempt that `query.origin` answered with a 3xx, with the account that placed that call.
pub(crate) fn plan(
    view: &View,
    query: &Query<'_>,
    caller: CallerId,
    hints: ExternalCallHints<'_>,
    redirected: Option<(&Attempt, &str)>,
) -> (Result<PlannedAttempts, Refusal>, Vec<Candidate>) {
    let mut planner = Planner { hints, is_redirect: redirected.is_some(), ..Planner::new(view, query, caller) };
    let dialled: Arc<str> = query.called.into();
    let deck = query.origin.trunk().and_then(Trunk::sell_deck).cloned();
    match redirected {
        None => {
            let account = query.origin.account().cloned().unwrap_or_default();
            planner.requests.push(BillTo {
                account,
                number: dialled.clone(),
                role: ChargeRole::Caller,
                deck,
                previous: None,
            });
        }
        Some((attempt, originator)) => {
            planner.requests.push(attempt.payer(originator));
            // The target rings in place of a member, so no mailbox may take the call from the others.
            planner.member.clone_from(&attempt.member);
            let of_number = || gate::owner(view, attempt.forwarded_by.as_ref()?);
            if let Some(account) = query.origin.account().or_else(of_number) {
                planner.request(account.clone(), dialled.clone(), deck);
            }
        }
    }
    let outcome = planner.run(&dialled);
    planner.finish(outcome)
}

/// Routes the leg to `to` that replaces an `answered` menu or stream.
pub(crate) fn onward(
    view: &View,
    query: &Query<'_>,
    caller: CallerId,
    hints: ExternalCallHints<'_>,
    answered: &AnsweredMenuOrStreamLeg,
    to: &Destination,
) -> Result<PlannedAttempts, Refusal> {
    after_answer(view, query, caller, hints, answered, |planner, row, led| planner.lead_to(row, to, led))
}

/// Plans the leg to a stored destination, for a call that has reached `row` from a caller who pays nothing.
pub(super) fn forwarded(
    view: &View,
    query: &Query<'_>,
    row: &Arc<Number>,
    to: &Destination,
) -> Result<PlannedAttempts, Refusal> {
    let mut planner =
        Planner { is_redirect: true, reached: Some(row.number), ..Planner::new(view, query, CallerId::default()) };
    let (account, number) = (Name::default(), query.called.into());
    planner.requests.push(BillTo { account, number, role: ChargeRole::Caller, deck: None, previous: None });
    let outcome = planner.lead_to(row, to, DidForwardingContext { by: Some(row), ..DidForwardingContext::default() });
    planner.finish(outcome).0
}

/// Lets `route` plan on behalf of the DID that led to an `answered` local party.
fn after_answer<'a>(
    view: &'a View,
    query: &'a Query<'a>,
    caller: CallerId,
    hints: ExternalCallHints<'a>,
    answered: &AnsweredMenuOrStreamLeg,
    route: impl FnOnce(&mut Planner<'a>, &'a Arc<Number>, DidForwardingContext<'a>) -> Result<(), Refusal>,
) -> Result<PlannedAttempts, Refusal> {
    let row = view.number(answered.number).ok_or(Refusal::UnknownNumber)?;
    let mut planner =
        Planner { hints, is_redirect: true, reached: Some(answered.number), ..Planner::new(view, query, caller) };
    planner.requests.push(answered.payer.clone());
    let led = DidForwardingContext { by: Some(row), ..DidForwardingContext::default() };
    let outcome = planner.check_owner(row).and_then(|()| route(&mut planner, row, led));
    planner.finish(outcome).0
}

/// Routes the outside number of an `attempt` again, by its LRN. `route` are the trunks that a lookup chose for it.
pub(crate) fn ported(
    view: &View,
    query: &Query<'_>,
    attempt: &Attempt,
    ported: Ported,
    route: &[String],
) -> Result<PlannedAttempts, Refusal> {
    let mut planner = Planner {
        hints: ExternalCallHints { ported: Some(ported), route, ..ExternalCallHints::default() },
        follows_decision: true,
        is_redirect: true,
        member: attempt.member.clone(),
        room: if attempt.member.is_some() { groups::MAX_RING_GROUP_MEMBER_ATTEMPTS } else { MAX_ATTEMPTS },
        ..Planner::new(view, query, attempt.caller)
    };
    planner.requests.push(attempt.payer(query.origin.account().map_or("", |account| account)));
    let led = DidForwardingContext {
        by: attempt.forwarded_by.as_ref(),
        ring_seconds: attempt.ring_seconds,
        ..DidForwardingContext::default()
    };
    let plan = attempt.plan.as_deref().ok_or(Refusal::NoPlan)?;
    let outcome = planner.by_plan(plan, &attempt.called, &CalledNumber::parse(&attempt.called)?, led);
    planner.finish(outcome).0
}

struct Planner<'a> {
    view: &'a View,
    query: &'a Query<'a>,
    caller: CallerId,
    hints: ExternalCallHints<'a>,
    /// The DID's own destination is being planned for an emergency callback that would otherwise be rejected.
    is_calling_back: bool,
    /// One of [`ExternalCallHints::destinations`] is being planned for a DID.
    follows_decision: bool,
    /// [`View::is_unlisted_emergency`] of the dialled number.
    is_unlisted_emergency: bool,
    /// The caller's country, if configured.
    country: Option<Country>,
    plan: PlannedAttempts,
    /// The number that is being routed, which is longer than that of its DID in a block.
    reached: Option<E164>,
    chain: SmallVec<[E164; MAX_FORWARD_CHAIN]>,
    /// The number of DIDs examined.
    numbers: u32,
    /// The memory address of each attempt's target row.
    rows: SmallVec<[usize; MAX_ATTEMPTS]>,
    /// The chain of accounts and the numbers they requested: the caller, then each account that forwarded the call.
    /// Never empty.
    requests: SmallVec<[BillTo; 2]>,
    /// The inbound charges of the DIDs in `chain`.
    inbound: Vec<BillTo>,
    /// The origin is redirecting another party's call.
    is_redirect: bool,
    /// Why a target that is out of service was skipped. It is the refusal if no other target remains.
    skipped: Option<Refusal>,
    /// The member of a ring group that is being planned.
    member: Option<Arc<RingGroupMember>>,
    /// The most attempts that the plan may have at this point.
    room: usize,
    /// The ring groups that have been planned.
    groups: Vec<&'a Name>,
    /// The stand-ins of the users that are forwarding the call, each with the length of `chain` before it.
    users: Vec<(usize, Arc<Number>)>,
    /// The user whose mailbox will follow the attempts that are being planned.
    mailbox: Option<&'a Name>,
}

impl<'a> Planner<'a> {
    fn new(view: &'a View, query: &'a Query<'a>, caller: CallerId) -> Self {
        Self {
            view,
            query,
            caller,
            hints: ExternalCallHints::default(),
            is_calling_back: false,
            follows_decision: false,
            is_unlisted_emergency: view.is_unlisted_emergency(query.origin, query.called),
            country: view.notation(query.origin).country,
            plan: PlannedAttempts::default(),
            reached: None,
            chain: SmallVec::new(),
            numbers: 0,
            rows: SmallVec::new(),
            requests: SmallVec::new(),
            inbound: Vec::new(),
            is_redirect: false,
            skipped: None,
            member: None,
            room: MAX_ATTEMPTS,
            groups: Vec::new(),
            users: Vec::new(),
            mailbox: None,
        }
    }

    fn finish(self, outcome: Result<(), Refusal>) -> (Result<PlannedAttempts, Refusal>, Vec<Candidate>) {
        match outcome {
            Ok(()) if !self.plan.attempts.is_empty() => (Ok(self.plan), Vec::new()),
            Ok(()) | Err(Refusal::NoRoute) => (Err(self.skipped.unwrap_or(Refusal::NoRoute)), self.plan.candidates),
            Err(refusal) => (Err(refusal), self.plan.candidates),
        }
    }

    fn run(&mut self, dialled: &Arc<str>) -> Result<(), Refusal> {
        let view = self.view;
        if let Some(trunk) = self.query.origin.trunk().and_then(Trunk::tested) {
            return self.call_tested(trunk, dialled);
        }
        if let Some(emergency) = view.emergency(self.query.origin, dialled) {
            return self.call_emergency(emergency);
        }
        if self.hints.is_callback
            && let Some(row) = E164::dialled(dialled).and_then(|number| view.number(number))
        {
            self.reached = E164::dialled(dialled);
            return self.call_back(row);
        }
        if view.is_suspended(self.query.origin.account()) && !self.is_unlisted_emergency {
            return Err(Refusal::Suspended);
        }
        // A trusted network screens the presentation numbers of its own customers.
        let shown = self.caller.presentation().filter(|_| !self.query.origin.trunk().is_some_and(Trunk::is_trusted));
        let is_blocked = |caller: Prefix| view.screening().blocks_caller(caller);
        if is_blocked(Prefix::leading(self.query.caller)) || shown.map(E164::digits).is_some_and(is_blocked) {
            return Err(self.blocked("caller not allowed"));
        }
        if let Some(user) = view.user_in(self.query.origin.account().map(|name| &**name), dialled) {
            return self.push_user(&user.name, dialled, DidForwardingContext::default());
        }
        if let Some(colleague) = view.colleague(self.query.origin, dialled) {
            return self.call_colleague(colleague, dialled);
        }
        if let Some(user) = self.dialled_mailbox(dialled) {
            return self.push_mailbox(user, dialled, DidForwardingContext::default());
        }
        if **dialled == *Trunk::ECHO_NUMBER && self.call_echo(dialled) {
            return Ok(());
        }
        // Calls within an account are exempt from these two, and so is an emergency number that no screen lists.
        if !self.is_unlisted_emergency {
            if shown
                .into_iter()
                .chain(self.query.caller.parse::<E164>())
                .any(|caller| view.tables().dno().contains(caller))
            {
                return Err(self.blocked("caller is on the do-not-originate list"));
            }
            if view.screening().blocks_as_invalid(self.query.caller) {
                return Err(self.blocked("invalid caller ID"));
            }
        }
        self.dial(dialled)
    }

    /// Screens and routes a number that the origin calls.
    fn dial(&mut self, dialled: &Arc<str>) -> Result<(), Refusal> {
        let view = self.view;
        let called = CalledNumber::parse(dialled)?;
        // This also holds for a call to one of our DIDs.
        gate::screen(view, self.query.origin.trunk(), &called)?;
        self.reached = called.routed_number();
        match self.reached.map_or(Ok(None), |number| view.reach(self.query.origin.trunk(), number))? {
            Some(row) => {
                self.plan.number = Some(row.clone());
                self.through_number(row, None)
            }
            None if let [Destination::Number(number)] = self.hints.destinations => self.dial_decided_number(*number),
            None => self.by_plan(
                self.plan_of_origin().ok_or(Refusal::NoPlan)?,
                dialled,
                &called,
                DidForwardingContext::default(),
            ),
        }
    }

    /// The refusal of a call because of its caller ID.
    fn blocked(&self, why: &'static str) -> Refusal {
        Refusal::DeniedCaller { why, has_redress: self.view.redress().is_some() }
    }

    /// Records that `account` forwards the call to `number`. The previous account in the chain still pays for the
    /// number that it called, if that number is outside its own account. `deck` is the sell deck of the account's
    /// trunk.
    fn request(&mut self, account: Name, number: Arc<str>, deck: Option<Name>) {
        let last = self.requester();
        let is_other = last.account != account && !last.account.is_empty();
        let previous = if is_other { Some(Arc::new(last.clone())) } else { last.previous.clone() };
        self.requests.push(BillTo { account, number, role: ChargeRole::Forwarder, deck, previous });
    }

    /// The last account in the forwarding chain and the number that it called. Without forwarding, this is the caller.
    fn requester(&self) -> &BillTo {
        &self.requests[self.requests.len() - 1]
    }

    /// The paying accounts and billed numbers: each account that sent the call outside itself pays for the number that
    /// it requested. Forwarding or redirecting therefore never changes the caller's price.
    fn bill_to(&self, target: &AttemptTarget, called: &str) -> Option<Arc<BillTo>> {
        let pays = |request: &BillTo| !gate::is_internal(&request.account, target.as_origin());
        let index = self.requests.iter().rposition(pays).unwrap_or(0);
        let is_as_dialled = index == 0 && !self.is_redirect && *self.requests[0].number == *called;
        if is_as_dialled && self.requests[0].deck.is_none() && self.inbound.is_empty() {
            return None;
        }
        let mut payer = self.requests[index].clone();
        for charge in &self.inbound {
            payer.previous = Some(Arc::new(BillTo { previous: payer.previous.take(), ..charge.clone() }));
        }
        Some(Arc::new(payer))
    }

    /// Checks the caller's sell deck and restrictions for another account's DID, which is sold like any other call.
    fn authorize_on_net(&mut self, row: &Number) -> Result<(), Refusal> {
        let payer @ BillTo { account, number, .. } = self.requester();
        let is_early_delivery = !row.status.is_active() && self.view.sell_deck_of(self.query.origin).is_none();
        if account.is_empty() || is_early_delivery || gate::owner(self.view, row) == Some(account) {
            return Ok(());
        }
        let (view, what) = (self.view, || (format!("number {}", row.number), String::new()));
        let user = self.users.last().filter(|(dids, _)| *dids == self.chain.len()).map(|(_, row)| row);
        let forwarder = user.or_else(|| view.number(*self.chain.last()?)).map(|row| &**row);
        let restrictions =
            PayerRestrictions::of(view, view.account(account).map(|row| &**row), self.query.origin, forwarder);
        let verdict = gate::authorize(view, payer, &CalledNumber::parse(number)?, None, self.caller, self.query.at);
        verdict.inspect_err(|refusal| {
            self.note(false, || (format!("number {}", row.number), String::new(), refusal.to_string()));
        })?;
        restrictions.map_or(Ok(()), |restrictions| self.check_restrictions(&restrictions, None, what))
    }

    fn plan_of_origin(&self) -> Option<&'a str> {
        match self.query.origin {
            CallOrigin::Trunk(trunk) => trunk.ingress.as_ref()?.plan.as_deref(),
            CallOrigin::User(user) => user.plan.as_deref().or_else(|| self.plan_of_account(user.account.as_ref())),
        }
    }

    fn plan_of_account(&self, account: Option<&Name>) -> Option<&'a str> {
        self.view.account(account?)?.plan.as_deref()
    }

    /// The routing plan for a call that a DID forwards to an outside number: the plan of the DID's owner, not the
    /// caller's.
    fn plan_of_number(&self, row: &Number) -> Option<&'a str> {
        let of_trunk = || match &row.to {
            Destination::Trunk(name) => self.view.trunk(name)?.ingress.as_ref()?.plan.as_deref(),
            Destination::User(name) => self.view.user(name)?.plan.as_deref(),
            Destination::Group(_) | Destination::Menu(_) | Destination::Queue(_) | Destination::Room(_) => {
                self.plan_of_account(gate::owner(self.view, row))
            }
            Destination::Number(_)
            | Destination::Plan(_)
            | Destination::Unassigned
            | Destination::Voicemail(_)
            | Destination::Announcement(_)
            | Destination::Stream(_) => None,
        };
        self.plan_of_account(row.account.as_ref()).or_else(of_trunk).or_else(|| self.plan_of_origin())
    }

    fn call_emergency(&mut self, emergency: &Emergency) -> Result<(), Refusal> {
        self.plan.emergency = true;
        self.member = None;
        self.plan.is_test = emergency.test;
        self.plan.callback_minutes = if emergency.test { 0 } else { emergency.callback_minutes };
        let called: Arc<str> = emergency.number.to_string().into();
        let view = self.view;
        let mut trunks: SmallVec<[_; 8]> = emergency.trunks.iter().filter_map(|name| view.trunk(name)).collect();
        trunks.sort_by_key(|trunk| self.is_out_of_service(trunk));
        trunks
            .into_iter()
            .for_each(|trunk| self.push_known(trunk, &called, None, Prefix::EMPTY, DidForwardingContext::default()));
        if self.plan.attempts.is_empty() { Err(Refusal::NoRoute) } else { Ok(()) }
    }

    /// Checks and charges a call to a DID, and plans its destinations.
    fn through_number(&mut self, row: &'a Arc<Number>, ring_seconds: Option<u32>) -> Result<(), Refusal> {
        self.numbers += 1;
        let reached = row.reached_as(self.reached);
        if self.chain.len() == MAX_FORWARD_CHAIN
            || self.chain.contains(&reached)
            || self.numbers > MAX_DIDS_EXAMINED_PER_CALL
        {
            self.note(false, || (format!("number {}", row.number), String::new(), Refusal::Loop.to_string()));
            return Err(Refusal::Loop);
        }
        self.check_owner(row)?;
        self.authorize_on_net(row)?;
        if let Some(to) = row.texts_to.as_deref().filter(|_| self.hints.is_direct) {
            return self.lead_to(row, to, DidForwardingContext { by: Some(row), ..DidForwardingContext::default() });
        }
        let charged = self.inbound.len();
        let ingress = self.query.origin.trunk().filter(|_| self.chain.is_empty() && !self.is_redirect);
        let inbound = gate::inbound_charges(self.view, ingress, &self.requester().account, row);
        // A menu may lead back to a DID that is charged already.
        let payer = &self.requests[0];
        let is_new = |new: &BillTo| payer.chain().all(|old| (old.role, &old.number) != (new.role, &new.number));
        self.inbound.extend(inbound.into_iter().flatten().filter(is_new));
        self.chain.push(reached);
        if self.member.is_none() {
            self.plan.number.get_or_insert_with(|| row.clone());
        }
        let outcome = if self.hints.destinations.is_empty() {
            self.through_branches(row, reached, ring_seconds)
        } else {
            self.through_decided_destinations(row, reached)
        };
        self.chain.pop();
        self.inbound.truncate(charged);
        outcome
    }

    /// Plans `to`, then the fallback destinations of a DID that was called as `reached`. Some may fail to plan while
    /// others succeed.
    fn through_branches(
        &mut self,
        row: &'a Arc<Number>,
        reached: E164,
        ring_seconds: Option<u32>,
    ) -> Result<(), Refusal> {
        let leads_on = row.by_reason.as_ref().is_some_and(|by| by.no_answer.is_some());
        let rings = row.ring_seconds.or(ring_seconds).or_else(|| leads_on.then_some(DEFAULT_RING_SECONDS));
        let rings = if self.is_diverted(row) || self.member.is_some() { ring_seconds } else { rings };
        let mut first = Err(Refusal::NoRoute);
        let mut leads = false;
        let mailbox = self.reserve_mailbox(user_of(self.view, row));
        for (branch, destination) in branches(self.view, row) {
            // A destination that was not called cannot be busy or unanswered.
            let may_follow = first.is_ok()
                || matches!(
                    branch,
                    ForwardingBranch::To
                        | ForwardingBranch::Failure
                        | ForwardingBranch::When(MissedCallReason::Unreachable)
                );
            // A member's own forwarding, for example to voicemail, would take the call from the other members.
            if !may_follow || (self.member.is_some() && branch != ForwardingBranch::To) {
                continue;
            }
            let rings = if branch == ForwardingBranch::To { rings } else { None };
            let led =
                DidForwardingContext { by: Some(row), when: when(branch), via: "", ring_seconds: rings, called: None };
            let led = self.lead_to(row, destination, led);
            leads |= led.is_ok();
            if branch == ForwardingBranch::To {
                first = led;
            }
        }
        if let Some(user) = mailbox {
            let led = DidForwardingContext { by: Some(row), ..DidForwardingContext::default() };
            leads |= self.end_at_mailbox(user, &reached.to_string().into(), led).is_ok();
        }
        if leads { Ok(()) } else { first }
    }

    fn lead_to(
        &mut self,
        row: &Arc<Number>,
        destination: &Destination,
        led: DidForwardingContext<'_>,
    ) -> Result<(), Refusal> {
        let reached = row.reached_as(self.reached);
        let text = |number: E164| -> Arc<str> { led.called.cloned().unwrap_or_else(|| number.to_string().into()) };
        self.check_destination(row, destination, led)?;
        match destination {
            Destination::Unassigned => Err(Refusal::UnknownNumber),
            Destination::Group(name) => self.through_group(row, name, led),
            Destination::Menu(name) => self.enter_menu(row, name, led),
            Destination::Queue(_) | Destination::Room(_) => {
                let account = gate::owner(self.view, row).cloned();
                let trunk = Trunk { account, session_expires: 0, ..Trunk::named(&destination.to_string()) };
                self.push(AttemptTarget::Trunk(trunk.into()), &text(reached), None, Prefix::EMPTY, led);
                Ok(())
            }
            Destination::Trunk(trunk) => {
                let trunk = self.view.trunk(trunk).ok_or(Refusal::NoRoute)?;
                self.check_trunk(trunk, None, Prefix::EMPTY, led)?;
                self.push_known(trunk, &text(reached), None, Prefix::EMPTY, led);
                Ok(())
            }
            Destination::User(user) => self.push_user(user, &text(reached), led),
            // It follows all fallbacks anyway.
            Destination::Voicemail(user) if self.mailbox == Some(user) && !led.when.is_empty() => Ok(()),
            Destination::Voicemail(user) => self.push_mailbox(user, &text(reached), led),
            Destination::Announcement(name) => {
                let trunk = Trunk::of_announcement(name, gate::owner(self.view, row).cloned());
                self.push(AttemptTarget::Trunk(trunk.into()), &text(reached), None, Prefix::EMPTY, led);
                Ok(())
            }
            Destination::Stream(name) => {
                let trunk = Trunk::of_stream(name, gate::owner(self.view, row).cloned());
                self.push(AttemptTarget::Trunk(trunk.into()), &text(reached), None, Prefix::EMPTY, led);
                Ok(())
            }
            Destination::Plan(plan) => self.forward(row, reached, |planner, text| {
                planner.by_plan(plan, text, &CalledNumber::of_number(reached), led)
            }),
            Destination::Number(number) => {
                let number = &schema::phone::normalised(*number);
                let called = CalledNumber::of_number(*number);
                gate::screen(self.view, gate::home_trunk(self.view, row, &called), &called).inspect_err(|refusal| {
                    let by = || by_words(None, Prefix::EMPTY, led);
                    self.note(false, || (format!("number {number}"), by(), refusal.to_string()));
                })?;
                self.forward(row, *number, |planner, text| match planner.view.reach(None, *number)? {
                    Some(next) => planner.through_number(next, led.ring_seconds),
                    None => planner.by_plan(planner.plan_of_number(row).ok_or(Refusal::NoPlan)?, text, &called, led),
                })
            }
        }
    }

    /// Routes `onward` as a call by the DID's owner to `number`. If the DID has no owner, the paying account is
    /// unchanged.
    fn forward(
        &mut self,
        row: &Number,
        number: E164,
        onward: impl FnOnce(&mut Self, &Arc<str>) -> Result<(), Refusal>,
    ) -> Result<(), Refusal> {
        let depth = self.requests.len();
        let text: Arc<str> = number.to_string().into();
        if let Some(owner) = gate::owner(self.view, row) {
            let deck = gate::forwarding_deck(self.view, row, owner, &CalledNumber::of_number(number));
            self.request(owner.clone(), text.clone(), deck);
        }
        let before = self.reached.replace(number);
        let planned = onward(self, &text);
        self.reached = before;
        self.requests.truncate(depth);
        planned
    }

    /// Whether a call would hairpin to its source: on the same trunk, or on another trunk of an account that is both
    /// customer and vendor. A company's PBXs may reach each other and its own carriers, and a call forwarded by a DID
    /// no longer counts as the caller's.
    fn returns(&self, trunk: &Trunk, called: &CalledNumber, led: DidForwardingContext<'_>) -> bool {
        let CallOrigin::Trunk(from) = self.query.origin else { return false };
        if trunk.name == from.name {
            // A call that is forwarded to another number does not come back.
            return led.by.is_none_or(|row| called.number.is_some_and(|number| row.covers(number)));
        }
        let is_own = led.by.is_none() && from.account.is_some() && from.account == trunk.account;
        let sells = || trunk.egress.as_ref().is_some_and(|egress| egress.buy_deck.is_some());
        is_own && sells() && self.view.sell_deck_of(self.query.origin).is_some()
    }

    /// Records the decision on a candidate, if an explanation was requested.
    fn note(&mut self, kept: bool, words: impl FnOnce() -> (String, String, String)) {
        if self.query.explain {
            let (what, by, why) = words();
            self.plan.candidates.push(Candidate { what, by, kept, why, cost: None, profit: None });
        }
    }
}
