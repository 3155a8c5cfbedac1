//! A scripted user agent for one call, as caller or callee. It uses the switch's transaction and dialog state machines,
//! but none of its call logic.

mod client;
mod dispatch;
mod isup;
mod negotiation;
mod offers;
mod script;
mod server;

pub use offers::{PlannedOffer, SessionChange};
pub use script::{AgentScript, ScriptedFinalResponse, ScriptedProvisionalResponse};

use bytes::Bytes;
use primitives::clock::{Instant, Now};
use sip::dialog::Dialog;
use sip::sdp::MediaDirection;
use sip::transaction::{
    AnswerRetransmit, ClientInvite, ClientNonInvite, ReliableProvisional, ServerInvite, ServerNonInvite, Timers,
};
use sip::uri::Uri;
use sip::{Message, Method};
use std::net::SocketAddr;

/// What an agent has seen.
#[derive(Clone, Debug, Default)]
pub struct AgentObservations {
    /// Provisional responses to its INVITE, retransmissions included.
    pub provisionals: Vec<u16>,
    /// Final responses to its INVITE, each once.
    pub finals: Vec<u16>,
    /// 401s that it answered.
    pub challenges: u32,
    /// Number of final responses to the initial INVITE.
    pub setup_finals: u32,
    /// Final responses to its other requests.
    pub replies: Vec<(Method, u16)>,
    /// Requests within the dialog, and initial INVITEs, each once.
    pub requests: Vec<Method>,
    /// The requests within its dialogs.
    pub within: Vec<Message>,
    /// The last SDP.
    pub sdp: Option<Bytes>,
    /// Every message with ISUP, retransmissions included.
    pub isup: Vec<Message>,
    /// The last message received.
    pub last: Option<Message>,
    /// The last initial INVITE.
    pub invite: Option<Message>,
    /// The last final response to an INVITE of its own.
    pub answer: Option<Message>,
    /// To tags of provisional responses, each once.
    pub tags: Vec<String>,
    /// ACKs to a 2xx, retransmissions included.
    pub acks: u32,
    /// Those of them that belong to earlier calls, which have ended.
    pub acks_of_ended_calls: u32,
    /// Transfer progress from NOTIFYs: the status code, and whether the subscription ended.
    pub notified: Vec<(u16, bool)>,
    /// The agent has ended the call or learnt that it ended.
    pub ended: bool,
    /// The last CANCEL.
    pub cancel: Option<Message>,
    /// Requests that it challenged.
    pub asked: Vec<Method>,
    /// ACKs of a 2xx, each with its credentials if it had some.
    pub ack_credentials: Vec<Option<String>>,
    /// Its 2xx was never acknowledged, or its request never answered.
    pub timeouts: u32,
    /// The statuses of its failed [`PlannedOffer`]s, except each 491 that an offer of the switch explains.
    pub failed_offers: Vec<u16>,
    /// The SDP of an established call whose `o=` line does not follow the previous one (RFC 3264 §8).
    pub origin_faults: Vec<String>,
}

enum ClientTransactionMachine {
    Invite(ClientInvite),
    Other(ClientNonInvite),
}

struct ClientTransactionEntry {
    branch: String,
    method: Method,
    machine: ClientTransactionMachine,
    request: Message,
    ack: Option<Bytes>,
    /// The To tag of the accepted 2xx.
    tag: Option<String>,
    /// No final response has arrived.
    is_open: bool,
}

enum ServerTransactionMachine {
    Invite(ServerInvite),
    Other(ServerNonInvite),
}

struct ServerTransactionEntry {
    /// The source of the first transmission.
    from: SocketAddr,
    branch: String,
    method: Method,
    machine: ServerTransactionMachine,
    request: Message,
}

/// A scheduled action.
#[derive(Clone, Debug)]
pub(crate) enum ScheduledAgentAction {
    Ring(ScriptedProvisionalResponse),
    Answer(ScriptedFinalResponse),
    Hangup,
    Cancel,
    Brood,
}

/// A user agent.
pub struct Agent {
    /// Its address.
    pub address: SocketAddr,
    /// Used in its Call-ID and branches. Agents that share an address need distinct names.
    pub name: String,
    /// The agent's scripted behaviour.
    pub script: AgentScript,
    /// The agent's observations.
    pub seen: AgentObservations,
    /// The last SDP that it wrote.
    pub sent_sdp: Option<Bytes>,
    /// The direction of its last offer.
    direction: MediaDirection,
    /// The switch's address.
    pub(crate) peer: SocketAddr,
    timers: Timers,
    pub(crate) dialogs: Vec<Dialog>,
    clients: Vec<ClientTransactionEntry>,
    servers: Vec<ServerTransactionEntry>,
    answers: Vec<AnswerRetransmit>,
    reliable: Vec<ReliableProvisional>,
    plans: Vec<(Instant, ScheduledAgentAction)>,
    out: Vec<Bytes>,
    counter: u32,
    version: u32,
    /// The nonce that it expects.
    nonce: u32,
    cancelled: bool,
    /// The last SDP that the agent applied.
    heeded_sdp: Option<Bytes>,
    offers: offers::OfferQueue,
}

impl Agent {
    /// An agent that talks to the switch at `peer`.
    #[must_use]
    pub fn new(address: SocketAddr, peer: SocketAddr, script: AgentScript) -> Self {
        Self {
            address,
            name: address.ip().to_string(),
            script,
            seen: AgentObservations::default(),
            sent_sdp: None,
            direction: MediaDirection::of(true, true),
            peer,
            timers: Timers::default(),
            dialogs: Vec::new(),
            clients: Vec::new(),
            servers: Vec::new(),
            answers: Vec::new(),
            reliable: Vec::new(),
            plans: Vec::new(),
            out: Vec::new(),
            counter: 0,
            version: 0,
            nonce: 0,
            cancelled: false,
            heeded_sdp: None,
            offers: offers::OfferQueue::default(),
        }
    }

    /// Takes the outgoing messages with their destinations. Call it after every operation.
    pub fn drain(&mut self) -> Vec<(SocketAddr, Bytes)> {
        let out = std::mem::take(&mut self.out);
        out.into_iter().map(|bytes| (self.destination(&bytes), bytes)).collect()
    }

    /// A response goes to its request's source (RFC 3581), an in-dialog request to the remote target, and an initial
    /// request to the switch.
    fn destination(&self, bytes: &Bytes) -> SocketAddr {
        let Ok(message) = Message::parse(bytes.clone()) else { return self.peer };
        if !message.is_request() {
            let branch = message.top_via().map_or("", |via| via.branch());
            let method = message.method();
            let server = self.servers.iter().find(|server| server.branch == branch && server.method == method);
            return server.map_or(self.peer, |server| server.from);
        }
        let named = if message.to_tag().is_some() {
            Uri::parse(message.uri()).and_then(|uri| Some((uri.ip()?, uri.port)))
        } else {
            None
        };
        named.map_or(self.peer, |(ip, port)| SocketAddr::new(ip, port.unwrap_or(5060)))
    }

    /// Whether it has a confirmed dialog.
    #[must_use]
    pub fn is_talking(&self) -> bool {
        self.dialogs.iter().any(|dialog| !dialog.is_early()) && !self.seen.ended
    }

    /// Where it sends its audio. Of several 2xx to one INVITE only the first counts (RFC 3261 §13.2.2.4).
    #[must_use]
    pub fn media_target(&self) -> Option<SocketAddr> {
        let sdp = std::str::from_utf8(self.heeded_sdp.as_ref()?).ok()?;
        let word = |prefix: &str| sdp.lines().find_map(|line| line.strip_prefix(prefix)?.split(' ').next());
        Some(SocketAddr::new(word("c=IN IP4 ")?.parse().ok()?, word("m=audio ")?.parse().ok()?))
    }

    /// The agent's dialog as an escaped Replaces value (RFC 3891), for a Refer-To URI.
    ///
    /// # Panics
    /// Panics if the agent has no dialog.
    #[must_use]
    pub fn replaces(&self) -> String {
        let dialog = &self.dialogs[0];
        let (call, to, from) = (dialog.call_id().replace('@', "%40"), dialog.remote_tag(), dialog.local_tag());
        format!("{call}%3Bto-tag%3D{to}%3Bfrom-tag%3D{from}")
    }

    /// Like [`Self::replaces`], as the value of a Replaces or Join header.
    #[must_use]
    pub fn dialog_id(&self) -> String {
        self.replaces().replace("%3B", ";").replace("%3D", "=").replace("%40", "@")
    }

    /// Silently drops its call and all dialogs.
    pub fn forget(&mut self) {
        self.dialogs.clear();
        self.plans.clear();
        self.seen.ended = true;
    }

    /// Keeps only its first early dialog, like phones that do not support forking.
    pub fn forget_forks(&mut self) {
        self.dialogs.truncate(1);
    }

    fn later(&mut self, now: Now, plan: ScheduledAgentAction, after: std::time::Duration) {
        self.plans.push((now.mono + after, plan));
    }

    pub(crate) fn branch(&mut self) -> String {
        self.counter += 1;
        format!("z9hG4bK-agent-{}-{}", self.name, self.counter)
    }

    pub(crate) fn via(&self, branch: &str) -> String {
        format!("SIP/2.0/UDP {};branch={branch};rport", self.address)
    }

    pub(crate) fn contact(&self) -> String {
        match self.script.absent_at {
            Some(elsewhere) => format!("<sip:agent@{elsewhere}>"),
            None => format!("<sip:agent@{}>", self.address),
        }
    }
}
