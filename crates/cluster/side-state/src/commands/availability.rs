//! The outages and the nodes' time in service, stored next to the rows.

use crate::size::portions;
use crate::{SideCommand, SideHandle, SideTransaction, StoredRecords, TableStoreError, all_support};
use availability::{Span, SpanLog, SpanLogChange};
use parking_lot::RwLockReadGuard;
use placement::Cluster;

/// The first protocol version that records outages and time in service.
const AVAILABILITY_MIN_PROTOCOL: u32 = 19;
/// The most bytes of spans in one Raft log entry.
const AVAILABILITY_SPAN_BATCH_BYTES: usize = 64 << 10;
/// The key prefix of spans, followed by subject, condition and start as JSON.
const AVAILABILITY_SPAN_KEY_PREFIX: &[u8] = b"$u";

pub(crate) fn load(records: &dyn StoredRecords) -> Result<SpanLog, TableStoreError> {
    Ok(records.read_all::<Span>(AVAILABILITY_SPAN_KEY_PREFIX)?.into_iter().map(|(_, span)| span).collect())
}

impl SideCommand for SpanLogChange {
    type Outcome = ();

    fn check_members(&self, cluster: &Cluster) -> Result<(), TableStoreError> {
        all_support(cluster, AVAILABILITY_MIN_PROTOCOL, "outages are not recorded")
    }

    /// The history hash stays as it is. Every cluster writes these entries unasked, and a node of an older release that
    /// replays the log skips them, so it would otherwise always seem to have diverged.
    fn apply(&self, tx: &mut SideTransaction<'_>) -> Result<Self::Outcome, TableStoreError> {
        let mut log = tx.state.availability.write();
        for span in log.apply(self) {
            let key = [
                AVAILABILITY_SPAN_KEY_PREFIX,
                &crate::transaction::encode(&(&span.subject, span.condition, span.since))?[..],
            ]
            .concat();
            tx.set(key, log.get(&span))?;
        }
        Ok(())
    }
}

impl SideHandle {
    /// Read-locks this node's copy of the spans. Hold it briefly and never across an await.
    pub fn availability(&self) -> RwLockReadGuard<'_, SpanLog> {
        self.state().availability.read()
    }

    /// Whether all members run a release that records availability.
    #[must_use]
    pub fn records_availability(&self) -> bool {
        SpanLogChange { spans: Vec::new(), expire: None }.check_members(&self.0.cluster()).is_ok()
    }

    /// Records spans, from any node. A change without spans writes nothing.
    ///
    /// # Errors
    /// [`TableStoreError::Older`] unless [`Self::records_availability`]. [`TableStoreError::NoQuorum`],
    /// [`TableStoreError::Write`]: the change may be applied in part, and can be repeated.
    pub async fn change_availability(
        &self,
        SpanLogChange { spans, mut expire }: SpanLogChange,
    ) -> Result<(), TableStoreError> {
        for spans in portions(spans, AVAILABILITY_SPAN_BATCH_BYTES) {
            self.submit(SpanLogChange { spans, expire: expire.take() }).await?;
        }
        Ok(())
    }
}
