//! Call pickup (RFC 3891 §3, RFC 5359 §2.16): an INVITE with Replaces answers an attempt in place of the ringing phone.
//!
//! The attempt keeps its channel, its charges and its CDR row. The media follows the settings of the new party.

use crate::context::NodeContextWithTime;
use crate::core::attempt::CallAttempt;
use crate::core::encryption::link_of;
use crate::core::event::IncomingRequest;
use crate::core::pairing::MediaPairingParty;
use crate::core::{CommonState, reliability};
use crate::setup::fork::AnsweredAttempt;
use crate::setup::offer;
use sip::sdp::SessionDescription;

/// Answers `attempt` with the sender of an authorised `request`. `None`, with the call unchanged, if the parties cannot
/// exchange media.
pub(super) fn answer(
    core: &mut CommonState,
    env: &NodeContextWithTime<'_>,
    attempt: &CallAttempt,
    request: &IncomingRequest,
) -> Option<AnsweredAttempt> {
    let (leg, flow) = (core.change.replacement.take()?.leg, core.tx.server(request.server)?.to);
    let mut sdp = request.message.sdp().filter(|_| core.resources.is_anchored())?;
    let own = SessionDescription::from_bytes(sdp.clone()).ok()?;
    let mut attempt =
        CallAttempt { client: request.server, media: Some(Box::new(core.media.clone())), ..attempt.clone() };
    let party = core.guest(request.side, leg.guest.as_deref().cloned(), link_of(env, Some(&own), &flow));
    offer::pair(
        core,
        env,
        &mut attempt,
        MediaPairingParty { offer: Some(&own), needs_own_keys: reliability::has_offer(core), ..party },
    )?;
    match offer::standing(core, &attempt).ok()? {
        Some(standing) => sdp = attempt.media.as_mut()?.cross(request.side, &own, standing).ok()?,
        // The caller gets the offer in our 200, and answers it in its ACK.
        None => drop(attempt.media.clone()?.offer(request.side, &sdp).ok()?),
    }
    AnsweredAttempt::of_leg(core, env, &attempt, leg, sdp)
}
