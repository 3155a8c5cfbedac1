//! Limits the memory of a job, such as an import, by the bytes that it really allocates.
//!
//! [`MeteredSystem`] counts the allocations of each thread, and [`Pool::run`] runs a job under a limit. An allocator
//! cannot refuse a block without aborting the process, so loops whose memory grows with their input call [`check`].
//! Past the limit, that unwinds to [`Pool::run`], which frees all that the job has built. Outside a job it does
//! nothing, so the same code can also apply a committed change, which must never fail.
//!
//! A job may stop at any check. It must therefore only compute a result, and leave changes of shared state to its
//! caller. Where it has to initialise a `LazyLock` with code that checks, it does so in [`unmetered`].

mod meter;
mod row_cost;

pub use meter::MeteredSystem;

use meter::{THREAD_USAGE, ThreadUsage};
use row_cost::RowCost;
use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// A job updates its pool each time it has grown by this many bytes.
const POOL_UPDATE_STEP_BYTES: u64 = 64 << 10;

/// A job of up to this many bytes is not stopped because of other jobs, so that an import does not block small reports.
const SMALL_JOB_BYTES: u64 = 4 << 20;

thread_local! {
    static JOB: Cell<Option<Job>> = const { Cell::new(None) };
    /// The peak from which [`check`] has work to do.
    static NEXT_UPDATE_BYTES: Cell<i64> = const { Cell::new(i64::MAX) };
}

/// The job that runs on a thread.
#[derive(Clone, Copy)]
struct Job {
    pool: &'static Pool,
    limit_bytes: u64,
    /// What the job has added to its pool. This is its peak, because the allocator may keep freed memory.
    charged_bytes: u64,
    row_cost: RowCost,
}

/// The memory of all jobs that run at the same time.
#[derive(Debug, Default)]
pub struct Pool {
    used_bytes: AtomicU64,
}

/// Why a job was stopped.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BudgetExceeded {
    /// The limit of all jobs together, in bytes.
    pub limit_bytes: u64,
    /// Whether other jobs held more than this one, so that it may succeed once they have ended.
    pub is_contended: bool,
    /// How many rows like those read so far should fit, if the job reports them with [`rows_done`].
    pub fitting_rows: Option<u64>,
}

impl Pool {
    /// A pool without jobs.
    #[must_use]
    pub const fn new() -> Self {
        Self { used_bytes: AtomicU64::new(0) }
    }

    /// The bytes that the running jobs use.
    #[must_use]
    pub fn used_bytes(&self) -> u64 {
        self.used_bytes.load(Relaxed)
    }

    /// Runs `job` on this thread, for as long as it and the pool's other jobs use at most `limit_bytes`. Its panic
    /// becomes the caller's.
    ///
    /// # Errors
    /// Fails if a check found the limit exceeded. All that the job owned has been dropped then.
    pub fn run<T>(&'static self, limit_bytes: u64, job: impl FnOnce() -> T) -> Result<T, BudgetExceeded> {
        let started = Job { pool: self, limit_bytes, charged_bytes: 0, row_cost: RowCost::default() };
        let _scope = JobScope::enter(Some(started));
        match catch_unwind(AssertUnwindSafe(job)) {
            Ok(value) => Ok(value),
            Err(payload) => match payload.downcast::<BudgetExceeded>() {
                Ok(exceeded) => Err(*exceeded),
                Err(panic) => resume_unwind(panic),
            },
        }
    }
}

/// Replaces this thread's job and count until it is dropped.
struct JobScope {
    outer_job: Option<Job>,
    outer_usage: ThreadUsage,
    outer_next_update_bytes: i64,
}

impl JobScope {
    fn enter(job: Option<Job>) -> Self {
        Self {
            outer_job: JOB.replace(job),
            outer_usage: THREAD_USAGE.take(),
            outer_next_update_bytes: NEXT_UPDATE_BYTES.replace(if job.is_some() { 0 } else { i64::MAX }),
        }
    }
}

impl Drop for JobScope {
    fn drop(&mut self) {
        if let Some(ended) = JOB.replace(self.outer_job) {
            ended.pool.used_bytes.fetch_sub(ended.charged_bytes, Relaxed);
        }
        THREAD_USAGE.set(self.outer_usage);
        NEXT_UPDATE_BYTES.set(self.outer_next_update_bytes);
    }
}

/// Stops this thread's job if it is over its limit. Cheap enough to call for every row.
#[inline]
pub fn check() {
    if THREAD_USAGE.get().peak >= NEXT_UPDATE_BYTES.get() {
        check_room(0);
    }
}

/// Stops this thread's job unless it has room for `bytes` more. Call it before a step that cannot [`check`] as it goes,
/// such as a library's parser.
pub fn check_room(bytes: usize) {
    let Some(mut job) = JOB.get() else { return };
    let usage = THREAD_USAGE.get();
    let needed = not_negative(usage.peak).max(not_negative(usage.held).saturating_add(bytes as u64));
    let added = needed.saturating_sub(job.charged_bytes);
    let own = job.charged_bytes + added;
    let others = job.pool.used_bytes().saturating_sub(job.charged_bytes);
    if own.saturating_add(others) <= job.limit_bytes || own <= SMALL_JOB_BYTES.min(job.limit_bytes) {
        job.pool.used_bytes.fetch_add(added, Relaxed);
        job.charged_bytes = own;
        JOB.set(Some(job));
        NEXT_UPDATE_BYTES.set(i64::try_from(own + POOL_UPDATE_STEP_BYTES).unwrap_or(i64::MAX));
        return;
    }
    // A check in a destructor must not unwind a second time.
    NEXT_UPDATE_BYTES.set(i64::MAX);
    // Unlike `panic!`, this does not run the panic hook, which would log a fault.
    resume_unwind(Box::new(BudgetExceeded {
        limit_bytes: job.limit_bytes,
        is_contended: others > own && own <= job.limit_bytes,
        fitting_rows: job.row_cost.fitting_rows(job.limit_bytes),
    }));
}

/// Like [`check`], and reports that the job has processed `rows` rows so far, for [`BudgetExceeded::fitting_rows`]. A
/// lower count than before begins another pass over the same rows.
pub fn rows_done(rows: usize) {
    let Some(mut job) = JOB.get() else { return };
    job.row_cost.record(rows as u64, not_negative(THREAD_USAGE.get().held));
    JOB.set(Some(job));
    check();
}

/// The bytes that this thread's job may still allocate; `None` outside a job.
#[must_use]
pub fn remaining_bytes() -> Option<u64> {
    let job = JOB.get()?;
    let others = job.pool.used_bytes().saturating_sub(job.charged_bytes);
    Some(job.limit_bytes.saturating_sub(others).saturating_sub(not_negative(THREAD_USAGE.get().held)))
}

/// Runs `work` outside this thread's job: it is not stopped, and what it allocates and frees is not counted.
pub fn unmetered<T>(work: impl FnOnce() -> T) -> T {
    let _scope = JobScope::enter(None);
    work()
}

fn not_negative(bytes: i64) -> u64 {
    u64::try_from(bytes).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::hint::black_box;

    #[global_allocator]
    static ALLOCATOR: MeteredSystem = MeteredSystem;

    const MB: usize = 1 << 20;
    const LIMIT: u64 = 20 << 20;

    fn read_rows(count: usize, bytes_each: usize) -> Vec<Vec<u8>> {
        let mut rows = Vec::new();
        while rows.len() < count {
            rows.push(black_box(vec![0; bytes_each]));
            rows_done(rows.len());
        }
        rows
    }

    #[test]
    fn a_job_is_limited_by_its_bytes_and_not_by_its_rows() {
        static POOL: Pool = Pool::new();
        assert_eq!(POOL.run(LIMIT, || read_rows(1_000, 10_000).len()), Ok(1_000));
        let exceeded = POOL.run(LIMIT, || read_rows(1_000, 100_000).len());
        assert_eq!(exceeded, Err(BudgetExceeded { limit_bytes: LIMIT, is_contended: false, fitting_rows: Some(26) }));
        assert_eq!(POOL.used_bytes(), 0);
        assert_eq!(read_rows(1_000, 100_000).len(), 1_000, "the limit ends with the job");
    }

    #[test]
    fn freed_memory_can_be_used_again_but_a_peak_between_checks_counts() {
        static POOL: Pool = Pool::new();
        let briefly = |bytes: usize| {
            drop(black_box(vec![0_u8; bytes]));
            check();
        };
        assert!(POOL.run(LIMIT, || (0..10).for_each(|_| briefly(15 * MB))).is_ok());
        assert!(POOL.run(LIMIT, || briefly(25 * MB)).is_err());
    }

    #[test]
    fn a_step_without_room_is_not_begun() {
        static POOL: Pool = Pool::new();
        let after_15_mb = |bytes: usize| {
            let _rows = read_rows(15, MB);
            assert!(remaining_bytes().is_some_and(|left| left >> 20 == 4));
            check_room(bytes);
        };
        assert!(POOL.run(LIMIT, || after_15_mb(4 * MB)).is_ok());
        assert!(POOL.run(LIMIT, || after_15_mb(6 * MB)).is_err());
    }

    #[test]
    fn jobs_share_the_limit_and_a_small_one_still_runs() {
        static POOL: Pool = Pool::new();
        let large = || {
            let _rows = read_rows(19, MB);
            assert!(POOL.run(LIMIT, || read_rows(3, MB)).is_ok());
            assert!(POOL.run(LIMIT, || read_rows(8, MB)).is_err_and(|exceeded| exceeded.is_contended));
        };
        assert!(POOL.run(LIMIT, large).is_ok());
        assert!(POOL.run(LIMIT, || read_rows(8, MB)).is_ok());
    }

    #[test]
    fn unmetered_work_is_neither_stopped_nor_credited() {
        static POOL: Pool = Pool::new();
        assert!(POOL.run(LIMIT, || unmetered(|| read_rows(30, MB))).is_ok());
        let foreign = read_rows(30, MB);
        let job = || {
            unmetered(|| drop(foreign));
            read_rows(30, MB)
        };
        assert!(POOL.run(LIMIT, job).is_err());
    }

    #[test]
    fn a_panic_is_passed_on_and_frees_the_budget() {
        static POOL: Pool = Pool::new();
        let job = || {
            let _rows = read_rows(10, MB);
            resume_unwind(Box::new("a fault"))
        };
        assert!(catch_unwind(|| POOL.run::<()>(LIMIT, job)).is_err());
        assert_eq!(POOL.used_bytes(), 0);
    }
}
