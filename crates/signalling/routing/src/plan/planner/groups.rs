//! Routing through ring groups and menus, and to the agents of queues.

use super::{DidForwardingContext, Planner, by_words};
use crate::plan::ExternalCallHints;
use crate::plan::{
    AnsweredMenuOrStreamLeg, AttemptTarget, CallOrigin, PlannedAttempts, Query, Refusal, RingGroupMember, gate,
};
use crate::{CallerId, View};
use schema::{Destination, MAX_FORWARD_CHAIN, Menu, Name, Number, OpeningHours, Prefix, Queue, Ring, Trunk};
use std::sync::Arc;

/// Maximum attempts per member of a ring group, such as the carriers for an outside number.
pub(super) const MAX_RING_GROUP_MEMBER_ATTEMPTS: usize = 4;

/// Success if either has succeeded. Otherwise the first refusal with a reason, so that a block does not look like a
/// missing route.
fn either(earlier: Result<(), Refusal>, later: Result<(), Refusal>) -> Result<(), Refusal> {
    if matches!(earlier, Err(Refusal::NoRoute)) { later } else { later.or(earlier) }
}

impl View {
    /// Like [`Self::plan_onward`], to these `agents` of the `queue` that has answered. They ring like a group's
    /// members.
    ///
    /// # Errors
    /// As [`View::plan`].
    pub fn plan_agents(
        &self,
        caller: CallerId,
        hints: ExternalCallHints<'_>,
        query: &Query<'_>,
        answered: &AnsweredMenuOrStreamLeg,
        queue: &Queue,
        agents: &[String],
    ) -> Result<PlannedAttempts, Refusal> {
        let group = Name::from([Trunk::QUEUE_PREFIX, &*queue.name].concat());
        super::after_answer(self, query, caller, hints, answered, |planner, row, led| {
            let led = DidForwardingContext { ring_seconds: Some(queue.ring_seconds), ..led };
            let mut planned = Err(Refusal::NoRoute);
            for (index, agent) in (0..).zip(agents) {
                let agent = Destination::User(agent.as_str().into());
                planned = either(planned, planner.call_member(row, (&group, Ring::All), (index, &agent), led));
            }
            planned
        })
    }
}

impl Planner<'_> {
    /// Plans a group's members, then its fallback. `row` is the DID that leads to it.
    pub(super) fn through_group(
        &mut self,
        row: &Arc<Number>,
        name: &Name,
        led: DidForwardingContext<'_>,
    ) -> Result<(), Refusal> {
        let group = self.view.tables().groups().get(name).ok_or(Refusal::NoRoute)?;
        if let Some(planned) = self.if_closed(row, ("group", name), group.opening.as_ref(), led) {
            return planned;
        }
        if self.groups.contains(&&group.name) || self.groups.len() == MAX_FORWARD_CHAIN {
            let why = || format!("a call rings each group once, and at most {MAX_FORWARD_CHAIN} groups");
            self.note(false, || (format!("group {name}"), by_words(None, Prefix::EMPTY, led), why()));
            return Err(Refusal::Loop);
        }
        self.groups.push(&group.name);
        let is_first = led.ring_seconds.is_some() && matches!(&row.to, Destination::Group(to) if to == name);
        let seconds = row.ring_seconds.filter(|_| is_first).unwrap_or(group.ring_seconds);
        let how = || match group.ring {
            Ring::All => format!("its members ring at once, for {seconds} s"),
            Ring::InOrder => format!("its members ring in order, for {seconds} s each"),
        };
        self.note(true, || (format!("group {name}"), by_words(None, Prefix::EMPTY, led), how()));
        let mut planned = Err(Refusal::NoRoute);
        for (index, member) in (0..).zip(&group.members) {
            let led = DidForwardingContext { ring_seconds: Some(seconds), ..led };
            planned = either(planned, self.call_member(row, (&group.name, group.ring), (index, member), led));
        }
        if let Some(to) = &group.on_failure {
            let via = self.words(|| format!(" group {name} on failure"));
            planned = either(planned, self.lead_to(row, to, DidForwardingContext { via: &via, ..led }));
        }
        planned
    }

    pub(super) fn call_member(
        &mut self,
        row: &Arc<Number>,
        (group, ring): (&Name, Ring),
        (index, member): (u32, &Destination),
        led: DidForwardingContext<'_>,
    ) -> Result<(), Refusal> {
        let via = self.words(|| format!(" group {group} member {}", index + 1));
        let led = DidForwardingContext { via: &via, ..led };
        let caller = if let CallOrigin::User(caller) = self.query.origin { &*caller.name } else { "" };
        if let Destination::User(name) = member
            && **name == *self.hints.waiting_user.unwrap_or(caller)
        {
            let why = || "it is the caller".to_owned();
            self.note(false, || (format!("user {name}"), by_words(None, Prefix::EMPTY, led), why()));
            return Err(Refusal::NoRoute);
        }
        let (room, before) = (self.room, self.plan.attempts.len());
        self.member = Some(Arc::new(RingGroupMember { group: group.clone(), index, ring }));
        self.room = before + MAX_RING_GROUP_MEMBER_ATTEMPTS;
        let planned = self.lead_to(row, member, led);
        self.member = None;
        self.room = room + self.plan.attempts.len() - before;
        planned
    }

    /// Plans the leg to a menu. Its options are planned once the caller has chosen.
    pub(super) fn enter_menu(
        &mut self,
        row: &Arc<Number>,
        name: &Name,
        led: DidForwardingContext<'_>,
    ) -> Result<(), Refusal> {
        let menu = self.view.tables().menus().get(name).ok_or(Refusal::NoRoute)?;
        if let Some(planned) = self.if_closed(row, ("menu", name), menu.opening.as_ref(), led) {
            return planned;
        }
        let trunk = Trunk::of_menu(name, gate::owner(self.view, row).cloned());
        self.push(
            AttemptTarget::Trunk(trunk.into()),
            &row.reached_as(self.reached).to_string().into(),
            None,
            Prefix::EMPTY,
            led,
        );
        if self.query.explain {
            self.explain_options(menu);
        }
        Ok(())
    }

    /// Notes where each option of the menu that was just planned would lead.
    fn explain_options(&mut self, menu: &Menu) {
        let originator = self.query.origin.account().map_or("", |account| account);
        let Some(answered) = self.plan.attempts.last().and_then(|attempt| attempt.answered(originator)) else { return };
        let query = Query { explain: false, ..*self.query };
        let options = menu.options.iter().map(|option| (format!("digits {}", option.digits), &option.to));
        for (when, to) in options.chain(menu.on_failure.iter().map(|to| ("on failure".to_owned(), to))) {
            let planned = super::onward(self.view, &query, self.caller, ExternalCallHints::default(), &answered, to);
            let why = match planned.as_ref().map(|plan| &plan.attempts[..]) {
                Ok([only]) => format!("{}, calling {}", only.target, only.called),
                Ok([first, rest @ ..]) => {
                    format!("{}, calling {}, and {} more", first.target, first.called, rest.len())
                }
                Ok([]) => Refusal::NoRoute.to_string(),
                Err(refusal) => refusal.to_string(),
            };
            let what = to.to_string().replacen(':', " ", 1);
            self.note(planned.is_ok(), || (what, format!("menu {} {when}", menu.name), why));
        }
    }

    /// Plans `on_closed` of the group or menu with this table and name; `None` if it is open.
    fn if_closed(
        &mut self,
        row: &Arc<Number>,
        (table, name): (&str, &str),
        opening: Option<&OpeningHours>,
        led: DidForwardingContext<'_>,
    ) -> Option<Result<(), Refusal>> {
        let opening = opening?;
        let at = self.view.schedule_time(self.query.at);
        let to = opening.closed_at(at)?;
        let why = || match opening.holiday_at(at) {
            Some(holiday) => format!("closed: holiday {holiday}"),
            None => format!("closed: open {}", opening.hours),
        };
        self.note(false, || (format!("{table} {name}"), by_words(None, Prefix::EMPTY, led), why()));
        let via = self.words(|| format!(" {table} {name} when closed"));
        Some(self.lead_to(row, to, DidForwardingContext { via: &via, ..led }))
    }

    /// Text for an explanation; empty if none was requested.
    fn words(&self, text: impl FnOnce() -> String) -> String {
        if self.query.explain { text() } else { String::new() }
    }
}
