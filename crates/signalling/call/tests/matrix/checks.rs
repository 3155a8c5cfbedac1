//! Runs one case, and observes what its parties receive and its accounts pay.

use super::media::{Relay, RtpNumbering, is_encrypted};
use super::scene::{CALLER, COLLEAGUE, MOBILE, PARTIES, PBX, RECORDER, SECOND_LINE, Scene, TARGET};
use super::setup::{Check, Results, Setup, Takeover};
use call::Effect;
use call::record::CdrRow;
use std::collections::BTreeSet;
use std::time::Duration;
use testkit::Agent;

/// Longer than any limit among the features.
const TALK_SECONDS: u32 = 40;
/// Talk time is sampled once per second, and each CDR is rounded up.
const TOLERANCE_SECONDS: u64 = 3;

pub(super) fn run(setup: &Setup, scene: &mut Scene) -> Results {
    let mut results = Results::new();
    let outcome = converse(setup, scene, &mut results);
    scene.world.act(COLLEAGUE, Agent::hang_up);
    // After a complete call, the switch must release the other parties.
    let leaving = if outcome == "connected" { 1 } else { PARTIES };
    (0..leaving).for_each(|party| scene.world.act(party, Agent::hang_up));
    scene.world.run_for(Duration::from_secs(400));
    let node = &scene.world.node;
    if outcome == "connected" && outcome == setup.expected[&Check::Outcome] {
        let to_target = node.rows.iter().filter(|row| &*row.egress_trunk == "target");
        results.insert(Check::Price, charge(to_target, "acme", scene.talk_seconds[TARGET]));
        results.insert(Check::CallerCharge, charge(node.rows.iter(), "bravo", scene.talk_seconds[CALLER]));
    } else {
        results.clear();
    }
    let is_unpaid = |row: &&CdrRow| row.bill().buy_amount.is_some() && row.bill().sell_amount.is_none();
    let unpaid = node.rows.iter().find(is_unpaid).map(|row| format!("unpaid on {}", row.egress_trunk));
    results.insert(Check::VendorCharges, unpaid.unwrap_or_else(|| "paid".into()));
    results.insert(Check::Cleanup, cleanup(scene));
    results.insert(Check::Outcome, outcome.into());
    results
}

/// Takes the call up to its hangup, and returns its outcome.
fn converse(setup: &Setup, scene: &mut Scene, results: &mut Results) -> &'static str {
    let reach = |scene: &mut Scene, point| {
        if setup.takeover == Some(point) {
            scene.take_over();
        }
    };
    for (step, left) in setup.joining.iter().zip((0..setup.joining.len()).rev()) {
        step(scene);
        if let (Some(Takeover::Joining { after_ms }), 0) = (setup.takeover, left) {
            scene.world.run_for(Duration::from_millis(after_ms));
            scene.take_over();
        }
        scene.wait(1);
        reach(scene, Takeover::StepsLeft(left));
    }
    if setup.expected.contains_key(&Check::Ringback) {
        let heard = Relay::of(scene).send(TARGET, CALLER, RtpNumbering::Tidy).audio;
        let is_audible = matches!(heard, "playback" | "speech");
        results.insert(Check::Ringback, if is_audible { "audible" } else { heard }.into());
    }
    scene.wait(8);
    let has_joined = |scene: &Scene| {
        scene.is_connected() && [PBX, SECOND_LINE].iter().all(|party| !scene.world.agents[*party].is_talking())
    };
    if !setup.offers.is_empty() && !has_joined(scene) {
        // Each 491 of a party delays the join by up to 4 s.
        scene.wait(8);
    }
    let agents = &scene.world.agents;
    if !has_joined(scene) {
        return if agents[TARGET].seen.last.is_some() { "not connected" } else { "not called" };
    }
    reach(scene, Takeover::Joined);
    setup.talking.iter().for_each(|step| step(scene));
    reach(scene, Takeover::Talking);
    if let Some(Takeover::Negotiating { after_ms }) = setup.takeover {
        scene.wait(2);
        for (party, offer) in &setup.interrupted_offers {
            scene.world.agents[*party].plan_offer(scene.world.now.mono, *offer);
        }
        scene.world.run_for(Duration::from_millis(after_ms));
        scene.take_over();
    }
    if !scene.is_connected() {
        return "dropped";
    }
    scene.wait(TALK_SECONDS);
    if !scene.is_connected() {
        return "cut";
    }
    results.extend(observe(scene, setup.rtp));
    "connected"
}

fn observe(scene: &Scene, rtp: RtpNumbering) -> Results {
    let relay = Relay::of(scene);
    let agents = &scene.world.agents;
    let forward = relay.send(CALLER, TARGET, rtp);
    let back = relay.send(TARGET, CALLER, rtp);
    let encryption = [CALLER, TARGET].map(|party| if is_encrypted(&agents[party]) { "SRTP" } else { "RTP" });
    let has_location = agents[TARGET].seen.invite.as_ref().is_some_and(|it| it.get_other("Geolocation").is_some());
    let watched = scene.effects().iter().filter_map(|(_, effect)| {
        let Effect::Watch { leg, .. } = effect else { return None };
        [&MOBILE[1..], "112"].contains(&&*leg.number.to_string()).then_some(&*leg.account)
    });
    let mut results = Results::from([
        (Check::Audio, format!("{}, {}", forward.audio, back.audio)),
        (Check::Offers, offers(agents)),
        (Check::Encryption, encryption.join(", ")),
        (Check::Recording, relay.recording().into()),
        (Check::Siprec, agents[RECORDER..COLLEAGUE].iter().filter(|it| it.is_talking()).count().to_string()),
        (Check::Colleague, if agents[COLLEAGUE].is_talking() { "joined" } else { "absent" }.into()),
        (Check::Location, if has_location { "sent" } else { "none" }.into()),
        (Check::FraudCount, Vec::from_iter(BTreeSet::from_iter(watched)).join(", ")),
    ]);
    results.extend(forward.digits.map(|digits| (Check::Digits, digits)));
    results
}

/// The result of the offers that the caller and the target have made by themselves.
fn offers(agents: &[Agent]) -> String {
    for (party, name) in [(CALLER, "caller"), (TARGET, "target")] {
        if let Some(code) = agents[party].seen.failed_offers.first() {
            return format!("{code} to the {name}");
        }
        if agents[party].has_unfinished_offer() {
            return format!("no response to the {name}");
        }
    }
    "accepted".into()
}

/// The time and the rates that an account is billed in these CDRs.
fn charge<'a>(rows: impl Iterator<Item = &'a CdrRow>, account: &str, talk_seconds: u64) -> String {
    let mut seconds = 0;
    let mut rates = BTreeSet::new();
    for row in rows {
        for tariff in row.deal.iter().flat_map(|deal| deal.tariffs_of(account)) {
            seconds += tariff.charge(row.duration_ms).seconds;
            rates.insert(tariff.rate.normalize().to_string());
        }
    }
    let rates = Vec::from_iter(rates).join(" and ");
    match seconds {
        0 => "free".into(),
        _ if seconds.abs_diff(talk_seconds) <= TOLERANCE_SECONDS => format!("whole call at {rates}"),
        _ => format!("{seconds} of {talk_seconds} s at {rates}"),
    }
}

fn cleanup(scene: &Scene) -> String {
    let node = &scene.world.node;
    let finals = node.rows.iter().filter(|row| row.is_final).count() as u64;
    let origin_faults = scene.world.agents.iter().flat_map(|agent| &agent.seen.origin_faults);
    if let Some(fault) = node.wire.faults.iter().chain(origin_faults).next() {
        fault.clone()
    } else if !node.calls.is_empty() || scene.world.agents[..=SECOND_LINE].iter().any(Agent::is_talking) {
        "a call remains".into()
    } else if !node.books.is_balanced() {
        format!("{:?}", node.books)
    } else if finals != node.made {
        format!("{finals} final CDRs of {} calls", node.made)
    } else {
        "complete".into()
    }
}
