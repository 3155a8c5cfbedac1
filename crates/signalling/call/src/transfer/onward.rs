//! Sends an answered call onward from a local party, such as a menu, to another destination.
//!
//! The local party is replaced as in a blind transfer. The new leg is routed and charged as if the DID that led to the
//! local party had forwarded the call.

use crate::context::Env;
use crate::core::Core;
use crate::core::attempt::{Route, Try};
use crate::core::caller::Caller;
use crate::core::onward::{Onward, Origin};
use crate::effect::MediaSide;
use crate::identity::asserted::CallerDetails;
use crate::identity::numbers;
use crate::menu;
use crate::records::answered::Connected;
use crate::records::charging::Payer;
use crate::setup::{gate, lookups};
use sip::Message;

/// What an onward leg takes over from the leg to the local party.
#[derive(Clone, Debug)]
pub(crate) struct Continued {
    pub(super) origin: Origin,
    /// The ingress fields of its CDR rows; `None` for those of the caller.
    pub(super) payer: Option<Payer>,
}

impl Origin {
    /// `invite` is the party's INVITE; `None` for a transferor.
    pub(crate) fn of(env: &Env<'_>, party: &Caller, invite: Option<&Message>) -> Self {
        let received = invite.map_or("", |invite| CallerDetails::of(invite).from);
        let forwards = invite.and_then(Message::max_forwards).map(|forwards| forwards.saturating_sub(1));
        Self {
            source: party.source.clone(),
            identity: party.identity.clone(),
            is_hidden: party.hidden,
            name: lookups::display_name(party).as_deref().unwrap_or(received).into(),
            forwards: forwards.unwrap_or(env.settings.max_forwards),
            menus: 0,
        }
    }
}

/// Records that `attempt` has been answered on `side`, and starts its menu if it is one.
pub(crate) fn begin(core: &mut Core, env: &Env<'_>, side: MediaSide, attempt: &Try, origin: Origin) {
    core.onward = None;
    let target = &attempt.plan.target;
    // An announcement ends the call.
    if !target.is_local_party() || target.announcement().is_some() {
        return;
    }
    let Some(answered) = attempt.plan.answered(&origin.source.account()) else { return };
    let mut onward = Box::new(Onward { side, attempt: attempt.number, origin, answered, next: None, menu: None });
    if let Some(name) = target.menu() {
        menu::enter(core, env, &mut onward, name);
    }
    core.onward = Some(onward);
}

/// Routes the leg to the chosen destination, and returns the local party's side and the leg's caller; `None` if the
/// destination cannot be called.
pub(super) fn plan(core: &mut Core, env: &Env<'_>, call: &Connected) -> Option<(MediaSide, Caller, Continued)> {
    let seed = core.rng.next();
    let Onward { side, origin, answered, next, .. } = core.onward.as_deref()?;
    let did = answered.number.to_string();
    let query = gate::query(env, numbers::origin(&origin.source), &did, seed);
    let plan = env.view.plan_onward(origin.identity.caller_id(), &query, answered, next.as_ref()?).ok()?;
    let payer = Caller {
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
    let continued = Continued { origin: origin.clone(), payer: call.callee_of(*side)?.payer.as_deref().cloned() };
    let (side, transferor) = (*side, Some(origin.source.clone()));
    core.route = Some(Box::new(Route { transferor, ..Route::new(plan.attempts, env.now.mono) }));
    Some((side, payer, continued))
}

/// Handles a destination that cannot be called or has not answered.
pub(crate) fn on_failure(core: &mut Core, env: &Env<'_>) {
    let Some(mut onward) = core.onward.take() else { return };
    onward.next = None;
    menu::fall_back(core, env, &mut onward, "onward leg failed");
    core.onward = Some(onward);
}
