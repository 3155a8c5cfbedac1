//! What the media engine plays to a party: announcements, ringback, music on hold and the low-balance warning.

use crate::context::NodeContextWithTime;
use crate::effect::{AudioStreamRequest, CheckpointKind, Effect, MediaSide, SIDES};
use crate::media::bridge::{ANNOUNCEMENT_PADDING, MailboxSession, PlaybackPurpose};
use crate::media::leg::LegMedia;
use crate::media::services::{MediaServices, Profile};
use crate::media::{AllowedCodecs, KeyExchangeProperties, Media};
use bytes::Bytes;
use primitives::clock::{Instant, Now};
use prompts::Sound;
use schema::{Name, Srtp, Trunk};
use sip::sdp::{MediaDirection, SessionDescription, resumed, sending};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

impl MediaServices {
    /// The cue and the name of what an answered call should be playing to a party. All else waits for the notice.
    fn due_playback(&self, to: MediaSide) -> Option<(PlaybackPurpose, &str)> {
        if SIDES.into_iter().any(|side| self.bridge.due_recording_notice(side).is_some()) {
            if !self.bridge.has_audio {
                return None;
            }
            return Some((PlaybackPurpose::Notice, self.bridge.due_recording_notice(to)?));
        }
        let Profile { announcement, hold, .. } = self.profile(to.other());
        let is_held = self.bridge.held_party == Some(to);
        let music = if is_held { hold.as_deref().map(|name| (PlaybackPurpose::Hold, name)) } else { None };
        announcement.as_deref().map(|name| (PlaybackPurpose::Destination, name)).or(music)
    }
}

impl Media {
    /// Starts and stops playback as the call's state requires. Returns whether a prompt or a warning has ended.
    pub(crate) fn update_playback(
        &mut self,
        effects: &mut VecDeque<Effect>,
        context: &NodeContextWithTime<'_>,
        is_connected: bool,
    ) -> bool {
        let Some(services) = self.services.as_deref_mut() else { return false };
        let now = context.now.mono;
        let mut has_ended = false;
        for to in SIDES {
            let bridge = &mut services.bridge;
            let speaker = &mut services.profiles[to.other().index()];
            match bridge.playing[to.index()]
                .take_if(|it| it.end_time().is_some_and(|end| end <= now))
                .map(|it| it.purpose)
            {
                Some(PlaybackPurpose::Destination) => {
                    speaker.announcement = None;
                    has_ended = true;
                }
                Some(PlaybackPurpose::Notice) => {
                    bridge.recording.iter_mut().for_each(|recording| recording.notified |= 1 << to.index());
                    effects.push_back(Effect::Checkpoint(CheckpointKind::SessionChanged));
                }
                other => has_ended |= other.is_some(),
            }
        }
        for to in SIDES {
            let playing = services.bridge.playback_purpose(to);
            let wanted = if is_connected { services.due_playback(to) } else { None };
            match wanted {
                None => services.bridge.stop_playback(
                    effects,
                    to,
                    &[PlaybackPurpose::Destination, PlaybackPurpose::Hold, PlaybackPurpose::Notice],
                ),
                // A party that is joining has no audio until its offer is answered.
                Some((purpose, _))
                    if Some(purpose) == playing || (purpose == PlaybackPurpose::Notice && self.offer.is_some()) => {}
                Some((purpose, name)) => {
                    let is_loaded_sound = name == MailboxSession::LOADED_SOUND_PROMPT;
                    let mailbox =
                        if is_loaded_sound { services.bridge.mailboxes.get(to.other().index()) } else { None };
                    let loaded = mailbox.and_then(|session| session.sound.clone());
                    // An announcement that was deleted during the call is over at once.
                    let sound = loaded.or_else(|| context.view.tables().sound(name)).unwrap_or_default();
                    let repeats = purpose == PlaybackPurpose::Hold
                        || (purpose != PlaybackPurpose::Notice && services.profile(to.other()).repeats);
                    let started = services
                        .bridge
                        .restored_playback_start
                        .take_if(|_| purpose != PlaybackPurpose::Notice)
                        .unwrap_or(now + ANNOUNCEMENT_PADDING);
                    services.bridge.stop_playback(effects, to, playing.as_slice());
                    services.bridge.start_playback((to, purpose), sound, repeats, started);
                    effects.push_back(Effect::Checkpoint(CheckpointKind::SessionChanged));
                }
            }
        }
        services.bridge.send_playback_if_due(effects, now);
        if has_ended {
            self.reconfigure_engine(effects);
        }
        has_ended
    }

    /// Has the local party on side `from` play the announcement `prompt` from its start, or fall silent.
    pub(crate) fn set_prompt(
        &mut self,
        effects: &mut VecDeque<Effect>,
        from: MediaSide,
        prompt: Option<Name>,
        repeats: bool,
    ) {
        let Some(services) = self.services.as_deref_mut() else { return };
        let speaker = &mut services.profiles[from.index()];
        // Music continues from one step to the next.
        if repeats && speaker.repeats && prompt.is_some() && speaker.announcement.as_deref() == prompt.as_deref() {
            return;
        }
        speaker.announcement = prompt.as_deref().map(String::from);
        speaker.repeats = repeats;
        services.bridge.restored_playback_start = None;
        services.bridge.stop_playback(effects, from.other(), &[PlaybackPurpose::Destination]);
    }

    /// The party that listens to an announcement, a menu or a stream.
    pub(crate) fn side_facing_local_party(&self) -> Option<MediaSide> {
        let services = self.services.as_ref()?;
        [MediaSide::A, MediaSide::B].into_iter().find(|side| services.profile(side.other()).is_local())
    }

    /// Records that the listener was still there `at` that time.
    pub(crate) fn note_listener_present(&mut self, at: Now) {
        if let Some(services) = &mut self.services {
            services.bridge.last_sign = services.bridge.last_sign.filter(|last| last.mono > at.mono).or(Some(at));
        }
    }

    /// The latest time given to [`Self::note_listener_present`].
    pub(crate) fn listener_last_present(&self) -> Option<Now> {
        self.services.as_ref()?.bridge.last_sign
    }

    /// Whether the local party on side `from` has a prompt that is not over.
    pub(crate) fn has_prompt(&self, from: MediaSide) -> bool {
        self.services.as_ref().is_some_and(|services| services.profile(from).announcement.is_some())
    }

    /// The side and the attempt number of the leg whose stream is running.
    pub(crate) fn leg_with_running_audio_stream(&self) -> Option<(MediaSide, u32)> {
        self.services.as_ref()?.bridge.stream
    }

    /// Sets the leg whose stream should be running, and stops any other. Returns `true` if it must be started now.
    pub(crate) fn set_audio_stream_leg(
        &mut self,
        effects: &mut VecDeque<Effect>,
        leg: Option<(MediaSide, u32)>,
    ) -> bool {
        let Some(services) = self.services.as_deref_mut() else { return false };
        let leg = if services.bridge.has_audio { leg } else { None };
        let previous = std::mem::replace(&mut services.bridge.stream, leg);
        if previous.is_some() && previous != leg {
            effects.push_back(Effect::Stream(Box::new(AudioStreamRequest::Stop)));
        }
        leg.is_some() && previous != leg
    }

    /// When [`Self::update_playback`] is due.
    pub(crate) fn playback_timeout(&self) -> Option<Instant> {
        let bridge = &self.services.as_ref()?.bridge;
        let playing = bridge.playing.iter().flatten();
        playing.filter_map(|it| if bridge.has_audio && !it.is_sent { Some(it.started) } else { it.end_time() }).min()
    }

    pub(super) fn reconfigure_engine(&self, effects: &mut VecDeque<Effect>) {
        Self::configure_engine(
            effects,
            self.services.as_deref().and_then(|it| self.current_engine_audio_config(it)).as_ref(),
        );
    }

    /// Plays the low-balance warning of the party on `to`, once per call.
    pub(crate) fn warn_of_low_balance(
        &mut self,
        effects: &mut VecDeque<Effect>,
        context: &NodeContextWithTime<'_>,
        to: MediaSide,
    ) {
        let Some(services) = self.services.as_deref_mut() else { return };
        let sound = services.profile(to).low_balance.as_ref().and_then(|name| context.view.tables().sound(name));
        let bridge = &mut services.bridge;
        if let Some(sound) = sound
            && bridge.has_audio
            && bridge.playback_purpose(to).is_none()
            && !bridge.has_warned
        {
            bridge.has_warned = true;
            bridge.start_playback((to, PlaybackPurpose::Warning), sound, false, context.now.mono);
            self.reconfigure_engine(effects);
            effects.push_back(Effect::Checkpoint(CheckpointKind::SessionChanged));
        }
    }

    /// Recomputes the playback state of a call that was restored from a checkpoint.
    pub(crate) fn restore_playback(&mut self) {
        let audio = self.services.as_deref().and_then(|services| self.current_engine_audio_config(services));
        if let Some(services) = &mut self.services {
            services.bridge.apply_negotiated_audio(&mut VecDeque::new(), audio.as_ref());
        }
    }

    /// Pauses playback after a takeover until this node has ports, and rewinds it by the time that was not heard.
    pub(crate) fn pause_playback_after_takeover(&mut self, now: Instant, silent_for: Duration) {
        if let Some(services) = &mut self.services {
            services.bridge.has_audio = false;
            services.bridge.restored_playback_start =
                services.bridge.restored_playback_start.map(|started| (started + silent_for).min(now));
        }
    }

    /// An offer or answer that holds the other party in both directions, changed so that it can receive our music.
    /// In a bridge the other party is not held at all.
    pub(super) fn with_hold_music_direction(
        &self,
        from: MediaSide,
        sdp: &SessionDescription,
    ) -> Option<SessionDescription> {
        if self.has_speaking_member() {
            return Some(resumed(sdp.clone()));
        }
        if self.bypasses_relay() {
            return None;
        }
        self.services.as_ref()?.profile(from).hold.as_ref()?;
        sdp.live_audio()
            .filter(|(_, audio)| audio.direction() == MediaDirection::Inactive)
            .and_then(|_| sending(sdp).ok())
    }

    /// The caller's ringback, unless it already hears early media.
    pub(crate) fn caller_ringback(&self) -> Option<&str> {
        let services =
            self.services.as_ref().filter(|services| services.bridge.playback_purpose(MediaSide::A).is_none())?;
        if self.has_sdp_from_both_sides() || self.bypasses_relay() {
            return None;
        }
        services.profile(MediaSide::A).ringback.as_deref()
    }

    /// Whether the caller's offer was answered by an earlier callee but not by this one, and nothing is playing.
    pub(crate) fn has_lost_early_media(&self) -> bool {
        let is_playing =
            self.services.as_ref().is_some_and(|services| services.bridge.playback_purpose(MediaSide::A).is_some());
        self.legs[0].remote.is_some() && !self.has_sdp_from_both_sides() && !is_playing && !self.bypasses_relay()
    }

    /// Answers the caller's `offer` without a callee and plays `sound` as early media. Returns the SDP answer; `None`,
    /// with nothing changed, if the offer has no codec that the engine supports. A callee can still answer the offer.
    pub(crate) fn play_early_media(
        &mut self,
        effects: &mut VecDeque<Effect>,
        now: Instant,
        (offer, codecs, trunk): (Arc<SessionDescription>, &AllowedCodecs, Option<&Trunk>),
        sound: Sound,
        repeats: bool,
    ) -> Option<Bytes> {
        let answer = self.answer_for_early_playback(effects, offer, codecs, trunk)?;
        let bridge = &mut self.services.get_or_insert_default().bridge;
        bridge.has_audio = true;
        bridge.stop_playback(effects, MediaSide::A, &[PlaybackPurpose::Early]);
        bridge.start_playback((MediaSide::A, PlaybackPurpose::Early), sound, repeats, now + ANNOUNCEMENT_PADDING);
        Some(answer)
    }

    /// Whether this node plays early media to the caller.
    pub(crate) fn is_playing_early_media(&self) -> bool {
        self.services
            .as_ref()
            .is_some_and(|services| services.bridge.playback_purpose(MediaSide::A) == Some(PlaybackPurpose::Early))
    }

    /// Answers the caller's `offer` without a callee, and configures the relay for it.
    pub(crate) fn answer_for_early_playback(
        &mut self,
        out: &mut VecDeque<Effect>,
        offer: Arc<SessionDescription>,
        codecs: &AllowedCodecs,
        trunk: Option<&Trunk>,
    ) -> Option<Bytes> {
        let mut local = self.clone();
        let mut effects = VecDeque::new();
        local.reset_callee_leg(0);
        // The call is answered in another dialog, so the caller must not be asked to confirm a reservation in this one.
        local.preconditions = None;
        let services = local
            .services
            .insert(Box::new(MediaServices::from_profiles([Profile::default(), Profile::of_local_party()])));
        if let Some(trunk) = trunk.filter(|trunk| !trunk.licensed_codecs.is_empty()) {
            let caller = &mut services.profiles[MediaSide::A.index()];
            caller.codecs = codecs.iter().flat_map(|codecs| codecs.iter().map(ToString::to_string)).collect();
            caller.licensed.clone_from(&trunk.licensed_codecs);
            services.transcodes = true;
        }
        local.set_srtp_policy_of_side(MediaSide::B, Srtp::Off, KeyExchangeProperties::default());
        local.set_allowed_codecs([None, codecs.clone()]);
        let forwarded = local.process_parsed_offer(MediaSide::A, offer).ok()?;
        let answer = local.answer_locally(&mut effects, MediaSide::B, forwarded).ok()?;
        local.services.filter(|services| services.bridge.has_audio)?;
        let [LegMedia { local: sent, remote: received, .. }, _] = local.legs;
        self.legs[0].local = sent;
        self.legs[0].remote = received;
        self.security = local.security;
        out.extend(effects);
        Some(answer)
    }
}
