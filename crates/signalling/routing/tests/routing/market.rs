//! A seeded A–Z market in virtual time. The same calls go through the real planner with and without route health, and
//! through a router that knows every fault. `docs/routing/wholesale.md` describes the market.
#![allow(clippy::unwrap_used, clippy::print_stdout, reason = "a test that reports its figures")]

use crate::view_of;
use primitives::clock::Wall;
use primitives::splitmix::mix;
use routing::health::{AttemptObservation, AttemptOutcome, CallTimes, CustomerId, HealthVerdict};
use routing::{CallOrigin, CarrierRuntimeState, Query, View};
use schema::{Name, Prefix};
use std::collections::{BTreeMap, BTreeSet};

const VENDORS: u32 = 20;
const CUSTOMERS: u32 = 12;
/// The first customers are diallers: few of their numbers exist, and their calls are short.
const DIALLERS: u32 = 2;
const MAX_ATTEMPTS: usize = 4;
const MINUTE_MS: u32 = 60_000;
/// In each period, a route may have one fault of 30 to 120 minutes.
const PERIOD_MS: u32 = 240 * MINUTE_MS;
const FAULT_PROBABILITY: f64 = 0.4;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Fault {
    /// 503, after which any router fails over.
    Congestion,
    /// 404 or endless ringing, for every call or for 80 % of them.
    Outage,
    PartialOutage,
    /// An answer without ringing, or after a fixed time.
    InstantAnswer,
    TimedAnswer,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Router {
    Perfect,
    Lcr,
    Health,
}

#[derive(Clone, Copy)]
struct Call {
    id: u32,
    at_ms: u32,
    customer: u32,
    destination: u32,
}

#[derive(Default)]
struct Totals {
    completed: f64,
    minutes: f64,
    cost: f64,
    healthy_routes: f64,
    wrongly_demoted: f64,
}

struct Market {
    seed: u64,
    destinations: u32,
    calls: u32,
    minutes: u32,
}

fn prefix(destination: u32) -> String {
    format!("44{}", 2000 + destination)
}

fn index(trunk: &str) -> u32 {
    trunk[1..].parse().unwrap()
}

impl Market {
    /// A value below `limit` that depends only on the seed, `what` and `key`.
    fn below(&self, what: &str, key: [u32; 3], limit: u32) -> u32 {
        let hash =
            key.iter().fold(mix(self.seed) ^ CustomerId::new(what, "").0, |hash, part| mix(hash ^ u64::from(*part)));
        u32::try_from(hash % u64::from(limit)).unwrap()
    }

    fn uniform(&self, what: &str, key: [u32; 3]) -> f64 {
        f64::from(self.below(what, key, 1 << 30)) / f64::from(1 << 30)
    }

    /// Per minute. The vendors of a destination differ by up to 60 %.
    fn price(&self, vendor: u32, destination: u32) -> f64 {
        (0.01 + 0.2 * self.uniform("base", [destination, 0, 0]))
            * (1.0 + 0.6 * self.uniform("price", [destination, vendor, 0]))
    }

    fn fault(&self, vendor: u32, destination: u32, at_ms: u32) -> Option<Fault> {
        let time = at_ms + self.below("phase", [vendor, destination, 0], PERIOD_MS);
        let key = [vendor, destination, time / PERIOD_MS];
        let is_on = self.uniform("fault", key) < FAULT_PROBABILITY
            && time % PERIOD_MS < (30 + self.below("length", key, 90)) * MINUTE_MS;
        let kinds = [Fault::Congestion, Fault::Outage, Fault::PartialOutage, Fault::InstantAnswer, Fault::TimedAnswer];
        is_on.then(|| kinds[self.below("kind", key, 5) as usize])
    }

    /// The destinations are called according to Zipf's law.
    fn calls(&self) -> Vec<Call> {
        let sums = Vec::from_iter((1..=self.destinations).scan(0.0, |sum, rank| {
            *sum += 1.0 / f64::from(rank);
            Some(*sum)
        }));
        let call = |id| {
            let point = self.uniform("to", [id, 0, 0]) * sums[sums.len() - 1];
            let destination = u32::try_from(sums.partition_point(|sum| *sum < point)).unwrap();
            let at_ms = id * (self.minutes * MINUTE_MS / self.calls);
            // A campaign makes most of a destination's calls for half an hour.
            let is_campaign = self.below("campaign", [destination, at_ms / (30 * MINUTE_MS), 0], 8) == 0 && id % 5 != 0;
            Call {
                id,
                at_ms,
                customer: self.below("from", [id, 0, 0], if is_campaign { DIALLERS } else { CUSTOMERS }),
                destination,
            }
        };
        (0..self.calls).map(call).collect()
    }

    /// What the callee does if the call reaches it. One answer in twenty is a mailbox, which does not ring.
    fn callee(&self, call: Call) -> Option<CallTimes> {
        let (key, is_dialler) = ([call.id, 0, 0], call.customer < DIALLERS);
        let asr = (0.25 + 0.4 * self.uniform("asr", [call.destination, 0, 0])) * if is_dialler { 0.2 } else { 1.0 };
        let ringing_ms = if self.below("mailbox", key, 20) == 0 { 0 } else { 1_000 + self.below("ring", key, 15_000) };
        let talk_ms = 1_000
            + self.below("talk", key, if is_dialler || self.below("brief", key, 4) == 0 { 20_000 } else { 400_000 });
        (self.uniform("answer", key) < asr).then_some(CallTimes {
            answer_ms: 2_000 + self.below("pdd", key, 3_000) + ringing_ms,
            ringing_ms,
            talk_ms,
        })
    }

    /// The vendor's answer, and whether it is the callee's. Even a healthy vendor loses up to 5 % of the calls.
    fn answer(&self, call: Call, vendor: u32, fault: Option<Fault>) -> Option<(CallTimes, bool)> {
        let key = [call.id, vendor, 0];
        let fake = |ringing_ms| CallTimes {
            answer_ms: 800 + ringing_ms + self.below("jitter", key, 120),
            ringing_ms,
            talk_ms: 2_000 + self.below("gives up", key, 15_000),
        };
        let loss = match fault {
            Some(Fault::InstantAnswer) => return Some((fake(0), false)),
            Some(Fault::TimedAnswer) => return Some((fake(6_000), false)),
            Some(Fault::Congestion | Fault::Outage) => 1.0,
            Some(Fault::PartialOutage) => 0.8,
            None => 0.05 * self.uniform("loss", [vendor, call.destination, 0]),
        };
        self.callee(call).filter(|_| self.uniform("lost", key) >= loss).map(|times| (times, true))
    }

    fn view(&self, health: bool) -> View {
        let list = |count: u32, item: &dyn Fn(u32) -> String| Vec::from_iter((0..count).map(item)).join(",\n");
        let rates = |vendor| {
            list(self.destinations, &|to| {
                format!("{{ prefix = '{}', rate = '{:.6}' }}", prefix(to), self.price(vendor, to))
            })
        };
        let decks = list(VENDORS, &|at| format!("{{ name = 'v{at}', currency = 'USD', rate = [{}] }}", rates(at)));
        let vendors = list(VENDORS, &|at| {
            format!("{{ name = 'v{at}', egress = {{ gateways = ['192.0.2.1{at}'], buy_deck = 'v{at}' }} }}")
        });
        let customers = list(CUSTOMERS, &|at| {
            format!("{{ name = 'c{at}', ingress = {{ from = ['198.51.100.1{at}'], plan = 'all' }} }}")
        });
        let names = list(VENDORS, &|at| format!("'v{at}'"));
        let routes = list(self.destinations, &|to| format!("{{ prefix = '{}', trunks = [{names}] }}", prefix(to)));
        view_of(&format!(
            "deck = [{decks}]\ntrunk = [{vendors}, {customers}]\n[[plan]]\nname = 'all'\norder = 'cost'\nhealth = {health}\nroute = [{routes}]"
        ))
    }

    fn run(&self, router: Router, calls: &[Call]) -> Totals {
        let (view, quality) = (self.view(router == Router::Health), CarrierRuntimeState::default());
        let (mut totals, mut due, mut fixed_plans) = (Totals::default(), BTreeMap::new(), BTreeMap::new());
        let (mut used, mut faulty, mut demoted) = (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
        for call in calls.iter().copied() {
            while let Some(next) =
                due.first_entry().filter(|next| matches!(next.key(), (at, _, _) if *at <= call.at_ms))
            {
                let ((at_ms, _, vendor), (destination, observation)): ((u32, u32, u32), _) = next.remove_entry();
                if let Some(HealthVerdict::Demoted(..)) = quality.health.observe(Wall(at_ms.into()), &observation) {
                    demoted.insert((vendor, destination));
                }
            }
            let origin = CallOrigin::Trunk(view.trunk(&format!("c{}", call.customer)).unwrap());
            let (called, at) = (&format!("+{}123456", prefix(call.destination)), Wall(call.at_ms.into()));
            if router == Router::Health {
                fixed_plans.clear();
            }
            let trunks: &Vec<Name> = fixed_plans.entry(call.destination).or_insert_with(|| {
                let query = Query {
                    origin,
                    called,
                    caller: "",
                    at,
                    seed: mix(self.seed ^ u64::from(call.id)),
                    explain: false,
                    quality: Some(&quality),
                };
                view.plan(&query).unwrap().attempts.iter().map(|it| it.target.trunk().unwrap().name.clone()).collect()
            });
            let routes = trunks.iter().map(|trunk| (trunk, self.fault(index(trunk), call.destination, call.at_ms)));
            for (trunk, fault) in
                routes.filter(|(_, fault)| router != Router::Perfect || fault.is_none()).take(MAX_ATTEMPTS)
            {
                let (vendor, answer) = (index(trunk), self.answer(call, index(trunk), fault));
                if fault.is_some() { &mut faulty } else { &mut used }.insert((vendor, call.destination));
                let delay_ms = answer.map_or_else(
                    || 1_000 + self.below("fails", [call.id, vendor, 0], 30_000),
                    |(times, _)| times.answer_ms,
                );
                let ended = answer.map(|(times, _)| (delay_ms + times.talk_ms, AttemptOutcome::Ended(times)));
                let outcomes = [(delay_ms, AttemptOutcome::Completed { is_answered: answer.is_some(), pdd_ms: None })]
                    .into_iter()
                    .chain(ended);
                for (delay_ms, outcome) in outcomes.filter(|_| router == Router::Health) {
                    let (destination, number) = (Prefix::leading(&prefix(call.destination)), Prefix::leading(called));
                    let observation = AttemptObservation {
                        trunk: trunk.clone(),
                        destination,
                        number,
                        customer: origin.customer(),
                        outcome,
                    };
                    due.insert((call.at_ms + delay_ms, call.id, vendor), (call.destination, observation));
                }
                if let Some((times, is_real)) = answer {
                    let minutes = f64::from(times.talk_ms) / f64::from(MINUTE_MS);
                    totals.cost += minutes * self.price(vendor, call.destination);
                    totals.completed += f64::from(is_real);
                    totals.minutes += f64::from(is_real) * minutes;
                }
                if fault != Some(Fault::Congestion) {
                    break;
                }
            }
        }
        let [healthy_routes, wrongly_demoted] =
            [used, demoted].map(|routes| routes.difference(&faulty).fold(0.0, |count, _| count + 1.0));
        Totals { healthy_routes, wrongly_demoted, ..totals }
    }

    /// Prints the figures, and returns whether they meet the targets.
    fn meets_targets(&self) -> bool {
        let calls = self.calls();
        let [perfect, lcr, health] =
            [Router::Perfect, Router::Lcr, Router::Health].map(|router| self.run(router, &calls));
        let percent = |it: &Totals| {
            (
                100.0 * it.completed / perfect.completed,
                100.0 * (it.cost / it.minutes / (perfect.cost / perfect.minutes) - 1.0),
            )
        };
        let ((completed, cost), (lcr_completed, lcr_cost)) = (percent(&health), percent(&lcr));
        let Totals { healthy_routes, wrongly_demoted, .. } = health;
        println!(
            "seed {}: health completes {completed:.1} % at {cost:+.1} % cost, LCR {lcr_completed:.1} % at {lcr_cost:+.1} %; \
             {wrongly_demoted} of {healthy_routes} healthy routes demoted",
            self.seed
        );
        completed >= 97.0 && cost <= 3.0 && wrongly_demoted < healthy_routes / 100.0 && lcr_completed < 97.0
    }
}

#[test]
fn small_market_completes_nearly_as_many_calls_as_a_router_that_knows_every_fault() {
    assert!(Market { seed: 1, destinations: 20, calls: 30_000, minutes: 240 }.meets_targets());
}

#[test]
#[ignore = "takes a minute per seed in an optimised build"]
fn full_market() {
    let seeds = std::env::var("SEEDS").unwrap_or_else(|_| "101 102 103".to_owned());
    let market =
        |seed: &str| Market { seed: seed.parse().unwrap(), destinations: 1_000, calls: 1_440_000, minutes: 480 };
    assert_eq!(Vec::from_iter(seeds.split(' ').filter(|seed| !market(seed).meets_targets())), [""; 0]);
}
