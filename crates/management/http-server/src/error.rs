//! Startup errors of the HTTP server.

use std::net::SocketAddr;

/// Why the HTTP server cannot start.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// No token on a non-loopback address, so anyone on the network could change the tables.
    #[error(
        "[http] listen = \"{0}\" is not a loopback address, and no token is set; add `tokens` to [http], or listen on 127.0.0.1"
    )]
    Open(SocketAddr),
    /// A token is too short.
    #[error(
        "token {0} of [http] is shorter than 16 characters; make a longer one, for example with `openssl rand -hex 16`"
    )]
    ShortToken(usize),
    /// A token whose name cannot be used in the audit trail.
    #[error(
        "token {0} of [http] has an invalid name; use up to 64 letters, digits and `-_.@`, starting with a letter or digit"
    )]
    TokenName(usize),
    /// A token without scopes, or with an unknown one.
    #[error("token {at} of [http]: {what}; scopes are {known}")]
    Scope {
        /// The position of the token in `[http] tokens`, counted from 1.
        at: usize,
        /// What is wrong.
        what: String,
        /// The scopes that exist.
        known: String,
    },
    /// The port cannot be bound.
    #[error("[{section}] listen = \"{listen}\": {source}")]
    Bind {
        /// The section of node.toml.
        section: &'static str,
        /// The address.
        listen: SocketAddr,
        /// The operating system's error.
        source: std::io::Error,
    },
    /// A file in `[http.tls]` is unreadable or invalid.
    #[error(transparent)]
    Tls(#[from] net::certificates::PemFileError),
    /// Another metrics recorder is installed in this process, or one of our settings is invalid.
    #[error("failed to start the metrics recorder: {0}")]
    Recorder(String),
}
