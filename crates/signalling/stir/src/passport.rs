//! One PASSporT (RFC 8225) in the full form of an Identity header (RFC 8224 §4).

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::signature::{ECDSA_P256_SHA256_FIXED, UnparsedPublicKey};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// The longest certificate URL or `origid`, in bytes. Both are copied to the CDR.
const MAX_TEXT: usize = 256;

/// The JOSE header. Here and in the claims, fields are in the lexicographic order that RFC 8225 §9 requires.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Header {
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
    pub(crate) dest: Numbers,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) div: Option<Number>,
    /// Unix seconds.
    pub(crate) iat: u64,
    pub(crate) orig: Number,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) origid: Option<String>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Number {
    pub(crate) tn: String,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Numbers {
    /// Empty if the destination is a URI.
    #[serde(default)]
    pub(crate) tn: Vec<String>,
}

/// A well-formed `shaken` or `div` PASSporT. Its claims are not yet verified.
#[derive(Debug)]
pub struct Passport<'a> {
    pub(crate) claims: Claims,
    x5u: String,
    signed: &'a str,
    signature: Vec<u8>,
}

/// An Identity header that cannot be read.
pub(crate) struct Malformed;

impl<'a> Passport<'a> {
    /// Reads an Identity header's value. `None` for other extensions, which a verifier ignores (RFC 8224 §6.2).
    pub(crate) fn parse(identity: &'a str) -> Result<Option<Self>, Malformed> {
        let (token, parameters) = identity.split_once(';').ok_or(Malformed)?;
        let (signed, signature) = token.trim().rsplit_once('.').ok_or(Malformed)?;
        let (header, claims) = signed.split_once('.').ok_or(Malformed)?;
        let header: Header = decode(header)?;
        if !matches!(&*header.ppt, "shaken" | "div") {
            return Ok(None);
        }
        let mut claims: Claims = decode(claims)?;
        let has_claims = if header.ppt == "div" {
            claims.div.is_some()
        } else {
            claims.div = None;
            matches!(claims.attest.as_deref(), Some("A" | "B" | "C")) && claims.origid.as_deref().is_some_and(is_text)
        };
        let info = parameters.split_once('<').and_then(|(_, rest)| rest.split_once('>')).map(|(url, _)| url);
        let has_header = header.alg == "ES256" && header.typ == "passport" && is_x5u(&header.x5u);
        if !(has_claims && has_header && info == Some(&header.x5u)) {
            return Err(Malformed);
        }
        // The canonical form has no `+` (RFC 8224 §8.3), but some signers write one.
        let diverted = claims.div.iter_mut().map(|number| &mut number.tn);
        for number in claims.dest.tn.iter_mut().chain([&mut claims.orig.tn]).chain(diverted) {
            number.retain(|sign| sign != '+');
        }
        let signature = URL_SAFE_NO_PAD.decode(signature).map_err(|_| Malformed)?;
        Ok(Some(Self { claims, x5u: header.x5u, signed, signature }))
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

    pub(crate) fn calls(&self, number: &str) -> bool {
        self.claims.dest.tn.iter().any(|called| called == number)
    }

    /// Whether this PASSporT diverts the call that `earlier` describes (RFC 8946 §4.2).
    pub(crate) fn diverts(&self, earlier: &Self) -> bool {
        self.claims.orig.tn == earlier.claims.orig.tn
            && self.claims.div.as_ref().is_some_and(|div| earlier.calls(&div.tn))
    }

    pub(crate) fn is_signed_by(&self, public_key: &[u8]) -> bool {
        let key = UnparsedPublicKey::new(&ECDSA_P256_SHA256_FIXED, public_key);
        key.verify(self.signed.as_bytes(), &self.signature).is_ok()
    }
}

/// Whether text can be the URL of a certificate in an Identity header.
#[must_use]
pub fn is_x5u(url: &str) -> bool {
    (url.starts_with("https://") || url.starts_with("http://")) && is_text(url) && !url.contains(['<', '>', '"'])
}

fn is_text(text: &str) -> bool {
    (1..=MAX_TEXT).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_graphic())
}

fn decode<T: DeserializeOwned>(part: &str) -> Result<T, Malformed> {
    serde_json::from_slice(&URL_SAFE_NO_PAD.decode(part).map_err(|_| Malformed)?).map_err(|_| Malformed)
}

pub(crate) fn encode(part: &impl Serialize) -> String {
    URL_SAFE_NO_PAD.encode(serde_json::to_vec(part).expect("strings and numbers are valid JSON"))
}
