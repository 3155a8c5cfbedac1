//! Keeps erased numbers out of what is served or sent from outside the CDR history: CSV files, sinks, events, traces
//! and recordings.

use super::Control;
use super::local::blocking;
use crate::cdr_search::problem;
use api::Problem;
use cdr::{Cdr, Column, Filter, NUMBER_COLUMNS};
use cdr_store::RedactionRules;
use primitives::clock::Wall;
use schema::VersionGate;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The pauses between sweeps of the recordings. They grow fourfold, from the first after an erasure to the longest.
const MIN_ERASURE_SWEEP_INTERVAL: Duration = Duration::from_secs(1);
const MAX_ERASURE_SWEEP_INTERVAL: Duration = Duration::from_secs(6 * 3_600);
/// A sweep reads all erased CDRs, so the next one waits at least this multiple of its duration.
const ERASURE_SWEEP_PAUSE_FACTOR: u32 = 20;

/// Deletes the recordings of erased numbers, or marks them so that they stay hidden after their CDRs expire. It
/// repeats, because the history indexes an erasure later, calls in progress end later, and a node that returns may copy
/// audio back.
#[derive(Default)]
pub(super) struct RecordingErasureSweep {
    /// The checksum of the erasures and `delete_erased_recordings`, at the last sweep.
    swept_for: (u64, bool),
    /// When the last sweep ended, and how long it took.
    last: Option<(Instant, Duration)>,
    pause: Duration,
}

impl RecordingErasureSweep {
    /// The recordings before `cutoff` have expired.
    pub(super) async fn run_if_due(&mut self, control: &Control, cutoff: Wall) {
        let (redaction, tables) = (control.local.history.redaction(), &control.parts.tables);
        let Some(store) = control.parts.calls.recording_storage().filter(|_| redaction.has_erasures()) else { return };
        let deletes = tables.view().tables().storages().values().any(|row| row.delete_erased_recordings);
        if self.swept_for != (redaction.checksum(), deletes) {
            (self.swept_for, self.pause) = ((redaction.checksum(), deletes), Duration::ZERO);
        }
        let is_resting =
            self.last.is_some_and(|(ended, took)| ended.elapsed() < self.pause.max(took * ERASURE_SWEEP_PAUSE_FACTOR));
        // An older node would refuse the copy of a marker.
        if is_resting || VersionGate::from(&tables.cluster()).has("delete_erased_recordings") {
            return;
        }
        let (history, store, began) = (control.local.history.clone(), Arc::clone(store), Instant::now());
        if let Err(error) = blocking(move || sweep(&history, &store, cutoff, deletes)).await {
            tracing::warn!(%error, "recording: failed to apply erasures to the recordings; retrying");
        }
        self.last = Some((Instant::now(), began.elapsed()));
        self.pause = (self.pause * 4).clamp(MIN_ERASURE_SWEEP_INTERVAL, MAX_ERASURE_SWEEP_INTERVAL);
    }
}

fn sweep(history: &dyn cdr::Store, store: &recordings::Store, since: Wall, deletes: bool) -> Result<(), cdr::Error> {
    if store.is_unused() {
        return Ok(());
    }
    let calls = cdr::erased_recordings(history, since)?;
    store.erase(&calls, deletes).map_err(|error| cdr::Error::Unavailable(error.to_string()))
}

impl Control {
    /// Applies erasures to the CDRs that sinks have yet to get.
    pub(super) fn eraser(&self) -> cdr_sinks::NumberEraser {
        let history = self.local.history.clone();
        Arc::new(move |rows| {
            let redaction = history.current_redaction();
            for index in 0..rows.len() {
                if let Some(erased) = redaction.erased(&rows[index]) {
                    rows.to_mut()[index] = erased;
                }
            }
        })
    }

    /// Whether an ended call's trace has an erased number. It is then withheld as a whole, because SIP messages
    /// identify a party in too many ways. A live call stays visible, so that it can be ended.
    pub(super) fn is_trace_erased(&self, call: &api::Call) -> bool {
        if call.ended.is_none() {
            return false;
        }
        let (redaction, started) =
            (self.local.history.redaction(), call.started.as_deref().and_then(api::parse_time).unwrap_or_default());
        redaction.has_erasures() && redaction.is_mentioned(&serde_json::json!(call).to_string(), started)
    }

    /// Whether a party has been erased from the CDRs of a call, or of one that shared its audio.
    pub(super) async fn has_erased_party(&self, call: &str) -> Result<bool, Problem> {
        if !self.local.history.redaction().has_erasures() {
            return Ok(false);
        }
        let (history, call) = (self.local.history.clone(), call.to_owned());
        blocking(move || Ok(cdr::LinkedCallGroup::of(&history, &call).map_err(problem)?.has_erased_party)).await
    }
}

/// A row of a CSV file as it is served; `None` if it was found only by a `number` that it no longer shows.
pub(super) fn file_row(redaction: &RedactionRules, number: Option<&str>, row: api::Cdr) -> Option<api::Cdr> {
    let Some(redacted) = redaction.apply(&Cdr::from_map(&row)) else { return Some(row) };
    Filter { number: number.map(str::to_owned), ..Filter::default() }
        .matches(&redacted)
        .then(|| with_values(row, &redacted))
}

/// Implements [`events::ClusterAccess::redacted`]. The data of call events are CDR columns.
pub(super) fn event_data(redaction: &RedactionRules, all: &str, shown: &str, timestamp: &str) -> Option<String> {
    if !redaction.is_mentioned(all, Wall(0)) {
        return None;
    }
    let (all, mut shown): (api::Cdr, api::Cdr) = (serde_json::from_str(all).ok()?, serde_json::from_str(shown).ok()?);
    if all.contains_key("contact") {
        // A phone may register under its number.
        let at = api::parse_time(timestamp).unwrap_or_default();
        shown
            .values_mut()
            .filter(|it| redaction.is_mentioned(it, at))
            .for_each(|it| cdr::ERASED_PLACEHOLDER.clone_into(it));
        return serde_json::to_string(&shown).ok();
    }
    let all = Cdr::from_map(&all);
    let is_erased = |number: &str| redaction.is_mentioned(number, all.time(Column::Started).unwrap_or_default());
    let after = all.erased(is_erased)?;
    // A customer may see only the national form of the number.
    let is_other_form =
        |number: &str| NUMBER_COLUMNS.iter().any(|it| all.get(*it) == number && after.get(*it) != number);
    let redacted = Cdr::from_map(&shown).erased(|number| is_erased(number) || is_other_form(number))?;
    serde_json::to_string(&with_values(shown, &redacted)).ok()
}

/// Replaces the values of `columns`, without adding any column.
fn with_values(mut columns: api::Cdr, row: &Cdr) -> api::Cdr {
    for column in Column::ALL {
        if let Some(value) = columns.get_mut(column.name()) {
            row.get(column).clone_into(value);
        }
    }
    columns
}
