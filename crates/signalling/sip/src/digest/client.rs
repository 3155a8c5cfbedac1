//! The client side, which answers a 401 or 407.

use super::params::{digest_params, pairs, quoted};
use super::response::DigestInput;
use crate::message::Message;
use crate::name::Name;
use crate::param::split_outside_quotes;
use primitives::secret::{DigestAlgorithm, Ha1};
use std::fmt;

/// A digest challenge that we can answer. It is kept while its nonce is valid, and the nonce count `nc` increases with
/// every use.
#[derive(Clone, PartialEq, Eq)]
pub struct Challenge {
    proxy: bool,
    algorithm: DigestAlgorithm,
    /// The realm as raw text, because the digest is computed over that.
    realm: Box<str>,
    nonce: Box<str>,
    opaque: Option<Box<str>>,
    qop: bool,
    stale: bool,
    nc: u32,
}

impl Challenge {
    /// The strongest challenge of a 401 or 407 that we can answer (RFC 8760 §2.4), SHA-256 before MD5.
    ///
    /// `None` if there is none: another scheme, an unknown algorithm, or only `auth-int`.
    #[must_use]
    pub fn choose(response: &Message) -> Option<Self> {
        let proxy = response.code() == Some(407);
        let name = if proxy { Name::ProxyAuthenticate } else { Name::WwwAuthenticate };
        let mut best: Option<Self> = None;
        for one in response.lines(name).flat_map(split_challenges) {
            let Some(challenge) = Self::parse(one, proxy) else { continue };
            if best.as_ref().is_none_or(|best| {
                best.algorithm == DigestAlgorithm::Md5 && challenge.algorithm == DigestAlgorithm::Sha256
            }) {
                best = Some(challenge);
            }
        }
        best
    }

    /// The strongest supported challenge for each realm in a response. A forking proxy forwards the challenges of all
    /// its branches (RFC 3261 §16.7 step 7).
    #[must_use]
    pub fn all(response: &Message) -> Vec<Self> {
        let mut all: Vec<Self> = Vec::new();
        for (name, proxy) in [(Name::WwwAuthenticate, false), (Name::ProxyAuthenticate, true)] {
            for challenge in response.lines(name).flat_map(split_challenges).filter_map(|one| Self::parse(one, proxy)) {
                match all.iter_mut().find(|known| known.same_realm(&challenge)) {
                    Some(known) if known.algorithm == DigestAlgorithm::Md5 => *known = challenge,
                    Some(_) => {}
                    None => all.push(challenge),
                }
            }
        }
        all
    }

    fn parse(value: &str, proxy: bool) -> Option<Self> {
        let (mut realm, mut nonce, mut opaque, mut algorithm, mut qop, mut stale) =
            (None, None, None, "MD5", None, false);
        for (name, value) in pairs(digest_params(value)?) {
            match () {
                () if name.eq_ignore_ascii_case("realm") => realm = Some(value),
                () if name.eq_ignore_ascii_case("nonce") => nonce = Some(value),
                () if name.eq_ignore_ascii_case("opaque") => opaque = Some(value),
                () if name.eq_ignore_ascii_case("algorithm") => algorithm = value,
                () if name.eq_ignore_ascii_case("qop") => qop = Some(value),
                () if name.eq_ignore_ascii_case("stale") => stale = value.eq_ignore_ascii_case("true"),
                () => {}
            }
        }
        let algorithm = DigestAlgorithm::of_token(algorithm)?;
        let has_auth = |list: &str| list.split(',').any(|one| one.trim().eq_ignore_ascii_case("auth"));
        if qop.is_some_and(|list| !has_auth(list)) {
            return None;
        }
        Some(Self {
            proxy,
            algorithm,
            realm: realm?.into(),
            nonce: nonce?.into(),
            opaque: opaque.map(Box::from),
            qop: qop.is_some(),
            stale,
            nc: 0,
        })
    }

    /// Whether the challenge has `stale=true`: the credentials were right and only the nonce had expired, so a retry is
    /// worthwhile.
    #[must_use]
    pub const fn is_stale(&self) -> bool {
        self.stale
    }

    /// Whether `other` has the same realm and header type. Answering it again with the same password is pointless
    /// unless it is stale.
    #[must_use]
    pub fn same_realm(&self, other: &Self) -> bool {
        self.proxy == other.proxy && self.realm == other.realm
    }

    /// Whether `other` has the same realm and nonce.
    #[must_use]
    pub fn same_nonce(&self, other: &Self) -> bool {
        self.same_realm(other) && self.nonce == other.nonce
    }

    /// The header for our credentials: Authorization or Proxy-Authorization.
    #[must_use]
    pub const fn header(&self) -> Name {
        if self.proxy { Name::ProxyAuthorization } else { Name::Authorization }
    }

    /// Builds the credentials for one request. `cnonce_seed` must be random and new each time.
    pub fn authorize(&mut self, username: &str, password: &str, method: &str, uri: &str, cnonce_seed: u64) -> String {
        let ha1 = Ha1::of_password(username, &self.realm, password);
        self.authorize_with(username, &ha1, method, uri, cnonce_seed)
    }

    /// Like [`Self::authorize`], from a stored HA1. If the HA1 lacks the algorithm, the response is computed from an
    /// empty one and fails.
    pub fn authorize_with(&mut self, username: &str, ha1: &Ha1, method: &str, uri: &str, cnonce_seed: u64) -> String {
        self.nc = self.nc.saturating_add(1);
        let nc = format!("{:08x}", self.nc);
        let mut cnonce = DigestAlgorithm::Sha256.hex(format!("{cnonce_seed:x}:{}", self.nonce).as_bytes());
        cnonce.truncate(16);
        let qop = self.qop.then_some((&*nc, &*cnonce));
        let input = DigestInput { nonce: &self.nonce, qop, method, uri };
        let digest = input.digest(self.algorithm, ha1.under(self.algorithm).unwrap_or(""));
        let mut value = format!(
            "Digest username=\"{}\", realm=\"{}\", nonce=\"{}\", uri=\"{uri}\", response=\"{digest}\", algorithm={}",
            quoted(username),
            self.realm,
            self.nonce,
            self.algorithm.token()
        );
        if self.qop {
            value += &format!(", qop=auth, nc={nc}, cnonce=\"{cnonce}\"");
        }
        if let Some(opaque) = &self.opaque {
            value += &format!(", opaque=\"{opaque}\"");
        }
        value
    }
}

/// Answers a 401 or 407 once: the header and its value for a request of `method` to `uri`.
#[must_use]
pub fn answer(
    response: &Message,
    username: &str,
    password: &str,
    method: &str,
    uri: &str,
    cnonce_seed: u64,
) -> Option<(Name, String)> {
    let mut challenge = Challenge::choose(response)?;
    let value = challenge.authorize(username, password, method, uri, cnonce_seed);
    Some((challenge.header(), value))
}

/// Splits challenges that some servers join with commas, contrary to RFC 3261 §20.44, before each piece that starts
/// with a scheme.
fn split_challenges(line: &str) -> Vec<&str> {
    let mut starts = vec![0];
    let mut at = 0;
    for piece in split_outside_quotes(line, b',') {
        if at > 0 && digest_params(piece).is_some() {
            starts.push(at);
        }
        at += piece.len() + 1;
    }
    starts.push(line.len());
    starts.windows(2).map(|pair| line[pair[0]..pair[1]].trim_end_matches([',', ' '])).collect()
}

/// Omits the nonce.
impl fmt::Debug for Challenge {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Challenge({})", self.algorithm.token())
    }
}
