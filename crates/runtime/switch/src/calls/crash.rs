//! The state kept for cleaning up after a call panics.

use ::call::Checkpoint;
use bytes::Bytes;
use primitives::clock::Instant;
use sip::Flow;

/// The state from which a call can be restored after a panic, in order to end it.
#[derive(Default)]
pub(super) enum CallPanicRecoveryState {
    /// There is no state to restore, because the call had not started.
    #[default]
    Nothing,
    /// The call is restored from its INVITE, which still awaits a final response.
    Invite(Bytes, Flow),
    /// The call is restored from this checkpoint, taken at the given time. It is not serialised yet, because a newer
    /// one is due soon or because it is sent to the standby node a moment later.
    Snapshot(Box<Checkpoint>, Instant),
    /// The call is restored from its last serialised checkpoint, taken at the given time.
    Checkpoint(Bytes, Instant),
    /// No separate copy is kept, because the call is idle and its own state machine is consistent. Holds the time of
    /// the last checkpoint.
    Whole(Instant),
}

impl CallPanicRecoveryState {
    /// The last checkpoint as bytes, serialising it if necessary.
    pub(super) fn checkpoint_bytes(&mut self) -> Option<(Bytes, Instant)> {
        if let Self::Snapshot(state, written) = self {
            *self = Self::Checkpoint(Bytes::from(state.encode()), *written);
        }
        match self {
            Self::Checkpoint(bytes, written) => Some((bytes.clone(), *written)),
            Self::Nothing | Self::Invite(..) | Self::Snapshot(..) | Self::Whole(_) => None,
        }
    }
}
