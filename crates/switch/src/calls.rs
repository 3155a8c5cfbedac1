//! Calls: the directory that finds them, one actor each, and the shards that supervise them.
//!
//! A call is temporary: it is never restarted in place. When its actor panics, its shard brings the last checkpoint back
//! for one purpose only, to clear both legs, free what it held and close its record with `internal_error`.

mod actor;
pub(crate) mod between;
mod crash;
pub(crate) mod dependents;
pub mod directory;
mod lingering;
pub mod message;
pub mod place;
mod redirect;
mod shard;
pub mod slot;
pub mod span;
mod turn;
mod voice;

use crate::alarm::Alarms;
use crate::chance;
use crate::cluster::Cluster;
use crate::contexts::Contexts;
use crate::effects::CallEffects;
use crate::elsewhere::Elsewhere;
use crate::error::Error;
use crate::replication::Replication;
use crate::replication::store::Store;
use crate::supervise::{Child, Plan, Strategy};
use crate::takeover::Takeover;
use crate::transport::Handling;
use crate::transport::stall::Stall;
use ::call::{CallId, Engaged};
use actor::{Beginning, CallActor, Whose};
use bytes::Bytes;
use clock::Instant;
use directory::{Directory, InviteKey, Keys, Vacant};
use message::CallMessage;
use parking_lot::Mutex;
use place::{CallRef, Place};
use ractor::{ActorCell, ActorRuntime, RpcReplyPort};
use sip::Flow;
use slot::{CallSlot, Stage};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Waker};
use std::time::Duration;
use tokio::task::coop::unconstrained;
use trace::{CallTrace, Ladder, LiveCalls};

/// Supervisors of calls in this node.
const SHARDS: usize = 16;

/// The calls of this node, and what they need: `here` for whoever works on them.
pub struct Calls {
    /// Who owns which message.
    pub directory: Directory,
    /// Wakes them.
    pub(crate) alarms: Alarms<CallId>,
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) contexts: Arc<Contexts>,
    pub(crate) effects: Arc<CallEffects>,
    /// The states of calls at their backups, here and elsewhere.
    pub(crate) replication: Replication,
    pub(crate) takeover: Takeover,
    /// New calls that were passed to other nodes.
    pub(crate) elsewhere: Arc<Elsewhere>,
    /// Whether the process has just stood still.
    pub(crate) stall: Arc<Stall>,
    /// The node ends, and takes no new calls.
    pub(crate) stopping: AtomicBool,
    /// The node is about to close its connections: new calls over them are not passed to other nodes either.
    pub(crate) closing: AtomicBool,
    shards: Vec<Mutex<Option<ActorCell>>>,
    limit: usize,
}

/// Why an INVITE begins no call.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum NoCall {
    /// As many calls as the node may carry.
    Full,
    /// Its supervisor is just starting anew.
    NoSupervisor,
    /// This node has no shard of the cluster yet, or none any more.
    NoShard,
}

impl Calls {
    /// For at most `limit` calls at once. `kept` are those that this node keeps for others.
    pub(crate) fn new(
        limit: usize,
        contexts: Arc<Contexts>,
        effects: Arc<CallEffects>,
        (kept, stall): (Arc<Store>, Arc<Stall>),
    ) -> Self {
        Self {
            directory: Directory::default(),
            alarms: Alarms::new(supervise::now().mono),
            cluster: Arc::clone(&effects.outlet.cluster),
            contexts,
            effects,
            replication: Replication::new(kept),
            takeover: Takeover::default(),
            elsewhere: Arc::default(),
            stall,
            stopping: AtomicBool::new(false),
            closing: AtomicBool::new(false),
            shards: (0..SHARDS).map(|_| Mutex::new(None)).collect(),
            limit,
        }
    }

    /// Whether new calls are taken.
    ///
    /// # Errors
    /// Why not, in a word for `tandem_sip_rejected_total{reason}`. A call that could leave no record is not begun.
    pub fn takes_new(&self) -> Result<(), &'static str> {
        if self.stopping.load(Ordering::Relaxed) {
            return Err("stopping");
        }
        if !self.cluster.names_calls() {
            return Err("no_shard");
        }
        if !self.contexts.tables.is_whole() {
            return Err("tables_astray");
        }
        if self.effects.records.stores() { Ok(()) } else { Err("no_records") }
    }

    /// Calls that are not over, those among them that have left and whose media still goes on here.
    #[must_use]
    pub fn carried(&self) -> usize {
        let in_part = |part| self.directory.part(part).iter().filter(|(_, call)| call.slot.holds_any()).count();
        (0..self.directory.parts()).map(in_part).sum()
    }

    /// Calls of other nodes that signal through the sockets of this one. `None` if a node that is up does not answer, or
    /// runs a release that cannot tell.
    pub async fn dependents(&self) -> Option<u64> {
        let (dependents, is_complete) = dependents::ask(self).await;
        is_complete.then_some(dependents.calls)
    }

    /// Channels of a trunk that are held by calls of nodes that are gone, whose parties have not said yet that they go on: some of
    /// those calls may have ended when their node did.
    #[must_use]
    pub fn unsure(&self, trunk: &str) -> usize {
        self.takeover.unsure(self, trunk)
    }

    /// Forgets a call, and gives back whatever it still holds: nothing, unless it failed. For whoever is in no turn of any call.
    pub(crate) fn forget(self: &Arc<Self>, id: CallId, slot: &CallSlot) {
        self.forget_in_turn(id, slot, &mut slot.turn().memory.trace);
    }

    /// The same of a call that has failed and cannot be cleared. Its record ends now: a restart would charge for all the time until then.
    fn give_up(self: &Arc<Self>, id: CallId, slot: &CallSlot) {
        // As long as the call is here its record counts as that of a call that goes on.
        self.forget(id, slot);
        self.effects.records.abandon(id);
    }

    /// [`Self::forget`] in a turn of the call.
    fn forget_in_turn(self: &Arc<Self>, id: CallId, slot: &CallSlot, trace: &mut CallTrace) {
        self.directory.remove(id);
        self.replication.release(self, id, slot);
        self.effects.give_back(slot);
        self.effects.traces.over(id, trace, supervise::now().mono);
    }

    /// Begins the call of an initial INVITE, which is known by `request` whichever way it comes.
    ///
    /// # Errors
    /// [`NoCall`].
    pub(crate) fn invite(
        self: &Arc<Self>,
        (place, request): (Vacant<'_>, InviteKey),
        (bytes, flow): (Bytes, Flow),
        handling: Handling,
    ) -> Result<(), NoCall> {
        if self.directory.len() >= self.limit {
            return Err(NoCall::Full);
        }
        let (id, call) = place.begin::<NoCall>(request, |keys| {
            let id = chance::with(|random| self.cluster.mint(random)).ok_or(NoCall::NoShard)?;
            Ok((id, self.spawn(id, keys)?))
        })?;
        // One that is lost is sent again.
        call.hand(self, id, CallMessage::Sip { bytes, flow }, handling);
        Ok(())
    }

    fn spawn(self: &Arc<Self>, id: CallId, keys: Keys) -> Result<CallRef, NoCall> {
        let supervisor = self.shards[shard_of(id)].lock().clone().ok_or(NoCall::NoSupervisor)?;
        let call = ::call::Call::new(id, chance::seed(), supervise::now());
        let slot = Arc::new(CallSlot::beginning(keys, call));
        let whose = Whose { id, slot: Arc::clone(&slot), here: Arc::clone(self) };
        // The actor waits for nothing before it begins, so it needs no task that begins it.
        let begun =
            pin!(unconstrained(ActorRuntime::spawn_linked(None, CallActor, (whose, Beginning::Invite), supervisor)));
        match begun.poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(Ok((actor, _))) => Ok(CallRef { actor, slot }),
            Poll::Ready(Err(_)) | Poll::Pending => Err(NoCall::NoSupervisor),
        }
    }

    /// Takes a call over from a node that is gone, which carried it last at `alive`. It comes back as an error where it cannot be
    /// carried here; a call that is here already stays as it is.
    pub(crate) fn adopt(
        self: &Arc<Self>,
        id: CallId,
        slot: Arc<CallSlot>,
        call: Box<::call::Call>,
        alive: Instant,
    ) -> Result<(), Arc<CallSlot>> {
        let Some(supervisor) = self.shards[shard_of(id)].lock().clone() else { return Err(slot) };
        let whose = Whose { id, slot: Arc::clone(&slot), here: Arc::clone(self) };
        let arguments = (whose, Beginning::TakeOver { call, alive });
        let adopted = self.directory.adopt(id, slot.key, || {
            let spawned = ActorRuntime::spawn_linked_instant(None, CallActor, arguments, supervisor);
            spawned.map(|(actor, _)| CallRef { actor, slot: Arc::clone(&slot) })
        });
        match adopted {
            Ok(Some(_)) => Ok(()),
            Ok(None) | Err(_) => Err(slot),
        }
    }

    /// Which lines take part in calls here, and how. Waits for calls that take a turn: for a thread that may block.
    pub(crate) fn lines(&self, mut see: impl FnMut(&str, Engaged)) {
        for (_, call) in (0..self.directory.parts()).flat_map(|part| self.directory.part(part)) {
            if matches!(call.slot.stage(), Stage::Live | Stage::Leaving) {
                let lines = call.slot.turn().lines();
                lines.iter().for_each(|(line, engaged)| see(line, *engaged));
            }
        }
    }

    /// Up to `limit` calls as they are now. A call that does not answer in time is left out.
    pub async fn show(&self, limit: usize) -> Vec<::call::Summary> {
        let mut out = Vec::new();
        for (_, call) in self.directory.some(limit) {
            if let Some(summary) = ask(&call).await {
                out.push(summary);
            }
        }
        out
    }

    /// One call as it is now.
    pub async fn show_one(&self, id: CallId) -> Option<::call::Summary> {
        ask(self.directory.find(id)?.actor()?).await
    }

    /// What explains a call that is here, as far as anything is kept of it.
    #[must_use]
    pub fn ladder(&self, id: CallId) -> Option<Ladder> {
        self.effects.traces.live(&self.directory.find(id)?.slot().turn().memory.trace)
    }

    /// Ends a call; `false` if there is none of that name.
    pub fn hangup(&self, id: CallId, reason: &'static str) -> bool {
        let place = self.directory.find(id);
        let call = place.as_ref().and_then(Place::actor);
        call.is_some_and(|call| call.tell(CallMessage::Input(Box::new(::call::Input::Hangup { reason }))))
    }
}

impl LiveCalls for Calls {
    fn parts(&self) -> usize {
        self.directory.parts()
    }

    fn each(&self, part: usize, see: &mut dyn FnMut(&mut CallTrace)) {
        for (_, call) in self.directory.part(part) {
            // One that takes a turn is not quiet.
            if let Some(mut turn) = call.slot.try_turn() {
                see(&mut turn.memory.trace);
            }
        }
    }
}

async fn ask(call: &CallRef) -> Option<::call::Summary> {
    let (reply, answer) = tokio::sync::oneshot::channel();
    let port: RpcReplyPort<::call::Summary> = reply.into();
    if !call.tell(CallMessage::Show(port)) {
        return None;
    }
    tokio::time::timeout(Duration::from_secs(1), answer).await.ok()?.ok()
}

fn shard_of(id: CallId) -> usize {
    usize::try_from(id.call >> 32).unwrap_or(0) % SHARDS
}

/// The supervision plan: the clock that turns the wheel, and the shards.
pub(crate) fn plan(here: &Arc<Calls>) -> Plan {
    let mut children = Vec::new();
    let shared = Arc::clone(here);
    children.push(Child::new("alarms", move |supervisor| shard::spawn_clock(Arc::clone(&shared), supervisor)));
    let shared = Arc::clone(here);
    children.push(Child::new("ladders", move |supervisor| {
        let calls: Arc<dyn LiveCalls> = Arc::clone(&shared) as _;
        trace::sweep(Arc::clone(&shared.effects.traces), calls, supervisor)
    }));
    for index in 0..SHARDS {
        let here = Arc::clone(here);
        children.push(Child::new("calls", move |supervisor| {
            let here = Arc::clone(&here);
            async move { shard::spawn(here, index, supervisor).await }
        }));
    }
    Plan { name: "calls", strategy: Strategy::OneForOne, children }
}

/// What a shard tells of itself: where new calls are linked.
fn install(calls: &Calls, index: usize, cell: ActorCell) {
    *calls.shards[index].lock() = Some(cell);
}

/// Ends every call, for an orderly stop: each gets its BYE and its record.
pub(crate) fn hangup_all(calls: &Calls, reason: &'static str) {
    for (_, call) in calls.directory.some(usize::MAX) {
        call.tell(CallMessage::Input(Box::new(::call::Input::Hangup { reason })));
    }
}

/// Why a call supervisor could not start.
type Spawned = Result<ActorCell, Error>;
