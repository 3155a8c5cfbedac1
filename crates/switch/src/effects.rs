//! Performs what calls want done outside of themselves: messages, channels, gateways, media, records.
//!
//! What can be answered at once is, by a further input of the same turn. Anything else comes back as a message to the call. Channels and media
//! are noted in the call's slot, so that they are given back even if the call fails.

use crate::calls::message::{CallMessage, Mail};
use crate::calls::place::CallRef;
use crate::calls::slot::CallSlot;
use crate::cdr;
use crate::cluster::deliveries::{self, Deliveries};
use crate::credit::Credit;
use crate::hops::{self, Hops};
use crate::media::Media;
use crate::outlet::Outlet;
use crate::pools::Refusal;
use crate::registrations::{self, Registrar, trunk_aor, user_aor};
use crate::transport::{Sender, Sent};
use crate::trunks::{self, Acquired, Trunks, Waiter};
use ::call::effect::Delivery;
use ::call::effect::{Absent, Direction, Event, Reservation, Urge};
use ::call::input::Refused;
use ::call::record::Record;
use ::call::{CallId, Effect, Input};
use bytes::Bytes;
use clock::Now;
use memchr::memmem;
use model::Trunk;
use ractor::ActorRef;
use routing::Target;
use routing::view::pool_of;
use sip::{Flow, Outline};
use std::ops::ControlFlow;
use std::sync::Arc;
use trace::{CallTrace, Traces};

/// See the module.
pub(crate) struct CallEffects {
    pub(crate) outlet: Arc<Outlet>,
    pub(crate) trunks: Arc<Trunks>,
    pub(crate) registrar: Arc<Registrar>,
    pub(crate) media: Media,
    pub(crate) credit: Arc<Credit>,
    pub(crate) records: cdr::Handle,
    pub(crate) deliveries: Deliveries,
    /// What explains calls afterwards.
    pub(crate) traces: Arc<Traces>,
}

/// What a call wants a channel for.
#[derive(Clone)]
pub(crate) enum Purpose {
    /// To come in.
    Admit {
        /// Whose trunk or line.
        from: Target,
    },
    /// For an attempt.
    Seize {
        /// Which attempt.
        attempt: u32,
        /// Where to.
        target: Target,
        /// For shuffling.
        seed: u64,
        /// How it stands to others.
        urge: Urge,
        /// What its payer has to have left for it.
        wants: Option<Reservation>,
    },
}

/// What a call may wait for, one after the other.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Step {
    /// A channel of its trunk or line.
    Channel,
    /// One of the account.
    Pool,
    /// The account's money.
    Money,
}

/// What became of a wish that had to wait.
pub struct Waited {
    pub(crate) purpose: Purpose,
    /// What was waited for; all before it is there.
    pub(crate) step: Step,
    pub(crate) result: Result<(), Refused>,
}

/// What became of an effect.
#[allow(
    clippy::large_enum_variant,
    reason = "it lives on the stack for one turn; boxing would cost an allocation an effect"
)]
pub(crate) enum Performed {
    /// It is done, or its answer comes later.
    Done,
    /// It is answered.
    Answer(Input),
}

/// A call that waits for a channel.
struct Waiting {
    call: CallRef,
    purpose: Purpose,
}

impl Waiting {
    fn tell(call: &CallRef, purpose: Purpose, trunk: &str, result: Result<(), Refused>) -> bool {
        let step = if pool_of(trunk).is_some() { Step::Pool } else { Step::Channel };
        let waited = Waited { purpose, step, result };
        call.tell(CallMessage::Channel(Box::new(waited)))
    }
}

impl Waiter for Waiting {
    fn granted(self: Box<Self>, trunk: &Arc<str>) -> bool {
        let Self { call, purpose } = *self;
        // Noted before the call hears of it: whoever forgets the call gives it back.
        call.slot.took(trunk) && (Self::tell(&call, purpose, trunk, Ok(())) || !call.slot.gave(trunk))
    }

    fn refused(self: Box<Self>, trunk: &Arc<str>, why: Refused) {
        Self::tell(&self.call, self.purpose, trunk, Err(why));
    }
}

impl CallEffects {
    /// Performs one effect of a call.
    ///
    /// A call without an actor is over and holds nothing; should it ask for something all the same, it does not get it.
    pub(crate) fn perform(
        self: &Arc<Self>,
        id: CallId,
        (slot, trace): (&Arc<CallSlot>, &mut CallTrace),
        actor: Option<&ActorRef<Mail>>,
        now: Now,
        effect: Effect,
    ) -> Performed {
        match effect {
            Effect::Send { bytes, to, mark, outline } => self.send(id, trace, now, (bytes, outline), &to, mark),
            Effect::Admit { from } => match me(slot, actor) {
                Some(me) => self.admit(&me, &from, now),
                None => Performed::Answer(Input::Admitted(Err(Refused::Gone))),
            },
            Effect::Seize { attempt, target, seed, urge, wants } => match me(slot, actor) {
                Some(me) => self.seize(&me, now, Purpose::Seize { attempt, target, seed, urge, wants }),
                None => Performed::Answer(Input::Seized { attempt, result: Err(Refused::Gone) }),
            },
            Effect::Delivered(delivery) => self.done(|| self.deliveries.remember(now.mono, delivery)),
            Effect::CheckDelivery(delivery) => self.check_delivery(me(slot, actor), now, delivery),
            Effect::Reserve { attempt, wants } => self.reserve(slot, me(slot, actor), attempt, &wants),
            Effect::Seek(absent) => self.done(|| {
                if let Some(me) = me(slot, actor) {
                    self.seek(me, *absent);
                }
            }),
            Effect::Leave { from } => self.done(|| self.leave(slot, &from, true)),
            Effect::Surrender { target } => self.done(|| self.leave(slot, &target, false)),
            Effect::Outcome { trunk, gateway, outcome } => {
                self.traces.learnt(trace, now, (&trunk, &gateway), outcome);
                self.done(|| self.trunks.outcome(&trunk, &gateway, outcome, now.mono))
            }
            Effect::Anchor { ports } => {
                let tap = || self.traces.hep().and_then(|hep| hep.tap(id, trace.correlation()));
                let given = me(slot, actor).and_then(|me| self.media.anchor(&me, &ports, tap));
                Performed::Answer(Input::Anchored(given))
            }
            Effect::Steer(steer) => self.done(|| self.media.steer(slot, &steer)),
            Effect::FreeMedia => match self.media.free(slot) {
                // Answered when the worker has closed the session.
                true => Performed::Done,
                false => Performed::Answer(Input::MediaFreed(Box::default())),
            },
            Effect::Record(record) => {
                self.traces.recorded(trace, now, &record);
                self.record(&record);
                slot.unbilled(|legs| legs.follow(&record, now.mono));
                self.done(|| self.charge(slot, &record))
            }
            Effect::Event(Event::Guessed { source }) => {
                self.registrar.guessed(source, "");
                Performed::Done
            }
            Effect::Event(event) => {
                if let Event::Answered { direction: Direction::Ingress, .. } = event {
                    self.media.watch(slot);
                }
                self.done(|| self.trunks.count(&event))
            }
            Effect::Note(note) => self.done(|| self.traces.decided(trace, now, note)),
            // The turn keeps these two to itself.
            Effect::Checkpoint(_) | Effect::Ended => Performed::Done,
        }
    }

    fn done(&self, act: impl FnOnce()) -> Performed {
        act();
        Performed::Done
    }

    fn record(&self, record: &Record) {
        self.trunks.measure(record);
        if let Err(error) = self.records.put(record) {
            tracing::error!(%error, "cdr: failed to store a CDR; it is lost");
            metrics::counter!("tandem_cdr_failed_total").increment(1);
        }
    }

    fn send(
        &self,
        id: CallId,
        trace: &mut CallTrace,
        now: Now,
        (bytes, outline): (Bytes, Outline),
        to: &Flow,
        mark: u32,
    ) -> Performed {
        // The other secret is the proof of a password, which is none to others.
        if outline.has_secret && !to.transport.is_secure() && memmem::find(&bytes, b"a=crypto:").is_some() {
            metrics::counter!("tandem_keys_readable_total").increment(1);
            self.outlet.transports.warn_of_keys(to);
        }
        let copy = self.traces.listens().then(|| bytes.clone());
        let sent = self.outlet.send_for(Sender { who: id.to_bits(), mark }, bytes, outline, to);
        if let Some(bytes) = copy {
            self.traces.sent(id, trace, now, trace::Sent { bytes: &bytes, to, outline, handed: sent == Sent::Handed });
        }
        match sent {
            Sent::Handed => Performed::Done,
            Sent::Unreachable => Performed::Answer(Input::Unreachable { mark, tls: None }),
        }
    }

    fn check_delivery(&self, me: Option<CallRef>, now: Now, delivery: Delivery) -> Performed {
        if self.deliveries.contains(now.mono, &delivery) {
            return Performed::Answer(Input::DeliveryChecked(Some(delivery.caller)));
        }
        let Some(me) = me else { return Performed::Answer(Input::DeliveryChecked(None)) };
        let cluster = Arc::clone(&self.outlet.cluster);
        tokio::spawn(async move {
            let original = deliveries::query_peers(cluster, &delivery).await.then_some(delivery.caller);
            me.tell(CallMessage::Input(Box::new(Input::DeliveryChecked(original))));
        });
        Performed::Done
    }

    fn admit(self: &Arc<Self>, me: &CallRef, from: &Target, now: Now) -> Performed {
        let purpose = Purpose::Admit { from: from.clone() };
        let trunk = match from {
            Target::Trunk(trunk) | Target::Registered(trunk) => trunk,
            Target::User(user) => {
                if !self.trunks.acquire_line(user) {
                    return Performed::Answer(Input::Admitted(Err(Refused::Channels)));
                }
                me.slot.took(&trunks::noted(user));
                return self.seized(me, now, purpose);
            }
        };
        match self.acquire(me, trunk, now, &purpose) {
            Acquired::Now => self.seized(me, now, purpose),
            Acquired::Refused(refused) => Performed::Answer(Input::Admitted(Err(refused))),
            Acquired::Later => Performed::Done,
        }
    }

    /// Takes a channel for a call, and notes it where it outlives the call's actor.
    pub(crate) fn acquire(&self, me: &CallRef, trunk: &Trunk, now: Now, purpose: &Purpose) -> Acquired {
        let wait = || -> Box<dyn Waiter> { Box::new(Waiting { call: me.clone(), purpose: purpose.clone() }) };
        let acquired = self.trunks.acquire(trunk, now.mono, wait);
        if let Acquired::Now = acquired {
            me.slot.took(&trunk.name);
        }
        acquired
    }

    /// Gives a channel back, once.
    pub(crate) fn release(&self, slot: &CallSlot, trunk: &str) {
        if slot.gave(trunk) {
            self.trunks.release(trunk);
        }
    }

    /// Gives back the channels and the media that are noted in a slot, for good.
    pub(crate) fn give_back(&self, slot: &CallSlot) {
        slot.gave_all().iter().for_each(|trunk| self.trunks.release(trunk));
        self.return_stakes(slot);
        self.media.free(slot);
    }

    /// Takes a channel, and finds out where the attempt can be sent: at once where this node knows, or after it has asked.
    fn seize(self: &Arc<Self>, me: &CallRef, now: Now, purpose: Purpose) -> Performed {
        let trunk = match purpose.leg() {
            Target::User(_) => return self.seized(me, now, purpose),
            Target::Trunk(trunk) if purpose.has_others() && self.trunks.is_down(trunk, now.mono) => {
                return Performed::Answer(purpose.refusal().input(Refused::Down));
            }
            Target::Trunk(trunk) | Target::Registered(trunk) => Arc::clone(trunk),
        };
        if purpose.is_emergency() {
            // It is counted, and waits for nobody who would allow it.
            self.trunks.adopt(&trunk);
            me.slot.took(&trunk.name);
            return self.seized(me, now, purpose);
        }
        match self.acquire(me, &trunk, now, &purpose) {
            Acquired::Now => self.seized(me, now, purpose),
            Acquired::Refused(refused) => Performed::Answer(purpose.refusal().input(refused)),
            Acquired::Later => Performed::Done,
        }
    }

    /// A call has waited for a channel, or for money.
    pub(crate) fn waited(self: &Arc<Self>, me: &CallRef, now: Now, waited: Waited) -> Performed {
        let Waited { purpose, step, result } = waited;
        match result {
            Ok(()) if step == Step::Money => self.placed(me, now, purpose),
            Ok(()) if step == Step::Pool => self.admitted(me, now, purpose),
            Ok(()) => self.seized(me, now, purpose),
            Err(why) => {
                if step != Step::Channel {
                    self.leave(&me.slot, purpose.leg(), matches!(purpose, Purpose::Admit { .. }));
                }
                Performed::Answer(purpose.refusal().input(why))
            }
        }
    }

    /// The channel of a trunk or line is there; now that of its account.
    fn seized(self: &Arc<Self>, me: &CallRef, now: Now, purpose: Purpose) -> Performed {
        match self.enter_pool(me, now, purpose) {
            ControlFlow::Continue(purpose) => self.admitted(me, now, purpose),
            ControlFlow::Break(performed) => performed,
        }
    }

    /// All channels are there; now the money of whoever pays.
    fn admitted(self: &Arc<Self>, me: &CallRef, now: Now, purpose: Purpose) -> Performed {
        match self.enter_credit(me, purpose) {
            ControlFlow::Continue(purpose) => self.placed(me, now, purpose),
            ControlFlow::Break(performed) => performed,
        }
    }

    /// All that an attempt needs is there; now its place.
    fn placed(self: &Arc<Self>, me: &CallRef, now: Now, purpose: Purpose) -> Performed {
        let Purpose::Seize { attempt, target, seed, urge, .. } = purpose else {
            return Performed::Answer(Input::Admitted(Ok(())));
        };
        let trunk = match &target {
            Target::User(user) => return self.at_contacts(me, attempt, target.clone(), user_aor(user)),
            Target::Registered(trunk) => return self.at_contacts(me, attempt, target.clone(), trunk_aor(trunk)),
            Target::Trunk(trunk) => Arc::clone(trunk),
        };
        let gateways = self.trunks.candidates(&trunk, now.mono, seed, urge.is_emergency);
        if let Some(hops) = hops::literal(&gateways) {
            let hops = self.trunks.guide(&trunk, hops);
            let result = self.or_release(&me.slot, &target, hops, Refused::Unresolvable);
            return Performed::Answer(Input::Seized { attempt, result });
        }
        let (effects, me) = (Arc::clone(self), me.clone());
        tokio::spawn(async move {
            let (hops, why) = match effects.trunks.locate(&trunk, &gateways, seed).await {
                Ok(hops) => (hops, Refused::Unresolvable),
                Err(why) => (Hops::new(), why),
            };
            effects.answer(&me, attempt, &target, hops, why);
        });
        Performed::Done
    }

    /// Sends an attempt to whoever is registered. A channel that is held is given back where nobody is.
    fn at_contacts(self: &Arc<Self>, me: &CallRef, attempt: u32, target: Target, aor: String) -> Performed {
        if let Some(hops) = registrations::known(&self.registrar, &aor) {
            let result = self.or_release(&me.slot, &target, hops, Refused::NotRegistered);
            return Performed::Answer(Input::Seized { attempt, result });
        }
        let (effects, me) = (Arc::clone(self), me.clone());
        tokio::spawn(async move {
            let hops = registrations::find(&effects.registrar, &aor).await;
            effects.answer(&me, attempt, &target, hops, Refused::NotRegistered);
        });
        Performed::Done
    }

    /// Looks for a party that has to come back by itself, and tells its call.
    fn seek(&self, me: CallRef, absent: Absent) {
        let registrar = Arc::clone(&self.registrar);
        tokio::spawn(async move {
            if let Some(flow) = registrations::returned(&registrar, &absent).await {
                me.tell(CallMessage::Input(Box::new(Input::Returned { mark: absent.mark, flow })));
            }
        });
    }

    /// Tells a call where its attempt can be sent.
    fn answer(&self, me: &CallRef, attempt: u32, target: &Target, hops: Hops, why: Refused) {
        let result = self.or_release(&me.slot, target, hops, why);
        me.tell(CallMessage::Input(Box::new(Input::Seized { attempt, result })));
    }

    /// A channel is held only by an attempt that has somewhere to go.
    fn or_release(&self, slot: &CallSlot, target: &Target, hops: Hops, why: Refused) -> Result<Hops, Refused> {
        if hops.is_empty() {
            self.leave(slot, target, false);
            return Err(why);
        }
        Ok(hops)
    }
}

/// The way back to a call that has an actor.
fn me(slot: &Arc<CallSlot>, actor: Option<&ActorRef<Mail>>) -> Option<CallRef> {
    Some(CallRef { actor: actor?.clone(), slot: Arc::clone(slot) })
}

impl Purpose {
    /// Whose channel is wanted.
    pub(crate) const fn leg(&self) -> &Target {
        match self {
            Self::Admit { from } => from,
            Self::Seize { target, .. } => target,
        }
    }

    /// How the wish is refused.
    pub(crate) const fn refusal(&self) -> Refusal {
        match self {
            Self::Admit { .. } => Refusal::Admit,
            Self::Seize { attempt, .. } => Refusal::Seize(*attempt),
        }
    }

    /// Whether others are left to try.
    const fn has_others(&self) -> bool {
        matches!(self, Self::Seize { urge, .. } if urge.has_others)
    }

    /// Whether it passes all limits.
    pub(crate) const fn is_emergency(&self) -> bool {
        matches!(self, Self::Seize { urge, .. } if urge.is_emergency)
    }
}
