//! Mutual TLS: loads the node's certificate and verifies the peer's identity.
//!
//! A certificate names its node as the DNS name `NAME.tandem`. Its other hosts and addresses are not checked, because a
//! node may move.

use crate::Error;
use crate::certs::dns_name;
use arc_swap::ArcSwap;
use net::certificates::{ConfiguredFile, pair};
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::sign::SingleCertAndKey;
use rustls::{CertificateError, ClientConfig, DigitallySignedStruct, ServerConfig, SignatureScheme, version};
use std::path::PathBuf;
use std::sync::Arc;
use tokio_rustls::{TlsAcceptor, TlsConnector};

/// The paths of the PEM files in `[cluster.tls]` of node.toml.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TlsFiles {
    /// The cluster's CA.
    pub ca: PathBuf,
    /// The node's certificate.
    pub cert: PathBuf,
    /// The node's private key.
    pub key: PathBuf,
}

/// The reloadable certificates of a running node. Clones share them.
#[derive(Clone)]
pub struct Certificates {
    files: TlsFiles,
    name: Arc<str>,
    now: Arc<ArcSwap<TlsConfigs>>,
}

impl Certificates {
    /// Loads the files for the node with this name.
    ///
    /// # Errors
    /// Returns [`Error::Tls`] or [`Error::NotInDate`], naming the file and its problem.
    pub fn load(files: TlsFiles, name: &str) -> Result<Self, Error> {
        let now = Arc::new(ArcSwap::from_pointee(TlsConfigs::load(&files, name)?));
        Ok(Self { files, name: name.into(), now })
    }

    /// Reloads the files for all later handshakes. Open connections are unaffected, so no node is disconnected.
    ///
    /// # Errors
    /// As [`Certificates::load`]. The previous certificates then remain in use.
    pub fn renew(&self) -> Result<(), Error> {
        self.now.store(Arc::new(TlsConfigs::load(&self.files, &self.name)?));
        Ok(())
    }

    pub(crate) fn now(&self) -> Arc<TlsConfigs> {
        self.now.load_full()
    }
}

impl std::fmt::Debug for Certificates {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.files.fmt(f)
    }
}

/// The server and client TLS configurations.
#[derive(Clone)]
pub(crate) struct TlsConfigs {
    pub(crate) acceptor: TlsAcceptor,
    pub(crate) connector: TlsConnector,
}

/// The placeholder server name that accepts any node of this cluster.
const ANY_NODE_TLS_NAME: &str = "anybody.invalid";

impl TlsConfigs {
    /// Loads the files and checks that the certificate is for this node, currently valid and signed by the CA.
    pub(crate) fn load(files: &TlsFiles, name: &str) -> Result<Self, Error> {
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let [ca, cert, key] = [("ca", &files.ca), ("cert", &files.cert), ("key", &files.key)]
            .map(|(key, path)| ConfiguredFile { section: "cluster.tls", key, path });
        let roots = Arc::new(ca.authorities()?);
        let own = pair(cert, key)?;
        let no_authority = || ca.unfit("holds no usable CA certificate; name the cluster's ca.pem");
        let verifier = WebPkiServerVerifier::builder_with_provider(Arc::clone(&roots), Arc::clone(&provider))
            .build()
            .map_err(|_| no_authority())?;
        check_own(&verifier, cert, &own.cert, name)?;
        let clients = WebPkiClientVerifier::builder_with_provider(roots, Arc::clone(&provider))
            .build()
            .map_err(|_| no_authority())?;
        let mut server = ServerConfig::builder_with_provider(Arc::clone(&provider))
            .with_protocol_versions(&[&version::TLS13])
            .expect("the provider has TLS 1.3")
            .with_client_cert_verifier(clients)
            .with_cert_resolver(Arc::new(SingleCertAndKey::from(Arc::clone(&own))));
        let mut client = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&version::TLS13])
            .expect("the provider has TLS 1.3")
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(NodeCertVerifier(verifier)))
            .with_client_cert_resolver(Arc::new(SingleCertAndKey::from(own)));
        server.alpn_protocols = vec![b"h2".to_vec()];
        client.alpn_protocols = vec![b"h2".to_vec()];
        Ok(Self { acceptor: Arc::new(server).into(), connector: Arc::new(client).into() })
    }
}

/// The TLS server name to expect: that of the given node, or the placeholder for any node.
pub(crate) fn server_name(node: Option<&str>) -> Option<ServerName<'static>> {
    ServerName::try_from(node.map_or_else(|| ANY_NODE_TLS_NAME.to_owned(), dns_name)).ok()
}

/// The name of the node that a certificate is for, if it is for exactly one.
pub(crate) fn node_of(certificates: Option<&[CertificateDer<'_>]>) -> Option<String> {
    let certificate = webpki::EndEntityCert::try_from(certificates?.first()?).ok()?;
    let mut names = certificate.valid_dns_names().filter_map(|name| name.strip_suffix(".tandem"));
    names.next().filter(|_| names.next().is_none()).map(str::to_owned)
}

/// Describes a failed handshake for the operator; `None` if the failure was not about certificates.
pub(crate) fn explain(error: &rustls::Error) -> Option<String> {
    use rustls::AlertDescription as Alert;
    #[allow(clippy::wildcard_enum_match_arm, reason = "both enums of rustls are open")]
    Some(match error {
        rustls::Error::InvalidCertificate(why) => format!("the certificate of the other node {}", reason(why)),
        rustls::Error::NoCertificatesPresented => "the other node has no certificate".to_owned(),
        rustls::Error::AlertReceived(alert) => match alert {
            Alert::UnknownCA | Alert::DecryptError => {
                "the other node refuses our certificate: it is from a different CA".to_owned()
            }
            Alert::CertificateExpired => "the other node refuses our certificate: it is out of date".to_owned(),
            Alert::BadCertificate | Alert::CertificateUnknown | Alert::AccessDenied | Alert::CertificateRequired => {
                "the other node refuses our certificate; its log says why".to_owned()
            }
            _ => return None,
        },
        _ => return None,
    })
}

fn reason(why: &CertificateError) -> String {
    #[allow(clippy::wildcard_enum_match_arm, reason = "the enum of rustls is open")]
    match why {
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => "is out of date".to_owned(),
        CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
            "is not valid yet; are the clocks right?".to_owned()
        }
        CertificateError::UnknownIssuer | CertificateError::BadSignature => "is from a different CA".to_owned(),
        CertificateError::NotValidForName => "is not for a Tandem node".to_owned(),
        CertificateError::NotValidForNameContext { expected, presented } => {
            // Each is written as `DnsName("fra-1.tandem")`.
            let names: Vec<&str> = presented.iter().map(|name| name.split('"').nth(1).unwrap_or(name)).collect();
            format!("is for {}, not for {}", names.join(", "), expected.to_str())
        }
        _ => "is damaged, or was not made for nodes".to_owned(),
    }
}

/// Checks that other nodes will accept this node's certificate.
fn check_own(
    verifier: &WebPkiServerVerifier,
    cert: ConfiguredFile<'_>,
    chain: &[CertificateDer<'_>],
    name: &str,
) -> Result<(), Error> {
    let reissue = format!("make one for this node: tandem cluster certs {name}");
    let wanted = server_name(Some(name)).ok_or_else(|| {
        cert.unfit(format!("cannot be for {name}, which is not valid in a certificate; rename the node"))
    })?;
    let (own, between) = chain.split_first().ok_or_else(|| cert.unfit(format!("holds no certificate; {reissue}")))?;
    let Err(error) = verifier.verify_server_cert(own, between, &wanted, &[], UnixTime::now()) else { return Ok(()) };
    let rustls::Error::InvalidCertificate(why) = error else {
        return Err(cert.unfit(format!("cannot be checked; {reissue}")).into());
    };
    let message = reason(&why);
    #[allow(clippy::wildcard_enum_match_arm, reason = "the enum of rustls is open")]
    Err(match why {
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
            Error::NotInDate(cert.unfit(format!("{message}; {reissue}")))
        }
        CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
            Error::NotInDate(cert.unfit("is not valid yet; set the clock of this machine, or wait until it is"))
        }
        CertificateError::UnknownIssuer | CertificateError::BadSignature => {
            cert.unfit(format!("{message} than that of `ca`; name the files that were made together")).into()
        }
        _ => cert.unfit(format!("{message}; {reissue}")).into(),
    })
}

/// Verifies another node's certificate chain like any TLS server's. If no particular node is expected, verifies it
/// against the certificate's own name.
#[derive(Debug)]
struct NodeCertVerifier(Arc<WebPkiServerVerifier>);

impl ServerCertVerifier for NodeCertVerifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        wanted: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        if wanted.to_str() != ANY_NODE_TLS_NAME {
            return self.0.verify_server_cert(certificate, intermediates, wanted, ocsp, now);
        }
        // The chain is checked first, so a certificate from another CA is reported as such whatever its name.
        let found = node_of(Some(std::slice::from_ref(certificate)));
        let wanted = server_name(found.as_deref()).ok_or(CertificateError::NotValidForName)?;
        self.0.verify_server_cert(certificate, intermediates, &wanted, ocsp, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.0.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.0.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_verify_schemes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::certs::{make, tests::make_expired, tests::subject};
    use std::path::Path;

    fn files(dir: &Path, name: &str) -> TlsFiles {
        TlsFiles { ca: dir.join("ca.pem"), cert: dir.join(format!("{name}.pem")), key: dir.join(format!("{name}.key")) }
    }

    fn refused(files: &TlsFiles, name: &str) -> String {
        TlsConfigs::load(files, name).err().expect("refused").to_string()
    }

    #[test]
    fn generated_certificates_load() {
        let dir = tempfile::tempdir().expect("a folder");
        make(dir.path(), &[subject("fra-1")]).expect("makes");
        TlsConfigs::load(&files(dir.path(), "fra-1"), "fra-1").expect("loads");
    }

    #[test]
    fn invalid_tls_files_are_rejected_at_startup_with_the_reason() {
        let (dir, other) = (tempfile::tempdir().expect("a folder"), tempfile::tempdir().expect("a folder"));
        make(dir.path(), &[subject("fra-1"), subject("lon-1")]).expect("makes");
        make(other.path(), &[subject("fra-1")]).expect("makes");
        make_expired(dir.path(), "old-1");
        let wrong = refused(&files(dir.path(), "lon-1"), "fra-1");
        let message =
            "lon-1.pem is for lon-1.tandem, not for fra-1.tandem; make one for this node: tandem cluster certs fra-1";
        assert!(wrong.ends_with(message), "{wrong}");
        assert!(refused(&files(dir.path(), "old-1"), "old-1").contains("is out of date"));
        let foreign = TlsFiles { ca: other.path().join("ca.pem"), ..files(dir.path(), "fra-1") };
        assert!(refused(&foreign, "fra-1").contains("is from a different CA"));
        let mixed = TlsFiles { key: dir.path().join("lon-1.key"), ..files(dir.path(), "fra-1") };
        assert!(refused(&mixed, "fra-1").contains("lon-1.key is the key of another certificate"));
        let missing = refused(&files(dir.path(), "nobody"), "nobody");
        assert!(missing.starts_with("[cluster.tls] cert: ") && missing.contains("does not exist"), "{missing}");
    }

    /// Connects two nodes, and returns the certificates that the server and the client presented.
    async fn meet(listens: &Certificates, dials: &Certificates) -> std::io::Result<[Vec<u8>; 2]> {
        let (one, other) = tokio::io::duplex(64 << 10);
        let accepting = listens.now().acceptor.accept(one);
        let dialling = dials.now().connector.connect(server_name(None).expect("a name"), other);
        let (accepted, dialled) = tokio::try_join!(accepting, dialling)?;
        let shown = |certificates: Option<&[CertificateDer<'_>]>| certificates.expect("mutual")[0].to_vec();
        Ok([shown(dialled.get_ref().1.peer_certificates()), shown(accepted.get_ref().1.peer_certificates())])
    }

    #[tokio::test]
    async fn rolling_certificate_renewal_refuses_no_node() {
        let dir = tempfile::tempdir().expect("a folder");
        make(dir.path(), &[subject("fra-1"), subject("lon-1")]).expect("makes");
        let nodes = ["fra-1", "lon-1"].map(|name| Certificates::load(files(dir.path(), name), name).expect("loads"));
        let [fra, lon] = &nodes;
        let before = meet(fra, lon).await.expect("they meet");
        for (name, node) in ["fra-1", "lon-1"].into_iter().zip(&nodes) {
            let TlsFiles { cert, key, .. } = files(dir.path(), name);
            std::fs::remove_file(&cert).expect("removes");
            // A partial update: the new certificate is written, but its key is not.
            let old = std::fs::read(&key).expect("reads");
            std::fs::remove_file(&key).expect("removes");
            make(dir.path(), &[subject(name)]).expect("makes");
            let new = std::fs::read(&key).expect("reads");
            std::fs::write(&key, old).expect("writes");
            node.renew().expect_err("they do not belong together");
            assert!(meet(fra, lon).await.is_ok() && meet(lon, fra).await.is_ok());
            std::fs::write(&key, new).expect("writes");
            node.renew().expect("they do now");
            assert!(meet(fra, lon).await.is_ok() && meet(lon, fra).await.is_ok());
        }
        let after = meet(fra, lon).await.expect("they meet");
        assert!(before[0] != after[0] && before[1] != after[1], "both show the new ones");
    }

    #[tokio::test]
    async fn ca_rotation_keeps_all_nodes_trusted() {
        let (old, new) = (tempfile::tempdir().expect("a folder"), tempfile::tempdir().expect("a folder"));
        let (names, live) = (["fra-1", "lon-1"], tempfile::tempdir().expect("a folder"));
        for dir in [&old, &new] {
            make(dir.path(), &names.map(subject)).expect("makes");
        }
        let authority = |dir: &tempfile::TempDir| std::fs::read_to_string(dir.path().join("ca.pem")).expect("reads");
        // Each node has its own CA file.
        let of = |name: &str| TlsFiles { ca: live.path().join(format!("{name}.ca")), ..files(live.path(), name) };
        let put = |name: &str, from: &tempfile::TempDir| {
            let (to, from) = (of(name), files(from.path(), name));
            std::fs::copy(from.cert, to.cert).and_then(|_| std::fs::copy(from.key, to.key)).expect("copies");
        };
        let nodes = names.map(|name| {
            put(name, &old);
            std::fs::write(of(name).ca, authority(&old)).expect("writes");
            Certificates::load(of(name), name).expect("loads")
        });
        for step in 0..3 {
            for (name, node) in names.into_iter().zip(&nodes) {
                match step {
                    0 => std::fs::write(of(name).ca, authority(&old) + &authority(&new)).expect("writes"),
                    1 => put(name, &new),
                    _ => std::fs::write(of(name).ca, authority(&new)).expect("writes"),
                }
                node.renew().expect("loads");
                let met = (meet(&nodes[0], &nodes[1]).await, meet(&nodes[1], &nodes[0]).await);
                assert!(met.0.is_ok() && met.1.is_ok(), "step {step}, {name}: {met:?}");
            }
        }
    }

    #[tokio::test]
    async fn node_with_an_expired_certificate_is_accepted_after_renewal() {
        let dir = tempfile::tempdir().expect("a folder");
        make(dir.path(), &[subject("fra-1"), subject("lon-1")]).expect("makes");
        make_expired(dir.path(), "old-1");
        let ended = Certificates::load(files(dir.path(), "old-1"), "old-1").err();
        assert!(matches!(ended, Some(Error::NotInDate { .. })), "whoever starts it again has a chance: {ended:?}");
        let [fra, lon] =
            ["fra-1", "lon-1"].map(|name| Certificates::load(files(dir.path(), name), name).expect("loads"));
        // The certificate was valid when it was loaded.
        let TlsFiles { cert, key, .. } = files(dir.path(), "old-1");
        let expired = expired(&fra, &cert, &key);
        let refused = meet(&lon, &expired).await.expect_err("refused").to_string();
        assert!(refused.contains("xpired"), "{refused}");
        expired.renew().expect("a new one is there");
        meet(&lon, &expired).await.expect("it is let in");
    }

    /// The certificates of a node whose certificate has expired since it was loaded.
    fn expired(node: &Certificates, cert: &Path, key: &Path) -> Certificates {
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let named = |key, path| ConfiguredFile { section: "cluster.tls", key, path };
        let own = pair(named("cert", cert), named("key", key)).expect("they belong together");
        let roots = named("ca", &node.files.ca).authorities().expect("reads");
        let client = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&version::TLS13])
            .expect("TLS 1.3")
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(NodeCertVerifier(
                WebPkiServerVerifier::builder_with_provider(
                    Arc::new(roots),
                    Arc::new(rustls::crypto::ring::default_provider()),
                )
                .build()
                .expect("a verifier"),
            )))
            .with_client_cert_resolver(Arc::new(SingleCertAndKey::from(own)));
        let now = TlsConfigs { connector: Arc::new(client).into(), ..TlsConfigs::clone(&node.now()) };
        Certificates { now: Arc::new(ArcSwap::from_pointee(now)), ..node.clone() }
    }
}
