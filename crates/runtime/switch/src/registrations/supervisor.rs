//! A registration supervisor shard: starts an AoR's actor on demand, supervises it, and expires rows.

use super::aor_actor::{AorActor, AorArguments, AorMessage};
use super::{AOR_SUPERVISOR_COUNT, Registrar, distributed, grant, keepalive};
use crate::error::Error;
use crate::supervise::ActorHandle;
use placement::shard_of;
use ractor::{Actor, ActorCell, ActorId, ActorProcessingErr, ActorRef, ActorRuntime, SupervisionEvent};
use rustc_hash::FxHashMap;
use sip::{Flow, Message};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::sync::oneshot;

/// The interval for expiring rows. Calls never see an expired binding, however late the sweep is.
const AOR_EXPIRY_SWEEP_INTERVAL: Duration = Duration::from_secs(1);

/// The most AoR actors per registration supervisor. Each stops after a few idle seconds.
const MAX_AOR_ACTORS: usize = 16_384;

/// A slot in a registration supervisor's queue of REGISTERs, released on drop.
pub(crate) struct RegisterQueuePermit(pub(super) Arc<AtomicUsize>);

impl Drop for RegisterQueuePermit {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// A queued REGISTER.
pub(crate) struct QueuedRegister {
    pub(super) aor: Arc<str>,
    pub(super) request: Message,
    pub(super) flow: Flow,
    #[allow(dead_code, reason = "held until the REGISTER is answered")]
    pub(super) permit: RegisterQueuePermit,
}

/// A message to a registration supervisor.
pub(crate) enum AorSupervisorMessage {
    Register(Box<QueuedRegister>),
    /// A connection has closed. Holds the address of record that registered over it, the node that had the connection,
    /// and the connection's ID.
    Closed(Arc<str>, placement::NodeId, u64),
    /// Remove all bindings of an address of record, and report whether it had any.
    Unregister(Arc<str>, oneshot::Sender<bool>),
    /// Expire bindings and send NAT keepalives.
    Sweep,
}

struct AorSupervisor;

#[derive(Clone, Copy, PartialEq, Eq)]
struct CheckedVersions {
    table_revision: u64,
    cluster_version: u64,
}

struct AorSupervisorState {
    registrar: Arc<Registrar>,
    index: usize,
    running_actors: FxHashMap<Arc<str>, ActorRef<AorMessage>>,
    names: FxHashMap<ActorId, Arc<str>>,
    /// The table revision and cluster version when registrations were last checked for removed users and changed
    /// passwords.
    checked_versions: Option<CheckedVersions>,
    /// The number of expiry sweeps so far.
    round: usize,
}

pub(super) async fn spawn(
    registrar: Arc<Registrar>,
    mailbox: ActorHandle<AorSupervisorMessage>,
    index: usize,
    up: ActorCell,
) -> Result<ActorCell, Error> {
    let (actor, _) = Actor::spawn_linked(None, AorSupervisor, (registrar, index), up).await?;
    mailbox.open(actor.clone());
    Ok(actor.get_cell())
}

impl Actor for AorSupervisor {
    type Msg = AorSupervisorMessage;
    type State = AorSupervisorState;
    type Arguments = (Arc<Registrar>, usize);

    async fn pre_start(
        &self,
        myself: ActorRef<AorSupervisorMessage>,
        (registrar, index): Self::Arguments,
    ) -> Result<AorSupervisorState, ActorProcessingErr> {
        myself.send_interval(AOR_EXPIRY_SWEEP_INTERVAL, || AorSupervisorMessage::Sweep);
        Ok(AorSupervisorState {
            registrar,
            index,
            running_actors: FxHashMap::default(),
            names: FxHashMap::default(),
            checked_versions: None,
            round: 0,
        })
    }

    async fn handle(
        &self,
        myself: ActorRef<AorSupervisorMessage>,
        ask: AorSupervisorMessage,
        state: &mut AorSupervisorState,
    ) -> Result<(), ActorProcessingErr> {
        match ask {
            AorSupervisorMessage::Sweep => {
                let registrar = &state.registrar;
                let now = supervise::now();
                registrar.failed_edges.extend_expiring_bindings(registrar, state.index);
                registrar.contacts.drop_expired(state.index, AOR_SUPERVISOR_COUNT, now, |shard| {
                    registrar.cluster.may_serve_shard(shard, now.mono)
                });
                state.revoke_invalid_registrations();
                keepalive::send_due_keepalives(&state.registrar, state.index, state.round);
                state.round += 1;
            }
            AorSupervisorMessage::Register(registering) => {
                state.deliver_to_aor_actor(&myself, Arc::clone(&registering.aor), AorMessage::Register(registering))?
            }
            AorSupervisorMessage::Unregister(aor, reply) => {
                state.deliver_to_aor_actor(&myself, aor, AorMessage::Unregister(reply))?
            }
            AorSupervisorMessage::Closed(aor, edge, connection) => {
                state.deliver_to_aor_actor(&myself, aor, AorMessage::Closed(edge, connection))?
            }
        }
        Ok(())
    }

    async fn handle_supervisor_evt(
        &self,
        _: ActorRef<AorSupervisorMessage>,
        event: SupervisionEvent,
        state: &mut AorSupervisorState,
    ) -> Result<(), ActorProcessingErr> {
        let who = match event {
            SupervisionEvent::ActorFailed(who, why) => {
                // Its bindings are in the row; the phone sends its REGISTER again.
                tracing::error!(reason = %why, "registrar: the actor of an address of record crashed; its stored bindings are kept");
                supervise::worker_failed("registration");
                who
            }
            SupervisionEvent::ActorTerminated(who, ..) => who,
            SupervisionEvent::ActorStarted(_) | SupervisionEvent::ProcessGroupChanged(_) => return Ok(()),
        };
        if let Some(name) = state.names.remove(&who.get_id())
            && state.running_actors.get(&name).is_some_and(|actor| actor.get_id() == who.get_id())
        {
            state.running_actors.remove(&name);
        }
        Ok(())
    }
}

impl AorSupervisorState {
    /// Revokes registrations whose SIP user, trunk or password is gone. This is only needed after a table change or a
    /// shard move.
    fn revoke_invalid_registrations(&mut self) {
        let registrar = &self.registrar;
        let now = supervise::now();
        let view = registrar.contexts.tables.view();
        let versions = CheckedVersions {
            table_revision: view.revision,
            cluster_version: registrar.cluster.replicated_state().version,
        };
        if self.checked_versions.replace(versions) == Some(versions) {
            return;
        }
        for name in
            registrar.contacts.list_aors_with_revoked_credentials(self.index, AOR_SUPERVISOR_COUNT, |name, grant| {
                grant::is_still_valid(&view, name, grant)
            })
        {
            if !registrar.cluster.may_serve_shard(shard_of(&name), now.mono) {
                // The owner revokes it; this node checks again if it becomes the owner.
                continue;
            }
            let mut aor = registrar.contacts.load_bindings(&name, now);
            let before = distributed::edge_nodes(&aor);
            aor.retain_grants(&grant::valid_credential_hashes(&view, &name));
            // The row exists already, so there is room for it.
            let _ = registrar.contacts.store_bindings(&aor, distributed::write_epoch(&registrar.cluster, &name), now);
            registrar.contacts.queue_aor_for_replication(&name);
            distributed::notify_edges(registrar, &aor, &before);
        }
    }

    fn deliver_to_aor_actor(
        &mut self,
        myself: &ActorRef<AorSupervisorMessage>,
        name: Arc<str>,
        mut act: AorMessage,
    ) -> Result<(), ActorProcessingErr> {
        if let Some(awake) = self.running_actors.get(&name) {
            // An actor that has just stopped rejects the message, so start another.
            match awake.send_message(act) {
                Ok(()) => return Ok(()),
                Err(ractor::MessagingErr::SendErr(back)) => act = back,
                Err(_) => return Ok(()),
            }
        }
        if self.running_actors.len() >= MAX_AOR_ACTORS && matches!(act, AorMessage::Register(_)) {
            metrics::counter!("tandem_queue_full_total", "queue" => "registrations").increment(1);
            return Ok(());
        }
        let arguments = AorArguments { registrar: Arc::clone(&self.registrar), name: Arc::clone(&name) };
        let (actor, _) = ActorRuntime::spawn_linked_instant(None, AorActor, arguments, myself.get_cell())?;
        self.names.insert(actor.get_id(), Arc::clone(&name));
        actor.cast(act)?;
        self.running_actors.insert(name, actor);
        Ok(())
    }
}
