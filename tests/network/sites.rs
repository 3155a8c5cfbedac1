//! The network of the matrix: three sites, a carrier, and one peer of each kind.

use std::net::Ipv4Addr;
use std::time::Duration;

use tests::Lab;
use tests::network::{Host, Network, Peer, Profile, Recovery, Server, Transport, wait_formed};
use tests::tables::PORT;

pub(crate) const FRA: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 11);
/// The site that fails, and at which all peers are registered.
pub(crate) const LON: Ipv4Addr = Ipv4Addr::new(198, 51, 100, 11);
pub(crate) const AMS: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 11);
pub(crate) const CARRIER: Ipv4Addr = Ipv4Addr::new(198, 51, 100, 20);
pub(crate) const TRUNK: Ipv4Addr = Ipv4Addr::new(198, 51, 100, 30);
const PBX: Ipv4Addr = Ipv4Addr::new(198, 51, 100, 40);
/// The public address of the office's router, and its LAN.
pub(crate) const OFFICE: Ipv4Addr = Ipv4Addr::new(198, 51, 100, 50);
pub(crate) const OFFICE_GATEWAY: Ipv4Addr = Ipv4Addr::new(192, 168, 1, 1);
pub(crate) const DESK: Ipv4Addr = Ipv4Addr::new(192, 168, 1, 10);
/// Every public address that is not a site's.
pub(crate) const PARTNERS: [Ipv4Addr; 4] = [CARRIER, TRUNK, PBX, OFFICE];
pub(crate) const ONE_WAY_DELAY: Duration = Duration::from_millis(30);
/// A number that is routed to the carrier.
pub(crate) const EXTERNAL_NUMBER: &str = "+447700900123";
/// The opening balance of the account, in millionths.
pub(crate) const BALANCE_MICROS: i64 = 1_000_000_000;
/// FreePBX's default pause after a failed registration.
const PBX_RETRY: Recovery = Recovery::Retry(Duration::from_secs(60));

/// A kind of peer: a row of the manual's table.
#[derive(Debug)]
pub(crate) struct PeerKind {
    pub title: &'static str,
    pub name: &'static str,
    address: (Ipv4Addr, u16),
    pub transport: Transport,
    pub recovery: Option<Recovery>,
}

pub(crate) static PEER_KINDS: [PeerKind; 8] = {
    use Recovery::{Never, NextServer};
    use Transport::{Tcp, Tls, Udp, WebSocket};
    [
        PeerKind::new("Trunk, UDP, public address", "trunk", (TRUNK, PORT), Udp, None),
        PeerKind::new("Phone, UDP, NAT, fails over", "udp", (DESK, 5062), Udp, Some(NextServer)),
        PeerKind::new("Phone, UDP, NAT, does not fail over", "idle", (DESK, 5064), Udp, Some(Never)),
        PeerKind::new("Phone, TCP, NAT, fails over", "tcp", (DESK, 0), Tcp, Some(NextServer)),
        PeerKind::new("Phone, TLS, NAT, fails over", "tls", (DESK, 0), Tls, Some(NextServer)),
        PeerKind::new("WebSocket client, NAT, fails over", "ws", (DESK, 0), WebSocket, Some(NextServer)),
        PeerKind::new("PBX, TCP, public address, one server", "pbx-tcp", (PBX, PORT), Tcp, Some(PBX_RETRY)),
        PeerKind::new("PBX, TLS, NAT, one server", "pbx-tls", (DESK, 0), Tls, Some(PBX_RETRY)),
    ]
};

impl PeerKind {
    const fn new(
        title: &'static str,
        name: &'static str,
        address: (Ipv4Addr, u16),
        transport: Transport,
        recovery: Option<Recovery>,
    ) -> Self {
        Self { title, name, address, transport, recovery }
    }

    /// Whether another site can reach it, or it goes to one by itself.
    pub(crate) fn outlives_its_site(&self) -> bool {
        self.address.0 != DESK || self.recovery == Some(Recovery::NextServer)
    }

    /// Its DID.
    pub(crate) fn number(&self) -> String {
        format!("+4420712300{:02}", PEER_KINDS.iter().take_while(|kind| kind.name != self.name).count())
    }

    /// Starts it on a host that has its address. A PBX knows only the first of `servers`.
    pub(crate) fn start(&self, lab: &Lab, host: &Host, servers: &[Ipv4Addr]) -> Peer {
        let Self { name, address, transport, recovery, .. } = *self;
        let profile =
            Profile { name: name.into(), address: address.into(), transport, servers: servers.into(), recovery };
        Peer::start(lab, host, &profile)
    }

    /// Its rows of the tables.
    fn rows(&self) -> String {
        let (name, number, address) = (self.name, self.number(), self.address.0);
        let row = format!("name = '{name}'\naccount = 'acme'");
        let (table, keys) = match self.recovery {
            None => ("trunk", format!("ingress = {{ from = ['{address}'], plan = 'retail' }}\n{}", egress(address))),
            Some(Recovery::Retry(_)) => (
                "trunk",
                format!("ingress = {{ username = '{name}', password = '{name}', registers = true, plan = 'retail' }}"),
            ),
            Some(Recovery::Never | Recovery::NextServer) => {
                ("user", format!("password = '{name}'\ncaller = '{number}'"))
            }
        };
        format!(
            "[[{table}]]\n{row}\n{keys}\n[[number]]\nnumber = '{number}'\naccount = 'acme'\nto = '{table}:{name}'\n"
        )
    }
}

/// A prepaid account `acme` that has a peer of each kind, and a carrier.
pub(crate) fn tables() -> String {
    let peers: String = PEER_KINDS.iter().map(PeerKind::rows).collect();
    format!(
        "[[account]]\nname = 'acme'\ncurrency = 'EUR'\nbilling = 'prepaid'\nbalance = '{}'\nplan = 'retail'\n\
         sell_deck = 'retail'\nwithout_ledger = 'allow'\n\
         [[deck]]\nname = 'retail'\ncurrency = 'EUR'\n[[deck.rate]]\nprefix = '44'\nrate = '0.6173'\n\
         [[plan]]\nname = 'retail'\n[[plan.route]]\nprefix = '44'\ntrunks = ['carrier']\n\
         [[trunk]]\nname = 'carrier'\ningress.from = ['{CARRIER}']\n{}\n{peers}",
        BALANCE_MICROS / 1_000_000,
        egress(CARRIER)
    )
}

fn egress(gateway: Ipv4Addr) -> String {
    format!("egress.gateways = [{{ address = '{gateway}:{PORT}', ping_seconds = 2 }}]")
}

/// The `node.toml` of the first node of a site. The node at [`FRA`] founds the cluster.
pub(crate) fn config(site: &str, address: Ipv4Addr) -> String {
    let join = if address == FRA { String::new() } else { format!("'{FRA}:7060'") };
    format!(
        "[node]\nname = '{site}-1'\nsite = '{site}'\n\
         [sip]\nudp = '{address}:5060'\ntcp = '{address}:5060'\nws = '{address}:8080'\ntls.listen = '{address}:5061'\n\
         [media]\naddress = '{address}'\nworkers = 1\n\
         [cluster]\nlisten = '{address}:7060'\njoin = [{join}]\n"
    )
}

/// Installs the first node of each site on a host with a public address.
pub(crate) fn install<'lab>(lab: &'lab Lab, network: &Network, sites: &[(&str, Ipv4Addr)]) -> Vec<Server<'lab>> {
    let install = |&(site, address)| Server::install(lab, network.host(address), address, &config(site, address));
    sites.iter().map(install).collect()
}

pub(crate) fn carrier(lab: &Lab, network: &Network) -> Peer {
    PeerKind::new("", "carrier", (CARRIER, PORT), Transport::Udp, None).start(lab, &network.host(CARRIER), &[])
}

/// The running cluster with its peers.
pub(crate) struct Sites<'lab> {
    pub network: &'lab Network,
    /// At [`FRA`], [`LON`] and [`AMS`].
    pub servers: Vec<Server<'lab>>,
    pub carrier: Peer,
    /// In the order of [`PEER_KINDS`].
    pub peers: Vec<Peer>,
}

impl<'lab> Sites<'lab> {
    pub(crate) fn start(lab: &'lab Lab, network: &'lab Network, one_way: Duration) -> Self {
        let mut servers = install(lab, network, &[("fra", FRA), ("lon", LON), ("ams", AMS)]);
        network.delay(&[FRA, LON, AMS], one_way);
        let desk = network.office(OFFICE, OFFICE_GATEWAY).host(DESK);
        let start = |kind: &PeerKind| {
            let host = if kind.address.0 == DESK { desk.clone() } else { network.host(kind.address.0) };
            kind.start(lab, &host, &[LON, FRA, AMS])
        };
        let (carrier, peers) = (carrier(lab, network), PEER_KINDS.iter().map(start).collect());
        wait_formed(&mut servers);
        servers[0].apply(&tables(), &servers);
        Self { network, servers, carrier, peers }
    }

    pub(crate) fn peer(&self, kind: &PeerKind) -> &Peer {
        &self.peers[PEER_KINDS.iter().take_while(|other| other.name != kind.name).count()]
    }

    /// The node of the site that fails.
    pub(crate) fn victim(&mut self) -> &mut Server<'lab> {
        &mut self.servers[1]
    }
}
