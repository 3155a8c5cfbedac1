//! The one way into a call for a party that was dialled, was transferred to, picked the call up or sent Replaces.

use crate::context::NodeContextWithTime;
use crate::core::CommonState;
use crate::core::attempt::CallAttempt;
use crate::core::bye::ByeReason;
use crate::core::leg::Leg;
use crate::core::pending::{RelayReachabilityCheck, Transferor};
use crate::dialog::{forward, local};
use crate::effect::{CheckpointKind, Effect, MediaSide};
use crate::records::answered::ConnectedCall;
use crate::records::audio;
use crate::steps;
use crate::transfer::progress;
use sip::status;

/// A party whose SDP the call's media has accepted.
pub(super) struct JoiningParty<'a> {
    pub(super) side: MediaSide,
    /// The transaction of the INVITE to or from it; `None` while that must wait for the caller's SDP answer.
    pub(super) invite: Option<u32>,
    /// The attempt that it has answered. Without one it continues the CDR rows of the party that it replaces.
    pub(super) attempt: Option<&'a CallAttempt>,
}

/// Puts `party` into the call, and returns the call's new CDR state. Unless this is the first answer, `into` is the
/// call so far, with the leg that replaces one of its own.
pub(super) fn join_party(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    party: JoiningParty<'_>,
    into: Option<(&ConnectedCall, Leg)>,
) -> ConnectedCall {
    let JoiningParty { side, invite, attempt } = party;
    let replacement = core.change.replacement.take_if(|pending| Some(pending.server) == invite);
    let (recording, accepted) = replacement.map_or((None, None), |pending| (pending.recording, pending.accepted));
    let (former, leg) = into.unzip();
    // Our 2xx cannot be taken back, so it waits for the standby.
    let sends_answer = leg.as_ref().is_none_or(|leg| leg.joined_party.is_some());
    if let Some((former, leg)) = former.zip(leg) {
        if attempt.is_some() {
            audio::restart_audio_statistics(core, context, former, side);
        }
        replace_leg(core, context, former, side, leg);
        core.media.admit_new_party(&mut core.effects, side, recording);
        // Checkpoint, so that after a takeover the parties match the CDR rows.
        core.effects.push_back(Effect::Checkpoint(CheckpointKind::SessionChanged));
    }
    let call = attempt
        .map(|attempt| ConnectedCall::from_answered_attempt(core, context, attempt, former))
        .or_else(|| former.cloned());
    core.effects.extend(sends_answer.then_some(Effect::Checkpoint(CheckpointKind::Answered)));
    core.setup.route = None;
    if context.locals.routes.is_some() {
        let checks_both = core.setup.invite.as_ref().is_some_and(|invite| !invite.has_sdp());
        core.change.port_check = Some(RelayReachabilityCheck { side, is_requested: false, checks_both });
    }
    steps::action::on_new_party(core, context, side);
    steps::visit::on_new_party(core, side);
    steps::voicemail::on_new_party(core, context, side);
    let agent = attempt
        .filter(|it| it.plan.calls_agent())
        .and_then(|it| core.party_on_side(side)?.user_name().or_else(|| it.callee().user_name()));
    core.leave_queue_or_room(side, agent.as_deref());
    match attempt.filter(|attempt| attempt.plan.target.is_local_party()) {
        Some(attempt) => steps::start_steps(core, context, attempt),
        None => core.set_program(side, None),
    }
    // The ACK follows the CDR and the checkpoint. If this node fails, a callee without an ACK hangs up by itself,
    // whereas an acknowledged one waits for a BYE.
    match accepted {
        Some(it) => local::send_response(
            core,
            context,
            &it.request,
            it.forwarded_response.as_ref(),
            it.sdp,
            it.late_offer_transaction,
        ),
        None => invite.into_iter().for_each(|invite| forward::complete_invite(core, context, invite, b"")),
    }
    ConnectedCall { departed_party: None, early_end: None, ..call.expect("a call begins with an attempt") }
}

/// Ends the leg on `side` in favour of `leg`. A transferor is notified first, unless it suppressed the subscription.
fn replace_leg(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    call: &ConnectedCall,
    side: MediaSide,
    leg: Leg,
) {
    core.drop_pending_requests(context, side);
    let subscription =
        core.change.transfer.take_if(|it| it.replaced_side == side).and_then(|transfer| transfer.subscription);
    match subscription {
        Some(subscription) => progress::send_notify(core, context, subscription, status::OK),
        None => core.send_bye(context, side, &ByeReason::Unspecified),
    }
    let credentials = core.credentials_for(core.leg_pairs[0].leg(side));
    // The leg's last messages depend on its trunk, which is no longer found by its channel.
    let joined_party = core.party_on_side(side).map(Box::new);
    core.release_departed_leg(context, side);
    let old = std::mem::replace(core.leg_pairs[0].leg_mut(side), leg);
    core.count_ended_leg(&call.context_at_leg_end(side, context), &old, side, call);
    if subscription.is_some() && !old.has_hung_up {
        core.change.transferor = Some(Box::new(Transferor { side, leg: Leg { joined_party, ..old }, credentials }));
    }
}
