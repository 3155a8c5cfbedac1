//! Lists of CAs and CRLs: who may sign them, and which may replace which.

use crate::authority::NOW;
use crate::certificates::fault_under;
use crate::pki::{SIGNER_URL, SIGNS_CRLS, SIGNS_DATA, Subject, critical, pem, policies, usage};
use primitives::clock::Wall;
use stir::{LoadError, TrustList, TrustListKind, TrustStore};

const TOMORROW: u64 = NOW.0 / 1000 + 86_400;

fn authorities(file: &str) -> TrustList {
    TrustList::parse(TrustListKind::Authorities, file.as_bytes()).expect("CAs")
}

fn revocations(file: &[u8]) -> TrustList {
    TrustList::parse(TrustListKind::Revocations, file).expect("a CRL")
}

#[test]
fn administrator_revokes_for_any_ca_and_a_ca_only_for_itself() {
    let (administrator, root, ca) = (Subject::ca("STI-PA"), Subject::ca("root"), Subject::ca("ca"));
    let (signers, cas) = (authorities(&administrator.self_signed()), authorities(&root.self_signed()));
    let verdict = |signer: &Subject, certificate: String, issuer: &str| {
        let file = pem("X509 CRL", &signer.crl(27, (issuer, &[7]), &[])) + &certificate;
        revocations(file.as_bytes()).verify(Some(&signers), Some(&cas), Some(NOW))
    };
    // Like the US administrator's.
    let mut signer = Subject::ca("STI-PA CRL");
    signer.extensions.extend([usage(SIGNS_CRLS), policies()]);
    assert_eq!(verdict(&signer, administrator.issue(&signer), "ca"), Ok(()));
    assert_eq!(verdict(&root, String::new(), "root"), Ok(()));
    assert_eq!(verdict(&ca, root.issue(&ca), "ca"), Ok(()));
    assert_eq!(verdict(&Subject::ca("STI-PA CRL"), administrator.issue(&signer), "ca"), Err(LoadError::Signature));
    assert_eq!(verdict(&Subject::ca("root"), String::new(), "root"), Err(LoadError::Signature));
    for (what, subject, issuer) in [
        ("self-signed", &signer, &signer),
        ("under a CA", &signer, &root),
        ("expired", &Subject { years: [20, 21], ..signer.clone() }, &administrator),
        ("not for CRLs", &Subject::new("STI-PA CRL", vec![usage(SIGNS_DATA)]), &administrator),
        ("a provider", &Subject::provider("ca"), &administrator),
        ("a provider with its CA's name", &Subject::provider("ca"), &root),
    ] {
        assert_eq!(verdict(subject, issuer.issue(subject), "ca"), Err(LoadError::UnknownSigner), "{what}");
    }
}

#[test]
fn revocation_applies_however_the_name_and_serial_number_are_written() {
    let root = Subject::ca("US,Root CA");
    let own = root.issue(&Subject { serial: 0x80, ..Subject::provider("signer") });
    let list = revocations(&Subject::ca("STI-PA").crl(27, ("root  ca,US", &[0, 0x80]), &[]));
    assert_eq!((list.signer_url(), list.next_update()), (Some(SIGNER_URL), Some(Wall(1_830_297_600_000))));
    let mut trust = TrustStore::from_pem(root.self_signed().as_bytes()).unwrap();
    trust.add(&list);
    assert_eq!(fault_under(trust, own.as_bytes(), NOW), "is revoked");
}

#[test]
fn signed_list_of_cas_needs_the_administrators_signature() {
    let (administrator, root) = (Subject::ca("STI-PA"), Subject::ca("root"));
    let signer = Subject::new("STI-PA CA List", vec![usage(SIGNS_DATA), policies()]);
    let (signers, cas) = (authorities(&administrator.self_signed()), authorities(&root.self_signed()));
    let [token, forged] = [&signer, &root].map(|by| by.ca_list(5, TOMORROW, &["damaged", &root.self_signed()]));
    let wrapped = format!(r#"{{"status": "success", "caList": "{token}"}}"#);
    for (file, is_genuine) in [(token, true), (wrapped, true), (forged, false)] {
        let (mut list, mut trust) = (authorities(&file), TrustStore::default());
        assert_eq!(list.verify(Some(&signers), Some(&cas), Some(NOW)), Err(LoadError::UnknownSigner));
        list.attach(administrator.issue(&signer).as_bytes());
        assert_eq!(list.verify(Some(&signers), Some(&cas), Some(NOW)).is_ok(), is_genuine);
        trust.add(&list);
        assert_eq!(fault_under(trust, &root.issue_der(&Subject::provider("signer")), NOW), "");
    }
    assert!(TrustList::parse(TrustListKind::Authorities, signer.ca_list(6, TOMORROW, &[]).as_bytes()).is_err());
}

#[test]
fn older_postdated_or_partial_list_replaces_nothing() {
    let root = Subject::ca("root");
    let crl = |year, extension: &[u8]| revocations(&root.crl(year, ("root", &[7]), extension));
    let verdicts = [24, 25, 27, 28].map(|year| crl(year, &[]).may_replace(Some(&crl(25, &[])), NOW));
    assert_eq!(verdicts, [Err(LoadError::Superseded), Ok(()), Ok(()), Err(LoadError::NotCurrent)]);
    assert_eq!(crl(27, &critical(27, &[2, 1, 1])).may_replace(None, NOW), Err(LoadError::Delta));

    let list = |sequence, exp| authorities(&root.ca_list(sequence, exp, &[&root.self_signed()]));
    let (current, expired, unsigned) = (list(5, TOMORROW), list(9, 1), authorities(&root.self_signed()));
    let verdicts = [4, 5, 6].map(|sequence| list(sequence, TOMORROW).may_replace(Some(&current), NOW));
    assert_eq!(verdicts, [Err(LoadError::Superseded), Ok(()), Ok(())]);
    assert_eq!(expired.may_replace(None, NOW), Err(LoadError::NotCurrent));
    assert_eq!(unsigned.may_replace(Some(&expired), NOW), Err(LoadError::Superseded));
    assert_eq!(current.may_replace(Some(&expired), NOW), Ok(()), "the sequence has restarted");
}
