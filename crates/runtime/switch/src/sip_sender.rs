//! Sends SIP messages through the socket named by their flow, on this node or another.

use crate::cluster::Cluster;
use crate::counters::{SipMessageCounters, TrafficDirection, status_code};
use crate::destinations::DestinationAddressGuard;
use crate::transport::{DeliveryFailureToken, SendOutcome, Transports};
use ::call::LocalListeners;
use bytes::Bytes;
use sip::{Flow, Message, Method, OutgoingMessageSummary};
use std::sync::Arc;
use trace::MessageDirection;
use trace::register::RegisterTracer;

/// The sender for all outgoing SIP messages.
pub(crate) struct SipSender {
    pub(crate) transports: Arc<Transports>,
    pub(crate) cluster: Arc<Cluster>,
    /// This node's SIP listeners.
    pub(crate) locals: Arc<LocalListeners>,
    pub(crate) messages: Arc<SipMessageCounters>,
    pub(crate) guard: Arc<DestinationAddressGuard>,
    /// The configuration tables. Addresses configured on their trunks are exempt from the destination rules.
    pub(crate) tables: raft_store::Handle,
    pub(crate) register_tracer: Arc<RegisterTracer>,
}

impl SipSender {
    /// Sends a message.
    pub(crate) fn send_message(&self, bytes: Bytes, to: &Flow) -> SendOutcome {
        self.send_and_count(None, bytes, None, to)
    }

    /// Sends a message whose summary (`summary`) is already known, and notifies `sender` if it cannot be delivered.
    pub(crate) fn send_with_summary(
        &self,
        sender: DeliveryFailureToken,
        bytes: Bytes,
        summary: OutgoingMessageSummary,
        to: &Flow,
    ) -> SendOutcome {
        self.send_and_count(Some(sender), bytes, Some((summary.method, summary.code)), to)
    }

    /// Sends a SIP message through a socket of this node or of the node that its flow names, and counts it in the
    /// metrics. `what` is its method and, for a response, its status, if known.
    fn send_and_count(
        &self,
        sender: Option<DeliveryFailureToken>,
        bytes: Bytes,
        what: Option<(Method, Option<u16>)>,
        to: &Flow,
    ) -> SendOutcome {
        let mut way = *to;
        if self.cluster.uses_remote_socket(to) {
            // The node that sends it counts it.
            let is_handed = self.cluster.send_through_remote_socket(bytes.clone(), *to);
            // The link to a node that has lost power still accepts messages for a while.
            if is_handed && (to.transport.is_reliable() || self.cluster.is_up(to.edge)) {
                return SendOutcome::Handed;
            }
            // That node and its connections are gone, but a datagram can be sent from here instead.
            let own =
                if to.transport.is_reliable() { None } else { self.locals.pick_listener(to.transport, to.remote) };
            let Some(own) = own else { return SendOutcome::Unreachable };
            way = Flow::new(to.transport, own.bound, to.remote);
        }
        match what {
            Some((method, code)) => self.messages.count_message(TrafficDirection::Out, method, code),
            None => self.messages.count_sent(&bytes),
        }
        self.send_through_local_socket(bytes, &way, sender)
    }

    /// Sends a SIP message through a socket of this node, unless the destination rules forbid it. The message is not
    /// counted in the metrics.
    pub(crate) fn send_through_local_socket(
        &self,
        bytes: Bytes,
        to: &Flow,
        sender: Option<DeliveryFailureToken>,
    ) -> SendOutcome {
        if !self.guard.permits_sip(to, bytes.starts_with(b"SIP/2.0 "), || self.tables.view()) {
            return SendOutcome::Unreachable;
        }
        self.trace_register(MessageDirection::Out, to, &bytes);
        self.transports.send(bytes, to, sender)
    }

    /// Passes a message that this node's socket sends or receives to the captures of REGISTER transactions.
    pub(crate) fn trace_register(&self, direction: MessageDirection, flow: &Flow, bytes: &[u8]) {
        if self.register_tracer.is_capturing() {
            self.register_tracer.record_message(supervise::now(), direction, flow, bytes);
        }
    }

    /// Sends the response to a request that this node is reading from a backlog; see [`Transports::send_batched`].
    pub(crate) fn send_batched(&self, response: Bytes, (method, status): (Method, u16), to: &Flow) {
        self.messages.count_message(TrafficDirection::Out, method, Some(status));
        if self.guard.permits_sip(to, true, || self.tables.view()) {
            self.trace_register(MessageDirection::Out, to, &response);
            self.transports.send_batched(response, to);
        }
    }

    /// Sends a STUN response to the host of its request.
    pub(crate) fn send_stun(&self, response: Bytes, to: &Flow) {
        if self.guard.permits_sip(to, true, || self.tables.view()) {
            self.transports.send(response, to, None);
        }
    }

    /// Sends a response along the path of its request (RFC 3261 §18.2.2, RFC 3581 §4).
    pub(crate) fn send_response(&self, bytes: Bytes, request: &Message, flow: &Flow) {
        // Take the method from the request rather than searching the response.
        let what = (request.method(), status_code(&bytes));
        self.send_and_count(None, bytes, Some(what), &reply_flow(request, flow));
    }
}

/// The flow for a response: the request's connection or, for UDP, the address that its Via specifies.
fn reply_flow(request: &Message, flow: &Flow) -> Flow {
    if flow.transport.is_reliable() {
        return *flow;
    }
    let Some(via) = request.top_via() else { return *flow };
    if via.params.has("rport") {
        return *flow;
    }
    // Without rport the port is the sent-by's (RFC 3261 §18.2.2), the address is always the one that we saw.
    let mut remote = flow.remote;
    remote.set_port(via.port.unwrap_or(flow.transport.default_port()));
    Flow { remote, ..*flow }
}
