//! A PBX that calls at every node, a thief, and a carrier that answers.

use crate::agent_pool::{AgentPool, PooledAgent};
use crate::call_log::{self, CallPlan, EgressTrunk, PlacedCall};
use crate::event_log;
use crate::nat::Nat;
use crate::parties::{PREMIUM_NUMBER, PartyRole, SharedDialogs};
use crate::rng::{Seed, SeededRng};
use rand::Rng;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use sip::Message;
use sip::uri::Uri;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::net::SocketAddr;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;
use testkit::agent::ScriptedFinalResponse;
use testkit::{Agent, AgentScript};
use tokio::time::Instant;

/// The peers' addresses.
pub(crate) const PBX: &str = "127.0.9.1:5060";
pub(crate) const CARRIER: &str = "127.0.9.20:5080";
pub(crate) const THIEF: &str = "127.0.9.66:5060";
/// The public address of the office's first phone.
pub(crate) const OFFICE: &str = "127.0.9.40:40000";
/// The account that pays for all honest calls.
pub(crate) const ACCOUNT: &str = "acme";
/// The account of the thief's PBX.
pub(crate) const STOLEN_ACCOUNT: &str = "stolen";
/// Channels of the carrier's trunk in the whole cluster.
pub(crate) const CHANNELS: u32 = 12;

/// The tables that are applied once the cluster has formed.
pub(crate) const TABLES: &str = r#"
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
billing = "prepaid"
balance = "100000"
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
cps = 50
channels = 200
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

/// The default interval between the PBX's calls on the overbooked trunk, in ms.
const PAUSE_MS: Range<u64> = 60..500;
/// The same on the ample trunk, and while it calls often.
const AMPLE_PAUSE_MS: Range<u64> = 400..1800;
const SHORT_AMPLE_PAUSE_MS: Range<u64> = 100..300;
/// The share of calls whose carrier is slow.
const SLOW_CARRIER_SHARE: f64 = 0.25;
const SHORT_RING_TIME: Duration = Duration::from_millis(300);

/// What every partner's host needs.
#[derive(Clone)]
pub(crate) struct Surroundings {
    /// The nodes' SIP addresses, by their places.
    pub(crate) nodes: Vec<SocketAddr>,
    pub(crate) seed: Seed,
    pub(crate) load: Rc<Load>,
    pub(crate) talking: SharedDialogs,
}

/// A call that a script asks the PBX for.
pub(crate) struct OrderedCall {
    /// The place of the node that gets it.
    pub(crate) node: usize,
    pub(crate) plan: CallPlan,
}

/// The PBX's traffic settings, and the results of its calls.
pub(crate) struct Load {
    /// Between two calls, in ms.
    pub(crate) pause_ms: RefCell<Range<u64>>,
    /// The duration of answered calls, in ms.
    pub(crate) lasts_ms: RefCell<Range<u64>>,
    /// Every other callee rings for seconds.
    pub(crate) rings_long: Cell<bool>,
    /// The PBX calls often on the ample trunk.
    pub(crate) calls_often: Cell<bool>,
    /// The desk phones place calls.
    pub(crate) desks_call: Cell<bool>,
    pub(crate) ordered: RefCell<Vec<OrderedCall>>,
    is_resting: Cell<bool>,
    /// The PBX keeps one call up at every node, and each desk phone at its own.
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
            calls_often: Cell::new(false),
            desks_call: Cell::new(false),
            ordered: RefCell::default(),
            is_resting: Cell::new(false),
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
    pub(crate) fn script(&self) -> AgentScript {
        self.port.set(self.port.get() + 2);
        AgentScript { forgets: true, port: self.port.get(), ..AgentScript::default() }
    }

    /// Draws how the parties of a new call behave.
    pub(crate) fn plan(&self, rng: &mut StdRng, kind: PartyRole, trunk: EgressTrunk) -> CallPlan {
        let mut ring_time = SHORT_RING_TIME;
        let mut talk_time = None;
        if !kind.stays_on_the_line() {
            talk_time = Some(Duration::from_millis(rng.random_range(self.lasts_ms.borrow().clone())));
            if self.rings_long.get() && rng.random_bool(0.5) {
                ring_time = Duration::from_millis(rng.random_range(300..5000));
            }
        }
        CallPlan { kind, desk: None, trunk, ring_time, talk_time, is_carrier_slow: rng.random_bool(SLOW_CARRIER_SHARE) }
    }

    /// The time until the PBX's next call on this trunk.
    fn pause(&self, rng: &mut StdRng, trunk: EgressTrunk) -> Duration {
        let range = match trunk {
            EgressTrunk::Overbooked => self.pause_ms.borrow().clone(),
            EgressTrunk::Ample if self.calls_often.get() => SHORT_AMPLE_PAUSE_MS,
            EgressTrunk::Ample => AMPLE_PAUSE_MS,
        };
        Duration::from_millis(rng.random_range(range))
    }

    /// Some calls last as long as trouble does that goes on and on.
    pub(crate) fn prolong(&self) {
        self.lasts_ms.replace(500..9000);
    }

    /// No more calls.
    pub(crate) fn rest(&self) {
        self.is_stealing.set(false);
        self.is_resting.set(true);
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

/// Answers every call, as its plan says.
pub(crate) async fn carrier(surroundings: Surroundings) -> turmoil::Result {
    let Surroundings { load, talking, .. } = surroundings;
    let at = CARRIER.parse()?;
    let mut exchange = AgentPool::new(at, None, Rc::clone(&talking))?;
    let mut callee = |from: SocketAddr, invite: &Message| {
        let number = Uri::parse(invite.uri())?.user?;
        let serial = if number.contains(PREMIUM_NUMBER) { None } else { call_log::serial_of(number) };
        let mut after = SHORT_RING_TIME;
        let mut is_slow = false;
        if let Some(serial) = serial {
            let mut calls = talking.placed.borrow_mut();
            let call = calls.get_mut(&serial).expect("the number of a call that was placed");
            call.dialled_by.get_or_insert(from.ip());
            call.callee_legs += 1;
            after = call.plan.ring_time;
            is_slow = call.plan.is_carrier_slow;
        }
        let answers = vec![ScriptedFinalResponse { after, code: 200, fork: 0 }];
        let mut agent = Agent::new(at, from, AgentScript { answers, ..load.script() });
        agent.name = format!("callee{}", agent.script.port);
        let mut line = PooledAgent::new(agent, PartyRole::Callee, serial);
        line.is_slow = is_slow;
        Some(line)
    };
    loop {
        exchange.wait(None).await;
        exchange.work(&mut callee, |_| false);
    }
}

/// Calls at nodes drawn from a seed.
pub(crate) async fn pbx(surroundings: Surroundings) -> turmoil::Result {
    let at = PBX.parse()?;
    let mut callers = Callers::new(at, None, &surroundings)?;
    let Surroundings { nodes, seed, load, .. } = surroundings;
    let mut rng = SeededRng::new(seed, 0xca11);
    let trunks = [EgressTrunk::Overbooked, EgressTrunk::Ample];
    let mut next_calls = trunks.map(|_| Instant::now());
    let places: Vec<usize> = (0..nodes.len()).collect();
    loop {
        let wants_long_calls = callers.work(next_calls.iter().min().copied()).await;
        let mut orders = load.ordered.take();
        if wants_long_calls {
            for node in 0..nodes.len() {
                orders
                    .push(OrderedCall { node, plan: load.plan(rng.now(), PartyRole::LongCaller, EgressTrunk::Ample) });
            }
        }
        for (trunk, next) in trunks.into_iter().zip(&mut next_calls) {
            if Instant::now() < *next {
                continue;
            }
            *next = Instant::now() + load.pause(rng.now(), trunk);
            if !load.is_resting.get() {
                let node = *places.choose(rng.now()).expect("nodes");
                orders.push(OrderedCall { node, plan: load.plan(rng.now(), PartyRole::Caller, trunk) });
            }
        }
        for OrderedCall { node, plan } in orders {
            callers.call(Agent::new(at, nodes[node], load.script()), nodes[node], plan);
        }
    }
}

/// Calls a premium number at each node in turn, whether or not the calls are rejected.
pub(crate) async fn thief(surroundings: Surroundings) -> turmoil::Result {
    let at = THIEF.parse()?;
    let mut callers = Callers::new(at, None, &surroundings)?;
    let Surroundings { nodes, load, .. } = surroundings;
    for node in nodes.iter().cycle() {
        let next = Instant::now() + Duration::from_secs(2);
        while Instant::now() < next {
            callers.work(Some(next)).await;
        }
        if load.is_stealing.get() {
            let mut agent = Agent::new(at, *node, load.script());
            agent.name = callers.next_serial().to_string();
            callers.exchange.call(PooledAgent::new(agent, PartyRole::Thief, None), PREMIUM_NUMBER);
        }
    }
    Ok(())
}

/// A partner that places calls.
pub(crate) struct Callers {
    pub(crate) exchange: AgentPool,
    load: Rc<Load>,
    talking: SharedDialogs,
    /// Calls whose final response has been counted.
    counted: HashSet<String>,
    has_long_calls: bool,
}

impl Callers {
    pub(crate) fn new(
        at: SocketAddr,
        nat: Option<Rc<RefCell<Nat>>>,
        surroundings: &Surroundings,
    ) -> turmoil::Result<Self> {
        Ok(Self {
            exchange: AgentPool::new(at, nat, Rc::clone(&surroundings.talking))?,
            load: Rc::clone(&surroundings.load),
            talking: Rc::clone(&surroundings.talking),
            counted: HashSet::new(),
            has_long_calls: false,
        })
    }

    fn next_serial(&self) -> u64 {
        self.load.offered.set(self.load.offered.get() + 1);
        self.load.offered.get()
    }

    /// Places a call with an agent that talks to `node`.
    pub(crate) fn call(&mut self, mut agent: Agent, node: SocketAddr, plan: CallPlan) {
        let serial = self.next_serial();
        agent.name = serial.to_string();
        agent.script.hangup = plan.talk_time;
        self.talking.placed.borrow_mut().insert(serial, PlacedCall::new(plan, node.ip(), event_log::now()));
        self.exchange.call(PooledAgent::new(agent, plan.kind, Some(serial)), &plan.trunk.number(serial));
    }

    /// Waits, at most until then, and handles what has happened. Returns whether the long calls are to be placed now.
    pub(crate) async fn work(&mut self, until: Option<Instant>) -> bool {
        self.exchange.wait(until).await;
        let wanted = self.load.long_calls.get();
        self.exchange.work(|_, _| None, |kind| kind.stays_on_the_line() && !wanted);
        self.count();
        !std::mem::replace(&mut self.has_long_calls, wanted) && wanted
    }

    /// Counts calls that were answered or refused since.
    fn count(&mut self) {
        let load = &self.load;
        for (call, line) in &self.exchange.lines {
            let seen = &line.agent.seen;
            // Invariant 1, as far as a caller sees it: the codes of final responses that are no retransmissions.
            if seen.setup_finals > 1 {
                load.faults.borrow_mut().push(format!("{call} got {:?} for one INVITE", seen.finals));
            }
            if seen.finals.is_empty() && seen.provisionals.contains(&180) {
                load.rang.borrow_mut().entry(call.clone()).or_insert_with(event_log::now);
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
