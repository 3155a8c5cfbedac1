//! The health conditions that a run waits for before it continues.

use super::Run;
use crate::office;
use crate::partners::{self, CHANNELS};
use crate::phones;
use placement::{SHARD_COUNT, shard_of};
use std::time::Duration;

impl Run<'_> {
    /// All nodes are up, reach each other and hold their leases, each serves its share of the shards, and every shard
    /// has a standby.
    pub(super) fn is_well(&mut self) -> bool {
        let nodes = self.fleet.seats.len();
        let share = usize::from(SHARD_COUNT) / nodes;
        let well = |running: &crate::fleet::RunningNode| {
            let acting = running.acting().count();
            running.leased()
                && running.mesh.peers().iter().filter(|peer| peer.is_up() && peer.linked).count() == nodes - 1
                && acting * 10 >= share * 9
                && acting * 10 <= share * 11 + 10
        };
        let up: Vec<_> = self.fleet.up().map(|(_, running)| running).collect();
        // Registrations are stored twice, so until each shard has a standby again, a failure may lose some.
        let kept_twice = up.iter().all(|running| {
            let cluster = running.tables.cluster();
            cluster.shards().iter().all(|shard| shard.backup.is_some() && shard.backup != shard.owner)
        });
        kept_twice
            && up.len() == nodes
            && up.iter().all(well)
            && up.iter().map(|running| running.acting().count()).sum::<usize>() == usize::from(SHARD_COUNT)
    }

    /// All is well and every node votes, up to the maximum of five: the next one may fail for good.
    pub(super) fn is_whole(&mut self) -> bool {
        let nodes = self.fleet.seats.len().min(5);
        let vote = |tables: &raft_store::Handle| tables.voters().len() == nodes && !tables.is_changing_voters();
        self.is_well() && self.fleet.up().all(|(_, running)| vote(&running.tables))
    }

    /// So it is, or the others do what the nodes did that are down.
    pub(super) fn is_calm(&mut self) -> bool {
        let (nodes, up) = (self.fleet.seats.len(), self.fleet.up().count());
        let down = self.fleet.seats.iter().filter(|seat| !self.sim.is_host_running(seat.host)).count();
        // A starting node is neither.
        self.is_whole() || down > 0 && up + down == nodes && self.acts_for_all()
    }

    /// Everything that the nodes know of their calls is in files, or has had its time.
    pub(super) fn has_written(&self, latest: Duration) -> bool {
        self.sim.elapsed() >= latest || self.fleet.up().all(|(_, running)| running.has_written())
    }

    /// Whether every node has the trunks. Applies them if a node has none yet.
    pub(super) fn has_trunks(&mut self) -> bool {
        let first = self.fleet.up().next();
        if let Some((_, running)) = first.filter(|_| !self.setup.ledger.has_asked_for_trunks()) {
            let tables = [partners::TABLES.to_owned(), office::tables(), phones::tables(), super::services::tables()];
            crate::clients::apply(&running, tables.concat());
        }
        self.fleet.up().all(|(_, running)| running.tables.view().trunk("carrier").is_some())
    }

    /// Switches the desk phones on, spread over the nodes, and waits until they are registered.
    pub(super) fn register_desks(&mut self) -> bool {
        for (number, desk) in self.desks.iter().enumerate() {
            desk.moves_to.set(Some(number % self.fleet.seats.len()));
        }
        self.until("the desk phones are registered", |run| {
            run.desks.iter().all(|desk| desk.registered_at.get().is_some())
        })
    }

    /// No desk phone is in a call.
    pub(super) fn are_desks_idle(&self) -> bool {
        !self.parties.talking.up.borrow().values().any(|party| party.kind.is_behind_nat())
    }

    pub(super) fn acts_for_all(&mut self) -> bool {
        self.fleet.up().map(|(_, running)| running.acting().count()).sum::<usize>() == usize::from(SHARD_COUNT)
    }

    /// The node that serves a phone's shard has its current contact, and no other.
    pub(super) fn knows_phones(&mut self) -> bool {
        let known = |(phone, contact): (&String, &String)| {
            let shard = shard_of(&format!("sip:{phone}@user.invalid"));
            let mut owner = self.fleet.up().filter(|(_, node)| node.acting().any(|acting| acting == shard));
            owner.any(|(_, node)| node.contacts_of(phone) == [contact.as_str()])
        };
        let registered = self.phones.registered.borrow();
        registered.len() == phones::PHONE_COUNT && registered.iter().all(known)
    }

    pub(super) fn uses_all(&mut self) -> bool {
        let used = self.fleet.up().filter_map(|(_, running)| running.standing("carrier")).map(|standing| standing.used);
        used.sum::<u32>() == CHANNELS
    }

    pub(super) fn done(&self) -> Vec<(u64, u64)> {
        self.fleet.up().map(|(_, running)| self.setup.ledger.done(running.mesh.me())).collect()
    }

    /// Each node has taken a change, and shown one, since.
    pub(super) fn has_taken_changes(&self, before: &[(u64, u64)]) -> bool {
        let now = self.done();
        now.len() == self.fleet.seats.len()
            && now.iter().enumerate().all(|(place, (made, seen))| {
                let (made_before, seen_before) = before.get(place).copied().unwrap_or_default();
                *made > made_before && *seen > seen_before
            })
    }
}
