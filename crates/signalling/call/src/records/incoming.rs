//! The CDR fields of a call to a DID. Its owner finds the call by them, even if no attempt reached its equipment.

use crate::context::Env;
use crate::core::caller::Caller;
use crate::identity::numbers;
use crate::record::{CallDirection, Destination, Extension};
use schema::E164;

/// An extension block with only these fields; `None` unless the caller dialled a DID.
pub(super) fn fields(env: &Env<'_>, caller: &Caller, destination: Destination) -> Option<Extension> {
    if destination.direction() == CallDirection::Outbound {
        return None;
    }
    // An answered call keeps its numbers only as they were received.
    let called = numbers::called(env, &caller.source, &caller.called_in).ok()?;
    let did: E164 = called.split(';').next()?.parse().ok()?;
    let row = env.view.number(did)?;
    let owner = row.account.as_ref().or_else(|| env.view.tables().owner_of(&row.to));
    let did_account = owner.map(ToString::to_string).unwrap_or_default();
    let shown =
        || caller.identity.from.clone().or_else(|| numbers::shown_again(env, &caller.source, &caller.caller_in));
    let caller_shown = if caller.hidden { "anonymous".to_owned() } else { shown().unwrap_or_default() };
    Some(Extension { packed_did: did.digits().word(), did_account, caller_shown, ..Extension::default() })
}
