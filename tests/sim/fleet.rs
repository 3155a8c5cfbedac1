//! The nodes of a simulated cluster: where each lives, what stays of it while it is down, and the running node itself.

use crate::clients;
use crate::clocks::{self, Clock};
use crate::disks::Disk;
use crate::event_log::EventLog;
use crate::operation_history::OperationHistory;
use crate::receivers;
use crate::rng::Seed;
use crate::submissions::Submissions;
use crate::wire::{SimSockets, outside};
use control::{Control, HostMonitor, ServiceOptions, Services};
use local_cluster::{Node, Topology};
use mesh::timing::ShardTakeoverDelays;
use placement::ClusterChange;
use rand::SeedableRng;
use rand::rngs::StdRng;
use std::cell::{Cell, RefCell};
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use switch::Components;
use switch::transport;
use switch::trunks::TrunkStatus;

/// Media ports that receive no packets.
const MEDIA_PORTS: RangeInclusive<u16> = 20000..=20999;
/// The CDR export interval.
const CDR_EXPORT_INTERVAL: Duration = Duration::from_secs(2);

/// The nodes, in the order of the topology.
pub(crate) struct Fleet {
    pub(crate) topology: Topology,
    pub(crate) seats: Vec<Rc<NodeSlot>>,
}

/// One node, up or down.
pub(crate) struct NodeSlot {
    pub(crate) node: Node,
    /// Its turmoil host address.
    pub(crate) host: IpAddr,
    pub(crate) running: RefCell<Option<RunningNode>>,
    pub(crate) disk: Disk,
    clock: Cell<Clock>,
    /// The addresses of all others.
    others: Vec<String>,
    number: u64,
    pub(crate) incarnations: Cell<u64>,
    setup: NodeSetup,
}

/// The settings common to all nodes.
#[derive(Clone)]
pub(crate) struct NodeSetup {
    pub(crate) seed: Seed,
    pub(crate) waits: ShardTakeoverDelays,
    /// Readers do not confirm with the leader that their tables are current.
    pub(crate) stale_reads: bool,
    /// The directory for the nodes' files.
    pub(crate) folder: PathBuf,
    pub(crate) ledger: Rc<OperationHistory>,
    pub(crate) submissions: Rc<Submissions>,
    pub(crate) event_log: EventLog,
}

/// A node that runs.
#[derive(Clone)]
pub(crate) struct RunningNode {
    pub(crate) mesh: mesh::Handle,
    pub(crate) tables: raft_store::Handle,
    pub(crate) parts: Arc<Components>,
    pub(crate) control: Arc<Control>,
    pub(crate) tree: supervise::Tree,
    runtime: tokio::runtime::Handle,
}

impl Fleet {
    pub(crate) fn new(topology: Topology, setup: &NodeSetup) -> Self {
        let others = |node: &Node| {
            let others = topology.nodes.iter().filter(|other| other.name != node.name);
            others.map(|other| other.mesh.to_string()).collect()
        };
        let mut rng = StdRng::seed_from_u64(setup.seed.get() ^ 0x000c_10c5);
        let seat = |(number, node): (u64, &Node)| {
            Rc::new(NodeSlot {
                node: node.clone(),
                host: outside(node.ip()),
                running: RefCell::default(),
                disk: Disk::default(),
                clock: Cell::new(Clock::drawn(&mut rng)),
                others: others(node),
                number,
                incarnations: Cell::new(0),
                setup: setup.clone(),
            })
        };
        let seats = (1..).zip(&topology.nodes).map(seat).collect();
        Self { topology, seats }
    }

    /// The nodes that run.
    pub(crate) fn up(&self) -> impl Iterator<Item = (&NodeSlot, RunningNode)> {
        self.seats.iter().filter_map(|seat| seat.running.borrow().clone().map(|running| (&**seat, running)))
    }

    /// The node that leads the tables, as the nodes with the newest term have it.
    pub(crate) fn leader(&self) -> Option<String> {
        let leads = |(seat, running): (&NodeSlot, RunningNode)| {
            let leadership = running.tables.leadership().borrow().clone();
            leadership.me.then(|| (leadership.term, seat.node.name.clone()))
        };
        self.up().filter_map(leads).max().map(|(_, name)| name)
    }

    /// The place of a node.
    pub(crate) fn place(&self, name: &str) -> usize {
        self.seats.iter().position(|seat| seat.node.name == name).expect("a node of the topology")
    }
}

impl NodeSlot {
    /// The software of the host: starts the node on what its last life has left, and runs until it is killed.
    pub(crate) async fn live(self: Rc<Self>) -> turmoil::Result {
        let incarnation = self.incarnations.get() + 1;
        self.incarnations.set(incarnation);
        clocks::give(&tokio::runtime::Handle::current(), self.clock.get());
        self.setup.event_log.note(format_args!("{} starts, life {incarnation}", self.node.name));
        let seed = self.setup.seed.get().wrapping_mul(10_000).wrapping_add(self.number * 100 + incarnation);
        let (mut node, services) = self.start(self.options(seed)).await?;
        let (control, tree) = (Arc::clone(services.control()), node.tree().clone());
        let parts = Arc::clone(node.components());
        let mesh = parts.cluster.mesh().expect("it has one").clone();
        let running = RunningNode {
            mesh,
            tables: parts.tables.clone(),
            parts,
            control,
            tree,
            runtime: tokio::runtime::Handle::current(),
        };
        self.running.replace(Some(running.clone()));
        clients::start(&self.setup.ledger, &running, seed, self.setup.stale_reads);
        tokio::task::spawn_local(Rc::clone(&self.setup.submissions).run(running));
        let why = node.wait_for_failure().await;
        Err(format!("{} has given up: {why:?}", self.node.name).into())
    }

    /// Starts the same tree as the executable, with the history and the event log in memory.
    async fn start(&self, call_path: switch::NodeOptions) -> turmoil::Result<(switch::Node, Services)> {
        let (data_dir, storage) = (&call_path.data_dir, self.disk.storage());
        let traces = switch::trace::disk::DiskOptions {
            folder: data_dir.join("traces"),
            bytes: 0,
            kept_for: Duration::ZERO,
            percent: 0,
        };
        // No backup is taken, but nodes tell each other the path, so it must be the same in each run.
        let backup =
            backups::Config { directory: Some("/nonexistent/backups".into()), every_hours: 0, ..Default::default() };
        let options = ServiceOptions {
            machine: Arc::new(HostMonitor::new(data_dir)),
            history: cdr_store::Options {
                folder: data_dir.join("history"),
                memory: Some(storage.history),
                is_on: true,
            },
            events: events::Storage::Memory(storage.events),
            settings: control::NodeStorageSettings { sinks: vec![receivers::SINK.to_owned()], ..Default::default() },
            admission: None,
            recording: &recordings::Config { reserve_mb: 0, ..Default::default() },
            sinks: &[receivers::sink()],
            search_sink: None,
            backup: Some(&backup),
            traces,
        };
        let started = Services::start_node(supervise::Tree::default(), call_path, options, std::future::pending());
        started.await.map(|node| node.expect("it is never cancelled"))
    }

    fn options(&self, seed: u64) -> switch::NodeOptions {
        let mut mesh = mesh::Options::new(&self.node.name, &self.node.site, self.node.mesh);
        let reported = || self.node.join.iter().map(ToString::to_string).collect();
        mesh.join = if self.disk.is_new() { self.others.clone() } else { reported() };
        mesh.net = Arc::new(SimSockets);
        mesh.seed = seed;
        mesh.waits = self.setup.waits;
        let sip = transport::ListenerOptions {
            udp: self.node.udp.clone(),
            workers: 1,
            ..transport::ListenerOptions::default()
        };
        let media = relay::Options { still: true, ..relay::Options::new(vec![self.node.ip()], MEDIA_PORTS) };
        switch::NodeOptions {
            name: self.node.name.clone(),
            site: self.node.site.clone(),
            data_dir: self.setup.folder.join(&self.node.name),
            keys: raft_store::Keyring::default(),
            sip,
            media,
            clear_keys: true,
            destinations: Default::default(),
            // The simulation has no host names, so DNS is never queried.
            name_servers: vec![([127, 0, 0, 53], 53).into()],
            mesh: Some(mesh),
            ladder: switch::trace::RetentionOptions::default(),
            file_every: CDR_EXPORT_INTERVAL,
            hep: None,
            otlp: None,
            stir: switch::StirOptions::default(),
            environment: switch::Environment {
                net: Arc::new(SimSockets),
                storage: Some(self.disk.storage().node),
                seed: Some(seed),
            },
        }
    }

    /// Sets the machine's clock, whether or not the node is running.
    pub(crate) fn set_clock(&self, ahead_ms: i64) {
        self.clock.set(self.clock.get().set(ahead_ms));
        if let Some(running) = &*self.running.borrow() {
            clocks::give(&running.runtime, self.clock.get());
        }
    }

    /// The node is no more.
    pub(crate) fn clear(&self) {
        self.running.replace(None);
    }
}

impl RunningNode {
    /// Where its tasks run.
    pub(crate) fn runtime(&self) -> tokio::runtime::Handle {
        self.runtime.clone()
    }

    /// The shards for which it would act at this moment.
    pub(crate) fn acting(&self) -> impl Iterator<Item = u16> + use<> {
        let _entered = self.runtime.enter();
        self.mesh.acting(supervise::now().mono).into_iter()
    }

    /// A trunk's status on this node.
    pub(crate) fn standing(&self, trunk: &str) -> Option<TrunkStatus> {
        self.parts.trunks.list_statuses(&self.tables.view()).into_iter().find(|standing| &*standing.name == trunk)
    }

    /// Channels of a trunk that are held by calls which may have ended with their node.
    pub(crate) fn unsure(&self, trunk: &str) -> u32 {
        u32::try_from(self.parts.calls.count_unconfirmed_channels(trunk)).unwrap_or(u32::MAX)
    }

    /// A phone's contacts on this node: none or one, unless something is wrong.
    pub(crate) fn contacts_of(&self, phone: &str) -> Vec<String> {
        let _entered = self.runtime.enter();
        let user = |aor: &str| sip::uri::Uri::parse(aor).and_then(|uri| uri.user.map(str::to_owned));
        let known = self.parts.contacts.list_aors(None, 1000, supervise::now(), |_| true);
        let of = known.into_iter().filter(|address| user(&address.aor).as_deref() == Some(phone));
        of.flat_map(|address| address.bindings).map(|binding| binding.contact).collect()
    }

    /// Whether nothing of a call is left: no channel and no port.
    pub(crate) fn is_at_rest(&self, undecided: usize) -> bool {
        self.parts.relay.gauges().sessions == 0
            && self.parts.calls.stored_replica_count() <= undecided
            && self.parts.trunks.list_statuses(&self.tables.view()).iter().all(|standing| standing.used == 0)
    }

    /// Whether all its records are in files.
    pub(crate) fn has_written(&self) -> bool {
        self.parts.cdr.unexported_row_count() == 0 && self.parts.cdr.count_calls_with_orphaned_rows() == 0
    }

    /// Makes a relay session emit an event.
    pub(crate) fn emit_media_event(&self, session: relay::SessionId, event: relay::SessionEvent) {
        let _entered = self.runtime.enter();
        self.parts.relay.emit_null_event(session, event);
    }

    /// Drains the node or undrains it, as an operator does.
    pub(crate) fn drain(&self, draining: bool) {
        let (tables, node) = (self.tables.clone(), self.mesh.me());
        self.runtime.spawn(async move {
            while tables.change_cluster(ClusterChange::Drain { node, draining }).await.is_err() {
                tokio::time::sleep(Duration::from_millis(500)).await;
            }
        });
    }

    /// Ends all calls of the node, as an operator does.
    pub(crate) fn hang_up(&self) {
        let calls = Arc::clone(&self.parts.calls);
        self.runtime.spawn(async move {
            for call in calls.list_summaries(usize::MAX).await {
                calls.hang_up_call(call.id, "operator");
            }
        });
    }

    /// An account's total charges in the ledger, in millionths.
    pub(crate) fn charged(&self, account: &str) -> i64 {
        self.tables.books().book(account).map_or(0, |book| book.charged().0)
    }

    /// Whether it holds its lease at this moment.
    pub(crate) fn leased(&self) -> bool {
        let _entered = self.runtime.enter();
        self.mesh.holds_lease(supervise::now().mono)
    }
}
