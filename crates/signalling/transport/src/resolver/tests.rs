//! The resolver against a name server of the test's own.

use super::*;
use hickory_resolver::proto::op::{Message, OpCode, Query, ResponseCode};
use hickory_resolver::proto::rr::rdata::{A, CNAME, NAPTR, SRV};
use hickory_resolver::proto::rr::{Name, RData, Record, RecordType};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::net::{IpAddr, Ipv4Addr};
use tokio::net::UdpSocket;

type Zone = HashMap<(String, RecordType), Vec<RData>>;

/// The behaviour of a name server.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Behaviour {
    Well,
    /// It answers quickly that it cannot.
    Broken,
    Silent,
    /// It responds that the name does not exist.
    Lying,
    /// It responds with an unrelated record.
    Unrelated,
    /// Its SRV records have been deleted.
    WithoutSrv,
}

/// A name server on a free port; it notes what it is asked.
struct Server {
    address: SocketAddr,
    asked: Arc<Mutex<Vec<String>>>,
    behaviour: Arc<Mutex<Behaviour>>,
}

impl Server {
    async fn start(zone: Zone) -> Self {
        let socket = Arc::new(UdpSocket::bind("127.0.53.1:0").await.expect("a free port"));
        let address = socket.local_addr().expect("bound");
        let (asked, behaviour) = (Arc::new(Mutex::new(Vec::new())), Arc::new(Mutex::new(Behaviour::Well)));
        let (noted, now) = (Arc::clone(&asked), Arc::clone(&behaviour));
        supervise::spawn(async move {
            let mut buffer = [0; 2048];
            while let Ok((length, from)) = socket.recv_from(&mut buffer).await {
                let Some(question) = Message::from_vec(&buffer[..length]).ok() else { continue };
                let Some(query) = question.queries.first() else { continue };
                noted.lock().push(format!("{} {}", query.query_type, name_of(query)));
                let Some(reply) = reply(&zone, question.metadata.id, query, *now.lock()) else { continue };
                let (socket, late) = (Arc::clone(&socket), name_of(query).contains("late."));
                supervise::spawn(async move {
                    if late {
                        tokio::time::sleep(LATE_ANSWER_DELAY).await;
                    }
                    let _ = socket.send_to(&reply.to_vec().expect("encodes"), from).await;
                });
            }
        });
        Self { address, asked, behaviour }
    }

    fn asked(&self, kind: &str) -> usize {
        self.asked.lock().iter().filter(|line| line.starts_with(kind)).count()
    }

    fn resolver(&self, transports: &[Transport]) -> Resolver {
        Resolver::new(&[self.address], listeners(transports, &["127.0.53.2:5060"]))
    }
}

/// The delay for names that begin with `late.`, as for a recursive lookup.
const LATE_ANSWER_DELAY: Duration = Duration::from_millis(900);

fn listeners(transports: &[Transport], bound: &[&str]) -> Vec<(Transport, SocketAddr)> {
    let bound: Vec<SocketAddr> = bound.iter().map(|at| at.parse().expect("an address")).collect();
    transports.iter().flat_map(|transport| bound.iter().map(|at| (*transport, *at))).collect()
}

fn name_of(query: &Query) -> String {
    query.name.to_utf8().trim_end_matches('.').to_ascii_lowercase()
}

/// Nothing for a name whose zone is silent. Aliases are followed, as a resolver does, but for those of `far.test`.
fn reply(zone: &Zone, id: u16, query: &Query, behaviour: Behaviour) -> Option<Message> {
    let mut name = name_of(query);
    if behaviour == Behaviour::Silent
        || name.starts_with("silent.")
        || name.starts_with("six.") && query.query_type == RecordType::AAAA
    {
        return None;
    }
    let mut reply = Message::response(id, OpCode::Query);
    reply.metadata.recursion_available = true;
    reply.queries.push(query.clone());
    let owner = |name: &str| Name::from_utf8(format!("{name}.")).expect("a name");
    match behaviour {
        Behaviour::Broken => reply.metadata.response_code = ResponseCode::ServFail,
        Behaviour::Lying => reply.metadata.response_code = ResponseCode::NXDomain,
        Behaviour::Unrelated => {
            reply.add_answer(Record::from_rdata(owner("elsewhere.test"), 300, a(9)));
        }
        Behaviour::Well | Behaviour::Silent | Behaviour::WithoutSrv => {}
    }
    let is_served =
        behaviour == Behaviour::Well || behaviour == Behaviour::WithoutSrv && query.query_type != RecordType::SRV;
    if !is_served {
        return Some(reply);
    }
    while let Some([RData::CNAME(to)]) = zone.get(&(name.clone(), RecordType::CNAME)).map(Vec::as_slice) {
        reply.add_answer(Record::from_rdata(owner(&name), 300, RData::CNAME(to.clone())));
        if name.ends_with("far.test") {
            return Some(reply);
        }
        name = to.0.to_utf8().trim_end_matches('.').to_owned();
    }
    match zone.get(&(name.clone(), query.query_type)) {
        Some(found) => {
            for data in found {
                reply.add_answer(Record::from_rdata(owner(&name), 300, data.clone()));
            }
        }
        None => reply.metadata.response_code = ResponseCode::NXDomain,
    }
    Some(reply)
}

fn name(text: &str) -> Name {
    Name::from_ascii(text).expect("a name")
}

fn naptr(order: u16, service: &str, to: &str) -> RData {
    let bytes = |text: &str| text.as_bytes().to_vec().into_boxed_slice();
    RData::NAPTR(NAPTR::new(order, 10, bytes("s"), bytes(service), bytes(""), name(to)))
}

fn srv(priority: u16, weight: u16, port: u16, to: &str) -> RData {
    RData::SRV(SRV::new(priority, weight, port, name(to)))
}

fn alias(to: &str) -> RData {
    RData::CNAME(CNAME(name(to)))
}

fn a(last: u8) -> RData {
    RData::A(A(Ipv4Addr::new(127, 0, 54, last)))
}

fn zone() -> Zone {
    let rows = [
        (
            "carrier.test",
            RecordType::NAPTR,
            vec![naptr(20, "SIP+D2U", "_sip._udp.carrier.test."), naptr(10, "SIP+D2T", "_sip._tcp.carrier.test.")],
        ),
        (
            "_sip._tcp.carrier.test",
            RecordType::SRV,
            vec![srv(20, 1, 5082, "b.carrier.test."), srv(10, 1, 5081, "a.carrier.test.")],
        ),
        ("_sip._udp.carrier.test", RecordType::SRV, vec![srv(10, 1, 5083, "a.carrier.test.")]),
        ("a.carrier.test", RecordType::A, vec![a(1)]),
        ("b.carrier.test", RecordType::A, vec![a(2)]),
        (
            "_sip._udp.shared.test",
            RecordType::SRV,
            vec![srv(1, 90, 5060, "a.carrier.test."), srv(1, 10, 5060, "b.carrier.test.")],
        ),
        ("_sip._udp.late.test", RecordType::SRV, vec![srv(1, 1, 5071, "b.carrier.test.")]),
        ("late.test", RecordType::A, vec![a(9)]),
        ("_sip._udp.customer.test", RecordType::CNAME, vec![alias("_sip._udp.carrier.test.")]),
        ("customer.test", RecordType::A, vec![a(9)]),
        ("_sip._udp.far.test", RecordType::CNAME, vec![alias("_sip._udp.carrier.test.")]),
        ("six.test", RecordType::A, vec![a(6)]),
        (
            "_sip._udp.mixed.test",
            RecordType::SRV,
            vec![srv(1, 1, 5060, "silent.test."), srv(2, 1, 5060, "a.carrier.test.")],
        ),
        ("_sip._udp.wide.test", RecordType::SRV, (0..12).map(|n| srv(n, 1, 6000 + n, "a.carrier.test.")).collect()),
    ];
    rows.into_iter().map(|(name, kind, data)| ((name.to_owned(), kind), data)).collect()
}

fn shown(targets: &[ResolvedTarget]) -> Vec<String> {
    targets.iter().map(|target| format!("{} {}", target.transport.param(), target.address)).collect()
}

#[tokio::test]
async fn naptr_leads_to_srv_and_srv_to_addresses() {
    let server = Server::start(zone()).await;
    let resolver = server.resolver(&[Transport::Udp, Transport::Tcp]);
    let targets = resolver.targets("carrier.test", None, None, 1).await.expect("found");
    let expected = ["tcp 127.0.54.1:5081", "tcp 127.0.54.2:5082", "udp 127.0.54.1:5083"];
    assert_eq!(shown(&targets), expected);
    let first = server.asked.lock().first().cloned();
    assert_eq!(first.as_deref(), Some("NAPTR carrier.test"));
    // Only what is listened for: the same domain, for a node without TCP.
    let targets = server.resolver(&[Transport::Udp]).targets("carrier.test", None, None, 1).await.expect("found");
    assert_eq!(shown(&targets), ["udp 127.0.54.1:5083"]);
}

/// The targets over UDP of a host, with a port or without.
async fn over_udp(resolver: &Resolver, host: &str, seed: u64) -> Result<Vec<ResolvedTarget>, ResolveError> {
    let (host, port) = host.split_once(':').map_or((host, None), |(host, port)| (host, port.parse().ok()));
    resolver.targets(host, port, Some(Transport::Udp), seed).await
}

#[tokio::test]
async fn explicit_transport_skips_naptr_and_explicit_port_skips_srv() {
    let server = Server::start(zone()).await;
    let resolver = server.resolver(&[Transport::Udp, Transport::Tcp]);
    assert_eq!(remotes(&resolver, "carrier.test").await, ["127.0.54.1:5083"]);
    assert_eq!(server.asked("SRV"), 1);
    assert_eq!(remotes(&resolver, "b.carrier.test:5090").await, ["127.0.54.2:5090"]);
    assert_eq!((server.asked("NAPTR"), server.asked("SRV")), (0, 1));
}

#[tokio::test]
async fn weights_share_the_load() {
    let server = Server::start(zone()).await;
    let resolver = server.resolver(&[Transport::Udp]);
    let mut light = 0;
    for seed in 0..400 {
        let targets = over_udp(&resolver, "shared.test", seed).await.expect("found");
        assert_eq!(targets.len(), 2, "the other one is there to fail over to");
        light += u32::from(targets[0].address.ip() == IpAddr::from([127, 0, 54, 2]));
    }
    assert!((10..100).contains(&light), "{light}");
    assert_eq!(server.asked("SRV"), 1, "the rest came from the cache");
}

#[tokio::test]
async fn a_literal_address_needs_no_query() {
    let server = Server::start(zone()).await;
    let resolver = server.resolver(&[Transport::Udp]);
    for (host, port) in [("127.0.54.7", None), ("127.0.54.9", Some(5070))] {
        let targets = resolver.targets(host, port, None, 1).await.expect("nobody is asked");
        let expected = SocketAddr::new(host.parse().expect("an address"), port.unwrap_or(5060));
        assert_eq!(targets, [ResolvedTarget { transport: Transport::Udp, address: expected }]);
    }
    assert_eq!(server.asked.lock().len(), 0);
}

#[tokio::test]
async fn negative_answer_is_cached() {
    let server = Server::start(zone()).await;
    let resolver = server.resolver(&[Transport::Udp]);
    assert_eq!(over_udp(&resolver, "nowhere.test", 1).await, Err(ResolveError::Nowhere));
    let asked = server.asked.lock().len();
    assert_eq!(over_udp(&resolver, "nowhere.test", 2).await, Err(ResolveError::Nowhere));
    assert_eq!(server.asked.lock().len(), asked, "negative answers are kept");
}

#[tokio::test]
async fn resolution_in_an_unresponsive_zone_times_out() {
    let server = Server::start(zone()).await;
    let resolver = server.resolver(&[Transport::Udp]);
    let begun = tokio::time::Instant::now();
    assert_eq!(over_udp(&resolver, "silent.test", 1).await, Err(ResolveError::Unanswered));
    testenv::timing::within("a silent zone", begun.elapsed(), RESOLVE_TIMEOUT + Duration::from_secs(1));
}

#[tokio::test]
async fn targets_are_bounded() {
    let server = Server::start(zone()).await;
    let targets = over_udp(&server.resolver(&[Transport::Udp]), "wide.test", 1).await.expect("found");
    assert_eq!(targets.len(), MAX_RESOLVED_TARGETS);
    assert_eq!(targets[0].address.port(), 6000);
}

async fn remotes(resolver: &Resolver, host: &str) -> Vec<String> {
    let targets = over_udp(resolver, host, 1).await.unwrap_or_default();
    targets.iter().map(|target| target.address.to_string()).collect()
}

#[tokio::test]
async fn domain_is_used_as_a_host_only_without_srv_records() {
    let server = Server::start(zone()).await;
    let resolver = server.resolver(&[Transport::Udp]);
    assert_eq!(remotes(&resolver, "late.test").await, ["127.0.54.2:5071"], "a late answer is one");
    assert_eq!(remotes(&resolver, "a.carrier.test").await, ["127.0.54.1:5060"], "there is none");
    *server.behaviour.lock() = Behaviour::Broken;
    assert!(remotes(&resolver, "c.carrier.test").await.is_empty(), "nobody could say");
    assert!(server.asked("SRV _sip._udp.c.carrier") > 0 && server.asked("A c.carrier") == 0);
}

#[tokio::test]
async fn srv_records_of_an_alias_are_found() {
    let server = Server::start(zone()).await;
    let resolver = server.resolver(&[Transport::Udp]);
    assert_eq!(remotes(&resolver, "customer.test").await, ["127.0.54.1:5083"]);
    assert_eq!(
        remotes(&resolver, "far.test").await,
        ["127.0.54.1:5083"],
        "also where the server leaves the rest to us"
    );
}

#[tokio::test]
async fn the_last_good_addresses_outlive_the_name_servers() {
    let server = Server::start(zone()).await;
    let resolver = server.resolver(&[Transport::Udp]);
    let known = ["127.0.54.1:5083"];
    assert_eq!(remotes(&resolver, "carrier.test").await, known);
    for behaviour in [Behaviour::Silent, Behaviour::Broken, Behaviour::Lying, Behaviour::Unrelated] {
        *server.behaviour.lock() = behaviour;
        tokio::time::pause();
        tokio::time::advance(Duration::from_secs(600)).await;
        tokio::time::resume();
        let begun = Instant::now();
        assert_eq!(remotes(&resolver, "carrier.test").await, known, "{behaviour:?}");
        testenv::timing::within("a stale answer", begun.elapsed(), RESOLVE_TIMEOUT / 2);
    }
    assert!(remotes(&resolver, "b.carrier.test:5060").await.is_empty(), "what was never known is not known");
}

#[tokio::test]
async fn current_address_outranks_deleted_srv_records() {
    let server = Server::start(zone()).await;
    let resolver = server.resolver(&[Transport::Udp]);
    for host in ["customer.test", "carrier.test"] {
        assert_eq!(remotes(&resolver, host).await, ["127.0.54.1:5083"]);
    }
    *server.behaviour.lock() = Behaviour::WithoutSrv;
    tokio::time::pause();
    tokio::time::advance(Duration::from_secs(600)).await;
    tokio::time::resume();
    assert_eq!(remotes(&resolver, "customer.test").await, ["127.0.54.9:5060"]);
    assert_eq!(remotes(&resolver, "carrier.test").await, ["127.0.54.1:5083"], "this name has no address");
}

#[tokio::test]
async fn name_servers_fail_over() {
    let (first, second) = (Server::start(zone()).await, Server::start(zone()).await);
    for behaviour in [Behaviour::Broken, Behaviour::Silent, Behaviour::Lying, Behaviour::Unrelated] {
        *first.behaviour.lock() = behaviour;
        let listeners = listeners(&[Transport::Udp], &["127.0.53.2:5060"]);
        let resolver = Resolver::new(&[first.address, second.address], listeners);
        assert_eq!(remotes(&resolver, "carrier.test").await, ["127.0.54.1:5083"], "{behaviour:?}");
        assert_eq!(
            remotes(&resolver, "a.carrier.test").await,
            ["127.0.54.1:5060"],
            "it has no SRV records: {behaviour:?}"
        );
    }
}

#[tokio::test]
async fn addresses_of_one_family_do_not_wait_for_the_other() {
    let server = Server::start(zone()).await;
    let both = Resolver::new(&[server.address], listeners(&[Transport::Udp], &["127.0.53.2:5060", "[::1]:5060"]));
    let begun = Instant::now();
    assert_eq!(remotes(&both, "six.test:5060").await, ["127.0.54.6:5060"]);
    testenv::timing::within("one address family", begun.elapsed(), Duration::from_millis(500));
    let asked = server.asked("AAAA");
    assert_eq!(remotes(&server.resolver(&[Transport::Udp]), "six.test:5060").await, ["127.0.54.6:5060"]);
    assert_eq!(server.asked("AAAA"), asked, "who has no IPv6 asks for none");
}

#[tokio::test]
async fn a_target_in_a_silent_zone_leaves_the_others_their_time() {
    let server = Server::start(zone()).await;
    assert_eq!(remotes(&server.resolver(&[Transport::Udp]), "mixed.test").await, ["127.0.54.1:5060"]);
}

#[tokio::test]
async fn a_failed_resolution_reports_why() {
    let server = Server::start(zone()).await;
    let resolver = server.resolver(&[Transport::Udp]);
    let why = async |host, port, transport| {
        resolver.targets(host, port, Some(transport), 1).await.map(drop).expect_err("nowhere").to_string()
    };
    assert_eq!(why("nowhere.test", None, Transport::Udp).await, "name does not resolve");
    let tcp = why("carrier.test", None, Transport::Tcp).await;
    assert!(tcp.contains("has no listener"), "there is no listener for TCP: {tcp}");
    *server.behaviour.lock() = Behaviour::Broken;
    assert_eq!(why("gone.test", None, Transport::Udp).await, "no name server answers");
    assert_eq!(why("gone.test", Some(5060), Transport::Udp).await, "no name server answers");
}
