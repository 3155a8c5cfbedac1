//! Errors from starting the relay or allocating ports.

use std::io;

/// A relay error.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// Invalid options; the text names the problem and the fix.
    #[error("relay options: {0}")]
    Options(&'static str),
    /// No free pair of ports is left, or none of those tried could be bound.
    #[error("no free media ports")]
    PortsExhausted,
    /// The process has no file descriptors left: see [`crate::Options::descriptors`].
    #[error("no file descriptors left for media sockets")]
    DescriptorsExhausted,
    /// The stream count is not between one and [`crate::session::MAX_STREAMS_PER_SESSION`].
    #[error("a media session cannot have {0} streams")]
    Streams(usize),
    /// The worker is overloaded and its command queue is full.
    #[error("the command queue of the media relay worker is full")]
    Busy,
    /// An operating system error.
    #[error("media socket: {0}")]
    Io(#[from] io::Error),
}
