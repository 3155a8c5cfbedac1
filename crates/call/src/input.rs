//! Everything that can happen to a call. Time and context come beside it, never in it.

use crate::effect::MediaSide;
use crate::record::UNREADABLE;
use credit::Money;
use serde::{Deserialize, Serialize};
use sip::{Flow, Message, Transport};
use smallvec::SmallVec;
use srtp::{Keys, Progress};
use std::net::SocketAddr;
use std::sync::Arc;

/// One event.
#[derive(Clone, Debug)]
pub enum Input {
    /// A checked SIP message of this call.
    Message {
        /// The message: [`sip::Message::check`] has passed, and a request knows its source ([`sip::Message::from_source`]).
        message: Message,
        /// How it came.
        flow: Flow,
    },
    /// Answers [`crate::Effect::Admit`].
    Admitted(Result<(), Refused>),
    /// Answers [`crate::Effect::CheckDelivery`] with the caller, if the delivery is confirmed.
    DeliveryChecked(Option<model::E164>),
    /// Answers [`crate::Effect::Seize`].
    Seized {
        /// Which attempt.
        attempt: u32,
        /// Where to send it, best first (never empty), or why not.
        result: Result<SmallVec<[Hop; 1]>, Refused>,
    },
    /// Answers [`crate::Effect::Reserve`].
    Reserved {
        /// Which attempt.
        attempt: u32,
        /// All that is reserved for it.
        total: Money,
    },
    /// Answers [`crate::Effect::Anchor`]: our media address for each stream towards leg A and leg B, or no port was left.
    Anchored(Option<SmallVec<[[SocketAddr; 2]; 1]>>),
    /// Media of a side was heard for the first time.
    MediaHeard(MediaSide),
    /// Both sides should have sent since the answer, and only this one was heard, or neither.
    MediaUnheard {
        /// Who was heard.
        heard: Option<MediaSide>,
    },
    /// Instead of [`Input::MediaUnheard`]: this side sends, and what it sends cannot be decrypted.
    MediaUnreadable(MediaSide),
    /// No media on any side that should send, for the relay's limit.
    MediaSilent {
        /// Time since the last packet. It is not billed.
        quiet: std::time::Duration,
    },
    /// Answers [`crate::Effect::FreeMedia`]: the last figures.
    MediaFreed(Box<MediaStats>),
    /// A handshake has given the keys of a stream.
    MediaSecured {
        /// Whose.
        side: MediaSide,
        /// Index of the m= line.
        stream: usize,
        /// What we send is sealed with them.
        ours: Keys,
        /// What comes is.
        theirs: Keys,
    },
    /// A party gives up the keys that another node has made with it, and begins another handshake: it has to be told our certificate.
    MediaRenews {
        /// Whose.
        side: MediaSide,
        /// Index of the m= line.
        stream: usize,
    },
    /// A handshake has failed: the call cannot be heard.
    MediaInsecure {
        /// Whose.
        side: MediaSide,
        /// For the record.
        reason: &'static str,
    },
    /// How far the encrypted streams of a side have come, sealed by us and opened from it: whoever takes the call over goes on from there.
    MediaProgress {
        /// Which side.
        side: MediaSide,
        /// Index of the m= line.
        stream: usize,
        /// Of what we send, and of what comes.
        progress: Box<[Progress; 2]>,
    },
    /// A message could not be handed to the network (ICMP, connection refused or broken).
    Unreachable {
        /// The mark of its [`crate::Effect::Send`].
        mark: u32,
        /// The cause, if TLS failed.
        tls: Option<sip::TlsFault>,
    },
    /// Answers [`crate::Effect::Seek`].
    Returned {
        /// The mark of the request that waits.
        mark: u32,
        /// How the party is reached now.
        flow: Flow,
    },
    /// An operator, a drain or a shutdown ends the call.
    Hangup {
        /// For the record, such as `operator` or `shutdown`.
        reason: &'static str,
    },
}

/// Why a trunk does not take a call now.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Refused {
    /// All channels are in use.
    Channels,
    /// Too many calls in this second.
    Rate,
    /// Whoever leads the trunk's limits in the cluster cannot be asked.
    NoLeader,
    /// Nothing is registered there.
    NotRegistered,
    /// Its name does not resolve.
    Unresolvable,
    /// The trunk or user is not there any more.
    Gone,
    /// No name server says where it is.
    Unanswered,
    /// Its gateways are known to be dead or to want a pause, and there are others to try.
    Down,
    /// Whoever pays has too little left.
    Credit,
    /// What whoever pays has left is not known here now.
    NoBooks,
}

/// One place where an attempt can be sent.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Hop {
    /// The gateway as the tables name it, for its health; `None` for a registered contact.
    pub gateway: Option<Arc<str>>,
    /// The host part of the Request-URI, with its port if one was written.
    pub host: Arc<str>,
    /// The whole Request-URI instead, when a registered contact prescribes it.
    pub uri: Option<Arc<str>>,
    /// Path of a registration, to be written as Route.
    pub route: Option<Arc<str>>,
    /// The transport.
    pub transport: Transport,
    /// The resolved address.
    pub remote: SocketAddr,
    /// The flow of a registration, to be used instead of a new one.
    pub flow: Option<Flow>,
    /// How much a registered contact is preferred, in thousandths: equal ones are called together (RFC 3261 §16.6). Whoever takes
    /// a call over asks for its contacts anew.
    #[serde(skip)]
    pub q: u16,
}

impl Hop {
    /// How it is reached.
    pub(crate) fn carrier(&self) -> Transport {
        self.flow.map_or(self.transport, |flow| flow.transport)
    }

    /// Whether it is reached over WebSocket, as browsers are.
    pub(crate) fn is_web(&self) -> bool {
        self.carrier().is_web()
    }
}

/// Media figures of one side of a call (of its first audio stream).
#[derive(Clone, Copy, PartialEq, Debug, Default, Serialize, Deserialize)]
pub struct SideStats {
    /// Packets taken from this side.
    pub packets: u64,
    /// Bytes of their payload.
    pub bytes: u64,
    /// Packets lost on the way to us.
    pub lost: u64,
    /// Interarrival jitter in milliseconds (RFC 3550 §6.4.1).
    pub jitter_ms: f32,
    /// Estimated listening quality, 1.0–4.5 (ITU-T G.107), 0 if unknown.
    pub mos: f32,
    /// The payload type last seen.
    pub payload_type: Option<u8>,
}

/// Media figures of a call.
#[derive(Clone, Copy, PartialEq, Debug, Default, Serialize, Deserialize)]
pub struct MediaStats {
    /// From leg A.
    pub a: SideStats,
    /// From leg B.
    pub b: SideStats,
}

impl Input {
    /// Whose audio cannot be decrypted, and why, if it says that.
    #[must_use]
    pub const fn undecipherable(&self) -> Option<(MediaSide, &'static str)> {
        if let Self::MediaInsecure { side, reason } = self {
            Some((*side, *reason))
        } else if let Self::MediaUnreadable(side) = self {
            Some((*side, UNREADABLE))
        } else {
            None
        }
    }
}
