//! Path validation: what CAs issue passes, and what RFC 5280 forbids does not.

use crate::authority::{NOW, URL};
use crate::pki::{SIGNS_CERTIFICATES, SIGNS_CRLS, Subject, critical, der, name, pem, policies, sequence, usage};
use primitives::clock::Wall;
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject as _;
use stir::{SignerVerifier, TrustStore};

/// What is wrong with a chain; empty if it is valid.
pub(crate) fn fault_under(trust: TrustStore, chain: &[u8], at: Wall) -> String {
    let service = SignerVerifier::default();
    service.configure([].into(), trust);
    let failure = service.store(&URL.into(), Some(chain), at).err();
    failure.map(|failure| failure.to_string().replace("signer's certificate ", "")).unwrap_or_default()
}

fn fault(roots: &str, chain: impl AsRef<[u8]>) -> String {
    fault_under(TrustStore::from_pem(roots.as_bytes()).expect("CAs"), chain.as_ref(), NOW)
}

const ROOT: usize = 0;
const CA: usize = 1;
const SIGNER: usize = 2;

fn subjects() -> [Subject; 3] {
    [Subject::ca("root"), Subject::ca("ca"), Subject::provider("signer")]
}

fn fault_after(which: usize, change: impl FnOnce(&mut Subject)) -> String {
    let mut all = subjects();
    change(&mut all[which]);
    let [root, ca, signer] = all;
    fault(&root.self_signed(), ca.issue(&signer) + &root.issue(&ca))
}

#[test]
fn null_parameters_and_critical_policies_of_approved_cas_are_accepted() {
    for which in [ROOT, CA, SIGNER] {
        assert_eq!(fault_after(which, |it| it.algorithm.extend([5, 0])), "", "{which}");
        assert_eq!(fault_after(which, |it| it.extensions.push(policies())), "", "{which}");
        assert_eq!(fault_after(which, |it| it.serial = 0x80), "", "negative serial number in {which}");
    }
}

#[test]
fn every_key_type_and_hash_verifies_and_detects_a_forgery() {
    let all: Vec<_> = CertificateDer::pem_slice_iter(include_bytes!("algorithms.pem")).flatten().collect();
    let fault = |root: usize, is_forged: bool| {
        let mut chain: Vec<Vec<u8>> = all[root + 1..].iter().map(|der| der.to_vec()).collect();
        *chain[0].last_mut().unwrap() ^= u8::from(is_forged);
        let chain: String = chain.iter().map(|der| pem("CERTIFICATE", der)).collect();
        // In 2096, which is within their validity whenever they are generated again.
        fault_under(TrustStore::from_pem(&all[root]).unwrap(), chain.as_bytes(), Wall(4_000_000_000_000))
    };
    assert_eq!((all.len(), &*fault(0, false)), (15, ""));
    for root in 0..all.len() - 1 {
        assert_eq!(fault(root, true), "is invalid", "{root}");
    }
}

#[test]
fn chain_is_read_in_any_order_and_encoding() {
    let [root, ca, signer] = subjects();
    let (roots, middle, own) = (root.self_signed(), root.issue(&ca), ca.issue(&signer));
    let expired = root.issue(&Subject { years: [20, 21], ..ca.clone() });
    for chain in [
        format!("{roots}{middle}{own}"),
        format!("\u{feff}{}{middle}", own.trim_end()),
        format!("subject=signer\n{own}\n{middle}").replace('\n', "\r\n"),
        format!("{own}{expired}{}{middle}", root.issue(&Subject::ca("ca"))),
        Subject { name: " CA", ..ca.clone() }.issue(&signer) + &middle,
    ] {
        assert_eq!(fault(&roots, &chain), "", "{chain}");
    }
    assert_eq!(fault(&middle, ca.issue_der(&signer)), "", "DER, from a trusted intermediate");
    assert_eq!(fault(&(Subject::ca("root").self_signed() + &roots), own + &middle), "", "two roots of one name");
}

#[test]
fn constraints_apply_to_the_whole_path() {
    let with = |which, extension: Vec<u8>| fault_after(which, |it| it.extensions.push(extension));
    let only = |which, extension: Vec<u8>| fault_after(which, |it| it.extensions = vec![extension]);
    for which in [ROOT, CA, SIGNER] {
        assert_eq!(fault_after(which, |it| it.years = [20, 26]), "has expired");
        assert_eq!(fault_after(which, |it| it.years = [28, 40]), "is not valid yet");
        assert_eq!(with(which, critical(99, &[5, 0])), "has an unsupported extension");
    }
    let length = |most| critical(19, &sequence(&[&[1, 1, 0xff, 2, 1, most]]));
    let permits = |name: Vec<u8>| critical(30, &sequence(&[&der(0xa0, &[&sequence(&[&name])])]));
    assert_eq!([only(CA, length(0)), only(ROOT, length(1)), only(ROOT, length(0))], ["", "", "is invalid"]);
    assert_eq!([only(CA, critical(19, &sequence(&[]))), only(CA, policies())], ["is invalid"; 2], "not a CA");
    assert_eq!([with(CA, usage(SIGNS_CERTIFICATES)), with(CA, usage(SIGNS_CRLS))], ["", "is invalid"]);
    assert_eq!(with(CA, permits(der(0x82, &[b"example"]))), "");
    assert_eq!(with(CA, permits(der(0xa4, &[&name("other")]))), "violates a constraint");
    assert_eq!(with(CA, permits(der(0xa4, &[&name(subjects()[SIGNER].name)]))), "");
    assert_eq!(with(SIGNER, length(0)), "is invalid", "a CA does not sign calls");
    assert_eq!(with(SIGNER, usage(SIGNS_CRLS)), "has no key for ES256 signatures");
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P384_SHA384).unwrap();
    assert_eq!(fault_after(SIGNER, |it| it.key = key.into()), "has no key for ES256 signatures");
}

#[test]
fn providers_subordinate_ca_issues_only_for_its_own_code() {
    let same = Subject::provider("ca").extensions.remove(0);
    let other = [&same[..same.len() - 4], b"9999"].concat();
    assert_eq!(fault_after(CA, |it| it.extensions.push(same)), "");
    assert_eq!(fault_after(CA, |it| it.extensions.push(other)), "exceeds the authority of its CA");
}

#[test]
fn supplied_certificates_create_no_trust() {
    let ([root, ca, signer], impostor) = (subjects(), Subject::ca("root"));
    let roots = root.self_signed();
    assert_eq!(fault(&roots, impostor.issue(&signer) + &impostor.self_signed()), "is invalid");
    assert_eq!(fault(&roots, ca.issue(&signer) + &ca.self_signed()), "is from an unknown CA");
    assert_eq!(fault(&roots, signer.issue(&Subject::provider("other")) + &root.issue(&signer)), "is invalid");
    // Without a limit, the search would try every order of these.
    let circle: String = (1..60).map(|serial| ca.issue(&Subject { serial, ..ca.clone() })).collect();
    assert_eq!(fault(&roots, ca.issue(&signer) + &circle), "is invalid");
}

#[test]
fn no_change_of_a_certificates_contents_passes() {
    let [root, _, signer] = subjects();
    let (roots, own) = (root.self_signed(), root.issue_der(&signer));
    // The header before the contents and the algorithm after them are not signed.
    for at in 4..own.len() - 88 {
        let mut changed = own.clone();
        changed[at] ^= 0x81;
        assert!(!fault(&roots, changed).is_empty() && !fault(&roots, &own[..at]).is_empty(), "{at}");
    }
}

/// The fault of a path whose CA and signer have these further extensions.
fn fault_with(of_ca: &[Vec<u8>], of_signer: &[Vec<u8>]) -> String {
    let [root, mut ca, mut signer] = subjects();
    ca.extensions.extend_from_slice(of_ca);
    signer.extensions.extend_from_slice(of_signer);
    fault(&root.self_signed(), ca.issue(&signer) + &root.issue(&ca))
}

#[test]
fn excluded_subtrees_apply_to_each_form_of_name() {
    let cases: [(u8, [&[u8]; 3]); 4] = [
        (0x81, [b"example.com", b"a@example.com", b"a@b.example.com"]),
        (0x82, [b"example.com", b"a.Example.com", b"anexample.com"]),
        (0x86, [b".example.com", b"https://a.example.com:8/x", b"https://example.com/"]),
        (0x87, [&[10, 0, 0, 0, 255, 0, 0, 0], &[10, 1, 2, 3], &[11, 1, 2, 3]]),
    ];
    for (form, [base, inside, outside]) in cases {
        let excludes = [critical(30, &sequence(&[&der(0xa1, &[&sequence(&[&der(form, &[base])])])]))];
        let named = |name: &[u8]| fault_with(&excludes, &[critical(17, &sequence(&[&der(form, &[name])]))]);
        assert_eq!([inside, outside].map(named), ["violates a constraint", ""], "{form:x}");
    }
}

#[test]
fn required_policy_must_be_common_to_the_path() {
    let oid = |last: u8| vec![6, 2, 42, last];
    let asserts = |last| critical(32, &sequence(&[&sequence(&[&oid(last)])]));
    let requires = [asserts(1), critical(36, &sequence(&[&[0x80, 1, 0]]))];
    let maps = [&requires[..], &[critical(33, &sequence(&[&sequence(&[&oid(1), &oid(2)])]))]].concat();
    assert_eq!([1, 2].map(|last| fault_with(&requires, &[asserts(last)])), ["", "violates a constraint"]);
    assert_eq!([1, 2].map(|last| fault_with(&maps, &[asserts(last)])), ["violates a constraint", ""]);
    assert_eq!(fault_with(&requires, &[]), "violates a constraint");
    assert_eq!(fault_with(&[asserts(1)], &[asserts(2)]), "");
}
