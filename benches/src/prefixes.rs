//! A plan of a million prefixes: how long it loads, how much it weighs, and how fast a number finds its route.
//!
//! We measure the percentiles by reading the clock around each lookup, so they include the
//! clock's own cost, which is printed too.

use anyhow::{Context, Result};
use primitives::clock::Wall;
use routing::index::PrefixIndex;
use routing::{CallOrigin, Query, View};
use schema::{Egress, Gateway, Order, PlanHead, Route, RouteTrunk, Transport, Trunk};
use schema::{Prefix, Row, Tables};
use std::collections::BTreeSet;
use std::hint::black_box;
use std::time::Instant;

use crate::Options;
use crate::figure::{Figure, Limit};

/// Nanoseconds that a lookup may take at the 99th percentile.
const LOOKUP_P99_LIMIT_NS: Limit = Limit::AtMost(1000.0);
const PREFIX_COUNT: usize = 1_000_000;
const LOOKUP_COUNT: usize = 200_000;

/// A small seeded source, so that every run sees the same plan.
struct SeededRng(u64);

impl SeededRng {
    fn below(&mut self, limit: u64) -> u64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        ((u128::from(self.0) * u128::from(limit)) >> 64) as u64
    }

    fn digits(&mut self, count: u64) -> String {
        (0..count).map(|_| char::from(b'0' + self.below(10) as u8)).collect()
    }
}

/// Like a world-wide deck: most prefixes lie in a few countries, three to eleven digits long.
fn prefixes() -> Vec<Prefix> {
    let mut rng = SeededRng(7);
    let mut set = BTreeSet::new();
    while set.len() < PREFIX_COUNT {
        let country = ["1", "44", "49", "86", "91"][rng.below(5) as usize].to_owned();
        let head = if rng.below(3) == 0 { (10 + rng.below(90)).to_string() } else { country };
        let more = 1 + rng.below(9);
        set.insert((head + &rng.digits(more)).parse::<Prefix>().expect("digits"));
    }
    set.into_iter().collect()
}

fn numbers(prefixes: &[Prefix]) -> Vec<String> {
    let mut rng = SeededRng(11);
    let pick = |rng: &mut SeededRng| prefixes[rng.below(prefixes.len() as u64) as usize].to_string();
    (0..LOOKUP_COUNT)
        .map(|_| {
            let mut number = pick(&mut rng);
            number.push_str(&rng.digits(12u64.saturating_sub(number.len() as u64)));
            format!("+{number}")
        })
        .collect()
}

/// Logs percentiles of the time that `look` takes, and returns the 99th in nanoseconds.
fn percentiles(what: &str, numbers: &[String], look: &dyn Fn(&str)) -> f64 {
    let mut times: Vec<u128> = numbers
        .iter()
        .map(|number| {
            // A call has just parsed its number: it lies in the cache, unlike the plan.
            black_box(number.bytes().fold(0u8, u8::wrapping_add));
            let start = Instant::now();
            look(number);
            start.elapsed().as_nanos()
        })
        .collect();
    times.sort_unstable();
    let at = |share: f64| times[((times.len() - 1) as f64 * share) as usize];
    eprintln!("  {what}: p50 {} ns, p99 {} ns, p99.9 {} ns", at(0.5), at(0.99), at(0.999));
    at(0.99) as f64
}

fn rows(prefixes: &[Prefix]) -> Vec<Vec<u8>> {
    let trunks: Vec<std::sync::Arc<[RouteTrunk]>> = (0..20)
        .map(|at| {
            let item = |at: usize| RouteTrunk {
                percent: None,
                trunk: format!("t{at}").into(),
                priority: None,
                weight: 100,
                hairpin: false,
            };
            vec![item(at % 20), item((at + 1) % 20)].into()
        })
        .collect();
    let row = |at: usize, prefix: Prefix| {
        Row::Route(Route {
            order: None,
            policy: None,
            plan: "world".into(),
            prefix,
            trunks: trunks[at % 20].clone(),
            hours: None,
            origin: None,
        })
    };
    prefixes.iter().enumerate().map(|(at, prefix)| serde_json::to_vec(&row(at, *prefix)).expect("a row")).collect()
}

fn load(stored: &[Vec<u8>]) -> Tables {
    let mut tables = Tables::default();
    for at in 0..20 {
        let address = format!("192.0.2.{at}").into();
        let gateway = Gateway { address, transport: Transport::Udp, priority: 1, weight: 100, ping_seconds: 0 };
        let egress = Some(Egress { gateways: vec![gateway], ..Egress::default() });
        tables.put(Row::Trunk(Trunk { egress, ..Trunk::named(&format!("t{at}")) }.into()));
    }
    tables.put(Row::Plan(
        PlanHead {
            policy: None,
            name: "world".into(),
            external_id: None,
            order: Order::Priority,
            margin: None,
            margin_percent: None,
            short_call_seconds: None,
        }
        .into(),
    ));
    for bytes in stored {
        tables.put(serde_json::from_slice(bytes).expect("a row"));
    }
    tables
}

fn timed<T>(what: &str, work: impl FnOnce() -> T) -> T {
    let start = Instant::now();
    let done = work();
    eprintln!("  {what}: {} ms", start.elapsed().as_millis());
    done
}

pub(crate) fn measure(options: &Options) -> Result<Vec<Figure>> {
    let prefixes = prefixes();
    let numbers = numbers(&prefixes);
    let index = timed("build the index of 1,000,000 prefixes", || {
        PrefixIndex::build(prefixes.iter().map(|prefix| (*prefix, 1)))
    });
    eprintln!("  memory: {:.1} bytes a prefix", index.heap_bytes() as f64 / index.len() as f64);
    let stored = rows(&prefixes);
    let tables = timed("load 1,000,000 routes from stored rows", || load(&stored));
    let view = timed("build the view", || View::build(&tables, 1));
    timed("validate", || tables.validate().expect("valid"));

    let mut figures = Vec::new();
    let mut sample = |what: &str, limit: Limit, look: &dyn Fn(&str)| {
        let samples = Vec::from_iter((0..options.repeat).map(|_| percentiles(what, &numbers, look)));
        figures.push(Figure::alone(format!("{what}, p99"), "ns", &samples, limit));
    };
    sample("the clock alone", Limit::None, &|number| {
        black_box(number);
    });
    sample("longest prefix", LOOKUP_P99_LIMIT_NS, &|number| {
        black_box(index.longest(Prefix::leading(number)));
    });
    let origin = Trunk {
        ingress: Some(schema::Ingress { plan: Some("world".into()), ..Default::default() }),
        ..Trunk::named("caller")
    };
    let plan = |called: &str| {
        let query = Query {
            origin: CallOrigin::Trunk(&origin),
            called,
            caller: "+442071230000",
            at: Wall(0),
            seed: 1,
            explain: false,
            quality: None,
        };
        view.plan(&query)
    };
    for number in &numbers {
        plan(number).with_context(|| format!("cannot route {number}"))?;
    }
    sample("a whole call planned", LOOKUP_P99_LIMIT_NS, &|number| {
        drop(black_box(plan(number)));
    });
    Ok(figures)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_routes_load_into_valid_tables() {
        let stored = rows(&["44", "4420", "49"].map(Prefix::leading));
        let tables = load(&stored);
        tables.validate().expect("valid");
        for bytes in &stored {
            let row: Row = serde_json::from_slice(bytes).expect("a row");
            assert_eq!(tables.get(&row.key()), Some(row));
        }
    }
}
