//! The fetches and copies that follow shard moves.

use super::*;
use placement::{ClusterChange, ClusterChangeOutcome, Member, ShardMove};

fn member(name: &str) -> Member {
    Member {
        id: 0,
        name: name.into(),
        site: name.into(),
        mesh: "127.0.0.1:7000".into(),
        http: "127.0.0.1:8000".into(),
        sip: vec!["127.0.0.1:5060".into()],
        witness: name.starts_with('w'),
        incarnation: 0,
        liveness: Liveness::Up,
        protocol: 1,
    }
}

fn make(cluster: &mut Cluster, change: &ClusterChange) {
    let outcome = cluster.apply(change);
    assert!(matches!(outcome, ClusterChangeOutcome::Done { .. }), "{change:?}: {outcome:?}");
}

/// Nodes 1 to 4 and a witness; 1 owns everything.
fn cluster() -> Cluster {
    let mut cluster = Cluster::default();
    make(&mut cluster, &ClusterChange::Found { id: "lab".to_owned(), secret: [7; 32], founder: member("a") });
    ["b", "c", "d", "witness"].iter().for_each(|name| make(&mut cluster, &ClusterChange::Join(member(name))));
    cluster
}

fn place(cluster: &mut Cluster, shard: u16, owner: NodeId, backup: NodeId) {
    let epoch = cluster.shard(shard).epoch;
    make(cluster, &ClusterChange::Place(vec![ShardMove { shard, epoch, owner: Some(owner), backup: Some(backup) }]));
}

fn at(seconds: u64) -> Instant {
    Instant::from_micros(seconds * 1_000_000)
}

fn map(of: &[(NodeId, &[u16])]) -> BTreeMap<NodeId, Vec<u16>> {
    of.iter().map(|(node, shards)| (*node, shards.to_vec())).collect()
}

const SHARD: u16 = 449;

/// The owner dies between the choice of a new backup and its copy: the rows are with the former backup, which has no
/// part in the shard any more.
#[test]
fn new_owner_also_fetches_from_nodes_unrelated_to_the_shard() {
    let mut cluster = cluster();
    let mut work = RegistrationSyncPlan::default();
    place(&mut cluster, SHARD, 2, 3);
    work.follow_placement(&cluster, 4, at(1));
    assert_eq!(work.ready_transfers(|_| true), ReadyAorTransfers::default(), "it is not this node's");
    place(&mut cluster, SHARD, 2, 4);
    work.follow_placement(&cluster, 4, at(2));
    make(&mut cluster, &ClusterChange::Fence { node: 2, incarnation: 1, ends_drain: false });
    place(&mut cluster, SHARD, 4, 1);
    work.follow_placement(&cluster, 4, at(3));
    let actions = work.ready_transfers(|node| node != 2);
    assert_eq!(actions.fetches, map(&[(1, &[SHARD]), (3, &[SHARD])]), "no witness, and nobody who is not heard");
    assert_eq!(actions.copies, map(&[(1, &[SHARD])]));
}

/// Rows of other nodes' shards are dropped after a minute, and a node that has just started has no ID yet.
#[test]
fn node_replans_once_it_knows_its_id() {
    let cluster = cluster();
    let mut work = RegistrationSyncPlan::default();
    work.follow_placement(&cluster, 0, at(1));
    assert!(work.follow_placement(&cluster, 1, at(2)), "the same cluster, seen by somebody else");
    assert_eq!(work.shards_to_drop(at(200), true).count(), 0, "all shards are its own");
    assert!(!work.follow_placement(&cluster, 1, at(3)));
}

#[test]
fn a_shard_is_complete_when_all_nodes_have_replied_or_timed_out() {
    let mut cluster = cluster();
    let mut work = RegistrationSyncPlan::default();
    place(&mut cluster, SHARD, 4, 1);
    work.follow_placement(&cluster, 4, at(1));
    let whole = |work: &RegistrationSyncPlan| work.fetched_shards().collect::<Vec<_>>();
    let epoch = cluster.shard(SHARD).epoch;
    work.mark_fetched(1, &[SHARD], &BTreeSet::new(), &cluster);
    work.mark_fetched(2, &[SHARD], &BTreeSet::new(), &cluster);
    work.stop_waiting_for_gone_nodes(&cluster, |node| node != 3, at(2));
    assert_eq!(whole(&work), [], "3 may come up yet");
    make(&mut cluster, &ClusterChange::Fence { node: 3, incarnation: 1, ends_drain: false });
    work.stop_waiting_for_gone_nodes(&cluster, |node| node == 3, at(3));
    assert_eq!(whole(&work), [], "it was fenced, and is here again with all that it had");
    work.stop_waiting_for_gone_nodes(&cluster, |_| false, at(3));
    assert_eq!(whole(&work), [(SHARD, epoch)]);
}

#[test]
fn fetch_from_a_long_unreachable_node_is_abandoned() {
    let mut cluster = cluster();
    let mut work = RegistrationSyncPlan::default();
    place(&mut cluster, SHARD, 4, 1);
    work.follow_placement(&cluster, 4, at(1));
    work.stop_waiting_for_gone_nodes(&cluster, |_| false, at(10));
    assert_eq!(work.fetched_shards().count(), 0);
    work.stop_waiting_for_gone_nodes(&cluster, |_| false, at(11));
    assert_eq!(work.fetched_shards().count(), 1);
}

#[test]
fn failed_copy_to_the_standby_is_retried() {
    let mut cluster = cluster();
    let mut work = RegistrationSyncPlan::default();
    place(&mut cluster, SHARD, 4, 1);
    work.follow_placement(&cluster, 4, at(1));
    work.note_copy_started(1, &[SHARD]);
    assert!(work.ready_transfers(|_| true).copies.is_empty());
    work.note_copy_failed(1, &[SHARD]);
    assert_eq!(work.ready_transfers(|_| true).copies, map(&[(1, &[SHARD])]));
    assert!(work.ready_transfers(|_| false).copies.is_empty(), "not while it is not heard");
    place(&mut cluster, SHARD, 4, 2);
    work.follow_placement(&cluster, 4, at(2));
    assert_eq!(work.ready_transfers(|_| true).copies, map(&[(2, &[SHARD])]), "the former one needs it no more");
}

#[test]
fn late_rows_are_copied_to_the_standby_again() {
    let mut cluster = cluster();
    let mut work = RegistrationSyncPlan::default();
    place(&mut cluster, SHARD, 4, 1);
    work.follow_placement(&cluster, 4, at(1));
    work.note_copy_started(1, &[SHARD]);
    work.mark_fetched(2, &[SHARD], &[SHARD].into(), &cluster);
    assert_eq!(work.ready_transfers(|_| true).copies, map(&[(1, &[SHARD])]));
}

#[test]
fn shard_that_left_and_returned_between_two_checks_is_fetched() {
    let mut cluster = cluster();
    let mut work = RegistrationSyncPlan::default();
    work.follow_placement(&cluster, 1, at(1));
    [2, 3, 4]
        .iter()
        .for_each(|node| work.mark_fetched(*node, &(0..SHARD_COUNT).collect::<Vec<_>>(), &BTreeSet::new(), &cluster));
    assert_eq!(work.fetched_shards().count(), usize::from(SHARD_COUNT));
    place(&mut cluster, SHARD, 2, 3);
    place(&mut cluster, SHARD, 1, 3);
    work.follow_placement(&cluster, 1, at(2));
    assert_eq!(work.ready_transfers(|_| true).fetches, map(&[(2, &[SHARD]), (3, &[SHARD]), (4, &[SHARD])]));
}

#[test]
fn rows_of_a_moved_shard_are_retained_for_a_while() {
    let mut cluster = cluster();
    let mut work = RegistrationSyncPlan::default();
    place(&mut cluster, SHARD, 1, 4);
    work.follow_placement(&cluster, 4, at(100));
    assert!(!work.shards_to_drop(at(200), true).any(|shard| shard == SHARD), "it backs it up");
    place(&mut cluster, SHARD, 1, 3);
    work.follow_placement(&cluster, 4, at(210));
    assert!(!work.shards_to_drop(at(265), true).any(|shard| shard == SHARD), "55 s after it left");
    assert!(work.shards_to_drop(at(275), true).any(|shard| shard == SHARD), "65 s after it left");
    assert!(!work.shards_to_drop(at(276), true).any(|shard| shard == SHARD), "not at every look");
    assert!(work.shards_to_drop(at(335), true).any(|shard| shard == SHARD), "a copy may have come late");
}

/// The owner learns of the new standby, and sends its copy, before the standby itself learns of it.
#[test]
fn replica_that_arrives_before_its_shard_move_is_retained() {
    let mut cluster = cluster();
    let mut work = RegistrationSyncPlan::default();
    place(&mut cluster, SHARD, 1, 3);
    work.follow_placement(&cluster, 4, at(100));
    work.note_rows_received(SHARD, at(160));
    assert!(!work.shards_to_drop(at(161), true).any(|shard| shard == SHARD));
    assert!(work.shards_to_drop(at(221), true).any(|shard| shard == SHARD), "nobody came to own it here");
}

/// Alone it takes the registrations of phones whose shards are those of nodes that are dead.
#[test]
fn a_node_without_its_lease_forgets_nothing() {
    let mut cluster = cluster();
    let mut work = RegistrationSyncPlan::default();
    place(&mut cluster, SHARD, 1, 3);
    work.follow_placement(&cluster, 4, at(100));
    assert!((0..500).all(|second| work.shards_to_drop(at(101 + second), false).count() == 0));
    assert_eq!(work.shards_to_drop(at(659), true).count(), 0, "59 s after it was with the others again");
    assert!(work.shards_to_drop(at(660), true).any(|shard| shard == SHARD));
}
