//! Maps the `m=` lines of a DTLS leg to the streams of the call.
//!
//! A DTLS leg is offered only the audio, as its first `m=` line, whatever other streams the call has. Incoming SDP from
//! it is reordered to match the call's streams, so that all other code can pair streams by index.

use crate::effect::MediaSide;
use crate::media::{Media, compact, handshake};
use bytes::Bytes;
use sip::sdp::{Error, Session, agreeing, with_audio_at};

impl Media {
    /// Parses `from`'s answer to this offer and checks it with [`agreeing`]. The result is long-lived, so the body is
    /// copied out of its datagram.
    pub(super) fn read_answer(&self, from: MediaSide, offer: &Session, body: &Bytes) -> Result<Session, Error> {
        let answer = Session::from_bytes(compact(body))?;
        let is_elsewhere = |index: &usize| answer.live_audio().is_some_and(|(now, _)| now != *index);
        let moved =
            self.offered_stream(from).filter(is_elsewhere).and_then(|index| with_audio_at(&answer, index, offer));
        agreeing(self.with_music(from.other(), offer).as_ref().unwrap_or(offer), moved.unwrap_or(answer))
    }

    /// Reorders a new offer from a DTLS leg to match the call's streams; `None` if it needs no change.
    pub(super) fn align_offer(&self, from: MediaSide, offer: &Session) -> Option<Session> {
        if !self.is_secured() || handshake::audio(offer).is_none() {
            return None;
        }
        let received = self.received(from)?;
        let (before, now) = (received.live_audio()?.0, offer.live_audio()?.0);
        (now != before || offer.media_count() < received.media_count())
            .then(|| with_audio_at(offer, before, &received))?
    }

    /// The stream of the call whose port is in our last SDP to a DTLS leg.
    fn offered_stream(&self, side: MediaSide) -> Option<usize> {
        // A call of one stream has nothing to map.
        let sent = (self.is_secured() && self.ports.len() > 1).then(|| self.sent(side))??;
        let address = handshake::audio(&sent)?.rtp_address()?;
        self.ports.iter().position(|ports| ports[side.index()] == address)
    }
}
