//! Nodes with links to several networks that cannot reach each other.

use std::net::Ipv4Addr;
use std::time::Instant;

use tests::network::{Network, Peer, Profile, Server, Transport, wait_formed};
use tests::{Lab, Tool};

use crate::deployments::{survives, talk};
use crate::sites::{FRA, LON};

/// Each peer is routed over its own link, and its address suggests another one.
const PEERS: [(&str, [u8; 4]); 3] = [("pbx", [10, 1, 9, 9]), ("alpha", [203, 0, 113, 9]), ("beta", [10, 0, 9, 9])];

/// The first gateway of `beta` is dead, and in another network than the second.
const TABLES: &str = "
account = [{ name = 'acme', currency = 'EUR', billing = 'postpaid' }]
plan = [{ name = 'all', route = [{ prefix = '44', trunks = ['alpha'] }, { prefix = '33', trunks = ['beta'] }] }]
[[trunk]]
name = 'pbx'
account = 'acme'
ingress = { from = ['10.1.9.9'], plan = 'all', caller_policy = 'pass' }
[[trunk]]
name = 'alpha'
egress.gateways = ['203.0.113.9']
[[trunk]]
name = 'beta'
egress.gateways = [{ address = '203.0.113.9:5099' }, { address = '10.0.9.9', priority = 2 }]
egress.timeout_seconds = 2
";

/// The address of a host on a link. Each site numbers its links differently.
fn address(site: usize, link: usize, host: u8) -> Ipv4Addr {
    Ipv4Addr::new(10, ((link + site + 2) % 3) as u8, site as u8, host)
}

#[test]
fn addresses_follow_the_route_to_each_peer_also_after_a_takeover() {
    if !tests::has(Tool::Namespaces) {
        return;
    }
    let (lab, network) = (Lab::shared(), Network::default());
    let hosts = PEERS.map(|(_, [a, b, c, d])| network.island([a, b, c, 1].into()).host([a, b, c, d].into()));
    let mut servers = [(0, FRA), (1, LON)].map(|(site, public)| {
        let (host, mut own) = (network.host(public), vec![public]);
        for (link, (_, peer)) in PEERS.into_iter().enumerate() {
            let [router, far, primary, secondary] = [1, 2, 3, 4].map(|host| address(site, link, host));
            let lan = network.island(router);
            lan.attach(&hosts[link], far);
            let (device, peer) = (lan.attach(&host, primary), Ipv4Addr::from(peer));
            host.run(&format!("ip address add {secondary}/24 dev {device}; ip route add {peer} via {far}"));
            own.push(secondary);
        }
        let list = |port: &str| own.iter().map(|ip| format!("'{ip}{port}',")).collect::<String>();
        let join = if public == FRA { String::new() } else { format!("'{FRA}:7060'") };
        let config = format!(
            "[node]\nname = 'node-{site}'\nsite = 'site-{site}'\n[sip]\nudp = [{}]\n\
             [media]\naddress = [{}]\nports = [20000, 20099]\n[cluster]\nlisten = '{public}:7060'\njoin = [{join}]\n",
            list(":5060"),
            list("")
        );
        Server::install(&lab, host, public, &config)
    });
    let [pbx, alpha, beta] = [0, 1, 2].map(|index| {
        let (name, address) = (PEERS[index].0.into(), (PEERS[index].1, 5060).into());
        let profile = Profile { name, address, transport: Transport::Udp, servers: Vec::new(), recovery: None };
        Peer::start(&lab, &hosts[index], &profile)
    });
    wait_formed(&mut servers);
    servers[0].apply(TABLES, &servers);

    talk("direct", [&pbx, &alpha], "+447700900123", address(1, 0, 4));
    talk("second gateway", [&pbx, &beta], "+33142685300", address(1, 0, 4));
    servers[1].kill();
    let failure = Instant::now();
    survives("direct", [&pbx, &alpha], failure);
    survives("second gateway", [&beta, &pbx], failure);
}
