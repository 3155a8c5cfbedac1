//! Restores a backup as one revision: reads and verifies it, compares it with the tables, and commits the diff.

use super::{Control, recovery};
use crate::Import;
use crate::changes::advice::TablesDiff;
use crate::memory::{self, JobKind};
use api::Problem;
use raft_store::Proposal;
use raft_store::backup::{Backup, BackupReader};
use schema::{Row, Tables};
use std::sync::Arc;

/// Rows per import batch.
const RESTORE_BATCH_ROWS: usize = 1_000;
/// Maximum diff lines reported.
const MAX_RESTORE_DIFF_LINES: usize = 1_000;

/// Reads the whole backup and makes the tables match it.
///
/// # Errors
/// Fails if the file is damaged or the tables reject it. Nothing has changed then.
pub(super) async fn run(control: &Control, import: Import) -> Result<api::Imported, Problem> {
    let Import { file, dry_run, expect, by, upload, progress, .. } = import;
    let tables = &control.parts.tables;
    let view = tables.view();
    // The diff is computed against the current tables, so the restore must be repeated if they change meanwhile.
    let expect = expect.unwrap_or(view.revision);
    let (reading, handle) = (Arc::clone(&progress), tables.clone());
    let name = file.clone();
    let read = move || {
        let mut reader = BackupReader::with_keys(handle.keys().clone());
        upload.feed(|bytes| {
            reader.feed(bytes);
            reader.has_failed()
        })?;
        let backup = reader.finish().map_err(|why| damaged(&file, &why))?;
        reading.checking(backup.rows);
        backup.tables.validate().map_err(|errors| Problem::of_tables(&errors))?;
        let (change, mut answer) = weighed(view.tables(), &backup);
        answer.warnings = TablesDiff::between(&view, &backup.tables).advice(&handle, None, None).warnings;
        if !change.delete.is_empty() {
            memory::check_room_to_propose(change.put.len() + change.delete.len());
        }
        Ok((change, answer, backup))
    };
    let job = move || {
        let _low = raft_store::LowThreadPriorityGuard::begin();
        memory::within_budget(JobKind::Backup(&name), read)
    };
    let (change, mut answer, backup) = match tokio::task::spawn_blocking(job).await {
        Ok(read) => read?,
        Err(error) => return Err(Problem::new(500, format!("internal error: {error}"))),
    };
    answer.dry_run = dry_run;
    answer.revision = tables.revision();
    if (dry_run || !change.is_empty()) && answer.revision != expect {
        return Err(raft_store::TableStoreError::Moved { expected: expect, found: answer.revision }.into());
    }
    if dry_run {
        return Ok(answer);
    }
    // First, because an empty cluster takes no calls until it has tables.
    let books = recovery::begin(control, Arc::new(backup), &mut answer).await?;
    let report = |state: raft_store::ImportProgress| progress.written(state.staged);
    // Pure upserts are staged in chunks, however many. A change with deletions is one proposal.
    answer.revision = if change.is_empty() {
        answer.revision
    } else if change.delete.is_empty() {
        let import = raft_store::ImportOptions { by, expect: Some(expect), ..raft_store::ImportOptions::default() };
        tables.import(batches(change.put), import, report).await?
    } else {
        tables.propose(Proposal { change, by, expect: Some(expect) }).await?
    };
    if let Some(books) = books {
        books.finish(tables, &mut answer).await?;
    }
    Ok(answer)
}

fn damaged(file: &str, why: &str) -> Problem {
    let (at, what) = why.strip_prefix("line ").and_then(|rest| rest.split_once(": ")).unwrap_or(("", why));
    let line = at.parse().unwrap_or(0);
    let at = if at.is_empty() { file.to_owned() } else { format!("{file}:{at}") };
    Problem::new(422, what).at(at).line(line).hint("use another backup; nothing has changed")
}

fn batches(rows: Vec<Row>) -> impl Iterator<Item = Vec<Row>> + Send {
    let mut rows = rows.into_iter();
    std::iter::from_fn(move || {
        let batch: Vec<Row> = rows.by_ref().take(RESTORE_BATCH_ROWS).collect();
        (!batch.is_empty()).then_some(batch)
    })
}

/// The change from the current tables to the backup's, and its summary.
fn weighed(now: &Tables, backup: &Backup) -> (schema::Change, api::Imported) {
    let change = now.diff(&backup.tables);
    let count = |rows: usize| rows as u64;
    let changed = change.put.iter().filter(|row| now.get(&row.key()).is_some()).count();
    let added = change.put.len() - changed;
    // A deleted plan or deck is one line, including its rows.
    let changes = change.first_lines(now, MAX_RESTORE_DIFF_LINES, usize::MAX);
    let head = &backup.head;
    let summary = format!(
        "{} rows of revision {} of cluster {}, backed up at {}: {added} new, {changed} changed, {} gone",
        backup.rows,
        head.revision,
        head.cluster,
        head.made,
        change.delete.len()
    );
    let answer = api::Imported {
        rows: backup.rows,
        added: count(added),
        changed: count(changed),
        removed: count(change.delete.len()),
        same: backup.rows - count(change.put.len()),
        summary,
        changes,
        ..api::Imported::default()
    };
    (change, answer)
}
