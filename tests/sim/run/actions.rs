//! Applies a script's actions to the simulated nodes and their network.

use super::Run;
use crate::call_log::{CallPlan, EgressTrunk};
use crate::faults::FaultAction;
use crate::fleet::{NodeSlot, RunningNode};
use crate::parties::PartyRole;
use crate::partners::{OrderedCall, PBX};
use crate::timeline::OperatorHangup;
use crate::wan;
use control::ControlPlane as _;
use local_cluster::PlannedFault;
use placement::{Liveness, shard_of};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

impl Run<'_> {
    pub(super) fn act(&mut self, fault: &FaultAction) {
        match fault {
            FaultAction::Planned(action) => self.act_planned(action),
            FaultAction::Crash(node) => self.kill(*node, false),
            FaultAction::PowerOff(node) => self.kill(*node, true),
            FaultAction::Panic(node) => {
                self.fleet.seats[*node].running.borrow().iter().for_each(|it| it.tree.inject_panics())
            }
            FaultAction::HangUp(node) => {
                self.timeline.hangups.push(OperatorHangup { node: *node, at: self.sim.elapsed() });
                self.fleet.seats[*node].running.borrow().iter().for_each(RunningNode::hang_up);
            }
            FaultAction::Remove(node) => self.remove(*node),
            FaultAction::AwaitRecovery => _ = self.until("the cluster has recovered", Self::is_whole),
            FaultAction::Restart => self.restart(),
            FaultAction::KeepImage(node) => self.fleet.seats[*node].disk.keep_image(),
            FaultAction::PutBack(node) => {
                self.kill(*node, true);
                self.fleet.seats[*node].disk.put_back();
            }
            FaultAction::LoseDisk(node) => {
                self.kill(*node, true);
                self.fleet.seats[*node].disk.replace();
                // Its CDR files stay, as if they had been collected.
                let data_dir = self.setup.folder.join(&self.fleet.seats[*node].node.name);
                let _ = std::fs::remove_dir_all(data_dir.join("recordings"));
            }
            FaultAction::Cut(one, other) => self.network.cut(*one, *other),
            FaultAction::Deafen { from, to } => self.network.deafen(*from, *to),
            FaultAction::Hold(one, other) => self.network.hold(*one, *other),
            FaultAction::Isolate(node) => self.network.isolate(*node),
            FaultAction::Stall(node) => self.network.stall(*node),
            FaultAction::Delay(ms) => self.network.set_delay(&self.sim, Some(Duration::from_millis(*ms))),
            FaultAction::Lose(share) => self.network.set_loss(f64::from(*share) / 10_000.0),
            FaultAction::Throttle(kbit) => wan::set_bandwidth(f64::from(*kbit) * 1000.0),
            FaultAction::Import(node) => self.start_import(*node),
            FaultAction::AwaitImport => self.await_import(),
            FaultAction::ImportTooMuch(node) => self.import_too_much(*node),
            FaultAction::Pay(node) => self.pay_promptly(*node),
            FaultAction::SetClock(node, ahead_ms) => self.fleet.seats[*node].set_clock(*ahead_ms),
            FaultAction::LoseUplink(node) => {
                // It drains itself.
                self.channels.note_drain();
                self.network.lose_uplink(*node);
            }
            FaultAction::LosePbx(node) => self.network.lose_partner(*node, super::partner(PBX)),
            FaultAction::Drain(node, draining) => self.drain(*node, *draining),
            FaultAction::StallDisk { node, ms } => {
                if self.is_up(*node) {
                    self.fleet.seats[*node].disk.stall(Duration::from_millis(*ms));
                }
            }
            FaultAction::PowerOffCoordinator => self.power_off_coordinator(),
            FaultAction::MoveDesk { desk, node } => self.desks[*desk].moves_to.set(Some(*node)),
            FaultAction::ForgetFlows => self.desks.iter().for_each(|desk| desk.nat.borrow_mut().forget_all()),
            FaultAction::CallOften => self.load.calls_often.set(true),
            FaultAction::CallSlowCarrier { node, ring_ms } => self.call_slow_carrier(*node, *ring_ms),
            FaultAction::PlaceLongCalls => self.load.long_calls.set(true),
            FaultAction::RingLong => self.load.rings_long.set(true),
            FaultAction::ExpectAudio(kind) => {
                let count = if *kind == PartyRole::NatCaller { self.desks.len() } else { self.fleet.seats.len() };
                self.faults.extend(self.parties.expect(*kind, count));
            }
            FaultAction::ExpectMovesUndoable => self.faults.extend(crate::owners::find_early_releases(&self.fleet)),
            FaultAction::Heal => self.heal(),
        }
        self.observe();
    }

    fn drain(&mut self, node: usize, draining: bool) {
        if let Some(running) = &*self.fleet.seats[node].running.borrow() {
            self.channels.note_drain();
            self.drained.insert(node);
            running.drain(draining);
        }
    }

    /// Undrains the nodes that the script has left draining. A request may have waited for a quorum until now.
    pub(super) fn undrain(&self) {
        for node in &self.drained {
            let Some(running) = self.fleet.seats[*node].running.borrow().clone() else { continue };
            let cluster = running.tables.cluster();
            if cluster.member(running.mesh.me()).is_some_and(|member| member.liveness == Liveness::Draining) {
                running.drain(false);
            }
        }
    }

    fn power_off_coordinator(&mut self) {
        let shard = shard_of(EgressTrunk::Ample.name());
        let owner = self.fleet.up().find(|(_, running)| running.acting().any(|acting| acting == shard));
        let place = owner.map_or(0, |(seat, _)| self.fleet.place(&seat.node.name));
        self.kill(place, true);
    }

    fn call_slow_carrier(&self, node: usize, ring_ms: u64) {
        let plan = CallPlan {
            kind: PartyRole::LongCaller,
            desk: None,
            trunk: EgressTrunk::Ample,
            ring_time: Duration::from_millis(ring_ms),
            talk_time: None,
            is_carrier_slow: true,
        };
        self.load.ordered.borrow_mut().push(OrderedCall { node, plan });
    }

    fn act_planned(&mut self, action: &PlannedFault) {
        let leader = self.fleet.leader();
        let meant = |target: &local_cluster::FaultTarget, run: &Self| -> Vec<String> {
            let nodes = target.nodes(&run.fleet.topology, leader.as_deref(), &run.affected);
            nodes.into_iter().map(|node| node.name.clone()).collect()
        };
        match action {
            PlannedFault::Kill(target) => {
                for name in meant(target, self) {
                    self.kill(self.fleet.place(&name), true);
                    self.affected.push(name);
                }
            }
            PlannedFault::Restart(target) => {
                for name in meant(target, self) {
                    self.start(self.fleet.place(&name));
                    self.affected.retain(|affected| *affected != name);
                }
            }
            PlannedFault::Stop(target) => {
                for name in meant(target, self) {
                    self.network.stall(self.fleet.place(&name));
                    self.affected.push(name);
                }
            }
            PlannedFault::Continue(target) => {
                for name in meant(target, self) {
                    self.network.unstall(self.fleet.place(&name));
                    self.affected.retain(|affected| *affected != name);
                }
            }
            PlannedFault::Cut(link) | PlannedFault::Heal(Some(link)) => {
                let pairs = link.pairs(&self.fleet.topology).into_iter();
                let pairs: Vec<_> =
                    pairs.map(|(a, b)| (self.fleet.place(&a.name), self.fleet.place(&b.name))).collect();
                let cuts = matches!(action, PlannedFault::Cut(_));
                for (a, b) in pairs {
                    if cuts { self.network.cut(a, b) } else { self.network.uncut(a, b) }
                }
            }
            PlannedFault::Heal(None) => self.network.heal(),
        }
    }

    /// Ends the process. If its machine fails too, no peer is notified.
    pub(super) fn kill(&mut self, node: usize, with_machine: bool) {
        let seat: Rc<NodeSlot> = Rc::clone(&self.fleet.seats[node]);
        if with_machine {
            self.network.set_dark(node, true);
            self.network.apply_pending(&self.sim);
            seat.disk.lose_unsynced();
        }
        seat.clear();
        if self.sim.is_host_running(seat.host) {
            self.sim.crash(seat.host);
            self.parties.note_death(seat.node.ip(), self.sim.elapsed());
        }
        self.observe();
    }

    fn remove(&mut self, node: usize) {
        let name = self.fleet.seats[node].node.name.clone();
        let (_, other) = self.fleet.up().find(|(seat, _)| seat.node.name != name).expect("another node runs");
        // The operator has taken the node out of DNS (docs/operate/drain.md).
        for desk in self.desks.iter().filter(|desk| desk.registered_at.get() == Some(node)) {
            desk.moves_to.set(Some((node + 1) % self.fleet.seats.len()));
        }
        let (control, drained) = (Arc::clone(&other.control), name.clone());
        let hand_over = other.runtime().spawn(async move {
            loop {
                let nodes = control.cluster().await.map(|cluster| cluster.nodes).unwrap_or_default();
                if nodes.iter().any(|node| node.name == drained && node.data_at_risk().is_none()) {
                    break;
                }
                tokio::time::sleep(Duration::from_millis(500)).await;
            }
        });
        self.until("the node reports that its data is safe", |_| hand_over.is_finished());
        self.act(&FaultAction::LoseDisk(node));
        let removal = other.runtime().spawn(async move {
            while other.control.remove(name.clone(), false).await.is_err() {
                tokio::time::sleep(Duration::from_millis(500)).await;
            }
        });
        self.until("the node is removed", |_| removal.is_finished());
    }

    pub(super) fn start(&mut self, node: usize) {
        self.network.set_dark(node, false);
        let host = self.fleet.seats[node].host;
        if !self.sim.is_host_running(host) {
            // A node cannot start on a stalled disk.
            self.fleet.seats[node].disk.end_stall();
            self.sim.bounce(host);
        }
    }

    pub(super) fn restart(&mut self) {
        (0..self.fleet.seats.len()).for_each(|node| self.start(node));
        self.affected.clear();
    }

    pub(super) fn heal(&mut self) {
        self.network.heal();
        self.network.set_loss(wan::NORMAL_LOSS);
        wan::set_bandwidth(wan::NORMAL_BITS_PER_SECOND);
        self.network.set_delay(&self.sim, None);
        self.undrain();
    }
}
