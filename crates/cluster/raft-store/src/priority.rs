//! Runs background work on a blocking thread at low priority, so that calls get the CPU first.
//!
//! A million rates cost each node seconds of CPU. At equal priority, an incoming message waits for that work's time
//! slice to end, or for several slices on few cores. A higher nice value alone does not prevent this, since a running
//! thread may finish its slice. So the work also requests a longer slice, which lets the scheduler (Linux 6.12 and
//! later) preempt it at any time for threads with a shorter one, as all others have. The slice is only slightly longer:
//! two such threads on one CPU can owe each other up to a slice, and call threads wait while that is repaid.
//!
//! Even so, a thread that has just exceeded its share is skipped until the next scheduler tick. The work therefore
//! [yields](give_way) more often than that. While the node has calls, it sleeps briefly even if no thread is waiting,
//! so that one that wakes up finds the CPU free.

#![allow(unsafe_code, reason = "sched_setattr has no safe form in the library")]

use rustix::process::{Pid, getpriority_process, setpriority_process};
use std::cell::Cell;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// The nice value for background work (setpriority(2)). Other threads have 0, or the process's initial value.
const BACKGROUND_NICE: i32 = 10;
/// The time slice for background work, in nanoseconds. The default is at most 2.8 ms.
const BACKGROUND_TIME_SLICE_NS: u64 = 3_000_000;
/// The value that selects the scheduler's default time slice.
const DEFAULT_TIME_SLICE_NS: u64 = 0;
/// Work time between two pauses. A scheduler tick is 1 to 10 ms.
const BACKGROUND_YIELD_INTERVAL: Duration = Duration::from_micros(500);
/// The length of a pause in background work. About ten SIP messages or other call events can be processed in that time.
const BACKGROUND_YIELD_PAUSE: Duration = Duration::from_micros(200);

thread_local! {
    /// When this thread last yielded. Set only while it does background work.
    static LAST_YIELD: Cell<Option<Instant>> = const { Cell::new(None) };
}

static NODE_HAS_ACTIVE_CALLS: AtomicBool = AtomicBool::new(false);

/// Tells background work whether this process has calls or SIP requests to pause for.
pub fn set_has_calls(has_calls: bool) {
    NODE_HAS_ACTIVE_CALLS.store(has_calls, Ordering::Relaxed);
}

/// A yield point for long work. Sleeps briefly if there are calls, and this thread has run at low priority for a while.
/// Also stops a job that is over its [memory budget](memory_budget).
pub fn give_way() {
    memory_budget::check();
    if NODE_HAS_ACTIVE_CALLS.load(Ordering::Relaxed) {
        give_way_by(|| std::thread::sleep(BACKGROUND_YIELD_PAUSE));
    }
}

fn give_way_by(pause: impl FnOnce()) {
    let Some(last) = LAST_YIELD.get() else { return };
    if last.elapsed() >= BACKGROUND_YIELD_INTERVAL {
        pause();
        LAST_YIELD.set(Some(Instant::now()));
    }
}

/// Keeps this thread's priority low until dropped.
#[derive(Debug)]
pub struct LowThreadPriorityGuard {
    /// The previous nice value; `None` if unchanged.
    before: Option<i32>,
    /// Whether no other guard was active on this thread.
    is_outermost: bool,
}

impl LowThreadPriorityGuard {
    /// Lowers this thread's priority, but only if it can be restored (`RLIMIT_NICE`, `CAP_SYS_NICE`), since the thread
    /// is reused for other work. Where it cannot, as in most containers, the work still [yields](give_way) to calls.
    #[must_use]
    pub fn begin() -> Self {
        static CAN_RESTORE_PRIORITY: OnceLock<bool> = OnceLock::new();
        let may_return = || std::thread::spawn(|| lower().is_some_and(raise)).join().unwrap_or(false);
        let before = if *CAN_RESTORE_PRIORITY.get_or_init(may_return) { lower() } else { None };
        let is_outermost = LAST_YIELD.get().is_none();
        if is_outermost {
            LAST_YIELD.set(Some(Instant::now()));
        }
        Self { before, is_outermost }
    }
}

impl Drop for LowThreadPriorityGuard {
    fn drop(&mut self) {
        if self.is_outermost {
            LAST_YIELD.set(None);
        }
        if let Some(before) = self.before {
            raise(before);
        }
    }
}

/// Returns the previous nice value, or `None` if the priority is already as low or cannot be changed. On Linux this
/// affects only the calling thread.
fn lower() -> Option<i32> {
    let before = getpriority_process(None).ok().filter(|before| *before < BACKGROUND_NICE)?;
    set(0, BACKGROUND_NICE, BACKGROUND_TIME_SLICE_NS).then_some(before)
}

fn raise(to: i32) -> bool {
    set(0, to, DEFAULT_TIME_SLICE_NS)
}

/// Lowers the priority of RocksDB's process-wide background threads. Writes go to memory first, so a writer waits for
/// these threads only if memory fills faster than they flush.
pub(crate) fn lower_rocksdb() {
    let threads = std::fs::read_dir("/proc/self/task").into_iter().flatten().flatten();
    for thread in threads {
        let name = std::fs::read_to_string(thread.path().join("comm")).unwrap_or_default();
        let id = thread.file_name().to_str().and_then(|id| id.parse().ok());
        if let Some(id) = id.filter(|_| name.starts_with("rocksdb:"))
            && let Ok(before) = getpriority_process(Pid::from_raw(id))
        {
            set(id, before.max(BACKGROUND_NICE), BACKGROUND_TIME_SLICE_NS);
        }
    }
}

/// Sets the nice value and slice of a thread (0 for the caller), and returns whether it succeeded. A system call filter
/// may allow only the nice value.
fn set(thread: libc::pid_t, nice: i32, slice: u64) -> bool {
    set_both(thread, nice, slice) || setpriority_process(Pid::from_raw(thread), nice).is_ok()
}

fn set_both(thread: libc::pid_t, nice: i32, slice: u64) -> bool {
    // SAFETY: the struct has only integer fields, so all zeros is valid.
    let mut attributes: libc::sched_attr = unsafe { std::mem::zeroed() };
    attributes.size = size_of::<libc::sched_attr>() as u32;
    attributes.sched_flags = libc::SCHED_FLAG_KEEP_POLICY as u64;
    attributes.sched_nice = nice;
    attributes.sched_runtime = slice;
    // SAFETY: the kernel reads only `attributes.size` bytes, which is the size of the struct.
    unsafe { libc::syscall(libc::SYS_sched_setattr, thread, &raw const attributes, 0) == 0 }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nice() -> i32 {
        getpriority_process(None).expect("it can be read")
    }

    /// The time slice in nanoseconds; 0 if the kernel does not report one.
    fn slice(thread: libc::pid_t) -> u64 {
        // SAFETY: the struct has only integer fields, so all zeros is valid, and the kernel writes at most the given
        // size.
        unsafe {
            let mut attributes: libc::sched_attr = std::mem::zeroed();
            let size = size_of::<libc::sched_attr>();
            assert_eq!(libc::syscall(libc::SYS_sched_getattr, thread, &raw mut attributes, size, 0), 0);
            attributes.sched_runtime
        }
    }

    #[test]
    fn a_thread_has_a_low_priority_only_for_the_requested_time() {
        let before = (nice(), slice(0));
        {
            let _low = LowThreadPriorityGuard::begin();
            // If the priority could not be restored afterwards, it is left unchanged.
            let may_return =
                std::thread::spawn(move || set(0, BACKGROUND_NICE, BACKGROUND_TIME_SLICE_NS) && raise(before.0));
            let expected = if may_return.join().expect("it ends") { before.0.max(BACKGROUND_NICE) } else { before.0 };
            assert_eq!(nice(), expected);
            if expected > before.0 && before.1 > 0 {
                assert_eq!(slice(0), BACKGROUND_TIME_SLICE_NS);
            }
        }
        assert_eq!((nice(), slice(0)), before);
    }

    #[test]
    fn only_a_low_priority_thread_yields_and_only_after_its_interval() {
        let paused = || {
            let mut paused = false;
            give_way_by(|| paused = true);
            paused
        };
        let wait = |since: Instant| {
            while since.elapsed() < BACKGROUND_YIELD_INTERVAL {
                std::hint::spin_loop();
            }
        };
        wait(Instant::now());
        assert!(!paused(), "its priority is the usual one");
        let low = LowThreadPriorityGuard::begin();
        let began = LAST_YIELD.get().expect("it yields even if its priority cannot be lowered");
        assert!(!paused() || began.elapsed() >= BACKGROUND_YIELD_INTERVAL, "it has just begun");
        drop(LowThreadPriorityGuard::begin());
        let last = LAST_YIELD.get().expect("the outer guard is active");
        wait(last);
        assert!(paused(), "a while has passed");
        assert!(LAST_YIELD.get() > Some(last), "the next while begins");
        drop(low);
        wait(Instant::now());
        assert!(!paused(), "its priority is the usual one again");
    }

    #[test]
    fn rocksdb_background_work_is_preemptible() {
        let folder = tempfile::tempdir().expect("a folder");
        let _db = rocksdb::DB::open_default(folder.path()).expect("it opens");
        lower_rocksdb();
        let mut found = 0;
        for thread in std::fs::read_dir("/proc/self/task").expect("proc is there").flatten() {
            let name = std::fs::read_to_string(thread.path().join("comm")).unwrap_or_default();
            let id: i32 = thread.file_name().to_str().and_then(|id| id.parse().ok()).expect("a number");
            if name.starts_with("rocksdb:") && slice(0) > 0 {
                found += 1;
                assert_eq!(slice(id), BACKGROUND_TIME_SLICE_NS, "{name}");
            }
        }
        assert!(found > 0 || slice(0) == 0, "RocksDB names its threads otherwise now");
    }
}
