//! Command output and error messages, with control characters escaped.

use crate::os_errors::why;
use std::time::{Duration, Instant};

/// Timeout for writing a command's final message.
const FINAL_MESSAGE_TIMEOUT: Duration = Duration::from_secs(5);

/// Prints an error to standard error. A stalled reader cannot keep the process from exiting.
pub fn complain(error: &anyhow::Error) {
    let lines: String = chain(error).lines().map(|line| format!("tandem: {}\n", printable(line))).collect();
    within(FINAL_MESSAGE_TIMEOUT, move || drop(std::io::Write::write_all(&mut std::io::stderr(), lines.as_bytes())));
}

/// Like [`complain`], as one line of JSON.
pub fn complain_as_json(error: &serde_json::Value) {
    let line = format!("{}\n", printable(&error.to_string()));
    within(FINAL_MESSAGE_TIMEOUT, move || drop(std::io::Write::write_all(&mut std::io::stderr(), line.as_bytes())));
}

/// Prints a note to standard error.
pub fn remark(line: &str) {
    let line = format!("tandem: {}\n", printable(line));
    within(FINAL_MESSAGE_TIMEOUT, move || drop(std::io::Write::write_all(&mut std::io::stderr(), line.as_bytes())));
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
    causes.into_iter().filter(|cause| all || is_ours(cause)).fold(String::new(), |message, (cause, plain)| match () {
        () if message.is_empty() => plain,
        () if message.contains(&cause) => message.replace(&cause, &plain),
        () => format!("{message}: {plain}"),
    })
}

/// Prints a line of output, ignoring a closed pipe.
pub fn print_line(line: &str) {
    print_styled(&printable(line));
}

/// Prints one line per check of a test call or readiness test.
pub fn print_checks(checks: &[api::TestCheck]) {
    for check in checks {
        print_line(&format!("{:<13}{:<13}{}", check.name, check.verdict.as_str(), check.detail));
    }
}

/// As [`print_line`], but reports a closed pipe or a full disk.
pub(crate) fn print_checked(line: &str) -> std::io::Result<()> {
    use std::io::Write as _;
    writeln!(std::io::stdout(), "{}", printable(line))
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

/// As [`print_line`], for a line with our own colour codes. The caller must have cleaned any foreign text in it.
pub fn print_styled(line: &str) {
    use std::io::Write as _;
    let _ = writeln!(std::io::stdout(), "{line}");
}

/// Runs `act`, which may block forever, and stops waiting for it after `timeout`.
pub fn within(timeout: Duration, act: impl FnOnce() + Send + 'static) {
    let (acting, deadline) = (std::thread::spawn(act), Instant::now() + timeout);
    while !acting.is_finished() && Instant::now() < deadline {
        std::thread::sleep(Duration::from_millis(5));
    }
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
    fn each_cause_is_printed_once() {
        let inner = std::io::Error::other("no room");
        let error = anyhow::Error::new(inner).context("call records: no room").context("cannot start");
        assert_eq!(chain(&error), "cannot start: call records: no room");
        let listen = anyhow::anyhow!("cannot listen on 127.0.0.1:7060")
            .context("actor: Actor panicked during startup 'cannot listen'");
        assert_eq!(chain(&listen), "cannot listen on 127.0.0.1:7060");
        let taken = std::io::Error::from_raw_os_error(libc::EADDRINUSE);
        let message = format!("cannot listen on a:1: {taken}");
        assert_eq!(
            chain(&anyhow::Error::new(taken).context(message)),
            "cannot listen on a:1: another program listens there; stop it, or write another port"
        );
        let error = anyhow::anyhow!("line 3").context("node.toml");
        assert_eq!(chain(&error), "node.toml: line 3");
    }
}
