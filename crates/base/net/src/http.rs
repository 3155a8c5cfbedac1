//! Outgoing HTTP. Requests that come with every call use the asynchronous [`pool`]. The client in this module blocks,
//! and serves recordings, certificate downloads, sign-ins and the commands.

pub mod pool;
mod tls;

use crate::certificates::trust::CaCertificates;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use percent_encoding::percent_decode_str;
use std::sync::OnceLock;
use std::time::Duration;
use ureq::config::ConfigBuilder;
use ureq::typestate::AgentScope;
use ureq::unversioned::resolver::{DefaultResolver, Resolver};
use ureq::unversioned::transport::{Connector as _, TcpConnector};

const USER_AGENT: &str = concat!("Tandem/", env!("CARGO_PKG_VERSION"));

/// Configures a [`client`]. A request may take `timeout`, including its response's body.
///
/// The client follows no redirect and uses no proxy, because either would reach a server that the operator has not
/// approved. Every status is returned as a response.
pub fn config(timeout: Duration) -> ConfigBuilder<AgentScope> {
    ureq::Agent::config_builder()
        .http_status_as_error(false)
        .timeout_global(Some(timeout))
        .max_redirects(0)
        .proxy(None)
        .user_agent(USER_AGENT)
}

/// A client that trusts `ca`, or else the system's and the node's private CAs.
#[must_use]
pub fn client(config: ConfigBuilder<AgentScope>, ca: Option<&CaCertificates>) -> ureq::Agent {
    client_with_resolver(config, ca, DefaultResolver::default())
}

/// A [`client`] that connects only to the addresses that `resolver` returns.
pub fn client_with_resolver(
    config: ConfigBuilder<AgentScope>,
    ca: Option<&CaCertificates>,
    resolver: impl Resolver,
) -> ureq::Agent {
    let tls = tls::TlsConnector { ca: ca.cloned(), config: OnceLock::new() };
    ureq::Agent::with_parts(config.build(), ().chain(TcpConnector::default()).chain(tls), resolver)
}

/// The Authorization value for a URL with `user:password@` (RFC 7617). The HTTP client would send both still
/// percent-encoded.
#[must_use]
pub fn basic_credentials(url: &str) -> Option<String> {
    let url: ureq::http::Uri = url.parse().ok()?;
    let (userinfo, _) = url.authority()?.as_str().rsplit_once('@')?;
    let (user, password) = userinfo.split_once(':').unwrap_or((userinfo, ""));
    let unescape = |text| percent_decode_str(text).decode_utf8().ok();
    Some(format!("Basic {}", BASE64_STANDARD.encode(format!("{}:{}", unescape(user)?, unescape(password)?))))
}

#[cfg(test)]
mod tests {
    use super::*;
    use rustls::pki_types::PrivatePkcs8KeyDer;
    use std::io::{BufRead as _, BufReader, Write as _};
    use std::sync::Arc;

    #[test]
    fn private_ca_is_trusted_unless_a_client_has_its_own() {
        let [own, other] = [(); 2].map(|()| rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap());
        let key = PrivatePkcs8KeyDer::from(own.signing_key.serialize_der());
        let server = rustls::ServerConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()));
        let server = server.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
        let server = Arc::new(server.with_single_cert(vec![own.cert.der().clone()], key.into()).unwrap());
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("https://{}/", listener.local_addr().unwrap());
        std::thread::spawn(move || {
            for socket in listener.incoming().flatten() {
                let mut tls = rustls::StreamOwned::new(rustls::ServerConnection::new(server.clone()).unwrap(), socket);
                if BufReader::new(&mut tls).lines().map_while(Result::ok).any(|line| line.is_empty()) {
                    tls.write_all(b"HTTP/1.1 302 Found\r\nLocation: /next\r\nContent-Length: 0\r\n\r\n").unwrap();
                }
            }
        });
        let status = |pem: Option<String>| {
            let ca = pem.map(|pem| CaCertificates::from_pem(pem.as_bytes()).unwrap());
            let agent = client(config(Duration::from_secs(30)), ca.as_ref());
            let blocking = agent.get(&url).call().ok().map(|response| response.status().as_u16());
            let pool = pool::HttpPool::new(Duration::from_secs(30), ca);
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
            let pooled = runtime.block_on(pool.send(pool::HttpRequest::get(&url))).ok();
            assert_eq!(pooled.map(|response| response.status), blocking);
            blocking
        };
        assert_eq!((status(None), status(Some(own.cert.pem()))), (None, Some(302)));
        crate::certificates::trust::add_private(vec![own.cert.der().clone()]);
        assert_eq!((status(None), status(Some(other.cert.pem()))), (Some(302), None));
    }
}
