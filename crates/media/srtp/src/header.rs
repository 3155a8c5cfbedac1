//! The packet fields that SRTP needs: SSRC, sequence number and the length of the unencrypted header.

/// The first eight bytes of RTCP are not encrypted (RFC 3711 §3.4).
pub(crate) const RTCP_HEADER_BYTES: usize = 8;

/// The relevant fields of an RTP header (RFC 3550 §5.1).
#[derive(Clone, Copy, Debug)]
pub(crate) struct RtpHeader {
    pub(crate) ssrc: u32,
    pub(crate) sequence: u16,
    /// The payload offset, after the CSRCs and extension.
    pub(crate) length: usize,
}

impl RtpHeader {
    /// Returns `None` unless the packet is RTP version 2 and as long as its first byte declares.
    pub(crate) fn parse(packet: &[u8]) -> Option<Self> {
        let first = *packet.first()?;
        let (sequence, ssrc) = (two(packet, 2)?, four(packet, 8)?);
        let mut length = 12 + 4 * usize::from(first & 0x0f);
        if first & 0x10 != 0 {
            length += 4 + 4 * usize::from(two(packet, length + 2)?);
        }
        (first >> 6 == 2 && length <= packet.len()).then_some(Self { ssrc, sequence, length })
    }
}

/// The sender of an RTCP packet; `None` unless it is version 2.
pub(crate) fn sender(packet: &[u8]) -> Option<u32> {
    let ssrc = four(packet, 4)?;
    (packet.first()? >> 6 == 2).then_some(ssrc)
}

fn two(packet: &[u8], at: usize) -> Option<u16> {
    packet.get(at..at + 2)?.try_into().ok().map(u16::from_be_bytes)
}

pub(crate) fn four(packet: &[u8], at: usize) -> Option<u32> {
    packet.get(at..at + 4)?.try_into().ok().map(u32::from_be_bytes)
}
