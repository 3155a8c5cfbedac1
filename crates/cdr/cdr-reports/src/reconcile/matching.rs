//! Pairs the partner's calls with ours by called number and time, after correcting the partner's clock.

use crate::reconcile::MAX_CLOCK_OFFSET_MS;
use crate::reconcile::cause::PartnerFilePrecision;
use crate::reconcile::our_calls::OurCall;
use importer::{PartnerCall, PartnerCallList};
use primitives::clock::Wall;
use std::collections::BTreeSet;

/// The last digits of a number, which are the same in national and international format.
const NUMBER_MATCH_SUFFIX_DIGITS: usize = 7;
/// How far the times of one call may differ after the clock is corrected, in milliseconds.
const MATCH_TIME_TOLERANCE_MS: u64 = 5_000;
/// The longest time from a call's start to its answer, in milliseconds.
const MAX_SETUP_MS: u64 = 300_000;
/// The most of our calls that are considered for one of the partner's.
const MAX_MATCH_CANDIDATES_PER_CALL: usize = 1_000;
/// The number of calls from which the clock offset is estimated.
const CLOCK_OFFSET_SAMPLE_CALLS: usize = 300;
const HOUR_MS: i64 = 3_600_000;

/// What one of the partner's calls corresponds to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum PartnerCallMatch {
    /// Our call with this index.
    Ours(usize),
    /// An earlier line of the file.
    Duplicate,
    None,
}

/// What a pair must have in common, besides the called number and the time.
#[derive(Clone, Copy)]
struct MatchRule {
    answered: bool,
    caller: bool,
    duration: bool,
}

const EXACT_MATCH_RULE: MatchRule = MatchRule { answered: true, caller: true, duration: true };
const SAME_DURATION_MATCH_RULE: MatchRule = MatchRule { caller: false, ..EXACT_MATCH_RULE };
const SAME_CALLER_MATCH_RULE: MatchRule = MatchRule { duration: false, ..EXACT_MATCH_RULE };
const ANSWERED_MATCH_RULE: MatchRule = MatchRule { caller: false, ..SAME_CALLER_MATCH_RULE };
const LOOSEST_MATCH_RULE: MatchRule = MatchRule { answered: false, ..ANSWERED_MATCH_RULE };

pub(crate) struct PartnerCallMatcher<'c> {
    theirs: &'c PartnerCallList,
    ours: &'c [OurCall],
    precision: PartnerFilePrecision,
    tolerance_ms: u64,
    /// Our unpaired calls: the key of a number, the end of the call's span, and its index.
    unpaired: BTreeSet<(u32, Wall, usize)>,
}

pub(crate) fn number_key(digits: &str) -> u32 {
    digits
        .get(digits.len().saturating_sub(NUMBER_MATCH_SUFFIX_DIGITS)..)
        .and_then(|last| last.parse().ok())
        .unwrap_or(0)
}

/// Whether two numbers are equal apart from a country code, trunk prefix or tech prefix.
fn is_same_number(one: &str, other: &str) -> bool {
    let (one, other) = (one.trim_start_matches('0'), other.trim_start_matches('0'));
    !one.is_empty() && !other.is_empty() && (one.ends_with(other) || other.ends_with(one))
}

/// The time on our clock, for a partner whose clock is `offset_ms` ahead.
pub(crate) const fn corrected(time: Wall, offset_ms: i64) -> Wall {
    Wall(time.0.saturating_add_signed(-offset_ms))
}

impl<'c> PartnerCallMatcher<'c> {
    pub(crate) fn new(theirs: &'c PartnerCallList, ours: &'c [OurCall], precision: PartnerFilePrecision) -> Self {
        let lacks_seconds = theirs.calls.iter().all(|call| call.time.0.is_multiple_of(60_000));
        let tolerance_ms = MATCH_TIME_TOLERANCE_MS + if lacks_seconds { 60_000 } else { 0 };
        let mut matcher = Self { theirs, ours, precision, tolerance_ms, unpaired: BTreeSet::new() };
        matcher.unpaired = (0..ours.len()).flat_map(|index| matcher.entries(index)).collect();
        matcher
    }

    fn entries(&self, index: usize) -> [(u32, Wall, usize); 2] {
        let our = &self.ours[index];
        our.numbers.each_ref().map(|number| (number_key(number), our.span(self.theirs.has_end_times).1, index))
    }

    /// Our unpaired calls to the same number whose span ends in a range.
    fn nearby(&self, their: &PartnerCall, from: u64, to: u64) -> impl Iterator<Item = usize> {
        let key = number_key(&their.called);
        let entries =
            self.unpaired.range((key, Wall(from), 0)..=(key, Wall(to), usize::MAX)).take(MAX_MATCH_CANDIDATES_PER_CALL);
        let is_same = move |index: &usize| self.ours[*index].numbers.iter().any(|it| is_same_number(it, &their.called));
        entries.map(|(.., index)| *index).filter(is_same)
    }

    /// Our unpaired call that is closest in time among those that meet the rule.
    fn closest(&self, their: &PartnerCall, offset_ms: i64, rule: MatchRule) -> Option<usize> {
        let time = corrected(their.time, offset_ms).0;
        let distance = |index: usize| {
            let our = &self.ours[index];
            let (from, to) = our.span(self.theirs.has_end_times);
            let fits = from.0 <= time + self.tolerance_ms
                && (!rule.answered || our.answered.is_some())
                && (!rule.caller || their.caller.is_empty() || is_same_number(&their.caller, &our.caller))
                && (!rule.duration || self.precision.durations_agree(their, our));
            fits.then(|| (time.abs_diff(from.0).min(time.abs_diff(to.0)), index))
        };
        let nearby = self.nearby(their, time.saturating_sub(self.tolerance_ms), time + MAX_SETUP_MS);
        nearby.filter_map(distance).min().map(|(_, index)| index)
    }

    /// How far the partner's clock is ahead of ours: the most common time difference between calls to the same number,
    /// if it pairs clearly more calls than no correction does.
    pub(crate) fn offset_ms(&self) -> i64 {
        let calls = &self.theirs.calls;
        let sample = || calls.iter().step_by(calls.len().div_ceil(CLOCK_OFFSET_SAMPLE_CALLS).max(1));
        let score = |offset_ms: i64| -> usize {
            let rules_met = |their| {
                [EXACT_MATCH_RULE, ANSWERED_MATCH_RULE]
                    .into_iter()
                    .filter_map(move |it| self.closest(their, offset_ms, it))
            };
            sample().flat_map(rules_met).count()
        };
        // The differences to the start and to the end of our spans; of all calls, and of those with the same duration.
        let mut differences: [Vec<i64>; 4] = Default::default();
        for their in sample() {
            let time = their.time.0;
            for index in self.nearby(their, time.saturating_sub(MAX_CLOCK_OFFSET_MS), time + MAX_CLOCK_OFFSET_MS) {
                let our = &self.ours[index];
                let (from, to) = our.span(self.theirs.has_end_times);
                let lists = if self.precision.durations_agree(their, our) { 4 } else { 2 };
                for (list, edge) in differences.iter_mut().zip([from, to, from, to]).take(lists) {
                    list.push(time.cast_signed() - edge.0.cast_signed());
                }
            }
        }
        // Whole hours are always tried, because many calls to one number hide the most common difference.
        let common = differences.into_iter().filter_map(|list| densest(list, self.tolerance_ms));
        let hours = (-14..=14).map(|hours| hours * HOUR_MS);
        let best = common.chain(hours).map(|offset_ms| (score(offset_ms), offset_ms)).max_by_key(|(score, _)| *score);
        // One call is no evidence: it scores 2.
        best.filter(|(best, _)| *best > 2 && *best * 4 > score(0) * 5).map_or(0, |(_, offset_ms)| offset_ms)
    }

    /// The match of each of the partner's calls. Strict rules come first, so that a loose one cannot take their calls.
    pub(crate) fn pair(mut self, offset_ms: i64) -> Vec<PartnerCallMatch> {
        let calls = &self.theirs.calls;
        let mut matches = vec![PartnerCallMatch::None; calls.len()];
        let identity = |at: usize| (calls[at].time, &calls[at].called, &calls[at].caller, calls[at].duration_ms);
        let mut order: Vec<usize> = (0..calls.len()).collect();
        order.sort_by_key(|at| identity(*at));
        self.apply(&order, &mut matches, offset_ms, EXACT_MATCH_RULE);
        self.apply(&order, &mut matches, offset_ms, SAME_DURATION_MATCH_RULE);
        for pair in order.windows(2) {
            if matches[pair[1]] == PartnerCallMatch::None && identity(pair[0]) == identity(pair[1]) {
                matches[pair[1]] = PartnerCallMatch::Duplicate;
            }
        }
        for rule in [SAME_CALLER_MATCH_RULE, ANSWERED_MATCH_RULE, LOOSEST_MATCH_RULE] {
            self.apply(&order, &mut matches, offset_ms, rule);
        }
        // Local times are ambiguous when summer time ends, and a wrong time zone may be right for part of the file.
        for shift in [-HOUR_MS, HOUR_MS] {
            self.apply(&order, &mut matches, offset_ms + shift, EXACT_MATCH_RULE);
        }
        matches
    }

    fn apply(&mut self, order: &[usize], matches: &mut [PartnerCallMatch], offset_ms: i64, rule: MatchRule) {
        for &at in order {
            if matches[at] == PartnerCallMatch::None
                && let Some(index) = self.closest(&self.theirs.calls[at], offset_ms, rule)
            {
                matches[at] = PartnerCallMatch::Ours(index);
                for entry in self.entries(index) {
                    self.unpaired.remove(&entry);
                }
            }
        }
    }
}

/// The median of the largest group of values that lie within `width` of each other.
fn densest(mut values: Vec<i64>, width: u64) -> Option<i64> {
    values.sort_unstable();
    let group = |first: usize| (first, values[first..].partition_point(|it| it.abs_diff(values[first]) <= width));
    (0..values.len()).map(group).max_by_key(|(_, size)| *size).map(|(first, size)| values[first + size / 2])
}
