//! Writes certificates and lists byte by byte, including those that `rcgen` refuses to write.

use crate::authority::SPC;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine as _};
use rcgen::{KeyPair, PublicKeyData as _, SigningKey as _};
use std::rc::Rc;

pub(crate) const ECDSA_SHA256: &[u8] = b"\x06\x08\x2a\x86\x48\xce\x3d\x04\x03\x02";
pub(crate) const SIGNER_URL: &str = "https://pa.example/signer.crt";
/// The bits of a key usage.
pub(crate) const SIGNS_DATA: u8 = 0x80;
pub(crate) const SIGNS_CERTIFICATES: u8 = 0x04;
pub(crate) const SIGNS_CRLS: u8 = 0x02;

pub(crate) fn der(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let body = parts.concat();
    let head = match u16::try_from(body.len()).expect("a short body").to_be_bytes() {
        [0, low @ 0..128] => vec![tag, low],
        [0, low] => vec![tag, 0x81, low],
        [high, low] => vec![tag, 0x82, high, low],
    };
    [head, body].concat()
}

pub(crate) fn sequence(parts: &[&[u8]]) -> Vec<u8> {
    der(0x30, parts)
}

/// A name with one common name per part between commas.
pub(crate) fn name(text: &str) -> Vec<u8> {
    let attribute = |part: &str| der(0x31, &[&sequence(&[b"\x06\x03\x55\x04\x03", &der(0x0c, &[part.as_bytes()])])]);
    sequence(&[&text.split(',').flat_map(attribute).collect::<Vec<u8>>()])
}

/// The start of a year of this century.
fn time(year: u8) -> Vec<u8> {
    der(0x17, &[format!("{year}0101000000Z").as_bytes()])
}

/// The critical extension 2.5.29.`number`.
pub(crate) fn critical(number: u8, value: &[u8]) -> Vec<u8> {
    sequence(&[&[6, 3, 0x55, 0x1d, number, 1, 1, 0xff], &der(4, &[value])])
}

pub(crate) fn usage(bit: u8) -> Vec<u8> {
    critical(15, &[3, 2, bit.trailing_zeros() as u8, bit])
}

/// Critical certificate policies, with the US policy.
pub(crate) fn policies() -> Vec<u8> {
    critical(32, &sequence(&[&sequence(&[b"\x06\x0a\x60\x86\x48\x01\x86\xff\x09\x01\x01\x01"])]))
}

pub(crate) fn pem(label: &str, der: &[u8]) -> String {
    format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", BASE64_STANDARD.encode(der))
}

/// A key, and the contents of its certificate.
#[derive(Clone)]
pub(crate) struct Subject {
    pub(crate) name: &'static str,
    pub(crate) key: Rc<KeyPair>,
    pub(crate) serial: u8,
    pub(crate) years: [u8; 2],
    /// The contents of the algorithm identifier of what it signs.
    pub(crate) algorithm: Vec<u8>,
    pub(crate) extensions: Vec<Vec<u8>>,
}

impl Subject {
    pub(crate) fn new(name: &'static str, extensions: Vec<Vec<u8>>) -> Self {
        let key = Rc::new(KeyPair::generate().expect("a key"));
        Self { name, key, serial: 1, years: [20, 40], algorithm: ECDSA_SHA256.into(), extensions }
    }

    pub(crate) fn ca(name: &'static str) -> Self {
        Self::new(name, vec![critical(19, &sequence(&[&[1, 1, 0xff]]))])
    }

    /// A service provider, with a critical TNAuthList.
    pub(crate) fn provider(name: &'static str) -> Self {
        Self::new(name, vec![sequence(&[b"\x06\x08\x2b\x06\x01\x05\x05\x07\x01\x1a\x01\x01\xff", &der(4, &[SPC])])])
    }

    fn sign(&self, body: &[u8]) -> Vec<u8> {
        sequence(&[body, &sequence(&[&self.algorithm]), &der(3, &[&[0], &self.key.sign(body).expect("signed")])])
    }

    pub(crate) fn issue_der(&self, subject: &Self) -> Vec<u8> {
        self.sign(&sequence(&[
            &[0xa0, 3, 2, 1, 2, 2, 1, subject.serial],
            &sequence(&[&self.algorithm]),
            &name(self.name),
            &sequence(&[&subject.years.map(time).concat()]),
            &name(subject.name),
            &subject.key.subject_public_key_info(),
            &der(0xa3, &[&sequence(&[&subject.extensions.concat()])]),
        ]))
    }

    pub(crate) fn issue(&self, subject: &Self) -> String {
        pem("CERTIFICATE", &self.issue_der(subject))
    }

    pub(crate) fn self_signed(&self) -> String {
        self.issue(self)
    }

    /// A CRL for one year, in DER. Its first entry names `issuer`, and its second, with `serial`, inherits that
    /// (RFC 5280 §5.3.3).
    pub(crate) fn crl(&self, year: u8, (issuer, serial): (&str, &[u8]), extension: &[u8]) -> Vec<u8> {
        let issuer = sequence(&[&critical(29, &sequence(&[&der(0xa4, &[&name(issuer)])]))]);
        let entries = [sequence(&[&[2, 1, 99], &time(20), &issuer]), sequence(&[&der(2, &[serial]), &time(20)])];
        let access = sequence(&[b"\x06\x08\x2b\x06\x01\x05\x05\x07\x30\x02", &der(0x86, &[SIGNER_URL.as_bytes()])]);
        let access = sequence(&[b"\x06\x08\x2b\x06\x01\x05\x05\x07\x01\x01", &der(4, &[&sequence(&[&access])])]);
        self.sign(&sequence(&[
            &[2, 1, 1],
            &sequence(&[&self.algorithm]),
            &name(self.name),
            &time(year),
            &time(year + 1),
            &sequence(&[&entries.concat()]),
            &der(0xa0, &[&sequence(&[&access, extension])]),
        ]))
    }

    /// A policy administrator's list of CAs, which expires at `exp` in Unix seconds.
    pub(crate) fn ca_list(&self, sequence: u64, exp: u64, cas: &[&str]) -> String {
        let header = serde_json::json!({ "alg": "ES256", "typ": "JWT", "x5u": SIGNER_URL });
        let claims = serde_json::json!({ "version": "1.0", "sequence": sequence, "exp": exp, "trustList": cas });
        let message = [header, claims].map(|part| BASE64_URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
        let signature = p256::ecdsa::Signature::from_der(&self.key.sign(message.as_bytes()).expect("signed"));
        format!("{message}.{}", BASE64_URL_SAFE_NO_PAD.encode(signature.expect("ECDSA").to_bytes()))
    }
}
