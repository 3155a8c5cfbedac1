//! Runs Prometheus with the rules, alerts and dashboards of `deploy/` against three sites that carry calls, while a
//! peer rejects calls, audio goes missing and a site fails. Each fault must fire its alert within two minutes with the
//! right label, and every dashboard panel must show data. Prometheus runs faster than real time.

mod collected_cdrs;
mod dashboards;
mod disk;
mod environment;
mod incidents;
mod manual;
mod pod;
mod prometheus;
mod rules;
mod stalls;
mod traffic;

use prometheus::{Prometheus, SCRAPE_INTERVAL, SPEED_UP_FACTOR};
use std::path::PathBuf;
use std::time::{Duration, Instant};
use tests::cluster::{ALPHA, BETA, CARRIER_PORT, Member};
use tests::process::{holds_within, report, sleep_until, wait_until};
use tests::{Cluster, Lab, Sipp, Tool, timing};
use traffic::Traffic;

/// An alert fires within this time of its fault, were the time of Prometheus that of the wall.
const ALERT_TIMEOUT: Duration = Duration::from_secs(120);
/// Before a partner can be seen to get worse it must have been seen well: the shortest window of the rules, and some
/// scrapes.
const WARM_UP_TIME: Duration = Duration::from_secs(80);
/// The longest interval of a rule group. Its panels may be empty until it runs again.
const MAX_RULE_INTERVAL: Duration = Duration::from_secs(240);
/// Calls without audio that the rules want to see.
const MIN_SILENT_CALLS: f64 = 5.0;

/// Waits in real time until the nodes show a fault, and then for one of the alerts with this label. Returns how long it
/// would have taken at normal speed.
#[track_caller]
fn fires(
    prometheus: &Prometheus<'_>,
    (what, since): (&str, Instant),
    is_shown: impl Fn() -> bool,
    alerts: &[&str],
    label: (&str, &str),
) {
    wait_until(&format!("the nodes show that {what}"), ALERT_TIMEOUT, is_shown);
    let (shown, began) = (since.elapsed(), Instant::now());
    let fired = prometheus.wait_alert(ALERT_TIMEOUT, alerts, label);
    let took = shown + began.elapsed() * SPEED_UP_FACTOR;
    report(&format!("{what}: shown after {shown:.1?}, {fired} of {} {} after {took:.1?}", label.0, label.1));
    timing::within(what, took, ALERT_TIMEOUT);
}

/// The sum of a metric of one trunk over all nodes that run.
fn of_trunk(cluster: &Cluster<'_>, metric: &str, trunk: &str) -> f64 {
    let running = cluster.members().iter().filter(|member| member.is_started());
    running.map(|member| member.metric(metric, &format!("trunk=\"{trunk}\""))).sum()
}

#[test]
#[ignore = "waits for alerts to fire"]
fn each_fault_fires_its_alert_and_every_panel_shows_something() {
    if !tests::has(Tool::Prometheus) {
        return;
    }
    let lab = Lab::beside();
    let mut cluster = Cluster::serving(&lab);
    let prometheus = Prometheus::start(&lab, &cluster);
    let began = Instant::now();
    let well = Traffic::to(&lab, &cluster, ALPHA);
    let other = Traffic::to(&lab, &cluster, BETA);
    let reached = || of_trunk(&cluster, "tandem_gateway_up", "beta");
    wait_until("every site reaches the partner", WARM_UP_TIME, || reached() >= cluster.members().len() as f64);
    sleep_until(began + WARM_UP_TIME / SPEED_UP_FACTOR);
    other.end();

    // Two partners fail at the same time: an alert takes its window, whatever else there is.
    let since = Instant::now();
    let refusing = Sipp::new(&lab, BETA, "callee_refuses")
        .set("answer", "503 Service Unavailable")
        .port(CARRIER_PORT)
        .serve(100_000);
    let refused = Traffic::from_callers_to(&lab, &cluster, BETA);
    well.end();
    let mute = Sipp::new(&lab, ALPHA, "callee").set("ring", "100").port(CARRIER_PORT).serve(100_000);
    let unheard = Traffic::from_callers_to(&lab, &cluster, ALPHA);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let alerts = ["TrunkNerFell", "TrunkDeliversNothing", "TrunkUnreachable"];
            let what = ("a partner answers 503", since);
            fires(&prometheus, what, || reached() == 0.0, &alerts, ("trunk", "beta"));
        });
        let is_shown = || of_trunk(&cluster, "tandem_media_one_way_total", "alpha") >= MIN_SILENT_CALLS;
        let what = ("a partner sends no audio", since);
        fires(&prometheus, what, is_shown, &["TrunkOneWayAudio"], ("trunk", "alpha"));
    });
    refused.end();
    refusing.kill();
    unheard.end();
    mute.kill();

    let well = Traffic::to(&lab, &cluster, ALPHA);
    well.wait_up();
    let leader = cluster.leader().expect("somebody leads");
    let dies = cluster.other_than(&leader);
    let (name, site) = (dies.name().to_owned(), dies.site().to_owned());
    let since = Instant::now();
    cluster.kill(&name);
    let is_missed = |member: &Member| member.sees(&name).is_some_and(|node| node["state"] != "up");
    let is_shown = || cluster.members().iter().filter(|member| member.is_started()).all(is_missed);
    fires(&prometheus, ("a site dies", since), is_shown, &["SiteDown"], ("site", &site));
    prometheus.open_runbooks();
    cluster.restart(&name);
    cluster.wait_formed();
    // A call's results are counted at its end, and seen by the second scrape after it.
    well.end();
    sleep_until(Instant::now() + SCRAPE_INTERVAL * 2);
    if let Some(missing) = cluster.missing() {
        panic!("nobody else was to die: {missing}\n{}", cluster.logs());
    }
    // For people to look at; that it can draw what Prometheus answers is tried each time.
    let pictures = std::env::var_os("TANDEM_PICTURES").map_or_else(|| lab.path("pictures"), PathBuf::from);
    dashboards::draw(&prometheus, began.elapsed(), &pictures);
    let mut empty = Vec::new();
    holds_within(MAX_RULE_INTERVAL / SPEED_UP_FACTOR, || {
        empty = dashboards::empty_panels(&prometheus, began.elapsed());
        empty.is_empty()
    });
    assert!(empty.is_empty(), "panels without data:\n{}", empty.join("\n"));
}
