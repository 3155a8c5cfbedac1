//! Whether a call is recorded, for whom, and its notice.
//!
//! The settings are evaluated for each attempt until the call is answered. From then on the recording lasts until the
//! call ends, including through transfers.

use crate::context::Env;
use crate::effect::{Effect, EngineRequest, MediaSide, Playback, Point};
use crate::media::Media;
use crate::media::pause::Pauses;
use crate::media::player::MARGIN;
use crate::stored::{RecordingDestination as Destination, StoredRecording};
use primitives::clock::Instant;
use routing::Origin;
use schema::{Name, Number};
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use transcoder::Unpaused;

/// The CDR reason of a call that was ended because its required recording failed.
pub(crate) const NOT_RECORDED: &str = "recording failed";

/// The recording of a call.
#[derive(Clone, Debug, Default)]
pub(crate) struct Recording {
    pub(super) stored: StoredRecording,
    /// This node's relay session has the recorder.
    is_listening: bool,
    /// A party uses a codec that the engine cannot decode.
    pub(super) is_opaque: bool,
    /// Whether the parties of legs A and B accept no audio at present, so that their notice must wait.
    pub(super) receives_nothing: [bool; 2],
    notice: Option<Notice>,
}

/// The notice, while it is about to be played or is playing.
#[derive(Clone, Copy, Debug)]
enum Notice {
    StartsAt(Instant),
    /// With the parties that it is played to, as in [`StoredRecording::notified`].
    EndsAt(Instant, u32),
}

/// The state of a recording that has started.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RecordingState {
    /// Whether it is paused for all accounts.
    pub is_paused: bool,
    /// A call that an attended transfer has linked to this one has not confirmed the last change yet.
    pub is_pending: bool,
    /// The accounts whose trunks, users or DIDs asked for it.
    pub accounts: Vec<String>,
}

impl Recording {
    /// The recording that two parties and the DIDs between them ask for.
    pub(crate) fn of(
        parties: [Option<Origin<'_>>; 2],
        dids: [Option<&Arc<Number>>; 2],
        is_emergency: bool,
    ) -> Option<Self> {
        let of_parties = parties.into_iter().flatten().map(|party| match party {
            Origin::Trunk(trunk) => (&trunk.recording, &trunk.account),
            Origin::User(user) => (&user.recording, &user.account),
        });
        let of_numbers = dids.into_iter().flatten().map(|row| (&row.recording, &row.account));
        let rows = of_numbers.chain(of_parties).filter_map(|(row, account)| Some((row.as_deref()?, account)));
        let text = |name: &Option<Name>| name.as_deref().map(str::to_owned);
        let settings = rows.map(|(row, account)| StoredRecording {
            is_stored: row.record,
            recorder: text(&row.siprec),
            // An emergency call is never ended or interrupted for its recording.
            is_required: row.record_required && !is_emergency,
            notice: text(&row.record_notice).filter(|_| !is_emergency),
            accounts: text(account).into_iter().collect(),
            ..StoredRecording::default()
        });
        settings.map(StoredRecording::with_destinations).reduce(StoredRecording::joined).map(Self::from)
    }

    /// Whether the call must not go on without it.
    pub(crate) const fn is_required(&self) -> bool {
        self.stored.is_required
    }

    /// The recording after a call's services are replaced.
    pub(super) fn continued(old: Option<Box<Self>>, new: Option<Box<Self>>) -> Option<Box<Self>> {
        let Some(mut old) = old.filter(|old| old.stored.has_started) else { return new };
        if let Some(new) = new {
            // An account that joins later must not hear what was said before.
            old.stored = old.stored.joined(StoredRecording { accounts: Vec::new(), ..new.stored });
        }
        Some(old)
    }

    /// During a pause, the recordings that continue.
    pub(super) fn unpaused(&self, pauses: &Pauses) -> Option<Unpaused> {
        let running = || self.stored.destinations.iter().filter(|it| !pauses.applies_to(it.account.as_deref()));
        pauses.applies_to(None).then(|| Unpaused {
            accounts: distinct(running().filter(|it| it.recorder.is_none()).flat_map(|it| &it.account)),
            recorders: distinct(running().flat_map(|it| &it.recorder)),
        })
    }

    pub(super) fn checkpoint(&self, is_paused: bool) -> StoredRecording {
        StoredRecording { is_paused, ..self.stored.clone() }
    }

    /// Whether other playback must wait for the notice.
    pub(super) fn awaits_notice(&self) -> bool {
        self.stored.notice.is_some() && self.listeners().next().is_some()
    }

    /// The parties that have not heard the notice, and can hear it now.
    fn listeners(&self) -> impl Iterator<Item = MediaSide> {
        let is_due =
            |side: &MediaSide| self.stored.notified & 1 << side.index() == 0 && !self.receives_nothing[side.index()];
        [MediaSide::A, MediaSide::B].into_iter().filter(is_due)
    }

    fn update_notice(&mut self, out: &mut VecDeque<Effect>, env: &Env<'_>) {
        let now = env.now.mono;
        match self.notice {
            None => self.notice = self.awaits_notice().then_some(Notice::StartsAt(now + MARGIN)),
            Some(Notice::StartsAt(at)) if at <= now => {
                let sound = self.stored.notice.as_deref().and_then(|name| env.view.tables().sound(name));
                let sound = sound.unwrap_or_default();
                let mut parties = 0;
                for to in self.listeners() {
                    parties |= 1 << to.index();
                    let playback = Playback { sound: sound.clone(), offset: Duration::ZERO, repeats: false };
                    out.push_back(Effect::Engine(Box::new(EngineRequest::Play { to, playback: Some(playback) })));
                }
                self.notice = Some(Notice::EndsAt(now + sound.duration(), parties));
            }
            Some(Notice::EndsAt(at, parties)) if at <= now => {
                self.stored.notified |= parties;
                self.notice = self.awaits_notice().then_some(Notice::StartsAt(now + MARGIN));
                out.push_back(Effect::Checkpoint(Point::C4));
            }
            Some(Notice::StartsAt(_) | Notice::EndsAt(..)) => {}
        }
    }
}

impl From<StoredRecording> for Recording {
    fn from(stored: StoredRecording) -> Self {
        Self { stored: stored.with_destinations(), ..Self::default() }
    }
}

fn distinct<'a>(names: impl Iterator<Item = &'a String>) -> Vec<String> {
    BTreeSet::from_iter(names).into_iter().cloned().collect()
}

impl StoredRecording {
    /// Derives the destinations of a single row, or of an older node's checkpoint.
    fn with_destinations(mut self) -> Self {
        if self.destinations.is_empty() {
            for recorder in self.is_stored.then_some(None).into_iter().chain(self.recorder.clone().map(Some)) {
                for account in self.accounts.iter().cloned().map(Some).chain(self.accounts.is_empty().then_some(None)) {
                    let (recorder, is_required) = (recorder.clone(), self.is_required);
                    self.destinations.push(Destination { recorder, account, is_required });
                }
            }
        }
        self
    }

    /// Adds another row's settings. The first notice applies.
    fn joined(mut self, mut other: Self) -> Self {
        self.is_stored |= other.is_stored;
        self.is_required |= other.is_required;
        self.recorder = self.recorder.or(other.recorder);
        other.destinations.retain(|it| !self.destinations.contains(it));
        self.destinations.extend(other.destinations);
        self.notice = self.notice.or(other.notice);
        self.accounts = distinct(self.accounts.iter().chain(&other.accounts));
        self
    }
}

impl Media {
    fn recording(&self) -> Option<&StoredRecording> {
        Some(&self.services.as_ref()?.recording.as_ref()?.stored)
    }

    fn recording_mut(&mut self) -> Option<&mut Recording> {
        self.services.as_mut()?.recording.as_deref_mut()
    }

    /// Adds the recording that a new party brings, if any.
    pub(crate) fn add_recording(&mut self, recording: Option<Recording>) {
        if recording.is_some() {
            let services = self.services.get_or_insert_default();
            services.recording = Recording::continued(services.recording.take(), recording.map(Box::new));
        }
    }

    /// Keeps the recording from ending or interrupting what has become an emergency call.
    pub(crate) fn exempt_from_recording_rules(&mut self) {
        if let Some(recording) = self.recording_mut() {
            (recording.stored.is_required, recording.stored.notice) = (false, None);
        }
    }

    /// Whether the call is to be recorded, here or by an external recorder.
    pub(crate) fn has_recording(&self) -> bool {
        self.recording().is_some()
    }

    /// Whether Tandem stores the call's audio once it is answered.
    pub(crate) fn is_stored(&self) -> bool {
        self.recording().is_some_and(|recording| recording.is_stored)
    }

    fn destinations(&self) -> impl Iterator<Item = &Destination> {
        self.recording().into_iter().flat_map(|recording| &recording.destinations)
    }

    /// The trunks of the call's external recorders, possibly repeated.
    pub(crate) fn recorders(&self) -> impl Iterator<Item = &str> {
        self.destinations().filter_map(|it| it.recorder.as_deref())
    }

    pub(crate) fn is_recorder_paused(&self, trunk: &str) -> bool {
        let pause = self.services.as_deref().and_then(|services| services.pause());
        pause.is_some_and(|unpaused| unpaused.recorders.iter().all(|name| name != trunk))
    }

    /// Whether the call must end if this recorder fails.
    pub(crate) fn is_recorder_required(&self, trunk: &str) -> bool {
        self.is_recording_required()
            && self.destinations().any(|it| it.is_required && it.recorder.as_deref() == Some(trunk))
    }

    /// Whether the call must end if it cannot be recorded.
    pub(crate) fn is_recording_required(&self) -> bool {
        self.recording().is_some_and(|recording| recording.is_required)
    }

    pub(crate) fn recording_state(&self) -> Option<RecordingState> {
        let recording = self.recording().filter(|recording| recording.has_started)?;
        let is_paused = self.services.as_ref()?.pause() == Some(Unpaused::default());
        let accounts = distinct(recording.destinations.iter().flat_map(|it| &it.account));
        Some(RecordingState { is_paused, is_pending: false, accounts })
    }

    /// Starts the recording and the notice of an answered call. Returns `true` if the call must end, because its
    /// required recording cannot be decoded.
    pub(crate) fn update_recording(&mut self, out: &mut VecDeque<Effect>, env: &Env<'_>, is_connected: bool) -> bool {
        let Some(services) = self.services.as_deref_mut() else { return false };
        let Some(recording) = &mut services.recording else { return false };
        if !is_connected || !services.player.has_audio {
            recording.notice = None;
            return false;
        }
        if !std::mem::replace(&mut recording.stored.has_started, true) {
            out.push_back(Effect::Checkpoint(Point::C4));
        }
        if recording.stored.is_stored && !std::mem::replace(&mut recording.is_listening, true) {
            out.push_back(Effect::StartRecording { accounts: recording.stored.accounts.clone() });
        }
        // A party that is joining has no audio until its offer is answered.
        if recording.notice.is_some() || self.offer.is_none() {
            recording.update_notice(out, env);
        }
        std::mem::take(&mut recording.is_opaque) && recording.stored.is_required
    }

    /// When [`Self::update_recording`] is due.
    pub(crate) fn recording_timeout(&self) -> Option<Instant> {
        let (Notice::StartsAt(at) | Notice::EndsAt(at, _)) = self.services.as_ref()?.recording.as_ref()?.notice?;
        Some(at)
    }

    /// Has the notice played to the new party on `side`.
    pub(crate) fn repeat_notice(&mut self, side: MediaSide) {
        if let Some(recording) = self.recording_mut() {
            recording.stored.notified &= !(1 << side.index());
            recording.notice = None;
        }
    }
}
