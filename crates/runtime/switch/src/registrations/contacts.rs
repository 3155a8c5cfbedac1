//! This node's registration bindings: the rows of the AoRs that it owns or is standby for. Calls read them, and the AoR
//! actors write them.

use super::disk::RegistrationDiskStore;
use super::wire::{AOR_PAGE_BYTES, AorReplicas, LEGACY_AOR_VERSION_STAMP, MAX_PAGE_AORS};
use crate::error::Error;
use crate::feed::{EventFeed, EventReport};
use crate::hops::NextHops;
use ::call::input::NextHop;
use ::registrar::{Aor, Binding, Registrar, Row, VersionStamp};
use parking_lot::Mutex;
use placement::{NodeId, shard_of};
use primitives::clock::{Instant, Now, Wall};
use sip::uri::Uri;
use sip::{Flow, Transport};
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

/// Maximum AoRs per cluster shard.
const MAX_AORS_PER_SHARD: usize = 8_000;
/// Maximum AoRs waiting to be replicated; any beyond are replicated at their next REGISTER. Half of this capacity is
/// reserved for updates to standbys and owners.
const MAX_UNREPLICATED_AORS: usize = 100_000;

/// A pending replication update: the node that lacks an AoR's latest state, and the AoR. The node is one that the AoR's
/// phones registered through, or `None` for the standby or owner of the AoR's shard.
pub(super) type PendingAorReplication = (Option<NodeId>, Box<str>);

/// This node's registration bindings.
#[derive(Clone)]
pub struct RegisteredContacts {
    /// One store per cluster shard, so that taking over or dropping a shard touches no other.
    shards: Arc<Vec<Mutex<Registrar>>>,
    /// For each cluster shard, the epoch (ownership period) in which this node finished fetching the shard's
    /// registrations from all other nodes.
    fetched_epochs: Arc<Vec<AtomicU32>>,
    /// The AoRs whose latest state must still be sent to other nodes, each with a counter that increases on every
    /// change.
    missing_replicas: Arc<Mutex<BTreeMap<PendingAorReplication, u64>>>,
    /// Persistent storage; `None` in simulations.
    disk: Option<Arc<RegistrationDiskStore>>,
    /// Where added and lost bindings are reported.
    pub(crate) feed: Arc<EventFeed>,
}

/// The values that version a write to an AoR: the epoch (ownership period) of its shard and the incarnation (membership
/// period) of the shard's owner.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct AorWriteEpoch {
    pub(super) epoch: u32,
    pub(super) incarnation: u64,
}

impl Default for RegisteredContacts {
    fn default() -> Self {
        let now = steady_time(supervise::now());
        let shards = (0..placement::SHARD_COUNT).map(|_| Mutex::new(Registrar::new(now, MAX_AORS_PER_SHARD))).collect();
        let whole = (0..placement::SHARD_COUNT).map(|_| AtomicU32::new(0)).collect();
        Self {
            shards: Arc::new(shards),
            fetched_epochs: Arc::new(whole),
            missing_replicas: Arc::default(),
            disk: None,
            feed: Arc::default(),
        }
    }
}

/// An address of record with its bindings, for listings.
#[derive(Clone, Debug)]
pub struct ListedAor {
    /// The address of record.
    pub aor: Arc<str>,
    /// The address's bindings, preferred ones first; empty if they have just expired.
    pub bindings: Vec<ListedBinding>,
}

/// One binding, for listings.
#[derive(Clone, Debug)]
pub struct ListedBinding {
    /// The SIP user or PBX.
    pub name: String,
    /// The registered Contact.
    pub contact: String,
    /// Seconds until the binding expires.
    pub expires: u32,
    /// The transport over which the REGISTER arrived.
    pub transport: &'static str,
    /// The User-Agent header.
    pub user_agent: String,
    /// The source address of the binding's last REGISTER.
    pub source: SocketAddr,
    /// Seconds since the binding's last REGISTER; at most the uptime of this node.
    pub age: u64,
}

/// The clock for stored registrations. Its wall time follows the monotonic clock, so a jump of the real clock neither
/// ends nor extends a registration.
fn steady_time(now: Now) -> Now {
    Now { wall: Wall(now.mono.as_micros() / 1000), ..now }
}

impl RegisteredContacts {
    /// Loads the registrations that an earlier process stored in `folder`. Reads every row, which may take seconds.
    ///
    /// # Errors
    /// [`Error::DataDir`].
    pub(crate) fn open(folder: &Path) -> Result<Self, Error> {
        let disk = Arc::new(RegistrationDiskStore::open(folder)?);
        let contacts = Self { disk: Some(Arc::clone(&disk)), ..Self::default() };
        disk.load_registrations(&contacts);
        Ok(contacts)
    }

    /// The persistent storage, if any.
    pub(super) const fn disk_store(&self) -> Option<&Arc<RegistrationDiskStore>> {
        self.disk.as_ref()
    }

    fn mark_changed(&self, name: &Arc<str>) {
        if let Some(disk) = &self.disk {
            disk.mark_changed(name);
        }
    }

    /// Waits until all changes so far would survive a process crash.
    pub(crate) async fn wait_until_written(&self) {
        if let Some(disk) = &self.disk {
            disk.wait_until_written().await;
        }
    }

    /// Restores an AoR's bindings from disk after a restart, and returns whether any remain. `passed` is the time since
    /// they were written, in milliseconds, and `edge` is the ID that this node had then.
    pub(super) fn restore_from_disk(&self, copies: &AorReplicas, passed: u64, edge: NodeId, now: Now) -> bool {
        let calls = steady_time(now);
        let sent = Now { wall: Wall(copies.at.0.saturating_add(passed)), ..now };
        copies.iter().any(|(name, row, stamp)| {
            let name = Arc::<str>::from(name);
            let Some(Ok(mut aor)) = row.map(|row| Aor::wake(Arc::clone(&name), row, sent)) else { return false };
            aor.handle_timeout(now);
            aor.handle_restart(edge);
            let row = aor.checkpoint(calls);
            row.is_some() && self.shard_store(&name).lock().write(calls, &name, row, stamp).is_ok()
        })
    }

    /// The bindings that are `wanted`, with their AoRs, of the shards due in round `round` out of `rounds`. Only every
    /// `of`-th shard is searched, starting at index `share`, and only if `acts` returns `true` for it.
    pub(super) fn bindings_due_in_round(
        &self,
        (share, of): (usize, usize),
        (round, rounds): (usize, usize),
        now: Now,
        acts: impl Fn(u16) -> bool,
        wanted: impl Fn(&Binding) -> bool,
    ) -> Vec<(Arc<str>, Binding)> {
        let shards = self.shards.iter().zip(0_u16..).skip(share).step_by(of).skip(round).step_by(rounds);
        let mut found = Vec::new();
        for (rows, _) in shards.filter(|(_, shard)| acts(*shard)) {
            let rows = rows.lock();
            let aors = rows.rows().filter_map(|(name, row)| Aor::wake(Arc::clone(name), row, steady_time(now)).ok());
            for aor in aors {
                let bindings = aor.contacts(now.mono).into_iter().filter(|binding| wanted(binding));
                found.extend(bindings.map(|binding| (Arc::clone(aor.name()), binding.clone())));
            }
        }
        found
    }

    fn shard_store(&self, aor: &str) -> &Mutex<Registrar> {
        &self.shards[usize::from(shard_of(aor))]
    }

    /// Where calls to `aor` go, preferred contacts first; empty if nothing is registered here.
    #[must_use]
    pub fn next_hops(&self, aor: &str, now: Now) -> NextHops {
        self.find_bindings(aor, now).map_or_else(NextHops::new, |aor| hops_of(&aor, now, |_| true))
    }

    /// The bindings that this node stores for an address of record, if any.
    pub(super) fn find_bindings(&self, aor: &str, now: Now) -> Option<Aor> {
        self.shard_store(aor).lock().peek(steady_time(now), aor)
    }

    /// The AoRs whose bindings were made with a credential that is no longer valid, according to `holds`. Only every
    /// `of`-th shard is searched, starting at index `share`.
    pub(super) fn list_aors_with_revoked_credentials(
        &self,
        share: usize,
        of: usize,
        holds: impl Fn(&str, u32) -> bool,
    ) -> Vec<Arc<str>> {
        let shards = self.shards.iter().skip(share).step_by(of);
        let of_shard = |rows: &Mutex<Registrar>| {
            let rows = rows.lock();
            let revoked = rows.rows().filter(|(name, row)| !holds(name, row.grant));
            revoked.map(|(name, _)| Arc::clone(name)).collect::<Vec<_>>()
        };
        shards.flat_map(of_shard).collect()
    }

    /// All AoRs stored on this node.
    pub(super) fn list_all_aor_names(&self) -> Vec<Arc<str>> {
        let of_shard =
            |rows: &Mutex<Registrar>| rows.lock().rows().map(|(name, _)| Arc::clone(name)).collect::<Vec<_>>();
        self.shards.iter().flat_map(of_shard).collect()
    }

    /// Records that a shard's registrations have been fetched from all other nodes in this epoch.
    pub(super) fn mark_shard_fetched(&self, shard: u16, epoch: u32) {
        self.fetched_epochs[usize::from(shard)].store(epoch, Ordering::Relaxed);
    }

    /// Whether this node has fetched a shard's registrations from all other nodes in this epoch (ownership period).
    pub(super) fn is_shard_fetched(&self, shard: u16, epoch: u32) -> bool {
        self.fetched_epochs[usize::from(shard)].load(Ordering::Relaxed) == epoch
    }

    /// Queues an AoR for replication to its shard's standby or owner, as soon as that node is reachable.
    pub(super) fn queue_aor_for_replication(&self, aor: &str) {
        self.note_missing_replica((None, aor.into()));
    }

    /// Records that another node lacks an AoR's latest state.
    pub(super) fn note_missing_replica(&self, lack: PendingAorReplication) {
        let mut lacking = self.missing_replicas.lock();
        let is_full = lacking.len() >= if lack.0.is_none() { MAX_UNREPLICATED_AORS } else { MAX_UNREPLICATED_AORS / 2 };
        match lacking.entry(lack) {
            Entry::Occupied(mut known) => *known.get_mut() += 1,
            Entry::Vacant(new) if !is_full => {
                new.insert(0);
            }
            Entry::Vacant(_) => {}
        }
    }

    /// The AoRs whose latest state must still be sent to other nodes, each with its change counter.
    pub(super) fn missing_replicas(&self) -> BTreeMap<PendingAorReplication, u64> {
        self.missing_replicas.lock().clone()
    }

    /// Removes a pending replication update that was delivered or is unnecessary. It stays if the AoR has changed since
    /// its change counter was `number`.
    pub(super) fn clear_missing_replica(&self, lack: &PendingAorReplication, number: u64) {
        let mut lacking = self.missing_replicas.lock();
        if lacking.get(lack) == Some(&number) {
            lacking.remove(lack);
        }
    }

    /// Loads the bindings of `aor` into a state machine.
    pub(super) fn load_bindings(&self, aor: &Arc<str>, now: Now) -> Aor {
        self.shard_store(aor).lock().peek(steady_time(now), aor).unwrap_or_else(|| Aor::new(Arc::clone(aor)))
    }

    /// Stores the current bindings of an AoR's state machine.
    pub(super) fn store_bindings(&self, aor: &Aor, turn: AorWriteEpoch, now: Now) -> Result<(), ::registrar::Error> {
        let at = now.wall;
        let now = steady_time(now);
        let mut rows = self.shard_store(aor.name()).lock();
        let row = aor.checkpoint(now);
        if row.is_none() && !rows.contains(aor.name()) {
            return Ok(());
        }
        let stamp = rows.stamp(aor.name()).next(turn.epoch, turn.incarnation);
        rows.write(now, aor.name(), row, stamp)?;
        drop(rows);
        self.mark_changed(aor.name());
        let report =
            |change: &_| EventReport::Binding { aor: Arc::clone(aor.name()), change: Clone::clone(change), at };
        self.feed.queue_reports(|| aor.effects().map(report));
        Ok(())
    }

    /// Drops expired bindings in every `of`-th shard from index `share`. Standbys drop them too, so an expiry is
    /// reported to the event log only for shards for which `acts` is true.
    pub(super) fn drop_expired(&self, share: usize, of: usize, now: Now, acts: impl Fn(u16) -> bool) {
        for rows in self.shards.iter().skip(share).step_by(of) {
            let mut rows = rows.lock();
            rows.handle_timeout(steady_time(now));
            while let Some((aor, change)) = rows.poll_effect() {
                self.mark_changed(&aor);
                self.feed.queue_reports(|| {
                    acts(shard_of(&aor)).then_some(EventReport::Binding { aor, change, at: now.wall })
                });
            }
        }
    }

    /// The AoRs with a binding that expires `within` this time, in every `of`-th shard from index `share`.
    pub(super) fn list_expiring(&self, share: usize, of: usize, now: Now, within: Duration) -> Vec<Arc<str>> {
        let limit = steady_time(now.after(within)).wall;
        let mut names = Vec::new();
        for rows in self.shards.iter().skip(share).step_by(of) {
            names.extend(rows.lock().rows().filter(|(_, row)| row.expires <= limit).map(|(name, _)| Arc::clone(name)));
        }
        names
    }

    /// Applies [`Aor::extend_bindings`] atomically, and returns whether it changed any. Without a `turn` the row keeps
    /// its version, and so overrules no other node's.
    pub(super) fn extend_bindings(
        &self,
        name: &Arc<str>,
        turn: Option<AorWriteEpoch>,
        now: Now,
        until: impl Fn(&Binding) -> Option<Instant>,
    ) -> bool {
        let now = steady_time(now);
        let mut rows = self.shard_store(name).lock();
        let Some(mut aor) = rows.peek(now, name) else { return false };
        if !aor.extend_bindings(until) {
            return false;
        }
        let stamp = rows.stamp(name);
        let stamp = turn.map_or(stamp, |turn| stamp.next(turn.epoch, turn.incarnation));
        // Cannot be full: the row is already stored.
        let _ = rows.write(now, name, aor.checkpoint(now), stamp);
        drop(rows);
        self.mark_changed(name);
        true
    }

    /// The state of these AoRs, for sending to another node.
    pub(super) fn export_replicas<'a>(&self, aors: impl IntoIterator<Item = &'a str>, now: Now) -> AorReplicas {
        let now = steady_time(now);
        let mut copies = AorReplicas { at: now.wall, ..AorReplicas::default() };
        for aor in aors {
            let rows = self.shard_store(aor).lock();
            copies.push(aor, rows.peek(now, aor).and_then(|aor| aor.checkpoint(now)), rows.stamp(aor));
        }
        copies
    }

    /// Merges registration rows from another node where they are newer than ours. Returns the shards that changed. A
    /// row that fails does not block the others.
    pub(super) fn merge_replicas(&self, copies: &AorReplicas, now: Now) -> Result<BTreeSet<u16>, ::registrar::Error> {
        let mut news = BTreeSet::new();
        let mut all = Ok(());
        for (name, row, stamp) in copies.iter() {
            match self.merge_row(name, row, stamp, copies.at, now) {
                Ok(true) => {
                    news.insert(shard_of(name));
                }
                Ok(false) => {}
                Err(error) => all = Err(error),
            }
        }
        all.map(|()| news)
    }

    /// Merges one AoR's row from another node, and returns whether it was newer than the local row.
    fn merge_row(
        &self,
        name: &str,
        row: Option<&Row>,
        stamp: VersionStamp,
        sent: Wall,
        now: Now,
    ) -> Result<bool, ::registrar::Error> {
        let calls = steady_time(now);
        let aor = Arc::<str>::from(name);
        // A row's times are on the sender's clock, so count the remaining time from now.
        let woken = row.map(|row| Aor::wake(Arc::clone(&aor), row, Now { wall: sent, ..now })).transpose()?;
        let mut rows = self.shard_store(name).lock();
        let before = rows.stamp(name);
        let is_news = stamp > before || stamp == LEGACY_AOR_VERSION_STAMP && before == LEGACY_AOR_VERSION_STAMP;
        if is_news {
            rows.write(calls, &aor, woken.and_then(|aor| aor.checkpoint(calls)), stamp)?;
        } else if stamp < before
            && let Some(theirs) = woken
            && let Some(mut ours) = rows.peek(calls, name)
            && ours.adopt_refreshes(&theirs)
        {
            // An isolated node that had no copy gives its row a lower version, although the REGISTER was later.
            rows.write(calls, &aor, ours.checkpoint(calls), before.next(0, 0))?;
        } else {
            return Ok(false);
        }
        drop(rows);
        self.mark_changed(&aor);
        Ok(true)
    }

    /// The next page of this node's registrations in these cluster shards, ordered by shard and name.
    pub(super) fn export_page(&self, shards: &[u16], after: Option<&str>, now: Now) -> AorReplicas {
        let mut page = AorReplicas { at: steady_time(now).wall, ..AorReplicas::default() };
        let first = after.map(shard_of);
        let asked: BTreeSet<u16> = shards.iter().map(|shard| shard % placement::SHARD_COUNT).collect();
        let mut bytes = 0;
        for shard in asked.range(first.unwrap_or(0)..) {
            let after = if first == Some(*shard) { after } else { None };
            let rows = self.shards[usize::from(*shard)].lock();
            let mut found: Vec<_> =
                rows.writings().filter(|(name, ..)| after.is_none_or(|after| &***name > after)).collect();
            found.sort_unstable_by(|a, b| a.0.cmp(b.0));
            for (name, row, stamp) in found {
                if page.rows.len() == MAX_PAGE_AORS || bytes > AOR_PAGE_BYTES {
                    page.more = true;
                    return page;
                }
                bytes += name.len() + row.map_or(0, Row::bytes);
                page.push(name, row.cloned(), stamp);
            }
        }
        page
    }

    /// Drops a cluster shard's registrations, except for AoRs with phones registered through this node.
    pub(super) fn drop_shard(&self, shard: u16, me: NodeId) {
        let now = steady_time(supervise::now());
        let mut rows = self.shards[usize::from(shard)].lock();
        let is_kept = |name: &str, row: Option<&Row>| row.is_some_and(|row| is_over(me, name, row, now));
        let gone: BTreeSet<Arc<str>> =
            rows.writings().filter(|(name, row, _)| !is_kept(name, *row)).map(|(name, ..)| Arc::clone(name)).collect();
        if gone.is_empty() {
            return;
        }
        let former = std::mem::replace(&mut *rows, Registrar::new(now, MAX_AORS_PER_SHARD));
        for (name, row, stamp) in former.writings().filter(|(name, ..)| !gone.contains(*name)) {
            // Cannot be full: the row was already stored.
            let _ = rows.write(now, name, row.cloned(), stamp);
        }
        drop(rows);
        gone.iter().for_each(|name| self.mark_changed(name));
    }

    /// Updates the metrics. Each AoR is counted once by its shard's owner and once by its standby. Leftover rows of
    /// shards that have moved are not counted.
    pub(super) fn publish_metrics(&self, cluster: &placement::Cluster, me: NodeId) {
        let mut owned = 0;
        let mut backed_up = 0;
        for (shard, rows) in cluster.shards().iter().zip(self.shards.iter()) {
            if shard.owner.is_none_or(|owner| owner == me) {
                owned += rows.lock().len();
            } else if shard.backup == Some(me) {
                backed_up += rows.lock().len();
            }
        }
        #[allow(clippy::cast_precision_loss, reason = "gauges are floats")]
        let set = |gauge: metrics::Gauge, count: usize| gauge.set(count as f64);
        set(metrics::gauge!("tandem_registrations"), owned);
        set(metrics::gauge!("tandem_registrations_backed_up"), backed_up);
        let lacking = self.missing_replicas.lock().keys().filter(|(edge, _)| edge.is_none()).count();
        set(metrics::gauge!("tandem_registrations_lacking"), lacking);
    }

    /// The number of AoRs with a binding, including those held as standby.
    #[must_use]
    pub fn len(&self) -> usize {
        self.count_aors(|_| true)
    }

    /// Whether nothing is registered.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The number of AoRs in the selected cluster shards.
    #[must_use]
    pub fn count_aors(&self, shows: impl Fn(u16) -> bool) -> usize {
        (0..placement::SHARD_COUNT)
            .filter(|shard| shows(*shard))
            .map(|shard| self.shards[usize::from(shard)].lock().len())
            .sum()
    }

    /// Calls `visit` with each AoR in the selected cluster shards.
    pub fn for_each_name(&self, shows: impl Fn(u16) -> bool, mut visit: impl FnMut(&str)) {
        for shard in (0..placement::SHARD_COUNT).filter(|shard| shows(*shard)) {
            self.shards[usize::from(shard)].lock().rows().for_each(|(name, _)| visit(name));
        }
    }

    /// The first `limit` AoRs after `after`, by name, in the selected cluster shards. A full page means that more may
    /// follow. Scans every row of those shards.
    #[must_use]
    pub fn list_aors(
        &self,
        after: Option<&str>,
        limit: usize,
        now: Now,
        shows: impl Fn(u16) -> bool,
    ) -> Vec<ListedAor> {
        self.list_matching(after, limit, now, shows, |_| true)
    }

    /// Lists one page of AoRs like [`RegisteredContacts::list_aors`], but only those for which `matches` is true.
    #[must_use]
    pub fn list_matching(
        &self,
        after: Option<&str>,
        limit: usize,
        now: Now,
        shows: impl Fn(u16) -> bool,
        matches: impl Fn(&str) -> bool,
    ) -> Vec<ListedAor> {
        // A max-heap, so the greatest name is evicted for a smaller one.
        let mut first: BinaryHeap<Arc<str>> = BinaryHeap::new();
        for shard in (0..placement::SHARD_COUNT).filter(|shard| shows(*shard)) {
            let rows = self.shards[usize::from(shard)].lock();
            for (name, _) in rows.rows() {
                let full = first.len() >= limit;
                let fits = !full || first.peek().is_some_and(|greatest| name < greatest);
                if fits && after.is_none_or(|after| &**name > after) && matches(name) {
                    first.push(Arc::clone(name));
                    if full {
                        first.pop();
                    }
                }
            }
        }
        first.into_sorted_vec().into_iter().map(|aor| self.describe_aor(aor, now)).collect()
    }

    fn describe_aor(&self, aor: Arc<str>, now: Now) -> ListedAor {
        let found = self.shard_store(&aor).lock().peek(steady_time(now), &aor);
        let contacts = found.as_ref().map_or_else(Vec::new, |found| found.contacts(now.mono));
        let bindings = contacts.into_iter().map(|one| describe_binding(&aor, one, now)).collect();
        ListedAor { aor, bindings }
    }
}

/// Decodes the AoR in another node's response.
pub(super) fn aor_in(copies: &AorReplicas, now: Now) -> Option<Aor> {
    let (name, Some(row), _) = copies.iter().next()? else { return None };
    Aor::wake(Arc::from(name), row, Now { wall: copies.at, ..now }).ok()
}

/// Whether any phone of this AoR registered through the node `me`. The wall time in `now` must be on the same clock as
/// the times in `row`.
pub(super) fn is_over(me: NodeId, name: &str, row: &Row, now: Now) -> bool {
    let aor = Aor::wake(name, row, now);
    aor.is_ok_and(|aor| aor.contacts(now.mono).iter().any(|binding| binding.flow.edge == me))
}

/// The next hops for a call to an AoR: one binding per device, preferring those whose flow passes `is_usable`.
pub(super) fn hops_of(aor: &Aor, now: Now, is_usable: impl Fn(&sip::Flow) -> bool) -> NextHops {
    aor.targets(now.mono, is_usable).into_iter().filter_map(hop_for_binding).collect()
}

fn describe_binding(aor: &str, binding: &Binding, now: Now) -> ListedBinding {
    ListedBinding {
        name: ::registrar::owner_of(aor).to_owned(),
        contact: sip::push::without_token(&binding.contact).into_owned(),
        expires: binding.seconds_left(now.mono),
        transport: binding.flow.transport.param(),
        user_agent: binding.user_agent.as_deref().unwrap_or("").to_owned(),
        source: SocketAddr::new(binding.flow.remote.ip().to_canonical(), binding.flow.remote.port()),
        age: now.mono.since(binding.refreshed_at).as_secs(),
    }
}

/// Builds the next hop for calling a binding, on the flow of its REGISTER so that it passes the phone's NAT or uses its
/// connection. A PBX that registered all its numbers with one Contact (RFC 6140 §7.1) is addressed by the called
/// number.
pub(super) fn hop_for_binding(binding: &Binding) -> Option<NextHop> {
    let uri = Uri::parse(&binding.contact)?;
    let holds_numbers = uri.user.is_none() && uri.params.has("bnc");
    let host = uri.port.map_or_else(|| uri.host.to_owned(), |port| format!("{}:{port}", uri.host));
    let remote = listens_at(binding).unwrap_or(binding.flow.remote);
    Some(NextHop {
        gateway: None,
        host: host.into(),
        uri: (!holds_numbers).then(|| Arc::from(&*binding.contact)),
        route: binding.path.as_deref().map(Arc::from),
        transport: binding.flow.transport,
        remote,
        flow: Some(Flow { remote, ..binding.flow }),
        q: binding.q,
    })
}

/// The address for a new connection to a phone once the connection of its REGISTER has closed. It uses the port of the
/// next hop, which is the first Path entry or else the Contact (RFC 3261 §18.1.1). The host is always the one that
/// registered, because any other address is behind NAT or belongs to someone else.
pub(super) fn listens_at(binding: &Binding) -> Option<SocketAddr> {
    let Flow { transport, remote, .. } = binding.flow;
    if !matches!(transport, Transport::Tcp | Transport::Tls) {
        return None;
    }
    let next = match binding.path.as_deref() {
        Some(path) => Uri::parse(path.split_once('<')?.1.split_once('>')?.0)?,
        None => Uri::parse(&binding.contact)?,
    };
    let is_own = next.ip().is_none_or(|ip| ip == remote.ip().to_canonical());
    is_own.then(|| SocketAddr::new(remote.ip(), next.port.unwrap_or(transport.default_port())))
}
