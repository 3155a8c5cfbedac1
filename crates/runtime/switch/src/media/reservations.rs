//! Reserves ports for the calls of a draining or failed node, from their acceptance until they have moved. A call
//! without a reservation is refused, and stays where it is or goes to another node.

use super::MediaRelayControl;
use ::call::CallId;
use ::call::effect::RelayPortRequests;
use parking_lot::Mutex;
use primitives::clock::Instant;
use rustc_hash::FxHashMap;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

/// How long ports stay reserved for a call that never asks for them, because it ended on the way.
const PORT_RESERVATION_TTL: Duration = Duration::from_secs(10);
/// The port pairs of a call with one stream.
const SINGLE_STREAM_PORT_PAIRS: usize = 2;

struct PortReservation {
    pairs: usize,
    until: Instant,
}

/// The port pairs reserved for each call, and until when.
#[derive(Default)]
pub(super) struct PortReservations {
    calls: Mutex<FxHashMap<CallId, PortReservation>>,
    /// Their sum, so that other calls normally take no lock.
    pairs: AtomicUsize,
}

impl MediaRelayControl {
    /// Reserves port pairs for a call. Returns `false` if there are too few.
    pub(crate) fn reserve_port_pairs(&self, id: CallId, pairs: usize) -> bool {
        let mut calls = self.reservations.calls.lock();
        if pairs == 0 || calls.contains_key(&id) {
            return true;
        }
        let fits = pairs <= self.unreserved_pair_count();
        if fits {
            calls.insert(id, PortReservation { pairs, until: supervise::now().mono + PORT_RESERVATION_TTL });
            self.reservations.pairs.fetch_add(pairs, Relaxed);
        }
        fits
    }

    /// Keeps a call's reservation, if it has one, while its move is delayed by up to `delay`.
    pub(crate) fn extend_port_reservation(&self, id: CallId, delay: Duration) {
        if let Some(reservation) = self.reservations.calls.lock().get_mut(&id) {
            reservation.until = supervise::now().mono + delay + PORT_RESERVATION_TTL;
        }
    }

    /// Ends a call's reservation, if it has one.
    pub(crate) fn release_port_reservation(&self, id: CallId) {
        if self.reservations.pairs.load(Relaxed) > 0
            && let Some(PortReservation { pairs, .. }) = self.reservations.calls.lock().remove(&id)
        {
            self.reservations.pairs.fetch_sub(pairs, Relaxed);
        }
    }

    /// Whether a call can have these ports without taking those reserved for others.
    pub(crate) fn may_allocate(&self, id: CallId, wanted: &RelayPortRequests) -> bool {
        self.reservations.pairs.load(Relaxed) == 0
            || wanted.iter().flatten().filter(|port| port.held.is_none()).count() <= self.unreserved_pair_count()
            || self.reservations.calls.lock().contains_key(&id)
    }

    /// Drops expired reservations, and returns whether another call would find no ports.
    pub(crate) fn is_full(&self) -> bool {
        let now = supervise::now().mono;
        let mut calls = self.reservations.calls.lock();
        calls.retain(|_, reservation| now < reservation.until);
        self.reservations.pairs.store(calls.values().map(|reservation| reservation.pairs).sum(), Relaxed);
        self.unreserved_pair_count() < SINGLE_STREAM_PORT_PAIRS
    }

    fn unreserved_pair_count(&self) -> usize {
        self.relay.spare_pairs().saturating_sub(self.reservations.pairs.load(Relaxed))
    }
}
