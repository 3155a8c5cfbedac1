//! Decides whether an attempt is the fallback for one that failed. A DID or SIP user may forward on busy, no answer or
//! unreachable, and a ring group goes on after any failure.
//!
//! As in [`super::forwarders`], this is derived from the tables and the attempts, so the call stores nothing for it.

use super::{Attempt, AttemptTarget, MAX_DIDS_EXAMINED_PER_CALL, gate};
use crate::view::View;
use schema::MAX_FORWARD_CHAIN;
use schema::digits::E164;
use schema::{Destination, Name, Number, User};
use smallvec::SmallVec;
use std::sync::Arc;

/// Why a destination did not take a call.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MissedCallReason {
    /// Busy, or declined.
    Busy,
    /// It rang without answer.
    NoAnswer,
    /// Unregistered or unreachable.
    Unreachable,
}

/// A DID's destinations, in the order in which they are tried.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ForwardingBranch {
    To,
    When(MissedCallReason),
    Failure,
    /// The mailbox of the user, or of the DID's user.
    Mailbox,
}

/// A row that has branches.
#[derive(Clone, PartialEq, Eq)]
enum ForwardingDidOrUser {
    Did(E164),
    User(Name),
}

/// The path to an attempt: each DID and SIP user with the branch taken.
type ForwardingPath = SmallVec<[(ForwardingDidOrUser, ForwardingBranch); 4]>;

/// Maximum paths examined per attempt, since DIDs may lead to it many times.
const MAX_FORWARDING_PATHS_EXAMINED: usize = 16;

/// A DID's destinations with their conditions, in the order in which they are tried. A diversion replaces them all.
pub(super) fn branches<'v>(
    view: &'v View,
    number: &'v Number,
) -> impl Iterator<Item = (ForwardingBranch, &'v Destination)> {
    let diversion = gate::diversion(view, number).filter(|_| number.user().is_none());
    let by_reason = number.by_reason.as_deref();
    let when = |missed, destination: Option<_>| Some((ForwardingBranch::When(missed), destination?));
    [
        Some((ForwardingBranch::To, diversion.unwrap_or(&number.to))),
        when(MissedCallReason::Busy, by_reason.and_then(|by| by.busy.as_ref())),
        when(MissedCallReason::NoAnswer, by_reason.and_then(|by| by.no_answer.as_ref())),
        when(MissedCallReason::Unreachable, by_reason.and_then(|by| by.unreachable.as_ref())),
        number.on_failure.as_ref().map(|destination| (ForwardingBranch::Failure, destination)),
    ]
    .into_iter()
    .flatten()
    .filter(move |(branch, _)| diversion.is_none() || *branch == ForwardingBranch::To)
}

/// Like [`branches`], for a SIP user. Its own phones are [`ForwardingBranch::To`] unless that is listed, which replaces
/// all others.
pub(super) fn user_branches(user: &User) -> impl Iterator<Item = (ForwardingBranch, &Destination)> {
    user.forwarding.iter().flat_map(|forwarding| {
        let all = [
            (ForwardingBranch::To, &forwarding.forward_to),
            (ForwardingBranch::When(MissedCallReason::Busy), &forwarding.on_busy),
            (ForwardingBranch::When(MissedCallReason::NoAnswer), &forwarding.on_no_answer),
            (ForwardingBranch::When(MissedCallReason::Unreachable), &forwarding.on_unreachable),
        ];
        let count = if forwarding.forward_to.is_some() { 1 } else { all.len() };
        all.into_iter().take(count).filter_map(|(branch, to)| Some((branch, to.as_ref()?)))
    })
}

/// The SIP user to which a DID leads, unless it is diverted.
pub(super) fn user_of<'v>(view: &'v View, row: &Number) -> Option<&'v Arc<User>> {
    let Destination::User(name) = &row.to else { return None };
    view.user(name).filter(|_| gate::diversion(view, row).is_none())
}

/// Whether `next` is the fallback when `failed` fails for this reason; `None` if no DID or user decides that.
pub(crate) fn stands_in(
    view: &View,
    dialled: &str,
    failed: &Attempt,
    next: &Attempt,
    why: Option<MissedCallReason>,
) -> Option<bool> {
    if let (Some(member), Some(row)) = (&failed.member, &failed.forwarded_by) {
        if let Some(next) = next.member.as_ref().filter(|next| next.group == member.group) {
            return (next.index != member.index).then_some(true);
        }
        if *member.group == *super::RingGroupMember::CALLBACK_GROUP {
            return Some(true);
        }
        let fallback = view.tables().groups().get(&member.group).and_then(|group| group.on_failure.as_ref());
        if fallback.is_some_and(|to| reaches(view, row, to, next)) {
            return Some(true);
        }
    }
    let dialled = E164::dialled(dialled);
    let first = dialled.and_then(|number| view.number(number)).or(failed.forwarded_by.as_ref());
    let by_did = first.and_then(|first| {
        decide(view, [failed, next], why, |search| search.through_number(first, first.reached_as(dialled)))
    });
    // An extension, a menu or a redirect reaches a user on no path from a DID.
    let called = if let AttemptTarget::User(user) = &failed.target { Some(&user.name) } else { None };
    let [earlier, later] = [failed, next].map(|attempt| attempt.forwarded_by.as_ref().and_then(|row| row.user()));
    let mut users = [later, earlier, called].into_iter().flatten().filter_map(|name| view.user(name));
    by_did.or_else(|| users.find_map(|user| decide(view, [failed, next], why, |search| search.through_user(user))))
}

/// The number from which the tables lead to a call's attempts: the DID that a lookup has `decided` on, or else the
/// dialled number.
pub(super) fn find_path_start(view: &View, dialled: &str, decided: &[Destination]) -> String {
    match decided {
        [Destination::Number(number)] if view.number(*number).is_some() => number.to_string(),
        _ => dialled.to_owned(),
    }
}

/// The DIDs that lead from `dialled` to an attempt by their `to`, and not by a fallback. The `decided` destinations
/// count as `to` of the dialled DID.
pub(crate) fn list_answering_dids(view: &View, dialled: &str, decided: &[Destination], attempt: &Attempt) -> Vec<E164> {
    let Some(forwarder) = &attempt.forwarded_by else { return Vec::new() };
    let mut dids = Vec::new();
    if !decided.is_empty() {
        dids.extend(E164::dialled(dialled).and_then(|number| view.number(number)).map(|row| row.number));
    }
    let dialled = E164::dialled(&find_path_start(view, dialled, decided));
    let first = dialled.and_then(|number| view.number(number)).unwrap_or(forwarder);
    let mut search = ForwardingPathSearch::new(view, attempt);
    search.through_number(first, first.reached_as(dialled));
    for (fork, branch) in search.found.first().into_iter().flatten() {
        if let (ForwardingDidOrUser::Did(number), ForwardingBranch::To) = (fork, branch) {
            dids.extend(view.number(*number).map(|row| row.number));
        }
    }
    dids
}

/// [`stands_in`], for the paths that `begin` finds to the failed attempt and to the next.
fn decide(
    view: &View,
    attempts: [&Attempt; 2],
    why: Option<MissedCallReason>,
    begin: impl Fn(&mut ForwardingPathSearch<'_>),
) -> Option<bool> {
    let [from, to] = attempts.map(|attempt| {
        let mut search = ForwardingPathSearch::new(view, attempt);
        begin(&mut search);
        search.found
    });
    let pairs = || from.iter().flat_map(|from| to.iter().map(move |to| (from, to)));
    let parted = pairs().filter_map(|(from, to)| from.iter().zip(to).find(|(from, to)| from != to));
    let verdicts = parted.map(|((fork, from), (other, to))| fork == other && fits(view, fork, *from, *to, why));
    // The carriers of one number are alternatives to each other, even if several branches lead to it.
    verdicts.reduce(|some, other| some || other).filter(|follows| *follows || pairs().all(|(from, to)| from != to))
}

/// Whether a DID or user falls back from one of its branches to another for this reason.
fn fits(
    view: &View,
    fork: &ForwardingDidOrUser,
    from: ForwardingBranch,
    to: ForwardingBranch,
    why: Option<MissedCallReason>,
) -> bool {
    let applies = |missed| {
        let ForwardingDidOrUser::Did(number) = fork else { return false };
        view.number(*number)
            .is_some_and(|row| branches(view, row).any(|(branch, _)| branch == ForwardingBranch::When(missed)))
    };
    match (from, to) {
        (_, ForwardingBranch::Mailbox) => true,
        (ForwardingBranch::To, ForwardingBranch::When(missed)) => why == Some(missed),
        // `on_failure` does not apply to busy.
        (ForwardingBranch::To, ForwardingBranch::Failure) => {
            why.is_some_and(|why| why != MissedCallReason::Busy && !applies(why))
        }
        (ForwardingBranch::When(_), ForwardingBranch::Failure) => why.is_some(),
        (_, ForwardingBranch::To)
        | (ForwardingBranch::When(_) | ForwardingBranch::Failure | ForwardingBranch::Mailbox, _) => false,
    }
}

/// Whether an attempt results from a destination that the DID `row` leads to.
pub(super) fn reaches(view: &View, row: &Number, destination: &Destination, attempt: &Attempt) -> bool {
    let mut search = ForwardingPathSearch::new(view, attempt);
    search.follow(row, destination);
    !search.found.is_empty()
}

/// The branch on which the SIP user that `to` names has forwarded a call to this attempt, if it has.
pub(super) fn forwarded_by_user(view: &View, to: &Destination, attempt: &Attempt) -> Option<ForwardingBranch> {
    let Destination::User(name) = to else { return None };
    if matches!(&attempt.target, AttemptTarget::User(user) if user.name == *name) {
        return None;
    }
    let mut search = ForwardingPathSearch::new(view, attempt);
    search.through_user(view.user(name)?);
    Some(search.found.first()?.first()?.1)
}

/// A search for the paths to an attempt.
struct ForwardingPathSearch<'s> {
    view: &'s View,
    attempt: &'s Attempt,
    way: ForwardingPath,
    found: Vec<ForwardingPath>,
    /// The remaining budget of DIDs, groups and menus to examine, the same as in planning.
    left: u32,
}

impl<'s> ForwardingPathSearch<'s> {
    fn new(view: &'s View, attempt: &'s Attempt) -> Self {
        Self { view, attempt, way: ForwardingPath::new(), found: Vec::new(), left: MAX_DIDS_EXAMINED_PER_CALL }
    }

    /// Takes one step from the budget, and returns whether there was one.
    fn step(&mut self) -> bool {
        let has_step = self.left > 0;
        self.left = self.left.saturating_sub(1);
        has_step
    }

    /// Whether the path may continue through `fork`. Like the planner, it allows a chain of DIDs and one of users.
    fn enters(&mut self, fork: &ForwardingDidOrUser) -> bool {
        self.way.len() <= 2 * MAX_FORWARD_CHAIN && self.way.iter().all(|(passed, _)| passed != fork) && self.step()
    }

    fn take(&mut self, fork: &ForwardingDidOrUser, branch: ForwardingBranch, go_on: impl FnOnce(&mut Self)) {
        self.way.push((fork.clone(), branch));
        go_on(self);
        self.way.pop();
    }

    fn end_if(&mut self, is_end: bool) {
        if is_end && self.found.len() < MAX_FORWARDING_PATHS_EXAMINED {
            self.found.push(self.way.clone());
        }
    }

    fn through_number(&mut self, row: &Number, reached: E164) {
        // The stand-in of a user must not hide the DID whose number it has.
        if row.user().is_some() {
            return self.follow(row, &row.to);
        }
        let fork = ForwardingDidOrUser::Did(reached);
        if self.enters(&fork) {
            for (branch, destination) in branches(self.view, row) {
                self.take(&fork, branch, |search| search.follow(row, destination));
            }
            user_of(self.view, row).into_iter().for_each(|user| self.try_mailbox(&fork, user));
        }
    }

    fn through_user(&mut self, user: &User) {
        let fork = ForwardingDidOrUser::User(user.name.clone());
        if self.enters(&fork) {
            let is_called = matches!(&self.attempt.target, AttemptTarget::User(called) if called.name == user.name);
            self.take(&fork, ForwardingBranch::To, |search| {
                search.end_if(is_called && search.attempt.member.is_none())
            });
            let row = Number::of_user(user, self.attempt.did().unwrap_or_else(E164::unassigned));
            for (branch, destination) in user_branches(user) {
                self.take(&fork, branch, |search| search.follow(&row, destination));
            }
            self.try_mailbox(&fork, user);
        }
    }

    fn try_mailbox(&mut self, fork: &ForwardingDidOrUser, user: &User) {
        let is_its = self.attempt.target.voicemail() == Some(&*user.name);
        self.take(fork, ForwardingBranch::Mailbox, |search| search.end_if(is_its));
    }

    /// Follows one destination. The same attempt may have been planned for another DID first.
    fn follow(&mut self, row: &Number, destination: &Destination) {
        let (view, attempt) = (self.view, self.attempt);
        let is_end = match destination {
            Destination::Number(number) if let Some(next) = view.active_number(*number) => {
                return self.through_number(next, *number);
            }
            Destination::Group(name) if attempt.member.as_ref().is_some_and(|member| member.group == *name) => true,
            Destination::Group(name) => {
                let Some(group) = view.tables().groups().get(name) else { return };
                let on_closed = group.opening.as_ref().map(|opening| &opening.on_closed);
                return self.fall_back(row, group.on_failure.iter().chain(on_closed));
            }
            Destination::Menu(name) if attempt.target.menu() == Some(name) => true,
            Destination::Menu(name) => {
                let opening = view.tables().menus().get(name).and_then(|menu| menu.opening.as_ref());
                return self.fall_back(row, opening.map(|opening| &opening.on_closed).into_iter());
            }
            Destination::User(name) => return view.user(name).into_iter().for_each(|user| self.through_user(user)),
            _ if attempt.member.is_some() => false,
            Destination::Unassigned => false,
            Destination::Queue(_) | Destination::Room(_) => {
                attempt.target.trunk().is_some_and(|trunk| *trunk.name == *destination.to_string())
            }
            Destination::Trunk(name) => {
                attempt.plan.is_none() && attempt.target.trunk().is_some_and(|trunk| trunk.name == *name)
            }
            Destination::Voicemail(user) => attempt.target.voicemail() == Some(user),
            Destination::Stream(name) => attempt.target.stream() == Some(name),
            Destination::Announcement(name) => attempt.target.announcement() == Some(name),
            Destination::Plan(name) => {
                attempt.called.parse().is_ok_and(|called| row.covers(called)) && attempt.plan.as_ref() == Some(name)
            }
            Destination::Number(number) => *attempt.called == *number.to_string(),
        };
        self.end_if(is_end);
    }

    /// Follows the fallbacks of a group or menu.
    fn fall_back(&mut self, row: &Number, fallbacks: impl Iterator<Item = &'s Destination>) {
        if self.step() {
            fallbacks.for_each(|to| self.follow(row, to));
        }
    }
}
