//! The console on a busy node: how long its pages take, and what twenty open consoles cost the calls.

use std::fmt::Write as _;
use std::fs;
use std::time::{Duration, Instant};

use jiff::Timestamp;
use tests::agent::Pacer;
use tests::node::send;
use tests::process::{report, sleep_until, wait_until};
use tests::tables::{CALLER, GATEWAY, PORT, Tables};
use tests::{Agent, Lab, Node};

const TRUNKS: u64 = 1_000;
/// The past traffic, which is a million CDRs at 200 calls per second.
const PAST_SECONDS: u64 = 5_000;
const MEASURED: Duration = Duration::from_secs(20);
/// How often a console refreshes its page.
const REFRESH: Duration = Duration::from_secs(2);
/// Each is open in two consoles.
const PAGES: [&str; 10] = [
    "/",
    "/quality",
    "/quality/customers?name=c7",
    "/calls",
    "/calls?number=%2B441000000777",
    "/calls/7.1.309",
    "/live",
    "/trunks",
    "/trunks/t7",
    "/fraud",
];

/// Past calls of 900 customers over 100 carriers to 500 destinations. Those of `c7` have failed for ten minutes.
fn past_calls(rate: u64) -> String {
    let mut text =
        "id,call_id,final,ended,answered,payer,ingress_trunk,egress_trunk,destination,called_in,sip_code\n".to_owned();
    let now = Timestamp::now();
    for call in 0..rate * PAST_SECONDS {
        let age_ms = PAST_SECONDS * 1_000 - call * 1_000 / rate;
        let (ended, customer) = (format!("{:.3}", now - Duration::from_millis(age_ms)), call % 900);
        let (answered, code) = if customer == 7 && age_ms < 600_000 { ("", 503) } else { (&*ended, 200) };
        let parties = format!("c{customer},t{customer},t{},d{}", 900 + call % 97, call % 499);
        let _ = writeln!(text, "7.1.{call:x}-1,7.1.{call:x},true,{ended},{answered},{parties},+441{call:09},{code}");
    }
    text
}

/// The response times of one console that refreshes a page until `end`.
fn watch(url: &str, start: Instant, end: Instant) -> Vec<Duration> {
    let load = |due: Instant| {
        sleep_until(due);
        let began = Instant::now();
        let (status, page) = send("GET", url, "text/plain", "");
        assert_eq!(status, 200, "{url}: {page}");
        began.elapsed()
    };
    (0..).map(|count| start + REFRESH * count).take_while(|due| *due < end).map(load).collect()
}

/// `CPS` lowers the call rate and the number of CDRs, for a build that is not optimised.
#[test]
#[ignore = "a measurement; takes minutes"]
fn figure_twenty_consoles_on_a_busy_node() {
    let (lab, rate) = (Lab::shared(), std::env::var("CPS").map_or(200, |rate| rate.parse().expect("a number")));
    fs::create_dir_all(lab.path("data/cdr")).unwrap();
    lab.write("data/cdr/past.csv", &past_calls(rate));
    let trunk = |tables: Tables, number: u64| {
        tables.with(&format!(
            "[[trunk]]\nname = 't{number}'\ningress = {{ from = ['10.0.{}.{}'] }}",
            number / 250,
            number % 250 + 1
        ))
    };
    let node = Node::start(&lab, &(0..TRUNKS).fold(Tables::usual(&lab), trunk));
    let url = node.url();
    let is_loaded = || node.metric("tandem_history_rows", "") >= (rate * PAST_SECONDS) as f64;
    wait_until("the CDRs are loaded", Duration::from_secs(900), is_loaded);

    let _carrier = Agent::bind(&lab, GATEWAY, PORT);
    let pacer =
        Pacer::start(&lab, (CALLER, PORT), &[node.sip()], "4420123456", Duration::from_micros(1_000_000 / rate));
    let alone = Instant::now();
    let (opened, closed) = (alone + MEASURED, alone + 2 * MEASURED);
    let times: Vec<Vec<Duration>> = std::thread::scope(|scope| {
        let open = |(page, console): (&str, u32)| {
            let url = format!("{url}{page}");
            scope.spawn(move || watch(&url, opened + REFRESH * console / 20, closed))
        };
        let consoles: Vec<_> = PAGES.into_iter().flat_map(|page| [page; 2]).zip(0..).map(open).collect();
        consoles.into_iter().map(|console| console.join().unwrap()).collect()
    });
    let mut slowest = Duration::ZERO;
    for (page, consoles) in PAGES.into_iter().zip(times.chunks(2)) {
        let (first, mut times) = (consoles[0][0], consoles.concat());
        times.sort_unstable();
        let median = times[times.len() / 2];
        report(&format!("{page}: first {first:.0?}, median {median:.0?}, longest {:.0?}", times[times.len() - 1]));
        slowest = slowest.max(median);
    }
    let (before, during) = (pacer.between(alone, opened), pacer.between(opened, closed));
    report(&format!("INVITEs without consoles: {before}\nINVITEs with twenty: {during}"));
    assert!(send("GET", &url, "text/plain", "").1.contains("Failed calls from c7 since"));
    assert!(slowest < Duration::from_millis(100), "{slowest:?}");
    assert!(during.quantile(0.99) < before.quantile(0.99) * 2 + Duration::from_millis(5));
}
