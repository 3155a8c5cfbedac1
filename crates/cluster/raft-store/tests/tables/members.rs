//! Membership: directories and their identity, learners, voters, and snapshots for late joiners.

use crate::fixture::{Fixture, account};
use crate::fleet::{Fleet, Node, until};
use placement::{ClusterChange, ClusterChangeOutcome, Member, NodeId};
use raft_store::{
    DataDirIdentity, DocumentApplyOptions, NO_VOTE_AFTER_HEARTBEAT_PERIOD, Options, RpcKind, Storage, TableStoreError,
    member,
};
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn founder_keeps_its_rows_and_history() {
    let mut fleet = Fleet::new(1, true).await;
    for number in 0..5 {
        fleet.node(1).add(&format!("a{number}")).await.unwrap();
    }
    let id = fleet.add().await;
    until("it has all", || fleet.node(id).has("a4")).await;
    assert!(fleet.node(1).handle.learners().contains(&id));
    assert_eq!(fleet.agree().await.accounts().len(), 5);
}

/// The rows of a node that stood alone are older than the log, so they come by snapshot.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fresh_node_gets_a_snapshot_while_writes_go_on() {
    for disk in [true, false] {
        let mut fleet = Fleet::new(1, disk).await;
        let many: String = (0..2000).map(|number| account(&format!("many{number}"))).collect();
        let document = crate::fixture::document(&many);
        fleet.node(1).handle.apply(document, raft_store::DocumentApplyOptions::default()).await.unwrap();
        let handle = fleet.node(1).handle.clone();
        let writer = tokio::spawn(async move {
            for number in 0..100 {
                let text = crate::fixture::document(&account(&format!("w{number}")));
                handle.apply(text, raft_store::DocumentApplyOptions::default()).await.unwrap();
            }
        });
        let id = fleet.add().await;
        until("it has the many", || fleet.node(id).has("many1999")).await;
        writer.await.unwrap();
        fleet.agree().await;
        if disk {
            fleet.stop(id).await;
            fleet.start(id).await;
            fleet.agree().await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_log_is_cut_and_a_node_that_was_away_catches_up_by_snapshot() {
    let mut fleet = Fleet::new(3, false).await;
    let leader = fleet.leader().await.id;
    let away = (1..=3).find(|id| *id != leader).unwrap();
    let others: Vec<u64> = (1..=3).filter(|id| *id != away).collect();
    fleet.net.part(&[away], &others);
    let handle = fleet.node(leader).handle.clone();
    // Each change of the cluster is an entry of its own.
    for _ in 0..80 {
        let drains = (0..100).map(|number| {
            let change = placement::ClusterChange::Drain { node: 1, draining: number % 2 == 0 };
            let handle = handle.clone();
            async move { handle.change_cluster(change).await.unwrap() }
        });
        futures_util::future::join_all(drains).await;
    }
    fleet.node(leader).add("after").await.unwrap();
    fleet.net.heal();
    until("it has caught up", || fleet.node(away).has("after")).await;
    fleet.agree().await;
    assert_eq!(fleet.node(away).handle.cluster(), fleet.node(leader).handle.cluster());
    let id = fleet.add().await;
    until("a new one too", || fleet.node(id).has("after")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn voters_are_exchanged_without_a_stop() {
    let mut fleet = Fleet::new(3, false).await;
    let (fourth, fifth) = (fleet.add().await, fleet.add().await);
    fleet.vote(&[1, 2, 3, fourth, fifth]).await;
    fleet.vote(&[1, fourth, fifth]).await;
    fleet.vote(&[1, fourth, fifth]).await;
    fleet.node(2).handle.remove_learner(3).await.unwrap();
    until("it is gone", || !fleet.node(1).handle.learners().contains(&3)).await;
    fleet.net.part(&[1, 2, 3], &[fourth, fifth]);
    fleet.node(fifth).add("two-of-three").await.unwrap();
    let error = fleet.node(fourth).handle.set_voters([77].into()).await.unwrap_err();
    assert!(matches!(error, TableStoreError::Membership(_)), "{error}");
}

/// Between the two steps the former voters must agree as well: with the next of them the cluster would stop for good.
#[tokio::test(start_paused = true)]
async fn a_change_of_voters_whose_leader_dies_half_way_is_completed_by_the_next() {
    let mut fleet = Fleet::new(3, false).await;
    let newcomer = fleet.add().await;
    let dead = fleet.leader().await.id;
    let voters: BTreeSet<NodeId> = (1..=newcomer).filter(|id| *id != dead).collect();
    let rest: Vec<_> = voters.iter().map(|id| fleet.node(*id)).collect();
    // Without responses, the leader would never get past the entries that a node still lacks.
    let leadership = fleet.node(dead).handle.leadership();
    until("every node has acknowledged the whole log", || {
        let raft = leadership.borrow();
        voters.iter().all(|id| raft.matched.contains(&(*id, Some(raft.log))))
    })
    .await;
    // The leader takes the second step once it has seen the first.
    fleet.net.lose_answers(dead, RpcKind::Append, u32::MAX);
    let (leader, wanted) = (fleet.node(dead).handle.clone(), voters.clone());
    let change = tokio::spawn(async move { leader.set_voters(wanted).await });
    until("the first step is everywhere", || rest.iter().all(|node| node.handle.is_changing_voters())).await;
    change.abort();
    let others: Vec<NodeId> = voters.iter().copied().collect();
    fleet.net.part(&[dead], &others);
    let is_done = |node: &&Node| !node.handle.is_changing_voters() && node.handle.voters() == voters;
    until("the second step is made", || rest.iter().all(is_done)).await;
    // One more of the former three.
    fleet.net.part(&others[..1], &others[1..]);
    fleet.node(newcomer).add("late").await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_folder_belongs_to_one_node_of_one_cluster() {
    let fleet = Fleet::new(1, true).await;
    let node = fleet.node(1);
    let error = node.handle.found(member("n1", "a", "x:1")).await.unwrap_err();
    assert!(matches!(error, TableStoreError::Identity { .. }), "{error}");
    let other = DataDirIdentity { cluster: "other".into(), node: 2, name: "n1".into() };
    let error = node.handle.join_as(other).await.unwrap_err();
    assert!(matches!(error, TableStoreError::Identity { .. }), "{error}");
    let error = node.handle.start(member("n2", "a", "x:1")).await.unwrap_err();
    assert!(matches!(error, TableStoreError::Identity { .. }), "{error}");
    assert_eq!(node.handle.start(member("n1", "a", "x:1")).await.unwrap(), (1, 2));
    assert_eq!(&*node.handle.cluster().member(1).unwrap().mesh, "x:1");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_without_a_cluster_reports_it() {
    let dir = tempfile::tempdir().unwrap();
    let options = Options::meshed(Storage::Disk(dir.path().into()));
    let error = Fixture::with(options).await.err().unwrap();
    assert!(matches!(error, TableStoreError::NotFounded), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "measures time"]
async fn figure_a_node_alone_takes_changes_within_a_second_of_its_start() {
    let dir = tempfile::tempdir().unwrap();
    let fixture = Fixture::open(dir.path()).await.unwrap();
    fixture.apply(&account("first")).await.unwrap();
    fixture.close().await;
    let began = std::time::Instant::now();
    let fixture = Fixture::open(dir.path()).await.unwrap();
    fixture.apply(&account("second")).await.unwrap();
    let took = began.elapsed();
    println!("writable {took:?} after the start");
    assert!(took < Duration::from_secs(1), "{took:?}");
    let outcome = fixture.handle.change_cluster(placement::ClusterChange::Remove(7)).await.unwrap();
    assert!(matches!(outcome, ClusterChangeOutcome::Stale(_)));
}

/// A member that does not know a column would store the row without it, and stay so after its own upgrade.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_column_and_member_of_an_older_release_exclude_each_other() {
    let line = |digest: &str| {
        let text = format!("[[user]]\nname = \"a\"\npassword = \"p\"\ndigest = \"{digest}\"\n");
        crate::fixture::document(&text)
    };
    // Since 4 a node knows this column.
    let former = 3;
    let older = Fleet::speaking(former, 2).await;
    for node in older.up() {
        let error = node.handle.apply(line("SHA-256"), DocumentApplyOptions::default()).await.unwrap_err().to_string();
        assert!(error.contains("`digest` is not supported by the older release on n1, n2"), "{error}");
    }
    assert_eq!(older.node(2).handle.apply(line("MD5"), DocumentApplyOptions::default()).await.unwrap().revision, 1);

    let fleet = Fleet::new(2, false).await;
    fleet.node(2).handle.apply(line("SHA-256"), DocumentApplyOptions::default()).await.unwrap();
    let joiner = Member { protocol: former, ..member("n3", "a", "node-3:1") };
    let refused = fleet.node(2).handle.change_cluster(ClusterChange::Join(joiner.clone())).await.unwrap_err();
    assert!(refused.to_string().contains("`digest` is not supported by the older release on n3"), "{refused}");
    fleet.node(2).handle.apply(line("MD5"), DocumentApplyOptions::default()).await.unwrap();
    fleet.node(2).handle.change_cluster(ClusterChange::Join(joiner)).await.unwrap();
}

/// Just before it died, it may have acknowledged a leader that relies on no other being elected for a while.
#[tokio::test]
async fn a_node_that_has_just_started_grants_no_vote() {
    let mut fleet = Fleet::new(1, true).await;
    // The request is unreadable, but only a node that may vote tries to read it.
    let may_vote = async |fleet: &Fleet| {
        let reported = fleet.node(1).handle.serve(2, RpcKind::Vote, bytes::Bytes::new()).await;
        let error = reported.expect_err("there is no such question");
        assert!(matches!(error, TableStoreError::Behind | TableStoreError::Message { .. }), "{error}");
        matches!(error, TableStoreError::Message { .. })
    };
    loop {
        fleet.stop(1).await;
        let began = Instant::now();
        fleet.start(1).await;
        let votes = may_vote(&fleet).await;
        // On a busy machine it may be asked too late.
        if began.elapsed() < NO_VOTE_AFTER_HEARTBEAT_PERIOD {
            assert!(!votes);
            break;
        }
    }
    tokio::time::sleep(NO_VOTE_AFTER_HEARTBEAT_PERIOD).await;
    assert!(may_vote(&fleet).await, "it votes again");
}
