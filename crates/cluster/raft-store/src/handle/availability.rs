//! The handle's operations on outages and the nodes' time in service.

use super::Handle;
use crate::compatibility::all_keep_availability;
use crate::leader_op::LeaderOp;
use crate::{Error, client, limits};
use availability::{Change, Log};
use parking_lot::RwLockReadGuard;

/// The most bytes of spans in one Raft log entry.
const SPAN_BATCH_BYTES: usize = 128 << 10;

impl Handle {
    /// Read-locks this node's copy of the spans. Hold it briefly and never across an await.
    pub fn availability(&self) -> RwLockReadGuard<'_, Log> {
        self.shared.core.replica.availability.read()
    }

    /// Whether all members run a release that records availability.
    #[must_use]
    pub fn records_availability(&self) -> bool {
        all_keep_availability(&self.cluster()).is_ok()
    }

    /// Records spans, from any node. A change without spans writes nothing.
    ///
    /// # Errors
    /// [`Error::Older`] unless [`Self::records_availability`]. [`Error::NoQuorum`], [`Error::Write`]: the change may be
    /// applied in part, and can be repeated.
    pub async fn change_availability(&self, Change { spans, mut expire }: Change) -> Result<(), Error> {
        for spans in limits::portions(spans, SPAN_BATCH_BYTES) {
            all_keep_availability(&self.cluster())?;
            let change = Change { spans, expire: expire.take() };
            client::ask(&self.shared, LeaderOp::Availability(Box::new(change)), None).await?;
        }
        Ok(())
    }
}
