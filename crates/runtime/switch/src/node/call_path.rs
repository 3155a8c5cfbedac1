//! Declares the actors of the call path, in their starting order.

use super::{ClusterServices, wait_for_cluster};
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
        let keeper = keeper.clone();
        let mesh = mesh.clone();
        async move {
            Ok::<_, Error>(match mesh {
                Some(mesh) => mesh.spawn_actor(keeper, (), up).await?,
                None => Actor::spawn_linked(None, keeper, (), up).await?.0.get_cell(),
            })
        }
    })
}

/// The call path's branch of the tree. Children start in dependency order, and a failure restarts all later ones.
pub(super) fn supervision_plan(
    components: &Arc<Components>,
    names: (String, String),
    registrations: &Registrations,
    inbox: Arc<SipDispatcher>,
    others: ClusterServices,
) -> SupervisorSpec {
    let ClusterServices { table_store, mesh, .. } = others;
    let tables = tables_child(table_store, mesh.clone());
    let mesh = mesh.map(|service| {
        ChildSpec::new("mesh", move |up| {
            let service = service.clone();
            async move { Ok::<_, Error>(service.spawn(up).await?) }
        })
    });
    let relay =
        child_spec(
            components,
            "relay",
            |components, up| async move { start_supervisor(relay_plan(&components), up).await },
        );
    let follower = cluster_watcher_child(components, registrations.clone());
    let trunks =
        child_spec(components, "trunks", |node, up| async move { trunks::spawn(Arc::clone(&node.trunks), up).await });
    let credit =
        child_spec(components, "credit", |node, up| async move { credit::spawn(Arc::clone(&node.credit), up).await });
    let copying = components.cluster.mesh().map(|_| {
        child_spec(components, "cdr_copies", |components, up| async move {
            Ok(components.cdr.spawn_replicator(components.calls.clone(), up).await?)
        })
    });
    let cdrs = child_spec(components, "cdrs", |components, up| async move {
        Ok(components.cdr.spawn(Some(components.calls.clone()), up).await?)
    });
    let hep = components.traces.hep().cloned();
    let hep = hep.map(|queue| ChildSpec::new("hep", move |up| hep::spawn(queue.clone(), up)));
    let otlp = components.traces.otlp().cloned().map(|queue| trace_exporter_child(components, names, queue));
    let calls = child_spec(components, "calls", |node, up| async move {
        start_supervisor(calls::supervision_plan(&node.calls), up).await
    });
    let table_queue = queue_length_probe(components, |node| node.tables.queued() as u64);
    let call_queue = queue_length_probe(components, |node| node.calls.directory.queued_message_count());
    let children = [
        Some(tables.with_workers(&["raft_status"]).with_queue(table_queue)),
        mesh.map(|mesh| mesh.with_workers(&["link", "query"])),
        Some(follower.with_workers(&["takeover", "checkpoints", "cdr_takeover"])),
        Some(relay.with_workers(&["relay_worker"])),
        Some(registrations_child(registrations.clone()).with_workers(&["registration"])),
        Some(trunks.with_workers(&["trunk"])),
        Some(credit),
        copying,
        Some(cdrs.with_workers(&["charging"])),
        hep,
        otlp,
        Some(calls.with_workers(&["call", "lookup", "stream"]).with_queue(call_queue)),
        Some(dialog_events_child(Arc::clone(&inbox.subscriptions))),
        Some(transports_child(components, inbox)),
    ];
    SupervisorSpec {
        name: "node",
        strategy: RestartStrategy::RestForOne,
        children: children.into_iter().flatten().collect(),
    }
}

fn cluster_watcher_child(components: &Arc<Components>, registrations: Registrations) -> ChildSpec {
    child_spec(components, "cluster", move |node, up| {
        let registrations = registrations.clone();
        async move {
            wait_for_cluster(&node.calls).await?;
            super::cluster_watcher::spawn(Arc::clone(&node.calls), registrations, up).await
        }
    })
}

fn registrations_child(registrations: Registrations) -> ChildSpec {
    ChildSpec::new("registrations", move |up| {
        let shared = registrations.clone();
        async move { start_supervisor(registrations::supervision_plan(&shared), up).await }
    })
}

fn dialog_events_child(subscriptions: Arc<crate::subscriptions::Subscriptions>) -> ChildSpec {
    ChildSpec::new("dialog_events", move |up| {
        let work = Box::pin(Arc::clone(&subscriptions).run_notifier());
        async move { Ok::<_, Error>(supervise::tasked(work, up).await?) }
    })
}

fn transports_child(components: &Arc<Components>, inbox: Arc<SipDispatcher>) -> ChildSpec {
    child_spec(components, "transports", move |components, up| {
        let inbox = Arc::clone(&inbox);
        async move {
            // Leave early requests unanswered, because a rejected phone only retries after a minute.
            let until = supervise::now().mono + cluster::STARTUP_LEASE_TIMEOUT;
            while components.cluster.rejects_requests_at_startup() && supervise::now().mono < until {
                // A rejected node must finish starting to report why.
                if tokio::time::timeout(Duration::from_millis(10), components.cluster.wait_until_expelled())
                    .await
                    .is_ok()
                {
                    break;
                }
            }
            components.transports.discard_queued();
            let dispatcher = Arc::clone(&inbox);
            components
                .calls
                .takeover
                .hold_invites_until_peers_reply(move |invite| dispatcher.dispatch_forwarded_message(invite));
            components.calls.takeover.end_crashed_calls();
            let inbox: Arc<dyn IncomingMessageHandler> = inbox;
            start_supervisor(transport::plan(&components.transports, &inbox), up).await
        }
    })
}

fn queue_length_probe(components: &Arc<Components>, length: fn(&Components) -> u64) -> impl Fn() -> u64 + use<> {
    let components = Arc::clone(components);
    move || length(&components)
}

fn child_spec<F, R>(components: &Arc<Components>, name: &'static str, start: F) -> ChildSpec
where
    F: Fn(Arc<Components>, ActorCell) -> R + Send + Sync + 'static,
    R: Future<Output = ActorStartResult> + Send + 'static,
{
    let components = Arc::clone(components);
    ChildSpec::new(name, move |up| start(Arc::clone(&components), up))
}

async fn start_supervisor(plan: SupervisorSpec, up: ActorCell) -> ActorStartResult {
    let (actor, _) = Actor::spawn_linked(None, Supervisor, plan, up).await?;
    Ok(actor.get_cell())
}

/// Builds the supervision tree entry for the actor that exports this node's call traces over OTLP.
fn trace_exporter_child(
    components: &Arc<Components>,
    (node, site): (String, String),
    queue: otlp::SpanQueue,
) -> ChildSpec {
    child_spec(components, "otlp", move |components, up| {
        let queue = queue.clone();
        let node = node.clone();
        let site = site.clone();
        async move {
            let origin = otlp::SpanOriginNode { node, site, number: components.cluster.own_node_id() };
            let name_of = move |node: NodeId| {
                let replicated = components.cluster.replicated_state();
                replicated.member(node).map_or_else(|| node.to_string(), |member| member.name.to_string())
            };
            Ok(otlp::spawn(queue, origin, Arc::new(name_of), up).await?)
        }
    })
}

/// The supervision plan for the media relay: one actor per packet worker.
fn relay_plan(components: &Arc<Components>) -> SupervisorSpec {
    let shards = (0..components.relay.shards()).map(|index| {
        let relay = components.relay.clone();
        ChildSpec::new("relay_shard", move |up| {
            let relay = relay.clone();
            async move { Ok::<_, Error>(relay::spawn_shard(&relay, index, up).await?.get_cell()) }
        })
    });
    SupervisorSpec { name: "relay", strategy: RestartStrategy::OneForOne, children: shards.collect() }
}
