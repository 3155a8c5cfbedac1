//! The CDR state of an answered call: which legs have open rows, and since when.

use crate::context::NodeContextWithTime;
use crate::core::CommonState;
use crate::core::attempt::CallAttempt;
use crate::core::leg::{Leg, REPLACES_ATTEMPT_NUMBER};
use crate::core::party::PartyIdentity;
use crate::effect::{Effect, MediaSide, MetricEvent as Count, TrunkDirection};
use crate::hop::ANNOUNCEMENT_PSEUDO_FLOW;
use crate::record::{CallDirection, CdrOperation, CdrRow, EndedBy};
use crate::records::audio_presence::AudioPresenceWatch;
use crate::records::charging::{self, CdrCalleeFields, EndCause};
use primitives::clock::{Instant, Now};
use sip::{q850, status};
use std::sync::Arc;
use std::time::Duration;

/// The state of an answered call: its open CDR rows, and its answer and end times.
#[derive(Clone, Debug)]
pub(crate) struct ConnectedCall {
    /// The most recently opened CDR row, which becomes the call's final row.
    pub(crate) callee: CdrCalleeFields,
    /// The side of the call that `callee` describes.
    pub(crate) side: MediaSide,
    /// The CDR row of the other leg, if we called that leg too, as after a transfer.
    pub(crate) other_leg_row: Option<Box<CdrCalleeFields>>,
    /// When the call reaches its maximum duration.
    pub(crate) until: Instant,
    /// When the call was first answered.
    pub(crate) answered: Instant,
    /// The side that hung up during a transfer, and when.
    pub(crate) departed_party: Option<(MediaSide, Now)>,
    pub(crate) early_end: Option<Box<BilledTimeReductions>>,
}

/// A party that hangs up stops its audio at most this long before its BYE arrives.
const MAX_SILENCE_BEFORE_HANGUP: Duration = Duration::from_secs(2);

/// The reasons to bill a call for less than it lasts.
#[derive(Clone, Debug, Default)]
pub(crate) struct BilledTimeReductions {
    /// The actual end time, if the call ended earlier than the switch detected, as with an RTP timeout.
    pub(crate) over_since: Option<Now>,
    /// Set while a linked call waits for its party after a takeover, or has run out of credit.
    pub(crate) linked_silence: Option<LinkedCallSilenceReport>,
    /// The party that has left was not transferring the call, so the time since is not charged in its place.
    pub(crate) is_wait_free: bool,
    /// Set while the node may miss the end of the call.
    pub(crate) audio: Option<AudioPresenceWatch>,
}

/// A linked call's report of when the audio stopped.
#[derive(Clone, Debug)]
pub(crate) struct LinkedCallSilenceReport {
    pub(crate) since: Now,
    /// `None` if the audio has ended for good.
    pub(crate) expires: Option<Instant>,
}

impl ConnectedCall {
    pub(crate) fn audio_watch(&self) -> Option<&AudioPresenceWatch> {
        self.early_end.as_ref()?.audio.as_ref()
    }

    pub(crate) fn audio_watch_mut(&mut self) -> &mut AudioPresenceWatch {
        self.early_end.get_or_insert_default().audio.get_or_insert_default()
    }

    /// Whether another node may have carried the call since its audio stopped here. The billed time is then only a
    /// lower bound, even if a party hangs up.
    pub(crate) fn may_have_run_on_another_node(&self, core: &CommonState, now: Instant) -> bool {
        let stopped = self.audio_watch().and_then(AudioPresenceWatch::interrupted_at);
        core.takeover.may_be_out_of_sequence && stopped.is_some_and(|at| now.since(at.mono) > MAX_SILENCE_BEFORE_HANGUP)
    }

    pub(crate) const fn new(callee: CdrCalleeFields, answered: Instant, until: Instant) -> Self {
        Self { callee, side: MediaSide::B, other_leg_row: None, until, answered, departed_party: None, early_end: None }
    }

    /// The CDR row of a side's leg, if we sent that leg's INVITE.
    pub(crate) fn cdr_fields_of_leg(&self, side: MediaSide) -> Option<&CdrCalleeFields> {
        if side == self.side { Some(&self.callee) } else { self.other_leg_row.as_deref() }
    }

    /// Whether the party on `side` stands for the other calls of a bridge.
    pub(crate) fn is_side_a_bridge(&self, side: MediaSide) -> bool {
        self.cdr_fields_of_leg(side).is_some_and(|row| *row.trunk == *schema::Trunk::BRIDGE_NAME)
    }

    /// The account of the party on `side`; empty if it has none. After a takeover, only the CDR row has a local
    /// party's.
    pub(crate) fn account_on_side(&self, core: &CommonState, side: MediaSide) -> Arc<str> {
        // A bridge gives no rights of its own.
        let side = if self.is_side_a_bridge(side) { side.other() } else { side };
        let local = if core.leg(side).is_some_and(Leg::is_internal_media_endpoint) {
            self.cdr_fields_of_leg(side)
        } else {
            None
        };
        local
            .map(|row| row.account.clone())
            .or_else(|| Some(core.party_on_side(side)?.account_name()))
            .unwrap_or_default()
    }

    /// Whether `account` has a party in the conversation now. The program that has placed a call by API counts as one.
    pub(crate) fn has_party_of_account(&self, core: &CommonState, account: &str) -> bool {
        let is_on = |side| match core.leg(side).filter(|leg| !leg.has_hung_up) {
            Some(leg) if core.is_linked_to_other_call(side) => {
                PartyIdentity::of_linked_call(leg).is_some_and(|party| party.belongs_to_account(account))
            }
            leg => leg.is_some() && *self.account_on_side(core, side) == *account,
        };
        is_on(MediaSide::A)
            || is_on(MediaSide::B)
            || core.media.bridge_members().iter().any(|member| member.account == account)
            || core
                .caller
                .as_ref()
                .is_some_and(|it| it.flow == ANNOUNCEMENT_PSEUDO_FLOW && *it.source.account_name() == *account)
    }

    /// Stops the recordings of the accounts that a transfer has taken out of the conversation.
    pub(crate) fn stop_departed_recordings(&self, core: &mut CommonState, context: &NodeContextWithTime<'_>) {
        let sides = crate::effect::SIDES;
        let links =
            || sides.into_iter().filter(|side| core.is_linked_to_other_call(*side)).filter_map(|side| core.leg(side));
        let is_transferred = self.called_leg_rows().any(|row| row.payer.is_some()) || links().next().is_some();
        if !is_transferred || self.departed_party.is_some() || !links().all(PartyIdentity::is_described_by_linked_call)
        {
            return;
        }
        let parties = sides.map(|side| PartyIdentity::of_side(core, context, side));
        for account in core.media.recording_state().into_iter().flat_map(|state| state.accounts) {
            if !self.has_party_of_account(core, &account)
                && !parties.iter().any(|party| party.is_external_phone_dialled_by(&account))
            {
                core.media.limit_recordings_after_hangup(&mut core.effects, &account);
            }
        }
    }

    /// Starts the CDR row, the charges and the duration limit of an answered attempt. Unless this is the first answer,
    /// `former` is the call so far.
    pub(crate) fn from_answered_attempt(
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        attempt: &CallAttempt,
        former: Option<&Self>,
    ) -> Self {
        let former = former.map(|former| (former, attempt.new_leg_side()));
        let mut call = Self::new(
            CdrCalleeFields::from_attempt(attempt),
            context.now.mono,
            context.now.mono + context.settings.max_call,
        );
        // After a pickup, the row names the user that answered.
        if let Some((rung, picker)) = call
            .callee
            .user
            .as_mut()
            .zip(core.leg(attempt.new_leg_side()).and_then(|leg| leg.joined_party.as_ref()?.user_name()))
        {
            *rung = picker;
        }
        let leaving = former.and_then(|(former, side)| {
            Some((former.cdr_fields_of_leg(side)?, former.context_at_leg_end(side, context)))
        });
        call.callee.record_answer(core, context, attempt, leaving.as_ref().map(|(old, _)| *old));
        former.iter().for_each(|(former, _)| former.charge_wait_for_transfer(core, context));
        if let Some((old, then)) = leaving {
            let reason =
                if attempt.plan.calls_agent() { crate::record::CDR_REASON_AGENT_ANSWERED } else { "transferred" };
            core.close_non_final_cdr_row(
                &then,
                old,
                &EndCause::new(status::OK, q850::NORMAL_CLEARING, EndedBy::Callee, reason),
            );
            call.callee.start_credit_meters(core, context);
        }
        if let Some((former, side)) = former {
            // If we called the remaining party, its row stays open, because its carrier keeps charging.
            call.other_leg_row = former.cdr_fields_of_leg(side.other()).cloned().map(Box::new);
            call.side = side;
            call.answered = former.answered;
            call.until = former.until;
            call.end_inbound_charge(core, context);
        }
        if let Some((lrn, caller)) = attempt.lrn().zip(core.caller.as_mut()) {
            *call.callee.payer.as_mut().map_or(&mut caller.lrn, |payer| &mut payer.lrn) = lrn.to_string().into();
        }
        if core.has_emergency_exemption() {
            core.media.make_recording_optional_and_unannounced();
        }
        let from = attempt
            .forwarding_or_transferring_caller()
            .or(core.caller.as_deref())
            .and_then(|caller| caller.source.trunk());
        call.until = attempt.call_deadline(context, from, call.until);
        call.open_cdr_rows(core, context);
        core.effects.push_back(Effect::Event(Count::Answered {
            trunk: attempt.trunk_metric_label(),
            direction: TrunkDirection::Egress,
        }));
        call
    }

    /// Closes the row of an inbound call whose caller has left a bridge, once only the customer's own parties remain.
    /// Returns whether it did.
    pub(crate) fn end_inbound_charge(&mut self, core: &mut CommonState, context: &NodeContextWithTime<'_>) -> bool {
        let is_internal =
            |row: &CdrCalleeFields| core.media.bridge_members().iter().all(|it| it.account == *row.account);
        let is_over = |row: &&CdrCalleeFields| {
            *self.callee.trunk == *schema::Trunk::BRIDGE_NAME && is_inbound_sale(row) && is_internal(row)
        };
        let Some(row) = self.other_leg_row.as_deref().filter(is_over) else { return false };
        let stays = self.side.other();
        core.close_non_final_cdr_row(
            context,
            row,
            &EndCause::new(status::OK, q850::NORMAL_CLEARING, EndedBy::Caller, "bye"),
        );
        core.count_ended_leg(context, &core.leg_pairs[0].leg(stays).clone(), stays, self);
        self.other_leg_row = None;
        true
    }

    /// Opens the call's CDR rows on this node.
    pub(crate) fn open_cdr_rows(&self, core: &mut CommonState, context: &NodeContextWithTime<'_>) {
        self.write_cdr_rows(core, context, "", CdrOperation::Open);
    }

    /// Writes the call's open CDR rows as of `context.now`.
    pub(crate) fn write_cdr_rows(
        &self,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        reason: &str,
        record: fn(Box<CdrRow>) -> CdrOperation,
    ) {
        let ending = EndCause::new(status::OK, q850::NORMAL_CLEARING, EndedBy::Switch, reason);
        for (callee, is_final) in self.other_leg_row.iter().map(|other| (&**other, false)).chain([(&self.callee, true)])
        {
            let row = core
                .caller
                .as_ref()
                .map(|caller| charging::build_cdr_row(core, context, caller, callee, &ending, is_final));
            core.effects.extend(row.map(|row| Effect::Record(record(Box::new(row)))));
        }
    }

    /// Backdates the end of the call to when its media was last seen, but not to before the answer.
    pub(crate) fn with_backdated_end(mut self: Box<Self>, at: Now) -> Box<Self> {
        self.early_end.get_or_insert_default().over_since = Some(self.clamp_to_answer_time(at));
        self
    }

    fn clamp_to_answer_time(&self, at: Now) -> Now {
        Now { mono: at.mono.max(self.answered), wall: at.wall.max(self.callee.answered.unwrap_or_default()) }
    }

    fn silence_of_linked_call(&self, context: &NodeContextWithTime<'_>) -> Option<&LinkedCallSilenceReport> {
        self.early_end.as_ref()?.linked_silence.as_ref().filter(|it| it.expires.is_none_or(|at| context.now.mono < at))
    }

    /// Whether a linked call is waiting for its party after a takeover.
    pub(crate) fn is_linked_call_awaiting_party(&self, context: &NodeContextWithTime<'_>) -> bool {
        self.silence_of_linked_call(context).is_some_and(|it| it.expires.is_some())
    }

    /// The context for closing a side's CDR row, with its time set to when that leg ended. A transferor's BYE ends
    /// only a carrier's leg. The charges of a call to a customer last while the other party waits for the new one.
    pub(crate) fn context_at_leg_end<'a>(
        &self,
        side: MediaSide,
        context: &NodeContextWithTime<'a>,
    ) -> NodeContextWithTime<'a> {
        let left = self
            .departed_party
            .filter(|(left, _)| *left == side && !self.cdr_fields_of_leg(side).is_some_and(is_inbound_sale));
        let over = self.early_end.as_ref().and_then(|end| end.over_since);
        let silent = self.silence_of_linked_call(context).map(|it| self.clamp_to_answer_time(it.since));
        let interrupted =
            self.audio_watch().and_then(AudioPresenceWatch::interrupted_at).map(|at| self.clamp_to_answer_time(at));
        let over = over.into_iter().chain(silent).chain(interrupted).min_by_key(|at| at.mono);
        NodeContextWithTime { now: left.map(|(_, at)| at).or(over).unwrap_or(context.now), ..*context }
    }
}

/// Whether a row charges for a call to a customer, and has no carrier's leg.
fn is_inbound_sale(row: &CdrCalleeFields) -> bool {
    row.destination.direction() == CallDirection::Inbound && row.rating.as_ref().is_some_and(|it| it.bought.is_none())
}

impl CommonState {
    /// Emits the metrics event for the end of an answered leg.
    pub(crate) fn count_ended_leg(
        &mut self,
        context: &NodeContextWithTime<'_>,
        leg: &Leg,
        side: MediaSide,
        call: &ConnectedCall,
    ) {
        let Some((trunk, direction, callee)) = self.metric_labels_of_leg(leg, side, call) else { return };
        let since = context.now.mono.since(call.answered);
        let duration =
            callee.map_or(Some(since), |callee| callee.time_since_answer(context.now.mono)).unwrap_or_default();
        self.effects.push_back(Effect::Event(Count::Ended { trunk, direction, duration }));
    }

    /// Returns the `trunk` and direction metrics labels of an answered leg, with its CDR row if we called it. `None`
    /// for a leg that is not counted.
    pub(crate) fn metric_labels_of_leg<'a>(
        &self,
        leg: &Leg,
        side: MediaSide,
        call: &'a ConnectedCall,
    ) -> Option<(Arc<str>, TrunkDirection, Option<&'a CdrCalleeFields>)> {
        if leg.attempt == REPLACES_ATTEMPT_NUMBER {
            return None;
        }
        if let Some(callee) = call.cdr_fields_of_leg(side) {
            return Some((callee.trunk_metric_label.clone(), TrunkDirection::Egress, Some(callee)));
        }
        if leg.attempt != 0 {
            return None;
        }
        let caller = self.caller.as_ref()?;
        Some((caller.source.trunk_metric_label(), TrunkDirection::Ingress, None))
    }
}

/// The active legs of an answered call, with their metrics labels.
pub(crate) fn answered_legs(
    core: &CommonState,
    call: &ConnectedCall,
) -> impl Iterator<Item = (MediaSide, Arc<str>, TrunkDirection)> {
    let sides = [MediaSide::A, MediaSide::B].into_iter();
    let legs = sides
        .filter_map(move |side| Some((side, core.leg_pairs.first()?.leg(side))))
        .filter(|(_, leg)| !leg.has_hung_up);
    legs.filter_map(move |(side, leg)| {
        let (trunk, direction, _) = core.metric_labels_of_leg(leg, side, call)?;
        Some((side, trunk, direction))
    })
}
