//! Maps the `m=` lines of a DTLS leg to the streams of the call.
//!
//! A DTLS leg is offered only the audio and then any video, whatever other streams the call has. Incoming SDP from
//! it is reordered to match the call's streams, so that all other code can pair streams by index.

use crate::effect::MediaSide;
use crate::media::{Media, copy_body, handshake};
use bytes::Bytes;
use sip::sdp::{SdpError, SessionDescription, agreeing, rearranged};

impl Media {
    /// Parses `from`'s answer to this offer and checks it with [`agreeing`]. The result is long-lived, so the body is
    /// copied out of its datagram.
    pub(super) fn read_answer(
        &self,
        from: MediaSide,
        offer: &SessionDescription,
        body: &Bytes,
    ) -> Result<SessionDescription, SdpError> {
        let answer = SessionDescription::from_bytes(copy_body(body))?;
        let moved = self.offered_dtls_audio_stream_index(from).and_then(|audio| {
            let video = handshake::bundled_video_stream(&answer)
                .and_then(|_| self.security.as_ref()?.offered_video(from.other(), offer));
            let is_in_place = answer.live_audio()?.0 == audio && answer.live_video().map(|(now, _)| now) == video;
            (!is_in_place).then(|| rearranged(&answer, audio, video, offer))?
        });
        agreeing(self.with_hold_music_direction(from.other(), offer).as_ref().unwrap_or(offer), moved.unwrap_or(answer))
    }

    /// Reorders a new offer from a DTLS leg to match the call's streams; `None` if it needs no change.
    pub(super) fn reorder_dtls_offer_streams(
        &self,
        from: MediaSide,
        offer: &SessionDescription,
    ) -> Option<SessionDescription> {
        if !self.may_terminate_srtp() || handshake::dtls_audio_stream(offer).is_none() {
            return None;
        }
        let received = self.last_received_description(from)?;
        let before = received.live_audio()?.0;
        let now = offer.live_audio()?.0;
        let has_video = self.webrtc_video()[from.index()];
        let video = if has_video { handshake::bundled_video_stream(offer).map(|(index, _)| index) } else { None };
        let videos = received.medias().enumerate().filter(|(_, media)| media.is_video());
        let former = videos.min_by_key(|(_, media)| media.is_rejected()).map(|(index, _)| index);
        let place = video.map(|_| former.unwrap_or(received.media_count()));
        (now != before || video != place || offer.media_count() < received.media_count())
            .then(|| rearranged(offer, before, place, &received))?
    }

    /// The stream of the call whose port is in our last SDP to a DTLS leg.
    fn offered_dtls_audio_stream_index(&self, side: MediaSide) -> Option<usize> {
        // A call of one stream has nothing to map.
        let sent = (self.may_terminate_srtp() && self.ports.len() > 1).then(|| self.last_sent_description(side))??;
        let address = handshake::dtls_audio_stream(&sent)?.rtp_address()?;
        self.ports.iter().position(|ports| ports[side.index()] == address)
    }
}
