//! The registration with a carrier follows failures of sites and routes.

use std::net::{IpAddr, UdpSocket};
use std::time::{Duration, Instant};

use tests::cluster::{BETA, CARRIER_PORT};
use tests::timing::eventually;
use tests::{Cluster, Lab, Tool};

/// A refresh, its timeout, and the next node's turn.
const WAIT_TIMEOUT: Duration = Duration::from_secs(40);

/// A registrar that challenges, and answers only while a test waits for it.
struct Carrier {
    socket: UdpSocket,
    /// Contacts with the end of their granted time, the latest last. They are kept beyond it.
    bindings: Vec<(String, Instant)>,
    max_bindings: usize,
    granted: Duration,
    /// The number of answered requests without a Contact.
    fetches: usize,
}

impl Carrier {
    fn new(lab: &Lab, cluster: &Cluster<'_>, max_bindings: usize) -> Self {
        let at = format!("{}:{CARRIER_PORT}", lab.host(BETA));
        let socket = UdpSocket::bind(&at).expect("a free address");
        socket.set_nonblocking(true).expect("a socket");
        let register = format!("{{ registrar = '{at}', username = 'us', password = 'our-secret' }}");
        let gateways = format!("[{{ address = '{at}', ping_seconds = 0 }}]");
        let trunk = format!("[[trunk]]\nname = 'itsp'\n[trunk.egress]\ngateways = {gateways}\nregister = {register}\n");
        cluster.wait_revision(cluster.apply("fra-1", &trunk), WAIT_TIMEOUT);
        Self { socket, bindings: Vec::new(), max_bindings, granted: Duration::from_secs(4), fetches: 0 }
    }

    /// Answers the waiting requests. Returns the source of the last that has added or refreshed a binding.
    fn serve(&mut self) -> Option<IpAddr> {
        let (mut buffer, mut bound) = ([0; 2048], None);
        while let Ok((length, from)) = self.socket.recv_from(&mut buffer) {
            let request = tests::datagram::parse(&buffer[..length]);
            let contact = request.header("Contact");
            let head = if request.header("Authorization").is_empty() {
                "401 Unauthorized\r\nWWW-Authenticate: Digest realm=\"itsp\", nonce=\"1\""
            } else if contact.is_empty() {
                self.fetches += 1;
                "200 OK"
            } else {
                self.bindings.retain(|(known, _)| known != contact);
                match request.header("Expires") {
                    "0" => "200 OK",
                    _ if self.bindings.len() == self.max_bindings => "403 Too Many Contacts",
                    _ => {
                        self.bindings.push((contact.to_owned(), Instant::now() + self.granted));
                        bound = Some(from.ip());
                        "200 OK"
                    }
                }
            };
            let listed = self.bindings.iter().map(|(contact, end)| {
                let left = end.saturating_duration_since(Instant::now());
                format!("Contact: {contact};expires={}", left.as_millis().div_ceil(1000))
            });
            let head = std::iter::once(head.to_owned()).chain(listed).collect::<Vec<_>>().join("\r\n");
            // A cut link makes this fail.
            let _ = self.socket.send_to(request.response(&head, "r", "").as_bytes(), from);
        }
        bound
    }

    /// Waits until a node other than `former` has registered and refreshed, and returns its name.
    #[track_caller]
    fn wait_holder(&mut self, cluster: &Cluster<'_>, former: &str) -> String {
        let mut seen = Vec::new();
        let is_steady = eventually(WAIT_TIMEOUT, || {
            let source = self.serve();
            seen.extend(cluster.members().iter().filter(|it| Some(it.node().ip()) == source).map(|it| it.name()));
            matches!(seen[..], [.., one, other] if one == other && one != former)
        });
        assert!(is_steady, "{seen:?}, {:?}\n{}", self.bindings, cluster.logs());
        seen[seen.len() - 1].to_owned()
    }
}

#[test]
fn a_dead_site_s_binding_is_replaced_and_the_last_site_registers_without_quorum() {
    let lab = Lab::shared();
    let mut cluster = Cluster::serving(&lab);
    let mut carrier = Carrier::new(&lab, &cluster, 1);
    let first = carrier.wait_holder(&cluster, "");
    cluster.kill(&first);
    let second = carrier.wait_holder(&cluster, &first);
    carrier.max_bindings = 2;
    cluster.kill(&second);
    carrier.wait_holder(&cluster, &second);
    assert_eq!(carrier.bindings.len(), 2, "without a quorum, the other binding may be the majority's");
}

#[test]
#[ignore = "a variation of a fault that another test covers"]
fn an_isolated_site_leaves_the_registration_with_the_majority() {
    if !tests::has(Tool::Nft) {
        return;
    }
    let lab = Lab::shared();
    let mut cluster = Cluster::serving(&lab);
    let mut carrier = Carrier::new(&lab, &cluster, 2);
    let holder = carrier.wait_holder(&cluster, "");
    carrier.granted = Duration::from_secs(300);
    assert!(eventually(WAIT_TIMEOUT, || carrier.serve().is_some()));
    let isolated = if holder == "fra-1" { "ams-1" } else { "fra-1" };
    let source = cluster.member(isolated).node().ip();
    let others: Vec<_> = cluster.members().iter().map(|it| it.node().ip()).filter(|ip| *ip != source).collect();
    for other in others {
        cluster.cut_from(isolated, other);
    }
    // Probes of a node's SIP port come from the host's default address, and would show that it still runs.
    for node in ["fra-1", "lon-1", "ams-1"] {
        cluster.cut_from(node, IpAddr::from([127, 0, 0, 1]));
    }
    // The isolated node decides on its second fetch.
    let is_renewed = eventually(WAIT_TIMEOUT, || {
        let (has_decided, bound) = (carrier.fetches >= 2, carrier.serve());
        assert_ne!(bound, Some(source), "the isolated node has registered");
        has_decided && bound.is_some()
    });
    assert!(is_renewed, "{} fetches\n{}", carrier.fetches, cluster.logs());
    assert_eq!(carrier.bindings.len(), 1);
}

#[test]
#[ignore = "a variation of a fault that another test covers"]
fn another_site_registers_when_one_loses_its_route_to_the_carrier() {
    if !tests::has(Tool::Nft) {
        return;
    }
    let lab = Lab::shared();
    let mut cluster = Cluster::serving(&lab);
    let mut carrier = Carrier::new(&lab, &cluster, 1);
    let first = carrier.wait_holder(&cluster, "");
    cluster.cut_from(&first, lab.host(BETA));
    carrier.wait_holder(&cluster, &first);
    assert!(cluster.member(&first).is_ready(), "one carrier is no reason to drain");
}
