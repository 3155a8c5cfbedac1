//! Resources that a call holds and must release on every code path: channels, ports and its open CDR.

use crate::effect::{AttemptFlags, Effect, Reservations, Wanted};
use routing::Target;
use schema::Trunk;
use smallvec::SmallVec;
use std::collections::VecDeque;
use std::sync::Arc;

/// The resources held, and the pending requests that may still grant more.
#[derive(Clone, Debug, Default)]
pub(crate) struct Resources {
    admitted: Option<Target>,
    acquired: SmallVec<[(u32, Target); 1]>,
    anchored: bool,
    /// The trunk or SIP user for which an ingress channel has been requested, until the result arrives.
    admitting: Option<Target>,
    /// The pending egress channel requests: attempt number, target, and whether the result is no longer wanted.
    acquiring: SmallVec<[(u32, Target, bool); 1]>,
    anchoring: bool,
    /// The call has emitted `Effect::FreeMedia`, and the final media statistics have not arrived yet.
    freeing: bool,
}

impl Resources {
    /// Requests an ingress channel from the trunk or SIP user `from`.
    pub(crate) fn admit(&mut self, out: &mut VecDeque<Effect>, from: Target) {
        self.admitting = Some(from.clone());
        out.push_back(Effect::AcquireIngress { from });
    }

    /// Records the result of the ingress channel request.
    pub(crate) fn admitted(&mut self, granted: bool) {
        self.admitted = self.admitting.take().filter(|_| granted);
    }

    /// Requests an egress channel.
    pub(crate) fn acquire_egress(
        &mut self,
        out: &mut VecDeque<Effect>,
        attempt: u32,
        target: Target,
        (seed, flags, wants): (u64, AttemptFlags, Reservations),
    ) {
        self.acquiring.push((attempt, target.clone(), false));
        out.push_back(Effect::AcquireEgress { attempt, target, seed, flags, wants });
    }

    /// Marks the pending egress channel request of `attempt` as no longer wanted. A channel that is still granted is
    /// released at once.
    pub(crate) fn forget_acquiring(&mut self, attempt: u32) {
        for (number, _, stale) in &mut self.acquiring {
            *stale |= *number == attempt;
        }
    }

    /// Records the result of an egress channel request.
    pub(crate) fn on_acquired(&mut self, out: &mut VecDeque<Effect>, attempt: u32, granted: bool) {
        if let Some(at) = self.acquiring.iter().position(|(number, _, _)| *number == attempt) {
            let (_, target, stale) = self.acquiring.remove(at);
            if granted && stale {
                out.push_back(Effect::ReleaseEgress { target });
            } else if granted {
                self.acquired.push((attempt, target));
            }
        }
    }

    /// Requests relay ports.
    pub(crate) fn anchor(&mut self, out: &mut VecDeque<Effect>, ports: Wanted) {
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
            out.push_back(Effect::ReleaseEgress { target });
        }
    }

    /// Releases the ingress channel when the caller leaves a call that continues.
    pub(crate) fn leave(&mut self, out: &mut VecDeque<Effect>) {
        if let Some(from) = self.admitted.take() {
            out.push_back(Effect::ReleaseIngress { from });
        }
    }

    /// Releases all channels.
    pub(crate) fn release_channels(&mut self, out: &mut VecDeque<Effect>) {
        for (_, target) in self.acquired.drain(..) {
            out.push_back(Effect::ReleaseEgress { target });
        }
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
        self.admitting.is_some() || !self.acquiring.is_empty() || self.anchoring
    }

    /// Whether the call holds no channels and no relay ports.
    pub(crate) fn is_balanced(&self) -> bool {
        self.admitted.is_none() && self.acquired.is_empty() && !self.anchored
    }

    /// Rebuilds the list of channels and other resources that a restored call held on its previous node.
    pub(crate) fn restored(
        admitted: Option<Arc<Trunk>>,
        acquired: impl Iterator<Item = (u32, Target)>,
        anchored: bool,
    ) -> Self {
        Self { admitted: admitted.map(Target::Trunk), acquired: acquired.collect(), anchored, ..Self::default() }
    }

    /// The ingress trunk whose channel is held, for a checkpoint. Calls of a SIP user are counted per node.
    pub(crate) fn admitted_trunk(&self) -> Option<&Arc<Trunk>> {
        self.admitted.as_ref()?.trunk()
    }

    /// All egress channels held, with their attempt numbers.
    pub(crate) fn acquired_targets(&self) -> &[(u32, Target)] {
        &self.acquired
    }

    /// The trunks on which channels are held, one entry per channel.
    pub(crate) fn channels(&self) -> impl Iterator<Item = &Arc<Trunk>> {
        let acquired = self.acquired.iter().filter_map(|(_, target)| target.trunk());
        let acquired = acquired.filter(|trunk| !trunk.is_local_party());
        self.admitted_trunk().into_iter().chain(acquired)
    }

    /// The target whose channel is held for `attempt`.
    pub(crate) fn acquired_target(&self, attempt: u32) -> Option<&Target> {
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
        let change = tables.plan_change(&document, schema::Scope::Declare).expect("valid");
        tables.apply(&change).expect("valid");
        tables.trunks()["t"].clone()
    }

    #[test]
    fn a_channel_that_comes_too_late_goes_back_at_once() {
        let (mut resources, mut out) = (Resources::default(), VecDeque::new());
        resources.acquire_egress(
            &mut out,
            1,
            Target::Trunk(trunk()),
            (0, AttemptFlags::default(), Reservations::new()),
        );
        resources.forget_acquiring(1);
        assert!(resources.is_waiting());
        out.clear();
        resources.on_acquired(&mut out, 1, true);
        assert!(matches!(out.pop_front(), Some(Effect::ReleaseEgress { .. })));
        assert!(resources.is_balanced() && !resources.is_waiting());
    }

    #[test]
    fn everything_is_given_back_once() {
        let (mut resources, mut out) = (Resources::default(), VecDeque::new());
        resources.admit(&mut out, Target::Trunk(trunk()));
        resources.admitted(true);
        resources.acquire_egress(
            &mut out,
            1,
            Target::Trunk(trunk()),
            (0, AttemptFlags::default(), Reservations::new()),
        );
        resources.on_acquired(&mut out, 1, true);
        resources.anchor(&mut out, Wanted::new());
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
