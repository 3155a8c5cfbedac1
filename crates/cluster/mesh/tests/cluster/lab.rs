//! Nodes of a cluster under test.

use crate::network::{SimulatedNetwork, Socket};
use bytes::Bytes;
use mesh::{
    Clock, Error, Handle, Mesh, MessageKind, NodeMessage, NodeMessageHandler, Options, ReplySender, RpcReplySender,
};
use placement::NodeId;
use proto::GrpcMethod;
use ractor::{Actor, ActorRef};
use raft_store::Storage;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use supervise::{ChildSpec, RestartStrategy, StatusRequest, Supervisor, SupervisorSpec};

/// The timeout for any step, in virtual time.
pub(crate) const STEP_TIMEOUT: Duration = Duration::from_secs(60);

/// State shared by the nodes.
#[derive(Default)]
pub(crate) struct Lab {
    pub(crate) wire: SimulatedNetwork,
}

/// A node that runs.
pub(crate) struct Node {
    pub(crate) handle: Handle,
    pub(crate) tables: raft_store::Handle,
    pub(crate) inbox: Arc<Inbox>,
    pub(crate) socket: Socket,
    pub(crate) clock: Clock,
    pub(crate) address: String,
    root: ActorRef<StatusRequest>,
}

/// Stores one-way messages, answers a request with its body reversed, and rejects an empty one. Checkpoint requests and
/// reads of recordings are left unanswered.
#[derive(Default)]
pub(crate) struct Inbox {
    pub(crate) received: Mutex<Vec<(NodeId, NodeMessage)>>,
    pub(crate) kept: Mutex<Vec<ReplySender>>,
    pub(crate) stalled: Mutex<Vec<RpcReplySender>>,
}

impl NodeMessageHandler for Inbox {
    fn receive(&self, from: NodeId, message: NodeMessage, reply: Option<ReplySender>) {
        match reply {
            None => self.received.lock().expect("whole").push((from, message)),
            Some(reply) if message.kind == MessageKind::Checkpoint => self.kept.lock().expect("whole").push(reply),
            Some(_) if message.body.is_empty() => {}
            Some(reply) => reply.send(message.body.iter().rev().copied().collect()),
        }
    }

    fn call(&self, method: GrpcMethod, request: Bytes, reply: RpcReplySender) {
        if method == GrpcMethod::ReadRecording {
            return self.stalled.lock().expect("whole").push(reply);
        }
        let _ = reply.send(if request.is_empty() {
            Err("empty".into())
        } else {
            Ok(request.iter().rev().copied().collect())
        });
    }
}

impl Lab {
    /// The options of the `number`-th node: named after its site, on its own address.
    pub(crate) fn options(&self, site: &str, number: u16) -> Options {
        let address = format!("127.0.0.{number}:7060").parse().expect("an address");
        let mut options = Options::new(&format!("{site}-{number}"), site, address);
        options.seed = u64::from(number);
        options
    }

    /// Starts a node; it enters in its own time.
    pub(crate) async fn start(&self, options: Options, storage: Storage) -> Node {
        let socket = self.wire.socket();
        self.start_on(Options { net: Arc::new(socket.clone()), ..options }, storage, socket).await
    }

    pub(crate) async fn start_on(&self, options: Options, storage: Storage, socket: Socket) -> Node {
        let (clock, address, seed) = (Arc::clone(&options.clock), options.mesh.clone(), options.seed);
        let mesh = Mesh::new(options).expect("good options");
        let mut stored = raft_store::Options::meshed(storage);
        stored.seed = Some(seed);
        let tables = raft_store::Handle::open(stored, mesh.transport()).await.expect("opens");
        let inbox = Arc::new(Inbox::default());
        let service = mesh.service(tables.clone(), inbox.clone());
        let handle = service.handle();
        let keeper = tables.clone();
        let children = vec![
            ChildSpec::new("tables", move |up| {
                let keeper = keeper.clone();
                async move { keeper.spawn(up).await }
            }),
            ChildSpec::new("mesh", move |up| {
                let service = service.clone();
                async move { service.spawn(up).await }
            }),
        ];
        let plan = SupervisorSpec { name: "node", strategy: RestartStrategy::RestForOne, children };
        let (root, _) = Actor::spawn(None, Supervisor, plan).await.expect("starts");
        Node { handle, tables, inbox, socket, clock, address, root }
    }

    /// Founds a cluster with a node in each of these sites, in this order.
    pub(crate) async fn cluster(&self, sites: &[&str]) -> Vec<Node> {
        let mut nodes: Vec<Node> = Vec::new();
        for (site, number) in sites.iter().zip(1..) {
            let mut options = self.options(site, number);
            options.join = nodes.iter().map(|node| node.address.clone()).collect();
            let node = self.start(options, Storage::Memory).await;
            node.entered().await.expect("it enters");
            nodes.push(node);
        }
        for node in &nodes {
            node.sees("everybody", |node| {
                let is_direct = |peer: &&mesh::Peer| peer.linked && peer.is_up() && peer.via.is_none();
                node.handle.peers().iter().filter(is_direct).count() == sites.len() - 1
            })
            .await;
            node.sees("its lease", Node::leased).await;
        }
        nodes
    }
}

impl Node {
    pub(crate) async fn entered(&self) -> Result<(), Error> {
        tokio::time::timeout(STEP_TIMEOUT, self.handle.entered()).await.expect("it enters or is refused in time")
    }

    /// Waits until it is so.
    pub(crate) async fn sees(&self, what: &str, is_so: impl Fn(&Self) -> bool) {
        let watched = async {
            // Not every figure is announced, so that it is looked at in short steps of virtual time as well.
            while !is_so(self) {
                let mut changes = self.handle.watch();
                changes.mark_unchanged();
                let _ = tokio::time::timeout(Duration::from_millis(20), changes.changed()).await;
            }
        };
        let in_time = tokio::time::timeout(STEP_TIMEOUT, watched).await;
        let raft = self.tables.leadership().borrow().clone();
        let (me, voters, peers) = (self.handle.me(), self.tables.voters(), self.handle.peers());
        assert!(in_time.is_ok(), "node {me} does not see {what}: {raft:?}, voters {voters:?}, {peers:?}");
    }

    pub(crate) fn leased(&self) -> bool {
        self.handle.holds_lease((self.clock)())
    }

    pub(crate) fn acting(&self) -> usize {
        let now = (self.clock)();
        (0..placement::SHARD_COUNT).filter(|shard| self.handle.acts_for(*shard, now)).count()
    }

    pub(crate) fn owned(&self, by: NodeId) -> usize {
        self.handle.cluster().shards().iter().filter(|shard| shard.owner == Some(by)).count()
    }

    pub(crate) fn leads(&self) -> bool {
        self.tables.leadership().borrow().me
    }

    pub(crate) async fn stop(self) {
        self.root.stop_and_wait(None, Some(STEP_TIMEOUT)).await.expect("it stops");
    }
}

pub(crate) fn message(kind: MessageKind, body: &'static str) -> NodeMessage {
    NodeMessage { kind, body: Bytes::from_static(body.as_bytes()) }
}

pub(crate) fn folder(dir: &tempfile::TempDir, name: &str) -> Storage {
    Storage::Disk(PathBuf::from(dir.path()).join(name))
}
