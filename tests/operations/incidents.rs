//! A night on call: incidents at single customers and carriers happen together on three nodes, watched in real time by
//! a Prometheus with the rules of `deploy/`. Prints what was reported and how soon. `make test-long SUITE=operations`
//! runs it.
//!
//! `TANDEM_SPEED=4` runs Prometheus and the calls four times as fast. The times of alerts are then scaled back, which
//! overstates those that wait for a SIP timeout.

mod findings;
mod name_server;
mod remedies;
mod tables;

use crate::dashboards;
use crate::prometheus::Prometheus;
use crate::traffic::Traffic;
use findings::Findings;
use load::{Credentials, NumberRange, Options, ScenarioMix};
use name_server::NameServer;
use serde_json::Value;
use std::path::PathBuf;
use std::time::{Duration, Instant, SystemTime};
use tables::{MOVED_DID, OFFICES, PHONES, address, host};
use tests::cluster::Member;
use tests::datagram::DatagramSocket;
use tests::process::{holds_within, report, sleep_until};
use tests::{Agent, Cluster, Lab, Tool};

/// The time of normal traffic before the incidents, from which the rules learn who is a busy customer.
const WARM_UP_TIME: Duration = Duration::from_secs(100);
/// The time within which every incident must be reported.
const ALERT_TIMEOUT: Duration = Duration::from_secs(270);
const WAIT_TIMEOUT: Duration = Duration::from_secs(20);
/// A trace is written once its call has stopped answering retransmissions, nine seconds after its end.
const TRACE_WRITE_DELAY: Duration = Duration::from_secs(11);
const CALLED: &str = "+447700900000";
/// Leaves out the alerts that a busy test machine rightly causes.
const EXCLUDE_LOAD_ALERTS: &str = r#"alertname!~"NodeStarved|NodeStoodStill|Overload|CheckpointLagHigh|Lease.*""#;
/// The trunks and accounts to which nothing happens.
const UNAFFECTED_SELECTORS: [&str; 2] = [r#"trunk=~"steady|good""#, r#"account=~"steady|north|south""#];

/// Each incident with the alert that must report it, and the label that must name the culprit.
const ALERTS: [(&str, &str, &str); 11] = [
    ("a customer's address changes", "CustomerCannotAuthenticate", "account=\"moved\""),
    ("a customer's password is wrong", "CustomerCannotAuthenticate", "trunk=\"typo\""),
    ("a change breaks one customer's plan", "CustomerCallsFail", "trunk=\"broken\""),
    ("a customer fills its trunk's channels", "CustomerAtLimit", "trunk=\"dialler\""),
    ("a customer fills its account's channels", "CustomerAtLimit", "account=\"agency\""),
    ("a carrier sends no audio in calls of 4 s", "TrunkOneWayAudio", "trunk=\"mute\""),
    ("a stolen account holds 11 premium calls", "NewAccountSpendsMuch", "account=\"stolen\""),
    ("20 of 60 phones vanish", "CustomerPhonesGone", "account=\"west\""),
    ("a customer goes quiet", "CustomerWentQuiet", "trunk=\"quiet\""),
    ("a carrier's name is withdrawn", "DnsNameWithdrawn", "severity=\"ticket\""),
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

/// The cluster and its parties.
struct Night<'lab> {
    lab: &'lab Lab,
    cluster: Cluster<'lab>,
    findings: &'lab Findings,
}

impl<'lab> Night<'lab> {
    fn start(lab: &'lab Lab, name_server: &NameServer<'_>, findings: &'lab Findings) -> Self {
        let mut cluster = Cluster::new(lab, local_cluster::bundled::three_sites().expect("valid"));
        let tandem = name_server.tandem();
        for name in ["fra-1", "lon-1", "ams-1"] {
            cluster.install(name, Some(&tandem));
        }
        cluster.start_all();
        cluster.wait_formed();
        cluster.wait_revision(cluster.apply("fra-1", &tables::text(lab, speed())), WAIT_TIMEOUT);
        Self { lab, cluster, findings }
    }

    /// Starts calls of one second from a party, spread over all nodes.
    fn calls(&self, from: &str, rate: f64, change: impl FnOnce(&mut Options)) -> Traffic {
        let nodes: Vec<_> = self.cluster.sip().iter().map(|sip| sip.parse().expect("an address")).collect();
        let mut options = Options::new(address(self.lab, from), None, nodes[0]);
        options.more_targets = nodes[1..].to_vec();
        (options.rate, options.duration) = (rate * f64::from(speed()), WARM_UP_TIME + ALERT_TIMEOUT * 2);
        options.failover = Some(Duration::from_secs(1));
        options.called_numbers = NumberRange { first: CALLED.into(), count: 1_000 };
        change(&mut options);
        Traffic::with(options)
    }

    fn agent(&self, name: &str) -> Agent {
        Agent::bind(self.lab, host(name), 5060)
    }

    /// Runs a command until its output has a line with all of `words`.
    fn ask(&self, incident: &str, command: &str, words: &[&str], since: Instant) {
        self.findings.row(incident, || {
            let (arguments, mut output) = (command.split(' ').collect::<Vec<_>>(), String::new());
            let node = self.cluster.carriers().next().expect("a node runs");
            let is_shown = holds_soon(WAIT_TIMEOUT, || {
                let status;
                (status, output) = node.cli(&arguments);
                status == Some(0) && output.lines().any(|line| words.iter().all(|word| line.contains(word)))
            });
            assert!(is_shown, "tandem {command} does not show {words:?}:\n{output}");
            (format!("`tandem {command}`: {}", words.join(" ")), since.elapsed())
        });
    }

    /// Applies a file as a script would. The command must name what the file takes away.
    #[track_caller]
    fn apply_with_loss(&self, text: &str, loss: &str) -> (String, Duration) {
        let since = Instant::now();
        let (status, output) = self.cluster.try_apply("fra-1", text);
        assert!(status == Some(0) && output.contains(loss), "{output}");
        (format!("`tandem apply`: {loss}"), since.elapsed())
    }

    /// Starts a second Prometheus that cannot scrape the leader, nor the node that registers with the carrier.
    fn half_blind(&self) -> Prometheus<'lab> {
        let registers = |node: &&Member| node.metric("tandem_trunk_registered", "") > 0.0;
        wait_for("the registration with the carrier", WAIT_TIMEOUT, || {
            self.cluster.members().iter().any(|n| registers(&n))
        });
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
        assert_eq!(talker.dial(&sip, "+33123456789", WAIT_TIMEOUT), Err(404));
        let calls = (0..8).map(|_| talker.call_on_hold(&sip, CALLED)).collect();
        assert_eq!(talker.settle(calls, WAIT_TIMEOUT).answered.len(), 8);
        let (asked, mut id) = (Instant::now(), None);
        wait_for("the CDR of the failed call", WAIT_TIMEOUT, || {
            let (_, line) = victim.cli(&["cdr", "--number", "+33123456789", "--json"]);
            id = serde_json::from_str::<Value>(&line).ok().and_then(|cdr| cdr["call_id"].as_str().map(str::to_owned));
            id.is_some()
        });
        self.ask("\"my call failed\", with few CDRs", "cdr --number +33123456789", &["404"], asked);
        sleep_until(asked + TRACE_WRITE_DELAY);
        drop(strict);
        let _unresponsive = DatagramSocket::bind(self.lab, host("strict"), 5060);
        self.cluster.kill(&name);
        let killed = SystemTime::now();
        let lost =
            || self.cluster.carriers().map(|node| node.metric("tandem_takeover_failures_total", "strict")).sum::<f64>();
        wait_for("the takeovers to time out", WAIT_TIMEOUT * 3, || lost() >= 8.0);
        self.cluster.restart(&name);
        self.cluster.wait_formed();
        self.ask("a node is restarted", &format!("calls show {}", id.expect("found")), &["404"], Instant::now());
        killed
    }

    /// Waits for the alert of each incident that began at `started`, or at the failure of a node.
    fn wait_alerts(&self, prometheus: &Prometheus<'_>, started: SystemTime, killed: Option<SystemTime>) {
        let left = (ALERT_TIMEOUT / speed()).saturating_sub(started.elapsed().unwrap_or_default());
        let deadline = Instant::now() + left.max(WAIT_TIMEOUT);
        for (incident, alert, label) in ALERTS {
            self.findings.row(incident, || {
                let start = if alert == "TrunkTakeoversFail" { killed.expect("a node was killed") } else { started };
                let labels = format!("alertname=\"{alert}\",{label}");
                let first = || prometheus.fired(&labels).into_iter().map(|(_, at)| at).min();
                wait_for(alert, deadline.saturating_duration_since(Instant::now()), || first().is_some());
                let after = first().and_then(|at| at.duration_since(start).ok()).expect("not before the incident");
                (format!("{alert} {label}"), after * speed())
            });
        }
    }

    /// Starts the incidents that are made of calls.
    fn start_trouble(&self) -> Vec<Traffic> {
        let ringing = |carrier: &str, seconds: u32| {
            let callee = address(self.lab, carrier);
            move |options: &mut Options| {
                (options.callee_bind, options.ring) = (Some(callee), Duration::from_secs(seconds.into()))
            }
        };
        self.findings.row(ALERTS[2].0, || {
            self.apply_with_loss(
                &tables::plan("broken", "33", "main"),
                "plan broken: 1 of its 1 prefixes lose their routes",
            )
        });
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
                options.mix = ScenarioMix { answered: 0, cancelled: 1, ..ScenarioMix::default() };
            }),
        ]
    }
}

#[track_caller]
fn assert_none_fired(prometheus: &Prometheus<'_>, labels: &str) {
    let fired = prometheus.fired(labels);
    assert!(fired.is_empty(), "false alarms: {fired:#?}");
}

#[test]
#[ignore = "takes six minutes"]
fn every_incident_of_a_night_is_reported() {
    assert!([Tool::Prometheus, Tool::Nsd, Tool::Mount].into_iter().all(tests::has));
    let (lab, findings) = (Lab::beside(), Findings::default());
    let name_server = NameServer::start(&lab);
    let [_main, _mute, _named, phones, thief] =
        ["main", "mute", "named", "phones", "stolen"].map(|name| Agent::bind(&lab, host(name), 5060));
    let mut night = Night::start(&lab, &name_server, &findings);
    let prometheus = Prometheus::launch(&lab, &night.cluster, (90, speed()), &[]);
    let (began, blinded, half_blind) = (Instant::now(), SystemTime::now(), night.half_blind());
    for user in OFFICES.iter().flat_map(|office| (0..PHONES).map(move |phone| format!("{office}{phone}"))) {
        assert_eq!(phones.register(&night.cluster.sip()[0], &user, "phone-secret"), 200);
    }
    let leaving = [night.calls("quiet", 5.0, |_| {}), night.calls("moved", 0.5, |_| {})];
    let mut traffic = vec![
        night.calls("broken", 0.3, |_| {}),
        night.calls("loyal", 0.3, |_| {}),
        night.calls("steady", 0.5, |options| {
            (options.callee_bind, options.audio) = (Some(address(&lab, "good")), true);
            (options.hold, options.mix.busy) = (Duration::from_secs(3), 1);
        }),
    ];
    sleep_until(Instant::now() + WARM_UP_TIME / speed());
    findings.check("no alert before the incidents", || assert_none_fired(&prometheus, EXCLUDE_LOAD_ALERTS));
    findings.row("the leader cannot be scraped", || {
        assert_none_fired(&half_blind, &format!("severity=\"page\",{EXCLUDE_LOAD_ALERTS}"));
        let (_, at) = half_blind.fired("alertname=\"NodeNotScraped\"").pop().expect("a ticket");
        ("NodeNotScraped, and no page".to_owned(), at.duration_since(blinded).unwrap_or_default() * speed())
    });
    drop(half_blind);

    let started = SystemTime::now();
    leaving.into_iter().for_each(Traffic::end);
    let since = Instant::now();
    traffic.extend(night.start_trouble());
    name_server.withdraw();
    findings.check("the thief calls and the phones vanish", || {
        // The node of `lose_a_node` is not the leader.
        let leader = night.cluster.member(&night.cluster.leader().expect("a leader"));
        let calls = (0..11).map(|_| thief.call_on_hold(&leader.sip(), CALLED)).collect();
        assert_eq!(thief.settle(calls, WAIT_TIMEOUT).answered.len(), 11);
        // As if their registrations had expired.
        (0..PHONES).for_each(|phone| _ = leader.json(&["registrations", "delete", &format!("west{phone}")]));
    });
    night.ask(ALERTS[1].0, "rejections", &["wrong_password", "typo"], since);
    night.ask(ALERTS[0].0, "rejections", &["unknown_source", "moved"], since);
    night.ask("a carrier rings for ever", "calls --trunk ringer", &["ringing", " 5 "], since);
    night.ask(ALERTS[3].0, "top --once", &["dialler", "20     20", "at limit"], since);
    let killed = findings.check("a node is lost", || night.lose_a_node());
    night.wait_alerts(&prometheus, started, killed);

    let pictures = std::env::var_os("TANDEM_PICTURES").map_or_else(|| lab.path("pictures"), PathBuf::from);
    findings.check("the dashboards are drawn", || dashboards::draw(&prometheus, began.elapsed(), &pictures));
    findings.check("the runbook links open", || prometheus.open_runbooks());
    night.stop_the_thief(&thief);
    night.handle_calls(&phones);
    night.leave_drained(&prometheus);
    findings.check("no false alarm", || {
        UNAFFECTED_SELECTORS.iter().for_each(|labels| assert_none_fired(&prometheus, labels))
    });
    for (labels, at) in prometheus.fired("") {
        report(&format!("fired after {:.0?}: {labels}", at.duration_since(started).unwrap_or_default() * speed()));
    }
    findings.finish();
    traffic.into_iter().for_each(Traffic::end);
}
