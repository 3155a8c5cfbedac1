//! A summary of an outgoing message, so that metrics, SIP traces and capture need not parse it again.

use crate::method::Method;
use memchr::memmem::Finder;
use std::sync::LazyLock;

/// The key properties of an outgoing message.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct OutgoingMessageSummary {
    /// The method of the request, or of the request that a response answers.
    pub method: Method,
    /// The status of a response.
    pub code: Option<u16>,
    /// The message may contain digest credentials or SRTP keys, which must be redacted before it is stored. If false,
    /// it has none.
    pub has_secret: bool,
    /// Whether the message is an in-dialog request other than ACK and PRACK.
    pub is_within: bool,
}

impl OutgoingMessageSummary {
    /// The outline of a request without credentials, serialised as `bytes`.
    #[must_use]
    pub fn request(method: Method, bytes: &[u8]) -> Self {
        // Other methods can also be sent outside a dialog.
        let is_within = matches!(method, Method::Bye | Method::Update | Method::Info | Method::Refer | Method::Notify);
        Self { method, code: None, has_secret: has_key(bytes), is_within }
    }

    /// The outline of a response to `method`, serialised as `bytes`.
    #[must_use]
    pub fn response(method: Method, code: u16, bytes: &[u8]) -> Self {
        Self { method, code: Some(code), has_secret: has_key(bytes), is_within: false }
    }

    /// Marks the request as sent within a dialog.
    #[must_use]
    pub const fn within(self) -> Self {
        Self { is_within: !matches!(self.method, Method::Ack | Method::Prack), ..self }
    }

    /// Marks the request as carrying credentials if `proves` is true.
    #[must_use]
    pub const fn proving(self, proves: bool) -> Self {
        Self { has_secret: self.has_secret || proves, ..self }
    }
}

/// Whether a message contains SDP with SRTP keys (RFC 4568 §9.1), including keys wrapped as in RFC 5939. The whole
/// message is searched, because a trailing empty line does not prove that there is no body.
fn has_key(message: &[u8]) -> bool {
    static SDP_CRYPTO_FINDER: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new(b"crypto"));
    SDP_CRYPTO_FINDER.find(message).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn srtp_keys_and_digest_responses_are_flagged_as_secret() {
        let keys = b"INVITE sip:h SIP/2.0\r\n\r\nv=0\r\na=crypto:1 AES_CM_128_HMAC_SHA1_80 inline:WVNfX19z\r\n";
        assert!(OutgoingMessageSummary::request(Method::Invite, keys).has_secret);
        assert!(OutgoingMessageSummary::response(Method::Invite, 200, keys).has_secret);
        let ends_empty = [&keys[..], b"\r\n"].concat();
        assert!(OutgoingMessageSummary::request(Method::Invite, &ends_empty).has_secret, "as if it had no body");
        let plain = OutgoingMessageSummary::request(Method::Bye, b"BYE sip:h SIP/2.0\r\nCall-ID: c\r\n\r\n");
        assert_eq!((plain.method, plain.code, plain.has_secret), (Method::Bye, None, false));
        assert!(plain.proving(true).has_secret && !plain.proving(false).has_secret);
    }

    #[test]
    fn in_dialog_flag_excludes_ack_prack_cancel_and_responses() {
        let is_within = |method, within: bool| {
            let outline = OutgoingMessageSummary::request(method, b"");
            if within { outline.within() } else { outline }.is_within
        };
        assert!(is_within(Method::Bye, false) && is_within(Method::Bye, true) && is_within(Method::Invite, true));
        assert!(!is_within(Method::Invite, false) && !is_within(Method::Cancel, false));
        assert!(!is_within(Method::Ack, true) && !is_within(Method::Prack, true));
        assert!(!OutgoingMessageSummary::response(Method::Bye, 200, b"").is_within);
    }
}
