//! Types shared by the switch and the relay: sides, components, payloads and per-side SDP parameters.

use dtls::SdpParameters;
use smallvec::SmallVec;
use srtp::{IndexSnapshot, Keys};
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
    /// The even port, for RTP. It carries RTCP too if that is multiplexed (RFC 5761).
    Rtp,
    /// The odd port, for RTCP.
    Rtcp,
}

/// A request for a port pair that one side's party can reach, for one stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PortRequest {
    /// The party's host. Ports are allocated on an address that it can reach, if there is one.
    pub peer: IpAddr,
    /// Our RTP address previously advertised to the party, if any. It is kept as long as it still suits the party's
    /// address.
    pub held: Option<SocketAddr>,
}

/// The packet format of a stream.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum StreamProtocol {
    /// RTP and RTCP (RFC 3550).
    #[default]
    Rtp,
    /// SRTP and SRTCP (RFC 3711). Without [`SrtpProtection::Keys`] only headers can be read, and none may be changed.
    Srtp,
    /// Datagrams of any other kind, such as UDPTL (ITU-T T.38), on the even port alone.
    Datagrams,
}

/// How one side's packets are encrypted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum SrtpProtection {
    /// Unencrypted.
    #[default]
    Clear,
    /// End-to-end keys that only the parties have; packets pass unchanged.
    Passed,
    /// Encryption is negotiated or required, but there are no keys yet. Packets are dropped in both directions.
    Awaited,
    /// We terminate SRTP: outgoing packets are protected with `ours`, incoming ones are unprotected with `theirs`, and
    /// anything else is dropped.
    Keys {
        /// The keys we signalled to the side.
        ours: Keys,
        /// The keys the side signalled to us.
        theirs: Keys,
    },
}

/// What a payload type carries, as far as the relay cares.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum PayloadKind {
    /// Speech. Its timestamps are used to measure jitter.
    Audio,
    /// DTMF as RFC 4733 events. The digits are counted, and the packets are excluded from the jitter measurement.
    TelephoneEvent,
    /// Anything else, such as comfort noise or video.
    Other,
}

/// One payload type that SDP negotiated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct NegotiatedPayloadType {
    /// The RTP payload type number with which the packets arrive, 0–127.
    pub number: u8,
    /// The payload type number that the other side expects. It equals `number` unless the sender uses its own
    /// numbering.
    pub forward_as: u8,
    /// The kind of content that the payload type carries.
    pub kind: PayloadKind,
    /// The RTP clock rate in hertz, from `a=rtpmap`.
    pub clock_hz: u32,
}

/// A session's ID, never reused within this process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct SessionId(u64);

impl SessionId {
    const SHARD_SHIFT: u32 = 48;

    pub(crate) const fn new(shard: usize, sequence: u64) -> Self {
        Self(((shard as u64) << Self::SHARD_SHIFT) | (sequence & ((1 << Self::SHARD_SHIFT) - 1)))
    }

    pub(crate) const fn bits(self) -> u64 {
        self.0
    }

    pub(crate) const fn shard(self) -> usize {
        (self.0 >> Self::SHARD_SHIFT) as usize
    }
}

/// Where an SDP's sender receives media.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RemoteAddress {
    /// The party receives media at this address.
    At(SocketAddr),
    /// No address for now: old-style hold (RFC 3264 §8.4) or a rejected stream. The party has not moved and may keep
    /// sending.
    Nowhere,
    /// The party receives media at this port of a host whose IP address is not known yet (see
    /// [`crate::Handle::locate`]). Until it is resolved, the address is learnt from incoming packets.
    Unknown {
        /// The host name; `None` if the SDP has none.
        host: Option<Arc<str>>,
        /// The RTP port.
        port: u16,
    },
}

impl From<Option<SocketAddr>> for RemoteAddress {
    fn from(address: Option<SocketAddr>) -> Self {
        address.map_or(Self::Nowhere, Self::At)
    }
}

/// The offer/answer state of a stream.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum NegotiationStage {
    /// The offer has been answered, so the parameters are final.
    #[default]
    Agreed,
    /// This side has sent an offer and now accepts media (RFC 3264 §5.1). The answerer may send before its answer
    /// arrives.
    Offered {
        /// `true` if the other side is a new party that has sent no SDP yet, and `false` if it was only on hold.
        to_new: bool,
    },
}

/// The parameters from one side's latest SDP for one stream. They replace the previous ones.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamSdpUpdate {
    /// The index of the `m=` line among those allocated, from 0.
    pub stream: u8,
    /// The side whose SDP this is.
    pub side: Side,
    /// The offer/answer state.
    pub stage: NegotiationStage,
    /// The current source address of the side's SIP messages, if known. Behind a NAT, its media usually comes from
    /// there too.
    pub host: Option<IpAddr>,
    /// The side's RTP address from `c=` and `m=`; meaningless with ICE.
    pub remote: RemoteAddress,
    /// The side's RTCP address if `a=rtcp` gave one (RFC 3605); else the port after `remote`.
    pub rtcp: Option<SocketAddr>,
    /// RTP and RTCP share the RTP port (RFC 5761), negotiated with that side.
    pub rtcp_mux: bool,
    /// Whether the side receives media: false for `sendonly` or `inactive`. RTCP continues (RFC 3264 §5.1).
    pub receives: bool,
    /// Whether the side sends media: false for `recvonly` or `inactive`.
    pub sends: bool,
    /// The packet format.
    pub protocol: StreamProtocol,
    /// How the side's packets are encrypted.
    pub protection: SrtpProtection,
    /// ICE and DTLS parameters, if the side uses either. After a takeover, these accompany the existing keys.
    pub handshake: Option<Arc<SdpParameters>>,
    /// The stream whose port and keys this side also uses for this one (BUNDLE, RFC 8843). `protection` should be
    /// [`SrtpProtection::Awaited`], which closes this stream's own port.
    pub bundle: Option<u8>,
    /// The call was answered on another node and this node has taken it over. The party already has our SDP, so the
    /// timeout for its DTLS handshake starts at once. From then on, all SRTP of the session is sent under new SSRCs.
    pub resumes: bool,
    /// After a takeover: the SRTP packet indices that the previous node had reached with the same keys, for sent and
    /// for received packets.
    pub progress: Option<Arc<[IndexSnapshot; 2]>>,
    /// The negotiated payload types and their kinds. Other types are forwarded too.
    pub payloads: SmallVec<[NegotiatedPayloadType; 8]>,
}

impl StreamSdpUpdate {
    /// Creates the parameters of a side that sends and receives any payload, at `remote` if its address is known.
    #[must_use]
    pub fn new(stream: u8, side: Side, remote: Option<SocketAddr>) -> Self {
        Self {
            stream,
            side,
            stage: NegotiationStage::Agreed,
            host: None,
            remote: remote.into(),
            rtcp: None,
            rtcp_mux: false,
            receives: true,
            sends: true,
            protocol: StreamProtocol::Rtp,
            protection: SrtpProtection::Clear,
            handshake: None,
            bundle: None,
            resumes: false,
            progress: None,
            payloads: SmallVec::new(),
        }
    }
}

/// The destination and format of one forked stream.
#[derive(Clone, Copy, Debug)]
pub struct RecorderForkTarget {
    /// The RTP destination and the RTCP destination.
    pub addresses: [SocketAddr; 2],
    /// The codec and its payload type.
    pub encoding: transcoder::Encoding,
    /// Whether the packets are protected with the stream's keys. Without keys, nothing is sent then.
    pub is_encrypted: bool,
}

/// A request to a session's media engine.
#[derive(Clone, Debug)]
pub enum MediaEngineCommand {
    /// Starts or reconfigures the engine. With `None` it stops, and packets are relayed unchanged again.
    Configure(Option<transcoder::EnginePlan>),
    /// Passes on a digit that a side sent in SIP INFO.
    Info {
        /// The side that sent the digit.
        from: Side,
        /// The digit.
        digit: transcoder::Digit,
    },
    /// Plays a clip to a side instead of the other side's audio.
    Play {
        /// The side that hears the clip.
        to: Side,
        /// What to play; `None` stops the playback.
        playback: Option<transcoder::PlaybackRequest>,
    },
    /// Passes on audio from another call of the bridge.
    Link(transcoder::BridgeAudioFrame),
    /// Plays live audio to a side instead of the other side's audio.
    PlayLive {
        /// The side that hears it.
        to: Side,
        /// Where the audio arrives; `None` stops the playback.
        playout: Option<std::sync::Arc<transcoder::SharedPlayoutBuffer>>,
    },
}
