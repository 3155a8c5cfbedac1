//! Session timers (RFC 4028): periodic refreshes that check whether a session is still alive.
//!
//! [`SessionTimerPolicy`] negotiates and [`SessionTimer`] tracks the time. Neither sends anything; the owner writes the
//! headers, the refresh and the BYE.

use crate::header::{Refresher, SessionExpires};
use crate::message::Message;
use crate::name::Name;
use primitives::clock::Instant;
use std::time::Duration;

/// The minimum interval that RFC 4028 §4 allows, in seconds.
pub const MIN_SESSION_EXPIRES_SECONDS: u32 = 90;
/// The default interval, in seconds.
pub const DEFAULT_SESSION_EXPIRES_SECONDS: u32 = 1_800;
/// The longest accepted interval, in seconds; a longer one is ignored.
const MAX_SESSION_EXPIRES_SECONDS: u32 = 7 * 24 * 3_600;

/// Our session timer settings for a leg.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SessionTimerPolicy {
    /// The interval that we ask for, in seconds.
    pub seconds: u32,
    /// The minimum that we accept, in seconds.
    pub min_seconds: u32,
}

impl Default for SessionTimerPolicy {
    fn default() -> Self {
        Self { seconds: DEFAULT_SESSION_EXPIRES_SECONDS, min_seconds: MIN_SESSION_EXPIRES_SECONDS }
    }
}

/// The request asked for an interval that is too short: 422 with this Min-SE.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct IntervalTooSmallError {
    /// The value of Min-SE, in seconds.
    pub min_seconds: u32,
}

/// The negotiated values for our 2xx, and the resulting timer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct NegotiatedTimer {
    /// Interval and refresher: the value of Session-Expires.
    pub session_expires: SessionExpires,
    /// Whether the 2xx carries `Require: timer`, which it must when the UAC refreshes (RFC 4028 §9).
    pub require: bool,
    /// The running timer.
    pub timer: SessionTimer,
}

impl SessionTimerPolicy {
    /// The Session-Expires and Min-SE values, in seconds, that our request carries along with `Supported: timer`.
    #[must_use]
    pub fn offer(&self) -> (SessionExpires, u32) {
        let min = self.min_seconds.max(MIN_SESSION_EXPIRES_SECONDS);
        (SessionExpires { seconds: self.seconds.max(min), refresher: None }, min)
    }

    /// The policy for a retry after a 422 (RFC 4028 §7.3). `None` if the response's minimum is no greater than ours.
    #[must_use]
    pub fn after_422(&self, response: &Message) -> Option<Self> {
        let min = response.min_se().filter(|min| *min <= MAX_SESSION_EXPIRES_SECONDS)?;
        let (asked, ours) = self.offer();
        (min > ours || min > asked.seconds)
            .then(|| Self { seconds: asked.seconds.max(min), min_seconds: ours.max(min) })
    }

    /// Answers a request as its UAS (RFC 4028 §9 and its table 2). `now` is when the 2xx goes out.
    ///
    /// # Errors
    /// [`IntervalTooSmallError`] when the UAC understands timers and asks for less than our minimum.
    pub fn answer(&self, now: Instant, request: &Message) -> Result<NegotiatedTimer, IntervalTooSmallError> {
        let ours = self.min_seconds.max(MIN_SESSION_EXPIRES_SECONDS);
        let supports = request.lists(Name::Supported, "timer") || request.lists(Name::Require, "timer");
        let asked = request.session_expires().filter(|asked| asked.seconds <= MAX_SESSION_EXPIRES_SECONDS);
        // A proxy on the way may have raised the minimum.
        let least = request.min_se().filter(|min| *min <= MAX_SESSION_EXPIRES_SECONDS).unwrap_or(0).max(ours);
        let seconds = match asked {
            Some(asked) if asked.seconds < ours && supports => return Err(IntervalTooSmallError { min_seconds: ours }),
            // The UAS may lower the interval to the minimum but never raise it, except when it is below the minimum and
            // the UAC does not support 422.
            Some(asked) => asked.seconds.min(self.seconds.max(least)).max(ours),
            None => self.seconds.max(least),
        };
        let refresher = match asked.and_then(|asked| asked.refresher) {
            Some(refresher) if supports => refresher,
            // The UAC refreshes if it supports timers; otherwise we do.
            None if supports => Refresher::Uac,
            Some(_) | None => Refresher::Uas,
        };
        Ok(NegotiatedTimer {
            session_expires: SessionExpires { seconds, refresher: Some(refresher) },
            require: refresher == Refresher::Uac,
            timer: SessionTimer::new(now, seconds, refresher == Refresher::Uas),
        })
    }

    /// The timer that results from a 2xx to our request, if any (RFC 4028 §7.2).
    #[must_use]
    pub fn answered(&self, now: Instant, response: &Message) -> Option<SessionTimer> {
        let agreed = response.session_expires()?;
        let sane = (MIN_SESSION_EXPIRES_SECONDS..=MAX_SESSION_EXPIRES_SECONDS).contains(&agreed.seconds);
        // Without a refresher parameter the UAC refreshes, which is us.
        sane.then(|| SessionTimer::new(now, agreed.seconds, agreed.refresher != Some(Refresher::Uas)))
    }
}

/// What the owner of a [`SessionTimer`] has to do.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[must_use = "the timer has already moved on"]
pub enum SessionTimerAction {
    /// Nothing is due.
    Nothing,
    /// Send a refresh: UPDATE, or re-INVITE where UPDATE is not allowed.
    Refresh,
    /// The session is dead: BYE.
    Expired,
}

/// The session timer of one leg. Every 2xx to an INVITE or UPDATE replaces it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SessionTimer {
    started: Instant,
    seconds: u32,
    we_refresh: bool,
    /// When we refresh next; `None` once the refresh is sent, or if the peer refreshes.
    refresh_at: Option<Instant>,
    /// The end of the extra time allowed for one last refresh of an expired session, once that time has begun.
    overdue_until: Option<Instant>,
}

impl SessionTimer {
    /// Starts the timer. Also used after a takeover, with the two values from the checkpoint.
    #[must_use]
    pub fn new(now: Instant, seconds: u32, we_refresh: bool) -> Self {
        let half = now + Duration::from_millis(u64::from(seconds) * 500);
        Self { started: now, seconds, we_refresh, refresh_at: we_refresh.then_some(half), overdue_until: None }
    }

    /// The interval, in seconds.
    #[must_use]
    pub const fn seconds(&self) -> u32 {
        self.seconds
    }

    /// Whether the refreshes are ours to send.
    #[must_use]
    pub const fn we_refresh(&self) -> bool {
        self.we_refresh
    }

    /// When [`Self::handle_timeout`] is due.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        let end = self.expires_at();
        Some(self.refresh_at.map_or(end, |refresh| refresh.min(end)))
    }

    /// Handles a timer expiry.
    pub fn handle_timeout(&mut self, now: Instant) -> SessionTimerAction {
        if now >= self.expires_at() {
            return SessionTimerAction::Expired;
        }
        if self.refresh_at.is_some_and(|refresh| now >= refresh) {
            self.refresh_at = None;
            return SessionTimerAction::Refresh;
        }
        SessionTimerAction::Nothing
    }

    /// The refresh could not be sent or was temporarily rejected (491, 503). [`SessionTimerAction::Refresh`] fires
    /// again after `wait`.
    pub fn retry_after(&mut self, now: Instant, wait: Duration) {
        self.refresh_at = Some(now + wait);
    }

    /// After [`SessionTimerAction::Expired`], allows the rest of the interval for one last refresh of ours. Returns
    /// `false` if that time was already used.
    pub fn allow_grace(&mut self, now: Instant) -> bool {
        self.we_refresh = true;
        self.overdue_until.replace(now + self.margin()).is_none()
    }

    fn expires_at(&self) -> Instant {
        self.overdue_until.unwrap_or(self.started + (Duration::from_secs(self.seconds.into()) - self.margin()))
    }

    /// How long before the end of the session interval the BYE is due: the lesser of 32 s and a third of the interval
    /// (RFC 4028 §10).
    fn margin(&self) -> Duration {
        Duration::from_millis((u64::from(self.seconds) * 1_000 / 3).min(32_000))
    }
}

#[cfg(test)]
mod tests;
