//! Which trunk really delivers each destination; `docs/internals/route-health.md` explains the method.
//!
//! Every node applies the [`AttemptObservation`]s of all nodes, so all reach similar verdicts without agreeing on them.

mod belief;
pub mod claim;
mod draw;
mod forecast;
mod limits;
mod sample;
mod scopes;
mod state;
mod verdict;

pub use belief::FaultKind;
pub(crate) use draw::compute_shares;
pub use proto::RouteChoice;
pub use sample::{AttemptOutcome, CallTimes, DecayingMean, MissedQualityLimit, RecentTrunkResults};
pub use verdict::{HealthState, HealthVerdict};

use primitives::clock::Wall;
use schema::{Name, Prefix, RoutePolicy};
use serde::{Deserialize, Serialize};
use smallvec::SmallVec;
use state::{HealthRecords, RouteRecord, weight_since};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

/// An answered call counts as a conversation if it lasts this long, in milliseconds.
pub const TALK_MS: u32 = 15_000;
/// A second mark, which few calls to a recording reach.
pub const LONG_TALK_MS: u32 = 45_000;
/// A probability of 1 in [`proto::DrawnTrunk::share`].
pub(crate) const SHARE_UNITS: u16 = 10_000;
/// The most customers with their own figures per pair of trunk and destination.
const MAX_HEALTH_CUSTOMERS_PER_ROUTE: usize = 16;
/// The first byte of [`RouteHealth::save`]. Raise it with any change of the saved types.
const SAVED_HEALTH_VERSION: u8 = 1;

/// A hash of the account, or else the trunk, that a call comes from.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default, Serialize, Deserialize)]
pub struct CustomerId(pub u64);

impl CustomerId {
    /// The customer with this `account` and `trunk`, each of which may be empty.
    #[must_use]
    pub fn new(account: &str, trunk: &str) -> Self {
        Self(hash_name(if account.is_empty() { trunk } else { account }))
    }
}

/// A hash that is the same on every node.
pub(crate) fn hash_name(name: &str) -> u64 {
    name.bytes().fold(0, |hash, byte| primitives::splitmix::mix(hash ^ u64::from(byte)))
}

/// The entry of `customer`. In a full list, it replaces the one of the lowest `weight`.
fn find_customer_entry<T: Default>(
    list: &mut Vec<(CustomerId, T)>,
    customer: CustomerId,
    weight: impl Fn(&T) -> f32,
) -> &mut T {
    let index = list.iter().position(|(id, _)| *id == customer).unwrap_or_else(|| {
        if list.len() == MAX_HEALTH_CUSTOMERS_PER_ROUTE {
            list.sort_unstable_by(|a, b| weight(&b.1).total_cmp(&weight(&a.1)));
            list.pop();
        }
        list.push((customer, T::default()));
        list.len() - 1
    });
    &mut list[index].1
}

/// A result of one attempt.
#[derive(Clone, PartialEq, Debug)]
pub struct AttemptObservation {
    /// A hash that the answer and the end of an attempt share.
    pub id: u64,
    /// The egress trunk.
    pub trunk: Name,
    /// The [route or country](crate::quality::destination).
    pub destination: Prefix,
    /// The called number.
    pub number: Prefix,
    /// The source of the call.
    pub customer: CustomerId,
    /// How the planner chose the trunk, if this is the first attempt that was sent. Only those are compared.
    pub choice: Option<Arc<RouteChoice>>,
    /// The result.
    pub outcome: AttemptOutcome,
}

/// A trunk that has just been demoted.
#[derive(Clone, Debug)]
pub struct Demotion {
    /// The egress trunk.
    pub trunk: Name,
    /// The rate deck's prefix of the call that decided it.
    pub prefix: Prefix,
    /// The reason.
    pub verdict: HealthVerdict,
}

/// How often the state has changed since the process started.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ChangeCounts {
    /// The results that were counted.
    pub results: u64,
    /// The demotions that began or ended.
    pub demotions: u64,
}

/// One trunk in a report. Limits depend on the plan, so its verdict leaves them out.
#[derive(Clone, Debug)]
pub struct TrunkHealthReport {
    /// Its name.
    pub trunk: Name,
    /// Its recent calls.
    pub results: RecentTrunkResults,
    /// `None` if it is healthy.
    pub verdict: Option<HealthVerdict>,
}

/// One destination that a rate deck names or prices.
#[derive(Clone, Debug)]
pub struct BreakoutHealthReport {
    /// Its [`RouteChoice::breakout`].
    pub breakout: u64,
    /// The deck's prefix for its last call.
    pub rate_prefix: Prefix,
    /// The trunks that have had first attempts, with the figures of those.
    pub trunks: Vec<TrunkHealthReport>,
}

impl BreakoutHealthReport {
    fn attempts(&self) -> f32 {
        self.trunks.iter().map(|trunk| trunk.results.answers.count).sum()
    }
}

/// The state of one route or country.
#[derive(Clone, Debug)]
pub struct RouteHealthReport {
    /// The number that was called last, or after a restart its prefix.
    pub number: Prefix,
    /// The customer with the most calls.
    pub customer: CustomerId,
    /// The trunks that have had calls, with their verdicts for the busiest breakout.
    pub trunks: Vec<TrunkHealthReport>,
    /// Its breakouts, the busiest first.
    pub breakouts: Vec<BreakoutHealthReport>,
}

/// The verdicts of the trunks that are not simply healthy.
pub type TrunkVerdicts = SmallVec<[(Name, HealthVerdict); 4]>;

/// The health of all routes.
#[derive(Debug, Default)]
pub struct RouteHealth(RwLock<HealthRecords>);

impl RouteHealth {
    fn read(&self) -> RwLockReadGuard<'_, HealthRecords> {
        self.0.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&self) -> RwLockWriteGuard<'_, HealthRecords> {
        self.0.write().unwrap_or_else(PoisonError::into_inner)
    }

    /// Counts a result. Returns the demotions since the last one.
    pub fn observe(&self, now: Wall, observation: &AttemptObservation) -> Vec<Demotion> {
        let mut records = self.write();
        records.advance(now);
        records.observe(now, observation);
        std::mem::take(&mut records.new_demotions)
    }

    /// Lets time pass without a result.
    pub fn advance(&self, now: Wall) -> ChangeCounts {
        let mut records = self.write();
        records.advance(now);
        records.changes
    }

    /// The verdicts for a call to a `breakout` of `route`. Without `policy.uses_health`, only false answers count.
    #[must_use]
    pub fn verdicts(
        &self,
        now: Wall,
        route: Prefix,
        breakout: u64,
        customer: CustomerId,
        policy: &RoutePolicy,
    ) -> TrunkVerdicts {
        let records = self.read();
        let record = records.routes.get(&route);
        let mut scopes = records.scopes(route, record.and_then(|record| record.destinations.get(&breakout)));
        scopes.customer = Some(customer);
        let mut judged = SmallVec::<[&Name; 8]>::new();
        let mut verdicts = TrunkVerdicts::new();
        for (_, trunk, _) in scopes.notable() {
            if !judged.contains(&trunk) {
                judged.push(trunk);
                verdicts.extend(scopes.judge(trunk, policy.uses_health()).map(|verdict| (trunk.clone(), verdict)));
            }
        }
        if let Some(record) = record
            && policy.uses_health()
            && policy.has_limits()
            && record.weight(now) >= 0.5
        {
            let is_demoted = |trunk: &Name| verdicts.iter().any(|(name, it)| name == trunk && it.is_demoted());
            for (trunk, limit) in record.figures.find_missed_limits(customer, policy, is_demoted) {
                verdicts.retain(|(name, _)| name != trunk);
                verdicts.push((trunk.clone(), HealthVerdict::from_limit(limit)));
            }
        }
        verdicts
    }

    /// The state of each route that has had calls. Routing is not held up meanwhile.
    pub fn reports(&self, now: Wall) -> impl Iterator<Item = (Prefix, RouteHealthReport)> {
        let prefixes = Vec::from_iter(self.read().routes.keys().copied());
        prefixes.into_iter().filter_map(move |prefix| {
            let records = self.read();
            Some((prefix, report_route(&records, prefix, records.routes.get(&prefix)?, now)))
        })
    }

    /// Encodes what was learned, for [`Self::restore`]. It has no subscriber's number. Routing is not held up meanwhile.
    #[must_use]
    pub fn save(&self) -> Vec<u8> {
        let mut copy = self.read().clone_wider_scopes();
        let prefixes = Vec::from_iter(self.read().routes.keys().copied());
        for prefix in prefixes {
            let record = self.read().routes.get(&prefix).cloned();
            copy.routes.extend(record.map(|record| (prefix, record)));
        }
        postcard::to_extend(&copy, vec![SAVED_HEALTH_VERSION]).unwrap_or_default()
    }

    /// Replaces the state with a saved one. Returns `false`, and changes nothing, if that is damaged or of another
    /// version.
    pub fn restore(&self, saved: &[u8]) -> bool {
        let Some((&SAVED_HEALTH_VERSION, encoded)) = saved.split_first() else { return false };
        let Ok(records) = postcard::from_bytes(encoded) else { return false };
        *self.write() = records;
        true
    }
}

fn report_route(records: &HealthRecords, prefix: Prefix, record: &RouteRecord, now: Wall) -> RouteHealthReport {
    let mut breakouts = Vec::new();
    for (breakout, destination) in &record.destinations {
        let scopes = records.scopes(prefix, Some(destination));
        let trunks = destination.figures().map(|(trunk, mut results)| {
            results.fade(weight_since(destination.last_call, now));
            TrunkHealthReport { trunk: trunk.clone(), results, verdict: scopes.judge(trunk, true) }
        });
        let rate_prefix = destination.rate_prefix;
        breakouts.push(BreakoutHealthReport { breakout: *breakout, rate_prefix, trunks: trunks.collect() });
    }
    breakouts.sort_by(|a, b| b.attempts().total_cmp(&a.attempts()).then(a.rate_prefix.cmp(&b.rate_prefix)));

    let busiest = breakouts.first();
    let scopes = records.scopes(prefix, busiest.and_then(|busiest| record.destinations.get(&busiest.breakout)));
    let trunks = record.figures.trunks.iter().map(|figures| {
        let mut results = figures.total;
        results.fade(record.weight(now));
        TrunkHealthReport { trunk: figures.name.clone(), results, verdict: scopes.judge(&figures.name, true) }
    });
    let mut number = record.last_number;
    if number.is_empty() {
        number = busiest.map_or(prefix, |busiest| busiest.rate_prefix);
    }
    RouteHealthReport { number, customer: record.figures.largest_customer(), trunks: trunks.collect(), breakouts }
}
