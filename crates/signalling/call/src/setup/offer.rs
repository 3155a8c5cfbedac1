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
use crate::media::{KeyExchangeProperties, Media, RelayStreamAddresses, party_media_address};
use bytes::Bytes;
use schema::{E164, Preconditions, Srtp};
use sip::sdp::{SdpError, SessionDescription};
use std::sync::Arc;
use trunk::AttemptFailure;

/// Pairs an attempt whose hops are known. Returns the relay ports to request, unless the call has suitable ones.
pub(crate) fn prepare_media(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    attempt: &mut CallAttempt,
) -> Option<RelayPortRequests> {
    let link = KeyExchangeProperties {
        uses_dtls_srtp: attempt.hops.iter().any(NextHop::is_websocket),
        ..attempt.key_exchange_properties(context)
    };
    attempt.media = None;
    let is_relayed = apply_party_settings(
        core,
        context,
        attempt,
        core.describe_joining_party(attempt.new_leg_side(), Some(attempt.callee()), link),
    )?;
    if attempt.is_parallel && attempt.media.is_none() {
        attempt.media = Some(Box::new(core.media.clone()));
        // The call's own copy serves the ringback, whose keys must differ from the member's.
        core.create_key_generator(context)
            .into_iter()
            .for_each(|key_generator| core.media.set_key_generator(key_generator));
    }
    // New ports would invalidate the offers to the other members of a group.
    let are_offered = core
        .transactions
        .clients
        .iter()
        .any(|client| client.purpose == RequestPurpose::Setup && client.awaits_final_response());
    if !is_relayed || (attempt.is_parallel && are_offered) {
        return None;
    }
    let hop = attempt.hops.front()?;
    // An unparsable offer is rejected when it would be forwarded. A late offer will have at least one stream.
    let offer = standing_offer(core, attempt).ok().flatten();
    let media = attempt.media.as_deref().unwrap_or(&core.media);
    let stays = attempt.new_leg_side().other();
    let kept = if core.setup.invite.is_none() {
        media.local_media_addresses().map(|hosts| hosts[stays.index()])
    } else {
        None
    };
    let heard = core.signalling_address_of(stays).unwrap_or(hop.remote.ip());
    // The address in a placed call's offer is a placeholder.
    let declared = if !core.is_placed_by_api() || heard.is_unspecified() { offer.as_deref() } else { None };
    let mut peers = [kept
        .unwrap_or_else(|| context.locals.peer_ip_for_media_routing(heard, party_media_address(heard, declared)));
        2];
    peers[attempt.new_leg_side().index()] = hop.media_peer(peers[0]);
    let ports = media.needed_ports(offer.map_or(1, |offer| offer.media_count()), peers);
    // Only the relay can tell whether a port is on the route to its party.
    (core.resources.awaits_relay_ports()
        || context.locals.routes.is_some()
        || !ports.iter().flatten().all(RelayPortRequest::can_keep_advertised_address))
    .then_some(ports)
}

/// Applies the settings of the party that takes an attempt. Returns whether its media goes through the relay.
pub(super) fn apply_party_settings(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    attempt: &mut CallAttempt,
    party: MediaPairingParty<'_>,
) -> Option<bool> {
    let seed = core.rng.next_u64();
    let other = core.opposite_party(party.side);
    if attempt.requester.is_some() {
        attempt.media.insert(core.media.copy_for_new_leg(party.side, seed)?).set_relay_ports(current_relay_ports(core));
    } else {
        attempt.media.as_deref_mut().unwrap_or(&mut core.media).reset_callee_leg(seed);
    }
    let payer = attempt.forwarding_or_transferring_caller().or(core.caller.as_deref())?;
    let dialled = E164::dialled(&payer.called)
        .and_then(|number| context.view.number_from(payer.source.to_routing_origin(), number));
    let dids = [dialled, attempt.plan.forwarded_by.as_ref()];
    let may_bypass = [&other, &party.source].into_iter().all(|party| party.as_ref().is_some_and(allows_bypass));
    let preconditions = preconditions_of(core, attempt);
    let negotiates = attempt.requester.is_none() && preconditions.is_some_and(|it| it.contains(&Preconditions::Local));
    let needs_relay = !may_bypass || attempt.is_parallel || negotiates || makes_offer(core, attempt);
    let party = MediaPairingParty { dids, needs_relay, is_emergency: attempt.flags.is_emergency, ..party };
    let (srtp, recording) = core.apply_media_settings_of_parties(context, &party, attempt.media.as_deref_mut());
    let has_only_answered = attempt
        .requester
        .as_ref()
        .is_some_and(|it| core.is_placed_by_api() || it.origin.as_ref().is_some_and(|origin| origin.is_late_offer));
    let is_relayed = needs_relay || recording.is_some() || core.resources.has_relay_ports();
    let media = attempt.media.as_deref_mut().unwrap_or(&mut core.media);
    media.add_recording(recording);
    media.preconditions = preconditions;
    if has_only_answered {
        // Its other codecs are unknown, so the destination need not share the one that it chose for the menu.
        media.allow_transcoding(context);
    }
    attempt.srtp = srtp;
    Some(is_relayed)
}

/// How legs A and B use preconditions if an attempt is answered; `None` if they pass end to end.
fn preconditions_of(core: &CommonState, attempt: &CallAttempt) -> Option<[Preconditions; 2]> {
    let callee = attempt.plan.target.trunk();
    let stays = attempt.new_leg_side().other();
    let mut legs = [callee.and_then(|trunk| trunk.preconditions).unwrap_or(Preconditions::Off); 2];
    if attempt.requester.is_some() {
        legs[stays.index()] = core.media.precondition_mode_from_last_sdp(stays);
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

fn current_relay_ports(core: &CommonState) -> RelayStreamAddresses {
    core.change.transfer.as_ref().and_then(|transfer| transfer.ports.as_ref()).unwrap_or(&core.media.ports).clone()
}

/// The offer of the party that an attempt will meet.
pub(super) fn standing_offer(
    core: &mut CommonState,
    attempt: &CallAttempt,
) -> Result<Option<Arc<SessionDescription>>, SdpError> {
    match attempt.requester.as_ref().zip(attempt.media.as_ref()) {
        Some((requester, media)) => Ok(media.unanswered_offer(requester.side.other())),
        None => core.callers_offer(),
    }
}

/// Writes the offer for an attempt's first hop, if the other party has made one or the hop needs one.
pub(crate) fn write_offer(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    attempt: &mut CallAttempt,
) -> Result<Option<Bytes>, AttemptFailure> {
    let standing = standing_offer(core, attempt);
    let is_ours = makes_offer(core, attempt);
    let side = attempt.new_leg_side();
    let mut own = attempt.media.take();
    own.iter_mut().for_each(|own| own.set_relay_ports(current_relay_ports(core)));
    let media = own.as_deref_mut().unwrap_or(&mut core.media);
    attempt.apply_hop_srtp_policy(context, media, side);
    let written = match attempt.find_srtp_mismatch(context, media.may_terminate_srtp()) {
        Some(unfit) => Err((unfit, AttemptFailure::Unfit)),
        None if is_ours => media
            .build_own_offer_to_callee(attempt.flags.is_emergency)
            .map(Some)
            .map_err(|error| failure_for_sdp_error(media, error)),
        None => standing
            .and_then(|offer| offer.map(|offer| media.process_parsed_offer(side.other(), offer)).transpose())
            .map_err(|error| failure_for_sdp_error(media, error)),
    };
    let is_plain = media.offers_plain_rtp(side);
    own.iter_mut().for_each(|own| own.discard_early_relay_updates());
    attempt.media = own;
    let has_left = core.leg_pairs.first().is_some_and(|path| path.leg(side).has_hung_up);
    if has_left {
        core.media.allow_early_media_of_new_party(side);
    }
    if (has_left && !is_plain) || suppresses_early_media(core, attempt) {
        core.media.block_early_media();
    }
    written.inspect_err(|(unfit, _)| core.setup.media_mismatch = Some(*unfit)).map_err(|(_, failure)| failure)
}

/// Whether an attempt's early media is kept from the other party.
pub(crate) fn suppresses_early_media(core: &CommonState, attempt: &CallAttempt) -> bool {
    let caller = attempt.forwarding_or_transferring_caller().or(core.caller.as_deref());
    caller.is_some_and(|caller| peer::suppresses_early_media(caller, attempt.plan.target.trunk()))
}

/// The failure for an offer that cannot be written. Another trunk may support its codecs.
fn failure_for_sdp_error(media: &Media, error: SdpError) -> (MediaMismatch, AttemptFailure) {
    match (error, media.lacks_engine_budget()) {
        (SdpError::NoCommonCodec, true) => (MediaMismatch::NoBudget, AttemptFailure::Capacity),
        (SdpError::NoCommonCodec, false) => (MediaMismatch::BadSdp(error), AttemptFailure::Unfit),
        _ => (MediaMismatch::BadSdp(error), AttemptFailure::Response { code: error.status(), q850: None }),
    }
}
