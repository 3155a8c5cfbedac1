//! Handshakes of TLS between two edges, with certificates that are made for the test.

use super::*;
use crate::tls::TlsFiles;
use rcgen::{BasicConstraints, CertificateParams, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use std::path::PathBuf;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

pub(super) struct TestCa {
    folder: tempfile::TempDir,
    issuer: Issuer<'static, KeyPair>,
}

impl TestCa {
    pub(super) fn new() -> Self {
        let (folder, key) = (tempfile::tempdir().expect("a folder"), KeyPair::generate().expect("a key"));
        let mut parameters = CertificateParams::default();
        parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let certificate = parameters.self_signed(&key).expect("signs");
        std::fs::write(folder.path().join("ca.pem"), certificate.pem()).expect("writes");
        Self { folder, issuer: Issuer::new(parameters, key) }
    }

    pub(super) fn file(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// A certificate as public authorities sign them: for servers alone.
    pub(super) fn sign(&self, holder: &str, name: &str) -> TlsFiles {
        let key = KeyPair::generate().expect("a key");
        let mut parameters = CertificateParams::new(vec![name.to_owned()]).expect("a name");
        parameters.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        let certificate = parameters.signed_by(&key, &self.issuer).expect("signs");
        let [cert, own] = ["pem", "key"].map(|end| self.file(&format!("{holder}.{end}")));
        std::fs::write(&cert, certificate.pem()).expect("writes");
        std::fs::write(&own, key.serialize_pem()).expect("writes");
        TlsFiles { cert, key: own, client_ca: Some(self.file("ca.pem")), ..TlsFiles::default() }
    }

    pub(super) fn certificates(&self, holder: &str, name: &str) -> Certificates {
        Certificates::load(self.sign(holder, name)).expect("loads")
    }

    /// A client that knows this authority, speaks the older TLS and has no certificate.
    pub(super) async fn tls_1_2(&self, stream: TcpStream, name: &'static str) -> TlsStream<TcpStream> {
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_file(self.file("ca.pem")).expect("reads")).expect("an authority");
        let config = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()))
            .with_protocol_versions(&[&rustls::version::TLS12])
            .expect("known")
            .with_root_certificates(roots)
            .with_no_client_auth();
        let name = ServerName::try_from(name).expect("a name");
        TlsConnector::from(Arc::new(config)).connect(name, stream).await.expect("they agree")
    }
}

/// A TLS-only transport that expects this name from every peer that it connects to.
pub(super) async fn edge(at: &str, certificates: Certificates, peer: &str) -> Bench {
    let (tls, certificates) = (vec![at.parse().expect("an address")], Some(certificates));
    edge_of(ListenerOptions { tls, certificates, ..ListenerOptions::default() }, peer).await
}

pub(super) async fn edge_of(options: ListenerOptions, peer: &str) -> Bench {
    let timeouts = Timeouts { handshake: Duration::from_secs(2), ..Timeouts::default() };
    let names = Some(peer).filter(|peer| !peer.is_empty()).map(Box::from);
    Bench::with(options, ConnectionLimits::default(), timeouts, names.into_iter().collect()).await
}

pub(super) fn between(from: &Bench, to: &Bench) -> Flow {
    Flow::new(Transport::Tls, from.local(Transport::Tls), to.local(Transport::Tls))
}

pub(super) fn names(bench: &Bench, flow: &Flow) -> String {
    bench.transports.names(flow).map(|names| names.join(" ")).unwrap_or_default()
}

async fn is_refused(from: &mut Bench, to: &Bench) -> bool {
    let flow = between(from, to);
    assert_eq!(from.transports.send(message("").into(), &flow, Some(sender(7))), SendOutcome::Handed);
    timeout(TEST_TIMEOUT, from.unreachable.recv()).await.expect("in time") == Some(sender(7))
}

#[tokio::test]
async fn mutual_tls_carries_both_directions_over_one_connection() {
    let authority = TestCa::new();
    let mut carrier = edge("127.0.61.21:0", authority.certificates("carrier", "SIP.carrier.test"), "").await;
    let mut own = edge("127.0.61.22:0", authority.certificates("own", "own.test"), "sip.carrier.test").await;
    let to = between(&own, &carrier);
    assert_eq!(own.transports.send(message("question").into(), &to, Some(sender(1))), SendOutcome::Handed);
    let (bytes, came) = carrier.next().await;
    assert_eq!((&bytes[..], came.transport), (&message("question")[..], Transport::Tls));
    assert_eq!(names(&carrier, &came), "own.test", "though its certificate is none for clients");
    assert_eq!(carrier.transports.send(message("answer").into(), &came, None), SendOutcome::Handed);
    let (bytes, back) = own.next().await;
    assert_eq!((&bytes[..], names(&own, &back)), (&message("answer")[..], "sip.carrier.test".to_owned()));
    assert_eq!(own.transports.connections.count(to.remote.ip()).0, 1);
    assert_eq!(carrier.transports.connections.count(came.remote.ip()).0, 1);
    own.stop().await;
    carrier.stop().await;
}

#[tokio::test]
async fn peer_that_fails_certificate_verification_gets_no_message() {
    let (authority, foreign) = (TestCa::new(), TestCa::new());
    let carrier = edge("127.0.61.23:0", authority.certificates("carrier", "sip.carrier.test"), "").await;
    for (at, of, peer) in [
        ("127.0.61.24:0", &authority, "sip.other.test"),
        ("127.0.61.25:0", &authority, ""),
        ("127.0.61.26:0", &foreign, "sip.carrier.test"),
    ] {
        let mut own = edge(at, of.certificates("own", "own.test"), peer).await;
        assert!(is_refused(&mut own, &carrier).await, "{peer}");
        own.stop().await;
    }
    carrier.stop().await;
}

/// The bytes that a peer receives before its connection is closed.
async fn hears(peer: &mut TcpStream) -> Vec<u8> {
    let mut heard = Vec::new();
    let began = tokio::time::Instant::now();
    timeout(TEST_TIMEOUT, peer.read_to_end(&mut heard)).await.expect("in time").expect("reads");
    testenv::timing::within("closing the connection", began.elapsed(), Duration::from_secs(1));
    heard
}

#[tokio::test]
async fn a_peer_with_the_wrong_protocol_is_disconnected_at_once() {
    let authority = TestCa::new();
    let bench = edge("127.0.61.27:0", authority.certificates("own", "own.test"), "").await;
    let mut plain = TcpStream::connect(bench.local(Transport::Tls)).await.expect("connects");
    plain.write_all(&message("")).await.expect("writes");
    assert!(
        hears(&mut plain).await.starts_with(b"SIP/2.0 400 TLS Is Spoken Here\r\nVia: "),
        "without TLS on the port for TLS"
    );
    bench.stop().await;
    let bench = Bench::usual().await;
    let mut secure = bench.connect().await;
    secure.write_all(&[0x16, 3, 1, 2, 0, 1, 0, 1, 0xfc, 3, 3]).await.expect("writes");
    assert_eq!(hears(&mut secure).await, [0x15, 3, 3, 0, 2, 2, 40], "TLS on a port without it");
    bench.stop().await;
}

#[tokio::test]
async fn stalled_handshakes_block_no_others_and_end() {
    let authority = TestCa::new();
    let mut carrier = edge("127.0.61.28:0", authority.certificates("carrier", "sip.carrier.test"), "").await;
    let own = edge("127.0.61.29:0", authority.certificates("own", "own.test"), "sip.carrier.test").await;
    let mut stalled = Vec::new();
    for number in 0..60 {
        let mut peer = TcpStream::connect(carrier.local(Transport::Tls)).await.expect("connects");
        // Half of them have begun.
        if number % 2 == 0 {
            peer.write_all(&[0x16, 3, 1]).await.expect("writes");
        }
        stalled.push(peer);
    }
    assert_eq!(own.transports.send(message("").into(), &between(&own, &carrier), None), SendOutcome::Handed);
    let began = tokio::time::Instant::now();
    carrier.next().await;
    testenv::timing::within("a handshake beside stalled ones", began.elapsed(), Duration::from_secs(1));
    for peer in &mut stalled {
        assert!(closes(peer).await);
    }
    own.stop().await;
    carrier.stop().await;
}

#[tokio::test]
async fn handshake_waits_for_a_signing_permit() {
    let authority = TestCa::new();
    let mut carrier = edge("127.0.61.35:0", authority.certificates("carrier", "sip.carrier.test"), "").await;
    let own = edge("127.0.61.36:0", authority.certificates("own", "own.test"), "sip.carrier.test").await;
    let transports = Arc::clone(&carrier.transports);
    let another = transports.signing.acquire().await.expect("nobody closes it");
    assert_eq!(own.transports.send(message("").into(), &between(&own, &carrier), None), SendOutcome::Handed);
    assert!(timeout(Duration::from_millis(300), carrier.next()).await.is_err(), "its turn has not come");
    drop(another);
    carrier.next().await;
    own.stop().await;
    carrier.stop().await;
}

#[tokio::test]
async fn a_new_certificate_is_shown_without_a_restart() {
    let authority = TestCa::new();
    let certificates = authority.certificates("carrier", "old.test");
    let mut carrier = edge("127.0.61.30:0", certificates.clone(), "").await;
    let mut own = edge("127.0.61.31:0", authority.certificates("own", "own.test"), "new.test").await;
    assert!(is_refused(&mut own, &carrier).await, "it is still the old one");
    let files = authority.sign("carrier", "new.test");
    let key = std::fs::read(&files.key).expect("reads");
    std::fs::write(&files.key, "half").expect("writes");
    let wrong = certificates.renew().expect_err("there is no key").to_string();
    assert!(
        wrong.starts_with("[sip.tls] key: ") && wrong.contains("carrier.key holds no private key; name"),
        "{wrong}"
    );
    std::fs::write(&files.key, key).expect("writes");
    certificates.renew().expect("loads");
    assert_eq!(own.transports.send(message("").into(), &between(&own, &carrier), None), SendOutcome::Handed);
    carrier.next().await;
    own.stop().await;
    carrier.stop().await;
}

#[tokio::test]
async fn inbound_tls_connection_is_not_reused_for_requests_to_its_address() {
    let authority = TestCa::new();
    let mut own = edge("127.0.61.34:0", authority.certificates("own", "own.test"), "sip.carrier.test").await;
    let stream = TcpStream::connect(own.local(Transport::Tls)).await.expect("connects");
    let mut peer = authority.tls_1_2(stream, "own.test").await;
    peer.write_all(&message("")).await.expect("writes");
    let (_, came) = own.next().await;
    let to_address = Flow { connection: 0, ..came };
    own.transports.send(message("secret").into(), &to_address, Some(sender(3)));
    assert_eq!(timeout(TEST_TIMEOUT, own.unreachable.recv()).await.expect("in time"), Some(sender(3)));
    assert_eq!(own.transports.send(Bytes::from_static(b"answer"), &came, None), SendOutcome::Handed);
    let mut got = [0; 6];
    timeout(TEST_TIMEOUT, peer.read_exact(&mut got)).await.expect("in time").expect("reads");
    assert_eq!(&got, b"answer", "its own connection is its own");
    own.stop().await;
}

#[tokio::test]
async fn peers_get_a_name_only_if_the_certificate_has_it() {
    let authority = TestCa::new();
    let named = |name: &str| TlsFiles { name: Some(name.to_owned()), ..authority.sign("own", "*.own.test") };
    let wrong = Certificates::load(named("sip.other.test")).expect_err("it is another").to_string();
    assert!(wrong.contains("own.pem is for *.own.test, not for `sip.other.test`"), "{wrong}");
    let bench = edge("127.0.61.33:0", Certificates::load(named("sip.own.test")).expect("a wildcard"), "").await;
    let advertised = "203.0.113.1:5061".parse().expect("an address");
    let host = |transport| bench.transports.host(transport, advertised);
    assert_eq!([Transport::Tls, Transport::Wss].map(host), ["sip.own.test:5061"; 2]);
    assert_eq!([Transport::Udp, Transport::Tcp, Transport::Ws].map(host), ["203.0.113.1:5061"; 3]);
    bench.stop().await;
}

#[tokio::test]
async fn a_peer_of_tls_1_2_without_a_certificate_is_let_in_and_has_no_name() {
    let authority = TestCa::new();
    let mut carrier = edge("127.0.61.32:0", authority.certificates("carrier", "sip.carrier.test"), "").await;
    let stream = TcpStream::connect(carrier.local(Transport::Tls)).await.expect("connects");
    let mut peer = authority.tls_1_2(stream, "sip.carrier.test").await;
    peer.write_all(&message("")).await.expect("writes");
    let (_, flow) = carrier.next().await;
    assert_eq!(names(&carrier, &flow), "");
    carrier.stop().await;
}
