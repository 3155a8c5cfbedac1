//! Aborts the process if its runtime stalls while the machine is running. A restart by the supervisor is better than a
//! hung node, whose calls have been taken over anyway.
//!
//! It counts only time during which its own thread runs, so a stopped process or paused machine does not trigger it.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// The longest stall of the async runtime before the watchdog aborts the process. The other nodes have long given up on
/// this one by then, and no load causes such a delay.
pub(crate) const WATCHDOG_STALL_TIMEOUT: Duration = Duration::from_secs(20);
/// Number of checks within [`WATCHDOG_STALL_TIMEOUT`].
const WATCHDOG_CHECKS_PER_TIMEOUT: u32 = 40;
/// Timeout for the final log message.
const WATCHDOG_FINAL_LOG_TIMEOUT: Duration = Duration::from_secs(2);

/// A heartbeat counter that a runtime task increments several times per check.
#[derive(Clone, Default)]
struct WatchdogHeartbeat(Arc<AtomicU64>);

/// The watchdog's state between checks.
struct WatchdogState {
    limit: Duration,
    seen: u64,
    /// The time of the last check.
    looked: Instant,
    /// How long the heartbeat has not advanced while this thread was running.
    still: Duration,
}

impl WatchdogState {
    fn new(limit: Duration, now: Instant) -> Self {
        Self { limit, seen: 0, looked: now, still: Duration::ZERO }
    }

    fn pause(&self) -> Duration {
        self.limit / WATCHDOG_CHECKS_PER_TIMEOUT
    }

    /// Whether the heartbeat has stalled for too long. A late check adds only a limited amount to the stall, since the
    /// watchdog's own thread was paused too.
    fn is_over(&mut self, now: Instant, beat: u64) -> bool {
        let since = now.saturating_duration_since(self.looked).min(self.pause() * 2);
        self.looked = now;
        self.still = if beat == self.seen { self.still + since } else { Duration::ZERO };
        self.seen = beat;
        self.still >= self.limit
    }
}

/// Watches the runtime that this is called in, until the process ends.
///
/// # Errors
/// Fails if the thread cannot be started.
pub(crate) fn start() -> std::io::Result<()> {
    watch(WATCHDOG_STALL_TIMEOUT, || {
        let message = std::thread::spawn(|| {
            tracing::error!(
                limit_s = WATCHDOG_STALL_TIMEOUT.as_secs(),
                threads = %threads(Path::new("/proc/self/task")),
                "watchdog: the process has stalled; exiting so that it is restarted"
            );
            crate::logging::flush();
        });
        // The cause of the stall may block the log too.
        let deadline = Instant::now() + WATCHDOG_FINAL_LOG_TIMEOUT;
        while !message.is_finished() && Instant::now() < deadline {
            std::thread::sleep(WATCHDOG_FINAL_LOG_TIMEOUT / 100);
        }
        std::process::abort();
    })
}

fn watch(limit: Duration, end: impl FnOnce() + Send + 'static) -> std::io::Result<()> {
    let beat = WatchdogHeartbeat::default();
    let mut watch = WatchdogState::new(limit, Instant::now());
    let (beating, pause) = (beat.clone(), watch.pause());
    supervise::spawn(async move {
        loop {
            beating.0.fetch_add(1, Ordering::Relaxed);
            tokio::time::sleep(pause / 4).await;
        }
    });
    std::thread::Builder::new().name("watchdog".into()).spawn(move || {
        loop {
            std::thread::sleep(pause);
            // The runtime has shut down and dropped the heartbeat task.
            if Arc::strong_count(&beat.0) == 1 {
                return;
            }
            if watch.is_over(Instant::now(), beat.0.load(Ordering::Relaxed)) {
                return end();
            }
        }
    })?;
    Ok(())
}

/// Each thread's name, state and kernel wait channel (`man 5 proc`).
fn threads(tasks: &Path) -> String {
    let Ok(tasks) = std::fs::read_dir(tasks) else { return String::new() };
    let read = |path: std::path::PathBuf| std::fs::read_to_string(path).unwrap_or_default();
    let lines = tasks.flatten().map(|task| {
        let (name, waits) = (read(task.path().join("comm")), read(task.path().join("wchan")));
        let stat = read(task.path().join("stat"));
        let state = stat.rsplit_once(')').and_then(|(_, rest)| rest.trim_start().chars().next()).unwrap_or('?');
        format!("{} {state} {}", name.trim(), waits.trim())
    });
    lines.collect::<Vec<_>>().join("; ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc;

    fn runtime() -> tokio::runtime::Runtime {
        tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_time().build().expect("a runtime")
    }

    #[test]
    fn a_runtime_whose_workers_all_hang_is_ended() {
        let (runtime, (ended, is_ended)) = (runtime(), mpsc::channel());
        let (go_on, may_go_on) = mpsc::channel::<()>();
        runtime.block_on(async move {
            watch(Duration::from_millis(200), move || ended.send(()).expect("somebody waits")).expect("a thread");
        });
        runtime.spawn(async move {
            let _ = may_go_on.recv();
        });
        is_ended.recv_timeout(Duration::from_secs(10)).expect("it is ended");
        drop(go_on);
    }

    #[test]
    fn a_runtime_that_waits_is_not_ended_and_one_that_is_gone_is_not_watched() {
        let (runtime, (ended, is_ended)) = (runtime(), mpsc::channel::<()>());
        let limit = Duration::from_secs(1);
        runtime.block_on(async move {
            watch(limit, move || ended.send(()).expect("somebody waits")).expect("a thread");
        });
        assert_eq!(is_ended.recv_timeout(limit * 3), Err(mpsc::RecvTimeoutError::Timeout));
        drop(runtime);
        assert_eq!(is_ended.recv_timeout(limit * 20), Err(mpsc::RecvTimeoutError::Disconnected));
    }

    #[test]
    fn pause_of_the_whole_process_counts_as_one_check() {
        let start = Instant::now();
        let mut watch = WatchdogState::new(Duration::from_secs(20), start);
        assert!(!watch.is_over(start + Duration::from_secs(1), 7));
        assert!(!watch.is_over(start + Duration::from_secs(3_600), 7), "an hour on the bench");
        let mut now = start + Duration::from_secs(3_600);
        let looks = (1..).find(|_| {
            now += Duration::from_millis(500);
            watch.is_over(now, 7)
        });
        assert_eq!(looks, Some(38), "the late look counts as two");
    }

    #[test]
    fn state_of_each_thread_is_reported() {
        let message = threads(Path::new("/proc/self/task"));
        assert!(message.contains(" R 0") || message.contains(" R "), "this one runs: {message}");
    }
}
