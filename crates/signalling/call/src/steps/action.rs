//! The actions that the API requests, as steps. An action is for one party, and takes precedence over the program of
//! the other side. It is authorised when it starts, because an earlier action may have changed the parties.

use super::{IvrDialTarget, IvrStep, IvrStepOutcome, begin_step};
use crate::context::NodeContextWithTime;
use crate::core::CommonState;
use crate::core::event::StateMachineEvent;
use crate::core::pending::Transfer;
use crate::effect::{CheckpointKind, Effect, MediaSide, SIDES};
use crate::id::CallId;
use crate::media::{BridgeMember, JOIN_ANY_PARTY_WILDCARD};
use crate::records::answered::ConnectedCall;
use crate::records::charging::CdrCalleeFields;
use proto::{ActionKind, ActionState, BridgeReport, CallAction};
use schema::Destination;
use sip::status;
use std::time::Duration;

/// How long a placed call waits for its next action. Its client may have failed, and the call is being charged.
const NEXT_API_ACTION_TIMEOUT: Duration = Duration::from_secs(60);
/// The same after a failed action, such as the transfer that the call was placed for.
const IDLE_TIMEOUT_AFTER_FAILED_ACTION: Duration = Duration::from_secs(5);
/// How long another call may take to admit this one.
const JOIN_ADMISSION_TIMEOUT: Duration = Duration::from_secs(5);

/// Queues an action; `false` if the call has too many.
pub(crate) fn queue_action(core: &mut CommonState, action: CallAction) -> bool {
    core.effects.push_back(Effect::Checkpoint(if core.setup.invite.is_some() {
        CheckpointKind::Provisional
    } else {
        CheckpointKind::SessionChanged
    }));
    core.actions.get_or_insert_default().add_action(action)
}

/// Queues the transfer that the service of the stream on `side` asks for; `false` if the call has too many actions.
pub(super) fn queue_stream_transfer(core: &mut CommonState, side: MediaSide, to: &Destination) -> bool {
    let kind = ActionKind::Transfer.into();
    let is_for_caller = Some(side == MediaSide::B);
    // Its session is over, so the stream must start again if the transfer fails.
    core.media.set_audio_stream_leg(&mut core.effects, None);
    queue_action(core, CallAction { kind, is_for_caller, argument: to.to_string(), ..CallAction::default() })
}

/// The step of the action that runs in place of `side`.
pub(super) fn current_step(core: &CommonState, side: MediaSide) -> Option<IvrStep> {
    let (_, action) = core.running_action().filter(|(own, _)| *own == side)?;
    let argument = action.argument.as_str();
    Some(match action.kind() {
        ActionKind::Play => IvrStep::Play(argument.into()),
        ActionKind::Collect if action.state() == ActionState::Running && !argument.is_empty() => {
            IvrStep::Collect(argument.into())
        }
        ActionKind::Collect => IvrStep::Wait(Duration::from_secs(action.timeout_seconds.into())),
        ActionKind::Transfer if core.program(side).is_some() => {
            IvrStep::Dial(IvrDialTarget::Destination(transfer_destination(argument)?))
        }
        ActionKind::Transfer => IvrStep::Dial(IvrDialTarget::Number(dialled_target(argument)?.to_owned())),
        ActionKind::Join | ActionKind::Listen | ActionKind::Hangup => return None,
    })
}

/// A transfer's target as a program needs it, which has no dial plan.
fn transfer_destination(target: &str) -> Option<Destination> {
    if target.starts_with('+') { target.parse().ok().map(Destination::Number) } else { target.parse().ok() }
}

/// What a party dials to reach `target`; `None` for a destination that only a DID can lead to.
pub(crate) fn dialled_target(target: &str) -> Option<&str> {
    match target.split_once(':') {
        Some(("user" | "number", name)) => name.split('@').next(),
        Some(_) => None,
        None => Some(target),
    }
}

/// Whether an action plays or collects in place of `side`, so that it gets the outcomes of that side's steps.
pub(super) fn has_floor(core: &CommonState, side: MediaSide) -> bool {
    core.running_action()
        .is_some_and(|(own, it)| own == side && matches!(it.kind(), ActionKind::Play | ActionKind::Collect))
}

/// Moves that action past a step's `outcome`.
pub(super) fn advance_past_outcome(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    side: MediaSide,
    outcome: &IvrStepOutcome,
) {
    let has_prompted = matches!(current_step(core, side), Some(IvrStep::Collect(_)));
    let Some(actions) = &mut core.actions else { return };
    actions.until = None;
    let Some(action) = actions.pending_action() else { return };
    let continues = if let IvrStepOutcome::Digit(key) = *outcome {
        action.digits.extend((key != '#').then_some(key));
        key != '#' && action.digits.len() < action.max_digits as usize
    } else {
        has_prompted
    };
    if continues {
        action.set_state(ActionState::Collecting);
        core.effects.push_back(Effect::Checkpoint(CheckpointKind::SessionChanged));
        begin_step(core, context, side, Ok(()));
    } else {
        end_action(core, Ok(()));
        resume_party(core, context, side);
    }
}

fn end_action(core: &mut CommonState, result: Result<(), (u16, &str)>) {
    core.set_api_action_result(result);
    core.effects.push_back(Effect::Checkpoint(CheckpointKind::SessionChanged));
    core.report_api_action_results();
}

/// Gives `side` back to its party or program.
fn resume_party(core: &mut CommonState, context: &NodeContextWithTime<'_>, side: MediaSide) {
    begin_step(core, context, side, Ok(()));
    core.media.end_interruption(&mut core.effects, side);
}

/// Starts the next action of a call that is ready for a step, and ends a placed call that has nothing left to do.
pub(super) fn start_next_action(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    call: &ConnectedCall,
) -> Option<StateMachineEvent> {
    core.actions.as_ref()?;
    core.report_api_action_results();
    if core.running_action().is_some() {
        return await_admission(core, context);
    }
    // It would leave a message of silence.
    if core.is_placed_by_api() && core.trunk_on_side(MediaSide::B).is_some_and(|trunk| trunk.voicemail().is_some()) {
        return Some(StateMachineEvent::Hangup { reason: "party is not a person" });
    }
    let can_start = has_ready_party(core) && core.change.transfer.is_none();
    let is_idle = core.is_placed_by_api() && !core.media.has_speaking_member() && !core.has_emergency_exemption();
    let actions = core.actions.as_mut()?;
    if can_start && let Some(action) = actions.pending_action().cloned() {
        actions.until = None;
        if let Err(reason) = start_action(core, context, call, &action) {
            end_action(core, Err((0, reason)));
        }
        return Some(StateMachineEvent::Timer);
    }
    let has_failed = actions.all.last().is_some_and(|last| last.state() == ActionState::Failed);
    let wait = if has_failed { IDLE_TIMEOUT_AFTER_FAILED_ACTION } else { NEXT_API_ACTION_TIMEOUT };
    actions.until = is_idle.then(|| actions.until.unwrap_or(context.now.mono + wait));
    let was_for_bridge = actions.all.last().is_some_and(|last| {
        matches!(last.kind(), ActionKind::Join | ActionKind::Listen) && last.state() == ActionState::Done
    });
    if is_idle && was_for_bridge {
        return Some(StateMachineEvent::Hangup { reason: "bridge ended" });
    }
    (actions.until? <= context.now.mono).then_some(StateMachineEvent::Hangup { reason: "no further action" })
}

/// Whether the next action is a transfer or hangup that only the dialling of a menu or queue keeps from starting.
pub(crate) fn overrides_dialling(core: &mut CommonState) -> bool {
    let next = core.actions.as_mut().and_then(|actions| actions.pending_action()).map(|action| action.kind());
    matches!(next, Some(ActionKind::Transfer | ActionKind::Hangup))
        && core.is_program_dialling()
        && has_ready_party(core)
}

/// A placed call that has reached a menu or a queue waits for a person.
fn has_ready_party(core: &CommonState) -> bool {
    core.leg_pairs[0].legs.iter().any(|leg| !leg.is_internal_media_endpoint())
        && core.media.side_with_open_offer().is_none()
}

/// Fails with the reason for the action's result.
fn start_action(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    call: &ConnectedCall,
    action: &CallAction,
) -> Result<(), &'static str> {
    if (core.is_emergency() || core.has_emergency_exemption()) && !core.is_placed_by_api() {
        return Err("emergency call");
    }
    let side = acting_side(core, call, action);
    match action.kind() {
        ActionKind::Play | ActionKind::Collect => take_floor(core, context, side?)?,
        ActionKind::Transfer => {
            check_transfer(core, context, call, side?, action)?;
            core.change.transfer = Some(Transfer::new(side?, None, None));
        }
        // The links between calls must form a tree.
        ActionKind::Join | ActionKind::Listen if core.is_placed_by_api() && core.media.bridge_members().is_empty() => {}
        ActionKind::Join | ActionKind::Listen => {
            return Err("only a placed call can join");
        }
        ActionKind::Hangup => {
            end_action(core, Ok(()));
            core.events.push_back(StateMachineEvent::Hangup { reason: "hangup action" });
            return Ok(());
        }
    }
    let side = side?;
    if let Some(action) = core.actions.as_mut().and_then(|actions| actions.pending_action()) {
        action.is_for_caller = Some(side == MediaSide::B);
        action.set_state(ActionState::Running);
    }
    core.effects.push_back(Effect::Checkpoint(CheckpointKind::SessionChanged));
    begin_step(core, context, side, Ok(()));
    Ok(())
}

/// The side opposite the party that an action is for. An account acts only in place of its own party, which pays for a
/// transfer, but it may also play to that party.
fn acting_side(core: &CommonState, call: &ConnectedCall, action: &CallAction) -> Result<MediaSide, &'static str> {
    let local = SIDES.into_iter().find(|side| core.leg_pairs[0].leg(*side).is_internal_media_endpoint());
    let is_own = SIDES.map(|side| action.account.as_deref() == Some(&*call.account_on_side(core, side)));
    let own = (is_own[0] != is_own[1]).then(|| SIDES[usize::from(is_own[1])]);
    let named = action.is_for_caller.map(|is_for_caller| SIDES[usize::from(is_for_caller)]);
    let side = named.or(local).or(own).ok_or("the call has two parties; choose one with `party`")?;
    if local == Some(side.other()) {
        return Err("party is not a person");
    }
    // Playing must not stop another account's stream.
    let is_audio = local.is_none() && matches!(action.kind(), ActionKind::Play | ActionKind::Collect);
    let is_allowed = action.account.is_none() || is_own[side.index()] || (is_audio && is_own[side.other().index()]);
    if is_allowed { Ok(side) } else { Err("peer is not the account's") }
}

/// Lets the switch play and take digits in place of `side`.
fn take_floor(core: &mut CommonState, context: &NodeContextWithTime<'_>, side: MediaSide) -> Result<(), &'static str> {
    if core.leg_pairs[0].leg(side).is_internal_media_endpoint() {
        let is_free =
            matches!(super::current_step(core, context, side), Some(IvrStep::Stream(_))) || core.is_placed_by_api();
        return if is_free { Ok(()) } else { Err("party is using a service") };
    }
    if context.settings.engine_budget.is_spent() {
        return Err("no capacity to mix");
    }
    let key_generator = core.create_key_generator(context);
    let interrupted = core.media.clone().with_party_interrupted(side, key_generator);
    core.media = interrupted.ok_or("the call's media is bypassed, a fax, or cannot be decoded")?;
    core.media.configure_new_relay(&mut core.effects, core.media.ports.clone());
    Ok(())
}

/// Checks what the gate does not: that `side` can be replaced, and that an account names only its own rows.
fn check_transfer(
    core: &CommonState,
    context: &NodeContextWithTime<'_>,
    call: &ConnectedCall,
    side: MediaSide,
    action: &CallAction,
) -> Result<(), &'static str> {
    if call.called_leg_rows().any(CdrCalleeFields::has_reached_charge_limit) {
        return Err("too many transfers");
    }
    let Some(program) = core.program(side) else {
        if core.leg_pairs[0].leg(side).is_internal_media_endpoint() && !core.is_placed_by_api() {
            return Err("party is using a service");
        }
        return dialled_target(&action.argument)
            .map(drop)
            .ok_or("that destination cannot be dialled; name a DID of it");
    };
    let to = transfer_destination(&action.argument)
        .ok_or("from a stream or menu, `to` is an E.164 number or a destination")?;
    // The DID's account pays for an outside number.
    let payer = context.view.number(program.answered.number).and_then(|did| did.account.as_ref());
    let owner = if let Destination::Number(_) = to { payer } else { context.view.tables().owner_of(&to) };
    let is_allowed = action.account.as_deref().is_none_or(|own| owner.is_some_and(|owner| **owner == *own));
    if is_allowed { Ok(()) } else { Err("destination is not the account's") }
}

/// Ends the action that a new party on `side` completes or cuts short.
pub(crate) fn on_new_party(core: &mut CommonState, context: &NodeContextWithTime<'_>, side: MediaSide) {
    let Some((own, _)) = core.running_action() else { return };
    if core.pending_join_action().is_some() {
        return;
    }
    end_action(core, if core.is_transfer_by_api_action() { Ok(()) } else { Err((0, "party replaced")) });
    if own != side {
        resume_party(core, context, own);
    }
}

/// Handles the failure of the call's transfer, and returns whether it was that of an action.
pub(crate) fn on_failed_transfer(core: &mut CommonState, context: &NodeContextWithTime<'_>, code: u16) -> bool {
    let Some((side, _)) = core.running_action() else { return false };
    if !core.is_transfer_by_api_action() {
        return false;
    }
    end_action(core, Err((code, sip::status::reason(code))));
    resume_party(core, context, side);
    true
}

/// Asks the call that the running action names to admit this one, once on each node, and times the request out.
fn await_admission(core: &mut CommonState, context: &NodeContextWithTime<'_>) -> Option<StateMachineEvent> {
    let action = core.pending_join_action()?;
    let other = CallId::parse(action.argument.as_bytes()).filter(|other| *other != core.id);
    let request = BridgeReport {
        join: JOIN_ANY_PARTY_WILDCARD.to_owned(),
        account: core.caller.as_ref()?.source.account_name().to_string(),
        is_by_staff: action.account.is_none(),
        is_listener: action.kind() == ActionKind::Listen,
        ..BridgeReport::default()
    };
    let until = &mut core.actions.as_mut()?.until;
    let failure = match (other, *until) {
        (None, _) => (status::CALL_DOES_NOT_EXIST, "no call to join"),
        (Some(other), None) => {
            *until = Some(context.now.mono + JOIN_ADMISSION_TIMEOUT);
            core.effects.push_back(Effect::Bridge(Box::new((other, request))));
            return None;
        }
        (_, Some(until)) if context.now.mono < until => return None,
        (_, Some(_)) => (status::REQUEST_TIMEOUT, "other call unavailable"),
    };
    end_action(core, Err(failure));
    Some(StateMachineEvent::Timer)
}

/// Handles the report of the call `from`, if it is the reply to that request. Returns whether it was.
pub(crate) fn on_admission(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    (from, report): &(CallId, BridgeReport),
) -> bool {
    let asked = core.pending_join_action().and_then(|action| CallId::parse(action.argument.as_bytes()));
    if asked != Some(*from) || !report.join.is_empty() {
        return false;
    }
    if report.status == 0 {
        core.media.add_member_to_running_engine(BridgeMember::new(
            core.id,
            *from,
            MediaSide::A,
            report.clone(),
            context.now.mono,
        ));
    }
    end_action(core, if report.status == 0 { Ok(()) } else { Err((report.status as u16, report.reason.as_str())) });
    true
}
