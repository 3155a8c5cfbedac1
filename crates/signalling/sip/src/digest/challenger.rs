//! The server side: stateless nonces and verification of digest responses.

use super::credentials::{Credentials, NONCE_TIMESTAMP_HEX_DIGITS, issued};
use super::params::quoted;
use super::response::{DigestInput, same_digest};
use crate::uri::Uri;
use primitives::clock::Wall;
use primitives::secret::{DigestAlgorithm, Ha1};
use sha2::{Digest as _, Sha256};
use std::fmt;
use std::time::Duration;

/// The number of bytes of the challenged request's hash in a nonce.
const NONCE_SALT_BYTES: usize = 4;
/// The number of hexadecimal digits of the HMAC in a nonce.
const NONCE_HMAC_HEX_DIGITS: usize = 32;

/// Issues and verifies digest challenges statelessly: any node with the same secret accepts the nonce.
#[derive(Clone)]
pub struct Challenger {
    secret: [u8; 32],
    realm: Box<str>,
    lifetime: Duration,
}

/// The result of verifying credentials.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DigestVerdict {
    /// The credentials are valid. `nc` is the nonce count, for replay detection.
    Valid {
        /// The nonce count; `None` from an RFC 2069 client.
        nc: Option<u32>,
    },
    /// The password is right, but the nonce is expired or not ours (we restarted), or the algorithm is too weak.
    /// Challenge again with `stale=true` (RFC 7616 §3.3).
    Stale,
    /// Wrong password, wrong realm, or an algorithm for which we have no HA1. Challenge again or send 403.
    Wrong,
    /// The parameters are inconsistent (RFC 7616 §3.4): 400.
    Malformed,
}

impl Challenger {
    /// Creates a challenger for `realm` with nonces valid for `lifetime`. All nodes of a cluster share `secret`.
    #[must_use]
    pub fn new(secret: [u8; 32], realm: &str, lifetime: Duration) -> Self {
        Self { secret, realm: realm.into(), lifetime }
    }

    /// A challenger for another realm, with the same secret. A nonce is valid only in its own realm.
    #[must_use]
    pub fn in_realm(&self, realm: &str) -> Self {
        Self::new(self.secret, realm, self.lifetime)
    }

    /// The realm, unescaped.
    #[must_use]
    pub fn realm(&self) -> &str {
        &self.realm
    }

    /// The value of WWW-Authenticate or Proxy-Authenticate, always with a single challenge.
    ///
    /// RFC 8760 §2.3 allows several, but many peers mishandle that: sofia-sip (FreeSWITCH) and Twinkle answer only the
    /// last, others only the first, and some give up on any that is not MD5.
    #[must_use]
    pub fn challenge(&self, wall: Wall, algorithm: DigestAlgorithm, stale: bool) -> String {
        self.challenge_request(b"", wall, algorithm, stale)
    }

    /// Like [`Self::challenge`], with a nonce of its own for this request. A client then never computes the same
    /// response twice, even without a client nonce, so a repeated response is a replay.
    #[must_use]
    pub fn challenge_request(&self, request: &[u8], wall: Wall, algorithm: DigestAlgorithm, stale: bool) -> String {
        let (realm, nonce) = (quoted(&self.realm), self.nonce(wall.0 / 1_000, request));
        let (algorithm, stale) = (algorithm.token(), if stale { ", stale=true" } else { "" });
        format!("Digest realm=\"{realm}\", nonce=\"{nonce}\", algorithm={algorithm}, qop=\"auth\"{stale}")
    }

    /// Checks `credentials` for a request of `method` to `request_uri` against the user's secret. `least` is the
    /// weakest algorithm that the user may answer with.
    #[must_use]
    pub fn verify(
        &self,
        wall: Wall,
        credentials: &Credentials<'_>,
        method: &str,
        request_uri: &str,
        ha1: &Ha1,
        least: DigestAlgorithm,
    ) -> DigestVerdict {
        if credentials.realm != quoted(&self.realm) {
            return DigestVerdict::Wrong;
        }
        let (nc, qop) = match qop_of(credentials) {
            Ok(parts) => parts,
            Err(verdict) => return verdict,
        };
        if !same_resource(credentials.uri, request_uri) {
            return DigestVerdict::Malformed;
        }
        let Some(algorithm) = credentials.known_algorithm() else { return DigestVerdict::Wrong };
        let Some(secret) = ha1.under(algorithm) else { return DigestVerdict::Wrong };
        let input = DigestInput { nonce: credentials.nonce, qop, method, uri: credentials.uri };
        if !same_digest(&input.digest(algorithm, secret), credentials.response) {
            return DigestVerdict::Wrong;
        }
        if algorithm >= least && self.is_fresh(credentials.nonce, wall) {
            DigestVerdict::Valid { nc }
        } else {
            DigestVerdict::Stale
        }
    }

    /// Whether the nonce is ours and has not expired.
    fn is_fresh(&self, nonce: &str, wall: Wall) -> bool {
        let now = wall.0 / 1_000;
        // Allow for clock skew between nodes: a nonce may be slightly in the future.
        self.made_at(nonce)
            .is_some_and(|made| now.saturating_sub(made) <= self.lifetime.as_secs() && made <= now.saturating_add(60))
    }

    fn nonce(&self, seconds: u64, request: &[u8]) -> String {
        let salt = primitives::secret::hex(&Sha256::digest(request)[..NONCE_SALT_BYTES]);
        let signed = format!("{seconds:0width$x}{salt}", width = NONCE_TIMESTAMP_HEX_DIGITS);
        let proof = self.proof(&signed);
        signed + &proof
    }

    /// When a nonce was issued, in seconds since 1970; `None` if it is not ours. Also accepts the unsalted nonces of
    /// earlier releases.
    fn made_at(&self, nonce: &str) -> Option<u64> {
        let (signed, proof) = nonce.split_at_checked(nonce.len().checked_sub(NONCE_HMAC_HEX_DIGITS)?)?;
        issued(signed).filter(|_| same_digest(&self.proof(signed), proof))
    }

    /// HMAC-SHA-256 (RFC 2104) over time, salt and realm, truncated to [`NONCE_HMAC_HEX_DIGITS`] hexadecimal digits.
    fn proof(&self, signed: &str) -> String {
        let pad = |byte: u8| {
            let mut block = [byte; 64];
            for (slot, secret) in block.iter_mut().zip(self.secret) {
                *slot ^= secret;
            }
            block
        };
        let inner = Sha256::new().chain_update(pad(0x36)).chain_update(signed).chain_update(&*self.realm).finalize();
        let outer = Sha256::new().chain_update(pad(0x5c)).chain_update(inner).finalize();
        let mut proof = primitives::secret::hex(&outer);
        proof.truncate(NONCE_HMAC_HEX_DIGITS);
        proof
    }
}

type Qop<'a> = (Option<u32>, Option<(&'a str, &'a str)>);

/// The nonce count, and `nc` with `cnonce` for the digest.
fn qop_of<'a>(credentials: &Credentials<'a>) -> Result<Qop<'a>, DigestVerdict> {
    let qop = credentials.qop;
    if qop.is_empty() {
        return Ok((None, None));
    }
    let well_formed = qop.eq_ignore_ascii_case("auth")
        && !credentials.cnonce.is_empty()
        && credentials.nc.len() == 8
        && credentials.nc.bytes().all(|b| b.is_ascii_hexdigit());
    let nc = u32::from_str_radix(credentials.nc, 16).ok().filter(|nc| well_formed && *nc > 0);
    match nc {
        Some(nc) => Ok((Some(nc), Some((credentials.nc, credentials.cnonce)))),
        None => Err(DigestVerdict::Malformed),
    }
}

/// Whether the digest was computed for the same number or name as this Request-URI, so that a captured digest cannot
/// call another number. Everything else, including the host, may change in transit, and some clients sign only the
/// server (RFC 7616 §3.4.6 leaves the check to us).
fn same_resource(signed: &str, request_uri: &str) -> bool {
    if signed == request_uri {
        return true;
    }
    match (Uri::parse(signed), Uri::parse(request_uri)) {
        (Some(signed), Some(asked)) => signed.user.is_none() || signed.number() == asked.number(),
        _ => false,
    }
}

/// Omits the secret from the debug output.
impl fmt::Debug for Challenger {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Challenger({})", self.realm)
    }
}
