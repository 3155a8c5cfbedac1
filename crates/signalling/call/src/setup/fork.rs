//! Forking: each early dialog of the callee gets its own dialog towards the caller (RFC 3261 §13.2.2.4).
//!
//! When we fork to a SIP user's phones ourselves, the caller sees only one dialog where possible, because many user
//! agents mishandle an answer in a different dialog from the ringing.
//!
//! The early dialogs of a ring-all group or a transfer are kept in the same way, but end at this node. In an answered
//! call they follow the call's own pair of legs.

use crate::context::NodeContextWithTime;
use crate::core::CommonState;
use crate::core::attempt::CallAttempt;
use crate::core::caller::Caller;
use crate::core::event::IncomingRequest;
use crate::core::leg::{Leg, LegPair};
use crate::core::negotiation::Negotiation;
use crate::dialog::offers;
use crate::effect::MediaSide;
use crate::identity::asserted::escape_user_part;
use crate::input::{ANNOUNCEMENT_PSEUDO_FLOW, ANNOUNCEMENT_URI_HOST};
use crate::media::local_sdp;
use crate::setup::offer;
use bytes::Bytes;
use sip::dialog::Dialog;
use sip::sdp::SdpError;
use sip::session_timer::SessionTimer;
use sip::{Message, MessageBuilder, Method, Name, status};

/// Most early dialogs of one attempt.
pub(crate) const MAX_EARLY_DIALOGS_PER_ATTEMPT: usize = 8;

/// An attempt that has been answered. Its party has not been sent our ACK, or our 200, yet.
pub(crate) struct AnsweredAttempt {
    pub(crate) attempt: Box<CallAttempt>,
    /// The index of its confirmed dialog in [`CommonState::leg_pairs`].
    pub(crate) path: usize,
    pub(crate) sdp: Option<Bytes>,
    /// The callee's 2xx; `None` for a local party, and for a phone that has picked the call up.
    pub(crate) message: Option<Box<Message>>,
}

impl AnsweredAttempt {
    /// The answer of a party that has had no INVITE from us.
    pub(crate) fn of_uninvited_party(
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        attempt: &CallAttempt,
        leg: Leg,
        sdp: Bytes,
    ) -> Option<Self> {
        let path = add_path(core, context, attempt, leg)?;
        Some(Self { attempt: Box::new(attempt.clone()), path, sdp: Some(sdp), message: None })
    }

    /// The answer of a player or stream to `offer`; `None` if the engine has none of its codecs. Its leg has a dialog
    /// only because checkpoints and recording metadata identify every party by one.
    pub(crate) fn of_local_party(
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        attempt: &CallAttempt,
        offer: Option<Bytes>,
    ) -> Option<Self> {
        let sdp = offer.map_or_else(|| Ok(local_sdp::build_offer()), local_sdp::build_answer).ok()?;
        let uri = format!("sip:{}@{ANNOUNCEMENT_URI_HOST}", escape_user_part(&attempt.called_out));
        let names = MessageBuilder::request(Method::Invite, &uri)
            .header(Name::From, format_args!("<{uri}>;tag=local"))
            .header(Name::To, format_args!("<{uri}>"))
            .header(Name::CallId, &attempt.call_id)
            .header(Name::CSeq, "1 INVITE")
            .header(Name::Contact, format_args!("<{uri}>"));
        let leg = Leg::from_joining_invite(
            &Message::parse(names.finish()).ok()?,
            &attempt.tag,
            ANNOUNCEMENT_PSEUDO_FLOW,
            None,
            context.locals,
        )?;
        Self::of_uninvited_party(core, context, attempt, leg, sdp)
    }
}

/// Finds or creates the pair of legs (path) for a response's dialog, and returns its index. `None` if the response has
/// no dialog, or the call has too many early dialogs.
pub(crate) fn path_of(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    attempt: &CallAttempt,
    message: &Message,
) -> Option<usize> {
    let tag = message.to_tag().unwrap_or("");
    let is_2xx = message.code().is_some_and(|code| code >= 200);
    if tag.is_empty() && !is_2xx {
        return None;
    }
    let side = attempt.new_leg_side();
    let known = |path: &LegPair| path.invite == attempt.client && path.leg(side).dialog.remote_tag() == tag;
    if let Some(at) = core.leg_pairs.iter().position(|path| known(path)) {
        return Some(at);
    }
    if !is_2xx
        && core.leg_pairs.iter().filter(|path| path.attempt == attempt.number).count() >= MAX_EARLY_DIALOGS_PER_ATTEMPT
    {
        return None;
    }
    let mut called = core.create_called_leg(context, attempt.client, message)?;
    called.negotiation = Negotiation::OwnRequest { transaction: attempt.client };
    add_path(core, context, attempt, called)
}

/// Pairs a leg of an attempt with one to the other party, and returns the pair's index.
pub(crate) fn add_path(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    attempt: &CallAttempt,
    called: Leg,
) -> Option<usize> {
    let side = attempt.new_leg_side();
    let called = Leg { attempt: attempt.number, ..called };
    let other = if core.setup.invite.is_some() {
        callers_leg(core, context)?
    } else {
        core.leg_pairs.first()?.leg(side.other()).clone()
    };
    let legs = if side == MediaSide::B { [other, called] } else { [called, other] };
    core.leg_pairs.push(Box::new(LegPair::new(legs, attempt.number, attempt.client)));
    Some(core.leg_pairs.len() - 1)
}

/// Confirms the dialog of an attempt's 2xx and starts its session timer. Returns the index of its path.
pub(crate) fn confirm_dialog(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    attempt: &CallAttempt,
    answer: &Message,
) -> Option<usize> {
    let client = core.transactions.client_by_id(attempt.client)?;
    client.accepted_to_tag = Some(answer.to_tag().unwrap_or("").into());
    let side = client.side;
    let flow = client.to;
    let path = path_of(core, context, attempt, answer)?;
    let leg = core.leg_pairs[path].leg_mut(side);
    leg.confirm_dialog(answer, &flow, context.locals);
    // If we want a session timer, refresh even a callee that does not support one (RFC 4028 §7.2).
    let own = attempt.asks_session.then(|| SessionTimer::new(context.now.mono, attempt.session.seconds, true));
    leg.start_session_timer(context.now.mono, attempt.session.answered(context.now.mono, answer).or(own));
    Some(path)
}

fn callers_leg(core: &mut CommonState, context: &NodeContextWithTime<'_>) -> Option<Leg> {
    let invite = core.setup.invite.clone()?;
    let caller = core.caller.as_ref()?;
    let flow = caller.flow;
    let roams = caller.may_use_any_address;
    let first_tag = caller.tag.clone();
    let server = caller.server;
    let is_taken = core.leg_pairs.iter().any(|path| path.leg(MediaSide::A).dialog.local_tag() == &*first_tag);
    let tag = if is_taken { core.generate_tag(MediaSide::A) } else { first_tag };
    let mut leg = Leg::new(with_caller(core, &invite, &tag)?, flow, roams, &invite, context.locals);
    if !core.is_placed_by_api() {
        leg.negotiation = Negotiation::PartyRequest { transaction: server };
    }
    Some(leg)
}

/// Answers a request in an early dialog that ends at this node, other than the offer of a callee that is being called.
pub(crate) fn answer_locally(core: &mut CommonState, context: &NodeContextWithTime<'_>, request: &IncomingRequest) {
    let IncomingRequest { server, ref message, .. } = *request;
    if offers::begins_exchange(message) {
        // The caller's offer is unanswered, and a callee's dialog belongs to an INVITE that has been cancelled.
        if offers::begin_exchange(core, context, request) {
            core.respond_with_status(context, server, status::CALL_DOES_NOT_EXIST);
        }
    } else if matches!(message.method(), Method::Update | Method::Options | Method::Info | Method::Prack | Method::Bye)
    {
        accept_in_early_dialog(core, context, server, message, b"");
    } else {
        core.respond_with_status(context, server, status::TEMPORARILY_UNAVAILABLE);
    }
}

/// Sends 200 with `sdp`, which may be empty, in an early dialog that ends at this node.
pub(super) fn accept_in_early_dialog(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    server: u32,
    request: &Message,
    sdp: &[u8],
) {
    let Some(mut reply) = core.begin_response(server, status::OK, b"", "") else { return };
    // The 2xx to a target refresh repeats our Contact, to which the request was sent.
    if request.method() == Method::Update {
        reply.add(Name::Contact, format_args!("<{}>", request.uri()));
    }
    core.send_response(context, server, status::OK, reply.finish_with("application/sdp", sdp));
}

/// Answers the offer in an early UPDATE of a group member or transfer target, which has a copy of the call's media.
pub(super) fn answer_update(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    attempt: &mut CallAttempt,
    request: &IncomingRequest,
) -> Result<(), SdpError> {
    let standing = offer::standing_offer(core, attempt)?;
    let early = core.leg_pairs[request.path].early_sdp.clone().ok_or(SdpError::NoOffer)?;
    let offer = request.message.sdp().ok_or(SdpError::NoOffer)?;
    let mut media = attempt.media.clone().ok_or(SdpError::NoOffer)?;
    let replacement = media.answer_early_update(request.side, &offer, early, standing)?;
    core.leg_pairs[request.path].replace_early_sdp(replacement);
    accept_in_early_dialog(
        core,
        context,
        request.server,
        &request.message,
        &media.last_sent_sdp(request.side).unwrap_or_default(),
    );
    attempt.media = Some(media);
    Ok(())
}

/// Creates an early dialog with the caller from its `invite`, with `tag` as our To tag.
pub(crate) fn with_caller(core: &CommonState, invite: &Message, tag: &str) -> Option<Dialog> {
    let mut dialog = Dialog::uas(invite, tag)?;
    // Previous owners may have used the same tag, and their CSeq numbers were not checkpointed.
    if core.takeover.count > 0 {
        dialog.take_over(core.total_takeover_cseq_gap());
    }
    Some(dialog)
}

/// Whether an early dialog's ringing need not be forwarded, because another phone of the same SIP user is already
/// ringing.
pub(crate) fn is_covered(core: &CommonState, path: usize) -> bool {
    let Some(own) = core.leg_pairs.get(path) else { return false };
    !own.is_announced && core.leg_pairs.iter().any(|other| other.is_announced && other.invite != own.invite)
}

/// Prepares the answer of the fork at index `path` to be sent in the caller's existing early dialog instead of a new
/// one, if that dialog has carried only ringing.
pub(crate) fn reuse_callers_early_dialog(core: &mut CommonState, path: usize) {
    let Some((tag, invite)) = reused_tag(core, &core.leg_pairs[path]).cloned().zip(core.setup.invite.clone()) else {
        return;
    };
    if let Some(dialog) = with_caller(core, &invite, &tag) {
        core.leg_pairs[path].leg_mut(MediaSide::A).dialog = dialog;
    }
}

/// The tag of the caller's first early dialog, if the answer of `path` would use that instead of its own.
pub(crate) fn reused_tag<'c>(core: &'c CommonState, path: &LegPair) -> Option<&'c std::sync::Arc<str>> {
    let invite = core.setup.invite.as_ref()?;
    let tag = &core.caller.as_ref()?.tag;
    let is_known = path.is_announced || path.leg(MediaSide::A).dialog.local_tag() == &**tag;
    (!is_known && !core.leg_pairs.iter().any(|other| other.is_bound_to_early_dialog(invite))).then_some(tag)
}

impl LegPair {
    /// Whether the caller's early dialog has carried SDP or requests, so that no other fork can reuse it.
    fn is_bound_to_early_dialog(&self, invite: &Message) -> bool {
        let first = invite.cseq().map(|cseq| cseq.number);
        let dialog = &self.leg(MediaSide::A).dialog;
        self.is_announced && (self.early_sdp.is_some() || dialog.remote_seq() != first || dialog.local_seq() > 0)
    }
}

impl CommonState {
    /// Makes the offer in an attempt's current INVITE the one that the callee's answer is matched against. Parallel
    /// phones each have their own.
    pub(crate) fn restore_offer_of_attempt(&mut self, context: &NodeContextWithTime<'_>, attempt: &CallAttempt) {
        attempt.apply_hop_srtp_policy(context, &mut self.media, MediaSide::B);
        // A later negotiation takes precedence.
        if self.media.may_terminate_srtp()
            && self.media.side_with_open_offer() == Some(MediaSide::A)
            && let Some(offer) = self.pending_sdp_offer(attempt.client)
        {
            self.media.set_last_sent_offer(MediaSide::B, &offer);
        }
    }

    /// Applies the `sdp` of a 2xx that differs from the callee's early SDP, on which we have completed an exchange with
    /// the caller. The relay hides a new address from the caller, and unusable SDP changes nothing.
    pub(crate) fn apply_changed_2xx_sdp(&mut self, sdp: Option<&Bytes>) {
        if let Some(body) = sdp
            && sdp != self.leg_pairs[0].early_sdp.as_ref()
        {
            let _ = self.media.apply_answer_to_own_offer(&mut self.effects, MediaSide::B, body);
        }
    }

    /// Drops a failed attempt's early dialogs. The next attempt appears to the caller as a new fork.
    pub(crate) fn drop_early_dialogs(&mut self, context: &NodeContextWithTime<'_>) {
        if self.setup.invite.is_none() {
            return self.leg_pairs.truncate(1);
        }
        self.reject_open_requests(context);
        if self.leg_pairs.is_empty() {
            return;
        }
        let paths = std::mem::take(&mut self.leg_pairs);
        if let Some(caller) = self.renew_callers_tag() {
            // The caller may identify the call only by the first early dialog that it received.
            let early_tags =
                paths.iter().filter(|path| path.is_announced).map(|path| path.leg(MediaSide::A).dialog.local_tag());
            caller.remember_ended_early_dialogs(early_tags);
        }
    }

    /// Removes the early dialogs created by `invite`, the client transaction of one of several parallel INVITEs.
    pub(crate) fn drop_early_dialogs_of_invite(&mut self, context: &NodeContextWithTime<'_>, invite: u32) {
        let caller = self.setup.invite.clone();
        let is_gone = |path: &LegPair| path.invite == invite;
        let mut gone = self.leg_pairs.iter().filter(|path| is_gone(path));
        let is_bound = caller.is_some_and(|caller| gone.any(|path| path.is_bound_to_early_dialog(&caller)));
        self.reject_pending_requests(context, |core, server| {
            let request = server.request.as_ref()?;
            let mut legs = core.leg_pairs.iter().filter(|path| is_gone(path)).flat_map(|path| &path.legs);
            legs.any(|leg| leg.dialog.is_early() && leg.dialog.matches(request)).then_some(status::CALL_DOES_NOT_EXIST)
        });
        self.leg_pairs.retain(|path| !is_gone(path));
        if is_bound {
            self.renew_callers_tag();
        }
    }

    /// Makes the next response to the caller begin a new early dialog.
    pub(super) fn renew_callers_tag(&mut self) -> Option<&mut Caller> {
        self.caller.as_mut()?.tag = self.generate_tag(MediaSide::A);
        self.caller.as_deref_mut()
    }
}
