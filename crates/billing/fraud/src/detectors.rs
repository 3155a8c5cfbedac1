//! The detectors. They see only high-risk calls, so domestic and cheap traffic of any volume or pattern is ignored.

use crate::history::{AccountRiskHistory, LocalTime};
use crate::leg::{COSTLY_POINTS_PER_MINUTE, by_the_minute};
use crate::usage::Usage;
use ledger::credit::Money;
use schema::{Account, Detector, Prefix};
use std::collections::BTreeSet;

/// The hourly risk score that any account may reach. A minute counts as at most one point here.
const HOURLY_RISK_SCORE_LIMIT: u64 = 75;
/// The hourly points of costly calls that any account may reach. It allows for a long call to a satellite phone.
const HOURLY_COSTLY_SCORE_LIMIT: u64 = 150;
/// The same while [`MIN_CONCURRENT_COSTLY_CALLS`] costly calls are up, which honest callers hardly ever have.
const CONCURRENT_COSTLY_SCORE_LIMIT: u64 = 30;
const MIN_CONCURRENT_COSTLY_CALLS: u64 = 3;
/// The concurrent high-risk calls that any account may have.
const HIGH_RISK_CHANNEL_LIMIT: u64 = 8;
/// The high-risk calls per hour that a new account may place.
const HOURLY_HIGH_RISK_CALL_LIMIT: u64 = 150;
/// How many times its usual score an account may reach, which leaves room for holidays.
const MAX_USUAL_SCORE_MULTIPLE: u64 = 5;
/// The most different numbers that may be dialled within a range of [`SEQUENTIAL_RANGE_SIZE`] numbers.
const MAX_SEQUENTIAL_NUMBERS: u64 = 20;
const SEQUENTIAL_RANGE_SIZE: u64 = 100;
/// The most short calls to premium numbers per hour, if they are the majority.
const HOURLY_SHORT_PREMIUM_CALL_LIMIT: u64 = 30;

/// The last hour's calls to one high-risk destination.
pub(crate) struct DestinationUsage {
    pub(crate) prefix: Prefix,
    pub(crate) is_premium: bool,
    pub(crate) usage: Usage,
    pub(crate) channels: u64,
}

impl DestinationUsage {
    /// The risk score, with at most [`COSTLY_POINTS_PER_MINUTE`] per minute.
    pub(crate) fn capped_score(&self) -> Money {
        self.usage.score.min(by_the_minute(COSTLY_POINTS_PER_MINUTE, self.usage.talk_ms))
    }

    /// Whether its calls cost more than [`COSTLY_POINTS_PER_MINUTE`] per minute, by more than rounding explains.
    pub(crate) fn is_costly(&self) -> bool {
        self.usage.score - self.capped_score() > COSTLY_POINTS_PER_MINUTE
    }
}

/// What the detectors know about an account.
pub(crate) struct DetectorInput<'a> {
    pub(crate) account: &'a Account,
    pub(crate) history: &'a AccountRiskHistory,
    pub(crate) time: LocalTime,
    pub(crate) destinations: Vec<DestinationUsage>,
    /// The recently dialled high-risk numbers.
    pub(crate) numbers: BTreeSet<Prefix>,
}

/// A detector's match.
pub(crate) struct DetectorMatch {
    pub(crate) reason: String,
    pub(crate) destinations: BTreeSet<Prefix>,
}

/// The sums over some of an account's destinations.
struct UsageTotal {
    usage: Usage,
    capped_score: Money,
    channels: u64,
    destinations: BTreeSet<Prefix>,
}

/// The first detector that matches, with the destinations of all that do.
pub(crate) fn run(evidence: &DetectorInput<'_>) -> Option<(Detector, DetectorMatch)> {
    let ignored = evidence.account.fraud.as_ref().map_or(&[][..], |fraud| &fraud.ignore);
    let detectors = Detector::WORDS.iter().filter_map(|word| Detector::of_word(word));
    let mut hits = detectors.filter(|one| !ignored.contains(one)).filter_map(|one| Some((one, evidence.test(one)?)));
    let (detector, mut first) = hits.next()?;
    first.destinations.extend(hits.flat_map(|(_, hit)| hit.destinations));
    Some((detector, first))
}

/// A risk score in whole points, rounded up.
pub(crate) fn points(score: Money) -> u64 {
    u64::try_from(score.0).unwrap_or(0).div_ceil(1_000_000)
}

impl DetectorInput<'_> {
    fn test(&self, detector: Detector) -> Option<DetectorMatch> {
        let (history, time) = (self.history, self.time);
        match (detector, history.is_established(time)) {
            (Detector::NewAccount, false) => {
                let total = self.total(|_| true);
                let what = self
                    .volume(&total, 0, 1)
                    .or_else(|| self.cost(&total, 0))
                    .or_else(|| self.over("calls in the last hour", total.usage.calls, HOURLY_HIGH_RISK_CALL_LIMIT))?;
                Some(total.hit(format!("no history of high-risk calls: {what}")))
            }
            (Detector::NewDestination, true) => {
                let total = self.total(|destination| !history.is_familiar(time, destination.prefix));
                // A large account calls some new destination all the time.
                let what = self.volume(&total, history.busiest(time) / 2, 1).or_else(|| self.cost(&total, 0))?;
                Some(total.hit(format!("new high-risk destinations: {what}")))
            }
            (Detector::UnusualHours, true) => {
                let total = self.total(|_| true);
                let cost = || self.cost(&total, history.usual_costly(time).saturating_mul(MAX_USUAL_SCORE_MULTIPLE));
                let what = self.volume(&total, history.usual(time), MAX_USUAL_SCORE_MULTIPLE).or_else(cost)?;
                let day = if time.is_weekend { "at the weekend" } else { "on a weekday" };
                Some(total.hit(format!("unusual for {:02}:00 {day}: {what}", time.hour)))
            }
            (Detector::Sequential, _) => self.sequential(),
            (Detector::ShortCalls, _) => {
                let total = self.total(|destination| destination.is_premium);
                let Usage { calls, short_calls, .. } = total.usage;
                let what = self.over("short calls in the last hour", short_calls, HOURLY_SHORT_PREMIUM_CALL_LIMIT)?;
                (short_calls > calls / 2).then(|| total.hit(format!("premium numbers: {what}")))
            }
            (Detector::NewAccount, true) | (Detector::NewDestination | Detector::UnusualHours, false) => None,
        }
    }

    fn total(&self, counts: impl Fn(&DestinationUsage) -> bool) -> UsageTotal {
        let counted = || self.destinations.iter().filter(|destination| counts(destination));
        UsageTotal {
            usage: counted().map(|destination| destination.usage).sum(),
            capped_score: counted().map(DestinationUsage::capped_score).sum(),
            channels: counted().map(|destination| destination.channels).sum(),
            destinations: counted().map(|destination| destination.prefix).collect(),
        }
    }

    /// Describes `value` if it is above `threshold` times the account's tolerance.
    fn over(&self, unit: &str, value: u64, threshold: u64) -> Option<String> {
        let tolerance = self.account.fraud_tolerance();
        let threshold = threshold.saturating_mul(u64::from(tolerance));
        (value > threshold).then(|| format!("{value} {unit}, threshold {threshold}"))
    }

    /// Tests the concurrent calls and the risk score, allowing for `growth` times a `usual` score.
    fn volume(&self, total: &UsageTotal, usual: u64, growth: u64) -> Option<String> {
        let allowed = usual.saturating_mul(growth);
        // A call at the lowest high-risk price scores 12 points per hour.
        let concurrent = self.over("concurrent calls", total.channels, HIGH_RISK_CHANNEL_LIMIT + allowed / 12);
        concurrent.or_else(|| {
            self.over("risk points in the last hour", points(total.capped_score), HOURLY_RISK_SCORE_LIMIT + allowed)
        })
    }

    /// Tests the full cost of the costly destinations among `total`, with `allowed` points more than any account has.
    fn cost(&self, total: &UsageTotal, allowed: u64) -> Option<String> {
        let costly = self.total(|one| one.is_costly() && total.destinations.contains(&one.prefix));
        let most = if costly.channels >= MIN_CONCURRENT_COSTLY_CALLS {
            CONCURRENT_COSTLY_SCORE_LIMIT
        } else {
            HOURLY_COSTLY_SCORE_LIMIT
        };
        let unit = "risk points of costly calls in the last hour";
        self.over(unit, points(costly.usage.score), most.saturating_add(allowed))
    }

    /// Finds many different numbers in a narrow range, in whatever order they were dialled.
    fn sequential(&self) -> Option<DetectorMatch> {
        let value = |number: &Prefix| number.symbols().fold(0, |value, digit| value * 10 + u64::from(digit & 15));
        let mut numbers: Vec<(u64, Prefix)> = self.numbers.iter().map(|number| (value(number), *number)).collect();
        numbers.sort_unstable();
        let run = |(start, (low, first)): (usize, &(u64, Prefix))| {
            (numbers[start..].partition_point(|(value, _)| value - low < SEQUENTIAL_RANGE_SIZE) as u64, *first)
        };
        let (count, first) = numbers.iter().enumerate().map(run).max()?;
        let what = self.over("adjacent high-risk numbers in 15 minutes", count, MAX_SEQUENTIAL_NUMBERS)?;
        Some(self.total(|destination| destination.prefix.begins(first)).hit(format!("sequential dialling: {what}")))
    }
}

impl UsageTotal {
    fn hit(self, reason: String) -> DetectorMatch {
        DetectorMatch { reason, destinations: self.destinations }
    }
}
