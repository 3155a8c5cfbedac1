//! Inspects a ClientHello (RFC 6347 §4.2) before a DTLS library is chosen for the peer.

/// The record content type for handshakes, and the ClientHello message type.
const HANDSHAKE_CONTENT_TYPE: u8 = 22;
const CLIENT_HELLO: u8 = 1;
/// The offsets of the handshake message, after the record header, and of its body, after the message header.
const HANDSHAKE_MESSAGE_OFFSET: usize = 13;
const HANDSHAKE_BODY_OFFSET: usize = HANDSHAKE_MESSAGE_OFFSET + 12;
/// First byte of the cipher suites of TLS 1.3 (RFC 8446 §B.4).
const TLS13_SUITE_FIRST_BYTE: u8 = 0x13;
/// Signalling values in the cipher suite list, which are not real suites (RFC 5746 §3.3, RFC 7507 §2).
const SIGNALLING_SUITES: [[u8; 2]; 2] = [[0x00, 0xff], [0x56, 0x00]];

/// Whether a datagram starts a handshake: its first record is complete and holds the initial ClientHello or a fragment
/// of it.
pub(crate) fn is_hello(datagram: &[u8]) -> bool {
    let mut rest = datagram.get(HANDSHAKE_MESSAGE_OFFSET - 2..).unwrap_or_default();
    let record = number(&mut rest, 2).and_then(|length| take(&mut rest, length));
    let is_first = |record: &[u8]| record.first() == Some(&CLIENT_HELLO) && record.get(4..6) == Some(&[0; 2][..]);
    datagram.first() == Some(&HANDSHAKE_CONTENT_TYPE) && record.is_some_and(is_first)
}

/// The random of the initial ClientHello, which distinguishes one handshake of a peer from the next.
pub(crate) fn random(datagram: &[u8]) -> Option<[u8; 32]> {
    let is_begin = datagram.get(HANDSHAKE_MESSAGE_OFFSET + 6..HANDSHAKE_MESSAGE_OFFSET + 9) == Some(&[0; 3][..]);
    let random = datagram.get(HANDSHAKE_BODY_OFFSET + 2..HANDSHAKE_BODY_OFFSET + 34)?.try_into().ok()?;
    (is_begin && is_hello(datagram)).then_some(random)
}

/// Whether a ClientHello offers no cipher suite of DTLS 1.2. The suites are in its first fragment, unlike the extension
/// that lists versions; any ClientHello may be fragmented (RFC 6347 §4.2.3).
pub(crate) fn requires_dtls_1_3(datagram: &[u8]) -> bool {
    let is_grease = |suite: &[u8]| suite[0] == suite[1] && suite[0] & 0x0f == 0x0a;
    let is_older = |suite: &[u8]| {
        suite[0] != TLS13_SUITE_FIRST_BYTE
            && !is_grease(suite)
            && SIGNALLING_SUITES.iter().all(|signal| signal != suite)
    };
    suites(datagram).is_some_and(|suites| !suites.chunks_exact(2).any(is_older))
}

/// The cipher suites of a ClientHello; `None` unless all of them are in the first record of this datagram.
fn suites(datagram: &[u8]) -> Option<&[u8]> {
    random(datagram)?;
    let length = number(&mut datagram.get(HANDSHAKE_BODY_OFFSET - 3..)?, 3)?;
    let mut rest = datagram.get(HANDSHAKE_BODY_OFFSET..)?.get(..length)?;
    // Version and random; then session ID and cookie, each after its length.
    take(&mut rest, 34)?;
    for _ in 0..2 {
        let length = number(&mut rest, 1)?;
        take(&mut rest, length)?;
    }
    let length = number(&mut rest, 2)?;
    take(&mut rest, length)
}

fn take<'a>(rest: &mut &'a [u8], length: usize) -> Option<&'a [u8]> {
    let (taken, left) = rest.split_at_checked(length)?;
    *rest = left;
    Some(taken)
}

fn number(rest: &mut &[u8], width: usize) -> Option<usize> {
    Some(take(rest, width)?.iter().fold(0, |number, byte| number << 8 | usize::from(*byte)))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The first `kept` bytes of a ClientHello with these suites, as the fragment at `offset`.
    fn hello(suites: &[u8], offset: u8, kept: usize) -> Vec<u8> {
        let short = |bytes: &[u8]| u8::try_from(bytes.len()).expect("short");
        let mut body =
            [[0xfe, 0xfd].as_slice(), &[7; 32], &[0, 0, 0, short(suites)], suites, &[1, 0], &[0; 40]].concat();
        let whole = short(&body);
        body.truncate(kept);
        let header = [CLIENT_HELLO, 0, 0, whole, 0, 0, 0, 0, offset, 0, 0, short(&body)];
        [&[HANDSHAKE_CONTENT_TYPE, 0xfe, 0xff], &[0; 9][..], &[short(&body) + 12], &header, &body].concat()
    }

    #[test]
    fn dtls_1_3_is_chosen_only_without_a_suite_of_1_2() {
        let (both, only_new) = ([0x13, 1, 0xc0, 0x2b], [0x3a, 0x3a, 0x13, 1, 0x13, 2, 0, 0xff]);
        for kept in [200, 50] {
            assert!(!requires_dtls_1_3(&hello(&both[2..], 0, kept)) && !requires_dtls_1_3(&hello(&both, 0, kept)));
            assert!(requires_dtls_1_3(&hello(&only_new, 0, kept)));
        }
        assert!(!requires_dtls_1_3(&hello(&both, 0, 40)), "the list continues in the next fragment");
        assert!(!requires_dtls_1_3(&hello(&only_new, 1, 200)), "a later fragment");
        let whole = hello(&both, 0, 200);
        assert!((0..whole.len()).all(|length| !is_hello(&whole[..length])), "nothing that is cut off is one");
        assert_eq!((random(&whole), random(&hello(&both, 1, 200))), (Some([7; 32]), None));
    }
}
