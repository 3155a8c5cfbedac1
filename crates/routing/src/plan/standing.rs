//! Decides whether an attempt is the fallback for one that failed. A DID may forward on busy, no answer or unreachable.
//!
//! As in [`super::forwarders`], this is derived from the tables and the attempts, so the call stores nothing for it.

use super::{Attempt, MAX_NUMBERS, gate};
use crate::view::View;
use model::MAX_CHAIN;
use model::digits::E164;
use model::{Destination, Number};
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
type Way = SmallVec<[(E164, Branch); 4]>;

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
    let first = E164::dialled(dialled).and_then(|number| view.number(number)).or(failed.forwarded_by.as_ref())?;
    let [from, to] = [failed, next].map(|attempt| {
        let mut found = Vec::new();
        ways(view, first, attempt, &mut Way::new(), &mut found, &mut { MAX_NUMBERS });
        found
    });
    let pairs = from.iter().flat_map(|from| to.iter().map(move |to| (from, to)));
    let parted = pairs.filter_map(|(from, to)| from.iter().zip(to).find(|(from, to)| from != to));
    parted.map(|((number, from), (_, to))| fits(view, *number, *from, *to, why)).reduce(|some, other| some || other)
}

/// Whether a DID falls back from one of its branches to another for this reason.
fn fits(view: &View, number: E164, from: Branch, to: Branch, why: Option<Missed>) -> bool {
    let says = |missed| {
        view.number(number).is_some_and(|row| branches(view, row).any(|(branch, _)| branch == Branch::When(missed)))
    };
    match (from, to) {
        (Branch::To, Branch::When(missed)) => why == Some(missed),
        // `on_failure` does not apply to busy.
        (Branch::To, Branch::Failure) => why.is_some_and(|why| why != Missed::Busy && !says(why)),
        (Branch::When(_), Branch::Failure) => why.is_some(),
        (_, Branch::To) | (Branch::When(_) | Branch::Failure, _) => false,
    }
}

/// Finds the paths from a DID to an attempt. `numbers` is the remaining budget of DIDs to examine, the same as in
/// planning.
fn ways(view: &View, row: &Number, attempt: &Attempt, way: &mut Way, found: &mut Vec<Way>, numbers: &mut u32) {
    let Some(rest) = numbers.checked_sub(1) else { return };
    *numbers = rest;
    for (branch, destination) in branches(view, row) {
        if found.len() == MOST_WAYS {
            return;
        }
        way.push((row.number, branch));
        let next = match destination {
            Destination::Number(number) => view.number(*number),
            Destination::Trunk(_)
            | Destination::User(_)
            | Destination::Plan(_)
            | Destination::Announcement(_)
            | Destination::Stream(_) => None,
        };
        match next {
            Some(next) if way.len() < MAX_CHAIN && way.iter().all(|(number, _)| *number != next.number) => {
                ways(view, next, attempt, way, found, numbers);
            }
            Some(_) => {}
            None if leads_to(row, destination, attempt) => found.push(way.clone()),
            None => {}
        }
        way.pop();
    }
}

/// Whether an attempt results from this destination of a DID. The same attempt may have been planned for another DID
/// first.
fn leads_to(row: &Number, destination: &Destination, attempt: &Attempt) -> bool {
    match destination {
        Destination::Trunk(name) => {
            attempt.plan.is_none() && attempt.target.trunk().is_some_and(|trunk| trunk.name == *name)
        }
        Destination::User(name) => matches!(&attempt.target, super::Target::User(user) if user.name == *name),
        Destination::Stream(name) => attempt.target.stream() == Some(name),
        Destination::Announcement(name) => attempt.target.announcement() == Some(name),
        Destination::Plan(name) => *attempt.called == *row.number.to_string() && attempt.plan.as_ref() == Some(name),
        Destination::Number(number) => *attempt.called == *number.to_string(),
    }
}
