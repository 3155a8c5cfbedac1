//! Lets the switch play and take digits in place of a real party, without a re-INVITE.

use crate::effect::{Effect, MediaSide};
use crate::media::{Media, MediaKeyGenerator};
use std::collections::VecDeque;

impl Media {
    /// This media with the party on `side` interrupted; `None` if the engine could not read and write the audio.
    pub(crate) fn with_party_interrupted(
        mut self,
        side: MediaSide,
        key_generator: Option<MediaKeyGenerator>,
    ) -> Option<Self> {
        self.services.get_or_insert_default().profiles[side.index()].is_interrupted = true;
        self.with_srtp_terminated(key_generator)
    }

    /// Ends any interruption of that party.
    pub(crate) fn end_interruption(&mut self, effects: &mut VecDeque<Effect>, side: MediaSide) {
        if self.services.as_mut().is_some_and(|it| std::mem::take(&mut it.profiles[side.index()].is_interrupted)) {
            self.reconfigure_engine(effects);
        }
    }
}
