//! Validates an ID token (OIDC Core §3.1.3.7): a JWS in compact form (RFC 7515) with a public-key signature.

use super::options::{OidcOptions, contains};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use primitives::clock::Wall;
use ring::signature::{self, RsaParameters, RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm};
use serde_json::Value;

/// How far the clocks of the provider and this node may differ.
const LEEWAY_SECONDS: f64 = 60.0;

/// The claims of a token that one of `keys`, a JWK Set (RFC 7517 §5), has signed for this client and this sign-in.
pub(super) fn verify(
    token: &str,
    keys: &Value,
    options: &OidcOptions,
    nonce: &str,
    now: Wall,
) -> Result<Value, String> {
    let jws = Jws::parse(token).ok_or("the ID token is not a signed JWT; turn off its encryption at the provider")?;
    if !keys["keys"].as_array().into_iter().flatten().any(|key| jws.verify(key).is_some()) {
        return Err(format!(
            "no public key of the provider verifies the ID token, whose `alg` is {}",
            jws.header["alg"]
        ));
    }
    let (claims, client, now) = (jws.claims, options.client_id.as_str(), now.0 as f64 / 1000.0);
    let has_one_audience = claims["aud"].as_array().is_none_or(|all| all.len() == 1);
    let checks = [
        ("iss", claims["iss"] == options.issuer),
        ("aud", contains(&claims["aud"], client)),
        ("azp", claims["azp"] == client || claims["azp"].is_null() && has_one_audience),
        ("nonce", claims["nonce"] == nonce),
        ("sub", claims["sub"].as_str().is_some_and(|subject| (1..=255).contains(&subject.len()))),
        ("exp", claims["exp"].as_f64().is_some_and(|end| now < end + LEEWAY_SECONDS)),
        (
            "nbf",
            claims.get("nbf").is_none_or(|start| start.as_f64().is_some_and(|start| start <= now + LEEWAY_SECONDS)),
        ),
    ];
    match checks.into_iter().find(|(_, holds)| !holds) {
        Some((name, _)) => Err(format!("the ID token has an unacceptable `{name}`: {}", claims[name])),
        None => Ok(claims),
    }
}

/// Adds a UserInfo response to the ID token's claims, which take precedence (OIDC Core §5.3.2).
pub(super) fn with_user_info(claims: Value, info: Value) -> Result<Value, String> {
    match (claims, info) {
        (Value::Object(claims), Value::Object(mut info)) if info.get("sub") == claims.get("sub") => {
            info.extend(claims);
            Ok(Value::Object(info))
        }
        _ => Err("the UserInfo response is not about the user of the ID token".to_owned()),
    }
}

struct Jws<'t> {
    header: Value,
    claims: Value,
    signed: &'t [u8],
    signature: Vec<u8>,
}

impl<'t> Jws<'t> {
    fn parse(token: &'t str) -> Option<Self> {
        let (signed, signature) = token.rsplit_once('.')?;
        let (header, claims) = signed.split_once('.')?;
        let json = |part: &str| serde_json::from_slice::<Value>(&decode(part)?).ok();
        // No extension is supported (RFC 7515 §4.1.11).
        let header = json(header).filter(|header| header.get("crit").is_none())?;
        Some(Self { header, claims: json(claims)?, signed: signed.as_bytes(), signature: decode(signature)? })
    }

    /// `Some` if this JWK has made the signature (RFC 7518 §3, RFC 8037 §3.1). `none` and HMAC never verify.
    fn verify(&self, key: &Value) -> Option<()> {
        let differs = |name: &str| key.get(name).zip(self.header.get(name)).is_some_and(|(own, named)| own != named);
        if differs("kid") || differs("alg") || key.get("use").is_some_and(|purpose| purpose != "sig") {
            return None;
        }
        let number = |name: &str| decode(key[name].as_str()?);
        let rsa = |padding: &RsaParameters| {
            // Some providers write the modulus with a sign byte (RFC 7518 §6.3.1.1).
            let n: Vec<u8> = number("n")?.into_iter().skip_while(|byte| *byte == 0).collect();
            RsaPublicKeyComponents { n, e: number("e")? }.verify(padding, self.signed, &self.signature).ok()
        };
        let curve = |algorithm: &'static dyn VerificationAlgorithm, point: Vec<u8>| {
            UnparsedPublicKey::new(algorithm, point).verify(self.signed, &self.signature).ok()
        };
        let uncompressed = || Some([vec![4], number("x")?, number("y")?].concat());
        match (self.header["alg"].as_str()?, key["kty"].as_str()?) {
            ("RS256", "RSA") => rsa(&signature::RSA_PKCS1_2048_8192_SHA256),
            ("RS384", "RSA") => rsa(&signature::RSA_PKCS1_2048_8192_SHA384),
            ("RS512", "RSA") => rsa(&signature::RSA_PKCS1_2048_8192_SHA512),
            ("PS256", "RSA") => rsa(&signature::RSA_PSS_2048_8192_SHA256),
            ("ES256", "EC") => curve(&signature::ECDSA_P256_SHA256_FIXED, uncompressed()?),
            ("ES384", "EC") => curve(&signature::ECDSA_P384_SHA384_FIXED, uncompressed()?),
            ("EdDSA" | "Ed25519", "OKP") => curve(&signature::ED25519, number("x")?),
            _ => None,
        }
    }
}

fn decode(text: &str) -> Option<Vec<u8>> {
    BASE64_URL_SAFE_NO_PAD.decode(text.trim_end_matches('=')).ok()
}
