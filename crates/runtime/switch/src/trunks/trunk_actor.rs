//! The actor of one trunk: pings its gateways and keeps our registration with the carrier.

use super::faults::TrunkFault;
use super::probe::{self, CarrierRegisterSession};
use super::registrant::registers_with_carrier;
use super::service_route::CarrierRegistrationRoute;
use super::standby::{self, IsolatedRegistrantState};
use super::{TrunkRuntime, Trunks};
use crate::cluster::LeaseState;
use crate::{hops, random};
use ::trunk::gateway::{self, GatewayState as Health};
use ::trunk::quota;
use ::trunk::registration::{self, Registration};
use primitives::clock::Instant;
use ractor::{Actor, ActorProcessingErr, ActorRef};
use schema::Trunk;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::task::JoinHandle;

/// A message to a trunk's actor.
pub(crate) enum TrunkActorMessage {
    /// A timer of the trunk may have expired.
    Look,
    /// The trunk's configuration has changed.
    Changed(Arc<Trunk>),
    /// An OPTIONS ping of this gateway has finished.
    Pinged(schema::Gateway, probe::GatewayPingResult),
    /// A REGISTER has completed. The [`TrunkFault`] applies only if it failed.
    Registered(registration::RegisterOutcome, TrunkFault, Box<CarrierRegisterSession>),
    /// A fetch of the registrar's bindings has completed. A REGISTER for `expires` seconds waits for it.
    Fetched { expires: u32, is_listed: bool, credentials: Box<CarrierRegisterSession> },
    /// Another node holds a registration with the carrier.
    RegisteredElsewhere,
    /// The connection over which we registered has closed.
    Disconnected,
    /// Members, shards or liveness have changed.
    Follow,
    /// A node's request for channel or CPS quota, addressed to the trunk's quota coordinator.
    Quota(quota::QuotaMemberRequest),
}

/// Timeout for unregistering from the carrier.
const CARRIER_UNREGISTER_TIMEOUT: Duration = Duration::from_millis(500);

/// The least time between registrations that a closed connection causes, for servers that close idle ones.
const MIN_CARRIER_RECONNECT_INTERVAL: Duration = Duration::from_secs(30);

/// The time for another node to withdraw its registration before this one renews its own. A carrier that keeps only
/// the latest binding would otherwise be left with none.
const OTHER_NODE_UNREGISTER_GRACE: Duration = Duration::from_secs(3);

pub(super) struct TrunkActor;

pub(super) struct TrunkActorState {
    trunks: Arc<Trunks>,
    trunk: Arc<Trunk>,
    runtime: Arc<TrunkRuntime>,
    /// Whether this node is the one that registers with the carrier.
    is_registrant: bool,
    /// The sum of the members' incarnations, which changes when one returns from a partition.
    incarnations: u64,
    /// The number of dead members, any of which may only be partitioned.
    dead_member_count: usize,
    /// When `absent` last changed.
    absent_changed: Option<Instant>,
    /// Set while this node is isolated.
    standby: Option<IsolatedRegistrantState>,
    registration: Option<Registration>,
    credentials: Box<CarrierRegisterSession>,
    timer: Option<(Instant, JoinHandle<()>)>,
    /// Waits for the connection to the registrar to close.
    connection: Option<supervise::AbortOnDropTask>,
    /// The earliest time for the next [`TrunkActorMessage::Disconnected`].
    reconnects_at: Instant,
}

impl Actor for TrunkActor {
    type Msg = TrunkActorMessage;
    type State = TrunkActorState;
    type Arguments = (Arc<Trunks>, Arc<Trunk>);

    async fn pre_start(
        &self,
        myself: ActorRef<TrunkActorMessage>,
        (trunks, trunk): Self::Arguments,
    ) -> Result<TrunkActorState, ActorProcessingErr> {
        let runtime = trunks.runtime_for(&trunk);
        runtime.mailbox.open(myself.clone());
        let credentials = Box::new(CarrierRegisterSession::new(random::seed()));
        let mut state = TrunkActorState {
            trunks,
            trunk,
            runtime,
            is_registrant: false,
            incarnations: 0,
            dead_member_count: 0,
            absent_changed: None,
            standby: None,
            registration: None,
            credentials,
            timer: None,
            connection: None,
            reconnects_at: Instant::ORIGIN,
        };
        state.update_coordinator_and_registrant_roles().await;
        state.run_due_work(&myself);
        Ok(state)
    }

    async fn handle(
        &self,
        myself: ActorRef<TrunkActorMessage>,
        ask: TrunkActorMessage,
        state: &mut TrunkActorState,
    ) -> Result<(), ActorProcessingErr> {
        let now = supervise::now().mono;
        match ask {
            TrunkActorMessage::Look => {}
            TrunkActorMessage::Changed(trunk) => {
                let path = |trunk: &Trunk| {
                    let row = trunk.egress.as_ref()?.register.clone()?;
                    Some((
                        row,
                        hops::registrar_as_gateway(trunk),
                        hops::registration_transport(trunk),
                        trunk.local_address.clone(),
                        trunk.egress.as_ref()?.rules.for_register(),
                    ))
                };
                let moves = path(&state.trunk) != path(&trunk);
                if moves {
                    state.unregister_from_carrier().await;
                    state.runtime.unanswered_registers.store(0, Relaxed);
                    if state.is_registrant && state.runtime.has_registration_route() {
                        state
                            .runtime
                            .store_registration_route(&state.trunks.cluster, CarrierRegistrationRoute::default());
                    }
                }
                state.trunk = trunk;
                if moves {
                    state.configure_registration();
                }
                state.update_coordinator_and_registrant_roles().await;
            }
            TrunkActorMessage::Follow => {
                state.update_coordinator_and_registrant_roles().await;
                if state.is_registered(now) {
                    state.runtime.send_service_route(&state.trunks.cluster);
                }
            }
            TrunkActorMessage::Quota(request) => state.runtime.handle_quota_request(request),
            TrunkActorMessage::Pinged(gateway, shown) => state.on_ping_result(now, &gateway, shown),
            TrunkActorMessage::Registered(answer, fault, credentials) => {
                state.credentials = credentials;
                state.on_registrar_response(now, answer, fault);
                if let registration::RegisterOutcome::Accepted { .. } = answer {
                    state.reregister_when_connection_closes(myself.clone());
                    state.on_registration_accepted(now);
                }
            }
            TrunkActorMessage::Fetched { expires, is_listed, credentials } => {
                state.credentials = credentials;
                state.on_bindings_fetched(now, expires, is_listed, &myself);
            }
            TrunkActorMessage::RegisteredElsewhere => state.on_other_node_registered(now).await,
            TrunkActorMessage::Disconnected => {
                state.reconnects_at = now + MIN_CARRIER_RECONNECT_INTERVAL;
                // After a failure, the backoff decides.
                if let Some(registration) = state.registration.as_mut().filter(|it| it.failures() == 0) {
                    registration.refresh(now);
                }
            }
        }
        state.run_due_work(&myself);
        Ok(())
    }

    async fn post_stop(
        &self,
        _: ActorRef<TrunkActorMessage>,
        state: &mut TrunkActorState,
    ) -> Result<(), ActorProcessingErr> {
        if let Some((_, timer)) = state.timer.take() {
            timer.abort();
        }
        state.unregister_from_carrier().await;
        Ok(())
    }
}

impl TrunkActorState {
    /// Starts, changes or ends our registration with the carrier according to the trunk's configuration.
    fn configure_registration(&mut self) {
        let row = if self.is_registrant {
            self.trunk.egress.as_ref().and_then(|egress| egress.register.as_ref())
        } else {
            None
        };
        self.registration = row.map(|row| Registration::new(row.expires, supervise::now().mono, random::seed()));
        self.connection = None;
        *self.runtime.registered.lock() = None;
        self.runtime.faults.lock().registration = None;
    }

    /// Registers again when the connection closes, because the carrier may send its calls only over that connection
    /// (RFC 5626 §4.5).
    fn reregister_when_connection_closes(&mut self, myself: ActorRef<TrunkActorMessage>) {
        let Some(flow) = self.credentials.flow.filter(|flow| flow.transport.is_reliable()) else { return };
        let closed = self.trunks.prober.clients.sip_sender.transports.closed(&flow);
        let earliest = self.reconnects_at;
        let waiting = async move {
            closed.await;
            tokio::time::sleep(earliest.since(supervise::now().mono)).await;
            let _ = myself.cast(TrunkActorMessage::Disconnected);
            String::new()
        };
        self.connection = Some(supervise::AbortOnDropTask::spawn(waiting, drop));
    }

    /// Handles a registrar's response or timeout. Each failure reason is logged once.
    fn on_registrar_response(&mut self, now: Instant, answer: registration::RegisterOutcome, fault: TrunkFault) {
        let Some(registration) = &mut self.registration else { return };
        let failures = registration.failures();
        registration.handle_answer(now, answer);
        let now_wrong = match registration.failures() {
            0 => None,
            more if more > failures => Some(fault),
            // The registration is still in progress.
            _ => return,
        };
        // A rejection would be the same on every node, and repeating it there could get the account locked.
        if answer == registration::RegisterOutcome::Silence {
            self.runtime.unanswered_registers.fetch_add(1, Relaxed);
        } else {
            self.runtime.unanswered_registers.store(0, Relaxed);
        }
        let before = std::mem::replace(&mut self.runtime.faults.lock().registration, now_wrong);
        if let Some(why) = now_wrong
            && before != now_wrong
        {
            tracing::warn!(trunk = %self.trunk.name, "{}", why.describe_as_registration_failure());
        }
    }

    fn on_registration_accepted(&mut self, now: Instant) {
        if !self.is_registered(now) {
            return;
        }
        // After a turn of another node, the state machine may never have seen the binding end.
        self.runtime.registered.lock().get_or_insert(now);
        if let Some(standby) = &mut self.standby {
            standby.on_registered(self.credentials.bindings);
        } else if let Some((registration, changed)) = self.registration.as_mut().zip(self.absent_changed) {
            registration.refresh(standby::next_renewal(changed, now));
        }
    }

    /// Sends the REGISTER that waited for a fetch, or postpones it in favour of another node's binding.
    fn on_bindings_fetched(
        &mut self,
        now: Instant,
        expires: u32,
        is_listed: bool,
        myself: &ActorRef<TrunkActorMessage>,
    ) {
        if !self.is_registrant {
            return self.configure_registration();
        }
        let listing = is_listed.then_some(self.credentials.bindings);
        let Some(next) = self.standby.as_mut().and_then(|standby| standby.on_bindings_fetched(now, listing)) else {
            return self.start_register(expires, false, myself);
        };
        self.registration = Some(Registration::new(expires, next, random::seed()));
        if listing.is_some_and(|listing| !listing.has_ours) {
            *self.runtime.registered.lock() = None;
        }
    }

    /// Contacts the registrar as soon as a partition may have begun or ended. On healing, the majority thus renews its
    /// binding without waiting for the returning node to withdraw one.
    fn reregister_on_partition_change(&mut self, now: Instant) {
        let cluster = &self.trunks.cluster;
        let absent =
            cluster.replicated_state().members().values().filter(|it| !it.witness && cluster.is_dead(it.id)).count();
        let is_alone = cluster.lease_state(now) == LeaseState::Alone;
        if (absent, is_alone) == (self.dead_member_count, self.standby.is_some()) {
            return;
        }
        if std::mem::replace(&mut self.dead_member_count, absent) != absent {
            self.absent_changed = Some(now);
        }
        self.standby = is_alone.then(|| self.standby.take().unwrap_or_default());
        if let Some(registration) = self.registration.as_mut().filter(|it| it.failures() == 0) {
            registration.refresh(now);
        }
    }

    /// Starts or stops allocating the trunk's quota and registering with the carrier, as the cluster's state requires.
    async fn update_coordinator_and_registrant_roles(&mut self) {
        // Use the limits from the tables, which may be newer than this actor's row.
        let row = self.trunks.view().limited(&self.trunk.name).map(Arc::clone);
        self.runtime.start_or_stop_coordinator_role(row.as_ref().unwrap_or(&self.trunk), &self.trunks);
        let now = supervise::now().mono;
        let cluster = &self.trunks.cluster;
        let leads = registers_with_carrier(&self.trunk) && self.runtime.should_register(cluster, self.is_registrant);
        let incarnations = cluster.replicated_state().members().values().map(|member| member.incarnation).sum();
        if std::mem::replace(&mut self.incarnations, incarnations) != incarnations {
            self.register_again_soon(now);
        }
        if registers_with_carrier(&self.trunk) {
            self.reregister_on_partition_change(now);
        }
        self.set_registrant_role(leads).await;
    }

    async fn set_registrant_role(&mut self, leads: bool) {
        if std::mem::replace(&mut self.is_registrant, leads) == leads {
            return;
        }
        if !leads {
            self.unregister_from_carrier().await;
        }
        // While the nodes take turns at a failing registrar, each keeps its backoff.
        if self.registration.as_ref().is_none_or(|it| it.failures() == 0) {
            self.configure_registration();
        }
    }

    fn is_registered(&self, now: Instant) -> bool {
        self.is_registrant && self.registration.as_ref().is_some_and(|it| it.failures() == 0 && it.is_registered(now))
    }

    /// Registers again soon, because another node may have displaced our binding.
    fn register_again_soon(&mut self, now: Instant) {
        if let Some(registration) = &mut self.registration {
            registration.refresh(now + OTHER_NODE_UNREGISTER_GRACE);
        }
    }

    async fn on_other_node_registered(&mut self, now: Instant) {
        // A small penalty remains, so that the registration stays where it works.
        self.runtime.unanswered_registers.fetch_min(1, Relaxed);
        self.set_registrant_role(self.is_registrant && self.runtime.should_register(&self.trunks.cluster, false)).await;
        if self.is_registrant { self.register_again_soon(now) } else { self.configure_registration() }
    }

    fn on_ping_result(&mut self, now: Instant, row: &schema::Gateway, (outcome, fault): probe::GatewayPingResult) {
        self.runtime.faults.lock().record_gateway_fault(&row.address, fault);
        let mut gateways = self.runtime.gateways.lock();
        let is_pinged = |known: &schema::Gateway| known.address == row.address && known.transport == row.transport;
        let index = gateways.gateways().iter().position(|gateway| is_pinged(gateway.row()));
        if let Some(machine) = index.and_then(|index| gateways.gateway_mut(index)) {
            machine.handle_ping(now, outcome);
        }
    }

    /// Performs due work and sets the timer for the next deadline.
    fn run_due_work(&mut self, myself: &ActorRef<TrunkActorMessage>) {
        let now = supervise::now().mono;
        let next = [
            self.run_gateway_pings(now, myself),
            self.run_registration(now, myself),
            self.runtime.run_coordinator_timers(&self.trunks),
            self.runtime.run_quota_timers(&self.trunks),
        ];
        let Some(deadline) = next.into_iter().flatten().min() else { return };
        if self.timer.as_ref().is_some_and(|(armed, timer)| *armed <= deadline && !timer.is_finished()) {
            return;
        }
        if let Some((_, timer)) = self.timer.take() {
            timer.abort();
        }
        let pause = deadline.since(now) + Duration::from_millis(1);
        let myself = myself.clone();
        let timer = supervise::spawn(async move {
            tokio::time::sleep(pause).await;
            let _ = myself.cast(TrunkActorMessage::Look);
        });
        self.timer = Some((deadline, timer));
    }

    fn run_gateway_pings(&self, now: Instant, myself: &ActorRef<TrunkActorMessage>) -> Option<Instant> {
        let mut gateways = self.runtime.gateways.lock();
        gateways.handle_timeout(now);
        while let Some((index, effect)) = gateways.poll_effect() {
            let Some(gateway) = gateways.gateways().get(index) else { continue };
            match effect {
                gateway::Effect::Ping => {
                    let prober = self.trunks.prober.clone();
                    let row = gateway.row().clone();
                    let myself = myself.clone();
                    let trunk = Arc::clone(&self.trunk);
                    supervise::spawn(async move {
                        let shown = prober.ping_gateway(Some(&trunk), &row).await;
                        let _ = myself.cast(TrunkActorMessage::Pinged(row, shown));
                    });
                }
                gateway::Effect::Changed(health) => self.log_health(&gateway.row().address, health),
            }
        }
        gateways.poll_timeout()
    }

    fn log_health(&self, gateway: &Arc<str>, health: Health) {
        match health {
            Health::Down => {
                let why = self.runtime.faults.lock().gateway_fault(gateway).unwrap_or(TrunkFault::Silent);
                tracing::warn!(trunk = %self.trunk.name, %gateway, "gateway is down: {why}");
            }
            Health::Up | Health::Unknown => tracing::info!(trunk = %self.trunk.name, %gateway, "gateway is up"),
        }
    }

    fn run_registration(&mut self, now: Instant, myself: &ActorRef<TrunkActorMessage>) -> Option<Instant> {
        if !self.is_registrant {
            return None;
        }
        self.registration.as_mut()?.handle_timeout(now);
        while let Some(effect) = self.registration.as_mut()?.poll_effect() {
            match effect {
                registration::Effect::Register { expires, challenged: false } if self.standby.is_some() => {
                    self.start_fetching_bindings(expires, myself);
                }
                registration::Effect::Register { expires, challenged } => {
                    self.start_register(expires, challenged, myself)
                }
                registration::Effect::Changed { registered } => {
                    *self.runtime.registered.lock() = registered.then_some(now);
                    tracing::info!(trunk = %self.trunk.name, registered, "trunk: registration with the carrier changed state");
                }
            }
        }
        self.registration.as_ref()?.poll_timeout()
    }

    fn start_fetching_bindings(&self, expires: u32, myself: &ActorRef<TrunkActorMessage>) {
        let prober = self.trunks.prober.clone();
        let trunk = Arc::clone(&self.trunk);
        let myself = myself.clone();
        let mut credentials = self.credentials.clone();
        supervise::spawn(async move {
            let is_listed = prober.fetch_bindings(&trunk, &mut credentials).await;
            let _ = myself.cast(TrunkActorMessage::Fetched { expires, is_listed, credentials });
        });
    }

    fn start_register(&self, expires: u32, challenged: bool, myself: &ActorRef<TrunkActorMessage>) {
        let trunks = Arc::clone(&self.trunks);
        let trunk = Arc::clone(&self.trunk);
        let myself = myself.clone();
        let runtime = Arc::clone(&self.runtime);
        let mut credentials = self.credentials.clone();
        credentials.replaces = if challenged { None } else { runtime.other_node_contact_to_replace(&trunks.cluster) };
        supervise::spawn(async move {
            let (answer, fault) = trunks.prober.register_with_carrier(&trunk, &mut credentials, expires).await;
            if let registration::RegisterOutcome::Accepted { .. } = answer {
                // Do this before notifying the actor, since the next call may already be arriving.
                runtime.store_registration_route(
                    &trunks.cluster,
                    credentials.registration_route(trunks.cluster.own_node_id()),
                );
            }
            let _ = myself.cast(TrunkActorMessage::Registered(answer, fault, credentials));
        });
    }

    /// Unregisters on a best-effort basis, retrying only once for an expired nonce.
    async fn unregister_from_carrier(&mut self) {
        if self.runtime.registered.lock().take().is_none() {
            return;
        }
        let prober = &self.trunks.prober;
        let trunk = &self.trunk;
        let credentials = &mut self.credentials;
        let teardown = async {
            if prober.register_with_carrier(trunk, credentials, 0).await.0 == registration::RegisterOutcome::Challenged
            {
                prober.register_with_carrier(trunk, credentials, 0).await;
            }
        };
        let _ = tokio::time::timeout(CARRIER_UNREGISTER_TIMEOUT, teardown).await;
    }
}
