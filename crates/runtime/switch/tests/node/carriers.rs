//! Gateway pings, and registration with carriers.

use crate::fixture::{Peer, TestNode, until};
use ::trunk::gateway::GatewayState;
use sip::digest::{Challenger, Credentials, DigestAlgorithm, DigestVerdict, Ha1};
use sip::{Message, Method, Name};
use std::net::SocketAddr;
use std::time::Duration;

const ACCOUNT: &str = "[[account]]\nname = \"acme\"\ncurrency = \"EUR\"\nbilling = \"postpaid\"\n";

fn pinged(gateway: &impl std::fmt::Display) -> String {
    format!(
        "{ACCOUNT}[[trunk]]\nname = \"alpha\"\naccount = \"acme\"\n[trunk.egress]\n\
         gateways = [ {{ address = \"{gateway}\", ping_seconds = 1 }} ]\n"
    )
}

fn registering(registrar: &str, password: &str) -> String {
    format!(
        "{ACCOUNT}[[trunk]]\nname = \"alpha\"\naccount = \"acme\"\n[trunk.egress]\n\
         gateways = [ {{ address = \"127.0.71.200:5060\" }} ]\n\
         register = {{ registrar = \"{registrar}\", username = \"u\", password = \"{password}\", expires = 60 }}\n"
    )
}

#[tokio::test]
async fn the_state_of_a_gateway_follows_its_answers() {
    let gateway = Peer::bind(20).await;
    let bench = TestNode::start(20, 41_100, Vec::new(), &pinged(&gateway.address)).await;
    let address = gateway.address.to_string();
    let state = || {
        let parts = bench.node.components();
        let standings = parts.trunks.list_statuses(&parts.tables.view());
        standings.first().and_then(|trunk| trunk.gateways.first()).map(|(_, state)| *state)
    };
    until("there before anything is known", || state() == Some(GatewayState::Unknown)).await;
    // Any response shows that it is alive.
    for code in [200, 404] {
        let (ping, from) = gateway.request(Method::Options).await;
        assert_eq!(ping.uri(), format!("sip:{address}"));
        gateway.answer(&ping, from, code, &[]).await;
    }
    // It goes silent, and comes back. Its pings are taken and thrown away, so that none of them is answered late.
    until("it answers", || state() == Some(GatewayState::Up)).await;
    while state() == Some(GatewayState::Up) {
        let _ = gateway.next(Duration::from_millis(100)).await;
    }
    assert_eq!(state(), Some(GatewayState::Down));
    assert_eq!(trouble(&bench).as_deref(), Some("does not answer"));
    while state() == Some(GatewayState::Down) {
        let (ping, from) = gateway.request(Method::Options).await;
        gateway.answer(&ping, from, 200, &[]).await;
    }
    bench.stop().await;
}

/// The gateway's last failure.
fn trouble(bench: &TestNode) -> Option<String> {
    let parts = bench.node.components();
    let standings = parts.trunks.list_statuses(&parts.tables.view());
    standings.first().and_then(|trunk| trunk.troubles.first()).map(|(_, trouble)| trouble.to_string())
}

#[tokio::test]
async fn gateway_rejection_and_dns_failure_are_distinguished() {
    let gateway = Peer::bind(24).await;
    let bench =
        TestNode::start(24, 41_180, vec![crate::name_server::serve(&[]).await], &pinged(&gateway.address)).await;
    let (ping, from) = gateway.request(Method::Options).await;
    gateway.answer(&ping, from, 503, &[]).await;
    until("it refuses", || trouble(&bench).as_deref() == Some("answers 503")).await;
    let (ping, from) = gateway.request(Method::Options).await;
    gateway.answer(&ping, from, 200, &[]).await;
    until("it is well", || trouble(&bench).is_none()).await;
    bench.apply(&pinged(&"gateway.carrier.test")).await;
    until("its name leads nowhere", || trouble(&bench).as_deref() == Some("name does not resolve")).await;
    bench.stop().await;
}

/// The registrar of a carrier.
struct Registrar {
    peer: Peer,
    challenger: Challenger,
    ha1: Ha1,
}

impl Registrar {
    async fn bind(host: u8) -> Self {
        Self {
            peer: Peer::bind(host).await,
            challenger: Challenger::new([7; 32], "carrier.test", Duration::from_secs(60)),
            ha1: Ha1::of_password("u", "carrier.test", "p"),
        }
    }

    /// Challenges until the digest is there; answers the request that passed.
    async fn passed(&self) -> (Message, SocketAddr) {
        loop {
            let (request, from) = self.peer.request(Method::Register).await;
            let wall = supervise::now().wall;
            let right = Credentials::of(&request, "carrier.test", false).is_some_and(|credentials| {
                let verdict = self.challenger.verify(
                    wall,
                    &credentials,
                    "REGISTER",
                    request.uri(),
                    &self.ha1,
                    DigestAlgorithm::Md5,
                );
                matches!(verdict, DigestVerdict::Valid { .. })
            });
            if right {
                return (request, from);
            }
            // As carriers do that know both.
            let both = [DigestAlgorithm::Md5, DigestAlgorithm::Sha256];
            let headers =
                both.map(|algorithm| (Name::WwwAuthenticate, self.challenger.challenge(wall, algorithm, false)));
            self.peer.answer(&request, from, 401, &headers).await;
        }
    }

    /// Responds with a 200 that lists another binding before ours.
    async fn accept(&self, request: &Message, from: SocketAddr, seconds: u32) {
        let ours = request.get(Name::Contact).expect("a Contact");
        let both = format!("<sip:other@192.0.2.1>;expires=3600, {ours};expires={seconds}");
        self.peer.answer(request, from, 200, &[(Name::Contact, both)]).await;
    }
}

fn is_registered(bench: &TestNode) -> Option<bool> {
    let view = bench.node.components().tables.view();
    bench.node.components().trunks.list_statuses(&view).first().and_then(|standing| standing.registered)
}

#[tokio::test]
async fn we_register_refresh_in_time_and_leave_when_the_node_stops() {
    let registrar = Registrar::bind(21).await;
    let tables = registering(&registrar.peer.address.to_string(), "p");
    let bench = TestNode::start(21, 41_120, Vec::new(), &tables).await;
    assert_eq!(is_registered(&bench), Some(false));
    let (first, from) = registrar.passed().await;
    assert_eq!((first.get(Name::Expires), from), (Some("60"), bench.address));
    // A granted expiry of two seconds triggers an early refresh; the other binding is ignored.
    registrar.accept(&first, from, 2).await;
    until("registered", || is_registered(&bench) == Some(true)).await;
    let (second, from) = registrar.passed().await;
    assert_eq!((first.call_id(), first.get(Name::Contact)), (second.call_id(), second.get(Name::Contact)));
    let numbers = [&first, &second].map(|request| request.cseq().expect("a CSeq").number);
    assert!(numbers[0] < numbers[1], "{numbers:?}");
    registrar.accept(&second, from, 60).await;
    let stopping = tokio::spawn(bench.stop());
    let (last, from) = registrar.passed().await;
    assert_eq!(last.get(Name::Expires), Some("0"));
    registrar.peer.answer(&last, from, 200, &[]).await;
    stopping.await.expect("stops");
}

#[tokio::test]
async fn deleted_trunk_unregisters() {
    let registrar = Registrar::bind(22).await;
    let tables = registering(&registrar.peer.address.to_string(), "p");
    let bench = TestNode::start(22, 41_140, Vec::new(), &tables).await;
    let (request, from) = registrar.passed().await;
    registrar.accept(&request, from, 60).await;
    until("registered", || is_registered(&bench) == Some(true)).await;
    let other = "[[trunk]]\nname = \"beta\"\naccount = \"acme\"\n[trunk.egress]\ngateways = [ { address = \"127.0.71.201:5060\" } ]\n";
    bench.declare(other, true).await;
    let (last, from) = registrar.passed().await;
    assert_eq!(last.get(Name::Expires), Some("0"));
    registrar.peer.answer(&last, from, 200, &[]).await;
    // Its actor has ended: what is pinged and registered from now on is nothing.
    assert!(registrar.peer.next(Duration::from_secs(3)).await.is_none());
    bench.stop().await;
}

#[tokio::test]
async fn rejected_register_leaves_the_trunk_unregistered_and_backs_off() {
    let registrar = Registrar::bind(23).await;
    let bench = TestNode::start(23, 41_160, Vec::new(), &registering(&registrar.peer.address.to_string(), "p")).await;
    let (request, from) = registrar.passed().await;
    registrar.peer.answer(&request, from, 403, &[]).await;
    assert!(registrar.peer.next(Duration::from_secs(2)).await.is_none(), "it waits before it tries again");
    assert_eq!(is_registered(&bench), Some(false));
    let parts = bench.node.components();
    let why = parts.trunks.list_statuses(&parts.tables.view())[0]
        .unregistered
        .map(switch::trunks::TrunkFault::describe_as_registration_failure);
    assert_eq!(why.as_deref(), Some("registration refused: 403"));
    bench.stop().await;
}

#[tokio::test]
async fn calls_follow_the_service_route() {
    let registrar = Registrar::bind(73).await;
    let caller = Peer::bind(74).await;
    let address = registrar.peer.address;
    let tables = format!(
        "{}[[trunk]]\nname = \"pbx\"\naccount = \"acme\"\n[trunk.ingress]\nfrom = [\"{}\"]\nplan = \"all\"\n\
         [[plan]]\nname = \"all\"\n[[plan.route]]\nprefix = \"\"\ntrunks = [\"alpha\"]\n",
        registering(&address.to_string(), "p").replace("127.0.71.200:5060", &address.to_string()),
        caller.address.ip()
    );
    let bench = TestNode::start(73, 41_740, Vec::new(), &tables).await;
    let (request, from) = registrar.passed().await;
    let mut response = sip::MessageBuilder::response(&request, 200, None, "registrar");
    response.add_as("Service-Route", format_args!("<sip:{address};lr;s=1>, <sip:core.test;lr>"));
    response.add(Name::Contact, format_args!("{};expires=60", request.get(Name::Contact).expect("a Contact")));
    registrar.peer.send(&response.finish(), from).await;
    until("registered", || is_registered(&bench) == Some(true)).await;
    let invite = caller
        .request_to(Method::Invite, &format!("sip:447700900000@{}", bench.address), "442071230000")
        .header(Name::Contact, format_args!("<sip:442071230000@{}>", caller.address))
        .finish();
    caller.send(&invite, bench.address).await;
    let (called, from) = registrar.peer.request(Method::Invite).await;
    let way: Vec<_> = called.values(Name::Route).collect();
    assert_eq!(way, [format!("<sip:{address};lr;s=1>"), "<sip:core.test;lr>".to_owned()]);
    registrar.peer.answer(&called, from, 486, &[]).await;
    bench.stop().await;
}
