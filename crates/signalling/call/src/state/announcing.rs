//! Plays the reason for a rejection to the caller as early media, and then rejects the call. It is never answered, so
//! it is not charged. A node that takes it over routes it again.

use crate::context::NodeContextWithTime;
use crate::core::encryption::{key_exchange_properties_of, srtp_policy_of};
use crate::core::event::StateMachineEvent;
use crate::core::{CommonState, reliability};
use crate::effect::RelayPortRequest;
use crate::media::{ANNOUNCEMENT_PADDING, KeyExchangeProperties, MediaServices, Profile, party_media_address};
use crate::record::CDR_REASON_NO_CREDIT;
use crate::setup::dialling::FailedAttempt;
use crate::setup::{early_media, final_response};
use crate::state::{ClearingState, State};
use primitives::clock::Instant;
use prompts::Sound;
use routing::Refusal;
use schema::Srtp;
use sip::{q850, status};

/// Why a call is rejected.
#[derive(Clone, Debug)]
pub(super) enum Rejection {
    /// Routing found no attempt.
    Unrouted(Refusal),
    /// The last attempt failed.
    Failed(Box<FailedAttempt>),
}

impl Rejection {
    /// Sends the final response and writes the CDR.
    fn send_and_write_cdr(self, core: &mut CommonState, context: &NodeContextWithTime<'_>) -> State {
        match self {
            Self::Unrouted(refusal) => ClearingState::reject_before_dialling(
                core,
                context,
                refusal.sip_code(),
                u16::from(refusal.q850()),
                &refusal.to_string(),
            ),
            Self::Failed(failed) => ClearingState::after_failed_attempt(core, context, &failed),
        }
    }
}

/// The state of a call whose rejection is being announced.
#[derive(Clone, Debug)]
pub(crate) struct AnnouncingRejectionState {
    /// When the announcement is over, or the wait for relay ports times out.
    pub(super) until: Instant,
    rejection: Rejection,
    sound: Sound,
}

impl AnnouncingRejectionState {
    /// Rejects a call, after an announcement if the caller's account has one.
    pub(super) fn reject_call(
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        rejection: Rejection,
    ) -> State {
        let Some(sound) = sound_for(core, context, &rejection) else {
            return rejection.send_and_write_cdr(core, context);
        };
        if let Rejection::Failed(failed) = &rejection {
            core.resources.release_egress_channel(&mut core.effects, failed.attempt.number);
            core.drop_early_dialogs(context);
        }
        let (Some(caller), Ok(Some(offer))) = (core.caller.clone(), core.callers_offer()) else {
            return rejection.send_and_write_cdr(core, context);
        };
        core.media.set_services(Some(MediaServices::from_profiles([Profile::default(), Profile::of_local_party()])));
        let links = [key_exchange_properties_of(context, Some(&offer), &caller.flow), KeyExchangeProperties::default()];
        let key_generator = core.create_key_generator(context);
        core.media.security = None;
        core.media.set_srtp_policies([srtp_policy_of(&caller.source, false), Srtp::Off], links, key_generator);
        let state = Box::new(Self { until: context.now.mono + context.settings.max_wait, rejection, sound });
        let heard = caller.flow.remote.ip();
        let ports = core.media.needed_ports(
            offer.media_count(),
            [context.locals.peer_ip_for_media_routing(heard, party_media_address(heard, Some(&offer))); 2],
        );
        if core.resources.has_relay_ports() || ports.iter().flatten().all(RelayPortRequest::can_keep_advertised_address)
        {
            return state.play_announcement(core, context);
        }
        core.resources.request_relay_ports(&mut core.effects, ports);
        State::Announcing(state)
    }

    fn play_announcement(mut self: Box<Self>, core: &mut CommonState, context: &NodeContextWithTime<'_>) -> State {
        if early_media::play_with_183(core, context, self.sound.clone(), false).is_none() {
            return self.rejection.send_and_write_cdr(core, context);
        }
        self.until = context.now.mono + self.sound.duration() + 2 * ANNOUNCEMENT_PADDING;
        State::Announcing(self)
    }

    pub(super) fn on_event(
        self: Box<Self>,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        event: StateMachineEvent,
    ) -> State {
        if let StateMachineEvent::Anchored(Some(ports)) = event {
            core.media.set_relay_ports(ports);
            return self.play_announcement(core, context);
        }
        // The CDR keeps the reason for the rejection, although the caller did not wait for it.
        if let StateMachineEvent::Cancelled { .. } = event {
            core.end.is_ended_by_party = true;
            final_response::reject_invite(core, context, status::REQUEST_TERMINATED, q850::NORMAL_CLEARING);
        }
        let is_over = matches!(
            event,
            StateMachineEvent::Cancelled { .. } | StateMachineEvent::Anchored(None) | StateMachineEvent::Hangup { .. }
        );
        if is_over || context.now.mono >= self.until {
            self.rejection.send_and_write_cdr(core, context)
        } else {
            State::Announcing(self)
        }
    }
}

/// The announcement of the caller's account for a rejection, if it can be played.
fn sound_for(core: &CommonState, context: &NodeContextWithTime<'_>, rejection: &Rejection) -> Option<Sound> {
    let account = context.view.account(&core.caller.as_ref()?.source.account_name())?;
    let occasions = account.announcements.as_deref()?;
    let is_unknown = |code| {
        matches!(code, status::NOT_FOUND | status::GONE | status::ADDRESS_INCOMPLETE | status::DOES_NOT_EXIST_ANYWHERE)
    };
    let name = match rejection {
        Rejection::Failed(failed) if *failed.ending.reason == *CDR_REASON_NO_CREDIT => &occasions.no_credit,
        Rejection::Failed(failed) if is_unknown(failed.failure.reject().code) => &occasions.unknown_number,
        Rejection::Unrouted(refusal) if refusal.is_forbidden() => &occasions.not_allowed,
        Rejection::Unrouted(refusal) if is_unknown(refusal.sip_code()) => &occasions.unknown_number,
        Rejection::Failed(_) | Rejection::Unrouted(_) => return None,
    };
    let sound = context.view.tables().sound(name.as_ref()?)?;
    (reliability::has_offer(core) && !core.is_placed_by_api() && !context.settings.engine_budget.is_spent())
        .then_some(sound)
}
