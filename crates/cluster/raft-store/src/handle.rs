//! The public handle to the tables.

mod cluster;
pub(crate) mod resolution;
mod side;
mod undo;

use crate::Authorship;
use crate::Revision;
use crate::actor::Tables;
use crate::blocking::blocking;
use crate::history::RevisionInfo;
use crate::leader_op::LeaderOp;
use crate::outcome::{RequestOutcome, RequestResult};
use crate::plan::{change_of, lines};
use crate::proposal::{DocumentApplyOptions, DocumentApplyOutcome, Proposal};
use crate::replica::Replica;
use crate::shared::{CUSTOMER_CHANGE_QUEUE_CAPACITY, SharedState};
use crate::store::KeyValueEngine;
use crate::{EditReply, EditRequest, IdempotencyKey};
use crate::{Options, TableStoreError, Transport, client, identity, limits, lost_updates};
use arc_swap::Guard;
use futures_util::future::BoxFuture;
use placement::Cluster;
use ractor::{Actor, ActorCell};
use routing::View;
use schema::resource::EditErrorCode;
use schema::{Document, Row, VersionGate};
use side_state::SideHandle;
use std::sync::{Arc, Weak};
use std::time::Duration;
use supervise::ConcurrencyPermit;

/// Timeout for this node to catch up with a revision that the leader has, and for a customer's turn in the queue.
const CATCH_UP_AND_QUEUE_TIMEOUT: Duration = Duration::from_secs(5);

/// The first protocol version that supports edits and idempotency keys.
const EDITS_PROTOCOL: u32 = 9;

/// A handle for reading the published view of the tables and proposing changes. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Handle {
    pub(crate) shared: Arc<SharedState>,
    side: SideHandle,
    member_listeners: Arc<arc_swap::ArcSwap<Vec<placement::MemberListeners>>>,
}

impl Tables {
    /// Opens the directory, reads every row and builds the first in-memory view of the tables. Blocks: a million
    /// prefixes take a few seconds.
    ///
    /// # Errors
    /// Fails if the directory is in use, foreign, written by a newer version, damaged or inaccessible.
    pub fn open(options: &Options, transport: Arc<dyn Transport>) -> Result<(Self, Handle), TableStoreError> {
        let engine = Arc::new(KeyValueEngine::open_with(&options.storage, options.keys.clone(), options.batch_bytes)?);
        let replica = Arc::new(Replica::open(Arc::clone(&engine), options)?);
        let has_password =
            |trunk: &Arc<schema::Trunk>| trunk.egress.as_ref().is_some_and(|to| to.credentials().is_some());
        if engine.blocks() && options.keys.current().is_none() && replica.publisher.view().trunks().any(has_password) {
            tracing::warn!("tables: carrier passwords are stored unencrypted; set `key_file` in [node] of node.toml");
        }
        let shared = SharedState::new(options, replica, transport, identity::read(&engine)?);
        Ok((
            Self::new(shared.clone()),
            Handle { side: SideHandle::new(shared.clone()), shared, member_listeners: Arc::default() },
        ))
    }

    /// Runs [`Tables::open`] on a blocking thread, or inline for in-memory storage.
    ///
    /// # Errors
    /// As [`Tables::open`].
    pub async fn open_apart(
        options: Options,
        transport: Arc<dyn Transport>,
    ) -> Result<(Self, Handle), TableStoreError> {
        if !options.storage.blocks() {
            return Self::open(&options, transport);
        }
        let opened = tokio::task::spawn_blocking(move || Self::open(&options, transport)).await;
        opened.map_err(|stopped| TableStoreError::Fault(stopped.to_string()))?
    }
}

impl Handle {
    /// The SIP listeners of the members that carry calls, against which a change of the tables is checked.
    #[must_use]
    pub fn member_listeners(&self) -> Arc<Vec<placement::MemberListeners>> {
        self.member_listeners.load_full()
    }

    /// Stores what the members have last reported.
    pub fn set_member_listeners(&self, members: Vec<placement::MemberListeners>) {
        self.member_listeners.store(Arc::new(members));
    }

    /// Runs [`Tables::open`] on a thread that may block. No change can be proposed before [`Handle::spawn`].
    ///
    /// # Errors
    /// As [`Tables::open`].
    pub async fn open(options: Options, transport: Arc<dyn Transport>) -> Result<Self, TableStoreError> {
        Tables::open_apart(options, transport).await.map(|(_, handle)| handle)
    }

    /// Starts the actor that handles proposed changes under `supervisor`, or restarts it after a failure.
    ///
    /// # Errors
    /// [`TableStoreError::Stopped`] if the supervisor is shutting down.
    pub fn spawn(&self, supervisor: ActorCell) -> BoxFuture<'_, Result<ActorCell, TableStoreError>> {
        Box::pin(async move {
            let service = Tables::new(self.shared.clone());
            let (actor, _) =
                Actor::spawn_linked(None, service, (), supervisor).await.map_err(|_| TableStoreError::Stopped)?;
            Ok(actor.get_cell())
        })
    }

    /// Sets the IP addresses of this node's SIP listeners, which no customer may list as its own.
    pub fn set_listeners(&self, addresses: Vec<std::net::IpAddr>) {
        *self.shared.core.replica.listeners.write() = addresses;
    }

    /// The current view: an immutable in-memory snapshot of the tables. Never waits.
    #[must_use]
    pub fn view(&self) -> Arc<View> {
        self.shared.core.replica.publisher.view()
    }

    /// Borrows the current view of the tables without reference counting, which is cheaper for call processing. Do not
    /// hold it across an await.
    #[must_use]
    #[inline]
    pub fn load(&self) -> Guard<Arc<View>> {
        self.shared.core.replica.publisher.guard()
    }

    /// Returns a weak reference to the current in-memory view of the tables, which a call keeps during setup. It stays
    /// valid for up to 16 further changes of the tables, after which the holder must use the latest view.
    #[must_use]
    pub fn pin(&self) -> Weak<View> {
        Arc::downgrade(&self.load())
    }

    /// This node's keys, for writing and reading backups.
    #[must_use]
    pub fn keys(&self) -> &crate::Keyring {
        self.shared.core.replica.engine.keys()
    }

    /// The current revision.
    #[must_use]
    pub fn revision(&self) -> Revision {
        self.load().revision
    }

    /// The retained revisions, oldest first.
    #[must_use]
    pub fn history(&self) -> Vec<RevisionInfo> {
        self.shared.core.replica.publisher.history()
    }

    /// The current tables as TOML. Takes a second for a million rows, so do not use it while processing calls.
    #[must_use]
    pub fn export(&self) -> String {
        self.view().tables().to_toml()
    }

    /// Commits a change as one revision, from any node. On return, the change is durable on a quorum and
    /// [`Handle::view`] reflects it. A no-op change creates no revision.
    ///
    /// # Errors
    /// [`TableStoreError::Refused`] with every reason, [`TableStoreError::Moved`], [`TableStoreError::Busy`]: nothing
    /// has changed. [`TableStoreError::Write`], [`TableStoreError::NoQuorum`]: the outcome is unknown; the change may
    /// still be applied, at most once.
    pub async fn propose(&self, proposal: Proposal) -> Result<Revision, TableStoreError> {
        self.propose_rebased(proposal, None).await
    }

    /// Like [`Handle::propose`]. With `rebase`, other rows may have changed since the expected revision.
    ///
    /// # Errors
    /// As [`Handle::propose`].
    pub async fn propose_rebased(
        &self,
        proposal: Proposal,
        rebase: Option<crate::ImportRebaseConditions>,
    ) -> Result<Revision, TableStoreError> {
        let Proposal { change, by, expect } = proposal;
        may_write(&self.cluster(), &change.put, None)?;
        self.ask(LeaderOp::Propose { change, by, expect, rebase }).await?.applied().map(|applied| applied.revision)
    }

    /// Edits single rows as one revision, or reports the result in a dry run. Repeating a request with its `key`, on
    /// any node, returns the first result.
    ///
    /// # Errors
    /// [`TableStoreError::Edit`] with the reasons, [`TableStoreError::Older`] during an upgrade, or as
    /// [`Handle::propose`].
    pub async fn edit(&self, request: EditRequest, key: Option<IdempotencyKey>) -> Result<EditReply, TableStoreError> {
        all_know_edits(&self.cluster())?;
        let key = key.filter(|_| !request.dry_run);
        let ask = LeaderOp::Edit(request);
        let place = match ask.customer() {
            None => self.place()?,
            account => tokio::time::timeout(CATCH_UP_AND_QUEUE_TIMEOUT, self.shared.queue.acquire(account))
                .await
                .map_err(|_| self.shared.refuse())?,
        };
        client::ask_as(&self.shared, key, ask, Some(place)).await?.edited()
    }

    /// Applies a document as one revision, or reports the diff in a dry run.
    ///
    /// # Errors
    /// As [`Handle::propose`].
    pub async fn apply(
        &self,
        document: Document,
        apply: DocumentApplyOptions,
    ) -> Result<DocumentApplyOutcome, TableStoreError> {
        self.apply_once(document, apply, None).await
    }

    /// Like [`Handle::apply`]. Repeating a request with its `key`, on any node, returns the first result.
    ///
    /// # Errors
    /// As [`Handle::edit`].
    pub async fn apply_once(
        &self,
        document: Document,
        apply: DocumentApplyOptions,
        key: Option<IdempotencyKey>,
    ) -> Result<DocumentApplyOutcome, TableStoreError> {
        key.map_or(Ok(()), |_| all_know_edits(&self.cluster()))?;
        let DocumentApplyOptions { prune, dry_run, by, expect, since } = apply;
        let (mut document, since, replica) = (document, Arc::new(since), &self.shared.core.replica);
        let mut was_overtaken = false;
        loop {
            // Report a full queue before doing any work.
            let place = (!dry_run).then(|| self.place()).transpose()?;
            let (cluster, view) = (self.cluster(), self.view());
            let (seen, digests, history) = (view.revision, Arc::clone(&since), Arc::clone(replica));
            let look = move || {
                may_write(&cluster, document.rows(), Some(&document))?;
                let mut rows = None;
                if !digests.is_empty() {
                    let change = change_of(view.tables(), &document, prune)?;
                    lost_updates::check(&history, &view, &change, &digests)?;
                    rows = was_overtaken.then(|| (lines(&change, view.tables()), change));
                }
                let would = dry_run.then(|| would_apply(&view, &document, prune, expect)).transpose()?;
                Ok((document, would, rows))
            };
            let (looked_at, would, rows) = blocking(replica, look).await?;
            if let Some(would) = would {
                return Ok(would);
            }
            if since.is_empty() {
                let ask = LeaderOp::Apply { document: looked_at, prune, by, expect };
                return client::ask_as(&self.shared, key, ask, place).await?.applied();
            }
            // The change must apply to the revision that was checked. A stream of customers' changes would overtake
            // every such attempt, so a further one requires only that its own rows are unchanged.
            let (by, at) = (by.clone(), expect.or(Some(seen)));
            let (ask, diff) = match rows {
                Some((diff, change)) => (
                    LeaderOp::Propose {
                        change,
                        by,
                        expect: at,
                        rebase: Some(crate::ImportRebaseConditions::default()),
                    },
                    Some(diff),
                ),
                None => (LeaderOp::Apply { document: looked_at.clone(), prune, by, expect: at }, None),
            };
            let newer = match client::ask_as(&self.shared, key, ask, place).await.and_then(RequestOutcome::applied) {
                Err(TableStoreError::Moved { found, .. }) if expect.is_none() => found,
                Err(TableStoreError::Edit(refusals))
                    if refusals.iter().any(|refusal| refusal.code == EditErrorCode::Stale) =>
                {
                    seen + 1
                }
                Err(error) => return Err(error),
                Ok(DocumentApplyOutcome { revision, lines }) => {
                    return Ok(DocumentApplyOutcome { revision, lines: diff.unwrap_or(lines) });
                }
            };
            (document, was_overtaken) = (looked_at, true);
            self.reach(newer).await?;
        }
    }

    /// The digest of the tables at a past revision, as used by [`DocumentApplyOptions::since`].
    #[must_use]
    pub fn digest(&self, revision: Revision) -> Option<u64> {
        if revision == 0 {
            return Some(0);
        }
        self.history().iter().rev().find(|info| info.revision == revision).and_then(|info| info.digest)
    }

    /// Whether the tables had this digest at any revision that is still in the history.
    #[must_use]
    pub fn knows(&self, digest: u64) -> bool {
        lost_updates::revision_of(&self.history(), digest).is_some()
    }

    /// Restores revision `to` as a new revision, or reports the diff in a dry run.
    ///
    /// # Errors
    /// [`TableStoreError::NoRevision`], or as [`Handle::propose`].
    pub async fn rollback(
        &self,
        to: Revision,
        by: Authorship,
        dry_run: bool,
    ) -> Result<DocumentApplyOutcome, TableStoreError> {
        self.rollback_from(None, to, by, dry_run).await
    }

    /// [`Handle::rollback`], but only if the tables are still at revision `expect`, so that concurrent changes are not
    /// lost unnoticed.
    ///
    /// # Errors
    /// As [`Handle::rollback`], and [`TableStoreError::Moved`].
    pub async fn rollback_from(
        &self,
        expect: Option<Revision>,
        to: Revision,
        by: Authorship,
        dry_run: bool,
    ) -> Result<DocumentApplyOutcome, TableStoreError> {
        if let Some(expected) = expect
            && dry_run
            && expected != self.revision()
        {
            return Err(TableStoreError::Moved { expected, found: self.revision() });
        }
        if dry_run {
            let (view, replica) = (self.view(), Arc::clone(&self.shared.core.replica));
            let job = move || {
                let target = replica.tables_at(view.tables(), view.revision, to)?;
                let lines = view.tables().diff(&target).lines(view.tables());
                Ok(DocumentApplyOutcome { revision: view.revision, lines })
            };
            return blocking(&self.shared.core.replica, job).await;
        }
        self.ask(LeaderOp::Rollback { to, by, expect }).await?.applied()
    }

    /// The rows that a revision in the history added or changed. Blocks.
    ///
    /// # Errors
    /// The history cannot be read.
    pub fn written(&self, revision: Revision) -> Result<Vec<schema::Row>, TableStoreError> {
        self.shared.core.replica.written(revision)
    }

    /// The diff of a revision, one line per row.
    ///
    /// # Errors
    /// [`TableStoreError::NoRevision`], or the history cannot be read.
    pub async fn show(&self, revision: Revision) -> Result<Vec<String>, TableStoreError> {
        let replica = Arc::clone(&self.shared.core.replica);
        blocking(&self.shared.core.replica, move || replica.show(revision)).await
    }

    /// Like [`Handle::show`], on the calling thread. Blocks.
    ///
    /// # Errors
    /// As [`Handle::show`].
    pub fn read_diff(&self, revision: Revision) -> Result<Vec<String>, TableStoreError> {
        self.shared.core.replica.show(revision)
    }

    /// The latest revisions with their diffs, latest first, for as long as they have at most `rows` rows together. This
    /// goes back through the history once, while each call of [`Handle::show`] starts again from the present.
    ///
    /// # Errors
    /// The history cannot be read.
    pub async fn recent_diffs(&self, rows: u64) -> Result<Vec<(RevisionInfo, Vec<String>)>, TableStoreError> {
        let replica = Arc::clone(&self.shared.core.replica);
        blocking(&self.shared.core.replica, move || replica.recent_diffs(rows)).await
    }

    /// The changes that were proposed on this node and are not finished.
    #[must_use]
    pub fn queued(&self) -> usize {
        (self.shared.options.queue + CUSTOMER_CHANGE_QUEUE_CAPACITY).saturating_sub(self.shared.queue.free())
    }

    /// Whether rows of an import or another large change are being replicated.
    #[must_use]
    pub fn has_open_import(&self) -> bool {
        !self.shared.core.replica.summary().imports.is_empty()
    }

    /// Reserves a slot in this node's queue of proposed changes, and sends the request to the leader.
    async fn ask(&self, ask: LeaderOp) -> RequestResult {
        let place = self.place()?;
        client::ask(&self.shared, ask, Some(place)).await
    }

    /// Waits until this node has applied `revision`. Retrying a change before that would base it on stale tables again.
    async fn reach(&self, revision: Revision) -> Result<(), TableStoreError> {
        let mut applied = self.shared.core.replica.applied.subscribe();
        let reached = applied.wait_for(|_| self.revision() >= revision);
        let in_time = tokio::time::timeout(CATCH_UP_AND_QUEUE_TIMEOUT, reached).await.is_ok();
        if in_time { Ok(()) } else { Err(TableStoreError::Behind) }
    }

    /// Reserves a slot in this node's queue of proposed changes.
    fn place(&self) -> Result<ConcurrencyPermit, TableStoreError> {
        if self.shared.actor.load().is_none() {
            return Err(TableStoreError::Stopped);
        }
        self.shared.queue.try_acquire(None).ok_or_else(|| self.shared.refuse())
    }
}

/// Rejects rows that are too long, or that use a feature which some member's release does not support. The Raft leader
/// checks this too, but a leader on an older release would not, and only this node knows the rows' files and lines for
/// the error message.
fn may_write<'r>(
    cluster: &Cluster,
    rows: impl IntoIterator<Item = &'r Row>,
    document: Option<&Document>,
) -> Result<(), TableStoreError> {
    let rows: Vec<&Row> = rows.into_iter().collect();
    limits::check_rows(rows.iter().copied(), document)?;
    VersionGate::from(cluster).check(rows, document).map_err(TableStoreError::Refused)
}

fn would_apply(
    view: &View,
    document: &Document,
    prune: bool,
    expect: Option<Revision>,
) -> Result<DocumentApplyOutcome, TableStoreError> {
    if let Some(expected) = expect
        && expected != view.revision
    {
        return Err(TableStoreError::Moved { expected, found: view.revision });
    }
    let lines = change_of(view.tables(), document, prune)?.lines(view.tables());
    Ok(DocumentApplyOutcome { revision: view.revision, lines })
}

/// Returns an error while any member runs a release without support for edits of single rows. Such a member could not
/// execute an edit if it became leader, and would discard idempotency keys too early.
fn all_know_edits(cluster: &Cluster) -> Result<(), TableStoreError> {
    side_state::all_support(cluster, EDITS_PROTOCOL, "single rows and idempotency keys cannot be written")
}
