//! What is registered, on the disk of this node: a phone that was told that it is registered for an hour is called after a restart too,
//! also where there is no other node to ask.
//!
//! Changes are noted by name and written together, in the background: each name as it then is. Whoever has to know that its change
//! survives the process waits for it. The machine's own death costs the last second.
//!
//! After a write or a sync that failed nobody knows what its files lack: RocksDB takes no further write, and Linux has let go of what it could not
//! write. So they are opened anew, and all that is registered is written once more.

use super::contacts::Contacts;
use super::wire::Copies;
use crate::cluster::body;
use crate::error::Error;
use clock::Wall;
use parking_lot::Mutex;
use placement::NodeId;
use rocksdb::ErrorKind::{Aborted, Busy, IOError};
use rocksdb::{DB, IteratorMode, LogLevel, WriteBatch};
use rustc_hash::FxHashSet;
use serde::{Deserialize, Serialize};
use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use std::{fs, io};
use tokio::sync::{Notify, watch};

/// Names that are written together.
const TOGETHER: usize = 1_000;
/// How long a phone waits for the disk before it hears that it is registered: as long as for a backup.
const PATIENCE: Duration = Duration::from_millis(500);
/// After a failure.
const PAUSE: Duration = Duration::from_secs(1);
/// How often what was written is forced to the disk.
const SYNC: Duration = Duration::from_secs(1);

/// See the module.
pub(super) struct Disk {
    folder: PathBuf,
    /// Nothing after a failure, until it could be opened again.
    db: Mutex<Option<DB>>,
    noted: Mutex<Noted>,
    wake: Notify,
    /// The number of the last change that is written.
    written: watch::Sender<u64>,
    /// Since when something is written that the machine may still lose.
    unsynced: Mutex<Option<Instant>>,
    fails: AtomicBool,
}

#[derive(Default)]
struct Noted {
    names: FxHashSet<Arc<str>>,
    /// Of the last change.
    number: u64,
}

/// One address of record.
#[derive(Serialize, Deserialize)]
struct Kept {
    /// The calendar when it was written: the clock that its row counts by begins anew with the machine.
    written: Wall,
    /// This node's number then: connections of that process are gone.
    edge: NodeId,
    /// The address alone.
    copies: Copies,
}

impl Disk {
    /// Opens it. One that cannot be read is put aside: phones register again.
    ///
    /// # Errors
    /// [`Error::DataDir`] if it cannot be opened, and not even a new one can be made.
    pub(super) fn open(folder: &Path) -> Result<Self, Error> {
        let (folder, db) = (folder.to_owned(), Mutex::new(Some(Self::open_db(folder)?)));
        let (noted, wake, written) = (Mutex::default(), Notify::new(), watch::Sender::new(0));
        Ok(Self { folder, db, noted, wake, written, unsynced: Mutex::default(), fails: AtomicBool::new(false) })
    }

    fn open_db(folder: &Path) -> Result<DB, Error> {
        let failed = |source| Error::DataDir { path: folder.to_owned(), source };
        match db(folder) {
            Ok(db) => Ok(db),
            // A full disk, or another process: what is there is not damaged.
            Err(error) if matches!(error.kind(), IOError | Aborted | Busy) => Err(failed(io::Error::other(error))),
            Err(error) => {
                let aside = folder.with_extension("damaged");
                tracing::error!(%error, aside = %aside.display(), "registrar: the stored registrations are unreadable and were set aside");
                if aside.exists() {
                    fs::remove_dir_all(&aside).map_err(failed)?;
                }
                fs::rename(folder, &aside).map_err(failed)?;
                db(folder).map_err(|error| failed(io::Error::other(error)))
            }
        }
    }

    /// Opens it anew after a failure, and notes everything that is in it or is to be; whether the disk lets it.
    fn renew(&self, contacts: &Contacts) -> bool {
        let mut db = self.db.lock();
        // Its lock on the folder goes first.
        *db = None;
        let opened = match Self::open_db(&self.folder) {
            Ok(opened) => opened,
            Err(error) => return self.tell(Err(error)),
        };
        let keys =
            opened.iterator(IteratorMode::Start).filter_map(|entry| String::from_utf8(entry.ok()?.0.into()).ok());
        // Before the lock: who holds a shard's rows notes what changes in them.
        let names: Vec<Arc<str>> = keys.map(Arc::from).chain(contacts.names()).collect();
        self.noted.lock().names.extend(names);
        *db = Some(opened);
        self.tell(Ok::<(), Error>(()))
    }

    /// Does something with it; whether that went well.
    fn with_db(&self, work: impl FnOnce(&DB) -> Result<(), rocksdb::Error>) -> bool {
        match &*self.db.lock() {
            Some(db) => self.tell(work(db)),
            None => false,
        }
    }

    /// Takes over what an earlier process has left, and drops what has run out since.
    pub(super) fn load(&self, contacts: &Contacts) {
        let now = supervise::now();
        let (db, mut gone) = (self.db.lock(), WriteBatch::default());
        for entry in db.iter().flat_map(|db| db.iterator(IteratorMode::Start)) {
            let (key, value) = match entry {
                Ok(entry) => entry,
                Err(error) => {
                    tracing::error!(%error, "registrar: some stored registrations are unreadable; their phones must register again");
                    break;
                }
            };
            let kept: Option<Kept> = body::decode(&value);
            let taken = kept.is_some_and(|kept| {
                let passed = now.wall.0.saturating_sub(kept.written.0);
                contacts.bring_back(&kept.copies.complete(), passed, kept.edge, now)
            });
            if !taken {
                gone.delete(&key);
            }
        }
        drop(db);
        self.with_db(|db| db.write(gone));
    }

    /// An address of record has changed.
    pub(super) fn note(&self, name: &Arc<str>) {
        let mut noted = self.noted.lock();
        noted.names.insert(Arc::clone(name));
        noted.number += 1;
        drop(noted);
        self.wake.notify_one();
    }

    /// Returns when all changes so far survive this process, or the disk has taken too long.
    pub(super) async fn written(&self) {
        let number = self.noted.lock().number;
        let mut written = self.written.subscribe();
        let _ = tokio::time::timeout(PATIENCE, written.wait_for(|written| *written >= number)).await;
    }

    /// Writes changes for as long as this runs.
    pub(super) async fn keep(self: Arc<Self>, contacts: Contacts, me: impl Fn() -> NodeId) -> String {
        loop {
            // What came last is forced to the disk when it is quiet, or a second has passed since that was done.
            let _ = tokio::time::timeout(SYNC, self.wake.notified()).await;
            let (disk, contacts, edge) = (Arc::clone(&self), contacts.clone(), me());
            let is_written = tokio::task::spawn_blocking(move || disk.write(&contacts, edge) && disk.sync());
            if !is_written.await.unwrap_or(false) {
                tokio::time::sleep(PAUSE).await;
                self.wake.notify_one();
            }
        }
    }

    /// Forces to the disk what was written, at most once in [`SYNC`]; whether the disk takes it.
    fn sync(&self) -> bool {
        let mut unsynced = self.unsynced.lock();
        if unsynced.is_none_or(|since| since.elapsed() < SYNC) {
            return true;
        }
        *unsynced = None;
        drop(unsynced);
        self.with_db(|db| db.flush_wal(true))
    }

    /// Writes what is noted now; whether it could. What could not stays noted.
    pub(super) fn write(&self, contacts: &Contacts, edge: NodeId) -> bool {
        if self.fails.load(Ordering::Relaxed) && !self.renew(contacts) {
            return false;
        }
        let Noted { names, number } = {
            let mut noted = self.noted.lock();
            Noted { names: std::mem::take(&mut noted.names), number: noted.number }
        };
        let names: Vec<Arc<str>> = names.into_iter().collect();
        for (at, some) in names.chunks(TOGETHER).enumerate() {
            let mut batch = WriteBatch::default();
            for name in some {
                let now = supervise::now();
                let copies = contacts.copies([&**name], now);
                if copies.rows.iter().all(|(_, row)| row.is_none()) {
                    batch.delete(name.as_bytes());
                } else {
                    batch.put(name.as_bytes(), body::encode(&Kept { written: now.wall, edge, copies }));
                }
            }
            self.unsynced.lock().get_or_insert_with(Instant::now);
            if !self.with_db(|db| db.write(batch)) {
                self.noted.lock().names.extend(names[at * TOGETHER..].iter().cloned());
                return false;
            }
        }
        self.written.send_replace(number);
        true
    }

    /// Says once that the disk fails, and once that it does no more.
    fn tell(&self, done: Result<(), impl Display>) -> bool {
        let had_failed = self.fails.swap(done.is_err(), Ordering::Relaxed);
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

fn db(folder: &Path) -> Result<DB, rocksdb::Error> {
    let mut settings = rocksdb::Options::default();
    settings.create_if_missing(true);
    settings.set_write_buffer_size(8 << 20);
    settings.set_max_background_jobs(1);
    settings.set_max_total_wal_size(32 << 20);
    settings.set_keep_log_file_num(1);
    // A RocksDB with assertions, as Debian's, ends the process when it writes to its own log a second time after the disk was full.
    settings.set_log_level(LogLevel::Header);
    settings.set_stats_dump_period_sec(0);
    DB::open(&settings, folder)
}
