//! Resources that a call holds and must release on every code path: channels, ports and its open CDR.

use crate::core::pools::HeldPools;
use crate::effect::{Effect, RelayPortRequests};
use crate::input::{ChannelRefusal, NextHop};
use routing::{AttemptTarget, BillTo};
use schema::{Name, Trunk};
use smallvec::SmallVec;
use std::collections::VecDeque;
use std::sync::Arc;

/// The next hops of an attempt that holds its channels, CPS and credit, best first.
///
/// An INVITE has no other source of an address, and only [`HeldResources::on_acquired`] fills this list, so a leg
/// cannot skip the gate.
#[derive(Clone, Debug, Default)]
pub(crate) struct GrantedHops(VecDeque<NextHop>);

impl GrantedHops {
    /// Hops without a grant on this node: those in a checkpoint, or those of a preview, which sends nothing.
    pub(crate) fn unchecked(hops: Vec<NextHop>) -> Self {
        Self(hops.into())
    }

    /// Replaces the first hop with the same phone's new address.
    pub(crate) fn relocate(&mut self, hop: NextHop) {
        if let Some(first) = self.0.front_mut() {
            *first = hop;
        }
    }

    /// Puts the registered contact at `address` first or, if a new connection has changed its port, those on its host.
    pub(crate) fn prefer(&mut self, address: std::net::SocketAddr) {
        let has_exact = self.0.iter().any(|hop| hop.remote == address);
        let is_preferred = |hop: &NextHop| {
            hop.flow.is_some() && (hop.remote == address || !has_exact && hop.remote.ip() == address.ip())
        };
        self.0.iter_mut().filter(|hop| is_preferred(hop)).for_each(|hop| hop.q = u16::MAX);
        self.0.make_contiguous().sort_by_key(|hop| !is_preferred(hop));
    }

    /// Removes and returns all hops but the first.
    pub(crate) fn split_rest(&mut self) -> Self {
        Self(self.0.split_off(self.0.len().min(1)))
    }

    /// Removes and returns the first hop, if `is_wanted` accepts it.
    pub(crate) fn take_first_if(&mut self, is_wanted: impl FnOnce(&mut NextHop) -> bool) -> Option<Self> {
        self.0.pop_front_if(is_wanted).map(|hop| Self([hop].into()))
    }
}

impl std::ops::Deref for GrantedHops {
    type Target = VecDeque<NextHop>;

    fn deref(&self) -> &VecDeque<NextHop> {
        &self.0
    }
}

/// The accounts that pay for a forwarded or transferred leg. Each of them holds a channel for the call.
#[derive(Clone, Debug)]
pub(crate) struct LegPayers {
    pub(crate) attempt: u32,
    pub(crate) bill_to: Arc<BillTo>,
    /// The charges of an answered leg outlast its transfer, and so do these channels.
    pub(crate) is_answered: bool,
}

/// The resources held, and the pending requests that may still grant more.
#[derive(Clone, Debug, Default)]
pub(crate) struct HeldResources {
    /// The trunk or SIP user whose ingress channel is held or, while `is_admitting`, requested.
    ingress: Option<AttemptTarget>,
    is_admitting: bool,
    payers: Box<[LegPayers]>,
    pub(crate) pools: HeldPools,
    acquired: SmallVec<[(u32, AttemptTarget); 1]>,
    anchored: bool,
    /// The pending egress channel requests: attempt number, target, and whether the result is no longer wanted.
    acquiring: SmallVec<[(u32, AttemptTarget, bool); 1]>,
    anchoring: bool,
    /// The call has emitted `Effect::FreeMedia`, and the final media statistics have not arrived yet.
    freeing: bool,
}

impl HeldResources {
    /// Requests an ingress channel from the trunk or SIP user `from`.
    pub(crate) fn admit(&mut self, out: &mut VecDeque<Effect>, from: AttemptTarget) {
        (self.ingress, self.is_admitting) = (Some(from.clone()), true);
        out.push_back(Effect::AcquireIngress { from });
    }

    /// Records the result of the ingress channel request.
    pub(crate) fn admitted(&mut self, granted: bool) {
        self.is_admitting = false;
        if !granted {
            self.ingress = None;
            self.pools.remove_caller();
        }
    }

    /// Records the request for an egress channel. `bill_to` is absent for a leg that the caller has dialled.
    pub(crate) fn await_egress(&mut self, attempt: u32, target: AttemptTarget, bill_to: Option<Arc<BillTo>>) {
        self.acquiring.push((attempt, target, false));
        if let Some(bill_to) = bill_to {
            let earlier = std::mem::take(&mut self.payers).into_iter();
            self.payers = earlier.chain([LegPayers { attempt, bill_to, is_answered: false }]).collect();
        }
    }

    /// Keeps the payers and pools of an answered attempt until the call ends.
    pub(crate) fn answered(&mut self, attempt: u32) {
        self.pools.keep_answered(attempt);
        let Some(leg) = self.payers.iter_mut().find(|leg| leg.attempt == attempt) else { return };
        leg.is_answered = true;
        let new = leg.bill_to.clone();
        // Repeated transfers must not lengthen the list without limit.
        let is_covered = |old: &BillTo| old.requesters().all(|old| new.requesters().any(|new| new == old));
        self.prune_payers(|leg| leg.is_answered && !is_covered(&leg.bill_to));
    }

    /// Forgets the pools and payers of the attempts that have ended, except the payers that `keep` selects.
    fn prune_payers(&mut self, keep: impl Fn(&LegPayers) -> bool) {
        let live = self.acquired.iter().map(|held| held.0).chain(self.acquiring.iter().map(|pending| pending.0));
        let mut payers = std::mem::take(&mut self.payers).into_vec();
        payers.retain(|leg| keep(leg) || live.clone().any(|attempt| attempt == leg.attempt));
        self.payers = payers.into();
        self.pools.retain_attempts(|holder| live.clone().any(|attempt| attempt == holder));
    }

    /// The payers of the forwarded and transferred legs.
    pub(crate) fn payers(&self) -> &[LegPayers] {
        &self.payers
    }

    /// The accounts of the callees and payers, possibly repeated.
    pub(crate) fn accounts(&self) -> impl Iterator<Item = &Name> {
        let targets = self.acquired.iter().map(|held| &held.1).chain(self.acquiring.iter().map(|pending| &pending.1));
        let callees = targets.filter_map(AttemptTarget::counted_account);
        callees.chain(self.payers.iter().flat_map(|leg| leg.bill_to.requesters()))
    }

    /// Marks the pending egress channel request of `attempt` as no longer wanted. A channel that is still granted is
    /// released at once.
    pub(crate) fn forget_acquiring(&mut self, attempt: u32) {
        for (number, _, stale) in &mut self.acquiring {
            *stale |= *number == attempt;
        }
    }

    /// Records the result of an egress channel request, and returns it unless it is no longer wanted.
    pub(crate) fn on_acquired(
        &mut self,
        out: &mut VecDeque<Effect>,
        attempt: u32,
        result: Result<SmallVec<[NextHop; 1]>, ChannelRefusal>,
    ) -> Option<Result<GrantedHops, ChannelRefusal>> {
        let at = self.acquiring.iter().position(|(number, _, _)| *number == attempt)?;
        let (_, target, stale) = self.acquiring.remove(at);
        if result.is_ok() && stale {
            out.push_back(Effect::ReleaseEgress { target });
        } else if result.is_ok() {
            self.acquired.push((attempt, target));
        }
        self.prune_payers(|leg| leg.is_answered);
        (!stale).then(|| result.map(|hops| GrantedHops(hops.to_vec().into())))
    }

    /// Requests relay ports.
    pub(crate) fn anchor(&mut self, out: &mut VecDeque<Effect>, ports: RelayPortRequests) {
        self.anchoring = true;
        out.push_back(Effect::Anchor { ports });
    }

    /// Whether a port request is pending.
    pub(crate) const fn is_anchoring(&self) -> bool {
        self.anchoring
    }

    /// Forgets the ports that the call had on its previous node.
    pub(crate) const fn forget_ports(&mut self) {
        self.anchored = false;
    }

    /// Records the result of the port request.
    pub(crate) fn anchored(&mut self, granted: bool) {
        self.anchoring = false;
        self.anchored |= granted;
    }

    /// Whether ports are allocated.
    pub(crate) const fn is_anchored(&self) -> bool {
        self.anchored
    }

    /// Releases an attempt's channel, if it is still held.
    pub(crate) fn release_egress(&mut self, out: &mut VecDeque<Effect>, attempt: u32) {
        if let Some(at) = self.acquired.iter().position(|(number, _)| *number == attempt) {
            let (_, target) = self.acquired.remove(at);
            self.prune_payers(|leg| leg.is_answered);
            out.push_back(Effect::ReleaseEgress { target });
        }
    }

    /// Releases the ingress channel when the caller leaves a call that continues.
    pub(crate) fn leave(&mut self, out: &mut VecDeque<Effect>) {
        self.pools.remove_caller();
        if let Some(from) = self.ingress.take_if(|_| !self.is_admitting) {
            out.push_back(Effect::ReleaseIngress { from });
        }
    }

    /// Releases the ingress channel ahead of all queued effects.
    pub(crate) fn release_ingress_first(&mut self, out: &mut VecDeque<Effect>) {
        self.pools.remove_caller();
        if let Some(from) = self.ingress.take_if(|_| !self.is_admitting) {
            out.push_front(Effect::ReleaseIngress { from });
        }
    }

    /// Releases all channels.
    pub(crate) fn release_channels(&mut self, out: &mut VecDeque<Effect>) {
        for (_, target) in self.acquired.drain(..) {
            out.push_back(Effect::ReleaseEgress { target });
        }
        self.payers = Box::default();
        self.pools = HeldPools::default();
        self.leave(out);
    }

    /// Requests the release of any allocated relay ports, and returns whether the final media statistics are still to
    /// arrive.
    pub(crate) fn free_media(&mut self, out: &mut VecDeque<Effect>) -> bool {
        if std::mem::take(&mut self.anchored) {
            self.freeing = true;
            out.push_back(Effect::FreeMedia);
        }
        self.freeing
    }

    /// Records that the media statistics arrived.
    pub(crate) fn freed(&mut self) {
        self.freeing = false;
    }

    /// Whether a pending request may still grant a resource that has to be released.
    pub(crate) fn is_waiting(&self) -> bool {
        self.is_admitting || !self.acquiring.is_empty() || self.anchoring
    }

    /// Whether the call holds no channels and no relay ports.
    pub(crate) fn is_balanced(&self) -> bool {
        (self.ingress.is_none() || self.is_admitting) && self.acquired.is_empty() && !self.anchored
    }

    /// Rebuilds the list of channels and other resources that a restored call held on its previous node.
    pub(crate) fn restored(
        admitted: Option<Arc<Trunk>>,
        acquired: impl Iterator<Item = (u32, AttemptTarget)>,
        payers: Vec<LegPayers>,
        anchored: bool,
    ) -> Self {
        let (ingress, acquired) = (admitted.map(AttemptTarget::Trunk), acquired.collect());
        let mut resources = Self { ingress, acquired, payers: payers.into(), anchored, ..Self::default() };
        resources.prune_payers(|leg| leg.is_answered);
        resources
    }

    /// The ingress trunk whose channel is held, for a checkpoint. Calls of a SIP user are counted per node.
    pub(crate) fn admitted_trunk(&self) -> Option<&Arc<Trunk>> {
        self.ingress.as_ref().filter(|_| !self.is_admitting)?.trunk()
    }

    /// All egress channels held, with their attempt numbers.
    pub(crate) fn acquired_targets(&self) -> &[(u32, AttemptTarget)] {
        &self.acquired
    }

    /// The trunks on which channels are held, one entry per channel.
    pub(crate) fn channels(&self) -> impl Iterator<Item = &Arc<Trunk>> {
        let acquired = self.acquired.iter().filter_map(|(_, target)| target.trunk());
        let acquired = acquired.filter(|trunk| !trunk.is_local_party());
        self.admitted_trunk().into_iter().chain(acquired)
    }

    /// The target whose channel is held for `attempt`.
    pub(crate) fn acquired_target(&self, attempt: u32) -> Option<&AttemptTarget> {
        self.acquired.iter().find(|(number, _)| *number == attempt).map(|(_, target)| target)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use schema::Tables;
    use schema::Trunk;

    fn trunk() -> Arc<Trunk> {
        let text = "[[trunk]]\nname = \"t\"\n[trunk.egress]\ngateways = [ { address = \"192.0.2.2\" } ]\n";
        let document = schema::Document::parse(&[("t.toml".into(), text.to_owned())]).expect("valid");
        let mut tables = Tables::default();
        let change = tables.plan_change(&document, schema::ApplyScope::Declare).expect("valid");
        tables.apply(&change).expect("valid");
        tables.trunks()["t"].clone()
    }

    #[test]
    fn channel_granted_too_late_is_released_at_once() {
        let (mut resources, mut out) = (HeldResources::default(), VecDeque::new());
        resources.await_egress(1, AttemptTarget::Trunk(trunk()), None);
        resources.forget_acquiring(1);
        assert!(resources.is_waiting());
        assert!(resources.on_acquired(&mut out, 1, Ok(SmallVec::new())).is_none());
        assert!(matches!(out.pop_front(), Some(Effect::ReleaseEgress { .. })));
        assert!(resources.is_balanced() && !resources.is_waiting());
    }

    #[test]
    fn every_resource_is_released_once() {
        let (mut resources, mut out) = (HeldResources::default(), VecDeque::new());
        resources.admit(&mut out, AttemptTarget::Trunk(trunk()));
        resources.admitted(true);
        resources.await_egress(1, AttemptTarget::Trunk(trunk()), None);
        assert!(resources.on_acquired(&mut out, 2, Ok(SmallVec::new())).is_none(), "never requested");
        assert!(resources.on_acquired(&mut out, 1, Ok(SmallVec::new())).is_some());
        resources.anchor(&mut out, RelayPortRequests::new());
        resources.anchored(true);
        assert!(!resources.is_balanced());
        out.clear();
        for _ in 0..2 {
            resources.release_egress(&mut out, 1);
            resources.release_channels(&mut out);
            resources.free_media(&mut out);
        }
        assert!(resources.is_balanced());
        assert_eq!(out.len(), 3, "{out:?}");
    }
}
