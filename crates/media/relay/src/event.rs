//! Events from a session to its call: media started or stopped, and final statistics. Also the optional tap for
//! forwarded RTCP.

use crate::{DropCounts, Side};
use dtls::KeyExchangeError;
use primitives::clock::Instant;
use smallvec::SmallVec;
use srtp::{IndexSnapshot, Keys};
use std::net::SocketAddr;
use std::time::Duration;

/// A media event for the call.
#[derive(Clone, Debug, PartialEq)]
pub enum SessionEvent {
    /// The first valid media packet from a side arrived. Sent once per party and stream.
    FirstPacket {
        /// The sending side.
        side: Side,
        /// The index of the stream's `m=` line.
        stream: u8,
    },
    /// Whether the kernel forwards the audio both ways, and would do so for [`crate::CRASH_FORWARDING_PERIOD`] without
    /// this process. Sent when that changes.
    SurvivesCrash(bool),
    /// Media timeout: no side that should send has sent RTP or RTCP for [`crate::Options::silence`]. The event repeats
    /// at that interval, in case the call ignored it while ringing.
    Silence {
        /// Time since the last packet, or since the answer or the end of a hold if that was later.
        quiet: Duration,
    },
    /// The gaps in the audio from sides A and B. Sent when one has ended, has lasted for [`crate::Options::unheard`],
    /// or is open at the release.
    Gaps([AudioGaps; 2]),
    /// After a takeover, neither party sends its RTP here. They may have returned to the previous relay.
    Missing,
    /// The statistics so far, on request.
    Measured(Box<FinalSessionStats>),
    /// On request: the time since the last packet of sides A and B. `None` on hold, and before the first packet.
    Quiet([Option<Duration>; 2]),
    /// A side sends packets but none can be decrypted, because it uses other keys than it signalled, or no encryption.
    Unreadable {
        /// The side whose packets cannot be decrypted.
        side: Side,
    },
    /// A DTLS handshake produced a side's keys, which are now in use: see [`crate::SrtpProtection::Keys`].
    Secured {
        /// The side whose handshake completed.
        side: Side,
        /// The index of the stream's `m=` line.
        stream: u8,
        /// The keys for packets sent to the side.
        ours: Keys,
        /// The keys for packets received from the side.
        theirs: Keys,
    },
    /// A side whose SRTP keys were negotiated with another node has started a new DTLS handshake. The handshake can
    /// proceed once the party has been sent this node's certificate fingerprint and the relay has received an update
    /// without keys. The event repeats until then.
    Renews {
        /// The side that started a new handshake.
        side: Side,
        /// The index of the stream's `m=` line.
        stream: u8,
    },
    /// A side's DTLS handshake or ICE connectivity failed, so no media flows to or from it.
    Insecure {
        /// The side whose handshake or connectivity failed.
        side: Side,
        /// The index of the stream's `m=` line.
        stream: u8,
        /// The failure reason.
        reason: KeyExchangeError,
    },
    /// The SRTP packet indices of an encrypted side, which another node needs to continue with the same keys. Sent a
    /// few seconds after the first packet, then every five minutes.
    Progress {
        /// The encrypted side.
        side: Side,
        /// The index of the stream's `m=` line.
        stream: u8,
        /// The SRTP packet indices for sent and for received packets.
        progress: Box<[IndexSnapshot; 2]>,
    },
    /// The media engine has a digit for a side that receives digits in SIP INFO.
    Digit {
        /// The receiving side.
        to: Side,
        /// The digit.
        digit: transcoder::Digit,
    },
    /// The session is gone and its ports are free. The last event.
    Released(Box<FinalSessionStats>),
}

/// The receiver of a session's events. It runs on the packet thread, so it must hand off the event and return
/// immediately.
pub type EventSink = Box<dyn Fn(SessionEvent) + Send + Sync>;

/// An RTCP packet received from a party and forwarded, decrypted if it was encrypted. Its lengths are validated (RFC
/// 3550 §6), but its content is not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RtcpPacket<'a> {
    /// The source address.
    pub from: SocketAddr,
    /// The local address on which the RTCP packet arrived.
    pub to: SocketAddr,
    /// The compound packet, at most 2,047 bytes.
    pub packet: &'a [u8],
}

/// The receiver of copies of a session's RTCP. It runs on the packet thread, so it must copy what it needs and return
/// immediately, even if the consumer is not ready.
pub type RtcpTap = Box<dyn Fn(RtcpPacket<'_>) + Send + Sync>;

/// The time in which a side should have sent audio and none arrived, since the answer, takeover or last transfer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AudioGaps {
    /// The total of the gaps that have ended, in milliseconds.
    pub ended_ms: u32,
    /// The length of the current gap in milliseconds, or 0. The next packet may yet show it to be silence suppression.
    pub open_ms: u32,
}

/// A session's final statistics.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct FinalSessionStats {
    /// The statistics of the packets received from side A and from side B, for each stream.
    pub streams: SmallVec<[[SideStats; 2]; 1]>,
    /// The gaps in the audio from sides A and B.
    pub gaps: [AudioGaps; 2],
    /// For how long sides A and B sent only RTCP before a hold or the end, in milliseconds. That is either muting or a
    /// fault behind the party, so it is not in `gaps`.
    pub muted_ms: [u32; 2],
    /// The time that `gaps` covers, in milliseconds.
    pub monitored_ms: u32,
    /// For how long the worker did not run while audio was flowing, in milliseconds.
    pub stalled_ms: u32,
    /// The session was lost in a worker crash; the statistics are the last known, or missing.
    pub failed: bool,
}

impl FinalSessionStats {
    /// A side's statistics for the first stream that was used, which is the audio in a voice call. Some peers offer
    /// audio twice, with and without SRTP, and there may also be a fax stream.
    #[must_use]
    pub fn side(&self, side: Side) -> Option<&SideStats> {
        let is_used = |sides: &&[SideStats; 2]| sides.iter().any(|side| side.packets > 0);
        self.streams.iter().find(is_used).or(self.streams.first()).map(|sides| &sides[side.index()])
    }

    /// When media last arrived from any side.
    #[must_use]
    pub fn last_media(&self) -> Option<Instant> {
        self.streams.iter().flatten().filter_map(|side| side.last_media).max()
    }
}

/// Receive statistics for one side of one stream.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SideStats {
    /// Valid media packets received, whether forwarded or not.
    pub packets: u64,
    /// The bytes of the received media packets, including their headers.
    pub bytes: u64,
    /// Packets missing by sequence number (RFC 3550 A.3).
    pub lost: u64,
    /// The lost packets as a percentage of the expected packets.
    pub loss_percent: f32,
    /// The percentage of packets that were lost or too late to be played, apart from those in gaps.
    pub missed_percent: f32,
    /// Interarrival jitter (RFC 3550 A.8) in milliseconds, the mean over the session.
    pub jitter_ms: f32,
    /// Estimated listening quality in the worse direction of this side's leg, apart from gaps: 1.0–4.5 (ITU-T G.107,
    /// simplified), or 0.0 without packets.
    pub mos: f32,
    /// The round-trip time between the relay and this side as measured by RTCP, in milliseconds; `None` if the side
    /// sends no reports.
    pub round_trip_ms: Option<f32>,
    /// The loss in percent between the relay and this side; `None` without two RTCP reports.
    pub downstream_loss_percent: Option<f32>,
    /// This side's RTCP has acknowledged none of the audio sent to it. It received none, or never sends report blocks.
    pub acknowledges_nothing: bool,
    /// The jitter in this side's last RTCP report, in milliseconds.
    pub downstream_jitter_ms: Option<f32>,
    /// The DSCP with which this side's RTP arrives. It costs system calls, so only sessions with a media engine have
    /// it.
    pub dscp: Option<u8>,
    /// Changes of the SSRC, which restart the sequence.
    pub ssrc_changes: u32,
    /// RTCP packets received.
    pub rtcp_packets: u32,
    /// The packets from this side that were dropped, by reason.
    pub dropped: DropCounts,
    /// When the last media packet from this side arrived.
    pub last_media: Option<Instant>,
    /// The last audio payload type, for the CDR's codec.
    pub payload: Option<u8>,
    /// The number of DTMF digits (RFC 4733 events) that this side sent.
    pub digits: u32,
}
