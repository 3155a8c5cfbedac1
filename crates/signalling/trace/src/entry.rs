//! The entries of a SIP trace: messages, and the decisions between them.

use bytes::Bytes;
use call::effect::{GatewayOutcome, MediaSide, TakeoverReinviteResponse};
use call::input::MediaStats;
use call::note::TraceNote;
use placement::NodeId;
use primitives::clock::Instant;
use serde::{Deserialize, Serialize};
use sip::{Flow, Transport};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

/// The most retransmissions of a message whose times are kept. RFC 3261's timers allow ten.
pub const MAX_TIMED_RETRANSMISSIONS: usize = 32;
/// The unit of [`Tick`], in microseconds.
const TICK_MICROS: u64 = 100;

/// Time since a trace began, in tenths of a millisecond: small, and enough for five days.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug, Serialize, Deserialize)]
pub struct Tick(u32);

impl Tick {
    pub(super) fn of(began: Instant, now: Instant) -> Self {
        let micros = u64::try_from(now.since(began).as_micros()).unwrap_or(u64::MAX);
        Self(u32::try_from(micros / TICK_MICROS).unwrap_or(u32::MAX))
    }

    /// Returns the raw tick count.
    pub(super) const fn to_bits(self) -> u32 {
        self.0
    }

    /// Creates a tick from a raw count.
    pub(super) const fn of_bits(bits: u32) -> Self {
        Self(bits)
    }

    /// Converts to a duration.
    #[must_use]
    pub const fn span(self) -> Duration {
        Duration::from_micros(self.0 as u64 * TICK_MICROS)
    }
}

/// The direction of a message.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum MessageDirection {
    /// To this node.
    In,
    /// From this node.
    Out,
    /// Outgoing, but the send failed.
    Unsent,
}

/// The transport and addresses of a message.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct MessageEndpoints {
    /// The transport.
    pub transport: Transport,
    /// This node's address.
    pub local: SocketAddr,
    /// The peer's address.
    pub remote: SocketAddr,
}

impl MessageEndpoints {
    pub(super) const fn of(flow: &Flow) -> Self {
        Self { transport: flow.transport, local: flow.local, remote: flow.remote }
    }
}

/// One message and its retransmissions.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct TracedMessage {
    /// The direction.
    pub way: MessageDirection,
    /// The index of the message's transport and addresses in its section's list of hops.
    pub(super) hop: u8,
    /// Number of retransmissions.
    pub repeats: u16,
    /// Time of the last retransmission.
    pub last: Tick,
    /// The times of the first [`MAX_TIMED_RETRANSMISSIONS`] retransmissions.
    pub repeat_times: Vec<Tick>,
    /// The original length, since `bytes` may be truncated.
    pub length: u32,
    /// The message, with secrets masked.
    pub bytes: Bytes,
}

/// The content of a trace entry.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum EntryContent {
    /// A message was sent or received.
    Passed(TracedMessage),
    /// A decision made by the call.
    Note(TraceNote),
    /// The CDR row of a finished attempt or call, in the outbox's encoding.
    Row(#[serde(with = "serde_bytes")] Box<[u8]>),
    /// A gateway failed.
    Gateway {
        /// The name of the gateway's trunk.
        trunk: Arc<str>,
        /// The gateway's name in the tables.
        gateway: Arc<str>,
        /// The failure.
        fault: GatewayFault,
    },
    /// The first audio from a side arrived on this node.
    Heard(MediaSide),
    /// Media statistics for the part of the call that this node relayed.
    Media(Box<MediaStats>),
    /// The call came from another node.
    Came {
        /// The previous node.
        from: NodeId,
        /// The reason for the move.
        why: CallTakeoverReason,
    },
    /// The call went to another node.
    Went {
        /// The new node, if known.
        to: Option<NodeId>,
    },
    /// A party was sent a takeover request to move the call to this node.
    Followed {
        /// The party's address.
        remote: SocketAddr,
        /// The party's response to the takeover request.
        reply: TakeoverReply,
    },
}

/// How a gateway failed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum GatewayFault {
    /// The gateway answered 503, perhaps with Retry-After in seconds.
    Unavailable(Option<u32>),
    /// The gateway did not respond.
    Silent,
    /// The network reported the gateway unreachable.
    Unreachable,
    /// TLS to the gateway failed.
    Tls(sip::TlsFault),
}

impl GatewayFault {
    /// The failure that a gateway outcome indicates, if any.
    pub(super) const fn of(outcome: GatewayOutcome) -> Option<Self> {
        match outcome {
            GatewayOutcome::Alive => None,
            GatewayOutcome::Unavailable(seconds) => Some(Self::Unavailable(seconds)),
            GatewayOutcome::Timeout => Some(Self::Silent),
            GatewayOutcome::Unreachable => Some(Self::Unreachable),
            GatewayOutcome::Tls(fault) => Some(Self::Tls(fault)),
        }
    }
}

/// Why a call came from another node.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum CallTakeoverReason {
    /// The previous node failed.
    NodeLost,
    /// The previous node is draining.
    Drain,
}

/// A party's response to a takeover request.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum TakeoverReply {
    /// The party accepted the request.
    Follows,
    /// Temporarily unavailable (503).
    Busy,
    /// No response.
    Silent,
    /// The party no longer knows the call, or rejected the request.
    Refuses,
}

impl TakeoverReply {
    pub(super) const fn of(outcome: TakeoverReinviteResponse) -> Self {
        match outcome {
            TakeoverReinviteResponse::Answered => Self::Follows,
            TakeoverReinviteResponse::Busy => Self::Busy,
            TakeoverReinviteResponse::Silent => Self::Silent,
            TakeoverReinviteResponse::Gone => Self::Refuses,
        }
    }
}

/// A timestamped trace event.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Entry {
    /// Time since the trace began.
    pub at: Tick,
    /// The event.
    pub what: EntryContent,
}

impl Entry {
    /// The stored message size in bytes; 0 for other entries.
    pub(super) fn message_bytes(&self) -> usize {
        match &self.what {
            EntryContent::Passed(passed) => passed.bytes.len(),
            EntryContent::Note(_)
            | EntryContent::Row(_)
            | EntryContent::Gateway { .. }
            | EntryContent::Heard(_)
            | EntryContent::Media(_)
            | EntryContent::Came { .. }
            | EntryContent::Went { .. }
            | EntryContent::Followed { .. } => 0,
        }
    }
}

/// A part of a SIP trace: ordered entries, with the transports and addresses (hops) that their messages refer to.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub(super) struct EntriesWithEndpoints {
    hops: Vec<MessageEndpoints>,
    pub(super) entries: Vec<Entry>,
}

impl EntriesWithEndpoints {
    /// Interns a hop and returns its index. Hops beyond the limit get none and are not shown.
    fn hop(&mut self, hop: MessageEndpoints) -> u8 {
        if let Some(at) = self.hops.iter().position(|known| *known == hop) {
            return u8::try_from(at).unwrap_or(u8::MAX);
        }
        if self.hops.len() >= usize::from(u8::MAX) {
            return u8::MAX;
        }
        self.hops.push(hop);
        u8::try_from(self.hops.len() - 1).unwrap_or(u8::MAX)
    }

    /// Adds an entry, with its hop if it is a message.
    pub(super) fn push(&mut self, mut entry: Entry, hop: Option<MessageEndpoints>) {
        if let (EntryContent::Passed(passed), Some(hop)) = (&mut entry.what, hop) {
            passed.hop = self.hop(hop);
        }
        self.entries.push(entry);
    }

    pub(super) fn hop_of(&self, passed: &TracedMessage) -> Option<MessageEndpoints> {
        self.hops.get(usize::from(passed.hop)).copied()
    }

    /// Appends another section.
    pub(super) fn append(&mut self, other: Self) {
        let places: Vec<u8> = other.hops.iter().map(|hop| self.hop(*hop)).collect();
        self.entries.extend(other.entries.into_iter().map(|mut entry| {
            if let EntryContent::Passed(passed) = &mut entry.what {
                passed.hop = places.get(usize::from(passed.hop)).copied().unwrap_or_default();
            }
            entry
        }));
    }

    /// Total size of the section's messages in bytes.
    pub(super) fn message_bytes(&self) -> usize {
        self.entries.iter().map(Entry::message_bytes).sum()
    }
}
