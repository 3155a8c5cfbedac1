//! Logs go to standard error, and command output to standard output.

mod aliases;
mod lazy_spans;
mod writer;

use lazy_spans::LazySpanSubscriber;
use std::panic::PanicHookInfo;
use tracing::Subscriber;
use tracing_subscriber::filter::{EnvFilter, LevelFilter, Targets};
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;
use tracing_subscriber::{Layer, Registry, fmt};
pub(crate) use writer::{LogFlushGuard, flush, recent_lines, watch};

/// Log format.
#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
pub(crate) enum LogFormat {
    /// Plain text.
    Text,
    /// One JSON object per line.
    Json,
}

/// The default for `TANDEM_LOG`.
const DEFAULT_LOG_FILTER: &str = "info";

/// Maximum log levels of libraries, unless they are named explicitly. ractor opens an unused span around every actor
/// poll. openraft reports an unreachable peer several times per second, which the mesh logs once. stun_types and
/// rtc_dtls warn about any packet from unknown senders. rskafka logs every connection attempt, and the sink reports
/// the failure itself. The gRPC stack logs every frame at DEBUG. ureq logs URLs and bytes with credentials at TRACE.
const LIBRARY_LOG_LEVELS: [(&str, LevelFilter); 11] = [
    ("h2", LevelFilter::WARN),
    ("hyper", LevelFilter::WARN),
    ("tonic", LevelFilter::WARN),
    ("tower", LevelFilter::WARN),
    ("ractor", LevelFilter::WARN),
    ("hickory_resolver", LevelFilter::WARN),
    ("openraft", LevelFilter::ERROR),
    ("stun_types", LevelFilter::ERROR),
    ("rtc_dtls", LevelFilter::ERROR),
    ("ureq", LevelFilter::WARN),
    ("rskafka", LevelFilter::OFF),
];

/// Starts logging at `TANDEM_LOG`, or INFO, until the returned guard is dropped. Phone numbers and addresses of calls
/// appear only at DEBUG.
pub(crate) fn start(format: LogFormat) -> LogFlushGuard {
    let (writer, log) = writer::start();
    let wanted = std::env::var("TANDEM_LOG").ok().filter(|wanted| !wanted.trim().is_empty());
    let lines = fmt::layer().with_writer(writer).with_target(false);
    let (filter, by_line) = filter(wanted.as_deref().unwrap_or(DEFAULT_LOG_FILTER));
    let logs = tracing_subscriber::registry().with(filter);
    match format {
        LogFormat::Text => {
            install(logs.with(lines.with_ansi(std::io::IsTerminal::is_terminal(&std::io::stderr()))), by_line)
        }
        LogFormat::Json => install(logs.with(lines.json()), by_line),
    }
    std::panic::set_hook(Box::new(panicked));
    log
}

/// Logs a panic. The default hook writes directly to standard error and may block.
fn panicked(panic: &PanicHookInfo<'_>) {
    let thread = std::thread::current();
    let (thread, message) = (thread.name().unwrap_or_default(), panic.payload_as_str().unwrap_or_default());
    let place = panic.location().map(ToString::to_string).unwrap_or_default();
    // Empty unless RUST_BACKTRACE asks for it.
    let backtrace = std::backtrace::Backtrace::capture();
    if backtrace.status() == std::backtrace::BacktraceStatus::Captured {
        tracing::error!(thread, place, %backtrace, "panicked: {message}");
    } else {
        tracing::error!(thread, place, "panicked: {message}");
    }
}

/// Installs the subscriber. Only a second call in one process can fail, and then the first subscriber stays.
fn install(subscriber: impl Subscriber + Send + Sync, by_line: bool) {
    if !by_line {
        return drop(subscriber.try_init());
    }
    if LazySpanSubscriber(subscriber).try_init().is_ok() {
        switch::calls::span::use_lazy_spans();
    }
}

/// Builds the filter, and returns whether call spans may be created lazily per log line. That works for directives by
/// target and level. Directives that name spans or fields need a filter that sees every span entered and exited.
fn filter(wanted: &str) -> (Box<dyn Layer<Registry> + Send + Sync>, bool) {
    let directives = directives(wanted);
    match (directives.parse::<Targets>(), EnvFilter::try_new(&directives)) {
        (Ok(targets), _) => (Box::new(targets), true),
        (Err(_), Ok(filter)) => (Box::new(filter), false),
        (Err(_), Err(_)) => filter(DEFAULT_LOG_FILTER),
    }
}

/// Prepends the library limits, so that a bare level applies to Tandem. Of two directives for one library, the later
/// wins.
fn directives(wanted: &str) -> String {
    let general = wanted.split(',').filter_map(|part| part.trim().parse::<LevelFilter>().ok()).next_back();
    let quieter = LIBRARY_LOG_LEVELS.iter().filter(|(_, level)| general.is_some_and(|general| *level < general));
    quieter.map(|(library, level)| format!("{library}={level},")).collect::<String>() + &aliases::resolve(wanted)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_level_applies_to_libraries_only_if_they_are_named() {
        let is_logged = |wanted: &str, target: &str, level: tracing::Level| {
            directives(wanted).parse::<Targets>().expect("directives").would_enable(target, &level)
        };
        for wanted in ["info", "debug", "debug,switch=trace"] {
            assert!(is_logged(wanted, "switch::node", tracing::Level::INFO), "{wanted}");
            assert!(!is_logged(wanted, "openraft::core", tracing::Level::WARN), "{wanted}");
            assert!(!is_logged(wanted, "h2::codec", tracing::Level::DEBUG), "{wanted}");
            assert!(is_logged(wanted, "ractor", tracing::Level::WARN), "{wanted}");
        }
        assert!(is_logged("info,openraft=debug", "openraft::core", tracing::Level::DEBUG));
        assert!(["ureq::run", "ureq_proto::util"].iter().all(|it| !is_logged("trace", it, tracing::Level::TRACE)));
        assert!(!is_logged("off", "openraft::core", tracing::Level::ERROR));
        assert!(!is_logged("error", "ractor", tracing::Level::WARN));
    }

    #[test]
    fn filter_uses_only_target_and_level_unless_spans_are_named() {
        let widest = |wanted: &str| filter(wanted).0.max_level_hint();
        for usual in [DEFAULT_LOG_FILTER, "debug", "warn,switch=trace"] {
            assert!(usual.parse::<Targets>().is_ok(), "{usual}");
        }
        assert_eq!((widest("warn"), widest("warn,switch=trace")), (Some(LevelFilter::WARN), Some(LevelFilter::TRACE)));
        let of_one_call = "warn,[call{call=3ff.1.2a}]=debug";
        assert!(of_one_call.parse::<Targets>().is_err() && EnvFilter::try_new(of_one_call).is_ok());
        assert_eq!(
            widest("switch=loud,["),
            widest(DEFAULT_LOG_FILTER),
            "what cannot be read is as if it were not there"
        );
        assert_eq!(
            [DEFAULT_LOG_FILTER, "off", of_one_call, "switch=loud,["].map(|wanted| filter(wanted).1),
            [true, true, false, true]
        );
    }
}
