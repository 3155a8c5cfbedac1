//! Errors in `cluster/` files, with location and hint, and failures of processes.

use std::process::ExitStatus;
use std::time::Duration;

/// All errors of this crate.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Error {
    /// The text is not valid TOML, or has an unknown key.
    #[error("{file}:{line}: {what}")]
    Toml {
        /// The file.
        file: String,
        /// The line, counted from 1.
        line: usize,
        /// The parser's message.
        what: String,
    },
    /// A key is missing or its value is invalid.
    #[error("{file}: {key}: {what}; {hint}")]
    Key {
        /// The file.
        file: String,
        /// Section and key.
        key: String,
        /// What is wrong.
        what: String,
        /// How to fix it.
        hint: String,
    },
    /// The files conflict with each other.
    #[error("{file}: {what}; {hint}")]
    Clash {
        /// The conflicting file.
        file: String,
        /// What is wrong.
        what: String,
        /// How to fix it.
        hint: String,
    },
    /// A file or process cannot be created.
    #[error("failed to {action}: {cause}")]
    Io {
        /// What was attempted.
        action: String,
        /// The operating system's message.
        cause: String,
    },
    /// A process has exited unexpectedly, or with a failure.
    #[error("{name} exited ({status}); its log ends with:\n{log}")]
    Exited {
        /// The name of the process.
        name: String,
        /// How it exited.
        status: ExitStatus,
        /// The end of its log.
        log: String,
    },
    /// A process hangs.
    #[error("{name} did not {action} within {timeout:?}; its log ends with:\n{log}")]
    Timeout {
        /// The name of the process.
        name: String,
        /// What it should have done.
        action: &'static str,
        /// How long that was awaited.
        timeout: Duration,
        /// The end of its log.
        log: String,
    },
    /// The named node has no process.
    #[error("{0} is not running; start it first")]
    NotStarted(String),
}

impl Error {
    pub(crate) fn io(action: String, cause: &std::io::Error) -> Self {
        Self::Io { action, cause: cause.to_string() }
    }

    pub(crate) fn toml(file: &str, text: &str, error: &toml::de::Error) -> Self {
        let before = error.span().map_or("", |span| text.get(..span.start).unwrap_or(text));
        let line = before.matches('\n').count() + 1;
        Self::Toml { file: file.to_owned(), line, what: error.message().replace('\n', "; ") }
    }

    pub(crate) fn key(file: &str, key: impl Into<String>, what: impl Into<String>, hint: impl Into<String>) -> Self {
        Self::Key { file: file.to_owned(), key: key.into(), what: what.into(), hint: hint.into() }
    }

    pub(crate) fn clash(file: &str, what: impl Into<String>, hint: impl Into<String>) -> Self {
        Self::Clash { file: file.to_owned(), what: what.into(), hint: hint.into() }
    }
}
