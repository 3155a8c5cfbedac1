//! Queues and conference rooms as steps. A queue is hold and dial in turn, and a room is collect, hold and mix.
//!
//! Whatever depends on other callers is decided by the `coordinator` crate, to which the call reports its position.

use super::{IvrDialTarget, IvrStep, IvrStepOutcome, begin_step, menu};
use crate::context::NodeContextWithTime;
use crate::core::CommonState;
use crate::core::attempt::CallAttempt;
use crate::core::party::PartyIdentity;
use crate::core::visit::QueueOrRoomVisit;
use crate::effect::{CheckpointKind, Effect, MediaSide, SIDES};
use crate::record::{CDR_REASON_QUEUE_FULL, CDR_REASON_QUEUE_TIMEOUT};
use crate::records::answered::ConnectedCall;
use crate::records::charging::CdrCalleeFields;
use crate::stored::{StoredVisit, VisitPhase as Phase};
use crate::transfer::onward;
use primitives::clock::Instant;
use proto::{RoomAction, VisitRefusal, VisitReport, VisitVerdict};
use schema::{Name, Queue, Room, Trunk};
use std::sync::Arc;
use std::time::Duration;

const COORDINATOR_REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// How long a caller waits to be admitted to a room. It covers a change of coordinator.
const ROOM_ADMISSION_TIMEOUT: Duration = Duration::from_secs(15);
/// The silence that ends a PIN like `#`.
const ROOM_PIN_DIGIT_TIMEOUT: Duration = Duration::from_secs(6);
const MAX_ROOM_PIN_TRIES: u32 = 3;
const QUEUE_OR_ROOM_DELETED_REASON: &str = "queue or room deleted";

/// A change of position, or the reason for ending the call.
type QueueOrRoomTransitionResult = Result<(), &'static str>;

fn find_queue<'v>(context: &NodeContextWithTime<'v>, at: &StoredVisit) -> Option<&'v Arc<Queue>> {
    context.view.tables().queues().get(at.venue.strip_prefix(Trunk::QUEUE_PREFIX)?)
}

fn find_room<'v>(context: &NodeContextWithTime<'v>, at: &StoredVisit) -> Option<&'v Arc<Room>> {
    context.view.tables().rooms().get(at.venue.strip_prefix(Trunk::ROOM_PREFIX)?)
}

fn visit_mut(core: &mut CommonState, side: MediaSide) -> Option<&mut QueueOrRoomVisit> {
    core.program_mut(side)?.visit.as_deref_mut()
}

pub(super) fn queue_music(queue: Option<&Arc<Queue>>) -> Name {
    queue.and_then(|queue| queue.music.clone()).unwrap_or_else(|| "hold-music".into())
}

/// Starts the visit to the `venue` that has answered `attempt`.
pub(super) fn start_visit(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    attempt: &CallAttempt,
    venue: &str,
) {
    let side = attempt.new_leg_side();
    let mut program = onward::program_of_attempt(core, context, attempt);
    let mut at = StoredVisit { venue: venue.to_owned(), ..StoredVisit::default() };
    if find_room(context, &at).is_some_and(|room| room.pin.is_some()) {
        at.set_phase(Phase::PinPrompt);
    }
    let entered = match &mut program {
        // Nobody could hang such a call up, and a room would hear itself.
        _ if visit_mut(core, side.other()).is_some() => Err("no caller left"),
        Some(program) => menu::count_entry(program).map(|()| program.visit = Some(QueueOrRoomVisit::new(at))),
        None => Err(QUEUE_OR_ROOM_DELETED_REASON),
    };
    core.set_program(side, program);
    begin_step(core, context, side, entered);
}

/// The step at a position.
pub(super) fn step_at(context: &NodeContextWithTime<'_>, at: &StoredVisit) -> IvrStep {
    match (find_queue(context, at), at.phase()) {
        (Some(queue), _) if !at.agents.is_empty() => {
            IvrStep::Dial(IvrDialTarget::Agents(Arc::clone(queue), at.agents.clone()))
        }
        (queue @ Some(_), _) | (queue, Phase::Waiting) => IvrStep::Hold(queue_music(queue)),
        (None, Phase::Arriving) => IvrStep::Wait(ROOM_ADMISSION_TIMEOUT),
        (None, Phase::Mixed) => IvrStep::Mix,
        (None, Phase::PinPrompt) if at.has_wrong_pin => IvrStep::Collect("say:wrong-pin room-pin".into()),
        (None, Phase::PinPrompt) => IvrStep::Collect("say:room-pin".into()),
        (None, Phase::PinDigits) => IvrStep::Wait(ROOM_PIN_DIGIT_TIMEOUT),
        (None, Phase::Full | Phase::Locked) => IvrStep::Play("say:room-unavailable".into()),
        (None, Phase::WrongPin) => IvrStep::Play("say:wrong-pin goodbye".into()),
    }
}

/// Moves to the position that follows a step's `outcome`.
pub(super) fn advance_past_outcome(
    context: &NodeContextWithTime<'_>,
    visit: &mut QueueOrRoomVisit,
    outcome: IvrStepOutcome,
) -> QueueOrRoomTransitionResult {
    let at = &mut visit.at;
    match (at.phase(), outcome) {
        (Phase::PinPrompt | Phase::PinDigits, IvrStepOutcome::Digit(key))
            if key != '#' && at.digits.len() <= Room::MAX_PIN_DIGITS =>
        {
            at.digits.push(key);
            at.set_phase(Phase::PinDigits);
        }
        (Phase::PinPrompt, IvrStepOutcome::Done) => at.set_phase(Phase::PinDigits),
        (Phase::PinPrompt | Phase::PinDigits, _) if at.digits.is_empty() => retry_pin(at),
        // The caller learns the result only from the coordinator, which counts the guesses of all calls.
        (Phase::PinPrompt | Phase::PinDigits, _) => {
            let room = find_room(context, at).ok_or(QUEUE_OR_ROOM_DELETED_REASON)?;
            let pin = std::mem::take(&mut at.digits);
            at.is_moderator = room.moderator_pin.as_deref() == Some(pin.as_str());
            at.has_wrong_pin = !at.is_moderator && room.pin.as_deref().is_some_and(|right| right != pin);
            at.set_phase(Phase::Arriving);
        }
        (Phase::Arriving, IvrStepOutcome::Done) => at.set_phase(Phase::Full),
        (Phase::Arriving | Phase::Mixed, _) => {}
        // No agent has answered.
        (Phase::Waiting, _) => {
            at.round += 1;
            at.agents = Vec::new();
        }
        (Phase::Full, _) => return Err("room unavailable"),
        (Phase::Locked, _) => return Err("room locked"),
        (Phase::WrongPin, _) => return Err("wrong room PIN"),
    }
    visit.due = context.now.mono;
    Ok(())
}

fn retry_pin(at: &mut StoredVisit) {
    at.round += 1;
    at.set_phase(if at.round < MAX_ROOM_PIN_TRIES { Phase::PinPrompt } else { Phase::WrongPin });
}

/// Follows the coordinator, unless its verdict is outdated.
pub(crate) fn on_verdict(core: &mut CommonState, context: &NodeContextWithTime<'_>, verdict: VisitVerdict) {
    let is_meant = |side: &MediaSide| core.program(*side).is_some_and(|it| it.attempt == verdict.attempt);
    let Some(side) = SIDES.into_iter().find(is_meant) else { return };
    let Some(QueueOrRoomVisit { at, due, .. }) = visit_mut(core, side).filter(|it| it.at.round == verdict.round) else {
        return;
    };
    let before = at.clone();
    match (at.phase(), verdict.refusal()) {
        (_, VisitRefusal::Removed) => return begin_step(core, context, side, Err("removed from room")),
        (Phase::Arriving, VisitRefusal::Full) if let Some(queue) = find_queue(context, &before) => {
            return send_to_overflow(core, context, side, queue, CDR_REASON_QUEUE_FULL);
        }
        (Phase::Arriving, VisitRefusal::Full) => at.set_phase(Phase::Full),
        (Phase::Arriving, VisitRefusal::Locked) => at.set_phase(Phase::Locked),
        (Phase::Arriving, VisitRefusal::WrongPin) => retry_pin(at),
        (Phase::Arriving | Phase::Waiting, _) if verdict.is_admitted && at.agents.is_empty() => {
            at.set_phase(if verdict.is_mixed { Phase::Mixed } else { Phase::Waiting });
            at.agents = verdict.agents;
        }
        _ => {}
    }
    at.is_muted = verdict.is_muted.unwrap_or(at.is_muted);
    if *at == before {
        return;
    }
    *due = context.now.mono;
    let phase = at.phase();
    let is_muted = at.is_muted;
    core.program_mut(side).into_iter().for_each(|program| program.until = None);
    match phase == Phase::Mixed {
        true if before.phase() == phase || is_muted => announce_change(core, side, mute_prompt(is_muted)),
        true => announce_change(core, side, "say:room-joined"),
        false => {
            begin_step(core, context, side, Ok(()));
            core.effects.push_back(Effect::Checkpoint(CheckpointKind::SessionChanged));
        }
    }
}

/// Handles a key of a room's participant. A command is `*` and a digit.
pub(super) fn on_key(core: &mut CommonState, side: MediaSide, key: char) {
    let Some(QueueOrRoomVisit { at, due, action }) = visit_mut(core, side) else { return };
    let is_command = !std::mem::take(&mut at.digits).is_empty();
    match key {
        '*' => return at.digits.push(key),
        _ if !is_command => return,
        '6' => at.is_muted = !at.is_muted,
        '5' if at.is_moderator => *action = RoomAction::Mute,
        '4' if at.is_moderator => *action = RoomAction::Unmute,
        '3' if at.is_moderator => *action = RoomAction::Remove,
        _ => return,
    }
    *due = Instant::ORIGIN;
    let prompt = if key == '6' { mute_prompt(at.is_muted) } else { "say:beep" };
    announce_change(core, side, prompt);
}

const fn mute_prompt(is_muted: bool) -> &'static str {
    if is_muted { "say:room-muted" } else { "say:room-unmuted" }
}

/// Announces a change to a participant, who remains in the mix.
fn announce_change(core: &mut CommonState, side: MediaSide, prompt: &str) {
    core.media.set_prompt(&mut core.effects, side, Some(prompt.into()), false);
    core.effects.push_back(Effect::Checkpoint(CheckpointKind::SessionChanged));
}

/// Sends the caller to the queue's `on_overflow`, or ends the call with `reason`.
fn send_to_overflow(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    side: MediaSide,
    queue: &Queue,
    reason: &'static str,
) {
    core.leave_queue_or_room(side, None);
    core.program_mut(side).into_iter().for_each(|program| program.next.clone_from(&queue.on_overflow));
    core.effects.extend(queue.on_overflow.is_some().then_some(Effect::Checkpoint(CheckpointKind::SessionChanged)));
    begin_step(core, context, side, if queue.on_overflow.is_some() { Ok(()) } else { Err(reason) });
}

/// Sends the report if it is due. Returns `true` if the visit has ended instead.
pub(super) fn send_due_report(core: &mut CommonState, context: &NodeContextWithTime<'_>, call: &ConnectedCall) -> bool {
    let now = context.now.mono;
    let id = core.id;
    let is_transferring = core.change.transfer.is_some();
    let Some(side) = SIDES.into_iter().find(|side| visit_mut(core, *side).is_some()) else { return false };
    let Some(visit) = visit_mut(core, side).filter(|visit| visit.due <= now) else { return false };
    visit.due = now + COORDINATOR_REPORT_INTERVAL;
    let Some(leg) = call.cdr_fields_of_leg(side) else { return false };
    let elapsed = leg.time_since_answer(now).unwrap_or_default();
    let report = visit.build_report(id, leg.attempt);
    visit.action = RoomAction::None;
    let is_reported = report.is_admitted || visit.at.phase() == Phase::Arriving;
    let is_overdue = |queue: &Queue| elapsed.as_secs() >= u64::from(queue.max_wait_seconds);
    match (find_queue(context, &visit.at), find_room(context, &visit.at)) {
        (None, None) => {
            core.leave_queue_or_room(side, None);
            begin_step(core, context, side, Err(QUEUE_OR_ROOM_DELETED_REASON));
            return true;
        }
        (Some(queue), _) if is_overdue(queue) && report.agents.is_empty() && !is_transferring => {
            send_to_overflow(core, context, side, queue, CDR_REASON_QUEUE_TIMEOUT);
            return true;
        }
        (_, Some(room)) if report.is_mixed => {
            core.media.join_conference_room(&mut core.effects, side, &room.name, report.is_muted)
        }
        _ => {}
    }
    let caller = caller_id(core, context, side, leg).unwrap_or_default();
    let report = VisitReport { caller, elapsed_ms: elapsed.as_millis() as u64, ..report };
    core.effects.extend(is_reported.then(|| Effect::Visit(Box::new(report))));
    false
}

/// The caller ID of the party now connected to the `venue` on `side`, unless the venue's account must not see it.
fn caller_id(
    core: &CommonState,
    context: &NodeContextWithTime<'_>,
    side: MediaSide,
    venue: &CdrCalleeFields,
) -> Option<String> {
    if core.leg_pairs.first()?.leg(side.other()).attempt < venue.attempt {
        return (!core.program(side)?.origin.is_hidden).then(|| venue.caller_out.to_string());
    }
    PartyIdentity::of_side(core, context, side.other()).number_shown_to_account(&venue.account).map(str::to_owned)
}

/// A party that replaces a participant on `side` inherits its place, but has not entered the moderator's PIN.
pub(crate) fn on_new_party(core: &mut CommonState, side: MediaSide) {
    if let Some(visit) = visit_mut(core, side.other()) {
        visit.at.is_moderator = false;
        visit.due = Instant::ORIGIN;
    }
}

/// When [`send_due_report`] is due.
pub(crate) fn poll_timeout(core: &CommonState) -> Option<Instant> {
    core.programs.as_ref()?.iter().flatten().find_map(|program| Some(program.visit.as_ref()?.due))
}
