//! Logs go to standard error, and command output to standard output.

mod by_line;
mod writer;

use crate::system::why;
use by_line::ByLine;
use std::panic::PanicHookInfo;
use std::time::Duration;
use tracing::Subscriber;
use tracing_subscriber::filter::{EnvFilter, LevelFilter, Targets};
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;
use tracing_subscriber::{Layer, Registry, fmt};
pub(crate) use writer::{Log, flush, watch};

/// Log format.
#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
pub(crate) enum Format {
    /// Plain text.
    Text,
    /// One JSON object per line.
    Json,
}

/// The default for `TANDEM_LOG`.
const USUAL: &str = "info";

/// Maximum log levels of libraries, unless they are named explicitly. ractor opens an unused span around every actor
/// poll. openraft reports an unreachable peer several times per second, which the mesh logs once. stun_types and
/// rtc_dtls warn about any packet from unknown senders.
const LIBRARIES: [(&str, LevelFilter); 5] = [
    ("ractor", LevelFilter::WARN),
    ("hickory_resolver", LevelFilter::WARN),
    ("openraft", LevelFilter::ERROR),
    ("stun_types", LevelFilter::ERROR),
    ("rtc_dtls", LevelFilter::ERROR),
];

/// Timeout for writing a command's final message.
const LAST_WORD: Duration = Duration::from_secs(5);

/// Starts logging at `TANDEM_LOG`, or INFO, until the returned guard is dropped. Phone numbers and addresses of calls
/// appear only at DEBUG.
pub(crate) fn start(format: Format) -> Log {
    let (writer, log) = writer::start();
    let wanted = std::env::var("TANDEM_LOG").ok().filter(|wanted| !wanted.trim().is_empty());
    let lines = fmt::layer().with_writer(writer).with_target(false);
    let (filter, by_line) = filter(wanted.as_deref().unwrap_or(USUAL));
    let logs = tracing_subscriber::registry().with(filter);
    match format {
        Format::Text => {
            install(logs.with(lines.with_ansi(std::io::IsTerminal::is_terminal(&std::io::stderr()))), by_line)
        }
        Format::Json => install(logs.with(lines.json()), by_line),
    }
    std::panic::set_hook(Box::new(panicked));
    log
}

/// Logs a panic. The default hook writes directly to standard error and may block.
fn panicked(panic: &PanicHookInfo<'_>) {
    let thread = std::thread::current();
    let (thread, said) = (thread.name().unwrap_or_default(), panic.payload_as_str().unwrap_or_default());
    let place = panic.location().map(ToString::to_string).unwrap_or_default();
    // Empty unless RUST_BACKTRACE asks for it.
    let backtrace = std::backtrace::Backtrace::capture();
    if backtrace.status() == std::backtrace::BacktraceStatus::Captured {
        tracing::error!(thread, place, %backtrace, "panicked: {said}");
    } else {
        tracing::error!(thread, place, "panicked: {said}");
    }
}

/// Installs the subscriber. Only a second call in one process can fail, and then the first subscriber stays.
fn install(subscriber: impl Subscriber + Send + Sync, by_line: bool) {
    if !by_line {
        return drop(subscriber.try_init());
    }
    if ByLine(subscriber).try_init().is_ok() {
        switch::calls::span::told_by_line();
    }
}

/// Builds the filter, and returns whether call spans may be created lazily per log line. That works for directives by
/// target and level. Directives that name spans or fields need a filter that sees every span entered and exited.
fn filter(wanted: &str) -> (Box<dyn Layer<Registry> + Send + Sync>, bool) {
    let directives = directives(wanted);
    match (directives.parse::<Targets>(), EnvFilter::try_new(&directives)) {
        (Ok(targets), _) => (Box::new(targets), true),
        (Err(_), Ok(filter)) => (Box::new(filter), false),
        (Err(_), Err(_)) => filter(USUAL),
    }
}

/// Prepends the library limits, so that a bare level applies to Tandem. Of two directives for one library, the later
/// wins.
fn directives(wanted: &str) -> String {
    let general = wanted.split(',').filter_map(|part| part.trim().parse::<LevelFilter>().ok()).next_back();
    let quieter = LIBRARIES.iter().filter(|(_, level)| general.is_some_and(|general| *level < general));
    quieter.map(|(library, level)| format!("{library}={level},")).collect::<String>() + wanted
}

/// Prints an error to standard error. A stalled reader cannot keep the process from exiting.
pub(crate) fn complain(error: &anyhow::Error) {
    let lines: String = chain(error).lines().map(|line| format!("tandem: {}\n", printable(line))).collect();
    writer::within(LAST_WORD, move || drop(std::io::Write::write_all(&mut std::io::stderr(), lines.as_bytes())));
}

/// Prints a note to standard error.
pub(crate) fn remark(line: &str) {
    let line = format!("tandem: {}\n", printable(line));
    writer::within(LAST_WORD, move || drop(std::io::Write::write_all(&mut std::io::stderr(), line.as_bytes())));
}

/// Formats an error with its causes, outermost first, skipping causes that a message already includes.
fn chain(error: &anyhow::Error) -> String {
    // Skip the actor library's startup wrapper; the inner cause is ours.
    let is_ours = |(cause, _): &(String, String)| !cause.contains("panicked during startup");
    let plain = |cause: &(dyn std::error::Error + 'static)| {
        (cause.to_string(), cause.downcast_ref().map_or_else(|| cause.to_string(), why))
    };
    let causes: Vec<(String, String)> = error.chain().map(plain).collect();
    let all = !causes.iter().any(is_ours);
    causes.into_iter().filter(|cause| all || is_ours(cause)).fold(String::new(), |said, (cause, plain)| match () {
        () if said.is_empty() => plain,
        () if said.contains(&cause) => said.replace(&cause, &plain),
        () => format!("{said}: {plain}"),
    })
}

/// Prints a line of output, ignoring a closed pipe.
pub(crate) fn say(line: &str) {
    say_styled(&printable(line));
}

/// Escapes control characters other than tab and line feed, so that text from a caller or a file cannot steer the
/// terminal. The notation is valid in JSON and TOML strings, so such output keeps its meaning.
fn printable(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for sign in text.chars() {
        if sign.is_control() && !matches!(sign, '\t' | '\n') {
            escaped.push_str(&format!("\\u{:04x}", u32::from(sign)));
        } else {
            escaped.push(sign);
        }
    }
    escaped
}

/// As [`say`], for a line with our own colour codes. The caller must have cleaned any foreign text in it.
pub(crate) fn say_styled(line: &str) {
    use std::io::Write as _;
    let _ = writeln!(std::io::stdout(), "{line}");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_are_escaped_without_changing_json() {
        assert_eq!(printable("a\u{1b}[2J\r\tb\n"), "a\\u001b[2J\\u000d\tb\n");
        let value = serde_json::json!({ "caller": "\u{9b}2J\u{7f}" });
        let printed = printable(&value.to_string());
        assert!(!printed.contains(char::is_control), "{printed:?}");
        assert_eq!(serde_json::from_str::<serde_json::Value>(&printed).expect("JSON"), value);
    }

    #[test]
    fn a_level_is_for_tandem_and_libraries_speak_up_when_they_are_named() {
        let is_told = |wanted: &str, target: &str, level: tracing::Level| {
            directives(wanted).parse::<Targets>().expect("directives").would_enable(target, &level)
        };
        for wanted in ["info", "debug", "debug,switch=trace"] {
            assert!(is_told(wanted, "switch::node", tracing::Level::INFO), "{wanted}");
            assert!(!is_told(wanted, "openraft::core", tracing::Level::WARN), "{wanted}");
            assert!(is_told(wanted, "ractor", tracing::Level::WARN), "{wanted}");
        }
        assert!(is_told("info,openraft=debug", "openraft::core", tracing::Level::DEBUG));
        assert!(!is_told("off", "openraft::core", tracing::Level::ERROR));
        assert!(!is_told("error", "ractor", tracing::Level::WARN));
    }

    #[test]
    fn what_is_logged_goes_by_target_and_level_unless_spans_are_named() {
        let widest = |wanted: &str| filter(wanted).0.max_level_hint();
        for usual in [USUAL, "debug", "warn,switch=trace"] {
            assert!(usual.parse::<Targets>().is_ok(), "{usual}");
        }
        assert_eq!((widest("warn"), widest("warn,switch=trace")), (Some(LevelFilter::WARN), Some(LevelFilter::TRACE)));
        let of_one_call = "warn,[call{call=3ff.1.2a}]=debug";
        assert!(of_one_call.parse::<Targets>().is_err() && EnvFilter::try_new(of_one_call).is_ok());
        assert_eq!(widest("switch=loud,["), widest(USUAL), "what cannot be read is as if it were not there");
        assert_eq!(
            [USUAL, "off", of_one_call, "switch=loud,["].map(|wanted| filter(wanted).1),
            [true, true, false, true]
        );
    }

    #[test]
    fn a_cause_is_said_once() {
        let inner = std::io::Error::other("no room");
        let error = anyhow::Error::new(inner).context("call records: no room").context("cannot start");
        assert_eq!(chain(&error), "cannot start: call records: no room");
        let listen = anyhow::anyhow!("cannot listen on 127.0.0.1:7060")
            .context("actor: Actor panicked during startup 'cannot listen'");
        assert_eq!(chain(&listen), "cannot listen on 127.0.0.1:7060");
        let taken = std::io::Error::from_raw_os_error(libc::EADDRINUSE);
        let said = format!("cannot listen on a:1: {taken}");
        assert_eq!(
            chain(&anyhow::Error::new(taken).context(said)),
            "cannot listen on a:1: another program listens there; stop it, or write another port"
        );
        let error = anyhow::anyhow!("line 3").context("node.toml");
        assert_eq!(chain(&error), "node.toml: line 3");
    }
}
