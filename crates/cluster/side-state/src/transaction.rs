//! What a log entry reads and writes. Values are JSON, and all keys begin with `$`.

use crate::{SideState, TableStoreError};
use serde::Serialize;
use serde::de::DeserializeOwned;

const LEDGER_HISTORY_HASH_KEY: &[u8] = b"$m";

/// Takes a key and its value, and returns whether to continue.
pub type RecordVisitor<'v> = &'v mut dyn FnMut(&[u8], &[u8]) -> Result<bool, TableStoreError>;

/// The records on this node's disk.
pub trait StoredRecords {
    /// A key's value.
    fn value(&self, key: &[u8]) -> Result<Option<Vec<u8>>, TableStoreError>;
    /// Visits the keys from `first` on, in order.
    fn scan_from(&self, first: &[u8], visitor: RecordVisitor<'_>) -> Result<(), TableStoreError>;
    /// The error for unreadable data.
    fn damaged(&self, what: String) -> TableStoreError;
}

impl dyn StoredRecords + '_ {
    pub(crate) fn read<T: DeserializeOwned>(&self, key: &[u8]) -> Result<Option<T>, TableStoreError> {
        self.value(key)?.map(|value| self.decode(key, &value)).transpose()
    }

    /// Visits the values under a key prefix, from the key `first` on, each with the rest of its key.
    pub(crate) fn visit<T: DeserializeOwned>(
        &self,
        prefix: &[u8],
        first: &[u8],
        mut take: impl FnMut(&[u8], T),
    ) -> Result<(), TableStoreError> {
        self.scan_from(first, &mut |key, value| {
            let Some(rest) = key.strip_prefix(prefix) else { return Ok(false) };
            take(rest, self.decode(key, value)?);
            Ok(true)
        })
    }

    /// The values under a key prefix, each with the rest of its key.
    pub(crate) fn read_all<T: DeserializeOwned>(&self, prefix: &[u8]) -> Result<Vec<(String, T)>, TableStoreError> {
        let mut values = Vec::new();
        self.visit(prefix, prefix, |rest, value| values.push((String::from_utf8_lossy(rest).into_owned(), value)))?;
        Ok(values)
    }

    fn decode<T: DeserializeOwned>(&self, key: &[u8], value: &[u8]) -> Result<T, TableStoreError> {
        serde_json::from_slice(value)
            .map_err(|error| self.damaged(format!("the value of {}: {error}", key.escape_ascii())))
    }
}

/// The application of one log entry.
pub struct SideTransaction<'t> {
    /// The state in memory, which it changes at once.
    pub state: &'t SideState,
    /// The state on disk, without the writes in `effects`.
    pub records: &'t dyn StoredRecords,
    /// The tables at this entry.
    pub tables: &'t schema::Tables,
    /// The members at this entry.
    pub cluster: &'t placement::Cluster,
    /// A number that identifies the entry on all nodes.
    pub entry: u64,
    /// See [`history_hash`].
    pub history_hash: &'t mut u64,
    /// Collects what remains to be done.
    pub effects: &'t mut SideEffects,
}

/// What the store must do for the entries that it has applied.
#[derive(Default)]
pub struct SideEffects {
    /// Keys with their new values, in order; `None` deletes.
    pub writes: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    /// Whether [`SideState::add_to_view`] may have a new result.
    pub changes_view: bool,
    /// Whether to call [`SideState::wake_readers`] after the writes.
    pub wakes_readers: bool,
}

impl SideTransaction<'_> {
    /// Writes or deletes a record.
    pub(crate) fn set(&mut self, key: Vec<u8>, value: Option<impl Serialize>) -> Result<(), TableStoreError> {
        self.effects.writes.push((key, value.as_ref().map(encode).transpose()?));
        Ok(())
    }

    /// Mixes this entry into the [`history_hash`]. All releases must do so equally often.
    pub(crate) fn advance_history_hash(&mut self) -> Result<(), TableStoreError> {
        *self.history_hash = primitives::splitmix::mix(*self.history_hash ^ self.entry);
        self.set(LEDGER_HISTORY_HASH_KEY.to_vec(), Some(*self.history_hash))
    }
}

/// The stored hash of the entries that changed the state, with which members detect divergence.
pub fn history_hash(records: &dyn StoredRecords) -> Result<u64, TableStoreError> {
    Ok(records.read(LEDGER_HISTORY_HASH_KEY)?.unwrap_or(0))
}

pub(crate) fn record_key(prefix: &[u8], name: impl std::fmt::Display) -> Vec<u8> {
    [prefix, name.to_string().as_bytes()].concat()
}

pub(crate) fn encode(value: &impl Serialize) -> Result<Vec<u8>, TableStoreError> {
    crate::json_fields::write(value).map(String::into_bytes)
}
