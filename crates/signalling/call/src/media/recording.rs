//! Whether a call is recorded, for whom, and its notice.
//!
//! The settings are evaluated for each attempt until the call is answered. From then on the recording lasts until the
//! call ends, including through transfers.

use crate::effect::{CheckpointKind, Effect, MediaSide};
use crate::media::Media;
use crate::media::bridge::{AudioServicesBridge, PlaybackPurpose};
use crate::stored::RecordingDestination as Destination;
pub(crate) use crate::stored::StoredRecording as Recording;
use routing::CallOrigin;
use schema::{Name, Number};
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use transcoder::UnpausedRecordings;

/// The CDR reason of a call that was ended because its required recording failed.
pub(crate) const CDR_REASON_RECORDING_FAILED: &str = "recording failed";

/// The state of a recording that has started.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RecordingState {
    /// Whether it is paused for all accounts.
    pub is_paused: bool,
    /// A call that a transfer or a bridge has linked to this one has not confirmed the last change yet.
    pub is_pending: bool,
    /// The accounts whose trunks, users or DIDs asked for it.
    pub accounts: Vec<String>,
}

impl Recording {
    /// The recording that two parties and the DIDs between them ask for.
    pub(crate) fn requested_by(
        parties: [Option<CallOrigin<'_>>; 2],
        dids: [Option<&Arc<Number>>; 2],
        is_emergency: bool,
    ) -> Option<Self> {
        let of_parties = parties.into_iter().flatten().map(|party| match party {
            CallOrigin::Trunk(trunk) => (&trunk.recording, &trunk.account),
            CallOrigin::User(user) => (&user.recording, &user.account),
        });
        let of_numbers = dids.into_iter().flatten().map(|row| (&row.recording, &row.account));
        let rows = of_numbers.chain(of_parties).filter_map(|(row, account)| Some((row.as_deref()?, account)));
        let text = |name: &Option<Name>| name.as_deref().map(str::to_owned);
        let settings = rows.map(|(row, account)| Self {
            is_stored: row.record,
            recorder: text(&row.siprec),
            // An emergency call is never ended or interrupted for its recording.
            is_required: row.record_required && !is_emergency,
            notice: if is_emergency { None } else { text(&row.record_notice) },
            accounts: text(account).into_iter().collect(),
            ..Self::default()
        });
        settings.map(Self::with_derived_destinations).reduce(Self::merged_with)
    }

    /// Derives the destinations of a single row, or of an older node's checkpoint.
    pub(super) fn with_derived_destinations(mut self) -> Self {
        if self.destinations.is_empty() {
            for recorder in self.is_stored.then_some(None).into_iter().chain(self.recorder.clone().map(Some)) {
                for account in self.accounts.iter().cloned().map(Some).chain(self.accounts.is_empty().then_some(None)) {
                    let recorder = recorder.clone();
                    let is_required = self.is_required;
                    self.destinations.push(Destination { recorder, account, is_required, has_left: false });
                }
            }
        }
        self
    }

    /// Adds another row's settings. The first notice applies.
    fn merged_with(mut self, mut other: Self) -> Self {
        self.is_stored |= other.is_stored;
        self.is_required |= other.is_required;
        self.recorder = self.recorder.or(other.recorder);
        other.destinations.retain(|it| !self.destinations.contains(it));
        self.destinations.extend(other.destinations);
        self.notice = self.notice.or(other.notice);
        self.accounts = distinct_names(self.accounts.iter().chain(&other.accounts));
        self
    }
}

fn distinct_names<'a>(names: impl Iterator<Item = &'a String>) -> Vec<String> {
    BTreeSet::from_iter(names).into_iter().cloned().collect()
}

impl AudioServicesBridge {
    /// Replaces the recording or, once it has started, adds to it.
    pub(super) fn add_recording(&mut self, new: Option<Box<Recording>>) {
        self.recording = match (self.recording.take().filter(|old| old.has_started), new) {
            // An account that joins later must not hear what was said before.
            (Some(old), Some(new)) => Some(Box::new(old.merged_with(Recording { accounts: Vec::new(), ..*new }))),
            (old, new) => old.or(new),
        };
    }

    /// Whether a recorder or another call receives the audio.
    pub(super) fn has_recording_or_members(&self) -> bool {
        self.recording.is_some() || !self.members.is_empty()
    }

    /// Whether the destination's account has no party left in the conversation.
    fn has_account_left(&self, destination: &Destination) -> bool {
        destination.has_left && self.members.iter().all(|member| Some(&member.account) != destination.account.as_ref())
    }

    /// The recordings that continue while others are paused, or have stopped because their account has left. The empty
    /// name stands for a recording that belongs to no account.
    pub(super) fn unpaused_recordings(&self) -> Option<UnpausedRecordings> {
        let all = &self.recording.as_ref()?.destinations;
        let is_paused = |account: Option<&str>| self.pauses.as_ref().is_some_and(|pauses| pauses.applies_to(account));
        let running = || all.iter().filter(|it| !is_paused(it.account.as_deref()) && !self.has_account_left(it));
        let no_account = String::new();
        let stored = running().filter(|it| it.recorder.is_none());
        (is_paused(None) || all.iter().any(|it| self.has_account_left(it))).then(|| UnpausedRecordings {
            accounts: distinct_names(stored.map(|it| it.account.as_ref().unwrap_or(&no_account))),
            recorders: distinct_names(running().flat_map(|it| &it.recorder)),
        })
    }

    /// The notice, if the party on `to` has not heard it and can hear it now.
    pub(super) fn due_recording_notice(&self, to: MediaSide) -> Option<&str> {
        if !self.receives[to.index()] {
            return None;
        }
        let recording = self.recording.as_ref()?;
        let has_heard_notice = recording.notified & (1 << to.index()) != 0;
        if has_heard_notice { None } else { recording.notice.as_deref() }
    }
}

impl Media {
    fn recording(&self) -> Option<&Recording> {
        self.services.as_ref()?.bridge.recording.as_deref()
    }

    /// Adds the recording that a new party brings, if any.
    pub(crate) fn add_recording(&mut self, recording: Option<Recording>) {
        if recording.is_some() {
            self.services.get_or_insert_default().bridge.add_recording(recording.map(Box::new));
        }
    }

    /// Limits the recordings of `account`, whose party has hung up, to the time that it has a joined party.
    pub(crate) fn limit_recordings_after_hangup(&mut self, effects: &mut VecDeque<Effect>, account: &str) {
        let Some(recording) = self.services.as_mut().and_then(|it| it.bridge.recording.as_mut()) else { return };
        for destination in &mut recording.destinations {
            destination.has_left |= destination.account.as_deref() == Some(account);
        }
        // A checkpoint that is paused but lists no pauses would be restored as paused for all accounts.
        self.recording_pauses_mut();
        self.apply_recording_pauses(effects);
    }

    /// Has the parties told that another call of the bridge records them, unless this call has its own notice.
    pub(crate) fn adopt_recording_notice(&mut self) {
        if let Some(notice) = self.bridge_members().iter().find_map(|member| member.received.report.notice.clone()) {
            self.services.get_or_insert_default().bridge.recording.get_or_insert_default().notice.get_or_insert(notice);
        }
    }

    /// Keeps the recording from ending or interrupting what has become an emergency call.
    pub(crate) fn make_recording_optional_and_unannounced(&mut self) {
        if let Some(recording) = self.services.as_mut().and_then(|services| services.bridge.recording.as_mut()) {
            recording.is_required = false;
            recording.notice = None;
        }
    }

    /// Whether the call is to be recorded, here or by an external recorder.
    pub(crate) fn has_recording(&self) -> bool {
        self.recording().is_some()
    }

    /// Whether Tandem stores the call's audio once it is answered.
    pub(crate) fn is_recording_stored(&self) -> bool {
        self.recording().is_some_and(|recording| recording.is_stored)
    }

    fn recording_destinations(&self) -> impl Iterator<Item = &Destination> {
        let all = self.recording().into_iter().flat_map(|recording| &recording.destinations);
        all.filter(|it| self.services.as_ref().is_some_and(|services| !services.bridge.has_account_left(it)))
    }

    /// The trunks of the call's external recorders, possibly repeated.
    pub(crate) fn recorder_trunks(&self) -> impl Iterator<Item = &str> {
        self.recording_destinations().filter_map(|it| it.recorder.as_deref())
    }

    pub(crate) fn is_recorder_paused(&self, trunk: &str) -> bool {
        let pause = self.services.as_deref().and_then(|services| services.bridge.unpaused_recordings());
        pause.is_some_and(|unpaused| unpaused.recorders.iter().all(|name| name != trunk))
    }

    /// Whether the call must end if this recorder fails.
    pub(crate) fn is_recorder_required(&self, trunk: &str) -> bool {
        self.is_recording_required()
            && self.recording_destinations().any(|it| it.is_required && it.recorder.as_deref() == Some(trunk))
    }

    /// Whether the call must end if it cannot be recorded.
    pub(crate) fn is_recording_required(&self) -> bool {
        self.recording().is_some_and(|recording| recording.is_required)
            && self.recording_destinations().any(|it| it.is_required)
    }

    pub(crate) fn recording_state(&self) -> Option<RecordingState> {
        self.recording().filter(|it| it.has_started).and(self.recording_destinations().next())?;
        let is_paused = self.services.as_ref()?.bridge.unpaused_recordings() == Some(UnpausedRecordings::default());
        let accounts = distinct_names(self.recording_destinations().flat_map(|it| &it.account));
        Some(RecordingState { is_paused, is_pending: false, accounts })
    }

    /// Starts the recording of an answered call. Returns `true` if it is required but cannot be decoded.
    pub(crate) fn start_recording_if_due(&mut self, effects: &mut VecDeque<Effect>, is_connected: bool) -> bool {
        let Some(bridge) = self.services.as_mut().map(|services| &mut services.bridge) else { return false };
        if !is_connected || !bridge.has_audio {
            return false;
        }
        let Some(recording) = bridge.recording.as_mut() else { return false };
        if !std::mem::replace(&mut recording.has_started, true) {
            effects.push_back(Effect::Checkpoint(CheckpointKind::SessionChanged));
        }
        if recording.is_stored && !std::mem::replace(&mut bridge.is_listening, true) {
            effects.push_back(Effect::StartRecording { accounts: recording.accounts.clone() });
        }
        std::mem::take(&mut bridge.is_opaque) && self.is_recording_required()
    }

    /// Has the notice played to the new party on `side`.
    pub(crate) fn repeat_recording_notice(&mut self, side: MediaSide) {
        let Some(bridge) = self.services.as_mut().map(|services| &mut services.bridge) else { return };
        bridge.recording.iter_mut().for_each(|recording| recording.notified &= !(1 << side.index()));
        bridge.playing[side.index()].take_if(|playing| playing.purpose == PlaybackPurpose::Notice);
    }
}
