//! Decides the media services, recording, encryption and codec lists between a new party and the one that it meets.
//!
//! Every party passes through [`CommonState::apply_media_settings_of_parties`], whether it is dialled, transferred to,
//! or joins with Replaces.

use crate::context::NodeContextWithTime;
use crate::core::CommonState;
use crate::core::encryption::{create_key_generator, key_exchange_properties_of, srtp_policy_of};
use crate::core::pending::TransferCodecStage;
use crate::effect::MediaSide;
use crate::identity::source::TrunkOrUser;
use crate::media::{
    AllowedCodecs, KeyExchangeProperties, Media, MediaServices, Recording, codecs_of, has_usable_keys, uses_dtls_srtp,
};
use routing::CallOrigin;
use schema::{Number, Srtp, Trunk};
use std::sync::Arc;

/// A party that is about to enter the call.
pub(crate) struct MediaPairingParty<'a> {
    pub(crate) side: MediaSide,
    /// `None` for another call of ours, which applies the settings of its own party.
    pub(crate) source: Option<TrunkOrUser>,
    pub(crate) key_exchange: KeyExchangeProperties,
    /// The first and the last DID on the way to it.
    pub(crate) dids: [Option<&'a Arc<Number>>; 2],
    /// The call gets relay ports for it, if it has none yet.
    pub(crate) needs_relay: bool,
    /// It cannot answer the other party's keys, for example because it has made an offer itself.
    pub(crate) needs_own_keys: bool,
    /// Its offer, if it has called in.
    pub(crate) offer: Option<&'a sip::sdp::SessionDescription>,
    pub(crate) is_emergency: bool,
}

/// The media services between the parties with these `origins`, leg A's first.
fn services_for_parties(
    context: &NodeContextWithTime<'_>,
    origins: [Option<CallOrigin<'_>>; 2],
    is_emergency: bool,
    transcodes: bool,
) -> Option<MediaServices> {
    if transcodes {
        Some(MediaServices::with_transcoding(context, origins, is_emergency))
    } else {
        MediaServices::between_parties(context, origins, is_emergency)
    }
}

impl CommonState {
    /// Describes a party that enters through Replaces.
    pub(crate) fn describe_joining_party(
        &self,
        side: MediaSide,
        source: Option<TrunkOrUser>,
        key_exchange: KeyExchangeProperties,
    ) -> MediaPairingParty<'static> {
        let is_emergency = self.is_emergency();
        MediaPairingParty {
            side,
            source,
            key_exchange,
            dids: [None; 2],
            needs_relay: false,
            needs_own_keys: false,
            offer: None,
            is_emergency,
        }
    }

    /// The party that a new one on `side` would meet.
    pub(crate) fn opposite_party(&self, side: MediaSide) -> Option<TrunkOrUser> {
        if side == MediaSide::B && self.is_placed_by_api() {
            return Some(placeholder_caller(&self.caller.as_ref()?.source));
        }
        if self.setup.invite.is_some() {
            Some(self.caller.as_ref()?.source.clone())
        } else {
            self.party_on_side(side.other())
        }
    }

    /// Whether the call may be transcoded between these `parties` although neither has asked for that.
    pub(crate) fn may_transcode(&self, context: &NodeContextWithTime<'_>, parties: [Option<&TrunkOrUser>; 2]) -> bool {
        let is_forbidden = parties.into_iter().filter_map(|party| party?.trunk()).any(|it| it.no_automatic_transcoding);
        !(is_forbidden || context.settings.engine_budget.is_spent())
            || self.is_emergency()
            || self
                .setup
                .route
                .as_ref()
                .and_then(|route| route.requester.as_ref())
                .is_some_and(|it| it.caller.is_emergency)
    }

    fn needs_transcoding(
        &self,
        new: &MediaPairingParty<'_>,
        callers_offer: Option<&sip::sdp::SessionDescription>,
    ) -> bool {
        let others = || callers_offer.cloned().or_else(|| self.media.sdp_with_dropped_codecs(new.side.other()));
        self.change.transfer.as_ref().is_some_and(|transfer| transfer.codecs == TransferCodecStage::Transcoded)
            || new
                .offer
                .is_some_and(|offer| others().is_some_and(|others| crate::media::lacks_common_codec(offer, &others)))
    }

    /// Applies both parties' settings to the `handover`, or without one to the call's own media. Returns the new
    /// party's SRTP policy, and the recording that the call needs once that party is in it.
    pub(crate) fn apply_media_settings_of_parties(
        &mut self,
        context: &NodeContextWithTime<'_>,
        new: &MediaPairingParty<'_>,
        handover: Option<&mut Media>,
    ) -> (Srtp, Option<Recording>) {
        let MediaPairingParty { side, is_emergency, .. } = *new;
        let other = self.opposite_party(side);
        let callers_offer = self.callers_offer().ok().flatten();
        let is_exempt = handover.is_some() || self.setup.invite.is_some() || self.has_emergency_exemption();
        let transcodes = self.needs_transcoding(new, callers_offer.as_deref())
            && self.may_transcode(context, [other.as_ref(), new.source.as_ref()]);
        let unanswered = if self.setup.invite.is_some() { self.caller.as_deref() } else { None };
        self.media.hides_peers |=
            !is_emergency && other.iter().chain(&new.source).any(|it| context.view.is_carrier(it.to_routing_origin()));
        let hides_peers = self.media.hides_peers;
        let media = handover.unwrap_or(&mut self.media);
        media.hides_peers = hides_peers;
        let parties = [other.as_ref(), new.source.as_ref()];
        // Codec lists do not restrict emergency calls.
        let codecs = if is_emergency { [None, None] } else { codecs_between(order_by_side(side, parties)) };
        media.set_allowed_codecs(codecs);

        let origins = parties.map(|party| party.map(TrunkOrUser::to_routing_origin));
        let recording = Recording::requested_by(origins, new.dids, is_emergency);
        let is_relayed = new.needs_relay || recording.is_some() || !media.bypasses_relay();
        let services = services_for_parties(context, order_by_side(side, origins), is_emergency, transcodes);
        let services = if is_relayed { services } else { None };
        if unanswered.is_some() {
            media.set_services(services);
            media.security = None;
        } else {
            media.change_services(side, services, order_by_side(side, parties.map(|party| party.is_some())));
        }

        // A test number must not lift the rules of a recording that has already begun.
        if is_emergency && is_exempt {
            media.make_recording_optional_and_unannounced();
        }

        let [configured, srtp] = parties.map(|party| party.map_or(Srtp::Off, |it| srtp_policy_of(it, is_emergency)));
        // If the media bypasses the relay, encryption is up to the endpoints.
        let srtp = if is_relayed { srtp } else { Srtp::Off };
        let in_force = media.security_of(side.other());
        let (others_srtp, others_link) = in_force.unwrap_or_else(|| {
            let link =
                unanswered.map(|caller| key_exchange_properties_of(context, callers_offer.as_deref(), &caller.flow));
            (configured, link.unwrap_or_default())
        });
        let shakes =
            (others_link.uses_dtls_srtp || new.key_exchange.uses_dtls_srtp) && context.settings.fingerprint.is_some();
        let could_pass = [configured, srtp] == [Srtp::Off; 2] && !shakes && context.settings.clear_keys;
        // The keys of the leg between two of our calls say nothing about a party.
        let others_sdp = || {
            callers_offer
                .clone()
                .or_else(|| other.as_ref().and(media.last_received_description(side.other())).map(Arc::new))
        };
        let has_sdes = || is_relayed && others_sdp().is_some_and(|sdp| has_usable_keys(&sdp) && !uses_dtls_srtp(&sdp));
        // Some phones ignore a new key, so a phone gets one of ours, which outlasts its peer.
        let has_phone = parties.iter().any(|party| matches!(party, Some(TrunkOrUser::User(_))));
        let needs_clear_audio = recording.is_some() || media.needs_clear_audio() || new.needs_own_keys;
        if could_pass && !needs_clear_audio && in_force.is_none() && !(has_phone && has_sdes()) {
            return (srtp, recording);
        }
        let mut policies = [others_srtp, if new.source.is_some() { srtp } else { Srtp::Optional }];
        if (could_pass || needs_clear_audio) && has_sdes() {
            // The keys cannot pass end to end, so each leg is encrypted separately instead of losing its encryption.
            policies = policies.map(|policy| policy.max(Srtp::Optional));
        } else if unanswered.is_none() && in_force.is_none() && has_sdes() {
            // The remaining party's keys have passed end to end so far, possibly on the plain RTP profile.
            policies[0] = others_srtp.max(Srtp::Optional);
        }
        let key_generator = create_key_generator(context, self.id, &mut self.rng);
        media.set_srtp_policies(
            order_by_side(side, policies),
            order_by_side(side, [others_link, new.key_exchange]),
            key_generator,
        );
        media.allow_webrtc_video(order_by_side(side, parties.map(has_webrtc_video)));
        if unanswered.is_none() && in_force.is_none() {
            media.require_new_key_in_next_offer(side.other());
        }
        (policies[1], recording)
    }
}

/// The caller of a placed call. Its media is that of a menu, but it is recorded like the calls of its `source`.
fn placeholder_caller(source: &TrunkOrUser) -> TrunkOrUser {
    let recording = match source {
        TrunkOrUser::Trunk(trunk) => trunk.recording.clone(),
        TrunkOrUser::User(user) => user.recording.clone(),
    };
    TrunkOrUser::Trunk(Arc::new(Trunk {
        account: source.to_routing_origin().account().cloned(),
        recording,
        ..Trunk::named(Trunk::MENU_PREFIX)
    }))
}

/// Orders the values for the present party and for the new one on `side` by leg.
fn order_by_side<T>(side: MediaSide, [present, new]: [T; 2]) -> [T; 2] {
    if side == MediaSide::B { [present, new] } else { [new, present] }
}

/// Whether a party may use video if it is a browser.
pub(crate) fn has_webrtc_video(party: Option<&TrunkOrUser>) -> bool {
    matches!(party, Some(TrunkOrUser::User(user)) if user.media.as_ref().is_some_and(|media| media.webrtc_video))
}

/// The codecs that may be offered to each of two parties: those that both allow, in the order of its own.
pub(crate) fn codecs_between(parties: [Option<&TrunkOrUser>; 2]) -> [AllowedCodecs; 2] {
    let [a, b] = parties.map(|party| codecs_of(party?.to_routing_origin()));
    [(&a, &b), (&b, &a)].map(|lists| match lists {
        (None, only) | (only, None) => only.clone(),
        (Some(own), Some(others)) => Some(
            own.iter().filter(|name| others.iter().any(|other| other.eq_ignore_ascii_case(name))).cloned().collect(),
        ),
    })
}
