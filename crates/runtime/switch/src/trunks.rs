//! Trunks: capacity and gateway health, which calls read without waiting. Each trunk has an actor that pings gateways,
//! registers with the carrier and tracks configuration changes.

mod customers;
mod faults;
mod fencings;
mod media_probe;
mod notices;
mod outages;
mod probe;
mod quality_reports;
mod quota_coordinator;
pub(crate) mod reachability;
mod registrant;
mod route_reports;
mod service_route;
mod share;
mod standby;
mod supervisor;
mod trunk_actor;
mod trunk_metrics;
mod user_channels;
mod wire;

use crate::clients::ClientTransactions;
use crate::cluster::Cluster;
use crate::emergency_calls::EmergencyCallResults;
use crate::hops::{self, NextHops};
use crate::replication::store::ReplicaStore;
use crate::supervise::ActorHandle;
use crate::transport::resolver::{ResolveError, Resolver};
use ::call::effect::{GatewayOutcome, MetricEvent};
use ::call::input::ChannelRefusal;
use ::trunk::gateway::{self, GatewaySet};
use ::trunk::quota::Limits;
use arc_swap::ArcSwap;
pub use customers::{CallCountsByCustomer, CustomerCallCounts};
pub use faults::TrunkFault;
use faults::TrunkFaults;
use fencings::FencingTracker;
pub use outages::TrunkOutageTracker;
use parking_lot::Mutex;
use primitives::clock::Instant;
use probe::TrunkRequestSender;
use quota_coordinator::QuotaCoordinator;
use routing::{CarrierRuntimeState, View};
use rustc_hash::FxHashMap;
use schema::{Trunk, User};
pub(crate) use share::{ChannelAcquisition, ChannelWaiter};
use share::{QuotaActions, QuotaShare};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::time::Duration;
pub(crate) use supervisor::spawn;
use tokio::task::JoinSet;
use trunk_actor::TrunkActorMessage;
use trunk_metrics::TrunkMetrics;
pub use trunk_metrics::{Histogram, TrunkTrafficCounters};
use user_channels::UserChannels;
pub(crate) use user_channels::channel_key;

/// How long a trunk's actor may take to stop at shutdown, including unregistering from the carrier.
const TRUNK_ACTOR_STOP_TIMEOUT: Duration = Duration::from_secs(1);

/// The runtime state of one trunk, shared with calls: its channel quota, gateway health, registration and metrics.
pub(crate) struct TrunkRuntime {
    name: Arc<str>,
    share: Mutex<QuotaShare>,
    coordinator: Mutex<QuotaCoordinator>,
    pub(crate) gateways: Mutex<GatewaySet>,
    pub(crate) faults: Mutex<TrunkFaults>,
    pub(crate) metrics: TrunkMetrics,
    pub(crate) mailbox: ActorHandle<TrunkActorMessage>,
    /// Since when we have been registered with the carrier, if we are.
    pub(crate) registered: Mutex<Option<Instant>>,
    binding: Mutex<service_route::CarrierRegistrationRoute>,
    /// How many of this node's attempts to register have gone unanswered.
    unanswered_registers: AtomicU32,
    applied_config: AppliedTrunkConfig,
}

/// The configuration revision from which the trunk's runtime state was last updated.
struct AppliedTrunkConfig {
    revision: AtomicU64,
    /// The trunk has been removed from the tables.
    is_gone: AtomicBool,
    row: Mutex<Option<Arc<Trunk>>>,
}

impl Default for AppliedTrunkConfig {
    /// A value that matches no configuration revision, so that the first check updates the trunk's state.
    fn default() -> Self {
        Self { revision: AtomicU64::new(u64::MAX), is_gone: AtomicBool::new(false), row: Mutex::default() }
    }
}

/// The runtime state of all trunks on this node. A deleted trunk's state is kept while calls still hold its channels.
pub struct Trunks {
    runtimes: ArcSwap<FxHashMap<Arc<str>, Arc<TrunkRuntime>>>,
    add_lock: Mutex<()>,
    fencings: FencingTracker,
    user_channels: UserChannels,
    tables: raft_store::Handle,
    cluster: Arc<Cluster>,
    /// The checkpoints held for other nodes' calls. A failed node's calls must be counted before its channels are
    /// reallocated.
    replica_store: Arc<ReplicaStore>,
    prober: TrunkRequestSender,
    /// Trunk quality statistics, aggregated over all nodes.
    pub quality: Arc<CarrierRuntimeState>,
    pub(crate) loops: Arc<::call::LoopDetector>,
    unsent_observations: parking_lot::Mutex<Vec<routing::health::AttemptObservation>>,
    last_report: quality_reports::LastQualityReportTime,
    /// Keeps the supervisor reporting to the other nodes.
    pub(crate) has_calls: tokio::sync::Notify,
    /// How the calls of each customer have ended their setup.
    pub customers: CallCountsByCustomer,
    /// The outages that this node has observed.
    pub outages: TrunkOutageTracker,
    /// The results of its emergency calls.
    pub emergency_calls: EmergencyCallResults,
}

/// The status of a trunk, for listings.
#[derive(Clone, Debug)]
pub struct TrunkStatus {
    /// The trunk's name.
    pub name: Arc<str>,
    /// Channels in use.
    pub used: u32,
    /// The channels that this node may use without asking the trunk's quota coordinator for more; `None` if the trunk
    /// has no channel limit.
    pub leased: Option<u32>,
    /// The trunk's channels that are allocated to this node, in use or free.
    pub held: u32,
    /// The incarnation (membership period) of this node to which the channels are allocated.
    pub incarnation: u64,
    /// The channels allocated to all nodes together. Set only if this node is the trunk's quota coordinator and has
    /// finished counting them.
    pub lent: Option<u32>,
    /// Channels that this node may use while it is isolated.
    pub alone: Option<u32>,
    /// The channel limit.
    pub channels: Option<u32>,
    /// The CPS limit.
    pub cps: Option<u32>,
    /// Address and state of each gateway. An address with several transports has the best of their states.
    pub gateways: Vec<(Arc<str>, gateway::GatewayState)>,
    /// The gateways that have responded to this node.
    pub responded: Vec<Arc<str>>,
    /// Gateways whose last attempt failed, with the cause.
    pub troubles: Vec<(Arc<str>, TrunkFault)>,
    /// Whether we are registered with the carrier; `None` if registration is not configured.
    pub registered: Option<bool>,
    /// Why registration with the carrier fails, if it does.
    pub unregistered: Option<TrunkFault>,
    /// Ingress and egress traffic on this node.
    pub traffic: [TrunkTrafficCounters; 2],
}

impl Trunks {
    /// Creates an empty set of trunks. Each trunk's state is created on first use.
    pub(crate) fn new(
        tables: raft_store::Handle,
        cluster: Arc<Cluster>,
        replica_store: Arc<ReplicaStore>,
        (clients, resolver): (Arc<ClientTransactions>, Resolver),
    ) -> Self {
        Self {
            runtimes: ArcSwap::default(),
            add_lock: Mutex::default(),
            fencings: FencingTracker::default(),
            user_channels: UserChannels::default(),
            tables,
            cluster,
            replica_store,
            prober: TrunkRequestSender { clients, resolver },
            quality: Arc::default(),
            loops: Arc::default(),
            unsent_observations: Default::default(),
            last_report: quality_reports::LastQualityReportTime::default(),
            has_calls: Default::default(),
            customers: CallCountsByCustomer::default(),
            outages: TrunkOutageTracker::default(),
            emergency_calls: EmergencyCallResults::default(),
        }
    }

    /// The current view of the tables.
    pub(crate) fn view(&self) -> Arc<View> {
        self.tables.view()
    }

    /// Returns a trunk's runtime state, creating it on first use.
    pub(crate) fn runtime_for(&self, trunk: &Trunk) -> Arc<TrunkRuntime> {
        loop {
            if let Some(runtime) = self.find_runtime(&trunk.name) {
                return runtime;
            }
            self.add_runtimes(std::iter::once(trunk));
        }
    }

    /// Creates the runtime state of the trunks that have none. It copies the map once, however many they are.
    fn add_runtimes<'t>(&self, trunks: impl Iterator<Item = &'t Trunk>) {
        let _one_at_a_time = self.add_lock.lock();
        let known = self.runtimes.load();
        let mut missing = trunks.filter(|trunk| !known.contains_key(&trunk.name)).peekable();
        if missing.peek().is_some() {
            let mut runtimes = FxHashMap::clone(&known);
            runtimes.extend(missing.map(|trunk| (Arc::clone(&trunk.name), self.create_runtime(trunk))));
            self.runtimes.store(Arc::new(runtimes));
        }
    }

    fn create_runtime(&self, trunk: &Trunk) -> Arc<TrunkRuntime> {
        let runtime = Arc::new(TrunkRuntime {
            name: Arc::clone(&trunk.name),
            share: Mutex::new(QuotaShare::new(trunk, &self.cluster)),
            coordinator: Mutex::default(),
            gateways: Mutex::new(GatewaySet::default()),
            faults: Mutex::default(),
            metrics: TrunkMetrics::default(),
            mailbox: ActorHandle::default(),
            registered: Mutex::new(None),
            binding: Mutex::default(),
            unanswered_registers: AtomicU32::new(0),
            applied_config: AppliedTrunkConfig::default(),
        });
        configure_gateways(&runtime, trunk);
        runtime
    }

    fn find_runtime(&self, name: &str) -> Option<Arc<TrunkRuntime>> {
        self.runtimes.load().get(name).map(Arc::clone)
    }

    /// Returns a trunk's runtime state with its current limits and gateways, or `None` if the trunk was removed. The
    /// first use after a configuration change updates that state, so no new call uses the old limits once the change is
    /// acknowledged. Calls in progress are unaffected.
    pub(crate) fn current_runtime(&self, trunk: &Trunk) -> Option<Arc<TrunkRuntime>> {
        let runtime = self.runtime_for(trunk);
        if runtime.applied_config.revision.load(Ordering::Acquire) != self.tables.load().revision {
            let actions = self.reconfigure_runtime(&runtime);
            runtime.perform_quota_actions(self, actions);
        }
        let is_gone = runtime.applied_config.is_gone.load(Ordering::Relaxed);
        (!is_gone).then_some(runtime)
    }

    /// Acquires a channel of a SIP user, if one is free.
    pub(crate) fn acquire_user_channel(&self, user: &User) -> bool {
        self.user_channels.acquire_channel(user)
    }

    /// Updates a trunk's runtime state from the tables. Concurrent callers wait.
    fn reconfigure_runtime(&self, runtime: &TrunkRuntime) -> QuotaActions {
        let mut known = runtime.applied_config.row.lock();
        let view = self.tables.load();
        let row = view.limited(&runtime.name);
        let is_same = known.as_ref().zip(row).is_some_and(|(known, row)| Arc::ptr_eq(known, row));
        let actions = match row {
            Some(row) if !is_same => {
                configure_gateways(runtime, row);
                self.apply_limits(runtime, row)
            }
            _ => QuotaActions::default(),
        };
        *known = row.map(Arc::clone);
        runtime.applied_config.is_gone.store(row.is_none(), Ordering::Relaxed);
        runtime.applied_config.revision.store(view.revision, Ordering::Release);
        actions
    }

    /// The gateways that a call should try, in order, from the call's version of the trunk row. `all` includes gateways
    /// considered down.
    #[must_use]
    pub fn gateway_candidates(&self, trunk: &Trunk, now: Instant, seed: u64, all: bool) -> Vec<schema::Gateway> {
        // A call may use a new trunk before its state has been set up.
        let Some(runtime) = self.find_runtime(&trunk.name).or_else(|| self.current_runtime(trunk)) else {
            return Vec::new();
        };
        let rows = trunk.egress.as_ref().map_or(&[][..], |egress| &egress.gateways);
        runtime.gateways.lock().trial(rows, now, seed, all)
    }

    /// Whether all gateways of a trunk are known to be unavailable.
    #[must_use]
    pub fn is_down(&self, trunk: &Trunk, now: Instant) -> bool {
        self.find_runtime(&trunk.name).is_some_and(|runtime| {
            let gateways = runtime.gateways.lock();
            !gateways.gateways().is_empty() && !gateways.is_usable(now)
        })
    }

    /// Records a call's outcome with a gateway.
    pub fn record_gateway_outcome(&self, trunk: &str, gateway: &str, outcome: GatewayOutcome, now: Instant) {
        let Some(runtime) = self.find_runtime(trunk) else { return };
        let learnt = match outcome {
            GatewayOutcome::Alive => gateway::GatewayRequestOutcome::Response,
            GatewayOutcome::Unavailable(seconds) => gateway::GatewayRequestOutcome::Unavailable {
                retry_after: seconds.map(|s| Duration::from_secs(s.into())),
            },
            GatewayOutcome::Timeout | GatewayOutcome::Unreachable | GatewayOutcome::Tls(_) => {
                gateway::GatewayRequestOutcome::Silence
            }
        };
        let mut gateways = runtime.gateways.lock();
        let Some(index) = gateways.gateways().iter().position(|g| &*g.row().address == gateway) else { return };
        let Some(machine) = gateways.gateway_mut(index) else { return };
        let state_before = machine.state();
        let timeout_before = machine.poll_timeout();
        let address = Arc::clone(&machine.row().address);
        machine.handle_call(now, learnt);
        let moved = state_before != machine.state() || machine.poll_timeout() < timeout_before;
        drop(gateways);
        runtime.faults.lock().record_gateway_fault(&address, TrunkFault::of_call(outcome));
        if moved {
            runtime.mailbox.cast(TrunkActorMessage::Look);
        }
    }

    /// Resolves the addresses of these gateways. Subsequent calls try the unresolvable gateways after the others.
    ///
    /// # Errors
    /// Returns the reason, for the call to report, if no address is found.
    pub(crate) async fn resolve_gateways(
        &self,
        trunk: &Trunk,
        gateways: &[schema::Gateway],
        seed: u64,
    ) -> Result<NextHops, ChannelRefusal> {
        match hops::resolve_gateways(&self.prober.resolver, gateways, hops::proxy_of(trunk), seed).await {
            Ok(hops) => Ok(self.apply_service_route(trunk, hops)),
            Err(why) => {
                self.record_unresolved_gateways(&trunk.name, gateways, why);
                Err(if why == ResolveError::Unanswered {
                    ChannelRefusal::Unanswered
                } else {
                    ChannelRefusal::Unresolvable
                })
            }
        }
    }

    /// Records that none of these gateways could be resolved.
    fn record_unresolved_gateways(&self, trunk: &str, gateways: &[schema::Gateway], why: ResolveError) {
        let Some(runtime) = self.find_runtime(trunk) else { return };
        for gateway in gateways {
            // Subsequent calls try other gateways first instead of also waiting for DNS.
            self.record_gateway_outcome(trunk, &gateway.address, GatewayOutcome::Unreachable, supervise::now().mono);
            runtime.faults.lock().record_gateway_fault(&gateway.address, Some(TrunkFault::Unresolved(why)));
        }
    }

    /// Stops every trunk's actor while it is still possible to unregister from the carriers.
    pub(crate) async fn stop_and_unregister(&self) {
        let mut leaving = JoinSet::new();
        for actor in self.runtimes.load().values().filter_map(|runtime| runtime.mailbox.actor()) {
            leaving.spawn(async move {
                actor.stop_and_wait(Some("shutdown".to_owned()), Some(TRUNK_ACTOR_STOP_TIMEOUT)).await
            });
        }
        leaving.join_all().await;
    }

    /// Updates the metrics for a call event.
    pub fn count_call_event(&self, event: &MetricEvent) {
        let name = match event {
            MetricEvent::Moved { .. }
            | MetricEvent::Transferring
            | MetricEvent::Transferred { .. }
            | MetricEvent::TooManyTransactions => {
                return;
            }
            MetricEvent::MediaRestarted => return metrics::counter!("tandem_media_restarts_total").increment(1),
            MetricEvent::AudioFault { fault } => {
                return metrics::counter!("tandem_audio_faults_total", "fault" => *fault).increment(1);
            }
            MetricEvent::Stir { direction: call::effect::TrunkDirection::Ingress, result } => {
                return metrics::counter!("tandem_stir_verifications_total", "result" => *result).increment(1);
            }
            MetricEvent::Stir { direction: call::effect::TrunkDirection::Egress, result } => {
                return metrics::counter!("tandem_stir_signatures_total", "result" => *result).increment(1);
            }
            MetricEvent::SetupEnded { customer, result, rejected } => {
                return self.customers.count_setup_result(customer, *result, *rejected);
            }
            MetricEvent::NotMoved { trunk, outcome, .. } => {
                tracing::warn!(%trunk, outcome, "takeover: a party did not accept the re-INVITE; its call is ended");
                trunk
            }
            MetricEvent::Attempt { trunk, .. }
            | MetricEvent::Answered { trunk, .. }
            | MetricEvent::Rang { trunk, .. }
            | MetricEvent::Carried { trunk, .. }
            | MetricEvent::Heard { trunk, .. }
            | MetricEvent::Unheard { trunk, .. }
            | MetricEvent::Failed { trunk, .. }
            | MetricEvent::Ended { trunk, .. } => trunk,
        };
        if &**name == "unknown" {
            if let MetricEvent::Failed { .. } = event {
                metrics::counter!("tandem_sip_rejected_total", "reason" => "unknown_source").increment(1);
            }
            return;
        }
        match self.find_runtime(name) {
            Some(runtime) => runtime.metrics.count_event(event),
            None if Trunk::names_local_party(name) || name.starts_with(Trunk::TEST_PREFIX) => {}
            // Phones have no trunk; their calls are counted together.
            None => TrunkMetrics::of_phones().count_event(event),
        }
    }

    /// The status of every trunk, and the channels of every account that has a limit.
    #[must_use]
    pub fn list_statuses(&self, view: &View) -> Vec<TrunkStatus> {
        self.statuses_of(view.trunks().chain(view.pools()))
    }

    /// The status of these trunks, sorted by name.
    #[must_use]
    pub fn statuses_of<'v>(&self, trunks: impl Iterator<Item = &'v Arc<Trunk>>) -> Vec<TrunkStatus> {
        let mut all: Vec<_> = trunks.map(|trunk| self.trunk_status(trunk)).collect();
        all.sort_by(|a, b| a.name.cmp(&b.name));
        all
    }

    /// The ingress and egress traffic of each trunk. Phones are listed under an empty name. A removed trunk is listed
    /// while it has calls.
    #[must_use]
    pub fn list_traffic(&self, view: &View) -> Vec<(Arc<str>, [TrunkTrafficCounters; 2])> {
        let runtimes = self.runtimes.load();
        let named = runtimes.values().map(|runtime| (Arc::clone(&runtime.name), runtime.metrics.traffic()));
        let has_calls = |traffic: &[TrunkTrafficCounters; 2]| traffic.iter().any(|way| way.active != 0);
        let mut all: Vec<_> =
            named.filter(|(name, traffic)| view.trunk(name).is_some() || has_calls(traffic)).collect();
        all.push((Arc::from(""), TrunkMetrics::of_phones().traffic()));
        all.sort_unstable_by(|(one, _), (other, _)| one.cmp(other));
        all
    }

    fn trunk_status(&self, trunk: &Trunk) -> TrunkStatus {
        let runtime = self.find_runtime(&trunk.name);
        let (used, held, incarnation, limits) = runtime.as_ref().map_or((0, 0, 0, Limits::of(trunk)), |runtime| {
            let share = runtime.share.lock();
            (share.used_channels(), share.allocated_channels(), share.incarnation(), share.limits())
        });
        let wants_registration = trunk.egress.as_ref().is_some_and(|egress| egress.register.is_some());
        TrunkStatus {
            name: Arc::clone(&trunk.name),
            used,
            leased: limits.channels.map(|_| held),
            held,
            incarnation,
            lent: runtime.as_ref().and_then(|runtime| runtime.coordinator.lock().allocated_channels()),
            alone: runtime.as_ref().and_then(|runtime| runtime.share.lock().channels_while_isolated()),
            channels: limits.channels,
            cps: limits.cps,
            gateways: runtime.as_ref().map_or_else(Vec::new, |runtime| runtime.list_gateway_states()),
            responded: runtime.as_ref().map_or_else(Vec::new, |runtime| runtime.list_responded_gateways()),
            troubles: runtime.as_ref().map_or_else(Vec::new, |runtime| runtime.list_gateway_faults()),
            unregistered: runtime.as_ref().and_then(|runtime| runtime.faults.lock().registration),
            traffic: runtime.as_ref().map(|runtime| runtime.metrics.traffic()).unwrap_or_default(),
            registered: wants_registration.then(|| runtime.is_some_and(|runtime| runtime.registered.lock().is_some())),
        }
    }
}

impl TrunkRuntime {
    fn list_gateway_states(&self) -> Vec<(Arc<str>, gateway::GatewayState)> {
        let mut states = Vec::<(Arc<str>, gateway::GatewayState)>::new();
        for gateway in self.gateways.lock().gateways() {
            match states.iter_mut().find(|(address, _)| *address == gateway.row().address) {
                Some((_, state))
                    if *state == gateway::GatewayState::Down || gateway.state() == gateway::GatewayState::Up =>
                {
                    *state = gateway.state();
                }
                Some(_) => {}
                None => states.push((Arc::clone(&gateway.row().address), gateway.state())),
            }
        }
        states
    }

    fn list_responded_gateways(&self) -> Vec<Arc<str>> {
        let gateways = self.gateways.lock();
        gateways.gateways().iter().filter(|it| it.has_responded()).map(|it| Arc::clone(&it.row().address)).collect()
    }

    /// Gateways whose last attempt failed, with the cause. A gateway that is down with no recorded cause is reported as
    /// silent.
    fn list_gateway_faults(&self) -> Vec<(Arc<str>, TrunkFault)> {
        let gateways = self.gateways.lock();
        let faults = self.faults.lock();
        let fault = |gateway: &gateway::Gateway| {
            let silent = (gateway.state() == gateway::GatewayState::Down).then_some(TrunkFault::Silent);
            Some((Arc::clone(&gateway.row().address), faults.gateway_fault(&gateway.row().address).or(silent)?))
        };
        gateways.gateways().iter().filter_map(fault).collect()
    }
}

fn configure_gateways(runtime: &TrunkRuntime, trunk: &Trunk) {
    let rows = trunk.egress.as_ref().map_or(&[][..], |egress| &egress.gateways);
    runtime.gateways.lock().reconfigure(rows, supervise::now().mono, ping_seed(trunk));
}

/// Derives a seed from the trunk's name, to spread the first OPTIONS pings of many trunks over a second.
fn ping_seed(trunk: &Trunk) -> u64 {
    trunk.name.bytes().fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3))
}
