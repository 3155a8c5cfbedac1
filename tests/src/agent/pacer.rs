//! Calls at a steady pace, each hung up as soon as it is answered: how long does an INVITE wait for its first answer?
//!
//! The schedule never waits for a response, so a stalled node affects every call placed during the stall.

use super::{CALLER, endpoint, silent_sdp, udp};
use crate::Lab;
use crate::process::{report, sleep_until};
use sip_agent::{DialogId, Endpoint, Flow, Message, Script, UserAgent};
use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// How many of the slowest calls are listed.
const LISTED_SLOW_CALLS: usize = 24;

/// Places calls until it is dropped.
pub struct Pacer {
    agent: Arc<UserAgent<Calls>>,
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

/// How long INVITEs waited for their first response of any kind.
#[derive(Clone, Debug, Default)]
pub struct InviteLatencies {
    /// In ascending order; one that had none yet counts with its age.
    pub waits: Vec<Duration>,
    /// INVITEs that have no response yet.
    pub open: usize,
    /// The number of INVITEs for each final status code.
    pub codes: BTreeMap<u16, usize>,
    /// The longest delay in placing a call. The placing thread has top priority, so this measures how long the machine
    /// gave it no CPU.
    pub late: Duration,
    /// When each was placed, where, and how long it waited; the longest first.
    pub slowest: Vec<(Instant, SocketAddr, Duration)>,
}

impl InviteLatencies {
    /// The wait time at this quantile (0 to 1).
    pub fn quantile(&self, share: f64) -> Duration {
        let last = self.waits.len().saturating_sub(1);
        self.waits.get((last as f64 * share).ceil() as usize).copied().unwrap_or_default()
    }
}

impl fmt::Display for InviteLatencies {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [p50, p99, p999, most] = [0.5, 0.99, 0.999, 1.0].map(|share| self.quantile(share));
        write!(f, "{} times, p50 {p50:?}, p99 {p99:?}, p99.9 {p999:?}, longest {most:?}", self.waits.len())?;
        if self.late > Duration::ZERO { write!(f, ", placed late by {:?} at most", self.late) } else { Ok(()) }
    }
}

impl Pacer {
    /// One call every `every` from this host and port, at each node in turn.
    pub fn start(lab: &Lab, from: (u8, u16), nodes: &[String], called: &str, every: Duration) -> Self {
        let endpoint = endpoint(lab, from.0, from.1, "agent");
        let (nodes, called) = (Vec::from_iter(nodes.iter().map(|node| udp(node))), called.to_owned());
        // Both threads inherit the priority of this one.
        let starting = std::thread::spawn(move || {
            go_first();
            let (agent, stop) =
                (Arc::new(UserAgent::start(endpoint, Calls::default())), Arc::new(AtomicBool::new(false)));
            let (caller, stopped) = (Arc::clone(&agent), Arc::clone(&stop));
            let thread = std::thread::spawn(move || place(&caller, &nodes, &called, every, &stopped));
            Self { agent, stop, thread: Some(thread) }
        });
        starting.join().expect("the threads start")
    }

    /// The calls that were placed between two moments.
    pub fn between(&self, from: Instant, to: Instant) -> InviteLatencies {
        let calls = self.agent.with(|_, calls| calls.0.clone());
        let mut waits = InviteLatencies::default();
        for call in calls.values().filter(|call| call.sent >= from && call.sent < to) {
            let waited = call.waited.unwrap_or_else(|| call.sent.elapsed());
            waits.waits.push(waited);
            waits.slowest.push((call.sent, call.node, waited));
            waits.open += usize::from(call.waited.is_none());
            waits.late = waits.late.max(call.late);
            if let Some(code) = call.code {
                *waits.codes.entry(code).or_default() += 1;
            }
        }
        waits.waits.sort_unstable();
        waits.slowest.sort_unstable_by_key(|(_, _, waited)| std::cmp::Reverse(*waited));
        waits.slowest.truncate(LISTED_SLOW_CALLS);
        waits
    }
}

impl Drop for Pacer {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        self.thread.take().map(JoinHandle::join);
    }
}

/// Raises this thread's priority above all non-system threads. Real callers have their own machines, so scheduling
/// delays of the test's threads must not count against the nodes.
fn go_first() {
    let thread = std::fs::read_link("/proc/thread-self").expect("proc is there");
    let id = thread.file_name().expect("it ends with the thread's id");
    let changed = Command::new("chrt").args(["--fifo", "--pid", "1"]).arg(id).output();
    match changed {
        Ok(output) if output.status.success() => {}
        Ok(output) => {
            report(&format!("a caller's thread waits as any other: {}", String::from_utf8_lossy(&output.stderr)))
        }
        Err(error) => report(&format!("a caller's thread waits as any other: chrt: {error}")),
    }
}

/// Times each call, and hangs up when it is answered.
#[derive(Default)]
struct Calls(BTreeMap<DialogId, Call>);

#[derive(Clone)]
struct Call {
    node: SocketAddr,
    sent: Instant,
    /// After the moment that the schedule has.
    late: Duration,
    /// From the INVITE to the first answer.
    waited: Option<Duration>,
    /// Of the final answer.
    code: Option<u16>,
}

impl Script for Calls {
    fn on_message(&mut self, endpoint: &mut Endpoint, id: Option<DialogId>, message: &Message) {
        let (Some(id), Some(code), "INVITE") = (id, message.code, &*message.method) else { return };
        let Some(call) = self.0.get_mut(&id) else { return };
        call.waited.get_or_insert(message.arrived - call.sent);
        call.code = (code >= 200).then_some(code);
        if code / 100 == 2 {
            endpoint.request(id, "BYE", "", "");
        }
    }
}

fn place(agent: &UserAgent<Calls>, nodes: &[Flow], called: &str, every: Duration, stop: &AtomicBool) {
    let began = Instant::now();
    for (number, node) in (0..).zip(nodes.iter().cycle()) {
        let due = began + every * number;
        sleep_until(due);
        let late = due.elapsed();
        if stop.load(Ordering::Relaxed) {
            return;
        }
        agent.with(|endpoint, calls| {
            let id = endpoint.call(CALLER, called, *node, &silent_sdp(endpoint));
            calls.0.insert(id, Call { node: node.remote, sent: endpoint[id].sent, late, waited: None, code: None });
        });
    }
}
