//! A peer's credentials: the value of Authorization or Proxy-Authorization (RFC 7616 §3.4).

use super::params::{digest_params, pairs, unquoted};
use crate::message::Message;
use crate::name::Name;
use primitives::secret::DigestAlgorithm;

/// The number of hexadecimal digits of the timestamp in a nonce.
pub(super) const NONCE_TIMESTAMP_HEX_DIGITS: usize = 10;

/// The time at the start of one of our nonces, in seconds since 1970.
pub(super) fn issued(nonce: &str) -> Option<u64> {
    u64::from_str_radix(nonce.get(..NONCE_TIMESTAMP_HEX_DIGITS)?, 16).ok()
}

/// Parsed digest credentials that borrow the header's text. Values are raw: without quotes, and with escapes untouched.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub struct Credentials<'a> {
    username: &'a str,
    /// The protection domain.
    pub realm: &'a str,
    /// Our nonce, echoed.
    pub nonce: &'a str,
    /// The URI that the digest covers.
    pub uri: &'a str,
    /// The digest.
    pub response: &'a str,
    /// `algorithm` as written; empty means MD5.
    pub algorithm: &'a str,
    /// `qop` as written; empty means RFC 2069 digest.
    pub qop: &'a str,
    /// The nonce count, 8 hexadecimal digits.
    pub nc: &'a str,
    /// The client's nonce.
    pub cnonce: &'a str,
}

impl<'a> Credentials<'a> {
    /// Parses a header value. `None` for another scheme, or a missing or duplicate mandatory parameter.
    #[must_use]
    pub fn parse(value: &'a str) -> Option<Self> {
        let mut read = Self::default();
        for (name, value) in pairs(digest_params(value)?) {
            let Some(slot) = read.slot(name) else { continue };
            if !slot.is_empty() {
                return None;
            }
            *slot = value;
        }
        let complete = [read.username, read.realm, read.nonce, read.uri, read.response].iter().all(|v| !v.is_empty());
        complete.then_some(read)
    }

    fn slot(&mut self, name: &str) -> Option<&mut &'a str> {
        let slots = [
            ("username", &mut self.username),
            ("realm", &mut self.realm),
            ("nonce", &mut self.nonce),
            ("uri", &mut self.uri),
            ("response", &mut self.response),
            ("algorithm", &mut self.algorithm),
            ("qop", &mut self.qop),
            ("nc", &mut self.nc),
            ("cnonce", &mut self.cnonce),
        ];
        slots.into_iter().find(|(known, _)| known.eq_ignore_ascii_case(name)).map(|(_, slot)| slot)
    }

    /// The credentials for `realm` in a request: in Authorization, or with `proxy` in Proxy-Authorization.
    #[must_use]
    pub fn of(message: &'a Message, realm: &str, proxy: bool) -> Option<Self> {
        let name = if proxy { Name::ProxyAuthorization } else { Name::Authorization };
        let realm = super::params::quoted(realm);
        message.lines(name).filter_map(Self::parse).find(|credentials| credentials.realm == realm)
    }

    /// The unescaped username, used to look up the [`super::Ha1`].
    #[must_use]
    pub fn username(&self) -> String {
        unquoted(self.username)
    }

    /// When the nonce was issued, in seconds since 1970. Meaningful only if a [`super::Challenger`] has verified it.
    #[must_use]
    pub fn issued(&self) -> Option<u64> {
        issued(self.nonce)
    }

    /// The algorithm, if we support it.
    #[must_use]
    pub fn known_algorithm(&self) -> Option<DigestAlgorithm> {
        match self.algorithm {
            "" => Some(DigestAlgorithm::Md5),
            token => DigestAlgorithm::of_token(token),
        }
    }
}

/// Omits all fields, because usernames are often phone numbers.
impl std::fmt::Debug for Credentials<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Credentials(..)")
    }
}
