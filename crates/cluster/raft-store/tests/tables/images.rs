//! Machines restored to an earlier image: a node whose tables differ from the leader's discards them.

use crate::damage::copy;
use crate::fleet::{Fleet, Node, until};
use placement::NodeId;
use raft_store::TableStoreError;
use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// The timeout for all nodes to have the same tables.
const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(30);

/// An image of a node that is down.
fn image(fleet: &Fleet, number: NodeId) -> PathBuf {
    let folder = fleet.folder(number as usize);
    let image = folder.with_extension("image");
    copy(&folder, &image);
    image
}

/// Puts a node that is down back to its image.
fn put_back(fleet: &Fleet, number: NodeId) {
    let folder = fleet.folder(number as usize);
    fs::remove_dir_all(&folder).unwrap();
    fs::rename(folder.with_extension("image"), &folder).unwrap();
}

/// Notifies diverged nodes, as the mesh does on each lease request. Two histories may have entries with the same
/// indices and leader, so the log alone cannot reveal the difference.
async fn all_hold_the_same(fleet: &Fleet) {
    let began = Instant::now();
    let mut reported = false;
    loop {
        let leader = fleet.up().find(|node| node.handle.leadership().borrow().me);
        let is_same = |content| leader.is_some_and(|leader| leader.handle.is_same(&content) == Some(true));
        if fleet.up().all(|node| node.handle.is_whole() && is_same(node.handle.content())) {
            break;
        }
        if let (Some(leader), false) = (leader, reported) {
            let differs = |node: &&Node| leader.handle.is_same(&node.handle.content()) == Some(false);
            let others: Vec<&Node> = fleet.up().filter(differs).collect();
            // A leader that differs from most others is wrong itself.
            let wrong = if others.len() * 2 > fleet.up().count() { vec![leader] } else { others };
            reported = !wrong.is_empty();
            wrong.iter().for_each(|node| node.handle.renew("its digest differs"));
        }
        let state = |node: &Node| {
            (node.id, node.handle.is_whole(), node.handle.content(), node.handle.leadership().borrow().clone())
        };
        assert!(began.elapsed() < CONVERGENCE_TIMEOUT, "they differ: {:#?}", fleet.up().map(state).collect::<Vec<_>>());
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    fleet.agree().await;
}

/// Makes a change, over whatever elections there are meanwhile.
async fn add(fleet: &Fleet, name: &str) {
    let began = Instant::now();
    while let Err(error) = fleet.leader().await.add(name).await {
        assert!(began.elapsed() < CONVERGENCE_TIMEOUT, "{name}: {error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn images_of_different_times_become_one_set_of_tables() {
    let mut fleet = Fleet::new(3, true).await;
    fleet.node(1).add("early").await.unwrap();
    all_hold_the_same(&fleet).await;
    for number in 1..=3 {
        fleet.stop(number).await;
    }
    for number in 1..=2 {
        image(&fleet, number);
    }
    for number in 1..=3 {
        fleet.start(number).await;
    }
    for name in ["a", "b", "c", "d", "e"] {
        fleet.leader().await.add(name).await.unwrap();
    }
    all_hold_the_same(&fleet).await;
    for number in 1..=3 {
        fleet.stop(number).await;
    }
    // Two come back as they were before the five changes, and make one more; then the third comes as it was after them.
    for number in 1..=2 {
        put_back(&fleet, number);
        fleet.start(number).await;
    }
    fleet.leader().await.add("other").await.unwrap();
    fleet.start(3).await;
    // An election decides which history continues. If the same node led both in the same term, their entries have the
    // same IDs, so one history's later entries may be appended to the other's. Only the tables' contents then
    // distinguish them, once both have the same number of entries. A real cluster writes entries all the time.
    for number in 0..5 {
        add(&fleet, &format!("more-{number}")).await;
    }
    all_hold_the_same(&fleet).await;
    let is_on = |name: &str| fleet.up().map(|node| node.has(name)).collect::<Vec<_>>();
    assert_eq!(is_on("early"), [true; 3]);
    let changes = ["other", "a", "b", "c", "d", "e"].map(|name| (name, is_on(name)));
    assert!(changes.iter().all(|(_, on)| *on == [true; 3] || *on == [false; 3]), "{changes:?}");
    assert!(changes[0].1 == [true; 3] || changes[5].1 == [true; 3], "of one history all is there: {changes:?}");
    let files = fs::read_dir(fleet.folder(1).parent().unwrap()).unwrap().map(|entry| entry.unwrap().path());
    let kept: String = files.filter(|path| path.is_file()).map(|path| fs::read_to_string(path).unwrap()).collect();
    let lost = changes.iter().filter(|(_, on)| !on[0]).map(|(name, _)| format!("name = \"{name}\""));
    let gone: Vec<String> = lost.filter(|row| !kept.contains(row)).collect();
    assert!(gone.is_empty(), "what was thrown away is kept: {gone:?}, {changes:?}");
    // All take part as before.
    fleet.stop(1).await;
    fleet.leader().await.add("late").await.unwrap();
    until("it has it", || fleet.node(3).has("late")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_is_put_back_to_an_older_image_restarts_and_has_everything() {
    let mut fleet = Fleet::new(3, true).await;
    fleet.node(1).add("early").await.unwrap();
    let follower = fleet.follower().await.id;
    fleet.stop(follower).await;
    image(&fleet, follower);
    fleet.start(follower).await;
    for name in ["a", "b", "c"] {
        fleet.leader().await.add(name).await.unwrap();
    }
    all_hold_the_same(&fleet).await;
    fleet.stop(follower).await;
    put_back(&fleet, follower);
    fleet.start(follower).await;
    until("it has all changes", || fleet.node(follower).has("c")).await;
    all_hold_the_same(&fleet).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_diverged_node_resynchronises_its_tables_once() {
    for disk in [true, false] {
        let fleet = Fleet::new(3, disk).await;
        for name in ["a", "b"] {
            fleet.node(1).add(name).await.unwrap();
        }
        all_hold_the_same(&fleet).await;
        let follower = fleet.follower().await;
        let history = follower.handle.history();
        follower.handle.renew("a test says so");
        assert!(!follower.handle.is_whole(), "it decides nothing by them any more");
        all_hold_the_same(&fleet).await;
        assert_eq!(follower.handle.history(), history);
        fleet.leader().await.add("c").await.unwrap();
        until("it goes on", || follower.has("c")).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn node_that_discarded_its_tables_does_not_found_an_empty_cluster() {
    let mut fleet = Fleet::new(3, true).await;
    fleet.node(1).add("early").await.unwrap();
    all_hold_the_same(&fleet).await;
    let left = fleet.follower().await.id;
    for number in (1..=3).filter(|number| *number != left) {
        fleet.stop(number).await;
    }
    let node = fleet.node(left);
    node.handle.renew("a test says so");
    let error = node.handle.rescue().await.unwrap_err();
    assert!(matches!(error, TableStoreError::Diverged(_)), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn reverted_voters_adopt_the_newer_tables_of_a_learner() {
    for voters in [1, 3] {
        let mut fleet = Fleet::new(voters, true).await;
        let learner = fleet.add().await;
        let voters = 1..learner;
        fleet.agree().await;
        for number in voters.clone() {
            fleet.stop(number).await;
            image(&fleet, number);
        }
        for number in voters.clone() {
            fleet.start(number).await;
        }
        add(&fleet, "newer").await;
        fleet.agree().await;
        for number in voters.clone() {
            fleet.stop(number).await;
            put_back(&fleet, number);
        }
        for number in voters {
            fleet.start(number).await;
        }
        add(&fleet, "latest").await;
        fleet.agree().await;
        assert!(fleet.up().all(|node| node.has("newer") && node.has("latest") && node.handle.is_whole()));
    }
}
