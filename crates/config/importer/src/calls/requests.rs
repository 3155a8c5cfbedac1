//! Makes calls of the `acc` table of Kamailio or OpenSIPS, which has a line for each INVITE and each BYE.

use super::{MAX_CALL_DURATION_MS, PartnerCallList};
use crate::cells::RecordCells;
use crate::columns::ColumnLayout;
use crate::spelling::plain;
use primitives::clock::Wall;
use rustc_hash::FxHashMap;

/// What one line of the table records.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum RequestKind {
    AnsweredInvite,
    FailedInvite,
    Bye,
    Other,
}

/// The requests that have been read. Until they are paired, each is an entry of [`PartnerCallList::calls`].
#[derive(Debug)]
pub(super) struct AccountedRequests {
    method_place: usize,
    call_id_place: usize,
    status_place: Option<usize>,
    /// The Call-ID and kind of each entry.
    entries: Vec<(Box<str>, RequestKind)>,
}

/// The requests with one Call-ID.
#[derive(Default)]
struct Dialog {
    /// The time and index of the first INVITE. Later ones are re-INVITEs.
    first_invite: Option<(Wall, usize)>,
    first_bye: Option<Wall>,
    /// Whether one of its lines is a complete CDR, as OpenSIPS can write them.
    has_cdr: bool,
}

impl AccountedRequests {
    pub(super) fn of(layout: &ColumnLayout) -> Option<Self> {
        let place = |wanted: &str| layout.headers.iter().position(|header| plain(header) == wanted);
        Some(Self {
            method_place: place("method")?,
            call_id_place: place("callid")?,
            status_place: place("sipcode"),
            entries: Vec::new(),
        })
    }

    pub(super) fn kind(&self, cells: &RecordCells<'_>) -> RequestKind {
        let status = self.status_place.and_then(|place| cells.record.field(place)).unwrap_or_default();
        match cells.record.field(self.method_place) {
            Some("INVITE") if status.is_empty() || status.starts_with('2') => RequestKind::AnsweredInvite,
            Some("INVITE") => RequestKind::FailedInvite,
            Some("BYE") => RequestKind::Bye,
            Some(_) | None => RequestKind::Other,
        }
    }

    /// Records the request of the entry that was just added to the list.
    pub(super) fn add(&mut self, cells: &RecordCells<'_>) {
        let call_id = cells.record.field(self.call_id_place).unwrap_or_default();
        self.entries.push((call_id.into(), self.kind(cells)));
    }

    /// Leaves one entry per call, which lasts from its first INVITE to its first BYE. The lines may be in any order.
    pub(super) fn pair(&self, list: &mut PartnerCallList) {
        let mut dialogs = FxHashMap::<&str, Dialog>::default();
        for (at, ((call_id, kind), call)) in self.entries.iter().zip(&list.calls).enumerate() {
            memory_budget::check();
            let dialog = dialogs.entry(call_id).or_default();
            if *kind == RequestKind::Bye {
                dialog.first_bye = Some(dialog.first_bye.map_or(call.time, |known| known.min(call.time)));
            } else if call.duration_ms > 0 {
                dialog.has_cdr = true;
            } else if dialog.first_invite.is_none_or(|(known, _)| call.time < known) {
                dialog.first_invite = Some((call.time, at));
            }
        }
        let mut unfinished = 0;
        for dialog in dialogs.values().filter(|dialog| !dialog.has_cdr) {
            let Some((answer, at)) = dialog.first_invite else { continue };
            match dialog.first_bye.and_then(|end| end.0.checked_sub(answer.0)) {
                Some(0) => list.unanswered += 1,
                Some(duration_ms @ ..=MAX_CALL_DURATION_MS) => list.calls[at].duration_ms = duration_ms,
                Some(_) | None => unfinished += 1,
            }
        }
        let mut calls = list.calls.iter();
        list.parties.retain(|_| calls.next().is_some_and(|call| call.duration_ms > 0));
        list.calls.retain(|call| call.duration_ms > 0);
        if unfinished > 0 {
            list.report.notes.push(format!("calls skipped because the file has no BYE for them: {unfinished}"));
        }
    }
}
