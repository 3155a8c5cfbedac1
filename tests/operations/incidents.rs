//! A night on call: incidents at single customers and carriers happen together on three nodes, watched in real time by
//! a Prometheus with the rules of `deploy/`. Prints what was reported and how soon. `make incidents` runs it.
//!
//! `TANDEM_SPEED=4` runs Prometheus and the calls four times as fast. The times of alerts are then scaled back, which
//! overstates those that wait for a SIP timeout.

mod tables;

use crate::dashboards;
use crate::prometheus::Prometheus;
use crate::traffic::Traffic;
use load::{Credentials, Mix, NumberRange, Options};
use serde_json::Value;
use std::path::PathBuf;
use std::time::{Duration, Instant, SystemTime};
use tables::{MOVED_DID, OFFICES, PHONES, address, host};
use tests::cluster::{Member, row};
use tests::datagram::Datagrams;
use tests::process::{holds_within, report, sleep_until};
use tests::{Agent, Cluster, Lab, Tool};

/// The time of normal traffic before the incidents, from which the rules learn who is a busy customer.
const WARM: Duration = Duration::from_secs(100);
/// The time within which every incident must be reported.
const LIMIT: Duration = Duration::from_secs(270);
const WAIT: Duration = Duration::from_secs(20);
/// A trace is written once its call has stopped answering retransmissions, nine seconds after its end.
const TRACE_WRITTEN: Duration = Duration::from_secs(11);
const CALLED: &str = "+447700900000";
/// Selects the firing alerts, except those that a busy test machine rightly causes.
const FIRING: &str =
    r#"alertstate="firing",alertname!~"NodeStarved|NodeStoodStill|Overload|CheckpointLagHigh|Lease.*""#;

/// Each incident with the alert that must report it, and the label that must name the culprit.
const ALERTS: [(&str, &str, &str); 10] = [
    ("a customer's address changes", "CustomerCannotAuthenticate", "account=\"moved\""),
    ("a customer's password is wrong", "CustomerCannotAuthenticate", "trunk=\"typo\""),
    ("a change breaks one customer's plan", "CustomerCallsFail", "trunk=\"broken\""),
    ("a customer fills its trunk's channels", "CustomerAtLimit", "trunk=\"dialler\""),
    ("a customer fills its account's channels", "CustomerAtLimit", "account=\"agency\""),
    ("a carrier sends no audio in calls of 4 s", "TrunkOneWayAudio", "trunk=\"mute\""),
    ("a stolen account holds 11 premium calls", "NewAccountSpendsMuch", "account=\"stolen\""),
    ("20 of 60 phones vanish", "CustomerPhonesGone", "account=\"west\""),
    ("a customer goes quiet", "CustomerWentQuiet", "trunk=\"quiet\""),
    ("a carrier ignores a takeover", "TrunkTakeoversFail", "trunk=\"strict\""),
];

/// How many times faster than real time the night passes.
fn speed() -> u32 {
    std::env::var("TANDEM_SPEED").map_or(1, |speed| speed.parse().expect("TANDEM_SPEED is a whole number"))
}

/// Polls once per second, because each look starts a command or scrapes the nodes.
fn holds_soon(limit: Duration, mut condition: impl FnMut() -> bool) -> bool {
    holds_within(limit, || {
        let next = Instant::now() + Duration::from_secs(1);
        condition() || {
            sleep_until(next);
            false
        }
    })
}

#[track_caller]
fn wait_for(what: &str, limit: Duration, condition: impl FnMut() -> bool) {
    assert!(holds_soon(limit, condition), "waited {limit:?} for {what}");
}

/// Prints a row of the table.
fn note(incident: &str, reported: &str, after: Duration) {
    report(&format!("| {incident} | {reported} | {:.1} s |", after.as_secs_f64()));
}

/// The cluster and its parties.
struct Night<'lab> {
    lab: &'lab Lab,
    cluster: Cluster<'lab>,
}

impl<'lab> Night<'lab> {
    /// Starts calls of one second from a party, spread over all nodes.
    fn calls(&self, from: &str, rate: f64, change: impl FnOnce(&mut Options)) -> Traffic {
        let nodes: Vec<_> = self.cluster.sip().iter().map(|sip| sip.parse().expect("an address")).collect();
        let mut options = Options::new(address(self.lab, from), None, nodes[0]);
        options.more_targets = nodes[1..].to_vec();
        (options.rate, options.duration) = (rate * f64::from(speed()), WARM + LIMIT * 2);
        options.failover = Some(Duration::from_secs(1));
        options.called_numbers = NumberRange { first: CALLED.into(), count: 1_000 };
        change(&mut options);
        Traffic::with(options)
    }

    fn agent(&self, name: &str) -> Agent {
        Agent::bind(self.lab, host(name), 5060)
    }

    /// Runs a command until its output has a line with all of `words`.
    #[track_caller]
    fn ask(&self, incident: &str, command: &str, words: &[&str], since: Instant) {
        let (arguments, mut output) = (command.split(' ').collect::<Vec<_>>(), String::new());
        let node = self.cluster.carriers().next().expect("a node runs");
        let is_shown = holds_soon(WAIT, || {
            let status;
            (status, output) = node.cli(&arguments);
            status == Some(0) && output.lines().any(|line| words.iter().all(|word| line.contains(word)))
        });
        assert!(is_shown, "tandem {command} does not show {words:?}:\n{output}");
        note(incident, format!("`tandem {command}` {}", words.join(" ")).trim_end(), since.elapsed());
    }

    /// Starts a second Prometheus that cannot scrape the leader, nor the node that registers with the carrier.
    fn half_blind(&self) -> Prometheus<'lab> {
        let registers = |node: &&Member| node.metric("tandem_trunk_registered", "") > 0.0;
        wait_for("the registration with the carrier", WAIT, || self.cluster.members().iter().any(|n| registers(&n)));
        let mut unscraped = vec![self.cluster.leader().expect("a leader")];
        unscraped.extend(self.cluster.members().iter().filter(registers).map(|node| node.name().to_owned()));
        Prometheus::launch(self.lab, &self.cluster, (91, speed()), &unscraped)
    }

    /// Kills a node with calls to a carrier that then ignores all requests, restarts it and looks for an old trace.
    /// Returns the time of the failure.
    fn lose_a_node(&mut self) -> SystemTime {
        let (talker, strict) = (self.agent("talker"), self.agent("strict"));
        let victim = self.cluster.other_than(&self.cluster.leader().expect("a leader"));
        let (name, sip) = (victim.name().to_owned(), victim.sip());
        assert_eq!(talker.dial(&sip, "+33123456789", WAIT), Err(404));
        let calls = (0..8).map(|_| talker.call_on_hold(&sip, CALLED)).collect();
        assert_eq!(talker.settle(calls, WAIT).answered.len(), 8);
        let (asked, mut id) = (Instant::now(), None);
        wait_for("the CDR of the failed call", WAIT, || {
            let (_, line) = victim.cli(&["cdr", "--number", "+33123456789", "--json"]);
            id = serde_json::from_str::<Value>(&line).ok().and_then(|cdr| cdr["call_id"].as_str().map(str::to_owned));
            id.is_some()
        });
        self.ask("\"my call failed\", with few CDRs", "cdr --number +33123456789", &["404"], asked);
        sleep_until(asked + TRACE_WRITTEN);
        drop(strict);
        let _deaf = Datagrams::bind(self.lab, host("strict"), 5060);
        self.cluster.kill(&name);
        let killed = SystemTime::now();
        let lost =
            || self.cluster.carriers().map(|node| node.metric("tandem_takeover_failures_total", "strict")).sum::<f64>();
        wait_for("the takeovers to time out", WAIT * 3, || lost() >= 8.0);
        self.cluster.restart(&name);
        self.cluster.wait_formed();
        self.ask("a node is restarted", &format!("calls show {}", id.expect("found")), &["404"], Instant::now());
        killed
    }

    /// The cures that the runbooks name, each with one command.
    fn intervene(&self, prometheus: &Prometheus<'_>, thief: &Agent) {
        let cost = |night: &Self| {
            let accounts = night.cluster.members()[0].json(&["accounts"]);
            row(&accounts, "stolen").and_then(|row| row["running_cost"].as_str()?.parse::<f64>().ok()).expect("a cost")
        };
        assert!(cost(self) > 100.0);
        let since = Instant::now();
        self.ask("the stolen account is stopped", "accounts suspend stolen --hangup", &[], since);
        assert!(thief.talks(0, WAIT));
        assert_eq!(thief.dial(&self.cluster.sip()[0], CALLED, WAIT), Err(403));
        for (incident, command) in [
            ("a carrier is taken out", "trunks disable mute --for 2h"),
            ("calls to a prefix are ended", "calls hangup --prefix 4477"),
            ("a customer is diverted", "accounts divert moved +447700900999"),
        ] {
            self.ask(incident, command, &[], Instant::now());
        }
        let since = Instant::now();
        assert_eq!(self.cluster.members()[0].cli(&["cluster", "drain", "ams-1"]).0, Some(0));
        wait_for("the drain is seen", WAIT * 2, || {
            prometheus.first_seen("ALERTS{alertname=\"NodeLeftDrained\"}").is_some()
        });
        note("a node is left drained", "NodeLeftDrained is pending, and fires an hour later", since.elapsed());
    }

    /// Starts the incidents that are made of calls.
    fn start_trouble(&self) -> Vec<Traffic> {
        let ringing = |carrier: &str, seconds: u32| {
            let callee = address(self.lab, carrier);
            move |options: &mut Options| {
                (options.callee_bind, options.ring) = (Some(callee), Duration::from_secs(seconds.into()))
            }
        };
        self.cluster.apply("fra-1", &tables::plan("broken", "33", "main"));
        vec![
            self.calls("new-address", 0.5, |options| {
                options.caller_numbers = NumberRange { first: MOVED_DID.into(), count: 1 }
            }),
            self.calls("typo", 0.1, |options| {
                options.credentials = Some(Credentials { username: "typo".into(), password: "old".into() });
            }),
            self.calls("dialler", 2.0, ringing("slow", 12 / speed())),
            self.calls("agency", 1.0, ringing("slower", 14 / speed())),
            self.calls("unheard", 0.3, |options| (options.audio, options.hold) = (true, Duration::from_secs(4))),
            self.calls("patient", 0.2, |options| {
                ringing("ringer", 60)(options);
                options.mix = Mix { answered: 0, cancelled: 1, ..Mix::default() };
            }),
        ]
    }
}

#[test]
#[ignore = "takes six minutes; run by `make incidents`"]
fn every_incident_of_a_night_is_reported() {
    assert!(tests::has(Tool::Prometheus));
    let lab = Lab::beside();
    let mut night = Night { lab: &lab, cluster: Cluster::three_sites(&lab) };
    let [_main, _mute, phones, thief] = ["main", "mute", "phones", "stolen"].map(|name| night.agent(name));
    night.cluster.wait_revision(night.cluster.apply("fra-1", &tables::text(&lab, speed())), WAIT);
    let prometheus = Prometheus::launch(&lab, &night.cluster, (90, speed()), &[]);
    let (began, blinded, half_blind) = (Instant::now(), SystemTime::now(), night.half_blind());
    for user in OFFICES.iter().flat_map(|office| (0..PHONES).map(move |phone| format!("{office}{phone}"))) {
        assert_eq!(phones.register(&night.cluster.sip()[0], &user, "phone-secret"), 200);
    }
    let leaving = [night.calls("quiet", 5.0, |_| {}), night.calls("moved", 0.5, |_| {})];
    let mut traffic = vec![
        night.calls("broken", 0.3, |_| {}),
        night.calls("steady", 0.5, |options| {
            (options.callee_bind, options.audio) = (Some(address(&lab, "good")), true);
            (options.hold, options.mix.busy) = (Duration::from_secs(3), 1);
        }),
    ];
    sleep_until(Instant::now() + WARM / speed());
    report("| incident | reported | after |\n|---|---|---|");
    assert_eq!(prometheus.first_seen(&format!("ALERTS{{{FIRING}}}")), None, "{:?}", prometheus.firing());
    assert_eq!(half_blind.first_seen(&format!("ALERTS{{severity=\"page\",{FIRING}}}")), None, "a false page");
    let unscraped = half_blind.first_seen("ALERTS{alertname=\"NodeNotScraped\",alertstate=\"firing\"}");
    drop(half_blind);
    let after = unscraped.expect("a ticket").duration_since(blinded).unwrap_or_default();
    note("the leader cannot be scraped", "NodeNotScraped, and no page", after * speed());

    leaving.into_iter().for_each(Traffic::end);
    let (since, started) = (Instant::now(), SystemTime::now());
    traffic.extend(night.start_trouble());
    // The node of `lose_a_node` is not the leader.
    let leader = night.cluster.member(&night.cluster.leader().expect("a leader")).sip();
    assert_eq!(thief.settle((0..11).map(|_| thief.call_on_hold(&leader, CALLED)).collect(), WAIT).answered.len(), 11);
    night.ask(ALERTS[1].0, "rejections", &["wrong_password", "typo"], since);
    night.ask(ALERTS[0].0, "rejections", &["unknown_source", "moved"], since);
    // As if their registrations had expired.
    (0..PHONES)
        .for_each(|phone| _ = night.cluster.members()[0].json(&["registrations", "delete", &format!("west{phone}")]));
    night.ask("a carrier rings for ever", "calls --trunk ringer", &["ringing", " 5 "], since);
    night.ask(ALERTS[3].0, "top --once", &["dialler", "20     20", "at limit"], since);
    let killed = night.lose_a_node();

    let fired = |alert: &str, label: &str| {
        prometheus.first_seen(&format!("ALERTS{{alertname=\"{alert}\",alertstate=\"firing\",{label}}}"))
    };
    let (deadline, mut missed) = ((since + LIMIT / speed()).max(Instant::now() + WAIT), Vec::new());
    for (incident, alert, label) in ALERTS {
        holds_soon(deadline.saturating_duration_since(Instant::now()), || fired(alert, label).is_some());
        let start = if alert == "TrunkTakeoversFail" { killed } else { started };
        match fired(alert, label).map(|at| at.duration_since(start).unwrap_or_default()) {
            Some(after) => note(incident, &format!("{alert} {label}"), after * speed()),
            None => missed.push(incident),
        }
    }
    let pictures = std::env::var_os("TANDEM_PICTURES").map_or_else(|| lab.path("pictures"), PathBuf::from);
    dashboards::draw(&prometheus, began.elapsed(), &pictures);
    let firing = prometheus.firing();
    prometheus.open_runbooks();
    night.intervene(&prometheus, &thief);
    report(&format!("\nfiring before the cures:\n{}", firing.join("\n")));
    assert!(missed.is_empty(), "not reported: {missed:?}");
    assert_eq!(prometheus.first_seen("ALERTS{trunk=~\"steady|good\",alertstate=\"firing\"}"), None, "a false alarm");
    traffic.into_iter().for_each(Traffic::end);
}
