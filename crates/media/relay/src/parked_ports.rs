//! The ports of ended calls, which a worker keeps open to see whether their parties go on sending.
//!
//! A busy worker also gives them to new calls, because opening and closing a pair takes twenty system calls.

use crate::port_pool::{MAX_PORTS_CONSIDERED, PortPair};
use crate::slots::SideSockets;
use primitives::clock::Instant;
use std::collections::VecDeque;
use std::time::Duration;

/// How long packets may still arrive after a call has ended.
const POST_CALL_PACKET_PERIOD: Duration = Duration::from_secs(1);
/// How long a parked port must be quiet before its reuse. It includes an RTCP interval (RFC 3550 §6.2).
const PORT_QUARANTINE_PERIOD: Duration = Duration::from_secs(6);
/// How long a quiet port stays open.
const PARKED_PORT_TIMEOUT: Duration = Duration::from_secs(15);

struct ParkedPort {
    endpoint: SideSockets,
    call_ended: Instant,
    /// The end of the call, or the last packet after it.
    quiet_since: Instant,
}

/// One worker's parked ports.
#[derive(Default)]
pub(crate) struct ParkedPorts {
    /// The one that has been quiet for longest comes first.
    ports: VecDeque<ParkedPort>,
    /// The time up to which the worker has read their packets.
    checked: Instant,
}

impl ParkedPorts {
    pub(crate) fn count(&self) -> usize {
        self.ports.len()
    }

    pub(crate) fn push(&mut self, now: Instant, endpoint: SideSockets) {
        self.ports.push_back(ParkedPort { endpoint, call_ended: now, quiet_since: now });
    }

    /// Takes the first endpoint at a local address that has passed its quarantine and `suits`.
    pub(crate) fn take_for_reuse(&mut self, address: u8, suits: impl Fn(PortPair) -> bool) -> Option<SideSockets> {
        let rested =
            self.ports.iter().take_while(|port| self.checked.since(port.quiet_since) >= PORT_QUARANTINE_PERIOD);
        let (index, _) = rested
            .map(|port| &port.endpoint)
            .enumerate()
            .filter(|(_, endpoint)| endpoint.pair.address == address && endpoint.has_both_ports())
            .take(MAX_PORTS_CONSIDERED)
            .find(|(_, endpoint)| suits(endpoint.pair))?;
        self.ports.remove(index).map(|port| port.endpoint)
    }

    /// Since when the first port at a local address has been quiet.
    pub(crate) fn quiet_since(&self, address: u8) -> Option<Instant> {
        self.ports.iter().find(|port| port.endpoint.pair.address == address).map(|port| port.quiet_since)
    }

    /// Takes the endpoint that has been quiet for longest, at one local address or at any.
    pub(crate) fn take_first(&mut self, address: Option<u8>) -> Option<SideSockets> {
        let is_wanted = |port: &ParkedPort| address.is_none_or(|address| port.endpoint.pair.address == address);
        let index = self.ports.iter().position(is_wanted)?;
        self.ports.remove(index).map(|port| port.endpoint)
    }

    /// The sockets of a parked pair.
    pub(crate) fn endpoint(&self, pair: PortPair) -> Option<&SideSockets> {
        self.ports.iter().map(|port| &port.endpoint).rfind(|endpoint| endpoint.pair == pair)
    }

    /// Notes that a packet has arrived at `pair`. Returns its endpoint if the packet is too late to be one that was in
    /// flight when the call ended.
    pub(crate) fn handle_packet(&mut self, now: Instant, pair: PortPair) -> Option<SideSockets> {
        let index = self.ports.iter().rposition(|port| port.endpoint.pair == pair)?;
        let port = self.ports.remove(index)?;
        if now.since(port.call_ended) > POST_CALL_PACKET_PERIOD {
            return Some(port.endpoint);
        }
        self.ports.push_back(ParkedPort { quiet_since: now, ..port });
        None
    }

    /// Notes that all packets until `now` were handled, and returns the endpoints that have been quiet for long enough.
    pub(crate) fn sweep(&mut self, now: Instant) -> Vec<SideSockets> {
        self.checked = now;
        let expired = self.ports.partition_point(|port| now.since(port.quiet_since) >= PARKED_PORT_TIMEOUT);
        self.ports.drain(..expired).map(|port| port.endpoint).collect()
    }

    pub(crate) fn clear(&mut self) -> Vec<SideSockets> {
        self.ports.drain(..).map(|port| port.endpoint).collect()
    }
}
