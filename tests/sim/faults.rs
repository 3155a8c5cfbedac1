//! Fault schedules: the plans of `cluster/faults`, and seeded random plans with more kinds of network failure.

use crate::clocks;
use crate::parties::Kind;
use local_cluster::{Action, Plan};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{Rng, SeedableRng};
use std::fmt;
use std::ops::Range;

/// Of so many drawn runs one is long: what piles up over many lives of a node is found there. All others are short, for of two hundred
/// seconds of trouble those find more that come in many runs than those that come in a few.
const LONG_OF: u64 = 16;

/// The intervals between the faults of a random plan, in ms.
struct Rhythm {
    /// They go on for so long.
    all: u64,
    /// One lasts so long.
    one: Range<u64>,
    /// Between two.
    pause: Range<u64>,
    /// Time for what the last ones have done.
    rest: u64,
}

const SHORT: Rhythm = Rhythm { all: 4500, one: 200..2500, pause: 200..1500, rest: 500 };
const LONG: Rhythm = Rhythm { all: 16_000, one: 200..5000, pause: 300..4000, rest: 2000 };

/// One thing that happens to the nodes at these places.
#[derive(Clone, PartialEq, Debug)]
pub(crate) enum Deed {
    /// A step of a plan in `cluster/faults`. There, a kill takes the machine down too, and a paused process has its
    /// messages held in both directions.
    Planned(Action),
    /// The process dies, and its machine closes its connections.
    Crash(usize),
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
    /// See [`Deed::Hold`], of everything of a node.
    Stall(usize),
    /// The longest delay of a message between sites, in ms.
    Delay(u64),
    /// Of ten thousand messages so many are lost.
    Lose(u32),
    /// A machine's wall clock is set this many ms ahead.
    SetClock(usize, i64),
    /// Nothing passes between a node and the partners; its links to other nodes stay.
    LoseUplink(usize),
    /// An operator drains a node, or undrains it.
    Drain(usize, bool),
    /// The PBX and the office each place a call at every node, and stay on the line.
    PlaceLongCalls,
    /// From now on every other callee rings for seconds.
    RingLong,
    /// All long calls of this kind must have audio now.
    ExpectAudio(Kind),
    /// Whatever passes badly passes well again.
    Heal,
}

/// Deeds with their times in ms from the beginning of the faults, the earliest first.
#[derive(Clone, Debug)]
pub(crate) struct Script {
    pub(crate) deeds: Vec<(u64, Deed)>,
    pub(crate) ends_ms: u64,
    /// For so many ms nothing has happened and all is as it should be: whatever comes next need not be waited for.
    pub(crate) calm_ms: Option<u64>,
}

/// Whether the faults of this seed go on for longer than those of others.
pub(crate) const fn is_long(seed: u64) -> bool {
    seed.is_multiple_of(LONG_OF)
}

impl Script {
    /// A plan of `cluster/faults`.
    pub(crate) fn of_plan(plan: &Plan) -> Self {
        let deeds = plan.steps.iter().map(|step| (step.at_ms, Deed::Planned(step.action.clone()))).collect();
        Self { deeds, ends_ms: plan.ends_ms, calm_ms: Some(1500) }
    }

    /// Drawn from a seed.
    pub(crate) fn drawn(seed: u64, nodes: usize) -> Self {
        let mut chance = StdRng::seed_from_u64(seed ^ 0x5eed_fa17);
        let rhythm = if is_long(seed) { LONG } else { SHORT };
        let (mut deeds, mut at) = (Vec::new(), 300);
        while at < rhythm.all {
            deeds.push((at, draw(&mut chance, nodes)));
            // Most faults end by themselves; some pile up until the next one of their kind does.
            if chance.random_bool(0.7) {
                let lasts = chance.random_range(rhythm.one.clone());
                deeds.push((at + lasts, if chance.random_bool(0.5) { Deed::Heal } else { Deed::Restart }));
            }
            at += chance.random_range(rhythm.pause.clone());
        }
        deeds.sort_by_key(|(at, _)| *at);
        Self { deeds, ends_ms: rhythm.all + rhythm.rest, calm_ms: None }
    }
}

fn draw(chance: &mut StdRng, nodes: usize) -> Deed {
    let one = chance.random_range(0..nodes);
    let other = (one + chance.random_range(1..nodes)) % nodes;
    match chance.random_range(0..100) {
        0..22 => Deed::Crash(one),
        22..34 => Deed::Restart,
        34..46 => Deed::Cut(one, other),
        46..56 => Deed::Isolate(one),
        56..64 => Deed::Deafen { from: one, to: other },
        64..72 => Deed::Hold(one, other),
        72..82 => Deed::Stall(one),
        82..88 => Deed::Delay(*[5, 40, 90, 250].choose(chance).expect("not empty")),
        88..92 => Deed::Lose(*[1, 5, 20].choose(chance).expect("not empty")),
        92..96 => Deed::SetClock(one, clocks::ahead(chance)),
        _ => Deed::Heal,
    }
}

impl fmt::Display for Deed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Planned(action) => write!(f, "{action}"),
            Self::Crash(node) => write!(f, "crash {node}"),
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
            Self::SetClock(node, ahead_ms) => write!(f, "the clock of {node} is set {ahead_ms} ms ahead"),
            Self::LoseUplink(node) => write!(f, "{node} loses its uplink"),
            Self::Drain(node, true) => write!(f, "drain {node}"),
            Self::Drain(node, false) => write!(f, "undrain {node}"),
            Self::PlaceLongCalls => f.write_str("place long calls"),
            Self::RingLong => f.write_str("callees ring long"),
            Self::ExpectAudio(kind) => write!(f, "expect audio at each {kind:?}"),
            Self::Heal => f.write_str("heal all"),
        }
    }
}
