//! Groups many differing calls under the few parties and prefixes that explain them.
//!
//! A wrong rate affects one prefix for many customers, and a customer with the wrong deck has many prefixes. So the
//! party or prefix with the most combinations gets a group first, and then the next among those that are left.

use cdr::Amount;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The most groups of one kind and deck. The last takes all calls that are left.
const MAX_DISCREPANCY_GROUPS: usize = 20;
/// The most combinations of party and prefix, which bounds the memory. Further calls are counted without them.
const MAX_PARTY_PREFIX_PAIRS: usize = 100_000;

/// What differing calls must have in common to share a group.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct DiscrepancyGroupKey {
    /// What differs.
    pub finding: &'static str,
    /// The cause, unless it varies from call to call.
    pub cause: String,
    /// The deck or plan that decides it; empty if there is none.
    pub table: Arc<str>,
    /// The currency of the amounts.
    pub currency: String,
}

/// Some differing calls.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct DiscrepancyTally {
    /// Their number.
    pub calls: u64,
    /// The sum of the file's amounts minus ours.
    pub amount: Amount,
    /// The line of the first.
    pub line: u32,
    /// How many have each likely cause.
    causes: Vec<(&'static str, u64)>,
    /// The least and the greatest difference, in millionths, and the same for our amounts.
    ranges: [(i64, i64); 2],
}

/// Differing calls that probably have one explanation.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DiscrepancyGroup {
    /// How they differ, with the most frequent cause.
    pub symptom: DiscrepancyGroupKey,
    /// Their customers or vendors.
    pub parties: BTreeSet<Arc<str>>,
    /// Their prefixes.
    pub prefixes: BTreeSet<Arc<str>>,
    /// Their sums.
    pub tally: DiscrepancyTally,
}

/// A party and a prefix.
type PartyPrefixPair = [Arc<str>; 2];

/// Collects differing calls.
#[derive(Debug, Default)]
pub struct DiscrepancyGrouper {
    symptoms: BTreeMap<DiscrepancyGroupKey, BTreeMap<PartyPrefixPair, DiscrepancyTally>>,
    combinations: usize,
}

impl DiscrepancyTally {
    /// One call, with the file's amount and ours.
    #[must_use]
    pub fn of(line: u32, [theirs, ours]: [Amount; 2], cause: &'static str) -> Self {
        let amount = theirs - ours;
        Self { calls: 1, amount, line, causes: vec![(cause, 1)], ranges: [(amount.0, amount.0), (ours.0, ours.0)] }
    }

    fn add(&mut self, more: Self) {
        if self.calls == 0 {
            *self = more;
            return;
        }
        (self.calls, self.amount, self.line) =
            (self.calls + more.calls, self.amount + more.amount, self.line.min(more.line));
        self.ranges =
            [0, 1].map(|at| (self.ranges[at].0.min(more.ranges[at].0), self.ranges[at].1.max(more.ranges[at].1)));
        for (cause, calls) in more.causes {
            match self.causes.iter_mut().find(|(known, _)| *known == cause) {
                Some((_, sum)) => *sum += calls,
                None => self.causes.push((cause, calls)),
            }
        }
    }

    fn likely_cause(&self) -> &'static str {
        let [(least, greatest), (cheapest, dearest)] = self.ranges;
        // One call cannot tell a missing fee from another rate, but the same difference for short and long calls can.
        if self.calls > 2 && dearest / 2 > cheapest && greatest.abs_diff(least) <= least.unsigned_abs() / 20 {
            return super::cause::DiscrepancyCause::ConnectFee.name();
        }
        self.causes.iter().max_by_key(|(_, calls)| *calls).map_or("", |(cause, _)| cause)
    }
}

impl DiscrepancyGrouper {
    /// Adds a call of a party and a prefix.
    pub fn add(&mut self, symptom: DiscrepancyGroupKey, combination: PartyPrefixPair, call: DiscrepancyTally) {
        let known = self.symptoms.entry(symptom).or_default();
        let is_new = !known.contains_key(&combination);
        self.combinations += usize::from(is_new);
        let is_full = is_new && self.combinations > MAX_PARTY_PREFIX_PAIRS;
        known.entry(if is_full { PartyPrefixPair::default() } else { combination }).or_default().add(call);
    }

    /// The groups, those with the most calls first.
    #[must_use]
    pub fn groups(self) -> Vec<DiscrepancyGroup> {
        let mut groups = Vec::new();
        for (symptom, mut left) in self.symptoms {
            for round in 1..=MAX_DISCREPANCY_GROUPS {
                let Some((side, name)) = most_frequent(&left) else { break };
                let (taken, rest) =
                    left.into_iter().partition(|(it, _)| it[side] == name || round == MAX_DISCREPANCY_GROUPS);
                left = rest;
                groups.push(DiscrepancyGroup::of(symptom.clone(), taken));
            }
        }
        groups.sort_by_key(|group| std::cmp::Reverse(group.tally.calls));
        groups
    }
}

/// The party (0) or prefix (1) that the most combinations have.
fn most_frequent(combinations: &BTreeMap<PartyPrefixPair, DiscrepancyTally>) -> Option<(usize, Arc<str>)> {
    let mut counts = BTreeMap::<(usize, &Arc<str>), usize>::new();
    for key in combinations.keys().flat_map(|combination| combination.iter().enumerate()) {
        *counts.entry(key).or_default() += usize::from(!key.1.is_empty());
    }
    counts.into_iter().max_by_key(|(_, count)| *count).map(|((side, name), _)| (side, Arc::clone(name)))
}

impl DiscrepancyGroup {
    fn of(symptom: DiscrepancyGroupKey, combinations: BTreeMap<PartyPrefixPair, DiscrepancyTally>) -> Self {
        let [parties, prefixes] =
            [0, 1].map(|side| combinations.keys().map(|it| it[side].clone()).filter(|it| !it.is_empty()).collect());
        let mut group = Self { symptom, parties, prefixes, tally: DiscrepancyTally::default() };
        combinations.into_values().for_each(|tally| group.tally.add(tally));
        if group.symptom.cause.is_empty() {
            group.tally.likely_cause().clone_into(&mut group.symptom.cause);
        }
        group
    }
}
