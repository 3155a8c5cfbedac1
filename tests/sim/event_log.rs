//! The run's event log in simulated time, as readable lines and as one hash. The hash also covers the nodes' logs and
//! every network message, so two runs with the same hash were identical.

use std::cell::Cell;
use std::fmt;
use std::hash::{DefaultHasher, Hasher};
use std::io::{self, Write};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tracing_subscriber::filter::filter_fn;
use tracing_subscriber::fmt::format::{Writer, debug_fn};
use tracing_subscriber::fmt::time::FormatTime;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Layer};

/// Lines that are kept for the report of a failure.
const MAX_REPORT_LINES: usize = 200;

/// See the module. A clone is the same one.
#[derive(Clone)]
pub(crate) struct EventLog(Arc<Mutex<Pages>>);

struct Pages {
    sum: DefaultHasher,
    lines: Vec<String>,
    aloud: bool,
}

impl EventLog {
    /// `aloud`, its own lines and the nodes' go to the standard error (the nodes' by `RUST_LOG`). `whole`: takes down
    /// all that is logged in this process from now on, which is a tenth of the time of a run; without it the number
    /// covers its own lines alone.
    pub(crate) fn open(aloud: bool, whole: bool) -> Self {
        let pages = Pages { sum: DefaultHasher::new(), lines: Vec::new(), aloud };
        let event_log = Self(Arc::new(Mutex::new(pages)));
        if !whole {
            return event_log;
        }
        let sink = event_log.clone();
        // Of the network each message once, as it is sent, held or dropped: the rest follows from that.
        let wanted = filter_fn(|event| match event.target() {
            "turmoil" => event.is_span() || event.file().is_some_and(|file| file.ends_with("top.rs")),
            _ => *event.level() <= tracing::Level::INFO,
        });
        let hashed = tracing_subscriber::fmt::layer()
            .with_ansi(false)
            .with_timer(Simulated)
            // Span fields are recorded once per formatter type, so use a type of our own.
            .fmt_fields(debug_fn(|writer, field, value| write!(writer, "{field}={value:?} ")))
            .with_writer(move || sink.clone())
            .with_filter(wanted);
        let shown = aloud.then(|| {
            tracing_subscriber::fmt::layer()
                .with_ansi(false)
                .with_timer(Simulated)
                .with_writer(io::stderr)
                .with_filter(EnvFilter::try_from_default_env().unwrap_or_else(|_| EnvFilter::new("warn")))
        });
        tracing_subscriber::registry().with(hashed).with(shown).init();
        event_log
    }

    /// Takes down a line.
    pub(crate) fn note(&self, what: impl fmt::Display) {
        let line = format!("{} {what}", Moment(now()));
        let mut pages = self.lock();
        pages.sum.write(line.as_bytes());
        if pages.aloud {
            // The reader may be gone.
            let _ = writeln!(io::stderr(), "{line}");
        }
        pages.lines.push(line);
    }

    /// The number.
    pub(crate) fn digest(&self) -> u64 {
        self.lock().sum.finish()
    }

    /// The last lines, for the report of a failure.
    pub(crate) fn last_lines(&self) -> String {
        let pages = self.lock();
        pages.lines[pages.lines.len().saturating_sub(MAX_REPORT_LINES)..].join("\n")
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Pages> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Write for EventLog {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.lock().sum.write(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

thread_local! {
    /// The time between two steps, when no host runs.
    static TIME_BETWEEN_STEPS: Cell<Duration> = const { Cell::new(Duration::ZERO) };
}

/// Sets the current time for use while no host is running.
pub(crate) fn set_now(now: Duration) {
    TIME_BETWEEN_STEPS.set(now);
}

/// The simulation's time, from its start.
pub(crate) fn now() -> Duration {
    turmoil::sim_elapsed().unwrap_or_else(|| TIME_BETWEEN_STEPS.get())
}

struct Moment(Duration);

impl fmt::Display for Moment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:>9.3}", self.0.as_secs_f64())
    }
}

struct Simulated;

impl FormatTime for Simulated {
    fn format_time(&self, w: &mut Writer<'_>) -> fmt::Result {
        write!(w, "{}", Moment(now()))
    }
}
