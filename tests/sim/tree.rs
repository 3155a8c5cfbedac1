//! Compares the supervision tree of a simulated node with that of the executable.

use crate::receivers::{SECRET, SINK};
use std::collections::BTreeSet;
use supervise::SupervisedActorStatus;
use tests::{Lab, Node};

/// The actors that only the executable has.
const NOT_SIMULATED: [&str; 7] = [
    // Listens on a real socket. The simulation calls the control plane directly.
    "http",
    // Relays RTP on a real thread. The simulation derives audio from the relay's sessions.
    "node/relay/relay_shard",
    // Writes to RocksDB, which has real threads. A simulated node gets its registrations back from the others.
    "node/registrations/registrations_disk",
    // These serve the process, which simulated nodes share: its signals, its log and its eBPF program.
    "reload",
    "panic_injection",
    "log",
    "kernel_forwarding",
];

/// The path of each actor, one per line.
pub(crate) fn paths(parent: &str, actors: &[SupervisedActorStatus]) -> String {
    let lines = |actor: &SupervisedActorStatus| {
        let path = format!("{parent}{}", actor.name);
        format!("{path}\n{}", paths(&format!("{path}/"), &actor.children))
    };
    actors.iter().map(lines).collect()
}

/// Panics unless the executable, configured like a simulated node, has the same [`paths`]. The clock of this process
/// is frozen (`mad-turmoil`), so only the test runner's timeout ends the wait for a node that hangs.
pub(crate) fn assert_same(simulated: &str) {
    let lab = Lab::shared();
    let sink = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let config = format!(
        "[[records.sink]]\nkind = 'http'\nname = '{SINK}'\nurl = 'http://{}/'\nsecret = '{SECRET}'\n{}",
        sink.local_addr().expect("bound"),
        tests::node::backup_section(&lab)
    );
    let node = Node::start_empty(&lab, &config);
    let (listing, mut path, mut real) = (node.json(&["actors"]), Vec::new(), BTreeSet::new());
    for actor in listing["actors"].as_array().expect("a list") {
        path.truncate(actor["depth"].as_u64().expect("a number") as usize);
        path.push(actor["name"].as_str().expect("a name"));
        real.insert(path.join("/"));
    }
    node.stop();
    real.retain(|path| !NOT_SIMULATED.contains(&path.as_str()));
    let simulated: BTreeSet<String> = simulated.split_whitespace().map(str::to_owned).collect();
    let [missing, extra] = [&real - &simulated, &simulated - &real];
    assert!(missing.is_empty() && extra.is_empty(), "the simulation lacks {missing:?}, and the executable {extra:?}");
}
