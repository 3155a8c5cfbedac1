//! Packet drop reasons and counts.

/// Why a packet was not forwarded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum DropReason {
    /// Not valid RTP or RTCP (RFC 3550).
    Malformed,
    /// The source is neither the signalled nor the latched address.
    Source,
    /// Late audio on a stream that has switched to fax, or the rest of a digit that the media engine has handled.
    Payload,
    /// The stream is on hold: the sending side may not send, or the other side does not receive.
    Held,
    /// No SDP of the sending side is known yet.
    Early,
    /// No address of the receiving side is known.
    NoRemote,
    /// Sending on the socket failed.
    Send,
    /// SRTP authentication failed: wrong keys, modified in transit, or not encrypted.
    Forged,
    /// A replayed SRTP packet.
    Repeated,
    /// A side requires encryption, but has no keys yet or none that suit what the other side sends.
    Keyless,
    /// The packet had to be transcoded, but its payload is corrupt or in an unsupported codec.
    Undecodable,
}

impl DropReason {
    /// Every reason, in the order of its index.
    pub const ALL: [Self; 11] = [
        Self::Malformed,
        Self::Source,
        Self::Payload,
        Self::Held,
        Self::Early,
        Self::NoRemote,
        Self::Send,
        Self::Forged,
        Self::Repeated,
        Self::Keyless,
        Self::Undecodable,
    ];

    /// The metric label.
    #[must_use]
    pub const fn label(self) -> &'static str {
        match self {
            Self::Malformed => "malformed",
            Self::Source => "source",
            Self::Payload => "payload",
            Self::Held => "held",
            Self::Early => "early",
            Self::NoRemote => "no_remote",
            Self::Send => "send",
            Self::Forged => "forged",
            Self::Repeated => "repeated",
            Self::Keyless => "keyless",
            Self::Undecodable => "undecodable",
        }
    }
}

/// Dropped packets by reason.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DropCounts([u32; DropReason::ALL.len()]);

impl DropCounts {
    /// The number dropped for this reason.
    #[must_use]
    pub const fn of(&self, reason: DropReason) -> u32 {
        self.0[reason as usize]
    }

    /// The total number dropped.
    #[must_use]
    pub fn total(&self) -> u64 {
        self.0.iter().map(|&n| u64::from(n)).sum()
    }

    pub(crate) fn count(&mut self, reason: DropReason) {
        let n = &mut self.0[reason as usize];
        *n = n.saturating_add(1);
    }
}
