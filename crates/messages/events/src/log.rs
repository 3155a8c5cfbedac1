//! This node's copy of the cluster's events, in RocksDB. Methods that touch the disk block.
//!
//! Each data directory is an *origin* with a random name. Only that node appends to its origin, and the others copy it
//! in order. A sequence number is the time of appending in microseconds, raised where needed to keep it increasing, so
//! it also orders the origins among each other and gives an event's age.
//!
//! | key | value |
//! |---|---|
//! | `e` + origin + sequence number | An [`Event`], as JSON |
//! | `i` + event ID | Nothing; it marks the event as known |
//! | `m` | [`LogMetadata`], as JSON |

mod recent;

use crate::cursor::Cursor;
use crate::event::Event;
use crate::storage::Storage;
use crate::{EVENT_RETENTION, Error};
use kv_store::{Change, DEFAULT_FAMILY, Database, uncached};
use parking_lot::{Mutex, MutexGuard};
use primitives::clock::Wall;
use rand::{Rng as _, SeedableRng as _};
use recent::{RecentEvents, StoredEvent};
use schema::EventType;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::sync::watch;

/// The version of the store's layout.
const FORMAT_VERSION: u32 = 1;
/// The most events deleted in one cleanup pass from one node's event log (origin).
const MAX_SWEEP_EVENTS: usize = 20_000;

/// The range of one node's event log (origin) that this node has stored.
#[derive(Clone, Copy, PartialEq, Debug, Default, Serialize, Deserialize)]
struct StoredSequenceRange {
    /// The sequence number of the last stored event.
    head: u64,
    /// Events up to this sequence number are no longer available. A reader at an earlier position has missed events.
    trimmed: u64,
    /// Events up to this number are deleted from the disk.
    swept: u64,
}

/// The state derived from the stored events. It is only written together with them.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
struct DerivedLogState {
    origins: BTreeMap<String, StoredSequenceRange>,
    bytes: u64,
    /// Per trunk, the sequence number of its latest event and whether that is `trunk.down`.
    trunks: BTreeMap<String, (u64, bool)>,
}

/// The state of subscriptions. It is stored with every write.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Subscriptions {
    pub(crate) is_recording: bool,
    /// Until when an event stream may resume, and so events must be recorded, in Unix milliseconds.
    pub(crate) wanted_until: u64,
    /// Until when only the webhooks' types were recorded, in Unix milliseconds; `u64::MAX` while that lasts.
    #[serde(default)]
    pub(crate) partial_until: u64,
    /// Per webhook, the position up to which all events are delivered.
    pub(crate) delivered: BTreeMap<String, Cursor>,
    /// The last table revision that has an event.
    pub(crate) revision: u64,
}

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
struct LogMetadata {
    format: u32,
    origin: String,
    index: DerivedLogState,
    subscriptions: Subscriptions,
}

/// An event with its position.
#[derive(Debug)]
pub(crate) struct LogEntry {
    pub(crate) origin: String,
    pub(crate) sequence: u64,
    pub(crate) event: Arc<Event>,
}

/// The result of reading after a cursor.
#[derive(Debug)]
pub(crate) enum ReadResult {
    /// The next events, oldest first; empty at the end.
    Entries(Vec<LogEntry>),
    /// Events are missing up to this position.
    Gap(Cursor),
}

/// Consecutive events from one node's event log (origin), to be sent to another node.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct ReplicationBatch {
    origin: String,
    trimmed: u64,
    events: Vec<(u64, Event)>,
}

proto::convert!(ReplicationBatch, EventRun);

impl ReplicationBatch {
    /// Converts the events for a node before protocol 27.
    pub(crate) fn expand_selections(&mut self) {
        for (_, event) in &mut self.events {
            *event = event.without_selections();
        }
    }
}

/// Where a read may look for events.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Source {
    /// Among the recent ones. The read does not block, and has no result if it needs older ones.
    Memory,
    /// Also on the disk.
    Disk,
}

/// The changes of one write.
#[derive(Default)]
struct LogChanges {
    keys: Vec<Change>,
    /// The new events, each with its origin and the sequence number before it.
    added: Vec<(String, u64, StoredEvent)>,
}

/// The event log of a node.
pub(crate) struct Log {
    storage: Storage,
    pub(crate) origin: String,
    /// The RocksDB store. `None` until the first write, so that a node without subscribers has no store. Also `None`
    /// after a failed write, since RocksDB then accepts no more until it is reopened.
    db: Mutex<Option<Arc<Database>>>,
    /// The log's metadata as it is on disk. Its lock serialises writes, and is the only one held while waiting for the
    /// disk.
    written: Mutex<LogMetadata>,
    index: Mutex<DerivedLogState>,
    recent: Mutex<RecentEvents>,
    subscriptions: Mutex<Subscriptions>,
    /// Notifies readers after every write to the log.
    pub(crate) changed: watch::Sender<()>,
}

impl Log {
    /// Opens the log. One that is damaged or of another format is replaced, and refilled from the other nodes.
    pub(crate) fn open(storage: Storage) -> Result<Self, Error> {
        let mut found = None;
        if storage.exists() {
            let stored = storage.open().and_then(|db| Ok((db.get(DEFAULT_FAMILY, b"m", &uncached())?, db)));
            found = match stored {
                Ok((meta, db)) => meta
                    .and_then(|meta| serde_json::from_slice::<LogMetadata>(&meta).ok())
                    .filter(|meta| meta.format == FORMAT_VERSION)
                    .map(|meta| (meta, Some(Arc::new(db)))),
                Err(error) if error.is_corruption() => None,
                Err(error) => return Err(error.into()),
            };
            if found.is_none()
                && let Storage::Disk(folder) = &storage
            {
                tracing::error!(folder = %folder.display(), "events: the event log is unreadable; starting a new one");
                std::fs::remove_dir_all(folder)?;
            }
        }
        let (meta, db) = found.unwrap_or_else(|| {
            let origin = format!("{:08x}", rand::rngs::StdRng::from_os_rng().random::<u32>());
            (
                LogMetadata {
                    format: FORMAT_VERSION,
                    origin,
                    index: DerivedLogState::default(),
                    subscriptions: Subscriptions::default(),
                },
                None,
            )
        });
        Ok(Self {
            storage,
            origin: meta.origin.clone(),
            db: Mutex::new(db),
            index: Mutex::new(meta.index.clone()),
            recent: Mutex::default(),
            subscriptions: Mutex::new(meta.subscriptions.clone()),
            written: Mutex::new(meta),
            changed: watch::Sender::new(()),
        })
    }

    pub(crate) fn subscriptions(&self) -> MutexGuard<'_, Subscriptions> {
        self.subscriptions.lock()
    }

    /// The position after all events.
    pub(crate) fn heads(&self) -> Cursor {
        Cursor(self.index.lock().origins.iter().map(|(origin, span)| (origin.clone(), span.head)).collect())
    }

    /// The sequence number of this node's last event.
    pub(crate) fn own_head(&self) -> u64 {
        self.index.lock().origins.get(&self.origin).map_or(0, |span| span.head)
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.index.lock().bytes
    }

    pub(crate) fn trunks_down(&self) -> BTreeSet<String> {
        self.index.lock().trunks.iter().filter(|(_, (_, is_down))| *is_down).map(|(name, _)| name.clone()).collect()
    }

    /// Whether an event with this ID is stored, from any origin.
    pub(crate) fn knows(&self, id: &str) -> Result<bool, Error> {
        Ok(self.db()?.get(DEFAULT_FAMILY, &id_key(id), &uncached())?.is_some())
    }

    /// Appends events to this node's own event log, skipping those whose ID is already stored.
    pub(crate) fn append(&self, events: &[Event], now: Wall) -> Result<(), Error> {
        let mut added = Vec::new();
        self.write(|index, batch| {
            let mut ids = BTreeSet::new();
            for event in events {
                if ids.insert(&event.id) && !self.knows(&event.id)? {
                    let sequence = index.next(&self.origin, now);
                    index.add(batch, &self.origin, sequence, event.clone())?;
                    added.push(event.kind.clone());
                }
            }
            Ok(())
        })?;
        added.into_iter().for_each(|kind| metrics::counter!("tandem_events_total", "type" => kind).increment(1));
        Ok(())
    }

    /// Stores events copied from another node. They must start at or before this node's position in each log.
    pub(crate) fn copy(&self, runs: Vec<ReplicationBatch>) -> Result<(), Error> {
        self.write(|index, batch| {
            for ReplicationBatch { origin, trimmed, events } in runs {
                let span = index.origins.entry(origin.clone()).or_default();
                if trimmed > span.head {
                    (span.head, span.trimmed) = (trimmed, trimmed);
                }
                let head = span.head;
                for (sequence, event) in events.into_iter().filter(|(sequence, _)| *sequence > head) {
                    index.add(batch, &origin, sequence, event)?;
                }
            }
            Ok(())
        })
    }

    /// Records that this node stops recording events, so that a reader with any earlier cursor is told of a gap.
    pub(crate) fn interrupt(&self, now: Wall) -> Result<(), Error> {
        self.write(|index, _| {
            let mark = index.next(&self.origin, now);
            let span = index.origins.entry(self.origin.clone()).or_default();
            (span.head, span.trimmed) = (mark, mark);
            index.trunks.clear();
            Ok(())
        })
    }

    /// Deletes events that are trimmed or too old, and the oldest ones above `most_bytes`. Stores the subscriptions if
    /// they have changed.
    pub(crate) fn sweep(&self, now: Wall, most_bytes: u64) -> Result<(), Error> {
        let expired = (now.0 * 1000).saturating_sub(u64::try_from(EVENT_RETENTION.as_micros()).unwrap_or(u64::MAX));
        self.write(|index, batch| {
            let mut spans = index.origins.clone();
            spans.retain(|_, span| span.swept < span.head);
            if spans.is_empty() {
                return Ok(());
            }
            let db = self.db()?;
            let mut oldest = Vec::new();
            for (origin, span) in &spans {
                let mut excess = index.bytes.saturating_sub(most_bytes);
                for found in scan(&db, origin, span.swept).take(MAX_SWEEP_EVENTS) {
                    let (sequence, value) = found?;
                    if sequence > span.trimmed.max(expired) && excess == 0 {
                        break;
                    }
                    excess = excess.saturating_sub(value.len() as u64);
                    oldest.push((sequence, origin, value));
                }
            }
            oldest.sort_unstable_by_key(|(sequence, ..)| *sequence);
            for (sequence, origin, value) in oldest {
                if sequence <= spans[origin].trimmed.max(expired) || index.bytes > most_bytes {
                    index.remove(&mut batch.keys, origin, sequence, &value)?;
                }
            }
            // Readers must know of a gap before it appears on the disk.
            for (origin, span) in &mut self.index.lock().origins {
                span.trimmed = index.origins.get(origin).map_or(span.trimmed, |swept| swept.trimmed);
            }
            Ok(())
        })
    }

    /// Stores the subscriptions if they have changed.
    pub(crate) fn save(&self) -> Result<(), Error> {
        self.write(|_, _| Ok(()))
    }

    /// Up to `limit` events after `cursor`. Nodes' event logs (origins) in which the cursor has no position are
    /// skipped. `None` if `source` lacks them.
    pub(crate) fn read(&self, cursor: &Cursor, limit: usize, source: Source) -> Result<Option<ReadResult>, Error> {
        let mut found = Vec::new();
        for (origin, head) in self.heads().0 {
            let Some(after) = cursor.of(&origin).filter(|after| *after < head) else { continue };
            let mut count = 0;
            let is_read = self.visit(&origin, after, source, |StoredEvent { sequence, event, .. }| {
                found.push(LogEntry { origin: origin.clone(), sequence, event });
                count += 1;
                count < limit
            })?;
            if !is_read {
                return Ok(None);
            }
        }
        // Checked after reading, because a sweep may have run meanwhile.
        let mut gap = Cursor::default();
        for (origin, span) in &self.index.lock().origins {
            if cursor.of(origin).is_some_and(|after| after < span.trimmed) {
                gap.advance(origin, span.trimmed);
            }
        }
        if !gap.0.is_empty() {
            return Ok(Some(ReadResult::Gap(gap)));
        }
        found.sort_by_key(|entry| entry.sequence);
        found.truncate(limit);
        Ok(Some(ReadResult::Entries(found)))
    }

    /// Whether a node at position `heads` lacks anything, except of the origins in `skip`.
    pub(crate) fn is_ahead_of(&self, heads: &Cursor, skip: &[String]) -> bool {
        let index = self.index.lock();
        index.origins.iter().any(|(origin, span)| span.head > heads.of(origin).unwrap_or(0) && !skip.contains(origin))
    }

    /// The events that a node at position `heads` lacks, except those of the event logs (origins) in `skip`, up to
    /// about `bytes` in all. Also returns whether there are more. `None` if `source` lacks them.
    pub(crate) fn runs(
        &self,
        heads: &Cursor,
        skip: &[String],
        mut bytes: usize,
        source: Source,
    ) -> Result<Option<(Vec<ReplicationBatch>, bool)>, Error> {
        let mut runs = Vec::new();
        for (origin, head) in self.heads().0 {
            let after = heads.of(&origin).unwrap_or(0);
            if after >= head || skip.contains(&origin) || bytes == 0 {
                continue;
            }
            let trimmed = || self.index.lock().origins.get(&origin).map_or(0, |span| span.trimmed);
            let mut events = Vec::new();
            let is_read = self.visit(&origin, after.max(trimmed()), source, |stored| {
                events.push((stored.sequence, Arc::unwrap_or_clone(stored.event)));
                bytes = bytes.saturating_sub(stored.bytes);
                bytes > 0
            })?;
            if !is_read {
                return Ok(None);
            }
            runs.push(ReplicationBatch { trimmed: trimmed(), origin: origin.clone(), events });
        }
        Ok(Some((runs, bytes == 0)))
    }

    /// Passes an origin's events after a sequence number to `take`, until that returns `false`. Returns whether
    /// `source` has them.
    fn visit(
        &self,
        origin: &str,
        after: u64,
        source: Source,
        mut take: impl FnMut(StoredEvent) -> bool,
    ) -> Result<bool, Error> {
        if let Some(mut recent) = self.recent.lock().after(origin, after) {
            recent.all(|stored| take(stored.clone()));
            return Ok(true);
        }
        if source == Source::Memory {
            return Ok(false);
        }
        let db = self.db()?;
        for next in scan(&db, origin, after) {
            let (sequence, value) = next?;
            if !take(StoredEvent { sequence, event: Arc::new(serde_json::from_slice(&value)?), bytes: value.len() }) {
                break;
            }
        }
        Ok(true)
    }

    fn db(&self) -> Result<Arc<Database>, Error> {
        let mut db = self.db.lock();
        if let Some(db) = &*db {
            return Ok(Arc::clone(db));
        }
        let opened = Arc::new(self.storage.open()?);
        // A write that was reported as failed may have reached the disk, and its events are then visible already.
        if let Some(meta) = opened.get(DEFAULT_FAMILY, b"m", &uncached())? {
            *self.recent.lock() = RecentEvents::default();
            *self.index.lock() = serde_json::from_slice::<LogMetadata>(&meta)?.index;
        }
        Ok(Arc::clone(db.insert(opened)))
    }

    /// Applies a change atomically. It is synced before anybody can read it, so a crash never takes an event back.
    fn write(
        &self,
        change: impl FnOnce(&mut DerivedLogState, &mut LogChanges) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let mut written = self.written.lock();
        if self.db.lock().is_none() && self.storage.exists() {
            self.db()?;
        }
        let (mut index, mut batch) = (self.index.lock().clone(), LogChanges::default());
        change(&mut index, &mut batch)?;
        let subscriptions = self.subscriptions().clone();
        if index == written.index && subscriptions == written.subscriptions {
            return Ok(());
        }
        let meta = LogMetadata { format: FORMAT_VERSION, origin: self.origin.clone(), index, subscriptions };
        batch.keys.push(Change::Put(b"m".into(), serde_json::to_vec(&meta)?));
        self.db()?.write(DEFAULT_FAMILY, batch.keys, true).inspect_err(|_| *self.db.lock() = None)?;
        let mut recent = self.recent.lock();
        for (origin, previous, stored) in batch.added {
            recent.push(&origin, previous, stored);
        }
        // A reader must not pass the head that it sees.
        self.index.lock().clone_from(&meta.index);
        drop(recent);
        *written = meta;
        self.changed.send_replace(());
        Ok(())
    }
}

impl DerivedLogState {
    fn next(&self, origin: &str, now: Wall) -> u64 {
        (self.origins.get(origin).map_or(0, |span| span.head) + 1).max(now.0 * 1000)
    }

    fn add(&mut self, batch: &mut LogChanges, origin: &str, sequence: u64, event: Event) -> Result<(), Error> {
        let value = serde_json::to_vec(&event)?;
        let bytes = value.len();
        self.bytes += bytes as u64;
        let previous = std::mem::replace(&mut self.origins.entry(origin.to_owned()).or_default().head, sequence);
        batch.keys.push(Change::Put(event_key(origin, sequence), value));
        batch.keys.push(Change::Put(id_key(&event.id), Vec::new()));
        if let Some(kind @ (EventType::TrunkDown | EventType::TrunkUp)) = EventType::of_word(&event.kind) {
            let latest = self.trunks.entry(event.subject.clone()).or_default();
            *latest = (*latest).max((sequence, kind == EventType::TrunkDown));
        }
        batch.added.push((origin.to_owned(), previous, StoredEvent { sequence, event: Arc::new(event), bytes }));
        Ok(())
    }

    fn remove(&mut self, batch: &mut Vec<Change>, origin: &str, sequence: u64, value: &[u8]) -> Result<(), Error> {
        let event: Event = serde_json::from_slice(value)?;
        self.bytes = self.bytes.saturating_sub(value.len() as u64);
        let span = self.origins.entry(origin.to_owned()).or_default();
        (span.swept, span.trimmed) = (sequence, span.trimmed.max(sequence));
        batch.push(Change::Delete(event_key(origin, sequence)));
        batch.push(Change::Delete(id_key(&event.id)));
        if self.trunks.get(&event.subject) == Some(&(sequence, false)) {
            self.trunks.remove(&event.subject);
        }
        Ok(())
    }
}

/// The sequence numbers and values of an origin's events after `after`.
fn scan<'d>(
    db: &'d Database,
    origin: &str,
    after: u64,
) -> impl Iterator<Item = Result<(u64, Box<[u8]>), Error>> + use<'d> {
    let keys = event_key(origin, after.saturating_add(1))..event_key(origin, u64::MAX);
    let mut cursor = db.scan(DEFAULT_FAMILY, keys, uncached());
    std::iter::from_fn(move || {
        let found = cursor.advance().map_err(Error::from).transpose()?;
        Some(found.map(|(key, value)| (key.last_chunk().copied().map_or(0, u64::from_be_bytes), value.into())))
    })
}

fn event_key(origin: &str, sequence: u64) -> Vec<u8> {
    [b"e", origin.as_bytes(), &sequence.to_be_bytes()].concat()
}

fn id_key(id: &str) -> Vec<u8> {
    [b"i", id.as_bytes()].concat()
}
