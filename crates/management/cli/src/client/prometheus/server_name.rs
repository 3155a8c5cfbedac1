//! Finds the name under which Prometheus can verify a node's certificate. One from a public CA has no IP address.

use crate::client::Client;
use net::certificates::trust::{CaCertificates, rustls_config};
use rustls::pki_types::ServerName;
use rustls::{CertificateError, ClientConfig, ClientConnection};
use std::io;
use std::net::{TcpStream, ToSocketAddrs as _};
use std::sync::Arc;
use std::time::Duration;

const NODE_PROBE_TIMEOUT: Duration = Duration::from_secs(3);

/// `None` if the node at `address` has no certificate, or one for that address.
///
/// # Errors
/// The node cannot be reached, or this client does not trust its certificate.
pub(super) fn find_server_name(client: &Client, has_tls: bool, address: &str) -> anyhow::Result<Option<String>> {
    if !has_tls {
        connect(address)?;
        return Ok(None);
    }
    let authorities = client.ca_pem.as_deref().map(|pem| CaCertificates::from_pem(pem.as_bytes()));
    let config = Arc::new(rustls_config(authorities.transpose().map_err(anyhow::Error::msg)?.as_ref()));
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
    let Err(error) = shake_hands(&config, address, host) else { return Ok(None) };
    let client_host = client.base.parse::<ureq::http::Uri>().ok().and_then(|url| Some(url.host()?.to_owned()));
    let mut candidates = client_host.into_iter().chain(presented_names(&error));
    let name = candidates.find(|name| shake_hands(&config, address, name).is_ok());
    name.map(Some).ok_or_else(|| error.into())
}

fn connect(address: &str) -> io::Result<TcpStream> {
    let mut socket = Err(io::Error::other("the name has no address"));
    for resolved in address.to_socket_addrs()? {
        socket = socket.or_else(|_| TcpStream::connect_timeout(&resolved, NODE_PROBE_TIMEOUT));
    }
    socket
}

fn shake_hands(config: &Arc<ClientConfig>, address: &str, name: &str) -> io::Result<()> {
    let mut socket = connect(address)?;
    socket.set_read_timeout(Some(NODE_PROBE_TIMEOUT))?;
    let name = ServerName::try_from(name.to_owned()).map_err(io::Error::other)?;
    let mut connection = ClientConnection::new(Arc::clone(config), name).map_err(io::Error::other)?;
    while connection.is_handshaking() {
        connection.complete_io(&mut socket)?;
    }
    Ok(())
}

/// The DNS names of a certificate that was refused for its name. rustls writes them as `DnsName("example.net")`.
fn presented_names(error: &io::Error) -> Vec<String> {
    let cause = error.get_ref().and_then(|cause| cause.downcast_ref::<rustls::Error>());
    let Some(rustls::Error::InvalidCertificate(CertificateError::NotValidForNameContext { presented, .. })) = cause
    else {
        return Vec::new();
    };
    let names = presented.iter().filter_map(|name| name.strip_prefix("DnsName(\"")?.strip_suffix("\")"));
    names.map(|name| name.replace('*', "tandem")).collect()
}
