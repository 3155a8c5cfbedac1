//! Resolves host names to SIP targets (RFC 3263). The only user of DNS.
//!
//! [`sip::locate`] decides which names to query and the order of targets. This module queries ([`dns`]) with timeouts
//! and caches the answers ([`cache`]). A literal address needs no query.

mod cache;
mod dns;
mod servers;
#[cfg(test)]
mod tests;

use dns::{AddressFamilies, CachingDnsClient};
use sip::Transport;
use sip::locate::{DnsAnswer, DnsQuery, DnsServerLocator, ResolvedTarget};
use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Maximum targets that a call tries per name.
const MAX_RESOLVED_TARGETS: usize = 8;
/// Timeout for resolving one name. After it, the results so far and cached records are used.
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(3);

/// A caching RFC 3263 resolver.
#[derive(Clone)]
pub struct Resolver {
    dns: CachingDnsClient,
    /// The transports and IP address families of this node's listeners. Only matching targets are reachable.
    reachable: Arc<[TransportAndIpFamily]>,
}

/// A transport and an address family (`true` for IPv4).
type TransportAndIpFamily = (Transport, bool);

/// Why a name did not resolve to a usable target.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ResolveError {
    /// There is no such name, or it has no address.
    Nowhere,
    /// No name server gave an answer.
    Unanswered,
    /// The name has addresses, but this node has no listener for their transports and families.
    Foreign,
}

impl fmt::Display for ResolveError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Nowhere => "name does not resolve",
            Self::Unanswered => "no name server answers",
            Self::Foreign => "this node has no listener for its transport or address family",
        })
    }
}

impl Resolver {
    /// Creates a resolver that uses `name_servers`, or the system's if empty. Targets are limited to the transports and
    /// address families of `listeners`.
    #[must_use]
    pub fn new(name_servers: &[SocketAddr], listeners: impl IntoIterator<Item = (Transport, SocketAddr)>) -> Self {
        // WebSocket peers are never dialled; they connect to this node.
        let ours = listeners.into_iter().filter(|(transport, _)| !matches!(transport, Transport::Ws | Transport::Wss));
        let reachable: Arc<[TransportAndIpFamily]> = ours.map(|(transport, at)| (transport, at.is_ipv4())).collect();
        let speaks = |v4| reachable.iter().any(|(_, is_v4)| *is_v4 == v4);
        let families = AddressFamilies { v4: speaks(true), v6: speaks(false) };
        Self { dns: CachingDnsClient::new(name_servers, families), reachable }
    }

    /// Resolves `host` (IPv6 without brackets) to targets, best first. Without `transport`, NAPTR and SRV choose among
    /// this node's transports; without `port`, SRV supplies it. Recently deleted records are used only if the current
    /// ones give no target (RFC 8767 §4).
    ///
    /// # Errors
    /// Fails if there is no target that this node can send to.
    pub async fn targets(
        &self,
        host: &str,
        port: Option<u16>,
        transport: Option<Transport>,
        seed: u64,
    ) -> Result<Vec<ResolvedTarget>, ResolveError> {
        let locate = DnsServerLocator::host(host, port, transport, &self.transports(), seed);
        let until = Instant::now() + RESOLVE_TIMEOUT;
        let mut result = self.run_locator(&self.dns, locate.clone(), until).await;
        if result.is_err() {
            result = self.run_locator(&self.dns.with_withdrawn_records(), locate, until).await;
        }
        if Instant::now() >= until {
            metrics::counter!("tandem_dns_timeouts_total").increment(1);
        }
        result
    }

    async fn run_locator(
        &self,
        dns: &CachingDnsClient,
        mut locate: DnsServerLocator,
        until: Instant,
    ) -> Result<Vec<ResolvedTarget>, ResolveError> {
        let (mut asked, mut unanswered) = (false, false);
        while let Some(query) = locate.next_query() {
            let answer = dns.ask(&query, until).await;
            asked = true;
            // An unanswered NAPTR query is treated as having no records.
            unanswered |= answer == DnsAnswer::Unknown && !matches!(query, DnsQuery::Naptr(_));
            locate.answer(answer);
            if matches!(query, DnsQuery::Srv(_)) {
                // Query all hosts in parallel, so that one unresponsive zone does not use up the timeout.
                locate.hosts().take(MAX_RESOLVED_TARGETS).for_each(|host| dns.prepare(host));
            }
        }
        let reachable =
            |target: &&ResolvedTarget| self.reachable.contains(&(target.transport, target.address.is_ipv4()));
        let targets: Vec<ResolvedTarget> =
            locate.targets().iter().filter(reachable).take(MAX_RESOLVED_TARGETS).copied().collect();
        match () {
            () if !targets.is_empty() => Ok(targets),
            // No query is made if this node lacks the configured transport.
            () if !asked || !locate.targets().is_empty() => Err(ResolveError::Foreign),
            () if unanswered => Err(ResolveError::Unanswered),
            () => Err(ResolveError::Nowhere),
        }
    }

    /// Queries the NAPTR records of an ENUM domain (RFC 6116); `None` if no name server gives an answer. They are not
    /// cached, because phone numbers would displace the records of gateways.
    pub async fn enum_records(&self, domain: &str) -> Option<Vec<sip::locate::Naptr>> {
        self.dns.uncached_naptr(domain).await
    }

    /// Our transports in the order of preference, each once.
    fn transports(&self) -> Vec<Transport> {
        let mut transports: Vec<Transport> = Vec::new();
        for (transport, _) in self.reachable.iter() {
            if !transports.contains(transport) {
                transports.push(*transport);
            }
        }
        transports
    }
}
