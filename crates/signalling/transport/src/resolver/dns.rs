//! DNS queries for [`sip::locate`], distinguishing server failure from non-existence.

use super::cache::{DnsCache, DnsCacheLookup, DnsOutcomeChange, DnsQuestion, DnsRecords};
use super::servers::NameServers;
use hickory_resolver::proto::rr::{Name, RData, RecordType};
use sip::locate::{DnsAnswer, DnsQuery, Naptr, Srv};
use std::net::{IpAddr, SocketAddr};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout, timeout_at};

/// How long to wait for a fresh answer when a stale one is cached.
const STALE_DNS_REFRESH_WAIT: Duration = Duration::from_millis(500);
/// NAPTR timeout. It is short because SRV records name the same servers, and some name servers drop NAPTR queries.
const NAPTR_TIMEOUT: Duration = Duration::from_millis(700);
/// How long to wait for the AAAA records once the A records have arrived, or vice versa (RFC 8305 §3): some name
/// servers never answer AAAA (RFC 4074).
const DNS_OTHER_IP_FAMILY_WAIT: Duration = Duration::from_millis(50);

/// A caching DNS client.
#[derive(Clone)]
pub(super) struct CachingDnsClient {
    servers: Arc<NameServers>,
    memory: Arc<DnsCache>,
    families: AddressFamilies,
    /// Whether recently deleted records replace an empty answer.
    uses_withdrawn: bool,
}

/// The IP address families (IPv4, IPv6) that this node can send to. Addresses of other families are not looked up.
#[derive(Clone, Copy)]
pub(super) struct AddressFamilies {
    pub(super) v4: bool,
    pub(super) v6: bool,
}

impl CachingDnsClient {
    /// Creates a client that uses `servers`, or the system's if empty.
    pub(super) fn new(servers: &[SocketAddr], families: AddressFamilies) -> Self {
        Self::of(NameServers::new(servers), families)
    }

    pub(super) fn of(servers: NameServers, families: AddressFamilies) -> Self {
        Self { servers: Arc::new(servers), memory: Arc::default(), families, uses_withdrawn: false }
    }

    /// A client with the same cache, for which recently deleted records still exist.
    pub(super) fn with_withdrawn_records(&self) -> Self {
        Self { uses_withdrawn: true, ..self.clone() }
    }

    /// Answers a query, waiting no later than `until`. Cached answers return immediately.
    pub(super) async fn ask(&self, query: &DnsQuery, until: Instant) -> DnsAnswer {
        match query {
            DnsQuery::Naptr(domain) => {
                let until = until.min(Instant::now() + NAPTR_TIMEOUT);
                let found = self.find(domain, RecordType::NAPTR, until).await;
                found.map_or(DnsAnswer::Unknown, |found| DnsAnswer::Naptr(found.iter().filter_map(naptr).collect()))
            }
            DnsQuery::Srv(name) => {
                let found = self.find(name, RecordType::SRV, until).await;
                // A name in the hosts file must work without name servers.
                let found = found.or_else(|| self.is_listed(name).then(Arc::default));
                found.map_or(DnsAnswer::Unknown, |found| DnsAnswer::Srv(found.iter().filter_map(srv).collect()))
            }
            DnsQuery::Host(name) => self.addresses(name, until).await,
        }
    }

    /// Queries NAPTR records without the cache; `None` if no server gives an answer.
    pub(super) async fn uncached_naptr(&self, domain: &str) -> Option<Vec<Naptr>> {
        let reply = self.servers.ask(&rooted(domain)?, RecordType::NAPTR).await?;
        Some(reply.records.iter().filter_map(naptr).collect())
    }

    /// Prefetches a host's addresses in the background.
    pub(super) fn prepare(&self, host: &str) {
        let Some(name) = rooted(host) else { return };
        for kind in self.families.records() {
            self.begin(&(name.clone(), kind));
        }
    }

    /// Whether the domain of an SRV name is in the hosts file.
    fn is_listed(&self, service: &str) -> bool {
        let domain = service.splitn(3, '.').nth(2).and_then(rooted);
        domain.is_some_and(|domain| !self.servers.host(&domain).is_empty())
    }

    /// Resolves a host's addresses, IPv6 first if this node supports it.
    async fn addresses(&self, host: &str, until: Instant) -> DnsAnswer {
        let listed = rooted(host).map(|name| self.servers.host(&name)).unwrap_or_default();
        if !listed.is_empty() {
            return DnsAnswer::Host(listed);
        }
        let AddressFamilies { v4, v6 } = self.families;
        let (six, four) =
            (self.find_if(v6, host, RecordType::AAAA, until), self.find_if(v4, host, RecordType::A, until));
        let (mut six, mut four) = (pin!(six), pin!(four));
        let (six, four) = tokio::select! {
            found = &mut six => { let four = behind(&found, four).await; (found, four) }
            found = &mut four => (behind(&found, six).await, found),
        };
        let addresses: Vec<IpAddr> =
            [&six, &four].into_iter().flatten().flat_map(|found| found.iter()).filter_map(RData::ip_addr).collect();
        if addresses.is_empty() && (six.is_none() || four.is_none()) {
            DnsAnswer::Unknown
        } else {
            DnsAnswer::Host(addresses)
        }
    }

    /// Looks up records if `wanted`; otherwise returns an empty set.
    async fn find_if(&self, wanted: bool, name: &str, kind: RecordType, until: Instant) -> Option<DnsRecords> {
        if wanted { self.find(name, kind, until).await } else { Some(Arc::default()) }
    }

    /// Looks up records; `None` if there is no answer by `until`. Names are treated as fully qualified, since a search
    /// list could turn a typo into a call to the wrong host.
    async fn find(&self, name: &str, kind: RecordType, until: Instant) -> Option<DnsRecords> {
        let Some(name) = rooted(name) else { return Some(Arc::default()) };
        let question = (name, kind);
        let current = self.find_current(&question, until).await;
        if self.uses_withdrawn { self.memory.withdrawn(&question).or(current) } else { current }
    }

    async fn find_current(&self, question: &DnsQuestion, until: Instant) -> Option<DnsRecords> {
        let (old, mut done) = match self.begin(question) {
            DnsCacheLookup::Known(known) => return known,
            DnsCacheLookup::Asked { old, done } | DnsCacheLookup::Ask { old, done, .. } => (old, done),
        };
        let until = if old.is_some() { until.min(Instant::now() + STALE_DNS_REFRESH_WAIT) } else { until };
        // The channel carries no values; it closes when the query ends.
        let _ = timeout_at(until, done.changed()).await;
        self.memory.last(question, Instant::now())
    }

    /// Checks the cache and starts a query if none is running. The query outlives its requester, so its answer is
    /// cached.
    fn begin(&self, question: &DnsQuestion) -> DnsCacheLookup {
        match self.memory.look(question, Instant::now()) {
            DnsCacheLookup::Ask { old, done, asking } => {
                let (dns, question) = (self.clone(), question.clone());
                supervise::spawn(async move {
                    let reply = dns.servers.ask(&question.0, question.1).await;
                    dns.note(&question, reply);
                    drop(asking);
                });
                DnsCacheLookup::Asked { old, done }
            }
            look @ (DnsCacheLookup::Known(_) | DnsCacheLookup::Asked { .. }) => look,
        }
    }

    fn note(&self, question: &DnsQuestion, reply: Option<super::servers::DnsReply>) {
        if reply.is_none() {
            metrics::counter!("tandem_dns_failures_total").increment(1);
        }
        let now = Instant::now();
        let (news, (name, kind)) = (self.memory.note(question, reply, now), question);
        match news {
            Some(DnsOutcomeChange::Answered) => tracing::info!(%name, %kind, "DNS answers again"),
            Some(DnsOutcomeChange::Failed) => {
                let is_known = self.memory.last(question, now).is_some();
                tracing::warn!(%name, %kind, is_known, "dns: no name server responds; using cached records");
            }
            Some(DnsOutcomeChange::Denied) => {
                metrics::counter!("tandem_dns_withdrawn_total").increment(1);
                tracing::warn!(%name, %kind, "dns: these records no longer exist; for one more hour, they are used if the name has no other target");
            }
            None => {}
        }
    }
}

impl AddressFamilies {
    fn records(self) -> impl Iterator<Item = RecordType> {
        [(self.v6, RecordType::AAAA), (self.v4, RecordType::A)]
            .into_iter()
            .filter(|(wanted, _)| *wanted)
            .map(|(_, kind)| kind)
    }
}

/// Waits for the other address family's records, only briefly if the first family has some.
async fn behind(first: &Option<DnsRecords>, other: impl Future<Output = Option<DnsRecords>>) -> Option<DnsRecords> {
    let has_some = first.as_ref().is_some_and(|found| !found.is_empty());
    if has_some { timeout(DNS_OTHER_IP_FAMILY_WAIT, other).await.unwrap_or_default() } else { other.await }
}

/// Converts to a fully qualified name; `None` if it is not a valid DNS name.
fn rooted(name: &str) -> Option<Name> {
    Name::from_utf8(format!("{name}.")).ok()
}

#[allow(clippy::wildcard_enum_match_arm, reason = "every other type of record is none that was asked for")]
fn naptr(data: &RData) -> Option<Naptr> {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    match data {
        RData::NAPTR(record) => Some(Naptr {
            order: record.order,
            preference: record.preference,
            flags: text(&record.flags),
            service: text(&record.services),
            regexp: text(&record.regexp),
            replacement: plain(&record.replacement),
        }),
        _ => None,
    }
}

#[allow(clippy::wildcard_enum_match_arm, reason = "every other type of record is none that was asked for")]
fn srv(data: &RData) -> Option<Srv> {
    match data {
        RData::SRV(record) => Some(Srv {
            priority: record.priority,
            weight: record.weight,
            port: record.port,
            target: plain(&record.target),
        }),
        _ => None,
    }
}

/// As text, without escapes for the underscores of SRV names.
fn plain(name: &Name) -> String {
    name.to_utf8()
}
