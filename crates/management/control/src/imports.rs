//! Import requests, their uploaded contents and their progress.
//!
//! A file is never buffered whole: chunks wait in a short queue, which applies backpressure to the sender.

pub mod workbook;

use crate::simulate::RecentCallsForSimulation;
use api::Problem;
use bytes::Bytes;
use importer::{DidImportOptions, ImportOptions, UserImportOptions};
use raft_store::Authorship;
use schema::Country;
use schema::resource::RiskyEditOptIns;
use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};
use tokio::sync::mpsc;

/// The most concurrent imports. Each may hold millions of rows.
const MAX_CONCURRENT_IMPORTS: usize = 2;
/// How many imports are kept for status queries.
const MAX_RETAINED_IMPORTS: usize = 32;
/// The most chunks of an uploaded file that may wait to be parsed.
const MAX_QUEUED_UPLOAD_CHUNKS: usize = 16;

/// What is imported.
#[derive(Clone, Debug)]
pub enum ImportTarget {
    /// Rates of a deck.
    Rates {
        /// The rate deck. It must already exist, because a file does not specify its currency.
        deck: String,
        /// Answer with a preview, and with the errors of the file as its questions. Implies a dry run.
        preview: bool,
        /// Past calls on which to simulate the rates.
        past: Option<RecentCallsForSimulation>,
    },
    /// DIDs.
    Numbers(DidImportOptions, RiskyEditOptIns),
    /// Ported numbers and their LRNs, with the country for numbers written without one.
    Ported(Option<Country>),
    /// The do-not-originate list, with the country for numbers written without one.
    Dno(Option<Country>),
    /// Origin zones, with the deck whose name begins their names.
    Zones(Option<String>),
    /// SIP users.
    Users(UserImportOptions, RiskyEditOptIns),
    /// Rows of one of [`importer::TableRows::KINDS`].
    Table(schema::Kind, RiskyEditOptIns),
    /// All tables, from a backup.
    Backup,
}

impl ImportTarget {
    /// The past calls on which to simulate the import.
    #[must_use]
    pub const fn past(&self) -> Option<&RecentCallsForSimulation> {
        if let Self::Rates { past, .. } = self { past.as_ref() } else { None }
    }

    /// The requested exceptions to the ownership rules, such as moving rows between accounts. `None` if the imported
    /// rows belong to no account.
    #[must_use]
    pub const fn permits(&self) -> Option<RiskyEditOptIns> {
        if let Self::Numbers(_, permits) | Self::Users(_, permits) | Self::Table(_, permits) = self {
            Some(*permits)
        } else {
            None
        }
    }

    fn name(&self) -> String {
        let name = match self {
            Self::Table(kind, _) => return kind.plural(),
            Self::Rates { .. } => "rates",
            Self::Numbers(..) => "numbers",
            Self::Ported(_) => "ported",
            Self::Dno(_) => "dno",
            Self::Zones(_) => "zones",
            Self::Users(..) => "users",
            Self::Backup => "backup",
        };
        name.to_owned()
    }
}

/// A file to import atomically.
pub struct Import {
    /// The kind of rows.
    pub what: ImportTarget,
    /// The file's name, for messages only.
    pub file: String,
    /// The sheet to read, if the file is a workbook with several.
    pub sheet: Option<String>,
    /// The operator's options for the file's columns, remarks and notes.
    pub profile: ImportOptions,
    /// Whether to delete rows that are not in the file: the deck's rates, all DIDs, or all ported numbers. A backup
    /// always does.
    pub replace: bool,
    /// Whether to replace what customers and operators have changed in the existing rows. A backup always does.
    pub overwrite: bool,
    /// Only report what would change.
    pub dry_run: bool,
    /// Refuse unless the tables are at this revision.
    pub expect: Option<u64>,
    /// Refuse to overwrite rows that have changed since this revision. By default, since the import began.
    pub since: Option<u64>,
    /// The author and comment of the revision.
    pub by: Authorship,
    /// The file's contents.
    pub upload: Upload,
    /// Where the importer reports its progress.
    pub progress: Arc<ImportProgress>,
}

/// Converts the error of an import. A conflict with another change has the status and code of an unexpected revision.
pub(crate) fn failure(tables: &raft_store::Handle, error: raft_store::TableStoreError) -> Problem {
    let problem = Problem::from(error);
    if problem.code != api::Code::PreconditionFailed {
        return problem;
    }
    Problem { status: 409, revision: Some(tables.revision()), ..problem }.code(api::Code::RevisionMismatch)
}

/// A file's contents as they arrive. Read it on a blocking thread, never in the request's task, which also feeds the
/// chunks.
pub struct Upload {
    pieces: mpsc::Receiver<Option<Bytes>>,
}

impl Upload {
    /// Creates an upload and the queue that feeds it. `None` in the queue marks the end of the file.
    #[must_use]
    pub fn channel() -> (mpsc::Sender<Option<Bytes>>, Self) {
        let (sender, pieces) = mpsc::channel(MAX_QUEUED_UPLOAD_CHUNKS);
        (sender, Self { pieces })
    }

    /// Waits for the next chunk; `None` at the end of the file.
    ///
    /// # Errors
    /// Fails if the sender disconnects mid-file. The data received so far must then be discarded.
    pub fn read(&mut self) -> Result<Option<Bytes>, Problem> {
        self.pieces.blocking_recv().ok_or_else(|| Problem::new(400, "the upload was interrupted").hint("send it again"))
    }

    /// Passes on the chunks until the file ends or `enough` returns `true`.
    ///
    /// # Errors
    /// As [`Upload::read`].
    pub(crate) fn feed(mut self, mut enough: impl FnMut(&[u8]) -> bool) -> Result<(), Problem> {
        while let Some(bytes) = self.read()? {
            raft_store::give_way();
            if enough(&bytes) {
                break;
            }
            // The connection's thread has allocated the chunk, so freeing it must not add to this job's budget.
            memory_budget::unmetered(|| drop(bytes));
        }
        Ok(())
    }
}

/// An import's progress. Written by the importer and read by status queries.
#[derive(Debug, Default)]
pub struct ImportProgress {
    bytes: AtomicU64,
    rows: AtomicU64,
    written: AtomicU64,
    stage: AtomicU64,
    /// When the first rows were reported as replicated, and how many.
    first_written: std::sync::OnceLock<(Instant, u64)>,
}

/// The stages of a running import, in order. A finished one is described by its result.
const IMPORT_STAGES: [&str; 3] = ["reading", "checking", "writing"];

impl ImportProgress {
    /// Reports that `bytes` more bytes of the file have arrived.
    pub fn received(&self, bytes: usize) {
        self.bytes.fetch_add(bytes as u64, Relaxed);
    }

    /// Reports that the file has been read and its `rows` rows are being validated.
    pub fn checking(&self, rows: u64) {
        self.rows.store(rows, Relaxed);
        self.stage.store(1, Relaxed);
    }

    /// Reports how many rows are replicated to a quorum.
    pub fn written(&self, rows: u64) {
        self.written.store(rows, Relaxed);
        self.stage.store(2, Relaxed);
        if rows > 0 {
            self.first_written.get_or_init(|| (Instant::now(), rows));
        }
    }

    /// Estimates the seconds until the last row is replicated.
    fn estimate_seconds_left(&self) -> Option<u64> {
        let (since, rows_then) = self.first_written.get()?;
        let written = self.written.load(Relaxed);
        let left = self.rows.load(Relaxed).saturating_sub(written);
        if left == 0 || written <= *rows_then {
            return None;
        }
        let milliseconds = since.elapsed().as_millis() * u128::from(left) / u128::from(written - rows_then);
        u64::try_from(milliseconds.div_ceil(1000)).ok()
    }
}

/// One import.
struct ImportJob {
    id: String,
    what: String,
    file: String,
    author: api::Author,
    progress: Arc<ImportProgress>,
    began: Instant,
    end: Mutex<Option<(Duration, Option<String>)>>,
}

impl ImportJob {
    fn runs(&self) -> bool {
        self.end.lock().unwrap_or_else(PoisonError::into_inner).is_none()
    }

    fn state(&self) -> api::ImportState {
        let end = self.end.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let stage = usize::try_from(self.progress.stage.load(Relaxed)).unwrap_or(0).min(IMPORT_STAGES.len() - 1);
        let seconds_left = if end.is_none() { self.progress.estimate_seconds_left() } else { None };
        let (took, stage, error) = match end {
            None => (self.began.elapsed(), IMPORT_STAGES[stage], None),
            Some((took, None)) => (took, "done", None),
            Some((took, error)) => (took, "failed", error),
        };
        api::ImportState {
            id: self.id.clone(),
            what: self.what.clone(),
            file: self.file.clone(),
            author: self.author.clone(),
            stage: stage.to_owned(),
            bytes: self.progress.bytes.load(Relaxed),
            rows: self.progress.rows.load(Relaxed),
            written: self.progress.written.load(Relaxed),
            seconds: took.as_secs_f64(),
            seconds_left,
            error,
        }
    }
}

/// The imports of this node, the newest first.
#[derive(Clone, Default)]
pub struct Imports(Arc<Mutex<VecDeque<Arc<ImportJob>>>>);

/// Marks an import as running until it is dropped.
pub struct ImportGuard(Arc<ImportJob>);

impl Imports {
    /// Registers a new import, if a slot is free.
    ///
    /// # Errors
    /// 503 if too many imports are running, 409 if one with this ID is.
    pub fn begin(&self, id: &str, what: &ImportTarget, file: &str, by: &Authorship) -> Result<ImportGuard, Problem> {
        let mut entries = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if entries.iter().filter(|entry| entry.runs()).count() >= MAX_CONCURRENT_IMPORTS {
            return Err(Problem::new(503, "this node is already running its maximum number of imports")
                .hint("try again when they are done"));
        }
        if entries.iter().any(|entry| entry.id == id && entry.runs()) {
            return Err(Problem::new(409, format!("an import `{id}` is already running"))
                .field("id")
                .hint("choose another id"));
        }
        let entry = ImportJob {
            id: id.to_owned(),
            what: what.name(),
            file: file.to_owned(),
            author: api::Author::new(&by.token, &by.who),
            progress: Arc::default(),
            began: Instant::now(),
            end: Mutex::new(None),
        };
        let entry = Arc::new(entry);
        entries.push_front(entry.clone());
        entries.truncate(MAX_RETAINED_IMPORTS);
        Ok(ImportGuard(entry))
    }

    /// The state of all imports that are kept.
    pub fn list(&self) -> Vec<api::ImportState> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).iter().map(|entry| entry.state()).collect()
    }
}

impl ImportGuard {
    /// Where the importer reports its progress.
    pub fn progress(&self) -> Arc<ImportProgress> {
        self.0.progress.clone()
    }

    /// Records the result.
    pub fn end(&self, error: Option<&Problem>) {
        let mut end = self.0.end.lock().unwrap_or_else(PoisonError::into_inner);
        if end.is_none() {
            *end = Some((self.0.began.elapsed(), error.map(|problem| problem.error.clone())));
        }
    }
}

impl Drop for ImportGuard {
    fn drop(&mut self) {
        self.end(Some(&Problem::new(400, "the client disconnected")));
    }
}
