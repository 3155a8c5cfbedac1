//! The DIDs that recently placed an emergency call, and may now be called back by the emergency service.

use primitives::clock::Instant;
use schema::{Destination, E164};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{PoisonError, RwLock};
use std::time::Duration;

/// The most parties that one callback rings in turn.
const MAX_EMERGENCY_CALLBACK_TARGETS: usize = 4;

/// The origin of an emergency call.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, serde::Serialize, serde::Deserialize)]
pub struct EmergencyCaller {
    /// The DID that it presented.
    pub number: E164,
    /// `user:NAME` or `trunk:NAME`. Empty if a node of an earlier release has reported the DID.
    #[serde(skip)]
    pub party: String,
    /// The source address of the device that called.
    #[serde(skip)]
    pub device: Option<SocketAddr>,
}

/// The callers that expect a callback, each with the end of that period. Every node has all of them.
#[derive(Debug, Default)]
pub struct EmergencyCallbacks(RwLock<BTreeMap<EmergencyCaller, Instant>>);

impl EmergencyCallbacks {
    /// The most callers that expect a callback at once.
    pub const MAX_ENTRIES: usize = 20_000;

    /// Expects callbacks to these callers, each for at least the given time. Returns how many did not fit.
    pub fn expect_callbacks(
        &self,
        now: Instant,
        callers: impl IntoIterator<Item = (EmergencyCaller, Duration)>,
    ) -> u64 {
        let mut all = self.0.write().unwrap_or_else(PoisonError::into_inner);
        all.retain(|_, until| now < *until);
        let mut dropped = 0;
        for (caller, period) in callers {
            if all.len() < Self::MAX_ENTRIES || all.contains_key(&caller) {
                let until = all.entry(caller).or_insert(now);
                *until = (*until).max(now + period);
            } else {
                dropped += 1;
            }
        }
        dropped
    }

    /// The callers that expect a callback, each with the time that is left.
    #[must_use]
    pub fn list_expected_callers(&self, now: Instant) -> Vec<(EmergencyCaller, Duration)> {
        let all = self.0.read().unwrap_or_else(PoisonError::into_inner);
        all.iter()
            .filter(|(_, until)| now < **until)
            .map(|(caller, until)| (caller.clone(), until.since(now)))
            .collect()
    }

    pub(crate) fn expects_callback_to(&self, now: Instant, number: E164) -> bool {
        !self.find_entries_by_number(now, number).is_empty()
    }

    /// The parties that have presented `number`, the latest first.
    pub(crate) fn find_callers_by_number(&self, now: Instant, number: E164) -> Vec<Destination> {
        let mut callers = Vec::new();
        for party in self.find_entries_by_number(now, number).iter().filter_map(|caller| caller.party.parse().ok()) {
            if callers.len() < MAX_EMERGENCY_CALLBACK_TARGETS && !callers.contains(&party) {
                callers.push(party);
            }
        }
        callers
    }

    /// The device from which `party` last presented `number`.
    pub(crate) fn find_calling_device(&self, now: Instant, number: E164, party: &Destination) -> Option<SocketAddr> {
        self.find_entries_by_number(now, number).into_iter().find(|caller| caller.party == party.to_string())?.device
    }

    fn find_entries_by_number(&self, now: Instant, number: E164) -> Vec<EmergencyCaller> {
        let all = self.0.read().unwrap_or_else(PoisonError::into_inner);
        let own = all
            .range(EmergencyCaller { number, party: String::new(), device: None }..)
            .take_while(|(it, _)| it.number == number);
        let mut own = Vec::from_iter(own.filter(|(_, until)| now < **until));
        own.sort_by_key(|(_, until)| std::cmp::Reverse(**until));
        own.into_iter().map(|(caller, _)| caller.clone()).collect()
    }
}
