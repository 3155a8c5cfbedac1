//! Sends the market's calls through one router.

use super::world::{Call, FAULTS, Fault, FaultPlan, MINUTE_MS, Market, Response, prefix};
use primitives::clock::Wall;
use primitives::splitmix::mix;
use routing::health::claim::ShortCallComparison;
use routing::health::{AttemptObservation, AttemptOutcome};
use routing::quality::destination;
use routing::{CallOrigin, CarrierRuntimeState, Query, View};
use schema::Prefix;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::AddAssign;

const MAX_ATTEMPTS: usize = 4;
/// Claims are judged for countries with this many calls.
const MIN_CALLS_FOR_CLAIM: u32 = 200;
/// A restarted node reads a file of this age.
const SAVED_HEALTH_AGE_MS: u32 = 30_000;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Router {
    Perfect,
    Lcr,
    Health,
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Share {
    pub(super) hits: u32,
    pub(super) cases: u32,
}

impl Share {
    fn count(&mut self, is_hit: bool) {
        self.cases += 1;
        self.hits += u32::from(is_hit);
    }

    pub(super) fn percent(self) -> f64 {
        100.0 * f64::from(self.hits) / f64::from(self.cases.max(1))
    }
}

impl AddAssign for Share {
    fn add_assign(&mut self, other: Self) {
        self.hits += other.hits;
        self.cases += other.cases;
    }
}

#[derive(Default)]
pub(super) struct Totals {
    /// The conversations.
    pub(super) completed: f64,
    /// The same for the calls whose cheapest vendor has each of `FAULTS`.
    pub(super) completed_by_fault: [f64; FAULTS.len()],
    pub(super) minutes: f64,
    pub(super) cost: f64,
    /// Of the routes that had first attempts, and none during a fault.
    pub(super) healthy_demoted: Share,
    /// Of the calls whose cheapest vendor is healthy.
    pub(super) diverted: Share,
    pub(super) fakers_named: [Share; FAULTS.len()],
    pub(super) honest_named: Share,
}

impl AddAssign for Totals {
    fn add_assign(&mut self, other: Self) {
        self.completed += other.completed;
        self.minutes += other.minutes;
        self.cost += other.cost;
        self.healthy_demoted += other.healthy_demoted;
        self.diverted += other.diverted;
        self.honest_named += other.honest_named;
        for index in 0..FAULTS.len() {
            self.completed_by_fault[index] += other.completed_by_fault[index];
            self.fakers_named[index] += other.fakers_named[index];
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct VendorRoute {
    vendor: u32,
    route: u32,
}

/// The first attempts of one vendor to one country.
struct CountryCalls {
    country: u32,
    fault: Option<Fault>,
}

struct Run<'m> {
    market: &'m Market,
    router: Router,
    view: View,
    quality: CarrierRuntimeState,
    totals: Totals,
    /// The results that have not happened yet, by their time and attempt.
    due: BTreeMap<(u32, u64), AttemptObservation>,
    routes_by_prefix: BTreeMap<Prefix, u32>,
    used: BTreeSet<VendorRoute>,
    faulty: BTreeSet<VendorRoute>,
    demoted: BTreeSet<VendorRoute>,
    /// One for each vendor.
    claims: Vec<ShortCallComparison>,
    claimable: BTreeMap<(u32, Prefix), CountryCalls>,
}

fn vendor_of(trunk: &str) -> u32 {
    trunk[1..].parse().unwrap()
}

pub(super) fn run(market: &Market, router: Router, calls: &[Call]) -> Totals {
    let mut run = Run {
        market,
        router,
        view: market.view(router == Router::Health),
        quality: CarrierRuntimeState::default(),
        totals: Totals::default(),
        due: BTreeMap::new(),
        routes_by_prefix: BTreeMap::new(),
        used: BTreeSet::new(),
        faulty: BTreeSet::new(),
        demoted: BTreeSet::new(),
        claims: (0..market.vendors).map(|_| ShortCallComparison::default()).collect(),
        claimable: BTreeMap::new(),
    };
    let restart_ms = market.minutes * MINUTE_MS / 2;
    let (before_save, rest) = calls.split_at(calls.partition_point(|it| it.at_ms < restart_ms - SAVED_HEALTH_AGE_MS));
    let (before_restart, after_restart) = rest.split_at(rest.partition_point(|call| call.at_ms < restart_ms));
    run.place_all(before_save);
    let saved = run.quality.health.save();
    run.place_all(before_restart);
    run.quality = CarrierRuntimeState::default();
    assert!(run.quality.health.restore(&saved));
    run.due.clear();
    run.place_all(after_restart);
    run.finish(calls)
}

impl Run<'_> {
    fn place_all(&mut self, calls: &[Call]) {
        for call in calls {
            self.report_results_until(call.at_ms);
            self.place(*call);
        }
    }

    fn report_results_until(&mut self, now_ms: u32) {
        while let Some(next) = self.due.first_entry().filter(|next| next.key().0 <= now_ms) {
            let ((at_ms, _), observation) = next.remove_entry();
            for demotion in self.quality.health.observe(Wall(at_ms.into()), &observation) {
                let route = self.routes_by_prefix[&demotion.prefix];
                self.demoted.insert(VendorRoute { vendor: vendor_of(&demotion.trunk), route });
            }
        }
    }

    fn place(&mut self, call: Call) {
        let market = self.market;
        let rate_prefix = prefix(call.country, call.operator);
        let called = format!("+{rate_prefix}1234567");
        let origin = CallOrigin::Trunk(self.view.trunk(&format!("c{}", call.customer)).unwrap());
        let customer = origin.customer();
        let seed = mix(mix(market.seed) ^ u64::from(call.id));
        let at = Wall(call.at_ms.into());
        let query =
            Query { origin, called: &called, caller: "", at, seed, explain: false, quality: Some(&self.quality) };
        let plan = self.view.plan(&query).unwrap();
        self.routes_by_prefix.insert(Prefix::leading(&rate_prefix), market.route(call));

        let cheapest = market.cheapest_vendor(call);
        let cheapest_fault = market.fault(cheapest, call);
        let mut attempts = 0;
        for attempt in &plan.attempts {
            let trunk = &attempt.target.trunk().unwrap().name;
            let vendor = vendor_of(trunk);
            let fault = market.fault(vendor, call);
            if self.router == Router::Perfect && fault.is_some() {
                continue;
            }
            attempts += 1;
            let response = market.respond(call, vendor, fault);
            if self.router == Router::Health {
                let observation = AttemptObservation {
                    id: u64::from(call.id) << 8 | u64::from(vendor),
                    trunk: trunk.clone(),
                    destination: destination(Prefix::EMPTY, &called),
                    number: Prefix::leading(&called),
                    customer,
                    choice: attempt.route_choice.clone(),
                    outcome: AttemptOutcome::Completed { is_answered: false, pdd_ms: None },
                };
                if attempts == 1 {
                    self.note_first_attempt(call, &observation, &response, fault.map(|fault| fault.kind));
                }
                if attempts == 1 && cheapest_fault.is_none() {
                    self.totals.diverted.count(vendor != cheapest);
                }
                self.schedule_results(call, observation, &response);
            }
            if let Response::Answer { times, is_conversation } = response {
                let minutes = f64::from(times.talk_ms) / f64::from(MINUTE_MS);
                self.totals.cost += minutes * market.price(vendor, call);
                self.totals.completed += f64::from(is_conversation);
                self.totals.minutes += f64::from(is_conversation) * minutes;
                if let Some(fault) = cheapest_fault {
                    self.totals.completed_by_fault[fault.kind.index()] += f64::from(is_conversation);
                }
            }
            if !matches!(response, Response::Unavailable) || attempts == MAX_ATTEMPTS {
                break;
            }
        }
    }

    fn schedule_results(&mut self, call: Call, mut observation: AttemptObservation, response: &Response) {
        let after_ms = match response {
            Response::Unavailable => 500,
            Response::Failure { after_ms } => *after_ms,
            Response::Answer { times, .. } => {
                let ended = AttemptObservation { outcome: AttemptOutcome::Ended(*times), ..observation.clone() };
                self.due.insert((call.at_ms + times.answer_ms + times.talk_ms, observation.id), ended);
                observation.outcome = AttemptOutcome::Completed { is_answered: true, pdd_ms: None };
                times.answer_ms
            }
        };
        self.due.insert((call.at_ms + after_ms, observation.id), observation);
    }

    fn note_first_attempt(
        &mut self,
        call: Call,
        attempt: &AttemptObservation,
        response: &Response,
        fault: Option<Fault>,
    ) {
        let vendor = vendor_of(&attempt.trunk);
        let route = VendorRoute { vendor, route: self.market.route(call) };
        self.used.insert(route);
        let country = CountryCalls { country: call.country, fault: None };
        let country = self.claimable.entry((vendor, attempt.destination)).or_insert(country);
        if fault.is_some() {
            self.faulty.insert(route);
            country.fault = fault;
        }
        let answer = if let Response::Answer { times, .. } = response { Some(*times) } else { None };
        for (claimed_vendor, claim) in (0..).zip(&mut self.claims) {
            claim.add(attempt.destination, attempt.customer, claimed_vendor == vendor, answer);
        }
    }

    fn finish(mut self, calls: &[Call]) -> Totals {
        for route in self.used.difference(&self.faulty) {
            self.totals.healthy_demoted.count(self.demoted.contains(route));
        }
        // A claim for a recurring fault would name its operator and its hours.
        if self.market.faults == FaultPlan::Recurring {
            return self.totals;
        }
        let mut calls_by_country = vec![0; self.market.countries as usize];
        for call in calls {
            calls_by_country[call.country as usize] += 1;
        }
        let excesses: Vec<_> = self.claims.iter().map(ShortCallComparison::find_excesses).collect();
        for ((vendor, destination), own) in &self.claimable {
            if calls_by_country[own.country as usize] < MIN_CALLS_FOR_CLAIM {
                continue;
            }
            let is_named = excesses[*vendor as usize].iter().any(|excess| excess.destination == *destination);
            match own.fault {
                Some(fault) if fault.fakes_answers() => self.totals.fakers_named[fault.index()].count(is_named),
                // A vendor also charges for calls without audio, so it is neither.
                Some(Fault::DeadAir) => {}
                Some(_) | None => self.totals.honest_named.count(is_named),
            }
        }
        self.totals
    }
}
