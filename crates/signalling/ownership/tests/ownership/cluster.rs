//! A cluster with one answered call, reduced to what decides the call's ownership. The nodes execute the actions of the
//! real table; SIP, Raft and the CDR log are replaced by their guarantees.

use ownership::claim::{Claim, FormerNode};
use ownership::location::{CallVersion, Holdings, Location, RunningCall};
use ownership::{Action, Input, Lease, Permission, State};
use std::time::Duration;

/// The most nodes in a model.
pub(crate) const MAX_NODES: usize = 3;
/// The indices of the parties. The first is behind NAT.
pub(crate) const PARTIES: [usize; 2] = [0, 1];
/// The hashes of their legs.
pub(crate) const LEGS: [u64; 2] = [10, 11];

/// A node's CDR row of the call.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Row {
    None,
    Open,
    /// Closed, and final once no standby has the call.
    Deferred,
    /// It becomes the CDR only if no node has or writes one.
    Observation,
}

/// How far the takeover has got with one party.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Leg {
    Pending,
    Here,
    Stayed,
    Returned,
}

/// Why a call has ended on a node.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum End {
    /// A party has sent its BYE here. The other nodes are notified.
    Hangup,
    /// A party has not confirmed the takeover, the media has timed out, or another node has reported a hangup.
    Other,
}

/// A version of the call, as a checkpoint has it.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Checkpoint {
    pub(crate) takeovers: u32,
    /// The node that may still serve the call.
    pub(crate) former: usize,
}

/// A checkpoint that a node stores for another.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Replica {
    pub(crate) state: State,
    pub(crate) checkpoint: Checkpoint,
    /// Its sender's incarnation is over.
    pub(crate) is_orphaned: bool,
    /// The nodes that have owned the shard and lost it again since then.
    pub(crate) interim_owners: [bool; MAX_NODES],
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Node {
    pub(crate) is_running: bool,
    pub(crate) is_partitioned: bool,
    pub(crate) is_fenced: bool,
    pub(crate) is_draining: bool,
    pub(crate) reaches: [bool; 2],
    /// The call, whether it runs or is postponed.
    pub(crate) call: State,
    /// What it was restored from. A running call has one takeover more, unless it began here.
    pub(crate) origin: Checkpoint,
    pub(crate) takeovers: u32,
    /// An owner of the shard that could not be asked may have had the call.
    pub(crate) has_unasked_owner: bool,
    pub(crate) legs: [Leg; 2],
    pub(crate) end: Option<End>,
    /// The replicas, by their senders.
    pub(crate) replicas: [Option<Replica>; MAX_NODES],
    /// [`State::Ceded`], [`State::Crashed`] or [`State::Absent`].
    pub(crate) teardown: State,
    /// The takeovers of the call when the node stored its BYEs.
    pub(crate) teardown_takeovers: u32,
    pub(crate) row: Row,
    /// It has written the final CDR after a takeover.
    pub(crate) has_published: bool,
    pub(crate) owes_hangup_notice: bool,
    /// The node has rejoined since the call was replicated.
    pub(crate) is_call_fenced: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Party {
    /// The node to which it sends its media and its BYE.
    pub(crate) node: usize,
    /// The takeovers of the copy that has last re-invited it. It rejects the lower CSeq of a BYE that an earlier copy
    /// has stored (RFC 3261 §12.2.2).
    pub(crate) takeovers: u32,
    pub(crate) has_left: bool,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Cluster {
    pub(crate) nodes: Vec<Node>,
    pub(crate) parties: [Party; 2],
    pub(crate) shard_owner: usize,
    pub(crate) faults_left: u8,
    pub(crate) final_cdrs: u8,
    /// The node that last had both parties, unless it has crashed since.
    pub(crate) serving_node: Option<usize>,
    /// A node has ended the call for both parties while the serving node reached them.
    pub(crate) has_cut_working_call: bool,
}

impl Node {
    pub(crate) const NEW: Self = Self {
        is_running: true,
        is_partitioned: false,
        is_fenced: false,
        is_draining: false,
        reaches: [true; 2],
        call: State::Absent,
        origin: Checkpoint { takeovers: 0, former: 0 },
        takeovers: 0,
        has_unasked_owner: false,
        legs: [Leg::Here; 2],
        end: None,
        replicas: [None; MAX_NODES],
        teardown: State::Absent,
        teardown_takeovers: 0,
        row: Row::None,
        has_published: false,
        owes_hangup_notice: false,
        is_call_fenced: false,
    };

    pub(crate) const fn is_leased(&self) -> bool {
        self.is_running && !self.is_partitioned && !self.is_fenced
    }

    pub(crate) const fn lease(&self) -> Lease {
        if self.is_leased() { Lease::Held } else { Lease::Lost }
    }

    pub(crate) const fn permission(&self) -> Permission {
        self.call.permission(self.lease())
    }

    /// Whether the call has been started here and not dropped.
    pub(crate) fn runs_call(&self) -> bool {
        self.permission() != Permission::Gone
    }

    /// Whether the call's state belongs on a standby.
    pub(crate) fn wants_replica(&self) -> bool {
        self.call.is_postponed() || self.call == State::Tentative || (self.call.bills() && self.row == Row::Open)
    }

    /// Makes an open or deferred row an observation.
    pub(crate) fn abandon_row(&mut self) {
        if self.row != Row::None {
            self.row = Row::Observation;
        }
    }

    /// Resets what no longer matters, so that equal situations are one state.
    pub(crate) fn forget_unused(&mut self) {
        if !self.call.is_postponed() && !self.call.is_tentative() {
            self.origin = Self::NEW.origin;
        }
        if self.call == State::Absent {
            self.is_call_fenced = false;
        }
        if !self.runs_call() {
            self.legs = Self::NEW.legs;
            self.end = None;
        }
        if !self.call.is_postponed()
            && !self.call.is_tentative()
            && (self.row != Row::Open || self.legs == [Leg::Here; 2])
        {
            self.has_unasked_owner = false;
        }
        if self.teardown == State::Absent {
            self.teardown_takeovers = 0;
        }
        if self.call == State::Absent && self.row == Row::None {
            self.takeovers = 0;
        }
    }

    fn holdings(&self, index: usize, asker: usize) -> Holdings {
        let version = CallVersion { takeovers: self.takeovers, node: index as u64 };
        let legs = (self.legs == [Leg::Here; 2]).then_some(LEGS);
        let running = RunningCall { state: self.call, version, has_ended: self.end.is_some(), legs };
        let is_foreign = |sender: usize| self.replicas[sender].is_some_and(|it| sender != asker || it.is_orphaned);
        Holdings {
            is_leased: self.is_leased(),
            running: self.runs_call().then_some(running),
            is_postponed: self.call.is_postponed(),
            has_checkpoint: (0..MAX_NODES).any(is_foreign),
            has_final_cdr: self.has_published || (self.row == Row::Deferred && index != asker),
            undecided_cdr: matches!(self.row, Row::Deferred | Row::Observation).then_some(version),
            past_legs: None,
        }
    }
}

impl Cluster {
    /// Node 0 has the call and node 1 its replica. Any third node has the secondary replica if it `has_secondary`.
    pub(crate) fn new(size: usize, faults: u8, has_secondary: bool) -> Self {
        let mut cluster = Self {
            nodes: vec![Node::NEW; size],
            parties: [Party { node: 0, takeovers: 0, has_left: false }; 2],
            shard_owner: 0,
            faults_left: faults,
            final_cdrs: 0,
            serving_node: Some(0),
            has_cut_working_call: false,
        };
        cluster.nodes[0].call = State::Owner;
        cluster.nodes[0].row = Row::Open;
        cluster.replicate(0, 1, Input::Replicated);
        if has_secondary {
            cluster.replicate(0, 2, Input::ReplicatedSecond);
        }
        cluster
    }

    pub(crate) fn replicate(&mut self, sender: usize, standby: usize, input: Input) {
        let node = self.nodes[sender];
        let own = Checkpoint { takeovers: node.takeovers, former: sender };
        let checkpoint = if node.call.is_postponed() || node.call.is_tentative() { node.origin } else { own };
        let mut state = State::Absent;
        state.handle(input, Lease::Held);
        let replica = Replica { state, checkpoint, is_orphaned: false, interim_owners: [false; MAX_NODES] };
        self.nodes[standby].replicas[sender] = Some(replica);
    }

    pub(crate) fn apply_to_replica(&mut self, holder: usize, sender: usize, input: Input) -> Option<Action> {
        let replica = &mut self.nodes[holder].replicas[sender];
        let action = replica.as_mut()?.state.handle(input, Lease::Held);
        if action == Some(Action::DropReplica) {
            *replica = None;
        }
        action
    }

    /// Applies an input to a node's call, and executes the action.
    #[allow(clippy::wildcard_enum_match_arm, reason = "the events execute the other actions")]
    pub(crate) fn apply(&mut self, index: usize, input: Input) -> Option<Action> {
        let node = &mut self.nodes[index];
        let was_tentative = node.call.is_tentative();
        let action = node.call.handle(input, node.lease());
        node.is_call_fenced &= action != Some(Action::Resume);
        if node.is_call_fenced {
            node.call.handle(Input::Fenced, node.lease());
        }
        // A tentative takeover writes no row.
        if was_tentative && input == Input::Committed {
            node.row = Row::Open;
        }
        match action? {
            Action::TakeOver | Action::TakeOverAndEnd => {
                node.takeovers = node.origin.takeovers + 1;
                node.legs = [Leg::Pending; 2];
                node.end = None;
                if !node.call.is_tentative() {
                    node.row = Row::Open;
                }
            }
            Action::Resume if node.legs == [Leg::Here; 2] && node.end.is_none() => {
                for party in PARTIES.into_iter().filter(|party| node.reaches[*party]) {
                    self.parties[party].node = index;
                    self.parties[party].takeovers = node.takeovers;
                }
            }
            Action::Leave => node.row = Row::None,
            Action::Cede => {
                node.call = State::Absent;
                node.teardown = State::Ceded;
                node.teardown_takeovers = node.takeovers;
                node.abandon_row();
            }
            Action::Abandon => node.abandon_row(),
            Action::EndCall if node.end.is_none() => self.end_call(index, End::Other),
            _ => {}
        }
        action
    }

    /// Offers a checkpoint to the shard's owner. Returns whether it is accepted.
    pub(crate) fn offer(&mut self, checkpoint: Checkpoint, is_drain: bool, interim_owners: [bool; MAX_NODES]) -> bool {
        let index = self.shard_owner;
        let node = self.nodes[index];
        let has_finished = node.call == State::Absent && (node.has_published || node.row == Row::Deferred);
        let state = if has_finished { State::Finished } else { node.call };
        let input = if checkpoint.former == index { Input::OwnCheckpointReceived } else { Input::OfferReceived };
        let action = state.next(input, node.lease()).and_then(|transition| transition.action);
        if action == Some(Action::RefuseOfferAndCede) {
            self.apply(index, Input::TakenElsewhere);
        }
        if action != Some(Action::Examine) {
            return action == Some(Action::IgnoreOffer);
        }
        let former = if checkpoint.former == index {
            FormerNode::NotServing
        } else if is_drain {
            FormerNode::Draining
        } else if self.has_closed_port(checkpoint.former) {
            FormerNode::Down
        } else {
            FormerNode::Silent
        };
        let claim = Claim {
            former,
            is_answered: true,
            age: Duration::ZERO,
            overdue: Duration::ZERO,
            awaited_parties: PARTIES.into_iter().filter(|party| former.awaits_party(true, *party == 0)).count(),
            parties: 2,
            is_linked: false,
        };
        let is_unasked = |other: usize| interim_owners[other] && other != index && !self.nodes[other].is_leased();
        self.nodes[index].has_unasked_owner = (0..self.nodes.len()).any(is_unasked);
        self.nodes[index].origin = checkpoint;
        self.apply(index, claim.classify());
        true
    }

    /// Whether a node's process is gone, and its machine says so.
    pub(crate) fn has_closed_port(&self, index: usize) -> bool {
        !self.nodes[index].is_running && !self.nodes[index].is_partitioned
    }

    /// Asks all members about the call. A fenced one need not reply if the asker `has_dropped` the call.
    pub(crate) fn locate(&self, asker: usize, has_dropped: bool) -> Location {
        let takeovers = if has_dropped { self.nodes[asker].teardown_takeovers } else { self.nodes[asker].takeovers };
        let version = CallVersion { takeovers, node: asker as u64 };
        let mut reports = Vec::new();
        for (index, node) in self.nodes.iter().enumerate() {
            if node.is_leased() {
                reports.push(Some(node.holdings(index, asker).report(version)));
            } else if !(has_dropped && node.is_fenced) {
                reports.push(None);
            }
        }
        Location::of(&reports)
    }

    /// Ends the call on a node. It sends its BYEs at once if it may, and otherwise when it closes the CDR.
    pub(crate) fn end_call(&mut self, index: usize, end: End) {
        let node = &mut self.nodes[index];
        node.end = Some(end);
        let is_free = node.permission() == Permission::Free;
        node.owes_hangup_notice = end == End::Hangup && !is_free;
        if is_free || end == End::Hangup {
            self.send_byes(index, |_| true);
        }
    }

    /// Sends BYE to the parties that a node reaches, if that `is_due`.
    pub(crate) fn send_byes(&mut self, index: usize, is_due: impl Fn(usize) -> bool) {
        let is_up = self.parties.iter().all(|party| !party.has_left);
        let is_served = self.serving_node.is_some_and(|serving| self.nodes[serving].reaches == [true; 2]);
        for party in PARTIES {
            if is_due(party) && self.nodes[index].reaches[party] {
                self.has_cut_working_call |= is_up && is_served;
                self.parties[party].has_left = true;
            }
        }
    }
}
