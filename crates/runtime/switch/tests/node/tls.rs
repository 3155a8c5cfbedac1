//! A call from a customer by way of a carrier, both of them nodes that speak TLS with each other.

use crate::failing_call::{invite, response};
use crate::fixture::{Peer, TestNode};
use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};
use sip::{Method, Transport};
use std::path::Path;
use switch::transport::tls::{Certificates, TlsFiles};

/// A certificate for each of these names, of one authority.
fn certificates<const N: usize>(folder: &Path, names: [&str; N]) -> [Certificates; N] {
    let key = KeyPair::generate().expect("a key");
    let mut parameters = CertificateParams::default();
    parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let ca = folder.join("ca.pem");
    std::fs::write(&ca, parameters.self_signed(&key).expect("signs").pem()).expect("writes");
    let issuer = Issuer::new(parameters, key);
    names.map(|name| {
        let key = KeyPair::generate().expect("a key");
        let parameters = CertificateParams::new(vec![name.to_owned()]).expect("a name or an address");
        let certificate = parameters.signed_by(&key, &issuer).expect("signs");
        let [cert, secret] = ["pem", "key"].map(|end| folder.join(format!("{name}.{end}")));
        std::fs::write(&cert, certificate.pem()).expect("writes");
        std::fs::write(&secret, key.serialize_pem()).expect("writes");
        Certificates::load(TlsFiles { cert, key: secret, client_ca: Some(ca.clone()), ..TlsFiles::default() })
            .expect("loads")
    })
}

/// Calls from a trunk go to a gateway.
fn tables(ingress: &str, gateway: &str) -> String {
    format!(
        r#"
[[account]]
name = "acme"
currency = "EUR"
billing = "postpaid"

[[trunk]]
name = "in"
account = "acme"
[trunk.ingress]
{ingress}
plan = "retail"

[[trunk]]
name = "out"
account = "acme"
[trunk.egress]
gateways = [ {{ {gateway} }} ]

[[plan]]
name = "retail"
order = "priority"
[[plan.route]]
prefix = ""
trunks = ["out"]
"#
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn a_call_goes_to_a_carrier_over_tls_and_is_known_there_by_its_certificate() {
    let folder = tempfile::tempdir().expect("a folder");
    let [own, carrier] = certificates(folder.path(), ["sip.own.test", "127.0.70.99"]);
    let caller = Peer::bind(98).await;
    let callee = Peer::bind(99).await;
    // From any address: the name in the certificate is all that it knows of us.
    let known = tables("certificate = \"sip.own.test\"", &format!("address = \"{}\"", callee.address));
    let carrier = TestNode::secure(99, 41_840, carrier, &known).await;
    let locals = carrier.node.components().transports.locals();
    let tls = locals.iter().find(|local| local.0 == Transport::Tls).expect("listens").1;
    let known = tables(
        &format!("from = [\"{}/32\"]", caller.address.ip()),
        &format!("address = \"{tls}\", transport = \"tls\""),
    );
    let own = TestNode::secure(98, 41_860, own, &known).await;
    caller.send(&invite(&caller, own.address), own.address).await;
    let (offered, from) = callee.request(Method::Invite).await;
    callee.answer(&offered, from, 486, &[]).await;
    response(&caller, 486).await;
    // A peer that does not use TLS has no certificate name.
    caller.send(&invite(&caller, carrier.address), carrier.address).await;
    response(&caller, 403).await;
    own.stop().await;
    carrier.stop().await;
}
