use super::{Effect, ShardHandover, ShardHandoverInput};
use crate::testing::{at, founded, make, member};
use crate::timing::ShardTakeoverDelays;
use placement::{Cluster, ClusterChange, NodeId, ShardMove};

const SHARD: u16 = 7;

fn give(cluster: &mut Cluster, owner: NodeId) {
    let step = ShardMove { shard: SHARD, epoch: cluster.shard(SHARD).epoch, owner: Some(owner), backup: None };
    make(cluster, &ClusterChange::Place(vec![step]));
}

fn see(handover: &mut ShardHandover, ms: u64, cluster: &Cluster) {
    handover.handle_input(at(ms), ShardHandoverInput::Cluster(cluster));
}

fn releases(handover: &mut ShardHandover) -> Vec<(NodeId, Vec<(u16, u32)>)> {
    let effects = std::iter::from_fn(|| handover.poll_effect());
    effects
        .filter_map(|effect| match effect {
            Effect::Release { to, shards } => Some((to, shards)),
            Effect::Changed => None,
        })
        .collect()
}

fn acts(handover: &ShardHandover, ms: u64) -> bool {
    handover.acts_for(SHARD, at(ms), true)
}

#[test]
fn founder_serves_its_shards_at_once_but_only_with_a_lease() {
    let mut handover = ShardHandover::new(1, ShardTakeoverDelays::default());
    assert!(!acts(&handover, 0));
    see(&mut handover, 0, &founded(&["a"]));
    assert!(acts(&handover, 0) && !handover.acts_for(SHARD, at(0), false));
    assert_eq!(handover.acting(at(0)).count(), 1024);
}

#[test]
fn new_owner_serves_a_shard_once_the_former_owner_releases_it() {
    let mut cluster = founded(&["a", "b"]);
    let (mut former, mut new) =
        (ShardHandover::new(1, ShardTakeoverDelays::default()), ShardHandover::new(2, ShardTakeoverDelays::default()));
    see(&mut former, 0, &cluster);
    see(&mut new, 0, &cluster);
    give(&mut cluster, 2);
    see(&mut new, 100, &cluster);
    assert!(!acts(&new, 100) && acts(&former, 100));
    see(&mut former, 150, &cluster);
    assert!(!acts(&former, 150));
    assert_eq!(releases(&mut former), [(2, vec![(SHARD, 2)])]);
    // A release for another epoch or from another node has no effect.
    new.handle_input(at(160), ShardHandoverInput::Released { from: 1, shards: &[(SHARD, 1)] });
    new.handle_input(at(160), ShardHandoverInput::Released { from: 3, shards: &[(SHARD, 2), (5000, 2)] });
    assert!(!acts(&new, 160));
    new.handle_input(at(170), ShardHandoverInput::Released { from: 1, shards: &[(SHARD, 2)] });
    assert!(acts(&new, 170));
}

#[test]
fn a_release_may_overtake_the_change() {
    let mut cluster = founded(&["a", "b"]);
    let mut new = ShardHandover::new(2, ShardTakeoverDelays::default());
    see(&mut new, 0, &cluster);
    new.handle_input(at(90), ShardHandoverInput::Released { from: 1, shards: &[(SHARD, 2)] });
    give(&mut cluster, 2);
    see(&mut new, 100, &cluster);
    assert!(acts(&new, 100));
}

#[test]
fn without_a_release_the_new_owner_waits_until_the_lease_cannot_have_lasted() {
    let mut cluster = founded(&["a", "b"]);
    let mut new = ShardHandover::new(2, ShardTakeoverDelays::default());
    see(&mut new, 0, &cluster);
    give(&mut cluster, 2);
    see(&mut new, 100, &cluster);
    assert_eq!(new.poll_timeout(), Some(at(1300)));
    assert!(!acts(&new, 1299) && acts(&new, 1300));
}

#[test]
fn a_fenced_owner_is_not_waited_for() {
    let mut cluster = founded(&["a", "b"]);
    let mut new = ShardHandover::new(2, ShardTakeoverDelays::default());
    see(&mut new, 0, &cluster);
    make(&mut cluster, &ClusterChange::Fence { node: 1, incarnation: 1, ends_drain: false });
    give(&mut cluster, 2);
    see(&mut new, 5000, &cluster);
    assert!(acts(&new, 5000));
}

#[test]
fn an_owner_that_came_back_meanwhile_is_waited_for() {
    let mut cluster = founded(&["a", "b"]);
    let mut new = ShardHandover::new(2, ShardTakeoverDelays::default());
    see(&mut new, 0, &cluster);
    make(&mut cluster, &ClusterChange::Fence { node: 1, incarnation: 1, ends_drain: false });
    make(&mut cluster, &ClusterChange::Start(member(1, "a")));
    give(&mut cluster, 2);
    see(&mut new, 5000, &cluster);
    assert!(!acts(&new, 6199) && acts(&new, 6200));
}

/// 1 → 2 → 3, while 2 still waits for 1: node 2's release to 3 must also cover node 1.
#[test]
fn waiting_owner_releases_a_shard_only_after_its_own_wait() {
    let mut cluster = founded(&["a", "b", "c"]);
    let (mut second, mut third) =
        (ShardHandover::new(2, ShardTakeoverDelays::default()), ShardHandover::new(3, ShardTakeoverDelays::default()));
    see(&mut second, 0, &cluster);
    see(&mut third, 0, &cluster);
    give(&mut cluster, 2);
    see(&mut second, 100, &cluster);
    give(&mut cluster, 3);
    see(&mut second, 200, &cluster);
    see(&mut third, 200, &cluster);
    assert_eq!(releases(&mut second), []);
    second.handle_timeout(at(1299));
    assert_eq!(releases(&mut second), []);
    second.handle_timeout(at(1300));
    assert_eq!(releases(&mut second), [(3, vec![(SHARD, 3)])]);
}

/// 1 → 2, then 2 is fenced and 3 takes over: 1 may still be acting, though the last owner cannot.
#[test]
fn fencing_the_last_owner_implies_nothing_about_the_previous_one() {
    let mut cluster = founded(&["a", "b", "c"]);
    let mut third = ShardHandover::new(3, ShardTakeoverDelays::default());
    see(&mut third, 0, &cluster);
    give(&mut cluster, 2);
    see(&mut third, 100, &cluster);
    make(&mut cluster, &ClusterChange::Fence { node: 2, incarnation: 1, ends_drain: false });
    give(&mut cluster, 3);
    see(&mut third, 200, &cluster);
    assert!(!acts(&third, 1299) && acts(&third, 1300));
    let mut late = ShardHandover::new(3, ShardTakeoverDelays::default());
    see(&mut late, 0, &founded(&["a", "b", "c"]));
    see(&mut late, 200, &cluster);
    assert!(!acts(&late, 1399) && acts(&late, 1400), "the same if both are seen at once");
}

#[test]
fn a_new_process_waits_where_others_may_not_know_of_its_ownership() {
    let mut cluster = founded(&["a", "b"]);
    give(&mut cluster, 2);
    let mut reborn = ShardHandover::new(2, ShardTakeoverDelays::default());
    see(&mut reborn, 0, &cluster);
    assert!(!acts(&reborn, 1199) && acts(&reborn, 1200));
}
