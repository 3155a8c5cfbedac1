//! Calls: the directory that finds them, one actor per call, and their supervisors. A "turn" is the processing of one
//! input by a call; only one runs at a time per call.
//!
//! A call is never restarted in place. If its actor panics, its supervisor restores the last checkpoint only to clear
//! both legs, free its resources and close its CDR with `internal_error`.

mod actions;
mod actor;
pub(crate) mod bridges;
pub mod call_ref;
mod crash;
pub(crate) mod dependents;
pub mod directory;
pub(crate) mod inter_call;
mod lingering;
pub mod message;
pub(crate) mod recording;
mod redirect;
mod replication_host;
mod send_permission;
pub mod slot;
pub mod span;
mod supervisor;
mod takeover_host;
mod timer;
mod turn;
pub(crate) mod visits;
pub mod voicemail;

use crate::cluster::Cluster;
use crate::contexts::CallContextFactory;
use crate::effects::CallEffectExecutor;
use crate::error::Error;
use crate::forward_invite::InviteForwarder;
use crate::overload::Overload;
use crate::random;
use crate::replication::CallReplication;
use crate::replication::store::ReplicaStore;
use crate::supervise::{ChildSpec, RestartStrategy, SupervisorSpec};
use crate::takeover::Takeover;
use crate::timers::TimerWheels;
use crate::transport::DispatchMode;
use crate::transport::stall::ProcessStallDetector;
use ::call::{BlfUser, CallId};
use actor::{CallActor, CallContext, CallStart};
use bytes::Bytes;
use call_ref::{CallDirectoryEntry, CallRef};
use directory::{CallDirectory, InviteKey, InviteLookupKeys, VacantInviteEntry};
use message::CallMessage;
use parking_lot::Mutex;
use primitives::clock::Instant;
use ractor::{ActorCell, ActorRuntime, RpcReplyPort};
use sip::Flow;
use slot::{CallSlot, CallStage};
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Waker};
use std::time::Duration;
use tokio::task::coop::unconstrained;
use trace::{CallTrace, DecodedTrace, LiveCalls};

/// The number of call supervisors per node.
const CALL_SUPERVISOR_COUNT: usize = 16;

/// All calls of this node, and the components that they use. Code that works on calls refers to it as `here`.
pub struct Calls {
    /// The thread that runs [`Self::for_each_blf_user`], which any call may block.
    pub(crate) blf_scanner: crate::subscriptions::SerialExecutor,
    /// Maps messages to calls.
    pub directory: CallDirectory,
    /// The timers of all calls on this node.
    pub(crate) timers: TimerWheels<CallId>,
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) contexts: Arc<CallContextFactory>,
    pub(crate) effects: Arc<CallEffectExecutor>,
    /// Checkpoints sent to standby nodes, and those held for other nodes.
    pub(crate) replication: CallReplication,
    pub(crate) takeover: Arc<Takeover>,
    visits: visits::QueuesAndRooms,
    /// New calls that were passed to other nodes.
    pub(crate) invite_forwarder: Arc<InviteForwarder>,
    /// Detects whether the process has just stalled.
    pub(crate) stall: Arc<ProcessStallDetector>,
    /// Decides which new requests to reject while the node is overloaded.
    pub(crate) overload: Overload,
    /// The node is shutting down and accepts no new calls.
    pub(crate) is_stopping: AtomicBool,
    /// The node is about to close its SIP connections. New calls that arrive over them are therefore no longer passed
    /// to other nodes.
    pub(crate) is_closing: AtomicBool,
    supervisors: Vec<Mutex<Option<ActorCell>>>,
    call_limit: usize,
}

/// Why an INVITE does not create a call.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum NewCallError {
    /// The node's call limit is reached.
    Full,
    /// The call's supervisor is restarting.
    NoSupervisor,
    /// This node owns no shard of the cluster (not yet, or no longer), so it cannot generate a call ID.
    NoShard,
}

impl Calls {
    /// The cluster-wide call settings; `None` until the node has joined its cluster.
    #[must_use]
    pub fn settings(&self) -> Option<&::call::Settings> {
        self.contexts.settings.get()
    }

    /// Creates a node's call state, for at most `call_limit` concurrent calls. `kept` stores the checkpoints held for
    /// other nodes.
    pub(crate) fn new(
        call_limit: usize,
        contexts: Arc<CallContextFactory>,
        effects: Arc<CallEffectExecutor>,
        (replica_store, stall): (Arc<ReplicaStore>, Arc<ProcessStallDetector>),
    ) -> Arc<Self> {
        Arc::new_cyclic(|calls: &Weak<Self>| Self {
            takeover: Arc::new(Takeover::new(
                Arc::clone(&contexts),
                Arc::clone(&effects),
                Arc::clone(&replica_store),
                Box::new(calls.clone()),
            )),
            blf_scanner: Default::default(),
            directory: CallDirectory::default(),
            timers: TimerWheels::new(supervise::now().mono),
            cluster: Arc::clone(&effects.sip_sender.cluster),
            contexts,
            effects,
            replication: CallReplication::new(replica_store),
            visits: visits::QueuesAndRooms::default(),
            invite_forwarder: Arc::default(),
            stall,
            overload: Overload::default(),
            is_stopping: AtomicBool::new(false),
            is_closing: AtomicBool::new(false),
            supervisors: (0..CALL_SUPERVISOR_COUNT).map(|_| Mutex::new(None)).collect(),
            call_limit,
        })
    }

    /// Checks whether this node accepts new calls. It does not while it is stopping, has no shard, has incomplete
    /// configuration tables or cannot store CDRs.
    ///
    /// # Errors
    ///
    /// Returns the reason, as a label for `tandem_sip_rejected_total{reason}`.
    pub fn check_accepts_new_call(&self) -> Result<(), &'static str> {
        if self.is_stopping.load(Ordering::Relaxed) {
            return Err("stopping");
        }
        self.check_accepts_emergency_call()?;
        if self.effects.records.can_store_new_call() { Ok(()) } else { Err("no_records") }
    }

    /// Who is losing calls to overload control on this node.
    pub fn list_overload_victims(&self) -> Vec<availability::Subject> {
        self.overload.list_parties_losing_calls(&self.contexts.tables.load())
    }

    /// Like [`Self::check_accepts_new_call`], for an emergency call, which a node accepts while it stops or cannot
    /// store CDRs.
    pub(crate) fn check_accepts_emergency_call(&self) -> Result<(), &'static str> {
        if !self.cluster.may_generate_call_ids() {
            return Err("no_shard");
        }
        if !self.contexts.tables.is_whole() {
            return Err("tables_astray");
        }
        Ok(())
    }

    /// The number of active calls, including moved calls whose media is still relayed here.
    #[must_use]
    pub fn active_call_count(&self) -> usize {
        // A call that was handed over has no channels, and may still come back.
        let is_active = |slot: &CallSlot| slot.holds_channel_or_media() || slot.has_moved_to_other_node();
        let in_part =
            |part| self.directory.list_partition(part).iter().filter(|(_, call)| is_active(&call.slot)).count();
        (0..self.directory.partition_count()).map(in_part).sum()
    }

    /// The number of calls that a drain cannot move, because a party does not respond or has not followed.
    #[must_use]
    pub fn unmovable_call_count(&self) -> usize {
        let mut count = 0;
        self.directory.for_each_call(|slot| {
            count += usize::from(slot.ownership().is_unmovable() && slot.holds_channel_or_media())
        });
        count
    }

    /// The ownership state of each call that runs on this node.
    #[must_use]
    pub fn list_ownership(&self) -> Vec<(CallId, ownership::State)> {
        let calls = (0..self.directory.partition_count()).flat_map(|part| self.directory.list_partition(part));
        calls.map(|(id, call)| (id, call.slot.ownership())).collect()
    }

    /// The number of other nodes' calls whose checkpoints this node holds.
    #[must_use]
    pub fn stored_replica_count(&self) -> usize {
        self.replication.replica_store.len()
    }

    /// The number of calls of silent nodes whose takeover this node has postponed.
    #[must_use]
    pub fn postponed_takeover_count(&self) -> usize {
        self.takeover.postponed_count()
    }

    /// Whether this node controls an active emergency call. Visits every call.
    pub(crate) fn has_emergency_call(&self) -> bool {
        let mut calls = (0..self.directory.partition_count()).flat_map(|part| self.directory.list_partition(part));
        calls.any(|(_, call)| {
            call.slot.holds_channel_or_media()
                && !call.slot.has_moved_to_other_node()
                && call.slot.lock_for_turn().call().is_some_and(::call::Call::has_emergency_exemption)
        })
    }

    /// Counts other nodes' calls that signal through this node's sockets. `None` if a node that is up does not respond,
    /// or runs a release without this query.
    pub async fn count_remote_calls_using_own_sockets(&self) -> Option<u64> {
        let (dependents, is_complete) = dependents::ask_all_nodes(self).await;
        is_complete.then_some(dependents.calls)
    }

    /// The number of a trunk's channels held by calls that this node took over and whose parties have not yet confirmed
    /// the takeover. Some of those calls may have ended when their node failed.
    #[must_use]
    pub fn count_unconfirmed_channels(&self, trunk: &str) -> usize {
        self.takeover.count_unconfirmed_channels(trunk)
    }

    /// Removes a call and releases anything that it still holds, which is nothing unless it failed. Must not be called
    /// while any call is processing an input on this thread.
    pub(crate) fn remove_call(self: &Arc<Self>, id: CallId, slot: &CallSlot) {
        self.remove_call_during_turn(id, slot, &mut slot.lock_for_turn().data.trace);
    }

    /// Removes a failed call that cannot be cleared. Its CDR ends now; otherwise it would be charged until the next
    /// restart.
    fn remove_failed_call(self: &Arc<Self>, id: CallId, slot: &CallSlot) {
        // Remove the call first, because the CDR of a call in the directory counts as live.
        self.remove_call(id, slot);
        self.effects.records.abandon_call(id);
    }

    /// Removes a call and releases what it holds, like [`Self::remove_call`], for use while that call is processing an
    /// input.
    fn remove_call_during_turn(self: &Arc<Self>, id: CallId, slot: &CallSlot, trace: &mut CallTrace) {
        self.directory.remove(id);
        self.replication.release_replicas(self, id, slot);
        self.effects.release_all_resources(slot);
        self.effects.traces.over(id, trace, supervise::now().mono);
    }

    /// Creates the call for an initial INVITE. `request` identifies the INVITE regardless of its path.
    ///
    /// # Errors
    /// [`NewCallError`].
    pub(crate) fn create_call_for_invite(
        self: &Arc<Self>,
        (place, request): (VacantInviteEntry<'_>, InviteKey),
        (bytes, flow): (Bytes, Flow),
        dispatch_mode: DispatchMode,
    ) -> Result<(), NewCallError> {
        if self.directory.len() >= self.call_limit {
            return Err(NewCallError::Full);
        }
        let (id, call) = place.create_call::<NewCallError>(request, |keys| {
            let id =
                random::with_generator(|random| self.cluster.generate_call_id(random)).ok_or(NewCallError::NoShard)?;
            Ok((id, self.spawn(id, Some(keys))?))
        })?;
        // A dropped message is retransmitted.
        call.deliver_message(self, id, CallMessage::Sip { bytes, flow }, dispatch_mode);
        Ok(())
    }

    fn spawn(self: &Arc<Self>, id: CallId, keys: Option<InviteLookupKeys>) -> Result<CallRef, NewCallError> {
        let supervisor = self.supervisors[shard_of(id)].lock().clone().ok_or(NewCallError::NoSupervisor)?;
        let now = supervise::now();
        let slot = Arc::new(CallSlot::for_new_invite(keys, ::call::Call::new(id, random::seed(), now), now.mono));
        let context = CallContext { id, slot: Arc::clone(&slot), calls: Arc::clone(self) };
        // The actor's startup never waits, so it is polled inline instead of in a task.
        let begun =
            pin!(unconstrained(ActorRuntime::spawn_linked(None, CallActor, (context, CallStart::Invite), supervisor)));
        match begun.poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(Ok((actor, _))) => Ok(CallRef { actor, slot }),
            Poll::Ready(Err(_)) | Poll::Pending => Err(NewCallError::NoSupervisor),
        }
    }

    /// Whether the supervisor for this call has started. A restarted node may have its lease before that.
    pub(crate) fn has_supervisor(&self, id: CallId) -> bool {
        self.supervisors[shard_of(id)].lock().is_some()
    }

    /// The number of ended calls that hold back their CDR until this node has a lease. Visits every call.
    pub(crate) fn count_calls_holding_cdrs(&self) -> usize {
        let mut count = 0;
        self.directory.for_each_call(|slot| {
            let holds = || slot.try_lock_for_turn().is_none_or(|turn| !turn.data.held_rows.is_empty());
            count += usize::from(slot.stage() == CallStage::Ended && holds());
        });
        count
    }

    /// Starts the actor for a call taken over from a failed node. `alive` is when that node was last known to carry the
    /// call. Returns the call's `slot` as the error if the actor cannot start, or if the call already exists here; the
    /// existing call is left unchanged.
    pub(crate) fn start_taken_over_call(
        self: &Arc<Self>,
        id: CallId,
        slot: Arc<CallSlot>,
        call: Box<::call::Call>,
        alive: Instant,
    ) -> Result<(), Arc<CallSlot>> {
        let Some(supervisor) = self.supervisors[shard_of(id)].lock().clone() else { return Err(slot) };
        let context = CallContext { id, slot: Arc::clone(&slot), calls: Arc::clone(self) };
        let arguments = (context, CallStart::TakeOver { call, alive });
        let adopted = self.directory.insert_call_if_absent(id, slot.key, || {
            let spawned = ActorRuntime::spawn_linked_instant(None, CallActor, arguments, supervisor);
            spawned.map(|(actor, _)| CallRef { actor, slot: Arc::clone(&slot) })
        });
        match adopted {
            Ok(Some(_)) => Ok(()),
            Ok(None) | Err(_) => Err(slot),
        }
    }

    /// Runs `see` with the name and BLF state of each SIP user in a call on this node. Waits for calls that are
    /// processing an input, so use a thread that may block.
    pub(crate) fn for_each_blf_user(&self, mut see: impl FnMut(BlfUser)) {
        for (_, call) in (0..self.directory.partition_count()).flat_map(|part| self.directory.list_partition(part)) {
            if call.slot.stage() == CallStage::Live && !call.slot.has_moved_to_other_node() {
                let lines = call.slot.lock_for_turn().blf_users();
                lines.into_iter().for_each(&mut see);
            }
        }
    }

    /// Summaries of up to `limit` calls. A call that does not respond in time is omitted.
    pub async fn list_summaries(&self, limit: usize) -> Vec<::call::LiveCallSummary> {
        let mut out = Vec::new();
        for (_, call) in self.directory.list_up_to(limit) {
            if let Some(summary) = ask_for_summary(&call).await {
                out.push(summary);
            }
        }
        out
    }

    /// The current summary of one call.
    pub async fn find_summary(&self, id: CallId) -> Option<::call::LiveCallSummary> {
        match self.directory.find_call(id) {
            Some(call) => ask_for_summary(call.actor()?).await,
            None => self.takeover.summarise_postponed(id),
        }
    }

    /// The calls of unreachable nodes that this node can neither take over nor declare ended.
    #[must_use]
    pub fn list_undecided_calls(&self) -> Vec<CallId> {
        self.takeover.list_undecided_calls()
    }

    /// The SIP trace of a local call, if one is kept.
    #[must_use]
    pub fn find_sip_trace(&self, id: CallId) -> Option<DecodedTrace> {
        self.effects.traces.live(&self.directory.find_call(id)?.slot().lock_for_turn().data.trace)
    }

    /// Whether this node controls the call.
    #[must_use]
    pub fn controls_call(&self, id: CallId) -> bool {
        self.directory.find_call(id).is_some_and(|place| !place.slot().has_moved_to_other_node())
    }

    /// Ends a call; returns `false` if there is none with this ID.
    pub fn hang_up_call(self: &Arc<Self>, id: CallId, reason: &'static str) -> bool {
        self.deliver_input(id, ::call::Input::Hangup { reason })
            || self.takeover.apply_input_to_postponed_call(id, ownership::Input::OperatorHangup)
    }

    /// Like [`Self::hang_up_call`], for a fraud incident. An emergency call continues.
    pub fn end_for_fraud(&self, id: CallId) -> bool {
        self.deliver_input(id, ::call::Input::FraudBlock)
    }

    fn deliver_input(&self, id: CallId, input: ::call::Input) -> bool {
        let place = self.directory.find_call(id);
        let call = place.as_ref().and_then(CallDirectoryEntry::actor);
        call.is_some_and(|call| call.cast(CallMessage::Input(Box::new(input))))
    }
}

impl LiveCalls for Calls {
    fn parts(&self) -> usize {
        self.directory.partition_count()
    }

    fn each(&self, part: usize, see: &mut dyn FnMut(&mut CallTrace)) {
        for (_, call) in self.directory.list_partition(part) {
            // A call that is processing an input is not idle, so skip it.
            if let Some(mut turn) = call.slot.try_lock_for_turn() {
                see(&mut turn.data.trace);
            }
        }
    }
}

async fn ask_for_summary(call: &CallRef) -> Option<::call::LiveCallSummary> {
    let (reply, answer) = tokio::sync::oneshot::channel();
    let port: RpcReplyPort<::call::LiveCallSummary> = reply.into();
    if !call.cast(CallMessage::Show(port)) {
        return None;
    }
    tokio::time::timeout(Duration::from_secs(1), answer).await.ok()?.ok()
}

fn shard_of(id: CallId) -> usize {
    usize::try_from(id.call >> 32).unwrap_or(0) % CALL_SUPERVISOR_COUNT
}

/// The supervision plan: the timer task and the call supervisors.
pub(crate) fn supervision_plan(calls: &Arc<Calls>) -> SupervisorSpec {
    let mut children = Vec::new();
    let shared = Arc::clone(calls);
    children.push(ChildSpec::new("alarms", move |supervisor| {
        supervisor::spawn_timer_task(Arc::clone(&shared), supervisor)
    }));
    let shared = Arc::clone(calls);
    children.push(ChildSpec::new("ladders", move |supervisor| {
        let calls: Arc<dyn LiveCalls> = Arc::clone(&shared) as _;
        trace::sweep(Arc::clone(&shared.effects.traces), calls, supervisor)
    }));
    for index in 0..CALL_SUPERVISOR_COUNT {
        let calls = Arc::clone(calls);
        children.push(ChildSpec::new("calls", move |supervisor| {
            let calls = Arc::clone(&calls);
            async move { supervisor::spawn(calls, index, supervisor).await }
        }));
    }
    SupervisorSpec { name: "calls", strategy: RestartStrategy::OneForOne, children }
}

/// Registers one of the call supervisors, so that new calls can be started under it.
fn register_supervisor(calls: &Calls, index: usize, cell: ActorCell) {
    *calls.supervisors[index].lock() = Some(cell);
}

/// Ends every call for an orderly shutdown; each gets its BYE and its CDR.
pub(crate) fn hangup_all(calls: &Calls, reason: &'static str) {
    for (_, call) in calls.directory.list_up_to(usize::MAX) {
        call.cast(CallMessage::Input(Box::new(::call::Input::Hangup { reason })));
    }
}

/// The result of starting a call supervisor.
type CallSupervisorSpawnResult = Result<ActorCell, Error>;
