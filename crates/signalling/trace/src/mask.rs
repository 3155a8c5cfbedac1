//! Masks a message's secrets: credentials in Authorization and Proxy-Authorization, SRTP keys in SDP, and push tokens
//! in URIs. Lengths are preserved, so Content-Length stays valid.
//!
//! A digest response would allow offline password guessing.

use bytes::Bytes;
use memchr::memmem::Finder;
use memchr::{memchr, memchr_iter, memchr2_iter};
use std::sync::LazyLock;

/// The replacement for each masked byte.
const MASK_BYTE: u8 = b'x';
/// Headers that carry credentials.
const CREDENTIAL_HEADERS: [&[u8]; 2] = [b"authorization", b"proxy-authorization"];
/// The prefix of an SRTP key (RFC 4568 §9.1).
const INLINE_KEY_PREFIX: &[u8] = b"inline:";
/// Occurs in `a=crypto`, and in lines that wrap it, such as `a=acap` (RFC 5939).
const SDP_CRYPTO_KEYWORD: &[u8] = b"crypto";
/// The URI parameters with which an app can be woken (RFC 8599 §13). Older Linphone apps use `pn-tok`.
const PUSH_PARAMETERS: [&[u8]; 3] = [b"pn-prid=", b"pn-param=", b"pn-tok="];

/// Returns a copy of the message with its secrets masked, or `None` if it has none.
pub(super) fn masked(message: &[u8]) -> Option<Bytes> {
    let mut secrets = Vec::new();
    // Only requests carry credentials.
    if !message.starts_with(b"SIP/2.0 ") && may_prove(message) {
        find_proofs(message, &mut secrets);
    }
    find_keys(message, &mut secrets);
    secrets.extend(push_tokens(message));
    if secrets.is_empty() {
        return None;
    }
    let mut copy = message.to_vec();
    secrets.into_iter().for_each(|secret| copy[secret].fill(MASK_BYTE));
    Some(copy.into())
}

type ByteRange = std::ops::Range<usize>;

/// Whether the Request-URI has a push token, as one from a binding or a dialog's remote target may.
pub(super) fn is_to_app(request: &[u8]) -> bool {
    push_tokens(&request[..memchr(b'\n', request).unwrap_or(request.len())]).next().is_some()
}

fn push_tokens(text: &[u8]) -> impl Iterator<Item = ByteRange> {
    memchr_iter(b';', text).filter_map(move |at| {
        let rest @ [b'p' | b'P', ..] = &text[at + 1..] else { return None };
        let is_next = |name: &&[u8]| rest.get(..name.len()).is_some_and(|it| it.eq_ignore_ascii_case(name));
        let start = at + 1 + PUSH_PARAMETERS.into_iter().find(is_next)?.len();
        let length = text[start..].iter().position(|b| matches!(b, b';' | b'>' | b'"') || b.is_ascii_whitespace());
        Some(start..length.map_or(text.len(), |length| start + length))
    })
}

/// A fast case-insensitive check for "authorization", by its rarest letter. It runs on every message, and few match.
fn may_prove(message: &[u8]) -> bool {
    let [word, _] = CREDENTIAL_HEADERS;
    let before = word.iter().position(|b| *b == b'z').unwrap_or(0);
    let found = |at: usize| {
        let place = at.checked_sub(before).and_then(|from| message.get(from..from + word.len()));
        place.is_some_and(|place| place.eq_ignore_ascii_case(word))
    };
    memchr2_iter(b'z', b'Z', message).any(found)
}

fn find_proofs(message: &[u8], secrets: &mut Vec<ByteRange>) {
    let mut at = 0;
    while at < message.len() {
        let line = at..memchr(b'\n', &message[at..]).map_or(message.len(), |length| at + length);
        at = line.end + 1;
        if message[line.clone()].trim_ascii_end().is_empty() && line.start > 0 {
            return;
        }
        // The rest of a folded header belongs to it.
        let mut end = line.end;
        while matches!(message.get(end + 1), Some(b' ' | b'\t')) {
            end = memchr(b'\n', &message[end + 1..]).map_or(message.len(), |more| end + 1 + more);
        }
        let Some(colon) = name_ends(&message[line.clone()]) else { continue };
        secrets.push(proof(message, line.start + colon + 1..end));
    }
}

/// The colon's position, if the line is a credentials header.
fn name_ends(line: &[u8]) -> Option<usize> {
    if !matches!(line.first(), Some(b'A' | b'a' | b'P' | b'p')) {
        return None;
    }
    let colon = memchr(b':', line)?;
    let name = line[..colon].trim_ascii_end();
    CREDENTIAL_HEADERS.iter().any(|secret| secret.eq_ignore_ascii_case(name)).then_some(colon)
}

/// The secret part of a header value: a digest's `response`, or everything after any other scheme.
fn proof(message: &[u8], value: ByteRange) -> ByteRange {
    let text = &message[value.clone()];
    let trimmed = text.trim_ascii_start();
    let lead = text.len() - trimmed.len();
    let scheme = trimmed.iter().position(u8::is_ascii_whitespace).unwrap_or(trimmed.len());
    let from = value.start + lead + scheme;
    if trimmed[..scheme].eq_ignore_ascii_case(b"digest")
        && let Some(found) = response(&message[from..value.end])
    {
        return from + found.start..from + found.end;
    }
    let end = value.start + text.trim_ascii_end().len();
    let gap = message[from..value.end].iter().position(|b| !b.is_ascii_whitespace()).unwrap_or(0);
    (from + gap).min(end)..end
}

/// The value of `response` among the parameters of a digest.
fn response(parameters: &[u8]) -> Option<ByteRange> {
    let is_name = |at: usize| {
        let before = parameters[..at].last().is_none_or(|b| matches!(b, b',' | b' ' | b'\t' | b'\n'));
        before && parameters[at..].get(..8).is_some_and(|name| name.eq_ignore_ascii_case(b"response"))
    };
    let name = (0..parameters.len()).find(|at| is_name(*at))?;
    let equals = name + 8 + parameters[name + 8..].iter().position(|b| !b.is_ascii_whitespace())?;
    if parameters[equals] != b'=' {
        return None;
    }
    let start = equals + 1 + parameters[equals + 1..].iter().position(|b| !b.is_ascii_whitespace())?;
    if parameters[start] == b'"' {
        let length = memchr(b'"', &parameters[start + 1..]).unwrap_or(parameters.len() - start - 1);
        return Some(start + 1..start + 1 + length);
    }
    let length = parameters[start..].iter().position(|b| *b == b',' || b.is_ascii_whitespace());
    Some(start..length.map_or(parameters.len(), |length| start + length))
}

fn find_keys(message: &[u8], secrets: &mut Vec<ByteRange>) {
    static SDP_CRYPTO_FINDER: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new(SDP_CRYPTO_KEYWORD));
    let mut at = 0;
    while let Some(line) = SDP_CRYPTO_FINDER.find(&message[at..]) {
        let start = at + line + SDP_CRYPTO_KEYWORD.len();
        let end = memchr(b'\n', &message[start..]).map_or(message.len(), |length| start + length);
        let mut from = start;
        // Some peers write `inline:` in upper case.
        let is_key = |word: &[u8]| word.eq_ignore_ascii_case(INLINE_KEY_PREFIX);
        while let Some(inline) = message[from..end].windows(INLINE_KEY_PREFIX.len()).position(is_key) {
            let key = from + inline + INLINE_KEY_PREFIX.len();
            let length = message[key..end].iter().position(|b| matches!(b, b'|' | b';') || b.is_ascii_whitespace());
            from = length.map_or(end, |length| key + length);
            secrets.push(key..from);
        }
        at = end;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(text: &str) -> String {
        let shown = masked(text.as_bytes()).unwrap_or_else(|| Bytes::copy_from_slice(text.as_bytes()));
        assert_eq!(shown.len(), text.len(), "lengths stay");
        String::from_utf8(shown.to_vec()).expect("text")
    }

    #[test]
    fn a_key_inside_another_attribute_is_blanked() {
        let text = "SIP/2.0 200 OK\r\n\r\na=acap:1 crypto:1 AES_CM_128_HMAC_SHA1_80 inline:c2VjcmV0|2^20\r\n";
        assert_eq!(shown(text), text.replace("c2VjcmV0", "xxxxxxxx"));
    }

    #[test]
    fn the_response_of_a_digest_is_blanked_however_it_is_written() {
        for (written, hidden) in [
            ("Authorization: Digest username=\"u\", response=\"0123abcd\", uri=\"sip:h\"", "0123abcd"),
            ("AUTHORIZATION : digest nonce=\"response=1\", Response = \"0123abcd\"", "0123abcd"),
            ("proxy-authorization:Digest cnonce=\"c\",\r\n response=\"0123abcd\",qop=auth", "0123abcd"),
            ("Proxy-Authorization: Digest response=0123abcd, nc=1", "0123abcd"),
            ("Authorization: Basic dTpzZWNyZXQ=", "dTpzZWNyZXQ="),
            ("Authorization: Digest nothing", "nothing"),
            ("Authorization: token", ""),
            ("Authorization:", ""),
        ] {
            let text = format!("INVITE sip:h SIP/2.0\r\n{written}\r\nCall-ID: c\r\nContent-Length: 0\r\n\r\n");
            let shown = shown(&text);
            let expected =
                if hidden.is_empty() { text.clone() } else { text.replace(hidden, &"x".repeat(hidden.len())) };
            assert_eq!(shown, expected, "{written}");
        }
    }

    #[test]
    fn message_without_secrets_is_neither_changed_nor_copied() {
        let text = "ACK sip:h SIP/2.0\r\nAccept: a\r\nCall-ID: c\r\n\r\nAuthorization: Digest response=\"1\"\r\n";
        assert_eq!(shown(text), text, "a body is no header");
        assert_eq!(masked(b"BYE sip:h SIP/2.0\r\nCall-ID: c\r\n\r\n"), None);
        let cut = "INVITE sip:h SIP/2.0\r\nAuthorization: Digest response=\"12";
        assert_eq!(shown(cut), cut.replace("12", "xx"), "a message that ends too soon hides it too");
    }

    #[test]
    fn keys_of_srtp_are_blanked() {
        let text =
            "SIP/2.0 200 OK\r\n\r\na=crypto:1 AES_CM_128_HMAC_SHA1_80 inline:d0RmdmcmVCspeEc3|2^20|1:32\r\na=x\r\n";
        // Some descriptions end with an empty line, as a message without a body does.
        for text in [text.to_owned(), format!("{text}\r\n"), text.replace("inline", "INLINE")] {
            assert_eq!(shown(&text), text.replace("d0RmdmcmVCspeEc3", "xxxxxxxxxxxxxxxx"));
        }
    }

    #[test]
    fn push_tokens_are_blanked_in_any_uri() {
        let uri = "sip:a@h;pn-provider=apns;PN-Param=team.app;pn-prid=0A:voip&0B%3D";
        for (text, is_target) in [
            (format!("BYE {uri} SIP/2.0\r\nCall-ID: c\r\n\r\n"), true),
            (format!("SIP/2.0 200 OK\r\nm: <{uri}>;expires=60\r\n\r\n"), false),
            (format!("REFER sip:h;ob SIP/2.0\r\nRefer-To: <{uri}"), false),
        ] {
            assert_eq!(shown(&text), text.replace("team.app", "xxxxxxxx").replace("0A:voip&0B%3D", &"x".repeat(13)));
            assert_eq!(is_to_app(text.as_bytes()), is_target);
            (0..text.len()).for_each(|end| drop(masked(&text.as_bytes()[..end])));
        }
    }

    #[test]
    fn request_to_an_app_is_traced_without_its_token() {
        let (traces, mut trace) =
            (crate::NodeTracer::new(crate::RetentionOptions::default(), None, None), crate::CallTrace::default());
        let address = std::net::SocketAddr::from(([192, 0, 2, 1], 5060));
        let to = &sip::Flow::new(sip::Transport::Udp, address, address);
        let bytes = &Bytes::from_static(b"BYE sip:a@h;pn-prid=token SIP/2.0\r\nCall-ID: c\r\n\r\n");
        let sent = crate::OutgoingMessage {
            bytes,
            to,
            outline: sip::OutgoingMessageSummary::request(sip::Method::Bye, bytes),
            handed: true,
        };
        traces.sent(call::CallId { shard: 1, epoch: 1, call: 1 }, &mut trace, Default::default(), sent);
        assert!(format!("{:?}", traces.live(&trace)).contains(";pn-prid=xxxxx SIP/2.0"));
    }

    #[test]
    fn no_message_panics() {
        let whole =
            "INVITE sip:h SIP/2.0\r\nAuthorization: Digest x=1, response = \"ab\"\r\n y\r\n\r\na=crypto:1 inline:k";
        (0..whole.len()).for_each(|end| drop(masked(&whole.as_bytes()[..end])));
    }
}
