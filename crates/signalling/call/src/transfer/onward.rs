//! Sends an answered call onward from a local party, such as a menu, to another destination.
//!
//! The local party is replaced as in a blind transfer. The new leg is routed and charged as if the DID that led to the
//! local party had forwarded the call.

use crate::context::Env;
use crate::core::Core;
use crate::core::attempt::{Route, Try};
use crate::core::caller::Caller;
use crate::core::onward::{Onward, Origin};
use crate::core::requester::Requester;
use crate::identity::asserted::CallerDetails;
use crate::identity::numbers;
use crate::menu;
use crate::records::answered::Connected;
use crate::setup::{gate, lookups};
use sip::Message;
use std::sync::Arc;

/// The party that has called the local party of `attempt`, or an earlier one that sent the call here.
fn origin_of(core: &Core, env: &Env<'_>, attempt: &Try) -> Option<Origin> {
    if let Some(origin) = attempt.requester.as_ref().and_then(|requester| requester.origin.clone()) {
        return Some(origin);
    }
    let (caller, invite) = (core.caller.as_deref()?, core.invite.as_deref());
    let party = attempt.payer().unwrap_or(caller);
    let received = invite.map_or("", |invite| CallerDetails::of(invite).from);
    let forwards = invite.and_then(Message::max_forwards).map(|forwards| forwards.saturating_sub(1));
    Some(Origin {
        source: party.source.clone(),
        identity: party.identity.clone(),
        is_hidden: party.hidden,
        is_late_offer: caller.is_late_offer || core.paths[0].leg(attempt.side().other()).attempt != 0,
        name: lookups::display_name(party).as_deref().unwrap_or(received).into(),
        forwards: forwards.unwrap_or(env.settings.max_forwards),
        menus: 0,
    })
}

/// Starts the steps of the menu or stream that has answered `attempt`, if it is one.
pub(crate) fn begin(core: &mut Core, env: &Env<'_>, attempt: &Try) {
    let (target, side) = (&attempt.plan.target, attempt.side());
    core.onward.take_if(|former| former.side == side || target.is_local_party());
    // An announcement ends the call.
    if !target.is_local_party() || target.announcement().is_some() {
        return;
    }
    let Some(origin) = origin_of(core, env, attempt) else { return };
    let Some(answered) = attempt.plan.answered(&origin.source.account()) else { return };
    let mut onward = Box::new(Onward { side, attempt: attempt.number, origin, answered, next: None, menu: None });
    if let Some(name) = target.menu() {
        menu::enter(core, env, &mut onward, name);
    }
    core.onward = Some(onward);
}

/// Routes the leg to the chosen destination; `None` if it cannot be called.
pub(crate) fn plan(core: &mut Core, env: &Env<'_>, call: &Connected) -> Option<Route> {
    let seed = core.rng.next();
    let Onward { side, origin, answered, next, .. } = core.onward.as_deref()?;
    let did = answered.number.to_string();
    let query = gate::query(env, numbers::origin(&origin.source), &did, seed);
    let plan = env.view.plan_onward(origin.identity.caller_id(), &query, answered, next.as_ref()?).ok()?;
    let caller = Caller {
        source: origin.source.clone(),
        identity: origin.identity.clone(),
        hidden: origin.is_hidden,
        // The fallbacks of the attempts are found from the first DID on the way to them.
        called: plan.number.map_or(did, |first| first.number.to_string()).into(),
        is_late_offer: false,
        stir: None,
        findings: None,
        ..Caller::clone(core.caller.as_ref()?)
    };
    let (payer, origin) = (call.callee_of(*side)?.payer.clone(), Some(origin.clone()));
    let requester = Some(Arc::new(Requester { side: *side, caller, payer, origin, referred_by: None }));
    Some(Route { requester, ..Route::new(plan.attempts, env.now.mono) })
}

/// Handles a destination that cannot be called or has not answered.
pub(crate) fn on_failure(core: &mut Core, env: &Env<'_>) {
    let Some(mut onward) = core.onward.take() else { return };
    onward.next = None;
    menu::fall_back(core, env, &mut onward, "onward leg failed");
    core.onward = Some(onward);
}
