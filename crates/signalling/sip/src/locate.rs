//! SIP server location (RFC 3263 §4): which DNS names to look up for a URI, and the order in which to try the results.
//!
//! [`DnsServerLocator`] is pure: the I/O layer takes [`DnsServerLocator::next_query`], queries a resolver, passes the
//! result to [`DnsServerLocator::answer`], and reads [`DnsServerLocator::targets`] when no queries remain. A
//! nonexistent name is an answer without records; a failed lookup is [`DnsAnswer::Unknown`].

mod order;

use crate::flow::Transport;
use crate::uri::{Scheme, Uri, host_ip};
use order::{SrvShuffleRng, by_priority};
use std::collections::VecDeque;
use std::net::{IpAddr, SocketAddr};

/// Maximum DNS queries per URI; the search then ends with the targets found so far.
pub const MAX_DNS_QUERIES_PER_URI: usize = 24;
/// Maximum number of targets.
pub const MAX_RESOLVED_TARGETS: usize = 16;

/// A DNS query. Names have no trailing dot.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum DnsQuery {
    /// NAPTR records of a domain.
    Naptr(String),
    /// SRV records of a name such as `_sip._udp.example.com`.
    Srv(String),
    /// A and AAAA records of a host, in the order in which they shall be tried.
    Host(String),
}

/// What the resolver found; an empty list if there are no such records.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum DnsAnswer {
    /// For [`DnsQuery::Naptr`].
    Naptr(Vec<Naptr>),
    /// For [`DnsQuery::Srv`].
    Srv(Vec<Srv>),
    /// For [`DnsQuery::Host`].
    Host(Vec<IpAddr>),
    /// For any query: the lookup failed, so it is unknown whether such records exist (RFC 2308 §7).
    Unknown,
}

/// A NAPTR record.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Naptr {
    /// The order; lower is used first.
    pub order: u16,
    /// The preference among records of equal order; lower is used first.
    pub preference: u16,
    /// `s` for a record that leads to SRV; others are not for SIP.
    pub flags: String,
    /// `SIP+D2U`, `SIPS+D2T`, …
    pub service: String,
    /// The substitution expression of an ENUM record (RFC 3402 §3.2); empty in records that lead to SRV.
    pub regexp: String,
    /// The name to look SRV records up for.
    pub replacement: String,
}

/// An SRV record.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Srv {
    /// The priority; lower is used first.
    pub priority: u16,
    /// The weight: this record's share of the load among records of equal priority.
    pub weight: u16,
    /// The port.
    pub port: u16,
    /// The host; `.` or empty means that the service is explicitly unavailable.
    pub target: String,
}

/// A destination to try.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ResolvedTarget {
    /// The transport protocol.
    pub transport: Transport,
    /// The address and port.
    pub address: SocketAddr,
}

/// A look-up that still has to be made.
#[derive(Clone, Debug)]
enum PendingDnsLookup {
    Naptr { domain: String },
    Srv { name: String, transport: Transport },
    Host { name: String, port: u16, transport: Transport },
}

/// The search for the targets of one URI.
#[derive(Clone, Debug)]
pub struct DnsServerLocator {
    steps: VecDeque<PendingDnsLookup>,
    /// The DNS lookup that is in progress.
    asked: Option<PendingDnsLookup>,
    /// The domain itself, tried when no SRV record was found for it (RFC 3263 §4.2).
    fallback: Option<(String, u16, Transport)>,
    secure: bool,
    supported: Vec<Transport>,
    targets: Vec<ResolvedTarget>,
    queries: usize,
    shuffle: SrvShuffleRng,
}

impl DnsServerLocator {
    /// Begins the search for a SIP URI. `supported` lists our transports in order of preference, and `seed` spreads the
    /// load over SRV records of equal priority.
    ///
    /// There are no targets or queries if the URI's scheme or transport is unsupported.
    #[must_use]
    pub fn uri(uri: &Uri<'_>, supported: &[Transport], seed: u64) -> Self {
        let secure = uri.scheme == Scheme::Sips;
        let mut locate = Self::empty(secure, supported, seed);
        if !matches!(uri.scheme, Scheme::Sip | Scheme::Sips) {
            return locate;
        }
        // `maddr` overrides the host (RFC 3261 §19.1.1).
        let host = uri.params.get("maddr").filter(|maddr| !maddr.is_empty()).unwrap_or(uri.host);
        match uri.params.get("transport") {
            None => locate.begin(host, uri.port, None),
            Some(text) => {
                if let Some(transport) = Transport::of(text) {
                    locate.begin(host, uri.port, Some(locate.secured(transport)));
                }
            }
        }
        locate
    }

    /// Begins the search for a configured host, such as a gateway's address: a name or an address, a port, a transport.
    #[must_use]
    pub fn host(
        host: &str,
        port: Option<u16>,
        transport: Option<Transport>,
        supported: &[Transport],
        seed: u64,
    ) -> Self {
        let mut locate = Self::empty(transport == Some(Transport::Tls), supported, seed);
        locate.begin(host, port, transport);
        locate
    }

    fn empty(secure: bool, supported: &[Transport], seed: u64) -> Self {
        let supported = supported.iter().copied().filter(|one| !secure || one.is_secure()).collect();
        Self {
            steps: VecDeque::new(),
            asked: None,
            fallback: None,
            secure,
            supported,
            targets: Vec::new(),
            queries: 0,
            shuffle: SrvShuffleRng::new(seed),
        }
    }

    /// The transport to use for a `sips:` URI: `transport=tcp` means TLS (RFC 3261 §26.2.2), and `ws` means WSS.
    fn secured(&self, transport: Transport) -> Transport {
        match transport {
            Transport::Tcp if self.secure => Transport::Tls,
            Transport::Ws if self.secure => Transport::Wss,
            Transport::Udp | Transport::Tcp | Transport::Tls | Transport::Ws | Transport::Wss => transport,
        }
    }

    /// Starts the lookups for a host, determining the transport first and then the port (RFC 3263 §4.1 and §4.2).
    fn begin(&mut self, host: &str, port: Option<u16>, transport: Option<Transport>) {
        let default = if self.secure { Transport::Tls } else { Transport::Udp };
        let usual = if self.supported.contains(&default) { Some(default) } else { self.supported.first().copied() };
        let Some(usual) = transport.or(usual).filter(|one| self.supported.contains(one)) else { return };
        if let Some(ip) = host_ip(host) {
            self.add(SocketAddr::new(ip, port.unwrap_or(usual.default_port())), usual);
            return;
        }
        let name = host.trim_end_matches('.').to_ascii_lowercase();
        if let Some(port) = port {
            self.steps.push_back(PendingDnsLookup::Host { name, port, transport: usual });
            return;
        }
        self.fallback = Some((name.clone(), usual.default_port(), usual));
        self.steps.push_back(match transport {
            Some(transport) => PendingDnsLookup::Srv { name: srv_name(transport, &name), transport },
            None => PendingDnsLookup::Naptr { domain: name },
        });
    }

    /// The next query; `None` when the search is over or an answer is pending.
    pub fn next_query(&mut self) -> Option<DnsQuery> {
        if self.asked.is_some() || self.queries >= MAX_DNS_QUERIES_PER_URI || self.targets.len() >= MAX_RESOLVED_TARGETS
        {
            return None;
        }
        let step = self.steps.pop_front()?;
        self.queries += 1;
        let query = match &step {
            PendingDnsLookup::Naptr { domain } => DnsQuery::Naptr(domain.clone()),
            PendingDnsLookup::Srv { name, .. } => DnsQuery::Srv(name.clone()),
            PendingDnsLookup::Host { name, .. } => DnsQuery::Host(name.clone()),
        };
        self.asked = Some(step);
        Some(query)
    }

    /// Supplies the answer to the last query. An answer of the wrong kind counts as empty.
    pub fn answer(&mut self, answer: DnsAnswer) {
        match (self.asked.take(), answer) {
            (Some(PendingDnsLookup::Naptr { domain }), DnsAnswer::Naptr(records)) => self.naptr(&domain, records),
            (Some(PendingDnsLookup::Naptr { domain }), _) => self.naptr(&domain, Vec::new()),
            (Some(PendingDnsLookup::Srv { transport, .. }), DnsAnswer::Srv(records)) => self.srv(transport, records),
            // Fall back to the domain itself only if it certainly has no SRV records (RFC 3263 §4.2); it is usually a
            // web site.
            (Some(PendingDnsLookup::Srv { .. }), DnsAnswer::Unknown) => self.fallback = None,
            (Some(PendingDnsLookup::Host { port, transport, .. }), DnsAnswer::Host(addresses)) => {
                for ip in addresses {
                    self.add(SocketAddr::new(ip, port), transport);
                }
            }
            (Some(PendingDnsLookup::Srv { .. } | PendingDnsLookup::Host { .. }) | None, _) => {}
        }
        if self.steps.is_empty() && self.targets.is_empty() {
            // No targets were found, so try the domain itself as a host.
            if let Some((name, port, transport)) = self.fallback.take() {
                self.steps.push_back(PendingDnsLookup::Host { name, port, transport });
            }
        }
    }

    fn naptr(&mut self, domain: &str, mut records: Vec<Naptr>) {
        records.sort_by_key(|record| (record.order, record.preference));
        for record in records.iter().filter(|record| record.flags.eq_ignore_ascii_case("s")) {
            let Some(transport) = service(&record.service).filter(|one| self.supported.contains(one)) else { continue };
            let name = record.replacement.trim_end_matches('.').to_ascii_lowercase();
            self.steps.push_back(PendingDnsLookup::Srv { name, transport });
        }
        if self.steps.is_empty() {
            // RFC 3263 §4.1: without NAPTR, query SRV for each supported transport.
            for transport in self.supported.clone() {
                self.steps.push_back(PendingDnsLookup::Srv { name: srv_name(transport, domain), transport });
            }
        }
    }

    fn srv(&mut self, transport: Transport, records: Vec<Srv>) {
        let records = by_priority(records, &mut self.shuffle);
        if !records.is_empty() {
            self.fallback = None;
        }
        let hosts = records.into_iter().filter_map(|record| {
            let name = record.target.trim_end_matches('.').to_ascii_lowercase();
            (!name.is_empty()).then_some(PendingDnsLookup::Host { name, port: record.port, transport })
        });
        self.steps.extend(hosts);
    }

    fn add(&mut self, address: SocketAddr, transport: Transport) {
        let target = ResolvedTarget { transport, address };
        if self.targets.len() < MAX_RESOLVED_TARGETS && !self.targets.contains(&target) {
            self.targets.push(target);
        }
    }

    /// The hosts still to be resolved, in order of preference.
    pub fn hosts(&self) -> impl Iterator<Item = &str> {
        self.steps.iter().filter_map(|step| match step {
            PendingDnsLookup::Host { name, .. } => Some(name.as_str()),
            PendingDnsLookup::Naptr { .. } | PendingDnsLookup::Srv { .. } => None,
        })
    }

    /// The targets found so far, in order of preference.
    #[must_use]
    pub fn targets(&self) -> &[ResolvedTarget] {
        &self.targets
    }
}

fn srv_name(transport: Transport, domain: &str) -> String {
    let prefix = match transport {
        Transport::Udp => "_sip._udp",
        Transport::Tcp => "_sip._tcp",
        Transport::Tls => "_sips._tcp",
        Transport::Ws => "_sip._ws",
        Transport::Wss => "_sips._ws",
    };
    format!("{prefix}.{domain}")
}

/// The transport that a NAPTR service stands for (RFC 3263 §4.1, RFC 7118 §7).
fn service(text: &str) -> Option<Transport> {
    let services = [
        ("SIP+D2U", Transport::Udp),
        ("SIP+D2T", Transport::Tcp),
        ("SIPS+D2T", Transport::Tls),
        ("SIP+D2W", Transport::Ws),
        ("SIPS+D2W", Transport::Wss),
    ];
    services.into_iter().find(|(name, _)| name.eq_ignore_ascii_case(text)).map(|(_, transport)| transport)
}

#[cfg(test)]
mod tests;
