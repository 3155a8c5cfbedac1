//! Faults during live calls, and the guarantees that must still hold.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use crate::balances;
use crate::partners::{LoadSize, Partners};
use crate::verdict::Verdict;
use local_cluster::{FaultTarget, NetworkLink};
use tests::cluster::Member;
use tests::process::{holds_within, report, sleep_until, wait_until};
use tests::{Agent, Cluster, Lab, Page, Tool};

/// One of them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Fault {
    /// kill -9 of a node that does not lead the tables.
    KillFollower,
    /// kill -9 of the one that does.
    KillLeader,
    /// SIGSTOP for ten seconds, then SIGCONT.
    Pause,
    /// The link between two sites carries nothing for ten seconds.
    Cut,
    /// Every node is drained, stopped, started and let in again, one after the other.
    Rolling,
    /// Every node gets the new release by the runbook, one after the other, and then the former one again.
    Upgrade,
    /// A rolling restart by SIGTERM alone, so that each node drains itself.
    Ending,
    /// kill -9 of a node, and of the one that takes over the most of its calls, as soon as it has begun. Five nodes.
    KillSuccessor,
    /// kill -9 of a node, and of another one when all calls have a copy again. Five nodes.
    KillTwo,
    /// kill -9 of a node and of the one that keeps the most of its calls, at once. Three nodes in the one site that is
    /// called.
    KillBoth,
    /// Every node is killed with -9 and started again, one after the other, as soon as all calls are replicated again.
    Storm,
}

/// The host number of a phone.
const PHONE: u8 = 130;
/// The site of three nodes.
const LARGE_SITE_NAME: &str = "fra";
/// How long a node is paused or a link is cut.
const FAULT_DURATION: Duration = Duration::from_secs(10);
/// In a restart storm, the time from the kill of a node to its start.
const RESTART_DELAY: Duration = Duration::from_millis(500);
/// The timeout for all calls to be replicated again.
const REPLICATION_TIMEOUT: Duration = Duration::from_secs(30);
/// A node looks at all of its calls once in so long.
const CALL_SCAN_INTERVAL: Duration = Duration::from_secs(3);
/// The timeout for CDRs. A restarted node queries the others first.
const CDR_TIMEOUT: Duration = Duration::from_secs(60);
/// How long the peers keep listening after a fault. A call that goes silent or runs on two nodes gives no signal to
/// wait for, so this exceeds any takeover, including one from a secondary replica, which waits two seconds for the
/// primary.
const OBSERVATION_TIME: Duration = Duration::from_secs(5);

impl Fault {
    const fn name(self) -> &'static str {
        match self {
            Self::KillFollower => "kill -9 of a node",
            Self::KillLeader => "kill -9 of the leader",
            Self::Pause => "SIGSTOP 10 s, SIGCONT",
            Self::Cut => "link cut between two sites",
            Self::Rolling => "rolling restart by drain",
            Self::Upgrade => "upgrade, and back",
            Self::Ending => "rolling restart by SIGTERM",
            Self::KillSuccessor => "kill -9 during a takeover",
            Self::KillTwo => "kill -9 of two, one by one",
            Self::KillBoth => "kill -9 of call and copy",
            Self::Storm => "restart storm by kill -9",
        }
    }

    /// The topology to use. Three nodes are not enough if more than one fails.
    fn place(self, lab: &Lab) -> Cluster<'_> {
        match self {
            Self::KillSuccessor | Self::KillTwo => Cluster::five_nodes(lab),
            Self::KillBoth => Cluster::large_site(lab),
            Self::Upgrade => {
                let mut cluster = Cluster::new(lab, local_cluster::bundled::three_sites().expect("valid"));
                names(&cluster).iter().for_each(|name| cluster.install(name, Some(&former())));
                cluster.serve();
                balances::open_prepaid_account(&cluster);
                cluster
            }
            Self::KillFollower
            | Self::KillLeader
            | Self::Pause
            | Self::Cut
            | Self::Rolling
            | Self::Ending
            | Self::Storm => Cluster::serving(lab),
        }
    }

    /// Whether registrations may be lost, because both nodes that held one may fail at once.
    const fn forgets_phones(self) -> bool {
        matches!(self, Self::KillSuccessor | Self::KillBoth)
    }

    /// The one site that is called; otherwise all are.
    fn ingress(self) -> Option<&'static str> {
        (self == Self::KillBoth).then_some(LARGE_SITE_NAME)
    }

    /// Injects the fault, and returns what it affected.
    fn happen(self, cluster: &mut Cluster<'_>, partners: &Partners) -> FaultImpact {
        let leader = cluster.leader().expect("somebody leads");
        let follower = cluster.other_than(&leader).name().to_owned();
        match self {
            Self::KillFollower => partners.between_setups(|| kill(cluster, follower)),
            Self::KillLeader => partners.between_setups(|| kill(cluster, leader)),
            Self::Pause => {
                let calls = calls(cluster, &follower);
                cluster.pause(&follower);
                sleep_until(Instant::now() + FAULT_DURATION);
                cluster.resume(&follower);
                FaultImpact { carried: calls, ..FaultImpact::default() }
            }
            Self::Cut => {
                let [one, other] = ["fra", "lon"].map(|site| FaultTarget::Site(site.to_owned()));
                let link = NetworkLink { one, other };
                cluster.set_cut(&link, true);
                sleep_until(Instant::now() + FAULT_DURATION);
                cluster.set_cut(&link, false);
                FaultImpact::default()
            }
            Self::Rolling => FaultImpact { carried: roll(cluster, None), ..FaultImpact::default() },
            Self::Upgrade => {
                let carried = roll(cluster, None);
                report("all run the new release");
                FaultImpact { carried: carried + roll(cluster, Some(&former())), ..FaultImpact::default() }
            }
            Self::Ending => FaultImpact { carried: end_each(cluster), ..FaultImpact::default() },
            Self::KillSuccessor => kill_successor(cluster, partners, follower),
            Self::KillTwo => {
                let first = partners.between_setups(|| kill(cluster, follower));
                wait_protected(cluster, first.carried);
                let second = cluster.other_than(&leader).name().to_owned();
                first.and(partners.between_setups(|| kill(cluster, second)))
            }
            Self::KillBoth => partners.between_setups(|| kill_both(cluster, &leader)),
            Self::Storm => FaultImpact { carried: storm(cluster, partners), ..FaultImpact::default() },
        }
    }
}

/// The nodes and calls that a fault affected.
#[derive(Default)]
pub(crate) struct FaultImpact {
    /// Nodes that are dead now.
    dead: Vec<String>,
    /// Calls that the nodes carried.
    pub(crate) carried: u64,
    /// Of those, calls of which both copies may be gone, at most.
    pub(crate) at_risk: u64,
    /// When the first killed node was gone.
    pub(crate) killed_at: Option<jiff::Timestamp>,
}

impl FaultImpact {
    fn and(mut self, other: Self) -> Self {
        self.dead.extend(other.dead);
        Self { carried: self.carried + other.carried, at_risk: self.at_risk + other.at_risk, ..self }
    }
}

fn calls(cluster: &Cluster<'_>, name: &str) -> u64 {
    cluster.member(name).sees(name).and_then(|node| node["relay_sessions"].as_u64()).unwrap_or(0)
}

fn kill(cluster: &mut Cluster<'_>, name: String) -> FaultImpact {
    let carried = calls(cluster, &name);
    cluster.kill(&name);
    FaultImpact { dead: vec![name], carried, at_risk: 0, killed_at: Some(jiff::Timestamp::now()) }
}

/// Calls that a node has begun to take over since it was started.
fn taken(member: &Member) -> u64 {
    let count = member.metric("tandem_takeover_calls_total", "") + member.metric("tandem_takeover_waiting", "");
    #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "a count")]
    let count = count as u64;
    count
}

fn running<'c>(cluster: &'c Cluster<'_>) -> impl Iterator<Item = &'c Member> {
    cluster.members().iter().filter(|member| member.is_started())
}

/// Kills a node, and then its main successor during the takeover. The calls that the successor has just taken, and its
/// own calls whose standby was the first node, may not be replicated yet: at most a quarter of its calls.
fn kill_successor(cluster: &mut Cluster<'_>, partners: &Partners, first: String) -> FaultImpact {
    let first = partners.between_setups(|| kill(cluster, first));
    let mut successor = None;
    wait_until("somebody takes calls over", REPLICATION_TIMEOUT, || {
        let most = running(cluster).map(|member| (taken(member), member.name())).max();
        successor = most.filter(|(calls, _)| *calls > 0).map(|(calls, name)| (calls, name.to_owned()));
        successor.is_some()
    });
    let (begun, successor) = successor.expect("somebody does");
    let second = kill(cluster, successor);
    report(&format!(
        "{:?} died with {} calls, and {:?} with {} as it had begun with {begun} of them",
        first.dead, first.carried, second.dead, second.carried
    ));
    let at_risk = second.carried.div_ceil(4);
    FaultImpact { at_risk, ..first.and(second) }
}

/// Kills a node of the large site and, at the same moment, the remote standby for that site's calls. Half of the first
/// node's calls then survive only on its neighbours.
fn kill_both(cluster: &mut Cluster<'_>, leader: &str) -> FaultImpact {
    let is = |member: &&Member, large: bool| member.name() != leader && (member.site() == LARGE_SITE_NAME) == large;
    let one = running(cluster).find(|member| is(member, true)).expect("three are there").name().to_owned();
    let keeps = |member: &Member| member.metric("tandem_checkpoints_kept", "");
    let others = running(cluster).filter(|member| is(member, false));
    let other = others.max_by(|a, b| keeps(a).total_cmp(&keeps(b))).expect("another site is there");
    report(&format!("{} keeps {} calls of the site", other.name(), keeps(other)));
    let other = other.name().to_owned();
    let (carried, copies) = (calls(cluster, &one), calls(cluster, &other));
    cluster.kill(&one);
    cluster.kill(&other);
    FaultImpact {
        dead: vec![one, other],
        carried: carried + copies,
        at_risk: 0,
        killed_at: Some(jiff::Timestamp::now()),
    }
}

/// Waits until the calls of a dead node have been led elsewhere and every call has a copy again.
#[track_caller]
fn wait_protected(cluster: &Cluster<'_>, carried: u64) {
    let began = Instant::now();
    let everywhere = |metric| running(cluster).map(|member| member.metric(metric, "")).sum::<f64>();
    // Some of those that the node carried have ended by then.
    wait_until("the calls are taken over", REPLICATION_TIMEOUT, || {
        running(cluster).map(taken).sum::<u64>() * 2 >= carried && everywhere("tandem_takeover_waiting") == 0.0
    });
    // A node reports the result of its last scan of each call, and some new calls always have a checkpoint in transit.
    sleep_until(Instant::now() + CALL_SCAN_INTERVAL);
    wait_until("all calls had a copy when they were last looked at", REPLICATION_TIMEOUT, || {
        everywhere("tandem_calls_unprotected") == 0.0
    });
    report(&format!("all calls had a copy {:.1} s after the kill", began.elapsed().as_secs_f64()));
}

/// Kills and starts each node in turn; how many calls they carried.
fn storm(cluster: &mut Cluster<'_>, partners: &Partners) -> u64 {
    let mut carried = 0;
    for name in names(cluster) {
        carried += partners.between_setups(|| kill(cluster, name.clone())).carried;
        sleep_until(Instant::now() + RESTART_DELAY);
        cluster.restart(&name);
        wait_for_leader(cluster, &name);
        // Until then, the next node may have the only copy of a call.
        wait_protected(cluster, 0);
        wait_until("the calls from before the restart to have an owner", REPLICATION_TIMEOUT, || {
            let pending = ["tandem_cdr_undecided", "tandem_takeover_waiting"];
            running(cluster).all(|member| pending.iter().all(|metric| member.metric(metric, "") == 0.0))
        });
    }
    carried
}

/// A node can be ready, and remember the last leader, before it has links to the others.
#[track_caller]
fn wait_for_leader(cluster: &Cluster<'_>, name: &str) {
    let knows_leader =
        || cluster.member(name).status().is_some_and(|status| status["leader"].is_string() && status["quorum"] == true);
    wait_until("the node to know the leader", REPLICATION_TIMEOUT, knows_leader);
}

/// The executable of an earlier release.
#[track_caller]
fn former() -> PathBuf {
    std::env::var_os("TANDEM_BEFORE").expect("TANDEM_BEFORE names the executable of an earlier release").into()
}

fn names(cluster: &Cluster<'_>) -> Vec<String> {
    cluster.members().iter().map(|member| member.name().to_owned()).collect()
}

/// Restarts every node by the runbook, the leader last, with this executable or the one that is tried; how many calls
/// were moved for that.
fn roll(cluster: &mut Cluster<'_>, executable: Option<&Path>) -> u64 {
    let commands = Page::read("operate/upgrade.md").commands("");
    let leader = cluster.leader().expect("somebody leads");
    let mut names = names(cluster);
    names.sort_by_key(|name| *name == leader);
    let mut moved = 0;
    for name in names {
        moved += calls(cluster, &name);
        let other = cluster.other_than(&name).name().to_owned();
        for command in &commands {
            // Behind the drain, as the page has it.
            if command.contains("--check") {
                cluster.install(&name, executable);
            }
            let host = if command.starts_with("tandem cluster drain") { &other } else { &name };
            let output = cluster.type_at(host, command, &[("ams-1", &name)]);
            report(&format!("{name}: {command}: {}", output.lines().last().unwrap_or_default()));
        }
        cluster.wait_formed();
    }
    moved
}

/// Stops each node with SIGTERM and restarts it as soon as it has exited. Returns how many calls were moved.
fn end_each(cluster: &mut Cluster<'_>) -> u64 {
    let names = names(cluster);
    let mut moved = 0;
    for name in names {
        moved += calls(cluster, &name);
        let signalled = Instant::now();
        // It has to end well within the time that it was given.
        cluster.stop(&name);
        let ended = signalled.elapsed();
        cluster.restart(&name);
        cluster.wait_formed();
        let takes_part = |seen: serde_json::Value| seen["state"] == "up" && seen["shards_owned"].as_u64() > Some(0);
        wait_until("it takes part again by itself", REPLICATION_TIMEOUT, || {
            cluster.other_than(&name).sees(&name).is_some_and(takes_part)
        });
        let whole = signalled.elapsed().as_secs_f64();
        report(&format!("{name} ended after {:.1} s and took part again after {whole:.1} s", ended.as_secs_f64()));
    }
    moved
}

/// Looks what has become of the calls of dead nodes, and starts these again, by the runbook.
fn bring_back(cluster: &mut Cluster<'_>, names: &[String]) {
    let commands = Page::read("operate/lose-a-site.md").blocks("").concat();
    for name in names {
        for command in commands.lines().map(str::trim) {
            cluster.type_at(name, command, &[]);
            if command.starts_with("systemctl start") {
                wait_for_leader(cluster, name);
            }
        }
    }
    cluster.wait_formed();
}

/// Each node's tables and registrations.
fn kept(cluster: &Cluster<'_>) -> Vec<String> {
    let signalled = |member: &Member| {
        let phones = member.json(&["registrations"])["registrations"].as_array().cloned().unwrap_or_default();
        let phones = phones.iter().map(|phone| format!("{} at {}\n", phone["name"], phone["contact"]));
        format!("{}{}", phones.collect::<String>(), member.cli(&["export"]).1)
    };
    cluster.members().iter().map(signalled).collect()
}

/// Lets it happen while calls are up, and holds what was promised.
#[track_caller]
pub(crate) fn survive(size: LoadSize, fault: Fault) {
    if fault == Fault::Cut && !tests::has(Tool::Nft) {
        return;
    }
    let lab = Lab::alone();
    let mut cluster = fault.place(&lab);
    let phone = Agent::bind(&lab, PHONE, 5060);
    let sip = cluster.members()[0].sip();
    wait_until("the phone is registered", REPLICATION_TIMEOUT, || phone.register(&sip, "alice", "alice-secret") == 200);
    let before = kept(&cluster);
    assert!(
        before.iter().all(|signalled| signalled.contains("\"alice\" at ") && *signalled == before[0]),
        "{before:?}"
    );
    let partners = Partners::call(&lab, &cluster, size, fault.ingress());
    let met = fault.happen(&mut cluster, &partners);
    sleep_until(Instant::now() + OBSERVATION_TIME);
    let heard = partners.end();
    bring_back(&mut cluster, &met.dead);
    let mut after = Vec::new();
    let is_kept = holds_within(REPLICATION_TIMEOUT, || {
        after = kept(&cluster);
        fault.forgets_phones() || after == before
    });
    assert!(is_kept, "tables and registrations were {before:?} and are {after:?}\n{}", cluster.logs());
    let mut verdict = Verdict::of(fault.name(), met, heard);
    // Anything still missing then is counted in the result row.
    holds_within(CDR_TIMEOUT, || {
        verdict.count(&cluster);
        verdict.has_all_records()
    });
    verdict.print();
    verdict.hold(size, fault, &cluster);
    if fault == Fault::Upgrade {
        balances::assert_balance_matches_cdrs(&cluster);
    }
}
