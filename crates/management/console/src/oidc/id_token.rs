//! Validates an ID token (OIDC Core §3.1.3.7).
//!
//! Only the claims that decide something are read, because providers send profile claims of other types than the
//! specification gives.

use super::options::OidcOptions;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use openidconnect::core::{CoreJsonWebKey, CoreJwsSigningAlgorithm};
use openidconnect::{JsonWebKey as _, JwsSigningAlgorithm as _};
use primitives::clock::Wall;
use serde::Deserialize as _;
use serde_json::Value;
use std::time::Duration;

/// How far the clocks of the provider and this node may differ.
const MAX_PROVIDER_CLOCK_SKEW: Duration = Duration::from_secs(60);
/// RFC 7518 §3.3.
const MIN_RSA_MODULUS_BYTES: usize = 256;

/// The claims of a token that one of `keys`, a JWK Set (RFC 7517 §5), has signed for this client and this sign-in.
pub(super) fn verify(
    token: &str,
    keys: &Value,
    options: &OidcOptions,
    nonce: &str,
    now: Wall,
) -> Result<Value, String> {
    let now = Duration::from_millis(now.0);
    let (header, claims) = part(token, 0)
        .zip(part(token, 1))
        .ok_or("the ID token is not a signed JWT; turn off its encryption at the provider")?;
    let mut keys = keys["keys"].as_array().into_iter().flatten().filter(|key| is_strong(key));
    if !keys.any(|key| verify_signature(key, token, &header).is_some()) {
        return Err(format!("no public key of the provider verifies the ID token, whose `alg` is {}", header["alg"]));
    }
    // RFC 7515 §4.1.11.
    if let Some(extensions) = header.get("crit") {
        return Err(format!("the ID token requires unsupported extensions: {extensions}"));
    }
    let audiences = claims["aud"].as_array().map_or(std::slice::from_ref(&claims["aud"]), Vec::as_slice);
    let has_one_audience = audiences.len() == 1;
    let earliest_end = now.saturating_sub(MAX_PROVIDER_CLOCK_SKEW).as_secs_f64();
    let latest_start = (now + MAX_PROVIDER_CLOCK_SKEW).as_secs_f64();
    let checks = [
        ("iss", claims["iss"] == options.issuer),
        ("aud", audiences.iter().any(|audience| *audience == options.client_id)),
        ("nonce", claims["nonce"] == nonce),
        ("exp", claims["exp"].as_f64().is_some_and(|end| end > earliest_end)),
        ("azp", claims["azp"] == options.client_id || claims["azp"].is_null() && has_one_audience),
        ("sub", claims["sub"].as_str().is_some_and(|subject| (1..=255).contains(&subject.len()))),
        ("nbf", claims.get("nbf").is_none_or(|start| start.as_f64().is_some_and(|start| start <= latest_start))),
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

/// `Some` if this JWK has signed the token. Neither `none` nor HMAC is accepted, since the keys are public.
fn verify_signature(key: &Value, token: &str, header: &Value) -> Option<()> {
    if header.get("kid").is_some_and(|id| !id.is_null() && key["kid"] != *id) {
        return None;
    }
    let algorithm = CoreJwsSigningAlgorithm::deserialize(&library_algorithm(&header["alg"])).ok()?;
    if algorithm == CoreJwsSigningAlgorithm::None || algorithm.uses_shared_secret() {
        return None;
    }
    let mut key = key.clone();
    if let Some(name) = key.get_mut("alg") {
        *name = library_algorithm(name);
    }
    let (signed, signature) = token.rsplit_once('.')?;
    let key = CoreJsonWebKey::deserialize(&key).ok()?;
    key.verify_signature(&algorithm, signed.as_bytes(), &decode(signature)?).ok()
}

/// The library knows `Ed25519` (RFC 9864) only as `EdDSA`.
fn library_algorithm(name: &Value) -> Value {
    if name == "Ed25519" { "EdDSA".into() } else { name.clone() }
}

fn is_strong(key: &Value) -> bool {
    let modulus = key["n"].as_str().and_then(decode).unwrap_or_default();
    key["kty"] != "RSA" || modulus.iter().skip_while(|byte| **byte == 0).count() >= MIN_RSA_MODULUS_BYTES
}

/// The header or the payload of a compact JWS (RFC 7515 §7.1).
fn part(token: &str, index: usize) -> Option<Value> {
    serde_json::from_slice(&decode(token.split('.').nth(index)?)?).ok()
}

fn decode(text: &str) -> Option<Vec<u8>> {
    BASE64_URL_SAFE_NO_PAD.decode(text.trim_end_matches('=')).ok()
}
