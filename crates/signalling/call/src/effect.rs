//! All effects that a call can ask its driver to execute, in order.

mod event;
pub mod siprec;
pub mod voicemail;

use crate::note::TraceNote;
use crate::record::CdrOperation;
use bytes::Bytes;
use dtls::SdpParameters;
pub use event::{MetricEvent, TakeoverReinviteResponse, TrunkDirection};
use routing::AttemptTarget;
use serde::{Deserialize, Serialize};
use sip::sdp::MediaProtocol;
use sip::{AddressScope, Flow, OutgoingMessageSummary};
use smallvec::SmallVec;
use srtp::{IndexSnapshot, Keys};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

/// An action for the driver. Effects are executed in order; each variant names the input that answers it.
#[derive(Clone, Debug)]
pub enum Effect {
    /// Send a message. `to.connection == 0` on a stream transport means: open or re-use a connection to `to.remote`.
    /// May be answered by [`crate::Input::Unreachable`] with the same mark.
    Send {
        /// The serialised message.
        bytes: Bytes,
        /// The flow to send it on.
        to: Flow,
        /// An ID chosen by the call, to match a send failure.
        mark: u32,
        /// Summary of the message.
        outline: OutgoingMessageSummary,
    },
    /// Acquire a channel of the ingress trunk, within its CPS limit, or of the calling SIP user. Answered by
    /// [`crate::Input::Admitted`].
    AcquireIngress {
        /// The trunk or SIP user.
        from: AttemptTarget,
    },
    /// Record that a call was offered to a customer's PBX, so that the PBX may forward it with the original caller ID.
    Delivered(DeliveredCallerId),
    /// Find out whether any node recently reported this [`Effect::Delivered`]. Answered by
    /// [`crate::Input::DeliveryChecked`].
    CheckDelivery(DeliveredCallerId),
    /// Query an external server before routing. Answered by [`crate::Input::Replied`]. The call has its own deadline.
    Inquire {
        /// An ID chosen by the call, to match the reply.
        id: u32,
        /// The question.
        inquiry: Box<crate::inquiry::ExternalQuery>,
    },
    /// Add a DID that has placed an emergency call to the [`crate::EmergencyCallbacks`] of all nodes.
    ExpectCallback {
        /// The DID and its party.
        caller: crate::callbacks::EmergencyCaller,
        /// For how long.
        period: Duration,
    },
    /// Acquire an egress channel for an attempt and resolve its next hops. Answered by
    /// [`crate::Input::EgressAcquired`].
    AcquireEgress {
        /// The attempt number.
        attempt: u32,
        /// Trunk, registered trunk or user.
        target: AttemptTarget,
        /// The seed for the weighted shuffle of the trunk's gateways.
        seed: u64,
        /// Whether other attempts remain, and whether this is an emergency call.
        flags: AttemptFlags,
        /// The accounts that must have a channel for the call, besides that of `target`. The call keeps it while
        /// [`crate::Call::accounts_with_channels`] lists them.
        payers: Box<[schema::Name]>,
        /// The credit that each paying account must have. Otherwise the result is
        /// [`crate::input::ChannelRefusal::Credit`].
        wants: CreditReservations,
    },
    /// Count an attempt for fraud control. Its answer and its end follow from its CDR. Ordinary legs are not counted.
    Watch {
        /// The attempt number.
        attempt: u32,
        /// The paying account and the destination.
        leg: Box<fraud::MonitoredLeg>,
    },
    /// List the credit that a leg's attempt has reserved. Answered at once by [`crate::Input::AttemptReservations`],
    /// whereas [`Self::Reserve`] may have to wait for the ledger.
    ListReservations {
        /// The attempt that was answered.
        attempt: u32,
    },
    /// Reserve more credit for an answered leg. Answered by [`crate::Input::Reserved`]. The leg's CDR releases the
    /// unused part.
    Reserve {
        /// The attempt that created the leg.
        attempt: u32,
        /// The total amount to reserve.
        wants: CreditReservation,
    },
    /// Watch the registrations of a party that does not respond, at any node. [`crate::Input::Returned`] reports a flow
    /// that was not tried yet. Nothing is reported if there is none within [`UnresponsiveRegisteredParty::timeout`].
    AwaitReconnect(Box<UnresponsiveRegisteredParty>),
    /// Release the ingress channel.
    ReleaseIngress {
        /// The trunk or SIP user.
        from: AttemptTarget,
    },
    /// Release an attempt's egress channel.
    ReleaseEgress {
        /// The trunk or SIP user on which the channel was acquired.
        target: AttemptTarget,
    },
    /// Report the outcome of a request to a gateway, for health tracking.
    Outcome {
        /// The trunk's name.
        trunk: Arc<str>,
        /// The gateway's name in the tables.
        gateway: Arc<str>,
        /// How the gateway responded, or why it did not.
        outcome: GatewayOutcome,
    },
    /// Allocate relay ports for each stream towards leg A and leg B, unless suitable ones are already held. Answered by
    /// [`crate::Input::Anchored`].
    Anchor {
        /// The ports to allocate, with one entry per `m=` line.
        ports: RelayPortRequests,
    },
    /// Configure the relay for one side of one stream.
    UpdateMedia(Box<RelayStreamUpdate>),
    /// Configure or use the media engine of the relay session. Digits for INFO come as [`crate::Input::MediaDigit`].
    Engine(Box<MediaEngineRequest>),
    /// Use the mailbox on a side. Answered by [`crate::Input::Voicemail`].
    Voicemail(Box<voicemail::VoicemailRequest>),
    /// Store the audio of the relay session until it is freed. May be answered by [`crate::Input::RecordingLost`].
    StartRecording {
        /// The accounts that may listen to the recording.
        accounts: Vec<String>,
    },
    /// Act for the session with the external recorder of this name. May be answered by [`crate::Input::Siprec`].
    Siprec(Box<(schema::Name, siprec::SiprecRequest)>),
    /// Exchange the call's audio with a WebSocket service. [`crate::Input::Stream`] reports when that cannot continue.
    Stream(Box<AudioStreamRequest>),
    /// Deliver a report to the coordinator of a queue or room, which may send [`crate::Input::Visit`]. It may be lost.
    Visit(Box<proto::VisitReport>),
    /// Deliver a report to another call of the bridge, as its [`crate::Input::Bridge`]. It may be lost.
    Bridge(Box<(crate::id::CallId, proto::BridgeReport)>),
    /// Release the relay's ports. Answered by [`crate::Input::MediaFreed`].
    FreeMedia,
    /// Publish the result of an action. It may repeat one from before a takeover.
    ActionEnded(Box<proto::CallAction>),
    /// Write a CDR. [`CdrOperation::Open`] must be able to survive a process crash before the next effect is executed.
    Record(CdrOperation),
    /// Replicated state has changed. The driver calls [`crate::Call::checkpoint`] if it has a standby.
    Checkpoint(CheckpointKind),
    /// Update metrics.
    Event(MetricEvent),
    /// Record a decision in the SIP trace.
    Note(TraceNote),
    /// The last effect. All channels and ports have been released.
    Ended,
}

impl Effect {
    /// Whether it sends an INVITE that starts a dialog.
    #[must_use]
    pub fn sends_initial_invite(&self) -> bool {
        matches!(self, Self::Send { outline: summary, .. }
            if summary.method == sip::Method::Invite && summary.code.is_none() && !summary.is_within)
    }

    /// Whether this sends a final response other than 2xx to an INVITE.
    #[must_use]
    pub fn rejects_invite(&self) -> bool {
        matches!(self, Self::Send { outline: summary, .. }
            if summary.method == sip::Method::Invite && summary.code.is_some_and(|code| code >= 300))
    }
}

/// A request to a call's media engine.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum MediaEngineRequest {
    /// Start or reconfigure the engine. With `None` it stops, and packets are relayed unchanged.
    Configure(Option<transcoder::EnginePlan>),
    /// Send the other party a digit that arrived in INFO.
    Info {
        /// The side that sent the digit.
        from: MediaSide,
        /// The digit.
        digit: transcoder::Digit,
    },
    /// Play a sound to a party instead of the other party's audio.
    Play {
        /// The side that hears it.
        to: MediaSide,
        /// What to play; `None` stops the playback.
        playback: Option<Playback>,
    },
}

/// A request about a call's stream. A call has at most one at a time.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum AudioStreamRequest {
    /// Start the stream, on the attempt's connection or on a new one.
    Start(AudioStreamStart),
    /// Send the service a DTMF key.
    Digit(char),
    /// End the stream.
    Stop,
}

/// The stream to start, and the call details for its service.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AudioStreamStart {
    /// The name of the stream's row.
    pub name: Arc<str>,
    /// The number of the attempt that led to the stream.
    pub attempt: u32,
    /// The side that talks to the service.
    pub party: MediaSide,
    /// The account of the called number; empty if it has none.
    pub account: Arc<str>,
    /// The caller ID, or `anonymous`.
    pub caller: Arc<str>,
    /// The called number.
    pub called: Arc<str>,
}

/// A sound to play.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Playback {
    /// The audio.
    pub sound: prompts::Sound,
    /// The time that has already been played.
    pub offset: Duration,
    /// Whether the sound starts again when it ends.
    pub repeats: bool,
}

/// Describes a registered party that does not respond to an in-dialog request, so that the driver can watch for its
/// next registration.
#[derive(Clone, Debug)]
pub struct UnresponsiveRegisteredParty {
    /// The ID (`mark`) that the request had in its [`Effect::Send`].
    pub mark: u32,
    /// The SIP user or registered trunk.
    pub party: AttemptTarget,
    /// The party's Contact in the call, which it also registers.
    pub contact: Box<str>,
    /// The flows that the request was sent over, starting with the one that the leg was using.
    pub tried: Vec<Flow>,
    /// How long the request has been unanswered.
    pub waited: Duration,
    /// How long to watch for a new registration.
    pub timeout: Duration,
}

/// One reservation per paying account that is under credit control.
pub type CreditReservations = SmallVec<[CreditReservation; 1]>;

/// The total credit to reserve from an account for an attempt.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CreditReservation {
    /// The paying account, its [daily limit](ledger::credit::daily_name), or the [book of its
    /// bundle](ledger::bundle_book).
    pub account: Arc<str>,
    /// The amount, and the limits that it counts against.
    pub amount: ledger::credit::ReservationRequest,
    /// What an attempt reserves instead if this is refused: money, if a bundle has too few seconds.
    pub fallback: Option<Box<Self>>,
}

/// Flags that describe how an attempt relates to the other attempts of its call.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct AttemptFlags {
    /// Other attempts remain, so a trunk known to be unavailable is skipped with
    /// [`crate::input::ChannelRefusal::Down`].
    pub has_others: bool,
    /// An emergency call: trunk limits do not apply, and gateways marked as down are tried too.
    pub is_emergency: bool,
    /// A callback from an emergency service: the limits of the called trunk and account do not apply.
    pub is_callback: bool,
    /// The attempt had its channels before a takeover, so no channel or CPS limit refuses it now.
    pub is_resumed: bool,
}

/// The relay ports that a call requests, for each stream towards leg A and leg B.
pub type RelayPortRequests = SmallVec<[[RelayPortRequest; 2]; 1]>;

/// The port request for one side of one stream.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RelayPortRequest {
    /// The party's address, which is used to select a local address that the party can reach.
    pub peer: IpAddr,
    /// Our media address already advertised to the party. It is kept if it is still suitable.
    pub held: Option<SocketAddr>,
}

impl RelayPortRequest {
    /// Whether the party can reach the address already advertised, as far as the call can determine.
    #[must_use]
    pub fn can_keep_advertised_address(&self) -> bool {
        self.held.is_some_and(|held| {
            held.is_ipv6() == self.peer.is_ipv6() && AddressScope::of(held.ip()) == AddressScope::of(self.peer)
        })
    }
}

/// Which side of the relay.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash, Serialize, Deserialize, Default)]
pub enum MediaSide {
    /// Towards the caller's leg.
    #[default]
    A,
    /// Towards the callee's leg.
    B,
}

pub(crate) const SIDES: [MediaSide; 2] = [MediaSide::A, MediaSide::B];

impl MediaSide {
    /// The other side of the call.
    #[must_use]
    pub const fn other(self) -> Self {
        match self {
            Self::A => Self::B,
            Self::B => Self::A,
        }
    }

    /// 0 for the caller's side, 1 for the callee's.
    #[must_use]
    pub const fn index(self) -> usize {
        match self {
            Self::A => 0,
            Self::B => 1,
        }
    }
}

/// The new relay configuration for one side of one stream.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RelayStreamUpdate {
    /// Index of the m= line.
    pub stream: usize,
    /// The side of the call that this configuration applies to.
    pub side: MediaSide,
    /// The offer/answer stage of the side's SDP.
    pub stage: NegotiationStage,
    /// The source IP address of the party's SIP messages. Behind NAT, its media usually comes from there too. `None`
    /// while several forks might answer.
    pub host: Option<IpAddr>,
    /// The RTP destination from the side's SDP; `None` if it is unknown or the stream is rejected.
    pub remote: Option<SocketAddr>,
    /// The media host name and port, set instead of `remote` if the SDP does not give an IP address.
    pub unknown: Option<UnresolvedMediaAddress>,
    /// The RTCP destination; `None` for the RTP port plus one.
    pub rtcp: Option<SocketAddr>,
    /// RTP and RTCP on one port (RFC 5761).
    pub rtcp_mux: bool,
    /// Media may be sent to this side.
    pub receives: bool,
    /// Media is accepted from this side.
    pub sends: bool,
    /// The media transport protocol.
    pub protocol: MediaProtocol,
    /// How the packets are encrypted.
    pub protection: MediaEncryption,
    /// The DTLS-SRTP parameters. The handshake supplies the keys and then the peer's address. `None` without DTLS-SRTP.
    pub handshake: Option<Arc<SdpParameters>>,
    /// The stream whose port and keys this side also uses for this one (BUNDLE, RFC 8843).
    pub bundle: Option<u8>,
    /// The stream continues one that another node relayed. Set right after the takeover of an answered call.
    pub resumes: bool,
    /// After a takeover: the previous node's SRTP state for the packets sent to this side and for those received from
    /// it.
    pub progress: Option<Arc<[IndexSnapshot; 2]>>,
    /// The negotiated payload types; empty allows any.
    pub payloads: SmallVec<[NegotiatedPayloadType; 8]>,
}

/// How the packets of a stream are encrypted between us and a side.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum MediaEncryption {
    /// Unencrypted.
    Clear,
    /// End-to-end SRTP with keys that the two parties share (RFC 4568).
    Passed,
    /// SRTP is required but there are no keys yet, so no packets are accepted or sent.
    Awaited,
    /// SRTP terminated by the relay.
    Keys {
        /// The keys that protect packets sent to the side.
        ours: Keys,
        /// The keys that protect packets received from the side.
        theirs: Keys,
    },
}

/// The offer/answer stage of a side's SDP.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum NegotiationStage {
    /// Offer and answer agree.
    #[default]
    Agreed,
    /// The side has made an offer and must now be able to receive media (RFC 3264 §5.1).
    Offered {
        /// The other side is a new party that has sent no SDP yet, rather than a party that was on hold.
        to_new: bool,
    },
}

/// A media destination whose IP address is not in the SDP, so it must be resolved by DNS or found by latching.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct UnresolvedMediaAddress {
    /// The host name; `None` if the SDP has no address at all.
    pub host: Option<Arc<str>>,
    /// The RTP port from the SDP.
    pub port: u16,
}

/// One negotiated payload type.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct NegotiatedPayloadType {
    /// The payload type that the side sends, 0–127.
    pub number: u8,
    /// The payload type that the other side expects. It differs if the sender uses its own numbering, contrary to RFC
    /// 3264 §5.1.
    pub forward_as: u8,
    /// The clock rate in Hz.
    pub clock_rate: u32,
    /// RFC 4733 events rather than audio.
    pub is_event: bool,
}

/// The record that a call with a given caller ID was offered to an account. It lets the account's PBX forward the call
/// with that caller ID.
#[derive(Clone, PartialEq, Eq, Hash, Debug, serde::Serialize, serde::Deserialize)]
pub struct DeliveredCallerId {
    /// The called account.
    pub account: Arc<str>,
    /// The caller ID presented to the account.
    pub caller: schema::E164,
}

/// The outcome of a request to a gateway.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum GatewayOutcome {
    /// Any response that does not indicate that the gateway is down.
    Alive,
    /// A 503, with its Retry-After in seconds if present.
    Unavailable(Option<u32>),
    /// No response.
    Timeout,
    /// A transport error.
    Unreachable,
    /// TLS failed.
    Tls(sip::TlsFault),
}

impl Effect {
    /// Whether this configures the relay for the party on `side`.
    pub(crate) fn configures_relay_for_side(&self, side: MediaSide) -> bool {
        matches!(self, Self::UpdateMedia(update) if update.side == side)
    }
}

/// The points in a call's life at which its state is checkpointed for the standby node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CheckpointKind {
    /// An INVITE is about to be sent on leg B, or a party's INVITE is about to get its 100.
    Inviting,
    /// A provisional response with a To tag or SDP was forwarded, or the call failed over to the next attempt.
    Provisional,
    /// The answer is about to go to the caller.
    Answered,
    /// The caller's ACK arrived without changing the session. The checkpoint differs only in that the 2xx is no longer
    /// pending ([`Checkpoint::with_caller_ack`]).
    ///
    /// [`Checkpoint::with_caller_ack`]: crate::Checkpoint::acknowledged
    Acknowledged,
    /// The session changed through a re-INVITE, an UPDATE, a refresh or the answer to a late offer.
    SessionChanged,
    /// The call has ended.
    Ended,
}

impl CheckpointKind {
    /// Whether this checkpoint is taken during call setup, so that another one will soon supersede it.
    #[must_use]
    pub const fn is_soon_superseded(self) -> bool {
        matches!(self, Self::Inviting | Self::Provisional | Self::Answered)
    }
}
