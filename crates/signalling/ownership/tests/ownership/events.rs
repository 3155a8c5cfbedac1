//! Everything that can happen next in a [`Cluster`]. The model check tries every order.

use crate::cluster::{Checkpoint, Cluster, End, LEGS, Leg, MAX_NODES, Node, PARTIES, Row};
use ownership::{Action, Input, Permission, State};

/// An event on one node. A further number is another node, or a party.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Event {
    Partition,
    Crash,
    LoseParty(usize),
    Drain(usize),
    /// Like [`Self::Offer`], but the reply is lost.
    OfferWithoutReply(usize),

    Heal,
    Restart,
    RegainParty(usize),
    Undrain,
    /// The cluster fences the node. If it owns the shard, the other node gets it.
    Fence(usize),
    Rejoin,

    Replicate(usize),
    ReleaseReplica(usize),
    /// The node offers its replica of another node's call.
    Offer(usize),
    Search,
    SearchExpires,
    CheckFormerNode,
    Reinvite(usize),
    SendBack(usize),
    ConcludeTakeover,
    HandOver,
    EndOverlap,
    Locate,
    LocateTeardown,
    /// A party hangs up while it sends to this node.
    Hangup(usize),
    NotifyHangup(usize),
    WatchAudio,
    CloseCdr,
    FinaliseCdr,
    MergeObservation,
}

impl Event {
    /// The events that can happen in a cluster of this `size`.
    pub(crate) fn list(size: usize) -> Vec<Self> {
        use Event::*;
        let mut events = vec![Partition, Crash, Heal, Restart, Undrain, Rejoin, Search, SearchExpires, CheckFormerNode];
        events.extend([ConcludeTakeover, HandOver, EndOverlap, Locate, LocateTeardown, WatchAudio]);
        events.extend([CloseCdr, FinaliseCdr, MergeObservation]);
        for party in PARTIES {
            events.extend([LoseParty(party), RegainParty(party), Reinvite(party), SendBack(party), Hangup(party)]);
        }
        for other in 0..size {
            events.extend([Drain(other), Fence(other), Replicate(other), ReleaseReplica(other)]);
            events.extend([Offer(other), OfferWithoutReply(other), NotifyHangup(other)]);
        }
        events
    }

    pub(crate) const fn is_fault(self) -> bool {
        matches!(self, Self::Partition | Self::Crash | Self::LoseParty(_) | Self::Drain(_) | Self::OfferWithoutReply(_))
    }

    const fn needs_process(self) -> bool {
        !matches!(self, Self::Heal | Self::Restart | Self::RegainParty(_) | Self::Fence(_) | Self::Hangup(_))
    }
}

impl Cluster {
    /// The cluster after an event on one node; `None` if the event cannot happen or changes nothing.
    pub(crate) fn after(&self, index: usize, event: Event) -> Option<Self> {
        if (event.is_fault() && self.faults_left == 0) || (event.needs_process() && !self.nodes[index].is_running) {
            return None;
        }
        let mut next = self.clone();
        next.run_event(index, event);
        next.nodes.iter_mut().for_each(Node::forget_unused);
        if next == *self {
            return None;
        }
        next.faults_left -= u8::from(event.is_fault());
        Some(next)
    }

    fn run_event(&mut self, index: usize, event: Event) {
        let node = &mut self.nodes[index];
        match event {
            Event::Partition => node.is_partitioned = true,
            Event::Crash => self.crash(index),
            Event::LoseParty(party) => node.reaches[party] = false,
            Event::Drain(other) => self.drain(index, other),
            Event::Heal => node.is_partitioned = false,
            Event::Restart => self.restart(index),
            Event::RegainParty(party) => node.reaches[party] = true,
            Event::Undrain => node.is_draining = false,
            Event::Fence(other) => self.fence(index, other),
            Event::Rejoin => self.rejoin(index),
            Event::Replicate(standby) => self.send_checkpoint(index, standby),
            Event::ReleaseReplica(standby) => self.release_replica(index, standby),
            Event::Offer(sender) => self.offer_replica(index, sender, true),
            Event::OfferWithoutReply(sender) => self.offer_replica(index, sender, false),
            Event::Search => self.search(index),
            Event::SearchExpires => _ = self.apply(index, Input::SearchExpired),
            Event::CheckFormerNode => self.check_former_node(index),
            Event::Reinvite(party) => self.reinvite(index, party),
            Event::SendBack(party) => self.send_back(index, party),
            Event::ConcludeTakeover => self.conclude_takeover(index),
            Event::HandOver => self.hand_over(index),
            Event::EndOverlap => _ = self.apply(index, Input::OverlapOver),
            Event::Locate => self.locate_call(index),
            Event::LocateTeardown => self.locate_teardown(index),
            Event::Hangup(party) => self.hang_up(index, party),
            Event::NotifyHangup(other) => self.notify_hangup(index, other),
            Event::WatchAudio => self.watch_audio(index),
            Event::CloseCdr => self.close_cdr(index),
            Event::FinaliseCdr => self.finalise_cdr(index),
            Event::MergeObservation => self.merge_observation(index),
        }
    }

    fn are_linked(&self, one: usize, other: usize) -> bool {
        one != other && self.nodes[one].is_leased() && self.nodes[other].is_leased()
    }

    fn crash(&mut self, index: usize) {
        let node = &mut self.nodes[index];
        let has_dialogs = node.row == Row::Open || node.teardown == State::Crashed;
        let teardown_takeovers = if node.row == Row::Open { node.takeovers } else { node.teardown_takeovers };
        node.abandon_row();
        *node = Node {
            teardown_takeovers,
            is_running: false,
            is_partitioned: node.is_partitioned,
            is_fenced: node.is_fenced,
            reaches: node.reaches,
            takeovers: node.takeovers,
            row: node.row,
            has_published: node.has_published,
            ..Node::NEW
        };
        if has_dialogs {
            node.teardown.handle(Input::Restarted, node.lease());
        }
        if self.serving_node == Some(index) {
            self.serving_node = None;
        }
    }

    /// A node that restarts before it is fenced keeps its shard.
    fn restart(&mut self, index: usize) {
        if !self.nodes[index].is_running {
            self.nodes[index].is_running = true;
            self.end_incarnation(index);
        }
    }

    fn end_incarnation(&mut self, index: usize) {
        self.nodes[index].is_fenced = true;
        for replica in self.nodes.iter_mut().filter_map(|node| node.replicas[index].as_mut()) {
            replica.is_orphaned = true;
        }
    }

    /// The lease of a node ends before it is fenced.
    fn fence(&mut self, index: usize, successor: usize) {
        let node = self.nodes[index];
        if (node.is_partitioned || !node.is_running) && self.nodes[successor].is_leased() {
            self.end_incarnation(index);
            self.move_shard(index, successor);
        }
    }

    fn move_shard(&mut self, from: usize, to: usize) {
        if self.shard_owner != from {
            return;
        }
        self.shard_owner = to;
        for node in &mut self.nodes {
            for (sender, replica) in node.replicas.iter_mut().enumerate() {
                if let Some(replica) = replica {
                    replica.interim_owners[from] |= from != sender;
                }
            }
        }
    }

    fn rejoin(&mut self, index: usize) {
        let node = &mut self.nodes[index];
        if !node.is_fenced || node.is_partitioned {
            return;
        }
        node.is_fenced = false;
        if node.row == Row::Deferred {
            node.abandon_row();
        }
        node.is_call_fenced = true;
        for replica in self.nodes.iter_mut().filter_map(|node| node.replicas[index].as_mut()) {
            replica.interim_owners[index] = true;
        }
        self.apply(index, Input::Fenced);
        for sender in 0..MAX_NODES {
            self.apply_to_replica(index, sender, Input::Fenced);
        }
    }

    fn drain(&mut self, index: usize, successor: usize) {
        if self.are_linked(index, successor) && self.nodes[index].call.bills() && !self.nodes[successor].is_draining {
            self.nodes[index].is_draining = true;
            self.move_shard(index, successor);
            self.apply(index, Input::DrainBegan);
        }
    }

    fn send_checkpoint(&mut self, index: usize, standby: usize) {
        let has_replica = self.nodes.iter().any(|node| node.is_leased() && node.replicas[index].is_some());
        if self.are_linked(index, standby) && self.nodes[index].wants_replica() && !has_replica {
            self.replicate(index, standby, Input::Replicated);
        }
    }

    /// Deletes the replica, or replaces it with a newer checkpoint.
    fn release_replica(&mut self, index: usize, standby: usize) {
        let Some(replica) = self.nodes[standby].replicas[index] else { return };
        if !self.are_linked(index, standby) || replica.is_orphaned {
            return;
        }
        if !self.nodes[index].wants_replica() {
            self.apply_to_replica(standby, index, Input::Released);
        } else if replica.state == State::Standby {
            self.replicate(index, standby, Input::Replicated);
        }
    }

    fn offer_replica(&mut self, index: usize, sender: usize, has_reply: bool) {
        let Some(replica) = self.nodes[index].replicas[sender].filter(|replica| replica.is_orphaned) else { return };
        let successor = self.shard_owner;
        if !self.nodes[index].is_leased() || !self.nodes[successor].is_leased() || (!has_reply && successor == index) {
            return;
        }
        self.apply_to_replica(index, sender, Input::PrimaryLost);
        for other in 0..self.nodes.len() {
            let node = self.nodes[other];
            let has_taken = node.call.is_postponed() || (node.runs_call() && node.call != State::Left);
            if replica.interim_owners[other]
                && other != successor
                && node.is_leased()
                && (has_taken || node.has_published)
            {
                self.apply_to_replica(index, sender, Input::TakenElsewhere);
            }
        }
        if self.apply_to_replica(index, sender, Input::OwnerLost).is_none() {
            return;
        }
        let reply = match (self.offer(replica.checkpoint, false, replica.interim_owners), has_reply) {
            (_, false) => Input::OfferUnanswered,
            (true, true) => Input::OfferAccepted,
            (false, true) => Input::OfferRefused,
        };
        self.apply_to_replica(index, sender, reply);
    }

    fn search(&mut self, index: usize) {
        let node = self.nodes[index];
        if node.call == State::Searching && node.reaches == [true; 2] {
            self.apply(index, Input::PartiesFound);
        } else if node.call == State::Asking {
            let have_left = node.reaches == [true; 2] && self.parties.iter().all(|party| party.has_left);
            self.apply(index, if have_left { Input::PartiesLeft } else { Input::PartiesPresent });
        }
    }

    fn check_former_node(&mut self, index: usize) {
        let node = self.nodes[index];
        if !node.call.is_postponed() {
            return;
        }
        let former = self.nodes[node.origin.former];
        let input = if self.has_closed_port(node.origin.former) {
            Input::FormerGone
        } else if !self.are_linked(index, node.origin.former) {
            Input::Leased
        } else if former.runs_call() && former.call != State::Left {
            Input::FormerHasCall
        } else if node.call == State::PartiesGone && former.row == Row::Observation {
            Input::FormerHasCdr
        } else {
            Input::FormerLostCall
        };
        self.apply(index, input);
    }

    fn is_moving(&self, index: usize) -> bool {
        self.nodes[index].permission() == Permission::Free && self.nodes[index].end.is_none()
    }

    fn reinvite(&mut self, index: usize, party: usize) {
        if !self.is_moving(index) || self.nodes[index].legs[party] != Leg::Pending {
            return;
        }
        let node = &mut self.nodes[index];
        if node.reaches[party] && !self.parties[party].has_left {
            node.legs[party] = Leg::Here;
            self.parties[party].node = index;
            self.parties[party].takeovers = node.takeovers;
            if node.legs == [Leg::Here; 2] {
                self.serving_node = Some(index);
            }
        } else if !node.reaches[party] && node.call.is_tentative() {
            node.legs[party] = Leg::Stayed;
        } else {
            self.end_call(index, End::Other);
        }
        self.conclude_takeover(index);
    }

    fn send_back(&mut self, index: usize, party: usize) {
        let node = self.nodes[index];
        if self.is_moving(index) && node.legs[party] == Leg::Here && node.legs[1 - party] == Leg::Stayed {
            self.nodes[index].legs[party] = Leg::Returned;
            if node.reaches[party] {
                self.parties[party].node = node.origin.former;
            }
        }
    }

    fn conclude_takeover(&mut self, index: usize) {
        let node = self.nodes[index];
        if node.end.is_some() || node.legs == [Leg::Here; 2] {
            self.apply(index, Input::Committed);
        } else if node.legs.iter().all(|leg| matches!(leg, Leg::Stayed | Leg::Returned)) {
            self.apply(index, Input::PartyStayed);
        }
    }

    /// The next step of a drain: the probes, or the offer and its reply.
    fn hand_over(&mut self, index: usize) {
        let node = self.nodes[index];
        if matches!(node.call, State::Leaving | State::LeavingEnded) {
            if node.is_leased() {
                let checkpoint = Checkpoint { takeovers: node.takeovers, former: index };
                let is_sent = self.are_linked(index, self.shard_owner);
                let is_accepted = is_sent && self.offer(checkpoint, true, [false; MAX_NODES]);
                self.apply(index, if is_accepted { Input::OfferAccepted } else { Input::OfferRefused });
            }
            return;
        }
        let is_quiet = node.end.is_none() && node.legs == [Leg::Here; 2];
        if node.is_draining && is_quiet && self.apply(index, Input::Drain) == Some(Action::ProbeParties) {
            self.apply(index, if node.reaches == [true; 2] { Input::PartiesFound } else { Input::PartyMissing });
        }
    }

    fn locate_call(&mut self, index: usize) {
        let node = self.nodes[index];
        if node.is_partitioned {
            self.apply(index, Input::Isolated);
        }
        if !node.is_leased() || !node.call.needs_location() {
            return;
        }
        let is_abandoned = node.end.is_some() && self.nodes.iter().any(|other| other.is_fenced);
        let Some(input) = self.locate(index, false).input().or(is_abandoned.then_some(Input::OwnerUnknown)) else {
            return;
        };
        let has_both_parties = self.parties.iter().all(|party| party.node == index && !party.has_left);
        let is_audible = has_both_parties && node.end.is_none() && node.reaches == [true; 2];
        if input == Input::TakenElsewhere && is_audible {
            self.apply(index, Input::TakenWhileAudible);
        } else {
            self.apply(index, input);
        }
    }

    fn locate_teardown(&mut self, index: usize) {
        if !self.nodes[index].is_leased() || self.nodes[index].teardown == State::Absent {
            return;
        }
        let location = self.locate(index, true);
        let node = &mut self.nodes[index];
        let action = location.input().and_then(|input| node.teardown.handle(input, node.lease()));
        let is_in_sequence = self.parties.map(|party| party.takeovers <= node.teardown_takeovers);
        if matches!(action, Some(Action::SendTeardowns | Action::TearDown)) {
            self.send_byes(index, |party| location.lacks_leg(LEGS[party]) && is_in_sequence[party]);
        }
    }

    fn hang_up(&mut self, index: usize, party: usize) {
        if self.parties[party].node != index || self.parties[party].has_left {
            return;
        }
        self.parties[party].has_left = true;
        if !self.nodes[index].is_running || !self.nodes[index].reaches[party] {
            return;
        }
        self.apply(index, Input::PartyHungUp);
        let node = self.nodes[index];
        if node.runs_call() && !node.call.has_left() && node.end.is_none() {
            self.end_call(index, End::Hangup);
            self.conclude_takeover(index);
        }
    }

    fn notify_hangup(&mut self, index: usize, other: usize) {
        if self.nodes[index].owes_hangup_notice && self.are_linked(index, other) {
            for sender in 0..MAX_NODES {
                self.apply_to_replica(other, sender, Input::HangupReported);
            }
            self.apply(other, Input::HangupReported);
            self.conclude_takeover(other);
        }
    }

    /// No party sends to the node any more.
    fn watch_audio(&mut self, index: usize) {
        let node = self.nodes[index];
        let is_connected = node.runs_call() && node.end.is_none() && node.legs == [Leg::Here; 2];
        if !is_connected || self.parties.iter().any(|party| party.node == index && !party.has_left) {
            return;
        }
        let has_moved = self.parties.iter().any(|party| party.node != index && !party.has_left);
        let has_ceded = has_moved && self.apply(index, Input::Superseded).is_some();
        // A node that can ask the members has their answer long before the media timeout.
        let is_asking = has_moved && node.call.is_in_doubt() && node.is_leased();
        if !has_ceded && !is_asking {
            self.end_call(index, End::Other);
        }
    }

    fn close_cdr(&mut self, index: usize) {
        let node = self.nodes[index];
        if node.end.is_none() || node.row != Row::Open || node.permission() != Permission::Free {
            return;
        }
        self.send_byes(index, |_| true);
        let may_have_ended_elsewhere = node.legs != [Leg::Here; 2] && node.has_unasked_owner;
        self.nodes[index].row = if may_have_ended_elsewhere { Row::Observation } else { Row::Deferred };
        self.apply(index, Input::Closed);
    }

    /// A deferred row becomes final once every standby has deleted the replica or is fenced.
    fn finalise_cdr(&mut self, index: usize) {
        let has_replica = |node: &Node| !node.is_fenced && node.replicas[index].is_some_and(|it| !it.is_orphaned);
        let is_replicated = self.nodes.iter().any(has_replica);
        let node = &mut self.nodes[index];
        if node.row == Row::Deferred && node.is_leased() && !is_replicated {
            node.row = Row::None;
            node.has_published = node.takeovers > 0;
            self.final_cdrs += 1;
        }
    }

    /// An observation is merged once every member reports that it has nothing of the call but observations.
    fn merge_observation(&mut self, index: usize) {
        let has_nothing = |node: &Node| {
            let has_call =
                node.call.is_postponed() || node.call.is_tentative() || matches!(node.row, Row::Open | Row::Deferred);
            node.is_leased() && !has_call && node.replicas == [None; MAX_NODES]
        };
        if self.nodes[index].row == Row::Observation && self.nodes.iter().all(has_nothing) {
            self.nodes[index].row = Row::None;
            self.final_cdrs = self.final_cdrs.max(1);
        }
    }
}
