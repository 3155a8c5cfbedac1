//! Until its parties confirm a takeover, a call is billed only up to when it was last known to be up.

use call::record::{CDR_REASON_ENDED_ELSEWHERE, CdrOperation};
use call::{Call, Checkpoint, Effect, Input, NodeContext};
use std::time::Duration;
use testkit::{AgentScript, NetworkFaults, World};

const SECOND: Duration = Duration::from_secs(1);
const CALLEE: usize = 1;

fn talking() -> World {
    let mut world = World::new(5, NetworkFaults::default(), AgentScript::default(), vec![AgentScript::default()]);
    world.call("442071230000");
    world.run_for(SECOND * 20);
    world
}

/// A call whose callee has ignored a takeover for three seconds, and when it was last up.
fn unconfirmed() -> (World, u64) {
    let mut world = talking();
    world.agents[CALLEE].script.unresponsive = true;
    world.fail_over(SECOND * 2);
    let heard = world.now.wall.0 - 2_000;
    world.run_for(SECOND * 3);
    (world, heard)
}

pub(crate) fn hang_up(world: &mut World, reason: &'static str) {
    world.node.input(world.now, &mut world.net, 0, Input::Hangup { reason });
}

#[track_caller]
pub(crate) fn assert_ends(mut world: World, reason: &str, at: u64) {
    world.run_for(SECOND * 200);
    let row = world.node.rows.iter().find(|row| row.is_final).expect("closed");
    assert_eq!((&*row.reason, row.ended.0), (reason, at));
}

#[test]
fn further_takeovers_keep_the_time_of_the_first_failure() {
    let (mut world, heard) = unconfirmed();
    for _ in 0..2 {
        world.fail_over(SECOND);
        world.run_for(SECOND * 3);
    }
    assert_ends(world, "ended_while_down", heard);
}

#[test]
fn hangup_reported_by_the_previous_node_is_backdated() {
    let (mut world, heard) = unconfirmed();
    hang_up(&mut world, CDR_REASON_ENDED_ELSEWHERE);
    assert_ends(world, "ended_while_down", heard);
}

#[test]
fn open_row_and_checkpoint_run_again_once_both_parties_have_moved() {
    let (mut world, heard) = unconfirmed();
    let revised: Vec<_> = world.node.revised.iter().map(|row| (&*row.reason, row.ended.0)).collect();
    assert_eq!(revised, [("ended_while_down", heard)]);
    world.agents[CALLEE].script.unresponsive = false;
    world.run_for(SECOND * 20);
    assert_eq!(world.node.revised.last().map(|row| &*row.reason), Some(""));
    world.agents[CALLEE].forget();
    world.fail_over(SECOND);
    let heard = world.now.wall.0 - 1_000;
    assert_ends(world, "ended_while_down", heard);
}

#[test]
fn checkpoint_of_a_queued_takeover_keeps_the_time_of_the_first_failure() {
    let World { node, now, .. } = &talking();
    let mut bytes = node.calls[0].checkpoint(*now);
    for seconds in [2, 5] {
        bytes = Checkpoint::with_last_known_alive(&bytes, now.mono, now.mono + SECOND * seconds).expect("readable");
    }
    let cx = NodeContext { view: &node.view, settings: &node.settings, locals: &node.locals };
    let mut call = Call::restore(&bytes, SECOND * 9, &cx, now.after(SECOND * 9)).expect("readable");
    call.take_over(&cx, now.after(SECOND * 9), SECOND);
    let end = |effect| if let Effect::Record(CdrOperation::Revise(row)) = effect { Some(row.ended.0) } else { None };
    assert_eq!(std::iter::from_fn(|| call.poll_effect()).find_map(end), Some(now.wall.0 + 2_000));
}

/// Reports to a node without a lease that the callee has sent no audio for this long.
fn report_quiet(world: &mut World, quiet: Duration) {
    let node = &mut world.node;
    let cx = call::NodeContext { view: &node.view, settings: &node.settings, locals: &node.locals };
    node.calls[0].on_silence_report(
        &cx,
        world.now,
        [Some(Duration::ZERO), Some(quiet)],
        call::NodeConnectivity::CutOff,
    );
    // Any input makes the node execute the call's effects.
    node.input(world.now, &mut world.net, 0, Input::RecordingLost);
    world.run_for(SECOND);
}

#[test]
fn a_cut_off_node_bills_a_silent_party_only_if_it_responds() {
    for is_listening in [true, false] {
        let mut world = talking();
        let last_audio = world.now.wall.0 - 2_000;
        world.agents[CALLEE].script.unresponsive = !is_listening;
        report_quiet(&mut world, SECOND * 2);
        report_quiet(&mut world, SECOND * 3);
        let end = if is_listening { world.now.wall.0 } else { last_audio };
        hang_up(&mut world, "operator");
        assert_ends(world, "operator", end);
    }
}

#[test]
fn bye_lasts_140_s_if_a_partition_is_noticed_before_it_times_out() {
    for (is_partitioned, outage_seconds, must_arrive) in [(true, 130, true), (true, 145, false), (false, 40, false)] {
        let mut world = talking();
        world.agents[CALLEE].script.unresponsive = true;
        world.act(0, testkit::Agent::hang_up);
        for _ in 0..2 {
            world.run_for(SECOND);
            let node = &mut world.node;
            assert!(node.calls[0].has_unanswered_bye());
            if is_partitioned {
                let cx = NodeContext { view: &node.view, settings: &node.settings, locals: &node.locals };
                node.calls[0].extend_bye_timeouts(&cx);
            }
        }
        world.run_for(SECOND * (outage_seconds - 2));
        assert!(world.agents[CALLEE].is_talking());

        world.agents[CALLEE].script.unresponsive = false;
        world.run_for(SECOND * 5);

        let has_arrived = !world.agents[CALLEE].is_talking();
        assert_eq!(has_arrived, must_arrive, "after {outage_seconds} s: {}", world.trace());
    }
}

#[test]
fn billed_time_runs_again_when_audio_returns_during_an_unanswered_media_restart() {
    let mut world = talking();
    world.agents[0].script.unresponsive = true;
    world.agents[CALLEE].script.unresponsive = true;
    let node = &mut world.node;
    let cx = NodeContext { view: &node.view, settings: &node.settings, locals: &node.locals };
    node.calls[0].on_silence_report(&cx, world.now, [Some(SECOND * 2); 2], call::NodeConnectivity::CutOff);
    node.input(world.now, &mut world.net, 0, Input::MediaMissing);
    world.run_for(SECOND * 10);
    assert!(!world.node.calls[0].is_ready_to_move(), "the pause is unanswered: {}", world.trace());
    report_quiet(&mut world, Duration::ZERO);
    let end = world.now.wall.0;
    hang_up(&mut world, "operator");
    assert_ends(world, "operator", end);
}

#[test]
fn a_cut_off_node_learns_from_a_party_that_its_call_was_taken_over() {
    let mut world = talking();
    let cut_off = world.node.calls[0].clone();
    world.fail_over(SECOND);
    world.run_for(SECOND * 2);
    world.node.calls[0] = cut_off;
    assert!(!world.node.calls[0].is_taken_over_by_other_node());
    report_quiet(&mut world, SECOND * 2);
    report_quiet(&mut world, SECOND * 3);
    assert!(
        !world.node.calls[0].is_taken_over_by_other_node(),
        "the caller still sends here, so the callee may be sent back"
    );
    let node = &mut world.node;
    let cx = call::NodeContext { view: &node.view, settings: &node.settings, locals: &node.locals };
    node.calls[0].on_silence_report(&cx, world.now, [Some(SECOND * 2); 2], call::NodeConnectivity::CutOff);
    assert!(world.node.calls[0].is_taken_over_by_other_node(), "{}", world.trace());
}

#[test]
fn open_row_ends_at_a_stall_until_the_audio_returns() {
    let mut world = talking();
    let stalled = world.now;
    world.run_for(SECOND * 3);
    let node = &mut world.node;
    let cx = call::NodeContext { view: &node.view, settings: &node.settings, locals: &node.locals };
    node.calls[0].pause_billing_after_node_stall(&cx, world.now, stalled.mono);
    let revision = node.calls[0].poll_cdr_revision();
    assert!(matches!(revision, Some(Effect::Record(CdrOperation::Revise(row))) if row.ended == stalled.wall));
    let returned = world.now.wall;
    report_quiet(&mut world, Duration::ZERO);
    assert_eq!(world.node.revised.last().map(|row| (row.ended, &*row.reason)), Some((returned, "")));
}

#[test]
fn hangup_long_after_a_stall_proves_only_a_lower_bound() {
    let mut world = talking();
    let stalled = world.now;
    world.run_for(SECOND * 14);
    let node = &mut world.node;
    let cx = call::NodeContext { view: &node.view, settings: &node.settings, locals: &node.locals };
    assert!(node.calls[0].carries_audio());
    node.calls[0].pause_billing_after_node_stall(&cx, world.now, stalled.mono);
    assert!(!node.calls[0].carries_audio());
    world.act(CALLEE, testkit::Agent::hang_up);
    // With `bye`, the row would overrule that of a node which carried the call during the stall.
    assert_ends(world, "ended_while_down", stalled.wall.0);
}

#[test]
fn takeover_keeps_the_time_at_which_the_audio_stopped() {
    let mut world = talking();
    let last_audio = world.now.wall.0 - 2_000;
    world.agents[CALLEE].script.unresponsive = true;
    report_quiet(&mut world, SECOND * 2);
    world.run_for(SECOND * 10);
    world.fail_over(SECOND);
    assert_ends(world, "ended_while_down", last_audio);
}

#[test]
fn late_bye_of_a_party_that_has_not_moved_is_backdated() {
    let (mut world, heard) = unconfirmed();
    let node = format!("sip:{}", world.node.locals.sip[0].bound);
    world.act(CALLEE, |callee, now| callee.request_at(now, 0, "BYE", &node));
    world.run_for(SECOND);
    assert!(world.agents[0].seen.ended, "{}", world.trace());
    assert_ends(world, "ended_while_down", heard);
}
