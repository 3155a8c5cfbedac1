//! A call supervisor. Calls are spread over sixteen, so that no single supervisor's mailbox becomes a bottleneck.

use super::Calls;
use super::actor::{CallActor, CallContext, CallStart};
use super::call_ref::CallRef;
use super::crash::CallPanicRecoveryState;
use super::lingering::handle_timer;
use super::{CallSupervisorSpawnResult, register_supervisor};
use crate::random;
use crate::timers::{TIMER_WHEEL_IDLE_TICK, TIMER_WHEEL_TICK};
use ::call::CallId;
use ractor::{Actor, ActorCell, ActorProcessingErr, ActorRef, ActorRuntime, ActorStatus, SupervisionEvent};
use sip::{Message, MessageBuilder, status};
use std::sync::Arc;

/// The actor that supervises one share of the calls.
struct CallSupervisor;

/// The message type of a call supervisor. It is empty because the supervisor only handles the exits of its calls'
/// actors.
enum CallSupervisorMessage {}

pub(super) async fn spawn(calls: Arc<Calls>, index: usize, supervisor: ActorCell) -> CallSupervisorSpawnResult {
    let (actor, _) = Actor::spawn_linked(None, CallSupervisor, (calls, index), supervisor).await?;
    Ok(actor.get_cell())
}

impl Actor for CallSupervisor {
    type Msg = CallSupervisorMessage;
    type State = Arc<Calls>;
    type Arguments = (Arc<Calls>, usize);

    async fn pre_start(
        &self,
        myself: ActorRef<CallSupervisorMessage>,
        (calls, index): Self::Arguments,
    ) -> Result<Arc<Calls>, ActorProcessingErr> {
        register_supervisor(&calls, index, myself.get_cell());
        // Clean up the calls that died with this shard's previous instance.
        for (id, call) in calls.directory.list_up_to(usize::MAX) {
            if super::shard_of(id) == index && matches!(call.actor.get_status(), ActorStatus::Stopped) {
                clean_up_failed_call(&calls, &myself, id, &call);
            }
        }
        Ok(calls)
    }

    async fn handle_supervisor_evt(
        &self,
        myself: ActorRef<CallSupervisorMessage>,
        event: SupervisionEvent,
        calls: &mut Arc<Calls>,
    ) -> Result<(), ActorProcessingErr> {
        let SupervisionEvent::ActorFailed(who, why) = event else { return Ok(()) };
        let failed = calls.directory.list_up_to(usize::MAX).into_iter().find(|(_, c)| c.actor.get_id() == who.get_id());
        let Some((id, call)) = failed else { return Ok(()) };
        tracing::error!(call = %id, reason = %why, "call: an internal error ended the call; its legs are released and its CDR is closed");
        supervise::worker_failed("call");
        clean_up_failed_call(calls, &myself, id, &call);
        Ok(())
    }
}

/// Cleans up after a call's actor has failed, by restoring the call from its checkpoint in order to hang up both legs.
/// This is tried once. Without a checkpoint, or after a second failure, the call is simply removed and its channels and
/// ports are released.
fn clean_up_failed_call(calls: &Arc<Calls>, myself: &ActorRef<CallSupervisorMessage>, id: CallId, call: &CallRef) {
    let known = call.slot.restorable_checkpoint(supervise::now());
    let crash = call.slot.take_panic_recovery_state();
    if let Some((checkpoint, written)) = known {
        let slot = Arc::clone(&call.slot);
        let context = CallContext { id, slot: Arc::clone(&slot), calls: Arc::clone(calls) };
        let arguments = (context, CallStart::Clear { checkpoint, written });
        return match ActorRuntime::spawn_linked_instant(None, CallActor, arguments, myself.get_cell()) {
            Ok((actor, _)) => calls.directory.replace_actor(id, CallRef { actor, slot }),
            Err(_) => calls.remove_failed_call(id, &call.slot),
        };
    }
    calls.remove_failed_call(id, &call.slot);
    if let CallPanicRecoveryState::Invite(bytes, flow) = crash
        && let Ok(invite) = Message::parse(bytes)
    {
        let invite = invite.from_source(flow.remote);
        let tag = format!("s{:x}", random::seed());
        calls.effects.sip_sender.send_response(
            MessageBuilder::response(&invite, status::SERVER_INTERNAL_ERROR, None, &tag).finish(),
            &invite,
            &flow,
        );
    }
}

/// Starts the task that advances the timer wheel. It skips ticks while no timer is due and no request arrives.
pub(super) async fn spawn_timer_task(calls: Arc<Calls>, supervisor: ActorCell) -> CallSupervisorSpawnResult {
    let work = async move {
        loop {
            if calls.stall.tick(supervise::now()) {
                calls.cluster.distrust_lease_temporarily(supervise::now().mono);
            }
            calls.effects.media.relay.follow_lease(|| calls.cluster.trusted_lease_remaining(supervise::now().mono));
            let is_busy = calls.overload.measure_scheduler_delay(supervise::now().mono);
            let has_calls = is_busy || !calls.directory.is_empty();
            raft_store::set_has_calls(has_calls);
            if has_calls {
                calls.effects.trunks.has_calls.notify_one();
            }
            for id in calls.timers.take_expired(supervise::now().mono) {
                handle_timer(&calls, id);
            }
            let idle = supervise::until_tick(TIMER_WHEEL_IDLE_TICK);
            let now = supervise::now().mono;
            let pause = if !is_busy && calls.timers.try_reserve_sleep_until(now + idle) {
                idle
            } else {
                supervise::until_tick(TIMER_WHEEL_TICK)
            };
            calls.stall.expect_gap(pause);
            calls.overload.set_next_measurement_time(now + pause);
            calls.timers.sleep_until_woken(pause).await;
        }
    };
    Ok(supervise::tasked(Box::pin(work), supervisor).await?)
}
