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
use sip::{Flow, Message, MessageBuilder, Method};
use std::sync::Arc;

/// Delivers a message from a separate task, because the sending call is locked while it processes its input.
pub(crate) fn send(here: &Arc<Calls>, bytes: Bytes) {
    let here = Arc::clone(here);
    supervise::spawn(async move { deliver(&here, bytes, &[]) });
}

/// Delivers a message to its call. `tried` lists the nodes that have already forwarded it.
pub(crate) fn deliver(here: &Arc<Calls>, bytes: Bytes, tried: &[NodeId]) {
    let Ok(message) = Message::parse(bytes.clone()) else { return counters::reject("unparsable") };
    let Some(id) = call_of(&message) else { return counters::reject("no_dialog") };
    let flow = Flow::between_calls();
    if let Some(call) = here.directory.find(id).filter(|call| !call.slot().has_left()) {
        call.hand(here, id, CallMessage::Sip { bytes, flow }, DispatchMode::Queued);
        return;
    }
    let cluster = &here.cluster;
    let is_carried = cluster.next_holder(id, tried).is_some_and(|node| cluster.carry(node, &bytes, flow, tried));
    let may_come = here.takeover.may_have(id) || cluster.may_be_somewhere(id);
    if is_carried || may_come || !message.is_request() || message.method() == Method::Ack {
        // A dropped message is retransmitted.
        return;
    }
    let gone = MessageBuilder::response(&message, 481, None, &format!("s{:x}", random::seed())).finish();
    send(here, gone);
}

/// The target call's ID: from the Request-URI of a request, or from our branch in a response.
fn call_of(message: &Message) -> Option<CallId> {
    if message.is_request() {
        CallId::parse(Uri::parse(message.uri())?.user?.as_bytes())
    } else {
        CallId::in_branch(message.top_via()?.branch().as_bytes())
    }
}
