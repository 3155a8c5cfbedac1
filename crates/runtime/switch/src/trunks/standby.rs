//! Decides whether an isolated node may register with a carrier, which may keep only the latest binding.
//!
//! Only the registrar can show whether the other nodes are dead or continue without this one. A majority renews its
//! binding several times after losing a member. The isolated node fetches the bindings (RFC 3261 §10.2.3) before each
//! REGISTER, and stands by while another node's is being renewed.

use primitives::clock::Instant;
use std::time::Duration;

/// How long another node's binding is watched for a first renewal.
const CARRIER_BINDING_WATCH_PERIOD: Duration = Duration::from_secs(10);
/// The longest time between two fetches while standing by.
const MAX_CARRIER_BINDING_FETCH_INTERVAL: Duration = Duration::from_secs(30);
/// How far rounding and network delay may shift the end of a binding that was not renewed.
const CARRIER_BINDING_EXPIRY_TOLERANCE: Duration = Duration::from_secs(2);
/// The majority's first interval between renewals.
const FIRST_CARRIER_REREGISTER_INTERVAL: Duration = Duration::from_secs(3);

/// When the majority next renews its binding, after a member was lost or returned at `changed`. The interval doubles,
/// so a long outage does not load the registrar.
pub(super) fn next_renewal(changed: Instant, now: Instant) -> Instant {
    now + now.since(changed).max(FIRST_CARRIER_REREGISTER_INTERVAL)
}

/// The bindings in a registrar's 2xx response.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct CarrierRegistrarBindings {
    pub(super) has_ours: bool,
    /// When the last binding of another node expires.
    pub(super) others_end: Option<Instant>,
}

/// What a node has seen at the registrar since it became isolated.
#[derive(Default)]
pub(super) struct IsolatedRegistrantState {
    last: Option<CarrierRegistrarBindings>,
    until: Option<Instant>,
}

impl IsolatedRegistrantState {
    /// Returns when to fetch again, or `None` if this node should register. A failed fetch has no `listing`.
    pub(super) fn on_bindings_fetched(
        &mut self,
        now: Instant,
        listing: Option<CarrierRegistrarBindings>,
    ) -> Option<Instant> {
        if let Some(listing) = listing {
            self.until = match (self.last.replace(listing), listing.others_end) {
                (_, None) => None,
                (None, Some(_)) => Some(now + CARRIER_BINDING_WATCH_PERIOD),
                (Some(last), Some(end))
                    if last.others_end.is_none_or(|known| end > known + CARRIER_BINDING_EXPIRY_TOLERANCE) =>
                {
                    Some(end)
                }
                (Some(_), Some(_)) => self.until,
            };
        }
        self.until.filter(|until| *until > now).map(|until| until.min(now + MAX_CARRIER_BINDING_FETCH_INTERVAL))
    }

    /// Records the response to our own REGISTER, so that a rewritten Contact does not pass for another node's renewal.
    pub(super) const fn on_registered(&mut self, listing: CarrierRegistrarBindings) {
        self.last = Some(listing);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Instant {
        Instant::ORIGIN + Duration::from_secs(seconds)
    }

    fn ending(seconds: u64) -> CarrierRegistrarBindings {
        CarrierRegistrarBindings { has_ours: false, others_end: Some(at(seconds)) }
    }

    #[test]
    fn last_site_registers_when_no_other_node_renews() {
        let mut standby = IsolatedRegistrantState::default();
        assert_eq!(standby.on_bindings_fetched(at(4), Some(ending(200))), Some(at(14)));
        assert_eq!(standby.on_bindings_fetched(at(14), Some(ending(201))), None);
        standby.on_registered(ending(314));
        assert_eq!(standby.on_bindings_fetched(at(200), Some(ending(314))), None, "our own Contact, rewritten");
        assert_eq!(
            IsolatedRegistrantState::default().on_bindings_fetched(at(4), None),
            None,
            "a registrar that rejects fetches"
        );
    }

    #[test]
    fn a_renewed_binding_is_left_alone_until_it_ends() {
        let mut standby = IsolatedRegistrantState::default();
        standby.on_bindings_fetched(at(4), Some(ending(303)));
        assert_eq!(standby.on_bindings_fetched(at(14), Some(ending(312))), Some(at(44)));
        assert_eq!(standby.on_bindings_fetched(at(44), None), Some(at(74)));
        assert_eq!(standby.on_bindings_fetched(at(300), Some(ending(312))), Some(at(312)));
        assert_eq!(standby.on_bindings_fetched(at(312), Some(CarrierRegistrarBindings::default())), None);
    }

    #[test]
    fn an_isolated_registrant_yields_to_its_successor() {
        let mut standby = IsolatedRegistrantState::default();
        assert_eq!(
            standby.on_bindings_fetched(at(3), Some(CarrierRegistrarBindings { has_ours: true, others_end: None })),
            None
        );
        assert_eq!(standby.on_bindings_fetched(at(200), Some(ending(492))), Some(at(230)));
    }

    #[test]
    fn the_majority_renews_while_the_isolated_node_watches() {
        let renewals = || std::iter::successors(Some(at(0)), |last| Some(next_renewal(at(0), *last))).take(8);
        for start in (0..12).map(at) {
            assert!(
                renewals().any(|renewal| start < renewal && renewal < start + CARRIER_BINDING_WATCH_PERIOD),
                "{start:?}"
            );
        }
        assert_eq!(renewals().last(), Some(at(192)));
    }
}
