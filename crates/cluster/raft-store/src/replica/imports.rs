//! Open imports, whose chunks are staged until committed or discarded.

use crate::TableStoreError;
use crate::chunk::ImportChunkAssembler;
use crate::command::RequestId;
use crate::priority::give_way;
use crate::rate_block;
use crate::store::{ColumnFamilyId, KeyValueBatch, KeyValueEngine};
use schema::{Change, Row, RowKey, Tables};
use schema::{Deck, PlanHead};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Maximum concurrently open imports.
const MAX_OPEN_IMPORTS: usize = 8;

/// The open imports.
#[derive(Debug, Default)]
pub(crate) struct OpenImports {
    open: BTreeMap<RequestId, OpenImport>,
}

/// One open import.
#[derive(Debug, Default)]
struct OpenImport {
    /// The numbers of the staged chunks. After a lost reply a chunk may arrive twice, even within one batch.
    numbers: BTreeSet<u32>,
}

impl OpenImport {
    /// Number of staged chunks.
    fn pieces(&self) -> u32 {
        u32::try_from(self.numbers.len()).unwrap_or(u32::MAX)
    }
}

impl OpenImports {
    pub(super) fn load(engine: &KeyValueEngine) -> Result<Self, TableStoreError> {
        let mut imports = Self::default();
        engine.scan(ColumnFamilyId::Staged, &[], |key, _| {
            let (import, piece) =
                of_key(key).ok_or_else(|| engine.broken(format!("an import chunk has the invalid key {key:02x?}")))?;
            imports.open.entry(import).or_default().numbers.insert(piece);
            Ok(true)
        })?;
        Ok(imports)
    }

    /// Each open import with its number of staged chunks.
    pub(super) fn list(&self) -> Vec<(RequestId, u32)> {
        self.open.iter().map(|(import, staging)| (*import, staging.pieces())).collect()
    }

    /// Number of staged chunks of an import.
    pub(super) fn pieces(&self, import: RequestId) -> u32 {
        self.open.get(&import).map_or(0, OpenImport::pieces)
    }

    /// Stages a chunk. A duplicate is not counted again.
    pub(super) fn stage(&mut self, batch: &mut KeyValueBatch, import: RequestId, piece: u32, body: &[u8]) -> bool {
        if !self.open.contains_key(&import) && self.open.len() >= MAX_OPEN_IMPORTS {
            return false;
        }
        self.open.entry(import).or_default().numbers.insert(piece);
        batch.put(ColumnFamilyId::Staged, key(import, piece), body.to_vec());
        true
    }

    /// Deletes an import and its chunks.
    pub(super) fn close(&mut self, batch: &mut KeyValueBatch, import: RequestId) {
        if self.open.remove(&import).is_some() {
            batch.delete_range(ColumnFamilyId::Staged, key(import, 0), key(import, u32::MAX));
        }
    }
}

/// Extracts the changes that must be applied before the rest of an import: its deletions, then the rows of routing
/// plans and rate decks themselves (without their routes and rates). Reads the import's first `pieces` chunks, which
/// must all be stored.
pub(crate) fn heads(engine: &KeyValueEngine, import: RequestId, pieces: u32) -> Result<Change, TableStoreError> {
    let mut heads = Change::default();
    each::<ChunkPlanAndDeckRows>(engine, import, pieces, may_have_heads, |piece, _| {
        heads.delete.extend(piece.delete);
        heads
            .put
            .extend(piece.put.into_iter().filter_map(|head| head.deck.map(Row::Deck).or(head.plan.map(Row::Plan))));
        Ok(())
    })?;
    Ok(heads)
}

/// Returns the tables that result from an import. `heads` holds the import's deletions and its plan and deck rows,
/// which are applied first. The other rows are read chunk by chunk, and never all held at once.
pub(crate) fn filled(
    engine: &KeyValueEngine,
    import: RequestId,
    pieces: u32,
    before: &Tables,
    heads: &Change,
) -> Result<Tables, TableStoreError> {
    let mut tables = before.clone();
    tables.apply_unchecked(heads);
    each::<Change>(
        engine,
        import,
        pieces,
        |_| true,
        |piece, rates| {
            let mut put = |row| {
                give_way();
                tables.put(row);
            };
            piece.put.into_iter().for_each(&mut put);
            rate_block::read(rates, |rate| put(Row::Rate(rate.into())))
        },
    )?;
    Ok(tables)
}

/// Whether a chunk may have deletions, plans or decks. Nearly all have none, and searching is far faster than parsing.
fn may_have_heads(json: &[u8]) -> bool {
    let has = |text: &[u8]| memchr::memmem::find(json, text).is_some();
    !json.ends_with(br#","delete":[]}"#) || has(br#""Deck""#) || has(br#""Plan""#)
}

/// Passes those of an import's first `pieces` chunks whose JSON `is_wanted` to `take`, in order, with their rate
/// blocks.
fn each<P: DeserializeOwned>(
    engine: &KeyValueEngine,
    import: RequestId,
    pieces: u32,
    is_wanted: fn(&[u8]) -> bool,
    mut take: impl FnMut(P, &[u8]) -> Result<(), String>,
) -> Result<(), TableStoreError> {
    let broken = |what: String| engine.broken(format!("unreadable import chunk: {what}"));
    let mut joiner = ImportChunkAssembler::default();
    engine.scan(ColumnFamilyId::Staged, &key(import, 0), |key, value| {
        if of_key(key).is_none_or(|(of, piece)| of != import || piece >= pieces) {
            return Ok(false);
        }
        give_way();
        let chunk = joiner.take(value).map_err(broken)?;
        if let Some((json, rates)) = chunk.as_deref().map(rate_block::split).filter(|(json, _)| is_wanted(json)) {
            // Checking the whole chunk is much faster than checking each string.
            let json = str::from_utf8(json).map_err(|error| broken(error.to_string()))?;
            take(serde_json::from_str(json).map_err(|error| broken(error.to_string()))?, rates).map_err(broken)?;
        }
        Ok(true)
    })?;
    if joiner.is_done() { Ok(()) } else { Err(broken("its last part is missing".into())) }
}

/// A chunk of which only plan and deck header rows are parsed.
#[derive(Deserialize)]
struct ChunkPlanAndDeckRows {
    put: Vec<PlanOrDeckRow>,
    delete: Vec<RowKey>,
}

/// A [`Row`] that is parsed only if it is a plan or deck header.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct PlanOrDeckRow {
    deck: Option<Arc<Deck>>,
    plan: Option<Arc<PlanHead>>,
}

fn key(import: RequestId, piece: u32) -> Vec<u8> {
    let mut key = import.process.to_be_bytes().to_vec();
    key.extend_from_slice(&import.number.to_be_bytes());
    key.extend_from_slice(&piece.to_be_bytes());
    key
}

fn of_key(key: &[u8]) -> Option<(RequestId, u32)> {
    let (process, rest) = key.split_first_chunk::<8>()?;
    let (number, piece) = rest.split_first_chunk::<8>()?;
    let import = RequestId { process: u64::from_be_bytes(*process), number: u64::from_be_bytes(*number) };
    Some((import, u32::from_be_bytes(piece.try_into().ok()?)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Storage;

    #[test]
    fn duplicate_chunk_counts_once_within_a_batch_and_after_a_restart() {
        let engine = KeyValueEngine::open(&Storage::Memory).expect("memory");
        let (mut imports, mut batch) = (OpenImports::default(), KeyValueBatch::default());
        let import = RequestId { process: 7, number: 1 };
        for piece in [0, 1, 1, 0] {
            assert!(imports.stage(&mut batch, import, piece, b"{\"put\":[],\"delete\":[]}"));
        }
        assert_eq!(imports.list(), [(import, 2)]);
        engine.write(batch, true).expect("memory");
        assert_eq!(OpenImports::load(&engine).expect("it reads").list(), [(import, 2)]);
        assert!(heads(&engine, import, 2).expect("it reads").is_empty());
    }
}
