//! The sound that a call is playing.
//!
//! The call times each playback itself, so its position is known for a checkpoint without asking the engine.

use crate::effect::{Effect, EngineRequest, MediaSide, Playback};
use primitives::clock::{Instant, Now};
use prompts::Sound;
use std::collections::VecDeque;
use std::time::Duration;

/// The silence before and after an announcement, so that a phone that is still starting or already stopping its audio
/// does not clip it.
pub(crate) const MARGIN: Duration = Duration::from_millis(300);

/// Why a sound is played.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Cue {
    /// The call is not answered: ringback, or the reason for its rejection.
    Early,
    /// The announcement is the callee, and the call ends with it, or it is a menu's prompt.
    Destination,
    Hold,
    Warning,
}

/// A sound that is playing, or about to.
#[derive(Clone, Debug)]
pub(super) struct Playing {
    pub(super) to: MediaSide,
    pub(super) cue: Cue,
    sound: Sound,
    repeats: bool,
    pub(super) started: Instant,
    /// The engine has been asked to play it.
    pub(super) is_sent: bool,
}

impl Playing {
    /// When the call must act on the end of the sound.
    pub(super) fn ends(&self) -> Option<Instant> {
        (matches!(self.cue, Cue::Destination | Cue::Warning) && !self.repeats)
            .then(|| self.started + self.sound.duration() + MARGIN)
    }
}

/// The playback state of a call.
#[derive(Clone, Debug, Default)]
pub(super) struct Player {
    pub(super) playing: Option<Playing>,
    /// The relay of this node has a session whose audio the engine can read.
    pub(super) has_audio: bool,
    /// The party that the other has put on hold with music.
    pub(super) held: Option<MediaSide>,
    /// When the playback that a checkpoint contained began.
    pub(super) resumed: Option<Instant>,
    pub(super) has_warned: bool,
    /// When a listener that is being probed last sent media or answered a probe. It is not replicated, because the
    /// media timeout starts again after a takeover.
    pub(super) last_sign: Option<Now>,
    /// The side and the attempt number of the leg whose stream is running on this node.
    pub(super) stream: Option<(MediaSide, u32)>,
}

impl Player {
    /// How long the announcement or music has been playing, for a checkpoint.
    pub(super) fn position(&self, now: Instant) -> Option<Duration> {
        let playing = self.playing.as_ref().filter(|playing| matches!(playing.cue, Cue::Destination | Cue::Hold));
        playing.map(|playing| playing.started).or(self.resumed).map(|started| now.since(started))
    }

    pub(super) fn is_warning(&self) -> bool {
        self.playing.as_ref().is_some_and(|playing| playing.cue == Cue::Warning)
    }

    /// Follows a new SDP negotiation, which also ends any early media of ours.
    pub(super) fn follow(&mut self, out: &mut VecDeque<Effect>, has_audio: bool, held: Option<MediaSide>) {
        (self.has_audio, self.held) = (has_audio, held);
        self.stop_if(out, |playing| playing.cue == Cue::Early);
        if let Some(playing) = &mut self.playing {
            playing.is_sent &= self.has_audio;
        }
    }

    pub(super) fn stop_if(&mut self, out: &mut VecDeque<Effect>, is_over: impl FnOnce(&Playing) -> bool) {
        if let Some(Playing { to, is_sent: true, .. }) = self.playing.take_if(|playing| is_over(playing)) {
            out.push_back(Effect::Engine(Box::new(EngineRequest::Play { to, playback: None })));
        }
    }

    pub(super) fn start(&mut self, (to, cue): (MediaSide, Cue), sound: Sound, repeats: bool, started: Instant) {
        self.playing = Some(Playing { to, cue, sound, repeats, started, is_sent: false });
    }

    pub(super) fn send_if_due(&mut self, out: &mut VecDeque<Effect>, now: Instant) {
        let is_due = |playing: &&mut Playing| !playing.is_sent && self.has_audio && playing.started <= now;
        if let Some(playing) = self.playing.as_mut().filter(is_due) {
            playing.is_sent = true;
            let (sound, offset, repeats) = (playing.sound.clone(), now.since(playing.started), playing.repeats);
            let playback = Some(Playback { sound, offset, repeats });
            out.push_back(Effect::Engine(Box::new(EngineRequest::Play { to: playing.to, playback })));
        }
    }
}
