//! Configures the relay from an offer before it is answered. The offerer must accept media from then on (RFC 3264
//! §5.1), and the answerer's first packets may overtake the answer.

use crate::effect::{Effect, MediaSide, RelayStreamUpdate};
use crate::media::{Media, handshake, relay_config};
use sip::sdp::{SessionDescription, hold};

impl Media {
    /// Prepares the relay for an offer from `from`. A mid-call offer needs no update unless it ends the sender's own
    /// hold.
    pub(super) fn expect(&mut self, from: MediaSide, offer: &SessionDescription) {
        let to_new = self.legs[from.other().index()].remote.is_none();
        if to_new || (!hold(offer) && self.received(from).is_some_and(|former| hold(&former))) {
            self.early = self.offering(from, offer, to_new);
        }
    }

    /// Lets the remaining party receive early media from a new party that is being called to replace the one that left
    /// on `side`.
    pub(crate) fn make_way(&mut self, side: MediaSide) {
        let stays = side.other();
        self.early = self.received(stays).map(|received| self.offering(stays, &received, true)).unwrap_or_default();
    }

    /// Blocks the media of the party that is being called until its answer is applied.
    pub(crate) fn block_early_media(&mut self) {
        self.early.iter_mut().for_each(|update| update.receives = false);
    }

    /// Leaves the relay as it is for the offer just made, because several parties are called and none may be heard.
    pub(crate) fn omit_early_media(&mut self) {
        self.early = Vec::new();
    }

    /// The relay updates for an offer; none if the media bypasses the relay. Early media that may be encrypted is
    /// blocked, because its keys come with the answer, but the previous party still stops receiving media.
    fn offering(&self, from: MediaSide, offer: &SessionDescription, to_new: bool) -> Vec<RelayStreamUpdate> {
        let passes = !to_new || self.is_plain(from.other(), offer);
        let [sent, received] = self.in_force(from);
        let live = offer.medias().enumerate().take(self.ports.len()).filter(|(_, media)| !media.is_rejected());
        let audio = sent.as_ref().and_then(|_| offer.live_audio()).map(|(index, _)| index);
        let mut media_updates = Vec::with_capacity(offer.media_count().min(self.ports.len()));
        media_updates.extend(live.map(|(stream, media)| {
            let sent = sent.as_ref().and_then(|sent| handshake::section(sent, stream, audio));
            let received = received.as_ref().and_then(|received| received.media(stream));
            let protection = self.protect(from, sent, received.or(Some(media)), media.protocol());
            let update = relay_config::offering(from, stream, &media, to_new, protection);
            RelayStreamUpdate { receives: update.receives && passes, resumes: self.resumes, ..self.addressed(update) }
        }));
        media_updates
    }

    /// Returns the next pending relay update. These follow all other effects of the current input.
    pub(crate) fn poll_early(&mut self) -> Option<Effect> {
        let update = self.early.pop();
        if self.early.is_empty() {
            // A long-lived call must not retain the buffer.
            self.early = Vec::new();
        }
        update.map(|update| Effect::UpdateMedia(Box::new(update)))
    }
}
