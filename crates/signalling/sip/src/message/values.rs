//! Single values of a message, read on demand.

use super::Message;
use crate::addr::NameAddr;
use crate::header::{ReasonValue, SessionExpires, expires_seconds};
use crate::name::Name;
use crate::param::decimal;

impl Message {
    /// The Call-ID; empty if there is none.
    #[must_use]
    pub fn call_id(&self) -> &str {
        self.get(Name::CallId).unwrap_or("")
    }

    /// The first Contact.
    #[must_use]
    pub fn contact(&self) -> Option<NameAddr<'_>> {
        self.values(Name::Contact).next().and_then(NameAddr::parse)
    }

    /// Session-Expires.
    #[must_use]
    pub fn session_expires(&self) -> Option<SessionExpires> {
        self.get(Name::SessionExpires).and_then(SessionExpires::parse)
    }

    /// Min-SE in seconds.
    #[must_use]
    pub fn min_se(&self) -> Option<u32> {
        self.get(Name::MinSe).and_then(|v| decimal(v.split(';').next().unwrap_or("").trim()))
    }

    /// Max-Forwards, if there is one.
    #[must_use]
    pub fn max_forwards(&self) -> Option<u8> {
        self.get(Name::MaxForwards).and_then(decimal)
    }

    /// Expires in seconds, if it is there; see [`expires_seconds`].
    #[must_use]
    pub fn expires(&self) -> Option<u32> {
        self.get(Name::Expires).map(expires_seconds)
    }

    /// Retry-After in seconds.
    #[must_use]
    pub fn retry_after(&self) -> Option<u32> {
        let value = self.get(Name::RetryAfter)?;
        decimal(value.split([';', '(', ' ']).next().unwrap_or(""))
    }

    /// The Q.850 cause of a Reason header (RFC 3326).
    #[must_use]
    pub fn q850(&self) -> Option<u16> {
        self.values(Name::Reason)
            .filter_map(ReasonValue::parse)
            .find(|reason| reason.protocol.eq_ignore_ascii_case("Q.850"))
            .and_then(|reason| reason.cause)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;

    fn message(headers: &str) -> Message {
        Message::parse(Bytes::from(format!("INVITE sip:h SIP/2.0\r\n{headers}\r\n"))).expect("valid")
    }

    #[test]
    fn retry_after_with_comment_and_parameters() {
        assert_eq!(message("Retry-After: 18000;duration=3600\r\n").retry_after(), Some(18_000));
        assert_eq!(message("Retry-After: 120 (I'm in a meeting)\r\n").retry_after(), Some(120));
        assert_eq!(message("Retry-After: soon\r\n").retry_after(), None);
    }

    #[test]
    fn the_q850_cause_is_found_among_reasons() {
        let m =
            message("Reason: SIP;cause=600;text=\"Busy, really; cause=9\", q.850 ; cause=17 ;text=\"User busy\"\r\n");
        assert_eq!(m.q850(), Some(17));
        assert_eq!(message("Reason: Q.850;cause=-1\r\n").q850(), None);
    }

    #[test]
    fn min_se_is_read_without_its_parameters() {
        assert_eq!(message("Min-SE: 100;p\r\n").min_se(), Some(100));
    }
}
