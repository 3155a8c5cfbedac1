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

/// Routes the new leg as a call by the [`transferor`] on `by`, so that it can transfer only to numbers that it may
/// call.
pub(crate) fn plan(
    core: &mut CommonState,
    env: &NodeContextWithTime<'_>,
    by: MediaSide,
    mut caller: Caller,
    referred_by: Option<Box<str>>,
) -> Result<RouteProgress, Refusal> {
    let PartyIdentity { user, name, .. } = PartyIdentity::on(core, env, by.other());
    let plan = gate::plan_transfer(env, &caller, &user, core.rng.next())?;
    caller.lrn = plan.lrn.map_or_else(Arc::default, |lrn| lrn.to_string().into());
    let payer = Some(payer(&caller));
    caller.emergency = plan.emergency;
    if plan.emergency {
        let known_as = SIDES.map(|side| number_of(core, env, side));
        emergency::prepare_transfer(core, env, &plan, &mut caller, by, &known_as);
    }
    let requester = Some(Arc::new(NewLegRequester { side: by, caller, payer, name, origin: None, referred_by }));
    Ok(RouteProgress { requester, ..RouteProgress::new(plan.attempts, env.now.mono) })
}

/// The transferor's account sees the new leg's CDR as that of its own call.
pub(super) fn payer(transferor: &Caller) -> Box<CdrPayerFields> {
    let caller_in = if transferor.hidden { "anonymous".into() } else { transferor.caller_in.clone() };
    Box::new(CdrPayerFields { caller_in, ..CdrPayerFields::of(transferor) })
}

/// Builds the `Caller` for the new leg of a transfer from the transferor, which pays for that leg. The caller ID is the
/// remaining party's number, if the transferor's policy allows it.
pub(crate) fn transferor(
    core: &CommonState,
    env: &NodeContextWithTime<'_>,
    by: MediaSide,
    target: &str,
) -> Option<Caller> {
    let source = core.party(by)?;
    let caller = core.caller.as_ref()?;
    let stays = core.paths.first()?.leg(by.other());
    let mut party = PartyIdentity::on(core, env, by.other());
    if stays.is_local() && caller.hidden {
        party = PartyIdentity::withheld();
    }
    // A trunk rule may have left no number in To.
    let mut shown = number_of(core, env, by.other()).unwrap_or_default();
    let notation = core.party(by.other()).map(|party| numbers::notation(env, &party)).unwrap_or_default();
    // The dialog of a phone has its login, and that of a linked call may name a party that has left.
    let public = party.number_for(&source.account());
    if core.is_linked(by.other()) {
        public.unwrap_or_default().clone_into(&mut shown);
    }
    let presented = public.filter(|_| !party.user.is_empty()).unwrap_or(&shown);
    let (identity, hidden) = (party.caller_id(env, &source, presented, notation), party.is_withheld);
    Some(Caller {
        called: gate::target(env, &source, target).unwrap_or_default().into(),
        source,
        flow: stays.flow,
        started: env.now.wall,
        caller_in: shown.into(),
        called_in: target.into(),
        identity,
        lrn: Arc::default(),
        is_late_offer: false,
        stir: None,
        findings: None,
        call_id: core.leg(by)?.dialog.call_id().into(),
        emergency: false,
        hidden,
        ..Caller::clone(caller)
    })
}

/// The phone number of the party on `side`, as the other party knows it.
pub(crate) fn number_of(core: &CommonState, env: &NodeContextWithTime<'_>, side: MediaSide) -> Option<String> {
    let leg = core.paths.first()?.leg(side);
    // A bridge has no number of its own.
    let is_caller = leg.attempt == 0 || core.trunk_at(side).is_some_and(|it| *it.name == *schema::Trunk::BRIDGE_NAME);
    if is_caller { Some(core.caller.as_ref()?.caller_in.to_string()) } else { called_number(core, env, leg) }
}
