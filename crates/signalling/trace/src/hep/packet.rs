//! HEP3 encoding (Homer specification, rev. 36): a six-byte header followed by chunks. No I/O.

use std::net::SocketAddr;

/// The largest payload of a UDP datagram over IPv4.
const MAX_DATAGRAM_BYTES: usize = 65_507;
/// The size of the HEP3 header, which holds the magic bytes and the packet length.
const HEP_HEADER_BYTES: usize = 6;

/// The payload of a HEP packet.
pub(super) enum HepPayload<'a> {
    /// A SIP message.
    Sip(&'a [u8]),
    /// RTCP reports as JSON.
    Rtcp(&'a [u8]),
}

/// One HEP3 packet.
pub(super) struct HepPacket<'a> {
    pub(super) from: SocketAddr,
    pub(super) to: SocketAddr,
    pub(super) is_stream: bool,
    pub(super) unix_us: u64,
    pub(super) payload: HepPayload<'a>,
    pub(super) agent: u32,
    pub(super) password: Option<&'a str>,
    pub(super) correlation: &'a str,
}

/// Chunk type IDs, all under the generic vendor ID.
mod chunk {
    pub(super) const HEP_ADDRESS_FAMILY: u16 = 1;
    pub(super) const HEP_IP_PROTOCOL: u16 = 2;
    pub(super) const HEP_SOURCE_IPV4: u16 = 3;
    pub(super) const HEP_DESTINATION_IPV4: u16 = 4;
    pub(super) const HEP_SOURCE_IPV6: u16 = 5;
    pub(super) const HEP_DESTINATION_IPV6: u16 = 6;
    pub(super) const HEP_SOURCE_PORT: u16 = 7;
    pub(super) const HEP_DESTINATION_PORT: u16 = 8;
    pub(super) const HEP_TIMESTAMP_SECONDS: u16 = 9;
    pub(super) const HEP_TIMESTAMP_MICROS: u16 = 10;
    pub(super) const HEP_PAYLOAD_TYPE: u16 = 11;
    pub(super) const HEP_AGENT_ID: u16 = 12;
    pub(super) const HEP_PASSWORD: u16 = 14;
    pub(super) const HEP_PAYLOAD: u16 = 15;
    pub(super) const HEP_CORRELATION_ID: u16 = 17;
}

/// Address family numbers as HEP uses them.
const HEP_FAMILY_IPV4: u8 = 2;
const HEP_FAMILY_IPV6: u8 = 10;
/// IP protocol numbers.
const IP_PROTOCOL_TCP: u8 = 6;
const IP_PROTOCOL_UDP: u8 = 17;
/// Kinds of payload.
const HEP_PAYLOAD_TYPE_SIP: u8 = 1;
const HEP_PAYLOAD_TYPE_RTCP: u8 = 5;

/// Replaces the contents of `out` with the encoded packet. Returns `false` if it does not fit in a datagram.
pub(super) fn write(out: &mut Vec<u8>, packet: &HepPacket<'_>) -> bool {
    out.clear();
    out.extend_from_slice(b"HEP3\0\0");
    let (from, to) = (canonical(packet.from), canonical(packet.to));
    match (from, to) {
        (SocketAddr::V4(from), SocketAddr::V4(to)) => {
            put(out, chunk::HEP_ADDRESS_FAMILY, &[HEP_FAMILY_IPV4]);
            put(out, chunk::HEP_SOURCE_IPV4, &from.ip().octets());
            put(out, chunk::HEP_DESTINATION_IPV4, &to.ip().octets());
        }
        (from, to) => {
            put(out, chunk::HEP_ADDRESS_FAMILY, &[HEP_FAMILY_IPV6]);
            put(out, chunk::HEP_SOURCE_IPV6, &six(from));
            put(out, chunk::HEP_DESTINATION_IPV6, &six(to));
        }
    }
    let (kind, payload) = match packet.payload {
        HepPayload::Sip(message) => (HEP_PAYLOAD_TYPE_SIP, message),
        HepPayload::Rtcp(reports) => (HEP_PAYLOAD_TYPE_RTCP, reports),
    };
    put(out, chunk::HEP_IP_PROTOCOL, &[if packet.is_stream { IP_PROTOCOL_TCP } else { IP_PROTOCOL_UDP }]);
    put(out, chunk::HEP_SOURCE_PORT, &from.port().to_be_bytes());
    put(out, chunk::HEP_DESTINATION_PORT, &to.port().to_be_bytes());
    put(
        out,
        chunk::HEP_TIMESTAMP_SECONDS,
        &u32::try_from(packet.unix_us / 1_000_000).unwrap_or(u32::MAX).to_be_bytes(),
    );
    put(out, chunk::HEP_TIMESTAMP_MICROS, &u32::try_from(packet.unix_us % 1_000_000).unwrap_or_default().to_be_bytes());
    put(out, chunk::HEP_PAYLOAD_TYPE, &[kind]);
    put(out, chunk::HEP_AGENT_ID, &packet.agent.to_be_bytes());
    if let Some(password) = packet.password {
        put(out, chunk::HEP_PASSWORD, password.as_bytes());
    }
    put(out, chunk::HEP_CORRELATION_ID, packet.correlation.as_bytes());
    if out.len() + HEP_HEADER_BYTES + payload.len() > MAX_DATAGRAM_BYTES {
        return false;
    }
    put(out, chunk::HEP_PAYLOAD, payload);
    let length = u16::try_from(out.len()).unwrap_or(u16::MAX);
    out[4..6].copy_from_slice(&length.to_be_bytes());
    true
}

/// Appends a chunk: vendor, type, length (including this six-byte header) and value.
fn put(out: &mut Vec<u8>, kind: u16, value: &[u8]) {
    // Nothing longer than a datagram is written.
    let length = u16::try_from(value.len() + HEP_HEADER_BYTES).unwrap_or(u16::MAX);
    out.extend_from_slice(&[0, 0]);
    out.extend_from_slice(&kind.to_be_bytes());
    out.extend_from_slice(&length.to_be_bytes());
    out.extend_from_slice(value);
}

fn canonical(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}

fn six(address: SocketAddr) -> [u8; 16] {
    match address {
        SocketAddr::V4(address) => address.ip().to_ipv6_mapped().octets(),
        SocketAddr::V6(address) => address.ip().octets(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn packet<'a>(from: &str, to: &str, payload: &'a [u8]) -> HepPacket<'a> {
        HepPacket {
            from: from.parse().expect("an address"),
            to: to.parse().expect("an address"),
            is_stream: false,
            unix_us: 1_700_000_000_123_456,
            payload: HepPayload::Sip(payload),
            agent: 2_001,
            password: Some("pw"),
            correlation: "1.2.3",
        }
    }

    /// Type and value of each chunk.
    fn chunks(packet: &[u8]) -> Vec<(u16, Vec<u8>)> {
        assert_eq!(&packet[..4], b"HEP3");
        assert_eq!(usize::from(u16::from_be_bytes([packet[4], packet[5]])), packet.len());
        let (mut rest, mut found) = (&packet[6..], Vec::new());
        while let [0, 0, a, b, c, d, ..] = rest {
            let length = usize::from(u16::from_be_bytes([*c, *d]));
            found.push((u16::from_be_bytes([*a, *b]), rest[6..length].to_vec()));
            rest = &rest[length..];
        }
        assert!(rest.is_empty());
        found
    }

    #[test]
    fn a_packet_is_written_as_the_specification_has_it() {
        let mut out = vec![1, 2, 3];
        assert!(write(&mut out, &packet("192.0.2.1:5060", "192.0.2.2:5080", b"BYE")));
        let expected: Vec<(u16, Vec<u8>)> = vec![
            (1, vec![2]),
            (3, vec![192, 0, 2, 1]),
            (4, vec![192, 0, 2, 2]),
            (2, vec![17]),
            (7, 5060_u16.to_be_bytes().to_vec()),
            (8, 5080_u16.to_be_bytes().to_vec()),
            (9, 1_700_000_000_u32.to_be_bytes().to_vec()),
            (10, 123_456_u32.to_be_bytes().to_vec()),
            (11, vec![1]),
            (12, 2_001_u32.to_be_bytes().to_vec()),
            (14, b"pw".to_vec()),
            (17, b"1.2.3".to_vec()),
            (15, b"BYE".to_vec()),
        ];
        assert_eq!(chunks(&out), expected);
    }

    #[test]
    fn ipv4_ipv6_and_mapped_addresses_are_encoded() {
        let mut out = Vec::new();
        assert!(write(&mut out, &packet("[2001:db8::1]:5060", "[2001:db8::2]:5060", b"x")));
        assert_eq!(chunks(&out)[..2], [(1, vec![10]), (5, b" \x01\r\xb8\0\0\0\0\0\0\0\0\0\0\0\x01".to_vec())]);
        assert!(write(&mut out, &packet("[::ffff:192.0.2.1]:5060", "192.0.2.2:5060", b"x")));
        assert_eq!(chunks(&out)[1], (3, vec![192, 0, 2, 1]));
        assert!(write(&mut out, &packet("[2001:db8::1]:5060", "192.0.2.2:5060", b"x")), "a mixture is IPv6");
        assert_eq!(chunks(&out)[0], (1, vec![10]));
    }

    #[test]
    fn packet_too_large_for_a_datagram_is_not_written() {
        let mut out = Vec::new();
        assert!(!write(&mut out, &packet("192.0.2.1:5060", "192.0.2.2:5080", &[b'x'; 65_500])));
        assert!(write(&mut out, &packet("192.0.2.1:5060", "192.0.2.2:5080", &[b'x'; 65_000])));
    }
}
