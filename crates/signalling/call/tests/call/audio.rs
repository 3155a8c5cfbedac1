//! The relay's reports of bad audio reach the right CDR row and trunk, also across transfers and takeovers.

use call::Input;
use call::effect::{MediaSide, MetricEvent};
use call::input::{AudioGaps, MediaSideStats, MediaStats};
use call::record::CdrRow;
use std::time::Duration;
use testkit::tables::transfers;
use testkit::{Agent, AgentScript, NetworkFaults, World};

const SECOND: Duration = Duration::from_secs(1);

/// A call from the trunk `one` to `two`. After 20 s, the relay reports that the callee has been silent for 10 s.
fn with_silent_callee() -> World {
    let mut world = World::new(
        5,
        NetworkFaults::default(),
        AgentScript::default(),
        vec![AgentScript::default(), AgentScript::default()],
    );
    world.node.view = transfers();
    world.call("442071230000");
    world.run_for(SECOND * 20);
    report(&mut world, AudioGaps { ended_ms: 0, open_ms: 10_000 });
    world
}

fn report(world: &mut World, callee: AudioGaps) {
    world.node.input(world.now, &mut world.net, 0, Input::MediaGaps([AudioGaps::default(), callee]));
}

/// Hangs up, with these gaps of sides A and B in the relay's final statistics.
fn end(world: &mut World, who: usize, silent_ms: [u32; 2]) {
    let [a, b] =
        silent_ms.map(|silent_ms| MediaSideStats { packets: 500, mos: 4.4, silent_ms, ..MediaSideStats::default() });
    world.node.policy.media_stats = MediaStats { a, b, ..MediaStats::default() };
    world.act(who, Agent::hang_up);
    world.run_for(SECOND * 120);
    world.assert_settled();
}

/// The fault, and the whole seconds for which the caller and the callee were silent.
fn audio(row: &CdrRow) -> Option<(&str, [u32; 2])> {
    let audio = row.extension.audio.as_deref()?;
    Some((audio.fault.as_str(), [audio.caller?, audio.callee?].map(|leg| leg.silent_ms / 1000)))
}

#[test]
fn gaps_lower_the_mos_and_are_counted_once() {
    let mut world = with_silent_callee();
    report(&mut world, AudioGaps { ended_ms: 10_000, open_ms: 0 });
    world.run_for(SECOND * 20);
    report(&mut world, AudioGaps { ended_ms: 10_000, open_ms: 10_000 });
    end(&mut world, 0, [0, 20_000]);
    let row = &world.node.rows[0];
    assert_eq!(audio(row), Some(("carrier", [0, 20])));
    assert!((1.3..1.5).contains(&row.mos), "{row:?}");
    let counted = Vec::from_iter(world.node.events.iter().filter(|event| matches!(event, MetricEvent::Unheard { .. })));
    assert!(
        matches!(counted[..], [MetricEvent::Unheard { trunk, both: false, .. }] if &**trunk == "two"),
        "{counted:?}"
    );
}

#[test]
fn a_gap_that_proves_to_be_silence_suppression_leaves_no_mark_in_the_cdr() {
    let mut world = with_silent_callee();
    report(&mut world, AudioGaps::default());
    end(&mut world, 0, [0, 0]);
    assert_eq!((audio(&world.node.rows[0]), world.node.rows[0].mos), (None, 4.4));
}

#[test]
fn unconfirmed_one_way_audio_leaves_the_mos_that_routing_uses() {
    let mut world = with_silent_callee();
    report(&mut world, AudioGaps::default());
    let a = MediaSideStats { packets: 500, mos: 4.4, ..MediaSideStats::default() };
    let b = MediaSideStats { muted_seconds: 10, acknowledges_nothing: true, ..a };
    world.node.policy.media_stats = MediaStats { a, b, ..MediaStats::default() };
    world.act(0, Agent::hang_up);
    world.run_for(SECOND * 120);
    let row = &world.node.rows[0];
    let callee_mos = row.extension.audio.as_ref().and_then(|audio| audio.callee).map(|leg| leg.mos);
    assert_eq!((audio(row), row.mos, callee_mos), (Some(("unconfirmed", [0, 0])), 4.4, Some(4.4)));
}

#[test]
fn gaps_survive_a_takeover() {
    let mut world = with_silent_callee();
    world.run_for(SECOND * 7);
    world.fail_over(SECOND);
    world.run_for(SECOND * 5);
    end(&mut world, 0, [0, 5_000]);
    assert_eq!(audio(&world.node.rows[0]), Some(("carrier", [0, 22])));
}

#[test]
fn the_interruption_by_a_node_failure_is_tandems_fault() {
    let mut world = with_silent_callee();
    report(&mut world, AudioGaps::default());
    let failed = world.now.mono;
    world.run_for(SECOND * 3);
    world.node.calls[0].start_audio_gap_tracking_on_takeover(world.now, Some(failed));
    world.node.calls[0].extend_takeover_audio_gap(world.now);
    end(&mut world, 0, [0, 0]);
    let row = &world.node.rows[0];
    assert!(audio(row) == Some(("tandem", [0, 0])) && row.mos < 3.5, "{row:?}");
}

#[test]
fn each_row_of_a_transferred_call_has_its_own_gaps_and_figures() {
    for side in [MediaSide::A, MediaSide::B] {
        let mut world = with_silent_callee();
        report(&mut world, AudioGaps { ended_ms: 10_000, open_ms: 0 });
        let leg = MediaSideStats { packets: 990, lost: 10, jitter_ms: 7.0, mos: 4.2, ..MediaSideStats::default() };
        world.node.policy.media_stats = MediaStats { a: leg, b: leg, ..MediaStats::default() };
        world.act(side.index(), |agent, now| agent.refer(now, "<sip:+4930123456@example.com>"));
        world.run_for(SECOND * 10);
        assert!(world.node.events.contains(&MetricEvent::Transferred { side }), "{}", world.trace());
        // The new party is the callee of the final row, whichever side it is on.
        end(&mut world, 2, [[6_000, 0], [0, 6_000]][side.index()]);
        let rows = Vec::from_iter(world.node.rows.iter().map(audio));
        assert_eq!(rows, [Some(("carrier", [0, 10])), Some(("carrier", [0, 6]))], "{side:?}");
        let first = &world.node.rows[0];
        assert_eq!((first.loss_percent, first.jitter_ms), (1.0, 7.0));
        assert!((1.2..1.6).contains(&first.mos), "{first:?}");
    }
}

#[test]
fn audio_that_the_kernel_carried_through_a_crash_is_no_gap() {
    for (is_in_kernel, seconds, is_blamed) in [(true, 3, false), (false, 3, true), (true, 13, true)] {
        let mut world = with_silent_callee();
        report(&mut world, AudioGaps::default());
        world.node.input(world.now, &mut world.net, 0, Input::MediaSurvivesCrash(is_in_kernel));
        let crashed = world.now.mono;
        world.run_for(SECOND * seconds);
        world.node.calls[0].start_audio_gap_tracking_after_crash(world.now, crashed, SECOND * 10);
        world.node.calls[0].extend_takeover_audio_gap(world.now);
        end(&mut world, 0, [0, 0]);
        assert_eq!(audio(&world.node.rows[0]), is_blamed.then_some(("tandem", [0, 0])), "{is_in_kernel} {seconds}");
    }
}
