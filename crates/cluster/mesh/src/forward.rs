//! Handles an incoming inter-node message (parcel): delivers it to this node, or forwards it for a peer whose direct
//! link is down.

use crate::authorisation::{RequestKind, admit};
use crate::core::{SharedState, count_refused};
use crate::link::MessageRouting;
use crate::message::MAX_BODY_BYTES;
use crate::proto::{Forwarding, Identity};
use crate::{MessageKind, NodeMessage, ReplySender};
use bytes::Bytes;
use placement::NodeId;
use std::time::Duration;

/// The longest that this node waits for the response to a request that it forwards for another node.
const MAX_FORWARDED_REQUEST_TIMEOUT: Duration = Duration::from_secs(60);

/// Handles a message from the stream that `peer` has opened. A dropped message is counted, and if it is a request,
/// dropping its `reply` rejects it.
pub(crate) fn receive(
    core: &SharedState,
    peer: &Identity,
    envelope: MessageRouting,
    (kind, body): (u32, Bytes),
    reply: Option<ReplySender>,
) {
    if body.len() > MAX_BODY_BYTES {
        return count_refused("too_large");
    }
    match next_hop(core, peer, envelope) {
        Ok(ForwardingDecision::Deliver { from }) => match MessageKind::from_code(kind) {
            Some(MessageKind::Rpc) => crate::streamed_rpc::serve(core, body, reply),
            Some(kind) => core.receiver.receive(from, NodeMessage { kind, body }, reply),
            None => count_refused("unknown_kind"),
        },
        Ok(ForwardingDecision::Forward(ends)) => forward(core, envelope, ends, (kind, body), reply),
        Err(reason) => count_refused(reason),
    }
}

/// What this node does with a message or an RPC.
pub(crate) enum ForwardingDecision {
    Deliver { from: NodeId },
    Forward(Forwarding),
}

/// Checks the route of a message or an RPC that `peer` has sent. The error is the reason to count.
pub(crate) fn next_hop(
    core: &SharedState,
    peer: &Identity,
    envelope: MessageRouting,
) -> Result<ForwardingDecision, &'static str> {
    let (from, incarnation) = match envelope.forwarding {
        None => (peer.node, peer.incarnation),
        Some(ends) if ends.to != core.connections.node() => {
            let is_first_hop = (ends.from, ends.incarnation) == (peer.node, peer.incarnation);
            return if is_first_hop { Ok(ForwardingDecision::Forward(ends)) } else { Err("admission") };
        }
        Some(ends) if is_admitted(core, peer, ends) => (ends.from, ends.incarnation),
        Some(_) => return Err("admission"),
    };
    let is_in_order = core.inbound.is_in_order(from, incarnation, envelope.generation);
    if is_in_order { Ok(ForwardingDecision::Deliver { from }) } else { Err("overtaken") }
}

/// How long this node waits for the response to a request that it forwards.
pub(crate) fn timeout(ends: Forwarding) -> Duration {
    Duration::from_millis(ends.timeout_ms.into()).min(MAX_FORWARDED_REQUEST_TIMEOUT)
}

/// Whether a message that a third node forwarded may be delivered. Its original sender is checked as on a direct link,
/// so that a node that was declared failed cannot get around the check through a third node.
fn is_admitted(core: &SharedState, forwarder: &Identity, ends: Forwarding) -> bool {
    let cluster = core.tables.cluster();
    let Some(member) = cluster.member(ends.from) else { return false };
    let sender =
        Identity { node: ends.from, name: member.name.to_string(), incarnation: ends.incarnation, ..forwarder.clone() };
    admit(&core.connections.borrow_me(), &cluster, &sender, None, RequestKind::Messages).is_ok()
}

/// Queues the message on the direct link before returning, which preserves the sender's order.
fn forward(
    core: &SharedState,
    envelope: MessageRouting,
    ends: Forwarding,
    (kind, body): (u32, Bytes),
    reply: Option<ReplySender>,
) {
    let Some(link) = core.link(ends.to) else { return count_refused("no_route") };
    let sent = match reply {
        None => link.cast(envelope, kind, body),
        Some(reply) => link.ask(envelope, kind, body).map(|question| {
            // The link limits its pending requests, which also bounds these tasks.
            supervise::spawn(async move {
                if let Ok(answer) = question.answer(timeout(ends)).await {
                    reply.send(answer);
                }
            });
        }),
    };
    match sent {
        Ok(()) => metrics::counter!("tandem_mesh_forwarded_total").increment(1),
        Err(_) => count_refused("no_route"),
    }
}
