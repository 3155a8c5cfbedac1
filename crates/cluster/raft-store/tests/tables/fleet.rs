//! Several nodes in one process, joined by a network in memory that can be cut and slowed.

use crate::fixture::{account, document};
use bytes::Bytes;
use parking_lot::Mutex;
use placement::{ClusterChange, ClusterChangeOutcome, Member, NodeId, PROTOCOL_VERSION};
use ractor::{Actor, ActorRef};
use raft_store::{
    ActorMessage, DataDirIdentity, DocumentApplyOptions, Handle, MessageClass, Options, ReplyFuture, Revision, RpcKind,
    Storage, TableStoreError, Tables, Transport, UnreachableError, member,
};
use schema::Tables as Rows;
use std::collections::{BTreeSet, HashMap, HashSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

/// The network.
#[derive(Clone, Default)]
pub(crate) struct Net(Arc<Wires>);

#[derive(Default)]
struct Wires {
    nodes: Mutex<HashMap<String, (NodeId, Handle)>>,
    /// Ways that are cut, from one node to another.
    cut: Mutex<HashSet<(NodeId, NodeId)>>,
    round_trip: Mutex<Duration>,
    /// How long a byte takes.
    byte: Mutex<Duration>,
    /// Answers to these calls of these nodes get lost, so many times.
    lost: Mutex<HashMap<(NodeId, RpcKind), u32>>,
    /// Bytes of entries that were sent.
    entries: AtomicUsize,
    /// Until then, messages with entries get no answer.
    entries_held_until: Mutex<Option<tokio::time::Instant>>,
    /// Bytes that were sent, by recipient and call.
    sent: Mutex<HashMap<(NodeId, RpcKind), usize>>,
    /// How much longer a byte takes to these nodes.
    slower: Mutex<HashMap<NodeId, Duration>>,
}

/// One node's end of it.
struct Plug {
    net: Net,
    me: Arc<Mutex<NodeId>>,
}

/// Bytes of a message at most, as between real nodes.
const MAX_MESSAGE_BYTES: usize = 4 << 20;

/// A longer message has entries.
const MAX_HEARTBEAT_BYTES: usize = 150;

impl Transport for Plug {
    /// Node 2 is of an older release.
    fn protocol(&self, to: NodeId) -> u32 {
        if to == 2 { 13 } else { PROTOCOL_VERSION }
    }

    fn call(
        &self,
        to: NodeId,
        address: &str,
        call: RpcKind,
        _: MessageClass,
        body: Bytes,
        timeout: Duration,
    ) -> ReplyFuture {
        let (net, me, address) = (self.net.clone(), *self.me.lock(), address.to_owned());
        Box::pin(async move {
            let away = || UnreachableError(format!("node {to} at {address} is away"));
            let half = *net.0.round_trip.lock() / 2;
            let found = net.0.nodes.lock().get(&address).cloned();
            let Some((there, handle)) = found else { return Err(away()) };
            if net.is_cut(me, there) || body.len() > MAX_MESSAGE_BYTES {
                // As a network does: nothing comes back.
                let wait = if call == RpcKind::Forward { timeout } else { timeout.min(Duration::from_millis(300)) };
                tokio::time::sleep(wait).await;
                return Err(away());
            }
            let held_until = *net.0.entries_held_until.lock();
            if let Some(until) = held_until
                && call == RpcKind::Append
                && body.len() > MAX_HEARTBEAT_BYTES
            {
                tokio::time::sleep_until(until).await;
            }
            *net.0.sent.lock().entry((there, call)).or_default() += body.len();
            tokio::time::sleep(half + net.travel(there, &body)).await;
            if call == RpcKind::Append {
                net.0.entries.fetch_add(body.len(), Ordering::Relaxed);
            }
            let answer = handle.serve(me, call, body).await.map_err(|error| UnreachableError(error.to_string()));
            tokio::time::sleep(half).await;
            let answer = answer.and_then(|bytes| if bytes.len() > MAX_MESSAGE_BYTES { Err(away()) } else { Ok(bytes) });
            if net.is_cut(there, me) || net.loses(me, call) { Err(away()) } else { answer }
        })
    }
}

impl Net {
    fn is_cut(&self, from: NodeId, to: NodeId) -> bool {
        self.0.cut.lock().contains(&(from, to))
    }

    fn loses(&self, from: NodeId, call: RpcKind) -> bool {
        let mut lost = self.0.lost.lock();
        let Some(left) = lost.get_mut(&(from, call)).filter(|left| **left > 0) else { return false };
        *left -= 1;
        true
    }

    /// The next answers to these calls of this node get lost.
    pub(crate) fn lose_answers(&self, from: NodeId, call: RpcKind, times: u32) {
        self.0.lost.lock().insert((from, call), times);
    }

    /// Bytes of entries that were sent so far.
    pub(crate) fn entries(&self) -> usize {
        self.0.entries.load(Ordering::Relaxed)
    }

    pub(crate) fn slow(&self, round_trip: Duration) {
        *self.0.round_trip.lock() = round_trip;
    }

    /// From now on messages take their time by their length.
    pub(crate) fn thin(&self, byte: Duration) {
        *self.0.byte.lock() = byte;
    }

    /// Delays all entries, but no heartbeats, for this time.
    pub(crate) fn hold_entries(&self, time: Duration) {
        *self.0.entries_held_until.lock() = Some(tokio::time::Instant::now() + time);
    }

    /// Makes each byte to this node take that much longer.
    pub(crate) fn slow_down_towards(&self, node: NodeId, byte: Duration) {
        self.0.slower.lock().insert(node, byte);
    }

    /// The bytes of such calls that were sent to a node so far.
    pub(crate) fn sent_to(&self, node: NodeId, call: RpcKind) -> usize {
        self.0.sent.lock().get(&(node, call)).copied().unwrap_or(0)
    }

    fn travel(&self, to: NodeId, body: &Bytes) -> Duration {
        let extra = self.0.slower.lock().get(&to).copied().unwrap_or_default();
        (*self.0.byte.lock() + extra) * u32::try_from(body.len()).expect("a message")
    }

    /// Cuts the nodes off from all others.
    pub(crate) fn part(&self, some: &[NodeId], others: &[NodeId]) {
        let mut cut = self.0.cut.lock();
        for (a, b) in some.iter().flat_map(|a| others.iter().map(move |b| (*a, *b))) {
            cut.extend([(a, b), (b, a)]);
        }
    }

    pub(crate) fn heal(&self) {
        self.0.cut.lock().clear();
    }
}

/// One node.
pub(crate) struct Node {
    pub(crate) handle: Handle,
    pub(crate) id: NodeId,
    actor: ActorRef<ActorMessage>,
    task: tokio::task::JoinHandle<()>,
}

/// A directory that is removed while nodes may still write to it, because they run until the test has ended.
pub(crate) struct ScratchDir(PathBuf);

impl ScratchDir {
    pub(crate) fn new() -> Self {
        Self(tempfile::tempdir().unwrap().keep())
    }

    pub(crate) fn path(&self) -> &Path {
        &self.0
    }
}

impl Drop for ScratchDir {
    fn drop(&mut self) {
        for _ in 0..1000 {
            let removed = std::fs::remove_dir_all(&self.0);
            if removed.is_ok() || !self.0.exists() {
                return;
            }
            std::thread::sleep(Duration::from_millis(1));
        }
    }
}

/// A cluster: node `n` stands at place `n - 1`.
pub(crate) struct Fleet {
    pub(crate) net: Net,
    pub(crate) nodes: Vec<Option<Node>>,
    base: PathBuf,
    /// Removed with the fleet.
    _temporary: Option<ScratchDir>,
    disk: bool,
    /// The protocol version that its nodes report.
    protocol: u32,
}

fn address(number: usize) -> String {
    format!("node-{number}:1")
}

impl Fleet {
    /// So many voters.
    pub(crate) async fn new(voters: usize, disk: bool) -> Self {
        let temporary = ScratchDir::new();
        let base = temporary.0.clone();
        Self { _temporary: Some(temporary), disk, ..Self::empty(base) }.grow(voters).await
    }

    /// The same, of a release that speaks this.
    pub(crate) async fn speaking(protocol: u32, voters: usize) -> Self {
        let temporary = ScratchDir::new();
        let base = temporary.0.clone();
        Self { _temporary: Some(temporary), disk: false, protocol, ..Self::empty(base) }.grow(voters).await
    }

    /// Nodes in folders under `base`: founded there, or going on from an earlier run.
    pub(crate) async fn at(base: &Path, voters: usize) -> Self {
        let mut fleet = Self::empty(base.to_path_buf());
        if !fleet.folder(voters).exists() {
            return fleet.grow(voters).await;
        }
        for number in 1..=voters {
            fleet.nodes.push(None);
            fleet.start(number as NodeId).await;
        }
        fleet
    }

    fn empty(base: PathBuf) -> Self {
        Self { net: Net::default(), nodes: Vec::new(), base, _temporary: None, disk: true, protocol: PROTOCOL_VERSION }
    }

    async fn grow(self, voters: usize) -> Self {
        let mut fleet = self;
        fleet.add().await;
        for _ in 1..voters {
            fleet.add().await;
        }
        fleet.vote(&(1..=voters as NodeId).collect::<Vec<_>>()).await;
        fleet
    }

    pub(crate) async fn vote(&self, voters: &[NodeId]) {
        let voters: BTreeSet<NodeId> = voters.iter().copied().collect();
        self.any().handle.set_voters(voters.clone()).await.unwrap();
        until("all voters are known", || self.up().all(|node| node.handle.voters() == voters)).await;
    }

    /// One node more: it founds the cluster, or joins as a learner.
    pub(crate) async fn add(&mut self) -> NodeId {
        let number = self.nodes.len() + 1;
        let me = Member { protocol: self.protocol, ..member(&format!("n{number}"), "a", &address(number)) };
        if number == 1 {
            let node = self.spawn(1).await;
            node.handle.found(me).await.unwrap();
            self.nodes.push(Some(node));
            return 1;
        }
        let ClusterChangeOutcome::Done { node: id, .. } =
            self.any().handle.change_cluster(ClusterChange::Join(me)).await.unwrap()
        else {
            panic!("it may join")
        };
        let node = self.spawn(number).await;
        let cluster = self.any().handle.cluster().id.clone();
        node.handle.join_as(DataDirIdentity { cluster, node: id, name: format!("n{number}") }).await.unwrap();
        self.any().handle.add_learner(id, address(number)).await.unwrap();
        self.nodes.push(Some(node));
        id
    }

    async fn spawn(&self, number: usize) -> Node {
        let id = number as NodeId;
        let storage = if self.disk { Storage::Disk(self.folder(number)) } else { Storage::Memory };
        let options = Options { queue: 4096, ..Options::meshed(storage) };
        let plug = Plug { net: self.net.clone(), me: Arc::new(Mutex::new(id)) };
        let (service, handle) = Tables::open(&options, Arc::new(plug)).unwrap();
        let (actor, task) = Actor::spawn(None, service, ()).await.unwrap();
        self.net.0.nodes.lock().insert(address(number), (id, handle.clone()));
        Node { handle, id, actor, task }
    }

    /// A node is reached at this address as well.
    pub(crate) fn is_at(&self, number: NodeId, address: &str) {
        let handle = self.node(number).handle.clone();
        self.net.0.nodes.lock().insert(address.to_owned(), (number, handle));
    }

    pub(crate) fn folder(&self, number: usize) -> PathBuf {
        self.base.join(format!("tables{number}"))
    }

    pub(crate) fn node(&self, number: NodeId) -> &Node {
        self.nodes[number as usize - 1].as_ref().expect("it is up")
    }

    pub(crate) fn up(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().flatten()
    }

    fn any(&self) -> &Node {
        self.up().next().expect("one is up")
    }

    /// The node that leads, once one does.
    pub(crate) async fn leader(&self) -> &Node {
        let deadline = Instant::now() + Duration::from_secs(20);
        loop {
            for node in self.up() {
                if node.handle.leads().await {
                    return node;
                }
            }
            assert!(Instant::now() < deadline, "nobody leads");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    /// Any node other than the leader.
    pub(crate) async fn follower(&self) -> &Node {
        let leader = self.leader().await.id;
        self.up().find(|node| node.id != leader).expect("there are others")
    }

    /// Stops a node as planned.
    pub(crate) async fn stop(&mut self, number: NodeId) {
        let node = self.nodes[number as usize - 1].take().expect("it is up");
        let Node { handle, actor, task, .. } = node;
        actor.stop(None);
        task.await.unwrap();
        self.net.0.nodes.lock().remove(&address(number as usize));
        drop(handle);
    }

    /// Starts a stopped node on its directory.
    pub(crate) async fn start(&mut self, number: NodeId) {
        let node = self.spawn(number as usize).await;
        self.nodes[number as usize - 1] = Some(node);
    }

    /// Waits until all nodes that are up show what the first shows after a look at the leader.
    pub(crate) async fn agree(&self) -> Rows {
        for node in self.up() {
            node.handle.read_index().await.unwrap();
        }
        let all: Vec<_> = self.up().map(|node| (node.handle.view().tables().clone(), node.handle.history())).collect();
        let revision = self.any().handle.revision();
        until("all are at one revision", || self.up().all(|node| node.handle.revision() >= revision)).await;
        for (node, (rows, history)) in self.up().zip(&all) {
            assert_eq!(rows, &all[0].0, "node {}", node.id);
            assert_eq!(history, &all[0].1, "node {}", node.id);
        }
        all[0].0.clone()
    }
}

impl Node {
    pub(crate) async fn add(&self, name: &str) -> Result<Revision, TableStoreError> {
        Ok(self.handle.apply(document(&account(name)), DocumentApplyOptions::default()).await?.revision)
    }

    pub(crate) fn has(&self, name: &str) -> bool {
        self.handle.load().account(name).is_some()
    }
}

/// Waits for something that must come, but not for ever.
pub(crate) async fn until(what: &str, mut come: impl FnMut() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(20);
    while !come() {
        assert!(Instant::now() < deadline, "in vain: {what}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// The total size of a directory's files.
pub(crate) fn size_of(dir: &Path) -> u64 {
    let Ok(entries) = std::fs::read_dir(dir) else { return 0 };
    entries
        .flatten()
        .map(|entry| match entry.metadata() {
            Ok(meta) if meta.is_dir() => size_of(&entry.path()),
            Ok(meta) => meta.len(),
            Err(_) => 0,
        })
        .sum()
}
