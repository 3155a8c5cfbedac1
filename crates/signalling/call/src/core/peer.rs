//! Adapts our messages on a leg to the options of that leg's trunk.

use crate::capabilities;
use crate::core::CommonState;
use crate::core::caller::Caller;
use crate::core::credentials::OutgoingDigestState;
use crate::core::leg::Leg;
use crate::effect::MediaSide;
use crate::identity::source::TrunkOrUser;
use schema::{EarlyMedia, Hold, LateOffer, Prack, Preconditions, Trunk};
use std::borrow::Cow;
use std::sync::Arc;

/// The option tag of RFC 3312.
pub(crate) const OPTION_PRECONDITION: &str = "precondition";

impl CommonState {
    /// The trunk of the party on one side, in an early or confirmed dialog.
    pub(crate) fn trunk_on_side(&self, side: MediaSide) -> Option<&Arc<Trunk>> {
        match self.leg_pairs.first() {
            Some(path) => self.trunk_of(path.leg(side)),
            None if side == MediaSide::A => self.caller.as_ref()?.source.trunk(),
            None => None,
        }
    }

    /// A leg's party, if it was that party which sent the INVITE.
    pub(super) fn party_that_sent_invite<'a>(&'a self, leg: &'a Leg) -> Option<&'a TrunkOrUser> {
        if leg.attempt == 0 { Some(&self.caller.as_ref()?.source) } else { leg.joined_party.as_deref() }
    }

    pub(crate) fn trunk_of<'a>(&'a self, leg: &'a Leg) -> Option<&'a Arc<Trunk>> {
        self.party_that_sent_invite(leg)
            .map_or_else(|| self.resources.egress_target_of_attempt(leg.attempt)?.trunk(), TrunkOrUser::trunk)
    }

    /// The credentials for answering digest challenges from a leg's peer.
    pub(crate) fn credentials_for(&self, leg: &Leg) -> Option<Box<OutgoingDigestState>> {
        OutgoingDigestState::for_trunk(self.trunk_of(leg))
    }

    /// Our Allow header for the party on one side.
    pub(crate) fn allow_header_for(&self, side: MediaSide) -> &'static str {
        capabilities::allow_header(self.trunk_on_side(side))
    }

    /// [`is_prack_per_leg`] for this call's caller.
    pub(crate) fn is_prack_per_leg(&self, callee: Option<&Arc<Trunk>>) -> bool {
        self.caller.as_ref().is_some_and(|caller| is_prack_per_leg(caller, callee))
    }

    /// [`makes_offer`] for this call's caller and callee.
    pub(crate) fn has_generated_offer_for_callee(&self) -> bool {
        self.caller.as_ref().is_some_and(|caller| makes_offer(caller, self.trunk_on_side(MediaSide::B)))
    }

    /// Whether the party on one side must not get an INVITE without SDP.
    pub(crate) fn forbids_late_offer(&self, side: MediaSide) -> bool {
        needs_offer(self.trunk_on_side(side))
    }

    /// The body of an INVITE or UPDATE, with a hold signalled as the party on one side needs it. Its answer is then
    /// `a=inactive`, which is also a valid answer to the other party's `a=sendonly` (RFC 3264 §6.1).
    pub(crate) fn adapt_offer_for_party<'b>(&self, side: MediaSide, body: &'b [u8]) -> Cow<'b, [u8]> {
        if self.trunk_on_side(side).is_none_or(|trunk| trunk.hold == Hold::Pass) {
            return Cow::Borrowed(body);
        }
        let lines = body.split_inclusive(|byte| *byte == b'\n');
        let line = |line: &'b [u8]| if line.trim_ascii_end() == b"a=sendonly" { b"a=inactive\r\n" } else { line };
        Cow::Owned(lines.flat_map(line).copied().collect())
    }
}

/// Whether this callee gets an offer of ours, because it needs one and the caller has made none. Its answer is then the
/// offer to the caller.
pub(crate) fn makes_offer(caller: &Caller, callee: Option<&Arc<Trunk>>) -> bool {
    caller.is_late_offer && needs_offer(callee)
}

fn needs_offer(trunk: Option<&Arc<Trunk>>) -> bool {
    trunk.is_some_and(|trunk| trunk.late_offer == LateOffer::Never)
}

/// A trunk's `prack`, which local preconditions imply.
pub(crate) fn prack_of(trunk: Option<&Arc<Trunk>>) -> Prack {
    trunk.map_or(Prack::Pass, |it| if it.preconditions == Some(Preconditions::Local) { Prack::Local } else { it.prack })
}

/// Whether we negotiate preconditions with the caller, if they do not pass end to end. A caller that only supports them
/// goes ahead without them.
pub(crate) fn wants_preconditions(caller: &Caller) -> bool {
    let is_local = caller.source.trunk().is_some_and(|trunk| trunk.preconditions == Some(Preconditions::Local));
    (caller.required_option_tags.contains(&OPTION_PRECONDITION)
        || (is_local && caller.supported_option_tags.contains(&OPTION_PRECONDITION)))
        && !caller.is_late_offer
}

/// Whether this callee's early SDP is not forwarded as the answer to the caller.
pub(crate) fn suppresses_early_media(caller: &Caller, callee: Option<&Arc<Trunk>>) -> bool {
    makes_offer(caller, callee) || forbids_early_media(caller, callee)
}

/// Whether this callee's trunk keeps early media from the caller. An emergency caller must hear every announcement.
pub(crate) fn forbids_early_media(caller: &Caller, callee: Option<&Arc<Trunk>>) -> bool {
    let egress = callee.and_then(|trunk| trunk.egress.as_ref());
    !caller.is_emergency && egress.is_some_and(|egress| egress.early_media == EarlyMedia::Suppress)
}

/// Whether each leg acknowledges provisional responses on its own. The caller cannot acknowledge an SDP answer that is
/// suppressed.
pub(crate) fn is_prack_per_leg(caller: &Caller, callee: Option<&Arc<Trunk>>) -> bool {
    let is_separate = |trunk: &Arc<Trunk>| trunk.prack != Prack::Pass || trunk.preconditions.is_some();
    [caller.source.trunk(), callee].into_iter().flatten().any(is_separate) || suppresses_early_media(caller, callee)
}
