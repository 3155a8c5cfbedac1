//! Joins two calls of a running node (RFC 5589 §7). Their messages to each other use no socket.

use crate::fixture::{EVENT_TIMEOUT, TestNode};
use bytes::Bytes;
use std::fmt::Write;
use std::net::Ipv4Addr;
use std::time::Duration;
use testkit::{Agent, AgentScript};
use tokio::net::UdpSocket;
use tokio::time::{Instant, sleep};

const ALICE: usize = 0;
const BOB: usize = 1;
const CAROL: usize = 2;
/// Bob's second line.
const LINE_TWO: usize = 3;

/// User agents, each on a socket of its own.
struct Phones {
    sockets: Vec<UdpSocket>,
    agents: Vec<Agent>,
}

impl Phones {
    /// Lets them work until something holds.
    async fn until(&mut self, what: &str, holds: impl Fn(&[Agent]) -> bool) {
        let deadline = Instant::now() + EVENT_TIMEOUT;
        while !holds(&self.agents) {
            assert!(Instant::now() < deadline, "never happened: {what}");
            let mut buffer = vec![0; 65_536];
            for (agent, socket) in self.agents.iter_mut().zip(&self.sockets) {
                let now = supervise::now();
                while let Ok((length, from)) = socket.try_recv_from(&mut buffer) {
                    agent.receive(now, from, Bytes::copy_from_slice(&buffer[..length]));
                }
                if agent.poll_timeout().is_some_and(|due| due <= now.mono) {
                    agent.handle_timeout(now);
                }
                for (to, bytes) in agent.drain() {
                    socket.send_to(&bytes, to).await.expect("sends");
                }
            }
            sleep(Duration::from_millis(2)).await;
        }
    }
}

#[tokio::test]
async fn a_party_of_two_calls_joins_them() {
    let bench = TestNode::start(67, 41_700, Vec::new(), "").await;
    let mut sockets = Vec::new();
    let mut tables = String::from("[[account]]\nname = \"acme\"\ncurrency = \"EUR\"\n");
    for (last, name) in (201..).zip(["one", "two", "three", "four"]) {
        let socket = UdpSocket::bind((Ipv4Addr::new(127, 0, 71, last), 0)).await.expect("a port");
        let at = socket.local_addr().expect("bound");
        write!(
            tables,
            "[[trunk]]\nname = \"{name}\"\naccount = \"acme\"\n[trunk.ingress]\nfrom = [\"{}/32\"]\nplan = \"all\"\n\
             caller_policy = \"pass\"\n[trunk.egress]\ngateways = [ {{ address = \"{at}\" }} ]\n",
            at.ip()
        )
        .expect("written");
        sockets.push(socket);
    }
    tables += "[[plan]]\nname = \"all\"\norder = \"priority\"\n[[plan.route]]\nprefix = \"44\"\ntrunks = [\"two\"]\n\
               [[plan.route]]\nprefix = \"49\"\ntrunks = [\"three\"]\n";
    bench.apply(&tables).await;
    let agent =
        |socket: &UdpSocket| Agent::new(socket.local_addr().expect("bound"), bench.address, AgentScript::default());
    let agents = sockets.iter().map(agent).collect();
    let mut phones = Phones { sockets, agents };

    phones.agents[ALICE].call(supervise::now(), "442071230000");
    phones.agents[LINE_TWO].call(supervise::now(), "4930123456");
    phones.until("both calls are up", |agents| agents.iter().all(Agent::is_talking)).await;
    let target = format!("<sip:4930123456@{}?Replaces={}>", bench.address, phones.agents[LINE_TWO].replaces());
    phones.agents[BOB].refer(supervise::now(), &target);
    phones.until("Bob is free", |agents| agents[BOB].seen.ended && agents[LINE_TWO].seen.ended).await;
    assert_eq!(phones.agents[BOB].seen.notified.last(), Some(&(200, true)));
    assert!(phones.agents[ALICE].is_talking() && phones.agents[CAROL].is_talking());
    assert_eq!(bench.node.active_call_count(), 2, "the calls stay two");
    phones.agents[CAROL].hang_up(supervise::now());
    phones.until("Alice hears of it", |agents| agents[ALICE].seen.ended).await;
    bench.stop().await;
}
