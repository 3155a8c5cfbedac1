//! What everybody else holds of the mesh.

use crate::core::{Core, Phase};
use crate::link::{Envelope, Link};
use crate::parcel::LARGEST;
use crate::proto::Forwarding;
use crate::queue::{self, PARCELS};
use crate::routes::Route;
use crate::status::Peer;
use crate::{Error, Parcel, Reply};
use bytes::Bytes;
use clock::Instant;
use placement::{Cluster, NodeId};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// Knows the other nodes and sends to them. Cheap to clone.
#[derive(Clone)]
pub struct Handle {
    core: Arc<Core>,
}

impl Handle {
    pub(crate) const fn new(core: Arc<Core>) -> Self {
        Self { core }
    }

    pub(crate) const fn core(&self) -> &Arc<Core> {
        &self.core
    }

    /// Waits until this node takes part: it has founded, joined, or begun a new life.
    ///
    /// # Errors
    /// [`Error::NotTaken`]: it never will. [`Error::Stopped`].
    pub async fn entered(&self) -> Result<(), Error> {
        let mut phase = self.core.phase.subscribe();
        let phase = phase.wait_for(|phase| !matches!(phase, Phase::Entering)).await.map_err(|_| Error::Stopped)?;
        match &*phase {
            Phase::Out(error) => Err(error.clone()),
            Phase::In | Phase::Entering => Ok(()),
        }
    }

    /// Waits until the cluster refuses this node for good, after which it can do nothing but end.
    pub async fn expelled(&self) -> Error {
        let mut phase = self.core.phase.subscribe();
        let phase = phase.wait_for(|phase| matches!(phase, Phase::Out(_))).await;
        match phase.as_deref() {
            Ok(Phase::Out(error)) => error.clone(),
            Ok(Phase::In | Phase::Entering) | Err(_) => Error::Stopped,
        }
    }

    /// Why the cluster has refused this node for good, if it has.
    #[must_use]
    pub fn refusal(&self) -> Option<Error> {
        match &*self.core.phase.borrow() {
            Phase::Out(error) => Some(error.clone()),
            Phase::In | Phase::Entering => None,
        }
    }

    /// This node's number; 0 before it is known.
    #[must_use]
    pub fn me(&self) -> NodeId {
        self.core.connections.node()
    }

    /// Which life of this node this is; 0 before it has begun.
    #[must_use]
    pub fn incarnation(&self) -> u64 {
        self.core.connections.incarnation()
    }

    /// The members and the owners of the shards, as this node knows them. Never waits.
    #[must_use]
    pub fn cluster(&self) -> Arc<Cluster> {
        self.core.tables.cluster()
    }

    /// Whether this node may act as an owner at all. `now` is of the clock of [`crate::Options::clock`].
    #[must_use]
    pub fn holds_lease(&self, now: Instant) -> bool {
        !self.lease_remaining(now).is_zero()
    }

    /// For how long it may, unless the lease is renewed.
    #[must_use]
    pub fn lease_remaining(&self, now: Instant) -> Duration {
        // Whoever takes its tables anew acts for nothing, whatever it was granted.
        if self.core.tables.is_whole() { self.core.status.lease_until().since(now) } else { Duration::ZERO }
    }

    /// Whether the tables here are those of the cluster, as far as this node knows: else nothing may be decided by them.
    #[must_use]
    pub fn is_whole(&self) -> bool {
        self.core.tables.is_whole()
    }

    /// Who owns a shard.
    #[must_use]
    pub fn owner(&self, shard: u16) -> Option<NodeId> {
        self.core.tables.cluster().shard(shard).owner
    }

    /// Whether this node acts for a shard: it is the owner, holds its lease, and nobody who owned the shard before can still
    /// be acting.
    #[must_use]
    pub fn acts_for(&self, shard: u16, now: Instant) -> bool {
        self.core.status.acts_for(shard, now, self.holds_lease(now))
    }

    /// All shards that this node acts for, as [`Handle::acts_for`] has it.
    #[must_use]
    pub fn acting(&self, now: Instant) -> Vec<u16> {
        if self.holds_lease(now) { self.core.status.acting(now) } else { Vec::new() }
    }

    /// Whether a node is heard, directly or through a third node. This node is.
    #[must_use]
    pub fn is_up(&self, node: NodeId) -> bool {
        node == self.me() || self.core.status.peers().iter().any(|peer| peer.id == node && peer.is_up())
    }

    /// The other members.
    #[must_use]
    pub fn peers(&self) -> Vec<Peer> {
        self.core.status.peers().to_vec()
    }

    /// Sends at most once, never waits. To this node itself it is handed over at once.
    ///
    /// # Errors
    /// [`Error::Full`], [`Error::Unreachable`], [`Error::TooLarge`]: it was not sent.
    pub fn tell(&self, to: NodeId, parcel: Parcel) -> Result<(), Error> {
        check(&parcel)?;
        if to == self.me() {
            self.core.receiver.receive(to, parcel, None);
            return Ok(());
        }
        let (link, envelope) = self.route(to, Duration::ZERO)?;
        link.tell(envelope, parcel.kind.code(), parcel.body)
    }

    /// Sends at most once, and waits for the answer. This node itself may be asked as well.
    ///
    /// # Errors
    /// As [`Handle::tell`]; [`Error::TimedOut`] and [`Error::Unreachable`] after it was sent as well; [`Error::Refused`].
    pub async fn ask(&self, to: NodeId, parcel: Parcel, patience: Duration) -> Result<Bytes, Error> {
        check(&parcel)?;
        if to == self.me() {
            return self.ask_here(parcel, patience).await;
        }
        let (link, envelope) = self.route(to, patience)?;
        link.ask(envelope, parcel.kind.code(), parcel.body)?.answer(patience).await
    }

    /// Rises with each change of members, shards, liveness, the lease, and what this node acts for.
    #[must_use]
    pub fn watch(&self) -> watch::Receiver<u64> {
        self.core.status.watch()
    }

    /// The link that a parcel leaves by: the direct one, or that to the node that forwards it.
    fn route(&self, to: NodeId, patience: Duration) -> Result<(Arc<Link>, Envelope), Error> {
        let Route { via, generation } = self.core.routes.load().get(&to).copied().unwrap_or_default();
        let forwarding = via.map(|_| {
            let timeout_ms = u32::try_from(patience.as_millis()).unwrap_or(u32::MAX);
            Forwarding { from: self.me(), incarnation: self.incarnation(), to, timeout_ms }
        });
        let link = self.core.link(via.unwrap_or(to)).ok_or(Error::Unreachable(to))?;
        Ok((link, Envelope { generation, forwarding }))
    }

    async fn ask_here(&self, parcel: Parcel, patience: Duration) -> Result<Bytes, Error> {
        let me = self.me();
        let (replies, mut answers) = queue::queue(PARCELS);
        self.core.receiver.receive(me, parcel, Some(Reply::new(0, replies)));
        let answered = tokio::time::timeout(patience, answers.next()).await;
        let answer = answered.map_err(|_| Error::TimedOut(me))?.and_then(|reply| reply.frame);
        match answer {
            Some(crate::proto::parcel_reply::Frame::Answer(answer)) if !answer.refused => Ok(answer.body),
            Some(_) | None => Err(Error::Refused(me)),
        }
    }
}

impl std::fmt::Debug for Handle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Handle").field("me", &self.core.connections.me()).finish_non_exhaustive()
    }
}

fn check(parcel: &Parcel) -> Result<(), Error> {
    let found = parcel.body.len();
    if found > LARGEST { Err(Error::TooLarge { found, limit: LARGEST }) } else { Ok(()) }
}
