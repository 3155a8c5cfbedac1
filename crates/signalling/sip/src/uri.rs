//! `sip:`, `sips:`, `tel:`, `urn:` and any other URI, read in place (RFC 3261 §19.1, RFC 3966, RFC 5031).

use crate::flow::Transport;
use crate::param::{Params, decimal};
use memchr::memchr;
use std::net::{IpAddr, Ipv6Addr};

/// The URI scheme.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "the names are the RFCs' own")]
pub enum Scheme {
    Sip,
    Sips,
    Tel,
    Urn,
    Other,
}

/// A parsed URI that borrows its text.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Uri<'a> {
    /// The scheme.
    pub scheme: Scheme,
    /// The user part of a SIP URI, escapes untouched; the number of a `tel:` URI; what follows `urn:` or another
    /// scheme.
    pub user: Option<&'a str>,
    /// The host of a SIP URI, IPv6 in brackets; empty for the others.
    pub host: &'a str,
    /// The port, if written.
    pub port: Option<u16>,
    /// `;…` after the host or the number.
    pub params: Params<'a>,
    /// What follows `?`, without it.
    pub headers: &'a str,
}

/// Control characters, spaces, angle brackets and quotes, which no URI may contain.
const URI_CHAR_CLASS_FORBIDDEN: u8 = 1;
/// Characters of a host name or IPv4 address.
const URI_CHAR_CLASS_HOST: u8 = 2;
/// The character class of `@`. Each delimiter has its own bit, so that one pass over a URI shows which delimiters
/// occur.
const URI_CHAR_CLASS_AT: u8 = 4;
const URI_CHAR_CLASS_SEMICOLON: u8 = 8;
const URI_CHAR_CLASS_QUESTION: u8 = 16;

/// The class of each byte.
const URI_CHAR_CLASSES: [u8; 256] = {
    let mut table = [0; 256];
    let mut byte = 0_u8;
    while byte < 128 {
        table[byte as usize] = match byte {
            0..=b' ' | b'<' | b'>' | b'"' | 0x7f => URI_CHAR_CLASS_FORBIDDEN,
            b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'.' | b'-' | b'_' => URI_CHAR_CLASS_HOST,
            b'@' => URI_CHAR_CLASS_AT,
            b';' => URI_CHAR_CLASS_SEMICOLON,
            b'?' => URI_CHAR_CLASS_QUESTION,
            _ => 0,
        };
        byte += 1;
    }
    table
};

/// Cuts before the first `byte`; the second part is empty if there is none.
fn cut(text: &str, byte: u8) -> (&str, &str) {
    text.split_at(memchr(byte, text.as_bytes()).unwrap_or(text.len()))
}

impl<'a> Uri<'a> {
    /// Reads a URI that stands alone, without `<>`.
    ///
    /// `None` if it has no scheme, an empty host, a bad port, white space or `<>` inside.
    #[must_use]
    pub fn parse(text: &'a str) -> Option<Self> {
        let seen = text.bytes().fold(0, |seen, byte| seen | URI_CHAR_CLASSES[usize::from(byte)]);
        if seen & URI_CHAR_CLASS_FORBIDDEN != 0 {
            return None;
        }
        if text.as_bytes().get(..4).is_some_and(|start| start.eq_ignore_ascii_case(b"sip:")) {
            return Self::parse_sip(Scheme::Sip, &text[4..], seen);
        }
        let (scheme, rest) = text.split_once(':')?;
        let valid_scheme = scheme.bytes().next().is_some_and(|b| b.is_ascii_alphabetic())
            && scheme.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'+' | b'-' | b'.'));
        if !valid_scheme || rest.is_empty() {
            return None;
        }
        match () {
            () if scheme.eq_ignore_ascii_case("sips") => Self::parse_sip(Scheme::Sips, rest, seen),
            () if scheme.eq_ignore_ascii_case("tel") => {
                let (number, params) = cut(rest, b';');
                (!number.is_empty()).then_some(Self::opaque(Scheme::Tel, number, params))
            }
            () if scheme.eq_ignore_ascii_case("urn") => Some(Self::opaque(Scheme::Urn, rest, "")),
            () => Some(Self::opaque(Scheme::Other, rest, "")),
        }
    }

    fn opaque(scheme: Scheme, user: &'a str, params: &'a str) -> Self {
        Self { scheme, user: Some(user), host: "", port: None, params: Params::new(params), headers: "" }
    }

    /// Parses the part of a `sip:` or `sips:` URI after the scheme. `seen` has the character classes that occur in the
    /// whole URI.
    fn parse_sip(scheme: Scheme, rest: &'a str, seen: u8) -> Option<Self> {
        let (mut user, mut tail) = (None, rest);
        // The user part may contain `;` and `?` (RFC 3261 §25.1 user-unreserved), so find the `@` first. A second `@`
        // would make the URI ambiguous.
        if seen & URI_CHAR_CLASS_AT != 0 {
            let (info, host) = cut(rest, b'@');
            tail = host.get(1..)?;
            let end = info.bytes().position(|byte| byte == b':').unwrap_or(info.len());
            // Some carriers hide the caller with an empty user part; treat it as no user.
            user = Some(&info[..end]).filter(|user| !user.is_empty());
            if (end == 0 && !info.is_empty()) || memchr(b'@', tail.as_bytes()).is_some() {
                return None;
            }
        }
        let mut headers = "";
        if seen & URI_CHAR_CLASS_QUESTION != 0 {
            (tail, headers) = cut(tail, b'?');
            headers = headers.get(1..).unwrap_or("");
        }
        let (hostport, params) = if seen & URI_CHAR_CLASS_SEMICOLON == 0 { (tail, "") } else { cut(tail, b';') };
        let (host, port) = split_host_port(hostport)?;
        Some(Self { scheme, user, host, port, params: Params::new(params), headers })
    }

    /// The host as an address, if it is one.
    #[must_use]
    pub fn ip(&self) -> Option<IpAddr> {
        host_ip(self.host)
    }

    /// The `transport` parameter, if there is one that we know.
    #[must_use]
    pub fn transport(&self) -> Option<Transport> {
        self.params.get("transport").and_then(Transport::of)
    }

    /// Whether `;user=phone`, or a `tel:` URI: the user part is a number.
    #[must_use]
    pub fn is_phone(&self) -> bool {
        self.scheme == Scheme::Tel || self.params.get("user").is_some_and(|v| v.eq_ignore_ascii_case("phone"))
    }

    /// Whether this asks for an emergency service (RFC 5031).
    #[must_use]
    pub fn is_emergency(&self) -> bool {
        self.scheme == Scheme::Urn
            && self.user.is_some_and(|s| {
                let sos = s.get(..11).unwrap_or("");
                sos.eq_ignore_ascii_case("service:sos") && matches!(s.as_bytes().get(11), None | Some(b'.'))
            })
    }

    /// The values of the embedded headers with this name, still escaped (RFC 3261 §19.1.1).
    pub fn header_values(&self, name: &str) -> impl Iterator<Item = &'a str> {
        let headers = self.headers.split('&').map(|header| header.split_once('=').unwrap_or((header, "")));
        headers.filter(move |(own, _)| own.eq_ignore_ascii_case(name)).map(|(_, value)| value)
    }

    /// The percent-decoded user part without its parameters (`;npdi…`).
    ///
    /// `None` if there is no user or it does not decode to UTF-8.
    #[must_use]
    pub fn number(&self) -> Option<String> {
        let user = self.user?;
        let user = user.split_once(';').map_or(user, |(number, _)| number);
        unescape(user)
    }

    /// The percent-decoded `phone-context` of a local number (RFC 3966 §5.1.5), which some peers put after the host.
    #[must_use]
    pub fn phone_context(&self) -> Option<String> {
        const PHONE_CONTEXT: &str = "phone-context";
        let own = self.user?.split_once(';').and_then(|(_, params)| Params::new(params).get(PHONE_CONTEXT));
        unescape(own.or_else(|| self.params.get(PHONE_CONTEXT))?)
    }
}

/// Percent-decodes text, including `%00`; `None` for an invalid escape or a result that is not UTF-8.
#[must_use]
pub fn unescape(text: &str) -> Option<String> {
    if !text.contains('%') {
        return Some(text.to_owned());
    }
    let mut out = Vec::with_capacity(text.len());
    let mut bytes = text.bytes();
    while let Some(byte) = bytes.next() {
        if byte == b'%' {
            let high = char::from(bytes.next()?).to_digit(16)?;
            let low = char::from(bytes.next()?).to_digit(16)?;
            out.push(u8::try_from(high * 16 + low).ok()?);
        } else {
            out.push(byte);
        }
    }
    String::from_utf8(out).ok()
}

/// Splits `host`, `host:port`, `[v6]` and `[v6]:port`; the host must be plausible (RFC 3261 §25.1).
#[must_use]
pub fn split_host_port(text: &str) -> Option<(&str, Option<u16>)> {
    let (host, rest) = if text.starts_with('[') {
        let (host, rest) = text.split_at(text.find(']')? + 1);
        host_ip(host)?;
        (host, rest)
    } else {
        let end = text
            .bytes()
            .position(|byte| URI_CHAR_CLASSES[usize::from(byte)] != URI_CHAR_CLASS_HOST)
            .unwrap_or(text.len());
        // A multibyte character also ends the host, and then fails the colon check.
        (text.get(..end).filter(|host| !host.is_empty())?, &text[end..])
    };
    if rest.is_empty() {
        return Some((host, None));
    }
    decimal(rest.strip_prefix(':')?).filter(|port| *port != 0).map(|port| (host, Some(port)))
}

/// An address literal, IPv6 with or without brackets.
#[must_use]
pub fn host_ip(host: &str) -> Option<IpAddr> {
    match host.strip_prefix('[').and_then(|h| h.strip_suffix(']')) {
        Some(inner) => inner.parse().ok().or_else(|| three_colons(inner)).map(IpAddr::V6),
        None => host.parse().ok(),
    }
}

/// Accepts a third colon before an embedded IPv4 address. RFC 3261's grammar has it by mistake, and RFC 5118 §4.10
/// tolerates it.
fn three_colons(inner: &str) -> Option<Ipv6Addr> {
    let (front, v4) = inner.split_once(":::")?;
    v4.parse::<std::net::Ipv4Addr>().ok()?;
    format!("{front}::{v4}").parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_part_of_a_sip_uri() {
        let uri = Uri::parse("sip:alice;x=1:pw@[2001:db8::1]:5070;transport=tcp;lr?a=b").expect("valid");
        assert_eq!(uri.user, Some("alice;x=1"));
        assert_eq!(uri.number().as_deref(), Some("alice"));
        assert_eq!(uri.host, "[2001:db8::1]");
        assert_eq!(uri.port, Some(5070));
        assert_eq!(uri.transport(), Some(Transport::Tcp));
        assert!(uri.params.has("lr"));
        assert_eq!(uri.headers, "a=b");
    }

    #[test]
    fn tel_and_emergency_uris() {
        let uri = Uri::parse("tel:+44-20;phone-context=x").expect("valid");
        assert_eq!(uri.user, Some("+44-20"));
        assert!(uri.is_phone());
        assert!(Uri::parse("urn:service:sos.fire").expect("valid").is_emergency());
        assert!(!Uri::parse("urn:service:sosx").expect("valid").is_emergency());
    }

    #[test]
    fn a_host_without_a_user_may_have_an_at_before_it() {
        let uri = Uri::parse("sip:@host:5070").expect("valid");
        assert_eq!((uri.user, uri.host, uri.port, uri.number()), (None, "host", Some(5070), None));
    }

    #[test]
    fn invalid_uris_are_rejected() {
        for bad in [
            "",
            "sip:",
            "alice",
            "sip::pw@host",
            "sip:a@",
            "sip:a@h:0",
            "sip:a@h:99999",
            "sip:a b@h",
            "<sip:a@h>",
            "sip:a@[::x]",
            "sip:a@b@h",
            "sip:a@h;x=b@c",
            "sip:a@[1:::2]",
        ] {
            assert_eq!(Uri::parse(bad), None, "{bad}");
        }
    }

    #[test]
    fn escapes() {
        assert_eq!(unescape("a%41%c3%a9").as_deref(), Some("aAé"));
        assert_eq!(unescape("%4"), None);
        assert_eq!(unescape("%ff"), None);
    }
}
