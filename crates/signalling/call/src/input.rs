//! All inputs to a call. The time and the context are passed separately.

mod media_stats;

pub use crate::hop::NextHop;
pub(crate) use crate::hop::{ANNOUNCEMENT_PSEUDO_FLOW, ANNOUNCEMENT_URI_HOST};
pub use media_stats::{AudioGaps, MediaSideStats, MediaStats};

use crate::effect::MediaSide;
use crate::record::CDR_REASON_UNDECRYPTABLE_MEDIA;
use ledger::credit::Money;
use serde::{Deserialize, Serialize};
use sip::{Flow, Message};
use smallvec::SmallVec;
use srtp::{IndexSnapshot, Keys};
use std::net::SocketAddr;
use std::sync::Arc;

/// One input to a call.
#[derive(Clone, Debug)]
pub enum Input {
    /// A validated SIP message for this call.
    Message {
        /// The message. It has passed [`sip::Message::check`], and a request has its source address recorded
        /// ([`sip::Message::from_source`]).
        message: Message,
        /// The flow on which it arrived.
        flow: Flow,
    },
    /// The result of the ingress channel request, [`crate::Effect::AcquireIngress`].
    Admitted(Result<(), ChannelRefusal>),
    /// The result of [`crate::Effect::CheckDelivery`]: the original caller's number if the delivery is confirmed,
    /// otherwise `None`.
    DeliveryChecked(Option<schema::E164>),
    /// The reply to [`crate::Effect::Inquire`]. It is ignored after the deadline.
    Replied {
        /// The inquiry's ID.
        id: u32,
        /// The reply.
        reply: Box<crate::inquiry::ExternalQueryReply>,
    },
    /// The result of an egress channel request, [`crate::Effect::AcquireEgress`].
    EgressAcquired {
        /// The attempt number.
        attempt: u32,
        /// The next hops, best first and never empty, or the reason for refusal.
        result: Result<SmallVec<[NextHop; 1]>, ChannelRefusal>,
    },
    /// Answers [`crate::Effect::ListReservations`].
    AttemptReservations {
        /// The attempt number.
        attempt: u32,
        /// Each paying account or bundle, with the amount reserved from it.
        totals: Vec<(Arc<str>, Money)>,
    },
    /// The result of a credit reservation, [`crate::Effect::Reserve`].
    Reserved {
        /// The attempt number.
        attempt: u32,
        /// The paying account.
        account: Arc<str>,
        /// The total credit reserved from the account for the attempt.
        total: Money,
    },
    /// Answers [`crate::Effect::Anchor`]: our media address for each stream towards leg A and leg B, or `None` if no
    /// ports were free.
    Anchored(Option<SmallVec<[[SocketAddr; 2]; 1]>>),
    /// The first media packet from a side was received.
    MediaHeard(MediaSide),
    /// A gap in the audio from side A or B has ended, or has become long.
    MediaGaps([AudioGaps; 2]),
    /// Whether the kernel forwards the audio, and would go on for a while after a crash of this process.
    MediaSurvivesCrash(bool),
    /// Answers [`crate::effect::MetricEvent::Transferring`] with the statistics so far.
    MediaMeasured(Box<MediaStats>),
    /// After a takeover, neither party sends its RTP to this node.
    MediaMissing,
    /// This side sends media that cannot be decrypted.
    MediaUnreadable(MediaSide),
    /// RTP timeout: no side that should send has done so within the relay's limit.
    MediaSilent {
        /// The time since the last media packet, which is not billed.
        quiet: std::time::Duration,
    },
    /// Answers [`crate::Effect::FreeMedia`] with the final statistics.
    MediaFreed(Box<MediaStats>),
    /// A DTLS handshake has produced the SRTP keys for a stream.
    MediaSecured {
        /// The side of the handshake.
        side: MediaSide,
        /// Index of the m= line.
        stream: usize,
        /// The keys for packets that we send.
        ours: Keys,
        /// The keys for packets that we receive.
        theirs: Keys,
    },
    /// A party discards the keys negotiated with another node and starts a new DTLS handshake, so it needs this node's
    /// certificate fingerprint.
    MediaRenews {
        /// The party's side.
        side: MediaSide,
        /// Index of the m= line.
        stream: usize,
    },
    /// A DTLS handshake failed, so the call has no audio.
    MediaInsecure {
        /// The side of the handshake.
        side: MediaSide,
        /// The reason for the CDR.
        reason: &'static str,
    },
    /// The SRTP state of a side's outgoing and incoming streams. A node that takes over continues from it.
    MediaProgress {
        /// The side of the call whose SRTP state is reported.
        side: MediaSide,
        /// Index of the m= line.
        stream: usize,
        /// The SRTP state for sending and for receiving.
        progress: Box<[IndexSnapshot; 2]>,
    },
    /// The media engine has a digit for a party that receives digits in INFO.
    MediaDigit {
        /// The receiving side.
        to: MediaSide,
        /// The digit.
        digit: transcoder::Digit,
    },
    /// Pauses (`true`) or resumes the call's recording, including that by an external recorder.
    PauseRecording(bool),
    /// Like [`Self::PauseRecording`], but the recordings of other accounts do not change.
    PauseAccountRecording {
        /// The account's name.
        account: String,
        /// `false` resumes.
        is_paused: bool,
    },
    /// The decision of the coordinator of a queue or room ([`crate::Effect::Visit`]).
    Visit(Box<proto::VisitVerdict>),
    /// The report of another call ([`crate::Effect::Bridge`]), with its ID.
    Bridge(Box<(crate::id::CallId, proto::BridgeReport)>),
    /// A part of the recording could not be stored.
    RecordingLost,
    /// The result of [`crate::Effect::Voicemail`], with its request.
    Voicemail(Box<(crate::effect::voicemail::VoicemailRequest, crate::effect::voicemail::VoicemailReply)>),
    /// Begins a call for the API, instead of an INVITE.
    Place(Box<proto::PlaceCallRequest>),
    /// Queues an action, unless [`crate::Call::api_action_refusal_reason`] has a reason against it.
    Action(Box<proto::CallAction>),
    /// A fraud incident ends the call, unless an emergency service is a party to it.
    FraudBlock,
    /// Answers [`crate::Effect::Siprec`].
    Siprec(Box<(schema::Name, SiprecReply)>),
    /// The service of a stream ([`crate::Effect::Stream`]) no longer takes part in the call.
    Stream {
        /// The number of the attempt that led to the stream.
        attempt: u32,
        /// The reason.
        end: AudioStreamEndReason,
    },
    /// A message could not be handed to the network (ICMP, connection refused or broken).
    Unreachable {
        /// The ID (`mark`) that the message had in its [`crate::Effect::Send`].
        mark: u32,
        /// The cause, if TLS failed.
        tls: Option<sip::TlsFault>,
    },
    /// A party awaited with [`crate::Effect::AwaitReconnect`] has registered over a new flow.
    Returned {
        /// The ID (`mark`) of the request that is waiting for the party to reconnect.
        mark: u32,
        /// The party's new flow.
        flow: Flow,
    },
    /// An operator, a drain or a shutdown ends the call.
    Hangup {
        /// The reason for the CDR, such as `operator` or `shutdown`.
        reason: &'static str,
    },
}

/// Why a stream does not continue.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum AudioStreamEndReason {
    /// The service has closed the connection normally.
    Finished,
    /// The service hands its caller to this destination.
    Transfer(schema::Destination),
    /// The connection to the service cannot be restored. This is the stream's `on_disconnect`.
    Unreachable(schema::Destination),
    /// The same for a stream without `on_disconnect`.
    Lost,
    /// The stream is no longer in the tables.
    Deleted,
}

/// The driver's answer to a [`crate::Effect::Siprec`].
#[derive(Clone, Debug)]
pub enum SiprecReply {
    /// The recorder's next hops, best first; empty if none is known to work.
    Located(Vec<NextHop>),
    /// The RTP address of each stream for our SDP; `None` if no ports were free.
    Opened(Option<[SocketAddr; 2]>),
    /// The destination rules do not allow media to an address in the recorder's SDP.
    Forbidden,
}

/// Why a channel request was refused.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ChannelRefusal {
    /// All channels are in use.
    Channels,
    /// The CPS limit is reached.
    Rate,
    /// The node that coordinates the trunk's cluster-wide limits is unreachable.
    NoLeader,
    /// The target has no registration.
    NotRegistered,
    /// The target's host name does not resolve.
    Unresolvable,
    /// The trunk or user no longer exists.
    Gone,
    /// No DNS server responds.
    Unanswered,
    /// The trunk's gateways are down or have requested a pause, and other routes remain.
    Down,
    /// The paying account has insufficient credit.
    Credit,
    /// The paying account's credit is currently unknown on this node.
    NoBooks,
    /// The stream's service accepts no connection.
    NoService,
    /// An account that pays for the leg or receives it has reached its channel limit.
    AccountLimit,
    /// Such an account has reached its CPS limit.
    AccountRate,
}

impl Input {
    /// The side whose audio cannot be decrypted and the reason, if this input reports that.
    #[must_use]
    pub const fn decryption_failure(&self) -> Option<(MediaSide, &'static str)> {
        if let Self::MediaInsecure { side, reason } = self {
            Some((*side, *reason))
        } else if let Self::MediaUnreadable(side) = self {
            Some((*side, CDR_REASON_UNDECRYPTABLE_MEDIA))
        } else {
            None
        }
    }
}
