//! Connection rejections: always counted, and logged at a limited rate per address.

use clock::Instant;
use parking_lot::Mutex;
use rustc_hash::FxHashMap;
use std::fmt::Display;
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

/// The same trouble of the same address is said again after this.
const AGAIN: Duration = Duration::from_secs(600);
/// Troubles that are remembered. Past it nothing more is said until some are old.
const REMEMBERED: usize = 1_024;

/// What keeps a connection from carrying SIP.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Trouble {
    /// It speaks no TLS where only that is spoken.
    Plain,
    /// It speaks TLS where that is not spoken.
    Encrypted,
    /// The handshake of TLS failed.
    Handshake,
    /// Its certificate says no name that counts.
    Stranger,
    /// It speaks no WebSocket where only that is spoken, or none for SIP.
    Upgrade,
    /// Keys of its audio are sent to it without TLS.
    Readable,
}

impl Trouble {
    /// The reason in `sip_rejected_total`; nothing if nothing is refused.
    const fn reason(self) -> Option<&'static str> {
        match self {
            Self::Plain => Some("plain_on_tls"),
            Self::Encrypted => Some("tls_on_plain"),
            Self::Handshake => Some("tls_handshake"),
            Self::Stranger => Some("certificate"),
            Self::Upgrade => Some("no_websocket"),
            Self::Readable => None,
        }
    }

    const fn text(self) -> &'static str {
        match self {
            Self::Plain => "a peer sent plain text to a TLS port",
            Self::Encrypted => "a peer speaks TLS on a port without it",
            Self::Handshake => "no TLS with a peer: the handshake failed",
            Self::Stranger => "ignored a client certificate; the peer must authenticate by address or password",
            Self::Upgrade => "WebSocket handshake with a peer failed",
            Self::Readable => "keys of encrypted audio are sent without TLS, to this peer and perhaps to others",
        }
    }
}

/// Rate-limits warnings by address and cause.
#[derive(Default)]
pub(crate) struct Notices(Mutex<FxHashMap<(IpAddr, Trouble), Instant>>);

impl Notices {
    /// Says that somebody on the way can read keys. One peer stands for all: where one phone has no TLS, thousands may
    /// have none.
    pub(crate) fn tell_readable(&self, peer: IpAddr) {
        let trouble = Trouble::Readable;
        if self.is_news(supervise::now().mono, IpAddr::V4(Ipv4Addr::UNSPECIFIED), trouble) {
            let mend = "have it connect over TLS, or forbid such keys by `clear_keys = false` in [media]";
            tracing::warn!(%peer, "{}; {mend}", trouble.text());
        }
    }

    /// Counts a trouble, and says it with its cause if that is news.
    pub(crate) fn tell(&self, peer: IpAddr, trouble: Trouble, why: &dyn Display) {
        if let Some(reason) = trouble.reason() {
            metrics::counter!("tandem_sip_rejected_total", "reason" => reason).increment(1);
        }
        if self.is_news(supervise::now().mono, peer, trouble) {
            tracing::warn!(%peer, %why, "{}", trouble.text());
        }
    }

    /// Whether nothing of this kind was said of it lately; notes that it is now.
    pub(crate) fn is_news(&self, now: Instant, peer: IpAddr, trouble: Trouble) -> bool {
        let mut told = self.0.lock();
        if told.get(&(peer, trouble)).is_some_and(|at| now.since(*at) < AGAIN) {
            return false;
        }
        if told.len() >= REMEMBERED {
            told.retain(|_, at| now.since(*at) < AGAIN);
        }
        let has_room = told.len() < REMEMBERED;
        if has_room {
            told.insert((peer, trouble), now);
        }
        has_room
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_trouble_is_said_once_for_each_address_and_again_later() {
        let (notices, start) = (Notices::default(), Instant::from_micros(1_000_000));
        let [one, other] = [[127, 0, 0, 1], [127, 0, 0, 2]].map(IpAddr::from);
        assert!(
            notices.is_news(start, one, Trouble::Plain) && !notices.is_news(start + AGAIN / 2, one, Trouble::Plain)
        );
        assert!(notices.is_news(start, one, Trouble::Handshake) && notices.is_news(start, other, Trouble::Plain));
        assert!(notices.is_news(start + AGAIN, one, Trouble::Plain));
        let all = (0..u32::try_from(2 * REMEMBERED).expect("small")).map(|n| IpAddr::from(n.to_be_bytes()));
        let said = all.filter(|peer| notices.is_news(start + AGAIN, *peer, Trouble::Encrypted)).count();
        assert!(said < REMEMBERED && notices.0.lock().len() <= REMEMBERED, "{said}");
    }
}
