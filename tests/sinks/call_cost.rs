//! What a production call costs three nodes in threads, traffic and reads. Unlike CPU time, these hardly depend on the
//! machine's load.

use crate::carrier::{self, section};
use crate::receiver::Receiver;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;
use tests::cluster::{ALPHA, CARRIER_PORT, Member};
use tests::prerequisites::{self, Tool};
use tests::process::{Process, report, wait_until};
use tests::{Cluster, Lab, node};

const CPS: u32 = 25;
const SECONDS: u32 = 12;
const WAIT_TIMEOUT: Duration = Duration::from_secs(60);
/// Threads start with a node's periodic work, not with its calls. This is 0.02 per call at 200 CPS.
const MAX_THREADS_PER_SECOND: f64 = 4.0;
/// The limits per call.
const MAX_BYTES_BETWEEN_NODES: f64 = 7_000.0;
const MAX_BYTES_READ: f64 = 3_000.0;

/// Totals of all nodes since they started.
struct Usage {
    threads: f64,
    bytes_between_nodes: f64,
    bytes_read: f64,
}

impl Usage {
    fn of(lab: &Lab, cluster: &Cluster<'_>) -> Self {
        Self {
            threads: cluster.members().iter().map(|member| threads_started(lab, member)).sum(),
            bytes_between_nodes: cluster.members().iter().map(bytes_exchanged_with).sum(),
            bytes_read: cluster.members().iter().map(bytes_read).sum(),
        }
    }
}

/// Writes a script that runs the executable with its new threads traced. Attached to a running process, strace would
/// stop it at every system call, and overload the node.
fn write_traced_executable(lab: &Lab) -> PathBuf {
    let options = "-D -f --seccomp-bpf --successful-only -e trace=clone,clone3 -e signal=none";
    let (trace, executable) = (lab.path("trace"), node::executable());
    let script =
        format!("#!/bin/sh\nexec strace {options} -o '{}'.$$ '{}' \"$@\"\n", trace.display(), executable.display());
    let path = lab.write("traced", &script);
    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o755)).expect("it is ours");
    path
}

fn threads_started(lab: &Lab, member: &Member) -> f64 {
    let trace = std::fs::read_to_string(lab.path(&format!("trace.{}", member.process_id()))).expect("it is traced");
    trace.matches("CLONE_THREAD").count() as f64
}

/// The sum of the numbers that follow `label`.
fn sum_after(text: &str, label: &str) -> f64 {
    let numbers = text.split(label).skip(1).filter_map(|rest| rest.split_whitespace().next()?.parse::<f64>().ok());
    numbers.sum()
}

/// The bytes in both directions of the connections that other nodes have opened to this one.
fn bytes_exchanged_with(member: &Member) -> f64 {
    let sockets = Command::new("ss").args(["-tinH", "src", &member.node().mesh.to_string()]).output().expect("ss runs");
    let sockets = String::from_utf8_lossy(&sockets.stdout);
    sum_after(&sockets, "bytes_acked:") + sum_after(&sockets, "bytes_received:")
}

fn bytes_read(member: &Member) -> f64 {
    sum_after(&std::fs::read_to_string(format!("/proc/{}/io", member.process_id())).expect("it runs"), "rchar:")
}

#[test]
fn production_call_starts_no_thread_and_stays_within_its_bytes() {
    if !prerequisites::has(Tool::Strace) {
        return;
    }
    let lab = Lab::alone();
    let receiver = Receiver::start(&lab);
    receiver.discard();
    let mut cluster = Cluster::new(&lab, local_cluster::bundled::three_sites().expect("valid"));
    cluster.members().iter().for_each(|member| member.configure(&section(&receiver.config())));
    let traced = write_traced_executable(&lab);
    for name in ["fra-1", "lon-1", "ams-1"] {
        cluster.install(name, Some(&traced));
    }
    cluster.serve();
    let (url, secret) = (receiver.config().url, receiver.config().secret.expect("it signs"));
    let webhook = format!("[[webhook]]\nname = 'crm'\nurl = '{url}'\nsecret = '{secret}'\nevents = ['call.ended']\n");
    let tables = carrier::tables(&lab).replace("bypass", "relay") + &webhook;
    cluster.wait_revision(cluster.apply("fra-1", &tables), WAIT_TIMEOUT);

    let total = |name, labels| cluster.members().iter().map(|member| member.metric(name, labels)).sum::<f64>();
    let place_calls = |seconds: u32| {
        let ends = format!("--caller={}:5060 --callee={}:{CARRIER_PORT}", lab.host(carrier::PBX), lab.host(ALPHA));
        let options = format!("load {ends} --target={} --rate={CPS} --seconds={seconds} --hold=0.5", cluster.sip()[0]);
        let mut load = Process::start(Command::new(node::executable()).args(options.split(' ')), lab.dir(), "load");
        assert!(load.wait(WAIT_TIMEOUT).success(), "{}", load.output());
    };
    // The first calls open stores and connections.
    place_calls(2);

    let (before, began) = (Usage::of(&lab, &cluster), std::time::Instant::now());
    assert!(before.threads > 0.0, "strace has not seen the threads that every node starts");
    place_calls(SECONDS);
    let (after, seconds) = (Usage::of(&lab, &cluster), began.elapsed().as_secs_f64());
    let threads = after.threads - before.threads;

    let calls = f64::from(CPS * SECONDS);
    let between_nodes = (after.bytes_between_nodes - before.bytes_between_nodes) / calls;
    let read = (after.bytes_read - before.bytes_read) / calls;
    let found = format!(
        "{threads} threads in {seconds:.0} s; per call, {between_nodes:.0} bytes between nodes and {read:.0} read"
    );
    report(&found);
    assert!(threads / seconds <= MAX_THREADS_PER_SECOND && read <= MAX_BYTES_READ, "{found}");
    assert!((MAX_BYTES_BETWEEN_NODES / 4.0..=MAX_BYTES_BETWEEN_NODES).contains(&between_nodes), "{found}");
    wait_until("the webhook has every call", WAIT_TIMEOUT, || {
        total("tandem_webhook_attempts_total", "result=\"delivered\"") >= f64::from(CPS * (SECONDS + 2))
    });
}
