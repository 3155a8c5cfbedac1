//! Legs keyed by a DTLS handshake on the media port (DTLS-SRTP, RFC 5763), as in WebRTC: the SDP attributes for the
//! certificate, ICE (RFC 8839) and shared ports.
//!
//! As with SDES, nothing is stored separately. Our fingerprint and ICE credentials are read from the last SDP sent on
//! the leg.

use crate::media::key_generator::MediaKeyGenerator;
use dtls::{Fingerprint, IceCredentials, SdpParameters};
use sip::sdp::{MediaDescription as Stream, MediaProtocol, SessionDescription, SrtpKeying};
use smallvec::SmallVec;
use std::net::SocketAddr;

/// WebRTC-specific SDP attributes, which are of no use to other peers and would only enlarge their messages.
pub(super) const WEBRTC_ATTRIBUTES: &[&str] =
    &["extmap", "mid", "msid", "rtcp-fb", "rtcp-mux", "rtcp-mux-only", "rtcp-rsize", "ssrc", "ssrc-group"];

/// Whether a stream uses DTLS-SRTP.
pub(super) fn uses_dtls_srtp(stream: &Stream<'_>) -> bool {
    stream.protocol() == MediaProtocol::DtlsSrtp
}

/// The session's active audio stream, if it uses DTLS-SRTP.
pub(super) fn dtls_audio_stream(session: &SessionDescription) -> Option<Stream<'_>> {
    session.live_audio().map(|(_, audio)| audio).filter(uses_dtls_srtp)
}

/// The session's active video stream with its index, if it shares the transport of DTLS-SRTP audio (RFC 8843).
pub(super) fn bundled_video_stream(session: &SessionDescription) -> Option<(usize, Stream<'_>)> {
    let (index, video) = session.live_video()?;
    let members = ["BUNDLE", dtls_audio_stream(session).filter(is_webrtc)?.attribute("mid")?, video.attribute("mid")?];
    let has_all = |group: &str| members.iter().all(|member| group.split_whitespace().any(|word| word == *member));
    let is_bundled = session.attributes().any(|(name, value)| name == "group" && has_all(value));
    (is_bundled && uses_dtls_srtp(&video)).then_some((index, video))
}

/// The attributes of the stream `mid`, which shares the transport of `audio`. Browsers expect them to be repeated.
pub(super) fn bundled_keying(audio: &SrtpKeying, mid: &str) -> SrtpKeying {
    let shared = audio.attributes.iter().filter(|attribute| !attribute.starts_with("mid:")).cloned();
    SrtpKeying { attributes: std::iter::once(format!("mid:{mid}")).chain(shared).collect(), ..audio.clone() }
}

/// Finds the `m=` section for stream `index` of the call in `sent`, the SDP that we sent. A DTLS leg has only the
/// transport of its audio (stream `audio_index`), and its `m=` lines are not numbered like the streams of the call.
pub(super) fn find_media_section(
    sent: &SessionDescription,
    index: usize,
    audio_index: Option<usize>,
) -> Option<Stream<'_>> {
    match dtls_audio_stream(sent) {
        Some(audio) => (audio_index == Some(index)).then_some(audio),
        None => sent.media(index),
    }
}

/// Whether a peer's audio stream has WebRTC-specific attributes.
pub(super) fn is_webrtc(received: &Stream<'_>) -> bool {
    received.attribute("mid").is_some() && received.attribute_of_any("ice-ufrag").is_some()
}

/// Whether a peer will send ICE checks. Two lite agents send none and use their default candidates (RFC 8445 §6.1.1),
/// and `a=ice-mismatch` turns ICE off (RFC 8839 §5.3).
fn sends_checks(received: &Stream<'_>) -> bool {
    let has = |name| received.attribute_of_any(name).is_some();
    has("ice-ufrag") && !has("ice-lite") && !has("ice-mismatch")
}

/// The fingerprints of the certificates that the peer may present.
fn peer_fingerprints(stream: &Stream<'_>) -> Vec<Fingerprint> {
    stream.fingerprints().into_iter().filter_map(|value| value.parse().ok()).collect()
}

/// Whether a DTLS handshake with the sender of this SDP can succeed.
pub(super) fn is_possible(stream: &Stream<'_>) -> bool {
    uses_dtls_srtp(stream) && !peer_fingerprints(stream).is_empty()
}

/// Our certificate fingerprint and ICE credentials on a leg.
struct LocalDtlsParams {
    fingerprint: String,
    ice: Option<IceCredentials>,
}

impl LocalDtlsParams {
    /// Reads our certificate fingerprint and ICE credentials from the SDP that we sent.
    fn from_sent_sdp(sent: &Stream<'_>) -> Option<Self> {
        let value = |name| sent.attribute(name).map(str::to_owned);
        let ice = value("ice-ufrag").zip(value("ice-pwd")).map(|(ufrag, password)| IceCredentials { ufrag, password });
        Some(Self { fingerprint: value("fingerprint")?, ice })
    }

    /// Creates our certificate fingerprint and new ICE credentials, for a new party or an ICE restart.
    fn new(key_generator: &mut MediaKeyGenerator) -> Option<Self> {
        let fingerprint = key_generator.fingerprint()?.to_owned();
        let mut random = [0; 24];
        key_generator.fill_with_random_bytes(&mut random);
        Some(Self { fingerprint, ice: Some(IceCredentials::from_random(random)) })
    }

    /// Builds the DTLS and ICE attributes for a stream at this address, starting with its `mid` and `rtcp-mux`.
    fn build_keying(self, proto: &str, setup: &str, [mid, mux]: [Option<String>; 2], at: SocketAddr) -> SrtpKeying {
        let mut attributes: SmallVec<[String; 4]> = mid.into_iter().chain(mux).collect();
        attributes.push(format!("fingerprint:{}", self.fingerprint));
        attributes.push(format!("setup:{setup}"));
        if let Some(IceCredentials { ufrag, password }) = self.ice {
            attributes.push(format!("ice-ufrag:{ufrag}"));
            attributes.push(format!("ice-pwd:{password}"));
            // A single host candidate, which every peer can reach (RFC 8445 §5.1.1.1, §5.1.2.1).
            attributes.push(format!("candidate:1 1 udp 2130706431 {} {} typ host", at.ip(), at.port()));
            attributes.push("end-of-candidates".to_owned());
        }
        SrtpKeying { proto: proto.to_owned(), attributes, strips: &[] }
    }
}

/// The DTLS and ICE attributes for offering a stream. `sent` is the SDP last sent to the party; `has_keys` is set if a
/// handshake has completed. `None` if this node has no certificate.
pub(super) fn offer_keying(
    key_generator: &mut MediaKeyGenerator,
    sent: Option<&Stream<'_>>,
    has_keys: bool,
    proto: &str,
    at: SocketAddr,
) -> Option<SrtpKeying> {
    let mut own = sent.and_then(LocalDtlsParams::from_sent_sdp).or_else(|| LocalDtlsParams::new(key_generator))?;
    if sent.is_some_and(|sent| sent.rtp_address() != Some(at)) {
        // A new address requires an ICE restart (RFC 5245 §9.1.1.1).
        own.ice = own.ice.and(LocalDtlsParams::new(key_generator)?.ice);
    }
    if !has_keys {
        // Keys stay valid while the fingerprint is unchanged (RFC 8842 §6), even if it is another node's. A new
        // handshake needs this node's certificate.
        key_generator.fingerprint()?.clone_into(&mut own.fingerprint);
    }
    let mid = format!("mid:{}", sent.and_then(|sent| sent.attribute("mid")).unwrap_or("0"));
    Some(own.build_keying(proto, "actpass", [Some(mid), Some("rtcp-mux".to_owned())], at))
}

/// The DTLS and ICE attributes for answering an offer. `sent` and `received` are the SDP last sent to and received from
/// the party; `has_keys` is set if a handshake has completed.
pub(super) fn answer_keying(
    key_generator: &mut MediaKeyGenerator,
    [sent, received]: [Option<&Stream<'_>>; 2],
    has_keys: bool,
    offer: &Stream<'_>,
    at: SocketAddr,
) -> Option<SrtpKeying> {
    let does_ice = offer.attribute_of_any("ice-ufrag").is_some();
    // A new certificate requires a new handshake, with this node. New credentials restart ICE (RFC 8445 §9).
    let is_certified = received.is_some_and(|received| received.fingerprints() == offer.fingerprints());
    let is_reached =
        received.is_some_and(|received| received.attribute_of_any("ice-ufrag") == offer.attribute_of_any("ice-ufrag"));
    let before = sent.filter(|sent| uses_dtls_srtp(sent) && is_certified).and_then(LocalDtlsParams::from_sent_sdp);
    let mut own = match before {
        Some(own) if is_reached => own,
        Some(LocalDtlsParams { fingerprint, .. }) => {
            LocalDtlsParams { fingerprint, ..LocalDtlsParams::new(key_generator)? }
        }
        None => LocalDtlsParams::new(key_generator)?,
    };
    if !has_keys {
        // See [`offer_keying`].
        key_generator.fingerprint()?.clone_into(&mut own.fingerprint);
    }
    if !does_ice {
        own.ice = None;
    }
    // An existing DTLS association keeps its roles (RFC 8842 §5.3). The peer initiates a new one, because it is the
    // first to know that its packets get through (RFC 5763 §5).
    let ids = received.and_then(|received| received.attribute("tls-id")).zip(offer.attribute("tls-id"));
    let is_kept = is_certified && ids.is_none_or(|(before, now)| before == now);
    let was_active = sent
        .zip(received)
        .and_then(|(sent, received)| negotiated_parameters(sent, received))
        .is_some_and(|terms| terms.active);
    let setup = match offer.setup() {
        Some("passive") => "active",
        Some("actpass") if is_kept && was_active => "active",
        _ => "passive",
    };
    let mid = offer.attribute("mid").map(|mid| format!("mid:{mid}"));
    let mux = offer.rtcp_mux().then(|| "rtcp-mux".to_owned());
    Some(own.build_keying(offer.proto(), setup, [mid, mux], at))
}

/// The DTLS and ICE parameters negotiated by a leg's local and remote SDP.
pub(super) fn negotiated_parameters(sent: &Stream<'_>, received: &Stream<'_>) -> Option<SdpParameters> {
    if !uses_dtls_srtp(sent) || !is_possible(received) || sent.is_rejected() || received.is_rejected() {
        return None;
    }
    let active = match (sent.setup(), received.setup()) {
        (Some("active"), _) => true,
        (Some("passive"), _) => false,
        (_, theirs) => theirs == Some("passive"),
    };
    let mut ice = LocalDtlsParams::from_sent_sdp(sent)?.ice;
    if !sends_checks(received) {
        ice = None;
    }
    Some(SdpParameters { active, theirs: peer_fingerprints(received), ice })
}

/// The session-level attribute `ice-lite`, if the streams use ICE.
pub(super) fn of_session(streams: &[Option<SrtpKeying>]) -> SmallVec<[String; 2]> {
    let mut attributes = streams.iter().flatten().flat_map(|keying| &keying.attributes);
    attributes.any(|attribute| attribute.starts_with("ice-ufrag:")).then(|| "ice-lite".to_owned()).into_iter().collect()
}

/// Whether an offer has a BUNDLE group.
pub(super) fn has_bundle_group(offer: &SessionDescription) -> bool {
    offer.attributes().any(|(name, value)| name == "group" && value.trim_start().starts_with("BUNDLE"))
}
