//! Makes scheduled changes when they are due. The Raft leader does so, by the majority's time.
//!
//! The revision that makes a schedule's changes also deletes the schedule, on condition that it is unchanged. Two
//! leaders that both try therefore make the changes once.

use crate::MetricSample;
use crate::clock::{ClockPurpose, ClusterClock};
use api::{Problem, show_time};
use primitives::clock::Wall;
use raft_store::{Authorship, EditRequest, Handle, IdempotencyKey, TableStoreError};
use schema::resource::{Audience, EditAction, RiskyEditOptIns, RowEdit, RowEdits};
use schema::{RowKey, Schedule, Tables};
use serde_json::{Value, json};
use std::time::Duration;
use tokio::time::MissedTickBehavior;

/// The interval at which due schedules are looked for.
const SCHEDULED_CHANGE_CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// How late a schedule may run, in milliseconds. A later one probably comes from an old file or backup.
const MAX_SCHEDULED_CHANGE_LATENESS_MS: u64 = 86_400_000;
/// The most DIDs that one revision returns to the stock.
const MAX_RELEASED_DIDS_PER_REVISION: usize = 250;
/// The author of the revisions.
const SCHEDULED_CHANGE_AUTHOR: &str = "scheduler";
/// The limit of the column `error`, in bytes.
const MAX_SCHEDULE_ERROR_BYTES: usize = 256;

/// Runs the schedules until the node stops, and ends the outages, reservations and quarantines whose time has passed.
pub(crate) async fn run(tables: &Handle, clock: &ClusterClock) {
    let mut ticks = tokio::time::interval(SCHEDULED_CHANGE_CHECK_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let leads = tables.leadership().borrow().me;
        if leads
            && tables.is_whole()
            && let Some(now) = clock.now(ClockPurpose::Schedules)
            && let Err(error) = run_due(tables, now).await
        {
            tracing::warn!(%error, "scheduler: failed to commit a change; retrying");
        }
    }
}

/// Stops at the first change that cannot be committed, so that schedules keep their order.
async fn run_due(tables: &Handle, now: Wall) -> Result<(), TableStoreError> {
    let rows = tables.view().tables().clone();
    if rows.schedules().values().any(|schedule| schedule.at <= now && schedule.error.is_none()) {
        for schedule in rows.pending_schedules().into_iter().take_while(|schedule| schedule.at <= now) {
            let name = &*schedule.name;
            let Some(error) = carry_out(tables, &rows, schedule, now).await? else {
                tracing::info!(schedule = name, "scheduler: made a scheduled change");
                continue;
            };
            let (key, comment) = (RowKey::Schedule(name.into()), format!("schedule {name} failed"));
            if patch(tables, &rows, key, json!({ "error": as_column(&error) }), comment).await? {
                tracing::warn!(schedule = name, error, "scheduler: failed to make a change; see `tandem schedule`");
            }
        }
    }
    // Routing compares the time itself, so a trunk returns to service without a quorum too.
    for trunk in rows.trunks().values().filter(|trunk| trunk.disabled_until.is_some_and(|until| until <= now)) {
        let (key, comment) = (RowKey::Trunk(trunk.name.clone()), "`disabled_until` has passed".to_owned());
        patch(tables, &rows, key, json!({ "disabled_until": null }), comment).await?;
    }
    free_numbers(tables, &rows, now).await
}

/// Returns DIDs whose `until` has passed to the stock, unless they have changed since `rows`.
async fn free_numbers(tables: &Handle, rows: &Tables, now: Wall) -> Result<(), TableStoreError> {
    let due = rows.numbers().due(now).take(MAX_RELEASED_DIDS_PER_REVISION).map(|did| RowKey::Number(did.number));
    let edits: Vec<RowEdit> = due.map(|key| unless_changed(rows, key, json!({ "status": "free" }))).collect();
    if !edits.is_empty() {
        submit(tables, edits, "reservation or quarantine has ended".to_owned()).await?;
    }
    Ok(())
}

/// Makes the changes of a schedule in `rows`, or returns why they cannot be made.
async fn carry_out(
    tables: &Handle,
    rows: &Tables,
    schedule: &Schedule,
    now: Wall,
) -> Result<Option<String>, TableStoreError> {
    if now.0 - schedule.at.0 > MAX_SCHEDULED_CHANGE_LATENESS_MS {
        return Ok(Some("it is more than a day overdue".to_owned()));
    }
    // A rollback or an old file can bring back a schedule that has run. The key recognises it.
    let identity = json!([schedule.name, schedule.at.0, schedule.changes]).to_string();
    let key = IdempotencyKey::new(SCHEDULED_CHANGE_AUTHOR, &identity, &[]);
    let by = signed(format!("schedule {}, due at {}", schedule.name, show_time(schedule.at)));
    let result = match rows.edits_of(schedule) {
        Ok(edits) => tables.edit(EditRequest { edits, dry_run: false, by }, Some(key)).await,
        Err(refusals) => Err(TableStoreError::Edit(refusals)),
    };
    match result {
        Ok(reply) => Ok(reply.is_replayed.then(|| format!("it has already run, as revision {}", reply.revision))),
        Err(error @ (TableStoreError::Edit(_) | TableStoreError::Refused(_))) => Ok(Some(Problem::from(error).error)),
        Err(error) => Err(error),
    }
}

/// Patches a row unless it has changed since `rows`, and returns whether it did.
async fn patch(
    tables: &Handle,
    rows: &Tables,
    key: RowKey,
    fields: Value,
    comment: String,
) -> Result<bool, TableStoreError> {
    submit(tables, vec![unless_changed(rows, key, fields)], comment).await
}

fn unless_changed(rows: &Tables, key: RowKey, fields: Value) -> RowEdit {
    RowEdit {
        if_match: rows.show(&key, &Audience::Provider).map(|shown| shown.etag),
        action: EditAction::Patch(key, fields),
    }
}

/// Returns whether the edits were accepted.
async fn submit(tables: &Handle, edits: Vec<RowEdit>, comment: String) -> Result<bool, TableStoreError> {
    let edits = RowEdits {
        edits,
        permits: RiskyEditOptIns { losses: true, ..RiskyEditOptIns::default() },
        ..RowEdits::default()
    };
    match tables.edit(EditRequest { edits, dry_run: false, by: signed(comment) }, None).await {
        Ok(_) => Ok(true),
        Err(TableStoreError::Edit(_)) => Ok(false),
        Err(error) => Err(error),
    }
}

fn signed(comment: String) -> Authorship {
    Authorship { who: SCHEDULED_CHANGE_AUTHOR.to_owned(), token: String::new(), comment }
}

/// Shortens an error to one line that the column `error` accepts.
fn as_column(error: &str) -> String {
    let line = error.replace(char::is_control, " ");
    line[..line.floor_char_boundary(MAX_SCHEDULE_ERROR_BYTES)].to_owned()
}

/// The number of failed schedules. Only the leader reports it, since all nodes have the same.
pub(crate) fn sample(tables: &Handle) -> Option<MetricSample> {
    let failed = tables.view().tables().schedules().values().filter(|schedule| schedule.error.is_some()).count();
    let leads = tables.leadership().borrow().me;
    leads.then(|| MetricSample::new("tandem_schedules_failed", &[], failed as f64))
}
