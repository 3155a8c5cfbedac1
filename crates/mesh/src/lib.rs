//! The nodes as one cluster: who is there, who may act for what, what the leader does about it, and how one node's actors
//! reach another's.
//!
//! The decisions are pure machines with the verbs of every core here: [`liveness::Liveness`] (whom we hear),
//! [`lease::Holder`] and [`lease::Grantor`] (who may act at all), [`handover::Handover`] (who acts for a shard) and
//! [`leader::Duties`] (the leader's duties). They read no clock and open no socket; the control loop hands in the time,
//! performs the effects and brings back what came of them.
//!
//! Around them: gRPC between nodes over mutual TLS, one link a node, and the way into a cluster. What it never does: look
//! into Raft's messages or into parcels, or keep anything on disk.

mod admit;
mod agreement;
mod backoff;
pub mod certs;
mod clocks;
mod connections;
mod control;
mod core;
mod departure;
mod discovery;
mod entry;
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
mod links;
mod listener;
pub mod liveness;
pub mod net;
mod options;
mod parcel;
mod proto;
mod queue;
mod routes;
mod server;
#[cfg(test)]
mod simulation;
mod status;
#[cfg(test)]
mod testing;
pub mod times;
mod tls;

pub use departure::NoRescue;
pub use error::Error;
pub use handle::Handle;
pub use options::{Clock, Nobody, Options, SipProbe, runtime_clock};
pub use parcel::{Kind, LARGEST, Parcel, Receiver, Reply};
pub use status::Peer;
pub use tls::{Certificates, Files};

use crate::connections::{Carrier, Connections};
use crate::core::Core;
use ractor::{Actor, ActorCell, ActorRef};
use std::sync::Arc;
use supervise::{Child, Never, Plan, Strategy, Supervisor, tasked};
use tables::Transport;

/// The mesh before it runs: the tables are opened with its transport, and then it is spawned with the tables.
pub struct Mesh {
    options: Options,
    connections: Arc<Connections>,
}

impl Mesh {
    /// Checks the addresses. Opens no socket.
    ///
    /// # Errors
    /// [`Error::Bare`].
    pub fn new(options: Options) -> Result<Self, Error> {
        let connections = Arc::new(Connections::new(&options)?);
        Ok(Self { options, connections })
    }

    /// Carries Raft's messages.
    #[must_use]
    pub fn transport(&self) -> Arc<dyn Transport> {
        Arc::new(Carrier(Arc::clone(&self.connections)))
    }

    /// What runs it, once its tables are there: to be spawned by [`Service::spawn`], again after it has failed.
    #[must_use]
    pub fn service(self, tables: tables::Handle, receiver: Arc<dyn Receiver>) -> Service {
        Service { core: Arc::new(Core::new(self.options, self.connections, tables, receiver)) }
    }
}

/// The mesh with all it needs.
#[derive(Clone)]
pub struct Service {
    core: Arc<Core>,
}

impl Service {
    /// What everybody else holds of it; good before it is spawned.
    #[must_use]
    pub fn handle(&self) -> Handle {
        Handle::new(Arc::clone(&self.core))
    }

    /// Listens, links and enters the cluster, under a supervisor. Returns when it listens; [`Handle::entered`] waits for more.
    ///
    /// # Errors
    /// The address cannot be listened on, or the supervisor is going down.
    pub async fn spawn(&self, supervisor: ActorCell) -> Result<ActorCell, ractor::SpawnErr> {
        let (actor, _) = Actor::spawn_linked(None, Supervisor, self.plan(), supervisor).await?;
        Ok(actor.get_cell())
    }

    /// As [`Service::spawn`], with no supervisor above: for tests and tools.
    ///
    /// # Errors
    /// As [`Service::spawn`].
    pub async fn spawn_alone(&self) -> Result<ActorRef<Never>, ractor::SpawnErr> {
        Actor::spawn(None, Supervisor, self.plan()).await.map(|(actor, _)| actor)
    }

    /// The control loop fails alone; the links stand before it since it speaks through them.
    fn plan(&self) -> Plan {
        let core = Arc::clone(&self.core);
        let server = Child::new("mesh_server", move |up| {
            let core = Arc::clone(&core);
            async move {
                let listener = listener::listen(&core).await?;
                let cell = tasked(Box::pin(listener::serve(core, listener)), up).await?;
                Ok::<_, ractor::ActorProcessingErr>(cell)
            }
        });
        let core = Arc::clone(&self.core);
        let links = Child::new("mesh_links", move |up| {
            let core = Arc::clone(&core);
            async move {
                let (actor, _) = Actor::spawn_linked(None, links::Links, core, up).await?;
                Ok::<_, ractor::SpawnErr>(actor.get_cell())
            }
        });
        let core = Arc::clone(&self.core);
        let control = Child::new("mesh_control", move |up| tasked(Box::pin(control::run(Arc::clone(&core))), up));
        let core = Arc::clone(&self.core);
        let discovery = Child::new("mesh_finder", move |up| tasked(Box::pin(discovery::run(Arc::clone(&core))), up));
        Plan { name: "mesh", strategy: Strategy::OneForOne, children: vec![server, links, control, discovery] }
    }
}
