//! Resolves host names to SIP targets (RFC 3263). The only user of DNS.
//!
//! [`sip::locate`] decides which names to query and the order of targets. This module queries ([`dns`]) with timeouts
//! and caches the answers ([`memory`]). A literal address needs no query.

mod dns;
mod memory;
mod servers;
#[cfg(test)]
mod tests;

use dns::{Dns, Families};
use sip::Transport;
use sip::locate::{Answer, Locate, Query, Target};
use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Targets of one name that a call tries at the most.
const TARGETS: usize = 8;
/// How long the search for the targets of one name may take. What was found until then is used, and what is known from
/// before.
const PATIENCE: Duration = Duration::from_secs(3);

/// A caching RFC 3263 resolver.
#[derive(Clone)]
pub struct Resolver {
    dns: Dns,
    /// What we listen on: only such targets can be reached.
    reachable: Arc<[Reach]>,
}

/// A transport, and the address family (true for IPv4) on which we speak it.
type Reach = (Transport, bool);

/// Why a name leads nowhere.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Unresolved {
    /// There is no such name, or it has no address.
    Nowhere,
    /// No name server could say.
    Unanswered,
    /// It has addresses, and this node listens on none of their transports and families.
    Foreign,
}

impl fmt::Display for Unresolved {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Nowhere => "name does not resolve",
            Self::Unanswered => "no name server answers",
            Self::Foreign => "this node has no listener for its transport or address family",
        })
    }
}

impl Resolver {
    /// With these name servers, or the system's if there are none. Targets are of the transports and address families
    /// on which this node listens.
    #[must_use]
    pub fn new(name_servers: &[SocketAddr], listeners: impl IntoIterator<Item = (Transport, SocketAddr)>) -> Self {
        // Who is reached by WebSocket has connected to us.
        let ours = listeners.into_iter().filter(|(transport, _)| !matches!(transport, Transport::Ws | Transport::Wss));
        let reachable: Arc<[Reach]> = ours.map(|(transport, at)| (transport, at.is_ipv4())).collect();
        let speaks = |v4| reachable.iter().any(|(_, is_v4)| *is_v4 == v4);
        let families = Families { v4: speaks(true), v6: speaks(false) };
        Self { dns: Dns::new(name_servers, families), reachable }
    }

    /// The targets of `host` (IPv6 without its brackets), best first. Without `transport`, NAPTR and SRV choose among
    /// those that we speak; without `port`, SRV names it.
    ///
    /// # Errors
    /// There is none that we can send to.
    pub async fn targets(
        &self,
        host: &str,
        port: Option<u16>,
        transport: Option<Transport>,
        seed: u64,
    ) -> Result<Vec<Target>, Unresolved> {
        let mut locate = Locate::host(host, port, transport, &self.transports(), seed);
        let until = Instant::now() + PATIENCE;
        let (mut asked, mut unanswered) = (false, false);
        while let Some(query) = locate.next_query() {
            let answer = self.dns.ask(&query, until).await;
            asked = true;
            // Without NAPTR records the search goes on as if there were none.
            unanswered |= answer == Answer::Unknown && !matches!(query, Query::Naptr(_));
            locate.answer(answer);
            if matches!(query, Query::Srv(_)) {
                // All at the same time, so that a host whose zone is silent leaves the others their time.
                locate.hosts().take(TARGETS).for_each(|host| self.dns.prepare(host));
            }
        }
        if Instant::now() >= until {
            metrics::counter!("tandem_dns_timeouts_total").increment(1);
        }
        let reachable = |target: &&Target| self.reachable.contains(&(target.transport, target.address.is_ipv4()));
        let targets: Vec<Target> = locate.targets().iter().filter(reachable).take(TARGETS).copied().collect();
        match () {
            () if !targets.is_empty() => Ok(targets),
            // Nothing is asked where we do not speak the transport of the row.
            () if !asked || !locate.targets().is_empty() => Err(Unresolved::Foreign),
            () if unanswered => Err(Unresolved::Unanswered),
            () => Err(Unresolved::Nowhere),
        }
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
