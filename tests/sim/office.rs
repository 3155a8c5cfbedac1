//! An office whose desk phones are behind NAT. They register, and place a fifth of the calls.
//!
//! Half of them fail over as docs/operate/failover.md defines it. The others stay with one node and send no
//! keep-alives, so only that node can keep their NAT open.

use crate::agent_pool::Port;
use crate::call_log::{CallPlan, EgressTrunk};
use crate::event_log;
use crate::nat::Nat;
use crate::parties::PartyRole;
use crate::partners::{Callers, OFFICE, Surroundings};
use crate::rng::SeededRng;
use bytes::Bytes;
use rand::Rng;
use sip::digest::Challenge;
use sip::{Message, MessageBuilder, Method, Name};
use std::cell::{Cell, RefCell};
use std::net::SocketAddr;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;
use testkit::{Agent, AgentScript};

/// The phones' users. Each is its own password.
pub(crate) const USERS: [&str; 8] = ["desk0", "desk1", "desk2", "desk3", "desk4", "desk5", "desk6", "desk7"];
/// The private address that the first phone writes into SIP and SDP.
const FIRST_LAN_ADDRESS: &str = "192.168.7.20:5060";
/// Between two calls of one phone, in ms.
const PAUSE_MS: Range<u64> = 500..14_000;
/// A phone that fails over sends OPTIONS this often, and changes nodes after this time without a response.
const PROBE_INTERVAL: Duration = Duration::from_secs(2);
const RETRANSMIT_INTERVAL: Duration = Duration::from_millis(500);

/// Whether this phone changes nodes when its own does not respond.
pub(crate) const fn fails_over(desk: usize) -> bool {
    desk.is_multiple_of(2)
}

/// What a run can see and change of one phone.
#[derive(Default)]
pub(crate) struct Desk {
    /// The place of the node that accepted its last REGISTER.
    pub(crate) registered_at: Cell<Option<usize>>,
    /// Makes it register at the node in this place.
    pub(crate) moves_to: Cell<Option<usize>>,
    pub(crate) nat: Rc<RefCell<Nat>>,
}

/// The phones, in the order of [`USERS`].
pub(crate) type Desks = [Desk; USERS.len()];

/// The rows of the phones.
pub(crate) fn tables() -> String {
    USERS.map(|name| format!("[[user]]\nname = \"{name}\"\naccount = \"acme\"\npassword = \"{name}\"\n")).concat()
}

/// The host.
pub(crate) async fn live(surroundings: Surroundings, desks: Rc<Desks>) -> turmoil::Result {
    for number in 0..desks.len() {
        let phone = Phone::new(number, &surroundings, &desks[number])?;
        tokio::task::spawn_local(phone.run(surroundings.clone(), Rc::clone(&desks)));
    }
    std::future::pending().await
}

struct Phone {
    number: usize,
    callers: Callers,
    registration: Registration,
}

impl Phone {
    fn new(number: usize, surroundings: &Surroundings, desk: &Desk) -> turmoil::Result<Self> {
        let offset = u16::try_from(number)?;
        let mut public: SocketAddr = OFFICE.parse()?;
        public.set_port(public.port() + offset);
        let mut address: SocketAddr = FIRST_LAN_ADDRESS.parse()?;
        address.set_port(address.port() + offset);
        let registration = Registration {
            user: USERS[number],
            address,
            fails_over: fails_over(number),
            nodes: surroundings.nodes.clone(),
            node: None,
            is_registered: false,
            cseq: 0,
            pending: None,
            due: Duration::ZERO,
        };
        Ok(Self { number, callers: Callers::new(public, Some(Rc::clone(&desk.nat)), surroundings)?, registration })
    }

    async fn run(mut self, surroundings: Surroundings, desks: Rc<Desks>) {
        let desk = &desks[self.number];
        let load = &surroundings.load;
        let mut rng = SeededRng::new(surroundings.seed.clone(), 0xde5c_0000 + self.number as u64);
        let mut next_call = None;
        let mut owes_long_call = false;
        loop {
            owes_long_call |= self.callers.work(None).await;
            self.registration.work(desk, &self.callers.exchange.other_responses, &self.callers.exchange.port);
            if !self.registration.is_registered || !load.desks_call.get() {
                continue;
            }
            if std::mem::take(&mut owes_long_call) {
                self.call(load.plan(rng.now(), PartyRole::NatCaller, EgressTrunk::Ample), load.script());
            }
            let now = event_log::now();
            let due = *next_call.get_or_insert_with(|| now + Duration::from_millis(rng.now().random_range(PAUSE_MS)));
            if now >= due {
                next_call = None;
                self.call(load.plan(rng.now(), PartyRole::ShortNatCaller, EgressTrunk::Ample), load.script());
            }
        }
    }

    fn call(&mut self, plan: CallPlan, script: AgentScript) {
        let Registration { user, address, node: Some(node), .. } = self.registration else { return };
        let node = self.registration.nodes[node];
        let script = AgentScript { user, password: Some((user, user)), ..script };
        self.callers.call(Agent::new(address, node, script), node, CallPlan { desk: Some(self.number), ..plan });
    }
}

/// A REGISTER or OPTIONS that has had no final response.
struct PendingRequest {
    bytes: Bytes,
    has_credentials: bool,
    first_sent: Duration,
    last_sent: Duration,
}

/// Keeps one phone registered.
struct Registration {
    user: &'static str,
    address: SocketAddr,
    fails_over: bool,
    nodes: Vec<SocketAddr>,
    /// The place of the node that it uses or tries. It has none until it is switched on.
    node: Option<usize>,
    is_registered: bool,
    cseq: u32,
    pending: Option<PendingRequest>,
    /// When the next request is sent.
    due: Duration,
}

impl Registration {
    fn work(&mut self, desk: &Desk, responses: &[Message], port: &Port) {
        let now = event_log::now();
        if let Some(node) = desk.moves_to.take() {
            self.change_to(node);
        }
        let Some(node) = self.node else { return };
        for response in responses {
            self.receive(response, desk, port);
        }
        match &mut self.pending {
            Some(pending) if now >= pending.first_sent + PROBE_INTERVAL => {
                self.change_to(if self.fails_over { (node + 1) % self.nodes.len() } else { node });
                self.send(None, port);
            }
            Some(pending) if now >= pending.last_sent + RETRANSMIT_INTERVAL => {
                pending.last_sent = now;
                port.send(&pending.bytes, self.nodes[node]);
            }
            None if now >= self.due && (self.fails_over || !self.is_registered) => self.send(None, port),
            Some(_) | None => {}
        }
    }

    fn change_to(&mut self, node: usize) {
        self.node = Some(node);
        self.is_registered = false;
        self.pending = None;
        self.due = Duration::ZERO;
    }

    fn receive(&mut self, response: &Message, desk: &Desk, port: &Port) {
        let status = response.code().unwrap_or(0);
        if status < 200 || response.cseq().is_none_or(|cseq| cseq.number != self.cseq) {
            return;
        }
        let Some(request) = self.pending.take() else { return };
        self.due = request.first_sent + PROBE_INTERVAL;
        if response.method() != Method::Register {
            return;
        }
        if status == 200 {
            self.is_registered = true;
            desk.registered_at.set(self.node);
        } else if status == 401 && !request.has_credentials {
            self.send(Challenge::choose(response), port);
        } else if self.fails_over {
            self.node = self.node.map(|node| (node + 1) % self.nodes.len());
        }
    }

    /// Sends a REGISTER, or OPTIONS once it is registered.
    fn send(&mut self, challenge: Option<Challenge>, port: &Port) {
        let Self { user, address, node: Some(node), .. } = *self else { return };
        let node = self.nodes[node];
        self.cseq += 1;
        let cseq = self.cseq;
        let uri = format!("sip:{node}");
        let (method, name) =
            if self.is_registered { (Method::Options, "OPTIONS") } else { (Method::Register, "REGISTER") };
        let mut request = MessageBuilder::request(method, &uri)
            .header(Name::Via, format_args!("SIP/2.0/UDP {address};branch=z9hG4bK-{user}-{cseq};rport"))
            .header(Name::MaxForwards, 70)
            .header(Name::From, format_args!("<sip:{user}@{}>;tag={user}-{cseq}", node.ip()))
            .header(Name::To, format_args!("<sip:{user}@{}>", node.ip()))
            .header(Name::CallId, format_args!("{name}-{user}"))
            .header(Name::CSeq, format_args!("{cseq} {name}"))
            .header(Name::Contact, format_args!("<sip:agent@{address}>;expires=3600"));
        let has_credentials = challenge.is_some();
        if let Some(mut challenge) = challenge {
            request.add(challenge.header(), challenge.authorize(user, user, name, &uri, 7));
        }
        let bytes = request.finish();
        port.send(&bytes, node);
        let now = event_log::now();
        self.pending = Some(PendingRequest { bytes, has_credentials, first_sent: now, last_sent: now });
    }
}
