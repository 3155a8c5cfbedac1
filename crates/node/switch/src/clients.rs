//! Requests that we originate outside any call: OPTIONS to gateways, REGISTER to carriers and INVITE to lookup servers.

use crate::contexts::Contexts;
use crate::outlet::Outlet;
use crate::transport::Sent;
use bytes::Bytes;
use parking_lot::Mutex;
use rustc_hash::FxHashMap;
use sip::transaction::{Action, ClientNonInvite};
use sip::{Flow, Message};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::mpsc;

/// The Via branch prefix of the requests that we send outside calls. No call's branch has it.
const PREFIX: &str = "z9hG4bKc-";
/// Maximum queued responses per request, for provisionals and retransmissions.
const RESPONSES: usize = 8;

/// The client transactions for requests outside calls.
pub(crate) struct Clients {
    /// The requests awaiting a response, by branch.
    waiting: Mutex<FxHashMap<Box<str>, mpsc::Sender<Message>>>,
    last: AtomicU64,
    pub(crate) outlet: Arc<Outlet>,
    contexts: Arc<Contexts>,
}

/// The error for a request outside a call that got no final response or could not be sent.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct NoAnswer;

impl Clients {
    /// Creates an instance with no pending requests.
    pub(crate) fn new(outlet: Arc<Outlet>, contexts: Arc<Contexts>) -> Self {
        Self { waiting: Mutex::default(), last: AtomicU64::new(0), outlet, contexts }
    }

    /// A branch that is unique within this process. `seed` makes it unguessable.
    pub(crate) fn branch(&self, seed: u64) -> String {
        format!("{PREFIX}{:x}-{seed:x}", self.last.fetch_add(1, Ordering::Relaxed))
    }

    /// Whether a response with this Via branch answers a request that we sent outside a call.
    pub(crate) fn is_ours(branch: &[u8]) -> bool {
        branch.starts_with(PREFIX.as_bytes())
    }

    /// Passes a response to its pending request; returns `false` if there is none.
    pub(crate) fn deliver(&self, message: Message) -> bool {
        let Some(via) = message.top_via() else { return false };
        let waiting = self.waiting.lock().get(via.branch()).cloned();
        waiting.is_some_and(|waiting| waiting.try_send(message).is_ok())
    }

    /// Receives the responses with this branch, until the returned guard is dropped.
    pub(crate) fn listen<'a>(&'a self, branch: &'a str) -> (mpsc::Receiver<Message>, Waiting<'a>) {
        let (sender, responses) = mpsc::channel(RESPONSES);
        self.waiting.lock().insert(branch.into(), sender);
        (responses, Waiting { clients: self, branch })
    }

    /// The SIP timers of this node.
    pub(crate) fn timers(&self) -> &sip::transaction::Timers {
        &self.contexts.settings().timers
    }

    /// Sends a request and waits for its final response, retransmitting by RFC 3261 §17.1.2.
    ///
    /// # Errors
    /// [`NoAnswer`].
    pub(crate) async fn request(&self, branch: &str, bytes: Bytes, to: Flow) -> Result<Message, NoAnswer> {
        let ((mut responses, _waiting), timers) = (self.listen(branch), self.timers());
        let mut transaction =
            ClientNonInvite::new(supervise::now().mono, bytes.clone(), to.transport.is_reliable(), timers);
        if self.outlet.send(bytes, &to) == Sent::Unreachable {
            return Err(NoAnswer);
        }
        loop {
            let pause = transaction.poll_timeout().map_or(Duration::ZERO, |at| at.since(supervise::now().mono));
            tokio::select! {
                response = responses.recv() => {
                    let Some(response) = response else { return Err(NoAnswer) };
                    let code = response.code().unwrap_or(0);
                    let _ = transaction.handle_response(supervise::now().mono, code);
                    if code >= 200 {
                        return Ok(response);
                    }
                }
                () = tokio::time::sleep(pause) => match transaction.handle_timeout(supervise::now().mono) {
                    Action::Send(again) => {
                        self.outlet.send(again, &to);
                    }
                    Action::Timeout | Action::Over => return Err(NoAnswer),
                    Action::Nothing | Action::Deliver | Action::SendAndDeliver(_) => {}
                },
            }
        }
    }
}

/// A guard that removes a request from the table of pending requests when the wait for its response ends, for any
/// reason.
pub(crate) struct Waiting<'a> {
    clients: &'a Clients,
    branch: &'a str,
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.clients.waiting.lock().remove(self.branch);
    }
}
