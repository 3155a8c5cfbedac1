//! Text messages (RFC 3428), which are routed and screened like a call, but produce no CDR.
//!
//! A text has one recipient, and follows none of the forwarding for missed calls. It is forked to all of a user's
//! phones, and stored if none can be reached. A text to a carrier is charged before it is sent.

use crate::capabilities;
use crate::context::NodeContextWithTime;
use crate::core::CommonState;
use crate::core::attempt::{CallAttempt, RouteProgress};
use crate::core::caller::Caller;
use crate::core::credentials::OutgoingDigestState;
use crate::core::event::StateMachineEvent;
use crate::core::large_requests::RequestTransportHistory;
use crate::core::transactions::{ClientTransaction, RequestPurpose};
use crate::dialog::local;
use crate::effect::{Effect, MediaSide};
use crate::identity::asserted::{CopiedInviteDetails, escaped};
use crate::identity::source::TrunkOrUser;
use crate::input::{ChannelRefusal, NextHop};
use crate::inquiry::{ExternalQuery, ExternalQueryReply};
use crate::message::topology_hiding::TopologyHiding;
use crate::setup::gate;
use crate::setup::write_invite::{
    self, RequestAddressContext, flow_to, request_uri, write_from, write_numbers, write_to,
};
use crate::state::{ClearingState, State};
use ledger::credit::Calendar;
use messaging::{Change, ChangeOutcome, MAX_TEXT_BYTES, Text, is_typing_indication, sms_segments};
use primitives::clock::Instant;
use routing::{Attempt, AttemptTarget, PlannedAttempts};
use sip::{Flow, Message, Method, Name};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;
use std::time::Duration;

/// How long further gateways are tried. The sender gives up after 32 s (RFC 3261 §17.1.2.2).
const TEXT_MESSAGE_FAILOVER_WINDOW: Duration = Duration::from_secs(20);
/// The most SMS segments of a text to a carrier.
const MAX_SMS_SEGMENTS: u32 = 10;

/// A final response for the sender. An empty reason phrase stands for the usual one.
type TextMessageFinalStatus = (u16, &'static str);

const TEXT_RECIPIENT_UNAVAILABLE: TextMessageFinalStatus = (480, "");

/// What a MESSAGE waits for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum TextMessageStage {
    Charging,
    Sending,
    Storing,
}

/// A MESSAGE being forwarded.
#[derive(Clone, Debug)]
pub(crate) struct PagerMessage {
    message: Arc<Message>,
    sender: Box<Caller>,
    attempt: CallAttempt,
    stage: TextMessageStage,
    /// The ID of the charge for a text to a carrier.
    charge: Option<u64>,
    /// The first rejection that another gateway or a later delivery would not change.
    refused: Option<u16>,
    /// The deadline of the stage, or of the current gateway.
    pub(super) until: Instant,
}

/// Whether an attempt leaves for a carrier, which may bill the text, rather than for a customer's PBX or phone.
fn is_to_carrier(attempt: &Attempt) -> bool {
    let sells = attempt.target.trunk().and_then(|it| it.egress.as_ref()).is_some_and(|it| it.buy_deck.is_some());
    let owner = attempt.forwarded_by.as_ref().and_then(|did| did.account.as_ref());
    let is_foreign = owner.is_some() && owner != attempt.target.as_origin().account();
    sells || ((attempt.plan.is_some() || is_foreign) && matches!(attempt.target, AttemptTarget::Trunk(_)))
}

/// The attempts for the first recipient in a plan that takes texts.
fn route(plan: PlannedAttempts) -> Vec<Attempt> {
    let is_outside = |attempt: &Attempt| plan.emergency || is_to_carrier(attempt);
    let takes_texts = |attempt: &Attempt| match is_outside(attempt) {
        // A stranger's texts must not cost the owner of a DID that forwards its calls.
        true => attempt.forwarded_by.is_none() && attempt.target.trunk().is_some_and(|trunk| trunk.messages),
        false => !attempt.target.is_local_party(),
    };
    let mut attempts = plan.attempts.into_iter().filter(takes_texts);
    let Some(first) = attempts.next() else { return Vec::new() };
    let is_alternative = |next: &Attempt| {
        let is_same_trunk = first.target.trunk().zip(next.target.trunk()).is_some_and(|(a, b)| a.name == b.name);
        next.called == first.called && is_outside(next) == is_outside(&first) && (is_same_trunk || is_outside(next))
    };
    [first.clone()].into_iter().chain(attempts.filter(is_alternative)).collect()
}

impl PagerMessage {
    /// Handles a MESSAGE from an authenticated sender.
    pub(super) fn begin(
        core: &mut CommonState,
        env: &NodeContextWithTime<'_>,
        source: TrunkOrUser,
        message: &Arc<Message>,
        flow: &Flow,
    ) -> State {
        let server = core.serve(env, MediaSide::A, flow, message);
        let tag = core.tag(MediaSide::A);
        let sender = Box::new(Caller::of_invite(env, source, server, message, flow, tag));
        if local::refuse_unknown(core, env, server, message, &capabilities::END_TO_END_OPTION_TAGS) {
            return ClearingState::silent(core, env);
        }
        if message.max_forwards() == Some(0) {
            return answer(core, env, &sender, (483, ""));
        }
        let plan = match gate::plan_text(env, &sender, core.rng.next()) {
            Ok(plan) => plan,
            Err(refusal) => return answer(core, env, &sender, (refusal.sip_code(), "")),
        };
        let is_emergency = plan.emergency;
        core.setup.route = Some(Box::new(RouteProgress::new(route(plan), env.now.mono)));
        let Some(mut attempt) = core.begin_attempt(env) else {
            return answer(core, env, &sender, (404, "No Route For Texts"));
        };
        attempt.flags.is_emergency = is_emergency;
        let (message, stage, until) = (message.clone(), TextMessageStage::Sending, env.now.mono);
        let mut state = Box::new(Self { message, sender, attempt, stage, charge: None, refused: None, until });
        if is_emergency || !is_to_carrier(&state.attempt.plan) {
            state.reserve(core, env);
        } else if let Err(status) = state.request_charge(core, env) {
            return answer(core, env, &state.sender, status);
        }
        State::PagerMessage(state)
    }

    pub(super) fn on_event(
        mut self: Box<Self>,
        core: &mut CommonState,
        env: &NodeContextWithTime<'_>,
        event: StateMachineEvent,
    ) -> State {
        let Err(status) = self.advance(core, env, event) else { return State::PagerMessage(self) };
        core.resources.forget_acquiring(self.attempt.number);
        if let Some(id) = self.charge {
            commit(core, Change::Settle { account: self.sender.source.account(), id, is_sent: status.0 < 300 });
        }
        answer(core, env, &self.sender, status)
    }

    /// Returns the sender's response once it is known.
    fn advance(
        &mut self,
        core: &mut CommonState,
        env: &NodeContextWithTime<'_>,
        event: StateMachineEvent,
    ) -> Result<(), TextMessageFinalStatus> {
        match (event, self.stage) {
            (StateMachineEvent::Hangup { .. }, _) => return Err((503, "")),
            (StateMachineEvent::Replied(_, reply), TextMessageStage::Charging | TextMessageStage::Storing) => {
                return self.on_committed(
                    core,
                    env,
                    if let ExternalQueryReply::Messaging(outcome) = *reply { outcome } else { None },
                );
            }
            (_, TextMessageStage::Charging | TextMessageStage::Storing) if env.now.mono < self.until => return Ok(()),
            (_, TextMessageStage::Charging | TextMessageStage::Storing) => return self.on_committed(core, env, None),
            (StateMachineEvent::EgressAcquired { result: Ok(hops), .. }, _) => self.attempt.hops = hops,
            (StateMachineEvent::EgressAcquired { result: Err(ChannelRefusal::Credit), .. }, _) => {
                return Err(status_of(ChangeOutcome::NoCredit));
            }
            (StateMachineEvent::Response { message, .. }, _) => match message.code().unwrap_or(0) {
                code @ 200..300 => return Err((code, "")),
                ..200 | 300..=399 | 408 | 480 | 500 | 502..=504 => {}
                // The sender cannot answer the recipient's challenge.
                401 | 407 => self.refused = self.refused.or(Some(403)),
                code => self.refused = self.refused.or(Some(code)),
            },
            _ => {}
        }
        let waits = core.resources.is_waiting() || core.tx.clients.iter().any(|client| client.is_needed());
        if waits && env.now.mono < self.until { Ok(()) } else { self.try_next(core, env) }
    }

    /// Continues with the next gateway, the next trunk or the store.
    fn try_next(
        &mut self,
        core: &mut CommonState,
        env: &NodeContextWithTime<'_>,
    ) -> Result<(), TextMessageFinalStatus> {
        // A retransmission could deliver the text a second time.
        core.tx.clients.iter_mut().filter(|client| client.is_needed()).for_each(|client| client.abandon());
        let is_refused = self.refused.is_some() && !self.attempt.flags.is_emergency;
        if is_refused || env.now.mono.since(self.attempt.since) >= TEXT_MESSAGE_FAILOVER_WINDOW {
            return Err(self.refused.map_or(TEXT_RECIPIENT_UNAVAILABLE, |code| (code, "")));
        }
        let (forks, mut is_sent) = (!matches!(self.attempt.plan.target, AttemptTarget::Trunk(_)), false);
        while let Some(first) = self.attempt.hops.take_first_if(|_| forks || !is_sent) {
            is_sent |= first.front().and_then(|hop| self.send(core, env, hop)).is_some();
        }
        if is_sent {
            self.until = env.now.mono + env.settings.max_wait;
            return Ok(());
        }
        core.resources.forget_acquiring(self.attempt.number);
        core.resources.release_egress(&mut core.out, self.attempt.number);
        let Some(mut next) = core.begin_attempt(env) else { return self.store(core, env) };
        next.flags.is_emergency = self.attempt.flags.is_emergency;
        self.attempt = next;
        self.reserve(core, env);
        Ok(())
    }

    fn reserve(&mut self, core: &mut CommonState, env: &NodeContextWithTime<'_>) {
        core.reserve(env, &self.attempt);
        write_numbers(env, &self.sender, &mut self.attempt);
        self.attempt.tag = core.tag(MediaSide::B);
        self.enter(env, TextMessageStage::Sending);
    }

    fn enter(&mut self, env: &NodeContextWithTime<'_>, stage: TextMessageStage) {
        (self.stage, self.until) = (stage, env.now.mono + env.settings.max_wait);
    }

    fn content_type(&self) -> &str {
        self.message.get(Name::ContentType).unwrap_or("text/plain")
    }

    fn request_charge(
        &mut self,
        core: &mut CommonState,
        env: &NodeContextWithTime<'_>,
    ) -> Result<(), TextMessageFinalStatus> {
        let account = env.view.account(&self.sender.source.account()).filter(|it| it.message_price.is_some());
        let (account, body) = (account.ok_or(status_of(ChangeOutcome::Unpriced))?, self.message.body());
        let kind = self.content_type().split(';').next().unwrap_or_default().trim().to_ascii_lowercase();
        // Phones send these on their own, and repeat a receipt (RFC 5438) that is rejected.
        if kind == "message/imdn+xml" || is_typing_indication(&kind, &body) {
            return Err((200, ""));
        }
        // The segments of any other body cannot be counted.
        if kind != "text/plain" || self.message.has(Name::ContentEncoding) {
            return Err((415, "Carriers Take Only Plain Text"));
        }
        let segments = sms_segments(&String::from_utf8_lossy(&body));
        if segments > MAX_SMS_SEGMENTS {
            return Err(status_of(ChangeOutcome::TooLarge));
        }
        let (id, day) = (core.rng.next(), Calendar::of(account.timezone.as_deref()).day(env.now.wall));
        commit(core, Change::Charge { account: account.name.clone(), id, day, segments });
        self.charge = Some(id);
        self.enter(env, TextMessageStage::Charging);
        Ok(())
    }

    fn store(&mut self, core: &mut CommonState, env: &NodeContextWithTime<'_>) -> Result<(), TextMessageFinalStatus> {
        let (AttemptTarget::User(user), message) = (&self.attempt.plan.target, &self.message) else {
            return Err(TEXT_RECIPIENT_UNAVAILABLE);
        };
        if is_typing_indication(self.content_type(), &message.body()) {
            return Err(TEXT_RECIPIENT_UNAVAILABLE);
        }
        let display = message.from().map_or("", |from| from.display);
        let (display, from) = write_invite::shown_sender(env, &self.sender, &self.attempt, display).unwrap_or_default();
        // A sender that fails over to another node repeats all of these.
        let request = (self.sender.source.name(), message.call_id(), message.from_tag(), message.get(Name::CSeq));
        let text = Text {
            id: BuildHasherDefault::<DefaultHasher>::default().hash_one((request, &user.name, message.body())),
            user: user.name.clone(),
            account: user.account.clone(),
            display,
            from,
            to: escaped(&self.attempt.called_out).to_string(),
            at: env.now.wall,
            content_type: self.content_type().to_owned(),
            encoding: message.get(Name::ContentEncoding).map(str::to_owned),
            body: message.body().to_vec(),
        };
        if text.size() > MAX_TEXT_BYTES {
            return Err(status_of(ChangeOutcome::TooLarge));
        }
        commit(core, Change::Store(Box::new(text)));
        self.enter(env, TextMessageStage::Storing);
        Ok(())
    }

    fn on_committed(
        &mut self,
        core: &mut CommonState,
        env: &NodeContextWithTime<'_>,
        outcome: Option<ChangeOutcome>,
    ) -> Result<(), TextMessageFinalStatus> {
        let outcome = outcome.ok_or(if self.stage == TextMessageStage::Charging {
            (503, "")
        } else {
            TEXT_RECIPIENT_UNAVAILABLE
        })?;
        if (outcome, self.stage) != (ChangeOutcome::Done, TextMessageStage::Charging) {
            self.charge = None;
            let is_congested = (outcome, self.stage) == (ChangeOutcome::Full, TextMessageStage::Charging);
            return Err(if is_congested { (503, "Too Many Pending Texts") } else { status_of(outcome) });
        }
        self.reserve(core, env);
        Ok(())
    }

    fn send(&self, core: &mut CommonState, env: &NodeContextWithTime<'_>, hop: &NextHop) -> Option<()> {
        let (callee, number) = (self.attempt.callee(), core.number());
        let flow = flow_to(env, callee.origin().trunk(), hop)?;
        let to = RequestAddressContext::new(env, &self.sender, &self.attempt, &flow);
        let uri = request_uri(hop, &self.attempt.called_out, "", &to.notation);
        let forwards = self.message.max_forwards().unwrap_or(env.settings.max_forwards).saturating_sub(1);
        let mut builder = hop.request(Method::Message, &uri, core.via(env, &flow, number), forwards);
        write_from(&mut builder, &to, self.message.from().map_or("", |from| from.display), "");
        write_to(&mut builder, &self.attempt, &to.host, hop);
        builder.add(Name::CallId, format_args!("{:016x}{number:x}", core.rng.next()));
        builder.add_cseq(1, Method::Message.token());
        if callee.trunk().is_some() {
            write_invite::write_identity(&mut builder, &to, &CopiedInviteDetails::default());
        }
        TopologyHiding::of_setup(env, &self.sender, &self.message, &to.host, &callee).copy(&mut builder, &self.message);
        CommonState::sign(env, &mut builder, Name::UserAgent);
        let bytes = builder.finish_with(self.content_type(), &self.message.body());
        let mut client = ClientTransaction::new(env, number, Method::Message, MediaSide::B, flow, bytes.clone());
        let trunk = callee.origin().trunk().filter(|_| hop.flow.is_none());
        client.transports = RequestTransportHistory::new(env, trunk, &flow, &bytes, false);
        client.purpose = RequestPurpose::Setup;
        client.credentials = OutgoingDigestState::of(callee.trunk());
        core.begin(client, bytes);
        Some(())
    }
}

fn commit(core: &mut CommonState, change: Change) {
    let id = core.number();
    core.out.push_back(Effect::Inquire { id, inquiry: Box::new(ExternalQuery::Messaging(change)) });
}

const fn status_of(outcome: ChangeOutcome) -> TextMessageFinalStatus {
    match outcome {
        ChangeOutcome::Done => (202, "Accepted"),
        ChangeOutcome::NotFound => (404, ""),
        ChangeOutcome::TooLarge => (413, "Text Too Long"),
        ChangeOutcome::Full => (480, "Too Many Stored Texts"),
        ChangeOutcome::Unpriced => (403, "Account Has No Price For Texts"),
        ChangeOutcome::OverLimit => (403, "Daily Limit Of Texts Reached"),
        ChangeOutcome::NoCredit => (402, ""),
    }
}

/// Sends the final response to the sender of the MESSAGE. After that, only retransmissions are answered.
fn answer(
    core: &mut CommonState,
    env: &NodeContextWithTime<'_>,
    sender: &Caller,
    (code, phrase): TextMessageFinalStatus,
) -> State {
    if let Some(mut reply) = core.reply_as(sender.server, code, phrase.as_bytes(), "") {
        CommonState::sign(env, &mut reply, Name::Server);
        if code == 415 {
            reply.add(Name::Accept, "text/plain");
        }
        core.respond(env, sender.server, code, reply.finish());
    }
    ClearingState::silent(core, env)
}
