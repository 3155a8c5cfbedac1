//! Writes the SDP for a leg that uses DTLS-SRTP: one audio stream, with formats that the peer can parse.
//!
//! A browser rejects a whole SDP for one line that it does not expect, so no line of the other leg is copied. Only its
//! codecs, direction and packet time are used.

use super::Error;
use super::address::write_ip;
use super::align::refuse_as;
use super::direction::Direction;
use super::keying::Keying;
use super::media::Media;
use super::origin::Origin;
use super::payload::Payload;
use super::plan::{DtlsLeg, Rewrite, Target};
use super::policy;
use super::session::Session;
use bytes::Bytes;
use smallvec::SmallVec;
use std::io::Write as _;
use std::net::{IpAddr, SocketAddr};
use std::ops::RangeInclusive;

/// The audio formats that browsers implement: those of RFC 7874 §3, and G.722. Comfort noise is left out: with it
/// Chromium sends no packets while it detects no speech, which cuts off tones and music.
const WEBRTC_CODECS: [&str; 5] = ["opus", "G722", "PCMU", "PCMA", "telephone-event"];
/// Payload types that RFC 3551 §6 reserves. Phones use 2 for G.726 and 19 for comfort noise; browsers reject them.
const RESERVED: [u8; 3] = [1, 2, 19];
/// Payload types that look like RTCP on a shared port (RFC 5761 §4).
const LIKE_RTCP: RangeInclusive<u8> = 64..=95;
const DYNAMIC: RangeInclusive<u8> = 96..=127;

type Payloads<'a> = SmallVec<[Payload<'a>; 8]>;

/// The active audio stream of the new SDP.
struct Audio<'a> {
    source: Media<'a>,
    address: SocketAddr,
    direction: Direction,
    payloads: Payloads<'a>,
    keying: &'a Keying,
}

impl<'a> DtlsLeg<'a> {
    /// Writes the SDP for this leg, from the one stream of `session` that `plan` relays and encrypts.
    pub(super) fn write(&self, session: &'a Session, origin: &Origin, plan: &Rewrite<'a>) -> Result<Bytes, Error> {
        let audio = session.medias().enumerate().find_map(|(index, media)| self.audio_of(media, index, plan));
        if audio.is_none() && session.medias().any(|media| !media.is_rejected()) {
            return Err(Error::NoCommonCodec);
        }
        // Writes to a vector cannot fail.
        let mut out = Vec::with_capacity(768);
        out.extend_from_slice(b"v=0\r\n");
        origin.write(&mut out);
        out.extend_from_slice(b"s=-\r\n");
        connection(&mut out, audio.as_ref().map_or(origin.address, |audio| audio.address.ip()));
        out.extend_from_slice(b"t=0 0\r\n");
        attributes(&mut out, plan.session);
        let layout = self.layout.or(audio.is_none().then_some(session));
        let position = layout.and_then(|layout| {
            let live = layout.live_audio().map(|(index, _)| index);
            live.or_else(|| layout.medias().position(|media| media.is_audio()))
        });
        for (index, media) in layout.iter().flat_map(|layout| layout.medias()).enumerate() {
            match &audio {
                Some(audio) if position == Some(index) => audio.write(&mut out),
                Some(_) | None => refused(&mut out, &media),
            }
        }
        if let Some(audio) = audio.filter(|_| position.is_none()) {
            audio.write(&mut out);
        }
        Ok(out.into())
    }

    fn audio_of(&self, source: Media<'a>, index: usize, plan: &Rewrite<'a>) -> Option<Audio<'a>> {
        let Some(Target::Relay(address)) = plan.media.get(index).filter(|_| !source.is_rejected()) else { return None };
        let keying = plan.keying.get(index)?.as_ref()?;
        let formats = plan.codecs.map_or_else(|| source.formats().collect(), |allowed| policy::apply(&source, allowed));
        let mut listed: Payloads<'a> = formats.iter().filter_map(|format| source.payload(format)).collect();
        if self.is_webrtc {
            listed.retain(|payload| !payload.is_auxiliary() || WEBRTC_CODECS.contains(&payload.name));
        }
        let offer = plan.offer.and_then(|offer| offer.media(index));
        let payloads = match &offer {
            Some(offer) => answered(&listed, offer),
            None => self.offered(&listed),
        };
        let (declared, allowed) =
            (source.direction(), offer.map_or(Direction::SendRecv, |offer| offer.direction().reversed()));
        let direction = Direction::of(declared.sends() && allowed.sends(), declared.receives() && allowed.receives());
        let direction = plan.direction.unwrap_or(direction);
        has_codec(&payloads).then_some(Audio { source, address: address.rtp, direction, payloads, keying })
    }

    /// The formats to offer. A format whose payload type the peer cannot use is renumbered, and the relay translates
    /// it.
    fn offered(&self, listed: &[Payload<'a>]) -> Payloads<'a> {
        let known: Payloads<'a> = self.audio.iter().flat_map(Media::payloads).collect();
        let is_usable = |payload: &Payload<'_>| {
            let is_known = known.iter().any(|own| own.same_codec(payload));
            !self.is_webrtc || is_known || WEBRTC_CODECS.contains(&payload.name)
        };
        let mut usable: Payloads<'a> = listed.iter().copied().filter(is_usable).collect();
        if !has_codec(&usable) && self.audio.is_none() {
            // Not every WebSocket client is a browser, so leave the decision to this one while the user's other phones
            // ring.
            usable = listed.into();
        }
        let mut payloads = Payloads::new();
        for payload in usable {
            let is_reserved = |number: &u8| LIKE_RTCP.contains(number) || (self.is_webrtc && RESERVED.contains(number));
            let is_free = |number: &u8| {
                let means_another = |other: &Payload<'_>| other.number == *number && !other.same_codec(&payload);
                !is_reserved(number) && !known.iter().chain(listed).any(means_another)
            };
            let own = known.iter().filter(|own| own.same_codec(&payload)).map(|own| own.number);
            let unused = DYNAMIC.filter(|number| payloads.iter().all(|taken| taken.number != *number));
            let number = std::iter::once(payload.number).chain(own).chain(unused).find(is_free);
            if let Some(number) = number {
                push_new(&mut payloads, Payload { number, ..payload });
            }
        }
        payloads
    }
}

/// The formats of an answer: those that the peer has offered, with its payload types (RFC 3264 §6.1).
fn answered<'a>(listed: &[Payload<'a>], offer: &Media<'_>) -> Payloads<'a> {
    let mut payloads = Payloads::new();
    for payload in listed {
        let same = || offer.payloads().filter(|offered| offered.same_codec(payload));
        if let Some(offered) = same().find(|offered| offered.number == payload.number).or_else(|| same().next()) {
            push_new(&mut payloads, Payload { number: offered.number, ..*payload });
        }
    }
    payloads
}

fn push_new<'a>(payloads: &mut Payloads<'a>, payload: Payload<'a>) {
    if payloads.iter().all(|taken| taken.number != payload.number) {
        payloads.push(payload);
    }
}

fn has_codec(payloads: &[Payload<'_>]) -> bool {
    payloads.iter().any(|payload| !payload.is_auxiliary())
}

impl Audio<'_> {
    fn write(&self, out: &mut Vec<u8>) {
        let _ = write!(out, "m=audio {} {}", self.address.port(), self.keying.proto);
        for payload in &self.payloads {
            let _ = write!(out, " {}", payload.number);
        }
        out.extend_from_slice(b"\r\n");
        for payload in &self.payloads {
            let Payload { number, name, clock, channels, .. } = *payload;
            let _ = match channels {
                1 => write!(out, "a=rtpmap:{number} {name}/{clock}\r\n"),
                _ => write!(out, "a=rtpmap:{number} {name}/{clock}/{channels}\r\n"),
            };
            if let Some(parameters) = parameters(payload) {
                let _ = write!(out, "a=fmtp:{number} {parameters}\r\n");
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
fn parameters(payload: &Payload<'_>) -> Option<String> {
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
        name if WEBRTC_CODECS.contains(&name) => return None,
        _ => payload.fmtp?.to_owned(),
    };
    (!parameters.is_empty()).then_some(parameters)
}

/// Writes a stream that the peer offered and we reject. It keeps its `a=mid` (RFC 8829 §5.3.1).
fn refused(out: &mut Vec<u8>, media: &Media<'_>) {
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
