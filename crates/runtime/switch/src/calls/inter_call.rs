//! Delivers messages from one call to another ([`Flow::between_calls`]) by call ID, on this node or another.

use super::Calls;
use super::message::CallMessage;
use crate::counters;
use crate::random;
use crate::transport::DispatchMode;
use ::call::CallId;
use bytes::Bytes;
use placement::NodeId;
use sip::uri::Uri;
use sip::{Flow, Message, MessageBuilder, Method, status};
use std::sync::Arc;

/// Delivers a message from a separate task, because the sending call is locked while it processes its input.
pub(crate) fn send_from_task(calls: &Arc<Calls>, bytes: Bytes) {
    let calls = Arc::clone(calls);
    supervise::spawn(async move { deliver_to_call(&calls, bytes, &[]) });
}

/// Delivers a message to its call. `tried` lists the nodes that have already forwarded it.
pub(crate) fn deliver_to_call(calls: &Arc<Calls>, bytes: Bytes, tried: &[NodeId]) {
    let Ok(message) = Message::parse(bytes.clone()) else { return counters::count_rejection("unparsable") };
    let Some(id) = call_of(&message) else { return counters::count_rejection("no_dialog") };
    let flow = Flow::between_calls();
    if let Some(call) = calls.directory.find_call(id).filter(|call| !call.slot().has_moved_to_other_node()) {
        call.deliver_message(calls, id, CallMessage::Sip { bytes, flow }, DispatchMode::Queued);
        return;
    }
    let cluster = &calls.cluster;
    let is_carried = cluster
        .next_node_to_search_for_call(id, tried)
        .is_some_and(|node| cluster.forward_sip_message(node, &bytes, flow, tried));
    let may_come = calls.takeover.may_take_over(id) || cluster.may_call_exist_elsewhere(id);
    if is_carried || may_come || !message.is_request() || message.method() == Method::Ack {
        // A dropped message is retransmitted.
        return;
    }
    let gone = MessageBuilder::response(&message, status::CALL_DOES_NOT_EXIST, None, &format!("s{:x}", random::seed()))
        .finish();
    send_from_task(calls, gone);
}

/// The target call's ID: from the Request-URI of a request, or from our branch in a response.
fn call_of(message: &Message) -> Option<CallId> {
    if message.is_request() {
        CallId::parse(Uri::parse(message.uri())?.user?.as_bytes())
    } else {
        CallId::in_branch(message.top_via()?.branch().as_bytes())
    }
}
