//! Periodically compresses idle calls' traces at a bounded rate, and evicts expired ones.

use crate::entries::COMPRESSION_IDLE_TIME;
use crate::{CallTrace, NodeTracer};
use ractor::{ActorCell, SpawnErr};
use std::sync::Arc;
use std::time::Duration;

/// The interval between sweeps, each of which covers some of the calls.
const SWEEP_INTERVAL: Duration = Duration::from_millis(100);
/// Maximum traces compressed per sweep, which bounds the cost at 1,000 per second.
const MAX_COMPRESSED_PER_SWEEP: usize = 100;

/// A node's live calls, in partitions that are swept in turn.
pub trait LiveCalls: Send + Sync + 'static {
    /// The number of partitions: constant, and at least one.
    fn parts(&self) -> usize;

    /// Visits the trace of each call in a partition. Busy calls may be skipped.
    fn each(&self, part: usize, see: &mut dyn FnMut(&mut CallTrace));
}

/// Starts the sweeper actor.
///
/// # Errors
/// Returns ractor's error if the actor fails to start.
pub async fn sweep(
    traces: Arc<NodeTracer>,
    calls: Arc<dyn LiveCalls>,
    supervisor: ActorCell,
) -> Result<ActorCell, SpawnErr> {
    let work = async move {
        let mut next = 0;
        loop {
            tokio::time::sleep(supervise::until_tick(SWEEP_INTERVAL)).await;
            next = look(&traces, &*calls, next);
        }
    };
    supervise::tasked(Box::pin(work), supervisor).await
}

/// Sweeps some partitions, starting at `next`. Returns the partition to resume from.
fn look(traces: &NodeTracer, calls: &dyn LiveCalls, next: usize) -> usize {
    let now = supervise::now().mono;
    publish(traces.expire(now));
    if !traces.is_kept() {
        return next;
    }
    let parts = calls.parts();
    let looks = usize::try_from(COMPRESSION_IDLE_TIME.as_millis() / SWEEP_INTERVAL.as_millis()).unwrap_or(1);
    let mut packed = 0;
    for part in next..next + parts.div_ceil(looks) {
        calls.each(part % parts, &mut |trace| {
            if packed < MAX_COMPRESSED_PER_SWEEP {
                packed += usize::from(traces.settle(trace, now));
            }
        });
        if packed == MAX_COMPRESSED_PER_SWEEP {
            return part % parts;
        }
    }
    (next + parts.div_ceil(looks)) % parts
}

#[allow(clippy::cast_precision_loss, reason = "a gauge is a float")]
fn publish((kept, bytes): (usize, usize)) {
    metrics::gauge!("tandem_ladders_kept").set(kept as f64);
    metrics::gauge!("tandem_ladders_kept_bytes").set(bytes as f64);
}
