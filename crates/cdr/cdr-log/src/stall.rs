//! Detects a disk that does not store CDRs in time. The node then admits no calls until a sync is timely again.

use crate::error::Error;
use crate::outbox::Outbox;
use crate::run_blocking;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::task::JoinError;

/// The longest that writing and syncing the log may take.
const MAX_SYNC_TIME: Duration = Duration::from_secs(2);
/// That time is counted in these steps, so that a pause of the whole process counts as only one.
const SYNC_CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Runs the group sync, and marks the disk as stalled from when it is overdue.
pub(crate) async fn sync_and_watch(outbox: Arc<Outbox>) -> Result<Result<(), Error>, JoinError> {
    let mut sync = pin!(run_blocking(Arc::clone(&outbox), Outbox::run_group_sync));
    let mut waited = Duration::ZERO;
    while waited < MAX_SYNC_TIME {
        if let Ok(synced) = tokio::time::timeout(SYNC_CHECK_INTERVAL, &mut sync).await {
            if outbox.is_stalled.swap(false, Ordering::Relaxed) {
                tracing::info!("cdr: the disk stores CDRs in time again");
            }
            return synced;
        }
        waited += SYNC_CHECK_INTERVAL;
    }
    if !outbox.is_stalled.swap(true, Ordering::Relaxed) {
        metrics::gauge!("tandem_cdr_storing").set(0.0);
        tracing::error!(
            ?waited,
            "cdr: the disk is too slow; keeping CDRs in memory, and leaving new calls to other nodes until it catches up"
        );
    }
    sync.await
}
