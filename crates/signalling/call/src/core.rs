//! State shared by all call states: ID, transactions, pairs of legs (paths), media and the effect queue.

pub(crate) mod actions;
pub(crate) mod attempt;
pub(crate) mod audio_log;
pub(crate) mod bye;
pub(crate) mod caller;
pub(crate) mod credentials;
pub(crate) mod emergency;
pub(crate) mod encryption;
pub(crate) mod event;
pub(crate) mod exchanges;
pub(crate) mod field_groups;
pub(crate) mod forwarded;
pub(crate) mod large_requests;
pub(crate) mod leg;
pub(crate) mod negotiation;
pub(crate) mod pairing;
pub(crate) mod party;
pub(crate) mod peer;
pub(crate) mod pending;
pub(crate) mod pools;
pub(crate) mod program;
pub(crate) mod recovery;
pub(crate) mod reliability;
mod request;
pub(crate) mod requester;
pub(crate) mod reroute;
pub(crate) mod resources;
pub(crate) mod rng;
pub(crate) mod sip_i;
pub(crate) mod siprec;
pub(crate) mod transactions;
pub(crate) mod trunk_rules;
pub(crate) mod visit;
mod wholesale;

pub(crate) use request::OutgoingDialogRequest;

use crate::context::NodeContextWithTime;
use crate::core::caller::Caller;
use crate::core::event::StateMachineEvent;
use crate::core::leg::{Leg, LegPair};
use crate::core::program::MenuOrStreamProgram;
use crate::core::resources::HeldResources;
use crate::core::rng::CallRng;
use crate::core::transactions::{ClientTransaction, ServerTransaction, Transactions};
use crate::effect::{Effect, MediaSide};
use crate::id::{CallId, hex};
use crate::identity::source::TrunkOrUser;
use crate::media::Media;
use crate::note::TraceNote;
use bytes::Bytes;
use schema::Trunk;
use sip::addr::NameAddr;
use sip::sdp::SessionDescription;
use sip::transaction::TransactionAction;
use sip::via::MAGIC_COOKIE;
use sip::{Flow, Message, MessageBuilder, Name, OutgoingMessageSummary};
use smallvec::SmallVec;
use std::cell::Cell;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

/// The upper limit on how many CSeq numbers and SDP versions a node skips when it takes a call over. It skips more the
/// older the checkpoint is, to avoid numbers that another node may have used since. The limit keeps CSeq numbers below
/// 2^31 (RFC 3261 §8.1.1.5).
const MAX_TAKEOVER_SEQUENCE_SKIP: u32 = 1_000_000;

/// How many branch and transaction numbers a takeover skips, because the previous owner may have used them.
const TAKEOVER_TRANSACTION_NUMBER_GAP: u32 = 1_000;

/// The largest capacity, in effects, at which the thread's effect buffer is kept for the next input. A larger buffer is
/// freed.
const MAX_EFFECT_BUFFER_LEN: usize = 64;

thread_local! {
    /// The effect buffer, which a call borrows while it processes one input. Reuse keeps it in the CPU cache and avoids
    /// reallocation.
    static EFFECT_BUFFER: Cell<VecDeque<Effect>> = const { Cell::new(VecDeque::new()) };
}

/// The data that a call keeps in every state: its ID, transactions, legs, media and queued effects.
#[derive(Clone, Debug, Default)]
pub(crate) struct CommonState {
    pub(crate) id: CallId,
    /// The ID as text, cached because every message that we send contains it.
    pub(crate) name: Box<str>,
    pub(crate) rng: CallRng,
    pub(crate) effects: VecDeque<Effect>,
    /// Events raised while processing the current input that are still to be handled.
    pub(crate) events: VecDeque<StateMachineEvent>,
    /// The last number used for a branch or transaction.
    pub(crate) last_number: u32,
    pub(crate) transactions: Transactions,
    pub(crate) resources: HeldResources,
    pub(crate) caller: Option<Box<Caller>>,
    /// The number of attempts so far. Numbering is continuous and includes transfers.
    pub(crate) attempt_count: u32,
    /// The pairs of caller and callee legs: one per early dialog. After the answer the first is the call, and any
    /// others are the early dialogs of a transfer.
    pub(crate) leg_pairs: SmallVec<[Box<LegPair>; 1]>,
    pub(crate) media: Media,
    pub(crate) setup: field_groups::SetupState,
    pub(crate) change: field_groups::PartyChange,
    pub(crate) deferred: field_groups::DeferredEvents,
    pub(crate) takeover: field_groups::TakeoverHistory,
    pub(crate) end: field_groups::EndState,
    /// The state of trunk rules.
    pub(crate) rules: Option<Box<trunk_rules::TrunkRuleState>>,
    pub(crate) isup: sip_i::IsupState,
    /// The programs of the menus and streams on sides A and B.
    pub(crate) programs: Option<Box<[Option<MenuOrStreamProgram>; 2]>>,
    /// What the API has requested. A placed call always has it.
    pub(crate) actions: Option<Box<actions::ApiActionQueue>>,
    /// The session with an external recorder.
    pub(crate) siprec: siprec::SiprecSessions,
    pub(crate) audio: Option<Box<audio_log::AudioGapLog>>,
}

impl CommonState {
    pub(crate) fn new(id: CallId, seed: u64) -> Self {
        let mut rng = CallRng::new(seed);
        let media = Media::new([rng.next_u64(), rng.next_u64()]);
        Self { id, name: id.to_string().into(), rng, media, ..Self::default() }
    }

    /// Allocates the call's next number for a Via branch, a send effect or a transaction ID. Never returns 0.
    pub(crate) fn allocate_transaction_number(&mut self) -> u32 {
        self.last_number = self.last_number.wrapping_add(1).max(1);
        self.last_number
    }

    /// After a takeover, avoids the numbers and random values that the previous owner may have used since its
    /// checkpoint.
    pub(crate) fn skip_values_of_previous_owner(&mut self, context: &NodeContextWithTime<'_>) {
        self.last_number =
            self.last_number.saturating_add(TAKEOVER_TRANSACTION_NUMBER_GAP).saturating_add(self.takeover.staleness);
        self.rng.start_new_sequence(context.now.wall.0.rotate_left(20) ^ context.now.mono.as_micros());
        if self.media.may_terminate_srtp()
            && let Some(key_generator) = self.create_key_generator(context)
        {
            self.media.set_key_generator(key_generator);
        }
    }

    /// Records the age of the checkpoint that the call was restored from.
    pub(crate) fn note_checkpoint_age(&mut self, age: Duration) {
        self.takeover.staleness =
            u32::try_from(age.as_millis() / 100).unwrap_or(u32::MAX).min(MAX_TAKEOVER_SEQUENCE_SKIP);
    }

    /// How many CSeq numbers and SDP versions this node skips when it takes the call over. Another node may have taken
    /// the call over from the same checkpoint, used further numbers and then failed too. The count grows with the
    /// checkpoint's age, so a later takeover always skips more than an earlier one.
    pub(crate) const fn takeover_cseq_gap(&self) -> u32 {
        self.takeover.staleness
    }

    /// How many CSeq numbers to skip in a dialog that no checkpoint contains. This is [`Self::takeover_cseq_gap`]
    /// summed over all takeovers, because each node that took the call over skipped ahead of its predecessor.
    pub(crate) const fn total_takeover_cseq_gap(&self) -> u32 {
        self.last_number.saturating_sub(TAKEOVER_TRANSACTION_NUMBER_GAP)
    }

    /// Generates a local tag for a leg.
    pub(crate) fn generate_tag(&mut self, side: MediaSide) -> Arc<str> {
        let mut tag = String::with_capacity(self.name.len() + 18);
        tag.push_str(&self.name);
        tag.push_str(["-a", "-b"][side.index()]);
        push_hex(&mut tag, self.rng.next_u64());
        tag.extend((side == MediaSide::A && self.calls_emergency_service()).then_some(emergency::EMERGENCY_TAG_SUFFIX));
        tag.into()
    }

    /// Builds our Via header value, with a branch that ends in `number`.
    pub(crate) fn build_via(&self, context: &NodeContextWithTime<'_>, flow: &Flow, number: u32) -> String {
        let token = flow.transport.via_token();
        let rport = if flow.transport.is_reliable() { "" } else { ";rport" };
        let own_address = context.locals.advertised_address(flow);
        // Concatenate instead of formatting: this runs for every request.
        let mut via = String::with_capacity(64 + own_address.len() + self.name.len());
        for piece in ["SIP/2.0/", token, " ", &own_address, ";branch=", MAGIC_COOKIE, &self.name, "-"] {
            via.push_str(piece);
        }
        push_hex(&mut via, number.into());
        via.push_str(rport);
        via
    }

    /// Our Contact on one side's leg. A dialog set up with `sips:`, in either direction, needs a `sips:` Contact (RFC
    /// 3261 §8.1.1.8, §12.1.1).
    pub(crate) fn build_leg_contact(&self, context: &NodeContextWithTime<'_>, flow: &Flow, side: MediaSide) -> String {
        let is_sips = match (self.leg_pairs.first(), &self.setup.invite) {
            (Some(path), _) => path.leg(side).dialog.is_secure(),
            (None, Some(invite)) if side == MediaSide::A => is_sips(invite.uri()),
            (None, _) => false,
        };
        let mut contact = self.build_contact(context, flow, is_sips, self.trunk_on_side(side).map(|trunk| &**trunk));
        if let Some(path) = self.leg_pairs.first()
            && flow.is_between_calls()
        {
            // The linked call names our party to its recorders.
            let party = path.leg(side.other());
            let is_shown = party.attempt != 0 || self.caller.as_ref().is_none_or(|caller| !caller.requests_privacy);
            let user = NameAddr::parse(party.dialog.remote()).and_then(|address| address.parsed_uri()?.number());
            let user = user
                .filter(|user| is_shown && user.bytes().all(|it| it.is_ascii_alphanumeric() || b"+-_.".contains(&it)));
            let at = contact.find(';').unwrap_or(contact.len() - 1);
            contact.insert_str(at, &format!(";party={}", user.as_deref().unwrap_or("anonymous")));
            contact.insert_str(at, &party::PartyIdentity::of_side(self, context, side.other()).link_parameters());
        }
        contact
    }

    /// Builds our Contact header value for `flow`, without needing a leg. It is a `sips:` URI if `is_sips` is set and
    /// the transport is secure.
    pub(crate) fn build_contact(
        &self,
        context: &NodeContextWithTime<'_>,
        flow: &Flow,
        is_sips: bool,
        trunk: Option<&Trunk>,
    ) -> String {
        let own_address = context.locals.advertised_address_for_trunk(flow, trunk);
        let is_sips = is_sips && flow.transport.is_secure();
        let mut contact = String::with_capacity(32 + own_address.len() + self.name.len());
        for piece in [if is_sips { "<sips:" } else { "<sip:" }, &self.name, "@", &own_address] {
            contact.push_str(piece);
        }
        // `sips:` implies TLS, so it needs no transport parameter (RFC 3261 §26.2.2).
        if flow.transport != sip::Transport::Udp && !(is_sips && flow.transport == sip::Transport::Tls) {
            contact.push_str(";transport=");
            contact.push_str(flow.transport.param());
        }
        if flow.is_between_calls() && self.calls_emergency_service() {
            contact.push_str(emergency::EMERGENCY_CONTACT_PARAMETER);
        }
        contact.push('>');
        contact
    }

    /// The SDP offer in the caller's INVITE.
    ///
    /// # Errors
    /// Fails if the SDP cannot be parsed.
    pub(crate) fn callers_offer(&mut self) -> Result<Option<Arc<SessionDescription>>, sip::sdp::SdpError> {
        if self.setup.offer.is_none()
            && let Some(body) = self.setup.invite.as_ref().and_then(|invite| invite.sdp())
        {
            self.setup.offer = Some(Arc::new(SessionDescription::from_bytes(body)?));
        }
        Ok(self.setup.offer.clone())
    }

    /// Drops the INVITE once the caller has its final response.
    pub(crate) fn forget_invite(&mut self) {
        self.setup.invite = None;
        self.setup.offer = None;
        self.setup.reliability = None;
    }

    /// Frees the unused capacity of the event queue and the transaction lists. The queue is freed without waiting for
    /// the transactions to end, because they outlive the answer by half a minute and most calls are in that phase.
    pub(crate) fn free_unused_capacity(&mut self) {
        self.events = VecDeque::new();
        self.transactions.free_unused_capacity();
    }

    /// Borrows this thread's reusable effect buffer, which all calls share.
    pub(crate) fn borrow_effect_buffer(&mut self) {
        if self.effects.capacity() == 0 {
            self.effects = EFFECT_BUFFER.take();
        }
    }

    /// Gives the borrowed effect buffer back to this thread for reuse, once all effects have been polled.
    pub(crate) fn return_effect_buffer(&mut self) {
        let room = std::mem::take(&mut self.effects);
        if (1..=MAX_EFFECT_BUFFER_LEN).contains(&room.capacity()) {
            EFFECT_BUFFER.set(room);
        }
    }

    /// Frees the INVITE and SDP state of a call that is ending.
    pub(crate) fn free_invite_and_sdp(&mut self) {
        self.forget_invite();
        self.setup.route = None;
        self.deferred.waiting = Vec::new();
        self.fail_unfinished_api_actions();
        crate::effect::SIDES.into_iter().for_each(|side| self.leave_queue_or_room(side, None));
        self.programs = None;
        self.media.set_audio_stream_leg(&mut self.effects, None);
        crate::effect::SIDES
            .into_iter()
            .for_each(|side| self.media.send_mailbox_request(&mut self.effects, side, None));
        self.media.leave_bridge(&mut self.effects);
        self.media = self.media.for_ended_call();
    }

    /// Frees all state of an ended call except its transactions, which answer retransmissions. At 1,000 CPS there are
    /// 10,000 such calls, and new calls reuse the freed memory while it is still cached.
    pub(crate) fn free_all_but_transactions(&mut self) {
        self.audio = None;
        if !std::mem::replace(&mut self.end.is_state_freed, true) {
            self.caller = None;
            self.rules = self.rules.take().and_then(|state| state.keep_only_leg_rules());
            self.leg_pairs = SmallVec::new();
            self.change.transferor = None;
            self.transactions.drop_non_invite_clients();
        }
    }

    /// Records a decision for the SIP trace.
    pub(crate) fn add_trace_note(&mut self, note: TraceNote) {
        self.effects.push_back(Effect::Note(note));
    }

    pub(crate) fn send_message(&mut self, summary: OutgoingMessageSummary, bytes: Bytes, to: Flow, mark: u32) {
        self.effects.push_back(Effect::Send { bytes, to, mark, outline: summary });
    }

    /// Adds the client transaction `client` to the call and sends its request, `bytes`.
    pub(crate) fn start_client_transaction(&mut self, client: ClientTransaction, bytes: Bytes) {
        self.effects.push_back(client.transports.build_send_effect(client.summary, bytes, client.to, client.id));
        self.transactions.clients.push(Box::new(client));
    }

    /// Sends the message that a transaction's action contains, if any.
    pub(crate) fn execute_transaction_action(
        &mut self,
        action: TransactionAction,
        summary: OutgoingMessageSummary,
        to: Flow,
    ) {
        match action {
            TransactionAction::Send(bytes) | TransactionAction::SendAndDeliver(bytes) => {
                self.send_message(summary, bytes, to, 0)
            }
            TransactionAction::Nothing
            | TransactionAction::Deliver
            | TransactionAction::Timeout
            | TransactionAction::Over => {}
        }
    }

    /// Creates the server transaction for a new request and returns its number.
    pub(crate) fn create_server_transaction(
        &mut self,
        context: &NodeContextWithTime<'_>,
        side: MediaSide,
        flow: &Flow,
        request: &Arc<Message>,
    ) -> u32 {
        let id = self.allocate_transaction_number();
        let to = response_flow(flow, request);
        self.transactions.servers.push(Box::new(ServerTransaction::new(
            id,
            side,
            to,
            request.clone(),
            &context.settings.timers,
        )));
        id
    }

    /// Starts building a response to the request of transaction `server`; `None` once the final response has been sent.
    /// An empty reason `phrase` selects the default.
    pub(crate) fn begin_response(
        &mut self,
        server: u32,
        code: u16,
        phrase: &[u8],
        tag: &str,
    ) -> Option<MessageBuilder> {
        let request = self.transactions.server_by_id(server)?.request.as_ref()?;
        // A peer's phrase may name it. That of a blocked call is prescribed (ATIS-1000099).
        let is_shown = |phrase: &&str| {
            !self.media.hides_peers
                || phrase.as_bytes().eq_ignore_ascii_case(crate::capabilities::NETWORK_BLOCKED_PHRASE)
        };
        let phrase = std::str::from_utf8(phrase).ok().filter(|phrase| !phrase.is_empty()).filter(is_shown);
        if tag.is_empty() && code > 100 && request.to_tag().is_none() {
            // The tag routes the ACK back to this call.
            let caller = self.caller.as_ref().filter(|caller| caller.server == server);
            let tag = caller.map_or_else(|| format!("{}-r", self.name).into(), |caller| caller.tag.clone());
            return Some(MessageBuilder::response(request, code, phrase, &tag));
        }
        Some(MessageBuilder::response(request, code, phrase, tag))
    }

    /// Starts building a response to the caller's INVITE that creates a dialog with our `tag`. Also returns its
    /// transaction.
    pub(crate) fn begin_response_to_caller(
        &mut self,
        context: &NodeContextWithTime<'_>,
        (code, phrase): (u16, &[u8]),
        tag: &str,
    ) -> Option<(u32, MessageBuilder)> {
        let (server, flow) = self.caller.as_ref().map(|caller| (caller.server, caller.flow))?;
        let mut reply = self.begin_response(server, code, phrase, tag)?;
        reply.copy_ref(self.setup.invite.as_ref()?, &[Name::RecordRoute]);
        reply.add(Name::Contact, self.build_leg_contact(context, &flow, MediaSide::A));
        reply.add(Name::Allow, self.allow_header_for(MediaSide::A));
        Self::add_product_header(context, &mut reply, Name::Server);
        Some((server, reply))
    }

    /// Sends a serialised response, after applying the rules of its recipient's trunk.
    pub(crate) fn send_response(&mut self, context: &NodeContextWithTime<'_>, server: u32, code: u16, bytes: Bytes) {
        let (code, bytes) = trunk_rules::sent_response(self, server, code, bytes);
        let bytes = sip_i::sent_response(self, server, code, bytes);
        self.send_response_without_rules(context, server, code, bytes);
    }

    /// Sends a response to which the rules have been applied, because it is kept for retransmission.
    pub(crate) fn send_response_without_rules(
        &mut self,
        context: &NodeContextWithTime<'_>,
        server: u32,
        code: u16,
        bytes: Bytes,
    ) {
        if let Some(caller) = self.caller.as_mut().filter(|it| it.server == server && (101..200).contains(&code))
            && !std::mem::replace(&mut caller.has_dialog, true)
            && !matches!(self.effects.back(), Some(Effect::Checkpoint(_)))
        {
            self.effects.push_back(Effect::Checkpoint(crate::effect::CheckpointKind::Provisional));
        }
        if code >= 200 {
            self.finish_party_request(server);
        }
        let Some(server) = self.transactions.server_by_id(server) else { return };
        let action = server.send_response(context.now.mono, code, bytes);
        let summary = server.summary;
        let to = server.to;
        self.execute_transaction_action(action, summary, to);
    }

    /// Answers the request of transaction `server` with status `code`, without a body or extra headers. Despite the
    /// name, `code` may be a 2xx.
    pub(crate) fn respond_with_status(&mut self, context: &NodeContextWithTime<'_>, server: u32, code: u16) {
        self.respond_with_headers(context, server, code, |_| {});
    }

    /// Like [`Self::respond_with_status`], with the headers that `fill` adds.
    pub(crate) fn respond_with_headers(
        &mut self,
        context: &NodeContextWithTime<'_>,
        server: u32,
        code: u16,
        fill: impl FnOnce(&mut MessageBuilder),
    ) {
        let Some(mut reply) = self.begin_response(server, code, b"", "") else { return };
        fill(&mut reply);
        self.send_response(context, server, code, reply.finish());
    }

    /// Rejects each pending request for which `status` returns a code.
    pub(crate) fn reject_pending_requests(
        &mut self,
        context: &NodeContextWithTime<'_>,
        status: impl Fn(&Self, &ServerTransaction) -> Option<u16>,
    ) {
        let open = self.transactions.servers.iter().filter(|server| server.awaits_final_response());
        let open: SmallVec<[_; 4]> = open.filter_map(|server| Some((server.id, status(self, server)?))).collect();
        open.into_iter().for_each(|(server, code)| self.respond_with_status(context, server, code));
    }

    /// The call's own leg on `side`.
    pub(crate) fn leg(&self, side: MediaSide) -> Option<&Leg> {
        Some(self.leg_pairs.first()?.leg(side))
    }

    /// Whether the party on `side` is another call, as after an attended transfer.
    pub(crate) fn is_linked_to_other_call(&self, side: MediaSide) -> bool {
        self.leg(side).is_some_and(|leg| leg.flow.is_between_calls() && !leg.is_internal_media_endpoint())
    }

    /// The party on one side of an answered call.
    pub(crate) fn party_on_side(&self, side: MediaSide) -> Option<TrunkOrUser> {
        self.party_of_leg(self.leg(side)?)
    }

    fn party_of_leg(&self, leg: &Leg) -> Option<TrunkOrUser> {
        self.party_that_sent_invite(leg)
            .cloned()
            .or_else(|| self.resources.egress_target_of_attempt(leg.attempt).map(TrunkOrUser::from_attempt_target))
    }

    /// Adds the `User-Agent` or `Server` header.
    pub(crate) fn add_product_header(context: &NodeContextWithTime<'_>, builder: &mut MessageBuilder, name: Name) {
        if !context.settings.user_agent.is_empty() {
            builder.add(name, &context.settings.user_agent);
        }
    }
}

/// Whether a URI has the `sips:` scheme, which requires TLS.
pub(crate) fn is_sips(uri: &str) -> bool {
    uri.get(..5).is_some_and(|scheme| scheme.eq_ignore_ascii_case("sips:"))
}

/// Appends a number in hexadecimal, without leading zeros.
pub(crate) fn push_hex(effects: &mut String, number: u64) {
    effects.extend(hex(number).map(char::from));
}

/// Where responses to a request go (RFC 3261 §18.2.2, RFC 3581 §4).
pub(crate) fn response_flow(flow: &Flow, request: &Message) -> Flow {
    let mut to = *flow;
    if !flow.transport.is_reliable()
        && let Some(via) = request.top_via()
        && !via.params.has("rport")
    {
        to.remote.set_port(via.port.unwrap_or(5060));
    }
    to
}
