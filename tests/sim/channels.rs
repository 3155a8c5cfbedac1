//! Invariant 4: the channels in use never exceed the cluster-wide limit, and each node's quota equals its used plus
//! free channels.
//!
//! A node that was fenced while its process kept running continues its earlier incarnation's calls. Its quota has been
//! reallocated, but no limit ends a call, so those calls are counted separately while they last. So are the channels
//! that an isolated node takes, even after it fails and others take its calls over.

use crate::fleet::Fleet;
use crate::partners::CHANNELS;
use placement::{Liveness, NodeId};
use std::collections::BTreeMap;

/// The observations so far.
#[derive(Default)]
pub(crate) struct ChannelChecker {
    incarnations: BTreeMap<NodeId, NodeIncarnation>,
    /// Separately counted calls of nodes that have since failed or been fenced. Their new owners may exceed the limit
    /// by that much.
    adrift: u32,
    /// The most that was in use at one time.
    pub(crate) most: u32,
}

/// A life of a node.
#[derive(Clone, Copy, Default)]
struct NodeIncarnation {
    incarnation: u64,
    /// It is over, as the cluster has it.
    ended: bool,
    /// The channels that earlier incarnations' calls used when this one began. They are released one by one as those
    /// calls end.
    adopted: u32,
    /// The channels that calls from an earlier or ended incarnation may still use.
    apart: u32,
    /// How many of these others may have taken over, while this node still has them too.
    taken: u32,
    /// Whether it had a lease at the last look, and what it used then.
    leased: bool,
    used: u32,
}

impl ChannelChecker {
    /// A node is drained: each call that moves holds a channel on both nodes for some seconds.
    pub(crate) fn note_drain(&mut self) {
        self.adrift = self.adrift.max(CHANNELS);
    }

    /// Looks at one trunk on all nodes at one moment.
    pub(crate) fn look(&mut self, fleet: &Fleet, trunk: &str, limit: u32) -> Vec<String> {
        let mut faults = Vec::new();
        let newest = fleet.up().map(|(_, running)| running.tables.cluster()).max_by_key(|cluster| cluster.version);
        let Some(newest) = newest else { return faults };
        let up: Vec<NodeId> = fleet.up().map(|(_, running)| running.mesh.me()).collect();
        for (_, incarnation) in self.incarnations.iter_mut().filter(|(node, _)| !up.contains(node)) {
            self.adrift +=
                std::mem::take(&mut incarnation.apart).saturating_sub(std::mem::take(&mut incarnation.taken));
        }
        let (mut used, mut held, mut carried, mut shown) = (0, 0, 0, Vec::new());
        for (seat, running) in fleet.up() {
            let Some(standing) = running.standing(trunk) else { continue };
            let (me, incarnation) = (running.mesh.me(), standing.incarnation);
            if standing.used > standing.held {
                faults.push(format!(
                    "{} uses {} of {} channels that it holds",
                    seat.node.name, standing.used, standing.held
                ));
            }
            let ended =
                newest.member(me).is_none_or(|it| it.liveness == Liveness::Fenced || it.incarnation > incarnation);
            let before = self.incarnations.get(&me).copied();
            let (adopted, apart) = match before {
                // An isolated node's usage is reconciled when it reconnects.
                _ if standing.alone.is_some() => (standing.used, standing.used),
                None => (0, 0),
                // It was alone until a moment ago, and has taken these since the last look.
                Some(before) if !before.leased && running.leased() && standing.used > before.used => {
                    let apart = before.apart + standing.used - before.used;
                    (apart.max(before.adopted), apart)
                }
                // These channels belong to the previous incarnation if its end was not observed. The same holds until
                // the new one has a lease: the node may have taken a channel in isolation since the last look.
                Some(before) if before.incarnation != incarnation && !(before.ended && running.leased()) => {
                    (standing.used, standing.used)
                }
                Some(before) if before.incarnation != incarnation => (before.apart, before.apart.min(standing.used)),
                Some(before) if ended && !before.ended => (standing.used, standing.used),
                Some(before) => (before.adopted, before.apart.min(standing.used)),
            };
            let mut taken = before.map_or(0, |before| before.taken);
            if ended && !before.is_some_and(|before| before.ended && before.incarnation == incarnation) {
                let more = if standing.alone.is_some() { apart } else { before.map_or(0, |before| before.apart) };
                self.adrift += more.saturating_sub(taken);
                taken = taken.max(more);
            }
            self.incarnations.insert(
                me,
                NodeIncarnation {
                    incarnation,
                    ended,
                    adopted,
                    apart,
                    taken,
                    leased: running.leased(),
                    used: standing.used,
                },
            );
            // A call that ended when its node failed releases its channel once its parties have confirmed that.
            let unsure = running.unsure(trunk).min(standing.used - apart);
            used += standing.used - apart - unsure;
            held += if ended { 0 } else { standing.held.saturating_sub(adopted.max(unsure)) };
            carried += apart;
            shown.push(format!(
                "{} uses {} of {}, {apart} apart, {unsure} unsure",
                seat.node.name, standing.used, standing.held
            ));
        }
        self.most = self.most.max(used + carried);
        if used.max(held) > limit + self.adrift {
            faults
                .push(format!("{used} channels of {trunk} are used and {held} held, of {limit}: {}", shown.join("; ")));
        }
        faults
    }
}
