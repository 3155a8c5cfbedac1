//! Early media that this node plays to the caller itself: ringback, and the announcement before a rejection.

use crate::context::Env;
use crate::core::Core;
use crate::effect::{Effect, MediaSide, Point};
use crate::media::codecs_of;
use crate::setup::reliability;
use prompts::Sound;
use sip::Name;

/// Whether the caller can be sent early media in an unreliable 183.
pub(crate) fn is_possible(core: &mut Core) -> bool {
    core.callers_offer().is_ok_and(|offer| offer.is_some())
        && core.caller.as_ref().is_some_and(|caller| !caller.required.contains(&"100rel"))
}

/// Sends the caller a 180 of our own, without SDP.
pub(crate) fn send_ringing(core: &mut Core, env: &Env<'_>) {
    if let Some(tag) = core.caller.as_ref().map(|caller| caller.tag.clone()) {
        send_180(core, env, &tag, false);
    }
}

/// Sends the caller 180, and its ringback, for a ring-all group.
///
/// A reliable 180 (RFC 3262) has its own To tag, so that its RSeq and PRACK never concern a callee. It is not
/// retransmitted, and is omitted if it would have to carry an offer (§5).
pub(crate) fn alert(core: &mut Core, env: &Env<'_>) {
    let (own_tag, has_offer) = (core.tag(MediaSide::A), reliability::has_offer(core));
    let Some(caller) = &mut core.caller else { return };
    let is_reliable = caller.required.contains(&reliability::OPTION);
    if is_reliable && !has_offer {
        return;
    }
    let tag = if is_reliable { own_tag } else { caller.tag.clone() };
    caller.remember(std::iter::once(&*tag));
    core.out.push_back(Effect::Checkpoint(Point::C1));
    send_180(core, env, &tag, is_reliable);
    ring(core, env);
}

fn send_180(core: &mut Core, env: &Env<'_>, tag: &str, is_reliable: bool) {
    let Some((server, mut reply)) = core.reply_to_caller(env, (180, b""), tag) else { return };
    if is_reliable {
        reply.add(Name::Require, reliability::OPTION);
        reply.add(Name::RSeq, "1");
    }
    core.respond(env, server, 180, reply.finish());
}

/// Starts the caller's ringback, if its account has one and it hears no early media yet.
pub(crate) fn ring(core: &mut Core, env: &Env<'_>) {
    if let Some(sound) = core.media.ringback().and_then(|name| env.view.tables().sound(name))
        && is_possible(core)
    {
        play(core, env, sound, true);
    }
}

/// Starts the built-in ringback if the caller has had early media from an earlier callee and now has none, because many
/// phones do not return to their own ringing tone.
pub(crate) fn ring_after_early_media(core: &mut Core, env: &Env<'_>) {
    if core.media.has_lost_early_media()
        && is_possible(core)
        && let Some(sound) = env.view.tables().sound("ringback")
    {
        play(core, env, sound, true);
    }
}

/// Plays a sound and sends the 183 with its SDP. Returns `None` if the caller offers no supported codec.
///
/// The 183 has its own To tag, like a fork, because a dialog can have only one answer (RFC 3261 §13.2.1).
pub(crate) fn play(core: &mut Core, env: &Env<'_>, sound: Sound, repeats: bool) -> Option<()> {
    let offer = core.callers_offer().ok()??;
    let trunk = core.caller.as_ref()?.source.trunk().map(|trunk| &**trunk);
    let sdp = core.media.play_early(&mut core.out, env.now.mono, (offer, &codecs_of(trunk), trunk), sound, repeats)?;
    let tag = core.tag(MediaSide::A);
    core.caller.as_mut()?.remember(std::iter::once(&*tag));
    let (server, reply) = core.reply_to_caller(env, (183, b""), &tag)?;
    core.out.push_back(Effect::Checkpoint(Point::C1));
    core.respond(env, server, 183, reply.finish_with("application/sdp", &sdp));
    Some(())
}
