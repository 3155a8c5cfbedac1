//! The media services that a call may use, as configured for its two parties: transcoding, DTMF conversion and
//! playback.

use crate::context::{NodeContextWithTime, instant_before};
use crate::effect::{MediaSide, SIDES};
use crate::id::CallId;
use crate::media::bridge::{AudioServicesBridge, BridgeMember, RecordingPauses};
use crate::media::{AllowedCodecs, Media};
pub(crate) use crate::stored::StoredProfile as Profile;
use crate::stored::{StoredMember, StoredRecording, StoredServices};
use primitives::clock::Instant;
use routing::CallOrigin;
use schema::{Announcements, Dtmf, Trunk};
use sip::sdp::{NO_TELEPHONE_EVENT, RtpPayloadFormat, codec_name};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use transcoder::{Codec, Digit};

/// The codecs that a party allows, normalised to their registered names: rows from older releases may use other names.
pub(crate) fn codecs_of(party: CallOrigin<'_>) -> AllowedCodecs {
    let codecs = party.codecs();
    (!codecs.is_empty()).then(|| codecs.iter().map(|name| Arc::from(codec_name(name).unwrap_or(name))).collect())
}

/// The announcements of a party's account.
fn announcements_of_party<'v>(context: &NodeContextWithTime<'v>, party: CallOrigin<'_>) -> Option<&'v Announcements> {
    context.view.account(party.account()?)?.announcements.as_deref()
}

impl Profile {
    /// The settings of a party. Codec lists do not restrict emergency calls, and nothing is played into them.
    pub(crate) fn of_party(context: &NodeContextWithTime<'_>, party: CallOrigin<'_>, is_emergency: bool) -> Self {
        let trunk = party.trunk();
        let account = if is_emergency { None } else { announcements_of_party(context, party) };
        let is_menu =
            trunk.is_some_and(|trunk| trunk.menu().or(trunk.voicemail()).is_some() || trunk.is_queue_or_room());
        let is_echo = trunk.is_some_and(Trunk::is_echo);
        let is_stream =
            is_echo || trunk.is_some_and(|trunk| trunk.stream().is_some() || *trunk.name == *Trunk::BRIDGE_NAME);
        let codecs = if is_emergency { Default::default() } else { codecs_of(party).unwrap_or_default() };
        // The engine hands the call those digits that it would send in INFO.
        let dtmf = party.dtmf().or((is_menu || is_stream).then_some(Dtmf::Info));
        Self {
            codecs: codecs.iter().map(ToString::to_string).collect(),
            licensed: trunk.map(|trunk| trunk.licensed_codecs.clone()).unwrap_or_default(),
            dtmf: dtmf.map(|it| it.as_str().into()),
            is_menu,
            is_stream,
            is_echo,
            announcement: trunk.and_then(Trunk::announcement).map(String::from),
            hold: account.and_then(|account| account.hold.as_deref()).map(String::from),
            low_balance: account.and_then(|account| account.low_balance.as_deref()).map(String::from),
            ringback: account.and_then(|account| account.ringback.as_deref()).map(String::from),
            ..Self::default()
        }
    }

    /// The settings of the local party, when it stands in for a callee that has not answered.
    pub(crate) fn of_local_party() -> Self {
        Self { announcement: Some(String::new()), ..Self::default() }
    }

    /// The configured DTMF method.
    pub(super) fn dtmf_method(&self) -> Option<Dtmf> {
        self.dtmf.as_deref().and_then(Dtmf::of_word)
    }

    /// Whether the local party answers for this party.
    pub(super) const fn is_local(&self) -> bool {
        (self.announcement.is_some() && !self.is_interrupted) || self.is_menu || self.is_stream
    }

    /// Whether the party is a menu or a stream, which takes digits however the other party sends them.
    pub(super) const fn accepts_any_dtmf_method(&self) -> bool {
        self.is_menu || self.is_stream
    }

    /// Whether anything may be played because of this party.
    fn may_play_audio(&self) -> bool {
        self.is_menu
            || [&self.announcement, &self.hold, &self.low_balance, &self.ringback].iter().any(|name| name.is_some())
    }

    /// The codec of a format, if this node can and may decode and encode it for the party.
    pub(super) fn convertible_codec(&self, payload: &RtpPayloadFormat<'_>) -> Option<Codec> {
        let is_enabled = |codec: &Codec| self.licensed.iter().any(|name| name == codec.name());
        // The check for a library loads it, so it comes last.
        convertible_codec(payload)
            .or_else(|| codec_of(payload).filter(|codec| is_enabled(codec) && codec.is_available()))
    }

    /// Whether the party's codec list allows a format.
    pub(super) fn allows_format(&self, payload: &RtpPayloadFormat<'_>) -> bool {
        let lists = |name: &str| self.codecs.iter().any(|codec| codec.eq_ignore_ascii_case(name));
        self.codecs.is_empty() || if is_event(payload) { !lists(NO_TELEPHONE_EVENT) } else { lists(payload.name) }
    }
}

/// Whether a format is RFC 4733 events.
pub(super) fn is_event(payload: &RtpPayloadFormat<'_>) -> bool {
    payload.name.eq_ignore_ascii_case("telephone-event")
}

/// The codec of a format, if the engine knows it.
pub(super) fn codec_of(payload: &RtpPayloadFormat<'_>) -> Option<Codec> {
    Codec::described(payload.name, payload.fmtp).filter(|codec| codec.clock_hz() == payload.clock)
}

/// The codec of a format, if this node can decode and encode it for any party.
pub(super) fn convertible_codec(payload: &RtpPayloadFormat<'_>) -> Option<Codec> {
    codec_of(payload).filter(|codec| Codec::STANDARD.contains(codec) && codec.is_available())
}

/// Whether a packet in one format is also valid in the other. The two framings of AMR are not (RFC 4867 §8.3.1).
pub(super) fn same_format(one: &RtpPayloadFormat<'_>, other: &RtpPayloadFormat<'_>) -> bool {
    one.same_codec(other) && codec_of(one) == codec_of(other)
}

/// The media services of a call. Most calls have none.
#[derive(Clone, Debug, Default)]
pub(crate) struct MediaServices {
    pub(super) profiles: [Profile; 2],
    /// The legs may use different codecs.
    pub(super) transcodes: bool,
    /// Transcoding is configured, but the engine's CPU budget was spent when the attempt began.
    lacks_budget: bool,
    /// The digits that wait to be sent in INFO, each with its receiver. They are not replicated.
    pub(crate) outgoing_digits: VecDeque<(MediaSide, Digit)>,
    pub(super) bridge: AudioServicesBridge,
}

impl MediaServices {
    /// The services between the parties of legs A and B, if they configure any. An emergency call ignores the budget.
    pub(crate) fn between_parties(
        context: &NodeContextWithTime<'_>,
        parties: [Option<CallOrigin<'_>>; 2],
        is_emergency: bool,
    ) -> Option<Self> {
        let trunks = || parties.iter().flatten().filter_map(|party| party.trunk());
        let has_sounds = |it: &Announcements| it.hold.is_some() || it.low_balance.is_some() || it.ringback.is_some();
        let plays = |party: &CallOrigin<'_>| announcements_of_party(context, *party).is_some_and(has_sounds);
        let is_configured = |trunk: &Trunk| trunk.has_media_services() || trunk.is_local_party();
        let converts = |party: &CallOrigin<'_>| party.transcodes() || party.dtmf().is_some();
        (trunks().any(is_configured) || parties.iter().flatten().any(|party| converts(party) || plays(party))).then(
            || {
                let wants = parties.iter().flatten().any(|party| party.transcodes());
                let lacks_budget = wants && !is_emergency && context.settings.engine_budget.is_spent();
                Self {
                    transcodes: wants && !lacks_budget,
                    lacks_budget,
                    ..Self::with_transcoding(context, parties, is_emergency)
                }
            },
        )
    }

    /// Like [`Self::between_parties`], with transcoding even if neither party asks for it.
    pub(crate) fn with_transcoding(
        context: &NodeContextWithTime<'_>,
        parties: [Option<CallOrigin<'_>>; 2],
        is_emergency: bool,
    ) -> Self {
        let profiles =
            parties.map(|party| party.map(|party| Profile::of_party(context, party, is_emergency)).unwrap_or_default());
        Self { transcodes: true, ..Self::from_profiles(profiles) }
    }

    /// The services of parties with these settings, without transcoding.
    pub(crate) fn from_profiles(profiles: [Profile; 2]) -> Self {
        Self { profiles, ..Self::default() }
    }

    /// Whether the switch itself is one of the parties.
    pub(super) fn has_local_party(&self) -> bool {
        self.profiles.iter().any(Profile::is_local)
    }

    fn needs_clear_audio(&self) -> bool {
        self.negotiates_per_leg()
            || self.bridge.has_recording_or_members()
            || self.profiles.iter().any(Profile::may_play_audio)
    }

    pub(super) fn profile(&self, side: MediaSide) -> &Profile {
        &self.profiles[side.index()]
    }

    /// Whether either party has a configured DTMF method.
    pub(super) fn converts_digits(&self) -> bool {
        self.profiles.iter().any(|profile| profile.dtmf.is_some())
    }

    /// Whether the switch plays and takes digits in place of a real party.
    pub(super) fn has_interrupted_party(&self) -> bool {
        self.profiles.iter().any(|profile| profile.is_interrupted)
    }

    /// Whether each leg negotiates its own formats.
    pub(super) fn negotiates_per_leg(&self) -> bool {
        self.transcodes || self.converts_digits()
    }

    /// Converts the services to their form in a checkpoint.
    pub(crate) fn to_stored(&self, now: Instant) -> StoredServices {
        let bridge = &self.bridge;
        let is_paused = self.bridge.unpaused_recordings().is_some();
        let member =
            |BridgeMember { other_call, side, account, received, is_listener, .. }: &BridgeMember| StoredMember {
                call: other_call.to_string(),
                is_with_b: *side == MediaSide::B,
                is_listener: *is_listener,
                paused: received.report.paused.clone(),
                is_emergency: received.report.is_emergency,
                account: account.clone(),
            };
        StoredServices {
            profiles: self.profiles.to_vec(),
            transcodes: self.transcodes,
            played_ms: bridge.playback_position(now).map(|played| played.as_millis() as u64),
            has_warned: bridge.has_warned,
            recording: bridge.recording.as_deref().map(|it| StoredRecording { is_paused, ..it.clone() }),
            pauses: bridge.pauses.as_ref().map(|pauses| pauses.stored.clone()),
            members: bridge.members.iter().map(member).collect(),
            mailboxes: bridge.mailboxes.iter().map(|session| session.at.clone()).collect(),
        }
    }

    /// The reverse of [`Self::to_stored`], for a checkpoint of the call `id` that is `age` old.
    pub(crate) fn from_stored(stored: StoredServices, id: CallId, now: Instant, age: Duration) -> Self {
        let member = |StoredMember { call, is_with_b, is_listener, paused, is_emergency, account }| {
            let report = proto::BridgeReport {
                is_listener,
                paused,
                is_emergency,
                account,
                is_moving: true,
                ..Default::default()
            };
            Some(BridgeMember::new(id, CallId::parse(call.as_bytes())?, SIDES[usize::from(is_with_b)], report, now))
        };
        let bridge = AudioServicesBridge {
            restored_playback_start: stored.played_ms.map(|ms| instant_before(now, Duration::from_millis(ms) + age)),
            has_warned: stored.has_warned,
            pauses: RecordingPauses::from_stored(
                stored.pauses,
                stored.recording.as_ref().is_some_and(|it| it.is_paused),
            ),
            recording: stored.recording.map(|recording| Box::new(recording.with_derived_destinations())),
            members: stored.members.into_iter().filter_map(member).collect(),
            mailboxes: stored.mailboxes.into_iter().map(Into::into).collect(),
            ..AudioServicesBridge::default()
        };
        Self {
            transcodes: stored.transcodes,
            bridge,
            ..Self::from_profiles(stored.profiles.try_into().unwrap_or_default())
        }
    }
}

/// Replaces a call's services. A call that had any keeps its bridge and at least an empty set, so that its engine is
/// still switched off.
pub(super) fn replace_services(services: &mut Option<Box<MediaServices>>, new: Option<MediaServices>) {
    *services = match services.take() {
        Some(mut old) => {
            let mut new = new.unwrap_or_default();
            old.bridge.add_recording(new.bridge.recording.take());
            Some(Box::new(MediaServices { bridge: old.bridge, ..new }))
        }
        None => new.map(Box::new),
    };
}

impl Media {
    /// Sets the services for the next attempt.
    pub(crate) fn set_services(&mut self, services: Option<MediaServices>) {
        replace_services(&mut self.services, services);
    }

    /// Returns to an earlier copy of this state. What is playing continues.
    pub(crate) fn return_to_earlier_state(&mut self, mut earlier: Self) {
        let mut services = self.services.take();
        let wanted = earlier.services.take();
        replace_services(&mut services, wanted.map(|wanted| *wanted));
        // The SDP version must advance past that of any ringback (RFC 3264 §8).
        std::mem::swap(&mut earlier.legs[0].local, &mut self.legs[0].local);
        *self = Self { services, ..earlier };
    }

    /// Sets the services of an answered call for a new party on `side`. `is_known` says for each leg whether `new` has
    /// its party's settings.
    pub(crate) fn change_services(&mut self, side: MediaSide, new: Option<MediaServices>, is_known: [bool; 2]) {
        let Some(services) = &mut self.services else { return self.set_services(new) };
        let mut new = new.unwrap_or_default();
        let stays = side.other().index();
        new.profiles[stays].sends_info = services.profiles[stays].sends_info;
        // A local party's profile has its current prompt.
        if !is_known[stays] || services.profiles[stays].is_local() {
            new.profiles[stays] = services.profiles[stays].clone();
        }
        // The parties of two linked calls may have depended on the transcoding of the transferor's trunk.
        services.transcodes = new.transcodes || (services.transcodes && is_known.contains(&false));
        services.profiles = new.profiles;
    }

    /// The services, if each leg negotiates its own formats.
    pub(super) fn per_leg_services(&self) -> Option<&MediaServices> {
        self.services.as_deref().filter(|services| services.negotiates_per_leg() && !self.bypasses_relay())
    }

    /// Whether the engine may have to read the audio, so that SRTP must terminate on this node.
    pub(crate) fn needs_clear_audio(&self) -> bool {
        self.services.as_deref().is_some_and(MediaServices::needs_clear_audio)
    }

    /// Whether the switch itself is one of the parties.
    pub(crate) fn has_local_party(&self) -> bool {
        self.services.as_deref().is_some_and(MediaServices::has_local_party)
    }

    /// Whether the attempt could have been transcoded if the engine had CPU time left.
    pub(crate) fn lacks_engine_budget(&self) -> bool {
        self.services.as_ref().is_some_and(|services| services.lacks_budget)
    }
}
