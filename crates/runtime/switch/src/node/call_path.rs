//! Declares the actors of the call path, in their starting order.

use super::{ClusterServices, enter};
use crate::components::Components;
use crate::dispatch::SipDispatcher;
use crate::error::Error;
use crate::registrations::{self, Registrations};
use crate::transport::{self, IncomingMessageHandler};
use crate::{calls, cluster, credit, trunks};
use placement::NodeId;
use ractor::{Actor, ActorCell};
use std::sync::Arc;
use std::time::Duration;
use supervise::{ChildSpec, RestartStrategy, Supervisor, SupervisorSpec};
use trace::{hep, otlp};

type ActorStartResult = Result<ActorCell, Error>;

/// The tables run on the mesh's runtime, because the leader's lease depends on Raft's heartbeats.
fn tables_child(keeper: raft_store::Tables, mesh: Option<mesh::SpawnableService>) -> ChildSpec {
    ChildSpec::new("tables", move |up| {
        let (keeper, mesh) = (keeper.clone(), mesh.clone());
        async move {
            Ok::<_, Error>(match mesh {
                Some(mesh) => mesh.spawn_actor(keeper, (), up).await?,
                None => Actor::spawn_linked(None, keeper, (), up).await?.0.get_cell(),
            })
        }
    })
}

/// The call path's branch of the tree. Children start in dependency order, and a failure restarts all later ones.
pub(super) fn plan(
    parts: &Arc<Components>,
    names: (String, String),
    registrations: &Registrations,
    inbox: Arc<SipDispatcher>,
    others: ClusterServices,
) -> SupervisorSpec {
    let ClusterServices { keeper, mesh, .. } = others;
    let tables = tables_child(keeper, mesh.clone());
    let mesh = mesh.map(|service| {
        ChildSpec::new("mesh", move |up| {
            let service = service.clone();
            async move { Ok::<_, Error>(service.spawn(up).await?) }
        })
    });
    let relay = child(parts, "relay", |parts, up| async move { supervised(relay_plan(&parts), up).await });
    let shared = registrations.clone();
    let followed = registrations.clone();
    let follower = child(parts, "cluster", move |parts, up| {
        let registrations = followed.clone();
        async move {
            enter(&parts.calls).await?;
            super::cluster_watcher::spawn(Arc::clone(&parts.calls), registrations, up).await
        }
    });
    let registrations_child = ChildSpec::new("registrations", move |up| {
        let shared = shared.clone();
        async move { supervised(registrations::plan(&shared), up).await }
    });
    let trunks = child(parts, "trunks", |parts, up| async move { trunks::spawn(Arc::clone(&parts.trunks), up).await });
    let credit = child(parts, "credit", |parts, up| async move { credit::spawn(Arc::clone(&parts.credit), up).await });
    let copying =
        parts.cluster.mesh().map(|_| {
            child(parts, "cdr_copies", |parts, up| async move {
                Ok(parts.cdr.spawn_copying(parts.calls.clone(), up).await?)
            })
        });
    let cdrs =
        child(parts, "cdrs", |parts, up| async move { Ok(parts.cdr.spawn(Some(parts.calls.clone()), up).await?) });
    let hep = parts.traces.hep().cloned();
    let hep = hep.map(|queue| ChildSpec::new("hep", move |up| hep::spawn(queue.clone(), up)));
    let otlp = parts.traces.otlp().cloned().map(|queue| traces(parts, names, queue));
    let calls = child(parts, "calls", |parts, up| async move { supervised(calls::plan(&parts.calls), up).await });
    let events = Arc::clone(&inbox.subscriptions);
    let events = ChildSpec::new("dialog_events", move |up| {
        let work = Box::pin(Arc::clone(&events).run());
        async move { Ok::<_, Error>(supervise::tasked(work, up).await?) }
    });
    let children = [
        Some(tables.with_workers(&["raft_status"]).with_queue(queue(parts, |parts| parts.tables.queued() as u64))),
        mesh.map(|mesh| mesh.with_workers(&["link", "query"])),
        Some(follower.with_workers(&["takeover", "checkpoints", "cdr_takeover"])),
        Some(relay.with_workers(&["relay_worker"])),
        Some(registrations_child.with_workers(&["registration"])),
        Some(trunks.with_workers(&["trunk"])),
        Some(credit),
        copying,
        Some(cdrs.with_workers(&["charging"])),
        hep,
        otlp,
        Some(
            calls
                .with_workers(&["call", "lookup", "stream"])
                .with_queue(queue(parts, |parts| parts.calls.directory.queued())),
        ),
        Some(events),
        Some(transports(parts, inbox)),
    ];
    SupervisorSpec {
        name: "node",
        strategy: RestartStrategy::RestForOne,
        children: children.into_iter().flatten().collect(),
    }
}

fn transports(parts: &Arc<Components>, inbox: Arc<SipDispatcher>) -> ChildSpec {
    child(parts, "transports", move |parts, up| {
        let inbox = Arc::clone(&inbox);
        async move {
            // Leave early requests unanswered, because a rejected phone only retries after a minute.
            let until = supervise::now().mono + cluster::STARTUP_LEASE_TIMEOUT;
            while parts.cluster.is_entering() && supervise::now().mono < until {
                // A rejected node must finish starting to report why.
                if tokio::time::timeout(Duration::from_millis(10), parts.cluster.expelled()).await.is_ok() {
                    break;
                }
            }
            parts.transports.discard_queued();
            let dispatcher = Arc::clone(&inbox);
            parts.calls.takeover.recall_invites(move |invite| dispatcher.carried(invite));
            parts.calls.takeover.end_crashed_calls();
            let inbox: Arc<dyn IncomingMessageHandler> = inbox;
            supervised(transport::plan(&parts.transports, &inbox), up).await
        }
    })
}

fn queue(parts: &Arc<Components>, length: fn(&Components) -> u64) -> impl Fn() -> u64 + use<> {
    let parts = Arc::clone(parts);
    move || length(&parts)
}

fn child<F, R>(parts: &Arc<Components>, name: &'static str, start: F) -> ChildSpec
where
    F: Fn(Arc<Components>, ActorCell) -> R + Send + Sync + 'static,
    R: Future<Output = ActorStartResult> + Send + 'static,
{
    let parts = Arc::clone(parts);
    ChildSpec::new(name, move |up| start(Arc::clone(&parts), up))
}

async fn supervised(plan: SupervisorSpec, up: ActorCell) -> ActorStartResult {
    let (actor, _) = Actor::spawn_linked(None, Supervisor, plan, up).await?;
    Ok(actor.get_cell())
}

/// Builds the supervision tree entry for the actor that exports this node's call traces over OTLP.
fn traces(parts: &Arc<Components>, (node, site): (String, String), queue: otlp::SpanQueue) -> ChildSpec {
    child(parts, "otlp", move |parts, up| {
        let (queue, node, site) = (queue.clone(), node.clone(), site.clone());
        async move {
            let origin = otlp::SpanOriginNode { node, site, number: parts.cluster.me() };
            let name_of = move |node: NodeId| {
                let replicated = parts.cluster.replicated();
                replicated.member(node).map_or_else(|| node.to_string(), |member| member.name.to_string())
            };
            Ok(otlp::spawn(queue, origin, Arc::new(name_of), up).await?)
        }
    })
}

/// The supervision plan for the media relay: one actor per packet worker.
fn relay_plan(parts: &Arc<Components>) -> SupervisorSpec {
    let shards = (0..parts.relay.shards()).map(|index| {
        let relay = parts.relay.clone();
        ChildSpec::new("relay_shard", move |up| {
            let relay = relay.clone();
            async move { Ok::<_, Error>(relay::spawn_shard(&relay, index, up).await?.get_cell()) }
        })
    });
    SupervisorSpec { name: "relay", strategy: RestartStrategy::OneForOne, children: shards.collect() }
}
