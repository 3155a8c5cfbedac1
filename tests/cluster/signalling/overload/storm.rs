//! Many phones register at the same moment, as after an outage, while calls go on.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::time::{Duration, Instant};

use sip_agent::{DialogId, Endpoint, Message, Script};
use tests::Lab;
use tests::agent::{endpoint, udp};
use tests::process::report;

use super::{Trial, assert_unharmed};

/// The phones share this many addresses, from host number [`FIRST_HOST`] on.
const HOSTS: usize = 200;
const FIRST_HOST: u8 = 30;
const STORM_TIMEOUT: Duration = Duration::from_secs(60);

/// The script of all phones. They obey Retry-After.
#[derive(Default)]
struct Storm {
    /// The phones that have yet to send REGISTER: when, and at which endpoint.
    due: BTreeSet<(Instant, usize, DialogId)>,
    /// The endpoint that is being polled.
    host: usize,
    /// The expiry granted to each registered phone, in seconds.
    granted: Vec<u32>,
    rejected: usize,
}

impl Storm {
    fn new(hosts: &mut [Endpoint], node: &str, phones: usize) -> Self {
        let open = |index: usize| {
            let (user, host) = (format!("p{index}"), index % HOSTS);
            let endpoint = &mut hosts[host];
            let id = endpoint.open_registration(&user, node, "storm-secret", udp(node));
            endpoint[id].user = Some(user);
            (Instant::now(), host, id)
        };
        Self { due: (0..phones).map(open).collect(), ..Self::default() }
    }

    /// Sends the requests that are due, and handles the responses that have arrived.
    fn turn(&mut self, hosts: &mut [Endpoint]) {
        while let Some(&(_, host, id)) = self.due.first().filter(|(due, ..)| *due <= Instant::now()) {
            self.due.pop_first();
            hosts[host].request(id, "REGISTER", "", "");
        }
        for (host, endpoint) in hosts.iter_mut().enumerate() {
            self.host = host;
            endpoint.poll(self).unwrap_or_else(|error| panic!("{error}"));
        }
    }

    fn schedule(&mut self, id: DialogId, seconds: u32) {
        self.due.insert((Instant::now() + Duration::from_secs(seconds.into()), self.host, id));
    }
}

impl Script for Storm {
    fn on_message(&mut self, _: &mut Endpoint, id: Option<DialogId>, message: &Message) {
        let number = |after: &str| -> Option<u32> {
            message.text.split_once(after)?.1.split(|sign: char| !sign.is_ascii_digit()).next()?.parse().ok()
        };
        // The node also sends keepalives.
        let Some((id, code)) = id.zip(message.code) else { return };
        match code {
            200 => self.granted.push(number(";expires=").expect("an expiry")),
            401 => self.schedule(id, 0),
            503 => {
                self.rejected += 1;
                self.schedule(id, number("Retry-After: ").expect("Retry-After"));
            }
            _ => panic!("{}", message.text),
        }
    }

    fn on_timeout(&mut self, _: &mut Endpoint, id: DialogId) {
        self.schedule(id, 0);
    }
}

fn register_at_once(phones: usize) {
    let lab = Lab::alone();
    let users = (0..phones).fold(String::new(), |mut text, index| {
        let _ = writeln!(text, "[[user]]\nname = \"p{index}\"\naccount = \"acme\"\npassword = \"storm-secret\"");
        text
    });
    let trial = Trial::start(&lab, &users);
    let bystander = trial.bystander();
    let mut hosts = Vec::from_iter((FIRST_HOST..).take(HOSTS).map(|host| endpoint(&lab, host, 0, "phone")));
    let (began, mut storm) = (Instant::now(), Storm::new(&mut hosts, &trial.node.sip(), phones));
    let _ = load::pin_to_core(1);
    while storm.granted.len() < phones {
        assert!(began.elapsed() < STORM_TIMEOUT, "only {} of {phones} phones registered", storm.granted.len());
        storm.turn(&mut hosts);
        std::thread::sleep(Duration::from_millis(2));
    }
    report(&format!("{phones} phones registered in {:.1?}, with {} rejections", began.elapsed(), storm.rejected));
    assert_unharmed(bystander);
    let expiries: BTreeSet<u32> = storm.granted.into_iter().collect();
    assert!(expiries.len() > 80 && expiries.iter().all(|seconds| (3_200..=3_600).contains(seconds)), "{expiries:?}");
}

#[test]
#[ignore = "a load test"]
fn three_thousand_phones_register_at_once() {
    register_at_once(3_000);
}

#[test]
#[ignore = "needs a release build"]
fn figure_fifty_thousand_phones_register_at_once() {
    register_at_once(50_000);
}
