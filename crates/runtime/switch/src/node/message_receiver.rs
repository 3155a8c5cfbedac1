//! Decodes messages from other nodes and dispatches them to this node's components. Undecodable messages are counted
//! and dropped.

use crate::calls::{Calls, bridges, dependents, visits};
use crate::cluster::forwarded_sip::ForwardedSipMessage;
use crate::cluster::{WireFormat as _, auth_events};
use crate::dispatch::SipDispatcher;
use crate::registrations::Registrations;
use bytes::Bytes;
use mesh::{MessageKind, NodeMessage, NodeMessageHandler, ReplySender, RpcReplySender};
use placement::NodeId;
use proto::{BodyEncoding, GrpcMethod};
use sip::Flow;
use std::sync::{Arc, OnceLock};

/// Answers other nodes' queries about this node's live state. The executable supplies the implementation.
pub trait NodeQueryHandler: Send + Sync + 'static {
    /// Responds through `reply` when ready. Must not block, because it runs on a task that receives from other nodes.
    fn handle_rpc(&self, method: GrpcMethod, request: Bytes, reply: RpcReplySender);

    /// Like `call`, for a query in the form that nodes before protocol 14 use.
    fn handle_legacy(&self, query: Bytes, reply: ReplySender);
}

/// Receives the messages from other nodes and dispatches them to this node's components. It is created before those
/// components, and drops messages until they exist.
#[derive(Default)]
pub(crate) struct MeshMessageReceiver {
    recipients: OnceLock<MeshMessageRecipients>,
    handler: OnceLock<Arc<dyn NodeQueryHandler>>,
}

struct MeshMessageRecipients {
    calls: Arc<Calls>,
    dispatcher: Arc<SipDispatcher>,
    registrations: Registrations,
}

impl MeshMessageReceiver {
    /// Starts dispatching messages to these components.
    pub(crate) fn start_dispatching(
        &self,
        calls: Arc<Calls>,
        dispatcher: Arc<SipDispatcher>,
        registrations: Registrations,
    ) {
        // Called only once, by the node that created it.
        let _ = self.recipients.set(MeshMessageRecipients { calls, dispatcher, registrations });
    }

    /// Sets the handler for queries about this node.
    pub(crate) fn set_query_handler(&self, handler: Arc<dyn NodeQueryHandler>) {
        let _ = self.handler.set(handler);
    }
}

impl NodeMessageHandler for MeshMessageReceiver {
    fn receive(&self, from: NodeId, message: NodeMessage, reply: Option<ReplySender>) {
        let Some(inside) = self.recipients.get() else { return };
        let read = match message.kind {
            MessageKind::Sip => inside.receive_forwarded_sip(&message),
            MessageKind::SipReply => inside.send_for_other_node(&message),
            MessageKind::Trunk => inside.calls.effects.trunks.receive_message(&message.body),
            MessageKind::Reach => inside.calls.effects.trunks.receive_reachability(
                &inside.calls.effects.media.relay,
                from,
                &message.body,
                reply,
            ),
            MessageKind::Registration => inside.registrations.receive_node_message(from, &message.body, reply),
            MessageKind::Query => {
                if let (Some(handler), Some(reply)) = (self.handler.get(), reply) {
                    handler.handle_legacy(message.body, reply);
                }
                true
            }
            MessageKind::Checkpoint => inside.calls.takeover.receive_message(from, &message.body, reply),
            MessageKind::Records => reply.is_some_and(|reply| {
                inside
                    .calls
                    .effects
                    .records
                    .receive_message(&*inside.calls, from, &message.body, |answer| reply.send(answer))
            }),
            MessageKind::Unspecified | MessageKind::Rpc => false,
            MessageKind::Auth => auth_events::receive_events(&inside.calls.contexts.auth, &message.body),
            MessageKind::Callbacks => inside.calls.effects.callbacks.receive_list(&message.body),
            MessageKind::Visit => visits::receive_message(&inside.calls, from, &message.body, reply).is_some(),
            MessageKind::Bridge => bridges::receive_message(&inside.calls, &message.body).is_some(),
            MessageKind::Lines => inside.dispatcher.subscriptions.answer_activity_query(&message.body, reply),
            MessageKind::Subscriptions => inside.dispatcher.subscriptions.receive_records(&message.body, reply),
            MessageKind::Call => inside.calls.effects.deliveries.answer_query(&message.body, reply),
            MessageKind::Dependents => reply
                .map(|reply| dependents::answer_query(&inside.calls, from, BodyEncoding::of(&message.body), reply))
                .is_some(),
        };
        if !read {
            metrics::counter!("tandem_parcels_refused_total").increment(1);
        }
    }

    fn call(&self, method: GrpcMethod, request: Bytes, reply: RpcReplySender) {
        if let Some(handler) = self.handler.get() {
            handler.handle_rpc(method, request, reply);
        }
    }
}

impl MeshMessageRecipients {
    fn receive_forwarded_sip(&self, message: &NodeMessage) -> bool {
        let Some(carried) = ForwardedSipMessage::decode(&message.body) else { return false };
        self.dispatcher.dispatch_forwarded_message(carried);
        true
    }

    /// Sends a SIP message through a local socket on behalf of another node.
    fn send_for_other_node(&self, message: &NodeMessage) -> bool {
        let Some(carried) = ForwardedSipMessage::decode(&message.body) else { return false };
        let sip_sender = &self.calls.effects.sip_sender;
        sip_sender.messages.count_sent(&carried.bytes);
        let flow = Flow { edge: 0, ..carried.flow };
        self.calls.invite_forwarder.note_relayed_response(&self.calls, &carried.bytes, flow);
        // The other node's transaction detects a failure by timing out.
        let _ = sip_sender.send_through_local_socket(carried.bytes, &flow, None);
        true
    }
}
