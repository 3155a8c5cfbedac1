//! The cluster's guarantee: one history on all nodes, despite lost leaders, lost responses and partitions.
//!
//! Tests that assert a duration run in virtual time, with storage in memory, so that load cannot affect them.

use crate::fixture::{account, document};
use crate::fleet::{Fleet, until};
use placement::{ClusterChange, ClusterChangeOutcome};
use raft_store::{Authorship, DocumentApplyOptions, NO_VOTE_AFTER_HEARTBEAT_PERIOD, RpcKind, TableStoreError};
use std::time::Duration;
use tokio::time::Instant;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_on_any_node_is_on_all() {
    let fleet = Fleet::new(3, true).await;
    for id in 1..=3 {
        let name = format!("from{id}");
        let revision = fleet.node(id).add(&name).await.unwrap();
        assert_eq!(revision, id);
        assert!(fleet.node(id).has(&name), "who asked sees it at once");
        until("all have it", || fleet.up().all(|node| node.has(&name))).await;
    }
    fleet.node(2).handle.rollback(1, Authorship::default(), false).await.unwrap();
    assert_eq!(fleet.agree().await.accounts().len(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_node_reports_errors_in_the_authors_terms() {
    let fleet = Fleet::new(3, false).await;
    let follower = fleet.follower().await;
    let bob = "[[user]]\nname = \"bob\"\naccount = \"nobody\"\npassword = \"x\"\n";
    let error = follower
        .handle
        .apply(crate::fixture::document(bob), raft_store::DocumentApplyOptions::default())
        .await
        .unwrap_err();
    assert!(error.to_string().starts_with("tables.toml:3: "), "{error}");
    let error = follower.handle.rollback(9, Authorship::default(), false).await.unwrap_err();
    assert!(matches!(error, TableStoreError::NoRevision { asked: 9, .. }), "{error}");
    let late = raft_store::Proposal { expect: Some(4), ..raft_store::Proposal::default() };
    let error = follower.handle.propose(late).await.unwrap_err();
    assert!(matches!(error, TableStoreError::Moved { expected: 4, found: 0 }), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_lost_leader_is_replaced_within_three_seconds() {
    let fleet = Fleet::new(3, false).await;
    let mut slowest = Duration::ZERO;
    for round in 0..3 {
        let leader = fleet.leader().await.id;
        let others: Vec<u64> = (1..=3).filter(|id| *id != leader).collect();
        fleet.net.part(&[leader], &others);
        let began = Instant::now();
        fleet.node(others[0]).add(&format!("round{round}")).await.unwrap();
        slowest = slowest.max(began.elapsed());
        fleet.net.heal();
        until("the old leader has it", || fleet.node(leader).has(&format!("round{round}"))).await;
    }
    println!("writable {slowest:?} after the leader was lost, at the worst of three");
    assert!(slowest < Duration::from_secs(3), "{slowest:?}");
    assert_eq!(fleet.agree().await.accounts().len(), 3);
}

#[tokio::test(start_paused = true)]
async fn a_minority_refuses_changes_in_time_and_serves_what_it_has() {
    let fleet = Fleet::new(5, false).await;
    fleet.node(1).add("before").await.unwrap();
    fleet.agree().await;
    let leader = fleet.leader().await.id;
    let other = (1..=5).find(|id| *id != leader).unwrap();
    let rest: Vec<u64> = (1..=5).filter(|id| *id != leader && *id != other).collect();
    fleet.net.part(&[leader, other], &rest);
    for id in [leader, other] {
        let began = Instant::now();
        let error = fleet.node(id).add(&format!("lost{id}")).await.unwrap_err();
        assert!(matches!(error, TableStoreError::NoQuorum { .. }), "{error}");
        assert!(error.to_string().contains("Calls continue with the current tables"), "{error}");
        assert!(began.elapsed() < Duration::from_secs(9), "{:?}", began.elapsed());
        assert!(fleet.node(id).has("before"));
    }
    assert!(!fleet.node(leader).handle.leads().await, "its lease has run out");
    fleet.node(rest[0]).add("after").await.unwrap();
    fleet.net.heal();
    until("all have caught up", || fleet.up().all(|node| node.has("after"))).await;
    fleet.agree().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn retried_request_is_executed_once() {
    let fleet = Fleet::new(3, false).await;
    let follower = fleet.follower().await;
    for (round, lost) in [1, 3].into_iter().enumerate() {
        fleet.net.lose_answers(follower.id, RpcKind::Forward, lost);
        let revision = follower.add(&format!("a{round}")).await.unwrap();
        assert_eq!(revision, round as u64 + 1, "made once");
    }
    // Not idempotent by itself: the second of the same name would be refused.
    fleet.net.lose_answers(follower.id, RpcKind::Forward, 2);
    let joining = raft_store::member("n9", "a", "node-9:1");
    let outcome = follower.handle.change_cluster(ClusterChange::Join(joining)).await.unwrap();
    assert!(matches!(outcome, ClusterChangeOutcome::Done { node: 4, incarnation: 1 }), "{outcome:?}");
    assert_eq!(follower.handle.cluster().members().len(), 4);
    assert_eq!(*follower.handle.cluster_watch().borrow(), follower.handle.cluster().version);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changes_go_on_through_changing_leaders_and_each_is_made_once() {
    let mut fleet = Fleet::new(3, true).await;
    let handles: Vec<_> = fleet.up().map(|node| node.handle.clone()).collect();
    let workers: Vec<_> = (0..3)
        .map(|worker| {
            let handle = handles[(worker + 1) % 3].clone();
            tokio::spawn(async move {
                let mut made = Vec::new();
                for number in 0..40 {
                    let name = format!("w{worker}x{number}");
                    let text = crate::fixture::document(&crate::fixture::account(&name));
                    if handle.apply(text, raft_store::DocumentApplyOptions::default()).await.is_ok() {
                        made.push(name);
                    }
                }
                made
            })
        })
        .collect();
    for _ in 0..2 {
        let leader = fleet.leader().await.id;
        let others: Vec<u64> = (1..=3).filter(|id| *id != leader).collect();
        fleet.net.part(&[leader], &others);
        let rest: Vec<_> = fleet.up().filter(|node| node.id != leader).map(|node| node.handle.clone()).collect();
        until("another leads", || rest.iter().any(|handle| handle.leadership().borrow().me)).await;
        fleet.net.heal();
    }
    let mut made = Vec::new();
    for worker in workers {
        made.extend(worker.await.unwrap());
    }
    let rows = fleet.agree().await;
    assert!(made.iter().all(|name| rows.accounts().contains_key(name.as_str())), "what was acknowledged is there");
    // Each account is one revision, so nothing was made twice.
    assert_eq!(fleet.node(1).handle.revision(), rows.accounts().len() as u64);
    assert!(made.len() > 60, "{} of 120", made.len());
    fleet.stop(1).await;
    fleet.start(1).await;
    assert_eq!(fleet.agree().await, rows);
}

#[tokio::test(start_paused = true)]
async fn a_planned_stop_of_the_leader_costs_no_election() {
    let mut fleet = Fleet::new(3, false).await;
    fleet.node(1).add("before").await.unwrap();
    fleet.agree().await;
    let leader = fleet.leader().await.id;
    // Nodes that have just started refuse to vote, also for the leader's successor.
    tokio::time::sleep(NO_VOTE_AFTER_HEARTBEAT_PERIOD).await;
    let began = Instant::now();
    fleet.stop(leader).await;
    let other = fleet.up().next().unwrap();
    other.add("after").await.unwrap();
    let took = began.elapsed();
    println!("writable {took:?} after the leader had stopped as planned");
    assert!(took < Duration::from_millis(450), "{took:?} is an election");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_nodes_stop_at_once_and_go_on_from_their_folders() {
    let mut fleet = Fleet::new(3, true).await;
    for number in 0..20 {
        fleet.node(1 + number % 3).add(&format!("a{number}")).await.unwrap();
    }
    let rows = fleet.agree().await;
    let cluster = fleet.node(1).handle.cluster();
    for id in 1..=3 {
        fleet.stop(id).await;
    }
    for id in 1..=3 {
        fleet.start(id).await;
        assert_eq!(fleet.node(id).handle.view().tables(), &rows, "served at once, without a quorum");
        assert_eq!(fleet.node(id).handle.cluster(), cluster);
        assert_eq!(fleet.node(id).handle.identity().unwrap().node, id);
    }
    fleet.node(2).add("after").await.unwrap();
    assert_eq!(fleet.agree().await.accounts().len(), 21);
}

/// More than goes into one message, on its way to the leader and from it to the others.
#[tokio::test(start_paused = true)]
async fn a_large_change_travels_in_parts_and_is_one_revision() {
    let fleet = Fleet::new(3, false).await;
    let follower = fleet.follower().await;
    fleet.net.lose_answers(follower.id, RpcKind::Forward, 1);
    let text: String = (0..12_000).map(|number| crate::fixture::account(&format!("a{number}"))).collect();
    let applied = follower
        .handle
        .apply(crate::fixture::document(&text), raft_store::DocumentApplyOptions::default())
        .await
        .unwrap();
    assert_eq!((applied.revision, applied.lines.len()), (1, 10_001));
    assert_eq!(applied.lines.last().map(String::as_str), Some("and 2000 more"));
    assert_eq!(fleet.agree().await.accounts().len(), 12_000);
}

#[tokio::test(start_paused = true)]
async fn a_change_is_seen_everywhere_within_a_second_between_far_sites() {
    let fleet = Fleet::new(3, false).await;
    fleet.net.slow(Duration::from_millis(80));
    fleet.node(1).add("first").await.unwrap();
    let mut slowest = Duration::ZERO;
    for id in 1..=3 {
        let (name, began) = (format!("a{id}"), Instant::now());
        fleet.node(id).add(&name).await.unwrap();
        until("all have it", || fleet.up().all(|node| node.has(&name))).await;
        slowest = slowest.max(began.elapsed());
    }
    println!("visible everywhere after {slowest:?} at a round trip of 80 ms");
    assert!(slowest < Duration::from_secs(1), "{slowest:?}");
}

/// Both ask Raft for its metrics, while Raft writes them after each question whether it leads. The runtime is judged
/// from outside: if its threads wait for each other, no clock of its own runs any more.
#[test]
fn quorum_check_never_deadlocks_the_leader() {
    const QUORUM_CHECKS: usize = 200_000;
    let (done, is_done) = std::sync::mpsc::sync_channel(1);
    std::thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
        runtime.block_on(async {
            let fleet = Fleet::new(1, false).await;
            let (asking, leading) = (fleet.node(1).handle.clone(), fleet.node(1).handle.clone());
            let ages = tokio::spawn(async move {
                for _ in 0..QUORUM_CHECKS {
                    assert!(asking.quorum_age().is_some());
                    tokio::task::yield_now().await;
                }
            });
            let leads = tokio::spawn(async move {
                while !ages.is_finished() {
                    assert!(leading.leads().await);
                }
                ages.await.unwrap();
            });
            leads.await.unwrap();
        });
        done.send(()).unwrap();
    });
    is_done.recv_timeout(Duration::from_secs(60)).expect("the runtime goes on");
}

/// Nothing behind an entry that is too long for a message would ever be committed: no change, no fencing, no takeover.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "replicates a row of 7 MB"]
async fn a_row_longer_than_a_message_reaches_every_node_and_stops_nothing() {
    const NUMBERS: u64 = 400_000;
    let fleet = Fleet::new(3, true).await;
    let asker = fleet.follower().await;
    let mut numbers = String::new();
    // In no order, as people have them: hardly to be packed.
    (0..NUMBERS).for_each(|at| numbers += &format!("\"{}\",", 10_u64.pow(13) + at * 7_368_787 % 10_u64.pow(13)));
    let screen = document(&format!("[[screen]]\nname = \"spam\"\nblock_caller = [{numbers}]\n"));
    let applied = asker.handle.apply(screen, DocumentApplyOptions::default()).await.unwrap();
    assert_eq!((applied.revision, &applied.lines[..]), (1, &["+ screen spam".to_owned()][..]));
    assert_eq!(asker.add("next").await.unwrap(), 2);
    until("all have both", || fleet.up().all(|node| node.handle.revision() == 2)).await;
    let rows = fleet.agree().await;
    assert_eq!(rows.screens()["spam"].block_caller.len(), usize::try_from(NUMBERS).unwrap());
}

/// Given up on its way it would be sent again for ever, and nothing behind it be committed.
#[tokio::test(start_paused = true)]
async fn large_entry_replicates_over_a_slow_link() {
    let fleet = Fleet::new(3, false).await;
    // 1.6 Mbit/s.
    fleet.net.thin(Duration::from_micros(5));
    let numbers: String = (0..14_000_u64).map(|at| format!("\"{}\",", 10_u64.pow(13) + at * 7_368_787)).collect();
    let screen = document(&format!("[[screen]]\nname = \"spam\"\nblock_caller = [{numbers}]\n"));
    let leader = fleet.leader().await;
    let applied =
        tokio::time::timeout(Duration::from_secs(20), leader.handle.apply(screen, DocumentApplyOptions::default()))
            .await;
    assert_eq!(applied.expect("a quorum has it in time").unwrap().revision, 1);
    until("all have it", || fleet.up().all(|node| node.handle.revision() == 1)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn oversized_comment_is_rejected_and_the_next_change_succeeds() {
    let fleet = Fleet::new(3, false).await;
    for node in fleet.up() {
        let by = Authorship { who: "portal".into(), token: String::new(), comment: "+ line\n".repeat(800_000) };
        let error = node
            .handle
            .apply(document(&account("a")), DocumentApplyOptions { by, ..DocumentApplyOptions::default() })
            .await
            .unwrap_err();
        assert!(error.to_string().starts_with("`comment` has 5600000 bytes"), "{error}");
    }
    assert_eq!(fleet.node(2).add("b").await.unwrap(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_node_keeps_all_data_once_the_others_are_declared_lost() {
    for disk in [true, false] {
        let mut fleet = Fleet::new(3, disk).await;
        fleet.node(1).add("early").await.unwrap();
        fleet.agree().await;
        let (left, old) = (fleet.follower().await.id, fleet.node(1).handle.cluster().id.clone());
        for number in (1..=3).filter(|number| *number != left) {
            fleet.stop(number).await;
        }
        let node = fleet.node(left);
        assert!(matches!(node.add("vain").await, Err(TableStoreError::NoQuorum { .. })));
        let identity = node.handle.rescue().await.unwrap();
        assert!(identity.node == left && identity.cluster != old);
        let cluster = node.handle.cluster();
        assert_eq!((&cluster.id, cluster.members().len()), (&identity.cluster, 3));
        let revision = node.handle.revision();
        assert_eq!(node.add("late").await.unwrap(), revision + 1);
        assert!(node.has("early") && node.has("late"));
        let lost = (1..=3).find(|number| *number != left).unwrap();
        node.handle.change_cluster(ClusterChange::Remove(lost)).await.unwrap();
    }
}

/// A heartbeat is due every 150 ms; its answer takes longer to come.
#[tokio::test(start_paused = true)]
async fn leadership_is_stable_between_the_most_distant_sites() {
    let fleet = Fleet::new(3, false).await;
    fleet.net.slow(Duration::from_millis(180));
    tokio::time::sleep(Duration::from_secs(1)).await;
    let leader = fleet.leader().await;
    let term = leader.handle.leadership().borrow().term;
    for _ in 0..60 {
        assert!(leader.handle.leads().await, "it has lost sight of the others");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    assert_eq!(leader.handle.leadership().borrow().term, term);
}
