//! Fetches signers' certificates from their STIR/SHAKEN repositories, on blocking threads.
//!
//! Any caller chooses the URL, before anything about it is verified. So the node connects only to public addresses by
//! HTTPS, or to networks that the operator has listed, and limits the time, size and number of downloads.

use parking_lot::Mutex;
use schema::Cidr;
use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, LazyLock, OnceLock};
use std::time::Duration;
use tokio::sync::watch;
use ureq::config::Config;
use ureq::http::Uri;
use ureq::unversioned::resolver::{DefaultResolver, ResolvedSocketAddrs, Resolver};
use ureq::unversioned::transport::NextTimeout;

/// The time limit of a download. It is longer than a call waits, so that a slow repository serves the next call.
const STIR_CERT_DOWNLOAD_TIMEOUT: Duration = Duration::from_secs(5);
/// The largest certificate chain, in bytes.
const MAX_STIR_CERT_CHAIN_BYTES: u64 = 32_768;
/// The most concurrent downloads.
const MAX_CONCURRENT_STIR_DOWNLOADS: usize = 32;
/// The ports of public repositories.
const PUBLIC_STIR_REPOSITORY_PORTS: [u16; 2] = [443, 8443];

/// The STIR/SHAKEN settings of a node.
#[derive(Clone, Debug, Default)]
pub struct StirOptions {
    /// The keys, CAs and cached certificates.
    pub service: Arc<stir::SignerVerifier>,
    /// Networks from which certificates are fetched on any port, and also by plain HTTP.
    pub private_networks: Vec<Cidr>,
}

/// The node's client for certificate repositories.
pub(crate) struct StirRepositoryClient {
    pub(crate) service: Arc<stir::SignerVerifier>,
    private_networks: Arc<[Cidr]>,
    /// Built on first use, because it reads the system's CAs.
    agent: OnceLock<ureq::Agent>,
    /// The running downloads. A channel closes when its download is over.
    downloads: Mutex<HashMap<Arc<str>, watch::Receiver<()>>>,
}

impl StirRepositoryClient {
    pub(crate) fn new(StirOptions { service, private_networks }: StirOptions) -> Arc<Self> {
        let (agent, downloads) = Default::default();
        Arc::new(Self { service, private_networks: private_networks.into(), agent, downloads })
    }

    /// Fetches the URLs into the service's cache, and then calls `done`. Calls that need the same URL share a download.
    pub(crate) fn fetch_certificates(self: &Arc<Self>, urls: Vec<Arc<str>>, done: impl FnOnce() + Send + 'static) {
        let downloads: Vec<_> = urls.into_iter().filter_map(|url| self.join_or_start_download(url)).collect();
        supervise::spawn(async move {
            for mut download in downloads {
                let _closed = download.changed().await;
            }
            done();
        });
    }

    /// Joins or starts the download of a URL. `None` if too many are running.
    fn join_or_start_download(self: &Arc<Self>, url: Arc<str>) -> Option<watch::Receiver<()>> {
        let mut downloads = self.downloads.lock();
        downloads.retain(|_, download| download.has_changed().is_ok());
        if let Some(download) = downloads.get(&url) {
            return Some(download.clone());
        }
        if downloads.len() >= MAX_CONCURRENT_STIR_DOWNLOADS {
            count_download("too_many");
            return None;
        }
        let (running, download) = watch::channel(());
        downloads.insert(Arc::clone(&url), download.clone());
        let this = Arc::clone(self);
        tokio::task::spawn_blocking(move || {
            this.download_into_cache(&url);
            drop(running);
        });
        Some(download)
    }

    fn download_into_cache(&self, url: &Arc<str>) {
        let body = self.get(url);
        let stored = self.service.store(url, body.as_deref().ok(), supervise::now().wall);
        match (body, stored) {
            (Ok(_), Ok(())) => count_download("valid"),
            (Ok(_), Err(failure)) => {
                count_download("invalid");
                tracing::info!(%url, "stir: {failure}; calls signed with it fail verification");
            }
            (Err(error), _) => {
                count_download("failed");
                tracing::info!(%url, %error, "stir: failed to fetch a signer's certificate; retrying in a minute");
            }
        }
    }

    fn get(&self, url: &str) -> Result<Vec<u8>, ureq::Error> {
        let mut response =
            self.agent.get_or_init(|| build_http_agent(Arc::clone(&self.private_networks))).get(url).call()?;
        if !response.status().is_success() {
            return Err(ureq::Error::StatusCode(response.status().as_u16()));
        }
        response.body_mut().with_config().limit(MAX_STIR_CERT_CHAIN_BYTES).read_to_vec()
    }
}

fn count_download(result: &'static str) {
    metrics::counter!("tandem_stir_downloads_total", "result" => result).increment(1);
}

/// A client that follows no redirect and uses no proxy, because either would bypass the check of the address.
fn build_http_agent(private_networks: Arc<[Cidr]>) -> ureq::Agent {
    let config = net::http::config(STIR_CERT_DOWNLOAD_TIMEOUT).max_idle_connections(0);
    net::http::client_with_resolver(config, None, FilteringResolver { private_networks })
}

/// A resolver that returns only permitted addresses. The client connects to exactly these, so a name cannot change its
/// address between the check and the connection.
#[derive(Debug)]
struct FilteringResolver {
    private_networks: Arc<[Cidr]>,
}

impl FilteringResolver {
    fn permits_address(&self, address: SocketAddr, is_https: bool) -> bool {
        let ip = address.ip().to_canonical();
        self.private_networks.iter().any(|network| network.holds(ip))
            || is_https && PUBLIC_STIR_REPOSITORY_PORTS.contains(&address.port()) && is_public(ip)
    }
}

impl Resolver for FilteringResolver {
    fn resolve(&self, uri: &Uri, config: &Config, timeout: NextTimeout) -> Result<ResolvedSocketAddrs, ureq::Error> {
        let all = DefaultResolver::default().resolve(uri, config, timeout)?;
        let mut permitted = self.empty();
        let is_https = uri.scheme_str() == Some("https");
        all.iter()
            .filter(|address| self.permits_address(**address, is_https))
            .for_each(|address| permitted.push(*address));
        if permitted.is_empty() {
            let why = "not HTTPS on port 443 or 8443 of a public address, and not in [stir] private_networks";
            return Err(std::io::Error::other(why).into());
        }
        Ok(permitted)
    }
}

/// Whether an address is globally reachable unicast (RFC 6890), and no tunnel to an address that is not.
fn is_public(ip: IpAddr) -> bool {
    const SPECIAL_USE_CIDRS: &str = "0.0.0.0/8 10.0.0.0/8 100.64.0.0/10 127.0.0.0/8 169.254.0.0/16 172.16.0.0/12 192.0.0.0/24 \
        192.0.2.0/24 192.168.0.0/16 198.18.0.0/15 198.51.100.0/24 203.0.113.0/24 224.0.0.0/3 \
        ::/3 2001::/23 2001:db8::/32 2002::/16 4000::/2 8000::/1";
    static SPECIAL_USE_BLOCKS: LazyLock<Vec<Cidr>> =
        LazyLock::new(|| SPECIAL_USE_CIDRS.split(' ').map(|block| block.parse().expect("a valid block")).collect());
    !SPECIAL_USE_BLOCKS.iter().any(|block| block.holds(ip))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_public_https_and_listed_networks_are_permitted() {
        let rule = FilteringResolver { private_networks: ["10.1.0.0/16".parse().unwrap()].into() };
        let permits = |address: &str, is_https| rule.permits_address(address.parse().unwrap(), is_https);
        assert!(permits("11.0.0.1:443", true) && permits("[2600::1]:8443", true) && permits("10.1.2.3:80", false));
        assert!(!permits("11.0.0.1:443", false) && !permits("11.0.0.1:25", true));
        for host in ["10.2.0.1", "127.0.0.1", "169.254.0.1", "100.64.0.1", "0.0.0.0", "[::1]", "[::ffff:10.2.0.1]"] {
            assert!(!permits(&format!("{host}:443"), true), "{host}");
        }
        for host in ["[fd00::1]", "[fe80::1]", "[64:ff9b::a02:1]", "[2002:a02:1::]", "255.255.255.255"] {
            assert!(!permits(&format!("{host}:443"), true), "{host}");
        }
    }
}
