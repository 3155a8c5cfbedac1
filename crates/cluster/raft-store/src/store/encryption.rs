//! Which stored values are encrypted, and the conversion of a store to another key.
//!
//! Encryption is local to a node's disk. Nodes exchange plain values over their authenticated links, so they may have
//! different keys, and a node of an older release can stay in the cluster.

use super::batch::{ColumnFamilyId, KeyValueBatch, MEMTABLE_FLUSH_THRESHOLD_BYTES};
use super::{ENCRYPTED_STORAGE_FORMAT, FORMAT_KEY, FORMAT_VERSION, KeyValueEngine};
use crate::TableStoreError;
use crate::keyring::{DecryptError, Keyring};
use memchr::memmem;
use schema::{Kind, RowKey};
use std::sync::LazyLock;

/// The key in [`ColumnFamilyId::Meta`] of the ID of the key that the whole store is encrypted with. The value is empty
/// during a conversion, and absent if nothing is encrypted.
const ENCRYPTION_KEY_ID_META_KEY: &[u8] = b"encryption";
/// The column families that hold secrets.
const SECRET_FAMILIES: [ColumnFamilyId; 5] = [
    ColumnFamilyId::Rows,
    ColumnFamilyId::Changes,
    ColumnFamilyId::Log,
    ColumnFamilyId::Staged,
    ColumnFamilyId::Cluster,
];
/// The JSON tags of the rows that may hold secrets. The variants of `Row` are named like those of `Kind`.
static SECRET_ROW_JSON_TAGS: LazyLock<Vec<String>> =
    LazyLock::new(|| Kind::all().filter(|kind| kind.has_secrets()).map(|kind| format!("\"{kind:?}\":")).collect());

/// Whether a value must be encrypted. Rates and ported numbers are left as they are, so that they still compress.
fn is_secret(family: ColumnFamilyId, key: &[u8], value: &[u8]) -> bool {
    match family {
        ColumnFamilyId::Rows => RowKey::of_bytes(key).is_none_or(|key| key.kind().has_secrets()),
        ColumnFamilyId::Changes => SECRET_ROW_JSON_TAGS.iter().any(|tag| memmem::find(value, tag.as_bytes()).is_some()),
        // These may be compressed, so they cannot be searched.
        ColumnFamilyId::Log | ColumnFamilyId::Staged => true,
        ColumnFamilyId::Cluster => side_state::is_secret(key, value),
        ColumnFamilyId::History | ColumnFamilyId::Meta => false,
    }
}

impl KeyValueBatch {
    /// The batch with its secret values encrypted.
    pub(super) fn encrypted(mut self, keys: &Keyring) -> Self {
        for op in self.ops.iter_mut().take_while(|_| keys.current().is_some()) {
            if let (family, kv_store::Change::Put(key, value)) = op
                && is_secret(*family, key, value)
            {
                let length = value.len();
                *value = keys.encrypt(key, std::mem::take(value));
                self.size += value.len() - length;
            }
        }
        self
    }
}

impl KeyValueEngine {
    /// Decrypts a stored value; `None` if it is not encrypted.
    pub(super) fn decrypt(&self, key: &[u8], value: &[u8]) -> Result<Option<Vec<u8>>, TableStoreError> {
        self.keys().decrypt(key, value).map_err(|error| match error {
            DecryptError::UnknownKey(_) => {
                TableStoreError::Database { dir: self.dir().to_owned(), what: error.to_string() }
            }
            DecryptError::Altered => self.broken(error.to_string()),
        })
    }

    /// Converts the store to the keyring's current key, or to plain text, and removes the old values from its files. An
    /// interrupted conversion starts again.
    pub(super) fn convert(&self) -> Result<(), TableStoreError> {
        let wanted = self.keys().current().map(|id| id.to_string().into_bytes());
        if !self.blocks() || self.get(ColumnFamilyId::Meta, ENCRYPTION_KEY_ID_META_KEY)? == wanted {
            return Ok(());
        }
        // Change nothing unless the keyring can decrypt everything.
        SECRET_FAMILIES.into_iter().try_for_each(|family| self.scan(family, &[], |_, _| Ok(true)))?;
        self.mark(Some(Vec::new()))?;
        for family in SECRET_FAMILIES {
            let mut batch = KeyValueBatch::default();
            self.scan(family, &[], |key, value| {
                if is_secret(family, key, value) {
                    batch.put(family, key, value.to_vec());
                }
                if batch.size() > MEMTABLE_FLUSH_THRESHOLD_BYTES {
                    self.write(std::mem::take(&mut batch), false)?;
                }
                Ok(true)
            })?;
            self.write(batch, true)?;
        }
        self.rewrite_files(&SECRET_FAMILIES)?;
        match self.keys().current() {
            Some(key) => tracing::info!(%key, "tables: encrypted the stored secrets with a new key"),
            None => tracing::warn!("tables: decrypted the stored secrets, because the key file begins with `none`"),
        }
        self.mark(wanted)
    }

    /// Records the store's key. Older releases refuse the format of an encrypted store instead of misreading it.
    fn mark(&self, key_id: Option<Vec<u8>>) -> Result<(), TableStoreError> {
        let mut batch = KeyValueBatch::default();
        let format = if key_id.is_some() { ENCRYPTED_STORAGE_FORMAT } else { FORMAT_VERSION };
        batch.put(ColumnFamilyId::Meta, FORMAT_KEY, format.to_string().into_bytes());
        match key_id {
            Some(id) => batch.put(ColumnFamilyId::Meta, ENCRYPTION_KEY_ID_META_KEY, id),
            None => batch.delete(ColumnFamilyId::Meta, ENCRYPTION_KEY_ID_META_KEY),
        }
        self.write(batch, true)
    }
}
