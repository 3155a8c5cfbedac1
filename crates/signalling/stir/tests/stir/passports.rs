//! The checks of RFC 8224 §6.2 that need no certificate: parameters, Date, and the choice among several headers.

use crate::authority::{NOW, URL};
use crate::{CALL, CALLED, CALLER, FORWARDED, ORIGID, seconds, shaken, trusting};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use stir::{Call, Passports, VerificationFailure};

/// The number of chains, or the status code.
fn chains(identities: &[&str], call: &Call<'_>) -> Result<usize, u16> {
    Passports::parse(identities.iter().copied())
        .chains(call)
        .map(|chains| chains.len())
        .map_err(VerificationFailure::code)
}

#[test]
fn parameters_must_agree_with_the_passport() {
    let identity = shaken(&trusting().1);
    let (token, _) = identity.split_once(';').unwrap();
    for (parameters, expected) in [
        (";info=<URL>", Ok(1)),
        (" ; PPT = \"shaken\" ; x=<a;alg=none> ; Info = <URL> ; alg=ES256", Ok(1)),
        (";info=<URL>;ppt=rph", Err(428)),
        ("", Err(436)),
        (";other=<URL>", Err(436)),
        (";info=<ftp://cr.example/1>", Err(436)),
        (";info=<URL2>", Err(438)),
        (";info=<URL>;alg=RS256", Err(438)),
        (";info=<URL>;ppt=div", Err(438)),
    ] {
        let identity = format!("{token}{}", parameters.replace("URL", URL));
        assert_eq!(chains(&[&identity], &CALL), expected, "{parameters}");
    }
    let header = URL_SAFE_NO_PAD.encode(format!(r#"{{"alg":"RS256","ppt":"shaken","typ":"passport","x5u":"{URL}"}}"#));
    assert_eq!(chains(&[&format!("{header}.e30.c2ln;info=<{URL}>;alg=RS256")], &CALL), Err(437));
    assert_eq!(chains(&["..c2ln;info=<https://cr.example/1>;ppt=rcd"], &CALL), Err(428), "ignored unread");
}

#[test]
fn date_must_be_fresh_unless_the_call_was_diverted_since() {
    let key = trusting().1;
    let identity = shaken(&key);
    let dated = |offset| chains(&[&identity], &Call { date: Some(seconds(offset)), ..CALL });
    assert_eq!([-61, -60, 60, 61].map(dated), [Err(403), Ok(1), Ok(1), Err(403)]);
    let at = seconds(600);
    assert_eq!(chains(&[&identity], &Call { date: Some(at), at, ..CALL }), Err(403), "replayed with a new Date");
    let div = key.div(CALLER, FORWARDED, at, CALLED);
    assert_eq!(chains(&[&identity, &div], &Call { called: &[FORWARDED], date: Some(NOW), at, ..CALL }), Ok(1));
}

#[test]
fn unusable_headers_do_not_hide_a_usable_one() {
    let key = trusting().1;
    let signed = |caller, called, at| key.shaken(caller, called, at, "A", ORIGID);
    let (good, no_info) = (shaken(&key), shaken(&key).replace(";info", ";other"));
    for (bad, code) in [
        (signed(FORWARDED, CALLED, NOW), 438),
        (signed(CALLER, FORWARDED, NOW), 438),
        (signed(CALLER, CALLED, seconds(-61)), 403),
        ("garbage".to_owned(), 438),
    ] {
        assert_eq!(chains(&[&bad, &good], &CALL), Ok(1), "{bad}");
        assert_eq!(chains(&[&no_info, &bad], &CALL), Err(code), "436 is only for the case that all have that fault");
    }
}

#[test]
fn diversions_in_a_circle_give_a_bounded_number_of_chains() {
    let key = trusting().1;
    let all: Vec<_> = (0..7).map(|at| key.div(CALLER, CALLED, seconds(at), CALLED)).chain([shaken(&key)]).collect();
    assert_eq!(chains(&all.iter().map(String::as_str).collect::<Vec<_>>(), &CALL), Ok(16));
}
