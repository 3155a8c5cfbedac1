//! Decides whether an attempt is the fallback for one that failed. A DID may forward on busy, no answer or unreachable, and
//! a ring group goes on after any failure.
//!
//! As in [`super::forwarders`], this is derived from the tables and the attempts, so the call stores nothing for it.

use super::{Attempt, MAX_NUMBERS, gate};
use crate::view::View;
use schema::MAX_CHAIN;
use schema::digits::E164;
use schema::{Destination, Number};
use smallvec::SmallVec;

/// Why a destination did not take a call.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Missed {
    /// Busy, or declined.
    Busy,
    /// It rang without answer.
    NoAnswer,
    /// Unregistered or unreachable.
    Unreachable,
}

/// A DID's destinations, in the order in which they are tried.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Branch {
    To,
    When(Missed),
    Failure,
}

/// The path to an attempt: each DID with the branch taken.
type AttemptPath = SmallVec<[(E164, Branch); 4]>;

/// Maximum paths examined per attempt, since DIDs may lead to it many times.
const MOST_WAYS: usize = 16;

/// A DID's destinations with their conditions, in the order in which they are tried. A diversion replaces them all.
pub(super) fn branches<'v>(view: &'v View, number: &'v Number) -> impl Iterator<Item = (Branch, &'v Destination)> {
    let diversion = gate::diversion(view, number);
    let by_reason = number.by_reason.as_deref();
    let when = |missed, destination: Option<_>| Some((Branch::When(missed), destination?));
    [
        Some((Branch::To, diversion.unwrap_or(&number.to))),
        when(Missed::Busy, by_reason.and_then(|by| by.busy.as_ref())),
        when(Missed::NoAnswer, by_reason.and_then(|by| by.no_answer.as_ref())),
        when(Missed::Unreachable, by_reason.and_then(|by| by.unreachable.as_ref())),
        number.on_failure.as_ref().map(|destination| (Branch::Failure, destination)),
    ]
    .into_iter()
    .flatten()
    .filter(move |(branch, _)| diversion.is_none() || *branch == Branch::To)
}

/// Whether `next` is the fallback when `failed` fails for this reason; `None` if no DID decides that.
pub(crate) fn stands_in(
    view: &View,
    dialled: &str,
    failed: &Attempt,
    next: &Attempt,
    why: Option<Missed>,
) -> Option<bool> {
    if let (Some(member), Some(row)) = (&failed.member, &failed.forwarded_by) {
        if let Some(next) = next.member.as_ref().filter(|next| next.group == member.group) {
            return (next.index != member.index).then_some(true);
        }
        let fallback = view.tables().groups().get(&member.group).and_then(|group| group.on_failure.as_ref());
        if fallback.is_some_and(|to| reaches(view, row, to, next)) {
            return Some(true);
        }
    }
    let first = E164::dialled(dialled).and_then(|number| view.number(number)).or(failed.forwarded_by.as_ref())?;
    let [from, to] = [failed, next].map(|attempt| {
        let mut search = Search::new(view, attempt);
        search.through_number(first, first.reached_as(E164::dialled(dialled)));
        search.found
    });
    let pairs = from.iter().flat_map(|from| to.iter().map(move |to| (from, to)));
    let parted = pairs.filter_map(|(from, to)| from.iter().zip(to).find(|(from, to)| from != to));
    parted.map(|((number, from), (_, to))| fits(view, *number, *from, *to, why)).reduce(|some, other| some || other)
}

/// Whether a DID falls back from one of its branches to another for this reason.
fn fits(view: &View, number: E164, from: Branch, to: Branch, why: Option<Missed>) -> bool {
    let applies = |missed| {
        view.number(number).is_some_and(|row| branches(view, row).any(|(branch, _)| branch == Branch::When(missed)))
    };
    match (from, to) {
        (Branch::To, Branch::When(missed)) => why == Some(missed),
        // `on_failure` does not apply to busy.
        (Branch::To, Branch::Failure) => why.is_some_and(|why| why != Missed::Busy && !applies(why)),
        (Branch::When(_), Branch::Failure) => why.is_some(),
        (_, Branch::To) | (Branch::When(_) | Branch::Failure, _) => false,
    }
}

/// Whether an attempt results from a destination that the DID `row` leads to.
pub(super) fn reaches(view: &View, row: &Number, destination: &Destination, attempt: &Attempt) -> bool {
    let mut search = Search::new(view, attempt);
    search.follow(row, destination);
    !search.found.is_empty()
}

/// A search for the paths to an attempt.
struct Search<'s> {
    view: &'s View,
    attempt: &'s Attempt,
    way: AttemptPath,
    found: Vec<AttemptPath>,
    /// The remaining budget of DIDs, groups and menus to examine, the same as in planning.
    left: u32,
}

impl<'s> Search<'s> {
    fn new(view: &'s View, attempt: &'s Attempt) -> Self {
        Self { view, attempt, way: AttemptPath::new(), found: Vec::new(), left: MAX_NUMBERS }
    }

    /// Takes one step from the budget, and returns whether there was one.
    fn step(&mut self) -> bool {
        let has_step = self.left > 0;
        self.left = self.left.saturating_sub(1);
        has_step
    }

    fn through_number(&mut self, row: &Number, reached: E164) {
        if self.way.len() == MAX_CHAIN || self.way.iter().any(|(number, _)| *number == reached) || !self.step() {
            return;
        }
        for (branch, destination) in branches(self.view, row) {
            self.way.push((reached, branch));
            self.follow(row, destination);
            self.way.pop();
        }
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
            _ if attempt.member.is_some() => false,
            Destination::Unassigned => false,
            Destination::Queue(_) | Destination::Room(_) => {
                attempt.target.trunk().is_some_and(|trunk| *trunk.name == *destination.to_string())
            }
            Destination::Trunk(name) => {
                attempt.plan.is_none() && attempt.target.trunk().is_some_and(|trunk| trunk.name == *name)
            }
            Destination::User(name) => matches!(&attempt.target, super::Target::User(user) if user.name == *name),
            Destination::Voicemail(user) => attempt.target.voicemail() == Some(user),
            Destination::Stream(name) => attempt.target.stream() == Some(name),
            Destination::Announcement(name) => attempt.target.announcement() == Some(name),
            Destination::Plan(name) => {
                attempt.called.parse().is_ok_and(|called| row.covers(called)) && attempt.plan.as_ref() == Some(name)
            }
            Destination::Number(number) => *attempt.called == *number.to_string(),
        };
        if is_end && self.found.len() < MOST_WAYS {
            self.found.push(self.way.clone());
        }
    }

    /// Follows the fallbacks of a group or menu.
    fn fall_back(&mut self, row: &Number, fallbacks: impl Iterator<Item = &'s Destination>) {
        if self.step() {
            fallbacks.for_each(|to| self.follow(row, to));
        }
    }
}
