//! Session timers on both legs (RFC 4028): sends our refreshes and detects expired sessions.

use crate::context::NodeContextWithTime;
use crate::core::leg::Leg;
use crate::core::transactions::RequestPurpose;
use crate::core::{CommonState, OutgoingDialogRequest};
use crate::effect::{MediaSide, SIDES};
use primitives::clock::Instant;
use sip::header::Refresher;
use sip::session_timer::{SessionTimer, SessionTimerAction, SessionTimerPolicy};
use sip::{Message, MessageBuilder, Name};
use std::time::Duration;

/// The limit on consecutive unanswered refreshes. Signalling to a party may be blocked for a minute while its media
/// still flows.
const MAX_UNANSWERED_REFRESHES: u8 = 3;

/// The minimum delay before retrying a failed refresh. For a long session the delay is a tenth of the interval.
const MIN_REFRESH_RETRY_DELAY: Duration = Duration::from_secs(10);

/// When the next session timer is due.
pub(crate) fn poll_timeout(core: &CommonState) -> Option<Instant> {
    core.paths.first()?.legs.iter().filter_map(|leg| leg.timer.as_ref()?.poll_timeout()).min()
}

/// Turns each timer that is due into a refresh a second later. An unanswered refresh still ends the session.
pub(crate) fn delay(core: &mut CommonState, now: Instant) {
    for leg in core.paths.iter_mut().take(1).flat_map(|path| &mut path.legs).filter(|leg| leg.unanswered == 0) {
        let Some(due) = leg.timer.filter(|timer| timer.poll_timeout().is_some_and(|at| at <= now)) else { continue };
        let mut timer = SessionTimer::new(now, due.seconds(), true);
        timer.retry_after(now, Duration::from_secs(1));
        leg.start_timer(now, Some(timer));
    }
}

/// Sends the refreshes that are due. Returns the side whose session has expired, if any.
pub(crate) fn on_timer(core: &mut CommonState, env: &NodeContextWithTime<'_>) -> Option<MediaSide> {
    for side in SIDES {
        let leg = core.paths.first_mut()?.leg_mut(side);
        let Some(timer) = leg.timer.as_mut() else { continue };
        match timer.handle_timeout(env.now.mono) {
            SessionTimerAction::Expired if timer.we_refresh() && leg.unanswered > 0 => return Some(side),
            SessionTimerAction::Expired => {
                // The peer may have forgotten its refresh, or in a short session ours may still be pending. Either way
                // the call ends with the full interval at the latest (RFC 4028 §10).
                let is_asked = timer.we_refresh();
                if !timer.allow_grace(env.now.mono) {
                    return Some(side);
                }
                if !is_asked {
                    refresh(core, env, side);
                }
            }
            SessionTimerAction::Refresh => refresh(core, env, side),
            SessionTimerAction::Nothing => {}
        }
    }
    None
}

/// Refreshes the session on `side` with an UPDATE or, if the peer does not allow UPDATE, with a re-INVITE that repeats
/// our SDP.
fn refresh(core: &mut CommonState, env: &NodeContextWithTime<'_>, side: MediaSide) {
    let body = core.media.last(side);
    let is_other_outdated = core.leg(side.other()).is_some_and(|leg| leg.is_outdated && !leg.gone);
    let may_reinvite = core.may_offer(0, side) && core.media.open_offer().is_none() && !is_other_outdated;
    let Some(leg) = core.paths.first_mut().map(|path| path.leg_mut(side)) else { return };
    let Some(timer) = leg.timer.as_mut() else { return };
    let updates = leg.updates;
    if !updates && !may_reinvite {
        // Wait for the parties' pending offer/answer exchange.
        timer.retry_after(env.now.mono, Duration::from_secs(2));
        return;
    }
    let body = body.filter(|_| !updates).unwrap_or_default();
    let request = OutgoingDialogRequest::new(
        env,
        if updates { "UPDATE" } else { "INVITE" },
        RequestPurpose::Refresh(side),
        &body,
    );
    core.request(env, side, OutgoingDialogRequest { claims_refresh: true, ..request }, |_| {});
}

/// Handles a 2xx to an INVITE or UPDATE by updating that leg's session timer.
pub(crate) fn refreshed(
    core: &mut CommonState,
    env: &NodeContextWithTime<'_>,
    (path, side): (usize, MediaSide),
    message: &Message,
) {
    let Some(path) = core.paths.get_mut(path) else { return };
    let leg = path.leg_mut(side);
    leg.unanswered = 0;
    leg.refresh(message, env.locals);
    let policy = SessionTimerPolicy { seconds: env.settings.min_se, min_seconds: env.settings.min_se };
    // A peer without session timer support omits the header. Keep refreshing anyway.
    let again = leg.timer.map(|timer| SessionTimer::new(env.now.mono, timer.seconds(), true));
    leg.start_timer(env.now.mono, policy.answered(env.now.mono, message).or(again));
}

/// Handles a rejected refresh. The peer is alive, so the timer restarts and the refresh is retried shortly.
pub(crate) fn refused(core: &mut CommonState, env: &NodeContextWithTime<'_>, side: MediaSide, message: &Message) {
    let code = message.code().unwrap_or(0);
    let now = env.now.mono;
    let back_off = (code == 491).then(|| core.back_off(now, 0, side, None).since(now));
    let Some(path) = core.paths.first_mut() else { return };
    let leg = path.leg_mut(side);
    leg.unanswered = 0;
    let has_no_update = matches!(code, 405 | 501) && std::mem::take(&mut leg.updates);
    let Some(timer) = leg.timer else { return };
    let policy = SessionTimerPolicy { seconds: timer.seconds(), min_seconds: env.settings.min_se };
    let longer = if code == 422 { policy.after_422(message) } else { None };
    let wait = if longer.is_some() || has_no_update {
        Duration::ZERO
    } else {
        back_off.unwrap_or(MIN_REFRESH_RETRY_DELAY.max(Duration::from_secs(u64::from(timer.seconds() / 10))))
    };
    let seconds = longer.map_or(timer.seconds(), |policy| policy.seconds);
    let mut timer = SessionTimer::new(env.now.mono, seconds, true);
    timer.retry_after(env.now.mono, wait);
    leg.start_timer(env.now.mono, Some(timer));
}

/// Handles an unanswered refresh and returns whether it will be retried. Some user agents ignore UPDATE although they
/// allow it.
pub(crate) fn unanswered(core: &mut CommonState, env: &NodeContextWithTime<'_>, side: MediaSide) -> bool {
    let Some(leg) = core.paths.first_mut().map(|path| path.leg_mut(side)) else { return false };
    leg.updates = false;
    leg.unanswered += 1;
    if let Some(timer) = leg.timer.as_mut() {
        timer.retry_after(env.now.mono, MIN_REFRESH_RETRY_DELAY);
    }
    leg.unanswered < MAX_UNANSWERED_REFRESHES
}

/// Negotiates the session timer for our 2xx to `request`, writes it into `reply` and starts it (RFC 4028 §9). `own` is
/// our policy for a new dialog. There is no timer if neither side wants one.
pub(crate) fn agree_session(
    env: &NodeContextWithTime<'_>,
    reply: &mut MessageBuilder,
    leg: &mut Leg,
    request: &Message,
    own: Option<SessionTimerPolicy>,
) {
    let min_seconds = env.settings.min_se;
    let asked = request.session_expires().map(|_| env.settings.session_expires.max(min_seconds));
    // Without the interval of a running timer, it would stop at the peer but not here (RFC 4028 §7.2).
    let seconds = asked.or(leg.timer.map(|timer| timer.seconds()));
    let policy = own.or(seconds.map(|seconds| SessionTimerPolicy { seconds, min_seconds }));
    let Some(agreed) = policy.and_then(|policy| policy.answer(env.now.mono, request).ok()) else { return };
    let refresher = match agreed.session_expires.refresher {
        Some(Refresher::Uac) => ";refresher=uac",
        Some(Refresher::Uas) => ";refresher=uas",
        None => "",
    };
    reply.add(Name::SessionExpires, format_args!("{}{refresher}", agreed.session_expires.seconds));
    if agreed.require {
        reply.add(Name::Require, "timer");
    }
    leg.start_timer(env.now.mono, Some(agreed.timer));
}

/// Rejects a request with 422 if its session interval is below our minimum (RFC 4028 §9), and returns whether it is.
pub(crate) fn refuse_too_short(
    core: &mut CommonState,
    env: &NodeContextWithTime<'_>,
    server: u32,
    request: &Message,
) -> bool {
    let policy = SessionTimerPolicy { seconds: env.settings.min_se, min_seconds: env.settings.min_se };
    let is_too_short = request.session_expires().is_some() && policy.answer(env.now.mono, request).is_err();
    if is_too_short {
        core.refuse_with(env, server, 422, |reply| reply.add(Name::MinSe, env.settings.min_se));
    }
    is_too_short
}
