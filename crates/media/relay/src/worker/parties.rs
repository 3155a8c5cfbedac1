//! Keeps the sessions and the [port history](crate::port_history) informed of each other's parties.

use super::Worker;
use crate::Side;
use crate::handle::RelayState;
use crate::port_history::wall_seconds;
use crate::slots::{SessionSlot, SideSockets};
use crate::socket_poller::SocketUsage;
use primitives::clock::Instant;

impl SessionSlot {
    /// Has one side of a stream ignore the former parties of its port.
    pub(super) fn load_former_parties(&mut self, shared: &RelayState, stream: usize, side: Side) {
        let pair = self.endpoints[stream][side.index()].pair;
        let former = shared.history.lock().former_parties(wall_seconds(), pair);
        if let Some(latch) = self.session.latch_mut(stream, side) {
            latch.move_to_port(former);
        }
    }

    /// Records the parties that have changed, and checks the guessed addresses of those that have not sent yet.
    pub(super) fn record_parties(&mut self, shared: &RelayState) {
        self.has_new_source = false;
        for (stream, sides) in self.endpoints.iter().enumerate() {
            for (side, endpoint) in Side::BOTH.into_iter().zip(sides) {
                let Some(latch) = self.session.latch_mut(stream, side) else { continue };
                let trace = latch.trace();
                if latch.take_change(trace) {
                    shared.history.lock().record_party(wall_seconds(), endpoint.pair, trace);
                }
                if !trace.has_sent && trace.is_translated() {
                    latch.set_guess_taken(shared.history.lock().is_source_taken(wall_seconds(), &trace));
                }
            }
        }
    }

    /// Records that one side of a stream gives up its port.
    pub(super) fn leave_port(&mut self, shared: &RelayState, stream: usize, side: Side) {
        let pair = self.endpoints[stream][side.index()].pair;
        let Some(latch) = self.session.latch_mut(stream, side) else { return };
        let now_s = wall_seconds();
        let trace = latch.trace();
        let mut history = shared.history.lock();
        if latch.take_change(trace) {
            history.record_party(now_s, pair, trace);
        }
        history.end_call(now_s, pair);
        if let Some(lingering) = latch.lingering_party() {
            history.record_lingering(now_s, pair, lingering);
        }
    }

    /// Records that the session gives up all its ports.
    pub(super) fn leave_ports(&mut self, shared: &RelayState) {
        for stream in 0..self.endpoints.len() {
            for side in Side::BOTH {
                self.leave_port(shared, stream, side);
            }
        }
    }
}

impl Worker {
    /// Keeps watching a port that its session has given up.
    pub(super) fn park(&mut self, now: Instant, mut endpoint: SideSockets) {
        endpoint.offloaded = None;
        let usage = SocketUsage::Parked(endpoint.pair);
        if endpoint.sockets().all(|(_, socket)| self.poller.assign(socket, usage).is_ok()) {
            endpoint.sockets().for_each(|(_, socket)| socket.forget_party());
            self.handle.shared.park(now, self.index, self.parking_limit, endpoint);
        } else {
            self.handle.shared.give_back([endpoint]);
        }
    }
}
