//! The storage layout of rows, history and head in [`engine::KeyValueEngine`]'s column families.
//!
//! This module knows keys and values, not what rows mean. Unreadable data is reported, never repaired.

mod batch;
mod change_log;
mod encryption;
mod engine;
mod folder;
mod load;

mod revision;
mod wal;

pub(crate) use batch::{ColumnFamilyId, KeyValueBatch};
pub(crate) use engine::KeyValueEngine;
pub(crate) use load::{count, load};

pub(crate) use revision::{put_rows, roll_back_uncommitted};

use crate::Revision;
use crate::TableStoreError;
use crate::history::RevisionInfo;
use crate::tables_digest::RowsDigest;
use placement::PROTOCOL_VERSION;
use schema::{Change, Row, RowKey};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// The storage format that this version writes. Incremented when older versions could no longer read it.
const FORMAT_VERSION: u32 = 2;
/// The storage format of a store whose secrets are encrypted. It is otherwise the same as [`FORMAT_VERSION`].
const ENCRYPTED_STORAGE_FORMAT: u32 = 3;
/// The key of the format number, in decimal digits. Every version can read it.
const FORMAT_KEY: &[u8] = b"format";

/// The key of the [`HeadRevision`] record, which describes the current revision.
pub(crate) const HEAD_REVISION_KEY: &[u8] = b"head";
/// The key of the revision whose rows are being written, if they are too many for one batch.
const PENDING_REVISION_KEY: &[u8] = b"pending";

/// The record that describes the store's current revision. It is rewritten with every revision.
#[derive(Debug, Default, Clone, Serialize, Deserialize)]
pub(crate) struct HeadRevision {
    pub(crate) revision: Revision,
    /// The row count, verified on load.
    pub(crate) rows: u64,
    /// The digest of all rows ([`RowsDigest`]), and the protocol version that determines which columns it covers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    sum: Option<(u32, u64)>,
}

impl HeadRevision {
    pub(crate) const fn new(revision: Revision, rows: u64, sum: RowsDigest) -> Self {
        Self { revision, rows, sum: Some((PROTOCOL_VERSION, sum.0)) }
    }

    /// The stored digest of all rows, unless it is missing or was written by another release.
    fn sum(&self) -> Option<RowsDigest> {
        self.sum.filter(|(protocol, _)| *protocol == PROTOCOL_VERSION).map(|(_, sum)| RowsDigest(sum))
    }
}

/// The initial content of a new store.
fn first_content() -> Result<KeyValueBatch, TableStoreError> {
    let mut batch = KeyValueBatch::default();
    batch.put(ColumnFamilyId::Meta, FORMAT_KEY, FORMAT_VERSION.to_string().into_bytes());
    batch.put(ColumnFamilyId::Meta, HEAD_REVISION_KEY, encode(&HeadRevision::default())?);
    Ok(batch)
}

/// Writes the history entry and the head record that commit a revision.
/// Adds the writes that commit a revision to `batch`. `rows` and `sum` describe the tables after it.
pub(crate) fn put_head(
    batch: &mut KeyValueBatch,
    info: &RevisionInfo,
    rows: u64,
    sum: RowsDigest,
) -> Result<(), TableStoreError> {
    batch.put(ColumnFamilyId::History, info.revision.to_be_bytes(), encode(info)?);
    batch.put(ColumnFamilyId::Meta, HEAD_REVISION_KEY, encode(&HeadRevision::new(info.revision, rows, sum))?);
    Ok(())
}

/// Deletes the history of revisions `first..oldest`.
pub(crate) fn forget_revisions(batch: &mut KeyValueBatch, first: Revision, oldest: Revision) {
    batch.delete_range(ColumnFamilyId::History, first.to_be_bytes(), oldest.to_be_bytes());
    batch.delete_range(ColumnFamilyId::Changes, first.to_be_bytes(), oldest.to_be_bytes());
}

/// The rows of a change that is in the history.
pub(crate) fn change(engine: &KeyValueEngine, revision: Revision) -> Result<Change, TableStoreError> {
    change_log::read(engine, revision, change_log::ChangeDirection::There)
}

/// Passes the keys of a past change to `take`, chunk by chunk: upserted keys, then deleted ones.
pub(crate) fn keys(
    engine: &KeyValueEngine,
    revision: Revision,
    mut take: impl FnMut(&[RowKey], &[RowKey]),
) -> Result<(), TableStoreError> {
    let mut number = 0;
    while let Some(piece) = change_log::piece(engine, revision, change_log::ChangeDirection::There, number)? {
        let put: Vec<RowKey> = piece.put.iter().map(Row::key).collect();
        take(&put, &piece.delete);
        number += 1;
    }
    Ok(())
}

/// The change that undoes a revision.
pub(crate) fn inverse(engine: &KeyValueEngine, revision: Revision) -> Result<Change, TableStoreError> {
    change_log::read(engine, revision, change_log::ChangeDirection::Back)
}

/// Deletes a row, including a plan's routes or a deck's rates, as in [`schema::Tables::delete`].
#[allow(clippy::wildcard_enum_match_arm, reason = "only plans and decks contain other rows")]
fn delete_row(batch: &mut KeyValueBatch, key: &RowKey) {
    batch.delete(ColumnFamilyId::Rows, key.to_bytes());
    let body = match key {
        RowKey::Plan(name) => {
            RowKey::Route { plan: name.clone(), prefix: schema::Prefix::EMPTY, hours: None, origin: None }
        }
        RowKey::Deck(name) => RowKey::Rate {
            deck: name.clone(),
            prefix: schema::Prefix::EMPTY,
            from: None,
            qualifier: schema::RateQualifier::NONE,
        },
        _ => return,
    };
    let first = body.to_bytes();
    // The first child key is the parent's name, a NUL, and a prefix of eight zero bytes.
    let owner = first.iter().position(|byte| *byte == 0).unwrap_or(first.len());
    let mut end = first[..owner].to_vec();
    end.push(1);
    batch.delete_range(ColumnFamilyId::Rows, first, end);
}

/// Encodes a value as JSON, so that later versions can read it.
pub(crate) fn encode<T: Serialize>(value: &T) -> Result<Vec<u8>, TableStoreError> {
    let mut json = Vec::with_capacity(128);
    encode_into(&mut json, value)?;
    Ok(json)
}

/// Like [`encode`], but replaces the content of a buffer, which saves an allocation for each row of an import.
fn encode_into<'b, T: Serialize>(json: &'b mut Vec<u8>, value: &T) -> Result<&'b [u8], TableStoreError> {
    json.clear();
    serde_json::to_writer(&mut *json, value)
        .map_err(|error| TableStoreError::Fault(format!("failed to encode a value: {error}")))?;
    Ok(json)
}

/// The value of a key, if it is there.
pub(crate) fn read<T: DeserializeOwned>(
    engine: &KeyValueEngine,
    family: ColumnFamilyId,
    key: &[u8],
) -> Result<Option<T>, TableStoreError> {
    let Some(bytes) = engine.get(family, key)? else { return Ok(None) };
    let named = || format!("`{}` of {}", String::from_utf8_lossy(key), family.name());
    serde_json::from_slice(&bytes).map(Some).map_err(|error| engine.broken(format!("{}: {error}", named())))
}

impl side_state::StoredRecords for KeyValueEngine {
    fn value(&self, key: &[u8]) -> Result<Option<Vec<u8>>, TableStoreError> {
        self.get(ColumnFamilyId::Cluster, key)
    }

    fn scan_from(&self, first: &[u8], visitor: side_state::RecordVisitor<'_>) -> Result<(), TableStoreError> {
        self.scan(ColumnFamilyId::Cluster, first, visitor)
    }

    fn damaged(&self, what: String) -> TableStoreError {
        self.broken(what)
    }
}
