//! Executes the effects that calls request: messages, channels, gateways, media and CDRs.
//!
//! Results that are available immediately are fed back at once; others are sent to the call as messages. Channels and
//! media are recorded in the call's slot, so they are released even if the call fails.

use crate::calls::call_ref::CallRef;
use crate::calls::message::{CallActorMessage, CallMessage};
use crate::calls::slot::CallSlot;
use crate::cluster::deliveries::{self, DeliveredCallerIds};
use crate::counters::check_stored;
use crate::credit::{CreditAllocations, attempt_reservations};
use crate::feed::{EventFeed, EventReport};
use crate::fraud_feed::FraudFeed;
use crate::hops::{self, NextHops};
use crate::media::MediaRelayControl;
use crate::pools::ChannelDirection;
use crate::registrations::{self, Registrar, trunk_aor, user_aor};
use crate::sip_sender::SipSender;
use crate::transport::{DeliveryFailureToken, SendOutcome};
use crate::trunks::{self, ChannelAcquisition, ChannelWaiter, Trunks};
use ::call::effect::DeliveredCallerId;
use ::call::effect::{AttemptFlags, CreditReservations, MetricEvent, TrunkDirection, UnresponsiveRegisteredParty};
use ::call::input::{ChannelRefusal, NextHop};
use ::call::inquiry::{ExternalQuery, ExternalQueryReply};
use ::call::record::CdrOperation;
use ::call::{CallId, Effect, Input};
use bytes::Bytes;
use memchr::memmem;
use primitives::clock::Now;
use ractor::ActorRef;
use routing::AttemptTarget;
use routing::view::PoolKind;
use schema::Trunk;
use sip::{Flow, OutgoingMessageSummary};
use std::ops::ControlFlow;
use std::sync::Arc;
use trace::{CallTrace, NodeTracer};

/// The executor of call effects, with the components it needs.
pub(crate) struct CallEffectExecutor {
    pub(crate) sip_sender: Arc<SipSender>,
    pub(crate) trunks: Arc<Trunks>,
    pub(crate) registrar: Arc<Registrar>,
    pub(crate) media: MediaRelayControl,
    pub(crate) credit: Arc<CreditAllocations>,
    pub(crate) records: cdr_log::Handle,
    pub(crate) feed: Arc<EventFeed>,
    pub(crate) fraud: Arc<FraudFeed>,
    pub(crate) deliveries: DeliveredCallerIds,
    pub(crate) probes: crate::takeover::TakeoverProber,
    pub(crate) lookups: crate::lookups::LookupClients,
    pub(crate) streams: Arc<crate::streams::WebSocketAudioStreams>,
    pub(crate) repositories: Arc<crate::repositories::StirRepositoryClient>,
    pub(crate) callbacks: crate::cluster::callbacks::SharedEmergencyCallbacks,
    /// The SIP traces.
    pub(crate) traces: Arc<NodeTracer>,
}

/// The channel request of a call: which leg it is for, and what is needed to continue once it is granted.
#[derive(Clone)]
pub(crate) enum ChannelPurpose {
    /// The channel is for the ingress leg.
    Admit {
        /// The ingress trunk or SIP user.
        from: AttemptTarget,
    },
    /// The channel is for an egress attempt.
    Egress {
        /// The attempt number.
        attempt: u32,
        /// The destination.
        target: AttemptTarget,
        /// The seed for shuffling gateways.
        seed: u64,
        /// The attempt's flags: emergency, and whether other attempts remain.
        flags: AttemptFlags,
        /// The accounts that need a channel, besides that of `target`.
        payers: Box<[schema::Name]>,
        /// The other pools in which the leg needs a channel.
        pools: Box<[schema::Name]>,
        /// The credit that is still to be reserved from the payers.
        wants: CreditReservations,
    },
}

/// The resources that a call may have to wait for, in the order in which it acquires them.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum AdmissionStage {
    /// A channel of its trunk or SIP user.
    Channel,
    /// A channel of the pool with this name.
    Pool(schema::Name),
    /// The credit of one paying account.
    Money,
}

/// The result of a request for a channel or credit that a call had to wait for.
pub struct AdmissionResult {
    pub(crate) purpose: ChannelPurpose,
    /// The resource that the call waited for. It has already acquired all earlier ones.
    pub(crate) stage: AdmissionStage,
    pub(crate) result: Result<(), ChannelRefusal>,
}

/// The result of executing an effect.
#[allow(
    clippy::large_enum_variant,
    reason = "it lives on the stack for one turn; boxing would cost an allocation an effect"
)]
pub(crate) enum EffectOutcome {
    /// The effect is done, or its result comes later.
    Done,
    /// The result is available immediately.
    Answer(Input),
}

/// A call that waits for a channel.
struct CallAwaitingChannel {
    call: CallRef,
    purpose: ChannelPurpose,
}

impl CallAwaitingChannel {
    fn send_admission_result(
        call: &CallRef,
        purpose: ChannelPurpose,
        trunk: &str,
        result: Result<(), ChannelRefusal>,
    ) -> bool {
        let stage =
            if PoolKind::parse(trunk).is_some() { AdmissionStage::Pool(trunk.into()) } else { AdmissionStage::Channel };
        let waited = AdmissionResult { purpose, stage, result };
        call.cast(CallMessage::Channel(Box::new(waited)))
    }
}

impl ChannelWaiter for CallAwaitingChannel {
    fn on_granted(self: Box<Self>, trunk: &Arc<str>) -> bool {
        let Self { call, purpose } = *self;
        // Record it before notifying the call, so that it is released if the call is removed.
        call.slot.add_channel(trunk)
            && (Self::send_admission_result(&call, purpose, trunk, Ok(())) || !call.slot.remove_channel(trunk))
    }

    fn on_refused(self: Box<Self>, trunk: &Arc<str>, why: ChannelRefusal) {
        Self::send_admission_result(&self.call, self.purpose, trunk, Err(why));
    }
}

/// Counts a request that was refused because its call has too many transactions.
fn count_full_transaction_table() {
    metrics::counter!("tandem_queue_full_total", "queue" => "transactions").increment(1);
}

impl CallEffectExecutor {
    /// Executes one effect of a call.
    ///
    /// A call without an actor has ended and holds nothing; any resource it still requests is refused.
    pub(crate) fn perform_effect(
        self: &Arc<Self>,
        id: CallId,
        (slot, trace): (&Arc<CallSlot>, &mut CallTrace),
        actor: Option<&ActorRef<CallActorMessage>>,
        now: Now,
        call: &::call::Call,
        effect: Effect,
    ) -> EffectOutcome {
        let me = || call_ref_of(slot, actor);
        match effect {
            Effect::Send { bytes, to, mark, outline: summary } => {
                return self.send_sip_message(id, trace, now, (bytes, summary), &to, mark);
            }
            Effect::AcquireIngress { from } => {
                let Some(me) = me() else { return EffectOutcome::Answer(Input::Admitted(Err(ChannelRefusal::Gone))) };
                return self.acquire_ingress_channel(&me, &from, now);
            }
            Effect::AcquireEgress { attempt, target, seed, flags, payers, wants } => {
                let Some(me) = me() else {
                    return EffectOutcome::Answer(Input::EgressAcquired { attempt, result: Err(ChannelRefusal::Gone) });
                };
                let pools = call.channel_pools_for_attempt(attempt).cloned().collect();
                let purpose = ChannelPurpose::Egress { attempt, target, seed, flags, payers, pools, wants };
                return self.start_egress_admission(&me, now, purpose);
            }
            Effect::Watch { attempt, leg } => {
                slot.set_watched_for_fraud();
                self.fraud.report_attempt(now.mono, (id, attempt), leg);
            }
            Effect::Delivered(delivery) => self.deliveries.remember_delivery(now.mono, delivery),
            Effect::CheckDelivery(delivery) => return self.check_caller_id_recently_delivered(me(), now, delivery),
            Effect::Inquire { id, inquiry } => return self.start_external_query(me(), id, *inquiry),
            Effect::ExpectCallback { caller, period } => {
                self.callbacks.expect_callback(&self.sip_sender.cluster, now.mono, caller, period);
            }
            Effect::ListReservations { attempt } => return EffectOutcome::Answer(attempt_reservations(slot, attempt)),
            Effect::Reserve { attempt, wants } => return self.extend_leg_reservation(slot, me(), attempt, &wants),
            Effect::AwaitReconnect(absent) => self.watch_for_reregistration(me(), *absent),
            Effect::ReleaseIngress { from } => self.release_leg_channel(slot, &from, true),
            Effect::ReleaseEgress { target } => self.release_leg_channel(slot, &target, false),
            Effect::Outcome { trunk, gateway, outcome } => {
                self.traces.learnt(trace, now, (&trunk, &gateway), outcome);
                self.trunks.record_gateway_outcome(&trunk, &gateway, outcome, now.mono);
            }
            Effect::Anchor { ports } => return self.allocate_relay_ports(id, me(), trace, call, &ports),
            Effect::UpdateMedia(update) => self.media.update_media(slot, &update),
            Effect::Engine(request) => self.media.send_media_engine_request(slot, *request),
            Effect::Voicemail(request) => self.media.send_mailbox_request(slot, me(), *request),
            Effect::StartRecording { accounts } => {
                if let Some(me) = me() {
                    self.media.start_recording(id, me, accounts);
                }
            }
            Effect::Siprec(request) => return self.execute_siprec_request(me(), now, *request),
            Effect::Stream(request) => self.streams.execute_request(id, me(), *request),
            // The result follows when the worker has closed the session.
            Effect::FreeMedia if self.media.release_ports(slot) => {}
            Effect::FreeMedia => return EffectOutcome::Answer(Input::MediaFreed(Box::default())),
            Effect::Record(record) => {
                check_stored(self.records.store_cdr(&record));
                self.apply_cdr_operation((slot, trace), now, &record);
            }
            Effect::Event(MetricEvent::TooManyTransactions) => count_full_transaction_table(),
            Effect::Event(event) => self.on_call_event(slot, &event),
            Effect::ActionEnded(action) => self.feed.queue_reports(|| [EventReport::Action(id, action, now.wall)]),
            Effect::Note(note) => self.traces.decided(trace, now, note),
            // These are handled by the calling code.
            Effect::Checkpoint(_) | Effect::Bridge(_) | Effect::Visit(_) | Effect::Ended => {}
        }
        EffectOutcome::Done
    }

    fn allocate_relay_ports(
        &self,
        id: CallId,
        me: Option<CallRef>,
        trace: &CallTrace,
        call: &::call::Call,
        ports: &::call::effect::RelayPortRequests,
    ) -> EffectOutcome {
        let tap = || self.traces.hep().and_then(|hep| hep.tap(id, trace.correlation()));
        let addresses = me.and_then(|me| self.media.allocate_ports(id, &me, ports, call.is_emergency(), tap));
        EffectOutcome::Answer(Input::Anchored(addresses))
    }

    /// Counts an event, and tells the relay of those that change how it judges the audio.
    fn on_call_event(&self, slot: &CallSlot, event: &MetricEvent) {
        if matches!(event, MetricEvent::Answered { direction: TrunkDirection::Ingress, .. }) {
            self.media.start_audio_monitoring(slot);
        } else if matches!(event, MetricEvent::Transferring) {
            self.media.request_statistics(slot);
        } else if let MetricEvent::Transferred { side } = event {
            self.media.restart_statistics(slot, *side);
        }
        self.trunks.count_call_event(event);
    }

    /// Applies a CDR operation to the call's SIP trace, the trunk statistics, the event log and the call's credit.
    pub(crate) fn apply_cdr_operation(
        &self,
        (slot, trace): (&CallSlot, &mut CallTrace),
        now: Now,
        record: &CdrOperation,
    ) {
        self.traces.recorded(trace, now, record);
        self.trunks.count_attempt_quality(record);
        self.trunks.observe_route_health(now.wall, record);
        self.trunks.outages.observe_cdr(now.wall, record);
        self.trunks.emergency_calls.observe_cdr(record, || self.trunks.view());
        if let CdrOperation::Open(row) = record {
            self.feed.queue_reports(|| row.is_final.then(|| EventReport::Answered(row.clone())));
        }
        slot.with_unbilled_legs(|legs| legs.apply_cdr_operation(record, now.mono));
        if self.fraud.report_answer_or_end(now.mono, record, slot.is_watched_for_fraud()) {
            slot.set_watched_for_fraud();
        }
        self.settle_leg_credit(slot, record);
    }

    fn send_sip_message(
        &self,
        id: CallId,
        trace: &mut CallTrace,
        now: Now,
        (bytes, summary): (Bytes, OutgoingMessageSummary),
        to: &Flow,
        mark: u32,
    ) -> EffectOutcome {
        // The only other secret is a digest response, which need not be hidden in transit.
        if summary.has_secret && !to.transport.is_secure() && memmem::find(&bytes, b"a=crypto:").is_some() {
            metrics::counter!("tandem_keys_readable_total").increment(1);
            self.sip_sender.transports.warn_of_keys(to);
        }
        let copy = self.traces.listens().then(|| bytes.clone());
        let sent =
            self.sip_sender.send_with_summary(DeliveryFailureToken { who: id.to_bits(), mark }, bytes, summary, to);
        if let Some(bytes) = copy {
            self.traces.sent(
                id,
                trace,
                now,
                trace::OutgoingMessage { bytes: &bytes, to, outline: summary, handed: sent == SendOutcome::Handed },
            );
        }
        match sent {
            SendOutcome::Handed => EffectOutcome::Done,
            SendOutcome::Unreachable => EffectOutcome::Answer(Input::Unreachable { mark, tls: None }),
        }
    }

    fn check_caller_id_recently_delivered(
        &self,
        me: Option<CallRef>,
        now: Now,
        delivery: DeliveredCallerId,
    ) -> EffectOutcome {
        if self.deliveries.contains(now.mono, &delivery) {
            return EffectOutcome::Answer(Input::DeliveryChecked(Some(delivery.caller)));
        }
        let Some(me) = me else { return EffectOutcome::Answer(Input::DeliveryChecked(None)) };
        let cluster = Arc::clone(&self.sip_sender.cluster);
        supervise::spawn(async move {
            let original = deliveries::query_peers(cluster, &delivery).await.then_some(delivery.caller);
            me.cast(CallMessage::Input(Box::new(Input::DeliveryChecked(original))));
        });
        EffectOutcome::Done
    }

    /// Starts an inquiry. Its reply is returned at once if it is known, and otherwise sent to the call later.
    fn start_external_query(&self, me: Option<CallRef>, id: u32, inquiry: ExternalQuery) -> EffectOutcome {
        let Some(me) = me else { return EffectOutcome::Done };
        let input = move |reply| Input::Replied { id, reply: Box::new(reply) };
        let later = move |reply| _ = me.cast(CallMessage::Input(Box::new(input(reply))));
        let known = match inquiry {
            ExternalQuery::Certificates(urls) => {
                self.repositories.fetch_certificates(urls, move || later(ExternalQueryReply::Certificates));
                None
            }
            ExternalQuery::Messaging(change) => {
                let tables = self.sip_sender.tables.clone();
                supervise::spawn(async move {
                    later(ExternalQueryReply::Messaging(crate::texts::commit_change(&tables, change).await))
                });
                None
            }
            ExternalQuery::Push(push) => {
                let registrar = Arc::clone(&self.registrar);
                supervise::spawn(async move {
                    if let Some(hop) = registrations::wake_app(&registrar, &push).await {
                        later(ExternalQueryReply::Woken(hop.into()));
                    }
                });
                None
            }
            ExternalQuery::Lookup(request) => self
                .lookups
                .start_lookup(request, move |outcome| later(ExternalQueryReply::Lookup(outcome)))
                .map(ExternalQueryReply::Lookup),
        };
        known.map_or(EffectOutcome::Done, |reply| EffectOutcome::Answer(input(reply)))
    }

    fn acquire_ingress_channel(self: &Arc<Self>, me: &CallRef, from: &AttemptTarget, now: Now) -> EffectOutcome {
        let purpose = ChannelPurpose::Admit { from: from.clone() };
        let trunk = match from {
            AttemptTarget::Trunk(trunk) | AttemptTarget::Registered(trunk) => trunk,
            AttemptTarget::User(user) => {
                if !self.trunks.acquire_user_channel(user) {
                    return EffectOutcome::Answer(Input::Admitted(Err(ChannelRefusal::Channels)));
                }
                me.slot.add_channel(&trunks::channel_key(user));
                return self.on_channel_acquired(me, now, purpose);
            }
        };
        match self.acquire_channel(me, trunk, now, &purpose) {
            ChannelAcquisition::Now => self.on_channel_acquired(me, now, purpose),
            ChannelAcquisition::Refused(refused) => EffectOutcome::Answer(Input::Admitted(Err(refused))),
            ChannelAcquisition::Later => EffectOutcome::Done,
        }
    }

    /// Requests a channel of `trunk` for the call. A granted channel is recorded in the call's slot, so that it is
    /// released even if the call's actor fails.
    pub(crate) fn acquire_channel(
        &self,
        me: &CallRef,
        trunk: &Trunk,
        now: Now,
        purpose: &ChannelPurpose,
    ) -> ChannelAcquisition {
        let wait = || -> Box<dyn ChannelWaiter> {
            Box::new(CallAwaitingChannel { call: me.clone(), purpose: purpose.clone() })
        };
        let acquired = self.trunks.acquire_channel(trunk, now.mono, wait);
        if let ChannelAcquisition::Now = acquired {
            me.slot.add_channel(&trunk.name);
        }
        acquired
    }

    /// Releases one channel of `trunk`, if the call's slot records that it holds one.
    pub(crate) fn release_channel(&self, slot: &CallSlot, trunk: &str) {
        if slot.remove_channel(trunk) {
            self.trunks.release_channel(trunk);
        }
    }

    /// Releases all channels, credit reservations and relay ports that a call still holds, when the call is removed.
    pub(crate) fn release_all_resources(&self, slot: &CallSlot) {
        slot.take_channels_and_mark_removed().iter().for_each(|trunk| self.trunks.release_channel(trunk));
        self.release_reservations_of_removed_call(slot);
        self.media.release_ports(slot);
    }

    /// Acquires an attempt's egress channel and credit, then resolves its next hops. The result is returned at once if
    /// it is known locally, and otherwise sent to the call later.
    fn start_egress_admission(self: &Arc<Self>, me: &CallRef, now: Now, purpose: ChannelPurpose) -> EffectOutcome {
        let trunk = match purpose.channel_target() {
            AttemptTarget::User(_) => return self.on_channel_acquired(me, now, purpose),
            // A local party has no trunk channel.
            AttemptTarget::Trunk(trunk) if trunk.is_local_party() => return self.on_channel_acquired(me, now, purpose),
            AttemptTarget::Trunk(trunk) if purpose.has_other_attempts() && self.trunks.is_down(trunk, now.mono) => {
                return EffectOutcome::Answer(purpose.channel_direction().refusal_input(ChannelRefusal::Down));
            }
            AttemptTarget::Trunk(trunk) | AttemptTarget::Registered(trunk) => Arc::clone(trunk),
        };
        if purpose.bypasses_limits() {
            // The call is counted, but never waits for quota.
            self.trunks.count_channel_without_limit(&trunk);
            me.slot.add_channel(&trunk.name);
            return self.on_channel_acquired(me, now, purpose);
        }
        match self.acquire_channel(me, &trunk, now, &purpose) {
            ChannelAcquisition::Now => self.on_channel_acquired(me, now, purpose),
            ChannelAcquisition::Refused(refused) => {
                EffectOutcome::Answer(purpose.channel_direction().refusal_input(refused))
            }
            ChannelAcquisition::Later => EffectOutcome::Done,
        }
    }

    /// Continues after a call's wait for a channel or credit.
    pub(crate) fn resume_admission_after_wait(
        self: &Arc<Self>,
        me: &CallRef,
        now: Now,
        waited: AdmissionResult,
    ) -> EffectOutcome {
        let AdmissionResult { purpose, stage, result } = waited;
        match result {
            Ok(()) if stage == AdmissionStage::Money => self.reserve_credit_then_resolve_hops(me, now, purpose),
            Ok(()) => self.on_channel_acquired(me, now, purpose),
            Err(why) if matches!(&stage, AdmissionStage::Pool(pool) if self.try_admit_despite_pool_refusal(&me.slot, pool, why)) => {
                self.on_channel_acquired(me, now, purpose)
            }
            Err(why) => {
                if stage != AdmissionStage::Channel {
                    self.release_leg_channel(
                        &me.slot,
                        purpose.channel_target(),
                        matches!(purpose, ChannelPurpose::Admit { .. }),
                    );
                }
                let refusal = purpose.channel_direction();
                EffectOutcome::Answer(if matches!(stage, AdmissionStage::Pool(_)) {
                    refusal.account_limit_refusal_input(why)
                } else {
                    refusal.refusal_input(why)
                })
            }
        }
    }

    /// Continues a call's admission after it has the channel of its trunk or SIP user, by acquiring those of its
    /// pools.
    fn on_channel_acquired(self: &Arc<Self>, me: &CallRef, now: Now, purpose: ChannelPurpose) -> EffectOutcome {
        match self.acquire_pool_channels(me, now, purpose) {
            ControlFlow::Continue(purpose) => self.reserve_credit_then_resolve_hops(me, now, purpose),
            ControlFlow::Break(performed) => performed,
        }
    }

    /// Continues a call's admission after it has all its channels, by reserving credit from the remaining paying
    /// accounts.
    fn reserve_credit_then_resolve_hops(
        self: &Arc<Self>,
        me: &CallRef,
        now: Now,
        purpose: ChannelPurpose,
    ) -> EffectOutcome {
        match self.reserve_credit_for_attempt(me, purpose) {
            ControlFlow::Continue(purpose) => self.resolve_next_hops(me, now, purpose),
            ControlFlow::Break(performed) => performed,
        }
    }

    /// Resolves an attempt's next hops, once it has its channels and credit.
    fn resolve_next_hops(self: &Arc<Self>, me: &CallRef, now: Now, purpose: ChannelPurpose) -> EffectOutcome {
        let ChannelPurpose::Egress { attempt, target, seed, flags, .. } = purpose else {
            return EffectOutcome::Answer(Input::Admitted(Ok(())));
        };
        let trunk = match &target {
            AttemptTarget::User(user) => {
                return self.resolve_registered_contacts(me, attempt, target.clone(), user_aor(user));
            }
            AttemptTarget::Registered(trunk) => {
                return self.resolve_registered_contacts(me, attempt, target.clone(), trunk_aor(trunk));
            }
            AttemptTarget::Trunk(trunk) if let Some(name) = trunk.stream() => {
                return self.connect_to_stream(me, attempt, name.into());
            }
            AttemptTarget::Trunk(trunk) if trunk.is_local_party() => {
                return EffectOutcome::Answer(Input::EgressAcquired {
                    attempt,
                    result: Ok([NextHop::to_announcement()].into()),
                });
            }
            AttemptTarget::Trunk(trunk) => Arc::clone(trunk),
        };
        let gateways = self.trunks.gateway_candidates(&trunk, now.mono, seed, flags.is_emergency);
        if let Some(hops) = hops::hops_without_dns(&gateways, hops::proxy_of(&trunk)) {
            let hops = self.trunks.apply_service_route(&trunk, hops);
            let result = self.hops_or_release_channel(&me.slot, &target, hops, ChannelRefusal::Unresolvable);
            return EffectOutcome::Answer(Input::EgressAcquired { attempt, result });
        }
        let effects = Arc::clone(self);
        let me = me.clone();
        supervise::spawn(async move {
            let (hops, why) = match effects.trunks.resolve_gateways(&trunk, &gateways, seed).await {
                Ok(hops) => (hops, ChannelRefusal::Unresolvable),
                Err(why) => (NextHops::new(), why),
            };
            effects.send_hops_to_call(&me, attempt, &target, hops, why);
        });
        EffectOutcome::Done
    }

    /// Resolves an attempt's next hops to the contacts registered for `aor`. If there are none, the attempt is refused
    /// and its channel is released.
    fn resolve_registered_contacts(
        self: &Arc<Self>,
        me: &CallRef,
        attempt: u32,
        target: AttemptTarget,
        aor: String,
    ) -> EffectOutcome {
        if let Some(hops) = registrations::local_next_hops(&self.registrar, &aor) {
            let result = self.hops_or_release_channel(&me.slot, &target, hops, ChannelRefusal::NotRegistered);
            return EffectOutcome::Answer(Input::EgressAcquired { attempt, result });
        }
        let effects = Arc::clone(self);
        let me = me.clone();
        supervise::spawn(async move {
            let hops = registrations::find_next_hops(&effects.registrar, &aor).await;
            effects.send_hops_to_call(&me, attempt, &target, hops, ChannelRefusal::NotRegistered);
        });
        EffectOutcome::Done
    }

    /// Connects an attempt to the service of a stream. The call answers the leg itself once that has succeeded.
    fn connect_to_stream(&self, me: &CallRef, attempt: u32, name: schema::Name) -> EffectOutcome {
        let streams = Arc::clone(&self.streams);
        let me = me.clone();
        supervise::spawn(async move {
            let is_connected = streams.connect_for_attempt(&me, attempt, &name).await;
            let result = is_connected.then(|| [NextHop::to_announcement()].into()).ok_or(ChannelRefusal::NoService);
            me.cast(CallMessage::Input(Box::new(Input::EgressAcquired { attempt, result })));
        });
        EffectOutcome::Done
    }

    /// Starts a task that waits for an unreachable party to register again, and then reports the party's new flow to
    /// its call.
    fn watch_for_reregistration(&self, me: Option<CallRef>, absent: UnresponsiveRegisteredParty) {
        let Some(me) = me else { return };
        let registrar = Arc::clone(&self.registrar);
        supervise::spawn(async move {
            if let Some(flow) = registrations::wait_for_new_flow(&registrar, &absent).await {
                me.cast(CallMessage::Input(Box::new(Input::Returned { mark: absent.mark, flow })));
            }
        });
    }

    /// Sends a call the next hops resolved for its attempt. If there are none, releases the attempt's channel and sends
    /// the refusal `why` instead.
    fn send_hops_to_call(
        &self,
        me: &CallRef,
        attempt: u32,
        target: &AttemptTarget,
        hops: NextHops,
        why: ChannelRefusal,
    ) {
        let result = self.hops_or_release_channel(&me.slot, target, hops, why);
        me.cast(CallMessage::Input(Box::new(Input::EgressAcquired { attempt, result })));
    }

    /// Returns the resolved next hops of an attempt if there are any. If `hops` is empty, releases the channel acquired
    /// on `target` and returns `Err(why)`.
    fn hops_or_release_channel(
        &self,
        slot: &CallSlot,
        target: &AttemptTarget,
        hops: NextHops,
        why: ChannelRefusal,
    ) -> Result<NextHops, ChannelRefusal> {
        if hops.is_empty() {
            self.release_leg_channel(slot, target, false);
            return Err(why);
        }
        Ok(hops)
    }
}

/// A reference to the call, if it has an actor.
fn call_ref_of(slot: &Arc<CallSlot>, actor: Option<&ActorRef<CallActorMessage>>) -> Option<CallRef> {
    Some(CallRef { actor: actor?.clone(), slot: Arc::clone(slot) })
}

impl ChannelPurpose {
    /// The trunk or SIP user whose channel is needed.
    pub(crate) const fn channel_target(&self) -> &AttemptTarget {
        match self {
            Self::Admit { from } => from,
            Self::Egress { target, .. } => target,
        }
    }

    /// Which input reports to the call that this channel request was refused.
    pub(crate) const fn channel_direction(&self) -> ChannelDirection {
        match self {
            Self::Admit { .. } => ChannelDirection::Admit,
            Self::Egress { attempt, .. } => ChannelDirection::Egress(*attempt),
        }
    }

    /// Whether the call has other attempts left to try.
    const fn has_other_attempts(&self) -> bool {
        matches!(self, Self::Egress { flags, .. } if flags.has_others)
    }

    /// Whether the channel is for an emergency call, its callback, or an attempt that had one before a takeover.
    pub(crate) const fn bypasses_limits(&self) -> bool {
        matches!(self, Self::Egress { flags, .. } if flags.is_emergency || flags.is_callback || flags.is_resumed)
    }
}
