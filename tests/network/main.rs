//! Failover on a routed network: sites with latency between them, NAT routers, and peers of every transport.
//!
//! `docs/operate/failover.md` states what must happen to each kind of peer in each failure, and these tests read their
//! expectations from that page.

mod deployments;
mod life_cycle;
mod linked_calls;
mod multihomed;
mod outcome;
mod readiness;
mod silent_site;
mod sites;
mod trial;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Mutex;
use std::time::{Duration, Instant};

use tests::network::Network;
use tests::process::{report, sleep_until};
use tests::{Lab, Tool};

use outcome::MatrixCell;
use sites::{ONE_WAY_DELAY, PEER_KINDS, PeerKind, Sites};
use trial::Failure;

/// Names the failures that the matrix runs, separated by commas; without it, all.
const FAILURES_VARIABLE: &str = "FAILURES";
/// A run mostly waits.
const CLUSTERS_PER_CORE: usize = 3;
/// The one-way latency between the sites when one goes down.
const NEAR_SITE_DELAY: Duration = Duration::from_millis(10);
/// The time that a new cluster needs to derive its timers from the round trips.
const WARM_UP_TIME: Duration = Duration::from_secs(10);

#[test]
fn manual_has_a_result_for_every_peer_and_failure() {
    for (kind, failure) in PEER_KINDS.iter().flat_map(|kind| Failure::ALL.map(|failure| (kind, failure))) {
        let documented = outcome::documented(kind, failure);
        // The page may not excuse more than the design does: only a peer that no running node can reach loses calls.
        match failure {
            Failure::Drain
            | Failure::Restart
            | Failure::LinkCut
            | Failure::MediaLost
            | Failure::ShortPartition
            | Failure::LongPartition => assert!(documented.continues(), "{failure:?}"),
            Failure::Kill | Failure::BlackHole | Failure::UplinkLost | Failure::SipLost => {
                assert!(documented.continues() || !kind.outlives_its_site(), "{}, {failure:?}", kind.title);
            }
        }
    }
}

/// The short form: three failures in a row on one cluster, without waiting for the 32 s of a SIP timeout.
#[test]
fn calls_behind_nat_survive_a_drain_a_partition_and_a_dead_site() {
    if !tests::has(Tool::Namespaces) {
        return;
    }
    let (lab, network) = (Lab::shared(), Network::default());
    let mut sites = Sites::start(&lab, &network, ONE_WAY_DELAY);
    for failure in [Failure::Drain, Failure::ShortPartition, Failure::BlackHole] {
        let survives = |kind: &&PeerKind| outcome::documented(kind, failure).continues();
        let kinds: Vec<&PeerKind> = PEER_KINDS.iter().filter(survives).collect();
        outcome::assert_as_documented(&trial::run(&mut sites, failure, &kinds, Duration::from_secs(4)));
    }
}

/// Every kind of peer in every failure, each failure on a cluster of its own. Prints the table of the manual.
#[test]
#[ignore = "takes several minutes on two cores"]
fn failover_matrix() {
    if !tests::has(Tool::Namespaces) {
        return;
    }
    let chosen = std::env::var(FAILURES_VARIABLE).unwrap_or_default();
    let is_chosen = |failure: &Failure| chosen.is_empty() || chosen.split(',').any(|title| title == failure.title());
    let failures: Vec<Failure> = Failure::ALL.into_iter().filter(is_chosen).collect();
    assert!(!failures.is_empty(), "{FAILURES_VARIABLE} must name some of {:?}", Failure::ALL.map(Failure::title));

    let (queue, cells, failed) =
        (Mutex::new(failures.iter()), Mutex::new(Vec::<MatrixCell>::new()), Mutex::new(Vec::new()));
    // Starting is the only part that needs much CPU time.
    let starting = Mutex::new(());
    let run = |failure: Failure| {
        let (lab, network) = (Lab::shared(), Network::default());
        let kinds: Vec<&PeerKind> = PEER_KINDS.iter().collect();
        let turn = starting.lock();
        let mut sites =
            Sites::start(&lab, &network, if failure == Failure::BlackHole { NEAR_SITE_DELAY } else { ONE_WAY_DELAY });
        drop(turn);
        sleep_until(Instant::now() + WARM_UP_TIME);
        let column = trial::run(&mut sites, failure, &kinds, Duration::from_secs(40));
        column.iter().for_each(|cell| report(&cell.to_string()));
        cells.lock().unwrap().extend(column.iter().cloned());
        outcome::assert_as_documented(&column);
    };
    let next = || queue.lock().unwrap().next().copied();
    let work = || {
        while let Some(failure) = next() {
            if catch_unwind(AssertUnwindSafe(|| run(failure))).is_err() {
                failed.lock().unwrap().push(failure);
            }
        }
    };
    let workers = CLUSTERS_PER_CORE * std::thread::available_parallelism().map_or(1, usize::from);
    std::thread::scope(|scope| (0..workers).for_each(|_| drop(scope.spawn(work))));
    report(&outcome::table(&failures, &cells.lock().unwrap()));
    assert_eq!(*failed.lock().unwrap(), [], "these failures had worse results than the manual states");
}
