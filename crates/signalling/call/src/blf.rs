//! The SIP users in a call and their states, for the busy lamp field (BLF). Computed on demand and never stored.

use crate::call::Call;
use crate::core::attempt::CallAttempt;
use crate::effect::SIDES;
use crate::identity::source::TrunkOrUser;
use crate::state::State;
use serde::{Deserialize, Serialize};
use smallvec::SmallVec;
use std::sync::Arc;

/// A SIP user's state in a call. With several calls, the greatest value takes precedence.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum BlfUserState {
    /// Calling, and not yet answered.
    Calls,
    /// Ringing.
    Rings,
    /// In an answered call, including on hold.
    Talks,
}

/// A SIP user's part in a call.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BlfUser {
    /// The user's name.
    pub user: Arc<str>,
    /// Its state.
    pub engaged: BlfUserState,
    /// While it rings: the Call-ID and our tag, with which an INVITE with Replaces picks the call up.
    pub pickup: Option<[Arc<str>; 2]>,
}

/// The SIP users in one call.
pub type BlfUsers = SmallVec<[BlfUser; 2]>;

impl Call {
    /// The SIP users in this call. Trunks are not included.
    #[must_use]
    pub fn blf_users(&self) -> BlfUsers {
        let of = |party: &TrunkOrUser, engaged| Some(BlfUser { user: party.user_name()?, engaged, pickup: None });
        let rings = |attempt: &CallAttempt| {
            attempt.ringing?;
            let line = of(&attempt.callee(), BlfUserState::Rings)?;
            Some(BlfUser { pickup: Some([attempt.call_id.clone(), attempt.tag.clone()]), ..line })
        };
        // The phone of a placed call's user is not involved.
        let caller = if self.core.is_placed_by_api() { None } else { self.core.caller.as_ref() };
        let caller = caller.into_iter();
        let calls = caller.filter_map(|caller| of(&caller.source, BlfUserState::Calls));
        let present = SIDES.into_iter().filter(|side| {
            self.core.leg(*side).is_some_and(|leg| !leg.has_hung_up && !leg.is_internal_media_endpoint())
        });
        let talk = present.filter_map(|side| of(&self.core.party_on_side(side)?, BlfUserState::Talks));
        match &self.state {
            State::Arriving | State::PagerMessage(_) | State::Clearing(_) | State::Over => BlfUsers::new(),
            State::Admitting(_) | State::Announcing(_) => calls.collect(),
            State::Calling(state) => calls.chain(state.dialler.current_attempts().filter_map(rings)).collect(),
            State::Answering(_) | State::Connected(_) => talk.collect(),
            State::Transferring(state) => talk.chain(state.dialled_attempts().filter_map(rings)).collect(),
        }
    }
}
