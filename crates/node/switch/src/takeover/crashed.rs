//! Ends the calls that a standalone node had when it crashed. The CDR log closes their rows by itself.

use crate::calls::Calls;
use crate::calls::slot::CallSlot;
use ::call::Call;
use sip::peek::Peek;
use std::sync::Arc;
use std::time::Duration;

/// How many calls are ended at a time.
const AT_ONCE: usize = 20;
/// The pause after them, which limits the rate to 2,000 calls per second.
const PAUSE: Duration = Duration::from_millis(10);

/// Starts ending those calls. Call it just before the SIP sockets are read.
pub(crate) fn end_calls(here: &Arc<Calls>) {
    let mut teardowns = here.effects.records.take_teardowns().unwrap_or_else(|error| {
        tracing::error!(%error, "call: failed to load the calls of the previous process; their parties get no BYE");
        Vec::new()
    });
    // A node that has joined since may have taken the calls over.
    if teardowns.is_empty() || here.cluster.parts() > 1 {
        return;
    }
    tracing::warn!(calls = teardowns.len(), "call: ending the calls that were active when the process died");
    // Their INVITEs may still be retransmitted before it is their turn.
    teardowns.retain(|teardown| match restore(here, teardown) {
        Ok((_, invite)) => {
            invite.iter().for_each(|invite| here.takeover.invites.insert(invite));
            true
        }
        Err(error) => {
            tracing::error!(%error, "call: a call of the previous process is unreadable; its parties get no BYE");
            false
        }
    });
    let here = Arc::clone(here);
    supervise::spawn(async move {
        for teardowns in teardowns.chunks(AT_ONCE) {
            tokio::time::sleep(PAUSE).await;
            for (call, invite) in teardowns.iter().flat_map(|teardown| restore(&here, teardown)) {
                let key = invite.as_deref().and_then(Peek::of).map(|peek| here.directory.key(&peek.whole()));
                if here.adopt(call.id(), Arc::new(CallSlot::new(key)), Box::new(call), supervise::now().mono).is_err() {
                    metrics::counter!("tandem_takeover_calls_total", "result" => "refused").increment(1);
                }
            }
        }
    });
}

fn restore(here: &Calls, teardown: &[u8]) -> Result<(Call, Option<bytes::Bytes>), ::call::Error> {
    here.contexts.with(|cx| Call::tear_down(teardown, cx, supervise::now()))
}
