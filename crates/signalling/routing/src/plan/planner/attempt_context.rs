//! How the planner came to an attempt, and the words that explain it.

use crate::plan::fallback::{ForwardingBranch, MissedCallReason};
use schema::{Name, Number, Prefix};
use std::sync::Arc;

/// The context that a forwarding DID adds to an attempt.
#[derive(Clone, Copy, Default)]
pub(super) struct DidForwardingContext<'p> {
    pub(super) by: Option<&'p Arc<Number>>,
    /// The forwarding condition, for explanations.
    pub(super) when: &'static str,
    /// The group or menu that the call passed last, and its role there, for explanations.
    pub(super) via: &'p str,
    pub(super) ring_seconds: Option<u32>,
    /// The called number, if it is not that of `by`.
    pub(super) called: Option<&'p Arc<str>>,
}

/// The forwarding condition, worded like the DID's columns.
pub(super) const fn when(branch: ForwardingBranch) -> &'static str {
    match branch {
        ForwardingBranch::To => "",
        ForwardingBranch::When(MissedCallReason::Busy) => " on busy",
        ForwardingBranch::When(MissedCallReason::NoAnswer) => " on no answer",
        ForwardingBranch::When(MissedCallReason::Unreachable) => " when unreachable",
        ForwardingBranch::Failure => " on failure",
        ForwardingBranch::Mailbox => " as the last resort",
    }
}

pub(super) fn by_words(plan: Option<&Name>, prefix: Prefix, led: DidForwardingContext<'_>) -> String {
    let forwarder = led.by.map(|row| match row.user() {
        Some(user) => format!("user {user}{}{}", led.when, led.via),
        None => format!("number {}{}{}", row.number, led.when, led.via),
    });
    let route = plan.map(|plan| format!("plan {plan} prefix {prefix:?}"));
    forwarder.into_iter().chain(route).collect::<Vec<_>>().join(" ")
}
