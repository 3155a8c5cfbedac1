//! Replaces one party in the media of an answered call.

use crate::effect::{Effect, MediaSide};
use crate::media::leg::LegMedia;
use crate::media::{Media, Recording, recoding, services};
use bytes::Bytes;
use schema::Name;
use sip::sdp::{MediaDescription, SdpError, SessionDescription, resumed};
use std::collections::VecDeque;
use std::sync::Arc;
use transcoder::Codec;

fn has_all_formats(offered: MediaDescription<'_>, current: MediaDescription<'_>) -> bool {
    offered.payloads().all(|format| current.payloads().any(|it| it == format))
}

impl Media {
    /// Copies the media for a new leg that may replace the party on `side`. The copy's open offer is the remaining
    /// party's last SDP, taken off hold; `None` if it has never sent any.
    pub(crate) fn hand_over(&self, side: MediaSide, seed: u64) -> Option<Box<Self>> {
        let mut media = Box::new(self.clone());
        media.reopen(side.other(), Arc::new(resumed(self.capabilities(side.other())?)));
        media.legs[side.index()] = LegMedia::new(seed);
        media.inherit(self, side.other());
        // The remaining party keeps our key, which its former peer never saw, because some phones fail to apply a new
        // one. The relay's sending context continues, and never repeats an SSRC and index.
        Some(media)
    }

    fn inherit(&mut self, former: &Self, stays: MediaSide) {
        if let (Some(security), Some(former)) = (&mut self.security, &former.security) {
            security.inherit(former, stays);
        }
    }

    /// Applies the new leg's answer, so that the relay connects it to the remaining party. Changes nothing on error.
    pub(crate) fn adopt(&mut self, out: &mut VecDeque<Effect>, media: Self, answer: &Bytes) -> Result<(), SdpError> {
        let side = media.open_offer().ok_or(SdpError::NoOffer)?.other();
        let mut next = Self { ports: media.ports, security: media.security, offer: media.offer, ..self.clone() };
        if self.bypasses() {
            next.legs[side.other().index()].passed = self.last_passed(side.other()).map(Box::new);
        }
        next.legs[side.index()] = media.legs[side.index()].clone();
        next.preconditions = media.preconditions;
        next.allow(media.legs.map(|leg| leg.codecs));
        services::replace(&mut next.services, media.services.map(|services| *services));
        next.inherit(self, side.other());
        // The remaining party may have changed its address or its key while the new one was being called.
        if let Some(current) = self.capabilities(side.other()).map(resumed)
            && let Some(offered) = next.waiting(side.other())
            && next.is_same_for_peer(&offered, &current, has_all_formats)
            && let Some(offer) = &mut next.offer
        {
            offer.session = Arc::new(current);
        }
        next.answer(out, side, answer, true, true)?;
        *self = next;
        Ok(())
    }

    /// Whether the last SDP sent to `side` has `codec`.
    pub(crate) fn has_offered(&self, side: MediaSide, codec: Option<Codec>) -> bool {
        let Some(sent) = self.sent(side) else { return false };
        codec.is_some()
            && sent.live_audio().is_some_and(|(_, audio)| audio.payloads().any(|it| services::codec_of(&it) == codec))
    }

    /// The effects that let the remaining party hear the early media of the new leg; `None` if it would need new SDP.
    pub(crate) fn relay_early(&mut self, handover: &Self, answer: &Bytes) -> Option<VecDeque<Effect>> {
        // A call without services would never switch off an engine that this leg has started.
        self.services.get_or_insert_default();
        let (mut joined, mut effects, stays) = (self.clone(), VecDeque::new(), handover.open_offer()?);
        joined.adopt(&mut effects, handover.clone(), answer).ok()?;
        joined.keeps_audio(stays, resumed(self.sent(stays)?).body().clone()).then_some(())?;
        self.set_prompt(&mut effects, stays.other(), None, false);
        self.omit_early_media();
        Some(effects)
    }

    /// Answers the `offer` of a new party on `side` from the other party's `standing` offer, as [`Self::last`] then
    /// shows. Returns the SDP that serves as the new party's answer to the standing offer.
    pub(crate) fn cross(
        &mut self,
        side: MediaSide,
        offer: &SessionDescription,
        standing: Arc<SessionDescription>,
    ) -> Result<Bytes, SdpError> {
        let acceptable = SessionDescription::from_bytes(self.clone().offer_to(side, &standing)?)?;
        self.key_offer(side.other(), offer)?;
        // Neither party sees the other's preference, so one codec is chosen for both.
        let theirs = if offer.live_audio().is_none() && standing.live_audio().is_none() {
            offer.clone()
        } else {
            recoding::narrowed(offer, &acceptable).ok_or(SdpError::NoCommonCodec)?
        };
        let others = recoding::narrowed(&standing, &theirs).unwrap_or_else(|| SessionDescription::clone(&standing));
        self.write_answer(side, &theirs, &sip::sdp::agreeing(&theirs, others)?)?;
        self.reopen(side.other(), standing);
        self.clone().answer(&mut VecDeque::new(), side, theirs.body(), true, true)?;
        Ok(theirs.body().clone())
    }

    /// Plays ringback in place of the party that has left `side`: that of either party's account, or the built-in one.
    pub(crate) fn ring_in_place_of(&mut self, out: &mut VecDeque<Effect>, side: MediaSide) {
        if !self.has_prompt(side) {
            let services = self.services.get_or_insert_default();
            let own = [side.other(), side].into_iter().find_map(|side| services.profile(side).ringback.clone());
            self.set_prompt(out, side, Some(Name::from(own.as_deref().unwrap_or("ringback"))), true);
            self.restore_playback();
            self.reconfigure_engine(out);
        }
    }

    /// Whether the relay carries the media, and plays no music on hold.
    pub(crate) fn can_play_progress(&self) -> bool {
        !self.bypasses() && self.services.as_ref().is_none_or(|services| services.bridge.held.is_none())
    }

    /// Notes that a new party has entered on `side`, and adds a `recording` that had to wait for that.
    pub(crate) fn admit(&mut self, out: &mut VecDeque<Effect>, side: MediaSide, recording: Option<Recording>) {
        let is_outdated = recording.is_some() && self.offer.is_none();
        self.add_recording(recording);
        self.repeat_notice(side);
        self.legs[side.index()].dropped_codecs = 0;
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
        self.allow(former.legs.each_ref().map(|leg| leg.codecs.clone()));
        self.security.take_if(|_| former.security.is_none());
        self.allow_webrtc_video(former.webrtc_video());
        if let Some((policy, link)) = former.security_of(side) {
            self.reach(side, policy, link);
        }
        self.services.take_if(|own| former.services.is_none() && own.bridge.pauses.is_none());
        if let (Some(services), Some(former)) = (&mut self.services, &former.services) {
            (services.profiles[side.index()], services.transcodes) = (former.profile(side).clone(), former.transcodes);
        }
    }
}
