//! One attempt to reach the callee, and the routes left to try.

use crate::context::NodeContextWithTime;
use crate::core::caller::Caller;
use crate::core::credentials::{AuthHeaders, OutgoingDigestState};
use crate::core::encryption::{MediaMismatch, would_expose_sdes_keys};
use crate::core::requester::NewLegRequester;
use crate::core::resources::GrantedHops;
use crate::effect::{AttemptFlags, MediaSide};
use crate::identity::source::TrunkOrUser;
use crate::input::{ChannelRefusal, NextHop};
use crate::media::{KeyExchangeProperties, Media};
use crate::record::{CDR_REASON_NO_CREDIT, Findings};
use primitives::clock::{Instant, Now};
use rating::ChargeRole;
use routing::health::RouteChoice;
use routing::{Attempt, BillTo, MissedCallReason};
use schema::{E164, Egress, RoutingNumber, Srtp, Trunk};
use serde::{Deserialize, Serialize};
use sip::session_timer::SessionTimerPolicy;
use sip::{Message, q850, status};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use trunk::AttemptFailure;

/// The two timeouts after which an emergency call fails over to its next route: for any response, and for ringing after
/// a 100. A live peer sends 100 within 200 ms (RFC 3261 §17.2.1), and a lost INVITE is retransmitted once within the
/// first timeout.
const EMERGENCY_FAILOVER_TIMEOUTS: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(6)];
/// The maximum duration of an emergency call. It only clears a call whose parties have vanished.
pub(crate) const MAX_EMERGENCY_DURATION: Duration = Duration::from_secs(24 * 3600);

/// The attempts that routing has planned for a call and that are still to be tried, and the results of those made so
/// far.
#[derive(Clone, Debug, Default)]
pub(crate) struct RouteProgress {
    pub(crate) attempts: VecDeque<Attempt>,
    /// How many of the last alternatives in the list were deferred because their trunks were unavailable. They run
    /// after all others have failed, and are not deferred again.
    pub(crate) put_off: usize,
    /// The number of attempts started.
    pub(crate) started_attempts: u32,
    /// How many redirections were followed.
    pub(crate) redirects: u32,
    /// Attempts that were redirected.
    pub(crate) redirected: Vec<Attempt>,
    /// Identity headers obtained from signing services so far.
    pub(crate) signatures: Vec<SignedIdentityHeader>,
    /// The last rejection that concerned the callee or the called number.
    pub(crate) refusal: Option<(AttemptFailure, Box<Message>)>,
    /// When the caller started waiting.
    pub(crate) since: Instant,
    /// The party that requested these attempts; `None` if they serve the caller's INVITE.
    pub(crate) requester: Option<Arc<NewLegRequester>>,
    /// Why the call last went to a fallback of a DID or group.
    pub(crate) missed: Option<MissedCallReason>,
    /// The lookups for the number to which the call was last forwarded or transferred. They are repeated after a
    /// takeover.
    pub(crate) forwarding_lookups: Option<Box<(E164, Findings)>>,
    /// The [`CallAttempt::route_choice`] of an attempt that was not sent, which passes to the next one.
    pub(crate) unused_choice: Option<Arc<RouteChoice>>,
}

/// An Identity header (RFC 8224) that a signing service created for a call to one number.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct SignedIdentityHeader {
    /// The called number in the switch's normalised form.
    pub(crate) called: Box<str>,
    /// The value of the header.
    pub(crate) identity: Box<str>,
}

impl RouteProgress {
    /// Creates a route list with no attempt started.
    pub(crate) fn new(attempts: impl IntoIterator<Item = Attempt>, since: Instant) -> Self {
        Self { attempts: attempts.into_iter().collect(), since, ..Self::default() }
    }

    /// How many of the next attempts may go before `attempt` if its trunk is unavailable. A member of a ring group
    /// keeps its turn.
    fn count_alternatives(&self, attempt: &Attempt) -> usize {
        self.attempts.iter().take_while(|next| attempt.member.is_none() || next.member == attempt.member).count()
    }

    /// Removes the attempts of the ring-all group at the front, if there is one.
    pub(crate) fn take_ring_all_group(&mut self) -> Vec<Attempt> {
        let Some(group) = self.attempts.front().and_then(Attempt::parallel_group) else { return Vec::new() };
        let count = self.attempts.iter().take_while(|attempt| attempt.parallel_group() == Some(group)).count();
        self.put_off = self.put_off.min(self.attempts.len() - count);
        self.attempts.drain(..count).collect()
    }

    /// Moves the attempt at `index` to the front, followed by its alternatives and the rest of its ring-all group.
    pub(crate) fn move_attempt_to_front(&mut self, index: usize) {
        let Some(first) = self.attempts.remove(index) else { return };
        self.attempts.make_contiguous().sort_by_key(|other| {
            // The attempts of one member must stay together.
            let is_alternative =
                other.member == first.member && (first.member.is_some() || other.called == first.called);
            let rings_with_it = first.parallel_group().is_some() && other.parallel_group() == first.parallel_group();
            (!is_alternative, !rings_with_it)
        });
        self.attempts.push_front(first);
    }

    /// The route of a group member with these attempts.
    pub(crate) fn for_group_member(&self, attempts: &[Attempt]) -> Self {
        let own = Self::new(attempts.iter().cloned(), self.since);
        Self { redirects: self.redirects, missed: self.missed, requester: self.requester.clone(), ..own }
    }

    /// What lookups have found for the number of a forwarded or transferred attempt.
    pub(crate) fn lookup_findings_for(&self, attempt: &Attempt) -> Option<&Findings> {
        let (number, findings) = self.forwarding_lookups.as_deref()?;
        (attempt.called.split(';').next()?.parse().ok() == Some(*number)).then_some(findings)
    }

    /// Removes the attempts that call the number of `attempt` through other carriers.
    pub(crate) fn drop_alternatives(&mut self, attempt: &Attempt) {
        self.attempts
            .retain(|next| next.called != attempt.called || next.plan != attempt.plan || next.member != attempt.member);
        self.put_off = 0;
    }

    /// Defers an attempt until after its alternatives.
    pub(crate) fn defer_attempt(&mut self, attempt: Attempt) {
        self.attempts.insert(self.count_alternatives(&attempt), attempt);
        self.put_off += 1;
    }

    /// Removes and returns the next attempt. The flag says whether it may be deferred if its trunk is unavailable,
    /// which requires that it was not deferred before and that other attempts remain.
    pub(crate) fn take_next_attempt(&mut self) -> Option<(Attempt, bool)> {
        let next = self.attempts.pop_front()?;
        let others = self.count_alternatives(&next);
        let is_spared = others >= self.put_off;
        self.put_off = self.put_off.min(others);
        Some((next, is_spared && others > 0))
    }
}

/// The state of one attempt to reach the callee through one trunk or SIP user.
#[derive(Clone, Debug)]
pub(crate) struct CallAttempt {
    /// The attempt number, starting at 1.
    pub(crate) number: u32,
    pub(crate) plan: Attempt,
    /// For route health, if no earlier attempt of its route was sent.
    pub(crate) route_choice: Option<Arc<RouteChoice>>,
    /// As in its [`RouteProgress`].
    pub(crate) requester: Option<Arc<NewLegRequester>>,
    /// The call's media with this leg's offer, codecs and keys, which the call adopts if it answers. `None` for the
    /// only callee of an unanswered call, which negotiates on the call's own.
    pub(crate) media: Option<Box<Media>>,
    /// The next hops, best first. The first is in use.
    pub(crate) hops: GrantedHops,
    /// When the attempt started: when its INVITE was sent or, for the first attempt, when the caller's INVITE arrived.
    pub(crate) started: Now,
    /// When the caller started waiting, across all attempts.
    pub(crate) since: Instant,
    pub(crate) ringing: Option<Now>,
    /// The caller has received ringing or an announcement.
    pub(crate) has_rung: bool,
    /// Whether other attempts remain, and whether this is an emergency call.
    pub(crate) flags: AttemptFlags,
    /// Other members of a ring-all group are called at the same time.
    pub(crate) is_parallel: bool,
    /// The attempt has been counted in the metrics.
    pub(crate) is_counted: bool,
    pub(crate) caller_out: Arc<str>,
    pub(crate) called_out: Arc<str>,
    /// Parameters of the called number in the Request-URI, each with its `;`.
    pub(crate) portability_parameters: Arc<str>,
    /// The egress rules that rewrote the numbers, until the SIP trace has them.
    pub(crate) applied_number_rules: Vec<rules::AppliedRule>,
    pub(crate) call_id: Arc<str>,
    /// Our tag in the attempt's dialogs.
    pub(crate) tag: Arc<str>,
    /// The INVITE's client transaction.
    pub(crate) client: u32,
    /// The CSeq number of the attempt's INVITE.
    pub(crate) invite_cseq: u32,
    /// Our session timer policy for this attempt.
    pub(crate) session: SessionTimerPolicy,
    /// Whether the attempt's INVITE requests a session timer (RFC 4028) on our own initiative.
    pub(crate) asks_session: bool,
    /// The digest challenges received from the current hop. `credentials` holds the headers that answer them in the
    /// next INVITE.
    pub(crate) digest_state: Option<Box<OutgoingDigestState>>,
    pub(crate) credentials: AuthHeaders,
    /// The session interval was raised after a 422.
    pub(crate) has_raised_session_interval: bool,
    /// The last INVITE had an ISUP body.
    pub(crate) has_isup: bool,
    /// The target has rejected such an INVITE with 415.
    pub(crate) refuses_isup: bool,
    /// The target's configured SRTP policy.
    pub(crate) srtp: Srtp,
    /// The next hop rejected an offer of optional SRTP (SDES keys on plain RTP), so SRTP is now offered as mandatory.
    pub(crate) was_optional_srtp_rejected: bool,
    /// The next hop rejected both optional and mandatory SDES-keyed SRTP, so it is now offered DTLS-SRTP.
    pub(crate) offers_handshake: bool,
    /// The hop rejected DTLS-SRTP with the feedback profile (SAVPF), so SAVP is offered instead.
    pub(crate) refuses_feedback: bool,
    /// The hop is connected over WebSocket but rejected DTLS-SRTP, so it is not a WebRTC client.
    pub(crate) is_plain: bool,
    /// The hop has refused the INVITE over TCP, so even a large one starts on UDP.
    pub(crate) stays_on_udp: bool,
    /// The signature in the attempt's INVITE, unless it is only the caller's.
    pub(crate) stir_record: Option<Box<crate::record::StirRecord>>,
}

/// An attempt whose carrier may still answer, and bill, an INVITE that we have given up.
#[derive(Clone, Debug)]
pub(crate) struct AbandonedAttempt {
    pub(crate) attempt: CallAttempt,
    /// An account would pay for that answer, and its credit stays reserved.
    pub(crate) holds_credit: bool,
}

/// The `reason` parameter of Diversion (RFC 5806 §4), which checkpoints also store.
pub(crate) const fn diversion_reason(missed: MissedCallReason) -> &'static str {
    match missed {
        MissedCallReason::Busy => "user-busy",
        MissedCallReason::NoAnswer => "no-answer",
        MissedCallReason::Unreachable => "unavailable",
    }
}

impl CallAttempt {
    /// Creates an attempt that has no channel yet.
    pub(crate) fn new(number: u32, plan: Attempt, started: Now, since: Instant) -> Self {
        Self {
            number,
            plan,
            route_choice: None,
            hops: GrantedHops::default(),
            started,
            since,
            ringing: None,
            has_rung: false,
            flags: AttemptFlags::default(),
            is_parallel: false,
            is_counted: false,
            requester: None,
            media: None,
            caller_out: Arc::default(),
            called_out: Arc::default(),
            portability_parameters: Arc::default(),
            applied_number_rules: Vec::new(),
            call_id: Arc::default(),
            tag: Arc::default(),
            client: 0,
            invite_cseq: 1,
            session: SessionTimerPolicy::default(),
            asks_session: false,
            digest_state: None,
            credentials: AuthHeaders::new(),
            has_raised_session_interval: false,
            has_isup: false,
            refuses_isup: false,
            srtp: Srtp::Off,
            was_optional_srtp_rejected: false,
            offers_handshake: false,
            refuses_feedback: false,
            is_plain: false,
            stays_on_udp: false,
            stir_record: None,
        }
    }

    /// Whether a forwarder or transferor pays for an answer that the call does not use. A caller never pays for a call
    /// that it saw fail, and a DID without an account forwards at the operator's cost.
    pub(crate) fn has_payer_for_unused_answer(&self) -> bool {
        let payer = if self.flags.is_emergency { None } else { self.paying_accounts() };
        payer.is_some_and(|payer| self.plan.forwarded_by.is_none() || payer.role == ChargeRole::Forwarder)
    }

    /// The LRN from outside the tables by which the attempt is routed and rated.
    pub(crate) fn lrn(&self) -> Option<RoutingNumber> {
        let ported = self.plan.ported.filter(|ported| routing::plan::is_domestic_lrn(*ported))?;
        (self.plan.called.parse().ok() == Some(ported.number)).then_some(ported.lrn)
    }

    /// The side of the call that the new leg takes.
    pub(crate) fn new_leg_side(&self) -> MediaSide {
        self.requester.as_ref().map_or(MediaSide::B, |requester| requester.side)
    }

    /// The caller of this leg, unless that is the call's own.
    pub(crate) fn forwarding_or_transferring_caller(&self) -> Option<&Caller> {
        Some(&self.requester.as_ref()?.caller)
    }

    /// The accounts that pay for a forwarded or transferred leg; `None` for one that the caller has dialled.
    pub(crate) fn paying_accounts(&self) -> Option<Arc<BillTo>> {
        let of_transfer = self
            .forwarding_or_transferring_caller()
            .map(|payer| Arc::new(self.plan.payer(&payer.source.account_name())));
        of_transfer.or_else(|| self.plan.bill_to.clone().filter(|bill_to| bill_to.role == ChargeRole::Forwarder))
    }

    /// Whether the current hop is offered DTLS-SRTP.
    pub(crate) fn offers_dtls_srtp(&self) -> bool {
        self.offers_handshake || (!self.is_plain && self.hops.front().is_some_and(NextHop::is_websocket))
    }

    /// The properties of the connection to the current hop that determine the SRTP key exchange.
    pub(crate) fn key_exchange_properties(&self, context: &NodeContextWithTime<'_>) -> KeyExchangeProperties {
        let hop = self.hops.front();
        KeyExchangeProperties {
            uses_dtls_srtp: self.offers_dtls_srtp(),
            is_read: hop.is_some_and(|hop| would_expose_sdes_keys(context, hop.actual_transport())),
            is_web: hop.is_some_and(NextHop::is_websocket),
            refuses_feedback: self.refuses_feedback,
        }
    }

    /// Returns why SRTP keys cannot be negotiated with the current hop although its policy requires SRTP; `None` if
    /// there is no such problem. `is_secured` says whether this node can terminate SRTP for the call.
    pub(crate) fn find_srtp_mismatch(
        &self,
        context: &NodeContextWithTime<'_>,
        is_secured: bool,
    ) -> Option<MediaMismatch> {
        let key_exchange = self.key_exchange_properties(context);
        let why = match is_secured {
            true if key_exchange.uses_dtls_srtp || !key_exchange.is_read => return None,
            true => MediaMismatch::Read,
            false => MediaMismatch::BadSdp(sip::sdp::SdpError::NoKeys),
        };
        (self.srtp == Srtp::Required).then_some(why)
    }

    /// Gives the party on `side` the SRTP policy and the connection properties of the current hop.
    pub(crate) fn apply_hop_srtp_policy(&self, context: &NodeContextWithTime<'_>, media: &mut Media, side: MediaSide) {
        media.set_srtp_policy_of_side(
            side,
            if self.was_optional_srtp_rejected { Srtp::Required } else { self.srtp },
            self.key_exchange_properties(context),
        );
    }

    /// The value of the `trunk` metrics label for this attempt: the trunk's name, or `user` for a SIP user.
    pub(crate) fn trunk_metric_label(&self) -> Arc<str> {
        self.callee().trunk_metric_label()
    }

    /// The trunk or SIP user that is called.
    pub(crate) fn callee(&self) -> TrunkOrUser {
        TrunkOrUser::from_attempt_target(&self.plan.target)
    }

    /// The egress settings, if the target is a trunk.
    pub(crate) fn egress_settings(&self) -> Option<&Egress> {
        self.plan.target.trunk().and_then(|trunk| trunk.egress.as_ref())
    }

    /// Whether a failure causes failover to the next attempt instead of being returned to the caller.
    pub(crate) fn fails_over_after(&self, failure: AttemptFailure) -> bool {
        let usual: &[u16] = &Egress::DEFAULT_REROUTE_CODES;
        failure.reroutes(self.egress_settings().map_or(usual, |egress| &egress.reroute), self.has_rung)
    }

    /// When a call must end if this attempt is answered now. `from` is the trunk that requested the attempt, and
    /// `until` the call's limit so far.
    pub(crate) fn call_deadline(
        &self,
        context: &NodeContextWithTime<'_>,
        from: Option<&Arc<Trunk>>,
        until: Instant,
    ) -> Instant {
        if self.flags.is_emergency {
            return until.max(context.now.mono + MAX_EMERGENCY_DURATION);
        }
        let trunks =
            [from.map(Arc::as_ref), self.plan.target.as_origin().trunk(), context.view.forwarding_trunk(&self.plan)];
        let limits = trunks.into_iter().flatten().map(|trunk| trunk.max_call_seconds).filter(|seconds| *seconds > 0);
        limits.map(|seconds| context.now.mono + Duration::from_secs(seconds.into())).fold(until, Instant::min)
    }

    /// The timeouts for any response and for progress after 100. They are shorter for an emergency call that has other
    /// routes.
    pub(crate) fn response_timeouts(&self, context: &NodeContextWithTime<'_>) -> [Duration; 2] {
        let seconds = |seconds: u32| Duration::from_secs(u64::from(seconds));
        let own = self
            .egress_settings()
            .map_or([context.settings.max_wait, seconds(Egress::DEFAULT_PROGRESS_SECONDS)], |egress| {
                [seconds(egress.timeout_seconds), seconds(egress.progress_seconds)]
            });
        if self.flags.is_emergency && self.flags.has_others {
            return [own[0].min(EMERGENCY_FAILOVER_TIMEOUTS[0]), own[1].min(EMERGENCY_FAILOVER_TIMEOUTS[1])];
        }
        own
    }
}

pub(crate) const CDR_REASON_NO_MEDIA_PORT: &str = "no media port free";
const CDR_REASON_BALANCE_UNKNOWN: &str = "the payer's balance cannot be asked";

impl CallAttempt {
    /// Whether this attempt to a carrier was never sent, for a `reason` that lies with the payer or with this node. It
    /// then counts in none of the carrier's figures.
    pub(crate) fn is_unsent_for_local_reason(&self, reason: &str) -> bool {
        !self.is_counted
            && self.plan.plan.is_some()
            && [CDR_REASON_NO_CREDIT, CDR_REASON_BALANCE_UNKNOWN, CDR_REASON_NO_MEDIA_PORT].contains(&reason)
    }

    /// Whether a channel was `refused` because the called customer is full. Its caller gets 486, because a carrier
    /// would try our other sites after a 503. A wholesale partner expects the 503.
    pub(crate) fn is_called_customer_at_channel_limit(
        &self,
        context: &NodeContextWithTime<'_>,
        refused: ChannelRefusal,
    ) -> bool {
        let is_to_carrier = self.plan.plan.is_some();
        let is_account_full = refused == ChannelRefusal::AccountLimit;
        let called_account = if is_to_carrier && is_account_full {
            self.plan.forwarded_by.as_ref().and_then(|did| did.account.as_ref())
        } else if !is_to_carrier && (is_account_full || refused == ChannelRefusal::Channels) {
            self.plan.target.as_origin().account()
        } else {
            None
        };
        called_account.and_then(|name| context.view.account(name)).is_some_and(|account| !account.is_carrier())
    }
}

/// The failure and the CDR reason for a refused channel request.
pub(crate) const fn failure_of(refused: ChannelRefusal) -> (AttemptFailure, &'static str) {
    match refused {
        ChannelRefusal::Channels | ChannelRefusal::Rate => {
            (AttemptFailure::Capacity, AttemptFailure::Capacity.reject().reason)
        }
        ChannelRefusal::NoLeader => (AttemptFailure::Capacity, "the trunk's limits cannot be asked"),
        ChannelRefusal::AccountLimit | ChannelRefusal::AccountRate => {
            (AttemptFailure::Capacity, "account limit reached")
        }
        ChannelRefusal::Credit => {
            (AttemptFailure::with_cause(status::PAYMENT_REQUIRED, q850::CALL_REJECTED), CDR_REASON_NO_CREDIT)
        }
        ChannelRefusal::NoBooks => (AttemptFailure::Capacity, CDR_REASON_BALANCE_UNKNOWN),
        ChannelRefusal::NotRegistered => (AttemptFailure::Absent, AttemptFailure::Absent.reject().reason),
        ChannelRefusal::Unresolvable => (AttemptFailure::Transport, "the carrier's name does not resolve"),
        ChannelRefusal::Unanswered => (AttemptFailure::Transport, "no name server answers"),
        ChannelRefusal::Down => (AttemptFailure::Transport, AttemptFailure::Transport.reject().reason),
        ChannelRefusal::NoService => (AttemptFailure::Transport, "stream unreachable"),
        ChannelRefusal::Gone => (AttemptFailure::Transport, "trunk or user is gone"),
    }
}
