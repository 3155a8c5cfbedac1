//! Session descriptions with one audio stream over IPv4 (RFC 4566).

use std::net::SocketAddr;

/// The format of G.711 A-law.
pub const PCMA: &str = "8 PCMA/8000";
/// The format of G.711 µ-law.
pub const PCMU: &str = "0 PCMU/8000";

/// The SDP of a party that receives at `address`. `format` is a payload type and its encoding, as in `a=rtpmap`.
pub fn audio(address: SocketAddr, format: &str) -> String {
    let (ip, port, number) = (address.ip(), address.port(), format.split(' ').next().unwrap_or_default());
    format!(
        "v=0\r\no=- 1 1 IN IP4 {ip}\r\ns=-\r\nc=IN IP4 {ip}\r\nt=0 0\r\nm=audio {port} RTP/AVP {number}\r\n\
         a=rtpmap:{format}\r\n"
    )
}

/// The RTP address of the first audio stream in an SDP body or a whole message.
pub fn media_address(text: &str) -> Option<SocketAddr> {
    let field = |prefix| text.lines().find_map(|line| line.strip_prefix(prefix)?.split_whitespace().next());
    Some(SocketAddr::new(field("c=IN IP4 ")?.parse().ok()?, field("m=audio ")?.parse().ok()?))
}
