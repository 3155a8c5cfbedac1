//! The events that a call reports for metrics.

use super::MediaSide;
use crate::rejection::SetupResult;
use protection::rejections::CustomerMetricLabels;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

/// The direction of a call on a trunk.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash)]
pub enum TrunkDirection {
    /// From the trunk.
    Ingress,
    /// To the trunk.
    Egress,
}

/// An event for metrics. Labels are trunk names only, never phone numbers or Call-IDs.
#[derive(Clone, PartialEq, Debug)]
pub enum MetricEvent {
    /// A call was offered by, or an attempt was sent to, a trunk (or `user` for phones).
    Attempt {
        /// The trunk's name.
        trunk: Arc<str>,
        /// Ingress or egress.
        direction: TrunkDirection,
    },
    /// A leg was answered.
    Answered {
        /// The trunk's name.
        trunk: Arc<str>,
        /// Ingress or egress.
        direction: TrunkDirection,
    },
    /// The callee is ringing. Reports the time from the INVITE to the first 180 or 183, or to the answer.
    Rang {
        /// The egress trunk's name.
        trunk: Arc<str>,
        /// Post-dial delay.
        delay: Duration,
    },
    /// The STIR/SHAKEN signature of an incoming call was verified, or an outgoing INVITE was to be signed.
    Stir {
        /// Ingress for verification, egress for signing.
        direction: TrunkDirection,
        /// The `result` label.
        result: &'static str,
    },
    /// A call or attempt failed.
    Failed {
        /// The trunk's name.
        trunk: Arc<str>,
        /// Ingress or egress.
        direction: TrunkDirection,
        /// The final status, 0 for none.
        code: u16,
    },
    /// The caller was sent its final response.
    SetupEnded {
        /// The caller's trunk and account.
        customer: CustomerMetricLabels,
        /// How the setup ended.
        result: SetupResult,
        /// The reason, if the switch itself rejected the call.
        rejected: Option<&'static str>,
    },
    /// An answered leg ended.
    Ended {
        /// The trunk's name.
        trunk: Arc<str>,
        /// Ingress or egress.
        direction: TrunkDirection,
        /// The time from answer to end.
        duration: Duration,
    },
    /// The quality of the audio received from a side over the whole call.
    Heard {
        /// The trunk's name.
        trunk: Arc<str>,
        /// Ingress or egress.
        direction: TrunkDirection,
        /// Listening quality, 1.0–4.5 (ITU-T G.107).
        mos: f32,
    },
    /// A leg's audio is missing, although neither party was on hold.
    Unheard {
        /// The trunk's name.
        trunk: Arc<str>,
        /// Ingress or egress.
        direction: TrunkDirection,
        /// No media was received from the other leg either.
        both: bool,
    },
    /// The audio of a CDR row had a fault.
    AudioFault {
        /// Its location, as in the CDR column `audio_fault`.
        fault: &'static str,
    },
    /// Another party is being dialled. Its answer closes a CDR row at once, so the relay must send
    /// [`crate::Input::MediaMeasured`] now.
    Transferring,
    /// Another party has answered, so the relay must reset its audio statistics.
    Transferred {
        /// The new party's side.
        side: MediaSide,
    },
    /// An answered leg moved to or from this node.
    Carried {
        /// The trunk's name.
        trunk: Arc<str>,
        /// Ingress or egress.
        direction: TrunkDirection,
        /// `true` if the leg moved to this node, and `false` if it moved away.
        here: bool,
    },
    /// A call ends because the party of this leg did not accept the takeover re-INVITE.
    NotMoved {
        /// The trunk's name.
        trunk: Arc<str>,
        /// Ingress or egress.
        direction: TrunkDirection,
        /// `silent`, `refused`, or `gone` if the party no longer knows the call.
        outcome: &'static str,
    },
    /// A request was dropped because its call has too many open transactions.
    TooManyTransactions,
    /// The parties are being paused and resumed, because their media has not followed a takeover.
    MediaRestarted,
    /// A party was sent a takeover re-INVITE.
    Moved {
        /// The party's address.
        remote: SocketAddr,
        /// The party's response.
        outcome: TakeoverReinviteResponse,
    },
}

/// A party's response to a takeover re-INVITE. The node uses it to pace further takeovers.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash)]
pub enum TakeoverReinviteResponse {
    /// The party accepted.
    Answered,
    /// The party responded with 503.
    Busy,
    /// No response.
    Silent,
    /// The party no longer knows the call (408, 481), or rejects the move.
    Gone,
}
