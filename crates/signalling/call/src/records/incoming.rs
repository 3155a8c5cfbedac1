//! The CDR fields of a call to a DID. Its owner finds the call by them, even if no attempt reached its equipment.

use crate::context::NodeContextWithTime;
use crate::core::caller::Caller;
use crate::identity::numbers;
use crate::record::{CallDirection, Destination, Extension};
use schema::{Account, E164};
use std::sync::Arc;

/// The normalised number `called`, or the DID to which a lookup has sent an outbound call.
fn find_did_number(context: &NodeContextWithTime<'_>, caller: &Caller, called: &str) -> Option<E164> {
    let dialled = called.split(';').next()?.parse().ok()?;
    let is_did = |number| context.view.number(number).is_some();
    match caller.destination_number_from_lookup() {
        Some(decided) if is_did(decided) && !is_did(dialled) => Some(decided),
        Some(_) | None => Some(dialled),
    }
}

/// The current owner of the DID that the caller has called, if it has called one.
pub(crate) fn did_owner<'e>(context: &'e NodeContextWithTime<'_>, caller: &Caller) -> Option<&'e Arc<Account>> {
    let row = context.view.number(find_did_number(context, caller, &caller.called)?)?;
    context.view.account(context.view.owner_of_did(row)?)
}

/// An extension block with only these fields; `None` unless the caller dialled a DID.
pub(super) fn did_extension_fields(
    context: &NodeContextWithTime<'_>,
    caller: &Caller,
    destination: Destination,
) -> Option<Extension> {
    if destination.direction() == CallDirection::Outbound {
        return None;
    }
    // An answered call keeps its numbers only as they were received.
    let called = numbers::normalise_called_number(context, &caller.source, &caller.called_in).ok()?;
    // A call that was rejected before any attempt has not noted the owner.
    let owner = caller.did_owner.as_ref().or_else(|| did_owner(context, caller));
    let did = find_did_number(context, caller, &called)
        .filter(|did| owner.is_some() || context.view.number(*did).is_some())?;
    let did_account = owner.map(|owner| owner.name.to_string()).unwrap_or_default();
    let decided = caller.lookup_decision().map(|decision| decision.caller.clone()).filter(|number| !number.is_empty());
    let received = || numbers::presented_number_after_setup(context, &caller.source, &caller.caller_in);
    let shown = || caller.identity.from.clone().or(decided).or_else(received);
    let shown = if caller.requests_privacy { None } else { Some(shown().unwrap_or_default()) };
    let is_foreign_login = |shown: &str| {
        trunk::caller::is_user_name(caller.source.to_routing_origin(), shown)
            && *caller.source.account_name() != *did_account
    };
    let caller_shown = shown.filter(|shown| !is_foreign_login(shown)).unwrap_or_else(|| "anonymous".to_owned());
    Some(Extension { packed_did: did.digits().word(), did_account, caller_shown, ..Extension::default() })
}
