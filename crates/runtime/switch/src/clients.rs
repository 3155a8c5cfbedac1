//! Requests that we originate outside any call: OPTIONS to gateways, REGISTER to carriers, INVITE to lookup servers,
//! and NOTIFY and MESSAGE to phones.

use crate::contexts::CallContextFactory;
use crate::sip_sender::SipSender;
use crate::transport::SendOutcome;
use ::call::input::NextHop;
use bytes::Bytes;
use parking_lot::Mutex;
use placement::NodeId;
use rustc_hash::FxHashMap;
use sip::transaction::{ClientNonInvite, TransactionAction};
use sip::{Flow, Message, MessageBuilder, Method, Name};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

/// The Via branch prefix of the requests that we send outside calls. No call's branch has it.
const NON_CALL_BRANCH_PREFIX: &str = "z9hG4bKc-";
/// Maximum queued responses per request, for provisionals and retransmissions.
const MAX_QUEUED_RESPONSES_PER_REQUEST: usize = 8;

/// The client transactions for requests outside calls.
pub(crate) struct ClientTransactions {
    /// The requests awaiting a response, by branch.
    pending_requests: Mutex<FxHashMap<Box<str>, mpsc::Sender<Message>>>,
    last_branch_number: AtomicU64,
    pub(crate) sip_sender: Arc<SipSender>,
    contexts: Arc<CallContextFactory>,
}

/// The error for a request outside a call that got no final response or could not be sent.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct NoResponseError;

impl ClientTransactions {
    /// Creates an instance with no pending requests.
    pub(crate) fn new(sip_sender: Arc<SipSender>, contexts: Arc<CallContextFactory>) -> Self {
        Self { pending_requests: Mutex::default(), last_branch_number: AtomicU64::new(0), sip_sender, contexts }
    }

    /// A branch that is unique within this process. `seed` makes it unguessable.
    pub(crate) fn new_branch(&self, seed: u64) -> String {
        format!("{NON_CALL_BRANCH_PREFIX}{:x}-{seed:x}", self.last_branch_number.fetch_add(1, Ordering::Relaxed))
    }

    /// Like [`Self::new_branch`], for a request that may leave through another node, which then forwards the response.
    pub(crate) fn new_branch_with_node_id(&self) -> String {
        format!("{}.{:x}", self.new_branch(crate::random::seed()), self.sip_sender.cluster.own_node_id())
    }

    /// The node in a [`Self::new_branch_with_node_id`].
    pub(crate) fn node_in_branch(branch: &[u8]) -> Option<NodeId> {
        NodeId::from_str_radix(
            str::from_utf8(branch).ok()?.strip_prefix(NON_CALL_BRANCH_PREFIX)?.split_once('.')?.1,
            16,
        )
        .ok()
    }

    /// This node's `host:port` for the peer of a flow, which may use another node's socket.
    pub(crate) fn advertised_address(&self, flow: &Flow) -> String {
        let SipSender { locals, cluster, .. } = &*self.sip_sender;
        let own =
            if cluster.uses_remote_socket(flow) { locals.pick_listener(flow.transport, flow.remote) } else { None };
        locals.advertised_address(&Flow { local: own.map_or(flow.local, |own| own.bound), ..*flow }).into_owned()
    }

    /// Sends a request to each registered contact, and yields their final statuses, or `None` on timeout. `finish` adds
    /// From, To, Call-ID and the content, given the flow and [`Self::advertised_address`].
    pub(crate) fn send_to_each_contact(
        self: &Arc<Self>,
        method: Method,
        hops: &[NextHop],
        finish: impl Fn(MessageBuilder, &Flow, &str) -> Bytes,
    ) -> JoinSet<Option<u16>> {
        let mut forks = JoinSet::new();
        for hop in hops {
            let local = self.sip_sender.locals.pick_listener(hop.transport, hop.remote);
            let flow = hop.flow.or(local.map(|local| Flow::new(hop.transport, local.bound, hop.remote)));
            let Some((flow, uri)) = flow.zip(hop.uri.as_deref()) else { continue };
            let clients = Arc::clone(self);
            let host = self.advertised_address(&flow);
            let branch = self.new_branch_with_node_id();
            let via = format!("SIP/2.0/{} {host};branch={branch};rport", flow.transport.via_token());
            let mut request = MessageBuilder::request(method, uri).header(Name::Via, via).header(Name::MaxForwards, 70);
            hop.route.iter().for_each(|route| request.add(Name::Route, route));
            request.add_cseq(1, method.token());
            let bytes = finish(request, &flow, &host);
            let timeout = self.contexts.settings().max_wait;
            forks.spawn(async move {
                tokio::time::timeout(timeout, clients.send_request(&branch, bytes, flow)).await.ok()?.ok()?.code()
            });
        }
        forks
    }

    /// Whether a response with this Via branch answers a request that we sent outside a call.
    pub(crate) fn is_own_branch(branch: &[u8]) -> bool {
        branch.starts_with(NON_CALL_BRANCH_PREFIX.as_bytes())
    }

    /// Passes a response to its pending request; returns `false` if there is none.
    pub(crate) fn deliver_response(&self, message: Message) -> bool {
        let Some(via) = message.top_via() else { return false };
        let waiting = self.pending_requests.lock().get(via.branch()).cloned();
        waiting.is_some_and(|waiting| waiting.try_send(message).is_ok())
    }

    /// Receives the responses with this branch, until the returned guard is dropped.
    pub(crate) fn listen_for_responses<'a>(
        &'a self,
        branch: &'a str,
    ) -> (mpsc::Receiver<Message>, PendingRequestGuard<'a>) {
        let (sender, responses) = mpsc::channel(MAX_QUEUED_RESPONSES_PER_REQUEST);
        self.pending_requests.lock().insert(branch.into(), sender);
        (responses, PendingRequestGuard { clients: self, branch })
    }

    /// The SIP timers of this node.
    pub(crate) fn timers(&self) -> &sip::transaction::Timers {
        &self.contexts.settings().timers
    }

    /// Sends a request and waits for its final response, retransmitting by RFC 3261 §17.1.2.
    ///
    /// # Errors
    /// [`NoResponseError`].
    pub(crate) async fn send_request(&self, branch: &str, bytes: Bytes, to: Flow) -> Result<Message, NoResponseError> {
        let (mut responses, _waiting) = self.listen_for_responses(branch);
        let timers = self.timers();
        let mut transaction =
            ClientNonInvite::new(supervise::now().mono, bytes.clone(), to.transport.is_reliable(), timers);
        if self.sip_sender.send_message(bytes, &to) == SendOutcome::Unreachable {
            return Err(NoResponseError);
        }
        loop {
            let pause = transaction.poll_timeout().map_or(Duration::ZERO, |at| at.since(supervise::now().mono));
            tokio::select! {
                response = responses.recv() => {
                    let Some(response) = response else { return Err(NoResponseError) };
                    let code = response.code().unwrap_or(0);
                    let _ = transaction.handle_response(supervise::now().mono, code);
                    if code >= 200 {
                        return Ok(response);
                    }
                }
                () = tokio::time::sleep(pause) => match transaction.handle_timeout(supervise::now().mono) {
                    TransactionAction::Send(again) => {
                        self.sip_sender.send_message(again, &to);
                    }
                    TransactionAction::Timeout | TransactionAction::Over => return Err(NoResponseError),
                    TransactionAction::Nothing | TransactionAction::Deliver | TransactionAction::SendAndDeliver(_) => {}
                },
            }
        }
    }
}

/// A guard that removes a request from the table of pending requests when the wait for its response ends, for any
/// reason.
pub(crate) struct PendingRequestGuard<'a> {
    clients: &'a ClientTransactions,
    branch: &'a str,
}

impl Drop for PendingRequestGuard<'_> {
    fn drop(&mut self) {
        self.clients.pending_requests.lock().remove(self.branch);
    }
}
