//! Registrations: digest authentication, bindings and expiry.
//!
//! An address of record (AoR) is an actor while it receives messages and a compact row while idle, since a million
//! phones only fit as rows. Rows outlive the actors and, on disk, the process. Calls read them directly while this node
//! owns them.

mod aor_actor;
mod connections;
mod contacts;
mod disk;
mod distributed;
mod failed_edges;
mod grant;
mod keepalive;
mod pending;
mod push;
mod reader;
mod reconnect;
mod shard_sync;
mod supervisor;
mod sync_plan;
#[cfg(test)]
mod tests;
mod updates;
mod wire;

use crate::cluster::{Cluster, ForwardedSipMessage, ShardOwner, WireFormat as _};
use crate::contexts::CallContextFactory;
use crate::error::Error;
use crate::sip_sender::SipSender;
use crate::supervise::{ActorHandle, ChildSpec, RestartStrategy, SupervisorSpec};
use crate::{counters, random};
use bytes::Bytes;
pub use contacts::{ListedAor, ListedBinding, RegisteredContacts};
pub(crate) use distributed::{find_next_hops, local_next_hops};
use mesh::{MessageKind, ReplySender};
use pending::{HeldRegister, HeldRegisters};
use placement::{NodeId, shard_of};
pub(crate) use push::wake_app;
pub(crate) use reconnect::wait_for_new_flow;
use schema::{Trunk, User};
use shard_sync::RegistrationShardSync;
use sip::{Flow, Message, MessageBuilder, Name, status};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use supervisor::AorSupervisorMessage;
pub(crate) use updates::MwiRecipients;

/// The number of registration supervisors per node.
const AOR_SUPERVISOR_COUNT: usize = 16;
/// Maximum queued REGISTERs per registration supervisor.
const MAX_QUEUED_REGISTERS: usize = 2_000;

/// The AoR of a SIP user.
#[must_use]
pub fn user_aor(user: &User) -> String {
    format!("sip:{}@user.invalid", user.name)
}

/// The AoR of a PBX that registers.
#[must_use]
pub fn trunk_aor(trunk: &Trunk) -> String {
    format!("sip:{}@trunk.invalid", trunk.name)
}

/// This node's registrar (RFC 3261 §10.3): the bindings and the components needed to process REGISTERs.
pub(crate) struct Registrar {
    pub(crate) contacts: RegisteredContacts,
    pub(crate) updates: updates::PendingTextsAndMwi,
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) contexts: Arc<CallContextFactory>,
    pub(crate) sip_sender: Arc<SipSender>,
    pub(crate) push: events::PushGateways,
    failed_edges: failed_edges::FailedEdges,
}

impl Registrar {
    pub(crate) fn new(
        contacts: RegisteredContacts,
        contexts: Arc<CallContextFactory>,
        sip_sender: Arc<SipSender>,
    ) -> Self {
        let (updates, push) = Default::default();
        let failed_edges = failed_edges::FailedEdges::new();
        Self { contacts, updates, cluster: Arc::clone(&sip_sender.cluster), contexts, sip_sender, push, failed_edges }
    }
}

#[derive(Default)]
struct AorSupervisorMailbox {
    actor: ActorHandle<AorSupervisorMessage>,
    queued_registers: Arc<AtomicUsize>,
}

/// The entry point for REGISTERs.
#[derive(Clone)]
pub struct Registrations {
    registrar: Arc<Registrar>,
    mailboxes: Arc<Vec<AorSupervisorMailbox>>,
    shard_sync: Arc<RegistrationShardSync>,
    held_registers: Arc<HeldRegisters>,
    connections: Arc<connections::AorsByConnection>,
}

impl Registrations {
    /// Creates the entry point that distributes REGISTERs over the registration supervisors.
    pub(crate) fn new(registrar: Arc<Registrar>) -> Self {
        let mailboxes = Arc::new((0..AOR_SUPERVISOR_COUNT).map(|_| AorSupervisorMailbox::default()).collect());
        Self {
            registrar,
            mailboxes,
            shard_sync: Arc::default(),
            held_registers: Arc::default(),
            connections: Arc::default(),
        }
    }

    /// Exempts the users and addresses of the registrations loaded from disk from authentication bans, as if they had
    /// just authenticated.
    pub(crate) fn exempt_stored_registrations_from_bans(&self) {
        let Registrar { contacts, contexts, .. } = &*self.registrar;
        let now = supervise::now();
        let view = contexts.tables.view();
        for aor in contacts.list_all_aor_names().iter().filter_map(|name| contacts.find_bindings(name, now)) {
            let owner = ::registrar::owner_of(aor.name());
            let user = match aor.name().ends_with("@trunk.invalid") {
                true => view.trunk(owner).and_then(|trunk| trunk.ingress.as_ref()?.username.as_deref()),
                false => Some(owner),
            };
            let Some(user) = user else { continue };
            for binding in aor.contacts(now.mono) {
                contexts.auth.trust(now.mono, binding.flow.remote.ip(), user);
            }
        }
    }

    /// Routes a validated REGISTER to the node that owns its AoR.
    pub(crate) fn route_register(&self, request: Message, flow: Flow) {
        let Some(aor) = reader::aor_of_register(&self.registrar, &request) else {
            counters::count_rejection("register_without_user");
            let response =
                MessageBuilder::response(&request, status::BAD_REQUEST, Some("To names no user"), "").finish();
            return self.registrar.sip_sender.send_response(response, &request, &flow);
        };
        if flow.connection != 0 && flow.edge == 0 {
            self.connections.add_aor(flow.connection, &aor);
        }
        self.route_to_serving_node(HeldRegister {
            aor,
            request,
            flow,
            at: supervise::now().mono,
            forwarded_to: None,
            is_carried: false,
        });
    }

    /// Handles the response to a keepalive or a probe. Returns `false` if the branch belongs to neither.
    pub(crate) fn handle_options_response(&self, branch: &[u8], status: u16) -> bool {
        let Some(token) = keepalive::token_in_branch(branch) else { return false };
        self.registrar.failed_edges.extend_binding_on_probe_response(&self.registrar, token, status);
        true
    }

    /// Reports a closed connection to the nodes that own the AoRs that registered over it. If a report is lost, the
    /// binding expires as usual.
    pub(crate) fn report_closed_connection(&self, flow: Flow) {
        let cluster = &self.registrar.cluster;
        for aor in self.connections.take_aors(flow.connection) {
            match cluster.shard_owner(shard_of(&aor), supervise::now().mono) {
                ShardOwner::Ours => self.process_closed_connection(aor, cluster.own_node_id(), flow.connection),
                ShardOwner::Of(owner)
                    if cluster.replicated_state().member(owner).is_some_and(|owner| owner.protocol >= 8) =>
                {
                    cluster.send_to_node(
                        owner,
                        MessageKind::Registration,
                        wire::RegistrationMeshMessage::Closed((&*aor).into(), flow.connection),
                    );
                }
                ShardOwner::Of(_) | ShardOwner::Unavailable => {}
            }
        }
    }

    /// Removes all bindings of an address of record and returns whether it had any; `None` if this node does not serve
    /// that address's shard.
    pub async fn remove_bindings(&self, aor: &str) -> Option<bool> {
        let shard = shard_of(aor);
        if self.registrar.cluster.shard_owner(shard, supervise::now().mono) != ShardOwner::Ours {
            return None;
        }
        let (reply, had_bindings) = tokio::sync::oneshot::channel();
        self.mailboxes[usize::from(shard) % AOR_SUPERVISOR_COUNT]
            .actor
            .cast(AorSupervisorMessage::Unregister(aor.into(), reply));
        had_bindings.await.ok()
    }

    fn process_closed_connection(&self, aor: Arc<str>, edge: NodeId, connection: u64) {
        if self.registrar.cluster.shard_owner(shard_of(&aor), supervise::now().mono) == ShardOwner::Ours {
            self.mailboxes[usize::from(shard_of(&aor)) % AOR_SUPERVISOR_COUNT]
                .actor
                .cast(AorSupervisorMessage::Closed(aor, edge, connection));
        }
    }

    /// Routes a REGISTER to the node that serves its AoR.
    fn route_to_serving_node(&self, pending: HeldRegister) {
        let cluster = &self.registrar.cluster;
        match cluster.shard_owner(shard_of(&pending.aor), supervise::now().mono) {
            ShardOwner::Ours => self.process_register(pending.aor, pending.request, pending.flow),
            ShardOwner::Of(owner) => {
                let flow = distributed::with_edge_node(cluster, pending.flow);
                let carried = ForwardedSipMessage {
                    bytes: pending.request.bytes().clone(),
                    flow,
                    tried: vec![cluster.own_node_id()],
                };
                let is_sent = cluster.send_to_node(
                    owner,
                    MessageKind::Registration,
                    wire::RegistrationMeshMessage::Register(carried),
                );
                self.hold_until_processed(HeldRegister { forwarded_to: is_sent.then_some(owner), flow, ..pending });
            }
            ShardOwner::Unavailable => self.hold_until_processed(HeldRegister { forwarded_to: None, ..pending }),
        }
    }

    /// Holds a REGISTER that arrived over a connection until the node that owns its AoR has processed it, because the
    /// phone will not retransmit it. One that can be neither held nor forwarded is treated as having no owner.
    fn hold_until_processed(&self, pending: HeldRegister) {
        let refused = match pending.flow.transport.is_reliable() {
            true => self.held_registers.hold_register(pending).err(),
            false => Some(Box::new(pending)),
        };
        if let Some(pending) = refused.filter(|pending| pending.forwarded_to.is_none()) {
            self.reject_or_drop_unowned_register(&pending.request, &pending.flow);
        }
    }

    /// Handles a REGISTER for an AoR that this node serves. If its supervisor's queue is full, the request is dropped
    /// and counted, and the phone retransmits.
    fn process_register(&self, aor: Arc<str>, request: Message, flow: Flow) {
        let AorSupervisorMailbox { actor: mailbox, queued_registers: waiting } =
            &self.mailboxes[usize::from(shard_of(&aor)) % AOR_SUPERVISOR_COUNT];
        if waiting.fetch_add(1, Ordering::Relaxed) >= MAX_QUEUED_REGISTERS {
            waiting.fetch_sub(1, Ordering::Relaxed);
            metrics::counter!("tandem_queue_full_total", "queue" => "registrations").increment(1);
            return;
        }
        let permit = supervisor::RegisterQueuePermit(Arc::clone(waiting));
        mailbox.cast(AorSupervisorMessage::Register(Box::new(supervisor::QueuedRegister {
            aor,
            request,
            flow,
            permit,
        })));
    }

    /// Handles a REGISTER while no node may serve its AoR. A rejected phone waits a minute or more, so over UDP we do
    /// not respond, and the phone retransmits for half a minute (RFC 3261 §17.1.2.2).
    fn reject_or_drop_unowned_register(&self, request: &Message, flow: &Flow) {
        counters::count_rejection("no_owner");
        if !flow.transport.is_reliable() {
            return;
        }
        let tag = format!("s{:x}", random::seed());
        let response = MessageBuilder::response(request, status::SERVICE_UNAVAILABLE, None, &tag)
            .header(Name::RetryAfter, 5)
            .finish();
        self.registrar.sip_sender.send_response(response, request, flow);
    }

    /// Handles a registration message from another node; returns `false` if it cannot be decoded.
    pub(crate) fn receive_node_message(&self, from: NodeId, body: &[u8], reply: Option<ReplySender>) -> bool {
        let Some(message) = wire::RegistrationMeshMessage::decode(body) else { return false };
        let contacts = &self.registrar.contacts;
        let now = supervise::now();
        let encoding = proto::BodyEncoding::of(body);
        match (message, reply) {
            (wire::RegistrationMeshMessage::Register(carried), _) => return self.receive_forwarded_register(carried),
            (wire::RegistrationMeshMessage::Closed(aor, connection), _) => {
                self.process_closed_connection(aor.into(), from, connection)
            }
            (wire::RegistrationMeshMessage::Copy(copies), Some(reply)) => {
                self.shard_sync.postpone_dropping_shards(&copies, self.registrar.cluster.own_node_id());
                if let Ok(news) = contacts.merge_replicas(&copies, now) {
                    distributed::queue_for_standbys(&self.registrar, &copies, &news);
                    reply.send(Bytes::new());
                }
            }
            (wire::RegistrationMeshMessage::Fetch { shards, after }, Some(reply)) => {
                reply.send(contacts.export_page(&shards, after.as_deref(), now).encode(encoding));
            }
            (wire::RegistrationMeshMessage::Lookup(aor), Some(reply)) if self.is_awaiting_bindings_transfer(&aor) => {
                let registrar = Arc::clone(&self.registrar);
                supervise::spawn(async move {
                    distributed::fetch_from_all_nodes(&registrar, &aor).await;
                    reply.send(registrar.contacts.export_replicas([&*aor], supervise::now()).encode(encoding));
                });
            }
            (wire::RegistrationMeshMessage::Lookup(aor) | wire::RegistrationMeshMessage::Held(aor), Some(reply)) => {
                reply.send(contacts.export_replicas([&*aor], now).encode(encoding))
            }
            (
                wire::RegistrationMeshMessage::Copy(_)
                | wire::RegistrationMeshMessage::Fetch { .. }
                | wire::RegistrationMeshMessage::Lookup(_)
                | wire::RegistrationMeshMessage::Held(_),
                None,
            ) => return false,
        }
        true
    }

    /// Whether this node owns an AoR but may not have received its bindings yet.
    fn is_awaiting_bindings_transfer(&self, aor: &str) -> bool {
        let cluster = &self.registrar.cluster;
        let shard = shard_of(aor);
        cluster.replicated_state().shard(shard).owner == Some(cluster.own_node_id())
            && !distributed::is_shard_fetched(&self.registrar, shard)
    }

    /// Handles a REGISTER forwarded by another node. It is not forwarded again, because shard moves settle within a
    /// second.
    fn receive_forwarded_register(&self, carried: ForwardedSipMessage) -> bool {
        let Ok(request) = Message::parse(carried.bytes) else { return false };
        let Some(aor) = reader::aor_of_register(&self.registrar, &request) else { return false };
        match self.registrar.cluster.shard_owner(shard_of(&aor), supervise::now().mono) {
            ShardOwner::Ours => self.process_register(aor, request, carried.flow),
            ShardOwner::Of(_) | ShardOwner::Unavailable => {
                let at = supervise::now().mono;
                self.hold_until_processed(HeldRegister {
                    aor,
                    request,
                    flow: carried.flow,
                    at,
                    forwarded_to: None,
                    is_carried: true,
                });
            }
        }
        true
    }

    /// Starts transferring registrations between nodes if shards have changed owner or standby.
    pub(crate) fn follow_shard_changes(&self) {
        self.shard_sync.follow_shard_changes(&self.registrar);
        let now = supervise::now().mono;
        let [due, late] =
            self.held_registers.take_ready_and_expired(now, |shard| self.registrar.cluster.shard_owner(shard, now));
        due.into_iter().for_each(|pending| self.route_to_serving_node(pending));
        late.iter().for_each(|pending| self.reject_or_drop_unowned_register(&pending.request, &pending.flow));
    }
}

/// The supervision plan: the registration supervisors and the disk writer.
pub(crate) fn supervision_plan(registrations: &Registrations) -> SupervisorSpec {
    let shards = (0..AOR_SUPERVISOR_COUNT).map(|index| {
        let shared = registrations.clone();
        let waiting = Arc::clone(&registrations.mailboxes[index].queued_registers);
        ChildSpec::new("registrations", move |up| {
            let shared = shared.clone();
            async move { supervisor::spawn(shared.registrar, shared.mailboxes[index].actor.clone(), index, up).await }
        })
        .with_queue(move || waiting.load(Ordering::Relaxed) as u64)
    });
    let registrar = Arc::clone(&registrations.registrar);
    let disk = registrar.contacts.disk_store().cloned().map(|disk| {
        ChildSpec::new("registrations_disk", move |up| {
            let disk = Arc::clone(&disk);
            let registrar = Arc::clone(&registrar);
            let work =
                async move { disk.run_writer(registrar.contacts.clone(), || registrar.cluster.own_node_id()).await };
            async move { Ok::<_, Error>(supervise::tasked(Box::pin(work), up).await?) }
        })
    });
    SupervisorSpec {
        name: "registrations",
        strategy: RestartStrategy::OneForOne,
        children: shards.chain(disk).collect(),
    }
}
