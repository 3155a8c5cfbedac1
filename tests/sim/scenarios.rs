//! Scripts about one kind of trouble. Long calls are up throughout, and callees ring for seconds.

use crate::faults::{FaultAction, Script};
use crate::office;
use crate::parties::PartyRole;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

/// When the trouble begins, in ms: the long calls are up and replicated by then.
const FAULT_START_MS: u64 = 2500;
/// Of this many seeds with partitions one has a partition of minutes.
const LONG_PARTITION_ONE_IN: u64 = 13;
const THREE_WEEKS_MS: i64 = 21 * 86_400_000;

/// See the module.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Scenario {
    /// A site is cut off, once or again and again.
    Partitions,
    /// A node is drained and keeps running.
    Drain,
    /// A site reaches the other sites, but no partner.
    Uplink,
    /// Three nodes fail in turn, each after the cluster has recovered. Services panic in between.
    Successive,
    /// One or two machines are drained, removed and replaced in turn.
    Replacement,
    /// A node crashes, and the others have no quorum until its ringing calls are too old to be routed again.
    Outage,
    /// A site is cut off, and only it reaches the PBX, or any partner.
    Island,
    /// A site's links fail every few seconds in one direction or both, while packets are lost and another node crashes.
    Flapping,
    /// A node fails, and returns three weeks later.
    LateReturn,
    /// A site with all desk phones is cut off, and a quarter of them register elsewhere.
    NatPartition,
    /// A site is cut off just before a slow carrier answers its calls.
    SlowCarrier,
    /// A node is drained after the office's router has forgotten its SIP flows.
    ClosedFlow,
    /// The node that allocates a trunk's limits dies, while the calls stay far below them.
    LimitedTrunk,
    /// A node's disk stalls again and again.
    SlowDisk,
    /// A node takes calls over and is then drained. It must keep each call until both parties have moved.
    SecondMove,
    /// Rates are imported over slow or lossy lines, while payments arrive and a machine dies.
    SlowImport,
    /// A node gets a file that would exhaust its memory.
    OversizedImport,
}

impl Scenario {
    /// With the name that `--plan` takes.
    pub(crate) const ALL: [(&str, Self); 17] = [
        ("partitions", Self::Partitions),
        ("drain", Self::Drain),
        ("uplink", Self::Uplink),
        ("successive", Self::Successive),
        ("replacement", Self::Replacement),
        ("outage", Self::Outage),
        ("island", Self::Island),
        ("flapping", Self::Flapping),
        ("late-return", Self::LateReturn),
        ("nat-partition", Self::NatPartition),
        ("slow-carrier", Self::SlowCarrier),
        ("closed-flow", Self::ClosedFlow),
        ("limited-trunk", Self::LimitedTrunk),
        ("slow-disk", Self::SlowDisk),
        ("second-move", Self::SecondMove),
        ("slow-import", Self::SlowImport),
        ("oversized-import", Self::OversizedImport),
    ];

    /// That of a plan, or else of a seed; most have none.
    pub(crate) fn of(plan: Option<&str>, seed: u64) -> Option<Self> {
        match (plan, seed % 16) {
            (Some(plan), _) => Self::ALL.into_iter().find(|(name, _)| *name == plan).map(|(_, scenario)| scenario),
            (None, 3) if seed % 32 == 19 => Some(Self::NatPartition),
            (None, 6) if seed % 32 == 22 => Some(Self::SlowCarrier),
            (None, 11) if seed % 32 == 27 => Some(Self::ClosedFlow),
            (None, 14) if seed % 32 == 30 => Some(Self::LimitedTrunk),
            (None, 15) if seed % 32 == 31 => Some(Self::SlowDisk),
            (None, 3 | 6 | 11 | 14) => Some(Self::Partitions),
            (None, 4) => Some(Self::Drain),
            (None, 12) => Some(Self::Uplink),
            (None, 5) => Some(Self::Successive),
            (None, 13) => Some(Self::Replacement),
            (None, 7) if seed % 32 == 23 => Some(Self::Outage),
            (None, 2) if seed % 32 == 18 => Some(Self::LateReturn),
            (None, 10) if seed % 32 == 26 => Some(Self::Flapping),
            (None, 15) => Some(Self::Island),
            (None, _) => None,
        }
    }

    /// Draws it for nodes in these sites.
    pub(crate) fn script(self, seed: u64, sites: &[&str]) -> Script {
        let mut rng = StdRng::seed_from_u64(seed ^ 0x5ce0_a210);
        let mut actions = match self {
            Self::Partitions => partitions(&mut rng, sites, seed.is_multiple_of(LONG_PARTITION_ONE_IN)),
            Self::Island => island(&mut rng, sites),
            Self::Flapping => flapping(&mut rng, sites),
            Self::LateReturn => late_return(&mut rng, sites.len()),
            Self::Drain => drain(&mut rng, sites),
            Self::Uplink => uplink(&mut rng, sites),
            Self::Successive => successive(&mut rng, sites.len()),
            Self::Outage => outage(&mut rng, sites.len()),
            Self::Replacement => replacement(&mut rng, sites.len()),
            Self::NatPartition => nat_partition(&mut rng, sites),
            Self::SlowCarrier => slow_carrier(&mut rng, sites),
            Self::ClosedFlow => closed_flow(&mut rng, sites.len()),
            Self::LimitedTrunk => limited_trunk(&mut rng),
            Self::SlowDisk => slow_disk(&mut rng, sites.len()),
            Self::SecondMove => second_move(&mut rng, sites.len()),
            Self::SlowImport => slow_import(&mut rng, sites.len()),
            Self::OversizedImport => {
                vec![(FAULT_START_MS, FaultAction::ImportTooMuch(rng.random_range(0..sites.len())))]
            }
        };
        actions
            .splice(0..0, [(0, FaultAction::PlaceLongCalls), (FAULT_START_MS - 1000, FaultAction::RingLong)])
            .for_each(drop);
        actions.sort_by_key(|(at, _)| *at);
        let ends_ms = actions.last().map_or(0, |(at, _)| at + 500);
        Script { actions, ends_ms, calm_ms: None }
    }
}

/// The nodes of a drawn site, and all others.
fn split(rng: &mut StdRng, sites: &[&str]) -> (Vec<usize>, Vec<usize>) {
    let site = sites[rng.random_range(0..sites.len())];
    (0..sites.len()).partition(|node| sites[*node] == site)
}

fn partitions(rng: &mut StdRng, sites: &[&str], is_long: bool) -> Vec<(u64, FaultAction)> {
    let (mut actions, mut at) = (Vec::new(), FAULT_START_MS + rng.random_range(0..1000));
    let (mut inside, mut outside) = split(rng, sites);
    for _ in 0..if is_long { 1 } else { rng.random_range(1..=4) } {
        let pairs = inside.iter().flat_map(|one| outside.iter().map(move |other| (*one, *other)));
        let cuts = pairs.clone().map(|(one, other)| FaultAction::Cut(one, other));
        let begins: Vec<FaultAction> = match rng.random_range(0..8) {
            0..2 => cuts.collect(),
            // TCP delivers afterwards what was sent meanwhile.
            2..4 => pairs.map(|(one, other)| FaultAction::Hold(one, other)).collect(),
            4 => pairs.map(|(from, to)| FaultAction::Deafen { from, to }).collect(),
            5 => pairs.map(|(to, from)| FaultAction::Deafen { from, to }).collect(),
            6 => cuts.take(1).collect(),
            // A black hole.
            _ => cuts.chain(inside.iter().copied().map(FaultAction::LoseUplink)).collect(),
        };
        let keeps_nat_calls = is_long && !begins.iter().any(|action| matches!(action, FaultAction::LoseUplink(_)));
        actions.extend(begins.into_iter().map(|action| (at, action)));
        // Each doubling of the length is equally likely, from 0.1 s to 12.8 s.
        let shortest = if is_long { 20_000 << rng.random_range(0..3) } else { 100 << rng.random_range(0..7) };
        at += rng.random_range(shortest..2 * shortest);
        let expect = |at| keeps_nat_calls.then_some((at, FaultAction::ExpectAudio(PartyRole::NatCaller)));
        actions.extend(expect(at));
        actions.push((at, FaultAction::Heal));
        at += rng.random_range(100..4000);
        actions.extend(expect(at + 4000));
        if rng.random_bool(0.3) {
            (inside, outside) = split(rng, sites);
        }
    }
    if is_long {
        // A BYE would not do: the media timeout on the isolated node must not end a call that has moved.
        actions.push((at + 4000, FaultAction::ExpectAudio(PartyRole::LongCaller)));
    }
    actions
}

fn drain(rng: &mut StdRng, sites: &[&str]) -> Vec<(u64, FaultAction)> {
    let (node, at) = (rng.random_range(0..sites.len()), FAULT_START_MS + rng.random_range(0..1000));
    let over = at + rng.random_range(8000..10_000);
    let expected = [PartyRole::LongCaller, PartyRole::NatCaller].map(|kind| (over, FaultAction::ExpectAudio(kind)));
    [(at, FaultAction::Drain(node, true))]
        .into_iter()
        .chain(expected)
        .chain([(over, FaultAction::Drain(node, false))])
        .collect()
}

fn uplink(rng: &mut StdRng, sites: &[&str]) -> Vec<(u64, FaultAction)> {
    let ((inside, _), at) = (split(rng, sites), FAULT_START_MS + rng.random_range(0..1000));
    let over = at + rng.random_range(14_000..16_000);
    let lost = inside.into_iter().map(|node| (at, FaultAction::LoseUplink(node)));
    lost.chain([(over, FaultAction::ExpectAudio(PartyRole::LongCaller)), (over, FaultAction::Heal)]).collect()
}

fn successive(rng: &mut StdRng, nodes: usize) -> Vec<(u64, FaultAction)> {
    let (mut actions, mut at, mut node) = (Vec::new(), FAULT_START_MS, rng.random_range(0..nodes));
    for _ in 0..3 {
        node = (node + rng.random_range(1..nodes)) % nodes;
        actions.push((at, FaultAction::Panic(rng.random_range(0..nodes))));
        at += rng.random_range(0..1000);
        actions.push((at, if rng.random_bool(0.5) { FaultAction::Crash(node) } else { FaultAction::PowerOff(node) }));
        at += rng.random_range(500..5000);
        actions.extend([(at, FaultAction::Restart), (at, FaultAction::AwaitRecovery)]);
        // Every call has a standby again after this time.
        at += 3000;
    }
    actions.push((at, FaultAction::ExpectAudio(PartyRole::LongCaller)));
    actions
}

fn replacement(rng: &mut StdRng, nodes: usize) -> Vec<(u64, FaultAction)> {
    let (mut actions, mut at, mut node) = (Vec::new(), FAULT_START_MS, rng.random_range(0..nodes));
    for _ in 0..rng.random_range(1..=2) {
        node = (node + rng.random_range(1..nodes)) % nodes;
        actions.push((at, FaultAction::Drain(node, true)));
        at += rng.random_range(8000..10_000);
        actions
            .extend([FaultAction::Remove(node), FaultAction::Restart, FaultAction::AwaitRecovery].map(|it| (at, it)));
    }
    actions.push((at, FaultAction::ExpectAudio(PartyRole::LongCaller)));
    actions
}

fn outage(rng: &mut StdRng, nodes: usize) -> Vec<(u64, FaultAction)> {
    let (node, at) = (rng.random_range(0..nodes), FAULT_START_MS + rng.random_range(1000..3000));
    let over = at + rng.random_range(7000..9000);
    let isolated = (0..nodes).map(|node| (at, FaultAction::Isolate(node)));
    // In between, the node answers calls of which its standbys know only that they ring.
    let crash = (at + rng.random_range(0..1000), FaultAction::Crash(node));
    // The BYEs must wait for a lease, but the audio must end with the billing.
    let hang_up = (at + 3000, FaultAction::HangUp((node + 1) % nodes));
    isolated
        .chain([crash, hang_up, (over, FaultAction::Heal), (over + rng.random_range(0..4000), FaultAction::Restart)])
        .collect()
}

fn island(rng: &mut StdRng, sites: &[&str]) -> Vec<(u64, FaultAction)> {
    let ((inside, outside), at) = (split(rng, sites), FAULT_START_MS + rng.random_range(1000..3000));
    let cuts = inside.iter().flat_map(|one| outside.iter().map(|other| FaultAction::Cut(*one, *other)));
    let lose = if rng.random_bool(0.5) { FaultAction::LosePbx } else { FaultAction::LoseUplink };
    // The longer one outlasts a re-INVITE's retransmissions.
    let over = at + rng.random_range(3000..8000) + if rng.random_bool(0.3) { 32_000 } else { 0 };
    let begins = cuts.chain(outside.iter().copied().map(lose)).map(|action| (at, action));
    begins.chain([(over, FaultAction::Heal)]).collect()
}

fn flapping(rng: &mut StdRng, sites: &[&str]) -> Vec<(u64, FaultAction)> {
    let ((inside, outside), mut actions, mut at) = (split(rng, sites), Vec::new(), FAULT_START_MS);
    for _ in 0..6 {
        let direction = rng.random_range(0..3);
        let fail = |one, other| match direction {
            0 => FaultAction::Cut(one, other),
            1 => FaultAction::Deafen { from: one, to: other },
            _ => FaultAction::Deafen { from: other, to: one },
        };
        actions.extend(inside.iter().flat_map(|one| outside.iter().map(move |other| (at, fail(*one, *other)))));
        at += rng.random_range(500..2500);
        actions.extend([(at, FaultAction::Heal), (at, FaultAction::Lose(50))]);
        at += rng.random_range(200..2000);
    }
    let crash = rng.random_range(FAULT_START_MS..at);
    actions.extend([(crash, FaultAction::Crash(outside[0])), (crash + 2000, FaultAction::Restart)]);
    actions.sort_by_key(|(at, _)| *at);
    actions
}

fn late_return(rng: &mut StdRng, nodes: usize) -> Vec<(u64, FaultAction)> {
    let (failed, at) = (rng.random_range(0..nodes), FAULT_START_MS + rng.random_range(1000..3000));
    // The others restart, as they would in three weeks, so that only their disks know of the failed node's calls.
    let later = (0..nodes).flat_map(|node| [FaultAction::Crash(node), FaultAction::SetClock(node, THREE_WEEKS_MS)]);
    let later = later.chain([FaultAction::Restart]).map(|action| (at + 12_000, action));
    // A slow clock would date calls before the start of the history, and such calls are only reported.
    let synchronised = (0..nodes).map(|node| (0, FaultAction::SetClock(node, 600_000)));
    synchronised.chain([(at, FaultAction::PowerOff(failed))]).chain(later).collect()
}

/// Cuts every link between the two groups at this time.
fn cut_between(inside: &[usize], outside: &[usize], at: u64) -> Vec<(u64, FaultAction)> {
    let mut actions = Vec::new();
    for one in inside {
        for other in outside {
            actions.push((at, FaultAction::Cut(*one, *other)));
        }
    }
    actions
}

/// Makes all desk phones register at this node before they place their long calls.
fn gather_desks(node: usize) -> Vec<(u64, FaultAction)> {
    (0..office::USERS.len()).map(|desk| (0, FaultAction::MoveDesk { desk, node })).collect()
}

fn nat_partition(rng: &mut StdRng, sites: &[&str]) -> Vec<(u64, FaultAction)> {
    let (inside, outside) = split(rng, sites);
    let at = FAULT_START_MS + rng.random_range(500..1500);
    let mut actions = gather_desks(inside[0]);
    actions.extend(cut_between(&inside, &outside, at));
    let movers = (0..office::USERS.len()).filter(|desk| office::fails_over(*desk));
    for desk in movers.take(office::USERS.len() / 4) {
        actions.push((at + rng.random_range(3500..5000), FaultAction::MoveDesk { desk, node: outside[0] }));
    }
    let over = at + rng.random_range(14_000..18_000);
    actions.push((over, FaultAction::ExpectAudio(PartyRole::NatCaller)));
    actions.push((over, FaultAction::Heal));
    actions
}

fn slow_carrier(rng: &mut StdRng, sites: &[&str]) -> Vec<(u64, FaultAction)> {
    let (inside, outside) = split(rng, sites);
    let ringing_ms = 2000;
    let at = FAULT_START_MS + ringing_ms;
    let mut actions = cut_between(&inside, &outside, at);
    // The answers come before, during and after the other sites' takeover.
    for _ in 0..6 {
        let ring_ms = ringing_ms + rng.random_range(0..2500);
        actions.push((FAULT_START_MS, FaultAction::CallSlowCarrier { node: inside[0], ring_ms }));
    }
    actions.push((at + rng.random_range(7000..10_000), FaultAction::Heal));
    actions
}

fn closed_flow(rng: &mut StdRng, nodes: usize) -> Vec<(u64, FaultAction)> {
    let node = rng.random_range(0..nodes);
    let at = FAULT_START_MS + rng.random_range(500..1500);
    let over = at + rng.random_range(8000..10_000);
    let mut actions = gather_desks(node);
    actions.push((at, FaultAction::ForgetFlows));
    actions.push((at, FaultAction::Drain(node, true)));
    actions.push((over, FaultAction::ExpectAudio(PartyRole::NatCaller)));
    actions.push((over, FaultAction::Drain(node, false)));
    actions
}

fn limited_trunk(rng: &mut StdRng) -> Vec<(u64, FaultAction)> {
    let at = FAULT_START_MS + rng.random_range(0..1000);
    let over = at + rng.random_range(5000..7000);
    vec![(0, FaultAction::CallOften), (at, FaultAction::PowerOffCoordinator), (over, FaultAction::Restart)]
}

fn slow_disk(rng: &mut StdRng, nodes: usize) -> Vec<(u64, FaultAction)> {
    let node = rng.random_range(0..nodes);
    let mut actions = Vec::new();
    let mut at = FAULT_START_MS;
    for _ in 0..5 {
        let ms = rng.random_range(1000..3000);
        actions.push((at, FaultAction::StallDisk { node, ms }));
        at += ms + rng.random_range(300..1200);
    }
    actions.push((at, FaultAction::ExpectAudio(PartyRole::LongCaller)));
    actions
}

fn second_move(rng: &mut StdRng, nodes: usize) -> Vec<(u64, FaultAction)> {
    let failed = rng.random_range(0..nodes);
    let drained = (failed + rng.random_range(1..nodes)) % nodes;
    let at = FAULT_START_MS + 5000;
    let over = at + 8000;
    let mut actions = vec![
        (FAULT_START_MS, FaultAction::Crash(failed)),
        (at, FaultAction::Restart),
        (at, FaultAction::AwaitRecovery),
        (at, FaultAction::Drain(drained, true)),
    ];
    // A slow carrier leaves its move open for over a second.
    for _ in 0..4 {
        actions.push((0, FaultAction::CallSlowCarrier { node: failed, ring_ms: 300 }));
    }
    for after in (0..5000).step_by(250) {
        actions.push((at + after, FaultAction::ExpectMovesUndoable));
    }
    actions.push((over, FaultAction::Heal));
    actions
}

fn slow_import(rng: &mut StdRng, nodes: usize) -> Vec<(u64, FaultAction)> {
    let importer = rng.random_range(0..nodes);
    let victim = (importer + rng.random_range(1..nodes)) % nodes;
    let at = FAULT_START_MS;
    let line = if rng.random_bool(0.5) { FaultAction::Throttle(3000) } else { FaultAction::Lose(50) };
    let mut actions = vec![(at, line), (at, FaultAction::Import(importer))];
    for _ in 0..2 {
        actions.push((at + 1500, FaultAction::Pay(rng.random_range(0..nodes))));
    }
    let over = at + 1500 + rng.random_range(5000..7000);
    actions.push((at + 1500, FaultAction::PowerOff(victim)));
    actions.push((over, FaultAction::ExpectAudio(PartyRole::LongCaller)));
    actions.push((over, FaultAction::Restart));
    actions.push((over, FaultAction::AwaitImport));
    actions
}
