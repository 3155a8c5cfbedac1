//! Certificates from one CA, for a node and its TLS peers.

use std::path::PathBuf;

use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, date_time_ymd};
use tests::node::HOST;
use tests::tables::{GATEWAY, Tables};
use tests::{Lab, Node};

/// The name in the certificate of a customer.
pub(crate) const CUSTOMER: &str = "pbx.test";
/// Ends long after every test.
const EXPIRY_YEAR: i32 = 2999;

/// An authority, and what it has signed.
pub(crate) struct Certificates<'lab> {
    lab: &'lab Lab,
    issuer: Issuer<'static, KeyPair>,
}

impl<'lab> Certificates<'lab> {
    /// For the node and for two partners.
    pub(crate) fn make(lab: &'lab Lab) -> Self {
        let all = Self::of(lab, "ca");
        all.sign("node", &lab.host(HOST).to_string(), EXPIRY_YEAR);
        all.sign("caller", CUSTOMER, EXPIRY_YEAR);
        all.sign("callee", &lab.host(GATEWAY).to_string(), EXPIRY_YEAR);
        all
    }

    /// An authority that has signed nothing yet; its own certificate is in this file.
    pub(crate) fn of(lab: &'lab Lab, file: &str) -> Self {
        let key = KeyPair::generate().expect("a key");
        let mut parameters = CertificateParams::default();
        parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        parameters.distinguished_name.push(DnType::CommonName, file);
        lab.write(&format!("{file}.pem"), &parameters.self_signed(&key).expect("signs").pem());
        Self { lab, issuer: Issuer::new(parameters, key) }
    }

    /// A certificate for a name or an address that ends with this year; it is in a file with its key, and in others
    /// without.
    pub(crate) fn sign(&self, file: &str, name: &str, year: i32) -> PathBuf {
        let key = KeyPair::generate().expect("a key");
        let mut parameters = CertificateParams::new(vec![name.to_owned()]).expect("a name or an address");
        parameters.not_after = date_time_ymd(year, 12, 31);
        let certificate = parameters.signed_by(&key, &self.issuer).expect("signs").pem();
        self.lab.write(&format!("{file}.key"), &key.serialize_pem());
        self.lab.write(&format!("{file}.pem"), &certificate);
        self.lab.write(&format!("{file}-both.pem"), &(certificate + &key.serialize_pem()))
    }

    /// The certificate of a partner with its key.
    pub(crate) fn both(&self, partner: &str) -> PathBuf {
        self.lab.path(&format!("{partner}-both.pem"))
    }
}

/// Where the node takes SIP over TLS.
pub(crate) fn tls(lab: &Lab) -> String {
    format!("{}:5061", lab.host(HOST))
}

/// A node that speaks TLS, with its certificate of [`Certificates::make`].
pub(crate) fn start<'lab>(lab: &'lab Lab, tables: &Tables) -> Node<'lab> {
    let path = |file| lab.path(file).display().to_string();
    let files =
        format!("cert = \"{}\"\nkey = \"{}\"\nclient_ca = \"{}\"", path("node.pem"), path("node.key"), path("ca.pem"));
    Node::start_with(lab, tables, &format!("[sip.tls]\nlisten = [\"{}\"]\n{files}\n", tls(lab)))
}
