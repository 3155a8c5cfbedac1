//! CDR storage: exactly one final row per call, despite any crash. This crate does not depend on SIP or call actors: it
//! receives rows, and queries other nodes through [`ClusterAccess`].
//!
//! A row is in the [log] before the message it accounts for is sent. A thread writes it at once, which survives a
//! process crash, and it is synced in groups every [`DISK_SYNC_INTERVAL`], which survives a machine crash. Another node
//! holds a replica ([`replication`]), which survives disk loss; a row is exported only once it is replicated or the
//! wait has timed out. The CSV export is the log's first [reader](outbox::reader), and its cursor passes a row when the
//! file containing it is closed, synced and renamed.

mod audio_columns;
mod backlog;
mod charge_terms;
mod cluster;
mod consumer;
mod csv_cell;
mod csv_file;
mod csv_row;
mod error;
pub mod export;
mod feed;
mod finished_row;
mod folder;
mod log;
pub mod mirror;
mod observations;
mod op;
mod other_charges;
mod outbox;
mod posting;
pub mod read;
mod recent_rows;
mod rejected;
mod removed_nodes;
mod replica_restore;
mod replication;
mod row_charges;
mod stall;
#[cfg(test)]
mod tests;
mod wire;

use call_record::CdrOperation;
pub use cluster::{ClusterAccess, Peer, PeerResponseFuture, TakeoverClaims};
pub use consumer::EventConsumer;
pub use csv_cell::csv_cell;
pub use csv_file::COLUMNS;
pub use error::Error;
pub use feed::{SinkFeedHandle, SinkFeedOptions};
pub use folder::MemoryFolder;
use outbox::Outbox;
use outbox::files::ExportThrottle;
pub use outbox::ledger_reader::ChargeFn;
pub use outbox::owner::number_of as outbox_id;
pub use outbox::sinks::EMBEDDED_STORE_SINK_NAME;
use posting::PostingProgress;
pub use posting::{CreditReportFuture, Ledger, PostingFuture, RestoreChargedUntilByNode};
use primitives::clock::Instant;
use ractor::{Actor, ActorProcessingErr, ActorRef};
pub use rejected::{RejectedRowsFile, SinkSendOutcome};
pub use row_charges::{bundle_of, charge_calculator, posted_amount};
use std::path::PathBuf;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Weak};
use std::time::Duration;
use supervise::ActorHandle;

/// The interval at which the CDR log is synced to disk. Entries written since the last sync are lost in a power
/// failure.
const DISK_SYNC_INTERVAL: Duration = supervise::BATCH_TICK;
/// The default CSV export interval; `node.toml` can override it.
pub const DEFAULT_EXPORT_INTERVAL: Duration = Duration::from_secs(5);
/// How long CSV export pauses when this node is about to be removed.
const NODE_REMOVAL_EXPORT_PAUSE: Duration = Duration::from_secs(10);
/// How long a node that is about to be removed waits for its CDR replica to catch up.
const REPLICA_CATCH_UP_TIMEOUT: Duration = Duration::from_secs(3);
/// The polling interval while waiting for the last rows to be replicated.
const REPLICA_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// CDR storage settings.
#[derive(Clone, Debug)]
pub struct Options {
    /// The node's data directory. `<data_dir>/outbox` holds the CDR log and `<data_dir>/cdr` the CSV files.
    pub data_dir: PathBuf,
    /// The value of the CDRs' `node` column.
    pub node: String,
    /// The value of the CDRs' `site` column.
    pub site: String,
    /// Standalone node: no other node can have taken over an earlier process's calls.
    pub is_standalone: bool,
    /// The CSV export interval.
    pub file_every: Duration,
    /// In-memory storage for the log instead of a directory, for simulations.
    pub memory: Option<MemoryFolder>,
}

/// The handle through which calls write CDRs.
#[derive(Clone)]
pub struct Handle {
    outbox: Arc<Outbox>,
    file_every: Duration,
    mailbox: ActorHandle<CdrActorMessage>,
    /// Whether a removed node's CDRs are being taken over.
    is_inheriting: Arc<AtomicBool>,
    /// The state of merging this node's observations.
    merger: Arc<observations::ObservationMerger>,
    /// How far the charges of this node's CDRs have been posted to the account balances.
    posting: Arc<tokio::sync::Mutex<PostingProgress>>,
    /// The sinks that are being fed.
    feeds: Arc<parking_lot::Mutex<Vec<Weak<feed::SinkFeedProgress>>>>,
}

impl Handle {
    /// Opens this node's CDR store. Calls that were active when an earlier process died get their final CDR
    /// (`ended_by = switch`), unless another node took them over. A standalone node writes these CDRs immediately; a
    /// cluster node first queries the others, see [`Handle::start_merging_orphans`].
    ///
    /// # Errors
    /// [`Error::Storage`] if the directory cannot be opened.
    pub fn open(options: Options) -> Result<Self, Error> {
        let alone = options.is_standalone;
        let file_every = options.file_every;
        let outbox = Arc::new(Outbox::open(options)?);
        outbox.forget_expired_takeovers(supervise::now().wall)?;
        let orphans = outbox.lock_state().load_orphans_and_set_end_times()?;
        if alone {
            outbox.close_orphans()?;
        }
        // Write the first heartbeat before any CDR.
        outbox.sync_with_heartbeat()?;
        if orphans > 0 {
            tracing::warn!(
                orphans,
                "cdr: calls were active when the process died; closing their CDRs unless another node took them over"
            );
        }
        Ok(Self {
            outbox,
            file_every,
            mailbox: ActorHandle::default(),
            is_inheriting: Arc::default(),
            merger: Arc::default(),
            posting: Arc::default(),
            feeds: Arc::default(),
        })
    }

    /// Stores a CDR without waiting for a slow disk. Otherwise, an answer or an end time survives a process crash once
    /// this returns, and anything else a millisecond later. While the disk stalls or fails, the CDR is buffered, and
    /// [`Handle::can_store_new_call`] turns false.
    ///
    /// # Errors
    /// [`Error::Storage`] if the buffer is full; the CDR is lost.
    pub fn store_cdr(&self, record: &CdrOperation) -> Result<(), Error> {
        match record {
            CdrOperation::Open(row) => self.outbox.put_open_row(row)?,
            CdrOperation::Revise(row) if row.reason.is_empty() => self.outbox.put_open_row(row)?,
            CdrOperation::End(row) | CdrOperation::Revise(row) => self.outbox.store_provisional_end_time(row)?,
            CdrOperation::Close(row) => return self.outbox.put_closed_row(row),
        }
        self.outbox.writer.wait_briefly_for_write();
        Ok(())
    }

    /// Stores a finished CDR row without releasing it for export, because another node may write the same row. The row
    /// stays provisional until [`Handle::store_cdr`] stores it again or this node gives up the call.
    ///
    /// # Errors
    /// As [`Handle::store_cdr`].
    pub fn store_provisional_row(&self, row: &call_record::CdrRow) -> Result<(), Error> {
        self.outbox.store_provisional_row(row)
    }

    /// Gives up a call that another node may have taken over. The call's provisional CDR rows are kept until it is
    /// known whether another node has it.
    pub fn abandon_call(&self, call: call_record::CallId) {
        self.outbox.abandon_call(call);
    }

    /// Stores a call's final CDR row without releasing it for export, because the standby node may still take the call
    /// over. The row stays provisional until [`Handle::finalise_deferred_row`] or [`Handle::abandon_call`]. Requires
    /// the lease.
    ///
    /// # Errors
    /// As [`Handle::store_cdr`].
    pub fn defer_final_row(&self, row: Box<call_record::CdrRow>) -> Result<(), Error> {
        self.outbox.defer_final_row(row)
    }

    /// Releases a call's deferred final CDR row for export, once no other node can take the call over. Does nothing if
    /// this node has given up the call.
    ///
    /// # Errors
    /// As [`Handle::store_cdr`].
    pub fn finalise_deferred_row(&self, call: call_record::CallId) -> Result<(), Error> {
        self.outbox.finalise_deferred_row(call)
    }

    /// Whether the call has ended on this node, but its final CDR row is held back because the standby node may still
    /// take the call over.
    #[must_use]
    pub fn has_deferred_final_row(&self, call: call_record::CallId) -> bool {
        self.outbox.lock_state().deferred.contains_key(&call)
    }

    /// The number of final CDR rows that are not finalised yet because a standby may still take their calls over.
    #[must_use]
    pub fn deferred_row_count(&self) -> usize {
        self.outbox.lock_state().deferred.len()
    }

    /// The number that the next finished row will have.
    #[must_use]
    pub fn next_row_number(&self) -> u64 {
        self.outbox.next_row_number()
    }

    /// Whether these nodes have been asked for their replicas of the CDRs that this node wrote before it restarted.
    /// None of those CDRs may be closed until they have.
    #[must_use]
    pub fn has_asked_nodes_for_replicas(&self, nodes: impl IntoIterator<Item = placement::NodeId>) -> bool {
        nodes.into_iter().all(|node| self.outbox.has_asked_node_for_replica(node))
    }

    /// The number of calls of which this node has rows to merge, including calls that continue on another node.
    #[must_use]
    pub fn count_calls_with_orphaned_rows(&self) -> usize {
        self.outbox.lock_state().orphans.len()
    }

    /// The number of calls whose open CDR rows are waiting for a decision on which node closes them.
    #[must_use]
    pub fn undecided_call_count(&self) -> usize {
        self.outbox.lock_state().orphans.values().filter(|rows| rows.iter().any(|row| !row.is_continued)).count()
    }

    /// How many times the call had been taken over when this node last handled it; `None` if this node has no undecided
    /// CDR rows for the call.
    #[must_use]
    pub fn takeover_count_of_undecided_call(&self, call: call_record::CallId) -> Option<u32> {
        self.outbox.lock_state().takeover_count_of_undecided_call(call)
    }

    /// The duration in the call's undecided final CDR row, if this node has one.
    #[must_use]
    pub fn duration_ms_of_undecided_call(&self, call: call_record::CallId) -> Option<u64> {
        self.outbox.lock_state().duration_ms_of_undecided_call(call)
    }

    /// Whether this node has an undecided final CDR row of the call, which a party has ended.
    #[must_use]
    pub fn has_undecided_hangup_row(&self, call: call_record::CallId) -> bool {
        self.outbox.lock_state().has_undecided_hangup_row(call)
    }

    /// Deletes the open rows of a call that certainly continues on another node.
    ///
    /// # Errors
    /// [`Error::Storage`].
    pub fn discard_open_rows(&self, call: call_record::CallId) -> Result<(), Error> {
        self.outbox.lock_state().discard_open_rows(call)
    }

    /// Whether this node has written the call's final row in the last few days, after a takeover or a failure.
    #[must_use]
    pub fn has_written_final_row(&self, call: call_record::CallId) -> bool {
        self.outbox.lock_state().has_written_final_row(call)
    }

    /// Whether this node took the call over in the last few days and has not lost it to another node since.
    #[must_use]
    pub fn has_taken_over(&self, call: call_record::CallId) -> bool {
        self.outbox.lock_state().has_taken_over(call)
    }

    /// Whether this node left the call's CDRs to another node in the last few days.
    #[must_use]
    pub fn has_left_cdrs_to_other_node(&self, call: call_record::CallId) -> bool {
        self.outbox.lock_state().has_left_cdrs_to_other_node(call)
    }

    /// Whether another node took the call over from this one in the last few seconds. A node that is asking all members
    /// for the call may then have asked the new owner before the call arrived there.
    #[must_use]
    pub fn was_call_just_lost_to_takeover(&self, call: call_record::CallId) -> bool {
        self.outbox.lock_state().was_call_just_lost_to_takeover(call, supervise::now().wall)
    }

    /// Whether the current process took the call over and has not lost it since.
    #[must_use]
    pub fn has_taken_over_in_this_process(&self, call: call_record::CallId) -> bool {
        self.outbox.lock_state().taken_over_calls.has_call(call)
    }

    /// Whether it is still undecided which node closes this call's CDRs. That is so if the call may be in a removed
    /// node's replica held here, or another node has only just taken it over from this one.
    #[must_use]
    pub fn is_cdr_owner_undecided(&self, replicated: &placement::Cluster, call: call_record::CallId) -> bool {
        let state = self.outbox.lock_state();
        state.replicas.may_removed_node_replica_hold_call(replicated, call)
            || state.was_call_just_lost_to_takeover(call, supervise::now().wall)
    }

    /// Whether the charges of all CDR rows left here by earlier processes and removed nodes are posted to the ledger.
    #[must_use]
    pub fn has_posted_earlier_rows(&self) -> bool {
        self.outbox.lock_state().has_posted_earlier_rows()
    }

    /// Prepares this node for removal from the cluster. Pauses the CSV export for [`NODE_REMOVAL_EXPORT_PAUSE`],
    /// because the node that holds the replica will export the same rows. Then waits briefly for the replica to catch
    /// up, and returns whether it did.
    pub async fn prepare_for_removal(&self) -> bool {
        let (reply, held) = tokio::sync::oneshot::channel();
        if !self.mailbox.cast(CdrActorMessage::Hold(reply)) || held.await.is_err() {
            return false;
        }
        let is_safe = || {
            let state = self.outbox.lock_state();
            state.backlog.is_replica_up_to_date() || state.replicated_row_count() == 0
        };
        let complete = async {
            while !is_safe() {
                tokio::time::sleep(REPLICA_POLL_INTERVAL).await;
            }
        };
        tokio::time::timeout(REPLICA_CATCH_UP_TIMEOUT, complete).await.is_ok()
    }

    /// Marks this node as permanently removed. Replicated rows are left for the replica holder to export.
    pub fn mark_node_removed(&self) {
        self.outbox.lock_state().is_disowned = true;
    }

    /// Whether CDRs are being stored in time and there is space for a new call's. Cheap, because it is checked for
    /// every call.
    #[must_use]
    pub fn can_store_new_call(&self) -> bool {
        self.outbox.can_store_new_call()
    }

    /// Returns the event log's consumer, which reads finished CDR rows with its own cursor. It is already open if
    /// an earlier process of this node did not close it.
    #[must_use]
    pub fn event_consumer(&self) -> EventConsumer {
        EventConsumer::new(Arc::clone(&self.outbox))
    }

    /// The number of rows not yet exported.
    #[must_use]
    pub fn unexported_row_count(&self) -> u64 {
        self.outbox.unexported_row_count()
    }

    /// The number of rows that a sink or the ledger still needs, and that only this node has.
    #[must_use]
    pub fn unreplicated_backlog(&self) -> u64 {
        self.outbox.lock_state().unreplicated_backlog()
    }

    /// Starts a CSV export ahead of its time, unless one is running or they are paused.
    pub fn export_now(&self) {
        let _ = self.mailbox.cast(CdrActorMessage::ExportNow);
    }

    /// Receives the [ID](mirror) of each new CSV file.
    #[must_use]
    pub fn subscribe_to_new_csv_files(&self) -> tokio::sync::broadcast::Receiver<String> {
        self.outbox.new_files.subscribe()
    }

    /// Reports the ID of the newest CSV file that has a mirror, or an empty one. The rows of later files stay
    /// replicated.
    ///
    /// # Errors
    /// [`Error::Storage`].
    pub fn note_csv_files_mirrored(&self, series: &str, newest: &str) -> Result<(), Error> {
        self.outbox.lock_state().note_csv_files_mirrored(series, newest)
    }

    /// The directory of the CSV files.
    #[must_use]
    pub fn csv_directory(&self) -> PathBuf {
        self.outbox.csv_directory()
    }

    /// The time before which CSV files have been removed from the directory, if any were. Reads the directory.
    #[must_use]
    pub fn csv_files_removed_before(&self) -> Option<String> {
        let has_written = self.outbox.lock_state().first_unexported_row() > 0;
        match read::find_oldest_file(&self.csv_directory()).ok()? {
            Some((time, first)) => (first > 0).then_some(time),
            None => has_written.then(|| csv_row::time_text(supervise::now().wall)),
        }
    }

    /// Starts the actor that syncs the log, posts charges and exports CSV files.
    ///
    /// # Errors
    /// [`Error::Spawn`].
    pub async fn spawn(
        &self,
        ledger: Option<Arc<dyn Ledger>>,
        supervisor: ractor::ActorCell,
    ) -> Result<ractor::ActorCell, Error> {
        // Recheck before calls start, because other stores opened since the log have used space too.
        self.outbox.check_free_space();
        let (actor, _) = Actor::spawn_linked(None, CdrActor, (self.clone(), ledger), supervisor).await?;
        Ok(actor.get_cell())
    }

    /// Starts the actor that replicates each change to another node.
    ///
    /// # Errors
    /// [`Error::Spawn`].
    pub async fn spawn_replicator(
        &self,
        cluster: Arc<dyn Ledger>,
        supervisor: ractor::ActorCell,
    ) -> Result<ractor::ActorCell, Error> {
        replication::spawn(self.clone(), cluster, supervisor).await
    }
}

/// The actor that periodically syncs the CDR log to disk and exports CSV files.
struct CdrActor;

/// Messages to the `CdrActor` actor.
enum CdrActorMessage {
    Sync,
    Book,
    Export,
    ExportNow,
    /// Pause the CSV export. The request is acknowledged once no file is being written.
    Hold(tokio::sync::oneshot::Sender<()>),
    /// An export finished or failed.
    Exported(Result<Result<u64, Error>, tokio::task::JoinError>),
}

struct CdrActorState {
    handle: Handle,
    ledger: Option<Arc<dyn Ledger>>,
    held_until: Option<Instant>,
    /// Whether an export is running.
    is_exporting: bool,
    /// The running export is an additional one, so the timer for the next is still set.
    is_timer_set: bool,
    /// Pause requests waiting for the export to finish.
    pause_requests: Vec<tokio::sync::oneshot::Sender<()>>,
    /// The wait for the next sync, which ends with the actor.
    next_sync: tokio::task::JoinSet<()>,
}

impl CdrActorState {
    /// Returns whether any row is pending.
    fn publish_gauges(&self) -> bool {
        let (finished, deferred, (unreplicated, oldest)) = {
            let state = self.handle.outbox.lock_state();
            let finished = state.log.unexported_row_count();
            (
                finished,
                state.deferred.len() as u64,
                state.backlog.unreplicated_rows_and_lag(finished, supervise::now().mono),
            )
        };
        // Order matters: a scrape that sees pending rows must already see whether they are replicated.
        metrics::gauge!("tandem_cdr_unreplicated").set(to_gauge_value(unreplicated + deferred));
        metrics::gauge!("tandem_cdr_unreplicated_seconds").set(oldest.as_secs_f64());
        metrics::gauge!("tandem_cdr_pending").set(to_gauge_value(finished + deferred));
        metrics::gauge!("tandem_cdr_storing").set(f64::from(u8::from(self.handle.can_store_new_call())));
        finished + deferred > 0
    }

    /// Exports in a separate task so that syncs continue; many calls' CDRs depend on them.
    fn start_export(&mut self, myself: ActorRef<CdrActorMessage>, is_timer_set: bool) {
        self.is_exporting = true;
        self.is_timer_set = is_timer_set;
        let handle = self.handle.clone();
        let ledger = self.ledger.clone();
        supervise::spawn(async move {
            // Where possible, post rows to the ledger before exporting them.
            supervise::catch_panic("charging", handle.post_charges_in_time(ledger.as_deref())).await;
            let exported = run_blocking(Arc::clone(&handle.outbox), |outbox| {
                let written = outbox.export_finished_rows(ExportThrottle::throttled());
                // After the export, which advanced its cursor past the rows.
                outbox.remove_obsolete_segments(&mut ExportThrottle::throttled());
                written
            });
            let exported = exported.await;
            // If the actor has stopped, the rows are exported at shutdown.
            let _ = myself.send_message(CdrActorMessage::Exported(exported));
        });
    }

    fn is_export_paused(&self) -> bool {
        self.held_until.is_some_and(|until| supervise::now().mono < until)
    }

    /// Pauses the CSV export as requested; no export may be running. The pause ends by a timeout, because the node that
    /// requested it may have failed.
    fn pause_export(&mut self) {
        if !self.pause_requests.is_empty() {
            self.held_until = Some(supervise::now().mono + NODE_REMOVAL_EXPORT_PAUSE);
        }
        for holder in self.pause_requests.drain(..) {
            let _ = holder.send(());
        }
    }
}

impl Actor for CdrActor {
    type Msg = CdrActorMessage;
    type State = CdrActorState;
    type Arguments = (Handle, Option<Arc<dyn Ledger>>);

    async fn pre_start(
        &self,
        myself: ActorRef<CdrActorMessage>,
        (handle, ledger): Self::Arguments,
    ) -> Result<CdrActorState, ActorProcessingErr> {
        handle.mailbox.open(myself.clone());
        myself.send_after(DISK_SYNC_INTERVAL, || CdrActorMessage::Sync);
        myself.send_after(posting::LEDGER_POSTING_INTERVAL, || CdrActorMessage::Book);
        myself.send_after(handle.file_every, || CdrActorMessage::Export);
        Ok(CdrActorState {
            handle,
            ledger,
            held_until: None,
            is_exporting: false,
            is_timer_set: false,
            pause_requests: Vec::new(),
            next_sync: Default::default(),
        })
    }

    async fn handle(
        &self,
        myself: ActorRef<CdrActorMessage>,
        tick: CdrActorMessage,
        state: &mut CdrActorState,
    ) -> Result<(), ActorProcessingErr> {
        let outbox = Arc::clone(&state.handle.outbox);
        match tick {
            CdrActorMessage::Hold(reply) => {
                state.pause_requests.push(reply);
                if !state.is_exporting {
                    state.pause_export();
                }
            }
            CdrActorMessage::Sync => {
                // A disk error must not end live calls, so log it and retry.
                if let Err(error) = stall::sync_and_watch(outbox).await? {
                    tracing::error!(%error, "cdr: failed to sync CDRs to disk");
                    metrics::counter!("tandem_cdr_sync_failed_total").increment(1);
                }
                let has_pending_rows = state.publish_gauges();
                let outbox = Arc::clone(&state.handle.outbox);

                state.next_sync.spawn(async move {
                    // The gauges of pending rows also change without a write.
                    if !has_pending_rows {
                        outbox.wait_for_unsynced_entry(DISK_SYNC_INTERVAL).await;
                    }
                    tokio::time::sleep(supervise::until_tick(DISK_SYNC_INTERVAL)).await;
                    let _ = myself.send_message(CdrActorMessage::Sync);
                });
                state.next_sync.try_join_next();
            }
            CdrActorMessage::Book => {
                state.handle.feeds.lock().iter().filter_map(Weak::upgrade).for_each(|feed| feed.publish_lag(&outbox));
                let handle = state.handle.clone();
                let ledger = state.ledger.clone();
                supervise::spawn(async move {
                    let next = supervise::catch_panic("charging", handle.post_pending_charges(ledger.as_deref()))
                        .await
                        .unwrap_or(DISK_SYNC_INTERVAL);
                    // If the actor has stopped, the charges are posted at shutdown.
                    myself.send_after(next, || CdrActorMessage::Book);
                });
            }
            CdrActorMessage::Export if state.is_exporting => state.is_timer_set = false,
            CdrActorMessage::Export if state.is_export_paused() => {
                myself.send_after(state.handle.file_every, || CdrActorMessage::Export);
            }
            CdrActorMessage::Export => state.start_export(myself, false),
            CdrActorMessage::ExportNow if state.is_exporting || state.is_export_paused() => {}
            CdrActorMessage::ExportNow => state.start_export(myself, true),
            CdrActorMessage::Exported(exported) => {
                state.is_exporting = false;
                state.pause_export();
                // Before the counter, so that a scrape never sees a row as both pending and written.
                state.publish_gauges();
                match exported? {
                    Ok(rows) => metrics::counter!("tandem_cdr_written_total").increment(rows),
                    // The rows stay in the outbox. A full disk is logged at each export and must be fixed by the
                    // operator.
                    Err(error) => tracing::error!(%error, "cdr: failed to export CDRs to CSV"),
                }
                if !state.is_timer_set {
                    myself.send_after(state.handle.file_every, || CdrActorMessage::Export);
                }
            }
        }
        Ok(())
    }

    async fn post_stop(
        &self,
        _: ActorRef<CdrActorMessage>,
        state: &mut CdrActorState,
    ) -> Result<(), ActorProcessingErr> {
        let outbox = Arc::clone(&state.handle.outbox);
        let deadline = supervise::now().mono + backlog::REPLICATION_TIMEOUT;
        let waits = |now| now < deadline && outbox.lock_state().backlog.first_row_awaiting_replication(now) != u64::MAX;
        while waits(supervise::now().mono) {
            tokio::time::sleep(REPLICA_POLL_INTERVAL).await;
        }
        state.handle.post_charges_in_time(state.ledger.as_deref()).await;
        run_blocking(outbox, |outbox| {
            outbox.sync_with_heartbeat().inspect_err(|error| {
                tracing::error!(%error, "cdr: some CDRs are only in memory and are lost at exit unless another node has a replica");
            })?;
            let written = outbox.export_all(ExportThrottle::unthrottled());
            outbox.remove_obsolete_segments(&mut ExportThrottle::unthrottled());
            written
        })
        .await??;
        Ok(())
    }
}

/// Runs `work` on a blocking thread, or inline for in-memory storage.
async fn run_blocking<T: Send + 'static>(
    outbox: Arc<Outbox>,
    work: impl FnOnce(&Outbox) -> T + Send + 'static,
) -> Result<T, tokio::task::JoinError> {
    if let folder::SegmentDir::Memory(memory) = outbox.segment_directory() {
        while memory.is_stalled() {
            tokio::time::sleep(DISK_SYNC_INTERVAL).await;
        }
        return Ok(work(&outbox));
    }
    tokio::task::spawn_blocking(move || work(&outbox)).await
}

#[allow(clippy::cast_precision_loss, reason = "a gauge is a float")]
fn to_gauge_value(n: u64) -> f64 {
    n as f64
}
