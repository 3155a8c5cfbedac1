//! Overload trials: more calls or registrations than a node can process.
//!
//! The node gets one core and the load generators another, so the peak is that of one core. Each trial measures it
//! first, which makes the offered load an overload on any machine and with any build.

mod ports;
mod storm;

use std::net::SocketAddr;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use load::{Options, Progress, Report};
use tests::cluster::{ALPHA, CARRIER_PORT, PBX};
use tests::datagram::{DatagramSocket, request};
use tests::process::{holds_within, report, wait_until};
use tests::tables::{CALLER, GATEWAY, PORT, Tables};
use tests::{Cluster, Lab, Node, timing};

/// A second calling trunk, which sends little.
const OTHER_CALLER: u8 = 11;
/// The longest wait for overload control to start, and for the backlog of its first second to drain.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(6);
const RECOVERY_TARGET: Duration = Duration::from_secs(5);
/// The most calls per second that a trial offers.
const MAX_RATE: f64 = 100_000.0;
/// How often the throughput is measured at each load.
const ROUNDS: u32 = 5;

/// A load generator in its own thread.
struct Generator {
    progress: Arc<Progress>,
    thread: JoinHandle<Report>,
}

impl Generator {
    fn start(options: Options, run: fn(&Options, &Progress) -> Result<Report, load::Error>) -> Self {
        let progress = Arc::new(Progress::default());
        let shared = Arc::clone(&progress);
        let thread = std::thread::spawn(move || {
            // On a machine with one core, everything shares it.
            let _ = load::pin_to_core(1);
            run(&options, &shared).expect("the addresses are free")
        });
        Self { progress, thread }
    }

    /// Calls answered per second during the next `time`.
    fn answer_rate(&self, time: Duration) -> f64 {
        let (before, began) = (self.progress.snapshot().answered, Instant::now());
        std::thread::sleep(time);
        (self.progress.snapshot().answered - before) as f64 / began.elapsed().as_secs_f64()
    }

    fn stop(self) -> Report {
        self.progress.stop();
        self.finish()
    }

    fn finish(self) -> Report {
        self.thread.join().expect("the generator does not panic")
    }
}

/// A node with two calling trunks, each of which has its own gateway.
struct Trial<'lab> {
    lab: &'lab Lab,
    node: Node<'lab>,
}

impl<'lab> Trial<'lab> {
    fn tables(lab: &Lab) -> Tables {
        Tables::default()
            .account("acme", "retail")
            .ingress("pbx", lab.host(CALLER), "")
            .ingress("other", lab.host(OTHER_CALLER), "")
            .egress("alpha", lab.host(GATEWAY), "udp")
            .egress("beta", lab.host(GATEWAY + 1), "udp")
            .egress("absent", lab.host(GATEWAY + 2), "udp")
            .plan("retail", &["alpha"])
            .with("[[plan.route]]\nprefix = \"49\"\ntrunks = [\"beta\"]")
            // Probes must not reach a load generator, which would wait for their ACKs.
            .with("[[screen]]\nname = \"probes\"\nblock_called = [\"44207946\"]")
            .with("[[screen.emergency]]\nnumber = \"112\"\ntrunks = [\"absent\"]")
    }

    fn start(lab: &'lab Lab, more: &str) -> Self {
        let tables = Self::tables(lab).with(more);
        // The node inherits the affinity of the thread that starts it.
        let start = || {
            let _ = load::pin_to_core(0);
            Node::start(lab, &tables)
        };
        Self { lab, node: std::thread::scope(|scope| scope.spawn(start).join()).expect("the node starts") }
    }

    fn options(&self, (caller, gateway): (u8, u8), rate: f64, duration: Duration) -> Options {
        let at = |host, port| SocketAddr::new(self.lab.host(host), port);
        let target = self.node.sip().parse().expect("an address");
        let defaults = Options::new(at(caller, 0), Some(at(gateway, PORT)), target);
        Options { rate: rate.min(MAX_RATE), duration, hold: Duration::from_millis(200), ..defaults }
    }

    fn flood(&self, rate: f64, duration: Duration) -> Generator {
        Generator::start(self.options((CALLER, GATEWAY), rate, duration), load::run)
    }

    /// Five calls per second from the other trunk, with audio. They last long enough to span the start of a flood.
    fn bystander(&self) -> Generator {
        let mut options = self.options((OTHER_CALLER, GATEWAY + 1), 5.0, Duration::from_secs(300));
        (options.audio, options.hold) = (true, Duration::from_secs(2));
        options.called_numbers.first = "+493000000000".to_owned();
        Generator::start(options, load::run)
    }

    /// Doubles the load until the node falls behind, and returns the highest answer rate.
    fn rough_peak(&self) -> f64 {
        let (mut rate, mut best) = (200.0, 0.0_f64);
        loop {
            let calls = self.flood(rate, Duration::from_millis(1_500));
            holds_within(Duration::from_secs(1), || calls.progress.snapshot().offered as f64 >= rate / 2.0);
            let answered = calls.answer_rate(Duration::from_secs(1));
            calls.finish();
            best = best.max(answered);
            if answered < 0.8 * rate {
                return best;
            }
            rate *= 2.0;
        }
    }

    /// Offers `rate` and returns the answer rate once the backlog has drained. `during` runs while the load is still
    /// offered.
    fn steady(&self, rate: f64, time: Duration, during: impl FnOnce()) -> f64 {
        let calls = self.flood(rate, Duration::from_secs(120));
        let metric = |name| self.node.metric(name, "");
        // A load just above the peak may never start overload control.
        holds_within(SETTLE_TIMEOUT, || {
            metric("tandem_overload_level") > 0.0 && metric("tandem_queue_delay_seconds") < 0.1
        });
        let answered = calls.answer_rate(time);
        during();
        calls.progress.stop();
        let stopped = Instant::now();
        wait_until("overload control to end", 2 * RECOVERY_TARGET, || {
            self.node.metric("tandem_overload_level", "") == 0.0
        });
        let (recovery, calls) = (stopped.elapsed(), calls.finish());
        report(&format!(
            "offered {rate:.0}/s: answered {answered:.0}/s, normal after {recovery:.1?}, failures {:?}",
            calls.failures
        ));
        assert_eq!(calls.failed_answered, 0, "established calls failed");
        timing::within("recovery from overload", recovery, RECOVERY_TARGET);
        answered
    }

    /// A 503 for an ordinary call from the flooding trunk's address.
    fn rejection(&self, via_params: &str) -> String {
        let first = |nth| self.rejections(&format!("4420794600{nth:02}"), via_params).pop();
        (0..50).find_map(first).expect("some calls are rejected")
    }

    /// Sends INVITEs for `number` from the flooding trunk's address, and returns the 503s among the responses.
    fn rejections(&self, number: &str, via_params: &str) -> Vec<String> {
        let socket = DatagramSocket::bind(self.lab, CALLER, 0);
        let send = |nth| {
            let call_id = format!("probe{number}x{}x{nth}", via_params.len());
            let invite = request("INVITE", &self.node.sip(), socket.address(), &call_id);
            let invite = invite.replace("441234@", &format!("{number}@")).replace(";rport", via_params);
            socket.send(&self.node.sip(), invite.as_bytes());
            call_id
        };
        let mut open: Vec<String> = (0..10).map(send).collect();
        let mut rejections = Vec::new();
        while !open.is_empty() {
            let response = socket.receive_start("SIP/2.0 ", RECOVERY_TARGET).expect("every INVITE gets a response");
            open.retain(|call_id| !response.contains(call_id));
            rejections.extend(response.starts_with("SIP/2.0 503").then_some(response));
        }
        rejections
    }
}

#[track_caller]
fn assert_unharmed(bystander: Generator) {
    let calls = bystander.stop();
    let audio = calls.audio.as_ref().expect("it has audio");
    report(&format!(
        "other trunk: {} of {} calls failed {:?}, {} of {} RTP packets lost, longest gaps {:?}",
        calls.failed, calls.offered, calls.failures, audio.packets_lost, audio.packets_sent, audio.longest_gap_ms
    ));
    assert!(calls.answered > 0 && calls.failed * 100 <= calls.offered, "{:?}", calls.failures);
    assert_eq!((calls.failed_answered, audio.packets_lost, audio.bad_samples), (0, 0, 0));
}

#[test]
#[ignore = "a load test"]
fn a_flooding_trunk_is_rejected_but_other_trunks_and_emergency_calls_are_not() {
    let lab = Lab::alone();
    let trial = Trial::start(&lab, "");
    let peak = trial.rough_peak();
    let bystander = trial.bystander();
    let answered = trial.steady(4.0 * peak, Duration::from_secs(2), || {
        assert!(trial.node.metric("tandem_overload_level", "") > 0.2);
        let (plain, controlled) = (trial.rejection(";rport"), trial.rejection(";rport;oc;oc-algo=\"loss\""));
        assert!(plain.contains("Retry-After: 1\r\n"), "{plain}");
        assert!(controlled.contains(";oc-validity=") && !controlled.contains("Retry-After"), "{controlled}");
        for emergency in ["112", "*67112"] {
            assert_eq!(trial.rejections(emergency, ";rport"), [""; 0]);
        }
    });
    let outages = trial.node.json(&["report", "outages", "--since", "1h"]);
    let mut rows = outages["rows"].as_array().expect("rows").iter();
    assert!(rows.any(|it| it["cause"] == "overloaded" && it["downtime_seconds"].as_f64() >= Some(1.0)), "{outages}");
    // Far below the target, because other processes may take the core at any time.
    timing::target(answered > 0.4 * peak, &format!("{answered:.0}/s answered, with a peak of {peak:.0}/s"));
    assert_unharmed(bystander);
}

#[test]
#[ignore = "takes four minutes"]
fn figure_throughput_at_two_five_and_ten_times_the_peak() {
    let (lab, time) = (Lab::alone(), Duration::from_secs(5));
    let trial = Trial::start(&lab, "");
    let rough = trial.rough_peak();
    let bystander = trial.bystander();
    // A shared machine changes its speed within seconds, so the loads take turns and each gets its mean. The peak is
    // the best of these means. The lowest load is just enough to keep the node busy.
    let (mut peak, mut sums) = (rough, [0.0; 4]);
    for round in 1..=ROUNDS {
        for (sum, times) in sums.iter_mut().zip([1.3, 2.0, 5.0, 10.0]) {
            *sum += trial.steady(times * peak, time, || {});
        }
        peak = sums.into_iter().fold(0.0, f64::max) / f64::from(round);
    }
    let [_, percent @ ..] = sums.map(|sum| (100.0 * sum / f64::from(ROUNDS) / peak).round());
    report(&format!("peak {peak:.0}/s; answered at 2, 5 and 10 times the peak: {percent:?} % of it"));
    assert_unharmed(bystander);
    assert!(percent[0] >= 95.0 && percent[1] >= 90.0 && percent[2] >= 85.0, "{percent:?}");
}

#[test]
#[ignore = "needs a release build"]
fn figure_a_flood_above_the_rate_limit_of_its_address_is_rejected_and_not_dropped() {
    let lab = Lab::alone();
    let trial = Trial::start(&lab, "");
    trial.steady(24_000.0, Duration::from_secs(5), || {});
    assert_eq!(trial.node.metric("tandem_sip_rejected_total", "reason=\"source_rate\""), 0.0);
}

#[test]
#[ignore = "a load test for a release build"]
fn an_overloaded_node_is_not_fenced() {
    flood_the_leader(Duration::from_secs(4));
}

#[test]
#[ignore = "loads the whole machine"]
fn figure_an_overloaded_node_is_not_fenced() {
    flood_the_leader(Duration::from_secs(15));
}

fn flood_the_leader(duration: Duration) {
    let lab = Lab::alone();
    let cluster = Cluster::serving(&lab);
    let node = cluster.member(&cluster.leader().expect("a leader"));
    let (pbx, carrier) = (SocketAddr::new(lab.host(PBX), 0), SocketAddr::new(lab.host(ALPHA), CARRIER_PORT));
    let defaults = Options::new(pbx, Some(carrier), node.sip().parse().expect("an address"));
    let options = Options { rate: 20_000.0, duration, hold: Duration::from_millis(200), ..defaults };
    let calls = Generator::start(options, load::run).finish();
    report(&format!("{} of {} calls answered, failures {:?}", calls.answered, calls.offered, calls.failures));
    assert!(node.metric("tandem_sip_rejected_total", "reason=\"overload\"") > 0.0, "the node was not overloaded");
    for name in ["tandem_takeover_calls_total", "tandem_calls_abandoned_total", "tandem_calls_resumed_total"] {
        assert!(cluster.members().iter().all(|member| member.metric(name, "") == 0.0), "{name}\n{}", cluster.logs());
    }
    assert_eq!((calls.failed_answered, calls.moved), (0, 0));
}
