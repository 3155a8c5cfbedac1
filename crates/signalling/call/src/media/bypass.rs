//! The `o=` line of SDP that bypasses the relay.
//!
//! A party expects one origin per dialog, with a higher version whenever the content changes (RFC 3264 §8). The other
//! party's SDP usually meets that and passes unchanged. It does not after a transfer, a rejected offer or an answer of
//! ours, and then gets the next version of the origin that the party knows.

use bytes::Bytes;

/// An SDP body, split around the version in its `o=` line.
struct VersionedSdp<'a> {
    /// The lines before `o=`.
    head: &'a str,
    user: &'a str,
    session: &'a str,
    version: u64,
    /// The rest of the `o=` line.
    address: &'a str,
    /// The following lines.
    content: &'a str,
}

impl<'a> VersionedSdp<'a> {
    fn parse(body: &'a [u8]) -> Option<Self> {
        let (head, rest) = std::str::from_utf8(body).ok()?.split_once("\no=")?;
        let (origin, content) = rest.split_once('\n')?;
        let mut fields = origin.splitn(4, ' ');
        let user = fields.next()?;
        let session = fields.next()?;
        let version = fields.next()?.parse().ok()?;
        let address = fields.next()?;
        Some(Self { head, user, session, version, address, content })
    }
}

/// Whether two SDP bodies differ at most in their `o=` lines.
pub(super) fn has_same_content(one: &[u8], other: &[u8]) -> bool {
    match (VersionedSdp::parse(one), VersionedSdp::parse(other)) {
        (Some(one), Some(other)) => one.content == other.content,
        _ => one == other,
    }
}

/// `body` for a party that was last sent `previous`; `None` if it can pass unchanged.
pub(super) fn continue_origin(previous: &Bytes, body: &Bytes) -> Option<Bytes> {
    let last = VersionedSdp::parse(previous)?;
    let next = VersionedSdp::parse(body)?;
    let is_same_origin = next.user == last.user && next.session == last.session;
    if body == previous || (is_same_origin && next.version > last.version) {
        return None;
    }
    if next.content == last.content {
        return Some(previous.clone());
    }
    let VersionedSdp { user, session, address, .. } = last;
    let version = last.version.checked_add(1)?;
    Some(format!("{}\no={user} {session} {version} {address}\n{}", next.head, next.content).into())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sdp(session: u32, version: u32, port: u16) -> Bytes {
        format!("v=0\r\no=- {session} {version} IN IP4 192.0.2.1\r\ns=-\r\nm=audio {port} RTP/AVP 8\r\n").into()
    }

    #[test]
    fn sdp_that_continues_the_origin_is_unchanged() {
        assert_eq!(continue_origin(&sdp(1, 5, 4000), &sdp(1, 5, 4000)), None);
        assert_eq!(continue_origin(&sdp(1, 5, 4000), &sdp(1, 6, 4002)), None);
    }

    #[test]
    fn other_sdp_gets_the_next_version_only_if_its_content_differs() {
        assert_eq!(continue_origin(&sdp(1, 5, 4000), &sdp(1, 5, 4002)), Some(sdp(1, 6, 4002)));
        assert_eq!(continue_origin(&sdp(1, 5, 4000), &sdp(2, 9, 4002)), Some(sdp(1, 6, 4002)));
        assert_eq!(continue_origin(&sdp(1, 5, 4000), &sdp(1, 3, 4000)), Some(sdp(1, 5, 4000)));
    }
}
