//! Call records: one final row a call, over any crash. It knows no SIP and no actor of a call: rows come in, and what it must know of other
//! nodes it asks by [`Cluster`].
//!
//! A row is in the [log] before the message that it accounts for is sent: written at once, which survives the death of the process, and
//! synced to the disk in groups every [`GROUP`], which survives the machine. Another node keeps a copy of the rows ([`copying`]), which
//! survives the disk; a row is in no file before it is in that copy, or has waited for it in vain. The files are the first
//! [reader](outbox::reader) of the log: they have passed a row when the file that holds it is closed, synced and named.

mod booking;
mod cluster;
mod copying;
mod csv_cell;
mod csv_file;
mod error;
pub mod export;
mod finished;
mod folder;
mod lag;
mod legacy;
mod log;
mod op;
mod outbox;
pub mod read;
mod recall;
#[cfg(test)]
mod tests;
mod wire;

use booking::Progress;
pub use booking::{Booked, Heard, Ledger};
use call::record::Record;
use clock::Instant;
pub use cluster::{Answer, Cluster, Peer, Whereabouts};
pub use csv_cell::csv_cell;
pub use csv_file::COLUMNS;
pub use error::Error;
pub use folder::Shelf;
use outbox::Outbox;
pub use outbox::booked::Scale;
use outbox::files::Pace;
use ractor::{Actor, ActorProcessingErr, ActorRef};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;
use supervise::Door;

/// How long the disk may be behind the log.
const GROUP: Duration = Duration::from_millis(50);
/// How often rows become a file, unless `node.toml` says otherwise.
pub const FILE_EVERY: Duration = Duration::from_secs(5);
/// For how long no file is written once this node is about to be removed.
const HELD: Duration = Duration::from_secs(10);
/// How long the copy may take to be complete then.
const COMPLETE: Duration = Duration::from_secs(3);
/// How often it is looked at whether the last rows have their copy.
const GLANCE: Duration = Duration::from_millis(20);

/// Where records go, and under which names.
#[derive(Clone, Debug)]
pub struct Options {
    /// `<data_dir>/outbox` holds the outbox and `<data_dir>/cdr` the files.
    pub data_dir: PathBuf,
    /// The column `node`.
    pub node: String,
    /// The column `site`.
    pub site: String,
    /// No other node can have taken a call of an earlier process over.
    pub alone: bool,
    /// How often rows become a file.
    pub file_every: Duration,
    /// The log is here and not in a folder: for simulations.
    pub shelf: Option<Shelf>,
}

/// What calls hold of it.
#[derive(Clone)]
pub struct Handle {
    outbox: Arc<Outbox>,
    file_every: Duration,
    door: Door<Tick>,
    /// Records of a removed node are being taken over.
    is_inheriting: Arc<AtomicBool>,
    /// The way into the ledger.
    booking: Arc<tokio::sync::Mutex<Progress>>,
}

impl Handle {
    /// Opens the outbox. What an earlier process left open ended with it, `ended_by = switch`, unless another node has taken it
    /// over: a node alone closes it at once, any other one when it has asked, by [`Handle::waiting`].
    ///
    /// # Errors
    /// [`Error::Storage`] if the folder cannot be opened.
    pub fn open(options: Options) -> Result<Self, Error> {
        let (alone, file_every) = (options.alone, options.file_every);
        let outbox = Arc::new(Outbox::open(options)?);
        outbox.forget_taken(supervise::now().wall)?;
        let (orphans, last_beat) = {
            let mut state = outbox.state();
            (state.find_orphans()?, state.last_beat()?)
        };
        if alone {
            outbox.close_orphans()?;
        } else {
            outbox.find_closed(last_beat)?;
        }
        // The first heartbeat, before the first record.
        outbox.sync()?;
        if orphans > 0 {
            tracing::warn!(
                orphans,
                "cdr: calls were active when the process died; closing their CDRs unless another node took them over"
            );
        }
        Ok(Self { outbox, file_every, door: Door::default(), is_inheriting: Arc::default(), booking: Arc::default() })
    }

    /// Takes a record. When this returns, it survives the process; where the disk refuses it, it is kept until the disk takes it, and
    /// [`Handle::stores`] says so.
    ///
    /// # Errors
    /// [`Error::Storage`]: it is lost, for too much is kept already.
    pub fn put(&self, record: &Record) -> Result<(), Error> {
        match record {
            Record::Open(row) => self.outbox.put_open(row),
            Record::End(row) => self.outbox.put_ended(row),
            Record::Close(row) => self.outbox.put_closed(row),
        }
    }

    /// Keeps a finished row that another node may write as well. It stays open until it is closed by [`Handle::put`] or its
    /// call is abandoned.
    ///
    /// # Errors
    /// As [`Handle::put`].
    pub fn hold(&self, row: &call::record::Row) -> Result<(), Error> {
        self.outbox.put_held(row)
    }

    /// Another node may have this call: its open rows wait until that is known.
    pub fn abandon(&self, call: call::CallId) {
        self.outbox.abandon(call);
    }

    /// The number that the next finished row will have, for [`Handle::reopen`].
    #[must_use]
    pub fn next_row(&self) -> u64 {
        self.outbox.next_row()
    }

    /// This node has lost the others: they may not have heard how the calls ended that were closed from this row on, and close them as well. So
    /// their rows wait like those of a call that is given up. Answers how many.
    ///
    /// # Errors
    /// [`Error::Storage`]: some stay closed.
    pub async fn reopen(&self, first: u64) -> Result<usize, Error> {
        apart(Arc::clone(&self.outbox), move |outbox| outbox.reopen(first)).await.map_err(error::failed)?
    }

    /// Whether these nodes were asked what they keep of earlier lives of this one: before that no row of those may be closed.
    #[must_use]
    pub fn knows_its_past(&self, nodes: impl IntoIterator<Item = placement::NodeId>) -> bool {
        nodes.into_iter().all(|node| self.outbox.has_asked(node))
    }

    /// Calls whose open rows wait for that, up to so many.
    #[must_use]
    pub fn waiting(&self, limit: usize) -> Vec<call::CallId> {
        self.outbox.state().orphans.keys().copied().take(limit).collect()
    }

    /// How many calls wait.
    #[must_use]
    pub fn waiting_len(&self) -> usize {
        self.outbox.state().orphans.len()
    }

    /// If rows of this call wait: how often it had been taken over when this node had it last.
    #[must_use]
    pub fn waiting_takeovers(&self, call: call::CallId) -> Option<u32> {
        self.outbox.state().waiting_takeovers(call)
    }

    /// It is known: another node closes the rows, or nobody does and they are closed here.
    ///
    /// # Errors
    /// [`Error::Storage`]; they wait then as before.
    pub fn resolve(&self, call: call::CallId, is_taken: bool) -> Result<(), Error> {
        self.outbox.state().resolve(call, !is_taken).map(|_| ())
    }

    /// Whether this node has taken a call over, now or in the last days, and no other one has taken it from this one since.
    #[must_use]
    pub fn has_taken(&self, call: call::CallId) -> bool {
        self.outbox.state().has_taken(call)
    }

    /// Whether this node has left the records of a call to another one, in the last days.
    #[must_use]
    pub fn has_passed_on(&self, call: call::CallId) -> bool {
        self.outbox.state().has_passed_on(call)
    }

    /// Whether another node has taken a call from this one a moment ago, so that whoever asks all of them may have asked that node too early.
    #[must_use]
    pub fn has_just_passed_on(&self, call: call::CallId) -> bool {
        self.outbox.state().has_just_passed_on(call, supervise::now().wall)
    }

    /// Whether this node has taken a call over in this process, and not given it away since: only then its own rows of an earlier
    /// life are superfluous. Others go by [`Self::has_taken`], so a node that took a call over and died must close them itself.
    #[must_use]
    pub fn has_retaken(&self, call: call::CallId) -> bool {
        self.outbox.state().retaken.has(call)
    }

    /// Whether it is not certain yet who closes the records of this call: this node, out of the copy of a removed one that had taken it over; or
    /// another one, which has taken it from this one a moment ago.
    #[must_use]
    pub fn is_in_limbo(&self, replicated: &placement::Cluster, call: call::CallId) -> bool {
        let state = self.outbox.state();
        state.kept.is_in_limbo(replicated, call) || state.has_just_passed_on(call, supervise::now().wall)
    }

    /// Whether the ledger has all that earlier processes of this node, and removed nodes, have left here.
    #[must_use]
    pub fn has_booked_its_past(&self) -> bool {
        self.outbox.state().has_booked_its_past()
    }

    /// This node is about to be removed: no file is written for [`HELD`], so that what another node has a copy of is in no file
    /// here. Whether that copy is complete; it is waited for, but not for long.
    pub async fn hand_over(&self) -> bool {
        let (reply, held) = tokio::sync::oneshot::channel();
        if !self.door.tell(Tick::Hold(reply)) || held.await.is_err() {
            return false;
        }
        let complete = async {
            while !self.outbox.state().lag.is_complete() {
                tokio::time::sleep(GLANCE).await;
            }
        };
        tokio::time::timeout(COMPLETE, complete).await.is_ok()
    }

    /// This node was removed from its cluster for good: rows that another node has a copy of are left to that.
    pub fn disown(&self) {
        self.outbox.state().is_disowned = true;
    }

    /// Whether records are stored, and there is room for that of a new call. Costs nothing: it is asked for each call.
    #[must_use]
    pub fn stores(&self) -> bool {
        self.outbox.stores()
    }

    /// Rows that no closed file holds yet.
    #[must_use]
    pub fn pending(&self) -> u64 {
        self.outbox.pending()
    }

    /// Where the closed files are.
    #[must_use]
    pub fn folder(&self) -> PathBuf {
        self.outbox.folder()
    }

    /// From before which time files were taken away, if any were. Looks into their folder.
    #[must_use]
    pub fn collected_before(&self) -> Option<String> {
        let has_written = self.outbox.state().passed_by_files() > 0;
        match read::oldest(&self.folder()).ok()? {
            Some((time, first)) => (first > 0).then_some(time),
            None => has_written.then(|| csv_file::time_text(supervise::now().wall)),
        }
    }

    /// Starts the actor that syncs, books what calls have cost, and exports.
    ///
    /// # Errors
    /// [`Error::Spawn`].
    pub async fn spawn(
        &self,
        ledger: Option<Arc<dyn Ledger>>,
        supervisor: ractor::ActorCell,
    ) -> Result<ractor::ActorCell, Error> {
        // Calls come next, and whatever was opened beside the log has taken room as well.
        self.outbox.look_for_room();
        let (actor, _) = Actor::spawn_linked(None, Cdrs, (self.clone(), ledger), supervisor).await?;
        Ok(actor.get_cell())
    }

    /// Starts the actor that sends each change to the node that keeps a copy.
    ///
    /// # Errors
    /// [`Error::Spawn`].
    pub async fn spawn_copying(
        &self,
        cluster: Arc<dyn Ledger>,
        supervisor: ractor::ActorCell,
    ) -> Result<ractor::ActorCell, Error> {
        copying::spawn(self.clone(), cluster, supervisor).await
    }
}

/// Syncs in groups, and exports.
struct Cdrs;

/// What wakes it.
enum Tick {
    Sync,
    Book,
    Export,
    /// No file for a while; answered when none is being written.
    Hold(tokio::sync::oneshot::Sender<()>),
    /// Files were written, or not.
    Exported(Result<Result<u64, Error>, tokio::task::JoinError>),
}

struct State {
    handle: Handle,
    ledger: Option<Arc<dyn Ledger>>,
    held_until: Option<Instant>,
    /// Files are being written.
    exports: bool,
    /// Who waits for the end of that.
    holders: Vec<tokio::sync::oneshot::Sender<()>>,
}

impl State {
    /// Nothing is being written, and nothing will be for a while. Whoever has asked may be gone: the hold ends by itself.
    fn hold(&mut self) {
        if !self.holders.is_empty() {
            self.held_until = Some(supervise::now().mono + HELD);
        }
        for holder in self.holders.drain(..) {
            let _ = holder.send(());
        }
    }
}

impl Actor for Cdrs {
    type Msg = Tick;
    type State = State;
    type Arguments = (Handle, Option<Arc<dyn Ledger>>);

    async fn pre_start(
        &self,
        myself: ActorRef<Tick>,
        (handle, ledger): Self::Arguments,
    ) -> Result<State, ActorProcessingErr> {
        handle.door.open(myself.clone());
        myself.send_after(GROUP, || Tick::Sync);
        myself.send_after(booking::EVERY, || Tick::Book);
        myself.send_after(handle.file_every, || Tick::Export);
        Ok(State { handle, ledger, held_until: None, exports: false, holders: Vec::new() })
    }

    async fn handle(&self, myself: ActorRef<Tick>, tick: Tick, state: &mut State) -> Result<(), ActorProcessingErr> {
        let outbox = Arc::clone(&state.handle.outbox);
        match tick {
            Tick::Hold(reply) => {
                state.holders.push(reply);
                if !state.exports {
                    state.hold();
                }
            }
            Tick::Sync => {
                // A disk that refuses must not take the live calls with it: it is told, and tried again.
                if let Err(error) = apart(outbox, |outbox| outbox.tick()).await? {
                    tracing::error!(%error, "cdr: failed to sync CDRs to disk");
                    metrics::counter!("tandem_cdr_sync_failed_total").increment(1);
                }
                // In this order: whoever sees rows in the second has seen in the first whether they have a copy.
                let (rows, oldest) = {
                    let state = state.handle.outbox.state();
                    state.lag.lack(state.log.pending(), supervise::now().mono)
                };
                metrics::gauge!("tandem_cdr_unreplicated").set(count(rows));
                metrics::gauge!("tandem_cdr_unreplicated_seconds").set(oldest.as_secs_f64());
                metrics::gauge!("tandem_cdr_pending").set(count(state.handle.pending()));
                metrics::gauge!("tandem_cdr_storing").set(f64::from(u8::from(state.handle.stores())));
                myself.send_after(GROUP, || Tick::Sync);
            }
            Tick::Book => {
                let (handle, ledger) = (state.handle.clone(), state.ledger.clone());
                tokio::spawn(async move {
                    let next = handle.book(ledger.as_deref()).await;
                    // An actor that has ended books by itself.
                    myself.send_after(next, || Tick::Book);
                });
            }
            Tick::Export if state.held_until.is_some_and(|until| supervise::now().mono < until) => {
                myself.send_after(state.handle.file_every, || Tick::Export);
            }
            // Beside the syncs, which many calls' records wait for meanwhile.
            Tick::Export => {
                state.exports = true;
                let (handle, ledger) = (state.handle.clone(), state.ledger.clone());
                tokio::spawn(async move {
                    // A file has no row that the ledger lacks, if that can be helped.
                    handle.book_in_time(ledger.as_deref()).await;
                    let exported = apart(outbox, |outbox| {
                        let written = outbox.export(Pace::steady());
                        // Behind the export, which has passed the rows.
                        outbox.settle(&mut Pace::steady());
                        written
                    });
                    let exported = exported.await;
                    // An actor that has ended exports by itself.
                    let _ = myself.send_message(Tick::Exported(exported));
                });
            }
            Tick::Exported(exported) => {
                state.exports = false;
                state.hold();
                match exported? {
                    Ok(rows) => metrics::counter!("tandem_cdr_written_total").increment(rows),
                    // The rows stay in the outbox; a full disk is told once a second and mended from outside.
                    Err(error) => tracing::error!(%error, "cdr: failed to export CDRs to CSV"),
                }
                myself.send_after(state.handle.file_every, || Tick::Export);
            }
        }
        Ok(())
    }

    async fn post_stop(&self, _: ActorRef<Tick>, state: &mut State) -> Result<(), ActorProcessingErr> {
        let (outbox, deadline) = (Arc::clone(&state.handle.outbox), supervise::now().mono + lag::PATIENCE);
        let waits = |now| now < deadline && outbox.state().lag.bound(now) != u64::MAX;
        while waits(supervise::now().mono) {
            tokio::time::sleep(GLANCE).await;
        }
        state.handle.book_in_time(state.ledger.as_deref()).await;
        apart(outbox, |outbox| {
            outbox.sync().inspect_err(|error| {
                tracing::error!(%error, "cdr: some CDRs are only in memory and are lost at exit unless another node has a replica");
            })?;
            let written = outbox.export_all(Pace::hurried());
            outbox.settle(&mut Pace::hurried());
            written
        })
        .await??;
        Ok(())
    }
}

/// Works where it may block; in memory, where nothing does, at once.
async fn apart<T: Send + 'static>(
    outbox: Arc<Outbox>,
    work: impl FnOnce(&Outbox) -> T + Send + 'static,
) -> Result<T, tokio::task::JoinError> {
    if !outbox.disk().blocks() {
        return Ok(work(&outbox));
    }
    tokio::task::spawn_blocking(move || work(&outbox)).await
}

#[allow(clippy::cast_precision_loss, reason = "a gauge is a float")]
fn count(n: u64) -> f64 {
    n as f64
}
