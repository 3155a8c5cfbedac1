//! An attempt with an outstanding INVITE. Handles responses and timeouts, and decides the next step towards the callee:
//! another INVITE, the trunk's next hop or the next attempt. It never decides what is sent to the caller.
//!
//! A SIP user or PBX with several registered contacts is called at all of them in parallel, highest q-value first (RFC
//! 3261 §16.6). A trunk's gateways are called in sequence.

use crate::context::NodeContextWithTime;
use crate::core::attempt::{AbandonedAttempt, CallAttempt};
use crate::core::credentials::{AuthHeaders, OutgoingDigestState};
use crate::core::encryption::MediaMismatch;
use crate::core::event::NoResponseCause;
use crate::core::resources::GrantedHops;
use crate::core::transactions::RequestPurpose;
use crate::core::{CommonState, trunk_rules};
use crate::dialog::abandoned_invite;
use crate::effect::{Effect, GatewayOutcome};
use crate::input::NextHop;
use crate::inquiry::PushRequest;
use crate::setup::redirect::{self, RedirectOutcome};
use crate::setup::write_invite;
use primitives::clock::{Instant, Now};
use routing::AttemptTarget;
use schema::Srtp;
use sip::{Message, Method, q850, status};
use smallvec::SmallVec;
use std::time::Duration;
use trunk::AttemptFailure;

/// The CANCEL reason that keeps a SIP user's other phones from logging a missed call (RFC 3326).
pub(crate) const CANCEL_REASON_COMPLETED_ELSEWHERE: &str = "SIP;cause=200;text=\"Call completed elsewhere\"";

/// The outstanding INVITEs of one attempt, with the hops not tried yet and the ringing timeouts.
#[derive(Clone, Debug)]
pub(crate) struct OutgoingInvite {
    /// One branch per hop being called. The last one is kept after it ends.
    branches: SmallVec<[InviteBranch; 1]>,
    /// The index of the branch that responded last.
    current: usize,
    /// The hops to call if no current branch takes the call, best first.
    remaining_hops: GrantedHops,
    ring_until: Instant,
    /// The absolute ringing deadline, which no response extends.
    ringing_deadline: Instant,
    /// The most informative rejection so far.
    refusal: Option<HopRefusal>,
}

/// One INVITE to one hop.
#[derive(Clone, Debug)]
struct InviteBranch {
    /// A copy of the attempt with only this branch's hop.
    attempt: CallAttempt,
    /// The deadline for the first provisional response or, after 100, for a further one.
    silent_until: Option<Instant>,
    /// The deadline for a response other than 100 Trying.
    progress_until: Instant,
    /// The hop has sent a response other than 100 or 503.
    has_responded: bool,
    /// The hop has sent 100 Trying.
    is_trying: bool,
    /// The hop's earlier 480 response, kept while another key exchange is tried because it may have been a rejection of
    /// the offered SRTP keys.
    earlier_480: Option<Box<Message>>,
}

/// Why a hop did not take the call.
#[derive(Clone, Debug)]
struct HopRefusal {
    failure: AttemptFailure,
    /// The response; `None` if there was none.
    message: Option<Box<Message>>,
}

/// What the call must do after a response or timeout of an attempt. If the attempt is over, its channel is either
/// already released or will be when the abandoned INVITE that holds it ends.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum AttemptAction {
    /// Keep waiting for a response.
    Wait,
    /// The callee sent a provisional response other than 100 Trying.
    Rings,
    /// The callee answered with a 2xx.
    Answered,
    /// Resend the INVITE of the updated [`OutgoingInvite::attempt`] with [`OutgoingInvite::resend_invite`].
    Again,
    /// A 3xx is being followed, and the attempts to its Contacts are tried next.
    Redirected,
    /// All hops rejected the call. [`OutgoingInvite::take_refusal`] returns the response to forward.
    Refused(AttemptFailure),
    /// The attempt failed without a final response, for this reason.
    Failed(AttemptFailure, &'static str),
}

impl InviteBranch {
    /// Creates the branch for an INVITE that was just sent, or that waits for an app to wake.
    fn for_sent_invite(core: &mut CommonState, context: &NodeContextWithTime<'_>, attempt: CallAttempt) -> Self {
        if let Some(client) = core.transactions.client_by_id(attempt.client) {
            client.credentials =
                attempt.digest_state.clone().or_else(|| OutgoingDigestState::for_trunk(attempt.plan.target.trunk()));
            client.is_to_registered_contact = attempt.hops.front().is_some_and(|hop| hop.flow.is_some());
        }
        let timeouts = if core.transactions.client_by_id(attempt.client).is_some() {
            attempt.response_timeouts(context)
        } else {
            [PushRequest::WAKE_TIMEOUT; 2]
        };
        let [silence, progress] = timeouts.map(|timeout| context.now.mono + timeout);
        Self {
            attempt,
            silent_until: Some(silence),
            progress_until: progress,
            has_responded: false,
            is_trying: false,
            earlier_480: None,
        }
    }

    /// Selects UDP if the INVITE may have got this status only because it moved to TCP, and returns whether it did.
    fn fall_back_to_udp(&mut self, core: &mut CommonState, context: &NodeContextWithTime<'_>, code: u16) -> bool {
        let attempt = &mut self.attempt;
        let client = core.transactions.client_by_id(attempt.client);
        let is_refused = client
            .is_some_and(|it| it.transports.check_for_udp_fallback(context, &it.to, code, attempt.flags.is_emergency));
        if is_refused {
            attempt.stays_on_udp = true;
            attempt.digest_state = None;
            attempt.credentials = AuthHeaders::new();
        }
        is_refused
    }

    /// Handles a carrier's digest challenge (RFC 3261 §22.3) and returns whether we can answer it.
    fn answer_challenge(&mut self, core: &mut CommonState, message: &Message) -> bool {
        let attempt = &mut self.attempt;
        let seed = core.rng.next_u64();
        let request = core.transactions.client_by_id(attempt.client).and_then(|client| client.request.clone());
        let digest_state =
            attempt.digest_state.take().or_else(|| OutgoingDigestState::for_trunk(attempt.plan.target.trunk()));
        let (Some(mut digest_state), Some(request)) = (digest_state, request) else { return false };
        let answers = digest_state.accept_challenge(message);
        if answers {
            attempt.credentials = digest_state.build_authorization_headers(Method::Invite.token(), request.uri(), seed);
        }
        attempt.digest_state = Some(digest_state);
        answers
    }

    /// Adopts the session interval that a 422 response requests (RFC 4028 §7.3). Returns whether the response had a
    /// usable one.
    fn adopt_longer_session_interval(&mut self, message: &Message) -> bool {
        let Some(session) = self.attempt.session.after_422(message) else { return false };
        self.attempt.session = session;
        self.attempt.has_raised_session_interval = true;
        true
    }

    /// Whether an immediate 480 may be an unexplained rejection of our SDES keys: the hop requires SRTP, was offered
    /// SDES, and gave no Q.850 cause.
    fn may_be_unexplained_sdes_rejection(&self, message: &Message) -> bool {
        let attempt = &self.attempt;
        attempt.srtp == Srtp::Required && !attempt.offers_dtls_srtp() && message.q850().is_none()
    }

    /// Selects the next SRTP key exchange to offer after the hop rejected the last one, and returns whether one is
    /// left. A hop that accepts only SRTP rejects keys on plain RTP (RFC 8643 §4), so it is offered mandatory SDES. If
    /// it rejects that too, it may want DTLS-SRTP. A hop that rejects DTLS-SRTP is offered its configured policy.
    fn select_next_key_exchange(&mut self, context: &NodeContextWithTime<'_>) -> bool {
        let may_shake = context.settings.fingerprint.is_some();
        let attempt = &mut self.attempt;
        // Asterisk takes only the exact profile that it is configured for: SAVPF with `use_avpf`, otherwise SAVP.
        if attempt.offers_handshake && !std::mem::replace(&mut attempt.refuses_feedback, true) {
            return true;
        }
        if may_shake && attempt.offers_dtls_srtp() {
            let was_last = std::mem::take(&mut attempt.offers_handshake);
            attempt.is_plain = true;
            return !was_last;
        }
        // No keys were offered if they must not be sent over this transport.
        let may_offer = context.settings.key_secret.is_some() && !attempt.key_exchange_properties(context).is_read;
        if may_offer && attempt.srtp == Srtp::Optional && !attempt.was_optional_srtp_rejected {
            attempt.was_optional_srtp_rejected = true;
            return true;
        }
        // A carrier for which SRTP is optional has rejected something else.
        let wants_keys = attempt.srtp == Srtp::Required
            || (attempt.was_optional_srtp_rejected && attempt.targets_registered_contacts());
        attempt.offers_handshake = may_shake && wants_keys && !attempt.is_plain;
        attempt.offers_handshake
    }
}

impl CallAttempt {
    /// Switches the attempt to another hop and resets the per-hop state.
    fn switch_to_hop(&mut self, hop: GrantedHops) {
        self.hops = hop;
        self.digest_state = None;
        self.credentials = AuthHeaders::new();
        self.has_raised_session_interval = false;
        self.was_optional_srtp_rejected = false;
        self.offers_handshake = false;
        self.is_plain = false;
        self.refuses_feedback = false;
        self.stays_on_udp = false;
    }

    /// Whether the attempt goes to registered contacts.
    fn targets_registered_contacts(&self) -> bool {
        !matches!(self.plan.target, AttemptTarget::Trunk(_))
    }

    /// The maximum ringing time. The last route to an emergency service is not given up while its caller is queued.
    fn max_ring_time(&self, context: &NodeContextWithTime<'_>) -> Duration {
        let is_queued = self.flags.is_emergency && !self.flags.has_others && self.has_rung;
        let most = if is_queued { context.settings.max_call } else { context.settings.max_ring };
        self.plan.ring_seconds.map_or(most, |seconds| most.min(Duration::from_secs(seconds.into())))
    }
}

impl OutgoingInvite {
    /// Starts tracking an attempt whose INVITE to the first hop was just sent.
    pub(crate) fn new(core: &mut CommonState, context: &NodeContextWithTime<'_>, mut attempt: CallAttempt) -> Self {
        core.count_attempt(&mut attempt);
        let remaining_hops = attempt.hops.take_hops_after_first();
        let ring_until = context.now.mono + attempt.max_ring_time(context);
        let branches = SmallVec::from_iter([InviteBranch::for_sent_invite(core, context, attempt)]);
        let ringing_deadline = context.now.mono + context.settings.max_call;
        let mut outgoing = Self { branches, current: 0, remaining_hops, ring_until, ringing_deadline, refusal: None };
        outgoing.fork_to_equal_q_contacts(core, context);
        outgoing
    }

    /// The attempt of the branch that responded last.
    pub(crate) fn attempt(&self) -> &CallAttempt {
        &self.branches[self.current].attempt
    }

    /// The attempt of the branch whose INVITE is the transaction `client`.
    pub(crate) fn attempt_of(&self, client: u32) -> Option<&CallAttempt> {
        self.branches.iter().map(|branch| &branch.attempt).find(|attempt| attempt.client == client)
    }

    /// Returns the attempt of the branch that responded last, discarding the other branches.
    pub(crate) fn into_attempt(mut self) -> CallAttempt {
        self.branches.swap_remove(self.current).attempt
    }

    /// Records `now` as the time of first ringing in every branch, because the attempt rings as soon as one branch
    /// does.
    pub(crate) fn note_ringing(&mut self, now: Now) {
        for branch in &mut self.branches {
            branch.attempt.ringing.get_or_insert(now);
        }
    }

    /// The attempt's next hops that have not been sent an INVITE yet.
    pub(crate) const fn remaining_hops(&self) -> &GrantedHops {
        &self.remaining_hops
    }

    /// Whether a client transaction is one of this attempt's INVITEs.
    pub(crate) fn has_transaction(&self, client: u32) -> bool {
        self.attempt_of(client).is_some()
    }

    pub(crate) fn poll_timeout(&self) -> Instant {
        let silences = self.branches.iter().filter_map(|branch| branch.silent_until);
        silences.fold(self.ring_until, Instant::min)
    }

    /// Sends the INVITE in parallel to all remaining registered contacts with the same q-value as the current one.
    fn fork_to_equal_q_contacts(&mut self, core: &mut CommonState, context: &NodeContextWithTime<'_>) {
        if self.remaining_hops.is_empty() || !self.attempt().targets_registered_contacts() {
            return;
        }
        let first = self.attempt().clone();
        let q = first.hops.front().map(|hop| hop.q);
        while let Some(hop) = self.remaining_hops.take_first_if(|hop| Some(hop.q) == q) {
            let mut attempt = first.clone();
            attempt.switch_to_hop(hop);
            if write_invite::send_or_wake(core, context, &mut attempt).is_ok() {
                self.branches.push(InviteBranch::for_sent_invite(core, context, attempt));
            }
        }
    }

    /// Sends a new INVITE for the current branch, as requested by [`AttemptAction::Again`]: for example with
    /// credentials, or to the next hop.
    pub(crate) fn resend_invite(
        &mut self,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
    ) -> Result<(), AttemptFailure> {
        let mut attempt = self.attempt().clone();
        core.drop_early_dialogs_of_invite(context, attempt.client);
        attempt.invite_cseq += 1;
        write_invite::send_or_wake(core, context, &mut attempt)?;
        self.ring_until = context.now.mono + attempt.max_ring_time(context);
        let earlier_480 = self.branches[self.current].earlier_480.take();
        self.branches[self.current] =
            InviteBranch { earlier_480, ..InviteBranch::for_sent_invite(core, context, attempt) };
        self.fork_to_equal_q_contacts(core, context);
        Ok(())
    }

    /// Handles a response to one of the INVITEs.
    pub(crate) fn on_response(
        &mut self,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        client: u32,
        message: &Message,
    ) -> AttemptAction {
        if self.select_branch(client).is_none() {
            return AttemptAction::Wait;
        }
        let code = message.code().unwrap_or(0);
        let branch = &mut self.branches[self.current];
        // A 100 shows that the hop is alive, not that the call is progressing.
        let awaits_progress = branch.silent_until.is_some() && code == status::TRYING;
        branch.silent_until = if awaits_progress { Some(branch.progress_until) } else { None };
        branch.is_trying |= code == status::TRYING;
        let is_first = !branch.has_responded;
        if is_first && code > status::TRYING && code != status::SERVICE_UNAVAILABLE {
            branch.has_responded = true;
            report_gateway_outcome(core, &branch.attempt, GatewayOutcome::Alive);
        }
        // The hop rejects DTLS-SRTP too, so its earlier 480 was genuine.
        let absent = if status::rejects_media(code) { branch.earlier_480.take() } else { None };
        let (message, code) = absent.as_deref().map_or((message, code), |first| (first, first.code().unwrap_or(code)));
        match code {
            status::TRYING => AttemptAction::Wait,
            101..200 => {
                self.on_provisional_response(context, code == status::RINGING || message.has_sdp());
                AttemptAction::Rings
            }
            200..300 => {
                self.abandon_other_branches(core, context, Some(CANCEL_REASON_COMPLETED_ELSEWHERE));
                AttemptAction::Answered
            }
            300..=399 => self.on_redirection(core, context, message),
            status::UNAUTHORIZED | status::PROXY_AUTHENTICATION_REQUIRED if branch.answer_challenge(core, message) => {
                AttemptAction::Again
            }
            400..500 if is_first && branch.fall_back_to_udp(core, context, code) => AttemptAction::Again,
            status::SESSION_INTERVAL_TOO_SMALL
                if !branch.attempt.has_raised_session_interval && branch.adopt_longer_session_interval(message) =>
            {
                AttemptAction::Again
            }
            status::UNSUPPORTED_MEDIA_TYPE if branch.attempt.has_isup => {
                branch.attempt.refuses_isup = true;
                AttemptAction::Again
            }
            _ if status::rejects_media(code) && branch.select_next_key_exchange(context) => AttemptAction::Again,
            // This is how PJSIP rejects SDES when it wants DTLS-SRTP.
            status::TEMPORARILY_UNAVAILABLE
                if is_first
                    && branch.may_be_unexplained_sdes_rejection(message)
                    && branch.select_next_key_exchange(context) =>
            {
                branch.earlier_480 = Some(Box::new(message.clone()));
                AttemptAction::Again
            }
            // Another carrier may support SRTP.
            _ if status::rejects_media(code) && branch.attempt.srtp == Srtp::Required => {
                core.setup.media_mismatch = Some(MediaMismatch::Called);
                let message = Some(Box::new(message.clone()));
                self.on_refusal(core, context, HopRefusal { failure: AttemptFailure::Unfit, message })
            }
            _ => {
                if code == status::SERVICE_UNAVAILABLE {
                    report_gateway_outcome(core, &branch.attempt, GatewayOutcome::Unavailable(message.retry_after()));
                }
                // The gateway's health depends on what it really sent.
                let mapped = trunk_rules::received_failure(core, &branch.attempt, message);
                self.on_refusal(core, context, HopRefusal::from_response(mapped.as_ref().unwrap_or(message)))
            }
        }
    }

    /// Handles a provisional response other than 100. Each one restarts the ringing timer, for example for a call queue
    /// that responds once a minute (RFC 3261 §16.7 step 2). A DID's own ringing time is a total and is not restarted.
    fn on_provisional_response(&mut self, context: &NodeContextWithTime<'_>, rang: bool) {
        if rang {
            self.branches.iter_mut().for_each(|branch| branch.attempt.has_rung = true);
        }
        if self.attempt().plan.ring_seconds.is_none() {
            self.ring_until = (context.now.mono + self.attempt().max_ring_time(context)).min(self.ringing_deadline);
        }
    }

    fn on_redirection(
        &mut self,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        message: &Message,
    ) -> AttemptAction {
        match redirect::follow_redirect(core, context, self.attempt(), message) {
            // Call forwarding takes precedence over the SIP user's other ringing phones.
            RedirectOutcome::Yes => {
                self.abandon_other_branches(core, context, None);
                core.resources.release_egress_channel(&mut core.effects, self.attempt().number);
                AttemptAction::Redirected
            }
            RedirectOutcome::No => self.on_refusal(core, context, HopRefusal::from_response(message)),
            // The 3xx is not passed on: the caller would follow it to the number that was just refused.
            RedirectOutcome::Refused(failure) => {
                let step = self.on_refusal(core, context, HopRefusal { failure, message: None });
                let is_over = matches!(step, AttemptAction::Failed(last, _) if last == failure);
                if is_over { AttemptAction::Failed(failure, "redirect target not allowed") } else { step }
            }
            RedirectOutcome::Loop => {
                // Exchange routing error: this carrier cannot complete the call, but another may.
                let failure = AttemptFailure::with_cause(
                    message.code().unwrap_or(status::MOVED_TEMPORARILY),
                    q850::EXCHANGE_ROUTING_ERROR,
                );
                self.on_refusal(core, context, HopRefusal { failure, message: Some(Box::new(message.clone())) })
            }
        }
    }

    /// Selects the branch of this INVITE as the current one, and returns its attempt.
    pub(super) fn select_branch(&mut self, client: u32) -> Option<&mut CallAttempt> {
        self.current = self.branches.iter().position(|branch| branch.attempt.client == client)?;
        Some(&mut self.branches[self.current].attempt)
    }

    /// Handles the failure of the current hop. Parallel or later hops may still take the call.
    fn on_refusal(
        &mut self,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        refusal: HopRefusal,
    ) -> AttemptAction {
        let is_registered = self.attempt().targets_registered_contacts();
        let is_final = refusal.failure.code() >= 600;
        if self.refusal.as_ref().is_none_or(|best| !is_registered || refusal.rank() <= best.rank()) {
            self.refusal = Some(refusal);
        }
        if self.branches.len() > 1 && !is_final {
            let gone = self.branches.remove(self.current);
            self.current = 0;
            core.drop_early_dialogs_of_invite(context, gone.attempt.client);
            return AttemptAction::Wait;
        }
        // RFC 3261 §16.7 step 5: a 6xx ends all branches.
        self.abandon_other_branches(core, context, None);
        let Some(HopRefusal { failure, message }) = &self.refusal else { return AttemptAction::Wait };
        let attempt = &self.branches[self.current].attempt;
        // Another contact of the SIP user may be reachable, but busy and declined are the user's own responses.
        let is_personal = matches!(failure.code(), status::BUSY_HERE | status::REQUEST_TERMINATED | 600..=699);
        let goes_on = attempt.flags.is_emergency
            || message.is_none()
            || (is_registered && !is_personal)
            // One of the carrier's gateways is overloaded; the callee is not busy.
            || failure.reroutes(&[status::SERVICE_UNAVAILABLE], attempt.has_rung);
        if let Some(hop) = self.remaining_hops.take_first_if(|_| goes_on) {
            let branch = &mut self.branches[self.current];
            branch.attempt.switch_to_hop(hop);
            // The stored 480 belongs to the previous hop.
            branch.earlier_480 = None;
            return AttemptAction::Again;
        }
        // An abandoned INVITE that may still be answered keeps the channel until it completes.
        let number = attempt.number;
        let client = core.transactions.client_by_id(attempt.client);
        if client.is_none_or(|client| client.purpose != RequestPurpose::Abandoned || client.attempt != number) {
            core.resources.release_egress_channel(&mut core.effects, number);
        }
        match message {
            Some(_) => AttemptAction::Refused(*failure),
            None if *failure == AttemptFailure::Absent => {
                AttemptAction::Failed(AttemptFailure::Absent, "no longer reachable")
            }
            None => AttemptAction::Failed(*failure, failure.reject().reason),
        }
    }

    /// Takes the callee's failure response to forward to the caller, after [`AttemptAction::Refused`].
    pub(crate) fn take_refusal(&mut self) -> Option<Box<Message>> {
        self.refusal.take()?.message
    }

    /// Handles the app that has registered at `hop` after the push `id`.
    pub(crate) fn on_app_woken(&mut self, id: u32, hop: NextHop) -> AttemptAction {
        let Some(attempt) = self.select_branch(id) else { return AttemptAction::Wait };
        attempt.hops.replace_first_hop(hop);
        AttemptAction::Again
    }

    /// Handles an INVITE that got no response.
    pub(crate) fn on_no_response(
        &mut self,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        client: u32,
        loss: NoResponseCause,
    ) -> AttemptAction {
        if self.select_branch(client).is_none() {
            return AttemptAction::Wait;
        }
        let (outcome, failure) = match loss {
            NoResponseCause::Timeout => (GatewayOutcome::Timeout, AttemptFailure::Timeout),
            NoResponseCause::Unreachable(None) => (GatewayOutcome::Unreachable, AttemptFailure::Transport),
            NoResponseCause::Unreachable(Some(fault)) => {
                (GatewayOutcome::Tls(fault), AttemptFailure::Tls(fault.reason()))
            }
        };
        report_gateway_outcome(core, self.attempt(), outcome);
        self.on_response_timeout(core, context, failure)
    }

    /// Handles a lack of response from the current hop. An unresponsive phone counts as unregistered, because neither
    /// the switch nor a carrier is down.
    fn on_response_timeout(
        &mut self,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        failure: AttemptFailure,
    ) -> AttemptAction {
        let failure = if self.attempt().targets_registered_contacts() { AttemptFailure::Absent } else { failure };
        self.on_refusal(core, context, HopRefusal { failure, message: None })
    }

    /// Processes expired timers.
    pub(crate) fn on_timer(&mut self, core: &mut CommonState, context: &NodeContextWithTime<'_>) -> AttemptAction {
        let now = context.now.mono;
        let is_silent = |branch: &InviteBranch| branch.silent_until.is_some_and(|until| now >= until);
        if let Some(at) = self.branches.iter().position(is_silent) {
            self.current = at;
            // A gateway that has sent 100 Trying is alive, however slow this destination is.
            report_gateway_outcome(
                core,
                self.attempt(),
                if self.branches[at].is_trying { GatewayOutcome::Alive } else { GatewayOutcome::Timeout },
            );
            // Keep the INVITE as abandoned, to handle a late answer. The attempt keeps its channel if another hop
            // remains.
            let goes_on = self.branches.len() > 1 || !self.remaining_hops.is_empty();
            abandon_current_invite(core, context, self.attempt(), goes_on, None);
            return self.on_response_timeout(core, context, AttemptFailure::Timeout);
        }
        if now >= self.ring_until {
            self.abandon_all_invites(core, context, Some("Q.850;cause=19"));
            if self.attempt().has_rung || self.attempt().targets_registered_contacts() {
                return AttemptAction::Failed(
                    AttemptFailure::with_cause(status::TEMPORARILY_UNAVAILABLE, q850::NO_ANSWER),
                    "no answer",
                );
            }
            return AttemptAction::Failed(AttemptFailure::Timeout, AttemptFailure::Timeout.reject().reason);
        }
        AttemptAction::Wait
    }

    /// Abandons all INVITEs of the attempt. Unlike after a timeout of the carrier, a late answer may be charged.
    pub(crate) fn abandon_all_invites(
        &self,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        reason: Option<&str>,
    ) {
        let current = self.attempt().client;
        for attempt in self.branches.iter().map(|branch| &branch.attempt) {
            abandon_current_invite(core, context, attempt, attempt.client != current, reason);
        }
        if let Some(abandoned) = core.transactions.client_by_id(current).and_then(|client| client.abandoned.as_mut()) {
            abandoned.holds_credit = self.attempt().has_payer_for_unused_answer();
        }
    }

    /// Abandons all INVITEs, because another phone has picked the call up. The attempt keeps its channel.
    pub(crate) fn on_picked_up(&self, core: &mut CommonState, context: &NodeContextWithTime<'_>) {
        self.branches.iter().for_each(|branch| {
            abandon_current_invite(core, context, &branch.attempt, true, Some(CANCEL_REASON_COMPLETED_ELSEWHERE))
        });
    }

    /// Abandons all branches except the current one.
    fn abandon_other_branches(
        &mut self,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        reason: Option<&str>,
    ) {
        let current = std::mem::take(&mut self.current);
        self.branches.swap(0, current);
        for branch in self.branches.drain(1..) {
            core.drop_early_dialogs_of_invite(context, branch.attempt.client);
            abandon_current_invite(core, context, &branch.attempt, true, reason);
        }
    }
}

impl HopRefusal {
    fn from_response(message: &Message) -> Self {
        // A block holds at every gateway, whatever cause a network on the way has added.
        let q850 = if super::blocking::is_blocked(message) { None } else { message.q850() };
        let q850 = q850.and_then(|cause| u8::try_from(cause).ok());
        let failure = AttemptFailure::Response { code: message.code().unwrap_or(status::SERVER_INTERNAL_ERROR), q850 };
        Self { failure, message: Some(Box::new(message.clone())) }
    }

    /// How informative the rejection is to the caller; lower is better (RFC 3261 §16.7 step 6).
    const fn rank(&self) -> u8 {
        match self.failure.code() {
            600.. => 0,
            status::BUSY_HERE => 1,
            // The same phone was reached by another route.
            status::LOOP_DETECTED => 5,
            status::REQUEST_TIMEOUT | 500..=599 => 4,
            status::TEMPORARILY_UNAVAILABLE => 3,
            _ => 2,
        }
    }
}

/// Abandons the attempt's current INVITE. With `keeps_channel`, the attempt's egress channel is not released when that
/// INVITE ends.
fn abandon_current_invite(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    attempt: &CallAttempt,
    keeps_channel: bool,
    reason: Option<&str>,
) {
    if let Some(client) = core.transactions.client_by_id(attempt.client) {
        if keeps_channel {
            client.attempt = 0;
        }
        if attempt.egress_settings().is_some_and(|egress| egress.buy_deck.is_some()) {
            client.abandoned = Some(Box::new(AbandonedAttempt { attempt: attempt.clone(), holds_credit: false }));
        }
    } else if !keeps_channel {
        core.resources.release_egress_channel(&mut core.effects, attempt.number);
    }
    abandoned_invite::abandon_invite(core, context, attempt.client, reason);
}

/// Reports a request's outcome for gateway health tracking.
fn report_gateway_outcome(core: &mut CommonState, attempt: &CallAttempt, outcome: GatewayOutcome) {
    let gateway = attempt.hops.front().and_then(|hop| hop.gateway.clone());
    if let (Some(trunk), Some(gateway)) = (attempt.plan.target.trunk(), gateway) {
        core.effects.push_back(Effect::Outcome { trunk: trunk.name.clone(), gateway, outcome });
    }
}
