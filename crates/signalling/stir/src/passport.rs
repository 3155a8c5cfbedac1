//! One PASSporT (RFC 8225) in the full form of an Identity header (RFC 8224 §4).

use crate::failure::VerificationFailure;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use primitives::clock::Wall;
use ring::signature::{ECDSA_P256_SHA256_FIXED, UnparsedPublicKey};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// The longest certificate URL or `origid`, in bytes. Both are copied to the CDR.
const MAX_URL_OR_ORIGID_BYTES: usize = 256;

const MALFORMED_IDENTITY_HEADER: VerificationFailure = VerificationFailure::Invalid("Identity header is malformed");

/// The JOSE header. Here and in the claims, fields are in the lexicographic order that RFC 8225 §9 requires.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct JoseHeader {
    pub(crate) alg: String,
    #[serde(default)]
    pub(crate) ppt: String,
    pub(crate) typ: String,
    pub(crate) x5u: String,
}

/// The claims of the `shaken` (RFC 8588) and `div` (RFC 8946) extensions.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Claims {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) attest: Option<String>,
    pub(crate) dest: NumberListClaim,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) div: Option<NumberClaim>,
    /// Unix seconds.
    pub(crate) iat: u64,
    pub(crate) orig: NumberClaim,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) origid: Option<String>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct NumberClaim {
    pub(crate) tn: String,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct NumberListClaim {
    /// Empty if the destination is a URI.
    #[serde(default)]
    pub(crate) tn: Vec<String>,
}

/// A well-formed `shaken` or `div` PASSporT. Its claims are not yet verified.
#[derive(Debug)]
pub struct Passport<'a> {
    pub(crate) claims: Claims,
    identity: &'a str,
    x5u: String,
    signed: &'a str,
    signature: Vec<u8>,
}

impl<'a> Passport<'a> {
    /// Reads an Identity header's value. `None` for other extensions, which a verifier ignores (RFC 8224 §6.2).
    pub(crate) fn parse(identity: &'a str) -> Result<Option<Self>, VerificationFailure> {
        let (token, parameters) = identity.split_once(';').unwrap_or((identity, ""));
        let [info, alg, ppt] = ["info", "alg", "ppt"].map(|name| parameter(parameters, name));
        if ppt.is_some_and(|ppt| !is_supported(ppt)) {
            return Ok(None);
        }
        let (signed, signature) = token.trim().rsplit_once('.').ok_or(MALFORMED_IDENTITY_HEADER)?;
        let (header, claims) = signed.split_once('.').ok_or(MALFORMED_IDENTITY_HEADER)?;
        let header: JoseHeader = decode(header)?;
        if ppt.is_none() && !is_supported(&header.ppt) {
            return Ok(None);
        }
        let info = info.and_then(|info| info.strip_prefix('<')?.strip_suffix('>'));
        let info = info.filter(|url| is_x5u(url)).ok_or(VerificationFailure::Unavailable)?;
        let agrees = |parameter: Option<&str>, signed: &str| parameter.is_none_or(|it| it.eq_ignore_ascii_case(signed));
        if info != header.x5u || !agrees(alg, &header.alg) || !agrees(ppt, &header.ppt) {
            return Err(VerificationFailure::Invalid("Identity parameters contradict the signature"));
        }
        if header.alg != "ES256" {
            return Err(VerificationFailure::Untrusted("signature algorithm is not supported"));
        }
        let mut claims: Claims = decode(claims)?;
        let has_claims = if header.ppt.eq_ignore_ascii_case("div") {
            claims.div.is_some()
        } else {
            claims.div = None;
            matches!(claims.attest.as_deref(), Some("A" | "B" | "C")) && claims.origid.as_deref().is_some_and(is_text)
        };
        if !has_claims || header.typ != "passport" {
            return Err(MALFORMED_IDENTITY_HEADER);
        }
        // The canonical form has no `+` (RFC 8224 §8.3), but some signers write one.
        let diverted = claims.div.iter_mut().map(|number| &mut number.tn);
        for number in claims.dest.tn.iter_mut().chain([&mut claims.orig.tn]).chain(diverted) {
            number.retain(|sign| sign != '+');
        }
        let signature = URL_SAFE_NO_PAD.decode(signature).map_err(|_| MALFORMED_IDENTITY_HEADER)?;
        Ok(Some(Self { claims, identity, x5u: header.x5u, signed, signature }))
    }

    /// The value of the Identity header.
    #[must_use]
    pub const fn identity(&self) -> &'a str {
        self.identity
    }

    /// When it was signed.
    #[must_use]
    pub const fn issued(&self) -> Wall {
        Wall(self.claims.iat.saturating_mul(1000))
    }

    /// The attestation: `A`, `B` or `C`.
    #[must_use]
    pub fn attestation(&self) -> &str {
        self.claims.attest.as_deref().unwrap_or_default()
    }

    /// The signer's identifier for tracebacks.
    #[must_use]
    pub fn origid(&self) -> &str {
        self.claims.origid.as_deref().unwrap_or_default()
    }

    /// The URL of the signer's certificate.
    #[must_use]
    pub fn x5u(&self) -> &str {
        &self.x5u
    }

    /// Whether it is for a call to one of `numbers`.
    #[must_use]
    pub fn calls(&self, numbers: &[&str]) -> bool {
        self.claims.dest.tn.iter().any(|called| !called.is_empty() && numbers.contains(&called.as_str()))
    }

    /// Whether this PASSporT diverts the call that `earlier` describes (RFC 8946 §4.2).
    pub(crate) fn diverts(&self, earlier: &Self) -> bool {
        self.claims.orig.tn == earlier.claims.orig.tn
            && self.claims.div.as_ref().is_some_and(|div| earlier.calls(&[div.tn.as_str()]))
    }

    pub(crate) fn is_signed_by(&self, public_key: &[u8]) -> bool {
        let key = UnparsedPublicKey::new(&ECDSA_P256_SHA256_FIXED, public_key);
        key.verify(self.signed.as_bytes(), &self.signature).is_ok()
    }
}

/// Whether an Identity header has a PASSporT of another type than `shaken` and `div`, such as `rph`.
#[must_use]
pub fn is_other_type(identity: &str) -> bool {
    matches!(Passport::parse(identity), Ok(None))
}

fn is_supported(ppt: &str) -> bool {
    ppt.eq_ignore_ascii_case("shaken") || ppt.eq_ignore_ascii_case("div")
}

/// The value of an Identity header's parameter, without quotes. The URL in `info=<…>` may contain `;`.
fn parameter<'p>(parameters: &'p str, name: &str) -> Option<&'p str> {
    let mut is_in_url = false;
    let all = parameters.split(move |sign: char| {
        is_in_url = sign == '<' || is_in_url && sign != '>';
        sign == ';' && !is_in_url
    });
    let (_, value) = all.filter_map(|it| it.split_once('=')).find(|(key, _)| key.trim().eq_ignore_ascii_case(name))?;
    Some(value.trim().trim_matches('"'))
}

/// Whether text can be the URL of a certificate in an Identity header.
#[must_use]
pub fn is_x5u(url: &str) -> bool {
    (url.starts_with("https://") || url.starts_with("http://")) && is_text(url) && !url.contains(['<', '>', '"'])
}

fn is_text(text: &str) -> bool {
    (1..=MAX_URL_OR_ORIGID_BYTES).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_graphic())
}

fn decode<T: DeserializeOwned>(part: &str) -> Result<T, VerificationFailure> {
    serde_json::from_slice(&URL_SAFE_NO_PAD.decode(part).map_err(|_| MALFORMED_IDENTITY_HEADER)?)
        .map_err(|_| MALFORMED_IDENTITY_HEADER)
}

pub(crate) fn encode(part: &impl Serialize) -> String {
    URL_SAFE_NO_PAD.encode(serde_json::to_vec(part).expect("strings and numbers are valid JSON"))
}
