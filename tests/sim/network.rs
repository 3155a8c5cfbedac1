//! The state of each link, as set by a script's actions and applied to turmoil.

use crate::wan;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;
use turmoil::Sim;

/// The latency within a site.
const INTRA_SITE_LATENCY: Duration = Duration::from_millis(1);
/// Beyond these, a leader cannot be expected to keep its lease (docs/operate/uplink.md).
const MAX_TOLERATED_DELAY: Duration = Duration::from_millis(115);
const MAX_TOLERATED_LOSS: f64 = 0.005;

/// How a pair of nodes is connected.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum LinkState {
    Open,
    Cut,
    Held,
    /// Nothing comes from the first to the second.
    OneWayCut(usize, usize),
}

/// See the module.
#[derive(Default)]
pub(crate) struct Network {
    hosts: Vec<IpAddr>,
    partners: Vec<IpAddr>,
    /// Pairs with the lower place first.
    cut: BTreeSet<(usize, usize)>,
    held: BTreeSet<(usize, usize)>,
    unresponsive: BTreeSet<(usize, usize)>,
    /// Machines that are off.
    dark: BTreeSet<usize>,
    applied: BTreeMap<(usize, usize), LinkState>,
    /// The nodes and partners that do not reach each other, and those of which turmoil knows that.
    offline: BTreeSet<(usize, IpAddr)>,
    applied_offline: BTreeSet<(usize, IpAddr)>,
    is_too_slow: bool,
    is_too_lossy: bool,
}

impl Network {
    pub(crate) fn new(hosts: Vec<IpAddr>, partners: Vec<IpAddr>) -> Self {
        Self { hosts, partners, ..Self::default() }
    }

    pub(crate) fn lose_uplink(&mut self, node: usize) {
        self.offline.extend(self.partners.iter().map(|partner| (node, *partner)));
    }

    pub(crate) fn lose_partner(&mut self, node: usize, partner: IpAddr) {
        self.offline.insert((node, partner));
    }

    pub(crate) fn reaches(&self, node: usize, partner: IpAddr) -> bool {
        !self.offline.contains(&(node, partner))
    }

    pub(crate) fn has_uplink(&self, node: usize) -> bool {
        self.partners.iter().all(|partner| self.reaches(node, *partner))
    }

    /// Whether a node has lost its link to another.
    pub(crate) fn is_partitioned(&self, node: usize) -> bool {
        self.others(node).any(|other| self.cut.contains(&pair(node, other)))
    }

    /// The nodes to which this one's link is cut or held, in either direction.
    pub(crate) fn cut_from(&self, node: usize) -> BTreeSet<usize> {
        let is_broken = |other: &usize| {
            self.cut.contains(&pair(node, *other))
                || self.held.contains(&pair(node, *other))
                || self.unresponsive.contains(&(node, *other))
                || self.unresponsive.contains(&(*other, node))
        };
        self.others(node).filter(is_broken).collect()
    }

    /// Whether the lines between the sites are worse than a cluster needs them.
    pub(crate) const fn is_degraded(&self) -> bool {
        self.is_too_slow || self.is_too_lossy
    }

    /// Whether any link is cut or held.
    pub(crate) fn is_impaired(&self) -> bool {
        !(self.cut.is_empty() && self.held.is_empty() && self.unresponsive.is_empty() && self.offline.is_empty())
    }

    pub(crate) fn cut(&mut self, one: usize, other: usize) {
        self.cut.insert(pair(one, other));
    }

    pub(crate) fn uncut(&mut self, one: usize, other: usize) {
        self.cut.remove(&pair(one, other));
    }

    pub(crate) fn hold(&mut self, one: usize, other: usize) {
        self.held.insert(pair(one, other));
    }

    pub(crate) fn deafen(&mut self, from: usize, to: usize) {
        self.unresponsive.insert((from, to));
    }

    pub(crate) fn isolate(&mut self, node: usize) {
        self.others(node).for_each(|other| self.cut(node, other));
    }

    pub(crate) fn stall(&mut self, node: usize) {
        self.others(node).for_each(|other| self.hold(node, other));
    }

    pub(crate) fn unstall(&mut self, node: usize) {
        self.held.retain(|(one, other)| *one != node && *other != node);
    }

    /// Its machine is off, or on again.
    pub(crate) fn set_dark(&mut self, node: usize, is_dark: bool) {
        if is_dark {
            self.dark.insert(node)
        } else {
            self.dark.remove(&node)
        };
    }

    pub(crate) fn heal(&mut self) {
        (self.cut, self.held, self.unresponsive, self.offline) = Default::default();
    }

    /// Sets the longest delay of a message between sites, or with `None` restores their normal round trips.
    pub(crate) fn set_delay(&mut self, sim: &Sim<'_>, longest: Option<Duration>) {
        self.is_too_slow = longest.is_some_and(|longest| longest > MAX_TOLERATED_DELAY);
        for (place, one) in self.hosts.iter().copied().enumerate() {
            for other in self.hosts[place + 1..].iter().copied() {
                let Some(round_trip) = wan::round_trip(one, other) else {
                    sim.set_link_max_message_latency(one, other, INTRA_SITE_LATENCY);
                    continue;
                };
                let longest = longest.unwrap_or(round_trip / 2);
                sim.set_link_latency(one, other, longest.min(round_trip / 2));
                sim.set_link_max_message_latency(one, other, longest);
            }
        }
    }

    /// Sets the share of segments that are lost between sites.
    pub(crate) fn set_loss(&mut self, share: f64) {
        self.is_too_lossy = share > MAX_TOLERATED_LOSS;
        wan::set_loss(share);
    }

    fn others(&self, node: usize) -> impl Iterator<Item = usize> + use<> {
        (0..self.hosts.len()).filter(move |other| *other != node)
    }

    fn way(&self, (one, other): (usize, usize)) -> LinkState {
        let dark = self.dark.contains(&one) || self.dark.contains(&other);
        match () {
            () if dark || self.cut.contains(&(one, other)) => LinkState::Cut,
            () if self.held.contains(&(one, other)) => LinkState::Held,
            () if self.unresponsive.contains(&(one, other)) && self.unresponsive.contains(&(other, one)) => {
                LinkState::Cut
            }
            () if self.unresponsive.contains(&(one, other)) => LinkState::OneWayCut(one, other),
            () if self.unresponsive.contains(&(other, one)) => LinkState::OneWayCut(other, one),
            () => LinkState::Open,
        }
    }

    /// Applies pending changes to turmoil.
    pub(crate) fn apply_pending(&mut self, sim: &Sim<'_>) {
        for (node, partner) in self.offline.symmetric_difference(&self.applied_offline).copied() {
            let host = self.hosts[node];
            if self.reaches(node, partner) { sim.repair(host, partner) } else { sim.partition(host, partner) }
        }
        self.applied_offline.clone_from(&self.offline);
        let places = 0..self.hosts.len();
        let pairs = places.clone().flat_map(|one| (one + 1..places.end).map(move |other| (one, other)));
        for pair in pairs.collect::<Vec<_>>() {
            let (way, before) = (self.way(pair), self.applied.get(&pair).copied().unwrap_or(LinkState::Open));
            if way == before {
                continue;
            }
            let (one, other) = (self.hosts[pair.0], self.hosts[pair.1]);
            match before {
                LinkState::Open => {}
                LinkState::Cut => sim.repair(one, other),
                LinkState::Held => sim.release(one, other),
                LinkState::OneWayCut(from, to) => sim.repair_oneway(self.hosts[from], self.hosts[to]),
            }
            match way {
                LinkState::Open => {}
                LinkState::Cut => sim.partition(one, other),
                LinkState::Held => sim.hold(one, other),
                LinkState::OneWayCut(from, to) => sim.partition_oneway(self.hosts[from], self.hosts[to]),
            }
            self.applied.insert(pair, way);
        }
    }
}

const fn pair(one: usize, other: usize) -> (usize, usize) {
    if one < other { (one, other) } else { (other, one) }
}
