//! Plays the reason for a rejection to the caller as early media, and then rejects the call. It is never answered, so
//! it is not charged. A node that takes it over routes it again.

use crate::context::NodeContextWithTime;
use crate::core::encryption::{link_of, srtp_policy_of};
use crate::core::event::StateMachineEvent;
use crate::core::{CommonState, reliability};
use crate::effect::RelayPortRequest;
use crate::media::{ANNOUNCEMENT_PADDING, KeyExchangeProperties, MediaServices, Profile, place};
use crate::record::CDR_REASON_NO_CREDIT;
use crate::setup::dialling::FailedAttempt;
use crate::setup::{early_media, final_response};
use crate::state::{ClearingState, State};
use primitives::clock::Instant;
use prompts::Sound;
use routing::Refusal;
use schema::Srtp;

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
    fn send(self, core: &mut CommonState, env: &NodeContextWithTime<'_>) -> State {
        match self {
            Self::Unrouted(refusal) => {
                ClearingState::refused(core, env, refusal.sip_code(), u16::from(refusal.q850()), &refusal.to_string())
            }
            Self::Failed(failed) => ClearingState::failed(core, env, &failed),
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
    pub(super) fn enter(core: &mut CommonState, env: &NodeContextWithTime<'_>, rejection: Rejection) -> State {
        let Some(sound) = sound_for(core, env, &rejection) else { return rejection.send(core, env) };
        if let Rejection::Failed(failed) = &rejection {
            core.resources.release_egress(&mut core.out, failed.attempt.number);
            core.forget_paths(env);
        }
        let (Some(caller), Ok(Some(offer))) = (core.caller.clone(), core.callers_offer()) else {
            return rejection.send(core, env);
        };
        core.media.set_services(Some(MediaServices::of([Profile::default(), Profile::local()])));
        let (links, maker) =
            ([link_of(env, Some(&offer), &caller.flow), KeyExchangeProperties::default()], core.key_maker(env));
        core.media.security = None;
        core.media.secure([srtp_policy_of(&caller.source, false), Srtp::Off], links, maker);
        let state = Box::new(Self { until: env.now.mono + env.settings.max_wait, rejection, sound });
        let heard = caller.flow.remote.ip();
        let ports =
            core.media.wanted(offer.media_count(), [env.locals.media_peer(heard, place(heard, Some(&offer))); 2]);
        if core.resources.is_anchored() || ports.iter().flatten().all(RelayPortRequest::fits) {
            return state.play(core, env);
        }
        core.resources.anchor(&mut core.out, ports);
        State::Announcing(state)
    }

    fn play(mut self: Box<Self>, core: &mut CommonState, env: &NodeContextWithTime<'_>) -> State {
        if early_media::play(core, env, self.sound.clone(), false).is_none() {
            return self.rejection.send(core, env);
        }
        self.until = env.now.mono + self.sound.duration() + 2 * ANNOUNCEMENT_PADDING;
        State::Announcing(self)
    }

    pub(super) fn on_event(
        self: Box<Self>,
        core: &mut CommonState,
        env: &NodeContextWithTime<'_>,
        event: StateMachineEvent,
    ) -> State {
        if let StateMachineEvent::Anchored(Some(ports)) = event {
            core.media.anchor(ports);
            return self.play(core, env);
        }
        // The CDR keeps the reason for the rejection, although the caller did not wait for it.
        if let StateMachineEvent::Cancelled { .. } = event {
            core.end.is_ended_by_party = true;
            final_response::refuse(core, env, 487, 16);
        }
        let is_over = matches!(
            event,
            StateMachineEvent::Cancelled { .. } | StateMachineEvent::Anchored(None) | StateMachineEvent::Hangup { .. }
        );
        if is_over || env.now.mono >= self.until { self.rejection.send(core, env) } else { State::Announcing(self) }
    }
}

/// The announcement of the caller's account for a rejection, if it can be played.
fn sound_for(core: &CommonState, env: &NodeContextWithTime<'_>, rejection: &Rejection) -> Option<Sound> {
    let account = env.view.account(&core.caller.as_ref()?.source.account())?;
    let occasions = account.announcements.as_deref()?;
    let is_unknown = |code| matches!(code, 404 | 410 | 484 | 604);
    let name = match rejection {
        Rejection::Failed(failed) if *failed.ending.reason == *CDR_REASON_NO_CREDIT => &occasions.no_credit,
        Rejection::Failed(failed) if is_unknown(failed.failure.reject().code) => &occasions.unknown_number,
        Rejection::Unrouted(refusal) if refusal.is_forbidden() => &occasions.not_allowed,
        Rejection::Unrouted(refusal) if is_unknown(refusal.sip_code()) => &occasions.unknown_number,
        Rejection::Failed(_) | Rejection::Unrouted(_) => return None,
    };
    let sound = env.view.tables().sound(name.as_ref()?)?;
    (reliability::has_offer(core) && !core.is_placed() && !env.settings.engine_budget.is_spent()).then_some(sound)
}
