//! A call supervisor. Calls are spread over sixteen, so that no single supervisor's mailbox becomes a bottleneck.

use super::Calls;
use super::actor::{CallActor, CallContext, CallStart};
use super::call_ref::CallRef;
use super::crash::CallPanicRecoveryState;
use super::lingering::ring;
use super::{CallSupervisorSpawnResult, install};
use crate::random;
use crate::timers::{TIMER_WHEEL_IDLE_TICK, TIMER_WHEEL_TICK};
use ::call::CallId;
use ractor::{Actor, ActorCell, ActorProcessingErr, ActorRef, ActorRuntime, ActorStatus, SupervisionEvent};
use sip::{Message, MessageBuilder};
use std::sync::Arc;

/// The actor that supervises one share of the calls.
struct CallSupervisor;

/// The message type of a call supervisor. It is empty because the supervisor only handles the exits of its calls'
/// actors.
enum CallSupervisorMessage {}

pub(super) async fn spawn(here: Arc<Calls>, index: usize, supervisor: ActorCell) -> CallSupervisorSpawnResult {
    let (actor, _) = Actor::spawn_linked(None, CallSupervisor, (here, index), supervisor).await?;
    Ok(actor.get_cell())
}

impl Actor for CallSupervisor {
    type Msg = CallSupervisorMessage;
    type State = Arc<Calls>;
    type Arguments = (Arc<Calls>, usize);

    async fn pre_start(
        &self,
        myself: ActorRef<CallSupervisorMessage>,
        (here, index): Self::Arguments,
    ) -> Result<Arc<Calls>, ActorProcessingErr> {
        install(&here, index, myself.get_cell());
        // Clean up the calls that died with this shard's previous instance.
        for (id, call) in here.directory.some(usize::MAX) {
            if super::shard_of(id) == index && matches!(call.actor.get_status(), ActorStatus::Stopped) {
                undertake(&here, &myself, id, &call);
            }
        }
        Ok(here)
    }

    async fn handle_supervisor_evt(
        &self,
        myself: ActorRef<CallSupervisorMessage>,
        event: SupervisionEvent,
        here: &mut Arc<Calls>,
    ) -> Result<(), ActorProcessingErr> {
        let SupervisionEvent::ActorFailed(who, why) = event else { return Ok(()) };
        let failed = here.directory.some(usize::MAX).into_iter().find(|(_, c)| c.actor.get_id() == who.get_id());
        let Some((id, call)) = failed else { return Ok(()) };
        tracing::error!(call = %id, reason = %why, "call: an internal error ended the call; its legs are released and its CDR is closed");
        supervise::worker_failed("call");
        undertake(here, &myself, id, &call);
        Ok(())
    }
}

/// Cleans up after a call's actor has failed, by restoring the call from its checkpoint in order to hang up both legs.
/// This is tried once. Without a checkpoint, or after a second failure, the call is simply removed and its channels and
/// ports are released.
fn undertake(here: &Arc<Calls>, myself: &ActorRef<CallSupervisorMessage>, id: CallId, call: &CallRef) {
    let known = call.slot.checkpoint(supervise::now());
    let crash = call.slot.take_crash();
    if let Some((checkpoint, written)) = known {
        let slot = Arc::clone(&call.slot);
        let context = CallContext { id, slot: Arc::clone(&slot), here: Arc::clone(here) };
        let arguments = (context, CallStart::Clear { checkpoint, written });
        return match ActorRuntime::spawn_linked_instant(None, CallActor, arguments, myself.get_cell()) {
            Ok((actor, _)) => here.directory.replace(id, CallRef { actor, slot }),
            Err(_) => here.give_up(id, &call.slot),
        };
    }
    here.give_up(id, &call.slot);
    if let CallPanicRecoveryState::Invite(bytes, flow) = crash
        && let Ok(invite) = Message::parse(bytes)
    {
        let invite = invite.from_source(flow.remote);
        let tag = format!("s{:x}", random::seed());
        here.effects.outlet.send_back(MessageBuilder::response(&invite, 500, None, &tag).finish(), &invite, &flow);
    }
}

/// Starts the task that advances the timer wheel. It skips ticks while no timer is due and no request arrives.
pub(super) async fn spawn_clock(here: Arc<Calls>, supervisor: ActorCell) -> CallSupervisorSpawnResult {
    let work = async move {
        loop {
            if here.stall.tick(supervise::now()) {
                here.cluster.doubt_lease(supervise::now().mono);
            }
            here.effects.media.relay.follow_lease(|| here.cluster.trusted_lease(supervise::now().mono));
            let is_busy = here.overload.tick(supervise::now().mono);
            let has_calls = is_busy || !here.directory.is_empty();
            raft_store::set_has_calls(has_calls);
            if has_calls {
                here.effects.trunks.has_calls.notify_one();
            }
            for id in here.timers.turn(supervise::now().mono) {
                ring(&here, id);
            }
            let (idle, now) = (supervise::until_tick(TIMER_WHEEL_IDLE_TICK), supervise::now().mono);
            let pause = if !is_busy && here.timers.may_sleep_until(now + idle) {
                idle
            } else {
                supervise::until_tick(TIMER_WHEEL_TICK)
            };
            here.stall.expect_gap(pause);
            here.overload.expect_tick(now + pause);
            here.timers.sleep(pause).await;
        }
    };
    Ok(supervise::tasked(Box::pin(work), supervisor).await?)
}
