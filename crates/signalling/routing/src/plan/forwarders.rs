//! Finds the DIDs that forwarded a call on its way to an attempt, for Diversion (RFC 5806).
//!
//! This is derived from the tables and the attempt, so the call stores nothing for it. A DID that routes to its own SIP
//! user or trunk does not count as forwarding, but it stands for a user that forwards.

use super::fallback::{self, ForwardingBranch, MissedCallReason, branches};
use super::{Attempt, MAX_DIDS_EXAMINED_PER_CALL};
use crate::view::View;
use schema::MAX_FORWARD_CHAIN;
use schema::digits::E164;
use schema::{Destination, Number};
use smallvec::SmallVec;

/// A number that has forwarded a call.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ForwardingNumber {
    /// The DID that forwarded the call.
    pub number: E164,
    /// Whether the DID forwarded the call after a failure rather than unconditionally.
    pub on_failure: bool,
    /// The failure reason, if the DID has a destination specific to it.
    pub missed: Option<MissedCallReason>,
}

/// The forwarding DIDs, most recent first, as Diversion lists them. `decided` are the destinations by which a lookup
/// has replaced those of the dialled number.
pub(crate) fn forwarders(
    view: &View,
    dialled: &str,
    decided: &[Destination],
    attempt: &Attempt,
) -> SmallVec<[ForwardingNumber; 1]> {
    if decided.is_empty() {
        return follow_tables(view, dialled, attempt);
    }
    let mut found = follow_tables(view, &fallback::find_path_start(view, dialled, decided), attempt);
    if let Some(number) = E164::dialled(dialled).filter(|number| view.number(*number).is_some()) {
        // No fallback of that DID has applied.
        found.retain(|forwarder| forwarder.number != number);
        if *attempt.called != *dialled {
            found.push(ForwardingNumber { number, on_failure: false, missed: None });
        }
    }
    found
}

/// Like [`forwarders`], for a call that has followed the tables from `dialled` on.
fn follow_tables(view: &View, dialled: &str, attempt: &Attempt) -> SmallVec<[ForwardingNumber; 1]> {
    let mut found = SmallVec::new();
    let Some(last) = &attempt.forwarded_by else { return found };
    let first = E164::dialled(dialled).and_then(|number| view.number(number));
    // An extension leads to the DID of its user.
    let first = first.unwrap_or(last);
    let reached = first.reached_as(E164::dialled(dialled).filter(|it| first.covers(*it)).or_else(|| attempt.did()));
    if follow(view, (&**first, reached), attempt, &mut found, MAX_FORWARD_CHAIN, &mut { MAX_DIDS_EXAMINED_PER_CALL }) {
        found.retain(|forwarder| forwarder.number != E164::unassigned());
        return found;
    }
    // The tables have changed since planning, or a called party redirected the call.
    found.clear();
    let number = last.reached_as(Some(reached));
    if *attempt.called != *number.to_string() && number != E164::unassigned() {
        found.push(ForwardingNumber { number, on_failure: false, missed: None });
    }
    found
}

/// Whether the path to the attempt passes through this DID, called as `reached`. If so, the forwarding DIDs on it are
/// added to `found`.
///
/// `numbers` is the remaining budget of DIDs to examine, the same as in planning.
fn follow(
    view: &View,
    (row, reached): (&Number, E164),
    attempt: &Attempt,
    found: &mut SmallVec<[ForwardingNumber; 1]>,
    left: usize,
    numbers: &mut u32,
) -> bool {
    let Some(rest) = numbers.checked_sub(1) else { return false };
    *numbers = rest;
    for (branch, destination) in branches(view, row) {
        if let Some(own) = fallback::forwarded_by_user(view, destination, attempt) {
            let missed = if let ForwardingBranch::When(missed) = own { Some(missed) } else { None };
            found.push(ForwardingNumber { number: reached, on_failure: own != ForwardingBranch::To, missed });
            return true;
        }
        let next = if let Destination::Number(number) = destination {
            view.active_number(*number).map(|next| (&**next, *number))
        } else {
            None
        };
        let leads = match next {
            Some(next) => left > 0 && follow(view, next, attempt, found, left - 1, numbers),
            None => is_end(view, (row, reached), destination, attempt),
        };
        if leads {
            let on_failure = branch != ForwardingBranch::To || is_groups_fallback(view, row, destination, attempt);
            let leaves = next.is_none() && *attempt.called != *reached.to_string();
            if on_failure || leaves || matches!(destination, Destination::Number(_)) {
                let missed = if let ForwardingBranch::When(missed) = branch { Some(missed) } else { None };
                found.push(ForwardingNumber { number: reached, on_failure, missed });
            }
            return true;
        }
    }
    false
}

/// Whether the destination is a ring group, and the attempt results from its `on_failure`.
fn is_groups_fallback(view: &View, row: &Number, destination: &Destination, attempt: &Attempt) -> bool {
    let Destination::Group(name) = destination else { return false };
    let on_failure = view.tables().groups().get(name).and_then(|group| group.on_failure.as_ref());
    on_failure.is_some_and(|to| fallback::reaches(view, row, to, attempt))
}

/// Whether an attempt results from this destination of a DID.
fn is_end(view: &View, (row, reached): (&Number, E164), destination: &Destination, attempt: &Attempt) -> bool {
    let is_led = attempt.forwarded_by.as_ref().is_some_and(|by| by.number == row.number);
    let calls = |number: E164| *attempt.called == *number.to_string();
    is_led
        && match destination {
            Destination::Trunk(name) => {
                calls(reached)
                    && attempt.plan.is_none()
                    && attempt.target.trunk().is_some_and(|trunk| trunk.name == *name)
            }
            Destination::User(name) => {
                calls(reached) && matches!(&attempt.target, super::AttemptTarget::User(user) if user.name == *name)
            }
            Destination::Voicemail(user) => calls(reached) && attempt.target.voicemail() == Some(user),
            Destination::Stream(name) => calls(reached) && attempt.target.stream() == Some(name),
            Destination::Announcement(name) => calls(reached) && attempt.target.announcement() == Some(name),
            Destination::Plan(name) => calls(reached) && attempt.plan.as_ref() == Some(name),
            Destination::Number(number) => calls(*number),
            // The choice of a menu or queue is not known here, so it is taken to lead anywhere.
            Destination::Menu(_) | Destination::Queue(_) => true,
            Destination::Unassigned => false,
            Destination::Group(_) | Destination::Room(_) => fallback::reaches(view, row, destination, attempt),
        }
}
