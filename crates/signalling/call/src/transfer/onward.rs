//! Sends an answered call onward from a local party, such as a menu, to another destination.
//!
//! The local party is replaced as in a blind transfer. The new leg is routed and charged as if the DID that led to the
//! local party had forwarded the call.

use crate::context::NodeContextWithTime;
use crate::core::CommonState;
use crate::core::attempt::{CallAttempt, RouteProgress};
use crate::core::caller::Caller;
use crate::core::party::PartyIdentity;
use crate::core::program::{MenuOrStreamProgram, Origin};
use crate::core::requester::NewLegRequester;
use crate::effect::MediaSide;
use crate::identity::asserted::CopiedInviteDetails;
use crate::records::answered::ConnectedCall;
use crate::setup::{gate, lookups};
use routing::Refusal;
use routing::plan::ExternalCallHints;
use schema::{Destination, Name, Queue};
use sip::Message;
use std::sync::Arc;
use trunk::OutgoingCallerIdentity;
use trunk::caller::DisplayNamePolicy;

/// The program of the menu or stream that has answered `attempt`; `None` unless a DID led there.
pub(crate) fn program(
    core: &CommonState,
    env: &NodeContextWithTime<'_>,
    attempt: &CallAttempt,
) -> Option<MenuOrStreamProgram> {
    let (caller, invite) = (core.caller.as_deref()?, core.setup.invite.as_deref());
    let party = attempt.payer().unwrap_or(caller);
    let transferred = attempt.requester.as_ref().map_or("", |requester| &requester.name);
    let received = invite.map_or(transferred, |invite| CopiedInviteDetails::of(invite).from);
    let forwards = invite.and_then(Message::max_forwards).map(|forwards| forwards.saturating_sub(1));
    let earlier = attempt.requester.as_ref().and_then(|requester| requester.origin.as_ref());
    let origin = Origin {
        source: party.source.name().to_string(),
        is_user: party.source.trunk().is_none(),
        from: party.identity.from.clone(),
        asserted: party.identity.asserted.clone(),
        extension: party.identity.extension.as_deref().map(str::to_owned),
        privacy: party.identity.privacy,
        shows_all_names: (party.identity.names != DisplayNamePolicy::None)
            .then_some(party.identity.names == DisplayNamePolicy::All),
        is_hidden: party.hidden,
        is_late_offer: earlier.is_some_and(|it| it.is_late_offer)
            || caller.is_late_offer
            || core.paths[0].leg(attempt.side().other()).attempt != 0,
        name: lookups::display_name(party).as_deref().unwrap_or(received).into(),
        forwards: earlier.map_or(forwards.unwrap_or(env.settings.max_forwards).into(), |it| it.forwards),
        menus: earlier.map_or(0, |it| it.menus),
    };
    let (source, answered) = (party.source.clone(), attempt.plan.answered(&party.source.account())?);
    Some(MenuOrStreamProgram {
        attempt: attempt.number,
        source,
        origin,
        answered,
        next: None,
        menu: None,
        visit: None,
        until: None,
    })
}

/// What the caller hears while the destination rings: the ringback of the DID's account, or the built-in one.
pub(crate) fn ringback(env: &NodeContextWithTime<'_>, program: &MenuOrStreamProgram) -> Name {
    let did = env.view.number(program.answered.number);
    let owner = did.and_then(|did| env.view.account(did.account.as_ref().or(env.view.tables().owner_of(&did.to))?));
    owner.and_then(|owner| owner.announcements.as_ref()?.ringback.clone()).unwrap_or_else(|| "ringback".into())
}

/// Whom a local party calls.
pub(crate) enum IvrOnwardTarget<'a> {
    Destination(&'a Destination),
    Agents(&'a Queue, &'a [String]),
}

/// Routes the leg to the chosen destination.
pub(crate) fn plan(
    core: &mut CommonState,
    env: &NodeContextWithTime<'_>,
    call: &ConnectedCall,
    by: MediaSide,
    to: IvrOnwardTarget<'_>,
) -> Result<RouteProgress, Refusal> {
    let seed = core.rng.next();
    let MenuOrStreamProgram { source, origin, answered, attempt, .. } = core.program(by).ok_or(Refusal::NoRoute)?;
    let party = PartyIdentity::on(core, env, by.other());
    let Origin { from, asserted, extension, privacy, shows_all_names, .. } = origin.clone();
    let names = shows_all_names.map_or(DisplayNamePolicy::None, |all| {
        if all { DisplayNamePolicy::All } else { DisplayNamePolicy::WithoutNumbers }
    });
    let (identity, hidden, name) = if core.leg(by.other()).is_some_and(|leg| leg.attempt > *attempt) {
        // The party that called the program has been replaced, and now only pays.
        let number = party.number_for(&source.account()).unwrap_or_default();
        (party.caller_id(env, source, number, Default::default()), party.is_withheld, party.name.clone())
    } else {
        (
            OutgoingCallerIdentity { from, asserted, privacy, names, extension: extension.map(Box::from) },
            origin.is_hidden,
            origin.name.clone(),
        )
    };
    let hints = ExternalCallHints { waiting_user: Some(&party.user), ..ExternalCallHints::default() };
    let did = answered.number.to_string();
    let query = gate::query(env, source.origin(), &did, seed);
    let plan = match to {
        IvrOnwardTarget::Destination(to) => env.view.plan_onward(identity.caller_id(), hints, &query, answered, to)?,
        IvrOnwardTarget::Agents(queue, agents) => {
            env.view.plan_agents(identity.caller_id(), hints, &query, answered, queue, agents)?
        }
    };
    let caller = Caller {
        source: source.clone(),
        identity,
        hidden,
        // The fallbacks of the attempts are found from the first DID on the way to them.
        called: plan.number.map_or(did, |first| first.number.to_string()).into(),
        is_late_offer: false,
        stir: None,
        findings: None,
        ..Caller::clone(core.caller.as_ref().ok_or(Refusal::NoRoute)?)
    };
    let (payer, origin) = (call.callee_of(by).ok_or(Refusal::NoRoute)?.payer.clone(), Some(origin.clone()));
    let requester = Some(Arc::new(NewLegRequester { side: by, caller, name, payer, origin, referred_by: None }));
    Ok(RouteProgress { requester, ..RouteProgress::new(plan.attempts, env.now.mono) })
}
