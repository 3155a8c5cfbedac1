//! Persists registrations on this node's disk, so that a phone registered for an hour can still be called after a
//! restart, even with no other node to ask.
//!
//! Changed AoRs are recorded by name and written in batches in the background, with their state at that time. A caller
//! that needs its change to survive a process crash waits for the write. A machine crash loses the last second.
//!
//! After a failed write or sync, the files' content is unknown: RocksDB accepts no further writes, and Linux has
//! discarded the unwritten data. The database is therefore reopened and all registrations are rewritten.

use super::contacts::RegisteredContacts;
use super::wire::AorReplicas;
use crate::error::Error;
use kv_store::{Change, DEFAULT_FAMILY, Database, keys_from, uncached};
use parking_lot::Mutex;
use placement::NodeId;
use primitives::clock::Wall;
use proto::legacy::binary;
use rustc_hash::FxHashSet;
use serde::{Deserialize, Serialize};
use std::fmt::Display;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use tokio::sync::{Notify, watch};

/// The most AoRs written to disk in one batch.
const MAX_AORS_PER_DISK_WRITE: usize = 1_000;
/// The longest that the 200 to a REGISTER waits for the binding to be written to disk. The wait for the standby's
/// confirmation has the same limit.
const REGISTRATION_DISK_WRITE_TIMEOUT: Duration = Duration::from_millis(500);
/// The backoff after a failed disk operation.
const REGISTRATION_DISK_RETRY_DELAY: Duration = Duration::from_secs(1);
/// The disk sync interval.
const REGISTRATION_DISK_SYNC_INTERVAL: Duration = Duration::from_secs(1);

/// The on-disk store of registrations.
pub(super) struct RegistrationDiskStore {
    folder: PathBuf,
    /// The database; `None` after a failure, until it is reopened.
    db: Mutex<Option<Database>>,
    dirty: Mutex<DirtyAors>,
    wake: Notify,
    /// The sequence number of the last registration change that has been written to disk.
    written: watch::Sender<u64>,
    /// Since when there has been unsynced data.
    unsynced: Mutex<Option<Instant>>,
    is_failing: AtomicBool,
}

#[derive(Default)]
struct DirtyAors {
    names: FxHashSet<Arc<str>>,
    /// The sequence number of the last registration change.
    number: u64,
}

/// The stored form of one AoR.
#[derive(Serialize, Deserialize)]
struct StoredAor {
    /// The wall time of the write, needed because the row's monotonic clock restarts with the machine.
    written: Wall,
    /// This node's ID when the row was written. The connections of the process that wrote it no longer exist.
    edge: NodeId,
    /// The AoR's bindings, in the inter-node format.
    copies: AorReplicas,
}

impl RegistrationDiskStore {
    /// Opens the store. An unreadable one is moved aside, and phones register again.
    ///
    /// # Errors
    /// [`Error::DataDir`] if it cannot be opened and no new one can be created.
    pub(super) fn open(folder: &Path) -> Result<Self, Error> {
        let db = Mutex::new(Some(Self::open_db(folder)?));
        let folder = folder.to_owned();
        let dirty = Mutex::default();
        let wake = Notify::new();
        let written = watch::Sender::new(0);
        Ok(Self { folder, db, dirty, wake, written, unsynced: Mutex::default(), is_failing: AtomicBool::new(false) })
    }

    fn open_db(folder: &Path) -> Result<Database, Error> {
        let failed = |source| Error::DataDir { path: folder.to_owned(), source };
        match open_database(folder) {
            Ok(db) => Ok(db),
            Err(error) if error.is_environmental() => Err(failed(io::Error::other(error))),
            Err(error) => {
                let aside = kv_store::set_aside(folder).map_err(failed)?;
                tracing::error!(%error, aside = %aside.display(), "registrar: the stored registrations are unreadable and were set aside");
                open_database(folder).map_err(|error| failed(io::Error::other(error)))
            }
        }
    }

    /// Reopens the database after a failure and marks all stored and current AoRs for rewriting. Returns whether that
    /// succeeded.
    fn reopen_after_failure(&self, contacts: &RegisteredContacts) -> bool {
        let mut db = self.db.lock();
        // Release its directory lock first.
        *db = None;
        let opened = match Self::open_db(&self.folder) {
            Ok(opened) => opened,
            Err(error) => return self.log_result(Err(error)),
        };
        let keys = scan_entries(&opened).map_while(Result::ok).filter_map(|(key, _)| String::from_utf8(key).ok());
        // Collect before locking `noted`, which is also locked while a shard's rows are held.
        let names: Vec<Arc<str>> = keys.map(Arc::from).chain(contacts.list_all_aor_names()).collect();
        self.dirty.lock().names.extend(names);
        *db = Some(opened);
        self.log_result(Ok::<(), Error>(()))
    }

    /// Runs `work` on the database and returns whether it succeeded.
    fn with_db(&self, work: impl FnOnce(&Database) -> Result<(), kv_store::Error>) -> bool {
        match &*self.db.lock() {
            Some(db) => self.log_result(work(db)),
            None => false,
        }
    }

    /// Loads an earlier process's registrations and deletes those that have expired.
    pub(super) fn load_registrations(&self, contacts: &RegisteredContacts) {
        let now = supervise::now();
        let db = self.db.lock();
        let mut gone = Vec::new();
        for entry in db.iter().flat_map(scan_entries) {
            let (key, value) = match entry {
                Ok(entry) => entry,
                Err(error) => {
                    tracing::error!(%error, "registrar: some stored registrations are unreadable; their phones must register again");
                    break;
                }
            };
            let kept: Option<StoredAor> = binary::decode(&value);
            let taken = kept.is_some_and(|kept| {
                let passed = now.wall.0.saturating_sub(kept.written.0);
                contacts.restore_from_disk(&kept.copies.with_credential_hashes_in_rows(), passed, kept.edge, now)
            });
            if !taken {
                gone.push(Change::Delete(key));
            }
        }
        drop(db);
        self.with_db(|db| db.write(DEFAULT_FAMILY, gone, false));
    }

    /// Marks an AoR as changed.
    pub(super) fn mark_changed(&self, name: &Arc<str>) {
        let mut noted = self.dirty.lock();
        noted.names.insert(Arc::clone(name));
        noted.number += 1;
        drop(noted);
        self.wake.notify_one();
    }

    /// Waits until all changes so far would survive a process crash, or until the timeout.
    pub(super) async fn wait_until_written(&self) {
        let number = self.dirty.lock().number;
        let mut written = self.written.subscribe();
        let _ =
            tokio::time::timeout(REGISTRATION_DISK_WRITE_TIMEOUT, written.wait_for(|written| *written >= number)).await;
    }

    /// Writes changed AoRs to disk for as long as this future runs.
    pub(super) async fn run_writer(self: Arc<Self>, contacts: RegisteredContacts, me: impl Fn() -> NodeId) -> String {
        loop {
            // Wake up even when idle, so that the last writes are synced within a second or so.
            let _ = tokio::time::timeout(REGISTRATION_DISK_SYNC_INTERVAL, self.wake.notified()).await;
            let disk = Arc::clone(&self);
            let contacts = contacts.clone();
            let edge = me();
            let is_written =
                tokio::task::spawn_blocking(move || disk.write_changed(&contacts, edge) && disk.sync_if_due());
            if !is_written.await.unwrap_or(false) {
                tokio::time::sleep(REGISTRATION_DISK_RETRY_DELAY).await;
                self.wake.notify_one();
            }
        }
    }

    /// Syncs written data, at most once per [`REGISTRATION_DISK_SYNC_INTERVAL`]. Returns whether that succeeded.
    fn sync_if_due(&self) -> bool {
        let mut unsynced = self.unsynced.lock();
        if unsynced.is_none_or(|since| since.elapsed() < REGISTRATION_DISK_SYNC_INTERVAL) {
            return true;
        }
        *unsynced = None;
        drop(unsynced);
        self.with_db(Database::sync)
    }

    /// Writes the changed AoRs and returns whether that succeeded. Unwritten ones stay marked.
    pub(super) fn write_changed(&self, contacts: &RegisteredContacts, edge: NodeId) -> bool {
        if self.is_failing.load(Ordering::Relaxed) && !self.reopen_after_failure(contacts) {
            return false;
        }
        let DirtyAors { names, number } = {
            let mut noted = self.dirty.lock();
            DirtyAors { names: std::mem::take(&mut noted.names), number: noted.number }
        };
        let names: Vec<Arc<str>> = names.into_iter().collect();
        for (at, some) in names.chunks(MAX_AORS_PER_DISK_WRITE).enumerate() {
            let mut batch = Vec::new();
            for name in some {
                let now = supervise::now();
                let copies = contacts.export_replicas([&**name], now);
                if copies.rows.iter().all(|(_, row)| row.is_none()) {
                    batch.push(Change::Delete(name.as_bytes().into()));
                } else {
                    let stored = StoredAor { written: now.wall, edge, copies };
                    batch.push(Change::Put(name.as_bytes().into(), binary::encode(&stored).into()));
                }
            }
            self.unsynced.lock().get_or_insert_with(Instant::now);
            if !self.with_db(|db| db.write(DEFAULT_FAMILY, batch, false)) {
                self.dirty.lock().names.extend(names[at * MAX_AORS_PER_DISK_WRITE..].iter().cloned());
                return false;
            }
        }
        self.written.send_replace(number);
        true
    }

    /// Logs the result of a disk operation if it is the first failure or the first success after one. Returns whether
    /// the operation succeeded.
    fn log_result(&self, done: Result<(), impl Display>) -> bool {
        let had_failed = self.is_failing.swap(done.is_err(), Ordering::Relaxed);
        match &done {
            Err(error) if !had_failed => {
                tracing::error!(%error, "registrar: failed to store registrations; phones would have to register again after a restart");
            }
            Ok(()) if had_failed => tracing::info!("registrar: storing registrations works again"),
            Err(_) | Ok(()) => {}
        }
        done.is_ok()
    }
}

fn open_database(folder: &Path) -> Result<Database, kv_store::Error> {
    let mut settings = kv_store::budget::RocksDbStoreKind::Registrations.options();
    settings.set_max_background_jobs(1);
    settings.set_max_total_wal_size(32 << 20);
    Ok(Database::open(folder, |_| settings.clone())?.0)
}

fn scan_entries(db: &Database) -> impl Iterator<Item = Result<(Vec<u8>, Vec<u8>), kv_store::Error>> {
    let mut cursor = db.scan(DEFAULT_FAMILY, keys_from(&[]), uncached());
    std::iter::from_fn(move || Some(cursor.advance().transpose()?.map(|(key, value)| (key.into(), value.into()))))
}
