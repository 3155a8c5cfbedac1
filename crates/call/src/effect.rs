//! Everything that a call asks its shell to do, in order. The whole vocabulary is on this page.

use crate::note::Note;
use crate::record::Record;
use bytes::Bytes;
use credit::Money;
use dtls::Terms;
use routing::Target;
use serde::{Deserialize, Serialize};
use sip::sdp::Protocol;
use sip::{Flow, Outline, Realm};
use smallvec::SmallVec;
use srtp::{Keys, Progress};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

/// One thing to do. Effects are performed in the order in which they come out; what answers is said with each.
#[derive(Clone, Debug)]
pub enum Effect {
    /// Send a message. `to.connection == 0` on a stream transport means: open or re-use a connection to `to.remote`.
    /// May be answered by [`crate::Input::Unreachable`] with the same mark.
    Send {
        /// The whole message.
        bytes: Bytes,
        /// How.
        to: Flow,
        /// Chosen by the call.
        mark: u32,
        /// What it is.
        outline: Outline,
    },
    /// Take a channel of the ingress trunk, within its rate, or one of the line that calls. Answered by
    /// [`crate::Input::Admitted`].
    Admit {
        /// The trunk or the line.
        from: Target,
    },
    /// Remember that a call was offered to a customer's PBX, which may forward it.
    Delivered(Delivery),
    /// Find out whether any node recently reported this [`Effect::Delivered`]. Answered by
    /// [`crate::Input::DeliveryChecked`].
    CheckDelivery(Delivery),
    /// Take a channel at the target of an attempt and say where it can be sent. Answered by [`crate::Input::Seized`].
    Seize {
        /// Which attempt.
        attempt: u32,
        /// Trunk, registered trunk or user.
        target: Target,
        /// For shuffling by weight.
        seed: u64,
        /// How it stands to others.
        urge: Urge,
        /// What its payer has to have left for it: else it is refused with [`crate::input::Refused::Credit`].
        wants: Option<Reservation>,
    },
    /// Reserve more money for an answered leg. Answered by [`crate::Input::Reserved`]. The record of the leg gives back what it has not cost.
    Reserve {
        /// The attempt that has called it.
        attempt: u32,
        /// All that is to be reserved.
        wants: Reservation,
    },
    /// Watch the registrations of a party that does not respond, at any node. [`crate::Input::Returned`] reports a flow
    /// that was not tried yet. Nothing is reported if there is none within [`Absent::patience`].
    Seek(Box<Absent>),
    /// Give the channel of the caller back.
    Leave {
        /// The trunk or the line.
        from: Target,
    },
    /// Give the channel of an attempt back.
    Surrender {
        /// Where it was seized.
        target: Target,
    },
    /// What became of a request to a gateway: feeds its health.
    Outcome {
        /// The trunk's name.
        trunk: Arc<str>,
        /// The gateway as the tables name it.
        gateway: Arc<str>,
        /// What happened.
        outcome: Outcome,
    },
    /// Reserve relay ports for each stream towards leg A and leg B, where none are held that fit. Answered by
    /// [`crate::Input::Anchored`].
    Anchor {
        /// One a m= line.
        ports: Wanted,
    },
    /// Steer one side of one stream.
    Steer(Box<Steer>),
    /// Release the relay's ports. Answered by [`crate::Input::MediaFreed`].
    FreeMedia,
    /// A record. [`Record::Open`] must be durable against the death of the process before the next effect is performed.
    Record(Record),
    /// State worth protecting has changed; the shell asks [`crate::Call::checkpoint`] if it has a backup.
    Checkpoint(Point),
    /// For metrics.
    Event(Event),
    /// For whoever asks afterwards how the call went.
    Note(Note),
    /// Nothing more will come; every channel and port was given back.
    Ended,
}

/// A registered party that an in-dialog request does not reach.
#[derive(Clone, Debug)]
pub struct Absent {
    /// That of the request's [`Effect::Send`].
    pub mark: u32,
    /// The line or registered trunk.
    pub party: Target,
    /// Its Contact in the call, by which it registers too.
    pub contact: Box<str>,
    /// The flows that the request was sent over, starting with that of the leg.
    pub tried: Vec<Flow>,
    /// How long the request has been unanswered.
    pub waited: Duration,
    /// How long to watch.
    pub patience: Duration,
}

/// What is to be reserved of an account's money for an attempt, all in all.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Reservation {
    /// Whose.
    pub account: Arc<str>,
    /// With less the call cannot go on.
    pub least: Money,
    /// So much if it is there.
    pub most: Money,
}

/// How an attempt stands to the others of its call.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Urge {
    /// Others are left: a trunk that is known to take no call now is refused with [`crate::input::Refused::Down`].
    pub has_others: bool,
    /// An emergency call: no limit of the trunk holds it up, and gateways that are thought to be dead are tried as well.
    pub is_emergency: bool,
}

/// The relay's ports that a call wants, for each stream towards leg A and leg B.
pub type Wanted = SmallVec<[[Port; 2]; 1]>;

/// The port that one side of one stream wants.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Port {
    /// Where its party is: of several addresses of ours it gets one that it can send to.
    pub peer: IpAddr,
    /// What the party was told already; it stays if it still can.
    pub held: Option<SocketAddr>,
}

impl Port {
    /// Whether the party can send to what it was told, as far as that is known here.
    #[must_use]
    pub fn fits(&self) -> bool {
        self.held
            .is_some_and(|held| held.is_ipv6() == self.peer.is_ipv6() && Realm::of(held.ip()) == Realm::of(self.peer))
    }
}

/// Which side of the relay.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash, Serialize, Deserialize)]
pub enum MediaSide {
    /// Towards the caller's leg.
    A,
    /// Towards the callee's leg.
    B,
}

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

/// What one side of one stream does from now on.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Steer {
    /// Index of the m= line.
    pub stream: usize,
    /// Which side.
    pub side: MediaSide,
    /// How far its description has come.
    pub stage: Stage,
    /// Where its SIP comes from: behind a NAT its media does too, as a rule. `None` while several might answer.
    pub host: Option<IpAddr>,
    /// Where its RTP goes, as its SDP says; `None` when unknown or rejected.
    pub remote: Option<SocketAddr>,
    /// In place of that: a host that its SDP does not name by its address.
    pub unknown: Option<Unknown>,
    /// Where its RTCP goes; `None` for the port after RTP's.
    pub rtcp: Option<SocketAddr>,
    /// RTP and RTCP on one port (RFC 5761).
    pub rtcp_mux: bool,
    /// Media may be sent to this side.
    pub receives: bool,
    /// Media is taken from this side.
    pub sends: bool,
    /// How its packets are to be taken.
    pub protocol: Protocol,
    /// How they are encrypted.
    pub protection: Protection,
    /// The handshake that gives its keys, which goes on to say where it is: none where they come otherwise.
    pub handshake: Option<Arc<Terms>>,
    /// Right after a takeover, of a call that was answered before.
    pub resumes: bool,
    /// Then: how far the former node had come with what it sealed for the side, and with what it opened.
    pub progress: Option<Arc<[Progress; 2]>>,
    /// What was negotiated; empty: any.
    pub payloads: SmallVec<[Payload; 8]>,
}

/// How the packets of a stream are encrypted between us and a side.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Protection {
    /// Not at all.
    Clear,
    /// With keys that the ends of the call share (RFC 4568).
    Passed,
    /// They have to be, and there are no keys yet: nothing is taken or sent.
    Awaited,
    /// With these keys.
    Keys {
        /// What is sent to the side is sealed with them.
        ours: Keys,
        /// What comes from it is.
        theirs: Keys,
    },
}

/// How far the description of a side has come.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Stage {
    /// Offer and answer agree.
    #[default]
    Agreed,
    /// It has offered, and takes media from now on (RFC 3264 §5.1).
    Offered {
        /// The other side is a party that has not been described; else it was only on hold.
        to_new: bool,
    },
}

/// A host that somebody has to look up, or that can only be learnt from what it sends.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Unknown {
    /// Its name; `None` where the description has no address at all.
    pub host: Option<Arc<str>>,
    /// Its RTP port.
    pub port: u16,
}

/// One negotiated payload type.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Payload {
    /// As the side sends it, 0–127.
    pub number: u8,
    /// As the other side knows it: another one where the sender uses a number of its own (against RFC 3264 §5.1).
    pub forward_as: u8,
    /// Ticks a second.
    pub clock_rate: u32,
    /// RFC 4733 events rather than audio.
    pub is_event: bool,
}

/// A caller whose call was offered to an account.
#[derive(Clone, PartialEq, Eq, Hash, Debug, serde::Serialize, serde::Deserialize)]
pub struct Delivery {
    /// The called account.
    pub account: Arc<str>,
    /// The caller ID that it was shown.
    pub caller: model::E164,
}

/// What became of a request to a gateway.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// It answered, with anything that does not say it is down.
    Alive,
    /// It answered 503, perhaps with Retry-After in seconds.
    Unavailable(Option<u32>),
    /// Silence.
    Timeout,
    /// The network refused.
    Unreachable,
    /// TLS failed.
    Tls(sip::TlsFault),
}

/// The moments at which the state of a call is worth protecting.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Point {
    /// An INVITE of leg B is about to leave.
    C0,
    /// A provisional response with a tag or a description went on, or an attempt gave way to the next one.
    C1,
    /// The answer is about to go to the caller.
    C2,
    /// The caller's ACK came and brought nothing: beside the state before it, its 2xx waits no more ([`Checkpoint::acknowledged`]).
    ///
    /// [`Checkpoint::acknowledged`]: crate::Checkpoint::acknowledged
    C3,
    /// The session changed: re-INVITE, UPDATE, refresh, the answer to a late offer.
    C4,
    /// The call has ended.
    C6,
}

impl Point {
    /// Whether the call will soon come to another point: it is being set up.
    #[must_use]
    pub const fn is_passing(self) -> bool {
        matches!(self, Self::C0 | Self::C1 | Self::C2)
    }
}

/// Which way a call passes a trunk.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash)]
pub enum Direction {
    /// From it.
    Ingress,
    /// To it.
    Egress,
}

/// What metrics count. Trunk names only: never a number or a Call-ID.
#[derive(Clone, PartialEq, Debug)]
pub enum Event {
    /// A call was offered by, or an attempt was sent to, a trunk (or `user` for phones).
    Attempt {
        /// The trunk's name.
        trunk: Arc<str>,
        /// Which way.
        direction: Direction,
    },
    /// It was answered.
    Answered {
        /// The trunk's name.
        trunk: Arc<str>,
        /// Which way.
        direction: Direction,
    },
    /// The far end rang: from the INVITE to the first 180 or 183, or to the answer.
    Rang {
        /// The egress trunk's name.
        trunk: Arc<str>,
        /// Post-dial delay.
        delay: Duration,
    },
    /// It failed.
    Failed {
        /// The trunk's name.
        trunk: Arc<str>,
        /// Which way.
        direction: Direction,
        /// The final status, 0 for none.
        code: u16,
    },
    /// An answered leg ended.
    Ended {
        /// The trunk's name.
        trunk: Arc<str>,
        /// Which way.
        direction: Direction,
        /// From answer to end.
        duration: Duration,
    },
    /// How what came from a side sounded, over the whole call.
    Heard {
        /// The trunk's name.
        trunk: Arc<str>,
        /// Which way.
        direction: Direction,
        /// Listening quality, 1.0–4.5 (ITU-T G.107).
        mos: f32,
    },
    /// Nothing was heard of an answered leg since the answer, though nobody was on hold.
    Unheard {
        /// The trunk's name.
        trunk: Arc<str>,
        /// Which way.
        direction: Direction,
        /// Nothing of the other leg either.
        both: bool,
    },
    /// An answered leg goes on here, after it was on another node; or goes on there.
    Carried {
        /// The trunk's name.
        trunk: Arc<str>,
        /// Which way.
        direction: Direction,
        /// Whether it came.
        here: bool,
    },
    /// Somebody who is not known has given a wrong password.
    Guessed {
        /// Where from.
        source: IpAddr,
    },
    /// A party was asked to follow the call to this node.
    Moved {
        /// Where it was asked.
        remote: SocketAddr,
        /// What it said.
        outcome: Moved,
    },
}

/// What a party says to the node that takes its call over: the pace of further takeovers goes by it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash)]
pub enum Moved {
    /// It has followed.
    Answered,
    /// Not now: 503.
    Busy,
    /// Nothing.
    Silent,
    /// It does not know the call any more (408, 481), or will not follow.
    Gone,
}
