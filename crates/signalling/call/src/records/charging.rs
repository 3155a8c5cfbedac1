//! Builds the CDR rows of attempts and calls.

use crate::context::NodeContextWithTime;
use crate::core::CommonState;
use crate::core::attempt::CallAttempt;
use crate::core::caller::Caller;
use crate::core::requester::CdrPayerFields;
use crate::effect::{CheckpointKind, Effect, MetricEvent as Count, TrunkDirection};
use crate::identity::numbers;
use crate::record::address;
use crate::record::{CallDirection, CdrOperation, CdrRow, Destination, EndedBy, Findings, RecordedHeader, StirRecord};
use crate::records::incoming;
use crate::records::meter::CreditMeters;
use primitives::clock::{Instant, Wall};
use proto::AttemptStage;
use rating::{Charge, ChargeRole, LegRating};
use routing::{BillTo, CallRatingInputs};
use schema::{DestinationName, MAX_FORWARD_CHAIN, Name};
use serde::{Deserialize, Serialize};
use sip::{q850, status};
use std::sync::Arc;
use std::time::Duration;

/// A leg with this many charges cannot be transferred again, so that its CDR cannot grow without limit.
const MAX_TRANSFERRED_LEG_CHARGES: usize = 4 * MAX_FORWARD_CHAIN;

/// How a call or an attempt ended.
#[derive(Clone, Debug)]
pub(crate) struct EndCause {
    pub(crate) code: u16,
    pub(crate) q850: u16,
    pub(crate) by: EndedBy,
    pub(crate) reason: Arc<str>,
}

impl EndCause {
    pub(crate) fn new(code: u16, q850: u16, by: EndedBy, reason: &str) -> Self {
        Self { code, q850, by, reason: reason.into() }
    }

    /// The caller has given up before the answer.
    pub(crate) fn cancelled() -> Self {
        Self::new(status::REQUEST_TERMINATED, q850::NORMAL_CLEARING, EndedBy::Caller, "cancelled")
    }
}

/// The callee's fields of a CDR row. They are all that is kept of an attempt after it is answered.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct CdrCalleeFields {
    pub(crate) attempt: u32,
    pub(crate) started: Wall,
    pub(crate) ringing: Option<Wall>,
    pub(crate) answered: Option<Wall>,
    /// The answer time on the monotonic clock.
    pub(crate) answered_mono: Option<Instant>,
    pub(crate) trunk: Arc<str>,
    pub(crate) account: Arc<str>,
    /// The callee's `trunk` label in metrics; empty if nothing was sent to it.
    pub(crate) trunk_metric_label: Arc<str>,
    pub(crate) caller_out: Arc<str>,
    pub(crate) called_out: Arc<str>,
    pub(crate) prefix: Arc<str>,
    pub(crate) pdd_ms: Option<u64>,
    pub(crate) call_id: Arc<str>,
    /// The transferor that pays; `None` if the caller pays.
    pub(crate) payer: Option<Box<CdrPayerFields>>,
    /// The rates that apply to the leg, looked up when it is answered. A checkpoint stores them after the other fields.
    #[serde(skip)]
    pub(crate) rating: Option<Arc<LegRating>>,
    /// The leg's credit reservations from the paying accounts that have a credit limit.
    #[serde(skip)]
    pub(crate) meters: CreditMeters,
    /// The name of the called SIP user, for lists of active calls. Stored in a checkpoint's extension block.
    #[serde(skip)]
    pub(crate) user: Option<Arc<str>>,
    /// The called number and the direction; unknown without an attempt. Stored in a checkpoint's extension block.
    #[serde(skip)]
    pub(crate) destination: Destination,
    /// The STIR/SHAKEN claims that we signed. Stored in a checkpoint's extension block.
    #[serde(skip)]
    pub(crate) stir_record: Option<Box<StirRecord>>,
    /// The destination names in the sell and buy decks, for a leg that was not answered.
    #[serde(skip)]
    pub(crate) unrated_destinations: [DestinationName; 2],
    /// The gateway or contact to which the last INVITE went.
    #[serde(skip)]
    pub(crate) address: Option<std::net::SocketAddr>,
    #[serde(skip)]
    pub(crate) route_choice: Option<Arc<routing::health::RouteChoice>>,
}

impl CdrCalleeFields {
    /// Builds the callee's CDR fields from an attempt.
    pub(crate) fn from_attempt(attempt: &CallAttempt) -> Self {
        // The PDD includes all earlier attempts.
        let pdd = attempt.ringing.map(|ringing| ringing.mono.since(attempt.since));
        Self {
            attempt: attempt.number,
            started: attempt.started.wall,
            ringing: attempt.ringing.map(|ringing| ringing.wall),
            trunk: attempt.callee().trunk_name(),
            account: attempt.callee().account_name(),
            trunk_metric_label: attempt.trunk_metric_label(),
            caller_out: attempt.caller_out.clone(),
            called_out: attempt.called_out.clone(),
            prefix: attempt.plan.prefix.to_string().into(),
            pdd_ms: pdd.map(millis),
            call_id: attempt.call_id.clone(),
            payer: attempt.requester.as_ref().and_then(|requester| requester.payer.clone()),
            user: attempt.callee().user_name(),
            destination: destination_of(&attempt.plan),
            stir_record: attempt.stir_record.clone(),
            route_choice: attempt.route_choice.clone(),
            address: attempt.hops.front().map(|hop| hop.remote),
            ..Self::default()
        }
    }

    /// Names the destination of a leg that was not answered, and therefore has no rates. Otherwise every destination
    /// would seem to answer all its calls. Without an `attempt`, the call was rejected before routing found one.
    pub(crate) fn with_unrated_destination_names(
        mut self,
        core: &CommonState,
        context: &NodeContextWithTime<'_>,
        attempt: Option<&CallAttempt>,
        ending: &EndCause,
    ) -> Self {
        let rating = match attempt {
            Some(attempt) => self.find_rating(core, context, attempt),
            None => core.caller.as_deref().and_then(|caller| rating_of_dialled_leg(context, caller)).map(Arc::new),
        };
        if attempt.is_some_and(|attempt| attempt.is_unsent_for_local_reason(&ending.reason)) {
            (self.trunk, self.account, self.address) = Default::default();
        }
        let tariffs = rating.map_or([None; 2], |rating| [rating.sold, rating.bought]);
        Self {
            unrated_destinations: tariffs
                .map(|tariff| tariff.map_or(DestinationName::NONE, |tariff| tariff.destination)),
            ..self
        }
    }

    /// Records the answer. Without earlier ringing, the PDD is the time until the answer. `replaced` is the leg
    /// that this one replaces. [`Self::start_credit_meters`] is then left until that leg has released its credit.
    pub(crate) fn record_answer(
        &mut self,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        attempt: &CallAttempt,
        replaced: Option<&Self>,
    ) {
        self.answered = Some(context.now.wall);
        self.answered_mono = Some(context.now.mono);
        self.rating = self.find_rating(core, context, attempt);
        self.add_burst_charges(core, context, attempt);
        match replaced {
            Some(old) => self.carry_over_charges(core, context, old),
            None => self.start_credit_meters(core, context),
        }
        core.resources.keep_payers_of_answered_attempt(attempt.number);
        core.report_stage_to_loop_detector(context, attempt.number, AttemptStage::Completed);
        if self.pdd_ms.is_none() {
            let delay = context.now.mono.since(attempt.since);
            self.pdd_ms = Some(millis(delay));
            core.effects.push_back(Effect::Event(Count::Rang { trunk: attempt.trunk_metric_label(), delay }));
        }
    }

    /// Charges the accounts of this leg for which the call is above their paid channels.
    fn add_burst_charges(&mut self, core: &mut CommonState, context: &NodeContextWithTime<'_>, attempt: &CallAttempt) {
        if attempt.flags.is_emergency {
            return;
        }
        let originator = attempt
            .forwarding_or_transferring_caller()
            .or(core.caller.as_deref())
            .and_then(|caller| caller.source.to_routing_origin().account());
        let is_in_leg = |account: &Name| {
            let forwarders = attempt.plan.bill_to.iter().flat_map(|bill_to| bill_to.requesters());
            let mut parties = originator.into_iter().chain(attempt.plan.target.counted_account()).chain(forwarders);
            parties
                .any(|party| party == account || context.view.reseller_of(party).is_some_and(|it| it.name == *account))
        };
        for account in core.resources.pools.take_uncharged_bursts(is_in_leg) {
            let Some(charge) = context.view.account(&account).and_then(|row| Charge::of_burst(row)) else { continue };
            let rating = Arc::make_mut(self.rating.get_or_insert_default());
            rating.other_charges = rating.other_charges.iter().cloned().chain([charge]).collect();
        }
    }

    /// Adds the charges of the `old` leg, except its carrier's. Their accounts are still in the same call, so both legs
    /// together cost them what one would have.
    fn carry_over_charges(&mut self, core: &CommonState, context: &NodeContextWithTime<'_>, old: &Self) {
        let billed_ms = millis(old.time_since_answer(context.now.mono).unwrap_or_default());
        let is_emergency = core.caller.as_ref().is_some_and(|caller| caller.is_emergency_transfer(self.attempt));
        let others = old.rating.iter().flat_map(|rating| &rating.other_charges);
        let others = others.filter(|charge| !(is_emergency && charge.role == ChargeRole::Burst)).cloned();
        // An outside party that leaves a bridge has not passed the call on.
        let is_over = *self.trunk == *schema::Trunk::BRIDGE_NAME
            && old.destination.direction() != crate::record::CallDirection::Inbound;
        let ended_sale = if is_over { old.rating.as_ref().and_then(|rating| rating.sold.as_ref()) } else { None };
        let others = others.filter(|charge| ended_sale.is_none_or(|sold| !charge.is_resale_of(sold)));
        let continued_sale = if is_over { None } else { old.sell_charge(core, context) };
        let continued = others.chain(continued_sale);
        let mut charges: Vec<_> = continued.map(|old| Charge { tariff: old.tariff.after(billed_ms), ..old }).collect();
        if self.rating.is_none() && charges.is_empty() {
            return;
        }
        let sold = self.sell_charge(core, context);
        let rating = Arc::make_mut(self.rating.get_or_insert_default());
        if let Some(at) = sold.and_then(|new| charges.iter().position(|old| is_same(old, &new))) {
            rating.sold = Some(charges.remove(at).tariff);
        }
        for new in &rating.other_charges {
            if !charges.iter().any(|old| is_same(old, new)) {
                charges.push(new.clone());
            }
        }
        rating.other_charges = charges.into();
    }

    pub(crate) fn has_reached_charge_limit(&self) -> bool {
        self.rating.as_ref().is_some_and(|rating| rating.other_charges.len() >= MAX_TRANSFERRED_LEG_CHARGES)
    }

    /// The charge in the leg's sell columns, with the number and the deck that its [`LegRating`] does not store.
    fn sell_charge(&self, core: &CommonState, context: &NodeContextWithTime<'_>) -> Option<Charge> {
        let rating = self.rating.as_deref()?;
        let caller = core.caller.as_deref()?;
        let originator =
            self.payer.as_ref().map_or_else(|| caller.source.account_name(), |payer| payer.account.clone());
        let role = rating.payer_role(&originator);
        let of_leg =
            core.resources.leg_payers().iter().find(|leg| leg.attempt == self.attempt).map(|leg| &*leg.bill_to);
        let menu = core.programs.iter().flat_map(|both| both.iter().flatten()).find(|it| it.attempt == self.attempt);
        let (number, deck) = match of_leg.or(menu.map(|menu| &menu.answered.payer)) {
            Some(party) => (party.number.clone(), party.deck.as_ref()),
            None if role == ChargeRole::Caller && self.payer.is_none() => {
                let dialled = numbers::normalise_called_number(context, &caller.source, &caller.called_in);
                let deck = caller.source.trunk().and_then(|trunk| trunk.sell_deck());
                (dialled.map_or_else(|_| caller.called_in.clone(), Arc::from), deck)
            }
            // The checkpoint of an older release does not list the payers.
            None => (self.destination.number().map(|number| number.to_string()).unwrap_or_default().into(), None),
        };
        let deck =
            deck.or_else(|| context.view.account(&rating.payer)?.sell_deck.as_ref()).cloned().unwrap_or_default();
        let deck = rating.sold?.basis.map_or(deck, |basis| basis.deck.as_str().into());
        Some(Charge { role, account: rating.payer.clone(), number, deck, tariff: rating.sold? })
    }

    /// The rates in effect when the call began or, after a transfer, when this attempt began.
    pub(super) fn find_rating(
        &self,
        core: &CommonState,
        context: &NodeContextWithTime<'_>,
        attempt: &CallAttempt,
    ) -> Option<Arc<LegRating>> {
        let caller = core.caller.as_deref()?;
        let (payer, at) = match &self.payer {
            Some(payer) => (payer.account.clone(), attempt.started.wall),
            None if caller.is_emergency => return None,
            None => (caller.source.account_name(), caller.started),
        };
        let sale = attempt.plan.sale(&payer, at);
        let mut rating =
            if self.answered.is_some() { context.view.binding_deal(&sale) } else { context.view.deal(&sale) }?;
        if self.payer.is_some() {
            // The transferor's carrier does not deliver a new call.
            rating.other_charges = rating.other_charges.into_iter().filter(|charge| charge.role.pays()).collect();
        }
        if caller.is_emergency_transfer(attempt.number) {
            let is_for_emergency =
                |charge: &Charge| charge.role == ChargeRole::Reseller && *charge.number == *sale.sold_as;
            let other_charges: Box<[Charge]> =
                rating.other_charges.into_iter().filter(|it| !is_for_emergency(it)).collect();
            if other_charges.is_empty() {
                return None;
            }
            rating = LegRating { other_charges, ..LegRating::default() };
        }
        Some(Arc::new(rating))
    }

    /// Looks up the rates for a call taken over from an older release, whose checkpoint has none. The result is that of
    /// [`Self::find_rating`], as far as the tables still have those rates. `called` is the called number.
    pub(crate) fn find_rating_again(
        &self,
        context: &NodeContextWithTime<'_>,
        caller: &Caller,
        called: &str,
    ) -> Option<Arc<LegRating>> {
        if self.payer.is_some() || self.answered.is_none() || caller.is_emergency {
            return None;
        }
        let trunk = context.view.trunk(&self.trunk).map(|trunk| &**trunk);
        let payer = caller.source.account_name();
        let sale = CallRatingInputs {
            taker: &self.account,
            trunk,
            is_ours: trunk.is_none(),
            ..sale_of(caller, &payer, called)
        };
        context.view.binding_deal(&sale).map(Arc::new)
    }

    /// The time from the answer to `now`.
    pub(crate) fn time_since_answer(&self, now: Instant) -> Option<Duration> {
        self.answered_mono.map(|answered| now.since(answered))
    }
}

pub(crate) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Whether two legs' charges are for the same call of one account, which either leg may list as caller or forwarder.
fn is_same(old: &Charge, new: &Charge) -> bool {
    let is_outbound = old.role.pays_outbound() && new.role.pays_outbound();
    (is_outbound || old.role == new.role) && old.account == new.account && old.number == new.number
}

/// Whether a charge is one of those in the chain `charged`.
pub(crate) fn is_charged(charged: &BillTo, role: ChargeRole, account: &str, number: &str) -> bool {
    charged.chain().any(|party| party.role == role && *party.account == *account && *party.number == *number)
}

/// The caller's rate for the number that it dialled.
fn rating_of_dialled_leg(context: &NodeContextWithTime<'_>, caller: &Caller) -> Option<LegRating> {
    let called = Some(&*caller.called).filter(|called| called.starts_with('+'))?;
    let deck = caller.source.trunk().and_then(|trunk| trunk.sell_deck()).cloned();
    let bill_to = BillTo {
        account: caller.source.account_name(),
        number: called.into(),
        role: ChargeRole::Caller,
        deck,
        previous: None,
    };
    let sale = sale_of(caller, &bill_to.account, called);
    context.view.deal(&CallRatingInputs { bill_to: Some(&bill_to), ported: caller.ported_number(), ..sale })
}

/// The sale of a call to `called` that has no route.
fn sale_of<'a>(caller: &Caller, payer: &'a str, called: &'a str) -> CallRatingInputs<'a> {
    let at = caller.started;
    let caller = caller.identity.caller_id();
    let sold_as = called;
    CallRatingInputs {
        payer,
        taker: "",
        trunk: None,
        called,
        sold_as,
        at,
        is_ours: false,
        bill_to: None,
        caller,
        ported: None,
    }
}

/// The destination in a CDR row. `account` is the one that placed the leg.
fn cdr_destination(
    context: &NodeContextWithTime<'_>,
    caller: &Caller,
    callee: &CdrCalleeFields,
    account: &str,
) -> Option<Destination> {
    let mut destination = callee.destination;
    if destination.direction() == CallDirection::Unknown {
        // The call was rejected before any attempt.
        let mut dialled = Destination::new(&caller.called, CallDirection::Outbound);
        if context.view.number(dialled.number()?).is_some() {
            dialled.set_direction(CallDirection::Inbound);
        }
        return Some(dialled);
    }
    if caller.is_emergency || caller.is_emergency_transfer(callee.attempt) {
        destination.set_direction(CallDirection::Outbound);
    } else if destination.direction() == CallDirection::Inbound && !account.is_empty() && *account == *callee.account {
        destination.set_direction(CallDirection::Internal);
    }
    Some(destination)
}

/// The signature in a CDR row: ours if we signed the leg, or else the caller's. A transfer's leg has nothing of the
/// caller's.
fn cdr_stir_record(caller: &Caller, callee: &CdrCalleeFields) -> Option<Box<StirRecord>> {
    let received = if callee.payer.is_none() { caller.stir.as_ref() } else { None };
    let mut record = callee.stir_record.as_ref().or(received)?.clone();
    record.verstat = received.map(|received| received.verstat.clone()).unwrap_or_default();
    Some(record)
}

/// The recorded headers of the incoming INVITE, and those of the `attempt`.
fn cdr_headers(core: &CommonState, attempt: u32) -> Vec<RecordedHeader> {
    core.headers_recorded_for_cdr().iter().filter(|header| [0, attempt].contains(&header.attempt)).cloned().collect()
}

/// What the lookups found for the party that pays for this leg, and the calls that are linked to this one.
fn cdr_findings(core: &CommonState, caller: &Caller, callee: &CdrCalleeFields) -> Option<Box<Findings>> {
    let findings = caller.findings.as_deref();
    let findings = findings.and_then(|own| own.of_transfer(callee.attempt).or(callee.payer.is_none().then_some(own)));
    let mut findings = findings.map(|known| Box::new(known.for_cdr()));
    if let linked @ [_, ..] = super::linked_calls::linked_call_ids(core) {
        findings.get_or_insert_default().linked_calls = linked.to_vec();
    }
    findings
}

/// Builds a CDR row.
pub(crate) fn build_cdr_row(
    core: &CommonState,
    context: &NodeContextWithTime<'_>,
    caller: &Caller,
    callee: &CdrCalleeFields,
    ending: &EndCause,
    is_final: bool,
) -> CdrRow {
    let duration_ms = millis(callee.time_since_answer(context.now.mono).unwrap_or_default());
    // An open row has the time of writing as its end. A closing row adds the duration to the answer time, because
    // another node's clock, or an adjusted one, could put the end before the answer.
    let answered = if ending.reason.is_empty() { None } else { callee.answered };
    let payer = callee.payer.as_deref().cloned().unwrap_or_else(|| CdrPayerFields::from_caller(caller));
    let destination = cdr_destination(context, caller, callee, &payer.account);
    // After a transfer, the ingress columns describe the transferor and not the caller.
    let is_callers_own_leg = callee.payer.is_none();
    let ingress_user =
        if is_callers_own_leg { caller.source.user_name().unwrap_or_default() } else { Default::default() };
    let ingress_user = ingress_user.to_string();
    let incoming = if is_callers_own_leg {
        destination.and_then(|to| incoming::did_extension_fields(context, caller, to))
    } else {
        None
    };
    let egress_user = callee.user.as_deref().unwrap_or_default().to_owned();
    let [unrated_sell_destination, unrated_buy_destination] =
        callee.unrated_destinations.map(|name| name.as_str().to_owned());
    let audio = core.audio.as_ref().and_then(|log| log.audio_quality_of_attempt(callee.attempt)).unwrap_or_default();
    CdrRow {
        call: core.id,
        attempt: callee.attempt.max(1),
        is_final,
        started: if callee.attempt <= 1 { caller.started } else { callee.started },
        ringing: callee.ringing,
        answered: callee.answered,
        ended: answered.map_or(context.now.wall, |answered| Wall(answered.0.saturating_add(duration_ms))),
        duration_ms,
        ingress_trunk: payer.trunk,
        egress_trunk: callee.trunk.clone(),
        ingress_account: payer.account,
        egress_account: callee.account.clone(),
        caller_in: payer.caller_in,
        called_in: payer.called_in,
        caller_out: callee.caller_out.clone(),
        called_out: callee.called_out.clone(),
        lrn: payer.lrn,
        prefix: callee.prefix.clone(),
        pdd_ms: callee.pdd_ms,
        sip_code: ending.code,
        q850: ending.q850,
        ended_by: ending.by,
        reason: ending.reason.clone(),
        codec: core.media.codec().clone(),
        mos: audio.mos,
        jitter_ms: audio.jitter_ms,
        loss_percent: audio.loss_percent,
        takeovers: core.takeover.count,
        ingress_call_id: payer.call_id,
        egress_call_id: callee.call_id.clone(),
        deal: callee.rating.clone(),
        route_choice: callee.route_choice.clone(),
        extension: crate::record::Extension {
            destination,
            ingress_user,
            egress_user,
            findings: cdr_findings(core, caller, callee),
            stir: cdr_stir_record(caller, callee),
            audio: audio.record,
            is_recorded: callee.answered.is_some() && core.media.is_recording_stored(),
            headers: cdr_headers(core, callee.attempt),
            unrated_sell_destination,
            unrated_buy_destination,
            ingress_address: address::pack(callee.payer.is_none().then_some(caller.flow.remote)),
            egress_address: address::pack(callee.address),
            ..incoming.unwrap_or_default()
        },
    }
}

fn count_attempt_if_uncounted(attempt: &CallAttempt) -> Option<Effect> {
    (!attempt.is_counted).then(|| {
        Effect::Event(Count::Attempt { trunk: attempt.trunk_metric_label(), direction: TrunkDirection::Egress })
    })
}

impl CommonState {
    /// Closes the CDR row of an attempt that is followed by another.
    pub(crate) fn close_attempt_cdr_row(
        &mut self,
        context: &NodeContextWithTime<'_>,
        attempt: &CallAttempt,
        ending: &EndCause,
    ) {
        // Checkpoint first, so that this row's attempt number is never reused.
        self.effects.push_back(Effect::Checkpoint(if attempt.requester.is_some() {
            CheckpointKind::SessionChanged
        } else {
            CheckpointKind::Provisional
        }));
        let callee =
            CdrCalleeFields::from_attempt(attempt).with_unrated_destination_names(self, context, Some(attempt), ending);
        self.close_non_final_cdr_row(context, &callee, ending);
    }

    /// Like [`Self::close_attempt_cdr_row`], and counts the attempt as failed.
    pub(crate) fn close_and_count_failed_attempt(
        &mut self,
        context: &NodeContextWithTime<'_>,
        attempt: &CallAttempt,
        ending: &EndCause,
    ) {
        self.close_attempt_cdr_row(context, attempt, ending);
        self.count_failed_attempt(context, attempt, ending);
    }

    /// Closes a CDR row that is not the call's final one.
    pub(crate) fn close_non_final_cdr_row(
        &mut self,
        context: &NodeContextWithTime<'_>,
        callee: &CdrCalleeFields,
        ending: &EndCause,
    ) {
        let Some(caller) = &self.caller else { return };
        let row = build_cdr_row(self, context, caller, callee, ending, false);
        self.effects.push_back(Effect::Record(CdrOperation::Close(Box::new(row))));
    }

    /// Counts an attempt in the metrics, unless it is already counted.
    pub(crate) fn count_attempt(&mut self, attempt: &mut CallAttempt) {
        self.effects.extend(count_attempt_if_uncounted(attempt));
        attempt.is_counted = true;
    }

    /// Counts a failed attempt in the metrics. One that could not even be sent counts too; otherwise an unreachable
    /// carrier would look healthy.
    pub(crate) fn count_failed_attempt(
        &mut self,
        context: &NodeContextWithTime<'_>,
        attempt: &CallAttempt,
        ending: &EndCause,
    ) {
        self.report_stage_to_loop_detector(context, attempt.number, AttemptStage::Completed);
        if attempt.is_unsent_for_local_reason(&ending.reason) {
            return;
        }
        self.effects.extend(count_attempt_if_uncounted(attempt));
        self.count_failure(attempt.trunk_metric_label(), TrunkDirection::Egress, ending.code);
    }

    /// Counts a failed call or attempt in the metrics.
    pub(crate) fn count_failure(&mut self, trunk: Arc<str>, direction: TrunkDirection, code: u16) {
        self.effects.push_back(Effect::Event(Count::Failed { trunk, direction, code }));
    }
}

/// The destination of an attempt, as far as it does not depend on the caller.
fn destination_of(attempt: &routing::Attempt) -> Destination {
    let direction = match (attempt.forwarded_by.is_some(), attempt.plan.is_some()) {
        (false, true) => CallDirection::Outbound,
        (true, false) => CallDirection::Inbound,
        (true, true) => CallDirection::Forwarded,
        (false, false) => CallDirection::Internal,
    };
    Destination::new(&attempt.called, direction)
}
