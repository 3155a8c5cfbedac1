//! Offers and answers for a leg that uses DTLS-SRTP. Such a leg has one transport, which carries its audio and a
//! browser's video.

use super::{DtlsPeer, MediaSecurity, SdpKeying, StreamKeyings, uses_dtls_srtp};
use crate::effect::MediaSide;
use crate::media::handshake;
use sip::sdp::{MediaDescription as Stream, SessionDescription};
use std::net::SocketAddr;

/// The index of the first video stream of an offer that is not among the `refused` ones.
fn accepted_video(offer: &SessionDescription, refused: u16) -> Option<usize> {
    offer.medias().enumerate().position(|(index, it)| refused >> index & 1 == 0 && it.is_video() && !it.is_rejected())
}

/// The `mid` of the video in an offer, given the SDP last sent and received. Video that begins, or begins again, needs
/// a new one (RFC 8829 §5.2.2).
fn video_mid(agreed: Option<(&SessionDescription, &SessionDescription)>) -> String {
    let in_use = agreed.and_then(|(sent, received)| received.live_video().and(sent.live_video())?.1.attribute("mid"));
    let medias = agreed.iter().flat_map(|(sent, _)| sent.medias());
    let highest = medias.filter_map(|media| media.attribute("mid")?.parse::<u16>().ok()).max().unwrap_or(0);
    in_use.map_or_else(|| (u32::from(highest) + 1).to_string(), str::to_owned)
}

impl MediaSecurity {
    /// The index of the video stream in `from`'s offer that the other party is offered.
    pub(in crate::media) fn offered_video(&self, from: MediaSide, offer: &SessionDescription) -> Option<usize> {
        accepted_video(offer, self.find_streams_to_reject(from, offer).ok()?)
    }

    /// Whether video may pass as stream `index` of `from`'s offer, in a call in which a party uses DTLS-SRTP.
    pub(super) fn allows_video(&self, from: MediaSide, offer: &SessionDescription, index: usize) -> bool {
        let is_bundled = || handshake::bundled_video_stream(offer).is_some_and(|(video, _)| video == index);
        let to = from.other().index();
        (!uses_dtls_srtp(offer) || (self.has_video[from.index()] && is_bundled()))
            && (!self.key_exchanges[to].uses_dtls_srtp || self.has_video[to])
    }

    /// Whether a DTLS handshake has produced keys for a side. They stay valid if its audio moves to another stream of
    /// the call.
    fn has_dtls_keys(&self, side: MediaSide) -> bool {
        self.dtls_keys.iter().any(|shaken| shaken.side == side)
    }

    /// The SRTP attributes of an offer to a party that uses DTLS-SRTP; `None` for any other party.
    pub(super) fn dtls_offer_keying(
        &mut self,
        to: MediaSide,
        [sent, received]: [Option<&SessionDescription>; 2],
        (offer, rejected_stream_mask): (&SessionDescription, u16),
        ports: &[[SocketAddr; 2]],
    ) -> Option<SdpKeying> {
        let key_exchange = self.key_exchanges[to.index()];
        let [ours, theirs] = [sent, received].map(|session| Some(session?.live_audio()?.1));
        let agreed = ours.zip(theirs);
        if !agreed.map_or(key_exchange.uses_dtls_srtp, |(ours, _)| handshake::uses_dtls_srtp(&ours)) {
            return None;
        }
        let proto = match agreed {
            Some((ours, _)) => ours.proto(),
            None if key_exchange.refuses_feedback => "UDP/TLS/RTP/SAVP",
            None => "UDP/TLS/RTP/SAVPF",
        };
        let ours = ours.filter(handshake::uses_dtls_srtp);
        let has_keys = self.has_dtls_keys(to);
        let mut streams: StreamKeyings = offer.medias().map(|_| None).collect();
        let is_webrtc = theirs.map_or(key_exchange.is_web, |theirs| handshake::is_webrtc(&theirs));
        let is_taken = |(index, stream): &(usize, Stream<'_>)| {
            rejected_stream_mask >> index & 1 == 0 && stream.is_audio() && !stream.is_rejected()
        };
        if let Some((index, _)) = offer.medias().enumerate().take(ports.len()).find(is_taken) {
            let at = ports[index][to.index()];
            let audio = handshake::offer_keying(&mut self.key_generator, ours.as_ref(), has_keys, proto, at)?;
            if let Some(video) = accepted_video(offer, rejected_stream_mask)
                && is_webrtc
            {
                streams[video] = Some(handshake::bundled_keying(&audio, &video_mid(sent.zip(received))));
            }
            streams[index] = Some(audio);
        }
        let peer = DtlsPeer {
            // Ignore our previous offer if it was never answered, because it may have gone to another phone.
            layout: received.and(sent).cloned(),
            received: received.cloned(),
            is_webrtc,
            bundles: true,
        };
        let session = handshake::of_session(&streams);
        Some(SdpKeying { session, streams, rejected_stream_mask, strips_sdes_keys: false, dtls: Some(peer) })
    }

    /// The SRTP attributes of the answer to a DTLS-SRTP offer; `None` if another of the party's streams was accepted.
    pub(super) fn dtls_answer_keying(
        &mut self,
        from: MediaSide,
        [sent, received]: [Option<&SessionDescription>; 2],
        [offer, answer]: [&SessionDescription; 2],
        ports: &[[SocketAddr; 2]],
    ) -> Option<SdpKeying> {
        let mut streams: StreamKeyings = offer.medias().map(|_| None).collect();
        let is_accepted = |(_, (offered, answered)): &(usize, (Stream<'_>, Stream<'_>))| {
            offered.is_audio() && !offered.is_rejected() && !answered.is_rejected()
        };
        if let Some((index, (offered, _))) = offer.medias().zip(answer.medias()).enumerate().find(is_accepted) {
            if !handshake::uses_dtls_srtp(&offered) {
                return None;
            }
            let before = [sent, received].map(|session| session.and_then(handshake::dtls_audio_stream));
            let before = before.each_ref().map(Option::as_ref);
            let has_keys = self.has_dtls_keys(from);
            let at = ports.get(index)?[from.index()];
            let audio = handshake::answer_keying(&mut self.key_generator, before, has_keys, &offered, at)?;
            if let Some((video, offered)) = handshake::bundled_video_stream(offer)
                && self.has_video[from.index()]
            {
                streams[video] = offered.attribute("mid").map(|mid| handshake::bundled_keying(&audio, mid));
            }
            streams[index] = Some(audio);
        } else if !uses_dtls_srtp(offer) {
            return None;
        }
        let is_webrtc = handshake::dtls_audio_stream(offer).is_some_and(|audio| handshake::is_webrtc(&audio));
        let layout = sent.filter(|sent| handshake::dtls_audio_stream(sent).is_some()).unwrap_or(offer);
        let dtls = Some(DtlsPeer {
            layout: Some(layout.clone()),
            received: None,
            is_webrtc,
            bundles: handshake::has_bundle_group(offer),
        });
        Some(SdpKeying { session: handshake::of_session(&streams), streams, dtls, ..SdpKeying::default() })
    }
}
