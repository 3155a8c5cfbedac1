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
    pub(crate) fn copy_for_new_leg(&self, side: MediaSide, seed: u64) -> Option<Box<Self>> {
        let mut media = Box::new(self.clone());
        media.reopen_offer(side.other(), Arc::new(resumed(self.sdp_with_dropped_codecs(side.other())?)));
        media.legs[side.index()] = LegMedia::new(seed);
        media.inherit_security(self, side.other());
        // The remaining party keeps our key, which its former peer never saw, because some phones fail to apply a new
        // one. The relay's sending context continues, and never repeats an SSRC and index.
        Some(media)
    }

    fn inherit_security(&mut self, former: &Self, stays: MediaSide) {
        if let (Some(security), Some(former)) = (&mut self.security, &former.security) {
            security.inherit_from_remaining_party(former, stays);
        }
    }

    /// Applies the new leg's answer, so that the relay connects it to the remaining party. Changes nothing on error.
    pub(crate) fn adopt_answer_of_new_leg(
        &mut self,
        effects: &mut VecDeque<Effect>,
        media: Self,
        answer: &Bytes,
    ) -> Result<(), SdpError> {
        let side = media.side_with_open_offer().ok_or(SdpError::NoOffer)?.other();
        let mut next = Self { ports: media.ports, security: media.security, offer: media.offer, ..self.clone() };
        if self.bypasses_relay() {
            next.legs[side.other().index()].last_bypass_sdp = self.last_bypass_sdp(side.other()).map(Box::new);
        }
        next.legs[side.index()] = media.legs[side.index()].clone();
        next.preconditions = media.preconditions;
        next.set_allowed_codecs(media.legs.map(|leg| leg.codecs));
        services::replace_services(&mut next.services, media.services.map(|services| *services));
        next.inherit_security(self, side.other());
        // The remaining party may have changed its address or its key while the new one was being called.
        if let Some(current) = self.sdp_with_dropped_codecs(side.other()).map(resumed)
            && let Some(offered) = next.unanswered_offer(side.other())
            && next.is_same_for_peer(&offered, &current, has_all_formats)
            && let Some(offer) = &mut next.offer
        {
            offer.session = Arc::new(current);
        }
        next.process_answer(effects, side, answer, true, true)?;
        *self = next;
        Ok(())
    }

    /// Whether the last SDP sent to `side` has `codec`.
    pub(crate) fn last_sent_sdp_has_codec(&self, side: MediaSide, codec: Option<Codec>) -> bool {
        let Some(sent) = self.last_sent_description(side) else { return false };
        codec.is_some()
            && sent.live_audio().is_some_and(|(_, audio)| audio.payloads().any(|it| services::codec_of(&it) == codec))
    }

    /// The effects that let the remaining party hear the early media of the new leg; `None` if it would need new SDP.
    pub(crate) fn relay_early_media(&mut self, handover: &Self, answer: &Bytes) -> Option<VecDeque<Effect>> {
        // A call without services would never switch off an engine that this leg has started.
        self.services.get_or_insert_default();
        let mut joined = self.clone();
        let mut effects = VecDeque::new();
        let stays = handover.side_with_open_offer()?;
        joined.adopt_answer_of_new_leg(&mut effects, handover.clone(), answer).ok()?;
        joined
            .keeps_audio_without_reinvite(stays, resumed(self.last_sent_description(stays)?).body().clone())
            .then_some(())?;
        self.set_prompt(&mut effects, stays.other(), None, false);
        self.discard_early_relay_updates();
        Some(effects)
    }

    /// Answers the `offer` of a new party on `side` from the other party's `standing` offer, as [`Self::last_sent_sdp`]
    /// then shows. Returns the SDP that serves as the new party's answer to the standing offer.
    pub(crate) fn answer_from_standing_offer(
        &mut self,
        side: MediaSide,
        offer: &SessionDescription,
        standing: Arc<SessionDescription>,
    ) -> Result<Bytes, SdpError> {
        let acceptable =
            SessionDescription::from_bytes(self.clone().write_offer_with_allowed_codecs(side, &standing)?)?;
        self.build_offer_keying(side.other(), offer)?;
        // Neither party sees the other's preference, so one codec is chosen for both.
        let theirs = if offer.live_audio().is_none() && standing.live_audio().is_none() {
            offer.clone()
        } else {
            recoding::narrow_to_common_codec(offer, &acceptable).ok_or(SdpError::NoCommonCodec)?
        };
        let others = recoding::narrow_to_common_codec(&standing, &theirs)
            .unwrap_or_else(|| SessionDescription::clone(&standing));
        self.write_answer(side, &theirs, &sip::sdp::agreeing(&theirs, others)?)?;
        self.reopen_offer(side.other(), standing);
        self.clone().process_answer(&mut VecDeque::new(), side, theirs.body(), true, true)?;
        Ok(theirs.body().clone())
    }

    /// Plays ringback in place of the party that has left `side`: that of either party's account, or the built-in one.
    pub(crate) fn play_ringback_for_departed_party(&mut self, effects: &mut VecDeque<Effect>, side: MediaSide) {
        if !self.has_prompt(side) {
            let services = self.services.get_or_insert_default();
            let own = [side.other(), side].into_iter().find_map(|side| services.profile(side).ringback.clone());
            self.set_prompt(effects, side, Some(Name::from(own.as_deref().unwrap_or("ringback"))), true);
            self.restore_playback();
            self.reconfigure_engine(effects);
        }
    }

    /// Whether the relay carries the media, and plays no music on hold.
    pub(crate) fn can_play_ringback_or_early_media(&self) -> bool {
        !self.bypasses_relay() && self.services.as_ref().is_none_or(|services| services.bridge.held_party.is_none())
    }

    /// Notes that a new party has entered on `side`, and adds a `recording` that had to wait for that.
    pub(crate) fn admit_new_party(
        &mut self,
        effects: &mut VecDeque<Effect>,
        side: MediaSide,
        recording: Option<Recording>,
    ) {
        let is_outdated = recording.is_some() && self.offer.is_none();
        self.add_recording(recording);
        self.repeat_recording_notice(side);
        self.legs[side.index()].dropped_codecs = 0;
        if self.offer.is_some() {
            // The new party's answer is still to come, and must not be compared with an offer of the old one.
            self.offerer = side.other();
        }
        if is_outdated {
            self.configure_new_relay(effects, self.ports.clone());
        }
    }

    /// Returns to the `former` settings, because the party on `side` was not replaced after all.
    pub(crate) fn revert_settings(&mut self, side: MediaSide, former: &Self) {
        self.set_allowed_codecs(former.legs.each_ref().map(|leg| leg.codecs.clone()));
        self.security.take_if(|_| former.security.is_none());
        self.allow_webrtc_video(former.webrtc_video());
        if let Some((policy, link)) = former.security_of(side) {
            self.set_srtp_policy_of_side(side, policy, link);
        }
        self.services.take_if(|own| former.services.is_none() && own.bridge.pauses.is_none());
        if let (Some(services), Some(former)) = (&mut self.services, &former.services) {
            services.profiles[side.index()] = former.profile(side).clone();
            services.transcodes = former.transcodes;
        }
    }
}
