//! A seeded A–Z market in virtual time. The same calls go through the real planner with and without route health, and
//! through a router that knows every fault. `docs/internals/route-health.md` describes the market.
#![allow(clippy::unwrap_used, clippy::print_stdout, reason = "a test that reports its figures")]

mod run;
mod world;

use run::{Router, Totals};
use std::ops::AddAssign;
use world::{FAULTS, FaultPlan, Market};

const MIN_RECOVERED_PERCENT: f64 = 75.0;
const MAX_EXTRA_COST_PERCENT: f64 = 3.0;
/// Healthy vendors lose up to 5 % of the calls, so two routers that both avoid a fault still differ.
const NOISE_PERCENT: f64 = 1.0;

/// The results of the three routers for the same calls.
#[derive(Default)]
struct Comparison {
    perfect: Totals,
    lcr: Totals,
    health: Totals,
}

impl AddAssign for Comparison {
    fn add_assign(&mut self, other: Self) {
        self.perfect += other.perfect;
        self.lcr += other.lcr;
        self.health += other.health;
    }
}

impl Comparison {
    fn of(market: &Market) -> Self {
        let calls = market.calls();
        let run = |router| run::run(market, router, &calls);
        let comparison = Self { perfect: run(Router::Perfect), lcr: run(Router::Lcr), health: run(Router::Health) };
        println!("seed {}: {}", market.seed, comparison.summary());
        comparison
    }

    fn recovered_percent(&self) -> f64 {
        100.0 * (self.health.completed - self.lcr.completed) / (self.perfect.completed - self.lcr.completed)
    }

    fn extra_cost_percent(&self, router: &Totals) -> f64 {
        100.0 * (router.cost / router.minutes / (self.perfect.cost / self.perfect.minutes) - 1.0)
    }

    fn summary(&self) -> String {
        format!(
            "health completes {:.1} % at {:+.1} % cost, LCR {:.1} % at {:+.1} %; {:.1} % recovered; {} of {} healthy routes \
             demoted; {:.1} % of the calls avoid a healthy vendor",
            100.0 * self.health.completed / self.perfect.completed,
            self.extra_cost_percent(&self.health),
            100.0 * self.lcr.completed / self.perfect.completed,
            self.extra_cost_percent(&self.lcr),
            self.recovered_percent(),
            self.health.healthy_demoted.hits,
            self.health.healthy_demoted.cases,
            self.health.diverted.percent(),
        )
    }

    /// Prints the figures of each fault, and then checks all.
    fn assert_targets(&self) {
        println!("all seeds: {}", self.summary());
        let mut worse_than_lcr = Vec::new();
        for (index, fault) in FAULTS.iter().enumerate() {
            let perfect = self.perfect.completed_by_fault[index].max(1.0);
            let lcr = 100.0 * self.lcr.completed_by_fault[index] / perfect;
            let health = 100.0 * self.health.completed_by_fault[index] / perfect;
            let named = self.health.fakers_named[index];
            println!(
                "  {fault:?}: of {perfect} calls, health completes {health:.1} %, LCR {lcr:.1} %; the claim names {} of {}",
                named.hits, named.cases
            );
            if health < lcr - NOISE_PERCENT {
                worse_than_lcr.push(fault);
            }
        }
        println!(
            "  the claim names {} of {} honest vendors",
            self.health.honest_named.hits, self.health.honest_named.cases
        );
        assert!(worse_than_lcr.is_empty(), "{worse_than_lcr:?}");
        assert!(self.recovered_percent() >= MIN_RECOVERED_PERCENT);
        assert!(self.extra_cost_percent(&self.health) <= MAX_EXTRA_COST_PERCENT);
        assert!(self.health.healthy_demoted.percent() < 1.0);
    }

    fn assert_claims(&self) {
        let mut fakers = run::Share::default();
        for named in self.health.fakers_named {
            fakers += named;
        }
        assert!(fakers.percent() >= 90.0, "{fakers:?}");
        assert!(self.health.honest_named.percent() < 1.0, "{:?}", self.health.honest_named);
    }
}

fn compare(default_seeds: impl Iterator<Item = u64>, market: impl Fn(u64) -> Market) -> Comparison {
    let seeds: Vec<u64> = match std::env::var("SEEDS") {
        Ok(seeds) => seeds.split_whitespace().map(|seed| seed.parse().unwrap()).collect(),
        Err(_) => default_seeds.collect(),
    };
    let mut all = Comparison::default();
    for seed in seeds {
        all += Comparison::of(&market(seed));
    }
    all
}

/// 8 CPS for 40 minutes.
fn small_market(seed: u64) -> Market {
    Market { seed, vendors: 6, countries: 40, operators: 4, calls: 19_200, minutes: 40, faults: FaultPlan::Lasting }
}

#[test]
fn small_market_recovers_most_calls_that_lcr_loses() {
    compare(1..=2, small_market).assert_targets();
}

#[test]
#[ignore = "takes a minute"]
fn small_market_on_many_seeds() {
    let all = compare(101..=140, small_market);
    all.assert_targets();
    all.assert_claims();
}

#[test]
#[ignore = "takes a minute per seed in an optimised build"]
fn full_market() {
    let faults = FaultPlan::Recurring;
    let market =
        |seed| Market { seed, vendors: 20, countries: 100, operators: 10, calls: 1_440_000, minutes: 480, faults };
    compare(101..=103, market).assert_targets();
}
