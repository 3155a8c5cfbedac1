use super::{Effect, FailureDetector, FailureDetectorInput, PeerState};
use crate::testing::{at, founded, make, member};
use placement::{ClusterChange, NodeId};
use std::sync::Arc;
use std::time::Duration;

fn heard(from: NodeId) -> FailureDetectorInput {
    FailureDetectorInput::Heard { from, incarnation: 1, rtt: None }
}

fn effects(liveness: &mut FailureDetector) -> Vec<Effect> {
    std::iter::from_fn(|| liveness.poll_effect()).filter(|effect| !matches!(effect, Effect::Beat { .. })).collect()
}

fn changed(node: NodeId, state: PeerState) -> Effect {
    Effect::Changed { node, state, incarnation: 1 }
}

/// Node 1 of these sites, which received a heartbeat from all others at time 0.
fn node(sites: &[&str]) -> FailureDetector {
    let mut liveness = FailureDetector::new(1, at(0));
    liveness.handle_input(at(0), FailureDetectorInput::Cluster(Arc::new(founded(sites))));
    for peer in 2..=sites.len() as u64 {
        assert_eq!(liveness.state(peer), Some(PeerState::Suspect), "never heard");
        liveness.handle_input(at(0), heard(peer));
    }
    effects(&mut liveness);
    liveness
}

/// Advances time in 10 ms steps, as the driver does, with heartbeats from these peers throughout.
fn pass(liveness: &mut FailureDetector, from: u64, to: u64, beating: &[NodeId]) -> Vec<(u64, Effect)> {
    let mut seen = Vec::new();
    for ms in (from..=to).step_by(10) {
        liveness.handle_timeout(at(ms));
        for peer in beating.iter().filter(|_| ms % 100 == 0) {
            liveness.handle_input(at(ms), heard(*peer));
        }
        seen.extend(effects(liveness).into_iter().map(|effect| (ms, effect)));
    }
    seen
}

fn probes(seen: &[(u64, Effect)]) -> Vec<(u64, NodeId, u32)> {
    let probe = |(ms, effect): &(u64, Effect)| match effect {
        Effect::Probe { via, round, .. } => Some((*ms, *via, *round)),
        Effect::Beat { .. } | Effect::ProbeSip { .. } | Effect::Answer { .. } | Effect::Changed { .. } => None,
    };
    seen.iter().filter_map(probe).collect()
}

#[test]
fn heartbeats_go_out_faster_within_a_site() {
    let mut liveness = FailureDetector::new(1, at(0));
    liveness.handle_input(at(0), FailureDetectorInput::Cluster(Arc::new(founded(&["a", "a", "b"]))));
    let mut beats = [0; 4];
    for ms in (0..1000).step_by(10) {
        liveness.handle_timeout(at(ms));
        while let Some(effect) = liveness.poll_effect() {
            if let Effect::Beat { to } = effect {
                beats[usize::try_from(to).unwrap()] += 1;
            }
        }
    }
    assert_eq!(beats[2..], [10, 5]);
}

/// Node 1 of one site, in which node 2 is the leader, and nodes 2 to 4 are the voters.
fn non_voter(members: usize) -> FailureDetector {
    let mut liveness = node(&vec!["a"; members]);
    liveness.set_leader(Some(2));
    liveness.set_voters([2, 3, 4].into());
    liveness
}

/// Advances time while the voters send heartbeats, and all peers except `silent` echo ours. Returns all effects.
fn echoing(liveness: &mut FailureDetector, from: u64, to: u64, silent: NodeId) -> Vec<(u64, Effect)> {
    let mut seen = Vec::new();
    for ms in (from..to).step_by(10) {
        for voter in (2..=4).filter(|voter| ms % 100 == 0 && *voter != silent) {
            liveness.handle_input(at(ms), heard(voter));
        }
        liveness.handle_timeout(at(ms));
        while let Some(effect) = liveness.poll_effect() {
            seen.push((ms, effect));
            if let Effect::Beat { to } = effect
                && to != silent
            {
                liveness.handle_input(
                    at(ms),
                    FailureDetectorInput::Heard { from: to, incarnation: 1, rtt: Some(Duration::ZERO) },
                );
            }
        }
    }
    seen
}

/// The heartbeats that the leader, another voter and a non-voter get in three seconds.
fn beats(mut liveness: FailureDetector) -> [usize; 3] {
    echoing(&mut liveness, 10, 3000, 0);
    let seen = echoing(&mut liveness, 3000, 6000, 0);
    assert!(seen.iter().all(|(_, effect)| matches!(effect, Effect::Beat { .. })), "{seen:?}");
    [2, 3, 5].map(|to| seen.iter().filter(|(_, effect)| *effect == Effect::Beat { to }).count())
}

#[test]
fn only_a_non_voter_of_a_large_cluster_with_a_leader_sends_slow_heartbeats() {
    assert_eq!(beats(non_voter(8)), [30, 2, 2]);
    assert_eq!(beats(non_voter(7)), [30; 3]);
    let (mut voter, mut leaderless) = (non_voter(8), non_voter(8));
    voter.set_voters([1, 2, 3].into());
    leaderless.set_leader(None);
    assert_eq!([beats(voter), beats(leaderless)], [[30; 3]; 2]);
}

#[test]
fn the_timeouts_start_with_a_slow_heartbeat_and_stay_the_same_for_a_voter() {
    for (silent, since) in [(5, 3500), (3, 3400)] {
        let mut liveness = non_voter(8);
        echoing(&mut liveness, 10, 3410, 0);
        let mut seen = echoing(&mut liveness, 3410, 6000, silent);
        seen.retain(|(_, effect)| !matches!(effect, Effect::Beat { .. }));
        assert_eq!(
            seen,
            [(since + 300, changed(silent, PeerState::Suspect)), (since + 500, changed(silent, PeerState::Dead))]
        );
        assert_eq!(liveness.totals().stalls, 0);
    }
}

#[test]
fn a_voter_that_misses_a_node_makes_a_non_voter_check_at_once() {
    let mut liveness = non_voter(8);
    echoing(&mut liveness, 10, 3400, 0);
    liveness.note_reach(at(3400), 3, &[1, 2, 4, 6, 7, 8]);
    let seen = echoing(&mut liveness, 3400, 4400, 5);
    assert!(seen.contains(&(3700, changed(5, PeerState::Suspect))), "{seen:?}");
}

#[test]
fn a_slow_heartbeat_is_no_evidence_for_other_nodes() {
    let mut liveness = non_voter(8);
    echoing(&mut liveness, 10, 3400, 0);
    let opinion =
        |liveness: &FailureDetector| liveness.figures(at(3400)).find(|(node, _)| *node == 5).unwrap().1.opinion;
    let asked = |round| FailureDetectorInput::Asked { from: 2, about: 5, round };
    liveness.handle_input(at(3400), asked(1));
    assert_eq!(opinion(&liveness), PeerState::Suspect);
    assert!(echoing(&mut liveness, 3400, 3410, 0).iter().all(|(_, effect)| matches!(effect, Effect::Beat { .. })));
    liveness.handle_input(at(3410), asked(2));
    assert_eq!(effects(&mut liveness), [Effect::Answer { to: 2, about: 5, round: 2, heard: true }]);
    assert_eq!(opinion(&liveness), PeerState::Up);
}

#[test]
fn a_neighbour_is_suspect_after_300_ms_and_dead_after_500() {
    let mut liveness = node(&["a", "a", "b"]);
    let seen = pass(&mut liveness, 10, 600, &[3]);
    assert_eq!(seen, [(300, changed(2, PeerState::Suspect)), (500, changed(2, PeerState::Dead))]);
    assert_eq!(liveness.totals().deaths, 1);
}

#[test]
fn another_site_s_node_is_dead_after_a_second_if_an_observer_agrees() {
    let mut liveness = node(&["a", "b", "c"]);
    let seen = pass(&mut liveness, 10, 990, &[3]);
    assert!(seen.contains(&(600, changed(2, PeerState::Suspect))));
    assert_eq!(probes(&seen), [(600, 3, 1), (800, 3, 2)]);
    assert!(seen.contains(&(600, Effect::ProbeSip { about: 2 })));
    liveness.handle_input(at(990), FailureDetectorInput::Answered { via: 3, about: 2, round: 2, heard: false });
    assert_eq!(pass(&mut liveness, 1000, 1000, &[3]).last(), Some(&(1000, changed(2, PeerState::Dead))));
}

#[test]
fn peer_that_one_observer_reaches_is_not_declared_dead() {
    let mut liveness = node(&["a", "b", "c", "d"]);
    let mut seen = Vec::new();
    for round in 0..100 {
        let begin = 10 + round * 100;
        let now = pass(&mut liveness, begin, begin + 90, &[3, 4]);
        for (_, via, round) in probes(&now) {
            let answer = FailureDetectorInput::Answered { via, about: 2, round, heard: via == 4 };
            liveness.handle_input(at(begin + 95), answer);
        }
        seen.extend(now);
    }
    assert_eq!(liveness.state(2), Some(PeerState::Suspect));
    assert_eq!((liveness.totals().deaths, liveness.totals().vetoes), (0, 1));
}

#[test]
fn peer_whose_sip_address_responds_is_not_declared_dead() {
    let mut liveness = node(&["a", "b", "c"]);
    for round in 0..50 {
        let begin = 10 + round * 100;
        for (ms, via, round) in probes(&pass(&mut liveness, begin, begin + 90, &[3])) {
            liveness.handle_input(at(ms), FailureDetectorInput::Answered { via, about: 2, round, heard: false });
        }
        liveness.handle_input(at(begin + 95), FailureDetectorInput::SipProbed { about: 2, answered: begin < 3000 });
        let dead = liveness.state(2) == Some(PeerState::Dead);
        assert_eq!(dead, begin > 3400, "at {begin}");
    }
}

#[test]
fn stale_or_unsolicited_probe_replies_are_ignored() {
    let mut liveness = node(&["a", "b", "c"]);
    pass(&mut liveness, 10, 990, &[3]);
    for (via, round) in [(3, 99), (3, u32::MAX - 5), (2, 2), (7, 2)] {
        liveness.handle_input(at(990), FailureDetectorInput::Answered { via, about: 2, round, heard: false });
    }
    let seen = pass(&mut liveness, 1000, 1500, &[3]);
    assert!(!seen.iter().any(|(_, effect)| *effect == changed(2, PeerState::Dead)), "{seen:?}");
}

#[test]
fn failure_detection_takes_a_second_longer_without_an_observer() {
    let mut liveness = node(&["a", "b"]);
    let seen = pass(&mut liveness, 10, 2500, &[]);
    assert_eq!(seen.last(), Some(&(2000, changed(2, PeerState::Dead))));
}

#[test]
fn a_local_pause_declares_no_peer_dead() {
    let mut liveness = node(&["a", "a", "b", "c"]);
    pass(&mut liveness, 10, 200, &[2, 3, 4]);
    // Ten seconds later: whatever waited, the timer comes first.
    liveness.handle_timeout(at(10_200));
    assert_eq!(effects(&mut liveness), []);
    assert_eq!(liveness.totals().stalls, 1);
    let seen = pass(&mut liveness, 10_210, 12_900, &[]);
    assert!(
        !seen.iter().any(|(_, effect)| matches!(effect, Effect::Changed { state: PeerState::Dead, .. })),
        "{seen:?}"
    );
    assert_eq!(
        pass(&mut liveness, 12_910, 13_300, &[3, 4]).iter().filter(|(_, e)| *e == changed(2, PeerState::Dead)).count(),
        1
    );
}

#[test]
fn a_clock_that_jumps_back_causes_no_false_or_missed_failure() {
    let mut liveness = FailureDetector::new(1, at(3_600_000));
    liveness.handle_input(at(3_600_000), FailureDetectorInput::Cluster(Arc::new(founded(&["a", "a"]))));
    liveness.handle_input(at(3_600_000), heard(2));
    effects(&mut liveness);
    let seen = pass(&mut liveness, 0, 3200, &[]);
    assert_eq!(seen.last(), Some(&(3000, changed(2, PeerState::Dead))));
}

#[test]
fn first_heartbeat_of_a_peer_has_a_longer_timeout() {
    let mut liveness = FailureDetector::new(1, at(0));
    liveness.handle_input(at(0), FailureDetectorInput::Cluster(Arc::new(founded(&["a", "a"]))));
    let seen = pass(&mut liveness, 0, 3100, &[]);
    assert_eq!(seen, [(0, changed(2, PeerState::Suspect)), (3000, changed(2, PeerState::Dead))]);
}

#[test]
fn dead_peer_needs_more_heartbeats_to_recover_each_time() {
    let mut liveness = node(&["a", "a"]);
    let (mut ms, mut needed) = (0, Vec::new());
    for _ in 0..4 {
        pass(&mut liveness, ms + 10, ms + 600, &[]);
        assert_eq!(liveness.state(2), Some(PeerState::Dead));
        ms += 600;
        let mut beats = 0;
        while liveness.state(2) == Some(PeerState::Dead) {
            ms += 100;
            liveness.handle_timeout(at(ms));
            liveness.handle_input(at(ms), heard(2));
            beats += 1;
        }
        needed.push(beats);
    }
    assert_eq!(needed, [3, 6, 12, 12]);
    assert_eq!(liveness.totals().false_positives, 4);
}

#[test]
fn new_incarnation_is_up_at_once_and_a_former_one_is_ignored() {
    let mut cluster = founded(&["a", "a"]);
    let mut liveness = node(&["a", "a"]);
    pass(&mut liveness, 10, 600, &[]);
    assert_eq!(liveness.state(2), Some(PeerState::Dead));
    make(&mut cluster, &ClusterChange::Start(member(2, "a")));
    liveness.handle_input(at(610), FailureDetectorInput::Cluster(Arc::new(cluster)));
    assert_eq!(liveness.state(2), Some(PeerState::Suspect));
    liveness.handle_input(at(620), heard(2));
    assert_eq!((liveness.state(2), liveness.totals().strays), (Some(PeerState::Suspect), 1));
    liveness.handle_input(at(630), FailureDetectorInput::Heard { from: 2, incarnation: 2, rtt: None });
    assert_eq!(liveness.state(2), Some(PeerState::Up));
    liveness.handle_input(at(640), heard(9));
    assert_eq!(liveness.totals().strays, 2);
}

#[test]
fn a_probe_reply_reports_whether_the_peer_is_reachable() {
    let mut liveness = node(&["a", "b", "c"]);
    pass(&mut liveness, 10, 700, &[3]);
    for about in [2, 3, 9] {
        liveness.handle_input(at(700), FailureDetectorInput::Asked { from: 3, about, round: 5 });
    }
    let answers: Vec<Effect> =
        effects(&mut liveness).into_iter().filter(|effect| matches!(effect, Effect::Answer { .. })).collect();
    let answer = |about, heard| Effect::Answer { to: 3, about, round: 5, heard };
    assert_eq!(answers, [answer(2, false), answer(3, true)]);
}
