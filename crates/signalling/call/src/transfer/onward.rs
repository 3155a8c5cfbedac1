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
pub(crate) fn program_of_attempt(
    core: &CommonState,
    context: &NodeContextWithTime<'_>,
    attempt: &CallAttempt,
) -> Option<MenuOrStreamProgram> {
    let caller = core.caller.as_deref()?;
    let invite = core.setup.invite.as_deref();
    let party = attempt.forwarding_or_transferring_caller().unwrap_or(caller);
    let transferred = attempt.requester.as_ref().map_or("", |requester| &requester.name);
    let received = invite.map_or(transferred, |invite| CopiedInviteDetails::from_invite(invite).from);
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
        is_hidden: party.requests_privacy,
        is_late_offer: earlier.is_some_and(|it| it.is_late_offer)
            || caller.is_late_offer
            || core.leg_pairs[0].leg(attempt.new_leg_side().other()).attempt != 0,
        name: lookups::display_name(party).as_deref().unwrap_or(received).into(),
        forwards: earlier.map_or(forwards.unwrap_or(context.settings.max_forwards).into(), |it| it.forwards),
        menus: earlier.map_or(0, |it| it.menus),
    };
    let source = party.source.clone();
    let answered = attempt.plan.answered(&party.source.account_name())?;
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
pub(crate) fn ringback_sound(context: &NodeContextWithTime<'_>, program: &MenuOrStreamProgram) -> Name {
    let did = context.view.number(program.answered.number);
    let owner =
        did.and_then(|did| context.view.account(did.account.as_ref().or(context.view.tables().owner_of(&did.to))?));
    owner.and_then(|owner| owner.announcements.as_ref()?.ringback.clone()).unwrap_or_else(|| "ringback".into())
}

/// Whom a local party calls.
pub(crate) enum IvrOnwardTarget<'a> {
    Destination(&'a Destination),
    Agents(&'a Queue, &'a [String]),
}

/// Routes the leg to the chosen destination.
pub(crate) fn plan_route(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    call: &ConnectedCall,
    by: MediaSide,
    to: IvrOnwardTarget<'_>,
) -> Result<RouteProgress, Refusal> {
    let seed = core.rng.next_u64();
    let MenuOrStreamProgram { source, origin, answered, attempt, .. } = core.program(by).ok_or(Refusal::NoRoute)?;
    let party = PartyIdentity::of_side(core, context, by.other());
    let Origin { from, asserted, extension, privacy, shows_all_names, .. } = origin.clone();
    let names = shows_all_names.map_or(DisplayNamePolicy::None, |all| {
        if all { DisplayNamePolicy::All } else { DisplayNamePolicy::WithoutNumbers }
    });
    let (identity, requests_privacy, name) = if core.leg(by.other()).is_some_and(|leg| leg.attempt > *attempt) {
        // The party that called the program has been replaced, and now only pays.
        let number = party.public_number_for_account(&source.account_name()).unwrap_or_default();
        (party.caller_id(context, source, number, Default::default()), party.is_withheld, party.name.clone())
    } else {
        (
            OutgoingCallerIdentity { from, asserted, privacy, names, extension: extension.map(Box::from) },
            origin.is_hidden,
            origin.name.clone(),
        )
    };
    let hints = ExternalCallHints { waiting_user: Some(&party.user), ..ExternalCallHints::default() };
    let did = answered.number.to_string();
    let query = gate::build_routing_query(context, source.to_routing_origin(), &did, seed);
    let plan = match to {
        IvrOnwardTarget::Destination(to) => {
            context.view.plan_onward(identity.caller_id(), hints, &query, answered, to)?
        }
        IvrOnwardTarget::Agents(queue, agents) => {
            context.view.plan_agents(identity.caller_id(), hints, &query, answered, queue, agents)?
        }
    };
    let caller = Caller {
        source: source.clone(),
        identity,
        requests_privacy,
        // The fallbacks of the attempts are found from the first DID on the way to them.
        called: plan.number.map_or(did, |first| first.number.to_string()).into(),
        is_late_offer: false,
        stir: None,
        findings: None,
        ..Caller::clone(core.caller.as_ref().ok_or(Refusal::NoRoute)?)
    };
    let payer = call.cdr_fields_of_leg(by).ok_or(Refusal::NoRoute)?.payer.clone();
    let origin = Some(origin.clone());
    let requester = Some(Arc::new(NewLegRequester { side: by, caller, name, payer, origin, referred_by: None }));
    Ok(RouteProgress { requester, ..RouteProgress::new(plan.attempts, context.now.mono) })
}
