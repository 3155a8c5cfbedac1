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
use std::sync::Arc;
use transcoder::BridgeAudioFrame;

/// The first inter-node protocol version with bridges. An older node could not take their calls over.
const BRIDGE_PROTOCOL: u32 = 16;

/// Sends the report of the call `from`.
pub(super) fn send(here: &Arc<Calls>, from: CallId, (to, report): (CallId, BridgeReport)) {
    // Every call reports before it mixes.
    here.effects.media.relay.send_links_with(|| {
        let here = Arc::downgrade(here);
        Box::new(move |frame: BridgeAudioFrame| here.upgrade().map_or((), |here| send_audio(&here, frame)))
    });
    let has_older = || here.cluster.replicated().members().values().any(|member| member.protocol < BRIDGE_PROTOCOL);
    if !report.join.is_empty() && has_older() {
        return refuse(here, [to, from], 501, "join needs all nodes upgraded");
    }
    deliver(here, [from, to], BridgeMessage { report: Some(report), ..BridgeMessage::default() });
}

/// Handles a message from another node; `None` if it cannot be decoded.
pub(crate) fn receive(here: &Calls, body: &[u8]) -> Option<()> {
    let message = BridgeMessage::from_body(body)?;
    deliver(here, [CallId::parse(message.from.as_bytes())?, CallId::parse(message.to.as_bytes())?], message);
    Some(())
}

fn send_audio(here: &Calls, frame: BridgeAudioFrame) {
    let calls = frame.calls.map(CallId::of_bits);
    // A drained node goes on mixing for a moment, but the receiver can use only one stream.
    if here.directory.find(calls[0]).is_some_and(|call| !call.slot().has_left()) {
        deliver(here, calls, BridgeMessage { audio: frame.ulaw.into(), ..BridgeMessage::default() });
    }
}

/// Only queues the message, so the sending call may be locked.
fn deliver(here: &Calls, calls: [CallId; 2], message: BridgeMessage) {
    let [from, to] = calls;
    let found = here.directory.find(to).filter(|call| !call.slot().has_left());
    if let Some(call) = found.as_ref().and_then(|call| call.actor()) {
        if let Some(report) = message.report {
            call.cast(CallMessage::Input(Box::new(Input::Bridge(Box::new((from, report))))));
        } else if let Some(session) = call.slot.media() {
            let frame = BridgeAudioFrame { calls: calls.map(CallId::to_bits), ulaw: message.audio.into() };
            here.effects.media.relay.command_engine(session, MediaEngineCommand::Link(frame));
        }
        return;
    }
    let is_request = message.report.as_ref().is_some_and(|report| !report.join.is_empty());
    let is_forwarded = found.is_none() && forward(here, calls, message).is_some();
    // A member is not told, because its peer may only be between two nodes. It has its own timeout.
    if is_request && !is_forwarded {
        refuse(here, [to, from], 481, "no call to join");
    }
}

fn forward(here: &Calls, [from, to]: [CallId; 2], mut message: BridgeMessage) -> Option<()> {
    let node =
        here.cluster.next_holder(to, &message.tried).filter(|_| message.tried.len() < ForwardedSipMessage::MAX_HOPS)?;
    message.tried.push(here.cluster.me());
    let body = BridgeMessage { from: from.to_string(), to: to.to_string(), ..message }.to_body();
    here.cluster.mesh()?.cast(node, NodeMessage { kind: MessageKind::Bridge, body }).ok()
}

fn refuse(here: &Calls, calls: [CallId; 2], status: u32, reason: &str) {
    let report = BridgeReport { status, reason: reason.to_owned(), ..BridgeReport::default() };
    deliver(here, calls, BridgeMessage { report: Some(report), ..BridgeMessage::default() });
}
