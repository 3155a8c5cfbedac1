//! Which accounts have paused the recording of a conversation, in this call or in one that is linked to it.

use crate::effect::{Effect, MediaSide, Point};
use crate::media::Media;
use crate::stored::StoredPauses;
use primitives::clock::Instant;
use std::collections::VecDeque;

/// Stands for every account, in a pause by the operator.
const ALL: &str = "*";

/// The progress of reporting the pauses to a linked call. A node that takes over reports them again.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum PauseReport {
    #[default]
    Due,
    /// In the request of this client transaction.
    Sent(u32),
    RetryAt(Instant),
    Confirmed,
}

/// The pauses of a call that has had any.
#[derive(Clone, Debug, Default)]
pub(crate) struct Pauses {
    pub(super) stored: StoredPauses,
    /// For legs A and B.
    pub(crate) reports: [PauseReport; 2],
}

impl Pauses {
    /// Restores the pauses of a checkpoint. An older node stores only whether the whole recording `is_paused`.
    pub(super) fn restored(stored: Option<StoredPauses>, is_paused: bool) -> Option<Box<Self>> {
        let for_all = || StoredPauses { own: vec![ALL.to_owned()], ..StoredPauses::default() };
        Some(Box::new(Self { stored: stored.or_else(|| is_paused.then(for_all))?, ..Self::default() }))
    }

    /// The pauses that do not come from the calls behind `side`.
    pub(crate) fn towards(&self, side: MediaSide) -> impl Iterator<Item = &String> {
        let StoredPauses { own, behind_a, behind_b } = &self.stored;
        own.iter().chain(if side == MediaSide::A { behind_b } else { behind_a })
    }

    /// Whether the recording of an account is paused. One that belongs to no account follows every pause.
    pub(super) fn applies_to(&self, account: Option<&str>) -> bool {
        let mut all = self.towards(MediaSide::A).chain(&self.stored.behind_a);
        all.any(|paused| paused == ALL || account.is_none_or(|account| account == paused))
    }
}

impl Media {
    pub(crate) fn pauses(&self) -> Option<&Pauses> {
        self.services.as_ref()?.pauses.as_deref()
    }

    /// The call's pauses, which are created if it has had none.
    pub(crate) fn pauses_mut(&mut self) -> &mut Pauses {
        self.services.get_or_insert_default().pauses.get_or_insert_default()
    }

    /// Pauses or resumes a recording that has started, for one `account` or for all.
    pub(crate) fn pause_recording(&mut self, out: &mut VecDeque<Effect>, account: Option<&str>, is_paused: bool) {
        let Some(owners) = self.recording_state().map(|state| state.accounts) else { return };
        let Pauses { stored: StoredPauses { own, .. }, reports } = self.pauses_mut();
        match account {
            None => own.clear(),
            Some(account) if owners.iter().all(|owner| owner != account) => return,
            Some(account) => {
                if !is_paused && own.iter().any(|paused| paused == ALL) {
                    *own = owners;
                }
                own.retain(|paused| paused != account);
            }
        }
        own.extend(is_paused.then(|| account.unwrap_or(ALL).to_owned()));
        *reports = [PauseReport::Due; 2];
        self.apply_pauses(out);
    }

    /// Sets the pauses of the calls behind `side`.
    pub(crate) fn follow_pauses(&mut self, out: &mut VecDeque<Effect>, side: MediaSide, accounts: Vec<String>) {
        let Pauses { stored, reports } = self.pauses_mut();
        *(if side == MediaSide::A { &mut stored.behind_a } else { &mut stored.behind_b }) = accounts;
        reports[side.other().index()] = PauseReport::Due;
        self.apply_pauses(out);
    }

    fn apply_pauses(&self, out: &mut VecDeque<Effect>) {
        if self.services.as_ref().is_some_and(|services| services.player.has_audio) {
            self.reconfigure_engine(out);
        }
        // Also if nothing has changed: a repeated request waits for this checkpoint.
        out.push_back(Effect::Checkpoint(Point::C4));
    }
}
