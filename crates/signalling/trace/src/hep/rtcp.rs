//! Converts RTCP reports (RFC 3550 §6.4) to Homer's JSON for protocol type 5. It includes only numbers, no names or
//! text from a party.

const SENDER_REPORT: u8 = 200;
const RECEIVER_REPORT: u8 = 201;
/// The size of an RTCP report's header: type, length and SSRC.
const RTCP_HEADER_BYTES: usize = 8;
/// Size of the sender info that follows in a sender report.
const SENDER_INFO_BYTES: usize = 20;
/// Size of one report block.
const REPORT_BLOCK_BYTES: usize = 24;

/// Converts the first report of a compound packet, including the blocks of further reports if its sender receives more
/// than 31 sources. Returns `None` if there is no report or a length is invalid.
pub(super) fn json(mut compound: &[u8]) -> Option<String> {
    let mut reports = Vec::new();
    while !compound.is_empty() {
        let words = u16::from_be_bytes([*compound.get(2)?, *compound.get(3)?]);
        let (packet, rest) = compound.split_at_checked(4 + 4 * usize::from(words))?;
        if matches!(packet[1], SENDER_REPORT | RECEIVER_REPORT) {
            reports.push(RtcpReport::read(packet)?);
        }
        compound = rest;
    }
    let RtcpReport { kind, ssrc, sender, .. } = *reports.first()?;
    let of_sender = reports.iter().filter(|report| report.ssrc == ssrc);
    let blocks: Vec<String> =
        of_sender.flat_map(|report| report.blocks.chunks_exact(REPORT_BLOCK_BYTES)).map(block).collect();
    let sender = sender.map(sender_information).unwrap_or_default();
    let (count, blocks) = (blocks.len(), blocks.join(","));
    Some(format!(r#"{{{sender}"ssrc":{ssrc},"type":{kind},"report_count":{count},"report_blocks":[{blocks}]}}"#))
}

/// A sender or receiver report.
#[derive(Clone, Copy)]
struct RtcpReport<'a> {
    kind: u8,
    /// The reporter's SSRC.
    ssrc: u32,
    /// The sender info, if any.
    sender: Option<&'a [u8]>,
    /// The report blocks.
    blocks: &'a [u8],
}

impl<'a> RtcpReport<'a> {
    fn read(packet: &'a [u8]) -> Option<Self> {
        let (kind, count) = (packet[1], usize::from(packet[0] & 0x1f));
        let (header, rest) = packet.split_at_checked(RTCP_HEADER_BYTES)?;
        let (sender, rest) =
            if kind == SENDER_REPORT { rest.split_at_checked(SENDER_INFO_BYTES)? } else { (&[][..], rest) };
        let sender = Some(sender).filter(|sender| !sender.is_empty());
        Some(Self { kind, ssrc: word(header, 1), sender, blocks: rest.get(..count * REPORT_BLOCK_BYTES)? })
    }
}

/// Formats the sender info. Despite its name, Homer's `usec` is the raw NTP fraction, in units of 2⁻³² s.
fn sender_information(sender: &[u8]) -> String {
    let [seconds, fraction, rtp, packets, octets] = [0, 1, 2, 3, 4].map(|at| word(sender, at));
    format!(
        r#""sender_information":{{"ntp_timestamp_sec":{seconds},"ntp_timestamp_usec":{fraction},"rtp_timestamp":{rtp},"packets":{packets},"octets":{octets}}},"#
    )
}

fn block(block: &[u8]) -> String {
    let [source, losses, highest, jitter, lsr, dlsr] = [0, 1, 2, 3, 4, 5].map(|at| word(block, at));
    let (fraction, lost) = (losses >> 24, losses & 0x00ff_ffff);
    // The cumulative loss is negative if duplicates exceed losses, but consumers read it as unsigned.
    let lost = if lost < 0x0080_0000 { lost } else { 0 };
    format!(
        r#"{{"source_ssrc":{source},"fraction_lost":{fraction},"packets_lost":{lost},"highest_seq_no":{highest},"ia_jitter":{jitter},"lsr":{lsr},"dlsr":{dlsr}}}"#
    )
}

/// The 32-bit word at this index; 0 past the end.
fn word(bytes: &[u8], at: usize) -> u32 {
    bytes.get(4 * at..4 * at + 4).and_then(|word| word.try_into().ok()).map_or(0, u32::from_be_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn packet(kind: u8, count: u8, words: &[u32]) -> Vec<u8> {
        let mut packet = vec![0x80 | count, kind, 0, u8::try_from(words.len()).expect("short")];
        words.iter().for_each(|word| packet.extend_from_slice(&word.to_be_bytes()));
        packet
    }

    const REPORT_BLOCK: [u32; 6] = [9, 0x4000_0003, 70_000, 12, 0xaabb_ccdd, 65_536];
    const REPORT_BLOCK_JSON: &str = r#"{"source_ssrc":9,"fraction_lost":64,"packets_lost":3,"highest_seq_no":70000,"ia_jitter":12,"lsr":2864434397,"dlsr":65536}"#;

    #[test]
    fn a_sender_report_is_exported_without_the_names_behind_it() {
        let mut compound = packet(200, 1, &[&[7, 3_900_000_000, 5, 16_000, 100, 16_000], &REPORT_BLOCK[..]].concat());
        compound.extend(packet(202, 1, &[7, 0x0103_6162, 0x6300_0000]));
        let expected = format!(
            r#"{{"sender_information":{{"ntp_timestamp_sec":3900000000,"ntp_timestamp_usec":5,"rtp_timestamp":16000,"packets":100,"octets":16000}},"ssrc":7,"type":200,"report_count":1,"report_blocks":[{REPORT_BLOCK_JSON}]}}"#
        );
        assert_eq!(json(&compound), Some(expected));
    }

    #[test]
    fn receiver_reports_are_merged_and_negative_loss_becomes_zero() {
        let other = [5, 0x00ff_fffe, 1, 1, 1, 1];
        let mut compound = packet(201, 1, &[&[7], &REPORT_BLOCK[..]].concat());
        compound.extend(packet(201, 1, &[&[7], &other[..]].concat()));
        compound.extend(packet(201, 1, &[&[8], &REPORT_BLOCK[..]].concat()));
        let other =
            r#"{"source_ssrc":5,"fraction_lost":0,"packets_lost":0,"highest_seq_no":1,"ia_jitter":1,"lsr":1,"dlsr":1}"#;
        let expected =
            format!(r#"{{"ssrc":7,"type":201,"report_count":2,"report_blocks":[{REPORT_BLOCK_JSON},{other}]}}"#);
        assert_eq!(json(&compound), Some(expected));
        let empty = r#"{"ssrc":7,"type":201,"report_count":0,"report_blocks":[]}"#;
        assert_eq!(json(&packet(201, 0, &[7])).as_deref(), Some(empty));
    }

    #[test]
    fn a_packet_without_a_report_or_with_a_wrong_length_is_ignored() {
        let report = packet(201, 1, &[&[7], &REPORT_BLOCK[..]].concat());
        (0..report.len()).for_each(|length| assert_eq!(json(&report[..length]), None, "{length}"));
        assert_eq!((json(&packet(203, 1, &[7])), json(&packet(203, 0, &[7]))), (None, None), "BYE");
        assert_eq!(json(&packet(201, 2, &[&[7], &REPORT_BLOCK[..]].concat())), None, "more blocks than bytes");
        assert_eq!(json(&packet(200, 0, &[7, 1, 2])), None);
        for first in 0..=255 {
            for kind in [200, 201, 255] {
                let _ = json(&[first, kind, 0, 1, 0xff, 0xff, 0xff, 0xff]);
            }
        }
    }
}
