//! The requests of acme's software and of its voice agent.

use super::scene::{MOBILE, PBX, Scene};
use call::Input;
use call::input::AudioStreamEndReason;
use proto::{ActionKind, ActionState, CallAction};
use testkit::Agent;

pub(super) fn transfer(scene: &mut Scene) {
    let kind = ActionKind::Transfer.into();
    let argument = scene.number.into();
    let account = Some("acme".into());
    scene.input(Input::Action(Box::new(CallAction { kind, argument, account, ..CallAction::default() })));
}

/// Like [`transfer`], but the PBX hangs up as soon as the transfer has begun.
pub(super) fn transfer_and_leave(scene: &mut Scene) {
    transfer(scene);
    let is_queued =
        |call: &call::Call| call.api_actions().last().is_some_and(|it| it.state() == ActionState::default());
    for _ in 0..500 {
        scene.world.run_for(std::time::Duration::from_millis(20));
        if !scene.world.node.calls.iter().any(is_queued) {
            break;
        }
    }
    scene.world.act(PBX, Agent::hang_up);
}

pub(super) fn hand_over(scene: &mut Scene) {
    let person = schema::Destination::Number(MOBILE.parse().expect("a number"));
    scene.input(Input::Stream { attempt: 1, end: AudioStreamEndReason::Transfer(person) });
}

/// Starts to collect a digit that the caller never sends. Afterwards the call must be as it was.
pub(super) fn collect(scene: &mut Scene) {
    let kind = ActionKind::Collect.into();
    let argument = "no-credit".into();
    let is_for_caller = Some(true);
    let action =
        CallAction { kind, argument, is_for_caller, max_digits: 1, timeout_seconds: 2, ..CallAction::default() };
    scene.input(Input::Action(Box::new(action)));
    scene.wait(1);
    for call in scene.world.node.calls.iter().take(1).filter(|call| !call.has_ended()) {
        let expected = if call.is_emergency() { ActionState::Failed } else { ActionState::Running };
        assert_eq!(call.api_actions().last().map(CallAction::state), Some(expected), "{:?}", call.api_actions());
    }
}
