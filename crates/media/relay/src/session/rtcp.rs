//! RTCP (RFC 3550 §6): checked as a compound packet, and the sender and receiver reports in it read in place.

use super::rtp::{u16_at, u32_at};

const SENDER_REPORT: u8 = 200;
const RECEIVER_REPORT: u8 = 201;
const RTCP_BYE: u8 = 203;
const RTCP_PAYLOAD_FEEDBACK: u8 = 206;
/// The RTCP packet types, which RFC 5761 §4 keeps distinct from RTP payload types.
const RTCP_PACKET_TYPES: std::ops::RangeInclusive<u8> = 192..=223;
const REPORT_BLOCK_BYTES: usize = 24;

/// The fields that the relay reads from a compound packet. If there are several reports, the last one wins.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct CompoundReport {
    /// The middle 32 bits of a sender report's NTP time, which the other end returns as LSR.
    pub(super) sent: Option<u32>,
    /// A sender report's count of the RTP packets sent.
    pub(super) packets: Option<u32>,
    /// The report block that describes what the sender of this RTCP packet has received.
    pub(super) heard: Option<ReportBlock>,
    /// There is a sender or receiver report, with or without a block.
    pub(super) has_report: bool,
    /// The sender is leaving (RFC 3550 §6.6).
    pub(super) has_bye: bool,
    /// There is payload-specific feedback, such as a request for a key frame (RFC 4585 §6.3).
    pub(super) has_feedback: bool,
}

/// A report block (RFC 3550 §6.4.1).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct ReportBlock {
    /// The stream that the block describes.
    pub(super) ssrc: u32,
    /// The highest sequence number received, extended by its wraps.
    pub(super) highest: u32,
    /// Interarrival jitter in timestamp units.
    pub(super) jitter: u32,
    /// Cumulative packets lost; negative if there were duplicates.
    pub(super) lost: i32,
    /// LSR: identifies the last sender report that the reporting party received; 0 if there was none.
    pub(super) last_report: u32,
    /// DLSR: the delay from receiving the last sender report to sending this report, in units of 1/65536 s.
    pub(super) delay: u32,
}

/// Whether a packet on the RTP port is RTCP, judging by its second byte (RFC 5761 §4).
pub(super) fn is_muxed(packet: &[u8]) -> bool {
    packet.get(1).is_some_and(|second| RTCP_PACKET_TYPES.contains(second))
}

/// Whether a packet looks like SRTCP, of which only the first eight bytes are readable (RFC 3711 §3.4).
pub(super) fn is_encrypted(packet: &[u8]) -> bool {
    packet.len() > 8 && packet[0] >> 6 == 2 && is_muxed(packet)
}

/// Parses a compound packet; `None` unless its packet lengths add up to the whole. The first need not be a report (RFC
/// 5506).
pub(super) fn parse(mut packet: &[u8]) -> Option<CompoundReport> {
    let mut reports = CompoundReport::default();
    loop {
        let (&[first, kind], words) = (packet.first_chunk::<2>()?, u16_at(packet, 2)?);
        if first >> 6 != 2 || !RTCP_PACKET_TYPES.contains(&kind) {
            return None;
        }
        let (one, rest) = packet.split_at_checked(4 + 4 * usize::from(words))?;
        let count = usize::from(first & 0x1f);
        reports.has_report |= matches!(kind, SENDER_REPORT | RECEIVER_REPORT);
        match kind {
            SENDER_REPORT => {
                reports.sent = Some(u32_at(one, 10)?);
                reports.packets = u32_at(one, 20);
                reports.heard = last_block(one, 28, count)?.or(reports.heard);
            }
            RECEIVER_REPORT => reports.heard = last_block(one, 8, count)?.or(reports.heard),
            RTCP_PAYLOAD_FEEDBACK => reports.has_feedback = true,
            RTCP_BYE => reports.has_bye = true,
            _ => {}
        }
        if rest.is_empty() {
            return Some(reports);
        }
        packet = rest;
    }
}

/// The last of `count` report blocks that begin at `start`. The outer `None` means that the packet is too short.
fn last_block(report: &[u8], start: usize, count: usize) -> Option<Option<ReportBlock>> {
    if report.len() < start + count * REPORT_BLOCK_BYTES {
        return None;
    }
    let Some(last) = count.checked_sub(1) else { return Some(None) };
    let at = start + last * REPORT_BLOCK_BYTES;
    let heard = ReportBlock {
        ssrc: u32_at(report, at)?,
        highest: u32_at(report, at + 8)?,
        jitter: u32_at(report, at + 12)?,
        // A signed 24-bit value after the fraction.
        lost: (u32_at(report, at + 4)?.cast_signed() << 8) >> 8,
        last_report: u32_at(report, at + 16)?,
        delay: u32_at(report, at + 20)?,
    };
    Some(Some(heard))
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use proptest::prelude::*;

    pub(in super::super) fn block(fraction_lost: u8, last_report: u32, delay: u32) -> Vec<u8> {
        let mut block = vec![0; REPORT_BLOCK_BYTES];
        block[4] = fraction_lost;
        block[16..20].copy_from_slice(&last_report.to_be_bytes());
        block[20..24].copy_from_slice(&delay.to_be_bytes());
        block
    }

    pub(in super::super) fn report(kind: u8, sent: u32, blocks: &[Vec<u8>]) -> Vec<u8> {
        let mut body = vec![0, 0, 0, 1];
        if kind == SENDER_REPORT {
            body.extend_from_slice(&[0, 0]);
            body.extend_from_slice(&sent.to_be_bytes());
            body.extend_from_slice(&[0; 14]);
        }
        blocks.iter().for_each(|block| body.extend_from_slice(block));
        let words = u8::try_from(body.len() / 4).expect("short");
        let mut packet = vec![0x80 | u8::try_from(blocks.len()).expect("few"), kind, 0, words];
        packet.append(&mut body);
        packet
    }

    #[test]
    fn sender_report_with_a_block_and_sdes_is_parsed() {
        let mut heard = block(64, 7, 9);
        // Two more packets arrived than were sent.
        heard[5..8].copy_from_slice(&[0xff, 0xff, 0xfe]);
        let mut packet = report(SENDER_REPORT, 0x1234_5678, &[heard]);
        packet.extend_from_slice(&[0x81, 202, 0, 1, 0, 0, 0, 1]);
        let reports = parse(&packet).expect("valid");
        assert_eq!(reports.sent, Some(0x1234_5678));
        assert_eq!(reports.heard, Some(ReportBlock { lost: -2, last_report: 7, delay: 9, ..ReportBlock::default() }));
    }

    #[test]
    fn lengths_that_do_not_add_up_are_refused() {
        let packet = report(RECEIVER_REPORT, 0, &[block(0, 0, 0)]);
        assert!(parse(&packet).is_some());
        assert_eq!(parse(&packet[..packet.len() - 1]), None, "cut off");
        let mut more = packet.clone();
        more[0] += 1;
        assert_eq!(parse(&more), None, "more blocks than bytes");
        let mut rtp = packet;
        rtp[1] = 0;
        assert_eq!(parse(&rtp), None, "RTP on the RTCP port");
        assert_eq!(parse(&[]), None);
    }

    proptest! {
        #[test]
        fn any_bytes_are_parsed_or_refused(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
            let _ = (parse(&bytes), is_muxed(&bytes));
        }

        #[test]
        fn a_changed_byte_never_panics(at in 0_usize..52, value in any::<u8>()) {
            let mut packet = report(SENDER_REPORT, 1, &[block(1, 2, 3)]);
            packet[at] = value;
            let _ = parse(&packet);
        }
    }
}
