//! Guessers, scanners and customers against the monitors of two nodes, in virtual time.

use super::*;
use primitives::clock::Wall;

const VALID: DigestVerdict = DigestVerdict::Valid { nc: Some(1) };
const OFFICE: &str = "192.0.2.1";
const GUESSER: &str = "198.51.100.66";
/// A user name that is not in the tables.
const DELETED: &str = "deleted";

struct World {
    nodes: [AuthMonitor; 2],
    now: Now,
    serial: u64,
}

fn peer(address: &str) -> RequestSender {
    RequestSender { address: address.parse().unwrap(), is_trunk: false }
}

impl World {
    fn new() -> Self {
        let now = Now { mono: Instant::from_micros(1 << 40), wall: Wall(1_800_000_000_000) };
        Self { nodes: [AuthMonitor::new(now), AuthMonitor::new(now)], now, serial: 0 }
    }

    fn wait(&mut self, seconds: u64) {
        self.now = self.now.after(Duration::from_secs(seconds));
    }

    fn exchange(&self) {
        for (from, to) in [(0, 1), (1, 0)] {
            self.nodes[to].apply(self.now.mono, self.nodes[from].take_output().events);
        }
    }

    /// New credentials with a fresh nonce.
    fn authorization(&mut self) -> String {
        self.serial += 1;
        let (issued, serial) = (self.now.wall.0 / 1_000, self.serial);
        format!("Digest username=\"u\", realm=\"r\", nonce=\"{issued:010x}00\", uri=\"sip:h\", response=\"ab{serial}\"")
    }

    fn send(
        &self,
        node: usize,
        peer: RequestSender,
        user: &str,
        [authorization, request]: [&str; 2],
        verdict: DigestVerdict,
    ) -> DigestVerdict {
        let credentials = &Credentials::parse(authorization).unwrap();
        let attempt =
            AuthAttempt { user: (user != DELETED).then_some(user), peer, request: request.as_bytes(), credentials };
        let verdict = self.nodes[node].review(self.now, attempt, verdict);
        self.exchange();
        verdict
    }

    /// One new request; successive ones go to alternate nodes.
    fn attempt(&mut self, peer: RequestSender, user: &str, verdict: DigestVerdict) -> DigestVerdict {
        let authorization = self.authorization();
        self.send(self.serial as usize % 2, peer, user, [&authorization, &authorization], verdict)
    }

    fn logs_in(&mut self, address: &str, user: &str) -> bool {
        self.attempt(peer(address), user, VALID) == VALID
    }

    fn guess(&mut self, address: &str, user: &str, times: usize) {
        (0..times).for_each(|_| _ = self.attempt(peer(address), user, DigestVerdict::Wrong));
    }

    /// The bans, on which both nodes must agree.
    fn bans(&self) -> Vec<String> {
        self.exchange();
        let [first, second] = self.nodes.each_ref().map(|node| node.bans(self.now.mono));
        assert_eq!(first, second);
        first.iter().map(|ban| format!("{} {}", ban.subject, ban.reason.label())).collect()
    }

    fn is_blocked(&self, address: &str) -> bool {
        self.nodes.iter().all(|node| node.is_blocked(self.now.mono, peer(address).address))
    }
}

#[test]
fn failures_on_all_nodes_add_up_to_one_ban_that_expires() {
    let mut world = World::new();
    world.guess(GUESSER, "alice", 10);
    assert!(!world.nodes[0].is_throttled(peer(GUESSER).address));
    world.guess(GUESSER, "alice", 10);
    assert!(world.nodes[0].is_throttled(peer(GUESSER).address) && world.bans().is_empty());
    world.guess(GUESSER, "alice", 1);
    assert_eq!(world.bans(), ["198.51.100.66 guessing"]);
    assert_eq!(
        world.attempt(peer(GUESSER), "alice", DigestVerdict::Stale),
        DigestVerdict::Wrong,
        "a right guess does not show"
    );
    world.wait(599);
    assert!(!world.logs_in(GUESSER, "alice"));
    world.wait(1);
    assert!(world.bans().is_empty() && world.logs_in(GUESSER, "alice"));
}

#[test]
fn a_banned_address_keeps_its_working_users() {
    let mut world = World::new();
    assert!(world.logs_in(OFFICE, "alice"));
    world.wait(7_200);
    world.guess(OFFICE, "alice", 200);
    assert_eq!(world.bans(), ["192.0.2.1 guessing", "user:alice guessing"]);
    assert!(!world.is_blocked(OFFICE) && world.logs_in(OFFICE, "alice") && world.logs_in(OFFICE, "alice"));
    world.guess(OFFICE, "bob", 1);
    assert!(!world.logs_in(OFFICE, "bob"), "one password does not buy guesses at others");
}

#[test]
fn the_right_password_from_a_banned_address_does_not_ban_its_user() {
    let mut world = World::new();
    world.guess(OFFICE, "alice", 21);
    world.guess(OFFICE, "bob", 1);
    assert!((0..60).all(|_| !world.logs_in(OFFICE, "bob")));
    assert_eq!(world.bans(), ["192.0.2.1 guessing"]);
}

#[test]
fn a_banned_user_is_closed_only_to_addresses_that_have_failed() {
    let mut world = World::new();
    (1..=51).for_each(|host| world.guess(&format!("203.0.113.{host}"), "alice", 1));
    assert_eq!(world.bans(), ["user:alice guessing"]);
    assert!(!world.logs_in("203.0.113.1", "alice") && world.logs_in("203.0.113.2", "bob"));
    assert!(world.logs_in(OFFICE, "alice"), "from an address that was never seen");
}

#[test]
fn a_lifted_ban_ends_on_all_nodes() {
    let mut world = World::new();
    (1..=21).for_each(|host| world.guess(&format!("2001:db8::{host}"), "alice", 1));
    assert_eq!(world.bans(), ["2001:db8::/64 guessing"]);
    assert!(!world.nodes[1].lift(world.now.mono, BanSubject::parse("2001:db8:0:1::/64").unwrap()));
    assert!(world.nodes[1].lift(world.now.mono, BanSubject::parse("2001:db8::7").unwrap()));
    assert!(world.bans().is_empty());
    world.guess("2001:db8::1", "alice", 2);
    assert!(world.bans().is_empty() && world.logs_in("2001:db8::1", "alice"));
}

#[test]
fn old_passwords_retransmissions_and_trunks_cause_no_ban() {
    let mut world = World::new();
    let authorization = world.authorization();
    for _ in 0..500 {
        world.wait(6);
        world.guess(OFFICE, "alice", 1);
    }
    for _ in 0..100 {
        world.send(0, peer(GUESSER), "bob", [&authorization, "request"], DigestVerdict::Wrong);
        world.attempt(RequestSender { is_trunk: true, ..peer("192.0.2.9") }, "pbx", DigestVerdict::Wrong);
    }
    assert!(world.bans().is_empty());
}

#[test]
fn a_scanner_is_banned_but_an_office_that_starts_is_not() {
    let mut world = World::new();
    for second in 0..=10 {
        assert!(world.bans().is_empty());
        for address in [GUESSER, OFFICE] {
            (0..400).for_each(|_| world.nodes[0].unauthenticated(world.now.mono, peer(address)));
        }
        assert!(second != 5 || world.logs_in(OFFICE, "alice"));
        world.exchange();
        world.wait(1);
    }
    assert_eq!(world.bans(), ["198.51.100.66 scanning"]);
    assert!(world.is_blocked(GUESSER) && !world.is_blocked(OFFICE));
}

#[test]
fn a_node_that_was_away_learns_bans_and_trust() {
    let mut world = World::new();
    assert!(world.logs_in(OFFICE, "alice"));
    world.guess(OFFICE, "bob", 21);
    world.nodes[1] = AuthMonitor::new(world.now);
    world.nodes[1].apply(world.now.mono, world.nodes[0].snapshot(world.now.mono));
    assert_eq!(world.bans(), ["192.0.2.1 guessing"]);
    assert!(world.logs_in(OFFICE, "alice") && world.logs_in(OFFICE, "alice"));
    assert!(world.nodes[1].lock().bans.applies(world.now.mono, peer(OFFICE).address, Some("bob")));
}

#[test]
fn forged_addresses_do_not_keep_a_guesser_out_of_the_table() {
    let mut world = World::new();
    for host in 0..70_000_u32 {
        world.nodes[0]
            .unauthenticated(world.now.mono, RequestSender { address: host.to_be_bytes().into(), is_trunk: false });
    }
    assert!(world.nodes[0].take_output().overflows <= 70_000 - 65_536);
    world.wait(5);
    world.guess(GUESSER, "alice", 21);
    assert!(!world.logs_in(GUESSER, "alice"));
}

#[test]
fn credentials_are_valid_for_one_request_and_its_retransmissions() {
    let mut world = World::new();
    let used = world.authorization();
    let send = |world: &World, node, from, request| world.send(node, peer(from), "alice", request, VALID);
    let other_case = used.replace("\"ab", "\"AB");
    assert_eq!(send(&world, 0, OFFICE, [&used, "first"]), VALID);
    for node in 0..2 {
        assert_eq!(send(&world, node, OFFICE, [&used, "first"]), VALID);
        assert_eq!(send(&world, node, OFFICE, [&used, "second"]), DigestVerdict::Stale);
        assert_eq!(send(&world, node, OFFICE, [&other_case, "second"]), DigestVerdict::Stale);
        assert_eq!(send(&world, node, GUESSER, [&used, "first"]), DigestVerdict::Stale);
    }
    world.wait(40);
    assert_eq!(send(&world, 0, OFFICE, [&used, "first"]), DigestVerdict::Stale);
    world.nodes[0] = AuthMonitor::new(world.now);
    assert_eq!(send(&world, 0, OFFICE, [&used, "second"]), DigestVerdict::Stale, "after a restart");
    for _ in 0..3 {
        world.wait(3_600);
        assert!(world.logs_in(OFFICE, "alice"));
    }
    assert_eq!(send(&world, 1, OFFICE, [&used, "second"]), DigestVerdict::Stale, "after it was forgotten");
    world.now.wall.0 -= 5 * 3_600_000;
    assert!(world.logs_in(OFFICE, "alice") && world.logs_in(OFFICE, "alice"), "after the clock was set back");
}

#[test]
fn interleaved_retransmissions_count_once_and_keep_their_verdict() {
    let mut world = World::new();
    let requests: Vec<String> = (0..13).map(|_| world.authorization()).collect();
    for _ in 0..11 {
        requests.iter().for_each(|it| _ = world.send(0, peer(OFFICE), DELETED, [it, it], DigestVerdict::Wrong));
        world.wait(3);
    }
    assert!(world.bans().is_empty());
    world.guess(GUESSER, "alice", 21);
    world.wait(599);
    let right = world.authorization();
    for _ in 0..2 {
        assert_eq!(world.send(0, peer(GUESSER), "alice", [&right, &right], VALID), DigestVerdict::Wrong);
        world.wait(2);
    }
}

#[test]
fn forgotten_phones_do_not_lock_out_a_phone_that_is_new_at_their_address() {
    let mut world = World::new();
    for _ in 0..20 {
        for user in [DELETED, "old-password"].repeat(20) {
            world.nodes[(world.serial as usize + 1) % 2].unauthenticated(world.now.mono, peer(OFFICE));
            world.guess(OFFICE, user, 1);
        }
        world.wait(5);
    }
    assert_eq!(world.bans()[0], "192.0.2.1 guessing");
    assert!(!world.is_blocked(OFFICE) && world.logs_in(OFFICE, "desk") && world.logs_in(OFFICE, "lobby"));
}

#[test]
fn a_banned_guesser_gets_one_attempt_at_each_of_twenty_users_and_is_dropped_if_it_floods() {
    let mut world = World::new();
    world.guess(GUESSER, DELETED, 21);
    let mut checked = 0;
    for user in (0..1_000).map(|guess| (guess / 2 % 100).to_string()) {
        let is_open =
            |node: &AuthMonitor| !node.lock().bans.applies(world.now.mono, peer(GUESSER).address, Some(&user));
        checked += usize::from(world.nodes.iter().any(is_open));
        world.guess(GUESSER, &user, 1);
    }
    assert_eq!((checked, world.is_blocked(GUESSER)), (20, false));
    assert!(!world.logs_in(GUESSER, "alice") && world.is_blocked(GUESSER));
}

#[test]
fn a_banned_guesser_tests_fewer_passwords_than_one_that_stays_below_the_allowance() {
    let tested_in_an_hour = |users: u64, every_seconds: u64| {
        let mut world = World::new();
        let guess = |nth: &u64| {
            let user = (nth % users).to_string();
            let is_open =
                |node: &AuthMonitor| !node.lock().bans.applies(world.now.mono, peer(GUESSER).address, Some(&user));
            let is_tested = world.nodes.iter().any(is_open);
            world.guess(GUESSER, &user, 1);
            world.wait(every_seconds);
            is_tested
        };
        (0..3_600 / every_seconds).filter(guess).count()
    };
    assert_eq!(tested_in_an_hour(1, 5), 720);
    for users in [1, 19, 20, 21, 3_600] {
        assert!(tested_in_an_hour(users, 1) < 40, "{users} users");
    }
}
