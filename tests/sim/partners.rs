//! A PBX that calls at every node, an office whose phones are behind NAT, and a carrier that answers.

use crate::agent_pool::AgentPool;
use crate::parties::{PartyRole, SharedDialogs};
use crate::rng::{Seed, SeededRng};
use rand::Rng;
use rand::seq::IndexedRandom;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::net::SocketAddr;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;
use testkit::agent::ScriptedFinalResponse;
use testkit::{Agent, AgentScript};

/// The peers' addresses.
pub(crate) const PBX: &str = "127.0.9.1:5060";
pub(crate) const CARRIER: &str = "127.0.9.20:5080";
pub(crate) const THIEF: &str = "127.0.9.66:5060";
/// The public address of the office's router, and the private one that its first phone writes into SIP and SDP.
pub(crate) const OFFICE: &str = "127.0.9.40:40000";
const OFFICE_LAN: &str = "192.168.7.20:5060";
/// The office's users, one for each node.
pub(crate) const OFFICE_USERS: [&str; 5] = ["desk0", "desk1", "desk2", "desk3", "desk4"];
/// The account that pays for all honest calls.
pub(crate) const ACCOUNT: &str = "acme";
/// The account of the thief's PBX.
pub(crate) const STOLEN_ACCOUNT: &str = "stolen";
/// Long calls go here, by a trunk without a limit.
const LONG_CALL_NUMBER: &str = "+33123456789";
/// Channels of the carrier's trunk in the whole cluster.
pub(crate) const CHANNELS: u32 = 12;

/// The tables that are applied once the cluster has formed.
pub(crate) fn tables() -> String {
    let user = |name| format!("[[user]]\nname = \"{name}\"\naccount = \"acme\"\npassword = \"{name}\"\n");
    TABLES.to_owned() + &OFFICE_USERS.map(user).concat()
}

const TABLES: &str = r#"
[[deck]]
name = "retail"
currency = "EUR"
[[deck.rate]]
prefix = "44"
rate = "0.06"
[[deck.rate]]
prefix = "33"
rate = "0.12"
[[deck.rate]]
prefix = "882"
rate = "60.00"
initial = 1
next = 1

[[account]]
name = "stolen"
currency = "EUR"
sell_deck = "retail"
numbering = { country = "GB", dials = ["e164"] }
fraud = { actions = ["block", "hangup"], tolerance = 100, limits = [{ group = "premium", spend = "15" }] }

[[trunk]]
name = "stolen"
account = "stolen"
ingress = { from = ["127.0.9.66/32"], plan = "out", caller_policy = "pass" }

[[account]]
name = "acme"
currency = "EUR"
sell_deck = "retail"
plan = "out"

[[trunk]]
name = "pbx"
account = "acme"
[trunk.ingress]
from = ["127.0.9.1/32"]
plan = "out"
caller_policy = "pass"

[[trunk]]
name = "carrier"
channels = 12
[trunk.egress]
gateways = [ { address = "127.0.9.20:5080", transport = "udp", ping_seconds = 0 } ]
timeout_seconds = 4

[[trunk]]
name = "abroad"
[trunk.egress]
gateways = [ { address = "127.0.9.20:5080", transport = "udp", ping_seconds = 2 } ]

[[plan]]
name = "out"
[[plan.route]]
prefix = "33"
trunks = ["abroad"]
[[plan.route]]
prefix = "882"
trunks = ["abroad"]
[[plan.route]]
prefix = ""
trunks = ["carrier"]
"#;

/// The default interval between calls, in ms.
const PAUSE_MS: Range<u64> = 60..500;

/// The PBX's traffic settings, and the results of its calls.
pub(crate) struct Load {
    /// Between two calls, in ms.
    pub(crate) pause_ms: RefCell<Range<u64>>,
    /// The duration of answered calls, in ms.
    pub(crate) lasts_ms: RefCell<Range<u64>>,
    /// Every other callee rings for seconds.
    pub(crate) rings_long: Cell<bool>,
    /// The PBX and the office each keep one call up at every node.
    pub(crate) long_calls: Cell<bool>,
    /// The thief places calls.
    pub(crate) is_stealing: Cell<bool>,
    /// The RTP port that was given to a party last.
    port: Cell<u16>,
    pub(crate) offered: Cell<u64>,
    pub(crate) answered: Cell<u64>,
    /// Their Call-IDs.
    pub(crate) connected: RefCell<BTreeSet<String>>,
    /// When each call's caller first heard ringing, by Call-ID.
    pub(crate) rang: RefCell<BTreeMap<String, Duration>>,
    /// Calls by their final code.
    pub(crate) refused: RefCell<BTreeMap<u16, u64>>,
    /// The violations that peers observed.
    pub(crate) faults: RefCell<Vec<String>>,
}

impl Load {
    pub(crate) fn new() -> Self {
        Self {
            pause_ms: RefCell::new(PAUSE_MS),
            lasts_ms: RefCell::new(500..4000),
            rings_long: Cell::new(false),
            long_calls: Cell::new(false),
            is_stealing: Cell::new(false),
            port: Cell::new(4000),
            offered: Cell::new(0),
            answered: Cell::new(0),
            connected: RefCell::default(),
            rang: RefCell::default(),
            refused: RefCell::default(),
            faults: RefCell::default(),
        }
    }

    /// The script of a new party, with an RTP port of its own.
    fn script(&self) -> AgentScript {
        self.port.set(self.port.get() + 2);
        AgentScript { forgets: true, port: self.port.get(), ..AgentScript::default() }
    }

    /// Some calls last as long as trouble does that goes on and on.
    pub(crate) fn prolong(&self) {
        self.lasts_ms.replace(500..9000);
    }

    /// No more calls.
    pub(crate) fn rest(&self) {
        self.is_stealing.set(false);
        self.pause_ms.replace(3_600_000..3_600_001);
    }

    /// More than the trunk carries.
    pub(crate) fn press(&self) {
        self.pause_ms.replace(20..100);
        self.lasts_ms.replace(1200..3000);
    }

    /// As many as before again.
    pub(crate) fn ease(&self) {
        self.pause_ms.replace(PAUSE_MS);
    }
}

/// Answers every call.
pub(crate) async fn carrier(seed: Seed, load: Rc<Load>, talking: SharedDialogs) -> turmoil::Result {
    let (mut exchange, at) = (AgentPool::new(CARRIER, talking)?, CARRIER.parse()?);
    let mut rng = SeededRng::new(seed, 0xca22);
    let mut callee = |from| {
        let rings_long = load.rings_long.get() && rng.now().random_bool(0.5);
        let after = Duration::from_millis(if rings_long { rng.now().random_range(300..5000) } else { 300 });
        let mut agent = Agent::new(
            at,
            from,
            AgentScript { answers: vec![ScriptedFinalResponse { after, code: 200, fork: 0 }], ..load.script() },
        );
        agent.name = format!("callee{}", agent.script.port);
        Some(agent)
    };
    loop {
        exchange.wait(None).await;
        exchange.work(&mut callee, |_| false);
    }
}

/// Calls at nodes drawn from a seed.
pub(crate) async fn pbx(nodes: Vec<SocketAddr>, seed: Seed, load: Rc<Load>, talking: SharedDialogs) -> turmoil::Result {
    let (mut callers, at) = (Callers::new(PBX, talking)?, PBX.parse()?);
    let mut rng = SeededRng::new(seed, 0xca11);
    let mut next = tokio::time::Instant::now();
    loop {
        if callers.work(Some(next), &load).await {
            for node in &nodes {
                callers.call(&load, Agent::new(at, *node, load.script()), PartyRole::LongCaller, LONG_CALL_NUMBER);
            }
        }
        if tokio::time::Instant::now() >= next {
            next = tokio::time::Instant::now()
                + Duration::from_millis(rng.now().random_range(load.pause_ms.borrow().clone()));
            let hangup = Some(Duration::from_millis(rng.now().random_range(load.lasts_ms.borrow().clone())));
            let node = *nodes.choose(rng.now()).expect("nodes");
            callers.call(
                &load,
                Agent::new(at, node, AgentScript { hangup, ..load.script() }),
                PartyRole::Caller,
                "442071230000",
            );
        }
    }
}

/// Places long calls only.
pub(crate) async fn office(nodes: Vec<SocketAddr>, load: Rc<Load>, talking: SharedDialogs) -> turmoil::Result {
    let (mut callers, at) = (Callers::new(OFFICE, talking)?, OFFICE_LAN.parse::<SocketAddr>()?);
    loop {
        if callers.work(None, &load).await {
            for ((node, user), port) in nodes.iter().zip(OFFICE_USERS).zip(at.port()..) {
                let at = SocketAddr::new(at.ip(), port);
                let script = AgentScript { user, password: Some((user, user)), ..load.script() };
                callers.call(&load, Agent::new(at, *node, script), PartyRole::NatCaller, LONG_CALL_NUMBER);
            }
        }
    }
}

/// Calls a premium number at each node in turn, whether or not the calls are rejected.
pub(crate) async fn thief(nodes: Vec<SocketAddr>, load: Rc<Load>, talking: SharedDialogs) -> turmoil::Result {
    let (mut callers, at) = (Callers::new(THIEF, talking)?, THIEF.parse()?);
    for node in nodes.iter().cycle() {
        let next = tokio::time::Instant::now() + Duration::from_secs(2);
        while tokio::time::Instant::now() < next {
            callers.work(Some(next), &load).await;
        }
        if load.is_stealing.get() {
            callers.call(&load, Agent::new(at, *node, load.script()), PartyRole::Thief, crate::parties::PREMIUM_NUMBER);
        }
    }
    Ok(())
}

/// A partner that places calls.
struct Callers {
    exchange: AgentPool,
    /// Calls whose final response has been counted.
    counted: HashSet<String>,
    has_long_calls: bool,
}

impl Callers {
    fn new(at: &str, talking: SharedDialogs) -> turmoil::Result<Self> {
        Ok(Self { exchange: AgentPool::new(at, talking)?, counted: HashSet::new(), has_long_calls: false })
    }

    fn call(&mut self, load: &Load, mut agent: Agent, kind: PartyRole, number: &str) {
        load.offered.set(load.offered.get() + 1);
        agent.name = load.offered.get().to_string();
        self.exchange.call(agent, kind, number);
    }

    /// Waits, at most until then, and handles what has happened. Returns whether the long calls are to be placed now.
    async fn work(&mut self, until: Option<tokio::time::Instant>, load: &Load) -> bool {
        self.exchange.wait(until).await;
        let wanted = load.long_calls.get();
        self.exchange.work(|_| None, |kind| matches!(kind, PartyRole::LongCaller | PartyRole::NatCaller) && !wanted);
        self.count(load);
        !std::mem::replace(&mut self.has_long_calls, wanted) && wanted
    }

    /// Counts calls that were answered or refused since.
    fn count(&mut self, load: &Load) {
        for (call, line) in &self.exchange.lines {
            let seen = &line.agent.seen;
            // Invariant 1, as far as a caller sees it: the codes of final responses that are no retransmissions.
            if seen.setup_finals > 1 {
                load.faults.borrow_mut().push(format!("{call} got {:?} for one INVITE", seen.finals));
            }
            if seen.finals.is_empty() && seen.provisionals.contains(&180) {
                load.rang.borrow_mut().entry(call.clone()).or_insert_with(crate::event_log::now);
            }
            let Some(code) = seen.finals.first() else { continue };
            if !self.counted.insert(call.clone()) {
                continue;
            }
            if *code < 300 {
                load.answered.set(load.answered.get() + 1);
                load.connected.borrow_mut().insert(call.clone());
            } else {
                *load.refused.borrow_mut().entry(*code).or_default() += 1;
            }
        }
    }
}
