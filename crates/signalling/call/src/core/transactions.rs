//! A call's SIP transactions: matching of messages, retransmissions and timeouts. Makes no call control decisions; it
//! only reports events to the state machine.

use crate::context::NodeContextWithTime;
use crate::core::attempt::AbandonedAttempt;
use crate::core::credentials::OutgoingDigestState;
use crate::core::large_requests::{self, RequestTransportHistory};
use crate::effect::{Effect, MediaSide};
use crate::identity::source::TrunkOrUser;
use bytes::Bytes;
use primitives::clock::Instant;
use rustc_hash::FxHasher;
use sip::transaction::{
    AnswerRetransmit, ClientInvite, ClientNonInvite, ServerInvite, ServerNonInvite, Timers, TransactionAction,
};
use sip::{Flow, Message, Method, OutgoingMessageSummary, SentRequest, status};
use smallvec::SmallVec;
use std::collections::VecDeque;
use std::hash::{Hash as _, Hasher as _};
use std::sync::Arc;
use std::time::Duration;

/// A server transaction.
#[derive(Clone, Debug)]
pub(crate) struct ServerTransaction {
    /// The transaction's ID, unique within the call.
    pub(crate) id: u32,
    key: u64,
    pub(crate) method: Method,
    /// The leg that the request arrived on.
    pub(crate) side: MediaSide,
    /// Where responses go.
    pub(crate) to: Flow,
    /// The request, kept until its final response is built.
    pub(crate) request: Option<Arc<Message>>,
    machine: TransactionStateMachine<ServerInvite, ServerNonInvite>,
    /// A summary of the last response sent, which accompanies its send effects.
    pub(crate) summary: OutgoingMessageSummary,
    /// A failure response is still waiting for its ACK.
    awaits_failure_ack: bool,
    has_responded: bool,
}

/// The state machine of an INVITE transaction, or of any other (RFC 3261 §17).
#[derive(Clone, Debug)]
enum TransactionStateMachine<I, O> {
    Invite(I),
    Other(O),
}

/// Calls a method that both kinds of [`TransactionStateMachine`] have.
macro_rules! either {
    ($machine:expr, $($call:tt)+) => {
        match $machine {
            TransactionStateMachine::Invite(machine) => machine.$($call)+,
            TransactionStateMachine::Other(machine) => machine.$($call)+,
        }
    };
}

impl ServerTransaction {
    /// Creates the transaction for a new request.
    pub(crate) fn new(id: u32, side: MediaSide, to: Flow, request: Arc<Message>, timers: &Timers) -> Self {
        let method = request.method();
        let reliable = to.transport.is_reliable();
        let machine = if method == Method::Invite {
            TransactionStateMachine::Invite(ServerInvite::new(reliable, timers))
        } else {
            TransactionStateMachine::Other(ServerNonInvite::new(reliable, timers))
        };
        let key = key_of(&request);
        let summary = OutgoingMessageSummary::response(method, status::TRYING, b"");
        Self {
            id,
            key,
            method,
            side,
            to,
            request: Some(request),
            machine,
            summary,
            awaits_failure_ack: false,
            has_responded: false,
        }
    }

    /// Handles a retransmission of the request, or the ACK of its failure response.
    pub(crate) fn handle_request(&mut self, now: Instant, method: Method) -> TransactionAction {
        match &mut self.machine {
            TransactionStateMachine::Invite(machine) => {
                self.awaits_failure_ack &= method != Method::Ack;
                machine.handle_request(now, method)
            }
            TransactionStateMachine::Other(machine) => machine.handle_request(),
        }
    }

    /// Sends a response, if the transaction's state allows it.
    pub(crate) fn send_response(&mut self, now: Instant, code: u16, bytes: Bytes) -> TransactionAction {
        if code >= 200 {
            self.request = None;
        }
        let summary = OutgoingMessageSummary::response(self.method, code, &bytes);
        let action = either!(&mut self.machine, respond(now, code, bytes));
        if matches!(action, TransactionAction::Send(_)) {
            self.awaits_failure_ack |= code >= 300 && self.method == Method::Invite;
            self.summary = summary;
            self.has_responded = true;
        }
        action
    }

    /// The retransmission of the 2xx that has just been sent, if the request is an INVITE.
    pub(crate) fn create_2xx_retransmission(
        &self,
        context: &NodeContextWithTime<'_>,
        bytes: Bytes,
        cseq: u32,
        late_offer_transaction: Option<u32>,
    ) -> Option<UnackedAnswer> {
        let Self { method: Method::Invite, side, summary, to, .. } = *self else { return None };
        let machine = AnswerRetransmit::new(context.now.mono, bytes, cseq, &context.settings.timers);
        Some(UnackedAnswer { side, summary, to, machine, late_offer_transaction })
    }

    /// Whether any response was sent.
    pub(crate) const fn has_responded(&self) -> bool {
        self.has_responded
    }

    /// Whether no final response was sent.
    pub(crate) fn awaits_final_response(&self) -> bool {
        match &self.machine {
            TransactionStateMachine::Invite(machine) => machine.is_proceeding(),
            TransactionStateMachine::Other(machine) => machine.is_open(),
        }
    }

    /// Whether dropping the transaction now could leave the peer waiting.
    pub(crate) fn is_unfinished(&self) -> bool {
        self.awaits_final_response() || self.awaits_failure_ack
    }

    fn handle_timeout(&mut self, now: Instant) -> TransactionAction {
        let action = either!(&mut self.machine, handle_timeout(now));
        self.awaits_failure_ack &= !matches!(action, TransactionAction::Timeout | TransactionAction::Over);
        action
    }
}

/// The purpose of an outgoing request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum RequestPurpose {
    /// The INVITE, or the out-of-dialog MESSAGE, of the current attempt.
    Setup,
    /// An INVITE that the call has given up on. A 2xx to it gets ACK and BYE.
    Abandoned,
    /// A request whose outcome is ignored: CANCEL, BYE or our own PRACK.
    FireAndForget,
    /// A request forwarded from the other leg.
    Bridge {
        /// The server transaction that the response is forwarded to.
        server: u32,
    },
    /// Our own session refresh (RFC 4028) on this leg.
    Refresh(MediaSide),
    /// NOTIFY of a transfer's progress.
    Notify,
    /// An INFO with a digit from the media engine.
    Digit,
    /// A request to an external recorder. The call's states never see its result.
    Siprec,
    /// A request that checks whether the caller is still waiting for the call to be answered.
    StillWaits,
    /// The re-INVITE that sends this leg its new peer's SDP after a transfer.
    AfterTransfer(MediaSide),
    /// The re-INVITE that moves this leg to the node that has taken the call over.
    AfterTakeover(MediaSide),
    /// A re-INVITE of a media restart, whose party may have audio without it.
    MediaRestart,
}

impl RequestPurpose {
    /// Whether the request belongs to an answered call's dialogs, so that its result is irrelevant once the call ends.
    pub(crate) const fn is_in_answered_dialog(self) -> bool {
        matches!(
            self,
            Self::Bridge { .. }
                | Self::Refresh(_)
                | Self::AfterTransfer(_)
                | Self::AfterTakeover(_)
                | Self::MediaRestart
        )
    }
}

/// The cancellation state of an INVITE.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum CancelState {
    /// Cancellation was not requested.
    No,
    /// Requested, but waiting for the first provisional response (RFC 3261 §9.1).
    Wanted,
    /// CANCEL was sent.
    Sent,
}

/// The ACK of a 2xx, resent for each retransmission of that 2xx.
#[derive(Clone, Debug)]
pub(crate) struct SentAck {
    pub(crate) tag: Box<str>,
    pub(crate) ack: Bytes,
    pub(crate) summary: OutgoingMessageSummary,
    pub(crate) to: Flow,
    /// The number of 2xx retransmissions received.
    pub(crate) retransmissions: u8,
}

/// The state of resending one unanswered request over alternative flows (`core/recovery.rs`). Kept until the first
/// response.
#[derive(Clone, Debug)]
pub(crate) struct FlowRecovery {
    /// The request's recipient, if it can be found by its registration.
    pub(crate) party: Option<TrunkOrUser>,
    /// Flows that were not tried yet, best first.
    pub(crate) fallbacks: SmallVec<[Flow; 1]>,
    /// Flows that were tried, starting with the one that the leg was using.
    pub(crate) tried: SmallVec<[Flow; 1]>,
    pub(crate) began: Instant,
    /// When the transaction times out.
    pub(crate) until: Instant,
    /// When the request is next resent over its alternative flows.
    pub(crate) due: Instant,
    /// When the current search for a new registration by the recipient expires.
    pub(crate) searches_until: Instant,
}

impl FlowRecovery {
    pub(crate) fn take_next_fallback_flow(&mut self) -> Option<Flow> {
        let flow = (!self.fallbacks.is_empty()).then(|| self.fallbacks.remove(0))?;
        self.tried.push(flow);
        Some(flow)
    }
}

/// A client transaction.
#[derive(Clone, Debug)]
pub(crate) struct ClientTransaction {
    /// The transaction's ID, unique within the call. It also identifies the transaction's send effects.
    pub(crate) id: u32,
    /// The branch suffix: the transaction's own number or, for a CANCEL, that of its INVITE.
    pub(crate) branch: u32,
    pub(crate) method: Method,
    pub(crate) purpose: RequestPurpose,
    /// The leg that the request was sent on.
    pub(crate) side: MediaSide,
    pub(crate) to: Flow,
    pub(crate) transports: RequestTransportHistory,
    /// The attempt that the request belongs to.
    pub(crate) attempt: u32,
    /// Summary of the request.
    pub(crate) summary: OutgoingMessageSummary,
    /// The request, if it is an INVITE. Kept for creating dialogs.
    pub(crate) request: Option<SentRequest>,
    /// The To tag of the accepted 2xx.
    pub(crate) accepted_to_tag: Option<Box<str>>,
    pub(crate) sent_acks: SmallVec<[SentAck; 1]>,
    pub(crate) cancelling: CancelState,
    /// The Reason header values for the CANCEL, one per line.
    pub(crate) reason: Option<Box<str>>,
    /// The request went to a registered contact, which may be behind NAT.
    pub(crate) is_to_registered_contact: bool,
    /// The INVITE went to a SIP-I trunk, so the BYE for an unwanted answer needs a REL.
    pub(crate) is_sip_i: bool,
    /// Credentials for answering challenges; `None` if we have no password.
    pub(crate) credentials: Option<Box<OutgoingDigestState>>,
    /// Alternative flows to the recipient, kept until the first response.
    pub(crate) recovery: Option<Box<FlowRecovery>>,
    /// For an abandoned INVITE to a carrier that charges us: its attempt, kept unless it fails, so that a late
    /// answer still gets a CDR.
    pub(crate) abandoned: Option<Box<AbandonedAttempt>>,
    machine: TransactionStateMachine<ClientInvite, ClientNonInvite>,
    is_answered: bool,
    has_extended_timeout: bool,
}

impl ClientTransaction {
    /// Creates the transaction for a request that is sent now.
    pub(crate) fn new(
        context: &NodeContextWithTime<'_>,
        id: u32,
        method: Method,
        side: MediaSide,
        to: Flow,
        bytes: Bytes,
    ) -> Self {
        let now = context.now.mono;
        let is_reliable = to.transport.is_reliable();
        let timers = &context.settings.timers;
        let summary = OutgoingMessageSummary::request(method, &bytes);
        let (request, machine) = if method == Method::Invite {
            (
                SentRequest::of(bytes.clone()),
                TransactionStateMachine::Invite(ClientInvite::new(now, bytes, is_reliable, timers)),
            )
        } else {
            (None, TransactionStateMachine::Other(ClientNonInvite::new(now, bytes, is_reliable, timers)))
        };
        Self {
            id,
            branch: id,
            method,
            purpose: RequestPurpose::FireAndForget,
            side,
            to,
            transports: RequestTransportHistory::default(),
            attempt: 0,
            summary,
            request,
            accepted_to_tag: None,
            sent_acks: SmallVec::new(),
            cancelling: CancelState::No,
            reason: None,
            is_to_registered_contact: false,
            is_sip_i: false,
            credentials: None,
            recovery: None,
            abandoned: None,
            machine,
            is_answered: false,
            has_extended_timeout: false,
        }
    }

    /// Whether this is a pending re-INVITE. The INVITE of a transfer or to a recorder belongs to another dialog.
    pub(crate) fn is_pending_reinvite(&self) -> bool {
        let is_apart =
            matches!(self.purpose, RequestPurpose::Abandoned | RequestPurpose::Setup | RequestPurpose::Siprec);
        self.method == Method::Invite && !is_apart && self.awaits_final_response()
    }

    /// Shortens the timeout of a forwarded request. Its originator has the same timeout as we do and would then end its
    /// dialog (RFC 3261 §12.2.1.2), so our failure response must arrive earlier.
    pub(crate) fn shorten_timeout(&mut self, timers: &Timers) {
        match &mut self.machine {
            TransactionStateMachine::Invite(_) => {}
            TransactionStateMachine::Other(machine) => machine.hurry(timers.t2()),
        }
    }

    /// Extends the transaction timeout beyond that of RFC 3261 §17.1, unless it has been extended before.
    pub(crate) fn extend_timeout(&mut self, by: Duration) {
        if self.has_extended_timeout || by.is_zero() {
            return;
        }
        self.has_extended_timeout = true;
        either!(&mut self.machine, prolong(by))
    }

    /// Whether this is a BYE without a final response.
    pub(crate) fn is_unanswered_bye(&self) -> bool {
        self.method == Method::Bye && self.awaits_final_response()
    }

    /// Returns the sent request if it can be repeated, with credentials or over UDP, without involving the state
    /// machine. That excludes the setup INVITE, whose failures call setup handles, and abandoned requests. A CANCEL is
    /// never resubmitted (RFC 3261 §22.1).
    pub(crate) fn repeatable_request(&self) -> Option<Bytes> {
        let is_setup = self.purpose == RequestPurpose::Setup && self.method == Method::Invite;
        let apart = is_setup || self.purpose == RequestPurpose::Abandoned || self.method == Method::Cancel;
        if apart || self.cancelling != CancelState::No {
            return None;
        }
        self.sent_request()
    }

    /// The serialised request, while it may still need retransmission.
    pub(crate) fn sent_request(&self) -> Option<Bytes> {
        match &self.machine {
            TransactionStateMachine::Invite(_) => self.request.as_ref().map(|request| request.bytes().clone()),
            TransactionStateMachine::Other(machine) => machine.request().cloned(),
        }
    }

    pub(crate) fn handle_response(&mut self, now: Instant, response: &Message) -> TransactionAction {
        let code = response.code().unwrap_or(0);
        self.is_answered |= code >= 200;
        match &mut self.machine {
            TransactionStateMachine::Invite(machine) => machine.handle_response(now, response),
            TransactionStateMachine::Other(machine) => machine.handle_response(now, code),
        }
    }

    /// Summary of the ACK for a failure response, which carries the INVITE's credentials.
    pub(crate) const fn failure_ack_summary(&self) -> OutgoingMessageSummary {
        OutgoingMessageSummary { method: Method::Ack, is_within: false, ..self.summary }
    }

    /// Builds the CANCEL, if it may be sent now.
    pub(crate) fn build_cancel(&mut self, now: Instant) -> Option<Bytes> {
        match &mut self.machine {
            TransactionStateMachine::Invite(machine) => machine.cancel(now, self.reason.as_deref()),
            TransactionStateMachine::Other(_) => None,
        }
    }

    /// Whether no response has been received.
    pub(crate) fn is_calling(&self) -> bool {
        match &self.machine {
            TransactionStateMachine::Invite(machine) => machine.is_calling(),
            TransactionStateMachine::Other(machine) => !machine.is_answered(),
        }
    }

    /// Ends the transaction after a transport failure.
    pub(crate) fn end_after_transport_failure(&mut self) {
        self.is_answered = true;
        self.recovery = None;
        either!(&mut self.machine, abandon())
    }

    /// Whether the final response is still outstanding.
    pub(crate) fn awaits_final_response(&self) -> bool {
        !self.is_answered && !self.is_over()
    }

    fn poll_timeout(&self) -> Option<Instant> {
        let own = either!(&self.machine, poll_timeout());
        own.into_iter().chain(self.recovery.as_ref().map(|recovery| recovery.due)).min()
    }

    pub(crate) fn is_over(&self) -> bool {
        either!(&self.machine, is_over())
    }
}

/// Our 2xx to an INVITE, retransmitted until its ACK arrives.
#[derive(Clone, Debug)]
pub(crate) struct UnackedAnswer {
    pub(crate) side: MediaSide,
    pub(crate) summary: OutgoingMessageSummary,
    pub(crate) to: Flow,
    pub(crate) machine: AnswerRetransmit,
    /// For a late offer: the ID of our INVITE transaction on the other leg. Its ACK must wait for the ACK of this 2xx,
    /// which carries the SDP answer.
    pub(crate) late_offer_transaction: Option<u32>,
}

/// All transactions of a call.
#[derive(Clone, Debug, Default)]
pub(crate) struct Transactions {
    pub(crate) servers: SmallVec<[Box<ServerTransaction>; 2]>,
    pub(crate) clients: SmallVec<[Box<ClientTransaction>; 2]>,
    pub(crate) answers: SmallVec<[Box<UnackedAnswer>; 1]>,
}

impl Transactions {
    /// The server transaction of this `method` to which a request belongs or, as an ACK or CANCEL, refers.
    pub(crate) fn find_server_for_request(
        &mut self,
        request: &Message,
        method: Method,
    ) -> Option<&mut ServerTransaction> {
        let key = key_of(request);
        self.servers.iter_mut().find(|server| server.key == key && server.method == method).map(|server| &mut **server)
    }

    pub(crate) fn server_by_id(&mut self, id: u32) -> Option<&mut ServerTransaction> {
        self.servers.iter_mut().find(|server| server.id == id).map(|server| &mut **server)
    }

    pub(crate) fn client_by_id(&mut self, id: u32) -> Option<&mut ClientTransaction> {
        self.clients.iter_mut().find(|client| client.id == id).map(|client| &mut **client)
    }

    /// Our 2xx to the party on `side`, while it waits for its ACK.
    pub(crate) fn unacknowledged_answer(&self, side: MediaSide) -> Option<&UnackedAnswer> {
        self.answers.iter().find(|answer| answer.side == side && !answer.machine.is_over()).map(|answer| &**answer)
    }

    /// Saves memory once the INVITE of transaction `client` is answered, by keeping only the parts of it that are
    /// needed if another fork answers too. An INVITE with credentials is kept whole, because each ACK repeats them.
    /// So is one that went over two transports, whose second copy may need a CANCEL.
    pub(crate) fn shrink_answered_invite(&mut self, client: u32) {
        let Some(client) =
            self.client_by_id(client).filter(|client| client.credentials.is_none() && !client.transports.is_doubled)
        else {
            return;
        };
        client.request = client.request.as_ref().map(SentRequest::condensed);
    }

    /// The client transaction that a response belongs to. The two copies of a large request may each have one.
    pub(crate) fn find_client_by_branch(&mut self, branch: u32, response: &Message) -> Option<&mut ClientTransaction> {
        let method = response.method();
        let mut found = self.clients.iter_mut().filter(|client| client.branch == branch && client.method == method);
        let first = found.next()?;
        let is_tcp =
            |client: &ClientTransaction| client.transports.has_settled_on_tcp() || client.to.transport.is_reliable();
        Some(&mut **found.find(|second| is_tcp(second) == large_requests::is_over_tcp(response)).unwrap_or(first))
    }

    /// Resends a request with a new branch but the same transaction ID, so the code waiting for the response is
    /// unaffected. The old INVITE transaction is kept under the ID `replaced_id`, to acknowledge retransmissions of its
    /// failure response.
    pub(crate) fn resend_with_new_branch(
        &mut self,
        context: &NodeContextWithTime<'_>,
        id: u32,
        (branch, replaced_id): (u32, u32),
        bytes: Bytes,
    ) {
        let Some(former) = self.client_by_id(id) else { return };
        let method = former.method;
        let side = former.side;
        let to = former.to;
        let next = ClientTransaction::new(context, id, method, side, to, bytes);
        let credentials = former.credentials.take();
        let purpose = former.purpose;
        let attempt = former.attempt;
        let is_to_registered_contact = former.is_to_registered_contact;
        let summary = OutgoingMessageSummary { is_within: former.summary.is_within, ..next.summary.proving(true) };
        let next =
            ClientTransaction { branch, purpose, attempt, summary, is_to_registered_contact, credentials, ..next };
        let former = std::mem::replace(former, next);
        if method == Method::Invite {
            self.clients.push(Box::new(ClientTransaction {
                id: replaced_id,
                purpose: RequestPurpose::FireAndForget,
                ..former
            }));
        }
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        let servers = self.servers.iter().filter_map(|server| either!(&server.machine, poll_timeout()));
        let clients = self.clients.iter().filter_map(|client| client.poll_timeout());
        let answers = self.answers.iter().filter_map(|answer| answer.machine.poll_timeout());
        servers.chain(clients).chain(answers).min()
    }

    /// Processes the expired timers of all transactions. Returns the client transactions that have timed out, and the
    /// sides that have never acknowledged our 2xx.
    pub(crate) fn handle_timeout(
        &mut self,
        now: Instant,
        effects: &mut VecDeque<Effect>,
    ) -> (Vec<u32>, Vec<MediaSide>) {
        let has_expired = |effects: &mut VecDeque<Effect>, action, summary, to, mark| {
            let TransactionAction::Send(bytes) = action else { return action == TransactionAction::Timeout };
            effects.push_back(Effect::Send { bytes, to, mark, outline: summary });
            false
        };
        let mut silent = Vec::new();
        let mut sides = Vec::new();
        for it in &mut self.servers {
            has_expired(effects, it.handle_timeout(now), it.summary, it.to, 0);
        }
        for it in &mut self.clients {
            let action = either!(&mut it.machine, handle_timeout(now));
            let tries_tcp =
                matches!(action, TransactionAction::Send(_)) && it.transports.note_udp_retransmission(&it.to);
            silent.extend(has_expired(effects, action, it.summary, it.to, it.id).then_some(it.id));
            if tries_tcp {
                effects.extend(
                    it.sent_request().map(|request| large_requests::tcp_copy(it.summary, &request, it.to, it.id)),
                );
            }
        }
        for it in &mut self.answers {
            sides.extend(has_expired(effects, it.machine.handle_timeout(now), it.summary, it.to, 0).then_some(it.side));
        }
        (silent, sides)
    }

    /// Removes terminated transactions.
    pub(crate) fn remove_terminated(&mut self) {
        self.servers.retain(|server| !either!(&server.machine, is_over()));
        self.clients.retain(|client| !client.is_over());
        self.answers.retain(|answer| !answer.machine.is_over());
    }

    /// Drops the non-INVITE client transactions of an ended call, keeping only the transactions that answer
    /// retransmissions.
    pub(crate) fn drop_non_invite_clients(&mut self) {
        self.clients.retain(|client| matches!(client.machine, TransactionStateMachine::Invite(_)));
        self.free_unused_capacity();
    }

    /// Frees the unused capacity of the transaction lists.
    pub(crate) fn free_unused_capacity(&mut self) {
        self.servers.shrink_to_fit();
        self.clients.shrink_to_fit();
        self.answers.shrink_to_fit();
    }

    /// Whether there are no transactions.
    pub(crate) fn is_empty(&self) -> bool {
        self.servers.is_empty() && self.clients.is_empty() && self.answers.is_empty()
    }

    /// Whether any transaction, client or server, is still unfinished.
    pub(crate) fn has_unfinished(&self) -> bool {
        self.servers.iter().any(|server| server.is_unfinished())
            || self.clients.iter().any(|client| client.awaits_final_response())
            || self.answers.iter().any(|answer| !answer.machine.is_over())
    }

    /// Like [`Self::has_unfinished`], without the INVITEs that the call has given up on.
    pub(crate) fn has_unfinished_except_abandoned(&self) -> bool {
        self.servers.iter().any(|server| server.is_unfinished())
            || self
                .clients
                .iter()
                .any(|client| client.awaits_final_response() && client.purpose != RequestPurpose::Abandoned)
            || self.answers.iter().any(|answer| !answer.machine.is_over())
    }
}

/// The key that identifies a server transaction (RFC 3261 §17.2.3): branch, sent-by and, for older peers, the CSeq
/// number.
///
/// A hash is enough because only messages of the same call are compared.
fn key_of(request: &Message) -> u64 {
    let mut hasher = FxHasher::default();
    if let Some(via) = request.top_via() {
        via.branch().hash(&mut hasher);
        via.host.hash(&mut hasher);
        via.port.hash(&mut hasher);
    }
    request.cseq().map(|cseq| cseq.number).hash(&mut hasher);
    hasher.finish()
}
