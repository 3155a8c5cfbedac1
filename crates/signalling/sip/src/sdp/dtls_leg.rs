//! Writes the SDP for a leg that uses DTLS-SRTP: one audio and at most one video stream, with formats that the peer
//! can parse.
//!
//! A browser rejects a whole SDP for one line that it does not expect, so no line of the other leg is copied. Only its
//! codecs, direction, packet time and bandwidth are used.

use super::SdpError;
use super::address::write_ip;
use super::align::refuse_as;
use super::direction::MediaDirection;
use super::keying::SrtpKeying;
use super::media::MediaDescription;
use super::origin::LocalSdpOrigin;
use super::payload::RtpPayloadFormat;
use super::plan::{DtlsLeg, MediaSectionHandling, SdpRewritePlan};
use super::policy;
use super::session::SessionDescription;
use bytes::Bytes;
use primitives::codec::is_webrtc_video;
use smallvec::SmallVec;
use std::io::Write as _;
use std::net::{IpAddr, SocketAddr};
use std::ops::RangeInclusive;

/// The audio formats that browsers implement: those of RFC 7874 §3, and G.722. Comfort noise is left out: with it
/// Chromium sends no packets while it detects no speech, which cuts off tones and music.
const WEBRTC_CODECS: [&str; 5] = ["opus", "G722", "PCMU", "PCMA", "telephone-event"];
/// Requests for a key frame (RFC 4585 §6.3.1, RFC 5104 §4.3.1) and bandwidth estimates. There is no generic NACK,
/// because SRTP forbids encrypting a packet's index a second time.
const VIDEO_FEEDBACK: [&str; 3] = ["nack pli", "ccm fir", "goog-remb"];
/// Payload types that RFC 3551 §6 reserves. Phones use 2 for G.726 and 19 for comfort noise; browsers reject them.
const RESERVED_PAYLOAD_TYPES: [u8; 3] = [1, 2, 19];
/// Payload types that look like RTCP on a shared port (RFC 5761 §4).
const RTCP_CONFLICT_TYPES: RangeInclusive<u8> = 64..=95;
const DYNAMIC_PAYLOAD_TYPES: RangeInclusive<u8> = 96..=127;

type RtpPayloadFormats<'a> = SmallVec<[RtpPayloadFormat<'a>; 8]>;

/// An active stream of the new SDP.
struct DtlsSdpStream<'a> {
    source: MediaDescription<'a>,
    address: SocketAddr,
    direction: MediaDirection,
    payloads: RtpPayloadFormats<'a>,
    keying: &'a SrtpKeying,
}

/// An `m=` section of the new SDP.
enum DtlsSdpSection<'s, 'a> {
    Active(&'s DtlsSdpStream<'a>),
    Rejected(MediaDescription<'a>),
}

impl DtlsSdpSection<'_, '_> {
    fn bundled_mid(&self) -> Option<&str> {
        let Self::Active(stream) = self else { return None };
        stream.keying.attributes.iter().find_map(|attribute| attribute.strip_prefix("mid:"))
    }
}

impl<'a> DtlsLeg<'a> {
    /// Writes the SDP for this leg, from the streams of `session` that `plan` relays and encrypts.
    pub(super) fn write(
        &self,
        session: &'a SessionDescription,
        origin: &LocalSdpOrigin,
        plan: &SdpRewritePlan<'a>,
    ) -> Result<Bytes, SdpError> {
        let of_kind = |is_video: bool, beside: &[RtpPayloadFormat<'a>]| {
            let mut medias = session.medias().enumerate().filter(|(_, media)| media.is_video() == is_video);
            medias.find_map(|(index, media)| self.stream_of(media, index, plan, beside))
        };
        let audio = of_kind(false, &[]);
        let video = audio
            .as_ref()
            .and_then(|audio| Some(DtlsSdpStream { address: audio.address, ..of_kind(true, &audio.payloads)? }));
        if audio.is_none() && session.medias().any(|media| !media.is_rejected()) {
            return Err(SdpError::NoCommonCodec);
        }
        // Writes to a vector cannot fail.
        let mut out = Vec::with_capacity(768);
        out.extend_from_slice(b"v=0\r\n");
        origin.write(&mut out);
        out.extend_from_slice(b"s=-\r\n");
        connection(&mut out, audio.as_ref().map_or(origin.address, |audio| audio.address.ip()));
        out.extend_from_slice(b"t=0 0\r\n");
        let layout = self.layout.or(audio.is_none().then_some(session));
        let mut sections: Vec<_> = layout.iter().flat_map(|it| it.medias()).map(DtlsSdpSection::Rejected).collect();
        for stream in audio.iter().chain(&video) {
            let alike = layout.iter().flat_map(|it| it.medias()).enumerate();
            let alike = alike.filter(|(_, media)| media.kind().eq_ignore_ascii_case(stream.source.kind()));
            match alike.min_by_key(|(_, media)| media.is_rejected()) {
                Some((index, _)) => sections[index] = DtlsSdpSection::Active(stream),
                None => sections.push(DtlsSdpSection::Active(stream)),
            }
        }
        attributes(&mut out, plan.session);
        let mids: Vec<&str> = sections.iter().filter_map(DtlsSdpSection::bundled_mid).collect();
        if self.bundles && !mids.is_empty() {
            let _ = write!(out, "a=group:BUNDLE {}\r\n", mids.join(" "));
        }
        for section in &sections {
            match section {
                DtlsSdpSection::Active(stream) => stream.write(&mut out),
                DtlsSdpSection::Rejected(media) => refused(&mut out, media),
            }
        }
        Ok(out.into())
    }

    /// The stream to write for `source`. `beside` are the formats of the stream that shares its port.
    fn stream_of(
        &self,
        source: MediaDescription<'a>,
        index: usize,
        plan: &SdpRewritePlan<'a>,
        beside: &[RtpPayloadFormat<'a>],
    ) -> Option<DtlsSdpStream<'a>> {
        let Some(MediaSectionHandling::Relay(address)) = plan.media.get(index).filter(|_| !source.is_rejected()) else {
            return None;
        };
        let keying = plan.keying.get(index)?.as_ref()?;
        let formats = plan.codecs.map_or_else(|| source.formats().collect(), |allowed| policy::apply(&source, allowed));
        let mut listed: RtpPayloadFormats<'a> = formats.iter().filter_map(|format| source.payload(format)).collect();
        if source.is_video() {
            listed.retain(|payload| is_webrtc_video(payload.name));
        } else if self.is_webrtc {
            listed.retain(|payload| !payload.is_auxiliary() || WEBRTC_CODECS.contains(&payload.name));
        }
        let offer = plan.offer.and_then(|offer| offer.media(index));
        let payloads = match &offer {
            Some(offer) => answered(&listed, offer),
            None => self.offered(&listed, beside),
        };
        let (declared, allowed) =
            (source.direction(), offer.map_or(MediaDirection::SendRecv, |offer| offer.direction().reversed()));
        let direction =
            MediaDirection::of(declared.sends() && allowed.sends(), declared.receives() && allowed.receives());
        let direction = plan.direction.unwrap_or(direction);
        has_codec(&payloads).then_some(DtlsSdpStream { source, address: address.rtp, direction, payloads, keying })
    }

    /// The formats to offer. A format whose payload type the peer cannot use is renumbered, and the relay translates
    /// it.
    fn offered(&self, listed: &[RtpPayloadFormat<'a>], beside: &[RtpPayloadFormat<'a>]) -> RtpPayloadFormats<'a> {
        let known: RtpPayloadFormats<'a> =
            self.audio.iter().chain(&self.video).flat_map(MediaDescription::payloads).collect();
        let is_usable = |payload: &RtpPayloadFormat<'_>| {
            let is_known = known.iter().any(|own| own.same_codec(payload));
            !self.is_webrtc || is_known || WEBRTC_CODECS.contains(&payload.name) || is_webrtc_video(payload.name)
        };
        let mut usable: RtpPayloadFormats<'a> = listed.iter().copied().filter(is_usable).collect();
        if !has_codec(&usable) && self.audio.is_none() {
            // Not every WebSocket client is a browser, so leave the decision to this one while the user's other phones
            // ring.
            usable = listed.into();
        }
        let mut payloads = RtpPayloadFormats::new();
        for payload in usable {
            let is_reserved = |number: &u8| {
                RTCP_CONFLICT_TYPES.contains(number) || (self.is_webrtc && RESERVED_PAYLOAD_TYPES.contains(number))
            };
            let is_free = |number: &u8| {
                let means_another =
                    |other: &RtpPayloadFormat<'_>| other.number == *number && !other.same_codec(&payload);
                !is_reserved(number) && !known.iter().chain(listed).chain(beside).any(means_another)
            };
            let own = payload.counterpart(&known).map(|own| own.number);
            let unused = DYNAMIC_PAYLOAD_TYPES.filter(|number| payloads.iter().all(|taken| taken.number != *number));
            let number = std::iter::once(payload.number).chain(own).chain(unused).find(is_free);
            if let Some(number) = number {
                push_new(&mut payloads, RtpPayloadFormat { number, ..payload });
            }
        }
        payloads
    }
}

/// The formats of an answer: those that the peer has offered, with its payload types (RFC 3264 §6.1).
fn answered<'a>(listed: &[RtpPayloadFormat<'a>], offer: &MediaDescription<'a>) -> RtpPayloadFormats<'a> {
    let (mut payloads, offered) = (RtpPayloadFormats::new(), offer.payloads().collect::<RtpPayloadFormats<'a>>());
    for payload in listed {
        if let Some(offered) = payload.counterpart(&offered) {
            // A browser fails the whole call for a video profile that it has not offered.
            let fmtp = if offer.is_video() { offered.fmtp } else { payload.fmtp };
            push_new(&mut payloads, RtpPayloadFormat { number: offered.number, fmtp, ..*payload });
        }
    }
    payloads
}

fn push_new<'a>(payloads: &mut RtpPayloadFormats<'a>, payload: RtpPayloadFormat<'a>) {
    if payloads.iter().all(|taken| taken.number != payload.number) {
        payloads.push(payload);
    }
}

fn has_codec(payloads: &[RtpPayloadFormat<'_>]) -> bool {
    payloads.iter().any(|payload| !payload.is_auxiliary())
}

impl DtlsSdpStream<'_> {
    fn write(&self, out: &mut Vec<u8>) {
        let kind = if self.source.is_video() { "video" } else { "audio" };
        let _ = write!(out, "m={kind} {} {}", self.address.port(), self.keying.proto);
        for payload in &self.payloads {
            let _ = write!(out, " {}", payload.number);
        }
        out.extend_from_slice(b"\r\n");
        for (kind, limit) in self.source.bandwidths().filter(|_| self.source.is_video()) {
            if let ("AS" | "TIAS", Ok(limit @ 1..)) = (kind, limit.parse::<i32>()) {
                let _ = write!(out, "b={kind}:{limit}\r\n");
            }
        }
        for payload in &self.payloads {
            let RtpPayloadFormat { number, name, clock, channels, .. } = *payload;
            let _ = match channels {
                1 => write!(out, "a=rtpmap:{number} {name}/{clock}\r\n"),
                _ => write!(out, "a=rtpmap:{number} {name}/{clock}/{channels}\r\n"),
            };
            if let Some(parameters) = parameters(payload) {
                let _ = write!(out, "a=fmtp:{number} {parameters}\r\n");
            }
            for feedback in VIDEO_FEEDBACK.iter().filter(|_| self.source.is_video()) {
                let _ = write!(out, "a=rtcp-fb:{number} {feedback}\r\n");
            }
        }
        for (name, ms) in [("ptime", self.source.ptime()), ("maxptime", self.source.maxptime())] {
            if let Some(ms) = ms.filter(|ms| *ms > 0) {
                let _ = write!(out, "a={name}:{ms}\r\n");
            }
        }
        let _ = write!(out, "a={}\r\n", self.direction.attribute());
        attributes(out, &self.keying.attributes);
    }
}

/// The value of `a=fmtp`. For codecs whose parameters browsers parse, malformed parameters are dropped.
fn parameters(payload: &RtpPayloadFormat<'_>) -> Option<String> {
    let is_number = |text: &str| text.parse::<u32>().is_ok();
    let parts = |separator: char| payload.fmtp.unwrap_or_default().split(separator).map(str::trim);
    let parameters = match payload.name {
        "telephone-event" => {
            parts(',').filter(|events| events.splitn(2, '-').all(is_number)).collect::<Vec<_>>().join(",")
        }
        "opus" => {
            let is_name =
                |name: &str| !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphabetic() || byte == b'-');
            let is_pair =
                |pair: &&str| pair.split_once('=').is_some_and(|(name, value)| is_name(name) && is_number(value));
            parts(';').filter(is_pair).collect::<Vec<_>>().join(";")
        }
        name if is_webrtc_video(name) => {
            let is_word =
                |word: &str| !word.is_empty() && word.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
            let is_pair =
                |pair: &&str| pair.split_once('=').is_some_and(|(name, value)| is_word(name) && is_word(value));
            parts(';').filter(is_pair).collect::<Vec<_>>().join(";")
        }
        name if WEBRTC_CODECS.contains(&name) => return None,
        _ => payload.fmtp?.to_owned(),
    };
    (!parameters.is_empty()).then_some(parameters)
}

/// Writes a stream that the peer offered and we reject. It keeps its `a=mid` (RFC 8829 §5.3.1).
fn refused(out: &mut Vec<u8>, media: &MediaDescription<'_>) {
    refuse_as(out, media, media.proto());
    if let Some(mid) = media.attribute("mid") {
        let _ = write!(out, "a=mid:{mid}\r\n");
    }
}

fn connection(out: &mut Vec<u8>, ip: IpAddr) {
    out.extend_from_slice(b"c=");
    write_ip(out, ip);
    out.extend_from_slice(b"\r\n");
}

fn attributes(out: &mut Vec<u8>, attributes: &[String]) {
    for attribute in attributes {
        let _ = write!(out, "a={attribute}\r\n");
    }
}
