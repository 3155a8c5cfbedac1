//! Turns a schedule into edits, and checks in advance that they can be made.

use super::{Action, Edit, Edits};
use crate::resource::{Audience, Code, Permits, Refusal};
use crate::row::{Kind, RowKey};
use crate::rows::{RowAction, Schedule, ScheduledChange};
use crate::tables::Tables;
use std::sync::Arc;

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
    pub fn edits_of(&self, schedule: &Schedule) -> Result<Edits, Vec<Refusal>> {
        let key = RowKey::Schedule(schedule.name.clone());
        let if_match = self.show(&key, &Audience::Provider).map(|shown| shown.etag);
        let mut edits = vec![Edit { action: Action::Delete { key, cascade: false }, if_match }];
        for change in &schedule.changes {
            let invalid = || vec![Refusal::new(Code::Invalid, "a change cannot be read", "create the schedule again")];
            edits.push(Edit { action: action_of(change).ok_or_else(invalid)?, if_match: None });
        }
        let permits = Permits { losses: schedule.confirm, moves: schedule.confirm, foreign: schedule.confirm };
        Ok(Edits { edits, audience: Audience::Provider, permits })
    }

    /// Checks that a pending schedule could be carried out: now, or else after the schedules that precede it.
    pub(super) fn rehearse(&self, schedule: &Schedule) -> Result<(), Vec<Refusal>> {
        if schedule.error.is_some() || self.after(schedule).is_ok() {
            return Ok(());
        }
        let earlier = self.pending_schedules().into_iter().take_while(|row| row.name != schedule.name);
        let tables = earlier.fold(self.clone(), |tables, row| tables.after(row).unwrap_or(tables));
        let key = RowKey::Schedule(schedule.name.clone());
        let of_schedule = |refusal: Refusal| {
            let field = refusal.edit.map_or("changes".into(), |at| format!("changes[{}]", at.saturating_sub(1)));
            let what = format!("{key} would fail: {}", refusal.what);
            let hint = match refusal.code {
                Code::Unconfirmed | Code::OtherAccount | Code::Foreign => {
                    "if that is intended, set `confirm` in the schedule (`--confirm` on the command line)".into()
                }
                Code::Invalid | Code::NotFound | Code::Exists | Code::InUse => refusal.hint,
                Code::Forbidden | Code::Stale | Code::KeyReused => refusal.hint,
            };
            Refusal::new(Code::Invalid, what, hint).field(field).of_row(&key)
        };
        tables.after(schedule).map(drop).map_err(|refusals| refusals.into_iter().map(of_schedule).collect())
    }

    /// These tables with a schedule carried out.
    fn after(&self, schedule: &Schedule) -> Result<Self, Vec<Refusal>> {
        let edited = self.edits_of(schedule)?.apply(self)?;
        if schedule.confirm || edited.losses.is_empty() {
            return Ok(edited.after);
        }
        Err(edited.losses.into_iter().map(|loss| Refusal::new(Code::Unconfirmed, loss, "")).collect())
    }
}

fn action_of(change: &ScheduledChange) -> Option<Action> {
    let kind = Kind::of_plural(&change.table)?;
    let key = || RowKey::of_id(kind, change.parent.as_deref(), change.key.as_deref()?);
    let row = || serde_json::from_str(change.row.as_deref()?).ok();
    Some(match change.action {
        RowAction::Create => Action::Create { kind, parent: change.parent.clone(), row: row()? },
        RowAction::Patch => Action::Patch(key()?, row()?),
        RowAction::Delete => Action::Delete { key: key()?, cascade: false },
    })
}
