//! The bridge: whatever takes part in a call's audio besides its two legs, and outlasts a change of party.
//!
//! These are a player per leg, the recordings with their pauses, a stream, and the other calls that have joined. The
//! call times each playback itself, so its position is known for a checkpoint without asking the engine.

use crate::effect::voicemail::VoicemailRequest;
use crate::effect::{Effect, MediaEngineRequest, MediaSide, Playback, SIDES};
use crate::id::CallId;
use crate::stored::{StoredMailbox, StoredPauses, StoredRecording};
use primitives::clock::{Instant, Now};
use prompts::Sound;
use proto::BridgeReport;
use sip::status;
use std::collections::VecDeque;
use std::time::Duration;

/// The silence before and after an announcement, so that a phone that is still starting or already stopping its audio
/// does not clip it.
pub(crate) const ANNOUNCEMENT_PADDING: Duration = Duration::from_millis(300);

/// Why a sound is played.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum PlaybackPurpose {
    /// The call is not answered: ringback, or the reason for its rejection.
    Early,
    /// The prompt of the local party on the other side.
    Destination,
    Hold,
    Warning,
    /// The call is recorded.
    Notice,
}

/// A sound that is playing, or about to.
#[derive(Clone, Debug)]
pub(super) struct ActivePlayback {
    pub(super) purpose: PlaybackPurpose,
    sound: Sound,
    repeats: bool,
    pub(super) started: Instant,
    /// The engine has been asked to play it.
    pub(super) is_sent: bool,
}

impl ActivePlayback {
    /// When the call must act on the end of the sound.
    pub(super) fn end_time(&self) -> Option<Instant> {
        let margin = if self.purpose == PlaybackPurpose::Notice { Duration::ZERO } else { ANNOUNCEMENT_PADDING };
        (self.purpose != PlaybackPurpose::Early && !self.repeats).then(|| self.started + self.sound.duration() + margin)
    }
}

/// The progress of reporting the pauses to a linked call. A node that takes over reports them again.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum RecordingPauseReportState {
    #[default]
    Due,
    /// In the request of this client transaction.
    Sent(u32),
    RetryAt(Instant),
    Confirmed,
}

/// The pauses of a call that has had any.
#[derive(Clone, Debug, Default)]
pub(crate) struct RecordingPauses {
    pub(super) stored: StoredPauses,
    /// For legs A and B.
    pub(crate) reports: [RecordingPauseReportState; 2],
}

/// A report between two calls of a bridge, and when it was sent or received.
#[derive(Clone, Debug)]
pub(crate) struct TimedBridgeReport {
    pub(crate) report: BridgeReport,
    pub(super) at: Instant,
}

/// Another call of the bridge: one that has joined this one, or that this one has joined.
#[derive(Clone, Debug)]
pub(crate) struct BridgeMember {
    pub(crate) own_call: CallId,
    pub(crate) other_call: CallId,
    /// The leg with which its audio is recorded.
    pub(super) side: MediaSide,
    /// The account whose party has linked the two calls.
    pub(crate) account: String,
    /// Its audio is left out of the mix.
    pub(super) is_listener: bool,
    /// The latest report in each direction.
    pub(crate) received: TimedBridgeReport,
    pub(super) sent: TimedBridgeReport,
}

impl BridgeMember {
    pub(crate) fn new(
        own_call: CallId,
        other_call: CallId,
        side: MediaSide,
        report: BridgeReport,
        now: Instant,
    ) -> Self {
        // No report of a member has a status, so the first one differs from this and is sent at once.
        let sent = TimedBridgeReport {
            report: BridgeReport { status: status::TRYING.into(), ..BridgeReport::default() },
            at: now,
        };
        Self {
            own_call,
            other_call,
            side,
            account: report.account.clone(),
            is_listener: report.is_listener,
            received: TimedBridgeReport { report, at: now },
            sent,
        }
    }
}

/// A party's use of a mailbox. Only the position is replicated.
#[derive(Clone, Debug, Default)]
pub(crate) struct MailboxSession {
    pub(crate) at: StoredMailbox,
    /// The request that this node is executing.
    pub(crate) pending: Option<VoicemailRequest>,
    /// The keys that were pressed meanwhile.
    pub(crate) pressed_keys: Vec<transcoder::Digit>,
    /// The message or greeting that the prompt [`Self::LOADED_SOUND_PROMPT`] plays.
    pub(crate) sound: Option<Sound>,
}

impl MailboxSession {
    pub(crate) const LOADED_SOUND_PROMPT: &str = "voicemail:";
}

/// The bridge of a call with services.
#[derive(Clone, Debug, Default)]
pub(super) struct AudioServicesBridge {
    /// What is played to legs A and B.
    pub(super) playing: [Option<Box<ActivePlayback>>; 2],
    /// The relay of this node has a session whose audio the engine can read.
    pub(super) has_audio: bool,
    /// A party uses a codec that the engine cannot decode.
    pub(super) is_opaque: bool,
    /// Whether the parties of legs A and B accept audio at present.
    pub(super) receives: [bool; 2],
    /// The party that the other has put on hold with music.
    pub(super) held_party: Option<MediaSide>,
    /// When the playback that a checkpoint contained began.
    pub(super) restored_playback_start: Option<Instant>,
    pub(super) has_warned: bool,
    /// When a listener that is being probed last sent media or answered a probe. It is not replicated, because the
    /// media timeout starts again after a takeover.
    pub(super) last_sign: Option<Now>,
    /// The side and the attempt number of the leg whose stream is running on this node.
    pub(super) stream: Option<(MediaSide, u32)>,
    pub(super) recording: Option<Box<StoredRecording>>,
    /// For legs A and B; empty unless either has been a mailbox.
    pub(super) mailboxes: Vec<MailboxSession>,
    /// This node's relay session has the recorder.
    pub(super) is_listening: bool,
    /// They are not part of `recording`, because a call without one passes them on between other calls.
    pub(super) pauses: Option<Box<RecordingPauses>>,
    pub(super) members: Vec<BridgeMember>,
    /// A member has left since the relay was configured.
    pub(super) is_outdated: bool,
}

impl AudioServicesBridge {
    /// How long the announcement or music has been playing, for a checkpoint.
    pub(super) fn playback_position(&self, now: Instant) -> Option<Duration> {
        let playing = self
            .playing
            .iter()
            .flatten()
            .find(|it| matches!(it.purpose, PlaybackPurpose::Destination | PlaybackPurpose::Hold));
        playing.map(|playing| playing.started).or(self.restored_playback_start).map(|started| now.since(started))
    }

    pub(super) fn playback_purpose(&self, to: MediaSide) -> Option<PlaybackPurpose> {
        Some(self.playing[to.index()].as_ref()?.purpose)
    }

    /// Stops what is played to a party, if it has one of these `purposes`.
    pub(super) fn stop_playback(
        &mut self,
        effects: &mut VecDeque<Effect>,
        to: MediaSide,
        purposes: &[PlaybackPurpose],
    ) {
        if self.playing[to.index()].take_if(|it| purposes.contains(&it.purpose)).is_some_and(|it| it.is_sent) {
            effects.push_back(Effect::Engine(Box::new(MediaEngineRequest::Play { to, playback: None })));
        }
    }

    pub(super) fn start_playback(
        &mut self,
        (to, purpose): (MediaSide, PlaybackPurpose),
        sound: Sound,
        repeats: bool,
        started: Instant,
    ) {
        self.playing[to.index()] = Some(Box::new(ActivePlayback { purpose, sound, repeats, started, is_sent: false }));
    }

    pub(super) fn send_playback_if_due(&mut self, effects: &mut VecDeque<Effect>, now: Instant) {
        if !self.has_audio {
            return;
        }
        for (to, playing) in SIDES.into_iter().zip(&mut self.playing) {
            let Some(playing) = playing.as_mut().filter(|it| !it.is_sent && it.started <= now) else { continue };
            // A notice must be heard from its start.
            if playing.purpose == PlaybackPurpose::Notice {
                playing.started = now;
            }
            playing.is_sent = true;
            let sound = playing.sound.clone();
            let offset = now.since(playing.started);
            let repeats = playing.repeats;
            let playback = Some(Playback { sound, offset, repeats });
            effects.push_back(Effect::Engine(Box::new(MediaEngineRequest::Play { to, playback })));
        }
    }
}
