//! Attended transfer (RFC 5589 §7): a transferor with two calls through this switch asks us to join its peers. Like any
//! user agent, this call sends the other an INVITE with Replaces. It uses the internal flow ([`Flow::between_calls`]),
//! so the other call may be on another node. Both calls keep their CDRs, and the party that placed them pays for both,
//! as if its own phone had bridged them.

use crate::context::NodeContextWithTime;
use crate::core::CommonState;
use crate::core::leg::{Leg, REPLACES_ATTEMPT_NUMBER};
use crate::core::pending::TransferCodecStage;
use crate::core::transactions::{ClientTransaction, RequestPurpose};
use crate::dialog::replaces::TRANSCODED_FROM_PARAMETER;
use crate::effect::MediaSide;
use crate::id::CallId;
use crate::identity::asserted::escaped;
use crate::media::{KeyExchangeProperties, Media};
use crate::transfer::blind::number_of;
use crate::transfer::refer::ReferRequest;
use bytes::Bytes;
use primitives::clock::Instant;
use sip::header::Replaces;
use sip::session_timer::SessionTimer;
use sip::{Flow, Message, MessageBuilder, Method, Name};
use std::time::Duration;

/// How long an attended transfer waits for the other call to answer our INVITE with Replaces. That call's party has
/// about 32 s to answer, and a node that fails meanwhile sends nothing.
pub(crate) const REPLACES_TIMEOUT: Duration = Duration::from_secs(40);

/// Our unanswered INVITE with Replaces to the transferor's other call.
#[derive(Clone, Debug)]
pub(crate) struct PendingReplacesInvite {
    pub(crate) side: MediaSide,
    pub(crate) client: u32,
    /// The call's media with the offer in that INVITE.
    pub(crate) media: Box<Media>,
    pub(crate) until: Instant,
}

/// Asks the call that a REFER names for its party. Fails with the status that rejects the REFER.
pub(crate) fn link(
    core: &mut CommonState,
    env: &NodeContextWithTime<'_>,
    by: MediaSide,
    asked: &ReferRequest,
) -> Result<PendingReplacesInvite, u16> {
    // Only our own dialogs can be reached from here.
    let replaces = asked.replaces.as_deref().and_then(Replaces::parse);
    let other = replaces.and_then(|replaces| CallId::in_tag(replaces.to_tag.as_bytes()));
    let other = other.filter(|other| *other != core.id).ok_or(603_u16)?;
    let mut media = core.media.hand_over(by, core.rng.next()).ok_or(488_u16)?;
    // The other call records for its own party.
    core.pair(env, &core.guest(by, None, KeyExchangeProperties::default()), Some(&mut media));
    let standing = media.waiting(by.other()).ok_or(488_u16)?;
    let offer = media.offer_to(by, &standing).map_err(|error| error.status())?;
    Ok(PendingReplacesInvite {
        side: by,
        client: invite(core, env, by, other, asked, &offer),
        media,
        until: env.now.mono + REPLACES_TIMEOUT,
    })
}

/// Sends the INVITE with Replaces. From and To have each party's number as the other party knows it.
fn invite(
    core: &mut CommonState,
    env: &NodeContextWithTime<'_>,
    by: MediaSide,
    other: CallId,
    asked: &ReferRequest,
    offer: &Bytes,
) -> u32 {
    let (flow, number) = (Flow::between_calls(), core.number());
    let here = env.locals.advertised(&flow);
    let is_hidden = core.caller.as_ref().is_some_and(|caller| caller.hidden);
    let [from, to] = [by.other(), by].map(|side| {
        let known = number_of(core, env, side).filter(|_| !is_hidden);
        known.map_or_else(|| "anonymous".to_owned(), |number| escaped(&number).into_owned())
    });
    let (tag, seed) = (core.tag(by), core.rng.next());
    let mark = core
        .change
        .transfer
        .as_ref()
        .filter(|it| it.codecs == TransferCodecStage::Transcoded)
        .map_or("", |_| TRANSCODED_FROM_PARAMETER);
    let mut invite = MessageBuilder::request(Method::Invite, &format!("sip:{other}@{here}"))
        .header(Name::Via, core.via(env, &flow, number))
        .header(Name::MaxForwards, env.settings.max_forwards)
        .header(Name::From, format_args!("<sip:{from}@{here}>;tag={tag}{mark}"))
        .header(Name::To, format_args!("<sip:{to}@{here}>"))
        .header(Name::CallId, format_args!("{seed:016x}"))
        .header(Name::CSeq, "1 INVITE")
        .header(Name::Contact, core.contact(env, &flow, by))
        .header(Name::Allow, crate::capabilities::ALLOW_HEADER_VALUE)
        .header(Name::Supported, crate::capabilities::SUPPORTED_HEADER_VALUE)
        .header(Name::Replaces, asked.replaces.as_deref().unwrap_or(""));
    CommonState::sign(env, &mut invite, Name::UserAgent);
    let bytes = invite.finish_with("application/sdp", offer);
    let mut client = ClientTransaction::new(env, number, Method::Invite, by, flow, bytes.clone());
    (client.purpose, client.attempt) = (RequestPurpose::Setup, REPLACES_ATTEMPT_NUMBER);
    core.begin(client, bytes);
    number
}

/// Creates the leg to the other call of an attended transfer. We refresh its session, to detect the loss of that call.
pub(crate) fn new_leg(
    core: &mut CommonState,
    env: &NodeContextWithTime<'_>,
    client: u32,
    message: &Message,
) -> Option<Leg> {
    let mut leg = Leg { attempt: REPLACES_ATTEMPT_NUMBER, ..core.called_leg(env, client, message)? };
    let seconds = env.settings.session_expires.max(env.settings.min_se);
    leg.start_timer(env.now.mono, Some(SessionTimer::new(env.now.mono, seconds, true)));
    Some(leg)
}
