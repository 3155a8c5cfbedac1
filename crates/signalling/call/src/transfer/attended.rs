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
use crate::identity::asserted::escape_user_part;
use crate::media::{KeyExchangeProperties, Media};
use crate::transfer::blind::number_of;
use crate::transfer::refer::ReferRequest;
use bytes::Bytes;
use primitives::clock::Instant;
use sip::header::Replaces;
use sip::session_timer::SessionTimer;
use sip::{Flow, Message, MessageBuilder, Method, Name, status};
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
pub(crate) fn request_party_of_linked_call(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    by: MediaSide,
    asked: &ReferRequest,
) -> Result<PendingReplacesInvite, u16> {
    // Only our own dialogs can be reached from here.
    let replaces = asked.replaces.as_deref().and_then(Replaces::parse);
    let other = replaces.and_then(|replaces| CallId::in_tag(replaces.to_tag.as_bytes()));
    let other = other.filter(|other| *other != core.id).ok_or(status::DECLINE)?;
    let mut media = core.media.copy_for_new_leg(by, core.rng.next_u64()).ok_or(status::NOT_ACCEPTABLE_HERE)?;
    // The other call records for its own party.
    core.apply_media_settings_of_parties(
        context,
        &core.describe_joining_party(by, None, KeyExchangeProperties::default()),
        Some(&mut media),
    );
    let standing = media.unanswered_offer(by.other()).ok_or(status::NOT_ACCEPTABLE_HERE)?;
    let offer = media.write_offer_with_allowed_codecs(by, &standing).map_err(|error| error.status())?;
    Ok(PendingReplacesInvite {
        side: by,
        client: send_replaces_invite(core, context, by, other, asked, &offer),
        media,
        until: context.now.mono + REPLACES_TIMEOUT,
    })
}

/// Sends the INVITE with Replaces. From and To have each party's number as the other party knows it.
fn send_replaces_invite(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    by: MediaSide,
    other: CallId,
    asked: &ReferRequest,
    offer: &Bytes,
) -> u32 {
    let flow = Flow::between_calls();
    let number = core.allocate_transaction_number();
    let own_address = context.locals.advertised_address(&flow);
    let is_hidden = core.caller.as_ref().is_some_and(|caller| caller.requests_privacy);
    let [from, to] = [by.other(), by].map(|side| {
        let known = if is_hidden { None } else { number_of(core, context, side) };
        known.map_or_else(|| "anonymous".to_owned(), |number| escape_user_part(&number).into_owned())
    });
    let tag = core.generate_tag(by);
    let seed = core.rng.next_u64();
    let mark = core
        .change
        .transfer
        .as_ref()
        .filter(|it| it.codecs == TransferCodecStage::Transcoded)
        .map_or("", |_| TRANSCODED_FROM_PARAMETER);
    let mut invite = MessageBuilder::request(Method::Invite, &format!("sip:{other}@{own_address}"))
        .header(Name::Via, core.build_via(context, &flow, number))
        .header(Name::MaxForwards, context.settings.max_forwards)
        .header(Name::From, format_args!("<sip:{from}@{own_address}>;tag={tag}{mark}"))
        .header(Name::To, format_args!("<sip:{to}@{own_address}>"))
        .header(Name::CallId, format_args!("{seed:016x}"))
        .header(Name::CSeq, "1 INVITE")
        .header(Name::Contact, core.build_leg_contact(context, &flow, by))
        .header(Name::Allow, crate::capabilities::ALLOW_HEADER_VALUE)
        .header(Name::Supported, crate::capabilities::SUPPORTED_HEADER_VALUE)
        .header(Name::Replaces, asked.replaces.as_deref().unwrap_or(""));
    CommonState::add_product_header(context, &mut invite, Name::UserAgent);
    let bytes = invite.finish_with("application/sdp", offer);
    let mut client = ClientTransaction::new(context, number, Method::Invite, by, flow, bytes.clone());
    client.purpose = RequestPurpose::Setup;
    client.attempt = REPLACES_ATTEMPT_NUMBER;
    core.start_client_transaction(client, bytes);
    number
}

/// Creates the leg to the other call of an attended transfer. We refresh its session, to detect the loss of that call.
pub(crate) fn new_leg(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    client: u32,
    message: &Message,
) -> Option<Leg> {
    let mut leg = Leg { attempt: REPLACES_ATTEMPT_NUMBER, ..core.create_called_leg(context, client, message)? };
    let seconds = context.settings.session_expires.max(context.settings.min_se);
    leg.start_session_timer(context.now.mono, Some(SessionTimer::new(context.now.mono, seconds, true)));
    Some(leg)
}
