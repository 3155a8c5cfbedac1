//! Loads and verifies the whole store: every key must match its row, every route and rate must have its plan or deck,
//! and the row count must match the last revision.

use super::batch::Family;
use super::engine::Engine;
use super::{HEAD_KEY, Head, revision};
use crate::Error;
use crate::Revision;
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

pub(crate) fn load(engine: &Engine) -> Result<LoadedStore, Error> {
    revision::undo(engine)?;
    let stored = engine.get(Family::Meta, HEAD_KEY)?;
    let head: Head = stored
        .and_then(|bytes| serde_json::from_slice(&bytes).ok())
        .ok_or_else(|| engine.broken("its head record is unreadable"))?;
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
fn rows(engine: &Engine, known: Option<RowsDigest>) -> Result<(Tables, u64, RowsDigest), Error> {
    let (mut tables, mut found, mut sum) = (Tables::default(), 0, RowsDigest::default());
    engine.scan(Family::Rows, &[], |key, value| {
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

fn history(engine: &Engine) -> Result<VecDeque<RevisionInfo>, Error> {
    let mut history = VecDeque::<RevisionInfo>::new();
    engine.scan(Family::History, &[], |key, value| {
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
