//! What the parties of each call intended, and what they saw.

use crate::parties::PartyRole;
use std::net::IpAddr;
use std::ops::Range;
use std::time::Duration;

/// How long a slow carrier needs to respond to a CANCEL or re-INVITE.
pub(crate) const SLOW_RESPONSE_TIME: Duration = Duration::from_millis(1200);
/// The last digits of a called number are the call's serial number.
const SERIAL_DIGITS: usize = 6;

/// The trunk that a call is routed to. Both lead to the carrier.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum EgressTrunk {
    /// Has fewer channels than the traffic needs, so that its limit is tested.
    Overbooked,
    /// Has CPS and channel limits that the traffic stays far below.
    Ample,
}

impl EgressTrunk {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Overbooked => "carrier",
            Self::Ample => "abroad",
        }
    }

    /// The number that the call with this serial number dials.
    pub(crate) fn number(self, serial: u64) -> String {
        let prefix = match self {
            Self::Overbooked => "+442071",
            Self::Ample => "+33123",
        };
        format!("{prefix}{serial:0SERIAL_DIGITS$}")
    }
}

/// The serial number of the call that has dialled this number.
pub(crate) fn serial_of(number: &str) -> Option<u64> {
    number.get(number.len().checked_sub(SERIAL_DIGITS)?..)?.parse().ok()
}

/// How both parties of a call behave.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CallPlan {
    pub(crate) kind: PartyRole,
    /// The caller, if it is a phone behind NAT.
    pub(crate) desk: Option<usize>,
    pub(crate) trunk: EgressTrunk,
    pub(crate) ring_time: Duration,
    /// When the caller hangs up after the answer. Without it, the call lasts until the faults are over.
    pub(crate) talk_time: Option<Duration>,
    pub(crate) is_carrier_slow: bool,
}

/// The final response to the caller's INVITE.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FinalResponse {
    pub(crate) status: u16,
    pub(crate) at: Duration,
}

/// A party was told to send its audio to this node.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MediaMove {
    pub(crate) node: IpAddr,
    pub(crate) at: Duration,
}

/// A time in which the answered caller had no two-way audio.
#[derive(Clone, Debug)]
pub(crate) struct Silence {
    pub(crate) period: Range<Duration>,
    /// The node that had the caller's audio before.
    pub(crate) relay: IpAddr,
    /// The audio never returned.
    pub(crate) is_final: bool,
}

/// Something that a node did to one party.
#[derive(Clone, Debug)]
pub(crate) struct PartyEvent {
    /// The Call-ID of the party.
    pub(crate) call_id: String,
    pub(crate) at: Duration,
    /// The party is a callee that never had audio.
    pub(crate) is_unused_leg: bool,
}

/// One call of the PBX or the office, with all legs that were dialled for it.
#[derive(Debug)]
pub(crate) struct PlacedCall {
    pub(crate) plan: CallPlan,
    /// The node that the INVITE was sent to.
    pub(crate) node: IpAddr,
    pub(crate) invited: Duration,
    /// The node that dialled the carrier first.
    pub(crate) dialled_by: Option<IpAddr>,
    /// How often the carrier was dialled.
    pub(crate) callee_legs: u32,
    /// Known from the tag that the node chose.
    pub(crate) shard: Option<u16>,
    pub(crate) rang: Option<Duration>,
    pub(crate) response: Option<FinalResponse>,
    /// When a party first hung up by its own decision.
    pub(crate) hung_up: Option<Duration>,
    pub(crate) moves: Vec<MediaMove>,
    pub(crate) silences: Vec<Silence>,
    /// The dialogs that ended with a BYE from a node, or because no ACK came.
    pub(crate) cuts: Vec<PartyEvent>,
    /// The BYEs for a party whose dialog an earlier BYE had ended.
    pub(crate) second_byes: Vec<PartyEvent>,
}

impl PlacedCall {
    pub(crate) const fn new(plan: CallPlan, node: IpAddr, invited: Duration) -> Self {
        Self {
            plan,
            node,
            invited,
            dialled_by: None,
            callee_legs: 0,
            shard: None,
            rang: None,
            response: None,
            hung_up: None,
            moves: Vec::new(),
            silences: Vec::new(),
            cuts: Vec::new(),
            second_byes: Vec::new(),
        }
    }
}
