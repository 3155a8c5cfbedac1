//! Delivers the reports and the audio between the calls of a bridge, on this node or another.
//!
//! Both are addressed by call ID, so they follow a call through a takeover without any state here.

use super::Calls;
use super::message::CallMessage;
use crate::cluster::ForwardedSipMessage;
use ::call::{CallId, Input};
use mesh::{MessageKind, NodeMessage};
use proto::{BridgeMessage, BridgeReport, FrameBody as _};
use relay::MediaEngineCommand;
use sip::status;
use std::sync::Arc;
use transcoder::BridgeAudioFrame;

/// The first inter-node protocol version with bridges. An older node could not take their calls over.
const BRIDGE_PROTOCOL: u32 = 16;

/// Sends the report of the call `from`.
pub(super) fn send_report(calls: &Arc<Calls>, from: CallId, (to, report): (CallId, BridgeReport)) {
    // Every call reports before it mixes.
    calls.effects.media.relay.send_links_with(|| {
        let calls = Arc::downgrade(calls);
        Box::new(move |frame: BridgeAudioFrame| calls.upgrade().map_or((), |calls| send_audio(&calls, frame)))
    });
    let has_older =
        || calls.cluster.replicated_state().members().values().any(|member| member.protocol < BRIDGE_PROTOCOL);
    if !report.join.is_empty() && has_older() {
        return refuse_join(calls, [to, from], status::NOT_IMPLEMENTED, "join needs all nodes upgraded");
    }
    deliver_to_call(calls, [from, to], BridgeMessage { report: Some(report), ..BridgeMessage::default() });
}

/// Handles a message from another node; `None` if it cannot be decoded.
pub(crate) fn receive_message(calls: &Calls, body: &[u8]) -> Option<()> {
    let message = BridgeMessage::from_body(body)?;
    deliver_to_call(calls, [CallId::parse(message.from.as_bytes())?, CallId::parse(message.to.as_bytes())?], message);
    Some(())
}

fn send_audio(calls: &Calls, frame: BridgeAudioFrame) {
    let call_ids = frame.calls.map(CallId::of_bits);
    // A drained node goes on mixing for a moment, but the receiver can use only one stream.
    if calls.directory.find_call(call_ids[0]).is_some_and(|call| !call.slot().has_moved_to_other_node()) {
        deliver_to_call(calls, call_ids, BridgeMessage { audio: frame.ulaw.into(), ..BridgeMessage::default() });
    }
}

/// Only queues the message, so the sending call may be locked.
fn deliver_to_call(calls: &Calls, call_ids: [CallId; 2], message: BridgeMessage) {
    let [from, to] = call_ids;
    let found = calls.directory.find_call(to).filter(|call| !call.slot().has_moved_to_other_node());
    if let Some(call) = found.as_ref().and_then(|call| call.actor()) {
        if let Some(report) = message.report {
            call.cast(CallMessage::Input(Box::new(Input::Bridge(Box::new((from, report))))));
        } else if let Some(session) = call.slot.relay_session() {
            let frame = BridgeAudioFrame { calls: call_ids.map(CallId::to_bits), ulaw: message.audio.into() };
            calls.effects.media.relay.command_engine(session, MediaEngineCommand::Link(frame));
        }
        return;
    }
    let is_request = message.report.as_ref().is_some_and(|report| !report.join.is_empty());
    let is_forwarded = found.is_none() && forward_to_next_holder(calls, call_ids, message).is_some();
    // A member is not told, because its peer may only be between two nodes. It has its own timeout.
    if is_request && !is_forwarded {
        refuse_join(calls, [to, from], status::CALL_DOES_NOT_EXIST, "no call to join");
    }
}

fn forward_to_next_holder(calls: &Calls, [from, to]: [CallId; 2], mut message: BridgeMessage) -> Option<()> {
    if message.tried.len() >= ForwardedSipMessage::MAX_HOPS {
        return None;
    }
    let node = calls.cluster.next_node_to_search_for_call(to, &message.tried)?;
    message.tried.push(calls.cluster.own_node_id());
    let body = BridgeMessage { from: from.to_string(), to: to.to_string(), ..message }.to_body();
    calls.cluster.mesh()?.cast(node, NodeMessage { kind: MessageKind::Bridge, body }).ok()
}

fn refuse_join(calls: &Calls, call_ids: [CallId; 2], status: u16, reason: &str) {
    let report = BridgeReport { status: status.into(), reason: reason.to_owned(), ..BridgeReport::default() };
    deliver_to_call(calls, call_ids, BridgeMessage { report: Some(report), ..BridgeMessage::default() });
}
