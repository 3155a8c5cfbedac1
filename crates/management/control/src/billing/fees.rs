//! The Raft leader's duties of posting fees, and of refunding the texts of failed nodes.

use crate::clock::{ClockPurpose, ClusterClock};
use ledger::Subscriptions;
use raft_store::Handle;
use schema::Name;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::Instant;

/// The interval for checking whether the tables have changed or a minute has begun.
const MONTHLY_FEE_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Months begin on a whole minute in every time zone.
const MINUTE_MS: u64 = 60_000;
/// The least time that a node has to settle a text. Its sender gives up by then (RFC 3261 §17.1.2.2).
const TEXT_MESSAGE_SETTLEMENT_TIMEOUT: Duration = Duration::from_secs(32);

/// Posts fees and refunds while this node leads, until it stops.
pub(crate) async fn post(tables: &Handle, clock: &ClusterClock) {
    let mut ticks = tokio::time::interval(MONTHLY_FEE_CHECK_INTERVAL);
    let (mut wanted, mut done) = (Subscriptions::default(), None);
    let (mut unsettled, mut checked) = (BTreeSet::new(), Instant::now());
    loop {
        ticks.tick().await;
        let leads = tables.leadership().borrow().me;
        if !leads {
            done = None;
            continue;
        }
        if checked.elapsed() >= TEXT_MESSAGE_SETTLEMENT_TIMEOUT {
            unsettled = expire_texts(tables, &unsettled).await;
            checked = Instant::now();
        }
        let (view, Some(now)) = (tables.view(), clock.now(ClockPurpose::Fees)) else { continue };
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

/// Refunds the texts that were already unsettled at the `earlier` check, and returns those found by this one.
async fn expire_texts(tables: &Handle, earlier: &BTreeSet<(Name, u64)>) -> BTreeSet<(Name, u64)> {
    let unsettled = tables.messaging().unsettled();
    for (account, id) in &unsettled & earlier {
        if let Err(error) = tables.submit(messaging::Change::Expire { account, id }).await {
            tracing::debug!(%error, "ledger: failed to refund a text; retrying");
            break;
        }
    }
    unsettled
}
