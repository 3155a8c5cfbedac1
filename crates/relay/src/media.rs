//! The words that the switch and the relay share: sides, components, payloads, and what one SDP says of one side.

use dtls::Terms;
use smallvec::SmallVec;
use srtp::{Keys, Progress};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

/// One of the two parties that a session joins: A is the ingress leg, B the egress leg.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Side {
    /// The side of the caller.
    A,
    /// The side of the callee.
    B,
}

impl Side {
    /// Both sides, A first.
    pub const BOTH: [Self; 2] = [Self::A, Self::B];

    /// The opposite side.
    #[must_use]
    pub const fn other(self) -> Self {
        match self {
            Self::A => Self::B,
            Self::B => Self::A,
        }
    }

    /// 0 for A, 1 for B: the index into arrays of both sides.
    #[must_use]
    pub const fn index(self) -> usize {
        self as usize
    }
}

/// Which socket of a side: RTP on the even port, RTCP on the odd one after it (RFC 3550 §11).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Component {
    /// The even port; RTCP too where it is multiplexed (RFC 5761).
    Rtp,
    /// The odd port.
    Rtcp,
}

/// What one side of one stream needs: a pair of ports that its party can send to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Port {
    /// Where the party is; ports are taken on an address that it can send to, if there is one.
    pub peer: IpAddr,
    /// The RTP address that it was told before, which it keeps while that has the right family.
    pub held: Option<SocketAddr>,
}

/// How the packets of a stream are to be read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Protocol {
    /// RTP and RTCP (RFC 3550).
    #[default]
    Rtp,
    /// SRTP and SRTCP (RFC 3711). Without [`Protection::Keys`] only headers can be read, and none may be changed.
    Srtp,
    /// Datagrams of any other kind, such as UDPTL (ITU-T T.38), on the even port alone.
    Datagrams,
}

/// What protects the packets of one side.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Protection {
    /// Nothing.
    #[default]
    Clear,
    /// Keys that only the parties have: the packets pass as they are.
    Passed,
    /// Keys that are agreed or demanded, and not there yet. Nothing passes, in either direction.
    Awaited,
    /// What is sent to the side is sealed with ours, what comes from it is opened with theirs, and nothing else passes.
    Keys {
        /// As we have told the side.
        ours: Keys,
        /// As the side has told us.
        theirs: Keys,
    },
}

/// What a payload type carries, as far as the relay cares.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum PayloadKind {
    /// Speech: its timestamps give jitter.
    Audio,
    /// DTMF as RFC 4733 events: counted, and kept out of the jitter.
    TelephoneEvent,
    /// Anything else, such as comfort noise or video.
    Other,
}

/// One payload type that SDP negotiated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Payload {
    /// The RTP payload type with which it arrives, 0–127.
    pub number: u8,
    /// The one by which the other side knows it: the same, but for senders that use a number of their own.
    pub forward_as: u8,
    /// What it carries.
    pub kind: PayloadKind,
    /// The RTP clock rate in hertz, from `a=rtpmap`.
    pub clock_hz: u32,
}

/// Names a session for as long as it lives; never used again in this process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct SessionId(u64);

impl SessionId {
    const SHARD_SHIFT: u32 = 48;

    pub(crate) const fn new(shard: usize, sequence: u64) -> Self {
        Self(((shard as u64) << Self::SHARD_SHIFT) | (sequence & ((1 << Self::SHARD_SHIFT) - 1)))
    }

    pub(crate) const fn shard(self) -> usize {
        (self.0 >> Self::SHARD_SHIFT) as usize
    }
}

/// Where a description says that its sender takes media.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Remote {
    /// At this address.
    At(SocketAddr),
    /// Nowhere for now: a hold in the old way (RFC 3264 §8.4), or a stream that is refused. The party is where it was, and may go
    /// on sending.
    Nowhere,
    /// At this port of a host that nobody has found yet: see [`crate::Handle::locate`]. Until then it is learnt from its packets.
    Unknown {
        /// Its name; `None` where the description says nothing.
        host: Option<Arc<str>>,
        /// The RTP port.
        port: u16,
    },
}

impl From<Option<SocketAddr>> for Remote {
    fn from(address: Option<SocketAddr>) -> Self {
        address.map_or(Self::Nowhere, Self::At)
    }
}

/// How far the descriptions of a stream have come.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Stage {
    /// There is an answer: what is said holds.
    #[default]
    Agreed,
    /// This side has offered. It takes media from now on (RFC 3264 §5.1), and whoever answers may speak before his answer is here.
    Offered {
        /// The other side is a party of whom nothing is known; else it was only on hold.
        to_new: bool,
    },
}

/// What the last SDP of one side says of one stream. It replaces what was known before.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Update {
    /// The index of the `m=` line among those allocated, from 0.
    pub stream: u8,
    /// The side whose SDP this is.
    pub side: Side,
    /// Whether it is agreed.
    pub stage: Stage,
    /// Where its SIP comes from now, if that is known: behind a NAT its media does too, as a rule.
    pub host: Option<IpAddr>,
    /// Its RTP address from `c=` and `m=`; with ICE it says nothing.
    pub remote: Remote,
    /// Its RTCP address if `a=rtcp` gave one (RFC 3605); else the port after `remote`.
    pub rtcp: Option<SocketAddr>,
    /// RTP and RTCP share the RTP port (RFC 5761), negotiated with that side.
    pub rtcp_mux: bool,
    /// That side takes media: false when it is `sendonly` or `inactive`. RTCP goes on (RFC 3264 §5.1).
    pub receives: bool,
    /// That side gives media: false when it is `recvonly` or `inactive`.
    pub sends: bool,
    /// How its packets are to be read.
    pub protocol: Protocol,
    /// What protects them.
    pub protection: Protection,
    /// The side finds us by ICE, gets its keys by a handshake, or both. After a takeover these stand beside the keys.
    pub handshake: Option<Arc<Terms>>,
    /// The call was answered on another node: its party knows what it was told, and is late if it has no keys yet.
    /// From then on all SRTP of the session is sent under new SSRCs.
    pub resumes: bool,
    /// How far [`Protection::Keys`] were used on another node: what was sent to the side, and what came from it.
    pub progress: Option<Arc<[Progress; 2]>>,
    /// The negotiated payload types, and what they carry. Others pass too.
    pub payloads: SmallVec<[Payload; 8]>,
}

impl Update {
    /// A side that sends and receives any payload, at this address or nowhere.
    #[must_use]
    pub fn new(stream: u8, side: Side, remote: Option<SocketAddr>) -> Self {
        Self {
            stream,
            side,
            stage: Stage::Agreed,
            host: None,
            remote: remote.into(),
            rtcp: None,
            rtcp_mux: false,
            receives: true,
            sends: true,
            protocol: Protocol::Rtp,
            protection: Protection::Clear,
            handshake: None,
            resumes: false,
            progress: None,
            payloads: SmallVec::new(),
        }
    }
}
