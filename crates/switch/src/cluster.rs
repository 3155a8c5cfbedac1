//! This node among the others: which shards it acts for, whose a call is, and the way to whoever that is.
//!
//! A node without a mesh is a cluster of one and goes the same ways. Nothing is decided here that `routing` or `mesh`
//! decides; nobody waits here but who asks another node.

mod absence;
pub(crate) mod body;
pub(crate) mod carried;
pub(crate) mod deliveries;
mod follower;
mod minting;
mod parcel_receiver;
pub(crate) mod reach;
mod sip_probe;
mod solitude;

pub(crate) use carried::Carried;
pub(crate) use follower::spawn as spawn_follower;
pub(crate) use parcel_receiver::ParcelReceiver;
pub use parcel_receiver::QueryHandler;
pub(crate) use sip_probe::Probe as SipProbe;

use arc_swap::ArcSwap;
use bytes::Bytes;
use call::CallId;
use clock::Instant;
use mesh::liveness::State;
use mesh::{Kind, Parcel};
use minting::Minting;
use parking_lot::Mutex;
use placement::{Cluster as Replicated, Liveness, Member, NodeId, SHARDS};
use rand::Rng;
use rustc_hash::FxHasher;
use sip::Flow;
use solitude::Solitude;
use std::hash::Hasher;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

/// The cluster as this node's actors see it.
pub struct Cluster {
    tables: tables::Handle,
    mesh: Option<mesh::Handle>,
    /// Where new calls may be named.
    minting: ArcSwap<Minting>,
    /// The same as it was when there was a shard last, also in an earlier life: a name of then is this node's for ever.
    minted: ArcSwap<Minting>,
    /// When this was made.
    began: Instant,
    epochs: absence::Epochs,
    /// Whose shards were looked at last, and in which version of the cluster.
    refreshed: Mutex<Option<(NodeId, u64)>>,
    /// It has acted for a shard since.
    settled: AtomicBool,
    /// Until then no lease counts, in microseconds.
    doubtful_until: AtomicU64,
    solitude: Solitude,
    pub(crate) reach: reach::Reach,
}

/// What this node may go by.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Lease {
    /// It acts for its shards.
    Held,
    /// Not just now: whoever can wait does.
    Lost,
    /// Not for long: it goes on alone.
    Alone,
}

/// Longer than any lease runs.
const DOUBT: Duration = Duration::from_secs(1);

/// A node that cannot get a lease counts as settled after this: it goes on from its last tables.
pub(crate) const SETTLE: Duration = Duration::from_secs(10);

/// Where somebody who is placed by a shard is looked for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Whose {
    /// This node acts for it, or is left alone and serves whoever comes.
    Ours,
    /// Another node owns it.
    Of(NodeId),
    /// This node owns it but may not act just now, or nobody owns it.
    Nobody,
}

impl Cluster {
    /// Of a node with these tables; without a mesh it is alone.
    pub(crate) fn new(tables: tables::Handle, mesh: Option<mesh::Handle>) -> Self {
        let (replicated, began) = (tables.cluster(), supervise::now().mono);
        let returned = replicated.members().len() > 1;
        let cluster = Self {
            tables,
            mesh,
            epochs: absence::Epochs::new(&replicated, returned, began),
            minting: ArcSwap::default(),
            minted: ArcSwap::default(),
            refreshed: Mutex::default(),
            began,
            settled: AtomicBool::new(false),
            doubtful_until: AtomicU64::new(0),
            solitude: Solitude::default(),
            reach: reach::Reach::default(),
        };
        cluster.refresh();
        cluster
    }

    /// The mesh, unless this node is alone.
    #[must_use]
    pub const fn mesh(&self) -> Option<&mesh::Handle> {
        self.mesh.as_ref()
    }

    /// The members and shards.
    #[must_use]
    pub fn replicated(&self) -> Arc<Replicated> {
        self.tables.cluster()
    }

    /// This node's number; 0 before it has one.
    #[must_use]
    pub fn me(&self) -> NodeId {
        self.mesh.as_ref().map_or(1, mesh::Handle::me)
    }

    /// This node's life; 0 before it has begun.
    #[must_use]
    pub fn incarnation(&self) -> u64 {
        self.mesh.as_ref().map_or(1, mesh::Handle::incarnation)
    }

    /// A name for a new call that nobody can guess, in a shard of this node, or one that it had; nothing if it never had any.
    pub(crate) fn mint(&self, random: &mut impl Rng) -> Option<CallId> {
        let now = supervise::now().mono;
        let picked = self.minting.load().pick(random, now);
        let (shard, epoch) = picked.or_else(|| self.minted.load().pick(random, now))?;
        Some(CallId { shard, epoch, call: random.random() })
    }

    /// Whether new calls are this node's to name: it has shards, or had some, and nobody else is heard who could take the calls.
    #[must_use]
    pub fn names_calls(&self) -> bool {
        !self.minting.load().shards().is_empty() || (!self.minted.load().shards().is_empty() && !self.has_others())
    }

    /// Looks anew at which shards are this node's. A node that has lost sight of the others goes on in those that it had:
    /// what it names is its own in any case.
    pub(crate) fn refresh(&self) {
        let (now, me) = (supervise::now().mono, self.me());
        let mut refreshed = self.refreshed.lock();
        // Read under the lock: whoever had an older version and was overtaken would put it back, and nobody would look again.
        let replicated = self.replicated();
        if *refreshed != Some((me, replicated.version)) {
            self.follow_shards(me, &replicated, now);
            *refreshed = Some((me, replicated.version));
        }
        drop(refreshed);
        self.solitude.look(now, self.holds_lease(now));
    }

    fn follow_shards(&self, me: NodeId, replicated: &Replicated, now: Instant) {
        let carries =
            replicated.member(me).is_none_or(|member| !member.witness && member.liveness != Liveness::Draining);
        let own = |number: u16| {
            let shard = replicated.shard(number);
            (carries && shard.owner == Some(me)).then_some((shard.backup, (number, shard.epoch)))
        };
        let minting = Arc::new(Minting::new((0..SHARDS).filter_map(own).collect()));
        if !minting.shards().is_empty() {
            self.minted.store(Arc::clone(&minting));
        } else if self.minted.load().shards().is_empty() {
            let had = |number: u16| {
                let (epoch, _) = replicated.shard(number).past.iter().rfind(|(_, owner)| *owner == me)?;
                Some((None, (number, *epoch)))
            };
            self.minted.store(Arc::new(Minting::new((0..SHARDS).filter_map(had).collect())));
        }
        self.minting.store(minting);
        self.epochs.follow(replicated, now);
    }

    /// Whether this node has taken its place: it has acted for a shard since its start, or has waited for that in vain. Before
    /// that it would send phones away.
    #[must_use]
    pub fn is_settled(&self) -> bool {
        if !self.settled.load(Ordering::Relaxed) {
            let (now, minting) = (supervise::now().mono, self.minting.load());
            let acts = minting.shards().iter().any(|(shard, _)| self.acts_for(*shard, now));
            let settled = acts || (now.since(self.began) > SETTLE && self.names_calls());
            self.settled.store(settled, Ordering::Relaxed);
        }
        self.settled.load(Ordering::Relaxed) || self.rests()
    }

    /// Whether this node has not taken its place yet, and will in a moment.
    pub(crate) fn is_starting(&self) -> bool {
        !self.is_settled() && supervise::now().mono.since(self.began) <= SETTLE
    }

    /// Whether it was drained before it was started, and has no place to wait for. What its last life has left is closed and charged all the same.
    fn rests(&self) -> bool {
        let is_drained = |member: &Member| member.liveness == Liveness::Draining;
        self.replicated().member(self.me()).is_some_and(is_drained) && supervise::now().mono.since(self.began) > SETTLE
    }

    /// Who is asked next for a call that is not in this node's directory: each node that may have it, in turn, and its shard's
    /// owner at the end, who answers for its absence. Nobody if that is this node, or if it is not heard.
    pub(crate) fn next_holder(&self, id: CallId, tried: &[NodeId]) -> Option<NodeId> {
        let (me, replicated) = (self.me(), self.replicated());
        let shard = replicated.shard(id.shard);
        let other = |node: &NodeId| *node != me && self.is_up(*node);
        let is_untried = |node: &NodeId| other(node) && !tried.contains(node);
        // The last hop is kept for the owner.
        let host = || self.reach.hosts().into_iter().find(is_untried).filter(|_| tried.len() + 1 < Carried::MAX_TRIED);
        shard.owners_since(id.epoch).find(is_untried).or_else(host).or_else(|| shard.owner.filter(other))
    }

    /// Whether a call that is in nobody's directory in reach may be somewhere all the same: its shard is acted for by a node that
    /// is not heard, or by this one so recently that it may still be handed over.
    pub(crate) fn may_be_somewhere(&self, id: CallId) -> bool {
        let now = supervise::now().mono;
        self.mesh.is_some() && !(self.acts_for(id.shard, now) && self.epochs.is_complete(id.shard, id.epoch, now))
    }

    /// Who acts for a shard.
    pub(crate) fn whose(&self, shard: u16, now: Instant) -> Whose {
        if self.acts_for(shard, now) {
            return Whose::Ours;
        }
        let is_alone = self.is_alone();
        match self.replicated().shard(shard).owner {
            Some(node) if node != self.me() && (!is_alone || self.is_up(node)) => Whose::Of(node),
            Some(_) | None if is_alone => Whose::Ours,
            Some(_) | None => Whose::Nobody,
        }
    }

    /// What this node may go by now.
    pub(crate) fn lease(&self, now: Instant) -> Lease {
        match self.holds_lease(now) {
            true => Lease::Held,
            false if self.is_alone() => Lease::Alone,
            false => Lease::Lost,
        }
    }

    /// Whether this node has lost the others, and goes on without them.
    #[must_use]
    pub fn is_alone(&self) -> bool {
        // Whoever takes its tables anew has nothing to go on by.
        self.solitude.is_long() && self.mesh.as_ref().is_none_or(mesh::Handle::is_whole)
    }

    /// Nodes that have a part in the limits of trunks, the dead among them.
    pub(crate) fn parts(&self) -> u32 {
        let carriers = self.replicated().members().values().filter(|member| !member.witness).count();
        u32::try_from(carriers).unwrap_or(u32::MAX).max(1)
    }

    /// Whether this node acts for a shard now.
    #[must_use]
    pub fn acts_for(&self, shard: u16, now: Instant) -> bool {
        self.mesh.as_ref().is_none_or(|mesh| mesh.acts_for(shard, now) && !self.is_doubtful(now))
    }

    /// A number for the shards that this node acts for now: the same for the same shards. They change with its lease, with
    /// their owners, and when the wait for a former owner is over.
    pub(crate) fn acting(&self, now: Instant) -> u64 {
        let mut sum = FxHasher::default();
        (0..SHARDS).filter(|shard| self.acts_for(*shard, now)).for_each(|shard| sum.write_u16(shard));
        sum.finish()
    }

    /// Tells the shards that this node owns from others, as the tables are now.
    pub fn owned(&self) -> impl Fn(u16) -> bool + use<> {
        let (me, replicated) = (self.me(), self.replicated());
        move |shard| replicated.shard(shard).owner == Some(me)
    }

    /// Whether any shard is a node's still.
    #[must_use]
    pub fn owns_any(&self, node: NodeId) -> bool {
        self.replicated().shards().iter().any(|shard| shard.owner == Some(node))
    }

    /// Whether a node is heard.
    #[must_use]
    pub fn is_up(&self, node: NodeId) -> bool {
        self.mesh.as_ref().map_or(node == 1, |mesh| mesh.is_up(node))
    }

    /// Whether another node is there that carries calls.
    pub(crate) fn has_others(&self) -> bool {
        let (me, replicated) = (self.me(), self.replicated());
        replicated.members().values().any(|member| member.id != me && member.carries() && self.is_up(member.id))
    }

    /// The nodes that can be given a call now, possibly including this one.
    pub(crate) fn in_service(&self) -> Vec<NodeId> {
        let (replicated, peers) = (self.replicated(), self.mesh.as_ref().map(mesh::Handle::peers).unwrap_or_default());
        let reached = peers.iter().filter(|peer| peer.is_up() && peer.linked).map(|peer| peer.id).chain([self.me()]);
        reached.filter(|node| replicated.member(*node).is_some_and(Member::carries)).collect()
    }

    /// Whether this node is out of service because it hears none of its partners, or has only just heard them again.
    #[must_use]
    pub fn has_lost_uplink(&self) -> bool {
        self.reach.says(self.me(), |report| report.is_lost)
    }

    /// Whether this node is about to get its place, or to reach those who take its calls while it drains: until then it would send
    /// everybody away.
    pub(crate) fn is_entering(&self) -> bool {
        let is_due =
            |member: &Member| !member.witness && (member.liveness != Liveness::Draining || !self.reaches_others());
        self.replicated().member(self.me()).is_some_and(is_due) && !self.is_settled()
    }

    /// Whether another node that carries calls can be given one.
    fn reaches_others(&self) -> bool {
        let (replicated, peers) = (self.replicated(), self.mesh.as_ref().map(mesh::Handle::peers).unwrap_or_default());
        let carries = |node: NodeId| replicated.member(node).is_some_and(Member::carries);
        peers.iter().any(|peer| peer.is_up() && peer.linked && carries(peer.id))
    }

    /// Whether a node is held to be dead: one that was not heard yet, or not for a moment, is not.
    #[must_use]
    pub fn is_dead(&self, node: NodeId) -> bool {
        let Some(mesh) = &self.mesh else { return node != 1 };
        mesh.peers().iter().any(|peer| peer.id == node && peer.state == State::Dead)
    }

    /// Sends a parcel; `false` if it could not even be queued. Never waits.
    pub(crate) fn tell(&self, to: NodeId, kind: Kind, body: Bytes) -> bool {
        self.mesh.as_ref().is_some_and(|mesh| mesh.tell(to, Parcel { kind, body }).is_ok())
    }

    /// Asks another node what is alive there; its [`QueryHandler`] answers. Both are at most [`mesh::LARGEST`] bytes.
    ///
    /// # Errors
    /// Why there is no answer. [`mesh::Error::TimedOut`] does not say that the question was not taken.
    pub async fn question(&self, to: NodeId, body: Bytes, patience: Duration) -> Result<Bytes, mesh::Error> {
        let mesh = self.mesh.as_ref().ok_or(mesh::Error::Unreachable(to))?;
        mesh.ask(to, Parcel { kind: Kind::Query, body }, patience).await
    }

    /// Asks another node.
    pub(crate) async fn ask(&self, to: NodeId, kind: Kind, body: Bytes, patience: Duration) -> Option<Bytes> {
        self.mesh.as_ref()?.ask(to, Parcel { kind, body }, patience).await.ok()
    }

    /// Passes a SIP message on to a node that may have its call; `false` if it cannot be sent, or has gone round for too long.
    pub(crate) fn carry(&self, to: NodeId, bytes: &[u8], flow: Flow, tried: &[NodeId]) -> bool {
        let edge = if flow.edge == 0 { self.me() } else { flow.edge };
        let tried: Vec<NodeId> = tried.iter().copied().chain([self.me()]).collect();
        let again = tried.len() <= Carried::MAX_TRIED;
        let carried = Carried { bytes: Bytes::copy_from_slice(bytes), flow: Flow { edge, ..flow }, tried };
        again && self.tell(to, Kind::Sip, carried.encode())
    }

    /// Whether a flow leaves by a socket of another node.
    #[must_use]
    pub(crate) fn is_elsewhere(&self, flow: &Flow) -> bool {
        flow.edge != 0 && flow.edge != self.me()
    }

    /// Has another node send a message by its socket; `false` if it cannot be told, or has no uplink.
    pub(crate) fn send_through(&self, bytes: Bytes, flow: Flow) -> bool {
        !self.reach.is_deaf(flow.edge)
            && self.tell(flow.edge, Kind::SipReply, Carried { bytes, flow, tried: Vec::new() }.encode())
    }

    /// What is left of this node's lease; nothing is said of a node that is alone and needs none.
    #[must_use]
    pub fn lease_remaining(&self, now: Instant) -> Option<Duration> {
        self.mesh.as_ref().map(|mesh| mesh.lease_remaining(now))
    }

    /// Whether this node may act as an owner at all.
    #[must_use]
    pub fn holds_lease(&self, now: Instant) -> bool {
        self.mesh.as_ref().is_none_or(|mesh| mesh.holds_lease(now) && !self.is_doubtful(now))
    }

    /// This machine may have been away, with its clock: a lease that was given before may have run out for everybody else.
    pub(crate) fn doubt_lease(&self, now: Instant) {
        self.doubtful_until.store((now + DOUBT).as_micros(), Ordering::Release);
    }

    fn is_doubtful(&self, now: Instant) -> bool {
        now.as_micros() < self.doubtful_until.load(Ordering::Acquire)
    }
}
