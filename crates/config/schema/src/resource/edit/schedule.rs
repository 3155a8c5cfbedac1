//! Turns a schedule into edits, and checks in advance that they can be made.

use super::{EditAction, RowEdit, RowEdits};
use crate::change::RowDiff;
use crate::resource::{Audience, EditError, EditErrorCode, RiskyEditOptIns};
use crate::row::{Kind, Row, RowKey};
use crate::rows::{Name, RowAction, Schedule, ScheduledChange};
use crate::tables::Tables;
use rustc_hash::FxHashSet;
use std::sync::Arc;

/// How many of the next schedules are rehearsed after any change, and the most that are rehearsed together.
const UPCOMING_SCHEDULES_CHECKED: usize = 20;
const MAX_SCHEDULES_CHECKED: usize = 200;
/// The number of changed and referenced rows from which a change is taken to concern every schedule.
const RECHECK_ALL_SCHEDULES_MIN_ROWS: usize = 10_000;

impl Tables {
    /// The schedules that have not failed, in the order in which they are due.
    #[must_use]
    pub fn pending_schedules(&self) -> Vec<&Arc<Schedule>> {
        let mut pending: Vec<_> = self.schedules().values().filter(|row| row.error.is_none()).collect();
        pending.sort_by_key(|row| row.at);
        pending
    }

    /// The edits that carry out a schedule. The first deletes the schedule, provided that it is still as in these
    /// tables. They can therefore succeed only once, and not after the schedule was changed or cancelled.
    ///
    /// # Errors
    /// A change names no valid table, key or row.
    pub fn edits_of(&self, schedule: &Schedule) -> Result<RowEdits, Vec<EditError>> {
        let key = RowKey::Schedule(schedule.name.clone());
        let if_match = self.show(&key, &Audience::Provider).map(|shown| shown.etag);
        let mut edits = vec![RowEdit { action: EditAction::Delete { key, cascade: false }, if_match }];
        for change in &schedule.changes {
            let invalid =
                || vec![EditError::new(EditErrorCode::Invalid, "a change cannot be read", "create the schedule again")];
            edits.push(RowEdit { action: action_of(change).ok_or_else(invalid)?, if_match: None });
        }
        let permits = RiskyEditOptIns { losses: schedule.confirm, moves: schedule.confirm, foreign: schedule.confirm };
        Ok(RowEdits { edits, audience: Audience::Provider, permits })
    }

    /// Checks that a pending schedule could be carried out: now, or else after the schedules that precede it.
    pub(super) fn rehearse(&self, schedule: &Schedule) -> Result<(), Vec<EditError>> {
        if schedule.error.is_some() || self.after(schedule).is_ok() {
            return Ok(());
        }
        let earlier = self.pending_schedules().into_iter().take_while(|row| row.name != schedule.name);
        let tables = earlier.fold(self.clone(), |tables, row| tables.after(row).unwrap_or(tables));
        let key = RowKey::Schedule(schedule.name.clone());
        let of_schedule = |refusal: EditError| {
            let field = refusal.edit.map_or("changes".into(), |at| format!("changes[{}]", at.saturating_sub(1)));
            let what = format!("{key} would fail: {}", refusal.what);
            let hint = match refusal.code {
                EditErrorCode::Unconfirmed | EditErrorCode::OtherAccount | EditErrorCode::Foreign => {
                    "if that is intended, set `confirm` in the schedule (`--confirm` on the command line)".into()
                }
                EditErrorCode::Invalid | EditErrorCode::NotFound | EditErrorCode::Exists | EditErrorCode::InUse => {
                    refusal.hint
                }
                EditErrorCode::Forbidden | EditErrorCode::Stale | EditErrorCode::KeyReused => refusal.hint,
            };
            EditError::new(EditErrorCode::Invalid, what, hint).field(field).of_row(&key)
        };
        tables.after(schedule).map(drop).map_err(|refusals| refusals.into_iter().map(of_schedule).collect())
    }

    /// Those of the next 200 schedules that would fail, with the reason. Blocks.
    #[must_use]
    pub fn failing_schedules(&self) -> Vec<(Name, String)> {
        self.failures(self.pending_schedules().into_iter().take(MAX_SCHEDULES_CHECKED))
    }

    /// The schedules that would fail in these tables but not in `before`, with the reason. It rehearses the next 20,
    /// and later ones that name a changed row or a row that one refers to. Blocks.
    #[must_use]
    pub fn schedules_broken_since(&self, before: &Self) -> Vec<(Name, String)> {
        let mut pending = self.pending_schedules();
        if pending.len() > UPCOMING_SCHEDULES_CHECKED {
            let (ids, later) = (self.ids_changed_since(before), pending.split_off(UPCOMING_SCHEDULES_CHECKED));
            let is_concerned = |row: &&Arc<Schedule>| {
                ids.len() >= RECHECK_ALL_SCHEDULES_MIN_ROWS || words(row).any(|word| ids.contains(word))
            };
            pending.extend(
                later.into_iter().filter(is_concerned).take(MAX_SCHEDULES_CHECKED - UPCOMING_SCHEDULES_CHECKED),
            );
        }
        let mut failing = self.failures(pending.iter().copied());
        if !failing.is_empty() {
            let was_skipped =
                |name: &Name| self.schedules().contains_key(name) && pending.iter().all(|row| row.name != *name);
            let same = before.pending_schedules().into_iter().filter(|row| !was_skipped(&row.name));
            let known = before.failures(same.take(2 * MAX_SCHEDULES_CHECKED));
            failing.retain(|failure| !known.contains(failure));
        }
        failing
    }

    /// The identifiers of the changed rows and of the rows that they name, without a leading `+`.
    fn ids_changed_since(&self, before: &Self) -> FxHashSet<String> {
        let mut ids = FxHashSet::default();
        before.steps(self, |step| {
            let row = match step {
                _ if ids.len() >= RECHECK_ALL_SCHEDULES_MIN_ROWS => None,
                RowDiff::Added(row) | RowDiff::Changed(row) => Some(row),
                RowDiff::Gone(key, _) => before.get(&key),
            };
            let Some(row) = row else { return };
            let keys = row.references().into_iter().map(|reference| reference.target).chain([row.key()]);
            ids.extend(keys.map(|key| key.id().trim_start_matches('+').to_owned()));
            if let Row::Schedule(schedule) = &row {
                ids.extend(words(schedule).map(str::to_owned));
            }
        });
        ids
    }

    /// Carries out schedules one after the other on a copy, and returns those that fail.
    fn failures<'s>(&self, schedules: impl Iterator<Item = &'s Arc<Schedule>>) -> Vec<(Name, String)> {
        let (mut tables, mut failing) = (self.clone(), Vec::new());
        for schedule in schedules {
            match tables.after(schedule) {
                Ok(after) => tables = after,
                Err(refusals) => failing.extend(refusals.into_iter().next().map(|it| (schedule.name.clone(), it.what))),
            }
        }
        failing
    }

    /// These tables with a schedule carried out.
    fn after(&self, schedule: &Schedule) -> Result<Self, Vec<EditError>> {
        let edited = self.edits_of(schedule)?.apply(self)?;
        if schedule.confirm || edited.losses.is_empty() {
            return Ok(edited.after);
        }
        Err(edited.losses.into_iter().map(|loss| EditError::new(EditErrorCode::Unconfirmed, loss, "")).collect())
    }
}

/// The keys and values in a schedule's changes that may identify rows, without a leading `+` or `trunk:`.
fn words(schedule: &Schedule) -> impl Iterator<Item = &str> {
    let words = schedule.changes.iter().flat_map(|change| {
        // The JSON is compact, so a string is a value unless a colon follows it.
        let parts = change.row.as_deref().unwrap_or_default().split('"');
        let strings = parts.clone().skip(1).zip(parts.skip(2)).step_by(2);
        let values =
            strings.filter(|(_, next)| !next.starts_with(':')).filter_map(|(value, _)| value.rsplit(':').next());
        values.chain(change.key.as_deref()).chain(change.parent.as_deref())
    });
    words.map(|word| word.trim_start_matches('+'))
}

pub(super) fn action_of(change: &ScheduledChange) -> Option<EditAction> {
    let kind = Kind::of_plural(&change.table)?;
    let key = || RowKey::of_id(kind, change.parent.as_deref(), change.key.as_deref()?);
    let row = || serde_json::from_str(change.row.as_deref()?).ok();
    Some(match change.action {
        RowAction::Create => EditAction::Create { kind, parent: change.parent.clone(), row: row()? },
        RowAction::Patch => EditAction::Patch(key()?, row()?),
        RowAction::Delete => EditAction::Delete { key: key()?, cascade: false },
    })
}
