//! One node: the supervision tree of ARCHITECTURE.md, built bottom up and stopped top down.

mod call_path;
mod cluster_watcher;
pub(crate) mod message_receiver;

use crate::calls::{self, Calls};
use crate::clients::ClientTransactions;
use crate::cluster::{Cluster, SipProbe};
use crate::components::Components;
use crate::contexts::CallContextFactory;
use crate::credit::CreditAllocations;
use crate::data_dir::DataDirLock;
use crate::destinations::DestinationAddressGuard;
use crate::dispatch::SipDispatcher;
use crate::effects::CallEffectExecutor;
use crate::error::Error;
use crate::media::MediaRelayControl;
use crate::random;
use crate::registrations::{RegisteredContacts, Registrar, Registrations};
use crate::replication::store::ReplicaStore;
use crate::shutdown;
use crate::sip_sender::SipSender;
use crate::supervise::{ServiceGroup, StatusRequest, Supervisor, Tree};
use crate::transport::resolver::Resolver;
use crate::transport::stall::ProcessStallDetector;
use crate::transport::{self, Transports};
use crate::trunks::Trunks;
use crate::uplink;
use ::call::{LocalListener, LocalListeners, Settings, SrtpDerivationSecret};
use mesh::Mesh;
use message_receiver::{MeshMessageReceiver, NodeQueryHandler};
use protection::destinations::OutboundAddressPolicy;
use ractor::{Actor, ActorRef};
use rand::Rng;
use schema::Cidr;
use sip::digest::Challenger;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::task::JoinHandle;
use trace::{NodeTracer, hep, otlp};

/// Maximum live calls per node; beyond it, INVITEs get 503.
const MAX_LIVE_CALLS: usize = 200_000;

/// The lifetime of a digest nonce. Phones reuse it from one REGISTER to the next.
const NONCE_LIFETIME: Duration = Duration::from_secs(3600);

/// A node's configuration.
#[derive(Clone)]
pub struct NodeOptions {
    /// The node name, unique in the cluster.
    pub name: String,
    /// The failure domain.
    pub site: String,
    /// The directory for the tables, outbox and CDRs.
    pub data_dir: PathBuf,
    /// The keys for the secrets in the tables on disk and in backups.
    pub keys: raft_store::Keyring,
    /// SIP listeners.
    pub sip: transport::ListenerOptions,
    /// The media relay.
    pub media: relay::Options,
    /// Whether SRTP keys may be sent over unencrypted signalling.
    pub clear_keys: bool,
    /// The rules for where SIP and media may be sent: the management listeners to exclude, and the allowed networks.
    /// The node adds its own SIP and media addresses.
    pub destinations: OutboundAddressPolicy,
    /// Name servers; empty for those of the system.
    pub name_servers: Vec<SocketAddr>,
    /// SIP trace settings.
    pub ladder: trace::RetentionOptions,
    /// The CDR export interval.
    pub file_every: Duration,
    /// The HEP collector for captured messages, if any.
    pub hep: Option<hep::HepOptions>,
    /// The OpenTelemetry collector for call traces, if any.
    pub otlp: Option<otlp::OtlpOptions>,
    /// STIR/SHAKEN settings.
    pub stir: crate::StirOptions,
    /// Cluster settings; `None` for a standalone node. The node fills in its SIP addresses and clock.
    pub mesh: Option<mesh::Options>,
    /// The network, storage and random seed that the node uses. Only simulations change them from the default.
    pub environment: Environment,
}

/// The parts of a node's environment that a simulation replaces: SIP network, storage and random seed. The inter-node
/// network is set in the mesh options.
#[derive(Clone)]
pub struct Environment {
    /// The network for SIP datagrams.
    pub net: Arc<dyn transport::net::UdpSocketFactory>,
    /// In-memory storage for the tables and outbox, instead of `data_dir`.
    pub storage: Option<MemoryStorage>,
    /// The random seed for the tables.
    pub seed: Option<u64>,
}

/// In-memory storage that preserves a simulated node's state while it is down.
#[derive(Clone, Debug, Default)]
pub struct MemoryStorage {
    /// The storage for the configuration tables.
    pub tables: raft_store::MemoryStore,
    /// The storage for CDRs.
    pub records: cdr_log::MemoryFolder,
}

impl Default for Environment {
    fn default() -> Self {
        Self { net: Arc::new(transport::OsUdpSocketFactory), storage: None, seed: None }
    }
}

/// A running node.
pub struct Node {
    components: Arc<Components>,
    root: ActorRef<StatusRequest>,
    ended: JoinHandle<()>,
    tree: Tree,
    /// The services that drain the node and return it to service.
    drains: ServiceGroup,
    options: NodeOptions,
    registrations: Registrations,
    receiver: Arc<MeshMessageReceiver>,
    #[allow(dead_code, reason = "held as long as the node runs")]
    data_dir_lock: DataDirLock,
}

impl Node {
    /// Binds every port, opens every store, then starts the actors. If any step fails, nothing keeps running. Returns
    /// once the node is an active cluster member; a joining node waits indefinitely.
    ///
    /// # Errors
    /// [`Error`] names the component and the cause.
    pub async fn start(options: NodeOptions) -> Result<Self, Error> {
        Self::start_in_tree(Tree::default(), options).await
    }

    /// As [`Node::start`], in a tree that already has services.
    ///
    /// # Errors
    /// As [`Node::start`].
    pub async fn start_in_tree(tree: Tree, options: NodeOptions) -> Result<Self, Error> {
        let data_dir_lock = DataDirLock::new(&options.data_dir)?;
        let transports = Transports::bind(options.sip.clone(), &*options.environment.net)?;
        let locals = local_listeners(&transports, &options.media);
        let mut media = relay::Options { routes: locals.routes.clone(), ..options.media.clone() };
        media.clock = || supervise::now().mono;
        if !media.still {
            media.identity = Some(Arc::new(dtls::Identity::generate(std::time::Instant::now())?));
            media.history_file = Some(options.data_dir.join("media-ports"));
        }
        let relay = relay::Handle::prepare(media)?;
        let receiver = Arc::new(MeshMessageReceiver::default());
        let others = ClusterServices::open(&options, &locals, &receiver).await?;
        let cdr = cdr_log::Handle::open(cdr_log::Options {
            data_dir: options.data_dir.clone(),
            node: options.name.clone(),
            site: options.site.clone(),
            is_standalone: options.mesh.is_none(),
            file_every: options.file_every,
            memory: options.environment.storage.as_ref().map(|memory| memory.records.clone()),
        })?;
        let contacts = load_registered_contacts(&options).await?;
        let (components, registrations, dispatcher) =
            assemble_components(&options, &others, transports, locals, (relay, contacts, cdr));
        registrations.exempt_stored_registrations_from_bans();
        receiver.start_dispatching(Arc::clone(&components.calls), Arc::clone(&dispatcher), registrations.clone());
        let names = (options.name.clone(), options.site.clone());
        let plan = call_path::supervision_plan(&components, names, &registrations, dispatcher, others);
        // The cluster's refusal surfaces as a generic actor failure, so report the refusal itself.
        let refusal = || components.cluster.mesh().and_then(mesh::Handle::refusal);
        let spawned = Actor::spawn(None, Supervisor, plan).await;
        let (root, ended) = spawned.map_err(|error| refusal().map_or_else(|| error.into(), Error::Mesh))?;
        let is_witness = options.mesh.as_ref().is_some_and(|mesh| mesh.witness);
        tree.attach("node", root.get_cell());
        let mut drains = shutdown::drain_services(&components.calls, &options.data_dir);
        drains.insert(0, uplink::monitor_service(&components.calls, &options.data_dir, is_witness));
        drains.push(crate::calls::visits::distribution_service(&components.calls));
        let drains = tree.start(drains).await;
        Ok(Self { components, root, ended, tree, drains, options, registrations, receiver, data_dir_lock })
    }

    /// The supervision tree.
    #[must_use]
    pub const fn tree(&self) -> &Tree {
        &self.tree
    }

    /// Sets the handler for other nodes' queries about this node's live state.
    pub fn set_query_handler(&self, handler: Arc<dyn NodeQueryHandler>) {
        self.receiver.set_query_handler(handler);
    }

    /// The node's components.
    #[must_use]
    pub const fn components(&self) -> &Arc<Components> {
        &self.components
    }

    /// The registrar's entry point for REGISTERs.
    #[must_use]
    pub fn registrations(&self) -> &Registrations {
        &self.registrations
    }

    /// The root supervisor.
    #[cfg(test)]
    pub(crate) fn root_supervisor(&self) -> ractor::ActorCell {
        self.root.get_cell()
    }

    /// The options that the node was started with.
    #[must_use]
    pub fn options(&self) -> &NodeOptions {
        &self.options
    }

    /// Returns when the node cannot continue: with `None` if its supervision tree has failed and the process should be
    /// restarted, or with the error if the cluster has permanently rejected it.
    pub async fn wait_for_failure(&mut self) -> Option<Error> {
        tokio::select! {
            _ = &mut self.ended => None,
            error = self.components.cluster.wait_until_expelled() => Some(error.into()),
        }
    }

    /// The number of active calls.
    #[must_use]
    pub fn active_call_count(&self) -> usize {
        self.components.calls.active_call_count()
    }

    /// Stops accepting calls and drains the node for at most `timeout`. Calls move to other nodes or, if there are
    /// none, are left to end. Returns the number remaining, which [`Node::stop`] then ends.
    pub fn drain(&self, timeout: Duration) -> impl Future<Output = usize> + Send + use<> {
        shutdown::drain_for_shutdown(Arc::clone(&self.components.calls), self.options.data_dir.clone(), timeout)
    }

    /// Ends every call with a BYE and a CDR, waits at most `timeout` for them, and stops the supervision tree.
    pub async fn stop(self, timeout: Duration) {
        self.drains.stop().await;
        self.components.calls.is_stopping.store(true, Ordering::Relaxed);
        calls::hangup_all(&self.components.calls, "shutdown");
        let deadline = tokio::time::Instant::now() + timeout;
        let is_busy = || !self.components.calls.directory.is_empty() || self.components.cdr.deferred_row_count() > 0;
        while is_busy() && tokio::time::Instant::now() < deadline {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        self.components.subscriptions.end_for_shutdown();
        self.components.trunks.stop_and_unregister().await;
        // Do this while the mesh is still running; otherwise the others would wait until they declare this node dead.
        match self.components.cluster.mesh() {
            Some(mesh) => mesh.retire().await,
            None => self.components.tables.hand_over().await,
        }
        self.components.calls.replication.stop_tasks();
        if self.components.cluster.mesh().and_then(mesh::Handle::refusal).is_some() {
            self.components.cdr.mark_node_removed();
        }
        self.components.contacts.wait_until_written().await;
        self.components.transports.flush().await;
        self.root.stop(Some("shutdown".to_owned()));
        let _ = self.ended.await;
    }
}

/// Loads the registrations that the node stored before its restart. It reads all of them from disk, so it uses a
/// blocking thread.
async fn load_registered_contacts(options: &NodeOptions) -> Result<RegisteredContacts, Error> {
    if options.environment.storage.is_some() {
        return Ok(RegisteredContacts::default());
    }
    let folder = options.data_dir.join("registrations");
    supervise::blocking(move || RegisteredContacts::open(&folder)).await
}

/// The node's configuration tables, and the mesh (connections to the other nodes) that replicates them.
struct ClusterServices {
    table_store: raft_store::Tables,
    tables: raft_store::Handle,
    mesh: Option<mesh::SpawnableService>,
}

impl ClusterServices {
    /// Opens the tables and the mesh. This reads every row of the tables, which may take seconds, so it uses a blocking
    /// thread.
    async fn open(
        options: &NodeOptions,
        locals: &LocalListeners,
        receiver: &Arc<MeshMessageReceiver>,
    ) -> Result<Self, Error> {
        let Environment { net, storage: memory, seed } = &options.environment;
        let storage = match memory {
            Some(memory) => raft_store::Storage::MemoryStore(memory.tables.clone()),
            None => raft_store::Storage::Disk(options.data_dir.join("tables")),
        };
        let mesh =
            options.mesh.clone().map(|options| Mesh::new(complete_mesh_options(options, locals, net))).transpose()?;
        let (alone, transport) = match &mesh {
            Some(mesh) => (None, mesh.transport()),
            None => {
                let alone = Some(raft_store::member(&options.name, &options.site, ""));
                (alone, Arc::new(raft_store::StandaloneTransport) as Arc<dyn raft_store::Transport>)
            }
        };
        let stored = raft_store::Options {
            alone,
            seed: *seed,
            keys: options.keys.clone(),
            ..raft_store::Options::meshed(storage)
        };
        let (table_store, tables) = raft_store::Tables::open_apart(stored, transport).await?;
        let mesh =
            mesh.map(|mesh| mesh.service(tables.clone(), Arc::clone(receiver) as Arc<dyn mesh::NodeMessageHandler>));
        Ok(Self { table_store, tables, mesh })
    }
}

/// Completes the mesh options with the clock that the actors use, and with this node's SIP addresses, which other nodes
/// probe when they cannot reach it over the mesh.
fn complete_mesh_options(
    mut options: mesh::Options,
    locals: &LocalListeners,
    net: &Arc<dyn transport::net::UdpSocketFactory>,
) -> mesh::Options {
    let udp = locals.sip.iter().filter(|local| local.transport == sip::Transport::Udp);
    options.sip = udp.map(|local| local.advertised.to_string()).collect();
    options.clock = Arc::new(|| supervise::now().mono);
    options.sip_probe = Arc::new(SipProbe(Arc::clone(net)));
    options
}

fn local_listeners(transports: &Transports, media: &relay::Options) -> LocalListeners {
    let local = |(transport, bound, advertised): (sip::Transport, SocketAddr, SocketAddr)| LocalListener {
        transport,
        bound,
        advertised: transports.host(transport, advertised).into(),
    };
    let network = |network: &primitives::ip::IpNetwork| Cidr::holding(network.address, network.bits);
    let bound: Vec<_> = transports.locals().iter().map(|(_, bound, _)| bound.ip()).collect();
    LocalListeners {
        sip: transports.locals().into_iter().map(local).collect(),
        networks: media.local.iter().filter_map(network).collect(),
        // A simulation must not depend on the machine's routes.
        routes: if media.still { None } else { transport::routes::for_addresses(&bound, &media.addresses) },
    }
}

/// Sets the call settings once the cluster is known. All nodes sign challenges with the same secret, so any can verify
/// another's. SRTP keys come from a secret private to this node.
fn set_call_settings(calls: &Calls) {
    let secret = calls.cluster.replicated_state().secret;
    let media = &calls.effects.media;
    calls.contexts.store_settings(Settings {
        challenger: Challenger::new(secret, schema::DEFAULT_REALM, NONCE_LIFETIME),
        auth: Arc::clone(&calls.contexts.auth),
        callbacks: Arc::clone(&calls.effects.callbacks.list),
        test_calls: Arc::clone(&calls.contexts.test_calls),
        stir: Arc::clone(&calls.effects.repositories.service),
        quality: Arc::clone(&calls.effects.trunks.quality),
        loops: Arc::clone(&calls.effects.trunks.loops),
        key_secret: Some(SrtpDerivationSecret::new(random::with_generator(|random| random.random()))),
        clear_keys: media.clear_keys,
        engine_budget: Arc::clone(media.relay.budget()),
        fingerprint: media.relay.identity().map(|identity| identity.fingerprint().to_string().into()),
        ..Settings::default()
    });
    calls.cluster.refresh_call_id_shards();
}

/// Waits until the cluster is known. A previous member continues immediately with its last tables, even if the others
/// are unreachable; a new node waits until it is admitted.
async fn wait_for_cluster(calls: &Calls) -> Result<(), Error> {
    let mut changes = calls.contexts.tables.cluster_watch();
    while calls.cluster.replicated_state().id.is_empty() {
        let changed =
            async { changes.changed().await.map_err(|_| Error::Tables(raft_store::TableStoreError::Stopped)) };
        match calls.cluster.mesh() {
            Some(mesh) => tokio::select! {
                error = mesh.expelled() => return Err(error.into()),
                changed = changed => changed?,
            },
            None => changed.await?,
        }
    }
    set_call_settings(calls);
    Ok(())
}

/// Constructs the node's components and connects them to each other, without starting any.
fn assemble_components(
    options: &NodeOptions,
    others: &ClusterServices,
    transports: Arc<Transports>,
    locals: LocalListeners,
    (relay, contacts, cdr): (relay::Handle, RegisteredContacts, cdr_log::Handle),
) -> (Arc<Components>, Registrations, Arc<SipDispatcher>) {
    let tables = others.tables.clone();
    let locals = Arc::new(locals);
    let cluster = Arc::new(Cluster::new(tables.clone(), others.mesh.as_ref().map(mesh::SpawnableService::handle)));
    let resolver = Resolver::new(&options.name_servers, locals.sip.iter().map(|local| (local.transport, local.bound)));
    let contexts = Arc::new(CallContextFactory::new(tables.clone(), Arc::clone(&locals)));
    let guard = Arc::new(guard_own_listeners(options, &transports, &tables));
    let sip_sender = Arc::new(SipSender {
        guard: Arc::clone(&guard),
        tables: tables.clone(),
        transports: Arc::clone(&transports),
        cluster: Arc::clone(&cluster),
        locals,
        messages: Arc::default(),
        register_tracer: Arc::default(),
    });
    let clients = Arc::new(ClientTransactions::new(Arc::clone(&sip_sender), Arc::clone(&contexts)));
    let replica_store = Arc::new(ReplicaStore::default());
    let stall = Arc::new(ProcessStallDetector::default());
    let sip_clients = (Arc::clone(&clients), resolver.clone());
    let trunks = Arc::new(Trunks::new(tables.clone(), Arc::clone(&cluster), Arc::clone(&replica_store), sip_clients));
    let registrar = Arc::new(Registrar::new(contacts.clone(), Arc::clone(&contexts), Arc::clone(&sip_sender)));
    let credit = Arc::new(CreditAllocations::new(tables.clone(), Arc::clone(&cluster)));
    let traces = Arc::new(build_tracer(options));
    let media = MediaRelayControl::new(relay.clone(), resolver.clone(), guard, options.clear_keys);
    let effects = CallEffectExecutor {
        lookups: crate::lookups::LookupClients::new(tables.clone(), Arc::clone(&clients), resolver.clone()),
        callbacks: crate::cluster::callbacks::SharedEmergencyCallbacks::default(),
        sip_sender: Arc::clone(&sip_sender),
        trunks: Arc::clone(&trunks),
        registrar: Arc::clone(&registrar),
        streams: crate::streams::WebSocketAudioStreams::new(tables.clone(), &media),
        media,
        credit: Arc::clone(&credit),
        records: cdr.clone(),
        feed: Arc::clone(&contacts.feed),
        fraud: Arc::new(crate::fraud_feed::FraudFeed::new(tables.clone())),
        probes: crate::takeover::TakeoverProber::new(&clients, &options.environment.net),
        deliveries: crate::cluster::deliveries::DeliveredCallerIds::default(),
        repositories: crate::repositories::StirRepositoryClient::new(options.stir.clone()),
        traces: Arc::clone(&traces),
    };
    let calls = Calls::new(MAX_LIVE_CALLS, contexts, Arc::new(effects), (replica_store, Arc::clone(&stall)));
    let registrations = Registrations::new(registrar);
    let dispatcher = SipDispatcher::new(Arc::clone(&calls), registrations.clone(), clients);
    let components = Components {
        subscriptions: Arc::clone(&dispatcher.subscriptions),
        fraud: Arc::clone(&calls.effects.fraud),
        test_calls: Arc::clone(&calls.contexts.test_calls),
        locals: Arc::clone(&calls.contexts.locals),
        auth: Arc::clone(&calls.contexts.auth),
        feed: Arc::clone(&contacts.feed),
        calls,
        trunks,
        credit,
        contacts,
        registrations: registrations.clone(),
        cdr,
        traces,
        relay,
        tables,
        cluster,
        transports,
        messages: Arc::clone(&sip_sender.messages),
        stall,
    };
    (Arc::new(components), registrations, dispatcher)
}

/// Keeps both the tables and all outgoing traffic from naming this node's own listeners as a destination.
fn guard_own_listeners(
    options: &NodeOptions,
    transports: &Transports,
    tables: &raft_store::Handle,
) -> DestinationAddressGuard {
    let listeners: Vec<_> =
        transports.locals().into_iter().flat_map(|(_, bound, advertised)| [bound, advertised]).collect();
    tables.set_listeners(listeners.iter().map(std::net::SocketAddr::ip).collect());
    DestinationAddressGuard::new(options.destinations.clone(), &listeners, &options.media)
}

fn build_tracer(options: &NodeOptions) -> NodeTracer {
    let hep_queue = options.hep.clone().map(hep::HepCaptureQueue::new);
    let span_queue = options.otlp.clone().map(otlp::SpanQueue::new);
    NodeTracer::new(options.ladder, hep_queue, span_queue)
}
