use super::*;
use crate::message::Message;
use crate::method::Method;
use crate::name::Name;
use primitives::clock::Wall;
use std::time::Duration;

const URI: &str = "sip:example.com";

fn challenger() -> Challenger {
    Challenger::new([7; 32], "a \"realm\"", Duration::from_secs(300))
}

fn unauthorized(values: &[String]) -> Message {
    let mut builder = crate::MessageBuilder::status(401);
    for value in values {
        builder.add(Name::WwwAuthenticate, value);
    }
    Message::parse(builder.finish()).expect("valid")
}

/// The credentials that a client with `password` sends for the given challenges.
fn answered(values: &[String], username: &str, password: &str) -> String {
    answer(&unauthorized(values), username, password, "REGISTER", URI, 42).expect("an answer").1
}

fn verify(wall: Wall, value: &str, password: &str) -> DigestVerdict {
    verify_for(wall, value, password, "REGISTER", URI)
}

fn verify_for(wall: Wall, value: &str, password: &str, method: &str, uri: &str) -> DigestVerdict {
    verify_least(wall, value, password, method, uri, DigestAlgorithm::Md5)
}

fn verify_least(
    wall: Wall,
    value: &str,
    password: &str,
    method: &str,
    uri: &str,
    least: DigestAlgorithm,
) -> DigestVerdict {
    let challenger = challenger();
    let credentials = Credentials::parse(value).expect("credentials");
    let ha1 = Ha1::of_password(&credentials.username(), &super::params::quoted(challenger.realm()), password);
    challenger.verify(wall, &credentials, method, uri, &ha1, least)
}

/// The worked example of RFC 7616 §3.9.1, under both algorithms.
#[test]
fn digests_match_the_rfc_examples() {
    for (algorithm, expected) in [
        (DigestAlgorithm::Md5, "8ca523f5e9506fed4657c9700eebdbec"),
        (DigestAlgorithm::Sha256, "753927fa0e85d155564e2e272a28d1802ca10daf4496794697cf8db5856cb6c1"),
    ] {
        let ha1 = Ha1::of_password("Mufasa", "http-auth@example.org", "Circle of Life");
        let input = response::DigestInput {
            nonce: "7ypf/xlj9XXwfDPEoM4URrv/xwf94BcCAzFZH4GiTo0v",
            qop: Some(("00000001", "f2/wE4q74E6zIJEtWaHKaf5wv/H5QzzpXusqGemxURZJ")),
            method: "GET",
            uri: "/dir/index.html",
        };
        assert_eq!(input.digest(algorithm, ha1.under(algorithm).expect("held")), expected);
    }
}

/// The response of a peer with the password to a challenge of ours.
fn proof(challenger: &Challenger, wall: Wall, algorithm: DigestAlgorithm) -> String {
    answered(&[challenger.challenge(wall, algorithm, false)], "alice", "secret")
}

#[test]
fn both_sides_agree_under_either_algorithm() {
    let wall = Wall(1_000_000_000);
    for algorithm in [DigestAlgorithm::Md5, DigestAlgorithm::Sha256] {
        let value = answered(&[challenger().challenge(wall, algorithm, false)], "alice \"x\"", "secret");
        assert!(value.contains(&format!("algorithm={}", algorithm.token())), "{value}");
        assert_eq!(Credentials::parse(&value).expect("credentials").username(), "alice \"x\"");
        assert_eq!(verify(wall, &value, "secret"), DigestVerdict::Valid { nc: Some(1) });
        assert_eq!(verify(wall, &value, "Secret"), DigestVerdict::Wrong);
    }
}

#[test]
fn client_picks_the_stronger_algorithm_in_any_order() {
    let wall = Wall(1_000_000_000);
    let mut values =
        [DigestAlgorithm::Md5, DigestAlgorithm::Sha256].map(|one| challenger().challenge(wall, one, false));
    for _ in 0..2 {
        let value = answered(&values, "alice", "secret");
        assert!(value.contains("algorithm=SHA-256"), "{value}");
        values.reverse();
    }
}

#[test]
fn valid_digest_with_a_too_weak_algorithm_is_challenged_again() {
    let wall = Wall(1_000_000_000);
    let [md5, sha256] = [DigestAlgorithm::Md5, DigestAlgorithm::Sha256].map(|one| proof(&challenger(), wall, one));
    let check = |value: &str, password| verify_least(wall, value, password, "REGISTER", URI, DigestAlgorithm::Sha256);
    assert_eq!(check(&md5, "secret"), DigestVerdict::Stale);
    assert_eq!(check(&md5, "guess"), DigestVerdict::Wrong, "nobody learns by it what a name wants");
    assert_eq!(check(&sha256, "secret"), DigestVerdict::Valid { nc: Some(1) });
}

#[test]
fn truncated_digest_is_rejected() {
    assert!(response::same_digest("0Af", "0aF"));
    for other in ["", "0", "0a", "0af0", "1af", "0ae"] {
        assert!(!response::same_digest("0af", other) && !response::same_digest(other, "0af"), "{other}");
    }
}

#[test]
fn expired_nonce_is_stale_only_with_the_right_password() {
    let wall = Wall(1_000_000_000);
    let value = proof(&challenger(), wall, DigestAlgorithm::Sha256);
    let later = Wall(wall.0 + 301_000);
    assert_eq!(verify(Wall(wall.0 + 300_000), &value, "secret"), DigestVerdict::Valid { nc: Some(1) });
    assert_eq!(verify(later, &value, "secret"), DigestVerdict::Stale);
    assert_eq!(verify(later, &value, "guess"), DigestVerdict::Wrong);
    assert!(challenger().challenge(later, DigestAlgorithm::Md5, true).ends_with("stale=true"));
}

#[test]
fn foreign_nonce_is_rejected() {
    let wall = Wall(1_000_000_000);
    let other = Challenger::new([8; 32], challenger().realm(), Duration::from_secs(300));
    let value = proof(&other, wall, DigestAlgorithm::Md5);
    assert_eq!(verify(wall, &value, "secret"), DigestVerdict::Stale);
    assert_eq!(verify(wall, &value, "guess"), DigestVerdict::Wrong);
    let ahead = proof(&challenger(), Wall(wall.0 + 61_000), DigestAlgorithm::Md5);
    assert_eq!(verify(wall, &ahead, "secret"), DigestVerdict::Stale);
    let renamed = Challenger::new([7; 32], "another", Duration::from_secs(300));
    let value = proof(&renamed, wall, DigestAlgorithm::Md5);
    assert_eq!(verify(wall, &value, "secret"), DigestVerdict::Wrong);
}

#[test]
fn the_digest_covers_the_method_and_the_uri() {
    let wall = Wall(1_000_000_000);
    let question = unauthorized(&[challenger().challenge(wall, DigestAlgorithm::Sha256, false)]);
    let valid = DigestVerdict::Valid { nc: Some(1) };
    for (signed, asked, verdict) in [
        // A proxy has put another host into the Request-URI; some sign the server alone.
        ("sip:+442071230000@example.com", "sip:+442071230000@192.0.2.1:5060;x", valid),
        ("sip:example.com;transport=UDP", "sip:+442071230000@192.0.2.1", valid),
        ("tel:+442071230000", "sip:+442071230000@example.com", valid),
        ("sip:+442071230000@example.com", "sip:+442071230001@example.com", DigestVerdict::Malformed),
        ("sip:+442071230000@example.com", "sip:example.com", DigestVerdict::Malformed),
    ] {
        let value = answer(&question, "alice", "secret", "INVITE", signed, 42).expect("an answer").1;
        assert_eq!(verify_for(wall, &value, "secret", "INVITE", asked), verdict, "{signed} {asked}");
        assert_eq!(verify_for(wall, &value, "secret", "BYE", signed), DigestVerdict::Wrong);
    }
}

#[test]
fn each_realm_that_asks_is_answered() {
    let ask = |realm: &str, algorithm: &str| format!("Digest realm=\"{realm}\", nonce=\"n\", algorithm={algorithm}");
    let asked = [ask("a", "MD5"), ask("b", "MD5"), ask("a", "SHA-256"), ask("b", "SHA-512-256")];
    let all = Challenge::all(&unauthorized(&asked));
    assert_eq!(all.len(), 2);
    assert!(all[0].same_nonce(&all[0]) && !all[0].same_nonce(&all[1]));
}

#[test]
fn invalid_qop_nc_or_cnonce_is_malformed() {
    let wall = Wall(1_000_000_000);
    let value = proof(&challenger(), wall, DigestAlgorithm::Sha256);
    for (from, to) in [
        ("qop=auth", "qop=auth-int"),
        ("nc=00000001", "nc=1"),
        ("nc=00000001", "nc=0000000g"),
        ("nc=00000001", "nc=00000000"),
        (", cnonce=", ", x="),
    ] {
        assert!(value.contains(from), "{from} in {value}");
        assert_eq!(verify(wall, &value.replace(from, to), "secret"), DigestVerdict::Malformed, "{to}");
    }
    assert_eq!(verify(wall, &value.replace("SHA-256", "SHA-256-sess"), "secret"), DigestVerdict::Wrong);
    assert_eq!(Credentials::parse("Basic YTpi"), None);
    assert_eq!(Credentials::parse("Digest username=\"a\", realm=\"b\""), None);
    assert_eq!(Credentials::parse(&format!("{value}, realm=\"again\"")), None);
    assert!(Credentials::parse(&value.replacen("Digest ", "dIGEST\t", 1)).is_some());
}

#[test]
fn a_client_without_qop_is_understood() {
    let wall = Wall(1_000_000_000);
    let asked = challenger().challenge(wall, DigestAlgorithm::Md5, false).replace(", qop=\"auth\"", "");
    let value = answered(&[asked], "alice", "secret");
    assert!(!value.contains("nc="), "{value}");
    assert_eq!(verify(wall, &value, "secret"), DigestVerdict::Valid { nc: None });
}

#[test]
fn client_increments_nc_and_echoes_opaque() {
    let challenge = "Digest realm=\"r\", nonce=\"n,\\\"x\", opaque=\"o\", qop=\"auth-int, auth\", stale=TRUE";
    let response = Message::parse(
        crate::MessageBuilder::status(407)
            .header(Name::WwwAuthenticate, "Digest realm=\"no\", nonce=\"no\"")
            .header(Name::ProxyAuthenticate, challenge)
            .finish(),
    )
    .expect("valid");
    let mut challenge = Challenge::choose(&response).expect("a challenge");
    assert!(challenge.is_stale());
    assert_eq!(challenge.header(), Name::ProxyAuthorization);
    let first = challenge.authorize("u", "p", "INVITE", URI, 1);
    let second = challenge.authorize("u", "p", "INVITE", URI, 2);
    for part in ["nonce=\"n,\\\"x\"", "opaque=\"o\"", "qop=auth,", "nc=00000001", "algorithm=MD5"] {
        assert!(first.contains(part), "{part} in {first}");
    }
    assert!(second.contains("nc=00000002"));
    let cnonce = |value: &str| value.split("cnonce=").nth(1).map(str::to_owned);
    assert_ne!(cnonce(&first), cnonce(&second));
}

#[test]
fn unanswerable_challenges_are_skipped() {
    let choose =
        |values: &[&str]| Challenge::choose(&unauthorized(&values.iter().map(|v| (*v).to_owned()).collect::<Vec<_>>()));
    assert_eq!(choose(&["Basic realm=\"r\""]), None);
    assert_eq!(choose(&["Digest realm=\"r\", nonce=\"n\", algorithm=SHA-512-256"]), None);
    assert_eq!(choose(&["Digest realm=\"r\", nonce=\"n\", qop=\"auth-int\""]), None);
    assert_eq!(choose(&["Digest realm=\"r\""]), None);
    let joined =
        "Digest realm=\"a, Digest b\", nonce=\"1\", algorithm=MD5, Digest realm=\"c\", nonce=\"2\", algorithm=SHA-256";
    let best = choose(&["NTLM x", joined]).expect("the second of the line");
    let other = choose(&["Digest realm=\"c\", nonce=\"3\""]).expect("a challenge");
    assert!(best.same_realm(&other));
}

#[test]
fn credentials_are_found_by_realm() {
    let request = crate::MessageBuilder::request(Method::Register, URI)
        .header(Name::Authorization, "Digest username=\"x\", realm=\"other\", nonce=\"n\", uri=\"u\", response=\"r\"")
        .header(Name::Authorization, "Digest username=\"y\", realm=\"ours\", nonce=\"n\", uri=\"u\", response=\"r\"")
        .finish();
    let message = Message::parse(request).expect("valid");
    assert_eq!(Credentials::of(&message, "ours", false).map(|c| c.username()).as_deref(), Some("y"));
    assert_eq!(Credentials::of(&message, "ours", true), None);
}

#[test]
fn no_secret_is_shown() {
    let text = format!("{:?} {:?}", challenger(), Ha1::of_password("alice", "r", "p"));
    assert!(!text.contains("alice") && !text.contains("7, 7"), "{text}");
}

#[test]
fn each_request_gets_its_own_nonce() {
    let wall = Wall(1_800_000_000_000);
    let challenge = |request: &[u8]| challenger().challenge_request(request, wall, DigestAlgorithm::Md5, false);
    assert_ne!(challenge(b"first"), challenge(b"second"));
    let value = answered(&[challenge(b"first")], "alice", "secret");
    assert_eq!(Credentials::parse(&value).expect("credentials").issued(), Some(1_800_000_000));
}
