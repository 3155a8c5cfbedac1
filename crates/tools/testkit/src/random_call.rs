//! Random calls over a faulty network with switch failures, deterministic for a seed.

use crate::agent::{AgentScript, ScriptedFinalResponse, ScriptedProvisionalResponse};
use crate::net::{NetworkFaults, SimulatedNetwork};
use crate::tables;
use crate::world::World;
use std::time::Duration;

/// Settings for a random call.
#[derive(Clone, Copy, Debug, Default)]
pub struct RandomCallSettings {
    /// The network faults.
    pub faults: NetworkFaults,
    /// After every input, replace each call with one restored from its checkpoint, if it has one.
    pub restores: bool,
    /// Maximum number of switch failures, each followed by a takeover.
    pub deaths: u32,
    /// The switch fails while processing an input rather than after it.
    pub torn: bool,
    /// The longest time until another switch takes over.
    pub outage: Duration,
}

const RANDOM_CALL_RUN_DURATION: Duration = Duration::from_secs(6 * 3600);

fn ms(net: &mut SimulatedNetwork, limit: u64) -> Duration {
    Duration::from_millis(net.random(limit))
}

fn callee(net: &mut SimulatedNetwork) -> AgentScript {
    let rings = (0..net.random(4))
        .map(|_| ScriptedProvisionalResponse {
            after: ms(net, 3_000),
            code: [180, 183, 181][usize::try_from(net.random(3)).unwrap_or(0)],
            sdp: net.random(2) == 0,
            reliable: net.random(4) == 0,
            fork: u8::try_from(net.random(3)).unwrap_or(0),
        })
        .collect();
    let codes = [200, 200, 200, 486, 503, 480, 404, 302];
    let answers = (0..=net.random(2))
        .map(|_| ScriptedFinalResponse {
            after: ms(net, 5_000),
            code: codes[usize::try_from(net.random(8)).unwrap_or(0)],
            fork: u8::try_from(net.random(3)).unwrap_or(0),
        })
        .collect();
    AgentScript {
        sdp: net.random(8) != 0,
        rings,
        answers,
        cancel: None,
        hangup: (net.random(2) == 0).then(|| ms(net, 60_000)),
        unresponsive: net.random(12) == 0,
        ..AgentScript::default()
    }
}

fn caller(net: &mut SimulatedNetwork) -> AgentScript {
    let mut headers = Vec::new();
    if net.random(3) == 0 {
        headers.push(("Supported", "100rel, timer".to_owned()));
    }
    AgentScript {
        sdp: net.random(6) != 0,
        cancel: (net.random(3) == 0).then(|| ms(net, 6_000)),
        hangup: (net.random(2) == 0).then(|| ms(net, 60_000)),
        headers,
        ..AgentScript::default()
    }
}

/// A callee that usually answers, so that calls get as far as a transfer.
fn willing(net: &mut SimulatedNetwork) -> AgentScript {
    let mut script = callee(net);
    if net.random(4) != 0 {
        script.answers = vec![ScriptedFinalResponse { after: ms(net, 3_000), code: 200, fork: 0 }];
        script.sdp = net.random(16) != 0;
        script.unresponsive = false;
        script.hangup = script.hangup.filter(|_| net.random(2) == 0);
    }
    script.busy = u32::try_from(net.random(3)).unwrap_or(0);
    script
}

/// Plays a random call to its end.
#[must_use]
pub fn play(seed: u64, how: &RandomCallSettings) -> World {
    play_with(seed, how, |_| {})
}

/// Like [`play`], in a world that `prepare` changes before the call begins.
#[must_use]
pub fn play_with(seed: u64, how: &RandomCallSettings, prepare: impl FnOnce(&mut World)) -> World {
    let mut rng = SimulatedNetwork::new(seed, NetworkFaults::default());
    let transfers = seed % 2 == 1;
    let callees = match transfers {
        true => (0..3).map(|_| willing(&mut rng)).collect(),
        false => vec![callee(&mut rng), callee(&mut rng)],
    };
    let mut caller = caller(&mut rng);
    if transfers {
        caller.cancel = None;
        caller.busy = u32::try_from(rng.random(3)).unwrap_or(0);
    }
    let mut world = World::new(seed, how.faults, caller, callees);
    if transfers {
        world.node.view = tables::transfers();
    }
    world.node.restores = how.restores;
    if rng.random(10) == 0 {
        world.node.policy.no_ports = true;
    }
    prepare(&mut world);
    world.call("442071230000");
    let mut deaths = how.deaths;
    for _ in 0..rng.random(6) {
        let pause = ms(&mut rng, 8_000);
        pass(&mut world, &mut rng, how, &mut deaths, pause);
        let who = usize::try_from(rng.random(world.agents.len() as u64)).unwrap_or(0);
        let method = ["INVITE", "UPDATE", "INFO"][usize::try_from(rng.random(3)).unwrap_or(0)];
        let offers = rng.random(4) != 0;
        if transfers && rng.random(2) == 0 {
            let number = ["4930123456", "33123456789", "44207123000", "7495", "8135"];
            let number = number[usize::try_from(rng.random(5)).unwrap_or(0)];
            let leaves = rng.random(3) == 0;
            world.act(who, |agent, now| {
                if agent.is_talking() {
                    agent.refer(now, &format!("<sip:+{number}@example.com>"));
                    // RFC 3261 §15: the callee waits for the ACK.
                    if leaves && (who == 0 || agent.seen.acks > 0) {
                        agent.hang_up(now);
                    }
                }
            });
            continue;
        }
        world.act(who, |agent, now| {
            if agent.is_talking() {
                let body = if offers { agent.describe("sendonly") } else { Default::default() };
                agent.request(now, method, "application/sdp", &body);
            }
        });
    }
    let rest = ms(&mut rng, 90_000);
    if how.deaths > 0 {
        pass(&mut world, &mut rng, how, &mut deaths, rest);
    }
    world.run_for(RANDOM_CALL_RUN_DURATION);
    world
}

/// Advances time, possibly with switch failures and takeovers.
fn pass(world: &mut World, rng: &mut SimulatedNetwork, how: &RandomCallSettings, deaths: &mut u32, mut time: Duration) {
    while *deaths > 0 && rng.random(3) != 0 {
        *deaths -= 1;
        let before = ms(rng, u64::try_from(time.as_millis()).unwrap_or(0));
        if how.torn {
            world.run_for(before);
            world.node.fuse = Some(rng.random(12));
            let after = ms(rng, 2_000);
            world.run_for(after);
        } else {
            world.run_for(before);
        }
        time = time.saturating_sub(before);
        world.node.is_dead = true;
        let outage = ms(rng, u64::try_from(how.outage.as_millis()).unwrap_or(0) + 1);
        world.run_for(outage);
        world.fail_over(outage);
    }
    world.run_for(time);
}
