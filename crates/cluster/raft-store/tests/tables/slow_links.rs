//! Imports and snapshots on slow links, in virtual time.

use crate::fleet::{Fleet, until};
use crate::imports::{deck, rates};
use placement::{ClusterChange, NodeId};
use raft_store::{Handle, ImportOptions, Revision, RpcKind, TableStoreError};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use rust_decimal::Decimal;
use schema::Row;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

const ROUND_TRIP: Duration = Duration::from_millis(90);
/// At 3 Mbit/s.
const BYTE_TIME: Duration = Duration::from_nanos(2667);
const RATES: u32 = 200_000;
/// An urgent entry needs a few round trips, and waits for the chunks that are under way.
const MAX_URGENT_DELAY: Duration = Duration::from_millis(1200);

/// Starts an import of rates with random prices, which compress as poorly as real ones.
fn start_import(node: &Handle) -> JoinHandle<Result<Revision, TableStoreError>> {
    let mut random = StdRng::seed_from_u64(1);
    let priced = rates(RATES, "0.01").map(move |mut batch| {
        for row in &mut batch {
            if let Row::Rate(rate) = row {
                Arc::make_mut(rate).rate = Decimal::new(random.random_range(1..90_000_000), 8);
            }
        }
        batch
    });
    let node = node.clone();
    tokio::spawn(async move {
        node.import(std::iter::once(vec![deck()]).chain(priced), ImportOptions::default(), drop).await
    })
}

/// The bytes that an import sends to each node on a free link.
async fn measure_import() -> usize {
    let fleet = Fleet::new(3, false).await;
    start_import(&fleet.node(1).handle).await.unwrap().unwrap();
    fleet.agree().await;
    fleet.net.sent_to(3, RpcKind::Append)
}

/// The time until `node` has applied a small change of its own.
async fn time_urgent_change(node: &Handle, id: NodeId) -> Duration {
    let began = Instant::now();
    node.change_cluster(ClusterChange::Drain { node: id, draining: false }).await.unwrap();
    began.elapsed()
}

#[tokio::test(start_paused = true)]
async fn import_uses_a_slow_link_once_and_delays_no_urgent_entry() {
    let size = measure_import().await;
    for importer in [1, 2] {
        let fleet = Fleet::new(3, false).await;
        fleet.net.slow(ROUND_TRIP);
        // The leader has a quorum without the slow node.
        fleet.net.slow_down_towards(3, BYTE_TIME);
        let began = Instant::now();
        let import = start_import(&fleet.node(importer).handle);
        while !import.is_finished() {
            let delay = time_urgent_change(&fleet.node(3).handle, 3).await;
            assert!(delay < MAX_URGENT_DELAY, "an urgent entry took {delay:?}");
        }
        assert_eq!(import.await.unwrap().unwrap(), 1);
        let sent = fleet.net.sent_to(3, RpcKind::Append);
        assert!(sent < size + size / 4, "{sent} bytes were sent for {size}");
        let ideal = BYTE_TIME * u32::try_from(size).unwrap();
        assert!(began.elapsed() < 3 * ideal, "it took {:?} instead of {ideal:?}", began.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn import_resumes_after_its_node_was_cut_off() {
    let size = measure_import().await;
    let fleet = Fleet::new(3, false).await;
    fleet.net.slow(ROUND_TRIP);
    fleet.net.thin(BYTE_TIME);
    let import = start_import(&fleet.node(2).handle);
    until("half is staged", || fleet.net.sent_to(3, RpcKind::Append) > size / 2).await;
    fleet.net.part(&[2], &[1, 3]);
    sleep(Duration::from_secs(30)).await;
    fleet.net.heal();
    assert_eq!(import.await.unwrap().unwrap(), 1);
    let sent = fleet.net.sent_to(3, RpcKind::Append);
    assert!(sent < size + size / 4, "{sent} bytes were sent for {size}");
}

#[tokio::test(start_paused = true)]
async fn request_that_waits_for_a_congested_log_is_appended_once() {
    let fleet = Fleet::new(3, false).await;
    fleet.agree().await;
    let entries = || fleet.node(1).handle.leadership().borrow().log;
    let before = entries();
    // Heartbeats still get through, but an entry takes seconds.
    fleet.net.hold_entries(Duration::from_secs(7));
    time_urgent_change(&fleet.node(2).handle, 2).await;
    assert_eq!(entries(), before + 1);
}

#[tokio::test(start_paused = true)]
async fn snapshot_is_about_as_large_as_the_import_and_resumes_after_an_outage() {
    let size = measure_import().await;
    let mut fleet = Fleet::new(3, false).await;
    start_import(&fleet.node(1).handle).await.unwrap().unwrap();
    fleet.net.slow(ROUND_TRIP);
    fleet.net.thin(BYTE_TIME);
    let new = fleet.add().await;
    until("half is sent", || fleet.net.sent_to(new, RpcKind::Snapshot) > size / 2).await;
    fleet.net.part(&[new], &[1, 2, 3]);
    sleep(Duration::from_secs(30)).await;
    fleet.net.heal();
    let mut views = fleet.node(new).handle.view_watch();
    views.wait_for(|()| fleet.node(new).handle.revision() == 1).await.unwrap();
    fleet.agree().await;
    let sent = fleet.net.sent_to(new, RpcKind::Snapshot) + fleet.net.sent_to(new, RpcKind::Append);
    assert!(sent < 3 * size, "{sent} bytes were sent for an import of {size}");
}

#[tokio::test(start_paused = true)]
async fn new_leader_commits_within_two_round_trips_despite_a_long_log() {
    let mut fleet = Fleet::new(3, false).await;
    for number in 0..400 {
        fleet.node(1).add(&format!("account{number}")).await.unwrap();
    }
    fleet.agree().await;
    fleet.net.slow(ROUND_TRIP);
    let committed = fleet.node(1).handle.leadership().borrow().committed;
    let mut statuses = [2, 3].map(|node| fleet.node(node).handle.leadership());

    fleet.net.part(&[1], &[2, 3]);
    fleet.stop(1).await;
    let [second, third] = &mut statuses;
    let mut leader = tokio::select! {
        _ = second.wait_for(|status| status.me) => fleet.node(2).handle.leadership(),
        _ = third.wait_for(|status| status.me) => fleet.node(3).handle.leadership(),
    };
    let elected = Instant::now();
    leader.wait_for(|status| status.committed > committed).await.unwrap();

    assert!(elected.elapsed() < 2 * ROUND_TRIP, "the first commit took {:?}", elected.elapsed());
}
