//! Periodically compresses idle calls' traces at a bounded rate, and evicts expired ones.

use crate::entries::QUIET;
use crate::{CallTrace, Traces};
use ractor::{ActorCell, SpawnErr};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::MissedTickBehavior;

/// How often it looks at a part of the calls.
const LOOK: Duration = Duration::from_millis(100);
/// Traces packed in one look, so that what packing costs is bounded: a thousand a second.
const PACKED: usize = 100;

/// The calls of a node, in parts that are looked at one after the other.
pub trait LiveCalls: Send + Sync + 'static {
    /// How many parts there are; always the same, and at least one.
    fn parts(&self) -> usize;

    /// Shows the trace of each call of a part; who is busy may be passed over.
    fn each(&self, part: usize, see: &mut dyn FnMut(&mut CallTrace));
}

/// Starts the actor that goes round.
///
/// # Errors
/// Of ractor.
pub async fn sweep(
    traces: Arc<Traces>,
    calls: Arc<dyn LiveCalls>,
    supervisor: ActorCell,
) -> Result<ActorCell, SpawnErr> {
    let work = async move {
        let mut looks = tokio::time::interval(LOOK);
        looks.set_missed_tick_behavior(MissedTickBehavior::Skip);
        let mut next = 0;
        loop {
            looks.tick().await;
            next = look(&traces, &*calls, next);
        }
    };
    supervise::tasked(Box::pin(work), supervisor).await
}

/// Looks at some parts from `next` on; answers where to go on.
fn look(traces: &Traces, calls: &dyn LiveCalls, next: usize) -> usize {
    let now = supervise::now().mono;
    publish(traces.expire(now));
    if !traces.is_kept() {
        return next;
    }
    let parts = calls.parts();
    let looks = usize::try_from(QUIET.as_millis() / LOOK.as_millis()).unwrap_or(1);
    let mut packed = 0;
    for part in next..next + parts.div_ceil(looks) {
        calls.each(part % parts, &mut |trace| {
            if packed < PACKED {
                packed += usize::from(traces.settle(trace, now));
            }
        });
        if packed == PACKED {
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
