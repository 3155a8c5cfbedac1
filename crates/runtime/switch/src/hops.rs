//! Resolves configured gateways to next hops, and finds the names by which a peer is known. Only host names need DNS.

use ::call::input::NextHop;
use schema::{Gateway, Name, Trunk};
use sip::Transport;
use sip::locate::ResolvedTarget;
use smallvec::SmallVec;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::timeout;
use transport::resolver::{ResolveError, Resolver};

/// After one configured host name is found to resolve to a peer's address, how long to wait for the lookups of other
/// names. Other carriers' DNS zones may not respond.
const PEER_ALIAS_DNS_TIMEOUT: Duration = Duration::from_millis(100);

/// The next hops to which an attempt's INVITE can be sent, best first.
pub(crate) type NextHops = SmallVec<[NextHop; 1]>;

/// The lookup of one gateway's next hops.
enum HopLookup {
    Known(NextHop),
    Asked(JoinHandle<Result<Vec<NextHop>, ResolveError>>),
}

/// Resolves all gateways, in order. The transport is configured, so NAPTR is not queried (RFC 3263 §4.1); `seed`
/// spreads the load over SRV records of equal priority. With an outbound `proxy`, that is resolved instead.
///
/// # Errors
/// Returns the first gateway's error if none resolves.
pub(crate) async fn resolve_gateways(
    resolver: &Resolver,
    gateways: &[Gateway],
    proxy: Option<&Name>,
    seed: u64,
) -> Result<NextHops, ResolveError> {
    let search = |gateway: &Gateway| match literal_hop(gateway, proxy) {
        Some(hop) => HopLookup::Known(hop),
        None => {
            let resolver = resolver.clone();
            let gateway = gateway.clone();
            let proxy = proxy.cloned();
            // Resolve concurrently, so that a dead name server costs the call only one timeout.
            HopLookup::Asked(supervise::spawn(async move { look_up(&resolver, &gateway, proxy.as_ref(), seed).await }))
        }
    };
    let searches: Vec<HopLookup> = gateways.iter().map(search).collect();
    let mut hops = NextHops::new();
    let mut first = None;
    for search in searches {
        match search {
            HopLookup::Known(hop) => hops.push(hop),
            HopLookup::Asked(found) => match found.await.unwrap_or(Err(ResolveError::Unanswered)) {
                Ok(found) => hops.extend(found),
                Err(why) => first = first.or(Some(why)),
            },
        }
    }
    if hops.is_empty() { Err(first.unwrap_or(ResolveError::Nowhere)) } else { Ok(hops) }
}

async fn look_up(
    resolver: &Resolver,
    gateway: &Gateway,
    proxy: Option<&Name>,
    seed: u64,
) -> Result<Vec<NextHop>, ResolveError> {
    let first = first_hop(gateway, proxy);
    let (host, port) = first.host_port();
    let targets = resolver.targets(host, port, Some(transport_of(gateway)), seed).await?;
    Ok(targets.into_iter().map(|target| build_hop(gateway, proxy, target)).collect())
}

/// The next hops for these gateways, if none of them needs a DNS lookup.
#[must_use]
pub(crate) fn hops_without_dns(gateways: &[Gateway], proxy: Option<&Name>) -> Option<NextHops> {
    gateways.iter().map(|gateway| literal_hop(gateway, proxy)).collect()
}

fn literal_hop(gateway: &Gateway, proxy: Option<&Name>) -> Option<NextHop> {
    let first = first_hop(gateway, proxy);
    let (host, port) = first.host_port();
    let ip = host.parse().ok()?;
    let transport = transport_of(gateway);
    let address = SocketAddr::new(ip, port.unwrap_or(transport.default_port()));
    Some(build_hop(gateway, proxy, ResolvedTarget { transport, address }))
}

/// The outbound proxy of a trunk.
pub(crate) fn proxy_of(trunk: &Trunk) -> Option<&Name> {
    trunk.egress.as_ref()?.proxy.as_ref()
}

/// The host that receives the requests for a gateway: the outbound proxy, or the gateway itself.
pub(crate) fn first_hop(gateway: &Gateway, proxy: Option<&Name>) -> Gateway {
    Gateway { address: Arc::clone(proxy.unwrap_or(&gateway.address)), ..*gateway }
}

/// The [`first_hop`] of each gateway of a trunk.
pub(crate) fn first_hops(trunk: &Trunk) -> impl Iterator<Item = Gateway> {
    trunk.egress.iter().flat_map(|egress| &egress.gateways).map(|gateway| first_hop(gateway, proxy_of(trunk)))
}

fn build_hop(gateway: &Gateway, proxy: Option<&Name>, target: ResolvedTarget) -> NextHop {
    NextHop {
        gateway: Some(Arc::clone(&gateway.address)),
        host: Arc::clone(&gateway.address),
        uri: None,
        route: proxy.map(|proxy| NextHop::outbound_proxy_route(proxy, target.transport)),
        transport: target.transport,
        remote: target.address,
        flow: None,
        q: 0,
    }
}

/// Describes the registrar of `trunk`, or its outbound proxy, as a gateway, so that it can be resolved like one. `None`
/// if we do not register.
pub(crate) fn registrar_as_gateway(trunk: &Trunk) -> Option<Gateway> {
    let egress = trunk.egress.as_ref()?;
    let address = Arc::clone(egress.proxy.as_ref().unwrap_or(&egress.register.as_ref()?.registrar));
    Some(Gateway { address, transport: schema::Transport::Udp, priority: 1, weight: 1, ping_seconds: 0 })
}

/// The transport of REGISTER. A carrier may accept calls only on the transport of the registration, so it follows the
/// gateways unless it is configured. `None` leaves the choice to DNS (RFC 3263 §4.1).
pub(crate) fn registration_transport(trunk: &Trunk) -> Option<Transport> {
    let egress = trunk.egress.as_ref()?;
    let registrar = registrar_as_gateway(trunk)?;
    let of_same_host = || {
        let same = first_hops(trunk).filter(|hop| hop.host_port().0.eq_ignore_ascii_case(registrar.host_port().0));
        same.min_by_key(|hop| (hop.address != registrar.address, hop.priority)).map(|hop| hop.transport)
    };
    // UDP is the default of a gateway, so it says nothing about another host.
    let of_all = || {
        let first = egress.gateways.first()?.transport;
        (first != schema::Transport::Udp && egress.gateways.iter().all(|it| it.transport == first)).then_some(first)
    };
    let transport = egress.register.as_ref()?.transport.or_else(of_same_host).or_else(of_all)?;
    Some(transport_of(&Gateway { transport, ..registrar }))
}

fn is_secure(gateway: &Gateway) -> bool {
    gateway.transport == schema::Transport::Tls
}

/// The host names that the TLS certificate of `peer` is expected to have, according to the configuration of `trunks`.
/// Only configured names count, because names from DNS or from the peer itself prove nothing (RFC 5922 §4).
pub(crate) async fn names_of(trunks: &[Arc<Trunk>], resolver: &Resolver, peer: SocketAddr) -> Vec<Box<str>> {
    let mut names = names_of_gateways(trunks, resolver, peer).await;
    // Use this only if no gateway matches; otherwise any authorised caller could impersonate a carrier.
    if names.is_empty() {
        names.extend(trunks.iter().filter_map(|trunk| name_of_caller(trunk, peer)));
    }
    names
}

/// The certificate name configured for `trunk`, if that trunk may call us from the address `peer`. A node needs this
/// name to open its own TLS connection to the peer, for example after a takeover.
fn name_of_caller(trunk: &Trunk, peer: SocketAddr) -> Option<Box<str>> {
    let ingress = trunk.ingress.as_ref()?;
    let may_be_there = ingress.from.is_empty() || ingress.from.iter().any(|block| block.holds(peer.ip()));
    if may_be_there { ingress.certificate.as_deref().map(Box::from) } else { None }
}

async fn names_of_gateways(trunks: &[Arc<Trunk>], resolver: &Resolver, peer: SocketAddr) -> Vec<Box<str>> {
    let gateways = trunks.iter().flat_map(|trunk| first_hops(trunk));
    // DNS may select TLS for a registrar, regardless of the gateways' transport.
    let registrars = trunks.iter().filter_map(|trunk| registrar_as_gateway(trunk));
    let registrars = registrars.map(|registrar| Gateway { transport: schema::Transport::Tls, ..registrar });
    let secure = gateways.filter(is_secure).chain(registrars);
    let mut searches = JoinSet::new();
    for gateway in secure {
        let resolver = resolver.clone();
        searches.spawn(async move {
            let hops = resolve_gateways(&resolver, std::slice::from_ref(&gateway), None, 0).await.unwrap_or_default();
            let leads_there = hops.iter().any(|hop| hop.remote.ip() == peer.ip());
            leads_there.then(|| Box::<str>::from(gateway.host_port().0))
        });
    }
    let mut names = Vec::new();
    loop {
        let next = searches.join_next();
        let found =
            if names.is_empty() { next.await } else { timeout(PEER_ALIAS_DNS_TIMEOUT, next).await.unwrap_or_default() };
        match found {
            Some(Ok(Some(name))) if !names.contains(&name) => names.push(name),
            Some(_) => {}
            None => return names,
        }
    }
}

/// A gateway's configured transport.
fn transport_of(gateway: &Gateway) -> Transport {
    match gateway.transport {
        schema::Transport::Udp => Transport::Udp,
        schema::Transport::Tcp => Transport::Tcp,
        schema::Transport::Tls => Transport::Tls,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Instant;
    use tokio::net::UdpSocket;

    fn gateway(address: &str) -> Gateway {
        Gateway {
            address: Arc::from(address),
            transport: schema::Transport::Udp,
            priority: 1,
            weight: 1,
            ping_seconds: 0,
        }
    }

    fn remotes(hops: &NextHops) -> Vec<String> {
        hops.iter().map(|hop| hop.remote.to_string()).collect()
    }

    #[test]
    fn registration_follows_the_transport_of_the_gateways() {
        let transport = |gateways: &[Gateway], proxy: Option<&str>, transport| {
            let registrar = "ims.test".into();
            let username = "u".into();
            let password = "p".into();
            let row = schema::Registration {
                registrar,
                username,
                password,
                expires: 60,
                auth_username: None,
                transport,
                same_source: false,
            };
            let gateways = gateways.to_vec();
            let proxy = proxy.map(Name::from);
            let register = Some(row);
            let egress = schema::Egress { gateways, proxy, register, ..schema::Egress::default() };
            registration_transport(&Trunk { egress: Some(egress), ..Trunk::named("carrier") })
        };
        let tcp = |address: &str| Gateway { transport: schema::Transport::Tcp, priority: 0, ..gateway(address) };
        assert_eq!(transport(&[tcp("sbc.test")], None, None), Some(Transport::Tcp));
        assert_eq!(transport(&[tcp("sbc.test")], None, Some(schema::Transport::Udp)), Some(Transport::Udp));
        assert_eq!(transport(&[gateway("sbc.test")], None, None), None);
        let mixed = [gateway("ims.test"), tcp("sbc.test")];
        assert_eq!(transport(&mixed, None, None), Some(Transport::Udp));
        assert_eq!(transport(&mixed, Some("proxy.test:5060"), None), Some(Transport::Tcp));
    }

    #[test]
    fn addresses_need_no_resolver() {
        let gateways = [gateway("127.0.54.9:5070"), gateway("[::1]"), gateway("127.0.54.8")];
        let hops = hops_without_dns(&gateways, None).expect("all are addresses");
        assert_eq!(remotes(&hops), ["127.0.54.9:5070", "[::1]:5060", "127.0.54.8:5060"]);
        assert_eq!(hops_without_dns(&[gateway("127.0.54.9"), gateway("carrier.test")], None), None);
    }

    #[tokio::test]
    async fn silent_names_cost_a_call_one_timeout_and_do_not_delay_the_others() {
        // A name server that never answers.
        let silent = UdpSocket::bind("127.0.53.3:0").await.expect("a free port");
        let listener = "127.0.53.2:5060".parse().expect("an address");
        let resolver = Resolver::new(&[silent.local_addr().expect("bound")], [(Transport::Udp, listener)]);
        let begun = Instant::now();
        let gateways = ["one.test", "two.test", "three.test:5060", "127.0.54.2"].map(gateway);
        let hops = resolve_gateways(&resolver, &gateways, None, 1).await.expect("one is an address");
        assert_eq!(remotes(&hops), ["127.0.54.2:5060"]);
        testenv::timing::within("three silent names", begun.elapsed(), Duration::from_secs(5));
        assert_eq!(resolve_gateways(&resolver, &gateways[..1], None, 1).await, Err(ResolveError::Unanswered));
    }
    #[tokio::test]
    async fn a_peer_has_the_names_that_the_tables_give_its_address_over_tls() {
        let silent = UdpSocket::bind("127.0.53.4:0").await.expect("a free port");
        let listener = "127.0.53.2:5061".parse().expect("an address");
        let resolver = Resolver::new(&[silent.local_addr().expect("bound")], [(Transport::Tls, listener)]);
        let tls = |address: &str| Gateway { transport: schema::Transport::Tls, ..gateway(address) };
        let trunk = |name: &str, gateways: &[Gateway]| {
            let egress = schema::Egress { gateways: gateways.to_vec(), ..schema::Egress::default() };
            Arc::new(Trunk { egress: Some(egress), ..Trunk::named(name) })
        };
        let trunks = [
            trunk("plain", &[gateway("127.0.54.5")]),
            trunk("one", &[tls("127.0.54.2:5071"), tls("silent.test")]),
            trunk("other", &[tls("127.0.54.3")]),
        ];
        let names = async |peer: &str| names_of(&trunks, &resolver, peer.parse().expect("an address")).await;
        let begun = Instant::now();
        assert_eq!(names("127.0.54.2:5061").await.join(" "), "127.0.54.2", "whatever its port");
        testenv::timing::within("an address beside a silent name", begun.elapsed(), Duration::from_secs(1));
        assert!(names("127.0.54.5:5061").await.is_empty(), "it is known without TLS alone");
        let named = |from: &str| {
            let from = vec![from.parse().expect("a block")];
            let ingress = schema::Ingress { from, certificate: Some("pbx.test".into()), ..schema::Ingress::default() };
            Arc::new(Trunk { ingress: Some(ingress), ..Trunk::named("pbx") })
        };
        let callers = [named("127.0.54.0/24")];
        let peer = |address: &str| address.parse().expect("an address");
        assert_eq!(names_of(&callers, &resolver, peer("127.0.54.9:5061")).await.join(" "), "pbx.test");
        assert!(names_of(&callers, &resolver, peer("127.0.55.9:5061")).await.is_empty());
        let both = [named("127.0.54.0/24"), trunk("carrier", &[tls("127.0.54.9")])];
        assert_eq!(
            names_of(&both, &resolver, peer("127.0.54.9:5061")).await.join(" "),
            "127.0.54.9",
            "no caller stands in"
        );
    }
}
