//! A route with fifty vendors, each with a price list of a million codes: how long the cheapest is looked for, and what
//! the lists weigh.
//!
//! `cargo bench -p routing --bench vendors`; it needs 4 GB and two minutes. `VENDORS` and `CODES` make it smaller. It
//! ends with 1 where a limit is passed.
#![allow(clippy::print_stdout, missing_docs, reason = "a benchmark reports on its standard output")]

#[path = "vendors/world.rs"]
mod world;

use routing::{Query, View};
use std::hint::black_box;
use std::process::ExitCode;
use std::time::Instant;
use world::{CALLERS, SeededRng, call, qualified, view};

const CALLS: usize = 100_000;

/// Microseconds in which 99 of 100 calls have to be planned.
const MAX_P99_MICROS: f64 = 20.0;
/// The same with rate qualifiers.
const MAX_QUALIFIED_P99_MICROS: f64 = 25.0;
/// Gigabytes that all lists may take, their making included.
const MAX_MEMORY_GB: f64 = 4.0;

fn asked(name: &str, usual: u64) -> u64 {
    std::env::var(name).ok().and_then(|text| text.parse().ok()).unwrap_or(usual)
}

/// The routing time of calls to these numbers, in nanoseconds.
fn times(numbers: &[String], ask: impl Fn(&str)) -> Vec<u128> {
    let time = |called: &String| {
        let began = Instant::now();
        ask(called);
        began.elapsed().as_nanos()
    };
    numbers.iter().map(time).collect()
}

/// Works for a time without any memory.
fn spin(rounds: u64) {
    let word =
        (0..rounds).fold(1u64, |word, _| black_box(word.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1)));
    black_box(word);
}

/// The p99 duration of a fixed amount of work of that length, in microseconds. Only the machine can make it longer.
fn interrupted(micros: f64, numbers: &[String]) -> f64 {
    let [known, _] = shares(times(&numbers[..1000], |_| spin(1000)));
    let rounds = (1000.0 * micros / known) as u64;
    shares(times(numbers, |_| spin(rounds)))[1]
}

/// The half and 99 of 100 of them, in microseconds.
fn shares(mut took: Vec<u128>) -> [f64; 2] {
    took.sort_unstable();
    [took[took.len() / 2], took[took.len() * 99 / 100]].map(|nanoseconds| nanoseconds as f64 / 1000.0)
}

/// The most memory that the process has had, in gigabytes.
fn peak() -> f64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")?.trim().strip_suffix(" kB")?.parse().ok());
    peak.unwrap_or(f64::NAN) / 1_048_576.0
}

fn main() -> ExitCode {
    let (vendors, codes) = (asked("VENDORS", 50), asked("CODES", 1_000_000));
    let began = Instant::now();
    let view = view(vendors, codes);
    println!("{vendors} vendors with {codes} codes each, made in {:.0} s", began.elapsed().as_secs_f64());
    let is_fast = measure(&view, MAX_P99_MICROS);
    let peak = peak();
    println!("memory: {peak:.2} GB (limit {MAX_MEMORY_GB})");
    let with_qualifiers = qualified(&view);
    drop(view);
    println!("with origin zones, surcharges, jurisdictions and bands:");
    let is_fast = measure(&with_qualifiers, MAX_QUALIFIED_P99_MICROS) && is_fast;
    if is_fast && peak < MAX_MEMORY_GB { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Prints the planning times, and returns whether the p99 is below `limit` microseconds.
fn measure(view: &View, limit: f64) -> bool {
    let plan = |called: &str| {
        let caller = CALLERS[usize::from(called.as_bytes()[called.len() - 1]) % CALLERS.len()];
        let query = Query { caller, ..call(view, called, 1) };
        assert!(black_box(view.plan(&query)).is_ok_and(|plan| !plan.attempts.is_empty()));
    };
    // The costs of numbers that begin with the same four digits are put side by side for the first of them.
    let firsts: Vec<String> = (1000..10_000).map(|digits| format!("+{digits}5550123")).collect();
    let [half, most] = shares(times(&firsts, plan));
    println!("the first call to four digits after a change of their prices: {half:.1} µs, p99 {most:.1} µs");
    let mut rng = SeededRng(11);
    let numbers: Vec<String> = (0..CALLS).map(|_| rng.number()).collect();
    let rounds = [times(&numbers, plan), times(&numbers, plan)];
    let [_, disturbed] = shares(rounds.concat());
    // The machine interrupts one call in a hundred for longer than it takes, though seldom twice the same one.
    let [half, most] = shares(rounds[0].iter().zip(&rounds[1]).map(|(one, other)| *one.min(other)).collect());
    println!("any other call planned by cost: {half:.1} µs, p99 {most:.1} µs (limit {limit})");
    println!(
        "with what interrupts it: p99 {disturbed:.1} µs, where a loop of the same length has {:.1} µs",
        interrupted(half, &numbers)
    );
    most < limit
}
