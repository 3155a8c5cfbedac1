//! Connection rejections: always counted, and logged at a limited rate per address.

use parking_lot::Mutex;
use primitives::clock::Instant;
use rustc_hash::FxHashMap;
use std::fmt::Display;
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

/// Minimum interval between warnings for the same address and cause.
const CONNECTION_WARNING_INTERVAL: Duration = Duration::from_secs(600);
/// Maximum number of tracked warnings. Further ones are suppressed until some expire.
const MAX_TRACKED_WARNINGS: usize = 1_024;

/// A connection problem to warn about.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum ConnectionProblem {
    /// The peer sent plain text to a TLS port.
    Plain,
    /// The peer started TLS on a plain port.
    Encrypted,
    /// The TLS handshake failed.
    Handshake,
    /// The peer's certificate proves no trusted name.
    Stranger,
    /// The peer did not negotiate SIP over WebSocket on a WebSocket port.
    Upgrade,
    /// A load balancer did not send a PROXY protocol header.
    Balancer,
    /// SRTP keys are sent to the peer without TLS.
    Readable,
}

impl ConnectionProblem {
    /// The `reason` label of `sip_rejected_total`; `None` if nothing is rejected.
    const fn reason(self) -> Option<&'static str> {
        match self {
            Self::Plain => Some("plain_on_tls"),
            Self::Encrypted => Some("tls_on_plain"),
            Self::Handshake => Some("tls_handshake"),
            Self::Stranger => Some("certificate"),
            Self::Upgrade => Some("no_websocket"),
            Self::Balancer => Some("no_proxy_header"),
            Self::Readable => None,
        }
    }

    const fn text(self) -> &'static str {
        match self {
            Self::Plain => "a peer sent plain text to a TLS port",
            Self::Encrypted => "a peer started TLS on a plain-text port",
            Self::Handshake => "TLS handshake with a peer failed",
            Self::Stranger => "ignored a client certificate; the peer must authenticate by address or password",
            Self::Upgrade => "WebSocket handshake with a peer failed",
            Self::Balancer => "an address in `proxy_protocol_from` sent no PROXY protocol header",
            Self::Readable => "SRTP keys are sent without TLS, to this peer and possibly others",
        }
    }
}

/// Rate-limits warnings by address and cause.
#[derive(Default)]
pub(crate) struct WarningThrottle(Mutex<FxHashMap<(IpAddr, ConnectionProblem), Instant>>);

impl WarningThrottle {
    /// Warns that SRTP keys are readable in transit. All peers share one rate limit, since thousands of phones may lack
    /// TLS.
    pub(crate) fn warn_cleartext_keys(&self, peer: IpAddr) {
        let trouble = ConnectionProblem::Readable;
        if self.is_news(supervise::now().mono, IpAddr::V4(Ipv4Addr::UNSPECIFIED), trouble) {
            let hint = "connect the peer over TLS, or forbid this with `clear_keys = false` in [media]";
            tracing::warn!(%peer, "{}; {hint}", trouble.text());
        }
    }

    /// Counts a problem, and logs it with its cause unless it was logged recently.
    pub(crate) fn report(&self, peer: IpAddr, trouble: ConnectionProblem, why: &dyn Display) {
        if let Some(reason) = trouble.reason() {
            metrics::counter!("tandem_sip_rejected_total", "reason" => reason).increment(1);
        }
        if self.is_news(supervise::now().mono, peer, trouble) {
            tracing::warn!(%peer, %why, "{}", trouble.text());
        }
    }

    /// Whether this problem may be logged for the peer now. If so, records the time.
    pub(crate) fn is_news(&self, now: Instant, peer: IpAddr, trouble: ConnectionProblem) -> bool {
        let mut logged = self.0.lock();
        if logged.get(&(peer, trouble)).is_some_and(|at| now.since(*at) < CONNECTION_WARNING_INTERVAL) {
            return false;
        }
        if logged.len() >= MAX_TRACKED_WARNINGS {
            logged.retain(|_, at| now.since(*at) < CONNECTION_WARNING_INTERVAL);
        }
        let has_room = logged.len() < MAX_TRACKED_WARNINGS;
        if has_room {
            logged.insert((peer, trouble), now);
        }
        has_room
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_problem_is_logged_once_per_address_and_again_later() {
        let (notices, start) = (WarningThrottle::default(), Instant::from_micros(1_000_000));
        let [one, other] = [[127, 0, 0, 1], [127, 0, 0, 2]].map(IpAddr::from);
        assert!(
            notices.is_news(start, one, ConnectionProblem::Plain)
                && !notices.is_news(start + CONNECTION_WARNING_INTERVAL / 2, one, ConnectionProblem::Plain)
        );
        assert!(
            notices.is_news(start, one, ConnectionProblem::Handshake)
                && notices.is_news(start, other, ConnectionProblem::Plain)
        );
        assert!(notices.is_news(start + CONNECTION_WARNING_INTERVAL, one, ConnectionProblem::Plain));
        let all = (0..u32::try_from(2 * MAX_TRACKED_WARNINGS).expect("small")).map(|n| IpAddr::from(n.to_be_bytes()));
        let message = all
            .filter(|peer| notices.is_news(start + CONNECTION_WARNING_INTERVAL, *peer, ConnectionProblem::Encrypted))
            .count();
        assert!(message < MAX_TRACKED_WARNINGS && notices.0.lock().len() <= MAX_TRACKED_WARNINGS, "{message}");
    }
}
