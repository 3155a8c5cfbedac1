//! One run: a cluster forms, things break by a script while everything is watched, and then all must be well again.

mod actions;
mod health;
mod observation;
mod operator;
mod reverts;
mod services;

pub(crate) use reverts::REVERT_PLANS;

use crate::channels::ChannelChecker;
use crate::disks;
use crate::durations;
use crate::event_log::{self, EventLog};
use crate::faults::{self, Script};
use crate::fleet::{Fleet, NodeSetup, NodeSlot};
use crate::harm;
use crate::network::Network;
use crate::office::{self, Desks};
use crate::operation_history::OperationHistory;
use crate::owners::OwnershipChecker;
use crate::parties::{MAX_STRANDED_TIME, PartyChecker};
use crate::partners::{self, CARRIER, CHANNELS, Load, OFFICE, PBX, Surroundings, THIEF};
use crate::phones::{self, PHONES, Phones};
use crate::records;
use crate::rng::Seed;
use crate::scenarios::Scenario;
use crate::seed_sweep::excuse_line;
use crate::suite;
use crate::timeline::Timeline;
use crate::wan;
use crate::wire::outside;
use local_cluster::{Topology, bundled};
use mesh::timing::ShardTakeoverDelays;
use observation::{Link, Membership};
use placement::shard_of;
use raft_rand::SeedableRng;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use turmoil::Sim;

/// The duration of one simulation step.
const STEP_DURATION: Duration = Duration::from_millis(4);
/// The maximum latency to and from partners and phones.
const EXTERNAL_LATENCY_MS: u64 = 40;
/// The timeout for the cluster to form, and to recover after the last fault.
const HEALTH_TIMEOUT: Duration = Duration::from_secs(60);
/// An unanswered request times out within this time (RFC 3261 §17.1.2.2).
const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(40);
/// The timeout for CDRs to reach a file. Those that wait for a failed node are excluded.
const CDR_TIMEOUT: Duration = Duration::from_secs(15);
/// This long after a failure, new calls are replicated again.
const REPLICATION_GRACE: Duration = Duration::from_secs(3);
/// The interval for checking shard owners. Two nodes that serve one shard would do so for longer.
const OWNER_CHECK_INTERVAL: Duration = Duration::from_millis(10);
/// The interval for the more expensive checks.
pub(crate) const FULL_CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// The polling interval for awaited conditions.
const POLL_INTERVAL: Duration = Duration::from_millis(40);

/// The parameters of a run.
#[derive(Clone, Debug)]
pub(crate) struct RunOptions {
    pub(crate) seed: u64,
    /// A plan of `cluster/faults`; drawn from the seed without one.
    pub(crate) plan: Option<String>,
    pub(crate) waits: ShardTakeoverDelays,
    pub(crate) stale_reads: bool,
    /// Most disks are put back at once.
    pub(crate) most_put_back: bool,
    /// Checks the services, whatever the seed and the plan are about.
    pub(crate) records: bool,
}

impl RunOptions {
    fn scenario(&self) -> Option<Scenario> {
        Scenario::of(self.plan.as_deref(), self.seed)
    }

    fn revert_plan(&self) -> Option<&str> {
        self.plan.as_deref().filter(|plan| REVERT_PLANS.contains(plan))
    }
}

/// The result of a run.
pub(crate) struct Verdict {
    pub(crate) faults: Vec<String>,
    pub(crate) figures: String,
}

/// A cluster with its partners, and what was seen of it.
pub(crate) struct Run<'s> {
    sim: Sim<'s>,
    fleet: Fleet,
    network: Network,
    owners: OwnershipChecker,
    channels: ChannelChecker,
    parties: PartyChecker,
    load: Rc<Load>,
    phones: Rc<Phones>,
    desks: Rc<Desks>,
    timeline: Timeline,
    membership: Membership,
    /// When each link that has been broken began to work again.
    repaired: BTreeMap<Link, Duration>,
    setup: NodeSetup,
    /// The places of the nodes that the plan has drained at any time.
    drained: BTreeSet<usize>,
    /// The nodes that the plan has killed or paused.
    affected: Vec<String>,
    /// Some node gets no heartbeats from another, or has no lease. turmoil's TCP does not retransmit, so that outlasts
    /// a short cut.
    has_silent_link: bool,
    /// Nodes of diverged histories may serve the same shard, and show different rows at one revision.
    has_one_history: bool,
    /// Whether every confirmed change, channel limit and call must survive.
    checks_clients: bool,
    looked: Duration,
    glanced: Duration,
    faults: Vec<String>,
}

/// The first seed with eight nodes, whose non-voters send slow heartbeats.
const FIRST_LARGE_SEED: u64 = 1_000_000;

/// A cluster forms, without faults and by the seed that this run shares with others.
pub(crate) fn form(order: &RunOptions, event_log: &EventLog) -> Run<'static> {
    let is_drawn = order.plan.as_deref().is_none_or(|plan| [disks::PLAN_NAME, faults::OWNERSHIP_PLAN].contains(&plan))
        || order.scenario().is_some();
    let topology = match order.seed {
        _ if order.revert_plan().is_some() => of_sites("two-nodes", [1, 1, 0]),
        FIRST_LARGE_SEED.. if is_drawn => of_sites("eight-nodes", [3, 3, 2]),
        seed if is_drawn && seed.is_multiple_of(10) => of_sites("five-nodes", [2, 2, 1]),
        _ => three_nodes(),
    };
    let setup = NodeSetup {
        seed: Seed::of_beginning(order.seed),
        waits: order.waits,
        stale_reads: order.stale_reads,
        folder: suite::folder(std::process::id()),
        ledger: Rc::new(OperationHistory::default()),
        submissions: Rc::default(),
        event_log: event_log.clone(),
    };
    let mut run = Run::new(topology, setup);
    let _ = run.until("the cluster forms", Run::is_well)
        && run.until("the trunks are there", Run::has_trunks)
        && run.register_desks();
    run
}

fn three_nodes() -> Topology {
    bundled::three_sites().expect("valid")
}

/// A peer's turmoil host address.
pub(crate) fn partner(at: &str) -> std::net::IpAddr {
    outside(at.parse::<std::net::SocketAddr>().expect("an address").ip())
}

/// Three sites with these numbers of nodes.
fn of_sites(name: &str, sizes: [u8; 3]) -> Topology {
    let node = |((site, number), place): ((&str, u8), u8)| {
        let join = match place {
            1 => "",
            _ if sizes[2] == 0 => "\"127.0.1.1:7060\"",
            _ => "\"127.0.1.1:7060\", \"127.0.3.1:7060\"",
        };
        let text = format!(
            "[node]\nname = \"{site}-{number}\"\nsite = \"{site}\"\ndata_dir = \"unused\"\n\
             [sip]\nudp = [\"127.0.{place}.1:5060\"]\ntcp = [\"127.0.{place}.1:5060\"]\n\
             [cluster]\nlisten = \"127.0.{place}.1:7060\"\njoin = [{join}]\n[http]\nlisten = \"127.0.{place}.1:8060\"\n"
        );
        (format!("nodes/{site}-{number}.toml"), text)
    };
    let sites = ["fra", "lon", "ams"].into_iter().zip(sizes);
    let names = sites.flat_map(|(site, size)| (1..=size).map(move |number| (site, number)));
    Topology::parse(name, &Vec::from_iter(names.zip(1..).map(node))).expect("valid")
}

fn add_partners(sim: &mut Sim<'_>, surroundings: &Surroundings, desks: &Rc<Desks>) {
    let of_pbx = surroundings.clone();
    sim.host(partner(PBX), move || partners::pbx(of_pbx.clone()));
    let of_carrier = surroundings.clone();
    sim.host(partner(CARRIER), move || partners::carrier(of_carrier.clone()));
    let of_thief = surroundings.clone();
    sim.host(partner(THIEF), move || partners::thief(of_thief.clone()));
    let of_office = surroundings.clone();
    let desks = Rc::clone(desks);
    sim.host(partner(OFFICE), move || office::live(of_office.clone(), Rc::clone(&desks)));
}

impl Run<'_> {
    fn new(topology: Topology, setup: NodeSetup) -> Self {
        let mut builder = turmoil::Builder::new();
        builder
            .rng_seed(setup.seed.get())
            .tick_duration(STEP_DURATION)
            .max_message_latency(Duration::from_millis(EXTERNAL_LATENCY_MS))
            .simulation_duration(Duration::from_secs(1_000_000))
            // turmoil never frees the port of a refused connection, and a long partition refuses over 100 a second.
            .ephemeral_ports(10_000..=u16::MAX)
            .tcp_capacity(100_000)
            .udp_capacity(100_000)
            .enable_random_order();
        let mut sim = builder.build();
        wan::install(&topology, &setup.seed);
        let fleet = Fleet::new(topology, &setup);
        for seat in &fleet.seats {
            let seat = Rc::clone(seat);
            sim.host(seat.host, move || Rc::clone(&seat).live());
        }
        let load = Rc::new(Load::new());
        let nodes = fleet.topology.nodes.iter().filter_map(|node| node.udp.first().copied()).collect::<Vec<_>>();
        let parties = PartyChecker::default();
        let surroundings = Surroundings {
            nodes: nodes.clone(),
            seed: setup.seed.clone(),
            load: Rc::clone(&load),
            talking: Rc::clone(&parties.talking),
        };
        let desks = Rc::<Desks>::default();
        add_partners(&mut sim, &surroundings, &desks);
        let timeline = Timeline::new(nodes.iter().map(std::net::SocketAddr::ip).collect());
        let phones = Rc::new(Phones::default());
        let (seed, reported) = (setup.seed.clone(), Rc::clone(&phones));
        sim.host(partner(PHONES), move || phones::live(nodes.clone(), seed.clone(), Rc::clone(&reported)));
        let outside = [PBX, CARRIER, OFFICE, PHONES, THIEF].map(partner).to_vec();
        let mut network = Network::new(fleet.seats.iter().map(|seat| seat.host).collect(), outside);
        network.set_delay(&sim, None);
        Self {
            sim,
            fleet,
            network,
            owners: OwnershipChecker::default(),
            channels: ChannelChecker::default(),
            parties,
            load,
            phones,
            desks,
            timeline,
            membership: Membership::default(),
            repaired: BTreeMap::new(),
            setup,
            drained: BTreeSet::new(),
            affected: Vec::new(),
            has_silent_link: false,
            has_one_history: true,
            checks_clients: true,
            looked: Duration::ZERO,
            glanced: Duration::ZERO,
            faults: Vec::new(),
        }
    }

    /// Goes on by its own seed, to its end or to the first fault.
    pub(crate) fn live(&mut self, order: &RunOptions) -> Verdict {
        self.setup.seed.set(order.seed);
        *mad_turmoil::rand::get_rng() = raft_rand::rngs::StdRng::seed_from_u64(order.seed);
        if let Some(plan) = order.revert_plan() {
            return self.play_revert(plan, order.seed);
        }
        let nodes = self.fleet.seats.len();
        // Of the drawn runs each eighth is one.
        let about_disks = order.plan.as_deref().map_or(order.seed % 8 == 1, |plan| plan == disks::PLAN_NAME);
        let sites: Vec<&str> = self.fleet.topology.nodes.iter().map(|node| &*node.site).collect();
        let scenario = order.scenario();
        let script = match (scenario, &order.plan) {
            _ if order.most_put_back => disks::most_put_back(nodes),
            _ if about_disks => disks::script(order.seed, nodes),
            (Some(scenario), _) => scenario.script(order.seed, &sites),
            (None, None) => Script::drawn(order.seed, nodes),
            (None, Some(name)) if name == faults::OWNERSHIP_PLAN => Script::ownership(nodes),
            (None, Some(name)) => {
                Script::of_plan(&bundled::fault(name).expect("readable").expect("a plan of this name"))
            }
        };
        if faults::is_long(order.seed) {
            self.load.prolong();
        }
        // A lost disk may have held a call's only CDR. Otherwise a failed node returns with its CDRs.
        let keeps_all = !about_disks && !order.most_put_back;
        // Of the drawn runs each eighth checks the services. Their schedules do not allow for a leap of weeks.
        let is_drawn_for_it = order.plan.is_none() && order.seed.is_multiple_of(8);
        let has_services =
            keeps_all && scenario.map_or(order.records || is_drawn_for_it, |it| it != Scenario::LateReturn);
        let calls_without_events = if has_services { self.engage_services() } else { 0 };
        if self.faults.is_empty() {
            self.all(&script);
        }
        // No new calls are placed, but messages that had not reached that node arrive now.
        let without_copy = harm::find_calls_without_copy(&self.parties.talking.placed.borrow(), &self.timeline);
        let mut expected = self.calls_with_cdr(scenario);
        for serial in &without_copy {
            expected.remove(&format!("call-of-{serial}"));
        }
        if keeps_all {
            self.restart();
        }
        let (folder, nodes) = (self.setup.folder.clone(), if keeps_all { nodes } else { 0 });
        let written = self.sim.elapsed() + if keeps_all { TRANSACTION_TIMEOUT } else { CDR_TIMEOUT };
        let has_written = |run: &mut Self| run.fleet.up().count() >= nodes && run.has_written(written);
        if (about_disks || keeps_all) && self.until("the records are in files", has_written) {
            let rows = records::rows(&folder);
            self.faults.extend(rows.is_empty().then(|| "there are no records".to_owned()));
            if keeps_all {
                self.faults.extend(records::missing(&rows, &expected));
                self.faults.extend(durations::unrecorded_legs(&rows, &self.parties, &without_copy));
                self.check_ledger(&rows);
            }
            if has_services {
                self.check_services(&rows, calls_without_events);
            }
        }
        let rows = records::rows(&folder);
        let excused = self.judge_calls(&rows);
        self.faults.extend(records::duplicates(&rows, keeps_all));
        self.faults.extend(records::backwards(&rows));
        let unrecorded = harm::find_unrecorded_times(&self.parties.talking.placed.borrow(), &self.timeline);
        let (compared, misbilled) = durations::compare(&rows, &self.parties, &unrecorded);
        self.faults.extend(misbilled);
        self.faults.extend((keeps_all && compared == 0).then(|| "no billed duration was compared".to_owned()));
        let _ = std::fs::remove_dir_all(folder);
        Verdict {
            faults: std::mem::take(&mut self.faults),
            figures: format!("{}; {compared} durations compared{excused}", self.figures()),
        }
    }

    /// Reports the harmed calls as faults. Returns a line for each excuse, with its number of calls.
    fn judge_calls(&mut self, rows: &[tests::Cdr]) -> String {
        let talking = &self.parties.talking;
        for party in talking.up.borrow().values() {
            talking.note_silence(party, self.looked, true);
        }
        // A run that has stopped early leaves calls ringing.
        let now = if self.faults.is_empty() { self.sim.elapsed() } else { Duration::ZERO };
        let judgement = harm::judge(&talking.placed.borrow(), &self.timeline, rows, now);
        self.faults.extend(judgement.faults);
        judgement.excused.iter().map(|(excuse, calls)| format!("\n{}", excuse_line(excuse.reason(), *calls))).collect()
    }

    /// The calls that need a final CDR: all answered ones and, in scenarios, those that rang while they could be
    /// replicated. Random faults may also destroy the replica.
    fn calls_with_cdr(&self, scenario: Option<Scenario>) -> BTreeSet<String> {
        let mut calls = self.load.connected.borrow().clone();
        if scenario.is_some() {
            let is_calm =
                |at: Duration| self.parties.trouble_within(at.saturating_sub(REPLICATION_GRACE)..at).is_zero();
            calls.extend(self.load.rang.borrow().iter().filter(|(_, at)| is_calm(**at)).map(|(call, _)| call.clone()));
        }
        calls
    }

    fn figures(&self) -> String {
        let (asked, made, read) = self.setup.ledger.figures();
        format!(
            "{} nodes, {:.1} s: {made} of {asked} changes acknowledged, {read} reads; {} of {} calls answered, refused \
             {:?}, up to {} at a time",
            self.fleet.seats.len(),
            self.sim.elapsed().as_secs_f64(),
            self.load.answered.get(),
            self.load.offered.get(),
            self.load.refused.borrow(),
            self.channels.most,
        )
    }

    fn all(&mut self, script: &Script) {
        self.phones.register.set(true);
        self.load.desks_call.set(true);
        self.observe();
        self.play(script);
        self.note("-- all faults are over");
        self.heal();
        self.restart();
        let before = self.done();
        // A phone that stays with its node would lose its call when that node dies for good.
        self.load.desks_call.set(false);
        self.load.calls_often.set(false);
        let recovered = |run: &mut Self| {
            run.undrain();
            let has_stalled_disk = run.fleet.seats.iter().any(|seat| seat.disk.is_stalled());
            !has_stalled_disk && run.is_whole() && run.has_taken_changes(&before)
        };
        let mut well = self.until("all is well again", recovered) && self.detects_fraud();
        self.load.rings_long.set(false);
        if self.load.long_calls.get() {
            // Before a node is killed, which would excuse a silence.
            let since = self.sim.elapsed();
            well &= self.within(MAX_STRANDED_TIME + TRANSACTION_TIMEOUT, "every party has audio or a BYE", |run| {
                run.parties.have_audio(since)
            });
            self.load.long_calls.set(false);
        }
        self.load.press();
        self.phones.settle.set(true);
        let carries = well && self.until("every channel is used again", Self::uses_all);
        self.load.ease();
        let goes_on = carries
            && self
                .until("every phone is registered", |run| run.phones.registered.borrow().len() == phones::PHONE_COUNT)
            && self.until("the desk phones have hung up", |run| run.are_desks_idle());
        if !goes_on {
            return;
        }
        let dies = usize::try_from(self.setup.seed.get()).unwrap_or(0) % self.fleet.seats.len();
        self.note(format_args!("-- {dies} dies for good"));
        self.kill(dies, true);
        self.load.rest();
        self.setup.submissions.is_on.set(false);
        let survived = self.until("the others have taken its shards over", Self::acts_for_all)
            && self.until("every phone is known where its shard is", Self::knows_phones)
            && self.rests();
        if survived {
            self.judge();
        }
    }

    /// Does the deeds of a script, each when it is due.
    fn play(&mut self, script: &Script) {
        let mut actions = script.actions.iter().peekable();
        // The script's own time, which leaps over what is calm.
        let (mut late, mut since) = (Duration::ZERO, self.sim.elapsed());
        let ends = Duration::from_millis(script.ends_ms);
        while late < ends && self.faults.is_empty() {
            while let Some((_, action)) = actions.next_if(|(at, _)| Duration::from_millis(*at) <= late) {
                self.note(format_args!("-- {action}"));
                self.act(action);
                since = self.sim.elapsed();
            }
            let before = self.sim.elapsed();
            self.step();
            late += self.sim.elapsed() - before;
            let calm = script.calm_ms.is_some_and(|calm| self.sim.elapsed() >= since + Duration::from_millis(calm));
            if calm && self.sim.elapsed() == self.looked && self.is_calm() {
                late = late.max(actions.peek().map_or(ends, |(at, _)| Duration::from_millis(*at)));
            }
        }
    }

    /// Whether every call comes to its end, at the nodes and at its parties, and leaves nothing behind.
    fn rests(&mut self) -> bool {
        self.within(MAX_STRANDED_TIME + TRANSACTION_TIMEOUT, "no call has left anything behind", |run| {
            // An undecided call keeps its replica until its node returns.
            let undecided = run.fleet.up().map(|(_, node)| node.parts.calls.postponed_takeover_count()).sum();
            run.parties.talking.up.borrow().is_empty() && run.fleet.up().all(|(_, node)| node.is_at_rest(undecided))
        })
    }

    fn note(&self, what: impl std::fmt::Display) {
        self.setup.event_log.note(what);
    }

    /// Steps until it is so; a fault if that takes too long.
    fn until(&mut self, what: &str, is_so: impl FnMut(&mut Self) -> bool) -> bool {
        self.within(HEALTH_TIMEOUT, what, is_so)
    }

    fn within(&mut self, limit: Duration, what: &str, mut is_so: impl FnMut(&mut Self) -> bool) -> bool {
        let timeout = self.sim.elapsed() + limit;
        let mut next = self.sim.elapsed();
        while self.faults.is_empty() {
            if self.sim.elapsed() >= next {
                next = self.sim.elapsed() + POLL_INTERVAL;
                if is_so(self) {
                    self.note(format_args!("-- {what}"));
                    return true;
                }
            }
            if self.sim.elapsed() > timeout {
                let state = self.describe();
                self.faults.push(format!("in vain for {limit:?}: {what}\n{state}"));
            }
            self.step();
        }
        self.note("-- a fault");
        false
    }

    fn step(&mut self) {
        self.network.apply_pending(&self.sim);
        if self.has_silent_link
            || self.network.is_impaired()
            || self.network.is_degraded()
            || self.fleet.seats.iter().any(|seat| seat.running.borrow().is_none())
        {
            self.parties.note_trouble(self.sim.elapsed()..self.sim.elapsed() + STEP_DURATION);
        }
        if let Err(error) = self.sim.step() {
            self.faults.push(format!("a node has ended: {error}"));
        }
        event_log::set_now(self.sim.elapsed());
        self.faults.extend(crate::panics::take());
        if self.checks_clients {
            self.faults.extend(self.setup.ledger.faults());
            self.faults.extend(self.load.faults.take());
        }
        if self.sim.elapsed() >= self.glanced + OWNER_CHECK_INTERVAL {
            self.glanced = self.sim.elapsed();
            self.fleet.seats.iter().for_each(|seat| seat.disk.end_stall_if_due());
            if self.has_one_history {
                self.faults.extend(self.owners.look(&self.fleet));
            }
            if self.checks_clients {
                self.faults.extend(self.channels.look(&self.fleet, "carrier", CHANNELS));
            }
        }
        if self.sim.elapsed() >= self.looked + FULL_CHECK_INTERVAL {
            self.looked = self.sim.elapsed();
            if self.checks_clients {
                self.faults.extend(self.parties.look(&self.fleet, &self.network, &*self.desks, self.looked));
            }
            self.has_silent_link =
                self.fleet.up().any(|(_, node)| !node.mesh.peers().iter().all(mesh::Peer::is_heard) || !node.leased());
            if self.timeline.start() <= self.looked {
                self.observe();
            }
            if self.has_one_history {
                self.look();
            }
        }
    }

    /// Nodes that show the same revision show the same rows.
    fn look(&mut self) {
        let views: Vec<_> =
            self.fleet.up().map(|(seat, running)| (seat.node.name.clone(), running.tables.view())).collect();
        for (name, view) in &views {
            for (other, its) in &views {
                if view.revision == its.revision && !Arc::ptr_eq(view, its) && view.tables() != its.tables() {
                    self.faults.push(format!("{name} and {other} differ in revision {}", view.revision));
                }
            }
        }
    }

    /// The checks that are possible only at the end.
    fn judge(&mut self) {
        let histories: Vec<Vec<_>> = self
            .fleet
            .up()
            .map(|(_, running)| running.tables.history().iter().map(|info| info.revision).collect())
            .collect();
        // Full histories have the same length, and a follower may not have applied the last revision yet.
        let kept = histories
            .into_iter()
            .max_by_key(|history| (history.len(), history.iter().max().copied()))
            .unwrap_or_default();
        self.faults.extend(self.setup.ledger.judge(&kept));
    }

    /// For the report of what never came.
    fn describe(&self) -> String {
        let line = |(seat, running): (&NodeSlot, crate::fleet::RunningNode)| {
            let leadership = running.tables.leadership().borrow().clone();
            format!(
                "{}: leased {}, acts for {}, {:?}, leader {:?} in term {}, revision {}, peers {:?}",
                seat.node.name,
                running.leased(),
                running.acting().count(),
                running.standing("carrier").map(|standing| (standing.used, standing.held, standing.lent)),
                leadership.leader.map(|(leader, _)| leader),
                leadership.term,
                running.tables.revision(),
                running.mesh.peers().iter().map(|peer| (peer.id, peer.state, peer.linked)).collect::<Vec<_>>(),
            )
        };
        let phone = |phone: String| {
            let shard = shard_of(&format!("sip:{phone}@user.invalid"));
            let place = self.fleet.up().next().map(|(_, running)| running.tables.cluster().shard(shard).clone());
            let known: Vec<_> =
                self.fleet.up().map(|(seat, node)| (&seat.node.name, node.contacts_of(&phone))).collect();
            let contact = self.phones.registered.borrow().get(&phone).cloned();
            format!("{phone}: at {contact:?}, known: {known:?}, shard {shard}: {place:?}")
        };
        let phones = (0..phones::PHONE_COUNT).map(phones::name).map(phone);
        let parties = format!("parties whose call is up: {:?}", self.parties.talking.up.borrow().values());
        self.fleet.up().map(line).chain(phones).chain([parties]).collect::<Vec<_>>().join("\n")
    }
}
