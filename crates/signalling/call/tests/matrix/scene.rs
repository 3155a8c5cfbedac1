//! A running case: its parties and their actions.

use call::effect::MediaSide;
use call::input::AudioStreamEndReason;
use call::{CallId, Effect, Input};
use std::time::Duration;
use testkit::{Agent, World};
use transcoder::Digit;

/// The party that stays in the call.
pub(super) const CALLER: usize = 0;
/// The party that joins it.
pub(super) const TARGET: usize = 1;
/// The phone of the account that orders the target's leg, and its second line.
pub(super) const PBX: usize = 2;
pub(super) const SECOND_LINE: usize = 3;
/// A carrier that may be tried before the target.
pub(super) const FIRST_CARRIER: usize = 4;
/// Another outside member of a ring group.
pub(super) const OTHER_MEMBER: usize = 5;
pub(super) const RECORDER: usize = 6;
pub(super) const OTHER_RECORDER: usize = 7;
/// A colleague of the caller, who enters the call with a Join header.
pub(super) const COLLEAGUE: usize = 8;
pub(super) const PARTIES: usize = 9;

pub(super) const DID: &str = "+442071230000";
pub(super) const MOBILE: &str = "+447700900123";

pub(super) type SceneStep = fn(&mut Scene);

pub(super) struct Scene {
    pub(super) world: World,
    /// The target's number.
    pub(super) number: &'static str,
    /// For how long each party has been in an answered call.
    pub(super) talk_seconds: [u64; PARTIES],
    /// The number of effects that failed nodes executed.
    lost_effects: usize,
}

impl Scene {
    pub(super) fn new(mut world: World, number: &'static str) -> Self {
        world.node.effects = Some(Vec::new());
        Self { world, number, talk_seconds: [0; PARTIES], lost_effects: 0 }
    }

    pub(super) fn wait(&mut self, seconds: u32) {
        for _ in 0..seconds {
            self.world.run_for(Duration::from_secs(1));
            for (seconds, agent) in self.talk_seconds.iter_mut().zip(&self.world.agents) {
                *seconds += u64::from(agent.is_talking());
            }
        }
    }

    pub(super) fn is_connected(&self) -> bool {
        [CALLER, TARGET].iter().all(|party| self.world.agents[*party].is_talking())
    }

    pub(super) fn effects(&self) -> &[(CallId, Effect)] {
        self.world.node.effects.as_deref().unwrap_or_default()
    }

    pub(super) fn effects_since_takeover(&self) -> &[(CallId, Effect)] {
        &self.effects()[self.lost_effects..]
    }

    /// The first line of every message, and then the switch's messages with SDP and the reasons in its CDRs.
    pub(super) fn trace(&self) -> String {
        let with_sdp = self.effects().iter().filter_map(|(_, effect)| {
            let Effect::Send { bytes, to, .. } = effect else { return None };
            let (head, sdp) = std::str::from_utf8(bytes).ok()?.split_once("\nm=")?;
            Some(format!("\nto {}: {} m={sdp:?}", to.remote, head.lines().next()?))
        });
        let reason =
            |row: &call::record::CdrRow| format!("\n{}: {} after {} ms", row.egress_trunk, row.reason, row.duration_ms);
        [self.world.trace()].into_iter().chain(with_sdp).chain(self.world.node.rows.iter().map(reason)).collect()
    }

    pub(super) fn take_over(&mut self) {
        self.lost_effects = self.effects().len();
        // An answer that crossed the takeover's own CANCEL would win the call.
        let crosses = |agent: &mut Agent| std::mem::take(&mut agent.script.answer_crosses_cancel);
        let crossing = Vec::from_iter(self.world.agents.iter_mut().map(crosses));
        self.world.fail_over(Duration::ZERO);
        let policy = &mut self.world.node.policy;
        if let Some((call, ports)) = policy.slow_call.zip(policy.withheld_ports.take()) {
            let world = &mut self.world;
            world.run_for(Duration::from_millis(50));
            world.node.input(world.now, &mut world.net, call, call::Input::Anchored(Some(ports.into())));
            world.flush();
        }
        self.wait(2);
        for (agent, crosses) in self.world.agents.iter_mut().zip(crossing) {
            agent.script.answer_crosses_cancel = crosses;
        }
    }

    /// Passes an input to the caller's call, unless that has ended.
    pub(super) fn input(&mut self, input: Input) {
        let world = &mut self.world;
        if !world.node.calls.is_empty() {
            world.node.input(world.now, &mut world.net, 0, input);
        }
    }

    pub(super) fn reinvite(&mut self, party: usize, direction: &str) {
        self.world.act(party, |agent, now| {
            let offer = agent.describe(direction);
            agent.request(now, "INVITE", "application/sdp", &offer);
        });
        self.wait(1);
    }

    fn replace_pbx(&mut self, parameters: &str) {
        let dialog = self.world.agents[PBX].dialog_id();
        self.world.agents[TARGET].script.headers.push(("Replaces", dialog + parameters));
        self.world.act(TARGET, |agent, now| agent.call(now, DID));
    }
}

pub(super) fn dial_target(scene: &mut Scene) {
    scene.world.call(scene.number);
}

pub(super) fn dial_did(scene: &mut Scene) {
    scene.world.call(DID);
}

pub(super) fn press<const KEY: u8>(scene: &mut Scene) {
    scene.input(Input::MediaDigit { to: MediaSide::B, digit: Digit { code: KEY, duration_ms: 80 } });
}

pub(super) fn lose_stream(scene: &mut Scene) {
    let fallback = schema::Destination::Number(MOBILE.parse().expect("a number"));
    scene.input(Input::Stream { attempt: 1, end: AudioStreamEndReason::Unreachable(fallback) });
}

/// The PBX transfers the caller, and hangs up without waiting for the result.
pub(super) fn refer(scene: &mut Scene) {
    let target = format!("<sip:{}@192.0.2.100>", scene.number);
    scene.world.act(PBX, |agent, now| agent.refer(now, &target));
    scene.world.run_for(Duration::from_millis(20));
    scene.world.act(PBX, Agent::hang_up);
}

/// The PBX holds the caller, and calls the target on its second line for this long.
pub(super) fn consult<const SECONDS: u32>(scene: &mut Scene) {
    scene.reinvite(PBX, "sendonly");
    scene.world.act(SECOND_LINE, |agent, now| agent.call(now, scene.number));
    scene.wait(SECONDS);
}

pub(super) fn join_lines(scene: &mut Scene) {
    let line = &scene.world.agents[SECOND_LINE];
    if !line.seen.tags.is_empty() {
        let target = format!("<sip:{}@192.0.2.100?Replaces={}>", scene.number, line.replaces());
        scene.world.act(PBX, |agent, now| agent.refer(now, &target));
    }
}

/// Like [`join_lines`], but the PBX hangs up without waiting for the result.
pub(super) fn join_lines_and_leave(scene: &mut Scene) {
    join_lines(scene);
    scene.world.run_for(Duration::from_millis(20));
    scene.world.act(PBX, Agent::hang_up);
}

pub(super) fn replace(scene: &mut Scene) {
    scene.replace_pbx("");
}

/// Like [`replace`], but the PBX hangs up without waiting for its BYE.
pub(super) fn replace_and_leave(scene: &mut Scene) {
    replace(scene);
    scene.world.act(PBX, Agent::hang_up);
}

pub(super) fn pick_up(scene: &mut Scene) {
    scene.replace_pbx(";early-only");
}

pub(super) fn barge_in(scene: &mut Scene) {
    let agents = &mut scene.world.agents;
    agents[COLLEAGUE].script = agents[CALLER].script.clone();
    let dialog = agents[CALLER].dialog_id();
    agents[COLLEAGUE].script.headers.push(("Join", dialog));
    scene.world.act(COLLEAGUE, |agent, now| agent.call(now, DID));
    scene.wait(1);
}

pub(super) fn hold_and_resume(scene: &mut Scene) {
    scene.reinvite(TARGET, "sendonly");
    scene.reinvite(TARGET, "sendrecv");
}

pub(super) fn resume_without_offer(scene: &mut Scene) {
    scene.reinvite(CALLER, "inactive");
    scene.world.act(CALLER, |agent, now| agent.reinvite_without_offer(now, "sendrecv"));
    scene.wait(1);
}

/// The target moves to the G.711 variant that it did not prefer.
pub(super) fn change_codec(scene: &mut Scene) {
    let formats = &mut scene.world.agents[TARGET].script.formats;
    *formats = if formats.starts_with('8') { "0 101" } else { "8 101" };
    scene.reinvite(TARGET, "sendrecv");
}

pub(super) fn pause_recording(scene: &mut Scene) {
    scene.input(Input::PauseAccountRecording { account: "acme".into(), is_paused: true });
    scene.wait(1);
}
