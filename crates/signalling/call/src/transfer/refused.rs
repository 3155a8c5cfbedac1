//! The CDR rows of transfers that would otherwise leave no record: one that fails without an attempt, and one whose
//! attempt a takeover has interrupted.

use crate::context::NodeContextWithTime;
use crate::core::CommonState;
use crate::core::event::IncomingRequest;
use crate::effect::{CheckpointKind, Effect, MediaSide};
use crate::identity::source::TrunkOrUser;
use crate::record::{CallDirection, Destination, EndedBy};
use crate::records::answered::ConnectedCall;
use crate::records::charging::{CdrCalleeFields, EndCause};
use crate::transfer::{blind, refer};
use routing::Refusal;
use sip::uri::Uri;
use sip::{Message, q850, status};

/// Beyond this many rows a refusal adds none, so that a party which repeats its REFER cannot fill the CDR log.
const MAX_REFUSED_TRANSFER_CDR_ROWS: u32 = 100;

/// A refusal with this SIP status.
pub(crate) fn end_cause(code: u16, reason: &str) -> EndCause {
    EndCause::new(code, q850::CALL_REJECTED, EndedBy::Switch, &format!("transfer refused: {reason}"))
}

/// A refusal by the gate.
pub(crate) fn end_cause_for_routing_refusal(refusal: Refusal) -> EndCause {
    EndCause { q850: refusal.q850().into(), ..end_cause(refusal.sip_code(), &refusal.to_string()) }
}

/// The refusal of a REFER that [`refer::parse_refer`] rejects with this status.
pub(crate) fn end_cause_for_invalid_refer(code: u16) -> EndCause {
    end_cause(code, "unusable Refer-To")
}

/// Rejects a REFER, and records why if the call is answered.
pub(crate) fn reject_refer(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    request: &IncomingRequest,
    why: &EndCause,
) {
    core.respond_with_status(context, request.server, why.code);
    if core.setup.invite.is_none() {
        record_refer(core, context, request.side, &request.message, why);
    }
}

/// Like [`record_rejected_call`], for the target of a REFER.
pub(crate) fn record_refer(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    by: MediaSide,
    message: &Message,
    why: &EndCause,
) {
    let target = refer::parse_refer(core, context, by, message).map(|asked| asked.number).unwrap_or_default();
    record_rejected_call(core, context, by, &target, why);
}

/// Writes the row as that of a rejected call to `number` by the party on `by`.
pub(crate) fn record_rejected_call(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    by: MediaSide,
    number: &str,
    why: &EndCause,
) {
    let Some(caller) = blind::transferor_as_caller(core, context, by, number) else { return };
    let destination = Destination::new(&caller.called, CallDirection::Outbound);
    write_row(
        core,
        context,
        CdrCalleeFields { payer: Some(blind::payer_fields(&caller)), destination, ..CdrCalleeFields::default() },
        why,
    );
}

/// Writes the row for a destination that the local party on `by` has chosen.
pub(crate) fn record_onward(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    (call, by): (&ConnectedCall, MediaSide),
    to: &schema::Destination,
    why: &EndCause,
) {
    let Some(CdrCalleeFields { payer, account, destination, .. }) = call.cdr_fields_of_leg(by).cloned() else { return };
    write_row(
        core,
        context,
        CdrCalleeFields {
            payer,
            account,
            destination,
            called_out: to.to_string().into(),
            ..CdrCalleeFields::default()
        },
        why,
    );
}

/// Writes the row of a transfer's `invite` to a trunk, which was unanswered when the call's previous node failed. The
/// transferor is on `by`, and `attempt` holds the trunk's channel.
pub(crate) fn record_interrupted(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    by: MediaSide,
    attempt: u32,
    invite: &Message,
) {
    let target = core.resources.egress_target_of_attempt(attempt).filter(|target| !target.is_local_party());
    let Some(trunk) = target.and_then(|target| target.trunk()).cloned() else { return };
    let called_out = Uri::parse(invite.uri()).and_then(|uri| uri.user).unwrap_or_default();
    let request = core.change.transfer.as_ref().and_then(|transfer| transfer.refer.clone());
    let asked = request.and_then(|request| refer::parse_refer(core, context, by, &request).ok());
    let number = asked.map(|asked| asked.number).unwrap_or_default();
    let Some(caller) = blind::transferor_as_caller(core, context, by, &number) else { return };
    let trunk = TrunkOrUser::Trunk(trunk);
    let callee = CdrCalleeFields {
        trunk: trunk.trunk_name(),
        account: trunk.account_name(),
        called_out: called_out.into(),
        call_id: invite.call_id().into(),
        payer: Some(blind::payer_fields(&caller)),
        destination: Destination::new(&caller.called, CallDirection::Outbound),
        ..CdrCalleeFields::default()
    };
    write_row(
        core,
        context,
        callee,
        &EndCause::new(status::REQUEST_TERMINATED, q850::NORMAL_CLEARING, EndedBy::Switch, "repeated after takeover"),
    );
}

fn write_row(core: &mut CommonState, context: &NodeContextWithTime<'_>, callee: CdrCalleeFields, why: &EndCause) {
    if core.attempt_count < MAX_REFUSED_TRANSFER_CDR_ROWS {
        core.attempt_count += 1;
        // A node that takes the call over must not reuse the row's number.
        core.effects.push_back(Effect::Checkpoint(CheckpointKind::SessionChanged));
        core.close_non_final_cdr_row(
            context,
            &CdrCalleeFields { attempt: core.attempt_count, started: context.now.wall, ..callee },
            why,
        );
    }
}
