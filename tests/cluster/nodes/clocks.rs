//! A node's wall clock jumps by an hour, which affects only the times in its CDRs.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant, SystemTime};

use tests::cluster::{ALPHA, CARRIER_PORT, PBX};
use tests::process::{report, sleep_until, wait_until};
use tests::wall_clock::{HOUR_SECONDS, WallClock};
use tests::{Agent, Cdr, Cluster, Lab};

use crate::nodes::wan_latency::steady;
use crate::signalling::calls::wide_of;

/// The node whose clock jumps.
const SKEWED_NODE: &str = "lon-1";
/// How long to observe after a jump: longer than any lease, failure detection or retransmission.
const OBSERVATION_TIME: Duration = Duration::from_secs(4);
/// Pause between rounds of calls. Unpaced calls starve the nodes of CPU, and a lease then expires without any clock
/// jump.
const ROUND_INTERVAL: Duration = Duration::from_millis(100);
const WAIT_TIMEOUT: Duration = Duration::from_secs(20);
/// A record is in a closed file soon after the call.
const CDR_TIMEOUT: Duration = Duration::from_secs(40);
/// The phone's host number, and its number of the tables.
const PHONE: u8 = 130;
const NUMBER: &str = "442071230001";

/// Seconds since 1970 of an RFC 3339 time in UTC.
fn seconds(time: &str) -> i64 {
    let number = |from: usize, to: usize| time.get(from..to).and_then(|text| text.parse::<i64>().ok());
    let part = |from, to| number(from, to).unwrap_or_else(|| panic!("`{time}` is not a valid time"));
    let (year, month, day) = (part(0, 4), part(5, 7), part(8, 10));
    // Days of the civil calendar, counted from a March, so that a leap day is the last of its year.
    let (y, m) = if month > 2 { (year, month - 3) } else { (year - 1, month + 9) };
    let days = 365 * y + y / 4 - y / 100 + y / 400 + (153 * m + 2) / 5 + day - 719_469;
    days * 86_400 + part(11, 13) * 3_600 + part(14, 16) * 60 + part(17, 19)
}

fn now() -> i64 {
    let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).expect("after 1970");
    i64::try_from(since.as_secs()).expect("not so late")
}

/// Partners, and the calls that were up before any jump: one at each node.
struct World<'c> {
    cluster: &'c Cluster<'c>,
    pbx: Agent,
    phone: Agent,
    standing: Vec<(String, String)>,
    began: Instant,
}

impl World<'_> {
    /// For a while, checks that new calls work at every node, established calls stay up, and the phone can be called
    /// through all nodes.
    #[track_caller]
    fn goes_on(&self) {
        let until = Instant::now() + OBSERVATION_TIME;
        while Instant::now() < until {
            for (call, node) in &self.standing {
                // Packets queued in the sockets when a clock jumps ahead are dropped, because the machine may have been
                // paused. They are retransmitted.
                let reported = (0..2).find_map(|_| self.pbx.ask(call, "INFO", node)).map(|(code, _)| code);
                assert_eq!(reported, Some(200), "a standing call at {node}\n{}", self.cluster.logs());
                let called = self.pbx.dial(node, NUMBER, WAIT_TIMEOUT);
                let called = called.unwrap_or_else(|code| panic!("{node}: {code}\n{}", self.cluster.logs()));
                assert_eq!(self.pbx.ask(&called, "BYE", node).map(|(code, _)| code), Some(200), "at {node}");
            }
            sleep_until(Instant::now() + ROUND_INTERVAL);
        }
        assert!(self.phone.talks(0, WAIT_TIMEOUT), "the phone's calls have ended");
    }

    /// A short call at the node whose clock jumps, and the true times before and after it, in seconds since 1970.
    #[track_caller]
    fn short_call(&self) -> (String, i64, i64) {
        let (node, began) = (self.cluster.member(SKEWED_NODE).sip(), now());
        let call = self.pbx.dial(&node, "4420123456", WAIT_TIMEOUT).expect("answered");
        assert_eq!(self.pbx.ask(&call, "BYE", &node).map(|(code, _)| code), Some(200));
        (call, began, now())
    }

    /// The record of a call at that node.
    #[track_caller]
    fn record(&self, call: &str) -> Cdr {
        let mut record = None;
        wait_until("the record of a call", CDR_TIMEOUT, || {
            let mut cdrs = self.cluster.member(SKEWED_NODE).cdrs().into_iter();
            record = cdrs.find(|cdr| cdr.ingress_call_id == call && cdr.last);
            record.is_some()
        });
        record.expect("it was found")
    }
}

#[test]
fn a_wall_clock_that_jumps_by_an_hour_changes_nothing() {
    let lab = Lab::shared();
    let mut cluster = Cluster::new(&lab, local_cluster::bundled::three_sites().expect("valid"));
    let clock = WallClock::of(&mut cluster, &lab, SKEWED_NODE);
    cluster.serve();
    let (pbx, phone) = (Agent::bind(&lab, PBX, 5060), Agent::bind(&lab, PHONE, 5060));
    let _carrier = Agent::bind(&lab, ALPHA, CARRIER_PORT);
    assert_eq!(phone.register(&cluster.member(SKEWED_NODE).sip(), "alice", "alice-secret"), 200);
    let began = Instant::now();
    let stand = |node: String| (pbx.dial(&node, "4420123456", WAIT_TIMEOUT).expect("answered"), node);
    let standing = cluster.sip().into_iter().map(stand).collect();
    let world = World { cluster: &cluster, pbx, phone, standing, began };
    let ended = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let watch = scope.spawn(|| steady(&cluster, Duration::ZERO, &ended));
        let work = scope.spawn(|| jumps(&world, &clock));
        let worked = work.join();
        ended.store(true, Ordering::Relaxed);
        let least = watch.join().expect("nothing happens");
        worked.expect("calls go on");
        report(&format!("a clock jumped by hours to and fro; no lease had less than {least} ms left"));
    });
}

/// After a stall or a jump, a node without a lease silences the replicated calls that it had.
#[test]
#[ignore = "needs five nodes"]
fn new_calls_are_answered_without_a_quorum_right_after_a_stall() {
    let lab = Lab::shared();
    let (mut cluster, pbx, _carrier) = wide_of(&lab, Cluster::five_nodes(&lab));
    cluster.kill_together(&["fra-1", "fra-2", "lon-2"]);
    let [stalled, standby] = ["lon-1", "ams-1"].map(|name| cluster.member(name));
    cluster.pause(stalled.name());
    sleep_until(Instant::now() + Duration::from_millis(1_200));
    cluster.resume(stalled.name());
    wait_until("the node is isolated", WAIT_TIMEOUT, || stalled.log().contains("this node is isolated"));
    wait_until("a call is replicated", WAIT_TIMEOUT, || {
        pbx.dial(&stalled.sip(), "4420123456", OBSERVATION_TIME).expect("answered");
        sleep_until(Instant::now() + ROUND_INTERVAL);
        standby.metric("tandem_checkpoints_kept", "") > 0.0
    });
}

/// Forwards, and back over the true time.
#[track_caller]
fn jumps(world: &World<'_>, clock: &WallClock) {
    let (mut short, answered) = (Vec::new(), Instant::now());
    for ahead in [HOUR_SECONDS, -HOUR_SECONDS] {
        clock.set(ahead);
        world.goes_on();
        short.push((world.short_call(), ahead));
    }
    let (own, node) =
        &world.standing[world.cluster.members().iter().position(|m| m.name() == SKEWED_NODE).expect("there")];
    let shortest = answered.elapsed().as_millis();
    assert_eq!(world.pbx.ask(own, "BYE", node).map(|(code, _)| code), Some(200));
    let longest = world.began.elapsed().as_millis();
    let record = world.record(own);
    let reported = record.duration_ms.expect("it was answered");
    // The CDR rounds both of its times to milliseconds.
    assert!(
        (shortest - 1..=longest + 1).contains(&reported.into()),
        "the call lasted {shortest} to {longest} ms: {record:?}"
    );
    for ((call, began, ended), ahead) in short {
        let record = world.record(&call);
        let started = seconds(&record.started) - ahead;
        assert!((began - 1..=ended + 1).contains(&started), "not {ahead} s ahead of {began}: {record:?}");
        assert!(record.duration_ms.is_some_and(|ms| ms / 1_000 <= ended.abs_diff(began)), "a short call: {record:?}");
    }
    assert_eq!(world.phone.register(node, "alice", "alice-secret"), 200, "it registers again");
}
