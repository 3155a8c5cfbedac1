//! The state of a call's session with an external recorder. Its actions are in [`crate::siprec`].

use crate::core::leg::Leg;
use crate::core::transactions::UnackedAnswer;
use crate::input::NextHop;
pub(crate) use crate::stored::{Participant, Participants};
use primitives::clock::Instant;
use schema::Trunk;
use srtp::Keys;
use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::Arc;
use transcoder::Codec;

/// What a session is waiting for before it can take its next step.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum SiprecWait {
    /// The time in [`SiprecSession::due`].
    Time,
    Hops,
    Ports,
    /// The final response to the request of this client transaction, until [`SiprecSession::due`].
    Response(u32),
}

/// One session per recorder, boxed because most calls have none.
pub(crate) type SiprecSessions = Option<Box<smallvec::SmallVec<[SiprecSession; 1]>>>;

/// The recording session of an answered call, including the attempts to establish it.
#[derive(Clone, Debug)]
pub(crate) struct SiprecSession {
    pub(crate) trunk: Arc<Trunk>,
    pub(crate) participants: Participants,
    /// The hops of the current attempt that have not failed yet.
    pub(crate) hops: VecDeque<NextHop>,
    /// The established dialog.
    pub(crate) leg: Option<Leg>,
    pub(crate) origin: SdpOrigin,
    pub(crate) streams: Option<SiprecStreams>,
    pub(crate) awaited: SiprecWait,
    pub(crate) due: Instant,
    pub(crate) is_paused: bool,
    /// The recorder has not been sent the current ports, direction or participants.
    pub(crate) is_outdated: bool,
    /// The failures since the recorder last answered a probe.
    pub(crate) failures: u32,
    /// Our 2xx to the recorder's re-INVITE, until its ACK. It is not among the call's own, where a missing ACK would
    /// end the call.
    pub(crate) answer: Option<UnackedAnswer>,
}

/// The session ID and the last version in the `o=` line of our SDP.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct SdpOrigin {
    pub(crate) id: u32,
    pub(crate) version: u32,
}

/// Our end of both streams, on this node.
#[derive(Clone, Debug)]
pub(crate) struct SiprecStreams {
    pub(crate) ports: [SocketAddr; 2],
    /// A node that takes over draws new keys, so that no key stream is used twice.
    pub(crate) keys: Option<[Keys; 2]>,
    pub(crate) requires_srtp: bool,
    pub(crate) codecs: Vec<Codec>,
}
