//! Sends requests that are too large for UDP over TCP (RFC 3261 §18.1.1), because firewalls drop IP fragments.
//!
//! The transaction and its dialog stay on UDP, and only one transmission goes over TCP: the first or, to a peer that is
//! known to need UDP, the second. The copies differ only in the transport of their Via, so the peer takes them for
//! retransmissions (§17.2.3), and the Via of its response shows which one arrived. A blocked transport thus costs T1.
//! If a peer takes them for two calls nevertheless, the second is abandoned.

use crate::context::NodeContextWithTime;
use crate::effect::Effect;
use bytes::Bytes;
use schema::Trunk;
use sip::{Flow, Message, OutgoingMessageSummary, Transport, status};

/// The largest request in bytes that is safe over UDP.
const MAX_UDP_REQUEST_BYTES: usize = 1300;
/// Set in the send mark of a TCP copy, whose failure must not end the transaction.
pub(crate) const TCP_COPY_SEND_FLAG: u32 = 1 << 31;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum RequestTransportStage {
    /// The recipient is reached only over the transaction's flow.
    #[default]
    Fixed,
    /// The request stays on its flow, but a larger one might not.
    Small,
    SentTcp,
    SentUdp,
    SentBoth,
    AnsweredTcp,
    AnsweredUdp,
}

/// The transports that one client transaction has used.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RequestTransportHistory {
    stage: RequestTransportStage,
    /// The request repeats one that was refused over TCP.
    is_retry: bool,
    /// The peer may have received two copies.
    pub(crate) is_doubled: bool,
    /// A response other than 100 has arrived. A proxy may send 100 to each copy before it matches them.
    is_settled: bool,
}

impl RequestTransportHistory {
    /// Chooses the first transport of a request to `trunk`. Pass `None` for a party that may be behind NAT, where the
    /// TCP port of the same number belongs to another host or to none.
    pub(crate) fn new(
        context: &NodeContextWithTime<'_>,
        trunk: Option<&Trunk>,
        to: &Flow,
        request: &[u8],
        is_retry: bool,
    ) -> Self {
        let stage = if trunk.is_some_and(|trunk| !trunk.keep_udp) {
            RequestTransportStage::Small
        } else {
            RequestTransportStage::Fixed
        };
        Self { stage, is_retry, ..Self::default() }.for_replacement_request(context, to, request, false)
    }

    /// Chooses the first transport of a request that replaces this one, which `was_refused` over TCP or challenged.
    pub(crate) fn for_replacement_request(
        self,
        context: &NodeContextWithTime<'_>,
        to: &Flow,
        request: &[u8],
        was_refused: bool,
    ) -> Self {
        let is_retry = self.is_retry || was_refused;
        let stage = match self.may_use_tcp_for(context, to, request) {
            false if self.stage == RequestTransportStage::Fixed => RequestTransportStage::Fixed,
            false => RequestTransportStage::Small,
            true if !is_retry && context.settings.tcp_support.count_request_and_choose_tcp(to.remote) => {
                RequestTransportStage::SentTcp
            }
            true => RequestTransportStage::SentUdp,
        };
        Self { stage, is_retry, ..Self::default() }
    }

    /// Whether a request to the same recipient is large and may use TCP.
    pub(crate) fn may_use_tcp_for(self, context: &NodeContextWithTime<'_>, to: &Flow, request: &[u8]) -> bool {
        request.len() > MAX_UDP_REQUEST_BYTES
            && self.stage != RequestTransportStage::Fixed
            && is_own_udp(to)
            && context.locals.find_by_bound_address(Transport::Tcp, to.local).is_some()
    }

    /// Whether the peer has responded to the TCP copy.
    pub(crate) fn has_settled_on_tcp(self) -> bool {
        self.stage == RequestTransportStage::AnsweredTcp
    }

    /// Whether the request is large, and no response has shown which copy arrived.
    pub(crate) fn is_undecided(self) -> bool {
        matches!(
            self.stage,
            RequestTransportStage::SentTcp | RequestTransportStage::SentUdp | RequestTransportStage::SentBoth
        )
    }

    /// The state for a separate transaction of the other copy.
    pub(crate) fn for_duplicate_transaction(self) -> Self {
        Self {
            stage: if self.has_settled_on_tcp() {
                RequestTransportStage::AnsweredUdp
            } else {
                RequestTransportStage::AnsweredTcp
            },
            is_settled: true,
            ..self
        }
    }

    /// The effect that sends the request for the first time, or the ACK of its failure response.
    pub(crate) fn build_send_effect(
        self,
        summary: OutgoingMessageSummary,
        bytes: Bytes,
        to: Flow,
        mark: u32,
    ) -> Effect {
        if matches!(self.stage, RequestTransportStage::SentTcp | RequestTransportStage::AnsweredTcp) {
            return tcp_copy(summary, &bytes, to, mark);
        }
        Effect::Send { bytes, to, mark, outline: summary }
    }

    /// Notes a retransmission over UDP, and returns whether to send a TCP copy with it.
    pub(crate) fn note_udp_retransmission(&mut self, to: &Flow) -> bool {
        let before = self.stage;
        if matches!(before, RequestTransportStage::SentTcp | RequestTransportStage::SentUdp) {
            self.stage = RequestTransportStage::SentBoth;
            self.is_doubled = true;
        }
        before == RequestTransportStage::SentUdp && is_own_udp(to)
    }

    /// Notes that the TCP copy could not be sent, and returns whether to send the request over UDP now.
    pub(crate) fn on_tcp_failure(&mut self) -> bool {
        let is_unsent = self.stage == RequestTransportStage::SentTcp;
        if is_unsent {
            self.stage = RequestTransportStage::SentBoth;
        }
        is_unsent
    }

    /// Learns from a response. Returns `false` if it belongs to the second copy, which the peer treats separately.
    pub(crate) fn on_response(&mut self, context: &NodeContextWithTime<'_>, to: &Flow, response: &Message) -> bool {
        if matches!(self.stage, RequestTransportStage::Fixed | RequestTransportStage::Small) {
            return true;
        }
        let code = response.code().unwrap_or(0);
        let over_tcp = is_over_tcp(response);
        let answered = if over_tcp { RequestTransportStage::AnsweredTcp } else { RequestTransportStage::AnsweredUdp };
        let is_other = !self.is_undecided() && self.stage != answered;
        if is_other
            && (self.is_settled
                || matches!(code, status::TRYING | status::LOOP_DETECTED)
                || may_concern_transport(code))
        {
            return false;
        }
        self.is_settled |= code > 100;
        let before = std::mem::replace(&mut self.stage, answered);
        let is_accepted = code > 100 && !may_concern_transport(code);
        let is_conclusive =
            if over_tcp || self.is_retry { is_accepted } else { before == RequestTransportStage::SentBoth };
        if is_conclusive {
            context.settings.tcp_support.note_accepted_transport(to.remote, over_tcp);
        }
        true
    }

    /// Whether to repeat the request over UDP after this final status, because a peer may recognise the trunk only on
    /// its configured transport. A peer that has accepted TCP is taken at its word, unless the request `is_vital`.
    pub(crate) fn check_for_udp_fallback(
        self,
        context: &NodeContextWithTime<'_>,
        to: &Flow,
        code: u16,
        is_vital: bool,
    ) -> bool {
        if self.stage != RequestTransportStage::AnsweredTcp || self.is_retry || !may_concern_transport(code) {
            return false;
        }
        let support = &context.settings.tcp_support;
        let is_proven = support.has_accepted_tcp(to.remote);
        // The peer may have been reconfigured, so a second refusal in a row is checked. Wrong numbers are too common.
        if is_proven && code != status::NOT_FOUND {
            support.forget_peer(to.remote);
        }
        is_vital || !is_proven
    }
}

/// Whether peers give this status to a request from a trunk that they do not know on TCP.
const fn may_concern_transport(code: u16) -> bool {
    matches!(
        code,
        status::UNAUTHORIZED
            | status::FORBIDDEN
            | status::NOT_FOUND
            | status::PROXY_AUTHENTICATION_REQUIRED
            | status::CALL_DOES_NOT_EXIST
    )
}

/// Whether a response is to a request that was sent over TCP.
pub(crate) fn is_over_tcp(response: &Message) -> bool {
    response.top_via().is_some_and(|via| via.transport.eq_ignore_ascii_case("TCP"))
}

fn is_own_udp(flow: &Flow) -> bool {
    flow.transport == Transport::Udp && flow.edge == 0 && !flow.is_between_calls()
}

/// The effect that sends a request for the UDP flow `to` over TCP, between the same addresses.
pub(crate) fn tcp_copy(summary: OutgoingMessageSummary, request: &[u8], to: Flow, mark: u32) -> Effect {
    let (bytes, to) = over_tcp(request, to);
    Effect::Send { bytes, to, mark: mark | TCP_COPY_SEND_FLAG, outline: summary }
}

/// Converts a request and its flow from UDP to TCP.
pub(crate) fn over_tcp(request: &[u8], to: Flow) -> (Bytes, Flow) {
    const UDP_VIA_PREFIX: &[u8] = b"\nVia: SIP/2.0/UDP";
    let mut copy = request.to_vec();
    if let Some(at) = copy.windows(UDP_VIA_PREFIX.len()).position(|window| window == UDP_VIA_PREFIX) {
        copy[at..at + UDP_VIA_PREFIX.len()].copy_from_slice(b"\nVia: SIP/2.0/TCP");
    }
    (copy.into(), Flow { transport: Transport::Tcp, ..to })
}
