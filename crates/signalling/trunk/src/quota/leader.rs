//! Allocates a trunk's limits to the members. It knows no calls, and never grants quota that could be in use elsewhere.
//!
//! For each member it tracks an *upper bound* on what that member holds. A newer request replaces the bound, a grant
//! raises it, and fencing removes it. A new leader starts with a census and grants nothing until every unfenced member
//! has reported twice: a node that receives a failed node's calls may have replied before the handover, but the sending
//! node replies after it.

mod catch_up;
mod ledger;
mod sharing;

use super::{Limits, NodeIncarnation, QuotaLeaderReply, QuotaLeaderTerm, QuotaMemberRequest};
use crate::bucket::TokenBucket;
use catch_up::CatchUp;
use ledger::{QuotaMemberKey, QuotaMemberRecord, QuotaRecountRound};
use primitives::clock::Instant;
use std::collections::{BTreeMap, VecDeque};

/// An input to the leader.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum QuotaLeaderInput {
    /// A quota request from a node.
    Request(QuotaMemberRequest),
    /// The current list of nodes that have joined the cluster and have not been declared failed (fenced). A node that
    /// disappears from the list counts as dead, but keeps its share of the trunk's limits until it is reported as
    /// fenced.
    Members(Vec<NodeIncarnation>),
    /// A node's incarnation (one run of its process) has been fenced and uses no more quota.
    Fenced {
        /// The ID of the fenced node.
        node: u64,
        /// The incarnation (restart counter) that was fenced.
        incarnation: u64,
        /// When the incarnation ended, by the leader's clock; never earlier than the fencing.
        at: Instant,
    },
}

/// An action for the leader's host to execute.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Effect {
    /// Send a message; it may be lost.
    Send {
        /// The node of the receiving member.
        to: u64,
        /// The message.
        reply: QuotaLeaderReply,
    },
    /// A node has reported that a newer leader allocates this trunk's limits. This leader grants nothing more and can
    /// be dropped.
    Superseded(QuotaLeaderTerm),
}

/// The coordinator that divides one trunk's channel and CPS limits among the nodes. It is unrelated to the Raft leader.
#[derive(Clone, Debug)]
pub struct QuotaLeader {
    node: u64,
    term: QuotaLeaderTerm,
    limits: Limits,
    members: BTreeMap<QuotaMemberKey, QuotaMemberRecord>,
    /// The nodes whose quota requests await a reply, in order.
    queue: VecDeque<QuotaMemberKey>,
    /// The number of the latest round in which this leader asked the nodes about their quota (their share of the
    /// trunk's limits). The first rounds find out what each node holds; every later one asks for unused quota back.
    round: u64,
    /// Whether this new leader is still finding out how much of the trunk's limits each node holds. It grants nothing
    /// until all nodes have answered its latest round of queries.
    counting: bool,
    /// Set after a node failed with unknown channel usage: no quota is granted before this time.
    unsettled_until: Option<Instant>,
    settling: Option<QuotaRecountRound>,
    /// The latest time at which a call may have started under an earlier leader; `None` if none did.
    last_earlier_start: Option<Instant>,
    catch_up: CatchUp,
    /// The CPS bucket; `None` until all members have reported their quota.
    bucket: Option<TokenBucket>,
    over: bool,
    retry_at: Option<Instant>,
    superseded: bool,
    effects: VecDeque<Effect>,
}

impl QuotaLeader {
    /// Creates the leader on `node` for `term`. `members` lists all joined, unfenced members.
    #[must_use]
    pub fn new(now: Instant, node: u64, term: QuotaLeaderTerm, limits: Limits, members: &[NodeIncarnation]) -> Self {
        let mut leader = Self {
            node,
            term,
            limits,
            members: BTreeMap::new(),
            queue: VecDeque::new(),
            round: 1,
            counting: !limits.is_none(),
            unsettled_until: None,
            settling: (!limits.is_none()).then_some(QuotaRecountRound::FIRST),
            last_earlier_start: None,
            catch_up: CatchUp::default(),
            bucket: None,
            over: false,
            retry_at: None,
            superseded: false,
            effects: VecDeque::new(),
        };
        leader.list(now, members);
        leader.share(now);
        leader
    }

    /// Handles an input.
    pub fn handle_input(&mut self, now: Instant, input: QuotaLeaderInput) {
        self.forget(now);
        match input {
            QuotaLeaderInput::Request(request) => self.on_request(now, &request),
            QuotaLeaderInput::Members(members) => self.list(now, &members),
            QuotaLeaderInput::Fenced { node, incarnation, at } => self.on_fenced(now, (node, incarnation), at),
        }
        self.share(now);
    }

    /// Applies the trunk's changed limits.
    pub fn resize(&mut self, now: Instant, limits: Limits) {
        let before = std::mem::replace(&mut self.limits, limits);
        if before.channels.is_none() && limits.channels.is_some() || before.is_none() && !limits.is_none() {
            // Members did not report their usage while there was no limit.
            self.counting = true;
            self.open_round(now, |_, _| true);
        }
        if before.cps.is_none() {
            self.last_earlier_start = None;
        }
        self.bucket = match (self.bucket.take(), limits.cps) {
            (Some(mut bucket), Some(cps)) => {
                bucket.resize(now, cps);
                Some(bucket)
            }
            (None, _) | (_, None) => None,
        };
        self.share(now);
    }

    /// Resumes after a time in which the leader received no requests, because its node had no lease.
    pub fn resume_after_pause(&mut self, now: Instant) {
        self.catch_up.begin(now);
    }

    /// Handles due timers.
    pub fn handle_timeout(&mut self, now: Instant) {
        if self.retry_at.is_some_and(|at| at <= now) {
            self.retry_at = None;
            self.ask_owing(now);
        }
        self.share(now);
    }

    /// When [`QuotaLeader::handle_timeout`] is due.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        let settling = self.members.values().filter_map(QuotaMemberRecord::settles_at).min();
        let missed = self.members.values().filter_map(|entry| entry.missed_until).min();
        // Requests for CPS tokens can be answered once other members' tokens expire.
        let expiry = self.members.values().filter(|entry| entry.lent > 0).map(|entry| entry.lent_until).min();
        let expiry = expiry.filter(|_| !self.queue.is_empty());
        self.retry_at.into_iter().chain(settling).chain(missed).chain(expiry).chain(self.unsettled_until).min()
    }

    /// Returns the next pending effect, if any.
    pub fn poll_effect(&mut self) -> Option<Effect> {
        self.effects.pop_front()
    }

    /// The leader's term.
    #[must_use]
    pub const fn term(&self) -> QuotaLeaderTerm {
        self.term
    }

    /// Channels that members hold, used or free, as far as is known.
    #[must_use]
    pub fn granted(&self) -> u32 {
        self.members.values().fold(0, |sum, entry| sum.saturating_add(entry.held))
    }

    /// Channels in use, as last reported.
    #[must_use]
    pub fn used(&self) -> u32 {
        self.members.values().fold(0, |sum, entry| sum.saturating_add(entry.used))
    }

    /// Whether the leader is still collecting the members' quota, so that nothing is granted yet.
    #[must_use]
    pub const fn is_counting(&self) -> bool {
        self.counting
    }

    fn list(&mut self, now: Instant, members: &[NodeIncarnation]) {
        for (key, entry) in &mut self.members {
            let is_listed = members.iter().any(|peer| (peer.node, peer.incarnation) == *key);
            entry.hear(now, entry.alive && is_listed);
        }
        for peer in members {
            let newer = members.iter().any(|other| other.node == peer.node && other.incarnation > peer.incarnation);
            // After the initial count, only this leader can have granted quota to a new incarnation, so it holds none.
            let answered = if self.counting { 0 } else { self.round };
            let entry =
                self.members.entry((peer.node, peer.incarnation)).or_insert_with(|| QuotaMemberRecord::new(answered));
            let alive = peer.alive && !newer;
            if alive && !entry.alive || self.counting {
                entry.asked = self.round;
            }
            entry.hear(now, alive);
        }
        self.ask_owing(now);
    }
}
