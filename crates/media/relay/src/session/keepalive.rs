//! Recognises non-RTP NAT keepalives (RFC 6263 §4). They are not forwarded, but reveal the party's address.

/// The magic cookie of STUN (RFC 8489 §5).
const STUN_MAGIC_COOKIE: [u8; 4] = [0x21, 0x12, 0xa4, 0x42];

/// Whether a packet is a keepalive: empty, a few line breaks or zero bytes, or STUN.
pub(super) fn is_one(packet: &[u8]) -> bool {
    let is_stun =
        || packet.first().is_some_and(|first| first >> 6 == 0) && packet.get(4..8) == Some(&STUN_MAGIC_COOKIE);
    (packet.len() <= 8 && packet.iter().all(|byte| matches!(byte, 0 | b'\r' | b'\n'))) || is_stun()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keepalives_are_distinguished_from_junk() {
        let stun = [0, 17, 0, 0, 0x21, 0x12, 0xa4, 0x42, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12];
        for packet in [&b""[..], b"\0", b"\r\n\r\n", &stun] {
            assert!(is_one(packet), "{packet:?}");
        }
        for packet in [&b"hello"[..], &[0; 40], &[0x80; 12], b"OPTIONS sip:a SIP/2.0\r\n"] {
            assert!(!is_one(packet), "{packet:?}");
        }
    }
}
