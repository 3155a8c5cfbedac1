//! A small internet made of network namespaces: hosts with routed addresses, NAT routers, latency and packet filters.
//!
//! One namespace is the backbone, and every public address is routed through it. Nothing links it to the machine's own
//! network. The namespaces have no names and no mounts: the kernel removes each with its last process and descriptor.

mod delay;
mod host;
mod peer;
mod server;

pub use host::Host;
pub use peer::{Call, CallState, Peer, Profile, Recovery, Transport};
pub use server::{Server, wait_formed};

use std::cell::{Cell, RefCell};
use std::net::Ipv4Addr;
use std::ops::Range;
use std::process::Command;
use std::time::Duration;

use delay::DelayLine;

/// The backbone's address on every link to it.
const BACKBONE: &str = "100.64.0.1";
/// Turns a host into a router. Reverse path filtering would drop the packets that return from a delay line.
const ENABLE_FORWARDING: &str =
    "cd /proc/sys/net/ipv4; echo 1 > ip_forward; for f in conf/*/rp_filter; do echo 0 > $f; done";
/// The UDP checksum's place in an IPv4 packet without options. Zero means that there is none (RFC 768).
const UDP_CHECKSUM_BYTES: Range<usize> = 26..28;

/// Whether this user can build a [`Network`].
pub(crate) fn is_available() -> bool {
    let probe = "ip link add one type veth && ip tuntap add dev two mode tun && nft add table ip probe";
    Command::new("unshare").args(["--net", "sh", "-c", probe]).output().is_ok_and(|output| output.status.success())
}

/// The backbone, to which hosts and routers are attached.
pub struct Network {
    delays: RefCell<Vec<DelayLine>>,
    backbone: Host,
    /// No process runs on a router, so only this keeps its namespace alive.
    routers: RefCell<Vec<Host>>,
    interfaces: Cell<u32>,
}

/// An Ethernet segment behind a router.
pub struct Lan<'network> {
    network: &'network Network,
    router: Host,
    gateway: Ipv4Addr,
}

impl Default for Network {
    fn default() -> Self {
        let backbone = Host::create();
        backbone.run(&format!(
            "{ENABLE_FORWARDING}; nft 'add table ip faults; add chain ip faults forward {{ type filter hook forward priority 0; }}'"
        ));
        Self { delays: RefCell::default(), backbone, routers: RefCell::default(), interfaces: Cell::new(0) }
    }
}

impl Network {
    /// A host with a public address.
    pub fn host(&self, address: Ipv4Addr) -> Host {
        let (host, link) = (Host::create(), self.interface());
        self.backbone.run(&format!(
            "ip link add {link} up type veth peer name eth0 netns {}
             ip address add {BACKBONE}/32 dev {link}; ip route add {address} dev {link}",
            host.path()
        ));
        host.run(&format!(
            "ip address add {address}/32 dev eth0; ip link set eth0 up
             ip route add default via {BACKBONE} dev eth0 onlink"
        ));
        host
    }

    /// An office LAN behind a masquerading router. Only replies get in: filtering depends on the remote address and
    /// port (RFC 4787 §5).
    pub fn office(&self, public: Ipv4Addr, gateway: Ipv4Addr) -> Lan<'_> {
        let lan = self.lan(self.host(public), gateway);
        lan.router.run(
            "nft 'add table ip office
             add chain ip office source { type nat hook postrouting priority 100; }
             add rule ip office source oifname eth0 masquerade
             add chain ip office input { type filter hook input priority 0; }
             add rule ip office input iifname eth0 drop'",
        );
        lan
    }

    /// A cloud machine: its interface has the private address, and 1:1 NAT maps the public one to it. As at most
    /// providers, it cannot reach its own public address.
    pub fn cloud_host(&self, public: Ipv4Addr, private: Ipv4Addr) -> Host {
        let lan = self.lan(self.host(public), first_of_subnet(private));
        lan.router.run(&format!(
            "nft 'add table ip cloud
             add chain ip cloud destination {{ type nat hook prerouting priority -100; }}
             add rule ip cloud destination iifname eth0 dnat to {private}
             add chain ip cloud source {{ type nat hook postrouting priority 100; }}
             add rule ip cloud source oifname eth0 snat to {public}'"
        ));
        lan.host(private)
    }

    /// A public /24 on one Ethernet segment, within which an address can move from host to host.
    pub fn segment(&self, gateway: Ipv4Addr) -> Lan<'_> {
        self.lan(self.backbone.clone(), gateway)
    }

    /// A /24 without a link to the backbone.
    pub fn island(&self, gateway: Ipv4Addr) -> Lan<'_> {
        self.lan(Host::create(), gateway)
    }

    /// Delays every packet between any two of these addresses by `one_way`.
    pub fn delay(&self, addresses: &[Ipv4Addr], one_way: Duration) {
        let pairs = addresses.iter().flat_map(|from| addresses.iter().map(move |to| (from, to)));
        let selectors = pairs.filter(|(from, to)| from != to).map(|(from, to)| format!("from {from} to {to}"));
        self.divert(selectors, one_way, |_| ());
    }

    /// Replaces `private` with `public` in the UDP datagrams that `public` sends to port 5060, like a SIP ALG. Both
    /// addresses must have the same length as text, so that no length field changes.
    pub fn rewrite_sip(&self, private: Ipv4Addr, public: Ipv4Addr) {
        let [old, new] = [private, public].map(|address| address.to_string().into_bytes());
        assert_eq!(old.len(), new.len(), "{private} and {public} differ in length");
        self.divert([format!("from {public} ipproto udp dport 5060")], Duration::ZERO, move |packet| {
            while let Some(start) = packet.windows(old.len()).position(|text| text == old) {
                packet[start..start + new.len()].copy_from_slice(&new);
                packet[UDP_CHECKSUM_BYTES].fill(0);
            }
        });
    }

    /// Routes the packets that match one of these `ip rule` selectors through a delay line.
    fn divert(
        &self,
        selectors: impl IntoIterator<Item = String>,
        delay: Duration,
        edit: impl Fn(&mut [u8]) + Send + 'static,
    ) {
        let device = self.interface();
        let table = 1000 + self.interfaces.get();
        self.delays.borrow_mut().push(DelayLine::new(&self.backbone, &device, delay, edit));
        let mut script = format!(
            "ip link set {device} up; ip route add default dev {device} table {table}
             ip rule add priority 1 iif {device} lookup main\n"
        );
        for selector in selectors {
            script += &format!("ip rule add priority 2 {selector} lookup {table}\n");
        }
        self.backbone.run(&script);
    }

    /// Silently drops all packets between two groups of addresses, in both directions.
    pub fn cut(&self, one: &[Ipv4Addr], other: &[Ipv4Addr]) {
        let [one, other] =
            [one, other].map(|group| group.iter().map(Ipv4Addr::to_string).collect::<Vec<_>>().join(","));
        self.backbone.run(&format!(
            "nft 'add rule ip faults forward ip saddr {{ {one} }} ip daddr {{ {other} }} drop
             add rule ip faults forward ip saddr {{ {other} }} ip daddr {{ {one} }} drop'"
        ));
    }

    /// Like [`Network::cut`], for those TCP and UDP ports of `host` that match an nft expression such as `!= 5060`.
    pub fn cut_ports(&self, host: Ipv4Addr, ports: &str, others: &[Ipv4Addr]) {
        let others = others.iter().map(Ipv4Addr::to_string).collect::<Vec<_>>().join(",");
        let rule = "add rule ip faults forward meta l4proto { tcp, udp }";
        self.backbone.run(&format!(
            "nft '{rule} ip saddr {host} th sport {ports} ip daddr {{ {others} }} drop
             {rule} ip daddr {host} th dport {ports} ip saddr {{ {others} }} drop'"
        ));
    }

    /// Undoes every [`Network::cut`].
    pub fn heal(&self) {
        self.backbone.run("nft flush chain ip faults forward");
    }

    fn lan(&self, router: Host, gateway: Ipv4Addr) -> Lan<'_> {
        router
            .run(&format!("ip link add lan up type bridge; ip address add {gateway}/24 dev lan; {ENABLE_FORWARDING}"));
        self.routers.borrow_mut().push(router.clone());
        Lan { network: self, router, gateway }
    }

    /// An unused interface name.
    fn interface(&self) -> String {
        self.interfaces.set(self.interfaces.get() + 1);
        format!("link{}", self.interfaces.get())
    }
}

impl Lan<'_> {
    /// The router of this segment.
    pub const fn router(&self) -> &Host {
        &self.router
    }

    /// A host on this segment; its interface is `eth0`.
    pub fn host(&self, address: Ipv4Addr) -> Host {
        let (host, link) = (Host::create(), self.network.interface());
        self.router.run(&format!("ip link add {link} up master lan type veth peer name eth0 netns {}", host.path()));
        host.run(&format!(
            "ip address add {address}/24 dev eth0; ip link set eth0 up; ip route add default via {}",
            self.gateway
        ));
        host
    }

    /// Gives `host` a further interface on this segment, and returns its name.
    pub fn attach(&self, host: &Host, address: Ipv4Addr) -> String {
        let link = self.network.interface();
        self.router
            .run(&format!("ip link add {link} up master lan type veth peer name to-{link} netns {}", host.path()));
        host.run(&format!("ip address add {address}/24 dev to-{link}; ip link set to-{link} up"));
        format!("to-{link}")
    }
}

fn first_of_subnet(address: Ipv4Addr) -> Ipv4Addr {
    let [a, b, c, _] = address.octets();
    Ipv4Addr::new(a, b, c, 1)
}
