//! Decides whether an isolated node may register with a carrier, which may keep only the latest binding.
//!
//! Only the registrar can show whether the other nodes are dead or continue without this one. A majority renews its
//! binding several times after losing a member. The isolated node fetches the bindings (RFC 3261 §10.2.3) before each
//! REGISTER, and stands by while another node's is being renewed.

use primitives::clock::Instant;
use std::time::Duration;

/// How long another node's binding is watched for a first renewal.
const RENEWAL_WATCH_PERIOD: Duration = Duration::from_secs(10);
/// The longest time between two fetches while standing by.
const MAX_FETCH_INTERVAL: Duration = Duration::from_secs(30);
/// How far rounding and network delay may shift the end of a binding that was not renewed.
const EXPIRY_TOLERANCE: Duration = Duration::from_secs(2);
/// The majority's first interval between renewals.
const FIRST_RENEWAL: Duration = Duration::from_secs(3);

/// When the majority next renews its binding, after a member was lost or returned at `changed`. The interval doubles, so
/// a long outage does not load the registrar.
pub(super) fn next_renewal(changed: Instant, now: Instant) -> Instant {
    now + now.since(changed).max(FIRST_RENEWAL)
}

/// The bindings in a registrar's 2xx response.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct RegistrarBindings {
    pub(super) has_ours: bool,
    /// When the last binding of another node expires.
    pub(super) others_end: Option<Instant>,
}

/// What a node has seen at the registrar since it became isolated.
#[derive(Default)]
pub(super) struct RegistrantStandby {
    last: Option<RegistrarBindings>,
    until: Option<Instant>,
}

impl RegistrantStandby {
    /// Returns when to fetch again, or `None` if this node should register. A failed fetch has no `listing`.
    pub(super) fn fetched(&mut self, now: Instant, listing: Option<RegistrarBindings>) -> Option<Instant> {
        if let Some(listing) = listing {
            self.until = match (self.last.replace(listing), listing.others_end) {
                (_, None) => None,
                (None, Some(_)) => Some(now + RENEWAL_WATCH_PERIOD),
                (Some(last), Some(end)) if last.others_end.is_none_or(|known| end > known + EXPIRY_TOLERANCE) => {
                    Some(end)
                }
                (Some(_), Some(_)) => self.until,
            };
        }
        self.until.filter(|until| *until > now).map(|until| until.min(now + MAX_FETCH_INTERVAL))
    }

    /// Records the response to our own REGISTER, so that a rewritten Contact does not pass for another node's renewal.
    pub(super) const fn registered(&mut self, listing: RegistrarBindings) {
        self.last = Some(listing);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Instant {
        Instant::ORIGIN + Duration::from_secs(seconds)
    }

    fn ending(seconds: u64) -> RegistrarBindings {
        RegistrarBindings { has_ours: false, others_end: Some(at(seconds)) }
    }

    #[test]
    fn last_site_registers_when_no_other_node_renews() {
        let mut standby = RegistrantStandby::default();
        assert_eq!(standby.fetched(at(4), Some(ending(200))), Some(at(14)));
        assert_eq!(standby.fetched(at(14), Some(ending(201))), None);
        standby.registered(ending(314));
        assert_eq!(standby.fetched(at(200), Some(ending(314))), None, "our own Contact, rewritten");
        assert_eq!(RegistrantStandby::default().fetched(at(4), None), None, "a registrar that rejects fetches");
    }

    #[test]
    fn a_renewed_binding_is_left_alone_until_it_ends() {
        let mut standby = RegistrantStandby::default();
        standby.fetched(at(4), Some(ending(303)));
        assert_eq!(standby.fetched(at(14), Some(ending(312))), Some(at(44)));
        assert_eq!(standby.fetched(at(44), None), Some(at(74)));
        assert_eq!(standby.fetched(at(300), Some(ending(312))), Some(at(312)));
        assert_eq!(standby.fetched(at(312), Some(RegistrarBindings::default())), None);
    }

    #[test]
    fn an_isolated_registrant_yields_to_its_successor() {
        let mut standby = RegistrantStandby::default();
        assert_eq!(standby.fetched(at(3), Some(RegistrarBindings { has_ours: true, others_end: None })), None);
        assert_eq!(standby.fetched(at(200), Some(ending(492))), Some(at(230)));
    }

    #[test]
    fn the_majority_renews_while_the_isolated_node_watches() {
        let renewals = || std::iter::successors(Some(at(0)), |last| Some(next_renewal(at(0), *last))).take(8);
        for start in (0..12).map(at) {
            assert!(renewals().any(|renewal| start < renewal && renewal < start + RENEWAL_WATCH_PERIOD), "{start:?}");
        }
        assert_eq!(renewals().last(), Some(at(192)));
    }
}
