//! The re-INVITE after a transfer: sends the new peer's SDP to the remaining party and takes it off hold. Also used
//! when the peer changed the session without involving this party. It waits for a pending offer/answer exchange, and is
//! retried after 491 (RFC 3261 §14.1).

use crate::context::NodeContextWithTime;
use crate::core::event::StateMachineEvent;
use crate::core::party::ConnectedIdentity;
use crate::core::pending::TransferReinvite;
use crate::core::transactions::RequestPurpose;
use crate::core::{CommonState, OutgoingDialogRequest};
use crate::dialog::{ack, forward, session_timers};
use crate::effect::{CheckpointKind, Effect, MediaSide};
use sip::{Message, Method, status};
use std::time::Duration;

/// The most times that the re-INVITE after a transfer is sent.
const MAX_TRANSFER_REINVITES: u8 = 6;

/// How long to wait before checking again whether a pending offer/answer exchange has ended.
const PENDING_OFFER_POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Handles the 2xx to a session refresh. Applies any answer to the offer that we repeated (RFC 3264 §8), and re-invites
/// the other party if that changed the session for it.
pub(crate) fn on_refreshed(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    side: MediaSide,
    client: u32,
    response: &Message,
) {
    session_timers::on_refresh_accepted(core, context, (0, side), response);
    if response.method() == Method::Invite {
        ack::acknowledge_2xx(core, context, client, 0, b"");
        let before = core.media.negotiated_stream_params();
        // An incompatible answer changes nothing; the session continues as before.
        let is_taken = response
            .sdp()
            .is_some_and(|body| core.media.apply_answer_to_own_offer(&mut core.effects, side, &body).is_ok());
        if is_taken && !before.is_empty() && core.media.negotiated_stream_params() != before {
            match core.change.reinvite {
                None => core.change.reinvite = Some(TransferReinvite::optional_update(side.other(), context.now.mono)),
                Some(_) => core.leg_pairs[0].leg_mut(side.other()).is_outdated = true,
            }
        }
    }
    core.effects.push_back(Effect::Checkpoint(CheckpointKind::SessionChanged));
}

/// Handles a re-INVITE that got no response. Returns whether the call can continue.
pub(crate) fn on_lost(core: &mut CommonState) -> bool {
    let goes_on = core.change.reinvite.is_some_and(|reinvite| !reinvite.is_required);
    if goes_on {
        core.media.close_offer();
        core.change.reinvite = None;
    }
    goes_on
}

/// Sends the re-INVITE if it is due.
pub(crate) fn on_timer(core: &mut CommonState, context: &NodeContextWithTime<'_>) {
    let Some(mut reinvite) =
        core.change.reinvite.filter(|reinvite| reinvite.at.is_some_and(|at| at <= context.now.mono))
    else {
        return;
    };
    if core.leg_pairs[0].leg(reinvite.side).has_hung_up {
        core.change.reinvite = None;
        return;
    }
    if is_busy(core, reinvite.side) {
        reinvite.at = Some(context.now.mono + PENDING_OFFER_POLL_INTERVAL);
        core.change.reinvite = Some(reinvite);
        return;
    }
    let other = reinvite.side.other();
    let body = if reinvite.asks_for_offer {
        Some(bytes::Bytes::new())
    } else {
        reinvite.confirms_answer |= std::mem::take(&mut core.leg_pairs[0].leg_mut(reinvite.side).is_outdated);
        // The other party's last SDP may answer a hold that this one has since ended at the relay.
        // A new party may also have answered an offer in which this one, still on hold, only received.
        let only_receives = reinvite.is_required && core.media.has_offered_to_receive_only(reinvite.side);
        reinvite.confirms_answer |= only_receives;
        if only_receives || core.leg_pairs[0].leg(other).is_outdated {
            core.media.offer_current_sdp(other)
        } else {
            core.media.reoffer_last_received_sdp(other)
        }
    };
    let Some(body) = body else {
        core.change.reinvite = None;
        return;
    };
    if core.leg_pairs[0].leg(reinvite.side).is_internal_media_endpoint() {
        let is_lost =
            core.media.answer_locally(&mut core.effects, reinvite.side, body).is_err() && reinvite.is_required;
        core.events.extend(is_lost.then_some(StateMachineEvent::Hangup { reason: "parties cannot be joined" }));
        core.change.reinvite = None;
        return core.effects.push_back(Effect::Checkpoint(CheckpointKind::SessionChanged));
    }
    reinvite.at = None;
    reinvite.tries += 1;
    core.change.reinvite = Some(reinvite);
    let request = OutgoingDialogRequest::new(context, "INVITE", RequestPurpose::AfterTransfer(reinvite.side), &body);
    let new_party = if reinvite.is_required { core.leg(reinvite.side.other()) } else { None };
    let identity = new_party.and_then(|leg| ConnectedIdentity::new(core, context, leg, reinvite.side));
    core.send_dialog_request(context, reinvite.side, request, |builder| {
        identity.iter().for_each(|it| it.write_headers(builder, "calling"))
    });
}

/// Whether the leg is in an exchange, or an offer or INVITE of a party must go first.
fn is_busy(core: &CommonState, side: MediaSide) -> bool {
    let came = core
        .transactions
        .servers
        .iter()
        .any(|server| server.method == Method::Invite && server.awaits_final_response());
    let late = core
        .transactions
        .answers
        .iter()
        .any(|answer| answer.late_offer_transaction.is_some() && !answer.machine.is_over());
    !core.may_offer(0, side)
        || core.media.side_with_open_offer().is_some()
        || came
        || late
        || core.resources.awaits_relay_ports()
}

/// Handles a response to the re-INVITE. An error means that the leg is no longer usable.
pub(crate) fn on_response(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    side: MediaSide,
    client: u32,
    message: &Message,
) -> Result<(), &'static str> {
    let code = message.code().unwrap_or(0);
    // A party may have joined since this re-INVITE was sent, which makes the next one due.
    let Some(mut reinvite) = core.change.reinvite.filter(|it| code >= 200 && it.side == side && it.at.is_none()) else {
        core.ack_or_cancel_crossed_reinvite(context, client, message);
        return Ok(());
    };
    if reinvite.asks_for_offer {
        super::codecs::on_offer(core, context, side, client, message);
        return Ok(());
    }
    if code < 300 {
        ack::acknowledge_2xx(core, context, client, 0, b"");
        session_timers::on_refresh_accepted(core, context, (0, side), message);
        // The new party has the address and the keys that this party had before.
        let moved = message.sdp().is_some_and(|body| core.media.changes_address_or_key(side, &body));
        let assumed = core.media.last_sent_sdp(side.other());
        let earlier_effects = core.effects.len();
        let answered = forward::rewrite_sdp_answer(core, side, message);
        core.drop_relay_updates_for_departed(side.other(), earlier_effects);
        core.media.close_offer();
        let differs = reinvite.confirms_answer
            && assumed.is_some_and(|sdp| !core.media.keeps_audio_without_reinvite(side.other(), sdp));
        // The new party was offered the session without this party's hold.
        let holds =
            reinvite.is_required && core.media.last_received_description(side).is_some_and(|sdp| sip::sdp::hold(&sdp));
        core.change.reinvite = (differs || ((moved || holds) && !reinvite.carries_answer))
            .then(|| reinvite.follow_up_with_answer(context.now.mono));
        on_timer(core, context);
        core.effects.push_back(Effect::Checkpoint(CheckpointKind::SessionChanged));
        return if answered.is_err() && reinvite.is_required { Err("answer cannot be used") } else { Ok(()) };
    }
    core.media.close_offer();
    if !matches!(code, status::REQUEST_PENDING | status::SERVER_INTERNAL_ERROR)
        || reinvite.tries >= MAX_TRANSFER_REINVITES
    {
        core.change.reinvite = None;
        // RFC 3261 §12.2.1.2: 408 and 481 mean that the dialog is gone.
        let keeps = |codec| core.media.transcode_to_keep_codec(&mut core.effects, context, side, codec).is_some();
        let goes_on = !matches!(code, status::REQUEST_TIMEOUT | status::CALL_DOES_NOT_EXIST)
            && (reinvite.may_be_rejected || reinvite.former_codec.is_some_and(keeps));
        return if reinvite.is_required && !goes_on { Err("parties cannot be joined") } else { Ok(()) };
    }
    reinvite.at = Some(core.back_off_after_glare(context.now.mono, 0, side, message.retry_after()));
    core.change.reinvite = Some(reinvite);
    Ok(())
}
