//! Voicemail across the cluster. `docs/internals/copies.md` has the design.

mod requests;
mod sweep;

use super::Control;
use super::recordings::fetch;
use ::recordings::{Config, ObjectName, Store, StoredObject, voice};
use api::Problem;
use futures_util::future::{join_all, try_join_all};
use mailboxes::{Message, Operation, RecordingDestination};
use placement::NodeId;
use primitives::clock::{DAY_MS, Wall};
use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use supervise::{ServiceSpec, until_tick};

/// How many objects of a recording are read or written at the same time.
const VOICEMAIL_OBJECT_IO_CONCURRENCY: usize = 8;
/// The most new objects that wait to be noted for the sweep.
const MAX_QUEUED_VOICEMAIL_OBJECTS: usize = 4096;
/// How often erasures are looked for, and how far the time moves between two passes of retention.
const VOICEMAIL_ERASURE_CHECK_INTERVAL: Duration = Duration::from_secs(10);
const VOICEMAIL_EXPIRY_INTERVAL_MS: u64 = 600_000;

/// The nodes that have each object of a recording.
type NodesByRecordingObject = BTreeMap<ObjectName, Vec<NodeId>>;

/// Opens this node's storage of voicemail, and returns the services that use it.
pub(super) fn services(control: &Arc<Control>, config: &Config, data_dir: &Path) -> [ServiceSpec; 2] {
    let (sender, arrivals) = tokio::sync::mpsc::channel(MAX_QUEUED_VOICEMAIL_OBJECTS);
    control
        .parts
        .calls
        .voicemail()
        .store
        .get_or_init(|| Store::of_voicemail(config, data_dir, control.copier(), sender));
    [
        ServiceSpec::new("voicemail", Arc::clone(control), |control| async move { requests::serve(&control).await }),
        ServiceSpec::new("voicemail_sweep", (Arc::clone(control), arrivals), |mut state| async move {
            let (control, arrivals) = &mut *state;
            sweep::run(control, arrivals).await;
        }),
    ]
}

fn unavailable(error: impl std::fmt::Display) -> Problem {
    Problem::new(503, format!("the voicemail is unavailable: {error}")).hint("try again later")
}

fn envelope_object(id: &str, envelope: &RecordingDestination) -> StoredObject {
    let content = serde_json::to_vec(envelope).expect("it has no maps").into();
    StoredObject { call: id.to_owned(), name: ObjectName::Envelope, content }
}

impl Control {
    pub(super) fn voicemail_store(&self) -> &Arc<Store> {
        self.parts.calls.voicemail().store.get().expect("it is opened before any service starts")
    }

    async fn fetch_objects(&self, id: &str, holders: NodesByRecordingObject) -> Result<Vec<StoredObject>, Problem> {
        let read = |(name, nodes): (ObjectName, Vec<NodeId>)| async move {
            let (parts, store) = (Arc::clone(&self.parts), Arc::clone(self.voicemail_store()));
            let content = fetch(parts, store, nodes, id.to_owned(), name.clone()).await;
            content.map(|content| StoredObject { call: id.to_owned(), name, content })
        };
        let (mut objects, mut wanted) = (Vec::new(), Vec::from_iter(holders));
        while !wanted.is_empty() {
            let reads: Vec<_> = wanted.drain(..wanted.len().min(VOICEMAIL_OBJECT_IO_CONCURRENCY)).map(read).collect();
            objects.extend(try_join_all(reads).await.map_err(unavailable)?);
        }
        Ok(objects)
    }

    /// Stores objects here and on another node. Fails if one is stored nowhere.
    async fn put_objects(&self, objects: Vec<StoredObject>) -> io::Result<()> {
        for chunk in objects.chunks(VOICEMAIL_OBJECT_IO_CONCURRENCY) {
            let writes: Vec<_> = chunk.iter().map(|object| self.voicemail_store().put(object.clone())).collect();
            if join_all(writes).await.contains(&false) {
                return Err(io::Error::other("a voicemail cannot be stored; see the node's log"));
            }
        }
        Ok(())
    }

    pub(super) async fn store_voicemail(
        &self,
        id: &str,
        envelope: &RecordingDestination,
        mut audio: Vec<StoredObject>,
    ) -> io::Result<()> {
        audio.insert(0, envelope_object(id, envelope));
        self.put_objects(audio).await
    }

    /// Reads the audio of a message. A part of it is returned only if no node can have the rest.
    pub(super) async fn read_voicemail(&self, message: &Message) -> Result<Vec<StoredObject>, Problem> {
        let (mut holders, missing) = self.holders(&message.id).await?;
        holders.remove(&ObjectName::Envelope);
        if holders.is_empty() || (voice::duration_ms(holders.keys()) < message.duration_ms && !missing.is_empty()) {
            return Err(unavailable("no running node has its audio"));
        }
        self.fetch_objects(&message.id, holders).await
    }

    pub(super) async fn voicemail_wav(&self, message: &Message) -> Result<Vec<u8>, Problem> {
        let objects = self.read_voicemail(message).await?;
        Ok(supervise::blocking(move || voice::wav(&voice::join(&objects))).await)
    }

    /// Reads an envelope from one of its holders; `None` if it has none.
    async fn fetch_envelope(
        &self,
        id: &str,
        holders: &NodesByRecordingObject,
    ) -> Result<Option<RecordingDestination>, Problem> {
        let Some(nodes) = holders.get(&ObjectName::Envelope).cloned() else { return Ok(None) };
        let objects = self.fetch_objects(id, NodesByRecordingObject::from([(ObjectName::Envelope, nodes)])).await?;
        serde_json::from_slice(&objects[0].content).map_err(unavailable)
    }

    /// Gives every object a second copy, unless no other node runs.
    async fn replicate_voicemail(&self, id: &str, mut holders: NodesByRecordingObject) -> Result<(), Problem> {
        let (cluster, members) = (&self.parts.cluster, self.parts.cluster.replicated_state());
        let has_peer = members
            .members()
            .values()
            .any(|it| it.id != cluster.own_node_id() && !it.witness && !cluster.is_dead(it.id));
        holders.retain(|_, nodes| has_peer && nodes.len() < 2);
        if holders.is_empty() {
            return Ok(());
        }
        let objects = self.fetch_objects(id, holders).await?;
        self.put_objects(objects).await.map_err(unavailable)?;
        let is_replicated = self.holders(id).await?.0.values().all(|nodes| nodes.len() >= 2);
        if is_replicated { Ok(()) } else { Err(unavailable("it has no second copy yet")) }
    }

    /// Puts a recording into its mailbox, which announces it by MWI and mail.
    async fn deliver_voicemail(
        &self,
        id: &str,
        envelope: &RecordingDestination,
        duration_ms: u32,
    ) -> Result<(), Problem> {
        let RecordingDestination { user, since, received, caller, .. } = envelope.clone();
        let message = Message { id: id.to_owned(), received, caller, duration_ms, is_heard: false };
        Ok(self.parts.tables.change_mailbox(&user, since, Operation::Deliver(envelope.clone(), message)).await?)
    }

    /// Returns a test of whether a user's message has expired by the cluster's time, or is from an erased number.
    pub(super) fn voicemail_expiry(&self) -> impl Fn(&str, &Message) -> bool + Send + use<> {
        let (view, redaction) = (self.parts.tables.view(), self.local.history.redaction());
        let now = self.local.policy.clock.for_deletion();
        move |user, message| {
            let settings = view.user(user).and_then(|user| user.voicemail.as_deref());
            let days = settings.map_or(schema::Voicemail::MAX_DAYS, |it| it.keep_days);
            now.0.saturating_sub(message.received.0) >= u64::from(days) * DAY_MS
                || redaction.is_mentioned(&message.caller, message.received)
        }
    }

    /// Deletes such messages while this node leads, and therefore has the current settings. It never returns.
    pub(super) async fn expire_voicemail(&self) {
        let mut done = None;
        loop {
            tokio::time::sleep(until_tick(VOICEMAIL_ERASURE_CHECK_INTERVAL)).await;
            let (Wall(now), leads) =
                (self.local.policy.clock.for_deletion(), self.parts.tables.leadership().borrow().me);
            let state = Some((now / VOICEMAIL_EXPIRY_INTERVAL_MS, self.local.history.redaction().checksum()));
            if leads && state != done && self.delete_expired_voicemail().await.is_ok() {
                done = state;
            }
        }
    }

    async fn delete_expired_voicemail(&self) -> Result<(), raft_store::TableStoreError> {
        let (tables, is_expired) = (&self.parts.tables, self.voicemail_expiry());
        let users = Vec::from_iter(tables.voicemail().mailboxes.keys().cloned());
        for user in users {
            let mailbox = tables.mailbox(&user).unwrap_or_default();
            let ids: Vec<_> =
                mailbox.messages.iter().filter(|it| is_expired(&user, it)).map(|it| it.id.clone()).collect();
            if !ids.is_empty() {
                tables.change_mailbox(&user, mailbox.since, Operation::Delete(ids)).await?;
            }
            tokio::task::yield_now().await;
        }
        Ok(())
    }
}
