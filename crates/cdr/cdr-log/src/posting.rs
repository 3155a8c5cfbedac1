//! Posts CDR charges to the ledger in batches. Each batch covers a range of CDR rows, and the ledger advances its
//! cursor over those rows atomically with adding their sums.

use super::outbox::Outbox;
use super::outbox::ledger_reader::ChargeFn;
use super::outbox::owner::{id_in_former_cluster, is_former, number_of};
use super::outbox::reader::ReaderCursor;
use super::{Handle, run_blocking};
use crate::cluster::ClusterAccess;
use crate::error::{Error, storage_error};
use crate::finished_row::FinishedRow;
use ledger::credit::NodeRun;
use ledger::{ALL_RUNS, CdrPosting, ChangeOutcome};
use placement::NodeId;
use primitives::clock::Wall;
use schema::Name;
use std::collections::{BTreeMap, BTreeSet};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

/// The interval for posting CDR charges to the account balances when few accounts are active. The interval grows by
/// this much for every `TOTALS_PER_POSTING_INTERVAL` per-account totals in a posting, because every node has to write
/// each total to disk.
pub(crate) const LEDGER_POSTING_INTERVAL: Duration = Duration::from_secs(1);
const TOTALS_PER_POSTING_INTERVAL: u32 = 200;
/// The maximum interval for posting CDR charges to the ledger.
const MAX_LEDGER_POSTING_INTERVAL: Duration = Duration::from_secs(10);
/// The timeout for ledger requests.
pub(crate) const LEDGER_TIMEOUT: Duration = Duration::from_secs(2);

/// The ledger's response to a posting.
pub type PostingFuture<'a> = Pin<Box<dyn Future<Output = Result<ChangeOutcome, String>> + Send + 'a>>;

/// A future that resolves to whether the ledger has been informed of the credit used by all calls that other nodes have
/// taken over.
pub type CreditReportFuture<'a> = Pin<Box<dyn Future<Output = bool> + Send + 'a>>;

/// See [`ledger::Ledger::restored_until`].
pub type RestoreChargedUntilByNode = BTreeMap<Name, Wall>;

/// The ledger interface that this crate needs.
pub trait Ledger: ClusterAccess {
    /// The identity of this process, to which the ledger allocates credit; `None` until known.
    fn node_run(&self) -> Option<NodeRun>;

    /// Whether the ledger currently accepts postings.
    fn is_open(&self) -> bool;

    /// The number of the first CDR row in a node's outbox whose charge is not yet posted; `None` if nothing was ever
    /// posted.
    fn posting_cursor(&self, outbox: u64) -> Option<u64>;

    /// The outboxes that have a [`Self::posting_cursor`].
    fn outboxes_with_cursor(&self) -> Vec<u64>;

    /// How far a restore has charged the calls of a lost cluster.
    fn restored_until(&self) -> RestoreChargedUntilByNode;

    /// Returns the calculator of row charges for the current tables.
    fn charge_calculator(&self) -> ChargeFn;

    /// Whether the ledger has been informed of the credit used by all calls that other nodes have taken over. Until
    /// then, the credit allocated to the failed processes must not be released. `due` identifies those processes: for
    /// each node, all those before the given run number.
    fn successors_have_reported<'a>(&'a self, due: &'a [(NodeId, u64)]) -> CreditReportFuture<'a>;

    /// Posts a batch of CDR charges. After an error, the ledger's cursor for the outbox shows whether it took effect.
    fn post_charges(&self, booking: CdrPosting) -> PostingFuture<'_>;
    /// Moves [`Self::restored_until`] of a lost cluster's node to the present, because its replica has been taken over.
    fn note_inherited(&self, node: Name) -> PostingFuture<'_>;
}

/// The number of a node's first CDR row whose charge is not yet posted to the ledger. It never changes once the node is
/// removed.
pub(crate) fn posted_rows_of(ledger: &dyn Ledger, node: NodeId) -> u64 {
    if is_former(node) {
        return ledger.posting_cursor(node).unwrap_or(0);
    }
    // A rescue renames the cluster, and keeps its ledger and node IDs.
    let before_rescue = || {
        let outboxes = ledger.outboxes_with_cursor().into_iter().filter(|outbox| id_in_former_cluster(*outbox) == node);
        outboxes.filter_map(|outbox| ledger.posting_cursor(outbox)).max()
    };
    ledger.posting_cursor(number_of(&ledger.replicated_state().id, node)).or_else(before_rescue).unwrap_or(0)
}

/// Whether this node's copy of the ledger has every posting of its earlier processes, which precede its own start in
/// the Raft log. On a disk from an older image, the cursor is too low until then.
pub(crate) fn has_caught_up(ledger: &dyn Ledger) -> bool {
    let started = ledger.replicated_state().member(ledger.own_node_id()).map_or(0, |me| me.incarnation);
    (1..=started).contains(&ledger.incarnation())
}

/// Whether a restore has charged a finished row from the log of `writer`; `None` if it found no call of the row's node.
fn is_restored(until: &RestoreChargedUntilByNode, writer: &str, found: &FinishedRow) -> Option<bool> {
    let node = found.origin.as_ref().map_or(writer, |origin| &*origin.node);
    until.get(node).map(|until| found.row.ended <= *until)
}

/// Which finished rows in the replica of a node that is gone are charged already.
pub(crate) enum ChargedReplicaRows {
    /// Those below this number.
    Below(u64),
    /// The ledger that had the node's cursor is lost.
    ByRestore(RestoreChargedUntilByNode),
}

impl ChargedReplicaRows {
    pub(crate) fn of_node(ledger: &dyn Ledger, node: NodeId) -> Self {
        match is_former(node) && ledger.posting_cursor(node).is_none() {
            true => Self::ByRestore(ledger.restored_until()),
            false => Self::Below(posted_rows_of(ledger, node)),
        }
    }

    /// `writer` is the node's name.
    pub(crate) fn is_charged(&self, writer: &str, number: u64, found: &FinishedRow) -> bool {
        match self {
            Self::Below(place) => number < *place,
            // An exported row may be in the backup's balances. If not, the restore finds it in the history.
            Self::ByRestore(until) => is_restored(until, writer, found).unwrap_or(found.row.extension.is_exported),
        }
    }
}

#[derive(Default)]
struct ReportedPostingCursor {
    outbox: u64,
    cursor: Option<u64>,
}

/// How far this node's CDR charges have been posted to the ledger, as far as this process knows.
pub(crate) struct PostingProgress {
    reader: ReaderCursor,
    /// The ID of this node's CDR store, and the number of its first uncharged row according to the ledger's last
    /// response. This node's own copy of the ledger may be older than that response.
    reported: ReportedPostingCursor,
    /// Whether the ledger was unavailable because some members ran a release without it. CDRs written during that time
    /// are not charged to account balances.
    was_closed: bool,
    /// The nodes whose CDRs the ledger knows to be fully posted.
    settled: BTreeSet<NodeId>,
    /// The number of per-account totals in the last round of posting charges to the ledger.
    sums: u32,
}

impl Default for PostingProgress {
    fn default() -> Self {
        Self {
            reader: ReaderCursor::starting_at(0),
            reported: ReportedPostingCursor::default(),
            was_closed: false,
            settled: BTreeSet::new(),
            sums: 0,
        }
    }
}

impl Handle {
    /// The charges of the rows below this number are in the ledger. Compare it with [`Handle::next_row_number`].
    #[must_use]
    pub fn first_unposted_row(&self) -> u64 {
        self.outbox.lock_state().first_unposted_row()
    }

    /// Posts all pending charges; if the ledger is unreachable, they are retried later. Returns the delay until the
    /// next round.
    pub(crate) async fn post_pending_charges(&self, ledger: Option<&dyn Ledger>) -> Duration {
        let Some(ledger) = ledger else { return MAX_LEDGER_POSTING_INTERVAL };
        let mut progress = self.posting.lock().await;
        progress.sums = 0;
        match progress.post_pending_charges(&self.outbox, ledger).await {
            Ok(true) => self.outbox.lock_state().note_ledger_up_to_date(supervise::now().mono),
            Ok(false) => {}
            Err(error) => tracing::debug!(%error, "ledger: failed to post call charges; retrying"),
        }
        (LEDGER_POSTING_INTERVAL * (1 + progress.sums / TOTALS_PER_POSTING_INTERVAL)).min(MAX_LEDGER_POSTING_INTERVAL)
    }

    /// Like `book`, with a timeout so that writing CSV files is not held up.
    pub(crate) async fn post_charges_in_time(&self, ledger: Option<&dyn Ledger>) {
        // An interrupted posting is completed by the next round, which resumes from the ledger's cursor.
        let _ = tokio::time::timeout(LEDGER_TIMEOUT, self.post_pending_charges(ledger)).await;
    }
}

impl PostingProgress {
    /// Posts the outbox's pending CDR charges to the ledger, and returns whether all have been posted.
    pub(crate) async fn post_pending_charges(
        &mut self,
        outbox: &Arc<Outbox>,
        ledger: &dyn Ledger,
    ) -> Result<bool, Error> {
        if !ledger.is_open() {
            self.was_closed = true;
            return Ok(false);
        }
        let Some(run) = ledger.node_run() else { return Ok(false) };
        if !ledger.has_finished_starting() || !has_caught_up(ledger) {
            return Ok(false);
        }
        let cluster = ledger.replicated_state();
        let number = number_of(&cluster.id, run.node);
        loop {
            let reported = if self.reported.outbox == number { self.reported.cursor } else { None };
            let place = ledger.posting_cursor(number).max(reported);
            let booking = |until| CdrPosting {
                node: run.node,
                outbox: number,
                after: place,
                until,
                charges: Vec::new(),
                usage: Vec::new(),
                settled: Vec::new(),
            };
            let Some(place) = place else {
                let until = self.first_row_to_post(outbox, ledger).await?;
                self.post_batch(outbox, ledger, booking(until)).await?;
                continue;
            };
            let mut reader = self.reader.clone();
            let mut scale = ledger.charge_calculator();
            let outbox_there = Arc::clone(outbox);
            let others = cluster.members().values().filter(|member| member.id != run.node && !member.witness);
            let others: Vec<NodeId> = others.map(|member| member.id).collect();
            let read = run_blocking(outbox_there, move |outbox| {
                let sums = outbox.sum_unposted_charges(&mut reader, (place, run), &others, &mut scale)?;
                Ok::<_, Error>((reader, sums))
            });
            let (reader, sums) = read.await.map_err(storage_error)??;
            let mut settled = if sums.completes_earlier_charges {
                self.list_runs_with_unreleased_credit(outbox, ledger, run)
            } else {
                Vec::new()
            };
            if !settled.is_empty() && !ledger.successors_have_reported(&settled).await {
                settled.clear();
            }
            if sums.charges.is_empty() && settled.is_empty() {
                outbox.lock_state().note_posted(sums.until)?;
                self.reader = reader;
            } else {
                self.sums = self.sums.saturating_add(u32::try_from(sums.charges.len()).unwrap_or(u32::MAX));
                let charges = sums.charges;
                let usage = sums.usage;
                let booking = CdrPosting { charges, usage, settled: settled.clone(), ..booking(sums.until) };
                if !self.post_batch(outbox, ledger, booking).await? {
                    // Resume from the ledger's cursor.
                    self.reader = ReaderCursor::starting_at(0);
                    continue;
                }
                self.reader = reader;
                self.settled.extend(settled.into_iter().map(|(node, _)| node));
            }
            if !sums.is_cut {
                return Ok(true);
            }
        }
    }

    /// The first CDR row of this outbox whose charge is to be posted to the ledger.
    async fn first_row_to_post(&self, outbox: &Arc<Outbox>, ledger: &dyn Ledger) -> Result<u64, Error> {
        let formers: Vec<u64> = outbox.lock_state().ownership.former_ids().collect();
        let former = formers.into_iter().filter_map(|former| ledger.posting_cursor(former)).max().unwrap_or(0);
        let first = outbox.lock_state().begin_posting(former, self.was_closed)?;
        let until = ledger.restored_until();
        let end = outbox.lock_state().posted_rows.first;
        if until.is_empty() {
            return Ok(first);
        }
        // The history gets a log's rows in order, so a restore has charged the first ones.
        let skipped = run_blocking(Arc::clone(outbox), move |outbox| {
            let mut reader = ReaderCursor::starting_at(first);
            outbox.read_finished_rows(&mut reader, end, |row| {
                row.decode().ok().is_none_or(|found| {
                    found.is_booked || is_restored(&until, &outbox.options.node, found) == Some(true)
                })
            })?;
            if reader.next_row_number() > first {
                tracing::warn!(
                    rows = reader.next_row_number() - first,
                    "ledger: CDRs from a previous cluster are not charged, because a restore or their replica has covered their time"
                );
            }
            Ok::<_, Error>(reader.next_row_number())
        });
        skipped.await.map_err(storage_error)?
    }

    /// Posts one batch of CDR charges, and returns whether the ledger accepted it. The ledger rejects a batch that does
    /// not start at the first row that it has not charged yet; that row number is then saved for the retry.
    async fn post_batch(&mut self, outbox: &Outbox, ledger: &dyn Ledger, booking: CdrPosting) -> Result<bool, Error> {
        let number = booking.outbox;
        let until = booking.until;
        let earlier = outbox.lock_state().posted_rows.found_at;
        outbox.lock_state().posted_rows.found_at = earlier.or(booking.after);
        let answer = tokio::time::timeout(LEDGER_TIMEOUT, ledger.post_charges(booking)).await;
        match answer.map_err(|_| storage_error("the ledger timed out"))?.map_err(storage_error)? {
            ChangeOutcome::Done => {
                self.reported = ReportedPostingCursor { outbox: number, cursor: Some(until) };
                outbox.lock_state().note_posted(until)?;
                Ok(true)
            }
            ChangeOutcome::Elsewhere(place) => {
                self.reported = ReportedPostingCursor { outbox: number, cursor: place };
                outbox.lock_state().posted_rows.found_at = earlier;
                Ok(false)
            }
            ChangeOutcome::Stranger => Err(storage_error("this node is no longer a member of its cluster")),
            ChangeOutcome::Known(_) | ChangeOutcome::NoAccount => {
                Err(storage_error("unexpected response from the ledger"))
            }
        }
    }

    /// Lists the ended processes whose CDRs are all charged, but whose remaining credit the ledger has not been told to
    /// release. They are this node's earlier processes, and those of removed nodes whose CDRs this node has taken over.
    fn list_runs_with_unreleased_credit(
        &self,
        outbox: &Outbox,
        ledger: &dyn Ledger,
        run: NodeRun,
    ) -> Vec<(NodeId, u64)> {
        let cluster = ledger.replicated_state();
        let taken = outbox.lock_state().replicas.nodes_with_adopted_cdrs();
        // A previous cluster's node ID is valid in this ledger only if the ledger knows that node's outbox.
        let had = |node: &NodeId| !is_former(*node) || ledger.posting_cursor(*node).is_some();
        let removed = taken.into_iter().filter(had).map(id_in_former_cluster).filter(|node| cluster.was_removed(*node));
        let all = std::iter::once((run.node, run.number)).chain(removed.map(|node| (node, ALL_RUNS)));
        all.filter(|(node, _)| !self.settled.contains(node)).collect()
    }
}
