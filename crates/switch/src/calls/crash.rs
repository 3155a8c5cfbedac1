//! The state kept for cleaning up after a call panics.

use ::call::Checkpoint;
use bytes::Bytes;
use clock::Instant;
use sip::Flow;

/// The state from which a call can be restored after a panic, in order to end it.
#[derive(Default)]
pub(super) enum CrashState {
    /// There is none, because the call had not started.
    #[default]
    Nothing,
    /// From its INVITE, which still awaits a final response.
    Invite(Bytes, Flow),
    /// From its last checkpoint, not yet serialised because the next one is due soon or the standby is updated a moment
    /// later.
    Snapshot(Box<Checkpoint>, Instant),
    /// From its last serialised checkpoint, with its time.
    Checkpoint(Bytes, Instant),
    /// From the call itself, which is consistent while it is idle. Holds the time of its last checkpoint.
    Whole(Instant),
}

impl CrashState {
    /// The last checkpoint as bytes, serialising it if necessary.
    pub(super) fn checkpoint(&mut self) -> Option<(Bytes, Instant)> {
        if let Self::Snapshot(state, written) = self {
            *self = Self::Checkpoint(Bytes::from(state.encode()), *written);
        }
        match self {
            Self::Checkpoint(bytes, written) => Some((bytes.clone(), *written)),
            Self::Nothing | Self::Invite(..) | Self::Snapshot(..) | Self::Whole(_) => None,
        }
    }
}
