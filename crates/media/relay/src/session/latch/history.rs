//! What latching takes from the port history, and gives to it.

use super::RtpLatch;
use crate::former_parties::{CompactAddress, FormerParties, PartyTrace};
use crate::port_history::MAX_PARTIES_PER_PORT;
use std::net::{IpAddr, SocketAddr};

/// The state that belongs to a side's port, and so outlasts a change of address or party.
#[derive(Clone, Debug, Default)]
pub(super) struct PortMemory {
    former: FormerParties,
    /// The current party, as the history has it.
    recorded: PartyTrace,
}

impl RtpLatch {
    /// Starts using a port with these former parties.
    pub(crate) fn move_to_port(&mut self, former: FormerParties) {
        self.memory = PortMemory { former, recorded: PartyTrace::default() };
    }

    /// What identifies the current party.
    pub(crate) fn trace(&self) -> PartyTrace {
        let seen = self.extra().chosen.or(self.source).or(self.extra().sign);
        let source = seen.or_else(|| self.guessed_address()).or(self.signalled);
        PartyTrace {
            sdp: self.signalled.map(CompactAddress::from),
            source: source.map(CompactAddress::from),
            has_sent: seen.is_some(),
            ssrc: self.last.map_or(0, |last| last.ssrc),
        }
    }

    /// Whether the history lacks the current [`Self::trace`]. The caller must then record it.
    pub(crate) fn take_change(&mut self, trace: PartyTrace) -> bool {
        trace.source.is_some() && std::mem::replace(&mut self.memory.recorded, trace) != trace
    }

    /// Sets whether the outside address that is guessed for a silent party leads to another device.
    pub(crate) const fn set_guess_taken(&mut self, is_taken: bool) {
        self.is_guess_taken = is_taken;
    }

    /// A former party that has sent during this call.
    pub(crate) const fn lingering_party(&self) -> Option<PartyTrace> {
        self.memory.former.lingering()
    }

    /// Whether a packet is from a former party. One from the SDP's own address never is.
    pub(super) fn is_former_party(&mut self, source: SocketAddr, ssrc: Option<u32>) -> bool {
        self.signalled != Some(source) && self.memory.former.recognise(source, ssrc, self.signalled)
    }

    pub(super) fn has_former_party_at(&self, host: IpAddr) -> bool {
        self.memory.former.has_host(host)
    }

    /// Makes the current party a former one, because a failover or transfer replaces it. A translated party is left
    /// out: the next one may be the same PBX with the same source.
    pub(super) fn remember_replaced_party(&mut self) {
        let trace = self.trace();
        if trace.sdp.is_some() && !trace.is_translated() {
            self.memory.former.add(trace, 2 * MAX_PARTIES_PER_PORT);
        }
    }
}
