//! The recent parties of every port pair, so that a new call can tell them from its own.
//!
//! Times are seconds of the wall clock, because the history [outlives the process](file).

mod file;
#[cfg(test)]
mod tests;

pub(crate) use file::HistoryFile;

use crate::former_parties::{CompactAddress, FormerParties, FormerParty, PartyTrace, host_key};
use crate::port_pool::PortPair;
use rustc_hash::FxHashMap;
use std::net::{IpAddr, SocketAddr};
use std::time::SystemTime;

/// The most parties that are remembered per port pair.
pub(crate) const MAX_PARTIES_PER_PORT: usize = 8;
/// How long a party is remembered after its call. Session timers end a forgotten call within this time.
const PARTY_MEMORY_S: u32 = 3600;
/// How long a NAT is assumed to keep a port for a phone after its call.
const NAT_BINDING_S: u32 = 60;
/// The most source addresses whose owner is remembered, besides those of current calls.
const MAX_SOURCE_OWNERS: usize = 65_536;
/// The most changes that wait for the disk. Beyond that, the whole history is saved instead.
const MAX_UNSAVED_CHANGES: usize = 16_384;

/// One party's use of a port pair.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct PortUse {
    pair: PortPair,
    trace: PartyTrace,
    is_in_call: bool,
    /// The time of the last change.
    changed_s: u32,
}

impl PortUse {
    const fn is_within(&self, period_s: u32, now_s: u32) -> bool {
        self.is_in_call || now_s.saturating_sub(self.changed_s) < period_s
    }

    /// Whether this is newer knowledge of the party of `older`.
    fn supersedes(&self, older: &Self) -> bool {
        let has_same_source = older.trace.source == self.trace.source;
        if older.trace.sdp == self.trace.sdp {
            has_same_source || (older.is_in_call && self.is_in_call)
        } else {
            // Its packets have overtaken its SDP.
            older.trace.sdp.is_none() && has_same_source
        }
    }
}

/// The last party that has sent from an address other than the one in its SDP.
#[derive(Clone, Copy)]
struct SourceOwner {
    last_use: PortUse,
    /// Parties with different SDP addresses have sent from it.
    is_shared: bool,
}

/// The parties of all port pairs.
#[derive(Default)]
pub(crate) struct PortHistory {
    /// Oldest first. Only the last can be in a call.
    ports: FxHashMap<PortPair, Vec<PortUse>>,
    sources: FxHashMap<CompactAddress, SourceOwner>,
    /// The size at which `sources` is pruned, beyond [`MAX_SOURCE_OWNERS`].
    sources_in_calls: usize,
    /// The changes since the last save; `None` if the next save writes everything.
    unsaved: Option<Vec<PortUse>>,
}

/// The wall time in seconds.
pub(crate) fn wall_seconds() -> u32 {
    let since_1970 = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    u32::try_from(since_1970.as_secs()).unwrap_or(u32::MAX)
}

impl PortHistory {
    /// Records the current party of a port.
    pub(crate) fn record_party(&mut self, now_s: u32, pair: PortPair, trace: PartyTrace) {
        self.insert(PortUse { pair, trace, is_in_call: true, changed_s: now_s });
    }

    /// Records that a former party still sends to a port.
    pub(crate) fn record_lingering(&mut self, now_s: u32, pair: PortPair, trace: PartyTrace) {
        self.insert(PortUse { pair, trace, is_in_call: false, changed_s: now_s });
    }

    /// Records that the call on a port has ended.
    pub(crate) fn end_call(&mut self, now_s: u32, pair: PortPair) {
        if let Some(last) = self.uses(pair).last()
            && last.is_in_call
        {
            self.insert(PortUse { is_in_call: false, changed_s: now_s, ..*last });
        }
    }

    /// Records RTP at a port without a call, which locates a party that had not sent before. Other hosts are ignored,
    /// so that a port scan cannot displace real parties.
    pub(crate) fn record_stray(&mut self, now_s: u32, pair: PortPair, source: SocketAddr, ssrc: u32) {
        let source = CompactAddress::from(source);
        let uses = self.uses(pair);
        if uses.iter().any(|known| known.is_in_call || (known.trace.has_sent && known.trace.source == Some(source))) {
            return;
        }
        let same_address = uses.iter().rfind(|known| known.trace.source == Some(source));
        let sender = same_address.or_else(|| uses.iter().rfind(|known| known.trace.has_host(source.host)));
        if sender.is_some() || uses.is_empty() {
            let sdp = sender.and_then(|sender| sender.trace.sdp);
            self.record_lingering(now_s, pair, PartyTrace { sdp, source: Some(source), has_sent: true, ssrc });
        }
    }

    /// The parties that a new call on this port must ignore.
    pub(crate) fn former_parties(&self, now_s: u32, pair: PortPair) -> FormerParties {
        let former_party = |past: &PortUse| {
            let trace = past.trace;
            let is_shared = |source| self.sources.get(&source).is_some_and(|owner| owner.is_shared);
            FormerParty { trace, shares_source: trace.is_translated() && trace.source.is_some_and(is_shared) }
        };
        FormerParties::new(self.recent_uses(now_s, pair).map(former_party).collect())
    }

    /// Whether a new party at `peer` is sure to be told from the port's former ones. It is not if one of them was at
    /// that host and did not use the address in its SDP.
    pub(crate) fn suits(&self, now_s: u32, pair: PortPair, peer: IpAddr) -> bool {
        let host = host_key(peer);
        !self.recent_uses(now_s, pair).any(|past| past.trace.is_translated() && past.trace.has_host(host))
    }

    /// Whether the address at which a silent party behind a NAT is expected leads to another device.
    pub(crate) fn is_source_taken(&self, now_s: u32, party: &PartyTrace) -> bool {
        let Some(owner) = party.source.and_then(|source| self.sources.get(&source)) else { return false };
        let sdp_host = |trace: &PartyTrace| trace.sdp.map(|sdp| sdp.host);
        owner.last_use.is_within(NAT_BINDING_S, now_s) && sdp_host(&owner.last_use.trace) != sdp_host(party)
    }

    /// When a port was last used, or 0 if none of its parties is remembered.
    pub(crate) fn last_use_s(&self, now_s: u32, pair: PortPair) -> u32 {
        self.recent_uses(now_s, pair).last().map_or(0, |past| past.changed_s)
    }

    /// Ends the calls that the previous process did not end, and returns their ports.
    pub(crate) fn end_all_calls(&mut self, now_s: u32) -> Vec<PortPair> {
        let in_call = self.ports.values().flatten().filter(|past| past.is_in_call);
        let pairs: Vec<PortPair> = in_call.map(|past| past.pair).collect();
        for pair in &pairs {
            self.end_call(now_s, *pair);
        }
        pairs
    }

    pub(crate) fn has_unsaved_changes(&self) -> bool {
        self.unsaved.as_ref().map_or(!self.ports.is_empty(), |changes| !changes.is_empty())
    }

    fn uses(&self, pair: PortPair) -> &[PortUse] {
        self.ports.get(&pair).map_or(&[], Vec::as_slice)
    }

    fn recent_uses(&self, now_s: u32, pair: PortPair) -> impl Iterator<Item = &PortUse> {
        self.uses(pair).iter().filter(move |past| past.is_within(PARTY_MEMORY_S, now_s))
    }

    fn insert(&mut self, new: PortUse) {
        let uses = self.ports.entry(new.pair).or_default();
        let mut replaced = None;
        if let Some(last) = uses.last()
            && last.is_in_call
        {
            replaced = Some(PortUse { is_in_call: false, changed_s: new.changed_s, ..*last });
        }
        uses.retain(|older| !new.supersedes(older));
        if let Some(last) = uses.last_mut()
            && last.is_in_call
        {
            last.is_in_call = false;
            last.changed_s = new.changed_s;
        }
        if uses.len() >= MAX_PARTIES_PER_PORT {
            uses.remove(0);
        }
        uses.push(new);
        if let Some(replaced) = replaced {
            self.record_source(replaced);
        }
        self.record_source(new);
        match &mut self.unsaved {
            Some(changes) if changes.len() < MAX_UNSAVED_CHANGES => changes.push(new),
            Some(_) | None => self.unsaved = None,
        }
    }

    fn record_source(&mut self, new: PortUse) {
        let trace = new.trace;
        let Some(source) = trace.source else { return };
        if !trace.has_sent || !trace.is_translated() || trace.sdp.is_none() {
            return;
        }
        if self.sources.len() >= MAX_SOURCE_OWNERS + self.sources_in_calls {
            self.sources.retain(|_, owner| owner.last_use.is_in_call);
            self.sources_in_calls = self.sources.len();
        }
        let owner = self.sources.entry(source).or_insert(SourceOwner { last_use: new, is_shared: false });
        owner.is_shared |= owner.last_use.trace.sdp != trace.sdp;
        owner.last_use = new;
    }
}
