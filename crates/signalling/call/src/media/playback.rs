//! What the media engine plays to a party: announcements, ringback, music on hold and the low-balance warning.

use crate::context::Env;
use crate::effect::{Effect, MediaSide, Point, StreamRequest};
use crate::media::leg::LegMedia;
use crate::media::player::{Cue, MARGIN};
use crate::media::services::{Profile, Services};
use crate::media::{Codecs, LinkSecurity, Media};
use bytes::Bytes;
use primitives::clock::{Instant, Now};
use prompts::Sound;
use schema::{Name, Srtp, Trunk};
use sip::sdp::{Direction, Session, sending};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

impl Services {
    /// The announcement or music that an answered call should be playing: its listener, cue and name.
    fn wanted(&self) -> Option<((MediaSide, Cue), &str)> {
        let of_side =
            |from: MediaSide| Some(((from.other(), Cue::Destination), self.profile(from).announcement.as_deref()?));
        let music =
            || self.player.held.and_then(|to| Some(((to, Cue::Hold), self.profile(to.other()).hold.as_deref()?)));
        of_side(MediaSide::A).or_else(|| of_side(MediaSide::B)).or_else(music)
    }
}

impl Media {
    /// Starts and stops playback as the call's state requires. Returns `true` if the call must end, because
    /// its announcement is over.
    pub(crate) fn update_playback(&mut self, out: &mut VecDeque<Effect>, env: &Env<'_>, is_connected: bool) -> bool {
        let Some(services) = self.services.as_deref_mut() else { return false };
        let now = env.now.mono;
        let ended = services.player.playing.take_if(|playing| playing.ends().is_some_and(|end| end <= now));
        if let Some(ended) = ended.as_ref().filter(|ended| ended.cue == Cue::Destination) {
            let speaker = &mut services.profiles[ended.to.other().index()];
            if !speaker.is_menu {
                return true;
            }
            speaker.announcement = None;
        }
        let awaits_notice = services.recording.as_ref().is_some_and(|recording| recording.awaits_notice());
        let wanted = services.wanted().filter(|_| is_connected && !awaits_notice);
        let occasion = wanted.map(|(occasion, _)| occasion);
        let is_new = occasion != services.player.playing.as_ref().map(|playing| (playing.to, playing.cue));
        // An announcement that was deleted during the call is over at once.
        let new = wanted
            .filter(|_| is_new)
            .map(|(occasion, name)| (occasion, env.view.tables().sound(name).unwrap_or_default()));
        let player = &mut services.player;
        player.stop_if(out, |playing| new.is_some() || (is_new && matches!(playing.cue, Cue::Destination | Cue::Hold)));
        if let Some((occasion, sound)) = new {
            let started = player.resumed.take().unwrap_or(now + MARGIN);
            let repeats = occasion.1 == Cue::Hold || services.profiles[occasion.0.other().index()].repeats;
            player.start(occasion, sound, repeats, started);
            out.push_back(Effect::Checkpoint(Point::C4));
        }
        player.send_if_due(out, now);
        if ended.is_some() {
            self.reconfigure_engine(out);
        }
        false
    }

    /// Has the local party on side `from` play the announcement `prompt` from its start, or fall silent.
    pub(crate) fn set_prompt(
        &mut self,
        out: &mut VecDeque<Effect>,
        from: MediaSide,
        prompt: Option<Name>,
        repeats: bool,
    ) {
        let Some(services) = self.services.as_deref_mut() else { return };
        let speaker = &mut services.profiles[from.index()];
        (speaker.announcement, speaker.repeats) = (prompt, repeats);
        services.player.resumed = None;
        services.player.stop_if(out, |playing| playing.cue == Cue::Destination);
    }

    /// The party that listens to an announcement, a menu or a stream.
    pub(crate) fn listener(&self) -> Option<MediaSide> {
        let services = self.services.as_ref()?;
        [MediaSide::A, MediaSide::B].into_iter().find(|side| services.profile(side.other()).is_local())
    }

    /// Records that the listener was still there `at` that time.
    pub(crate) fn note_sign(&mut self, at: Now) {
        if let Some(services) = &mut self.services {
            services.player.last_sign = services.player.last_sign.filter(|last| last.mono > at.mono).or(Some(at));
        }
    }

    /// The latest time given to [`Self::note_sign`].
    pub(crate) fn last_sign(&self) -> Option<Now> {
        self.services.as_ref()?.player.last_sign
    }

    /// Whether the local party on side `from` has a prompt that is not over.
    pub(crate) fn has_prompt(&self, from: MediaSide) -> bool {
        self.services.as_ref().is_some_and(|services| services.profile(from).announcement.is_some())
    }

    /// The side and the attempt number of the leg whose stream is running.
    pub(crate) fn stream(&self) -> Option<(MediaSide, u32)> {
        self.services.as_ref()?.player.stream
    }

    /// Sets the leg whose stream should be running, and stops any other. Returns `true` if it must be started now.
    pub(crate) fn set_stream(&mut self, out: &mut VecDeque<Effect>, leg: Option<(MediaSide, u32)>) -> bool {
        let Some(services) = self.services.as_deref_mut() else { return false };
        let leg = leg.filter(|_| services.player.has_audio);
        let previous = std::mem::replace(&mut services.player.stream, leg);
        if previous.is_some() && previous != leg {
            out.push_back(Effect::Stream(Box::new(StreamRequest::Stop)));
        }
        leg.is_some() && previous != leg
    }

    /// When [`Self::update_playback`] is due.
    pub(crate) fn playback_timeout(&self) -> Option<Instant> {
        let player = &self.services.as_ref()?.player;
        let playing = player.playing.as_ref()?;
        if player.has_audio && !playing.is_sent { Some(playing.started) } else { playing.ends() }
    }

    pub(super) fn reconfigure_engine(&self, out: &mut VecDeque<Effect>) {
        Self::configure_engine(
            out,
            self.services.as_deref().and_then(|services| self.current_audio(services)).as_ref(),
        );
    }

    /// Plays the low-balance warning of the party on `to`, once per call.
    pub(crate) fn warn_of_low_balance(&mut self, out: &mut VecDeque<Effect>, env: &Env<'_>, to: MediaSide) {
        let Some(services) = self.services.as_deref_mut() else { return };
        let sound = services.profile(to).low_balance.as_ref().and_then(|name| env.view.tables().sound(name));
        let player = &mut services.player;
        if let Some(sound) = sound.filter(|_| player.has_audio && player.playing.is_none() && !player.has_warned) {
            player.has_warned = true;
            player.start((to, Cue::Warning), sound, false, env.now.mono);
            self.reconfigure_engine(out);
            out.push_back(Effect::Checkpoint(Point::C4));
        }
    }

    /// Recomputes the playback state of a call that was restored from a checkpoint.
    pub(crate) fn restore_playback(&mut self) {
        let audio = self.services.as_deref().and_then(|services| self.current_audio(services));
        if let Some(services) = &mut self.services {
            services.player.follow(&mut VecDeque::new(), audio.is_some(), audio.and_then(|audio| audio.held));
        }
    }

    /// Pauses playback after a takeover until this node has ports, and rewinds it by the time that was not heard.
    pub(crate) fn pause_playback(&mut self, now: Instant, silent_for: Duration) {
        if let Some(services) = &mut self.services {
            services.player.has_audio = false;
            services.player.resumed = services.player.resumed.map(|started| (started + silent_for).min(now));
        }
    }

    /// An offer or answer that holds the other party in both directions, changed so that it can receive our music.
    pub(super) fn with_music(&self, from: MediaSide, sdp: &Session) -> Option<Session> {
        self.services.as_ref()?.profile(from).hold.as_ref().filter(|_| !self.bypasses())?;
        sdp.live_audio().filter(|(_, audio)| audio.direction() == Direction::Inactive).and_then(|_| sending(sdp).ok())
    }

    /// The caller's ringback, unless it already hears early media.
    pub(crate) fn ringback(&self) -> Option<&str> {
        let services = self.services.as_ref().filter(|services| services.player.playing.is_none())?;
        services.profile(MediaSide::A).ringback.as_deref().filter(|_| !self.is_agreed() && !self.bypasses())
    }

    /// Whether the caller's offer was answered by an earlier callee but not by this one, and nothing is playing.
    pub(crate) fn has_lost_early_media(&self) -> bool {
        let is_playing = self.services.as_ref().is_some_and(|services| services.player.playing.is_some());
        self.legs[0].remote.is_some() && !self.is_agreed() && !is_playing && !self.bypasses()
    }

    /// Answers the caller's `offer` without a callee and plays `sound` as early media. Returns the SDP answer; `None`,
    /// with nothing changed, if the offer has no codec that the engine supports. A callee can still answer the offer.
    pub(crate) fn play_early(
        &mut self,
        out: &mut VecDeque<Effect>,
        now: Instant,
        (offer, codecs, trunk): (Arc<Session>, &Codecs, Option<&Trunk>),
        sound: Sound,
        repeats: bool,
    ) -> Option<Bytes> {
        let (mut local, mut effects) = (self.clone(), VecDeque::new());
        local.renew_callee(0);
        let services = local.services.insert(Box::new(Services::of([Profile::default(), Profile::local()])));
        if let Some(trunk) = trunk.filter(|trunk| !trunk.licensed_codecs.is_empty()) {
            let caller = &mut services.profiles[MediaSide::A.index()];
            (caller.codecs, caller.licensed) = (codecs.clone(), trunk.licensed_codecs.clone());
            services.transcodes = true;
        }
        local.reach(MediaSide::B, Srtp::Off, LinkSecurity::default());
        local.allow([None, codecs.clone()]);
        let forwarded = local.offer_read(MediaSide::A, offer).ok()?;
        let answer = local.answer_locally(&mut effects, MediaSide::B, forwarded).ok()?;
        local.services.filter(|services| services.player.has_audio)?;
        let [LegMedia { local: sent, remote: received, .. }, _] = local.legs;
        (self.legs[0].local, self.legs[0].remote, self.security) = (sent, received, local.security);
        out.extend(effects);
        let player = &mut self.services.get_or_insert_default().player;
        player.has_audio = true;
        player.stop_if(out, |_| true);
        player.start((MediaSide::A, Cue::Early), sound, repeats, now + MARGIN);
        Some(answer)
    }
}
