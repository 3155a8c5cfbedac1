//! Exports a call's messages in libpcap format, as raw IP packets with valid headers and checksums. TCP messages become
//! segments with consecutive sequence numbers and no handshake. A truncated message becomes a truncated packet.

use crate::TraceStep;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};

/// Link type "raw IP": the version is in the packet.
const LINKTYPE_RAW: u32 = 101;
const PCAP_SNAP_LENGTH: u32 = 262_144;
const UDP: u8 = 17;
const TCP: u8 = 6;
const PCAP_IP_HOP_LIMIT: u8 = 64;
/// The TCP data offset (five words) and the flags PSH and ACK.
const PCAP_TCP_OFFSET_AND_FLAGS: [u8; 2] = [0x50, 0x18];

/// Returns the pcap file and its packet count. Each retransmission is a packet of its own.
#[must_use]
pub fn write(steps: &[TraceStep]) -> (Vec<u8>, usize) {
    let mut out = Vec::new();
    for word in [0xa1b2_c3d4, 0x0004_0002, 0, 0, PCAP_SNAP_LENGTH, LINKTYPE_RAW] {
        out.extend_from_slice(&u32::to_le_bytes(word));
    }
    let (mut streams, mut count) = (HashMap::new(), 0);
    for (unix_us, step) in transmissions(steps) {
        let Some((packet, cut)) = packet(step, &mut streams) else { continue };
        let kept = packet.len();
        for word in [unix_us / 1_000_000, unix_us % 1_000_000, kept as u64, (kept + cut) as u64] {
            out.extend_from_slice(&u32::try_from(word).unwrap_or(u32::MAX).to_le_bytes());
        }
        out.extend_from_slice(&packet);
        count += 1;
    }
    (out, count)
}

/// Each time that a step's message was sent or received, in order. A trace of an older release has only the time of the
/// last retransmission.
fn transmissions(steps: &[TraceStep]) -> Vec<(u64, &TraceStep)> {
    let mut all = Vec::new();
    for step in steps {
        all.push((step.unix_us, step));
        all.extend(step.repeat_unix_us.iter().map(|time| (*time, step)));
        if step.repeats as usize > step.repeat_unix_us.len() {
            all.extend(step.last_unix_us.map(|time| (time, step)));
        }
    }
    all.sort_by_key(|(time, _)| *time);
    all
}

/// The next sequence number of each direction of each connection.
type Streams = HashMap<(SocketAddr, SocketAddr), u32>;

/// Returns a packet and its number of truncated bytes.
fn packet(step: &TraceStep, streams: &mut Streams) -> Option<(Vec<u8>, usize)> {
    let address = |text: &Option<String>| {
        let address: SocketAddr = text.as_ref()?.parse().ok()?;
        Some(SocketAddr::new(address.ip().to_canonical(), address.port()))
    };
    let (local, remote) = (address(&step.local)?, address(&step.remote)?);
    let (from, to) = match &*step.way {
        "in" => (remote, local),
        "out" => (local, remote),
        _ => return None,
    };
    let text = step.message.as_ref().map(|text| text.clone().into_bytes());
    let payload = text.or_else(|| step.message_base64.as_ref().and_then(|text| BASE64_STANDARD.decode(text).ok()))?;
    let whole = payload.len().max(usize::try_from(step.length).unwrap_or(0));
    // TLS and WebSocket messages are exported as plain SIP.
    let (protocol, segment) = match step.transport.as_deref() {
        Some("tcp") => (TCP, tcp(from, to, &payload, whole, streams)),
        _ => (UDP, udp(from, to, &payload, whole)),
    };
    let mut packet = ip(from.ip(), to.ip(), protocol, segment.len() + whole - payload.len());
    packet.extend_from_slice(&segment);
    Some((packet, whole - payload.len()))
}

fn udp(from: SocketAddr, to: SocketAddr, payload: &[u8], whole: usize) -> Vec<u8> {
    let length = u16::try_from(whole + 8).unwrap_or(u16::MAX);
    let mut out = Vec::with_capacity(8 + payload.len());
    for word in [from.port(), to.port(), length, 0] {
        out.extend_from_slice(&word.to_be_bytes());
    }
    out.extend_from_slice(payload);
    // 0 would mean "no checksum" (RFC 768).
    let sum = Some(transport_sum(from.ip(), to.ip(), UDP, &out)).filter(|sum| *sum != 0).unwrap_or(u16::MAX);
    if whole == payload.len() {
        out[6..8].copy_from_slice(&sum.to_be_bytes());
    }
    out
}

fn tcp(from: SocketAddr, to: SocketAddr, payload: &[u8], whole: usize, streams: &mut Streams) -> Vec<u8> {
    let acknowledged = *streams.entry((to, from)).or_insert(1);
    let next = streams.entry((from, to)).or_insert(1);
    let sequence = *next;
    *next = next.wrapping_add(u32::try_from(whole).unwrap_or(0));
    let mut out = Vec::with_capacity(20 + payload.len());
    out.extend_from_slice(&from.port().to_be_bytes());
    out.extend_from_slice(&to.port().to_be_bytes());
    out.extend_from_slice(&sequence.to_be_bytes());
    out.extend_from_slice(&acknowledged.to_be_bytes());
    out.extend_from_slice(&PCAP_TCP_OFFSET_AND_FLAGS);
    out.extend_from_slice(&[0xff, 0xff, 0, 0, 0, 0]);
    out.extend_from_slice(payload);
    let sum = transport_sum(from.ip(), to.ip(), TCP, &out);
    out[16..18].copy_from_slice(&sum.to_be_bytes());
    out
}

/// An IP header for a payload of `length` bytes.
fn ip(from: IpAddr, to: IpAddr, protocol: u8, length: usize) -> Vec<u8> {
    if let (IpAddr::V4(from), IpAddr::V4(to)) = (from, to) {
        let total = u16::try_from(length + 20).unwrap_or(u16::MAX).to_be_bytes();
        let mut out = vec![0x45, 0, total[0], total[1], 0, 0, 0x40, 0, PCAP_IP_HOP_LIMIT, protocol, 0, 0];
        out.extend_from_slice(&from.octets());
        out.extend_from_slice(&to.octets());
        let sum = folded(words(&out));
        out[10..12].copy_from_slice(&sum.to_be_bytes());
        return out;
    }
    let length = u16::try_from(length).unwrap_or(u16::MAX).to_be_bytes();
    let mut out = vec![0x60, 0, 0, 0, length[0], length[1], protocol, PCAP_IP_HOP_LIMIT];
    out.extend_from_slice(&six(from));
    out.extend_from_slice(&six(to));
    out
}

fn six(address: IpAddr) -> [u8; 16] {
    match address {
        IpAddr::V4(address) => address.to_ipv6_mapped().octets(),
        IpAddr::V6(address) => address.octets(),
    }
}

/// The checksum of a segment with its pseudo header (RFC 768, RFC 8200 §8.1).
fn transport_sum(from: IpAddr, to: IpAddr, protocol: u8, segment: &[u8]) -> u16 {
    let addresses = match (from, to) {
        (IpAddr::V4(from), IpAddr::V4(to)) => words(&from.octets()) + words(&to.octets()),
        (from, to) => words(&six(from)) + words(&six(to)),
    };
    folded(addresses + u64::from(protocol) + segment.len() as u64 + words(segment))
}

/// The sum of 16-bit words; an odd byte is the upper half of the last.
fn words(bytes: &[u8]) -> u64 {
    bytes.chunks(2).map(|pair| u64::from(pair[0]) << 8 | u64::from(pair.get(1).copied().unwrap_or(0))).sum()
}

fn folded(mut sum: u64) -> u16 {
    while sum > 0xffff {
        sum = (sum & 0xffff) + (sum >> 16);
    }
    !u16::try_from(sum).unwrap_or(u16::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn step(way: &str, transport: &str, ends: [&str; 2], message: &str) -> TraceStep {
        TraceStep {
            way: way.to_owned(),
            transport: Some(transport.to_owned()),
            local: Some(ends[0].to_owned()),
            remote: Some(ends[1].to_owned()),
            message: Some(message.to_owned()),
            length: u32::try_from(message.len()).expect("small"),
            unix_us: 1_700_000_000_000_007,
            ..TraceStep::default()
        }
    }

    const IPV4_ADDRESSES: [&str; 2] = ["192.0.2.1:5060", "192.0.2.2:5080"];
    const IPV6_ADDRESSES: [&str; 2] = ["[2001:db8::1]:5060", "[2001:db8::2]:5080"];

    /// The packets of a file, each with its whole length.
    fn packets(file: &[u8]) -> Vec<(Vec<u8>, u32)> {
        let (mut rest, mut found) = (&file[24..], Vec::new());
        while !rest.is_empty() {
            let word = |at: usize| u32::from_le_bytes(rest[at..at + 4].try_into().expect("four bytes"));
            let kept = usize::try_from(word(8)).expect("small");
            found.push((rest[16..16 + kept].to_vec(), word(12)));
            rest = &rest[16 + kept..];
        }
        found
    }

    #[test]
    fn checksums_are_right_over_both_protocols_and_families() {
        for (ends, header) in [(IPV4_ADDRESSES, 20), (IPV6_ADDRESSES, 40)] {
            for transport in ["udp", "tcp"] {
                let (file, count) = write(&[step("out", transport, ends, "odd")]);
                let (packet, whole) = packets(&file).remove(0);
                assert_eq!((count, whole as usize), (1, packet.len()));
                if header == 20 {
                    assert_eq!(folded(words(&packet[..20])), 0, "of IP");
                }
                let [from, to] = ends.map(|end| end.parse::<SocketAddr>().expect("an address").ip());
                let protocol = if transport == "udp" { UDP } else { TCP };
                assert_eq!(transport_sum(from, to, protocol, &packet[header..]), 0, "{transport} {from}");
                assert!(packet.ends_with(b"odd"));
            }
        }
    }

    #[test]
    fn segments_of_a_connection_follow_each_other_in_both_directions() {
        let steps = [
            step("in", "tcp", IPV4_ADDRESSES, "12345"),
            step("out", "tcp", IPV4_ADDRESSES, "123"),
            step("in", "tcp", IPV4_ADDRESSES, "1"),
            step("unsent", "tcp", IPV4_ADDRESSES, "1"),
        ];
        let (file, count) = write(&steps);
        let number = |packet: &[u8], at: usize| u32::from_be_bytes(packet[at..at + 4].try_into().expect("four bytes"));
        let numbers: Vec<_> = packets(&file).iter().map(|(one, _)| (number(one, 24), number(one, 28))).collect();
        assert_eq!((numbers, count), (vec![(1, 1), (1, 6), (6, 4)], 3));
    }

    #[test]
    fn retransmissions_are_packets_in_the_order_of_the_wire() {
        let invite = step("out", "udp", IPV4_ADDRESSES, "I");
        let after = |ms: u64| invite.unix_us + ms * 1_000;
        let trying = TraceStep { unix_us: after(600), ..step("in", "udp", IPV4_ADDRESSES, "T") };
        let repeated = TraceStep { repeats: 2, repeat_unix_us: vec![after(500), after(1_500)], ..invite.clone() };
        let (file, _) = write(&[repeated, trying]);
        let payloads: Vec<u8> = packets(&file).iter().map(|(packet, _)| packet[28]).collect();
        assert_eq!(payloads, b"IITI");
    }

    #[test]
    fn truncated_message_keeps_its_original_length_and_one_without_text_is_omitted() {
        let cut = TraceStep { length: 1_000, ..step("in", "udp", IPV4_ADDRESSES, "beginning") };
        let note = TraceStep { way: "note".to_owned(), ..TraceStep::default() };
        let bare = TraceStep { message: None, ..step("in", "udp", IPV4_ADDRESSES, "x") };
        let (file, count) = write(&[cut, note, bare]);
        let (packet, whole) = packets(&file).remove(0);
        assert_eq!((count, packet.len(), whole), (1, 20 + 8 + 9, 20 + 8 + 1_000));
        assert_eq!(packet[24..26], 1_008_u16.to_be_bytes(), "UDP's own length");
    }
}
