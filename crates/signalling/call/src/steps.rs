//! The steps from which menus, announcements, streams and transfers are composed, and their runner.
//!
//! Each side of an answered call is at no more than one [`IvrStep`]. [`current_step`] derives it from checkpointed
//! state and the tables, so a node that takes over continues with the same step. [`run_steps`] executes it, and
//! [`finish_step`] passes its [`IvrStepOutcome`] to the side's program, which moves to the next one.

pub(crate) mod action;
mod menu;
pub(crate) mod visit;
pub(crate) mod voicemail;

use crate::context::NodeContextWithTime;
use crate::core::CommonState;
use crate::core::attempt::CallAttempt;
use crate::core::event::StateMachineEvent;
use crate::core::pending::Transfer;
use crate::core::program::MenuOrStreamProgram;
use crate::dialog::{digits, replaces};
use crate::effect::voicemail::{VoicemailReply as MailboxReply, VoicemailRequest as MailboxRequest};
use crate::effect::{AudioStreamRequest, AudioStreamStart, CheckpointKind, Effect, MediaEngineRequest, MediaSide};
use crate::input::AudioStreamEndReason;
use crate::media::CDR_REASON_RECORDING_FAILED;
use crate::records::answered::ConnectedCall;
use crate::transfer::onward;
use primitives::clock::Instant;
use schema::{Destination, Name, Queue};
use sip::Message;
use std::sync::Arc;
use std::time::Duration;
use transcoder::Digit;

/// One thing that the switch does for the party on the other side.
pub(crate) enum IvrStep {
    /// Plays an announcement to its end.
    Play(Name),
    /// Plays a prompt, which a digit interrupts.
    Collect(Name),
    /// Stays silent for this long, or until a digit.
    Wait(Duration),
    /// Exchanges audio and digits with a WebSocket service.
    Stream(Name),
    /// Repeats music until the coordinator of a queue or room lets the caller go on.
    Hold(Name),
    /// Exchanges audio with a conference room, and takes digits.
    Mix,
    /// Returns audio and digits until the call ends.
    Echo,
    /// Has the node use a mailbox, until its reply.
    Mailbox(Box<MailboxRequest>),
    /// Records the call and plays the notice. It runs beside the steps of both sides until the call ends.
    Record,
    /// Calls a party, which takes this side when it answers.
    Dial(IvrDialTarget),
    /// Gives this side to the party of the other call that this REFER names.
    Join(Arc<Message>),
}

/// The target of [`IvrStep::Dial`].
pub(crate) enum IvrDialTarget {
    /// A trunk, user, number, ring group or further local party, at the cost of the DID that led to the program.
    Destination(Destination),
    /// These agents of a queue, on the same terms.
    Agents(Arc<Queue>, Vec<String>),
    /// The target of this REFER, at the cost of its sender.
    Referred(Arc<Message>),
    /// What the party that is replaced would dial, at its cost.
    Number(String),
}

/// How a step has ended. A successful dial or join has no outcome, because it ends the program.
pub(crate) enum IvrStepOutcome {
    Done,
    Digit(char),
    Mailbox(MailboxReply),
    /// The call is to go to this destination instead.
    Diverted(Destination),
    /// With the CDR reason, in case the program has no fallback.
    Failed(&'static str),
}

/// The step that `side` is at; `None` for a party that only talks.
pub(crate) fn current_step(core: &CommonState, context: &NodeContextWithTime<'_>, side: MediaSide) -> Option<IvrStep> {
    let refer = core.change.transfer.as_ref().filter(|it| it.replaced_side == side).and_then(|it| it.refer.clone());
    Some(match (refer, core.program(side)) {
        (Some(refer), _) if replaces::names_dialog(&refer) => IvrStep::Join(refer),
        (Some(refer), _) => IvrStep::Dial(IvrDialTarget::Referred(refer)),
        _ if let Some(step) = action::current_step(core, side) => step,
        (_, Some(MenuOrStreamProgram { next: Some(to), .. })) => IvrStep::Dial(IvrDialTarget::Destination(to.clone())),
        (_, Some(MenuOrStreamProgram { menu: Some(position), .. })) => menu::step_at(context, position)?,
        (_, Some(MenuOrStreamProgram { visit: Some(visit), .. })) => visit::step_at(context, &visit.at),
        _ if let Some(name) = core.trunk_on_side(side)?.stream() => IvrStep::Stream(name.into()),
        _ if voicemail::is_on(core, side) => voicemail::step_at(core.media.mailbox(side)?, side),
        _ if core.trunk_on_side(side)?.is_echo() => IvrStep::Echo,
        _ => IvrStep::Play(core.trunk_on_side(side)?.announcement()?.into()),
    })
}

/// Starts the steps of the local party that has answered `attempt`.
pub(crate) fn start_steps(core: &mut CommonState, context: &NodeContextWithTime<'_>, attempt: &CallAttempt) {
    let target = &attempt.plan.target;
    if let Some(venue) = target.trunk().filter(|trunk| trunk.is_queue_or_room()) {
        return visit::start_visit(core, context, attempt, &venue.name);
    }
    let mut program = target
        .menu()
        .or(target.stream())
        .or(target.voicemail())
        .and_then(|_| onward::program_of_attempt(core, context, attempt));
    let entered = program.as_mut().zip(target.menu()).map_or(Ok(()), |(program, name)| menu::enter_menu(program, name));
    core.set_program(attempt.new_leg_side(), program);
    voicemail::enter_mailbox(core, attempt);
    begin_step(core, context, attempt.new_leg_side(), entered);
}

/// Ends the step of `side`, and begins the next one.
pub(crate) fn finish_step(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    side: MediaSide,
    outcome: IvrStepOutcome,
) {
    if action::has_floor(core, side) {
        return action::advance_past_outcome(core, context, side, &outcome);
    }
    let is_mailbox = voicemail::is_on(core, side);
    let mut program = core.program_mut(side);
    program.iter_mut().for_each(|program| {
        program.next = None;
        program.until = None;
    });
    let moved = match (program, outcome) {
        (Some(program), IvrStepOutcome::Diverted(to)) => {
            program.next = Some(to);
            Ok(())
        }
        (Some(program), outcome) if program.menu.is_some() => menu::advance_past_outcome(context, program, outcome),
        (_, outcome) if is_mailbox => voicemail::advance_past_outcome(core, context, side, outcome),
        (Some(MenuOrStreamProgram { visit: Some(visit), .. }), outcome) => {
            visit::advance_past_outcome(context, visit, outcome)
        }
        (_, IvrStepOutcome::Failed(reason)) => Err(reason),
        _ => Err("announcement ended"),
    };
    core.effects.extend(moved.is_ok().then_some(Effect::Checkpoint(CheckpointKind::SessionChanged)));
    begin_step(core, context, side, moved);
}

/// Starts the sound of the step to which a program has `moved`, or ends the call with the program's reason.
fn begin_step(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    side: MediaSide,
    moved: Result<(), &'static str>,
) {
    let (prompt, repeats) = match moved.map(|()| current_step(core, context, side)) {
        Err(reason) => return core.events.push_back(StateMachineEvent::Hangup { reason }),
        Ok(Some(IvrStep::Play(name) | IvrStep::Collect(name))) => (Some(name), false),
        Ok(Some(IvrStep::Hold(music))) => (Some(music), true),
        Ok(Some(IvrStep::Dial(IvrDialTarget::Agents(queue, _)))) => (Some(visit::queue_music(Some(&queue))), true),
        Ok(Some(IvrStep::Dial(_) | IvrStep::Join(_))) => {
            (core.program(side).map(|it| onward::ringback_sound(context, it)), true)
        }
        Ok(Some(IvrStep::Mailbox(request))) => (voicemail::waiting_tone(&request), false),
        Ok(_) => (None, false),
    };
    core.media.set_prompt(&mut core.effects, side, prompt, repeats);
}

/// Executes the call's steps, and returns an event if one has ended. `call` is `None` unless the call is established.
/// Steps that need the listener's attention or a new leg wait until the call `is_ready`.
pub(crate) fn run_steps(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    call: Option<&ConnectedCall>,
    is_ready: bool,
) -> Option<StateMachineEvent> {
    if is_ready
        && let Some(call) = call
        && let Some(event) = action::start_next_action(core, context, call)
    {
        return Some(event);
    }
    core.media.services.as_ref()?;
    if call.is_some_and(|call| visit::send_due_report(core, context, call)) {
        return core.events.pop_front().or(Some(StateMachineEvent::Timer));
    }
    let recording = core.media.has_recording().then_some((MediaSide::A, IvrStep::Record));
    let sides = [MediaSide::B, MediaSide::A].map(|side| Some((side, call.and(current_step(core, context, side))?)));
    for (side, step) in [MediaSide::B, MediaSide::A].into_iter().zip(&sides) {
        let request = if let Some((_, IvrStep::Mailbox(request))) = step { Some(&**request) } else { None };
        core.media.send_mailbox_request(&mut core.effects, side, request);
    }
    let mut is_streaming = false;
    for (side, step) in recording.into_iter().chain(sides.into_iter().flatten()) {
        let is_done = match step {
            IvrStep::Collect(_) | IvrStep::Wait(_) | IvrStep::Dial(_)
                if !is_ready || core.change.transfer.is_some() =>
            {
                false
            }
            IvrStep::Play(_) | IvrStep::Collect(_) => !core.media.has_prompt(side),
            IvrStep::Wait(time) => *wait_timer(core, side)?.get_or_insert(context.now.mono + time) <= context.now.mono,
            IvrStep::Stream(name) => {
                // A call has one stream at a time.
                is_streaming = is_streaming || keep_stream_running(core, call?, side, name);
                false
            }
            // The engine's plan follows from the party's profile.
            IvrStep::Echo => false,
            IvrStep::Mailbox(_) | IvrStep::Hold(_) | IvrStep::Mix => false,
            IvrStep::Record => {
                call.into_iter().for_each(|call| call.stop_departed_recordings(core, context));
                if core.media.start_recording_if_due(&mut core.effects, call.is_some())
                    && !core.has_emergency_exemption()
                {
                    return Some(StateMachineEvent::Hangup { reason: CDR_REASON_RECORDING_FAILED });
                }
                false
            }
            // The transferring state continues from here.
            IvrStep::Dial(_) | IvrStep::Join(_) => {
                core.change.transfer.get_or_insert_with(|| Transfer::new(side, None, None));
                false
            }
        };
        if is_done {
            finish_step(core, context, side, IvrStepOutcome::Done);
            return Some(StateMachineEvent::Timer);
        }
    }
    if !is_streaming {
        core.media.set_audio_stream_leg(&mut core.effects, None);
    }
    if call.is_some() && core.change.transfer.is_none() {
        fill_silence(core, context);
    }
    core.media.update_playback(&mut core.effects, context, call.is_some()).then_some(StateMachineEvent::Timer)
}

/// Plays silence during a mailbox's recording and between a placed call's prompts, because a peer may end a call that
/// sends no RTP.
fn fill_silence(core: &mut CommonState, context: &NodeContextWithTime<'_>) {
    for side in [MediaSide::A, MediaSide::B] {
        let step = current_step(core, context, side);
        let is_recording =
            matches!(&step, Some(IvrStep::Mailbox(request)) if voicemail::waiting_tone(request).is_some());
        let is_idle = side == MediaSide::A && core.is_placed_by_api() && matches!(step, None | Some(IvrStep::Wait(_)));
        // A prompt would replace the audio of a bridge.
        let is_alone = !core.media.has_speaking_member()
            && core.leg(side.other()).is_some_and(|leg| !leg.is_internal_media_endpoint());
        if (is_idle || (is_recording && is_alone)) && is_alone != core.media.has_prompt(side) {
            core.media.set_prompt(&mut core.effects, side, is_alone.then(|| "say:pause".into()), is_alone);
        }
    }
}

/// The end of the [`IvrStep::Wait`] on `side`, once that has begun.
fn wait_timer(core: &mut CommonState, side: MediaSide) -> Option<&mut Option<Instant>> {
    Some(if action::has_floor(core, side) {
        &mut core.actions.as_mut()?.until
    } else {
        &mut core.program_mut(side)?.until
    })
}

/// When the next [`IvrStep::Wait`] ends.
pub(crate) fn poll_timeout(core: &CommonState) -> Option<Instant> {
    core.programs.as_ref()?.iter().flatten().filter_map(|program| program.until).min()
}

/// Handles a digit from the media engine for the party on `to`.
pub(crate) fn on_digit(core: &mut CommonState, context: &NodeContextWithTime<'_>, to: MediaSide, digit: Digit) {
    match (current_step(core, context, to), digit.key()) {
        (Some(IvrStep::Collect(_) | IvrStep::Wait(_)), Some(key)) => {
            finish_step(core, context, to, IvrStepOutcome::Digit(key))
        }
        (Some(IvrStep::Mailbox(request)), _) => voicemail::on_early_digit(core, context, &request, digit),
        (Some(IvrStep::Mix), Some(key)) => visit::on_key(core, to, key),
        (Some(IvrStep::Hold(_)), _) => {}
        (Some(IvrStep::Echo), _) => {
            core.effects.push_back(Effect::Engine(Box::new(MediaEngineRequest::Info { from: to, digit })))
        }
        (_, Some(key)) if core.media.leg_with_running_audio_stream().is_some_and(|(side, _)| side == to) => {
            core.effects.push_back(Effect::Stream(Box::new(AudioStreamRequest::Digit(key))));
        }
        _ if action::has_floor(core, to) => {}
        _ => digits::queue_digit(core, to, digit),
    }
}

/// Keeps the stream of `side` running. Its parameters follow from the CDR state of its leg, so a node that takes the
/// call over starts the same stream again. Returns `false` if that leg has none.
fn keep_stream_running(core: &mut CommonState, call: &ConnectedCall, side: MediaSide, name: Name) -> bool {
    let Some(callee) = call.cdr_fields_of_leg(side) else { return false };
    if core.media.set_audio_stream_leg(&mut core.effects, Some((side, callee.attempt))) {
        let is_withheld =
            callee.caller_out.is_empty() || core.caller.as_ref().is_none_or(|caller| caller.requests_privacy);
        core.effects.push_back(Effect::Stream(Box::new(AudioStreamRequest::Start(AudioStreamStart {
            name,
            attempt: callee.attempt,
            party: side.other(),
            account: callee.account.clone(),
            caller: if is_withheld { "anonymous".into() } else { callee.caller_out.clone() },
            called: callee.called_out.clone(),
        }))));
    }
    true
}

/// Handles the end of the stream of `attempt`, unless the call has stopped that stream itself.
pub(crate) fn on_stream_end(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    attempt: u32,
    end: AudioStreamEndReason,
) {
    let Some((side, _)) = core.media.leg_with_running_audio_stream().filter(|(_, running)| *running == attempt) else {
        return;
    };
    let outcome = match end {
        AudioStreamEndReason::Transfer(to) if action::queue_stream_transfer(core, side, &to) => return,
        AudioStreamEndReason::Finished | AudioStreamEndReason::Transfer(_) => IvrStepOutcome::Failed("stream ended"),
        AudioStreamEndReason::Deleted => IvrStepOutcome::Failed("stream deleted"),
        AudioStreamEndReason::Unreachable(fallback) if core.program(side).is_some() => {
            IvrStepOutcome::Diverted(fallback)
        }
        AudioStreamEndReason::Unreachable(_) | AudioStreamEndReason::Lost => {
            IvrStepOutcome::Failed("stream unreachable")
        }
    };
    finish_step(core, context, side, outcome);
}
