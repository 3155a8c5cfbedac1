//! Recordings across the cluster: copies on a second node, and reading a recording from wherever its objects are.

use super::Control;
use super::local::parse;
use super::node_query::{NodeQuery, NodeReply};
use super::peers::{PeerReplies, Peers};
use crate::Recording;
use ::recordings::{Config, ObjectName, Store, StoredObject, Timeline};
use api::Problem;
use bytes::Bytes;
use placement::{Liveness, Member, NodeId};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use supervise::ServiceSpec;
use switch::{Components, RecordingPauseOutcome};

/// How many nodes are asked in turn to store a copy.
const RECORDING_COPY_ATTEMPTS: usize = 2;
/// The most objects of a recording that are listed from one node: three days of audio.
const MAX_LISTED_RECORDING_OBJECTS: usize = 100_000;
/// How long a request waits for the bucket's listing, and how long if the disks have the recording too.
const BUCKET_LISTING_TIMEOUT: Duration = Duration::from_secs(12);
const SHORT_BUCKET_LISTING_TIMEOUT: Duration = Duration::from_secs(3);

impl Control {
    /// Sets up this node's storage of recordings. The returned service uploads them.
    ///
    /// # Errors
    /// The invalid key of `[recording]`, and what is wrong with it.
    pub(super) fn open_recordings(
        &self,
        config: &Config,
        data_dir: &Path,
    ) -> Result<ServiceSpec, (&'static str, String)> {
        let store = Store::new(config, data_dir, self.copier())?;
        self.parts.calls.set_recording_storage(Arc::clone(&store));
        Ok(ServiceSpec::new("recordings", store, |store| Arc::clone(&store).maintain()))
    }

    pub(super) fn copier(&self) -> ::recordings::Replicator {
        let (parts, site) = (Arc::downgrade(&self.parts), self.local.site.clone());
        Box::new(move |object| {
            let (parts, site) = (parts.upgrade(), site.clone());
            Box::pin(async move { copy(parts?, &site, object).await })
        })
    }

    /// The nodes that have each object of a recording, this one first, and those that did not respond.
    pub(super) async fn holders(
        &self,
        call: &str,
    ) -> Result<(BTreeMap<ObjectName, Vec<NodeId>>, Vec<api::Missing>), Problem> {
        let question = |after, _| NodeQuery::RecordingNames { call: call.to_owned(), after };
        let read = |reply| if let NodeReply::RecordingNames(page) = reply { Some(page) } else { None };
        let PeerReplies { replies, missing } = self.gather(MAX_LISTED_RECORDING_OBJECTS, question, read).await?;
        let mut holders = BTreeMap::<ObjectName, Vec<NodeId>>::new();
        for (node, page) in replies {
            page.rows
                .iter()
                .filter_map(|name| ObjectName::parse(name))
                .for_each(|it| holders.entry(it).or_default().push(node));
        }
        Ok((holders, missing))
    }

    /// Lists a call's objects on all nodes and in the bucket.
    pub(super) async fn locate_recording(&self, call: &str) -> Result<Option<Recording>, Problem> {
        let (Some(id), Some(store)) = (parse(call), self.parts.calls.recording_storage()) else { return Ok(None) };
        let call = id.to_string();
        // The disks first, because objects move from there to the bucket.
        let (mut holders, mut missing) = self.holders(&call).await?;
        let is_on_disk = holders.keys().any(|name| matches!(name, ObjectName::Start(_)));
        let wait = if is_on_disk { SHORT_BUCKET_LISTING_TIMEOUT } else { BUCKET_LISTING_TIMEOUT };
        // A task of its own keeps its place among the store's threads after the timeout.
        let (lister, listed) = (Arc::clone(store), call.clone());
        let listing = tokio::time::timeout(wait, supervise::spawn(async move { lister.names_in_bucket(listed).await }));
        match listing.await.ok().and_then(Result::ok).unwrap_or_else(|| Err(io::ErrorKind::TimedOut.into())) {
            Ok(names) => names.into_iter().for_each(|name| _ = holders.entry(name).or_default()),
            Err(_) if is_on_disk => {
                missing.push(api::Missing { node: "bucket".to_owned(), site: String::new(), why: "down".to_owned() });
            }
            Err(error) => {
                let what = format!("the bucket of recordings cannot be read: {error}");
                return Err(Problem::new(503, what).hint("check [recording.s3]"));
            }
        }
        let Some(timeline) = Timeline::new(holders.keys().cloned()) else {
            return self.not_found(&call, self.numbered(missing)).map(|()| None);
        };
        if self.has_erased_party(&call).await? {
            return Ok(None);
        }
        let (parts, store) = (Arc::clone(&self.parts), Arc::clone(store));
        let names = holders.keys().cloned().collect();
        let fetch = Box::new(move |name: ObjectName| {
            let nodes = holders.get(&name).cloned().unwrap_or_default();
            Box::pin(fetch(Arc::clone(&parts), Arc::clone(&store), nodes, id.to_string(), name)) as _
        });
        Ok(Some(Recording { call, names, timeline, missing, fetch }))
    }

    /// Stores the mark of a deletion wherever a recording has objects.
    pub(super) async fn mark_recording(&self, call: String, name: ObjectName) -> Result<(), Problem> {
        let failure = |what: String| {
            Problem::new(503, format!("the recording is not deleted everywhere: {what}")).hint("try again")
        };
        let store = self.parts.calls.recording_storage().ok_or_else(|| failure("the node is starting".to_owned()))?;
        if schema::VersionGate::from(&self.parts.tables.cluster()).has("delete_recordings") {
            return Err(Problem::new(409, "a node of an older release cannot delete recordings")
                .hint("upgrade all nodes first"));
        }
        let nodes: BTreeSet<NodeId> = self.holders(&call).await?.0.into_values().flatten().collect();
        let mark = StoredObject { call: call.clone(), name: name.clone(), content: Bytes::new() };
        store.mark_in_bucket(mark.clone()).await.map_err(|error| failure(format!("bucket: {error}")))?;
        let question = NodeQuery::StoreRecording { call, name: name.to_string(), content: Bytes::new() };
        for node in nodes {
            let Some(member) = self.parts.cluster.replicated_state().member(node).cloned() else { continue };
            let is_stored = if node == self.parts.cluster.own_node_id() {
                store.put_here(mark.clone()).await.is_ok()
            } else {
                self.peers
                    .one(&member, &question, |reply| (reply == NodeReply::StoreRecording).then_some(()))
                    .await
                    .is_ok()
            };
            if !is_stored {
                return Err(failure(format!("node {} has not stored the deletion", member.name)));
            }
        }
        Ok(())
    }

    /// Pauses or resumes a recording on whichever node has the call.
    pub(super) async fn pause_anywhere(
        &self,
        call: String,
        paused: bool,
        account: Option<String>,
    ) -> Result<Option<RecordingPauseOutcome>, Problem> {
        let question = NodeQuery::PauseRecording { call: call.clone(), paused, account };
        let read = |reply| if let NodeReply::PauseRecording { outcome } = reply { Some(outcome) } else { None };
        if let Some(outcome) = read(self.local.answer(question.clone()).await).flatten() {
            return Ok(Some(outcome));
        }
        match self.peers.find(&question, read).await {
            Ok(outcome) => Ok(Some(outcome)),
            Err(silent) => self.not_found(&call, silent).map(|()| None),
        }
    }
}

/// Stores an object on another node, in another site if possible. All objects of a call prefer the same node.
async fn copy(parts: Arc<Components>, site: &str, StoredObject { call, name, content }: StoredObject) -> Option<bool> {
    let replicated = parts.cluster.replicated_state();
    let others =
        replicated.members().values().filter(|member| member.id != parts.cluster.own_node_id() && !member.witness);
    let mut others: Vec<Member> = others.cloned().collect();
    let first = parse(mailboxes::call_of(&call).unwrap_or(&call))?.call.checked_rem(others.len() as u64)?;
    others.rotate_left(first as usize);
    others.sort_by_key(|member| {
        (member.liveness == Liveness::Fenced, member.liveness == Liveness::Draining, *member.site == *site)
    });
    let question = NodeQuery::StoreRecording { call, name: name.to_string(), content };
    let peers = Peers::new(parts);
    for member in others.iter().take(RECORDING_COPY_ATTEMPTS) {
        if peers.one(member, &question, |reply| (reply == NodeReply::StoreRecording).then_some(())).await.is_ok() {
            return Some(true);
        }
    }
    Some(false)
}

/// Reads an object from one of the nodes that have listed it, or else from the bucket.
pub(super) async fn fetch(
    parts: Arc<Components>,
    store: Arc<Store>,
    nodes: Vec<NodeId>,
    call: String,
    name: ObjectName,
) -> io::Result<Bytes> {
    let question = NodeQuery::ReadRecording { call: call.clone(), name: name.to_string() };
    let read = |reply| if let NodeReply::ReadRecording { content } = reply { Some(content) } else { None };
    for node in nodes {
        let member =
            parts.cluster.replicated_state().member(node).cloned().filter(|_| node != parts.cluster.own_node_id());
        let content = match member {
            Some(member) => Peers::new(Arc::clone(&parts)).one(&member, &question, read).await.ok(),
            None => store.get_here(call.clone(), name.clone()).await.ok(),
        };
        if let Some(content) = content {
            return Ok(content);
        }
    }
    let result = store.get_from_bucket(call.clone(), name.clone()).await;
    result.inspect_err(
        |error| tracing::warn!(call, %name, %error, "recording: failed to read audio; ending the download"),
    )
}
