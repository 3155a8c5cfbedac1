//! A carrier's limit of ten channels holds across all nodes, however calls arrive and whichever node fails.

use std::time::{Duration, Instant};

use tests::agent::CallResults;
use tests::cluster::{BETA, CARRIER_PORT, PBX};
use tests::process::{report, wait_until};
use tests::timing::eventually;
use tests::{Agent, Cluster, Lab};

use crate::nodes::faults::{ONE_CHANNEL_TRUNKS, UNLIMITED_PBX, narrow, number};

/// Of the carrier.
const CHANNELS: usize = 10;
/// Calls of one round.
const OFFERED_CALLS: usize = 60;
/// A call waits at most five seconds for the leader of the limit, and one that rings is taken over before.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(8);

/// The PBX whose calls arrive everywhere, and the carrier of ten channels.
struct Partners {
    pbx: Agent,
    carrier: Agent,
}

impl Partners {
    fn new(lab: &Lab) -> Self {
        Self { pbx: Agent::bind(lab, PBX, 5060), carrier: Agent::bind(lab, BETA, CARRIER_PORT) }
    }

    /// Offers calls at once, to each node in turn; what became of them when each has its answer.
    #[track_caller]
    fn offer(&self, nodes: &[String], calls: usize) -> CallResults {
        self.carrier.most();
        let calls = nodes.iter().cycle().take(calls).map(|node| self.pbx.call(node, "4930123456")).collect();
        let offered = self.pbx.settle(calls, RESPONSE_TIMEOUT);
        let most = self.carrier.most();
        assert!(most <= CHANNELS, "the carrier had {most} calls at once: {offered:?}");
        offered
    }

    /// Ends all calls, and waits until neither side has one.
    #[track_caller]
    fn clear(&self, cluster: &Cluster<'_>) {
        assert!(self.pbx.hang_up_all(RESPONSE_TIMEOUT), "a BYE was not answered\n{}", cluster.logs());
        assert!(self.carrier.talks(0, RESPONSE_TIMEOUT), "the carrier was not told of an end\n{}", cluster.logs());
        self.pbx.forget();
        self.carrier.forget();
    }

    /// One round: exactly ten calls come through.
    #[track_caller]
    fn round(&self, cluster: &Cluster<'_>, what: &str) -> Duration {
        let began = Instant::now();
        let offered = self.offer(&cluster.sip(), OFFERED_CALLS);
        let took = began.elapsed();
        assert_eq!((offered.answered.len(), offered.open), (CHANNELS, 0), "{what}: {offered:?}\n{}", cluster.logs());
        self.clear(cluster);
        took
    }

    /// Rounds while a node is dead: never more than ten calls, and ten again within `limit`.
    #[track_caller]
    fn recover(&self, cluster: &Cluster<'_>, limit: Duration) -> Duration {
        let (began, mut last) = (Instant::now(), CallResults::default());
        let whole = eventually(limit, || {
            last = self.offer(&cluster.sip(), OFFERED_CALLS);
            self.clear(cluster);
            assert!(last.answered.len() <= CHANNELS, "{last:?}");
            last.answered.len() == CHANNELS
        });
        assert!(whole, "channels are lost with the node: {last:?}\n{}", cluster.logs());
        began.elapsed()
    }
}

/// Rounds on three nodes; after every `killing` of them the next node is killed, idle and in the middle of a round, and
/// started again. Three such turns include the leader of the limit.
fn hold(rounds: usize, killing: usize) {
    let lab = Lab::shared();
    let mut cluster = Cluster::serving(&lab);
    let partners = Partners::new(&lab);
    let names: Vec<String> = cluster.members().iter().map(|member| member.name().to_owned()).collect();
    let mut took = Vec::new();
    for number in 0..rounds {
        took.push(partners.round(&cluster, &format!("round {number}")));
        if number % killing == 1 {
            let name = &names[number / killing % names.len()];
            let (idle, busy) = die(&mut cluster, &partners, name);
            report(&format!("{name} killed: ten channels again after {idle:?} (idle), {busy:?} (in a round)"));
        }
    }
    took.sort_unstable();
    let (median, worst) = (took[took.len() / 2], took[took.len() - 1]);
    report(&format!(
        "{rounds} rounds of {OFFERED_CALLS} calls: {CHANNELS} answered in each; all settled in {median:?}, at most {worst:?}"
    ));
}

/// Kills a node twice and starts it again; how long its channels were missing.
fn die(cluster: &mut Cluster<'_>, partners: &Partners, name: &str) -> (Duration, Duration) {
    cluster.kill(name);
    let idle = partners.recover(cluster, Duration::from_secs(10));
    cluster.restart(name);
    cluster.wait_formed();
    partners.round(cluster, &format!("{name} is back"));
    let nodes = cluster.sip();
    let calls: Vec<String> =
        nodes.iter().cycle().take(OFFERED_CALLS).map(|node| partners.pbx.call(node, "4930123456")).collect();
    cluster.kill(name);
    let offered = partners.pbx.settle(calls, RESPONSE_TIMEOUT);
    assert!(offered.answered.len() <= CHANNELS, "{name} dies: {offered:?}");
    // One that was taken over ends as any other.
    partners.pbx.hang_up_all(Duration::from_secs(1));
    partners.pbx.forget();
    partners.carrier.forget();
    let busy = partners.recover(cluster, Duration::from_secs(10));
    cluster.restart(name);
    cluster.wait_formed();
    (idle, busy)
}

#[test]
fn ten_channels_allow_exactly_ten_of_sixty_calls_over_three_nodes() {
    hold(3, 3);
}

/// Two of three nodes die: the last one refuses no call for that while it finds out, goes on with its even part of the
/// ten channels at least, and what it has spent counts when the others are back.
#[test]
#[ignore = "a variation of a fault that another test covers"]
fn isolated_node_has_its_share_of_the_channels() {
    let lab = Lab::shared();
    let mut cluster = Cluster::serving(&lab);
    let partners = Partners::new(&lab);
    // Of this limit, an isolated node allows a burst of twenty calls, and 20 CPS.
    narrow(&cluster, &lab, 60);
    let pbx = Agent::bind(&lab, UNLIMITED_PBX, 5060);
    let offer = |node: &str| {
        pbx.settle((0..ONE_CHANNEL_TRUNKS).map(|trunk| pbx.call(node, &number(trunk))).collect(), RESPONSE_TIMEOUT)
    };
    let is_clear = || pbx.hang_up_all(RESPONSE_TIMEOUT) && partners.carrier.talks(0, RESPONSE_TIMEOUT);
    partners.round(&cluster, "all are there");
    // The only channel of each of these trunks is with a node that dies a moment later. Some of the trunks are led by
    // the one that is left.
    let before = offer(&cluster.member("fra-1").sip());
    assert!(before.answered.len() == ONE_CHANNEL_TRUNKS && is_clear(), "{before:?}\n{}", cluster.logs());
    for name in ["fra-1", "lon-1"] {
        cluster.kill(name);
    }
    let alone = [cluster.member("ams-1").sip()];
    let first = offer(&alone[0]);
    assert!(first.answered.len() == ONE_CHANNEL_TRUNKS && is_clear(), "{first:?}\n{}", cluster.logs());
    let offered = partners.offer(&alone, OFFERED_CALLS);
    let share = CHANNELS.div_ceil(3)..=CHANNELS;
    assert!(share.contains(&offered.answered.len()) && offered.open == 0, "{offered:?}\n{}", cluster.logs());
    for name in ["fra-1", "lon-1"] {
        cluster.restart(name);
    }
    cluster.wait_formed();
    // Never more than ten with those that are up.
    let more = partners.offer(&cluster.sip(), OFFERED_CALLS);
    report(&format!("{} calls alone, {} more when all are back", offered.answered.len(), more.answered.len()));
    partners.clear(&cluster);
    partners.recover(&cluster, Duration::from_secs(10));
}

#[test]
fn the_channels_of_an_account_are_shared_by_its_trunks_over_three_nodes() {
    const ACCOUNT_CHANNELS: usize = 6;
    let lab = Lab::shared();
    let cluster = Cluster::serving(&lab);
    let partners = Partners::new(&lab);
    let at = cluster.members()[0].name().to_owned();
    let account = |channels| {
        format!("[[account]]\nname = \"acme\"\ncurrency = \"EUR\"\nplan = \"retail\"\nchannels = {channels}\n")
    };
    let revision = cluster.apply(&at, &account(ACCOUNT_CHANNELS));
    cluster.wait_revision(revision, RESPONSE_TIMEOUT);
    for round in 0..3 {
        let offered = partners.offer(&cluster.sip(), OFFERED_CALLS);
        assert_eq!(
            (offered.answered.len(), offered.open),
            (ACCOUNT_CHANNELS, 0),
            "{round}: {offered:?}\n{}",
            cluster.logs()
        );
        partners.clear(&cluster);
    }
    let revision = cluster.apply(&at, &account(0));
    cluster.wait_revision(revision, RESPONSE_TIMEOUT);
    partners.round(&cluster, "without a limit of the account that of the carrier holds");
}

#[test]
#[ignore = "a hundred rounds"]
fn ten_channels_allow_exactly_ten_of_sixty_calls_a_hundred_times() {
    hold(100, 10);
}

/// A draining node keeps a call until both parties have moved, which takes 32 s if one ignores its re-INVITE.
#[test]
fn call_that_a_drain_is_moving_takes_one_channel() {
    const MOVING_CALLS: usize = CHANNELS - 1;
    const MOVE_TIMEOUT: Duration = Duration::from_secs(20);
    let lab = Lab::shared();
    let cluster = Cluster::serving(&lab);
    let partners = Partners::new(&lab);
    let draining = cluster.member("fra-1");
    let other = cluster.member("lon-1");
    assert_eq!(partners.offer(&[draining.sip()], MOVING_CALLS).answered.len(), MOVING_CALLS, "{}", cluster.logs());

    partners.carrier.ignore_reinvites();
    other.cli(&["cluster", "drain", "fra-1", "--timeout", "0"]);
    wait_until("other nodes have re-invited the carrier", MOVE_TIMEOUT, || {
        partners.carrier.count_ignored_reinvites() == MOVING_CALLS
    });
    wait_until("the draining node has given up their channels", MOVE_TIMEOUT, || {
        draining.metric("tandem_channels_used", "trunk=\"beta\"") == 0.0
    });
    let offered = partners.offer(&[other.sip()], 3);
    assert_eq!(offered.answered.len(), 1, "one channel is free during the move: {offered:?}\n{}", cluster.logs());

    partners.carrier.reject_reinvites();
    wait_until("the calls are back, and no other node holds them", MOVE_TIMEOUT, || {
        let postponed: f64 = cluster.members().iter().map(|it| it.metric("tandem_takeover_waiting", "")).sum();
        draining.metric("tandem_calls_resumed_total", "") == MOVING_CALLS as f64 && postponed == 0.0
    });
    let offered = partners.offer(&[other.sip()], 3);
    assert!(offered.answered.is_empty(), "the calls that came back count again: {offered:?}\n{}", cluster.logs());
    partners.clear(&cluster);
    partners.round(&cluster, "after the calls have ended");
}
