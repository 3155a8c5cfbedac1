//! Takes a request of call control to a node that can serve it.
//!
//! A change is not repeatable. So 503 means that no node has made it, and 504 that one may have.

use super::Control;
use super::local::{LocalResponder, parse};
use super::node_query::{CALL_CONTROL_MIN_PROTOCOL, NodeQuery, NodeReply};
use api::{Code, Problem};
use proto::{CallControlReply, ControlCallRequest, PlaceCallRequest};

const NO_NEW_CALLS_REASON: &str = "takes no new calls";
const CALL_MOVING_REASON: &str = "is moving the call, or has no quorum";

/// Whether a node that has failed to answer for this reason has certainly not acted.
fn is_unserved(why: &str) -> bool {
    [NO_NEW_CALLS_REASON, CALL_MOVING_REASON, "down", "fenced"].contains(&why)
}

fn unknown_outcome(node: &str, why: &str) -> Problem {
    Problem::new(504, format!("node {node} has not confirmed the request: {why}"))
        .hint("it may have taken effect: check before you retry")
}

impl LocalResponder {
    pub(super) async fn place_call(&self, request: PlaceCallRequest) -> NodeReply {
        self.parts
            .calls
            .place_call(request)
            .await
            .map_or_else(|| NodeReply::refused(NO_NEW_CALLS_REASON), NodeReply::PlaceCall)
    }

    pub(super) async fn control_call(&self, request: ControlCallRequest) -> NodeReply {
        let Some(id) = parse(&request.call) else { return NodeReply::ControlCall(CallControlReply::default()) };
        self.parts
            .calls
            .apply_action_and_list_actions(id, request.action)
            .await
            .map_or_else(|| NodeReply::refused(CALL_MOVING_REASON), NodeReply::ControlCall)
    }
}

impl Control {
    /// An older node could not take such a call over.
    fn require_call_control(&self) -> Result<(), Problem> {
        let cluster = self.parts.cluster.replicated_state();
        let Some(older) = cluster.members().values().find(|it| it.protocol < CALL_CONTROL_MIN_PROTOCOL) else {
            return Ok(());
        };
        let what = format!("node {} runs a release without call control", older.name);
        Err(Problem::new(409, what).code(Code::UpgradeIncomplete).hint("upgrade all nodes first"))
    }

    pub(super) async fn place_anywhere(&self, request: PlaceCallRequest) -> Result<CallControlReply, Problem> {
        self.require_call_control()?;
        if let Some(reply) = self.parts.calls.place_call(request.clone()).await {
            return Ok(reply);
        }
        let (cluster, question) = (self.parts.cluster.replicated_state(), NodeQuery::PlaceCall(Box::new(request)));
        let read = |reply| if let NodeReply::PlaceCall(reply) = reply { Some(reply) } else { None };
        for member in cluster.members().values() {
            if member.id == self.parts.cluster.own_node_id() || !member.carries() {
                continue;
            }
            match self.peers.one(member, &question, read).await {
                Err(why) if is_unserved(&why) => {}
                result => return result.map_err(|why| unknown_outcome(&member.name, &why)),
            }
        }
        Err(Problem::new(503, "no node takes new calls").hint("see `tandem nodes`"))
    }

    pub(super) async fn control_anywhere(
        &self,
        request: ControlCallRequest,
    ) -> Result<Option<CallControlReply>, Problem> {
        self.require_call_control()?;
        let (id, is_change) = (request.call.clone(), request.action.is_some());
        let read = |reply| {
            let NodeReply::ControlCall(reply) = reply else { return None };
            Some(Some(reply).filter(|reply| !reply.call.is_empty()))
        };
        let own = read(self.local.control_call(request.clone()).await);
        if let Some(Some(reply)) = own {
            return Ok(Some(reply));
        }
        let silent = match self.peers.find(&NodeQuery::ControlCall(Box::new(request)), read).await {
            Ok(reply) => return Ok(Some(reply)),
            Err(silent) => silent,
        };
        if let Some((_, late)) = silent.iter().find(|(_, node)| is_change && !is_unserved(&node.why)) {
            return Err(unknown_outcome(&late.node, &late.why));
        }
        if own.is_none() || silent.iter().any(|(_, node)| node.why == CALL_MOVING_REASON) {
            return Err(Problem::new(503, format!("call `{id}` is moving to another node")).hint("try again soon"));
        }
        self.not_found(&id, silent).map(|()| None)
    }
}
