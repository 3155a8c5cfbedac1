//! Signing and verification with a CA made for each test. `tests/peers/stir.rs` checks against another implementation.

mod authority;
mod certificates;
mod lists;
mod passports;
mod pki;

use authority::{NOW, SPC, TestCa, URL};
use primitives::clock::Wall;
use std::hint::black_box;
use std::time::{Duration, Instant};
use stir::{Call, LoadError, PassportSigningKey, Passports, SignerVerifier, TrustStore, VerificationFailure};

const CALLER: &str = "12025550111";
const CALLED: &str = "13035550122";
const FORWARDED: &str = "14045550133";
const ORIGID: &str = "123e4567-e89b-42d3-a456-426614174000";
const CALL: Call<'_> =
    Call { caller: CALLER, called: &[CALLED], to: &[CALLED], date: None, at: NOW, max_age: Duration::from_secs(60) };

const fn seconds(offset: i64) -> Wall {
    Wall(NOW.0.saturating_add_signed(offset * 1000))
}

/// A service that has cached the certificate of the returned key.
fn trusting() -> (SignerVerifier, PassportSigningKey, TestCa) {
    let authority = TestCa::new("root");
    let (key, pem) = authority.issue(7, Some(SPC), 2040);
    let service = authority.service(None);
    assert_eq!(service.store(&URL.into(), Some(pem.as_bytes()), NOW), Ok(()));
    (service, PassportSigningKey::from_pem(key.as_bytes(), pem.as_bytes(), URL).expect("a usable key"), authority)
}

fn verify(service: &SignerVerifier, identities: &[&str], call: &Call<'_>) -> Result<(), VerificationFailure> {
    let passports = Passports::parse(identities.iter().copied());
    let chains = passports.chains(call)?;
    chains.iter().map(|chain| service.verify(chain, call.at)).reduce(Result::or).expect("there is a chain")
}

fn shaken(key: &PassportSigningKey) -> String {
    key.shaken(CALLER, CALLED, NOW, "A", ORIGID)
}

#[test]
fn signature_passes_only_for_its_numbers_and_its_time() {
    let (service, key, _) = trusting();
    let identity = shaken(&key);
    let code = |call| verify(&service, &[&identity], &call).map_err(VerificationFailure::code);
    assert_eq!(code(CALL), Ok(()));
    assert_eq!(code(Call { caller: FORWARDED, ..CALL }), Err(438));
    assert_eq!(code(Call { called: &[FORWARDED], to: &[FORWARDED], ..CALL }), Err(438));
    assert_eq!(code(Call { called: &[FORWARDED], ..CALL }), Err(428), "replayed with the signed number in To");
    let at = |offset| code(Call { at: seconds(offset), ..CALL });
    assert_eq!([-61, -60, 60, 61].map(at), [Err(403), Ok(()), Ok(()), Err(403)]);
    assert_eq!(verify(&service, &[], &CALL), Err(VerificationFailure::Unsigned));
}

#[test]
fn no_change_of_a_signed_byte_passes() {
    let (service, key, _) = trusting();
    let identity = shaken(&key);
    for at in (0..identity.find('>').unwrap()).step_by(3) {
        let mut changed = identity.clone().into_bytes();
        changed[at] = if changed[at] == b'A' { b'Q' } else { b'A' };
        assert!(verify(&service, &[&String::from_utf8(changed).unwrap()], &CALL).is_err(), "{at}");
        assert!(verify(&service, &[&identity[..at]], &CALL).is_err(), "cut at {at}");
    }
}

#[test]
fn diversions_lead_from_the_signed_number_to_the_called_one() {
    let (service, key, authority) = trusting();
    let (identity, later) = (shaken(&key), seconds(600));
    let first = key.div(CALLER, "15055550144", NOW, CALLED);
    let second = key.div(CALLER, FORWARDED, later, "15055550144");
    let call = Call { called: &[FORWARDED], to: &[FORWARDED], at: later, ..CALL };
    assert_eq!(verify(&service, &[&second, &identity, &first], &call), Ok(()), "in any order, and late");
    assert!(verify(&service, &[&identity, &second], &call).is_err(), "a link is missing");
    assert_eq!(verify(&service, &[&first, &second], &call), Err(VerificationFailure::Unsigned));
    let of_another_call = key.div(FORWARDED, FORWARDED, later, CALLED);
    assert!(verify(&service, &[&identity, &of_another_call], &call).is_err());
    let circle = key.div(CALLER, CALLED, NOW, "15055550144");
    assert!(verify(&service, &[&identity, &first, &circle], &call).is_err());

    let (other, pem) = authority.issue(8, Some(SPC), 2040);
    let forged = PassportSigningKey::from_pem(other.as_bytes(), pem.as_bytes(), URL)
        .unwrap()
        .div(CALLER, FORWARDED, later, CALLED);
    assert_eq!(verify(&service, &[&identity, &forged], &call), Err(VerificationFailure::Invalid("signature is wrong")));
    assert_eq!(verify(&service, &[&identity, &forged, &first, &second], &call), Ok(()), "one valid chain suffices");

    let passports = Passports::parse([&*identity, &first].into_iter());
    assert_eq!(passports.diverted_from(CALLER, &[FORWARDED]), ["15055550144", CALLED]);
    assert!(passports.diverted_from(CALLER, &[CALLED]).is_empty());
}

#[test]
fn certificate_must_be_trusted_current_unrevoked_and_for_a_provider() {
    let authority = TestCa::new("root");
    let verdict = |crl: Option<&[u8]>, pem: &str| {
        authority.service(crl).store(&URL.into(), Some(pem.as_bytes()), NOW).map_err(|failure| failure.to_string())
    };
    let fails = |crl, pem: &str, why: &str| assert_eq!(verdict(crl, pem), Err(format!("signer's certificate {why}")));
    let good = authority.issue(7, Some(SPC), 2040).1;
    fails(None, &TestCa::new("other").issue(7, Some(SPC), 2040).1, "is from an unknown CA");
    fails(None, &authority.issue(7, Some(SPC), 2020).1, "has expired");
    fails(None, &authority.issue(7, None, 2040).1, "has no service provider code");
    fails(None, &authority.issue(7, Some(b"\x30\x07\xa2\x05\x16\x03123"), 2040).1, "has no service provider code");
    fails(None, "<html>", "is unavailable");

    let [own, intermediate, unrelated] =
        [("root intermediate", 7), ("root", 2), ("other", 7)].map(authority::indirect_crl);
    fails(Some(&own), &good, "is revoked");
    fails(Some(&intermediate), &good, "is revoked");
    assert_eq!(verdict(Some(&unrelated), &good), Ok(()));
}

#[test]
fn cached_certificate_outlasts_an_outage_but_not_a_revocation() {
    let (service, key, authority) = trusting();
    let identity = shaken(&key);
    let passports = Passports::parse([&*identity].into_iter());
    let chain = passports.chains(&CALL).unwrap().remove(0);
    let is_missing = |offset| !service.missing(&chain, seconds(offset)).is_empty();
    assert_eq!([3599, 3600].map(is_missing), [false, true]);
    assert_eq!(service.store(&URL.into(), None, seconds(3600)), Err(VerificationFailure::Unavailable));
    assert_eq!((service.verify(&chain, seconds(3600)), [3659, 3660].map(is_missing)), (Ok(()), [false, true]));
    assert_eq!(
        service.verify(&chain, seconds(500_000_000)).map_err(VerificationFailure::code),
        Err(437),
        "expired meanwhile"
    );

    let under = |trust: TrustStore| {
        service.configure([].into(), trust);
        verify(&service, &[&identity], &CALL).map_err(VerificationFailure::code)
    };
    let revoking = |serial| authority.trust(Some(&authority::indirect_crl(("root intermediate", serial))));
    assert_eq!((under(revoking(8)), is_missing(0)), (Ok(()), false));
    assert_eq!((under(revoking(7)), is_missing(0)), (Err(437), true));
    assert_eq!(service.store(&URL.into(), None, NOW), Err(VerificationFailure::Unavailable));
    assert_eq!(
        verify(&service, &[&identity], &CALL).map_err(VerificationFailure::code),
        Err(437),
        "an outage does not undo it"
    );
    assert_eq!(under(TestCa::new("root").trust(None)), Err(437), "its CA was removed");
    for (offset, expected) in [(0, Ok(())), (-1, Err(437))] {
        let mut trust = authority.trust(None);
        trust.deadline = Some(seconds(offset));
        assert_eq!(under(trust), expected);
    }
}

#[test]
fn unusable_files_are_named() {
    let authority = TestCa::new("root");
    let ((key, pem), (other, plain)) = (authority.issue(7, Some(SPC), 2040), authority.issue(8, None, 2040));
    let fault = |key: &str, pem: &str| PassportSigningKey::from_pem(key.as_bytes(), pem.as_bytes(), URL).err();
    assert_eq!(fault(&other, &pem), Some(LoadError::Key));
    assert_eq!(fault(&other, &plain), Some(LoadError::NotShaken));
    assert_eq!(fault(&key, &key), Some(LoadError::Certificate));
    assert_eq!(TrustStore::from_pem(key.as_bytes()).err(), Some(LoadError::Certificate));
    assert_eq!(stir::TrustList::parse(stir::TrustListKind::Revocations, pem.as_bytes()).err(), Some(LoadError::Crl));
}

#[test]
fn key_expires_with_its_certificate() {
    // The start of 2040.
    assert_eq!(trusting().1.expires(), Wall(2_208_988_800_000));
}

#[test]
fn origid_is_a_uuid_per_call() {
    let id = stir::origid("1.1.a");
    assert_eq!(id.split('-').map(str::len).collect::<Vec<_>>(), [8, 4, 4, 4, 12]);
    assert!(&id[14..15] == "4" && "89ab".contains(&id[19..20]) && id != stir::origid("1.1.b"), "{id}");
}

/// The median time of `work`.
fn median<T>(work: impl Fn() -> T) -> Duration {
    let timed = |_| {
        let start = Instant::now();
        black_box(work());
        start.elapsed()
    };
    let mut times: Vec<_> = (0..2001).map(timed).collect();
    times.sort();
    times[1000]
}

#[test]
#[ignore = "a figure: cargo test --release -p stir -- --ignored --nocapture"]
#[allow(clippy::print_stdout, reason = "the figures are the result")]
fn figure_signing_and_verifying() {
    let (service, key, _) = trusting();
    let identity = shaken(&key);
    let signing = median(|| key.shaken(CALLER, CALLED, NOW, "A", &stir::origid("3f.1.2a9 a84b4c76e66710@pbx")));
    // A call reads its headers three times: for the CDR, to find missing certificates, and to verify.
    let verifying = median(|| {
        let parse = || Passports::parse([&*identity].into_iter());
        assert!(
            parse().shaken().is_some() && service.missing(&parse().chains(&CALL).unwrap().remove(0), NOW).is_empty()
        );
        assert_eq!(verify(&service, &[&identity], &CALL), Ok(()));
    });
    println!("signing: {signing:?}, verifying with a cached chain: {verifying:?}");
    assert!(signing <= Duration::from_micros(80) && verifying <= Duration::from_micros(200));
}
