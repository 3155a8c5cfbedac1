//! Call pickup (RFC 3891 §3, RFC 5359 §2.16): an INVITE with Replaces answers an attempt in place of the ringing phone.
//!
//! The attempt keeps its channel, its charges and its CDR row. The media follows the settings of the new party.

use crate::context::NodeContextWithTime;
use crate::core::attempt::CallAttempt;
use crate::core::encryption::key_exchange_properties_of;
use crate::core::event::IncomingRequest;
use crate::core::pairing::MediaPairingParty;
use crate::core::{CommonState, reliability};
use crate::setup::fork::AnsweredAttempt;
use crate::setup::offer;
use sip::sdp::SessionDescription;

/// Answers `attempt` with the sender of an authorised `request`. `None`, with the call unchanged, if the parties cannot
/// exchange media.
pub(super) fn answer_attempt(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    attempt: &CallAttempt,
    request: &IncomingRequest,
) -> Option<AnsweredAttempt> {
    let leg = core.change.replacement.take()?.leg;
    let flow = core.transactions.server_by_id(request.server)?.to;
    if !core.resources.has_relay_ports() {
        return None;
    }
    let mut sdp = request.message.sdp()?;
    let own = SessionDescription::from_bytes(sdp.clone()).ok()?;
    let mut attempt =
        CallAttempt { client: request.server, media: Some(Box::new(core.media.clone())), ..attempt.clone() };
    let party = core.describe_joining_party(
        request.side,
        leg.joined_party.as_deref().cloned(),
        key_exchange_properties_of(context, Some(&own), &flow),
    );
    offer::apply_party_settings(
        core,
        context,
        &mut attempt,
        MediaPairingParty { offer: Some(&own), needs_own_keys: reliability::has_offer(core), ..party },
    )?;
    match offer::standing_offer(core, &attempt).ok()? {
        Some(standing) => {
            sdp = attempt.media.as_mut()?.answer_from_standing_offer(request.side, &own, standing).ok()?
        }
        // The caller gets the offer in our 200, and answers it in its ACK.
        None => drop(attempt.media.clone()?.process_offer(request.side, &sdp).ok()?),
    }
    AnsweredAttempt::of_uninvited_party(core, context, &attempt, leg, sdp)
}
