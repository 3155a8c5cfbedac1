//! A session description that keeps the bytes it was read from. It never changes them.

use super::address::SdpConnectionHost;
use super::direction::MediaDirection;
use super::line::{self, SdpLine};
use super::media::{MediaDescription, MediaLine};
use super::protocol::MediaProtocol;
use super::{MAX_SDP_MEDIA_SECTIONS, SdpError};
use bytes::Bytes;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use smallvec::SmallVec;
use std::fmt;
use std::ops::Range;

/// A session description (RFC 8866): the body and an index of its lines.
#[derive(Clone, PartialEq, Eq)]
pub struct SessionDescription {
    body: Bytes,
    lines: Vec<SdpLine>,
    /// Each `m=` line.
    media: SmallVec<[MediaLine; 2]>,
}

/// A peer's `o=` line (RFC 8866 §5.2). Identifiers are kept as text, because some exceed 64 bits.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RemoteSdpOrigin<'a> {
    /// The user's login, often `-`.
    pub username: &'a str,
    /// The session identifier.
    pub id: &'a str,
    /// The version of the description.
    pub version: &'a str,
    /// The address as written.
    pub address: &'a str,
}

impl fmt::Debug for SessionDescription {
    /// Shows sizes only, because a body may contain SRTP keys, which must not be logged.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (bytes, media) = (self.body.len(), self.media.len());
        f.debug_struct("Session").field("bytes", &bytes).field("media", &media).finish_non_exhaustive()
    }
}

/// Serialised as its body.
impl Serialize for SessionDescription {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        self.body.serialize(to)
    }
}

impl<'de> Deserialize<'de> for SessionDescription {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        Self::from_bytes(Bytes::deserialize(from)?).map_err(D::Error::custom)
    }
}

impl SessionDescription {
    /// Parses a copy of a body.
    ///
    /// # Errors
    /// Fails if a limit of this module is exceeded, the body does not start with `v=0`, or a required line is
    /// malformed.
    pub fn parse(body: &[u8]) -> Result<Self, SdpError> {
        // Reject before copying, so that a huge body costs nothing.
        if body.len() > super::MAX_SDP_BYTES {
            return Err(SdpError::TooLong);
        }
        Self::from_bytes(Bytes::copy_from_slice(body))
    }

    /// Reads a body without copying it.
    ///
    /// # Errors
    /// As [`SessionDescription::parse`].
    pub fn from_bytes(body: Bytes) -> Result<Self, SdpError> {
        let lines = line::split(&body)?;
        if lines.first().is_none_or(|first| first.letter != b'v' || first.text(&body).trim() != "0") {
            return Err(SdpError::Version);
        }
        let mut media = SmallVec::new();
        for (index, line) in lines.iter().enumerate() {
            let number = u16::try_from(index + 1).unwrap_or(u16::MAX);
            match line.letter {
                b'm' if media.len() == MAX_SDP_MEDIA_SECTIONS => return Err(SdpError::TooManyMedia),
                b'm' => media.push(MediaLine::read(line.text(&body), number)?),
                b'c' if SdpConnectionHost::parse(line.text(&body)).is_none() => {
                    return Err(SdpError::Connection { line: number });
                }
                _ => {}
            }
        }
        let mut session = Self { body, lines, media };
        for index in 0..session.media.len() {
            let media = session.media_at(index);
            let (is_printed, has_keys) = (|| media.fingerprint().is_some(), || media.cryptos().next().is_some());
            let protocol = MediaProtocol::of(media.proto(), is_printed, has_keys);
            session.media[index].protocol = protocol;
        }
        Ok(session)
    }

    /// The body as it was read.
    #[must_use]
    pub fn body(&self) -> &Bytes {
        &self.body
    }

    /// The `o=` line, if there is one that can be read.
    #[must_use]
    pub fn origin(&self) -> Option<RemoteSdpOrigin<'_>> {
        let mut words = self.value(b'o')?.split_ascii_whitespace();
        let (username, id, version) = (words.next()?, words.next()?, words.next()?);
        Some(RemoteSdpOrigin { username, id, version, address: words.nth(2)? })
    }

    /// The session's name, if given.
    #[must_use]
    pub fn name(&self) -> Option<&str> {
        self.value(b's')
    }

    /// The first time description, if given.
    #[must_use]
    pub fn time(&self) -> Option<&str> {
        self.value(b't')
    }

    /// The default address for media without their own.
    #[must_use]
    pub fn connection(&self) -> Option<SdpConnectionHost<'_>> {
        SdpConnectionHost::parse(self.value(b'c')?)
    }

    /// The default direction for media without their own.
    #[must_use]
    pub fn direction(&self) -> MediaDirection {
        self.session_lines().iter().find_map(|line| line.direction(&self.body)).unwrap_or_default()
    }

    /// Session attributes, in order: name and value, the value empty where there is none.
    pub fn attributes(&self) -> impl Iterator<Item = (&str, &str)> {
        self.session_lines().iter().filter_map(|line| line.attribute(&self.body))
    }

    /// The value of the first session attribute of this name; empty if the attribute has none.
    #[must_use]
    pub fn attribute(&self, name: &str) -> Option<&str> {
        self.session_lines().iter().find_map(|line| line.named(&self.body, name))
    }

    /// How many media descriptions there are.
    #[must_use]
    pub fn media_count(&self) -> usize {
        self.media.len()
    }

    /// One media description, in the order of the body.
    #[must_use]
    pub fn media(&self, index: usize) -> Option<MediaDescription<'_>> {
        (index < self.media.len()).then(|| self.media_at(index))
    }

    /// All media descriptions in order.
    pub fn medias(&self) -> impl Iterator<Item = MediaDescription<'_>> {
        (0..self.media.len()).map(|index| self.media_at(index))
    }

    /// The first audio stream over RTP that is not refused, and its index.
    #[must_use]
    pub fn live_audio(&self) -> Option<(usize, MediaDescription<'_>)> {
        self.medias().enumerate().find(|(_, media)| media.is_audio() && !media.is_rejected())
    }

    /// The first video stream that is not rejected, with its index.
    #[must_use]
    pub fn live_video(&self) -> Option<(usize, MediaDescription<'_>)> {
        self.medias().enumerate().find(|(_, media)| media.is_video() && !media.is_rejected())
    }

    /// The lines before the first `m=`.
    pub(super) fn session_lines(&self) -> &[SdpLine] {
        let end = self.media.first().map_or(self.lines.len(), |first| usize::from(first.line));
        &self.lines[..end]
    }

    /// The SDP lines in a range of line indices.
    pub(super) fn lines(&self, range: Range<u16>) -> &[SdpLine] {
        &self.lines[usize::from(range.start)..usize::from(range.end)]
    }

    /// The media description at a valid index. Its lines extend to the next `m=`.
    fn media_at(&self, index: usize) -> MediaDescription<'_> {
        let total = u16::try_from(self.lines.len()).unwrap_or(u16::MAX);
        let (head, next) = (self.media[index], self.media.get(index + 1).map_or(total, |next| next.line));
        MediaDescription::new(&self.body, self.session_lines(), self.lines(head.line..next), head)
    }

    /// The value of the first session line with this letter.
    fn value(&self, letter: u8) -> Option<&str> {
        self.session_lines().iter().find(|line| line.letter == letter).map(|line| line.text(&self.body))
    }
}

#[cfg(test)]
mod tests {
    use super::super::samples::{ALL_SDP_SAMPLES, BARESIP_SDP, SeededRng};
    use super::*;

    #[test]
    fn parse_error_reports_its_line() {
        let refused = |body: &str| SessionDescription::parse(body.as_bytes()).unwrap_err();
        assert_eq!(refused(""), SdpError::Version);
        assert_eq!(refused("s=-\r\nv=0\r\n"), SdpError::Version);
        assert_eq!(refused("v=1\r\n"), SdpError::Version);
        assert_eq!(refused("v=0\r\nc=IN IP4\r\n"), SdpError::Connection { line: 2 });
        for media in ["audio", "audio 70000 RTP/AVP 0", "audio x RTP/AVP 0", "audio 4000", "audio 4000/x RTP/AVP 0"] {
            assert_eq!(refused(&format!("v=0\r\nm={media}\r\n")), SdpError::Media { line: 2 }, "{media}");
        }
        let formats = " 0".repeat(super::super::MAX_SDP_FORMATS_PER_MEDIA + 1);
        assert_eq!(refused(&format!("v=0\r\nm=audio 4 RTP/AVP{formats}\r\n")), SdpError::TooManyFormats { line: 2 });
        let media = "m=audio 4 RTP/AVP 0\r\n".repeat(MAX_SDP_MEDIA_SECTIONS + 1);
        assert_eq!(refused(&format!("v=0\r\n{media}")), SdpError::TooManyMedia);
    }

    #[test]
    fn the_origin_of_the_other_side_is_read() {
        let session = SessionDescription::parse(BARESIP_SDP.as_bytes()).unwrap();
        let origin = session.origin().unwrap();
        assert_eq!((origin.id, origin.version, origin.address), ("1764000001", "764100002", "192.0.2.20"));
        assert_eq!(session.attribute("tool"), Some("baresip 2.0.1"));
    }

    #[test]
    fn arbitrary_bytes_never_panic() {
        let mut random = SeededRng(7);
        for round in 0..20_000 {
            let mut body = ALL_SDP_SAMPLES[round % ALL_SDP_SAMPLES.len()].as_bytes().to_vec();
            for _ in 0..1 + random.below(6) {
                let at = random.below(body.len());
                if body.is_empty() {
                    break;
                }
                match random.below(4) {
                    0 => body[at] = u8::try_from(random.below(256)).unwrap_or(0),
                    1 => body.truncate(at.max(1)),
                    2 => body.insert(at, b"\r\n =:/0m"[random.below(8)]),
                    _ => drop(body.drain(at..(at + random.below(40)).min(body.len()))),
                }
            }
            let Ok(session) = SessionDescription::parse(&body) else { continue };
            for media in session.medias() {
                let _ = (media.rtp_address(), media.rtcp_address(false), media.direction(), media.payloads().count());
                let _ = (media.cryptos().count(), media.fingerprint(), media.ptime(), media.kind(), media.proto());
            }
        }
    }
}
