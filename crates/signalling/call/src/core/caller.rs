//! The caller and the called number, as determined at admission. Kept for the whole call, so it must be small.

use crate::capabilities::END_TO_END_OPTION_TAGS;
use crate::context::NodeContextWithTime;
use crate::core::leg::Leg;
use crate::identity::numbers;
use crate::identity::source::TrunkOrUser;
use crate::record::{AcceptedDecision, EmergencyRole, Findings, StirRecord};
use primitives::clock::Wall;
use schema::{Account, Destination, E164, Ported};
use sip::session_timer::SessionTimerPolicy;
use sip::{Flow, Message, Name};
use smallvec::SmallVec;
use std::sync::Arc;
use trunk::OutgoingCallerIdentity;
use trunk::translate::DiallingError;

/// An early dialog that the previous node had with a callee.
#[derive(Clone, Debug)]
pub(crate) struct PreTakeoverEarlyDialog {
    /// The callee's trunk or SIP user.
    pub(crate) callee: Arc<str>,
    /// The number that an answered call was dialling there. A queue may choose another agent on the same trunk.
    pub(crate) called: Option<Arc<str>>,
    pub(crate) leg: Leg,
    pub(crate) invite_seq: u32,
    /// Our tag in the dialog of an unanswered caller, in which the previous node may have passed the answer on.
    pub(crate) caller_tag: Option<Box<str>>,
    /// The callee is a gateway, or has responded to this node.
    pub(crate) is_reachable: bool,
}

/// An INVITE that the previous node had sent to a callee, with no response that formed a dialog.
#[derive(Clone, Debug)]
pub(crate) struct PreTakeoverInvite {
    /// The callee's trunk or SIP user.
    pub(crate) callee: Arc<str>,
    pub(crate) request: Message,
    pub(crate) flow: Flow,
    pub(crate) attempt: u32,
}

/// The details of a call's caller and its INVITE: source, numbers, identity and supported options.
#[derive(Clone, Debug)]
pub(crate) struct Caller {
    pub(crate) source: TrunkOrUser,
    /// The INVITE's server transaction.
    pub(crate) server: u32,
    /// The flow on which the INVITE arrived.
    pub(crate) flow: Flow,
    /// The caller is digest-authenticated, so it may be at any address, including behind NAT.
    pub(crate) may_use_any_address: bool,
    pub(crate) started: Wall,
    pub(crate) caller_in: Arc<str>,
    pub(crate) called_in: Arc<str>,
    /// The called number in the switch's normalised form.
    pub(crate) called: Box<str>,
    /// The owner of the called DID when the call was routed. A later owner must not see the call.
    pub(crate) did_owner: Option<Arc<Account>>,
    /// The caller ID presented to the callee.
    pub(crate) identity: OutgoingCallerIdentity,
    /// The claims of the caller's STIR/SHAKEN signature, and the result of its verification.
    pub(crate) stir: Option<Box<StirRecord>>,
    pub(crate) lrn: Arc<str>,
    /// The results of lookups, and the details of an emergency call.
    pub(crate) findings: Option<Box<Findings>>,
    pub(crate) call_id: Arc<str>,
    /// Our tag towards the caller. An early dialog for an additional fork gets a different tag.
    pub(crate) tag: Arc<str>,
    /// Option tags that the caller supports and that we pass through.
    pub(crate) supported_option_tags: SmallVec<[&'static str; 2]>,
    /// Option tags that the caller requires.
    pub(crate) required_option_tags: SmallVec<[&'static str; 1]>,
    /// Our session timer policy. `None`: no timer unless the caller requests one.
    pub(crate) session: Option<SessionTimerPolicy>,
    /// The called number is an emergency number for this caller. Known before any check that could reject the call.
    pub(crate) is_emergency: bool,
    /// Its INVITE has no SDP. Not set after the takeover of an answered call.
    pub(crate) is_late_offer: bool,
    /// The caller requested privacy, which also applies towards parties that a transfer connects later.
    pub(crate) requests_privacy: bool,
    /// Our To tags of the early dialogs that we have ended without notifying the caller, which may still send requests
    /// in them. They belong to failed attempts or to the call's previous node.
    pub(crate) early_tags: Box<[Box<str>]>,
    /// Whether it has been sent a provisional response other than 100 Trying.
    pub(crate) has_dialog: bool,
    /// It has sent an offer in an early dialog without a callee. A PBX that merges its early dialogs keeps the change.
    pub(crate) has_offered_elsewhere: bool,
}

impl Caller {
    /// Builds the caller from its INVITE.
    pub(crate) fn from_invite(
        context: &NodeContextWithTime<'_>,
        source: TrunkOrUser,
        server: u32,
        invite: &Message,
        flow: &Flow,
        tag: Arc<str>,
    ) -> Self {
        let dialled = numbers::requested_number(context, &source, invite);
        // Empty if the dialled string is not a valid number for this caller. Such a call is rejected before anything is
        // reserved.
        let called = numbers::normalise_called_number(context, &source, &dialled).unwrap_or_default();
        let (caller_in, identity) = numbers::caller_identity(context, &source, invite);
        let seconds = source.trunk().map_or(context.settings.session_expires, |trunk| trunk.session_expires);
        let options = |name| -> SmallVec<[&'static str; 2]> {
            let known = |tag: &str| END_TO_END_OPTION_TAGS.into_iter().find(|option| option.eq_ignore_ascii_case(tag));
            invite.values(name).filter_map(known).collect()
        };
        let required: SmallVec<[&'static str; 2]> = options(Name::Require);
        let mut supported = options(Name::Supported);
        for tag in &required {
            if !supported.contains(tag) {
                supported.push(tag);
            }
        }
        Self {
            is_emergency: context.view.emergency(source.to_routing_origin(), &called).is_some(),
            is_late_offer: !invite.has_sdp(),
            stir: None,
            may_use_any_address: source.may_use_any_address(),
            source,
            server,
            flow: *flow,
            started: context.now.wall,
            caller_in: caller_in.into(),
            called_in: dialled.into(),
            called: called.into(),
            requests_privacy: identity.privacy || identity.from.is_none(),
            identity,
            lrn: Arc::default(),
            findings: None,
            did_owner: None,
            call_id: invite.call_id().into(),
            tag,
            supported_option_tags: supported,
            required_option_tags: required.into_iter().collect(),
            session: (seconds > 0).then_some(SessionTimerPolicy { seconds, min_seconds: context.settings.min_se }),
            early_tags: Box::default(),
            has_dialog: false,
            has_offered_elsewhere: false,
        }
    }

    /// The number that is presented to the callee, even if it is withheld.
    pub(crate) fn presented_number(&self) -> Option<E164> {
        self.identity.asserted.as_ref().or(self.identity.from.as_ref())?.parse().ok()
    }

    /// Whether the caller ID is hidden because the caller's network had none to present, and not by the caller's
    /// choice.
    pub(crate) fn is_caller_id_unavailable(&self) -> bool {
        self.requests_privacy && trunk::caller::is_unavailable(&self.caller_in)
    }

    /// The dialled number with its LRN, if that comes from a lookup or a trusted peer.
    pub(crate) fn ported_number(&self) -> Option<Ported> {
        Some(Ported { lrn: self.findings.as_ref()?.lrn()?, number: self.called.parse().ok()? })
    }

    /// What a lookup has decided for the call.
    pub(crate) fn lookup_decision(&self) -> Option<&AcceptedDecision> {
        self.findings.as_ref()?.decision.as_deref()
    }

    /// The destinations by which a lookup has replaced those of the dialled number.
    pub(crate) fn destinations_from_lookup(&self) -> Vec<Destination> {
        self.lookup_decision().map(crate::decision::parse_destinations).unwrap_or_default()
    }

    /// The number to which a lookup has sent the call instead of the dialled one.
    pub(crate) fn destination_number_from_lookup(&self) -> Option<E164> {
        if let [Destination::Number(number)] = self.destinations_from_lookup()[..] { Some(number) } else { None }
    }

    /// Replaces the caller ID with the one that a lookup has decided, if any.
    pub(crate) fn apply_caller_id_from_lookup(&mut self) {
        let Some(decision) = self.findings.as_ref().and_then(|findings| findings.decision.as_deref()) else { return };
        crate::decision::present_caller(decision, &mut self.identity);
        self.requests_privacy = self.identity.privacy || self.identity.from.is_none();
    }

    /// Whether an attempt transfers or redirects this caller's call to an emergency number.
    pub(crate) fn is_emergency_transfer(&self, attempt: u32) -> bool {
        self.findings.as_ref().is_some_and(|findings| findings.of_transfer(attempt).is_some())
    }

    /// Like [`Self::is_emergency_transfer`], for an attempt that has not begun.
    pub(crate) fn plans_emergency_transfer(&self, attempt: &routing::Attempt) -> bool {
        attempt.plan.is_none()
            && self.findings.as_ref().is_some_and(|findings| *findings.transfer_number == *attempt.called)
    }

    /// Whether the call may be a callback from an emergency service, and so passes blocks and limits.
    pub(crate) fn is_emergency_callback(&self) -> bool {
        self.findings.as_ref().is_some_and(|findings| findings.emergency() == EmergencyRole::Callback)
    }

    /// Whether an attempt delivers a callback to one of our customers. A leg that forwards it elsewhere is an ordinary
    /// one.
    pub(crate) fn is_emergency_callback_to(&self, attempt: &routing::Attempt) -> bool {
        attempt.plan.is_none() && self.is_emergency_callback()
    }

    /// Whether the call needs an ingress channel. An emergency call does not, nor does a callback
    /// unless its caller is a paying customer.
    pub(crate) fn needs_channel(&self, context: &NodeContextWithTime<'_>) -> bool {
        let pays = || context.view.sell_deck_of(self.source.to_routing_origin()).is_some();
        !self.is_emergency && (!self.is_emergency_callback() || pays())
    }

    /// Records the To tags of early dialogs that we have ended without notifying the caller.
    pub(crate) fn remember_ended_early_dialogs<'t>(&mut self, tags: impl Iterator<Item = &'t str>) {
        let mut early_tags = std::mem::take(&mut self.early_tags).into_vec();
        early_tags.extend(tags.map(Box::from));
        self.early_tags = early_tags.into_boxed_slice();
    }

    /// Frees the data that only further attempts need, once the call is answered.
    pub(crate) fn forget_setup(&mut self) {
        self.called = Box::default();
        self.identity = OutgoingCallerIdentity::default();
        self.supported_option_tags = SmallVec::new();
        self.required_option_tags = SmallVec::new();
        if let Some(known) = self.findings.as_deref_mut().filter(|known| known.transfer.is_none()) {
            // The CDR's DID and caller ID depend on the decision.
            let decision = known.decision.take();
            *known = Findings { decision, ..known.for_cdr() };
        }
    }
}

/// Returns why the string that the caller dialled could not be read as a number; `None` if it is valid or empty.
pub(crate) fn find_dialling_error(context: &NodeContextWithTime<'_>, caller: &Caller) -> Option<DiallingError> {
    let is_unread = caller.called.is_empty() && !caller.called_in.is_empty();
    if is_unread { numbers::normalise_called_number(context, &caller.source, &caller.called_in).err() } else { None }
}

/// Whether a request belongs to an early dialog that we have ended without notifying the caller.
pub(crate) fn is_ended_early_dialog(caller: &Caller, request: &Message) -> bool {
    let tag = request.to_tag().unwrap_or("");
    request.call_id() == &*caller.call_id && caller.early_tags.iter().any(|early_tags| **early_tags == *tag)
}
