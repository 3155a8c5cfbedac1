//! HTTPS: who asks in the clear, and a certificate that is renewed.

use crate::server::{TestServer, problem};
use http_server::{TlsOptions, Token};
use std::path::Path;
use std::sync::Arc;
use ureq::tls::{Certificate, RootCerts, TlsConfig};

/// Writes a certificate that stands for itself; answers it.
fn certificate(files: &TlsOptions) -> Certificate<'static> {
    let rcgen::CertifiedKey { cert, signing_key } =
        rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    std::fs::write(&files.cert, cert.pem()).unwrap();
    std::fs::write(&files.key, signing_key.serialize_pem()).unwrap();
    Certificate::from_der(cert.der()).to_owned()
}

fn files(folder: &Path) -> TlsOptions {
    TlsOptions { cert: folder.join("http.pem"), key: folder.join("http.key"), cluster: None }
}

/// The status, for somebody who trusts this certificate; nothing if the other side does not show it.
fn ask(server: &TestServer, path: &str, trusted: &Certificate<'static>, token: &str) -> Option<u16> {
    let tls = TlsConfig::builder()
        .root_certs(RootCerts::new_with_certs(std::slice::from_ref(trusted)))
        .unversioned_rustls_crypto_provider(Arc::new(rustls::crypto::ring::default_provider()))
        .build();
    let agent: ureq::Agent = ureq::Agent::config_builder().http_status_as_error(false).tls_config(tls).build().into();
    let asked =
        agent.get(format!("https://{}{path}", server.address)).header("authorization", format!("Bearer {token}"));
    asked.call().ok().map(|answer| answer.status().as_u16())
}

const OLD_TOKEN: &str = "0123456789abcdef";
const NEW_TOKEN: &str = "fedcba9876543210";

fn token(text: &str) -> Token {
    Token { name: None, token: text.to_owned(), scopes: vec![api::Scope::Read.as_str().to_owned()] }
}

#[test]
fn certificate_and_tokens_are_reloaded_while_serving() {
    let folder = tempfile::tempdir().unwrap();
    let files = files(folder.path());
    let first = certificate(&files);
    let server = TestServer::serving(vec![token(OLD_TOKEN)], Some(files.clone()));
    assert_eq!(ask(&server, "/api/v1/nodes", &first, OLD_TOKEN), Some(200));
    // A file that somebody is just writing changes nothing.
    let whole = std::fs::read(&files.cert).unwrap();
    std::fs::write(&files.cert, &whole[..whole.len() / 2]).unwrap();
    let error = server.access.renew_certificate().unwrap_err().to_string();
    assert!(error.contains("http.pem"), "{error}");
    assert_eq!(ask(&server, "/healthz", &first, ""), Some(200));
    let second = certificate(&files);
    server.access.renew_certificate().unwrap();
    assert_eq!((ask(&server, "/healthz", &first, ""), ask(&server, "/healthz", &second, "")), (None, Some(200)));
    server.access.renew_tokens(&[token(OLD_TOKEN), token(NEW_TOKEN)]).unwrap();
    assert_eq!([OLD_TOKEN, NEW_TOKEN].map(|token| ask(&server, "/api/v1/nodes", &second, token)), [Some(200); 2]);
    server.access.renew_tokens(&[token(NEW_TOKEN)]).unwrap();
    assert_eq!(
        [OLD_TOKEN, NEW_TOKEN].map(|token| ask(&server, "/api/v1/nodes", &second, token)),
        [Some(401), Some(200)]
    );
}

#[test]
fn plain_http_gets_an_https_hint_and_still_serves_liveness() {
    let folder = tempfile::tempdir().unwrap();
    let files = files(folder.path());
    certificate(&files);
    let server = TestServer::serving(vec![token(OLD_TOKEN)], Some(files));
    assert_eq!(server.get("/healthz"), (200, "alive\n".to_owned()));
    let (status, text) = server.get("/api/v1/nodes");
    assert_eq!((status, problem(&text).hint.is_some_and(|hint| hint.contains("https://"))), (400, true), "{text}");
    let browser: ureq::Agent = ureq::Agent::config_builder().max_redirects(0).proxy(None).build().into();
    let page = browser.get(format!("http://{}/", server.address)).header("accept", "text/html").call().unwrap();
    assert_eq!(page.headers()["location"], format!("https://{}/", server.address));
}
