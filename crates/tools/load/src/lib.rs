//! The load generator: callers and callees in one thread that place SIP calls at a fixed rate through a switch.
//!
//! It is an *open loop*: each call starts on schedule, however slow the switch is. Every timer of RFC 3261 §17 runs,
//! every retransmission is counted, and with audio on, every received sample is compared with the one that the far end
//! sent. It has its own SIP stack of a few hundred lines, because a peer that shares the parser under test proves less.
//! Only SRTP packet handling comes from another crate. It does not resolve DNS names, does not use TCP or TLS, and
//! knows nothing of Tandem.

pub mod audio;
mod call;
mod callee;
mod caller;
mod compose;
mod counters;
mod dialog;
mod digest;
mod engine;
mod histogram;
mod in_dialog;
mod net;
mod options;
mod progress;
mod report;
mod sdp;
mod wheel;
mod wire;

pub use histogram::{Histogram, Quantiles};
pub use net::pin_to_core;
pub use options::{Codec, Credentials, HangupSide, NumberRange, Options, Scenario, ScenarioMix};
pub use progress::{Progress, ProgressSnapshot};
pub use report::{AudioReport, CallLog, CalleeReport, IngressNodeReport, Report};

use std::io;
use std::net::SocketAddr;

/// Why a run could not be performed. Failed calls are not errors; they are counted in the [`Report`].
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// An address could not be bound.
    #[error("cannot bind {address}: {source}")]
    Bind {
        /// The requested address.
        address: SocketAddr,
        /// The operating system's error.
        source: io::Error,
    },
    /// A system call on a bound socket failed permanently.
    #[error("socket: {0}")]
    Socket(#[from] io::Error),
    /// The options contradict each other.
    #[error("{0}")]
    Options(&'static str),
}

/// Places calls according to `options`, also answers them if `callee_bind` is set, and returns when all have ended.
///
/// Blocks the calling thread. Poll or stop it from another thread through `progress`.
///
/// # Errors
/// Returns [`Error`] if a socket cannot be used or the options are invalid.
pub fn run(options: &Options, progress: &Progress) -> Result<Report, Error> {
    options.validate()?;
    engine::Engine::new(options, true)?.run(progress)
}

/// Only answers calls at `callee_bind`, until `duration` has passed or `progress` is stopped.
///
/// # Errors
/// Returns [`Error`] if the socket cannot be used or `callee_bind` is missing.
pub fn serve(options: &Options, progress: &Progress) -> Result<Report, Error> {
    if options.callee_bind.is_none() {
        return Err(Error::Options("a listen address for the callees (`callee_bind`) is needed to answer calls"));
    }
    let mut options = options.clone();
    if options.hangup == HangupSide::Caller {
        // External callers may hold their calls for any time.
        options.hold = std::time::Duration::ZERO;
    }
    engine::Engine::new(&options, false)?.run(progress)
}
