//! Validates an ID token (OIDC Core §3.1.3.7) with `openidconnect`, and adds the checks that it leaves out.

use super::options::OidcOptions;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use openidconnect::core::{CoreIdToken, CoreIdTokenVerifier, CoreJsonWebKey, CoreJwsSigningAlgorithm};
use openidconnect::{ClaimsVerificationError, ClientId, IssuerUrl, JsonWebKey as _, JsonWebKeySet, Nonce};
use primitives::clock::Wall;
use serde::Deserialize as _;
use serde_json::Value;
use std::time::{Duration, UNIX_EPOCH};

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
    // Each key is tried alone, because the library refuses to choose among keys without an ID.
    let mut keys = keys["keys"].as_array().into_iter().flatten().filter(|key| is_strong(key));
    let verdict = keys.find_map(|key| verify_with(key, token, options, nonce, now));
    verdict.ok_or_else(|| {
        format!("no public key of the provider verifies the ID token, whose `alg` is {}", header["alg"])
    })??;
    let has_one_audience = claims["aud"].as_array().is_none_or(|all| all.len() == 1);
    let latest_start = (now + MAX_PROVIDER_CLOCK_SKEW).as_secs_f64();
    let checks = [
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

/// The library's verdict; `None` if another key has signed. As a public client, it accepts neither `none` nor HMAC.
fn verify_with(
    key: &Value,
    token: &str,
    options: &OidcOptions,
    nonce: &str,
    now: Duration,
) -> Option<Result<(), String>> {
    let renamed = verify_ed25519(key, token);
    let keys = JsonWebKeySet::new(CoreJsonWebKey::deserialize(key).into_iter().collect());
    let (client, issuer) = (ClientId::new(options.client_id.clone()), IssuerUrl::new(options.issuer.clone()).ok()?);
    let verifier = CoreIdTokenVerifier::new_public_client(client, issuer, keys)
        .allow_any_alg()
        .allow_all_jose_types()
        .set_other_audience_verifier_fn(|_| true)
        .set_time_fn(move || (UNIX_EPOCH + now - MAX_PROVIDER_CLOCK_SKEW).into());
    let verifier = if renamed.is_some() { verifier.insecure_disable_signature_check() } else { verifier };
    let parsed = match renamed.as_deref().unwrap_or(token).parse::<CoreIdToken>() {
        Ok(parsed) => parsed,
        Err(_) if renamed.is_none() && part(token, 0)?["alg"] == "Ed25519" => return None,
        Err(error) => return Some(Err(format!("the ID token is malformed: {error}"))),
    };
    match parsed.claims(&verifier, &Nonce::new(nonce.to_owned())) {
        Err(ClaimsVerificationError::SignatureVerification(_)) => None,
        verdict => Some(verdict.map(drop).map_err(|error| format!("the ID token is unacceptable: {error}"))),
    }
}

/// The library knows `Ed25519` (RFC 9864) only as `EdDSA`. If `key` has signed such a token, returns it under that
/// name.
fn verify_ed25519(key: &Value, token: &str) -> Option<String> {
    let mut header = part(token, 0).filter(|header| header["alg"] == "Ed25519")?;
    let mut key = key.as_object()?.clone();
    key.retain(|name, value| name != "alg" || value != "Ed25519");
    let (signed, signature) = token.rsplit_once('.')?;
    let key = CoreJsonWebKey::deserialize(&Value::Object(key)).ok()?;
    key.verify_signature(&CoreJwsSigningAlgorithm::EdDsa, signed.as_bytes(), &decode(signature)?).ok()?;
    header["alg"] = "EdDSA".into();
    Some(format!("{}.{}", BASE64_URL_SAFE_NO_PAD.encode(header.to_string()), token.split_once('.')?.1))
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
