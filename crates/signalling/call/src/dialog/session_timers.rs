//! Session timers on both legs (RFC 4028): sends our refreshes and detects expired sessions.

use crate::context::NodeContextWithTime;
use crate::core::leg::Leg;
use crate::core::transactions::RequestPurpose;
use crate::core::{CommonState, OutgoingDialogRequest};
use crate::effect::{MediaSide, SIDES};
use primitives::clock::Instant;
use sip::header::Refresher;
use sip::session_timer::{SessionTimer, SessionTimerAction, SessionTimerPolicy};
use sip::{Message, MessageBuilder, Name, status};
use std::time::Duration;

/// The limit on consecutive unanswered refreshes. Signalling to a party may be blocked for a minute while its media
/// still flows.
const MAX_UNANSWERED_REFRESHES: u8 = 3;

/// The minimum delay before retrying a failed refresh. For a long session the delay is a tenth of the interval.
const MIN_REFRESH_RETRY_DELAY: Duration = Duration::from_secs(10);

/// When the next session timer is due.
pub(crate) fn poll_timeout(core: &CommonState) -> Option<Instant> {
    core.leg_pairs.first()?.legs.iter().filter_map(|leg| leg.timer.as_ref()?.poll_timeout()).min()
}

/// Turns each timer that is due into a refresh a second later. An unanswered refresh still ends the session.
pub(crate) fn delay_due_refreshes(core: &mut CommonState, now: Instant) {
    for leg in
        core.leg_pairs.iter_mut().take(1).flat_map(|path| &mut path.legs).filter(|leg| leg.unanswered_refreshes == 0)
    {
        let Some(due) = leg.timer.filter(|timer| timer.poll_timeout().is_some_and(|at| at <= now)) else { continue };
        let mut timer = SessionTimer::new(now, due.seconds(), true);
        timer.retry_after(now, Duration::from_secs(1));
        leg.start_session_timer(now, Some(timer));
    }
}

/// Sends the refreshes that are due. Returns the side whose session has expired, if any.
pub(crate) fn on_timer(core: &mut CommonState, context: &NodeContextWithTime<'_>) -> Option<MediaSide> {
    for side in SIDES {
        let leg = core.leg_pairs.first_mut()?.leg_mut(side);
        let Some(timer) = leg.timer.as_mut() else { continue };
        match timer.handle_timeout(context.now.mono) {
            SessionTimerAction::Expired if timer.we_refresh() && leg.unanswered_refreshes > 0 => return Some(side),
            SessionTimerAction::Expired => {
                // The peer may have forgotten its refresh, or in a short session ours may still be pending. Either way
                // the call ends with the full interval at the latest (RFC 4028 §10).
                let is_asked = timer.we_refresh();
                if !timer.allow_grace(context.now.mono) {
                    return Some(side);
                }
                if !is_asked {
                    send_refresh(core, context, side);
                }
            }
            SessionTimerAction::Refresh => send_refresh(core, context, side),
            SessionTimerAction::Nothing => {}
        }
    }
    None
}

/// Refreshes the session on `side` with an UPDATE or, if the peer does not allow UPDATE, with a re-INVITE that repeats
/// our SDP.
fn send_refresh(core: &mut CommonState, context: &NodeContextWithTime<'_>, side: MediaSide) {
    let body = core.media.last_sent_sdp(side);
    let is_other_outdated = core.leg(side.other()).is_some_and(|leg| leg.is_outdated && !leg.has_hung_up);
    let may_reinvite = core.may_offer(0, side) && core.media.side_with_open_offer().is_none() && !is_other_outdated;
    let Some(leg) = core.leg_pairs.first_mut().map(|path| path.leg_mut(side)) else { return };
    let Some(timer) = leg.timer.as_mut() else { return };
    let updates = leg.allows_update;
    if !updates && !may_reinvite {
        // Wait for the parties' pending offer/answer exchange.
        timer.retry_after(context.now.mono, Duration::from_secs(2));
        return;
    }
    let body = if updates { Default::default() } else { body.unwrap_or_default() };
    let request = OutgoingDialogRequest::new(
        context,
        if updates { "UPDATE" } else { "INVITE" },
        RequestPurpose::Refresh(side),
        &body,
    );
    core.send_dialog_request(context, side, OutgoingDialogRequest { claims_refresh: true, ..request }, |_| {});
}

/// Handles a 2xx to an INVITE or UPDATE by updating that leg's session timer.
pub(crate) fn on_refresh_accepted(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    (path, side): (usize, MediaSide),
    message: &Message,
) {
    let Some(path) = core.leg_pairs.get_mut(path) else { return };
    let leg = path.leg_mut(side);
    leg.unanswered_refreshes = 0;
    leg.refresh_remote_target(message, context.locals);
    let policy = SessionTimerPolicy { seconds: context.settings.min_se, min_seconds: context.settings.min_se };
    // A peer without session timer support omits the header. Keep refreshing anyway.
    let again = leg.timer.map(|timer| SessionTimer::new(context.now.mono, timer.seconds(), true));
    leg.start_session_timer(context.now.mono, policy.answered(context.now.mono, message).or(again));
}

/// Handles a rejected refresh. The peer is alive, so the timer restarts and the refresh is retried shortly.
pub(crate) fn on_refresh_rejected(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    side: MediaSide,
    message: &Message,
) {
    let code = message.code().unwrap_or(0);
    let now = context.now.mono;
    let back_off = (code == status::REQUEST_PENDING).then(|| core.back_off_after_glare(now, 0, side, None).since(now));
    let Some(path) = core.leg_pairs.first_mut() else { return };
    let leg = path.leg_mut(side);
    leg.unanswered_refreshes = 0;
    let has_no_update =
        matches!(code, status::METHOD_NOT_ALLOWED | status::NOT_IMPLEMENTED) && std::mem::take(&mut leg.allows_update);
    let Some(timer) = leg.timer else { return };
    let policy = SessionTimerPolicy { seconds: timer.seconds(), min_seconds: context.settings.min_se };
    let longer = if code == status::SESSION_INTERVAL_TOO_SMALL { policy.after_422(message) } else { None };
    let wait = if longer.is_some() || has_no_update {
        Duration::ZERO
    } else {
        back_off.unwrap_or(MIN_REFRESH_RETRY_DELAY.max(Duration::from_secs(u64::from(timer.seconds() / 10))))
    };
    let seconds = longer.map_or(timer.seconds(), |policy| policy.seconds);
    let mut timer = SessionTimer::new(context.now.mono, seconds, true);
    timer.retry_after(context.now.mono, wait);
    leg.start_session_timer(context.now.mono, Some(timer));
}

/// Handles an unanswered refresh and returns whether it will be retried. Some user agents ignore UPDATE although they
/// allow it.
pub(crate) fn on_refresh_unanswered(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    side: MediaSide,
) -> bool {
    let Some(leg) = core.leg_pairs.first_mut().map(|path| path.leg_mut(side)) else { return false };
    leg.allows_update = false;
    leg.unanswered_refreshes += 1;
    if let Some(timer) = leg.timer.as_mut() {
        timer.retry_after(context.now.mono, MIN_REFRESH_RETRY_DELAY);
    }
    leg.unanswered_refreshes < MAX_UNANSWERED_REFRESHES
}

/// Negotiates the session timer for our 2xx to `request`, writes it into `reply` and starts it (RFC 4028 §9). `own` is
/// our policy for a new dialog. There is no timer if neither side wants one.
pub(crate) fn agree_session(
    context: &NodeContextWithTime<'_>,
    reply: &mut MessageBuilder,
    leg: &mut Leg,
    request: &Message,
    own: Option<SessionTimerPolicy>,
) {
    let min_seconds = context.settings.min_se;
    let asked = request.session_expires().map(|_| context.settings.session_expires.max(min_seconds));
    // Without the interval of a running timer, it would stop at the peer but not here (RFC 4028 §7.2).
    let seconds = asked.or(leg.timer.map(|timer| timer.seconds()));
    let policy = own.or(seconds.map(|seconds| SessionTimerPolicy { seconds, min_seconds }));
    let Some(agreed) = policy.and_then(|policy| policy.answer(context.now.mono, request).ok()) else { return };
    let refresher = match agreed.session_expires.refresher {
        Some(Refresher::Uac) => ";refresher=uac",
        Some(Refresher::Uas) => ";refresher=uas",
        None => "",
    };
    reply.add(Name::SessionExpires, format_args!("{}{refresher}", agreed.session_expires.seconds));
    if agreed.require {
        reply.add(Name::Require, "timer");
    }
    leg.start_session_timer(context.now.mono, Some(agreed.timer));
}

/// Rejects a request with 422 if its session interval is below our minimum (RFC 4028 §9), and returns whether it is.
pub(crate) fn reject_short_interval(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    server: u32,
    request: &Message,
) -> bool {
    let policy = SessionTimerPolicy { seconds: context.settings.min_se, min_seconds: context.settings.min_se };
    let is_too_short = request.session_expires().is_some() && policy.answer(context.now.mono, request).is_err();
    if is_too_short {
        core.respond_with_headers(context, server, status::SESSION_INTERVAL_TOO_SMALL, |reply| {
            reply.add(Name::MinSe, context.settings.min_se)
        });
    }
    is_too_short
}
