//! Which accounts have paused the recording of a conversation, in this call or in one that is linked to it.

use crate::effect::{CheckpointKind, Effect, MediaSide};
use crate::media::Media;
use crate::media::bridge::{AudioServicesBridge, RecordingPauseReportState, RecordingPauses};
use crate::stored::StoredPauses;
use std::collections::{BTreeSet, VecDeque};

/// Stands for every account, in a pause by the operator.
const RECORDING_PAUSE_ALL_ACCOUNTS: &str = "*";

impl RecordingPauses {
    /// Restores the pauses of a checkpoint. An older node stores only whether the whole recording `is_paused`.
    pub(super) fn from_stored(stored: Option<StoredPauses>, is_paused: bool) -> Option<Box<Self>> {
        let for_all = || StoredPauses { own: vec![RECORDING_PAUSE_ALL_ACCOUNTS.to_owned()], ..StoredPauses::default() };
        Some(Box::new(Self { stored: stored.or_else(|| is_paused.then(for_all))?, ..Self::default() }))
    }

    /// The pauses that do not come from the calls behind `side`.
    pub(crate) fn pauses_to_report_to(&self, side: MediaSide) -> impl Iterator<Item = &String> {
        let StoredPauses { own, behind_a, behind_b, joined } = &self.stored;
        own.iter().chain(joined).chain(if side == MediaSide::A { behind_b } else { behind_a })
    }

    /// Whether the recording of an account is paused. One that belongs to no account follows every pause.
    pub(super) fn applies_to(&self, account: Option<&str>) -> bool {
        let mut all = self.pauses_to_report_to(MediaSide::A).chain(&self.stored.behind_a);
        all.any(|paused| paused == RECORDING_PAUSE_ALL_ACCOUNTS || account.is_none_or(|account| account == paused))
    }
}

impl AudioServicesBridge {
    /// The pauses that do not come from the member with the index `to`.
    pub(super) fn pauses_to_report_to_member(&self, to: usize) -> Vec<String> {
        let own = self.pauses.iter().flat_map(|it| [&it.stored.own, &it.stored.behind_a, &it.stored.behind_b]);
        let others =
            self.members.iter().enumerate().filter(|(at, _)| *at != to).map(|(_, it)| &it.received.report.paused);
        BTreeSet::from_iter(own.chain(others).flatten()).into_iter().cloned().collect()
    }
}

impl Media {
    pub(crate) fn recording_pauses(&self) -> Option<&RecordingPauses> {
        self.services.as_ref()?.bridge.pauses.as_deref()
    }

    /// The call's pauses, which are created if it has had none.
    pub(crate) fn recording_pauses_mut(&mut self) -> &mut RecordingPauses {
        self.services.get_or_insert_default().bridge.pauses.get_or_insert_default()
    }

    /// Pauses or resumes a recording that has started, for one `account` or for all.
    pub(crate) fn pause_recording(&mut self, effects: &mut VecDeque<Effect>, account: Option<&str>, is_paused: bool) {
        let Some(owners) = self.recording_state().map(|state| state.accounts) else { return };
        let RecordingPauses { stored: StoredPauses { own, .. }, reports } = self.recording_pauses_mut();
        match account {
            None => own.clear(),
            Some(account) if owners.iter().all(|owner| owner != account) => return,
            Some(account) => {
                if !is_paused && own.iter().any(|paused| paused == RECORDING_PAUSE_ALL_ACCOUNTS) {
                    *own = owners;
                }
                own.retain(|paused| paused != account);
            }
        }
        own.extend(is_paused.then(|| account.unwrap_or(RECORDING_PAUSE_ALL_ACCOUNTS).to_owned()));
        *reports = [RecordingPauseReportState::Due; 2];
        self.apply_recording_pauses(effects);
    }

    /// Sets the pauses of the calls behind `side`.
    pub(crate) fn set_pauses_of_linked_calls(
        &mut self,
        effects: &mut VecDeque<Effect>,
        side: MediaSide,
        accounts: Vec<String>,
    ) {
        let RecordingPauses { stored, reports } = self.recording_pauses_mut();
        *(if side == MediaSide::A { &mut stored.behind_a } else { &mut stored.behind_b }) = accounts;
        reports[side.other().index()] = RecordingPauseReportState::Due;
        self.apply_recording_pauses(effects);
    }

    /// Applies the pauses that the members have reported.
    pub(super) fn apply_recording_pauses_of_members(&mut self, effects: &mut VecDeque<Effect>) {
        let joined: Vec<_> =
            self.bridge_members().iter().flat_map(|member| member.received.report.paused.clone()).collect();
        if self.recording_pauses().map_or(&[][..], |pauses| &pauses.stored.joined) != joined {
            self.recording_pauses_mut().stored.joined = joined;
            self.recording_pauses_mut().reports = [RecordingPauseReportState::Due; 2];
            self.apply_recording_pauses(effects);
        }
    }

    pub(super) fn apply_recording_pauses(&self, effects: &mut VecDeque<Effect>) {
        if self.services.as_ref().is_some_and(|services| services.bridge.has_audio) {
            self.reconfigure_engine(effects);
        }
        // Also if nothing has changed: a repeated request waits for this checkpoint.
        effects.push_back(Effect::Checkpoint(CheckpointKind::SessionChanged));
    }
}
