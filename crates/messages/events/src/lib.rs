//! The cluster's events, for streams and webhooks. This crate stores, replicates and delivers them; it does not know
//! what they mean.
//!
//! A node appends its events to its own [log], and every other node [copies](replication) them. A
//! [`StreamSubscription`] or [webhook] therefore reads all events from the local disk, and its [`Cursor`] is valid on
//! any node. Nothing is recorded while there is no subscriber.

mod cursor;
mod demand;
mod event;
mod log;
mod push;
mod replication;
mod storage;
mod stream;
#[cfg(test)]
mod tests;
mod webhook;

pub use cursor::Cursor;
pub use demand::SubscribedTypes;
pub use event::{Event, Filter, SubscriberMessage};
pub use kv_store::MemoryStore;
pub use push::PushGateways;
pub use replication::{ReplicationReply, Request};
pub use storage::Storage;
pub use stream::StreamSubscription;
pub use webhook::attempts::WebhookAttempt;
pub use webhook::post::{JsonPostClient, signed_headers};

use futures_util::future::BoxFuture;
use log::{Log, ReadResult, Source};
use parking_lot::Mutex;
use schema::Webhook;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;
use supervise::ServiceSpec;
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;

/// How long events are kept, and so how long a webhook delivery is retried.
pub const EVENT_RETENTION: Duration = Duration::from_secs(24 * 3600);
/// The most bytes of events that a node keeps.
const MAX_LOG_BYTES: u64 = 2 << 30;
/// How long events are still recorded after the last event stream has closed, so that its client can resume without a
/// gap.
const STREAM_RESUME_WINDOW: Duration = Duration::from_secs(3600);
/// How long a restarted node records events unconditionally, because it does not yet know whether other nodes have open
/// event streams.
const STARTUP_RECORDING_PERIOD: Duration = Duration::from_secs(10);
/// The interval for deleting old events and storing the webhooks' positions.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);
/// How long a stopping node waits for another to copy its last events.
const SHUTDOWN_REPLICATION_TIMEOUT: Duration = Duration::from_secs(1);
/// The name of the service in the supervision tree.
const SERVICE_NAME: &str = "events";

/// A failure of the event log.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// RocksDB failed.
    #[error("cannot use the event log: {0}; check the disk of data_dir")]
    Database(#[from] kv_store::Error),
    /// The directory cannot be changed.
    #[error("cannot use the event log: {0}; check the disk of data_dir")]
    Folder(#[from] std::io::Error),
    /// A stored value cannot be decoded.
    #[error("the event log is damaged: {0}; stop the node and delete data_dir/events")]
    Format(#[from] serde_json::Error),
    /// A blocking task panicked.
    #[error("the event log had an internal error; see the node's log")]
    Panicked,
}

/// What the event log needs from the cluster.
pub trait ClusterAccess: Send + Sync + 'static {
    /// The IDs of the other cluster members that have an event log.
    fn peers(&self) -> Vec<u64>;

    /// Has another node run [`Events::answer`]; `None` if it fails, or does not respond within about a second after
    /// [`Request::wait`].
    fn ask(&self, node: u64, request: Request) -> BoxFuture<'_, Option<ReplicationReply>>;

    /// Whether this node delivers the named webhook. It should be true on one node at a time.
    fn delivers(&self, webhook: &str) -> bool;

    /// Whether this node continues without a quorum, so that no other node may be delivering its events.
    fn is_isolated(&self) -> bool {
        false
    }

    /// The time by which old events are deleted. One wrong clock must not advance it.
    fn confirmed_time(&self) -> primitives::clock::Wall {
        supervise::now().wall
    }

    /// The JSON data `shown` to a subscriber without erased numbers; `None` if it has none. `all` is the same event's
    /// data for operators, and `timestamp` its time in RFC 3339.
    fn redacted(&self, _all: &str, _shown: &str, _timestamp: &str) -> Option<String> {
        None
    }
}

/// A node's event log.
pub struct Events {
    log: Log,
    demand: Mutex<SubscribedTypes>,
    needs_reports: Arc<AtomicBool>,
    /// Notified when recording starts.
    started: Notify,
    cluster: Box<dyn ClusterAccess>,
    /// For each node that answered the last poll, the name of its own event log (its origin).
    reachable: Mutex<BTreeMap<u64, String>>,
    /// The highest sequence number of this node's events that another node has copied.
    copied: AtomicU64,
    webhooks: Mutex<Vec<Arc<Webhook>>>,
    attempts: webhook::attempts::WebhookAttemptLog,
    /// Per webhook that this node delivers, the age of its oldest undelivered event.
    lags: Mutex<BTreeMap<String, Duration>>,
    /// Whether this node has advanced a webhook's position since it last told the other nodes.
    has_unannounced_deliveries: AtomicBool,
    /// Makes this node answer the other nodes' waiting requests, because the subscriptions have changed.
    announcements: watch::Sender<()>,
    streams: AtomicUsize,
    stopping: watch::Sender<bool>,
    /// When the log was opened, if the former process was recording.
    resumed: Option<Instant>,
}

impl Events {
    /// Opens the log. Keeps `needs_reports` at [`SubscribedTypes::needs_reports`], for call processing. Blocks.
    ///
    /// # Errors
    /// The directory exists but cannot be used.
    pub fn open(
        storage: Storage,
        needs_reports: Arc<AtomicBool>,
        cluster: Box<dyn ClusterAccess>,
    ) -> Result<Arc<Self>, Error> {
        let log = Log::open(storage)?;
        let was_recording = log.subscriptions().is_recording;
        needs_reports.store(was_recording, Ordering::Relaxed);
        Ok(Arc::new(Self {
            log,
            demand: Mutex::new(if was_recording { SubscribedTypes::ALL } else { SubscribedTypes::default() }),
            needs_reports,
            started: Notify::new(),
            cluster,
            reachable: Mutex::default(),
            copied: AtomicU64::new(0),
            webhooks: Mutex::default(),
            attempts: webhook::attempts::WebhookAttemptLog::default(),
            lags: Mutex::default(),
            has_unannounced_deliveries: AtomicBool::new(false),
            announcements: watch::Sender::new(()),
            streams: AtomicUsize::new(0),
            stopping: watch::Sender::new(false),
            resumed: was_recording.then(Instant::now),
        }))
    }

    /// The service that replicates and delivers events until [`Events::stop`].
    pub fn service(self: &Arc<Self>) -> ServiceSpec {
        ServiceSpec::new(SERVICE_NAME, Arc::clone(self), |events| Arc::clone(&events).run())
    }

    async fn run(self: Arc<Self>) {
        let mut stopping = self.stopping.subscribe();
        tokio::select! {
            () = replication::follow(&self) => {}
            () = webhook::supervise(&self) => {}
            _ = stopping.wait_for(|is_stopping| *is_stopping) => {}
        }
    }

    /// Waits briefly until another node has this node's events, then ends all streams and deliveries.
    pub async fn stop(self: &Arc<Self>) {
        let (head, until) = (self.log.own_head(), Instant::now() + SHUTDOWN_REPLICATION_TIMEOUT);
        let lacks_copy = || self.copied.load(Ordering::Relaxed) < head && !self.reachable.lock().is_empty();
        while self.is_recording() && lacks_copy() && Instant::now() < until {
            tokio::time::sleep(replication::MIN_PEER_REQUEST_INTERVAL / 4).await;
        }
        self.stopping.send_replace(true);
        if let Err(error) = self.blocking(|events| events.log.save()).await {
            tracing::warn!(%error, "events: failed to store the delivery progress of the webhooks; some events will be sent again");
        }
    }

    /// Whether events are being recorded, which is the case while the cluster has a subscriber.
    #[must_use]
    pub fn is_recording(&self) -> bool {
        self.demand() != SubscribedTypes::default()
    }

    /// The types that have a subscriber.
    #[must_use]
    pub fn demand(&self) -> SubscribedTypes {
        *self.demand.lock()
    }

    fn set_demand(&self, subscriptions: &mut log::Subscriptions, demand: SubscribedTypes) {
        subscriptions.is_recording = demand != SubscribedTypes::default();
        if subscriptions.is_recording && demand != SubscribedTypes::ALL {
            subscriptions.partial_until = u64::MAX;
        } else if subscriptions.partial_until == u64::MAX {
            subscriptions.partial_until = supervise::now().wall.0;
        }
        let former = std::mem::replace(&mut *self.demand.lock(), demand);
        self.needs_reports.store(demand.needs_reports(), Ordering::Relaxed);
        if former == SubscribedTypes::default() && subscriptions.is_recording {
            self.started.notify_waiters();
        }
    }

    /// Applies the current webhooks, and starts or stops recording. Call it often, and before [`Events::publish`], so
    /// that a new webhook gets those events. Blocks if recording stops.
    ///
    /// # Errors
    /// The log cannot be written.
    pub fn configure(&self, webhooks: Vec<Arc<Webhook>>) -> Result<(), Error> {
        let (now, head) = (supervise::now().wall, self.log.own_head());
        if self.streams.load(Ordering::Relaxed) > 0 {
            self.want(u64::MAX);
        }
        let mut subscriptions = self.log.subscriptions();
        subscriptions.delivered.retain(|name, _| webhooks.iter().any(|webhook| *webhook.name == **name));
        for webhook in &webhooks {
            // Each node sets where a new webhook starts in its origin, so that no clocks are compared.
            let delivered = subscriptions.delivered.entry(webhook.name.to_string()).or_default();
            if delivered.of(&self.log.origin).is_none() {
                delivered.advance(&self.log.origin, head);
            }
        }
        let was_recording = subscriptions.is_recording;
        let may_have_stream = now.0 < subscriptions.wanted_until
            || self.resumed.is_some_and(|at| at.elapsed() < STARTUP_RECORDING_PERIOD);
        let demand =
            if may_have_stream { SubscribedTypes::ALL } else { SubscribedTypes::of(webhooks.iter().map(|it| &**it)) };
        self.set_demand(&mut subscriptions, demand);
        let stops = was_recording && !subscriptions.is_recording;
        drop(subscriptions);
        *self.webhooks.lock() = webhooks;
        if stops { self.log.interrupt(now) } else { Ok(()) }
    }

    /// Stores the events whose IDs are new. They survive a crash once this returns. Does nothing without a subscriber.
    /// Blocks.
    ///
    /// # Errors
    /// The log cannot be written; none of the events is stored.
    pub fn publish(&self, events: &[Event]) -> Result<(), Error> {
        if events.is_empty() || !self.is_recording() {
            return Ok(());
        }
        self.log.append(events, supervise::now().wall)
    }

    /// The sequence number of this node's last event.
    #[must_use]
    pub fn head(&self) -> u64 {
        self.log.own_head()
    }

    /// The position after all events on this node.
    #[must_use]
    pub fn heads(&self) -> Cursor {
        self.log.heads()
    }

    /// Whether another node has this node's events up to `head`. Always true on a node without peers.
    #[must_use]
    pub fn is_replicated(&self, head: u64) -> bool {
        self.copied.load(Ordering::Relaxed) >= head || self.cluster.peers().is_empty()
    }

    /// Whether the log has an event with this ID. Blocks.
    ///
    /// # Errors
    /// The log cannot be read.
    pub fn knows(&self, id: &str) -> Result<bool, Error> {
        self.log.knows(id)
    }

    /// The trunks whose latest event is `trunk.down`.
    #[must_use]
    pub fn trunks_down(&self) -> BTreeSet<String> {
        self.log.trunks_down()
    }

    /// The value of the last [`Events::set_revision`], also from before a restart; 0 without one.
    #[must_use]
    pub fn revision(&self) -> u64 {
        self.log.subscriptions().revision
    }

    /// Notes the last table revision that has an event.
    pub fn set_revision(&self, revision: u64) {
        self.log.subscriptions().revision = revision;
    }

    /// This node's recent delivery attempts, oldest first per webhook and outcome.
    #[must_use]
    pub fn attempts(&self, wanted: impl Fn(&WebhookAttempt) -> bool) -> Vec<WebhookAttempt> {
        self.attempts.list(wanted)
    }

    /// Per webhook that this node delivers, the age of its oldest undelivered event.
    #[must_use]
    pub fn lags(&self) -> BTreeMap<String, Duration> {
        self.lags.lock().clone()
    }

    /// Runs `work` on a blocking thread.
    ///
    /// # Errors
    /// Returns the error of `work`, or [`Error::Panicked`].
    pub async fn blocking<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Self) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        let events = Arc::clone(self);
        supervise::catch_panic(SERVICE_NAME, supervise::blocking(move || work(&events))).await.ok_or(Error::Panicked)?
    }

    /// Reads the log without blocking: from memory if that has enough, and otherwise on another thread.
    async fn look_up<T: Send + 'static>(
        self: &Arc<Self>,
        read: impl Fn(&Log, Source) -> Result<Option<T>, Error> + Send + 'static,
    ) -> Result<T, Error> {
        if let Some(found) = read(&self.log, Source::Memory)? {
            return Ok(found);
        }
        self.blocking(move |events| Ok(read(&events.log, Source::Disk)?.expect("the disk has all events"))).await
    }

    /// Up to `limit` events after `cursor`.
    async fn read(self: &Arc<Self>, cursor: Cursor, limit: usize) -> Result<ReadResult, Error> {
        self.look_up(move |log, source| log.read(&cursor, limit, source)).await
    }

    /// Keeps events being recorded until this time in Unix milliseconds, but for no more than [`STREAM_RESUME_WINDOW`]
    /// from now.
    fn want(&self, until: u64) {
        let now = supervise::now().wall.0;
        // Whole minutes, so that an open stream does not cause a disk write every second.
        let until = until.min((now + STREAM_RESUME_WINDOW.as_secs() * 1000).next_multiple_of(60_000));
        let mut subscriptions = self.log.subscriptions();
        if until > now.max(subscriptions.wanted_until) {
            subscriptions.wanted_until = until;
            self.set_demand(&mut subscriptions, SubscribedTypes::ALL);
            self.announcements.send_replace(());
        }
    }

    /// Keeps deleting the events that have expired, or exceed the log's size. It never returns.
    #[allow(clippy::cast_precision_loss, reason = "a gauge is a float")]
    pub async fn sweep(self: &Arc<Self>) {
        loop {
            tokio::time::sleep(supervise::until_tick(SWEEP_INTERVAL)).await;
            if let Err(error) =
                self.blocking(|events| events.log.sweep(events.cluster.confirmed_time(), MAX_LOG_BYTES)).await
            {
                tracing::error!(%error, "events: failed to delete old events; retrying");
            }
            metrics::gauge!("tandem_event_log_bytes").set(self.log.bytes() as f64);
            metrics::gauge!("tandem_event_streams").set(self.streams.load(Ordering::Relaxed) as f64);
        }
    }
}

/// Removes the tasks that have ended, and counts those that panicked. The caller restarts each on its own, so that one
/// webhook or peer does not interrupt the others.
fn reap(tasks: &mut JoinSet<()>) {
    while let Some(ended) = tasks.try_join_next() {
        if ended.is_err_and(|error| error.is_panic()) {
            supervise::worker_failed(SERVICE_NAME);
        }
    }
}
