//! What an offer tells the relay before it is answered: who makes it takes media from then on (RFC 3264 §5.1), and the first words
//! of whoever answers may overtake the answer.

use crate::effect::{Effect, MediaSide, Steer};
use crate::media::{Media, handshake, steering};
use sip::sdp::{Session, hold};

impl Media {
    /// `from` offers this. Within a call it says nothing new, unless it ends a hold of its own.
    pub(super) fn expect(&mut self, from: MediaSide, offer: &Session) {
        let to_new = self.remote[from.other().index()].is_none();
        let former = self.remote[from.index()].clone().filter(|_| !to_new);
        let resumes = || former.is_some_and(|said| Session::from_bytes(said).is_ok_and(|said| hold(&said)));
        if to_new || (!hold(offer) && resumes()) {
            self.early = self.offering(from, offer, to_new);
        }
    }

    /// The party on `side` has left, and another one is called in its place: who stays hears that one before it answers.
    pub(crate) fn make_way(&mut self, side: MediaSide) {
        let stays = side.other();
        let said = self.remote[stays.index()].clone().and_then(|said| Session::from_bytes(said).ok());
        self.early = said.map(|said| self.offering(stays, &said, true)).unwrap_or_default();
    }

    /// The party for which way was made may encrypt its first words: none pass.
    pub(crate) fn await_keys(&mut self) {
        self.early.iter_mut().for_each(|steer| steer.receives = false);
    }

    /// Where the media bypasses us nobody is steered. First words that may be encrypted do not pass, for their keys come with the answer; but
    /// whoever was there before hears no more.
    fn offering(&self, from: MediaSide, offer: &Session, to_new: bool) -> Vec<Steer> {
        let passes = !to_new || self.is_plain(from.other(), offer);
        let [told, said] = self.in_force(from);
        let live = offer.medias().enumerate().take(self.ports.len()).filter(|(_, media)| !media.is_rejected());
        let audio = told.as_ref().and_then(|_| offer.live_audio()).map(|(index, _)| index);
        let mut steers = Vec::with_capacity(offer.media_count().min(self.ports.len()));
        steers.extend(live.map(|(stream, media)| {
            let told = told.as_ref().and_then(|told| handshake::section(told, stream, audio));
            let said = said.as_ref().and_then(|said| said.media(stream));
            let protection = self.protect(from, told, said.or(Some(media)), media.protocol());
            let steer = steering::offering(from, stream, &media, to_new, protection);
            Steer { receives: steer.receives && passes, resumes: self.resumes, ..steer }
        }));
        steers
    }

    /// What is to be told, once everything else of a turn is done.
    pub(crate) fn poll_early(&mut self) -> Option<Effect> {
        let steer = self.early.pop();
        if self.early.is_empty() {
            // A call that is held must not keep the room.
            self.early = Vec::new();
        }
        steer.map(|steer| Effect::Steer(Box::new(steer)))
    }
}
