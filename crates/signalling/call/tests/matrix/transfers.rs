//! Transfers among three parties that each have their own `srtp` setting and their own support for SDES.

use super::Runner;
use super::checks;
use super::features::Feature;
use super::join_methods::JOIN_METHODS;
use super::scene::{
    CALLER, MOBILE, PBX, SECOND_LINE, Scene, SceneStep, TARGET, consult, dial_did, hold_and_resume, join_lines,
    join_lines_and_leave, pause_recording, press, refer,
};
use super::setup::{Check, Results, Setup, Table};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Sdes {
    Unsupported,
    Preferred,
    Required,
}

/// A trunk's setting, and what its peer does.
type Party = (&'static str, Sdes);

const PARTIES: [Party; 6] = [
    ("srtp = 'off'", Sdes::Unsupported),
    ("srtp = 'off'", Sdes::Preferred),
    ("srtp = 'off'", Sdes::Required),
    ("srtp = 'optional'", Sdes::Unsupported),
    ("srtp = 'optional'", Sdes::Preferred),
    ("srtp = 'required'", Sdes::Required),
];

const ARRIVALS: [Feature; 2] = [
    ("DID", |it| it.key(Table::Did, "to = 'trunk:pbx'").step(dial_did)),
    ("menu", |it| it.key(Table::Did, "to = 'menu:main'").step(dial_did).step(press::<3>)),
];

const RECORDINGS: [Feature; 3] = [
    ("unrecorded", |it| it.expect(Check::Recording, "none")),
    ("recorded", |it| it.key(Table::AcmeTrunks, "record = true").expect(Check::Recording, "running")),
    ("paused", |it| {
        it.key(Table::AcmeTrunks, "record = true").step(pause_recording).expect(Check::Recording, "paused")
    }),
];

const TRANSFERS: [(&str, &[SceneStep]); 5] = [
    ("blind", &[refer]),
    ("blind from hold", &[hold_and_refer]),
    ("attended", &[consult::<5>, join_lines]),
    ("attended on the second line", &[consult::<5>, join_from_second_line]),
    ("attended while ringing", &[consult::<0>, join_lines_and_leave]),
];

fn hold_and_refer(scene: &mut Scene) {
    scene.reinvite(PBX, "sendonly");
    scene.world.act(PBX, |agent, now| agent.refer(now, &format!("<sip:{MOBILE}@192.0.2.100>")));
}

fn join_from_second_line(scene: &mut Scene) {
    scene.reinvite(SECOND_LINE, "sendonly");
    let target = format!("<sip:caller@192.0.2.100?Replaces={}>", scene.world.agents[PBX].replaces());
    scene.world.act(SECOND_LINE, |agent, now| agent.refer(now, &target));
}

fn with_party(setup: Setup, table: Table, agents: &[usize], (setting, sdes): Party) -> Setup {
    agents.iter().fold(setup.key(table, setting), |setup, agent| {
        setup.party(*agent, |it| {
            it.prefers_sdes = sdes == Sdes::Preferred;
            it.requires_sdes = sdes == Sdes::Required;
        })
    })
}

fn between(caller: Party, target: Party) -> Setup {
    with_party(with_party(Setup::new(), Table::CallerTrunk, &[CALLER], caller), Table::TargetTrunk, &[TARGET], target)
}

/// The checks that fail. A leg may gain encryption, but must not lose what both the `direct` call and its call with
/// the transferor have. `before` has those calls of the caller and the target.
fn faults(setup: &Setup, results: &Results, direct: &Results, before: [&Results; 2]) -> Results {
    let is_encrypted = |results: &Results, leg| results[&Check::Encryption].split(", ").nth(leg) == Some("SRTP");
    let is_lost = |leg| is_encrypted(direct, leg) && is_encrypted(before[leg], leg) && !is_encrypted(results, leg);
    let mut faults = results.clone();
    faults.retain(|check, result| {
        setup.expected.get(check).is_some_and(|wanted| wanted != result)
            || (*check == Check::Encryption && (0..2).any(is_lost))
    });
    faults
}

#[test]
fn parties_that_can_call_each_other_can_be_transferred_to_each_other() {
    let mut runner = Runner::default();
    let mut report = Vec::new();
    let selection = std::env::var("MATRIX").ok();
    let direct = PARTIES.map(|caller| {
        PARTIES.map(|target| {
            let setup = JOIN_METHODS[0].1(between(caller, target));
            checks::run(&setup, &mut runner.scene(&setup))
        })
    });
    let all = || 0..PARTIES.len();
    let triples = all().flat_map(|a| all().flat_map(move |b| all().map(move |c| [a, b, c])));
    let variants =
        Vec::from_iter(ARRIVALS.iter().flat_map(|arrival| RECORDINGS.map(|recording| [*arrival, recording])));
    for [caller, pbx, target] in triples {
        let reference = &direct[caller][target];
        let before = [&direct[caller][pbx], &direct[pbx][target]];
        if before.iter().chain([&reference]).any(|call| call[&Check::Outcome] != "connected") {
            continue;
        }
        for (at, (transfer, steps)) in TRANSFERS.iter().enumerate() {
            let usual = (caller + 4 * pbx + target + at) % variants.len();
            for [arrival, recording] in if selection.is_some() { &variants[..] } else { &variants[usual..=usual] } {
                let name = format!("parties {caller}{pbx}{target}, {}, {}, {transfer}", arrival.0, recording.0);
                if selection.as_ref().is_some_and(|selected| selected != "all" && *selected != name) {
                    continue;
                }
                let setup = between(PARTIES[caller], PARTIES[target]);
                let setup = with_party(setup, Table::AcmeTrunks, &[PBX, SECOND_LINE], PARTIES[pbx]);
                let setup = steps.iter().copied().fold(recording.1(arrival.1(setup)), Setup::step);
                // A further offer must work too, but could also repair a fault.
                let setup = if (caller + pbx + at) % 4 == 0 { setup.then(hold_and_resume) } else { setup };
                let mut scene = runner.scene(&setup);
                let faults = faults(&setup, &checks::run(&setup, &mut scene), reference, before);
                if !faults.is_empty() {
                    report.push(format!("{name}: {faults:?}"));
                    report.extend((selection.as_ref() == Some(&name)).then(|| scene.trace()));
                }
            }
        }
    }
    assert!(report.is_empty(), "MATRIX='NAME' traces one:\n{}", report.join("\n"));
}
