//! Writes the log on its own thread, because the reader may stall: a collector, journald, a terminal after Ctrl-S, or a
//! disk. Logging never blocks; lines that do not fit in the queue are dropped and counted.

use cli::output::within;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::io::Write;
use std::sync::OnceLock;
use std::time::Duration;
use tracing_appender::non_blocking::{ErrorCounter, NonBlocking, NonBlockingBuilder, WorkerGuard};

/// Queue capacity in lines: a few megabytes.
const MAX_QUEUED_LOG_LINES: usize = 16_384;
/// Timeout for flushing at exit.
const LOG_FLUSH_TIMEOUT: Duration = Duration::from_secs(1);
/// Interval for counting and reporting dropped lines.
const LOG_DROP_REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// The size of the latest lines that are kept for `tandem doctor --bundle`, in bytes.
const RECENT_LOG_BYTES: usize = 192 << 10;

static RECENT_LOG: Mutex<VecDeque<u8>> = Mutex::new(VecDeque::new());
static LOG_WRITER_GUARD: Mutex<Option<WorkerGuard>> = Mutex::new(None);
static DROPPED_LOG_LINES: OnceLock<ErrorCounter> = OnceLock::new();

/// A guard that flushes the log on drop, however the process ends.
#[must_use]
pub(crate) struct LogFlushGuard;

impl Drop for LogFlushGuard {
    fn drop(&mut self) {
        flush();
    }
}

/// Keeps the latest lines in memory, because a node cannot read its own log from journald or a container runtime.
struct RecentLinesWriter<W>(W);

impl<W: Write> Write for RecentLinesWriter<W> {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        let mut recent = RECENT_LOG.lock();
        recent.extend(bytes);
        while recent.len() > RECENT_LOG_BYTES {
            let first_line = recent.iter().position(|byte| *byte == b'\n').map_or(recent.len(), |end| end + 1);
            recent.drain(..first_line);
        }
        drop(recent);
        self.0.write_all(bytes).map(|()| bytes.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        self.0.flush()
    }
}

/// The latest lines of this process's log.
pub(crate) fn recent_lines() -> String {
    String::from_utf8_lossy(RECENT_LOG.lock().make_contiguous()).into_owned()
}

/// Starts the process's log writer.
pub(super) fn start() -> (NonBlocking, LogFlushGuard) {
    let (writer, worker) = queue(RecentLinesWriter(std::io::stderr()));
    *LOG_WRITER_GUARD.lock() = Some(worker);
    let _ = DROPPED_LOG_LINES.set(writer.error_counter());
    (writer, LogFlushGuard)
}

fn queue(to: impl Write + Send + 'static) -> (NonBlocking, WorkerGuard) {
    NonBlockingBuilder::default().lossy(true).buffered_lines_limit(MAX_QUEUED_LOG_LINES).thread_name("log").finish(to)
}

/// Flushes the log for up to a second and closes it, at process exit.
pub(crate) fn flush() {
    if let Some(worker) = LOG_WRITER_GUARD.lock().take() {
        // The worker reports a full queue on standard output, and may block there on the same reader.
        within(LOG_FLUSH_TIMEOUT, move || drop(worker));
    }
}

/// Counts dropped lines, and logs the count once the log accepts lines again.
pub(crate) async fn watch() {
    let Some(lost) = DROPPED_LOG_LINES.get() else { return };
    let counter = metrics::counter!("tandem_queue_full_total", "queue" => "log");
    let (mut last, mut logged, mut ticks) = (0, 0, tokio::time::interval(LOG_DROP_REPORT_INTERVAL));
    loop {
        ticks.tick().await;
        let now = lost.dropped_lines();
        counter.absolute(now as u64);
        if now > logged && now == last {
            tracing::warn!(
                lines = now - logged,
                "log: the process that reads the log output stalled; lines were dropped"
            );
            // This warning may have been dropped too.
            logged = if lost.dropped_lines() == now { now } else { logged };
        }
        last = now;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc::{Receiver, Sender, channel};
    use tracing_subscriber::fmt;

    /// A reader that blocks until it is released.
    struct Reader {
        may_read: Receiver<()>,
        read: Sender<String>,
    }

    impl Write for Reader {
        fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
            let _ = self.may_read.recv();
            let _ = self.read.send(String::from_utf8_lossy(bytes).into_owned());
            Ok(bytes.len())
        }

        fn flush(&mut self) -> std::io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn logging_never_waits_for_the_reader_of_the_log() {
        let ((go, may_read), (read, lines)) = (channel(), channel());
        let (writer, worker) = queue(Reader { may_read, read });
        let lost = writer.error_counter();
        let subscriber = fmt().with_writer(writer).with_ansi(false).finish();
        // This would hang if logging blocked.
        tracing::subscriber::with_default(subscriber, || {
            (0..2 * MAX_QUEUED_LOG_LINES).for_each(|line| tracing::info!(line, "said"))
        });
        assert!(
            (MAX_QUEUED_LOG_LINES - 1..=MAX_QUEUED_LOG_LINES).contains(&lost.dropped_lines()),
            "{}",
            lost.dropped_lines()
        );
        within(Duration::from_millis(50), move || drop(worker));
        drop(go);
        assert!(lines.recv().expect("a line").contains("said line=0"));
        assert!(
            (MAX_QUEUED_LOG_LINES..=MAX_QUEUED_LOG_LINES + 1).contains(&(1 + lines.iter().count())),
            "what waited is written"
        );
    }
}
