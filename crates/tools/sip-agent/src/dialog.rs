//! Dialog state (RFC 3261 §12). A registration, or any other series of requests with one Call-ID, is kept the same way.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use crate::message::Message;
use crate::transport::Flow;

/// A number that is unique in the process, so that an agent never repeats the identifiers of an earlier one.
pub(crate) fn serial() -> u64 {
    static NEXT_ID: AtomicU64 = AtomicU64::new(1);
    NEXT_ID.fetch_add(1, Ordering::Relaxed)
}

/// Identifies a dialog by its local tag. Later dialogs have greater identifiers.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct DialogId(pub(crate) u64);

impl DialogId {
    /// The local tag.
    pub fn tag(self) -> String {
        format!("tag-{}", self.0)
    }

    pub(crate) fn from_tag(tag: &str) -> Option<Self> {
        tag.strip_prefix("tag-")?.parse().ok().map(Self)
    }
}

/// The progress of a call.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DialogState {
    /// Its INVITE has no final response, or it is not a call.
    Early,
    /// It is established.
    Confirmed,
    /// Its INVITE was rejected with this status.
    Failed(u16),
    /// A BYE was accepted by either party.
    Ended,
}

/// One party's state of a dialog.
#[derive(Clone, Debug)]
pub struct Dialog {
    /// The Call-ID.
    pub call_id: String,
    /// The progress of the call. A script may end it early; further requests in it then get 481.
    pub state: DialogState,
    /// The Request-URI of requests.
    pub target: String,
    /// The flow on which the dialog was established, or on which the other party last refreshed the target.
    pub flow: Flow,
    /// The other party's tag.
    pub remote_tag: Option<String>,
    /// The user part of the local Contact, if it differs from the endpoint's.
    pub user: Option<String>,
    /// The user name and password with which challenges are answered.
    pub credentials: Option<(String, String)>,
    /// When the latest request was first sent.
    pub sent: Instant,
    /// The responses to the latest request.
    pub responses: Vec<Message>,
    /// From and To of requests, with their tags.
    pub(crate) local: String,
    pub(crate) remote: String,
    pub(crate) local_cseq: u32,
    pub(crate) remote_cseq: u32,
    /// The received INVITE and UPDATE requests that have no final response, oldest first.
    pub(crate) unanswered: Vec<(Message, Flow)>,
}

impl Dialog {
    pub(crate) fn new(id: DialogId, call_id: String, local: &str, remote: &str, flow: Flow) -> Self {
        Self {
            call_id,
            state: DialogState::Early,
            target: String::new(),
            flow,
            remote_tag: None,
            user: None,
            credentials: None,
            sent: Instant::now(),
            responses: Vec::new(),
            local: format!("{local};tag={}", id.tag()),
            remote: remote.to_owned(),
            local_cseq: 0,
            remote_cseq: 0,
            unanswered: Vec::new(),
        }
    }

    /// The final response to the latest request.
    pub fn final_response(&self) -> Option<&Message> {
        self.responses.last().filter(|response| response.code >= Some(200))
    }

    pub(crate) fn refresh_target(&mut self, message: &Message) {
        if let Some(contact) = message.contact() {
            contact.clone_into(&mut self.target);
        }
    }

    /// Establishes the dialog from a 2xx to its INVITE (RFC 3261 §12.1.2).
    pub(crate) fn confirm(&mut self, answer: &Message, flow: Flow) {
        answer.header("To").clone_into(&mut self.remote);
        (self.state, self.flow, self.remote_tag) = (DialogState::Confirmed, flow, answer.to_tag.clone());
        self.refresh_target(answer);
    }

    pub(crate) fn target_address(&self) -> Option<SocketAddr> {
        self.target.rsplit('@').next()?.split(';').next()?.parse().ok()
    }

    /// Applies a received request, and returns 200 or the status that rejects it (RFC 3261 §12.2.2).
    pub(crate) fn admit(&mut self, request: &Message) -> u16 {
        match self.state {
            // Two BYEs may cross, and the subscription of a REFER outlives the call (RFC 5057).
            DialogState::Ended if matches!(&*request.method, "BYE" | "NOTIFY") => 200,
            DialogState::Ended | DialogState::Failed(_) => 481,
            DialogState::Early | DialogState::Confirmed if request.cseq < self.remote_cseq => 500,
            DialogState::Early | DialogState::Confirmed => {
                self.remote_cseq = request.cseq;
                if request.method == "BYE" {
                    self.state = DialogState::Ended;
                }
                200
            }
        }
    }
}
