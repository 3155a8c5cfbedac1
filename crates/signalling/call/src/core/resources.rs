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
/// An INVITE has no other source of an address, and only [`HeldResources::on_egress_channel_result`] fills this list,
/// so a leg cannot skip the gate.
#[derive(Clone, Debug, Default)]
pub(crate) struct GrantedHops(VecDeque<NextHop>);

impl GrantedHops {
    /// Hops without a grant on this node: those in a checkpoint, or those of a preview, which sends nothing.
    pub(crate) fn without_grant(hops: Vec<NextHop>) -> Self {
        Self(hops.into())
    }

    /// Replaces the first hop with the same phone's new address.
    pub(crate) fn replace_first_hop(&mut self, hop: NextHop) {
        if let Some(first) = self.0.front_mut() {
            *first = hop;
        }
    }

    /// Puts the registered contact at `address` first or, if a new connection has changed its port, those on its host.
    pub(crate) fn prefer_contact_at(&mut self, address: std::net::SocketAddr) {
        let has_exact = self.0.iter().any(|hop| hop.remote == address);
        let is_preferred = |hop: &NextHop| {
            hop.flow.is_some() && (hop.remote == address || !has_exact && hop.remote.ip() == address.ip())
        };
        self.0.iter_mut().filter(|hop| is_preferred(hop)).for_each(|hop| hop.q = u16::MAX);
        self.0.make_contiguous().sort_by_key(|hop| !is_preferred(hop));
    }

    /// Removes and returns all hops but the first.
    pub(crate) fn take_hops_after_first(&mut self) -> Self {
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

/// A request for an egress channel that has no result yet.
#[derive(Clone, Debug)]
struct EgressChannelRequest {
    attempt: u32,
    target: AttemptTarget,
    /// The attempt has ended, so a channel that is still granted must be released.
    is_unwanted: bool,
}

/// A channel that an attempt holds.
#[derive(Clone, Debug)]
pub(crate) struct EgressChannel {
    pub(crate) attempt: u32,
    pub(crate) target: AttemptTarget,
}

/// The resources held, and the pending requests that may still grant more.
#[derive(Clone, Debug, Default)]
pub(crate) struct HeldResources {
    /// The trunk or SIP user whose ingress channel is held or, while `is_admitting`, requested.
    ingress: Option<AttemptTarget>,
    is_admitting: bool,
    payers: Box<[LegPayers]>,
    pub(crate) pools: HeldPools,
    egress_channels: SmallVec<[EgressChannel; 1]>,
    has_relay_ports: bool,
    egress_requests: SmallVec<[EgressChannelRequest; 1]>,
    awaits_relay_ports: bool,
    /// The call has emitted `Effect::FreeMedia`, and the final media statistics have not arrived yet.
    awaits_media_stats: bool,
}

impl HeldResources {
    /// Requests an ingress channel from the trunk or SIP user `from`.
    pub(crate) fn request_ingress_channel(&mut self, effects: &mut VecDeque<Effect>, from: AttemptTarget) {
        self.ingress = Some(from.clone());
        self.is_admitting = true;
        effects.push_back(Effect::AcquireIngress { from });
    }

    /// Records the result of the ingress channel request.
    pub(crate) fn on_ingress_channel_result(&mut self, granted: bool) {
        self.is_admitting = false;
        if !granted {
            self.ingress = None;
            self.pools.remove_caller();
        }
    }

    /// Records the request for an egress channel. `bill_to` is absent for a leg that the caller has dialled.
    pub(crate) fn note_egress_request(&mut self, attempt: u32, target: AttemptTarget, bill_to: Option<Arc<BillTo>>) {
        self.egress_requests.push(EgressChannelRequest { attempt, target, is_unwanted: false });
        if let Some(bill_to) = bill_to {
            let earlier = std::mem::take(&mut self.payers).into_iter();
            self.payers = earlier.chain([LegPayers { attempt, bill_to, is_answered: false }]).collect();
        }
    }

    /// Keeps the payers and pools of an answered attempt until the call ends.
    pub(crate) fn keep_payers_of_answered_attempt(&mut self, attempt: u32) {
        self.pools.keep_pools_of_answered_attempt(attempt);
        let Some(leg) = self.payers.iter_mut().find(|leg| leg.attempt == attempt) else { return };
        leg.is_answered = true;
        let new = leg.bill_to.clone();
        // Repeated transfers must not lengthen the list without limit.
        let is_covered = |old: &BillTo| old.requesters().all(|old| new.requesters().any(|new| new == old));
        self.prune_payers(|leg| leg.is_answered && !is_covered(&leg.bill_to));
    }

    /// Forgets the pools and payers of the attempts that have ended, except the payers that `keep` selects.
    fn prune_payers(&mut self, keep: impl Fn(&LegPayers) -> bool) {
        let live = self
            .egress_channels
            .iter()
            .map(|channel| channel.attempt)
            .chain(self.egress_requests.iter().map(|pending| pending.attempt));
        let mut payers = std::mem::take(&mut self.payers).into_vec();
        payers.retain(|leg| keep(leg) || live.clone().any(|attempt| attempt == leg.attempt));
        self.payers = payers.into();
        self.pools.retain_attempts(|holder| live.clone().any(|attempt| attempt == holder));
    }

    /// The payers of the forwarded and transferred legs.
    pub(crate) fn leg_payers(&self) -> &[LegPayers] {
        &self.payers
    }

    /// The accounts of the callees and payers, possibly repeated.
    pub(crate) fn accounts(&self) -> impl Iterator<Item = &Name> {
        let targets = self
            .egress_channels
            .iter()
            .map(|channel| &channel.target)
            .chain(self.egress_requests.iter().map(|pending| &pending.target));
        let callees = targets.filter_map(AttemptTarget::counted_account);
        callees.chain(self.payers.iter().flat_map(|leg| leg.bill_to.requesters()))
    }

    /// Marks the pending egress channel request of `attempt` as no longer wanted. A channel that is still granted is
    /// released at once.
    pub(crate) fn cancel_egress_request(&mut self, attempt: u32) {
        for request in &mut self.egress_requests {
            if request.attempt == attempt {
                request.is_unwanted = true;
            }
        }
    }

    /// Records the result of an egress channel request, and returns it unless it is no longer wanted.
    pub(crate) fn on_egress_channel_result(
        &mut self,
        effects: &mut VecDeque<Effect>,
        attempt: u32,
        result: Result<SmallVec<[NextHop; 1]>, ChannelRefusal>,
    ) -> Option<Result<GrantedHops, ChannelRefusal>> {
        let at = self.egress_requests.iter().position(|request| request.attempt == attempt)?;
        let EgressChannelRequest { target, is_unwanted, .. } = self.egress_requests.remove(at);
        if result.is_ok() && is_unwanted {
            effects.push_back(Effect::ReleaseEgress { target });
        } else if result.is_ok() {
            self.egress_channels.push(EgressChannel { attempt, target });
        }
        self.prune_payers(|leg| leg.is_answered);
        if is_unwanted { None } else { Some(result.map(|hops| GrantedHops(hops.to_vec().into()))) }
    }

    /// Requests relay ports.
    pub(crate) fn request_relay_ports(&mut self, effects: &mut VecDeque<Effect>, ports: RelayPortRequests) {
        self.awaits_relay_ports = true;
        effects.push_back(Effect::Anchor { ports });
    }

    /// Whether a port request is pending.
    pub(crate) const fn awaits_relay_ports(&self) -> bool {
        self.awaits_relay_ports
    }

    /// Forgets the ports that the call had on its previous node.
    pub(crate) const fn forget_ports(&mut self) {
        self.has_relay_ports = false;
    }

    /// Records the result of the port request.
    pub(crate) fn on_relay_ports_result(&mut self, granted: bool) {
        self.awaits_relay_ports = false;
        self.has_relay_ports |= granted;
    }

    /// Whether ports are allocated.
    pub(crate) const fn has_relay_ports(&self) -> bool {
        self.has_relay_ports
    }

    /// Releases an attempt's channel, if it is still held.
    pub(crate) fn release_egress_channel(&mut self, effects: &mut VecDeque<Effect>, attempt: u32) {
        if let Some(at) = self.egress_channels.iter().position(|channel| channel.attempt == attempt) {
            let target = self.egress_channels.remove(at).target;
            self.prune_payers(|leg| leg.is_answered);
            effects.push_back(Effect::ReleaseEgress { target });
        }
    }

    /// Releases the ingress channel when the caller leaves a call that continues.
    pub(crate) fn release_ingress_channel(&mut self, effects: &mut VecDeque<Effect>) {
        self.pools.remove_caller();
        if let Some(from) = self.ingress.take_if(|_| !self.is_admitting) {
            effects.push_back(Effect::ReleaseIngress { from });
        }
    }

    /// Releases the ingress channel ahead of all queued effects.
    pub(crate) fn release_ingress_before_other_effects(&mut self, effects: &mut VecDeque<Effect>) {
        self.pools.remove_caller();
        if let Some(from) = self.ingress.take_if(|_| !self.is_admitting) {
            effects.push_front(Effect::ReleaseIngress { from });
        }
    }

    /// Releases all channels.
    pub(crate) fn release_channels(&mut self, effects: &mut VecDeque<Effect>) {
        for EgressChannel { target, .. } in self.egress_channels.drain(..) {
            effects.push_back(Effect::ReleaseEgress { target });
        }
        self.payers = Box::default();
        self.pools = HeldPools::default();
        self.release_ingress_channel(effects);
    }

    /// Requests the release of any allocated relay ports, and returns whether the final media statistics are still to
    /// arrive.
    pub(crate) fn release_relay_ports(&mut self, effects: &mut VecDeque<Effect>) -> bool {
        if std::mem::take(&mut self.has_relay_ports) {
            self.awaits_media_stats = true;
            effects.push_back(Effect::FreeMedia);
        }
        self.awaits_media_stats
    }

    /// Records that the media statistics arrived.
    pub(crate) fn on_media_freed(&mut self) {
        self.awaits_media_stats = false;
    }

    /// Whether a pending request may still grant a resource that has to be released.
    pub(crate) fn has_pending_requests(&self) -> bool {
        self.is_admitting || !self.egress_requests.is_empty() || self.awaits_relay_ports
    }

    /// Whether the call holds no channels and no relay ports.
    pub(crate) fn is_all_released(&self) -> bool {
        (self.ingress.is_none() || self.is_admitting) && self.egress_channels.is_empty() && !self.has_relay_ports
    }

    /// Rebuilds the list of channels and other resources that a restored call held on its previous node.
    pub(crate) fn from_checkpoint(
        admitted: Option<Arc<Trunk>>,
        egress_channels: impl Iterator<Item = (u32, AttemptTarget)>,
        payers: Vec<LegPayers>,
        has_relay_ports: bool,
    ) -> Self {
        let ingress = admitted.map(AttemptTarget::Trunk);
        let egress_channels = egress_channels.map(|(attempt, target)| EgressChannel { attempt, target }).collect();
        let mut resources =
            Self { ingress, egress_channels, payers: payers.into(), has_relay_ports, ..Self::default() };
        resources.prune_payers(|leg| leg.is_answered);
        resources
    }

    /// The ingress trunk whose channel is held, for a checkpoint. Calls of a SIP user are counted per node.
    pub(crate) fn ingress_trunk_with_channel(&self) -> Option<&Arc<Trunk>> {
        if self.is_admitting {
            return None;
        }
        self.ingress.as_ref()?.trunk()
    }

    /// All egress channels held, with their attempt numbers.
    pub(crate) fn held_egress_channels(&self) -> &[EgressChannel] {
        &self.egress_channels
    }

    /// The trunks on which channels are held, one entry per channel.
    pub(crate) fn trunks_with_channels(&self) -> impl Iterator<Item = &Arc<Trunk>> {
        let acquired = self.egress_channels.iter().filter_map(|channel| channel.target.trunk());
        let acquired = acquired.filter(|trunk| !trunk.is_local_party());
        self.ingress_trunk_with_channel().into_iter().chain(acquired)
    }

    /// The target whose channel is held for `attempt`.
    pub(crate) fn egress_target_of_attempt(&self, attempt: u32) -> Option<&AttemptTarget> {
        self.egress_channels.iter().find(|channel| channel.attempt == attempt).map(|channel| &channel.target)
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
        let mut resources = HeldResources::default();
        let mut effects = VecDeque::new();
        resources.note_egress_request(1, AttemptTarget::Trunk(trunk()), None);
        resources.cancel_egress_request(1);
        assert!(resources.has_pending_requests());
        assert!(resources.on_egress_channel_result(&mut effects, 1, Ok(SmallVec::new())).is_none());
        assert!(matches!(effects.pop_front(), Some(Effect::ReleaseEgress { .. })));
        assert!(resources.is_all_released() && !resources.has_pending_requests());
    }

    #[test]
    fn every_resource_is_released_once() {
        let mut resources = HeldResources::default();
        let mut effects = VecDeque::new();
        resources.request_ingress_channel(&mut effects, AttemptTarget::Trunk(trunk()));
        resources.on_ingress_channel_result(true);
        resources.note_egress_request(1, AttemptTarget::Trunk(trunk()), None);
        assert!(resources.on_egress_channel_result(&mut effects, 2, Ok(SmallVec::new())).is_none(), "never requested");
        assert!(resources.on_egress_channel_result(&mut effects, 1, Ok(SmallVec::new())).is_some());
        resources.request_relay_ports(&mut effects, RelayPortRequests::new());
        resources.on_relay_ports_result(true);
        assert!(!resources.is_all_released());
        effects.clear();
        for _ in 0..2 {
            resources.release_egress_channel(&mut effects, 1);
            resources.release_channels(&mut effects);
            resources.release_relay_ports(&mut effects);
        }
        assert!(resources.is_all_released());
        assert_eq!(effects.len(), 3, "{effects:?}");
    }
}
