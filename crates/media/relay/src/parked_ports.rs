//! The ports of ended calls that a worker keeps open for its next calls, because opening and closing them takes twenty
//! system calls.
//!
//! A new call must never get the former party's audio. So the worker keeps reading a parked port, offers it only after
//! a quarantine, and closes it if that party goes on sending.

use crate::port_pool::PortPair;
use crate::slots::SideSockets;
use primitives::clock::Instant;
use std::collections::VecDeque;
use std::time::Duration;

/// How long packets may still arrive after a call has ended.
const POST_CALL_PACKET_PERIOD: Duration = Duration::from_secs(1);
/// How long a port is parked before its reuse. It includes an RTCP interval (RFC 3550 §6.2) after the late packets.
const PORT_QUARANTINE_PERIOD: Duration = Duration::from_secs(6);
/// How long an unused port stays open.
const PARKED_PORT_TIMEOUT: Duration = Duration::from_secs(15);

/// One worker's parked ports.
#[derive(Default)]
pub(crate) struct ParkedPorts {
    /// With the time at which each was parked, oldest first.
    endpoints: VecDeque<(Instant, SideSockets)>,
    /// The time up to which the worker has read their packets.
    checked: Instant,
}

impl ParkedPorts {
    pub(crate) fn count(&self) -> usize {
        self.endpoints.len()
    }

    pub(crate) fn push(&mut self, now: Instant, endpoint: SideSockets) {
        self.endpoints.push_back((now, endpoint));
    }

    /// Takes the oldest endpoint that has passed its quarantine and `fits`.
    pub(crate) fn take(&mut self, fits: impl Fn(&SideSockets) -> bool) -> Option<SideSockets> {
        let mut ready =
            self.endpoints.iter().take_while(|(since, _)| self.checked.since(*since) >= PORT_QUARANTINE_PERIOD);
        let at = ready.position(|(_, endpoint)| fits(endpoint))?;
        self.endpoints.remove(at).map(|(_, endpoint)| endpoint)
    }

    /// Discards a packet that has arrived at `pair`. Returns its endpoint if that must be closed.
    pub(crate) fn handle_packet(&mut self, now: Instant, pair: PortPair) -> Option<SideSockets> {
        let at = self.endpoints.iter().rposition(|(_, endpoint)| endpoint.pair == pair)?;
        let (since, endpoint) = &self.endpoints[at];
        if now.since(*since) > POST_CALL_PACKET_PERIOD {
            return self.endpoints.remove(at).map(|(_, endpoint)| endpoint);
        }
        endpoint.sockets().for_each(|(_, socket)| _ = socket.recv_from(&mut [0]));
        None
    }

    /// Notes that all packets until `now` were handled, and returns the endpoints that have been unused for too long.
    pub(crate) fn sweep(&mut self, now: Instant) -> Vec<SideSockets> {
        self.checked = now;
        let expired = self.endpoints.partition_point(|(since, _)| now.since(*since) >= PARKED_PORT_TIMEOUT);
        self.endpoints.drain(..expired).map(|(_, endpoint)| endpoint).collect()
    }

    pub(crate) fn clear(&mut self) -> Vec<SideSockets> {
        self.endpoints.drain(..).map(|(_, endpoint)| endpoint).collect()
    }
}
