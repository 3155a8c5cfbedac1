//! The original caller ID of a call that a customer's PBX forwards with a new INVITE.
//!
//! With `caller_policy = "owned"` a PBX may show only its own numbers. A forwarded call is the exception, but a
//! Diversion header is easy to fake. So the foreign number is shown only if the cluster has just delivered a call from
//! that number to the same account.

use crate::context::NodeContextWithTime;
use crate::core::caller::Caller;
use crate::effect::DeliveredCallerId;
use crate::identity::numbers::notation_of_party;
use routing::AttemptTarget;
use schema::{CallerPolicy, E164, Trunk};
use sip::addr::NameAddr;
use sip::{Message, Name};
use std::sync::Arc;
use trunk::caller::DisplayNamePolicy;
use trunk::translate;

/// The trunk's account, if the trunk may present only that account's numbers as caller ID (`caller_policy = "owned"`).
fn restricted_account(trunk: &Trunk) -> Option<&Arc<str>> {
    let checks_ownership = trunk.ingress.as_ref().is_some_and(|ingress| ingress.caller_policy == CallerPolicy::Owned);
    if checks_ownership { trunk.account.as_ref() } else { None }
}

/// Builds the record that a call from `caller` was offered to the account of `target`. The record later allows that
/// account to forward the call with the original caller ID. `None` unless the trunk is restricted to its own numbers.
pub(crate) fn record_delivery(caller: &Caller, target: &AttemptTarget) -> Option<DeliveredCallerId> {
    let (AttemptTarget::Trunk(trunk) | AttemptTarget::Registered(trunk)) = target else { return None };
    let account = Arc::clone(restricted_account(trunk)?);
    Some(DeliveredCallerId { account, caller: caller.identity.from.as_ref()?.parse().ok()? })
}

/// Returns the earlier call that `invite` claims to forward, if it makes that claim: From has a number that the account
/// does not own, and Diversion (RFC 5806) or History-Info (RFC 7044) has one that it owns.
pub(crate) fn find_claimed_delivery(
    context: &NodeContextWithTime<'_>,
    caller: &Caller,
    invite: &Message,
) -> Option<DeliveredCallerId> {
    let account = restricted_account(caller.source.trunk()?)?;
    if caller.identity.privacy || caller.is_emergency {
        return None;
    }
    let notation = notation_of_party(context, &caller.source);
    let number =
        |address: NameAddr<'_>| translate::shown(&address.parsed_uri()?.number()?, &notation)?.parse::<E164>().ok();
    let forwarders = invite.values(Name::Diversion).chain(invite.values(Name::HistoryInfo));
    forwarders.filter_map(NameAddr::parse).filter_map(number).find(|number| context.view.owns(account, *number))?;
    let original = number(invite.from()?).filter(|original| !context.view.owns(account, *original))?;
    Some(DeliveredCallerId { account: Arc::clone(account), caller: original })
}

/// Sets the presented caller ID to `original`, the caller of a forwarded call, once the [`find_claimed_delivery`] of
/// forwarding is confirmed.
pub(crate) fn present_original_caller(caller: &mut Caller, original: E164) {
    let number = Some(original.to_string());
    caller.identity.asserted.clone_from(&number);
    caller.identity.from = number;
    caller.identity.names = DisplayNamePolicy::WithoutNumbers;
    caller.identity.extension = None;
    caller.requests_privacy = false;
}
