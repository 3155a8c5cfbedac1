//! Early media that this node plays to the caller itself: ringback, and the announcement before a rejection.

use crate::context::NodeContextWithTime;
use crate::core::{CommonState, reliability};
use crate::effect::{CheckpointKind, Effect, MediaSide};
use crate::media::codecs_of;
use crate::setup::fork;
use bytes::Bytes;
use prompts::Sound;
use sip::Message;
use sip::sdp::SessionDescription;
use std::sync::Arc;

/// Sends the caller a 180 of our own, unless it would have to carry an offer (RFC 3262 §5).
pub(crate) fn alert(core: &mut CommonState, env: &NodeContextWithTime<'_>) {
    send(core, env, 180, b"");
}

/// Sends a provisional response of our own. If it has SDP or is reliable it gets its own To tag, like a fork, because a
/// dialog has only one answer (RFC 3261 §13.2.1) and one sequence of RSeq numbers.
fn send(core: &mut CommonState, env: &NodeContextWithTime<'_>, code: u16, sdp: &[u8]) {
    let (own_tag, has_offer) = (core.tag(MediaSide::A), reliability::has_offer(core));
    let Some(caller) = &mut core.caller else { return };
    let is_reliable = caller.required.contains(&reliability::OPTION_100REL);
    if is_reliable && !has_offer {
        return;
    }
    let tag = if is_reliable || !sdp.is_empty() { own_tag } else { caller.tag.clone() };
    caller.remember(std::iter::once(&*tag));
    core.out.push_back(Effect::Checkpoint(CheckpointKind::Provisional));
    reliability::send(core, env, (code, b""), (&tag, is_reliable), |reply| reply.finish_with("application/sdp", sdp));
}

/// Starts the caller's ringback, if its account has one and it hears no early media yet.
pub(crate) fn ring(core: &mut CommonState, env: &NodeContextWithTime<'_>) {
    if let Some(sound) = core.media.ringback().and_then(|name| env.view.tables().sound(name)) {
        play(core, env, sound, true);
    }
}

/// Starts the built-in ringback if the caller has had early media from an earlier callee and now has none, because many
/// phones do not return to their own ringing tone.
pub(crate) fn ring_after_early_media(core: &mut CommonState, env: &NodeContextWithTime<'_>) {
    if core.media.has_lost_early_media()
        && let Some(sound) = env.view.tables().sound("ringback")
    {
        play(core, env, sound, true);
    }
}

/// Plays a sound and sends the 183 with its SDP. Returns `None` if the caller offers no supported codec.
pub(crate) fn play(core: &mut CommonState, env: &NodeContextWithTime<'_>, sound: Sound, repeats: bool) -> Option<()> {
    let offer = core.callers_offer().ok()?.filter(|_| !core.is_placed())?;
    let caller = core.caller.as_ref()?.source.origin();
    let sdp = core.media.play_early(
        &mut core.out,
        env.now.mono,
        (offer, &codecs_of(caller), caller.trunk()),
        sound,
        repeats,
    )?;
    send(core, env, 183, &sdp);
    Some(())
}

/// Answers the caller's UPDATE in an early dialog that has no callee. The call is answered in another dialog, so an
/// offer concerns only what this node plays, and gets 488 if nothing is playing. A PBX would end the call after 481.
pub(crate) fn answer_update(core: &mut CommonState, env: &NodeContextWithTime<'_>, server: u32, update: &Message) {
    let Some(offer) = update.sdp() else { return fork::accept(core, env, server, update, b"") };
    match answer_offer_for_playback(core, offer) {
        Some(answer) => fork::accept(core, env, server, update, &answer),
        None => core.refuse(env, server, 488),
    }
}

fn answer_offer_for_playback(core: &mut CommonState, offer: Bytes) -> Option<Bytes> {
    let caller = core.caller.as_mut().filter(|_| core.media.is_playing_early())?;
    let offer = Arc::new(SessionDescription::from_bytes(offer).ok()?);
    let origin = caller.source.origin();
    let answer = core.media.answer_for_early_playback(&mut core.out, offer, &codecs_of(origin), origin.trunk())?;
    caller.has_offered_elsewhere = true;
    Some(answer)
}
