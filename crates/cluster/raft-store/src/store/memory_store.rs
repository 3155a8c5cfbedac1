//! An in-memory store for simulations, which has no thread and outlives its node. Like a disk, it loses unsynced writes
//! in a crash.

use super::batch::{Batch, Family, Op};
use super::first_content;
use crate::Error;
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A node's simulated disk, which persists while the node is down. Clones share it; only one node at a time may use it.
#[derive(Clone, Default)]
pub struct MemoryStore(Arc<Mutex<MemoryContent>>);

#[derive(Default)]
pub(super) struct MemoryContent {
    now: Maps,
    /// The state at the last sync.
    synced: Maps,
    /// The batches written since the last sync, in order.
    unsynced: Vec<Batch>,
}

/// One map per column family.
#[derive(Clone, Default)]
struct Maps([BTreeMap<Vec<u8>, Vec<u8>>; Family::ALL.len()]);

impl MemoryStore {
    /// Simulates a boot: drops unsynced writes and initialises an empty store.
    pub(super) fn start(&self) -> Result<(), Error> {
        let mut content = self.lock();
        content.unsynced.clear();
        content.now = content.synced.clone();
        if content.now.0.iter().all(BTreeMap::is_empty) {
            content.write(first_content()?, true);
        }
        Ok(())
    }

    /// An independent image of the synced state.
    #[must_use]
    pub fn image(&self) -> Self {
        let synced = self.lock().synced.clone();
        Self(Arc::new(Mutex::new(MemoryContent { now: synced.clone(), synced, unsynced: Vec::new() })))
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, MemoryContent> {
        self.0.lock()
    }
}

impl MemoryContent {
    pub(super) fn write(&mut self, batch: Batch, sync: bool) {
        self.now.apply(batch.clone());
        self.unsynced.push(batch);
        if sync {
            self.unsynced.drain(..).for_each(|batch| self.synced.apply(batch));
        }
    }

    /// Writes durably, regardless of earlier unsynced writes.
    pub(super) fn write_apart(&mut self, batch: &Batch) {
        self.now.apply(batch.clone());
        self.synced.apply(batch.clone());
        // Replay it again after the earlier unsynced writes.
        self.unsynced.push(batch.clone());
    }

    pub(super) const fn family(&self, family: Family) -> &BTreeMap<Vec<u8>, Vec<u8>> {
        &self.now.0[family as usize]
    }
}

impl Maps {
    fn apply(&mut self, batch: Batch) {
        for op in batch.into_ops() {
            match op {
                Op::Put(family, key, value) => drop(self.0[family as usize].insert(key, value)),
                Op::Delete(family, key) => drop(self.0[family as usize].remove(&key)),
                Op::DeleteRange(family, from, to) => {
                    let map = &mut self.0[family as usize];
                    let mut gone = map.split_off(&from);
                    if let Some(to) = to {
                        map.append(&mut gone.split_off(&to));
                    }
                }
            }
        }
    }
}

impl PartialEq for MemoryStore {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for MemoryStore {}

impl std::fmt::Debug for MemoryStore {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("MemoryStore").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::super::engine::Engine;
    use super::*;
    use crate::Storage;

    fn put(engine: &Engine, key: &str, sync: bool) {
        let mut batch = Batch::default();
        batch.put(Family::Rows, key, b"1".to_vec());
        engine.write(batch, sync).expect("memory");
    }

    #[test]
    fn crash_loses_exactly_the_unsynced_writes() {
        let memory = MemoryStore::default();
        let engine = Engine::open(&Storage::MemoryStore(memory.clone())).expect("opens");
        put(&engine, "early", false);
        put(&engine, "synced", true);
        put(&engine, "late", false);
        drop(engine);
        let engine = Engine::open(&Storage::MemoryStore(memory)).expect("opens again");
        let there = |key: &str| engine.get(Family::Rows, key.as_bytes()).expect("memory").is_some();
        assert_eq!(["early", "synced", "late"].map(there), [true, true, false]);
        assert!(engine.get(Family::Meta, b"format").expect("memory").is_some());
    }

    #[test]
    fn ingested_batch_survives_a_crash_but_earlier_unsynced_writes_do_not() {
        let memory = MemoryStore::default();
        let open = || Engine::open(&Storage::MemoryStore(memory.clone())).expect("opens");
        let engine = open();
        put(&engine, "early", false);
        let mut apart = Batch::default();
        apart.put(Family::Rows, "apart", b"1".to_vec());
        engine.write_apart(apart).expect("memory");
        drop(engine);
        let there = |engine: &Engine| {
            ["early", "apart", "late"].map(|key| engine.get(Family::Rows, key.as_bytes()).expect("memory").is_some())
        };
        let engine = open();
        assert_eq!(there(&engine), [false, true, false]);
        let mut late = Batch::default();
        late.delete(Family::Rows, "apart");
        engine.write(late, false).expect("memory");
        put(&engine, "late", true);
        drop(engine);
        assert_eq!(there(&open()), [false, false, true]);
    }
}
