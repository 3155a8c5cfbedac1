//! This node's part of a trunk's limits: what calls take from, and how it asks the trunk's leader for more.

use super::trunk_actor::Ask;
use super::wire::Message;
use super::{Gate, Trunks};
use crate::cluster::{Cluster, Lease};
use ::call::input::Refused;
use ::trunk::quota::{self, Acquire, Limits, MAX_WAIT, MAX_WAITING, Member, Refusal, Reply, Term, Ticket};
use clock::Instant;
use mesh::Kind;
use model::{Trunk, WithoutLeader};
use placement::shard_of;
use routing::view::pool_of;
use rustc_hash::FxHashMap;
use std::sync::Arc;
use std::time::Duration;

/// Calls that wait for a lease look so often whether it is back.
const LEASE_LOOK: Duration = Duration::from_millis(20);

/// Somebody who waits for a channel.
pub(crate) trait Waiter: Send {
    /// It is there. `false` if whoever waited is gone, and with it whoever would give the channel back.
    fn granted(self: Box<Self>, trunk: &Arc<str>) -> bool;
    /// There is none.
    fn refused(self: Box<Self>, trunk: &Arc<str>, why: Refused);
}

type Waiting = Box<dyn Waiter>;

/// What became of a wish for a channel.
pub(crate) enum Acquired {
    /// It is there.
    Now,
    /// There is none.
    Refused(Refused),
    /// The trunk's leader is asked; whoever waits is told.
    Later,
}

/// See the module.
pub(super) struct Share {
    member: Member,
    incarnation: u64,
    policy: WithoutLeader,
    waiting: FxHashMap<Ticket, Waiting>,
    /// Calls whose waiting came to nothing with a former life of this node.
    refused: Vec<Waiting>,
    /// What this node may go by, as it was looked at last.
    lease: Lease,
    /// Nodes that have a part in the limits.
    parts: u32,
    /// Calls that wait for a lease, and until when they may wait for their turn once it is known that there is none.
    parked: Vec<(Instant, Waiting)>,
    /// When the trunk's actor will look next.
    armed: Option<Instant>,
}

/// What is to be done once the share's lock is free.
#[derive(Default)]
pub(super) struct Todo {
    send: Vec<(u64, quota::Request)>,
    granted: Vec<Waiting>,
    denied: Vec<(Waiting, Refusal)>,
    look: bool,
}

impl Share {
    pub(super) fn new(trunk: &Trunk, cluster: &Cluster) -> Self {
        let incarnation = cluster.incarnation();
        let member = Member::new(cluster.me(), incarnation, Limits::of(trunk), trunk.without_leader);
        let mut share = Self {
            member,
            incarnation,
            policy: trunk.without_leader,
            waiting: FxHashMap::default(),
            refused: Vec::new(),
            lease: Lease::Held,
            parts: 1,
            parked: Vec::new(),
            armed: None,
        };
        share.follow(&trunk.name, cluster, supervise::now().mono);
        share
    }

    /// Channels in use here.
    pub(super) const fn used(&self) -> u32 {
        self.member.used()
    }

    /// The life of this node that holds them.
    pub(super) const fn incarnation(&self) -> u64 {
        self.incarnation
    }

    /// Channels that this node holds.
    pub(super) const fn held(&self) -> u32 {
        self.member.granted()
    }

    /// Channels that it may use, while it is left alone.
    pub(super) fn alone(&self) -> Option<u32> {
        self.member.alone()
    }

    /// The limits over the whole cluster.
    pub(super) const fn limits(&self) -> Limits {
        self.member.limits()
    }

    /// The row has changed.
    pub(super) fn resize(&mut self, trunk: &Trunk, now: Instant) {
        self.policy = trunk.without_leader;
        self.member.resize(now, Limits::of(trunk), trunk.without_leader);
    }

    /// Who leads may have changed, and so may this node's life: calls that are up keep their channels in the new one.
    pub(super) fn follow(&mut self, trunk: &str, cluster: &Cluster, now: Instant) {
        if self.incarnation != cluster.incarnation() {
            self.begin_anew(cluster, now);
        }
        let replicated = cluster.replicated();
        let shard = replicated.shard(shard_of(trunk));
        let Some(owner) = shard.owner.and_then(|owner| replicated.member(owner)) else { return };
        let term = Term { epoch: shard.epoch.into(), incarnation: owner.incarnation };
        // The member notices silence by itself.
        self.member.handle_input(now, quota::member::Input::Leader { node: owner.id, term });
    }

    /// This node's former life is over and what it held was taken back: calls that are up keep their channels in the new one,
    /// calls that wait are refused.
    fn begin_anew(&mut self, cluster: &Cluster, now: Instant) {
        let (used, limits, policy) = (self.member.used(), self.member.limits(), self.policy);
        self.incarnation = cluster.incarnation();
        self.member = Member::new(cluster.me(), self.incarnation, limits, policy);
        (0..used).for_each(|_| self.member.adopt(now));
        self.armed = None;
        self.refused.extend(self.waiting.drain().map(|(_, waited)| waited));
    }

    fn go_by(&mut self, lease: Lease, cluster: &Cluster) {
        if self.lease != lease {
            (self.lease, self.parts) = (lease, cluster.parts());
        }
    }

    fn acquire(&mut self, now: Instant, wait: impl FnOnce() -> Waiting) -> Acquired {
        match self.try_acquire(now) {
            Some(Acquire::Taken) => Acquired::Now,
            Some(Acquire::Refused(refusal)) => Acquired::Refused(refused(refusal)),
            Some(Acquire::Ask(ticket)) => {
                self.waiting.insert(ticket, wait());
                Acquired::Later
            }
            None if self.parked.len() >= MAX_WAITING => Acquired::Refused(Refused::NoLeader),
            None => {
                self.parked.push((now + MAX_WAIT, wait()));
                Acquired::Later
            }
        }
    }

    /// Nothing while the node has no lease for a moment: what it holds may have been lent anew by now, or it is about to be sure of it
    /// again, as when the tables get another leader.
    fn try_acquire(&mut self, now: Instant) -> Option<Acquire> {
        match self.lease {
            Lease::Held => Some(self.member.try_acquire(now)),
            Lease::Lost => None,
            Lease::Alone => Some(self.member.try_alone(now, self.parts)),
        }
    }

    /// Looks after the calls that wait for a lease.
    fn unpark(&mut self, now: Instant) -> Todo {
        let mut todo = Todo::default();
        if self.lease == Lease::Lost {
            return todo;
        }
        for (until, waiter) in std::mem::take(&mut self.parked) {
            match self.try_acquire(now) {
                Some(Acquire::Taken) => todo.granted.push(waiter),
                // They have waited together, and the rate lets them begin one after the other.
                Some(Acquire::Refused(Refusal::Rate)) if now < until => self.parked.push((until, waiter)),
                Some(Acquire::Refused(refusal)) => todo.denied.push((waiter, refusal)),
                Some(Acquire::Ask(ticket)) => drop(self.waiting.insert(ticket, waiter)),
                None => self.parked.push((until, waiter)),
            }
        }
        todo
    }

    fn next_look(&self, now: Instant) -> Option<Instant> {
        let parked = (!self.parked.is_empty()).then(|| now + LEASE_LOOK);
        self.member.poll_timeout().into_iter().chain(parked).min()
    }

    /// When its trunk's actor has to look again; noted as what it will do.
    pub(super) fn arm(&mut self, now: Instant) -> Option<Instant> {
        self.armed = self.next_look(now);
        self.armed
    }

    /// What the member wants done.
    fn todo(&mut self, now: Instant) -> Todo {
        let mut todo = Todo::default();
        todo.denied.extend(self.refused.drain(..).map(|waiter| (waiter, Refusal::Leader)));
        while let Some(effect) = self.member.poll_effect() {
            match effect {
                quota::member::Effect::Send { to, request } => todo.send.push((to, request)),
                quota::member::Effect::Granted(ticket) => todo.granted.extend(self.waiting.remove(&ticket)),
                quota::member::Effect::Denied(ticket, refusal) => {
                    let waited = self.waiting.remove(&ticket);
                    // Nobody answers, and this node has no lease either: it waits for what becomes of that.
                    if refusal == Refusal::Leader && self.lease != Lease::Held {
                        self.parked.extend(waited.map(|waiter| (now + MAX_WAIT, waiter)));
                        continue;
                    }
                    todo.denied.extend(waited.map(|waiter| (waiter, refusal)));
                }
                quota::member::Effect::Reach(true) => {
                    tracing::debug!("trunk: the node that grants its quota responds again")
                }
                quota::member::Effect::Reach(false) => {
                    tracing::debug!("trunk: the node that grants its quota does not respond");
                    metrics::counter!("tandem_trunk_leader_lost_total").increment(1);
                }
            }
        }
        let next = self.next_look(now);
        todo.look = next.is_some_and(|next| self.armed.is_none_or(|armed| next < armed));
        if todo.look {
            self.armed = next;
        }
        todo
    }
}

const fn refused(refusal: Refusal) -> Refused {
    match refusal {
        Refusal::Channels => Refused::Channels,
        Refusal::Rate => Refused::Rate,
        Refusal::Leader | Refusal::Crowded => Refused::NoLeader,
    }
}

impl Trunks {
    /// Takes a channel within the rate, here or from the trunk's leader: then `wait` makes whoever is told.
    pub(crate) fn acquire(&self, trunk: &Trunk, now: Instant, wait: impl FnOnce() -> Box<dyn Waiter>) -> Acquired {
        let gate = match self.current(trunk) {
            Some(gate) => gate,
            // An account that has lost its limits keeps nobody from calling.
            None if pool_of(&trunk.name).is_some() => self.gate(trunk),
            None => return Acquired::Refused(Refused::Gone),
        };
        let lease = if Limits::of(trunk).is_none() { Lease::Held } else { self.cluster.lease(now) };
        let (acquired, todo) = gate.share(now, |share| {
            share.go_by(lease, &self.cluster);
            // A lease is of this life: what a former one held must not be taken under it.
            if lease == Lease::Held && share.incarnation != self.cluster.incarnation() {
                share.follow(&trunk.name, &self.cluster, now);
            }
            share.acquire(now, wait)
        });
        gate.perform(self, todo);
        acquired
    }

    /// Counts a channel of a call that no limit may hold up or end: one that another node carried, or a call for help.
    pub(crate) fn adopt(&self, trunk: &Trunk) {
        let (gate, now) = (self.gate(trunk), supervise::now().mono);
        let ((), todo) = gate.share(now, |share| share.member.adopt(now));
        gate.perform(self, todo);
    }

    /// Gives a channel back.
    pub(crate) fn release(&self, name: &str) {
        let Some(gate) = self.known(name) else { return self.lines.release(name) };
        let now = supervise::now().mono;
        let ((), todo) = gate.share(now, |share| share.member.release(now));
        gate.perform(self, todo);
    }

    /// The row of a trunk has changed: its limits hold here from now on, and for whoever asks this node for channels.
    pub(super) fn resize(&self, gate: &Gate, trunk: &Trunk) -> Todo {
        let now = supervise::now().mono;
        let ((), todo) = gate.share(now, |share| share.resize(trunk, now));
        gate.lead(trunk, self);
        gate.door.tell(Ask::Look);
        todo
    }

    /// What another node says of a trunk; `false` if it cannot be read.
    pub(crate) fn receive(&self, body: &[u8]) -> bool {
        match Message::decode(body) {
            Some(Message::Request { trunk, request }) => {
                // A leader that has no row of the trunk yet is asked again.
                if let Some(gate) = self.known(&trunk) {
                    gate.door.tell(Ask::Quota(request));
                }
                true
            }
            Some(Message::Reply { trunk, version, reply }) => {
                if let Some(gate) = self.known(&trunk) {
                    gate.answered(self, version, reply);
                }
                true
            }
            Some(Message::Way { trunk, way }) => {
                self.heard_way(&trunk, way);
                true
            }
            Some(Message::Quality { node, counts }) => {
                self.quality.hear(node, counts);
                true
            }
            None => false,
        }
    }

    /// Members, shards or liveness may have changed.
    pub(crate) fn follow(&self) {
        if !self.fencings.follow(&self.cluster) {
            return;
        }
        for gate in self.gates.load().values() {
            let now = supervise::now().mono;
            let ((), todo) = gate.share(now, |share| share.follow(&gate.name, &self.cluster, now));
            gate.perform(self, todo);
            gate.door.tell(Ask::Follow);
        }
    }
}

impl Gate {
    /// Works on the share, and says what is to be done when its lock is free again.
    fn share<R>(&self, now: Instant, work: impl FnOnce(&mut Share) -> R) -> (R, Todo) {
        let mut share = self.share.lock();
        let result = work(&mut share);
        (result, share.todo(now))
    }

    /// The leader has answered, or asks.
    fn answered(&self, trunks: &Trunks, version: u64, reply: Reply) {
        let (now, cluster) = (supervise::now().mono, &trunks.cluster);
        // What this node holds is not known before the calls of the dead have found their nodes, nor before it knows of all that the
        // leader knows to be dead: it is asked again.
        let is_early = || version > cluster.replicated().version || trunks.kept.is_sharing_out(cluster, now);
        if matches!(reply.notice, quota::Notice::Ask { .. }) && is_early() {
            return;
        }
        let ((), todo) = self.share(now, |share| share.member.handle_input(now, quota::member::Input::Reply(reply)));
        self.perform(trunks, todo);
    }

    /// Time has passed; answers when it matters again.
    pub(super) fn tick(&self, trunks: &Trunks) -> Option<Instant> {
        let (now, cluster) = (supervise::now().mono, &trunks.cluster);
        let lease = cluster.lease(now);
        let (unparked, todo) = self.share(now, |share| {
            share.go_by(lease, cluster);
            // As in `acquire`: what a former life held must not be taken under the lease of this one.
            if share.incarnation != cluster.incarnation() {
                share.follow(&self.name, cluster, now);
            }
            share.member.handle_timeout(now);
            share.unpark(now)
        });
        self.perform(trunks, unparked);
        self.perform(trunks, todo);
        self.share.lock().arm(now)
    }

    /// Whether this node leads may have changed.
    pub(super) fn lead(&self, trunk: &Trunk, trunks: &Trunks) {
        self.leading.lock().follow(supervise::now().mono, trunk, &trunks.cluster, &trunks.fencings);
    }

    /// A member asks the leader.
    pub(super) fn asked(&self, request: quota::Request) {
        self.leading.lock().asked(supervise::now().mono, request);
    }

    /// Does what the leader wants done, if this node leads; answers when it matters again.
    pub(super) fn tick_leader(&self, trunks: &Trunks) -> Option<Instant> {
        let (replies, next) = self.leading.lock().settle(supervise::now().mono);
        for (to, reply) in replies {
            let version = trunks.cluster.replicated().version;
            if to == trunks.cluster.me() {
                self.answered(trunks, version, reply);
            } else {
                let message = Message::Reply { trunk: Arc::clone(&self.name), version, reply };
                trunks.cluster.tell(to, Kind::Trunk, message.encode());
            }
        }
        next
    }

    /// Does what the member wants done, with its lock free.
    pub(super) fn perform(&self, trunks: &Trunks, todo: Todo) {
        for waiter in todo.granted {
            self.grant(trunks, waiter);
        }
        for (waiter, refusal) in todo.denied {
            waiter.refused(&self.name, refused(refusal));
        }
        for (to, request) in todo.send {
            if to == trunks.cluster.me() {
                self.door.tell(Ask::Quota(request));
            } else {
                let message = Message::Request { trunk: Arc::clone(&self.name), request };
                trunks.cluster.tell(to, Kind::Trunk, message.encode());
            }
        }
        if todo.look {
            self.door.tell(Ask::Look);
        }
    }

    /// Somebody who waited has a channel, unless the trunk has gone meanwhile. An account without a limit any more keeps nobody from calling.
    fn grant(&self, trunks: &Trunks, waiter: Waiting) {
        let is_there = pool_of(&self.name).is_some() || trunks.tables.load().limited(&self.name).is_some();
        if !is_there {
            waiter.refused(&self.name, Refused::Gone);
            trunks.release(&self.name);
        } else if !waiter.granted(&self.name) {
            trunks.release(&self.name);
        }
    }
}
