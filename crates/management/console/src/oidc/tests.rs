//! Tokens and claims that a correct provider does not send. `tests/console/deployment.rs` signs in at a real one.

use super::*;
use primitives::clock::Wall;
use ring::signature::{Ed25519KeyPair, KeyPair as _};
use serde_json::json;

fn merged(mut usual: Value, changes: &Value) -> Value {
    usual.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
    usual
}

fn options(changes: &Value) -> OidcOptions {
    let roles = json!({ "admin": ["boss", "anna@example.com"], "viewer": ["staff"] });
    let usual = json!({ "issuer": "https://id.example", "client_id": "tandem", "roles": roles });
    serde_json::from_value(merged(usual, changes)).unwrap()
}

fn claims(changes: &Value) -> Value {
    let usual = json!({
        "iss": "https://id.example", "aud": "tandem", "sub": "7", "nonce": "n", "iat": 900, "exp": 1000,
        "email": "anna@example.com"
    });
    merged(usual, changes)
}

/// Verifies a token from the key `seed` at 1,000 s. The provider's keys are 3 and 1.
fn verify(seed: u8, header: &Value, changes: &Value) -> Result<Value, String> {
    let key = |seed: u8| Ed25519KeyPair::from_seed_unchecked(&[seed; 32]).unwrap();
    let public = |seed: u8| BASE64_URL_SAFE_NO_PAD.encode(key(seed).public_key());
    let keys = [3, 1].map(|seed| json!({ "kty": "OKP", "crv": "Ed25519", "kid": "a", "x": public(seed) }));
    let keys = json!({ "keys": keys });
    let parts = [merged(json!({ "alg": "EdDSA" }), header), claims(changes)];
    let signed = parts.map(|part| BASE64_URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
    let token = format!("{signed}.{}", BASE64_URL_SAFE_NO_PAD.encode(key(seed).sign(signed.as_bytes())));
    id_token::verify(&token, &keys, &options(&json!({})), "n", Wall(1_000_000))
}

#[test]
fn token_needs_the_providers_signature() {
    let none = json!({});
    for header in [json!({}), json!({ "alg": "Ed25519" })] {
        assert_eq!(verify(1, &header, &none), Ok(claims(&none)));
        assert!(verify(2, &header, &none).is_err());
        assert!(verify(1, &header, &json!({ "nonce": "m" })).is_err());
    }
    for header in [json!({ "alg": "none" }), json!({ "alg": "HS256" }), json!({ "kid": "b" }), json!({ "crit": ["x"] })]
    {
        assert!(verify(1, &header, &none).is_err(), "{header}");
    }
}

#[test]
fn token_must_be_for_this_client_attempt_and_time() {
    let wrong = json!({
        "iss": ["https://id.example/", null], "aud": ["other", [], ["tandem", "other"], null], "azp": ["other"],
        "nonce": ["m", null], "sub": ["", null], "exp": [940, "2000", null], "nbf": [1061, "0"]
    });
    for (name, values) in wrong.as_object().unwrap() {
        for value in values.as_array().unwrap() {
            assert!(verify(1, &json!({}), &json!({ name: value })).is_err(), "{name}: {value}");
        }
    }
    verify(1, &json!({}), &json!({ "aud": ["tandem", "other"], "azp": "tandem", "exp": 941, "nbf": 1060 })).unwrap();
}

#[test]
fn claims_that_decide_nothing_may_have_any_type() {
    let unusual = json!({ "address": [], "amr": "pwd", "iat": "today", "updated_at": {}, "email_verified": 1 });
    assert_eq!(verify(1, &json!({}), &unusual), Ok(claims(&unusual)));
}

#[test]
fn user_info_only_adds_claims_of_the_same_user() {
    let with =
        |sub: &str| id_token::with_user_info(claims(&json!({})), json!({ "sub": sub, "email": "x", "groups": "g" }));
    assert_eq!(with("7"), Ok(claims(&json!({ "groups": "g" }))));
    assert!(with("8").is_err());
}

#[test]
fn highest_granted_role_applies() {
    let role = |claim: &str, changes: Value| {
        options(&json!({ "role_claim": claim })).identity(&claims(&changes)).map(|user| user.role).map_err(drop)
    };
    assert_eq!(role("groups", json!({ "groups": ["staff", "boss"] })), Ok(Some(Role::Admin)));
    assert_eq!(role("groups", json!({ "groups": ["admin", "bosses"] })), Ok(None));
    assert_eq!(role("realm.roles", json!({ "realm": { "roles": ["staff"] } })), Ok(Some(Role::Viewer)));
    assert_eq!(role("https://a.example/r", json!({ "https://a.example/r": "staff" })), Ok(Some(Role::Viewer)));
    assert_eq!(role("email", json!({ "email_verified": true })), Ok(Some(Role::Admin)));
    assert_eq!(role("email", json!({})), Err(()));
    assert_eq!(role("groups", json!({ "_claim_names": { "groups": "src1" } })), Err(()));
    assert_eq!(role("groups", json!({ "groups": "boss", "email_verified": false })), Err(()));
}

#[test]
fn claim_becomes_a_valid_login_name() {
    let user = options(&json!({})).identity(&claims(&json!({ "email": "O'Neil:1@Example.com" }))).unwrap();
    assert_eq!((user.name.as_str(), user.subject.as_str()), ("o_neil_1@example.com", "https://id.example 7"));
}

#[test]
fn only_a_local_provider_may_use_plain_http() {
    let is_valid = |issuer: &str| options(&json!({ "issuer": issuer })).check().is_ok();
    assert_eq!(["https://a/b", "http://[::1]:9000", "http://a", "a"].map(is_valid), [true, true, false, false]);
    assert!(!options(&json!({})).may_use("http://127.0.0.1:9000/token"));
}

#[test]
fn groups_must_be_listed_under_a_staff_role() {
    let unnamed = json!({ "issuer": "https://id.example", "client_id": "tandem", "roles": [["staff"]] });
    assert!(serde_json::from_value::<OidcOptions>(unnamed).is_err());
    for roles in [json!({ "customer": ["staff"] }), json!({ "admin": [] })] {
        assert_eq!(options(&json!({ "roles": roles })).check().unwrap_err().0, "http.oidc.roles");
    }
}
