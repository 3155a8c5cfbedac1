//! Early media that this node plays to the caller itself: ringback, and the announcement before a rejection.

use crate::context::NodeContextWithTime;
use crate::core::{CommonState, reliability};
use crate::effect::{CheckpointKind, Effect, MediaSide};
use crate::media::codecs_of;
use crate::setup::fork;
use bytes::Bytes;
use prompts::Sound;
use sip::sdp::SessionDescription;
use sip::{Message, status};
use std::sync::Arc;

/// Sends the caller a 180 of our own, unless it would have to carry an offer (RFC 3262 §5).
pub(crate) fn send_own_180(core: &mut CommonState, context: &NodeContextWithTime<'_>) {
    send_own_provisional(core, context, status::RINGING, b"");
}

/// Sends a provisional response of our own. If it has SDP or is reliable it gets its own To tag, like a fork, because a
/// dialog has only one answer (RFC 3261 §13.2.1) and one sequence of RSeq numbers.
fn send_own_provisional(core: &mut CommonState, context: &NodeContextWithTime<'_>, code: u16, sdp: &[u8]) {
    let own_tag = core.generate_tag(MediaSide::A);
    let has_offer = reliability::has_offer(core);
    let Some(caller) = &mut core.caller else { return };
    let is_reliable = caller.required_option_tags.contains(&reliability::OPTION_100REL);
    if is_reliable && !has_offer {
        return;
    }
    let tag = if is_reliable || !sdp.is_empty() { own_tag } else { caller.tag.clone() };
    caller.remember_ended_early_dialogs(std::iter::once(&*tag));
    core.effects.push_back(Effect::Checkpoint(CheckpointKind::Provisional));
    reliability::send_provisional_response(core, context, (code, b""), (&tag, is_reliable), |reply| {
        reply.finish_with("application/sdp", sdp)
    });
}

/// Starts the caller's ringback, if its account has one and it hears no early media yet.
pub(crate) fn start_ringback(core: &mut CommonState, context: &NodeContextWithTime<'_>) {
    if let Some(sound) = core.media.caller_ringback().and_then(|name| context.view.tables().sound(name)) {
        play_with_183(core, context, sound, true);
    }
}

/// Starts the built-in ringback if the caller has had early media from an earlier callee and now has none, because many
/// phones do not return to their own ringing tone.
pub(crate) fn ring_after_early_media(core: &mut CommonState, context: &NodeContextWithTime<'_>) {
    if core.media.has_lost_early_media()
        && let Some(sound) = context.view.tables().sound("ringback")
    {
        play_with_183(core, context, sound, true);
    }
}

/// Plays a sound and sends the 183 with its SDP. Returns `None` if the caller offers no supported codec.
pub(crate) fn play_with_183(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    sound: Sound,
    repeats: bool,
) -> Option<()> {
    let offer = core.callers_offer().ok()??;
    if core.is_placed_by_api() {
        return None;
    }
    let caller = core.caller.as_ref()?.source.to_routing_origin();
    let sdp = core.media.play_early_media(
        &mut core.effects,
        context.now.mono,
        (offer, &codecs_of(caller), caller.trunk()),
        sound,
        repeats,
    )?;
    send_own_provisional(core, context, status::SESSION_PROGRESS, &sdp);
    Some(())
}

/// Answers the caller's UPDATE in an early dialog that has no callee. The call is answered in another dialog, so an
/// offer concerns only what this node plays, and gets 488 if nothing is playing. A PBX would end the call after 481.
pub(crate) fn answer_update(core: &mut CommonState, context: &NodeContextWithTime<'_>, server: u32, update: &Message) {
    let Some(offer) = update.sdp() else { return fork::accept_in_early_dialog(core, context, server, update, b"") };
    match answer_offer_for_playback(core, offer) {
        Some(answer) => fork::accept_in_early_dialog(core, context, server, update, &answer),
        None => core.respond_with_status(context, server, status::NOT_ACCEPTABLE_HERE),
    }
}

fn answer_offer_for_playback(core: &mut CommonState, offer: Bytes) -> Option<Bytes> {
    if !core.media.is_playing_early_media() {
        return None;
    }
    let caller = core.caller.as_mut()?;
    let offer = Arc::new(SessionDescription::from_bytes(offer).ok()?);
    let origin = caller.source.to_routing_origin();
    let answer = core.media.answer_for_early_playback(&mut core.effects, offer, &codecs_of(origin), origin.trunk())?;
    caller.has_offered_elsewhere = true;
    Some(answer)
}
