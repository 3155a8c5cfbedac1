//! Attended transfer (RFC 5589 §7): a transferor with two calls through this switch asks us to join its peers. Like any
//! user agent, this call sends the other an INVITE with Replaces. It uses the internal flow ([`Flow::between_calls`]),
//! so the other call may be on another node. Both calls keep their CDRs, and the party that placed them pays for both,
//! as if its own phone had bridged them.

use crate::context::Env;
use crate::core::Core;
use crate::core::leg::{GUEST, Leg};
use crate::core::pending::{AttendedTransfer, Subscription, TransferReinvite};
use crate::core::transactions::{Client, Purpose};
use crate::dialog::{abandoned_invite, ack};
use crate::effect::MediaSide;
use crate::id::CallId;
use crate::identity::asserted::escaped;
use crate::media::LinkSecurity;
use crate::transfer::blind::number_of;
use crate::transfer::refer::{self, Asked, Refused};
use crate::transfer::reinvite;
use bytes::Bytes;
use sip::header::Replaces;
use sip::session_timer::SessionTimer;
use sip::{Builder, Flow, Message, Method, Name};
use std::time::Duration;

/// How long an attended transfer waits for the other call to answer our INVITE with Replaces. That call's party has
/// about 32 s to answer, and a node that fails meanwhile sends nothing.
const TIMEOUT: Duration = Duration::from_secs(40);

/// The outcome of an attended transfer's INVITE with Replaces to the transferor's other call.
pub(crate) enum Joined {
    /// The other call has not responded to the INVITE with Replaces yet.
    Pending,
    /// The transfer succeeded. Holds the transferor's side and its leg, which has been removed from the call.
    Done(MediaSide, Box<Leg>),
    /// The transfer failed and the call is unchanged.
    Failed,
}

/// Handles a REFER that names a dialog of another call.
pub(crate) fn begin(core: &mut Core, env: &Env<'_>, server: u32, by: MediaSide, message: &Message) {
    if let Err(refused) = ask(core, env, server, by, message) {
        refer::refuse(core, env, server, refused);
    }
}

fn ask(core: &mut Core, env: &Env<'_>, server: u32, by: MediaSide, message: &Message) -> Result<(), Refused> {
    let asked = refer::read(message)?;
    // Only our own dialogs can be reached from here.
    let replaces = asked.replaces.as_deref().and_then(Replaces::parse);
    let other = replaces.and_then(|replaces| CallId::in_tag(replaces.to_tag.as_bytes()));
    let other = other.filter(|other| *other != core.id).ok_or(Refused::Code(603))?;
    if refer::is_busy(core) {
        return Err(Refused::Code(491));
    }
    let seed = core.rng.next();
    let mut handover = core.media.hand_over(by, seed).ok_or(Refused::Code(488))?;
    // The other call records for its own party.
    core.pair(env, &core.guest(by, None, LinkSecurity::default()), Some(&mut handover));
    let offer = handover.offer().map_err(|error| Refused::Code(error.status()))?;
    refer::accept(core, env, server, by, &asked);
    let id = message.cseq().map_or(0, |cseq| cseq.number);
    let mut subscription = asked.subscribes.then(|| Subscription::new(by, id));
    if let Some(subscription) = &mut subscription {
        subscription.progress(core, env, 100);
    }
    let client = invite(core, env, by, other, &asked, &offer);
    let until = env.now.mono + TIMEOUT;
    core.attended = Some(Box::new(AttendedTransfer { by, client, handover, subscription, until, rings: false }));
    Ok(())
}

/// Sends the INVITE with Replaces. From and To have each party's number as the other party knows it.
fn invite(core: &mut Core, env: &Env<'_>, by: MediaSide, other: CallId, asked: &Asked, offer: &Bytes) -> u32 {
    let (flow, number) = (Flow::between_calls(), core.number());
    let here = env.locals.advertised(&flow);
    let is_hidden = core.caller.as_ref().is_some_and(|caller| caller.hidden);
    let [from, to] = [by.other(), by].map(|side| {
        let known = number_of(core, env, side).filter(|_| !is_hidden);
        known.map_or_else(|| "anonymous".to_owned(), |number| escaped(&number).into_owned())
    });
    let (tag, seed) = (core.tag(by), core.rng.next());
    let mut invite = Builder::request(Method::Invite, &format!("sip:{other}@{here}"))
        .header(Name::Via, core.via(env, &flow, number))
        .header(Name::MaxForwards, env.settings.max_forwards)
        .header(Name::From, format_args!("<sip:{from}@{here}>;tag={tag}"))
        .header(Name::To, format_args!("<sip:{to}@{here}>"))
        .header(Name::CallId, format_args!("{seed:016x}"))
        .header(Name::CSeq, "1 INVITE")
        .header(Name::Contact, core.contact_as(env, &flow, false, None))
        .header(Name::Allow, crate::capabilities::ALLOW)
        .header(Name::Supported, crate::capabilities::SUPPORTED)
        .header(Name::Replaces, asked.replaces.as_deref().unwrap_or(""));
    Core::sign(env, &mut invite, Name::UserAgent);
    let bytes = invite.finish_with("application/sdp", offer);
    let mut client = Client::new(env, number, Method::Invite, by, flow, bytes.clone());
    (client.purpose, client.attempt) = (Purpose::Setup, GUEST);
    core.begin(client, bytes);
    number
}

/// Handles the response to an attended transfer's INVITE with Replaces, and on a 2xx replaces the transferor with the
/// other call.
pub(crate) fn on_response(core: &mut Core, env: &Env<'_>, client: u32, message: &Message) -> Joined {
    let code = message.code().unwrap_or(0);
    if let Some(mut attended) = core.attended.take_if(|attended| code == 180 && attended.client == client) {
        (attended.rings, attended.until) = (true, env.now.mono + env.settings.max_ring + TIMEOUT);
        attended.subscription.iter_mut().for_each(|subscription| subscription.progress(core, env, code));
        core.attended = Some(attended);
        play_ringback(core);
    }
    let Some(attended) = core.attended.take_if(|attended| code >= 200 && attended.client == client) else {
        return Joined::Pending;
    };
    if code >= 300 {
        return fail(core, env, *attended, code);
    }
    let (by, answer) = (attended.by, new_leg(core, env, client, message).zip(message.sdp()));
    let Ok(old) = core.take_place(env, &attended.handover, (client, message), answer, attended.subscription) else {
        return fail(core, env, *attended, 488);
    };
    ack::acknowledge(core, env, client, 0, b"");
    core.reinvite = Some(TransferReinvite::new(by.other(), env.now.mono));
    reinvite::on_timer(core, env);
    Joined::Done(by, Box::new(old))
}

/// Plays ringback to the remaining party if the transferor has hung up and the other call is still ringing.
pub(crate) fn play_ringback(core: &mut Core) {
    let by = core.attended.as_ref().filter(|attended| attended.rings).map(|attended| attended.by);
    if let Some(by) = by.filter(|by| core.paths[0].leg(*by).gone && core.media.can_play_progress()) {
        core.media.ring_in_place_of(&mut core.out, by);
    }
}

/// Handles an INVITE to the other call that got no response.
pub(crate) fn on_lost(core: &mut Core, env: &Env<'_>, client: u32) -> Joined {
    match core.attended.take_if(|attended| attended.client == client) {
        Some(attended) => fail(core, env, *attended, 408),
        None => Joined::Pending,
    }
}

/// Fails the transfer if the other call's timeout has expired.
pub(crate) fn on_timer(core: &mut Core, env: &Env<'_>) -> Joined {
    let Some(attended) = core.attended.take_if(|attended| attended.until <= env.now.mono) else {
        return Joined::Pending;
    };
    abandoned_invite::give_up(core, env, attended.client, None);
    fail(core, env, *attended, 408)
}

/// Abandons the transfer because this call is ending.
pub(crate) fn give_up(core: &mut Core, env: &Env<'_>) {
    if let Some(attended) = core.attended.take() {
        abandoned_invite::give_up(core, env, attended.client, None);
        fail(core, env, *attended, 487);
    }
}

/// Notifies the transferor of the failure, unless it has hung up.
fn fail(core: &mut Core, env: &Env<'_>, attended: AttendedTransfer, code: u16) -> Joined {
    let is_there = core.paths.first().is_some_and(|path| !path.leg(attended.by).gone);
    if let Some(subscription) = attended.subscription.filter(|_| is_there) {
        subscription.finish(core, env, code);
    }
    Joined::Failed
}

/// Creates the leg to the other call of an attended transfer. We refresh its session, to detect the loss of that call.
fn new_leg(core: &mut Core, env: &Env<'_>, client: u32, message: &Message) -> Option<Leg> {
    let mut leg = core.called_leg(env, client, message)?.of_attempt(GUEST);
    let seconds = env.settings.session_expires.max(env.settings.min_se);
    leg.start_timer(env.now.mono, Some(SessionTimer::new(env.now.mono, seconds, true)));
    Some(leg)
}
