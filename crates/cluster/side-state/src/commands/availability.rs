//! The outages and the nodes' time in service, stored next to the rows.

use crate::size::portions;
use crate::{Error, SideCommand, SideHandle, SideTransaction, StoredRecords, all_support};
use availability::{Change, Log, Span};
use parking_lot::RwLockReadGuard;
use placement::Cluster;

/// The first protocol version that records outages and time in service.
const AVAILABILITY_PROTOCOL: u32 = 19;
/// The most bytes of spans in one Raft log entry.
const SPAN_BATCH_BYTES: usize = 128 << 10;
/// The key prefix of spans, followed by subject, condition and start as JSON.
const SPAN_PREFIX: &[u8] = b"$u";

pub(crate) fn load(records: &dyn StoredRecords) -> Result<Log, Error> {
    Ok(records.read_all::<Span>(SPAN_PREFIX)?.into_iter().map(|(_, span)| span).collect())
}

impl SideCommand for Change {
    type Outcome = ();

    fn check_members(&self, cluster: &Cluster) -> Result<(), Error> {
        all_support(cluster, AVAILABILITY_PROTOCOL, "outages are not recorded")
    }

    /// The history hash stays as it is. Every cluster writes these entries unasked, and a node of an older release that
    /// replays the log skips them, so it would otherwise always seem to have diverged.
    fn apply(&self, tx: &mut SideTransaction<'_>) -> Result<Self::Outcome, Error> {
        let mut log = tx.state.availability.write();
        for span in log.apply(self) {
            let key =
                [SPAN_PREFIX, &crate::transaction::encode(&(&span.subject, span.condition, span.since))?[..]].concat();
            tx.set(key, log.get(&span))?;
        }
        Ok(())
    }
}

impl SideHandle {
    /// Read-locks this node's copy of the spans. Hold it briefly and never across an await.
    pub fn availability(&self) -> RwLockReadGuard<'_, Log> {
        self.state().availability.read()
    }

    /// Whether all members run a release that records availability.
    #[must_use]
    pub fn records_availability(&self) -> bool {
        Change { spans: Vec::new(), expire: None }.check_members(&self.0.cluster()).is_ok()
    }

    /// Records spans, from any node. A change without spans writes nothing.
    ///
    /// # Errors
    /// [`Error::Older`] unless [`Self::records_availability`]. [`Error::NoQuorum`], [`Error::Write`]: the change may be
    /// applied in part, and can be repeated.
    pub async fn change_availability(&self, Change { spans, mut expire }: Change) -> Result<(), Error> {
        for spans in portions(spans, SPAN_BATCH_BYTES) {
            self.submit(Change { spans, expire: expire.take() }).await?;
        }
        Ok(())
    }
}
