use super::{Effect, LeaseDenialReason, LeaseGrantor, LeaseRenewalInput, LeaseRenewalMachine, LeaseResponse};
use crate::testing::{at, founded, make, member};
use crate::timing::{MAX_LEASE, MIN_LEASE};
use placement::{Cluster, ClusterChange, Member};

fn effects(holder: &mut LeaseRenewalMachine) -> Vec<Effect> {
    std::iter::from_fn(|| holder.poll_effect()).collect()
}

/// A node 2 that joined, with the leader 1 and this view.
fn joined(cluster: &Cluster) -> LeaseRenewalMachine {
    let mut holder = LeaseRenewalMachine::new(2, Some(1), at(0));
    holder.handle_input(at(0), LeaseRenewalInput::Cluster(cluster));
    holder.handle_input(at(0), LeaseRenewalInput::Leader(Some(1)));
    assert_eq!(effects(&mut holder), [Effect::Renew { to: 1, stamp: at(0), incarnation: 1 }]);
    holder
}

fn granted(stamp: u64, version: u64) -> LeaseRenewalInput<'static> {
    LeaseRenewalInput::Granted { stamp: at(stamp), incarnation: 1, version, lease: MAX_LEASE }
}

#[test]
fn a_lease_counts_from_when_it_was_asked_for() {
    let cluster = founded(&["a", "b"]);
    let mut holder = joined(&cluster);
    assert!(!holder.holds(at(0)));
    holder.handle_input(at(150), granted(0, cluster.version));
    assert_eq!(effects(&mut holder), [Effect::Held(true)]);
    assert!(holder.holds(at(999)) && !holder.holds(at(1000)));
    assert_eq!(holder.remaining(at(400)).as_millis(), 600);
    holder.handle_timeout(at(200));
    assert_eq!(effects(&mut holder), [Effect::Renew { to: 1, stamp: at(200), incarnation: 1 }]);
    // A grant that was overtaken takes nothing away, and one of the future gives nothing.
    holder.handle_input(at(400), granted(200, cluster.version));
    holder.handle_input(at(410), granted(100, cluster.version));
    holder.handle_input(at(420), granted(900, cluster.version));
    assert!(holder.holds(at(1199)) && !holder.holds(at(1200)));
}

#[test]
fn a_process_that_slept_wakes_without_its_lease() {
    let cluster = founded(&["a", "b"]);
    let mut holder = joined(&cluster);
    holder.handle_input(at(10), granted(0, cluster.version));
    effects(&mut holder);
    assert!(!holder.holds(at(10_000)));
    holder.handle_timeout(at(10_000));
    let renewal = Effect::Renew { to: 1, stamp: at(10_000), incarnation: 1 };
    assert_eq!(effects(&mut holder), [renewal, Effect::Held(false)]);
    // A grant that waited in the socket counts from when its request was sent.
    holder.handle_input(at(10_001), granted(200, cluster.version));
    assert!(!holder.holds(at(10_001)));
}

#[test]
fn a_grant_for_a_newer_cluster_counts_once_we_see_it() {
    let mut cluster = founded(&["a", "b"]);
    let mut holder = joined(&cluster);
    holder.handle_input(at(50), granted(0, cluster.version + 1));
    assert!(!holder.holds(at(50)), "it may have lost shards that it does not know of");
    make(&mut cluster, &ClusterChange::Drain { node: 1, draining: true });
    holder.handle_input(at(60), LeaseRenewalInput::Cluster(&cluster));
    assert!(holder.holds(at(60)));
}

#[test]
fn fenced_node_rejoins() {
    let mut cluster = founded(&["a", "b"]);
    let mut holder = joined(&cluster);
    holder.handle_input(at(10), granted(0, cluster.version));
    effects(&mut holder);
    make(&mut cluster, &ClusterChange::Fence { node: 2, incarnation: 1, ends_drain: false });
    holder.handle_input(at(20), LeaseRenewalInput::Cluster(&cluster));
    assert_eq!(effects(&mut holder), [Effect::Start, Effect::Held(false)]);
    assert!(!holder.holds(at(20)));
    holder.handle_input(at(30), LeaseRenewalInput::StartFailed);
    assert_eq!(effects(&mut holder), []);
    holder.handle_timeout(at(330));
    assert_eq!(effects(&mut holder), [Effect::Start]);
    holder.handle_input(at(400), LeaseRenewalInput::Started(2));
    let renewal = Effect::Renew { to: 1, stamp: at(400), incarnation: 2 };
    assert_eq!(effects(&mut holder), [Effect::Begun(2), renewal]);
    // Our view still shows the former life; a grant for it is none for this one.
    holder.handle_input(at(410), LeaseRenewalInput::Cluster(&cluster));
    holder.handle_input(at(420), granted(400, cluster.version));
    assert!(!holder.holds(at(420)) && holder.incarnation() == 2);
}

#[test]
fn superseded_incarnation_rejoins_and_removed_node_stops() {
    let mut cluster = founded(&["a", "b"]);
    let mut holder = joined(&cluster);
    make(&mut cluster, &ClusterChange::Start(member(2, "b")));
    holder.handle_input(at(20), LeaseRenewalInput::Cluster(&cluster));
    assert_eq!(effects(&mut holder), [Effect::Start]);
    holder.handle_input(at(30), LeaseRenewalInput::Started(2));
    holder.handle_input(at(30), LeaseRenewalInput::Cluster(&cluster));
    effects(&mut holder);
    make(&mut cluster, &ClusterChange::Remove(2));
    holder.handle_input(at(40), LeaseRenewalInput::Cluster(&cluster));
    assert_eq!(effects(&mut holder), [Effect::Expelled]);
    assert_eq!(holder.poll_timeout(), None);
}

#[test]
fn new_process_requests_a_start_and_retries_on_timeout() {
    let cluster = founded(&["a"]);
    let mut holder = LeaseRenewalMachine::new(1, None, at(0));
    holder.handle_input(at(0), LeaseRenewalInput::Cluster(&cluster));
    assert_eq!(effects(&mut holder), [Effect::Start]);
    holder.handle_timeout(at(4999));
    assert_eq!(effects(&mut holder), []);
    holder.handle_timeout(at(5000));
    assert_eq!(effects(&mut holder), [Effect::Start]);
    holder.handle_input(at(5001), LeaseRenewalInput::Refused);
    assert_eq!(effects(&mut holder), [Effect::Expelled]);
}

#[test]
fn of_two_starts_that_are_answered_late_the_last_one_counts() {
    let mut cluster = founded(&["a", "b"]);
    let mut holder = LeaseRenewalMachine::new(2, None, at(0));
    holder.handle_input(at(0), LeaseRenewalInput::Cluster(&cluster));
    holder.handle_timeout(at(5000));
    assert_eq!(effects(&mut holder), [Effect::Start, Effect::Start]);
    // A process that starts does not know how often its node has done so before.
    let start = ClusterChange::Start(Member { incarnation: 0, ..member(2, "b") });
    make(&mut cluster, &start);
    make(&mut cluster, &start);
    holder.handle_input(at(5100), LeaseRenewalInput::Started(2));
    holder.handle_input(at(5100), LeaseRenewalInput::Cluster(&cluster));
    assert_eq!(effects(&mut holder), [Effect::Begun(2)], "a third start would overtake the second");
    holder.handle_input(at(5200), LeaseRenewalInput::Started(3));
    holder.handle_input(at(5200), LeaseRenewalInput::Cluster(&cluster));
    assert_eq!((effects(&mut holder), holder.incarnation()), (vec![Effect::Begun(3)], 3));
}

#[test]
fn a_late_start_reply_does_not_restore_an_old_incarnation() {
    let mut cluster = founded(&["a", "b"]);
    let mut holder = LeaseRenewalMachine::new(2, None, at(0));
    holder.handle_input(at(0), LeaseRenewalInput::Cluster(&cluster));
    holder.handle_timeout(at(5000));
    effects(&mut holder);
    let start = ClusterChange::Start(Member { incarnation: 0, ..member(2, "b") });
    make(&mut cluster, &start);
    make(&mut cluster, &start);
    let mut late = LeaseRenewalMachine::new(2, None, at(0));
    late.handle_input(at(5100), LeaseRenewalInput::Cluster(&cluster));
    effects(&mut late);
    holder.handle_input(at(5100), LeaseRenewalInput::Started(3));
    assert_eq!((effects(&mut holder), holder.incarnation()), (vec![Effect::Begun(3)], 3));
    for (holder, incarnation) in [(&mut holder, 3), (&mut late, 0)] {
        holder.handle_input(at(5200), LeaseRenewalInput::Started(2));
        assert_eq!((effects(holder), holder.incarnation()), (Vec::new(), incarnation));
    }
    late.handle_input(at(5300), LeaseRenewalInput::Started(3));
    assert_eq!((effects(&mut late), late.incarnation()), (vec![Effect::Begun(3)], 3));
}

#[test]
fn an_unknown_node_without_a_lease_rejoins_and_learns_why() {
    let cluster = founded(&["a", "b"]);
    let mut holder = joined(&cluster);
    holder.handle_input(at(10), granted(0, cluster.version));
    effects(&mut holder);
    holder.handle_input(at(500), LeaseRenewalInput::Disowned);
    assert!(holder.holds(at(500)), "the view of the other is old");
    effects(&mut holder);
    holder.handle_input(at(5_000), LeaseRenewalInput::Disowned);
    assert_eq!(effects(&mut holder), [Effect::Start, Effect::Held(false)]);
    holder.handle_input(at(5_100), LeaseRenewalInput::Refused);
    assert_eq!(effects(&mut holder), [Effect::Expelled]);
    // One that has just joined is not known everywhere.
    let mut young = LeaseRenewalMachine::new(2, Some(1), at(0));
    young.handle_input(at(0), LeaseRenewalInput::Disowned);
    assert_eq!(effects(&mut young), []);
}

#[test]
fn a_fence_waits_until_the_lease_and_its_margin_are_over() {
    let cluster = founded(&["a", "b"]);
    let mut grantor = LeaseGrantor::default();
    assert_eq!(grantor.renew(at(0), &cluster, 2, 1, MAX_LEASE), LeaseResponse::Refused(LeaseDenialReason::NotLeading));
    assert!(!grantor.may_fence(2, at(9000)));
    grantor.lead(at(0), 1, None);
    assert!(!grantor.may_fence(2, at(1199)) && grantor.may_fence(2, at(1200)), "what the former leader granted");
    assert_eq!(grantor.renew(at(5000), &cluster, 2, 1, MAX_LEASE), LeaseResponse::Granted { version: cluster.version });
    assert!(!grantor.may_fence(2, at(6199)) && grantor.may_fence(2, at(6200)));
    grantor.keep(at(6199), &cluster);
    assert!(!grantor.may_fence(2, at(6199)));
    grantor.resign();
    assert!(!grantor.may_fence(2, at(9000)));
}

#[test]
fn unknown_node_or_one_being_fenced_gets_no_lease() {
    let mut cluster = founded(&["a", "b"]);
    let mut grantor = LeaseGrantor::default();
    grantor.lead(at(0), 1, None);
    let ask = |grantor: &mut LeaseGrantor, cluster: &Cluster, node, incarnation| match grantor.renew(
        at(10),
        cluster,
        node,
        incarnation,
        MAX_LEASE,
    ) {
        LeaseResponse::Granted { .. } => None,
        LeaseResponse::Refused(denial) => Some(denial),
    };
    assert_eq!(ask(&mut grantor, &cluster, 9, 1), Some(LeaseDenialReason::Unknown));
    assert_eq!(ask(&mut grantor, &cluster, 2, 2), Some(LeaseDenialReason::Incarnation));
    grantor.begin_fence(2, 1);
    assert_eq!(
        ask(&mut grantor, &cluster, 2, 1),
        Some(LeaseDenialReason::Fenced),
        "the fence may be in the log already"
    );
    grantor.resign();
    grantor.lead(at(5), 1, None);
    assert_eq!(ask(&mut grantor, &cluster, 2, 1), Some(LeaseDenialReason::Fenced), "in the same term it still may");
    grantor.lead(at(5), 2, None);
    assert_eq!(ask(&mut grantor, &cluster, 2, 1), None, "in the next it is not");
    make(&mut cluster, &ClusterChange::Fence { node: 2, incarnation: 1, ends_drain: false });
    assert_eq!(ask(&mut grantor, &cluster, 2, 1), Some(LeaseDenialReason::Fenced));
    make(&mut cluster, &ClusterChange::Start(member(2, "b")));
    assert_eq!(ask(&mut grantor, &cluster, 2, 2), None);
}

#[test]
fn the_lease_that_a_former_leader_gave_itself_is_over_when_another_leads() {
    let cluster = founded(&["a", "b", "c"]);
    let mut grantor = LeaseGrantor::default();
    grantor.lead(at(5000), 2, Some(1));
    assert!(grantor.may_fence(1, at(5000)));
    assert!(!grantor.may_fence(3, at(6199)), "what it granted to others may last");
    assert_eq!(grantor.renew(at(5100), &cluster, 1, 1, MAX_LEASE), LeaseResponse::Granted { version: cluster.version });
    assert!(!grantor.may_fence(1, at(6299)) && grantor.may_fence(1, at(6300)), "it lives, and has a new one");
    grantor.lead(at(9000), 2, None);
    assert!(!grantor.may_fence(1, at(10_199)), "having slept it knows nothing of that any more");
}

#[test]
fn leader_resuming_its_term_honours_its_grant_to_the_former_leader() {
    let cluster = founded(&["a", "b", "c"]);
    let mut grantor = LeaseGrantor::default();
    for ms in [5000, 5100] {
        grantor.lead(at(ms), 2, Some(1));
        assert!(grantor.may_fence(1, at(ms)), "it has granted nothing yet");
        grantor.resign();
    }
    grantor.lead(at(5200), 2, Some(1));
    assert_eq!(grantor.renew(at(5250), &cluster, 1, 1, MAX_LEASE), LeaseResponse::Granted { version: cluster.version });
    grantor.resign();
    grantor.lead(at(5300), 2, Some(1));
    assert!(!grantor.may_fence(1, at(6499)) && grantor.may_fence(1, at(6500)));
}

#[test]
fn a_short_lease_never_shortens_the_wait_for_an_earlier_one() {
    let cluster = founded(&["a", "b"]);
    let mut grantor = LeaseGrantor::default();
    grantor.lead(at(0), 1, None);
    for (ms, lease, free) in
        [(100, MIN_LEASE, 1200), (5000, MAX_LEASE, 6200), (5200, MIN_LEASE, 6200), (6000, MIN_LEASE, 6540)]
    {
        grantor.renew(at(ms), &cluster, 2, 1, lease);
        assert_eq!(grantor.free_at(2), Some(at(free)));
    }
}

#[test]
fn a_skipped_renewal_lengthens_the_next_lease_and_the_grant_decides() {
    let cluster = founded(&["a", "b"]);
    let mut holder = joined(&cluster);
    for ms in (0..=6000).step_by(200) {
        holder.handle_input(at(ms + 20), granted(ms, cluster.version));
    }
    assert_eq!(holder.wanted(), MIN_LEASE);
    assert!(holder.holds(at(6999)), "a leader of an older release grants a whole second");
    holder.handle_input(at(6420), granted(6400, cluster.version));
    assert_eq!(holder.wanted().as_millis(), 840);
}
