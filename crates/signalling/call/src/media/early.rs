//! Configures the relay from an offer before it is answered. The offerer must accept media from then on (RFC 3264
//! §5.1), and the answerer's first packets may overtake the answer.

use crate::effect::{Effect, MediaSide, RelayStreamUpdate};
use crate::media::{Media, handshake, relay_config};
use sip::sdp::{SessionDescription, hold};

impl Media {
    /// Prepares the relay for an offer from `from`. A mid-call offer needs no update unless it ends the sender's own
    /// hold.
    pub(super) fn prepare_relay_for_offer(&mut self, from: MediaSide, offer: &SessionDescription) {
        let to_new = self.legs[from.other().index()].remote.is_none();
        if to_new || (!hold(offer) && self.last_received_description(from).is_some_and(|former| hold(&former))) {
            self.early_relay_updates = self.relay_updates_for_offer(from, offer, to_new);
        }
    }

    /// Lets the remaining party receive early media from a new party that is being called to replace the one that left
    /// on `side`.
    pub(crate) fn allow_early_media_of_new_party(&mut self, side: MediaSide) {
        let stays = side.other();
        self.early_relay_updates = self
            .last_received_description(stays)
            .map(|received| self.relay_updates_for_offer(stays, &received, true))
            .unwrap_or_default();
    }

    /// Blocks the media of the party that is being called until its answer is applied.
    pub(crate) fn block_early_media(&mut self) {
        self.early_relay_updates.iter_mut().for_each(|update| update.receives = false);
    }

    /// Leaves the relay as it is for the offer just made, because several parties are called and none may be heard.
    pub(crate) fn discard_early_relay_updates(&mut self) {
        self.early_relay_updates = Vec::new();
    }

    /// The relay updates for an offer; none if the media bypasses the relay. Early media that may be encrypted is
    /// blocked, because its keys come with the answer, but the previous party still stops receiving media.
    fn relay_updates_for_offer(
        &self,
        from: MediaSide,
        offer: &SessionDescription,
        to_new: bool,
    ) -> Vec<RelayStreamUpdate> {
        let passes = !to_new || self.is_certain_to_be_unencrypted(from.other(), offer);
        let [sent, received] = self.sdp_with_active_keys(from);
        let live = offer.medias().enumerate().take(self.ports.len()).filter(|(_, media)| !media.is_rejected());
        let audio = sent.as_ref().and_then(|_| offer.live_audio()).map(|(index, _)| index);
        let mut media_updates = Vec::with_capacity(offer.media_count().min(self.ports.len()));
        media_updates.extend(live.map(|(stream, media)| {
            let sent = sent.as_ref().and_then(|sent| handshake::find_media_section(sent, stream, audio));
            let received = received.as_ref().and_then(|received| received.media(stream));
            let protection = self.stream_protection(from, sent, received.or(Some(media)), media.protocol());
            let update = relay_config::update_for_pending_offer(from, stream, &media, to_new, protection);
            RelayStreamUpdate {
                receives: update.receives && passes,
                resumes: self.resumes_after_takeover,
                ..self.without_placeholder_address(update)
            }
        }));
        media_updates
    }

    /// Returns the next pending relay update. These follow all other effects of the current input.
    pub(crate) fn poll_early_relay_update(&mut self) -> Option<Effect> {
        let update = self.early_relay_updates.pop();
        if self.early_relay_updates.is_empty() {
            // A long-lived call must not retain the buffer.
            self.early_relay_updates = Vec::new();
        }
        update.map(|update| Effect::UpdateMedia(Box::new(update)))
    }
}
