//! Machines restored to an earlier image: a node that is behind adopts the newer tables, and diverged ones keep theirs.

use crate::damage::copy;
use crate::fleet::{Fleet, Node, until};
use placement::{ClusterChange, NodeId};
use raft_store::{Authorship, ResolutionError, TableStoreError, backup};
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

/// Waits until all nodes have the leader's digest.
async fn all_hold_the_same(fleet: &Fleet) {
    until("all have the leader's tables", || {
        let leader = fleet.up().find(|node| node.handle.leadership().borrow().me);
        let is_same = |content| leader.is_some_and(|leader| leader.handle.is_same(&content) == Some(true));
        fleet.up().all(|node| node.handle.is_whole() && is_same(node.handle.content()))
    })
    .await;
    fleet.agree().await;
}

/// Starts a stopped node, and lets it rejoin as the mesh does.
async fn restart(fleet: &mut Fleet, numbers: &[NodeId]) {
    for number in numbers {
        fleet.start(*number).await;
    }
    let leader = fleet.leader().await;
    let me = leader.handle.cluster().member(leader.id).unwrap().clone();
    leader.handle.change_cluster(ClusterChange::Start(placement::Member { incarnation: 0, ..me })).await.unwrap();
}

/// A cluster whose voters were reverted and have added `later`, while its last node has kept `newer`.
async fn diverged_fleet(voters: usize, later_changes: usize) -> (Fleet, NodeId) {
    let mut fleet = Fleet::new(voters, true).await;
    let learner = fleet.add().await;
    let voters: Vec<NodeId> = (1..learner).collect();
    add(&fleet, "early").await;
    fleet.agree().await;
    for number in &voters {
        fleet.stop(*number).await;
        image(&fleet, *number);
    }
    restart(&mut fleet, &voters).await;
    add(&fleet, "newer").await;
    add(&fleet, "newest").await;
    fleet.agree().await;
    fleet.stop(learner).await;
    for number in &voters {
        fleet.stop(*number).await;
        put_back(&fleet, *number);
    }
    restart(&mut fleet, &voters).await;
    add(&fleet, "later").await;
    for number in 1..later_changes {
        add(&fleet, &format!("later-{number}")).await;
    }
    fleet.start(learner).await;
    let leader = fleet.leader().await;
    let has_conflict = |node: &Node| !node.handle.conflicting_members().is_empty();
    until("both sides know of the conflict", || has_conflict(leader) && has_conflict(fleet.node(learner))).await;
    (fleet, learner)
}

/// Makes a change, over whatever elections there are meanwhile.
async fn add(fleet: &Fleet, name: &str) {
    let began = Instant::now();
    while let Err(error) = fleet.leader().await.add(name).await {
        assert!(began.elapsed() < CONVERGENCE_TIMEOUT, "{name}: {error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn diverged_histories_are_kept_and_refuse_changes() {
    // The reverted log is shorter, as long, or longer, and has the same terms.
    for later_changes in [1, 2, 9] {
        let (fleet, learner) = diverged_fleet(1, later_changes).await;
        for node in fleet.up() {
            let error = node.add("refused").await.unwrap_err();
            assert!(error.to_string().contains("run `tandem cluster resolve`"), "{error}");
        }
        until("the node without a leader takes no calls", || !fleet.node(learner).handle.is_whole()).await;
        assert!(fleet.node(1).handle.is_whole() && fleet.node(1).has("later") && !fleet.node(1).has("newer"));
        assert!(fleet.node(learner).has("newest") && !fleet.node(learner).has("later"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn either_history_can_be_kept_and_the_other_is_listed_and_saved() {
    for (voters, keeps_learner) in [(1, true), (1, false), (3, true), (3, false)] {
        let (fleet, learner) = diverged_fleet(voters, 2).await;
        let (kept, kept_row, lost_row) =
            if keeps_learner { (learner, "newer", "later") } else { (1, "later", "newer") };
        let keeper = &fleet.node(kept).handle;
        let preview = keeper.resolve_histories(Authorship::default(), true).await.unwrap();
        assert!(preview.differences.iter().all(|other| other.saved_in.is_none()));
        assert!(fleet.up().any(|node| node.has(lost_row)), "a dry run changes nothing");

        let resolution = keeper.resolve_histories(Authorship::default(), false).await.unwrap();
        assert_eq!(resolution.differences.len(), if keeps_learner { voters } else { 1 });
        for other in &resolution.differences {
            let [first, _] = &other.revisions[..] else { panic!("two revisions, not {:?}", other.revisions) };
            assert!(first.lines.concat().contains(lost_row), "{first:?}");
            let mut reader = backup::BackupReader::default();
            reader.feed(&fs::read(other.saved_in.as_ref().unwrap()).unwrap());
            assert!(reader.finish().unwrap().tables.to_toml().contains(lost_row));
        }
        // The mesh's leader adds all members to Raft, and returns their votes.
        until("the kept node leads", || keeper.leadership().borrow().me).await;
        for member in keeper.cluster().members().values().filter(|member| member.id != kept) {
            keeper.add_learner(member.id, member.mesh.to_string()).await.unwrap();
        }
        all_hold_the_same(&fleet).await;
        until("no conflict is left", || fleet.up().all(|node| node.handle.conflicting_members().is_empty())).await;
        add(&fleet, "afterwards").await;
        fleet.agree().await;
        assert!(fleet.up().all(|node| node.has("early") && node.has(kept_row) && !node.has(lost_row)));
        let before_resolution = keeper.history()[1].revision;
        let rollback = keeper.rollback(before_resolution, Authorship::default(), true).await.unwrap();
        assert!(rollback.lines.concat().contains("afterwards"), "the history stays readable");
        let again = keeper.resolve_histories(Authorship::default(), false).await;
        assert!(matches!(again, Err(ResolutionError::Needless)), "{again:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_minority_cannot_resolve_a_conflict() {
    let (mut fleet, learner) = diverged_fleet(3, 1).await;
    fleet.stop(1).await;
    fleet.stop(2).await;
    let error = fleet.node(learner).handle.resolve_histories(Authorship::default(), false).await.unwrap_err();
    assert!(error.to_string().ends_with("do not answer: n1, n2"), "{error}");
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
