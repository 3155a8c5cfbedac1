//! One media description: the `m=` line and what follows it. It never outlives its session.

use super::address::SdpConnectionHost;
use super::direction::MediaDirection;
use super::keying::{Fingerprint, SdpCryptoAttribute};
use super::line::SdpLine;
use super::payload::RtpPayloadFormat;
use super::protocol::MediaProtocol;
use super::{MAX_SDP_FORMATS_PER_MEDIA, SdpError};
use std::fmt;
use std::net::SocketAddr;

/// A view of one media description (RFC 8866 §5.14).
#[derive(Clone, Copy)]
pub struct MediaDescription<'a> {
    body: &'a [u8],
    /// The session-level lines, before the first `m=`.
    of_all: &'a [SdpLine],
    lines: &'a [SdpLine],
    head: MediaLine,
}

/// A parsed `m=` line: `audio 4000[/2] RTP/AVP 0 8`. Offsets are relative to its value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct MediaLine {
    /// The index of the `m=` line among the lines of the SDP body.
    pub(super) line: u16,
    kind: (u16, u16),
    port: u16,
    port_count: u16,
    proto: (u16, u16),
    is_rtp: bool,
    /// The protocol class. Set last, because it depends on the following lines.
    pub(super) protocol: MediaProtocol,
}

impl fmt::Debug for MediaDescription<'_> {
    /// Omits the lines, which may hold keys.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Media").field("kind", &self.kind()).field("port", &self.port()).finish_non_exhaustive()
    }
}

impl MediaLine {
    /// Parses the value of an `m=` line. `number` is its line number, counted from 1, for errors.
    pub(super) fn read(value: &str, number: u16) -> Result<Self, SdpError> {
        let bad = SdpError::Media { line: number };
        let mut words = value.split_ascii_whitespace();
        let (kind, port, proto) = (words.next().ok_or(bad)?, words.next().ok_or(bad)?, words.next().ok_or(bad)?);
        let (port, port_count) = read_port(port).ok_or(bad)?;
        if words.count() > MAX_SDP_FORMATS_PER_MEDIA {
            return Err(SdpError::TooManyFormats { line: number });
        }
        let place = |word: &str| {
            let start = word.as_ptr().addr() - value.as_ptr().addr();
            Some((u16::try_from(start).ok()?, u16::try_from(start + word.len()).ok()?))
        };
        let (kind, proto_at) = (place(kind).ok_or(bad)?, place(proto).ok_or(bad)?);
        let is_rtp = proto.split('/').any(|part| part.eq_ignore_ascii_case("RTP"));
        let protocol = MediaProtocol::Connection;
        Ok(Self { line: number - 1, kind, port, port_count, proto: proto_at, is_rtp, protocol })
    }
}

/// Reads `4000` or `4000/2`.
fn read_port(word: &str) -> Option<(u16, u16)> {
    let (port, count) = word.split_once('/').unwrap_or((word, "1"));
    Some((port.parse().ok()?, count.parse().ok()?))
}

impl<'a> MediaDescription<'a> {
    pub(super) const fn new(body: &'a [u8], of_all: &'a [SdpLine], lines: &'a [SdpLine], head: MediaLine) -> Self {
        Self { body, of_all, lines, head }
    }

    /// The kind of media: `audio`, `video`, `image`, `message`, `application`.
    #[must_use]
    pub fn kind(&self) -> &'a str {
        self.part(self.head.kind.0, self.head.kind.1)
    }

    /// The port; 0 means rejected, or not yet chosen where BUNDLE says so.
    #[must_use]
    pub const fn port(&self) -> u16 {
        self.head.port
    }

    /// How many port pairs the description names, nearly always 1.
    #[must_use]
    pub const fn port_count(&self) -> u16 {
        self.head.port_count
    }

    /// The transport, such as `RTP/AVP` or `udptl`.
    #[must_use]
    pub fn proto(&self) -> &'a str {
        self.part(self.head.proto.0, self.head.proto.1)
    }

    /// The formats in order of preference.
    pub fn formats(&self) -> impl Iterator<Item = &'a str> + use<'a> {
        self.part(self.head.proto.1, u16::MAX).split_ascii_whitespace()
    }

    /// True if the formats are RTP payload types.
    #[must_use]
    pub const fn is_rtp(&self) -> bool {
        self.head.is_rtp
    }

    /// True for audio over RTP.
    #[must_use]
    pub fn is_audio(&self) -> bool {
        self.is_rtp() && self.kind().eq_ignore_ascii_case("audio")
    }

    /// Whether it is video.
    #[must_use]
    pub fn is_video(&self) -> bool {
        self.kind().eq_ignore_ascii_case("video")
    }

    /// The class of its transport protocol.
    #[must_use]
    pub const fn protocol(&self) -> MediaProtocol {
        self.head.protocol
    }

    /// True if the port is 0: refused in an answer, ended or not wanted in an offer (RFC 3264 §6 and §8.2).
    #[must_use]
    pub const fn is_rejected(&self) -> bool {
        self.port() == 0
    }

    /// The address for this media: its own `c=`, else the session's.
    #[must_use]
    pub fn connection(&self) -> Option<SdpConnectionHost<'a>> {
        self.own_connection().or_else(|| self.connection_in(self.of_all))
    }

    /// The SDP sender's direction. An old-style hold address counts as not receiving, except with DTLS-SRTP, because
    /// browsers use that address until they know their own.
    #[must_use]
    pub fn direction(&self) -> MediaDirection {
        let declared = self.own_direction().or_else(|| self.direction_in(self.of_all)).unwrap_or_default();
        let held =
            self.protocol() != MediaProtocol::DtlsSrtp && self.connection().is_some_and(SdpConnectionHost::is_hold);
        MediaDirection::of(declared.sends(), declared.receives() && !held)
    }

    /// Where to send RTP. `None` if the media is rejected, on an old-style hold, or addressed by a host name.
    #[must_use]
    pub fn rtp_address(&self) -> Option<SocketAddr> {
        let port = Some(self.port()).filter(|port| *port != 0)?;
        Some(SocketAddr::new(self.connection()?.ip()?, port))
    }

    /// The RTP destination if it is not an IP address: the host name (`None` if absent) and the port.
    #[must_use]
    pub fn unknown_host(&self) -> Option<(Option<&'a str>, u16)> {
        let port = Some(self.port()).filter(|port| *port != 0)?;
        match self.connection() {
            None => Some((None, port)),
            Some(host @ SdpConnectionHost::Name(name)) if !host.is_hold() => Some((Some(name), port)),
            Some(SdpConnectionHost::Name(_) | SdpConnectionHost::Ip(_)) => None,
        }
    }

    /// The RTCP destination: the RTP port if both sides negotiated `mux` (RFC 5761), else the `a=rtcp` address (RFC
    /// 3605), else the port after RTP.
    #[must_use]
    pub fn rtcp_address(&self, mux: bool) -> Option<SocketAddr> {
        let rtp = self.rtp_address()?;
        if mux {
            return Some(rtp);
        }
        let Some(value) = self.attribute("rtcp") else {
            return Some(SocketAddr::new(rtp.ip(), rtp.port().checked_add(1)?));
        };
        let (port, host) = value.trim().split_once(' ').unwrap_or((value.trim(), ""));
        let ip = SdpConnectionHost::parse(host).map_or(Some(rtp.ip()), SdpConnectionHost::ip)?;
        Some(SocketAddr::new(ip, port.parse().ok().filter(|port| *port != 0)?))
    }

    /// True if the sender offers or accepts RTCP on the RTP port (RFC 5761 §5.1.1, RFC 8858).
    #[must_use]
    pub fn rtcp_mux(&self) -> bool {
        self.attribute("rtcp-mux").is_some() || self.attribute("rtcp-mux-only").is_some()
    }

    /// The RTP payload types that are static or mapped, in order of preference.
    pub fn payloads(&self) -> impl Iterator<Item = RtpPayloadFormat<'a>> + use<'a> {
        let media = *self;
        self.formats().filter_map(move |format| media.payload(format))
    }

    /// Resolves one of its formats; `None` if it is neither static nor mapped.
    pub(super) fn payload(&self, format: &str) -> Option<RtpPayloadFormat<'a>> {
        RtpPayloadFormat::read(format, self.of_format("rtpmap", format), self.of_format("fmtp", format))
    }

    /// The value of the first attribute `name` for `format`, without the format.
    fn of_format(&self, name: &'static str, format: &str) -> Option<&'a str> {
        self.values(name).find_map(|value| {
            let (number, rest) = value.trim_start().split_once([' ', '\t'])?;
            (number == format).then(|| rest.trim())
        })
    }

    /// The payload type of DTMF events at this clock rate (RFC 4733); the usual rate is 8000.
    #[must_use]
    pub fn telephone_event(&self, clock: u32) -> Option<u8> {
        let mut events = self.payloads().filter(|payload| payload.name.eq_ignore_ascii_case("telephone-event"));
        events.find(|payload| payload.clock == clock).map(|payload| payload.number)
    }

    /// Packet length in milliseconds, if given.
    #[must_use]
    pub fn ptime(&self) -> Option<u16> {
        self.attribute("ptime")?.trim().parse().ok()
    }

    /// Longest packet in milliseconds, if given.
    #[must_use]
    pub fn maxptime(&self) -> Option<u16> {
        self.attribute("maxptime")?.trim().parse().ok()
    }

    /// The `b=` lines as type and value: kbit/s for `AS`, bit/s for `TIAS`.
    pub fn bandwidths(&self) -> impl Iterator<Item = (&'a str, &'a str)> + use<'a> {
        let body = self.body;
        self.lines.iter().filter(|line| line.letter == b'b').filter_map(move |line| line.text(body).split_once(':'))
    }

    /// SDES keys that are offered or accepted.
    pub fn cryptos(&self) -> impl Iterator<Item = SdpCryptoAttribute<'a>> + use<'a> {
        self.values("crypto").filter_map(SdpCryptoAttribute::parse)
    }

    /// ICE candidates as written.
    pub fn candidates(&self) -> impl Iterator<Item = &'a str> + use<'a> {
        self.values("candidate")
    }

    /// The DTLS role (RFC 4145 §4), of the media or else of the session.
    #[must_use]
    pub fn setup(&self) -> Option<&'a str> {
        self.attribute_of_any("setup").map(str::trim)
    }

    /// The DTLS certificate's fingerprint, of the media or else of the session.
    #[must_use]
    pub fn fingerprint(&self) -> Option<Fingerprint<'a>> {
        let value = self.attribute_of_any("fingerprint")?;
        value.trim().split_once(' ').map(|(hash, value)| Fingerprint { hash, value })
    }

    /// All fingerprints, as written: those of the media, or else of the session.
    #[must_use]
    pub fn fingerprints(&self) -> Vec<&'a str> {
        let own: Vec<&'a str> = self.values("fingerprint").collect();
        let of_all = || self.of_all.iter().filter_map(|line| line.named(self.body, "fingerprint")).collect();
        if own.is_empty() { of_all() } else { own }
    }

    /// The value of an attribute of the media, or else of the session.
    #[must_use]
    pub fn attribute_of_any(&self, name: &str) -> Option<&'a str> {
        self.attribute(name).or_else(|| self.attribute_of_all(name))
    }

    /// Attributes of this media, in order: name and value, the value empty where there is none.
    pub fn attributes(&self) -> impl Iterator<Item = (&'a str, &'a str)> + use<'a> {
        let body = self.body;
        self.lines.iter().filter_map(move |line| line.attribute(body))
    }

    /// The value of the first attribute of this name; empty if the attribute has none.
    #[must_use]
    pub fn attribute(&self, name: &str) -> Option<&'a str> {
        self.lines.iter().find_map(|line| line.named(self.body, name))
    }

    /// The values of all attributes of this name, in order.
    pub(super) fn values(&self, name: &'static str) -> impl Iterator<Item = &'a str> + use<'a> {
        let body = self.body;
        self.lines.iter().filter_map(move |line| line.named(body, name))
    }

    /// The `c=` line of the media itself.
    pub(super) fn own_connection(&self) -> Option<SdpConnectionHost<'a>> {
        self.connection_in(self.lines)
    }

    /// The direction attribute of the media itself.
    pub(super) fn own_direction(&self) -> Option<MediaDirection> {
        self.direction_in(self.lines)
    }

    fn connection_in(&self, lines: &[SdpLine]) -> Option<SdpConnectionHost<'a>> {
        SdpConnectionHost::parse(lines.iter().find(|line| line.letter == b'c')?.text(self.body))
    }

    fn direction_in(&self, lines: &[SdpLine]) -> Option<MediaDirection> {
        lines.iter().find_map(|line| line.direction(self.body))
    }

    fn attribute_of_all(&self, name: &str) -> Option<&'a str> {
        self.of_all.iter().find_map(|line| line.named(self.body, name))
    }

    /// All lines, the `m=` line first.
    pub(super) fn lines(&self) -> &'a [SdpLine] {
        self.lines
    }

    /// A byte range of the value of the `m=` line, as text.
    fn part(&self, start: u16, end: u16) -> &'a str {
        let value = self.lines[0].text(self.body);
        value.get(usize::from(start)..usize::from(end).min(value.len())).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::super::samples::{
        ALL_SDP_SAMPLES, BARESIP_SDP, IPV6_SDP, LINPHONE_SDP, MIXED_MEDIA_SDP, PJSIP_SDP, T38_SDP, WEBRTC_SDP,
    };
    use super::super::session::SessionDescription;
    use super::*;

    fn session(body: &str) -> SessionDescription {
        SessionDescription::parse(body.as_bytes()).unwrap()
    }

    #[test]
    fn every_sample_is_read() {
        for body in ALL_SDP_SAMPLES {
            let session = session(body);
            assert!(session.media_count() > 0 && session.origin().is_some() && session.name().is_some());
            assert_eq!(session.time(), Some("0 0"));
        }
    }

    #[test]
    fn addresses_follow_the_rules_of_rtcp() {
        let pjsip = session(PJSIP_SDP);
        let audio = pjsip.media(0).unwrap();
        assert_eq!(audio.rtp_address(), "192.0.2.10:4000".parse().ok());
        assert_eq!(audio.rtcp_address(false), "192.0.2.10:4001".parse().ok());
        let elsewhere = session(&PJSIP_SDP.replace("rtcp:4001 IN IP4 192.0.2.10", "rtcp:53020 IN IP4 198.51.100.9"));
        assert_eq!(elsewhere.media(0).unwrap().rtcp_address(false), "198.51.100.9:53020".parse().ok());
        assert_eq!(elsewhere.media(0).unwrap().rtcp_address(true), "192.0.2.10:4000".parse().ok());
        let v6 = session(IPV6_SDP);
        assert_eq!(v6.media(0).unwrap().rtcp_address(false), "[2001:db8::60]:6001".parse().ok());
        assert!(session(WEBRTC_SDP).media(0).unwrap().rtcp_mux());
    }

    #[test]
    fn host_name_is_returned_unresolved() {
        let mixed = session(MIXED_MEDIA_SDP);
        assert_eq!(mixed.media(0).unwrap().rtp_address(), None);
        assert_eq!(mixed.media(0).unwrap().connection(), Some(SdpConnectionHost::Name("media.example.net")));
        let port = mixed.media(0).unwrap().port();
        assert_eq!(mixed.media(0).unwrap().unknown_host(), Some((Some("media.example.net"), port)));
        let unknown = |body: &str| session(body).media(0).unwrap().unknown_host().map(|(_, port)| port);
        assert_eq!(unknown("v=0\r\nm=audio 4 RTP/AVP 0\r\n"), Some(4), "nothing is said");
        assert_eq!(unknown("v=0\r\nc=IN IP4 x.invalid\r\nm=audio 4 RTP/AVP 0\r\n"), None, "a hold");
        assert_eq!((unknown(PJSIP_SDP), unknown("v=0\r\nm=audio 0 RTP/AVP 0\r\n")), (None, None));
    }

    #[test]
    fn payloads_are_static_or_mapped() {
        let pjsip = session(PJSIP_SDP);
        let audio = pjsip.media(0).unwrap();
        let names: Vec<_> = audio.payloads().map(|payload| (payload.number, payload.name, payload.clock)).collect();
        assert_eq!(
            names,
            [
                (96, "opus", 48000),
                (9, "G722", 8000),
                (8, "PCMA", 8000),
                (0, "PCMU", 8000),
                (18, "G729", 8000),
                (101, "telephone-event", 8000)
            ]
        );
        assert_eq!(audio.payloads().next().and_then(|payload| payload.fmtp), Some("useinbandfec=1"));
        let bare = session("v=0\r\nm=audio 4 RTP/AVP 8 99 18 200\r\n");
        let bare: Vec<_> = bare.media(0).unwrap().payloads().map(|payload| payload.name.to_owned()).collect();
        assert_eq!(bare, ["PCMA", "G729"], "an unmapped dynamic number means nothing");
    }

    #[test]
    fn events_are_found_by_clock() {
        let webrtc = session(WEBRTC_SDP);
        let audio = webrtc.media(0).unwrap();
        assert_eq!((audio.telephone_event(48000), audio.telephone_event(8000)), (Some(110), Some(126)));
        assert_eq!(session(T38_SDP).media(0).unwrap().telephone_event(8000), None);
    }

    #[test]
    fn directions_come_from_media_session_or_address() {
        let of = |body: &str| session(body).media(0).unwrap().direction();
        assert_eq!(of(BARESIP_SDP), MediaDirection::SendRecv);
        assert_eq!(of(IPV6_SDP), MediaDirection::RecvOnly);
        assert_eq!(of("v=0\r\na=sendonly\r\nm=audio 4 RTP/AVP 0\r\n"), MediaDirection::SendOnly);
        assert_eq!(of("v=0\r\na=sendonly\r\nm=audio 4 RTP/AVP 0\r\na=inactive\r\n"), MediaDirection::Inactive);
        assert_eq!(of("v=0\r\nc=IN IP4 0.0.0.0\r\nm=audio 4 RTP/AVP 0\r\n"), MediaDirection::SendOnly);
        assert_eq!(of("v=0\r\nc=IN IP4 0.0.0.0\r\nm=audio 4 RTP/AVP 0\r\na=recvonly\r\n"), MediaDirection::Inactive);
    }

    #[test]
    fn the_rest_of_a_media_description_is_read() {
        let (v6, linphone, webrtc, t38) =
            (session(IPV6_SDP), session(LINPHONE_SDP), session(WEBRTC_SDP), session(T38_SDP));
        let key = v6.media(0).unwrap().cryptos().next().unwrap();
        assert_eq!((key.tag, key.suite), (1, "AES_CM_128_HMAC_SHA1_80"));
        assert!(!format!("{key:?} {v6:?}").contains("inline"), "a key must not reach a log");
        assert_eq!(linphone.media(0).unwrap().candidates().count(), 2);
        let web = webrtc.media(0).unwrap();
        assert_eq!((web.setup(), web.fingerprint().map(|print| print.hash)), (Some("actpass"), Some("sha-256")));
        assert!(t38.media(0).unwrap().is_rejected());
        let fax = t38.media(1).unwrap();
        assert_eq!((fax.kind(), fax.is_rtp(), fax.protocol()), ("image", false, MediaProtocol::Datagrams));
        assert_eq!(fax.formats().collect::<Vec<_>>(), ["t38"]);
        let pjsip = session(PJSIP_SDP);
        assert_eq!(pjsip.media(0).unwrap().bandwidths().collect::<Vec<_>>(), [("TIAS", "64000")]);
        assert_eq!(session(BARESIP_SDP).media(0).unwrap().ptime(), Some(20));
    }
}
