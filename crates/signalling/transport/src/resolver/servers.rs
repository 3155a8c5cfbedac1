//! Queries the configured name servers with failover: an error or negative answer from one does not override another's
//! records. CNAMEs are followed for every record type (RFC 1034 §3.6.2).

use hickory_resolver::config::{NameServerConfig, ResolverOpts};
use hickory_resolver::net::runtime::TokioRuntimeProvider;
use hickory_resolver::net::xfer::{DnsHandle, FirstAnswer};
use hickory_resolver::net::{DnsError, NetError};
use hickory_resolver::proto::op::{DnsRequestOptions, Query, ResponseCode};
use hickory_resolver::proto::rr::{Name, RData, Record, RecordType};
use hickory_resolver::{Hosts, NameServerPool, PoolContext, TlsConfig, system_conf};
use parking_lot::Mutex;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

/// Timeout per server. It is longer than a call waits, so that a late answer is cached for the next call.
const NAME_SERVER_TIMEOUT: Duration = Duration::from_secs(5);
/// Delay before the next server is also queried. A failure triggers the next query immediately.
const NEXT_NAME_SERVER_DELAY: Duration = Duration::from_millis(300);
/// How long to wait for another name server to return records after one has answered that there are none. Most carriers
/// lack some record types, and calls wait this long for each if a server is down.
const WAIT_AFTER_NEGATIVE_DNS_ANSWER: Duration = Duration::from_millis(250);
/// Interval for checking resolv.conf and the hosts file for changes.
const RESOLVER_FILES_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum length of a CNAME chain.
const MAX_CNAME_CHAIN: usize = 8;
/// Bounds of the negative TTL.
const NEGATIVE_TTL_BOUNDS: (Duration, Duration) = (Duration::from_secs(5), Duration::from_secs(60));
/// Bounds of the positive TTL.
const POSITIVE_TTL_BOUNDS: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(86_400));

type DnsServerPool = NameServerPool<TokioRuntimeProvider>;

/// The records of the requested type, possibly none, and their TTL.
pub(super) struct DnsReply {
    pub(super) records: Vec<RData>,
    pub(super) good_for: Duration,
}

/// The current name servers and hosts table.
pub(super) struct NameServers {
    /// The system's configuration files; `None` if servers were configured explicitly.
    system: Option<ResolverPaths>,
    now: Mutex<LoadedResolverConfig>,
}

/// The paths of resolv.conf and the hosts file.
struct ResolverPaths {
    resolv_conf: PathBuf,
    hosts: PathBuf,
}

/// The configuration as last read.
struct LoadedResolverConfig {
    looked: Instant,
    marks: [Option<FileStamp>; 2],
    pools: Arc<[DnsServerPool]>,
    hosts: Arc<Hosts>,
}

/// A file's modification time and size, to detect changes.
type FileStamp = (SystemTime, u64);

impl NameServers {
    /// Uses the `named` servers, or the system's if empty.
    pub(super) fn new(named: &[SocketAddr]) -> Self {
        let pools =
            named.iter().copied().filter_map(|address| pool(server(address), ResolverOpts::default())).collect();
        let known = LoadedResolverConfig { looked: Instant::now(), marks: [None; 2], pools, hosts: Arc::default() };
        if !named.is_empty() {
            return Self { system: None, now: Mutex::new(known) };
        }
        Self::of(ResolverPaths { resolv_conf: "/etc/resolv.conf".into(), hosts: "/etc/hosts".into() })
    }

    fn of(system: ResolverPaths) -> Self {
        Self { now: Mutex::new(system.read()), system: Some(system) }
    }

    /// The current servers and hosts table, reloaded if DHCP, a new resolver or an operator has changed the files.
    fn current(&self) -> (Arc<[DnsServerPool]>, Arc<Hosts>) {
        let mut known = self.now.lock();
        if let Some(system) = &self.system
            && known.looked.elapsed() >= RESOLVER_FILES_CHECK_INTERVAL
        {
            known.looked = Instant::now();
            if known.marks != system.marks() {
                tracing::info!("dns: reloaded resolv.conf and hosts after a change");
                *known = system.read();
            }
        }
        (Arc::clone(&known.pools), Arc::clone(&known.hosts))
    }

    /// A name's addresses in the hosts file.
    pub(super) fn host(&self, name: &Name) -> Vec<IpAddr> {
        let hosts = self.current().1;
        let of = |kind| hosts.lookup_static_host(&Query::query(name.clone(), kind));
        let found = [of(RecordType::AAAA), of(RecordType::A)];
        found.iter().flatten().flat_map(|found| found.answers()).filter_map(|record| record.data.ip_addr()).collect()
    }

    /// Queries the servers; `None` if none gives an answer.
    pub(super) async fn ask(&self, name: &Name, kind: RecordType) -> Option<DnsReply> {
        let (pools, _) = self.current();
        let (mut name, mut good_for) = (name.clone(), POSITIVE_TTL_BOUNDS.1);
        for _ in 0..MAX_CNAME_CHAIN {
            let answers = match first(&pools, &Query::query(name.clone(), kind)).await? {
                NameServerAnswer::Records(answers) => answers,
                NameServerAnswer::Nothing(ttl) => {
                    return Some(DnsReply { records: Vec::new(), good_for: ttl.min(good_for) });
                }
            };
            let (end, ttl) = follow(&answers, &name);
            good_for = good_for.min(ttl);
            let found: Vec<&Record> =
                answers.iter().filter(|record| record.name == end && record.record_type() == kind).collect();
            if !found.is_empty() {
                let ttl = found.iter().map(|record| record.ttl).min().unwrap_or_default();
                let good_for = good_for.min(seconds(ttl)).max(POSITIVE_TTL_BOUNDS.0);
                return Some(DnsReply { records: found.iter().map(|record| record.data.clone()).collect(), good_for });
            }
            // The server returned only the CNAME, so query its target.
            name = end;
        }
        None
    }
}

impl ResolverPaths {
    fn marks(&self) -> [Option<FileStamp>; 2] {
        [&self.resolv_conf, &self.hosts].map(|path| {
            let file = std::fs::metadata(path).ok()?;
            Some((file.modified().ok()?, file.len()))
        })
    }

    /// Reads both files. Falls back to localhost if resolv.conf is missing or lists no servers (resolv.conf(5)).
    fn read(&self) -> LoadedResolverConfig {
        let marks = self.marks();
        let named = std::fs::read(&self.resolv_conf).map_err(NetError::from).and_then(system_conf::parse_resolv_conf);
        let (servers, options) = match named {
            Ok((config, options)) => (config.name_servers, options),
            Err(error) => {
                tracing::debug!(%error, "dns: no name servers are configured; using localhost");
                (vec![NameServerConfig::udp_and_tcp(Ipv4Addr::LOCALHOST.into())], ResolverOpts::default())
            }
        };
        let mut hosts = Hosts::default();
        if let Err(error) = std::fs::File::open(&self.hosts).and_then(|file| hosts.read_hosts_conf(file)) {
            tracing::debug!(%error, "dns: failed to read the hosts file");
        }
        let pools = servers.into_iter().filter_map(|server| pool(server, options.clone())).collect();
        LoadedResolverConfig { looked: Instant::now(), marks, pools, hosts: Arc::new(hosts) }
    }
}

fn server(address: SocketAddr) -> NameServerConfig {
    let mut config = NameServerConfig::udp_and_tcp(address.ip());
    for connection in &mut config.connections {
        connection.port = address.port();
    }
    config
}

/// A pool with a single server. With several, the library would take the first response even if it is an error.
fn pool(server: NameServerConfig, mut options: ResolverOpts) -> Option<DnsServerPool> {
    options.timeout = NAME_SERVER_TIMEOUT;
    let context = PoolContext::new(options, TlsConfig::new().ok()?);
    Some(NameServerPool::from_config([server], Arc::new(context), TokioRuntimeProvider::default()))
}

/// A server's positive or negative answer.
enum NameServerAnswer {
    /// Records of the requested type, or a CNAME to follow.
    Records(Vec<Record>),
    /// No records exist; holds the negative TTL.
    Nothing(Duration),
}

/// The first answer with records. Servers are queried in order, since the first may know private names. A negative
/// answer stands unless another server contradicts it.
async fn first(pools: &[DnsServerPool], query: &Query) -> Option<NameServerAnswer> {
    let (mut asked, mut pools) = (JoinSet::new(), pools.iter());
    loop {
        match pools.next() {
            Some(pool) => drop(asked.spawn(one(pool.clone(), query.clone()))),
            None if asked.is_empty() => return None,
            None => {}
        }
        let answered = match pools.len() {
            0 => asked.join_next().await,
            _ => timeout(NEXT_NAME_SERVER_DELAY, asked.join_next()).await.unwrap_or_default(),
        };
        match answered {
            Some(Ok(Some(NameServerAnswer::Nothing(ttl)))) => {
                pools.for_each(|pool| drop(asked.spawn(one(pool.clone(), query.clone()))));
                let known = timeout(WAIT_AFTER_NEGATIVE_DNS_ANSWER, with_records(asked)).await.unwrap_or_default();
                return Some(known.unwrap_or(NameServerAnswer::Nothing(ttl)));
            }
            Some(Ok(Some(reply))) => return Some(reply),
            Some(Ok(None) | Err(_)) | None => {}
        }
    }
}

/// The first answer with records among the queries in flight.
async fn with_records(mut asked: JoinSet<Option<NameServerAnswer>>) -> Option<NameServerAnswer> {
    while let Some(answered) = asked.join_next().await {
        if let Ok(Some(reply @ NameServerAnswer::Records(_))) = answered {
            return Some(reply);
        }
    }
    None
}

async fn one(pool: DnsServerPool, query: Query) -> Option<NameServerAnswer> {
    let mut options = DnsRequestOptions::default();
    options.use_edns = pool.context().options.edns0;
    let (name, kind) = (query.name.clone(), query.query_type);
    match pool.lookup(query, options).first_answer().await {
        Ok(response) => {
            let answers = response.into_message().answers;
            // Some servers return unrelated records.
            let is_asked_for =
                |record: &Record| record.name == name && [kind, RecordType::CNAME].contains(&record.record_type());
            let has_any = answers.iter().any(is_asked_for);
            Some(if has_any {
                NameServerAnswer::Records(answers)
            } else {
                NameServerAnswer::Nothing(NEGATIVE_TTL_BOUNDS.0)
            })
        }
        Err(NetError::Dns(DnsError::NoRecordsFound(none)))
            if matches!(none.response_code, ResponseCode::NXDomain | ResponseCode::NoError) =>
        {
            let ttl = none.negative_ttl.map_or(NEGATIVE_TTL_BOUNDS.0, seconds);
            Some(NameServerAnswer::Nothing(ttl.clamp(NEGATIVE_TTL_BOUNDS.0, NEGATIVE_TTL_BOUNDS.1)))
        }
        Err(error) => {
            tracing::debug!(%error, "dns: a name server failed to answer");
            None
        }
    }
}

/// Follows the CNAME chain within `records`. Returns the final name and the chain's smallest TTL.
#[allow(clippy::wildcard_enum_match_arm, reason = "only one type of record is an alias")]
fn follow(records: &[Record], name: &Name) -> (Name, Duration) {
    let (mut name, mut ttl) = (name.clone(), POSITIVE_TTL_BOUNDS.1);
    for _ in 0..MAX_CNAME_CHAIN {
        let next = records.iter().find_map(|record| match &record.data {
            RData::CNAME(to) if record.name == name => Some((to.0.clone(), seconds(record.ttl))),
            _ => None,
        });
        let Some((to, alias)) = next else { break };
        (name, ttl) = (to, ttl.min(alias));
    }
    (name, ttl)
}

fn seconds(ttl: u32) -> Duration {
    Duration::from_secs(ttl.into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resolver::dns::{AddressFamilies, CachingDnsClient};
    use sip::locate::{DnsAnswer, DnsQuery as Asked};

    #[tokio::test]
    async fn a_name_in_the_table_of_hosts_needs_no_name_server() {
        let folder = tempfile::tempdir().expect("a folder");
        let [resolv_conf, hosts] = ["resolv.conf", "hosts"].map(|name| folder.path().join(name));
        // No server listens at this address.
        std::fs::write(&resolv_conf, "nameserver 127.0.53.250\n").expect("writes");
        std::fs::write(&hosts, "192.0.2.7 gw.carrier.test\n").expect("writes");
        let dns = CachingDnsClient::of(
            NameServers::of(ResolverPaths { resolv_conf, hosts }),
            AddressFamilies { v4: true, v6: false },
        );
        let ask = async |query: Asked| dns.ask(&query, Instant::now() + Duration::from_millis(300)).await;
        let service = |domain: &str| Asked::Srv(format!("_sip._udp.{domain}"));
        assert_eq!(ask(service("gw.carrier.test")).await, DnsAnswer::Srv(Vec::new()), "the domain is a host");
        assert_eq!(ask(Asked::Host("gw.carrier.test".into())).await, DnsAnswer::Host(vec![[192, 0, 2, 7].into()]));
        assert_eq!(ask(service("carrier.test")).await, DnsAnswer::Unknown);
    }

    #[tokio::test]
    async fn the_files_of_the_system_may_be_missing_and_may_change() {
        let folder = tempfile::tempdir().expect("a folder");
        let [resolv_conf, hosts] = ["resolv.conf", "hosts"].map(|name| folder.path().join(name));
        let servers = NameServers::of(ResolverPaths { resolv_conf: resolv_conf.clone(), hosts: hosts.clone() });
        assert_eq!(servers.current().0.len(), 1, "the one on this machine");
        let name = Name::from_ascii("gw.carrier.test.").expect("a name");
        assert!(servers.host(&name).is_empty());
        std::fs::write(resolv_conf, "nameserver 192.0.2.1\nnameserver 192.0.2.2\n").expect("writes");
        std::fs::write(hosts, "192.0.2.7 gw.carrier.test\n").expect("writes");
        assert!(servers.host(&name).is_empty(), "nobody looks at them for each call");
        tokio::time::pause();
        tokio::time::advance(RESOLVER_FILES_CHECK_INTERVAL).await;
        assert_eq!(servers.host(&name), [IpAddr::from([192, 0, 2, 7])]);
        assert_eq!(servers.current().0.len(), 2);
    }
}
