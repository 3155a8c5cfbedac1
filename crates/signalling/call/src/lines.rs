//! The SIP users in a call and their states, for the busy lamp field (BLF). Computed on demand and never stored.

use crate::call::Call;
use crate::core::attempt::Try;
use crate::effect::MediaSide;
use crate::state::State;
use serde::{Deserialize, Serialize};
use smallvec::SmallVec;
use std::sync::Arc;

/// A SIP user's state in a call. With several calls, the greatest value takes precedence.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum Engaged {
    /// Calling, and not yet answered.
    Calls,
    /// Ringing.
    Rings,
    /// In an answered call, including on hold.
    Talks,
}

/// SIP user names, each with its state.
pub type Lines = SmallVec<[(Arc<str>, Engaged); 2]>;

impl Call {
    /// The SIP users in this call. Trunks are not included.
    #[must_use]
    pub fn lines(&self) -> Lines {
        match &self.state {
            State::Arriving | State::PagerMessage(_) | State::Clearing(_) | State::Over => Lines::new(),
            State::Admitting(_) | State::Announcing(_) => self.calling(None.into_iter()),
            State::Calling(state) => self.calling(state.dialling.attempts()),
            State::Answering(_) | State::Connected(_) | State::Transferring(_) => {
                let parties = [MediaSide::A, MediaSide::B].map(|side| self.core.party(side));
                parties.into_iter().flatten().filter_map(|party| Some((party.user_name()?, Engaged::Talks))).collect()
            }
        }
    }

    /// The BLF states of a call that is not answered yet: the caller if it is a SIP user, and the SIP users that
    /// the `attempts` are ringing.
    fn calling<'t>(&self, attempts: impl Iterator<Item = &'t Try>) -> Lines {
        let caller = self.core.caller.as_ref().and_then(|caller| caller.source.user_name());
        let rings =
            attempts.filter(|attempt| attempt.ringing.is_some()).filter_map(|attempt| attempt.callee().user_name());
        let caller = caller.map(|line| (line, Engaged::Calls));
        caller.into_iter().chain(rings.map(|line| (line, Engaged::Rings))).collect()
    }
}
