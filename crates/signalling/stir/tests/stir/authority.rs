//! A certification authority with one intermediate.

use primitives::clock::Wall;
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, CustomExtension, DistinguishedName, DnType, IsCa, KeyPair,
    date_time_ymd,
};
use stir::{SignerVerifier, TrustList, TrustListKind, TrustStore};

/// A time in 2027.
pub(crate) const NOW: Wall = Wall(1_800_000_000_000);
pub(crate) const URL: &str = "https://cr.example/1.pem";
/// A TNAuthList with the service provider code 1234.
pub(crate) const SPC: &[u8] = b"\x30\x08\xa0\x06\x16\x041234";

pub(crate) struct TestCa {
    root: String,
    /// Its name is the root's followed by ` intermediate`, and its serial number is 2.
    intermediate: CertifiedIssuer<'static, KeyPair>,
}

fn named(name: &str, serial: u8, is_ca: bool) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    params.serial_number = Some(vec![serial].into());
    params.is_ca = if is_ca { IsCa::Ca(BasicConstraints::Unconstrained) } else { IsCa::ExplicitNoCa };
    params
}

impl TestCa {
    pub(crate) fn new(name: &str) -> Self {
        let key = || KeyPair::generate().expect("a key");
        let root = CertifiedIssuer::self_signed(named(name, 1, true), key()).expect("signed");
        let intermediate = CertifiedIssuer::signed_by(named(&format!("{name} intermediate"), 2, true), key(), &root);
        Self { root: root.pem(), intermediate: intermediate.expect("signed") }
    }

    /// A key, and its certificate followed by the intermediate's.
    pub(crate) fn issue(&self, serial: u8, tn_auth_list: Option<&[u8]>, expiry_year: i32) -> (String, String) {
        let (mut params, key) = (named("SHAKEN 1234", serial, false), KeyPair::generate().expect("a key"));
        params.not_after = date_time_ymd(expiry_year, 1, 1);
        let extension = |list: &[u8]| CustomExtension::from_oid_content(&[1, 3, 6, 1, 5, 5, 7, 1, 26], list.to_vec());
        params.custom_extensions.extend(tn_auth_list.map(extension));
        let certificate = params.signed_by(&key, &self.intermediate).expect("signed");
        (key.serialize_pem(), certificate.pem() + &self.intermediate.pem())
    }

    pub(crate) fn trust(&self, crl: Option<&[u8]>) -> TrustStore {
        let mut trust = TrustStore::from_pem(self.root.as_bytes()).expect("a CA");
        if let Some(crl) = crl {
            trust.add(&TrustList::parse(TrustListKind::Revocations, crl).expect("a CRL"));
        }
        trust
    }

    pub(crate) fn service(&self, crl: Option<&[u8]>) -> SignerVerifier {
        let service = SignerVerifier::default();
        service.configure([].into(), self.trust(crl));
        service
    }
}

/// A policy administrator's CRL that revokes one certificate.
pub(crate) fn indirect_crl((issuer, serial): (&str, u8)) -> Vec<u8> {
    crate::pki::Subject::ca("administrator").crl(27, (issuer, &[serial]), &[])
}
