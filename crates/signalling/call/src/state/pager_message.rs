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
use crate::identity::asserted::{CopiedInviteDetails, escape_user_part};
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
use sip::{Flow, Message, Method, Name, status};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;
use std::time::Duration;

/// How long further gateways are tried. The sender gives up after 32 s (RFC 3261 §17.1.2.2).
const TEXT_MESSAGE_FAILOVER_WINDOW: Duration = Duration::from_secs(20);
/// The most SMS segments of a text to a carrier.
const MAX_SMS_SEGMENTS: u32 = 10;

/// A final response for the sender. An empty reason phrase stands for the usual one.
type TextMessageFinalStatus = (u16, &'static str);

const TEXT_RECIPIENT_UNAVAILABLE: TextMessageFinalStatus = (status::TEMPORARILY_UNAVAILABLE, "");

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
fn attempts_for_first_recipient(plan: PlannedAttempts) -> Vec<Attempt> {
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
    pub(super) fn receive_message(
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        source: TrunkOrUser,
        message: &Arc<Message>,
        flow: &Flow,
    ) -> State {
        let server = core.create_server_transaction(context, MediaSide::A, flow, message);
        let tag = core.generate_tag(MediaSide::A);
        let sender = Box::new(Caller::from_invite(context, source, server, message, flow, tag));
        if local::reject_unknown_extensions(core, context, server, message, &capabilities::END_TO_END_OPTION_TAGS) {
            return ClearingState::without_response_or_cdr(core, context);
        }
        if message.max_forwards() == Some(0) {
            return respond_to_sender(core, context, &sender, (status::TOO_MANY_HOPS, ""));
        }
        let plan = match gate::plan_text(context, &sender, core.rng.next_u64()) {
            Ok(plan) => plan,
            Err(refusal) => return respond_to_sender(core, context, &sender, (refusal.sip_code(), "")),
        };
        let is_emergency = plan.emergency;
        core.setup.route = Some(Box::new(RouteProgress::new(attempts_for_first_recipient(plan), context.now.mono)));
        let Some(mut attempt) = core.begin_attempt(context) else {
            return respond_to_sender(core, context, &sender, (status::NOT_FOUND, "No Route For Texts"));
        };
        attempt.flags.is_emergency = is_emergency;
        let message = message.clone();
        let stage = TextMessageStage::Sending;
        let until = context.now.mono;
        let mut state = Box::new(Self { message, sender, attempt, stage, charge: None, refused: None, until });
        if is_emergency || !is_to_carrier(&state.attempt.plan) {
            state.reserve_attempt(core, context);
        } else if let Err(status) = state.request_charge(core, context) {
            return respond_to_sender(core, context, &state.sender, status);
        }
        State::PagerMessage(state)
    }

    pub(super) fn on_event(
        mut self: Box<Self>,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        event: StateMachineEvent,
    ) -> State {
        let Err(status) = self.advance_delivery(core, context, event) else { return State::PagerMessage(self) };
        core.resources.cancel_egress_request(self.attempt.number);
        if let Some(id) = self.charge {
            commit_messaging_change(
                core,
                Change::Settle { account: self.sender.source.account_name(), id, is_sent: status.0 < 300 },
            );
        }
        respond_to_sender(core, context, &self.sender, status)
    }

    /// Returns the sender's response once it is known.
    fn advance_delivery(
        &mut self,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        event: StateMachineEvent,
    ) -> Result<(), TextMessageFinalStatus> {
        match (event, self.stage) {
            (StateMachineEvent::Hangup { .. }, _) => return Err((status::SERVICE_UNAVAILABLE, "")),
            (StateMachineEvent::Replied(_, reply), TextMessageStage::Charging | TextMessageStage::Storing) => {
                return self.on_charge_or_store_result(
                    core,
                    context,
                    if let ExternalQueryReply::Messaging(outcome) = *reply { outcome } else { None },
                );
            }
            (_, TextMessageStage::Charging | TextMessageStage::Storing) if context.now.mono < self.until => {
                return Ok(());
            }
            (_, TextMessageStage::Charging | TextMessageStage::Storing) => {
                return self.on_charge_or_store_result(core, context, None);
            }
            (StateMachineEvent::EgressAcquired { result: Ok(hops), .. }, _) => self.attempt.hops = hops,
            (StateMachineEvent::EgressAcquired { result: Err(ChannelRefusal::Credit), .. }, _) => {
                return Err(status_of(ChangeOutcome::NoCredit));
            }
            (StateMachineEvent::Response { message, .. }, _) => match message.code().unwrap_or(0) {
                code @ 200..300 => return Err((code, "")),
                ..200
                | 300..=399
                | status::REQUEST_TIMEOUT
                | status::TEMPORARILY_UNAVAILABLE
                | status::SERVER_INTERNAL_ERROR
                | 502..=504 => {}
                // The sender cannot answer the recipient's challenge.
                status::UNAUTHORIZED | status::PROXY_AUTHENTICATION_REQUIRED => {
                    self.refused = self.refused.or(Some(status::FORBIDDEN))
                }
                code => self.refused = self.refused.or(Some(code)),
            },
            _ => {}
        }
        let waits = core.resources.has_pending_requests()
            || core.transactions.clients.iter().any(|client| client.awaits_final_response());
        if waits && context.now.mono < self.until { Ok(()) } else { self.try_next_attempt(core, context) }
    }

    /// Continues with the next gateway, the next trunk or the store.
    fn try_next_attempt(
        &mut self,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
    ) -> Result<(), TextMessageFinalStatus> {
        // A retransmission could deliver the text a second time.
        core.transactions
            .clients
            .iter_mut()
            .filter(|client| client.awaits_final_response())
            .for_each(|client| client.end_after_transport_failure());
        let is_refused = self.refused.is_some() && !self.attempt.flags.is_emergency;
        if is_refused || context.now.mono.since(self.attempt.since) >= TEXT_MESSAGE_FAILOVER_WINDOW {
            return Err(self.refused.map_or(TEXT_RECIPIENT_UNAVAILABLE, |code| (code, "")));
        }
        let forks = !matches!(self.attempt.plan.target, AttemptTarget::Trunk(_));
        let mut is_sent = false;
        while let Some(first) = self.attempt.hops.take_first_if(|_| forks || !is_sent) {
            is_sent |= first.front().and_then(|hop| self.send_to_hop(core, context, hop)).is_some();
        }
        if is_sent {
            self.until = context.now.mono + context.settings.max_wait;
            return Ok(());
        }
        core.resources.cancel_egress_request(self.attempt.number);
        core.resources.release_egress_channel(&mut core.effects, self.attempt.number);
        let Some(mut next) = core.begin_attempt(context) else { return self.store_for_later(core, context) };
        next.flags.is_emergency = self.attempt.flags.is_emergency;
        self.attempt = next;
        self.reserve_attempt(core, context);
        Ok(())
    }

    fn reserve_attempt(&mut self, core: &mut CommonState, context: &NodeContextWithTime<'_>) {
        core.reserve_for_attempt(context, &self.attempt);
        write_numbers(context, &self.sender, &mut self.attempt);
        self.attempt.tag = core.generate_tag(MediaSide::B);
        self.enter_stage(context, TextMessageStage::Sending);
    }

    fn enter_stage(&mut self, context: &NodeContextWithTime<'_>, stage: TextMessageStage) {
        self.stage = stage;
        self.until = context.now.mono + context.settings.max_wait;
    }

    fn content_type(&self) -> &str {
        self.message.get(Name::ContentType).unwrap_or("text/plain")
    }

    fn request_charge(
        &mut self,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
    ) -> Result<(), TextMessageFinalStatus> {
        let account = context.view.account(&self.sender.source.account_name()).filter(|it| it.message_price.is_some());
        let account = account.ok_or(status_of(ChangeOutcome::Unpriced))?;
        let body = self.message.body();
        let kind = self.content_type().split(';').next().unwrap_or_default().trim().to_ascii_lowercase();
        // Phones send these on their own, and repeat a receipt (RFC 5438) that is rejected.
        if kind == "message/imdn+xml" || is_typing_indication(&kind, &body) {
            return Err((status::OK, ""));
        }
        // The segments of any other body cannot be counted.
        if kind != "text/plain" || self.message.has(Name::ContentEncoding) {
            return Err((status::UNSUPPORTED_MEDIA_TYPE, "Carriers Take Only Plain Text"));
        }
        let segments = sms_segments(&String::from_utf8_lossy(&body));
        if segments > MAX_SMS_SEGMENTS {
            return Err(status_of(ChangeOutcome::TooLarge));
        }
        let id = core.rng.next_u64();
        let day = Calendar::of(account.timezone.as_deref()).day(context.now.wall);
        commit_messaging_change(core, Change::Charge { account: account.name.clone(), id, day, segments });
        self.charge = Some(id);
        self.enter_stage(context, TextMessageStage::Charging);
        Ok(())
    }

    fn store_for_later(
        &mut self,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
    ) -> Result<(), TextMessageFinalStatus> {
        let message = &self.message;
        let AttemptTarget::User(user) = &self.attempt.plan.target else {
            return Err(TEXT_RECIPIENT_UNAVAILABLE);
        };
        if is_typing_indication(self.content_type(), &message.body()) {
            return Err(TEXT_RECIPIENT_UNAVAILABLE);
        }
        let display = message.from().map_or("", |from| from.display);
        let (display, from) =
            write_invite::shown_sender(context, &self.sender, &self.attempt, display).unwrap_or_default();
        // A sender that fails over to another node repeats all of these.
        let request = (self.sender.source.name(), message.call_id(), message.from_tag(), message.get(Name::CSeq));
        let text = Text {
            id: BuildHasherDefault::<DefaultHasher>::default().hash_one((request, &user.name, message.body())),
            user: user.name.clone(),
            account: user.account.clone(),
            display,
            from,
            to: escape_user_part(&self.attempt.called_out).to_string(),
            at: context.now.wall,
            content_type: self.content_type().to_owned(),
            encoding: message.get(Name::ContentEncoding).map(str::to_owned),
            body: message.body().to_vec(),
        };
        if text.size() > MAX_TEXT_BYTES {
            return Err(status_of(ChangeOutcome::TooLarge));
        }
        commit_messaging_change(core, Change::Store(Box::new(text)));
        self.enter_stage(context, TextMessageStage::Storing);
        Ok(())
    }

    fn on_charge_or_store_result(
        &mut self,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        outcome: Option<ChangeOutcome>,
    ) -> Result<(), TextMessageFinalStatus> {
        let outcome = outcome.ok_or(if self.stage == TextMessageStage::Charging {
            (status::SERVICE_UNAVAILABLE, "")
        } else {
            TEXT_RECIPIENT_UNAVAILABLE
        })?;
        if (outcome, self.stage) != (ChangeOutcome::Done, TextMessageStage::Charging) {
            self.charge = None;
            let is_congested = (outcome, self.stage) == (ChangeOutcome::Full, TextMessageStage::Charging);
            return Err(if is_congested {
                (status::SERVICE_UNAVAILABLE, "Too Many Pending Texts")
            } else {
                status_of(outcome)
            });
        }
        self.reserve_attempt(core, context);
        Ok(())
    }

    fn send_to_hop(&self, core: &mut CommonState, context: &NodeContextWithTime<'_>, hop: &NextHop) -> Option<()> {
        let callee = self.attempt.callee();
        let number = core.allocate_transaction_number();
        let flow = flow_to(context, callee.to_routing_origin().trunk(), hop)?;
        let to = RequestAddressContext::new(context, &self.sender, &self.attempt, &flow);
        let uri = request_uri(hop, &self.attempt.called_out, "", &to.notation);
        let forwards = self.message.max_forwards().unwrap_or(context.settings.max_forwards).saturating_sub(1);
        let mut builder = hop.begin_request(Method::Message, &uri, core.build_via(context, &flow, number), forwards);
        write_from(&mut builder, &to, self.message.from().map_or("", |from| from.display), "");
        write_to(&mut builder, &self.attempt, &to.host, hop);
        builder.add(Name::CallId, format_args!("{:016x}{number:x}", core.rng.next_u64()));
        builder.add_cseq(1, Method::Message.token());
        if callee.trunk().is_some() {
            write_invite::write_identity(&mut builder, &to, &CopiedInviteDetails::default());
        }
        TopologyHiding::for_initial_invite(context, &self.sender, &self.message, &to.host, &callee)
            .copy_headers(&mut builder, &self.message);
        CommonState::add_product_header(context, &mut builder, Name::UserAgent);
        let bytes = builder.finish_with(self.content_type(), &self.message.body());
        let mut client = ClientTransaction::new(context, number, Method::Message, MediaSide::B, flow, bytes.clone());
        let trunk = if hop.flow.is_none() { callee.to_routing_origin().trunk() } else { None };
        client.transports = RequestTransportHistory::new(context, trunk, &flow, &bytes, false);
        client.purpose = RequestPurpose::Setup;
        client.credentials = OutgoingDigestState::for_trunk(callee.trunk());
        core.start_client_transaction(client, bytes);
        Some(())
    }
}

fn commit_messaging_change(core: &mut CommonState, change: Change) {
    let id = core.allocate_transaction_number();
    core.effects.push_back(Effect::Inquire { id, inquiry: Box::new(ExternalQuery::Messaging(change)) });
}

const fn status_of(outcome: ChangeOutcome) -> TextMessageFinalStatus {
    match outcome {
        ChangeOutcome::Done => (status::ACCEPTED, "Accepted"),
        ChangeOutcome::NotFound => (status::NOT_FOUND, ""),
        ChangeOutcome::TooLarge => (status::REQUEST_ENTITY_TOO_LARGE, "Text Too Long"),
        ChangeOutcome::Full => (status::TEMPORARILY_UNAVAILABLE, "Too Many Stored Texts"),
        ChangeOutcome::Unpriced => (status::FORBIDDEN, "Account Has No Price For Texts"),
        ChangeOutcome::OverLimit => (status::FORBIDDEN, "Daily Limit Of Texts Reached"),
        ChangeOutcome::NoCredit => (status::PAYMENT_REQUIRED, ""),
    }
}

/// Sends the final response to the sender of the MESSAGE. After that, only retransmissions are answered.
fn respond_to_sender(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    sender: &Caller,
    (code, phrase): TextMessageFinalStatus,
) -> State {
    if let Some(mut reply) = core.begin_response(sender.server, code, phrase.as_bytes(), "") {
        CommonState::add_product_header(context, &mut reply, Name::Server);
        if code == status::UNSUPPORTED_MEDIA_TYPE {
            reply.add(Name::Accept, "text/plain");
        }
        core.send_response(context, sender.server, code, reply.finish());
    }
    ClearingState::without_response_or_cdr(core, context)
}
