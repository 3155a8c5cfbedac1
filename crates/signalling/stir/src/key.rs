//! The authentication service: signs PASSporTs with ES256 (RFC 8224 §6.1).

use crate::certificate::{Certificate, CertificateId};
use crate::failure::LoadError;
use crate::list::TrustList;
use crate::passport::{Claims, JoseHeader, NumberClaim, NumberListClaim, encode};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use primitives::clock::Wall;
use ring::digest::{SHA256, digest};
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair as _};
use rustls_pki_types::PrivateKeyDer;
use rustls_pki_types::pem::PemObject as _;
use x509_parser::asn1_rs::{Any, FromDer as _};

/// A signing key, with the URL at which its certificate is published.
#[derive(Debug)]
pub struct PassportSigningKey {
    pair: EcdsaKeyPair,
    url: Box<str>,
    expires: Wall,
    certificate: CertificateId,
}

impl PassportSigningKey {
    /// Reads a key (PKCS #8 or SEC 1) and its certificate, both in PEM. `url` must satisfy [`crate::is_x5u`].
    ///
    /// # Errors
    /// Fails unless the certificate is a SHAKEN certificate for this key.
    pub fn from_pem(key: &[u8], certificate: &[u8], url: &str) -> Result<Self, LoadError> {
        let certificate = Certificate::all_in(certificate).next().flatten().ok_or(LoadError::Certificate)?;
        if !certificate.has_provider_code() {
            return Err(LoadError::NotShaken);
        }
        let public: &[u8] = &certificate.key.bytes;
        let (algorithm, random) = (&ECDSA_P256_SHA256_FIXED_SIGNING, SystemRandom::new());
        let key = PrivateKeyDer::from_pem_slice(key).map_err(|_| LoadError::Key)?;
        let pair = if let PrivateKeyDer::Sec1(_) = key {
            let scalar = sec1_scalar(key.secret_der()).ok_or(LoadError::Key)?;
            EcdsaKeyPair::from_private_key_and_public_key(algorithm, scalar, public, &random)
        } else {
            EcdsaKeyPair::from_pkcs8(algorithm, key.secret_der(), &random)
        };
        let pair = pair.ok().filter(|pair| pair.public_key().as_ref() == public).ok_or(LoadError::Key)?;
        Ok(Self { pair, url: url.into(), expires: certificate.not_after, certificate: certificate.id.clone() })
    }

    /// When the key's certificate expires. Verifiers reject its signatures from then on.
    #[must_use]
    pub const fn expires(&self) -> Wall {
        self.expires
    }

    /// Whether a CRL has the key's certificate.
    #[must_use]
    pub fn is_revoked_by(&self, list: &TrustList) -> bool {
        list.revoked.contains(&self.certificate)
    }

    /// The URL of the key's certificate.
    #[must_use]
    pub fn url(&self) -> &str {
        &self.url
    }

    /// The value of an Identity header that attests a call from `caller` to `called` (RFC 8588).
    #[must_use]
    pub fn shaken(&self, caller: &str, called: &str, at: Wall, attestation: &str, origid: &str) -> String {
        let (attest, origid) = (Some(attestation.to_owned()), Some(origid.to_owned()));
        self.sign("shaken", &Claims { attest, origid, ..claims(caller, called, at) })
    }

    /// The value of an Identity header that says that `from` has diverted a call to `called` (RFC 8946 §3).
    #[must_use]
    pub fn div(&self, caller: &str, called: &str, at: Wall, from: &str) -> String {
        self.sign("div", &Claims { div: Some(NumberClaim { tn: from.to_owned() }), ..claims(caller, called, at) })
    }

    fn sign(&self, ppt: &str, claims: &Claims) -> String {
        let header =
            JoseHeader { alg: "ES256".into(), ppt: ppt.into(), typ: "passport".into(), x5u: self.url.to_string() };
        let mut identity = [encode(&header), encode(claims)].join(".");
        // The nonce comes from the system and not from the call's seed, because a predictable one reveals the key.
        let signature = self.pair.sign(&SystemRandom::new(), identity.as_bytes()).expect("the system has randomness");
        identity.push('.');
        URL_SAFE_NO_PAD.encode_string(signature, &mut identity);
        identity.extend([";info=<", &self.url, ">;alg=ES256;ppt=", ppt]);
        identity
    }
}

fn claims(caller: &str, called: &str, at: Wall) -> Claims {
    let (orig, dest) = (NumberClaim { tn: caller.to_owned() }, NumberListClaim { tn: vec![called.to_owned()] });
    Claims { attest: None, dest, div: None, iat: at.0 / 1000, orig, origid: None }
}

/// The private scalar of an `ECPrivateKey` (RFC 5915 §3), the form that `openssl ecparam -genkey` writes.
fn sec1_scalar(der: &[u8]) -> Option<&[u8]> {
    let (_, sequence) = Any::from_der(der).ok()?;
    let (rest, _version) = Any::from_der(sequence.data).ok()?;
    Some(Any::from_der(rest).ok()?.1.data)
}

/// An origination identifier (RFC 8588 §5): a UUID that is unique to `call` and reveals nothing of it.
#[must_use]
pub fn origid(call: &str) -> String {
    let hash = digest(&SHA256, call.as_bytes());
    let bits = hash.as_ref().iter().take(16).fold(0_u128, |bits, byte| bits << 8 | u128::from(*byte));
    // Version 4 and the variant of RFC 9562.
    let hex = format!("{:032x}", bits & !(0xf << 76 | 0x3 << 62) | 0x4 << 76 | 0x2 << 62);
    [&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join("-")
}
