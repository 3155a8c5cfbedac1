//! The media of a new leg: its pairing with the party that it will meet, its relay ports and its SDP offer.
//!
//! In an answered call the new party is offered the remaining party's last SDP rather than an offerless INVITE, because
//! every user agent accepts an offer and many gateways refuse to make one.

use crate::context::NodeContextWithTime;
use crate::core::attempt::CallAttempt;
use crate::core::encryption::MediaMismatch;
use crate::core::pairing::MediaPairingParty;
use crate::core::transactions::RequestPurpose;
use crate::core::{CommonState, peer};
use crate::effect::{RelayPortRequest, RelayPortRequests};
use crate::identity::source::TrunkOrUser;
use crate::input::NextHop;
use crate::media::{KeyExchangeProperties, Media, RelayStreamAddresses, place};
use bytes::Bytes;
use schema::{E164, Preconditions, Srtp};
use sip::sdp::{SdpError, SessionDescription};
use std::sync::Arc;
use trunk::AttemptFailure;

/// Pairs an attempt whose hops are known. Returns the relay ports to request, unless the call has suitable ones.
pub(crate) fn prepare(
    core: &mut CommonState,
    env: &NodeContextWithTime<'_>,
    attempt: &mut CallAttempt,
) -> Option<RelayPortRequests> {
    let link = KeyExchangeProperties { shakes: attempt.hops.iter().any(NextHop::is_web), ..attempt.way(env) };
    attempt.media = None;
    let is_relayed = pair(core, env, attempt, core.guest(attempt.side(), Some(attempt.callee()), link))?;
    if attempt.is_parallel && attempt.media.is_none() {
        attempt.media = Some(Box::new(core.media.clone()));
        // The call's own copy serves the ringback, whose keys must differ from the member's.
        core.key_maker(env).into_iter().for_each(|maker| core.media.make_keys_by(maker));
    }
    // New ports would invalidate the offers to the other members of a group.
    let are_offered =
        core.tx.clients.iter().any(|client| client.purpose == RequestPurpose::Setup && client.is_needed());
    let hop = attempt.hops.front().filter(|_| is_relayed && !(attempt.is_parallel && are_offered))?;
    // An unparsable offer is rejected when it would be forwarded. A late offer will have at least one stream.
    let offer = standing(core, attempt).ok().flatten();
    let (media, stays) = (attempt.media.as_deref().unwrap_or(&core.media), attempt.side().other());
    let kept = media.hosts().filter(|_| core.setup.invite.is_none()).map(|hosts| hosts[stays.index()]);
    let heard = core.host_of(stays).unwrap_or(hop.remote.ip());
    // The address in a placed call's offer is a placeholder.
    let declared = offer.as_deref().filter(|_| !core.is_placed() || heard.is_unspecified());
    let mut peers = [kept.unwrap_or_else(|| env.locals.media_peer(heard, place(heard, declared))); 2];
    peers[attempt.side().index()] = hop.media_peer(peers[0]);
    let ports = media.wanted(offer.map_or(1, |offer| offer.media_count()), peers);
    // Only the relay can tell whether a port is on the route to its party.
    (core.resources.is_anchoring()
        || env.locals.routes.is_some()
        || !ports.iter().flatten().all(RelayPortRequest::fits))
    .then_some(ports)
}

/// Applies the settings of the party that takes an attempt. Returns whether its media goes through the relay.
pub(super) fn pair(
    core: &mut CommonState,
    env: &NodeContextWithTime<'_>,
    attempt: &mut CallAttempt,
    party: MediaPairingParty<'_>,
) -> Option<bool> {
    let (seed, other) = (core.rng.next(), core.opposite(party.side));
    if attempt.requester.is_some() {
        attempt.media.insert(core.media.hand_over(party.side, seed)?).anchor(ports(core));
    } else {
        attempt.media.as_deref_mut().unwrap_or(&mut core.media).renew_callee(seed);
    }
    let payer = attempt.payer().or(core.caller.as_deref())?;
    let dialled = E164::dialled(&payer.called).and_then(|number| env.view.number_from(payer.source.origin(), number));
    let dids = [dialled, attempt.plan.forwarded_by.as_ref()];
    let may_bypass = [&other, &party.source].into_iter().all(|party| party.as_ref().is_some_and(allows_bypass));
    let preconditions = preconditions_of(core, attempt);
    let negotiates = attempt.requester.is_none() && preconditions.is_some_and(|it| it.contains(&Preconditions::Local));
    let needs_relay = !may_bypass || attempt.is_parallel || negotiates || makes_offer(core, attempt);
    let party = MediaPairingParty { dids, needs_relay, is_emergency: attempt.flags.is_emergency, ..party };
    let (srtp, recording) = core.pair(env, &party, attempt.media.as_deref_mut());
    let has_only_answered = attempt
        .requester
        .as_ref()
        .is_some_and(|it| core.is_placed() || it.origin.as_ref().is_some_and(|origin| origin.is_late_offer));
    let is_relayed = needs_relay || recording.is_some() || core.resources.is_anchored();
    let media = attempt.media.as_deref_mut().unwrap_or(&mut core.media);
    media.add_recording(recording);
    media.preconditions = preconditions;
    if has_only_answered {
        // Its other codecs are unknown, so the destination need not share the one that it chose for the menu.
        media.allow_transcoding(env);
    }
    attempt.srtp = srtp;
    Some(is_relayed)
}

/// How legs A and B use preconditions if an attempt is answered; `None` if they pass end to end.
fn preconditions_of(core: &CommonState, attempt: &CallAttempt) -> Option<[Preconditions; 2]> {
    let (callee, stays) = (attempt.plan.target.trunk(), attempt.side().other());
    let mut legs = [callee.and_then(|trunk| trunk.preconditions).unwrap_or(Preconditions::Off); 2];
    if attempt.requester.is_some() {
        legs[stays.index()] = core.media.preconditions_in_use(stays);
        return Some(legs);
    }
    let caller = core.caller.as_deref()?;
    let is_local = peer::wants_preconditions(caller);
    legs[stays.index()] = if is_local { Preconditions::Local } else { Preconditions::Off };
    (attempt.is_parallel || peer::is_prack_per_leg(caller, callee)).then_some(legs)
}

fn allows_bypass(party: &TrunkOrUser) -> bool {
    party.trunk().is_some_and(|trunk| {
        trunk.media == schema::Media::Bypass && trunk.srtp != Srtp::Required && !trunk.has_media_services()
    })
}

/// Whether an attempt's INVITE has an offer of ours in place of the caller's.
pub(super) fn makes_offer(core: &CommonState, attempt: &CallAttempt) -> bool {
    core.setup.invite.is_some()
        && core.caller.as_ref().is_some_and(|it| peer::makes_offer(it, attempt.plan.target.trunk()))
}

fn ports(core: &CommonState) -> RelayStreamAddresses {
    core.change.transfer.as_ref().and_then(|transfer| transfer.ports.as_ref()).unwrap_or(&core.media.ports).clone()
}

/// The offer of the party that an attempt will meet.
pub(super) fn standing(
    core: &mut CommonState,
    attempt: &CallAttempt,
) -> Result<Option<Arc<SessionDescription>>, SdpError> {
    match attempt.requester.as_ref().zip(attempt.media.as_ref()) {
        Some((requester, media)) => Ok(media.waiting(requester.side.other())),
        None => core.callers_offer(),
    }
}

/// Writes the offer for an attempt's first hop, if the other party has made one or the hop needs one.
pub(crate) fn write(
    core: &mut CommonState,
    env: &NodeContextWithTime<'_>,
    attempt: &mut CallAttempt,
) -> Result<Option<Bytes>, AttemptFailure> {
    let (standing, is_ours, side) = (standing(core, attempt), makes_offer(core, attempt), attempt.side());
    let mut own = attempt.media.take();
    own.iter_mut().for_each(|own| own.anchor(ports(core)));
    let media = own.as_deref_mut().unwrap_or(&mut core.media);
    attempt.secure_hop(env, media, side);
    let written = match attempt.unfit(env, media.is_secured()) {
        Some(unfit) => Err((unfit, AttemptFailure::Unfit)),
        None if is_ours => media.own_offer(attempt.flags.is_emergency).map(Some).map_err(|error| failure(media, error)),
        None => standing
            .and_then(|offer| offer.map(|offer| media.offer_read(side.other(), offer)).transpose())
            .map_err(|error| failure(media, error)),
    };
    let is_plain = media.offers_plain(side);
    own.iter_mut().for_each(|own| own.omit_early_media());
    attempt.media = own;
    let has_left = core.paths.first().is_some_and(|path| path.leg(side).gone);
    if has_left {
        core.media.make_way(side);
    }
    if (has_left && !is_plain) || suppresses_early_media(core, attempt) {
        core.media.block_early_media();
    }
    written.inspect_err(|(unfit, _)| core.setup.unfit = Some(*unfit)).map_err(|(_, failure)| failure)
}

/// Whether an attempt's early media is kept from the other party.
pub(crate) fn suppresses_early_media(core: &CommonState, attempt: &CallAttempt) -> bool {
    let caller = attempt.payer().or(core.caller.as_deref());
    caller.is_some_and(|caller| peer::suppresses_early_media(caller, attempt.plan.target.trunk()))
}

/// The failure for an offer that cannot be written. Another trunk may support its codecs.
fn failure(media: &Media, error: SdpError) -> (MediaMismatch, AttemptFailure) {
    match (error, media.lacks_budget()) {
        (SdpError::NoCommonCodec, true) => (MediaMismatch::NoBudget, AttemptFailure::Capacity),
        (SdpError::NoCommonCodec, false) => (MediaMismatch::BadSdp(error), AttemptFailure::Unfit),
        _ => (MediaMismatch::BadSdp(error), AttemptFailure::Response { code: error.status(), q850: None }),
    }
}
