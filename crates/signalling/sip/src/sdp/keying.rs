//! SRTP keying attributes (RFC 4568 §9.1, RFC 8122 §5) and their replacement on another leg, since a B2BUA may encrypt
//! each leg separately. Keys are never decoded here.

use smallvec::SmallVec;
use std::fmt;

/// An `a=crypto` line (RFC 4568 §9.1).
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct SdpCryptoAttribute<'a> {
    /// The tag that the answer repeats.
    pub tag: u32,
    /// The suite, such as `AES_CM_128_HMAC_SHA1_80`.
    pub suite: &'a str,
    /// Key parameters, such as `inline:…`, separated by semicolons: secrets, never to be logged.
    pub key: &'a str,
    /// Session parameters, such as `KDR=1`; empty where there are none.
    pub parameters: &'a str,
}

/// An `a=fingerprint` line (RFC 8122 §5).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Fingerprint<'a> {
    /// The hash function, such as `sha-256`.
    pub hash: &'a str,
    /// The fingerprint as hexadecimal pairs with colons.
    pub value: &'a str,
}

impl fmt::Debug for SdpCryptoAttribute<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Crypto").field("tag", &self.tag).field("suite", &self.suite).finish_non_exhaustive()
    }
}

impl<'a> SdpCryptoAttribute<'a> {
    /// Reads the value of the attribute.
    pub(super) fn parse(value: &'a str) -> Option<Self> {
        let (tag, rest) = word(value)?;
        let (suite, rest) = word(rest)?;
        let (key, parameters) = word(rest)?;
        Some(Self { tag: tag.parse().ok()?, suite, key, parameters: parameters.trim() })
    }

    /// The keys, each with its method: `inline:…|2^20|1:4`. The sender begins with the first.
    pub fn keys(&self) -> impl Iterator<Item = &'a str> + use<'a> {
        self.key.split(';').map(str::trim).filter(|key| !key.is_empty())
    }

    /// Whether the line needs only standard SRTP. A line with an unsupported session parameter must not be accepted
    /// (RFC 4568 §6.3), but `WSH` only concerns the sender, and parameters starting with a hyphen are optional.
    #[must_use]
    pub fn is_plain(&self) -> bool {
        let is_blank = |parameter: &str| {
            let begins = |name: &str| parameter.get(..name.len()).is_some_and(|lead| lead.eq_ignore_ascii_case(name));
            parameter.starts_with('-') || begins("WSH=") || parameter.eq_ignore_ascii_case("KDR=0")
        };
        self.parameters.split_ascii_whitespace().all(is_blank)
    }
}

/// The first word of a text, and what follows it.
fn word(text: &str) -> Option<(&str, &str)> {
    let text = text.trim_start();
    (!text.is_empty()).then(|| text.split_once([' ', '\t']).unwrap_or((text, "")))
}

/// A stream's keying on the outgoing leg, which replaces the other leg's keying attributes.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct SrtpKeying {
    /// The transport protocol, such as `RTP/SAVP`.
    pub proto: String,
    /// Attributes without their `a=`. They override the other leg's attributes of the same name.
    pub attributes: SmallVec<[String; 4]>,
    /// Names of further attributes to remove on this leg.
    pub strips: &'static [&'static str],
}

impl fmt::Debug for SrtpKeying {
    /// Omits the attributes, which may hold keys.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Keying").field("proto", &self.proto).finish_non_exhaustive()
    }
}

impl SrtpKeying {
    /// Whether an attribute from the other leg is kept.
    pub(super) fn keeps(&self, name: &str, value: &str) -> bool {
        let is_own = |own: &String| own.split(':').next() == Some(name);
        !is_keying(name, value) && !is_dtls(name) && !self.strips.contains(&name) && !self.attributes.iter().any(is_own)
    }

    /// Whether the stream's new keying has an attribute of this name.
    pub(super) fn has_attribute(&self, name: &str) -> bool {
        self.attributes.iter().any(|own| own.split(':').next() == Some(name))
    }
}

/// Attributes that negotiate encryption with one peer: SDES (RFC 4568), MIKEY (RFC 4567), ZRTP (RFC 6189), encrypted
/// header extensions (RFC 6904, RFC 9335), and capability negotiation, which can offer any of these (RFC 5939).
pub(super) fn is_keying(name: &str, value: &str) -> bool {
    const KEYING_ATTRIBUTES: [&str; 11] =
        ["crypto", "key-mgmt", "zrtp-hash", "cryptex", "acap", "tcap", "pcfg", "acfg", "lcfg", "csup", "creq"];
    KEYING_ATTRIBUTES.iter().any(|known| known.eq_ignore_ascii_case(name))
        || (name == "extmap" && value.contains("rtp-hdrext:encrypt"))
}

/// Whether a line carries a key. It is recognised by content, because many attributes wrap `a=crypto` or imitate it.
pub(super) fn has_key(line: &[u8]) -> bool {
    let contains = |word: &[u8]| line.windows(word.len()).any(|part| part.eq_ignore_ascii_case(word));
    match line {
        [b'k' | b'K', b'=', ..] => true,
        [b'a' | b'A', b'=', ..] => [&b"inline:"[..], b"crypto:", b"key-mgmt:"].into_iter().any(contains),
        _ => false,
    }
}

/// An SDP body without the lines that carry keys; all other bytes are unchanged.
#[must_use]
pub fn without_keys(body: &[u8]) -> Vec<u8> {
    body.split_inclusive(|byte| *byte == b'\n').filter(|line| !has_key(line)).collect::<Vec<_>>().concat()
}

/// Whether an attribute is for DTLS (RFC 8122, RFC 4145, RFC 8842). With plain RTP or SDES-SRTP, these offer a
/// handshake that the relay does not forward.
pub(super) fn is_dtls(name: &str) -> bool {
    matches!(name, "fingerprint" | "setup" | "connection" | "tls-id" | "dtls-id")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_read_as_phones_write_them() {
        let line = "1 AES_CM_128_HMAC_SHA1_80 inline:aaaa|2^20|1:4;inline:bbbb|2^20|2:4 WSH=128 -x=1";
        let crypto = SdpCryptoAttribute::parse(line).unwrap();
        assert_eq!((crypto.tag, crypto.suite), (1, "AES_CM_128_HMAC_SHA1_80"));
        assert_eq!(crypto.keys().collect::<Vec<_>>(), ["inline:aaaa|2^20|1:4", "inline:bbbb|2^20|2:4"]);
        assert!(crypto.is_plain());
        let bare = SdpCryptoAttribute::parse("  7  F8_128_HMAC_SHA1_80\tinline:aaaa").unwrap();
        assert_eq!((bare.tag, bare.key, bare.parameters), (7, "inline:aaaa", ""));
        for bad in ["", "1", "1 SUITE", "x SUITE inline:a"] {
            assert_eq!(SdpCryptoAttribute::parse(bad), None, "{bad:?}");
        }
    }

    #[test]
    fn crypto_line_with_restrictive_session_parameters_is_not_plain() {
        for parameters in ["KDR=1", "UNENCRYPTED_SRTCP", "WSH=64 UNAUTHENTICATED_SRTP", "FEC_ORDER=FEC_SRTP"] {
            let line = format!("1 AES_CM_128_HMAC_SHA1_80 inline:a {parameters}");
            assert!(!SdpCryptoAttribute::parse(&line).unwrap().is_plain(), "{parameters}");
        }
    }
}
