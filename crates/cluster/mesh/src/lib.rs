//! The cluster layer: membership, failure detection, leases, the leader's duties, and messaging between the actors of
//! different nodes.
//!
//! Decisions are made by pure state machines with the project's usual sans-I/O methods: [`liveness::FailureDetector`]
//! (failure detection), [`lease::LeaseRenewalMachine`] and [`lease::LeaseGrantor`] (which nodes may act at all),
//! [`handover::ShardHandover`] (which node acts for a shard) and [`leader::LeaderDutyMachine`] (the leader's duties).
//! They read no clock and open no socket. The control loop supplies the time, executes their effects and feeds the
//! results back.
//!
//! Around them are gRPC between nodes over mutual TLS, one link per node, and the procedure for joining a cluster. The
//! mesh never inspects Raft or application messages, and stores nothing on disk.

mod authorisation;
mod backoff;
mod bootstrap;
pub mod certs;
mod clocks;
mod connections;
mod control;
mod core;
mod delays;
mod departure;
mod discovery;
mod divergence;
mod error;
mod event;
mod forward;
mod handle;
pub mod handover;
mod inbound;
mod joins;
pub mod leader;
pub mod lease;
mod link;
mod link_quality;
mod links;
mod listener;
pub mod liveness;
mod message;
pub mod net;
mod options;
mod proto;
mod queue;
mod routes;
mod rpc;
mod server;
#[cfg(test)]
mod simulation;
mod status;
mod streamed_rpc;
#[cfg(test)]
mod testing;
pub mod timing;
mod tls;
mod transit;

pub use departure::QuorumRescueError;
pub use error::Error;
pub use handle::Handle;
pub use link_quality::{LinkMeter, LinkQuality, REQUIRED_BITS_PER_SECOND};
pub use message::{
    MAX_BODY_BYTES, MessageKind, NodeMessage, NodeMessageHandler, ReplySender, RpcReplySender, RpcResult,
};
pub use options::{Clock, NullSipProbe, Options, SipProbe, runtime_clock};
pub use status::Peer;
pub use tls::{Certificates, TlsFiles};

use crate::connections::{Connections, RaftTransport};
use crate::core::SharedState;
use ractor::{Actor, ActorCell};
use raft_store::Transport;
use std::sync::Arc;
use supervise::{ChildSpec, RestartStrategy, Supervisor, SupervisorSpec, tasked};

/// The mesh before it runs. The tables are opened with its transport, and it is then spawned with the tables.
pub struct Mesh {
    options: Options,
    connections: Arc<Connections>,
}

impl Mesh {
    /// Validates the addresses. Opens no socket.
    ///
    /// # Errors
    /// Returns [`Error::Bare`] for a non-loopback address without TLS.
    pub fn new(options: Options) -> Result<Self, Error> {
        let connections = Arc::new(Connections::new(&options)?);
        Ok(Self { options, connections })
    }

    /// The transport for Raft messages.
    #[must_use]
    pub fn transport(&self) -> Arc<dyn Transport> {
        Arc::new(RaftTransport(Arc::clone(&self.connections)))
    }

    /// Combines the mesh with its tables. Run the result with [`SpawnableService::spawn`], and again after a failure.
    #[must_use]
    pub fn service(self, tables: raft_store::Handle, receiver: Arc<dyn NodeMessageHandler>) -> SpawnableService {
        SpawnableService { core: Arc::new(SharedState::new(self.options, self.connections, tables, receiver)) }
    }
}

/// A mesh that is ready to be spawned.
#[derive(Clone)]
pub struct SpawnableService {
    core: Arc<SharedState>,
}

impl SpawnableService {
    /// The mesh's public handle. Valid even before the mesh is spawned.
    #[must_use]
    pub fn handle(&self) -> Handle {
        Handle::new(Arc::clone(&self.core))
    }

    /// Starts listening, linking and joining the cluster under a supervisor. Returns once it listens;
    /// [`Handle::entered`] waits for the join.
    ///
    /// # Errors
    /// Fails if the address cannot be bound or the supervisor is shutting down.
    pub async fn spawn(&self, supervisor: ActorCell) -> Result<ActorCell, ractor::SpawnErr> {
        self.spawn_actor(Supervisor, self.plan(), supervisor).await
    }

    /// Starts an actor on the mesh's [runtime](Options::runtime), where all tasks that it spawns run too.
    ///
    /// # Errors
    /// Fails if the actor does not start or the runtime has shut down.
    pub async fn spawn_actor<A: Actor>(
        &self,
        actor: A,
        arguments: A::Arguments,
        supervisor: ActorCell,
    ) -> Result<ActorCell, ractor::SpawnErr> {
        let spawn = async { Ok(Actor::spawn_linked(None, actor, arguments, supervisor).await?.0.get_cell()) };
        match &self.core.options.runtime {
            Some(runtime) => {
                runtime.spawn(spawn).await.map_err(|error| ractor::SpawnErr::StartupFailed(error.into()))?
            }
            None => spawn.await,
        }
    }

    /// The supervision plan. The control loop restarts on its own, and starts after the links because it sends through
    /// them.
    fn plan(&self) -> SupervisorSpec {
        let core = Arc::clone(&self.core);
        let server = ChildSpec::new("mesh_server", move |up| {
            let core = Arc::clone(&core);
            async move {
                let listener = listener::listen(&core).await?;
                let cell = tasked(Box::pin(listener::serve(core, listener)), up).await?;
                Ok::<_, ractor::ActorProcessingErr>(cell)
            }
        });
        let core = Arc::clone(&self.core);
        let links = ChildSpec::new("mesh_links", move |up| {
            let core = Arc::clone(&core);
            async move {
                let (actor, _) = Actor::spawn_linked(None, links::LinkSupervisor, core, up).await?;
                Ok::<_, ractor::SpawnErr>(actor.get_cell())
            }
        });
        let core = Arc::clone(&self.core);
        let control = ChildSpec::new("mesh_control", move |up| tasked(Box::pin(control::run(Arc::clone(&core))), up));
        let core = Arc::clone(&self.core);
        let discovery =
            ChildSpec::new("mesh_finder", move |up| tasked(Box::pin(discovery::run(Arc::clone(&core))), up));
        SupervisorSpec {
            name: "mesh",
            strategy: RestartStrategy::OneForOne,
            children: vec![server, links, control, discovery],
        }
    }
}
