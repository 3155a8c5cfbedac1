//! Events that states handle: inputs already matched to their transactions, and expired timers.

use crate::core::resources::GrantedHops;
use crate::core::transactions::{ClientTransaction, RequestPurpose};
use crate::effect::MediaSide;
use crate::input::{ChannelRefusal, MediaStats};
use sip::{Flow, Message};
use smallvec::SmallVec;
use std::net::SocketAddr;
use std::sync::Arc;

/// Identifies the outgoing request that a response or failure belongs to.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OutgoingRequestRef {
    pub(crate) client: u32,
    pub(crate) purpose: RequestPurpose,
    pub(crate) attempt: u32,
}

/// Why an outgoing request got no response.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum NoResponseCause {
    Timeout,
    /// The message could not be sent. Holds the cause if TLS failed.
    Unreachable(Option<sip::TlsFault>),
}

/// A party's request, with its server transaction and the index of its pair of legs.
#[derive(Clone, Debug)]
pub(crate) struct IncomingRequest {
    pub(crate) server: u32,
    pub(crate) side: MediaSide,
    pub(crate) path: usize,
    pub(crate) message: Arc<Message>,
}

/// An event for the state machine.
#[derive(Clone, Debug)]
pub(crate) enum StateMachineEvent {
    /// The initial INVITE, or an out-of-dialog MESSAGE.
    Invite {
        message: Arc<Message>,
        flow: Flow,
    },
    /// A request within a dialog, in order and seen for the first time.
    Request(IncomingRequest),
    /// A response that is not a retransmission.
    Response {
        about: OutgoingRequestRef,
        message: Box<Message>,
    },
    /// An outgoing request got no response.
    Lost {
        about: OutgoingRequestRef,
        loss: NoResponseCause,
    },
    /// The ACK of our 2xx arrived. If the ACK carries the SDP answer to a late offer, `late` is the ID of our INVITE
    /// transaction on the other leg, whose ACK must forward that answer.
    Acknowledged {
        side: MediaSide,
        late: Option<u32>,
        message: Arc<Message>,
    },
    /// A 2xx of ours was never acknowledged.
    Unacknowledged {
        side: MediaSide,
    },
    /// A CANCEL for an INVITE without a final response. The CANCEL itself has been answered.
    Cancelled {
        server: u32,
        reason: Option<Box<str>>,
    },
    Admitted(Result<(), ChannelRefusal>),
    /// The original caller of a forwarded call, if its delivery is confirmed.
    DeliveryChecked(Option<schema::E164>),
    /// The reply to the inquiry with this ID.
    Replied(u32, Box<crate::inquiry::ExternalQueryReply>),
    EgressAcquired {
        attempt: u32,
        result: Result<GrantedHops, ChannelRefusal>,
    },
    Anchored(Option<SmallVec<[[SocketAddr; 2]; 1]>>),
    MediaSilent {
        since: primitives::clock::Now,
    },
    MediaFreed(Box<MediaStats>),
    Hangup {
        reason: &'static str,
    },
    /// A timer may have expired.
    Timer,
    /// A further fork has answered the INVITE of an attempt, and has been released.
    ForkAnswered {
        attempt: u32,
    },
}

impl ClientTransaction {
    /// Identifies this client transaction in an event for the state machine.
    pub(crate) const fn to_request_ref(&self) -> OutgoingRequestRef {
        OutgoingRequestRef { client: self.id, purpose: self.purpose, attempt: self.attempt }
    }
}
