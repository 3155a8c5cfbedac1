//! Recognises the parties of a port's earlier calls.
//!
//! A peer that has missed a BYE goes on sending, perhaps after a pause and with a new SSRC. If the port's next call is
//! with the same gateway or NAT, such packets look like those of a party that sends from another port than its SDP
//! names. Only the port's [history](crate::port_history) tells the two apart.

use std::net::{IpAddr, SocketAddr};

/// An SSRC up to this value was not chosen at random (RFC 3550 §8.1), so other devices may use it too.
const MAX_FIXED_SSRC: u32 = 0xffff;

/// A socket address in six bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct CompactAddress {
    /// See [`host_key`].
    pub(crate) host: u32,
    pub(crate) port: u16,
}

impl From<SocketAddr> for CompactAddress {
    fn from(address: SocketAddr) -> Self {
        Self { host: host_key(address.ip()), port: address.port() }
    }
}

/// An IPv4 address, or a hash of an IPv6 address. Keys are stored on disk, so the hash must not change.
pub(crate) fn host_key(host: IpAddr) -> u32 {
    match host {
        IpAddr::V4(host) => host.to_bits(),
        IpAddr::V6(host) => {
            let mix = |key: u32, segment: u16| (key ^ u32::from(segment)).wrapping_mul(0x0100_0193);
            host.segments().into_iter().fold(0x811c_9dc5, mix)
        }
    }
}

/// What identifies the packets of one party.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct PartyTrace {
    /// The RTP address in its SDP.
    pub(crate) sdp: Option<CompactAddress>,
    /// The address that it sends from or, until it has sent, is expected to.
    pub(crate) source: Option<CompactAddress>,
    pub(crate) has_sent: bool,
    /// Its last SSRC, or 0.
    pub(crate) ssrc: u32,
}

impl PartyTrace {
    /// Whether the party is behind a NAT, or sends from another port than its SDP names.
    pub(crate) fn is_translated(&self) -> bool {
        self.source != self.sdp
    }

    /// Whether the party's SDP or source has this host.
    pub(crate) fn has_host(&self, host: u32) -> bool {
        [self.sdp, self.source].iter().flatten().any(|address| address.host == host)
    }
}

/// A party of an earlier call.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FormerParty {
    pub(crate) trace: PartyTrace,
    /// Other parties have sent from its source address too, as with a gateway that sends all calls from one port.
    pub(crate) shares_source: bool,
}

impl FormerParty {
    /// Whether a packet is this party's rather than that of the current party, whose SDP has `current_sdp`.
    fn has_sent(&self, source: CompactAddress, ssrc: Option<u32>, current_sdp: Option<CompactAddress>) -> bool {
        let trace = &self.trace;
        // The socket has passed to the current call, so the former stream no longer exists.
        if current_sdp.is_some() && current_sdp == trace.sdp {
            return false;
        }
        if trace.has_host(source.host) && trace.ssrc > MAX_FIXED_SSRC && ssrc == Some(trace.ssrc) {
            return true;
        }
        // Most NATs keep the port if it is free, and many phones begin with the same one.
        let has_nat_kept_port = trace.is_translated() && current_sdp.is_some_and(|sdp| sdp.port == source.port);
        trace.source == Some(source) && !self.shares_source && !has_nat_kept_port
    }
}

/// The former parties of one port.
#[derive(Clone, Debug, Default)]
pub(crate) struct FormerParties {
    parties: Vec<FormerParty>,
    /// The last of them that has sent during the current call.
    lingering: Option<PartyTrace>,
}

impl FormerParties {
    pub(crate) const fn new(parties: Vec<FormerParty>) -> Self {
        Self { parties, lingering: None }
    }

    /// Adds a party that another has replaced within the current call. It takes the place of the oldest if there are
    /// `limit` already.
    pub(crate) fn add(&mut self, trace: PartyTrace, limit: usize) {
        if self.parties.len() >= limit {
            self.parties.remove(0);
        }
        self.parties.push(FormerParty { trace, shares_source: false });
    }

    /// Whether a packet is from a former party. `current_sdp` is the address in the SDP of the port's current party.
    pub(crate) fn recognise(&mut self, source: SocketAddr, ssrc: Option<u32>, current_sdp: Option<SocketAddr>) -> bool {
        let current_sdp = current_sdp.map(CompactAddress::from);
        let Some(sender) = self.parties.iter().find(|party| party.has_sent(source.into(), ssrc, current_sdp)) else {
            return false;
        };
        self.lingering = Some(sender.trace);
        true
    }

    /// Whether a former party was at this host.
    pub(crate) fn has_host(&self, host: IpAddr) -> bool {
        self.parties.iter().any(|party| party.trace.has_host(host_key(host)))
    }

    /// A former party that still sends, and must therefore be remembered for longer.
    pub(crate) const fn lingering(&self) -> Option<PartyTrace> {
        self.lingering
    }
}
