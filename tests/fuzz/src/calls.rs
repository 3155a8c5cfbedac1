//! Input sequences into a call, and the checkpoints that nodes send each other.

use call::{Call, NodeContext};
use std::sync::LazyLock;
use std::time::Duration;
use testkit::{Agent, AgentScript, NetworkFaults, World};

/// The most steps of one input.
const MAX_STEPS: usize = 48;
/// The action that ends a call.
const HANG_UP: u8 = 7;

static TABLES: LazyLock<routing::View> = LazyLock::new(testkit::tables::transfers);

fn calling() -> World {
    let mut world = World::new(
        1,
        NetworkFaults::default(),
        AgentScript::default(),
        vec![AgentScript::default(), AgentScript::default()],
    );
    world.node.view = TABLES.clone();
    world.call("442071230000");
    world
}

/// A call in which each pair of bytes is one step: an action, and its party or argument. Whatever happens, the call
/// must end and release all that it holds.
pub fn call(data: &[u8]) -> bool {
    let mut world = calling();
    for step in data.chunks_exact(2).take(MAX_STEPS) {
        let (action, value) = (step[0] % 8, step[1]);
        match action {
            0 => world.run_for(Duration::from_millis(u64::from(value).pow(2))),
            1 => {
                let [loss, duplication, jitter_ms] = [0, 2, 4].map(|shift| u64::from(value >> shift & 3) * 100);
                world.net.set_faults(NetworkFaults { loss, duplication, jitter_ms });
            }
            _ => world.act(usize::from(value % 3), |agent, now| act(agent, now, action, value / 3)),
        }
    }
    // Hang up, because hours of session refreshes until the duration limit would take most of the time.
    world.run_for(Duration::from_secs(60));
    (0..world.agents.len()).for_each(|party| world.act(party, |agent, now| act(agent, now, HANG_UP, 0)));
    world.run_for(Duration::from_secs(6 * 3_600));
    let node = &world.node;
    assert!(node.ended == node.made && node.books.is_balanced(), "{:?}\n{}", node.books, world.trace());
    node.made > 0
}

fn act(agent: &mut Agent, now: primitives::clock::Now, action: u8, choice: u8) {
    let pick = |options: &[&'static str]| options[usize::from(choice) % options.len()];
    if !agent.is_talking() {
        return;
    }
    match action {
        2 | 3 => {
            let body = agent.describe(pick(&["sendrecv", "sendonly", "recvonly", "inactive"]));
            agent.request(now, if action == 2 { "INVITE" } else { "UPDATE" }, "application/sdp", &body);
        }
        4 => agent.request(now, pick(&["INVITE", "UPDATE", "INFO", "OPTIONS", "NOTIFY", "PRACK", "MESSAGE"]), "", b""),
        5 => agent.refer(now, pick(&["<sip:+4930123456@h>", "<sip:+33123456789@h>", "<sip:7495@h>", "<sip:h>"])),
        6 => agent.request(now, "INFO", "application/dtmf-relay", b"Signal=5\r\nDuration=160\r\n"),
        _ => agent.hang_up(now),
    }
}

/// The checkpoint of an answered call with the input XORed onto it, so that it follows the format as that changes.
pub fn checkpoint(data: &[u8]) -> bool {
    thread_local! {
        static ANSWERED_CALL: World = {
            let mut world = calling();
            world.run_for(Duration::from_secs(5));
            world
        };
    }
    ANSWERED_CALL.with(|World { node, now, .. }| {
        let mut bytes = node.calls[0].checkpoint(*now);
        bytes.resize(bytes.len().max(data.len()), 0);
        bytes.iter_mut().zip(data).for_each(|(byte, mask)| *byte ^= mask);
        let context = NodeContext { view: &node.view, settings: &node.settings, locals: &node.locals };
        Call::restore(&bytes, Duration::from_secs(1), &context, *now).is_ok()
    })
}
