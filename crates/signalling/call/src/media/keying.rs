//! Decides which legs use SRTP, and with which keys (RFC 4568, RFC 8643). A party's keys are not forwarded; the other
//! party gets ours. Keys pass end to end only if neither party is configured for encryption.
//!
//! Negotiated keys are not stored separately. Ours are in the last SDP sent to a party, and the party's are in the last
//! SDP received from it. Both therefore reflect the last successful negotiation, even after rejected offers, and both
//! are in every checkpoint.

mod dtls_srtp;

use crate::effect::{MediaEncryption, MediaSide};
use crate::media::key_generator::MediaKeyGenerator;
use crate::media::key_lines::{CryptoLine, build_keying, negotiated_keys, usable_crypto_lines};
use crate::media::{Media, copy_body, handshake};
use bytes::Bytes;
use dtls::{Fingerprint, SdpParameters};
use schema::Srtp;
use serde::{Deserialize, Serialize};
use sip::sdp::{MediaDescription as Stream, MediaProtocol, SdpError, SessionDescription, SrtpKeying, without_keys};
use smallvec::SmallVec;
use srtp::{IndexSnapshot, Keys, Suite};
use std::net::SocketAddr;
use std::sync::Arc;

/// The SRTP crypto suites offered to a new party, in order. Most peers pick the first that they support, so the
/// universally supported one comes first. The last is only for old phones.
const OFFERED_SUITES: [Suite; 4] =
    [Suite::AesCm128HmacSha1_80, Suite::AeadAes256Gcm, Suite::AeadAes128Gcm, Suite::AesCm128HmacSha1_32];

/// The limit on re-INVITEs per call that offer this node's certificate fingerprint to a party that wants new DTLS keys.
/// A limit is needed because a party may reject or ignore the offer and then ask again.
const MAX_DTLS_REKEY_REINVITES: u8 = 6;

/// A call's encryption state, if SRTP may terminate on this node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct MediaSecurity {
    /// The configured SRTP policy of each party.
    srtp_policies: [Srtp; 2],
    key_generator: MediaKeyGenerator,
    /// For each side, whether the next offer to it needs a new SRTP key, because the relay lacks the last one's
    /// context.
    needs_new_key: [bool; 2],
    /// The latest SRTP packet indices that the relay reported for each side of each stream, from which a takeover
    /// continues.
    srtp_indices: Vec<SrtpIndices>,
    key_exchanges: [KeyExchangeProperties; 2],
    /// The keys from completed DTLS handshakes.
    dtls_keys: Vec<DtlsKeys>,
    /// How many times this node's certificate fingerprint was offered to a party that wanted a new DTLS handshake.
    #[serde(skip)]
    reoffers: u8,
    /// For each side, whether its party may use video with WebRTC. A node that takes over reads it from the tables.
    #[serde(skip)]
    pub(super) has_video: [bool; 2],
    /// The unanswered SDP offer as its sender wrote it, before reordering. Our answer to a DTLS leg copies its `m=`
    /// line order.
    #[serde(skip)]
    pub(super) received: Option<Arc<SessionDescription>>,
}

/// The properties of a party's connection that determine its key exchange.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub(crate) struct KeyExchangeProperties {
    /// The party is a WebRTC client and uses DTLS-SRTP.
    pub(crate) uses_dtls_srtp: bool,
    /// SDES keys must not be exchanged with the party, because an eavesdropper could read them: its signalling is
    /// unencrypted, and the `clear_keys` setting is off.
    pub(crate) is_read: bool,
    /// The party is connected over WebSocket, so it is presumably a browser. Only used until it has sent SDP.
    #[serde(skip)]
    pub(crate) is_web: bool,
    /// The party rejected `UDP/TLS/RTP/SAVPF` and is offered `UDP/TLS/RTP/SAVP`. Only used until it has sent SDP.
    #[serde(skip)]
    pub(crate) refuses_feedback: bool,
}

/// The keys produced by a DTLS handshake.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct DtlsKeys {
    side: MediaSide,
    stream: usize,
    /// The party's certificate fingerprints at the time of the handshake. A change requires a new handshake.
    peer_fingerprints: Vec<Fingerprint>,
    keys: [Keys; 2],
}

/// The SRTP packet indices that one side of one stream has reached, for sending and receiving.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct SrtpIndices {
    side: MediaSide,
    stream: usize,
    progress: Arc<[IndexSnapshot; 2]>,
}

type StreamKeyings = SmallVec<[Option<SrtpKeying>; 2]>;

/// The SRTP attributes to write into the streams of an outgoing SDP body.
#[derive(Default)]
pub(super) struct SdpKeying {
    pub(super) streams: StreamKeyings,
    /// Session-level attributes.
    pub(super) session: SmallVec<[String; 2]>,
    /// Bit mask of the streams to reject.
    rejected_stream_mask: u16,
    /// Whether to strip the parties' own SDES keys from forwarded SDP, because unencrypted signalling would expose
    /// them.
    strips_sdes_keys: bool,
    /// The DTLS parameters for the SDP; `None` unless the leg uses DTLS-SRTP.
    pub(super) dtls: Option<DtlsPeer>,
}

/// The data needed to write SDP for a DTLS-SRTP peer: an owned version of [`sip::sdp::DtlsLeg`].
pub(super) struct DtlsPeer {
    pub(super) layout: Option<SessionDescription>,
    pub(super) received: Option<SessionDescription>,
    pub(super) is_webrtc: bool,
    pub(super) bundles: bool,
}

impl SdpKeying {
    /// Returns an SDP body for forwarding as it is, except that its SDES keys are removed if `hides` is set.
    pub(super) fn prepare_sdp_for_forwarding(&self, body: &Bytes) -> Bytes {
        if self.strips_sdes_keys { without_keys(body).into() } else { body.clone() }
    }

    pub(super) const fn rejects_stream(&self, stream: usize) -> bool {
        stream < 16 && self.rejected_stream_mask >> stream & 1 == 1
    }

    /// Whether this node terminates a stream's SRTP, rather than passing it end to end.
    pub(super) fn terminates_srtp(&self, stream: usize) -> bool {
        self.streams.get(stream).is_some_and(Option::is_some)
    }
}

/// The protocol and encryption of one side of one stream.
pub(super) struct StreamProtection {
    pub(super) protocol: MediaProtocol,
    pub(super) protection: MediaEncryption,
    pub(super) handshake: Option<Arc<SdpParameters>>,
}

impl StreamProtection {
    const fn new(protocol: MediaProtocol, protection: MediaEncryption) -> Self {
        Self { protocol, protection, handshake: None }
    }
}

/// Whether an offer has usable SDES keys or DTLS parameters.
pub(crate) fn has_usable_keys(offer: &SessionDescription) -> bool {
    let has_keys = |stream: &Stream<'_>| usable_crypto_lines(stream).next().is_some() || handshake::is_possible(stream);
    offer.medias().any(|stream| !stream.is_rejected() && has_keys(&stream))
}

/// Whether an offer uses DTLS-SRTP.
pub(crate) fn uses_dtls_srtp(offer: &SessionDescription) -> bool {
    offer.medias().any(|stream| handshake::uses_dtls_srtp(&stream))
}

/// Whether an answer has a certificate fingerprint, as for DTLS-SRTP.
pub(crate) fn has_fingerprint(answer: &SessionDescription) -> bool {
    answer.medias().any(|stream| !stream.is_rejected() && !stream.fingerprints().is_empty())
}

impl MediaSecurity {
    /// Keeps the DTLS keys and SRTP state of the remaining party when its peer is replaced.
    pub(super) fn inherit_from_remaining_party(&mut self, former: &Self, stays: MediaSide) {
        self.key_exchanges[stays.index()] = former.key_exchanges[stays.index()];
        self.dtls_keys = former.dtls_keys.iter().filter(|shaken| shaken.side == stays).cloned().collect();
        self.srtp_indices = former.srtp_indices.iter().filter(|reached| reached.side == stays).cloned().collect();
    }

    const fn srtp_policy(&self, side: MediaSide) -> Srtp {
        match self.srtp_policies[side.index()] {
            Srtp::Optional if self.key_exchanges[side.index()].is_read => Srtp::Off,
            srtp_policy @ (Srtp::Off | Srtp::Optional | Srtp::Required) => srtp_policy,
        }
    }

    /// Whether a party is offered neither SDES nor DTLS-SRTP.
    fn offers_plain_rtp(&self, to: MediaSide) -> bool {
        self.srtp_policy(to) == Srtp::Off && !self.key_exchanges[to.index()].uses_dtls_srtp
    }

    /// Returns a bit mask of the streams to reject in a party's offer: encrypted ones without a usable key, unencrypted
    /// ones if encryption is required, duplicates, and all but one audio and one video in a WebRTC call. Fails if no
    /// stream would remain.
    fn find_streams_to_reject(&self, from: MediaSide, offer: &SessionDescription) -> Result<u16, SdpError> {
        let srtp_policy = self.srtp_policy(from);
        let is_read = self.key_exchanges[from.index()].is_read;
        let has_keys = |stream: &Stream<'_>| !is_read && usable_crypto_lines(stream).next().is_some();
        let fits = |stream: &Stream<'_>| match stream.protocol() {
            MediaProtocol::Srtp => has_keys(stream),
            MediaProtocol::Rtp => srtp_policy != Srtp::Required || has_keys(stream),
            MediaProtocol::DtlsSrtp => self.key_generator.fingerprint().is_some() && handshake::is_possible(stream),
            MediaProtocol::Datagrams | MediaProtocol::Connection => !self.srtp_policies.contains(&Srtp::Required),
        };
        // Some peers offer the same stream twice, encrypted and plain. Only one is accepted.
        let is_encrypted =
            |stream: &Stream<'_>| matches!(stream.protocol(), MediaProtocol::Srtp | MediaProtocol::DtlsSrtp);
        let is_wanted = |stream: &Stream<'_>| is_encrypted(stream) == (srtp_policy != Srtp::Off);
        let has_better = |stream: &Stream<'_>| {
            let is_better = |other: &Stream<'_>| {
                other.kind() == stream.kind()
                    && other.is_rtp()
                    && !other.is_rejected()
                    && is_wanted(other)
                    && fits(other)
            };
            stream.is_rtp() && !is_wanted(stream) && offer.medias().any(|other| is_better(&other))
        };
        let live = || offer.medias().enumerate().filter(|(_, stream)| !stream.is_rejected());
        // A WebRTC client sends all media to one port, where only its payload type identifies a stream.
        let shares = self.key_exchanges.iter().any(|key_exchange| key_exchange.uses_dtls_srtp) || uses_dtls_srtp(offer);
        let is_relayed = |stream: &Stream<'_>| stream.is_audio() && stream.protocol() != MediaProtocol::Connection;
        let audio = live()
            .find(|(_, stream)| is_relayed(stream) && fits(stream) && !has_better(stream))
            .map(|(index, _)| index);
        let video = live()
            .find(|(_, stream)| stream.is_video() && stream.is_rtp() && fits(stream) && !has_better(stream))
            .map(|(index, _)| index)
            .filter(|index| audio.is_some() && self.allows_video(from, offer, *index));
        let is_beside = |index: usize| shares && ![audio, video].contains(&Some(index));
        let unfit = live().filter(|(index, stream)| is_beside(*index) || !fits(stream) || has_better(stream));
        let refused = unfit.fold(0_u16, |refused, (index, _)| refused | 1 << index);
        let is_empty = live().next().is_some() && live().all(|(index, _)| refused >> index & 1 == 1);
        match is_empty {
            true if live().any(|(_, stream)| fits(&stream)) => Err(SdpError::NoCommonCodec),
            true => Err(SdpError::NoKeys),
            false => Ok(refused),
        }
    }

    /// The SRTP attributes of an offer to a party. `sent` and `received` are the SDP last sent to and received from it.
    fn build_offer_keying(
        &mut self,
        to: MediaSide,
        [sent, received]: [Option<&SessionDescription>; 2],
        offer: &SessionDescription,
        ports: &[[SocketAddr; 2]],
    ) -> Result<SdpKeying, SdpError> {
        self.key_exchanges[to.other().index()].uses_dtls_srtp |= uses_dtls_srtp(offer);
        let rejected_stream_mask = self.find_streams_to_reject(to.other(), offer)?;
        if let Some(keyed) = self.dtls_offer_keying(to, [sent, received], (offer, rejected_stream_mask), ports) {
            return Ok(keyed);
        }
        let stream = |(index, stream): (usize, Stream<'_>)| {
            let before = [sent, received].map(|session| session.and_then(|session| session.media(index)));
            stream.is_rtp().then(|| self.sdes_offer_keying(to, before, &stream))
        };
        Ok(SdpKeying {
            streams: offer.medias().enumerate().map(stream).collect(),
            rejected_stream_mask,
            ..SdpKeying::default()
        })
    }

    /// The SRTP attributes for offering a stream to a party that does not use DTLS-SRTP.
    fn sdes_offer_keying(
        &mut self,
        to: MediaSide,
        [sent, received]: [Option<Stream<'_>>; 2],
        stream: &Stream<'_>,
    ) -> SrtpKeying {
        let in_force = sent.zip(received).and_then(|(sent, received)| Some((sent, negotiated_keys(&sent, &received)?)));
        if let Some((sent, [ours, _])) = in_force {
            // Offer only the key in use: some peers treat additional keys as a new session.
            let keys =
                if self.needs_new_key[to.index()] { self.key_generator.generate_srtp_keys(ours.suite()) } else { ours };
            return build_keying(sent.proto(), [CryptoLine::new(1, keys)], stream);
        }
        let feedback = if matches!(stream.proto(), "RTP/AVPF" | "RTP/SAVPF") { "F" } else { "" };
        let proto = match self.srtp_policy(to) {
            Srtp::Off => return build_keying(&format!("RTP/AVP{feedback}"), [], stream),
            Srtp::Optional => format!("RTP/AVP{feedback}"),
            Srtp::Required => format!("RTP/SAVP{feedback}"),
        };
        // A regenerated offer keeps its keys, because the first one may still be answered.
        let known: Vec<CryptoLine> = sent.iter().flat_map(usable_crypto_lines).collect();
        let key = |suite: Suite| known.iter().find(|line| line.keys.suite() == suite).map(|line| line.keys.clone());
        let key_generator = &mut self.key_generator;
        let offered = OFFERED_SUITES.into_iter().zip(1..);
        let line =
            |(suite, tag)| CryptoLine::new(tag, key(suite).unwrap_or_else(|| key_generator.generate_srtp_keys(suite)));
        build_keying(&proto, offered.map(line), stream)
    }

    /// The SRTP attributes of the answer to a party's offered stream. `answered` is the other party's answer; `sent`
    /// and `received` are the SDP last sent to and received from the offerer.
    fn stream_answer_keying(
        &mut self,
        from: MediaSide,
        [sent, received]: [Option<Stream<'_>>; 2],
        offer: &Stream<'_>,
        answered: &Stream<'_>,
    ) -> SrtpKeying {
        // Keys on plain RTP offer opportunistic SRTP (RFC 8643 §3.1).
        let takes_keys = offer.protocol() == MediaProtocol::Srtp || self.srtp_policy(from) != Srtp::Off;
        let before = sent.zip(received).and_then(|(sent, received)| negotiated_keys(&sent, &received));
        let suite = before.as_ref().map(|[ours, _]| ours.suite());
        let mut offered: Vec<CryptoLine> = if takes_keys { usable_crypto_lines(offer).collect() } else { Vec::new() };
        let in_use = offered.iter().position(|line| Some(line.keys.suite()) == suite);
        // Teams lists the suite with the short authentication tag first, but expects the long one.
        let is_long = |line: &CryptoLine| line.keys.suite() != Suite::AesCm128HmacSha1_32;
        let at = in_use.or_else(|| offered.iter().position(is_long)).unwrap_or(0);
        if at >= offered.len() {
            return build_keying(offer.proto(), [], answered);
        }
        let taken = offered.swap_remove(at);
        // A peer with a new key restarts its SRTP state, and can decrypt our packets only if we restart too.
        let keys = match before {
            Some([ours, theirs]) if theirs == taken.keys => ours,
            Some(_) | None => self.key_generator.generate_srtp_keys(taken.keys.suite()),
        };
        build_keying(offer.proto(), [CryptoLine::new(taken.tag, keys)], answered)
    }

    /// Checks that a party's answer to our offer `sent` has the keys that it needs.
    fn check_answer_keys(
        &self,
        from: MediaSide,
        sent: &SessionDescription,
        answer: &SessionDescription,
    ) -> Result<(), SdpError> {
        let lacks_keys = |(sent, received): (Stream<'_>, Stream<'_>)| {
            let is_encrypted = |stream: &Stream<'_>| stream.protocol() == MediaProtocol::Srtp;
            let needs = is_encrypted(&sent)
                || received.protocol() != MediaProtocol::Rtp
                || self.srtp_policy(from) == Srtp::Required;
            let takes = || usable_crypto_lines(&sent).next().is_some() && received.cryptos().next().is_some();
            let has_keys = || {
                negotiated_keys(&sent, &received).is_some()
                    || handshake::negotiated_parameters(&sent, &received).is_some()
            };
            received.is_rtp() && !received.is_rejected() && (needs || takes()) && !has_keys()
        };
        let audio = answer.live_audio().map(|(index, _)| index);
        let pair = |(index, received)| Some((handshake::find_media_section(sent, index, audio)?, received));
        if answer.medias().enumerate().filter_map(pair).any(lacks_keys) { Err(SdpError::NoKeys) } else { Ok(()) }
    }
}

impl Media {
    /// Sets both parties' SRTP policies and connections, and keeps any negotiated state. Without a `key_generator`,
    /// keys pass end to end.
    pub(crate) fn set_srtp_policies(
        &mut self,
        srtp_policies: [Srtp; 2],
        key_exchanges: [KeyExchangeProperties; 2],
        key_generator: Option<MediaKeyGenerator>,
    ) {
        let has_video = self.webrtc_video();
        let (needs_new_key, srtp_indices, dtls_keys) = self
            .security
            .take()
            .map(|former| (former.needs_new_key, former.srtp_indices, former.dtls_keys))
            .unwrap_or_default();
        self.security = key_generator.map(|key_generator| {
            Box::new(MediaSecurity {
                srtp_policies,
                key_generator,
                needs_new_key,
                srtp_indices,
                key_exchanges,
                dtls_keys,
                reoffers: 0,
                has_video,
                received: None,
            })
        });
    }

    /// Whether the parties of legs A and B may use video with WebRTC.
    pub(super) fn webrtc_video(&self) -> [bool; 2] {
        self.security.as_ref().map_or([false; 2], |security| security.has_video)
    }

    /// Sets [`Self::webrtc_video`]. It must follow [`Self::set_srtp_policies`].
    pub(crate) fn allow_webrtc_video(&mut self, has_video: [bool; 2]) {
        self.security.iter_mut().for_each(|security| security.has_video = has_video);
    }

    /// A side's SRTP policy and connection; `None` if keys pass end to end.
    pub(crate) fn security_of(&self, side: MediaSide) -> Option<(Srtp, KeyExchangeProperties)> {
        self.security
            .as_ref()
            .map(|security| (security.srtp_policies[side.index()], security.key_exchanges[side.index()]))
    }

    /// Gives the next offer to a side a new key.
    pub(crate) fn require_new_key_in_next_offer(&mut self, side: MediaSide) {
        self.security.iter_mut().for_each(|security| security.needs_new_key[side.index()] = true);
    }

    /// Whether a side is offered neither SDES nor DTLS-SRTP.
    pub(crate) fn offers_plain_rtp(&self, to: MediaSide) -> bool {
        self.security.as_ref().is_none_or(|security| security.offers_plain_rtp(to))
    }

    /// Whether SRTP may terminate on this node.
    pub(crate) fn may_terminate_srtp(&self) -> bool {
        self.security.is_some() && !self.bypasses_relay()
    }

    /// Replaces the key generator after a takeover.
    pub(crate) fn set_key_generator(&mut self, key_generator: MediaKeyGenerator) {
        if let Some(security) = &mut self.security {
            security.key_generator = key_generator;
        }
    }

    /// Makes `offer` the last SDP sent to `side`, so that an answer is matched against it. Needed when several offers
    /// to that side are outstanding, as with forking.
    pub(crate) fn set_last_sent_offer(&mut self, side: MediaSide, offer: &Bytes) {
        if self.legs[side.index()].local.last() != Some(offer) {
            self.legs[side.index()].local.recall(copy_body(offer));
        }
    }

    /// Sets a side's SRTP policy, and the properties of its connection that determine its key exchange.
    pub(crate) fn set_srtp_policy_of_side(
        &mut self,
        side: MediaSide,
        policy: Srtp,
        key_exchange: KeyExchangeProperties,
    ) {
        if let Some(security) = &mut self.security {
            security.srtp_policies[side.index()] = policy;
            security.key_exchanges[side.index()] = key_exchange;
        }
    }

    /// Sets this node's certificate fingerprint after a restore.
    pub(crate) fn set_certificate_fingerprint(&mut self, fingerprint: Option<Arc<str>>) {
        if let Some(security) = &mut self.security {
            security.key_generator = security.key_generator.clone().with_fingerprint(fingerprint);
        }
    }

    /// Stores the keys from a DTLS handshake. Returns `false`, and stores nothing, if the stream does not use DTLS-SRTP
    /// in the current session.
    pub(crate) fn note_dtls_keys(&mut self, side: MediaSide, stream: usize, keys: [Keys; 2]) -> bool {
        let [sent, received] = self.sdp_with_active_keys(side);
        let sent = sent.as_ref().and_then(handshake::dtls_audio_stream);
        let received = received.as_ref().and_then(|received| received.media(stream));
        let terms = sent.zip(received).and_then(|(sent, received)| handshake::negotiated_parameters(&sent, &received));
        let (Some(security), Some(terms)) = (&mut self.security, terms) else { return false };
        security.dtls_keys.retain(|shaken| shaken.side != side);
        security.dtls_keys.push(DtlsKeys { side, stream, peer_fingerprints: terms.theirs, keys });
        true
    }

    /// Discards the DTLS keys that the party on `side` negotiated with another node and has now dropped. Returns
    /// whether to offer the party this node's fingerprint, which is done a limited number of times. A party that
    /// rejects or ignores that offer will start another handshake.
    pub(crate) fn forget_dtls_keys(&mut self, side: MediaSide) -> bool {
        let Some(security) = &mut self.security else { return false };
        security.dtls_keys.retain(|shaken| shaken.side != side);
        let is_reoffered = security.reoffers < MAX_DTLS_REKEY_REINVITES;
        security.reoffers += u8::from(is_reoffered);
        is_reoffered
    }

    /// Stores the SRTP state that the relay reports for one side of a stream. Returns `false`, and stores nothing, if
    /// the call does not terminate SRTP.
    pub(crate) fn note_srtp_indices(&mut self, side: MediaSide, stream: usize, progress: [IndexSnapshot; 2]) -> bool {
        let Some(security) = &mut self.security else { return false };
        security.srtp_indices.retain(|reached| (reached.side, reached.stream) != (side, stream));
        security.srtp_indices.push(SrtpIndices { side, stream, progress: progress.into() });
        true
    }

    /// The last reported SRTP state of a side in `stream`, or in any stream if that is `None`.
    pub(super) fn reported_srtp_indices(
        &self,
        side: MediaSide,
        stream: Option<usize>,
    ) -> Option<Arc<[IndexSnapshot; 2]>> {
        let is_its =
            |reached: &&SrtpIndices| reached.side == side && stream.is_none_or(|stream| reached.stream == stream);
        self.security.as_ref()?.srtp_indices.iter().rfind(is_its).map(|reached| reached.progress.clone())
    }

    /// The last SDP sent to a side.
    pub(super) fn last_sent_description(&self, side: MediaSide) -> Option<SessionDescription> {
        SessionDescription::from_bytes(self.legs[side.index()].local.last()?.clone()).ok()
    }

    /// The SDP last sent to `side` and the SDP last received from it, which hold the SRTP keys in use. Both are `None`
    /// unless SRTP may terminate on this node.
    pub(super) fn sdp_with_active_keys(&self, side: MediaSide) -> [Option<SessionDescription>; 2] {
        if self.may_terminate_srtp() {
            [self.last_sent_description(side), self.last_received_description(side)]
        } else {
            [None, None]
        }
    }

    /// The SRTP attributes of an offer to a party.
    pub(super) fn build_offer_keying(
        &mut self,
        to: MediaSide,
        offer: &SessionDescription,
    ) -> Result<SdpKeying, SdpError> {
        let [sent, received] = self.sdp_with_active_keys(to);
        let is_ours = self.may_terminate_srtp();
        if let Some(security) = self.security.as_mut()
            && is_ours
        {
            return security.build_offer_keying(to, [sent.as_ref(), received.as_ref()], offer, &self.ports);
        }
        // Keys that would be stripped must not be mandatory.
        let is_required = self.security.as_ref().is_some_and(|it| it.srtp_policies.contains(&Srtp::Required));
        let needs =
            |it: Stream<'_>| it.cryptos().next().is_some() && (is_required || it.protocol() != MediaProtocol::Rtp);
        Some(self.end_to_end_keying())
            .filter(|passing| !(passing.strips_sdes_keys && offer.medias().any(needs)))
            .ok_or(SdpError::NoKeys)
    }

    /// The SRTP attributes for SDP whose keys pass end to end. Strips keys that unencrypted signalling would expose.
    pub(super) fn end_to_end_keying(&self) -> SdpKeying {
        let is_read = self
            .security
            .as_ref()
            .is_some_and(|security| security.key_exchanges.iter().any(|key_exchange| key_exchange.is_read));
        SdpKeying { strips_sdes_keys: is_read && self.bypasses_relay(), ..SdpKeying::default() }
    }

    /// The SRTP attributes of our answer to `from`'s offer, derived from the other side's `answer`.
    pub(super) fn build_answer_keying(
        &mut self,
        from: MediaSide,
        offer: &SessionDescription,
        answer: &SessionDescription,
    ) -> SdpKeying {
        let [sent, received] = self.sdp_with_active_keys(from);
        let is_ours = self.may_terminate_srtp();
        if !is_ours {
            return self.end_to_end_keying();
        }
        let Some(security) = self.security.as_mut() else { return self.end_to_end_keying() };
        if let Some(keyed) =
            security.dtls_answer_keying(from, [sent.as_ref(), received.as_ref()], [offer, answer], &self.ports)
        {
            return keyed;
        }
        let stream = |(index, (offered, answered)): (usize, (Stream<'_>, Stream<'_>))| {
            let before = [&sent, &received].map(|session| session.as_ref().and_then(|session| session.media(index)));
            offered.is_rtp().then(|| security.stream_answer_keying(from, before, &offered, &answered))
        };
        SdpKeying {
            streams: offer.medias().zip(answer.medias()).enumerate().map(stream).collect(),
            ..SdpKeying::default()
        }
    }

    /// Checks that an answer from `from` has the keys that it needs.
    pub(super) fn check_answer_keys(&mut self, from: MediaSide, answer: &SessionDescription) -> Result<(), SdpError> {
        let [sent, _] = self.sdp_with_active_keys(from);
        if let (Some(security), Some(sent)) = (&mut self.security, sent) {
            security.check_answer_keys(from, &sent, answer)?;
            security.needs_new_key[from.index()] = false;
        }
        Ok(())
    }

    /// The protocol and encryption of a stream on one side, from the SDP sent to it (`sent`) and received from it
    /// (`received`).
    pub(super) fn stream_protection(
        &self,
        side: MediaSide,
        sent: Option<Stream<'_>>,
        received: Option<Stream<'_>>,
        protocol: MediaProtocol,
    ) -> StreamProtection {
        let Some(security) = &self.security else {
            let protection =
                if protocol == MediaProtocol::Srtp { MediaEncryption::Passed } else { MediaEncryption::Clear };
            return StreamProtection::new(protocol, protection);
        };
        let Some(received) = received.filter(Stream::is_rtp) else {
            return StreamProtection::new(protocol, MediaEncryption::Clear);
        };
        if let Some(terms) = sent.and_then(|sent| handshake::negotiated_parameters(&sent, &received)) {
            let is_its = |shaken: &&DtlsKeys| shaken.side == side && shaken.peer_fingerprints == terms.theirs;
            let keys = security.dtls_keys.iter().find(is_its).map(|shaken| shaken.keys.clone());
            let protection =
                keys.map_or(MediaEncryption::Awaited, |[ours, theirs]| MediaEncryption::Keys { ours, theirs });
            return StreamProtection {
                handshake: Some(Arc::new(terms)),
                ..StreamProtection::new(MediaProtocol::Rtp, protection)
            };
        }
        let protection = match sent.and_then(|sent| negotiated_keys(&sent, &received)) {
            Some([ours, theirs]) => MediaEncryption::Keys { ours, theirs },
            None if security.srtp_policy(side) == Srtp::Required || received.protocol() != MediaProtocol::Rtp => {
                MediaEncryption::Awaited
            }
            None => MediaEncryption::Clear,
        };
        StreamProtection::new(MediaProtocol::Rtp, protection)
    }

    /// Whether the media of `offer` is certain to be unencrypted, so that it may be relayed before side `to` answers.
    pub(super) fn is_certain_to_be_unencrypted(&self, to: MediaSide, offer: &SessionDescription) -> bool {
        let has_keys = || uses_dtls_srtp(offer) || offer.medias().any(|stream| stream.cryptos().next().is_some());
        self.security.as_ref().is_none_or(|security| security.offers_plain_rtp(to) && !has_keys())
    }
}
