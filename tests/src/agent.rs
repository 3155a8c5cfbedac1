//! A user agent with many calls on one socket: it places calls at any node, answers all that come, and speaks within a
//! dialog through whichever node a test names.
//!
//! It answers at once, and no audio flows. It retransmits a request until the test stops waiting for the response.

mod echo;
mod pacer;

pub use echo::LatencyProbe;
pub use pacer::{InviteLatencies, Pacer};
pub use sip_agent::digest;

use crate::Lab;
use sip_agent::{DialogId, DialogState, Endpoint, Flow, Message, Script, UserAgent, sdp};
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

/// The number that calls come from.
pub(crate) const CALLER: &str = "+442071230000";
/// How long a request other than an INVITE may take.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(4);
/// How soon a call is hung up once more.
const HANGUP_RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// The last line of the SDP of a call that is on hold (RFC 3264 §8.4).
const HOLD_ATTRIBUTE: &str = "a=inactive\r\n";

/// A user agent. It falls silent when it is dropped.
pub struct Agent(UserAgent<Calls>);

/// The results of calls that were offered together.
#[derive(Clone, Debug, Default)]
pub struct CallResults {
    /// Call-IDs of those that were answered.
    pub answered: Vec<String>,
    /// The number of calls per rejection status.
    pub refused: BTreeMap<u16, usize>,
    /// How many got no final answer.
    pub open: usize,
}

impl Agent {
    /// Listens at host number `host`.
    pub fn bind(lab: &Lab, host: u8, port: u16) -> Self {
        let mut endpoint = endpoint(lab, host, port, "agent");
        // Tests name a call by its Call-ID, whichever node has answered it.
        endpoint.keeps_last_fork = true;
        Self(UserAgent::start(endpoint, Calls::default()))
    }

    /// Sends an INVITE to a node; its Call-ID.
    pub fn call(&self, node: &str, called: &str) -> String {
        self.place(node, called, "")
    }

    /// The same for a call that is on hold. No audio flows in any, and after a minute a node ends those in which some
    /// should.
    pub fn call_on_hold(&self, node: &str, called: &str) -> String {
        self.place(node, called, HOLD_ATTRIBUTE)
    }

    fn place(&self, node: &str, called: &str, direction: &str) -> String {
        self.0.with(|endpoint, calls| {
            let id = endpoint.call(CALLER, called, udp(node), &(silent_sdp(endpoint) + direction));
            calls.dialogs.insert(endpoint[id].call_id.clone(), id);
            endpoint[id].call_id.clone()
        })
    }

    /// Waits until each of these calls has its final answer, at most for `limit`.
    pub fn settle(&self, calls: Vec<String>, limit: Duration) -> CallResults {
        let ids: Vec<DialogId> = calls.iter().map(|call| self.dialog(call)).collect();
        self.0.wait(limit, |endpoint, _| ids.iter().all(|id| endpoint[*id].state != DialogState::Early));
        let mut offered = CallResults::default();
        for (call, id) in calls.into_iter().zip(ids) {
            self.0.with(|endpoint, _| match endpoint[id].state {
                DialogState::Failed(code) => *offered.refused.entry(code).or_default() += 1,
                DialogState::Confirmed | DialogState::Ended => offered.answered.push(call),
                DialogState::Early => {
                    endpoint.stop_retransmitting(id);
                    offered.open += 1;
                }
            });
        }
        offered
    }

    /// Places one call and waits for its final answer: the Call-ID, or the code of the refusal, 0 for none.
    ///
    /// # Errors
    /// The call was not answered.
    pub fn dial(&self, node: &str, called: &str, limit: Duration) -> Result<String, u16> {
        let mut offered = self.settle(vec![self.call(node, called)], limit);
        let refusal = offered.refused.keys().next().copied().unwrap_or(0);
        offered.answered.pop().ok_or(refusal)
    }

    /// Sends BYE for a call to a node; does not wait.
    pub fn hang_up(&self, call: &str, node: &str) {
        self.request(call, "BYE", "", Some(node));
    }

    /// The same without retransmissions.
    pub fn hang_up_once(&self, call: &str, node: &str) {
        let id = self.request(call, "BYE", "", Some(node));
        self.0.with(|endpoint, _| endpoint.stop_retransmitting(id));
    }

    /// Hangs up every call that is up, each through the node that it came by last, and again while its BYE is not
    /// answered: that node may die meanwhile. Whether all have ended within `limit`.
    pub fn hang_up_all(&self, limit: Duration) -> bool {
        let deadline = Instant::now() + limit;
        loop {
            for call in self.0.with(|_, calls| calls.up.clone()) {
                self.request(&call, "BYE", "", None);
            }
            let left = deadline.saturating_duration_since(Instant::now());
            if self.talks(0, left.min(HANGUP_RETRY_INTERVAL)) {
                return true;
            }
            if left.is_zero() {
                return false;
            }
        }
    }

    /// Sends a request within a call through a node; the code of its final answer and how long that took.
    pub fn ask(&self, call: &str, method: &str, node: &str) -> Option<(u16, Duration)> {
        let began = Instant::now();
        let response = self.0.final_response(self.request(call, method, "", Some(node)), REQUEST_TIMEOUT)?;
        Some((response.code?, response.arrived - began))
    }

    /// Asks a node to join the parties of two calls (RFC 5589 §7); the code of the answer.
    pub fn join(&self, call: &str, other: &str, node: &str) -> Option<u16> {
        let replaced = self.dialog(other);
        let (theirs, ours) = (self.0.with(|endpoint, _| endpoint[replaced].remote_tag.clone())?, replaced.tag());
        let header =
            format!("Refer-To: <sip:other@{node}?Replaces={other}%3Bto-tag%3D{theirs}%3Bfrom-tag%3D{ours}>\r\n");
        self.0.final_response(self.request(call, "REFER", &header, Some(node)), REQUEST_TIMEOUT)?.code
    }

    /// Hangs up one of the calls that are up.
    pub fn hang_up_one(&self) {
        if let Some(call) = self.0.with(|_, calls| calls.up.first().cloned()) {
            self.request(&call, "BYE", "", None);
        }
    }

    /// Registers a line of the tables at a node, with this agent as its contact; the code of the final answer, 0 for
    /// none.
    pub fn register(&self, node: &str, user: &str, password: &str) -> u16 {
        self.register_for(600, node, user, password)
    }

    /// The same with an expiry of so many `seconds`.
    pub fn register_for(&self, seconds: u32, node: &str, user: &str, password: &str) -> u16 {
        let id = self.0.with(|endpoint, _| {
            let id = endpoint.open_registration(user, node, password, udp(node));
            endpoint.request(id, "REGISTER", &format!("Expires: {seconds}\r\n"), "");
            id
        });
        let response = self.0.final_response(id, REQUEST_TIMEOUT);
        self.0.with(|endpoint, _| endpoint.remove(id));
        response.and_then(|response| response.code).unwrap_or(0)
    }

    /// Calls that are up here now.
    pub fn talking(&self) -> usize {
        self.0.with(|_, calls| calls.up.len())
    }

    /// The calls that have arrived here, whether they are still up or not.
    pub fn count_received_calls(&self) -> usize {
        self.0.with(|_, calls| calls.received)
    }

    /// The most calls that were up here at once since this was last asked.
    pub fn most(&self) -> usize {
        self.0.with(|_, calls| std::mem::replace(&mut calls.most, calls.up.len()))
    }

    /// Whether so many calls are up here within `limit`.
    pub fn talks(&self, calls: usize, limit: Duration) -> bool {
        self.0.wait(limit, |_, script| script.up.len() == calls)
    }

    /// Forgets all calls, those as well whose node has died.
    pub fn forget(&self) {
        self.0.with(|endpoint, calls| {
            std::mem::take(&mut calls.dialogs).into_values().for_each(|id| endpoint.remove(id));
            calls.up.clear();
        });
    }

    /// Leaves re-INVITEs without a response until [`Self::reject_reinvites`].
    pub fn ignore_reinvites(&self) {
        self.0.with(|_, calls| calls.reinvite_policy = ReinvitePolicy::Ignore);
    }

    /// How many re-INVITEs are being ignored.
    pub fn count_ignored_reinvites(&self) -> usize {
        self.0.with(|_, calls| calls.ignored_reinvites.len())
    }

    /// Responds 403 to the ignored re-INVITEs, and to all later ones.
    pub fn reject_reinvites(&self) {
        self.0.with(|endpoint, calls| {
            calls.reinvite_policy = ReinvitePolicy::Reject;
            for id in std::mem::take(&mut calls.ignored_reinvites) {
                endpoint.respond(id, 403, "");
            }
        });
    }

    fn dialog(&self, call: &str) -> DialogId {
        self.0.with(|_, calls| calls.dialogs.get(call).copied()).unwrap_or_else(|| panic!("no call {call}"))
    }

    /// Sends a request in a call, by default to the node that has the call. It supersedes earlier requests.
    fn request(&self, call: &str, method: &str, headers: &str, node: Option<&str>) -> DialogId {
        let id = self.dialog(call);
        self.0.with(|endpoint, _| {
            let body = if method == "INVITE" { silent_sdp(endpoint) } else { String::new() };
            endpoint.stop_retransmitting(id);
            endpoint.request_on(node.map_or(endpoint[id].flow, udp), id, method, headers, &body);
        });
        id
    }
}

/// Answers every call, and counts the established ones.
#[derive(Default)]
struct Calls {
    /// The latest dialog of each Call-ID.
    dialogs: BTreeMap<String, DialogId>,
    /// The Call-IDs of the established calls.
    up: BTreeSet<String>,
    /// The peak size of `up`.
    most: usize,
    /// The number of incoming calls.
    received: usize,
    reinvite_policy: ReinvitePolicy,
    /// The dialogs whose re-INVITEs have had no response.
    ignored_reinvites: Vec<DialogId>,
}

#[derive(Clone, Copy, Default)]
enum ReinvitePolicy {
    #[default]
    Accept,
    Ignore,
    Reject,
}

impl Script for Calls {
    fn on_call(&mut self, endpoint: &mut Endpoint, id: DialogId, invite: &Message) {
        self.dialogs.insert(invite.call_id().to_owned(), id);
        self.received += 1;
        self.on_offer(endpoint, id, invite);
    }

    fn on_offer(&mut self, endpoint: &mut Endpoint, id: DialogId, request: &Message) {
        if request.method == "INVITE" && request.to_tag.is_some() {
            match self.reinvite_policy {
                ReinvitePolicy::Accept => {}
                ReinvitePolicy::Ignore => return self.ignored_reinvites.push(id),
                ReinvitePolicy::Reject => return endpoint.respond(id, 403, ""),
            }
        }
        let direction = if request.body().contains(HOLD_ATTRIBUTE) { HOLD_ATTRIBUTE } else { "" };
        let body = if request.method == "INVITE" { silent_sdp(endpoint) + direction } else { String::new() };
        endpoint.respond(id, 200, &body);
    }

    fn on_message(&mut self, endpoint: &mut Endpoint, _: Option<DialogId>, message: &Message) {
        let call = message.call_id();
        if self.dialogs.get(call).is_some_and(|id| endpoint[*id].state == DialogState::Confirmed) {
            self.up.insert(call.to_owned());
            self.most = self.most.max(self.up.len());
        } else {
            self.up.remove(call);
        }
    }
}

/// An endpoint at host number `host`, for a test with its own [`Script`].
pub fn endpoint(lab: &Lab, host: u8, port: u16, user: &str) -> Endpoint {
    Endpoint::bind(SocketAddr::new(lab.host(host), port), user).expect("the lab's addresses are free")
}

/// The UDP flow to a node's SIP address.
pub fn udp(node: &str) -> Flow {
    Flow::udp(node.parse().expect("an address"))
}

/// SDP with PCMA at a port that is not open.
pub fn silent_sdp(endpoint: &Endpoint) -> String {
    sdp::audio(SocketAddr::new(endpoint.sockets.address().ip(), 40_000), sdp::PCMA)
}
