//! Parsers for individual header values: CSeq, RAck, Session-Expires, Reason, Replaces and others.

use crate::method::Method;
use crate::param::{Params, decimal};

/// `CSeq: number method`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CSeq {
    /// The sequence number, below 2^31 (RFC 3261 §8.1.1.5).
    pub number: u32,
    /// The method.
    pub method: Method,
}

/// `RAck: rseq cseq method` (RFC 3262 §7.2).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RAck {
    /// The RSeq that is acknowledged.
    pub rseq: u32,
    /// The CSeq of the response that carried it.
    pub cseq: CSeq,
}

/// Which side of the transaction refreshes the session (RFC 4028 §4).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Refresher {
    /// The side that sent the request.
    Uac,
    /// The side that answered it.
    Uas,
}

/// `Session-Expires: seconds;refresher=…`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SessionExpires {
    /// The interval in seconds.
    pub seconds: u32,
    /// The refresher, if specified.
    pub refresher: Option<Refresher>,
}

/// One value of `Reason: protocol;cause=…;text=…` (RFC 3326).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ReasonValue<'a> {
    /// `SIP`, `Q.850`, …
    pub protocol: &'a str,
    /// The cause, if given.
    pub cause: Option<u16>,
    /// The text, without quotes.
    pub text: Option<&'a str>,
}

/// `Replaces: call-id;to-tag=…;from-tag=…` (RFC 3891).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Replaces<'a> {
    /// The Call-ID of the dialog.
    pub call_id: &'a str,
    /// The tag at the recipient.
    pub to_tag: &'a str,
    /// The tag at the other party.
    pub from_tag: &'a str,
    /// Replace the dialog only if it is early.
    pub early_only: bool,
}

impl CSeq {
    /// Parses the value of a CSeq header; an unknown method is [`Method::Other`].
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (number, method) = two_words(text)?;
        let number = decimal(number).filter(|number| *number < 1 << 31)?;
        Some(Self { number, method: Method::of(method.as_bytes()) })
    }
}

/// Splits exactly two words, with a fast path for a single space between them.
fn two_words(text: &str) -> Option<(&str, &str)> {
    let end = text.bytes().position(|byte| !byte.is_ascii_graphic())?;
    if let (first, Some(second)) = (&text[..end], text[end..].strip_prefix(' '))
        && !first.is_empty()
        && !second.is_empty()
        && second.bytes().all(|byte| byte.is_ascii_graphic())
    {
        return Some((first, second));
    }
    let mut words = text.split_ascii_whitespace();
    let pair = (words.next()?, words.next()?);
    words.next().is_none().then_some(pair)
}

impl RAck {
    /// Parses the value of an RAck header.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (rseq, cseq) = text.trim().split_once([' ', '\t'])?;
        Some(Self { rseq: decimal(rseq)?, cseq: CSeq::parse(cseq)? })
    }
}

impl SessionExpires {
    /// Parses the value of a Session-Expires header.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (seconds, params) = text.split_once(';').unwrap_or((text, ""));
        let refresher = match Params::new(params).get("refresher") {
            Some(v) if v.eq_ignore_ascii_case("uac") => Some(Refresher::Uac),
            Some(v) if v.eq_ignore_ascii_case("uas") => Some(Refresher::Uas),
            _ => None,
        };
        Some(Self { seconds: decimal(seconds.trim())?, refresher })
    }
}

impl<'a> ReasonValue<'a> {
    /// Parses one value of a Reason header.
    #[must_use]
    pub fn parse(text: &'a str) -> Option<Self> {
        let (protocol, params) = text.split_once(';').unwrap_or((text, ""));
        let params = Params::new(params);
        let unquote = |v: &'a str| v.strip_prefix('"').and_then(|v| v.strip_suffix('"')).unwrap_or(v);
        Some(Self {
            protocol: Some(protocol.trim()).filter(|p| !p.is_empty())?,
            cause: params.get("cause").and_then(decimal),
            text: params.get("text").map(unquote),
        })
    }
}

impl<'a> Replaces<'a> {
    /// Parses the value of a Replaces header; both tags must be present.
    #[must_use]
    pub fn parse(text: &'a str) -> Option<Self> {
        let (call_id, params) = text.split_once(';')?;
        let params = Params::new(params);
        Some(Self {
            call_id: call_id.trim(),
            to_tag: params.get("to-tag")?,
            from_tag: params.get("from-tag")?,
            early_only: params.has("early-only"),
        })
    }
}

/// Parses the seconds in Expires or a Contact's `expires` parameter. Too large a value saturates, and a malformed one
/// counts as an hour (RFC 3261 §10.2.1.1).
#[must_use]
pub fn expires_seconds(text: &str) -> u32 {
    let text = text.trim();
    let digits = !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit());
    if digits { text.parse().unwrap_or(u32::MAX) } else { 3_600 }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_have_no_sign_and_no_overflow() {
        assert_eq!(CSeq::parse(" 7  INVITE "), Some(CSeq { number: 7, method: Method::Invite }));
        for bad in ["+7 INVITE", "7", "7 INVITE x", "2147483648 INVITE", "", "INVITE 7"] {
            assert_eq!(CSeq::parse(bad), None, "{bad}");
        }
        let rack = RAck::parse("776656 1 INVITE").expect("valid");
        assert_eq!((rack.rseq, rack.cseq.number), (776_656, 1));
        assert_eq!(RAck::parse("1 INVITE"), None);
    }

    #[test]
    fn session_expires_with_its_refresher() {
        let read = |text| SessionExpires::parse(text).map(|value| (value.seconds, value.refresher));
        assert_eq!(read("1800 ; Refresher=UAS;x"), Some((1_800, Some(Refresher::Uas))));
        assert_eq!(read("90;refresher=uac"), Some((90, Some(Refresher::Uac))));
        assert_eq!(read("90;refresher=none"), Some((90, None)));
        assert_eq!(read("x"), None);
    }

    #[test]
    fn replaces_needs_both_tags() {
        let replaces = Replaces::parse("12adf2f34456gs5;to-tag=12345;from-tag=54321;early-only").expect("valid");
        assert_eq!((replaces.call_id, replaces.to_tag, replaces.from_tag), ("12adf2f34456gs5", "12345", "54321"));
        assert!(replaces.early_only);
        assert_eq!(Replaces::parse("id;to-tag=1"), None);
    }

    #[test]
    fn a_reason_has_a_cause_and_a_text() {
        let reason = ReasonValue::parse("Q.850;cause=16;text=\"Normal\"").expect("valid");
        assert_eq!((reason.protocol, reason.cause, reason.text), ("Q.850", Some(16), Some("Normal")));
    }
}
