//! Finds a trunk's false answers in past calls, by comparing its short calls with those of the other trunks.
//!
//! Attempts are compared only with those of the same customer to the same destination at about the same time
//! (Cochran–Mantel–Haenszel test), so mailboxes and diallers mark no trunk.

use super::{CallTimes, CustomerId, LONG_TALK_MS, TALK_MS};
use schema::Prefix;
use std::collections::BTreeMap;

/// The kinds of short calls, each of which is tested by itself. The last has the fewest mailboxes.
const SHORT_CALL_KINDS: [ShortCallKind; 3] = [
    ShortCallKind { limit_ms: TALK_MS, min_ringing_ms: 0 },
    ShortCallKind { limit_ms: LONG_TALK_MS, min_ringing_ms: 0 },
    ShortCallKind { limit_ms: TALK_MS, min_ringing_ms: 500 },
];
/// The number of a customer's successive attempts that count as simultaneous.
const ATTEMPTS_PER_BLOCK: f64 = 100.0;
/// The standard deviations from which a trunk is named. Chance reaches them in about one of 200 comparisons.
const MIN_DEVIATIONS: f64 = 2.75;
/// A trunk is not named for fewer calls.
const MIN_EXCESS_CALLS: f64 = 3.0;
/// From these standard deviations, an excess of long calls excuses short ones.
const LONG_CALL_DEVIATIONS: f64 = 1.0;
/// The most short calls that one further long call excuses.
const MAX_SHORT_PER_LONG_CALL: f64 = 3.0;

struct ShortCallKind {
    limit_ms: u32,
    min_ringing_ms: u32,
}

/// The attempts of the trunk, or of all others.
#[derive(Clone, Copy, Debug, Default)]
struct CallCounts {
    attempts: f64,
    /// For each kind, its calls, and those that reach its limit.
    short: [f64; SHORT_CALL_KINDS.len()],
    long: [f64; SHORT_CALL_KINDS.len()],
}

#[derive(Clone, Copy, Debug, Default)]
struct Block {
    own: CallCounts,
    others: CallCounts,
}

/// How far the trunk's count of some event is from its share of all such events.
#[derive(Clone, Copy, Debug, Default)]
struct Deviation {
    difference: f64,
    variance: f64,
}

impl Deviation {
    fn add(&mut self, block: &Block, count: impl Fn(&CallCounts) -> f64) {
        let (own, others) = (block.own.attempts, block.others.attempts);
        if own > 0.0 && others > 0.0 {
            let rate = (count(&block.own) + count(&block.others)) / (own + others);
            self.difference += count(&block.own) - own * rate;
            self.variance += own * others * rate * (1.0 - rate) / (own + others - 1.0);
        }
    }
}

/// A destination for which a trunk has more short calls than chance explains.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct ShortCallExcess {
    /// The route or country.
    pub destination: Prefix,
    /// Calls below this duration are short, in milliseconds.
    pub limit_ms: u32,
    /// They count only after this much ringing, in milliseconds.
    pub min_ringing_ms: u32,
    /// The trunk's first attempts.
    pub attempts: f64,
    /// How many of them were short calls.
    pub short_calls: f64,
    /// How many more that is than the other trunks would have had.
    pub excess_calls: f64,
    /// One minus the probability that an honest trunk has such an excess, from 0 to 1.
    pub confidence: f64,
}

/// The first attempts of all trunks, divided into those of one trunk and the rest.
#[derive(Debug, Default)]
pub struct ShortCallComparison {
    destinations: BTreeMap<Prefix, BTreeMap<CustomerId, Vec<Block>>>,
}

impl ShortCallComparison {
    /// Counts the next first attempt, in the order of time. `answer` is `None` if it was not answered.
    pub fn add(&mut self, destination: Prefix, customer: CustomerId, is_own: bool, answer: Option<CallTimes>) {
        let blocks = self.destinations.entry(destination).or_default().entry(customer).or_default();
        if blocks.last().is_none_or(|last| last.own.attempts + last.others.attempts >= ATTEMPTS_PER_BLOCK) {
            blocks.push(Block::default());
        }
        let Some(block) = blocks.last_mut() else { return };
        let counts = if is_own { &mut block.own } else { &mut block.others };
        counts.attempts += 1.0;
        let Some(times) = answer else { return };
        for (index, kind) in SHORT_CALL_KINDS.iter().enumerate() {
            if times.talk_ms >= kind.limit_ms {
                counts.long[index] += 1.0;
            } else if times.ringing_ms >= kind.min_ringing_ms {
                counts.short[index] += 1.0;
            }
        }
    }

    /// The destinations for which the trunk gives false answers.
    #[must_use]
    pub fn find_excesses(&self) -> Vec<ShortCallExcess> {
        let mut excesses = Vec::new();
        for (destination, customers) in &self.destinations {
            let tests = (0..SHORT_CALL_KINDS.len()).map(|kind| (count_deviations(customers, kind), kind));
            let Some((deviations, kind)) = tests.max_by(|a, b| a.0.total_cmp(&b.0)) else { continue };
            let excess = measure_excess(*destination, customers, kind, deviations);
            if deviations >= MIN_DEVIATIONS && excess.excess_calls >= MIN_EXCESS_CALLS {
                excesses.push(excess);
            }
        }
        excesses
    }
}

fn count_deviations(customers: &BTreeMap<CustomerId, Vec<Block>>, kind: usize) -> f64 {
    let mut short = Deviation::default();
    let mut long = Deviation::default();
    let mut short_calls = 0.0;
    let mut long_calls = 0.0;
    for block in customers.values().flatten() {
        short.add(block, |counts| counts.short[kind]);
        long.add(block, |counts| counts.long[kind]);
        short_calls += block.own.short[kind] + block.others.short[kind];
        long_calls += block.own.long[kind] + block.others.long[kind];
    }
    // Next to a failing trunk, an honest one has more calls of every length.
    if long.difference > LONG_CALL_DEVIATIONS * long.variance.sqrt() {
        let short_per_long = f64::min(short_calls / long_calls, MAX_SHORT_PER_LONG_CALL);
        short.difference -= short_per_long * long.difference;
        short.variance += short_per_long.powi(2) * long.variance;
    }
    if short.variance > 0.0 { short.difference / short.variance.sqrt() } else { 0.0 }
}

fn measure_excess(
    destination: Prefix,
    customers: &BTreeMap<CustomerId, Vec<Block>>,
    kind: usize,
    deviations: f64,
) -> ShortCallExcess {
    let tests: f64 = SHORT_CALL_KINDS.iter().map(|_| 1.0).sum();
    let mut excess = ShortCallExcess {
        destination,
        limit_ms: SHORT_CALL_KINDS[kind].limit_ms,
        min_ringing_ms: SHORT_CALL_KINDS[kind].min_ringing_ms,
        attempts: 0.0,
        short_calls: 0.0,
        excess_calls: 0.0,
        confidence: 1.0 - tests * bound_normal_tail(deviations),
    };
    let delivery_ratio = measure_delivery_ratio(customers, kind);
    for blocks in customers.values() {
        let sum = |count: &dyn Fn(&Block) -> f64| blocks.iter().map(count).sum::<f64>();
        let attempts = sum(&|block| block.own.attempts);
        let short_calls = sum(&|block| block.own.short[kind]);
        let other_attempts = sum(&|block| block.others.attempts);
        excess.attempts += attempts;
        excess.short_calls += short_calls;
        if other_attempts > 0.0 {
            let other_short_calls = sum(&|block| block.others.short[kind]);
            excess.excess_calls += short_calls - attempts * other_short_calls / other_attempts * delivery_ratio;
        }
    }
    excess
}

/// How many more long calls the trunk has than the others would in its place; at least 1. It has as many more genuine
/// short ones, which must not be claimed.
fn measure_delivery_ratio(customers: &BTreeMap<CustomerId, Vec<Block>>, kind: usize) -> f64 {
    let mut observed = 0.0;
    let mut expected = 0.0;
    for blocks in customers.values() {
        let sum = |count: &dyn Fn(&Block) -> f64| blocks.iter().map(count).sum::<f64>();
        let other_attempts = sum(&|block| block.others.attempts);
        if other_attempts > 0.0 {
            observed += sum(&|block| block.own.long[kind]);
            expected += sum(&|block| block.own.attempts) * sum(&|block| block.others.long[kind]) / other_attempts;
        }
    }
    ((observed + 1.0) / (expected + 1.0)).max(1.0)
}

/// An upper bound of the probability that a normal variable exceeds its mean by this many standard deviations.
fn bound_normal_tail(deviations: f64) -> f64 {
    (-deviations.powi(2) / 2.0).exp() / (deviations * std::f64::consts::TAU.sqrt())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failures_of_the_other_trunks_do_not_raise_the_excess() {
        let call = |talk_ms| Some(CallTimes { answer_ms: 5_000, ringing_ms: 3_000, talk_ms });
        let mut comparison = ShortCallComparison::default();
        // Of ten calls, four are long and one is short. The trunk fakes four more, and the others lose every second call.
        for number in 0..400 {
            let genuine = match number % 10 {
                0..4 => call(90_000),
                4 => call(5_000),
                _ => None,
            };
            let own = if number % 10 > 5 { call(5_000) } else { genuine };
            comparison.add(Prefix::EMPTY, CustomerId(1), true, own);
            comparison.add(Prefix::EMPTY, CustomerId(1), false, if number % 20 < 10 { genuine } else { None });
        }
        let excess = comparison.find_excesses()[0].excess_calls;
        assert!((159.0..161.0).contains(&excess), "{excess}");
    }
}
