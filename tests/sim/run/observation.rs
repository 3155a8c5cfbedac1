//! Writes the state of the simulated world into the run's timeline.

use super::{Run, partner};
use crate::partners::{CARRIER, PBX};
use crate::timeline::{NodeState, RECONNECTION_TIME, WorldState};
use placement::{Liveness, NodeId};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

/// What the newest tables say about the nodes, by their places. It outlasts a time in which all are down.
#[derive(Default)]
pub(super) struct Membership {
    version: Option<u64>,
    leader: Option<usize>,
    voters: BTreeSet<usize>,
    /// The voters, including removed ones whose seats are kept for their successors.
    seats: usize,
    draining: BTreeSet<usize>,
    shard_holders: Rc<Vec<[Option<usize>; 2]>>,
}

/// The way from one node to another, or to itself. It is broken while either is down.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Link {
    from: usize,
    to: usize,
}

impl Run<'_> {
    /// Records the present state.
    pub(super) fn observe(&mut self) {
        self.update_membership();
        self.update_links();
        let nodes = (0..self.fleet.seats.len()).map(|node| self.node_state(node)).collect();
        let mut desks = Vec::new();
        for desk in self.desks.iter() {
            // An idle flow still counts, because keeping it open is the node's job.
            let has_flow = |node: &usize| desk.nat.borrow().has_had_flow(self.fleet.seats[*node].node.ip());
            desks.push(desk.registered_at.get().filter(has_flow));
        }
        let shard_holders = Rc::clone(&self.membership.shard_holders);
        self.timeline
            .record(self.sim.elapsed(), WorldState { nodes, leader: self.membership.leader, desks, shard_holders });
    }

    fn update_membership(&mut self) {
        let Some((_, newest)) = self.fleet.up().max_by_key(|(_, node)| node.tables.cluster().version) else { return };
        let cluster = newest.tables.cluster();
        let places: BTreeMap<NodeId, usize> =
            cluster.members().values().map(|member| (member.id, self.fleet.place(&member.name))).collect();
        let voters: BTreeSet<usize> = newest.tables.voters().iter().filter_map(|id| places.get(id).copied()).collect();
        if !voters.is_empty() {
            self.membership.voters = voters;
            self.membership.seats = newest.tables.voters().len();
        }
        if let Some(leader) = self.fleet.leader() {
            self.membership.leader = Some(self.fleet.place(&leader));
        }
        if self.membership.version >= Some(cluster.version) {
            return;
        }
        self.membership.version = Some(cluster.version);
        let draining = cluster.members().values().filter(|member| member.liveness == Liveness::Draining);
        self.membership.draining = draining.map(|member| places[&member.id]).collect();
        let place = |id: Option<NodeId>| places.get(&id?).copied();
        let holders = cluster.shards().iter().map(|shard| [place(shard.owner), place(shard.backup)]);
        self.membership.shard_holders = Rc::new(holders.collect());
    }

    pub(super) fn is_up(&self, node: usize) -> bool {
        self.fleet.seats[node].running.borrow().is_some()
    }

    fn update_links(&mut self) {
        let now = self.sim.elapsed();
        for from in 0..self.fleet.seats.len() {
            let cut_from = self.network.cut_from(from);
            for to in 0..self.fleet.seats.len() {
                let link = Link { from, to };
                if !self.is_up(from) || !self.is_up(to) || cut_from.contains(&to) || self.network.is_degraded() {
                    self.repaired.insert(link, Duration::MAX);
                } else if let Some(repaired) = self.repaired.get_mut(&link) {
                    *repaired = now.min(*repaired);
                }
            }
        }
    }

    fn has_worked(&self, link: Link, time: Duration) -> bool {
        self.repaired.get(&link).is_none_or(|repaired| repaired.saturating_add(time) <= self.sim.elapsed())
    }

    /// Whether the node's links to a majority of the voters have worked for this time.
    fn reaches_majority(&self, node: usize, time: Duration) -> bool {
        let voters = &self.membership.voters;
        let reached = voters.iter().filter(|voter| self.has_worked(Link { from: node, to: **voter }, time)).count();
        2 * reached > self.membership.seats
    }

    /// A node that may have been fenced can join again only through the leader.
    fn has_quorum(&self, node: usize) -> bool {
        let had_quorum = self.timeline.latest().is_none_or(|world| world.nodes[node].has_quorum);
        let reaches = |leader| self.has_worked(Link { from: node, to: leader }, RECONNECTION_TIME);
        self.reaches_majority(node, RECONNECTION_TIME) && (had_quorum || self.membership.leader.is_some_and(reaches))
    }

    fn node_state(&self, node: usize) -> NodeState {
        let cut_from = self.network.cut_from(node);
        let is_outvoted = cut_from.iter().any(|other| self.reaches_majority(*other, Duration::ZERO))
            && !self.reaches_majority(node, Duration::ZERO);
        NodeState {
            is_up: self.is_up(node),
            life: self.fleet.seats[node].incarnations.get(),
            has_quorum: self.has_quorum(node),
            may_be_fenced: !self.is_up(node) || is_outvoted || self.network.is_degraded(),
            has_uplink: self.network.reaches(node, partner(CARRIER)),
            reaches_pbx: self.network.reaches(node, partner(PBX)),
            is_draining: self.membership.draining.contains(&node),
            is_disk_stalled: self.fleet.seats[node].disk.is_stalled(),
            cut_from,
        }
    }
}
