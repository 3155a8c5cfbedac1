//! Early media that this node plays to the caller itself: ringback, and the announcement before a rejection.

use crate::context::Env;
use crate::core::Core;
use crate::effect::{Effect, MediaSide, Point};
use sip::Name;
use sound::Sound;

/// Whether the caller can be sent early media in an unreliable 183.
pub(crate) fn is_possible(core: &mut Core) -> bool {
    core.callers_offer().is_ok_and(|offer| offer.is_some())
        && core.caller.as_ref().is_some_and(|caller| !caller.required.contains(&"100rel"))
}

/// Sends the caller a 180 of our own, without SDP.
pub(crate) fn send_ringing(core: &mut Core, env: &Env<'_>) {
    let Some(caller) = &core.caller else { return };
    let (server, flow, tag) = (caller.server, caller.flow, caller.tag.clone());
    let Some(mut reply) = core.reply(server, 180, &tag) else { return };
    if let Some(invite) = &core.invite {
        reply.copy_ref(invite, &[Name::RecordRoute]);
    }
    reply.add(Name::Contact, core.contact(env, &flow, MediaSide::A));
    reply.add(Name::Allow, core.allow(MediaSide::A));
    Core::sign(env, &mut reply, Name::Server);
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

/// Plays a sound and sends the 183 with its SDP. Returns `None` if the caller offers no supported codec.
///
/// The 183 has its own To tag, like a fork, because a dialog can have only one answer (RFC 3261 §13.2.1).
pub(crate) fn play(core: &mut Core, env: &Env<'_>, sound: Sound, repeats: bool) -> Option<()> {
    let (offer, invite) = (core.callers_offer().ok()??, core.invite.clone()?);
    let (server, flow, codecs) =
        core.caller.as_ref().map(|caller| (caller.server, caller.flow, caller.codecs.clone()))?;
    let sdp = core.media.play_early(&mut core.out, env.now.mono, (offer, &codecs), sound, repeats)?;
    let tag = core.tag(MediaSide::A);
    core.caller.as_mut()?.remember(std::iter::once(&*tag));
    let mut reply = core.reply(server, 183, &tag)?;
    reply.copy_ref(&invite, &[Name::RecordRoute]);
    reply.add(Name::Contact, core.contact(env, &flow, MediaSide::A));
    reply.add(Name::Allow, core.allow(MediaSide::A));
    Core::sign(env, &mut reply, Name::Server);
    core.out.push_back(Effect::Checkpoint(Point::C1));
    core.respond(env, server, 183, reply.finish_with("application/sdp", &sdp));
    Some(())
}
