//! A simulated disk. It has no thread, outlives its node, and loses unsynced writes in a crash.

use crate::Change;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;

pub(crate) type FamilyEntries = Arc<BTreeMap<Vec<u8>, Vec<u8>>>;
type FamiliesByName = BTreeMap<String, FamilyEntries>;

/// The content of a simulated database. Clones share it; only one node at a time may use it.
#[derive(Clone, Default)]
pub struct MemoryStore(Arc<Mutex<MemoryContent>>);

#[derive(Default)]
struct MemoryContent {
    current: FamiliesByName,
    synced: FamiliesByName,
    /// The changes since the last sync, in order.
    unsynced: Vec<(String, Change)>,
}

impl MemoryStore {
    /// An independent copy of what has been synced.
    #[must_use]
    pub fn image(&self) -> Self {
        let synced = self.0.lock().synced.clone();
        Self(Arc::new(Mutex::new(MemoryContent { current: synced.clone(), synced, unsynced: Vec::new() })))
    }

    /// The names of the column families that have been written to.
    #[must_use]
    pub fn families(&self) -> Vec<String> {
        self.0.lock().current.keys().cloned().collect()
    }

    /// Writes durably without syncing earlier writes, like the ingestion of an SST file.
    pub fn ingest<'f>(&self, changes: impl IntoIterator<Item = (&'f str, Change)>) {
        for (family, change) in changes {
            apply(&mut self.0.lock().synced, family, change.clone());
            self.write([(family, change)], false);
        }
    }

    pub(crate) fn lose_unsynced(&self) {
        let mut content = self.0.lock();
        content.unsynced.clear();
        content.current = content.synced.clone();
    }

    /// Writes changes, each with the name of its column family, atomically.
    pub fn write<'f>(&self, changes: impl IntoIterator<Item = (&'f str, Change)>, is_synced: bool) {
        let MemoryContent { current, synced, unsynced } = &mut *self.0.lock();
        for (family, change) in changes {
            apply(current, family, change.clone());
            unsynced.push((family.to_owned(), change));
        }
        if is_synced {
            unsynced.drain(..).for_each(|(family, change)| apply(synced, &family, change));
        }
    }

    pub(crate) fn family(&self, name: &str) -> Option<FamilyEntries> {
        self.0.lock().current.get(name).cloned()
    }

    pub(crate) fn drop_family(&self, name: &str) {
        let mut content = self.0.lock();
        content.current.remove(name);
        content.synced.remove(name);
        content.unsynced.retain(|(family, _)| family != name);
    }
}

fn apply(families: &mut FamiliesByName, family: &str, change: Change) {
    let entries = Arc::make_mut(families.entry(family.to_owned()).or_default());
    match change {
        Change::Put(key, value) => _ = entries.insert(key, value),
        Change::Append(key, value) => entries.entry(key).or_default().extend(value),
        Change::Delete(key) => _ = entries.remove(&key),
        Change::DeleteRange(keys) => {
            let mut later = entries.split_off(&keys.start).split_off(&keys.end);
            entries.append(&mut later);
        }
    }
}

impl std::fmt::Debug for MemoryStore {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("MemoryStore").finish_non_exhaustive()
    }
}
