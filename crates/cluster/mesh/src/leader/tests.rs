use super::{Effect, LeaderDuty, LeaderDutyInput, LeaderDutyMachine, LeaderTerm, RaftMember};
use crate::lease::LeaseResponse;
use crate::liveness::PeerState;
use crate::testing::{at, balanced, founded, make, member};
use crate::timing::{MAX_LEASE, ShardTakeoverDelays};
use placement::{Cluster, ClusterChange, NodeId, ShardMove};
use std::collections::BTreeSet;
use std::sync::Arc;

fn raft_members(voters: &[NodeId], learners: &[NodeId]) -> LeaderDutyInput {
    let raft_member =
        |id: NodeId, voter| (id, RaftMember { address: format!("127.0.0.{id}:7000"), voter, current: true });
    let learners = learners.iter().map(|id| raft_member(*id, false));
    LeaderDutyInput::Raft(voters.iter().map(|id| raft_member(*id, true)).chain(learners).collect())
}

fn opinion(observer: NodeId, about: NodeId, state: PeerState) -> LeaderDutyInput {
    LeaderDutyInput::Opinion { observer, about, state }
}

fn effects(duties: &mut LeaderDutyMachine) -> Vec<Effect> {
    std::iter::from_fn(|| duties.poll_effect()).collect()
}

/// Advances time in 50 ms steps up to `to`, while live nodes renew their leases. Returns the duties requested
/// meanwhile.
fn pass(duties: &mut LeaderDutyMachine, from: u64, to: u64) -> Vec<Effect> {
    let mut seen = Vec::new();
    for ms in (from..=to).step_by(50) {
        let cluster = Arc::clone(&duties.cluster);
        let incarnations =
            |node: NodeId| duties.own_opinion(node).is_some_and(|opinion| opinion.state != PeerState::Dead);
        let living: Vec<_> = cluster.members().values().filter(|member| incarnations(member.id)).collect();
        for member in living.into_iter().filter(|_| ms % 200 == 0) {
            duties.renew(at(ms), member.id, member.incarnation, MAX_LEASE);
        }
        duties.handle_timeout(at(ms));
        seen.extend(effects(duties));
    }
    seen
}

/// Node 1, that began to lead at 0, with all nodes up and all of them voters.
fn leader(cluster: &Cluster) -> LeaderDutyMachine {
    let mut duties = LeaderDutyMachine::new(1, ShardTakeoverDelays::default());
    duties.handle_input(at(0), LeaderDutyInput::Cluster(Arc::new(cluster.clone())));
    let nodes: Vec<NodeId> = cluster.members().keys().copied().collect();
    for node in &nodes[1..] {
        duties.handle_input(at(0), opinion(1, *node, PeerState::Up));
    }
    duties.handle_input(at(0), raft_members(&nodes, &[]));
    duties.handle_input(at(0), LeaderDutyInput::Leads(Some(LeaderTerm { term: 1, former: None })));
    duties
}

fn done(duties: &mut LeaderDutyMachine, ms: u64, effect: &Effect, cluster: &Cluster) {
    duties.handle_input(at(ms), LeaderDutyInput::Cluster(Arc::new(cluster.clone())));
    duties.handle_input(at(ms), LeaderDutyInput::Done { ticket: effect.ticket, made: true });
}

fn moves(effect: &Effect) -> &[ShardMove] {
    match &effect.duty {
        LeaderDuty::Place(moves) => moves,
        LeaderDuty::Fence { .. } | LeaderDuty::AddLearner { .. } | LeaderDuty::DropLearner(_) => panic!("{effect:?}"),
        LeaderDuty::SetVoters(_) | LeaderDuty::TransferLead(_) => panic!("{effect:?}"),
    }
}

#[test]
fn no_duties_arise_in_a_balanced_cluster_or_on_a_follower() {
    let mut duties = leader(&balanced(&["a", "b", "c"]));
    assert_eq!(pass(&mut duties, 0, 10_000), []);
    let mut idle = LeaderDutyMachine::new(1, ShardTakeoverDelays::default());
    idle.handle_input(at(0), LeaderDutyInput::Cluster(Arc::new(founded(&["a", "b", "c"]))));
    idle.handle_input(at(0), opinion(1, 2, PeerState::Dead));
    assert_eq!(pass(&mut idle, 0, 10_000), []);
    assert_eq!(idle.poll_timeout(), None);
}

#[test]
fn a_dead_node_is_fenced_once_its_lease_is_over_and_then_its_shards_are_placed() {
    let mut cluster = balanced(&["a", "b", "c"]);
    let mut duties = leader(&cluster);
    pass(&mut duties, 0, 5000);
    assert!(matches!(duties.renew(at(5000), 2, 1, MAX_LEASE), LeaseResponse::Granted { .. }));
    duties.handle_input(at(5050), opinion(1, 2, PeerState::Dead));
    assert_eq!(effects(&mut duties), [], "its lease lasts");
    assert_eq!(pass(&mut duties, 5100, 6150), []);
    duties.handle_timeout(at(6200));
    let fence = effects(&mut duties);
    assert_eq!(fence[0].duty, LeaderDuty::Fence { node: 2, incarnation: 1 });
    assert!(
        matches!(duties.renew(at(6210), 2, 1, MAX_LEASE), LeaseResponse::Refused(_)),
        "it comes back to life too late"
    );
    assert_eq!(pass(&mut duties, 6250, 7000), [], "one fence at a time, and nothing is placed before it is made");
    make(&mut cluster, &ClusterChange::Fence { node: 2, incarnation: 1, ends_drain: false });
    done(&mut duties, 7010, &fence[0], &cluster);
    let step = effects(&mut duties);
    let owned = cluster.shards().iter().filter(|shard| shard.owner == Some(2)).count();
    assert!(owned > 300 && moves(&step[0]).len() == owned, "all of them at once");
    assert!(moves(&step[0]).iter().all(|step| cluster.shard(step.shard).owner == Some(2)));
    make(&mut cluster, &ClusterChange::Place(moves(&step[0]).to_vec()));
    done(&mut duties, 7020, &step[0], &cluster);
    let next = pass(&mut duties, 7030, 7300);
    assert!(
        next.iter().all(|effect| matches!(effect.duty, LeaderDuty::Place(_) | LeaderDuty::SetVoters(_))),
        "{next:?}"
    );
}

#[test]
fn new_leader_waits_for_its_predecessors_leases_to_expire() {
    let mut duties = leader(&balanced(&["a", "b", "c"]));
    duties.handle_input(at(10), opinion(1, 2, PeerState::Dead));
    assert_eq!(pass(&mut duties, 50, 1150), []);
    assert_eq!(pass(&mut duties, 1200, 1200).len(), 1);
}

#[test]
fn started_fence_is_completed() {
    let mut duties = leader(&balanced(&["a", "b", "c"]));
    duties.handle_input(at(10), opinion(1, 2, PeerState::Dead));
    let fence = pass(&mut duties, 50, 1200);
    duties.handle_input(at(1300), opinion(1, 2, PeerState::Up));
    duties.handle_input(at(1300), LeaderDutyInput::Done { ticket: fence[0].ticket, made: false });
    assert!(matches!(duties.renew(at(1310), 2, 1, MAX_LEASE), LeaseResponse::Refused(_)));
    let again = pass(&mut duties, 1350, 1700);
    assert_eq!((again.len(), &again[0].duty), (1, &fence[0].duty));
}

#[test]
fn shards_of_a_node_that_another_leader_fenced_wait_too() {
    let mut cluster = balanced(&["a", "b", "c"]);
    let mut duties = leader(&cluster);
    pass(&mut duties, 0, 2000);
    duties.renew(at(2000), 2, 1, MAX_LEASE);
    make(&mut cluster, &ClusterChange::Fence { node: 2, incarnation: 1, ends_drain: false });
    duties.handle_input(at(2010), LeaderDutyInput::Cluster(Arc::new(cluster)));
    assert_eq!(effects(&mut duties), []);
    assert_eq!(pass(&mut duties, 2050, 3150), []);
    assert_eq!(pass(&mut duties, 3200, 3250).len(), 1);
}

#[test]
fn paused_leader_waits_like_a_new_one() {
    let mut duties = leader(&balanced(&["a", "b", "c"]));
    pass(&mut duties, 0, 2000);
    duties.handle_input(at(12_000), opinion(1, 2, PeerState::Dead));
    assert_eq!(effects(&mut duties), [], "another may have led and granted meanwhile");
    assert_eq!(pass(&mut duties, 12_050, 13_150), []);
    assert_eq!(pass(&mut duties, 13_200, 13_200).len(), 1);
}

#[test]
fn node_that_an_observer_reaches_is_not_fenced() {
    let mut duties = leader(&balanced(&["a", "b", "c"]));
    pass(&mut duties, 0, 2000);
    for ms in (2000..2900).step_by(50) {
        duties.handle_input(at(ms), opinion(3, 2, PeerState::Up));
        duties.handle_input(at(ms), opinion(1, 2, PeerState::Dead));
        assert_eq!(effects(&mut duties), []);
    }
    assert_eq!(pass(&mut duties, 2900, 3900).len(), 1, "its word is a second old");
}

/// Advances time while `observer` reaches node 2, which gets no lease. Returns the duties with their times.
fn without_lease(duties: &mut LeaderDutyMachine, observer: NodeId, to: u64) -> Vec<(u64, LeaderDuty)> {
    let mut wanted = Vec::new();
    for ms in (50..=to).step_by(50) {
        duties.handle_input(at(ms), opinion(1, 2, PeerState::Suspect));
        duties.handle_input(at(ms), opinion(observer, 2, PeerState::Up));
        duties.renew(at(ms), 3, 1, MAX_LEASE);
        duties.handle_timeout(at(ms));
        wanted.extend(effects(duties).into_iter().map(|effect| (ms, effect.duty)));
    }
    wanted
}

#[test]
fn node_without_a_lease_is_fenced_even_if_reachable() {
    let mut duties = leader(&balanced(&["a", "b", "c"]));
    let wanted = without_lease(&mut duties, 1, 4500);
    assert_eq!(wanted, [(4000, LeaderDuty::Fence { node: 2, incarnation: 1 })]);
}

#[test]
fn leadership_moves_to_a_voter_that_reaches_the_cut_off_node() {
    let mut duties = leader(&balanced(&["a", "b", "c"]));
    let wanted = without_lease(&mut duties, 3, 3900);
    assert_eq!(wanted, [(2000, LeaderDuty::TransferLead(3))]);
}

#[test]
fn a_node_that_has_just_started_is_not_fenced_for_its_former_incarnation() {
    let mut cluster = balanced(&["a", "b", "c"]);
    let mut duties = leader(&cluster);
    pass(&mut duties, 0, 1150);
    duties.handle_input(at(1150), opinion(1, 2, PeerState::Dead));
    make(&mut cluster, &ClusterChange::Start(member(2, "b")));
    duties.handle_input(at(1190), LeaderDutyInput::Cluster(Arc::new(cluster)));
    assert_eq!(pass(&mut duties, 1200, 4150), []);
    let late = pass(&mut duties, 4200, 4200);
    assert_eq!(
        late[0].duty,
        LeaderDuty::Fence { node: 2, incarnation: 2 },
        "silent for as long as a first contact takes"
    );
}

#[test]
fn optional_steps_are_paced_and_wait_while_a_node_is_silent() {
    let mut cluster = founded(&["a", "b", "c"]);
    let mut duties = leader(&cluster);
    let first = effects(&mut duties);
    make(&mut cluster, &ClusterChange::Place(moves(&first[0]).to_vec()));
    done(&mut duties, 10, &first[0], &cluster);
    let second = effects(&mut duties);
    assert_eq!(second.len(), 1, "the first has given each shard its backup, which nothing waits behind");
    make(&mut cluster, &ClusterChange::Place(moves(&second[0]).to_vec()));
    done(&mut duties, 20, &second[0], &cluster);
    assert_eq!(effects(&mut duties), []);
    let third = pass(&mut duties, 50, 250);
    assert_eq!(third.len(), 1);
    duties.handle_input(at(260), opinion(1, 3, PeerState::Suspect));
    make(&mut cluster, &ClusterChange::Place(moves(&third[0]).to_vec()));
    done(&mut duties, 270, &third[0], &cluster);
    assert_eq!(pass(&mut duties, 300, 10_200), []);
    assert_eq!(pass(&mut duties, 10_300, 10_350).len(), 1, "not for ever");
}

#[test]
fn a_duty_that_failed_or_was_forgotten_is_tried_again() {
    let mut duties = leader(&founded(&["a", "b", "c"]));
    let first = effects(&mut duties);
    duties.handle_input(at(50), LeaderDutyInput::Done { ticket: first[0].ticket, made: false });
    assert_eq!(pass(&mut duties, 50, 300), []);
    let again = pass(&mut duties, 350, 400);
    assert_eq!((again.len(), &again[0].duty), (1, &first[0].duty));
    duties.handle_input(at(400), LeaderDutyInput::Done { ticket: first[0].ticket, made: true });
    assert_eq!(pass(&mut duties, 450, 10_300), [], "that ticket is used up");
    assert_eq!(pass(&mut duties, 10_350, 10_400).len(), 1);
}

#[test]
fn losing_leadership_cancels_all_pending_duties() {
    let mut duties = leader(&founded(&["a", "b", "c"]));
    duties.handle_input(at(10), LeaderDutyInput::Leads(None));
    assert_eq!(effects(&mut duties), [], "not even what was wanted a moment ago");
    assert!(matches!(duties.renew(at(10), 2, 1, MAX_LEASE), LeaseResponse::Refused(_)));
    assert_eq!(pass(&mut duties, 50, 5000), []);
}

#[test]
fn members_become_learners_then_voters_and_leave_raft_when_removed() {
    let mut duties = leader(&balanced(&["a", "b", "c"]));
    duties.handle_input(at(0), raft_members(&[1], &[]));
    assert_eq!(pass(&mut duties, 0, 1950), [], "a new leader looks first");
    let add = pass(&mut duties, 2000, 2050);
    assert_eq!(add[0].duty, LeaderDuty::AddLearner { node: 2, address: "127.0.0.2:7000".to_owned() });
    duties.handle_input(at(2100), LeaderDutyInput::Done { ticket: add[0].ticket, made: true });
    duties.handle_input(at(2100), raft_members(&[1], &[2, 3]));
    let vote = pass(&mut duties, 2150, 4100);
    assert_eq!(vote.len(), 1);
    assert_eq!(vote[0].duty, LeaderDuty::SetVoters(BTreeSet::from([1, 2, 3])));
    duties.handle_input(at(4100), LeaderDutyInput::Done { ticket: vote[0].ticket, made: true });
    duties.handle_input(at(4100), raft_members(&[1, 2, 3], &[4]));
    assert_eq!(pass(&mut duties, 4150, 6200).last().map(|effect| &effect.duty), Some(&LeaderDuty::DropLearner(4)));
}
