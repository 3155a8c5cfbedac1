//! Replaces SSRCs in compound RTCP (RFC 3550 §6.1), for streams that are sent under another SSRC than they arrive with.

use crate::header::four;

const SENDER_REPORT: u8 = 200;
const RECEIVER_REPORT: u8 = 201;
/// Transport-layer and payload-specific feedback (RFC 4585 §6.1).
const RTCP_FEEDBACK_TYPES: [u8; 2] = [205, 206];
/// The packet type and format of a Full Intra Request, whose entries name their streams (RFC 5104 §4.3.1.1).
const FULL_INTRA_REQUEST: (u8, usize) = (206, 4);
/// Length of a report block, in bytes.
const REPORT_BLOCK_BYTES: usize = 24;

/// Replaces the sender's SSRC. It is the second word in every packet type: reports, SDES, BYE, APP, feedback and XR.
pub(crate) fn replace_sender(compound: &mut [u8], from: u32, to: u32) {
    // The first packet supplies the IV, so it is rewritten even if its length field is wrong.
    replace(compound, 4, |_| Some(to));
    for packet in packets(compound) {
        replace(packet, 4, |ssrc| (ssrc == from).then_some(to));
    }
}

/// Replaces the SSRCs that report blocks and feedback messages refer to, where `map` returns one.
pub(crate) fn replace_sources(compound: &mut [u8], map: impl Fn(u32) -> Option<u32>) {
    for packet in packets(compound) {
        let blocks = usize::from(packet[0] & 0x1f);
        let (first, count, size) = match packet[1] {
            SENDER_REPORT => (28, blocks, REPORT_BLOCK_BYTES),
            RECEIVER_REPORT => (8, blocks, REPORT_BLOCK_BYTES),
            kind if (kind, blocks) == FULL_INTRA_REQUEST => (12, packet.len().saturating_sub(12) / 8, 8),
            kind if RTCP_FEEDBACK_TYPES.contains(&kind) => (8, 1, 0),
            _ => continue,
        };
        (0..count).for_each(|block| replace(packet, first + block * size, &map));
    }
}

/// The complete packets of a compound packet, each of at least four bytes.
fn packets(mut rest: &mut [u8]) -> impl Iterator<Item = &mut [u8]> {
    std::iter::from_fn(move || {
        let words = usize::from(four(rest, 0)? as u16);
        let (packet, next) = std::mem::take(&mut rest).split_at_mut_checked(4 + 4 * words)?;
        rest = next;
        Some(packet)
    })
}

fn replace(packet: &mut [u8], at: usize, map: impl Fn(u32) -> Option<u32>) {
    if let Some(ssrc) = four(packet, at).and_then(map) {
        packet[at..at + 4].copy_from_slice(&ssrc.to_be_bytes());
    }
}
