//! A blind transfer that the switch performs itself: the route and the paying account of the new leg.

use crate::context::NodeContextWithTime;
use crate::core::CommonState;
use crate::core::attempt::RouteProgress;
use crate::core::caller::Caller;
use crate::core::party::{PartyIdentity, called_number};
use crate::core::requester::{CdrPayerFields, NewLegRequester};
use crate::effect::{MediaSide, SIDES};
use crate::identity::numbers;
use crate::setup::{emergency, gate};
use routing::Refusal;
use std::sync::Arc;

/// Routes the new leg as a call by the [`transferor_as_caller`] on `by`, so that it can transfer only to numbers that
/// it may call.
pub(crate) fn plan_route(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    by: MediaSide,
    mut caller: Caller,
    referred_by: Option<Box<str>>,
) -> Result<RouteProgress, Refusal> {
    let PartyIdentity { user, name, .. } = PartyIdentity::of_side(core, context, by.other());
    let plan = gate::plan_transfer(context, &caller, &user, core.rng.next_u64())?;
    caller.lrn = plan.lrn.map_or_else(Arc::default, |lrn| lrn.to_string().into());
    let payer = Some(payer_fields(&caller));
    caller.is_emergency = plan.emergency;
    if plan.emergency {
        let known_as = SIDES.map(|side| number_of(core, context, side));
        emergency::prepare_transfer(core, context, &plan, &mut caller, by, &known_as);
    }
    let requester = Some(Arc::new(NewLegRequester { side: by, caller, payer, name, origin: None, referred_by }));
    Ok(RouteProgress { requester, ..RouteProgress::new(plan.attempts, context.now.mono) })
}

/// The transferor's account sees the new leg's CDR as that of its own call.
pub(super) fn payer_fields(transferor: &Caller) -> Box<CdrPayerFields> {
    let caller_in = if transferor.requests_privacy { "anonymous".into() } else { transferor.caller_in.clone() };
    Box::new(CdrPayerFields { caller_in, ..CdrPayerFields::from_caller(transferor) })
}

/// Builds the `Caller` for the new leg of a transfer from the transferor, which pays for that leg. The caller ID is the
/// remaining party's number, if the transferor's policy allows it.
pub(crate) fn transferor_as_caller(
    core: &CommonState,
    context: &NodeContextWithTime<'_>,
    by: MediaSide,
    target: &str,
) -> Option<Caller> {
    let source = core.party_on_side(by)?;
    let caller = core.caller.as_ref()?;
    let stays = core.leg_pairs.first()?.leg(by.other());
    let mut party = PartyIdentity::of_side(core, context, by.other());
    if stays.is_internal_media_endpoint() && caller.requests_privacy {
        party = PartyIdentity::withheld();
    }
    // A trunk rule may have left no number in To.
    let mut shown = number_of(core, context, by.other()).unwrap_or_default();
    let notation =
        core.party_on_side(by.other()).map(|party| numbers::notation_of_party(context, &party)).unwrap_or_default();
    // The dialog of a phone has its login, and that of a linked call may name a party that has left.
    let public = party.public_number_for_account(&source.account_name());
    if core.is_linked_to_other_call(by.other()) {
        public.unwrap_or_default().clone_into(&mut shown);
    }
    let presented = if party.user.is_empty() { &shown } else { public.unwrap_or(&shown) };
    let identity = party.caller_id(context, &source, presented, notation);
    let requests_privacy = party.is_withheld;
    Some(Caller {
        called: gate::normalise_target(context, &source, target).unwrap_or_default().into(),
        source,
        flow: stays.flow,
        started: context.now.wall,
        caller_in: shown.into(),
        called_in: target.into(),
        identity,
        lrn: Arc::default(),
        is_late_offer: false,
        stir: None,
        findings: None,
        call_id: core.leg(by)?.dialog.call_id().into(),
        is_emergency: false,
        requests_privacy,
        ..Caller::clone(caller)
    })
}

/// The phone number of the party on `side`, as the other party knows it.
pub(crate) fn number_of(core: &CommonState, context: &NodeContextWithTime<'_>, side: MediaSide) -> Option<String> {
    let leg = core.leg_pairs.first()?.leg(side);
    // A bridge has no number of its own.
    let is_caller =
        leg.attempt == 0 || core.trunk_on_side(side).is_some_and(|it| *it.name == *schema::Trunk::BRIDGE_NAME);
    if is_caller { Some(core.caller.as_ref()?.caller_in.to_string()) } else { called_number(core, context, leg) }
}
