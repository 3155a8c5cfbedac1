//! Decides where each object goes: to the bucket or else to two nodes' disks. It never blocks a call.

use crate::bucket::for_each_call;
use crate::directory::Directory;
use crate::object::is_call;
use crate::s3::{Bucket, MAX_CONCURRENT_S3_REQUESTS, RetryPolicy};
use crate::{Config, ObjectName, Recorder, S3Config, StoredObject};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use parking_lot::{Mutex, RwLock};
use primitives::clock::Wall;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::{Semaphore, mpsc};

/// The most objects that wait to be stored: about 130 MB.
const MAX_QUEUED_OBJECTS: usize = 2048;
/// How often a failed bucket is tried again, and how many objects are then uploaded at the same time.
const BUCKET_RETRY_INTERVAL: Duration = Duration::from_secs(5);
const MAX_CONCURRENT_UPLOADS: usize = 16;
/// The most calls that [`Store::take_written`] remembers.
const MAX_REMEMBERED_WRITTEN_CALLS: usize = 100_000;
/// The shortest time between two warnings in the log.
const LOG_WARNING_INTERVAL_MS: u64 = 60_000;

/// Stores an object on another node. The result is `None` if the cluster has no other node, and otherwise whether one
/// has stored it.
pub type Replicator = Box<dyn Fn(StoredObject) -> BoxFuture<'static, Option<bool>> + Send + Sync>;

/// The recordings of one node, and its access to the bucket.
pub struct Store {
    directory: Directory,
    bucket: RwLock<Option<Bucket>>,
    copier: Replicator,
    /// The last upload failed, so new objects do not wait for the bucket.
    is_bucket_down: AtomicBool,
    waiting: Arc<Semaphore>,
    threads: Semaphore,
    /// See [`Store::take_written`].
    written: Mutex<Option<BTreeSet<String>>>,
    /// The number of [`PendingWritesGuard`]s of each call that has any.
    writers: Mutex<BTreeMap<String, usize>>,
    /// Gets the key of each object that is written to the disk.
    arrivals: Option<mpsc::Sender<String>>,
    /// When the last warning was logged.
    warned: AtomicU64,
}

/// Lives as long as a recorder, or any of its objects that is not stored yet.
struct PendingWritesGuard {
    store: Arc<Store>,
    call: String,
}

impl PendingWritesGuard {
    fn new(store: Arc<Store>, call: String) -> Arc<Self> {
        *store.writers.lock().entry(call.clone()).or_default() += 1;
        Arc::new(Self { store, call })
    }
}

impl Drop for PendingWritesGuard {
    fn drop(&mut self) {
        let mut writers = self.store.writers.lock();
        if let Some((call, count @ 2..)) = writers.remove_entry(&self.call) {
            writers.insert(call, count - 1);
        }
    }
}

impl Config {
    /// Checks the settings without connecting.
    ///
    /// # Errors
    /// The key of node.toml, and what is wrong with it.
    pub fn check(&self) -> Result<(), (&'static str, String)> {
        self.s3.as_ref().map(Bucket::new).transpose().map(drop)
    }
}

impl Store {
    /// Creates the store. It touches neither the disk nor the bucket.
    ///
    /// # Errors
    /// As [`Config::check`].
    pub fn new(config: &Config, data_dir: &Path, copier: Replicator) -> Result<Arc<Self>, (&'static str, String)> {
        // An alert on an increase needs the series to exist before it.
        for storage in ["disk", "bucket", "copy"] {
            metrics::counter!("tandem_recording_failures_total", "storage" => storage).increment(0);
        }
        metrics::counter!("tandem_recording_lost_seconds_total").increment(0);
        let root = config.directory.clone().unwrap_or_else(|| data_dir.join("recordings"));
        let directory = Directory { root, reserve_mb: config.reserve_mb, is_durable: false };
        let bucket = RwLock::new(config.s3.as_ref().map(Bucket::new).transpose()?);
        Ok(Arc::new(Self { bucket, ..Self::on_disk(directory, copier) }))
    }

    /// Creates the store of voicemail, which syncs every object and has no bucket. `arrivals` gets the key of each
    /// object that is written to this node's disk, and must be read at all times.
    #[must_use]
    pub fn of_voicemail(
        config: &Config,
        data_dir: &Path,
        copier: Replicator,
        arrivals: mpsc::Sender<String>,
    ) -> Arc<Self> {
        let directory = Directory { root: data_dir.join("voicemail"), reserve_mb: config.reserve_mb, is_durable: true };
        Arc::new(Self { arrivals: Some(arrivals), ..Self::on_disk(directory, copier) })
    }

    fn on_disk(directory: Directory, copier: Replicator) -> Self {
        Self {
            directory,
            bucket: RwLock::new(None),
            arrivals: None,
            copier,
            is_bucket_down: AtomicBool::new(false),
            waiting: Arc::new(Semaphore::new(MAX_QUEUED_OBJECTS)),
            threads: Semaphore::new(MAX_CONCURRENT_S3_REQUESTS),
            written: Mutex::default(),
            writers: Mutex::default(),
            warned: AtomicU64::new(0),
        }
    }

    /// Replaces the bucket. Objects in the former one are not moved.
    ///
    /// # Errors
    /// As [`Config::check`].
    pub fn set_bucket(&self, config: Option<&S3Config>) -> Result<(), (&'static str, String)> {
        let bucket = config.map(Bucket::new).transpose()?;
        // It is probed before calls depend on it.
        self.is_bucket_down.store(true, Ordering::Relaxed);
        *self.bucket.write() = bucket;
        Ok(())
    }

    fn bucket(&self) -> Option<Bucket> {
        self.bucket.read().as_ref().map(|bucket| bucket.with(RetryPolicy::STANDARD))
    }

    /// Creates the recorder of a call, which may run on any thread. `on_loss` is called whenever an object could not be
    /// stored anywhere.
    ///
    /// # Panics
    /// Outside a tokio runtime.
    pub fn recorder(
        self: Arc<Self>,
        call: String,
        accounts: Vec<String>,
        on_loss: Arc<dyn Fn() + Send + Sync>,
    ) -> Recorder {
        let (runtime, writer) = (tokio::runtime::Handle::current(), PendingWritesGuard::new(self, call.clone()));
        let emit = move |object: StoredObject| {
            let (writer, on_loss) = (Arc::clone(&writer), Arc::clone(&on_loss));
            let place = Arc::clone(&writer.store.waiting).try_acquire_owned();
            runtime.spawn(async move {
                let ms = object.name.audio_ms();
                if place.is_err() || !writer.store.put(object).await {
                    metrics::counter!("tandem_recording_lost_seconds_total").increment(ms.div_ceil(1000).into());
                    on_loss();
                }
                drop(place);
            });
        };
        Recorder::new(call, accounts, Box::new(emit))
    }

    /// Whether this node is recording a call, or is still storing its audio.
    pub fn is_writing(&self, call: &str) -> bool {
        self.writers.lock().contains_key(call)
    }

    /// Stores an object in the bucket or on two nodes. Returns whether it was stored anywhere.
    pub async fn put(self: &Arc<Self>, object: StoredObject) -> bool {
        if self.is_uploading() {
            let object = object.clone();
            if self.upload(move |bucket| bucket.put(&object)).await.is_ok() {
                return true;
            }
        }
        let (here, elsewhere) = tokio::join!(self.put_here(object.clone()), (self.copier)(object));
        if elsewhere == Some(false) {
            self.note_failure("copy", &io::Error::other("no other node has stored a copy"));
        }
        here.is_ok() || elsewhere == Some(true)
    }

    /// Writes an object to this node's disk.
    ///
    /// # Errors
    /// The disk is full or failing.
    pub async fn put_here(self: &Arc<Self>, object: StoredObject) -> io::Result<()> {
        let call = object.call.clone();
        let result = self.blocking(move |store| store.directory.put(&object)).await;
        if let Some(arrivals) = &self.arrivals {
            let _ = arrivals.send(call.clone()).await;
        }
        self.written.lock().take_if(|calls| calls.insert(call) && calls.len() > MAX_REMEMBERED_WRITTEN_CALLS);
        result.inspect_err(|error| self.note_failure("disk", error))
    }

    /// The calls with new objects on this node's disk since the last use; `None` at first, and if they are too many.
    pub fn take_written(&self) -> Option<BTreeSet<String>> {
        self.written.lock().replace(BTreeSet::new())
    }

    /// Whether objects leave the disk for a bucket that works.
    pub fn is_uploading(&self) -> bool {
        self.bucket().is_some() && !self.is_bucket_down.load(Ordering::Relaxed)
    }

    /// The calls on this node's disk. The iterator blocks.
    ///
    /// # Errors
    /// The disk cannot be read.
    pub async fn calls_here(self: &Arc<Self>) -> io::Result<Box<dyn Iterator<Item = String> + Send + Sync>> {
        Ok(Box::new(self.blocking(|store| store.directory.calls()).await?))
    }

    /// For each call, a checksum of the names of its objects on this node's disk; 0 if it has none.
    ///
    /// # Errors
    /// The disk cannot be read.
    pub async fn digests_here(self: &Arc<Self>, calls: Vec<String>) -> io::Result<Vec<u64>> {
        self.blocking(move |store| calls.iter().map(|call| store.directory.digest(call)).collect()).await
    }

    /// The objects of a call on this node's disk.
    ///
    /// # Errors
    /// The disk cannot be read.
    pub async fn names_here(self: &Arc<Self>, call: String) -> io::Result<Vec<ObjectName>> {
        self.blocking(move |store| store.directory.names(&call)).await
    }

    /// Reads an object from this node's disk.
    ///
    /// # Errors
    /// It is not there, or cannot be read.
    pub async fn get_here(self: &Arc<Self>, call: String, name: ObjectName) -> io::Result<Bytes> {
        self.blocking(move |store| store.directory.get(&call, &name).map(Bytes::from)).await
    }

    /// Deletes a call's objects from this node's disk.
    ///
    /// # Errors
    /// The disk is failing.
    pub async fn delete_here(self: &Arc<Self>, call: String) -> io::Result<()> {
        self.blocking(move |store| store.directory.delete(&call)).await
    }

    /// The objects of a call in the bucket; none without a bucket.
    ///
    /// # Errors
    /// The bucket cannot be read.
    pub async fn names_in_bucket(self: &Arc<Self>, call: String) -> io::Result<Vec<ObjectName>> {
        self.blocking(move |store| match store.bucket() {
            Some(bucket) if is_call(&call) => bucket.names(&call),
            Some(_) | None => Ok(Vec::new()),
        })
        .await
    }

    /// Reads an object from the bucket.
    ///
    /// # Errors
    /// It is not there, or cannot be read.
    pub async fn get_from_bucket(self: &Arc<Self>, call: String, name: ObjectName) -> io::Result<Bytes> {
        self.blocking(move |store| match store.bucket() {
            Some(bucket) if is_call(&call) => bucket.get(&call, &name).map(Bytes::from),
            Some(_) | None => Err(ErrorKind::NotFound.into()),
        })
        .await
    }

    /// Stores the mark of a deletion in the bucket, if there is one. [`ObjectName::Deleted`] deletes the audio there.
    ///
    /// # Errors
    /// The bucket cannot be written, or protects the audio.
    pub async fn mark_in_bucket(self: &Arc<Self>, mark: StoredObject) -> io::Result<()> {
        self.blocking(move |store| {
            let Some(bucket) = store.bucket() else { return Ok(()) };
            // The mark comes last, because it hides the recording from a repetition of the request.
            if mark.name == ObjectName::Deleted {
                bucket.delete_audio(&mark.call)?;
            }
            bucket.put(&mark)
        })
        .await
    }

    /// Uploads what waits on the disk. It never returns.
    pub async fn maintain(self: Arc<Self>) {
        // Wrong credentials raise the alert before the first call.
        let mut needs_probe = true;
        loop {
            if self.bucket().is_some() && (!needs_probe || self.upload(Bucket::probe).await.is_ok()) {
                self.is_bucket_down.store(false, Ordering::Relaxed);
                // A failure has been counted, and the objects stay for the next round.
                let _ = self.upload_backlog().await;
            }
            tokio::time::sleep(BUCKET_RETRY_INTERVAL).await;
            needs_probe = self.is_bucket_down.load(Ordering::Relaxed);
        }
    }

    /// Deletes the recordings from before `cutoff`.
    pub async fn expire(self: &Arc<Self>, cutoff: Wall) {
        let on_disk = self.blocking(move |store| store.directory.expire(cutoff)).await;
        let in_bucket = self.blocking(move |store| store.bucket().map_or(Ok(()), |it| it.expire(cutoff))).await;
        for (storage, result) in [("disk", on_disk), ("bucket", in_bucket)] {
            if let Err(error) = result {
                metrics::counter!("tandem_recording_failures_total", "storage" => storage).increment(1);
                tracing::warn!(storage, %error, "recording: failed to delete expired recordings; retrying later");
            }
        }
    }

    /// Whether this node has neither a bucket nor a recording on its disk. It blocks.
    pub fn is_unused(&self) -> bool {
        self.bucket().is_none() && self.directory.calls().is_ok_and(|mut calls| calls.next().is_none())
    }

    /// Erases recordings on this node's disk and in the bucket. Each gets [`ObjectName::Erased`], unless this `deletes`
    /// them and the storage allows that. It blocks.
    ///
    /// # Errors
    /// The first failure. The other recordings have been erased, unless their storage is down.
    pub fn erase(&self, calls: &BTreeSet<String>, deletes: bool) -> io::Result<()> {
        let mark = |call: &str| StoredObject { call: call.to_owned(), name: ObjectName::Erased, content: Bytes::new() };
        let lacks_mark = |names: Vec<ObjectName>| !names.is_empty() && !names.contains(&ObjectName::Erased);
        let erase = |delete: &dyn Fn(&str) -> io::Result<()>, add_mark: &dyn Fn(&str) -> io::Result<()>| {
            for_each_call(calls.iter().filter(|call| is_call(call)), |call| match deletes {
                true => delete(call).or_else(|error| add_mark(call).and(Err(error))),
                false => add_mark(call),
            })
        };
        let disk = &self.directory;
        let on_disk = erase(&|call| disk.delete(call), &|call| {
            if lacks_mark(disk.names(call)?) { disk.put(&mark(call)) } else { Ok(()) }
        });
        let Some(bucket) = self.bucket() else { return on_disk };
        on_disk.and(erase(&|call| bucket.delete_call(call), &|call| {
            if lacks_mark(bucket.names(call)?) { bucket.put(&mark(call)) } else { Ok(()) }
        }))
    }

    async fn upload_backlog(self: &Arc<Self>) -> io::Result<()> {
        for call in self.blocking(|store| store.directory.calls().map(Vec::from_iter)).await? {
            let upload = |name: ObjectName| {
                let call = call.clone();
                async move {
                    // An unreadable object must not hold up the others. Retention deletes it.
                    let Ok(content) = self.get_here(call.clone(), name.clone()).await else { return Ok(()) };
                    let object = StoredObject { call: call.clone(), name: name.clone(), content };
                    self.upload(move |bucket| bucket.put(&object)).await?;
                    self.blocking(move |store| store.directory.remove(&call, &name)).await
                }
            };
            // This node may have been down when the recording was deleted. Credentials need not allow a listing.
            if self.names_in_bucket(call.clone()).await.is_ok_and(|names| names.contains(&ObjectName::Deleted)) {
                self.delete_here(call).await?;
                continue;
            }
            let names = self.names_here(call.clone()).await?;
            stream::iter(names).map(upload).buffer_unordered(MAX_CONCURRENT_UPLOADS).try_collect::<()>().await?;
        }
        Ok(())
    }

    async fn upload(self: &Arc<Self>, job: impl FnOnce(&Bucket) -> io::Result<()> + Send + 'static) -> io::Result<()> {
        let result = self.blocking(|store| job(store.bucket().as_ref().ok_or(ErrorKind::NotFound)?)).await;
        result.inspect_err(|error| {
            self.is_bucket_down.store(true, Ordering::Relaxed);
            self.note_failure("bucket", error);
        })
    }

    async fn blocking<T: Send + 'static>(
        self: &Arc<Self>,
        job: impl FnOnce(&Self) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let (_thread, store) = (self.threads.acquire().await, Arc::clone(self));
        let done = supervise::catch_panic("recordings", supervise::blocking(move || job(&store))).await;
        done.ok_or_else(|| io::Error::other("internal error"))?
    }

    fn note_failure(&self, storage: &'static str, error: &io::Error) {
        metrics::counter!("tandem_recording_failures_total", "storage" => storage).increment(1);
        let now = supervise::now().wall.0;
        let is_due = |last: u64| (now.abs_diff(last) >= LOG_WARNING_INTERVAL_MS).then_some(now);
        if self.warned.fetch_update(Ordering::Relaxed, Ordering::Relaxed, is_due).is_ok() {
            tracing::warn!(storage, %error, "recording: storage failed; audio is lost unless another storage has it");
        }
    }
}
