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
use sip::Message;
use sip::uri::Uri;

/// Beyond this many rows a refusal adds none, so that a party which repeats its REFER cannot fill the CDR log.
const MAX_REFUSED_TRANSFER_CDR_ROWS: u32 = 100;

/// A refusal with this SIP status.
pub(crate) fn because(code: u16, reason: &str) -> EndCause {
    EndCause::new(code, 21, EndedBy::Switch, &format!("transfer refused: {reason}"))
}

/// A refusal by the gate.
pub(crate) fn by_gate(refusal: Refusal) -> EndCause {
    EndCause { q850: refusal.q850().into(), ..because(refusal.sip_code(), &refusal.to_string()) }
}

/// The refusal of a REFER that [`refer::read`] rejects with this status.
pub(crate) fn unreadable(code: u16) -> EndCause {
    because(code, "unusable Refer-To")
}

/// Rejects a REFER, and records why if the call is answered.
pub(crate) fn reject(core: &mut CommonState, env: &NodeContextWithTime<'_>, request: &IncomingRequest, why: &EndCause) {
    core.refuse(env, request.server, why.code);
    if core.setup.invite.is_none() {
        record_refer(core, env, request.side, &request.message, why);
    }
}

/// Like [`record`], for the target of a REFER.
pub(crate) fn record_refer(
    core: &mut CommonState,
    env: &NodeContextWithTime<'_>,
    by: MediaSide,
    message: &Message,
    why: &EndCause,
) {
    let target = refer::read(core, env, by, message).map(|asked| asked.number).unwrap_or_default();
    record(core, env, by, &target, why);
}

/// Writes the row as that of a rejected call to `number` by the party on `by`.
pub(crate) fn record(
    core: &mut CommonState,
    env: &NodeContextWithTime<'_>,
    by: MediaSide,
    number: &str,
    why: &EndCause,
) {
    let Some(caller) = blind::transferor(core, env, by, number) else { return };
    let destination = Destination::new(&caller.called, CallDirection::Outbound);
    write(
        core,
        env,
        CdrCalleeFields { payer: Some(blind::payer(&caller)), destination, ..CdrCalleeFields::default() },
        why,
    );
}

/// Writes the row for a destination that the local party on `by` has chosen.
pub(crate) fn record_onward(
    core: &mut CommonState,
    env: &NodeContextWithTime<'_>,
    (call, by): (&ConnectedCall, MediaSide),
    to: &schema::Destination,
    why: &EndCause,
) {
    let Some(CdrCalleeFields { payer, account, destination, .. }) = call.callee_of(by).cloned() else { return };
    write(
        core,
        env,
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
    env: &NodeContextWithTime<'_>,
    by: MediaSide,
    attempt: u32,
    invite: &Message,
) {
    let target = core.resources.acquired_target(attempt).filter(|target| !target.is_local_party());
    let Some(trunk) = target.and_then(|target| target.trunk()).cloned() else { return };
    let called_out = Uri::parse(invite.uri()).and_then(|uri| uri.user).unwrap_or_default();
    let request = core.change.transfer.as_ref().and_then(|transfer| transfer.refer.clone());
    let asked = request.and_then(|request| refer::read(core, env, by, &request).ok());
    let number = asked.map(|asked| asked.number).unwrap_or_default();
    let Some(caller) = blind::transferor(core, env, by, &number) else { return };
    let trunk = TrunkOrUser::Trunk(trunk);
    let callee = CdrCalleeFields {
        trunk: trunk.trunk_name(),
        account: trunk.account(),
        called_out: called_out.into(),
        call_id: invite.call_id().into(),
        payer: Some(blind::payer(&caller)),
        destination: Destination::new(&caller.called, CallDirection::Outbound),
        ..CdrCalleeFields::default()
    };
    write(core, env, callee, &EndCause::new(487, 16, EndedBy::Switch, "repeated after takeover"));
}

fn write(core: &mut CommonState, env: &NodeContextWithTime<'_>, callee: CdrCalleeFields, why: &EndCause) {
    if core.attempts < MAX_REFUSED_TRANSFER_CDR_ROWS {
        core.attempts += 1;
        // A node that takes the call over must not reuse the row's number.
        core.out.push_back(Effect::Checkpoint(CheckpointKind::SessionChanged));
        core.close_row(env, &CdrCalleeFields { attempt: core.attempts, started: env.now.wall, ..callee }, why);
    }
}
