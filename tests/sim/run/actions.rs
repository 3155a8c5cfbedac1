//! Applies a script's actions to the simulated nodes and their network.

use super::{INTER_SITE_LATENCY_MS, INTRA_SITE_LATENCY_MS, Run};
use crate::faults::FaultAction;
use crate::fleet::{NodeSlot, RunningNode};
use crate::parties::PartyRole;
use crate::partners::{OFFICE_USERS, PBX};
use control::ControlPlane as _;
use local_cluster::PlannedFault;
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
                self.parties.note_outage(self.fleet.seats[*node].node.ip(), self.sim.elapsed());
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
            FaultAction::Delay(ms) => self.delay(*ms),
            FaultAction::Lose(share) => {
                self.has_lost_messages = true;
                self.sim.set_fail_rate(f64::from(*share) / 10_000.0);
            }
            FaultAction::SetClock(node, ahead_ms) => self.fleet.seats[*node].set_clock(*ahead_ms),
            FaultAction::LoseUplink(node) => {
                // It drains itself.
                self.channels.note_drain();
                self.network.lose_uplink(*node);
            }
            FaultAction::LosePbx(node) => self.network.lose_partner(*node, super::partner(PBX)),
            FaultAction::Drain(node, draining) => {
                if let Some(running) = &*self.fleet.seats[*node].running.borrow() {
                    self.channels.note_drain();
                    running.drain(*draining);
                }
            }
            FaultAction::PlaceLongCalls => self.load.long_calls.set(true),
            FaultAction::RingLong => self.load.rings_long.set(true),
            FaultAction::ExpectAudio(kind) => {
                // Each node has one caller of each kind, as far as there are phones.
                let phones = if *kind == PartyRole::NatCaller { OFFICE_USERS.len() } else { usize::MAX };
                self.faults.extend(self.parties.expect(*kind, self.fleet.seats.len().min(phones)));
            }
            FaultAction::Heal => self.heal(),
        }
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
    }

    fn remove(&mut self, node: usize) {
        let name = self.fleet.seats[node].node.name.clone();
        let (_, other) = self.fleet.up().find(|(seat, _)| seat.node.name != name).expect("another node runs");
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

    fn start(&mut self, node: usize) {
        self.network.set_dark(node, false);
        let host = self.fleet.seats[node].host;
        if !self.sim.is_host_running(host) {
            self.sim.bounce(host);
        }
    }

    pub(super) fn restart(&mut self) {
        (0..self.fleet.seats.len()).for_each(|node| self.start(node));
        self.affected.clear();
    }

    pub(super) fn heal(&mut self) {
        self.network.heal();
        self.sim.set_fail_rate(0.0);
        self.delay(INTER_SITE_LATENCY_MS);
    }

    pub(super) fn delay(&self, far_ms: u64) {
        let nodes = &self.fleet.topology.nodes;
        for one in 0..nodes.len() {
            for other in one + 1..nodes.len() {
                let near = nodes[one].site == nodes[other].site;
                let longest = Duration::from_millis(if near { INTRA_SITE_LATENCY_MS } else { far_ms });
                self.network.delay(&self.sim, one, other, longest);
            }
        }
    }
}
