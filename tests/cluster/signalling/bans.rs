//! Bans and replay detection across three nodes, through SIP, the API and the command line.

use std::cell::Cell;
use std::collections::VecDeque;
use std::time::{Duration, Instant};

use tests::agent::digest;
use tests::cluster::Member;
use tests::datagram::{DatagramSocket, request};
use tests::process::wait_until;
use tests::{Cluster, Lab, Page};

const WAIT_TIMEOUT: Duration = Duration::from_secs(10);
/// How long to wait for a response that should not come.
const NO_RESPONSE_WAIT: Duration = Duration::from_millis(300);

struct Phone {
    socket: DatagramSocket,
    serial: Cell<u32>,
}

impl Phone {
    fn new(lab: &Lab, host: u8) -> Self {
        Self { socket: DatagramSocket::bind(lab, host, 0), serial: Cell::new(0) }
    }

    /// Sends a new request with these header lines, and returns its final response.
    fn send(&self, node: &Member, method: &str, user: &str, headers: &str, limit: Duration) -> Option<String> {
        self.serial.set(self.serial.get() + 1);
        let call_id = format!("p{}n{}x", self.socket.address().port(), self.serial.get());
        let text =
            request(method, &node.sip(), self.socket.address(), &call_id).replace("441234@", &format!("{user}@"));
        self.socket.send(&node.sip(), text.replace("Contact:", &format!("{headers}Contact:")).as_bytes());
        let deadline = Instant::now() + limit;
        std::iter::from_fn(|| self.socket.receive_start("SIP/2.0 ", deadline.checked_duration_since(Instant::now())?))
            .find(|response| response.contains(&call_id) && !response.starts_with("SIP/2.0 1"))
    }

    /// An Authorization line for a fresh challenge; `None` if the node does not respond.
    fn authorization(
        &self,
        node: &Member,
        method: &str,
        user: &str,
        password: &str,
        limit: Duration,
    ) -> Option<String> {
        let challenge = self.send(node, method, user, "", limit)?;
        Some(format!("Authorization: {}\r\n", digest::answer(&challenge, user, password, method, "sip:tandem")))
    }

    fn registers(&self, node: &Member, user: &str, limit: Duration) -> bool {
        let authorization = self.authorization(node, "REGISTER", user, &format!("{user}-secret"), limit);
        let response = authorization.and_then(|line| self.send(node, "REGISTER", user, &line, limit));
        response.is_some_and(|response| response.starts_with("SIP/2.0 200"))
    }

    /// Guesses bob's password at all nodes in turn, until all of them list this address as banned.
    fn get_banned(&self, cluster: &Cluster<'_>) {
        let (nodes, address) = (cluster.members(), self.socket.address().ip().to_string());
        let wrong = self.authorization(&nodes[0], "INVITE", "bob", "guess", WAIT_TIMEOUT).expect("a challenge");
        let mut guesses = 0;
        wait_until("the ban on every node", WAIT_TIMEOUT, || {
            for node in nodes {
                guesses += usize::from(self.send(node, "INVITE", "bob", &wrong, NO_RESPONSE_WAIT).is_some());
            }
            nodes.iter().all(|node| banned(node).contains(&address))
        });
        assert!(guesses < 60, "{guesses} guesses were answered, so each node counts only its own");
    }
}

fn banned(node: &Member) -> Vec<String> {
    let list = node.json(&["bans"]);
    let bans = list["bans"].as_array().expect("a list");
    assert!(bans.iter().all(|ban| ban["reason"] == "guessing" && ban["expires"].is_string()), "{list}");
    bans.iter().map(|ban| ban["subject"].as_str().expect("a subject").to_owned()).collect()
}

#[test]
fn a_guesser_is_banned_on_all_nodes_until_the_ban_is_lifted() {
    let lab = Lab::shared();
    let mut cluster = Cluster::serving(&lab);
    let (guesser, office) = (Phone::new(&lab, 66), Phone::new(&lab, 67));
    assert!(office.registers(&cluster.members()[0], "alice", WAIT_TIMEOUT));
    guesser.get_banned(&cluster);
    office.get_banned(&cluster);

    let restarted = cluster.members()[2].name().to_owned();
    cluster.kill(&restarted);
    cluster.start_all();
    cluster.wait_formed();
    let address = lab.host(66).to_string();
    wait_until("the restarted node to learn the ban", WAIT_TIMEOUT, || {
        banned(cluster.member(&restarted)).contains(&address)
    });
    for node in cluster.members() {
        assert!(!guesser.registers(node, "bob", NO_RESPONSE_WAIT));
        wait_until("alice to register from the banned office", WAIT_TIMEOUT, || {
            office.registers(node, "alice", WAIT_TIMEOUT / 5)
        });
    }
    assert!(!office.registers(&cluster.members()[0], "bob", NO_RESPONSE_WAIT));
    assert!(guesser.registers(&cluster.members()[0], "alice", WAIT_TIMEOUT), "a phone that is new at a banned address");

    // No user is banned here, so the page's command for a user is left out.
    let commands = Page::read("operate/bans.md").commands("List and lift bans");
    for command in commands.iter().filter(|command| !command.contains("user:")) {
        cluster.type_at("lon-1", command, &[("198.51.100.66", &address)]);
    }
    let lift = |subject: &str| cluster.members()[1].cli(&["bans", "lift", subject]);
    wait_until("the ban to end", WAIT_TIMEOUT, || {
        cluster.members().iter().all(|node| !banned(node).contains(&address))
    });
    assert!(guesser.registers(&cluster.members()[0], "bob", WAIT_TIMEOUT));
    assert!(lift(&address).1.contains("is not banned") && lift("bob").1.contains("neither an address nor a user"));
}

#[test]
fn captured_credentials_are_refused_on_every_node() {
    let lab = Lab::shared();
    let cluster = Cluster::serving(&lab);
    let (phone, thief, first) = (Phone::new(&lab, 67), Phone::new(&lab, 66), &cluster.members()[0]);
    let is_stale = |response: Option<String>| response.expect("a response").contains("stale=true");
    for method in ["REGISTER", "INVITE"] {
        let captured = phone.authorization(first, method, "alice", "alice-secret", WAIT_TIMEOUT).expect("a challenge");
        // The call is to alice herself, who does not answer; any response but a challenge will do.
        let accepted = phone.send(first, method, "alice", &captured, NO_RESPONSE_WAIT);
        assert!(accepted.is_none_or(|response| !response.starts_with("SIP/2.0 401")));
        assert!(is_stale(phone.send(first, method, "alice", &captured, WAIT_TIMEOUT)));
        for node in cluster.members() {
            // A replay that comes too early would itself teach the node. So probe with credentials that were used
            // later, since nodes learn of them in order. Two are added per probe, so that the probed ones get ever
            // older.
            let mut later = VecDeque::new();
            wait_until("the node to learn of the used credentials", WAIT_TIMEOUT, || {
                for _ in 0..2 {
                    let used =
                        phone.authorization(first, "REGISTER", "bob", "bob-secret", WAIT_TIMEOUT).expect("a challenge");
                    phone.send(first, "REGISTER", "bob", &used, WAIT_TIMEOUT);
                    later.push_back(used);
                }
                is_stale(thief.send(node, "REGISTER", "bob", &later.pop_front().expect("just added"), WAIT_TIMEOUT))
            });
            assert!(
                is_stale(thief.send(node, method, "alice", &captured, WAIT_TIMEOUT)),
                "{method} at {}",
                node.name()
            );
        }
    }
}
