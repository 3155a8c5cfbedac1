//! The Raft leader's duty of posting monthly fees.

use crate::clock::{Clock, Purpose};
use ledger::Subscriptions;
use raft_store::Handle;
use std::time::Duration;

/// The interval for checking whether the tables have changed or a minute has begun.
const EVERY: Duration = Duration::from_secs(1);
/// Months begin on a whole minute in every time zone.
const MINUTE_MS: u64 = 60_000;

/// Posts fees while this node leads, until it stops.
pub(crate) async fn post(tables: &Handle, clock: &Clock) {
    let mut ticks = tokio::time::interval(EVERY);
    let (mut wanted, mut done) = (Subscriptions::default(), None);
    loop {
        ticks.tick().await;
        let leads = tables.leadership().borrow().me;
        if !leads {
            done = None;
            continue;
        }
        let (view, Some(now)) = (tables.view(), clock.now(Purpose::Fees)) else { continue };
        let round = (view.revision, now.0 / MINUTE_MS, tables.ledger().restores());
        if done == Some(round) {
            continue;
        }
        if wanted.revision != view.revision {
            wanted = supervise::blocking(move || Subscriptions::of(view.tables(), view.revision)).await;
        }
        match tables.post_fees(&wanted, now).await {
            Ok(()) => done = Some(round),
            Err(error) => tracing::debug!(%error, "ledger: failed to post monthly fees; retrying"),
        }
    }
}
