//! The SDP of a recording session: two send-only audio streams, labelled 1 for leg A and 2 for leg B (RFC 7866 §7.1).

use crate::context::NodeContextWithTime;
use crate::core::CommonState;
use crate::core::encryption::would_expose_sdes_keys;
use crate::core::siprec::{SdpOrigin, SiprecStreams};
use crate::effect::siprec::SiprecStreamTarget;
use schema::{Srtp, Trunk};
use sip::Transport;
use sip::sdp::{MediaDescription, MediaDirection, SessionDescription};
use srtp::Suite;
use std::fmt::Write as _;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use transcoder::{Codec, Encoding};

/// The codecs that are offered. The engine's tap is narrowband, so no other would sound better.
const SIPREC_OFFERED_CODECS: [Codec; 2] = [Codec::Pcma, Codec::Pcmu];
/// The suite that every SDES peer supports (RFC 4568 §6.2.1).
const SIPREC_SRTP_SUITE: Suite = Suite::AesCm128HmacSha1_80;
const SIPREC_PTIME_MS: u16 = 20;

/// A stream as the recorder's SDP accepts it.
#[derive(Clone, Copy, Debug)]
pub(super) struct SiprecAcceptedStream {
    pub(super) target: SiprecStreamTarget,
    /// `false` while the recorder has paused the stream.
    pub(super) receives: bool,
    crypto_tag: Option<u32>,
}

impl SiprecStreams {
    /// Chooses the codecs and keys for a recorder that is reached over `transport`. `None` if its trunk allows no
    /// G.711, or requires keys that cannot be sent.
    pub(super) fn new(
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        trunk: &Trunk,
        transport: Transport,
    ) -> Option<Self> {
        let listed = trunk.codecs.iter().filter_map(|name| find_codec(&SIPREC_OFFERED_CODECS, name));
        let codecs: Vec<Codec> = if trunk.codecs.is_empty() { SIPREC_OFFERED_CODECS.into() } else { listed.collect() };
        let key_generator = if trunk.srtp == Srtp::Off || would_expose_sdes_keys(context, transport) {
            None
        } else {
            core.create_key_generator(context)
        };
        let keys = key_generator.map(|mut key_generator| {
            [key_generator.generate_srtp_keys(SIPREC_SRTP_SUITE), key_generator.generate_srtp_keys(SIPREC_SRTP_SUITE)]
        });
        let requires_srtp = trunk.srtp == Srtp::Required;
        let ports = [(Ipv4Addr::UNSPECIFIED, 0).into(); 2];
        (!codecs.is_empty() && (keys.is_some() || !requires_srtp)).then_some(Self {
            ports,
            keys,
            requires_srtp,
            codecs,
        })
    }

    pub(super) fn write_offer(&self, origin: &mut SdpOrigin, is_paused: bool) -> String {
        let formats = self.codecs.iter().filter_map(|codec| Some((codec.static_number()?, *codec)));
        let formats: Vec<_> = formats.collect();
        write_session_section(origin)
            + &self.write_media_section(0, &formats, Some(1), !is_paused)
            + &self.write_media_section(1, &formats, Some(1), !is_paused)
    }

    pub(super) fn write_answer(
        &self,
        origin: &mut SdpOrigin,
        is_paused: bool,
        offered: &[Option<SiprecAcceptedStream>; 2],
    ) -> String {
        let section = |index: usize| match offered[index] {
            Some(SiprecAcceptedStream { target: SiprecStreamTarget { encoding, .. }, receives, crypto_tag }) => self
                .write_media_section(index, &[(encoding.number, encoding.codec)], crypto_tag, receives && !is_paused),
            None => format!("m=audio 0 {} 0\r\nc=IN IP4 0.0.0.0\r\n", self.sdp_protocol()),
        };
        write_session_section(origin) + &section(0) + &section(1)
    }

    /// Optional encryption is offered under the plain profile (RFC 8643).
    const fn sdp_protocol(&self) -> &'static str {
        if self.requires_srtp { "RTP/SAVP" } else { "RTP/AVP" }
    }

    fn write_media_section(
        &self,
        index: usize,
        formats: &[(u8, Codec)],
        crypto_tag: Option<u32>,
        sends: bool,
    ) -> String {
        let ip = self.ports[index].ip();
        let port = self.ports[index].port();
        let numbers: Vec<String> = formats.iter().map(|(number, _)| number.to_string()).collect();
        let family = if ip.is_ipv4() { "IP4" } else { "IP6" };
        let mut section =
            format!("m=audio {port} {} {}\r\nc=IN {family} {ip}\r\n", self.sdp_protocol(), numbers.join(" "));
        for (number, codec) in formats {
            let _ = write!(section, "a=rtpmap:{number} {}/{}\r\n", codec.name(), codec.clock_hz());
        }
        if let Some((tag, keys)) = crypto_tag.zip(self.keys.as_ref()) {
            let _ = write!(section, "a=crypto:{tag} {SIPREC_SRTP_SUITE} {}\r\n", keys[index].to_sdes());
        }
        let direction = MediaDirection::of(sends, false).attribute();
        let _ = write!(section, "a=ptime:{SIPREC_PTIME_MS}\r\na={direction}\r\na=label:{}\r\n", index + 1);
        section
    }

    /// Reads the recorder's offer or answer; `None` if it accepts neither stream. A recorder that names a host instead
    /// of an address is sent its media at `host`, its SIP address.
    pub(super) fn read_accepted_streams(
        &self,
        sdp: &SessionDescription,
        host: IpAddr,
    ) -> Option<[Option<SiprecAcceptedStream>; 2]> {
        let streams = [0, 1].map(|index| self.accepted_stream(&sdp.media(index)?, host));
        (sdp.media_count() <= 2 && streams.iter().any(Option::is_some)).then_some(streams)
    }

    fn accepted_stream(&self, stream: &MediaDescription<'_>, host: IpAddr) -> Option<SiprecAcceptedStream> {
        let encoding = stream.payloads().find_map(|payload| {
            let codec = find_codec(&self.codecs, payload.name)?;
            Some(Encoding { codec, number: payload.number, ptime_ms: SIPREC_PTIME_MS, max_bitrate: None })
        })?;
        let crypto = stream.cryptos().find(|crypto| crypto.is_plain() && crypto.suite == SIPREC_SRTP_SUITE.name());
        let crypto_tag = if self.keys.is_some() { crypto.map(|crypto| crypto.tag) } else { None };
        if stream.is_rejected() || !stream.is_audio() || (self.requires_srtp && crypto_tag.is_none()) {
            return None;
        }
        let rtp = stream.rtp_address().unwrap_or(SocketAddr::new(host, stream.port()));
        let rtcp = stream.rtcp_address(false).unwrap_or(SocketAddr::new(rtp.ip(), rtp.port().saturating_add(1)));
        let target = SiprecStreamTarget { rtp, rtcp, encoding, is_encrypted: crypto_tag.is_some() };
        Some(SiprecAcceptedStream {
            target,
            receives: stream.direction().receives() && !rtp.ip().is_unspecified(),
            crypto_tag,
        })
    }
}

/// The one of `codecs` that has this SDP name.
fn find_codec(codecs: &[Codec], name: &str) -> Option<Codec> {
    codecs.iter().copied().find(|codec| codec.name().eq_ignore_ascii_case(name))
}

/// The session section, with the next version. The origin names no address, because it must not change in a takeover
/// (RFC 3264 §8).
fn write_session_section(origin: &mut SdpOrigin) -> String {
    origin.version = origin.version.saturating_add(1);
    format!("v=0\r\no=tandem {} {} IN IP4 0.0.0.0\r\ns=-\r\nt=0 0\r\n", origin.id, origin.version)
}
