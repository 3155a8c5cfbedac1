//! A summary of one call, for lists of live calls. Computed on demand and never stored.

use crate::call::Call;
use crate::context::{NodeContext, NodeContextWithTime};
use crate::core::attempt::CallAttempt;
use crate::dialog::linked_pause;
use crate::id::CallId;
use crate::record::{CdrRow, EndedBy};
use crate::records::charging::{self, CdrCalleeFields, EndCause};
use crate::state::State;
use primitives::clock::{Now, Wall};
use rating::ChargeRole;
use routing::plan::is_well_known_emergency;
use schema::E164;
use std::sync::Arc;

/// The fields that `tandem calls` shows for a call.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct LiveCallSummary {
    /// The call's ID.
    pub id: CallId,
    /// The Call-ID of the caller's leg.
    pub ingress_call_id: Arc<str>,
    /// The Call-ID of the callee's leg; empty before the first attempt.
    pub egress_call_id: Arc<str>,
    /// `setup`, `ringing`, `answered`, `connected` or `clearing`.
    pub state: &'static str,
    /// The calling number as received.
    pub caller: Arc<str>,
    /// The called number as received.
    pub called: Arc<str>,
    /// The target of the last blind transfer, as received.
    pub transferred_to: Option<Arc<str>>,
    /// The ingress trunk; empty for a SIP user.
    pub ingress_trunk: Arc<str>,
    /// The egress trunk; empty for a SIP user, or before the first attempt.
    pub egress_trunk: Arc<str>,
    /// The account of the calling trunk or SIP user; empty if it has none.
    pub ingress_account: Arc<str>,
    /// The account of the called trunk or SIP user; empty if it has none.
    pub egress_account: Arc<str>,
    /// The calling SIP user.
    pub ingress_user: Option<Arc<str>>,
    /// The called SIP user.
    pub egress_user: Option<Arc<str>>,
    /// The caller ID that the callee is shown; empty if it is withheld, and after a transfer.
    pub caller_out: Arc<str>,
    /// The called number as sent; empty before the first attempt.
    pub called_out: Arc<str>,
    /// When the INVITE was received.
    pub started: Option<Wall>,
    /// When the call was answered.
    pub answered: Option<Wall>,
    /// Seconds since the answer.
    pub seconds: u64,
    /// Encoding name of the audio; empty if not known.
    pub codec: Arc<str>,
    /// Attempts so far.
    pub attempts: u32,
    /// The number that the current leg calls, if it is an E.164 number.
    pub destination: Option<E164>,
    /// The accounts that pay for the current leg, including those that forwarded or transferred the call.
    pub payers: Vec<Arc<str>>,
    /// The account of a called party that has stayed through a transfer of its caller; otherwise empty.
    pub remaining_account: Arc<str>,
    /// Those of the ingress and egress account that have no party left in the call.
    pub departed_accounts: Vec<Arc<str>>,
    /// Whether it is an emergency call or may be its callback.
    pub emergency: bool,
    /// The recording, once it has started.
    pub recording: Option<crate::RecordingState>,
}

impl Call {
    /// Returns a summary of the call.
    #[must_use]
    pub fn summary(&self, now: Now) -> LiveCallSummary {
        let core = &self.core;
        let caller = core.caller.as_deref();
        let mut summary = LiveCallSummary {
            id: core.id,
            ingress_call_id: caller.map_or_else(Arc::default, |caller| caller.call_id.clone()),
            state: if self.has_ended() { "clearing" } else { "setup" },
            caller: caller.map_or_else(Arc::default, |caller| caller.caller_in.clone()),
            called: caller.map_or_else(Arc::default, |caller| caller.called_in.clone()),
            ingress_trunk: caller.map_or_else(|| Arc::from(""), |caller| caller.source.trunk_name()),
            ingress_account: caller.map_or_else(Arc::default, |caller| caller.source.account_name()),
            ingress_user: caller.and_then(|caller| caller.source.user_name()),
            started: caller.map(|caller| caller.started),
            codec: core.media.codec().clone(),
            attempts: core.attempt_count,
            recording: core
                .media
                .recording_state()
                .map(|state| crate::RecordingState { is_pending: !linked_pause::is_confirmed(&self.core), ..state }),
            emergency: caller.is_some_and(|caller| {
                core.is_emergency() || caller.is_emergency_callback() || is_well_known_emergency(&caller.called_in)
            }),
            ..LiveCallSummary::default()
        };
        if let Some(call) = self.state.answered_call() {
            let state = if self.state.connected_call().is_some() { "connected" } else { "answered" };
            summary.add_answered_fields(state, &call.callee, now);
            // The accounts in a summary may see and end the call.
            if call.is_side_a_bridge(call.side) {
                summary.egress_account = call.account_on_side(core, call.side);
                summary
                    .payers
                    .extend(call.other_leg_row.iter().flat_map(|row| &row.rating).flat_map(|it| it.payers()).cloned());
            }
            if crate::bridge::has_caller_left(core, call, &summary.ingress_account) {
                (summary.ingress_account, summary.ingress_trunk, summary.ingress_user) = Default::default();
            }
            summary.remaining_account = call
                .other_leg_row
                .as_ref()
                .map(|row| row.account.clone())
                .filter(|it| call.has_party_of_account(core, it))
                .unwrap_or_default();
            let named = [&summary.ingress_account, &summary.egress_account].into_iter();
            summary.departed_accounts =
                named.filter(|it| !it.is_empty() && !call.has_party_of_account(core, it)).cloned().collect();
            summary.departed_accounts.dedup();
        } else if let State::Calling(state) = &self.state
            && let Some(attempt) = state.dialler.current_attempts().min_by_key(|attempt| attempt.ringing.is_none())
        {
            summary.add_attempt_fields(attempt);
        }
        if caller.is_none_or(|caller| caller.requests_privacy) {
            summary.caller_out = Arc::default();
        }
        summary
    }

    /// The CDR row of the attempt that has just been sent, as far as it is known; `None` in any other state. Its
    /// `caller_out` is empty if the number is withheld from the callee.
    #[must_use]
    pub fn cdr_row_of_sent_attempt(&self, cx: &NodeContext<'_>, now: Now) -> Option<CdrRow> {
        let (State::Calling(state), Some(caller)) = (&self.state, self.core.caller.as_deref()) else { return None };
        let attempt = state.dialler.outgoing_invite()?.attempt();
        let mut callee = CdrCalleeFields::from_attempt(attempt);
        if caller.identity.shown_to(caller.source.to_routing_origin(), &attempt.plan).is_none() {
            callee.caller_out = Arc::default();
        }
        let ending = EndCause::new(0, 0, EndedBy::Switch, "");
        Some(charging::build_cdr_row(&self.core, &NodeContextWithTime::new(cx, now), caller, &callee, &ending, true))
    }
}

impl LiveCallSummary {
    fn add_attempt_fields(&mut self, attempt: &CallAttempt) {
        self.egress_call_id = attempt.call_id.clone();
        self.egress_trunk = attempt.callee().trunk_name();
        self.egress_account = attempt.callee().account_name();
        self.egress_user = attempt.callee().user_name();
        self.caller_out = attempt.caller_out.clone();
        self.called_out = attempt.called_out.clone();
        self.destination = attempt.plan.called.parse().ok();
        self.emergency |= is_well_known_emergency(&attempt.plan.called);
        let payers = attempt.plan.bill_to.iter().flat_map(|last| last.chain());
        self.payers =
            payers.filter(|payer| payer.role != ChargeRole::IngressVendor).map(|payer| payer.account.clone()).collect();
        if attempt.ringing.is_some() {
            self.state = "ringing";
        }
    }

    fn add_answered_fields(&mut self, state: &'static str, callee: &CdrCalleeFields, now: Now) {
        self.state = state;
        self.egress_call_id = callee.call_id.clone();
        self.egress_trunk = callee.trunk.clone();
        self.egress_account = callee.account.clone();
        self.egress_user = callee.user.clone();
        self.transferred_to = callee.payer.as_ref().map(|payer| payer.called_in.clone());
        self.called_out = callee.called_out.clone();
        // Whether the transferor withheld its number is no longer known.
        if callee.payer.is_none() {
            self.caller_out = callee.caller_out.clone();
        }
        self.destination = callee.destination.number();
        self.emergency |= is_well_known_emergency(&callee.called_out);
        self.payers = callee.rating.iter().flat_map(|rating| rating.payers()).cloned().collect();
        self.answered = callee.answered;
        self.attempts = callee.attempt;
        self.seconds = callee.time_since_answer(now.mono).unwrap_or_default().as_secs();
    }
}
