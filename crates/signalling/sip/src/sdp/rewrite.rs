//! Rewrites one leg's SDP for the other leg, inserting the media relay.
//!
//! It replaces `o=` and the addresses and ports in `c=`, `m=` and `a=rtcp`, applies the codec policy, and normalises
//! codec names. It removes what cannot work through a relay: ICE, BUNDLE, and DTLS attributes on plain RTP. If each leg
//! is encrypted separately, keys are replaced too. A rejected stream loses its attributes. All other lines keep their
//! bytes and their order.

use super::SdpError;
use super::address::{SdpConnectionHost, write_ip};
use super::align;
use super::direction::MediaDirection;
use super::keying::{SrtpKeying, has_key, is_dtls, is_keying};
use super::line::SdpLine;
use super::media::MediaDescription;
use super::origin::LocalSdpOrigin;
use super::payload;
use super::plan::{MediaSectionHandling, RelayMediaAddress, SdpRewritePlan};
use super::policy::{self, FilteredSdpFormats};
use super::protocol::MediaProtocol;
use super::session::SessionDescription;
use bytes::Bytes;
use primitives::codec::is_webrtc_video;
use smallvec::SmallVec;
use std::io::Write as _;
use std::net::{IpAddr, SocketAddr};

/// Writes the new SDP. The same input always gives the same bytes.
///
/// # Errors
/// [`SdpError::NoCommonCodec`] if the input had live media and none remains.
pub fn rewrite(
    session: &SessionDescription,
    origin: &LocalSdpOrigin,
    plan: &SdpRewritePlan<'_>,
) -> Result<Bytes, SdpError> {
    if let Some(leg) = &plan.dtls_leg {
        return leg.write(session, origin, plan);
    }
    let actions: SmallVec<[MediaSectionRewrite<'_>; 4]> =
        session.medias().enumerate().map(|(index, media)| MediaSectionRewrite::of(&media, index, plan)).collect();
    let is_live = session.medias().any(|media| !media.is_rejected());
    if is_live && actions.iter().all(|action| action.target == MediaSectionHandling::Reject) {
        return Err(SdpError::NoCommonCodec);
    }
    let mut writer = SdpWriter { session, origin, plan, out: Vec::with_capacity(session.body().len() + 128) };
    writer.session_part();
    for (media, action) in session.medias().zip(&actions) {
        match action.target {
            MediaSectionHandling::Pass => writer.passed(&media),
            MediaSectionHandling::Relay(address) => writer.media_part(&media, action, address),
            MediaSectionHandling::Reject => writer.refused(&media, action),
        }
    }
    Ok(writer.out.into())
}

/// How one media description is rewritten.
struct MediaSectionRewrite<'a> {
    target: MediaSectionHandling,
    /// The remaining formats, if a codec policy applied.
    formats: Option<FilteredSdpFormats<'a>>,
    /// The direction that the offer allows.
    allows: MediaDirection,
    keying: Option<&'a SrtpKeying>,
}

impl<'a> MediaSectionRewrite<'a> {
    fn of(media: &MediaDescription<'a>, index: usize, plan: &SdpRewritePlan<'a>) -> Self {
        let target = plan.media.get(index).copied().unwrap_or(MediaSectionHandling::Reject);
        let offered = plan.offer.and_then(|offer| offer.media(index));
        let allows = offered.map_or(MediaDirection::SendRecv, |offered| offered.direction().reversed());
        let keying = plan.keying.get(index).and_then(Option::as_ref);
        if media.is_rejected() || target == MediaSectionHandling::Reject {
            return Self { target: MediaSectionHandling::Reject, formats: None, allows, keying };
        }
        let allowed = plan.codecs.filter(|_| media.is_rtp());
        let mut formats = allowed.map(|allowed| policy::apply(media, allowed));
        if keying.is_some() && media.protocol() == MediaProtocol::DtlsSrtp && media.is_video() {
            // A browser lists dozens of formats, most of them for retransmissions and error correction.
            let formats = formats.get_or_insert_with(|| media.formats().collect());
            formats.retain(|format| media.payload(format).is_some_and(|payload| is_webrtc_video(payload.name)));
        }
        match formats {
            Some(formats) if formats.is_empty() => {
                Self { target: MediaSectionHandling::Reject, formats: None, allows, keying }
            }
            formats => Self { target, formats, allows, keying },
        }
    }
}

struct SdpWriter<'a, 'p> {
    session: &'a SessionDescription,
    origin: &'p LocalSdpOrigin,
    plan: &'p SdpRewritePlan<'p>,
    out: Vec<u8>,
}

impl<'a> SdpWriter<'a, '_> {
    /// Writes the session-level lines before the first `m=`, adding the mandatory ones that some user agents omit.
    fn session_part(&mut self) {
        let body = self.session.body();
        let lines = self.session.session_lines();
        let has = |letter| lines.iter().any(|line| line.letter == letter);
        let mut timed = has(b't');
        for line in lines {
            match line.letter {
                b'v' => {
                    self.line(*line);
                    self.origin.write(&mut self.out);
                    if !has(b's') {
                        self.out.extend_from_slice(b"s=-\r\n");
                    }
                }
                b'o' => {}
                b'c' => self.connection(self.origin.address),
                b'a' => {
                    if !std::mem::replace(&mut timed, true) {
                        self.out.extend_from_slice(b"t=0 0\r\n");
                    }
                    if line.attribute(body).is_none_or(|(name, value)| self.keeps_for_session(name, value)) {
                        self.line(*line);
                    }
                }
                _ => self.line(*line),
            }
        }
        if !timed {
            self.out.extend_from_slice(b"t=0 0\r\n");
        }
        self.attributes(self.plan.session);
    }

    /// Writes a media description that bypasses the relay. It needs its own `c=`, because the session's address has
    /// changed.
    fn passed(&mut self, media: &MediaDescription<'a>) {
        let inherited = self.session.session_lines().iter().find(|line| line.letter == b'c');
        let mut missing = inherited.filter(|_| media.own_connection().is_none());
        for line in media.lines() {
            if !matches!(line.letter, b'm' | b'i')
                && let Some(connection) = missing.take()
            {
                self.line(*connection);
            }
            self.line(*line);
        }
        if let Some(connection) = missing {
            self.line(*connection);
        }
    }

    /// Writes a rejected stream. Its formats and attributes are meaningless (RFC 3264 §8.2), except that `a=mid`
    /// identifies it.
    fn refused(&mut self, media: &MediaDescription<'a>, action: &MediaSectionRewrite<'a>) {
        let proto = action.keying.map_or(media.proto(), |keying| keying.proto.as_str());
        align::refuse_as(&mut self.out, media, proto);
        if media.own_connection().is_some() || self.session.connection().is_none() {
            self.connection(self.origin.address);
        }
        if let Some(mid) = media.attribute("mid").filter(|mid| keeps("mid", mid, action)) {
            let _ = write!(self.out, "a=mid:{mid}\r\n");
        }
    }

    /// Writes a media description that goes through the relay.
    fn media_part(
        &mut self,
        media: &MediaDescription<'a>,
        action: &MediaSectionRewrite<'a>,
        address: RelayMediaAddress,
    ) {
        let ip = address.rtp.ip();
        let uses_dtls = action.keying.is_none() && media.protocol().may_use_dtls();
        let mut connection = self.connection_to_add(media, ip);
        let mut direction = self.new_direction(media, action.allows);
        let replaces_direction = direction.is_some();
        let muxes = action.keying.is_some_and(|keying| keying.has_attribute("rtcp-mux"));
        let mut rtcp = new_rtcp(media, address).filter(|_| !muxes);
        for line in media.lines() {
            if !matches!(line.letter, b'm' | b'i')
                && let Some(ip) = connection.take()
            {
                self.connection(ip);
            }
            match (line.letter, line.attribute(self.session.body())) {
                (b'm', _) => self.media_line(media, action, address),
                (b'c', _) => self.connection(ip),
                (_, Some(("rtcp", _))) => self.rtcp(ip, rtcp.take()),
                (_, Some((name, _))) if replaces_direction && MediaDirection::from_attribute(name).is_some() => {
                    self.direction(direction.take());
                }
                (_, Some((name, value))) if !keeps(name, value, action) || (!uses_dtls && is_dtls(name)) => {}
                (_, Some(("rtpmap", value))) if media.is_rtp() => self.rtpmap(*line, value),
                _ => self.line(*line),
            }
        }
        if let Some(ip) = connection {
            self.connection(ip);
        }
        self.rtcp(ip, rtcp);
        self.direction(direction);
        if let Some(keying) = action.keying {
            self.attributes(&keying.attributes);
        }
    }

    /// The address for a media-level `c=`, if one is needed and missing.
    fn connection_to_add(&self, media: &MediaDescription<'a>, ip: IpAddr) -> Option<IpAddr> {
        let inherits = self.session.connection().is_some() && ip == self.origin.address;
        (media.own_connection().is_none() && !inherits).then_some(ip)
    }

    /// The replacement direction, if any: the plan's override, the direction limited by the offer, or a hold expressed
    /// only by the address 0.0.0.0, which the rewrite would lose.
    fn new_direction(&self, media: &MediaDescription<'a>, allowed: MediaDirection) -> Option<MediaDirection> {
        let held = media.connection().is_some_and(SdpConnectionHost::is_hold);
        let declared = media.direction();
        let right = MediaDirection::of(declared.sends() && allowed.sends(), declared.receives() && allowed.receives());
        self.plan.direction.or_else(|| (held || right != declared).then_some(right))
    }

    fn keeps_for_session(&self, name: &str, value: &str) -> bool {
        let replaced = self.plan.direction.is_some() && MediaDirection::from_attribute(name).is_some();
        let bundle = name == "group" && value.trim_start().starts_with("BUNDLE");
        let is_rekeyed = !self.plan.keying.is_empty() && is_keying(name, value);
        !(replaced || bundle || is_rekeyed || is_ice(name) || (is_dtls(name) && !self.uses_dtls()))
    }

    /// Whether any media may need the session-level DTLS attributes.
    fn uses_dtls(&self) -> bool {
        let has_own = |index: usize| self.plan.keying.get(index).is_some_and(Option::is_some);
        let mut medias = self.session.medias().enumerate();
        medias.any(|(index, media)| media.protocol().may_use_dtls() && !has_own(index))
    }

    /// Writes `a=rtpmap` with the registered codec name, since the peer may not know a nonstandard one.
    fn rtpmap(&mut self, line: SdpLine, value: &str) {
        let Some(payload) = payload::corrected(value) else { return self.line(line) };
        let _ = write!(self.out, "a=rtpmap:{} {}/{}", payload.number, payload.name, payload.clock);
        if payload.channels != 1 {
            let _ = write!(self.out, "/{}", payload.channels);
        }
        self.out.extend_from_slice(b"\r\n");
    }

    fn media_line(
        &mut self,
        media: &MediaDescription<'a>,
        action: &MediaSectionRewrite<'a>,
        address: RelayMediaAddress,
    ) {
        let port = address.rtp.port();
        let proto = action.keying.map_or(media.proto(), |keying| keying.proto.as_str());
        let _ = write!(self.out, "m={} {port} {proto}", media.kind());
        let mut push = |format: &str| {
            self.out.push(b' ');
            self.out.extend_from_slice(format.as_bytes());
        };
        match &action.formats {
            Some(formats) => formats.iter().copied().for_each(&mut push),
            None => media.formats().for_each(&mut push),
        }
        if media.formats().next().is_none() {
            // An `m=` line needs at least one format (RFC 8866 §5.14).
            push("0");
        }
        self.out.extend_from_slice(b"\r\n");
    }

    fn connection(&mut self, ip: IpAddr) {
        self.out.extend_from_slice(b"c=");
        write_ip(&mut self.out, ip);
        self.out.extend_from_slice(b"\r\n");
    }

    /// Writes `a=rtcp` (RFC 3605), with an IP address only if it differs from the RTP address.
    fn rtcp(&mut self, rtp_ip: IpAddr, rtcp: Option<SocketAddr>) {
        let Some(rtcp) = rtcp else { return };
        let _ = write!(self.out, "a=rtcp:{}", rtcp.port());
        if rtcp.ip() != rtp_ip {
            self.out.push(b' ');
            write_ip(&mut self.out, rtcp.ip());
        }
        self.out.extend_from_slice(b"\r\n");
    }

    fn direction(&mut self, direction: Option<MediaDirection>) {
        if let Some(direction) = direction {
            let _ = write!(self.out, "a={}\r\n", direction.attribute());
        }
    }

    /// Writes our own attributes.
    fn attributes(&mut self, attributes: &[String]) {
        for attribute in attributes {
            let _ = write!(self.out, "a={attribute}\r\n");
        }
    }

    /// Copies a session-level line, unless it has a key that must not leave its leg.
    fn line(&mut self, line: SdpLine) {
        if self.plan.is_anonymous {
            let is_private = |(name, _): (&str, _)| {
                matches!(name, "tool" | "ssrc" | "ssrc-group") || name.starts_with("x-") || name.starts_with("X-")
            };
            match line.letter {
                b's' => return self.out.extend_from_slice(b"s=-\r\n"),
                b'i' | b'u' | b'e' | b'p' => return,
                b'a' if line.attribute(self.session.body()).is_some_and(is_private) => return,
                _ => {}
            }
        }

        let line = line.whole(self.session.body());
        if self.plan.keying.is_empty() || !has_key(line) {
            align::push(&mut self.out, line);
        }
    }
}

/// The address for `a=rtcp`, if the sender had one and does not multiplex, or if RTCP is not on the next port.
fn new_rtcp(media: &MediaDescription<'_>, address: RelayMediaAddress) -> Option<SocketAddr> {
    if !media.is_rtp() {
        return None;
    }
    let next = SocketAddr::new(address.rtp.ip(), address.rtp.port().saturating_add(1));
    let rtcp = address.rtcp.unwrap_or(next);
    let declared = media.attribute("rtcp").is_some() && !media.rtcp_mux();
    (declared || (rtcp != next && rtcp != address.rtp)).then_some(rtcp)
}

/// True if a media attribute is kept.
fn keeps(name: &str, value: &str, action: &MediaSectionRewrite<'_>) -> bool {
    let of_removed = match &action.formats {
        Some(kept) => policy::format_of(name, value).is_some_and(|format| !kept.contains(&format)),
        None => false,
    };
    !of_removed
        && !is_ice(name)
        && name != "bundle-only"
        && action.keying.is_none_or(|keying| keying.keeps(name, value))
}

/// Whether an attribute belongs to ICE (RFC 8839) or its predecessors. These expose the other leg's addresses or
/// request checks that the relay does not answer.
fn is_ice(name: &str) -> bool {
    name.starts_with("ice-") || matches!(name, "candidate" | "remote-candidates" | "end-of-candidates" | "alt" | "altc")
}

#[cfg(test)]
mod tests;
