//! Trunks: their capacity and the health of their gateways, read by calls without waiting; one actor each, which pings,
//! registers with carriers and follows the tables.

mod fencings;
mod figures;
mod guidance;
mod leading;
mod lines;
mod measuring;
mod probe;
pub(crate) mod reach;
mod share;
mod supervisor;
mod trouble;
mod trunk_actor;
mod wire;

use crate::clients::Clients;
use crate::cluster::Cluster;
use crate::hops::{self, Hops};
use crate::replication::store::Store;
use crate::supervise::Door;
use crate::transport::resolver::{Resolver, Unresolved};
use ::call::effect::{Event, Outcome};
use ::call::input::Refused;
use ::trunk::gateway::{self, GatewaySet};
use ::trunk::quota::Limits;
use arc_swap::ArcSwap;
use clock::Instant;
use fencings::Fencings;
use figures::Figures;
pub use figures::Traffic;
use leading::Leading;
use lines::Lines;
pub(crate) use lines::noted;
use model::{Trunk, User};
use parking_lot::Mutex;
use probe::Prober;
use routing::view::pool_of;
use routing::{Quality, View};
use rustc_hash::FxHashMap;
pub(crate) use share::{Acquired, Waiter};
use share::{Share, Todo};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
pub(crate) use supervisor::spawn;
use tokio::task::JoinSet;
pub use trouble::Trouble;
use trouble::Troubles;
use trunk_actor::Ask;

/// How long a trunk may take to stop.
const LEAVE: Duration = Duration::from_secs(1);

/// What calls see of one trunk.
pub(crate) struct Gate {
    name: Arc<str>,
    share: Mutex<Share>,
    leading: Mutex<Leading>,
    pub(crate) gateways: Mutex<GatewaySet>,
    pub(crate) troubles: Mutex<Troubles>,
    pub(crate) figures: Figures,
    pub(crate) door: Door<Ask>,
    /// Since when our registration with the carrier stands, if it does.
    pub(crate) registered: Mutex<Option<Instant>>,
    /// The way that the carrier wants calls to take, as Route has it.
    way: Mutex<Option<Arc<str>>>,
    followed: Followed,
}

/// For which tables a gate was made last.
struct Followed {
    revision: AtomicU64,
    /// The tables have no such trunk any more.
    is_gone: AtomicBool,
    row: Mutex<Option<Arc<Trunk>>>,
}

impl Default for Followed {
    /// For none.
    fn default() -> Self {
        Self { revision: AtomicU64::new(u64::MAX), is_gone: AtomicBool::new(false), row: Mutex::default() }
    }
}

/// All trunks. A gate outlives its trunk's row as long as calls hold channels of it.
pub struct Trunks {
    gates: ArcSwap<FxHashMap<Arc<str>, Arc<Gate>>>,
    adding: Mutex<()>,
    fencings: Fencings,
    lines: Lines,
    tables: tables::Handle,
    cluster: Arc<Cluster>,
    /// The calls that this node keeps for others: those of a dead node are counted before its channels are lent anew.
    kept: Arc<Store>,
    prober: Prober,
    /// How trunks carry calls, as all nodes have counted it.
    pub quality: Arc<Quality>,
    told: measuring::Told,
}

/// How a trunk stands, for listings.
#[derive(Clone, Debug)]
pub struct Standing {
    /// Its name.
    pub name: Arc<str>,
    /// Channels in use.
    pub used: u32,
    /// Channels that this node may use without asking the trunk's leader; `None` where there is no limit.
    pub leased: Option<u32>,
    /// Channels that this node holds, in use or free.
    pub held: u32,
    /// The life of this node that holds them.
    pub incarnation: u64,
    /// Channels that the trunk's leader has lent, if it is on this node and not counting them yet.
    pub lent: Option<u32>,
    /// Channels that this node may use, as long as it is left alone by the others.
    pub alone: Option<u32>,
    /// Their limit.
    pub channels: Option<u32>,
    /// Calls a second allowed.
    pub cps: Option<u32>,
    /// Address of each gateway and what is known of it.
    pub gateways: Vec<(Arc<str>, gateway::State)>,
    /// Those that have last failed, and how.
    pub troubles: Vec<(Arc<str>, Trouble)>,
    /// Whether we are registered with the carrier; `None` if we are not meant to be.
    pub registered: Option<bool>,
    /// Why the carrier does not register us, if it does not.
    pub unregistered: Option<Trouble>,
    /// What has gone over it here, ingress and egress.
    pub traffic: [Traffic; 2],
}

impl Trunks {
    /// Of tables in which nobody has looked for a trunk yet.
    pub(crate) fn new(
        tables: tables::Handle,
        cluster: Arc<Cluster>,
        kept: Arc<Store>,
        (clients, resolver): (Arc<Clients>, Resolver),
    ) -> Self {
        Self {
            gates: ArcSwap::default(),
            adding: Mutex::default(),
            fencings: Fencings::default(),
            lines: Lines::default(),
            tables,
            cluster,
            kept,
            prober: Prober { clients, resolver },
            quality: Arc::default(),
            told: measuring::Told::default(),
        }
    }

    /// The tables as they are now.
    pub(crate) fn view(&self) -> Arc<View> {
        self.tables.view()
    }

    /// The gate of a trunk, made if this is the first to ask.
    pub(crate) fn gate(&self, trunk: &Trunk) -> Arc<Gate> {
        if let Some(gate) = self.gates.load().get(&trunk.name) {
            return Arc::clone(gate);
        }
        let _one_at_a_time = self.adding.lock();
        if let Some(gate) = self.gates.load().get(&trunk.name) {
            return Arc::clone(gate);
        }
        let gate = Arc::new(Gate {
            name: Arc::clone(&trunk.name),
            share: Mutex::new(Share::new(trunk, &self.cluster)),
            leading: Mutex::default(),
            gateways: Mutex::new(GatewaySet::default()),
            troubles: Mutex::default(),
            // No call is counted for an account: its trunks have them.
            figures: Figures::new(if pool_of(&trunk.name).is_some() { "" } else { &trunk.name }),
            door: Door::default(),
            registered: Mutex::new(None),
            way: Mutex::new(None),
            followed: Followed::default(),
        });
        configure(&gate, trunk);
        let mut gates = FxHashMap::clone(&self.gates.load());
        gates.insert(Arc::clone(&trunk.name), Arc::clone(&gate));
        self.gates.store(Arc::new(gates));
        gate
    }

    fn known(&self, name: &str) -> Option<Arc<Gate>> {
        self.gates.load().get(name).map(Arc::clone)
    }

    /// The gate of a trunk, with limits and gateways as the tables have them now; calls in progress stay. Whoever asks first after a
    /// change sees to it: no call may count by old limits once the change is acknowledged. Nothing, if the trunk is gone.
    pub(crate) fn current(&self, trunk: &Trunk) -> Option<Arc<Gate>> {
        let gate = self.gate(trunk);
        if gate.followed.revision.load(Ordering::Acquire) != self.tables.load().revision {
            let todo = self.renew(&gate);
            gate.perform(self, todo);
        }
        let is_gone = gate.followed.is_gone.load(Ordering::Relaxed);
        (!is_gone).then_some(gate)
    }

    /// Takes a channel of a line, if one is free.
    pub(crate) fn acquire_line(&self, user: &User) -> bool {
        self.lines.acquire(user)
    }

    /// Makes a gate what the tables want; whoever comes meanwhile waits.
    fn renew(&self, gate: &Gate) -> Todo {
        let mut known = gate.followed.row.lock();
        let view = self.tables.load();
        let row = view.limited(&gate.name);
        let is_same = known.as_ref().zip(row).is_some_and(|(known, row)| Arc::ptr_eq(known, row));
        let todo = match row {
            Some(row) if !is_same => {
                configure(gate, row);
                self.resize(gate, row)
            }
            _ => Todo::default(),
        };
        *known = row.map(Arc::clone);
        gate.followed.is_gone.store(row.is_none(), Ordering::Relaxed);
        gate.followed.revision.store(view.revision, Ordering::Release);
        todo
    }

    /// The gateways that a call should try, in order: those of the row that it goes by; with `all` also those that are thought to be dead.
    #[must_use]
    pub fn candidates(&self, trunk: &Trunk, now: Instant, seed: u64, all: bool) -> Vec<model::Gateway> {
        let Some(gate) = self.known(&trunk.name) else { return Vec::new() };
        let rows = trunk.egress.as_ref().map_or(&[][..], |egress| &egress.gateways);
        gate.gateways.lock().trial(rows, now, seed, all)
    }

    /// Whether every gateway of a trunk is known to take no call now.
    #[must_use]
    pub fn is_down(&self, trunk: &Trunk, now: Instant) -> bool {
        self.known(&trunk.name).is_some_and(|gate| {
            let gateways = gate.gateways.lock();
            !gateways.gateways().is_empty() && !gateways.is_usable(now)
        })
    }

    /// What a call learnt of a gateway.
    pub fn outcome(&self, trunk: &str, gateway: &str, outcome: Outcome, now: Instant) {
        let Some(gate) = self.known(trunk) else { return };
        let learnt = match outcome {
            Outcome::Alive => gateway::Outcome::Response,
            Outcome::Unavailable(seconds) => {
                gateway::Outcome::Unavailable { retry_after: seconds.map(|s| Duration::from_secs(s.into())) }
            }
            Outcome::Timeout | Outcome::Unreachable | Outcome::Tls(_) => gateway::Outcome::Silence,
        };
        let mut gateways = gate.gateways.lock();
        let Some(index) = gateways.gateways().iter().position(|g| &*g.row().address == gateway) else { return };
        let Some(machine) = gateways.gateway_mut(index) else { return };
        let (before, address) = ((machine.state(), machine.poll_timeout()), Arc::clone(&machine.row().address));
        machine.handle_call(now, learnt);
        let moved = before.0 != machine.state() || machine.poll_timeout() < before.1;
        drop(gateways);
        gate.troubles.lock().note(&address, Trouble::of_call(outcome));
        if moved {
            gate.door.tell(Ask::Look);
        }
    }

    /// Asks for the addresses of these gateways. Those that lead nowhere come later for the next calls.
    ///
    /// # Errors
    /// There is none, for a reason that the call can tell.
    pub(crate) async fn locate(&self, trunk: &Trunk, gateways: &[model::Gateway], seed: u64) -> Result<Hops, Refused> {
        match hops::find(&self.prober.resolver, gateways, seed).await {
            Ok(hops) => Ok(self.guide(trunk, hops)),
            Err(why) => {
                self.unresolved(&trunk.name, gateways, why);
                Err(if why == Unresolved::Unanswered { Refused::Unanswered } else { Refused::Unresolvable })
            }
        }
    }

    /// A call found no address for any of these gateways.
    fn unresolved(&self, trunk: &str, gateways: &[model::Gateway], why: Unresolved) {
        let Some(gate) = self.known(trunk) else { return };
        for gateway in gateways {
            // The next calls go elsewhere first, and do not wait for the name servers with this one.
            self.outcome(trunk, &gateway.address, Outcome::Unreachable, supervise::now().mono);
            gate.troubles.lock().note(&gateway.address, Some(Trouble::Unresolved(why)));
        }
    }

    /// Stops every trunk's actor, while there is still a way to tell the carriers that we are gone.
    pub(crate) async fn leave(&self) {
        let mut leaving = JoinSet::new();
        for actor in self.gates.load().values().filter_map(|gate| gate.door.actor()) {
            leaving.spawn(async move { actor.stop_and_wait(Some("shutdown".to_owned()), Some(LEAVE)).await });
        }
        leaving.join_all().await;
    }

    /// Counts what happened to a call.
    pub fn count(&self, event: &Event) {
        let name = match event {
            Event::Moved { .. } | Event::Guessed { .. } => return,
            Event::Attempt { trunk, .. }
            | Event::Answered { trunk, .. }
            | Event::Rang { trunk, .. }
            | Event::Carried { trunk, .. }
            | Event::Heard { trunk, .. }
            | Event::Unheard { trunk, .. }
            | Event::Failed { trunk, .. }
            | Event::Ended { trunk, .. } => trunk,
        };
        if &**name == "unknown" {
            if let Event::Failed { .. } = event {
                metrics::counter!("tandem_sip_rejected_total", "reason" => "unknown_source").increment(1);
            }
            return;
        }
        match self.known(name) {
            Some(gate) => gate.figures.count(event),
            // Phones have no trunk; their calls are counted together.
            None => Figures::of_phones().count(event),
        }
    }

    /// How every trunk stands, and the channels of every account that has a limit.
    #[must_use]
    pub fn standings(&self, view: &View) -> Vec<Standing> {
        let mut all: Vec<_> = view.trunks().chain(view.pools()).map(|trunk| self.standing(trunk)).collect();
        all.sort_by(|a, b| a.name.cmp(&b.name));
        all
    }

    /// Answered calls that are up on each trunk, ingress and egress, those of phones under an empty name. A trunk that was removed
    /// is told of as long as it has calls.
    #[must_use]
    pub fn active(&self, view: &View) -> Vec<(Arc<str>, [i64; 2])> {
        let of_ways = |figures: &Figures| figures.traffic().map(|way| way.active);
        let gates = self.gates.load();
        let named = gates.values().map(|gate| (Arc::clone(&gate.name), of_ways(&gate.figures)));
        let mut all: Vec<_> = named.filter(|(name, active)| view.trunk(name).is_some() || *active != [0, 0]).collect();
        all.push((Arc::from(""), of_ways(Figures::of_phones())));
        all.sort_unstable();
        all
    }

    fn standing(&self, trunk: &Trunk) -> Standing {
        let gate = self.known(&trunk.name);
        let (used, held, incarnation, limits) = gate.as_ref().map_or((0, 0, 0, Limits::of(trunk)), |gate| {
            let share = gate.share.lock();
            (share.used(), share.held(), share.incarnation(), share.limits())
        });
        let wants_registration = trunk.egress.as_ref().is_some_and(|egress| egress.register.is_some());
        Standing {
            name: Arc::clone(&trunk.name),
            used,
            leased: limits.channels.map(|_| held),
            held,
            incarnation,
            lent: gate.as_ref().and_then(|gate| gate.leading.lock().lent()),
            alone: gate.as_ref().and_then(|gate| gate.share.lock().alone()),
            channels: limits.channels,
            cps: limits.cps,
            gateways: gate.as_ref().map_or_else(Vec::new, |gate| {
                let gateways = gate.gateways.lock();
                gateways.gateways().iter().map(|g| (Arc::clone(&g.row().address), g.state())).collect()
            }),
            troubles: gate.as_ref().map_or_else(Vec::new, |gate| gate.troubled()),
            unregistered: gate.as_ref().and_then(|gate| gate.troubles.lock().registration),
            traffic: gate.as_ref().map(|gate| gate.figures.traffic()).unwrap_or_default(),
            registered: wants_registration.then(|| gate.is_some_and(|gate| gate.registered.lock().is_some())),
        }
    }
}

impl Gate {
    /// The gateways that have last failed, and how. One that is down and of which nothing else is known was silent.
    fn troubled(&self) -> Vec<(Arc<str>, Trouble)> {
        let (gateways, troubles) = (self.gateways.lock(), self.troubles.lock());
        let trouble = |gateway: &gateway::Gateway| {
            let silent = (gateway.state() == gateway::State::Down).then_some(Trouble::Silent);
            Some((Arc::clone(&gateway.row().address), troubles.of(&gateway.row().address).or(silent)?))
        };
        gateways.gateways().iter().filter_map(trouble).collect()
    }
}

fn configure(gate: &Gate, trunk: &Trunk) {
    let rows = trunk.egress.as_ref().map_or(&[][..], |egress| &egress.gateways);
    gate.gateways.lock().reconfigure(rows, supervise::now().mono, fastrand(trunk));
}

/// Spreads the first pings of many trunks over a second; which trunk comes when is of no consequence.
fn fastrand(trunk: &Trunk) -> u64 {
    trunk.name.bytes().fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3))
}
