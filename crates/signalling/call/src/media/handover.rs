//! Replaces one party in the media of an answered call.

use crate::effect::{Effect, MediaSide, Wanted};
use crate::media::{Codecs, Media, Offer, Recording, services};
use bytes::Bytes;
use schema::Name;
use sip::sdp::{Error, LocalDescription, Session, resumed};
use std::collections::VecDeque;
use std::net::IpAddr;
use std::sync::Arc;

/// A copy of the call's media for a new leg that may replace one party. The call adopts it when that leg answers.
#[derive(Clone, Debug)]
pub(crate) struct Handover {
    pub(crate) side: MediaSide,
    pub(crate) media: Media,
    /// The codecs that may be offered to each side.
    pub(crate) codecs: [Codecs; 2],
    /// The remaining party's last SDP, taken off hold.
    offered: Arc<Session>,
}

impl Handover {
    /// Replaces the new leg's media state with that of the next attempt, keeping the ports already allocated.
    pub(crate) fn renew(&mut self, mut next: Self) {
        if next.media.bypasses() {
            next.media.ports = std::mem::take(&mut self.media.ports);
        }
        *self = next;
    }

    /// The relay ports needed for parties at these addresses.
    pub(crate) fn wanted(&self, peers: [IpAddr; 2]) -> Wanted {
        self.media.wanted(self.offered.media_count(), peers)
    }

    /// Builds the SDP offer for the new leg.
    pub(crate) fn offer(&mut self) -> Result<Bytes, Error> {
        self.media.write_offer(self.side, &self.offered, &self.codecs[self.side.index()])
    }
}

impl Media {
    /// Creates the media state for a new leg that is to replace the party on `side`. `None` if the remaining party has
    /// never sent SDP.
    pub(crate) fn hand_over(&self, side: MediaSide, seed: u64) -> Option<Handover> {
        let (offered, mut media) = (Arc::new(resumed(self.capabilities(side.other())?)), self.clone());
        (media.local[side.index()], media.remote[side.index()]) = (LocalDescription::new(seed), None);
        media.inherit(self, side.other());
        // The remaining party has a new peer, so it needs a new key, which some phones fail to apply. After a menu or
        // stream it keeps its key: the relay's sending context continues, and never repeats an SSRC and index.
        if !self.services.as_ref().is_some_and(|services| services.profile(side).is_local()) {
            media.renew_key(side.other());
        }
        Some(Handover { side, media, codecs: [None, None], offered })
    }

    fn inherit(&mut self, former: &Self, stays: MediaSide) {
        if let (Some(security), Some(former)) = (&mut self.security, &former.security) {
            security.inherit(former, stays);
        }
    }

    /// Applies the new leg's answer, so that the relay connects it to the remaining party. Changes nothing on error.
    pub(crate) fn adopt(
        &mut self,
        out: &mut VecDeque<Effect>,
        handover: &Handover,
        answer: &Bytes,
    ) -> Result<(), Error> {
        let Handover { side, media, offered, .. } = handover.clone();
        let mut next = Self { ports: media.ports, security: media.security, ..self.clone() };
        (next.local[side.index()], next.remote[side.index()]) = (media.local[side.index()].clone(), None);
        services::replace(&mut next.services, media.services.map(|services| *services));
        next.inherit(self, side.other());
        next.offer = Some(Offer::new(side.other(), offered, None));
        next.answer(out, side, answer, true, true)?;
        *self = next;
        Ok(())
    }

    /// Lets the remaining party hear the early media of the new leg, if that needs no new SDP. Returns whether it does.
    pub(crate) fn relay_early(&mut self, out: &mut VecDeque<Effect>, handover: &Handover, answer: &Bytes) -> bool {
        // A call without services would never switch off an engine that this leg has started.
        self.services.get_or_insert_default();
        let (mut joined, mut effects, stays) = (self.clone(), VecDeque::new(), handover.side.other());
        let Some(sent) = self.sent(stays).map(resumed) else { return false };
        let fits =
            joined.adopt(&mut effects, handover, answer).is_ok() && joined.keeps_audio(stays, sent.body().clone());
        if fits {
            self.set_prompt(out, handover.side, None, false);
            self.omit_early_media();
            out.extend(effects);
        }
        fits
    }

    /// Plays ringback in place of the party that has left `side`: that of either party's account, or the built-in one.
    pub(crate) fn ring_in_place_of(&mut self, out: &mut VecDeque<Effect>, side: MediaSide) {
        if !self.has_prompt(side) {
            let services = self.services.get_or_insert_default();
            let own = [side.other(), side].into_iter().find_map(|side| services.profile(side).ringback.clone());
            self.set_prompt(out, side, Some(own.unwrap_or_else(|| Name::from("ringback"))), true);
            self.restore_playback();
            self.reconfigure_engine(out);
        }
    }

    /// Whether the relay carries the media, and plays no music on hold.
    pub(crate) fn can_play_progress(&self) -> bool {
        !self.bypasses() && self.services.as_ref().is_none_or(|services| services.player.held.is_none())
    }

    /// Notes that a new party has entered on `side`, and adds a `recording` that had to wait for that.
    pub(crate) fn admit(&mut self, out: &mut VecDeque<Effect>, side: MediaSide, recording: Option<Recording>) {
        let is_outdated = recording.is_some() && self.offer.is_none();
        self.add_recording(recording);
        self.repeat_notice(side);
        self.dropped_codecs[side.index()] = 0;
        if self.offer.is_some() {
            // The new party's answer is still to come, and must not be compared with an offer of the old one.
            self.offerer = side.other();
        }
        if is_outdated {
            self.move_to(out, self.ports.clone());
        }
    }

    /// Returns to the `former` settings, because the party on `side` was not replaced after all.
    pub(crate) fn revert(&mut self, side: MediaSide, former: &Self) {
        self.security.take_if(|_| former.security.is_none());
        if let Some((policy, link)) = former.security_of(side) {
            self.set_srtp_policy(side, policy);
            self.reach(side, link);
        }
        self.services.take_if(|own| former.services.is_none() && own.pauses.is_none());
        if let (Some(services), Some(former)) = (&mut self.services, &former.services) {
            (services.profiles[side.index()], services.transcodes) = (former.profile(side).clone(), former.transcodes);
        }
    }
}
