//! Fault schedules: the plans of `cluster/faults`, and seeded random plans with more kinds of network failure.

use crate::clocks;
use crate::parties::PartyRole;
use local_cluster::{FaultPlan, PlannedFault};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{Rng, SeedableRng};
use std::fmt;
use std::ops::Range;

/// Of so many drawn runs one is long: what piles up over many lives of a node is found there. All others are short, for
/// of two hundred seconds of trouble those find more that come in many runs than those that come in a few.
const LONG_RUN_ONE_IN: u64 = 16;

/// The name of [`Script::ownership`] for `--plan`.
pub(crate) const OWNERSHIP_PLAN: &str = "ownership";

/// The intervals between the faults of a random plan, in ms.
struct FaultIntervals {
    /// They go on for so long.
    all: u64,
    /// One lasts so long.
    one: Range<u64>,
    /// Between two.
    pause: Range<u64>,
    /// Time for what the last ones have done.
    rest: u64,
}

const SHORT_INTERVALS: FaultIntervals = FaultIntervals { all: 4500, one: 200..2500, pause: 200..1500, rest: 500 };
const LONG_INTERVALS: FaultIntervals = FaultIntervals { all: 16_000, one: 200..5000, pause: 300..4000, rest: 2000 };

/// One thing that happens to the nodes at these places.
#[derive(Clone, PartialEq, Debug)]
pub(crate) enum FaultAction {
    /// A step of a plan in `cluster/faults`. There, a kill takes the machine down too, and a paused process has its
    /// messages held in both directions.
    Planned(PlannedFault),
    /// The process dies, and its machine closes its connections.
    Crash(usize),
    /// The machine dies without closing its connections.
    PowerOff(usize),
    /// Every service of a node panics.
    Panic(usize),
    /// An operator ends all calls of a node.
    HangUp(usize),
    /// A drained node is scrapped as soon as it reports its data as safe, and is removed. A restart adds a new node.
    Remove(usize),
    /// The script pauses until the cluster has fully recovered.
    AwaitRecovery,
    /// All failed nodes restart.
    Restart,
    /// An image is taken of the disk of a node.
    KeepImage(usize),
    /// The machine dies, and its disk is put back to the image.
    PutBack(usize),
    /// The machine dies, and has an empty disk when it starts again.
    LoseDisk(usize),
    /// Nothing passes any more.
    Cut(usize, usize),
    /// Nothing passes one way.
    Deafen { from: usize, to: usize },
    /// Everything waits, and comes in a burst when it is released.
    Hold(usize, usize),
    /// A node is cut from, or held from, all others.
    Isolate(usize),
    /// See [`FaultAction::Hold`], of everything of a node.
    Stall(usize),
    /// The longest delay of a message between sites, in ms.
    Delay(u64),
    /// Of ten thousand segments between sites so many are lost.
    Lose(u32),
    /// The lines between the sites carry this many kbit/s.
    Throttle(u32),
    /// An operator starts to import a large rate sheet at this node.
    Import(usize),
    /// The script pauses until every node has the imported rates.
    AwaitImport,
    /// An operator sends this node a file that its memory cannot hold, and must get 422.
    ImportTooMuch(usize),
    /// An operator posts a payment at this node, which must be confirmed promptly.
    Pay(usize),
    /// A machine's wall clock is set this many ms ahead.
    SetClock(usize, i64),
    /// Nothing passes between a node and the partners; its links to other nodes stay.
    LoseUplink(usize),
    /// Nothing passes between a node and the PBX.
    LosePbx(usize),
    /// An operator drains a node, or undrains it.
    Drain(usize, bool),
    /// A node's disk completes no write for a time.
    StallDisk { node: usize, ms: u64 },
    /// The machine dies whose node allocates the limits of the ample trunk.
    PowerOffCoordinator,
    /// A desk phone registers at this node, as DNS SRV weights allow at any time.
    MoveDesk { desk: usize, node: usize },
    /// The office's router forgets its SIP flows, but not those with audio.
    ForgetFlows,
    /// From now on the PBX places several calls a second on the ample trunk.
    CallOften,
    /// The PBX places a call at this node, whose carrier is slow and answers after this time.
    CallSlowCarrier { node: usize, ring_ms: u64 },
    /// The PBX places a call at every node and each desk phone at its own, and they stay on the line.
    PlaceLongCalls,
    /// From now on every other callee rings for seconds.
    RingLong,
    /// All long calls of this kind must have audio now.
    ExpectAudio(PartyRole),
    /// No node may have let go of a call whose takeover is still tentative.
    ExpectMovesUndoable,
    /// Whatever passes badly passes well again, and drained nodes return to service.
    Heal,
}

/// Deeds with their times in ms from the beginning of the faults, the earliest first.
#[derive(Clone, Debug)]
pub(crate) struct Script {
    pub(crate) actions: Vec<(u64, FaultAction)>,
    pub(crate) ends_ms: u64,
    /// For so many ms nothing has happened and all is as it should be: whatever comes next need not be waited for.
    pub(crate) calm_ms: Option<u64>,
}

/// Whether the faults of this seed go on for longer than those of others.
pub(crate) const fn is_long(seed: u64) -> bool {
    seed.is_multiple_of(LONG_RUN_ONE_IN)
}

impl Script {
    /// A plan of `cluster/faults`.
    pub(crate) fn of_plan(plan: &FaultPlan) -> Self {
        let actions = plan.steps.iter().map(|step| (step.at_ms, FaultAction::Planned(step.action.clone()))).collect();
        Self { actions, ends_ms: plan.ends_ms, calm_ms: Some(1500) }
    }

    /// Moves shards away from nodes that learn of it late. An isolated node still has its lease when its own site finds
    /// it dead, and a drained one is behind a slow link.
    pub(crate) fn ownership(nodes: usize) -> Self {
        let (mut actions, mut at) = (Vec::new(), 0);
        for node in (1..nodes).rev() {
            // After prompt renewals, a lease is over before its node is found dead. A short stall lengthens it.
            actions.extend([(at, FaultAction::Delay(5)), (at, FaultAction::Stall(node))]);
            actions.extend([(at + 350, FaultAction::Heal), (at + 350, FaultAction::Delay(5))]);
            actions.push((at + 1200, FaultAction::Isolate(node)));
            at += 2400;
            actions.extend([(at, FaultAction::Heal), (at, FaultAction::Delay(5)), (at, FaultAction::AwaitRecovery)]);
        }
        actions.push((at, FaultAction::Delay(250)));
        for node in (0..nodes).rev() {
            actions.extend([(at, FaultAction::Drain(node, true)), (at + 2000, FaultAction::Drain(node, false))]);
            at += 3000;
        }
        Self { actions, ends_ms: at, calm_ms: None }
    }

    /// Drawn from a seed.
    pub(crate) fn drawn(seed: u64, nodes: usize) -> Self {
        let mut rng = StdRng::seed_from_u64(seed ^ 0x5eed_fa17);
        let rhythm = if is_long(seed) { LONG_INTERVALS } else { SHORT_INTERVALS };
        let (mut actions, mut at) = (Vec::new(), 300);
        while at < rhythm.all {
            actions.push((at, draw(&mut rng, nodes)));
            // Most faults end by themselves; some pile up until the next one of their kind does.
            if rng.random_bool(0.7) {
                let lasts = rng.random_range(rhythm.one.clone());
                actions.push((at + lasts, if rng.random_bool(0.5) { FaultAction::Heal } else { FaultAction::Restart }));
            }
            at += rng.random_range(rhythm.pause.clone());
        }
        actions.sort_by_key(|(at, _)| *at);
        Self { actions, ends_ms: rhythm.all + rhythm.rest, calm_ms: None }
    }
}

fn draw(rng: &mut StdRng, nodes: usize) -> FaultAction {
    let one = rng.random_range(0..nodes);
    let other = (one + rng.random_range(1..nodes)) % nodes;
    match rng.random_range(0..116) {
        0..22 => FaultAction::Crash(one),
        22..34 => FaultAction::Restart,
        34..46 => FaultAction::Cut(one, other),
        46..56 => FaultAction::Isolate(one),
        56..64 => FaultAction::Deafen { from: one, to: other },
        64..72 => FaultAction::Hold(one, other),
        72..82 => FaultAction::Stall(one),
        82..88 => FaultAction::Delay(*[5, 40, 90, 250].choose(rng).expect("not empty")),
        88..92 => FaultAction::Lose(*[50, 200, 500].choose(rng).expect("not empty")),
        92..96 => FaultAction::SetClock(one, clocks::ahead(rng)),
        96..102 => FaultAction::Drain(one, true),
        102..110 => FaultAction::StallDisk { node: one, ms: rng.random_range(1000..3000) },
        110..112 => FaultAction::ForgetFlows,
        _ => FaultAction::Heal,
    }
}

impl fmt::Display for FaultAction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Planned(action) => write!(f, "{action}"),
            Self::Crash(node) => write!(f, "crash {node}"),
            Self::PowerOff(node) => write!(f, "power off {node}"),
            Self::Panic(node) => write!(f, "the services of {node} panic"),
            Self::HangUp(node) => write!(f, "hang up the calls of {node}"),
            Self::Remove(node) => write!(f, "remove {node}"),
            Self::AwaitRecovery => f.write_str("wait for recovery"),
            Self::Restart => f.write_str("restart whoever is down"),
            Self::KeepImage(node) => write!(f, "keep an image of {node}"),
            Self::PutBack(node) => write!(f, "put {node} back to its image"),
            Self::LoseDisk(node) => write!(f, "{node} loses its disk"),
            Self::Cut(one, other) => write!(f, "cut {one} from {other}"),
            Self::Deafen { from, to } => write!(f, "{to} does not hear {from}"),
            Self::Hold(one, other) => write!(f, "hold {one} and {other}"),
            Self::Isolate(node) => write!(f, "isolate {node}"),
            Self::Stall(node) => write!(f, "stall {node}"),
            Self::Delay(ms) => write!(f, "delay up to {ms} ms"),
            Self::Lose(share) => write!(f, "lose {share} of 10000"),
            Self::Throttle(kbit) => write!(f, "limit the lines to {kbit} kbit/s"),
            Self::Import(node) => write!(f, "import rates at {node}"),
            Self::AwaitImport => f.write_str("wait for the import"),
            Self::ImportTooMuch(node) => write!(f, "import too much at {node}"),
            Self::Pay(node) => write!(f, "pay at {node}"),
            Self::SetClock(node, ahead_ms) => write!(f, "the clock of {node} is set {ahead_ms} ms ahead"),
            Self::LoseUplink(node) => write!(f, "{node} loses its uplink"),
            Self::LosePbx(node) => write!(f, "{node} loses the PBX"),
            Self::Drain(node, true) => write!(f, "drain {node}"),
            Self::Drain(node, false) => write!(f, "undrain {node}"),
            Self::StallDisk { node, ms } => write!(f, "the disk of {node} stalls for {ms} ms"),
            Self::PowerOffCoordinator => f.write_str("power off the coordinator of the ample trunk"),
            Self::MoveDesk { desk, node } => write!(f, "desk {desk} registers at {node}"),
            Self::ForgetFlows => f.write_str("the office's router forgets its SIP flows"),
            Self::CallOften => f.write_str("the PBX calls often"),
            Self::CallSlowCarrier { node, ring_ms } => write!(f, "call a slow carrier at {node}, for {ring_ms} ms"),
            Self::PlaceLongCalls => f.write_str("place long calls"),
            Self::RingLong => f.write_str("callees ring long"),
            Self::ExpectAudio(kind) => write!(f, "expect audio at each {kind:?}"),
            Self::ExpectMovesUndoable => f.write_str("expect that open moves can be undone"),
            Self::Heal => f.write_str("heal all"),
        }
    }
}
