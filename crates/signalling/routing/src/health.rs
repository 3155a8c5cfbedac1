//! Which trunk really delivers each destination.
//!
//! Every node applies the [`AttemptObservation`]s of all nodes, so all reach the same verdicts without agreeing on
//! them.

mod destination;
mod monitor;
mod sample;

pub use sample::{
    AttemptOutcome, CallTimes, DecayingMean, FalseAnswerDetector, MissedQualityLimit, RecentTrunkResults,
};

use destination::{ASR_PRIOR_WEIGHT, ASR_WINDOW_ATTEMPTS, DestinationHealth, TrunkHealth};
use primitives::clock::Wall;
use rustc_hash::FxHashMap;
use schema::{Name, Prefix, RoutePolicy};
use smallvec::SmallVec;
use std::fmt;
use std::sync::{PoisonError, RwLock};

/// The most pairs of trunk and destination. Beyond that, the destinations that were called longest ago are forgotten.
const MAX_HEALTH_TRACKED_ROUTES: usize = 50_000;
/// The most customers with their own figures per pair.
const MAX_HEALTH_CUSTOMERS_PER_ROUTE: usize = 16;
/// A destination without calls is forgotten after this time.
const IDLE_DESTINATION_EXPIRY_MS: u64 = 6 * 3_600_000;
/// The ASR that is expected of a new customer.
const DEFAULT_ASR: f32 = 0.4;

/// A hash of the account, or else the trunk, that a call comes from.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct CustomerId(pub u64);

impl CustomerId {
    /// The customer with this `account` and `trunk`, each of which may be empty.
    #[must_use]
    pub fn new(account: &str, trunk: &str) -> Self {
        let name = if account.is_empty() { trunk } else { account };
        Self(name.bytes().fold(0, |hash, byte| primitives::splitmix::mix(hash ^ u64::from(byte))))
    }
}

/// A result of one attempt.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AttemptObservation {
    /// The egress trunk.
    pub trunk: Name,
    /// The [`destination`](crate::quality::destination).
    pub destination: Prefix,
    /// The called number.
    pub number: Prefix,
    /// The source of the call.
    pub customer: CustomerId,
    /// The result.
    pub outcome: AttemptOutcome,
}

/// Why a trunk is demoted.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum TrunkDemotionCause {
    /// It answers less than half as many calls as the others.
    Failures,
    /// Far more of its calls than of the others look falsely answered.
    FalseAnswers,
    /// It misses a limit of the plan or route.
    Limit(MissedQualityLimit),
}

/// What is wrong with a trunk for a destination.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum HealthVerdict {
    /// Half of its calls go to other trunks, for a comparison.
    Compared,
    /// It is tried last, and judged again at this time at the latest.
    Demoted(TrunkDemotionCause, Wall),
}

impl HealthVerdict {
    /// The value in the API and in metrics.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Compared => "compared",
            Self::Demoted(TrunkDemotionCause::Failures, _) => "failing",
            Self::Demoted(TrunkDemotionCause::FalseAnswers, _) => "false_answers",
            Self::Demoted(TrunkDemotionCause::Limit(_), _) => "misses_limit",
        }
    }
}

impl fmt::Display for HealthVerdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self::Demoted(fault, until) = self else {
            return f.write_str("after a run of bad calls, half of its calls go to other trunks for comparison");
        };
        let minutes = until.0.div_ceil(60_000);
        write!(f, "tried last until its review at {:02}:{:02} UTC: ", minutes / 60 % 24, minutes % 60)?;
        match fault {
            TrunkDemotionCause::Failures => f.write_str("its ASR is less than half of the other trunks'"),
            TrunkDemotionCause::FalseAnswers => f.write_str("it gives false answers"),
            TrunkDemotionCause::Limit(MissedQualityLimit::Asr(asr)) => {
                write!(f, "its ASR of {asr:.0} % is below `min_asr`")
            }
            TrunkDemotionCause::Limit(MissedQualityLimit::Acd(acd)) => {
                write!(f, "its ACD of {acd:.0} s is below `min_acd_seconds`")
            }
            TrunkDemotionCause::Limit(MissedQualityLimit::Pdd(pdd)) => {
                write!(f, "its PDD of {pdd:.1} s is above `max_pdd_seconds`")
            }
        }
    }
}

/// The state of one destination.
#[derive(Clone, Debug)]
pub struct DestinationHealthReport {
    /// The number that was called last.
    pub number: Prefix,
    /// The customer with the most calls.
    pub customer: CustomerId,
    /// The trunks that have had calls. Limits depend on the plan, so these verdicts leave them out.
    pub trunks: Vec<(Name, RecentTrunkResults, Option<HealthVerdict>)>,
}

/// The health of all routes.
#[derive(Debug, Default)]
pub struct RouteHealth(RwLock<RouteHealthState>);

#[derive(Debug, Default)]
struct RouteHealthState {
    destinations: FxHashMap<Prefix, DestinationHealth>,
    /// Each customer's answers to all destinations.
    customers: FxHashMap<CustomerId, DecayingMean>,
    routes: usize,
    next_sweep: Wall,
}

impl RouteHealthState {
    fn sweep(&mut self, now: Wall) {
        let mut oldest = now.0.saturating_sub(IDLE_DESTINATION_EXPIRY_MS);
        if self.routes >= MAX_HEALTH_TRACKED_ROUTES {
            let mut times = Vec::from_iter(self.destinations.values().map(|it| it.last_call.0));
            oldest = *times.select_nth_unstable(self.destinations.len() / 8).1 + 1;
        }
        self.destinations.retain(|_, it| it.last_call.0 >= oldest);
        self.routes = self.destinations.values().map(|it| it.trunks.len()).sum();
        if self.customers.len() > MAX_HEALTH_TRACKED_ROUTES {
            self.customers.clear();
        }
        self.next_sweep = Wall(now.0 + IDLE_DESTINATION_EXPIRY_MS / 8);
    }
}

impl RouteHealth {
    /// Counts a result. Returns the trunk's verdict if that demotes it.
    pub fn observe(&self, now: Wall, observation: &AttemptObservation) -> Option<HealthVerdict> {
        let state = &mut *self.0.write().unwrap_or_else(PoisonError::into_inner);
        if now >= state.next_sweep || state.routes >= MAX_HEALTH_TRACKED_ROUTES {
            state.sweep(now);
        }
        let AttemptObservation { ref trunk, destination, number, customer, outcome } = *observation;
        let destination = state.destinations.entry(destination).or_default();
        let at = destination.trunks.iter().position(|known| known.name == *trunk).unwrap_or_else(|| {
            let mut new = TrunkHealth::default();
            (new.name, state.routes) = (trunk.clone(), state.routes + 1);
            destination.trunks.push(new);
            destination.trunks.len() - 1
        });
        let (before, usual) = (destination.trunks[at].overall(now), state.customers.entry(customer).or_default());
        destination.observe(now, at, (customer, usual.towards(DEFAULT_ASR, ASR_PRIOR_WEIGHT)), outcome);
        destination.last_number = number;
        if let (AttemptOutcome::Completed { is_answered, .. }, None) = (outcome, before) {
            usual.slide(DecayingMean::of(is_answered), ASR_WINDOW_ATTEMPTS);
        }
        destination.trunks[at].overall(now).filter(|after| *after != HealthVerdict::Compared && Some(*after) != before)
    }

    /// The trunks that are not simply healthy for a call. The first entry of a trunk applies.
    #[must_use]
    pub fn verdicts(
        &self,
        now: Wall,
        destination: Prefix,
        customer: CustomerId,
        policy: &RoutePolicy,
    ) -> SmallVec<[(Name, HealthVerdict); 4]> {
        let state = self.0.read().unwrap_or_else(PoisonError::into_inner);
        state.destinations.get(&destination).map(|it| it.verdicts(now, customer, policy)).unwrap_or_default()
    }

    /// The state of each destination that has had calls. Routing is not held up meanwhile.
    pub fn reports(&self, now: Wall) -> impl Iterator<Item = (Prefix, DestinationHealthReport)> {
        let read = || self.0.read().unwrap_or_else(PoisonError::into_inner);
        let prefixes = Vec::from_iter(read().destinations.keys().copied());
        prefixes.into_iter().filter_map(move |prefix| {
            let state = read();
            let known = state.destinations.get(&prefix)?;
            let trunks = known.trunks.iter().map(|trunk| {
                let mut sample = RecentTrunkResults::default();
                sample.add(trunk.total, known.weight(now));
                (trunk.name.clone(), sample, trunk.overall(now))
            });
            Some((
                prefix,
                DestinationHealthReport {
                    number: known.last_number,
                    customer: known.largest_customer(),
                    trunks: trunks.collect(),
                },
            ))
        })
    }
}
