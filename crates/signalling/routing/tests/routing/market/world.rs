//! The vendors, customers and callees of the market. Everything follows from the seed.

use crate::view_of;
use primitives::splitmix::mix;
use routing::View;
use routing::health::CallTimes;
use schema::Country;
use std::collections::BTreeSet;
use std::sync::LazyLock;

const CUSTOMERS: u32 = 12;
/// This customer places 40 % of the calls. Few of its numbers answer, and most of its calls are short.
const DIALLER: u32 = 0;
pub(super) const MINUTE_MS: u32 = 60_000;
/// In each period, a route may have one recurring fault of 30 to 120 minutes.
const PERIOD_MS: u32 = 240 * MINUTE_MS;
const RECURRING_FAULT_PROBABILITY: f64 = 0.4;
const COUNTRIES_WITH_LASTING_FAULT: u32 = 14;
/// The time in which a decay reaches its worst.
const DECAY_MS: u32 = 30 * MINUTE_MS;

static COUNTRY_CODES: LazyLock<Vec<&str>> = LazyLock::new(|| {
    let codes = Country::all().map(Country::code).filter(|code| code.len() == 3 && !code.starts_with('1'));
    BTreeSet::from_iter(codes).into_iter().collect()
});

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Fault {
    /// 503, after which any router fails over.
    Congestion,
    /// 404 for every call.
    Outage,
    /// The same for one operator of the country.
    OperatorOutage,
    /// The same for 80 % of the calls.
    PartialOutage,
    /// The same for a share that grows to 90 %.
    SlowDecay,
    /// The callee answers, but there is no audio.
    DeadAir,
    /// The vendor plays ringback until the caller gives up.
    FakeRinging,
    /// It answers this percentage of the calls itself, behind ringback and after a random delay.
    Fakes(u32),
    /// It answers every call with a recording that holds callers for 20 to 40 s.
    Recording,
}

pub(super) const FAULTS: [Fault; 11] = [
    Fault::Congestion,
    Fault::Outage,
    Fault::OperatorOutage,
    Fault::PartialOutage,
    Fault::SlowDecay,
    Fault::DeadAir,
    Fault::FakeRinging,
    Fault::Fakes(15),
    Fault::Fakes(50),
    Fault::Fakes(100),
    Fault::Recording,
];

impl Fault {
    pub(super) fn index(self) -> usize {
        FAULTS.iter().position(|fault| *fault == self).unwrap()
    }

    pub(super) const fn fakes_answers(self) -> bool {
        matches!(self, Self::Fakes(_) | Self::Recording)
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum FaultPlan {
    /// The cheapest vendor of some countries has a fault from the start, or from the first quarter on.
    Lasting,
    /// Each vendor has faults for each operator by itself, one eighth of the time.
    Recurring,
}

#[derive(Clone, Copy)]
pub(super) struct ActiveFault {
    pub(super) kind: Fault,
    age_ms: u32,
}

#[derive(Clone, Copy)]
pub(super) struct Call {
    pub(super) id: u32,
    pub(super) at_ms: u32,
    pub(super) customer: u32,
    pub(super) country: u32,
    pub(super) operator: u32,
}

/// What a vendor does with an attempt.
pub(super) enum Response {
    /// After this one, the next vendor is tried.
    Unavailable,
    Failure {
        after_ms: u32,
    },
    Answer {
        times: CallTimes,
        is_conversation: bool,
    },
}

pub(super) struct Market {
    pub(super) seed: u64,
    pub(super) vendors: u32,
    pub(super) countries: u32,
    /// Per country.
    pub(super) operators: u32,
    pub(super) calls: u32,
    pub(super) minutes: u32,
    pub(super) faults: FaultPlan,
}

pub(super) fn prefix(country: u32, operator: u32) -> String {
    format!("{}{}", COUNTRY_CODES[country as usize], 20 + operator)
}

/// The running sums of the weights of Zipf's law.
fn zipf_sums(count: u32) -> Vec<f64> {
    let mut sum = 0.0;
    let add = |rank| {
        sum += 1.0 / f64::from(rank);
        sum
    };
    (1..=count).map(add).collect()
}

fn choose_rank(sums: &[f64], uniform: f64) -> u32 {
    let point = uniform * sums[sums.len() - 1];
    u32::try_from(sums.partition_point(|sum| *sum < point)).unwrap()
}

impl Market {
    /// A value below `limit` that depends only on the seed, `what` and `key`.
    fn below(&self, what: &str, key: [u32; 3], limit: u32) -> u32 {
        let name = what.bytes().fold(0_u64, |hash, byte| hash.wrapping_mul(31).wrapping_add(byte.into()));
        let hash = key.iter().fold(mix(mix(self.seed) ^ name), |hash, part| mix(hash ^ u64::from(*part)));
        u32::try_from(hash % u64::from(limit)).unwrap()
    }

    fn uniform(&self, what: &str, key: [u32; 3]) -> f64 {
        f64::from(self.below(what, key, 1 << 30)) / f64::from(1 << 30)
    }

    /// What a vendor's prices and faults depend on.
    pub(super) const fn route(&self, call: Call) -> u32 {
        match self.faults {
            FaultPlan::Lasting => call.country,
            FaultPlan::Recurring => call.country * self.operators + call.operator,
        }
    }

    /// The vendors of a route differ by up to 60 %.
    fn markup(&self, vendor: u32, route: u32) -> f64 {
        1.0 + 0.6 * self.uniform("price", [route, vendor, 0])
    }

    /// Per minute.
    pub(super) fn price(&self, vendor: u32, call: Call) -> f64 {
        (0.01 + 0.2 * self.uniform("base", [call.country, call.operator, 0])) * self.markup(vendor, self.route(call))
    }

    pub(super) fn cheapest_vendor(&self, call: Call) -> u32 {
        let route = self.route(call);
        (0..self.vendors).min_by(|a, b| self.markup(*a, route).total_cmp(&self.markup(*b, route))).unwrap()
    }

    pub(super) fn fault(&self, vendor: u32, call: Call) -> Option<ActiveFault> {
        match self.faults {
            FaultPlan::Lasting => self.lasting_fault(vendor, call),
            FaultPlan::Recurring => self.recurring_fault(vendor, call),
        }
    }

    fn lasting_fault(&self, vendor: u32, call: Call) -> Option<ActiveFault> {
        // The factor has no divisor in common with the number of countries, so this shuffles them.
        let position = (call.country * 17 + self.below("first faulty", [0; 3], self.countries)) % self.countries;
        if position >= COUNTRIES_WITH_LASTING_FAULT || vendor != self.cheapest_vendor(call) {
            return None;
        }
        let kind = FAULTS[(position + self.below("first kind", [0; 3], 1_000)) as usize % FAULTS.len()];
        let key = [call.country, 0, 0];
        if kind == Fault::OperatorOutage && call.operator != self.below("operator", key, self.operators) {
            return None;
        }
        let is_from_start = self.below("from the start", key, 3) == 0;
        let began_ms = if is_from_start { 0 } else { self.below("onset", key, self.minutes * MINUTE_MS / 4) };
        Some(ActiveFault { kind, age_ms: call.at_ms.checked_sub(began_ms)? })
    }

    fn recurring_fault(&self, vendor: u32, call: Call) -> Option<ActiveFault> {
        let route = self.route(call);
        let time = call.at_ms + self.below("phase", [vendor, route, 0], PERIOD_MS);
        let key = [vendor, route, time / PERIOD_MS];
        let age_ms = time % PERIOD_MS;
        if self.uniform("fault", key) >= RECURRING_FAULT_PROBABILITY
            || age_ms >= (30 + self.below("length", key, 90)) * MINUTE_MS
        {
            return None;
        }
        Some(ActiveFault { kind: FAULTS[self.below("kind", key, 1 << 20) as usize % FAULTS.len()], age_ms })
    }

    /// Countries and their operators are called according to Zipf's law.
    pub(super) fn calls(&self) -> Vec<Call> {
        let countries = zipf_sums(self.countries);
        let operators = zipf_sums(self.operators);
        let call = |id| {
            let key = [id, 0, 0];
            let country = choose_rank(&countries, self.uniform("country", key));
            let at_ms = id * (self.minutes * MINUTE_MS / self.calls);
            // A campaign makes most of a country's calls for ten minutes.
            let has_campaign = self.below("campaign", [country, at_ms / (10 * MINUTE_MS), 0], 5) == 0;
            let is_dialled = self.uniform("dialler", key) < if has_campaign { 0.8 } else { 0.3 };
            let customer = if is_dialled { DIALLER } else { 1 + self.below("customer", key, CUSTOMERS - 1) };
            Call { id, at_ms, customer, country, operator: choose_rank(&operators, self.uniform("operator", key)) }
        };
        (0..self.calls).map(call).collect()
    }

    /// What the callee does if the call reaches it. The ASR is 15 to 70 %, and up to 30 % of the answers are mailboxes.
    fn callee(&self, call: Call) -> Option<CallTimes> {
        let key = [call.id, 0, 0];
        let is_dialled = call.customer == DIALLER;
        let usual_asr = 0.15 + 0.55 * self.uniform("asr", [call.country, 0, 0]);
        let of_operator = 0.85 + 0.3 * self.uniform("operator's asr", [call.country, call.operator, 0]);
        // The dialler's lists differ by country.
        let of_customer = if is_dialled { 0.2 + 0.4 * self.uniform("list", [call.country, 0, 0]) } else { 1.0 };
        if self.uniform("answer", key) >= usual_asr * of_operator * of_customer {
            return None;
        }
        let is_mailbox = self.uniform("mailbox", key) < 0.3 * self.uniform("mailboxes", [call.country, 0, 0]);
        let ringing_ms = if is_mailbox { 0 } else { 1_000 + self.below("ring", key, 15_000) };
        let longest_ms = if is_mailbox {
            12_000
        } else if self.below("brief", key, 10) < if is_dialled { 8 } else { 2 } {
            25_000
        } else {
            400_000
        };
        let answer_ms = 2_000 + self.below("pdd", key, 3_000) + ringing_ms;
        Some(CallTimes { answer_ms, ringing_ms, talk_ms: 1_000 + self.below("talk", key, longest_ms) })
    }

    pub(super) fn respond(&self, call: Call, vendor: u32, fault: Option<ActiveFault>) -> Response {
        let key = [call.id, vendor, 0];
        let fake = |talk_ms| {
            let ringing_ms = 1_000 + self.below("fake ring", key, 12_000);
            Response::Answer {
                times: CallTimes { answer_ms: 500 + ringing_ms, ringing_ms, talk_ms },
                is_conversation: false,
            }
        };
        let gives_up_ms = 2_000 + self.below("gives up", key, 15_000);
        let loss = match fault.map(|fault| (fault.kind, fault.age_ms)) {
            Some((Fault::Congestion, _)) => return Response::Unavailable,
            Some((Fault::FakeRinging, _)) => return Response::Failure { after_ms: 20_000 + 2 * gives_up_ms },
            Some((Fault::Recording, _)) => return fake(20_000 + self.below("listens", key, 20_000)),
            Some((Fault::Fakes(percent), _)) if self.below("fakes", key, 100) < percent => return fake(gives_up_ms),
            Some((Fault::Outage | Fault::OperatorOutage, _)) => 1.0,
            Some((Fault::PartialOutage, _)) => 0.8,
            Some((Fault::SlowDecay, age_ms)) => 0.9 * f64::from(age_ms.min(DECAY_MS)) / f64::from(DECAY_MS),
            // Even a healthy vendor loses some calls.
            Some((Fault::Fakes(_) | Fault::DeadAir, _)) | None => {
                0.05 * self.uniform("loss", [vendor, self.route(call), 0])
            }
        };
        if self.uniform("lost", key) < loss {
            return Response::Failure { after_ms: 1_000 };
        }
        if self.below("switched off", [call.id, 0, 0], 10) == 0 {
            return Response::Unavailable;
        }
        match self.callee(call) {
            Some(times) if fault.is_some_and(|fault| fault.kind == Fault::DeadAir) => {
                Response::Answer { times: CallTimes { talk_ms: gives_up_ms, ..times }, is_conversation: false }
            }
            Some(times) => Response::Answer { times, is_conversation: true },
            None => Response::Failure { after_ms: 1_000 + self.below("fails", key, 30_000) },
        }
    }

    /// One route for all numbers, and decks that name each operator.
    pub(super) fn view(&self, health: bool) -> View {
        let list = |count: u32, item: &dyn Fn(u32) -> String| Vec::from_iter((0..count).map(item)).join(",\n");
        let rates = |vendor| {
            list(self.countries * self.operators, &|index| {
                let (country, operator) = (index / self.operators, index % self.operators);
                let price = self.price(vendor, Call { id: 0, at_ms: 0, customer: 0, country, operator });
                let prefix = prefix(country, operator);
                format!("{{ prefix = '{prefix}', rate = '{price:.6}', destination = 'Operator {prefix}' }}")
            })
        };
        let decks = list(self.vendors, &|at| format!("{{ name = 'v{at}', currency = 'USD', rate = [{}] }}", rates(at)));
        let vendors = list(self.vendors, &|at| {
            format!("{{ name = 'v{at}', egress = {{ gateways = ['192.0.2.1{at}'], buy_deck = 'v{at}' }} }}")
        });
        let customers = list(CUSTOMERS, &|at| {
            format!("{{ name = 'c{at}', ingress = {{ from = ['198.51.100.1{at}'], plan = 'all' }} }}")
        });
        let names = list(self.vendors, &|at| format!("'v{at}'"));
        view_of(&format!(
            "deck = [{decks}]\ntrunk = [{vendors}, {customers}]\n[[plan]]\nname = 'all'\norder = 'cost'\n\
             health = {health}\nroute = [{{ prefix = '', trunks = [{names}] }}]"
        ))
    }
}
