//! Recent trunk quality per destination, used by `order = "quality"`.
//!
//! Each node counts its finished attempts in wall-time buckets and shares the counts, and routing uses the cluster-wide
//! totals. Counts and times are passed in, and the same counts give the same order on every node.

use primitives::clock::Wall;
use proto::{QualityCount, WireConvert};
use rustc_hash::FxHashMap;
use schema::{Name, Prefix, country};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::sync::{PoisonError, RwLock};

/// The duration of one time bucket of trunk quality counts, in milliseconds.
const QUALITY_TIME_BUCKET_MS: u64 = 5 * 60_000;
/// The number of time buckets over which trunk quality is measured: half an hour.
const QUALITY_TIME_BUCKET_COUNT: u64 = 6;
/// Minimum attempts needed to rate a trunk.
const MIN_ATTEMPTS_FOR_QUALITY_RATING: u64 = 20;
/// One call in this many goes to a random trunk that is not demoted, so that little-used trunks get measured.
const EXPLORE_ONE_IN: u64 = 20;
/// Maximum trunk and prefix pairs tracked per node. Further ones are not counted.
const MAX_QUALITY_TRUNK_PREFIX_PAIRS: usize = 20_000;

/// Minimum digits of an international number without its `+`.
const MIN_INTERNATIONAL_DIGITS: usize = 7;

/// The destination under which an attempt is counted: its route, or its country if the route spans several. A carrier
/// that fails in Ghana may be the best for Britain. `called` is the normalised number.
#[must_use]
pub fn destination(route: Prefix, called: &str) -> Prefix {
    let digits = Prefix::leading(called);
    let country =
        country::code_of(digits).filter(|_| called.starts_with('+') || digits.len() >= MIN_INTERNATIONAL_DIGITS);
    country.filter(|country| country.len() > route.len()).unwrap_or(route)
}

/// Statistics of finished attempts. Only sums, so that several nodes' counts can be merged.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct AttemptStats {
    attempts: u64,
    delivered: u64,
    answered: u64,
    talked_ms: u64,
    waits: u64,
    waited_ms: u64,
    heard: u64,
    mos_hundredths: u64,
}

/// A finished attempt.
#[derive(Clone, Copy, Debug)]
pub struct FinishedAttempt {
    /// The carrier delivered the call: it was answered, busy, unanswered or declined, or the number was wrong.
    pub is_delivered: bool,
    /// Talk time; `None` if unanswered.
    pub talked_ms: Option<u64>,
    /// Post-dial delay.
    pub pdd_ms: Option<u64>,
    /// The MOS; 0 if unknown.
    pub mos: f32,
}

/// One node's counts for a trunk and a [`destination`] in one bucket.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct QualityBucketStats {
    trunk: Name,
    prefix: Prefix,
    bucket: u64,
    tally: AttemptStats,
}

proto::convert!(AttemptStats, QualityTally);

impl WireConvert<QualityCount> for QualityBucketStats {
    fn into_wire(self) -> QualityCount {
        let Self { trunk, prefix, bucket, tally } = self;
        QualityCount { trunk: trunk.to_string(), prefix: prefix.to_string(), bucket, tally: tally.into_wire() }
    }

    fn from_wire(QualityCount { trunk, prefix, bucket, tally }: QualityCount) -> Option<Self> {
        Some(Self { trunk: trunk.into(), prefix: prefix.parse().ok()?, bucket, tally: WireConvert::from_wire(tally)? })
    }
}

/// The run-time state of the carriers, which routing needs in addition to the tables.
#[derive(Debug, Default)]
pub struct CarrierRuntimeState {
    /// The trunk quality statistics of all nodes, by node ID.
    nodes: RwLock<FxHashMap<u64, NodeQualityStats>>,
    /// The vendors that routes skip for lack of credit.
    pub exhausted: crate::ExhaustedVendors,
    /// The health of each trunk and destination.
    pub health: std::sync::Arc<crate::health::RouteHealth>,
    /// This month's minutes per trunk.
    pub volumes: std::sync::Arc<crate::volumes::MonthlyTrunkVolumes>,
}

/// One node's statistics of finished attempts, by trunk, prefix and time bucket.
#[derive(Clone, Debug, Default)]
struct NodeQualityStats {
    by: FxHashMap<(Name, Prefix), Vec<(u64, AttemptStats)>>,
    /// The time bucket during which expired statistics were last removed.
    swept: u64,
}

/// A trunk's quality rating for a prefix.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum QualityRating {
    /// There were too few recent attempts to rate the trunk.
    Unknown,
    /// The trunk's quality score out of 100, with the statistics behind it.
    Good(u64, AttemptStats),
    /// Most recent attempts failed, so the trunk is demoted to last place until the given time.
    Demoted(Wall, AttemptStats),
}

impl AttemptStats {
    fn add(&mut self, other: &Self) {
        let Self { attempts, delivered, answered, talked_ms, waits, waited_ms, heard, mos_hundredths } = other;
        self.attempts += attempts;
        self.delivered += delivered;
        self.answered += answered;
        self.talked_ms += talked_ms;
        self.waits += waits;
        self.waited_ms += waited_ms;
        self.heard += heard;
        self.mos_hundredths += mos_hundredths;
    }

    fn of(finished: &FinishedAttempt) -> Self {
        let FinishedAttempt { is_delivered, talked_ms, pdd_ms, mos } = *finished;
        #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "between 1 and 5")]
        let mos_hundredths = (mos.clamp(0.0, 5.0) * 100.0).round() as u64;
        Self {
            attempts: 1,
            delivered: u64::from(is_delivered),
            answered: u64::from(talked_ms.is_some()),
            talked_ms: talked_ms.unwrap_or(0),
            waits: u64::from(pdd_ms.is_some()),
            waited_ms: pdd_ms.unwrap_or(0),
            heard: u64::from(mos_hundredths > 0),
            mos_hundredths,
        }
    }

    /// The network effectiveness ratio (NER), in percent.
    fn ner(&self) -> u64 {
        self.delivered * 100 / self.attempts.max(1)
    }

    fn asr(&self) -> u64 {
        self.answered * 100 / self.attempts.max(1)
    }

    /// The average call duration (ACD), in seconds.
    fn acd(&self) -> u64 {
        self.talked_ms / self.answered.max(1) / 1000
    }

    fn pdd_ms(&self) -> u64 {
        self.waited_ms / self.waits.max(1)
    }

    /// The MOS in hundredths; 4.00 if unmeasured.
    fn mos(&self) -> u64 {
        self.mos_hundredths.checked_div(self.heard).unwrap_or(400)
    }

    /// The score out of 100: 40 for NER, 20 each for ASR and MOS, and 10 each for an ACD of three minutes and zero PDD.
    fn points(&self) -> u64 {
        let sound = self.mos().clamp(100, 440) - 100;
        let waiting = 10_000 - self.pdd_ms().min(10_000);
        self.ner() * 40 / 100
            + self.asr() * 20 / 100
            + sound * 20 / 340
            + self.acd().min(180) * 10 / 180
            + waiting / 1000
    }
}

/// Formats as `NER 95 %, ASR 61 %, ACD 154 s, PDD 2.1 s, MOS 4.20 of 180 attempts`.
impl fmt::Display for AttemptStats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (pdd, mos) = (self.pdd_ms() / 100, self.mos());
        write!(f, "NER {} %, ASR {} %, ACD {} s, PDD {}.{} s", self.ner(), self.asr(), self.acd(), pdd / 10, pdd % 10)?;
        if self.heard > 0 {
            write!(f, ", MOS {}.{:02}", mos / 100, mos % 100)?;
        }
        write!(f, " of {} attempts", self.attempts)
    }
}

const fn bucket_of(at: Wall) -> u64 {
    at.0 / QUALITY_TIME_BUCKET_MS
}

impl NodeQualityStats {
    /// The buckets for a trunk and prefix; `None` if too many pairs are tracked.
    fn of(&mut self, key: (Name, Prefix), bucket: u64) -> Option<&mut Vec<(u64, AttemptStats)>> {
        if self.swept != bucket {
            self.by
                .retain(|_, tallies| tallies.last().is_some_and(|(last, _)| last + QUALITY_TIME_BUCKET_COUNT > bucket));
            self.swept = bucket;
        }
        if self.by.len() >= MAX_QUALITY_TRUNK_PREFIX_PAIRS && !self.by.contains_key(&key) {
            return None;
        }
        let tallies = self.by.entry(key).or_default();
        tallies.retain(|(known, _)| known + QUALITY_TIME_BUCKET_COUNT > bucket);
        Some(tallies)
    }
}

impl CarrierRuntimeState {
    /// A copy shifted `ms` into the future, for simulating future calls with today's statistics.
    #[must_use]
    pub fn later(&self, ms: u64) -> Self {
        let mut nodes = self.nodes.read().unwrap_or_else(PoisonError::into_inner).clone();
        for counts in nodes.values_mut() {
            counts.swept += ms / QUALITY_TIME_BUCKET_MS;
            counts.by.values_mut().flatten().for_each(|(bucket, _)| *bucket += ms / QUALITY_TIME_BUCKET_MS);
        }
        Self {
            nodes: RwLock::new(nodes),
            exhausted: self.exhausted.clone(),
            health: self.health.clone(),
            volumes: self.volumes.clone(),
        }
    }

    /// Counts an attempt that this node has finished, by its [`destination`].
    pub fn note(&self, node: u64, trunk: &Name, prefix: Prefix, finished: &FinishedAttempt, now: Wall) {
        let bucket = bucket_of(now);
        let mut nodes = self.nodes.write().unwrap_or_else(PoisonError::into_inner);
        let Some(tallies) = nodes.entry(node).or_default().of((trunk.clone(), prefix), bucket) else { return };
        match tallies.last_mut().filter(|(last, _)| *last == bucket) {
            Some((_, tally)) => tally.add(&AttemptStats::of(finished)),
            None => tallies.push((bucket, AttemptStats::of(finished))),
        }
    }

    /// A node's trunk quality counts for the last few minutes, to send to the other nodes.
    #[must_use]
    pub fn latest(&self, node: u64, now: Wall) -> Vec<QualityBucketStats> {
        let nodes = self.nodes.read().unwrap_or_else(PoisonError::into_inner);
        let current = bucket_of(now);
        let counts =
            nodes.get(&node).into_iter().flat_map(|counts| &counts.by).flat_map(|((trunk, prefix), tallies)| {
                let latest = tallies.iter().filter(move |(bucket, _)| bucket + 2 > current);
                latest.map(move |(bucket, tally)| QualityBucketStats {
                    trunk: trunk.clone(),
                    prefix: *prefix,
                    bucket: *bucket,
                    tally: *tally,
                })
            });
        counts.collect()
    }

    /// Stores another node's trunk quality counts, replacing earlier ones for the same time bucket.
    pub fn hear(&self, node: u64, heard: Vec<QualityBucketStats>) {
        let mut nodes = self.nodes.write().unwrap_or_else(PoisonError::into_inner);
        let counts = nodes.entry(node).or_default();
        let latest = heard.iter().map(|count| count.bucket).max().unwrap_or_default();
        for QualityBucketStats { trunk, prefix, bucket, tally } in heard {
            let Some(tallies) = counts.of((trunk, prefix), latest) else { continue };
            tallies.retain(|(known, _)| *known != bucket);
            tallies.push((bucket, tally));
            tallies.sort_unstable_by_key(|(bucket, _)| *bucket);
        }
    }

    /// Rates a trunk for a prefix.
    #[must_use]
    pub fn standing(&self, trunk: &Name, prefix: Prefix, now: Wall) -> QualityRating {
        let (key, bucket) = ((trunk.clone(), prefix), bucket_of(now));
        let (mut all, mut recent, mut last) = (AttemptStats::default(), AttemptStats::default(), 0);
        let nodes = self.nodes.read().unwrap_or_else(PoisonError::into_inner);
        for (of, tally) in nodes.values().filter_map(|counts| counts.by.get(&key)).flatten() {
            if of + QUALITY_TIME_BUCKET_COUNT > bucket {
                all.add(tally);
            }
            // A demoted trunk is retried once its failures leave these recent buckets.
            if of + 2 > bucket {
                recent.add(tally);
                last = last.max(*of);
            }
        }
        if recent.attempts >= MIN_ATTEMPTS_FOR_QUALITY_RATING && recent.delivered * 2 < recent.attempts {
            return QualityRating::Demoted(Wall((last + 2) * QUALITY_TIME_BUCKET_MS), recent);
        }
        if all.attempts < MIN_ATTEMPTS_FOR_QUALITY_RATING {
            QualityRating::Unknown
        } else {
            QualityRating::Good(all.points(), all)
        }
    }
}

impl QualityRating {
    /// The sort key, lowest first: rated trunks by score, then unknown ones, then demoted ones.
    #[must_use]
    pub const fn rank(&self) -> (u8, u64) {
        match self {
            Self::Good(points, _) => (0, 100 - *points),
            Self::Unknown => (1, 0),
            Self::Demoted(..) => (2, 0),
        }
    }
}

/// The index of the trunk that a call tries first in order to measure it, chosen by the call's seed; usually `None`.
#[must_use]
pub(crate) const fn explores(seed: u64, trunks: usize) -> Option<usize> {
    // Use different seed bits from the weighted shuffle.
    let rng = seed.rotate_left(17) ^ (seed >> 32);
    if trunks == 0 || rng % EXPLORE_ONE_IN != 7 { None } else { Some((rng / EXPLORE_ONE_IN % trunks as u64) as usize) }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Wall = Wall(3_600_000);
    const BUSY: FinishedAttempt =
        FinishedAttempt { is_delivered: true, talked_ms: None, pdd_ms: Some(2_000), mos: 0.0 };
    const FAILED: FinishedAttempt = FinishedAttempt { is_delivered: false, talked_ms: None, pdd_ms: None, mos: 0.0 };
    const ANSWERED: FinishedAttempt =
        FinishedAttempt { is_delivered: true, talked_ms: Some(120_000), pdd_ms: Some(1_000), mos: 4.2 };

    fn note(quality: &CarrierRuntimeState, node: u64, trunk: &str, finished: &FinishedAttempt, times: u32, at: Wall) {
        (0..times).for_each(|_| quality.note(node, &trunk.into(), Prefix::EMPTY, finished, at));
    }

    fn standing(quality: &CarrierRuntimeState, trunk: &str, at: Wall) -> QualityRating {
        quality.standing(&trunk.into(), Prefix::EMPTY, at)
    }

    #[test]
    fn few_attempts_are_inconclusive_and_those_of_all_nodes_count() {
        let (here, there) = (CarrierRuntimeState::default(), CarrierRuntimeState::default());
        note(&here, 1, "alpha", &ANSWERED, 10, HOUR);
        note(&there, 2, "alpha", &BUSY, 10, HOUR);
        assert_eq!(standing(&here, "alpha", HOUR), QualityRating::Unknown);
        here.hear(2, there.latest(2, HOUR));
        // A repeated report is not counted twice.
        here.hear(2, there.latest(2, HOUR));
        let QualityRating::Good(points, tally) = standing(&here, "alpha", HOUR) else { panic!("twenty are enough") };
        assert_eq!(tally.to_string(), "NER 100 %, ASR 50 %, ACD 120 s, PDD 1.5 s, MOS 4.20 of 20 attempts");
        assert_eq!(points, 40 + 10 + 18 + 6 + 8);
        assert_eq!(
            standing(&here, "alpha", Wall(HOUR.0 + 7 * QUALITY_TIME_BUCKET_MS)),
            QualityRating::Unknown,
            "half an hour later"
        );
    }

    #[test]
    fn failing_trunk_is_demoted_until_a_stated_time() {
        let quality = CarrierRuntimeState::default();
        note(&quality, 1, "alpha", &ANSWERED, 15, HOUR);
        note(&quality, 1, "alpha", &FAILED, 16, HOUR);
        note(&quality, 1, "beta", &BUSY, 30, HOUR);
        let until = Wall(HOUR.0 + 2 * QUALITY_TIME_BUCKET_MS);
        let rests = standing(&quality, "alpha", HOUR);
        assert!(matches!(rests, QualityRating::Demoted(at, _) if at == until), "{rests:?}");
        assert!(standing(&quality, "beta", HOUR).rank() < QualityRating::Unknown.rank());
        assert!(QualityRating::Unknown.rank() < rests.rank());
        assert!(matches!(standing(&quality, "alpha", until), QualityRating::Good(..)), "it may show what it can");
    }

    #[test]
    fn an_attempt_counts_for_its_route_or_its_country() {
        for (route, called, expected) in [
            ("", "+442071230000", "44"),
            ("", "12025550199", "1"),
            ("2", "+233244123456", "233"),
            ("44", "+442071230000", "44"),
            ("4420", "+442071230000", "4420"),
            ("", "+881612345678", ""),
            ("", "112", ""),
        ] {
            let prefix = |digits: &str| digits.parse::<Prefix>().expect("digits");
            assert_eq!(destination(prefix(route), called), prefix(expected), "{route} {called}");
        }
    }

    #[test]
    fn quality_statistics_can_be_shifted_to_a_later_time() {
        let quality = CarrierRuntimeState::default();
        note(&quality, 1, "alpha", &FAILED, 30, HOUR);
        let week = Wall(HOUR.0 + 7 * 24 * 3_600_000);
        assert_eq!(standing(&quality, "alpha", week), QualityRating::Unknown);
        let ahead = quality.later(week.0 - HOUR.0);
        assert!(matches!(standing(&ahead, "alpha", week), QualityRating::Demoted(..)));
    }

    #[test]
    fn one_call_of_twenty_tries_another_trunk() {
        let tried: Vec<usize> =
            (0..20_000u64).filter_map(|at| explores(at.wrapping_mul(0x9e37_79b9_7f4a_7c15), 3)).collect();
        assert!((800..1_200).contains(&tried.len()), "{}", tried.len());
        assert!((0..3).all(|trunk| tried.iter().filter(|tried| **tried == trunk).count() > 200));
        assert_eq!(explores(7, 0), None);
    }
}
