//! Gives a call back to its former node if only one party follows a takeover.
//!
//! That node may still relay the call, and may be the only one that reaches both parties. So the party that has moved
//! is re-invited with the SDP that it had before, and nobody gets a BYE. This node does it, because the former one may
//! have no lease.

use crate::core::CommonState;
use crate::effect::{MediaSide, SIDES};
use crate::takeover::reinvite::TakeoverReinvite;
use bytes::Bytes;
use primitives::clock::Instant;
use std::time::Duration;

/// How long a party that has moved waits in silence for the other one. It is then sent back, and is moved again if the
/// other one still follows.
const SPLIT_CALL_TIMEOUT: Duration = Duration::from_secs(2);
/// How long the call stays after its parties are back, to acknowledge two retransmissions of a 2xx.
const GIVE_BACK_DELAY: Duration = Duration::from_secs(2);

/// What is needed to undo a takeover.
#[derive(Clone, Debug)]
pub(crate) struct GiveBack {
    /// The SDP that the former node last sent to each party. `None` if it does not relay the media.
    former_sdp: [Option<Bytes>; 2],
    /// When the party that has moved is sent back, unless the other one has followed by then.
    split_until: Option<Instant>,
    /// That has happened. It happens only once, or two slow parties would chase each other.
    has_timed_out: bool,
    /// When the call is dropped here.
    leaves_at: Option<Instant>,
    is_over: bool,
}

impl GiveBack {
    /// Call it before any SDP is written on this node.
    pub(super) fn new(core: &CommonState) -> Self {
        let former_sdp = SIDES.map(|side| core.media.last_relayed_sdp(side));
        Self { former_sdp, split_until: None, has_timed_out: false, leaves_at: None, is_over: false }
    }

    pub(crate) const fn is_over(&self) -> bool {
        self.is_over
    }

    /// Notes that both parties send audio to this node, so that neither waits in silence.
    pub(super) fn note_two_way_audio(&mut self, now: Instant) {
        if let Some(until) = &mut self.split_until {
            *until = now + SPLIT_CALL_TIMEOUT;
        }
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.split_until.or(self.leaves_at)
    }

    /// Schedules the re-INVITEs that bring both parties to one relay: this node's while both may still follow, and
    /// otherwise the former node's.
    pub(super) fn bring_parties_to_one_relay(
        &mut self,
        core: &CommonState,
        legs: &mut [TakeoverReinvite; 2],
        now: Instant,
    ) {
        let is_remote =
            |side: MediaSide| core.leg(side).is_some_and(|leg| !leg.has_hung_up && !leg.is_internal_media_endpoint());
        let has_stayed = legs.iter().any(TakeoverReinvite::has_stayed_with_former_node);
        let split_until = self.split_until.take();
        for side in SIDES.into_iter().filter(|side| is_remote(*side)) {
            let has_other_moved = legs[side.other().index()].has_moved();
            let leg = &mut legs[side.index()];
            if leg.has_returned() && has_other_moved && !has_stayed {
                *leg = TakeoverReinvite::new(side, now);
            } else if leg.has_moved() && has_stayed {
                *leg = TakeoverReinvite::for_return_to_relay(side, now, self.former_sdp[side.index()].clone());
            } else if leg.has_moved() && !has_other_moved && !self.has_timed_out {
                let until = split_until.unwrap_or(now + SPLIT_CALL_TIMEOUT);
                if now < until {
                    self.split_until = Some(until);
                } else {
                    self.has_timed_out = true;
                    *leg = TakeoverReinvite::for_return_to_relay(side, now, self.former_sdp[side.index()].clone());
                }
            }
        }
        if has_stayed && legs.iter().all(TakeoverReinvite::is_done) {
            let leaves_at = self.leaves_at.take().unwrap_or(now + GIVE_BACK_DELAY);
            self.is_over |= now >= leaves_at;
            if !self.is_over {
                self.leaves_at = Some(leaves_at);
            }
        }
    }
}
