//! The node's memory budget for requests whose memory grows with their input or with the tables.

use crate::node::memory::available_bytes;
use api::Problem;
use memory_budget::{BudgetExceeded, Pool};
use raft_store::{Handle, Revision, RevisionInfo};
use schema::{RowDiff, RowKey};

/// The share of the available memory that all jobs may use together, in percent. The rest is for calls, for a job's
/// growth between two checks, and for the commit, which builds the changed tables again and cannot be stopped.
const BUDGET_PERCENT: u64 = 40;
/// The budget however little memory is available, in bytes.
const MIN_BUDGET_BYTES: u64 = 32 << 20;
/// A small rollback must be possible however short of memory the node is, because it may be the remedy.
const MAX_UNCHECKED_ROLLBACK_ROWS: u64 = 10_000;

/// Memory belongs to the process, so all its nodes share one pool.
static POOL: Pool = Pool::new();

/// What a job works on, which decides how its refusal is worded.
#[derive(Clone, Copy, Debug)]
pub enum JobKind<'n> {
    /// The rows of the file with this name.
    File(&'n str),
    /// The rows of the file with this name, which replace all others.
    ReplacingFile(&'n str),
    /// The backup with this name.
    Backup(&'n str),
    /// TOML files.
    Document,
    /// All tables as TOML.
    Export,
    /// The rows of past revisions.
    History,
    /// A report, a reconciliation, an invoice file, or work on rate decks.
    Query,
}

/// The bytes that all jobs may use together.
fn budget_bytes() -> u64 {
    let Some(available) = available_bytes() else { return u64::MAX };
    // The memory of running jobs is no longer available, but is part of the budget.
    (available.saturating_add(POOL.used_bytes()) / 100 * BUDGET_PERCENT).max(MIN_BUDGET_BYTES)
}

/// Runs `job` on this thread, which must be allowed to block. The job may be stopped at any point where it
/// [checks](memory_budget::check) its memory, so it must not change shared state.
///
/// # Errors
/// The job's own error, 422 if it does not fit into the budget, or 503 if other jobs hold most of the budget.
pub fn within_budget<T>(kind: JobKind<'_>, job: impl FnOnce() -> Result<T, Problem>) -> Result<T, Problem> {
    // Only bulk allocations are counted. The scope also returns freed memory to the kernel, or else the next job would
    // find less available.
    let _bulk = kv_store::bulk::enter();
    POOL.run(budget_bytes(), job).unwrap_or_else(|exceeded| Err(refusal(kind, exceeded)))
}

/// Stops the calling job unless the budget also covers proposing a change of `rows` rows as a whole. Unlike for
/// staged rows, the Raft leader then holds a key and a step in each direction for every row.
pub fn check_room_to_propose(rows: usize) {
    memory_budget::check_room(rows * (size_of::<RowKey>() + 2 * size_of::<RowDiff>()));
}

/// The diff of a past revision, one line per row.
///
/// # Errors
/// As [`within_budget`] and [`Handle::show`].
pub async fn show_revision(tables: &Handle, revision: Revision) -> Result<Vec<String>, Problem> {
    let tables = tables.clone();
    read_history(move || Ok(tables.read_diff(revision)?)).await
}

/// Checks that the budget covers a rollback to `revision`, or with `only` the reversal of that revision alone. The
/// rollback itself cannot be stopped.
///
/// # Errors
/// As [`within_budget`]. Other errors are left to the rollback.
pub async fn check_rollback(tables: &Handle, revision: Revision, only: bool) -> Result<(), Problem> {
    let is_reverted = |info: &&RevisionInfo| if only { info.revision == revision } else { info.revision > revision };
    let rows: u64 = tables.history().iter().filter(is_reverted).map(RevisionInfo::rows).sum();
    if rows <= MAX_UNCHECKED_ROLLBACK_ROWS {
        return Ok(());
    }
    let tables = tables.clone();
    let rehearse = move || {
        let view = tables.view();
        if let Ok(reverted) = tables.reverted(&view, revision, only) {
            drop(view.tables().diff(&reverted).lines(view.tables()));
        }
        Ok(())
    };
    read_history(rehearse).await
}

async fn read_history<T: Send + 'static>(
    job: impl FnOnce() -> Result<T, Problem> + Send + 'static,
) -> Result<T, Problem> {
    let read = tokio::task::spawn_blocking(move || {
        let _low = raft_store::LowThreadPriorityGuard::begin();
        within_budget(JobKind::History, job)
    });
    read.await.map_err(|error| Problem::new(500, format!("internal error: {error}")))?
}

/// Checks that the budget has `needed_bytes` left, to receive or parse a request's body of `body_bytes`.
///
/// # Errors
/// 422 with the size that would fit, or 503 if the body would fit without the running jobs.
pub fn check_body(body_bytes: usize, needed_bytes: usize) -> Result<(), Problem> {
    let budget = budget_bytes();
    let needed = needed_bytes as u64;
    if needed <= budget.saturating_sub(POOL.used_bytes()) {
        return Ok(());
    }
    count_refusal(budget);
    if needed <= budget {
        return Err(busy());
    }
    let fitting_kb = (body_bytes as u64 >> 10).saturating_mul(budget) / needed;
    let hint = format!("send it in parts of less than {fitting_kb} KB, or give the node more memory");
    Err(too_large("the request", budget).at("the body").hint(hint))
}

fn refusal(kind: JobKind<'_>, exceeded: BudgetExceeded) -> Problem {
    let BudgetExceeded { limit_bytes, is_contended, fitting_rows } = exceeded;
    count_refusal(limit_bytes);
    if is_contended {
        return busy();
    }
    let parts = fitting_rows.map_or("smaller parts".to_owned(), |rows| format!("parts of at most {rows} rows"));
    let (subject, file, remedy) = match kind {
        JobKind::File(name) => ("the file", Some(name), format!("split it into {parts}")),
        JobKind::ReplacingFile(name) => ("the file", Some(name), format!("import it without --replace in {parts}")),
        JobKind::Backup(name) => ("the backup", Some(name), "restore it on a larger node".to_owned()),
        JobKind::Document => ("the document", None, format!("use `tandem import` for long lists, apply it in {parts}")),
        JobKind::Export => ("the export", None, "use `tandem backup FILE`".to_owned()),
        JobKind::History => ("the change", None, "import the earlier rows in parts instead".to_owned()),
        JobKind::Query if fitting_rows.is_some() => ("the file", None, format!("split it into {parts}")),
        JobKind::Query => ("the request", None, "ask for a shorter period or fewer decks".to_owned()),
    };
    let problem = too_large(subject, limit_bytes).hint(format!("{remedy}, or give the node more memory"));
    match file {
        Some(name) => problem.at(name),
        None => problem,
    }
}

fn too_large(subject: &str, budget_bytes: u64) -> Problem {
    let megabytes = budget_bytes >> 20;
    Problem::new(422, format!("{subject} needs more than the {megabytes} MB of memory that this node can spare"))
}

fn busy() -> Problem {
    Problem::new(503, "other imports or reports are using the memory that this node can spare")
        .hint("try again when they are done")
}

fn count_refusal(budget_bytes: u64) {
    metrics::counter!("tandem_queue_full_total", "queue" => "memory").increment(1);
    tracing::warn!(budget_mb = budget_bytes >> 20, "memory: a request exceeds the budget and is rejected");
}
