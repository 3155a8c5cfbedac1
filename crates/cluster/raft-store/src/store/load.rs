//! Loads and verifies the whole store: every key must match its row, every route and rate must have its plan or deck,
//! and the row count must match the last revision.

use super::batch::ColumnFamilyId;
use super::engine::KeyValueEngine;
use super::{HEAD_REVISION_KEY, HeadRevision, revision};
use crate::Revision;
use crate::TableStoreError;
use crate::history::RevisionInfo;
use crate::tables_digest::RowsDigest;
use schema::{Kind, Row, RowKey, Tables};
use std::collections::VecDeque;

/// The loaded contents of a store.
#[derive(Debug)]
pub(crate) struct LoadedStore {
    pub(crate) revision: Revision,
    pub(crate) rows: u64,
    pub(crate) sum: RowsDigest,
    pub(crate) tables: Tables,
    pub(crate) history: VecDeque<RevisionInfo>,
}

pub(crate) fn load(engine: &KeyValueEngine) -> Result<LoadedStore, TableStoreError> {
    let stored = engine.get(ColumnFamilyId::Meta, HEAD_REVISION_KEY)?;
    let head: HeadRevision = stored
        .and_then(|bytes| serde_json::from_slice(&bytes).ok())
        .ok_or_else(|| engine.broken("its head record is unreadable"))?;
    revision::roll_back_uncommitted(engine, head.revision)?;
    let (tables, found, sum) = rows(engine, head.sum())?;
    if found != head.rows {
        return Err(
            engine.broken(format!("revision {} should have {} rows, but has {found}", head.revision, head.rows))
        );
    }
    let mut history = history(engine)?;
    if history.back().map_or(0, |info| info.revision) != head.revision {
        return Err(engine.broken(format!("the history does not end with revision {}", head.revision)));
    }
    if let Some(newest) = history.back_mut() {
        // A release without digests may have written it.
        newest.digest = newest.digest.or(Some(sum.0));
    }
    Ok(LoadedStore { revision: head.revision, rows: found, sum, tables, history })
}

/// How many rows the tables have.
pub(crate) fn count(tables: &Tables) -> u64 {
    Kind::all().map(|kind| tables.count(kind) as u64).sum()
}

/// Reads all rows from disk. Returns the tables, the number of rows read, and the tables' digest, which is computed
/// only if it is not `known`. The caller can use the count to detect rows whose plan or deck is missing, which would
/// otherwise be dropped silently.
fn rows(engine: &KeyValueEngine, known: Option<RowsDigest>) -> Result<(Tables, u64, RowsDigest), TableStoreError> {
    let (mut tables, mut found, mut sum) = (Tables::default(), 0, RowsDigest::default());
    engine.scan(ColumnFamilyId::Rows, &[], |key, value| {
        let named =
            RowKey::of_bytes(key).ok_or_else(|| engine.broken(format!("a row has the invalid key {key:02x?}")))?;
        let row: Row = serde_json::from_slice(value).map_err(|error| engine.broken(format!("{named}: {error}")))?;
        if row.key() != named {
            return Err(engine.broken(format!("{named} holds {}", row.key())));
        }
        if known.is_none() {
            sum.add(&row);
        }
        tables.put(row);
        found += 1;
        Ok(true)
    })?;
    if count(&tables) != found {
        return Err(engine.broken("there are routes or rates without their plan or deck"));
    }
    Ok((tables, found, known.unwrap_or(sum)))
}

fn history(engine: &KeyValueEngine) -> Result<VecDeque<RevisionInfo>, TableStoreError> {
    let mut history = VecDeque::<RevisionInfo>::new();
    engine.scan(ColumnFamilyId::History, &[], |key, value| {
        let info: RevisionInfo =
            serde_json::from_slice(value).map_err(|error| engine.broken(format!("the history: {error}")))?;
        let follows = history.back().is_none_or(|last| last.revision + 1 == info.revision);
        if key != info.revision.to_be_bytes() || !follows {
            return Err(engine.broken(format!("the history has a gap before revision {}", info.revision)));
        }
        history.push_back(info);
        Ok(true)
    })?;
    Ok(history)
}
